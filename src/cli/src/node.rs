//! `cronclave node` and `members`: lists the nodes, and drains, resumes and forgets one.

use std::thread;
use std::time::{Duration, Instant};

use clap::builder::NonEmptyStringValueParser;
use clap::{Args, Subcommand};
use cronclave_formats::wording::{counted, is_unknown_node};
use cronclave_process::exit::ExitError;
use reqwest::{Method, StatusCode};
use serde_json::Value;

use crate::addr::join_host_port;
use crate::cluster_client::{
    ANSWER_TIMEOUT, ClusterClient, Format, TeamFilter, list, plain, rows, table, text, with_steps,
};
use crate::job_problems::in_seconds;
use crate::{complain, confirm, say};

/// Maximum number of jobs and executions in the preview of a drain, and of nodes in `status`.
const SHOWN_MAX: usize = 20;

/// Time between two looks at the executions of a drained node.
const LOOK_EVERY: Duration = Duration::from_millis(500);

/// Time without an answer after which `--wait` gives up. An election takes far less.
const SILENCE_MAX: Duration = Duration::from_secs(60);

/// The subcommands of `cronclave node`.
#[derive(Clone, Debug, Subcommand)]
pub(crate) enum NodeCommand {
    /// List the nodes with their slots, and what keeps runs from them
    List(TeamFilter),
    /// Give a node no new runs; first shows the jobs that would have no node left
    Drain(DrainArgs),
    /// Let a drained or avoided node get runs again
    Resume {
        /// The name of the node
        #[arg(value_parser = NonEmptyStringValueParser::new())]
        name: String,
    },
    #[command(flatten)]
    Forget(Forget),
}

/// The subcommand that `cronclave node` and `cronclave members` both have.
#[derive(Clone, Debug, Subcommand)]
pub(crate) enum Forget {
    /// Remove a node that is gone for good from the list of members
    Forget {
        /// The name of the node
        #[arg(value_parser = NonEmptyStringValueParser::new())]
        name: String,
    },
}

/// The arguments of `cronclave node drain`.
#[derive(Clone, Debug, Args)]
pub(crate) struct DrainArgs {
    /// The name of the node
    #[arg(value_parser = NonEmptyStringValueParser::new())]
    name: String,
    /// End the drain after this time, such as 30min or 2h
    #[arg(long = "for", value_name = "DURATION", value_parser = NonEmptyStringValueParser::new())]
    duration: Option<String>,
    /// Reason, shown with the node
    #[arg(long)]
    reason: Option<String>,
    /// Wait until the node has no executions
    #[arg(long)]
    wait: bool,
    /// Do not ask for confirmation
    #[arg(long, short)]
    yes: bool,
    /// Only show the effect
    #[arg(long)]
    dry_run: bool,
}

/// Runs a subcommand of `cronclave node`.
pub(crate) fn run(command: &NodeCommand, client: &ClusterClient) -> Result<(), ExitError> {
    match command {
        NodeCommand::List(team) => show_members(&team.on(client), true),
        NodeCommand::Drain(args) => drain(args, client),
        NodeCommand::Resume { name } => {
            let answer = post(client, name, "resume", &[])?;
            client.show(&answer, || format!("{name} is neither drained nor avoided\n"));
            Ok(())
        }
        NodeCommand::Forget(command) => members(Some(command), client),
    }
}

/// Runs `cronclave members`.
pub(crate) fn members(command: Option<&Forget>, client: &ClusterClient) -> Result<(), ExitError> {
    let Some(Forget::Forget { name }) = command else { return show_members(client, false) };
    let answer = post(client, name, "forget", &[])?;
    client.show(&answer, || format!("{name} is forgotten\n"));
    Ok(())
}

fn show_members(client: &ClusterClient, has_all_columns: bool) -> Result<(), ExitError> {
    let members = client.get(&["v1", "members"], &[])?;
    client.show(&members, || members_table(list(&members), has_all_columns));
    Ok(())
}

/// Formats the members. Columns that would be empty are left out, unless all are wanted.
fn members_table(members: &[Value], has_all_columns: bool) -> String {
    let has_teams = members.iter().any(|it| it["team"].is_string());
    let has_slots = has_all_columns || members.iter().any(|it| it["max_runs"].is_u64());
    let has_notes = has_all_columns || members.iter().any(|it| !notes(it).is_empty());
    let rows = members.iter().map(|member| {
        let addr = match member["dials_out"] == true {
            true => "(dials out)".to_owned(),
            false => {
                let port = text(member, "Port").parse().unwrap_or_default();
                join_host_port(&text(member, "Addr"), port)
            }
        };
        let version = text(&member["Tags"], "version");
        let (name, status) = (text(member, "Name"), text(member, "statusText"));
        let mut row = vec![name, addr, status, text(member, "raft"), version];
        row.extend(has_teams.then(|| member["team"].as_str().unwrap_or("-").to_owned()));
        row.extend(has_slots.then(|| slots(member)));
        row.extend(has_notes.then(|| notes(member)));
        row
    });
    let mut headings = vec!["NAME", "ADDRESS", "STATUS", "RAFT", "VERSION"];
    let more = [(has_teams, "TEAM"), (has_slots, "SLOTS"), (has_notes, "NOTE")];
    headings.extend(more.into_iter().filter_map(|(has, heading)| has.then_some(heading)));
    table(&headings, rows)
}

fn slots(member: &Value) -> String {
    match (member["slots_in_use"].as_u64(), member["max_runs"].as_u64()) {
        (Some(used), Some(max)) => format!("{used} of {max}"),
        (Some(used), None) => format!("{used}, no limit"),
        (None, Some(max)) => format!("{max} shared"),
        (None, None) => "-".to_owned(),
    }
}

/// Returns what keeps runs from a member; empty if nothing does.
fn notes(member: &Value) -> String {
    let timed = |word: &str, it: &Value| {
        let field = if it["until"].is_string() { "until" } else { "since" };
        let (time, reason) = (in_seconds(it[field].as_str()?), text(it, "reason"));
        let colon = if reason.is_empty() { "" } else { ": " };
        Some(format!("{word} {field} {time}{colon}{reason}"))
    };
    let all = [
        member["gone_since"].as_str().map(|since| format!("gone since {}", in_seconds(since))),
        (member["stopping"] == true).then(|| "stopping".to_owned()),
        timed("drained", &member["drain"]),
        timed("avoided", &member["avoided"]),
    ];
    plain(&all.into_iter().flatten().collect::<Vec<_>>().join("; "))
}

/// Returns the slots in use and all slots of the live nodes with a limit, if there are any.
pub(super) fn slot_counts(members: &[Value]) -> Option<(u64, u64)> {
    let alive = members.iter().filter(|it| it["statusText"] == "alive");
    let counts = alive.filter_map(|it| it["slots_in_use"].as_u64().zip(it["max_runs"].as_u64()));
    counts.reduce(|a, b| (a.0 + b.0, a.1 + b.1))
}

/// Returns the members that are gone, stopping, drained or avoided.
pub(super) fn with_notes(members: &[Value]) -> Vec<&Value> {
    members.iter().filter(|it| !notes(it).is_empty()).collect()
}

/// Returns the lines of `cronclave status` about slots and nodes.
pub(super) fn status_lines(members: &[Value]) -> String {
    let slots = slot_counts(members).map(|(used, all)| format!("slots: {used} of {all} in use\n"));
    let noted = with_notes(members);
    let line = |it: &&Value| format!("{} is {}\n", plain(&text(it, "Name")), notes(it));
    let more = (noted.len() > SHOWN_MAX)
        .then(|| format!("and {} more: see cronclave node list\n", noted.len() - SHOWN_MAX));
    slots.into_iter().chain(noted.iter().take(SHOWN_MAX).map(line)).chain(more).collect()
}

fn post(
    client: &ClusterClient,
    name: &str,
    action: &str,
    query: &[(&str, &str)],
) -> Result<Value, ExitError> {
    let path = ["v1", "members", name, action];
    let answer = client.call(&Method::POST, &path, query, None, ANSWER_TIMEOUT)?;
    if answer.status == StatusCode::NOT_FOUND && !is_unknown_node(&text(&answer.body, "error")) {
        return Err(ExitError::Environment(format!(
            "nothing was changed: node {action} needs servers of version 0.5 or later"
        )));
    }
    Ok(answer.good()?.body)
}

fn drain(args: &DrainArgs, client: &ClusterClient) -> Result<(), ExitError> {
    let name = args.name.as_str();
    let mut query = Vec::from_iter(args.duration.as_deref().map(|it| ("for", it)));
    query.extend(args.reason.as_deref().map(|it| ("reason", it)));
    let effect = post(client, name, "drain", &[&query[..], &[("dry_run", "true")]].concat())?;
    if args.dry_run {
        client.show(&effect, || preview(&effect) + "nothing was changed\n");
        return Ok(());
    }
    if client.format() == Format::Table {
        say(&preview(&effect));
    } else if !args.yes {
        complain(&preview(&effect));
    }
    if !args.yes && !is_wanted(name, &effect)? {
        return Err(ExitError::Environment("nothing was changed".to_owned()));
    }
    let drained = post(client, name, "drain", &query)?;
    client.show(&drained, || match drained["until"].as_str() {
        Some(until) => format!("{name} is drained until {}\n", in_seconds(until)),
        None => format!("{name} is drained; to end that: cronclave node resume {name}\n"),
    });
    if args.wait {
        await_empty(client, name)?;
        if client.format() == Format::Table {
            say(&format!("{name} has no executions\n"));
        }
    }
    Ok(())
}

/// Returns the jobs that a drain leaves without a node, and the executions that go on.
fn preview(effect: &Value) -> String {
    let (name, total) = (text(effect, "node"), |field: &str| effect[field].as_u64().unwrap_or(0));
    let more = |total: u64| match total.saturating_sub(SHOWN_MAX as u64) {
        0 => String::new(),
        more => format!("  and {more} more\n"),
    };
    let jobs = list(&effect["stranded"]).iter().filter_map(Value::as_str).take(SHOWN_MAX);
    let stranded = match total("stranded_total") {
        0 => format!("no job depends on {name} alone\n"),
        count => format!(
            "{} would have no node left; such runs wait, and are missed after their misfire \
             grace:\n{}{}",
            counted(count, "job", "jobs"),
            jobs.map(|job| format!("  {job}\n")).collect::<String>(),
            more(count)
        ),
    };
    let shown = list(&effect["executions"]).iter().take(SHOWN_MAX).cloned().map(|mut row| {
        // As `cronclave running` shows it.
        if row["outcome"] == "claimed" {
            row["outcome"] = "waiting".into();
        }
        row
    });
    let shown: Value = shown.collect();
    let cells = rows(&shown, &["job_name", "id", "outcome", "started_at"]);
    match total("executions_total") {
        0 => stranded,
        count => format!(
            "{stranded}{} on there:\n{}{}",
            counted(count, "execution goes", "executions go"),
            with_steps(&["JOB", "ID", "STATUS", "STARTED"], cells, &shown),
            more(count)
        ),
    }
}

/// Asks on the terminal. Without one, a drain that leaves jobs without a node needs `--yes`.
fn is_wanted(name: &str, effect: &Value) -> Result<bool, ExitError> {
    match confirm::answer(&format!("Drain {name}? [y/N] "))? {
        Some(answer) => Ok(matches!(answer.as_str(), "y" | "yes")),
        None if effect["stranded_total"] == 0 => Ok(true),
        None => Err(ExitError::Usage(
            "nothing was changed: jobs would have no node left, and standard input is not a \
             terminal: to confirm, add --yes"
                .to_owned(),
        )),
    }
}

/// Waits until a drained node has no executions, also through a change of the leader.
fn await_empty(client: &ClusterClient, name: &str) -> Result<(), ExitError> {
    let (mut answered, mut shown) = (Instant::now(), 0);
    loop {
        // The first read brings the server up to date for the second.
        let busy = client.get(&["v1", "busy"], &[("waiting", "true"), ("node", name)]);
        match busy.and_then(|busy| Ok((busy, client.get(&["v1", "members"], &[])?))) {
            Ok((busy, members)) => {
                let node = list(&members).iter().find(|it| it["Name"] == name);
                let Some(node) = node.filter(|it| it["drain"].is_object()) else {
                    return Err(ExitError::Environment(format!(
                        "the drain of {name} has ended, so it can get new runs: drain it again"
                    )));
                };
                // A lost execution that turns out to run still has its slots.
                let has_slots = node["slots_in_use"].as_u64() > Some(0);
                let count = list(&busy).len().max(usize::from(has_slots));
                if count == 0 {
                    return Ok(());
                }
                if std::mem::replace(&mut shown, count) != count {
                    complain(&format!(
                        "waiting for {}\n",
                        counted(count, "execution", "executions")
                    ));
                }
                answered = Instant::now();
            }
            Err(error) if answered.elapsed() > SILENCE_MAX => return Err(error),
            Err(_) => {}
        }
        thread::park_timeout(LOOK_EVERY);
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    fn member(name: &str, mut more: Value) -> Value {
        for (key, value) in [("Name", name), ("Addr", "10.0.0.1"), ("statusText", "alive")] {
            more[key] = value.into();
        }
        more
    }

    #[test]
    fn members_of_an_older_server_keep_their_columns() {
        let table = members_table(&[member("a", json!({}))], false);
        assert!(table.lines().next().unwrap().ends_with("VERSION"), "{table}");
        assert_eq!(status_lines(&[member("a", json!({}))]), "");
    }

    #[test]
    fn ipv6_addresses_have_brackets() {
        let table =
            members_table(&[json!({ "Name": "a", "Addr": "fd00::1", "Port": 8946 })], false);
        assert!(table.contains("[fd00::1]:8946"), "{table}");
    }

    #[test]
    fn all_that_keeps_runs_from_a_node_is_shown() {
        let drain = json!({ "since": "2026-12-24T01:00:00.5Z", "until": null, "reason": "a\nb" });
        let members = [
            member(
                "a",
                json!({ "max_runs": 4, "slots_in_use": 3, "stopping": true, "drain": drain }),
            ),
            member("b", json!({ "max_runs": 8, "dials_out": true })),
            member("c", json!({ "slots_in_use": 2 })),
        ];
        let lines =
            "slots: 3 of 4 in use\na is stopping; drained since 2026-12-24T01:00:00Z: a b\n";
        assert_eq!(status_lines(&members), lines);
        let table = members_table(&members, false);
        let row = table.lines().nth(2).unwrap();
        assert!(row.contains("(dials out)") && row.ends_with("8 shared"), "{table}");
        assert!(!row.contains("10.0.0.1") && table.contains("2, no limit"), "{table}");
    }
}
