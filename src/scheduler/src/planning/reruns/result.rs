//! The plan of a rerun, as the API returns it: [`RerunPlan`].

use std::collections::BTreeMap;

use schemars::JsonSchema;
use serde::Serialize;

use crate::dispatch::missing_work::Repetition;
use crate::id::JobName;
use crate::model::job::Job;
use crate::planning::report::ScheduledTime;
use crate::planning::report::result::Verdict;
use crate::schedule::Zone;
use crate::state::run_command::Rerun;
use crate::time::Wall;
use crate::verdict::MissingPiece;

/// The most lines of each list in a plan. It counts all.
const LISTED_MAX: usize = 1_000;

/// The work that is missing in a period: what a rerun runs, and what it leaves out.
#[derive(Clone, Debug, Default, JsonSchema, Serialize)]
#[non_exhaustive]
pub struct RerunPlan {
    /// The id of the rerun, if it was started.
    pub id: Option<String>,
    /// The first moment of the period.
    pub since: String,
    /// The last moment of the period.
    pub until: String,
    /// Changes when the planned work does.
    pub digest: String,
    /// Maximum number of runs at the same time.
    pub at_once: u32,
    /// Number of runs.
    pub total: usize,
    /// Number of jobs with a run.
    pub jobs: usize,
    /// The first 1,000 runs, parents first.
    pub runs: Vec<Line>,
    /// The missing work that does not run, by the cause.
    pub left_out: BTreeMap<LeftOut, Lines>,
    /// The command that starts the runs.
    #[serde(skip)]
    pub command: Rerun,
}

/// Why missing work does not run.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, JsonSchema, Serialize)]
#[serde(rename_all = "snake_case")]
#[schemars(rename = "RerunLeftOut")]
pub enum LeftOut {
    /// Its node died, so it may have had its effect. It runs with `lost`.
    Lost,
    /// The work cannot run now. The reason names the cause.
    Blocked,
    /// A rule or a person has prevented it. It runs with `skipped`.
    Skipped,
    /// The history does not have its result.
    Unknown,
}

/// Scheduled times that are left out for the same cause.
#[derive(Clone, Debug, Default, JsonSchema, Serialize)]
#[schemars(rename = "RerunLines")]
#[non_exhaustive]
pub struct Lines {
    /// Their number.
    pub total: u64,
    /// The first 1,000.
    pub times: Vec<Line>,
}

/// The missing work of one scheduled time of a job.
#[derive(Clone, Debug, JsonSchema, Serialize)]
#[schemars(rename = "RerunLine")]
#[non_exhaustive]
pub struct Line {
    /// The name of the job.
    #[schemars(with = "String")]
    pub job: JobName,
    /// The scheduled time, with the offset of the job's time zone; null if it stands for several.
    pub time: Option<String>,
    /// Number of scheduled times for which it stands.
    pub count: u64,
    /// The scheduled time.
    #[serde(skip)]
    pub at: Option<Wall>,
    /// Its verdict in the report.
    pub verdict: Verdict,
    /// The reason for the verdict, or why the work is blocked.
    pub reason: String,
    /// The only nodes that it is about; empty for the whole run.
    pub nodes: Vec<String>,
    /// The only steps that run; empty for the whole run.
    pub steps: Vec<String>,
    /// The parent jobs that run before it.
    pub after: Vec<String>,
    /// Whether the job was changed since. The rerun uses the present definition.
    pub job_changed: bool,
    /// The four fields before this one, in words.
    pub work: String,
    /// The first 20 pieces of that work.
    pub missing: Vec<MissingPiece>,
    /// The first 20 pieces that have succeeded before and run again, each with the reason.
    pub repeats: Vec<Repetition>,
}

impl Line {
    pub(super) fn of(job: &Job, time: &ScheduledTime, zone: &Zone) -> Self {
        let at = time.account.time;
        Self {
            time: Some(zone.local(at).to_rfc3339_opts(chrono::SecondsFormat::AutoSi, true)),
            at: Some(at),
            reason: time.reason.clone(),
            job_changed: match time.records.first() {
                Some(first) => first.revision != job.revision,
                None => time.account.last_run().is_some_and(|it| it.claim.0 < job.revision.0),
            },
            ..Self::of_many(job, time.account.verdict(), 1)
        }
    }

    /// Returns a line for times of which only the number was read.
    pub(super) fn of_many(job: &Job, verdict: Verdict, count: u64) -> Self {
        let (job, reason) = (job.spec.name.clone(), "cronclave report has the reasons".to_owned());
        let (time, at, nodes, steps, after, job_changed, work, missing) = Default::default();
        Self {
            job,
            time,
            count,
            at,
            verdict,
            reason,
            nodes,
            steps,
            after,
            job_changed,
            work,
            missing,
            repeats: Vec::new(),
        }
    }

    /// Returns this line for some pieces of its work.
    pub(super) fn about(&self, pieces: &[MissingPiece]) -> Self {
        let nodes =
            pieces.iter().filter(|it| it.step.is_none()).filter_map(|it| it.node.clone()).collect();
        let mut steps = Vec::from_iter(pieces.iter().filter_map(|it| it.step.clone()));
        steps.dedup();
        Self { nodes, steps, missing: MissingPiece::listed(pieces.to_vec()), ..self.clone() }
    }

    fn described(self) -> Self {
        let lists = [("steps", &self.steps), ("on", &self.nodes), ("after", &self.after)];
        let lists = lists.into_iter().filter(|(_, names)| !names.is_empty());
        let is_whole = self.steps.is_empty() && self.nodes.is_empty();
        let mut parts = Vec::from_iter(is_whole.then(|| "whole run".to_owned()));
        parts.extend(lists.map(|(label, names)| format!("{label} {}", names.join(", "))));
        parts.extend(self.job_changed.then(|| "the job was changed since".to_owned()));
        Self { work: parts.join("; "), ..self }
    }
}

impl RerunPlan {
    pub(super) fn add_run(&mut self, line: Line) {
        self.total += 1;
        if self.runs.len() < LISTED_MAX {
            let mut line = line.described();
            if !line.repeats.is_empty() {
                line.work += &format!("; again: {}", Repetition::describe(&line.repeats));
            }
            self.runs.push(line);
        }
    }

    pub(super) fn leave_out(&mut self, cause: LeftOut, line: Line) {
        let lines = self.left_out.entry(cause).or_default();
        lines.total += line.count;
        if lines.times.len() < LISTED_MAX {
            lines.times.push(line.described());
        }
    }
}
