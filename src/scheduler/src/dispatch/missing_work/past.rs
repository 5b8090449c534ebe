//! The records of one job for a period, and of the jobs after it: [`Past`].

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use super::check::Repetition;
use super::children_in_doubt::ChildrenInDoubt;
use super::cleared_children::{ClearedChildren, TrimmedChildren};
use super::followed::Followed;
use super::hidden_children::HiddenChildren;
use super::other_defaults::may_have_defaults;
use super::recorded_times::{FormerTimes, ZONES_APART, had_other_schedule};
use super::rivals::Rerun;
use super::terms::Terms;
use super::work::Work;
use crate::dispatch::awaited_runs::last_unskipped;
use crate::dispatch::repeats::RepeatError;
use crate::dispatch::timing::Schedules;
use crate::history::query::{Page, Select};
use crate::id::{ExecutionId, JobName};
use crate::model::access::Role;
use crate::model::execution::{Execution, Outcome, Trigger};
use crate::model::job::Job;
use crate::model::options::RunOn;
use crate::model::run_values::Values;
use crate::model::workflow_run::RepeatFrom;
use crate::state::State;
use crate::state::level::Level;
use crate::time::{TICK, Wall};
use crate::verdict::recalled::Recalled;
use crate::verdict::recorded::{TimeRecords, is_called, recorded_results};
use crate::verdict::{Account, Accounts, Verdict, may_have_effect};

/// Reads the history: call [`Past::read`] with the answer to each [`Past::next_query`].
#[derive(Debug)]
pub struct Past {
    pub(crate) state: State,
    pub(crate) job: Job,
    #[doc(hidden)]
    pub period: (Wall, Wall),
    /// The jobs that are still to be read, the next one last, and its last record so far.
    unread: Vec<JobName>,
    after: Option<ExecutionId>,
    /// The records of the job itself.
    pub pages: Vec<Page>,
    /// The work of the jobs after it.
    pub(super) followed: Followed,
    /// The jobs after it that were skipped, each with the time.
    skipped: BTreeSet<(Wall, JobName)>,
    /// The jobs after it that are read, each with the times for which it has a record.
    pub(super) recorded: BTreeMap<JobName, BTreeSet<Wall>>,
    /// The work of the jobs after it that the client cannot see.
    #[doc(hidden)]
    pub hidden: HiddenChildren,
    /// The jobs after it whose history was deleted, or has begun later.
    #[doc(hidden)]
    pub cleared: ClearedChildren,
    /// The jobs after it that may lack records because of the limits of the history.
    pub(super) trimmed: TrimmedChildren,
    /// The times that a lost cluster had still to run for the jobs after it.
    in_doubt: ChildrenInDoubt,
}

impl Past {
    /// Begins to read a period, and the times around it whose runs may have done its work. `state`
    /// must not be newer than the history.
    pub fn new(state: &State, job: &Job, (from, to): (Wall, Wall)) -> Self {
        let all = state.with_descendants([&job.spec.name].into_iter());
        let mut all = all.iter().filter_map(|it| state.job(it)).map(|it| &**it).chain([job]);
        let is_changed = all.any(|it| had_other_schedule(state, it, (from, to)));
        let margin = if is_changed { ZONES_APART } else { Duration::ZERO };
        let (mut schedules, from, to) = (Schedules::default(), from - margin, to + margin);
        let from = schedules.before(state, job, from).unwrap_or(from);
        let to = schedules.unbounded(state, job).and_then(|next| next(to)).unwrap_or(to);
        let (period, unread) = ((from, to), vec![job.spec.name.clone()]);
        let (after, pages, followed, skipped, hidden, cleared, trimmed) = Default::default();
        let (state, job) = (state.clone(), job.clone());
        Self {
            state,
            job,
            period,
            unread,
            after,
            pages,
            followed,
            skipped,
            recorded: BTreeMap::new(),
            hidden,
            cleared,
            trimmed,
            in_doubt: ChildrenInDoubt::default(),
        }
    }

    /// Also reads the jobs after this one that `role` can see. A handler follows each failure.
    pub fn with_children(mut self, role: &Role) -> Self {
        let state = self.state.clone();
        let all = state.with_descendants([&self.job.spec.name].into_iter());
        let all = all
            .iter()
            .skip(1)
            .filter(|it| !state.hides(role, it) && state.level() >= Level::MISSING_WORK);
        for job in
            all.filter_map(|it| state.job(it)).filter(|it| it.spec.rules().run_on != RunOn::Failure)
        {
            self.unread.push(job.spec.name.clone());
            self.recorded.entry(job.spec.name.clone()).or_default();
            self.in_doubt.add_job(&state, job);
            self.add_followers(state.open_of(job));
            self.followed.add_recalled(&state, job);
        }
        self
    }

    /// Returns the next query of the execution history, or `None` if all is read.
    pub fn next_query(&self) -> Option<(JobName, Select)> {
        let (from, to) = self.period;
        Some((self.unread.last()?.clone(), Select::Scheduled { from, to, after: self.after }))
    }

    /// Takes the answer to the last query.
    pub fn read(&mut self, page: Page) {
        self.after = page.scan.next;
        if let [_, .., child] = &self.unread[..] {
            self.trimmed.add(child, page.scan);
        }
        match self.unread.len() {
            1 => self.pages.push(page),
            _ => self.add_followers(page.rows.iter()),
        }
        self.unread.pop_if(|_| self.after.is_none());
    }

    fn add_followers<'a>(&mut self, records: impl Iterator<Item = &'a Arc<Execution>>) {
        for execution in records.filter(|it| !it.follows_variant()) {
            self.in_doubt.add_record(execution);
            if execution.outcome == Outcome::Skipped {
                self.skipped.insert((execution.time(), execution.job.clone()));
            }
            if let Some(times) = self.recorded.get_mut(&execution.job) {
                times.insert(execution.time());
            }
            self.followed.add(execution);
        }
    }

    /// Returns the jobs after this one that have done work for a time.
    pub fn followers(&self, time: Wall) -> Vec<JobName> {
        let seen = self.followed.at(time).chain(self.in_doubt.former_days.done_at(time));
        BTreeSet::from_iter(seen.chain(self.hidden.at(time))).into_iter().cloned().collect()
    }

    /// Returns the jobs after this one that do not follow a run of its missing work. Those that a
    /// lost cluster may have run follow only with the consent for lost work.
    pub(crate) fn spared(&self, time: Wall, terms: &Terms) -> Vec<JobName> {
        let mut jobs = BTreeSet::from_iter(self.followers(time));
        if !terms.includes_lost {
            jobs.extend(self.in_doubt.at(time).chain(self.hidden.in_doubt.at(time)).cloned());
        }
        let mut spared = Vec::from_iter(jobs);
        // The jobs after a child that is being repaired will follow that run.
        let is_repair =
            |it: &Arc<Execution>| it.is_rerun() && it.time() == time && it.caller().is_none();
        let jobs = spared.iter().filter_map(|it| self.state.job(it));
        let active = jobs.filter(|job| self.state.open_of(job).any(is_repair));
        let mut later = self.state.with_descendants(active.map(|job| &job.spec.name));
        later.retain(|name| {
            let job = self.state.job(name);
            !spared.contains(name) && job.is_some_and(|it| it.spec.rules().run_on != RunOn::Failure)
        });
        spared.extend(later);
        spared
    }

    /// Returns whether damage may have destroyed records of a time, also those of child jobs.
    #[doc(hidden)]
    pub fn may_be_damaged(&self, time: Wall) -> bool {
        self.accounts(Values::new()).with_records(time, &Values::new()).may_be_damaged(&self.job)
    }

    /// Returns whether a job after this one was skipped for a time, and has done no work for it.
    pub(crate) fn is_blocked(&self, child: &JobName, time: Wall) -> bool {
        self.skipped.contains(&(time, child.clone())) && !self.followers(time).contains(child)
    }

    /// Checks that `depends_on_past` lets a time run. The leader decides when it is to start.
    ///
    /// # Errors
    /// If the time before it has ended without a success.
    pub fn check_order(&self, time: Wall) -> Result<(), RepeatError> {
        let Self { state, job, pages, period, .. } = self;
        let last = job
            .spec
            .rules()
            .depends_on_past
            .then(|| last_unskipped(state, job, pages, (period.0, time - TICK), true));
        match last.flatten().filter(|it| !it.verdict.is_success() && it.verdict != Verdict::Pending)
        {
            None => Ok(()),
            Some(it) => {
                let why = it.describe(state, job);
                Err(RepeatError::Impossible(format!(
                    "depends_on_past: its {why}; rerun that first"
                )))
            }
        }
    }

    /// Returns the missing work of a time with the `given` parameters; `None` if it is done.
    ///
    /// # Errors
    /// If a run for it has not ended, several calls can be meant, or not all of the work can run.
    pub fn of_time(
        &self,
        time: Wall,
        given: &Values,
        terms: &Terms,
    ) -> Result<Option<Work>, RepeatError> {
        let (accounts, named) = self.accounts_with(given)?;
        let former = FormerTimes::of(self, &accounts);
        self.of_records(&self.meant_records(&accounts, time, &named)?, (&former, &named), terms)
    }

    /// Returns the parameters of a time if a lost cluster may have run it, and it has no record.
    pub(crate) fn unrecorded_doubt(&self, time: Wall) -> Option<Values> {
        let (accounts, named) = self.accounts_with(&Values::new()).ok()?;
        let time = accounts.with_records(time, &named);
        let may_have_run = self.state.may_have_run(&self.job, &time)
            || FormerTimes::of(self, &accounts).may_have_run(&time);
        (time.records.is_empty() && may_have_run).then_some(time.account.params)
    }

    /// Returns the parameters of a time if a run for it has failed, and none has made up for that.
    pub(crate) fn failure_at(&self, time: Wall) -> Option<Values> {
        let (accounts, named) = self.accounts_with(&Values::new()).ok()?;
        let meant = self.meant_records(&accounts, time, &named);
        let account = meant.map_or_else(|_| accounts.at(time), |it| it.account);
        let is_over = !account.verdict().is_success() && account.verdict() != Verdict::Pending;
        (is_over && account.has_failure()).then_some(account.params)
    }

    /// Returns the results of its parent that the job has had for a time, if a record has some.
    pub fn inputs_at(&self, time: Wall) -> Option<Values> {
        self.accounts(Values::new()).with_records(time, &Values::new()).inputs()
    }

    /// Returns the time zone that a whole run for a time needs to keep its date, or an empty text.
    #[doc(hidden)]
    pub fn kept_zone(&self, time: Wall) -> String {
        let time = self.accounts(Values::new()).with_records(time, &Values::new());
        Work::whole(&self.state, &self.job, &time, &Terms::new(true)).rest.request.zone
    }

    /// Returns the results that the job gives its children for a time, if a record has its success.
    pub fn results_at(&self, time: Wall) -> Option<Values> {
        let time = self.accounts_with(&Values::new()).ok()?.0.with_records(time, &Values::new());
        recorded_results(&time.account, &time.records)
    }

    /// Returns a run with all work of a time, and with all its child jobs.
    ///
    /// # Errors
    /// If the terms do not include lost work, and some of that is lost or can still get lost. The
    /// latter is [`RepeatError::Active`].
    pub fn whole(&self, time: Wall, given: &Values, terms: &Terms) -> Result<Work, RepeatError> {
        let (accounts, named) = self.accounts_with(given)?;
        let former = FormerTimes::of(self, &accounts);
        let mut work = self.whole_of(&accounts.with_records(time, &named), &former, terms)?;
        self.warn_of_joins(&mut work, time);
        Ok(work)
    }

    pub(crate) fn whole_of(
        &self,
        time: &TimeRecords,
        former: &FormerTimes,
        terms: &Terms,
    ) -> Result<Work, RepeatError> {
        let mut work = Work::whole(&self.state, &self.job, time, terms);
        if former.may_have_run(time) {
            work.doubt(terms);
        }
        let work = work.complete()?;
        // The history can be newer than the state.
        let is_pending = time.account.verdict() == Verdict::Pending;
        let time = time.account.time;
        self.check_lost_children(time, terms)?;
        // An active run can lose its work after this check.
        let is_active = is_pending
            || self.state.is_at_work(&self.job, time)
            || self.is_late(time)
            || self.has_active_child(time);
        if is_active && !terms.includes_lost { Err(RepeatError::Active) } else { Ok(work) }
    }

    /// Returns whether a job after this one is active for a time.
    fn has_active_child(&self, time: Wall) -> bool {
        let mut jobs = self.followed.at(time).filter_map(|it| self.state.job(it));
        self.hidden.is_at_work(time) || jobs.any(|job| self.state.is_at_work(job, time))
    }

    /// Checks that no lost job would follow a run that spares none of its children.
    fn check_lost_children(&self, time: Wall, terms: &Terms) -> Result<(), RepeatError> {
        if terms.includes_lost {
            return Ok(());
        }
        match self.followed.lost_at(time).chain(self.in_doubt.at(time)).next() {
            Some(job) => {
                Err(RepeatError::Impossible(format!("its child job {job}: {}", Work::LOST)))
            }
            None if self.hidden.has_lost(time)
                || self.hidden.in_doubt.at(time).next().is_some() =>
            {
                let child = "a child job that is hidden from your role";
                Err(RepeatError::Impossible(format!("{child}: {}", Work::LOST)))
            }
            None => Ok(()),
        }
    }

    /// Returns the accounts for a run with the `given` parameters, and those that were named.
    fn accounts_with(&self, given: &Values) -> Result<(Accounts, Values), RepeatError> {
        let all = self.job.spec.rules().params.of_run(given).map_err(RepeatError::Impossible)?;
        let mut named = all.clone();
        named.retain(|name, _| given.keys().any(|it| it.trim().eq_ignore_ascii_case(name)));
        Ok((self.accounts(all), named))
    }

    pub(crate) fn accounts(&self, params: Values) -> Accounts {
        let Self { state, job, pages, .. } = self;
        Accounts::of(pages, state.open_of(job), params).with(state.recalled(job))
    }

    /// Returns whether the schedule has still to run a time that is due.
    pub(crate) fn is_late(&self, time: Wall) -> bool {
        self.job.late.spans.iter().any(|span| (span.first..=span.last).contains(&time))
    }

    pub(crate) fn of_records(
        &self,
        time: &TimeRecords,
        (former, named): (&FormerTimes, &Values),
        terms: &Terms,
    ) -> Result<Option<Work>, RepeatError> {
        let account = &time.account;
        if account.verdict().is_success() {
            return Ok(None);
        }
        if account.verdict() == Verdict::Pending || self.is_late(account.time) {
            return Err(RepeatError::Active);
        }
        let terms = Terms { may_begin_anew: true, ..terms.clone() };
        let mut work = Work::of(&self.state, &self.job, time, &terms)?;
        if former.may_have_run(time) {
            work.doubt(&terms);
        }
        work.check_damage(&self.job, time, &terms);
        if !time.records.is_empty() {
            work.check_own_day((&self.state, &self.job), time, &terms);
        }
        let overlap = time.records.is_empty().then(|| former.overlap(self, account.time)).flatten();
        for unclear in overlap.into_iter().chain(self.by_deleted_history(time)) {
            work.add_repeat(unclear, &terms);
        }
        if !self.is_for_call(time) {
            work.check_other_defaults(&self.job, time, named, &terms);
        }
        work.request().is_without_children = false;
        // The children of a run with other values have done other work.
        let is_usual = !has_other_work(account, time.records.iter()) || self.is_for_call(time);
        if account.is_uniform() || account.was_due() || (is_usual && named.is_empty()) {
            work.request().spared = self.spared(account.time, &terms);
            let at = (account.time, account.recalled_regular_run());
            self.check_cleared(&mut work, at, time.records.iter(), &terms);
        }
        self.warn_of_joins(&mut work, account.time);
        work.complete().map(Some)
    }

    /// Returns the repetition if the job's own history was deleted after a time had come, and
    /// neither the schedule nor a run of its own has taken up that time since. A call does not say
    /// what the schedule has done.
    pub(crate) fn by_deleted_history(&self, time: &TimeRecords) -> Option<Repetition> {
        let TimeRecords { account, records, .. } = time;
        let has_taken_up = |it: &Execution| {
            let has_begun = it.node.is_some() || it.course.workflow.is_some();
            let is_own = !is_called(it) || self.is_for_call(time);
            it.trigger == Trigger::Schedule || (has_begun && is_own && account.counts(it))
        };
        let is_known =
            account.recalled_regular_run().is_some() || records.iter().any(|it| has_taken_up(it));
        let reason = "the job may have run, because its history was deleted since";
        (!is_known && self.state.cleared_at(&self.job.spec.name) >= Some(account.time))
            .then(|| Repetition::of_run(reason.to_owned()))
    }

    /// Checks that a record can be rerun in this way, and was not deleted after it was read.
    fn check_record(&self, execution: &Execution, terms: &Terms) -> Result<(), RepeatError> {
        let (job, time) = (&execution.job, execution.time());
        let mut kept =
            self.pages.iter().flat_map(|it| &it.rows).chain(self.state.open_of(&self.job));
        if self.state.is_cleared_after(job, execution.id.claim)
            && kept.all(|it| it.run() != execution.run())
        {
            return Err(RepeatError::Changed);
        }
        let needs_steps = terms.from != RepeatFrom::Failures || execution.span.is_some();
        if needs_steps && execution.course.workflow.is_none() {
            let why = format!("no step has run in it: use cronclave job run {job} --for {time}");
            return Err(RepeatError::Impossible(why));
        }
        Ok(())
    }

    /// Checks the rerun of a skipped or missed run against all runs for its time. Nobody has
    /// decided yet that it may repeat what an earlier one has done.
    fn check_earlier_runs(&self, work: &mut Work, time: &TimeRecords, terms: &Terms) {
        if time.account.verdict().is_success() {
            return work.add_repeat(Repetition::of_run("its time is done".to_owned()), terms);
        }
        if time.account.last_run().is_some() {
            work.check(&self.state, &self.job, time, terms);
        }
        work.check_own_day((&self.state, &self.job), time, terms);
        work.check_other_defaults(&self.job, time, &Values::new(), terms);
        self.by_deleted_history(time).into_iter().for_each(|it| work.add_repeat(it, terms));
    }

    /// Returns the work that the run of `execution` has left, as far as no later run has done it.
    ///
    /// # Errors
    /// If there is none, or a run for its time has not ended.
    pub fn of_run(&self, execution: &Arc<Execution>, terms: &Terms) -> Result<Work, RepeatError> {
        let (Self { state, job, pages, .. }, run) = (self, execution.group);
        let refuse = |why: &str| Err(RepeatError::Impossible(why.to_owned()));
        let insists = terms.insists();
        let has_steps = execution.course.workflow.is_some();
        self.check_record(execution, terms)?;
        let is_alone = has_steps && insists;
        // A successful workflow can have work left: its steps with `may_fail`, and new steps.
        let has_succeeded = has_steps && execution.outcome == Outcome::Succeeded;
        let open = state.open_of(job).filter(|it| !is_alone || it.group == run);
        let time = Accounts::since(
            run,
            if is_alone { &[] } else { pages },
            [execution].into_iter().chain(open),
            if is_alone { Recalled::default() } else { state.recalled(job) },
        );
        let time = time
            .filter(|it| it.account.verdict() != Verdict::Pending)
            .ok_or(RepeatError::Active)?;
        let is_active = |it: &Arc<Execution>| it.outcome.is_open() && time.account.counts(it);
        if has_succeeded && time.records.iter().any(is_active) {
            return Err(RepeatError::Active);
        }
        if !is_alone && !has_succeeded && time.account.verdict().is_success() {
            return refuse("its work is done: to do it again, use cronclave job run --for");
        }
        if let Some(newer) = time.last_run().map(|it| it.id).filter(|it| has_steps && *it != run) {
            return refuse(&format!("run {newer} has taken its place: rerun that one"));
        }
        if !execution.is_for_now() {
            self.check_order(execution.time())?;
        }
        let mut work = Work::of(state, job, &time, terms)?;
        work.rest.request.called_for = execution.called_for();
        if has_steps && work.rest.round.is_none() {
            return refuse("the job has no steps now");
        }
        let accounts = self.accounts(time.account.params.clone());
        let mut all = accounts.with_records(execution.time(), &Values::new());
        work.check_rivals(job, Rerun { run: execution, planned: &time, all: &all }, terms)?;
        if !insists {
            let has_begun = time.account.last_run().is_some();
            if !has_begun && !execution.is_for_now() && all.account.counts(execution) {
                self.check_earlier_runs(&mut work, &all, terms);
            }
            all.records.push(Arc::clone(execution));
            work.check_damage(job, &all, terms);
        }
        self.choose_children(&mut work, (execution, has_succeeded), (&accounts, &all), terms)?;
        if !execution.is_for_now() {
            self.warn_of_joins(&mut work, execution.time());
        }
        Ok(work)
    }

    /// Decides which children follow the rerun of `execution`. `all` has the runs for its time.
    fn choose_children(
        &self,
        work: &mut Work,
        (execution, has_succeeded): (&Arc<Execution>, bool),
        (accounts, all): (&Accounts, &TimeRecords),
        terms: &Terms,
    ) -> Result<(), RepeatError> {
        let (account, time) = (&all.account, execution.time());
        if terms.insists() {
            let has_children = !work.request().is_without_children && !execution.is_for_now();
            if has_children && !terms.includes_lost && self.has_active_child(time) {
                return Err(RepeatError::Active);
            }
            return self.check_lost_children(time, terms);
        }
        let runs = accounts.runs_for(time);
        let records = runs.iter().flat_map(|it| &it.records).chain([execution]);
        let sets_values = account.was_due() || !has_other_work(account, records.clone());
        let is_usual = account.is_uniform() || (sets_values && account.counts(execution));
        // A time that was done before has run again on request, and so do its children.
        if has_succeeded
            || work.request().adds_work
            || execution.is_for_now()
            || (is_usual && !account.verdict().is_success())
        {
            work.request().spared = self.spared(time, terms);
            self.check_cleared(work, (time, account.recalled_regular_run()), records, terms);
            return Ok(());
        }
        if !sets_values
            && !account.verdict().is_success()
            && !work.request().is_without_children
            && may_have_defaults(&self.job, all, execution)
            && !self.followers(time).is_empty()
        {
            let reason = "a child job has run, and the record cannot tell after which defaults";
            work.add_repeat(Repetition::of_run(reason.to_owned()), terms);
        }
        self.check_lost_children(time, terms)
    }
}

/// Returns whether a run with other values than those of an account may have done work.
fn has_other_work<'a>(
    account: &Account,
    mut records: impl Iterator<Item = &'a Arc<Execution>>,
) -> bool {
    records.any(|it| !account.counts(it) && may_have_effect(it))
}
