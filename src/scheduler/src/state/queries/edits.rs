//! Jobs and settings as [items](Item), and what [edits](Edit) would do to them.

use std::sync::Arc;

use crate::id::JobName;
use crate::model::access::Token;
use crate::model::definitions::{Definition, Edit, Item, PauseOptions};
use crate::model::job::JobSpec;
use crate::model::pause_scope::Scope;
use crate::schedule::Schedule;
use crate::state::State;

impl State {
    /// Returns the YAML text with which a job was last saved. Later changes without a text are not
    /// in it. The view of a restricted role has no texts.
    #[doc(hidden)]
    pub fn source(&self, job: &JobName) -> Option<&Arc<str>> {
        self.writes.sources().get(job)
    }

    /// Returns the present job or setting that has the kind and the name of `like`.
    pub fn item(&self, like: &Definition) -> Item {
        let definition = match like.clone() {
            Definition::Timezone(_) => Definition::Timezone(self.catalog.timezone().clone()),
            Definition::Misfire(_) => Definition::Misfire(self.misfire()),
            Definition::Calendar(name, _) => {
                let days = self.calendar(&name).cloned();
                Definition::Calendar(name, days)
            }
            Definition::Limit(label, _) => {
                let max = self.limits().max_of(&label);
                Definition::Limit(label, max)
            }
            Definition::Notification(name, _) => {
                let rule = self.outlet(&name).map(|queue| Arc::clone(&queue.rule));
                Definition::Notification(name, rule)
            }
            Definition::Role(name, _) => {
                let role = self.access().roles.get(&name).cloned();
                Definition::Role(name, role)
            }
            Definition::Job(name, _) => {
                let spec = self.job(&name).map(|job| Arc::clone(&job.spec));
                return Definition::Job(name, spec).into();
            }
            Definition::Pause(scope, _) => {
                let options = self.pauses().get(&scope).map(|pause| PauseOptions {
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
                let token = self.access().tokens.get(&name);
                Definition::Token(name, token.map(|it| Token { used: None, ..it.clone() }))
            }
            Definition::Team(name, _) => {
                let team = self.teams().get(&name).cloned();
                Definition::Team(name, team)
            }
            Definition::Expelled(node, _) => {
                let until = self.access().expelled.get(&node).copied();
                Definition::Expelled(node, until)
            }
        };
        let owner = self.writes.owners().get(&definition.key()).map_or("", String::as_str);
        Item::from(definition).owned_by(owner)
    }

    /// Returns all settings and jobs that files can define, those of each kind sorted by name.
    pub fn items(&self) -> impl Iterator<Item = Item> {
        [Definition::Timezone(String::new()), Definition::Misfire(self.misfire())]
            .into_iter()
            .chain(self.teams().iter().map(|(name, _)| Definition::Team(name.to_owned(), None)))
            .chain(self.calendars().map(|(name, _)| Definition::Calendar(name.clone(), None)))
            .chain(self.limits().iter().map(|(it, ..)| Definition::Limit(it.to_owned(), None)))
            .chain(self.outlets().map(|(name, _)| Definition::Notification(name.clone(), None)))
            .chain(self.access().roles.keys().map(|name| Definition::Role(name.clone(), None)))
            .chain(self.pauses().open().map(|pause| Definition::Pause(pause.scope.clone(), None)))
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
        self.pauses().of_cluster().is_some_and(|pause| !pause.allows_edits)
            && edits.clone().any(|edit| edit.after.job().is_some() && edit.before != edit.after)
            && !edits.any(lifts)
    }

    /// Returns a state that has only the time zone, its rules and the calendars that apply after
    /// `edits`.
    pub(crate) fn calendars_after<'a>(&self, edits: impl Iterator<Item = &'a Edit>) -> Self {
        Self { catalog: self.catalog.calendars_after(edits), ..Self::default() }
    }

    /// Returns the notification rules, roles and secrets that have the exact name of a job.
    pub(crate) fn settings_naming(&self, job: &JobName) -> Vec<Item> {
        let has = |patterns: &[String]| patterns.iter().any(|it| it == job.as_str());
        let rules = self.outlets().filter(|(_, it)| has(&it.rule.jobs));
        let rules = rules.map(|(name, _)| Definition::Notification(name.clone(), None));
        let roles = self.access().roles.iter().filter(|(_, it)| has(&it.jobs));
        let roles = roles.map(|(name, _)| Definition::Role(name.clone(), None));
        let secrets = self.secrets().filter(|(_, it)| has(&it.jobs));
        let secrets = secrets.map(|(name, _)| Definition::Secret(name.clone(), None));
        rules.chain(roles).chain(secrets).map(|like| self.item(&like)).collect()
    }

    /// Returns whether a job has other scheduled times under another name, as with `~` or `H`.
    pub(crate) fn times_depend_on_name(spec: &JobSpec, other: &JobName) -> bool {
        let times = |name| Schedule::parse_form(&spec.schedule, name).ok();
        !spec.is_child() && times(&spec.name) != times(other)
    }
}
