//! `cronclave job edit`: changes a job in an editor.

use std::env;
use std::io::Write;
use std::path::PathBuf;
use std::process::Command;

use cronclave_formats::job_source;
use cronclave_process::exit::ExitError;
use reqwest::Method;
use serde_json::json;

use crate::cluster_client::{ANSWER_TIMEOUT, Answer, ClusterClient, plain, warn};
use crate::{config_file, say};

/// Maximum length of the edited file, in bytes.
const FILE_LEN_MAX: u64 = 4 << 20;

/// Opens the job as YAML in `$VISUAL`, `$EDITOR` or `vi`, and saves the result. If the server
/// rejects it, the editor opens again with the reason above the text. Nothing is saved if the file
/// is unchanged.
pub(super) fn run(client: &ClusterClient, job: &str) -> Result<(), ExitError> {
    let stored = client.get(&["v1", "jobs", job], &[])?;
    // Servers before version 0.7 have no texts.
    let exported = client.get(&["v1", "export"], &[("job", job), ("sources", "true")]);
    let sources = exported.unwrap_or_default()["sources"].take();
    let source = sources[job].as_str().map(|text| text.trim_start_matches('\u{feff}').to_owned());
    let mut text = source.unwrap_or_else(|| job_source::generated(&stored));
    let mut reason = String::new();
    loop {
        let edited = edit(&format!("{reason}{text}"))?;
        let edited = edited.replacen(&reason, "", 1);
        if edited == text {
            say(&format!("{job} is unchanged\n"));
            return Ok(());
        }
        let value = read(&edited);
        let refused = match value {
            Ok((value, warnings)) => {
                let path = ["v1", "jobs", job];
                let answer = client.call(&Method::PUT, &path, &[], Some(&value), ANSWER_TIMEOUT)?;
                match answer.status.is_client_error() {
                    true => answer.body["error"].as_str().unwrap_or("rejected").to_owned(),
                    false => {
                        warn(&json!({ "warnings": warnings }));
                        warn(&answer.good()?.body);
                        if sources.is_object() {
                            store_source(client, job, &edited);
                        }
                        say(&format!("{job} is saved\n"));
                        return Ok(());
                    }
                }
            }
            Err(error) => error.to_string(),
        };
        (reason, text) = (format!("# {}\n", plain(&refused)), edited);
    }
}

/// Stores the text of a job that was just saved, unless it is the one that would be generated.
fn store_source(client: &ClusterClient, job: &str, text: &str) {
    if read(text).is_ok_and(|(value, _)| job_source::generated(&value) == text) {
        return;
    }
    let body = json!({ "sources": { job: text } });
    let answer = client.call(&Method::POST, &["v1", "apply"], &[], Some(&body), ANSWER_TIMEOUT);
    if let Err(error) = answer.and_then(Answer::good) {
        warn(&json!({ "warnings": [format!("comments and layout were not stored: {error}")] }));
    }
}

/// Returns the job in a text, with warnings about the text.
fn read(text: &str) -> Result<(serde_json::Value, Vec<String>), ExitError> {
    let (file, mut warnings) = (write(text)?, Vec::new());
    Ok((config_file::read_value(file.path(), FILE_LEN_MAX, &mut warnings)?, warnings))
}

fn write(text: &str) -> Result<tempfile::NamedTempFile, ExitError> {
    let made = tempfile::Builder::new().prefix("cronclave-").suffix(".yaml").tempfile();
    let fail = |cause| ExitError::Environment(format!("cannot write a temporary file: {cause}"));
    let mut file = made.map_err(fail)?;
    file.write_all(text.as_bytes()).map_err(fail)?;
    Ok(file)
}

fn edit(text: &str) -> Result<String, ExitError> {
    let file = write(text)?;
    let named = |name: &str| env::var(name).ok().filter(|text| !text.trim().is_empty());
    let editor = named("VISUAL").or_else(|| named("EDITOR")).unwrap_or_else(|| "vi".to_owned());
    // Through a shell, as git and crontab do: the variable may contain arguments.
    let path: PathBuf = file.path().to_owned();
    let status = Command::new("/bin/sh")
        .args(["-c", &format!("{editor} \"$1\""), "editor"])
        .arg(&path)
        .status()
        .map_err(|cause| ExitError::Environment(format!("cannot start {editor}: {cause}")))?;
    if !status.success() {
        let text = format!("nothing was changed: {editor} ended with {status}");
        return Err(ExitError::Environment(text));
    }
    // Read by path, because an editor may have replaced the file.
    std::fs::read_to_string(&path)
        .map_err(|cause| ExitError::Environment(format!("cannot read the edited file: {cause}")))
}
