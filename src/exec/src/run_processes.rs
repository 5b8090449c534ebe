//! The processes of an execution: [`RunProcesses`]. Agent, supervisor and guard all use this type
//! to find them, to signal them, and to see that they are gone.
//!
//! With a lease, they are all descendants of the [guard](super::guard), which no process can leave.
//! Without one, or after the guard was killed, they are the members of the execution's control
//! group, and what the [list of processes](super::process_list) shows of it.
//!
//! **Invariants**
//! - While a guard lives, only its word shows that they are gone.
//! - A process that was found once belongs to the execution, wherever it moves to.
//! - A guard is never killed, since its descendants could not be found any more.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use cronclave_schedule::id::ExecutionId;
use nix::errno::Errno;
use nix::sys::signal::{Signal, kill, killpg};
use nix::unistd::{Pid, Uid, User};
use procfs::process::Process;
use tokio::sync::watch;
use tokio::time::{sleep, timeout};

use super::cgroups::RunCgroup;
use super::ending::{Ended, Ending, Sighting, Work};
use super::execution_notes::{Leader, system};
use super::own_thread;
use super::process_list::{Clues, Found, ProcessList, Unreadable};
use super::process_tree::children;

/// How long a process that is just being started may take until its variables are visible.
const START_MAX: Duration = Duration::from_millis(100);

/// How long a signal or an answer waits for the list of all processes.
const LIST_MAX: Duration = Duration::from_secs(2);

/// How often one kill looks for processes that were started in the meantime.
const KILL_ROUNDS_MAX: usize = 16;

/// The state of a guard.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) enum GuardState {
    /// It runs, and may have descendants.
    #[default]
    Watching,
    /// It has reported that it has no descendant left.
    Empty,
    /// It has ended without that report.
    Killed,
}

/// The processes of one execution.
#[derive(Clone, Debug)]
pub(super) struct RunProcesses {
    list: Arc<ProcessList>,
    clues: Clues,
    cgroup: RunCgroup,
    /// The state of the guard, if the leader of the clues is one that reports to this process.
    guard: Option<watch::Receiver<GuardState>>,
    /// Whether another process has started them, so that nothing is known but the clues.
    is_inherited: bool,
    /// The process that was named last, and its description.
    named: Option<(i32, String)>,
}

impl RunProcesses {
    /// Returns the processes that stem from `leader`, which this process has started. With
    /// `execution`, all later processes with its variables count too.
    pub(super) fn started(
        list: Arc<ProcessList>,
        execution: Option<ExecutionId>,
        leader: Leader,
        cgroup: RunCgroup,
        guard: Option<watch::Receiver<GuardState>>,
    ) -> Self {
        let clues = Clues { execution, leader: Some(leader), ..Clues::default() };
        Self { list, clues, cgroup, guard, is_inherited: false, named: None }
    }

    /// Ends what an agent or a supervisor that was killed has left of an execution, and returns the
    /// number of its processes. Daemons are not touched if nothing else is left, since they may
    /// outlive an execution, unless that has a lease or waits for them.
    pub(super) async fn end_leftovers(
        list: Arc<ProcessList>,
        ending: &Ending,
        noted: Option<Leader>,
    ) -> (usize, Ended) {
        let leader = noted.filter(|leader| leader.system == system());
        let execution = Some(ending.execution);
        let clues = Clues { execution, leader, known: Vec::new(), spares_daemons: true };
        let cgroup = RunCgroup::default();
        let mut left = Self { list, clues, cgroup, guard: None, is_inherited: true, named: None };
        if left.look().await == Sighting::Gone {
            sleep(START_MAX).await;
            if left.look().await == Sighting::Gone {
                return (0, Ended::Verified);
            }
        }
        (left.clues.known.len(), ending.end(&mut left).await)
    }

    pub(super) fn cgroup(&self) -> &RunCgroup {
        &self.cgroup
    }

    /// Returns their resident memory in bytes, if it is more than `max` and can be measured.
    pub(super) async fn memory_above(&mut self, max: u64) -> Option<u64> {
        self.find().await.ok()?;
        let all = self.clues.known.clone();
        // This sum is cheap, but has a shared page once for each process.
        if all.iter().map(|process| process.memory).sum::<u64>() <= max {
            return None;
        }
        let used = own_thread::run(move || all.iter().map(memory_share).sum()).await;
        used.filter(|used| *used > max)
    }

    fn guard_state(&self) -> Option<GuardState> {
        self.guard.as_ref().map(|state| *state.borrow())
    }

    /// Returns the ID of the guard while it runs.
    fn living_guard(&self) -> Option<i32> {
        let leader = self.clues.leader.as_ref()?;
        (self.guard_state()? == GuardState::Watching).then_some(leader.id)
    }

    /// Returns the process group of a command that this process has started without a guard.
    fn own_group(&self) -> Option<Pid> {
        let leader = self.clues.leader.as_ref()?;
        let is_own = !self.is_inherited && self.guard.is_none() && !leader.is_replaced();
        is_own.then_some(Pid::from_raw(leader.id))
    }

    /// Finds the processes that need no list of all: the known ones, the members of the control
    /// group, and the descendants of these and of the leader. Returns whether there are no others,
    /// because a living guard has listed its children. Blocks.
    fn find_near(&mut self) -> Result<bool, Unreadable> {
        let guard = self.living_guard();
        let below_guard = guard.map(children).unwrap_or_default();
        let mut next = [&below_guard[..], &self.cgroup.members()].concat();
        next.extend(self.own_group().map(Pid::as_raw));
        for known in &self.clues.known {
            next.extend(Found::of(known.id)?.filter(|it| it.key() == known.key()).map(|it| it.id));
        }
        // A job may have started this very process.
        let mut seen = BTreeSet::from([std::process::id().cast_signed()]);
        seen.extend(guard);
        let mut found = Vec::new();
        while let Some(id) = next.pop() {
            if seen.insert(id) {
                let process = Found::of(id)?.or_else(|| Found::hidden(id));
                found.extend(process.filter(|process| !process.is_zombie));
                next.extend(children(id));
            }
        }
        self.clues.known = found;
        Ok(!below_guard.is_empty())
    }

    /// Runs a function that blocks.
    async fn with<T: Send + 'static>(
        &mut self,
        call: impl FnOnce(&mut Self) -> Result<T, Unreadable> + Send + 'static,
    ) -> Result<T, Unreadable> {
        let mut copy = self.clone();
        let answer;
        (answer, *self) =
            own_thread::run(move || (call(&mut copy), copy)).await.ok_or(Unreadable)?;
        answer
    }

    /// Adds the processes that only the list of all shows, and returns that list.
    async fn find_far(&mut self) -> Result<Arc<Vec<Found>>, Unreadable> {
        let all = timeout(LIST_MAX, self.list.read()).await.map_err(|_| Unreadable)??;
        let guard = self.living_guard();
        self.clues.known = self.clues.pick(&all);
        self.clues.known.retain(|process| Some(process.id) != guard);
        self.clues.spares_daemons &= self.clues.known.is_empty();
        Ok(all)
    }

    async fn find(&mut self) -> Result<(), Unreadable> {
        if self.with(Self::find_near).await? { Ok(()) } else { self.find_far().await.map(drop) }
    }

    /// Signals the known processes, each once. A whole group gets the signal if all its members are
    /// ours, because that also reaches a process that is being started.
    fn signal(&self, signal: Signal) {
        let is_spared =
            |it: &&Found| self.is_inherited && it.is_guard() && signal != Signal::SIGCONT;
        let known = Vec::from_iter(self.clues.known.iter().filter(|it| !is_spared(it)));
        let guard = self.living_guard();
        // A process can only join a group of its session, and the guard has a session of its own.
        let is_ours = |it: &&&Found| guard.map_or(it.id == it.group, |guard| it.group != guard);
        let mut groups = BTreeSet::from_iter(self.own_group());
        groups.extend(known.iter().filter(is_ours).map(|it| Pid::from_raw(it.group)));
        // An agent that a job has restarted may be in such a group. No ID below 2 names a group.
        groups.retain(|group| *group != nix::unistd::getpgrp() && group.as_raw() > 1);
        // Each may have ended by now, or belong to another account. The next look shows which.
        for group in &groups {
            let _ = killpg(*group, signal);
        }
        for process in known {
            // One that has just left its group must not escape a kill.
            if signal == Signal::SIGKILL || !groups.contains(&Pid::from_raw(process.group)) {
                let _ = kill(Pid::from_raw(process.id), signal);
            }
        }
    }

    /// Kills the processes that need no list of all, until no new one appears. Blocks.
    fn kill_near(&mut self) -> Result<bool, Unreadable> {
        let mut killed = BTreeSet::new();
        let mut is_complete = false;
        for _ in 0..KILL_ROUNDS_MAX {
            // Before the first signal, since a process is not found by a parent that has ended.
            let found = self.find_near();
            self.signal(Signal::SIGKILL);
            self.cgroup.kill();
            is_complete = found?;
            let count = killed.len();
            killed.extend(self.clues.known.iter().map(Found::key));
            if killed.len() == count {
                break;
            }
        }
        Ok(is_complete)
    }

    /// Describes a process that runs, or returns `None` if none does.
    async fn survivor(&mut self) -> Result<Option<String>, Unreadable> {
        self.with(Self::find_near).await?;
        if self.clues.known.is_empty() {
            let all = self.find_far().await?;
            if self.clues.known.is_empty() {
                return Ok(self.unseen(&all));
            }
        }
        let oldest = self.clues.known.iter().min_by_key(|it| (it.is_guard(), it.start, it.id));
        let Some(oldest) = oldest.cloned() else { return Ok(None) };
        if self.named.as_ref().is_none_or(|(id, _)| *id != oldest.id) {
            // The lookup of a user may ask a server.
            let plain = format!("process {} ({})", oldest.id, oldest.name);
            let id = oldest.id;
            let described = timeout(LIST_MAX, own_thread::run(move || describe(&oldest))).await;
            self.named = Some((id, described.ok().flatten().flatten().unwrap_or(plain)));
        }
        Ok(self.named.clone().map(|(_, name)| name))
    }

    /// Describes what runs although the list `all` has nothing of it: a process that hands over to
    /// a child faster than the list is read, or one that `/proc` hides from this account.
    fn unseen(&self, all: &[Found]) -> Option<String> {
        if let Some(guard) = self.living_guard() {
            return Some(format!("a process below the guard {guard}"));
        }
        if self.cgroup.is_populated() {
            return Some("a process in its control group".to_owned());
        }
        let group = self.own_group().filter(|group| killpg(*group, None) != Err(Errno::ESRCH))?;
        if !all.iter().any(|process| process.is_zombie && process.group == group.as_raw()) {
            return Some(format!("a process in the group {group}"));
        }
        // Zombies stay for ever in a container whose first process reaps none. They keep the group
        // in existence, so only this signal makes sure that nothing else is in it.
        let _ = killpg(group, Signal::SIGKILL);
        None
    }
}

impl Work for RunProcesses {
    const PAUSE_MIN: Duration = Duration::from_millis(5);
    const KILL_TIME: Duration = Duration::from_secs(3);

    async fn ask(&mut self, _grace: Duration) {
        // All are found first: what they start in order to clean up must not get the signal. If the
        // search fails, the others are killed later.
        let _ = self.find().await;
        // A stopped process handles no signal until it continues, and would get SIGHUP if its
        // leader ended first.
        self.signal(Signal::SIGCONT);
        self.signal(Signal::SIGTERM);
    }

    async fn kill(&mut self) {
        if self.guard_state() != Some(GuardState::Empty)
            && self.with(Self::kill_near).await == Ok(false)
            && self.find_far().await.is_ok()
        {
            self.signal(Signal::SIGKILL);
        }
    }

    async fn look(&mut self) -> Sighting {
        if self.guard_state() == Some(GuardState::Empty) {
            return Sighting::Gone;
        }
        match self.survivor().await {
            Ok(name) => name.map_or(Sighting::Gone, Sighting::Alive),
            Err(Unreadable) => Sighting::Unknown("a process that /proc does not show".to_owned()),
        }
    }
}

fn describe(process: &Found) -> Option<String> {
    let user = Process::new(process.id).and_then(|process| process.status()).ok()?.euid;
    let name = User::from_uid(Uid::from_raw(user)).ok().flatten().map(|user| user.name);
    let user = name.unwrap_or_else(|| user.to_string());
    Some(format!("process {} ({}, user {user})", process.id, process.name))
}

/// Returns the resident memory of a process, with each shared page divided among those that have
/// it. Linux hides that for a process with other rights, whose shared pages then count in full.
fn memory_share(process: &Found) -> u64 {
    let Ok(open) = Process::new(process.id) else { return 0 };
    let maps = open.smaps_rollup().ok().map(|it| it.memory_map_rollup);
    let share = maps.and_then(|maps| maps.iter().next()?.extension.map.get("Pss").copied());
    share.unwrap_or(process.memory)
}
