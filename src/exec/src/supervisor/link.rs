//! The connection of an agent to one supervisor: [`Link`].

use std::collections::{BTreeMap, BTreeSet};
use std::io::Write as _;
use std::sync::{Arc, Mutex, MutexGuard};
use std::time::Duration;

use cronclave_handle::counters::RUNS;
use cronclave_jobs::model::execution::RunResult;
use cronclave_process::orphans::Awaited;
use cronclave_process::stderr::Stderr;
use cronclave_schedule::id::ExecutionId;
use cronclave_scheduler::dispatch::output::{Answer, Question, WAIT_MAX};
use tokio::process::Child;
use tokio::sync::{mpsc, oneshot, watch};
use tokio::time::timeout;

use super::folder::Folder;
use super::protocol::{Inbox, Order, Outbox, Report};
use crate::execution_notes::Leader;

/// How long a reader waits for a supervisor. It then hears that the node is busy.
const READ_MAX: Duration = WAIT_MAX.saturating_add(Duration::from_secs(1));

/// How long the end of an agent waits for a supervisor that does not answer.
const CLOSE_MAX: Duration = Duration::from_secs(10);

/// How long a supervisor may be silent. It is killed then, since its executions have neither
/// timeouts nor results.
const SILENCE_MAX: Duration = Duration::from_secs(60);

/// Number of pings in that time. They are counted, so a pause of the whole machine is only one.
const PINGS: u32 = 6;

/// A supervisor's report about an execution.
#[derive(Debug)]
pub(super) enum Progress {
    /// The execution has started, a command with this process group.
    Started(Option<i32>),
    Finished(RunResult),
    /// The name of what has survived its kill, or `None` if that is gone.
    Survivor(Option<String>),
}

/// The reports about one execution. They end without a result if the connection does.
pub(super) type Reports = mpsc::UnboundedReceiver<Progress>;

/// A connection to a supervisor.
#[derive(Debug)]
pub(super) struct Link {
    /// The executions that it had when this agent adopted it.
    pub(super) adopted: BTreeSet<ExecutionId>,
    state: Mutex<State>,
    has_ended: watch::Sender<bool>,
}

#[derive(Debug, Default)]
struct State {
    /// `None` after the connection has ended, or was closed.
    orders: Option<Outbox>,
    runs: BTreeMap<ExecutionId, mpsc::UnboundedSender<Progress>>,
    reads: BTreeMap<u64, oneshot::Sender<Answer>>,
    read_last: u64,
    /// Whether this agent has left the supervisor to the next one.
    is_detached: bool,
    /// Whether this agent has told the supervisor to exit.
    is_stopped: bool,
}

/// A supervisor as a process with files.
pub(super) struct Peer {
    pub(super) name: String,
    pub(super) folder: Folder,
    pub(super) process: Option<Leader>,
    /// The process, if this agent has started it.
    pub(super) child: Option<(Child, Awaited)>,
}

impl Peer {
    /// Kills the supervisor if it still runs, and removes its socket.
    pub(super) async fn remove(self) {
        self.process.iter().for_each(Leader::kill);
        if let Some((mut child, _awaited)) = self.child {
            // Its executions have their own results.
            let _ = child.wait().await;
        }
        self.folder.forget(&self.name);
    }
}

impl Link {
    /// Returns a link that takes reports as soon as [`listen`](Self::listen) runs.
    pub(super) fn new(orders: Outbox, adopted: BTreeSet<ExecutionId>) -> Arc<Self> {
        let state = Mutex::new(State { orders: Some(orders), ..State::default() });
        Arc::new(Self { adopted, state, has_ended: watch::Sender::new(false) })
    }

    fn state(&self) -> MutexGuard<'_, State> {
        self.state.lock().expect("no holder of this lock panics")
    }

    pub(super) fn is_open(&self) -> bool {
        self.state().orders.is_some()
    }

    /// Whether this agent has left the executions to the next one.
    pub(super) fn is_detached(&self) -> bool {
        self.state().is_detached
    }

    pub(super) fn send(&self, order: &Order) {
        if let Some(orders) = &self.state().orders {
            orders.send(order);
        }
    }

    /// Returns the reports about an execution from now on.
    pub(super) fn follow(&self, execution: ExecutionId) -> Reports {
        let (sender, reports) = mpsc::unbounded_channel();
        let mut state = self.state();
        if state.orders.is_some() {
            state.runs.insert(execution, sender);
        }
        reports
    }

    /// Asks for a part of an output. Returns `None` if the connection has ended.
    pub(super) async fn read(&self, question: Question) -> Option<Answer> {
        let (sender, answer) = oneshot::channel();
        let number = {
            let state = &mut *self.state();
            state.read_last += 1;
            state.orders.as_ref()?.send(&Order::Read(state.read_last, question));
            state.reads.insert(state.read_last, sender);
            state.read_last
        };
        let answer = timeout(READ_MAX, answer).await;
        self.state().reads.remove(&number);
        answer.map_or(Some(Answer::Busy), Result::ok)
    }

    /// Passes on reports until the connection ends. Unless this agent has detached, the supervisor
    /// is gone when this returns.
    pub(super) async fn listen(&self, mut inbox: Inbox, peer: Peer) {
        while let Some(report) = self.next(&mut inbox).await {
            self.take(report);
        }
        let (is_detached, lost) = {
            let mut state = self.state();
            state.orders = None;
            (state.is_detached, if state.is_stopped { 0 } else { state.runs.len() })
        };
        if !is_detached {
            if lost > 0 {
                tracing::warn!(runs = lost, "a supervisor has ended: its runs are lost");
            }
            peer.remove().await;
        }
        let mut state = self.state();
        state.runs.clear();
        state.reads.clear();
        self.has_ended.send_replace(true);
    }

    /// Returns the next report, or `None` if the supervisor has ended or does not answer.
    async fn next(&self, inbox: &mut Inbox) -> Option<Report> {
        for _ in 0..PINGS {
            match timeout(SILENCE_MAX / PINGS, inbox.next()).await {
                Ok(report) => return report,
                Err(_) => self.send(&Order::Ping),
            }
        }
        tracing::warn!("a supervisor has not answered for a minute");
        None
    }

    fn take(&self, report: Report) {
        // Sending fails only if nobody waits for the report any more.
        match report {
            Report::Started(execution, group) => {
                let state = self.state();
                let _ = state.runs.get(&execution).map(|it| it.send(Progress::Started(group)));
            }
            Report::Finished(execution, result) => {
                let run = self.state().runs.remove(&execution);
                let _ = run.map(|it| it.send(Progress::Finished(result)));
            }
            Report::Output(number, answer) => {
                let reader = self.state().reads.remove(&number);
                let _ = reader.map(|it| it.send(answer));
            }
            Report::Log(lines) => log(&lines),
            Report::Untaken(count) => RUNS.untaken.add(count),
            Report::Pong => {}
            Report::Survivor(execution, name) => {
                let state = self.state();
                let _ = state.runs.get(&execution).map(|it| it.send(Progress::Survivor(name)));
            }
        }
    }

    /// Lets the supervisor drop an execution, and end it if it still runs.
    pub(super) fn release(&self, execution: ExecutionId) {
        self.state().runs.remove(&execution);
        self.send(&Order::Release(execution));
    }

    /// Lets the supervisor end its executions and exit.
    pub(super) async fn stop(&self) {
        self.state().is_stopped = true;
        self.send(&Order::Stop);
        self.ended().await;
    }

    /// Leaves the supervisor to the next agent, as soon as it has read all orders.
    pub(super) async fn detach(&self) {
        {
            let mut state = self.state();
            (state.is_detached, state.orders) = (true, None);
        }
        self.ended().await;
    }

    /// Waits until the supervisor has ended, or has read all orders of an agent that detaches.
    pub(super) async fn ended(&self) {
        if timeout(CLOSE_MAX, self.has_ended.subscribe().wait_for(|it| *it)).await.is_err() {
            tracing::warn!("a supervisor does not answer, and is left running");
        }
    }
}

/// Writes lines of a supervisor to the log of this agent.
pub(super) fn log(lines: &[u8]) {
    // One write is dropped as a whole if the buffer has no room for it.
    for line in lines.split_inclusive(|byte| *byte == b'\n') {
        let _ = Stderr.write(line);
    }
}
