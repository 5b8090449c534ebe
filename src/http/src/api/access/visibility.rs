//! Removes from the node's replies what a restricted role may not see: [`Api::read_as`].
//!
//! Handlers get the state, the members, the status and the history through here, so they need no
//! filters of their own.

use std::sync::Arc;

use cronclave_core::node::request::{Consistency, Member, NodeStatus, RaftRole, Reply, Request};
use cronclave_jobs::history::audit_entry::{Act, AuditEntry, Author};
use cronclave_jobs::history::query::{Page, Select, Subject};
use cronclave_jobs::history::retention::DEEDS_PAGE_MAX;
use cronclave_jobs::model::access::{Rank, Role};
use cronclave_jobs::model::execution::{Execution, Outcome};
use cronclave_jobs::model::teams::{Audience, Teams};
use cronclave_schedule::id::{ExecutionId, JobName};
use cronclave_scheduler::state::State;

use crate::{Api, Backend};

/// What the audit log has instead of a member of another team.
const ANOTHER_TEAM: &str = "(another team)";

/// What a team learns about separate clusters. The full text counts the jobs of each.
const DIVIDED: &str = "the servers have formed several clusters instead of one";

impl Api {
    /// Sends a request that changes nothing, and returns the reply as a restricted role sees it.
    pub(crate) async fn read_as(&self, role: &Arc<Role>, request: Request) -> Reply {
        let is_of_teams = role.is_of_teams();
        let request = match request {
            Request::Executions {
                select: Select::Deeds { of: Subject::Anything, before, limit },
                consistency,
                ..
            } if is_of_teams => return self.audit_log_of(role, before, limit, consistency).await,
            Request::Executions { job, select, consistency } => {
                Request::ExecutionsAs(Arc::clone(role), job, select, consistency)
            }
            request @ (Request::Write(_)
            | Request::WriteBy(..)
            | Request::Transaction(..)
            | Request::Read(_)
            | Request::ExecutionsAs(..)
            | Request::Members
            | Request::Status
            | Request::Output { .. }
            | Request::Leave
            | Request::Remove { .. }
            | Request::HandOver { .. }) => request,
        };
        let mut reply = self.backend.request(request).await;
        match &mut reply {
            Reply::View(view) => {
                view.state = self.role_views.of(role, std::mem::take(&mut view.state)).await
            }
            // The reason is about a job, which may be outside of the role.
            Reply::Members(members) if !is_of_teams => {
                let avoided = members.iter_mut().filter_map(|it| it.work.avoided.as_mut());
                avoided.for_each(|it| it.reason.clear());
            }
            // A team calls only its own jobs.
            Reply::Executions(page) if !is_of_teams => self.hide_calls(role, &mut page.rows).await,
            _ if !is_of_teams => {}
            Reply::Members(members) => members.retain_mut(|member| show_member(role, member)),
            Reply::Status(status) => show_status(role, status, &self.local_state().await),
            Reply::Executions(page) => {
                page.rows.retain(|execution| is_own(role, &execution.job));
                if !page.deeds.is_empty() {
                    show_entries(role, &mut page.deeds, &self.local_state().await);
                }
            }
            Reply::Written(_)
            | Reply::Left
            | Reply::Removed
            | Reply::HandsOver(_)
            | Reply::Output(_)
            | Reply::Failed(_) => {}
        }
        reply
    }

    /// Removes the errors of called jobs that a role cannot open from the executions of callers.
    async fn hide_calls(&self, role: &Role, executions: &mut [Arc<Execution>]) {
        if executions.iter().all(|it| it.without_hidden_calls(&|_| false).is_none()) {
            return;
        }
        let state = self.local_state().await;
        let shows = |job: &JobName| state.job(job).is_some_and(|it| role.covers(&it.spec));
        for execution in executions {
            if let Some(shown) = execution.without_hidden_calls(&shows) {
                *execution = Arc::new(shown);
            }
        }
    }

    /// Returns the whole state of this server. That of an agent is empty.
    pub(crate) async fn local_state(&self) -> State {
        let reply = self.backend.request(Request::Read(Consistency::Stale)).await;
        if let Reply::View(view) = reply { view.state } else { State::default() }
    }

    /// Returns a page of the audit log for a role in teams. It is full unless the log ends, however
    /// many entries of other teams lie between.
    async fn audit_log_of(
        &self,
        role: &Role,
        mut before: Option<ExecutionId>,
        limit: u64,
        mut consistency: Consistency,
    ) -> Reply {
        let (mut entries, limit) = (Vec::new(), limit.min(DEEDS_PAGE_MAX));
        let limit = usize::try_from(limit).unwrap_or(usize::MAX);
        loop {
            let select = Select::Deeds { of: Subject::Anything, before, limit: DEEDS_PAGE_MAX };
            let request = Request::Executions { job: JobName::least(), select, consistency };
            let reply = self.backend.request(request).await;
            let Reply::Executions(mut page) = reply else { return reply };
            let is_last = (page.deeds.len() as u64) < DEEDS_PAGE_MAX;
            (before, consistency) = (page.deeds.last().map(|it| it.id), Consistency::Stale);
            show_entries(role, &mut page.deeds, &self.local_state().await);
            entries.append(&mut page.deeds);
            if is_last || entries.len() >= limit {
                entries.truncate(limit);
                return Reply::Executions(Box::new(Page { deeds: entries, ..Page::default() }));
            }
        }
    }
}

/// Returns whether a job belongs to one of the teams of a role.
pub(crate) fn is_own(role: &Role, job: &JobName) -> bool {
    role.rank_for_name(job.as_str()).is_some()
}

/// Returns whether a role in teams sees a member: a node of its teams, a shared node that runs
/// their jobs, or a server. A server of another team loses the name of that team. What the jobs
/// of others cause on a node is left out.
fn show_member(role: &Role, member: &mut Member) -> bool {
    let is_used = match member.audience.team() {
        Some(team) => role.rank_in(team).is_some(),
        None => role.teams.iter().any(|it| member.audience.serves(Some(&it.team))),
    };
    if !is_used {
        member.audience = Audience::new(&Teams::default(), &member.name, None, false);
        member.work.drain = None;
    }
    if member.audience.team().is_none() {
        (member.work.slots_in_use, member.work.avoided) = (0, None);
    }
    is_used || member.raft != RaftRole::None
}

fn show_status(role: &Role, status: &mut NodeStatus, state: &State) {
    let runs_here = |execution: &&Arc<Execution>| {
        execution.outcome == Outcome::Running
            && execution.node.as_ref().is_some_and(|it| it.id == status.id)
    };
    status.running = state.live().filter(runs_here).filter(|it| is_own(role, &it.job)).count();
    status.observed.waiting_agents = 0;
    status.observed.namesakes.clear();
    if let Some(division) = &mut status.observed.division {
        DIVIDED.clone_into(&mut division.what);
        "ask an admin of the cluster to run cronclave status".clone_into(&mut division.remedy);
    }
    status.divided = status.divided.as_ref().map(|_| DIVIDED.to_owned());
}

/// Keeps the entries of the audit log that a role in teams may read, without the names of tokens
/// and jobs of other teams. `state` is the whole state.
fn show_entries(role: &Role, entries: &mut Vec<Arc<AuditEntry>>, state: &State) {
    entries.retain(|entry| match (&entry.job, &entry.setting) {
        (Some(job), _) => is_own(role, job),
        (None, Some(setting)) => state.shows(role, setting),
        (None, None) if entry.act == Act::Node => is_about_own_node(role, entry, state),
        (None, None) => entry.act == Act::Acknowledge && is_only_of(role, &entry.by, state),
    });
    hide_names(role, entries, state);
}

/// Returns whether an entry is about a node that belongs to a team of the role. What another team
/// has done while the node was theirs stays hidden.
fn is_about_own_node(role: &Role, entry: &AuditEntry, state: &State) -> bool {
    let Some(name) = entry.node().filter(|_| !is_of_other_teams(role, &entry.by, state)) else {
        return false;
    };
    let by_token = state.known_node(&name).and_then(|node| node.profile.team.as_deref());
    let audience = Audience::new(state.teams(), &name, by_token, true);
    audience.team().is_some_and(|team| role.rank_in(team) == Some(Rank::Admin))
}

/// Removes the names of tokens and jobs of other teams from entries about the teams of a role.
pub(crate) fn hide_names(role: &Role, entries: &mut [Arc<AuditEntry>], state: &State) {
    for entry in entries {
        if is_of_other_teams(role, &entry.by, state) {
            Arc::make_mut(entry).by = Author::trusted(ANOTHER_TEAM.to_owned(), String::new());
        }
        if entry.other_name().is_some_and(|other| !is_own(role, &other)) {
            Arc::make_mut(entry).note.clear();
        }
    }
}

/// Returns whether an author is a member of teams, and of none that `role` is in. Once a token is
/// revoked, only its name shows that.
fn is_of_other_teams(role: &Role, author: &Author, state: &State) -> bool {
    let access = state.access();
    let is_foreign = |team: &str| role.rank_in(team).is_none();
    match access.tokens.get(&author.name).and_then(|token| access.role(&token.role)) {
        Some(its) => its.is_of_teams() && its.teams.iter().all(|it| is_foreign(&it.team)),
        None => author.name.split_once('/').is_some_and(|(team, _)| is_foreign(team)),
    }
}

/// Returns whether an author is only in teams that `role` is in, so that it reaches no other jobs.
fn is_only_of(role: &Role, author: &Author, state: &State) -> bool {
    let access = state.access();
    let its = access.tokens.get(&author.name).and_then(|token| access.role(&token.role));
    its.is_some_and(|its| {
        its.is_of_teams() && its.teams.iter().all(|it| role.rank_in(&it.team).is_some())
    })
}
