//! Owners of jobs and settings (`managed_by`), with which several repositories share a cluster.

use std::collections::BTreeSet;

use crate::model::definitions::{Definition, DefinitionKind, Item, Key};
use crate::state::State;

/// The owner in whose name items are saved and pruned.
#[derive(Clone, Copy, Debug)]
pub struct Owner<'a> {
    /// The name; empty for a change by hand, which leaves owners as they are.
    pub name: &'a str,
    /// Whether items of other owners are taken over.
    pub takes_over: bool,
}

impl Owner<'_> {
    /// Returns `item` with the owner that it has after it is saved.
    ///
    /// # Errors
    /// If the item names another owner, or belongs to one in the cluster.
    pub fn claim(self, state: &State, item: Item) -> Result<Item, String> {
        let before = state.item(&item.definition);
        let owner = match (self.name, item.owner()) {
            ("", "") => before.owner(),
            ("", name) | (name, "") => name,
            (name, named) if name == named => name,
            (name, named) => {
                return Err(format!("it has managed_by {named:?}, but --owner is {name:?}"));
            }
        };
        let (owner, other) = (owner.to_owned(), before.owner());
        if !other.is_empty() && other != owner && !self.takes_over {
            return Err(format!(
                "it has another owner, {other:?}; use --take-over to take it over"
            ));
        }
        Ok(item.owned_by(&owner))
    }

    /// Divides the items of these kinds that are not `wanted` into those to delete and those of
    /// other owners. Without a name, the items without an owner are deleted, and those of the
    /// owners that the wanted items have.
    pub fn prune(
        self,
        state: &State,
        wanted: &[Item],
        kinds: &[DefinitionKind],
    ) -> (Vec<Item>, Vec<Item>) {
        if kinds.is_empty() {
            return (Vec::new(), Vec::new());
        }
        let owners: BTreeSet<&str> = match self.name {
            "" => wanted.iter().map(Item::owner).chain([""]).collect(),
            name => BTreeSet::from([name]),
        };
        let wanted: BTreeSet<Key> = wanted.iter().map(Item::key).collect();
        let is_extra = |item: &Item| {
            let key = item.key();
            kinds.contains(&key.kind) && !wanted.contains(&key) && belongs_in_files(item)
        };
        state.items().filter(is_extra).partition(|item| owners.contains(item.owner()))
    }
}

/// The names of the notification rules that follow from the settings of servers.
pub const FROM_SETTINGS: [&str; 4] = [
    "from cronitor-endpoint",
    "from mail-host",
    "from pre-webhook-endpoint",
    "from webhook-endpoint",
];

/// Returns whether an item is exported and pruned. Unless they have an owner, pauses with an end
/// are not, nor are the notification rules that follow from the settings of servers.
pub fn belongs_in_files(item: &Item) -> bool {
    let it = &item.definition;
    let has_end = matches!(it, Definition::Pause(_, Some(options)) if options.until.is_some());
    let is_derived =
        matches!(it, Definition::Notification(name, _) if FROM_SETTINGS.contains(&name.as_str()));
    !item.owner().is_empty() || !(has_end || is_derived)
}
