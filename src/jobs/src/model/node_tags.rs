//! How the tags of a job select nodes, by Dkron's rule (see its `tags.go`).

use std::collections::BTreeMap;

use crate::collections::string_map::StringMap;

/// Values of the tag `role` that match every node, whatever its own `role` is. Jobs of Dkron use
/// the first.
const ROLES_OF_ALL: [&str; 2] = ["dkron", "cronclave"];

/// Returns whether a node with the tags `of_node` can run a job with the tags `of_job`.
pub fn fits(of_job: &StringMap, of_node: &BTreeMap<String, String>) -> bool {
    of_job.iter().all(|(key, value)| {
        let (key, value, count) = split_count(key, value);
        count != Some(0) && has(of_node, key, value)
    })
}

/// Returns on how many nodes a job with these tags runs; `None` for all that match.
pub fn node_count(tags: &StringMap) -> Option<usize> {
    tags.iter().filter_map(|(key, value)| split_count(key, value).2).min()
}

/// Returns whether a node has a tag that a job requires. In Dkron every node has the role `dkron`.
pub fn has(of_node: &BTreeMap<String, String>, key: &str, value: &str) -> bool {
    let is_any = key == "role" && ROLES_OF_ALL.contains(&value);
    is_any || of_node.get(key).is_some_and(|tag| tag == value)
}

/// Returns the key, the value and the count of a job's tag.
pub fn split_count<'a>(key: &'a str, value: &'a str) -> (&'a str, &'a str, Option<usize>) {
    match value.split_once(':') {
        None => (key, value, None),
        // A count that is not a number, or is below 1, matches no node, as in Dkron.
        Some((value, count)) => (key, value, Some(count.parse().unwrap_or(0))),
    }
}

/// Returns the major and the minor number in the reserved tag `version` of a node.
#[doc(hidden)]
pub fn version(tags: &BTreeMap<String, String>) -> Option<(u32, u32)> {
    let mut numbers = tags.get("version")?.split('.').map(str::parse);
    Some((numbers.next()?.ok()?, numbers.next()?.ok()?))
}
