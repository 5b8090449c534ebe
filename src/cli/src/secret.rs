//! `cronclave secret`: secrets that jobs use.

use std::io::{IsTerminal, Read, stdin};
use std::time::Duration;

use clap::Subcommand;
use cronclave_base::codec::text_encoding;
use cronclave_formats::wording::counted;
use cronclave_process::exit::ExitError;
use cronclave_process::system::read_hidden_line;
use reqwest::Method;
use serde_json::json;

use crate::access::selection;
use crate::cluster_client::{ANSWER_TIMEOUT, ClusterClient, table, text, warn};
use crate::complain;
use crate::terminal::{Goal, Progress};

/// Time limit for encrypting all secrets again, each with a write of its own.
const REKEY_TIMEOUT: Duration = Duration::from_secs(3_600);

/// The subcommands of `cronclave secret`.
#[derive(Clone, Debug, Subcommand)]
pub(crate) enum SecretCommand {
    /// Create or change a secret; its value is read from standard input
    #[command(
        after_help = "Jobs use the secret as ${secret:NAME} in the settings of their executor.\n\
         A line break at the end of the value is removed.\n\
         Without --job and --all-jobs, an existing secret keeps its jobs.\n\
         Without --for-jobs and --for-rules, it keeps its use. A new one is then for jobs, and \
         without --job also for notification rules."
    )]
    Set {
        /// The name of the secret
        name: String,
        /// Only for jobs with this name, in which * matches any text; repeatable
        #[arg(long = "job", value_name = "PATTERN")]
        jobs: Vec<String>,
        /// For all jobs, even if the secret is restricted to some so far
        #[arg(long, conflicts_with = "jobs")]
        all_jobs: bool,
        /// Only jobs can use it, unless --for-rules is given too
        #[arg(long)]
        for_jobs: bool,
        /// Only notification rules can use it, unless --for-jobs is given too
        #[arg(long)]
        for_rules: bool,
    },
    /// List the names of the secrets
    List,
    /// Encrypt all secrets with the current key, before encrypt-also is removed
    Rekey,
    /// Delete a secret: runs of jobs that use it fail from then on
    Delete {
        /// The name of the secret
        name: String,
    },
}

/// Runs a subcommand of `cronclave secret`.
pub(crate) fn run(command: &SecretCommand, client: &ClusterClient) -> Result<(), ExitError> {
    match command {
        SecretCommand::Set { name, jobs, all_jobs, for_jobs, for_rules } => {
            let value = read(name).map_err(|cause| {
                ExitError::Environment(format!(
                    "cannot read the secret from standard input: {cause}"
                ))
            })?;
            let mut body = json!({ "value": value });
            if !jobs.is_empty() || *all_jobs {
                body["jobs"] = json!(jobs);
            }
            body["for"] = json!(match (for_jobs, for_rules) {
                (true, true) => Some("both"),
                (true, false) => Some("jobs"),
                (false, true) => Some("rules"),
                (false, false) => None,
            });
            if body["for"].is_string() {
                check_server(client)?;
            }
            let path = ["v1", "secrets", name];
            let answer = client.call(&Method::PUT, &path, &[], Some(&body), ANSWER_TIMEOUT)?;
            let saved = answer.good()?.body;
            warn(&saved);
            let users = match saved["for"].as_str() {
                Some("rules") => "notification rules".to_owned(),
                Some("both") if *for_rules || saved["jobs"] != json!([]) => {
                    selection(&saved) + " and for notification rules"
                }
                Some(_) | None => selection(&saved),
            };
            client.show(&saved, || format!("secret {name} is saved for {users}\n"));
        }
        SecretCommand::List => {
            let secrets = client.get(&["v1", "secrets"], &[])?;
            client.show(&secrets, || {
                let items = secrets.as_array().into_iter().flatten();
                let rows = items.map(|secret| {
                    let jobs = secret["jobs"].as_array().into_iter().flatten();
                    let jobs: Vec<&str> = jobs.filter_map(|job| job.as_str()).collect();
                    vec![
                        text(secret, "name"),
                        jobs.join(", "),
                        text(secret, "set"),
                        text(secret, "for"),
                    ]
                });
                table(&["NAME", "JOBS", "SET", "FOR"], rows)
            });
        }
        SecretCommand::Rekey => rekey(client)?,
        SecretCommand::Delete { name } => {
            let path = ["v1", "secrets", name];
            let answer = client.call(&Method::DELETE, &path, &[], None, ANSWER_TIMEOUT)?;
            client.show(&answer.good()?.body, || format!("secret {name} is deleted\n"));
        }
    }
    Ok(())
}

/// Checks that the server knows the field `for`. An older one would save the secret for everything.
fn check_server(client: &ClusterClient) -> Result<(), ExitError> {
    let api = client.get(&["v1", "openapi.json"], &[])?;
    if api["components"]["schemas"]["SecretBody"]["properties"]["for"].is_null() {
        let text = "nothing was saved: --for-jobs and --for-rules need a server of version 0.5";
        return Err(ExitError::Environment(text.to_owned()));
    }
    Ok(())
}

fn rekey(client: &ClusterClient) -> Result<(), ExitError> {
    let progress = Progress::start("encrypting", Goal::Unknown);
    let result =
        client.call(&Method::POST, &["v1", "rekey"], &[], None, REKEY_TIMEOUT)?.good()?.body;
    drop(progress);
    client.show(&result, || {
        let changed = counted(&result["changed"], "secret", "secrets");
        format!("{changed} encrypted again, {} already had the current key\n", result["unchanged"])
    });
    let unreadable = result["unreadable"].as_array().into_iter().flatten();
    let unreadable: Vec<&str> = unreadable.filter_map(|name| name.as_str()).collect();
    if unreadable.is_empty() {
        return Ok(());
    }
    Err(ExitError::Environment(format!(
        "no key of the server decrypts {}: set encrypt-also to the old key, or use cronclave \
         secret set",
        unreadable.join(", ")
    )))
}

/// Reads standard input without its last line end. On a terminal the input is not shown.
pub(super) fn read(name: &str) -> std::io::Result<String> {
    let input = stdin();
    if !input.is_terminal() {
        let mut bytes = Vec::new();
        input.lock().read_to_end(&mut bytes)?;
        return std::io::read_to_string(&*text_encoding::plain(&bytes)).map(without_end);
    }
    complain(&format!("{name}: "));
    let line = read_hidden_line();
    complain("\n");
    line.map(without_end)
}

fn without_end(text: String) -> String {
    let line = text.strip_suffix('\n').map(|line| line.strip_suffix('\r').unwrap_or(line));
    line.map_or_else(|| text.clone(), str::to_owned)
}
