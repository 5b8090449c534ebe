//! What the data of commit `e7f16d68` adds to the jobs: their YAML texts, with comments and layout.

use serde_json::json;

use super::under_way::{get, post};
use crate::cluster::Cluster;

/// The job that is saved before the last snapshot.
pub(super) const IN_SNAPSHOT: &str = "commented";

/// The job that is saved after the last snapshot.
pub(super) const IN_LOG: &str = "annotated";

fn text(name: &str) -> String {
    let rest = "schedule: '@manually'   # never due\ncommand: date\n";
    format!("# Ask Zo\u{eb} first.\nname: {name}\n\n{rest}")
}

/// Has the old version save a job with its text.
pub(super) fn store(cluster: &Cluster, name: &str) {
    let job = json!({ "name": name, "schedule": "@manually", "command": "date" });
    post(cluster, "/v1/apply", &json!({ "jobs": [job], "sources": { name: text(name) } }));
}

/// Checks that both texts are exported as they were saved.
pub(super) fn check(cluster: &Cluster) {
    for name in [IN_SNAPSHOT, IN_LOG] {
        let exported = get(cluster, &format!("/v1/export?job={name}&sources=true"));
        assert_eq!(exported["sources"][name], text(name), "{exported:#}");
    }
}
