//! Two repositories and a person who apply files with the same few names, with `--owner`, `--prune`
//! and `--take-over`. The checker `owners` reads these options from the name of the author.

use std::collections::BTreeSet;
use std::sync::Arc;

use cronclave_core::dispatch::plan::edits::Plan;
use cronclave_core::dispatch::plan::owners::Owner;
use cronclave_core::history::audit_entry::Author;
use cronclave_core::jobs::access::{Rank, Role};
use cronclave_core::jobs::definitions::{Definition, DefinitionKind, Item, Key};
use cronclave_core::node::request::{Request, Transaction};
use cronclave_core::state::State;

use super::clients::{Requester, author};
use super::{Event, Sim};
use crate::check::observations::OpId;
use crate::plan::Range;

/// The owners. The empty name is the person.
const OWNERS: [&str; 3] = ["red", "blue", ""];

/// Pause between two rounds.
const PAUSE: Range = Range::micros(1_000, 1_000_000);

impl Sim {
    /// Makes the next of `left` rounds. The changes of a round are planned on the same state.
    pub(super) fn apply_as_owners(&mut self, left: u32) {
        let Some(state) = self.begin_round(left, PAUSE, Event::Owners) else { return };
        for _ in 0..self.draws.admin.number(1..=3) {
            let name = OWNERS[self.draws.admin.index(OWNERS.len())];
            let takes_over = !name.is_empty() && self.draws.admin.chance(200_000);
            self.apply_as(&state, Owner { name, takes_over });
        }
    }

    fn apply_as(&mut self, state: &State, owner: Owner<'_>) {
        let numbers: BTreeSet<u64> = (0..2).map(|_| self.draws.admin.number(0..=7)).collect();
        let entries = numbers.into_iter().map(|it| owner.claim(state, self.shared_item(it)));
        let Ok(mut wanted) = entries.collect::<Result<Vec<Item>, String>>() else { return };
        let in_files: BTreeSet<Key> = wanted.iter().map(Item::key).collect();
        let prunes = !owner.name.is_empty() && self.draws.admin.chance(500_000);
        if prunes {
            let (extra, _) =
                owner.prune(state, &wanted, &[DefinitionKind::Job, DefinitionKind::Limit]);
            wanted.extend(extra.into_iter().map(|item| Item::from(item.definition.deleted())));
        }
        let plan = Plan::new(state, wanted, self.wall(), &Role::whole(Rank::Admin));
        let plan = plan.expect("the schedules are valid");
        let owned = plan.after.items().filter(|item| item.owner() == owner.name);
        let owned: BTreeSet<Key> = owned.map(|item| item.key()).collect();
        if prunes && plan.rejected.is_empty() && owned != in_files {
            let text = format!("{} has {in_files:?} in its files, and {owned:?} then", owner.name);
            self.violated("owners", &text);
        }
        if plan.edits.is_empty() {
            return;
        }
        let option = if owner.takes_over { "--take-over" } else { "" };
        let name = format!("apply --owner={} {option}", owner.name);
        let via = self.draws.admin.index(self.options.servers);
        self.ask(Requester::Nobody, via, |_, op| {
            let by = Arc::new(Author { name, ..Author::clone(&author(op)) });
            Request::Transaction(Some(by), Transaction::in_parts(&[&plan.edits]))
        });
    }

    fn shared_item(&mut self, number: u64) -> Item {
        let (name, value) = (format!("shared-{number}"), self.draws.admin.index(3) + 1);
        if number < 2 {
            return Definition::Limit(name, Some([1, 2, 3][value - 1])).into();
        }
        let mut spec = self.job(&name, format!("@every {value}m"), OpId(0));
        spec.displayname = Default::default();
        Definition::Job(spec.name.clone(), Some(Arc::new(spec))).into()
    }
}
