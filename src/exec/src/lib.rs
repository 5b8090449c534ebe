//! Runs executions: [`Executor`].
//!
//! Each execution has its own task, which passes it to the executor that its job names and reports
//! its end once. `process` contains the executors `shell` and `exec`, `container` contains
//! `docker`, `http` the one of this name, `message` all that send a message, and `plugin` starts
//! the plugins of Dkron. `run_values` inserts the values of a run into their settings, and
//! `results` reads what they give to later steps. `confinement` keeps the rights of the node from
//! executions of teams and of restricted roles. `supervisor` runs all of this in a process that
//! outlives the agent. `ending` has the one way to end an execution, and `run_processes` says which
//! processes belong to it. `leases` ends what no leader allows to run any more, and a command with
//! a lease runs below a `guard`.
//!
//! **Invariants**
//! - Every launch is answered by one [`ExecEvent::Finished`], after an [`ExecEvent::Started`] if it
//!   could be started. No report is dropped: if the receiver is slow, the report waits, and the
//!   execution is still supervised.
//! - An execution is reported as ended only when none of its processes runs any more, even if the
//!   agent was killed meanwhile or the task has panicked. If it was given up, or this cannot be
//!   found out, the reason says so.
//!
//! **Left out on purpose**
//! - A limit on simultaneous executions: the cluster decides what runs.

mod allowed;
mod cgroups;
mod command;
mod confinement;
mod container;
#[cfg(feature = "aws")]
mod ecs;
mod ending;
mod environment;
mod execution_notes;
mod execution_task;
mod foreign_folders;
mod grace;
mod guard;
mod http;
mod http_hosts;
mod launch;
mod leases;
mod message;
mod output_files;
mod output_tail;
mod output_writers;
mod outputs;
mod own_program;
mod own_thread;
mod plugin;
mod pod;
mod pod_log;
mod process;
mod process_list;
mod process_tree;
mod program_protocol;
mod remote_work;
mod request_pace;
mod result_file;
mod result_lines;
mod results;
mod run_processes;
mod run_values;
mod secrets;
mod server_calls;
mod sinks;
mod start_queue;
mod started_process;
mod supervisor;
mod supplementary_groups;
mod sweeps;
mod work_dir;

use std::any::Any;
use std::collections::BTreeMap;
use std::collections::btree_map::Entry;
use std::future::pending;
use std::path::PathBuf;
use std::sync::{Arc, Mutex, MutexGuard, OnceLock};
use std::time::{Duration, SystemTime};

use cronclave_brokers::Brokers;
use cronclave_core::node::io::Reader;
use cronclave_handle::counters::RUNS;
use cronclave_jobs::executors::Executor as Kind;
use cronclave_jobs::executors::plugins::PluginKind;
use cronclave_jobs::model::execution::{Outcome, RunResult};
use cronclave_net::outbound::Clients;
use cronclave_process::machine_usage;
use cronclave_process::machine_usage::Usage;
pub use cronclave_process::orphans::reap as reap_orphans;
use cronclave_process::process_limits::Inherited;
use cronclave_providers::secret_stores::SecretStores;
use cronclave_schedule::id::ExecutionId;
use cronclave_scheduler::dispatch::agent::{LEFT_ALONE, NODE_STOPPED, lost};
use cronclave_scheduler::dispatch::launch::LaunchSpec;
use cronclave_scheduler::dispatch::lease::LeaseRequest;
use cronclave_scheduler::dispatch::output::{Answer, Question};
use cronclave_scheduler::dispatch::start_record::StartRecord;
use cronclave_scheduler::dispatch::trace::TraceId;
use rustix::thread::{CapabilitySet, capabilities};
use tokio::runtime::Handle;
use tokio::sync::{Semaphore, mpsc, oneshot, watch};
use tokio::task::{JoinSet, spawn_blocking};
use tokio::time::{sleep, timeout};

pub use self::allowed::Allowed;
use self::confinement::Confined;
pub use self::confinement::{Confiner, start_confined_if_asked};
pub use self::container::Engine;
#[cfg(feature = "aws")]
pub use self::ecs::Ecs;
use self::ending::{Ended, Ending, Survivors};
use self::execution_notes::{Damaged, Notes, Workload};
use self::execution_task::{needs_cpu_to_start, run};
use self::grace::Grace;
pub use self::grace::KILL_GRACE;
use self::leases::HeldLease;
#[doc(hidden)]
pub use self::output_files::OutputFiles as Kept;
pub use self::output_files::{KeepLimits, OutputFiles};
use self::outputs::Outputs;
pub use self::plugin::PluginDirs;
pub use self::pod::Pods;
pub use self::process::DRAIN_TIMEOUT;
use self::process_list::ProcessList;
use self::run_processes::RunProcesses;
use self::secrets::Known;
pub use self::secrets::Secrets;
use self::supervisor::Supervisors;
pub use self::supervisor::{Supervision, supervise_if_asked};

/// Number of readers of outputs that can wait for an answer. Further ones get the answer that this
/// node is busy.
const READERS_MAX: usize = 1_024;

/// Time between two searches for old outputs.
const KEPT_INTERVAL: Duration = Duration::from_secs(600);

/// How long a node with a new data directory spends at its start on ending leftover executions.
const UNKNOWN_MAX: Duration = Duration::from_secs(10);

/// An event of the [`Executor`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum ExecEvent {
    /// The execution runs.
    Started {
        /// The execution.
        execution: ExecutionId,
    },
    /// The execution has ended, or could not be started.
    Finished {
        /// The execution.
        execution: ExecutionId,
        /// Its result.
        result: RunResult,
    },
    /// The answer to [`Executor::read`].
    Output {
        /// The reader that asked.
        reader: Reader,
        /// The answer.
        answer: Answer,
    },
}

/// Settings that apply to all executions of a node.
#[derive(Clone, Debug, Default)]
pub struct Terms {
    /// Resource limits of processes.
    pub limits: Inherited,
    /// What the operator allows jobs to do.
    pub allowed: Allowed,
    /// Sources of secrets.
    pub secrets: Secrets,
    /// Container engine.
    pub engine: Engine,
    /// Client for tasks at AWS.
    #[cfg(feature = "aws")]
    pub ecs: Arc<Ecs>,
    /// Client for Kubernetes pods.
    pub pods: Arc<Pods>,
    /// Whether executions get the ID of their trace.
    pub has_traces: bool,
    /// Marks what this agent starts, to distinguish it from what other agents start on the same
    /// machine. Stays the same after a restart.
    pub agent: String,
    /// Directory for notes about running executions; `None` for no notes.
    pub notes: Option<PathBuf>,
    /// Directories with plugins of Dkron.
    pub plugins: PluginDirs,
    /// Name of the node, which executions get in a variable, and plugins with their results.
    pub node: String,
    /// What is kept from confined executions.
    pub confiner: Confiner,
    /// Whether every execution fails: the setting `run-jobs` is off.
    pub refuses_jobs: bool,
}

impl Terms {
    /// Leaves alone the containers, pods and tasks that other processes of the node have started.
    fn forbid_sweeps(&self) {
        self.engine.sweeps.forbid();
        self.pods.sweeps.forbid();
        #[cfg(feature = "aws")]
        self.ecs.sweeps.forbid();
    }
}

/// An execution to run, with its secrets.
#[derive(Clone)]
struct Task {
    executor: Kind,
    spec: LaunchSpec,
    secrets: Known,
    ending: Ending,
    confined: Option<Confined>,
}

/// An execution that has not reported its end.
#[derive(Debug)]
struct Running {
    /// The channel that ends it; `None` after that was used.
    kill: Option<oneshot::Sender<String>>,
    /// Its setting `kill_grace`.
    grace: Option<Duration>,
    lease: Option<Arc<HeldLease>>,
}

impl Running {
    /// Returns an execution of an earlier agent, and the channel that ends it.
    fn inherited(grace: Option<Duration>) -> (Self, oneshot::Receiver<String>) {
        let (kill, killed) = oneshot::channel();
        (Self { kill: Some(kill), grace, lease: None }, killed)
    }
}

/// Starts, supervises and ends executions.
#[derive(Clone, Debug)]
pub struct Executor {
    shared: Arc<Shared>,
}

#[derive(Debug)]
struct Shared {
    events: mpsc::Sender<ExecEvent>,
    runtime: Handle,
    running: Mutex<BTreeMap<ExecutionId, Running>>,
    /// Set when the node can wait no more for its stop. That cuts grace periods short.
    must_stop: watch::Sender<bool>,
    survivors: Arc<Survivors>,
    /// Cloned for each execution that waits for its start, so that they can be counted.
    starting: Arc<()>,
    machine: Arc<process::Machine>,
    clients: Arc<Clients>,
    hosts: http_hosts::Hosts,
    pace: request_pace::Pace,
    brokers: Brokers,
    engine: Engine,
    #[cfg(feature = "aws")]
    ecs: Arc<Ecs>,
    pods: Arc<Pods>,
    outputs: Arc<Outputs>,
    readers: Arc<Semaphore>,
    allowed: Allowed,
    secrets: Secrets,
    secret_stores: OnceLock<Arc<SecretStores>>,
    has_traces: bool,
    notes: Notes,
    processes: Arc<ProcessList>,
    plugins: plugin::Host,
    confiner: Arc<Confiner>,
    refuses_jobs: bool,
    supervisors: OnceLock<Supervisors>,
    timer: leases::Timer,
}

impl Executor {
    /// Returns an executor that reports to `events`, and whose tasks run on `runtime`.
    pub fn new(events: mpsc::Sender<ExecEvent>, runtime: Handle) -> Self {
        Self::limited(events, runtime, Inherited::default())
    }

    /// Like [`new`](Self::new), with resource limits for its processes.
    pub fn limited(events: mpsc::Sender<ExecEvent>, runtime: Handle, limits: Inherited) -> Self {
        Self::with(events, runtime, Terms { limits, ..Terms::default() }, Outputs::default())
    }

    /// Returns an executor with these settings. `kept` stores the full outputs of jobs that ask for
    /// it.
    pub fn keeping(
        events: mpsc::Sender<ExecEvent>,
        runtime: Handle,
        terms: Terms,
        kept: OutputFiles,
    ) -> Self {
        if terms.allowed.check_executor(Kind::Docker).is_ok() {
            let engine = terms.engine.clone();
            runtime.spawn(async move { engine.clean().await });
        }
        let kept = Arc::new(kept);
        let files = Arc::downgrade(&kept);
        runtime.spawn(async move {
            loop {
                sleep(KEPT_INTERVAL).await;
                let Some(kept) = files.upgrade() else { return };
                // It fails only during shutdown.
                let _ = spawn_blocking(move || kept.remove_old(SystemTime::now())).await;
            }
        });
        Self::with(events, runtime, terms, Outputs::new(Some(kept)))
    }

    fn with(
        events: mpsc::Sender<ExecEvent>,
        runtime: Handle,
        terms: Terms,
        outputs: Outputs,
    ) -> Self {
        let Terms { limits, allowed, secrets, engine, pods, has_traces, agent, .. } = terms;
        // Agents without a name cannot tell their processes from each other's by the variables.
        let (has_name, agent) = (!agent.is_empty(), server_calls::mark(&agent));
        let processes = ProcessList::new(if has_name { agent.clone() } else { String::new() });
        let (outputs, notes) = (Arc::new(outputs), Notes::new(terms.notes));
        let machine = process::Machine::new(
            limits,
            allowed.clone(),
            Arc::clone(&outputs),
            notes.clone(),
            Arc::clone(&processes),
            agent,
        );
        let machine = Arc::new(machine);
        let plugins = plugin::Host {
            dirs: terms.plugins,
            node: terms.node,
            allowed: allowed.clone(),
            machine: Arc::clone(&machine),
        };
        let shared = Shared {
            events,
            runtime,
            running: Mutex::default(),
            must_stop: watch::Sender::new(false),
            survivors: Arc::default(),
            starting: Arc::default(),
            machine,
            plugins,
            clients: Arc::clone(outputs.clients()),
            hosts: Default::default(),
            pace: Default::default(),
            brokers: Brokers::default(),
            engine,
            #[cfg(feature = "aws")]
            ecs: terms.ecs,
            pods,
            outputs,
            readers: Arc::new(Semaphore::new(READERS_MAX)),
            allowed,
            secrets,
            secret_stores: OnceLock::new(),
            has_traces,
            notes,
            processes,
            confiner: Arc::new(terms.confiner),
            refuses_jobs: terms.refuses_jobs,
            supervisors: OnceLock::new(),
            timer: leases::Timer::default(),
        };
        Self { shared: Arc::new(shared) }
    }

    /// Adds stores for the secrets that neither node nor cluster has, before the first launch.
    pub fn with_secret_stores(self, stores: &Arc<SecretStores>) -> Self {
        self.shared.secret_stores.get_or_init(|| Arc::clone(stores));
        self
    }

    /// Reads the output of an execution, and soon reports one [`ExecEvent::Output`].
    pub fn read(&self, reader: Reader, question: Question) {
        let place = Arc::clone(&self.shared.readers).try_acquire_owned();
        let shared = Arc::clone(&self.shared);
        self.shared.runtime.spawn(async move {
            let answer = match &place {
                Ok(_) if question == machine_usage::QUESTION => Usage::answer(),
                Ok(_) => shared.read(question).await,
                Err(_) => Answer::Busy,
            };
            // It fails only if there is no receiver any more.
            let _ = shared.events.send(ExecEvent::Output { reader, answer }).await;
        });
    }

    /// Starts an execution. If one with the same ID is running, nothing happens.
    pub fn launch(&self, spec: LaunchSpec) {
        self.launch_with(spec, None);
    }

    /// Like [`launch`](Self::launch), with the `secrets` if they are looked up already.
    fn launch_with(&self, spec: LaunchSpec, secrets: Option<Known>) {
        let (kill, killed) = oneshot::channel();
        let lease = spec.run.lease.map(HeldLease::new);
        let has_lease = lease.is_some();
        match self.shared.running().entry(spec.execution) {
            Entry::Vacant(entry) => {
                entry.insert(Running { kill: Some(kill), grace: grace::of_job(&spec), lease })
            }
            Entry::Occupied(_) => {
                tracing::warn!(
                    execution = %spec.execution,
                    "ignored a second start of the same execution"
                );
                return;
            }
        };
        let starting = Arc::clone(&self.shared.starting);
        let shared = &self.shared;
        // An agent that hangs could not enforce a lease, so that needs a supervisor in any case.
        if let Some(supervisors) = shared.supervisors.get().filter(|it| it.is_on() || has_lease) {
            return supervisor::launch(shared, supervisors, spec, starting, killed);
        }
        if let Some(Err(error)) = has_lease.then(|| shared.watch_leases()) {
            shared.kill(spec.execution, format!("cannot enforce its lease: {error}"));
        }
        shared.runtime.spawn(run(Arc::clone(shared), spec, secrets, starting, killed));
    }

    /// Counts the lease of an execution from a request that a leader has granted.
    #[doc(hidden)]
    pub fn renew(&self, execution: ExecutionId, request: LeaseRequest) {
        self.shared.lease_of(execution).inspect(|lease| lease.renew(request));
        self.shared.supervisors.get().inspect(|it| it.renew(execution, request));
    }

    /// Returns whether leases are enforced by a process of its own.
    #[doc(hidden)]
    pub fn enforces_leases(&self) -> bool {
        self.shared.supervisors.get().is_some_and(Supervisors::can_start)
    }

    /// Returns whether this node may kill the processes of all accounts.
    #[doc(hidden)]
    pub fn can_signal_any_account(&self) -> bool {
        capabilities(None).is_ok_and(|sets| sets.effective.contains(CapabilitySet::KILL))
    }

    /// Returns the executions that had to end, but of which something is not known to be gone, each
    /// with the name of that. They report no [`ExecEvent::Finished`] meanwhile.
    #[doc(hidden)]
    pub fn survivors(&self) -> watch::Receiver<BTreeMap<ExecutionId, String>> {
        self.shared.survivors.subscribe()
    }

    /// Like [`kill`](Self::kill), but reports the execution as lost if something of it survives.
    #[doc(hidden)]
    pub fn give_up(&self, execution: ExecutionId, reason: String) {
        self.shared.give_up(execution, reason);
    }

    /// Returns all that earlier agents may have started, if their supervisors have recorded that.
    #[doc(hidden)]
    pub fn earlier_starts(&self) -> Option<StartRecord> {
        self.shared.supervisors.get()?.earlier_starts()
    }

    /// Reports the end of an execution that this agent started before its restart. If no supervisor
    /// has kept it, this is [`end_leftover`](Self::end_leftover).
    pub fn take_over(&self, execution: ExecutionId) {
        if !supervisor::take_over(&self.shared, execution) {
            self.end_leftover(execution);
        }
    }

    /// Ends and drops the executions from before the restart that were not taken over.
    pub fn drop_unclaimed(&self) {
        self.shared.supervisors.get().inspect(|it| it.drop_unclaimed(&self.shared));
    }

    /// Lets the supervisor of an execution drop its result, which the node has synced.
    pub fn release(&self, execution: ExecutionId) {
        self.shared.supervisors.get().inspect(|it| it.release(execution, &self.shared.runtime));
    }

    /// Returns whether all executions would outlive this process.
    pub fn can_detach(&self) -> bool {
        self.shared.supervisors.get().is_some_and(Supervisors::can_detach)
    }

    /// Changes the log level of the supervisors.
    pub fn set_log_level(&self, level: &str) {
        self.shared.supervisors.get().inspect(|it| it.set_log_level(level));
    }

    /// Leaves the executions that are not released to the next agent, and ends the supervisors that
    /// have none. Has to be called after the end of the node.
    pub async fn close(&self) {
        if let Some(supervisors) = self.shared.supervisors.get() {
            supervisors.close().await;
        }
    }

    /// Ends what is left of an execution that this agent started before its restart, and reports
    /// one [`ExecEvent::Finished`] when none of its processes runs any more.
    pub fn end_leftover(&self, execution: ExecutionId) {
        // It is being ended already, so a cancel has no effect.
        self.shared.running().insert(execution, Running::inherited(None).0);
        let shared = Arc::clone(&self.shared);
        self.shared.runtime.spawn(async move {
            let result = shared.clear(execution, LEFT_ALONE).await;
            shared.finish(execution, result).await;
        });
    }

    /// Ends everything that this agent has started before its restart, even if its data directory
    /// does not know it. Has to be called before the node starts with a new data directory: the
    /// other nodes will at once report the executions of the old node as lost.
    pub async fn end_unknown(&self) {
        let shared = &self.shared;
        let all = async {
            if let Some(supervisors) = shared.supervisors.get() {
                // Whatever is left then is ended below.
                let _ = timeout(UNKNOWN_MAX / 2, supervisors.stop_adopted()).await;
            }
            let notes = shared.notes.clone();
            // It fails only during shutdown.
            let mut known = spawn_blocking(move || notes.all()).await.unwrap_or_default();
            known.extend(shared.processes.executions().await);
            let mut clearing = JoinSet::new();
            for execution in known {
                tracing::warn!(
                    %execution,
                    "ending what an execution of the previous agent process has left"
                );
                let owner = Arc::clone(shared);
                clearing.spawn_on(
                    async move { owner.clear(execution, LEFT_ALONE).await },
                    &shared.runtime,
                );
            }
            if shared.allowed.check_executor(Kind::Docker).is_ok() {
                // Containers have a label with the name of their agent.
                shared.engine.clean().await;
            }
            while clearing.join_next().await.is_some() {}
            shared.machine.remove_result_files(None).await;
        };
        if timeout(UNKNOWN_MAX, all).await.is_err() {
            tracing::warn!("processes of the previous agent process may still be running");
        }
    }

    /// Asks the execution's processes to end, and kills them after the job's `kill_grace`, or
    /// [`KILL_GRACE`]. The execution fails with `reason`. Nothing happens if it is not running, or
    /// was already asked. If the reason is the stop of the node, no execution gets more than
    /// [`KILL_GRACE`] from now on.
    pub fn kill(&self, execution: ExecutionId, reason: String) {
        if reason == NODE_STOPPED && !self.shared.must_stop.send_replace(true) {
            self.shared.supervisors.get().inspect(|it| it.hurry());
        }
        self.shared.kill(execution, reason);
    }

    /// Prepares for a stop of the node that ends all executions after `drain`: those with a long
    /// `kill_grace` are asked to end earlier.
    pub fn prepare_stop(&self, drain: Duration) {
        for (&execution, running) in self.shared.running().iter() {
            let after = running.grace.and_then(|grace| grace::ask_after(drain, grace));
            let Some(after) = after else { continue };
            let shared = Arc::downgrade(&self.shared);
            self.shared.runtime.spawn(async move {
                sleep(after).await;
                if let Some(shared) = shared.upgrade() {
                    shared.kill(execution, NODE_STOPPED.to_owned());
                }
            });
        }
    }

    /// Returns the number of executions that wait for their start.
    pub fn starting(&self) -> usize {
        Arc::strong_count(&self.shared.starting) - 1
    }

    /// Returns the number of executions that have not reported their end.
    pub fn running(&self) -> usize {
        self.shared.running().len()
    }
}

impl Shared {
    fn running(&self) -> MutexGuard<'_, BTreeMap<ExecutionId, Running>> {
        self.running.lock().expect("no holder of this lock panics")
    }

    fn kill(&self, execution: ExecutionId, reason: String) {
        let kill = self.running().get_mut(&execution).and_then(|running| running.kill.take());
        if let Some(kill) = kill {
            // It fails only if the process has just ended by itself.
            let _ = kill.send(reason);
        }
    }

    fn give_up(&self, execution: ExecutionId, reason: String) {
        self.kill(execution, reason.clone());
        // Under the lock, so that the execution cannot have been forgotten in between.
        let running = self.running();
        if running.contains_key(&execution) {
            self.survivors.give_up(execution, reason);
        }
    }

    fn lease_of(&self, execution: ExecutionId) -> Option<Arc<HeldLease>> {
        self.running().get(&execution)?.lease.clone()
    }

    /// See [`Terms::forbid_sweeps`].
    fn forbid_sweeps(&self) {
        self.engine.sweeps.forbid();
        self.pods.sweeps.forbid();
        #[cfg(feature = "aws")]
        self.ecs.sweeps.forbid();
    }

    async fn read(&self, question: Question) -> Answer {
        if let Some(supervisors) = self.supervisors.get()
            && let Some(answer) = supervisors.read(self, question).await
        {
            return answer;
        }
        self.outputs.read(question).await
    }

    /// Checks whether this node may run an execution, and looks up its secrets unless they are
    /// `known`.
    async fn prepare(&self, mut spec: LaunchSpec, known: Option<Known>) -> Result<Task, String> {
        // A leader of an older version does not know the setting.
        if self.refuses_jobs {
            return Err("this node runs no jobs: run-jobs is false".to_owned());
        }
        if !self.has_traces {
            spec.trace = TraceId::default();
        }
        if !self.plugins.node.is_empty() {
            spec.run.variables.insert(environment::NODE.to_owned(), self.plugins.node.clone());
        }
        let executor = Kind::of(&spec.executor);
        if executor == Kind::Plugin {
            self.plugins.find(PluginKind::Executor, &spec.executor)?;
        } else {
            self.allowed.check_executor(executor)?;
        }
        run_values::check_exposed(executor, &spec, &self.allowed)?;
        let confined = self.confiner.of(&spec)?;
        let stores = self.secret_stores.get_or_init(Arc::default);
        let secrets = match known {
            Some(known) => known,
            None => Box::pin(self.secrets.of(&spec, stores, confined.as_ref())).await?,
        };
        let lease = spec.run.lease.and_then(|_| self.lease_of(spec.execution));
        if let Some(lease) = &lease {
            lease.check()?;
            // It may have been renewed while the secrets were looked up.
            spec.run.lease = Some(lease.get());
        }
        let ending = self.ending(spec.execution, grace::of_job(&spec), lease);
        Ok(Task { executor, spec, secrets, ending, confined })
    }

    /// Returns the terms on which an execution with this `kill_grace` and lease is ended.
    fn ending(
        &self,
        execution: ExecutionId,
        grace: Option<Duration>,
        lease: Option<Arc<HeldLease>>,
    ) -> Ending {
        let (needs_proof, survivors) = (lease.is_some(), Arc::clone(&self.survivors));
        let grace = Grace::new(grace, self.must_stop.subscribe(), lease);
        Ending { execution, grace, needs_proof, survivors }
    }

    /// Ends what is left of an execution that is no longer supervised. Returns its result, whose
    /// reason begins with `cause`.
    async fn clear(&self, execution: ExecutionId, cause: &str) -> RunResult {
        // Whether it has a lease is not known here.
        let ending = &Ending { needs_proof: true, ..self.ending(execution, None, None) };
        let (noted, list) = (self.notes.find(execution).await, Arc::clone(&self.processes));
        let (count, ended) = match noted.clone().unwrap_or_default() {
            None => RunProcesses::end_leftovers(list, ending, None).await,
            Some(Workload::Process(leader)) => {
                RunProcesses::end_leftovers(list, ending, Some(leader)).await
            }
            Some(Workload::Container(name)) => self.engine.end(ending, &name).await,
            Some(Workload::Pod { namespace, name }) => {
                self.pods.end(ending, &namespace, &name).await
            }
            #[cfg(feature = "aws")]
            Some(Workload::Task { region, cluster, arn }) => {
                self.ecs.end(ending, (region, cluster), arn).await
            }
            #[cfg(not(feature = "aws"))]
            Some(Workload::Task { .. }) => (0, Ended::Verified),
        };
        self.machine.remove_result_files(Some(execution)).await;
        self.forget(execution).await;
        let reason = match noted {
            // Only the processes that are found without the note were ended.
            Err(Damaged) => {
                format!("{cause}, and it may still be running: the list of processes is damaged")
            }
            Ok(_) if count > 0 && ended == Ended::Verified => {
                format!("{cause}, and its remaining processes were ended")
            }
            Ok(_) => cause.to_owned(),
        };
        ending.explain(&ended, lost(&reason))
    }

    /// Ends an execution whose task has panicked, with everything that it has started.
    async fn end_after(&self, execution: ExecutionId, panic: Box<dyn Any + Send>) -> RunResult {
        let text = panic.downcast_ref::<String>().map(String::as_str);
        let text = text.or_else(|| panic.downcast_ref::<&str>().copied());
        let reason = format!("a bug in the agent: {}", text.unwrap_or("no details"));
        tracing::error!(%execution, reason, "an execution failed because of a bug");
        let reason = self.clear(execution, &reason).await.reason;
        let text = self.outputs.end_lost(execution);
        RunResult { output: text.text, output_truncated: text.truncated, ..failed(reason) }
    }

    async fn forget(&self, execution: ExecutionId) {
        let notes = self.notes.clone();
        // It fails only during shutdown.
        let _ = spawn_blocking(move || notes.forget(execution)).await;
    }

    /// Reports the end of an execution.
    async fn finish(&self, execution: ExecutionId, result: RunResult) {
        RUNS.ended.add(1);
        let permit = self.events.reserve().await;
        // A receiver of the event must not find the execution still counted.
        self.running().remove(&execution);
        self.survivors.forget(execution);
        if let Ok(permit) = permit {
            permit.send(ExecEvent::Finished { execution, result });
        }
    }
}

/// Waits until an execution is cancelled, and returns the reason.
async fn cancelled(killed: &mut oneshot::Receiver<String>) -> String {
    match killed.await {
        Ok(reason) => reason,
        // Nobody can cancel it any more.
        Err(_) => pending().await,
    }
}

fn succeeded() -> RunResult {
    RunResult { outcome: Outcome::Succeeded, ..failed(String::new()) }
}

fn failed(reason: String) -> RunResult {
    RunResult {
        outcome: Outcome::Failed,
        reason,
        exit_code: None,
        output: String::new(),
        output_truncated: false,
        results: Default::default(),
    }
}

#[cfg(test)]
mod tests;
