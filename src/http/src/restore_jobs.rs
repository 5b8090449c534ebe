//! Sorts the jobs of a file into those that can be restored and those that cannot: [`Jobs`].

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use chrono::DateTime;
use cronclave_core::executors::plugins::Plugins;
use cronclave_core::id::JobName;
use cronclave_core::jobs::job::JobSpec;
use cronclave_core::jobs::json::SpecError;
use cronclave_core::jobs::run_status::JobStatus;
use cronclave_core::jobs::{json, valid};
use cronclave_core::state::State;
use cronclave_core::state::command::Counts;
use cronclave_core::state::workflows::in_levels;
use cronclave_core::time::Wall;
use serde_json::Value;

use super::job_warnings;

/// Number of jobs that the reason for a circular dependency names. Each of them gets this reason.
const CIRCLE_NAMES_MAX: usize = 10;

/// A job of the file with its counters.
pub(super) struct SavedJob {
    pub(super) spec: Arc<JobSpec>,
    pub(super) counts: Counts,
    /// The time up to which the schedule had been processed when the backup was written.
    pub(super) cursor: Option<Wall>,
    pub(super) warnings: Vec<String>,
}

/// A job of the file that cannot be restored.
pub(super) struct Rejected {
    /// The name of the job; empty if it has none.
    pub(super) job: String,
    pub(super) reason: String,
    /// Whether the entry could not even be read as a job.
    pub(super) is_unreadable: bool,
}

/// The jobs of a file.
#[derive(Default)]
pub(super) struct Jobs {
    valid: BTreeMap<JobName, SavedJob>,
    rejected: Vec<Rejected>,
    count: usize,
}

impl Jobs {
    /// Reads the next job of the file, which may use these plugins.
    pub(super) fn add(&mut self, job: &Value, plugins: &Plugins) {
        self.count += 1;
        let (text, is_unreadable) = match read(job, plugins) {
            Ok(saved) => {
                let (name, spec) = (saved.spec.name.clone(), Arc::clone(&saved.spec));
                if self.valid.insert(name.clone(), saved).is_some_and(|it| it.spec != spec) {
                    let reason = format!("job {} of the file replaces another {name}", self.count);
                    self.reject(&name, reason);
                }
                return;
            }
            Err(SpecError::Payload(text)) => (text, true),
            Err(SpecError::Invalid(text)) => (text, false),
        };
        let mut fields = job.as_object().into_iter().flatten();
        let name = fields.rfind(|(key, _)| key.eq_ignore_ascii_case("name"));
        let name = name.and_then(|(_, name)| name.as_str());
        let reason = format!("job {} ({}): {text}", self.count, name.unwrap_or("without a name"));
        let job = name.unwrap_or_default().to_owned();
        self.rejected.push(Rejected { job, reason, is_unreadable });
    }

    fn reject(&mut self, job: &JobName, reason: String) {
        self.rejected.push(Rejected { job: job.to_string(), reason, is_unreadable: false });
    }

    /// Returns the jobs that can be saved, in levels that each come after those with their parent
    /// jobs, and all other jobs. `calendars` are those of the file.
    pub(super) fn in_order(
        mut self,
        state: &State,
        calendars: &BTreeSet<&str>,
    ) -> (Vec<Vec<SavedJob>>, Vec<Rejected>) {
        let (mut levels, mut taken) = (Vec::new(), BTreeSet::new());
        for level in self.without_circles() {
            let mut jobs = Vec::new();
            for spec in level {
                let (name, rules) = (&spec.name, spec.rules());
                let lacks_parent = |it: &&JobName| !taken.contains(*it) && state.job(it).is_none();
                let lacks_calendar =
                    |it: &&String| !calendars.contains(it.as_str()) && state.calendar(it).is_none();
                if let Some(parent) = rules.parents.iter().find(lacks_parent) {
                    self.reject(name, format!("parent {parent} of job {name} does not exist"));
                } else if let Some(missing) = rules.calendars.iter().find(lacks_calendar) {
                    self.reject(name, format!("calendar {missing:?} of job {name} does not exist"));
                } else {
                    taken.insert(name.clone());
                    jobs.extend(self.valid.remove(name));
                }
            }
            levels.push(jobs);
        }
        (levels, self.rejected)
    }

    /// Rejects the jobs in a circular dependency and after one. Returns the levels of the others.
    fn without_circles(&mut self) -> Vec<Vec<Arc<JobSpec>>> {
        let specs = self.valid.iter().map(|(name, job)| (name.clone(), Arc::clone(&job.spec)));
        let circle = match in_levels(specs.collect(), |spec: &Arc<JobSpec>| spec) {
            Ok(levels) => return levels,
            Err(circle) => circle,
        };
        let names: Vec<&str> = circle.iter().take(CIRCLE_NAMES_MAX).map(JobName::as_str).collect();
        let more = if circle.len() > names.len() { " and others" } else { "" };
        let reason = format!("circular dependency between the jobs {}{more}", names.join(", "));
        for name in &circle {
            self.valid.remove(name);
            self.reject(name, reason.clone());
        }
        self.without_circles()
    }
}

fn read(job: &Value, plugins: &Plugins) -> Result<SavedJob, SpecError> {
    let text = job.to_string();
    let (spec, _) = json::parse_job_with_plugins(text.as_bytes(), plugins, &valid::check_schedule)?;
    let count = |field: &str| job.get(field).and_then(Value::as_u64).unwrap_or(0);
    let time = |field: &str| {
        let text = job.get(field)?.as_str()?;
        let time = DateTime::parse_from_rfc3339(text).ok()?;
        Some(Wall::from_utc(&time)).filter(|time| *time > Wall::EPOCH)
    };
    let counts = Counts {
        successes: count("success_count"),
        errors: count("error_count"),
        last_success: time("last_success"),
        last_error: time("last_error"),
        status: match job.get("status").and_then(Value::as_str) {
            Some("success") => JobStatus::Success,
            Some("failed") => JobStatus::Failed,
            Some("partially_failed") => JobStatus::PartiallyFailed,
            Some(_) | None => JobStatus::Untriggered,
        },
    };
    let mut warnings = job_warnings::of(&spec, &[]);
    warnings.extend(valid::ambiguity(&spec).into_iter().chain(json::time_warnings(job)));
    Ok(SavedJob { spec: Arc::new(spec), counts, cursor: time("cursor"), warnings })
}
