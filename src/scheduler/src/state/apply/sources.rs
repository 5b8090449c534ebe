//! The YAML texts of jobs. A text decides nothing, but it is part of the revision of its job.

use std::sync::Arc;

use super::turn::Turn;
use crate::id::JobName;
use crate::model::definitions::Edit;
use crate::model::job::Job;
use crate::state::State;
use crate::state::level::Level;

impl State {
    /// Returns whether an edit would replace a text that its client has not seen. What its own
    /// entry has changed, such as the name of the job, does not count.
    pub(super) fn overwrites_source(&mut self, turn: &Turn, edit: &Edit) -> bool {
        let Some((spec, seen)) = edit.before.job().zip(edit.revision) else { return false };
        self.update_times(&spec.name);
        self.job(&spec.name).is_some_and(|it| it.revision > seen && it.revision != turn.revision())
    }

    /// Gives a job another text, and with it another revision. An empty text removes it.
    pub(super) fn set_source(&mut self, turn: &mut Turn, name: &JobName, text: &Arc<str>) {
        if self.level < Level::REVISED_SOURCES {
            return;
        }
        self.update_times(name);
        let Some(job) = self.job(name).cloned() else { return };
        let old = self.writes.set_source(name, text);
        if old.as_deref().unwrap_or_default() != &**text {
            self.store_job(turn, Arc::new(Job { revision: turn.revision(), ..Job::clone(&job) }));
        }
        turn.replace_source(name, old);
    }
}

impl Turn {
    /// Keeps the text that a job loses for the audit log, so that an undo can bring it back.
    pub(super) fn replace_source(&mut self, job: &JobName, old: Option<Arc<str>>) {
        if let Some(old) = old {
            self.old_sources.entry(job.clone()).or_insert(old);
        }
    }
}
