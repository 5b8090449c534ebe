//! The commands of scripts: [`run`].

use std::str::FromStr;
use std::sync::Arc;
use std::time::Duration;

use cronclave::dispatch::agent::lost;
use cronclave::dispatch::explain::explain;
use cronclave::dispatch::timing;
use cronclave::id::{JobName, NodeName};
use cronclave::jobs::calendars::{Calendar, Days};
use cronclave::jobs::execution::{Outcome, RunResult};
use cronclave::jobs::job::{Job, JobSpec};
use cronclave::jobs::json::parse_job;
use cronclave::jobs::pause_scope::Scope;
use cronclave::jobs::valid::check_schedule;
use cronclave::state::command::{ClusterRule, Command, Timing};
use cronclave::state::command_result::Applied;
use cronclave::time::Wall;

use crate::cluster::Cluster;
use crate::report::due;

const DAY: i64 = 86_400;

/// Carries out one command. Its effects are in the cluster's report.
///
/// # Errors
/// If the command is not known, or cannot be carried out.
pub(crate) fn run(cluster: &mut Cluster, command: &str) -> Result<(), String> {
    let words: Vec<&str> = command.split_whitespace().collect();
    match words[..] {
        ["node", name, ref tags @ ..] => {
            let tags = tags.iter().filter_map(|tag| tag.split_once('='));
            let tags = tags.map(|(key, value)| (key.to_owned(), value.to_owned()));
            cluster.add_node(node_name(name)?, tags.collect());
        }
        ["put", name, ..] => {
            let options =
                command.split_once('{').map_or(String::new(), |(_, rest)| format!("{{{rest}"));
            put(cluster, name, &options)?;
        }
        ["delete", name] => {
            let name = cluster.job(name)?.spec.name.clone();
            accept(cluster, Command::DeleteJob { name })?;
        }
        ["disable" | "enable", name] => toggle(cluster, name)?,
        ["run", name] => check(&cluster.run_job(name, false)?)?,
        ["force", name] => check(&cluster.run_job(name, true)?)?,
        ["cancel", name, ref reason @ ..] => {
            for row in cluster.open_of(name)? {
                accept(cluster, Command::Cancel { execution: row.id, reason: reason.join(" ") })?;
            }
        }
        ["pause" | "resume", ..] => pause(cluster, &words)?,
        ["limit", label, max] => {
            let max = Some(max.parse().map_err(|_| format!("{max} is not a number"))?);
            let rule = ClusterRule::Limit { label: label.to_owned(), max };
            accept(cluster, Command::Rule(rule))?;
        }
        ["calendar", name, ref days @ ..] => {
            let days = days.iter().map(|day| day.parse::<Days>()).collect::<Result<_, _>>();
            let days = days.map_err(|error| error.to_string())?;
            let days = Some(Arc::new(Calendar { days }));
            accept(cluster, Command::Rule(ClusterRule::Calendar { name: name.to_owned(), days }))?;
        }
        ["advance", "to", time] => {
            let time = until(cluster.now(), time)?;
            cluster.advance(time);
        }
        ["advance", time] => cluster.advance(duration(time)?),
        ["leader", "dies"] => cluster.lose_leader(),
        ["new", "leader"] => cluster.elect_leader(),
        ["explain", name, time] => {
            let at = cluster.now() + until(cluster.now(), time)? - Duration::from_secs(86_400);
            explain_at(cluster, name, at)?;
        }
        ["history", name] => history(cluster, name)?,
        [name, what] if cluster.has_node(name) => {
            let name = node_name(name)?;
            match what {
                "dies" => _ = cluster.kill_node(&name),
                "restarts" => cluster.restart_node(&name),
                "disconnects" => cluster.disconnect(&name),
                "reconnects" => cluster.connect(&name),
                _ => return Err(format!("{what}: dies, restarts, disconnects or reconnects")),
            }
        }
        [job, "succeeds"] => cluster.end_processes(job, None, &succeeded())?,
        [job, "succeeds", "on", node] => cluster.end_processes(job, Some(node), &succeeded())?,
        [job, "fails"] => cluster.end_processes(job, None, &failed())?,
        [job, "fails", "on", node] => cluster.end_processes(job, Some(node), &failed())?,
        _ => return Err("unknown command, see README.md".to_owned()),
    }
    cluster.settle();
    Ok(())
}

fn node_name(name: &str) -> Result<NodeName, String> {
    NodeName::new(name).map_err(|error| error.to_string())
}

fn succeeded() -> RunResult {
    RunResult { outcome: Outcome::Succeeded, exit_code: Some(0), ..lost("") }
}

fn failed() -> RunResult {
    RunResult { outcome: Outcome::Failed, exit_code: Some(1), ..lost("exit status: 1") }
}

/// Returns the reason if a command was rejected.
fn check(applied: &Applied) -> Result<(), String> {
    if let Applied::Rejected(reason) = applied {
        return Err(reason.to_string());
    }
    let Applied::Claimed(claims) = applied else { return Ok(()) };
    match claims.iter().find_map(|claim| claim.as_ref().err()) {
        Some(reason) => Err(reason.to_string()),
        None => Ok(()),
    }
}

fn accept(cluster: &mut Cluster, command: Command) -> Result<(), String> {
    check(&cluster.apply(command))
}

/// Saves a job. Options that every job needs have a default here, so that scripts stay short.
fn put(cluster: &mut Cluster, name: &str, options: &str) -> Result<(), String> {
    let text = if options.is_empty() { "{}" } else { options };
    let json = serde_json::Value::from_str(text).map_err(|error| error.to_string())?;
    let mut fields = json.as_object().cloned().unwrap_or_default();
    fields.insert("name".to_owned(), name.into());
    fields.entry("executor").or_insert_with(|| "shell".into());
    fields.entry("executor_config").or_insert_with(|| serde_json::json!({ "command": "true" }));
    let body = serde_json::Value::Object(fields).to_string();
    let spec = parse_job(body.as_bytes(), &check_schedule).map_err(|error| error.to_string())?;
    cluster.claim_before_change(&spec.name)?;
    let (now, state) = (cluster.now(), cluster.state());
    let anchor = state.anchor_for(&spec, now);
    let next = timing::first_after(state, &spec, now, anchor).map_err(|error| error.to_string())?;
    let (spec, timing) = (Arc::new(spec), Timing { anchor, next });
    accept(cluster, Command::PutJob { spec, timing })?;
    tell_next(cluster, name)
}

fn toggle(cluster: &mut Cluster, name: &str) -> Result<(), String> {
    let job: Arc<Job> = Arc::clone(cluster.job(name)?);
    cluster.claim_before_change(&job.spec.name)?;
    let (now, state, spec) = (cluster.now(), cluster.state(), &job.spec);
    let next =
        timing::first_after(state, spec, now, job.anchor).map_err(|error| error.to_string())?;
    let (name, revision) = (job.spec.name.clone(), cluster.job(name)?.revision);
    accept(cluster, Command::ToggleJob { name: name.clone(), revision, next })?;
    tell_next(cluster, name.as_str())
}

/// Reports when a job that was saved runs next.
fn tell_next(cluster: &mut Cluster, name: &str) -> Result<(), String> {
    let (now, job) = (cluster.now(), cluster.job(name)?);
    let text = match (when(&job.spec), job.next) {
        (Some(when), _) => when,
        (None, Some(next)) => format!("next run at {}", due(next, now)),
        (None, None) => "runs only by hand".to_owned(),
    };
    cluster.lines.say(now, &format!("{name}: {text}"));
    Ok(())
}

/// Returns when a job runs if no schedule says so.
fn when(spec: &JobSpec) -> Option<String> {
    let parents: Vec<&str> = spec.rules().parents.iter().map(JobName::as_str).collect();
    match (spec.disabled, parents.is_empty()) {
        (true, _) => Some("disabled".to_owned()),
        (false, false) => Some(format!("runs after {}", parents.join(" and "))),
        (false, true) => None,
    }
}

fn pause(cluster: &mut Cluster, words: &[&str]) -> Result<(), String> {
    let scope = match words[1..] {
        [] => Scope::Cluster,
        ["label", label] => Scope::Label(label.to_owned()),
        [job] => Scope::Job(cluster.job(job)?.spec.name.clone()),
        _ => return Err("pause, pause JOB or pause label LABEL".to_owned()),
    };
    let rule = match words[0] {
        "pause" => ClusterRule::Pause { scope, reason: String::new(), allows_edits: false },
        _ => ClusterRule::Resume { scope },
    };
    accept(cluster, Command::Rule(rule))
}

/// Prints the product's own explanation for a scheduled time.
fn explain_at(cluster: &mut Cluster, name: &str, at: Wall) -> Result<(), String> {
    let (job, now) = (Arc::clone(cluster.job(name)?), cluster.now());
    let rows = cluster.lines.of_job(&job.spec.name);
    let answer = explain(cluster.state(), &job, &rows, at, now).answer;
    let answer = cluster.lines.shorten(&answer, now);
    cluster.lines.add(answer);
    Ok(())
}

/// Prints the executions of a job as a table.
fn history(cluster: &mut Cluster, name: &str) -> Result<(), String> {
    let (job, now) = (Arc::clone(cluster.job(name)?), cluster.now());
    let rows = cluster.lines.of_job(&job.spec.name);
    cluster.lines.add(format!("{:<10} {:<8} {:<8} OUTCOME", "SCHEDULED", "ATTEMPT", "NODE"));
    for row in rows {
        let node = row.node.as_ref().map_or("-", |node| node.name.as_str());
        let (due, outcome) = (due(row.due, now), row.outcome.as_str());
        let line = format!("{due:<10} {:<8} {node:<8} {outcome}", row.attempt);
        cluster.lines.add(line);
    }
    Ok(())
}

/// Reads `90s`, `10m`, `2h` or `1d`.
fn duration(text: &str) -> Result<Duration, String> {
    let wrong = || format!("{text} is not a duration like 90s, 10m, 2h or 1d");
    let (number, unit) = text.split_at_checked(text.len().saturating_sub(1)).ok_or_else(wrong)?;
    let secs = match unit {
        "s" => 1,
        "m" => 60,
        "h" => 3_600,
        "d" => 86_400,
        _ => return Err(wrong()),
    };
    number.parse::<u64>().map(|number| Duration::from_secs(number * secs)).map_err(|_| wrong())
}

/// Returns the time from `now` to the next `HH:MM`.
fn until(now: Wall, text: &str) -> Result<Duration, String> {
    let wrong = || format!("{text} is not a time like 02:30");
    let (hours, minutes) = text.split_once(':').ok_or_else(wrong)?;
    let (hours, minutes): (i64, i64) =
        (hours.parse().map_err(|_| wrong())?, minutes.parse().map_err(|_| wrong())?);
    let wanted =
        Wall::from_secs(now.as_secs().div_euclid(DAY) * DAY + hours * 3_600 + minutes * 60);
    let wanted = if wanted > now { wanted } else { wanted + Duration::from_secs(86_400) };
    Ok(wanted.saturating_since(now))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn times_and_durations_are_read() {
        let now = Wall::from_secs(DAY + 3_600);
        assert_eq!(until(now, "01:30"), Ok(Duration::from_secs(1_800)));
        assert_eq!(until(now, "01:00"), Ok(Duration::from_secs(86_400)));
        assert!(until(now, "noon").is_err() && duration("1 hour").is_err());
        assert_eq!(duration("90s"), Ok(Duration::from_secs(90)));
    }
}
