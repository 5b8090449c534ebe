//! Reads the processes of this machine, and picks those of an execution: [`ProcessList`],
//! [`Clues`].
//!
//! Processes are found by the variables that they inherit, by the group and the session of the
//! first process ([`Leader`]), and from these on by parents and control groups.
//!
//! **Invariants**
//! - A process is known by its ID and its start time, because IDs are reused.
//! - A list that could not be read is an error, and never an empty list.

use std::collections::{BTreeMap, BTreeSet};
use std::ffi::OsStr;
use std::ops::RangeInclusive;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, LazyLock};
use std::time::Duration;

use cronclave_schedule::id::ExecutionId;
use nix::errno::Errno;
use nix::sys::signal::{Signal, kill};
use nix::unistd::{Pid, getpgid, getsid};
use procfs::process::{Process, Stat, all_processes};
use procfs::{ProcError, ProcResult, WithCurrentSystemInfo as _};
use rustix::time::{ClockId, clock_gettime};
use tokio::sync::Mutex;
use tokio::time::Instant;

use super::environment::{AGENT, EXECUTION};
use super::execution_notes::{Leader, system};
use super::{cgroups, own_thread};

/// The name of a [guard](super::guard) in the list of processes. It does not contain the name of
/// this program, so `pkill` and `killall` with that name leave guards alone.
pub(super) const GUARD_NAME: &str = "lease-guard";

/// Age in seconds from which the variables and the control group of a process are not read again.
const SETTLED_SECS: u64 = 2;

/// The processes of this machine. Executions that end together share one read.
#[derive(Debug, Default)]
pub(super) struct ProcessList {
    /// The value of [`AGENT`] in the processes of this agent. If it is empty, no variables count.
    agent: String,
    /// The last read, and when it began.
    last: Mutex<Option<(Instant, Arc<Vec<Found>>)>>,
}

/// The system lacks the resources to show a process, so it is unknown whether that runs.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Unreadable;

/// An entry of the process list.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct Found {
    pub(super) id: i32,
    parent: i32,
    pub(super) group: i32,
    session: i32,
    /// Start time, in clock ticks since the system was booted.
    pub(super) start: u64,
    pub(super) name: String,
    /// Resident memory in bytes.
    pub(super) memory: u64,
    /// Whether it has ended, and its parent has not waited for it yet.
    pub(super) is_zombie: bool,
    marks: Marks,
}

/// The signs by which a process belongs to an execution, apart from its relatives.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
struct Marks {
    /// The execution of this agent that its variables name.
    run: Option<ExecutionId>,
    /// The control group of its execution, if it has one.
    cgroup: Option<String>,
    /// Whether they were read when the process had run for [`SETTLED_SECS`].
    is_settled: bool,
}

/// What is known of the processes of one execution.
#[derive(Clone, Debug, Default)]
pub(super) struct Clues {
    /// The execution, if processes with its variables belong to it.
    pub(super) execution: Option<ExecutionId>,
    /// Its first process, or its guard.
    pub(super) leader: Option<Leader>,
    /// The processes that were found last.
    pub(super) known: Vec<Found>,
    /// Whether the execution counts as over if only daemons are left, which are processes that have
    /// started a session of their own.
    pub(super) spares_daemons: bool,
}

impl ProcessList {
    pub(super) fn new(agent: String) -> Arc<Self> {
        Arc::new(Self { agent, last: Mutex::default() })
    }

    /// Returns all processes except this one, from a read that has begun after this call.
    pub(super) async fn read(&self) -> Result<Arc<Vec<Found>>, Unreadable> {
        let asked = Instant::now();
        let mut last = self.last.lock().await;
        let earlier = match &*last {
            Some((begun, all)) if *begun > asked => return Ok(Arc::clone(all)),
            Some((_, all)) => Arc::clone(all),
            None => Arc::default(),
        };
        let (agent, begun) = (self.agent.clone(), Instant::now());
        let all = own_thread::run(move || read_all(&agent, &earlier)).await;
        let all = Arc::new(all.ok_or(Unreadable)??);
        *last = Some((begun, Arc::clone(&all)));
        Ok(all)
    }

    /// Returns the executions whose first process or guard still runs, even without a note.
    pub(super) async fn executions(&self) -> BTreeSet<ExecutionId> {
        let all = self.read().await.unwrap_or_default();
        let leads = |it: &&Found| it.is_guard() || it.id == it.group && !it.is_daemon();
        all.iter().filter(leads).filter_map(|process| process.marks.run).collect()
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
    pub(super) fn started_in(ticks: RangeInclusive<u64>, id: i32, waits_for_output: bool) -> Self {
        /// Whether the last start time in `/proc` agreed with the clock. In a sandbox it may not.
        static AGREES: AtomicBool = AtomicBool::new(false);
        let margin = u8::try_from(ticks.end().saturating_sub(*ticks.start())).ok();
        if (margin.is_none() || !AGREES.load(Ordering::Relaxed))
            && let Some(leader) = Self::of(id, waits_for_output)
        {
            AGREES.store(ticks.contains(&leader.start), Ordering::Relaxed);
            return leader;
        }
        let session = getsid(Some(Pid::from_raw(id))).map_or(0, Pid::as_raw);
        let (start, start_margin) = (*ticks.start(), margin.unwrap_or(u8::MAX));
        Self { id, session, start, start_margin, system: system().to_owned(), waits_for_output }
    }

    /// Describes the process with this ID, which the agent has just started.
    pub(super) fn of(id: i32, waits_for_output: bool) -> Option<Self> {
        let stat = Process::new(id).and_then(|process| process.stat()).ok()?;
        let (session, start) = (stat.session, stat.starttime);
        let system = system().to_owned();
        Some(Self { id, session, start, start_margin: 0, system, waits_for_output })
    }

    /// Returns whether a process with its ID and this start time is this process.
    pub(super) fn has_start(&self, start: u64) -> bool {
        start.checked_sub(self.start).is_some_and(|later| later <= self.start_margin.into())
    }

    /// Returns whether its ID belongs to another process by now. Blocks.
    pub(super) fn is_replaced(&self) -> bool {
        let stat = Process::new(self.id).and_then(|process| process.stat());
        stat.is_ok_and(|stat| !self.has_start(stat.starttime))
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
    /// Reads a process without its marks. Returns `None` if it does not exist. Blocks.
    pub(super) fn of(id: i32) -> Result<Option<Self>, Unreadable> {
        let stat = if_there(Process::new(id).and_then(|process| process.stat()))?;
        Ok(stat.as_ref().map(Self::from_stat))
    }

    /// Returns what the system tells of a process that `/proc` does not show. With the option
    /// `hidepid`, it hides those of other accounts, and those that guard their memory.
    pub(super) fn hidden(id: i32) -> Option<Self> {
        let group = getpgid(Some(Pid::from_raw(id))).ok()?.as_raw();
        Some(Self { id, group, name: "hidden by /proc".to_owned(), ..Self::default() })
    }

    fn from_stat(stat: &Stat) -> Self {
        Self {
            id: stat.pid,
            parent: stat.ppid,
            group: stat.pgrp,
            session: stat.session,
            start: stat.starttime,
            name: stat.comm.clone(),
            memory: resident_memory(stat),
            // A process whose first thread has ended looks like a zombie too.
            is_zombie: matches!(stat.state, 'Z' | 'X') && stat.num_threads <= 1,
            marks: Marks::default(),
        }
    }

    pub(super) fn key(&self) -> (i32, u64) {
        (self.id, self.start)
    }

    pub(super) fn is_guard(&self) -> bool {
        self.name == GUARD_NAME && self.id == self.session
    }

    fn is_daemon(&self) -> bool {
        self.group == self.session
    }
}

impl Marks {
    fn read(process: &Process, stat: &Stat, agent: &str, own: &str) -> Result<Self, Unreadable> {
        // Reading the memory of a process that waits for a disk can take as long as that wait.
        let is_waiting = stat.state == 'D';
        let variables = match is_waiting || agent.is_empty() {
            true => None,
            // Those of other accounts cannot be read.
            false => if_there(process.environ())?,
        };
        let variables = variables.unwrap_or_default();
        let text = |name: &str| variables.get(OsStr::new(name))?.to_str();
        let is_own = text(AGENT) == Some(agent);
        let age = boot_ticks().saturating_sub(stat.starttime) / procfs::ticks_per_second();
        Ok(Self {
            run: text(EXECUTION).and_then(|id| id.parse().ok()).filter(|_| is_own),
            cgroup: cgroups::path_of(process).and_then(|path| cgroups::of_run(&path, own)),
            is_settled: !is_waiting && age >= SETTLED_SECS,
        })
    }
}

impl Clues {
    /// Returns the processes of the execution that run.
    pub(super) fn pick(&self, all: &[Found]) -> Vec<Found> {
        let is_replaced = |leader: &&Leader| {
            all.iter().any(|process| process.id == leader.id && !leader.has_start(process.start))
        };
        // Long after the end of a guard, a daemon of the system may have a session with its ID.
        let is_doubtful = |leader: &&Leader| {
            let is_guard = leader.waits_for_output && leader.session == leader.id;
            self.spares_daemons && is_guard && !all.iter().any(|process| process.id == leader.id)
        };
        let leader = self.leader.as_ref().filter(|it| !is_replaced(it) && !is_doubtful(it));
        let is_with_leader = |process: &Found| {
            leader.is_some_and(|leader| {
                (process.group, process.session) == (leader.id, leader.session)
                    || process.parent == leader.id
                    || [process.session, leader.session] == [leader.id; 2]
            })
        };
        let known: BTreeSet<_> = self.known.iter().map(Found::key).collect();
        let has_variables = |it: &Found| it.marks.run.is_some() && it.marks.run == self.execution;
        // An older process belongs to an earlier cluster, which had the same IDs of executions.
        let since = self.leader.as_ref().map_or(0, |leader| leader.start);
        let (mut members, mut others): (Vec<&Found>, Vec<&Found>) = all
            .iter()
            .filter(|process| !process.is_zombie && process.start >= since)
            .partition(|it| has_variables(it) || is_with_leader(it) || known.contains(&it.key()));
        // These belong to other executions.
        others.retain(|process| process.marks.run.is_none());
        let mut followed = 0;
        while followed < members.len() {
            let new = &members[followed..];
            let ids: BTreeSet<i32> = new.iter().map(|process| process.id).collect();
            let cgroups: BTreeSet<&String> = new.iter().flat_map(|it| &it.marks.cgroup).collect();
            followed = members.len();
            members.extend(others.extract_if(.., |process| {
                ids.contains(&process.parent)
                    || process.marks.cgroup.as_ref().is_some_and(|it| cgroups.contains(it))
            }));
        }
        let waits = self.leader.as_ref().is_some_and(|leader| leader.waits_for_output);
        // The first process has a session of its own if its agent had a terminal.
        let works = |it: &&Found| !it.is_daemon() || is_with_leader(it) || it.is_guard();
        if self.spares_daemons && !waits && !members.iter().any(works) {
            return Vec::new();
        }
        members.into_iter().cloned().collect()
    }
}

/// Returns all processes except this one. Settled marks are taken from an `earlier` read.
fn read_all(agent: &str, earlier: &[Found]) -> Result<Vec<Found>, Unreadable> {
    let own = Process::myself().ok().and_then(|it| cgroups::path_of(&it)).unwrap_or_default();
    let mut settled = BTreeMap::new();
    settled.extend(earlier.iter().filter(|it| it.marks.is_settled).map(|it| (it.key(), &it.marks)));
    let mut all = Vec::new();
    for process in all_processes().map_err(|_| Unreadable)? {
        // If a job has restarted the agent, the agent itself looks like a part of its execution.
        let is_other = |process: &Process| process.pid.cast_unsigned() != std::process::id();
        let Some(process) = if_there(process)?.filter(is_other) else { continue };
        let Some(stat) = if_there(process.stat())? else { continue };
        let found = Found::from_stat(&stat);
        let marks = match settled.get(&found.key()) {
            Some(&marks) => marks.clone(),
            None => Marks::read(&process, &stat, agent, &own)?,
        };
        all.push(Found { marks, ..found });
    }
    Ok(all)
}

/// Returns the resident memory of a process in bytes. Once its first thread has ended, only the
/// other threads show it.
fn resident_memory(stat: &Stat) -> u64 {
    if stat.state != 'Z' || stat.num_threads <= 1 {
        return stat.rss_bytes().get();
    }
    let threads = Process::new(stat.pid).and_then(|process| process.tasks());
    let stats = threads.into_iter().flatten().filter_map(|thread| thread.ok()?.stat().ok());
    stats.map(|stat| stat.rss_bytes().get()).find(|bytes| *bytes > 0).unwrap_or(0)
}

/// Returns `None` for a process that has ended, or that this account may not read.
fn if_there<T>(read: ProcResult<T>) -> Result<Option<T>, Unreadable> {
    let shortages = [Errno::EMFILE, Errno::ENFILE, Errno::ENOMEM].map(|it| Some(it as i32));
    match read {
        Err(ProcError::Io(error, _)) if shortages.contains(&error.raw_os_error()) => {
            Err(Unreadable)
        }
        read => Ok(read.ok()),
    }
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
        let marks = Marks { run, ..Marks::default() };
        Found { id, parent, group, session: SESSION, start, marks, ..Found::default() }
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
        let (execution, leader) = (Some(RUN), leader.cloned());
        picked(all, &Clues { execution, leader, known: Vec::new(), spares_daemons: true })
    }

    fn picked(all: &[Found], clues: &Clues) -> Vec<i32> {
        let mut ids: Vec<i32> = clues.pick(all).iter().map(|found| found.id).collect();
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
            let noted = Leader::started_in(ticks, id, true);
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
        all[2].marks.cgroup = Some("/a/cronclave.9.1".to_owned());
        all[5].marks.cgroup = Some("/a/cronclave.9.1".to_owned());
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

    #[test]
    fn a_process_stays_known_after_its_parent_has_ended() {
        let all = [daemon(203, None), found(204, 203, 204, None), daemon(205, None)];
        let clues = Clues { known: vec![all[0].clone()], ..Clues::default() };
        assert_eq!(picked(&all, &clues), [203, 204]);
        let again = Found { start: 900, ..all[0].clone() };
        assert_eq!(picked(&[again], &clues), NONE);
    }

    #[test]
    fn the_session_of_a_killed_guard_and_its_daemons_belong_to_the_run() {
        let in_session = Found { session: 200, ..found(201, 1, 201, None) };
        let all = [daemon(150, Some(RUN)), in_session, daemon(203, Some(RUN))];
        let guard = Leader { session: 200, waits_for_output: true, ..leader(200) };
        assert_eq!(
            ids(&all, Some(&guard)),
            [203],
            "a note alone does not show whose session it is"
        );
        let clues = Clues { execution: Some(RUN), leader: Some(guard), ..Clues::default() };
        assert_eq!(picked(&all, &clues), [201, 203]);
        // A guard that lives is found without a note.
        let guard = Found { name: GUARD_NAME.to_owned(), ..daemon(200, Some(RUN)) };
        assert_eq!(ids(&[guard, Found { parent: 200, ..daemon(204, None) }], None), [200, 204]);
    }
}
