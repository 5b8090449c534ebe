//! `cronclave timezone`: shows or changes the default time zone of the cluster, and its time zone
//! rules.

use std::path::PathBuf;

use clap::{Args, Subcommand};
use cronclave_formats::zoneinfo;
use cronclave_process::exit::ExitError;
use cronclave_schedule::ZoneRulesJson;
use reqwest::Method;
use serde_json::{Value, json};

use crate::cluster_client::{ANSWER_TIMEOUT, ClusterClient, table, text};

/// The path of the calls for the rules.
const RULES: [&str; 3] = ["v1", "timezone", "rules"];

/// The arguments of `cronclave timezone`.
#[derive(Clone, Debug, Args)]
pub(crate) struct TimezoneArgs {
    #[command(subcommand)]
    command: Option<Command>,
    /// The new time zone, such as Europe/Berlin; without it the current one is shown
    #[arg(value_name = "ZONE")]
    zone: Option<String>,
    #[command(flatten)]
    client: ClusterClient,
}

#[derive(Clone, Debug, Subcommand)]
enum Command {
    /// Show the release of the time zone rules that the cluster uses, and its origin
    Rules,
    /// Give the cluster new time zone rules, and list the runs that move
    Update(UpdateArgs),
}

#[derive(Clone, Debug, Args)]
struct UpdateArgs {
    /// A folder of TZif files, like /usr/share/zoneinfo (default: the newest rules of this machine
    /// and this program)
    #[arg(value_name = "DIR")]
    folder: Option<PathBuf>,
    /// Only list the runs that would move
    #[arg(long)]
    dry_run: bool,
    /// Go back to an older release. It stays until a server has one that the cluster never had
    #[arg(long)]
    force: bool,
}

/// Sends the request and prints the answer.
pub(crate) fn run(args: &TimezoneArgs) -> Result<(), ExitError> {
    match (&args.command, &args.zone) {
        (Some(_), Some(zone)) => {
            Err(ExitError::Usage(format!("{zone:?} cannot stand before rules or update")))
        }
        (Some(Command::Rules), None) => rules(&args.client),
        (Some(Command::Update(update)), None) => update_rules(update, &args.client),
        (None, zone) => default_zone(zone.as_deref(), &args.client),
    }
}

fn default_zone(zone: Option<&str>, client: &ClusterClient) -> Result<(), ExitError> {
    let body = zone.map(|zone| json!({ "timezone": zone }));
    let method = if body.is_some() { Method::PUT } else { Method::GET };
    let answer = client.call(&method, &["v1", "timezone"], &[], body.as_ref(), ANSWER_TIMEOUT)?;
    let answer = answer.good()?.body;
    client.show(&answer, || format!("{answer}\n"));
    Ok(())
}

fn rules(client: &ClusterClient) -> Result<(), ExitError> {
    let rules = client.get(&RULES, &[])?;
    let [version, source, since] = ["version", "source", "since"].map(|field| text(&rules, field));
    client.show(&rules, || match rules["source"].is_null() {
        true => format!("{version}, until all servers run version 0.5 or later\n"),
        false => format!("{version} since {since}, from {source}\n"),
    });
    Ok(())
}

fn update_rules(args: &UpdateArgs, client: &ClusterClient) -> Result<(), ExitError> {
    let rules = match &args.folder {
        Some(folder) => zoneinfo::read(folder).map_err(ExitError::Environment)?,
        None => {
            let mut newest = zoneinfo::newest();
            newest.warnings.pop().map_or(Ok(newest.rules), Err).map_err(ExitError::Environment)?
        }
    };
    let body = json!(ZoneRulesJson::from(&*rules));
    let flags = [("dry_run", args.dry_run), ("force", args.force)];
    let query: Vec<_> = flags.iter().filter(|it| it.1).map(|(name, _)| (*name, "true")).collect();
    let answer = client.call(&Method::PUT, &RULES, &query, Some(&body), ANSWER_TIMEOUT)?;
    let answer = answer.good()?.body;
    client.show(&answer, || report(&answer, args.dry_run));
    Ok(())
}

/// Describes the effect of an update.
fn report(answer: &Value, is_dry: bool) -> String {
    let [before, version, summary] = ["before", "version", "summary"].map(|it| text(answer, it));
    let moved = answer["moved"].as_array().into_iter().flatten();
    let rows: Vec<_> = moved.map(|it| ["job", "from", "to"].map(|field| text(it, field))).collect();
    let list = match rows.is_empty() {
        true => String::new(),
        false => table(&["JOB", "FIRST MOVED RUN", "MOVES TO"], rows.into_iter().map(Vec::from)),
    };
    let result = match (is_dry, answer["saved"] == true) {
        (true, _) => format!("dry run, nothing was changed: from {before} to {version}, {summary}"),
        (false, true) => format!("the time zone rules went from {before} to {version}: {summary}"),
        (false, false) => format!("the cluster already has the time zone rules {version}"),
    };
    format!("{list}{result}\n")
}
