//! `cronclave key`: rotates the key of the cluster, and shows its keys and certificates.

use std::fs::File;
use std::io::Read as _;
use std::path::{Path, PathBuf};
use std::thread::sleep;
use std::time::{Duration, Instant};

use clap::Subcommand;
use cronclave_base::codec::text_encoding;
use cronclave_net::trust::parse_key;
use cronclave_process::exit::ExitError;
use cronclave_schedule::values;
use reqwest::Method;
use serde_json::{Value, json};

use crate::cluster_client::{ClusterClient, list, plain, rows, table, text};
use crate::complain;

/// Pause between two questions about the progress.
const POLL_EVERY: Duration = Duration::from_millis(400);

/// The most nodes that a message names.
const NAMES_MAX: usize = 10;

/// The most bytes that are read of a file with a key.
const FILE_LEN_MAX: u64 = 1_024;

/// The subcommands of `cronclave key`.
#[derive(Clone, Debug, Subcommand)]
pub(crate) enum KeyCommand {
    /// Change the key of the cluster while it runs, or follow the rotation in progress
    ///
    /// The nodes get a new certificate authority and new keys for gossip and secrets. The cluster
    /// continues if this command ends. Join tokens for servers and those of cronclave init end.
    Rotate {
        /// File with the new key from cronclave keygen; needed if servers have the setting encrypt
        #[arg(long, value_name = "FILE")]
        key_file: Option<PathBuf>,
        /// Exit with 1 if the rotation has not ended after this time
        #[arg(long, value_name = "DURATION", default_value = "2m")]
        wait: String,
    },
    /// Show the keys, which backups need them, the certificates of agents, and a rotation
    Status,
}

/// Runs a subcommand of `cronclave key`.
pub(crate) fn run(command: &KeyCommand, client: &ClusterClient) -> Result<(), ExitError> {
    let KeyCommand::Rotate { key_file, wait } = command else {
        let keys = client.get(&["v1", "keys"], &[])?;
        client.show(&keys, || status(&keys));
        return Ok(());
    };
    let patience = values::duration_with_unit(wait).map_err(|_| {
        ExitError::Usage(format!("--wait {wait:?} is not valid: expected a duration such as 5m"))
    })?;
    let body = json!({ "key": key_file.as_deref().map(read_key).transpose()? });
    let mut keys = client.change(&Method::POST, &["v1", "keys", "rotate"], Some(&body));
    let (begun, mut shown) = (Instant::now(), String::new());
    let keys = loop {
        let news = match keys {
            Ok(keys) if keys["rotation"].is_null() => break keys,
            Ok(keys) => progress(&keys),
            Err(error) if shown.is_empty() => return Err(error),
            Err(error) => format!("the progress is not known: {error}\n"),
        };
        if news != shown {
            complain(&news);
            shown = news;
        }
        if begun.elapsed() >= patience {
            return Err(ExitError::Environment(format!(
                "the rotation has not ended after {wait}. It continues by itself: see cronclave \
                 key status"
            )));
        }
        sleep(POLL_EVERY);
        keys = client.get(&["v1", "keys"], &[]);
    };
    client.show(&keys, || result(&keys, key_file.is_some()));
    Ok(())
}

/// Reads the argument of `--key-file`.
pub(super) fn read_key(path: &Path) -> Result<String, ExitError> {
    let wrong = |cause| ExitError::Usage(format!("--key-file {}: {cause}", path.display()));
    let mut bytes = Vec::new();
    let read = File::open(path).and_then(|it| it.take(FILE_LEN_MAX).read_to_end(&mut bytes));
    read.map_err(|error| wrong(error.to_string()))?;
    let key = String::from_utf8_lossy(&text_encoding::plain(&bytes)).into_owned();
    parse_key(&key).map(|_| key).map_err(|right| wrong(format!("expected {right}")))
}

fn progress(keys: &Value) -> String {
    let waits = list(&keys["waiting_for"]);
    let step = match keys["rotation"].as_str() {
        None => return String::new(),
        Some("accept") => "Step 1 of 3: all nodes accept the new key",
        Some(_) if !waits.is_empty() => "Step 2 of 3: all nodes use the new key",
        Some(_) => "Step 3 of 3: the secrets get the new key, and the old one is retired",
    };
    let waits = waits.iter().map(|it| format!("{} {}", text(it, "node"), text(it, "reason")));
    format!("{step}\n{}", some_lines(waits.collect()))
}

fn some_lines(mut lines: Vec<String>) -> String {
    if lines.len() > NAMES_MAX {
        let more = lines.split_off(NAMES_MAX).len();
        lines.push(format!("and {more} more"));
    }
    lines.iter().map(|line| format!("  {}\n", plain(line))).collect()
}

fn result(keys: &Value, is_own_key: bool) -> String {
    let [.., old, new] = list(&keys["keys"]) else { return status(keys) };
    let [old_id, retired, file] = ["id", "retired", "file"].map(|field| text(old, field));
    let mut all = format!(
        "Key {} is in use, and key {old_id} is retired.\n\
         Backups from before {retired} need the old key, and later ones the new key.\n\
         Each server has both in its data directory: {file} and trust/secret. Keep copies.\n",
        text(new, "id")
    );
    if is_own_key {
        all += "Wherever encrypt is set, change it to the new key. That needs no restart.\n";
    }
    let absent = list(&keys["certificates"]).iter().filter(|it| it["key"] != new["id"]);
    let absent = some_lines(absent.map(|it| text(it, "node")).collect());
    if !absent.is_empty() {
        all += "These agents are away, and get the new keys when they return:\n";
    }
    all + &absent
}

fn status(keys: &Value) -> String {
    let all = rows(&keys["keys"], &["id", "status", "used_from", "retired", "file"]);
    let mut parts = vec![table(&["KEY", "STATUS", "FOR BACKUPS FROM", "UNTIL", "FILE"], all)];
    let agents = rows(&keys["certificates"], &["node", "team", "key", "join_token", "expires"]);
    if !agents.is_empty() {
        parts.push(table(&["AGENT", "TEAM", "KEY", "JOIN TOKEN", "EXPIRES"], agents));
    }
    parts.extend(Some(progress(keys)).filter(|it| !it.is_empty()));
    parts.join("\n")
}
