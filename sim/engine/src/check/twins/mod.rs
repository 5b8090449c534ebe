//! Checkers that need no model, because they compare the product with a twin of itself.
//!
//! - `restored state`: a state that is loaded from a snapshot equals the one that has replayed the
//!   log. It gives the same answers and changes of the history for the entries that follow, and a
//!   new leader decides the same with it.
//! - `spare limits`: a limit or quota that is never reached changes nothing. The same waiting runs
//!   of the cluster start, and a job has the same [trial].
//! - `same job`: a job has the same trial as a workflow with one step, and in a team. All
//!   forms can be wrong alike, so none may give up for lack of a node while all nodes are there.

mod trial;

use std::collections::BTreeSet;
use std::mem::{Discriminant, discriminant};
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use cronclave_core::codec::encode;
use cronclave_core::dispatch::leader::{Leader, NodeView, Patience, Step};
use cronclave_core::history::change::Change;
use cronclave_core::id::{ExecutionId, LogIndex, SessionId, Term};
use cronclave_core::jobs::job::JobSpec;
use cronclave_core::jobs::nodes::{KnownNode, NodeLimits};
use cronclave_core::state::State;
use cronclave_core::state::command::{ClusterRule, Command, Stamped};
use cronclave_core::state::command_result::Applied;
use cronclave_core::state::level::Level;
use cronclave_core::time::{Mono, Now, Wall};

use self::trial::{Bench, Form, Trial};

use super::violations::{Count, Judge, Verdict, say};
use crate::check::exemptions::Exemption;
use crate::check::terms::{has_label, labels};
use crate::random::RandomStream;

/// A limit that no run reaches.
const SPARE: u32 = 1_000_000;

/// The answer to an entry, and its changes of the history.
type Effects = (Applied, Vec<Change>);

#[derive(Debug)]
pub(crate) struct Twins {
    restored: Count,
    spare_limits: Count,
    same_job: Count,
    /// The state that was loaded from the last snapshot, and the size of that snapshot.
    twin: (State, usize),
    /// The kinds of commands so far. A snapshot follows the first one of each.
    kinds: Vec<Discriminant<Command>>,
    /// The jobs that get a trial, each with its seed.
    trials: Vec<(Arc<JobSpec>, u64)>,
}

impl Twins {
    pub(crate) fn new() -> Self {
        Self {
            restored: Count::new("restored state"),
            spare_limits: Count::new("spare limits"),
            same_job: Count::new("same job"),
            twin: Default::default(),
            kinds: Vec::new(),
            trials: Vec::new(),
        }
    }

    /// The entry at `index` has had these effects on the `state` that replays the log.
    pub(crate) fn on_entry(
        &mut self,
        judge: &mut Judge,
        (index, entry): (LogIndex, &Stamped),
        (state, effects): (&State, &Effects),
    ) {
        // Any entry can be drawn, and the more a comparison costs, the rarer it is.
        let seed =
            RandomStream::new(index.0 << 32 ^ entry.stamp.as_micros().cast_unsigned(), "twins")
                .any();
        let one_in = |count: usize| seed.is_multiple_of(count as u64);
        let its = self.twin.0.apply(index, entry);
        self.compare(judge, index, "the answer or the history", effects, &its);
        let kind = Some(discriminant(&entry.command)).filter(|kind| !self.kinds.contains(kind));
        self.kinds.extend(kind);
        if kind.is_some() || one_in(16 + self.twin.1 / 256) {
            self.restore(judge, index, state);
        }
        if one_in(4 + state.open_count()) {
            self.add_limit(judge, state, seed);
        }
        if let Applied::Put { job, .. } = &effects.0
            && state.level() >= Level::TEAMS
            && one_in(2 << self.trials.len())
        {
            self.trials.push((Arc::clone(&job.spec), seed));
        }
    }

    /// Replaces the twin by one from a snapshot of `state`, and compares both with it.
    fn restore(&mut self, judge: &mut Judge, index: LogIndex, state: &State) {
        let mut bytes = Vec::new();
        let written = state.write_pieces(&mut |it| std::io::Write::write_all(&mut bytes, it));
        let loaded = written.and_then(|()| State::read_pieces(&mut &bytes[..]));
        let loaded = loaded.unwrap_or_else(|error| panic!("snapshot of entry {index}: {error}"));
        let (old, _) = std::mem::replace(&mut self.twin, (loaded.clone(), bytes.len()));

        let soon = state.last_stamp() + Duration::from_secs(2);
        for twin in [old, loaded] {
            self.compare(judge, index, "the state", state, &twin);
            // Equality leaves out the timetable during a pass, which a snapshot may speed up.
            let [one, other] = [state, &twin].map(|it| decide(&it.after_pass(), soon));
            self.compare(judge, index, "the decision of a new leader", &one, &other);
        }
    }

    fn compare<T>(&mut self, judge: &mut Judge, index: LogIndex, what: &str, one: &T, twin: &T)
    where
        T: PartialEq + std::fmt::Debug,
    {
        self.restored.check(judge, one == twin, || {
            let [one, twin] = [one, twin].map(|it| format!("{it:?}"));
            let same = one.chars().zip(twin.chars()).take_while(|(a, b)| a == b).count();
            let around = |it: &str| String::from_iter(it.chars().skip(same.max(80) - 80).take(160));
            let (one, twin) = (around(&one), around(&twin));
            format!(
                "at entry {index}, {what} has `{one}` by the log, but `{twin}` after a snapshot"
            )
        });
    }

    /// Gives a label of a waiting run a spare limit, and compares which runs start.
    fn add_limit(&mut self, judge: &mut Judge, state: &State, seed: u64) {
        let jobs: Vec<_> = state.waiting().filter_map(|run| state.job_of(run)).collect();
        let all = jobs.iter().flat_map(|job| labels(&job.spec));
        let free = all.filter(|label| state.limits().max_of(label).is_none());
        let Some(label) = free.min_by_key(|label| RandomStream::new(seed, label).hash()) else {
            return;
        };
        // Below level 10, a retry whose run counts toward one limit passes all others.
        let retries = state.waiting().filter(|it| it.is_retry() && state.level() < Level(10));
        let is_old =
            retries.filter_map(|it| state.job_of(it)).any(|job| has_label(&job.spec, &label));
        let (mut twin, now) = (state.clone(), state.last_stamp());
        apply(&mut twin, now, limit(&label, SPARE));
        let [without, with] = [state, &twin].map(|it| {
            let placed = decide(it, now).placements.into_iter();
            let mut placed: Vec<ExecutionId> = placed.map(|it| it.execution).collect();
            placed.sort();
            placed
        });
        self.spare_limits.check(
            judge,
            without == with || Exemption::OlderLevel.allows(is_old),
            || {
                let index = say(state.applied());
                format!(
                    "after entry {index}, {without:?} start; with a limit for {label}, {with:?}"
                )
            },
        );
    }

    /// Drops the trials that are in `tried`, and adds the others to it.
    pub(crate) fn keep_new_trials(&mut self, tried: &mut BTreeSet<(u64, Bytes)>) {
        self.trials.retain(|(spec, seed)| tried.insert((*seed, encode(spec))));
    }

    /// Runs `count` trials of each job. They come when all else is checked, because they lift the
    /// plan's small limits: a workflow has more records than a plain job, and would reach them
    /// first. A greater count only adds trials, so a run repeats any failure of a smaller one.
    pub(crate) fn on_end(&mut self, judge: &mut Judge, count: u32) {
        #[cfg(feature = "planted-faults")]
        cronclave_core::planted::stress::apply(&Default::default(), 0);
        for (spec, seed) in std::mem::take(&mut self.trials) {
            (0..u64::from(count)).for_each(|it| self.try_job(judge, &spec, seed.wrapping_add(it)));
        }
    }

    fn try_job(&mut self, judge: &mut Judge, spec: &JobSpec, seed: u64) {
        let trial = Trial::new(spec, seed);
        let Bench {
            facts: plain,
            given_up,
            is_paused_at_claim,
            is_cancelled_at_start,
            stuck_at,
            ..
        } = trial.run(Form::Plain);
        if let Some(at) = stuck_at {
            let text = || format!("after {at:?}, the leader writes entries without end: {trial}");
            self.same_job.check(judge, false, text);
            return;
        }
        self.same_job.check(judge, given_up.is_empty(), || {
            format!("{given_up:?} run out of node_wait while all nodes are there: {trial}")
        });
        for form in [Form::Workflow, Form::InTeam, Form::SpareLimits] {
            if form == Form::Workflow && (is_paused_at_claim || is_cancelled_at_start) {
                continue;
            }
            let is_limit = form == Form::SpareLimits;
            let count = if is_limit { &mut self.spare_limits } else { &mut self.same_job };
            count.check(judge, plain == trial.run(form).facts, || {
                let trial = trial.shrunk(form);
                let (plain, twin) = (trial.run(Form::Plain).facts, trial.run(form).facts);
                let [own, its] = [(&plain, &twin), (&twin, &plain)]
                    .map(|(one, other)| Vec::from_iter(one.difference(other).take(2)));
                format!("only the plain job has {own:?}, and only {form:?} has {its:?}: {trial}")
            });
        }
    }

    pub(crate) fn verdicts(&self, judge: &Judge) -> [Verdict; 3] {
        [&self.restored, &self.spare_limits, &self.same_job].map(|count| count.verdict(judge))
    }
}

fn limit(label: &str, max: u32) -> Command {
    Command::Rule(ClusterRule::Limit { label: label.to_owned(), max: Some(max) })
}

/// Applies a command as the next entry.
fn apply(state: &mut State, stamp: Wall, command: Command) -> Effects {
    let index = LogIndex(state.applied().map_or(1, |last| last.0 + 1));
    state.apply(index, &Stamped { stamp, id: None, command, by: None })
}

/// Returns the nodes of a state, as a leader sees them that reaches all.
fn nodes_of(state: &State) -> Vec<NodeView> {
    let view = |node: &KnownNode| NodeView {
        id: node.profile.id,
        name: node.profile.name.clone(),
        tags: node.profile.tags.clone(),
        session: Some(SessionId(1)),
        disk_full: false,
        stopping: false,
        level: Level::KNOWN,
        audience: node.profile.audience(state.teams()),
        limits: NodeLimits::new(node, node.profile.id),
    };
    state.known_nodes().map(|node| view(node)).collect()
}

/// Returns the clocks of a server that has been up for long.
fn clocks(wall: Wall) -> Now {
    Now { mono: Mono::ZERO + wall.saturating_since(Wall::EPOCH), wall }
}

fn new_leader(at: Wall) -> Leader {
    let patience = Patience { lost_after: Duration::from_secs(8), ..Patience::default() };
    Leader::new(Term(1), clocks(at), Mono::ZERO, patience, 0)
}

/// Returns the first decisions of a new leader.
fn decide(state: &State, at: Wall) -> Step {
    new_leader(at).step(clocks(at), state, &nodes_of(state))
}
