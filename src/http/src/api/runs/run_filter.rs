//! The period and the filters of a search for ended executions of all jobs: [`RunFilter`].

use std::time::Duration;

use cronclave_base::time::Wall;
use cronclave_jobs::model::execution::{Execution, Outcome};
use cronclave_jobs::model::job::JobSpec;
use cronclave_jobs::model::wildcard::matches;
use cronclave_schedule::{Zone, values};

use crate::error::ApiError;
use crate::query::{Params, invalid};

/// Length of a period without a start: a night.
const PERIOD_DEFAULT: Duration = Duration::from_secs(12 * 3_600);

/// Maximum length of a period. A longer one is more likely a typing error.
pub(crate) const PERIOD_MAX: Duration = Duration::from_secs(366 * 86_400);

/// The outcomes that count as failures.
pub(crate) const FAILURES: [Outcome; 3] = [Outcome::Failed, Outcome::Lost, Outcome::Missed];

/// The outcomes of ended executions.
pub(crate) const OUTCOMES: [Outcome; 6] = [
    Outcome::Failed,
    Outcome::Lost,
    Outcome::Missed,
    Outcome::Cancelled,
    Outcome::Skipped,
    Outcome::Succeeded,
];

/// The executions that a search finds. All filters have to match.
#[derive(Debug)]
pub(crate) struct RunFilter {
    /// Start of the period in which they ended, which is included.
    pub(crate) since: Wall,
    /// End of that period, which is not included.
    pub(crate) until: Wall,
    pub(crate) outcomes: Vec<Outcome>,
    pub(crate) labels: Vec<String>,
    /// Names or patterns, of which one has to match if there are any.
    pub(crate) jobs: Vec<String>,
    pub(crate) node: Option<String>,
}

impl RunFilter {
    /// Reads the filter of a call. Times without an offset are in `zone`.
    pub(crate) fn read(params: &Params, now: Wall, zone: &Zone) -> Result<Self, ApiError> {
        // Other calls name the ends of a period `from` and `to`.
        let time = |key, alias| {
            let key = if params.value(key).is_some() { key } else { alias };
            match params.value(key).map(values::duration_with_unit) {
                Some(Ok(ago)) => Ok(Some(now - ago)),
                Some(Err(_)) | None => params.time(key, now, zone),
            }
        };
        // The clock of the cluster can be a little ahead of this one.
        let until = time("until", "to")?.unwrap_or(Wall::from_secs(now.as_secs() + 2));
        let since = time("since", "from")?.unwrap_or(until - PERIOD_DEFAULT);
        if since >= until || until.saturating_since(since) > PERIOD_MAX {
            let days = PERIOD_MAX.as_secs() / 86_400;
            return Err(ApiError::BadRequest(format!(
                "the start {since} has to be before the end {until}, by at most {days} days"
            )));
        }
        let list = |key| params.values(key).flat_map(|list| list.split(',')).map(str::trim);
        let mut outcomes = Vec::new();
        for name in list("outcome") {
            let right = || invalid("outcome", name, &OUTCOMES.map(Outcome::as_str).join(", "));
            outcomes.push(OUTCOMES.into_iter().find(|it| it.as_str() == name).ok_or_else(right)?);
        }
        Ok(Self {
            since,
            until,
            outcomes: if outcomes.is_empty() { OUTCOMES.to_vec() } else { outcomes },
            labels: params.values("label").map(|label| label.trim().to_owned()).collect(),
            jobs: list("job").map(str::to_owned).collect(),
            node: params.value("node").map(|node| node.trim().to_owned()),
        })
    }

    /// Returns whether the filters for names and labels match a job.
    pub(crate) fn has_job(&self, spec: &JobSpec) -> bool {
        (self.jobs.is_empty() || self.jobs.iter().any(|it| matches(it, spec.name.as_str())))
            && self.labels.iter().all(|label| spec.has_label(label))
    }

    /// Returns whether the filters for outcomes and the node match an execution.
    pub(crate) fn has_execution(&self, execution: &Execution) -> bool {
        let node = execution.node.as_ref().map(|node| node.name.as_str());
        self.outcomes.contains(&execution.outcome)
            && self.node.as_deref().is_none_or(|it| node == Some(it))
    }

    /// Returns the name of the job, if the filter names exactly one.
    pub(crate) fn only_job(&self) -> Option<&str> {
        let [name] = self.jobs.as_slice() else { return None };
        Some(name.as_str()).filter(|name| !name.contains('*'))
    }
}
