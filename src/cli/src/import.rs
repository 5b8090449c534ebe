//! `cronclave import`: imports jobs from Dkron, crontabs, systemd timers or Kubernetes.
//!
//! `files` reads the source. The function `read` of each importer converts it to jobs, without any
//! I/O. A [`Plan`] works out the result for each job, with and without `--apply`.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt::Display;
use std::path::{Path, PathBuf};

use clap::{Args, Subcommand};
use cronclave_formats::wording::counted;
use cronclave_jobs::executors::plugins::Plugins;
use cronclave_jobs::executors::redact::without_password;
use cronclave_jobs::model::options::MANAGER_LEN_MAX;
use cronclave_process::exit::ExitError;
use cronclave_process::system::host_name;
use reqwest::Method;
use serde_json::{Value, json};

use self::crontab::{Cron, Kind, Origin};
use self::differences::Accepted;
use self::files::{LIST_LEN_MAX, TEXT_LEN_MAX};
use self::found::{Found, Machine, slug};
use self::kubernetes::Way;
use self::plan::{Fate, Plan, Source};
use crate::cluster_client::{ANSWER_TIMEOUT, ClusterClient, Format, plain, table, text};
use crate::job_definitions::{check_owner, owner, store, stored};
use crate::{complain, machine_timezone, say};

mod crontab;
mod decode;
mod differences;
mod dkron;
mod files;
mod found;
mod kubernetes;
mod plan;
pub(crate) mod shell_text;
mod systemd;

/// The label of jobs that were imported with `--paused`. Its value identifies the import.
const LABEL: &str = "imported";

/// Maximum number of characters in a cell of the table, except for the notes.
const CELL_LEN_MAX: usize = 100;

/// The subcommands of `cronclave import`.
#[derive(Clone, Debug, Subcommand)]
pub(crate) enum ImportCommand {
    /// Import from a running Dkron, or from files with its jobs
    Dkron {
        /// The address of Dkron, such as http://HOST:8080, a file, or a directory of JSON files
        from: String,
        /// Run commands that contain >, <, |, & or ; in a shell (default: without the setting
        /// `shell` they end at that sign, as in Dkron)
        #[arg(long)]
        shell: bool,
        #[command(flatten)]
        how: How,
    },
    /// Import a crontab of a user or of the system, or an anacrontab
    Crontab {
        /// The crontab, or a directory of them such as /etc/cron.d
        file: PathBuf,
        /// The lines have a column for the user (default for /etc/crontab and files in cron.d)
        #[arg(long, group = "kind")]
        system: bool,
        /// The crontab belongs to this user, who runs the jobs (default in /var/spool/cron: the
        /// name of the file; elsewhere the account of the agent)
        #[arg(long, group = "kind", value_name = "NAME")]
        user: Option<String>,
        /// The file has the columns of anacron (default for a file named anacrontab)
        #[arg(long, group = "kind")]
        anacron: bool,
        /// The cron that ran the file (default: the one that is installed with the file, if any)
        #[arg(long, value_name = "NAME", conflicts_with = "anacron")]
        cron: Option<Cron>,
        #[command(flatten)]
        placement: Placement,
        #[command(flatten)]
        how: How,
    },
    /// Import systemd timers with their services
    Systemd {
        /// Directories with unit files; of two files with the same name the first one counts
        #[arg(required = true, value_name = "DIR")]
        directories: Vec<PathBuf>,
        /// Import only this timer; repeatable
        #[arg(long, value_name = "NAME")]
        timer: Vec<String>,
        /// The units belong to `systemctl --user` of this user, who runs the jobs
        #[arg(long, value_name = "NAME")]
        user: Option<String>,
        #[command(flatten)]
        placement: Placement,
        #[command(flatten)]
        how: How,
    },
    /// Import the CronJobs of Kubernetes manifests; they still run as pods
    Kubernetes {
        /// A file with manifests, such as the output of `kubectl get cronjobs -A -o yaml`
        file: PathBuf,
        /// Run the commands of the containers as processes on nodes, not in pods
        #[arg(long)]
        processes: bool,
        /// Run the jobs, or start their pods, from one node with this tag; repeatable (default: any
        /// one node, or with --processes one that matches the nodeSelector of the CronJob)
        #[arg(long, value_name = "KEY=VALUE", value_parser = parse_tag)]
        tag: Vec<String>,
        #[command(flatten)]
        how: How,
    },
    /// Start the jobs that were imported with --paused
    Start,
}

/// The flags that all sources have.
#[derive(Clone, Debug, Args)]
pub(crate) struct How {
    /// Save the jobs; without this flag, only show the result for each job
    #[arg(long)]
    apply: bool,
    /// Save the jobs paused, until `cronclave import start`
    #[arg(long)]
    paused: bool,
    /// Owner of the imported jobs: an import changes only jobs with the same owner (default: the
    /// kind and the place of the source, such as crontab web1:/etc/crontab)
    #[arg(long, value_name = "NAME")]
    owner: Option<String>,
    /// Import jobs although they differ from the source in this; the dry run prints the names.
    /// Repeatable, or with commas
    #[arg(long, value_name = "NAME", value_delimiter = ',')]
    accept: Vec<String>,
}

/// The flags for sources that belong to one machine.
#[derive(Clone, Debug, Args)]
pub(crate) struct Placement {
    /// Time zone of the schedules that name none (default: that of the cluster)
    #[arg(long, visible_alias = "tz", value_name = "ZONE")]
    timezone: Option<String>,
    /// Run the jobs on one node with this tag; repeatable (default: any one node)
    #[arg(long, value_name = "KEY=VALUE", value_parser = parse_tag)]
    tag: Vec<String>,
}

impl Placement {
    /// Returns the machine that the flags describe, and warns if its time zone may be missing.
    fn machine(&self) -> Machine {
        if self.timezone.is_none()
            && let Some(zone) = machine_timezone::of_machine(None)
        {
            complain(&format!("to keep the local times of this machine, add --tz {zone}\n"));
        }
        let name = match self.tag.first().and_then(|tag| tag.split_once('=')) {
            Some((_, value)) => value.to_owned(),
            None => host_name().split('.').next().unwrap_or_default().to_owned(),
        };
        Machine { name, zone: self.timezone.clone(), tags: self.tag.clone() }
    }
}

fn parse_tag(text: &str) -> Result<String, &'static str> {
    let (key, value) = text.split_once('=').ok_or("expected KEY=VALUE, such as host=web1")?;
    Ok(format!("{}={}", key.trim(), value.trim()))
}

/// Returns the jobs that each importer would save for `bytes` with all differences accepted, or its
/// error, without any I/O. For systemd, `bytes` is both the timer and its service. This is the
/// entry for fuzz targets.
#[doc(hidden)]
pub fn read_with_each_importer(bytes: &[u8]) -> Vec<Result<Vec<Value>, String>> {
    let machine = Machine::default();
    let units = ["a@b.timer", "a@.service"].map(|name| (name.to_owned(), Ok(bytes.to_vec())));
    let of = |kind, cron| Origin { cron, ..Origin::of_kind(kind) };
    let units = systemd::Units { files: units.into(), ..systemd::Units::default() };
    let results = [
        dkron::read(bytes, false),
        crontab::read(bytes, "a", &of(Kind::User(None), None), &machine),
        crontab::read(bytes, "a", &of(Kind::User(None), Some(Cron::Busybox)), &machine),
        crontab::read(bytes, "a", &of(Kind::System, Some(Cron::Debian)), &machine),
        crontab::read(bytes, "a", &of(Kind::Anacron, None), &machine),
        systemd::read(&units, &[], None, &machine),
        kubernetes::read(bytes, Way::Pods, &[]),
        kubernetes::read(bytes, Way::Processes, &[]),
    ];
    let jobs = |found: Vec<Found>| {
        let names = found.iter().flat_map(|it| it.differences.names()).map(str::to_owned);
        let source = Source { accepted: Accepted(names.collect()), ..source("a", "a", true, &[]) };
        Plan::new(found, &source, &BTreeMap::new(), None).jobs().cloned().collect()
    };
    results.into_iter().map(|found| found.map(jobs)).collect()
}

/// Runs a subcommand of `cronclave import`.
pub(crate) fn run(command: &ImportCommand, client: &ClusterClient) -> Result<(), ExitError> {
    match command {
        ImportCommand::Dkron { from, shell, how } if Path::new(from).is_dir() => {
            let mut found = Vec::new();
            for file in files::in_directory(Path::new(from), &[".json", ".JSON", ".yml", ".yaml"])?
            {
                let jobs = dkron::read(&files::read(&file, LIST_LEN_MAX)?, *shell);
                found.extend(jobs.map_err(error_in(file.display()))?);
            }
            take(found, source("dkron", &place(Path::new(from), &[]), false, &[]), how, client)
        }
        ImportCommand::Dkron { from, shell, how } => {
            let (bytes, place) = match from.contains("://") {
                true => (files::download_jobs(from)?, without_password(from).to_string()),
                false => (files::read(Path::new(from), LIST_LEN_MAX)?, place(Path::new(from), &[])),
            };
            let found = dkron::read(&bytes, *shell).map_err(error_in(from))?;
            take(found, source("dkron", &place, false, &[]), how, client)
        }
        ImportCommand::Crontab { file, system, user, anacron, cron, placement, how } => {
            let kind = match (user, system, anacron) {
                (Some(_), ..) => Some(Kind::User(user.clone())),
                (None, true, _) => Some(Kind::System),
                (None, false, true) => Some(Kind::Anacron),
                (None, false, false) => None,
            };
            take_crontabs(file, (kind, *cron), placement, how, client)
        }
        ImportCommand::Systemd { directories, timer, user, placement, how } => {
            let is_of_user = |path: &&PathBuf| files::absolute(path).ends_with("systemd/user");
            if let (Some(path), None) = (directories.iter().find(is_of_user), user) {
                let text = format!("{} has units of a user: add --user NAME", path.display());
                return Err(ExitError::Usage(text));
            }
            let (first, units) = (&directories[0], files::units(directories)?);
            let found = systemd::read(&units, timer, user.as_deref(), &placement.machine());
            let place = of_user(place(first, &placement.tag), user.as_deref());
            let mut source = source("systemd", &place, true, systemd::TRAITS);
            source.is_whole = timer.is_empty();
            take(found.map_err(error_in(first.display()))?, source, how, client)
        }
        ImportCommand::Kubernetes { file, processes, tag, how } => {
            let found =
                kubernetes::read(&files::read(file, LIST_LEN_MAX)?, Way::of(*processes), tag);
            let source = source("kubernetes", &place(file, tag), true, kubernetes::TRAITS);
            take(found.map_err(error_in(file.display()))?, source, how, client)
        }
        ImportCommand::Start => start(client),
    }
}

/// Imports a crontab, or a directory of them. `kind` and `cron` are what the flags say.
fn take_crontabs(
    path: &Path,
    (kind, cron): (Option<Kind>, Option<Cron>),
    placement: &Placement,
    how: &How,
    client: &ClusterClient,
) -> Result<(), ExitError> {
    let user = if let Some(Kind::User(user)) = &kind { user.as_deref() } else { None };
    let source_of = |path: &Path| {
        source("crontab", &of_user(place(path, &placement.tag), user), true, crontab::TRAITS)
    };
    let files = if path.is_dir() { crontabs_in(path)? } else { vec![path.to_owned()] };
    let (machine, mut parts, mut is_guessed) = (placement.machine(), Vec::new(), false);
    for file in &files {
        let origin = Origin::of_file(&files::absolute(file), kind.clone(), cron);
        if origin.kind == Kind::System && origin.cron == Some(Cron::Busybox) {
            let text = "the crontabs of busybox have no column for the user: add --user NAME";
            return Err(ExitError::Usage(text.to_owned()));
        }
        is_guessed |= origin.cron.is_none() && origin.kind != Kind::Anacron;
        let stem = user.or_else(|| file.file_stem()?.to_str()).unwrap_or_default();
        let found = files::read(file, TEXT_LEN_MAX).and_then(|bytes| {
            crontab::read(&bytes, stem, &origin, &machine).map_err(error_in(file.display()))
        });
        // Each file is the owner of its jobs, so it can also be imported alone.
        parts.push(match found {
            Ok(found) => (found, source_of(file)),
            Err(error) if file == path => return Err(error),
            Err(error) => {
                let (job, refusal) = (json!({ "name": slug(stem) }), Some(error.to_string()));
                let source = Source { is_whole: false, ..source_of(file) };
                (vec![Found { job, refusal, ..Found::default() }], source)
            }
        });
    }
    if is_guessed {
        complain("reading the file as cronie does; for another cron, add --cron NAME\n");
    }
    let of_deleted_file = |owner: &str| {
        let directory = path.canonicalize().ok()?;
        let (_, rest) = owner.split_once(directory.join("").to_str()?)?;
        let file = directory.join(rest.split(' ').next()?);
        Some(source_of(&file)).filter(|source| source.owner == owner && !file.exists())
    };
    take_all(parts, source_of(path), &of_deleted_file, how, client)
}

/// Returns the crontabs in a directory, without the copies that editors and packages leave.
fn crontabs_in(directory: &Path) -> Result<Vec<PathBuf>, ExitError> {
    let periods = ["cron.hourly", "cron.daily", "cron.weekly", "cron.monthly", "cron.yearly"];
    if periods.iter().any(|name| files::absolute(directory).ends_with(name)) {
        return Err(ExitError::Usage(format!(
            "{} has scripts, not crontabs: import /etc/crontab or /etc/anacrontab, which runs them",
            directory.display()
        )));
    }
    let mut files = files::in_directory(directory, &[""])?;
    let is_copy = |file: &mut PathBuf| {
        let name = file.file_name().unwrap_or_default().to_string_lossy();
        let marks = [".dpkg-", ".ucf-", ".rpmnew", ".rpmorig", ".rpmsave"];
        name.ends_with(['~', '#']) || marks.iter().any(|mark| name.contains(mark))
    };
    for copy in files.extract_if(.., is_copy) {
        complain(&(plain(&format!("skipping the backup file {}", copy.display())) + "\n"));
    }
    Ok(files)
}

/// Returns a function that puts the name of a source before an error in it.
fn error_in(source: impl Display) -> impl Fn(String) -> ExitError {
    move |error| ExitError::Environment(plain(&format!("{source}: {error}")))
}

/// Adds the user to the name of a source, because files of several users may be copied to the same
/// path, one after the other. A file that has the name of its user needs no addition.
fn of_user(place: String, user: Option<&str>) -> String {
    match user {
        Some(user) if !format!("{place} ").contains(&format!("/{user} ")) => {
            format!("{place} of {user}")
        }
        Some(_) | None => place,
    }
}

fn source(kind: &str, place: &str, is_free: bool, traits: &'static [&'static str]) -> Source {
    let owner: String = plain(&format!("{kind} {place}")).chars().take(MANAGER_LEN_MAX).collect();
    let accepted = Accepted::default();
    Source { owner, is_free, traits, is_whole: true, plugins: Plugins::NONE, accepted }
}

/// Names a file on this machine as a source. The tags are a part of it, because crontabs of several
/// machines may be copied to the same path, one after the other.
fn place(file: &Path, tags: &[String]) -> String {
    let host = host_name();
    let path = file.canonicalize().unwrap_or_else(|_| file.to_owned());
    let tags: String = tags.iter().map(|tag| format!(" {tag}")).collect();
    format!("{host}:{}{tags}", path.display())
}

/// Ends the pauses of all imports.
fn start(client: &ClusterClient) -> Result<(), ExitError> {
    let pauses = client.get(&["v1", "pauses"], &[])?;
    let labels = pauses.as_array().into_iter().flatten().filter_map(|it| it["label"].as_str());
    let mut count = 0;
    for label in labels.filter(|label| label.split('=').next() == Some(LABEL)) {
        let query = [("label", label)];
        let path = ["v1", "unpause"];
        client.call(&Method::POST, &path, &query, None, ANSWER_TIMEOUT)?.good()?;
        count += 1;
    }
    say(match count {
        0 => "there are no paused imported jobs\n",
        _ => "the imported jobs are no longer paused\n",
    });
    Ok(())
}

/// Imports the jobs of one source.
fn take(
    found: Vec<Found>,
    source: Source,
    how: &How,
    client: &ClusterClient,
) -> Result<(), ExitError> {
    take_all(vec![(found, source.clone())], source, &|_| None, how, client)
}

/// Imports the parts of `source`. `lost_part` recognizes the owner of one that no longer exists.
fn take_all(
    mut parts: Vec<(Vec<Found>, Source)>,
    mut source: Source,
    lost_part: &dyn Fn(&str) -> Option<Source>,
    how: &How,
    client: &ClusterClient,
) -> Result<(), ExitError> {
    if let Some(owner) = &how.owner {
        check_owner(owner)?.clone_into(&mut source.owner);
        source.is_whole = parts.iter().all(|(_, part)| part.is_whole);
        parts = vec![(parts.into_iter().flat_map(|(found, _)| found).collect(), source.clone())];
    }
    let stored = match stored(client) {
        Ok(stored) => Some(stored),
        // A dry run works without a cluster.
        Err(error) if !how.apply => {
            complain(&format!("cannot compare with the jobs of the cluster: {error}\n\n"));
            None
        }
        Err(error) => return Err(error),
    };
    let has_server = stored.is_some();
    if has_server {
        source.plugins = super::job_definitions::plugins(client)?;
    }
    let stored = stored.unwrap_or_default();
    let owners: BTreeSet<&str> = stored.values().map(owner).collect();
    parts.extend(owners.into_iter().filter_map(lost_part).map(|part| (Vec::new(), part)));
    for (_, part) in &mut parts {
        (part.accepted, part.plugins) = (Accepted(how.accept.clone()), source.plugins.clone());
    }
    // Each import has its own label value, so jobs of earlier imports that were started keep
    // running.
    let label = how.paused.then(|| chrono::Utc::now().format("%Y-%m-%dT%H:%M:%S%.3fZ").to_string());
    let plan = Plan::of_all(parts, stored, label.as_deref());
    let report = report(&plan);
    client.show(&report, || report_text(&report, &source));
    let sum_up = if client.format() == Format::Table { say } else { complain };
    let (left_out, jobs) = (plan.left_out(), plan.jobs().cloned().collect::<Vec<_>>());
    let taken = plan.entries.len() - left_out;
    let open: BTreeSet<&String> = plan.entries.iter().flat_map(|it| &it.unaccepted).collect();
    if open.iter().any(|name| *name == crontab::NO_USER_COLUMN) {
        sum_up(
            "\nthis looks like a system crontab, with a user before each command: add --system\n",
        );
    } else if !open.is_empty() {
        let flag = plain(&differences::flag(&Vec::from_iter(open.into_iter().cloned())));
        sum_up(&format!("\nto accept all differences that the notes name, add {flag}\n"));
    }
    if !how.apply {
        // A viewer can see what would be imported, but gets no plan.
        if has_server && !jobs.is_empty() && client.format() == Format::Table {
            let report = super::job_definitions::preview(client, jobs).unwrap_or_default();
            let plan = crate::apply::plan_of_restore(&report);
            sum_up(&if plan.is_empty() { plan } else { format!("\n{plan}") });
        }
        let taken = counted(taken, "job", "jobs");
        sum_up(&format!("\n{taken} can be imported, {left_out} cannot; to import, add --apply\n"));
        return Ok(());
    }
    let (new, same) = (counted(jobs.len(), "job", "jobs"), taken - jobs.len());
    let mut undo = String::new();
    if !jobs.is_empty() {
        if let Some(label) = &label {
            let label = format!("{LABEL}={label}");
            let query = [("label", label.as_str()), ("reason", "imported with --paused")];
            client.call(&Method::POST, &["v1", "pause"], &query, None, ANSWER_TIMEOUT)?.good()?;
        }
        undo = crate::apply::how_to_undo(&store(client, jobs)?);
    }
    sum_up(&format!("\n{new} imported, {same} unchanged, {left_out} left out{undo}\n"));
    match left_out {
        0 => Ok(()),
        1 => Err(ExitError::Environment("1 job was left out: see its note".to_owned())),
        _ => Err(ExitError::Environment(format!("{left_out} jobs were left out: see their notes"))),
    }
}

/// Returns the result for each entry, as `--json` prints it.
fn report(plan: &Plan) -> Value {
    let entries = plan.entries.iter().map(|entry| {
        let mut notes = entry.notes.clone();
        let result = match &entry.fate {
            Fate::New => "new",
            Fate::Updated => "updated",
            Fate::Same => "unchanged",
            Fate::LeftOut(why) => {
                notes.insert(0, why.clone());
                "left out"
            }
        };
        json!({
            "result": result, "runs": entry.runs, "notes": notes, "accept": entry.unaccepted,
            "job": entry.job,
        })
    });
    json!({ "jobs": entries.collect::<Vec<_>>(), "gone": plan.gone })
}

/// Formats a [`report`] as a table.
fn report_text(report: &Value, source: &Source) -> String {
    fn texts(list: &Value) -> Vec<&str> {
        list.as_array().into_iter().flatten().filter_map(Value::as_str).collect()
    }
    let short = |value: &Value, field| {
        let text = text(value, field);
        let cut =
            text.char_indices().nth(CELL_LEN_MAX).map(|(at, _)| format!("{}...", &text[..at]));
        cut.unwrap_or(text)
    };
    let rows = report["jobs"].as_array().into_iter().flatten().map(|entry| {
        let job = &entry["job"];
        vec![
            short(job, "name"),
            short(job, "schedule"),
            text(entry, "result"),
            short(&job["executor_config"], "su"),
            short(entry, "runs"),
            texts(&entry["notes"]).join("; "),
        ]
    });
    let mut all = table(&["JOB", "SCHEDULE", "RESULT", "USER", "RUNS", "NOTE"], rows);
    for name in texts(&report["gone"]) {
        all.push_str(&format!(
            "{name} was imported earlier from {}, which no longer has it; it runs until you \
             delete it\n",
            source.owner
        ));
    }
    all
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn no_damaged_file_stops_an_importer() {
        let samples = [
            "# a\nA='b'\n1~5 * */2 * 1 me curl x://y \\% %z",
            "7 5 a b",
            "[Timer]\nOnCalendar=Mon *-1~2/1 3:4\nOnUnitActiveSec=1h\n[Service]\n\
             ExecStart=-a '\\x41' ${A} %I",
            r#"[{"name":"a","schedule":"@daily","executor":"shell",
                "executor_config":{"command":"a 2>b"}}]"#,
        ];
        for sample in samples {
            let jobs = read_with_each_importer(sample.as_bytes()).into_iter().flatten().flatten();
            assert!(jobs.count() > 0, "{sample}");
            for (before, after) in (0..sample.len()).map(|at| sample.split_at(at)) {
                for damage in ["", "\u{e9}", "\n", "99999999999"] {
                    read_with_each_importer([before, damage, &after[1..]].concat().as_bytes());
                }
            }
        }
    }
}
