//! Calls for the cluster: this node, members, leader, time zone, and leaving the cluster.

use std::collections::BTreeMap;

use axum::body::Body;
use axum::extract::Path;
use axum::http::{HeaderValue, StatusCode, header};
use axum::response::{IntoResponse, Response};
use cronclave_base::id::NodeName;
use cronclave_core::node::problems::Voters;
use cronclave_core::node::request::{
    Consistency, Member, MemberStatus, NodeStatus, RaftRole, Reply, Request, RequestError, View,
    Write,
};
use cronclave_jobs::executors::plugins;
use cronclave_jobs::executors::plugins::Plugins;
use cronclave_jobs::model::access::AccessChange;
use cronclave_jobs::model::nodes::NodeChange;
use cronclave_schedule::{TZ_VERSION, Zones};
use cronclave_scheduler::state::command::Role;
use cronclave_scheduler::state::command_result::{Applied, Reject};
use cronclave_scheduler::state::level::Level;
use cronclave_scheduler::state::run_counts::Day;
use cronclave_scheduler::state::trust::TrustChange;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use tokio::time::Instant;

use super::member_work::WorkView;
use crate::error::ApiError;
use crate::query::invalid;
use crate::{ApiCall, mismatch, with_total};

/// The protocol version in the fields in which Dkron's clients expect that of Serf.
const GOSSIP_PROTOCOL: u8 = 1;

/// `GET /v1`: the state of this node.
pub(crate) async fn root(asked: ApiCall) -> Result<Response, ApiError> {
    let until = ApiCall::deadline();
    let status = status(&asked, until).await?;
    let members = fetch_members(&asked, until).await?;
    let count =
        |wanted: &str| members.iter().filter(|it| status.observed.status_of(it) == wanted).count();
    let view = fetch_stale(&asked, until, &status).await.ok().flatten();
    let optional = |value: Option<String>| value.unwrap_or_default();
    let text = |value: &str| value.to_owned();
    let agent = [
        ("name", status.name.to_string()),
        ("version", asked.api.config.version.to_owned()),
        ("tzdata", text(view.as_ref().map_or(TZ_VERSION, |view| view.state.zones().version()))),
        ("disk", status.disk_full.as_ref().map_or("ok".to_owned(), |why| format!("full: {why}"))),
    ];
    let serf = [
        ("members", members.len().to_string()),
        ("failed", count("failed").to_string()),
        ("left", count("left").to_string()),
    ];
    let list =
        |names: &[NodeName]| names.iter().map(NodeName::as_str).collect::<Vec<_>>().join(",");
    let spare = Voters::of(&status).spare().map(|spare| spare.to_string());
    let raft = [
        ("node_id", status.id.to_string()),
        ("cluster_id", optional(status.cluster.map(|id| id.to_string()))),
        ("state", text(raft_state(&status))),
        ("term", status.term.to_string()),
        ("leader", optional(status.leader.as_ref().map(ToString::to_string))),
        ("applied_index", optional(status.applied.map(|index| index.to_string()))),
        ("commit_index", optional(status.committed.map(|index| index.to_string()))),
        ("voters", list(&status.voters)),
        ("missing", list(&status.observed.silent)),
        ("can_lose", optional(spare)),
        ("waiting_for", optional(status.waiting_for.clone())),
        ("in_doubt", optional(status.in_doubt.clone())),
        ("warning", optional(status.divided.clone())),
    ];
    let view = RootView {
        agent: agent.into(),
        serf: serf.into(),
        raft: raft.into(),
        running: status.running,
        tags: &status.tags,
    };
    Ok(asked.answer(StatusCode::OK, &view))
}

/// `GET /v1/members`: all members that this node knows. Its own entry has a warning if something is
/// wrong with its cluster.
pub(crate) async fn members(asked: ApiCall) -> Result<Response, ApiError> {
    let until = ApiCall::deadline();
    let members = fetch_members(&asked, until).await?;
    let status = status(&asked, until).await?;
    let view = |it| MemberView {
        work: WorkView::new(it, &asked.caller.role),
        ..MemberView::full(it, &status)
    };
    let mut views: Vec<_> = members.iter().map(view).collect();
    if let Some(own) = views.iter_mut().find(|view| view.name == status.name.as_str()) {
        own.warning = status.divided.as_deref();
    }
    Ok(with_total(asked.answer(StatusCode::OK, &views), views.len()))
}

/// `GET /v1/leader`: the leader as a member, without `id` and `statusText`, as in Dkron.
pub(crate) async fn leader(asked: ApiCall) -> Result<Response, ApiError> {
    let until = ApiCall::deadline();
    let status = status(&asked, until).await?;
    let Some(name) = status.leader.clone() else { return Err(no_leader(status)) };
    let members = fetch_members(&asked, until).await?;
    match members.iter().find(|member| member.name == name) {
        Some(member) => Ok(asked.answer(StatusCode::OK, &MemberView::bare(member))),
        None => {
            let text = format!("{name} is the leader, but not in the list of members yet");
            Err(RequestError::NoLeader(text).into())
        }
    }
}

/// `GET /v1/isleader`: whether this node is the leader.
pub(crate) async fn is_leader(asked: ApiCall) -> Result<Response, ApiError> {
    let status = status(&asked, ApiCall::deadline()).await?;
    Ok(if status.is_leader {
        asked.answer(StatusCode::OK, &"I am a leader")
    } else {
        asked.answer(StatusCode::NOT_FOUND, &"I am a follower")
    })
}

/// `POST /v1/members/:member/remove`: takes away the vote of a server that never comes back. A
/// server that is alive is removed only with `?force`.
pub(crate) async fn remove(
    Path(member): Path<String>,
    asked: ApiCall,
) -> Result<Response, ApiError> {
    let request = Request::Remove { member: member.clone(), is_forced: asked.params.flag("force") };
    let reply = asked.ask(ApiCall::deadline(), request).await;
    let has_no_vote = matches!(reply, Ok(Reply::Removed) | Err(RequestError::ServerNotFound(_)));
    if has_no_vote && let Some(name) = lost_server(&asked, &member).await {
        asked.write(ApiCall::deadline(), Write::Node(name, NodeChange::Forget)).await?;
    } else {
        let reply = reply?;
        let Reply::Removed = reply else { return Err(mismatch(&reply)) };
    }
    Ok(asked.answer(StatusCode::OK, &Done { status: "removed" }))
}

/// Returns the server with the name or id `member`, if the cluster still expects it back.
async fn lost_server(asked: &ApiCall, member: &str) -> Option<NodeName> {
    let state = asked.own_state(Consistency::Stale).await.ok()?;
    let mut names = state.lost_servers().names.iter().filter_map(|it| NodeName::new(it).ok());
    names.find(|name| {
        name.as_str() == member || state.node(name).is_some_and(|it| it.id.to_string() == member)
    })
}

/// `POST /v1/members/:member/expel`: revokes the certificate of an agent.
pub(crate) async fn expel(
    Path(member): Path<String>,
    asked: ApiCall,
) -> Result<Response, ApiError> {
    let node = NodeName::new(&member).map_err(|error| ApiError::BadRequest(error.to_string()))?;
    let view = asked.view(ApiCall::deadline()).await?;
    // A node that has got a certificate may never have started.
    let certified = view.state.registry().certificates().get(&node).filter(|it| !it.is_server);
    match view.state.node(&node).map(|known| known.role).or(certified.map(|_| Role::Agent)) {
        None => return Err(ApiError::NotFound(format!("node {node} does not exist"))),
        Some(Role::Server) => {
            return Err(ApiError::Conflict(format!(
                "{node} is a server, and can create certificates itself: remove it from the \
                 cluster, and run cronclave key rotate"
            )));
        }
        Some(Role::Agent) => {}
    }
    let write = match view.state.level() >= Level::TRUST {
        true => Write::Trust(Box::new(TrustChange::Expel(node, asked.api.now()))),
        false => Write::Access(AccessChange::Expel { node, at: asked.api.now() }),
    };
    if let Applied::Rejected(reject) = asked.write(ApiCall::deadline(), write).await? {
        return Err(ApiError::Conflict(reject.to_string()));
    }
    Ok(asked.answer(StatusCode::OK, &Done { status: "expelled" }))
}

/// Result of an action.
#[derive(JsonSchema, Serialize)]
pub(crate) struct Done {
    /// Result, for example `removed`.
    pub(crate) status: &'static str,
}

/// The server that takes over leadership. It still has to be elected.
#[derive(JsonSchema, Serialize)]
pub(crate) struct Heir {
    /// Name of the server.
    leader: String,
}

/// `POST /v1/leader`: transfers leadership to the server `?to=`, or else to the most suitable one.
pub(crate) async fn hand_over(asked: ApiCall) -> Result<Response, ApiError> {
    let request = Request::HandOver { to: asked.params.value("to").map(str::to_owned) };
    let reply = asked.ask(ApiCall::deadline(), request).await?;
    let Reply::HandsOver(heir) = reply else { return Err(mismatch(&reply)) };
    Ok(asked.answer(StatusCode::ACCEPTED, &Heir { leader: heir.to_string() }))
}

/// Number of executions that succeeded and failed on one day, as in Dkron.
#[derive(JsonSchema, Serialize)]
struct DayView {
    /// Start of the day, in UTC.
    date: String,
    /// Number of executions that succeeded.
    success_count: u64,
    /// Number of executions that failed.
    failed_count: u64,
}

/// Statistics by day, oldest first. The last day is today.
#[derive(JsonSchema, Serialize)]
#[schemars(rename = "Stats")]
pub(crate) struct StatsView {
    /// One entry for each day.
    stats: Vec<DayView>,
}

/// `GET /v1/stats`: the number of executions that succeeded and failed on each of the last
/// `?days=`.
pub(crate) async fn stats(asked: ApiCall) -> Result<Response, ApiError> {
    let days = match asked.params.number("days")? {
        None => 30,
        Some(days @ 1..=365) => days,
        Some(days) => return Err(invalid("days", &days.to_string(), "a number from 1 to 365")),
    };
    let view = asked.view(ApiCall::deadline()).await?;
    let today = asked.cluster_time().await.as_secs().div_euclid(86_400);
    let counted: BTreeMap<_, _> = view.state.tally().days().map(|day| (day.number, *day)).collect();
    let recent = (today + 1 - i64::try_from(days).unwrap_or(0)..=today)
        .map(|number| counted.get(&number).copied().unwrap_or(Day { number, ..Day::default() }));
    let stats = recent.map(|day| DayView {
        date: day.start().to_string(),
        success_count: day.succeeded,
        failed_count: day.failed,
    });
    Ok(asked.answer_read(&StatsView { stats: stats.collect() }))
}

/// `POST /v1/leave`: hands over leadership, leaves the cluster and stops this node.
pub(crate) async fn leave(asked: ApiCall) -> Result<Response, ApiError> {
    let reply = asked.ask(ApiCall::deadline(), Request::Leave).await?;
    let Reply::Left = reply else { return Err(mismatch(&reply)) };
    let answer = asked.answer(StatusCode::OK, &Done { status: "left" });
    let close = [(header::CONNECTION, HeaderValue::from_static("close"))];
    Ok((close, answer).into_response())
}

/// `GET /v1/timezone`: the default time zone of jobs.
pub(crate) async fn timezone(asked: ApiCall) -> Result<Response, ApiError> {
    let view = asked.view(ApiCall::deadline()).await?;
    let zone = Some(view.state.timezone()).filter(|zone| !zone.is_empty()).unwrap_or("UTC");
    Ok(asked.answer_read(&ZoneView { timezone: zone.to_owned() }))
}

/// `PUT /v1/timezone`: changes the default time zone. It applies to the jobs without their own at
/// once.
pub(crate) async fn set_timezone(asked: ApiCall, body: Body) -> Result<Response, ApiError> {
    let body = asked.payload(body).await?;
    let wanted: ZoneView =
        serde_json::from_slice(&body).map_err(|error| ApiError::Payload(error.to_string()))?;
    let known = check_zones(&asked, |zones| zones.get(&wanted.timezone).map(drop)).await;
    known.map_err(|error| ApiError::BadRequest(error.to_string()))?;
    let write = Write::SetTimezone(wanted.timezone.clone());
    match asked.write(ApiCall::deadline(), write).await? {
        Applied::SettingsChanged | Applied::Repeated => Ok(asked.answer(StatusCode::OK, &wanted)),
        Applied::Rejected(Reject::Forgotten) => Err(RequestError::Unknown.into()),
        applied @ (Applied::Founded(_)
        | Applied::Admitted
        | Applied::Saved(_)
        | Applied::Staged
        | Applied::Put { .. }
        | Applied::Deleted(_)
        | Applied::Toggled(_)
        | Applied::Claimed(_)
        | Applied::Started
        | Applied::Finished { .. }
        | Applied::Rejected(_)
        | Applied::Cancelled
        | Applied::Placed
        | Applied::Marked(_)
        | Applied::ClockSet { .. }) => {
            tracing::error!(?applied, "the result of a write does not match the request");
            Err(ApiError::Mismatch)
        }
    }
}

/// Runs a check of the names of time zones. If the built-in rules lack one, those of the cluster
/// decide.
pub(crate) async fn check_zones<E>(
    asked: &ApiCall,
    check: impl Fn(&Zones) -> Result<(), E>,
) -> Result<(), E> {
    let Err(error) = check(Zones::built_in()) else { return Ok(()) };
    asked.view(ApiCall::deadline()).await.map_or(Err(error), |view| check(view.state.zones()))
}

/// The default time zone, for jobs without their own.
#[derive(Deserialize, JsonSchema, Serialize)]
#[schemars(rename = "Timezone")]
pub(crate) struct ZoneView {
    /// Name of the time zone, such as `Europe/Berlin`.
    timezone: String,
}

/// The state of the server that answers.
#[derive(JsonSchema, Serialize)]
#[schemars(rename = "Server")]
pub(crate) struct RootView<'a> {
    /// Name, version, time zone database and disk of this server.
    agent: BTreeMap<&'static str, String>,
    /// Number of members by state, as known by gossip.
    serf: BTreeMap<&'static str, String>,
    /// State of Raft as this server sees it: leader, term, log positions and voters.
    raft: BTreeMap<&'static str, String>,
    /// Number of executions that run on this server.
    running: usize,
    /// Tags of this server.
    tags: &'a BTreeMap<String, String>,
}

/// A member of the cluster. The field names are those of Dkron, which uses Serf's Go structure.
#[derive(JsonSchema, Serialize)]
#[schemars(rename = "Member")]
pub(crate) struct MemberView<'a> {
    /// Name of the node.
    #[serde(rename = "Name")]
    name: &'a str,
    /// IP address or host for gossip.
    #[serde(rename = "Addr")]
    addr: &'a str,
    /// Port for gossip.
    #[serde(rename = "Port")]
    port: u16,
    /// Tags of the node.
    #[serde(rename = "Tags")]
    tags: &'a BTreeMap<String, String>,
    /// State as a number: 1 for alive, 3 for left, 4 for failed or expelled.
    #[serde(rename = "Status")]
    status: u8,
    /// Always 1. Clients of Dkron expect this field.
    #[serde(rename = "ProtocolMin")]
    protocol_min: u8,
    /// Always 1. Clients of Dkron expect this field.
    #[serde(rename = "ProtocolMax")]
    protocol_max: u8,
    /// Always 1. Clients of Dkron expect this field.
    #[serde(rename = "ProtocolCur")]
    protocol_cur: u8,
    /// Always 1. Clients of Dkron expect this field.
    #[serde(rename = "DelegateMin")]
    delegate_min: u8,
    /// Always 1. Clients of Dkron expect this field.
    #[serde(rename = "DelegateMax")]
    delegate_max: u8,
    /// Always 1. Clients of Dkron expect this field.
    #[serde(rename = "DelegateCur")]
    delegate_cur: u8,
    /// Id of the node.
    #[serde(skip_serializing_if = "Option::is_none")]
    id: Option<String>,
    /// State as text: `alive`, `left`, `failed` or `expelled`.
    #[serde(rename = "statusText", skip_serializing_if = "Option::is_none")]
    status_text: Option<&'static str>,
    /// `full` if the disk of the node is full, else `ok`.
    #[serde(skip_serializing_if = "Option::is_none")]
    disk: Option<&'static str>,
    /// Address for connections between nodes.
    peer_addr: &'a str,
    /// Role in Raft: `leader`, `voter`, `learner` or `none`.
    raft: &'static str,
    /// The team of the node. Missing for a node that teams share.
    #[serde(skip_serializing_if = "Option::is_none")]
    team: Option<&'a str>,
    /// Warning if the servers have formed several clusters instead of one. Only for the server that
    /// answers.
    #[serde(skip_serializing_if = "Option::is_none")]
    warning: Option<&'a str>,
    #[serde(flatten)]
    work: WorkView<'a>,
}

impl<'a> MemberView<'a> {
    fn full(member: &'a Member, status: &NodeStatus) -> Self {
        let text = status.observed.status_of(member);
        let id = Some(member.id.to_string());
        let disk = Some(if member.disk_full { "full" } else { "ok" });
        Self { id, status_text: Some(text), disk, ..Self::bare(member) }
    }

    fn bare(member: &'a Member) -> Self {
        let (addr, port) = split_addr(&member.gossip_addr);
        Self {
            name: member.name.as_str(),
            addr,
            port,
            tags: &member.tags,
            status: match member.status {
                MemberStatus::Alive => 1,
                MemberStatus::Left => 3,
                MemberStatus::Failed => 4,
            },
            protocol_min: GOSSIP_PROTOCOL,
            protocol_max: GOSSIP_PROTOCOL,
            protocol_cur: GOSSIP_PROTOCOL,
            delegate_min: GOSSIP_PROTOCOL,
            delegate_max: GOSSIP_PROTOCOL,
            delegate_cur: GOSSIP_PROTOCOL,
            id: None,
            status_text: None,
            disk: None,
            peer_addr: &member.peer_addr,
            raft: match member.raft {
                RaftRole::None => "none",
                RaftRole::Learner => "learner",
                RaftRole::Voter => "voter",
                RaftRole::Leader => "leader",
            },
            team: member.audience.team(),
            warning: None,
            work: WorkView::default(),
        }
    }
}

pub(crate) async fn status(asked: &ApiCall, until: Instant) -> Result<NodeStatus, ApiError> {
    let reply = asked.ask(until, Request::Status).await?;
    let Reply::Status(status) = reply else { return Err(mismatch(&reply)) };
    Ok(*status)
}

pub(crate) async fn fetch_members(
    asked: &ApiCall,
    until: Instant,
) -> Result<Vec<Member>, ApiError> {
    let reply = asked.ask(until, Request::Members).await?;
    let Reply::Members(members) = reply else { return Err(mismatch(&reply)) };
    Ok(members)
}

/// Returns the plugins that the members have, including members that are down at the moment.
pub(crate) async fn fetch_plugins(asked: &ApiCall) -> Result<Plugins, ApiError> {
    let members = fetch_members(asked, ApiCall::deadline()).await?;
    let tags = members.iter().filter_map(|member| member.tags.get(plugins::TAG));
    Ok(Plugins::of_tags(tags.map(String::as_str)))
}

/// Returns the replicated state as this server has it, which works without a leader. An agent has
/// none.
pub(crate) async fn fetch_stale(
    asked: &ApiCall,
    until: Instant,
    status: &NodeStatus,
) -> Result<Option<Box<View>>, ApiError> {
    if !status.server {
        return Ok(None);
    }
    let reply = asked.ask(until, Request::Read(Consistency::Stale)).await?;
    let Reply::View(view) = reply else { return Err(mismatch(&reply)) };
    Ok(Some(view))
}

/// Returns the error for a missing leader. It says what the cluster waits for, if the node knows.
pub(crate) fn no_leader(status: NodeStatus) -> ApiError {
    let missing = status.waiting_for.unwrap_or_else(|| "an election is under way".to_owned());
    RequestError::NoLeader(missing).into()
}

fn raft_state(status: &NodeStatus) -> &'static str {
    if status.is_leader {
        "Leader"
    } else if status.leader.is_some() {
        "Follower"
    } else {
        "NoLeader"
    }
}

/// Splits `ip:port` or `[ip]:port`.
fn split_addr(addr: &str) -> (&str, u16) {
    let (host, port) = addr.rsplit_once(':').unwrap_or((addr, "0"));
    let host = host.strip_prefix('[').and_then(|h| h.strip_suffix(']')).unwrap_or(host);
    (host, port.parse().unwrap_or(0))
}
