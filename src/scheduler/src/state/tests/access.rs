//! Tests of tokens, roles and expelled agents.

use super::*;
use crate::model::access::{Access, AccessChange, Denial, Rank, Role as Rights, Token};
use crate::model::definitions::{Edit, Item};
use crate::state::command::ClusterRule;
use crate::state::level::Level;

fn token(role: &str) -> Token {
    Token { hash: [7; 32], role: role.to_owned(), created: secs(1), expires: None, used: None }
}

impl Bench {
    fn access(&mut self, change: AccessChange) -> Applied {
        self.run(Command::Access(change))
    }

    fn grant(&mut self, name: &str, role: &str) -> Applied {
        self.access(AccessChange::Grant { name: name.to_owned(), token: token(role) })
    }
}

#[test]
fn the_first_token_closes_a_cluster_for_ever() {
    let mut bench = Bench::default();
    assert!(!bench.state.access().is_closed);
    assert_eq!(bench.grant("ada", "chief"), Applied::Rejected(Reject::RuleNotFound));
    assert!(!bench.state.access().is_closed, "there is no such role, and so no token");
    assert_eq!(bench.grant("ada", "admin"), Applied::SettingsChanged);
    assert!(bench.state.access().is_closed);
    bench.access(AccessChange::Revoke { name: "ada".to_owned() });
    let left = Access { is_closed: true, ..Access::default() };
    assert_eq!(**bench.state.access(), left);
    let again = AccessChange::Revoke { name: "ada".to_owned() };
    assert_eq!(bench.access(again), Applied::Rejected(Reject::RuleNotFound));
}

#[test]
fn cluster_that_is_bootstrapped_with_tokens_requires_them() {
    for (is_founded, level, is_closed) in
        [(false, Level::KNOWN, true), (true, Level::KNOWN, false), (false, Level::RULES, false)]
    {
        let mut bench = Bench::default();
        if is_founded {
            bench.run(Command::Found { cluster: ClusterId(3) });
        }
        bench.run(Command::Raise { level, by: String::new() });
        assert_eq!(bench.state.access().is_closed, is_closed, "{is_founded} {level:?}");
    }
}

#[test]
fn a_role_goes_only_when_no_token_has_it() {
    let mut bench = Bench::default();
    let role = Rights {
        rank: Rank::Operator,
        jobs: vec!["db-*".to_owned()],
        labels: Vec::new(),
        teams: Vec::new(),
    };
    bench.access(AccessChange::SetRole { name: "dba".to_owned(), role: role.clone() });
    bench.grant("ada", "dba");
    assert_eq!(bench.state.access().role("dba"), Some(role));
    let drop = || AccessChange::DropRole { name: "dba".to_owned() };
    assert_eq!(bench.access(drop()), Applied::Rejected(Reject::RoleInUse));
    bench.access(AccessChange::Revoke { name: "ada".to_owned() });
    assert_eq!(bench.access(drop()), Applied::SettingsChanged);
    assert_eq!(bench.access(drop()), Applied::Rejected(Reject::RuleNotFound));
}

#[test]
fn times_of_tokens_and_of_expelled_nodes_never_go_back() {
    let mut bench = Bench::default();
    bench.grant("ada", "viewer");
    let node = target("n1").name;
    for at in [5, 9, 7] {
        bench.access(AccessChange::Used { name: "ada".to_owned(), at: secs(at) });
        bench.access(AccessChange::Expel { node: node.clone(), at: secs(at) });
    }
    let access = bench.state.access();
    assert_eq!(access.tokens["ada"].used, Some(secs(9)));
    let refused = |at| access.refuses(&node, secs(at));
    assert_eq!((refused(8), refused(9), refused(10)), (true, true, false));
    assert!(!access.refuses(&target("n2").name, secs(1)));
}

#[test]
fn whoever_may_look_at_some_jobs_sees_nothing_of_the_others() {
    let mut bench = Bench::default();
    bench.run(Command::Raise { level: Level::KNOWN, by: String::new() });
    for job in ["db-save", "web"] {
        bench.put(spec(job));
        bench.fire(job, &["n1"]);
    }
    bench.run(Command::Rule(ClusterRule::Limit { label: "x".to_owned(), max: Some(1) }));
    let role = Rights { jobs: vec!["db-*".to_owned()], ..Rights::whole(Rank::Viewer) };
    let seen = bench.state.seen_by(&role);
    let jobs: Vec<&str> = seen.jobs().map(|job| job.spec.name.as_str()).collect();
    let runs: Vec<&str> = seen.open().map(|execution| execution.job.as_str()).collect();
    assert_eq!((jobs, runs), (vec!["db-save"], vec!["db-save"]));
    assert_eq!(bench.state.seen_by(&Rights::whole(Rank::Viewer)), bench.state);
}

#[test]
fn an_operator_may_disable_a_job_but_not_set_its_yaml_text() {
    let mut bench = Bench::default();
    bench.put(spec("a"));
    let old = Arc::clone(&bench.job("a").spec);
    let disabled = Arc::new(JobSpec { disabled: true, ..(*old).clone() });
    for new in [Arc::clone(&old), disabled] {
        let edit = Edit::new(Item::from(Arc::clone(&old)), new.into());
        let with_text = Edit { source: Some("# A comment".into()), ..edit.clone() };
        let check = |rank, edit| bench.state.check_edit(&Rights::whole(rank), edit);
        assert_eq!(check(Rank::Operator, &edit), Ok(()));
        assert_eq!(check(Rank::Operator, &with_text), Err(Denial::Rank(Rank::Editor)));
        assert_eq!(check(Rank::Editor, &with_text), Ok(()));
    }
}

#[test]
fn text_is_part_of_the_revision_and_replaces_none_that_its_client_has_not_seen() {
    let mut bench = Bench::default();
    bench.run(Command::Raise { level: Level::KNOWN, by: String::new() });
    bench.put(spec("a"));
    let (item, seen) = (Item::from(Arc::clone(&bench.job("a").spec)), bench.job("a").revision);
    let save = |text: &str| {
        let (source, revision) = (Some(text.into()), Some(seen));
        let edit = Edit { source, revision, ..Edit::new(item.clone(), item.clone()) };
        Command::Batch(vec![(edit, Timing { anchor: secs(0), next: None })])
    };
    assert!(matches!(bench.run(save("# Theirs")), Applied::Saved(_)));
    assert!(bench.job("a").revision > seen);
    assert_eq!(bench.run(save("# Mine")), Applied::Rejected(Reject::Changed));
    assert_eq!(bench.state.source(&name("a")).map(|it| &**it), Some("# Theirs"));
}
