//! Whether the client of an edit has seen what is stored.

use cronclave_core::jobs::definitions::Edit;

use super::Promise;

impl Promise<'_> {
    /// Returns whether the subject of an edit has changed since its client read it.
    pub(super) fn is_outdated(&self, edit: &Edit) -> bool {
        // A text is saved only at the revision that its client saw. New zone rules change that.
        let is_revised = edit.before.job().zip(edit.revision).is_some_and(|(spec, seen)| {
            let retimed = self.state.after_pass_of(|| std::iter::once(&spec.name));
            let job = retimed.as_ref().unwrap_or(self.state).job(&spec.name);
            job.is_some_and(|it| it.revision > seen)
        });
        is_revised || self.state.item(&edit.before.definition) != edit.before
    }
}
