//! Changes of many jobs and settings at once. They are planned as the API does it, on a state that
//! may be old, and sent even if the plan has errors.

use std::collections::BTreeSet;
use std::sync::Arc;

use cronclave_core::dispatch::plan::edits::Plan;
use cronclave_core::dispatch::plan::owners::Owner;
use cronclave_core::dispatch::plan::undo::{Changes, Past};
use cronclave_core::history::audit_entry::Author;
use cronclave_core::history::query::{Select, Subject};
use cronclave_core::id::JobName;
use cronclave_core::jobs::access::{Rank, Role};
use cronclave_core::jobs::definitions::{
    Definition, DefinitionKind, Edit, Item, Key, PauseOptions,
};
use cronclave_core::jobs::job::JobSpec;
use cronclave_core::jobs::pause_scope::Scope;
use cronclave_core::jobs::secrets::Secret;
use cronclave_core::node::request::{Request, Transaction};
use cronclave_core::state::level::Level;

use super::{Client, Purpose, job_name};
use crate::check::clients::transactions::backup_of;
use crate::cluster::clients::{TICK, author};
use crate::random::RandomStream;

/// A person, and two repositories that apply files with the same names.
pub(super) const OWNERS: [&str; 3] = ["", "red", "blue"];

/// The number of entries in a page of the audit log.
const PAGE: u64 = 3;

fn admin() -> Role {
    Role::whole(Rank::Admin)
}

/// Returns whether clients may bring back an old version of this. The plan controls the rest.
fn is_ours(key: &Key) -> bool {
    let pause = Item::from(Definition::Pause(Scope::Cluster, None));
    key.name != TICK && !key.name.starts_with("stock-") && *key != pause.key()
}

impl Client<'_> {
    /// Returns a job without a display name, by which checkers recognise a single write.
    fn job_item(&mut self, name: &JobName) -> Item {
        Arc::new(JobSpec { displayname: Default::default(), ..self.job(name) }).into()
    }

    fn item(&mut self) -> Item {
        let job = self.name();
        Item::from(match self.number(0..=15) {
            0 => Definition::Timezone(self.zone()),
            1 => self.calendar(Definition::Calendar),
            2 => self.limit(Definition::Limit),
            3..=5 => {
                Definition::Pause(self.scope(job), self.happens(50).then(PauseOptions::default))
            }
            6..=8 => Definition::Job(job, None),
            _ => return self.job_item(&job),
        })
    }

    pub(super) fn edits(&mut self) -> Option<Vec<Edit>> {
        let wanted = (0..self.pick(&[1, 2, 3, 4, 8])).map(|_| self.item()).collect();
        let edits = Plan::new(self.state, wanted, self.wall, &admin()).ok()?.edits;
        (!edits.is_empty()).then_some(edits)
    }

    /// Sends edits in parts of one, two or three.
    pub(super) fn commit(&mut self, edits: &[Edit]) -> Option<Request> {
        let len = 1 + self.draws.index(3) + edits.len() / 10;
        let by = self.caller().unwrap_or_else(|| author(self.op));
        let mut parts: Vec<Vec<Edit>> = edits.chunks(len).map(<[Edit]>::to_vec).collect();
        // A client with a token may be an operator, who cannot save texts.
        if by.credential.is_none() {
            self.add_texts(&mut parts);
        }
        let parts: Vec<&[Edit]> = parts.iter().map(Vec::as_slice).collect();
        (!parts.is_empty()).then(|| Request::Transaction(Some(by), Transaction::in_parts(&parts)))
    }

    /// Adds YAML texts to some edits of jobs, and sometimes changes only the text of another job.
    fn add_texts(&self, parts: &mut [Vec<Edit>]) {
        let (state, op) = (self.state, self.op.0);
        if state.level() < Level::SOURCES {
            return;
        }
        let mut draws = RandomStream::new(self.options.seed, &format!("texts {op}"));
        let with_text = |edit: &Edit, text: &str| {
            let job = edit.before.job().and_then(|spec| state.job(&spec.name));
            let is_revised = state.level() >= Level::REVISED_SOURCES;
            let revision = if is_revised { job.map(|it| it.revision) } else { None };
            Edit { source: Some(text.into()), revision, ..edit.clone() }
        };
        let text = format!("# Saved by request {op}\n");
        let mut named = BTreeSet::new();
        for edit in parts.iter_mut().flatten() {
            named.extend([edit.before.key(), edit.after.key()]);
            if edit.after.job().is_some() && edit.renames().is_none() && draws.chance(500_000) {
                *edit = with_text(edit, if draws.chance(100_000) { "" } else { &text });
            }
        }
        let others = state.jobs().take(self.options.jobs + 1).filter(|it| !it.spec.is_child());
        let others = others.map(|job| Item::from(Arc::clone(&job.spec)));
        let others =
            Vec::from_iter(others.filter(|it| is_ours(&it.key()) && !named.contains(&it.key())));
        if let Some(last) = parts.last_mut()
            && !others.is_empty()
            && draws.chance(150_000)
        {
            let item = &others[draws.index(others.len())];
            last.push(with_text(&Edit::new(item.clone(), item.clone()), &text));
        }
    }

    /// Takes a backup, or restores the last one.
    pub(super) fn restore(&mut self) -> Option<Request> {
        let (catches_up, is_renewed) = (self.happens(50), self.happens(30));
        let backup = self.memory.backup.as_ref();
        let restore = backup.map(|it| it.plan(self.state, self.wall, &admin(), catches_up));
        if restore.is_none() || is_renewed {
            self.memory.backup = Some(backup_of(self.state, is_ours));
        }
        self.commit(&restore?.ok()?.plan.edits)
    }

    pub(super) fn begin_undo(&mut self) -> Option<Request> {
        self.undo(Past::new(self.state, &admin(), Changes::Last))
    }

    /// Reads the next page of the audit log, or undoes the last change if it is known.
    pub(super) fn undo(&mut self, past: Past) -> Option<Request> {
        if let before @ Some(_) = past.next_page() {
            let select = Select::Deeds { of: Subject::Anything, before, limit: PAGE };
            return Some(self.read_for(Purpose::Undo(Box::new(past)), JobName::least(), select));
        }
        let mut plan = Plan::empty(self.state, self.wall);
        let undo = past.undo(&mut plan);
        if !undo.conflicts.is_empty() || !undo.wanted.iter().all(|item| is_ours(&item.key())) {
            return None;
        }
        plan.save(undo.wanted, &admin()).ok()?;
        self.used.push("undo");
        self.commit(&plan.edits)
    }

    /// Gives a job a free name. There is one more name than clients have jobs.
    pub(super) fn rename(&mut self, name: &JobName) -> Option<Request> {
        let names = (0..=self.options.jobs).map(|number| job_name(self.options, number));
        let (taken, free): (Vec<_>, Vec<_>) = names.partition(|it| self.state.job(it).is_some());
        let mut plan = Plan::empty(self.state, self.wall);
        let (from, to) = (self.one_of(&taken)?, self.one_of(&free).unwrap_or(name));
        plan.save(vec![Definition::Job(to.clone(), None).into()], &admin()).ok()?;
        plan.rename(from, to, &admin()).ok()?;
        if self.happens(30) {
            plan.save(vec![self.job_item(to)], &admin()).ok()?;
        }
        self.commit(&plan.edits)
    }

    /// Encrypts the value of a secret with another key, or sets the first one.
    pub(super) fn rekey(&mut self) -> Option<Request> {
        let Some((name, old)) = self.one_of(self.state.secrets()) else {
            self.used.clear();
            return Some(Request::Write(self.secret()));
        };
        let secret = Secret { sealed: self.op.0.to_le_bytes().to_vec(), ..Secret::clone(old) };
        let after = Definition::Secret(name.clone(), Some(Arc::new(secret)));
        self.commit(&[Edit::new(self.state.item(&after), after.into())])
    }

    /// Applies files with `--owner`, `--prune` and `--take-over`. The checker `owners` reads these
    /// options from the name of the author.
    pub(super) fn apply_as_owner(&mut self) -> Option<Request> {
        let (state, name) = (self.state, self.pick(&OWNERS));
        let owner = Owner { name, takes_over: !name.is_empty() && self.happens(20) };
        let jobs = BTreeSet::from([self.name(), self.name()]);
        let mut files: Vec<Item> = jobs.iter().map(|it| self.job_item(it).owned_by("")).collect();
        files.extend(self.happens(40).then(|| Definition::Limit(self.selector(), Some(2)).into()));
        let wanted = files.into_iter().map(|item| owner.claim(state, item).ok());
        let mut wanted: Vec<Item> = wanted.collect::<Option<_>>()?;
        let in_files: BTreeSet<Key> = wanted.iter().map(Item::key).collect();
        let prunes = !name.is_empty() && self.happens(50);
        if prunes {
            let kinds = [DefinitionKind::Job, DefinitionKind::Limit];
            let (extra, _) = owner.prune(state, &wanted, &kinds);
            wanted.extend(extra.into_iter().map(|item| Item::from(item.definition.deleted())));
        }
        let plan = Plan::new(state, wanted, self.wall, &admin()).ok()?;
        let owned = plan.after.items().filter(|item| item.owner() == name);
        let owned: BTreeSet<Key> = owned.map(|item| item.key()).collect();
        if prunes && plan.rejected.is_empty() && owned != in_files {
            let text = format!("{name} has {in_files:?} in its files, and {owned:?} then");
            self.memory.violation = Some(("owners", text));
        }
        let option = if owner.takes_over { "--take-over" } else { "" };
        let name = format!("apply --owner={name} {option}");
        let by = Some(Arc::new(Author { name, ..Author::clone(&author(self.op)) }));
        let transaction = Transaction::in_parts(&[&plan.edits]);
        (!plan.edits.is_empty()).then_some(Request::Transaction(by, transaction))
    }
}
