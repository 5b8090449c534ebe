//! The executors `shell` and `exec`: a process on this machine ([`carry_out`]).
//!
//! The process leads its own process group. Its output is read, and it is ended when a limit is
//! exceeded or it is cancelled, together with all processes that it has started. These are known by
//! their [control group](super::cgroups), or without one by their parents, as long as these still
//! run.
//!
//! **Invariants**
//! - An execution ends when its process ends. Processes that it leaves in the background can delay
//!   that by [`DRAIN_TIMEOUT`] if they keep its output open, and longer only if the job asks for
//!   it. With a lease they are ended first, since nothing would renew it for them.
//! - A group is signalled only while its leader is not reaped, or while it still has members, so
//!   its ID cannot belong to another group by then.

use std::borrow::Cow;
use std::collections::BTreeMap;
use std::future::{Future, pending};
use std::io;
use std::os::unix::process::ExitStatusExt;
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
use nix::errno::Errno;
use nix::sys::signal::{Signal, kill, killpg};
use nix::unistd::{Pid, getpgid};
use procfs::WithCurrentSystemInfo;
use procfs::process::{Process, Stat};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::unix::pipe::{Receiver, Sender};
use tokio::process::Child;
use tokio::sync::{Semaphore, oneshot};
use tokio::task::{JoinHandle, spawn_blocking};
use tokio::time::{Instant, sleep, timeout};

use super::cgroups::{Cgroups, Limits, RunCgroup, descendants};
use super::command::{ShellCommand, StartError, Started};
use super::execution_notes::{Leader, Notes, Workload};
use super::grace::{Grace, KILL_GRACE};
use super::leases::{Guard, HeldLease};
use super::outputs::{Live, Outputs};
use super::process_list::boot_ticks;
use super::program_protocol::ProgramOutput;
use super::result_file::{self, ResultFile};
use super::results::Results;
use super::start_queue::StartQueue;
use super::{Allowed, Task, cancelled, confinement, failed, succeeded, work_dir};

/// How long the output of an ended process may stay open before it is abandoned.
pub const DRAIN_TIMEOUT: Duration = Duration::from_millis(200);

/// How long a start is retried while the system has no resources for another process.
const START_PATIENCE: Duration = Duration::from_secs(30);

/// Pause between two such retries.
const START_INTERVAL: Duration = Duration::from_millis(250);

/// Time between two measurements of memory, if it is limited.
const MEMORY_INTERVAL: Duration = Duration::from_secs(1);

/// Time between two checks of a process group whose leader has ended and which was asked to end.
const GROUP_INTERVAL: Duration = Duration::from_millis(20);

/// The same after [`KILL_GRACE`], when each check reads the process table.
const GROUP_INTERVAL_LATER: Duration = Duration::from_millis(500);

/// How long processes that were killed may delay the end of an execution with a lease. Those of
/// another account cannot be killed.
const REST_MAX: Duration = Duration::from_secs(10);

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
    /// The name of the agent in the environment of its processes.
    agent: String,
    /// The process groups of commands that have just started, if somebody takes them.
    groups: Mutex<Option<BTreeMap<ExecutionId, i32>>>,
}

impl Machine {
    /// Returns the shared state: resource limits and permissions of processes, `outputs` for what
    /// they write, `notes` about those that run, and the `agent` name for their environment.
    pub(super) fn new(
        limits: Inherited,
        allowed: Allowed,
        outputs: Arc<Outputs>,
        notes: Notes,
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

    /// Starts a command, and notes its process. Blocks.
    fn start(
        &self,
        execution: ExecutionId,
        command: &ShellCommand,
        lease: Option<&Arc<HeldLease>>,
    ) -> Result<Started, StartError> {
        let mut guard = lease.map(HeldLease::guard);
        lease.map_or(Ok(()), |it| it.check()).map_err(StartError::NotAllowed)?;
        let before = boot_ticks();
        let started = command.start(&self.limits, &self.allowed)?;
        let ticks = before..=boot_ticks();
        let group = leader_of(&started.child);
        // Before the note, which waits for a disk.
        guard.iter_mut().for_each(|it| it.watch(group));
        if let Some(leader) = Leader::started_in(ticks, group, command.settings.waits_for_output) {
            self.notes.note(execution, &Workload::Process(leader));
        }
        Ok(Started { guard, ..started })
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
        Ok((mut started, settings)) => {
            let (file, work_dir) = (started.result_file.take(), started.work_dir.take());
            let (execution, live) = (task.spec.execution, machine.outputs.begin(&task));
            let program = (task.executor == Executor::Exec).then(|| ProgramOutput::new(&task.spec));
            let program = Arc::new(Mutex::new(program));
            let output = Written { execution, live, program: Arc::clone(&program) };
            let group = leader_of(&started.child).as_raw();
            if let Some(groups) = &mut *machine.groups() {
                groups.insert(execution, group);
            }
            let mut measured = DKRON.command(&task.spec.job, group);
            // In a box, so that executions that wait for their start are small.
            let supervised =
                Box::pin(supervise(machine, started, settings, &task.ending.grace, output, killed));
            let ((), mut result) = tokio::join!(on_start, supervised);
            measured.exit_code = result.exit_code;
            drop(measured);
            let results = match file {
                Some(file) => results_in(file, &task).await,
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

/// Reads the results in the file of an ended command, and removes it.
async fn results_in(file: ResultFile, task: &Task) -> Option<Results> {
    let read = spawn_blocking(move || file.take()).await;
    let mut results = Results::of(&task.spec)?;
    match read.unwrap_or_else(|error| Err(format!("cannot read the results: {error}"))) {
        Ok(bytes) => results.read_file(&bytes),
        Err(reason) => results.fail(reason),
    }
    Some(results)
}

/// Starts the process, or returns the reason why it cannot be started. Retries for a while if the
/// cause is temporary.
async fn start(
    machine: &Arc<Machine>,
    task: &Task,
    command: ShellCommand,
    killed: &mut oneshot::Receiver<String>,
) -> Result<(Started, ShellSettings), String> {
    let command = Arc::new(command);
    let until = Instant::now() + START_PATIENCE;
    loop {
        let (shared, once, execution) =
            (Arc::clone(machine), Arc::clone(&command), task.spec.execution);
        let lease = task.ending.grace.lease.clone();
        let begun = machine.starts.push(move || shared.start(execution, &once, lease.as_ref()));
        let error = match begun.await {
            Ok(Ok(started)) => return Ok((started, Arc::unwrap_or_clone(command).settings)),
            Ok(Err(error)) => error,
            Err(_) => return Err("cannot start: a bug in the agent".to_owned()),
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
    child: Child,
    group: Group,
    grace: Grace,
    _awaited: Awaited,
    _guard: Option<Guard>,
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
        let (Started { child, output, awaited, guard, .. }, _) =
            start(machine, task, command, killed).await?;
        let (leader, limits) = (leader_of(&child), Limits { memory: None, processors: None });
        let group = Group { leader, cgroup: machine.cgroups.move_soon(leader.as_raw(), limits) };
        let grace = task.ending.grace.standard();
        Ok((Self { child, group, grace, _awaited: awaited, _guard: guard }, output))
    }

    /// Waits for the end of the process, and describes it.
    pub(super) async fn exit(&mut self) -> String {
        let status = self.child.wait().await;
        self.group.cgroup.close();
        match status {
            Ok(status) if status.success() => "exit code 0".to_owned(),
            Ok(status) => result_of(status).reason,
            Err(error) => error.to_string(),
        }
    }

    /// Ends the process with all that it has started, as for a cancelled execution.
    pub(super) async fn end(mut self) {
        if self.child.id().is_some() || self.group.lives() {
            // The result of the execution does not depend on this status.
            let _ = end_gracefully(&mut self.child, &self.group, &self.grace, None).await;
        }
        self.group.cgroup.close();
    }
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
    started: Started,
    mut settings: ShellSettings,
    grace: &Grace,
    written: Written,
    mut killed: oneshot::Receiver<String>,
) -> RunResult {
    let Started { mut child, input, output, awaited, guard, .. } = started;
    let payload = std::mem::take(&mut settings.payload);
    let outputs = Arc::clone(&machine.outputs);
    let mut reader = tokio::spawn(read_output(output, written.clone(), outputs));
    let Written { execution, live, program } = written;
    let writer = input.map(|input| tokio::spawn(write_payload(input, payload)));
    let leader = leader_of(&child);
    let limits = Limits { memory: settings.memory_max, processors: settings.processors_max };
    let group = Group { leader, cgroup: machine.cgroups.move_soon(leader.as_raw(), limits) };
    let ended = async {
        let status = child.wait().await;
        group.cgroup.close();
        if settings.waits_for_output {
            // A reader that has panicked has nothing more to read.
            let _ = (&mut reader).await;
        }
        status
    };
    let (status, stopped) = tokio::select! {
        biased;
        status = ended => (status, None),
        stop = stop_of(&settings, &group, &mut killed) => {
            let status = if stop.is_graceful(grace) {
                end_gracefully(&mut child, &group, grace, settings.memory_max).await
            } else {
                group.kill();
                child.wait().await
            };
            (status, Some(stop.reason()))
        }
    };
    group.cgroup.close();
    if let Some(_guard) = guard {
        end_rest(&mut child, &group, grace).await;
    }
    drop(awaited);
    if let Some(writer) = writer {
        writer.abort();
    }
    drain(machine, reader).await;
    let text = machine.outputs.end(execution, &live);
    let mut result = match status {
        Ok(status) => match status.code().filter(|it| settings.allowed_exit_codes.contains(it)) {
            Some(code) => RunResult { exit_code: Some(code), ..succeeded() },
            None => result_of(status),
        },
        Err(error) => RunResult {
            outcome: Outcome::Lost,
            ..failed(format!("the result of the process is unknown: {error}"))
        },
    };
    let is_out_of_memory = result.outcome != Outcome::Succeeded && group.cgroup.ran_out_of_memory();
    let out_of_memory = settings.memory_max.filter(|_| is_out_of_memory);
    let out_of_memory = out_of_memory.map(|max| format!("mem_limit exceeded: {max} bytes allowed"));
    if let Some(reason) = stopped.or(out_of_memory) {
        result.outcome = Outcome::Failed;
        result.reason = reason;
    } else if let Some(program) = &*program.lock().expect("no holder of this lock panics") {
        result = program.judge(result);
    }
    RunResult { output: text.text, output_truncated: text.truncated, ..result }
}

fn leader_of(child: &Child) -> Pid {
    let leader = child.id().and_then(|id| i32::try_from(id).ok()).map(Pid::from_raw);
    leader.expect("a child that was not waited for has its id")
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
    group: &Group,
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
        stop = over_memory(group, settings.memory_max) => stop,
    }
}

/// Waits until the processes use more memory than `max`.
async fn over_memory(group: &Group, max: Option<u64>) -> Stop {
    let Some(max) = max else { return pending().await };
    loop {
        sleep(MEMORY_INTERVAL).await;
        // If memory cannot be measured, it does not count as over the limit.
        let group = group.clone();
        if let Ok(Some(used)) = spawn_blocking(move || group.memory_above(max)).await {
            return Stop::Memory { used, max };
        }
    }
}

/// Returns the resident memory of a process, with each shared page divided among those that have
/// it. Linux hides that for a process with other rights, whose shared pages then count in full.
fn memory_share(id: i32) -> Option<u64> {
    let process = Process::new(id).ok()?;
    let maps = process.smaps_rollup().ok().map(|it| it.memory_map_rollup);
    let share = maps.and_then(|maps| maps.iter().next()?.extension.map.get("Pss").copied());
    share.or_else(|| Some(process.stat().ok()?.rss_bytes().get()))
}

/// A process with everything that it has started: its process group, and its control group, which
/// processes cannot leave. Without a control group, processes count as long as their parents still
/// run.
#[derive(Clone)]
struct Group {
    leader: Pid,
    cgroup: RunCgroup,
}

impl Group {
    /// Returns the resident memory of all its processes, in bytes, if it is more than `max`.
    fn memory_above(&self, max: u64) -> Option<u64> {
        let processes = procfs::process::all_processes().ok()?;
        let members = self.members();
        // A process may end while the list is read.
        let stats = processes.filter_map(|process| process.ok()?.stat().ok());
        let is_of = |stat: &Stat| stat.pgrp == self.leader.as_raw() || members.contains(&stat.pid);
        let own: Vec<Stat> = stats.filter(is_of).collect();
        // This sum is cheap, but has a shared page once for each process.
        if own.iter().map(|stat| stat.rss_bytes().get()).sum::<u64>() <= max {
            return None;
        }
        Some(own.iter().filter_map(|stat| memory_share(stat.pid)).sum()).filter(|used| *used > max)
    }

    fn members(&self) -> Vec<i32> {
        let found =
            || descendants(self.leader.as_raw()).iter().map(|process| process.pid).collect();
        self.cgroup.members().unwrap_or_else(found)
    }

    /// Returns the processes that have left the process group, as far as they can be found.
    fn apart(&self) -> Vec<Process> {
        let is_apart = |process: &Process| {
            getpgid(Some(Pid::from_raw(process.pid))).is_ok_and(|group| group != self.leader)
        };
        let members = self.members().into_iter();
        members.filter_map(|id| Process::new(id).ok()).filter(is_apart).collect()
    }

    /// Asks all processes to end, and returns those that have left the process group. These get
    /// their own signals, since a control group cannot send SIGTERM to all members.
    fn ask(&self) -> Vec<Process> {
        let apart = self.apart();
        // A stopped process handles no signal until it continues, and would get SIGHUP if its
        // leader ended first.
        for sent in [Signal::SIGCONT, Signal::SIGTERM] {
            signal(self.leader, sent);
            signal_each(&apart, sent);
        }
        apart
    }

    fn kill(&self) {
        // After the end of the leader, they can no longer be found by their parent.
        let apart = self.apart();
        signal(self.leader, Signal::SIGKILL);
        self.cgroup.kill();
        signal_each(&apart, Signal::SIGKILL);
    }

    fn lives(&self) -> bool {
        let members = self.cgroup.members().unwrap_or_default();
        killpg(self.leader, None).is_ok() || !members.is_empty()
    }

    /// Like [`lives`](Self::lives), but without zombies, which stay for ever in a container whose
    /// first process reaps none. Blocks.
    fn runs(&self) -> bool {
        let Ok(processes) = procfs::process::all_processes() else { return self.lives() };
        // A process may end while the list is read.
        let mut stats = processes.filter_map(|process| process.ok()?.stat().ok());
        let runs = |stat: &Stat| stat.state != 'Z' || stat.num_threads > 1;
        self.cgroup.members().is_some_and(|members| !members.is_empty())
            || stats.any(|stat| stat.pgrp == self.leader.as_raw() && runs(&stat))
    }

    /// Waits until the processes of the group have ended, and those in `apart`.
    async fn ended(&self, apart: &[Process]) {
        let begin = Instant::now();
        loop {
            let is_late = begin.elapsed() >= KILL_GRACE;
            let mut lives = self.lives();
            if lives && is_late {
                let group = self.clone();
                // It fails only during shutdown.
                lives = spawn_blocking(move || group.runs()).await.unwrap_or(true);
            }
            if !lives && !apart.iter().any(Process::is_alive) {
                return;
            }
            sleep(if is_late { GROUP_INTERVAL_LATER } else { GROUP_INTERVAL }).await;
        }
    }
}

/// Asks the group to end, and returns the status of its leader. Processes are killed when `grace`
/// is over, or as soon as they use more memory than `memory_max`.
async fn end_gracefully(
    child: &mut Child,
    group: &Group,
    grace: &Grace,
    memory_max: Option<u64>,
) -> io::Result<ExitStatus> {
    let apart = group.ask();
    let ended = async {
        let status = child.wait().await;
        group.cgroup.close();
        // The leader has ended, but the processes that it started may still run.
        group.ended(&apart).await;
        status
    };
    tokio::select! {
        biased;
        status = ended => return status,
        _ = grace.pass() => {}
        _ = over_memory(group, memory_max) => {}
    }
    group.kill();
    signal_each(&apart, Signal::SIGKILL);
    child.wait().await
}

/// Ends the processes that a command has left in the background, and waits until they are gone.
async fn end_rest(child: &mut Child, group: &Group, grace: &Grace) {
    if group.lives() {
        // The status of the command is known.
        let _ = end_gracefully(child, group, grace, None).await;
        if timeout(REST_MAX, group.ended(&[])).await.is_err() {
            tracing::warn!(group = %group.leader, "cannot end all processes of a run with a lease");
        }
    }
}

/// Signals the processes that still run. The check ensures that no ID belongs to another process by
/// now.
fn signal_each(processes: &[Process], signal: Signal) {
    for process in processes.iter().filter(|process| process.is_alive()) {
        // The process may end at this very moment.
        let _ = kill(Pid::from_raw(process.pid), signal);
    }
}

fn signal(group: Pid, signal: Signal) {
    match killpg(group, signal) {
        Ok(()) | Err(Errno::ESRCH) => {}
        Err(errno) => tracing::warn!(%group, %signal, %errno, "cannot signal a process group"),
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
