//! The invariants of [`Alerts`].

use std::collections::BTreeSet;

use super::Alerts;
use super::notification_queue::{DEFERRED_MAX, WAITING_MAX};
use crate::state::invariants::{Checked, each};

impl Alerts {
    /// Checks the problems, accounts and queues of notifications. This part has no index.
    pub(crate) fn check(&self) -> Checked {
        each("a list has problems of its job, one of each kind", &self.problems, |job, all| {
            let kinds = all.iter().filter(|it| it.job == *job).map(|it| it.kind);
            !all.is_empty() && kinds.collect::<BTreeSet<_>>().len() == all.len()
        })?;
        each("the accounts of a job are within their limits", &self.accounts, |_, accounts| {
            accounts.is_bounded() && **accounts != Default::default()
        })?;
        each("a queue of notifications is bounded", &self.queues, |_, queue| {
            let deferred: usize = queue.deferred.values().map(|it| it.notices.len()).sum();
            queue.waiting.len() <= WAITING_MAX && deferred <= DEFERRED_MAX
        })
    }
}

#[cfg(test)]
mod tests {
    use crate::state::tests::invariants::finds;
    use crate::state::tests::invariants::first;

    #[test]
    fn each_damage_is_found() {
        finds("one of each kind", |it| first(&mut it.alerts.problems).extend_from_within(..1));
        finds("one of each kind", |it| first(&mut it.alerts.problems).clear());
        finds("is bounded", |it| {
            let waiting = &mut first(&mut it.alerts.queues).waiting;
            waiting.extend(vec![waiting[0].clone(); super::WAITING_MAX]);
        });
    }
}
