//! Property tests with random sequences of commands.

use std::collections::{BTreeMap, BTreeSet};

use proptest::prelude::*;

use super::*;
use crate::codec;

const NAMES: [&str; 3] = ["foo", "foobar", "b"];

/// A step of a test. It becomes a command when its turn comes, from what the state holds then.
#[derive(Clone, Debug)]
enum Step {
    Wait(u8),
    Put {
        job: usize,
        variant: u8,
    },
    Delete {
        job: usize,
    },
    Toggle {
        job: usize,
        stale: bool,
    },
    /// Claims everything that is due, and repeats the last claim.
    ClaimDue {
        nodes: u8,
        repeat: bool,
    },
    Run {
        job: usize,
        nodes: u8,
    },
    Start {
        pick: usize,
    },
    Finish {
        pick: usize,
        end: u8,
    },
    /// Reports a result for an execution that has already ended.
    FinishAgain {
        pick: usize,
        end: u8,
    },
    /// Repeats the last command with the same id.
    Repeat,
    /// Sets the clock forward or back.
    SetClock {
        by: i8,
    },
}

fn steps() -> impl Strategy<Value = Vec<Step>> {
    let job = 0..NAMES.len();
    let step = prop_oneof![
        3 => (1..25_u8).prop_map(Step::Wait),
        2 => (job.clone(), 0..16_u8).prop_map(|(job, variant)| Step::Put { job, variant }),
        1 => job.clone().prop_map(|job| Step::Delete { job }),
        1 => (job.clone(), any::<bool>()).prop_map(|(job, stale)| Step::Toggle { job, stale }),
        4 => (0..3_u8, any::<bool>()).prop_map(|(nodes, repeat)| Step::ClaimDue { nodes, repeat }),
        1 => (job, 0..3_u8).prop_map(|(job, nodes)| Step::Run { job, nodes }),
        2 => any::<usize>().prop_map(|pick| Step::Start { pick }),
        4 => (any::<usize>(), 0..3_u8).prop_map(|(pick, end)| Step::Finish { pick, end }),
        1 => (any::<usize>(), 0..3_u8).prop_map(|(pick, end)| Step::FinishAgain { pick, end }),
        1 => Just(Step::Repeat),
        1 => any::<i8>().prop_map(|by| Step::SetClock { by }),
    ];
    prop::collection::vec(step, 1..120)
}

fn end(end: u8) -> Outcome {
    [Outcome::Succeeded, Outcome::Failed, Outcome::Lost][usize::from(end % 3)]
}

fn targets(nodes: u8) -> Vec<Target> {
    (0..nodes).map(|n| target(&format!("n{n}"))).collect()
}

/// The bench, with the data that the state is checked against.
#[derive(Default)]
struct Model {
    bench: Bench,
    seq: u64,
    last_claims: Vec<Claim>,
    /// Every recorded result of an execution whose job existed: when the job was created, and the
    /// outcome.
    ends: BTreeMap<ExecutionId, (LogIndex, Outcome)>,
    /// Every scheduled time that has a record, and whether it was missed.
    instants: BTreeMap<(LogIndex, Wall), bool>,
}

impl Model {
    fn command(&self, step: &Step) -> Option<Command> {
        let state = &self.bench.state;
        let now = self.bench.now;
        let pick = |pick: usize, of: Vec<ExecutionId>| of.get(pick % of.len().max(1)).copied();
        let open = || state.open().map(|execution| execution.id).collect::<Vec<_>>();
        match *step {
            Step::Wait(_) | Step::Repeat => None,
            Step::Put { job, variant } => {
                let spec = JobSpec {
                    retries: u32::from(variant % 2),
                    disabled: variant == 7,
                    ephemeral: variant == 8,
                    schedule: format!("*/{} * * * * *", 5 + variant / 10),
                    concurrency: [Concurrency::Allow, Concurrency::Forbid]
                        [usize::from(variant % 3 == 0)],
                    ..spec(NAMES[job])
                };
                let anchor = state.anchor_for(&spec, now);
                let next = Some(secs(now.as_secs() + 5));
                let timing = Timing { anchor, next };
                Some(Command::PutJob { spec: Arc::new(spec), timing })
            }
            Step::Delete { job } => Some(Command::DeleteJob { name: name(NAMES[job]) }),
            Step::Toggle { job, stale } => {
                let revision = state.job(&name(NAMES[job]))?.revision;
                let revision = Revision(revision.0 - u64::from(stale));
                let next = Some(secs(now.as_secs() + 5));
                Some(Command::ToggleJob { name: name(NAMES[job]), revision, next })
            }
            Step::ClaimDue { nodes, repeat } => {
                let again = self.last_claims.iter().filter(|_| repeat).cloned();
                Some(Command::Claim(self.due(nodes).into_iter().chain(again).collect()))
            }
            Step::Run { job, nodes } => {
                state.job(&name(NAMES[job]))?;
                let plan = Plan::Run(targets(nodes));
                Some(Command::Claim(vec![self.bench.claim_of(NAMES[job], Trigger::Manual, plan)]))
            }
            Step::Start { pick: n } => {
                let execution = pick(n, open())?;
                Some(Command::Started { execution, at: now })
            }
            Step::Finish { pick: n, end: e } => {
                let execution = pick(n, open())?;
                Some(Command::Finished { execution, result: result(end(e)) })
            }
            Step::SetClock { by } => {
                Some(Command::SetClock { to: secs((now.as_secs() + i64::from(by)).max(0)) })
            }
            Step::FinishAgain { pick: n, end: e } => {
                let execution = pick(n, self.ends.keys().copied().collect())?;
                Some(Command::Finished { execution, result: result(end(e)) })
            }
        }
    }

    fn due(&self, nodes: u8) -> Vec<Claim> {
        let due = self.bench.state.due_until(self.bench.now);
        due.map(|(_, job)| {
            let plan = Plan::Run(targets(nodes));
            self.bench.claim_of(job.as_str(), Trigger::Schedule, plan)
        })
        .collect()
    }

    fn take(&mut self, step: &Step) {
        match step {
            Step::Wait(seconds) => {
                let now = self.bench.now.as_secs() + i64::from(*seconds);
                self.bench.at(now);
            }
            Step::Repeat => self.repeat(),
            Step::Put { .. }
            | Step::Delete { .. }
            | Step::Toggle { .. }
            | Step::ClaimDue { .. }
            | Step::Run { .. }
            | Step::Start { .. }
            | Step::Finish { .. }
            | Step::FinishAgain { .. }
            | Step::SetClock { .. } => {
                if let Some(command) = self.command(step) {
                    self.run(command);
                }
            }
        }
    }

    fn run(&mut self, command: Command) {
        self.seq += 1;
        let id = CommandId { node: NodeId(1), boot: Boot(1), seq: self.seq };
        let (before, history) = (self.bench.state.clone(), self.bench.history.clone());
        if let Command::Claim(claims) = &command {
            self.last_claims.clone_from(claims);
        }
        let mut known = None;
        if let Command::Finished { execution, .. } = &command {
            known = self.bench.find(*execution).cloned();
        }
        let applied = self.bench.run_as(Some(id), command.clone());
        if let (Command::Finished { result, .. }, Applied::Finished { .. }, Some(execution)) =
            (&command, applied, known)
        {
            let job = before.job(&execution.job).filter(|job| job.created == execution.job_created);
            let awaits = execution.outcome.is_open() || execution.outcome == Outcome::Lost;
            assert_eq!(before.awaits_end(execution.id), awaits, "{execution:?}");
            if job.is_some() && awaits {
                self.ends.insert(execution.id, (execution.job_created, result.outcome));
            }
        }
        if let Command::SetClock { to } = &command {
            self.on_clock_set(*to);
        }
        if let Command::PutJob { spec, .. } = &command {
            self.on_put(&before, spec);
        }
        self.check_claims(&before, &history);
        self.check_cursors(&before);
        self.check_rows(&before, &history);
    }

    /// Allows missed scheduled times to run when their time comes again.
    fn on_clock_set(&mut self, to: Wall) {
        self.bench.now = to;
        self.instants.retain(|_, is_missed| !*is_missed);
    }

    /// Forgets the scheduled times of a job whose schedule has changed.
    fn on_put(&mut self, before: &State, spec: &JobSpec) {
        if let Some(old) = before.job(&spec.name)
            && !old.spec.has_schedule_of(spec)
        {
            self.instants.retain(|(job, _), _| *job != old.created);
        }
    }

    /// Checks that every execution that has ended since `before` has a record, if its job exists,
    /// and that a record changes only if it was lost.
    fn check_rows(&self, before: &State, history: &History) {
        let (state, rows) = (&self.bench.state, &self.bench.history.0);
        for execution in
            before.open().filter(|execution| state.open_execution(execution.id).is_none())
        {
            let job = state.job(&execution.job).filter(|job| job.created == execution.job_created);
            assert_eq!(rows.contains_key(&execution.id), job.is_some(), "{execution:?}");
        }
        for (id, execution) in &history.0 {
            let is_kept = rows.get(id).is_none_or(|after| after == execution);
            assert!(is_kept || execution.outcome == Outcome::Lost, "{execution:?}");
            assert!(rows.contains_key(id) || !has_job_of(state, execution), "{execution:?}");
        }
    }

    /// Checks that no scheduled time is decided by two log entries, and notes the new ones.
    fn check_claims(&mut self, before: &State, history: &History) {
        let rows = self.bench.state.open().chain(self.bench.history.0.values());
        let is_new =
            |id: ExecutionId| before.open_execution(id).is_none() && !history.0.contains_key(&id);
        let fresh =
            rows.filter(|execution| execution.trigger == Trigger::Schedule && is_new(execution.id));
        let missed = |execution: &Execution| execution.outcome == Outcome::Missed;
        let fresh: BTreeMap<_, _> = fresh
            .map(|execution| ((execution.job_created, execution.due), missed(execution)))
            .collect();
        for (instant, is_missed) in fresh {
            let again = self.instants.insert(instant, is_missed);
            assert_eq!(again, None, "{instant:?} was claimed twice");
        }
    }

    fn check_cursors(&self, before: &State) {
        for job in self.bench.state.jobs() {
            let old = before.job(&job.spec.name).filter(|old| old.created == job.created);
            let went_back = old.is_some_and(|old| job.cursor < old.cursor.min(self.bench.now));
            assert!(!went_back, "a cursor went back");
        }
    }

    /// Repeats a write that was applied. Only the applied index and the time stamp may change.
    fn repeat(&self) {
        let Some(last) = self.bench.log.last().cloned() else { return };
        let index = LogIndex(self.bench.log.len() as u64 + 1);
        let before = self.bench.state.clone();
        let mut after = before.clone();
        let (answer, changes) = after.apply(index, &last);
        if last.id.is_some() || !matches!(answer, Applied::Rejected(_)) {
            after.applied = before.applied;
            after.last_stamp = before.last_stamp;
            assert_eq!(changes, [], "a repeated write was booked again");
            assert_eq!(after, before, "a repeated write was done again");
        }
    }

    fn check(&self) {
        let state = &self.bench.state;
        assert_eq!(state.check(), Ok(()));
        for job in state.jobs() {
            let ends = self.ends.values().filter(|(created, _)| *created == job.created);
            let ends: Vec<bool> = ends.map(|(_, end)| *end == Outcome::Succeeded).collect();
            let good = ends.iter().filter(|good| **good).count();
            let counts = (job.success_count, job.error_count);
            assert_eq!(counts, (good as u64, (ends.len() - good) as u64), "{job:?}");
        }
        let due: BTreeSet<_> = state.due_until(Wall::from_micros(i64::MAX)).collect();
        let enabled = state.jobs().filter(|job| !job.spec.disabled);
        let derived = enabled.filter_map(|job| Some((job.next?, &job.spec.name))).collect();
        assert_eq!(due, derived);
        assert!(state.open().all(|execution| execution.node.is_some()));
        let rows = &self.bench.history.0;
        assert!(rows.values().all(|execution| has_job_of(state, execution)));
        assert!(rows.values().all(|execution| !execution.outcome.is_open()));
        let lost = rows.values().filter(|execution| execution.outcome == Outcome::Lost);
        let lost: Vec<ExecutionId> = lost.map(|execution| execution.id).collect();
        assert_eq!(lost, state.runs.lost().keys().copied().collect::<Vec<_>>());
    }

    /// Applies the same log to another state, which is restored from a snapshot on the way.
    fn check_replay(&self, snapshot_at: usize) {
        let (mut other, mut history) = (State::default(), History::default());
        for (n, entry) in self.bench.log.iter().enumerate() {
            if n == snapshot_at % self.bench.log.len() {
                let bytes = codec::encode(&other);
                let restored: State = codec::decode("snapshot", &bytes).unwrap();
                assert_eq!((restored.check(), &restored), (Ok(()), &other));
                assert_eq!(State::read_pieces(&mut &bytes[..]).unwrap(), other);
                other = restored;
            }
            history.carry_out(other.apply(LogIndex(n as u64 + 1), entry).1);
        }
        assert_eq!((&other, &history), (&self.bench.state, &self.bench.history));
        assert_eq!(codec::encode(&other), codec::encode(&self.bench.state));
    }
}

fn has_job_of(state: &State, execution: &Execution) -> bool {
    state.job(&execution.job).is_some_and(|job| job.created == execution.job_created)
}

fn config() -> ProptestConfig {
    ProptestConfig { cases: 96, failure_persistence: None, ..ProptestConfig::default() }
}

proptest! {
    #![proptest_config(config())]

    #[test]
    fn the_state_keeps_its_invariants_whatever_is_written(
        steps in steps(),
        snapshot_at in any::<usize>(),
    ) {
        let mut model = Model::default();
        for step in &steps {
            model.take(step);
            model.check();
        }
        model.check_replay(snapshot_at);
    }

    #[test]
    fn no_snapshot_however_damaged_makes_the_state_panic(
        steps in steps(),
        at in any::<usize>(),
        byte in any::<u8>(),
    ) {
        let mut model = Model::default();
        for step in &steps {
            model.take(step);
        }
        let mut bytes = codec::encode(&model.bench.state).to_vec();
        let at = at % bytes.len();
        bytes[at] = byte;
        let in_pieces = State::read_pieces(&mut &bytes[..]).ok();
        prop_assert_eq!(in_pieces, codec::decode::<State>("snapshot", &bytes).ok());
        if let Ok(mut state) = codec::decode::<State>("snapshot", &bytes) {
            for (n, entry) in model.bench.log.iter().enumerate() {
                state.apply(LogIndex(n as u64 + 1_000), entry);
            }
        }
    }
}
