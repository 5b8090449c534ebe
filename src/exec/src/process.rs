//! The executors `shell` and `exec`: a process on this machine ([`carry_out`]).
//!
//! The process leads its own process group. Its output is read, and it is [ended](super::ending)
//! when a limit is exceeded or it is cancelled, together with [all processes](super::run_processes)
//! that it has started.
//!
//! **Invariants**
//! - Without a lease, an execution that is not ended from outside ends when its process does.
//!   Processes that it leaves in the background can delay that by [`DRAIN_TIMEOUT`] if they keep
//!   its output open, and longer only if the job asks for it.
//! - Any other execution ends only when all its processes have, or when it is given up.

use std::borrow::Cow;
use std::collections::BTreeMap;
use std::future::{Future, pending};
use std::io;
use std::os::unix::process::ExitStatusExt;
use std::pin::pin;
use std::process::ExitStatus;
use std::sync::{Arc, Mutex, MutexGuard};
use std::time::Duration;

use cronclave_handle::dkron_metrics::DKRON;
use cronclave_jobs::executors::{Executor, ShellSettings};
use cronclave_jobs::model::execution::{Outcome, RunResult};
use cronclave_jobs::model::exit_status;
use cronclave_process::orphans::Awaited;
use cronclave_process::process_limits::Inherited;
use cronclave_schedule::id::ExecutionId;
use futures_util::FutureExt as _;
use nix::sys::signal::Signal;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::unix::pipe::{Receiver, Sender};
use tokio::process::Child;
use tokio::sync::{Semaphore, oneshot};
use tokio::task::{JoinHandle, spawn_blocking};
use tokio::time::{Instant, sleep, timeout};

use super::cgroups::{Cgroups, Limits, RunCgroup};
use super::command::{Belongings, Prepared, ShellCommand, StartError};
use super::ending::{Ended, Ending};
use super::execution_notes::{Leader, Notes, Workload};
use super::grace::Grace;
use super::guard::{Expiry, NewGuard};
use super::launch::id_of;
use super::leases::HeldLease;
use super::outputs::{Live, Outputs};
use super::process_list::{ProcessList, boot_ticks};
use super::program_protocol::ProgramOutput;
use super::result_file::{self, ResultFile};
use super::results::Results;
use super::run_processes::RunProcesses;
use super::start_queue::StartQueue;
use super::started_process::{FirstProcess, StartedProcess};
use super::{Allowed, Task, cancelled, confinement, failed, own_program, succeeded, work_dir};

/// How long the output of an ended process may stay open before it is abandoned.
pub const DRAIN_TIMEOUT: Duration = Duration::from_millis(200);

/// How long a start is retried while the system has no resources for another process.
const START_PATIENCE: Duration = Duration::from_secs(30);

/// Pause between two such retries.
const START_INTERVAL: Duration = Duration::from_millis(250);

/// Time between two measurements of memory, if it is limited.
const MEMORY_INTERVAL: Duration = Duration::from_secs(1);

/// Number of outputs that are still read, and dropped, after their executions have ended. Further
/// ones are closed, and processes that write to them get SIGPIPE.
const LEFT_OPEN_MAX: usize = 256;

/// State that all processes on this machine share.
#[derive(Debug)]
pub(super) struct Machine {
    left_open: Arc<Semaphore>,
    starts: Arc<StartQueue>,
    limits: Inherited,
    allowed: Allowed,
    cgroups: Cgroups,
    outputs: Arc<Outputs>,
    notes: Notes,
    list: Arc<ProcessList>,
    /// The name of the agent in the environment of its processes.
    agent: String,
    /// The process groups of commands that have just started, if somebody takes them.
    groups: Mutex<Option<BTreeMap<ExecutionId, i32>>>,
}

/// A process that the queue of starts has created.
enum Spawned {
    /// The command itself.
    Command(Child, Awaited),
    /// The guard that will start the command, in this control group.
    Guard(Box<NewGuard>, RunCgroup),
}

impl Machine {
    /// Returns the shared state: resource limits and permissions of processes, `outputs` for what
    /// they write, `notes` about those that run, the `list` to find them, and the `agent` name for
    /// their environment.
    pub(super) fn new(
        limits: Inherited,
        allowed: Allowed,
        outputs: Arc<Outputs>,
        notes: Notes,
        list: Arc<ProcessList>,
        agent: String,
    ) -> Self {
        let left_open = Arc::new(Semaphore::new(LEFT_OPEN_MAX));
        let cgroups = Cgroups::find();
        Self {
            left_open,
            starts: StartQueue::new(),
            limits,
            allowed,
            cgroups,
            outputs,
            notes,
            list,
            agent,
            groups: Mutex::default(),
        }
    }

    fn groups(&self) -> MutexGuard<'_, Option<BTreeMap<ExecutionId, i32>>> {
        self.groups.lock().expect("no holder of this lock panics")
    }

    /// Keeps the process group of each command from now on, until it is taken.
    pub(super) fn record_groups(&self) {
        self.groups().get_or_insert_default();
    }

    /// Returns the process group of a command that has started.
    pub(super) fn take_group(&self, execution: ExecutionId) -> Option<i32> {
        self.groups().as_mut()?.remove(&execution)
    }

    /// Starts a command, or with a lease its guard, and notes that process. Blocks.
    fn spawn(
        &self,
        execution: ExecutionId,
        command: &ShellCommand,
        lease: Option<Arc<HeldLease>>,
    ) -> Result<(Spawned, Leader, Belongings), StartError> {
        let Prepared { launch, streams, belongings } =
            command.prepare(&self.limits, &self.allowed)?;
        let failed = |failure| command.error(failure, belongings.work_dir.as_ref());
        let before = boot_ticks();
        let (spawned, leader) = match lease {
            Some(lease) => {
                lease.check().map_err(StartError::NotAllowed)?;
                if !own_program::can_restart() {
                    let reason = "the program on this node cannot guard a lease: use cronclave";
                    return Err(StartError::NotAllowed(reason.to_owned()));
                }
                let guard = NewGuard::start(launch, streams, command.marks(), lease);
                let guard = guard.map_err(|error| failed(error.into()))?;
                let leader = Leader::started_in(before..=boot_ticks(), guard.id(), true);
                // It may not have begun its session yet.
                let leader = Leader { session: leader.id, ..leader };
                (Spawned::Guard(Box::new(guard), self.cgroups.create()), leader)
            }
            None => {
                let (child, awaited) = launch.start(streams.0, streams.1).map_err(failed)?;
                let waits = command.settings.waits_for_output;
                let leader = Leader::started_in(before..=boot_ticks(), id_of(&child), waits);
                (Spawned::Command(child, awaited), leader)
            }
        };
        self.notes.note(execution, &Workload::Process(leader.clone()));
        Ok((spawned, leader, belongings))
    }

    /// Tries once to start a command.
    async fn start(
        self: &Arc<Self>,
        task: &Task,
        command: &Arc<ShellCommand>,
    ) -> Result<(StartedProcess, i32, Belongings), StartError> {
        let (machine, once, execution) =
            (Arc::clone(self), Arc::clone(command), task.spec.execution);
        let lease = task.ending.grace.lease.clone();
        let spawned = self.starts.push(move || machine.spawn(execution, &once, lease)).await;
        let bug = |_| StartError::NotAllowed("cannot start: a bug in the agent".to_owned());
        let (spawned, leader, belongings) = spawned.map_err(bug)??;
        let settings = &command.settings;
        let limits = Limits { memory: settings.memory_max, processors: settings.processors_max };
        let (first, group, cgroup, guard) = match spawned {
            Spawned::Command(child, _awaited) => {
                let cgroup = self.cgroups.move_soon(leader.id, limits);
                (FirstProcess::Child { child, _awaited }, leader.id, cgroup, None)
            }
            Spawned::Guard(guard, cgroup) => {
                let guard = Box::pin(guard.assign(&cgroup)).await;
                let guard = guard.map_err(|it| command.error(it, belongings.work_dir.as_ref()))?;
                cgroup.limit(limits);
                let (group, state) = (guard.command, guard.state());
                (FirstProcess::Guarded(guard), group, cgroup, Some(state))
            }
        };
        // A plugin that processes an output has the variables of the daemons that the job has left.
        let execution = (!command.is_plugin).then_some(execution);
        let all = RunProcesses::started(Arc::clone(&self.list), execution, leader, cgroup, guard);
        Ok((StartedProcess { first, all }, group, belongings))
    }

    /// Sets the limits of all control groups again.
    pub(super) async fn renew_limits(&self) {
        let cgroups = self.cgroups.clone();
        // It fails only during shutdown.
        let _ = spawn_blocking(move || cgroups.renew_limits()).await;
    }

    /// Removes the files for results that were left when this agent was killed: that of one
    /// execution, or all.
    pub(super) async fn remove_result_files(&self, execution: Option<ExecutionId>) {
        let agent = self.agent.clone();
        let remove = move || {
            result_file::remove_left(&result_file::prefix(&agent, execution));
            work_dir::remove_expired(&agent);
        };
        // It fails only during shutdown.
        let _ = spawn_blocking(remove).await;
    }
}

/// Runs a process to its end, or until `killed`. `on_start` runs as soon as the process has
/// started.
pub(super) async fn carry_out(
    machine: &Arc<Machine>,
    task: Task,
    on_start: impl Future<Output = ()>,
    mut killed: oneshot::Receiver<String>,
) -> RunResult {
    let command = match ShellCommand::parse(&task, &machine.allowed, &machine.agent) {
        Ok(command) => command,
        Err(error) => return failed(error.to_string()),
    };
    let mut result = match start(machine, &task, command, &mut killed).await {
        Ok(Started { process, group, belongings, settings }) => {
            let Belongings { input, output: pipe, result_file: file, work_dir } = belongings;
            let (execution, live) = (task.spec.execution, machine.outputs.begin(&task));
            let program = (task.executor == Executor::Exec).then(|| ProgramOutput::new(&task.spec));
            let program = Arc::new(Mutex::new(program));
            let output = Written { execution, live, program: Arc::clone(&program) };
            if let Some(groups) = &mut *machine.groups() {
                groups.insert(execution, group);
            }
            let mut measured = DKRON.command(&task.spec.job, group);
            // In a box, so that executions that wait for their start are small.
            let streams = Streams { input, output: pipe, written: output };
            let supervised =
                Box::pin(supervise(machine, process, settings, &task.ending, streams, killed));
            let ((), mut result) = tokio::join!(on_start, supervised);
            measured.exit_code = result.exit_code;
            drop(measured);
            let results = match file {
                Some(file) => results_in(file, &task, &mut result).await,
                None => {
                    let mut program = program.lock().expect("no holder of this lock panics");
                    program.as_mut().and_then(ProgramOutput::take_results)
                }
            };
            if let Some(results) = results {
                result = results.given_to(result, &task.secrets);
            }
            if let Some(mut dir) = work_dir {
                dir.has_succeeded = result.outcome == Outcome::Succeeded;
                // It fails only during shutdown.
                let _ = spawn_blocking(move || drop(dir)).await;
            }
            if task.executor == Executor::Shell {
                exit_status::add(&mut result);
            }
            result
        }
        Err(reason) => failed(reason),
    };
    if task.confined.is_some() {
        confinement::explain(&mut result);
    }
    result
}

/// Reads the results in the file of an ended command, and removes it. If there was no space for
/// them, `result` says so.
async fn results_in(file: ResultFile, task: &Task, result: &mut RunResult) -> Option<Results> {
    let read = spawn_blocking(move || (file.no_space(), file.take())).await;
    let (no_space, read) =
        read.unwrap_or_else(|error| (None, Err(format!("cannot read the results: {error}"))));
    let mut results = Results::of(&task.spec)?;
    if let Some(no_space) = no_space {
        no_space.explain(task.spec.run.is_step, result);
    }
    match read {
        Ok(bytes) => results.read_file(&bytes),
        Err(reason) => results.fail(reason),
    }
    Some(results)
}

/// A command that has started.
struct Started {
    process: StartedProcess,
    /// The ID of its first process.
    group: i32,
    belongings: Belongings,
    settings: ShellSettings,
}

/// Starts the process, or returns the reason why it cannot be started. Retries for a while if the
/// cause is temporary.
async fn start(
    machine: &Arc<Machine>,
    task: &Task,
    command: ShellCommand,
    killed: &mut oneshot::Receiver<String>,
) -> Result<Started, String> {
    let command = Arc::new(command);
    let until = Instant::now() + START_PATIENCE;
    loop {
        let error = match machine.start(task, &command).await {
            Ok((process, group, belongings)) => {
                let settings = Arc::unwrap_or_clone(command).settings;
                return Ok(Started { process, group, belongings, settings });
            }
            Err(error) => error,
        };
        if !error.may_pass() || Instant::now() >= until {
            return Err(error.to_string());
        }
        tracing::debug!(
            execution = %task.spec.execution,
            %error,
            "the system cannot start another process: trying again"
        );
        tokio::select! {
            Ok(reason) = &mut *killed => return Err(reason),
            () = sleep(START_INTERVAL) => {}
        }
    }
}

/// The process of a plugin. It belongs to an execution as the process of a command does.
pub(super) struct PluginProcess {
    process: StartedProcess,
    ending: Ending,
}

impl PluginProcess {
    /// Starts the process, and returns it with its output.
    pub(super) async fn start(
        machine: &Arc<Machine>,
        task: &Task,
        settings: ShellSettings,
        killed: &mut oneshot::Receiver<String>,
    ) -> Result<(Self, io::PipeReader), String> {
        let command = ShellCommand::of_plugin(task, settings, &machine.agent);
        let Started { process, belongings, .. } = start(machine, task, command, killed).await?;
        let ending = Ending { grace: task.ending.grace.standard(), ..task.ending.clone() };
        Ok((Self { process, ending }, belongings.output))
    }

    /// Waits for the end of the process, and describes it.
    pub(super) async fn exit(&mut self) -> String {
        match self.process.wait().await {
            Ok(status) if status.success() => "exit code 0".to_owned(),
            Ok(status) => result_of(status).reason,
            Err(error) => error.to_string(),
        }
    }

    /// Ends the process with all that it has started, as for a cancelled execution.
    pub(super) async fn end(mut self) -> Ended {
        self.process.end_by(&self.ending, pending()).await
    }

    /// Ends what a plugin with a lease has left running after its own end.
    pub(super) async fn end_rest(mut self) -> Ended {
        let rest = self.process.end_rest(&self.ending, pending::<()>(), pending()).await;
        rest.map_or(Ended::Verified, |(_, ended)| ended)
    }
}

/// The streams of a process, and the target of its output.
struct Streams {
    input: Option<io::PipeWriter>,
    output: io::PipeReader,
    written: Written,
}

/// Target of a process's output.
#[derive(Clone)]
struct Written {
    execution: ExecutionId,
    live: Arc<Live>,
    /// Interprets the lines of a program that acts as an executor.
    program: Arc<Mutex<Option<ProgramOutput>>>,
}

impl Written {
    /// Returns the output in the written bytes; with `None` the rest at the end.
    fn heard<'a>(&self, bytes: Option<&'a [u8]>) -> Cow<'a, [u8]> {
        let mut program = self.program.lock().expect("no holder of this lock panics");
        match (&mut *program, bytes) {
            (None, bytes) => Cow::Borrowed(bytes.unwrap_or_default()),
            (Some(program), Some(bytes)) => Cow::Owned(program.hear(bytes)),
            (Some(program), None) => Cow::Owned(program.rest()),
        }
    }
}

async fn supervise(
    machine: &Machine,
    mut process: StartedProcess,
    mut settings: ShellSettings,
    ending: &Ending,
    Streams { input, output, written }: Streams,
    mut killed: oneshot::Receiver<String>,
) -> RunResult {
    let payload = std::mem::take(&mut settings.payload);
    let outputs = Arc::clone(&machine.outputs);
    let mut reader = tokio::spawn(read_output(output, written.clone(), outputs));
    let Written { execution, live, program } = written;
    let writer = input.map(|input| tokio::spawn(write_payload(input, payload)));
    let memory_limit = settings.memory_max.map(|max| (process.all.clone(), max));
    let mut stop = pin!(stop_of(&settings, memory_limit.clone(), &mut killed));
    let finished = async {
        if process.wait().await.is_ok() && settings.waits_for_output {
            // A reader that has panicked has nothing more to read.
            let _ = (&mut reader).await;
        }
    };
    let (mut stopped, mut left) = (None, None);
    let ended = tokio::select! {
        biased;
        () = finished => {
            let rest = process.end_rest(ending, stop, over_memory(memory_limit).map(drop)).await;
            rest.map_or(Ended::Verified, |(name, ended)| {
                left = Some(name);
                ended
            })
        }
        stop = &mut stop => {
            let is_graceful = stop.is_graceful(&ending.grace);
            stopped = Some(stop.reason());
            let deadline = async {
                if is_graceful {
                    over_memory(memory_limit).await;
                }
            };
            Box::pin(process.end_by(ending, deadline)).await
        }
    };
    let mut result = match ended.is_gone() || stopped.is_none() {
        true => result_for(process.wait().await, &settings),
        // The first process may be the survivor.
        false => failed(String::new()),
    };
    if let Some(writer) = writer {
        writer.abort();
    }
    drain(machine, reader).await;
    if stopped.is_none() && process.expiry() == Some(Expiry::Rest) {
        left.get_or_insert_with(|| "its lease had ended".to_owned());
    }
    if let Some(name) = left {
        let line = match ended.is_gone() {
            true => format!("\n[ended what this job with a lease had left running: {name}]\n"),
            false => format!("\n[given up, and may still be running: {name}]\n"),
        };
        live.push(execution, &machine.outputs, line.as_bytes()).await;
    }
    let text = machine.outputs.end(execution, &live);
    if let Some(reason) = stopped.or_else(|| why_killed(&process, &settings, ending, &result)) {
        result.outcome = Outcome::Failed;
        result.reason = reason;
    } else if let Some(program) = &*program.lock().expect("no holder of this lock panics") {
        result = program.judge(result);
    }
    ending.explain(
        &ended,
        RunResult { output: text.text, output_truncated: text.truncated, ..result },
    )
}

/// Returns the result of a command whose first process has ended.
fn result_for(status: io::Result<ExitStatus>, settings: &ShellSettings) -> RunResult {
    match status {
        Ok(status) => match status.code().filter(|it| settings.allowed_exit_codes.contains(it)) {
            Some(code) => RunResult { exit_code: Some(code), ..succeeded() },
            None => result_of(status),
        },
        Err(error) => RunResult {
            outcome: Outcome::Lost,
            ..failed(format!("the result of the process is unknown: {error}"))
        },
    }
}

/// Returns the reason if the kernel or the guard has killed a command.
fn why_killed(
    process: &StartedProcess,
    settings: &ShellSettings,
    ending: &Ending,
    result: &RunResult,
) -> Option<String> {
    if let Some(max) = settings.memory_max
        && result.outcome != Outcome::Succeeded
        && process.all.cgroup().ran_out_of_memory()
    {
        return Some(format!("mem_limit exceeded: {max} bytes allowed"));
    }
    // The exit code does not show whether work was cut short.
    let is_cut_short = process.expiry()? == Expiry::Command || settings.waits_for_output;
    let lease = ending.grace.lease.as_ref()?;
    is_cut_short.then(|| lease.get().reason())
}

/// Reason why a process is ended.
#[derive(Debug)]
enum Stop {
    Killed(String),
    Timeout(String),
    Memory { used: u64, max: u64 },
}

impl Stop {
    /// Whether the processes get SIGTERM before SIGKILL.
    fn is_graceful(&self, grace: &Grace) -> bool {
        match self {
            Self::Killed(_) => true,
            Self::Timeout(_) => grace.is_set(),
            Self::Memory { .. } => false,
        }
    }

    fn reason(self) -> String {
        match self {
            Self::Killed(reason) => reason,
            Self::Timeout(text) => format!("timeout after {text}"),
            Self::Memory { used, max } => {
                format!("mem_limit exceeded: {used} bytes used, {max} allowed")
            }
        }
    }
}

/// Waits until there is a reason to end the process.
async fn stop_of(
    settings: &ShellSettings,
    memory_limit: Option<(RunProcesses, u64)>,
    killed: &mut oneshot::Receiver<String>,
) -> Stop {
    let timed_out = async {
        match &settings.timeout {
            Some((duration, text)) => {
                sleep(*duration).await;
                text.clone()
            }
            None => pending().await,
        }
    };
    tokio::select! {
        reason = cancelled(killed) => Stop::Killed(reason),
        text = timed_out => Stop::Timeout(text),
        stop = over_memory(memory_limit) => stop,
    }
}

/// Waits until the processes use more memory than their limit, if they have one.
async fn over_memory(limit: Option<(RunProcesses, u64)>) -> Stop {
    let Some((mut processes, max)) = limit else { return pending().await };
    loop {
        sleep(MEMORY_INTERVAL).await;
        if let Some(used) = Box::pin(processes.memory_above(max)).await {
            return Stop::Memory { used, max };
        }
    }
}

async fn read_output(output: io::PipeReader, written: Written, outputs: Arc<Outputs>) {
    let Ok(mut output) = Receiver::from_owned_fd(output.into()) else {
        return;
    };
    let (mut buffer, execution) = (Vec::with_capacity(16 * 1024), written.execution);
    loop {
        buffer.clear();
        let read = output.read_buf(&mut buffer).await.unwrap_or(0);
        let heard = written.heard((read > 0).then_some(&buffer));
        if !heard.is_empty() {
            written.live.push(execution, &outputs, &heard).await;
        }
        if read == 0 {
            return;
        }
    }
}

async fn write_payload(input: io::PipeWriter, payload: Vec<u8>) {
    let Ok(mut input) = Sender::from_owned_fd(input.into()) else {
        return;
    };
    // A process need not read its standard input.
    let _ = input.write_all(&payload).await;
}

/// Reads what the process wrote before it ended. If other processes keep its output open, it is
/// still read and dropped, because a daemon that a job has started must not die from writing.
async fn drain(machine: &Machine, mut reader: JoinHandle<()>) {
    if reader.is_finished() {
        return;
    }
    if timeout(DRAIN_TIMEOUT, &mut reader).await.is_ok() {
        return;
    }
    match Arc::clone(&machine.left_open).try_acquire_owned() {
        Ok(permit) => {
            tokio::spawn(async move {
                let _ = reader.await;
                drop(permit);
            });
        }
        Err(_) => reader.abort(),
    }
}

fn result_of(status: ExitStatus) -> RunResult {
    match (status.code(), status.signal()) {
        (Some(0), _) => RunResult { exit_code: Some(0), ..succeeded() },
        (Some(code), _) => {
            RunResult { exit_code: Some(code), ..failed(format!("exit code {code}")) }
        }
        (None, Some(number)) => {
            let name = Signal::try_from(number).map_or("unknown", Signal::as_str);
            failed(format!("killed by signal {number} ({name})"))
        }
        (None, None) => failed(format!("ended with {status}")),
    }
}
