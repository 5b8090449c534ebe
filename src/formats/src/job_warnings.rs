//! Warnings about parts of a job that have no effect, or another than it seems: [`of`].

use cronclave_jobs::executors::{Executor, Named, Quoted};
use cronclave_jobs::model::field_advice;
use cronclave_jobs::model::job::{Concurrency, JobSpec};
use cronclave_jobs::model::json::{FIELDS, WrittenJob, normalize};
use cronclave_jobs::model::node_tags::node_count;
use cronclave_jobs::model::options::JobOption;
use cronclave_schedule::Schedule;
use serde_json::Value;

use crate::{json, yaml};

mod leases;
mod unused;
mod values;

/// Minimum similarity of an unknown name to a known one, from 0 to 1, for the known one to be
/// suggested.
const LIKENESS_MIN: f64 = 0.75;

/// Number of names that get a warning. Each warning is a header too, and proxies limit their size.
const WARNINGS_MAX: usize = 16;

/// Number of characters of a lost key that are shown.
const NAME_LEN_MAX: usize = 64;

/// Returns the warnings for the schedule and the command of a job, for its `unknown` fields, and
/// for settings with a value that its executor or a processor does not know. Steps get the same.
pub fn of(spec: &JobSpec, unknown: &[String]) -> Vec<String> {
    let executor = Executor::of(&spec.executor);
    let fields = unknown.iter().map(|field| {
        let hint = if executor.fields().iter().any(|it| it.name.eq_ignore_ascii_case(field)) {
            "; it belongs in executor_config".to_owned()
        } else if let Some(advice) = field_advice::for_name(field) {
            format!("; {advice}")
        } else {
            let synonyms = JobOption::SYNONYMS.map(|(other, _)| other);
            hint(
                field,
                &[&FIELDS[..], &JobOption::SHORT_SETTINGS, &synonyms, &["nodes", "user"]].concat(),
            )
        };
        format!("unknown field {} is ignored{hint}", Quoted::new(field))
    });
    // A job with parents does not run by its schedule.
    let schedule = (!spec.is_child()).then(|| Schedule::warnings(&spec.schedule, &spec.name));
    let misread = executor.warnings(&spec.executor_config).into_iter();
    let misread = misread
        .chain(values::of(spec, spec, None))
        .chain(values::of_hook(spec))
        .chain(values::of_items(spec));
    let misread = misread.chain(schedule.into_iter().flatten());
    let defined = spec.rules().steps.all().iter().filter(|step| step.needs_node());
    let steps = steps_of(spec).zip(defined).flat_map(|((prefix, step), defined)| {
        let mut all = Executor::of(&step.executor).warnings(&step.executor_config);
        all.extend(values::of(spec, &step, Some(defined)));
        all.extend(of_settings(&step));
        // Those that it inherits have their warnings once, with the job.
        let has_own = step.rules().processors != spec.rules().processors;
        all.extend(of_processors(&step).filter(|_| has_own));
        all.into_iter().map(move |text| format!("{prefix}{text}"))
    });
    let all =
        misread.chain(fields).chain(of_settings(spec)).chain(of_processors(spec)).chain(steps);
    let all = all.chain(leases::of(spec));
    let mut warnings: Vec<String> = all.chain(unused::of(spec)).take(WARNINGS_MAX + 1).collect();
    if let Some(last) = warnings.get_mut(WARNINGS_MAX) {
        *last = "there are further warnings".to_owned();
    }
    warnings
}

/// As [`of`], for a job that was read from a text.
pub fn of_parsed(spec: &JobSpec, written: &WrittenJob) -> Vec<String> {
    let mut all = of(spec, written.unknown_fields());
    all.extend(written.ignored_values());
    all
}

/// Returns the warnings about the nodes of a job, which depend on how it is `written`. `count`
/// returns the number of nodes that match a job or a step, if that is known.
pub fn of_nodes(
    spec: &JobSpec,
    written: &WrittenJob,
    count: impl Fn(&JobSpec) -> Option<usize>,
) -> Vec<String> {
    let mut all = Vec::new();
    let has_count = node_count(&spec.tags).is_some();
    if written.has_alias("max_parallel") && spec.concurrency == Concurrency::Allow && !has_count {
        let text = "max_parallel limits the nodes of one run, and runs can still overlap: add \
                    concurrency: forbid or queue, or write at_once";
        all.push(text.to_owned());
    }
    let unasked = |task: &JobSpec, step: Option<usize>| {
        // An export has `nodes: all` as the role that every node has.
        let is_asked = written.sets_nodes(step)
            || task.tags.get("role") == Some("cronclave")
            || node_count(&task.tags).is_some()
            || task.rules().at_once.is_some();
        if is_asked {
            return None;
        }
        let nodes = match count(task) {
            Some(0 | 1) => return None,
            Some(count) => format!("all {count}"),
            None => "all".to_owned(),
        };
        Some(format!(
            "each run starts on {nodes} matching nodes: for one of them, write nodes: 1 (--nodes \
             1); if all are meant, nodes: all"
        ))
    };
    if !spec.is_workflow() {
        all.extend(unasked(spec, None));
    }
    let steps = spec.rules().steps.all().iter().enumerate();
    let mut steps = steps.filter(|(_, step)| step.needs_node() && step.same_node_as.is_none());
    all.extend(steps.find_map(|(at, step)| {
        Some(format!("step {}: {}", step.name, unasked(&spec.of_step(step), Some(at))?))
    }));
    all
}

/// Returns each step that runs on a node as a job of its own, with the start of its warnings.
pub fn steps_of(spec: &JobSpec) -> impl Iterator<Item = (String, JobSpec)> {
    let steps = spec.rules().steps.all().iter().filter(|step| step.needs_node());
    steps.map(|step| (format!("step {}: ", step.name), spec.of_step(step)))
}

fn of_settings(spec: &JobSpec) -> impl Iterator<Item = String> {
    let executor = Executor::of(&spec.executor);
    let settings = spec.executor_config.iter();
    let settings = settings.filter(move |(key, value)| !executor.knows(key) && !value.is_empty());
    settings.map(move |(key, _)| {
        let known: Vec<&str> = executor.fields().iter().map(|field| field.name).collect();
        setting(key, "executor", executor.name(), &known)
    })
}

fn of_processors(spec: &JobSpec) -> impl Iterator<Item = String> {
    let processors = spec.rules().processors.iter().filter_map(|Named { name, config }| {
        let known = Named::keys_of(name)?;
        let unknown =
            config.iter().filter(|(key, value)| !known.contains(key) && !value.is_empty());
        Some(unknown.map(move |(key, _)| setting(key, "processor", name, known)))
    });
    processors.flatten()
}

/// Returns the warning for the first key that comes twice in a text.
pub fn repeated_key(json: &[u8]) -> Option<String> {
    json::repeated_key(json).map(|fault| fault.text)
}

/// Returns the warnings for values that YAML cuts off or joins.
pub fn of_yaml(text: &[u8]) -> Vec<String> {
    let warnings = yaml::warnings(str::from_utf8(text).unwrap_or_default());
    warnings.iter().map(|fault| format!("line {fault}")).collect()
}

/// Returns the warning for a `PATCH` whose `body` lacks parts of the job as it was `written`.
pub fn of_patch(written: &Value, body: &Value) -> Option<String> {
    let mut body = body.clone();
    normalize(&mut body);
    let given = |key: &str| {
        let is_it = |name: &str| {
            name.eq_ignore_ascii_case(key)
                || matches!((key, name), ("parents", "parent_job") | ("calendars", "calendar"))
        };
        body.as_object()?.iter().find(|(name, _)| is_it(name)).map(|(_, value)| value)
    };
    let mut lost = Vec::new();
    for (key, before) in written.as_object()?.iter().filter(|(key, _)| *key != "name") {
        let Some(after) = given(key) else {
            lost.push(key.clone());
            continue;
        };
        let inner = before.as_object().into_iter().flat_map(|fields| fields.keys());
        let inner = inner.filter(|name| after.is_object() && after.get(name).is_none());
        lost.extend(inner.map(|name| format!("{key}.{name:.NAME_LEN_MAX$}")));
    }
    lost.sort();
    lost.truncate(WARNINGS_MAX);
    let text = "PATCH replaces the whole job, as in Dkron, so it has lost";
    (!lost.is_empty()).then(|| format!("{text} {}", lost.join(", ")))
}

fn setting(key: &str, kind: &str, name: &str, known: &[&str]) -> String {
    let (hint, key) = (hint(key, known), Quoted::new(key));
    format!("unknown setting {key} of the {kind} {name} is kept, but has no effect{hint}")
}

/// Returns the end of a warning, which suggests a similar name if there is one.
pub fn hint(name: &str, known: &[&str]) -> String {
    let name = name.to_lowercase();
    let rated =
        known.iter().map(|known| (strsim::jaro_winkler(&name, &known.to_lowercase()), known));
    let best = rated.max_by(|a, b| a.0.total_cmp(&b.0));
    let best = best.filter(|(likeness, _)| *likeness >= LIKENESS_MIN);
    best.map(|(_, known)| format!("; did you mean {known}?")).unwrap_or_default()
}
