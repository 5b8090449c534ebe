//! The settings and dates that the process of a step gets.
//!
//! - An offset of a day gives the day before in the calendar, and one of minutes elapsed time.
//! - Whatever a value is, the image stays in the repository that the job names.
//! - The `step_defaults` are those of the version with which the round began.

use chrono::DateTime;
use cronclave_core::dispatch::launch::LaunchSpec;

pub(super) fn wrong_settings(spec: &LaunchSpec, has_defaults: bool) -> Option<String> {
    wrong_date(spec).or_else(|| wrong_image(spec)).or_else(|| wrong_defaults(spec, has_defaults))
}

/// The command and the default variable both name the write that has saved them.
fn wrong_defaults(spec: &LaunchSpec, has_defaults: bool) -> Option<String> {
    let (write, env) = (spec.config.get("command")?.split(' ').next()?, spec.config.get("env"));
    (has_defaults && env != Some(&format!("WRITE={write}")))
        .then(|| format!("gets the variables {env:?}, and not the defaults of {write}"))
}

fn wrong_date(spec: &LaunchSpec) -> Option<String> {
    let time = DateTime::parse_from_rfc3339(&spec.time).ok()?;
    let all = [
        ("${run:date|offset=-1d}", time.date_naive().pred_opt()?.to_string()),
        ("${run:time|offset=+90min|format=%s}", (time.timestamp() + 5_400).to_string()),
    ];
    all.iter().find_map(|(reference, right)| {
        let got = spec.run.values.get(*reference);
        (spec.config.get("command")?.contains(reference) && got != Some(right))
            .then(|| format!("gets {got:?} for {reference} at {time}"))
    })
}

fn wrong_image(spec: &LaunchSpec) -> Option<String> {
    let image = spec.config.get("image")?;
    let is_right = image.strip_prefix("app:").is_some_and(|tag| {
        spec.run.values.values().any(|it| it == tag) && !tag.contains(['/', '@', ':', '['])
    });
    (!is_right).then(|| format!("runs the image {image}"))
}
