//! `cronclave status`, `pause`, `resume` and `schedule`: commands for the whole cluster.

use std::time::Duration;

use clap::Args;
use clap::builder::NonEmptyStringValueParser;
use cronclave_consensus::quorum;
use cronclave_core::node::problems::runbook;
use cronclave_formats::wording::{counted, servers_answer};
use cronclave_process::exit::ExitError;
use cronclave_schedule::format_go_duration;
use reqwest::Method;
use serde_json::{Value, json};

use crate::cluster_client::{ANSWER_TIMEOUT, ClusterClient, list as entries, plain, text};
use crate::complain;
use crate::job_problems::{JobProblems, in_seconds, note};
use crate::node::{slot_counts, status_lines, with_notes};
use crate::terminal::{Tone, paint};

/// Shows the leader, missing servers, how many more servers can be lost, and all problems. With
/// `is_check` it fails if the cluster has a problem; a job that fails is none.
pub(crate) fn status(is_check: bool, client: &ClusterClient) -> Result<(), ExitError> {
    let (node, health) = state_and_health(client)?;
    let raft = &node["raft"];
    let list = |field: &str| {
        let names = raft[field].as_str().unwrap_or_default().split(',');
        names.filter(|name| !name.is_empty()).map(str::to_owned).collect::<Vec<_>>()
    };
    let (voters, leader) = (list("voters"), text(raft, "leader"));
    let is_older = raft["missing"].is_null() && !voters.is_empty();
    let missing = if is_older { gone(client, &voters)? } else { list("missing") };
    let voters = voters.len();
    let alive = voters.saturating_sub(missing.len());
    let spare = match is_older {
        true => alive.checked_sub(quorum::size(voters)),
        false => raft["can_lose"].as_str().and_then(|count| count.parse::<usize>().ok()),
    };
    let mut problems = health["problems"].as_array().cloned().unwrap_or_default();
    let of_jobs = JobProblems::fetch(client)?;
    problems.iter_mut().for_each(|problem| of_jobs.add_note(problem));
    // The problems are shown in any case.
    let members = node.is_object().then(|| client.get(&["v1", "members"], &[]).ok());
    let members = members.flatten().unwrap_or_default();
    let members = entries(&members);
    let value = json!({
        "leader": leader,
        "voters": voters,
        "alive": alive,
        "missing": missing,
        "may_be_lost": spare,
        "timezone_rules": node["agent"]["tzdata"],
        "slots": slot_counts(members).map(|(used, all)| json!({ "in_use": used, "all": all })),
        "nodes": with_notes(members),
        "waiting": of_jobs.waiting,
        "backup": of_jobs.backup,
        "problems": problems,
        "job_problems": of_jobs.listed,
        "job_problems_total": of_jobs.total,
        "job_problem_groups": of_jobs.groups,
    });
    client.show(&value, || {
        let leads =
            if leader.is_empty() { "no leader".to_owned() } else { format!("leader: {leader}") };
        let missing = match missing.as_slice() {
            [] => String::new(),
            [name] => format!(", {name} is missing"),
            names => format!(", {} are missing", names.join(", ")),
        };
        let spare = match spare {
            Some(count) => format!("can lose {count} more"),
            None if !leader.is_empty() && alive >= quorum::size(voters) => {
                "too few are healthy, so jobs may stop".to_owned()
            }
            None => {
                format!("{} needed, so no job runs", counted(quorum::size(voters), "is", "are"))
            }
        };
        let servers = match voters {
            0 => "this server does not know the voters yet".to_owned(),
            _ => format!("{}{missing}; {spare}", servers_answer(alive, voters)),
        };
        let rules = match text(&node["agent"], "tzdata") {
            version if version.is_empty() => version,
            version => format!("time zone rules: {}\n", plain(&version)),
        };
        let problems: String = problems.iter().map(shown).collect();
        let waiting: String = of_jobs.waiting.iter().map(wait_line).collect();
        let lines = backup_line(&of_jobs.backup) + &status_lines(members);
        format!("{leads}; {servers}\n{rules}{lines}{waiting}{problems}{of_jobs}")
    });
    exit_of_status(&leader, if is_check { problems.len() } else { 0 })
}

/// Formats the time and the age of the newest backup, if one is known.
fn backup_line(backup: &Value) -> String {
    backup["age_seconds"].as_u64().map_or_else(String::new, |age| {
        let age = format_go_duration(Duration::from_secs(age));
        format!("newest backup: {age} ago, at {}\n", plain(&text(backup, "saved_at")))
    })
}

fn exit_of_status(leader: &str, problems: usize) -> Result<(), ExitError> {
    if leader.is_empty() {
        return Err(ExitError::Environment("the cluster has no leader".to_owned()));
    }
    match problems {
        0 => Ok(()),
        1 => Err(ExitError::Environment("there is 1 problem".to_owned())),
        count => Err(ExitError::Environment(format!("there are {count} problems"))),
    }
}

/// Returns the answers of a server to `GET /v1` and `GET /health?verbose`.
fn state_and_health(client: &ClusterClient) -> Result<(Value, Value), ExitError> {
    let node = client.call(&Method::GET, &["v1"], &[], None, ANSWER_TIMEOUT)?;
    if node.body["code"] != "starting" {
        return Ok((node.good()?.body, health(client)?));
    }
    // A server that has not joined knows no tokens. Without one it names its problems, and
    // describes them to callers on its own machine.
    Ok((Value::Null, health(&client.with_token(""))?))
}

/// Returns the answer to `GET /health?verbose`, with runbooks at the address that has answered.
fn health(client: &ClusterClient) -> Result<Value, ExitError> {
    let query = [("verbose", "true")];
    let mut answer =
        client.call(&Method::GET, &["health"], &query, None, ANSWER_TIMEOUT)?.good()?;
    let problems = answer.body.get_mut("problems").and_then(Value::as_array_mut);
    for problem in problems.into_iter().flatten().filter(|problem| problem.is_object()) {
        problem["runbook"] = format!("{}{}", answer.origin, runbook(&text(problem, "name"))).into();
    }
    Ok(answer.body)
}

/// Returns the voters that do not answer, from the list of members. For servers of older versions,
/// which do not report them.
fn gone(client: &ClusterClient, voters: &[String]) -> Result<Vec<String>, ExitError> {
    let members = client.get(&["v1", "members"], &[])?;
    let gone = members.as_array().into_iter().flatten();
    let gone = gone.filter(|member| member["statusText"] != "alive");
    let gone = gone.map(|member| text(member, "Name"));
    Ok(gone.filter(|name| voters.contains(name)).collect())
}

/// Formats the executions that wait for one kind of reason, by the oldest of them.
fn wait_line(group: &Value) -> String {
    let [kind, count, job, reason] =
        ["kind", "count", "job", "reason"].map(|field| plain(&text(group, field)));
    format!("waiting ({kind}): {count}, first {job}: {reason}\n")
}

/// Formats a problem with its remedy and the link to its runbook.
fn shown(problem: &Value) -> String {
    let [severity, what, remedy] =
        ["severity", "text", "remedy"].map(|field| plain(&text(problem, field)));
    // Callers without the permission to read the details get only the name of the problem.
    let what = if what.is_empty() { text(problem, "name") } else { what };
    let remedy = if remedy.is_empty() { remedy } else { format!("  -> {remedy}\n") };
    let remedy = note(problem) + &remedy;
    let severity = paint(Tone::of(&severity).unwrap_or(Tone::Strong), &severity.to_uppercase());
    format!("\n{severity}: {what}\n{remedy}     {}\n", plain(&text(problem, "runbook")))
}

/// The flags that select what is paused or resumed.
#[derive(Clone, Debug, Args)]
pub(crate) struct Scope {
    /// Only this job, not the whole cluster
    #[arg(long, value_name = "NAME", value_parser = NonEmptyStringValueParser::new())]
    job: Option<String>,
    /// Only jobs with this label, not the whole cluster
    #[arg(long, value_name = "LABEL", conflicts_with = "job")]
    #[arg(value_parser = NonEmptyStringValueParser::new())]
    label: Option<String>,
    /// Only the jobs of this team, not the whole cluster
    #[arg(long, value_name = "TEAM", conflicts_with_all = ["job", "label"])]
    #[arg(value_parser = NonEmptyStringValueParser::new())]
    team: Option<String>,
}

impl Scope {
    pub(crate) fn of_job(job: &str) -> Self {
        Self { job: Some(job.to_owned()), label: None, team: None }
    }

    fn query(&self, client: &ClusterClient) -> Result<Vec<(&'static str, &str)>, ExitError> {
        if self.team.is_some() && !client.knows_parameter(("post", "/v1/pause"), "team")? {
            let text = "the server would take the whole cluster: --team needs version 0.6 there";
            return Err(ExitError::Environment(text.to_owned()));
        }
        let all = [("job", &self.job), ("label", &self.label), ("team", &self.team)];
        Ok(all.into_iter().filter_map(|(key, value)| Some((key, value.as_deref()?))).collect())
    }
}

/// The end and the reason of a pause.
#[derive(Clone, Debug, Args)]
pub(crate) struct PauseArgs {
    /// End the pause after this time, such as 30min or 1h
    #[arg(long = "for", value_name = "DURATION", value_parser = NonEmptyStringValueParser::new())]
    duration: Option<String>,
    /// End the pause at this time, in the time zone of the cluster: 18:00, 'tomorrow 06:00',
    /// 2026-12-24T02:00
    #[arg(long, value_name = "TIME", conflicts_with = "duration")]
    #[arg(value_parser = NonEmptyStringValueParser::new())]
    until: Option<String>,
    /// Reason, saved with the runs that are skipped during the pause
    #[arg(long)]
    reason: Option<String>,
}

/// Starts a pause. With `edits`, jobs can be changed while the cluster is paused.
pub(crate) fn pause(
    scope: &Scope,
    args: &PauseArgs,
    edits: bool,
    client: &ClusterClient,
) -> Result<(), ExitError> {
    let mut query = scope.query(client)?;
    query.push(("report", "true"));
    query.extend(args.reason.as_deref().map(|reason| ("reason", reason)));
    query.extend(args.duration.as_deref().map(|duration| ("for", duration)));
    query.extend(args.until.as_deref().map(|time| ("until", time)));
    if edits {
        query.push(("edits", "true"));
    }
    let answer = client.call(&Method::POST, &["v1", "pause"], &query, None, ANSWER_TIMEOUT)?;
    let answer = answer.good()?.body;
    crate::cluster_client::warn(&answer);
    let until = answer["until"].as_str();
    if until.is_none() && (args.duration.is_some() || args.until.is_some()) {
        let text = "the pause has begun, but will not end by itself, because the server has an \
                    older version: end it with cronclave resume";
        return Err(ExitError::Environment(text.to_owned()));
    }
    let until = until.map_or_else(String::new, |time| format!(" until {}", in_seconds(time)));
    client.show(&answer, || format!("paused{until}: no new runs start\n{}", not_stopped(&answer)));
    Ok(())
}

/// Returns a line about the runs that go on in spite of a pause, if there are any.
fn not_stopped(answer: &Value) -> String {
    let Some(runs) = answer["not_stopped"]["runs"].as_u64() else { return String::new() };
    let jobs =
        Vec::from_iter(entries(&answer["not_stopped"]["jobs"]).iter().flat_map(Value::as_str));
    let (runs, jobs) = (counted(runs, "active run", "active runs"), plain(&jobs.join(", ")));
    format!("not stopped: {runs}, with retries and remaining steps: {jobs}\n")
}

/// Ends a pause.
pub(crate) fn resume(scope: &Scope, client: &ClusterClient) -> Result<(), ExitError> {
    let path = ["v1", "unpause"];
    let mut query = scope.query(client)?;
    query.push(("report", "true"));
    let answer = client.call(&Method::POST, &path, &query, None, ANSWER_TIMEOUT)?;
    let answer = answer.good()?.body;
    crate::cluster_client::warn(&answer);
    let said = if answer["warning"].is_null() { "the pause has ended" } else { "nothing changed" };
    let remaining = entries(&answer["remaining"]).iter().map(|pause| {
        let named = |kind| Some(format!("{kind} {}", pause[kind].as_str()?));
        let scope = ["job", "label", "team"].into_iter().find_map(named);
        format!("still paused: {}\n", plain(scope.as_deref().unwrap_or("the whole cluster")))
    });
    client.show(&answer, || format!("{said}\n{}", String::from_iter(remaining)));
    if let Some(job) = &scope.job {
        match client.get(&["v1", "jobs", job], &[]) {
            Ok(it) if it["disabled"] == true => {
                complain(&format!("warning: {job} is disabled: see cronclave job enable\n"));
            }
            Ok(_) => {}
            Err(error) => complain(&format!("warning: {error}\n")),
        }
    }
    Ok(())
}

/// Ends the wait for the leases of an old cluster.
pub(crate) fn release(scope: &Scope, client: &ClusterClient) -> Result<(), ExitError> {
    let (path, query) = (["v1", "old-leases", "release"], scope.query(client)?);
    let answer = client.call(&Method::POST, &path, &query, None, ANSWER_TIMEOUT)?.good()?.body;
    client.show(&answer, || match entries(&answer["jobs"]).len() {
        0 if scope.job.is_some() => "nothing changed: this job has no lease of an old cluster. \
                                     `cronclave status` names the jobs that have one\n"
            .to_owned(),
        0 => "nothing changed: no lease of an old cluster is awaited\n".to_owned(),
        count => {
            format!("the wait for the old leases of {} has ended\n", counted(count, "job", "jobs"))
        }
    });
    Ok(())
}

/// The arguments of `cronclave schedule`.
#[derive(Clone, Debug, Args)]
pub(crate) struct ScheduleArgs {
    /// The schedule, in quotes; the word `explain` is allowed before it
    #[arg(required = true, num_args = 1..=2, value_name = "SCHEDULE")]
    schedule: Vec<String>,
    /// The time zone (default: the time zone of the cluster)
    #[arg(long, visible_alias = "tz", value_name = "ZONE")]
    timezone: Option<String>,
}

/// Explains a schedule and prints its next scheduled times.
pub(crate) fn schedule(args: &ScheduleArgs, client: &ClusterClient) -> Result<(), ExitError> {
    let schedule = match args.schedule.as_slice() {
        [schedule] => schedule,
        [word, schedule] if word == "explain" => schedule,
        _ => {
            return Err(ExitError::Usage(
                "too many arguments: put the schedule in quotes, such as '0 2 * * *'".to_owned(),
            ));
        }
    };
    let mut query = vec![("schedule", schedule.as_str())];
    query.extend(args.timezone.as_deref().map(|zone| ("timezone", zone)));
    let said = client.get(&["v1", "schedule"], &query)?;
    crate::cluster_client::warn(&said);
    client.show(&said, || {
        let next = said["next"].as_array().into_iter().flatten();
        let lines = next.map(|due| match text(due, "note").as_str() {
            "" => format!("  {}\n", text(due, "due")),
            note => format!("  {}  {note}\n", text(due, "due")),
        });
        format!("{}\n{}", text(&said, "description"), lines.collect::<String>())
    });
    Ok(())
}
