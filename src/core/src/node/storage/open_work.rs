//! Ends the open work of data below level 11 in a recovery: [`stop`].
//!
//! Those levels know no work in doubt, and the version that applies the log may be as old as they
//! are. A pause keeps new runs from starting, but neither retries, steps nor late times. So the
//! recovery ends these with commands that the level has.

use std::io;

use crate::codec::record::Recovered;
use crate::consensus::{self, Described};
use crate::decoding::decode_entry;
use crate::id::LogIndex;
use crate::jobs::backfill::{Backfill, BackfillStatus};
use crate::jobs::execution::{Execution, Outcome, Trigger};
use crate::jobs::job::Job;
use crate::state::State;
use crate::state::claim::{Claim, Plan};
use crate::state::command::{Command, Stamped};
use crate::state::command_result::Applied;
use crate::state::level::Level;
use crate::state::run_command::{BackfillChange, RunCommand};
use crate::time::Wall;

const REASON: &str = "it may have run: the cluster has continued from older data";

/// A cancel of a workflow opens its cleanup, and the second one ends that. Jobs can call each other
/// some levels deep.
const ROUNDS_MAX: usize = 16;

/// Returns `first`, followed by the commands after which nothing of the recorded work starts.
///
/// # Errors
/// If the snapshot cannot be read.
pub fn stop(recovered: &Recovered, first: Command) -> io::Result<Vec<Command>> {
    let mut log = Log { state: state_of(recovered)?, commands: Vec::new() };
    log.add(vec![first]);
    log.add(log.state.backfills().filter_map(|it| stop_backfill(it)).collect());
    log.add(log.state.jobs().flat_map(|it| skip_late_times(it)).collect());
    for round in 0..ROUNDS_MAX {
        let state = &log.state;
        let unreported = state.jobs().filter(|_| round == 0).flat_map(|it| state.unreported_of(it));
        let all = state.open().chain(unreported).filter(|it| can_go_on(state, it));
        let cancel = |execution| Command::Cancel { execution, reason: REASON.to_owned() };
        log.add(all.map(|it| cancel(it.id)).collect());
    }
    Ok(log.commands)
}

/// Returns the level after all entries, if the snapshot can be read.
pub fn level(recovered: &Recovered) -> Option<Level> {
    state_of(recovered).ok().map(|state| state.level())
}

/// The commands so far, and the state after them.
struct Log {
    state: State,
    commands: Vec<Command>,
}

impl Log {
    /// Adds those of these commands that the state accepts.
    fn add(&mut self, commands: Vec<Command>) {
        for command in commands {
            let index = LogIndex(self.state.applied().map_or(0, |it| it.0 + 1));
            let entry = Stamped { stamp: Wall::default(), id: None, command, by: None };
            if !matches!(self.state.apply(index, &entry).0, Applied::Rejected(_)) {
                self.commands.push(entry.command);
            }
        }
    }
}

/// Returns the state after all entries, since a recovery commits them all.
fn state_of(recovered: &Recovered) -> io::Result<State> {
    let (mut state, covered) = match &recovered.snapshot {
        Some(it) => (State::read_pieces(&mut &it.data[..])?, Some(it.file.index)),
        None => (State::default(), None),
    };
    for (index, _, body) in recovered.entries.iter().filter(|it| Some(it.0) > covered) {
        // All servers skip an entry that cannot be decoded.
        if let Ok(Described::Command(payload)) = consensus::describe(body)
            && let Ok(entry) = decode_entry(&payload.0)
        {
            state.apply(*index, &entry);
        }
    }
    Ok(state)
}

fn stop_backfill(it: &Backfill) -> Option<Command> {
    let change = if it.rerun.is_some() { BackfillChange::Cancel } else { BackfillChange::Pause };
    let command = RunCommand::ChangeBackfill(it.plan.job.clone(), it.id, change);
    (it.status == BackfillStatus::Running).then(|| Command::Run(Box::new(command)))
}

fn skip_late_times(job: &Job) -> impl Iterator<Item = Command> {
    job.late.spans.iter().map(|span| {
        let plan = Plan::SkipAll { last: span.last, count: span.count, reason: REASON.to_owned() };
        let (name, revision, trigger) = (job.spec.name.clone(), job.revision, Trigger::Schedule);
        Command::Claim(vec![Claim {
            job: name,
            revision,
            trigger,
            due: span.first,
            next: None,
            plan,
        }])
    })
}

/// Returns whether an execution would start, or lead to a retry or a step. A process that runs and
/// has nothing after it may finish.
fn can_go_on(state: &State, execution: &Execution) -> bool {
    if let Some(run) = &execution.course.workflow {
        return run.cancels < 2;
    }
    let has_retry =
        state.job(&execution.job).is_some_and(|it| execution.attempt <= it.spec.retries);
    execution.course.cancelled.is_none() && (execution.outcome != Outcome::Running || has_retry)
}
