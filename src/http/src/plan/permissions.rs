//! The roles that may read and change each kind of job or setting: the same as in its own calls.

use cronclave_core::jobs::access::{Rank, Role};
use cronclave_core::jobs::definitions::{Definition, Edit, Item, Kind};
use cronclave_core::jobs::job::JobSpec;
use cronclave_core::jobs::pause_scope::Scope;
use cronclave_core::state::State;

/// Returns whether a role may read settings of this kind.
pub(super) fn reads_kind(role: &Role, kind: Kind) -> bool {
    role.rank == Rank::Admin || !matches!(kind, Kind::Notification | Kind::Role)
}

/// Returns whether a role may read an item, and the one that has its name in `state`.
pub(super) fn reads(role: &Role, state: &State, item: &Item) -> bool {
    let (Definition::Job(name, _) | Definition::Pause(Scope::Job(name), _)) = &item.definition
    else {
        return reads_kind(role, item.key().kind);
    };
    state.job(name).map(|job| &job.spec).into_iter().chain(item.job()).all(|it| role.covers(it))
}

/// Returns why a role may not make an edit of an item that it [`reads`].
pub(super) fn refusal(role: &Role, Edit { before, after }: &Edit) -> Option<String> {
    let is_toggle = before.job().zip(after.job()).is_some_and(|(old, new)| {
        **old == JobSpec { disabled: old.disabled, ..JobSpec::clone(new) }
    });
    let (rank, is_of_one_job) = match &after.definition {
        Definition::Job(..) => (if is_toggle { Rank::Operator } else { Rank::Editor }, true),
        Definition::Pause(scope, _) => (Rank::Operator, matches!(scope, Scope::Job(_))),
        Definition::Timezone(_)
        | Definition::Misfire(_)
        | Definition::Calendar(..)
        | Definition::Limit(..)
        | Definition::Notification(..)
        | Definition::Role(..) => (Rank::Admin, false),
    };
    let is_allowed = role.rank >= rank && (is_of_one_job || !role.is_narrow());
    let rank = rank.as_str();
    (!is_allowed).then(|| format!("this change needs the role {rank}, but the caller is {role}"))
}
