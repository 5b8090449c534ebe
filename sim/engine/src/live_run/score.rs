//! Counts the outcomes of the runs that were due: [`Score`].
//!
//! Scheduled times come from the reference model, and starts from the simulated machines. What the
//! cluster has recorded only explains why a run did not start.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use cronclave_core::id::ExecutionId;
use cronclave_core::jobs::execution::Outcome;
use cronclave_core::time::Wall;
use serde::Serialize;

use crate::check::RunKey;
use crate::check::observations::Start;
use crate::clock::{MONO_BEGIN, true_wall};
use crate::cluster::Sim;

/// A run is on time if it starts this close to its scheduled time. It counts when it starts or when
/// this time is over, so that the score of a healthy cluster has no waiting runs.
const ON_TIME: Duration = Duration::from_secs(1);

/// What became of a run. Of several records of a run that has not started, the greatest counts.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize)]
#[serde(rename_all = "lowercase")]
pub(super) enum Fate {
    Skipped,
    Missed,
    Lost,
    Waiting,
    Ran,
    Late,
    Early,
    Twice,
}

/// A run on the timeline: its scheduled time, or its start if that was earlier, and its fate.
pub(super) type Mark = (u64, Fate);

/// Numbers of runs. `due` is the sum of `ran`, `lost`, `waiting`, `missed` and `skipped`.
#[derive(Debug, Default, PartialEq, Eq, Serialize)]
#[serde(rename_all = "camelCase")]
pub(super) struct Score {
    pub(super) due: u64,
    /// Runs with a process that still runs or has reached its end, with any exit code.
    pub(super) ran: u64,
    /// Runs whose processes all died with their machines, or whose node died before the start.
    pub(super) lost: u64,
    pub(super) waiting: u64,
    pub(super) missed: u64,
    pub(super) skipped: u64,
    /// Those of `ran` that started more than [`ON_TIME`] after or before the true scheduled time.
    pub(super) late: u64,
    pub(super) early: u64,
    /// The longest delay of a late run, in microseconds.
    pub(super) longest_delay: u64,
    /// Runs with a further attempt, which their job has asked for with `retries`.
    pub(super) retried: u64,
    /// Runs of which one execution started two processes, or whose scheduled time was started by
    /// two claims. Retries, and the executions of one run on several nodes, do not count.
    pub(super) twice: u64,
    /// The first of them.
    pub(super) repeat: Option<Repeat>,
}

/// A run that started twice.
#[derive(Debug, PartialEq, Eq, Serialize)]
pub(super) struct Repeat {
    job: String,
    due: u64,
    /// Machine and time of both starts.
    starts: [(usize, u64); 2],
}

/// The start of a process, and the id of its run as its node was told.
type Launch = (Start, ExecutionId);

#[derive(Default)]
struct Run<'a> {
    recorded: Option<Fate>,
    launches: Vec<&'a Launch>,
}

/// Counts all runs up to the time `now`, and returns their marks.
pub(super) fn count(sim: &Sim, now: u64) -> (Score, BTreeSet<Mark>) {
    let until = true_wall(MONO_BEGIN) + Duration::from_micros(now) - ON_TIME;
    let mut runs: BTreeMap<RunKey<'_>, Run<'_>> = BTreeMap::new();
    for (key, outcome) in sim.checkers.runs_due(until) {
        let run = runs.entry(key).or_default();
        run.recorded = run.recorded.max(Some(fate_without_start(outcome)));
    }
    for launch in sim.launches() {
        runs.entry(sim.checkers.run_of(&launch.0, launch.1)).or_default().launches.push(launch);
    }
    let (mut score, mut marks) = (Score::default(), BTreeSet::new());
    for (key, run) in &runs {
        let mut fate = score.add(sim, key.due, run);
        if let Some(starts) = repeated(key, &run.launches) {
            (score.twice, fate) = (score.twice + 1, Fate::Twice);
            score.repeat.get_or_insert_with(|| Repeat {
                job: starts[0].job.to_string(),
                due: since_begin(key.due),
                starts: starts.map(|start| (start.host, start.at.as_micros())),
            });
        }
        let started = run.launches.first().map_or(key.due, |(start, _)| start.wall);
        marks.insert((since_begin(key.due.min(started)), fate));
    }
    (score, marks)
}

impl Score {
    fn add(&mut self, sim: &Sim, due: Wall, run: &Run<'_>) -> Fate {
        let mut starts = run.launches.iter().map(|(start, _)| start);
        self.due += 1;
        self.retried += u64::from(starts.clone().any(|start| start.attempt > 1));
        let survivor = starts.find(|start| !sim.checkers.has_died(start.execution));
        let fate = match survivor {
            None if !run.launches.is_empty() => Fate::Lost,
            None => run.recorded.unwrap_or(Fate::Waiting),
            Some(start) if start.wall + ON_TIME < due => Fate::Early,
            Some(start) if due + ON_TIME < start.wall => {
                let delay = start.at.as_micros().saturating_sub(since_begin(due));
                self.longest_delay = self.longest_delay.max(delay);
                Fate::Late
            }
            Some(_) => Fate::Ran,
        };
        self.late += u64::from(fate == Fate::Late);
        self.early += u64::from(fate == Fate::Early);
        *match fate {
            Fate::Skipped => &mut self.skipped,
            Fate::Missed => &mut self.missed,
            Fate::Lost => &mut self.lost,
            Fate::Waiting => &mut self.waiting,
            Fate::Ran | Fate::Late | Fate::Early | Fate::Twice => &mut self.ran,
        } += 1;
        fate
    }
}

/// Returns the fate of a run of which no process has started, by the outcome of its record.
fn fate_without_start(outcome: Outcome) -> Fate {
    match outcome {
        Outcome::Waiting | Outcome::Claimed | Outcome::Running => Fate::Waiting,
        Outcome::Lost => Fate::Lost,
        Outcome::Missed | Outcome::Failed | Outcome::Succeeded => Fate::Missed,
        Outcome::Skipped | Outcome::Cancelled => Fate::Skipped,
    }
}

/// Returns the first two starts that make a run count as [`Score::twice`].
fn repeated<'a>(key: &RunKey<'_>, launches: &[&'a Launch]) -> Option<[&'a Start; 2]> {
    launches.iter().enumerate().find_map(|(at, (later, later_run))| {
        let (first, _) = launches[..at].iter().find(|(start, run)| {
            start.execution == later.execution || (key.unscheduled.is_none() && run != later_run)
        })?;
        Some([first, later])
    })
}

/// Returns a true time in microseconds since the start of the simulation.
fn since_begin(time: Wall) -> u64 {
    u64::try_from(time.as_micros() - true_wall(MONO_BEGIN).as_micros()).unwrap_or(0)
}
