//! `cronclave job test`: walks through the workflow in a file, without a cluster.

use std::path::PathBuf;

use clap::Args;
use cronclave_jobs::executors::plugins::Plugins;
use cronclave_jobs::model::job::JobSpec;
use cronclave_jobs::model::run_values::{Datum, Values};
use cronclave_jobs::model::workflow_run::{StepStatus, WorkflowRun};
use cronclave_jobs::model::workflow_walk::{Script, walk};
use cronclave_jobs::model::{json, valid};
use cronclave_process::exit::ExitError;
use serde_json::{Value, json};

use super::files::Files;
use crate::cluster_client::{ClusterClient, table};
use crate::terminal::printable;

/// The arguments of `cronclave job test`.
#[derive(Args, Clone, Debug)]
pub(crate) struct TrialArgs {
    /// A file or folder with the job; - is standard input
    path: PathBuf,
    /// The job, if the file has several with steps
    #[arg(long, value_name = "NAME")]
    job: Option<String>,
    /// A step that fails, or one of its items; repeatable
    #[arg(long, value_name = "STEP[:ITEM]")]
    fail: Vec<String>,
    /// A result that a step gives; a list is JSON; repeatable
    #[arg(long, value_name = "STEP.NAME=VALUE")]
    result: Vec<String>,
    /// The value of a parameter; repeatable
    #[arg(long, short, value_name = "NAME=VALUE")]
    param: Vec<String>,
    /// Cancel the run while this step is active
    #[arg(long, value_name = "STEP")]
    cancel_in: Option<String>,
    /// Let the run reach its timeout while this step is active
    #[arg(long, value_name = "STEP")]
    timeout_in: Option<String>,
    /// How a step has to end: succeeded, failed, left_out (skipped) or blocked (upstream failed).
    /// Without a step, how the run has to end: succeeded, failed or cancelled; repeatable
    #[arg(long, value_name = "[STEP=]OUTCOME")]
    expect: Vec<String>,
}

/// Runs `cronclave job test`. `client` only prints.
pub(crate) fn run(args: &TrialArgs, client: &ClusterClient) -> Result<(), ExitError> {
    let spec = workflow(&Files::read(std::slice::from_ref(&args.path))?, args.job.as_deref())?;
    let failure = |text: &String| match text.split_once(':') {
        Some((step, item)) => (step.to_owned(), Some(item.to_owned())),
        None => (text.clone(), None),
    };
    let mut script = Script::default();
    script.failures = args.fail.iter().map(failure).collect();
    (script.params, script.results) =
        (pairs("param", &args.param)?, pairs("result", &args.result)?);
    script.cancel_in.clone_from(&args.cancel_in);
    script.timeout_in.clone_from(&args.timeout_in);
    let run = walk(&spec, &script).map_err(ExitError::Usage)?;
    let unmet = args.expect.iter().map(|text| unmet(&run, text));
    let unmet: Vec<Option<String>> = unmet.collect::<Result<_, _>>().map_err(ExitError::Usage)?;
    let mut steps: Vec<_> = run.iter().collect();
    steps.sort_by_key(|(_, progress)| (progress.began_at, progress.ended_at));
    let rows = steps.iter().map(|(step, progress)| {
        let link = step.link().filter(|_| progress.reason.is_empty()).map(|it| it.describe());
        let note = link.unwrap_or_else(|| printable(&progress.reason));
        vec![step.name.clone(), progress.status.as_str().to_owned(), note]
    });
    let rows: Vec<Vec<String>> = rows.collect();
    let shown =
        rows.iter().map(|row| json!({ "step": row[0], "status": row[1], "reason": row[2] }));
    let answer = json!({ "outcome": outcome(&run), "steps": shown.collect::<Value>() });
    client.show(&answer, || {
        let steps = table(&["STEP", "STATUS", "NOTE"], rows.iter().cloned());
        format!("{}: {}\n{steps}", spec.name, outcome(&run))
    });
    match unmet.into_iter().flatten().collect::<Vec<_>>().join("; ") {
        none if none.is_empty() => Ok(()),
        text => Err(ExitError::Environment(text)),
    }
}

/// Returns the job with this name, or the only one with steps.
fn workflow(files: &Files, name: Option<&str>) -> Result<JobSpec, ExitError> {
    let mut found = Vec::new();
    for ((section, own), place) in &files.entries {
        let job = files.value(place);
        let has_steps = || {
            job.as_object().into_iter().flatten().any(|(key, _)| key.eq_ignore_ascii_case("steps"))
        };
        if *section == "jobs" && name.map_or_else(has_steps, |name| name == own) {
            let text = job.to_string();
            let read = json::parse_job_with_plugins(
                text.as_bytes(),
                &Plugins::Any,
                &valid::check_new_without_zones,
            );
            let wrong = |error: json::SpecError| {
                let text = error.to_string();
                ExitError::Environment(format!("{}: {text}", files.position_in(place, &text)))
            };
            found.push(read.map_err(wrong)?.0);
        }
    }
    let names: Vec<String> = found.iter().map(|spec| spec.name.to_string()).collect();
    match (found.pop(), found.is_empty(), name) {
        (Some(spec), true, _) => Ok(spec),
        (Some(_), false, _) => {
            Err(ExitError::Usage(format!("choose one of {} with --job", names.join(", "))))
        }
        (None, _, Some(name)) => Err(ExitError::Usage(format!("the file has no job {name:?}"))),
        (None, _, None) => Err(ExitError::Usage("the file has no job with steps".to_owned())),
    }
}

fn pairs(flag: &str, texts: &[String]) -> Result<Values, ExitError> {
    let pair = |text: &String| match text.split_once('=') {
        Some((name, value)) => Ok((name.to_owned(), Datum::from(value))),
        None => Err(ExitError::Usage(format!("--{flag} {text:?} has no value: write NAME=VALUE"))),
    };
    texts.iter().map(pair).collect()
}

fn outcome(run: &WorkflowRun) -> &'static str {
    run.failure().map_or("succeeded", |(kind, _)| kind.as_str())
}

/// Returns how an expectation is not met, or `None` if it is.
fn unmet(run: &WorkflowRun, text: &str) -> Result<Option<String>, String> {
    use StepStatus::{Blocked, Failed, LeftOut, Succeeded};
    let (subject, wanted, found, known) = match text.split_once('=') {
        None => ("the run", text, outcome(run), vec!["succeeded", "failed", "cancelled"]),
        Some((name, wanted)) => {
            let found = run.steps[run.definition.find(name)?].status.as_str();
            (
                name,
                wanted,
                found,
                [Succeeded, Failed, LeftOut, Blocked].map(StepStatus::as_str).to_vec(),
            )
        }
    };
    let wanted = wanted.trim().to_ascii_lowercase().replace(['-', ' '], "_");
    if !known.contains(&wanted.as_str()) {
        return Err(format!(
            "--expect {text:?} is not valid: expected one of {}",
            known.join(", ")
        ));
    }
    Ok((wanted != found).then(|| format!("{subject} is {found}, not {wanted}")))
}
