//! `cronclave job edit`: changes a job in an editor.

use std::env;
use std::io::Write;
use std::path::PathBuf;
use std::process::Command;

use cronclave_formats::cluster_file::entry_name;
use cronclave_formats::{job_merge, job_source};
use cronclave_process::exit::ExitError;
use reqwest::Method;
use serde_json::{Value, json};

use crate::cluster_client::{ANSWER_TIMEOUT, Answer, ClusterClient, list, plain, text, warn};
use crate::{complain, config_file, say};

/// Maximum length of the edited file, in bytes.
const FILE_LEN_MAX: u64 = 4 << 20;

/// How often an edit is merged and sent if others keep changing the job.
const TRIES_MAX: usize = 5;

const CONFLICT: &str = "somebody else has changed the same lines: keep one version of each, and \
                        delete the markers";

/// A job as it is saved.
struct Saved {
    text: String,
    /// `None` for servers before version 0.8.
    revision: Option<u64>,
    /// Whether the server stores texts, as it does from version 0.7.
    takes_text: bool,
}

impl Saved {
    fn read(client: &ClusterClient, job: &str) -> Result<Self, ExitError> {
        let query = [("job", job), ("sources", "true"), ("revisions", "true")];
        let answer = client.call(&Method::GET, &["v1", "export"], &query, None, ANSWER_TIMEOUT)?;
        // Older servers lack the call. Any other error must not look like a job without comments.
        let file = if answer.status.is_client_error() { Value::Null } else { answer.good()?.body };
        let entry = list(&file["jobs"]).iter().find(|it| it["name"] == job);
        let text = match (file["sources"][job].as_str(), entry) {
            (Some(text), _) => text.trim_start_matches('\u{feff}').to_owned(),
            (None, Some(entry)) => job_source::generated(entry),
            (None, None) => job_source::generated(&client.get(&["v1", "jobs", job], &[])?),
        };
        let (revision, takes_text) = (file["revisions"][job].as_u64(), file["sources"].is_object());
        Ok(Self { text, revision, takes_text })
    }
}

/// Opens the job as YAML in `$VISUAL`, `$EDITOR` or `vi`, and saves the result together with what
/// others have changed meanwhile. If that is not possible, the editor opens again with the reason
/// above the text. Nothing is saved if the file is unchanged.
pub(super) fn run(client: &ClusterClient, job: &str) -> Result<(), ExitError> {
    let client = &client.without_stale();
    let mut base = Saved::read(client, job)?;
    let (mut reason, mut text) = (String::new(), base.text.clone());
    loop {
        let mut edited = edit(&format!("{reason}{text}"))?.replacen(&reason, "", 1);
        if edited == text && job_merge::has_conflict(&text) {
            let text = format!("nothing was changed: {CONFLICT}\n{}", text.trim_end());
            return Err(ExitError::Environment(Vec::from_iter(text.lines().map(plain)).join("\n")));
        }
        if edited == text {
            say(&format!("{job} is unchanged\n"));
            return Ok(());
        }
        let Some(refused) = save(client, job, &mut base, &mut edited)? else {
            say(&format!("{job} is saved\n"));
            return Ok(());
        };
        (reason, text) = (format!("# {}\n", plain(&refused)), edited);
    }
}

/// Merges the changes of others since `base` into `edited`, and saves that. Returns the reason if
/// the user has to change it first.
fn save(
    client: &ClusterClient,
    job: &str,
    base: &mut Saved,
    edited: &mut String,
) -> Result<Option<String>, ExitError> {
    for _ in 0..TRIES_MAX {
        if job_merge::has_conflict(edited) {
            return Ok(Some(CONFLICT.to_owned()));
        }
        let present = match Saved::read(client, job) {
            Ok(present) => present,
            Err(error) => return Ok(Some(error.to_string())),
        };
        let earlier = std::mem::replace(base, present);
        if earlier.text != base.text {
            complain(&format!("somebody else has changed {job}: merging both changes\n"));
            *edited = job_merge::merge(&earlier.text, &base.text, edited);
            continue;
        }
        let (value, warnings) = match read(edited) {
            Ok(read) => read,
            Err(error) => return Ok(Some(error.to_string())),
        };
        let name = entry_name("jobs", &value);
        if !value.is_object() || !["", job].contains(&name.as_str()) {
            return Ok(Some(format!(
                "expected the job {job}; cronclave job rename changes its name"
            )));
        }
        let answer = send(client, job, base, (value, edited))?;
        if answer.body["code"] == "changed" {
            continue;
        }
        if answer.status.is_client_error() {
            return Ok(Some(answer.body["error"].as_str().unwrap_or("rejected").to_owned()));
        }
        let body = answer.good()?.body;
        let of_server = list(&body["warnings"]).iter();
        let of_server =
            of_server.map(|it| it.as_str().map_or_else(|| text(it, "text"), str::to_owned));
        warn(&json!({ "warnings": Vec::from_iter(warnings.into_iter().chain(of_server)) }));
        return Ok(None);
    }
    Ok(Some(format!("others keep changing {job}: try again")))
}

/// Saves a job with its text, unless it has changed since `base`.
fn send(
    client: &ClusterClient,
    job: &str,
    base: &Saved,
    (mut value, text): (Value, &str),
) -> Result<Answer, ExitError> {
    if !base.takes_text {
        return client.call(&Method::PUT, &["v1", "jobs", job], &[], Some(&value), ANSWER_TIMEOUT);
    }
    let mut body = json!({ "sources": { job: text } });
    if entry_name("jobs", &value).is_empty() {
        value["name"] = json!(job);
        body["sources"][job] = json!(format!("name: {job:?}\n{text}"));
    }
    body["jobs"] = json!([value]);
    // As a change by hand, it can give the job another owner.
    body["take_over"] = json!(true);
    if let Some(revision) = base.revision {
        body["revisions"] = json!({ job: revision });
    }
    client.call(&Method::POST, &["v1", "apply"], &[], Some(&body), ANSWER_TIMEOUT)
}

/// Returns the job in a text, with warnings about the text.
fn read(text: &str) -> Result<(Value, Vec<String>), ExitError> {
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
