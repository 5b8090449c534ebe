mod absences;
mod away;
mod clock;
mod leases;
mod notifications;
mod orders;
#[cfg(feature = "planted-faults")]
mod overload;
mod pauses;
mod rules;
mod sizes;
mod slots;
mod steps;
mod stored_texts;
mod teams;
mod young;
mod zone_rules;

use std::sync::Arc;

use super::*;
use crate::collections::boxed_default::BoxedDefault;
use crate::collections::string_map::StringMap;
use crate::id::{LogIndex, Revision};
use crate::model::job::{Concurrency, JobSpec};
use crate::model::late_times::SPANS_MAX;
use crate::state::command::{Stamped, Timing};
use crate::state::command_result::Applied;
use crate::state::level::Level;
use crate::test_driver::{Driver, take_commands};

const MINUTE: Duration = Duration::from_secs(60);

/// A node's name and tags.
type Named<'a> = (&'a str, &'a [(&'a str, &'a str)]);

/// A leader with its replicated state and a clock, without a network.
type Bench = Driver;

impl Bench {
    /// Creates a leader at second 1,000 of both clocks, with these nodes, each connected.
    fn new(nodes: &[Named<'_>]) -> Self {
        let at = Now { mono: Mono::from_micros(1_000_000_000), wall: Wall::from_secs(1_000) };
        let mut bench = Self::with_leader(Term(3), at);
        for (name, tags) in nodes {
            let tags = tags.iter().map(|(key, value)| ((*key).into(), (*value).into()));
            bench.add_node(NodeName::new(*name).unwrap(), tags.collect());
        }
        bench
    }

    fn apply(&mut self, command: Command) -> Applied {
        let (applied, _) = self.append(command);
        crate::state::tests::check_sometimes(&self.state);
        applied
    }

    fn put(&mut self, schedule: &str, tags: &[(&str, &str)]) {
        self.put_as(schedule, tags, Concurrency::Allow);
    }

    fn put_as(&mut self, schedule: &str, tags: &[(&str, &str)], concurrency: Concurrency) {
        let tags = tags.iter().map(|(key, value)| ((*key).into(), (*value).into())).collect();
        self.put_with(schedule, |spec| JobSpec { tags, concurrency, ..spec });
    }

    /// Saves a job that runs on all nodes and has no retries. `change` can change its definition.
    fn put_with(&mut self, schedule: &str, change: impl FnOnce(JobSpec) -> JobSpec) {
        let spec = change(JobSpec {
            name: JobName::new("job").unwrap(),
            displayname: BoxedDefault::default(),
            schedule: schedule.into(),
            timezone: BoxedDefault::default(),
            owner: BoxedDefault::default(),
            owner_email: BoxedDefault::default(),
            disabled: false,
            tags: StringMap::default(),
            metadata: StringMap::default(),
            retries: 0,
            concurrency: Concurrency::Allow,
            executor: "shell".into(),
            executor_config: StringMap::from([("command".into(), "true".into())]),
            ephemeral: false,
            starts_at: None,
            expires_at: None,
            rules: None,
        });
        let anchor = self.now.wall;
        let parsed = crate::dispatch::timing::parse(&spec, "").unwrap();
        let next = crate::dispatch::timing::next_after(&parsed, &spec, anchor, anchor);
        self.apply(Command::PutJob { spec: spec.into(), timing: Timing { anchor, next } });
    }

    fn job(&self) -> &Job {
        self.state.jobs().next().unwrap()
    }

    /// Ends the execution with this scheduled time successfully.
    fn finish(&mut self, due: i64) {
        let execution = self.state.open().find(|execution| execution.due.as_secs() == due);
        let execution = execution.expect("it is open").id;
        let result = RunResult { outcome: Outcome::Succeeded, ..lost("") };
        self.apply(Command::Finished { execution, result });
    }

    /// Takes a step, and applies the claims that it proposes.
    fn claim(&mut self) -> Vec<Claim> {
        let claims = self.step().claims;
        if !claims.is_empty() {
            self.apply(Command::Claim(claims.clone()));
            self.leader.on_claimed();
        }
        claims
    }
}

/// Returns the decision of a claim, the number of its scheduled times, and the last of them.
fn summary(claim: &Claim) -> (&str, u64, i64) {
    let span = claim.span();
    let plan = match &claim.plan {
        Plan::Run(_) | Plan::Force(_) | Plan::With { .. } | Plan::Asked(_) => "run",
        Plan::Wait { .. } => "wait",
        Plan::Skip(_) | Plan::SkipAll { .. } => "skip",
        Plan::Miss(_) | Plan::MissAll { .. } => "miss",
    };
    (plan, span.count, span.last.as_secs())
}

fn summaries(claims: &[Claim]) -> Vec<(&str, u64, i64)> {
    claims.iter().map(summary).collect()
}

fn reason(claim: &Claim) -> &str {
    match &claim.plan {
        Plan::Run(_) | Plan::Force(_) | Plan::With { .. } | Plan::Asked(_) => "",
        Plan::Skip(reason) | Plan::Miss(reason) => reason,
        Plan::Wait { reason, .. } | Plan::SkipAll { reason, .. } | Plan::MissAll { reason, .. } => {
            reason
        }
    }
}

#[test]
fn the_newest_due_instant_runs_at_once_and_the_late_ones_one_after_the_other() {
    let mut bench = Bench::new(&[("alpha", &[])]);
    bench.put("@every 10s", &[]);
    bench.pass(Duration::from_secs(35));
    assert_eq!(summaries(&bench.claim()), [("wait", 2, 1_020), ("run", 1, 1_030)]);
    assert_eq!(summaries(&bench.claim()), [("run", 1, 1_010)]);
    assert_eq!(summaries(&bench.claim()), [], "a late one runs");
    let wake = bench.step().wake.unwrap();
    assert!(wake <= bench.now.mono + Duration::from_secs(5));
    bench.pass(Duration::from_secs(5));
    assert_eq!(summaries(&bench.claim()), [("run", 1, 1_040)], "beside it, what is due now");
    bench.finish(1_010);
    assert_eq!(summaries(&bench.claim()), [("run", 1, 1_020)]);
    bench.finish(1_020);
    assert_eq!(summaries(&bench.claim()), []);
    assert_eq!(bench.job().late.spans, []);
}

#[test]
fn after_a_long_rest_a_few_claims_decide_millions_of_instants() {
    let mut bench = Bench::new(&[("alpha", &[])]);
    bench.put("* * * * * *", &[]);
    let rest = 60 * 86_400;
    bench.pass(Duration::from_secs(rest));
    let now = bench.now.wall.as_secs();
    assert_eq!(summaries(&bench.claim()), [("wait", rest - 1, now - 1), ("run", 1, now)]);
    let claims = bench.claim();
    assert_eq!(summaries(&claims), [("miss", rest - 3_601, now - 3_601)]);
    assert!(reason(&claims[0]).contains("misfire grace of 3600 s"), "{claims:?}");
    assert_eq!(summaries(&bench.claim()), [("run", 1, now - 3_600)]);
    assert_eq!(bench.job().late.count(), 3_599);
}

#[test]
fn a_late_instant_that_does_not_get_its_turn_within_its_grace_is_missed() {
    let mut bench = Bench::new(&[("alpha", &[])]);
    bench.put("@every 20m", &[]);
    bench.pass(MINUTE * 60);
    bench.claim();
    assert_eq!(summaries(&bench.claim()), [("run", 1, 2_200)]);
    bench.pass(MINUTE * 20);
    assert_eq!(summaries(&bench.claim()), [("run", 1, 5_800)]);
    bench.pass(MINUTE * 20);
    assert_eq!(summaries(&bench.claim()), [("run", 1, 7_000)]);
    assert_eq!(summaries(&bench.claim()), [], "the second is late by an hour and may still run");
    bench.pass(Duration::from_secs(1));
    assert_eq!(summaries(&bench.claim()), [("miss", 1, 3_400)]);
}

#[test]
fn with_concurrency_forbid_only_the_newest_instant_runs() {
    let mut bench = Bench::new(&[("alpha", &[])]);
    bench.put_as("@every 10s", &[], Concurrency::Forbid);
    bench.pass(Duration::from_secs(35));
    assert_eq!(summaries(&bench.claim()), [("wait", 2, 1_020), ("run", 1, 1_030)]);
    let claims = bench.claim();
    assert_eq!(summaries(&claims), [("skip", 2, 1_020)]);
    assert!(reason(&claims[0]).contains("due again"), "{claims:?}");
    // Without a node none of them can run. When a node is back, the newest runs.
    bench.nodes[0].session = None;
    bench.finish(1_030);
    bench.pass(Duration::from_secs(25));
    assert_eq!(summaries(&bench.claim()), [("wait", 3, 1_060)]);
    bench.nodes[0].session = Some(SessionId(2));
    assert_eq!(summaries(&bench.claim()), [("skip", 2, 1_050)]);
    assert_eq!(summaries(&bench.claim()), [("run", 1, 1_060)]);
}

#[test]
fn a_node_is_asked_for_no_more_tags_than_it_has() {
    let of_node = BTreeMap::from([("role".to_owned(), "web".to_owned())]);
    for (tag, right) in
        [("web", true), ("web:2", true), ("web:0", false), ("db", false), ("dkron", true)]
    {
        let of_job = StringMap::from([("role".to_owned(), tag.to_owned())]);
        assert_eq!(fits(&of_job, &of_node), right, "{tag}");
    }
}

#[test]
fn while_claims_are_under_way_nothing_is_claimed_again() {
    let mut bench = Bench::new(&[("alpha", &[])]);
    bench.put("@every 10s", &[]);
    let due = bench.now.mono + Duration::from_secs(10);
    assert_eq!(bench.step().wake, Some(due), "it sleeps until something is due");
    bench.pass(Duration::from_secs(10));
    assert_eq!(bench.step().claims.len(), 1);
    assert_eq!(bench.step().claims.len(), 0);
    bench.leader.on_claimed();
    assert_eq!(bench.step().claims.len(), 1, "the log refused it, so it is claimed again");
}

#[test]
fn what_is_later_than_the_misfire_grace_is_missed_and_not_silent() {
    let mut bench = Bench::new(&[("alpha", &[])]);
    bench.put("@every 30m", &[]);
    bench.pass(MINUTE * 100);
    assert_eq!(summaries(&bench.claim()), [("wait", 2, 4_600), ("run", 1, 6_400)]);
    let claims = bench.claim();
    assert_eq!(summaries(&claims), [("miss", 1, 2_800)]);
    assert!(reason(&claims[0]).contains("4200 s late, more than the misfire grace"));
    assert_eq!(summaries(&bench.claim()), [("run", 1, 4_600)]);
    bench.pass(MINUTE * 1_000);
    bench.nodes[0].session = None;
    bench.put("@every 61m", &[]);
    bench.pass(MINUTE * 121);
    let claims = bench.claim();
    assert_eq!(summary(&claims[0]), ("wait", 1, 70_660), "none is silent: {claims:?}");
}

#[test]
fn of_several_tags_those_are_named_that_nobody_has() {
    let mut bench = Bench::new(&[("alpha", &[("role", "db")]), ("beta", &[("zone", "a")])]);
    let mut reason = |tags: &[(&str, &str)]| {
        bench.put("@manually", tags);
        let job = Arc::clone(bench.state.jobs().next().unwrap());
        bench.leader.claim_manual(bench.now.wall, &job, &bench.nodes).unwrap_err()
    };
    let matches = "no node that answers matches the tags";
    let one = reason(&[("role", "db:1"), ("zone", "b")]);
    assert_eq!(one, format!("{matches} role=db:1, zone=b: none has zone=b"));
    assert_eq!(reason(&[("role", "db"), ("zone", "a")]), format!("{matches} role=db, zone=a"));
}

#[test]
fn a_count_takes_so_many_no_count_takes_all_and_no_tags_takes_every_node() {
    let web: &[(&str, &str)] = &[("role", "web")];
    let mut bench = Bench::new(&[("a", web), ("b", web), ("c", web), ("d", &[])]);
    let cases: [(&[(&str, &str)], usize); 10] = [
        (&[("role", "web:1")], 1),
        (&[("role", "web:2")], 2),
        (&[("role", "web:9")], 3),
        (&[("role", "web")], 3),
        (&[], 4),
        (&[("role", "web:x")], 0),
        (&[("role", "dkron")], 4),
        (&[("role", "dkron:1")], 1),
        (&[("role", "cronclave")], 4),
        (&[("size", "dkron")], 0),
    ];
    for (tags, expected) in cases {
        let tags = tags.iter().map(|(key, value)| ((*key).into(), (*value).into())).collect();
        bench.put_with("@daily", |spec| JobSpec { tags, ..spec });
        let job = bench.job().clone();
        let chosen = bench.leader.choose_new(&bench.state, &job, &bench.nodes);
        assert_eq!(chosen.len(), expected, "{:?}", job.spec.tags);
    }
}

#[test]
fn an_order_goes_out_once_a_session_and_again_when_its_start_stays_unknown() {
    let mut bench = Bench::new(&[("alpha", &[])]);
    bench.put("@every 10s", &[]);
    bench.pass(Duration::from_secs(10));
    bench.claim();
    let orders = bench.step().orders;
    assert_eq!(orders.len(), 1);
    assert_eq!(orders[0].1.term, Term(3));
    assert_eq!(bench.step().orders.len(), 0);
    bench.nodes[0].session = Some(SessionId(99));
    assert_eq!(bench.step().orders.len(), 1, "a new session may not have heard it");
    bench.pass(ORDER_REPEAT);
    assert_eq!(bench.step().orders.len(), 1);
    let execution = orders[0].1.spec.execution;
    let at = bench.now.wall;
    bench.apply(Command::Started { execution, at });
    bench.pass(ORDER_REPEAT);
    assert_eq!(bench.step().orders.len(), 0);
}

#[test]
fn an_execution_is_lost_when_its_node_is_silent_or_comes_back_without_its_disk() {
    let mut bench = Bench::new(&[("alpha", &[])]);
    bench.put("@every 10m", &[]);
    bench.pass(MINUTE * 10);
    bench.claim();
    bench.nodes[0].session = None;
    assert_eq!(bench.step().lost, []);
    bench.pass(Patience::default().lost_after);
    let lost = bench.step().lost;
    assert_eq!(lost.len(), 1);
    assert_eq!(lost[0].1.outcome, Outcome::Lost);
    bench.leader.on_reported(lost[0].0);
    bench.nodes[0] =
        NodeView { id: NodeId(77), session: Some(SessionId(5)), ..bench.nodes[0].clone() };
    bench.leader.silent_since.clear();
    assert!(bench.step().lost[0].1.reason.contains("with an empty disk"));
}

#[test]
fn a_result_is_proposed_behind_a_loss_that_is_under_way() {
    let mut bench = Bench::new(&[("alpha", &[])]);
    bench.put("@every 10m", &[]);
    bench.pass(MINUTE * 10);
    bench.claim();
    bench.nodes[0].session = None;
    bench.step();
    bench.pass(Patience::default().lost_after);
    let execution = bench.step().lost[0].0;
    let report = Report { execution, progress: Progress::Finished(lost("x")) };
    assert!(bench.leader.on_report(report.clone()).is_some());
    assert!(bench.leader.on_report(report).is_none());
}

#[test]
fn a_report_is_proposed_once_while_it_is_under_way() {
    let mut bench = Bench::new(&[("alpha", &[])]);
    let execution = ExecutionId { claim: LogIndex(4), slot: 0 };
    let report = Report { execution, progress: Progress::Finished(lost("x")) };
    assert!(bench.leader.on_report(report.clone()).is_some());
    assert!(bench.leader.on_report(report.clone()).is_none());
    bench.leader.on_reported(execution);
    assert!(bench.leader.on_report(report).is_some());
}

#[test]
fn a_node_with_a_full_disk_is_chosen_only_where_no_other_is_there_and_a_stopping_one_never() {
    let mut bench = Bench::new(&[("alpha", &[]), ("beta", &[])]);
    bench.put("@manually", &[]);
    let name = JobName::new("job").unwrap();
    let job = bench.state.job(&name).unwrap().clone();
    let mut targets = |nodes: &[NodeView]| {
        let claim = match bench.leader.claim_manual(bench.now.wall, &job, nodes) {
            Ok(claim) => claim,
            Err(reason) => return vec![reason],
        };
        let Plan::Run(targets) = claim.plan else { panic!("{claim:?}") };
        targets.iter().map(|target| target.name.to_string()).collect::<Vec<_>>()
    };
    let mut nodes = bench.nodes.clone();
    assert_eq!(targets(&nodes), ["alpha", "beta"]);
    nodes[0].disk_full = true;
    assert_eq!(targets(&nodes), ["beta"]);
    nodes[1].disk_full = true;
    assert_eq!(targets(&nodes), ["alpha", "beta"]);
    nodes[0].disk_full = false;
    nodes[0].stopping = true;
    nodes[1].disk_full = false;
    assert_eq!(targets(&nodes), ["beta"]);
    nodes[1].stopping = true;
    assert_eq!(targets(&nodes), ["no node can start it: alpha is stopping"]);
}

#[test]
fn a_manual_run_without_a_node_says_which_tags_do_not_match() {
    let mut bench = Bench::new(&[("alpha", &[])]);
    bench.put("@manually", &[("role", "db:1")]);
    let name = JobName::new("job").unwrap();
    let job = bench.state.job(&name).unwrap().clone();
    let nodes = bench.nodes.clone();
    let error = bench.leader.claim_manual(bench.now.wall, &job, &nodes).unwrap_err();
    assert_eq!(error, "no node that answers matches the tags role=db:1");
    assert_ne!(job.revision, Revision(0));
}

#[test]
fn before_a_job_is_changed_everything_that_was_due_is_claimed_and_waits_no_longer() {
    let mut bench = Bench::new(&[("alpha", &[])]);
    bench.put("@every 10s", &[]);
    let overdue = |bench: &mut Bench| {
        let job = Arc::clone(bench.state.jobs().next().unwrap());
        bench.leader.claim_before_change(bench.now, &bench.state, &job, &bench.nodes)
    };
    assert_eq!(overdue(&mut bench), Some(Vec::new()));
    bench.pass(Duration::from_secs(25));
    let claims = overdue(&mut bench).unwrap();
    assert_eq!(summaries(&claims), [("wait", 1, 1_010), ("run", 1, 1_020)]);
    bench.nodes[0].session = None;
    assert_eq!(summaries(&overdue(&mut bench).unwrap()), [("wait", 2, 1_020)]);
    bench.step();
    assert_eq!(overdue(&mut bench), Some(Vec::new()), "they are under way");
    bench.pass(Duration::from_secs(10));
    assert_eq!(overdue(&mut bench), None, "another has fallen due since");
}

#[test]
fn while_an_older_version_is_there_each_instant_is_claimed_by_itself() {
    let mut bench = Bench::new(&[("alpha", &[("role", "web")])]);
    bench.state = State::default();
    bench.put("@every 10s", &[("role", "web")]);
    bench.pass(Duration::from_secs(25));
    let job = Arc::clone(bench.state.jobs().next().unwrap());
    let change = |bench: &mut Bench| {
        bench.leader.claim_before_change(bench.now, &bench.state, &job, &bench.nodes).unwrap()
    };
    assert_eq!(summaries(&change(&mut bench)), [("run", 1, 1_010), ("run", 1, 1_020)]);
    let session = bench.nodes[0].session.take();
    assert_eq!(bench.claim(), [], "they wait for a node");
    assert_eq!(summaries(&change(&mut bench)), [("miss", 1, 1_010), ("miss", 1, 1_020)]);
    bench.nodes[0].session = session;
    let claims = bench.claim();
    assert_eq!(summaries(&claims), [("run", 1, 1_010), ("run", 1, 1_020)]);
    assert_eq!(Command::Claim(claims).level(), Level::FIRST);
    bench.pass(MINUTE * 61);
    let claims = bench.claim();
    assert_eq!(summary(&claims[0]), ("miss", 1, 1_030));
    assert_eq!(Command::Claim(claims).level(), Level::FIRST);
}

#[test]
fn a_job_that_is_late_over_and_over_has_a_bounded_number_of_ranges() {
    let mut bench = Bench::new(&[("alpha", &[])]);
    bench.put("@every 1s", &[]);
    for _ in 0..SPANS_MAX {
        bench.pass(Duration::from_secs(2));
        bench.claim();
    }
    assert_eq!(bench.job().late.spans.len(), SPANS_MAX - 1, "the first has begun to run");
    bench.pass(Duration::from_secs(2));
    bench.claim();
    bench.pass(Duration::from_secs(2));
    let claims = bench.claim();
    let now = bench.now.wall.as_secs();
    assert_eq!(summaries(&claims), [("miss", 1, now - 1), ("run", 1, now)]);
    assert!(reason(&claims[0]).contains("too many late runs"), "{claims:?}");
}

#[test]
fn a_change_waits_for_claims_that_an_earlier_change_has_made_void() {
    let mut bench = Bench::new(&[("alpha", &[])]);
    bench.put("@every 10s", &[]);
    bench.pass(Duration::from_secs(9));
    let before = bench.now;
    bench.pass(Duration::from_millis(1_500));
    assert_eq!(summaries(&bench.step().claims), [("run", 1, 1_010)]);
    // The changed job was applied before those claims.
    let now = std::mem::replace(&mut bench.now, before);
    bench.put("@every 1s", &[]);
    bench.now = now;
    let job = Arc::clone(bench.state.jobs().next().unwrap());
    assert_eq!(job.next.map(Wall::as_secs), Some(1_010));
    let claims = bench.leader.claim_before_change(bench.now, &bench.state, &job, &bench.nodes);
    assert_eq!(claims, None);
}
