//! Validation of jobs, for every way to save one: the API, the command line, a restore.
//!
//! Everything that can be checked without the node that runs the job is checked here, with the code
//! that will use it later. So no job is saved only to fail each time it is due.

use std::collections::BTreeMap;

use crate::collections::string_map::StringMap;
use crate::executors::plugins::{PluginKind, Plugins};
use crate::executors::references::{self, Kinds, RunFact, Subject};
use crate::executors::{Executor, Exposure, Quoted, SettingsError};
use crate::model::job::JobSpec;
use crate::model::options::steps::{STEPS, Step};
use crate::model::trusted_values::TrustedValues;
use crate::schedule::{Schedule, ScheduleError, Zones, format_go_duration};

/// Checks a job before it is saved. The error is a message for users, without a full stop.
///
/// # Errors
/// If the job could never run, or would not run as it says.
pub fn check(spec: &JobSpec) -> Result<(), String> {
    check_executor(spec)?;
    check_schedule(spec)
}

/// Checks that executor and processors are built in and can use the job's settings. [`check`]
/// includes this.
///
/// # Errors
/// If one of them is unknown, or cannot use the settings.
pub fn check_executor(spec: &JobSpec) -> Result<(), String> {
    check_with_plugins(spec, &Plugins::NONE)
}

/// As [`check_executor`], for a cluster with these plugins. Settings that have no meaning are
/// allowed, because clients of Dkron keep their own data there.
///
/// # Errors
/// As [`check_executor`].
pub fn check_with_plugins(spec: &JobSpec, plugins: &Plugins) -> Result<(), String> {
    let rules = spec.rules();
    let is_by_hand =
        || Schedule::parse_form(&spec.schedule, &spec.name).is_ok_and(|it| it.is_manual());
    if let Some((name, _)) = rules.params.iter().find(|(_, param)| param.default.is_none())
        && (spec.is_child() || !is_by_hand())
    {
        return Err(format!(
            "parameter {name}: it needs a default, unless the schedule is @manually"
        ));
    }
    if rules.depends_on_past && (spec.is_child() || is_by_hand()) {
        return Err("depends_on_past needs a schedule, and no parents".to_owned());
    }
    if rules.steps.links().any(|it| it.is_to_own_run(&spec.name)) {
        return Err("a step cannot run its own job, or wait for its own run".to_owned());
    }
    if let Some(hook) = &rules.hook {
        hook.check(&rules.params).map_err(|why| format!("hook: {why}"))?;
    }
    check_fixed_options(spec, spec.reference_kinds())?;
    if !spec.is_workflow() {
        if spec.executor == STEPS
            && !matches!(plugins, Plugins::Only(_) if plugins.has(PluginKind::Executor, STEPS))
        {
            return Err("the executor steps needs the field steps".to_owned());
        }
        check_references(spec)?;
        check_settings(spec, plugins, spec.reference_kinds())?;
        return check_defaults(spec, spec);
    }
    if spec.executor != STEPS || !spec.executor_config.is_empty() || rules.at_once.is_some() {
        return Err("a job with steps has the executor steps: give executor, executor_config and \
                    at_once to its steps"
            .to_owned());
    }
    if rules.sticky {
        return Err("a job with steps cannot be sticky: use prefer, or same_node_as".to_owned());
    }
    rules.steps.check(&rules.params, &spec.inherited(), &spec.metadata)?;
    rules.steps.all().iter().try_for_each(|step| {
        let job = spec.of_step(step);
        let checked = check_fixed_options(&job, Kinds::ALL).and_then(|()| match step.approval() {
            Some(_) => check_fixed("an approval", &step.executor_config, Kinds::ALL),
            None if step.link().is_some() => Ok(()),
            None => check_settings(&job, plugins, Kinds::ALL),
        });
        let checked = checked.and_then(|()| check_defaults(spec, &job));
        checked.map_err(|why| format!("step {}: {why}", step.name))
    })
}

/// Checks that the tags and the processors have no references.
fn check_fixed_options(spec: &JobSpec, kinds: Kinds) -> Result<(), String> {
    check_fixed("tags", &spec.tags, kinds)?;
    check_fixed("prefer", &spec.rules().prefer, kinds)?;
    spec.rules().processors.iter().try_for_each(|it| check_fixed("processors", &it.config, kinds))
}

/// Checks that settings into which nothing is inserted have no references.
fn check_fixed(place: &str, settings: &StringMap, kinds: Kinds) -> Result<(), String> {
    settings.iter().try_for_each(|(key, text)| {
        let found = references::valid(key, kinds).chain(references::valid(text, kinds)).next();
        found.map_or(Ok(()), |found| {
            Err(format!("{key}: {} cannot be in {place}: write a fixed value", found.text))
        })
    })
}

/// Checks that the references of a job without steps name something.
fn check_references(spec: &JobSpec) -> Result<(), String> {
    let texts = spec.executor_config.iter().map(|(_, text)| text);
    texts.flat_map(|text| references::all(text, spec.reference_kinds())).try_for_each(
        |(_, found)| match found?.subject {
            Subject::Param(name) => spec.rules().params.get(&name).map(drop),
            Subject::Run(RunFact::Item) => Err("${run:item} needs a step with for_each".to_owned()),
            Subject::Run(_) | Subject::Result { .. } => Ok(()),
        },
    )
}

/// Checks the dates and the image of `task`, which is `job` or one of its steps, with the defaults
/// of the parameters.
fn check_defaults(job: &JobSpec, task: &JobSpec) -> Result<(), String> {
    let (kinds, config) = (job.reference_kinds(), &task.executor_config);
    let example = |found: &references::Reference<'_>| {
        let param = if let Subject::Param(name) = &found.subject {
            job.rules().params.get(name).ok()
        } else {
            None
        };
        // A step can have a condition against an empty default.
        let default =
            param.and_then(|it| Some(it.default.as_ref()?.text())).filter(|it| !it.is_empty());
        let text = default.unwrap_or_else(|| match found.subject {
            Subject::Run(RunFact::Time | RunFact::PreviousTime) => "2026-12-24T02:30:00Z".into(),
            Subject::Run(_) | Subject::Param(_) | Subject::Result { .. } => "2026-12-24".into(),
        });
        match found.has_date_filters() {
            true => found.filtered(&text, &Zones::built_in().get_or_utc("UTC")),
            false => Ok(text),
        }
    };
    let all = config.iter().flat_map(|(_, text)| references::valid(text, kinds));
    all.filter(references::Reference::has_date_filters)
        .try_for_each(|it| example(&it).map(drop))?;
    let Some(image) = config.get("image") else { return Ok(()) };
    Executor::of(&task.executor).image_with(image, kinds, |it| example(it).ok()).map(drop)
}

/// Checks the executor and the processors of a job without steps, or of one step.
fn check_settings(spec: &JobSpec, plugins: &Plugins, kinds: Kinds) -> Result<(), String> {
    let no_plugin = |kind: PluginKind, name: &str, error: String| match kind.file(name) {
        Some(file) => format!("{error}; no node has the plugin {file}"),
        None => error,
    };
    for processor in &spec.rules().processors {
        let (kind, name) = (PluginKind::Processor, &processor.name);
        match processor.read() {
            Err(error) if !processor.is_plugin() => return Err(error),
            Err(error) if !plugins.has(kind, name) => return Err(no_plugin(kind, name, error)),
            Ok(_) | Err(_) => {}
        }
    }
    match spec.executor.parse::<Executor>() {
        Err(error) if !plugins.has(PluginKind::Executor, &spec.executor) => {
            Err(no_plugin(PluginKind::Executor, &spec.executor, error.to_string()))
        }
        Ok(_) | Err(_) => check_config(spec, spec, kinds),
    }
}

/// Checks the executor settings of `run`, which is `job` with the settings of one run.
///
/// # Errors
/// If the executor cannot use the settings, or does not know one that only the run has.
pub fn check_run(job: &JobSpec, run: &JobSpec) -> Result<(), String> {
    if job.is_workflow() {
        return Err("a job with steps has no settings to replace: use parameters".to_owned());
    }
    check_references(run)?;
    let refusal = |it: &JobSpec| in_inner_script(&it.executor, &it.executor_config, job, None);
    if let Some(why) = refusal(run).filter(|why| refusal(job).as_ref() != Some(why)) {
        return Err(why);
    }
    check_config(job, run, job.reference_kinds())
}

/// As [`check_run`], for a job or a step whose references of these `kinds` name something.
fn check_config(job: &JobSpec, run: &JobSpec, kinds: Kinds) -> Result<(), String> {
    check_lease(run)?;
    let executor = Executor::of(&job.executor);
    let mut config = BTreeMap::from(&run.executor_config);
    let (mut unknown, mut ignored) = (None, BTreeMap::new());
    for (key, _) in job.executor_config.iter().filter(|(key, _)| !executor.knows(key)) {
        ignored.extend(config.remove_entry(key));
        unknown.get_or_insert(key);
    }
    executor.check_references(&config, kinds)?;
    for text in config.values_mut() {
        *text = references::shortened(text, kinds);
    }
    executor.check(&config).map_err(|error| {
        // A missing setting may be there under a misspelt name.
        let is_missing = matches!(error, SettingsError::NoCommand | SettingsError::Missing(_));
        match unknown.filter(|_| is_missing) {
            Some(key) => format!("{error}, but the unknown key {}", Quoted::new(key)),
            None => error.to_string(),
        }
    })?;
    executor.check_references(&ignored, kinds)
}

/// Checks that the grace period leaves half of the lease for its renewal.
fn check_lease(task: &JobSpec) -> Result<(), String> {
    match task.rules().lease.zip(task.kill_grace()) {
        Some((lease, grace)) if grace > lease / 2 => {
            let [lease, needed, grace] = [lease, grace * 2, grace].map(format_go_duration);
            Err(format!(
                "the lease of {lease} is too short for a kill_grace of {grace}: set lease to at \
                 least {needed}, or shorten kill_grace"
            ))
        }
        Some(_) | None => Ok(()),
    }
}

/// Checks that schedule and time zone are valid. [`check`] includes this.
///
/// # Errors
/// If one of them is not valid.
pub fn check_schedule(spec: &JobSpec) -> Result<(), String> {
    check_schedule_in(spec, Zones::built_in())
}

/// As [`check_schedule`], with the time zones of a cluster.
///
/// # Errors
/// As [`check_schedule`].
pub fn check_schedule_in(spec: &JobSpec, zones: &Zones) -> Result<(), String> {
    // Whether a schedule is valid does not depend on the default time zone.
    check_parsed(spec, || {
        Schedule::parse_in(&spec.schedule, &spec.timezone, (zones, ""), &spec.name)
    })
}

/// As [`check_new`], but accepts every name of a time zone.
///
/// # Errors
/// If the schedule is not valid, or the job is ambiguous.
pub fn check_new_without_zones(spec: &JobSpec) -> Result<(), String> {
    check_parsed(spec, || Schedule::parse_form(&spec.schedule, &spec.name))?;
    ambiguity(spec).map_or(Ok(()), Err)
}

fn check_parsed(
    spec: &JobSpec,
    parse: impl FnOnce() -> Result<Schedule, ScheduleError>,
) -> Result<(), String> {
    // A job with parents needs no schedule. If it has one, this is not used now, but may be later.
    if spec.is_child() && spec.schedule.trim().is_empty() {
        return Ok(());
    }
    parse().map(drop).map_err(|error| format!("can't parse job schedule: {error}"))
}

/// Checks a job that a user has just written: as [`check_schedule`], and for an [`ambiguity`].
///
/// # Errors
/// If schedule or time zone are not valid, or the job is ambiguous.
pub fn check_new(spec: &JobSpec) -> Result<(), String> {
    check_schedule(spec)?;
    ambiguity(spec).map_or(Ok(()), Err)
}

/// Returns how a job runs differently from what it seems to say, if it does. Earlier versions and
/// Dkron accept such jobs, so a backup with them is restored.
pub fn ambiguity(spec: &JobSpec) -> Option<String> {
    let of_env = |executor: &str, config: &StringMap| {
        let env = references::shortened(config.get("env")?, spec.reference_kinds());
        Executor::of(executor).env_ambiguity(&env)
    };
    let of_settings = |executor: &str, config: &StringMap, step| {
        of_env(executor, config).or_else(|| in_inner_script(executor, config, spec, step))
    };
    let in_job = || of_settings(&spec.executor, &spec.executor_config, None);
    let in_steps = || {
        spec.rules().steps.all().iter().find_map(|step| {
            let why = of_settings(&step.executor, &step.executor_config, Some(step))?;
            Some(format!("step {}: {why}", step.name))
        })
    };
    Schedule::ambiguity(&spec.schedule, &spec.name).or_else(in_job).or_else(in_steps)
}

/// Returns the error for a reference that is written in the script of an inner shell.
fn in_inner_script(
    executor: &str,
    config: &StringMap,
    job: &JobSpec,
    step: Option<&Step>,
) -> Option<String> {
    let (executor, kinds) = (Executor::of(executor), job.reference_kinds());
    references::valid(config.get(executor.command_key())?, kinds).next()?;
    let (all, trusted) = (executor.exposures(&config.into(), kinds), TrustedValues::of(job, step));
    let why = all.iter().filter(|it| !trusted.contains(&it.source)).find_map(Exposure::refusal)?;
    Some(format!("{}: {why}", executor.command_key()))
}
