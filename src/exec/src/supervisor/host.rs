//! The supervisor: it runs executions for an agent, and keeps their results: [`serve`].

use std::collections::{BTreeMap, BTreeSet};
use std::future::pending;
use std::io;
use std::path::Path;
use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use cronclave_base::id::NodeId;
use cronclave_core::node::io::Reader;
use cronclave_handle::counters::RUNS;
use cronclave_jobs::model::execution::RunResult;
use cronclave_process::stderr;
use cronclave_schedule::id::ExecutionId;
use cronclave_scheduler::dispatch::agent::NODE_STOPPED;
use cronclave_scheduler::dispatch::start_record::StartRecord;
use futures_util::FutureExt as _;
use nix::unistd::Uid;
use tokio::net::{UnixListener, UnixStream};
use tokio::runtime::Handle;
use tokio::sync::{Semaphore, mpsc};
use tokio::task::{JoinHandle, JoinSet, spawn_blocking};
use tokio::time::{Instant, MissedTickBehavior, interval, sleep, timeout};

use super::folder::{Folder, LOG};
use super::protocol::{Active, Greeting, Inbox, Order, Outbox, Report, Setup, VERSION, split};
use super::starts::{self, Mark};
use crate::output_writers::OutputWriter;
use crate::{ExecEvent, Executor, KeepLimits, OutputFiles, Terms, grace};

/// Time between two checks of the folder and the counters.
const CHECK_EVERY: Duration = Duration::from_secs(1);

/// Time between two checks whether the supervisor can exit, once it has no executions.
const EXIT_CHECK_EVERY: Duration = Duration::from_millis(10);

/// How long an adopted supervisor stays after its last execution, for the readers of the output.
const LINGER: Duration = Duration::from_secs(3);

/// How long processors and output files can delay the exit.
const WRITERS_MAX: Duration = Duration::from_secs(30);

/// The same if the agent waits for the exit, and how long the last log lines can delay it.
const STOP_MAX: Duration = Duration::from_secs(1);

/// How long a process that has connected may take to show the key.
const HELLO_MAX: Duration = Duration::from_secs(10);

/// Number of connections that have not shown the key yet. Further ones wait.
const STRANGERS_MAX: usize = 64;

/// Log lines wait while the agent has not read this many bytes.
const QUEUED_LEN_MAX: usize = 1 << 20;

/// Number of orders that are carried out before anything else is looked at.
const ORDERS_MAX: usize = 256;

/// Number of executions that wait for their start, from which on reports are sent in groups.
const BUSY_FROM: usize = 16;

/// Number of events of the executor that can wait.
const EVENTS_MAX: usize = 1_024;

/// A connection to an agent, with the task that writes to it.
pub(super) type Connection = (Inbox, Outbox, JoinHandle<()>);

/// The socket, the log and the signals of a supervisor's process.
pub(super) struct Surroundings {
    /// The socket for later agents.
    pub(super) listener: UnixListener,
    /// Log lines.
    pub(super) log: mpsc::Receiver<Bytes>,
    /// SIGTERM and SIGINT.
    pub(super) terminated: mpsc::Receiver<()>,
    pub(super) set_log_level: Box<dyn Fn(&str) + Send>,
}

struct Host {
    name: String,
    folder: Folder,
    executor: Executor,
    /// The record of starts, if it keeps one and has not written it yet.
    starts: Option<(Mark, StartRecord)>,
    agent: Option<Connection>,
    /// Number of agents that it has had.
    agents: u32,
    running: BTreeMap<ExecutionId, (Active, Instant)>,
    /// Results that are neither released nor in a file.
    results: BTreeMap<ExecutionId, RunResult>,
    /// Running executions whose results nobody wants.
    unwanted: BTreeSet<ExecutionId>,
    /// The survivors of which the connected agent knows.
    survivors: BTreeMap<ExecutionId, String>,
    /// Whether its first agent is gone, so that it gets no new executions.
    is_retired: bool,
    /// Whether it has to exit, even if it loses results.
    must_exit: bool,
    /// Since when it has nothing to do any more.
    idle_since: Option<Instant>,
    /// Whether the last attempt to save a result has failed.
    cannot_save: bool,
    /// The value of `RUNS.untaken` that was reported.
    untaken: u64,
    set_log_level: Box<dyn Fn(&str) + Send>,
}

/// Serves the agent at `first` and those after it, until there is nothing left to do.
pub(super) async fn serve(
    setup: &Setup,
    terms: Terms,
    first: Connection,
    Surroundings { listener, mut log, mut terminated, set_log_level }: Surroundings,
) -> io::Result<()> {
    let (sender, mut events) = mpsc::channel(EVENTS_MAX);
    let path = Path::new(&setup.folder);
    let folder = Folder::open(path)?;
    let mut record = StartRecord::default();
    setup.earlier_starts.iter().for_each(|execution| record.add(*execution));
    let mut host = Host {
        name: setup.name.clone(),
        folder,
        starts: setup.starts.clone().map(|mark| (mark, record)),
        executor: executor(setup, terms, sender),
        agent: None,
        agents: 0,
        running: BTreeMap::new(),
        results: BTreeMap::new(),
        unwanted: BTreeSet::new(),
        survivors: BTreeMap::new(),
        is_retired: false,
        must_exit: false,
        idle_since: None,
        cannot_save: false,
        untaken: RUNS.untaken.value(),
        set_log_level,
    };
    host.greet(first);
    let (admitted, mut agents) = mpsc::channel(1);
    // Dropping this set closes the socket.
    let mut tasks = JoinSet::new();
    tasks.spawn(accept(listener, setup.key.clone().into(), admitted));
    let mut checks = interval(CHECK_EVERY);
    checks.set_missed_tick_behavior(MissedTickBehavior::Delay);
    let mut survivors = host.executor.survivors();
    while !host.is_done() {
        let is_alone = host.agent.is_none();
        let takes_log = host.agent.as_ref().is_some_and(|it| it.1.queued() < QUEUED_LEN_MAX);
        tokio::select! {
            order = next_order(&mut host.agent) => match order {
                Some(order) => host.obey_all(order).await,
                None => host.lose_agent().await,
            },
            Some(event) = events.recv() => host.observe(event).await,
            Ok(()) = survivors.changed() => host.report_survivors(),
            Some(agent) = agents.recv(), if is_alone => host.greet(agent),
            Some(lines) = log.recv(), if takes_log => host.report(&Report::Log(lines)),
            // An agent that gets the signal too decides itself how long its executions go on.
            Some(()) = terminated.recv() => if is_alone { host.end_all() },
            _ = checks.tick() => host.check(path).await,
            () = async { sleep(EXIT_CHECK_EVERY).await }, if host.idle_since.is_some() => {}
        }
    }
    host.exit(log).await;
    Ok(())
}

fn executor(setup: &Setup, terms: Terms, events: mpsc::Sender<ExecEvent>) -> Executor {
    if !setup.others.is_empty() {
        terms.forbid_sweeps();
    }
    let limits = KeepLimits { bytes: setup.output_bytes, age: setup.output_age };
    let kept = OutputFiles::open_beside(setup.outputs.clone().into(), limits, &setup.others);
    let executor = Executor::keeping(events, Handle::current(), terms, kept);
    executor.shared.machine.record_groups();
    executor
}

async fn next_order(agent: &mut Option<Connection>) -> Option<Order> {
    match agent {
        Some((inbox, ..)) => inbox.next().await,
        None => pending().await,
    }
}

/// Passes on the connections of processes that show the key.
async fn accept(listener: UnixListener, key: Arc<str>, admitted: mpsc::Sender<Connection>) {
    let places = Arc::new(Semaphore::new(STRANGERS_MAX));
    while let Ok(place) = Arc::clone(&places).acquire_owned().await {
        let Ok((stream, _)) = listener.accept().await else {
            // The process may be out of open files.
            sleep(CHECK_EVERY).await;
            continue;
        };
        let (key, admitted) = (Arc::clone(&key), admitted.clone());
        tokio::spawn(async move {
            if let Ok(Some(agent)) = timeout(HELLO_MAX, admit(stream, &key)).await {
                // It fails only if the supervisor exits.
                let _ = admitted.send(agent).await;
            }
            drop(place);
        });
    }
}

async fn admit(stream: UnixStream, key: &str) -> Option<Connection> {
    let user = Uid::from_raw(stream.peer_cred().ok()?.uid());
    if user != Uid::effective() && !user.is_root() {
        return None;
    }
    let mut agent = split(stream);
    let shown = agent.0.hello().await?.key;
    // Comparing digests takes a time that says nothing about the key.
    let digest = |key: &str| ring::digest::digest(&ring::digest::SHA256, key.as_bytes());
    (digest(&shown).as_ref() == digest(key).as_ref()).then_some(agent)
}

impl Host {
    fn report(&self, report: &Report) {
        if let Some((_, outbox, _)) = &self.agent {
            outbox.set_busy(self.executor.starting() >= BUSY_FROM);
            outbox.send(report);
        }
    }

    /// Carries out an order and those that have arrived with it.
    async fn obey_all(&mut self, first: Order) {
        let more = std::iter::from_fn(|| self.agent.as_mut()?.0.next().now_or_never()?);
        let orders: Vec<Order> = [first].into_iter().chain(more).take(ORDERS_MAX).collect();
        for order in orders {
            if let (Some(execution), Some((_, record))) = (order.accepts(), &mut self.starts) {
                record.add(execution);
            }
            self.obey(order).await;
        }
    }

    /// Writes the record of starts. No further execution may be accepted.
    async fn write_starts(&mut self) {
        let (Some((mark, record)), folder) = (self.starts.take(), self.folder.clone()) else {
            return;
        };
        // Without its socket, the folder may be that of a new node.
        if folder.lacks_socket(&self.name) {
            return;
        }
        let written = spawn_blocking(move || starts::write(&folder, &mark, &record)).await;
        if let Err(error) = written.map_err(io::Error::other).flatten() {
            tracing::warn!(%error, "cannot record starts: a run that never started may be lost");
        }
    }

    async fn obey(&mut self, order: Order) {
        let shared = &self.executor.shared;
        match order {
            Order::Launch(spec, secrets) => {
                let (job, grace) = (Some(spec.job.clone()), grace::of_job(&spec));
                let active = Active { job, grace, ..Active::default() };
                self.running.insert(spec.execution, (active, Instant::now()));
                self.executor.launch_with(*spec, Some(secrets));
            }
            Order::Refuse(execution, result) => self.keep(execution, result),
            Order::Kill(execution, reason) => shared.kill(execution, reason),
            Order::Hurry => drop(shared.must_stop.send_replace(true)),
            Order::Read(number, question) => {
                self.executor.read(Reader { node: self.reader(), number }, question);
            }
            Order::Release(execution) => {
                self.results.remove(&execution);
                if self.running.contains_key(&execution) {
                    self.unwanted.insert(execution);
                    shared.kill(execution, "its node does not know it any more".to_owned());
                }
            }
            Order::Rescan(others) => shared.outputs.rescan(others).await,
            Order::RenewLimits => shared.machine.renew_limits().await,
            Order::LogLevel(level) => (self.set_log_level)(&level),
            Order::Stop => self.drop_all(),
            Order::Ping => self.report(&Report::Pong),
            Order::Renew(execution, request) => self.executor.renew(execution, request),
            Order::GiveUp(execution, reason) => shared.give_up(execution, reason),
        }
    }

    /// Identifies the connected agent, so that it gets no answer that was meant for an earlier one.
    fn reader(&self) -> NodeId {
        NodeId(self.agents.into())
    }

    async fn observe(&mut self, event: ExecEvent) {
        match event {
            ExecEvent::Started { execution } => {
                let group = self.executor.shared.machine.take_group(execution);
                if let Some((active, _)) = self.running.get_mut(&execution) {
                    active.group = group;
                }
                self.report(&Report::Started(execution, group));
            }
            ExecEvent::Finished { execution, result } => {
                self.running.remove(&execution);
                self.report_untaken();
                if !self.unwanted.remove(&execution) {
                    self.keep(execution, result);
                }
                if !self.cannot_save {
                    self.save().await;
                }
            }
            ExecEvent::Output { reader, answer } if reader.node == self.reader() => {
                self.report(&Report::Output(reader.number, answer));
            }
            ExecEvent::Output { .. } => {}
        }
    }

    fn keep(&mut self, execution: ExecutionId, result: RunResult) {
        self.report(&Report::Finished(execution, result.clone()));
        self.results.insert(execution, result);
    }

    /// Reports how the survivors differ from those of which the agent knows.
    fn report_survivors(&mut self) {
        let known =
            std::mem::replace(&mut self.survivors, self.executor.survivors().borrow().clone());
        let changed = self.survivors.iter().filter(|(id, name)| known.get(id) != Some(name));
        changed.for_each(|(id, name)| self.report(&Report::Survivor(*id, Some(name.clone()))));
        let gone = known.keys().filter(|id| !self.survivors.contains_key(id));
        gone.for_each(|id| self.report(&Report::Survivor(*id, None)));
    }

    fn report_untaken(&mut self) {
        let untaken = RUNS.untaken.value();
        if self.agent.is_some() && untaken > self.untaken {
            self.report(&Report::Untaken(untaken - self.untaken));
            self.untaken = untaken;
        }
    }

    async fn lose_agent(&mut self) {
        // Before the connection is closed, for which an agent waits that may start more.
        self.write_starts().await;
        if let Some((.., writer)) = self.agent.take() {
            writer.abort();
        }
        self.is_retired = true;
        // The supervisor of the next agent marks its containers in the same way.
        self.executor.shared.forbid_sweeps();
        self.save().await;
    }

    fn greet(&mut self, agent: Connection) {
        let active = |(execution, (active, since)): (&ExecutionId, &(Active, Instant))| {
            (*execution, Active { age: since.elapsed(), ..active.clone() })
        };
        let running = self.running.iter().map(active).collect();
        let ended = self.results.keys().copied().collect();
        agent.1.send(&Greeting { version: VERSION, running, ended });
        for (execution, result) in &self.results {
            agent.1.send(&Report::Finished(*execution, result.clone()));
        }
        self.agents += 1;
        self.agent = Some(agent);
        self.survivors.clear();
        self.report_survivors();
    }

    /// Moves the results to files, if no agent is connected.
    async fn save(&mut self) {
        if self.agent.is_some() {
            return;
        }
        while let Some((&execution, result)) = self.results.first_key_value() {
            let (folder, result) = (self.folder.clone(), result.clone());
            let saved = spawn_blocking(move || folder.save_result(execution, &result)).await;
            if let Err(error) = saved.map_err(io::Error::other).flatten() {
                if !std::mem::replace(&mut self.cannot_save, true) {
                    tracing::warn!(%execution, %error, "cannot save a result: it stays in memory");
                }
                return;
            }
            self.results.remove(&execution);
        }
        self.cannot_save = false;
    }

    /// `path` is where the next agent looks for the folder.
    async fn check(&mut self, path: &Path) {
        self.report_untaken();
        let is_cut_off = || self.folder.lacks_socket(&self.name) || self.folder.is_replaced(path);
        if self.agent.is_none() && is_cut_off() {
            // No agent can connect, so nothing else could end the executions.
            self.drop_all();
        }
        self.save().await;
    }

    /// Ends all executions, and exits then.
    fn end_all(&mut self) {
        self.must_exit = true;
        for execution in self.running.keys() {
            self.executor.kill(*execution, NODE_STOPPED.to_owned());
        }
    }

    /// Like [`end_all`](Self::end_all), and drops all results.
    fn drop_all(&mut self) {
        self.results.clear();
        self.unwanted.extend(self.running.keys());
        self.end_all();
    }

    fn is_done(&mut self) -> bool {
        let is_idle = self.must_exit || self.is_retired && self.results.is_empty();
        if !(is_idle && self.running.is_empty()) {
            self.idle_since = None;
            return false;
        }
        let idle = self.idle_since.get_or_insert_with(Instant::now).elapsed();
        let lingers = self.agent.is_some() && !self.must_exit && idle < LINGER;
        let patience = if self.must_exit { STOP_MAX } else { WRITERS_MAX };
        !lingers && (!OutputWriter::is_any() || idle >= patience)
    }

    /// Passes on the last log lines, and removes the socket.
    async fn exit(mut self, mut log: mpsc::Receiver<Bytes>) {
        self.write_starts().await;
        let mut lines = Vec::new();
        let mut flushed = pin!(spawn_blocking(|| stderr::flush(STOP_MAX)));
        loop {
            tokio::select! {
                biased;
                Some(more) = log.recv() => lines.extend_from_slice(&more),
                _ = &mut flushed => break,
            }
        }
        self.report_untaken();
        match self.agent.take() {
            Some((_inbox, outbox, writer)) => {
                self.folder.forget(&self.name);
                outbox.send(&Report::Log(lines.into()));
                drop(outbox);
                // An agent that does not read must not keep the supervisor.
                let _ = timeout(STOP_MAX, writer).await;
            }
            None => {
                if !lines.is_empty() && !self.folder.lacks_socket(&self.name) {
                    // There is no other place for them, or for the error.
                    let _ = self.folder.write(&self.name, LOG, &lines);
                }
                self.folder.forget(&self.name);
            }
        }
    }
}

#[cfg(test)]
pub(super) fn spawn(
    terms: Terms,
    stream: std::os::unix::net::UnixStream,
    listener: std::os::unix::net::UnixListener,
) {
    stream.set_nonblocking(true).and_then(|()| listener.set_nonblocking(true)).unwrap();
    tokio::spawn(async move {
        let mut first = split(UnixStream::from_std(stream).unwrap());
        let setup: Setup = first.0.next().await.unwrap();
        let listener = UnixListener::from_std(listener).unwrap();
        let (log, terminated) = (mpsc::channel(1).1, mpsc::channel(1).1);
        let around = Surroundings { listener, log, terminated, set_log_level: Box::new(|_| {}) };
        serve(&setup, terms, first, around).await.unwrap();
    });
}
