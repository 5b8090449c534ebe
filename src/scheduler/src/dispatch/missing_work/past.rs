//! The records of one job for a period, and of the jobs after it: [`Past`].

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use super::work::{Terms, Work};
use crate::dispatch::awaited_runs::last_unskipped;
use crate::dispatch::repeats::RepeatError;
use crate::dispatch::timing::Schedules;
use crate::history::query::{Page, Select};
use crate::id::{ExecutionId, JobName};
use crate::model::access::Role;
use crate::model::execution::{Execution, Outcome};
use crate::model::job::Job;
use crate::model::options::RunOn;
use crate::model::run_values::Values;
use crate::model::workflow_run::RepeatFrom;
use crate::state::State;
use crate::state::level::Level;
use crate::time::{TICK, Wall};
use crate::verdict::recorded::TimeRecords;
use crate::verdict::{Accounts, Verdict, may_have_effect};

/// Reads the history: call [`Past::read`] with the answer to each [`Past::next_query`].
#[derive(Debug)]
pub struct Past {
    pub(crate) state: State,
    pub(crate) job: Job,
    period: (Wall, Wall),
    /// The jobs that are still to be read, the next one last, and its last record so far.
    unread: Vec<JobName>,
    after: Option<ExecutionId>,
    /// The records of the job itself.
    pub pages: Vec<Page>,
    /// The jobs after it that have done work for each time.
    followed: BTreeMap<Wall, BTreeSet<JobName>>,
}

impl Past {
    /// Begins to read. `state` must not be newer than the history.
    pub fn new(state: &State, job: &Job, (from, to): (Wall, Wall)) -> Self {
        let before =
            job.spec.rules().depends_on_past.then(|| Schedules::default().before(state, job, from));
        let (period, unread) =
            ((before.flatten().unwrap_or(from), to), vec![job.spec.name.clone()]);
        let (after, pages, followed) = Default::default();
        Self { state: state.clone(), job: job.clone(), period, unread, after, pages, followed }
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
            self.add_followers(state.open_of(job));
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
        match self.unread.len() {
            1 => self.pages.push(page),
            _ => self.add_followers(page.rows.iter()),
        }
        self.unread.pop_if(|_| self.after.is_none());
    }

    fn add_followers<'a>(&mut self, records: impl Iterator<Item = &'a Arc<Execution>>) {
        for execution in records.filter(|it| may_have_effect(it) && !it.follows_variant()) {
            self.followed.entry(execution.time()).or_default().insert(execution.job.clone());
        }
    }

    /// Returns the jobs after this one that have done work for a time.
    pub fn followers(&self, time: Wall) -> Vec<JobName> {
        self.followed.get(&time).into_iter().flatten().cloned().collect()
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
    /// If a run for it has not ended, or not all of the work can run.
    pub fn of_time(
        &self,
        time: Wall,
        given: &Values,
        includes_lost: bool,
    ) -> Result<Option<Work>, RepeatError> {
        let all = self.job.spec.rules().params.of_run(given).map_err(RepeatError::Impossible)?;
        let mut named = all.clone();
        named.retain(|name, _| given.keys().any(|it| it.trim().eq_ignore_ascii_case(name)));
        self.of_records(&self.accounts(all).with_records(time, &named), includes_lost)
    }

    pub(crate) fn accounts(&self, params: Values) -> Accounts {
        Accounts::of(&self.pages, self.state.open_of(&self.job), params)
    }

    /// Returns whether the schedule has still to run a time that is due.
    pub(crate) fn is_late(&self, time: Wall) -> bool {
        self.job.late.spans.iter().any(|span| (span.first..=span.last).contains(&time))
    }

    pub(crate) fn of_records(
        &self,
        time: &TimeRecords,
        includes_lost: bool,
    ) -> Result<Option<Work>, RepeatError> {
        let account = &time.account;
        if account.verdict().is_success() {
            return Ok(None);
        }
        if account.verdict() == Verdict::Pending || self.is_late(account.time) {
            return Err(RepeatError::Active);
        }
        let terms = Terms { may_begin_anew: true, ..Terms::new(includes_lost) };
        let mut work = Work::of(&self.state, &self.job, time, &terms)?.complete()?;
        work.request().is_without_children = false;
        // The children of a run with other values have done other work.
        if account.is_uniform() {
            work.request().spared = self.followers(account.time);
        }
        Ok(Some(work))
    }

    /// Returns the work that the run of `execution` has left, as far as no later run has done it.
    ///
    /// # Errors
    /// If there is none, or a run for its time has not ended.
    pub fn of_run(&self, execution: &Arc<Execution>, terms: &Terms) -> Result<Work, RepeatError> {
        let (Self { state, job, pages, .. }, run) = (self, execution.group);
        let refuse = |why: &str| Err(RepeatError::Impossible(why.to_owned()));
        let insists = matches!(terms.from, RepeatFrom::Start | RepeatFrom::Step(_));
        let has_steps = execution.course.workflow.is_some();
        if !has_steps && (terms.from != RepeatFrom::Failures || execution.span.is_some()) {
            let (job, time) = (&execution.job, execution.time());
            return refuse(&format!(
                "no step has run in it: use cronclave job run {job} --for {time}"
            ));
        }
        let is_alone = has_steps && (insists || execution.outcome == Outcome::Succeeded);
        let open = state.open_of(job).filter(|it| !is_alone || it.group == run);
        let time = Accounts::since(
            run,
            if is_alone { &[] } else { pages },
            [execution].into_iter().chain(open),
        );
        let time = time
            .filter(|it| it.account.verdict() != Verdict::Pending)
            .ok_or(RepeatError::Active)?;
        if !is_alone && time.account.verdict().is_success() {
            return refuse("its work is done: to do it again, use cronclave job run --for");
        }
        if let Some(newer) = time.last_run().map(|it| it.id).filter(|it| has_steps && *it != run) {
            return refuse(&format!("run {newer} has taken its place: rerun that one"));
        }
        if !execution.is_for_now() {
            self.check_order(execution.time())?;
        }
        let mut work = Work::of(state, job, &time, terms)?;
        if has_steps && work.rest.round.is_none() {
            return refuse("the job has no steps now");
        }
        let accounts = self.accounts(time.account.params);
        let account = accounts.at(execution.time());
        // A time that was done before has run again on request, and so do its children.
        if !insists
            && (is_alone
                || execution.is_for_now()
                || (account.is_uniform() && !account.verdict().is_success()))
        {
            work.request().spared = self.followers(execution.time());
        }
        Ok(work)
    }
}
