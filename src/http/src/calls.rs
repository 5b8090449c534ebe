//! [`all`]: the list of all API calls, each with its handler and its description.
//!
//! The routes and `GET /v1/openapi.json` are both generated from this list, so every call is
//! described, and nothing else is.

use std::collections::BTreeMap;

use axum::handler::Handler;
use axum::http::Method;
use axum::routing::{MethodFilter, MethodRouter};
use cronclave_jobs::model::access::Rank;
use cronclave_jobs::model::options::table::MisfireView;
use cronclave_schedule::ZoneRulesJson;
use cronclave_scheduler::planning::report::result::Report;
use cronclave_scheduler::planning::reruns::result::RerunPlan;
use cronclave_scheduler::view::{ExecutionView, JobView};
use serde_json::Value;

use super::openapi::{Call, Param, Shape};
use super::routing::{Answering, on};
use super::{Api, openapi};
use crate::api::access::{join_tokens, keys, secrets, teams, tokens};
use crate::api::cluster::acknowledgements::{self, AcknowledgeBody, Acknowledged};
use crate::api::cluster::{
    audit, backup, backup_age, debug_vars, events, health, members, metrics, nodes, notifications,
    problems, restore, rules, zone_rules,
};
use crate::api::jobs::matching::Matched;
use crate::api::jobs::{job_list, plan, schedules, single_job};
use crate::api::runs::run_list::{self, SearchView};
use crate::api::runs::{
    backfills, done_marks, executions, hooks, manual_runs, old_leases, output, report, reruns,
    run_calls, run_options, run_view,
};

fn call<H, T>(method: Method, path: &'static str, handler: H, about: &'static str) -> Call
where
    H: Handler<T, Api, Future = Answering>,
    T: 'static,
{
    let filter = MethodFilter::try_from(method.clone()).expect("a method of HTTP");
    let route: MethodRouter<Api> = on(filter, handler);
    Call::new(method, path, route, about)
}

fn get<H: Handler<T, Api, Future = Answering>, T: 'static>(
    path: &'static str,
    handler: H,
    about: &'static str,
) -> Call {
    call(Method::GET, path, handler, about)
}

fn post<H: Handler<T, Api, Future = Answering>, T: 'static>(
    path: &'static str,
    handler: H,
    about: &'static str,
) -> Call {
    call(Method::POST, path, handler, about)
}

fn put<H: Handler<T, Api, Future = Answering>, T: 'static>(
    path: &'static str,
    handler: H,
    about: &'static str,
) -> Call {
    call(Method::PUT, path, handler, about)
}

fn patch<H: Handler<T, Api, Future = Answering>, T: 'static>(
    path: &'static str,
    handler: H,
    about: &'static str,
) -> Call {
    call(Method::PATCH, path, handler, about)
}

fn delete<H: Handler<T, Api, Future = Answering>, T: 'static>(
    path: &'static str,
    handler: H,
    about: &'static str,
) -> Call {
    call(Method::DELETE, path, handler, about)
}

const STALE: Param =
    Param::flag("stale", "Return the local state of this server, which can be out of date.");
const INDEX: Param = Param::number(
    "index",
    "Wait until something has changed since the answer with this X-Cronclave-Index.",
);
const WAIT: Param = Param::duration("wait", "Maximum time to wait, such as 30s.");
const START: Param = Param::number("_start", "Number of entries to skip.");
const END: Param = Param::number("_end", "Position of the last entry, from 1.");
const ORDER: Param = Param::choice("_order", &["ASC", "DESC"], "Sort order.");
const JOB: Param = Param::text("job", "Only this job.");
const LABEL: Param = Param::text("label", "Only jobs with this label: key, or key=value.");
const REASON: Param = Param::text("reason", "Reason, which is stored with the affected runs.");
const CREATES: Param = Param::flag("runoncreate", "Also run the job now.");
const FORCE: Param = Param::flag("force", "Ignore pauses, limits and the concurrency policy.");

const DAYS: Param =
    Param::number("days", "Number of days whose runs a plan compares. By default 30.");

const PROBLEMS: &[Param] = &[Param::number("limit", "Maximum number of problems of jobs.")];

const LISTS_JOBS: &[Param] = &[
    Param::text("q", "Only jobs with this text in their name or display name."),
    Param::pairs("metadata", "Only jobs with all of these labels: metadata[key]=value."),
    Param::choice("status", job_list::STATUSES, "Only jobs with this status."),
    Param::choice("disabled", &["true", "false"], "Only disabled jobs, or only enabled ones."),
    Param::choice("_sort", job_list::SORTS, "Field to sort by."),
    ORDER,
    START,
    END,
    Param::text("after", "Only jobs after this name, in the order of names."),
    Param::number(
        "limit",
        "Maximum number of jobs. X-Cronclave-Next is the value of after for the next page.",
    ),
    STALE,
    INDEX,
    WAIT,
];

const LISTS_BUSY: &[Param] = &[
    Param::flag("waiting", "Add the executions that have not started, with their wait for slots."),
    Param::text("node", "Only executions on this node."),
    STALE,
    INDEX,
    WAIT,
];

const LISTS_EXECUTIONS: &[Param] = &[
    Param::choice("_sort", executions::SORTS, "Field to sort by."),
    ORDER,
    START,
    END,
    Param::choice("steps", &["true", "false"], "With false: no steps, no output, newest first."),
    Param::number("output_size_limit", "Maximum length of each output, in bytes. The end is kept."),
    STALE,
    INDEX,
    WAIT,
];

/// Returns all calls.
pub(super) fn all() -> Vec<Call> {
    let mut calls = of_cluster();
    calls.extend(of_nodes());
    calls.extend(of_zone_rules());
    calls.extend(of_everything());
    calls.extend(of_jobs());
    calls.extend(of_plans());
    calls.extend(of_runs());
    calls.extend(of_whole_runs());
    calls.extend(of_backfills());
    calls.extend(of_reruns());
    calls.extend(of_rules());
    calls.extend(of_access());
    calls.extend(of_keys());
    calls.extend(of_teams());
    calls.extend(of_secrets_and_notifications());
    calls.extend(of_audit());
    calls.push(of_reports());
    calls.extend(of_troubleshooting());
    calls.push(of_tunnels());
    calls
}

fn of_cluster() -> Vec<Call> {
    const READY: &[Param] = &[
        Param::flag("ready", "Answer 503 while the server cannot answer reads, or is stopping."),
        Param::flag("verbose", "Add the state of each part, and all problems."),
    ];
    vec![
        // Load balancers use OPTIONS too: HAProxy does by default.
        get("/health", health::show, "Check the health of this server")
            .by_anybody()
            .asks(READY)
            .gives::<health::Health>()
            .also(Method::OPTIONS, health::show),
        get("/v1/problems", problems::show, "List the problems of the cluster and of jobs")
            .asks(PROBLEMS)
            .gives::<problems::ProblemsView>(),
        get("/debug/vars", debug_vars::show, "Get the internal counters of this server")
            .gives::<Value>(),
        get("/metrics", metrics::show, "Get the metrics of this server and the cluster")
            .streams(Shape::Metrics),
        get("/v1", members::root, "Get the state of this server: Raft, gossip and tags")
            .also_at("/v1/")
            .gives::<members::RootView<'static>>(),
        get("/v1/openapi.json", openapi::document, "Get this description")
            .by_anybody()
            .gives::<Value>(),
        get("/v1/members", members::members, "List members")
            .lists::<members::MemberView<'static>>(),
        post(
            "/v1/members/{member}/remove",
            members::remove,
            "Remove a dead server from the Raft configuration",
        )
        .asks(&[Param::flag("force", "Also if the server is alive. It then stops.")])
        .gives::<members::Done>(),
        post("/v1/members/{member}/expel", members::expel, "Revoke the certificate of an agent")
            .gives::<members::Done>(),
        get("/v1/leader", members::leader, "Get the leader")
            .gives::<members::MemberView<'static>>(),
        post("/v1/leader", members::hand_over, "Transfer the leadership")
            .asks(&[Param::text(
                "to",
                "Name of the new leader. By default, the best of the other servers.",
            )])
            .gives_with::<members::Heir>(202),
        get(
            "/v1/isleader",
            members::is_leader,
            "Check whether this server is the leader: 200 or 404",
        )
        .by_anybody()
        .gives::<String>()
        .gives_with::<String>(404),
        post("/v1/leave", members::leave, "Remove this server from the cluster, and stop it")
            .gives::<members::Done>(),
        get("/v1/timezone", members::timezone, "Get the default time zone")
            .asks(&[STALE])
            .gives::<members::ZoneView>(),
        put("/v1/timezone", members::set_timezone, "Set the default time zone")
            .takes::<members::ZoneView>()
            .gives::<members::ZoneView>(),
    ]
}

fn of_tunnels() -> Call {
    get(
        "/v1/connect",
        crate::api::cluster::connect::upgrade,
        "Open the WebSocket of an agent that dials out",
    )
    .by_anybody()
    .switches_protocols()
}

fn of_nodes() -> Vec<Call> {
    const DRAIN: &[Param] = &[
        Param::duration("for", "End the drain after this time, such as 2h."),
        Param::text("reason", "Reason, which is shown with the node."),
        Param::flag("dry_run", "Change nothing, and list the jobs that would have no node left."),
    ];
    vec![
        post("/v1/members/{member}/drain", nodes::drain, "Give a node no new runs")
            .by(Rank::Operator)
            .asks(DRAIN)
            .gives::<nodes::DrainAnswer<'static>>(),
        post("/v1/members/{member}/resume", nodes::resume, "End the drain or avoidance of a node")
            .by(Rank::Operator)
            .gives::<members::Done>(),
        post("/v1/members/{member}/forget", nodes::forget, "Forget a node that is gone for good")
            .gives::<members::Done>(),
    ]
}

fn of_zone_rules() -> Vec<Call> {
    const UPDATE: &[Param] = &[
        Param::flag("dry_run", "Change nothing, and list the runs that would move."),
        Param::flag("force", "Accept an older release than the cluster has."),
    ];
    vec![
        get("/v1/timezone/rules", zone_rules::show, "Get the release of the time zone rules")
            .asks(&[STALE])
            .gives::<zone_rules::RulesView<'_>>(),
        put("/v1/timezone/rules", zone_rules::update, "Replace the time zone rules")
            .asks(UPDATE)
            .takes::<ZoneRulesJson>()
            .gives::<zone_rules::UpdateView>(),
    ]
}

/// The calls that affect all jobs and runs of the cluster.
fn of_everything() -> Vec<Call> {
    const EVENTS: &[Param] = &[
        Param::text("only", "Names of events, separated by commas."),
        Param::text("job", "Only events about this job."),
    ];
    const DRY: Param =
        Param::flag("dry_run", "Change nothing, and report the result for each job.");
    const CATCH_UP: Param =
        Param::flag("catch_up", "Run each new job once that was due since, even if it has run.");
    const PAUSED: Param = Param::flag("paused", "Pause the cluster in the same change.");
    const BACKUP_KEY: Param = Param::header(
        "X-Cronclave-Backup-Key",
        "Keys that decrypt the secrets, separated by commas.",
    );
    const STRICT: Param = Param::flag("strict", "Save nothing if a job is invalid.");
    const JOBS: Param = Param::text("job", "Only these jobs, separated by commas (role editor).");
    const REPORT: Param = Param::flag("report", "Answer with a report, instead of Dkron's answer.");
    vec![
        get("/v1/stats", members::stats, "Count successful and failed executions per day")
            .asks(&[Param::number("days", "Number of days. By default 30, at most 365."), STALE])
            .gives::<members::StatsView>(),
        get("/v1/events", events::stream, "Stream events about runs, jobs, members and the leader")
            .asks(EVENTS)
            .streams(Shape::Events),
        get("/v1/backup", backup::backup, "Get a backup of jobs, settings and counters")
            .asks(&[Param::flag("history", "Include ended executions and the audit log."), STALE])
            .streams(Shape::Lines),
        post("/v1/backup/saved", backup_age::record, "Record that a whole backup was saved")
            .gives::<backup_age::NewestBackup>(),
        post("/v1/restore", restore::restore, "Restore a backup (role admin), or a list of jobs")
            .by(Rank::Editor)
            .asks(&[DRY, DAYS, JOBS, CATCH_UP, PAUSED, REPORT, STRICT, BACKUP_KEY])
            .takes_file()
            .gives::<restore::Answer>(),
        post("/v1/old-leases/release", old_leases::release, "End the wait for old leases")
            .by(Rank::Operator)
            .asks(old_leases::PARAMS)
            .gives::<old_leases::ReleasedLeases>(),
    ]
}

fn of_jobs() -> Vec<Call> {
    vec![
        get("/v1/jobs", job_list::list, "List jobs").asks(LISTS_JOBS).lists::<JobView<'static>>(),
        post("/v1/jobs", single_job::create, "Create or replace a job")
            .by(Rank::Editor)
            .asks(&[CREATES])
            .takes_job()
            .gives_with::<single_job::Stored<'static>>(201),
        patch("/v1/jobs", single_job::create, "Create or replace a job")
            .by(Rank::Editor)
            .asks(&[CREATES])
            .takes_job()
            .gives_with::<single_job::Stored<'static>>(201),
        get("/v1/jobs/{job}", single_job::one, "Get a job")
            .asks(&[STALE, INDEX, WAIT])
            .gives::<JobView<'static>>(),
        put("/v1/jobs/{job}", single_job::replace, "Create or replace a job by its name")
            .by(Rank::Editor)
            .asks(&[CREATES])
            .takes_job()
            .gives_with::<single_job::Stored<'static>>(201),
        patch("/v1/jobs/{job}", single_job::replace, "Create or replace a job by its name")
            .by(Rank::Editor)
            .asks(&[CREATES])
            .takes_job()
            .gives_with::<single_job::Stored<'static>>(201),
        delete("/v1/jobs/{job}", single_job::delete, "Delete a job and its history")
            .by(Rank::Editor)
            .asks(&[Param::flag("cascade", "Also delete all jobs that run after it.")])
            .gives::<Value>(),
        post("/v1/jobs/{job}/toggle", single_job::toggle, "Enable or disable a job")
            .by(Rank::Operator)
            .gives::<JobView<'static>>(),
        get("/v1/jobs/{job}/explain", schedules::explain, "Explain why a job ran or did not run")
            .asks(&[Param::time("at", "Scheduled time. By default the next one."), STALE])
            .gives::<schedules::ExplainView<'static>>(),
        get("/v1/forecast", schedules::forecast, "List the scheduled times of all jobs")
            .asks(&[
                Param::time("from", "Start of the range. By default now."),
                Param::time("to", "End of the range. By default a day after its start."),
                Param::number(
                    "limit",
                    "Maximum number of scheduled times. By default 1,000, at most 10,000.",
                ),
                STALE,
            ])
            .gives::<schedules::ForecastView>(),
        get("/v1/schedule", schedules::schedule, "Explain a schedule, and list its next times")
            .asks(&[
                Param::needed("schedule", "The schedule."),
                Param::text("timezone", "Time zone. By default that of the cluster."),
                Param::text("job", "Name of the job, on which ~ and H depend."),
                STALE,
            ])
            .gives::<schedules::ScheduleView>(),
    ]
}

fn of_plans() -> Vec<Call> {
    const PLAN: &[Param] = &[
        DAYS,
        STALE,
        Param::choice(
            "as",
            &["viewer", "operator", "editor", "admin"],
            "Check the changes against this role instead of the caller's.",
        ),
    ];
    vec![
        post("/v1/plan", plan::plan, "Show what a change of jobs and settings would do")
            .by(Rank::Viewer)
            .asks(PLAN)
            .takes::<plan::PlanBody>()
            .gives::<plan::Report>(),
        post("/v1/apply", plan::apply, "Save and delete jobs and settings, all or none")
            .by(Rank::Operator)
            .refuses_with::<plan::Report>(&[403, 409, 422])
            .takes::<plan::PlanBody>()
            .gives::<plan::Report>(),
        get("/v1/export", plan::export, "Get all jobs and settings as a file")
            .asks(&[
                Param::text("owner", "Only those of this owner."),
                Param::text("job", "Only this job."),
                Param::flag("sources", "Add the key sources: the YAML of each job, by name."),
                Param::flag("revisions", "Add the key revisions: that of each job, by name."),
                STALE,
            ])
            .gives::<plan::Export>(),
        get("/v1/diff", plan::diff, "Compare jobs and settings with an earlier time")
            .asks(&[Param::needed("at", "The earlier time, such as 2 days ago."), STALE])
            .gives::<plan::Diff>(),
    ]
}

const ALLOW_REPEATS: Param =
    Param::flag("allow_repeats", "Also finished work that the plan would have to run again.");
const ONLY_PLAN: Param = Param::flag("dry_run", "Change nothing, and return the plan.");
const LOST: Param = Param::flag("lost", "Also work that may have had its effect.");

/// The parameters of the calls that run a job.
const RUN: &[Param] = &[
    WAIT,
    FORCE,
    Param::text("again", "Id of an execution whose settings, parameters and time the run gets."),
    Param::flag("failed_nodes", "With `again`: only on the nodes where that run has failed."),
    Param::flag("lost", "With `for` or `again`: also work that may have had its effect."),
    ALLOW_REPEATS,
    Param::flag("whole", "With `for`: also the steps, nodes and child jobs that are done."),
    Param::header(run_options::IDEMPOTENCY_KEY, "The same key returns the first run for a day."),
    Param::flag("replace", "Use env, headers and volumes of the body without those of the job."),
];

fn of_runs() -> Vec<Call> {
    const RUNS: &str = "Run a job now, and with wait return its executions";
    vec![
        post("/v1/jobs/{job}", manual_runs::run, RUNS)
            .by(Rank::Operator)
            .asks(RUN)
            .may_take::<run_options::RunBody>()
            .gives::<manual_runs::Answer<'static>>()
            .gives_with::<JobView<'static>>(202),
        post("/v1/jobs/{job}/run", manual_runs::run, RUNS)
            .by(Rank::Operator)
            .asks(RUN)
            .may_take::<run_options::RunBody>()
            .gives::<manual_runs::Answer<'static>>()
            .gives_with::<JobView<'static>>(202),
        get("/v1/busy", executions::busy, "List active executions")
            .asks(LISTS_BUSY)
            .lists::<executions::ActiveExecution<'static>>(),
        get("/v1/jobs/{job}/executions", executions::list, "List the executions of a job")
            .asks(LISTS_EXECUTIONS)
            .lists::<ExecutionView<'static>>(),
        delete(
            "/v1/jobs/{job}/executions",
            executions::forget,
            "Delete the execution history of a job, and reset its counters",
        )
        .by(Rank::Editor)
        .gives::<JobView<'static>>(),
        get("/v1/jobs/{job}/executions/{execution}", executions::one, "Get an execution")
            .asks(&[STALE])
            .gives::<ExecutionView<'static>>(),
        get(
            "/v1/jobs/{job}/executions/{execution}/output",
            output::output,
            "Get the output of an execution, as text or as server-sent events",
        )
        .asks(&[
            Param::flag("follow", "Continue until the execution has ended."),
            Param::text("from", "First byte: start, end, or an offset in bytes."),
            STALE,
        ])
        .streams(Shape::Text),
        post(
            "/v1/jobs/{job}/executions/{execution}/cancel",
            executions::cancel,
            "Cancel an execution",
        )
        .by(Rank::Operator)
        .asks(&[REASON, Param::flag("give_up", "Stop waiting for what its node cannot end.")])
        .gives_with::<ExecutionView<'static>>(202),
    ]
}

/// The calls for runs with all their steps, nodes and attempts.
fn of_whole_runs() -> Vec<Call> {
    const DRY: Param = Param::flag("dry_run", "Change nothing, and list the steps that would run.");
    type Run = run_view::RunView<'static>;
    vec![
        get("/v1/jobs/{job}/runs", run_calls::list, "List the runs of a job, the newest first")
            .asks(&[START, END, STALE, INDEX, WAIT])
            .gives::<Vec<Run>>(),
        get("/v1/jobs/{job}/runs/{run}", run_calls::one, "Get a run with its steps and executions")
            .asks(&[STALE, INDEX, WAIT])
            .gives::<Run>(),
        get("/v1/runs/{run}", run_calls::of_any_job, "Find a run by its id alone")
            .asks(&[STALE])
            .gives::<Run>(),
        post("/v1/jobs/{job}/runs/{run}/cancel", run_calls::cancel, "Cancel a run")
            .by(Rank::Operator)
            .may_take::<run_calls::CancelBody>()
            .gives_with::<Run>(202),
        post("/v1/jobs/{job}/runs/{run}/repeat", run_calls::repeat, "Rerun an ended run")
            .by(Rank::Operator)
            .asks(&[DRY])
            .may_take::<run_calls::RepeatBody>()
            .gives::<run_calls::RepeatView>(),
        post(
            "/v1/jobs/{job}/runs/{run}/steps/{step}/approval",
            run_calls::approve,
            "Approve or reject a step (the role that it names, or else operator)",
        )
        .by(Rank::Viewer)
        .takes::<run_calls::ApprovalBody>()
        .gives::<Run>(),
        post("/v1/hooks/{job}", hooks::deliver, "Start a job with the secret of its hook")
            .by_anybody()
            .takes_delivery()
            .gives::<hooks::Delivered>()
            .gives_with::<hooks::Delivered>(202)
            .gives_nothing_with(204),
    ]
}

fn of_backfills() -> Vec<Call> {
    type Backfill = backfills::BackfillView;
    vec![
        post("/v1/jobs/{job}/backfills", backfills::create, "Run a job for a past period")
            .by(Rank::Operator)
            .asks(&[ONLY_PLAN])
            .takes::<backfills::BackfillBody>()
            .gives::<backfills::PlanView>()
            .gives_with::<Backfill>(201),
        get("/v1/backfills", backfills::list, "List the last backfill of each job")
            .asks(&[JOB, STALE])
            .gives::<Vec<Backfill>>(),
        get("/v1/backfills/{backfill}", backfills::one, "Get a backfill with its progress")
            .asks(&[STALE])
            .gives::<Backfill>(),
        post("/v1/backfills/{backfill}/pause", backfills::pause, "Pause a backfill")
            .by(Rank::Operator)
            .gives::<Backfill>(),
        post("/v1/backfills/{backfill}/resume", backfills::resume, "Resume a backfill")
            .by(Rank::Operator)
            .asks(&[ONLY_PLAN, LOST, ALLOW_REPEATS])
            .gives::<backfills::Resumed>(),
        post(
            "/v1/backfills/{backfill}/cancel",
            backfills::cancel,
            "Cancel a backfill and its runs",
        )
        .by(Rank::Operator)
        .gives::<Backfill>(),
    ]
}

fn of_reruns() -> Vec<Call> {
    const STEP_DONE: &str = "/v1/jobs/{job}/runs/{run}/steps/{step}/done";
    vec![
        post("/v1/reruns", reruns::create, "Run the work that is missing in a period")
            .by(Rank::Operator)
            .asks(&[ONLY_PLAN])
            .takes::<reruns::RerunBody>()
            .gives::<RerunPlan>()
            .gives_with::<RerunPlan>(201),
        get("/v1/reruns", reruns::list, "List the last reruns")
            .asks(&[STALE])
            .gives::<Vec<reruns::RerunView>>(),
        get("/v1/reruns/{rerun}", reruns::one, "Get a rerun with its progress")
            .asks(&[STALE])
            .gives::<reruns::RerunView>(),
        post("/v1/reruns/{rerun}/cancel", reruns::cancel, "Cancel a rerun and its runs")
            .by(Rank::Operator)
            .gives::<reruns::RerunView>(),
        post("/v1/jobs/{job}/done", done_marks::time, "Mark a scheduled time as done")
            .by(Rank::Operator)
            .asks(&[ONLY_PLAN])
            .takes::<done_marks::TimeDoneBody>()
            .gives::<done_marks::MarkedTime>(),
        post(STEP_DONE, done_marks::step, "Mark a failed step as done")
            .by(Rank::Operator)
            .asks(&[ONLY_PLAN])
            .takes::<done_marks::StepDoneBody>()
            .gives::<run_calls::RepeatView>(),
    ]
}

fn of_rules() -> Vec<Call> {
    const TEAM: Param = Param::text("team", "Only the jobs of this team.");
    vec![
        get("/v1/pause", rules::paused, "Check whether the cluster, a job or a label is paused")
            .asks(&[JOB, LABEL, STALE])
            .gives::<rules::Paused>(),
        post("/v1/pause", rules::pause, "Pause the cluster, a team, a job or a label")
            .by(Rank::Operator)
            .asks(&[
                JOB,
                LABEL,
                TEAM,
                REASON,
                Param::duration("for", "End the pause after this time, such as 1h."),
                Param::text("until", "End the pause at this time, such as tomorrow 06:00."),
                Param::flag("edits", "Allow changes to jobs while the whole cluster is paused."),
                Param::flag("report", "Also name the runs that go on."),
            ])
            .gives::<Matched<rules::Paused>>(),
        post("/v1/unpause", rules::resume, "End a pause")
            .by(Rank::Operator)
            .asks(&[JOB, LABEL, TEAM, Param::flag("report", "Also name the pauses that remain.")])
            .gives::<rules::Resumed<'static>>(),
        get("/v1/pauses", rules::pauses, "List pauses")
            .asks(&[STALE])
            .gives::<Vec<rules::PauseView<'static>>>(),
        get("/v1/limits", rules::limits, "List the limits for simultaneous runs")
            .asks(&[STALE])
            .gives::<Vec<rules::LimitView<'static>>>(),
        put(
            "/v1/limits/{label}",
            rules::set_limit,
            "Limit the simultaneous runs of jobs with a label",
        )
        .takes::<rules::LimitBody>()
        .gives::<Matched<rules::LimitSet>>(),
        delete("/v1/limits/{label}", rules::drop_limit, "Delete a limit")
            .gives::<rules::LimitSet>(),
        get("/v1/calendars", rules::calendars, "List calendars, which are days without runs")
            .asks(&[STALE])
            .gives::<BTreeMap<String, Vec<String>>>(),
        put("/v1/calendars/{name}", rules::set_calendar, "Create or change a calendar")
            .takes::<rules::CalendarBody>()
            .gives::<rules::CalendarSet>(),
        delete("/v1/calendars/{name}", rules::drop_calendar, "Delete a calendar")
            .gives::<rules::CalendarSet>(),
        get("/v1/misfire", rules::misfire, "Get the default policy for late runs")
            .asks(&[STALE])
            .gives::<MisfireView>(),
        put("/v1/misfire", rules::set_misfire, "Set the default policy for late runs")
            .takes::<MisfireView>()
            .gives::<MisfireView>(),
    ]
}

fn of_access() -> Vec<Call> {
    vec![
        get("/v1/whoami", tokens::whoami, "Get the name and the role of the caller")
            .gives::<tokens::Who>(),
        get("/v1/tokens", tokens::list, "List tokens, without their secrets")
            .by(Rank::Admin)
            .asks(&[STALE])
            .gives::<Vec<tokens::TokenView>>(),
        post("/v1/tokens", tokens::create, "Create a token, which only this answer contains")
            .takes::<tokens::NewToken>()
            .gives_with::<tokens::MadeToken>(201),
        delete("/v1/tokens/{name}", tokens::revoke, "Revoke a token").gives::<tokens::Revoked>(),
        get("/v1/roles", tokens::roles, "List roles")
            .by(Rank::Admin)
            .asks(&[STALE])
            .gives::<Vec<tokens::RoleView>>(),
        put("/v1/roles/{name}", tokens::set_role, "Create or change a role")
            .takes::<tokens::RoleBody>()
            .gives::<Matched<tokens::RoleView>>(),
        delete("/v1/roles/{name}", tokens::drop_role, "Delete a role that no token has")
            .gives::<tokens::Gone>(),
    ]
}

fn of_keys() -> Vec<Call> {
    vec![
        get("/v1/join-tokens", join_tokens::list, "List join tokens, without their secrets")
            .by(Rank::Admin)
            .asks(&[STALE])
            .gives::<Vec<join_tokens::JoinTokenView>>(),
        post("/v1/join-tokens", join_tokens::create, "Create a token with which nodes join")
            .takes::<join_tokens::NewJoinToken>()
            .gives_with::<join_tokens::MadeJoinToken>(201),
        delete("/v1/join-tokens/{id}", join_tokens::revoke, "Revoke a join token")
            .asks(&[Param::flag(
                "force",
                "Also if it is unknown: from cronclave init, and unused.",
            )])
            .gives::<members::Done>(),
        get("/v1/keys", keys::show, "List the ids of the cluster's keys, and certificates")
            .by(Rank::Admin)
            .gives::<keys::KeysView>(),
        post("/v1/keys/rotate", keys::rotate, "Begin a rotation of the cluster's key")
            .takes::<keys::NewKey>()
            .gives_with::<keys::KeysView>(202),
    ]
}

fn of_teams() -> Vec<Call> {
    const LOSES: Param = Param::flag("force", "Also if the team loses jobs or settings.");
    vec![
        get("/v1/teams", teams::list, "List teams, with what they use")
            .asks(&[STALE])
            .gives::<Vec<teams::TeamView>>(),
        get("/v1/teams/{name}", teams::one, "Get a team, with what it uses")
            .asks(&[STALE])
            .gives::<teams::TeamView>(),
        put("/v1/teams/{name}", teams::put, "Create or change a team")
            .asks(&[LOSES, Param::flag("dry_run", "Show the effects, and save nothing.")])
            .takes::<teams::TeamBody>()
            .gives::<teams::TeamView>(),
        delete("/v1/teams/{name}", teams::delete, "Delete a team in which no token has a role")
            .asks(&[LOSES])
            .gives::<tokens::Gone>(),
    ]
}

fn of_secrets_and_notifications() -> Vec<Call> {
    vec![
        get("/v1/secrets", secrets::list, "List secrets, without their values")
            .by(Rank::Editor)
            .asks(&[STALE])
            .gives::<Vec<secrets::SecretView<'static>>>(),
        put("/v1/secrets/{name}", secrets::put, "Create or change a secret")
            .takes::<secrets::SecretBody>()
            .gives::<Matched<secrets::SecretView<'static>>>(),
        delete("/v1/secrets/{name}", secrets::delete, "Delete a secret").gives::<tokens::Gone>(),
        post("/v1/rekey", secrets::rekey, "Encrypt all secrets with the current key")
            .gives::<secrets::Rekeyed>(),
        get(
            "/v1/notifications",
            notifications::list,
            "List notification rules, with the state of their deliveries",
        )
        .by(Rank::Admin)
        .asks(&[STALE])
        .gives::<Vec<notifications::NotifyView<'static>>>(),
        put("/v1/notifications/{name}", notifications::put, "Create or change a notification rule")
            .takes::<notifications::NotifyBody>()
            .gives::<Matched<notifications::Saved>>(),
        delete("/v1/notifications/{name}", notifications::delete, "Delete a notification rule")
            .gives::<tokens::Gone>(),
        post("/v1/notifications/{name}/test", notifications::test, "Send a test notification")
            .asks(&[Param::flag("unsaved", "Use the rule in the body, which is as for PUT.")])
            .may_take::<notifications::NotifyBody>()
            .gives::<members::Done>(),
    ]
}

fn of_audit() -> Vec<Call> {
    const AUDIT_PARAMS: &[Param] = &[
        JOB,
        Param::text("by", "Only changes with the token of this name."),
        Param::text("before", "Only changes before the one with this id."),
        Param::number("limit", "Maximum number of changes. By default 100, at most 1,000."),
    ];
    vec![
        get("/v1/audit", audit::all, "List changes to the cluster, the newest first")
            .by(Rank::Admin)
            .asks(AUDIT_PARAMS)
            .gives::<Vec<audit::AuditEntryView<'static>>>(),
        get(
            "/v1/jobs/{job}/versions",
            audit::versions,
            "List the versions of a job, even of a deleted one",
        )
        .asks(&[Param::flag("sources", "Add the field source: the YAML of each version."), STALE])
        .gives::<Vec<audit::AuditEntryView<'static>>>(),
    ]
}

fn of_reports() -> Call {
    const REPORT: &[Param] = &[
        Param::text("from", "First day or time of the period. By default yesterday."),
        Param::text("to", "Last day or time of the period, which is included. By default now."),
        Param::text("timezone", "Time zone of the days and times. By default that of the cluster."),
        Param::text("job", "Only these jobs: names or patterns with *, separated by commas."),
        Param::text("label", "Only jobs with this label: key, or key=value. Repeatable."),
        Param::duration(
            "late_after",
            "Delay beyond which a run is late. By default the job's expect_start_within, or 1m.",
        ),
        Param::flag("details", "Also list the scheduled times."),
        Param::text("only", "List the scheduled times with these verdicts, separated by commas."),
        Param::choice("format", report::FORMATS, "Format of the answer. By default json."),
        STALE,
    ];
    get("/v1/report", report::show, "Account for each scheduled time of a period")
        .asks(REPORT)
        .gives_or_csv::<Report>()
}

fn of_troubleshooting() -> Vec<Call> {
    vec![
        get("/v1/executions", run_list::list, "List the ended executions of all jobs in a period")
            .asks(&[&run_list::PARAMS[..], &[STALE]].concat())
            .gives::<SearchView>(),
        post("/v1/problems/acknowledge", acknowledgements::save, "Acknowledge a problem")
            .by(Rank::Operator)
            .takes::<AcknowledgeBody>()
            .gives::<Acknowledged>(),
        post("/v1/problems/unacknowledge", acknowledgements::delete, "Delete an acknowledgement")
            .by(Rank::Operator)
            .takes::<AcknowledgeBody>()
            .gives::<Acknowledged>(),
    ]
}
