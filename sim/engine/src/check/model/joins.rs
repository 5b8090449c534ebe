//! The ends of its parents that one job of the reference model remembers: [`Join`].

use std::collections::{BTreeMap, BTreeSet};

use cronclave_core::id::{ExecutionId, JobName};
use cronclave_core::jobs::options::RunOn;
use cronclave_core::time::Wall;

/// The most decided runs that a job remembers.
const REMEMBERED_MAX: usize = 64;

/// One run for each of some first jobs.
pub(super) type Runs = BTreeMap<JobName, ExecutionId>;

/// The parents of a job, each with its first jobs.
pub(super) type Parents = Vec<(JobName, BTreeSet<JobName>)>;

/// How a parent has ended, in the order in which ends are named as the cause of a skip.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Ending {
    Failed,
    /// Skipped after a failure.
    Blocked,
    Succeeded,
    /// Skipped without a failure.
    LeftOut,
    /// Skipped without the end of a parent.
    GivenUp,
}

/// The end of a parent, with the time of its run and the runs from which it descends.
#[derive(Clone, Debug)]
pub(super) struct End {
    pub(super) job: JobName,
    pub(super) run: ExecutionId,
    pub(super) ending: Ending,
    pub(super) time: Wall,
    pub(super) runs: Runs,
}

/// The decision about a child. `cause` is the end that has led to it, with the time and the runs of
/// all parents, and with the ending that the child has if it is skipped.
#[derive(Debug)]
pub(super) struct Decision {
    pub(super) may_run: bool,
    pub(super) cause: End,
}

#[derive(Clone, Debug)]
struct Kept {
    /// Position in the order of arrival.
    number: u64,
    end: End,
    /// The runs of those first jobs that several parents have.
    runs: Runs,
    has_record: bool,
}

/// See the [module](self). Each list is in the order of arrival.
#[derive(Debug, Default)]
pub(super) struct Join {
    /// Ends that wait for the other parents with the same first job.
    open: Vec<Kept>,
    /// Ends that wait for parents with other first jobs.
    ready: Vec<Kept>,
    /// Ends of decided runs that can be repaired.
    used: Vec<Kept>,
    decided: Runs,
    /// All runs for which the job has a record, in the order of the decisions.
    with_record: Vec<ExecutionId>,
    arrivals: u64,
}

impl Join {
    pub(super) fn is_empty(&self) -> bool {
        self.open.len() + self.ready.len() + self.used.len() + self.decided.len() == 0
    }

    /// The cluster is upgraded. These runs, and older ones without a known id, count as decided.
    pub(super) fn begin(&mut self, runs: Runs) {
        runs.values().flat_map(|run| [*run, ExecutionId::default()]).for_each(|it| self.note(it));
        self.decided = runs;
    }

    fn remembers(&self, run: ExecutionId) -> bool {
        self.with_record.iter().rev().take(REMEMBERED_MAX).any(|it| *it == run)
    }

    fn note(&mut self, run: ExecutionId) {
        if !self.remembers(run) {
            self.with_record.push(run);
        }
    }

    /// A parent has ended.
    pub(super) fn add(&mut self, parents: &Parents, run_on: RunOn, end: &End) -> Option<Decision> {
        let mut runs = shared_runs(parents, end);
        if runs.is_empty() && end.ending >= Ending::LeftOut {
            return Some(decide(false, end, &[]));
        }
        for list in [&mut self.open, &mut self.used] {
            list.retain(|it| {
                it.end.job != end.job || !(it.runs.is_empty() || same(&it.runs, &runs))
            });
        }
        self.arrivals += 1;
        let has_record = runs.values().any(|run| self.remembers(*run));
        let own = Kept { number: self.arrivals, end: end.clone(), runs: runs.clone(), has_record };
        self.open.push(own.clone());
        let (family, mut set) = (family(parents, &end.job), vec![own]);
        let repairs = (run_on, end.ending) == (RunOn::Success, Ending::Succeeded);
        for parent in &family[1..] {
            let used = self.used.iter().filter(|it| repairs && it.end.ending == Ending::Succeeded);
            let has_run = |it: &End| matches!(it.ending, Ending::Failed | Ending::Succeeded);
            let is_any =
                |it: &Kept| it.runs.is_empty() && !(has_run(&it.end) && it.end.time < end.time);
            let fits = |it: &&Kept| runs.is_empty() || is_any(it) || same(&it.runs, &runs);
            let all = self.open.iter().chain(used).filter(|it| it.end.job == *parent);
            let found = all.filter(fits).max_by_key(|it| it.number)?.clone();
            raise(&mut runs, &found.runs);
            set.push(found);
        }
        let is_bad = |it: &&Kept| match run_on {
            RunOn::Success => it.end.ending != Ending::Succeeded,
            RunOn::Failure => it.end.ending > Ending::Blocked,
            RunOn::Completion => it.end.ending == Ending::GivenUp,
        };
        let bad = || set.iter().filter(is_bad).map(|it| &it.end);
        let none_ran = set.iter().all(|it| it.end.ending == Ending::LeftOut).then_some(end);
        let cause = bad().min_by_key(|it| it.ending.min(Ending::LeftOut)).or(none_ran);
        if cause.is_none()
            || bad().any(|it| matches!(it.ending, Ending::Failed | Ending::Succeeded))
        {
            self.ready.retain(|it| !family.contains(&it.end.job));
        }
        let skip = cause.map(|cause| decide(false, cause, &set));
        self.close(&family, set, &runs, skip.is_none());
        if skip.is_some() || self.ready.len() < parents.len() {
            return skip;
        }
        let all = std::mem::take(&mut self.ready);
        let has_failure = |runs: &Runs| {
            all.iter().any(|it| it.runs == *runs && it.end.ending != Ending::Succeeded)
        };
        self.used
            .extend(all.iter().filter(|it| !it.runs.is_empty() && has_failure(&it.runs)).cloned());
        Some(decide(true, end, &all))
    }

    /// The ends in `set`, of the parents in `family`, are decided.
    fn close(&mut self, family: &[JobName], set: Vec<Kept>, runs: &Runs, is_ready: bool) {
        raise(&mut self.decided, runs);
        runs.values().for_each(|run| self.note(*run));
        for list in [&mut self.open, &mut self.used] {
            list.retain(|it| set.iter().all(|other| other.number != it.number));
        }
        self.used.retain(|it| !family.contains(&it.end.job) || older(runs, &it.runs));
        let set = set.into_iter().map(|it| Kept { runs: runs.clone(), ..it });
        match is_ready {
            true => self.ready.extend(set),
            false => self.used.extend(set.filter(|_| !runs.is_empty())),
        }
    }

    /// `parent` will end once more for these runs.
    pub(super) fn reopen(&mut self, parent: &JobName, runs: &Runs) {
        let again = self.used.extract_if(.., |it| same(&it.runs, runs));
        self.open.extend(again.map(|it| Kept { has_record: true, ..it }));
        self.open.retain(|it| it.end.job != *parent || !same(&it.runs, runs));
        self.open.sort_by_key(|it| it.number);
    }

    pub(super) fn has_open(&self, parent: &JobName, runs: &Runs) -> bool {
        self.open.iter().any(|it| it.end.job == *parent && same(&it.runs, runs))
    }

    /// A run that counted as failed has succeeded.
    pub(super) fn amend(&mut self, run: ExecutionId) {
        for it in self.open.iter_mut().chain(&mut self.used).filter(|it| it.end.run == run) {
            it.end.ending = Ending::Succeeded;
        }
    }

    /// Returns whether the job may still be decided for this run of a first job.
    pub(super) fn waits_with(&self, run: ExecutionId) -> bool {
        self.open.iter().chain(&self.ready).any(|it| it.end.runs.values().any(|own| *own == run))
    }

    /// Returns the incomplete runs, without the newest unless `all`.
    pub(super) fn incomplete(&self, all: bool) -> BTreeSet<Runs> {
        let each = || self.open.iter().map(|it| &it.runs).filter(|runs| !runs.is_empty());
        let is_old = |runs: &Runs| each().chain([&self.decided]).any(|other| older(runs, other));
        each().filter(|runs| all || is_old(runs)).cloned().collect()
    }

    /// Returns the oldest run of a parent of which more than `max` wait.
    pub(super) fn beyond(&self, parents: &Parents, max: usize) -> Option<Runs> {
        let of = |parent: &JobName| -> Vec<&Runs> {
            self.open.iter().filter(|it| it.end.job == *parent).map(|it| &it.runs).collect()
        };
        let full = parents.iter().map(|(parent, _)| of(parent)).find(|runs| runs.len() > max)?;
        full.into_iter().filter(|runs| !runs.is_empty()).min().cloned()
    }

    /// The job does not wait for these runs any more.
    pub(super) fn give_up(&mut self, parents: &Parents, runs: &Runs) -> Option<Decision> {
        let set: Vec<Kept> = self.open.extract_if(.., |it| same(&it.runs, runs)).collect();
        let cause = set.iter().find(|it| !it.has_record)?.end.clone();
        let mut decision = decide(false, &cause, &set);
        decision.cause.ending = Ending::GivenUp;
        self.close(&family(parents, &cause.job), set, runs, false);
        Some(decision)
    }

    /// The parents, or their first jobs, have changed. Returns the ends that count once more.
    pub(super) fn rewire(&mut self, parents: &Parents, has_other_parents: bool) -> Vec<End> {
        self.decided.retain(|first, _| is_shared(parents, first));
        self.with_record.retain(|_| !self.decided.is_empty());
        for list in [&mut self.open, &mut self.ready, &mut self.used] {
            list.retain(|it| parents.iter().any(|(parent, _)| *parent == it.end.job));
            list.iter_mut().for_each(|it| it.runs = shared_runs(parents, &it.end));
        }
        self.ready.retain(|_| !has_other_parents);
        self.used.retain(|it| !it.runs.is_empty());
        self.open.drain(..).filter(|it| !it.has_record).map(|it| it.end).collect()
    }
}

fn decide(may_run: bool, cause: &End, set: &[Kept]) -> Decision {
    let ends = || set.iter().map(|it| &it.end).chain([cause]);
    let mut cause = cause.clone();
    for end in ends() {
        cause.time = cause.time.max(end.time);
        raise(&mut cause.runs, &end.runs);
    }
    cause.ending = if ends().any(|end| end.ending == Ending::GivenUp) {
        Ending::GivenUp
    } else if ends().any(|end| end.ending <= Ending::Blocked) {
        Ending::Blocked
    } else {
        Ending::LeftOut
    };
    Decision { may_run, cause }
}

/// Returns whether several parents have this first job.
pub(super) fn is_shared(parents: &Parents, first: &JobName) -> bool {
    parents.iter().filter(|(_, firsts)| firsts.contains(first)).count() > 1
}

fn shared_runs(parents: &Parents, end: &End) -> Runs {
    end.runs.clone().into_iter().filter(|(first, _)| is_shared(parents, first)).collect()
}

/// Returns `parent` and the parents that share a first job with it, also through others.
fn family(parents: &Parents, parent: &JobName) -> Vec<JobName> {
    let (mut family, mut next) = (vec![parent.clone()], 0);
    while let Some((_, own)) = parents.iter().find(|(name, _)| Some(name) == family.get(next)) {
        for (other, firsts) in parents {
            if !family.contains(other) && !own.is_disjoint(firsts) {
                family.push(other.clone());
            }
        }
        next += 1;
    }
    family
}

/// Returns whether both have a first job in common, and differ in none.
fn same(one: &Runs, other: &Runs) -> bool {
    one.keys().any(|job| other.contains_key(job)) && !older(one, other) && !older(other, one)
}

fn older(one: &Runs, other: &Runs) -> bool {
    one.iter().any(|(job, run)| Some(run) < other.get(job))
}

fn raise(runs: &mut Runs, others: &Runs) {
    for (job, run) in others {
        if runs.get(job) < Some(run) {
            runs.insert(job.clone(), *run);
        }
    }
}
