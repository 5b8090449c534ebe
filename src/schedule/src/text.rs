//! Parses the schedule text of a job into rules.
//!
//! A text contains one or more schedules, one per line or separated by `;`. Each may begin with its
//! own time zone. A `#` after a space begins a comment up to the end of the line, unless a digit
//! follows: `FRI #2` is a mistake that must not turn into every Friday.

use std::time::Duration;

use chrono::{DateTime, Datelike, NaiveDateTime, Timelike};

use super::clock::Clock;
use super::cron::Cron;
use super::date_time::parse_time;
use super::duration::{DurationError, format_go_duration, parse_go_duration};
use super::fields::Fields;
use super::length::{parse_duration, parse_length};
use super::pitfalls;
use super::read::Reader;
use super::recurrence::Recurrence;
use super::rule::Rule;
use super::{SCHEDULE_LEN_MAX, SCHEDULES_MAX, ScheduleError, Zone};
use crate::id::JobName;
use crate::time::Wall;

/// Formats for times without an offset, as people write them after `@at`.
const LOCAL_FORMATS: [&str; 4] =
    ["%Y-%m-%dT%H:%M:%S", "%Y-%m-%dT%H:%M", "%Y-%m-%d %H:%M:%S", "%Y-%m-%d %H:%M"];

/// Go's name for the time zone of the machine. Here it is that of the cluster, so that all servers
/// agree.
const LOCAL: &str = "Local";

/// Result of parsing a text.
#[derive(Debug)]
pub(super) struct Parsed {
    /// The rules, at least one and without duplicates.
    pub(super) rules: Vec<Rule>,
    /// Whether the first release, commit `8cb54e6`, rejects the text.
    pub(super) is_newer: bool,
    /// Whether version 0.3.0 rejects the text.
    pub(super) is_after_0_3: bool,
    /// How the text differs from what it seems to say.
    pub(super) ambiguity: Option<String>,
    /// The names of time zones after `TZ=` and `CRON_TZ=`.
    pub(super) prefixes: Vec<String>,
    /// How the text may differ from what its author meant.
    pub(super) warnings: Vec<String>,
}

/// Finds a time zone by its name. The empty name stands for the time zone of the cluster.
pub(super) type FindZone<'a> = &'a dyn Fn(&str) -> Result<Zone, ScheduleError>;

/// Parses `text` as if each time zone were UTC, for questions about its form.
pub(super) fn parse_form(
    text: &str,
    timezone: &str,
    name: &JobName,
) -> Result<Parsed, ScheduleError> {
    parse(text, timezone, &|_| Ok(Zone::UTC), name)
}

/// Parses `text`; see [`Schedule::parse`](super::Schedule::parse).
pub(super) fn parse(
    text: &str,
    timezone: &str,
    find_zone: FindZone<'_>,
    name: &JobName,
) -> Result<Parsed, ScheduleError> {
    if text.len() > SCHEDULE_LEN_MAX * SCHEDULES_MAX {
        return Err(ScheduleError::TooLong(text.len()));
    }
    // `timezone` is checked even if a prefix overrides it, as Dkron does.
    let zone = find_zone(if is_default_zone(timezone) { "" } else { timezone })?;
    let new_parser = || {
        let mut reader = Reader::new(name);
        reader.is_after_0_3 = timezone == LOCAL;
        Parser { zone: &zone, find_zone, reader, ambiguity: None, prefixes: Vec::new() }
    };
    let single = || {
        let mut parser = new_parser();
        parser.schedule(text.trim()).map(|rule| parser.finish(vec![rule]))
    };
    if !text.contains(['\n', ';', '#']) {
        return single();
    }
    let mut parser = new_parser();
    match parser.schedules(text) {
        Ok(rules) => Ok(Parsed { is_newer: true, ..parser.finish(rules) }),
        // If the lines are not valid schedules by themselves, a line break counts as a space.
        Err(error) => single().map_err(|_| error),
    }
}

/// Returns whether the field `timezone` of a job stands for the time zone of the cluster.
pub fn is_default_zone(timezone: &str) -> bool {
    timezone.is_empty() || timezone == LOCAL
}

struct Parser<'a> {
    /// Time zone of schedules without a prefix.
    zone: &'a Zone,
    find_zone: FindZone<'a>,
    reader: Reader,
    ambiguity: Option<String>,
    prefixes: Vec<String>,
}

impl Parser<'_> {
    fn finish(&self, rules: Vec<Rule>) -> Parsed {
        let Reader { is_newer, is_after_0_3, .. } = self.reader;
        Parsed {
            rules,
            is_newer: is_newer || is_after_0_3,
            is_after_0_3,
            ambiguity: self.ambiguity.clone(),
            prefixes: self.prefixes.clone(),
            warnings: self.reader.warnings.iter().cloned().collect(),
        }
    }

    fn schedules(&mut self, text: &str) -> Result<Vec<Rule>, ScheduleError> {
        let parts = text.lines().flat_map(|line| without_comment(line).split(';'));
        let parts = parts.map(str::trim).filter(|part| !part.is_empty()).collect::<Vec<_>>();
        if parts.len() > SCHEDULES_MAX {
            return Err(ScheduleError::TooMany(parts.len()));
        }
        let mut rules = Vec::new();
        for part in parts {
            let rule = self.schedule(part)?;
            if !rules.contains(&rule) {
                rules.push(rule);
            }
        }
        if rules.is_empty() { Err(ScheduleError::Empty) } else { Ok(rules) }
    }

    fn schedule(&mut self, text: &str) -> Result<Rule, ScheduleError> {
        if text.len() > SCHEDULE_LEN_MAX {
            return Err(ScheduleError::TooLong(text.len()));
        }
        let (prefix, spec) = split_prefix(text)?;
        self.reader.is_after_0_3 |= prefix == Some(LOCAL);
        let zone = match prefix {
            None => self.zone.clone(),
            Some(LOCAL) => (self.find_zone)("")?,
            Some("") => return Err(ScheduleError::UnknownZone { name: String::new(), near: None }),
            Some(name) => (self.find_zone)(name)?,
        };
        self.prefixes.extend(prefix.map(str::to_owned));
        if spec.starts_with('@') {
            return self.descriptor(spec, zone);
        }
        if spec.is_empty() {
            return Err(ScheduleError::Empty);
        }
        self.cron(spec, zone)
    }

    fn cron(&mut self, fields: &str, zone: Zone) -> Result<Rule, ScheduleError> {
        if let Some(joined) = with_lists_joined(fields) {
            self.ambiguity = Some(format!(
                "the space beside a comma in {fields:?} begins a new field: write the list without \
                 spaces, as in {joined:?}, or remove the comma"
            ));
        }
        let (text, fields) = (fields, Fields::parse(fields, &mut self.reader)?);
        self.reader.warnings.extend(pitfalls::of(text, &fields));
        Ok(Rule::Cron(Cron { fields, clock: Clock { zone } }))
    }

    fn descriptor(&mut self, spec: &str, zone: Zone) -> Result<Rule, ScheduleError> {
        let (word, rest) = spec.split_once(char::is_whitespace).unwrap_or((spec, ""));
        let (known, rest) = (word.to_ascii_lowercase(), rest.trim());
        self.reader.is_newer |= known != word;
        let fields = match known.as_str() {
            "@every" if !rest.is_empty() => return self.every(spec, rest, zone),
            "@at" if !rest.is_empty() => return self.at(spec, rest, &zone),
            "@after" => return self.after(spec, rest, &zone),
            "@reboot" => return Err(ScheduleError::Reboot),
            "@manually" if rest.is_empty() => return Ok(Rule::Manually),
            "@yearly" | "@annually" => "0 0 0 1 1 *",
            "@monthly" => "0 0 0 1 * *",
            "@weekly" => "0 0 0 * * 0",
            "@daily" | "@midnight" => "0 0 0 * * *",
            "@hourly" => "0 0 * * * *",
            "@minutely" => "0 * * * * *",
            _ => "",
        };
        if fields.is_empty() || !rest.is_empty() {
            return Err(ScheduleError::Descriptor(spec.to_owned()));
        }
        self.cron(fields, zone)
    }

    fn every(&mut self, spec: &str, text: &str, zone: Zone) -> Result<Rule, ScheduleError> {
        self.reader.is_newer |= parse_go_duration(text).is_err();
        if let Some(parsed) = Recurrence::parse(text) {
            let refuse = |reason| ScheduleError::At { text: spec.to_owned(), reason };
            let (recurrence, time) = parsed.map_err(refuse)?;
            self.reader.is_after_0_3 = true;
            let daily = format!("{} {} {} * * *", time.second(), time.minute(), time.hour());
            let daily = Fields::parse(&daily, &mut self.reader)?;
            let fields = Fields { recurrence: Some(recurrence), ..daily };
            return Ok(Rule::Cron(Cron { fields, clock: Clock { zone } }));
        }
        match self.length(text) {
            Ok(length) => {
                self.reader.warnings.extend(pitfalls::of_interval(text, length));
                Ok(Rule::Every { secs: length.as_secs().max(1) })
            }
            Err(error) => Err(ScheduleError::Every { text: spec.to_owned(), error }),
        }
    }

    fn at(&mut self, spec: &str, text: &str, zone: &Zone) -> Result<Rule, ScheduleError> {
        let refuse = |reason| ScheduleError::At { text: spec.to_owned(), reason };
        self.time(text, zone).map(Rule::At).map_err(refuse)
    }

    fn after(&mut self, spec: &str, text: &str, zone: &Zone) -> Result<Rule, ScheduleError> {
        self.reader.is_newer = true;
        let refuse = |reason| ScheduleError::After { text: spec.to_owned(), reason };
        let parts = text.split_once('<').or_else(|| text.rsplit_once(char::is_whitespace));
        let (time, grace) =
            parts.ok_or_else(|| refuse("a time and a duration are needed".to_owned()))?;
        let at = self.time(time.trim(), zone).map_err(refuse)?;
        let grace = self.length(grace.trim()).map_err(|error| refuse(error.to_string()))?;
        Ok(Rule::After { at, grace_secs: grace.as_secs() })
    }

    /// Parses a duration. One that version 0.3.0 accepts has the meaning that it had there.
    fn length(&mut self, text: &str) -> Result<Duration, DurationError> {
        match (parse_length(text), parse_duration(text)) {
            (Ok(length), Some(meant)) if length.as_secs() != meant.as_secs() => {
                let (read, meant) = (format_go_duration(length), format_go_duration(meant));
                self.ambiguity = Some(format!("{text:?} counts as {read} here: write {meant}"));
                Ok(length)
            }
            (Err(_), Some(length)) => {
                self.reader.is_after_0_3 = true;
                Ok(length)
            }
            (result, _) => result,
        }
    }

    /// Parses a time with its offset. Without one, it is a local time in `zone`.
    fn time(&mut self, text: &str, zone: &Zone) -> Result<Wall, String> {
        self.usual_time(text, zone).or_else(|error| {
            self.reader.is_after_0_3 = true;
            // A job runs at a time of day, so a date alone is not enough.
            let is_valid = |at: &Wall| {
                text.contains(':') && at.to_utc().is_some_and(|time| time.year() <= 2100)
            };
            parse_time(text, zone).filter(is_valid).ok_or(error)
        })
    }

    /// Parses a time in the format of Go, or in one of [`LOCAL_FORMATS`].
    fn usual_time(&mut self, text: &str, zone: &Zone) -> Result<Wall, String> {
        let parsed = DateTime::parse_from_rfc3339(text).or_else(|error| {
            let time = DateTime::parse_from_rfc3339(&strict_time(text)).map_err(|_| error);
            self.reader.is_after_0_3 |= time.is_ok();
            time
        });
        let error = match parsed {
            // With its offset, the time may fall outside of the four-digit years, which RFC 3339
            // cannot express.
            Ok(time) if !(0..=9_999).contains(&time.to_utc().year()) => {
                return Err("the year in UTC has to have four digits".to_owned());
            }
            Ok(time) => return Ok(Wall::from_utc(&time)),
            Err(error) => error.to_string(),
        };
        let local = |format: &&str| NaiveDateTime::parse_from_str(text, format).ok();
        let Some(shown) = LOCAL_FORMATS.iter().find_map(local) else { return Err(error) };
        if !(1970..=2100).contains(&shown.year()) {
            return Err("without an offset the year has to be from 1970 to 2100".to_owned());
        }
        self.reader.is_newer = true;
        zone.first_at(shown).ok_or(error)
    }
}

/// Returns `fields` without the spaces beside commas, if there are any.
fn with_lists_joined(fields: &str) -> Option<String> {
    if fields.split(',').all(|part| part == part.trim()) {
        return None;
    }
    Some(fields.split(',').map(str::trim).collect::<Vec<_>>().join(","))
}

/// Rewrites what Go accepts beyond RFC 3339: an hour of one digit, and a decimal comma.
fn strict_time(text: &str) -> String {
    let text = text.replace(',', ".");
    match text.split_once(['T', 't', ' ']) {
        Some((date, time)) if time.find(':') == Some(1) => format!("{date}T0{time}"),
        Some(_) | None => text,
    }
}

/// Returns the line without its comment.
fn without_comment(line: &str) -> &str {
    let is_comment = |(at, _): &(usize, &str)| {
        let (before, after) = (&line[..*at], &line[*at + 1..]);
        (before.is_empty() || before.ends_with(char::is_whitespace))
            && !after.starts_with(|c: char| c.is_ascii_digit())
    };
    line.match_indices('#').find(is_comment).map_or(line, |(at, _)| &line[..at])
}

/// Splits a prefix `TZ=Zone ` or `CRON_TZ=Zone ` from the text.
fn split_prefix(text: &str) -> Result<(Option<&str>, &str), ScheduleError> {
    let Some(rest) = text.strip_prefix("CRON_TZ=").or_else(|| text.strip_prefix("TZ=")) else {
        return Ok((None, text));
    };
    let Some((zone, spec)) = rest.split_once(char::is_whitespace) else {
        return Err(ScheduleError::ZoneAlone(text.to_owned()));
    };
    Ok((Some(zone), spec.trim_start()))
}
