//! Jobs with one field just below, at or just above its limit in `docs/reference/limits.md`.
//!
//! The checker `size limits`: a job is accepted up to the limit, and refused beyond it. The cluster
//! then has to store, replicate and run it like any other job.

use cronclave_core::jobs::json::parse_job;
use cronclave_core::jobs::valid;
use cronclave_core::state::level::Level;
use serde_json::{Value, json};

use super::Client;
use crate::plan::AT_LIMIT;

/// A field, its limit in the manual, and a value of a given size for a job.
type Boundary = (&'static str, usize, fn(usize, &Value) -> Value);

const BOUNDARIES: [Boundary; 10] = [
    ("description", 4_096, |size, _| json!("\u{e9}".repeat(size))),
    ("managed_by", 256, |size, _| json!("m".repeat(size))),
    ("priority", 1_000, |size, _| json!(size)),
    ("priority", 1_000, |size, _| json!(-(size as i64))),
    ("max_runtime", 3_660, |days, _| json!(format!("{}h", days * 24))),
    ("misfire_grace", 3_660, |days, _| json!(format!("{}h", days * 24))),
    ("shared_with", 64, |size, _| (0..size).map(|it| format!("t{it}")).collect()),
    ("prefer", 64, |size, _| (0..size).map(|it| (format!("tag-{it}"), "yes")).collect()),
    ("params", 64, |size, job| {
        let mut all = job["params"].as_object().cloned().unwrap_or_default();
        all.extend((all.len()..size).map(|it| (format!("p{it}"), json!({ "default": "x" }))));
        Value::Object(all)
    }),
    ("steps", 256, |size, _| {
        (0..size).map(|it| json!({ "name": format!("s{it}"), "command": "true" })).collect()
    }),
];

impl Client<'_> {
    /// Perhaps takes one field of a valid job to its limit.
    pub(super) fn go_to_limit(&mut self, job: &mut Value) {
        if !self.uses(AT_LIMIT, Level(10)) {
            return;
        }
        let (field, max, value) = self.pick(&BOUNDARIES);
        let size = max - 1 + self.draws.index(3);
        let mut changed = match field {
            // So many steps would take up the whole run, so only their check is tried.
            "steps" => json!({ "name": job["name"], "schedule": "@manually" }),
            _ => job.clone(),
        };
        changed[field] = value(size, job);
        let refusal = parse_job(changed.to_string().as_bytes(), &valid::check_schedule).err();
        if refusal.is_some() != (size > max) {
            let text = format!("{field} of size {size} gets {refusal:?}, and its limit is {max}");
            self.memory.violation = Some(("size limits", text));
        } else if refusal.is_none() && field != "steps" {
            *job = changed;
        }
    }
}
