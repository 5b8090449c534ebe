//! `cronclave token`, `role`, `audit` and `expel`: access to the cluster, and the log of changes.

use std::io::{self, BufRead as _, IsTerminal as _, Read as _};
use std::thread::sleep;
use std::time::Duration;

use clap::builder::NonEmptyStringValueParser;
use clap::{Args, Subcommand};
use cronclave_process::exit::ExitError;
use reqwest::Method;
use serde_json::{Value, json};

use crate::cluster_client::{ANSWER_TIMEOUT, ClusterClient, plain, rows, table, text, warn};
use crate::complain;

/// Longest answer that is read from the terminal, in bytes.
const ANSWER_LEN_MAX: u64 = 100;

/// Number of checks whether an expelled agent is disconnected, and the time between them.
const EXPEL_CHECKS: usize = 30;
const EXPEL_INTERVAL: Duration = Duration::from_millis(100);

/// The subcommands of `cronclave token`.
#[derive(Clone, Debug, Subcommand)]
pub(crate) enum TokenCommand {
    /// Create a token and print it; it is not shown again
    ///
    /// As soon as one token exists, every caller needs a token, and so does the web UI. If no token
    /// has the role admin yet, the command asks on a terminal whether to create one first. Commands
    /// on the machine of a server need no token if they can read the server's data directory.
    Create {
        /// Name of the token; an existing token of this name is replaced
        name: String,
        /// Role: viewer, operator, editor, admin, one defined with `cronclave role set`, or roles
        /// in teams, such as web:editor,data:viewer
        #[arg(long, value_name = "ROLE")]
        role: String,
        /// The token has its role in this team only, and is named TEAM/NAME; an admin of one team
        /// can leave this out
        #[arg(long, value_name = "TEAM", value_parser = NonEmptyStringValueParser::new())]
        team: Option<String>,
        /// How long the token is valid, such as 90d (default: for ever)
        #[arg(long, value_name = "DURATION", value_parser = NonEmptyStringValueParser::new())]
        expires_in: Option<String>,
    },
    /// List the tokens
    List {
        /// Only those with a role in this team
        #[arg(long, value_name = "TEAM", value_parser = NonEmptyStringValueParser::new())]
        team: Option<String>,
    },
    /// Revoke a token: it is rejected from now on
    Revoke {
        /// The name of the token
        name: String,
        /// The team of the token; the same as the name TEAM/NAME
        #[arg(long, value_name = "TEAM", value_parser = NonEmptyStringValueParser::new())]
        team: Option<String>,
    },
}

/// The subcommands of `cronclave role`.
#[derive(Clone, Debug, Subcommand)]
pub(crate) enum RoleCommand {
    /// Create or change a role: what its holders are allowed to do
    ///
    /// An existing role keeps its jobs without --job, and its labels without --label.
    Set {
        /// The name of the role
        name: String,
        /// Permissions: viewer, operator, editor or admin
        #[arg(long, value_name = "RANK")]
        rank: String,
        /// Only for jobs with this name, in which * matches any text; repeatable
        #[arg(long = "job", value_name = "PATTERN")]
        jobs: Vec<String>,
        /// Only for jobs with this label: KEY or KEY=VALUE; repeatable
        #[arg(long = "label", value_name = "LABEL")]
        labels: Vec<String>,
        /// Drop the jobs and labels to which the role is restricted so far
        #[arg(long, conflicts_with = "jobs")]
        all_jobs: bool,
    },
    /// List the roles
    List,
    /// Delete a role that no token has
    Delete {
        /// The name of the role
        name: String,
    },
}

/// The arguments of `cronclave audit`.
#[derive(Clone, Debug, Args)]
pub(crate) struct AuditArgs {
    /// Only changes to this job
    #[arg(long, value_name = "NAME")]
    job: Option<String>,
    /// Only changes made with the token of this name
    #[arg(long, value_name = "TOKEN")]
    by: Option<String>,
    /// Maximum number of entries
    #[arg(long, short = 'n', default_value_t = 50)]
    count: u32,
}

/// Runs a subcommand of `cronclave token`.
pub(crate) fn token(command: &TokenCommand, client: &ClusterClient) -> Result<(), ExitError> {
    match command {
        TokenCommand::Create { name, role, team, expires_in } => {
            // A server of an older version ignores the field team, but refuses such a role.
            let role = &match team {
                Some(team) if !role.contains(':') => format!("{team}:{role}"),
                Some(_) | None => role.clone(),
            };
            let who = client.get(&["v1", "whoami"], &[])?;
            let lacks_admin = who["has_admin"] == false && role != "admin";
            let admin = match lacks_admin && wants_admin()? {
                true => Some(create_admin(client, name)?),
                false => None,
            };
            let client = &admin.map_or_else(|| client.clone(), |token| client.with_token(&token));
            let body =
                json!({ "name": name, "role": role, "team": team, "expires_in": expires_in });
            let made = create(client, &body)?;
            if who["has_admin"] == false && who["name"] == "" {
                complain("from now on, the API and the web UI need a token\n");
            }
            // Only the token goes to stdout, so that a script can use the output as it is.
            client.show(&made, || format!("{}\n", text(&made, "token")));
        }
        TokenCommand::List { team } => {
            let mut tokens = client.get(&["v1", "tokens"], &[])?;
            if let Some((team, all)) = team.as_ref().zip(tokens.as_array_mut()) {
                let start = format!("{}:", team.trim().to_lowercase());
                all.retain(|it| text(it, "role").split(',').any(|role| role.starts_with(&start)));
            }
            client.show(&tokens, || {
                let fields = ["name", "role", "created", "expires", "used"];
                table(&["NAME", "ROLE", "CREATED", "EXPIRES", "LAST USED"], rows(&tokens, &fields))
            });
        }
        TokenCommand::Revoke { name, team } => {
            let start = team.as_ref().map(|team| format!("{}/", team.trim().to_lowercase()));
            let name = &(start.filter(|start| !name.starts_with(start)).unwrap_or_default() + name);
            remove(client, ["v1", "tokens", name], &format!("token {name} is revoked"))?;
        }
    }
    Ok(())
}

/// Runs a subcommand of `cronclave role`.
pub(crate) fn role(command: &RoleCommand, client: &ClusterClient) -> Result<(), ExitError> {
    match command {
        RoleCommand::Set { name, rank, jobs, labels, all_jobs } => {
            let mut body = json!({ "rank": rank });
            for (key, list) in [("jobs", jobs), ("labels", labels)] {
                if !list.is_empty() || *all_jobs {
                    body[key] = json!(list);
                }
            }
            let path = ["v1", "roles", name];
            let answer = client.call(&Method::PUT, &path, &[], Some(&body), ANSWER_TIMEOUT)?;
            let answer = answer.good()?.body;
            warn(&answer);
            client.show(&answer, || format!("role {name} is saved for {}\n", selection(&answer)));
        }
        RoleCommand::List => {
            let roles = client.get(&["v1", "roles"], &[])?;
            client.show(&roles, || {
                let list = |value: &Value| {
                    let items = value.as_array().into_iter().flatten().filter_map(Value::as_str);
                    items.collect::<Vec<_>>().join(", ")
                };
                let rows = roles.as_array().into_iter().flatten().map(|role| {
                    vec![
                        text(role, "name"),
                        text(role, "rank"),
                        list(&role["jobs"]),
                        list(&role["labels"]),
                    ]
                });
                table(&["NAME", "RANK", "JOBS", "LABELS"], rows)
            });
        }
        RoleCommand::Delete { name } => {
            remove(client, ["v1", "roles", name], &format!("role {name} is deleted"))?;
        }
    }
    Ok(())
}

/// Lists the entries of the audit log.
pub(crate) fn audit(args: &AuditArgs, client: &ClusterClient) -> Result<(), ExitError> {
    let count = args.count.to_string();
    let mut query = vec![("limit", count.as_str())];
    query.extend(args.job.as_deref().map(|job| ("job", job)));
    query.extend(args.by.as_deref().map(|by| ("by", by)));
    let entries = client.get(&["v1", "audit"], &query)?;
    client.show(&entries, || {
        let fields = ["at", "by", "from", "act", "job", "note", "id"];
        table(&["TIME", "TOKEN", "FROM", "ACT", "JOB", "NOTE", "ID"], rows(&entries, &fields))
    });
    Ok(())
}

/// Revokes the certificate of an agent.
pub(crate) fn expel(agent: &str, client: &ClusterClient) -> Result<(), ExitError> {
    let path = ["v1", "members", agent, "expel"];
    let answer = client.change(&Method::POST, &path, None)?;
    if stays_connected(agent, client)? {
        return Err(ExitError::Environment(format!(
            "{agent} is still connected. Only an agent with a certificate of its own can be \
             expelled, from a join token or with tls-names: run cronclave key rotate"
        )));
    }
    client.show(&answer, || {
        format!(
            "the certificate of {agent} is revoked, and so is the join token that it has used, \
             unless it has joined before the upgrade to 0.6.0: then run cronclave join-token \
             revoke. To let this node join again, delete trust in its data directory and start it \
             with a new join token\n"
        )
    });
    Ok(())
}

fn stays_connected(agent: &str, client: &ClusterClient) -> Result<bool, ExitError> {
    for _ in 0..EXPEL_CHECKS {
        let members = rows(&client.get(&["v1", "members"], &[])?, &["Name", "statusText"]);
        if !members.iter().any(|member| *member == [agent, "alive"]) {
            return Ok(false);
        }
        sleep(EXPEL_INTERVAL);
    }
    Ok(true)
}

fn create(client: &ClusterClient, body: &Value) -> Result<Value, ExitError> {
    let path = ["v1", "tokens"];
    let answer = client.call(&Method::POST, &path, &[], Some(body), ANSWER_TIMEOUT)?;
    let made = answer.good()?.body;
    warn(&made);
    Ok(made)
}

/// Returns the jobs that a saved role or secret is for, in words.
pub(crate) fn selection(saved: &Value) -> String {
    let list = |key: &str, before: &str, between: &str| {
        let all = saved[key].as_array().filter(|all| !all.is_empty())?;
        let all: Vec<&str> = all.iter().filter_map(Value::as_str).collect();
        Some(plain(&format!("{before} {}", all.join(between))))
    };
    let jobs = list("jobs", "the jobs", ", ").unwrap_or_else(|| "all jobs".to_owned());
    jobs + &list("labels", " with the label", " or ").unwrap_or_default()
}

/// Asks on a terminal whether to create a token with the role admin first. Returns false without a
/// terminal. The question goes to stderr, because stdout is for the requested token.
fn wants_admin() -> Result<bool, ExitError> {
    if !(io::stdin().is_terminal() && io::stderr().is_terminal()) {
        return Ok(false);
    }
    complain(
        "No token has the role admin yet. As soon as one token exists, the API and the web UI \
         need a token, and only the role admin can manage members, tokens and settings.\n\
         Create an admin token first? [Y/n] ",
    );
    let mut answer = String::new();
    let read = io::stdin().lock().take(ANSWER_LEN_MAX).read_line(&mut answer);
    read.map_err(|error| ExitError::Environment(format!("cannot read the answer: {error}")))?;
    Ok(matches!(answer.trim(), "" | "y" | "Y" | "yes"))
}

/// Creates a token with the role admin, prints it, and returns it. `other` is the name of the token
/// that is created next, so it is not used here.
fn create_admin(client: &ClusterClient, other: &str) -> Result<String, ExitError> {
    let tokens = client.get(&["v1", "tokens"], &[])?;
    let is_taken = |name: &str| {
        let mut tokens = tokens.as_array().into_iter().flatten();
        name == other || tokens.any(|token| token["name"] == name)
    };
    // An existing token of the same name would be replaced.
    let mut name = "admin".to_owned();
    for number in 2.. {
        if !is_taken(&name) {
            break;
        }
        name = format!("admin-{number}");
    }
    let token = text(&create(client, &json!({ "name": name, "role": "admin" }))?, "token");
    complain(&format!(
        "Token {name} with the role admin, for the web UI and CRONCLAVE_TOKEN: {token}\n"
    ));
    Ok(token)
}

fn remove(client: &ClusterClient, path: [&str; 3], said: &str) -> Result<(), ExitError> {
    let answer = client.call(&Method::DELETE, &path, &[], None, ANSWER_TIMEOUT)?;
    let answer = answer.good()?.body;
    warn(&answer);
    client.show(&answer, || format!("{said}\n"));
    Ok(())
}
