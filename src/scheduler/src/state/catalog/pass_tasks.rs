//! The tasks of a [pass](super::passes), and how far it has come: [`Pass`].

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use crate::id::{JobName, Revision};
use crate::model::job::JobSpec;
use crate::state::level::Level;
use crate::time::Wall;

/// The changes that have not reached all jobs.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub(crate) struct Pass {
    /// The last job that was looked at; `None` at the beginning of a round.
    pub(super) after: Option<JobName>,
    /// Oldest first.
    pub(super) tasks: Vec<Task>,
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub(super) struct Task {
    pub(super) work: Work,
    /// The job after which the task began.
    began_after: Option<JobName>,
    /// Whether the pass has begun a new round since.
    has_wrapped: bool,
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub(crate) enum Work {
    /// A pause of this label has begun or ended.
    Relist(String),
    /// Scheduled times have changed with the entry of this revision and time stamp.
    Retime(Times, Revision, Wall),
    /// A pause has begun or ended for the names with these prefixes, which are those of a team.
    RelistUnder(Vec<String>),
    /// As `Retime`, from level 12 on: the jobs remember the times that have run.
    RetimeKeeping(Times, Revision, Wall),
}

impl Work {
    /// Returns the change of scheduled times, and the level whose rules it follows.
    pub(super) fn retiming(&self) -> Option<(&Times, Revision, Wall, Level)> {
        match self {
            Self::Retime(times, revision, at) => Some((times, *revision, *at, Level::PASSES)),
            Self::RetimeKeeping(times, revision, at) => {
                Some((times, *revision, *at, Level::KEPT_TIMES))
            }
            Self::Relist(_) | Self::RelistUnder(_) => None,
        }
    }
}

/// The setting by which scheduled times have changed.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub(crate) enum Times {
    DefaultZone,
    Calendar(String),
    Zones(ChangedZones),
}

/// The time zones whose rules have changed, as jobs name them, each with the first moment at which
/// it differs.
pub(crate) type ChangedZones = BTreeMap<String, Wall>;

impl Pass {
    pub(crate) fn is_done(&self) -> bool {
        self.tasks.is_empty()
    }

    /// Returns whether pauses have not reached all jobs.
    pub(super) fn relists(&self) -> bool {
        self.tasks.iter().any(|task| task.work.retiming().is_none())
    }

    /// Returns whether one of these pauses is for this job.
    pub(super) fn relists_job(&self, spec: &JobSpec) -> bool {
        self.tasks.iter().any(|task| match &task.work {
            Work::Relist(label) => spec.has_label(label),
            Work::RelistUnder(all) => all.iter().any(|it| spec.name.as_str().starts_with(it)),
            Work::Retime(..) | Work::RetimeKeeping(..) => false,
        })
    }

    /// Returns whether jobs may have former times.
    pub(crate) fn retimes(&self) -> bool {
        self.tasks.iter().any(|task| task.work.retiming().is_some())
    }

    /// Returns a new pass with the changes of times, for a view that has some of the calendars.
    pub(crate) fn of_view(&self, has_calendar: impl Fn(&str) -> bool) -> Self {
        let mut pass = Self::default();
        for Task { work, .. } in &self.tasks {
            match work.retiming() {
                Some((Times::Calendar(name), ..)) if !has_calendar(name) => {}
                Some(_) => pass.add(work.clone()),
                None => {}
            }
        }
        pass
    }

    pub(super) fn add(&mut self, work: Work) {
        self.tasks.retain(|task| task.work != work);
        self.tasks.push(Task { work, began_after: self.after.clone(), has_wrapped: false });
    }

    /// Moves behind the job `after`, or to a new round, and drops the tasks that are done.
    pub(super) fn advance(&mut self, after: Option<JobName>) {
        self.tasks.retain_mut(|task| match &after {
            Some(_) => !task.has_wrapped || after < task.began_after,
            None => !std::mem::replace(&mut task.has_wrapped, true) && task.began_after.is_some(),
        });
        self.after = after.filter(|_| !self.tasks.is_empty());
    }
}
