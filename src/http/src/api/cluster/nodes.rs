//! Calls for the maintenance of a node: drain, resume and forget.

use std::sync::Arc;
use std::time::Duration;

use axum::extract::Path;
use axum::http::StatusCode;
use axum::response::Response;
use cronclave_base::id::NodeName;
use cronclave_core::node::drains::stranded_by;
use cronclave_core::node::request::{Member, RequestError, View, Write};
use cronclave_formats::job_warnings::hint;
use cronclave_formats::wording::unknown_node;
use cronclave_jobs::executors::Quoted;
use cronclave_jobs::model::access::{Denial, Rank, Role};
use cronclave_jobs::model::execution::Execution;
use cronclave_jobs::model::nodes::NodeChange;
use cronclave_schedule::values;
use cronclave_scheduler::state::State;
use cronclave_scheduler::state::command_result::{Applied, Reject};
use cronclave_scheduler::state::level::Level;
use cronclave_scheduler::view::ExecutionView;
use schemars::JsonSchema;
use serde::Serialize;

use super::members::{Done, fetch_members};
use super::rules::REASON_LEN_MAX;
use crate::ApiCall;
use crate::api::runs::waits;
use crate::computing::compute;
use crate::error::ApiError;
use crate::query::{Params, invalid};

/// Maximum length of a drain with an end. A longer one is more likely a typing error.
const DRAIN_MAX: Duration = Duration::from_secs(366 * 86_400);

/// Maximum number of jobs, and of executions, in the answer to a drain.
const LISTED_MAX: usize = 1_000;

/// The effect of a drain.
#[derive(JsonSchema, Serialize)]
#[schemars(rename = "NodeDrain")]
pub(crate) struct DrainAnswer<'a> {
    /// Name of the node.
    node: &'a str,
    /// Whether nothing was changed.
    dry_run: bool,
    /// End of the drain; `null` if it lasts until the node is resumed.
    until: Option<String>,
    /// The first 1,000 enabled jobs that have no node left.
    stranded: Vec<&'a str>,
    /// Number of all these jobs.
    stranded_total: usize,
    /// The first 1,000 executions that go on there.
    executions: Vec<ExecutionView<'a>>,
    /// Number of all these executions.
    executions_total: usize,
}

/// Checks whether a role has `rank` for a node: in the whole cluster, or in the team of the node.
/// The core decides that again. This check gives the reason, also in a dry run and on a page.
pub(crate) fn check_role(role: &Role, member: &Member, rank: Rank) -> Result<(), String> {
    let (name, wanted) = (&member.name, rank.as_str());
    let own = match role.is_narrow() {
        true => member.audience.team().and_then(|team| role.rank_in(team)),
        false => Some(role.rank),
    };
    match own {
        Some(_)
            if role.is_narrow() && member.work.drain.as_ref().is_some_and(|it| it.is_locked) =>
        {
            Err(Denial::Locked.to_string())
        }
        Some(own) if own >= rank => Ok(()),
        Some(own) => Err(format!("{name} needs the role {wanted}; yours is {}", own.as_str())),
        None => Err(format!(
            "{name} belongs to none of your teams, so it needs the role {wanted} for the whole \
             cluster"
        )),
    }
}

/// Returns the state, the members, and the name of the one that the caller wants to change. A node
/// that the caller cannot see does not exist.
async fn find(
    asked: &ApiCall,
    name: &str,
    rank: Rank,
) -> Result<(Arc<View>, Vec<Member>, NodeName), ApiError> {
    let view = asked.view(ApiCall::deadline()).await?;
    let members = fetch_members(asked, ApiCall::deadline()).await?;
    let Some(member) = members.iter().find(|it| it.name.as_str() == name) else {
        let names: Vec<&str> = members.iter().map(|it| it.name.as_str()).collect();
        let hint = if name.len() <= REASON_LEN_MAX { hint(name, &names) } else { String::new() };
        return Err(ApiError::NotFound(format!("{}{hint}", unknown_node(Quoted::new(name)))));
    };
    check_role(&asked.caller.role, member, rank).map_err(ApiError::Forbidden)?;
    // A leader of an older version could not even read the request.
    if view.state.level() < Level::FLEET {
        let text = "nothing was changed: nodes can be drained, resumed and forgotten once all \
                    servers run version 0.5 or later, and none has upgrade-hold set";
        return Err(ApiError::BadRequest(text.to_owned()));
    }
    let name = member.name.clone();
    Ok((view, members, name))
}

async fn change(asked: &ApiCall, name: &NodeName, change: NodeChange) -> Result<(), ApiError> {
    match asked.write(ApiCall::deadline(), Write::Node(name.clone(), change)).await {
        Ok(Applied::Rejected(Reject::NodeNotFound)) => Err(ApiError::Conflict(format!(
            "the cluster has no record of {name}: it is forgotten, or has not answered a leader of \
             this version yet"
        ))),
        Ok(Applied::Rejected(reject)) => Err(reject.into()),
        Ok(_) => Ok(()),
        Err(ApiError::Node(RequestError::Invalid(text))) => Err(ApiError::Conflict(text)),
        Err(error) => Err(error),
    }
}

/// Reads `?for=` and `?reason=`. A misspelt parameter must not make a drain endless, or real.
fn read_drain(params: &Params) -> Result<(Option<Duration>, String), ApiError> {
    let is_known = |key: &&str| matches!(*key, "for" | "reason" | "dry_run" | "pretty" | "stale");
    if let Some(key) = params.keys().find(|key| !is_known(key)) {
        let text =
            format!("unknown parameter {}: expected for, reason or dry_run", Quoted::new(key));
        return Err(ApiError::BadRequest(text));
    }
    let lasts = params.value("for").map(|text| match values::duration_with_unit(text) {
        Ok(lasts) if !lasts.is_zero() && lasts <= DRAIN_MAX => Ok(lasts),
        Ok(_) => Err(invalid("for", text, "a duration above 0 and up to 366 days")),
        Err(error) => Err(invalid("for", text, error.expected())),
    });
    let reason = params.value("reason").unwrap_or_default().trim();
    if reason.len() > REASON_LEN_MAX {
        return Err(ApiError::BadRequest(format!("the reason has over {REASON_LEN_MAX} bytes")));
    }
    Ok((lasts.transpose()?, reason.to_owned()))
}

/// `POST /v1/members/:member/drain`: the node gets no new runs. Another drain replaces the end and
/// the reason.
pub(crate) async fn drain(Path(name): Path<String>, asked: ApiCall) -> Result<Response, ApiError> {
    let (lasts, reason) = read_drain(&asked.params)?;
    let (mut view, members, name) = find(&asked, &name, Rank::Operator).await?;
    let (dry_run, now) = (asked.params.flag("dry_run"), asked.api.now());
    let mut until = lasts.map(|lasts| now + lasts);
    if !dry_run {
        change(&asked, &name, NodeChange::Drain { lasts, reason }).await?;
        // The drain has begun, so a read that fails is no error.
        if let Ok(after) = asked.view(ApiCall::deadline()).await {
            let stored = after.state.known_node(&name).and_then(|it| it.drain.as_ref()?.until);
            (until, view) = (until.and(stored).or(until), after);
        }
    }
    let work = compute(move || {
        let (state, is_here) = (&view.state, |execution: &&Arc<Execution>| {
            is_on(&view.state, execution, name.as_str())
        });
        let stranded = stranded_by(state, &members, &name);
        let mut rows: Vec<_> = state.live().filter(is_here).take(LISTED_MAX).cloned().collect();
        waits::add_reasons(state, &mut rows, now);
        let answer = DrainAnswer {
            node: name.as_str(),
            dry_run,
            until: until.map(|time| time.to_string()),
            stranded: stranded.iter().take(LISTED_MAX).map(|job| job.as_str()).collect(),
            stranded_total: stranded.len(),
            executions: rows.iter().map(|execution| ExecutionView::from(&**execution)).collect(),
            executions_total: state.live().filter(is_here).count(),
        };
        asked.answer(StatusCode::OK, &answer)
    });
    Ok(work.await.expect("the state is only ever read"))
}

/// Returns whether an execution has the node with this name, or is a workflow or a retry that
/// needs it.
pub(crate) fn is_on(state: &State, execution: &Execution, node: &str) -> bool {
    execution.node.as_ref().is_some_and(|it| it.name.as_str() == node)
        || ((execution.course.workflow.is_some() || execution.is_retry())
            && NodeName::new(node).is_ok_and(|node| state.run_needs_node(execution, &node)))
}

/// `POST /v1/members/:member/resume`: ends the drain of a node, and its avoidance.
pub(crate) async fn resume(Path(name): Path<String>, asked: ApiCall) -> Result<Response, ApiError> {
    let (.., name) = find(&asked, &name, Rank::Operator).await?;
    change(&asked, &name, NodeChange::Resume).await?;
    Ok(asked.answer(StatusCode::OK, &Done { status: "resumed" }))
}

/// `POST /v1/members/:member/forget`: removes a node that does not answer from the members.
pub(crate) async fn forget(Path(name): Path<String>, asked: ApiCall) -> Result<Response, ApiError> {
    let (.., name) = find(&asked, &name, Rank::Admin).await?;
    change(&asked, &name, NodeChange::Forget).await?;
    Ok(asked.answer(StatusCode::OK, &Done { status: "forgotten" }))
}
