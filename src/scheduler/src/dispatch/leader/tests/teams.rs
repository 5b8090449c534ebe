//! Tests of teams: their nodes, secrets, quotas and turns, and what their members may do and see.

mod changes;
mod pauses;
mod sharing;

use serde_json::{Value, json};

use super::*;
use crate::codec::{decode, encode};
use crate::history::audit_entry::Author;
use crate::history::change::Change;
use crate::model::access::{AccessChange, Credential, Denial, Rank, Role, Token};
use crate::model::definitions::DefinitionKind;
use crate::model::json::parse_job;
use crate::model::nodes::{NodeNews, NodeProfile};
use crate::model::secrets::{Secret, SecretUsers};
use crate::model::teams::{Team, Teams};
use crate::state::command::ClusterRule;
use crate::state::command_result::Reject;

const DONE: Applied = Applied::SettingsChanged;

fn name(job: &str) -> JobName {
    JobName::new(job).unwrap()
}

fn spec(job: &str, more: Value) -> Arc<JobSpec> {
    let mut all = json!({ "name": job, "schedule": "@manually", "executor": "shell",
                          "executor_config": { "command": "true" } });
    all.as_object_mut().unwrap().extend(more.as_object().unwrap().clone());
    Arc::new(parse_job(all.to_string().as_bytes(), &|_| Ok(())).unwrap())
}

fn using(secret: &str) -> Value {
    json!({ "executor_config": { "command": format!("echo ${{secret:{secret}}}") } })
}

fn denied(denial: Denial) -> Applied {
    Applied::Rejected(Reject::Denied(denial))
}

/// A cluster with the teams `web` and `data`, a node of each, and a shared one that only `data`
/// uses.
fn two_teams() -> Bench {
    let mut bench = Bench::new(&[("web-1", &[]), ("data-1", &[]), ("shared", &[])]);
    bench.set_team("web", |_| {});
    bench.set_team("data", |team| team.account = "data".to_owned());
    bench
}

impl Bench {
    fn set_team(&mut self, team: &str, change: impl FnOnce(&mut Team)) -> Applied {
        let mut it = self.state.teams().get(team).map(|it| Team::clone(it)).unwrap_or(changed!(
            Team::default(),
            prefixes = vec![format!("{team}-")],
            nodes = vec![format!("{team}-*")]
        ));
        change(&mut it);
        let change = AccessChange::SetTeam { name: team.to_owned(), team: Some(Arc::new(it)) };
        let applied = self.apply(Command::Access(change));
        for node in &mut self.nodes {
            node.audience = Audience::new(self.state.teams(), &node.name, None, true);
        }
        applied
    }

    /// Makes the nodes known to the state, each after a `change`.
    fn introduce(&mut self, change: impl Fn(&mut NodeProfile)) {
        let mut news = NodeNews::default();
        for node in &self.nodes {
            let mut it =
                changed!(NodeProfile::new(node.name.clone(), node.id), tags = node.tags.clone());
            change(&mut it);
            news.described.push(Arc::new(it));
        }
        self.learn(news);
    }

    fn learn(&mut self, news: NodeNews) {
        self.apply(Command::Nodes(Box::new(news)));
        for node in &mut self.nodes {
            node.limits = self.state.limits_of(&node.name, node.id);
            node.audience =
                self.state.known_node(&node.name).unwrap().profile.audience(self.state.teams());
        }
    }

    /// Applies a command of a client that has `role`.
    fn apply_as(&mut self, role: &str, command: Command) -> (Applied, Vec<Change>) {
        assert_eq!(self.apply(grant("caller", role)), DONE);
        let credential = Some(Credential::of(&[1; 32]));
        let by = Some(Arc::new(Author { name: "caller".into(), from: String::new(), credential }));
        let entry = Stamped { stamp: self.now.wall, id: None, command, by };
        self.state.apply(LogIndex(self.index().0 + 1), &entry)
    }

    fn saving(&self, job: &str, more: Value) -> Command {
        Command::PutJob {
            spec: spec(job, more),
            timing: Timing { anchor: self.now.wall, next: None },
        }
    }

    fn store(&mut self, job: &str, more: Value) -> Applied {
        self.apply(self.saving(job, more))
    }

    fn save_as(&mut self, role: &str, job: &str, more: Value) -> Applied {
        self.apply_as(role, self.saving(job, more)).0
    }

    fn set_role(&mut self, name: &str, jobs: &[&str], labels: &[&str]) -> Role {
        let [jobs, labels] =
            [jobs, labels].map(|it| it.iter().map(|it| (*it).to_owned()).collect());
        let role = Role { jobs, labels, ..Role::whole(Rank::Editor) };
        self.apply(Command::Access(AccessChange::SetRole {
            name: name.into(),
            role: role.clone(),
        }));
        role
    }

    fn by_hand(&mut self, job: &str) -> Claim {
        let job = self.state.job(&name(job)).unwrap();
        self.leader.claim_manual(self.now.wall, job, &self.nodes).unwrap()
    }

    fn run_by_hand(&mut self, job: &str) {
        let claim = self.by_hand(job);
        self.apply(Command::Claim(vec![claim]));
    }

    /// Applies the placements of a step, and returns the jobs that have runs in progress.
    fn running(&mut self) -> Vec<String> {
        let placements = self.step().placements;
        self.apply(Command::Place(placements));
        self.leader.on_placed();
        let runs: BTreeMap<_, _> = self.state.assigned().map(|it| (it.group, &it.job)).collect();
        runs.values().map(ToString::to_string).collect()
    }

    /// Ends all executions that have a node with this output, and returns what is stored of it.
    fn end_all(&mut self, output: &str) -> Vec<Arc<str>> {
        let ids: Vec<ExecutionId> = self.state.assigned().map(|it| it.id).collect();
        let result = RunResult { outcome: Outcome::Succeeded, output: output.into(), ..lost("") };
        let changes = ids.into_iter().flat_map(|execution| {
            self.apply_as("admin", Command::Finished { execution, result: result.clone() }).1
        });
        let output =
            |change| if let Change::Put(it) = change { Some(it.output.clone()) } else { None };
        changes.filter_map(output).collect()
    }
}

fn grant(name: &str, role: &str) -> Command {
    let token =
        Token { hash: [1; 32], role: role.into(), created: Wall::EPOCH, expires: None, used: None };
    Command::Access(AccessChange::Grant { name: name.to_owned(), token })
}

fn secret(name: &str, jobs: &[&str], users: Option<SecretUsers>) -> Command {
    let jobs = jobs.iter().map(|it| (*it).to_owned()).collect();
    let secret = Some(Arc::new(Secret { sealed: vec![1], jobs, set: Wall::EPOCH, users }));
    Command::Rule(ClusterRule::Secret { name: name.to_owned(), secret })
}

#[test]
fn teams_share_no_prefix_node_or_account() {
    let mut bench = two_teams();
    let changes: [fn(&mut Team); 6] = [
        |it| it.prefixes = vec!["web-shop-".to_owned()],
        |it| it.prefixes = vec!["w".to_owned()],
        |it| it.nodes = vec!["*-1".to_owned()],
        |it| it.account = "data".to_owned(),
        |it| it.account = "root".to_owned(),
        |it| it.prefixes.clear(),
    ];
    for change in changes {
        assert_eq!(bench.set_team("shop", change), Applied::Rejected(Reject::BadTeam));
    }
    assert_eq!(bench.set_team("shop", |it| it.prefixes.push("webshop-".to_owned())), DONE);
    let owners = ["web-a", "webshop-a", "web", "zoo"].map(|it| bench.state.teams().owner_of(it));
    assert_eq!(owners, [Some("web"), Some("shop"), None, None]);
}

#[test]
fn jobs_run_on_the_nodes_of_their_team_and_on_shared_ones_under_its_account() {
    let mut bench = two_teams();
    for job in ["web-a", "data-a", "other"] {
        bench.store(job, json!({}));
        bench.run_by_hand(job);
    }
    let orders = bench.step().orders.into_iter().map(|(node, Order { spec, .. })| {
        let confined = spec.confinement.map(|it| (it.account, it.is_shared));
        (spec.job.to_string(), node.0, confined)
    });
    let expected = [
        ("web-a", 1, Some(("", false))),
        ("data-a", 2, Some(("data", false))),
        ("data-a", 3, Some(("data", true))),
        ("other", 3, None),
    ];
    let owned = |(job, node, it): (&str, u64, Option<(&str, bool)>)| {
        (job.to_owned(), node, it.map(|(account, is_shared)| (account.to_owned(), is_shared)))
    };
    assert_eq!(orders.collect::<Vec<_>>(), expected.map(owned));
}

#[test]
fn certificate_of_a_node_counts_more_than_its_name() {
    let teams: Teams = two_teams().state.teams().clone();
    let node = NodeName::new("web-9").unwrap();
    let takes = |team, runs| {
        ["web-a", "data-a", "a"].map(|it| Audience::new(&teams, &node, team, runs).takes(&name(it)))
    };
    assert_eq!(takes(Some("data"), true), [false, true, false]);
    assert_eq!(takes(Some("deleted"), true), [false; 3]);
    assert_eq!(takes(None, false), [false; 3]);
}

#[test]
fn no_order_goes_to_a_node_that_the_team_has_lost_or_that_cannot_confine_it() {
    let mut bench = two_teams();
    bench.store("data-a", json!({}));
    bench.run_by_hand("data-a");
    bench.set_team("data", |team| team.account.clear());
    bench.nodes[1].level = Level::BATCHES;
    let step = bench.step();
    let reasons: Vec<&str> = step.lost.iter().map(|(_, it)| it.reason.as_str()).collect();
    assert!(step.orders.is_empty() && reasons[0].contains("older version"), "{reasons:?}");
    assert_eq!(reasons[1], "shared does not run this job any more");
}

#[test]
fn job_gets_no_secret_of_another_team_or_of_a_rule_and_cannot_look_on_a_shared_node() {
    for (used, orders) in [("data-key", 2), ("all", 2), ("web-key", 0), ("pager", 1), ("file", 1)] {
        let mut bench = two_teams();
        for name in ["data-key", "web-key", "all"] {
            bench.apply(secret(name, &[], None));
        }
        bench.apply(secret("pager", &[], Some(SecretUsers::Rules)));
        bench.store("data-a", using(used));
        bench.run_by_hand("data-a");
        let step = bench.step();
        assert_eq!((step.orders.len(), step.lost.len()), (orders, 2 - orders), "{used}");
        assert!(step.orders.iter().all(|(_, it)| it.spec.secrets.len() == orders - 1), "{used}");
    }
}

#[test]
fn runs_wait_for_the_quotas_of_their_team_and_not_for_those_of_another() {
    let mut bench = two_teams();
    bench.set_team("web", |it| (it.quotas.runs, it.quotas.runs_per_minute) = (Some(2), Some(3)));
    bench.store("web-a", json!({}));
    bench.store("data-a", json!({}));
    (0..5).for_each(|_| bench.run_by_hand("web-a"));
    bench.run_by_hand("data-a");
    assert_eq!(bench.running(), ["web-a", "web-a", "data-a"]);
    let mut forced = bench.by_hand("web-a");
    forced.plan = Plan::Force(vec![Target { id: NodeId(1), name: bench.nodes[0].name.clone() }]);
    bench.apply(Command::Claim(vec![forced]));
    assert_eq!(bench.state.usage("web", bench.now.wall).runs, 2, "force does not lift a quota");
    assert_eq!(decode::<State>("state", &encode(&bench.state)).unwrap(), bench.state);
    bench.end_all("");
    assert_eq!(bench.running(), ["web-a"]);
    bench.end_all("");
    assert!(bench.running().is_empty());
    let wait = bench.step().wake.unwrap().saturating_since(bench.now.mono);
    assert_eq!(wait, Duration::from_secs(20), "until the next minute");
    bench.pass(wait);
    assert_eq!(bench.running(), ["web-a", "web-a"]);
}

#[test]
fn run_that_replaces_another_is_not_skipped_for_the_full_queue_of_its_team() {
    let mut bench = two_teams();
    bench.set_team("web", |it| it.quotas.runs = Some(1));
    bench.store("web-a", json!({ "concurrency": "replace" }));
    bench.store("web-b", json!({}));
    bench.run_by_hand("web-a");
    let claim = bench.by_hand("web-b");
    bench.apply(Command::Claim(vec![claim; 10_001]));
    assert_eq!(bench.state.waiting().count(), 10_000);
    for _ in 0..2 {
        bench.run_by_hand("web-a");
        assert_eq!(bench.state.waiting().filter(|it| it.job == name("web-a")).count(), 1);
    }
}

#[test]
fn quotas_of_jobs_and_of_output_hold() {
    let mut bench = two_teams();
    bench.set_team("web", |it| (it.quotas.jobs, it.quotas.output_per_day) = (Some(1), Some(1_500)));
    bench.store("web-a", json!({}));
    assert_eq!(bench.store("web-b", json!({})), Applied::Rejected(Reject::QuotaOfJobs(1)));
    assert!(matches!(bench.store("web-a", json!({ "retries": 1 })), Applied::Put { .. }));
    let mut stored = |after: u64| {
        bench.pass(Duration::from_secs(after));
        bench.run_by_hand("web-a");
        let output = bench.end_all(&"#".repeat(1_000)).remove(0);
        (output.matches('#').count(), output.starts_with("[cut: "))
    };
    let expected = [(1_000, false), (500, true), (256, true), (1_000, false)];
    assert_eq!([0, 0, 0, 86_400].map(&mut stored), expected);
}

#[test]
fn teams_take_turns_at_a_shared_limit_whatever_else_they_run() {
    let mut bench = two_teams();
    for label in ["db", "web-own"] {
        bench.apply(Command::Rule(ClusterRule::Limit { label: label.to_owned(), max: Some(1) }));
    }
    // The limit of a team does not count the jobs of another one.
    bench.store("data-a", json!({ "metadata": { "db": "", "web-own": "" } }));
    bench.store("web-a", json!({ "metadata": { "db": "" } }));
    bench.store("web-b", json!({ "metadata": { "web-own": "" } }));
    // An older run of the team that cannot start does not take its turn.
    bench.store("web-c", json!({ "concurrency": "queue" }));
    (0..2).for_each(|_| bench.run_by_hand("web-c"));
    bench.end_all("");
    bench.store("web-c", json!({ "tags": { "gone": "yes" } }));
    (0..20).for_each(|_| bench.run_by_hand("data-a"));
    (0..2).for_each(|_| bench.run_by_hand("web-a"));
    for job in ["data-a", "web-a", "data-a", "web-a", "data-a", "data-a"] {
        bench.running();
        bench.run_by_hand("web-b");
        assert_eq!(bench.running(), [job, "web-b"]);
        bench.end_all("");
    }
}

#[test]
fn flood_of_one_team_does_not_keep_the_job_of_another_from_the_first_entry() {
    let mut bench = two_teams();
    let due = bench.now.wall + Duration::from_secs(1);
    let flood = (0..2_000).flat_map(|it| [format!("data-{it}"), format!("a{it}")]);
    for job in flood.chain(["web-a".to_owned()]) {
        let spec = spec(&job, json!({ "schedule": "* * * * * *" }));
        bench.apply(Command::PutJob { spec, timing: Timing { anchor: due, next: Some(due) } });
    }
    bench.pass(Duration::from_secs(1));
    let claims = bench.claim();
    assert_eq!(claims.len(), CLAIMS_MAX);
    assert!(claims[..3].iter().any(|claim| claim.job == name("web-a")));
}

#[test]
fn member_gets_the_same_answer_for_a_name_of_another_team_whether_it_is_taken_or_not() {
    let mut bench = two_teams();
    bench.store("data-a", json!({}));
    bench.apply(secret("data-a", &[], None));
    for it in ["data-a", "data-b"] {
        let mut answer = |command| bench.apply_as("web:admin", command).0;
        assert_eq!(answer(Command::DeleteJob { name: name(it) }), denied(Denial::Hidden));
        assert_eq!(answer(secret(it, &[], None)), denied(Denial::NotOfTheTeam));
        assert_eq!(bench.save_as("web:admin", it, json!({})), denied(Denial::NotCovered));
        let child = bench.save_as("web:admin", "web-b", json!({ "parents": [it] }));
        assert_eq!(child, denied(Denial::ParentNotShared));
    }
    let both = "web:admin,data:viewer";
    assert_eq!(bench.save_as(both, "data-a", json!({})), denied(Denial::Rank(Rank::Editor)));
    assert_eq!(bench.apply_as(both, secret("web-a", &[], None)).0, DONE);
    assert_eq!(bench.apply_as(both, grant("web/ci", "web:editor")).0, DONE);
    for (token, role) in [("web/ci", "admin"), ("web/ci", both), ("ci", "web:viewer")] {
        assert_eq!(bench.apply_as(both, grant(token, role)).0, denied(Denial::NotOfTheTeam));
    }
}

#[test]
fn owner_can_delete_or_unshare_a_parent_and_the_child_of_another_team_says_so() {
    let shared = json!({ "shared_with": ["web"] });
    for way in 0..3 {
        let mut bench = two_teams();
        bench.store("data-a", shared.clone());
        bench.save_as("web:editor", "web-b", json!({ "parents": ["data-a"] }));
        let command = match way {
            0 => Command::DeleteJob { name: name("data-a") },
            1 => Command::DeleteTree { name: name("data-a") },
            _ => bench.saving("data-a", json!({})),
        };
        let (applied, changes) = bench.apply_as("data:editor", command);
        assert!(!matches!(applied, Applied::Rejected(_)), "{applied:?}");
        let child = &bench.state.job(&name("web-b")).unwrap().spec;
        assert!(child.disabled && !child.is_child());
        let why = "its parent data-a";
        let says = |it: &Change| matches!(it, Change::Put(it) if it.reason.starts_with(why));
        assert!(changes.iter().any(says), "{changes:?}");
    }
}

#[test]
fn role_by_labels_cannot_name_its_way_to_a_team_or_to_the_secret_of_others() {
    let mut bench = two_teams();
    bench.set_role("shop", &[], &["shop"]);
    bench.set_role("bank", &["bank-*"], &[]);
    bench.apply(secret("key", &["bank-*", "shop-*"], None));
    let mut job = using("key");
    job["metadata"] = json!({ "shop": "" });
    assert_eq!(bench.save_as("shop", "web-a", job.clone()), denied(Denial::NotCovered));
    assert_eq!(bench.save_as("shop", "bank-a", job.clone()), denied(Denial::SecretOfOthers));
    assert!(matches!(bench.save_as("shop", "shop-a", job), Applied::Put { .. }));
}

#[test]
fn what_a_restricted_role_changes_is_confined_and_what_it_had_saved_stays() {
    let mut bench = two_teams();
    let role = bench.set_role("bank", &["bank-*"], &[]);
    bench.store("bank-a", json!({}));
    let old = spec("bank-a", json!({}));
    let is_confined =
        |more| bench.state.as_saved_by(&role, &spec("bank-a", more), Some(&old)).rules().confined;
    let changes = [json!({}), json!({ "disabled": true }), json!({ "retries": 1 })];
    assert_eq!(changes.map(is_confined), [false, false, true]);
    assert_eq!(bench.state.unconfined_jobs().collect::<Vec<_>>(), [(&name("bank-a"), "bank")]);
    let mut claim = bench.by_hand("bank-a");
    let Plan::Run(targets) = claim.plan else { panic!() };
    let settings = Arc::new(StringMap::from([("command".into(), "id".into())]));
    claim.plan = Plan::With { targets, is_forced: false, settings };
    bench.apply_as("bank", Command::Claim(vec![claim]));
    assert!(bench.step().orders[0].1.spec.confinement.is_some());
}

#[test]
fn view_of_a_team_has_no_trace_of_another() {
    let mut bench = two_teams();
    for team in ["web", "data"] {
        let it = format!("{team}-a");
        bench.store(&it, json!({ "metadata": { &it: "" } }));
        bench.apply(secret(&it, &[], None));
        bench.apply(Command::Rule(ClusterRule::Limit { label: it.clone(), max: Some(5) }));
        bench.apply(grant(&format!("{team}/ci"), &format!("{team}:viewer")));
        bench.run_by_hand(&it);
        bench.end_all("");
    }
    bench.run_by_hand("web-a");
    bench.run_by_hand("data-a");
    let role = bench.state.access().role("web:admin").unwrap();
    let view = bench.state.seen_by(&role);
    assert!(!format!("{view:?}").replace("metadata", "").contains("data"), "{view:?}");
    assert_eq!((view.job_count(), view.open_count(), view.totals().succeeded), (1, 1, 1));
    assert_eq!(view.tally().days().map(|day| day.succeeded).sum::<u64>(), 1);
    assert_eq!(view.access().tokens.keys().collect::<Vec<_>>(), ["web/ci"]);
    let kinds = bench.state.lost_by_team("web", None).into_iter().map(|key| key.kind);
    let expected = [DefinitionKind::Job, DefinitionKind::Secret, DefinitionKind::Limit];
    assert_eq!(kinds.collect::<Vec<_>>(), expected);
}
