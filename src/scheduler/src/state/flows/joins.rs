//! The decision about a child job from the ends of its parents: [`Join`].
//!
//! Parents are *related* if they descend from the same first job. Their ends are combined only if
//! they descend from the same run of it, and are judged when all of them are there. Other parents
//! are *independent*: for each of them, or for each set of related ones, the last end counts that
//! was as `run_on` requires. The child starts when it has such an end of every parent.
//!
//! The end of a rerun for an old time changes nothing of that. It is combined only with ends of
//! independent parents for exactly the same time.
//!
//! **Invariants**
//! - Each parent has at most one end that is [`Stage::Ready`], one that is [`Stage::Aside`], and
//!   between log entries at most [`OPEN_RUNS_MAX`] that are [`Stage::Open`].
//! - Ends that are [`Stage::Used`] are dropped when a newer run is decided.

use std::collections::BTreeSet;
use std::sync::Arc;

use serde::{Deserialize, Serialize};

use crate::id::{ExecutionId, JobName};
use crate::model::lineage::{Lineage, Origins, Purpose, Rename};
use crate::model::options::RunOn;
use crate::planted::stress::{Limit, limit};
use crate::state::reasons::Reason;
use crate::time::Wall;

/// The most runs of one parent that wait for the other parents of a job: more than four hours of a
/// workflow that begins every minute.
pub(crate) const OPEN_RUNS_MAX: usize = 256;

/// The most runs of first jobs of which a job remembers that it has a record for them. A late end
/// for a run that it has forgotten adds a further record of a skip.
pub(crate) const RECORDED_RUNS_MAX: usize = 64;

/// How a job has ended in one run of its workflow.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum Ending {
    Succeeded,
    Failed,
    PartiallyFailed,
    /// The run got no node in time.
    Missed,
    /// The run was cancelled before it got a node.
    Cancelled,
    /// The run was skipped after a failure of this job.
    Blocked(JobName),
    /// The run was skipped, and no job before it has failed.
    LeftOut,
    /// The run was skipped without the end of one of its parents. No job after it runs.
    GivenUp,
}

/// The end of a parent.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct End {
    pub(crate) job: JobName,
    /// The first execution of the run, or the record of a skipped one.
    pub(crate) run: ExecutionId,
    pub(crate) ending: Ending,
    pub(crate) lineage: Arc<Lineage>,
    /// Whether a lost cluster may have run the child after it. That ends when the child gets a
    /// record. Never set below level 12.
    #[serde(default, rename = "is_in_doubt@2")]
    pub(crate) is_in_doubt: bool,
}

impl End {
    pub(crate) fn new(
        job: JobName,
        run: ExecutionId,
        ending: Ending,
        lineage: Arc<Lineage>,
    ) -> Self {
        Self { job, run, ending, lineage, is_in_doubt: false }
    }

    /// Returns the job that has failed: this one, or one before it.
    fn failure(&self) -> Option<&JobName> {
        match &self.ending {
            Ending::Failed | Ending::PartiallyFailed | Ending::Missed | Ending::Cancelled => {
                Some(&self.job)
            }
            Ending::Blocked(job) => Some(job),
            Ending::Succeeded | Ending::LeftOut | Ending::GivenUp => None,
        }
    }

    fn is_skip(&self) -> bool {
        matches!(self.ending, Ending::Blocked(_) | Ending::LeftOut | Ending::GivenUp)
    }

    /// Returns whether this end alone keeps a child from running.
    fn prevents(&self, run_on: RunOn) -> bool {
        match run_on {
            RunOn::Success => self.ending != Ending::Succeeded,
            RunOn::Failure => self.failure().is_none(),
            RunOn::Completion => self.ending == Ending::GivenUp,
        }
    }

    /// Returns the reason for a child that is skipped because of this end.
    fn reason(&self, run_on: RunOn) -> String {
        let what = match &self.ending {
            Ending::Succeeded => "ended as success",
            Ending::Failed => "ended as failed",
            Ending::PartiallyFailed => "ended as partially_failed",
            Ending::Missed => "was missed",
            Ending::Cancelled => "was cancelled",
            Ending::Blocked(job) => &format!("was skipped after a failure of {job}"),
            Ending::LeftOut | Ending::GivenUp => {
                return format!("its parent {} was skipped", self.job);
            }
        };
        Reason::Parent { job: &self.job, ending: what, run_on }.to_string()
    }
}

/// The decision about one run of a child.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Decision {
    /// Why the child is skipped; `None` if its parents allow it to run.
    pub(crate) refusal: Option<String>,
    /// The run of the parent that has caused the decision.
    pub(crate) after: ExecutionId,
    pub(crate) lineage: Arc<Lineage>,
    /// How the child ends if it is skipped, for whatever reason.
    pub(crate) if_skipped: Ending,
    /// The run of a parent whose end is in doubt.
    pub(crate) in_doubt: Option<ExecutionId>,
}

impl Decision {
    fn new(ends: &[&End], cause: &End, refusal: Option<String>) -> Self {
        let mut lineage = Arc::clone(&cause.lineage);
        for end in ends.iter().filter(|end| end.lineage != cause.lineage) {
            let lineage = Arc::make_mut(&mut lineage);
            lineage.time = lineage.time.max(end.lineage.time);
            lineage.is_variant |= end.lineage.is_variant;
            lineage.purpose = lineage.purpose.max(end.lineage.purpose);
            add_newer(&mut lineage.origins, &end.lineage.origins);
        }
        if ends.iter().any(|end| !end.lineage.spared.is_empty()) {
            let for_time = ends.iter().filter(|end| end.lineage.time == lineage.time);
            let spared = BTreeSet::from_iter(for_time.flat_map(|end| &end.lineage.spared));
            Arc::make_mut(&mut lineage).spared = spared.into_iter().cloned().collect();
        }
        // Each of these parents has failed before, and left the child a record for its own time.
        let repairs =
            ends.iter().map(|end| &end.lineage).filter(|it| it.purpose == Purpose::Repair);
        let times = repairs.flat_map(|it| it.also_for.iter().copied().chain([it.time]));
        let times: BTreeSet<Wall> = times.filter(|time| *time != lineage.time).collect();
        if !times.is_empty() {
            Arc::make_mut(&mut lineage).also_for = times.into_iter().collect();
        }
        let if_skipped = match ends.iter().find_map(|end| end.failure()) {
            _ if ends.iter().any(|end| end.ending == Ending::GivenUp) => Ending::GivenUp,
            Some(job) => Ending::Blocked(job.clone()),
            None => Ending::LeftOut,
        };
        let in_doubt = ends.iter().find(|end| end.is_in_doubt).map(|end| end.run);
        Self { refusal, after: cause.run, lineage, if_skipped, in_doubt }
    }
}

/// The parents of a job, each with its first jobs.
#[derive(Debug)]
pub(crate) struct Parents {
    all: Vec<(JobName, Arc<[JobName]>)>,
    /// The first jobs that several parents have.
    shared: BTreeSet<JobName>,
}

impl Parents {
    pub(crate) fn new(all: Vec<(JobName, Arc<[JobName]>)>) -> Self {
        let mut seen = BTreeSet::new();
        let firsts = all.iter().flat_map(|(_, firsts)| firsts.iter());
        let shared = firsts.filter(|first| !seen.insert(*first)).cloned().collect();
        Self { all, shared }
    }

    /// Returns the first jobs that several parents have.
    pub(crate) fn shared(&self) -> &BTreeSet<JobName> {
        &self.shared
    }

    /// Returns `parent` and the parents that are related to it, also through others. Each of them
    /// shares a first job with an earlier one.
    fn related<'a>(&'a self, parent: &JobName) -> Vec<&'a JobName> {
        let (mut found, mut rest): (Vec<_>, Vec<_>) =
            self.all.iter().partition(|it| it.0 == *parent);
        let mut next = 0;
        while let Some((_, firsts)) = found.get(next).copied() {
            next += 1;
            let shared: Vec<_> = firsts.iter().filter(|it| self.shared.contains(*it)).collect();
            found.extend(rest.extract_if(.., |(_, others)| {
                shared.iter().any(|first| others.binary_search(first).is_ok())
            }));
        }
        found.into_iter().map(|(name, _)| name).collect()
    }

    fn key_of(&self, end: &End) -> Origins {
        let origins = end.lineage.origins.iter().filter(|(first, _)| self.shared.contains(*first));
        origins.map(|(first, run)| (first.clone(), *run)).collect()
    }
}

/// The use that a child still has for the end of a parent.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
enum Stage {
    /// The end waits for the related parents.
    Open,
    /// It and the related ends allow the child to run, which waits for independent parents.
    Ready,
    /// Its run is decided, but not all parents have succeeded in it. It is kept for a repair.
    Used,
    /// As [`Stage::Ready`], but of a rerun for an old time.
    Aside,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
struct Held {
    end: End,
    /// The runs of the shared first jobs. Empty for an independent parent, and for a parent that
    /// was skipped because of another first job: that end fits any run. Also empty if the first
    /// jobs have changed since.
    key: Origins,
    stage: Stage,
    /// Whether the child has already decided this run, so that it needs no record if the other
    /// parents do not end.
    is_repeat: bool,
}

/// The ends of its parents that a job remembers, oldest first.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Join {
    ends: Vec<Held>,
    /// The newest decided run of each shared first job.
    decided: Origins,
    /// The last [`RECORDED_RUNS_MAX`] decided runs of shared first jobs, in the order of their
    /// decisions. Runs overlap, so an older run than these may still be undecided.
    #[serde(default, rename = "recorded@2")]
    recorded: Vec<ExecutionId>,
}

impl Join {
    /// Returns a join for which these runs need no record, nor older ones that have no known id.
    pub(crate) fn after(decided: Origins) -> Self {
        let mut join = Self::default();
        join.record(decided.values().flat_map(|run| [*run, ExecutionId::default()]));
        Self { decided, ..join }
    }

    /// Remembers that these runs are decided.
    fn record(&mut self, runs: impl Iterator<Item = ExecutionId>) {
        for run in runs {
            if !self.recorded.contains(&run) {
                self.recorded.drain(..self.recorded.len().saturating_sub(RECORDED_RUNS_MAX - 1));
                self.recorded.push(run);
            }
        }
    }

    /// Renames a parent, or a job before the parents.
    pub(super) fn rename(&mut self, rename: Rename<'_>) {
        rename.origins(&mut self.decided);
        for Held { end, key, .. } in &mut self.ends {
            rename.name(&mut end.job);
            rename.lineage(&mut end.lineage);
            rename.origins(key);
            if let Ending::Blocked(job) = &mut end.ending {
                rename.name(job);
            }
        }
    }

    /// Changes the jobs that the ends of reruns spare.
    pub(crate) fn edit_spared(&mut self, edit: &dyn Fn(Wall, &mut Vec<JobName>)) {
        let lineages = self.ends.iter_mut().map(|held| &mut held.end.lineage);
        for lineage in lineages.filter(|it| it.purpose.is_rerun()).map(Arc::make_mut) {
            edit(lineage.time, &mut lineage.spared);
        }
    }

    /// Notes that a lost cluster may have got the ends for which the others wait.
    pub(crate) fn doubt_open(&mut self) {
        for held in self.ends.iter_mut().filter(|held| held.stage == Stage::Open) {
            held.end.is_in_doubt = true;
        }
    }

    /// Returns whether it holds the end of a rerun.
    pub(crate) fn has_rerun(&self) -> bool {
        self.ends.iter().any(|held| held.end.lineage.purpose.is_rerun())
    }

    pub(super) fn is_empty(&self) -> bool {
        self.ends.is_empty() && self.decided.is_empty()
    }

    /// Takes the end of a parent. Returns the decision if that was the last one needed for it.
    pub(crate) fn add(&mut self, parents: &Parents, run_on: RunOn, end: End) -> Option<Decision> {
        let (related, key) = (parents.related(&end.job), parents.key_of(&end));
        if key.is_empty() && end.is_skip() && end.failure().is_none() {
            return Some(Decision::new(&[&end], &end, Some(end.reason(run_on))));
        }
        let is_replaced = |held: &Held| {
            held.end.job == end.job
                && matches!(held.stage, Stage::Open | Stage::Used)
                && (held.key.is_empty() || is_same_run(&held.key, &key))
        };
        let is_repeat = key.values().any(|run| self.recorded.contains(run));
        self.ends.retain(|held| !is_replaced(held));
        let repairs = run_on == RunOn::Success && end.ending == Ending::Succeeded;
        self.ends.push(Held { end: end.clone(), key, stage: Stage::Open, is_repeat });
        let (chosen, key) = self.complete(&related, repairs)?;
        let ends: Vec<&End> = chosen.iter().map(|at| &self.ends[*at].end).collect();
        let preventing = || ends.iter().copied().filter(|end| end.prevents(run_on));
        let none_ran = ends.iter().all(|end| end.ending == Ending::LeftOut);
        let cause = preventing().min_by_key(|end| (end.failure().is_none(), end.is_skip()));
        let skip = cause
            .or(none_ran.then_some(&end))
            .map(|cause| Decision::new(&ends, cause, Some(cause.reason(run_on))));
        // A parent that was skipped has not run, so its earlier run still counts.
        let ends_ready = skip.is_none() || preventing().any(|end| !end.is_skip());
        let stage = match skip {
            Some(_) => Stage::Used,
            None if self.is_old(&chosen) => Stage::Aside,
            None => Stage::Ready,
        };
        self.settle(&related, (&chosen, &key), stage, ends_ready);
        skip.or_else(|| self.start(parents, &end))
    }

    /// Returns whether the ends at these positions are those of a rerun that repairs nothing.
    fn is_old(&self, chosen: &[usize]) -> bool {
        chosen.iter().map(|at| self.ends[*at].end.lineage.purpose).max() == Some(Purpose::Rerun)
    }

    /// Finds ends of the other related parents for the newest end. Returns the positions of all,
    /// and the runs from which they descend.
    fn complete(&self, related: &[&JobName], repairs: bool) -> Option<(Vec<usize>, Origins)> {
        let (newest, mut chosen) = (self.ends.last()?, vec![self.ends.len() - 1]);
        let (mut key, time) = (newest.key.clone(), newest.end.lineage.time);
        for parent in related.iter().skip(1) {
            let counts = |held: &Held| match held.stage {
                Stage::Open => true,
                Stage::Used => repairs && held.end.ending == Ending::Succeeded,
                Stage::Ready | Stage::Aside => false,
            };
            // A parent that has run under another first job counts for no later run of this one.
            let is_any = |Held { end, key, .. }: &Held| {
                key.is_empty() && (end.is_skip() || end.lineage.time >= time)
            };
            let fits = |held: &Held| key.is_empty() || is_any(held) || is_same_run(&key, &held.key);
            let is_it = |held: &Held| held.end.job == **parent && counts(held) && fits(held);
            let at = self.ends.iter().rposition(is_it)?;
            add_newer(&mut key, &self.ends[at].key);
            chosen.push(at);
        }
        Some((chosen, key))
    }

    /// Moves the chosen ends of one run to `stage`, and drops the ends that they replace.
    fn settle(
        &mut self,
        related: &[&JobName],
        (chosen, key): (&[usize], &Origins),
        stage: Stage,
        ends_ready: bool,
    ) {
        add_newer(&mut self.decided, key);
        self.record(key.values().copied());
        let (mut positions, is_old) = (0.., self.is_old(chosen));
        self.ends.retain_mut(|held| {
            if positions.next().is_some_and(|at| chosen.contains(&at)) {
                (held.stage, held.key) = (stage, key.clone());
                held.end.is_in_doubt &= stage != Stage::Used;
                return stage != Stage::Used || !key.is_empty();
            }
            match held.stage {
                _ if !related.contains(&&held.end.job) => true,
                Stage::Open => true,
                Stage::Ready => is_old || !ends_ready,
                Stage::Aside => !ends_ready,
                Stage::Used if is_old && held.end.lineage.purpose != Purpose::Rerun => true,
                Stage::Used => is_older(key, &held.key),
            }
        });
    }

    /// Returns the decision to run if all parents are ready. `last` is the end that came last.
    fn start(&mut self, parents: &Parents, last: &End) -> Option<Decision> {
        let is_ready = |held: &Held| held.stage == Stage::Ready;
        let is_for_time = |held: &Held| {
            matches!(held.stage, Stage::Ready | Stage::Aside)
                && held.end.lineage.time == last.lineage.time
        };
        // Related parents are matched by their run, and can have other times.
        let are_related = || parents.related(&last.job).len() == parents.all.len();
        if !self.ends.iter().any(|held| held.stage == Stage::Aside) {
            self.start_with(parents, last, is_ready)
        } else if are_related() {
            self.start_with(parents, last, |held| held.stage == Stage::Aside)
        } else {
            self.start_with(parents, last, is_ready)
                .or_else(|| self.start_with(parents, last, is_for_time))
        }
    }

    /// Returns the decision to run if each parent has an end that `counts`, and uses these up.
    fn start_with(
        &mut self,
        parents: &Parents,
        last: &End,
        counts: impl Fn(&Held) -> bool,
    ) -> Option<Decision> {
        let ready = || self.ends.iter().filter(|held| counts(held));
        let ends: Vec<&End> = ready().map(|held| &held.end).collect();
        if ends.iter().map(|end| &end.job).collect::<BTreeSet<_>>().len() < parents.all.len() {
            return None;
        }
        let decision = Decision::new(&ends, last, None);
        let bad = ready().filter(|it| it.end.ending != Ending::Succeeded && !it.key.is_empty());
        let bad: Vec<Origins> = bad.map(|held| held.key.clone()).collect();
        self.ends.retain(|held| !counts(held) || bad.contains(&held.key));
        for held in self.ends.iter_mut().filter(|held| counts(held)) {
            (held.stage, held.end.is_in_doubt) = (Stage::Used, false);
        }
        Some(decision)
    }
}

/// Queries.
impl Join {
    /// Returns the run for `time` that waits for parents, or else the oldest one: its time, and the
    /// parents whose ends it lacks.
    pub(crate) fn awaited(
        &self,
        parents: &Parents,
        time: Option<Wall>,
    ) -> Option<(Wall, Vec<JobName>)> {
        let waits = |held: &&Held| {
            let own = held.end.lineage.time;
            let is_first_try = held.stage == Stage::Open && !held.is_repeat;
            (is_first_try || held.stage == Stage::Ready)
                && own != Wall::EPOCH
                && time.is_none_or(|time| time == own)
        };
        let run = self.ends.iter().find(waits)?;
        let related = parents.related(&run.end.job);
        let has_ended = |parent: &JobName| match run.stage {
            Stage::Open if related.contains(&parent) => self.has_open(parent, &run.key),
            Stage::Open | Stage::Ready | Stage::Used | Stage::Aside => {
                self.ends.iter().any(|held| held.stage == Stage::Ready && held.end.job == *parent)
            }
        };
        let others = parents.all.iter().map(|(name, _)| name).filter(|name| **name != run.end.job);
        Some((run.end.lineage.time, others.filter(|name| !has_ended(name)).cloned().collect()))
    }
}

/// Runs that are repeated.
impl Join {
    /// Notes that `parent` will end once more for the run `origins`: the child waits for it again.
    pub(super) fn reopen(&mut self, parent: &JobName, origins: &Origins) {
        let is_of_run = |held: &Held| held.stage != Stage::Ready && is_same_run(&held.key, origins);
        self.ends.retain(|held| !(is_of_run(held) && held.end.job == *parent));
        for held in self.ends.iter_mut().filter(|it| it.stage == Stage::Used && is_of_run(it)) {
            (held.stage, held.is_repeat) = (Stage::Open, true);
        }
    }

    /// Drops the ends of these parents for these times, after which a rerun has started the child.
    pub(crate) fn use_up(&mut self, parents: &[(JobName, Wall)]) {
        let is_used =
            |end: &End| parents.iter().any(|it| (&it.0, it.1) == (&end.job, end.lineage.time));
        self.ends.retain(|held| !is_used(&held.end));
    }

    /// Returns whether an end of `parent` for the run `origins` waits for related parents.
    pub(super) fn has_open(&self, parent: &JobName, origins: &Origins) -> bool {
        self.open().any(|held| held.end.job == *parent && is_same_run(&held.key, origins))
    }

    /// Returns whether a further end of another parent can be matched with that of `parent` from
    /// the `run` of the job `first`.
    pub(crate) fn holds(
        &self,
        parent: &JobName,
        (first, run): (&JobName, ExecutionId),
        run_on: RunOn,
    ) -> bool {
        let counts =
            |stage| stage == Stage::Open || (stage, run_on) == (Stage::Used, RunOn::Success);
        let mut ends = self.ends.iter().filter(|it| it.end.job == *parent && counts(it.stage));
        ends.any(|it| it.key.get(first) == Some(&run))
    }

    /// Notes that a run of a parent that had counted as failed has succeeded.
    pub(crate) fn amend(&mut self, run: ExecutionId) {
        for held in self.ends.iter_mut().filter(|it| it.end.run == run && it.stage != Stage::Ready)
        {
            held.end.ending = Ending::Succeeded;
        }
    }
}

/// Runs that cannot be completed.
impl Join {
    fn open(&self) -> impl Iterator<Item = &Held> {
        self.ends.iter().filter(|held| held.stage == Stage::Open)
    }

    /// Returns the runs of first jobs for which the child may still be decided.
    pub(crate) fn pending(&self) -> impl Iterator<Item = ExecutionId> {
        let pending =
            self.ends.iter().filter(|held| matches!(held.stage, Stage::Open | Stage::Ready));
        pending.flat_map(|held| held.end.lineage.origins.values().copied())
    }

    /// Returns the runs that wait for a parent although a newer one has arrived; with `all`, the
    /// newest one too.
    pub(crate) fn overtaken(&self, all: bool) -> Vec<Origins> {
        let mut newest = self.decided.clone();
        self.open().for_each(|held| add_newer(&mut newest, &held.key));
        let keys = self.open().map(|held| &held.key).filter(|key| !key.is_empty());
        let keys: BTreeSet<&Origins> = keys.filter(|key| all || is_older(key, &newest)).collect();
        keys.into_iter().cloned().collect()
    }

    /// Returns the oldest run of a parent of which more than [`OPEN_RUNS_MAX`] wait.
    pub(crate) fn surplus(&self, parents: &Parents) -> Option<Origins> {
        let most = limit(Limit::JoinRuns, OPEN_RUNS_MAX);
        if self.ends.len() <= most {
            return None;
        }
        parents.all.iter().find_map(|(parent, _)| {
            let of_parent = || self.open().filter(|held| held.end.job == *parent);
            let oldest = of_parent().map(|held| &held.key).filter(|key| !key.is_empty()).min();
            oldest.filter(|_| of_parent().count() > most).cloned()
        })
    }

    /// Stops waiting for the run `key`. Returns the decision to skip it, unless it has a record.
    /// `reason` gets a parent that has not ended.
    pub(crate) fn give_up(
        &mut self,
        parents: &Parents,
        key: &Origins,
        reason: impl FnOnce(&JobName) -> String,
    ) -> Option<Decision> {
        let is_of_run = |held: &Held| held.stage == Stage::Open && is_same_run(&held.key, key);
        let Some(cause) = self.ends.iter().find(|held| is_of_run(held) && !held.is_repeat) else {
            self.ends.retain(|held| !is_of_run(held));
            return None;
        };
        let chosen: Vec<usize> =
            (0..self.ends.len()).filter(|at| is_of_run(&self.ends[*at])).collect();
        let ends: Vec<&End> = chosen.iter().map(|at| &self.ends[*at].end).collect();
        let related = parents.related(&cause.end.job);
        let missing = related.iter().find(|parent| ends.iter().all(|end| end.job != ***parent));
        let reason = reason(missing.copied().unwrap_or(&cause.end.job));
        let decision = Decision::new(&ends, &cause.end, Some(reason));
        self.settle(&related, (&chosen, key), Stage::Used, false);
        Some(Decision { if_skipped: Ending::GivenUp, ..decision })
    }

    /// Adapts to changed parents, or to parents with other first jobs. Returns the ends of runs
    /// that are not decided, which have to be added again.
    pub(crate) fn rewire(&mut self, parents: &Parents, has_other_parents: bool) -> Vec<End> {
        self.decided.retain(|first, _| parents.shared.contains(first));
        if self.decided.is_empty() {
            self.recorded.clear();
        }
        let mut again = Vec::new();
        self.ends.retain_mut(|held| {
            held.key = parents.key_of(&held.end);
            match held.stage {
                _ if parents.all.iter().all(|(parent, _)| *parent != held.end.job) => false,
                Stage::Ready => !has_other_parents,
                Stage::Aside => false,
                Stage::Used => !held.key.is_empty(),
                Stage::Open => {
                    again.extend((!held.is_repeat).then(|| held.end.clone()));
                    false
                }
            }
        });
        again
    }
}

/// Returns whether both have a first job in common, and the same run for each of those.
fn is_same_run(one: &Origins, other: &Origins) -> bool {
    let mut common = one.iter().filter_map(|(job, run)| Some(other.get(job)? == run)).peekable();
    common.peek().is_some() && common.all(|is_same| is_same)
}

/// Returns whether `other` has a newer run of one of the first jobs of `one`.
fn is_older(one: &Origins, other: &Origins) -> bool {
    one.iter().any(|(job, run)| other.get(job).is_some_and(|other| run < other))
}

fn add_newer(origins: &mut Origins, more: &Origins) {
    for (job, run) in more {
        let known = origins.entry(job.clone()).or_insert(*run);
        *known = (*known).max(*run);
    }
}
