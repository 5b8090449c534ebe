//! Finds the runs that did not go as scheduled, each with its cause: [`find`].

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use cronclave_core::dispatch::timing::Schedules;
use cronclave_core::id::{ExecutionId, JobName};
use cronclave_core::jobs::execution::{Execution, Outcome, Trigger};
use cronclave_core::jobs::job::Concurrency;
use cronclave_core::jobs::late_times::Span;
use cronclave_core::jobs::options::RunOn;
use cronclave_core::schedule::ClockChange;
use cronclave_core::time::Wall;
use cronclave_scheduler::admission::ReasonKind;
use serde::{Serialize, Serializer};

use super::backup::{Backup, Job};
use super::record::{NEVER, Periods, Record};
use super::scenario::Scenario;

/// What has happened to a run, the worst first.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize)]
#[serde(rename_all = "snake_case")]
pub(super) enum Kind {
    Missed,
    Lost,
    /// At the end of the period it still waits for a node or a leader.
    Blocked,
    /// The run starts or ends later than its job expects.
    Overdue,
    /// Its process was started again after it was lost.
    Twice,
    Skipped,
    /// A later run has ended it.
    Replaced,
    /// The run had fewer nodes than it would without faults.
    Partial,
    Late,
    /// At the end of the period it still waits for a limit, for slots or for an earlier run.
    Queued,
    /// It started while an earlier run of its job was running.
    Overlap,
    /// Its local time is skipped or repeated by a clock change.
    Shifted,
}

impl Kind {
    /// Returns whether a rehearsal fails because of such a run.
    pub(super) fn is_serious(self) -> bool {
        self <= Self::Overdue
    }
}

/// The cause of an incident.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Cause {
    /// No node of the cluster has the tags of the job.
    NoMatch,
    /// All nodes of the job are unavailable.
    AllNodes,
    /// The node of this execution is unavailable.
    Node(usize),
    /// The same, and the retry has found no node.
    RetryWithoutNode(usize),
    NoLeader,
    Limit(String),
    /// These nodes have no free slots for it.
    Slots(Vec<usize>),
    /// These nodes have fewer slots than it takes.
    TooLarge(Vec<usize>),
    EarlierRun,
    Parent,
    /// The duration of the run itself.
    Duration,
    /// The time that its steps take or wait.
    Steps,
    SkippedHour,
    RepeatedHour,
    Unknown,
}

/// A run that did not go as scheduled, or several consecutive ones that did not start.
#[derive(Clone, Debug, Serialize)]
pub(super) struct Incident {
    pub(super) job: JobName,
    /// The step of the job, if it happened to one.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) step: Option<String>,
    /// The record of the step's run.
    #[serde(skip)]
    pub(super) run: Option<Arc<Execution>>,
    pub(super) kind: Kind,
    #[serde(serialize_with = "as_text")]
    pub(super) due: Wall,
    #[serde(serialize_with = "as_text")]
    pub(super) due_last: Wall,
    pub(super) count: u64,
    /// Seconds from the scheduled time to the start.
    pub(super) lateness: Option<f64>,
    /// The reason in the execution history.
    pub(super) reason: String,
    #[serde(skip)]
    pub(super) cause: Cause,
}

/// Writes a time as in the API.
pub(super) fn as_text<S: Serializer>(time: &Wall, to: S) -> Result<S::Ok, S::Error> {
    to.collect_str(time)
}

struct Finder<'a> {
    backup: &'a Backup,
    scenario: &'a Scenario,
    record: &'a Record,
    found: Vec<Incident>,
    /// The runs so far that are incidents because they did not succeed.
    unsuccessful: BTreeSet<ExecutionId>,
}

/// Returns the number of runs that have started, and all incidents by scheduled time.
pub(super) fn find(
    backup: &Backup,
    scenario: &Scenario,
    record: &Record,
) -> (usize, Vec<Incident>) {
    let mut runs: BTreeMap<ExecutionId, Vec<&Execution>> = BTreeMap::new();
    for execution in record.executions.values().filter(|execution| execution.due < scenario.to) {
        runs.entry(execution.group).or_default().push(execution);
    }
    let mut finder =
        Finder { backup, scenario, record, found: Vec::new(), unsuccessful: BTreeSet::new() };
    let mut started: BTreeMap<&JobName, Vec<(Wall, Wall, &Execution)>> = BTreeMap::new();
    for rows in runs.values() {
        let processes = rows.iter().filter_map(|row| record.processes.get(&row.id));
        let times =
            processes.map(|it| (it.start, it.end)).reduce(|a, b| (a.0.min(b.0), a.1.max(b.1)));
        if let Some((start, end)) = times {
            if rows[0].course.step.is_none() {
                started.entry(&rows[0].job).or_default().push((start, end, rows[0]));
            }
            finder.check_start(rows, start);
        } else if let (Some(_), Some(start)) = (&rows[0].course.workflow, rows[0].started_at) {
            let end = rows[0].finished_at.unwrap_or(NEVER);
            started.entry(&rows[0].job).or_default().push((start, end, rows[0]));
            finder.check_workflow(rows[0], start);
        }
        finder.check_results(rows);
    }
    for (name, runs) in &mut started {
        runs.sort_unstable_by_key(|(start, ..)| *start);
        finder.check_sequence(&scenario.jobs[*name], runs);
    }
    finder.check_undecided();
    finder.found.sort_by_key(|incident| incident.due);
    (started.values().map(Vec::len).sum(), finder.found)
}

/// Returns whether the runs of a job begin without a node.
fn needs_no_node(job: &Job) -> bool {
    job.spec.is_workflow() && job.spec.of_first_step().is_none()
}

impl<'a> Finder<'a> {
    /// Returns the job of an execution, or its step.
    fn job_of(&self, execution: &Execution) -> &'a Job {
        self.scenario.jobs[&execution.job]
            .part(execution.course.step.as_ref().map(|step| step.name.as_str()))
    }

    /// Returns when the process of an execution has started, or the run of a workflow has begun.
    fn start_of(&self, execution: &Execution) -> Option<Wall> {
        let process = self.record.processes.get(&execution.id).map(|process| process.start);
        process.or(execution.started_at.filter(|_| execution.course.workflow.is_some()))
    }

    /// Checks the times of the run of a workflow that has begun at `start`.
    fn check_workflow(&mut self, execution: &Execution, start: Wall) {
        let is_late = start > execution.due + self.scenario.late_after;
        if is_late {
            self.add(execution, Kind::Late, self.delay(execution));
        }
        if execution.course.marks.is_late || execution.course.marks.is_overdue {
            self.add(
                execution,
                Kind::Overdue,
                if is_late { self.delay(execution) } else { Cause::Steps },
            );
        }
    }

    fn add(&mut self, execution: &Execution, kind: Kind, cause: Cause) {
        let (start, step) = (self.start_of(execution), execution.course.step.as_ref());
        let run =
            self.record.executions.get(&execution.run()).filter(|it| it.course.workflow.is_some());
        let due = run.map_or(execution.due, |run| run.due);
        if matches!(kind, Kind::Missed | Kind::Lost | Kind::Skipped | Kind::Replaced) {
            self.unsuccessful.insert(execution.run());
        }
        self.found.push(Incident {
            job: execution.job.clone(),
            step: step.map(|step| step.name.clone()),
            run: run.cloned(),
            kind,
            due,
            due_last: execution.span.map_or(due, |span| span.last),
            count: execution.span.map_or(1, |span| span.count),
            lateness: start.map(|start| start.saturating_since(execution.due).as_secs_f64()),
            reason: execution.reason.clone(),
            cause,
        });
    }

    fn host_of(&self, execution: &Execution) -> Option<usize> {
        let name = &execution.node.as_ref()?.name;
        self.backup.nodes.iter().position(|node| node.name == *name)
    }

    fn is_down(&self, host: usize, from: Wall, to: Wall) -> bool {
        self.record.outages[host].during(from, to).next().is_some()
    }

    /// Returns why a run of `job` that was due at `due` had not started by `until`.
    fn cause(&self, job: &Job, due: Wall, until: Wall, host: Option<usize>) -> Cause {
        let total = |periods: &Periods| periods.lengths(due, until).sum::<Duration>();
        // An election of some milliseconds does not explain a long delay.
        let matters = |periods: &Periods| total(periods) * 10 > until.saturating_since(due);
        let mut limits = self.record.limits.iter();
        if job.hosts.is_empty() {
            Cause::NoMatch
        } else if matters(&self.record.leaderless) {
            Cause::NoLeader
        } else if job
            .hosts
            .iter()
            .all(|&host| self.is_down(host, due, due) || matters(&self.record.outages[host]))
        {
            Cause::AllNodes
        } else if let Some(host) = host.filter(|&host| self.is_down(host, due, until)) {
            Cause::Node(host)
        } else if let Some((label, _)) =
            limits.find(|(label, full)| job.spec.has_label(label) && matters(full))
        {
            Cause::Limit(label.clone())
        } else if let Some(cause) = self.lack_of_slots(job, host, matters) {
            cause
        } else if self.record.leaderless.during(due, due).next().is_some() {
            Cause::NoLeader
        } else if job.spec.concurrency != Concurrency::Allow {
            Cause::EarlierRun
        } else {
            Cause::Unknown
        }
    }

    /// Returns the cause if a run waits for slots. `matters` says whether periods explain its wait.
    fn lack_of_slots(
        &self,
        job: &Job,
        host: Option<usize>,
        matters: impl Fn(&Periods) -> bool,
    ) -> Option<Cause> {
        // An execution of a job for all matching nodes waits for its own one.
        let has_count = job.spec.tags.iter().any(|(_, value)| value.contains(':'));
        let mut hosts =
            host.filter(|_| !has_count).map_or_else(|| job.hosts.clone(), |it| vec![it]);
        hosts.retain(|&it| Some(it) == host || !matters(&self.record.outages[it]));
        let full = hosts.iter().map(|host| self.record.full.get(host));
        let full: Vec<_> = full.collect::<Option<_>>()?;
        if full.is_empty() || needs_no_node(job) {
            return None;
        }
        let slots = job.spec.slots();
        if hosts.iter().all(|&host| self.backup.nodes[host].max_runs < Some(slots)) {
            return Some(Cause::TooLarge(hosts));
        }
        let has_no_room = full.iter().all(|sizes| sizes.get(&slots).is_some_and(&matters));
        // A run also waits while free slots are kept for a larger one.
        let is_behind = job.spec.concurrency == Concurrency::Allow
            && full.iter().any(|sizes| sizes.values().any(&matters));
        (has_no_room || is_behind).then_some(Cause::Slots(hosts))
    }

    /// Returns why an execution did not start on time.
    fn delay(&self, execution: &Execution) -> Cause {
        let until = self.start_of(execution).or(execution.finished_at).unwrap_or(self.scenario.to);
        let before = execution.course.after.filter(|_| execution.attempt > 1);
        let before = before.and_then(|id| self.host_of(self.record.executions.get(&id)?));
        self.cause(
            self.job_of(execution),
            execution.due,
            until,
            before.or_else(|| self.host_of(execution)),
        )
    }

    /// Checks when and where a run has started. Its first process started at `start`.
    fn check_start(&mut self, rows: &[&Execution], start: Wall) {
        let started =
            rows.iter().filter_map(|row| Some((self.record.processes.get(&row.id)?.start, *row)));
        let firsts = started.filter(|(at, execution)| execution.attempt == 1 || *at == start);
        if let Some((at, execution)) = firsts.max_by_key(|(at, _)| *at)
            && at > execution.due + self.scenario.late_after
        {
            self.add(execution, Kind::Late, self.delay(execution));
        }
        let job = self.job_of(rows[0]);
        let counts = job.spec.tags.iter().filter_map(|(_, it)| it.split_once(':')?.1.parse().ok());
        // A step without tags of its own has those nodes on which another one has run.
        let is_bound = rows[0].course.step.is_some() && job.spec.tags.is_empty();
        let wanted = counts.fold(if is_bound { 0 } else { job.hosts.len() }, usize::min);
        let is_out = |host: &&usize| {
            self.backup.nodes[**host].alive && self.is_down(**host, rows[0].due, start)
        };
        if rows
            .iter()
            .filter(|execution| {
                execution.attempt == 1 && !execution.is_left_out() && !execution.awaits_node()
            })
            .count()
            < wanted
            && let Some(&host) = job.hosts.iter().find(is_out)
        {
            self.add(rows[0], Kind::Partial, Cause::Node(host));
        }
    }

    /// Checks how the executions of a run have ended. Each kind counts once for a run.
    fn check_results(&mut self, rows: &[&Execution]) {
        let mut kinds = BTreeMap::new();
        for &execution in rows {
            if let Some((kind, cause)) = self.result(execution) {
                kinds.entry(kind).or_insert((execution, cause));
            }
            let Some(process) = self.record.processes.get(&execution.id) else { continue };
            if execution.course.marks.is_late || execution.course.marks.is_overdue {
                let is_late = process.start > execution.due + self.scenario.late_after;
                let cause = if is_late { self.delay(execution) } else { Cause::Duration };
                kinds.entry(Kind::Overdue).or_insert((execution, cause));
            }
            let lost = execution.course.recovery.as_ref().filter(|it| it.first != execution.id);
            if let Some(first) = lost.and_then(|it| self.record.processes.get(&it.first)) {
                kinds.entry(Kind::Twice).or_insert((execution, Cause::Node(first.host)));
            }
        }
        if let Some((_, cause)) = kinds.get_mut(&Kind::Lost)
            && let Cause::Node(host) = *cause
            && rows
                .iter()
                .any(|execution| execution.outcome == Outcome::Failed && execution.node.is_none())
        {
            *cause = Cause::RetryWithoutNode(host);
        }
        kinds.into_iter().for_each(|(kind, (row, cause))| self.add(row, kind, cause));
    }

    fn result(&self, execution: &Execution) -> Option<(Kind, Cause)> {
        let (job, end) = (self.job_of(execution), self.scenario.to);
        let node = || self.host_of(execution).map_or(Cause::Unknown, Cause::Node);
        let is = |kind| ReasonKind::of(&execution.reason) == Some(kind);
        match execution.outcome {
            // Its run counts as partial.
            _ if execution.is_left_out() || execution.awaits_node() => None,
            // Its lost step is reported.
            Outcome::Lost if execution.course.workflow.is_some() => None,
            Outcome::Lost => Some((Kind::Lost, node())),
            // The period ends before the leader has given up the node.
            Outcome::Running | Outcome::Claimed
                if self.record.unreported.contains(&execution.id) =>
            {
                Some((Kind::Lost, node()))
            }
            // It has waited for slots on its node for too long, or the node is too small.
            Outcome::Failed
                if execution.attempt == 1
                    && (is(ReasonKind::Slots) || is(ReasonKind::TooLarge)) =>
            {
                let hosts = Vec::from_iter(self.host_of(execution));
                let is_small =
                    |&it: &usize| self.backup.nodes[it].max_runs < Some(execution.slots());
                let cause = if hosts.iter().any(is_small) { Cause::TooLarge } else { Cause::Slots };
                Some((Kind::Missed, cause(hosts)))
            }
            Outcome::Succeeded | Outcome::Failed | Outcome::Running => None,
            // The first attempt of the run has been reported, or has failed by itself.
            Outcome::Missed
            | Outcome::Cancelled
            | Outcome::Skipped
            | Outcome::Waiting
            | Outcome::Claimed
                if execution.attempt > 1 =>
            {
                None
            }
            // The cause is reported for another step, or for the run.
            Outcome::Cancelled | Outcome::Skipped if execution.course.step.is_some() => None,
            Outcome::Missed => Some((Kind::Missed, self.delay(execution))),
            Outcome::Cancelled => Some((Kind::Replaced, Cause::EarlierRun)),
            Outcome::Skipped if is(ReasonKind::Paused) => None,
            Outcome::Skipped if is(ReasonKind::EarlierRun) => {
                Some((Kind::Skipped, Cause::EarlierRun))
            }
            Outcome::Skipped if execution.trigger == Trigger::Parent => {
                let is_passed_on =
                    execution.course.after.is_some_and(|it| self.unsuccessful.contains(&it))
                        && job.spec.rules().run_on != RunOn::Failure;
                let has_failed = is_passed_on || is(ReasonKind::ParentFailed);
                (has_failed && !job.spec.disabled).then_some((Kind::Skipped, Cause::Parent))
            }
            Outcome::Skipped => Some((Kind::Skipped, self.delay(execution))),
            Outcome::Waiting | Outcome::Claimed => {
                let waits = end > execution.due + self.scenario.late_after
                    && !self.record.processes.contains_key(&execution.id);
                waits.then(|| (self.waiting(job, self.host_of(execution)), self.delay(execution)))
            }
        }
    }

    /// Returns the kind of a run that waits at the end, for `host` if it has one.
    fn waiting(&self, job: &Job, host: Option<usize>) -> Kind {
        let lasts = |periods: &Periods| periods.0.last().is_some_and(|last| last.end == NEVER);
        let is_down = |host: usize| lasts(&self.record.outages[host]);
        let is_small = |host: usize| {
            let max = self.backup.nodes[host].max_runs.filter(|_| !needs_no_node(job));
            max.is_some_and(|max| max < job.spec.slots())
        };
        let is_out = |host: usize| is_down(host) || is_small(host);
        let has_no_node = host.is_some_and(is_down) || job.hosts.iter().copied().all(is_out);
        if has_no_node || lasts(&self.record.leaderless) { Kind::Blocked } else { Kind::Queued }
    }

    /// Checks the runs of one job, each with its start and end, for overlaps and clock changes.
    fn check_sequence(&mut self, job: &Job, runs: &[(Wall, Wall, &Execution)]) {
        let schedule = self.backup.schedule(&job.spec).ok();
        let schedule = schedule.filter(|_| !job.spec.is_child());
        let (mut busy_until, mut repeated) = (Wall::EPOCH, Vec::new());
        for &(start, end, execution) in runs {
            if start < busy_until {
                self.add(execution, Kind::Overlap, Cause::EarlierRun);
            }
            busy_until = busy_until.max(end);
            let before = execution.due - Duration::from_micros(1);
            let due = schedule
                .as_ref()
                .and_then(|it| it.upcoming(before, job.anchor, execution.due, 1).pop());
            match due.and_then(|due| due.change) {
                Some(ClockChange::Skipped { .. }) => {
                    self.add(execution, Kind::Shifted, Cause::SkippedHour)
                }
                Some(ClockChange::First) => repeated.push(execution),
                // A job that runs in both hours keeps its rhythm.
                Some(ClockChange::Second) => repeated.clear(),
                None => {}
            }
        }
        repeated.into_iter().for_each(|row| self.add(row, Kind::Shifted, Cause::RepeatedHour));
    }

    /// Adds the scheduled times about which no leader has decided by the end.
    fn check_undecided(&mut self) {
        let (state, end) = (&self.record.state, self.scenario.to);
        let (mut schedules, until) = (Schedules::default(), end - self.scenario.late_after);
        for stored in state.jobs().filter(|job| state.pauses().of(&job.spec).is_none()) {
            let job = &self.scenario.jobs[&stored.spec.name];
            let next = stored.next.filter(|next| *next < until && *next > stored.cursor);
            let unclaimed = next.map(|next| schedules.span(state, stored, next, until).0);
            for Span { first, last, count } in stored.late.spans.iter().copied().chain(unclaimed) {
                self.found.push(Incident {
                    job: job.spec.name.clone(),
                    step: None,
                    run: None,
                    kind: self.waiting(job, None),
                    due: first,
                    due_last: last,
                    count,
                    lateness: None,
                    reason: stored.late.reason.clone(),
                    cause: self.cause(job, first, end, None),
                });
            }
        }
    }
}
