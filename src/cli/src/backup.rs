//! `cronclave backup` and `restore`: jobs, settings and counters of a cluster in one file.

use std::fs::File;
use std::io::{self, Read, Write};
use std::path::{Path, PathBuf};
use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::task::{Context, Poll};
use std::time::Duration;

use bytes::Bytes;
use chrono::Utc;
use clap::Args;
use cronclave_formats::wording::counted;
use cronclave_jobs::backup::lacks_expelled_agents;
use cronclave_process::exit::ExitError;
use hyper::body::{Body, Frame};
use reqwest::Method;
use serde_json::{Value, json};

use crate::backup_files::{Directory, read_back};
use crate::cluster_client::{ClusterClient, plain, table, text};
use crate::job_definitions::warn;
use crate::output_file::OutputFile;
use crate::terminal::{Goal, Progress};
use crate::{apply, backup_keys};

/// Time limit for the restore of a whole file.
const RESTORE_TIMEOUT: Duration = Duration::from_secs(3_600);

/// Length of the pieces in which a file is sent, in bytes.
const PIECE_LEN: usize = 256 << 10;

/// The start of the last line: of a complete backup, and of one that the server aborted.
const END: &[u8] = b"{\"end\":";
const ERROR: &[u8] = b"{\"error\":";

/// The arguments of `cronclave backup`.
#[derive(Clone, Debug, Args)]
pub(crate) struct BackupArgs {
    /// The file to write; without it, or with -, the backup is printed
    #[arg(default_value = "-", value_name = "FILE")]
    file: PathBuf,
    /// Write a new file into this directory, with the time in its name
    #[arg(long, value_name = "DIR", conflicts_with = "file")]
    dir: Option<PathBuf>,
    /// Number of this cluster's backups that stay in the directory (default: all)
    #[arg(long, value_name = "COUNT", requires = "dir", conflicts_with = "file")]
    #[arg(value_parser = clap::value_parser!(u32).range(1..))]
    keep: Option<u32>,
    /// Include the execution history and the audit log
    #[arg(long)]
    history: bool,
}

/// The arguments of `cronclave restore`.
#[derive(Clone, Debug, Args)]
pub(crate) struct RestoreArgs {
    /// The file to restore: a backup, or a saved list of jobs; - reads standard input
    #[arg(value_name = "FILE")]
    file: PathBuf,
    /// File with the key of the backup's secrets, if the cluster lacks it; repeatable
    #[arg(long, value_name = "FILE")]
    key_file: Vec<PathBuf>,
    /// Only show what would change
    #[arg(long)]
    dry_run: bool,
    /// Number of days for which a dry run compares the runs; 0 for none
    #[arg(long, default_value_t = 30)]
    days: u32,
    /// Restore only this job, with its pause and the calendars that it lacks; repeatable
    #[arg(long, value_name = "NAME")]
    job: Vec<String>,
    /// Run each new job once that was due since the backup, although the old cluster may have run
    /// it
    #[arg(long)]
    catch_up: bool,
    /// Pause the cluster, so that no job starts before `cronclave resume`
    #[arg(long, conflicts_with = "catch_up")]
    paused: bool,
}

/// Writes the backup. An existing file is replaced only by a complete backup.
pub(crate) fn backup(args: &BackupArgs, client: &ClusterClient) -> Result<(), ExitError> {
    if let Some(dir) = &args.dir {
        return into_directory(&Directory(dir), args, client);
    }
    if args.file == Path::new("-") {
        let received = receive(args, client, &mut |chunk| io::stdout().write_all(chunk))?;
        if !received.missing.is_empty() {
            crate::complain(&lacks(&received.missing));
        }
        crate::complain(&backup_keys::needed(&received.last_line));
        return Ok(());
    }
    if args.file.is_dir() {
        let shown = args.file.display();
        return Err(ExitError::Environment(format!(
            "cannot write {shown}: for a directory, use --dir"
        )));
    }
    let fail = |cause| cannot_write(&args.file, &cause);
    let output = OutputFile::create(&args.file).map_err(fail)?;
    let received = receive_into(output.file(), args, client)?;
    let is_file = matches!(output, OutputFile::Replacement(..));
    if is_file {
        read_back(output.file()).map_err(fail)?;
    }
    output.finish().map_err(fail)?;
    received.report(&args.file);
    if is_file {
        // The backups of scripts have to work as ever, also with older servers.
        let _ = record(&received, client);
        client.show(&received.summary(&args.file, 0), String::new);
    }
    Ok(())
}

/// Adds a backup to a directory, and then deletes those that are not to be kept.
fn into_directory(
    dir: &Directory<'_>,
    args: &BackupArgs,
    client: &ClusterClient,
) -> Result<(), ExitError> {
    let fail = |cause| cannot_write(dir.0, &cause);
    let new = dir.begin().map_err(fail)?;
    let received = receive_into(new.as_file(), args, client)?;
    let name = dir.finish(new, Utc::now()).map_err(fail)?;
    received.report(&dir.path_of(&name));
    if let Err(error) = record(&received, client) {
        crate::complain(&format!("warning: status does not count this backup: {error}\n"));
    }
    let show = |deleted| client.show(&received.summary(&dir.path_of(&name), deleted), String::new);
    let Some(keep) = args.keep else {
        show(0);
        return Ok(());
    };
    if lacks_expelled_agents(&received.missing) {
        let text = "older backups stay: --keep needs the role admin for the whole cluster";
        return Err(ExitError::Environment(text.to_owned()));
    }
    let deleted = dir.prune(&name, keep as usize).map_err(|cause| {
        ExitError::Environment(format!(
            "cannot delete older backups in {}: {cause}",
            dir.0.display()
        ))
    })?;
    if deleted > 0 {
        crate::complain(&format!(
            "{} deleted\n",
            counted(deleted, "older backup", "older backups")
        ));
    }
    show(deleted);
    Ok(())
}

fn cannot_write(path: &Path, cause: &io::Error) -> ExitError {
    ExitError::Environment(format!("cannot write {}: {cause}", path.display()))
}

/// Informs the cluster of a backup from which all of it can be restored as it is now.
fn record(received: &Received, client: &ClusterClient) -> Result<(), ExitError> {
    if lacks_expelled_agents(&received.missing) || client.is_stale() {
        let text = "that needs the role admin for the whole cluster, and no --stale";
        return Err(ExitError::Environment(text.to_owned()));
    }
    client.change(&Method::POST, &["v1", "backup", "saved"], None).map(drop)
}

/// A backup that has arrived completely.
struct Received {
    len: usize,
    /// The parts that it does not contain.
    missing: Vec<String>,
    last_line: Vec<u8>,
}

impl Received {
    /// Returns the result for `--json`. `deleted` is the number of older backups that are gone.
    fn summary(&self, path: &Path, deleted: usize) -> Value {
        let file = path.display().to_string();
        json!({ "file": file, "bytes": self.len, "missing": self.missing, "deleted": deleted })
    }

    fn report(&self, path: &Path) {
        let (shown, len, lacks) = (path.display(), self.len, lacks(&self.missing));
        crate::complain(&format!("backup written to {shown} ({len} bytes)\n{lacks}"));
        crate::complain(&backup_keys::needed(&self.last_line));
    }
}

fn receive_into(
    mut file: &File,
    args: &BackupArgs,
    client: &ClusterClient,
) -> Result<Received, ExitError> {
    let progress = Progress::start("receiving", Goal::Unknown);
    receive(args, client, &mut |chunk| {
        progress.done.fetch_add(chunk.len() as u64, Ordering::Relaxed);
        file.write_all(chunk)
    })
}

fn receive(
    args: &BackupArgs,
    client: &ClusterClient,
    write: &mut dyn FnMut(&[u8]) -> io::Result<()>,
) -> Result<Received, ExitError> {
    let query = [("history", if args.history { "true" } else { "false" })];
    let (mut tail, mut len) = (Tail::default(), 0);
    let received = client.receive(&["v1", "backup"], &query, &mut |chunk| {
        tail.take(chunk);
        len += chunk.len();
        write(chunk)
    });
    Ok(Received { len, missing: tail.check(received)?, last_line: tail.0 })
}

fn lacks(missing: &[String]) -> String {
    missing.iter().map(|what| format!("not in the backup: {}\n", plain(what))).collect()
}

/// The last line received so far.
#[derive(Default)]
struct Tail(Vec<u8>);

impl Tail {
    fn take(&mut self, chunk: &[u8]) {
        let text = chunk.strip_suffix(b"\n").unwrap_or(chunk);
        if let Some(end) = text.iter().rposition(|byte| *byte == b'\n') {
            self.0.clear();
            self.0.extend(&text[end + 1..]);
        } else {
            if self.0.ends_with(b"\n") {
                self.0.clear();
            }
            self.0.extend(text);
        }
        if text.len() < chunk.len() {
            self.0.push(b'\n');
        }
    }

    /// Returns what is missing from the backup, according to its last line. Fails if the backup is
    /// not complete. `received` is the result of the transfer.
    fn check(&self, received: Result<(), ExitError>) -> Result<Vec<String>, ExitError> {
        let line: Value = serde_json::from_slice(&self.0).unwrap_or_default();
        if self.0.starts_with(ERROR) {
            let text = format!(
                "the backup is incomplete, because the server aborted it: {}",
                plain(&text(&line, "error"))
            );
            return Err(ExitError::Environment(text));
        }
        received?;
        if !self.0.starts_with(END) {
            return Err(ExitError::Environment(
                "the backup is incomplete, because the connection was interrupted: try again"
                    .to_owned(),
            ));
        }
        let missing = line["end"]["missing"].as_array().into_iter().flatten();
        Ok(missing.filter_map(|what| what.as_str().map(str::to_owned)).collect())
    }
}

/// A file as the body of a request. It is read in pieces, so its length does not matter.
struct FileBody {
    file: Box<dyn Read + Send + Sync>,
    sent: Arc<AtomicU64>,
}

impl Body for FileBody {
    type Data = Bytes;
    type Error = io::Error;

    /// Blocks while it reads, because the command has nothing else to do.
    fn poll_frame(
        mut self: Pin<&mut Self>,
        _: &mut Context<'_>,
    ) -> Poll<Option<io::Result<Frame<Bytes>>>> {
        let mut piece = vec![0; PIECE_LEN];
        let read = loop {
            match self.file.read(&mut piece) {
                Err(error) if error.kind() == io::ErrorKind::Interrupted => {}
                read => break read,
            }
        };
        Poll::Ready(match read {
            Ok(0) => None,
            Ok(len) => {
                self.sent.fetch_add(len as u64, Ordering::Relaxed);
                piece.truncate(len);
                Some(Ok(Frame::data(Bytes::from(piece))))
            }
            Err(error) => Some(Err(error)),
        })
    }
}

fn open_file(path: &Path) -> io::Result<File> {
    let file = File::open(path)?;
    match file.metadata()?.is_dir() {
        true => Err(io::ErrorKind::IsADirectory.into()),
        false => Ok(file),
    }
}

/// Finds a server that accepts the caller and knows the flags. A pipe can be read only once.
fn check_server(args: &RestoreArgs, client: &ClusterClient) -> Result<(), ExitError> {
    client.get(&["v1", "whoami"], &[])?;
    for (is_used, flag, effect, version) in [
        (!args.job.is_empty(), "job", "restore the whole file", "0.5"),
        (args.paused, "paused", "start the jobs", "0.7"),
    ] {
        if is_used && !client.knows_parameter(("post", "/v1/restore"), flag)? {
            return Err(ExitError::Environment(format!(
                "the server would {effect}: --{flag} needs version {version} or later there"
            )));
        }
    }
    Ok(())
}

/// Restores a backup, and prints the jobs that have changed or failed.
pub(crate) fn restore(args: &RestoreArgs, client: &ClusterClient) -> Result<(), ExitError> {
    let shown = args.file.display();
    let fail = |cause: io::Error| ExitError::Environment(format!("cannot read {shown}: {cause}"));
    check_server(args, client)?;
    let client = &backup_keys::client_with_keys(client, &args.key_file)?;
    let size = args.file.metadata().ok().filter(|file| file.is_file());
    let goal = size.map_or(Goal::Unknown, |file| Goal::Bytes(file.len()));
    let progress = Progress::start("restoring", goal);
    let mut open = || {
        let file: Box<dyn Read + Send + Sync> = match args.file == Path::new("-") {
            true => Box::new(io::stdin()),
            false => Box::new(open_file(&args.file).map_err(fail)?),
        };
        Ok(Some(reqwest::Body::wrap(FileBody { file, sent: Arc::clone(&progress.done) })))
    };
    let flag = |is_set: bool| if is_set { "true" } else { "false" };
    let (days, jobs) = (args.days.to_string(), args.job.join(","));
    let mut query = vec![("report", "true"), ("dry_run", flag(args.dry_run)), ("days", &days)];
    query.push(("catch_up", flag(args.catch_up)));
    query.extend(args.paused.then_some(("paused", "true")));
    query.extend((!args.job.is_empty()).then_some(("job", jobs.as_str())));
    let path = ["v1", "restore"];
    let answer = client.send_streamed(&Method::POST, &path, &query, &mut open, RESTORE_TIMEOUT)?;
    drop(progress);
    let report = answer.good()?.body;
    let jobs = report["jobs"].as_array().cloned().unwrap_or_default();
    warn(&jobs);
    let failed = jobs.iter().filter(|job| job["result"] == "failed").count();
    client.show(&report, || {
        let is_listed = |job: &&Value| {
            job["result"] != "same" || job["caught_up"] == true || job["error"].is_string()
        };
        let rows = jobs.iter().filter(is_listed).map(|job| {
            let note = match (job["caught_up"] == true, args.dry_run) {
                (false, _) => "",
                (true, false) => "started now; the old cluster may have run it too",
                (true, true) => "would start now; the old cluster may have run it too",
            };
            vec![text(job, "job"), text(job, "result"), format!("{note}{}", text(job, "error"))]
        });
        let rows: Vec<_> = rows.collect();
        let listed =
            if rows.is_empty() { String::new() } else { table(&["JOB", "RESULT", "NOTE"], rows) };
        let how = if args.dry_run { "can be restored" } else { "restored" };
        let settings = counted(text(&report, "settings"), "setting", "settings");
        let (plan, undo) = (apply::plan_of_restore(&report), apply::how_to_undo(&report));
        let rest = left_out(&report);
        format!(
            "{listed}{plan}{} and {settings} {how}{undo}\n{rest}",
            counted(jobs.len() - failed, "job", "jobs")
        )
    });
    match failed {
        0 => backup_keys::check_secrets(&report),
        _ => Err(ExitError::Environment(format!(
            "{} not restored",
            counted(failed, "job was", "jobs were")
        ))),
    }
}

/// Lists what was not restored.
fn left_out(report: &Value) -> String {
    let mut said = String::new();
    for again in report["set_again"].as_array().into_iter().flatten() {
        let (setting, reason) = (text(again, "setting"), text(again, "reason"));
        said.push_str(&format!("set again manually: {}: {}\n", plain(&setting), plain(&reason)));
    }
    for what in report["missing"].as_array().into_iter().flatten() {
        let what = plain(what.as_str().unwrap_or_default());
        said.push_str(&format!("not in the backup: {what}\n"));
    }
    for what in report["not_restored"].as_array().into_iter().flatten() {
        said.push_str(&format!("not restored: {}\n", plain(what.as_str().unwrap_or_default())));
    }
    for (field, one, many) in [
        ("executions_left_out", "execution", "executions"),
        ("changes_left_out", "audit log entry", "audit log entries"),
    ] {
        if let Some(count @ 1..) = report[field].as_u64() {
            said.push_str(&format!("not restored: {}\n", counted(count, one, many)));
        }
    }
    said
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_backup_that_breaks_off_is_known_wherever_it_is_cut() {
        let whole = "{\"cronclave_backup\":1}\n{\"timezone\":\"UTC\"}\n\
                     {\"end\":{\"lines\":2,\"missing\":[\"a\"]}}\n";
        for len in 1..=whole.len() {
            let mut tail = Tail::default();
            whole.as_bytes().chunks(len).for_each(|chunk| tail.take(chunk));
            assert_eq!(tail.check(Ok(())), Ok(vec!["a".to_owned()]), "chunks of {len} bytes");
        }
        for len in [0, 10, 23, 40, 45] {
            let mut tail = Tail::default();
            tail.take(&whole.as_bytes()[..len]);
            assert!(tail.check(Ok(())).is_err(), "{len} bytes");
        }
        let mut tail = Tail::default();
        tail.take(b"{\"cronclave_backup\":1}\n{\"error\":\"the disk is full\"}\n");
        let lost = Err(ExitError::Environment("reset".to_owned()));
        assert!(tail.check(lost).unwrap_err().to_string().contains("the disk is full"));
    }
}
