//! Combines a setting for one run with that of the job: [`Executor::merged_setting`].

use std::collections::BTreeSet;

use serde_json::Value;

use super::executor::Executor;
use super::http::headers;
use super::variables::{entries, merged_objects};
use crate::collections::insertion::InsertAll as _;

impl Executor {
    /// Returns the setting `key` for a run that has `given` for it, while the job has `saved`.
    ///
    /// Variables, headers and volumes are added to those of the job, and replace only the ones with
    /// the same name or the same path in the container. Any other setting replaces that of the job,
    /// and so does an empty one.
    pub fn merged_setting(self, key: &str, saved: &str, given: &str) -> String {
        let is_known = self.has_field(key);
        let merged = match key {
            _ if !is_known || given.trim().is_empty() || saved.trim().is_empty() => None,
            "env" => {
                let saved = self.trimmed_env(saved);
                merged_objects(saved, given).or_else(|| {
                    Some(merged_list(saved, given, |variable| variable.split('=').next()))
                })
            }
            "volumes" => Some(merged_list(saved, given, |volume| volume.split(':').nth(1))),
            "headers" => merged_headers(saved, given),
            _ => None,
        };
        merged.unwrap_or_else(|| given.to_owned())
    }
}

/// Combines two lists with commas, whose entries are identified by `name`.
fn merged_list(saved: &str, given: &str, name: fn(&str) -> Option<&str>) -> String {
    let names: BTreeSet<_> =
        entries(given).into_iter().filter_map(name).map(str::trim).insert_all();
    let is_kept = |entry: &&str| name(entry).is_none_or(|name| !names.contains(name.trim()));
    entries(saved).into_iter().filter(is_kept).chain([given]).collect::<Vec<_>>().join(",")
}

/// Combines two lists of headers; `None` if one is not valid, which the check of the run reports.
fn merged_headers(saved: &str, given: &str) -> Option<String> {
    let (mut all, given) = (headers(saved.trim()).ok()?, headers(given.trim()).ok()?);
    let names: BTreeSet<_> = given.iter().map(|(name, _)| name.to_ascii_lowercase()).insert_all();
    all.retain(|(name, _)| !names.contains(&name.to_ascii_lowercase()));
    let lines = all.into_iter().chain(given).map(|(name, value)| format!("{name}: {value}"));
    Some(lines.collect::<Value>().to_string())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn list_for_one_run_keeps_the_other_entries_of_the_job() {
        for (executor, key, saved, given, right) in [
            ("shell", "env", "DAY=today, TARGET=a", "DAY=1", " TARGET=a,DAY=1"),
            ("docker", "env", "A=1, B=2\n", "B=,C=3", "A=1,B=,C=3"),
            ("shell", "env", "A=1", "", ""),
            ("shell", "env", "A=${param:a|or=1,2},B=2", "A=1", "B=2,A=1"),
            ("shell", "env", r#"{"A":"1,2","B":"2"}"#, "B=3", r#"{"A":"1,2","B":"3"}"#),
            ("shell", "env", "", "A=1", "A=1"),
            ("docker", "volumes", "a:/in:ro,b:/out", "c:/in", "b:/out,c:/in"),
            ("http", "headers", "Key: k\nDay: 1", r#"{"day":"2"}"#, r#"["Key: k","day: 2"]"#),
            ("grpc", "headers", r#"["key: k"]"#, "day: 2", r#"["key: k","day: 2"]"#),
            ("http", "headers", "Key: k", "nonsense", "nonsense"),
            ("shell", "command", "a,b", "c", "c"),
            ("exec", "headers", "a: 1", "b: 2", "b: 2"),
            ("own", "env", "A=1", "B=2", "B=2"),
        ] {
            assert_eq!(Executor::of(executor).merged_setting(key, saved, given), right, "{given}");
        }
    }
}
