//! The verdicts for the scheduled times of one job: [`Account`].
//!
//! The whole period begins as unknown. What the state says replaces that, and the records replace
//! both. So no scheduled time has two verdicts, and none is without one.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use super::Options;
use super::findings::{Finding, Findings};
use super::lifetimes::{EARLIEST, LATEST, Lifetime, Lifetimes};
use super::result::Verdict;
use super::runs::judge;
use super::timetable::Timetable;
use crate::id::ExecutionId;
use crate::jobs::execution::{Execution, Trigger};
use crate::jobs::job::Job;
use crate::state::State;
use crate::time::{TICK, Wall};

/// The executions of a job for the scheduled times of the period, open and ended.
#[derive(Debug, Default)]
pub(super) struct Records {
    pub(super) all: BTreeMap<ExecutionId, Arc<Execution>>,
    /// The limits of the history may have deleted records of runs from before this time.
    pub(super) complete_from: Option<Wall>,
}

/// What the account of a first job says about the jobs that run after it.
#[derive(Debug)]
pub(super) struct Workflow {
    /// The findings for times at which the children have no records of their own.
    inherited: Vec<((Wall, Wall), Option<u64>, Finding)>,
    /// The times of the first job's runs by hand, which are no scheduled times.
    by_hand: BTreeSet<Wall>,
    /// The scheduled times that the first job was late for or has made up for, with its run. The
    /// runs that follow it are not on time either.
    delayed: BTreeMap<Wall, (ExecutionId, Verdict)>,
}

/// The scheduled times of one job, and what became of them.
pub(super) struct Account<'a> {
    state: &'a State,
    lifetimes: &'a Lifetimes,
    pub(super) options: &'a Options,
    pub(super) life: &'a Lifetime,
    pub(super) timetable: Timetable<'a>,
    pub(super) findings: Findings,
    /// The ranges in which the scheduled times are not known, each with the reason.
    pub(super) gaps: Vec<((Wall, Wall), String)>,
    /// The ranges in which it ran after other jobs, and has no scheduled times but its records.
    pub(super) unscheduled: Vec<(Wall, Wall)>,
    /// The ranges in which it has the scheduled times of its first job.
    following: Vec<(Wall, Wall)>,
}

impl<'a> Account<'a> {
    /// Returns the account of a job. `first` is its first job, if it has exactly one.
    pub(super) fn new(
        (state, lifetimes, options): (&'a State, &'a Lifetimes, &'a Options),
        life: &'a Lifetime,
        first: Option<(&Lifetime, &Workflow)>,
        records: &Records,
    ) -> Self {
        let mut account = Self {
            state,
            lifetimes,
            options,
            life,
            timetable: Timetable::default(),
            findings: Findings::new((options.from, options.to)),
            gaps: Vec::new(),
            unscheduled: Vec::new(),
            following: Vec::new(),
        };
        account.add_times(first.map(|(first, _)| first), records);
        account.add_unknown(records.complete_from);
        if let Some(job) = life.job.as_ref().filter(|job| !job.spec.is_child()) {
            account.add_undecided(job);
        }
        for version in life.versions.iter().filter(|it| it.spec.disabled && !it.spec.is_child()) {
            let finding = Finding::new(Verdict::Disabled, "the job was disabled");
            account.findings.set((version.since + TICK, version.until), None, finding);
        }
        let workflow = first.map(|(_, workflow)| workflow);
        for (range, count, finding) in workflow.iter().flat_map(|it| &it.inherited) {
            for own in &account.following {
                let part = (range.0.max(own.0), range.1.min(own.1));
                account.findings.set(part, count.filter(|_| part == *range), finding.clone());
            }
        }
        account.add_runs(records, workflow);
        account
    }

    fn period(&self) -> (Wall, Wall) {
        (self.options.from, self.options.to)
    }

    fn add_gap(&mut self, (from, to): (Wall, Wall), reason: impl Into<String>) {
        let range = (from.max(self.options.from), to.min(self.options.to));
        if range.0 <= range.1 {
            self.gaps.push((range, reason.into()));
        }
    }

    /// Fills the timetable.
    fn add_times(&mut self, first: Option<&Lifetime>, records: &Records) {
        let life = self.life;
        // Runs of children have the time of their first job only from level 9 on.
        let old = records.all.values().filter(|it| it.course.lineage.is_none());
        let old = old.filter(|it| it.trigger == Trigger::Parent).map(|it| it.due).max();
        self.add_unlisted(life, self.period());
        for version in life.versions.iter().rev() {
            let Some((from, to)) = version.within(self.period()) else { continue };
            if !version.spec.is_child() {
                self.add_schedules(life, (from, to));
                continue;
            }
            let first = first.filter(|_| self.lifetimes.has_present_parents(life, version));
            let start = first.map_or(LATEST, |_| old.map_or(from, |old| from.max(old + TICK)));
            if from < start {
                self.unscheduled.push((from, to.min(start - TICK)));
            }
            if let Some(first) = first.filter(|_| start <= to) {
                self.add_unlisted(first, (start, to));
                self.add_schedules(first, (start, to));
                self.following.push((start, to));
            }
        }
        let scheduled = records.all.values().filter(|it| it.trigger == Trigger::Schedule);
        let mut recorded: Vec<Wall> = scheduled.map(|it| it.due).collect();
        recorded.sort_unstable();
        for range in self.timetable.remove_shifted(&recorded) {
            self.add_gap(range, "@every counted from another time then, which is not known");
        }
    }

    /// Adds a gap for the part of a range in which the definition of a job is not known.
    fn add_unlisted(&mut self, of: &Lifetime, (from, to): (Wall, Wall)) {
        if let Some(until) = of.unknown_until.filter(|until| *until >= from) {
            let reason = "the audit log does not reach back far enough to know the schedule";
            let range = (from, to.min(until));
            if !self.gaps.iter().any(|(known, _)| known.0 <= range.0 && range.1 <= known.1) {
                self.add_gap(range, reason);
            }
        }
    }

    /// Adds the times that the schedules of a job have in a range.
    fn add_schedules(&mut self, of: &Lifetime, range: (Wall, Wall)) {
        for version in of.versions.iter().rev() {
            let Some(range) = version.within(range) else { continue };
            match version.anchor {
                _ if version.spec.is_child() => self.unscheduled.push(range),
                Some(anchor) => {
                    self.timetable.add((self.state, self.lifetimes), (version, anchor), range);
                }
                None => {
                    self.add_gap(range, "the audit log lacks the time from which @every counted")
                }
            }
        }
    }

    /// Marks all times as unknown, each with the most likely reason why it may lack a record.
    fn add_unknown(&mut self, complete_from: Option<Wall>) {
        let (life, show) = (self.life, |time| self.options.show_second(time));
        let limited = complete_from.map(|from| {
            let settings = "history-rows-per-job, history-age or history-bytes";
            (from - TICK, format!("the history no longer reaches back that far: see {settings}"))
        });
        let restored = life
            .created
            .filter(|at| life.oldest().since < *at)
            .map(|at| (at, format!("the job was restored at {}, without its history", show(at))));
        let cleared =
            life.cleared.map(|at| (at, format!("the job's history was deleted at {}", show(at))));
        let deleted = life.deleted.map(|at| {
            (at, format!("the job was deleted at {}, and its history with it", show(at)))
        });
        let unknown = |reason: &str| Finding::new(Verdict::Unknown, reason);
        self.findings.set((EARLIEST, LATEST), None, unknown("the history has no record of it"));
        let losses: Vec<_> = [limited, cleared, restored, deleted].into_iter().flatten().collect();
        for (until, reason) in &losses {
            self.findings.set((EARLIEST, *until), None, unknown(reason));
        }
        if let Some((until, reason)) = losses.iter().max_by_key(|(until, _)| *until) {
            for (from, to) in self.unscheduled.clone() {
                self.add_gap((from, to.min(*until)), reason.as_str());
            }
        }
    }

    /// Marks the times that the leader has not decided yet. It records those of a pause at its end.
    fn add_undecided(&mut self, job: &Job) {
        for span in &job.late.spans {
            let why = Some(job.late.reason.as_str()).filter(|reason| !reason.is_empty());
            let reason =
                format!("it waits to run late: {}", why.unwrap_or("earlier runs come first"));
            let finding = Finding::new(Verdict::Pending, reason);
            self.findings.set((span.first, span.last), Some(span.count), finding);
        }
        let (pauses, end) = (self.state.pauses(), self.options.to);
        let mut from = job.cursor + TICK;
        while let Some(first) = self.timetable.first(from, end) {
            let (until, finding) = match pauses.at(&job.spec, first) {
                Some(pause) => (pause.until, Finding::new(Verdict::Skipped, pause.explain())),
                None => (
                    pauses.first_between(&job.spec, first, end),
                    Finding::new(Verdict::Pending, "it is due, and has not been started yet"),
                ),
            };
            from = until.unwrap_or(LATEST);
            self.findings.set((first, from - TICK), None, finding);
        }
    }

    /// Adds the verdicts of the runs that have records.
    fn add_runs(&mut self, records: &Records, workflow: Option<&Workflow>) {
        let mut runs: BTreeMap<ExecutionId, Vec<&Execution>> = BTreeMap::new();
        for record in records.all.values() {
            runs.entry(record.group).or_default().push(record);
        }
        let complete_from = records.complete_from.max(self.life.cleared);
        let (mut decided, mut repeats) = (BTreeSet::new(), Vec::new());
        for run in runs.values() {
            let (first, time) = (run[0], run[0].time());
            let is_by_hand = workflow.is_some_and(|it| it.by_hand.contains(&time));
            let is_original = match first.trigger {
                // After the clock was set back, a missed time is due again.
                Trigger::Schedule => true,
                Trigger::Parent if is_by_hand && !self.timetable.has(time) => continue,
                Trigger::Parent => decided.insert(time),
                Trigger::Manual if time == first.due => continue,
                Trigger::Manual => false,
                // The first attempt was deleted, so the cause of the run is not known.
                Trigger::Retry if !self.timetable.has(time) => continue,
                Trigger::Retry => self.findings.at(time).is_none_or(|it| it.count != Some(1)),
            };
            let mut finding = judge(run, self.options.late_after, complete_from);
            if !is_original {
                repeats.extend(finding.verdict.is_success().then_some((time, finding)));
                continue;
            }
            if let Some((run, verdict)) = workflow.and_then(|it| it.delayed.get(&time))
                && finding.verdict.is_success()
                && *run < first.group
            {
                let what = if *verdict == Verdict::Late { "late" } else { "run again" };
                (finding.verdict, finding.reason) = (*verdict, format!("its first job was {what}"));
            }
            let (last, count) = first.span.map_or((time, 1), |span| (span.last, span.count));
            self.findings.set((time, last), Some(count), finding);
        }
        for (time, repeat) in repeats {
            self.make_up(time, repeat);
        }
    }

    /// Lets a successful run for a scheduled time count, if the scheduled run has no success.
    fn make_up(&mut self, time: Wall, repeat: Finding) {
        let Some(piece) = self.findings.at(time) else { return };
        let Finding { verdict, reason, .. } = &*piece.finding;
        if !verdict.is_success() && (piece.count == Some(1) || self.timetable.has(time)) {
            let reason =
                format!("a later run succeeded; before it: {}: {reason}", verdict.as_str());
            let finding = Finding { verdict: Verdict::MadeUp, reason, delay: None, ..repeat };
            self.findings.set((time, time), Some(1), finding);
        }
    }

    /// Returns what follows from this account of a first job for the jobs after it.
    pub(super) fn into_workflow(self, records: &Records) -> Workflow {
        let name = &self.life.spec.name;
        let (mut inherited, mut delayed) = (Vec::new(), BTreeMap::new());
        for (first, piece) in &self.findings.pieces {
            let Finding { verdict, reason, .. } = &*piece.finding;
            let (verdict, what) = match verdict {
                // A child has one record for a whole range, and none before the range has one.
                Verdict::Missed => (Verdict::Skipped, format!("was missed: {reason}")),
                Verdict::Skipped => (Verdict::Skipped, format!("was skipped: {reason}")),
                Verdict::Disabled => (Verdict::Disabled, "was disabled".to_owned()),
                Verdict::Pending => (Verdict::Pending, "has not ended".to_owned()),
                Verdict::Late | Verdict::MadeUp => {
                    delayed.extend(piece.finding.run.map(|run| (*first, (run, *verdict))));
                    continue;
                }
                Verdict::OnTime
                | Verdict::Failed
                | Verdict::Lost
                | Verdict::Cancelled
                | Verdict::Unknown => continue,
            };
            let finding = Finding::new(verdict, format!("its first job {name} {what}"));
            inherited.push(((*first, piece.last), piece.count, finding));
        }
        for time in self.active_times() {
            let finding = Finding::new(Verdict::Pending, "it waits for its parent jobs");
            inherited.push(((time, time), None, finding));
        }
        let by_hand = records.all.values().filter(|it| it.trigger == Trigger::Manual);
        let by_hand = by_hand.filter(|it| it.time() == it.due).map(|it| it.due).collect();
        Workflow { inherited, by_hand, delayed }
    }

    /// Returns the times for which a job after this one has an open execution.
    fn active_times(&self) -> BTreeSet<Wall> {
        let mut open: Vec<_> = self.state.children_of(&self.life.spec.name).collect();
        let (mut seen, mut times) = (BTreeSet::new(), BTreeSet::new());
        while let Some(name) = open.pop() {
            if let Some(job) = self.state.job(name).filter(|_| seen.insert(name)) {
                times.extend(self.state.open_of(job).map(|record| record.time()));
                open.extend(self.state.children_of(name));
            }
        }
        times
    }
}
