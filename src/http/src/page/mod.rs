//! The web UI: HTML pages that show running, future and failed runs.
//!
//! Each page is a template in `ui/` and a file in this module that collects its data. The data
//! comes from the replicated state, so a page costs one read of the state and, if it shows runs, a
//! few reads of the history. Scripts are only an addition: they keep the pages up to date, and send
//! the user's actions to the API.
//!
//! **Invariants**
//! - All URLs are relative to the root of the web UI, so a proxy can serve it below any path.
//! - Only the scripts in `ui/static` run in a page, and texts from users are escaped.
//! - Without a leader the web UI shows the state of this server, and says so.

mod approvals;
mod audit;
mod backfill;
mod backfill_progress;
mod cluster;
mod compression;
mod definitions;
mod dependencies;
mod draft;
mod edit;
mod explorer;
mod formatting;
mod frame;
mod graph;
mod history;
mod job;
mod job_head;
mod job_problem;
mod jobs;
mod load;
mod local_time;
mod login;
mod logout;
mod manual;
mod month;
mod node;
mod node_work;
mod oidc_login;
mod overview;
mod period;
mod placement;
mod reason;
mod repeat;
mod rerun;
mod run;
mod run_form;
mod scheduled;
mod settings;
mod static_files;
mod step_details;
mod step_graph;
mod step_grid;
mod test_run;
mod timeline;
mod trend;
mod versions;
mod what_if;
mod workflow_run;

use std::sync::Arc;

use askama::Template;
use axum::Router;
use axum::body::to_bytes;
use axum::extract::{Request as Call, State};
use axum::http::{HeaderValue, Method, StatusCode, header};
use axum::middleware::{Next, from_fn, from_fn_with_state};
use axum::response::{Html, IntoResponse, Redirect, Response};
use cronclave_base::time::Wall;
use cronclave_core::node::request::{
    Consistency, Member, MemberStatus, NodeStatus, Reply, Request, View,
};
use cronclave_handle::http_auth::AuthError;
use cronclave_jobs::model::access::{Credential, Rank, Role};
use cronclave_jobs::model::execution::Execution;
use cronclave_jobs::model::job::Job;
use cronclave_jobs::model::pause_scope::Scope;
use cronclave_scheduler::admission::AdmissionView;
use cronclave_scheduler::state::pauses::Pause;

use self::formatting::Run;
use self::frame::{Frame, Needs, Paused};
use self::login::Login;
use super::error::ApiError;
use super::routing::{get, post};
use super::{Api, ApiCall, mismatch};
use crate::api::cluster::members as calls;
use crate::api::cluster::problems::{self, Problems};

/// The Content-Security-Policy: only resources of this server, and no inline scripts.
const POLICY: &str = "default-src 'none'; script-src 'self'; style-src 'self'; \
                      img-src 'self' data:; connect-src 'self'; worker-src 'self'; \
                      form-action 'self'; base-uri 'self'; frame-ancestors 'none'";

/// A part of the URL of each static file, so that browsers do not use cached files of another
/// version.
const VERSION: &str = env!("CARGO_PKG_VERSION");

/// Maximum length of an error that is shown, in bytes.
const ERROR_LEN_MAX: usize = 64 << 10;

/// Maximum number of pauses that the banner lists.
const BANNER_PAUSES_MAX: usize = 10;

/// Returns the roles for the routes of the editor. Most only read, although their method is POST.
pub(super) fn needs() -> impl Iterator<Item = ((&'static str, Method), Option<Rank>)> {
    let reads = [
        "/editor/check",
        "/editor/convert",
        "/editor/jobs",
        "/editor/matches",
        "/editor/merge",
        "/editor/rewrite",
    ];
    let reads = reads.map(|it| (it, Rank::Viewer));
    let all = reads.into_iter().chain([("/editor/test-run", Rank::Editor)]);
    all.map(|(path, rank)| ((path, Method::POST), Some(rank)))
}

/// Returns the routes of all pages. `provider` is the display name of the OpenID Connect provider.
pub(super) fn routes(provider: Option<String>) -> Router<Api> {
    Router::new()
        .route("/", get(overview::show))
        .route("/jobs", get(jobs::show))
        .route("/jobs/{job}", get(job::show))
        .route("/jobs/{job}/runs", get(job::runs))
        .route("/jobs/{job}/definition", get(job::definition))
        .route("/jobs/{job}/edit", get(edit::change))
        .route("/jobs/{job}/versions", get(versions::show))
        .route("/jobs/{job}/runs/{execution}", get(run::show))
        .route("/jobs/{job}/runs/{execution}/repeat", get(repeat::show))
        .route("/jobs/{job}/backfill", get(backfill::show))
        .route("/rerun", get(rerun::plan))
        .route("/reruns/{rerun}", get(rerun::progress))
        .route("/new", get(edit::new))
        .route("/history", get(explorer::show))
        .route("/timeline", get(timeline::show))
        .route("/month", get(month::show))
        .route("/runs", get(period::show))
        .route("/nodes/{node}", get(node::show))
        .route("/workflows", get(dependencies::show))
        .route("/chains", get(dependencies::show))
        .route("/cluster", get(cluster::show))
        .route("/settings", get(settings::show))
        .route("/audit", get(audit::show))
        .route("/login", post(login::sign_in))
        .route("/login/provider", get(oidc_login::go))
        .route("/login/back", get(oidc_login::back))
        .route("/logout", post(logout::sign_out))
        .merge(public_routes())
        // The paths of Dkron's web UI.
        .route("/ui", get(|| async { Redirect::temporary("./") }))
        .route("/ui/", get(|| async { Redirect::temporary("../") }))
        .layer(from_fn_with_state(provider, around))
        .layer(from_fn(compression::around))
        // Scripts call these, and expect errors as JSON.
        .route("/editor/check", post(draft::check))
        .route("/editor/schema", get(draft::schema))
        .route("/editor/jobs", post(definitions::list))
        .route("/editor/convert", post(definitions::convert))
        .route("/editor/merge", post(definitions::merge))
        .route("/editor/rewrite", post(definitions::rewrite))
        .route("/editor/matches", post(definitions::matches))
        .route("/editor/test-run", post(test_run::create))
}

/// Returns the routes that need no token and no leader: the manual, and the static files.
fn public_routes() -> Router<Api> {
    Router::new()
        .route("/docs", get(manual::show))
        .route("/docs/", get(manual::show))
        .route("/docs/{*page}", get(manual::show))
        .route("/static/{version}/{file}", get(static_files::file))
}

/// Returns the manual alone, for the address of the metrics: its alerts link to it.
pub(super) fn manual_routes() -> Router<Api> {
    public_routes()
        .layer(axum::Extension(manual::WithoutUi))
        .layer(from_fn_with_state(None, around))
        .layer(from_fn(compression::around))
}

/// Middleware for all pages: shows errors as HTML, and adds security headers.
async fn around(State(provider): State<Option<String>>, call: Call, next: Next) -> Response {
    let path = call.uri().path().to_owned();
    let to = call.uri().path_and_query().map_or("", |to| to.as_str()).trim_start_matches('/');
    let to = to.to_owned();
    let mut response = next.run(call).await;
    let status = response.status();
    if status.is_client_error() || status.is_server_error() {
        let body = to_bytes(std::mem::take(response.body_mut()), ERROR_LEN_MAX).await;
        let body = body.unwrap_or_default();
        let error: serde_json::Value = serde_json::from_slice(&body).unwrap_or_default();
        let text = in_page_words(error["error"].as_str().unwrap_or("this page cannot be shown"));
        response = if status != StatusCode::UNAUTHORIZED {
            let shown = Refused { base: base_of(&path), text, status: status.as_u16() }.render();
            (status, Html(shown.unwrap_or_default())).into_response()
        } else if error.is_null() {
            // An error of the sign-in form is already a page.
            (status, Html(body)).into_response()
        } else {
            Login { base: base_of(&path), text, to, provider }.answer()
        };
    }
    with_headers(response)
}

/// Returns the page for a path that has none.
pub(super) fn not_found(path: &str) -> Response {
    let (status, text) = (StatusCode::NOT_FOUND, format!("There is no page {path}."));
    let shown = Refused { base: base_of(path), text, status: status.as_u16() }.render();
    with_headers((status, Html(shown.unwrap_or_default())).into_response())
}

/// Adds the security headers of all pages.
fn with_headers(mut response: Response) -> Response {
    let headers = response.headers_mut();
    headers.insert(header::CONTENT_SECURITY_POLICY, HeaderValue::from_static(POLICY));
    headers.insert(header::X_CONTENT_TYPE_OPTIONS, HeaderValue::from_static("nosniff"));
    headers.insert(header::REFERRER_POLICY, HeaderValue::from_static("same-origin"));
    headers.entry(header::CACHE_CONTROL).or_insert(HeaderValue::from_static("no-store"));
    response
}

/// Rewords an error that is written for callers of the API.
fn in_page_words(error: &str) -> String {
    if error == AuthError::NoToken.to_string() {
        return "Sign in to see this cluster.".to_owned();
    }
    error.replace("this call", "this page").replace("the role of the caller", "your role")
}

#[derive(Template)]
#[template(path = "refused.html")]
struct Refused {
    base: String,
    text: String,
    status: u16,
}

/// Returns the relative URL from a path back to the start page.
fn base_of(path: &str) -> String {
    let depth = path.trim_start_matches('/').matches('/').count();
    if depth == 0 { "./".to_owned() } else { "../".repeat(depth) }
}

/// The data on which a page is based.
struct Look {
    view: Arc<View>,
    status: NodeStatus,
    members: Vec<Member>,
    problems: Problems,
    who: String,
    /// The role by which the page is filtered, and the one that the user has for actions.
    role: Role,
    whole_role: Arc<Role>,
    /// The teams that the user can select, and the selected one.
    teams: Vec<String>,
    team: Option<String>,
    /// Whether `who` is the name of a token of the cluster.
    has_token: bool,
    now: Wall,
}

impl Look {
    /// Reads the state: linearizable if possible, else the state of this server.
    async fn at(asked: &ApiCall) -> Result<Self, ApiError> {
        let mut status = calls::status(asked, ApiCall::deadline()).await?;
        let members = calls::fetch_members(asked, ApiCall::deadline()).await?;
        let view = if status.leader.is_some()
            && let Ok(view) = asked.view(ApiCall::deadline()).await
        {
            view
        } else {
            let request = Request::Read(Consistency::Stale);
            let reply = asked.ask(ApiCall::deadline(), request).await?;
            let Reply::View(view) = reply else { return Err(mismatch(&reply)) };
            // The leader that the status names does not answer.
            status.leader = None;
            Arc::from(view)
        };
        let problems = problems::list(asked, &status, &members, Some(&view.state));
        let (who, role) = (asked.caller.name.clone(), Role::clone(&asked.caller.role));
        let has_token = matches!(asked.caller.credential, Some(Credential::Token(_)));
        let (whole_role, team) = (Arc::clone(&asked.admitted.role), asked.team.clone());
        let (teams, now) = (selectable_teams(asked, &view).await, asked.time_by(&status));
        Ok(Self {
            view,
            status,
            members,
            problems,
            who,
            role,
            whole_role,
            teams,
            team,
            has_token,
            now,
        })
    }

    /// Returns whether an execution is open on a node that does not answer.
    fn is_silent(&self, execution: &Execution) -> bool {
        let node = execution.node.as_ref().filter(|_| execution.outcome.is_open());
        let member = node.and_then(|node| self.members.iter().find(|it| it.id == node.id));
        member.is_some_and(|member| member.status == MemberStatus::Failed)
    }

    /// Returns an execution as pages show it.
    fn run(&self, execution: &Execution) -> Run {
        let run = Run { is_silent: self.is_silent(execution), ..Run::new(execution, self.now) };
        match AdmissionView::new(&self.view.state, self.now).reason(execution) {
            Some(reason) => Run { outcome: "waiting", reason, ..run },
            None => run,
        }
    }

    /// Returns the status of a job in a word or two.
    fn state_label(&self, job: &Job) -> &'static str {
        match self.view.state.open_of(job).any(|row| self.is_silent(row)) {
            true => "node down",
            false => formatting::state_label(&self.view.state, job),
        }
    }

    /// Returns the pauses in force, without those of jobs that the user cannot see.
    fn pauses(&self) -> impl Iterator<Item = &Pause> {
        self.view.state.pauses().open().filter(|pause| match &pause.scope {
            Scope::Cluster | Scope::Label(_) | Scope::Team(_) => true,
            Scope::Job(job) => self.view.state.job(job).is_some(),
        })
    }

    fn frame(&self, screen: &'static str, title: &str, here: String) -> Frame {
        let status = &self.status;
        // A job that is paused without an end has a banner on its own page only.
        let pauses =
            self.pauses().filter(|it| it.until.is_some() || !matches!(it.scope, Scope::Job(_)));
        // The banner names the pause of all jobs first.
        let (of_all, others): (Vec<_>, Vec<_>) = pauses.partition(|it| it.scope == Scope::Cluster);
        let mut pauses = of_all.into_iter().chain(others);
        let job = here.strip_prefix("jobs/").and_then(|rest| rest.split(['/', '?']).next());
        let rank = job.and_then(|job| self.role.rank_for_name(job)).unwrap_or(self.role.rank);
        let mut notices = Vec::new();
        if status.leader.is_none() {
            let missing = status.waiting_for.clone().unwrap_or_else(|| "no leader".to_owned());
            notices.push(format!("No job starts, and this page may be out of date: {missing}"));
        }
        notices.extend(status.disk_full.as_ref().map(|why| format!("The disk is full: {why}")));
        notices.extend(status.divided.clone());
        notices.extend(status.in_doubt.clone());
        Frame {
            base: base_of(&format!("/{here}")),
            here,
            title: title.to_owned(),
            screen,
            version: VERSION,
            server: status.name.to_string(),
            leader: status.leader.as_ref().map(ToString::to_string),
            who: self.who.clone(),
            teams: self.teams.clone(),
            team: self.team.clone().unwrap_or_default(),
            notices,
            pauses: pauses.by_ref().take(BANNER_PAUSES_MAX).map(Paused::new).collect(),
            more_pauses: pauses.count(),
            problems: self.problems.count,
            needs: Needs::of(&self.whole_role, rank),
        }
    }
}

/// Returns the teams that a user can select. A member of one team has no choice.
async fn selectable_teams(asked: &ApiCall, view: &View) -> Vec<String> {
    let role = &asked.admitted.role;
    if role.is_narrow() {
        let teams = role.teams.iter().map(|it| it.team.clone());
        return teams.filter(|_| role.teams.len() > 1).collect();
    }
    let teams = match asked.team {
        Some(_) => asked.api.local_state().await.teams().clone(),
        None => view.state.teams().clone(),
    };
    teams.iter().map(|(name, _)| name.to_owned()).collect()
}

fn page(template: &impl Template) -> Result<Response, ApiError> {
    let text = template.render().map_err(|error| {
        tracing::error!(%error, "a template cannot be written");
        ApiError::Mismatch
    })?;
    Ok((StatusCode::OK, Html(text)).into_response())
}

/// Does work that grows with the number of jobs on another thread, so that no other call waits.
async fn aside<T: Send + 'static>(work: impl FnOnce() -> T + Send + 'static) -> T {
    crate::computing::compute(work).await.expect("pages only read")
}
