//! The command line: reads arguments and settings, sets up logging, and returns the exit code. Each
//! subcommand has a file of its own.
//!
//! [`run`] parses the arguments. `agent` gathers its settings from flags, environment, file and
//! defaults, checks them and passes an [`AgentConfig`] to the caller, which starts the shell.
//!
//! | module | contents |
//! |---|---|
//! | `help` | groups the commands in `--help` |
//! | `suggestions` | suggests what was meant by an unknown command |
//! | **the agent and its settings** | |
//! | `agent` | `cronclave agent`: its flags, and the steps to a running agent |
//! | `setting_sources` | reads settings from flags, environment variables, file and defaults |
//! | [`fuzzing`] | the fuzz targets for files of jobs |
//! | `config_file` | finds and reads the configuration file |
//! | `agent_config` | checks the settings, and converts them to an [`AgentConfig`] |
//! | [`addr`] | addresses in settings: templates, hosts and ports |
//! | `machine_timezone` | finds the time zone of this machine |
//! | `print_config` | `--print-config`: shows each setting with its value and its source |
//! | [`logging`] | writes log lines to stderr or to systemd's journal |
//! | **requests to a cluster** | |
//! | `cluster_client` | flags for servers, token and output format; asks the servers in turn |
//! | `server_address` | parses the address of a server |
//! | `server_choice` | finds the server that is ready among several |
//! | `terminal` | colours and progress bars |
//! | `local_time` | times and durations in tables |
//! | `http_client` | sends requests to one server |
//! | `output_file` | writes a file, also through a link or to a pipe |
//! | `stored_login` | the file that `login` writes |
//! | `local_token` | finds the secret of a server that runs on this machine |
//! | `job_definitions` | compares and saves jobs, from files or from another system |
//! | `job_problems` | prints the problems of jobs for `status` |
//! | `run_params` | the flag `--param` |
//! | **commands** | |
//! | `access` | `token`, `role`, `audit`, `expel` |
//! | `join_token`, `key` | `join-token`, `key` |
//! | `acknowledge` | `acknowledge`: the note for a problem |
//! | `apply` | `apply`, `validate`, `export`, `diff`, `undo`: the cluster as files |
//! | `activity` | `running`, `forecast`, `stats`, `events`, `whoami` |
//! | `rerun` | `rerun`: runs the work that is missing in a period |
//! | `backfill` | `job backfill`, `backfill`: runs for the scheduled times of a past period |
//! | `backup`, `backup_files` | `backup`, `restore`; a directory of backups |
//! | `cluster` | `status`, `pause`, `resume`, `schedule` |
//! | `confirm` | asks for confirmation before data is changed |
//! | `data_owner` | gives the files that root creates to the account of the node |
//! | `demo` | `demo`: a cluster on this machine |
//! | `import` | `import`: jobs from Dkron, a crontab, systemd or Kubernetes |
//! | `init` | `init`, `keygen` |
//! | `job` | `job`, `logs`: creates, shows, changes and runs jobs |
//! | `leave` | `leave` |
//! | `log` | `log`: inspects, verifies and repairs a data directory |
//! | `login` | `login`, `logout`, `ca` |
//! | `manual` | `completions`, `man` |
//! | `node` | `node`, `members`: the nodes and their maintenance |
//! | `notify` | `notify`: notification rules |
//! | `raft` | `raft`: voters, leader, recovery without a quorum |
//! | `rehearse` | `rehearse`: starts the program `cronclave-rehearse` |
//! | `report` | `report`: a verdict for each scheduled time of a period |
//! | `schema` | `schema`: JSON Schemas of job files and of settings |
//! | `rules` | `calendar`, `limit`, `misfire`, `pauses` |
//! | `run_list` | `runs`: the runs of all jobs in a period |
//! | `runs` | `run`: shows, cancels and repeats a run, and decides its approvals |
//! | `secret` | `secret`: secrets that jobs use |
//! | `team` | `team`: prefixes, nodes and quotas of teams |
//! | `timezone` | `timezone`: the default time zone of the cluster, and its time zone rules |
//! | `version` | `version` |
//!
//! **Invariants**
//! - Exit codes: 0 success, 1 environment, 2 usage, 3 damaged data.
//!   Where a dry run ends with 2 for changes, every error is 1.
//! - An error about a wrong value names the setting, the source of the value and what would be
//!   valid.
//! - A secret is never printed.
//! - What runs a node or reads its files is built only for Linux.
#![cfg_attr(not(target_os = "linux"), allow(dead_code, unused_imports, reason = "nodes use them"))]

use std::ffi::OsString;
use std::io::{self, Write};
use std::process::ExitCode;
use std::time::Duration;

use clap::{FromArgMatches, Parser, Subcommand};
#[cfg(target_os = "linux")]
use cronclave_config::AgentConfig;
use cronclave_jobs::executors::redact::without_password;
use cronclave_process::exit::ExitError;
use cronclave_process::stderr;
use cronclave_process::stderr::Stderr;

mod access;
mod acknowledge;
mod activity;
pub mod addr;
#[cfg(target_os = "linux")]
mod agent;
#[cfg(target_os = "linux")]
mod agent_config;
mod apply;
mod backfill;
mod backup;
mod backup_files;
mod backup_keys;
mod cluster;
mod cluster_client;
mod config_file;
mod confirm;
mod consent;
#[cfg(target_os = "linux")]
mod data_owner;
#[cfg(target_os = "linux")]
mod demo;
pub mod fuzzing;
mod help;
mod http_client;
mod import;
#[cfg(target_os = "linux")]
mod init;
mod job;
mod job_definitions;
mod job_problems;
mod join_token;
mod key;
mod leave;
mod local_time;
#[cfg(target_os = "linux")]
mod local_token;
#[cfg(target_os = "linux")]
mod log;
#[cfg(target_os = "linux")]
pub mod logging;
mod login;
mod login_authority;
mod machine_timezone;
mod manual;
mod node;
mod notify;
mod output_file;
#[cfg(target_os = "linux")]
mod print_config;
mod raft;
mod rehearse;
mod report;
mod rerun;
mod rules;
mod run_list;
mod run_params;
mod runs;
mod schema;
mod secret;
mod server_address;
mod server_choice;
#[cfg(target_os = "linux")]
mod setting_sources;
mod stored_login;
mod suggestions;
mod team;
mod terminal;
mod timezone;
mod version;

#[cfg(target_os = "linux")]
pub use agent_config::{BOOTSTRAP_EXPECT_MAX, JOIN_COUNT_MAX};
pub use import::read_with_each_importer;

/// The settings of a node. There are none where no node can run.
#[cfg(not(target_os = "linux"))]
type AgentConfig = std::convert::Infallible;

/// Longest time that the process waits at its end for the reader of stderr.
const COMPLAINT_TIME_MAX: Duration = Duration::from_secs(2);

/// Highly available cron: a cluster of servers that runs every job at its time.
#[derive(Debug, Parser)]
#[command(name = "cronclave", version, long_version = version::long(), propagate_version = true)]
#[command(after_help = "Every server has the manual at /docs, such as http://127.0.0.1:8080/docs")]
struct Cli {
    #[command(subcommand)]
    command: Command,
}

#[derive(Debug, Subcommand)]
enum Command {
    /// Run a server or an agent
    #[cfg(target_os = "linux")]
    Agent(agent::AgentArgs),
    /// Create the secret of a new cluster, and print a join token for another node
    #[cfg(target_os = "linux")]
    Init(init::InitArgs),
    /// Print a key for the setting encrypt, which encrypts the traffic between nodes
    #[cfg(target_os = "linux")]
    Keygen,
    /// Make a server leave its cluster: it hands over leadership, gives up its vote and stops
    Leave(leave::LeaveArgs),
    /// Inspect, verify or repair the Raft log in the data directory of a node
    #[command(subcommand)]
    #[cfg(target_os = "linux")]
    Log(log::LogCommand),
    /// Manage the servers of the Raft cluster, and recover from a lost quorum
    #[command(subcommand)]
    Raft(raft::RaftCommand),
    /// Run a demo cluster on this machine: three servers and an agent, shown in a table
    #[cfg(target_os = "linux")]
    Demo(demo::DemoArgs),
    #[command(flatten)]
    Account(login::LoginCommand),
    /// Create, list, change and run jobs
    Job {
        #[command(subcommand)]
        command: job::JobCommand,
        #[command(flatten)]
        client: cluster_client::ClusterClient,
    },
    /// Print the output of a job, also while it runs
    Logs {
        #[command(flatten)]
        args: job::logs::LogsArgs,
        #[command(flatten)]
        client: cluster_client::ClusterClient,
    },
    /// Show, cancel or rerun one run of a job, and approve its steps
    Run {
        #[command(subcommand)]
        command: runs::RunCommand,
        #[command(flatten)]
        client: cluster_client::ClusterClient,
    },
    /// Run what has failed or was missed in a period, and show the plan first
    Rerun {
        #[command(flatten)]
        args: rerun::RerunArgs,
        #[command(flatten)]
        client: cluster_client::ClusterClient,
    },
    /// List, pause, resume and cancel backfills, which `job backfill` creates
    Backfill {
        #[command(subcommand)]
        command: backfill::BackfillCommand,
        #[command(flatten)]
        client: cluster_client::ClusterClient,
    },
    #[command(flatten)]
    Files(apply::ApplyCommand),
    /// Write the jobs, settings and counters of the cluster to a file
    Backup {
        #[command(flatten)]
        args: backup::BackupArgs,
        #[command(flatten)]
        client: cluster_client::ClusterClient,
    },
    /// Restore the jobs and settings of a backup, or the jobs of a saved list
    Restore {
        #[command(flatten)]
        args: backup::RestoreArgs,
        #[command(flatten)]
        client: cluster_client::ClusterClient,
    },
    /// Simulate what happens to the jobs of a backup when nodes fail
    #[command(disable_help_flag = true)]
    Rehearse(rehearse::RehearseArgs),
    /// Import jobs from Dkron, a crontab, systemd timers or Kubernetes
    Import {
        #[command(subcommand)]
        command: import::ImportCommand,
        #[command(flatten)]
        client: cluster_client::ClusterClient,
    },
    /// Show the leader, missing servers, how many more servers can be lost, and current problems
    Status {
        /// Exit with 1 if there is any problem
        #[arg(long)]
        check: bool,
        #[command(flatten)]
        team: cluster_client::TeamFilter,
        #[command(flatten)]
        client: cluster_client::ClusterClient,
    },
    /// List the members of the cluster
    Members {
        #[command(subcommand)]
        command: Option<node::Forget>,
        #[command(flatten)]
        team: cluster_client::TeamFilter,
        #[command(flatten)]
        client: cluster_client::ClusterClient,
    },
    /// List the nodes with their slots; drain, resume or forget one
    Node {
        #[command(subcommand)]
        command: node::NodeCommand,
        #[command(flatten)]
        client: cluster_client::ClusterClient,
    },
    /// Create, list and revoke the tokens with which nodes join
    JoinToken {
        #[command(subcommand)]
        command: join_token::JoinTokenCommand,
        #[command(flatten)]
        client: cluster_client::ClusterClient,
    },
    /// Rotate the key of the cluster; show keys and certificates
    Key {
        #[command(subcommand)]
        command: key::KeyCommand,
        #[command(flatten)]
        client: cluster_client::ClusterClient,
    },
    /// Revoke the certificate of an agent that is no longer trusted
    Expel {
        /// The name of the agent
        agent: String,
        #[command(flatten)]
        client: cluster_client::ClusterClient,
    },
    /// Pause the whole cluster, a job, or the jobs with a label: no new runs start
    Pause {
        #[command(flatten)]
        scope: cluster::Scope,
        #[command(flatten)]
        args: cluster::PauseArgs,
        /// Allow changes to jobs while the whole cluster is paused
        #[arg(long)]
        edits: bool,
        #[command(flatten)]
        client: cluster_client::ClusterClient,
    },
    /// End a pause
    Resume {
        #[command(flatten)]
        scope: cluster::Scope,
        /// End the wait for the leases of the old cluster after a recovery or restore, not a pause
        #[arg(long, conflicts_with_all = ["label", "team"])]
        old_leases: bool,
        #[command(flatten)]
        client: cluster_client::ClusterClient,
    },
    /// Create, list and revoke the tokens with which clients authenticate
    Token {
        #[command(subcommand)]
        command: access::TokenCommand,
        #[command(flatten)]
        client: cluster_client::ClusterClient,
    },
    /// Manage roles, which define the permissions of tokens (RBAC)
    Role {
        #[command(subcommand)]
        command: access::RoleCommand,
        #[command(flatten)]
        client: cluster_client::ClusterClient,
    },
    /// Manage teams, which share a cluster and cannot reach each other
    Team {
        #[command(subcommand)]
        command: team::TeamCommand,
        #[command(flatten)]
        client: cluster_client::ClusterClient,
    },
    /// Set, list and delete the secrets that jobs use
    Secret {
        #[command(subcommand)]
        command: secret::SecretCommand,
        #[command(flatten)]
        client: cluster_client::ClusterClient,
    },
    /// Manage notifications about runs that fail, are missed or succeed again
    Notify {
        #[command(subcommand)]
        command: notify::NotifyCommand,
        #[command(flatten)]
        client: cluster_client::ClusterClient,
    },
    /// List changes to the cluster: who made them, and when
    Audit {
        #[command(flatten)]
        args: access::AuditArgs,
        #[command(flatten)]
        team: cluster_client::TeamFilter,
        #[command(flatten)]
        client: cluster_client::ClusterClient,
    },
    /// Account for each scheduled time of a period: on time, late, failed, missed, and why
    Report(report::ReportArgs),
    /// List the runs of all jobs that ended in a period, such as the failures of the last night
    Runs {
        #[command(flatten)]
        args: run_list::RunsArgs,
        #[command(flatten)]
        client: cluster_client::ClusterClient,
    },
    /// Mark a problem as known, with a note for others
    Acknowledge(acknowledge::AcknowledgeArgs),
    /// Explain a schedule, and show its next scheduled times
    Schedule {
        #[command(flatten)]
        args: cluster::ScheduleArgs,
        #[command(flatten)]
        client: cluster_client::ClusterClient,
    },
    /// Print the JSON Schema of job files or of the configuration file, for editors
    Schema(schema::SchemaArgs),
    #[command(flatten)]
    Activity(activity::ActivityCommand),
    #[command(flatten)]
    Rules(rules::RulesCommand),
    /// Print the completion script for a shell
    Completions(manual::CompletionsArgs),
    /// Write the manual pages to a directory
    Man(manual::ManArgs),
    /// Show or change the default time zone, for jobs without one of their own, or the time zone
    /// rules
    Timezone(timezone::TimezoneArgs),
    /// Show the version of the program and of its time zone database
    Version,
}

/// Runs the command line `args`, whose first item is the program's name. `start` runs an agent
/// until it is stopped; logging is set up before it is called.
pub fn run(
    args: impl IntoIterator<Item = OsString>,
    start: impl FnOnce(AgentConfig) -> Result<(), ExitError>,
) -> ExitCode {
    let args: Vec<OsString> = args.into_iter().collect();
    let error_max = if apply::reserves_code_2(&args) { 1 } else { u8::MAX };
    let cli = match parse(&args) {
        Ok(cli) => cli,
        Err(error) => {
            // Help and version are returned as errors too, with exit code 0. A closed pipe is not a
            // failure.
            let _ = error.print();
            return ExitCode::from(u8::try_from(error.exit_code()).unwrap_or(2).min(error_max));
        }
    };
    let mut code = 0;
    match carry_out(cli.command, start, &mut code) {
        Ok(()) => {
            stderr::flush(COMPLAINT_TIME_MAX);
            ExitCode::from(code)
        }
        Err(error) => {
            complain(&without_password(&format!("cronclave: {error}\n")));
            ExitCode::from(error.code().min(error_max))
        }
    }
}

fn parse(args: &[OsString]) -> Result<Cli, clap::Error> {
    let mut program = help::command_line();
    let mut matches = program.try_get_matches_from_mut(args).map_err(|mut error| {
        suggestions::improve(&mut error, &program, args);
        error
    })?;
    Cli::from_arg_matches_mut(&mut matches).map_err(|error| error.format(&mut program))
}

/// Runs a command. A dry run may set the exit `code` without an error.
#[cfg_attr(not(target_os = "linux"), expect(unused_variables, reason = "no agent is started"))]
fn carry_out(
    command: Command,
    start: impl FnOnce(AgentConfig) -> Result<(), ExitError>,
    code: &mut u8,
) -> Result<(), ExitError> {
    match command {
        #[cfg(target_os = "linux")]
        Command::Agent(args) => agent::run(args, start),
        #[cfg(target_os = "linux")]
        Command::Init(args) => init::init(args),
        #[cfg(target_os = "linux")]
        Command::Keygen => {
            init::keygen();
            Ok(())
        }
        Command::Leave(args) => leave::run(&args),
        #[cfg(target_os = "linux")]
        Command::Log(command) => log::run(&command),
        Command::Raft(command) => raft::run(&command),
        #[cfg(target_os = "linux")]
        Command::Demo(args) => demo::run(&args),
        Command::Account(command) => login::run(&command),
        Command::Job { command, client } => job::run(&command, &client, code),
        Command::Logs { args, client } => job::logs::run(&client, &args),
        Command::Run { command, client } => runs::run(&command, &client),
        Command::Rerun { args, client } => rerun::run(&args, &client),
        Command::Backfill { command, client } => backfill::run(&command, &client),
        Command::Files(command) => apply::run(&command).map(|it| *code = it),
        Command::Backup { args, client } => backup::backup(&args, &client),
        Command::Restore { args, client } => backup::restore(&args, &client),
        Command::Rehearse(args) => Err(rehearse::start(&args)),
        Command::Import { command, client } => import::run(&command, &client),
        Command::Status { check, team, client } => cluster::status(check, &team.on(&client)),
        Command::Members { command, team, client } => {
            node::members(command.as_ref(), &team.on(&client))
        }
        Command::Node { command, client } => node::run(&command, &client),
        Command::JoinToken { command, client } => join_token::run(&command, &client),
        Command::Key { command, client } => key::run(&command, &client),
        Command::Expel { agent, client } => access::expel(&agent, &client),
        Command::Pause { scope, args, edits, client } => {
            cluster::pause(&scope, &args, edits, &client)
        }
        Command::Resume { scope, old_leases: true, client } => cluster::release(&scope, &client),
        Command::Resume { scope, client, .. } => cluster::resume(&scope, &client),
        Command::Schedule { args, client } => cluster::schedule(&args, &client),
        Command::Token { command, client } => access::token(&command, &client),
        Command::Role { command, client } => access::role(&command, &client),
        Command::Team { command, client } => team::run(&command, &client),
        Command::Secret { command, client } => secret::run(&command, &client),
        Command::Notify { command, client } => notify::run(&command, &client),
        Command::Audit { args, team, client } => access::audit(&args, &team.on(&client)),
        Command::Report(args) => report::run(&args),
        Command::Runs { args, client } => run_list::run(&args, &client),
        Command::Acknowledge(args) => acknowledge::run(&args),
        Command::Activity(command) => activity::run(&command),
        Command::Rules(command) => rules::run(&command),
        Command::Completions(args) => {
            manual::completions(&args);
            Ok(())
        }
        Command::Schema(args) => {
            schema::print(args);
            Ok(())
        }
        Command::Man(args) => manual::man(&args),
        Command::Timezone(args) => timezone::run(&args),
        Command::Version => {
            say(&version::text());
            Ok(())
        }
    }
}

/// Writes to stdout. Not a failure if nobody reads it.
fn say(text: &str) {
    let mut out = io::stdout().lock();
    let _ = out.write_all(terminal::printable(text).as_bytes()).and_then(|()| out.flush());
}

/// Writes to stderr, after all earlier log lines. It is not a failure if nobody reads them, and the
/// wait for a slow reader is limited.
fn complain(text: &str) {
    let _ = Stderr.write_all(terminal::printable(text).as_bytes());
    stderr::flush(COMPLAINT_TIME_MAX);
}

#[cfg(test)]
mod tests {
    use clap::CommandFactory;

    use super::*;

    #[test]
    fn the_command_line_is_consistent() {
        Cli::command().debug_assert();
    }
}
