//! Warnings about fields and settings of a job that have no effect: [`of`].

use cronclave_core::executors::{Executor, Named, Quoted};
use cronclave_core::jobs::job::JobSpec;
use cronclave_core::jobs::json::FIELDS;

/// Minimum similarity of an unknown name to a known one, from 0 to 1, for the known one to be
/// suggested.
const LIKENESS_MIN: f64 = 0.75;

/// Number of names that get a warning. Each warning is a header too, and proxies limit their size.
const WARNINGS_MAX: usize = 16;

/// Returns the warnings for the `unknown` fields of a job, and for settings with a value that its
/// executor or a processor does not know.
pub(super) fn of(spec: &JobSpec, unknown: &[String]) -> Vec<String> {
    let fields = unknown.iter().map(|field| {
        format!("unknown field {} is ignored{}", Quoted::new(field), hint(field, &FIELDS))
    });
    let executor = Executor::of(&spec.executor);
    let settings = spec.executor_config.iter();
    let settings = settings.filter(|(key, value)| !executor.knows(key) && !value.is_empty());
    let settings = settings.map(|(key, _)| {
        let known: Vec<&str> = executor.fields().iter().map(|field| field.name).collect();
        setting(key, "executor", executor.name(), &known)
    });
    let processors = spec.rules().processors.iter().filter_map(|Named { name, config }| {
        let known = Named::keys_of(name)?;
        let unknown =
            config.iter().filter(|(key, value)| !known.contains(key) && !value.is_empty());
        Some(unknown.map(move |(key, _)| setting(key, "processor", name, known)))
    });
    let all = fields.chain(settings).chain(processors.flatten());
    let mut warnings: Vec<String> = all.take(WARNINGS_MAX + 1).collect();
    if let Some(last) = warnings.get_mut(WARNINGS_MAX) {
        *last = "further fields or settings are unknown too".to_owned();
    }
    warnings
}

fn setting(key: &str, kind: &str, name: &str, known: &[&str]) -> String {
    let (hint, key) = (hint(key, known), Quoted::new(key));
    format!("unknown setting {key} of the {kind} {name} is kept, but has no effect{hint}")
}

/// Returns the end of a warning, which suggests a similar name if there is one.
fn hint(name: &str, known: &[&str]) -> String {
    let name = name.to_lowercase();
    let rated =
        known.iter().map(|known| (strsim::jaro_winkler(&name, &known.to_lowercase()), known));
    let best = rated.max_by(|a, b| a.0.total_cmp(&b.0));
    let best = best.filter(|(likeness, _)| *likeness >= LIKENESS_MIN);
    best.map(|(_, known)| format!("; did you mean {known}?")).unwrap_or_default()
}
