//! Copies the output of an execution to the targets that its job names as processors: [`Sinks`].
//!
//! **Invariants**
//! - No execution waits for a sink, fails because of one, or ends later. Output that a sink does
//!   not accept in time is missing there, and the log says how much.

use std::fmt;
use std::fs::{self, File, OpenOptions};
use std::io::Write as _;
use std::os::unix::fs::OpenOptionsExt;
use std::os::unix::net::UnixDatagram;
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex};

use bytes::Bytes;
use cronclave_base::collections::string_map::StringMap;
use cronclave_formats::wording::counted;
use cronclave_handle::counters::RUNS;
use cronclave_jobs::executors::{Named, Processor, secret_refs};
use cronclave_net::outbound::Clients;
use cronclave_net::tls::ClientFiles;
use cronclave_schedule::id::ExecutionId;
use cronclave_scheduler::dispatch::launch::LaunchSpec;
use nix::unistd::gethostname;
use tokio::sync::mpsc;
use tokio::task::spawn_blocking;

use self::elasticsearch::Elasticsearch;
use self::fluent::Fluent;
use self::lines::{About, Lines};
use self::remote::Taker;
use super::Task;
use super::output_writers::OutputWriter;

mod elasticsearch;
mod fluent;
mod lines;
mod remote;

/// Number of pieces of an output that can wait for a sink.
const PIECES_MAX: usize = 64;

/// Default port of Fluentd and Fluent Bit.
const FLUENT_PORT: u16 = 24_224;

/// Syslog priority: facility `cron`, severity `info`.
const PRIORITY: u8 = 9 * 8 + 6;

/// All sinks of one execution.
#[derive(Debug, Default)]
pub(super) struct Sinks {
    /// Channels to the sinks. They are closed at the end of the output.
    all: Mutex<Vec<mpsc::Sender<Bytes>>>,
    /// Text for the execution history in the place of the output, if the output is stored in the
    /// sinks only.
    marker: Option<String>,
    lost: AtomicU64,
    execution: Option<ExecutionId>,
}

impl Sinks {
    /// Starts the sinks that a job names. An invalid one was rejected when the job was saved, or
    /// comes from a later version: the execution runs without it.
    pub(super) fn open(Task { spec, secrets, .. }: &Task, clients: &Arc<Clients>) -> Self {
        let (mut all, mut places) = (Vec::new(), Vec::new());
        let mut forwards = true;
        for named in spec.processors.iter().filter(|named| !named.is_plugin()) {
            let fill = |(key, text): (&str, &str)| {
                (key.to_owned(), secret_refs::fill(text, |name| secrets.get(name)))
            };
            let config: StringMap = named.config.iter().map(fill).collect();
            let filled = Named { name: named.name.clone(), config }.read();
            // The reason quotes the value, which may be a secret.
            let hide = |_| {
                named
                    .read()
                    .err()
                    .unwrap_or("the value of a secret is not valid for this setting".into())
            };
            let (processor, forward) = match filled.map_err(hide) {
                Ok(read) => read,
                Err(reason) => {
                    let execution = spec.execution;
                    RUNS.untaken.add(1);
                    tracing::warn!(
                        %execution,
                        reason,
                        "a processor did not get the output of an execution"
                    );
                    continue;
                }
            };
            let (pieces, taken) = mpsc::channel(PIECES_MAX);
            places.push(match &processor {
                Processor::Log => "the log of the agent".to_owned(),
                Processor::Files(dir) => path_of(dir, spec.execution).display().to_string(),
                Processor::Syslog(_) => "syslog".to_owned(),
                Processor::Elasticsearch { index, .. } => format!("Elasticsearch, index {index}"),
                Processor::Fluent { .. } => "Fluent".to_owned(),
            });
            let host = gethostname().unwrap_or_default().to_string_lossy().into_owned();
            let about = About { spec: spec.clone(), host, _writer: OutputWriter::new() };
            start(processor, about, clients, taken);
            all.push(pieces);
            forwards &= forward;
        }
        // A plugin gets the output from the result, and decides what the history keeps.
        forwards |= spec.processors.iter().any(Named::is_plugin);
        let marker = (!forwards).then(|| format!("The output is in {}\n", places.join(", ")));
        let (all, lost, execution) = (Mutex::new(all), AtomicU64::new(0), Some(spec.execution));
        Self { all, marker, lost, execution }
    }

    /// Returns whether the execution history keeps the output too.
    pub(super) fn forward(&self) -> bool {
        self.marker.is_none()
    }

    /// Sends the next bytes to all sinks.
    pub(super) fn push(&self, bytes: &[u8]) {
        let all = self.all.lock().expect("no holder of this lock panics");
        if all.is_empty() || bytes.is_empty() {
            return;
        }
        let bytes = Bytes::copy_from_slice(bytes);
        for sink in &*all {
            if sink.try_send(bytes.clone()).is_err() {
                self.lost.fetch_add(bytes.len() as u64, Ordering::Relaxed);
            }
        }
    }

    /// Ends all sinks. Returns the text for the execution history in the place of the output, if
    /// there is one.
    pub(super) fn end(&self) -> Option<String> {
        self.all.lock().expect("no holder of this lock panics").clear();
        let lost = self.lost.swap(0, Ordering::Relaxed);
        if let (Some(execution), 1..) = (self.execution, lost) {
            RUNS.untaken.add(1);
            tracing::warn!(
                %execution,
                bytes = lost,
                "a processor was too slow, and part of the output was dropped"
            );
        }
        let marker = self.marker.as_deref()?;
        Some(match lost {
            0 => marker.to_owned(),
            _ => format!("{marker}{lost} bytes are missing there: a processor was too slow\n"),
        })
    }
}

fn path_of(dir: &Path, execution: ExecutionId) -> PathBuf {
    dir.join(format!("{execution}.log"))
}

/// Processes an output to its end: in a task, or in a thread if the target can block.
fn start(
    processor: Processor,
    about: About,
    clients: &Arc<Clients>,
    pieces: mpsc::Receiver<Bytes>,
) {
    let variable = |name: &str| std::env::var(name).ok().filter(|text| !text.trim().is_empty());
    match processor {
        Processor::Log => drop(spawn_blocking(move || {
            let LaunchSpec { job, execution, .. } = about.spec();
            each_line(pieces, |line| {
                let line = String::from_utf8_lossy(line);
                tracing::info!(%job, %execution, ?line, "output");
            });
        })),
        Processor::Files(dir) => drop(spawn_blocking(move || copy(&dir, about.spec(), pieces))),
        Processor::Syslog(path) => {
            drop(spawn_blocking(move || syslog(&path, about.spec(), pieces)))
        }
        Processor::Elasticsearch { urls, index } => {
            let clients = Arc::clone(clients);
            tokio::spawn(async move {
                match clients.get(ClientFiles::default()).await {
                    Ok(client) => {
                        let taker = Taker::Elasticsearch(Elasticsearch { client, urls, index });
                        remote::drain(about, taker, pieces).await;
                    }
                    Err(reason) => fail(&about.spec, &reason),
                }
            });
        }
        Processor::Fluent { host, port, tag } => {
            let port = port.or_else(|| variable("FLUENTBIT_PORT")?.trim().parse().ok());
            let fluent = Fluent {
                host: host
                    .or_else(|| variable("FLUENTBIT_HOST"))
                    .unwrap_or_else(|| "localhost".to_owned()),
                port: port.unwrap_or(FLUENT_PORT),
                tag: tag
                    .or_else(|| variable("FLUENTBIT_TAG"))
                    .unwrap_or_else(|| "dkron".to_owned()),
                stream: None,
            };
            tokio::spawn(remote::drain(about, Taker::Fluent(fluent), pieces));
        }
    }
}

fn fail(spec: &LaunchSpec, what: &dyn fmt::Display) {
    RUNS.untaken.add(1);
    tracing::warn!(
        execution = %spec.execution,
        %what,
        "a processor did not get the output of an execution"
    );
}

fn each_line(mut pieces: mpsc::Receiver<Bytes>, mut each: impl FnMut(&[u8])) {
    let mut lines = Lines::default();
    while let Some(bytes) = pieces.blocking_recv() {
        lines.push(&bytes, &mut each);
    }
    lines.end(each);
}

fn copy(dir: &Path, spec: &LaunchSpec, mut pieces: mpsc::Receiver<Bytes>) {
    let mut file = match create(dir, spec.execution) {
        Ok(file) => file,
        Err(error) => return fail(spec, &format!("{}: {error}", dir.display())),
    };
    while let Some(bytes) = pieces.blocking_recv() {
        if let Err(error) = file.write_all(&bytes) {
            return fail(spec, &error);
        }
    }
}

fn syslog(path: &Path, spec: &LaunchSpec, pieces: mpsc::Receiver<Bytes>) {
    let socket = match UnixDatagram::unbound() {
        Ok(socket) => socket,
        Err(error) => return fail(spec, &error),
    };
    let (mut lost, mut reason) = (0_u64, None);
    let LaunchSpec { job, execution, .. } = spec;
    each_line(pieces, |line| {
        let line = String::from_utf8_lossy(line).replace(char::is_control, " ");
        let text = format!("<{PRIORITY}>cronclave[{execution}]: {job}: {line}");
        // Sent by path, since a syslog daemon that was restarted has another socket.
        if let Err(error) = socket.send_to(text.as_bytes(), path) {
            (lost, reason) = (lost + 1, Some(error));
        }
    });
    if let Some(reason) = reason {
        fail(
            spec,
            &format!("{}: {reason}, {} dropped", path.display(), counted(lost, "line", "lines")),
        );
    }
}

fn create(dir: &Path, execution: ExecutionId) -> std::io::Result<File> {
    fs::create_dir_all(dir)?;
    // An existing file is not ours, and a link may lead anywhere.
    let mut options = OpenOptions::new();
    options.write(true).create_new(true).mode(0o640).open(path_of(dir, execution))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn history_says_how_much_a_slow_processor_has_dropped() {
        for (pieces, lines) in [(PIECES_MAX, 1), (PIECES_MAX + 2, 2)] {
            let (sink, _unread) = mpsc::channel(PIECES_MAX);
            let marker = Some("The output is in syslog\n".to_owned());
            let sinks = Sinks { all: Mutex::new(vec![sink]), marker, ..Sinks::default() };
            (0..pieces).for_each(|_| sinks.push(b"abc"));
            let text = sinks.end().unwrap();
            assert_eq!(text.lines().count(), lines);
            assert_eq!(text.contains("\n6 bytes are missing"), lines == 2, "{text}");
        }
    }
}
