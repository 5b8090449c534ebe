//! Connects a node to tokio: inputs from channels, outputs to the network, disk and processes, and
//! the two clocks.

use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;
use std::time::{Duration, Instant, SystemTime, UNIX_EPOCH};

use cronclave_consensus::raft::WorkDone;
use cronclave_core::consensus::Settled;
use cronclave_core::driver::World;
use cronclave_core::id::{ClusterId, ExecutionId, LogIndex, RequestId};
use cronclave_core::node::credentials::KeyTask;
use cronclave_core::node::io::{Event, Input, Output};
use cronclave_core::node::request::Reply;
use cronclave_core::state::level::Level;
use cronclave_core::time::{Mono, Now, Wall};
use cronclave_disk::history::{Archive, ArchiveEvent, ArchiveStopped};
use cronclave_disk::{Completion, Disk, DiskEvent, SnapshotEvent, Snapshots};
use cronclave_exec::{ExecEvent, Executor};
use cronclave_handle::client::Call;
use cronclave_handle::counters::Counters;
use cronclave_handle::event_feed::Feed;
use cronclave_handle::http_auth::HttpAuth;
use cronclave_net::peers::{Net, NetEvent};
use cronclave_net::trust::Vault;
use cronclave_notify::Notifier;
use cronclave_process::boot_clock;
use cronclave_providers::discovery::Finder;
use tokio::sync::{mpsc, oneshot, watch};
use tokio::task::{JoinError, JoinSet};

use crate::call_batches::{Busy, CallBatches};
use crate::order_secrets;
use crate::run_event_batches::RunEventBatches;

/// How a node ended.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum End {
    /// It stopped in order.
    Stopped,
    /// Its disk holds an older state than before, and it has to start again with a new incarnation.
    Reborn {
        /// How this was found out.
        reason: String,
        /// The only cluster that it may join.
        cluster: ClusterId,
        /// Addresses where the other nodes can be found.
        join: Vec<String>,
    },
    /// The agent has to start again in the cluster that has replaced its own.
    Rehomed {
        /// The new cluster.
        cluster: ClusterId,
        /// Addresses where its nodes can be found.
        join: Vec<String>,
    },
    /// The node could not continue, for this reason.
    Halted(String),
    /// The node has repaired its files, and has to start again.
    #[doc(hidden)]
    Repaired,
}

/// Channels that bring the node's inputs.
#[derive(Debug)]
pub struct InputChannels {
    /// Finished and failed writes of the log, and whether the disk is full.
    pub disk: mpsc::Receiver<DiskEvent>,
    /// Results of tasks on snapshot files.
    pub snapshots: mpsc::Receiver<SnapshotEvent>,
    /// Results of the execution history.
    pub archive: mpsc::Receiver<ArchiveEvent>,
    /// Events of the network.
    pub net: mpsc::Receiver<NetEvent>,
    /// Executions that started or ended.
    pub exec: mpsc::Receiver<ExecEvent>,
    /// Requests of clients.
    pub calls: mpsc::Receiver<Call>,
    /// Inputs from the operator, such as a shutdown.
    pub control: mpsc::Receiver<Input>,
}

/// Threads that keep a server's execution history and its snapshots.
#[derive(Debug)]
pub struct ServerStorage {
    /// The execution history.
    pub archive: Archive,
    /// The snapshot files.
    pub snapshots: Snapshots,
}

impl ServerStorage {
    fn stop(self) {
        let Self { archive, snapshots } = self;
        snapshots.stop(|| archive.stop());
    }
}

/// The [`World`] of one node, on tokio. See the [module](self).
#[derive(Debug)]
pub struct TokioWorld {
    inputs: InputChannels,
    /// Inputs that were received while waiting. They are taken first.
    ready: VecDeque<Input>,
    net: Net,
    disk: Option<Disk>,
    storage: Option<ServerStorage>,
    /// Work of the Raft engine, each on a thread that may block.
    work: JoinSet<WorkDone>,
    exec: Executor,
    /// What the executor has failed to end.
    survivors: watch::Receiver<BTreeMap<ExecutionId, String>>,
    replies: BTreeMap<RequestId, oneshot::Sender<Reply>>,
    request_last: u64,
    run_events: RunEventBatches<Input>,
    calls: CallBatches<Call>,
    counters: Arc<Counters>,
    feed: Feed,
    auth: Arc<HttpAuth>,
    notifier: Option<Notifier>,
    /// The keys for secrets.
    vault: Option<Vault>,
    key_tasks: Option<mpsc::Sender<KeyTask>>,
    finders: BTreeMap<String, Finder>,
    /// Whether an event was published since the last turn.
    has_published: bool,
    has_had_turn: bool,
    end: Option<End>,
}

impl TokioWorld {
    /// Returns a world of these parts, which counts in `counters`. An agent has no storage.
    pub fn new(
        inputs: InputChannels,
        net: Net,
        disk: Disk,
        storage: Option<ServerStorage>,
        exec: Executor,
        counters: Arc<Counters>,
    ) -> Self {
        let mut survivors = exec.survivors();
        // A supervisor from before the restart may have reported some already.
        survivors.mark_changed();
        Self {
            survivors,
            run_events: RunEventBatches::new(Instant::now().into(), exec.can_detach()),
            inputs,
            ready: VecDeque::new(),
            net,
            disk: Some(disk),
            storage,
            work: JoinSet::new(),
            exec,
            replies: BTreeMap::new(),
            request_last: 0,
            calls: CallBatches::new(Arc::default()),
            counters,
            feed: Feed::default(),
            auth: Arc::default(),
            notifier: None,
            vault: None,
            key_tasks: None,
            finders: BTreeMap::new(),
            has_published: false,
            has_had_turn: false,
            end: None,
        }
    }

    /// Lets calls wait for each other while the threads that bring them are `busy`.
    pub(super) fn with_workers(self, busy: Arc<Busy>) -> Self {
        Self { calls: CallBatches::new(busy), ..self }
    }

    /// Publishes the node's events to `feed` from now on.
    #[must_use]
    pub fn with_feed(self, feed: Feed) -> Self {
        Self { feed, ..self }
    }

    /// Reports changes of tokens and roles to `auth` from now on.
    #[must_use]
    pub fn with_auth(self, auth: Arc<HttpAuth>) -> Self {
        Self { auth, ..self }
    }

    /// Sends notifications about runs through `notifier`.
    #[must_use]
    pub fn with_notifier(self, notifier: Notifier) -> Self {
        Self { notifier: Some(notifier), ..self }
    }

    /// Sends the secrets of runs with the key for orders, whichever key of `vault` they have.
    /// Passes the work on keys to `tasks`.
    pub(super) fn with_keys(self, vault: Option<&Vault>, tasks: mpsc::Sender<KeyTask>) -> Self {
        Self { vault: vault.cloned(), key_tasks: Some(tasks), ..self }
    }

    /// Resolves the names in `finders` with their finder, and all others with DNS.
    #[must_use]
    pub fn with_finders(self, finders: BTreeMap<String, Finder>) -> Self {
        Self { finders, ..self }
    }

    /// Returns the counters.
    pub fn counters(&self) -> &Counters {
        &self.counters
    }

    /// Marks the events of the last turn with the last log entry that the node has applied.
    pub fn note_applied(&mut self, applied: Option<LogIndex>) {
        if std::mem::take(&mut self.has_published) {
            self.feed.note(applied.unwrap_or_default());
        }
    }

    /// Drops the executions from before the restart for which the node has not asked in its first
    /// turn.
    pub(super) fn end_turn(&mut self) {
        if !std::mem::replace(&mut self.has_had_turn, true) {
            self.exec.drop_unclaimed();
        }
    }

    /// Returns how the node ended, or `None` while it runs.
    pub fn end(&self) -> Option<&End> {
        self.end.as_ref()
    }

    /// Waits until an input is ready or the deadline has passed.
    pub async fn wait(&mut self, deadline: Option<Mono>) {
        let now = boot_clock::now();
        // Without a deadline, only an input wakes the node. An hour stands for "for ever".
        let patience = deadline.map_or(Duration::from_secs(3_600), |at| at.saturating_since(now));
        let until = tokio::time::Instant::now() + patience;
        while !self.take_one(until).await {}
        self.note_waiting();
    }

    /// Waits for one event. Returns false if the node has nothing to do because of it.
    async fn take_one(&mut self, until: tokio::time::Instant) -> bool {
        let now = tokio::time::Instant::now();
        let opens = self.run_events.opens_at(now, self.exec.starting());
        if opens.is_some_and(|at| at <= now) {
            return true;
        }
        let inputs = &mut self.inputs;
        let input = tokio::select! {
            biased;
            done = inputs.disk.recv() => Some(done.map_or_else(disk_ended, from_disk)),
            Some(event) = inputs.snapshots.recv() => Some(from_snapshots(event)),
            Some(done) = self.work.join_next() => Some(from_work(done)),
            Some(event) = inputs.archive.recv() => Some(event.into()),
            Some(event) = inputs.net.recv() => Some(from_net(event)),
            Some(event) = inputs.exec.recv() => {
                self.take_run(event);
                return !self.ready.is_empty();
            }
            Ok(()) = self.survivors.changed() => {
                self.take_survivors();
                return !self.ready.is_empty();
            }
            Some(input) = inputs.control.recv() => Some(input),
            () = self.calls.ready(&mut inputs.calls) => return true,
            () = tokio::time::sleep_until(opens.map_or(until, |at| at.min(until))) => None,
        };
        let is_over = input.is_some() || tokio::time::Instant::now() >= until;
        self.ready.extend(input);
        is_over
    }

    fn take_run(&mut self, event: ExecEvent) {
        let now = tokio::time::Instant::now();
        match event {
            ExecEvent::Started { execution } => {
                self.run_events.push(now, Input::RunStarted { execution, at: wall() });
            }
            ExecEvent::Finished { execution, result } => {
                self.run_events.push_end(now, Input::RunFinished { execution, result });
            }
            ExecEvent::Output { reader, answer } => {
                self.ready.push_back(Input::OutputRead { reader, answer });
            }
        }
    }

    fn take_survivors(&mut self) {
        let all = self.survivors.borrow_and_update();
        self.ready.extend(all.iter().map(|(id, what)| Input::RunSurvives(*id, what.clone())));
    }

    fn note_waiting(&self) {
        let (InputChannels { disk, snapshots, archive, net, exec, calls, .. }, waiting) =
            (&self.inputs, &self.counters.waiting);
        waiting.requests.set(calls.len());
        waiting.peers.set(net.len());
        waiting.runs.set(exec.len() + self.run_events.len());
        waiting.disks.set(disk.len() + snapshots.len() + archive.len());
    }

    /// Writes what is queued for the disk and the network, then closes both, and the executor.
    pub async fn close(mut self) {
        self.net.clone().shutdown().await;
        let (disk, storage) = (self.disk.take(), self.storage.take());
        // Results that come later have no receiver, so their senders never wait for room in a
        // queue.
        drop(self.inputs);
        let stopped = tokio::task::spawn_blocking(|| {
            disk.into_iter().for_each(Disk::stop);
            storage.into_iter().for_each(ServerStorage::stop);
        });
        if let Err(error) = stopped.await {
            tracing::error!(%error, "a disk thread has failed");
        }
        self.exec.close().await;
    }

    /// Stores the node's cluster in the log and in the snapshots.
    pub fn set_cluster(&mut self, cluster: ClusterId) {
        let log = self.disk.as_ref().map(|disk| disk.set_cluster(cluster));
        let log = log.and_then(Result::err).map(|error| error.to_string());
        let kept = self.storage.as_ref().map(|storage| storage.snapshots.set_cluster(cluster));
        let kept = kept.and_then(Result::err).map(|error| error.to_string());
        let failed = log.into_iter().chain(kept).map(|reason| Input::DiskFailed { reason });
        self.ready.extend(failed);
    }

    /// Notes the level that the data directory has stored. No older version opens it any more.
    pub(crate) fn set_level(&self, level: Level) {
        if let Some(storage) = &self.storage
            && level >= Level::SEPARATE_HISTORY
        {
            storage.archive.allow_migration();
        }
    }

    /// Sends a task to the archive. Only servers have one, and only servers have tasks for it.
    fn ask(&mut self, request: impl FnOnce(&Archive) -> Result<(), ArchiveStopped>) {
        let result =
            self.storage.as_ref().map_or(Err(ArchiveStopped), |storage| request(&storage.archive));
        if let Err(error) = result {
            self.ready.push_back(Input::DiskFailed { reason: error.to_string() });
        }
    }

    fn take_call(&mut self, (request, reply): Call) -> Input {
        self.request_last += 1;
        self.counters.node.requests.add(1);
        let id = RequestId(self.request_last);
        self.replies.insert(id, reply);
        Input::Request { id, request }
    }

    fn receive(&mut self) -> Option<Input> {
        if let Ok(done) = self.inputs.disk.try_recv() {
            return Some(from_disk(done));
        }
        if let Ok(event) = self.inputs.snapshots.try_recv() {
            return Some(from_snapshots(event));
        }
        if let Some(done) = self.work.try_join_next() {
            return Some(from_work(done));
        }
        if let Ok(event) = self.inputs.archive.try_recv() {
            return Some(event.into());
        }
        if let Ok(event) = self.inputs.net.try_recv() {
            return Some(from_net(event));
        }
        while let Ok(event) = self.inputs.exec.try_recv() {
            self.take_run(event);
        }
        if !self.run_events.is_empty() {
            let event = self.run_events.pop(Instant::now().into(), self.exec.starting());
            if event.is_some() {
                return event;
            }
        }
        // A node that is never idle has to hear of them, too.
        if self.survivors.has_changed().unwrap_or(false) {
            self.take_survivors();
        }
        // Answers about outputs came through the same channel and are in `ready`.
        if let Some(input) = self.ready.pop_front() {
            return Some(input);
        }
        if let Ok(input) = self.inputs.control.try_recv() {
            return Some(input);
        }
        let call = self.calls.pop(&mut self.inputs.calls)?;
        Some(self.take_call(call))
    }
}

impl World for TokioWorld {
    fn now(&mut self) -> Now {
        Now { mono: boot_clock::now(), wall: wall() }
    }

    fn next_input(&mut self) -> Option<Input> {
        let input = self.ready.pop_front().or_else(|| self.receive());
        self.counters.node.inputs.add(u64::from(input.is_some()));
        input
    }

    fn perform(&mut self, mut output: Output) {
        if let Some(vault) = &self.vault {
            order_secrets::use_order_key(vault, &mut output);
        }
        match output {
            Output::Dial { dial, addr } => self.net.dial(dial, addr),
            Output::Send { session, lane, payload } => self.net.send(session, lane, payload),
            Output::Close { session } => self.net.close(session),
            Output::Datagram { to, payload } => self.net.datagram(to, payload),
            Output::Resolve { name } => match self.finders.get(&name).cloned() {
                Some(finder) => self.net.resolve_by(name, async move { finder.addrs().await }),
                None => self.net.resolve(name),
            },
            Output::Persist { write, records } => {
                self.counters.log.count_group(&records);
                let submitted = self.disk.as_ref().map(|disk| disk.submit(write, records));
                if let Some(Err(error)) = submitted {
                    self.ready.push_back(Input::DiskFailed { reason: error.to_string() });
                }
            }
            Output::Snapshot { id, task } => {
                let submit = |storage: &ServerStorage| storage.snapshots.submit(id, task);
                let submitted = self.storage.as_ref().map(submit);
                if let Some(Err(error)) = submitted {
                    self.ready.push_back(Input::DiskFailed { reason: error.to_string() });
                }
            }
            Output::Work(work) => drop(self.work.spawn_blocking(|| work.perform())),
            Output::History { upto, changes } => self.ask(|archive| archive.apply(upto, changes)),
            Output::ReadHistory { id, query } => self.ask(|archive| archive.read(id, query)),
            Output::Launch(spec) => self.exec.launch(spec),
            Output::EndLeftover(id) => self.exec.end_leftover(id),
            Output::TakeOver(id) => self.exec.take_over(id),
            Output::Release(id) => self.exec.release(id),
            Output::Renew(id, request) => self.exec.renew(id, request),
            Output::GiveUp(id, reason) => self.exec.give_up(id, reason),
            Output::Keys(task) => drop(self.key_tasks.as_ref().map(|it| it.try_send(task))),
            Output::Kill { execution, reason } => self.exec.kill(execution, reason),
            Output::Tell(outgoing) => match &self.notifier {
                Some(notifier) => notifier.tell(*outgoing),
                None => tracing::warn!(rule = outgoing.name, "this node cannot send notifications"),
            },
            Output::ReadOutput { reader, question } => self.exec.read(reader, question),
            Output::Reply { id, reply } => {
                if let Some(caller) = self.replies.remove(&id) {
                    // Sending fails only if the caller has gone, and then needs no answer.
                    let _ = caller.send(reply);
                }
            }
            Output::Event(event) => {
                log(&event);
                if let Event::AccessKnown(access) = &event {
                    self.auth.learn(access);
                    self.net.learn(access);
                }
                self.feed.publish(event);
                self.has_published = true;
            }
            Output::Repair(task) => self.ask(|archive| archive.snapshots().repair(task)),
            Output::Restart => self.end = Some(End::Repaired),
            Output::Stopped => self.end = Some(End::Stopped),
            Output::Rehome { cluster, join } => self.end = Some(End::Rehomed { cluster, join }),
            Output::Reincarnate { reason, cluster, join } => {
                self.end = Some(End::Reborn { reason, cluster, join });
            }
            Output::Halt { reason } => self.end = Some(End::Halted(reason)),
        }
    }
}

/// Returns the input for a disk thread that ended before the node, which only a bug can cause.
fn disk_ended() -> Input {
    Input::DiskFailed { reason: "the disk thread has ended".into() }
}

fn from_disk(event: DiskEvent) -> Input {
    match event {
        DiskEvent::Written(Completion { write, result: Ok(()) }) => Input::Persisted { write },
        DiskEvent::Written(Completion { result: Err(error), .. }) => {
            Input::DiskFailed { reason: error.to_string() }
        }
        DiskEvent::Full { reason } => Input::DiskFull { reason },
        DiskEvent::Free => Input::DiskFree,
    }
}

fn from_snapshots(event: SnapshotEvent) -> Input {
    match event {
        SnapshotEvent::Done { id, done } => Input::SnapshotDone { id, done },
        SnapshotEvent::Failed { reason } => Input::DiskFailed { reason },
    }
}

fn from_work(done: Result<WorkDone, JoinError>) -> Input {
    let failed = |error| Input::DiskFailed { reason: format!("work on the log: {error}") };
    done.map_or_else(failed, Input::WorkDone)
}

fn from_net(event: NetEvent) -> Input {
    match event {
        NetEvent::Connected { session, remote, dialed: dial, identity } => {
            Input::Connected { session, dial, remote, identity }
        }
        NetEvent::ConnectFailed { dial, reason } => Input::ConnectFailed { dial, reason },
        NetEvent::Frame { session, bytes } => Input::Frame { session, payload: bytes },
        NetEvent::Disconnected { session, reason } => Input::Disconnected { session, reason },
        NetEvent::Datagram { from, bytes } => Input::Datagram { from, payload: bytes },
        NetEvent::Resolved { name, result } => Input::Resolved { name, result },
    }
}

/// Returns the time of the system clock.
fn wall() -> Wall {
    let since = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default();
    Wall::from_micros(i64::try_from(since.as_micros()).unwrap_or(i64::MAX))
}

/// Logs an event for the operator: leadership and membership at info, problems at warn, each run at
/// debug.
fn log(event: &Event) {
    match event {
        Event::ClusterJoined(_)
        | Event::Settled { how: Settled::ByLeader, .. }
        | Event::LeadershipWon(_)
        | Event::LeadershipLost(_)
        | Event::LeaderKnown { .. }
        | Event::MemberUp { .. }
        | Event::MemberDown { .. }
        | Event::MemberLeft { .. }
        | Event::VotersChanged { .. }
        | Event::HistoryCaughtUp
        | Event::TimeoutsChanged { .. }
        | Event::LevelRaised { .. }
        | Event::DiskFree => tracing::info!("{event}"),
        Event::NoLeader(_)
        | Event::InDoubt(_)
        | Event::Settled { how: Settled::WithoutQuorum, .. }
        | Event::Rejected { .. }
        | Event::Refused(_)
        | Event::ClockOff { .. }
        | Event::JobTrouble(_)
        | Event::HistoryBehind { .. }
        | Event::ClockSet { .. }
        | Event::SettingNotice(_)
        | Event::RunMarked(_)
        | Event::DiskFull(_) => tracing::warn!("{event}"),
        Event::Launching(_)
        | Event::RunStarted(_)
        | Event::RunEnded(_)
        | Event::JobStored(_)
        | Event::JobDeleted(_)
        | Event::AccessKnown(_) => tracing::debug!("{event}"),
    }
}
