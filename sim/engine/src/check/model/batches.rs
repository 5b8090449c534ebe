//! Batches in the reference model: all edits are carried out, or none.

use cronclave_core::jobs::definitions::{Definition, Edit};
use cronclave_core::state::command::{Command, Timing};

use super::state::Model;
use super::steps::EntryContext;

impl Model {
    /// Applies a batch if a copy of the definitions accepts each of its edits.
    pub(super) fn batch(
        &mut self,
        context: &mut EntryContext<'_>,
        edits: &[(Edit, Timing)],
    ) -> bool {
        if !edits.iter().all(|(edit, _)| self.has(&edit.before.definition)) {
            return false;
        }
        let (jobs, children) = (self.jobs.clone(), self.children.clone());
        let mut copy = Self { jobs, children, level: self.level, ..Self::default() };
        copy.rules.calendars.clone_from(&self.rules.calendars);
        copy.rules.pauses.clone_from(&self.rules.pauses);
        let mut trial = EntryContext { steps: &mut Vec::new(), ..*context };
        let commands = || edits.iter().map(|(it, at)| Command::defining(&it.after.definition, *at));
        commands().all(|command| copy.carry_out(&mut trial, &command))
            && commands().all(|command| self.carry_out(context, &command))
    }

    /// Returns whether a job or setting is as a client saw it.
    fn has(&mut self, seen: &Definition) -> bool {
        match seen {
            Definition::Job(name, spec) => self.jobs.get(name).map(|it| &it.spec) == spec.as_ref(),
            Definition::Timezone(zone) => self.zone == *zone,
            Definition::Misfire(misfire) => self.rules.misfire == *misfire,
            Definition::Calendar(name, days) => self.rules.calendars.get(name) == days.as_ref(),
            Definition::Limit(label, max) => self.rules.limits.get(label).map(|it| it.max) == *max,
            Definition::Pause(scope, pause) => self.rules.open(scope).is_some() == pause.is_some(),
            // Simulated clients change these only one by one.
            Definition::Notification(..) | Definition::Role(..) => false,
        }
    }
}
