//! `cronclave apply`, `job apply`, `job rename`, `diff` and `undo`: many jobs and settings at once.
//!
//! The server makes the plan. A command shows it, asks for confirmation, and has the server save
//! exactly that plan.
//!
//! | module | contents |
//! |---|---|
//! | `files` | reads files and folders, and knows the line of each entry |
//! | `plan_text` | a plan as text for a terminal |
//! | `export` | `cronclave export` |
//! | `export_comments` | gives the jobs in existing files the comments of the cluster |
//! | `toml_text` | the comments and line ends of TOML |
//! | `trial` | `cronclave job test` |
//! | `validate` | `cronclave validate` |

mod export;
mod export_comments;
mod files;
pub(crate) mod plan_text;
mod toml_text;
pub(crate) mod trial;
mod validate;

use std::collections::BTreeSet;
use std::ffi::OsString;
use std::path::PathBuf;
use std::time::Duration;

use clap::{Args, Subcommand};
use cronclave_formats::job_definition::bare;
use cronclave_formats::job_source;
use cronclave_formats::wording::counted;
use cronclave_jobs::model::definitions::DefinitionKind;
use cronclave_process::exit::ExitError;
use reqwest::{Method, StatusCode};
use serde_json::{Value, json};

use self::files::Files;
use self::plan_text::number_of;
use crate::cluster_client::{
    ANSWER_TIMEOUT, Answer, ClusterClient, Format, TeamFilter, list, plain, text,
};
use crate::job_definitions::{check_owner, is_same, store, stored};
use crate::terminal::{Goal, Progress};
use crate::{complain, confirm, say};

/// Time limit for planning or saving many jobs.
const TIMEOUT: Duration = Duration::from_secs(600);

/// Maximum number of jobs to delete for which the last change is looked up.
const LOOKED_UP_MAX: usize = 200;

/// Maximum length of the YAML texts that one apply stores, in bytes: a quarter of the audit log.
const SOURCES_LEN_MAX: usize = 16 << 20;

/// Default number of days for which a plan compares runs.
const DAYS: u32 = 30;

/// The exit code of a dry run that has found changes.
const HAS_CHANGES: u8 = 2;

/// The commands for all jobs and settings of a cluster.
#[derive(Debug, Subcommand)]
pub(crate) enum ApplyCommand {
    /// Save the jobs and settings in files or folders, all or none, and show first what that does
    Apply {
        #[command(flatten)]
        args: ApplyArgs,
        #[command(flatten)]
        client: ClusterClient,
    },
    /// Check the jobs in files or folders; needs no cluster, and saves nothing
    Validate(validate::ValidateArgs),
    /// Write all jobs and settings to a folder, in the form that `apply` accepts
    Export {
        #[command(flatten)]
        args: export::ExportArgs,
        #[command(flatten)]
        team: TeamFilter,
        #[command(flatten)]
        client: ClusterClient,
    },
    /// Compare all jobs and settings with those at an earlier time
    Diff {
        /// The earlier time, such as '2 days ago' or '2026-12-24 02:00'
        #[arg(long, value_name = "TIME")]
        at: String,
        #[command(flatten)]
        client: ClusterClient,
    },
    /// Undo a change of jobs and settings
    Undo {
        #[command(flatten)]
        args: UndoArgs,
        #[command(flatten)]
        client: ClusterClient,
    },
}

/// The flags of all commands that show a plan and save it.
#[derive(Clone, Debug, Args)]
pub(crate) struct Saving {
    /// Only show what would change
    #[arg(long)]
    dry_run: bool,
    /// Number of days for which the runs are compared; 0 for none
    #[arg(long, default_value_t = DAYS)]
    days: u32,
    /// Check a dry run against the permissions of this role, so that a viewer's token is enough
    #[arg(long = "as", value_name = "ROLE", requires = "dry_run")]
    role: Option<String>,
    /// Do not ask for confirmation
    #[arg(long, short)]
    yes: bool,
}

/// The arguments of `cronclave apply` and `cronclave job apply`.
#[derive(Clone, Debug, Args)]
pub(crate) struct ApplyArgs {
    /// Files and folders; - is standard input
    #[arg(required_unless_present = "filename", value_name = "PATH")]
    paths: Vec<PathBuf>,
    /// The same as PATH; repeatable
    #[arg(long, short, value_name = "PATH")]
    filename: Vec<PathBuf>,
    /// Delete what is in none of the files and belongs to --owner; without that flag, what has no
    /// owner or an owner of the entries in the files
    #[arg(long)]
    prune: bool,
    /// Owner of these entries, such as a repository; it is saved with each of them
    #[arg(long, value_name = "NAME")]
    owner: Option<String>,
    /// Take over entries that have another owner
    #[arg(long)]
    take_over: bool,
    /// End a dry run with exit code 0 without changes, 2 with changes and 1 on errors, as
    /// `cronclave apply` always does
    #[arg(long, requires = "dry_run")]
    detailed_exitcode: bool,
    #[command(flatten)]
    saving: Saving,
}

/// The arguments of `cronclave undo`.
#[derive(Clone, Debug, Args)]
pub(crate) struct UndoArgs {
    /// The id of the change, as `apply`, `diff` and `audit` show it (default: the last change)
    change: Option<String>,
    /// Undo all changes after this time, such as '2 hours ago'
    #[arg(long, value_name = "TIME", conflicts_with = "change")]
    at: Option<String>,
    #[command(flatten)]
    saving: Saving,
}

/// Returns whether exit code 2 means "changes" for this command line, so that no error may use it.
pub(super) fn reserves_code_2(args: &[OsString]) -> bool {
    args.get(1).is_some_and(|command| command == "apply" || command == "undo")
        || args.iter().take_while(|arg| *arg != "--").any(|arg| arg == "--detailed-exitcode")
}

/// Runs a command, and returns the exit code.
pub(super) fn run(command: &ApplyCommand) -> Result<u8, ExitError> {
    match command {
        ApplyCommand::Apply { args, client } => cluster(args, client),
        ApplyCommand::Export { args, team, client } => {
            export::run(args, &team.on(client)).map(|()| 0)
        }
        ApplyCommand::Validate(args) => validate::run(args).map(|()| 0),
        ApplyCommand::Diff { at, client } => diff(at, client).map(|()| 0),
        ApplyCommand::Undo { args, client } => undo(args, client),
    }
}

/// Runs `cronclave apply`, and returns the exit code.
fn cluster(args: &ApplyArgs, client: &ClusterClient) -> Result<u8, ExitError> {
    let files = Files::read(&[&args.paths[..], &args.filename].concat())?;
    // Without an owner, a folder of jobs must not delete the settings that were made by hand.
    let is_pruned = |section: &&str| args.owner.is_some() || files.has_section(section);
    let mut pruned: Vec<&str> =
        DefinitionKind::LISTED.map(DefinitionKind::section).into_iter().filter(is_pruned).collect();
    // Servers before version 0.5 do not know this key.
    pruned.extend(Some("teams").filter(|section| files.has_section(section)));
    let applier = Applier { client, saving: &args.saving, files: &files, noun: "entries" };
    applier.run(request(args, &files, &pruned)?)
}

/// Runs `cronclave job apply`, and returns the exit code.
pub(super) fn jobs(args: &ApplyArgs, client: &ClusterClient) -> Result<u8, ExitError> {
    let files = Files::read(&[&args.paths[..], &args.filename].concat())?;
    if let Some(((section, _), place)) = files.entries.iter().find(|(key, _)| key.0 != "jobs") {
        return Err(ExitError::Environment(format!(
            "{}: job apply saves only jobs; for {section}, use cronclave apply",
            files.position(place)
        )));
    }
    let applier = Applier { client, saving: &args.saving, files: &files, noun: "jobs" };
    let code = applier.run(request(args, &files, &["jobs"])?)?;
    // Version 0.3.0 ended every successful dry run with 0.
    Ok(if args.detailed_exitcode { code } else { 0 })
}

/// Returns an error for a plan that must not be saved.
type PlanCheck<'a> = &'a dyn Fn(&Value) -> Result<(), ExitError>;

/// Saves one job without a confirmation, unless `accept` rejects the plan.
pub(super) fn one_job(
    job: &Value,
    dry_run: bool,
    client: &ClusterClient,
    accept: PlanCheck<'_>,
) -> Result<(), ExitError> {
    let saving = &Saving { dry_run, days: DAYS, role: None, yes: true };
    let applier = Applier { client, saving, files: &Files::default(), noun: "jobs" };
    applier.run_if(json!({ "jobs": [job] }), accept).map(drop)
}

/// Runs `cronclave undo`, and returns the exit code.
fn undo(args: &UndoArgs, client: &ClusterClient) -> Result<u8, ExitError> {
    let undo = match (&args.at, &args.change) {
        (Some(at), _) => json!({ "at": at }),
        (None, Some(change)) => json!({ "change": change }),
        (None, None) => json!("last"),
    };
    let applier =
        Applier { client, saving: &args.saving, files: &Files::default(), noun: "entries" };
    applier.run(json!({ "undo": undo }))
}

/// Runs `cronclave job rename`.
pub(super) fn rename(
    from: &str,
    to: &str,
    saving: &Saving,
    client: &ClusterClient,
) -> Result<(), ExitError> {
    let applier = Applier { client, saving, files: &Files::default(), noun: "entries" };
    applier.run(json!({ "rename": { from: to } })).map(drop)
}

/// Returns the plan in the answer to a dry run of a restore as text, if there is one with changes.
pub(super) fn plan_of_restore(report: &Value) -> String {
    plan_text::plan(&report["plan"])
}

/// Returns the end of the last line of a command that has saved a change: how to take it back.
pub(super) fn how_to_undo(answer: &Value) -> String {
    let id = answer["change"].as_str();
    id.map(|id| format!("; to go back: cronclave undo {id}")).unwrap_or_default()
}

/// Runs `cronclave diff`.
fn diff(at: &str, client: &ClusterClient) -> Result<(), ExitError> {
    let diff =
        client.call(&Method::GET, &["v1", "diff"], &[("at", at)], None, TIMEOUT)?.good()?.body;
    complain(&plan_text::remarks(&diff["warnings"], "warning"));
    client.show(&diff, || {
        let (count, at) = (list(&diff["changes"]).len(), text(&diff, "at"));
        let changes = plan_text::changes(&diff, "was deleted");
        let differ = counted(count, "job or setting differs", "jobs and settings differ");
        format!("{changes}{differ} from those at {at}\n")
    });
    Ok(())
}

/// Returns the body of the request for these files.
fn request(args: &ApplyArgs, files: &Files, pruned: &[&str]) -> Result<Value, ExitError> {
    let mut body = files.body();
    body["owner"] = json!(args.owner.as_deref().map(check_owner).transpose()?);
    body["take_over"] = json!(args.take_over);
    if args.prune {
        if let Some(path) = files.empty.first() {
            return Err(ExitError::Environment(format!(
                "nothing was changed: {} contains no jobs, and --prune would delete all jobs that \
                 came from it. If it is meant to be empty, leave it out of the command, and delete \
                 its jobs with cronclave job delete",
                path.display()
            )));
        }
        body["prune"] = json!(pruned);
    }
    Ok(body)
}

/// The steps from a request to a saved change.
struct Applier<'a> {
    client: &'a ClusterClient,
    saving: &'a Saving,
    files: &'a Files,
    /// The word for the things that are saved.
    noun: &'static str,
}

impl Applier<'_> {
    fn run(&self, body: Value) -> Result<u8, ExitError> {
        self.run_if(body, &|_| Ok(()))
    }

    fn run_if(&self, mut body: Value, accept: PlanCheck<'_>) -> Result<u8, ExitError> {
        let Self { client, saving, noun, .. } = self;
        let days = saving.days.to_string();
        let mut query = vec![("days", days.as_str())];
        query.extend((saving.dry_run && client.is_stale()).then_some(("stale", "true")));
        query.extend(saving.role.as_deref().map(|role| ("as", role)));
        let answer = self.plan(&mut body, &query)?;
        let is_old = answer.status == StatusCode::NOT_FOUND;
        let mut plan = if is_old { self.plan_here(&body)? } else { self.checked(answer)? };
        accept(&plan)?;
        let of_server = list(&plan["warnings"]).iter().cloned();
        plan["warnings"] = self.files.warnings().chain(of_server).collect();
        complain(&plan_text::remarks(&plan["warnings"], "warning"));
        if client.format() == Format::Table {
            self.add_last_changes(&mut plan);
            say(&plan_text::plan(&plan));
        }
        let changes = list(&plan["changes"]);
        let deleted = count_deletions(changes);
        let saved = changes.iter().filter(|change| change["action"] != "delete").count();
        if changes.is_empty() && plan["hidden"].as_u64().unwrap_or(0) == 0 {
            let is_new = !saving.dry_run && has_new_layout(&plan, &body);
            let stored = if is_new { self.save_sources(&body) } else { String::new() };
            client.show(&plan, || match body.get("undo") {
                Some(_) => "there is nothing to undo\n".to_owned(),
                None if plan["unchanged"] == 1 => {
                    format!("{} is up to date{stored}\n", number_of(1, noun))
                }
                None => format!("{} {noun} are up to date{stored}\n", plan["unchanged"]),
            });
            return Ok(0);
        }
        if saving.dry_run || !(saving.yes || is_wanted(saved, deleted, noun)?) {
            client.show(&plan, || "nothing was changed\n".to_owned());
            return Ok(if saving.dry_run { HAS_CHANGES } else { 0 });
        }
        if is_old {
            self.save_singly(changes)?;
        } else {
            body["expect"] = plan["digest"].clone();
            // The digest does not cover comments, so each job must still have the planned ones.
            let seen =
                changes.iter().filter(|it| it["revision"].is_u64() && it["comments"].is_object());
            let seen = Value::from_iter(seen.map(|it| (text(it, "name"), it["revision"].clone())));
            if seen != json!({}) {
                body["revisions"] = seen;
            }
            let progress = Progress::start("saving", Goal::Unknown);
            let answer = client.call(&Method::POST, &["v1", "apply"], &[], Some(&body), TIMEOUT)?;
            drop(progress);
            plan["change"] = self.checked(answer)?["change"].take();
        }
        plan["saved"] = json!(true);
        let undo = how_to_undo(&plan);
        client
            .show(&plan, || format!("{} saved, {deleted} deleted{undo}\n", number_of(saved, noun)));
        Ok(0)
    }

    /// Has the server plan `body`, to which it adds the texts of the jobs if the server knows them.
    fn plan(&self, body: &mut Value, query: &[(&str, &str)]) -> Result<Answer, ExitError> {
        if let Some(sources) = self.sources() {
            body["sources"] = sources;
        }
        let _progress = Progress::start("planning", Goal::Unknown);
        let call = |body: &Value| {
            self.client.call(&Method::POST, &["v1", "plan"], query, Some(body), TIMEOUT)
        };
        let answer = call(body)?;
        // Servers before version 0.7 reject that key.
        let is_rejected = answer.status == StatusCode::BAD_REQUEST
            && body.as_object_mut().and_then(|it| it.remove("sources")).is_some();
        if is_rejected { call(body) } else { Ok(answer) }
    }

    /// Returns the texts of the jobs by their names, if there are any.
    fn sources(&self) -> Option<Value> {
        let (mut all, mut len) = (serde_json::Map::new(), 0);
        for (name, place, text) in self.files.sources() {
            if let Err(why) = job_source::check_len(&text) {
                let at = self.files.position(place);
                let text =
                    format!("warning: {at}: job {name} is saved without its comments: {why}");
                complain(&(plain(&text) + "\n"));
                continue;
            }
            len += text.len();
            if len > SOURCES_LEN_MAX {
                let most = SOURCES_LEN_MAX >> 20;
                complain(&format!(
                    "warning: the jobs from {name} on are saved without their comments, because \
                     one apply stores at most {most} MiB of YAML\n"
                ));
                break;
            }
            all.insert(name.to_owned(), text.into());
        }
        (!all.is_empty()).then(|| all.into())
    }

    /// Stores the texts in `body`, whose jobs are up to date. Returns what to add to the last line.
    fn save_sources(&self, body: &Value) -> String {
        let body = json!({ "sources": body["sources"] });
        let answer = self.client.call(&Method::POST, &["v1", "apply"], &[], Some(&body), TIMEOUT);
        match answer.and_then(Answer::good).map(|it| it.body["new_sources"].as_u64()) {
            Ok(Some(count @ 1..)) => {
                format!("; stored the comments and layout of {}", number_of(count, "jobs"))
            }
            Ok(_) => String::new(),
            Err(error) => {
                let text = format!("warning: comments and layout were not stored: {error}");
                complain(&(plain(&text) + "\n"));
                String::new()
            }
        }
    }

    /// Returns the plan in an answer, or its errors with their files and lines.
    fn checked(&self, mut answer: Answer) -> Result<Value, ExitError> {
        for key in ["errors", "warnings"] {
            let remarks = answer.body.get_mut(key).and_then(Value::as_array_mut);
            for remark in remarks.into_iter().flatten() {
                if let Some(position) = self.files.position_of(remark) {
                    remark["position"] = json!(position);
                }
            }
        }
        if list(&answer.body["errors"]).is_empty() {
            return Ok(answer.good()?.body);
        }
        self.client.show(&answer.body, String::new);
        let errors = plan_text::remarks(&answer.body["errors"], "error");
        Err(ExitError::Environment(format!("nothing was changed\n{}", errors.trim_end())))
    }

    /// Adds to the jobs that will be deleted who changed them last, if the audit log still has it.
    fn add_last_changes(&self, plan: &mut Value) {
        let changes = plan["changes"].as_array_mut().into_iter().flatten();
        let deleted = changes.filter(|it| it["kind"] == "job" && it["action"] == "delete");
        for change in deleted.filter(|it| it["last"].is_null()).take(LOOKED_UP_MAX) {
            let versions = self.client.get(&["v1", "jobs", &text(change, "name"), "versions"], &[]);
            if let Some(last) = versions.unwrap_or_default().get(0) {
                let parts = ["by", "from", "at"].map(|key| (key, text(last, key)));
                let known = parts.iter().filter(|(_, value)| !value.is_empty());
                let known: Vec<_> = known.map(|(key, value)| format!("{key} {value}")).collect();
                change["last"] = json!(format!("last changed {}", known.join(" ")));
            }
        }
    }

    /// Compares the jobs for a server of version 0.3, which makes no plans and has no owners.
    fn plan_here(&self, body: &Value) -> Result<Value, ExitError> {
        if self.noun != "jobs" || !body["owner"].is_null() {
            let text = "the server has no /v1/plan: this needs version 0.4 or later there";
            return Err(ExitError::Environment(text.to_owned()));
        }
        let (mut stored, mut changes) = (stored(self.client)?, Vec::new());
        for after in list(&body["jobs"]).iter().cloned().map(bare) {
            let name = text(&after, "name");
            let before = stored.remove(&name);
            if before.as_ref().is_none_or(|before| !is_same(before, &after)) {
                changes.push(json!({
                    "kind": "job", "name": name, "before": before, "after": after,
                    "action": if before.is_some() { "change" } else { "create" },
                }));
            }
        }
        let unchanged = list(&body["jobs"]).len() - changes.len();
        let extra = stored.keys().filter(|_| body.get("prune").is_some());
        changes.extend(extra.map(|it| json!({ "kind": "job", "name": it, "action": "delete" })));
        Ok(json!({ "changes": changes, "unchanged": unchanged }))
    }

    /// Saves the changes of [`Self::plan_here`].
    fn save_singly(&self, changes: &[Value]) -> Result<(), ExitError> {
        let (mut deleted, saved): (Vec<_>, Vec<_>) =
            changes.iter().partition(|it| it["after"].is_null());
        if !saved.is_empty() {
            store(self.client, saved.iter().map(|change| change["after"].clone()).collect())?;
        }
        // A job can be deleted only after its children, so refused ones are tried again.
        while !deleted.is_empty() {
            let (count, mut refusal) = (deleted.len(), None);
            for change in std::mem::take(&mut deleted) {
                let path = ["v1", "jobs", &text(change, "name")];
                let answer = self.client.call(&Method::DELETE, &path, &[], None, ANSWER_TIMEOUT)?;
                if answer.status != StatusCode::NOT_FOUND
                    && let Err(error) = answer.good()
                {
                    refusal = Some(error);
                    deleted.push(change);
                }
            }
            refusal.filter(|_| deleted.len() == count).map_or(Ok(()), Err)?;
        }
        Ok(())
    }
}

/// Returns the number of entries that are deleted. A pause that follows its renamed job is none.
fn count_deletions(changes: &[Value]) -> usize {
    let pauses = changes.iter().filter(|it| it["kind"] == "pause" && it["action"] == "create");
    let paused = BTreeSet::from_iter(pauses.map(|it| text(it, "name")));
    let renamed = changes.iter().filter(|it| paused.contains(&format!("job {}", text(it, "name"))));
    let moved = BTreeSet::from_iter(renamed.filter_map(|it| it["renamed_from"].as_str()));
    let is_moved = |it: &Value| {
        let job = it["name"].as_str().and_then(|name| name.strip_prefix("job "));
        it["kind"] == "pause" && job.is_some_and(|job| moved.contains(job))
    };
    changes.iter().filter(|it| it["action"] == "delete" && !is_moved(it)).count()
}

/// Returns whether the texts in `body` may be new, although its plan has no changes.
fn has_new_layout(plan: &Value, body: &Value) -> bool {
    // The plans of version 0.7 do not count new texts, so the server has to compare them again.
    plan["stores_sources"] == true && body.get("sources").is_some()
}

/// Asks for confirmation on the terminal. Without one, changes are confirmed, but deletions need
/// `--yes`.
fn is_wanted(saved: usize, deleted: usize, noun: &str) -> Result<bool, ExitError> {
    let (saves, deletes) = (number_of(saved, noun), number_of(deleted, noun));
    match confirm::answer(&format!("Save {saves} and delete {deleted}? [y/N] "))? {
        Some(answer) => Ok(matches!(answer.as_str(), "y" | "yes")),
        None if deleted == 0 => Ok(true),
        None => Err(ExitError::Usage(format!(
            "{deletes} would be deleted, and standard input is not a terminal: to confirm, add \
             --yes"
        ))),
    }
}
