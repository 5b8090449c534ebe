//! Reads the results that an execution gives to later steps or to child jobs: [`Results`].

use std::collections::BTreeMap;
use std::fmt;

use cronclave_jobs::model::exact_numbers::ExactNumbers;
use cronclave_jobs::model::execution::{Outcome, RunResult};
use cronclave_jobs::model::run_values::{self, Datum, Values};
use cronclave_scheduler::dispatch::launch::LaunchSpec;
use serde::de::{MapAccess, Visitor};
use serde::{Deserialize, Deserializer};
use serde_json::Value;

use super::result_lines;
use super::secrets::Known;

/// The most bytes of a file, a response or a line with results. They are held in memory, and can
/// contain more than the results that are kept.
pub(super) const SOURCE_LEN_MAX: usize = 1 << 20;

/// The results of an execution so far.
#[derive(Clone, Debug)]
pub(super) struct Results {
    /// The names that a step has declared, with their JSON pointers. `None` if all are kept.
    declared: Option<BTreeMap<String, String>>,
    found: Result<Values, String>,
    /// The results as `name=value` with their names as written, which can be a line of a secret.
    written: BTreeMap<String, String>,
    /// A warning that becomes the reason of a success.
    warning: Option<String>,
}

impl Results {
    /// Returns no results yet, or `None` if nothing reads those of this execution.
    pub(super) fn of(spec: &LaunchSpec) -> Option<Self> {
        let wanted = spec.run.results.as_ref().filter(|it| !(spec.run.is_step && it.is_empty()))?;
        Some(Self {
            declared: spec.run.is_step.then(|| wanted.clone()),
            found: Ok(Values::new()),
            written: BTreeMap::new(),
            warning: None,
        })
    }

    /// Like [`of`](Self::of), for an executor that gives only declared results.
    pub(super) fn of_step(spec: &LaunchSpec) -> Option<Self> {
        Self::of(spec).filter(|results| results.declared.is_some())
    }

    /// Makes the execution fail, unless there is an earlier reason.
    pub(super) fn fail(&mut self, reason: String) {
        if self.found.is_ok() {
            self.found = Err(reason);
        }
    }

    /// Adds results. Of two with the same name, the last one counts.
    pub(super) fn add(&mut self, Fields(fields): Fields, numbers: &ExactNumbers) {
        let Self { declared, found: Ok(found), written, .. } = self else { return };
        let added = fields.iter().try_for_each(|(key, value)| {
            let line = || format!("{key}={}", value.as_str().unwrap_or_default());
            match (run_values::name(key), &*declared) {
                (Err(why), None) => {
                    written.insert(key.clone(), line());
                    return Err(format!("cannot read its results: {why}"));
                }
                (Err(_), Some(_)) => {}
                (Ok(name), Some(declared)) if !declared.contains_key(&name) => {}
                (Ok(name), _) => {
                    written.insert(name.clone(), line());
                    found.insert(name, Datum::exact(value, numbers));
                }
            }
            Ok(())
        });
        if let Err(reason) = added.and_then(|()| run_values::check_results(found)) {
            self.fail(reason);
        }
    }

    /// Reads the file of a command: lines `name=value`, or a JSON object.
    pub(super) fn read_file(&mut self, bytes: &[u8]) {
        let fields = text_of(bytes).and_then(|text| match text.trim_start().starts_with('{') {
            true => object(text),
            false => {
                let lines = result_lines::read(text, self.declared.as_ref())?;
                self.warning = lines.warning;
                Ok((Fields(lines.fields), ExactNumbers::default()))
            }
        });
        self.add_from("the file CRONCLAVE_RESULT", fields);
    }

    /// Reads the last line of a container's output.
    pub(super) fn read_last_line(&mut self, line: &LastLine) {
        self.add_from("the last line of the output", text_of(line.bytes()).and_then(object));
    }

    /// Reads the declared results from a JSON response.
    pub(super) fn read_response(&mut self, bytes: &[u8]) {
        let fields = text_of(bytes).and_then(|text| {
            let (json, numbers) = ExactNumbers::take(text);
            let response: Value =
                serde_json::from_str(&json).map_err(|error| format!("it is not JSON: {error}"))?;
            let field = |(name, pointer): (&String, &String)| {
                Ok((name.clone(), pointed(&response, name, pointer)?.clone()))
            };
            let fields = self.declared.iter().flatten().map(field);
            Ok((Fields(fields.collect::<Result<_, String>>()?), numbers))
        });
        self.add_from("the response", fields);
    }

    fn add_from(&mut self, source: &str, fields: Result<(Fields, ExactNumbers), String>) {
        match fields {
            Ok((fields, numbers)) => self.add(fields, &numbers),
            Err(why) => self.fail(format!("cannot read the results from {source}: {why}")),
        }
    }

    /// Returns a success with these results, or a failure if they cannot be kept. Any other
    /// `result` stays as it is.
    pub(super) fn given_to(self, result: RunResult, secrets: &Known) -> RunResult {
        if result.outcome != Outcome::Succeeded {
            return result;
        }
        let mask = secrets.mask();
        let has_secret = |datum: &Datum| {
            mask.is_in(datum.json())
                || mask.is_in(&datum.text())
                || mask.has_members_in(&datum.value())
        };
        let in_value = self.found.iter().flatten().find(|(_, datum)| has_secret(datum));
        let in_value = in_value.map(|(name, _)| name.clone());
        let in_name = self.written.iter().any(|(name, line)| mask.is_in(name) || mask.is_in(line));
        let reason = match (self.found, in_value) {
            (_, Some(name)) => format!("the result {name} contains a secret of the run"),
            _ if in_name => "a result with its name contains a secret of the run".to_owned(),
            (Err(reason), None) => reason,
            (Ok(results), None) if mask.has_members_in(&run_values::as_json(&results)) => {
                "its results together contain a secret of the run".to_owned()
            }
            (Ok(results), None) => {
                let reason = self.warning.unwrap_or(result.reason);
                return RunResult { results, reason, ..result };
            }
        };
        RunResult { outcome: Outcome::Failed, reason, ..result }
    }
}

/// Returns the value of the result `name` in a response. Without a pointer that is the field with
/// this name, which may be spelt `orderId` for `order_id`.
fn pointed<'a>(response: &'a Value, name: &str, pointer: &str) -> Result<&'a Value, String> {
    if !pointer.is_empty() {
        return response.pointer(pointer).ok_or(format!("it has no {pointer} for {name}"));
    }
    let is_it = |key: &str| key.replace('_', "").eq_ignore_ascii_case(&name.replace('_', ""));
    let similar = || Some(response.as_object()?.iter().find(|(key, _)| is_it(key))?.1);
    response.get(name).or_else(similar).ok_or(format!("it has no /{name}"))
}

fn text_of(bytes: &[u8]) -> Result<&str, String> {
    if bytes.len() > SOURCE_LEN_MAX {
        return Err(format!("it has more than {} MiB", SOURCE_LEN_MAX >> 20));
    }
    let text = str::from_utf8(bytes).map_err(|_| "it is not UTF-8")?;
    Ok(text.trim_start_matches('\u{feff}'))
}

fn object(text: &str) -> Result<(Fields, ExactNumbers), String> {
    if !text.trim_start().starts_with('{') {
        return Err("it is not a JSON object".to_owned());
    }
    let (json, numbers) = ExactNumbers::take(text);
    let fields = serde_json::from_str(&json);
    Ok((fields.map_err(|error| format!("it is not one JSON object: {error}"))?, numbers))
}

/// The fields of a JSON object, in their order.
#[derive(Debug, Default)]
pub(super) struct Fields(Vec<(String, Value)>);

impl<'de> Deserialize<'de> for Fields {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        deserializer.deserialize_map(Self::default())
    }
}

impl<'de> Visitor<'de> for Fields {
    type Value = Self;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("an object")
    }

    fn visit_map<A: MapAccess<'de>>(mut self, mut map: A) -> Result<Self, A::Error> {
        while let Some(field) = map.next_entry()? {
            self.0.push(field);
        }
        Ok(self)
    }
}

/// The last line of a stream that is not blank. Of a line that is too long, only so much is kept
/// that this shows.
#[derive(Debug, Default)]
pub(super) struct LastLine {
    ended: Vec<u8>,
    open: Vec<u8>,
}

impl LastLine {
    /// Takes the next bytes of the stream.
    pub(super) fn push(&mut self, bytes: &[u8]) {
        for part in bytes.split_inclusive(|byte| *byte == b'\n') {
            let room = SOURCE_LEN_MAX + 1 - self.open.len();
            self.open.extend_from_slice(&part[..part.len().min(room)]);
            if part.ends_with(b"\n") {
                if !self.open.trim_ascii().is_empty() {
                    std::mem::swap(&mut self.ended, &mut self.open);
                }
                self.open.clear();
            }
        }
    }

    fn bytes(&self) -> &[u8] {
        if self.open.trim_ascii().is_empty() { &self.ended } else { &self.open }
    }
}
