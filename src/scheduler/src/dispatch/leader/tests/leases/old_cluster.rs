//! Tests of what waits for the leases and runs of an old cluster, and what does not.

use super::*;
use crate::model::access::{Rank, Role};
use crate::model::definitions::Edit;
use crate::model::predecessors::{Extent, OldRun};
use crate::planning::plan::restore::{Backup, SavedJob};
use crate::state::admission::AdmissionView;
use crate::state::command::{ClusterRule, Timing};
use crate::state::parts::Part;

/// Returns a job without a lease, with the fields of `more`.
fn job(name: &str, more: Value) -> Value {
    let mut job = json!({ "name": name, "schedule": "@manually", "concurrency": "forbid",
        "tags": { "role": "work:1" }, "executor": "shell",
        "executor_config": { "command": "true" } });
    job.as_object_mut().unwrap().extend(more.as_object().unwrap().clone());
    job
}

fn name(text: &str) -> JobName {
    JobName::new(text).unwrap()
}

impl World {
    fn start(&mut self, jobs: &[&str]) {
        for it in jobs {
            let Bench { leader, state, nodes, now, .. } = &mut self.bench;
            let claim =
                leader.claim_manual_in(state, now.wall, state.job(&name(it)).unwrap(), nodes);
            self.apply(Command::Claim(vec![claim.unwrap()]));
            self.settle();
        }
    }

    fn started(&self) -> Vec<(&str, i64)> {
        self.launched.iter().map(|(_, at, spec)| (spec.job.as_str(), *at)).collect()
    }

    fn reasons(&self) -> Vec<String> {
        let mut view = AdmissionView::new(&self.bench.state, self.bench.now.wall);
        self.bench.state.open().filter_map(|it| view.reason(it)).collect()
    }

    fn limit(&mut self, max: u32) {
        self.apply(Command::Rule(ClusterRule::Limit { label: "db".to_owned(), max: Some(max) }));
    }

    fn restore(&mut self, cluster: &str, job: &Value, extent: Extent) {
        let spec = Arc::new(parse_job(job.to_string().as_bytes(), &|_| Ok(())).unwrap());
        let mut backup = Backup { cluster: cluster.to_owned(), ..Backup::default() };
        backup.jobs.insert(spec.name.clone(), SavedJob::new(spec));
        let (now, role) = (self.bench.now.wall, Role::whole(Rank::Admin));
        let mut plan = backup.plan(&self.bench.state, now, &role, false).unwrap().plan;
        backup.await_leases(&mut plan, extent);
        let edits = plan.edits.into_iter().map(|it| (it, Timing { anchor: now, next: None }));
        self.apply(Command::Transaction(Part::new(0, 1, edits.collect())));
    }

    fn save(&mut self, job: &Value) {
        let spec = parse_job(job.to_string().as_bytes(), &|_| Ok(())).unwrap();
        self.bench.put_with("", |_| spec);
    }

    fn set_old_runs(&mut self, old_runs: Vec<OldRun>) {
        let mut profile = NodeProfile::new(self.bench.nodes[0].name.clone(), NodeId(1));
        (profile.tags, profile.old_runs) = (self.bench.nodes[0].tags.clone(), old_runs);
        let mut news = NodeNews::default();
        news.described = vec![Arc::new(profile)];
        self.apply(Command::Nodes(Box::new(news)));
    }
}

#[test]
fn each_job_waits_for_its_own_lease_also_through_an_election() {
    let mut world = World::new(&[
        job("short", json!({ "lease": "20s" })),
        job("long", json!({ "lease": "2h" })),
        job("overlapping", json!({ "lease": "2h", "concurrency": "allow" })),
        job("limited", json!({ "metadata": { "db": "main" } })),
    ]);
    world.limit(1);
    world.recover();
    world.start(&["short", "long", "overlapping", "limited"]);
    let ends = ["00:17:06", "02:46:41"];
    let reason =
        |end| format!("it waits: a lease of the old cluster may be valid until 1970-01-01T{end}Z");
    assert_eq!(world.reasons(), ends.map(reason));
    assert_eq!(world.bench.state.waiting().count(), 2, "they take no slots");
    world.after(20);
    world.bench.elect_leader();
    world.after(10);
    assert_eq!(world.started(), [("overlapping", 1_000), ("limited", 1_000), ("short", 1_026)]);
}

#[test]
fn old_lease_takes_only_its_own_place_in_a_limit_even_if_its_job_is_deleted() {
    let limited = |name| job(name, json!({ "metadata": { "db": "main" } }));
    let leased = job("leased", json!({ "lease": "20s", "metadata": { "db": "main" } }));
    let mut world = World::new(&[leased, limited("first"), limited("second")]);
    world.limit(2);
    world.recover();
    world.apply(Command::DeleteJob { name: name("leased") });
    world.start(&["first", "second"]);
    assert!(world.reasons()[0].contains("may fill the limit of db until"), "{:?}", world.reasons());
    world.after(30);
    assert_eq!(world.started(), [("first", 1_000), ("second", 1_026)]);
}

#[test]
fn operator_ends_the_wait_of_one_job_or_of_all() {
    let mut world = World::new(&["a", "b", "c"].map(|it| job(it, json!({ "lease": "2h" }))));
    world.recover();
    world.start(&["a", "b", "c"]);
    for jobs in [vec![name("b")], Vec::new()] {
        world.apply(Command::Run(Box::new(RunCommand::ReleaseOldLeases(jobs))));
        world.after(1);
    }
    let mut started = world.started();
    started.sort_unstable();
    assert_eq!(started, [("a", 1_002), ("b", 1_001), ("c", 1_002)]);
    assert!(world.bench.state.awaited_leases(world.bench.now.wall).is_empty());
}

#[test]
fn clock_that_is_set_leaves_the_rest_of_the_wait_as_it_is() {
    let mut world = World::new(&[leased()]);
    world.recover();
    let to = Wall::from_secs(50_000);
    world.apply(Command::SetClock { to });
    let ends = Vec::from_iter(world.bench.state.awaited_leases(to).into_values());
    assert_eq!(ends, [Wall::from_secs(50_026)]);
}

#[test]
fn restored_job_waits_if_its_backup_is_of_another_cluster() {
    let leased = |name| job(name, json!({ "lease": "20s" }));
    for (is_other, extent, expected) in [
        (true, Extent::Jobs, &["restored"][..]),
        (true, Extent::Cluster, &["later", "restored"]),
        (false, Extent::Cluster, &[]),
    ] {
        let mut world = World::new(&[leased("own")]);
        world.apply(Command::Found { cluster: ClusterId(8) });
        let cluster = if is_other { ClusterId(99) } else { world.bench.state.cluster().unwrap() };
        world.restore(&cluster.to_string(), &leased("restored"), extent);
        world.save(&leased("later"));
        let awaited = world.bench.state.awaited_leases(world.bench.now.wall);
        assert_eq!(Vec::from_iter(awaited.keys().map(JobName::as_str)), expected);
        world.start(&["own", "restored"]);
        assert_eq!(world.launched.len(), if is_other { 1 } else { 2 });
    }
}

#[test]
fn run_that_an_agent_has_taken_along_holds_its_job_and_its_id() {
    let on_a = json!({ "tags": { "host": "a" } });
    let mut world = World::new(&["long", "twin", "other"].map(|it| job(it, on_a.clone())));
    let claim = LogIndex(world.bench.state.applied().unwrap().0 + 2);
    let execution = ExecutionId { claim, slot: 0 };
    world.set_old_runs(vec![OldRun { execution, job: name("long") }]);
    world.start(&["twin", "long", "other"]);
    assert_eq!(world.reasons(), ["it waits: a run of the old cluster is still active on a"; 2]);
    world.after(5);
    world.set_old_runs(Vec::new());
    world.after(1);
    assert_eq!(world.started(), [("other", 1_000), ("twin", 1_006), ("long", 1_006)]);
}

#[test]
fn old_run_holds_its_job_after_a_rename_and_the_place_of_its_caller() {
    let step = json!({ "name": "call", "executor": "job", "executor_config": { "job": "load" } });
    let labels = json!({ "db": "main" });
    let flow =
        json!({ "name": "flow", "schedule": "@manually", "metadata": labels, "steps": [step] });
    let mut world =
        World::new(&[job("load", json!({})), job("peer", json!({ "metadata": labels })), flow]);
    world.limit(1);
    world.recover();
    let execution = ExecutionId { claim: LogIndex(999), slot: 0 };
    world.set_old_runs(vec![OldRun { execution, job: name("load") }]);
    let spec = Arc::clone(&world.bench.state.job(&name("load")).unwrap().spec);
    let renamed = Arc::new(JobSpec { name: name("renamed"), ..JobSpec::clone(&spec) });
    let (edit, anchor) = (Edit::new(spec.into(), renamed.into()), world.bench.now.wall);
    world.apply(Command::Transaction(Part::new(0, 1, vec![(edit, Timing { anchor, next: None })])));
    world.start(&["renamed", "peer"]);
    assert_eq!(world.reasons(), ["it waits: a run of the old cluster is still active on a"; 2]);
}
