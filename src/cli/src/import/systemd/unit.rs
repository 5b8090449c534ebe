//! [`Unit`]: the settings of a unit file and its drop-ins, by the rules of systemd.unit(5).

use std::collections::BTreeMap;

use crate::import::decode;
use crate::import::shell_text::is_among;

/// Files by their path within a unit directory, each with its content or the error of reading it.
pub(in crate::import) type Files = BTreeMap<String, Result<Vec<u8>, String>>;

/// The settings of the section `[Unit]` that are read or judged by name, apart from conditions and
/// assertions.
const OF_UNIT: &str = "After Before BindsTo Conflicts Description Requires RequiresMountsFor \
    Requisite Wants WantsMountsFor";

/// The units of time spans, with their lengths in seconds.
const SPANS: [(&[&str], f64); 9] = [
    (&["us", "usec", "\u{b5}s", "\u{3bc}s"], 1e-6),
    (&["ms", "msec"], 1e-3),
    (&["", "s", "sec", "second", "seconds"], 1.0),
    (&["m", "min", "minute", "minutes"], 60.0),
    (&["h", "hr", "hour", "hours"], 3_600.0),
    (&["d", "day", "days"], 86_400.0),
    (&["w", "week", "weeks"], 604_800.0),
    (&["M", "month", "months"], 2_629_800.0),
    (&["y", "year", "years"], 31_557_600.0),
];

/// A timer or a service. Reading a setting removes it, so that the unused ones can be reported.
#[derive(Debug)]
pub(super) struct Unit {
    /// The full name, such as `backup@home.service`.
    pub(super) name: String,
    /// The owner of a user unit; `None` for a unit of the system.
    pub(super) user: Option<String>,
    settings: BTreeMap<String, Vec<String>>,
    /// Other settings of `[Unit]`, and settings in the wrong section. They are never converted.
    others: BTreeMap<String, Vec<String>>,
}

impl Unit {
    /// Reads `[Unit]` and `section` from the file of the unit, or its template, and its drop-ins.
    pub(super) fn load(
        files: &Files,
        name: &str,
        section: &str,
        user: Option<&str>,
    ) -> Result<Self, String> {
        let template = template_of(name);
        let main = files.get_key_value(name).or_else(|| files.get_key_value(&template));
        let main = main.ok_or_else(|| format!("{name} is missing: name its directory as well"))?;
        if main.1.as_ref().is_ok_and(Vec::is_empty) {
            return Err(format!("{name} is masked"));
        }
        // Of drop-ins with the same file name, the one in the most specific directory counts.
        let kind = section.to_ascii_lowercase();
        let prefixes =
            template.match_indices('-').map(|(at, _)| format!("{}.{kind}", &template[..=at]));
        let mut drop_ins = BTreeMap::new();
        for owner in
            [kind.clone()].into_iter().chain(prefixes).chain([template.clone(), name.to_owned()])
        {
            let directory = format!("{owner}.d/");
            let inside = files.range(directory.clone()..);
            drop_ins
                .extend(inside.map_while(|file| Some((file.0.strip_prefix(&directory)?, file))));
        }
        let mut unit = Self {
            name: name.to_owned(),
            user: user.map(str::to_owned),
            settings: BTreeMap::new(),
            others: BTreeMap::new(),
        };
        for (path, bytes) in [main].into_iter().chain(drop_ins.into_values()) {
            let text = decode::text(bytes.as_ref()?, b"#;");
            text.and_then(|text| unit.add(&text, section))
                .map_err(|why| format!("{path}: {why}"))?;
        }
        // Links in these directories are dependencies too.
        for (key, ending) in [("Wants", "wants"), ("Requires", "requires")] {
            let directory = format!("{name}.{ending}/");
            let inside = files.range(directory.clone()..);
            for other in inside.map_while(|file| file.0.strip_prefix(&directory)) {
                unit.set(key, other, true);
            }
        }
        Ok(unit)
    }

    /// Adds the settings of one file.
    fn add(&mut self, text: &str, section: &str) -> Result<(), String> {
        let (mut is_wanted, mut is_in_unit, mut joined) = (false, false, String::new());
        for (line, number) in text.lines().chain([""]).zip(1_u64..) {
            if line.trim_start().starts_with(['#', ';']) {
                continue;
            }
            let line = line.trim_end();
            joined.push_str(line);
            if line.chars().rev().take_while(|c| *c == '\\').count() % 2 == 1 {
                joined.pop();
                joined.push(' ');
                continue;
            }
            let whole = std::mem::take(&mut joined);
            let line = whole.trim();
            if let Some(name) = line.strip_prefix('[').and_then(|it| it.strip_suffix(']')) {
                is_in_unit = name == "Unit";
                is_wanted = is_in_unit || name == section;
            } else if is_wanted && !line.is_empty() {
                let wrong = || format!("line {number}: expected NAME=VALUE, found {line:?}");
                let (key, value) = line.split_once('=').ok_or_else(wrong)?;
                self.set(key.trim(), value.trim(), is_in_unit);
            }
        }
        Ok(())
    }

    /// Adds a value. An empty one resets the setting; triggers, conditions and assertions are each
    /// reset together, and dependencies never.
    fn set(&mut self, key: &str, value: &str, is_in_unit: bool) {
        fn family(key: &str) -> &str {
            if key.starts_with("On") && key.ends_with("Sec") {
                return "OnCalendar";
            }
            ["Condition", "Assert"].into_iter().find(|it| key.starts_with(it)).unwrap_or(key)
        }
        if key == "TimeoutSec" {
            self.set("TimeoutStartSec", value, is_in_unit);
            return self.set("TimeoutStopSec", value, is_in_unit);
        }
        let is_listed = is_among(key, OF_UNIT);
        let is_of_unit = is_listed || is_among(family(key), "Condition Assert");
        let map = if is_of_unit == is_in_unit { &mut self.settings } else { &mut self.others };
        // An empty set of capabilities is a restriction.
        if !value.is_empty() || key == "CapabilityBoundingSet" {
            map.entry(key.to_owned()).or_default().push(value.to_owned());
        } else if !is_listed {
            map.retain(|known, _| family(known) != family(key));
        }
    }

    /// Whether the unit has a setting that has not been read.
    pub(super) fn has(&self, key: &str) -> bool {
        self.settings.contains_key(key)
    }

    /// Removes a setting and returns all its values.
    pub(super) fn take_all(&mut self, key: &str) -> Vec<String> {
        self.settings.remove(key).unwrap_or_default()
    }

    /// Removes a setting and returns its last value.
    pub(super) fn take(&mut self, key: &str) -> Option<String> {
        self.take_all(key).pop()
    }

    /// Removes and converts a setting, unless `convert` does not support its value.
    pub(super) fn take_as<T>(
        &mut self,
        key: &str,
        convert: impl Fn(&str) -> Option<T>,
    ) -> Option<T> {
        let value = convert(self.settings.get(key)?.last()?)?;
        self.settings.remove(key);
        Some(value)
    }

    /// Removes a setting and returns whether it is on.
    pub(super) fn take_flag(&mut self, key: &str) -> bool {
        self.take_as(key, flag).unwrap_or(false)
    }

    /// Removes a setting and returns it as [`seconds`].
    pub(super) fn take_secs(&mut self, key: &str) -> Result<Option<u32>, String> {
        self.take(key).map_or(Ok(None), |text| seconds(key, &text))
    }

    /// Returns the settings that have not been read, with their values.
    pub(super) fn unused(&self) -> impl Iterator<Item = (&str, &[String])> {
        self.settings.iter().chain(&self.others).map(|(key, all)| (key.as_str(), all.as_slice()))
    }
}

/// Reads a boolean value.
pub(super) fn flag(text: &str) -> Option<bool> {
    match text.to_ascii_lowercase().as_str() {
        "1" | "yes" | "y" | "true" | "t" | "on" => Some(true),
        "0" | "no" | "n" | "false" | "f" | "off" => Some(false),
        _ => None,
    }
}

/// Returns `a@.timer` for `a@b.timer`, and other names unchanged.
pub(super) fn template_of(name: &str) -> String {
    match (name.split_once('@'), name.rsplit_once('.')) {
        (Some((prefix, _)), Some((_, kind))) => format!("{prefix}@.{kind}"),
        _ => name.to_owned(),
    }
}

/// Reads the time span of the setting `key`, rounded up to seconds; `None` for `infinity`.
pub(super) fn seconds(key: &str, text: &str) -> Result<Option<u32>, String> {
    if text == "infinity" {
        return Ok(None);
    }
    let wrong = || format!("{key}={text}: expected a time span such as 1h 30min");
    let sum = span(text).ok_or_else(wrong)?;
    Ok(Some(f64::ceil(sum) as u32))
}

/// Reads a time span as seconds.
pub(super) fn span(text: &str) -> Option<f64> {
    let (mut rest, mut sum) = (text, 0.0);
    while !rest.is_empty() {
        let after = rest.trim_start_matches(|c: char| c.is_ascii_digit() || c == '.');
        let number: f64 = rest[..rest.len() - after.len()].parse().ok()?;
        let after = after.trim_start();
        let (unit, more) =
            after.split_at(after.find(|c: char| !c.is_alphabetic()).unwrap_or(after.len()));
        let (_, secs) = SPANS.iter().find(|(names, _)| names.contains(&unit))?;
        sum += number * secs;
        rest = more.trim_start();
    }
    Some(sum)
}
