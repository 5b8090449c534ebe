//! Jobs and settings as they were, from the audit log: [`Past`].
//!
//! The audit log has no values of secrets and tokens. So an undo deletes those that its change has
//! created, and brings none back.

mod sources;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use self::sources::Sources;
use super::edits::{Plan, with_timings};
use super::restore::ended_pause;
use crate::codec::encode;
use crate::history::audit_entry::{Act, AuditEntry};
use crate::history::retention::{DEEDS_LEN_MAX, DEEDS_MAX};
use crate::id::{ExecutionId, JobName, LogIndex};
use crate::model::access::{AccessChange, Rank, Role};
use crate::model::definitions::{Definition, Edit, Item, Key};
use crate::model::job::JobSpec;
use crate::model::pause_scope::Scope;
use crate::model::secrets::Secret;
use crate::state::command_result::Reject;
use crate::state::level::Level;
use crate::state::{State, returns_child};
use crate::time::{TICK, Wall};

/// The changes to take back.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Changes {
    /// The newest change of jobs or settings.
    Last,
    /// The change that the log entry with this index has made.
    One(LogIndex),
    /// All changes after this time.
    After(Wall),
}

/// An item as it was before a change, with the newest entry of the audit log about it.
type Earlier = (Item, Arc<AuditEntry>);

/// The jobs and settings that some changes have affected, as far as a role may read them.
#[derive(Clone, Debug)]
pub struct Past {
    state: State,
    role: Role,
    changes: Changes,
    /// Whether `changes` began as [`Changes::Last`].
    is_last: bool,
    /// Each item as it was before the changes.
    items: BTreeMap<Key, Earlier>,
    /// For a single change: the items as it has left them, if they were changed again later.
    later: BTreeMap<Key, Earlier>,
    /// The YAML texts that the changes, and later ones, have set.
    sources: Sources,
    /// The child jobs of others as they were before the changes took parents from them.
    foreign_children: BTreeMap<JobName, Arc<JobSpec>>,
    /// The log entry of the last one of `items` that was read.
    own_entry: Option<LogIndex>,
    /// The new and the old name of each renamed job, newest first.
    renames: Vec<(JobName, JobName)>,
    /// The names under which jobs were created after the entries that are still to be read.
    created: BTreeSet<JobName>,
    /// Number of changes of settings whose earlier values the audit log lacks.
    unknown: usize,
    /// The entry that was read last; `None` when all are read that are needed.
    before: Option<ExecutionId>,
    oldest: Wall,
    /// Number and size of the entries that were read, and of those after the oldest change.
    read: [(u64, u64); 2],
}

/// What an undo saves, and what it cannot take back.
#[derive(Clone, Debug, Default)]
#[non_exhaustive]
pub struct Undo {
    /// The items to save.
    pub wanted: Vec<Item>,
    /// The items that were changed again, and the jobs that cannot move back to their team yet,
    /// each with the reason. Nothing may be saved then.
    pub conflicts: Vec<(Key, String)>,
    /// The items that stay as they are, each with the reason.
    pub kept: Vec<(Key, String)>,
}

impl Past {
    /// Begins to read the audit log backwards from `state`.
    pub fn new(state: &State, role: &Role, changes: Changes) -> Self {
        let claim = state.applied().unwrap_or_default();
        Self {
            state: state.clone(),
            role: role.clone(),
            changes,
            is_last: changes == Changes::Last,
            items: BTreeMap::new(),
            later: BTreeMap::new(),
            sources: Sources::default(),
            foreign_children: BTreeMap::new(),
            own_entry: None,
            renames: Vec::new(),
            created: BTreeSet::new(),
            unknown: 0,
            before: Some(ExecutionId { claim, slot: u32::MAX }),
            oldest: Wall::EPOCH,
            read: [(0, 0); 2],
        }
    }

    /// Returns the id before which the next page of the audit log has to begin, if one is needed.
    pub fn next_page(&self) -> Option<ExecutionId> {
        self.before
    }

    /// Reads the next page of the audit log, which has the newest entries first.
    ///
    /// # Errors
    /// If the audit log does not have the changes, or not whole.
    pub fn read(&mut self, page: Vec<Arc<AuditEntry>>) -> Result<(), String> {
        if page.is_empty() {
            // The log deletes entries only when the changes after them have nearly filled it.
            let is_oldest = self.before.is_some_and(|it| self.changes == Changes::One(it.claim));
            let (count, len) = self.read[usize::from(is_oldest)];
            if count >= DEEDS_MAX / 20 * 19 || len >= DEEDS_LEN_MAX / 20 * 19 {
                return Err(format!("the audit log reaches back only to {}", self.oldest));
            }
            return self.finish();
        }
        for entry in page {
            let is_older = match self.changes {
                Changes::Last => false,
                Changes::One(index) => entry.id.claim < index,
                Changes::After(at) => entry.at <= at,
            };
            if is_older {
                return self.finish();
            }
            if self.before.is_some_and(|it| it.claim != entry.id.claim) {
                self.read[1] = self.read[0];
            }
            self.read[0] = (self.read[0].0 + 1, self.read[0].1 + encode(&*entry).len() as u64);
            (self.before, self.oldest) = (Some(entry.id), entry.at);
            self.take(entry);
        }
        Ok(())
    }

    fn finish(&mut self) -> Result<(), String> {
        self.before = None;
        if self.items.is_empty() && !matches!(self.changes, Changes::After(_)) {
            let text = "the audit log has no such change of a job or a setting";
            return Err(self.gap().unwrap_or_else(|| text.to_owned()));
        }
        Ok(())
    }

    fn take(&mut self, entry: Arc<AuditEntry>) {
        let item = entry.item_before();
        let is_unknown = item.is_none() && changes_setting(&entry) && !self.role.is_of_teams();
        let item = item.filter(|item| self.state.has_in_files(&self.role, item));
        let is_credential = item.as_ref().is_some_and(|item| item.key().kind.is_credential());
        let differs = |item: &Item| {
            let is_same = *item == self.state.item(&item.definition);
            !is_credential && (!is_same || sources::differs(&entry, &self.state))
        };
        if self.changes == Changes::Last && (is_unknown || item.as_ref().is_some_and(differs)) {
            self.changes = Changes::One(entry.id.claim);
            // The entries of this change that came before belong to it, too.
            let own = self.later.extract_if(.., |_, (_, it)| it.id.claim == entry.id.claim);
            self.items.extend(own);
            self.sources.find_change(entry.id.claim);
        }
        let is_meant = match self.changes {
            Changes::Last => false,
            Changes::One(index) => entry.id.claim == index,
            Changes::After(_) => !is_credential,
        };
        self.unknown += usize::from(is_meant && is_unknown);
        let Some(item) = item else {
            // A child is audited before the parent that it loses, so it is read after that.
            if let Some(spec) = entry.before.as_ref().filter(|it| it.is_child())
                && self.own_entry == Some(entry.id.claim)
            {
                self.foreign_children.insert(spec.name.clone(), Arc::clone(spec));
            }
            return;
        };
        self.own_entry = is_meant.then_some(entry.id.claim);
        self.sources.take(&entry, is_meant);
        if let Some(job) = entry.job.clone().filter(|_| entry.act == Act::Create) {
            match entry.renamed_from() {
                Some(old) if is_meant && !self.created.contains(&job) => {
                    self.renames.push((job, old));
                }
                Some(_) => {}
                None => drop(self.created.insert(job)),
            }
        }
        let items = if is_meant { &mut self.items } else { &mut self.later };
        let newest = items.remove(&item.key()).map_or(entry, |(_, newest)| newest);
        items.insert(item.key(), (item, newest));
    }

    /// Returns each item as it was before the changes, with the newest entry about it.
    pub fn items(&self) -> impl Iterator<Item = &(Item, Arc<AuditEntry>)> {
        self.items.values()
    }

    /// Returns the jobs whose YAML texts the changes have replaced or deleted. Each comes with its
    /// name before them, and the oldest entry about its text, which has the earlier one.
    #[doc(hidden)]
    pub fn sources(&self) -> BTreeMap<JobName, Arc<AuditEntry>> {
        let mut all = BTreeMap::<JobName, Arc<AuditEntry>>::new();
        for (mut job, entry) in self.sources.oldest() {
            for (new, old) in &self.renames {
                if job == new && (entry.act != Act::Delete || !self.existed(job)) {
                    job = old;
                }
            }
            if self.existed(job) && all.get(job).is_none_or(|it| entry.id < it.id) {
                all.insert(job.clone(), Arc::clone(entry));
            }
        }
        all
    }

    /// Returns whether the changes affect a job that existed before them.
    fn existed(&self, job: &JobName) -> bool {
        let key = Definition::Job(job.clone(), None).key();
        self.items.get(&key).is_some_and(|(item, _)| item.job().is_some())
    }

    /// Returns the newest entry of the changes about an item.
    pub fn last_change(&self, key: &Key) -> Option<&AuditEntry> {
        self.items.get(key).map(|(_, entry)| &**entry)
    }

    /// Returns a warning if earlier values are missing.
    pub fn gap(&self) -> Option<String> {
        let count = Some(self.unknown).filter(|count| *count > 0)?;
        Some(format!(
            "{count} changes of settings were made before version 0.4, which is the first to keep \
             their earlier values"
        ))
    }

    /// Adds the renames to `plan` that take back those of the changes, and returns the rest of the
    /// undo. A job whose old name is in use again is deleted and saved instead.
    pub fn undo(&self, plan: &mut Plan) -> Undo {
        let mut undo = Undo::default();
        let mut unchanged = BTreeMap::new();
        for (new, old) in &self.renames {
            let is_active = |why: &String| *why == Reject::RunIsActive.to_string();
            if let Some(why) = plan.rename(new, old, &self.role).err().filter(is_active) {
                let key = Definition::Job(new.clone(), None).key();
                undo.conflicts.push((key, format!("it cannot get its old name back, since {why}")));
            }
            let linking = self.state.jobs_linking(new).filter(|it| self.role.covers(it));
            unchanged.extend(linking.map(|it| Item::from(Arc::clone(it))).map(|it| (it.key(), it)));
            // A step or setting with the new name before the rename must not follow the job back.
            unchanged.extend(self.state.settings_naming(new).into_iter().map(|it| (it.key(), it)));
        }
        unchanged.retain(|key, _| !self.items.contains_key(key) && !self.later.contains_key(key));
        undo.wanted.extend(
            unchanged
                .into_values()
                .filter(|it| it.job().is_some() || self.role == Role::whole(Rank::Admin)),
        );
        undo.wanted.extend(self.pauses_before_renames());
        for (key, (item, _)) in &self.items {
            let present = self.state.item(&item.definition);
            let later = self.later.get(key).filter(|(left, _)| ![left, item].contains(&&present));
            let later = later.map(|(_, entry)| entry);
            let later = later.or_else(|| self.sources.overwriter(item, &self.state));
            if key.kind.is_credential() {
                let present = plan.after.item(&item.definition);
                undo_credential(&mut undo, item, present, self.later.contains_key(key));
            } else if let Some(entry) = later {
                let text = format!("it was changed again by {}: undo that first", entry.describe());
                undo.conflicts.push((key.clone(), text));
            } else if ended_pause(&item.definition, plan.now).is_some() {
                undo.wanted.push(present.definition.deleted().into());
            } else {
                undo.wanted.push(item.clone());
            }
        }
        if self.state.level() >= Level::WHOLE_CHANGES {
            self.keep_older_children(plan, &undo.wanted);
        }
        undo.kept.extend(self.skipped());
        undo
    }

    /// Returns the newer changes that the search for the last one has skipped, each with a warning.
    fn skipped(&self) -> impl Iterator<Item = (Key, String)> {
        let skipped = self.later.iter().filter(|(key, _)| self.is_last && key.kind.is_credential());
        skipped.map(|(key, (_, entry))| {
            let text = format!(
                "{} stays, and an older change is taken back: undo without an id skips secrets, \
                 tokens and expulsions",
                entry.describe()
            );
            (key.clone(), text)
        })
    }

    /// Returns the pauses of the old names of jobs that the changes have renamed and then paused.
    /// Such a pause would otherwise follow its job back.
    fn pauses_before_renames(&self) -> Vec<Item> {
        let pause = |job: &JobName| Definition::Pause(Scope::Job(job.clone()), None);
        let mut found: Vec<Item> = Vec::new();
        for (new, old) in &self.renames {
            let [new, old] = [new, old].map(|it| self.state.item(&pause(it)));
            let is_set = self.items.contains_key(&new.key()) || found.contains(&new);
            if is_set && !self.items.contains_key(&old.key()) && !self.was_changed_again(&old.key())
            {
                found.push(old);
            }
        }
        found
    }

    /// Returns whether a job or setting was changed again after the changes.
    #[doc(hidden)]
    pub fn was_changed_again(&self, key: &Key) -> bool {
        self.later.contains_key(key)
    }

    /// Saves those children unchanged that have followed a job before the changes shared it with
    /// their team. They would lose it otherwise.
    fn keep_older_children(&self, plan: &mut Plan, wanted: &[Item]) {
        let state = &plan.after;
        let changed =
            wanted.iter().filter_map(|it| Some((&state.job(&it.job()?.name)?.spec, it.job()?)));
        let children: BTreeSet<JobName> =
            changed.flat_map(|(old, new)| state.unshared_children(old, new)).collect();
        for child in children {
            let item = state.item(&Definition::Job(child, None));
            let is_as_before = self.items.get(&item.key()).is_none_or(|(it, _)| *it == item);
            let is_older = is_as_before && !self.was_changed_again(&item.key());
            let edit = Edit::new(item.clone(), item);
            if is_older && state.check_edit(&self.role, &edit).is_ok() {
                plan.edits.push(edit);
            }
        }
    }

    /// As [`Self::keep_older_children`], for the children that the role cannot see.
    fn older_foreign_children(&self, edits: &[Edit]) -> Vec<Edit> {
        let mut children: BTreeSet<JobName> = BTreeSet::new();
        for edit in edits {
            if let (Some(old), Some(new)) = (edit.before.job(), edit.after.job()) {
                children.extend(self.state.unshared_children(old, new));
            }
        }
        let mut kept = Vec::new();
        for job in children.iter().filter_map(|name| self.state.job(name)) {
            let is_older = self.own_entry.is_some_and(|entry| job.revision.0 < entry.0);
            // A rename of a parent would change it before this edit.
            if is_older && self.renames.is_empty() && !self.role.covers(&job.spec) {
                let item = Item::from(Arc::clone(&job.spec));
                kept.push(Edit::new(item.clone(), item));
            }
        }
        kept
    }

    /// Keeps a deleted job that comes back from running for an `@after` before its deletion.
    fn keep_single_times(&self, plan: &mut Plan) {
        for edit in plan.edits.iter_mut().filter(|it| it.before.job().is_none()) {
            let deleted = self.last_change(&edit.after.key()).map(|it| it.at);
            let times = edit.after.job().map(|it| self.state.single_times(it, &["@after"]));
            if let Some(at) = times.into_iter().flatten().filter(|it| Some(*it) <= deleted).min() {
                edit.progress.get_or_insert_default().anchor = Some(at - TICK);
            }
        }
    }

    /// Completes a plan for saving: the jobs of others get the parents back that it restores,
    /// unless they were changed since. The client must not see these edits.
    #[doc(hidden)]
    pub fn return_foreign_children(&self, plan: &mut Plan) {
        if self.state.level() < Level::WHOLE_CHANGES {
            return;
        }
        self.keep_single_times(plan);
        let kept = self.older_foreign_children(&plan.edits);
        plan.edits.extend(kept);
        if self.foreign_children.is_empty() {
            return;
        }
        let mut whole = self.state.clone();
        let mut make = |edits: &[Edit]| {
            let timed = with_timings(&whole, edits, plan.now);
            timed.is_ok_and(|it| whole.try_edits((plan.now, &self.role), &[], &it).1.is_empty())
        };
        make(&plan.edits);
        let returned = self.foreign_children.values().filter_map(|earlier| {
            let present = Arc::clone(&self.state.job(&earlier.name)?.spec);
            let edit = Edit::new(present.into(), Arc::clone(earlier).into());
            let is_valid = returns_child(&plan.edits, &edit) && make(std::slice::from_ref(&edit));
            is_valid.then_some(edit)
        });
        let returned: Vec<Edit> = returned.collect();
        plan.edits.extend(returned);
    }
}

/// Takes back the change of a secret or a token, as far as that needs no value.
fn undo_credential(undo: &mut Undo, earlier: &Item, present: Item, was_set_again: bool) {
    let reason = match (&earlier.definition, &present.definition) {
        (Definition::Secret(_, None) | Definition::Token(_, None), it) if !it.exists() => return,
        _ if was_set_again => Some("it was changed again since, and stays"),
        (Definition::Secret(_, None) | Definition::Token(_, None), _) => None,
        (Definition::Secret(name, Some(old)), Definition::Secret(_, Some(it)))
            if old.set == it.set =>
        {
            let secret = Arc::new(Secret { sealed: it.sealed.clone(), ..Secret::clone(old) });
            return undo.wanted.push(Definition::Secret(name.clone(), Some(secret)).into());
        }
        (Definition::Expelled(..), _) => Some("it stays expelled"),
        _ => Some("its earlier value is not kept: set it again manually"),
    };
    match reason {
        Some(reason) => undo.kept.push((present.key(), reason.to_owned())),
        None => undo.wanted.push(present.definition.deleted().into()),
    }
}

fn changes_setting(entry: &AuditEntry) -> bool {
    match entry.act {
        Act::Timezone
        | Act::Limit
        | Act::Pause
        | Act::Resume
        | Act::Calendar
        | Act::Misfire
        | Act::Notify => true,
        Act::Access => AccessChange::is_role_note(&entry.note),
        Act::Create
        | Act::Change
        | Act::Delete
        | Act::Run
        | Act::Cancel
        | Act::Forget
        | Act::Secret
        | Act::Approval
        | Act::Repeat
        | Act::Backfill
        | Act::Rerun
        | Act::MarkDone
        | Act::Node
        | Act::Acknowledge
        | Act::TimezoneRules => false,
    }
}

#[cfg(test)]
mod tests;
