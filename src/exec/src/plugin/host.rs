//! Starts a plugin for one call, and ends it: [`Host`].

use std::fs::Permissions;
use std::io::PipeReader;
use std::net::SocketAddr;
use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use cronclave_formats::secret_mask::Mask;
use cronclave_jobs::executors::plugins::PluginKind;
use cronclave_jobs::executors::{Quoted, ShellSettings};
use cronclave_schedule::id::ExecutionId;
use tokio::io::{AsyncBufReadExt, AsyncReadExt, BufReader};
use tokio::net::unix::pipe::Receiver;
use tokio::sync::oneshot;
use tokio::time::timeout;

use super::dirs::PluginDirs;
use crate::ending::Ended;
use crate::grace::KILL_GRACE;
use crate::process::{Machine, PluginProcess};
use crate::secrets::Known;
use crate::{Allowed, Task, cancelled};

/// The public value by which a plugin knows that it was started as one.
const COOKIE: &str = "b29a76488b6f3ca7955c5f769b50641f0fcd88748d8cedecda313d516320ca19";

/// Time limit for a plugin to print its address, as in Dkron.
const START_TIMEOUT: Duration = Duration::from_secs(60);

/// Longer lines of a plugin are read in pieces of this many bytes.
const LINE_LEN_MAX: u64 = 4_096;

/// Number of bytes that are kept of what a plugin printed last: room for the trace of a panic.
const LOG_LEN_MAX: usize = 16 << 10;

/// The data that a node needs to start plugins.
#[derive(Debug)]
pub(crate) struct Host {
    pub(crate) dirs: PluginDirs,
    /// Name of the node.
    pub(crate) node: String,
    pub(crate) allowed: Allowed,
    pub(crate) machine: Arc<Machine>,
}

/// A plugin that waits for calls.
pub(super) struct Running {
    /// Its address, with the scheme `unix` or `http`.
    pub(super) url: String,
    /// A private directory for sockets.
    pub(super) dir: PathBuf,
    execution: ExecutionId,
    secrets: Known,
}

/// A call that a plugin has not answered.
pub(super) struct Failure {
    pub(super) reason: String,
    /// The last lines that the plugin has printed.
    pub(super) log: String,
    /// The end of its processes.
    pub(super) ended: Ended,
}

impl From<String> for Failure {
    fn from(reason: String) -> Self {
        Self { reason, log: String::new(), ended: Ended::Verified }
    }
}

impl Running {
    /// Returns a function that logs the pieces of an output stream of the plugin.
    pub(super) fn logger(&self) -> impl FnMut(&[u8]) + use<> {
        let (execution, mut mask) = (self.execution, self.secrets.mask());
        move |bytes| {
            for line in String::from_utf8_lossy(&mask.pass(bytes)).lines() {
                tracing::info!(%execution, ?line, "output of a plugin");
            }
        }
    }
}

impl Host {
    /// Starts a plugin, and makes a `call` that ends with the request to exit. The process has
    /// ended when this returns.
    pub(super) async fn call<T, F: Future<Output = Result<T, String>>>(
        &self,
        kind: PluginKind,
        name: &str,
        task: &Task,
        mut killed: oneshot::Receiver<String>,
        call: impl FnOnce(Running) -> F,
    ) -> Result<T, Failure> {
        let program = self.find(kind, name)?;
        let private = Permissions::from_mode(0o700);
        let dir = tempfile::Builder::new().prefix("cronclave-").permissions(private).tempdir();
        let dir = dir.map_err(|error| format!("no directory for the plugin in TMPDIR: {error}"))?;
        let settings = settings(&program, dir.path());
        let (mut process, output) =
            PluginProcess::start(&self.machine, task, settings, &mut killed).await?;
        let (execution, (sender, handshake)) = (task.spec.execution, oneshot::channel());
        let mut reader = tokio::spawn(read(output, execution, task.secrets.mask(), sender));
        let mut talk = Box::pin(async {
            let line = timeout(START_TIMEOUT, handshake).await.ok().and_then(Result::ok);
            let line = line.ok_or(format!("it printed no address within {START_TIMEOUT:?}"))?;
            let (url, dir) = (url_in(&line, kind)?, dir.path().to_owned());
            call(Running { url, dir, execution, secrets: task.secrets.clone() }).await
        });
        let answer = tokio::select! {
            biased;
            answer = &mut talk => answer,
            reason = cancelled(&mut killed) => {
                let ended = process.end().await;
                reader.abort();
                return Err(Failure { ended, ..reason.into() });
            }
            // The answer may still be on its way.
            status = process.exit() => timeout(KILL_GRACE, &mut talk).await.unwrap_or(Err(status)),
        };
        drop(talk);
        let status = timeout(KILL_GRACE, process.exit()).await;
        let ended = match answer.is_ok() && status.is_ok() {
            true => process.end_rest().await,
            false => process.end().await,
        };
        let reason = match (answer, status) {
            (Ok(answer), _) => {
                reader.abort();
                return Ok(answer);
            }
            (Err(_), Ok(status)) => format!("the plugin {name} ended without an answer: {status}"),
            (Err(error), Err(_)) => format!("the plugin {name} failed: {error}"),
        };
        let log = timeout(KILL_GRACE, &mut reader).await.ok().and_then(Result::ok);
        reader.abort();
        Err(Failure { reason, log: log.unwrap_or_default(), ended })
    }

    /// Returns the program of a plugin, if this node has it and allows it.
    pub(crate) fn find(&self, kind: PluginKind, name: &str) -> Result<PathBuf, String> {
        let program = self.dirs.find(kind, name).ok_or_else(|| {
            let (kind, name, dirs) = (kind.as_str(), Quoted::new(name), &self.dirs.0);
            format!("unknown {kind} {name}: this node has no such plugin in {dirs:?}")
        })?;
        self.allowed.check_plugin(name).map(|()| program)
    }
}

fn settings(program: &Path, sockets: &Path) -> ShellSettings {
    let sockets = sockets.to_string_lossy();
    let variables = [
        ("DKRON_PLUGIN_MAGIC_COOKIE", COOKIE),
        ("PLUGIN_PROTOCOL_VERSIONS", "1"),
        ("PLUGIN_UNIX_SOCKET_DIR", &sockets),
        ("PLUGIN_MIN_PORT", "10000"),
        ("PLUGIN_MAX_PORT", "25000"),
    ];
    let variables = variables.map(|(name, value)| (name.to_owned(), value.to_owned()));
    ShellSettings::of_program(program.to_string_lossy().into_owned(), variables.into())
}

/// Reads all that a plugin prints, and sends the line with its address to `handshake`. Returns the
/// last of the other lines.
async fn read(
    output: PipeReader,
    execution: ExecutionId,
    mut mask: Mask,
    handshake: oneshot::Sender<String>,
) -> String {
    let Ok(output) = Receiver::from_owned_fd(output.into()) else { return String::new() };
    let (mut output, mut handshake) = (BufReader::new(output), Some(handshake));
    let (mut bytes, mut log) = (Vec::new(), Vec::new());
    while (&mut output).take(LINE_LEN_MAX).read_until(b'\n', &mut bytes).await.unwrap_or(0) > 0 {
        let line = String::from_utf8_lossy(&bytes);
        let is_address = matches!(line.split('|').nth(2), Some("unix" | "tcp"));
        if let Some(handshake) = handshake.take_if(|_| is_address) {
            // It fails only if the call was given up.
            let _ = handshake.send(line.trim().to_owned());
            log.clear();
        } else {
            let shown = mask.pass(&bytes);
            tracing::debug!(%execution, line = ?String::from_utf8_lossy(&shown), "log of a plugin");
            log.extend_from_slice(&shown);
            log.drain(..log.len().saturating_sub(LOG_LEN_MAX));
        }
        bytes.clear();
    }
    log.extend(mask.rest());
    String::from_utf8_lossy(&log).into_owned()
}

/// Returns the address in a line such as `1|1|unix|/tmp/plugin1|grpc|`. The numbers are the
/// versions of go-plugin's protocol and of Dkron's.
fn url_in(line: &str, kind: PluginKind) -> Result<String, String> {
    let wrong = |right: &str| Err(format!("it printed {}, expected {right}", Quoted::new(line)));
    let parts: Vec<&str> = line.split('|').collect();
    let (network, address, rest) = match &parts[..] {
        // Standard error shares the pipe, and its last line may not have ended.
        [core, "1", network, address, rest @ ..] if core.ends_with('1') => (network, address, rest),
        _ => return wrong("version 1 of the protocol"),
    };
    let protocol = match kind {
        PluginKind::Executor => "grpc",
        PluginKind::Processor => "netrpc",
    };
    if rest.first().copied().unwrap_or("netrpc") != protocol {
        return wrong(&format!("the protocol {protocol}"));
    }
    // The settings of a job can have secrets, and the connection is not encrypted.
    let is_local =
        address.strip_prefix("localhost:").is_some_and(|port| port.parse::<u16>().is_ok())
            || address.parse::<SocketAddr>().is_ok_and(|address| address.ip().is_loopback());
    match *network {
        "unix" => Ok(format!("unix://{address}")),
        "tcp" if is_local => Ok(format!("http://{address}")),
        _ => wrong("a Unix socket or a loopback address"),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_handshake_names_a_local_address_and_the_right_protocol() {
        let url = |line| url_in(line, PluginKind::Executor);
        assert_eq!(url("starting...1|1|unix|/tmp/p|grpc|").unwrap(), "unix:///tmp/p");
        assert_eq!(url("1|1|tcp|[::1]:12|grpc").unwrap(), "http://[::1]:12");
        assert_eq!(url("1|1|tcp|localhost:12|grpc").unwrap(), "http://localhost:12");
        assert!(url("1|1|tcp|192.0.2.1:12|grpc").unwrap_err().ends_with("loopback address"));
        assert!(url("1|2|unix|/tmp/p|grpc").unwrap_err().contains("version 1"));
        assert!(url("1|1|unix|/tmp/p").unwrap_err().ends_with("protocol grpc"));
        assert!(url_in("1|1|unix|/tmp/p", PluginKind::Processor).is_ok());
    }
}
