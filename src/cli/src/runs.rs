//! `cronclave run`: shows, cancels and repeats a run, and decides its approvals.

use std::collections::BTreeSet;
use std::time::{Duration, Instant};

use clap::{Args, Subcommand};
use cronclave_formats::failure_cause::Cause;
use cronclave_process::exit::ExitError;
use cronclave_schedule::values;
use reqwest::Method;
use serde_json::{Value, json};

use crate::cluster_client::{ANSWER_TIMEOUT, ClusterClient, list, plain, rows, table, text, warn};
use crate::consent::Consent;
use crate::local_time::elapsed;
use crate::run_params::results;
use crate::terminal::{Tone, paint};
use crate::{complain, confirm, job, run_list};

/// Maximum number of nodes that are named for one step.
const NODES_MAX: usize = 3;

/// Maximum length of a note in the table of steps, in characters. `--json` has all of it.
const NOTE_LEN_MAX: usize = 200;

/// The subcommands of `cronclave run`.
#[derive(Clone, Debug, Subcommand)]
pub(crate) enum RunCommand {
    /// List the runs that ended in a period, as `cronclave runs` does
    List(run_list::RunsArgs),
    /// Show a run with its steps, or with its executions
    Show(RunId),
    /// Cancel a run; a second cancel also ends the steps with run_on: always
    Cancel {
        #[command(flatten)]
        run: RunId,
        /// Reason, saved with the run
        #[arg(long, visible_alias = "note")]
        reason: Option<String>,
        /// Stop waiting for processes that their nodes cannot end; other runs may then overlap
        #[arg(long)]
        give_up: bool,
    },
    /// Rerun steps of a workflow: by default the failed ones and those that depend on them
    #[command(visible_alias = "rerun", disable_version_flag = true)]
    Repeat(RepeatArgs),
    /// Approve a step that waits for a decision
    Approve(Decision),
    /// Reject a step that waits for a decision, so that it fails
    Reject(Decision),
    /// Mark a failed step as done, and run the steps that depend on it
    MarkDone(MarkArgs),
}

/// The arguments of `cronclave run mark-done`.
#[derive(Clone, Debug, Args)]
pub(crate) struct MarkArgs {
    #[command(flatten)]
    run: RunId,
    /// The name of the step
    step: String,
    /// Why it counts as done, for the report and the audit log
    #[arg(long, visible_alias = "reason")]
    note: String,
    /// A result that the step declares
    #[arg(long, value_name = "NAME=VALUE")]
    result: Vec<String>,
    #[command(flatten)]
    consent: Consent,
}

/// A run on the command line.
#[derive(Clone, Debug, Args)]
pub(crate) struct RunId {
    /// The id of the run, or of one of its executions
    id: String,
    /// The name of its job, which saves the search among all jobs
    #[arg(long, value_name = "NAME")]
    job: Option<String>,
}

/// The arguments of `cronclave run repeat`.
#[derive(Clone, Debug, Args)]
pub(crate) struct RepeatArgs {
    #[command(flatten)]
    run: RunId,
    /// Rerun this step and all after it
    #[arg(long, value_name = "STEP")]
    from: Option<String>,
    /// Rerun all steps
    #[arg(long, conflicts_with = "from")]
    all: bool,
    /// The definition to use if the job has changed: the current one, or that of the last round
    #[arg(long = "version", value_name = "VERSION", value_parser = ["current", "original"])]
    definition: Option<String>,
    #[command(flatten)]
    consent: Consent,
    /// Only show which steps would run
    #[arg(long)]
    dry_run: bool,
    /// Wait up to this long for the end, and exit with 1 unless the run has succeeded
    #[arg(long, value_name = "DURATION", value_parser = values::duration)]
    wait: Option<Duration>,
}

/// The arguments of `cronclave run approve` and `reject`.
#[derive(Clone, Debug, Args)]
pub(crate) struct Decision {
    #[command(flatten)]
    run: RunId,
    /// The name of the step
    step: String,
    /// Reason, saved with the step and in the audit log
    #[arg(long, visible_alias = "note")]
    reason: Option<String>,
}

/// Runs a subcommand of `cronclave run`.
pub(crate) fn run(command: &RunCommand, client: &ClusterClient) -> Result<(), ExitError> {
    match command {
        RunCommand::List(args) => run_list::run(args, client),
        RunCommand::Show(run) => {
            let run = run.fetch(client)?;
            client.show(&run, || described(&run));
            Ok(())
        }
        RunCommand::Cancel { run, reason, give_up } => {
            cancel(client, run, reason.as_deref(), *give_up)
        }
        RunCommand::Repeat(args) => repeat_and_wait(args, client),
        RunCommand::MarkDone(args) => mark_done(args, client),
        RunCommand::Approve(decision) => decide(decision, true, client),
        RunCommand::Reject(decision) => decide(decision, false, client),
    }
}

/// Cancels a run, and with `give_up` stops the wait for what its nodes cannot end.
fn cancel(
    client: &ClusterClient,
    run: &RunId,
    reason: Option<&str>,
    give_up: bool,
) -> Result<(), ExitError> {
    // Older servers reject a field that they do not know.
    let (body, verb) = match give_up {
        true => (json!({ "reason": reason, "give_up": true }), "giving up"),
        false => (json!({ "reason": reason }), "cancelling"),
    };
    let run = run.post(client, &["cancel"], &body)?;
    client.show(&run, || format!("{verb} {}\n", title(&run)));
    Ok(())
}

impl RunId {
    fn fetch(&self, client: &ClusterClient) -> Result<Value, ExitError> {
        match &self.job {
            Some(job) => client.get(&["v1", "jobs", job, "runs", &self.id], &[]),
            None => client.get(&["v1", "runs", &self.id], &[]),
        }
    }

    /// Sends `body` to a path below that of the run.
    fn post(&self, client: &ClusterClient, end: &[&str], body: &Value) -> Result<Value, ExitError> {
        let job = match &self.job {
            Some(job) => job.clone(),
            None => text(&self.fetch(client)?, "job"),
        };
        let path = [&["v1", "jobs", &job, "runs", &self.id], end].concat();
        client.change(&Method::POST, &path, Some(body))
    }
}

fn decide(decision: &Decision, approved: bool, client: &ClusterClient) -> Result<(), ExitError> {
    let Decision { run, step, reason } = decision;
    let body = json!({ "approved": approved, "reason": reason });
    let run = run.post(client, &["steps", step, "approval"], &body)?;
    let verdict = if approved { "approved" } else { "rejected" };
    client.show(&run, || format!("step {step} of {} is {verdict}\n", title(&run)));
    Ok(())
}

fn mark_done(args: &MarkArgs, client: &ClusterClient) -> Result<(), ExitError> {
    let MarkArgs { run, step, note, result, consent } = args;
    let body = consent.added_to(json!({ "note": note, "results": results(result)? }));
    let next = run.post(client, &["steps", step, "done"], &body)?;
    let steps = planned(&next, "runs now");
    client.show(&next, || {
        format!("step {step} of {} is marked as done\n{steps}{}", title(&next), again(&next))
    });
    Ok(())
}

/// Runs `cronclave rerun ID`, and with `wait` follows the run to its end.
pub(super) fn rerun(
    run: (&str, Option<&String>),
    (consent, dry_run): (Consent, bool),
    wait: Option<Duration>,
    client: &ClusterClient,
) -> Result<(), ExitError> {
    let (run, definition) =
        (RunId { id: run.0.to_owned(), job: run.1.cloned() }, Some("current".to_owned()));
    let args = RepeatArgs { run, from: None, all: false, definition, consent, dry_run, wait };
    repeat_and_wait(&args, client)
}

fn repeat_and_wait(args: &RepeatArgs, client: &ClusterClient) -> Result<(), ExitError> {
    let next = repeat(args, client)?;
    let Some(wait) = args.wait.filter(|_| !args.dry_run) else { return Ok(()) };
    let (id, begun) =
        (RunId { id: text(&next, "id"), job: Some(text(&next, "job")) }, Instant::now());
    loop {
        // A read can fail during an election.
        let run = id.fetch(client);
        if begun.elapsed() > wait || run.as_ref().is_ok_and(|it| !it["finished_at"].is_null()) {
            return match text(&run?, "outcome").as_str() {
                "succeeded" => Ok(()),
                other => Err(ExitError::Environment(format!(
                    "{} has not succeeded: {other}",
                    title(&next)
                ))),
            };
        }
        std::thread::sleep(crate::backfill::POLL);
    }
}

fn repeat(args: &RepeatArgs, client: &ClusterClient) -> Result<Value, ExitError> {
    let run = args.run.fetch(client)?;
    let (job, id) = (text(&run, "job"), text(&run, "id"));
    let query = Vec::from_iter(args.dry_run.then_some(("dry_run", "true")));
    let send_for = |id: &str, version: Option<&str>| {
        let body = args
            .consent
            .added_to(json!({ "from": args.from, "all": args.all, "version": version }));
        let path = ["v1", "jobs", &job, "runs", id, "repeat"];
        client.call(&Method::POST, &path, &query, Some(&body), ANSWER_TIMEOUT)
    };
    let send = |version: Option<&str>| match send_for(&id, version)? {
        // A run has the id of its first attempt, which the history may have deleted.
        answer if answer.status.as_u16() == 404 => send_for(&args.run.id, version),
        answer => Ok(answer),
    };
    let mut answer = send(args.definition.as_deref())?;
    if answer.body["code"] == "changed" {
        let revision = run["revision"].as_u64().unwrap_or_default();
        complain(&job::changes_since(client, &job, revision).unwrap_or_default());
        let question = "The job has changed since this run. Rerun with which version? \
                        [current/original] ";
        answer = match confirm::answer(question)?.as_deref() {
            Some("c" | "current") => send(Some("current"))?,
            Some("o" | "original") => send(Some("original"))?,
            Some(_) | None => {
                let text = "nothing was rerun: the job has changed since this run; add \
                            --version current or --version original";
                return Err(ExitError::Environment(text.to_owned()));
            }
        };
    }
    let answer = answer.good()?;
    warn(&json!({ "warning": answer.warning }));
    let next = answer.body;
    client.show(&next, || {
        let (steps, kept, round) = (planned(&next, "runs"), names(&next, "kept"), &next["round"]);
        let kept = kept.join(", ");
        let kept = if kept.is_empty() { kept } else { format!("keeps: {kept}\n") };
        let end = again(&next) + if args.dry_run { "nothing was changed\n" } else { "" };
        match list(&run["steps"]).is_empty() {
            true => format!("{} runs: {}\n{end}", title(&next), plain(&text(&next, "work"))),
            false => format!("round {round} of {} {}\n{kept}{end}", title(&run), steps.trim_end()),
        }
    });
    Ok(next)
}

fn names<'a>(next: &'a Value, field: &str) -> Vec<&'a str> {
    list(&next[field]).iter().filter_map(Value::as_str).collect()
}

/// Returns the lines with the steps of a round. `verb` introduces them if none is an approval.
fn planned(next: &Value, verb: &str) -> String {
    let (mut steps, approvals) = (names(next, "steps"), names(next, "approvals"));
    steps.retain(|step| !approvals.contains(step));
    let verb = if approvals.is_empty() { verb } else { "other steps" };
    let lines = [("asks for approval", approvals), (verb, steps)].into_iter();
    let lines = lines.filter(|(_, names)| !names.is_empty());
    lines.map(|(label, names)| format!("{label}: {}", names.join(", ")) + "\n").collect()
}

/// Returns the line with the finished work that a round runs again, if there is any.
fn again(next: &Value) -> String {
    let work = plain(&text(next, "repeated_work"));
    if work.is_empty() { work } else { format!("done before, and runs again: {work}\n") }
}

fn title(run: &Value) -> String {
    format!("run-{} of {}", text(run, "id"), plain(&text(run, "job")))
}

/// Returns a run as text: a headline, its steps or executions, and what can be done next.
fn described(run: &Value) -> String {
    let (outcome, id, steps) = (text(run, "outcome"), text(run, "id"), list(&run["steps"]));
    let is_open = run["finished_at"].is_null();
    let lasted = match elapsed(run) {
        time if time.is_empty() => time,
        time => format!(" {} {time}", if is_open { "for" } else { "after" }),
    };
    let round = run["round"].as_u64().filter(|round| *round > 1);
    let mut all = format!(
        "{} for {}: {}{lasted}{}{}\n",
        plain(&text(run, "job")),
        text(run, "local_time"),
        Tone::of(&outcome).map_or_else(|| outcome.clone(), |tone| paint(tone, &outcome)),
        round.map(|round| format!(", in round {round}")).unwrap_or_default(),
        if is_open && run["cancelled"] == true { ", cancelled" } else { "" },
    );
    for (number, round) in (1..).zip(list(&run["earlier_rounds"])) {
        let result =
            format!("round {number} {}: {}", text(round, "outcome"), text(round, "reason"));
        all += &format!("{}\n", plain(result.trim_end_matches(": ")));
    }
    if let Some(caller) = run["called_by"].as_str() {
        all += &format!("called by: run-{}\n", plain(caller));
    }
    let params = pairs(&run["params"]);
    if !params.is_empty() {
        all += &format!("parameters: {}\n", plain(&params));
    }
    let of_steps = steps.iter().flat_map(|step| list(&step["executions"]));
    for it in
        list(&run["executions"]).iter().chain(of_steps).filter(|it| it["outcome"] == "running")
    {
        if let Some(what) = it["survivor"].as_str() {
            all += &format!("{} cannot end {}\n", plain(&text(it, "node_name")), plain(what));
        }
    }
    if steps.is_empty() {
        let fields = ["id", "node_name", "attempt", "outcome", "exit_code", "reason"];
        let headings = ["ID", "NODE", "ATTEMPT", "OUTCOME", "EXIT", "REASON"];
        return all + &table(&headings, rows(&run["executions"], &fields));
    }
    all += &table(&["STEP", "OUTCOME", "NODE", "DURATION", "NOTE"], steps.iter().map(row_of));
    for step in steps.iter().filter(|step| step["approval"]["expires_at"].is_string()) {
        all += &format!("to decide: cronclave run approve run-{id} {}\n", text(step, "name"));
    }
    if !is_open && outcome != "succeeded" {
        all += &format!("to continue: cronclave rerun run-{id}\n");
        if steps.iter().any(|step| step["lost"] == true) {
            all += "lost work may have had its effect: check it, then add --lost\n";
        }
    }
    all
}

fn row_of(step: &Value) -> Vec<String> {
    let executions = list(&step["executions"]).iter().filter(|it| it["round"] == step["round"]);
    // One that waits on its node has a reason.
    let is_started = |it: &Value| {
        it["outcome"] == "running" || (it["outcome"] == "claimed" && it["reason"] == "")
    };
    let status = text(step, "status");
    let outcome = match status.as_str() {
        "active" if executions.clone().any(is_started) => "running",
        "active" => "waiting",
        "failed" if step["lost"] == true => "lost",
        "left_out" | "blocked" => "skipped",
        other => other,
    };
    let nodes: BTreeSet<String> = executions.clone().map(|it| text(it, "node_name")).collect();
    let nodes = match Vec::from_iter(nodes.into_iter().filter(|node| !node.is_empty())) {
        nodes if nodes.len() > NODES_MAX => format!("{} nodes", nodes.len()),
        nodes => nodes.join(","),
    };
    let mut note = note_of(step);
    let mut waiting =
        executions.filter(|it| text(it, "finished_at").is_empty() && it["reason"] != "");
    if let (Some(first), false) = (waiting.next(), step["approval"].is_object()) {
        note =
            format!("{note}{}{}", if note.is_empty() { "" } else { "; " }, text(first, "reason"));
    }
    if let Some((end, _)) = note.char_indices().nth(NOTE_LEN_MAX) {
        note.replace_range(end.., "...");
    }
    let time = if outcome == "skipped" { String::new() } else { elapsed(step) };
    vec![text(step, "name"), outcome.to_owned(), nodes, time, note]
}

/// Returns the question, the progress, the reason or the results of a step.
fn note_of(step: &Value) -> String {
    let (approval, items) = (&step["approval"], list(&step["items"]));
    if approval["expires_at"].is_string() {
        let role = approval["role"].as_str().filter(|role| !role.is_empty()).unwrap_or("operator");
        return format!("needs the role {role}. {}", text(approval, "question"));
    }
    let decision = list(&step["executions"]).last().filter(|it| it["round"] == step["round"]);
    let names_run = step["job"].is_string() && step["status"] == "succeeded" && items.is_empty();
    let mut parts = match decision.filter(|_| approval.is_object() || names_run) {
        Some(decision) => vec![text(decision, "reason")],
        None if step["job"].is_string() => vec![Cause::of(&text(step, "reason")).to_string()],
        None => vec![text(step, "reason")],
    };
    if !items.is_empty() && step["reason"] == "" {
        let good = items.iter().filter(|item| item["status"] == "succeeded").count();
        parts.push(format!("{good} of {} succeeded", items.len()));
    }
    parts.push(pairs(&step["results"]));
    if step["status"] == "failed" && step["may_fail"] == true {
        parts.push("it may fail".to_owned());
    }
    parts.retain(|part| !part.is_empty());
    parts.join("; ")
}

/// Returns parameters or results as `name=value`.
fn pairs(values: &Value) -> String {
    let names = values.as_object().into_iter().flat_map(|all| all.keys());
    Vec::from_iter(names.map(|name| format!("{name}={}", text(values, name)))).join(" ")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn approval_of_a_round_is_not_said_to_run() {
        for (steps, approvals, right) in [
            (json!(["go"]), json!(["go"]), "asks for approval: go\n"),
            (json!(["go", "pay"]), json!(["go"]), "asks for approval: go\nother steps: pay\n"),
            (json!(["pay", "book"]), Value::Null, "runs: pay, book\n"),
        ] {
            assert_eq!(planned(&json!({ "steps": steps, "approvals": approvals }), "runs"), right);
        }
    }
}
