//! Warns about nodes whose version ignores a setting of a job: [`warning`].
//!
//! The level of a cluster says nothing about its agents, which are upgraded at any time.

use std::collections::BTreeMap;

use cronclave_base::id::NodeName;
use cronclave_jobs::model::job::JobSpec;
use cronclave_jobs::model::node_tags::{fits, version};

/// The first version with `kill_grace`: its major and minor number.
const KILL_GRACE: (u32, u32) = (0, 5);

/// Returns a warning if the job can run on one of these nodes, and that would ignore its
/// `kill_grace`. Each node is given with its tags.
pub(crate) fn warning<'a>(
    spec: &JobSpec,
    nodes: impl Iterator<Item = (&'a NodeName, &'a BTreeMap<String, String>)>,
) -> Option<String> {
    spec.kill_grace()?;
    let mut older = nodes.filter(|(_, tags)| {
        version(tags).is_some_and(|version| version < KILL_GRACE) && fits(&spec.tags, tags)
    });
    let (first, _) = older.next()?;
    let more = match older.count() {
        0 => String::new(),
        count => format!(" and {count} more"),
    };
    Some(format!(
        "kill_grace has no effect on the node {first}{more}, where a timeout kills at once: \
         upgrade to version 0.5.0 or later"
    ))
}

#[cfg(test)]
mod tests {
    use cronclave_jobs::executors::plugins::Plugins;
    use cronclave_jobs::model::json::parse_job_with_plugins;

    use super::*;

    #[test]
    fn only_older_nodes_that_can_run_the_job_are_named() {
        let nodes = [("new", "0.10.0", "a"), ("apart", "0.4.0", "b"), ("old", "0.4.0", "a")];
        let nodes = nodes.map(|(name, version, dc)| {
            let tags = [("version", version), ("dc", dc)];
            let tags = tags.map(|(key, value)| (key.to_owned(), value.to_owned()));
            (NodeName::new(name).unwrap(), BTreeMap::from(tags))
        });
        let of = |grace: &str| {
            let job = format!(
                r#"{{"name":"a","schedule":"@daily","executor":"shell","tags":{{"dc":"a"}},
                     "executor_config":{{"command":"a","kill_grace":"{grace}"}}}}"#
            );
            let read = parse_job_with_plugins(job.as_bytes(), &Plugins::Any, &|_| Ok(()));
            warning(&read.unwrap().0, nodes.iter().map(|(name, tags)| (name, tags)))
        };
        assert!(of("90s").unwrap().starts_with("kill_grace has no effect on the node old, "));
        assert_eq!(of(""), None);
    }
}
