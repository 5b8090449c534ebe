//! `cronclave notify`: rules that send notifications about runs.

use clap::{Args, Subcommand};
use cronclave_process::exit::ExitError;
use reqwest::Method;
use serde_json::{Map, Value, json};

use crate::cluster_client::{ANSWER_TIMEOUT, ClusterClient, table, text, warn};

/// The subcommands of `cronclave notify`.
#[derive(Clone, Debug, Subcommand)]
pub(crate) enum NotifyCommand {
    /// Create a notification rule, or replace all of it
    Set(SetArgs),
    /// List the notification rules and the state of their deliveries
    List,
    /// Send a test message now, from the server that receives this request
    Test {
        /// The name of the rule
        name: String,
    },
    /// Delete a notification rule
    Delete {
        /// The name of the rule
        name: String,
    },
}

/// The arguments of `cronclave notify set`.
#[derive(Clone, Debug, Args)]
pub(crate) struct SetArgs {
    /// The name of the rule
    name: String,
    /// Channel: webhook, mail, slack, mattermost, discord, teams, pagerduty, opsgenie, healthchecks
    /// or cronitor
    #[arg(long, value_name = "CHANNEL")]
    by: String,
    /// Address or key for the channel; can contain ${secret:NAME}
    #[arg(long, value_name = "ADDRESS", default_value = "")]
    to: String,
    /// When to notify: start, success, failure, recovery, missed, late, overdue, lost, approval,
    /// paused; repeatable (default: failure, recovery, missed, lost, paused)
    #[arg(long, value_name = "EVENT")]
    on: Vec<String>,
    /// Only for jobs with this name, in which * matches any text; repeatable
    #[arg(long = "job", value_name = "PATTERN")]
    jobs: Vec<String>,
    /// Only for jobs with this label: KEY or KEY=VALUE; repeatable
    #[arg(long = "label", value_name = "LABEL")]
    labels: Vec<String>,
    /// Minimum time between two messages; notifications in between are sent together (default: 1m)
    #[arg(long, value_name = "DURATION")]
    gap: Option<String>,
    /// Send failures only once this many runs of a job have failed in a row (default: 1)
    #[arg(long, value_name = "N")]
    after_failures: Option<u32>,
    /// Another setting of the channel, as KEY=VALUE; repeatable
    #[arg(long = "set", value_name = "KEY=VALUE")]
    settings: Vec<String>,
}

/// Runs a subcommand of `cronclave notify`.
pub(crate) fn run(command: &NotifyCommand, client: &ClusterClient) -> Result<(), ExitError> {
    let path = |name: &str| ["v1", "notifications", name].map(str::to_owned);
    let call = |method: Method, path: &[String], body: Option<&Value>, said: String| {
        let path: Vec<&str> = path.iter().map(String::as_str).collect();
        let answer = client.call(&method, &path, &[], body, ANSWER_TIMEOUT * 4)?;
        let answer = answer.good()?.body;
        warn(&answer);
        client.show(&answer, || said);
        Ok(())
    };
    match command {
        NotifyCommand::Set(args) => {
            let pair = |text: &String| {
                let (key, value) = text.split_once('=')?;
                Some((key.trim().to_owned(), Value::from(value)))
            };
            let settings: Option<Map<String, Value>> = args.settings.iter().map(pair).collect();
            let settings = settings.ok_or_else(|| {
                ExitError::Usage("--set is not valid: expected KEY=VALUE".to_owned())
            })?;
            let mut body = json!({
                "channel": args.by, "to": args.to, "settings": settings, "on": args.on,
                "jobs": args.jobs, "labels": args.labels, "gap": args.gap,
            });
            if let Some(count) = args.after_failures {
                body["after_failures"] = count.into();
            }
            let said = format!(
                "rule {} is saved; cronclave notify test sends a test message\n",
                args.name
            );
            call(Method::PUT, &path(&args.name), Some(&body), said)
        }
        NotifyCommand::List => {
            let rules = client.get(&["v1", "notifications"], &[])?;
            client.show(&rules, || {
                let items = rules.as_array().into_iter().flatten();
                let rows = items.map(|rule| {
                    let on = rule["on"].as_array().into_iter().flatten();
                    let on: Vec<&str> = on.filter_map(Value::as_str).collect();
                    let count = rule["after_failures"].as_u64();
                    let after =
                        count.map(|it| format!(" (after {it} failures)")).unwrap_or_default();
                    let fields = ["waiting", "told", "dropped", "trouble"];
                    let mut row =
                        vec![text(rule, "name"), text(rule, "channel"), on.join(", ") + &after];
                    row.extend(fields.map(|field| text(rule, field)));
                    row
                });
                table(&["NAME", "CHANNEL", "ON", "QUEUED", "SENT", "DROPPED", "ERROR"], rows)
            });
            Ok(())
        }
        NotifyCommand::Test { name } => {
            let path = [&path(name)[..], &["test".to_owned()]].concat();
            call(Method::POST, &path, None, "the test message was delivered\n".to_owned())
        }
        NotifyCommand::Delete { name } => {
            call(Method::DELETE, &path(name), None, format!("rule {name} is deleted\n"))
        }
    }
}
