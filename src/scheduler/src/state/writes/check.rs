//! The invariants of [`Writes`].

use super::Writes;
use super::staged_parts::PARTS_MAX;
use crate::state::invariants::{Checked, each, same};

impl Writes {
    /// Rebuilds the index of request ids and compares it, and checks staged parts and owners.
    pub(crate) fn check(&self) -> Checked {
        same("writes.request_ids", &self.request_ids, &Vec::from(self.request_ids.clone()).into())?;
        let is_bounded = self.staged_parts() <= PARTS_MAX;
        each("a staged transaction has parts, within the limit", &self.staged.open, |_, it| {
            is_bounded && !it.parts.is_empty()
        })?;
        each("an owner has a name", &self.owners, |_, owner| !owner.is_empty())
    }
}

#[cfg(test)]
mod tests {
    use crate::id::{Boot, CommandId};
    use crate::state::tests::invariants::finds;
    use crate::state::tests::target;

    #[test]
    fn each_damage_is_found() {
        finds("writes.request_ids", |it| it.writes.request_ids.by_key.clear());
        finds("a staged transaction", |it| {
            let id = CommandId { node: target("n").id, boot: Boot(1), seq: 1 };
            it.writes.staged.open.insert(id, Default::default());
        });
        finds("an owner has", |it| {
            it.writes.owners.insert(it.items().last().unwrap().key(), String::new());
        });
    }
}
