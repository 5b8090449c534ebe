//! Warnings about the way in which a job uses the values of its runs: [`of`].

use cronclave_jobs::executors::references::{self, Kinds};
use cronclave_jobs::executors::{Executor, Exposure, Quoted, secret_refs};
use cronclave_jobs::model::job::JobSpec;
use cronclave_jobs::model::options::parameters::{Param, ParamType};
use cronclave_jobs::model::options::steps::{Elements, Step};
use cronclave_jobs::model::trusted_values::TrustedValues;

/// The kinds of references, each with its spelling.
const KINDS: [(&str, &str); 4] = [
    ("param", "${param:NAME}"),
    ("result", "${result:STEP.NAME}"),
    ("run", "${run:NAME} with time, date, previous_time, previous_date, id or item"),
    ("secret", "${secret:NAME}"),
];

/// Number of bytes in which the end of a misspelt reference is searched.
const SEARCHED_LEN: usize = 200;

/// Returns the warnings for the settings of `part`, which is `job` or its `step`.
pub(super) fn of(job: &JobSpec, part: &JobSpec, step: Option<&Step>) -> Vec<String> {
    let (params, kinds) = (&job.rules().params, job.reference_kinds());
    let exposures = Executor::of(&part.executor).exposures(&(&part.executor_config).into(), kinds);
    let trusted = TrustedValues::of(job, step);
    let may_fail = |exposure: &&Exposure| {
        !trusted.contains(&exposure.source)
            && exposure
                .param()
                .is_none_or(|name| params.get(&name).is_ok_and(|it| !is_always_plain(it)))
    };
    let mut all = Vec::from_iter(exposures.iter().filter(may_fail).filter_map(Exposure::warning));
    for (_, text) in part.executor_config.iter() {
        all.extend(misspelt(text, kinds));
        all.extend(references::variables(text).find_map(|variable| {
            let name = variable.strip_prefix("CRONCLAVE_PARAM_")?;
            let why = match params.get(&name.to_ascii_lowercase()) {
                Ok(_) if name == name.to_ascii_uppercase() => return None,
                Ok(_) => "write it in upper case".to_owned(),
                Err(why) => why,
            };
            Some(format!("the variable {} is not set: {why}", Quoted::new(variable)))
        }));
    }
    all
}

/// Returns a warning for each parameter that a hook can set to any text.
pub(super) fn of_hook(job: &JobSpec) -> impl Iterator<Item = String> {
    let rules = job.rules();
    let is_open = |(name, param): &(&String, &Param)| {
        rules.hook.as_ref().is_some_and(|hook| hook.sets(name))
            && matches!(param.kind, ParamType::Text | ParamType::List)
            && param.of.is_empty()
            && param.pattern.is_empty()
    };
    rules.params.iter().filter(is_open).map(|(name, _)| {
        format!("parameter {name}: the hook can set it to any text: give it a pattern or choices")
    })
}

/// Returns a warning for each step with a JSON fraction in its `for_each`.
pub(super) fn of_items(job: &JobSpec) -> impl Iterator<Item = String> {
    job.rules().steps.all().iter().filter_map(|step| {
        let Some(Elements::Written(items)) = &step.for_each else { return None };
        let item = items.iter().find(|item| item.value().is_f64())?.json();
        let name = &step.name;
        Some(format!("step {name}: {item} in for_each may have lost digits: put it in quotes"))
    })
}

/// Returns whether the declaration of a parameter allows only characters that mean nothing to a
/// shell. Only simple patterns such as `[a-z0-9.-]+` are recognized.
fn is_always_plain(param: &Param) -> bool {
    if !matches!(param.kind, ParamType::Text | ParamType::Choice) {
        return param.kind != ParamType::List;
    }
    if !param.of.is_empty() {
        return param.of.iter().all(|it| it.chars().all(Exposure::is_plain));
    }
    let classes = [r"\d", r"\w", r"\.", r"\-"].iter();
    let pattern = classes.fold(param.pattern.clone(), |text, class| text.replace(class, "0"));
    let mut is_in_class = false;
    let is_plain = |c: char| match (c, is_in_class) {
        ('[', false) | (']', true) => {
            is_in_class = !is_in_class;
            true
        }
        ('.', false) => false,
        _ => Exposure::is_plain(c) || (!is_in_class && "^$()|{}*?".contains(c)),
    };
    !pattern.is_empty() && pattern.chars().all(is_plain)
}

/// Returns a warning for the first text that looks like a reference, but is not replaced.
fn misspelt(text: &str, kinds: Kinds) -> Option<String> {
    text.match_indices(['$', '{']).find_map(|(at, sign)| {
        let (before, rest) = text.split_at(at);
        if before.ends_with('\\')
            || (sign == "{" && before.ends_with(['$', '{']))
            || references::at_start(rest, kinds).is_some()
            || secret_refs::at_start(rest).is_some()
        {
            return None;
        }
        let rest = &rest[..rest.floor_char_boundary(SEARCHED_LEN)];
        let (kind, spelling) = meant_kind(rest)?;
        let remedy = match kind {
            "param" if !kinds.has_params => format!("add params to the job, and write {spelling}"),
            "result" if !kinds.has_steps => "only steps can refer to results".to_owned(),
            _ => format!("write {spelling}"),
        };
        let shown = Quoted::new(rest.split_inclusive(['}', ')', '\n']).next()?);
        Some(format!("{shown} looks like a reference, but is not replaced: {remedy}"))
    })
}

/// Returns the entry of [`KINDS`] that the beginning of `text` resembles.
fn meant_kind(text: &str) -> Option<(&'static str, &'static str)> {
    let openings = ["${{", "${", "{{", "$(", "$", "{"];
    let (at, inner) =
        (0..).zip(openings).find_map(|(at, it)| Some((at, text.strip_prefix(it)?)))?;
    // `$result.txt` and `{result: a}` are common in shells and in jq, so these have to fit exactly.
    let is_loose = at < 3;
    let blanks: &[char] = if is_loose { &[' '] } else { &[] };
    let inner = inner.trim_start_matches(blanks);
    let (word, after) = inner.split_at(inner.find(|c: char| !c.is_ascii_alphabetic())?);
    let name =
        after.trim_start_matches(blanks).strip_prefix(|c| c == ':' || (is_loose && c == '.'))?;
    if !name.trim_start_matches(blanks).starts_with(char::is_alphabetic) {
        return None;
    }
    let lower = word.to_ascii_lowercase();
    let stem = match lower.trim_end_matches('s') {
        "parameter" | "input" => "param",
        "step" | "output" => "result",
        stem => stem,
    };
    KINDS
        .into_iter()
        .find(|(kind, _)| word == *kind || (is_loose && strsim::osa_distance(stem, kind) <= 1))
}
