//! Tests of settings whose number has reached its maximum.

use super::*;
use crate::model::pause_scope::Scope;
use crate::state::command::ClusterRule;
use crate::state::level::Level;
use crate::state::limits::LIMITS_MAX;
use crate::state::pauses::OPEN_MAX;

/// Fills a cluster with `max` rules, and checks that `allowed` ones are saved from level 9 on.
fn check(max: usize, rule: impl Fn(usize) -> ClusterRule, allowed: &[ClusterRule]) {
    let mut bench = Bench::default();
    for number in 0..max {
        assert_eq!(bench.run(Command::Rule(rule(number))), Applied::SettingsChanged);
    }
    let full = Applied::Rejected(Reject::TooManyRules(max as u64));
    for rule in allowed {
        assert_eq!(bench.run(Command::Rule(rule.clone())), full);
    }
    bench.run(Command::Raise { level: Level::NO_SILENT_LIMITS, by: String::new() });
    assert_eq!(bench.run(Command::Rule(rule(max))), full);
    for rule in allowed {
        assert_eq!(bench.run(Command::Rule(rule.clone())), Applied::SettingsChanged);
    }
}

#[test]
fn limit_can_be_changed_while_no_more_can_be_added() {
    let limit = |number: usize, max| ClusterRule::Limit { label: number.to_string(), max };
    check(LIMITS_MAX, |number| limit(number, Some(1)), &[limit(0, Some(2))]);
}

#[test]
fn pause_can_be_changed_and_the_cluster_paused_while_no_more_can_be_added() {
    let pause = |scope| ClusterRule::Pause { scope, reason: String::new(), allows_edits: true };
    let of_label = |number: usize| pause(Scope::Label(number.to_string()));
    check(OPEN_MAX, of_label, &[of_label(0), pause(Scope::Cluster)]);
}
