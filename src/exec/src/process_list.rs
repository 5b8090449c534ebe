//! Ends processes that still run after the agent that started them was killed: [`Leftovers`].
//!
//! An execution has ended only when none of its processes is left, or the next run of its job would
//! overlap with it. The processes are found by the variables that they inherit, by the note about
//! the first process ([`Leader`]), and from these on by parents and control groups. Their output
//! and exit codes are lost, so they are asked to end, and killed if they do not.
//!
//! A process in its own session is a daemon, which may keep running after its execution. So if only
//! daemons are left, they are not touched, unless the execution had to wait for them.
//!
//! **Invariants**
//! - A process is signalled only if it is still the one that was found, because IDs are reused.
//! - If a process belongs to another account and cannot be signalled, this part waits for its end.

use std::collections::BTreeSet;
use std::ops::RangeInclusive;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, LazyLock};
use std::time::Duration;

use cronclave_schedule::id::ExecutionId;
use nix::errno::Errno;
use nix::sys::signal::{Signal, kill};
use nix::unistd::{Pid, getsid};
use procfs::process::{Process, all_processes};
use rustix::time::{ClockId, clock_gettime};
use tokio::sync::Mutex;
use tokio::task::spawn_blocking;
use tokio::time::{Instant, sleep};

use super::cgroups;
use super::environment::{AGENT, EXECUTION};
use super::execution_notes::{Leader, system};
use super::grace::KILL_GRACE;

/// Time between the first scans of the process table. It grows to [`LOOK_EVERY_MAX`].
const LOOK_EVERY: Duration = Duration::from_millis(50);

/// Longest time between two scans.
const LOOK_EVERY_MAX: Duration = Duration::from_secs(2);

/// How long a process that is just being started may take until its variables are visible.
const START_MAX: Duration = Duration::from_millis(100);

/// Time after which the log warns about processes that do not end.
const PATIENCE: Duration = Duration::from_secs(10);

/// Finds and ends processes from before this agent's restart.
#[derive(Debug, Default)]
pub(super) struct Leftovers {
    agent: String,
    /// The last scan of the process table, shared by all executions.
    last: Mutex<Option<(Instant, Arc<Vec<Found>>)>>,
}

/// An entry of the process table.
#[derive(Clone, Debug, PartialEq, Eq)]
struct Found {
    id: i32,
    parent: i32,
    group: i32,
    session: i32,
    /// Start time, in clock ticks since the system was booted.
    start: u64,
    /// The execution of this agent to which the process belongs according to its variables.
    run: Option<ExecutionId>,
    /// The control group of its execution, if it has one.
    cgroup: Option<String>,
}

impl Leftovers {
    /// Returns the leftovers of this agent. Its processes have the value `agent` in the variable
    /// [`AGENT`].
    pub(super) fn new(agent: String) -> Self {
        Self { agent, last: Mutex::default() }
    }

    /// Ends what is left of an execution, and returns the number of its processes.
    pub(super) async fn end(&self, execution: ExecutionId, leader: Option<Leader>) -> usize {
        let leader = leader.filter(|leader| leader.system == system());
        let (begin, mut pause, mut has_logged) = (Instant::now(), LOOK_EVERY, false);
        let mut asked = BTreeSet::new();
        loop {
            let all = self.look().await;
            let left = of_run(&all, execution, leader.as_ref());
            let passed = begin.elapsed();
            if left.is_empty() && (passed >= START_MAX || !asked.is_empty()) {
                return asked.len();
            }
            for process in left {
                let is_new = asked.insert((process.id, process.start));
                if passed >= KILL_GRACE {
                    process.signal(Signal::SIGKILL);
                } else if is_new {
                    process.signal(Signal::SIGTERM);
                }
            }
            if passed >= PATIENCE && !has_logged {
                has_logged = true;
                tracing::warn!(
                    %execution,
                    "cannot end a process of the previous agent process: its run stays open until \
                     the process ends by itself, or the run is cancelled"
                );
            }
            sleep(pause).await;
            if passed >= KILL_GRACE {
                pause = (pause * 2).min(LOOK_EVERY_MAX);
            }
        }
    }

    /// Returns the executions whose first process still runs, even if there is no note about them.
    pub(super) async fn running(&self) -> BTreeSet<ExecutionId> {
        let all = self.look().await;
        let leads = |process: &&Found| process.id == process.group && !process.is_daemon();
        all.iter().filter(leads).filter_map(|process| process.run).collect()
    }

    async fn look(&self) -> Arc<Vec<Found>> {
        let mut last = self.last.lock().await;
        if let Some((at, all)) = &*last
            && at.elapsed() < LOOK_EVERY / 2
        {
            return Arc::clone(all);
        }
        let agent = self.agent.clone();
        // It fails only during shutdown.
        let all = spawn_blocking(move || table(&agent)).await.unwrap_or_default();
        let all = Arc::new(all);
        *last = Some((Instant::now(), Arc::clone(&all)));
        all
    }
}

/// Returns the clock ticks since the system was booted, as in the start time of a process.
pub(super) fn boot_ticks() -> u64 {
    static PER_SECOND: LazyLock<u128> = LazyLock::new(|| procfs::ticks_per_second().into());
    let now = Duration::try_from(clock_gettime(ClockId::Boottime)).unwrap_or_default();
    u64::try_from(now.as_nanos() * *PER_SECOND / 1_000_000_000).unwrap_or(u64::MAX)
}

impl Leader {
    /// Like [`of`](Self::of), for a process that was started between two calls of [`boot_ticks`].
    /// These identify it as well as its exact start time, and cost less than reading `/proc`: no
    /// other process gets its ID before the agent has waited for it.
    pub(super) fn started_in(
        ticks: RangeInclusive<u64>,
        id: Pid,
        waits_for_output: bool,
    ) -> Option<Self> {
        /// Whether the last start time in `/proc` agreed with the clock. In a sandbox it may not.
        static AGREES: AtomicBool = AtomicBool::new(false);
        if let Ok(start_margin) = u8::try_from(ticks.end().saturating_sub(*ticks.start()))
            && AGREES.load(Ordering::Relaxed)
            && let Ok(session) = getsid(Some(id))
        {
            let (id, session, start) = (id.as_raw(), session.as_raw(), *ticks.start());
            let system = system().to_owned();
            return Some(Self { id, session, start, start_margin, system, waits_for_output });
        }
        let leader = Self::of(id.as_raw(), waits_for_output)?;
        AGREES.store(ticks.contains(&leader.start), Ordering::Relaxed);
        Some(leader)
    }

    /// Describes the process with this ID, which the agent has just started.
    pub(super) fn of(id: i32, waits_for_output: bool) -> Option<Self> {
        let stat = Process::new(id).and_then(|process| process.stat()).ok()?;
        let (session, start) = (stat.session, stat.starttime);
        let system = system().to_owned();
        Some(Self { id, session, start, start_margin: 0, system, waits_for_output })
    }

    /// Returns whether a process with its ID and this start time is this process.
    fn has_start(&self, start: u64) -> bool {
        start.checked_sub(self.start).is_some_and(|later| later <= self.start_margin.into())
    }

    /// Kills this process, if it still runs.
    pub(super) fn kill(&self) {
        let stat = Process::new(self.id).and_then(|process| process.stat());
        if stat.is_ok_and(|stat| self.has_start(stat.starttime)) && self.system == system() {
            // The process may end at this very moment.
            let _ = kill(Pid::from_raw(self.id), Signal::SIGKILL);
        }
    }
}

impl Found {
    fn read(process: &Process, agent: &str, own: &str) -> Option<Self> {
        let stat = process.stat().ok().filter(|stat| !matches!(stat.state, 'Z' | 'X'))?;
        // The variables of other accounts' processes cannot be read.
        let variables = process.environ().unwrap_or_default();
        let text = |name: &str| variables.get(name.as_ref() as &std::ffi::OsStr)?.to_str();
        let is_own = !agent.is_empty() && text(AGENT) == Some(agent);
        let groups = process.cgroups().map(|groups| groups.0).unwrap_or_default();
        let group = groups.into_iter().find(|group| group.hierarchy == 0);
        let cgroup = group.and_then(|group| cgroups::of_run(&group.pathname, own));
        Some(Self {
            id: stat.pid,
            parent: stat.ppid,
            group: stat.pgrp,
            session: stat.session,
            start: stat.starttime,
            run: text(EXECUTION).filter(|_| is_own).and_then(|id| id.parse().ok()),
            cgroup,
        })
    }

    fn is_daemon(&self) -> bool {
        self.group == self.session
    }

    fn signal(&self, signal: Signal) {
        let Ok(process) = Process::new(self.id) else { return };
        // This handle refers to the process that was opened, so an ID that was reused is noticed.
        if process.stat().is_ok_and(|stat| stat.starttime == self.start) {
            match kill(Pid::from_raw(self.id), signal) {
                Ok(()) | Err(Errno::ESRCH) => {}
                Err(errno) => tracing::debug!(process = self.id, %errno, "cannot end a process"),
            }
        }
    }
}

/// Returns the processes of an execution that still runs. Empty if only daemons are left.
fn of_run<'a>(all: &'a [Found], execution: ExecutionId, leader: Option<&Leader>) -> Vec<&'a Found> {
    let is_another = |leader: &&Leader| {
        all.iter().any(|process| process.id == leader.id && !leader.has_start(process.start))
    };
    let group = leader.filter(|leader| !is_another(leader));
    let is_in_group = |process: &&Found| {
        group.is_some_and(|leader| {
            (process.group, process.session) == (leader.id, leader.session)
                && process.start >= leader.start
        })
    };
    let is_known = |process: &&Found| process.run == Some(execution) || is_in_group(process);
    let mut members: Vec<&Found> = all.iter().filter(is_known).collect();
    loop {
        let ids: BTreeSet<i32> = members.iter().map(|process| process.id).collect();
        let cgroups: BTreeSet<&String> =
            members.iter().filter_map(|process| process.cgroup.as_ref()).collect();
        let belongs = |process: &&Found| {
            let is_near = ids.contains(&process.parent)
                || process.cgroup.as_ref().is_some_and(|it| cgroups.contains(it));
            is_near && process.run.is_none() && !ids.contains(&process.id)
        };
        let more: Vec<&Found> = all.iter().filter(belongs).collect();
        if more.is_empty() {
            break;
        }
        members.extend(more);
    }
    let waits = leader.is_some_and(|leader| leader.waits_for_output);
    // The first process has a session of its own if its agent had a terminal.
    let goes_on = waits || members.iter().any(|it| !it.is_daemon() || is_in_group(it));
    if goes_on { members } else { Vec::new() }
}

/// Returns all running processes except this one.
fn table(agent: &str) -> Vec<Found> {
    let Ok(processes) = all_processes() else { return Vec::new() };
    let groups = Process::myself().and_then(|agent| agent.cgroups()).map(|groups| groups.0);
    let own = groups.into_iter().flatten().find(|group| group.hierarchy == 0);
    let own = own.map(|group| group.pathname).unwrap_or_default();
    // If a job has restarted the agent, the agent itself looks like a part of its execution.
    let me = i32::try_from(std::process::id()).ok();
    // A process may end while the list is read.
    let others = processes.filter_map(Result::ok).filter(|process| Some(process.pid) != me);
    others.filter_map(|process| Found::read(&process, agent, &own)).collect()
}

#[cfg(test)]
mod tests {
    use cronclave_base::id::LogIndex;

    use super::*;

    const RUN: ExecutionId = ExecutionId { claim: LogIndex(7), slot: 0 };
    const OTHER: ExecutionId = ExecutionId { claim: LogIndex(8), slot: 0 };

    const NONE: [i32; 0] = [];

    /// The session of the agent that was killed.
    const SESSION: i32 = 100;

    fn found(id: i32, parent: i32, group: i32, run: Option<ExecutionId>) -> Found {
        let start = u64::try_from(id).unwrap();
        Found { id, parent, group, session: SESSION, start, run, cgroup: None }
    }

    fn daemon(id: i32, run: Option<ExecutionId>) -> Found {
        Found { session: id, ..found(id, 1, id, run) }
    }

    fn leader(id: i32) -> Leader {
        let start = u64::try_from(id).unwrap();
        let system = String::new();
        Leader { id, session: SESSION, start, start_margin: 0, system, waits_for_output: false }
    }

    fn ids(all: &[Found], leader: Option<&Leader>) -> Vec<i32> {
        let mut ids: Vec<i32> = of_run(all, RUN, leader).iter().map(|found| found.id).collect();
        ids.sort_unstable();
        ids
    }

    #[test]
    fn the_clock_gives_the_start_time_that_the_system_shows() {
        for _ in 0..20 {
            let before = boot_ticks();
            let mut child = std::process::Command::new("true").spawn().unwrap();
            let (ticks, id) = (before..=boot_ticks(), child.id().cast_signed());
            let shown = Leader::of(id, true).unwrap();
            let noted = Leader::started_in(ticks, Pid::from_raw(id), true).unwrap();
            assert!(noted.has_start(shown.start), "{noted:?} {shown:?}");
            assert_eq!((noted.id, noted.session), (shown.id, shown.session));
            child.wait().unwrap();
        }
    }

    #[test]
    fn a_run_is_all_that_its_first_process_has_started() {
        let mut all = vec![
            found(200, 1, 200, Some(RUN)),
            found(201, 200, 200, None),
            found(202, 201, 202, None),
            daemon(203, Some(RUN)),
            found(300, 1, 300, Some(OTHER)),
            found(400, 1, 400, None),
        ];
        assert_eq!(ids(&all, None), [200, 201, 202, 203]);
        all[2].cgroup = Some("/a/cronclave.9.1".to_owned());
        all[5].cgroup = Some("/a/cronclave.9.1".to_owned());
        assert_eq!(ids(&all, None), [200, 201, 202, 203, 400]);
    }

    #[test]
    fn a_process_that_shows_no_variables_is_known_by_its_note() {
        let all = [found(200, 1, 200, None), found(201, 200, 200, None), found(300, 1, 300, None)];
        assert_eq!(ids(&all, None), NONE);
        assert_eq!(ids(&all, Some(&leader(200))), [200, 201]);
        // The shell has ended, and a process that it has started still runs.
        assert_eq!(ids(&all[1..], Some(&leader(200))), [201]);
    }

    #[test]
    fn an_id_that_was_used_again_is_another_process() {
        let again = Found { start: 900, ..found(200, 1, 200, None) };
        let child = Found { start: 901, ..found(201, 200, 200, None) };
        assert_eq!(ids(&[again, child], Some(&leader(200))), NONE);
        let early = |start_margin| Leader { start: 198, start_margin, ..leader(200) };
        assert_eq!(ids(&[found(200, 1, 200, None)], Some(&early(1))), NONE);
        assert_eq!(ids(&[found(200, 1, 200, None)], Some(&early(2))), [200]);
        // The ID belongs to another session by now.
        let stranger = Found { session: 5, ..found(201, 1, 200, None) };
        assert_eq!(ids(&[stranger], Some(&leader(200))), NONE);
    }

    #[test]
    fn daemons_alone_are_left_in_peace_unless_the_run_waits_for_them() {
        let all = [daemon(203, Some(RUN)), found(204, 203, 203, Some(RUN))];
        let all = [all[0].clone(), Found { session: 203, ..all[1].clone() }];
        assert_eq!(ids(&all, Some(&leader(200))), NONE);
        let waits = Leader { waits_for_output: true, ..leader(200) };
        assert_eq!(ids(&all, Some(&waits)), [203, 204]);
    }

    #[test]
    fn a_first_process_with_its_own_session_is_no_daemon() {
        let all = [daemon(200, Some(RUN)), daemon(203, Some(RUN))];
        let leader = Leader { session: 200, ..leader(200) };
        assert_eq!(ids(&all, Some(&leader)), [200, 203]);
        assert_eq!(ids(&all[1..], Some(&leader)), NONE);
    }
}
