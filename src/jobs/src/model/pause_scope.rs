//! The jobs that a pause applies to, and its end: [`Scope`], [`PauseEnd`].

use std::fmt;
use std::time::Duration;

use serde::{Deserialize, Serialize};

use crate::id::JobName;
use crate::model::job::JobSpec;
use crate::model::teams::Teams;
use crate::schedule::format_go_duration;
use crate::time::Wall;

/// The jobs that a pause applies to.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum Scope {
    /// All jobs.
    Cluster,
    /// The jobs with this [label](JobSpec::has_label).
    Label(String),
    /// The job with this name.
    Job(JobName),
    /// The jobs of this team.
    Team(String),
}

impl Scope {
    /// Returns whether the pause applies to the job, in a cluster without teams.
    pub fn covers(&self, spec: &JobSpec) -> bool {
        self.covers_in(&Teams::default(), spec)
    }

    /// Returns whether the pause applies to the job, in a cluster with these teams.
    pub fn covers_in(&self, teams: &Teams, spec: &JobSpec) -> bool {
        match self {
            Self::Cluster => true,
            Self::Label(label) => spec.has_label(label),
            Self::Job(name) => spec.name == *name,
            Self::Team(team) => teams.owner_of(spec.name.as_str()) == Some(team),
        }
    }
}

/// When a pause ends by itself, by the cluster's clock.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum PauseEnd {
    /// This long after the request.
    After(Duration),
    /// At this time.
    At(Wall),
}

impl PauseEnd {
    /// Returns the end of a pause that is requested at `now`.
    pub fn time(self, now: Wall) -> Wall {
        match self {
            Self::After(duration) => now + duration,
            Self::At(time) => time,
        }
    }
}

impl fmt::Display for PauseEnd {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::After(duration) => write!(f, "for {}", format_go_duration(*duration)),
            Self::At(time) => write!(f, "until {time}"),
        }
    }
}
