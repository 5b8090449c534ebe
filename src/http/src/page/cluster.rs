//! The page with servers and agents: their state, and actions such as removing one.

use askama::Template;
use axum::response::Response;
use cronclave_core::node::request::{Member, RaftRole};
use cronclave_net::url::escape;

use super::node_work::Work;
use super::{Frame, Look, page};
use crate::ApiCall;
use crate::error::ApiError;

/// Tags that each node sets itself. They are left out of the list of tags, and some have columns of
/// their own.
const OWN: [&str; 8] =
    ["version", "server", "expect", "rpc_addr", "port", "bootstrap", "dc", "region"];

#[derive(Template)]
#[template(path = "cluster.html")]
struct Cluster {
    frame: Frame,
    members: Vec<Shown>,
    has_teams: bool,
    has_slots: bool,
    term: u64,
    applied: String,
    cluster: String,
    level: u32,
}

/// A node, as pages show it.
pub(super) struct Shown {
    pub(super) name: String,
    pub(super) path: String,
    pub(super) addr: String,
    pub(super) status: &'static str,
    pub(super) part: &'static str,
    pub(super) team: Option<String>,
    pub(super) version: String,
    pub(super) place: String,
    pub(super) tags: Vec<String>,
    pub(super) disk: &'static str,
    pub(super) running: usize,
    pub(super) votes: bool,
    pub(super) leads: bool,
    pub(super) work: Work,
}

impl Shown {
    pub(super) fn new(look: &Look, member: &Member) -> Self {
        let tag = |key: &str| member.tags.get(key).cloned().unwrap_or_default();
        let own = |(key, _): &(&String, &String)| !OWN.contains(&key.as_str());
        let runs = look.view.state.live().filter(|row| {
            row.started_at.is_some() && row.node.as_ref().is_some_and(|node| node.id == member.id)
        });
        Self {
            path: escape(member.name.as_str()),
            addr: member.gossip_addr.clone(),
            status: look.status.observed.status_of(member),
            part: match member.raft {
                RaftRole::None => "agent",
                RaftRole::Learner => "learner",
                RaftRole::Voter => "voter",
                RaftRole::Leader => "leader",
            },
            team: member.audience.team().map(str::to_owned),
            version: tag("version"),
            place: format!("{}, {}", tag("dc"), tag("region")),
            tags: member
                .tags
                .iter()
                .filter(own)
                .map(|(key, value)| format!("{key}={value}"))
                .collect(),
            disk: if member.disk_full { "full" } else { "ok" },
            running: runs.count(),
            votes: matches!(member.raft, RaftRole::Voter | RaftRole::Leader),
            leads: member.raft == RaftRole::Leader,
            name: member.name.to_string(),
            work: Work::new(look, member),
        }
    }
}

pub(super) async fn show(asked: ApiCall) -> Result<Response, ApiError> {
    let look = Look::at(&asked).await?;
    let state = &look.view.state;
    let members = look.members.iter().map(|member| Shown::new(&look, member));
    page(&Cluster {
        members: members.collect(),
        has_teams: !state.teams().is_empty(),
        has_slots: look.members.iter().any(|member| member.work.max_runs.is_some()),
        term: look.status.term.0,
        applied: look.view.applied.map_or_else(String::new, |index| index.to_string()),
        cluster: state.cluster().map_or_else(String::new, |id| id.to_string()),
        level: state.level().0,
        frame: look.frame("cluster", "Cluster", "cluster".to_owned()),
    })
}
