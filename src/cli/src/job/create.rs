//! `cronclave job create`: a job that runs a command, without a file.

use std::collections::BTreeMap;

use clap::Args;
use cronclave_jobs::model::json::normalize;
use cronclave_process::exit::ExitError;
use serde_json::{Value, json};

use crate::cluster_client::{ClusterClient, list};
use crate::import::shell_text::{is_variable, quoted};
use crate::{apply, complain};

const EXAMPLES: &str = "\
Examples:
  cronclave job create hello --schedule '@every 1m' --nodes 1 -- echo hello
  cronclave job create dump --schedule '30 2 * * *' --nodes 1 --tag db=shop --shell -- 'dump > a'

For all other options, use cronclave job edit or cronclave apply.";

/// The arguments of `cronclave job create`.
#[derive(Clone, Debug, Args)]
#[command(after_help = EXAMPLES)]
#[command(
    override_usage = "cronclave job create <NAME> --schedule <SCHEDULE> [OPTIONS] -- <COMMAND>..."
)]
pub(crate) struct CreateArgs {
    /// The name of the job
    name: String,
    /// Further words before `--`, which get an error with their likely cause.
    #[arg(hide = true)]
    stray: Vec<String>,
    /// The program and its arguments, which it gets exactly as they are given here
    #[arg(last = true, required_unless_present = "stray")]
    command: Vec<String>,
    #[command(flatten)]
    options: JobFlags,
    /// Replace a job of this name; options that are not given here return to their defaults
    #[arg(long)]
    replace: bool,
    /// Only show what would change
    #[arg(long)]
    dry_run: bool,
}

#[derive(Clone, Debug, Args)]
#[command(next_help_heading = "Job options")]
struct JobFlags {
    /// When the job runs, such as '30 2 * * *', '@every 10m' or @manually
    #[arg(long, required_unless_present = "parent")]
    schedule: Option<String>,
    /// Time zone of the schedule, such as Europe/Vienna (default: that of the cluster)
    #[arg(long, visible_alias = "tz", value_name = "ZONE")]
    timezone: Option<String>,
    /// Run after this job has succeeded, instead of by a schedule; repeatable
    #[arg(long, value_name = "JOB", conflicts_with = "schedule")]
    parent: Vec<String>,
    /// Start each run on this many nodes, such as 1, or on all (default: all)
    #[arg(long, value_name = "COUNT")]
    nodes: Option<String>,
    /// Run only on nodes with this tag; repeatable
    #[arg(long, value_name = "KEY=VALUE[:COUNT]")]
    tag: Vec<String>,
    /// A label for filters, limits and pauses; repeatable
    #[arg(long, short, value_name = "KEY=VALUE")]
    label: Vec<String>,
    /// COMMAND is one script for /bin/sh, with variables, pipes and redirections
    #[arg(long)]
    shell: bool,
    /// An environment variable; repeatable
    #[arg(long, short, value_name = "NAME=VALUE")]
    env: Vec<String>,
    /// Working directory on the node
    #[arg(long, value_name = "DIR")]
    cwd: Option<String>,
    /// Run the command as this user
    #[arg(long, value_name = "USER[:GROUP]")]
    user: Option<String>,
    /// Stop the command after this time, such as 30m
    #[arg(long, value_name = "DURATION")]
    timeout: Option<String>,
    /// Number of retries after a failure
    #[arg(long, value_name = "COUNT")]
    retries: Option<u32>,
    /// What happens if the job is due while it runs: allow (default), forbid, queue or replace
    #[arg(long, value_name = "POLICY")]
    concurrency: Option<String>,
    /// Do not run it until cronclave job enable
    #[arg(long)]
    disabled: bool,
}

/// Saves the job. The server saves only the plan that was checked here, so a job that somebody else
/// creates meanwhile is not replaced either.
pub(super) fn run(client: &ClusterClient, args: &CreateArgs) -> Result<(), ExitError> {
    let (job, name) = (definition(args).map_err(ExitError::Usage)?, &args.name);
    apply::one_job(&job, args.dry_run, client, &|plan| {
        let is_new = list(&plan["changes"]).iter().all(|change| change["action"] == "create");
        if args.replace || (is_new && plan["hidden"].as_u64().unwrap_or(0) == 0) {
            return Ok(());
        }
        Err(ExitError::Environment(format!(
            "job {name} already exists with another definition: change it with cronclave job edit \
             {name}, or add --replace"
        )))
    })
}

fn definition(args: &CreateArgs) -> Result<Value, String> {
    if let Some(word) = args.stray.first() {
        return Err(format!(
            "unexpected argument {word:?}: put the schedule in quotes and -- before the command, \
             as in --schedule '30 2 * * *' -- echo hello"
        ));
    }
    let flags = &args.options;
    if flags.user.as_ref().is_some_and(|it| it.trim().is_empty()) {
        return Err("--user is empty: name an account, or leave it out for that of the node".into());
    }
    let settings = json!({
        "command": command_text(&args.command, flags.shell)?,
        "shell": flags.shell.then_some("true"),
        "env": environment(&flags.env)?,
        "cwd": flags.cwd,
        "su": flags.user,
        "timeout": flags.timeout,
    });
    let mut job = without_nulls(json!({
        "name": args.name,
        "schedule": flags.schedule,
        "timezone": flags.timezone,
        "parents": (!flags.parent.is_empty()).then_some(&flags.parent),
        "tags": pairs("--tag", &flags.tag)?,
        "metadata": pairs("--label", &flags.label)?,
        "retries": flags.retries,
        "concurrency": flags.concurrency,
        "disabled": flags.disabled,
        "executor": "shell",
        "executor_config": without_nulls(settings),
    }));
    if let Some(nodes) = &flags.nodes {
        // Older servers ignore the field, so the tags get the number here.
        let mut placed = json!({ "tags": job["tags"], "nodes": nodes });
        normalize(&mut placed);
        if placed.get("nodes").is_some() {
            return Err(format!(
                "--nodes {nodes:?} is not valid: expected a number from 1 or all, and no other \
                 number in --tag"
            ));
        }
        (job["tags"], job["nodes"]) = (placed["tags"].take(), json!(nodes));
    }
    Ok(job)
}

/// Returns the setting `env`: a list, which all versions read, or a map if a value has a comma.
fn environment(values: &[String]) -> Result<Value, String> {
    let map = pairs("--env", values)?;
    for (name, value) in values.iter().filter_map(|it| it.split_once('=')) {
        let mut pieces = value.split(',').skip(1).filter_map(|it| it.split_once('='));
        if pieces.any(|(other, _)| is_variable(other.trim())) {
            complain(&format!(
                "warning: all that follows {name}= is one value; repeat --env for each variable\n"
            ));
        }
    }
    let is_list = !values.is_empty() && !values.iter().any(|it| it.contains(','));
    Ok(if is_list { values.join(",").into() } else { map })
}

fn without_nulls(mut object: Value) -> Value {
    if let Value::Object(fields) = &mut object {
        fields.retain(|_, value| !value.is_null());
    }
    object
}

/// Reads the values of a repeatable flag into an object; `null` if there are none.
fn pairs(flag: &str, values: &[String]) -> Result<Value, String> {
    let mut all = BTreeMap::new();
    for text in values {
        let pair = text.split_once('=').filter(|(key, _)| !key.trim().is_empty());
        let (key, value) =
            pair.ok_or_else(|| format!("{flag} {text:?} is not valid: expected KEY=VALUE"))?;
        if all.insert(key.trim(), value).is_some() {
            return Err(format!("{flag} {key} is given twice"));
        }
    }
    Ok(if all.is_empty() { Value::Null } else { json!(all) })
}

/// Returns the setting `command`: the script, or a text that the executor splits into `words`.
fn command_text(words: &[String], is_script: bool) -> Result<String, String> {
    let is_syntax = |c: char| c.is_whitespace() || "|&;<>$".contains(c);
    match words {
        [script] if is_script => return Ok(script.clone()),
        _ if is_script => {
            return Err("--shell takes one script: put the whole command in quotes".to_owned());
        }
        [line] if line.contains(is_syntax) => {
            return Err(format!(
                "{line:?} would be the name of the program: add --shell to run it as a script, or \
                 remove the quotes around it"
            ));
        }
        _ => {}
    }
    if let Some((name, _)) = words.first().and_then(|it| it.split_once('='))
        && is_variable(name)
    {
        return Err(format!("the command begins with a variable: use --env {name}=VALUE"));
    }
    let operators = ["|", "||", "&&", "<", ">", ">>", "2>&1"];
    if let Some(word) = words.iter().find(|word| operators.contains(&word.as_str())) {
        complain(&format!(
            "warning: the program gets {word} as an argument; pipes and redirections need --shell\n"
        ));
    }
    let is_plain = |c: char| c.is_alphanumeric() || "_-+=.,:/@%".contains(c);
    let written = words.iter().map(|word| match !word.is_empty() && word.chars().all(is_plain) {
        true => word.clone(),
        false => quoted(word),
    });
    Ok(Vec::from_iter(written).join(" "))
}
