//! The problem that more runs are due than the cluster can start, and the catch-up after it.

use std::collections::BTreeMap;
use std::time::Duration;

use cronclave_scheduler::dispatch::leader::{CLAIMS_MAX, UNSTARTED_MAX};

use super::{Found, Known, Severity, names};
use crate::id::{JobName, NodeName};
use crate::jobs::late_times::Span;
use crate::node::catch_up::COUNTED_MAX;
use crate::node::request::MemberStatus;
use crate::state::State;
use crate::time::Wall;
use cronclave_scheduler::admission::Phase;

/// How late a run has to be. A shorter peak is no problem.
const LAG_MIN: Duration = Duration::from_secs(10);

/// A leader that has claimed a run within this time is at work.
const CLAIMED_WITHIN: Duration = Duration::from_secs(5);

/// Number of executions that a node has not started, from which on it is named. It is less than the
/// number at which the node gets no more late runs.
const UNSTARTED_MIN: usize = UNSTARTED_MAX / 8;

/// Number of jobs that have got a new late time within [`SLIPPED_WITHIN`], from which on the
/// cluster is overloaded.
const SLIPPING_MIN: usize = 100;

const SLIPPED_WITHIN: Duration = Duration::from_secs(60);

/// Maximum number of late jobs to check.
const LOOKS_MAX: usize = 4_096;

/// Number of late runs from which on a catch-up is reported.
const CATCH_UP_MIN: u64 = 100;

impl Found {
    /// Adds the catch-up, if many late runs wait for their turn. In an overload there is none until
    /// their number falls.
    pub(super) fn in_catch_up(&mut self, known: &Known<'_>, state: &State, is_overloaded: bool) {
        let Some((runs, oldest)) = state.late_backlog(COUNTED_MAX) else { return };
        let (lag, left) =
            (known.right_time().saturating_since(oldest), known.status.observed.catch_up_left);
        if runs < CATCH_UP_MIN || lag < LAG_MIN || (is_overloaded && left.is_none()) {
            return;
        }
        let end = match left.map(|left| left.as_secs().max(1)) {
            Some(secs @ ..120) => format!("expected to end in {secs} s"),
            Some(secs) => format!("expected to end in {} min", secs.div_ceil(60)),
            None => "their number is not falling yet".to_owned(),
        };
        self.add(
            ("catching_up", Severity::Notice),
            format!(
                "the cluster is catching up on about {runs} late runs, the oldest {} s late; {end}",
                lag.as_secs()
            ),
            "wait, or drop late runs, now and in future: cronclave misfire latest",
        );
    }

    /// Adds the overload, if runs are late while nodes or the leader have more than they can do.
    /// Returns whether that is so.
    pub(super) fn in_overload(&mut self, known: &Known<'_>, state: &State) -> bool {
        let now = known.right_time();
        let mut unstarted: BTreeMap<&NodeName, usize> = BTreeMap::new();
        // All runs may have ended while a leader waits for its history.
        let mut is_at_work = now.saturating_since(state.last_claim()) <= CLAIMED_WITHIN;
        for execution in state.assigned() {
            is_at_work |= now.saturating_since(execution.claimed_at) <= CLAIMED_WITHIN;
            let is_ordered = execution.phase() == Phase::Ordered
                && execution.course.in_turn.is_none()
                && execution.not_before <= now;
            if let Some(node) = execution.node.as_ref().filter(|_| is_ordered) {
                *unstarted.entry(&node.name).or_default() += 1;
            }
        }
        // A node that is gone or has a full disk has a problem of its own.
        let well =
            known.members.iter().filter(|it| it.status == MemberStatus::Alive && !it.disk_full);
        let nodes = well.map(|member| &member.name);
        let nodes: Vec<_> = nodes.filter(|it| unstarted.get(it) >= Some(&UNSTARTED_MIN)).collect();
        let is_leader_behind = state.due_until(now - LAG_MIN).nth(CLAIMS_MAX).is_some();
        let slipping = slipping_since(state, now).filter(|_| is_at_work);
        if nodes.is_empty() && !(is_leader_behind && is_at_work) && slipping.is_none() {
            return false;
        }
        let since = state.late_since(now, LOOKS_MAX).into_iter().chain(slipping).min();
        let lag = since.map(|since| now.saturating_since(since));
        let Some(lag) = lag.filter(|lag| *lag >= LAG_MIN) else { return false };
        let (who, more) = match nodes.is_empty() {
            true => ("it".to_owned(), "add agents or give the servers faster machines"),
            false => (names(&nodes), "add nodes with the same tags"),
        };
        self.add(
            ("overloaded", Severity::Warning),
            format!(
                "the cluster is overloaded: more runs are due than {who} can start, and the oldest \
                 is {} s late",
                lag.as_secs()
            ),
            format!(
                "{more}, or run jobs less often. To drop late runs, now and in future: \
                 cronclave misfire latest"
            ),
        );
        true
    }
}

/// Returns the oldest late time, if many jobs fall behind again and again although they have nodes.
/// A frequent job is never due for long: it runs for its newest time, and the others become late.
/// An outage leaves each job only one range of late times.
fn slipping_since(state: &State, now: Wall) -> Option<Wall> {
    let least = JobName::least();
    let late = state.late_from(&least).take(LOOKS_MAX).map(|job| &job.late);
    let slipping = late.filter(|late| {
        let is_recent = |span: &Span| now.saturating_since(span.last) <= SLIPPED_WITHIN;
        late.reason.is_empty() && late.spans.len() > 1 && late.spans.last().is_some_and(is_recent)
    });
    let firsts: Vec<Wall> = slipping.filter_map(|late| late.first()).collect();
    firsts.iter().min().copied().filter(|_| firsts.len() >= SLIPPING_MIN)
}
