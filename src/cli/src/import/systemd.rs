//! Converts systemd timers to jobs: the timer gives the schedule, its service a shell script.

use std::collections::BTreeSet;
use std::time::Duration;

use cronclave_schedule::format_go_duration;
use serde_json::json;

use self::unit::{Files, Unit, template_of};
use super::found::{Found, Machine, slug};

mod calendar;
mod command;
mod conditions;
mod directories;
mod environment;
mod resource_limits;
mod service;
mod settings;
#[cfg(test)]
mod tests;
mod unit;
mod words;

/// The fields by which a timer is recognized at the next import, as JSON pointers.
pub(super) const TRAITS: &[&str] = &["/metadata/timer"];

/// The unit files of a machine.
#[derive(Debug, Default)]
pub(super) struct Units {
    pub(super) files: Files,
    /// The files that are only in directories which the user has not named. They serve other units,
    /// and their timers are imported only on request.
    pub(super) unasked: BTreeSet<String>,
}

/// Reads the timers in `units`, or `only` some of them. `user` is the owner of user units.
///
/// # Errors
/// If there is no timer, or one of `only` is missing.
pub(super) fn read(
    Units { files, unasked }: &Units,
    only: &[String],
    user: Option<&str>,
    machine: &Machine,
) -> Result<Vec<Found>, String> {
    let paths = || files.keys().map(String::as_str).filter(|path| path.ends_with(".timer"));
    let enabled: BTreeSet<&str> =
        paths().filter_map(|path| Some(path.split_once('/')?.1)).collect();
    let exists = |name: &&str| files.contains_key(*name) || files.contains_key(&template_of(name));
    let only: Vec<String> =
        only.iter().map(|it| format!("{}.timer", it.trim_end_matches(".timer"))).collect();
    let mut names: BTreeSet<&str> = only.iter().map(String::as_str).collect();
    if let Some(name) = names.iter().find(|name| !exists(name)) {
        return Err(format!("there is no {name}"));
    }
    if names.is_empty() {
        let asked = paths().filter(|path| !unasked.contains(*path));
        names.extend(asked.filter_map(|path| path.rsplit('/').next()));
        let instances = names.iter().filter(|name| name.contains('@') && !name.contains("@."));
        let templates: BTreeSet<String> = instances.map(|name| template_of(name)).collect();
        names.retain(|name| !templates.contains(*name));
    }
    if names.is_empty() {
        return Err("there is no file *.timer".to_owned());
    }
    // Copied unit files have no links at all.
    let has_links =
        files.keys().any(|path| path.contains(".wants/") || path.contains(".requires/"));
    let jobs = names.into_iter().map(|timer| {
        let name = slug(timer.trim_end_matches(".timer"));
        let job = json!({ "name": name, "metadata": { "timer": timer }, "concurrency": "forbid" });
        let mut found = Found { job, other_name: Some(machine.qualify(&name)), ..Found::default() };
        if only.is_empty() && has_links && !enabled.contains(timer) {
            found.job["disabled"] = json!(true);
            found
                .notes
                .push("disabled, because no link in these directories enables it".to_owned());
        }
        match convert(files, timer, user, machine, &mut found) {
            Ok(()) => found,
            Err(why) => Found { refusal: Some(why), notes: Vec::new(), ..found },
        }
    });
    Ok(jobs.collect())
}

/// Fills in the job for the timer `name`.
fn convert(
    files: &Files,
    name: &str,
    user: Option<&str>,
    machine: &Machine,
    found: &mut Found,
) -> Result<(), String> {
    if let Some(prefix) = name.strip_suffix("@.timer") {
        return Err(format!("is a template: name an instance with --timer {prefix}@NAME"));
    }
    let mut timer = Unit::load(files, name, "Timer", user)?;
    let seed = crc32c::crc32c(format!("{name} {}", machine.tags.join(" ")).as_bytes());
    found.job["schedule"] = json!(schedule(&mut timer, seed, found)?);
    // A year covers every schedule, and a minute is the default accuracy of a timer.
    let (misfire, grace) =
        if timer.take_flag("Persistent") { ("latest", "8784h") } else { ("none", "1m") };
    (found.job["misfire"], found.job["misfire_grace"]) = (json!(misfire), json!(grace));
    let target = timer.take("Unit").unwrap_or_else(|| "%N.service".to_owned());
    let target = words::fixed(&target, &timer)?;
    if !target.ends_with(".service") {
        return Err(format!("starts {target}, which is not a service"));
    }
    let mut service = Unit::load(files, &target, "Service", user)?;
    if let Some(text) = service.take("Description").or_else(|| timer.take("Description")) {
        found.job["displayname"] = json!(words::fixed(&text, &service).unwrap_or(text));
    }
    service::convert(&mut timer, &mut service, found)?;
    settings::judge(&timer, &service, files, found);
    machine.place(found);
    Ok(())
}

/// Returns the schedule of a timer. `seed` determines its random delay.
fn schedule(timer: &mut Unit, seed: u32, found: &mut Found) -> Result<String, String> {
    let Found { notes, differences, .. } = found;
    let mut schedules = Vec::new();
    let events = timer.take_all("OnCalendar");
    if !events.is_empty() {
        let delay_max = timer.take_secs("RandomizedDelaySec")?.unwrap_or(0);
        let delay = seed % delay_max.saturating_add(1);
        notes.extend((delay_max > 0).then(|| "RandomizedDelaySec is now a fixed delay".to_owned()));
        for event in events {
            let schedule = calendar::convert(&words::fixed(&event, timer)?, delay);
            schedules.push(schedule.map_err(|why| format!("OnCalendar={event}: {why}"))?);
        }
    }
    let mut intervals = Vec::new();
    for key in ["OnUnitActiveSec", "OnUnitInactiveSec"] {
        for text in timer.take_all(key) {
            intervals
                .extend(unit::seconds(key, &words::fixed(&text, timer)?)?.map(|secs| (secs, key)));
        }
    }
    // Each run restarts all intervals, so only the shortest one elapses.
    if let Some((secs, key)) = intervals.into_iter().min() {
        if key == "OnUnitInactiveSec" || !schedules.is_empty() {
            differences.add(key, "a fixed interval here, which other runs do not restart");
        }
        // These only give the interval its first run.
        for key in ["OnActiveSec", "OnBootSec", "OnStartupSec"] {
            timer.take(key);
        }
        schedules.push(format!("@every {}", format_go_duration(Duration::from_secs(secs.into()))));
    }
    if schedules.is_empty() {
        let triggers = timer.unused().filter(|(key, _)| key.starts_with("On"));
        let others: String = triggers.map(|(key, _)| format!("; {key} is not supported")).collect();
        return Err(format!("has no OnCalendar or OnUnitActiveSec in its section [Timer]{others}"));
    }
    Ok(schedules.join("; "))
}
