//! The checker `owners`: no repository changes or prunes what belongs to another one, unless it
//! takes it over. A change by hand leaves owners as they are.

use cronclave_core::jobs::definitions::{Definition, Edit};
use cronclave_core::jobs::pause_scope::Scope;
use cronclave_core::state::State;
use cronclave_core::state::command::Stamped;

use super::transactions::{differences, is_detached, is_pause_after_failures};
use crate::check::applied_entry::AppliedEntry;
use crate::check::exemptions::Exemption;
use crate::check::violations::{Count, Judge, Verdict};

#[derive(Debug)]
pub(crate) struct Owners(Count);

impl Owners {
    pub(crate) fn new() -> Self {
        Self(Count::new("owners"))
    }

    /// An entry was applied to the state `before`.
    pub(crate) fn on_entry(
        &mut self,
        judge: &mut Judge,
        (before, applied): (&State, &AppliedEntry<'_>),
        entry: &Stamped,
    ) {
        let command = entry.by.as_ref().and_then(|by| by.name.strip_prefix("apply --owner="));
        let Some((owner, option)) = command.and_then(|it| it.split_once(' ')) else { return };
        for edit in differences(before, applied.state) {
            let has_failed = is_pause_after_failures(&edit, before, applied);
            let Edit { before, after, .. } = &edit;
            let is_pause_of_deleted = matches!(
                &after.definition,
                Definition::Pause(Scope::Job(job), None) if applied.state.job(job).is_none()
            );
            let is_right = match (owner, after.definition.exists()) {
                // A job loses a parent that is no longer shared with its team.
                _ if Exemption::ChildDetached
                    .allows(is_detached(&edit) && after.owner() == before.owner()) =>
                {
                    true
                }
                // The pause of a job ends with the job.
                _ if is_pause_of_deleted => true,
                _ if Exemption::PausedByFailures.allows(has_failed) => true,
                ("", _) => after.owner() == before.owner(),
                (_, false) => before.owner() == owner,
                (_, true) => {
                    let is_free = ["", owner].contains(&before.owner());
                    after.owner() == owner && (is_free || option == "--take-over")
                }
            };
            self.0.check(judge, is_right, || {
                format!("entry {} of {owner:?} makes {after:?} of {before:?}", applied.index)
            });
        }
    }

    pub(crate) fn verdict(&self, judge: &Judge) -> Verdict {
        self.0.verdict(judge)
    }
}
