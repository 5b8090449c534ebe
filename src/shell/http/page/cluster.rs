//! The page with servers and agents: their state, and actions such as removing one.

use askama::Template;
use axum::response::Response;

use super::{Frame, Look, page};
use crate::node::request::RaftRole;
use crate::shell::http::error::ApiError;
use crate::shell::http::{Asked, Backend, cluster as calls};
use crate::shell::url::escape;

/// Tags that each node sets itself. They are left out of the list of tags, and some have columns of
/// their own.
const OWN: [&str; 9] =
    ["version", "server", "role", "expect", "rpc_addr", "port", "bootstrap", "dc", "region"];

#[derive(Template)]
#[template(path = "cluster.html")]
struct Cluster {
    frame: Frame,
    members: Vec<Shown>,
    term: u64,
    applied: String,
    cluster: String,
    level: u32,
}

struct Shown {
    name: String,
    path: String,
    addr: String,
    status: &'static str,
    part: &'static str,
    version: String,
    place: String,
    tags: Vec<String>,
    disk: &'static str,
    running: usize,
    votes: bool,
    leads: bool,
}

pub(super) async fn show<B: Backend>(asked: Asked<B>) -> Result<Response, ApiError> {
    let look = Look::at(&asked).await?;
    let members = calls::fetch_members(&asked, Asked::<B>::deadline()).await?;
    let state = &look.view.state;
    let members = members.into_iter().map(|member| {
        let tag = |key: &str| member.tags.get(key).cloned().unwrap_or_default();
        let own = |(key, _): &(&String, &String)| !OWN.contains(&key.as_str());
        let runs = state.open().filter(|row| {
            row.started_at.is_some() && row.node.as_ref().is_some_and(|node| node.id == member.id)
        });
        Shown {
            path: escape(member.name.as_str()),
            addr: member.gossip_addr.clone(),
            status: look.status.observed.status_of(&member),
            part: match member.raft {
                RaftRole::None => "agent",
                RaftRole::Learner => "learner",
                RaftRole::Voter => "voter",
                RaftRole::Leader => "leader",
            },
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
        }
    });
    page(&Cluster {
        members: members.collect(),
        term: look.status.term.0,
        applied: look.view.applied.map_or_else(String::new, |index| index.to_string()),
        cluster: state.cluster().map_or_else(String::new, |id| id.to_string()),
        level: state.level().0,
        frame: look.frame("cluster", "Cluster", "cluster".to_owned()),
    })
}
