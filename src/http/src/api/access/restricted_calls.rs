//! The calls and pages that restricted roles can use: [`is_open_to`].
//!
//! A restricted role is one in teams, or one for some jobs by name or label. It can have the rank
//! admin, so the rank alone must not decide. A call that is not listed here is refused for it. List
//! a call only if it reads through [`visibility`](super::visibility), and if the core checks what
//! it writes. `sim/teams` compares the answers.

use axum::http::Method;
use cronclave_jobs::model::access::Role;

/// The paths that all restricted roles can use, each with its methods.
const FOR_ALL: &[(&str, &str)] = &[
    ("/metrics", "GET"),
    ("/v1", "GET"),
    ("/v1/", "GET"),
    ("/v1/apply", "POST"),
    ("/v1/audit", "GET"),
    ("/v1/backfills", "GET"),
    ("/v1/backfills/{backfill}", "GET"),
    ("/v1/backfills/{backfill}/cancel", "POST"),
    ("/v1/backfills/{backfill}/pause", "POST"),
    ("/v1/backfills/{backfill}/resume", "POST"),
    ("/v1/backup", "GET"),
    ("/v1/busy", "GET"),
    ("/v1/calendars", "GET"),
    ("/v1/calendars/{name}", "PUT DELETE"),
    ("/v1/diff", "GET"),
    ("/v1/events", "GET"),
    ("/v1/executions", "GET"),
    ("/v1/export", "GET"),
    ("/v1/forecast", "GET"),
    ("/v1/jobs", "GET POST PATCH"),
    ("/v1/jobs/{job}", "GET POST PUT PATCH DELETE"),
    ("/v1/jobs/{job}/backfills", "POST"),
    ("/v1/jobs/{job}/done", "POST"),
    ("/v1/jobs/{job}/executions", "GET DELETE"),
    ("/v1/jobs/{job}/executions/{execution}", "GET"),
    ("/v1/jobs/{job}/executions/{execution}/cancel", "POST"),
    ("/v1/jobs/{job}/executions/{execution}/output", "GET"),
    ("/v1/jobs/{job}/explain", "GET"),
    ("/v1/jobs/{job}/run", "POST"),
    ("/v1/jobs/{job}/runs", "GET"),
    ("/v1/jobs/{job}/runs/{run}", "GET"),
    ("/v1/jobs/{job}/runs/{run}/cancel", "POST"),
    ("/v1/jobs/{job}/runs/{run}/repeat", "POST"),
    ("/v1/jobs/{job}/runs/{run}/steps/{step}/approval", "POST"),
    ("/v1/jobs/{job}/runs/{run}/steps/{step}/done", "POST"),
    ("/v1/jobs/{job}/toggle", "POST"),
    ("/v1/jobs/{job}/versions", "GET"),
    ("/v1/leader", "GET"),
    ("/v1/limits", "GET"),
    ("/v1/limits/{label}", "PUT DELETE"),
    ("/v1/members", "GET"),
    ("/v1/members/{member}/drain", "POST"),
    ("/v1/members/{member}/forget", "POST"),
    ("/v1/members/{member}/resume", "POST"),
    ("/v1/misfire", "GET"),
    ("/v1/notifications", "GET"),
    ("/v1/notifications/{name}", "PUT DELETE"),
    ("/v1/notifications/{name}/test", "POST"),
    ("/v1/old-leases/release", "POST"),
    ("/v1/pause", "GET POST"),
    ("/v1/pauses", "GET"),
    ("/v1/plan", "POST"),
    ("/v1/problems", "GET"),
    ("/v1/problems/acknowledge", "POST"),
    ("/v1/problems/unacknowledge", "POST"),
    ("/v1/report", "GET"),
    ("/v1/reruns", "GET POST"),
    ("/v1/reruns/{rerun}", "GET"),
    ("/v1/reruns/{rerun}/cancel", "POST"),
    ("/v1/restore", "POST"),
    ("/v1/runs/{run}", "GET"),
    ("/v1/schedule", "GET"),
    ("/v1/secrets", "GET"),
    ("/v1/secrets/{name}", "PUT DELETE"),
    ("/v1/stats", "GET"),
    ("/v1/teams", "GET"),
    ("/v1/teams/{name}", "GET"),
    ("/v1/timezone", "GET"),
    ("/v1/timezone/rules", "GET"),
    ("/v1/tokens", "GET POST"),
    ("/v1/tokens/{name}", "DELETE"),
    ("/v1/unpause", "POST"),
    ("/v1/whoami", "GET"),
    // The web UI.
    ("/", "GET"),
    ("/audit", "GET"),
    ("/chains", "GET"),
    ("/cluster", "GET"),
    ("/docs", "GET"),
    ("/docs/", "GET"),
    ("/docs/{*page}", "GET"),
    ("/editor/check", "POST"),
    ("/editor/convert", "POST"),
    ("/editor/jobs", "POST"),
    ("/editor/matches", "POST"),
    ("/editor/merge", "POST"),
    ("/editor/rewrite", "POST"),
    ("/editor/schema", "GET"),
    ("/editor/test-run", "POST"),
    ("/history", "GET"),
    ("/jobs", "GET"),
    ("/jobs/{job}", "GET"),
    ("/jobs/{job}/backfill", "GET"),
    ("/jobs/{job}/definition", "GET"),
    ("/jobs/{job}/edit", "GET"),
    ("/jobs/{job}/runs", "GET"),
    ("/jobs/{job}/runs/{execution}", "GET"),
    ("/jobs/{job}/runs/{execution}/repeat", "GET"),
    ("/jobs/{job}/versions", "GET"),
    ("/month", "GET"),
    ("/new", "GET"),
    ("/nodes/{node}", "GET"),
    ("/rerun", "GET"),
    ("/reruns/{rerun}", "GET"),
    ("/runs", "GET"),
    ("/settings", "GET"),
    ("/timeline", "GET"),
    ("/workflows", "GET"),
];

/// Reads of the whole cluster that roles by name or label had before there were teams.
const NOT_FOR_TEAMS: &[(&str, &str)] = &[("/debug/vars", "GET"), ("/v1/roles", "GET")];

/// Returns whether a role can make a call if its rank is high enough. `path` is that of the route.
pub(crate) fn is_open_to(role: &Role, method: &Method, path: &str) -> bool {
    !role.is_narrow()
        || is_open_to_teams(method, path)
        || (!role.is_of_teams() && lists(NOT_FOR_TEAMS, method, path))
}

/// Returns whether a role in teams can make a call if its rank is high enough.
pub(crate) fn is_open_to_teams(method: &Method, path: &str) -> bool {
    lists(FOR_ALL, method, path)
}

fn lists(calls: &[(&str, &str)], method: &Method, path: &str) -> bool {
    let has_method = |methods: &str| methods.split(' ').any(|it| it == method.as_str());
    calls.iter().any(|(listed, methods)| *listed == path && has_method(methods))
}
