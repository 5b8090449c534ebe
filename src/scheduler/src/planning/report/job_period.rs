//! The verdicts for the scheduled times of one job: [`JobPeriod`].
//!
//! The whole period begins as unknown. What the state says replaces that, and the records replace
//! both. So no scheduled time has two verdicts, and none is without one.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use super::Options;
use super::findings::{Finding, Findings, Piece};
use super::lifetimes::{EARLIEST, LATEST, Lifetime, Lifetimes};
use super::result::Verdict;
use super::runs::{DELETED, after_reruns, describe};
use super::timetable::Timetable;
use crate::history::query::Scan;
use crate::id::ExecutionId;
use crate::model::execution::{Execution, Trigger};
use crate::model::job::Job;
use crate::model::run_values::Values;
use crate::state::State;
use crate::state::incidents::MAY_HAVE_RUN;
use crate::time::{TICK, Wall};
use crate::verdict::{Account, Accounts};

/// The executions of a job for the scheduled times of the period, open and ended.
#[derive(Debug, Default)]
pub(super) struct Records {
    pub(super) all: BTreeMap<ExecutionId, Arc<Execution>>,
    /// Tells which records the limits of the history may have deleted.
    pub(super) scan: Scan,
}

/// What the period of a first job says about the jobs that run after it.
#[derive(Debug)]
pub(super) struct Workflow {
    /// The findings for times at which the children have no records of their own.
    inherited: Vec<((Wall, Wall), Option<u64>, Finding)>,
    /// The times of the first job's runs by hand, which are no scheduled times.
    by_hand: BTreeSet<Wall>,
    /// The scheduled times that the first job was late for or has made up for, with the end of
    /// its run. The runs that follow it are not on time either.
    delayed: BTreeMap<Wall, (Option<Wall>, Verdict)>,
}

/// The scheduled times of one job, and what became of them.
pub(super) struct JobPeriod<'a> {
    state: &'a State,
    lifetimes: &'a Lifetimes,
    pub(super) options: &'a Options,
    pub(super) life: &'a Lifetime,
    pub(super) timetable: Timetable<'a>,
    pub(super) accounts: Accounts,
    pub(super) findings: Findings,
    /// The ranges in which the scheduled times are not known, each with the reason.
    pub(super) gaps: Vec<((Wall, Wall), String)>,
    /// The ranges in which it ran after other jobs, and has no scheduled times but its records.
    pub(super) unscheduled: Vec<(Wall, Wall)>,
    /// The ranges in which it has the scheduled times of its first job.
    following: Vec<(Wall, Wall)>,
    /// The times of which only the runs of backfills are known, such as those before its creation.
    backfilled: BTreeSet<Wall>,
}

impl<'a> JobPeriod<'a> {
    /// Returns the verdicts of a job. `first` is its first job, if it has exactly one.
    pub(super) fn new(
        (state, lifetimes, options): (&'a State, &'a Lifetimes, &'a Options),
        life: &'a Lifetime,
        first: Option<(&Lifetime, &Workflow)>,
        records: &Records,
    ) -> Self {
        let mut scan = records.scan;
        // A job that is younger than the history has all its records, also those for earlier times.
        let created = life.created.filter(|at| life.oldest().since >= *at);
        scan.complete_from = scan.complete_from.filter(|at| created <= Some(*at)).max(life.cleared);
        let defaults = life.spec.rules().params.with_defaults(Values::new());
        let recalled = life.job.as_ref().map(|job| state.recalled(job)).unwrap_or_default();
        let mut verdicts = Self {
            accounts: Accounts::new(&records.all, scan, defaults).with(recalled),
            state,
            lifetimes,
            options,
            life,
            timetable: Timetable::default(),
            findings: Findings::new((options.from, options.to)),
            gaps: Vec::new(),
            unscheduled: Vec::new(),
            following: Vec::new(),
            backfilled: BTreeSet::new(),
        };
        verdicts.add_times(first.map(|(first, _)| first), records);
        verdicts.add_unknown(records.scan.complete_from);
        if let Some(job) = life.job.as_ref().filter(|job| !job.spec.is_child()) {
            verdicts.add_undecided(job);
        }
        for version in life.versions.iter().filter(|it| it.spec.disabled && !it.spec.is_child()) {
            let finding = Finding::new(Verdict::Disabled, "the job was disabled");
            // A backup does not say since when a job was disabled.
            let since = life.created.map_or(version.since, |at| at.max(version.since));
            verdicts.findings.set((since + TICK, version.until), None, finding);
        }
        let workflow = first.map(|(_, workflow)| workflow);
        for (range, count, finding) in workflow.iter().flat_map(|it| &it.inherited) {
            for own in &verdicts.following {
                let part = (range.0.max(own.0), range.1.min(own.1));
                verdicts.findings.set(part, count.filter(|_| part == *range), finding.clone());
            }
        }
        verdicts.add_unfollowed();
        verdicts.add_lost_backfills();
        verdicts.add_deleted_runs(workflow);
        verdicts.add_regular_runs(workflow);
        verdicts.add_reruns();
        if let Some(from) = scan.reruns_from {
            verdicts.doubt_undone(from);
        }
        verdicts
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
        self.add_open_at_backup(first);
    }

    /// Adds a gap for the times that were open at the backup of a restored job or its first job.
    fn add_open_at_backup(&mut self, first: Option<&Lifetime>) {
        let (state, life) = (self.state, self.life);
        let Some(job) = life.job.as_ref().filter(|job| state.is_restored(job)) else { return };
        let jobs = std::iter::once(job).chain(first.and_then(|it| it.job.as_ref()));
        // A backup has only the last schedule, calendars and default zone, and only the bounds of
        // its open times. So these are known only if there is just one, which the job still has.
        let open = jobs.filter_map(|it| state.open_at_backup(it));
        let unknown = open.filter(|(from, to)| from < to || !self.timetable.has(*from));
        if let Some(range) = unknown.reduce(|a, b| (a.0.min(b.0), a.1.max(b.1))) {
            let reason = "runs were active or due at the backup, possibly by an earlier schedule";
            self.add_gap(range, reason);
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
                    self.timetable.add(
                        (self.state, self.lifetimes),
                        (version, anchor, of.created),
                        range,
                    );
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
        for gap in life.job.iter().flat_map(|job| self.state.gaps_of(job)) {
            self.findings.set((gap.from, gap.until), None, unknown(MAY_HAVE_RUN));
        }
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
        if let Some(until) = self.state.in_doubt_until(job) {
            let late = job.late.spans.iter().map(|span| (span.first, span.last.min(until)));
            for range in late.chain([(job.cursor + TICK, until)]) {
                self.findings.set(range, None, Finding::new(Verdict::Unknown, MAY_HAVE_RUN));
            }
        }
    }

    /// Adds the times of a child for which its root job has run without it.
    fn add_unfollowed(&mut self) {
        let name = &self.life.spec.name;
        let times = self.options.unfollowed.get(name).into_iter().flatten();
        for &time in times.filter(|it| self.state.cleared_at(name) < Some(**it)) {
            if self.findings.at(time).is_none_or(|it| it.finding.verdict != Verdict::Pending) {
                let finding = Finding::new(Verdict::Skipped, "its root job has run without it");
                self.findings.set((time, time), Some(1), finding);
            }
        }
    }

    /// Adds the times that only a backfill of a lost cluster may have run, such as those before
    /// the job's creation.
    fn add_lost_backfills(&mut self) {
        let Some(job) = &self.life.job else { return };
        for time in self.state.lost_backfills(job, self.period()) {
            let verdict = self.findings.at(time).map(|it| it.finding.verdict);
            if verdict == Some(Verdict::Disabled) || !self.timetable.has(time) {
                let finding = Finding::new(Verdict::Unknown, MAY_HAVE_RUN);
                self.findings.set((time, time), Some(1), finding);
            }
        }
    }

    /// Adds the verdicts of the regular runs that only the state still has.
    fn add_deleted_runs(&mut self, workflow: Option<&Workflow>) {
        for (range @ (time, _), count) in self.accounts.recalled.ranges() {
            let is_by_hand = workflow.is_some_and(|it| it.by_hand.contains(&time));
            let is_recorded = self.accounts.runs_for(time).iter().any(|it| it.is_regular_for(time));
            if is_recorded || (is_by_hand && !self.timetable.has(time)) {
                continue;
            }
            if let Some(verdict) = self.accounts.at(time).regular_verdict() {
                self.findings.set(range, count, Finding::new(verdict, DELETED));
            }
        }
    }

    /// Adds the verdicts of the regular runs that have records.
    fn add_regular_runs(&mut self, workflow: Option<&Workflow>) {
        for run in self.accounts.runs.iter().filter(|run| run.results.is_regular) {
            let (first, time) = (&run.records[0], run.records[0].time());
            // If the first attempt was deleted, the cause of the run is not known.
            let is_doubtful = first.trigger == Trigger::Retry
                || workflow.is_some_and(|it| it.by_hand.contains(&time));
            if is_doubtful && !self.timetable.has(time) {
                continue;
            }
            let mut finding = describe(run, self.options.late_after);
            if let Some((end, verdict)) = workflow.and_then(|it| it.delayed.get(&time))
                && finding.verdict.is_success()
                // The job may have got its parents since.
                && first.trigger != Trigger::Schedule
                && *end <= Some(first.claimed_at)
            {
                let what = if *verdict == Verdict::Late { "late" } else { "run again" };
                (finding.verdict, finding.reason) = (*verdict, format!("its root job was {what}"));
            }
            let (last, count) = first.span.map_or((time, 1), |span| (span.last, span.count));
            self.findings.set((time, last), Some(count), finding);
        }
    }

    /// Gives the times that have reruns the verdicts of their accounts.
    fn add_reruns(&mut self) {
        for time in self.accounts.rerun_times() {
            let Some(Piece { count, finding: regular, .. }) = self.findings.at(time) else {
                continue;
            };
            let is_backfilled =
                regular.verdict == Verdict::Unknown && self.accounts.backfilled(time).is_some();
            if is_backfilled {
                self.backfilled.insert(time);
            }
            let is_known = is_backfilled || *count == Some(1) || self.timetable.has(time);
            if !regular.verdict.is_success() && is_known {
                let mut reruns = self.accounts.runs_for(time);
                reruns.retain(|run| !run.is_regular_for(time));
                let finding = after_reruns(regular, &self.account(time, regular.verdict), &reruns);
                self.findings.set((time, time), Some(1), finding);
            }
        }
    }

    /// Marks the undone times before `from` as unknown, since their reruns may have been deleted.
    fn doubt_undone(&mut self, from: Wall) {
        let pieces = self.findings.pieces.range(..from).map(|(first, it)| (*first, it.clone()));
        for (first, Piece { last, count, finding }) in pieces.collect::<Vec<_>>() {
            let Finding { verdict, reason, .. } = &*finding;
            let is_recalled = || {
                let mut ranges = self.accounts.recalled.ranges();
                ranges.any(|((from, to), _)| from <= first && last <= to)
                    && !self.accounts.at(first).may_lack_reruns
            };
            let is_open = matches!(verdict, Verdict::Pending | Verdict::Unknown);
            if !verdict.is_success() && !is_open && !is_recalled() {
                let lack = "the history may have deleted a rerun: see history-rows-per-job";
                let reason = format!("{lack}; before it: {}: {reason}", verdict.as_str());
                let count = if last < from { count } else { None };
                self.findings.set(
                    (first, last.min(from - TICK)),
                    count,
                    Finding::new(Verdict::Unknown, reason),
                );
            }
        }
    }

    /// Marks the undone times that a lost cluster had still to run, or was running again, as
    /// unknown.
    pub(super) fn doubt_unfinished(&mut self) {
        use Verdict::{Cancelled, Failed, Missed, Skipped};
        let (state, life) = (self.state, self.life);
        let Some(job) = &life.job else { return };
        let records = |time: Wall| self.accounts.with_records(time, &Values::new());
        let is_active =
            |time: &Wall| !state.gaps().is_empty() && records(*time).has_rerun_in_doubt();
        let active = BTreeSet::from_iter(self.accounts.rerun_times().into_iter().filter(is_active));
        let unfinished = state.gaps_of(job).flat_map(|gap| gap.unfinished(&job.spec.name));
        for range in unfinished.chain(active.iter().map(|it| *it..=*it)) {
            let (from, to) = range.into_inner();
            let pieces = self.findings.pieces.range(..=to).rev().take_while(|it| it.1.last >= from);
            let pieces = Vec::from_iter(pieces.map(|(first, it)| (*first, it.clone())));
            for (first, Piece { last, count, finding }) in pieces {
                let Finding { verdict, reason, .. } = &*finding;
                let part = (first.max(from), last.min(to));
                if matches!(verdict, Failed | Cancelled | Missed | Skipped)
                    && ((from == to && active.contains(&from))
                        || state.may_have_run(job, &records(part.0)))
                {
                    let reason =
                        format!("{MAY_HAVE_RUN}; before it: {}: {reason}", verdict.as_str());
                    let count = if part == (first, last) { count } else { None };
                    self.findings.set(part, count, Finding::new(Verdict::Unknown, reason));
                }
            }
        }
    }

    /// Returns the account of a time. `unrecorded` is what else is known of its regular run.
    pub(super) fn account(&self, time: Wall, unrecorded: Verdict) -> Account {
        if self.backfilled.contains(&time)
            && let Some(account) = self.accounts.backfilled(time)
        {
            return account;
        }
        let mut account = self.accounts.at(time);
        account.unrecorded = unrecorded;
        account
    }

    /// Returns what follows from these verdicts of a first job for the jobs after it.
    pub(super) fn to_workflow(&self, records: &Records) -> Workflow {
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
                    delayed.insert(*first, (piece.finding.finished_at, *verdict));
                    continue;
                }
                Verdict::OnTime
                | Verdict::Failed
                | Verdict::Lost
                | Verdict::Cancelled
                | Verdict::Unknown => continue,
            };
            let finding = Finding::new(verdict, format!("its root job {name} {what}"));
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
                times.extend(self.state.open_of(job).map(|execution| execution.time()));
                open.extend(self.state.children_of(name));
            }
        }
        times
    }
}
