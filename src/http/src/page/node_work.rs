//! The slots of a node, what keeps runs from it, and its buttons, as pages show them: [`Work`].

use cronclave_core::node::request::{Member, MemberStatus, RaftRole};
use cronclave_jobs::model::access::Rank;

use super::Look;
use super::formatting::Moment;
use super::frame::denied;
use crate::api::cluster::member_work::shows_load;
use crate::api::cluster::nodes::check_role;

/// See the [module](self).
pub(super) struct Work {
    /// The slots in use, if the user may see them.
    pub(super) used: Option<u32>,
    pub(super) max_runs: Option<u32>,
    pub(super) dials_out: bool,
    pub(super) notes: Vec<Note>,
    pub(super) is_drained: bool,
    pub(super) can_resume: bool,
    pub(super) can_forget: bool,
    /// The HTML attributes of buttons that need these roles for the node.
    pub(super) operator: String,
    pub(super) admin: String,
}

/// A reason why a node gets no runs, or fewer.
pub(super) struct Note {
    pub(super) word: &'static str,
    /// `until` or `since`, with a time.
    pub(super) time: Option<(&'static str, Moment)>,
    pub(super) reason: String,
}

impl Work {
    pub(super) fn new(look: &Look, member: &Member) -> Self {
        let work = &member.work;
        let note = |word, time: Option<_>, reason: &str| Note {
            word,
            time: time.map(|(word, at)| (word, Moment(at))),
            reason: reason.to_owned(),
        };
        let drain = work.drain.as_ref().map(|it| {
            let time = it.until.map_or(("since", it.since), |until| ("until", until));
            note("drained", Some(time), &it.reason)
        });
        let notes = [
            work.gone_since.map(|since| note("gone", Some(("since", since)), "")),
            work.is_stopping.then(|| note("stopping", None, "It waits for its executions.")),
            drain,
            work.avoided.as_ref().map(|it| note("avoided", Some(("until", it.until)), &it.reason)),
        ];
        let needs = |rank| {
            check_role(&look.whole_role, member, rank).map_or_else(|it| denied(&it), |()| "".into())
        };
        Self {
            used: shows_load(&look.role, member).then_some(work.slots_in_use),
            max_runs: work.max_runs,
            dials_out: work.dials_out,
            notes: notes.into_iter().flatten().collect(),
            is_drained: work.drain.is_some(),
            can_resume: work.drain.is_some() || work.avoided.is_some(),
            can_forget: member.status != MemberStatus::Alive && member.raft == RaftRole::None,
            operator: needs(Rank::Operator),
            admin: needs(Rank::Admin),
        }
    }

    /// Returns the slots as `3 of 8`; empty for a node without a limit.
    pub(super) fn slots(&self) -> String {
        match (self.used, self.max_runs) {
            (Some(used), Some(max)) => format!("{used} of {max}"),
            (None, Some(max)) => format!("{max} shared"),
            (_, None) => String::new(),
        }
    }
}
