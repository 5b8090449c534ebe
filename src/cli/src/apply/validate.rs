//! `cronclave validate`: checks the jobs in files without a cluster.

use std::path::PathBuf;

use clap::Args;
use cronclave_formats::cluster_file::RENAMED_FROM;
use cronclave_formats::job_warnings;
use cronclave_formats::wording::counted;
use cronclave_jobs::executors::plugins::Plugins;
use cronclave_jobs::model::json::{SpecError, parse_written_job, time_warnings};
use cronclave_jobs::model::valid;
use cronclave_process::exit::ExitError;
use serde_json::Value;

use super::files::Files;
use crate::cluster_client::{plain, text};
use crate::{complain, say};

/// The arguments of `cronclave validate`.
#[derive(Clone, Debug, Args)]
#[command(after_help = "cronclave apply --dry-run also checks parents, secrets and settings.")]
pub(crate) struct ValidateArgs {
    /// Files and folders; - is standard input
    #[arg(required = true, value_name = "PATH")]
    paths: Vec<PathBuf>,
    /// Exit with 1 for warnings too
    #[arg(long)]
    strict: bool,
}

/// Prints all errors and warnings with their files and lines.
pub(super) fn run(args: &ValidateArgs) -> Result<(), ExitError> {
    let files = Files::read(&args.paths)?;
    if files.entries.is_empty() {
        return Err(ExitError::Environment("the files contain no jobs".to_owned()));
    }
    let of_text = |it: Value| ("warning", text(&it, "position"), text(&it, "text"));
    let mut remarks = Vec::from_iter(files.warnings().map(of_text));
    let jobs = Vec::from_iter(files.entries.iter().filter(|((section, _), _)| *section == "jobs"));
    for ((_, name), place) in &jobs {
        let (level, texts) = match warnings(files.value(place).clone()) {
            Ok(texts) => ("warning", texts),
            Err(SpecError::Payload(text) | SpecError::Invalid(text)) => ("error", vec![text]),
        };
        let remark =
            |it: &String| (level, files.position_in(place, it), format!("job {name}: {it}"));
        remarks.extend(texts.iter().map(remark));
    }
    for (level, position, text) in &remarks {
        complain(&(plain(&format!("{level}: {position}: {text}")) + "\n"));
    }
    let errors = remarks.iter().filter(|(level, ..)| *level == "error").count();
    let mut summary = format!(
        "{} checked: {}, {}",
        counted(jobs.len(), "job", "jobs"),
        counted(errors, "error", "errors"),
        counted(remarks.len() - errors, "warning", "warnings"),
    );
    if let others @ 1.. = files.entries.len() - jobs.len() {
        let others = counted(others, "setting needs", "settings need");
        summary += &format!("; {others} cronclave apply --dry-run");
    }
    if errors > 0 || (args.strict && !remarks.is_empty()) {
        return Err(ExitError::Environment(summary));
    }
    say(&(summary + "\n"));
    Ok(())
}

fn warnings(mut job: Value) -> Result<Vec<String>, SpecError> {
    if let Some(fields) = job.as_object_mut() {
        fields.retain(|key, _| !key.eq_ignore_ascii_case(RENAMED_FROM));
    }
    let text = job.to_string();
    let (spec, written) = parse_written_job(text.as_bytes(), &Plugins::Any, &valid::check_new)?;
    let mut all = job_warnings::of_parsed(&spec, &written);
    all.extend(job_warnings::of_nodes(&spec, &written, |_| None));
    all.extend(time_warnings(&job));
    all.extend(job_warnings::repeated_key(text.as_bytes()));
    // Only a cluster can tell a plugin from a misspelt executor.
    let unknown = valid::check_executor(&spec).err();
    all.extend(unknown.map(|why| why.replace("no node has the plugin", "it needs the plugin")));
    Ok(all)
}
