//! Problems that come from the fixed limits of a cluster.

use std::collections::{BTreeMap, BTreeSet};

use cronclave_scheduler::state::{NODE_COUNT_MAX, State};

use super::{Found, Known, LATE_AFTER, Severity, count_of, names};
use crate::id::{JobName, NodeId, NodeName};
use crate::membership::roster::MEMBERS_MAX;
use crate::node::request::MemberStatus;
use crate::state::limits::OPEN_PER_JOB_MAX;
use cronclave_scheduler::admission::Phase;
use cronclave_scheduler::state::notification_queue::{KEPT_FOR, WAITING_MAX};

const REACHED: (&str, Severity) = ("limit_reached", Severity::Warning);

/// Number of active executions of a job from which on they are a problem. A run on many nodes is
/// skipped before the limit itself is reached.
const CROWDED: usize = OPEN_PER_JOB_MAX / 10 * 9;

impl Found {
    pub(super) fn in_limits(&mut self, known: &Known<'_>, state: &State) {
        self.in_queues(known, state);
        self.in_starts(known, state);
        self.in_executions(state);
        if known.members.len() >= MEMBERS_MAX {
            self.add(
                REACHED,
                format!("the cluster has {MEMBERS_MAX} nodes, with dead ones: no others can join"),
                "lower serf-reconnect-timeout, so that dead nodes are forgotten earlier",
            );
        }
        if state.is_full_of_nodes() {
            self.add(
                REACHED,
                format!(
                    "the cluster has admitted {NODE_COUNT_MAX} node names: it does not record the \
                     starts of nodes with other names"
                ),
                "give new nodes the node-name of nodes that are gone",
            );
        }
    }

    fn in_queues(&mut self, known: &Known<'_>, state: &State) {
        let is_recent = |at| known.right_time().saturating_since(at) <= KEPT_FOR;
        for (name, queue) in state.outlets() {
            let text = match queue.dropped_at.filter(|at| is_recent(*at)) {
                Some(at) if !queue.drop_reason.is_empty() => {
                    let (count, reason) = (queue.dropped, &queue.drop_reason);
                    self.add(
                        ("notifications_dropped", Severity::Warning),
                        format!(
                            "mail is lost: rule {name} has dropped {count} in all, the last at \
                             {at} {reason}"
                        ),
                        "correct the address in the rule or in owner_email, or the mail server",
                    );
                    continue;
                }
                Some(at) => format!("has dropped {} in all, the last at {at}", queue.dropped),
                None if queue.waiting.len() >= WAITING_MAX => {
                    format!("has {WAITING_MAX} queued, and drops one for each new one")
                }
                None => continue,
            };
            self.add(
                ("notifications_dropped", Severity::Warning),
                format!("notifications are lost: rule {name} {text}"),
                "repair its receiver, or send fewer events or larger messages (on, gap); cronclave \
                 status shows the jobs that have failed meanwhile",
            );
        }
    }

    /// Adds the nodes that answer, but do not start their executions. A node refuses them while it
    /// has too many executions or unreported results.
    fn in_starts(&mut self, known: &Known<'_>, state: &State) {
        // Without a leader nothing starts, and that is already reported.
        if known.status.leader.is_none() {
            return;
        }
        let alive = known.members.iter().filter(|it| it.status == MemberStatus::Alive);
        let alive: BTreeSet<NodeId> = alive.map(|member| member.id).collect();
        let now = known.right_time();
        let late = state.assigned().filter(|execution| {
            execution.phase() == Phase::Ordered
                && execution.course.in_turn.is_none()
                && now.saturating_since(execution.not_before) >= LATE_AFTER
        });
        let nodes = late
            .filter_map(|execution| execution.node.as_ref())
            .filter(|it| alive.contains(&it.id));
        let nodes: BTreeSet<&NodeName> = nodes.map(|node| &node.name).collect();
        if !nodes.is_empty() {
            let nodes = names(&Vec::from_iter(nodes));
            self.add(
                ("runs_not_started", Severity::Warning),
                format!("executions have waited for more than a minute for their start on {nodes}"),
                "see them with cronclave running --waiting: a node starts nothing while it stops, \
                 while its disk is full, or while it has too many executions",
            );
        }
    }

    fn in_executions(&mut self, state: &State) {
        if state.open_count() < CROWDED {
            return;
        }
        let mut counts: BTreeMap<&JobName, usize> = BTreeMap::new();
        for execution in state.open() {
            *counts.entry(&execution.job).or_default() += 1;
        }
        counts.retain(|_, count| *count >= CROWDED);
        let jobs: Vec<&JobName> = counts.into_keys().collect();
        if let [first, ..] = jobs.as_slice() {
            self.add(
                REACHED,
                format!(
                    "runs are skipped beyond {OPEN_PER_JOB_MAX} active executions of a job, and \
                     there are {CROWDED} or more of {}",
                    count_of(&jobs)
                ),
                format!("see why they do not end: cronclave job explain {first}"),
            );
        }
    }
}
