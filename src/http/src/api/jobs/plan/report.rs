//! The answer to a plan, as JSON and in sentences: [`Report`].

use std::collections::BTreeMap;
use std::time::Duration;

use cronclave_base::time::Wall;
use cronclave_formats::wording::counted;
use cronclave_jobs::history::audit_entry::AuditEntry;
use cronclave_jobs::model::definitions::{Edit, Key};
use cronclave_jobs::model::job::Concurrency;
use cronclave_jobs::model::workflow_walk::blocked_by;
use cronclave_schedule::id::JobName;
use cronclave_schedule::{Zone, format_go_duration};
use cronclave_scheduler::dispatch::timing::time_zone_of;
use cronclave_scheduler::planning::plan::collisions::{Cause, Collision};
use cronclave_scheduler::planning::plan::edits::Plan;
use cronclave_scheduler::planning::plan::placements::PlacementChange;
use cronclave_scheduler::planning::plan::runs::JobRuns;
use cronclave_scheduler::state::State;
use schemars::JsonSchema;
use serde::Serialize;
use serde_json::Value;

use super::entries::entry;
use crate::api::jobs::job_sources::CommentChanges;
use crate::api::jobs::placements::PlacementsView;

/// Maximum number of jobs whose runs are listed, and of collisions.
const LISTED_MAX: usize = 1_000;

/// Number of runs that are listed for one job.
const FIRST_MAX: usize = 10;

/// Number of scheduled times that are shown for a single new job.
const NEXT_MAX: usize = 3;

/// What a change does.
#[derive(Default, JsonSchema, Serialize)]
#[schemars(rename = "Plan")]
pub(crate) struct Report {
    /// The plan in one line.
    pub(super) summary: String,
    /// Identifies the changes, for the field `expect` of an apply.
    pub(super) digest: String,
    /// Whether the changes were saved.
    pub(super) saved: bool,
    /// Id of the saved change, with which it can be undone.
    pub(super) change: Option<String>,
    /// Number of entries that the cluster already has.
    pub(super) unchanged: usize,
    /// Whether an apply of the caller would store the texts in `sources`.
    pub(super) stores_sources: bool,
    /// Number of unchanged jobs for which an apply stores another text.
    pub(super) new_sources: usize,
    /// Number of jobs and settings that are not pruned because they have another owner, by kind.
    pub(super) kept: BTreeMap<&'static str, usize>,
    /// Number of settings that would be deleted with the role in `as`, and that the caller cannot
    /// read.
    pub(super) hidden: usize,
    /// Reasons why nothing can be saved.
    pub(super) errors: Vec<Remark>,
    /// Problems that do not keep the changes from being saved.
    pub(super) warnings: Vec<Remark>,
    /// The jobs and settings that change.
    pub(super) changes: Vec<ChangeView>,
    runs: RunsView,
    pub(super) placements: PlacementsView,
    /// The collisions of the new runs; at most 1,000.
    collisions: Vec<CollisionView>,
    /// The first error, if an apply was refused.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) error: Option<String>,
    /// The code of the first error, if an apply was refused.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) code: Option<&'static str>,
}

/// An error or a warning of a plan.
#[derive(JsonSchema, Serialize)]
pub(super) struct Remark {
    /// Kind of the entry, such as `job`; empty if the whole plan is meant.
    pub(super) kind: &'static str,
    /// Name of the entry.
    pub(super) name: String,
    /// Position of the entry in its list, from 0.
    pub(super) index: Option<usize>,
    /// `invalid`, `forbidden`, `changed` or `warning`.
    pub(super) code: &'static str,
    /// Description, for users.
    pub(super) text: String,
}

impl Remark {
    /// Returns a remark about the whole plan.
    pub(super) fn general(code: &'static str, text: String) -> Self {
        Self { kind: "", name: String::new(), index: None, code, text }
    }

    pub(super) fn of_job(job: &JobName, code: &'static str, text: String) -> Self {
        Self { kind: "job", name: job.to_string(), index: None, code, text }
    }
}

/// The change of one job or setting.
#[derive(JsonSchema, Serialize)]
#[schemars(rename = "Change")]
pub(super) struct ChangeView {
    /// `job`, `timezone`, `misfire`, `calendar`, `limit`, `pause`, `notification`, `role` or
    /// `team`; in a restore and its undo also `secret`, `token` or `expelled agent`.
    kind: &'static str,
    /// Name of the job or setting.
    name: String,
    /// `create`, `change` or `delete`.
    action: &'static str,
    /// The old name of a job that is renamed.
    #[serde(skip_serializing_if = "Option::is_none")]
    renamed_from: Option<String>,
    /// The entry before the change.
    before: Option<Value>,
    /// The entry after the change.
    after: Option<Value>,
    /// The present revision of a job.
    revision: Option<u64>,
    /// Id, time and author of the last change, in a diff and an undo.
    #[serde(skip_serializing_if = "Option::is_none")]
    last: Option<String>,
    /// For each step of a workflow, the steps that its failure blocks, if there are any.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    blocks: BTreeMap<String, Vec<String>>,
    /// The first scheduled times of a new job in its time zone, if it is the only change.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    next: Vec<String>,
    /// The comments that change in the YAML text of a job. This can be the only change.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) comments: Option<CommentChanges>,
}

impl ChangeView {
    /// Returns the name of the job, if it is about one.
    pub(super) fn job(&self) -> Option<JobName> {
        if self.kind == "job" { JobName::new(&self.name).ok() } else { None }
    }

    pub(super) fn new(state: &State, edit: &Edit, last: Option<&AuditEntry>) -> Self {
        let Key { kind, name } = edit.after.key();
        let (before, after) = (entry(&edit.before), entry(&edit.after));
        let action = match (&before, &after) {
            (None, _) => "create",
            (_, None) => "delete",
            _ => "change",
        };
        let job = edit.before.job().or(edit.after.job()).and_then(|spec| state.job(&spec.name));
        let (revision, last) = (job.map(|job| job.revision.0), last.map(AuditEntry::describe));
        let renamed_from = edit.renames().map(|(from, _)| from.to_string());
        let (kind, blocks) = (kind.as_str(), blocks(edit));
        Self {
            kind,
            name,
            action,
            renamed_from,
            before,
            after,
            revision,
            last,
            blocks,
            next: Vec::new(),
            comments: None,
        }
    }
}

/// Returns what the failure of each step blocks, if an edit changes that.
fn blocks(edit: &Edit) -> BTreeMap<String, Vec<String>> {
    let [before, after] = [&edit.before, &edit.after].map(|definition| {
        let steps = definition.job().map(|spec| spec.rules().steps.all()).unwrap_or_default();
        let all = steps.iter().enumerate().map(|(at, step)| {
            (step.name.clone(), Vec::from_iter(blocked_by(steps, at).into_iter().map(String::from)))
        });
        all.filter(|(_, blocked)| !blocked.is_empty()).collect::<BTreeMap<_, _>>()
    });
    if before == after { BTreeMap::new() } else { after }
}

/// The runs that appear, vanish or move.
#[derive(Default, JsonSchema, Serialize)]
#[schemars(rename = "PlannedRuns")]
struct RunsView {
    /// Start of the compared period; `null` if runs were not compared.
    from: Option<String>,
    /// End of the compared period.
    until: Option<String>,
    #[serde(flatten)]
    counts: Counts,
    /// Whether all jobs were compared up to the end of the period.
    complete: bool,
    /// Number of jobs whose runs change.
    job_count: usize,
    /// The first 1,000 of these jobs.
    jobs: Vec<JobRunsView>,
}

/// Numbers of runs.
#[derive(Default, JsonSchema, Serialize)]
struct Counts {
    /// New runs.
    appear: usize,
    /// Runs that do not take place any more.
    vanish: usize,
    /// Runs that get another time.
    #[serde(rename = "move")]
    moves: usize,
}

impl Counts {
    fn of(jobs: &[&JobRuns]) -> Self {
        Self {
            appear: jobs.iter().map(|runs| runs.appear.len()).sum(),
            vanish: jobs.iter().map(|runs| runs.vanish.len()).sum(),
            moves: jobs.iter().map(|runs| runs.moves.len()).sum(),
        }
    }
}

/// The runs of one job that appear, vanish or move.
#[derive(JsonSchema, Serialize)]
#[schemars(rename = "PlannedJobRuns")]
struct JobRunsView {
    /// Name of the job.
    job: String,
    /// Description, for users.
    text: String,
    #[serde(flatten)]
    counts: Counts,
    /// The time up to which the runs of this job were compared.
    until: String,
    /// Whether the times depend on the moment of saving, or on the duration of parent jobs.
    estimated: bool,
    /// The first ten runs that change.
    first: Vec<PlannedRun>,
}

/// A run that appears, vanishes or moves.
#[derive(JsonSchema, Serialize)]
struct PlannedRun {
    /// The time without the change; `null` if the run appears.
    from: Option<String>,
    /// The time with the change; `null` if the run vanishes.
    to: Option<String>,
}

/// A collision that a change causes or makes worse.
#[derive(JsonSchema, Serialize)]
#[schemars(rename = "Collision")]
struct CollisionView {
    /// `overlap`, `limit`, `slots`, `node`, `peak`, `clock_change` or `holiday`.
    kind: &'static str,
    /// The job, label or node; empty for a peak.
    name: String,
    /// Time of the first run that is affected.
    at: String,
    /// Number of runs that are affected.
    count: usize,
    /// Description, for users.
    text: String,
}

impl Report {
    /// Returns the report of a plan that has nothing but its changes.
    pub(crate) fn of(state: &State, plan: &Plan, placements: &[PlacementChange]) -> Self {
        let edits = plan.edits.iter().filter(|edit| edit.before != edit.after);
        let changes = edits.map(|edit| ChangeView::new(state, edit, None)).collect();
        let mut report =
            Self { changes, placements: PlacementsView::new(placements), ..Self::default() };
        report.sum_up();
        report
    }

    /// Writes the summary of the changes.
    pub(super) fn sum_up(&mut self) {
        let count = |action: &str| self.changes.iter().filter(|it| it.action == action).count();
        let [create, change, delete] = ["create", "change", "delete"].map(count);
        let delete = delete + self.hidden;
        self.summary = match self.errors.len() {
            0 if self.changes.is_empty() && self.hidden == 0 => "no changes".to_owned(),
            0 => format!("{create} to create, {change} to change, {delete} to delete"),
            errors => format!("{}, so nothing can be saved", counted(errors, "error", "errors")),
        };
        if let (moved @ 1.., []) = (self.placements.moved, &self.errors[..]) {
            self.summary +=
                &format!("; {} other nodes or rights", counted(moved, "job gets", "jobs get"));
        }
    }

    fn add_next_times(&mut self, plan: &Plan, runs: &[JobRuns]) {
        let [only @ ChangeView { kind: "job", action: "create", .. }] = &mut self.changes[..]
        else {
            return;
        };
        let Some(job) = JobName::new(&only.name).ok().and_then(|it| plan.after.job(&it)) else {
            return;
        };
        let own = runs.iter().filter(|it| it.job == job.spec.name).flat_map(|it| &it.appear);
        let mut times = Vec::from_iter(own.copied().take(NEXT_MAX));
        // The first run of a yearly job is after the compared period.
        if times.is_empty() && !job.spec.disabled && plan.after.pauses().of(&job.spec).is_none() {
            times.extend(job.next);
        }
        let zone = zone(plan, Some(&job.spec.name));
        only.next = times.into_iter().map(|at| local(at, &zone)).collect();
    }

    /// Adds the runs up to `until` and their collisions, also to the summary.
    pub(super) fn add_runs(
        &mut self,
        plan: &Plan,
        until: Wall,
        runs: &[JobRuns],
        found: &[Collision],
    ) {
        let shortest = runs.iter().map(|runs| runs.until).min().filter(|end| *end < until);
        // A new job has no earlier runs, so a shorter period hides no difference.
        let compared = runs.iter().filter(|it| it.until < until && !it.before.is_empty());
        self.add_next_times(plan, runs);
        self.warnings.extend(compared.map(|it| it.until).min().map(|end| {
            let end = local(end, &zone(plan, None));
            let text = format!("jobs with very many runs were compared only up to {end} or later");
            Remark::general("warning", text)
        }));
        let changed: Vec<&JobRuns> = runs.iter().filter(|it| it.before != it.after).collect();
        self.runs = RunsView {
            from: Some(plan.now.to_string()),
            until: Some(until.to_string()),
            counts: Counts::of(&changed),
            complete: shortest.is_none(),
            job_count: changed.len(),
            jobs: changed.iter().take(LISTED_MAX).map(|it| job_runs(plan, it, until)).collect(),
        };
        self.collisions =
            found.iter().take(LISTED_MAX).map(|it| collision(plan, it, until)).collect();
        let Counts { appear, vanish, moves } = self.runs.counts;
        let period = match until.saturating_since(plan.now).as_secs() / 86_400 {
            1 => "24 hours".to_owned(),
            days => format!("{days} days"),
        };
        self.summary += &format!(
            "; in the next {period} {}{}, {}, {}",
            if shortest.is_some() { "at least " } else { "" },
            counted(appear, "run appears", "runs appear"),
            counted(vanish, "vanishes", "vanish"),
            counted(moves, "moves", "move"),
        );
    }
}

fn job_runs(plan: &Plan, runs: &JobRuns, until: Wall) -> JobRunsView {
    let JobRuns { job, appear, vanish, moves, .. } = runs;
    let zone = &zone(plan, Some(job));
    let at = |time: &Wall| format!("on {}", local(*time, zone));
    let moved = |it: &(Wall, Wall)| format!("from {} to {}", local(it.0, zone), local(it.1, zone));
    let kinds = [
        (appear.len(), "run appears", "runs appear, the first", appear.first().map(at)),
        (vanish.len(), "run vanishes", "runs vanish, the first", vanish.first().map(at)),
        (moves.len(), "run moves", "runs move, the first", moves.first().map(moved)),
    ];
    let mut parts: Vec<String> = kinds
        .into_iter()
        .filter_map(|(count, one, many, at)| Some(format!("{} {}", counted(count, one, many), at?)))
        .collect();
    parts.extend(runs.is_estimated.then(|| "times are estimated".to_owned()));
    parts.extend((runs.until < until).then(|| format!("counted to {}", local(runs.until, zone))));
    let mut first: Vec<_> = appear.iter().take(FIRST_MAX).map(|at| (None, Some(*at))).collect();
    first.extend(vanish.iter().take(FIRST_MAX).map(|at| (Some(*at), None)));
    first.extend(moves.iter().take(FIRST_MAX).map(|(from, to)| (Some(*from), Some(*to))));
    first.sort_by_key(|(from, to)| from.or(*to));
    first.truncate(FIRST_MAX);
    let text = |at: Option<Wall>| at.map(|at| at.to_string());
    JobRunsView {
        job: job.to_string(),
        text: parts.join("; "),
        counts: Counts::of(&[runs]),
        until: runs.until.to_string(),
        estimated: runs.is_estimated,
        first: first.iter().map(|it| PlannedRun { from: text(it.0), to: text(it.1) }).collect(),
    }
}

fn collision(
    plan: &Plan,
    Collision { name, at, count, cause }: &Collision,
    end: Wall,
) -> CollisionView {
    let is_wide = matches!(cause, Cause::Limit { .. } | Cause::Node(_) | Cause::Peak(_));
    let zone = &zone(plan, JobName::new(name).ok().filter(|_| !is_wide).as_ref());
    let (when, runs) = (local(*at, zone), counted(*count, "run", "runs"));
    let first = if *count == 1 { format!("on {when}") } else { format!("the first on {when}") };
    let (kind, text) = match cause {
        Cause::Overlap(takes, policy) => {
            let effect = match policy {
                Concurrency::Allow => "overlap with",
                Concurrency::Forbid => "be skipped because of",
                Concurrency::Queue => "wait for",
                Concurrency::Replace => "cancel",
            };
            let takes = format!("{name} usually takes {}", rounded(*takes));
            ("overlap", format!("{takes}: up to {runs} would {effect} the previous run, {first}"))
        }
        Cause::Limit { max, longest, until } => {
            let long = longest.map_or("for ever".to_owned(), |it| format!("up to {}", rounded(it)));
            let limit = format!("the limit of {max} for {name} fills up");
            let short = (*until < end).then(|| format!("; counted to {}", local(*until, zone)));
            let short = short.unwrap_or_default();
            ("limit", format!("{limit}: {runs} would wait {long}, {first}{short}"))
        }
        Cause::Slots { max, longest, until } => {
            let short = (*until < end).then(|| format!("; counted to {}", local(*until, zone)));
            let (long, short) = (rounded(*longest), short.unwrap_or_default());
            let slots = format!("the {max} slots of the nodes of {name} fill up");
            ("slots", format!("{slots}: {runs} would wait up to {long}, {first}{short}"))
        }
        Cause::Node(before) => {
            ("node", format!("node {name} would have {runs} at once on {when}, up from {before}"))
        }
        Cause::Peak(before) => {
            ("peak", format!("{count} jobs would start in one minute on {when}, up from {before}"))
        }
        Cause::ClockChange(change) => {
            ("clock_change", format!("{name} has {runs} at a clock change, {first}: {change}"))
        }
        Cause::Holiday(calendar) => {
            ("holiday", format!("{name} has {runs} on days of the calendar {calendar}, {first}"))
        }
        Cause::LeftOut => ("holiday", format!("the calendars of {name} leave out {runs}, {first}")),
    };
    CollisionView { kind, name: name.clone(), at: at.to_string(), count: *count, text }
}

/// Returns the time zone that a job or the cluster has after the change.
fn zone(plan: &Plan, job: Option<&JobName>) -> Zone {
    match job.and_then(|name| plan.after.job(name).or_else(|| plan.before.job(name))) {
        Some(job) => time_zone_of(&plan.after, &job.spec),
        None => plan.after.default_zone(),
    }
}

fn local(at: Wall, zone: &Zone) -> String {
    let layout = if at.as_secs() % 60 == 0 { "%a %F %H:%M" } else { "%a %F %T" };
    format!("{} {}", zone.local(at).format(layout), zone.abbreviation(at))
}

/// Returns a duration in whole seconds, at least one.
fn rounded(time: Duration) -> String {
    format_go_duration(Duration::from_secs(time.as_secs().max(1)))
}
