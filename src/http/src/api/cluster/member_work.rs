//! The slots of a member and what keeps runs from it, as the API shows them: [`WorkView`].

use std::ops::Not;

use cronclave_core::node::request::Member;
use cronclave_jobs::model::access::Role;
use schemars::JsonSchema;
use serde::Serialize;

/// The slots of a node, and whether it gets new runs.
#[derive(Default, JsonSchema, Serialize)]
pub(crate) struct WorkView<'a> {
    /// The number of its slots. Missing if it has no limit.
    #[serde(skip_serializing_if = "Option::is_none")]
    max_runs: Option<u32>,
    /// The number of slots that executions take. A team gets it only for its own nodes.
    #[serde(skip_serializing_if = "Option::is_none")]
    slots_in_use: Option<u32>,
    /// `true` while it waits for its executions in order to stop.
    #[serde(default, skip_serializing_if = "Not::not")]
    stopping: bool,
    /// `true` if it listens on no port. Then its addresses have no meaning.
    #[serde(default, skip_serializing_if = "Not::not")]
    dials_out: bool,
    /// Its drain, during which it gets no new runs.
    #[serde(skip_serializing_if = "Option::is_none")]
    drain: Option<DrainView<'a>>,
    /// Set while runs go to other nodes, because jobs fail to start on it.
    #[serde(skip_serializing_if = "Option::is_none")]
    avoided: Option<AvoidanceView<'a>>,
    /// Since when it has not answered. It is set a minute after that time.
    #[serde(skip_serializing_if = "Option::is_none")]
    gone_since: Option<String>,
}

/// A time in which a node gets no new runs.
#[derive(JsonSchema, Serialize)]
#[schemars(rename = "Drain")]
struct DrainView<'a> {
    /// Start of the drain.
    since: String,
    /// End of the drain; `null` if it lasts until the node is resumed.
    until: Option<String>,
    /// Reason for the drain; may be empty.
    reason: &'a str,
}

/// A time in which a node gets only the runs that no other node can take.
#[derive(JsonSchema, Serialize)]
#[schemars(rename = "Avoidance")]
struct AvoidanceView<'a> {
    /// End of that time.
    until: String,
    /// Why the last job could not start there; empty for a role for some jobs.
    reason: &'a str,
}

/// Returns whether a role may see the load of a node. That of a shared one shows other teams.
pub(crate) fn shows_load(role: &Role, member: &Member) -> bool {
    !role.is_of_teams() || member.audience.team().is_some()
}

impl<'a> WorkView<'a> {
    pub(crate) fn new(member: &'a Member, role: &Role) -> Self {
        let work = &member.work;
        Self {
            max_runs: work.max_runs,
            slots_in_use: shows_load(role, member).then_some(work.slots_in_use),
            stopping: work.is_stopping,
            dials_out: work.dials_out,
            drain: work.drain.as_ref().map(|it| DrainView {
                since: it.since.to_string(),
                until: it.until.map(|time| time.to_string()),
                reason: &it.reason,
            }),
            avoided: (work.avoided.as_ref())
                .map(|it| AvoidanceView { until: it.until.to_string(), reason: &it.reason }),
            gone_since: work.gone_since.map(|time| time.to_string()),
        }
    }
}
