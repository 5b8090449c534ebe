//! The supervisors of an agent: [`Supervisors`] adopts those of earlier agents and starts its own.

use std::collections::{BTreeMap, BTreeSet};
use std::os::unix::net::{UnixListener as StdListener, UnixStream as StdStream};
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex, MutexGuard, Weak};
use std::time::Duration;
use std::{fs, io};

use cronclave_base::id::Boot;
use cronclave_schedule::id::ExecutionId;
use cronclave_scheduler::dispatch::launch::LaunchSpec;
use cronclave_scheduler::dispatch::lease::LeaseRequest;
use cronclave_scheduler::dispatch::output::{Answer, Question};
use cronclave_scheduler::dispatch::start_record::StartRecord;
use futures_util::future::join_all;
use tokio::net::UnixStream;
use tokio::runtime::Handle;
use tokio::sync::mpsc;
use tokio::task::spawn_blocking;
use tokio::time::{Instant, sleep, timeout};

use super::folder::{Access, Folder, LOG, PARTIAL, RESULT, SOCKET};
use super::link::{self, Link, Peer, Reports};
use super::program;
use super::protocol::{Active, Greeting, Hello, Inbox, Order, Outbox, Setup, VERSION, split};
use super::starts::{self, Mark};
use crate::cgroups::Cgroups;
use crate::execution_notes::{self, Leader};
use crate::foreign_folders::set_aside;
use crate::{Allowed, ExecEvent, Executor, KeepLimits, OutputFiles, Shared, Terms};

/// How long an agent waits for the greeting of a supervisor. It then kills it.
const GREETING_MAX: Duration = Duration::from_secs(30);

/// Pause after a supervisor could not be started. Meanwhile the agent runs executions itself.
const START_PAUSE: Duration = Duration::from_secs(10);

/// How long the end of an agent waits for executions whose secrets are being looked up.
const HAND_OVER_MAX: Duration = Duration::from_secs(30);

/// Time between two checks whether they are handed over.
const HAND_OVER_CHECK_EVERY: Duration = Duration::from_millis(5);

/// Settings for the supervisors of a node.
#[derive(Clone, Debug, Default)]
#[non_exhaustive]
pub struct Supervision {
    /// Whether new executions get a supervisor: the setting `live-restore`. Supervisors of earlier
    /// agents are adopted in any case.
    pub is_on: bool,
    /// Directory for their sockets and results, which is created when it is needed.
    pub folder: PathBuf,
    /// The name with which the node marks its pods and its tasks at AWS.
    pub node_id: String,
    /// The number of this start of the node. Without it, starts of executions are not recorded.
    #[doc(hidden)]
    pub boot: Option<Boot>,
    /// The setting `log-level`.
    pub log_level: String,
    /// The setting `log-format`.
    pub log_format: String,
    /// Lets a supervisor with these settings run as a task.
    #[cfg(test)]
    pub(crate) in_process: Option<Arc<Mutex<Vec<Terms>>>>,
}

/// An execution of an earlier agent.
#[derive(Debug)]
pub(super) enum Kept {
    /// A supervisor has it.
    Supervised(Arc<Link>, Active, Reports),
    /// Its result is in a file.
    Saved(Folder),
}

/// The place where a result is kept until it is released.
#[derive(Debug)]
enum Home {
    Supervisor(Arc<Link>),
    File(Folder),
    /// The agent runs the execution itself.
    Agent,
}

/// The supervisors of an agent.
pub(crate) struct Supervisors {
    supervision: Supervision,
    /// Whether this program can start a supervisor, and its folder was usable at the start.
    can_start: bool,
    /// What earlier agents may have started, if that is known.
    earlier_starts: Option<StartRecord>,
    /// Held while a supervisor is started.
    starting: tokio::sync::Mutex<Starting>,
    /// Cloned for each execution that has not been sent to a supervisor yet.
    pub(super) handing_over: Arc<()>,
    state: Mutex<State>,
}

/// The last start of a supervisor.
#[derive(Default)]
struct Starting {
    /// The supervisor, until it is known that it writes no file any more.
    link: Option<Arc<Link>>,
    /// The time and the cause, if the start has failed.
    failure: Option<(Instant, String)>,
}

#[derive(Default)]
struct State {
    setup: Setup,
    /// The supervisor for new executions.
    current: Option<Arc<Link>>,
    /// The supervisors of earlier agents.
    adopted: Vec<Arc<Link>>,
    /// Their executions for which the node has not asked yet.
    unclaimed: BTreeMap<ExecutionId, Kept>,
    homes: BTreeMap<ExecutionId, Home>,
    /// All that this agent or an earlier one may have started.
    starts: StartRecord,
}

impl std::fmt::Debug for Supervisors {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        self.supervision.fmt(f)
    }
}

impl State {
    fn links(&self) -> impl Iterator<Item = &Arc<Link>> {
        self.adopted.iter().chain(&self.current)
    }

    /// Returns the executions of all processes but the current supervisor.
    fn others(&self) -> BTreeSet<ExecutionId> {
        let own = self.homes.iter().filter(|(_, home)| matches!(home, Home::Agent));
        let adopted = self.adopted.iter().flat_map(|link| &link.adopted);
        adopted.chain(own.map(|(execution, _)| execution)).copied().collect()
    }
}

impl Executor {
    /// Like [`keeping`](Self::keeping), with executions that outlive this process, and with those
    /// that an earlier one has left. `outputs` is the directory for the full outputs.
    pub async fn supervised(
        events: mpsc::Sender<ExecEvent>,
        runtime: Handle,
        terms: Terms,
        (outputs, limits): (PathBuf, KeepLimits),
        mut supervision: Supervision,
    ) -> Self {
        #[cfg(not(test))]
        let can_start = crate::own_program::can_restart();
        #[cfg(test)]
        let can_start = crate::own_program::can_restart() || supervision.in_process.is_some();
        // The end of process 1 is that of all others in its container.
        supervision.is_on &= can_start && std::process::id() != 1 && !terms.refuses_jobs;
        set_aside(&supervision.folder);
        set_aside(&outputs);
        if let Some(dir) = &terms.notes
            && set_aside(dir)
        {
            execution_notes::mark_incomplete(dir);
        }
        let can_start = can_start && (terms.refuses_jobs || is_usable(&supervision.folder));
        let setup = setup(&terms, &supervision, outputs.clone(), limits);
        // The connections belong to the runtime on which they are made.
        let found = runtime.spawn(adopt_all(supervision.folder.clone())).await;
        let (state, connections) = found.unwrap_or_default();
        let (state, others) = (State { setup, ..state }, connections.len());
        if others > 0 {
            terms.forbid_sweeps();
        }
        let kept = OutputFiles::open_beside(outputs, limits, &state.others());
        let executor = Self::keeping(events, runtime, terms, kept);
        for (link, inbox, peer) in connections {
            // This agent has just enabled the controllers again, if it had to.
            link.send(&Order::RenewLimits);
            link.send(&Order::LogLevel(supervision.log_level.clone()));
            let shared = Arc::downgrade(&executor.shared);
            executor.shared.runtime.spawn(listen(shared, link, inbox, peer));
        }
        // An earlier supervisor writes this before its greeting, or before it closes its socket.
        let earlier_starts = read_earlier_starts(&supervision);
        let state =
            Mutex::new(State { starts: earlier_starts.clone().unwrap_or_default(), ..state });
        let (starting, handing_over) = Default::default();
        let supervisors =
            Supervisors { supervision, can_start, earlier_starts, starting, handing_over, state };
        executor.shared.supervisors.get_or_init(|| supervisors);
        executor
    }
}

/// Returns whether supervisors can use their folder, at the latest when its disk has room again.
fn is_usable(folder: &Path) -> bool {
    use io::ErrorKind::{QuotaExceeded, StorageFull};
    let error = Folder::check(folder).err();
    let error = error.filter(|it| ![StorageFull, QuotaExceeded].contains(&it.kind()));
    if let Some(error) = &error {
        tracing::warn!(
            ?folder,
            %error,
            "this node takes no job with a lease: make the folder usable, and restart it"
        );
    }
    error.is_none()
}

fn read_earlier_starts(with: &Supervision) -> Option<StartRecord> {
    let mark = Mark::of(&with.node_id, Boot(with.boot?.0.checked_sub(1)?));
    starts::read(&Folder::open(&with.folder).ok()?, &mark)
}

fn setup(terms: &Terms, with: &Supervision, outputs: PathBuf, limits: KeepLimits) -> Setup {
    let Allowed { users, executors, commands } = terms.allowed.clone();
    let texts = |paths: &[PathBuf]| paths.iter().cloned().map(Into::into).collect();
    Setup {
        folder: with.folder.clone().into(),
        log_level: with.log_level.clone(),
        log_format: with.log_format.clone(),
        limits: terms.limits.clone(),
        allowed: [users, executors, commands],
        agent: terms.agent.clone(),
        node: terms.node.clone(),
        node_id: with.node_id.clone(),
        notes: terms.notes.clone().map(Into::into),
        plugins: texts(&terms.plugins.0),
        private: texts(&terms.confiner.private),
        allowed_confined: terms.confiner.allowed.clone(),
        outputs: outputs.into(),
        output_bytes: limits.bytes,
        output_age: limits.age,
        cgroups: Cgroups::place().map(|(dir, unlimited)| (dir.into(), unlimited)),
        starts: with.boot.filter(|_| with.is_on).map(|boot| Mark::of(&with.node_id, boot)),
        ..Setup::default()
    }
}

/// Connects to the supervisors of earlier agents, and finds the results that they have saved.
async fn adopt_all(folder: PathBuf) -> (State, Vec<(Arc<Link>, Inbox, Peer)>) {
    let (mut state, mut connections) = (State::default(), Vec::new());
    let Ok(folder) = Folder::open(&folder) else { return (state, connections) };
    let greeted = join_all(folder.names(SOCKET).into_iter().map(|name| adopt(&folder, name))).await;
    for (greeting, inbox, outbox, peer) in greeted.into_iter().flatten() {
        let ended = greeting.ended.into_iter().map(|execution| (execution, Active::default()));
        let all: BTreeMap<_, _> = greeting.running.into_iter().chain(ended).collect();
        let link = Link::new(outbox, all.keys().copied().collect());
        for (execution, active) in all {
            let kept = Kept::Supervised(Arc::clone(&link), active, link.follow(execution));
            state.unclaimed.insert(execution, kept);
        }
        state.adopted.push(Arc::clone(&link));
        connections.push((link, inbox, peer));
    }
    // A supervisor writes no files after its greeting, or after its socket is closed.
    for execution in folder.names(RESULT).iter().filter_map(|name| name.parse().ok()) {
        state.unclaimed.entry(execution).or_insert_with(|| Kept::Saved(folder.clone()));
    }
    folder.names(PARTIAL).iter().for_each(|name| folder.remove(name, PARTIAL));
    for name in folder.names(LOG) {
        link::log(&fs::read(folder.path(&name, LOG)).unwrap_or_default());
        folder.remove(&name, LOG);
    }
    (state, connections)
}

/// Connects to a supervisor. One that cannot be used is removed, and so its executions are lost.
async fn adopt(folder: &Folder, name: String) -> Option<(Greeting, Inbox, Outbox, Peer)> {
    let (key, process) = folder.access(&name).map(|it| (it.key, it.process)).unzip();
    let stream = UnixStream::connect(folder.path(&name, SOCKET)).await;
    // Without a listener, this may be a copy of a data directory whose supervisor is in use.
    let process = process.flatten().filter(|_| stream.is_ok());
    let peer = Peer { name, folder: folder.clone(), process, child: None };
    if let (Ok(stream), Some(key)) = (stream, key) {
        let (mut inbox, outbox, _writer) = split(stream);
        outbox.send(&Hello { version: VERSION, key });
        match timeout(GREETING_MAX, inbox.next::<Greeting>()).await {
            Ok(Some(greeting)) if greeting.version <= VERSION => {
                return Some((greeting, inbox, outbox, peer));
            }
            Ok(Some(_)) => tracing::warn!("ending a supervisor of a newer version, and its runs"),
            Err(_) => tracing::warn!("ending a supervisor that does not answer, and its runs"),
            // It has just exited.
            Ok(None) => {}
        }
    }
    peer.remove().await;
    None
}

/// Follows a supervisor to its end. The others then take over the outputs that it has stored.
async fn listen(shared: Weak<Shared>, link: Arc<Link>, inbox: Inbox, peer: Peer) {
    link.listen(inbox, peer).await;
    let Some(shared) = shared.upgrade().filter(|_| !link.is_detached()) else { return };
    if let Some(supervisors) = shared.supervisors.get() {
        supervisors.retire(&shared, &link).await;
    }
}

impl Supervisors {
    fn state(&self) -> MutexGuard<'_, State> {
        self.state.lock().expect("no holder of this lock panics")
    }

    /// Whether new executions get a supervisor.
    pub(crate) fn is_on(&self) -> bool {
        self.supervision.is_on
    }

    /// Whether an execution can get a supervisor if it needs one.
    pub(crate) fn can_start(&self) -> bool {
        self.can_start
    }

    pub(crate) fn earlier_starts(&self) -> Option<StartRecord> {
        self.earlier_starts.clone()
    }

    /// Makes sure that no file of starts is left that would lack the executions from now on.
    async fn withdraw_starts(&self, starting: &mut Starting) -> Result<(), String> {
        let mark = self.state().setup.starts.clone();
        let (Some(mark), folder) = (mark, self.supervision.folder.clone()) else { return Ok(()) };
        if let Some(link) = starting.link.take() {
            link.ended().await;
        }
        let withdrawn = spawn_blocking(move || starts::withdraw(&folder, &mark)).await;
        let withdrawn = withdrawn.map_err(io::Error::other).flatten();
        withdrawn.map_err(|error| format!("cannot record its start in the data directory: {error}"))
    }

    /// Passes the renewal of a lease on to the supervisor of its execution.
    pub(crate) fn renew(&self, execution: ExecutionId, request: LeaseRequest) {
        if let Some(Home::Supervisor(link)) = self.state().homes.get(&execution) {
            link.send(&Order::Renew(execution, request));
        }
    }

    /// Whether all executions would outlive this process.
    pub(crate) fn can_detach(&self) -> bool {
        self.is_on() && !self.state().homes.values().any(|home| matches!(home, Home::Agent))
    }

    /// Returns the supervisor for a new execution, which is started if there is none. `None` if
    /// that fails, and the agent has to run the execution itself.
    ///
    /// # Errors
    /// Returns the reason if the execution must not run.
    pub(super) async fn assign(
        &self,
        shared: &Arc<Shared>,
        spec: &LaunchSpec,
    ) -> Result<Option<Arc<Link>>, String> {
        let mut starting = self.starting.lock().await;
        let mut link = self.state().current.clone().filter(|link| link.is_open());
        if link.is_none() {
            self.withdraw_starts(&mut starting).await?;
        }
        if link.is_none()
            && starting.failure.as_ref().is_none_or(|it| it.0.elapsed() >= START_PAUSE)
        {
            shared.forbid_sweeps();
            let folder = self.supervision.folder.display();
            let started = self.start(shared).await.inspect_err(|error| {
                tracing::warn!(
                    %folder,
                    %error,
                    "cannot start a supervisor: new runs will not survive a crash of this agent"
                );
            });
            starting.failure =
                started.as_ref().err().map(|it| (Instant::now(), format!("{folder}: {it}")));
            link = started.ok();
            starting.link.clone_from(&link);
        }
        if let (None, Some(_), Some((_, cause))) = (&link, spec.run.lease, &starting.failure) {
            return Err(format!(
                "its lease needs a supervisor, which its node cannot start in {cause}"
            ));
        }
        let mut state = self.state();
        state.starts.add(spec.execution);
        state.homes.insert(spec.execution, link.clone().map_or(Home::Agent, Home::Supervisor));
        Ok(link)
    }

    async fn start(&self, shared: &Arc<Shared>) -> io::Result<Arc<Link>> {
        let name = format!("{:016x}", rand::random::<u64>());
        let key = format!("{:032x}", rand::random::<u128>());
        let (supervision, of, with) = (self.supervision.clone(), name.clone(), key.clone());
        let (stream, peer) = spawn_blocking(move || start(&supervision, of, with)).await??;
        let (mut inbox, outbox, _writer) = split(UnixStream::from_std(stream)?);
        let (setup, others) = {
            let state = self.state();
            let earlier_starts = state.starts.ids().collect();
            (Setup { earlier_starts, ..state.setup.clone() }, state.others())
        };
        outbox.send(&Setup { name, key, others: others.clone(), ..setup });
        // The program may not be able to start itself, as under an emulator.
        if !matches!(timeout(GREETING_MAX, inbox.next::<Greeting>()).await, Ok(Some(_))) {
            peer.remove().await;
            return Err(io::Error::other("it does not answer"));
        }
        let mut state = self.state();
        // Both may have changed meanwhile.
        outbox.send(&Order::LogLevel(state.setup.log_level.clone()));
        if state.others() != others {
            outbox.send(&Order::Rescan(state.others()));
        }
        let link = Link::new(outbox, BTreeSet::new());
        state.current = Some(Arc::clone(&link));
        tokio::spawn(listen(Arc::downgrade(shared), Arc::clone(&link), inbox, peer));
        Ok(link)
    }

    /// Forgets a supervisor that has ended. This agent and the current supervisor take over its
    /// stored outputs.
    async fn retire(&self, shared: &Shared, link: &Arc<Link>) {
        let mut others = self.state().others();
        others.retain(|execution| !link.adopted.contains(execution));
        if self.state().current.as_ref().is_some_and(|it| it.is_open()) {
            others.extend(shared.running().keys());
        }
        shared.outputs.rescan(others).await;
        let mut state = self.state();
        state.adopted.retain(|other| !Arc::ptr_eq(other, link));
        state.current.take_if(|other| Arc::ptr_eq(other, link));
        state.current.iter().for_each(|it| it.send(&Order::Rescan(state.others())));
    }

    /// Notes the end of an execution that the agent has run itself.
    pub(super) fn end_own(&self, execution: ExecutionId) {
        let mut state = self.state();
        state.homes.remove(&execution);
        state.current.iter().for_each(|it| it.send(&Order::Rescan(state.others())));
    }

    /// Returns an execution of an earlier agent, if something has kept it.
    pub(super) fn claim(&self, execution: ExecutionId) -> Option<Kept> {
        let mut state = self.state();
        state.starts.add(execution);
        let kept = state.unclaimed.remove(&execution)?;
        state.homes.insert(execution, kept.home());
        Some(kept)
    }

    /// Ends and drops the executions of earlier agents that were not claimed.
    pub(crate) fn drop_unclaimed(&self, shared: &Shared) {
        let (unclaimed, runtime) = (std::mem::take(&mut self.state().unclaimed), &shared.runtime);
        unclaimed.into_iter().for_each(|(execution, kept)| kept.home().release(execution, runtime));
    }

    /// Ends all supervisors of earlier agents with their executions.
    pub(crate) async fn stop_adopted(&self) {
        let adopted = self.state().adopted.clone();
        join_all(adopted.iter().map(|link| link.stop())).await;
    }

    /// Drops the result of an execution.
    pub(crate) fn release(&self, execution: ExecutionId, runtime: &Handle) {
        let home = self.state().homes.remove(&execution);
        home.into_iter().for_each(|home| home.release(execution, runtime));
    }

    /// Cuts the grace periods of all executions short.
    pub(crate) fn hurry(&self) {
        self.state().links().for_each(|link| link.send(&Order::Hurry));
    }

    pub(crate) fn set_log_level(&self, level: &str) {
        let mut state = self.state();
        level.clone_into(&mut state.setup.log_level);
        state.links().for_each(|link| link.send(&Order::LogLevel(level.to_owned())));
    }

    /// Asks the supervisor that has an output. `None` if the agent has to look for it itself.
    pub(crate) async fn read(&self, shared: &Shared, question: Question) -> Option<Answer> {
        let execution = question.execution;
        let link = {
            let state = self.state();
            let is_own = matches!(state.homes.get(&execution), Some(Home::Agent));
            let adopted = state.adopted.iter().find(|link| link.adopted.contains(&execution));
            adopted.or(state.current.as_ref()).filter(|_| !is_own).cloned()?
        };
        let answer = link.read(question).await;
        if answer.is_none() && !link.is_detached() {
            self.retire(shared, &link).await;
        }
        answer
    }

    /// Leaves the supervisors that still keep something to the next agent, and ends the others.
    pub(crate) async fn close(&self) {
        let until = Instant::now() + HAND_OVER_MAX;
        while Arc::strong_count(&self.handing_over) > 1 && Instant::now() < until {
            sleep(HAND_OVER_CHECK_EVERY).await;
        }
        let links: Vec<(Arc<Link>, bool)> = {
            let state = self.state();
            let is_needed = |link: &Arc<Link>| {
                let is_at =
                    |home: &Home| matches!(home, Home::Supervisor(it) if Arc::ptr_eq(it, link));
                state.homes.values().any(is_at)
                    || link.adopted.iter().any(|it| state.unclaimed.contains_key(it))
            };
            state.links().map(|link| (Arc::clone(link), is_needed(link))).collect()
        };
        let close = async |(link, is_needed): (Arc<Link>, bool)| match is_needed {
            true => link.detach().await,
            false => link.stop().await,
        };
        join_all(links.into_iter().map(close)).await;
    }
}

/// Starts a supervisor with its socket and its key, and returns the connection to it. Blocks.
fn start(supervision: &Supervision, name: String, key: String) -> io::Result<(StdStream, Peer)> {
    let folder = Folder::create(&supervision.folder)?;
    let listener = StdListener::bind(folder.path(&name, SOCKET))?;
    let started = StdStream::pair().and_then(|(ours, theirs)| {
        ours.set_nonblocking(true)?;
        #[cfg(test)]
        if let Some(terms) = &supervision.in_process {
            super::host::spawn(terms.lock().unwrap().remove(0), theirs, listener);
            folder.save_access(&name, &Access { key, process: None })?;
            return Ok((ours, None, None));
        }
        // If a later step fails, the supervisor sees the end of its connection and exits.
        let child = program::start(&supervision.folder, theirs, listener)?;
        let process = child.0.id().and_then(|id| Leader::of(i32::try_from(id).ok()?, false));
        folder.save_access(&name, &Access { key, process: process.clone() })?;
        Ok((ours, process, Some(child)))
    });
    let (stream, process, child) = started.inspect_err(|_| folder.forget(&name))?;
    Ok((stream, Peer { name, folder, process, child }))
}

impl Kept {
    fn home(&self) -> Home {
        match self {
            Self::Supervised(link, ..) => Home::Supervisor(Arc::clone(link)),
            Self::Saved(folder) => Home::File(folder.clone()),
        }
    }
}

impl Home {
    fn release(self, execution: ExecutionId, runtime: &Handle) {
        match self {
            Self::Supervisor(link) => link.release(execution),
            Self::File(folder) => {
                // A thread that the caller starts would have the priority of the node, and pass it
                // on to jobs.
                let remove = move || folder.remove(&execution.to_string(), RESULT);
                runtime.spawn(async move { spawn_blocking(remove).await });
            }
            Self::Agent => {}
        }
    }
}
