//! Jobs and settings as [items](Item), and the application of [edits](Edit) to them.

use std::sync::Arc;

use super::command::{Command, Timing};
use super::command_result::{Applied, Reject};
use super::turn::Turn;
use crate::id::LogIndex;
use crate::jobs::access::{Role, Token};
use crate::jobs::definitions::{Definition, Edit, Item, PauseOptions};
use crate::jobs::pause_scope::Scope;
use crate::planted::{Fault, is_planted};
use crate::state::State;
use crate::time::Wall;

impl State {
    /// Returns the present job or setting that has the kind and the name of `like`.
    pub fn item(&self, like: &Definition) -> Item {
        let definition = match like.clone() {
            Definition::Timezone(_) => Definition::Timezone(self.timezone.clone()),
            Definition::Misfire(_) => Definition::Misfire(self.misfire),
            Definition::Calendar(name, _) => {
                let days = self.calendar(&name).cloned();
                Definition::Calendar(name, days)
            }
            Definition::Limit(label, _) => {
                let max = self.limits.max_of(&label);
                Definition::Limit(label, max)
            }
            Definition::Notification(name, _) => {
                let rule = self.outlet(&name).map(|outlet| Arc::clone(&outlet.rule));
                Definition::Notification(name, rule)
            }
            Definition::Role(name, _) => {
                let role = self.access.roles.get(&name).cloned();
                Definition::Role(name, role)
            }
            Definition::Job(name, _) => {
                let spec = self.job(&name).map(|job| Arc::clone(&job.spec));
                return Definition::Job(name, spec).into();
            }
            Definition::Pause(scope, _) => {
                let options = self.pauses.get(&scope).map(|pause| PauseOptions {
                    reason: pause.reason.clone(),
                    allows_edits: pause.allows_edits,
                    until: pause.until,
                });
                Definition::Pause(scope, options)
            }
            Definition::Secret(name, _) => {
                let secret = self.secret(&name).cloned();
                Definition::Secret(name, secret)
            }
            Definition::Token(name, _) => {
                // The use of a token does not change it.
                let token = self.access.tokens.get(&name);
                Definition::Token(name, token.map(|it| Token { used: None, ..it.clone() }))
            }
            Definition::Team(name, _) => {
                let team = self.teams().get(&name).cloned();
                Definition::Team(name, team)
            }
            Definition::Expelled(node, _) => {
                let until = self.access.expelled.get(&node).copied();
                Definition::Expelled(node, until)
            }
        };
        let owner = self.owners.get(&definition.key()).map_or("", String::as_str);
        Item::from(definition).owned_by(owner)
    }

    /// Returns all settings and jobs that files can define, those of each kind sorted by name.
    pub fn items(&self) -> impl Iterator<Item = Item> {
        [Definition::Timezone(String::new()), Definition::Misfire(self.misfire)]
            .into_iter()
            .chain(self.teams().iter().map(|(name, _)| Definition::Team(name.to_owned(), None)))
            .chain(self.calendars.keys().map(|name| Definition::Calendar(name.clone(), None)))
            .chain(self.limits.iter().map(|(label, ..)| Definition::Limit(label.to_owned(), None)))
            .chain(self.outlets.keys().map(|name| Definition::Notification(name.clone(), None)))
            .chain(self.access.roles.keys().map(|name| Definition::Role(name.clone(), None)))
            .chain(self.pauses.open().map(|pause| Definition::Pause(pause.scope.clone(), None)))
            .map(|like| self.item(&like))
            .chain(self.jobs().map(|job| Item::from(Arc::clone(&job.spec))))
    }

    /// Returns whether a pause of the cluster forbids these edits: they save a job, and leave the
    /// pause as strict as it is.
    pub fn pause_forbids(&self, edits: &[Edit]) -> bool {
        self.pause_forbids_all(edits.iter())
    }

    #[doc(hidden)]
    pub fn pause_forbids_all<'a>(&self, mut edits: impl Iterator<Item = &'a Edit> + Clone) -> bool {
        let lifts = |edit: &Edit| {
            matches!(&edit.after.definition, Definition::Pause(Scope::Cluster, options)
                if options.as_ref().is_none_or(|options| options.allows_edits))
        };
        self.pauses.of_cluster().is_some_and(|pause| !pause.allows_edits)
            && edits.clone().any(|edit| edit.after.job().is_some() && edit.before != edit.after)
            && !edits.any(lifts)
    }

    /// Returns a state that has only the time zone, its rules and the calendars that apply after
    /// `edits`.
    pub(crate) fn calendars_after<'a>(&self, edits: impl Iterator<Item = &'a Edit>) -> Self {
        let (mut timezone, mut calendars) = (self.timezone.clone(), self.calendars.clone());
        for edit in edits {
            if let Definition::Timezone(zone) = &edit.after.definition {
                timezone.clone_from(zone);
            } else if let Definition::Calendar(name, Some(days)) = &edit.after.definition {
                calendars.insert(name.clone(), Arc::clone(days));
            }
        }
        Self { timezone, calendars, zones: Arc::clone(&self.zones), ..Self::default() }
    }

    /// Carries out edits at `stamp` outside of the log, also those after a rejected one, so that a
    /// plan can name every error at once. Returns the edits that were made, with those that follow
    /// from renames, and the positions of the rejected ones.
    pub(crate) fn try_edits(
        &mut self,
        (stamp, role): (Wall, &Role),
        edits: &[(Edit, Timing)],
    ) -> (Vec<Edit>, Vec<(usize, Reject)>) {
        let index = LogIndex(self.applied.map_or(0, |index| index.0).saturating_add(1));
        let mut turn = Turn::new(index, stamp, self.level);
        turn.role = Some(role.clone()).filter(Role::is_narrow);
        let results = edits.iter().map(|(edit, timing)| self.make_edit(&mut turn, edit, *timing));
        let rejected = results.enumerate().filter_map(|(at, result)| Some((at, result.err()?)));
        let rejected = rejected.collect();
        self.update_firsts();
        self.finish_pass();
        (turn.edits, rejected)
    }

    /// Returns whether the job or setting of an edit is as its client saw it.
    pub(super) fn meets_condition(&self, edit: &Edit) -> bool {
        let is_secret = matches!(edit.before.definition, Definition::Secret(..));
        self.item(&edit.before.definition) == edit.before
            || (is_secret && is_planted(Fault::RekeyOverwritesASecret))
    }

    /// Carries out one edit, if the role of the client allows it.
    pub(super) fn edit(
        &mut self,
        turn: &mut Turn,
        edit: &Edit,
        timing: Timing,
    ) -> Result<(), Reject> {
        if let Some(role) = &turn.role {
            self.check_edit(role, edit).map_err(Reject::Denied)?;
        }
        self.make_edit(turn, edit, timing)
    }

    fn make_edit(&mut self, turn: &mut Turn, edit: &Edit, timing: Timing) -> Result<(), Reject> {
        if let Some((from, to)) = edit.renames() {
            return self.rename_job(turn, from, to);
        }
        let Edit { before, after, progress } = edit;
        if before.definition != after.definition {
            let command = Command::defining(&after.definition, timing);
            if let Applied::Rejected(reject) = self.carry_out(turn, &command) {
                return Err(reject);
            }
        }
        if let Some(spec) = after.job() {
            progress.as_ref().map(|it| self.count_more(&spec.name, it.counts)).transpose()?;
        } else {
            match after.owner() {
                "" => self.owners.remove(&after.key()),
                owner => self.owners.insert(after.key(), owner.to_owned()),
            };
            self.forget_owner(&after.definition);
        }
        turn.edits.push(edit.clone());
        Ok(())
    }

    /// Removes the owner of a setting that does not exist any more, so that a later one of the same
    /// name does not inherit it.
    pub(super) fn forget_owner(&mut self, setting: &Definition) {
        if !self.owners.is_empty() && !self.item(setting).definition.exists() {
            self.owners.remove(&setting.key());
        }
    }
}
