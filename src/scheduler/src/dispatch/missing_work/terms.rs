//! What a user has asked of a plan, and has agreed to: [`Terms`].

use crate::dispatch::repeats::Version;
use crate::id::NodeName;
use crate::model::workflow_run::RepeatFrom;

/// The choices of a user.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct Terms {
    /// Whether work runs that was lost, and may have had its effect.
    pub includes_lost: bool,
    /// Whether finished work runs again where the plan needs that, or cannot rule it out.
    pub allows_repeats: bool,
    /// The steps that run although they have succeeded, or the one that counts as done.
    pub from: RepeatFrom,
    /// The definition for a workflow that was changed; `None` if the user has to be asked.
    pub version: Option<Version>,
    /// Only the work of these nodes, if there are any.
    pub(crate) nodes: Vec<NodeName>,
    /// Whether a time with nothing to keep gets a new run, on any nodes.
    pub(crate) may_begin_anew: bool,
}

impl Terms {
    /// Returns whether the user has named finished work that is to run again.
    pub(super) fn insists(&self) -> bool {
        matches!(self.from, RepeatFrom::Start | RepeatFrom::Step(_))
    }

    /// Asks for all missing work, by the present definition of the job.
    pub fn new(includes_lost: bool) -> Self {
        let (from, version) = (RepeatFrom::Failures, Some(Version::Current));
        let (allows_repeats, nodes, may_begin_anew) = Default::default();
        Self { includes_lost, allows_repeats, from, version, nodes, may_begin_anew }
    }

    /// Returns these terms with or without the consent to repeat finished work.
    #[must_use]
    pub fn with_repeats(self, allows_repeats: bool) -> Self {
        Self { allows_repeats, ..self }
    }
}
