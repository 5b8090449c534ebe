//! `cronclave team`: teams, which share a cluster and cannot reach each other.

use clap::builder::NonEmptyStringValueParser;
use clap::{Args, Subcommand};
use cronclave_process::exit::ExitError;
use reqwest::Method;
use serde_json::{Value, json};

use crate::apply::plan_text::placements;
use crate::cluster_client::{ANSWER_TIMEOUT, ClusterClient, list, plain, table, text, warn};

/// The subcommands of `cronclave team`.
#[derive(Clone, Debug, Subcommand)]
pub(crate) enum TeamCommand {
    /// Create or change a team
    ///
    /// An existing team keeps what is left out. --prefix and --node replace the whole list.
    Set(Box<SetArgs>),
    /// List the teams, and what they use of their quotas
    List,
    /// Show a team, and what it uses of its quotas
    Show {
        /// The name of the team
        name: String,
    },
    /// Delete a team in which no token has a role
    Delete {
        /// The name of the team
        name: String,
        /// Also if it has jobs or settings. They stay, and its jobs get the rights of their nodes
        #[arg(long)]
        force: bool,
    },
}

/// The arguments of `cronclave team set`.
#[derive(Clone, Debug, Args)]
pub(crate) struct SetArgs {
    /// The name of the team
    name: String,
    /// The team owns the jobs and settings whose names begin with this; repeatable
    #[arg(long = "prefix", value_name = "PREFIX")]
    prefixes: Vec<String>,
    /// The nodes with this name, in which * matches any text, run only its jobs; repeatable
    #[arg(long = "node", value_name = "PATTERN")]
    nodes: Vec<String>,
    /// Drop the nodes that it has by their names
    #[arg(long, conflicts_with = "nodes")]
    no_nodes: bool,
    /// The account under which its jobs run; with one, they also run on nodes of no team
    #[arg(long, value_name = "USER", value_parser = NonEmptyStringValueParser::new())]
    account: Option<String>,
    /// Drop its account
    #[arg(long, conflicts_with = "account")]
    no_account: bool,
    /// Quota of jobs, or none
    #[arg(long, value_name = "NUMBER")]
    max_jobs: Option<String>,
    /// Quota of simultaneous runs, or none
    #[arg(long, value_name = "NUMBER")]
    max_runs: Option<String>,
    /// Quota of runs that start in a minute, or none
    #[arg(long, value_name = "NUMBER")]
    max_runs_per_minute: Option<String>,
    /// Quota of output that is stored in a day, such as 500MB, or none
    #[arg(long, value_name = "SIZE")]
    max_output_per_day: Option<String>,
    /// Also if it loses jobs or settings. Such jobs get the rights of their nodes
    #[arg(long)]
    force: bool,
    /// Show on which nodes and as whom jobs would run, and save nothing
    #[arg(long)]
    dry_run: bool,
}

impl SetArgs {
    fn body(&self) -> Value {
        let mut body = json!({ "quotas": {} });
        if !self.prefixes.is_empty() {
            body["prefixes"] = json!(self.prefixes);
        }
        if !self.nodes.is_empty() || self.no_nodes {
            body["nodes"] = json!(self.nodes);
        }
        if self.account.is_some() || self.no_account {
            body["account"] = json!(self.account.as_deref().unwrap_or_default());
        }
        for (key, quota) in [
            ("jobs", &self.max_jobs),
            ("runs", &self.max_runs),
            ("runs_per_minute", &self.max_runs_per_minute),
            ("output_per_day", &self.max_output_per_day),
        ] {
            if let Some(quota) = quota {
                body["quotas"][key] = json!(quota);
            }
        }
        body
    }
}

/// Runs a subcommand of `cronclave team`.
pub(crate) fn run(command: &TeamCommand, client: &ClusterClient) -> Result<(), ExitError> {
    let is_dry = matches!(command, TeamCommand::Set(args) if args.dry_run);
    if is_dry && !client.knows_parameter(("put", "/v1/teams/{name}"), "dry_run")? {
        let text = "the server would save the team: --dry-run needs version 0.6 or later there";
        return Err(ExitError::Environment(text.to_owned()));
    }
    let change = |method: Method, name: &str, force: bool, body: Option<&Value>| {
        let mut query = Vec::from_iter(force.then_some(("force", "true")));
        query.extend(is_dry.then_some(("dry_run", "true")));
        let answer = client.call(&method, &["v1", "teams", name], &query, body, ANSWER_TIMEOUT)?;
        answer.good().map(|answer| answer.body)
    };
    match command {
        TeamCommand::Set(args) => {
            let team = change(Method::PUT, &args.name, args.force, Some(&args.body()))?;
            warn(&team);
            let (name, is) = (text(&team, "name"), if is_dry { "would be" } else { "is" });
            client.show(&team, || {
                format!("team {name} {is} saved\n{}{}", all(&team), placements(&team))
            });
        }
        TeamCommand::List => {
            let teams = client.get(&["v1", "teams"], &[])?;
            let row = |team: &Value| {
                let cells = parts(team).map(|(_, value)| value);
                [text(team, "name")].into_iter().chain(cells).collect()
            };
            let headings = parts(&Value::Null).map(|(label, _)| label.to_uppercase());
            let headings: Vec<&str> =
                ["NAME"].into_iter().chain(headings.iter().map(String::as_str)).collect();
            client.show(&teams, || table(&headings, list(&teams).iter().map(row)));
        }
        TeamCommand::Show { name } => {
            let team = client.get(&["v1", "teams", name], &[])?;
            client.show(&team, || format!("team {}\n{}", text(&team, "name"), all(&team)));
        }
        TeamCommand::Delete { name, force } => {
            let gone = change(Method::DELETE, name, *force, None)?;
            client.show(&gone, || format!("team {} is deleted\n", text(&gone, "name")));
        }
    }
    Ok(())
}

/// Returns a line for each part of a team.
fn all(team: &Value) -> String {
    let line = |(label, value): (&str, String)| {
        format!("  {label}: {}\n", if value.is_empty() { "none".into() } else { plain(&value) })
    };
    parts(team).map(line).concat()
}

/// Returns the parts of a team, each with its label.
fn parts(team: &Value) -> [(&'static str, String); 8] {
    let names = |key: &str| {
        list(&team[key]).iter().filter_map(Value::as_str).collect::<Vec<_>>().join(", ")
    };
    let used = |usage: &str, quota: &str, show: fn(u64) -> String| {
        let used = show(team["usage"][usage].as_u64().unwrap_or(0));
        let most = team["quotas"][quota].as_u64().map(|most| format!(" of {}", show(most)));
        used + &most.unwrap_or_default()
    };
    let number: fn(u64) -> String = |count| count.to_string();
    [
        ("prefixes", names("prefixes")),
        ("nodes", names("nodes")),
        ("account", text(team, "account")),
        ("jobs", used("jobs", "jobs", number)),
        ("running", used("runs", "runs", number)),
        ("waiting", text(&team["usage"], "waiting")),
        ("runs this minute", used("runs_this_minute", "runs_per_minute", number)),
        ("output today", used("output_today", "output_per_day", size)),
    ]
}

/// Returns a number of bytes in the largest unit that it reaches, with at most one decimal.
fn size(bytes: u64) -> String {
    let mut units = [("TiB", 40), ("GiB", 30), ("MiB", 20), ("KiB", 10)].into_iter();
    let (unit, shift) = units.find(|(_, shift)| bytes >> shift > 0).unwrap_or(("B", 0));
    let tenths = (u128::from(bytes) * 10 + (1_u128 << shift) / 2) >> shift;
    match tenths % 10 {
        0 => format!("{} {unit}", tenths / 10),
        tenth => format!("{}.{tenth} {unit}", tenths / 10),
    }
}
