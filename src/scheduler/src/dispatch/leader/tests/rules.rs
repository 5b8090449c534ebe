//! Tests of how the leader applies the rules of jobs and of the cluster.

use super::*;
use crate::model::calendars::Calendar;
use crate::model::execution::Marks;
use crate::model::options::{CatchUp, Expect, Misfire, Retry, RetryOn, Rules};
use crate::model::pause_scope::Scope;
use crate::model::secrets::Secret;
use crate::state::command::ClusterRule;
use crate::state::limits::LIMITS_MAX;

impl Bench {
    /// Saves the job of the bench again, with other rules.
    fn rule_job(&mut self, change: impl FnOnce(&mut JobSpec, &mut Rules)) {
        let mut spec = JobSpec::clone(&self.job().spec);
        let mut rules = spec.rules().clone();
        change(&mut spec, &mut rules);
        spec.set_rules(rules);
        let anchor = self.state.anchor_for(&spec, self.now.wall);
        let next = crate::dispatch::timing::first_after(&self.state, &spec, self.now.wall, anchor);
        let timing = Timing { anchor, next: next.unwrap() };
        self.apply(Command::PutJob { spec: spec.into(), timing });
    }

    fn misfire(&mut self, policy: CatchUp, max: Option<u32>) {
        self.rule_job(|_, rules| {
            rules.misfire = Misfire { policy: Some(policy), grace: None, max }
        });
    }

    /// Takes steps, and applies everything that they propose, until there is nothing left to
    /// propose.
    fn settle(&mut self) -> Step {
        for _ in 0..99 {
            let mut step = self.step();
            if step.claims.is_empty() && step.placements.is_empty() && step.marks.is_empty() {
                return step;
            }
            for command in take_commands(&mut self.leader, &mut step) {
                self.apply(command);
            }
        }
        panic!("the leader never rests");
    }

    pub(super) fn run(&mut self) -> ExecutionId {
        let job = self.job().clone();
        let nodes = self.nodes.clone();
        let claim = self.leader.claim_manual(self.now.wall, &job, &nodes).unwrap();
        let Applied::Claimed(claims) = self.apply(Command::Claim(vec![claim])) else { panic!() };
        claims[0].unwrap().first
    }

    fn end(&mut self, execution: ExecutionId, outcome: Outcome) {
        let result = RunResult { outcome, ..lost("") };
        self.apply(Command::Finished { execution, result });
    }

    fn node_of(&self, execution: ExecutionId) -> Option<&str> {
        let execution = self.state.open_execution(execution)?;
        execution.node.as_ref().map(|node| node.name.as_str())
    }
}

#[test]
fn only_the_latest_instant_runs_late_where_the_job_wants_that() {
    let mut bench = Bench::new(&[("alpha", &[])]);
    bench.put("@every 10s", &[]);
    bench.misfire(CatchUp::Latest, None);
    bench.pass(Duration::from_secs(300));
    assert_eq!(summaries(&bench.claim()), [("wait", 29, 1_290), ("run", 1, 1_300)]);
    let claims = bench.claim();
    assert_eq!(summaries(&claims), [("miss", 29, 1_290)]);
    assert_eq!(reason(&claims[0]), "misfire latest: it was due again before it could run");
}

#[test]
fn nothing_runs_late_where_the_job_wants_that_but_what_a_change_of_the_leader_delays() {
    let mut bench = Bench::new(&[("alpha", &[])]);
    bench.put("@every 10s", &[]);
    bench.misfire(CatchUp::None, None);
    bench.pass(Duration::from_secs(14));
    assert_eq!(summaries(&bench.claim()), [("run", 1, 1_010)]);
    bench.pass(Duration::from_secs(22));
    let claims = bench.claim();
    assert_eq!(summaries(&claims), [("miss", 2, 1_030)]);
    assert!(reason(&claims[0]).contains("misfire grace of 5 s"), "{claims:?}");
}

#[test]
fn no_more_run_late_than_the_job_wants_and_these_are_the_newest() {
    let mut bench = Bench::new(&[("alpha", &[])]);
    bench.put("@every 10s", &[]);
    bench.misfire(CatchUp::All, Some(3));
    bench.pass(Duration::from_secs(300));
    assert_eq!(summaries(&bench.claim()), [("wait", 29, 1_290), ("run", 1, 1_300)]);
    assert_eq!(summaries(&bench.claim()), [("miss", 26, 1_260)]);
    assert_eq!(summaries(&bench.claim()), [("run", 1, 1_270)]);
}

#[test]
fn what_is_late_waits_until_it_is_known_how_much_else_is() {
    let mut bench = Bench::new(&[("alpha", &[])]);
    bench.put("@every 10s", &[]);
    bench.misfire(CatchUp::All, Some(3));
    bench.pass(Duration::from_secs(35));
    assert_eq!(summaries(&bench.claim()), [("wait", 2, 1_020), ("run", 1, 1_030)]);
    assert_eq!(summaries(&bench.claim()), [("run", 1, 1_010)]);
    bench.finish(1_010);
    bench.pass(Duration::from_secs(40));
    assert_eq!(summaries(&bench.claim()), [("wait", 3, 1_060), ("run", 1, 1_070)]);
    assert_eq!(summaries(&bench.claim()), [("miss", 1, 1_020)]);
    assert_eq!(summaries(&bench.claim()), [("run", 1, 1_040)]);
}

#[test]
fn the_clusters_rule_holds_where_the_job_has_none() {
    let mut bench = Bench::new(&[("alpha", &[])]);
    bench.put("@every 10s", &[]);
    let misfire = Misfire { policy: Some(CatchUp::Latest), ..Misfire::default() };
    bench.apply(Command::Rule(ClusterRule::Misfire(misfire)));
    bench.pass(Duration::from_secs(60));
    bench.claim();
    assert_eq!(summaries(&bench.claim()), [("miss", 5, 1_050)]);
}

#[test]
fn one_row_stands_for_all_that_was_due_in_a_pause() {
    for scope in [Scope::Cluster, Scope::Job(JobName::new("job").unwrap())] {
        let mut bench = Bench::new(&[("alpha", &[])]);
        bench.put("@every 10s", &[]);
        let pause = ClusterRule::Pause {
            scope: scope.clone(),
            reason: "repair".to_owned(),
            allows_edits: false,
        };
        bench.pass(Duration::from_secs(15));
        bench.claim();
        bench.apply(Command::Rule(pause));
        bench.pass(Duration::from_secs(100));
        assert_eq!(summaries(&bench.claim()), []);
        bench.apply(Command::Rule(ClusterRule::Resume { scope }));
        bench.pass(Duration::from_secs(10));
        let claims = bench.claim();
        assert_eq!(summaries(&claims), [("skip", 10, 1_110)]);
        assert!(reason(&claims[0]).ends_with(": repair"), "{claims:?}");
        assert_eq!(summaries(&bench.claim()), [("run", 1, 1_120)]);
    }
}

#[test]
fn what_was_put_off_before_its_pause_was_in_the_log_is_skipped_too() {
    let mut bench = Bench::new(&[("alpha", &[])]);
    bench.put("@every 10s", &[("role", "web")]);
    bench.pass(Duration::from_secs(10));
    let (job, nodes) = (bench.job().clone(), bench.nodes.clone());
    let claims = bench.leader.claim_before_change(bench.now, &bench.state, &job, &nodes).unwrap();
    assert_eq!(summaries(&claims), [("wait", 1, 1_010)]);
    let scope = Scope::Cluster;
    let pause = ClusterRule::Pause {
        scope: scope.clone(),
        reason: "repair".to_owned(),
        allows_edits: false,
    };
    bench.apply(Command::Rule(pause));
    bench.apply(Command::Claim(claims));
    bench.pass(Duration::from_secs(1));
    bench.apply(Command::Rule(ClusterRule::Resume { scope }));
    let claims = bench.claim();
    assert_eq!(summaries(&claims), [("skip", 1, 1_010)]);
    assert!(reason(&claims[0]).ends_with(": repair"), "{claims:?}");
}

#[test]
fn what_was_due_in_a_pause_is_skipped_after_an_instant_that_nobody_had_claimed() {
    for is_changed in [false, true] {
        let mut bench = Bench::new(&[("alpha", &[])]);
        bench.put("@every 10s", &[]);
        bench.pass(Duration::from_secs(15));
        let (scope, reason) = (Scope::Cluster, String::new());
        let pause = ClusterRule::Pause { scope: scope.clone(), reason, allows_edits: false };
        bench.apply(Command::Rule(pause));
        bench.pass(Duration::from_secs(100));
        bench.apply(Command::Rule(ClusterRule::Resume { scope }));
        bench.pass(Duration::from_secs(10));
        let (late, paused, newest) = (("wait", 1, 1_010), ("skip", 10, 1_110), ("run", 1, 1_120));
        if is_changed {
            let (job, nodes) = (bench.job().clone(), bench.nodes.clone());
            let claims = bench.leader.claim_before_change(bench.now, &bench.state, &job, &nodes);
            assert_eq!(summaries(&claims.unwrap()), [late, paused, newest]);
            continue;
        }
        assert_eq!(summaries(&bench.claim()), [late]);
        assert_eq!(summaries(&bench.claim()), [paused]);
        assert_eq!(summaries(&bench.claim()), [newest, ("run", 1, 1_010)]);
    }
}

#[test]
fn of_several_pauses_each_holds_for_what_was_due_in_it() {
    let mut bench = Bench::new(&[("alpha", &[])]);
    bench.put("@every 10s", &[]);
    bench.rule_job(|spec, _| drop(spec.metadata.insert("db".to_owned(), String::new())));
    let name = JobName::new("job").unwrap();
    for scope in [Scope::Label("db".to_owned()), Scope::Job(name)] {
        let pause = ClusterRule::Pause { scope, reason: String::new(), allows_edits: false };
        bench.apply(Command::Rule(pause));
        bench.pass(Duration::from_secs(15));
    }
    let (job, nodes) = (bench.job().clone(), bench.nodes.clone());
    let claims = bench.leader.claim_before_change(bench.now, &bench.state, &job, &nodes).unwrap();
    assert_eq!(summaries(&claims), [("skip", 3, 1_030)]);
    assert!(reason(&claims[0]).contains("label db"), "{claims:?}");
}

#[test]
fn a_paused_job_can_be_changed_after_its_zone_or_calendar() {
    let calendar = |days: &[&str]| {
        let days = days.iter().map(|text| text.parse().unwrap()).collect();
        let days = Some(Arc::new(Calendar { days }));
        Command::Rule(ClusterRule::Calendar { name: "feast".to_owned(), days })
    };
    let name = JobName::new("job").unwrap();
    for scope in [Scope::Cluster, Scope::Label("db".to_owned()), Scope::Job(name)] {
        for change in [Command::Settings { timezone: "Asia/Tokyo".into() }, calendar(&["01-06"])] {
            let mut bench = Bench::new(&[("alpha", &[])]);
            bench.apply(calendar(&[]));
            bench.put("*/10 * * * * *", &[]);
            bench.rule_job(|spec, rules| {
                spec.metadata.insert("db".to_owned(), String::new());
                rules.calendars = vec!["feast".to_owned()];
            });
            let (scope, reason) = (scope.clone(), String::new());
            bench.apply(Command::Rule(ClusterRule::Pause { scope, reason, allows_edits: true }));
            bench.apply(change);
            bench.pass(Duration::from_secs(35));
            let (job, nodes) = (bench.job().clone(), bench.nodes.clone());
            let claims = bench.leader.claim_before_change(bench.now, &bench.state, &job, &nodes);
            let claims = claims.expect("the change does not wait for the end of the pause");
            assert_eq!(summaries(&claims[1..]), [("skip", 3, 1_030)]);
            bench.apply(Command::Claim(claims));
            assert_eq!(bench.job().next, Some(Wall::from_secs(1_040)));
        }
    }
}

#[test]
fn a_job_is_not_due_on_its_days_of_rest() {
    let mut bench = Bench::new(&[("alpha", &[])]);
    let days = ["1970-01-02..1970-01-04", "01-06"].map(|text| text.parse().unwrap());
    let calendar = Arc::new(Calendar { days: days.to_vec() });
    let rule = ClusterRule::Calendar { name: "feast".to_owned(), days: Some(calendar) };
    bench.apply(Command::Rule(rule));
    bench.put("0 0 */6 * * *", &[]);
    bench.rule_job(|_, rules| rules.calendars = vec!["feast".to_owned()]);
    let day = 86_400;
    assert_eq!(bench.job().next, Some(Wall::from_secs(day / 4)));
    let removed =
        bench.apply(Command::Rule(ClusterRule::Calendar { name: "feast".into(), days: None }));
    assert!(matches!(removed, Applied::Rejected(_)), "a job names it");
    // 3 times on the first day, none on the next three, 4 on the fifth, none on the sixth, 4 on the
    // seventh, and the midnight after it.
    bench.pass(Duration::from_secs(7 * 86_400 - 1_000));
    let claims = bench.claim();
    assert_eq!(claims.iter().map(|claim| claim.span().count).sum::<u64>(), 3 + 4 + 4 + 1);
    assert_eq!(bench.job().cursor, Wall::from_secs(7 * day));
    let empty = Some(Arc::new(Calendar::default()));
    bench.apply(Command::Rule(ClusterRule::Calendar { name: "feast".into(), days: empty }));
    bench.settle();
    assert_eq!(bench.job().next, Some(Wall::from_secs(7 * day + day / 4)));
}

#[test]
fn job_is_due_again_after_a_range_of_ten_years() {
    let mut bench = Bench::new(&[("alpha", &[])]);
    let days = vec!["1970-01-01..1979-12-31".parse().unwrap()];
    let days = Some(Arc::new(Calendar { days }));
    bench.apply(Command::Rule(ClusterRule::Calendar { name: "closed".to_owned(), days }));
    bench.put("@daily", &[]);
    bench.rule_job(|_, rules| rules.calendars = vec!["closed".to_owned()]);
    assert_eq!(bench.job().next.unwrap().to_string(), "1980-01-01T00:00:00Z");
}

#[test]
fn a_queue_goes_on_when_the_run_before_has_ended() {
    let mut bench = Bench::new(&[("alpha", &[]), ("beta", &[])]);
    bench.put("@manually", &[("role", "dkron:1")]);
    bench.rule_job(|spec, _| spec.concurrency = Concurrency::Queue);
    let runs = [bench.run(), bench.run(), bench.run()];
    bench.settle();
    assert!(bench.node_of(runs[0]).is_some());
    assert_eq!((bench.node_of(runs[1]), bench.node_of(runs[2])), (None, None));
    bench.end(runs[0], Outcome::Succeeded);
    bench.settle();
    assert!(bench.node_of(runs[1]).is_some() && bench.node_of(runs[2]).is_none());
}

#[test]
fn what_waits_of_an_ephemeral_job_is_gone_with_its_success() {
    let mut bench = Bench::new(&[("alpha", &[])]);
    bench.put("@manually", &[]);
    bench.rule_job(|spec, _| (spec.concurrency, spec.ephemeral) = (Concurrency::Queue, true));
    let runs = [bench.run(), bench.run()];
    bench.settle();
    bench.end(runs[0], Outcome::Succeeded);
    assert_eq!((bench.state.job_count(), bench.state.open_count()), (0, 0));
    assert_eq!(bench.state.waiting().count(), 0);
}

#[test]
fn as_many_are_placed_as_a_limit_allows() {
    let mut bench = Bench::new(&[("alpha", &[])]);
    bench.put("@manually", &[]);
    bench.rule_job(|spec, _| drop(spec.metadata.insert("db".to_owned(), String::new())));
    let limit = |max| Command::Rule(ClusterRule::Limit { label: "db".to_owned(), max: Some(max) });
    bench.apply(limit(0));
    let runs: Vec<ExecutionId> = (0..5).map(|_| bench.run()).collect();
    bench.settle();
    assert_eq!(bench.state.waiting().count(), 5);
    bench.apply(limit(2));
    let placements = bench.step().placements;
    assert_eq!(placements.iter().map(|it| it.execution).collect::<Vec<_>>(), runs[..2]);
    assert_eq!(bench.step().placements, [], "these are under way");
    const { assert!(LIMITS_MAX < CLAIMS_MAX * 4) };
}

#[test]
fn what_waits_for_too_long_is_missed_and_its_row_says_for_what() {
    let mut bench = Bench::new(&[("alpha", &[])]);
    bench.put("@manually", &[]);
    bench.rule_job(|spec, _| spec.concurrency = Concurrency::Queue);
    let first = bench.run();
    bench.run();
    bench.settle();
    bench.pass(MINUTE * 61);
    let placements = bench.step().placements;
    let text = format!("concurrency queue: execution {first} is still open");
    assert!(placements[0].reason.ends_with(&text), "{placements:?}");
}

#[test]
fn another_attempt_runs_on_another_node_if_there_is_one() {
    let mut bench = Bench::new(&[("alpha", &[]), ("beta", &[])]);
    bench.put("@manually", &[("role", "dkron:1")]);
    bench.rule_job(|spec, rules| {
        spec.retries = 9;
        rules.retry = Retry { on: RetryOn::Other, ..Retry::default() };
    });
    let mut execution = bench.run();
    for _ in 0..5 {
        let before = bench.node_of(execution).unwrap().to_owned();
        let result = RunResult { outcome: Outcome::Failed, ..lost("") };
        let applied = bench.apply(Command::Finished { execution, result });
        let Applied::Finished { retry: Some(retry) } = applied else { panic!("{applied:?}") };
        bench.settle();
        assert_eq!(bench.node_of(retry), None, "it pauses");
        bench.pass(MINUTE);
        bench.settle();
        assert_ne!(bench.node_of(retry).unwrap(), before);
        execution = retry;
    }
    bench.nodes.truncate(1);
    let result = RunResult { outcome: Outcome::Failed, ..lost("") };
    bench.apply(Command::Finished { execution, result });
    bench.pass(MINUTE);
    bench.settle();
    let execution = bench.state.open().next().unwrap();
    assert_eq!(execution.node.as_ref().unwrap().name.as_str(), "alpha", "there is no other");
}

#[test]
fn a_cancelled_execution_is_ended_by_its_node_and_never_ordered() {
    let mut bench = Bench::new(&[("alpha", &[])]);
    bench.put("@manually", &[]);
    let execution = bench.run();
    bench.apply(Command::Cancel { execution, reason: "enough".to_owned() });
    let step = bench.settle();
    assert_eq!(step.orders, []);
    assert_eq!(step.cancels, [(bench.nodes[0].id, execution, "enough".to_owned())]);
    assert_eq!(bench.settle().cancels, []);
    bench.pass(ORDER_REPEAT);
    assert_eq!(bench.settle().cancels.len(), 1, "it is told again until the end is booked");
    bench.leader.ask_again();
    assert_eq!(bench.settle().cancels.len(), 1, "and at once if its answer may have been dropped");
}

#[test]
fn an_agent_that_cannot_end_executions_is_ordered_what_it_may_not_have_started() {
    let mut bench = Bench::new(&[("alpha", &[])]);
    bench.put("@manually", &[]);
    let execution = bench.run();
    bench.nodes[0].level = Level::FIRST;
    bench.apply(Command::Cancel { execution, reason: "enough".to_owned() });
    let step = bench.settle();
    assert_eq!(step.cancels, []);
    assert_eq!(step.orders.len(), 1, "or it would stay open for ever");
}

#[test]
fn order_with_secrets_is_repeated_as_soon_as_its_node_has_the_key() {
    for (command, repeats) in [("${secret:a}", 1), ("true", 0)] {
        let mut bench = Bench::new(&[("alpha", &[])]);
        let secret = Secret { sealed: vec![1], jobs: Vec::new(), set: Wall::EPOCH, users: None };
        let (name, secret) = ("a".to_owned(), Some(Arc::new(secret)));
        bench.apply(Command::Rule(ClusterRule::Secret { name, secret }));
        let executor_config = StringMap::from([("command".into(), command.into())]);
        bench.put_with("@every 10s", |spec| JobSpec { executor_config, ..spec });
        bench.leader.set_nodes_without_key(Arc::new([bench.nodes[0].id].into()));
        bench.pass(Duration::from_secs(10));
        bench.claim();
        assert_eq!([(); 2].map(|()| bench.step().orders.len()), [1, 0]);
        bench.leader.set_nodes_without_key(Arc::default());
        assert_eq!([(); 2].map(|()| bench.step().orders.len()), [repeats, 0], "{command}");
    }
}

#[test]
fn a_node_gets_the_secrets_that_its_run_names_and_its_job_may_use() {
    let mut bench = Bench::new(&[("alpha", &[])]);
    for (name, jobs) in [("a", &[][..]), ("b", &["j*"]), ("c", &["other"]), ("d", &[])] {
        let jobs = jobs.iter().map(|job| (*job).to_owned()).collect();
        let secret =
            Secret { sealed: name.as_bytes().to_vec(), jobs, set: bench.now.wall, users: None };
        let rule = ClusterRule::Secret { name: name.to_owned(), secret: Some(Arc::new(secret)) };
        assert_eq!(bench.apply(Command::Rule(rule)), Applied::SettingsChanged);
    }
    let command = "${secret:a} ${secret:b} ${secret:c} ${secret:none}".to_owned();
    let config = StringMap::from([("command".to_owned(), command)]);
    bench.put_with("@manually", |spec| JobSpec { executor_config: config, ..spec });
    bench.run();
    let step = bench.settle();
    let passed = &step.orders[0].1.spec.secrets;
    assert_eq!(passed.keys().collect::<Vec<_>>(), ["a", "b"]);
    assert_eq!(passed["b"], b"b");

    // An older agent would use the reference to a secret instead of the secret.
    let execution = bench.run();
    bench.nodes[0].level = Level::ACCESS;
    let step = bench.settle();
    assert_eq!(step.orders, []);
    let (failed, result) = &step.lost[0];
    assert_eq!((*failed, result.outcome), (execution, Outcome::Failed));
    assert!(result.reason.contains("older version"), "{}", result.reason);
}

#[test]
fn a_run_that_is_late_is_marked_when_its_time_is_over() {
    let mut bench = Bench::new(&[("alpha", &[])]);
    bench.put("@manually", &[]);
    let within = Some(Duration::from_secs(30));
    bench.rule_job(|_, rules| rules.expect = Expect { start_within: within, ..Expect::default() });
    let execution = bench.run();
    let wake = bench.settle().wake.unwrap();
    assert!(wake <= bench.now.mono + Duration::from_secs(31));
    let marks = |bench: &Bench| bench.state.open_execution(execution).unwrap().course.marks;
    assert_eq!(marks(&bench), Marks::default());
    bench.pass(Duration::from_secs(31));
    bench.settle();
    assert!(marks(&bench).is_late && !marks(&bench).is_overdue);
}

#[test]
fn an_instant_that_waited_gives_way_to_one_that_is_due_with_it() {
    let mut bench = Bench::new(&[("alpha", &[])]);
    bench.put("@every 10s", &[]);
    bench.misfire(CatchUp::Latest, None);
    let session = bench.nodes[0].session.take();
    bench.pass(Duration::from_secs(10));
    assert_eq!(summaries(&bench.claim()), [("wait", 1, 1_010)]);
    bench.nodes[0].session = session;
    bench.pass(Duration::from_secs(10));
    assert_eq!(summaries(&bench.claim()), [("run", 1, 1_020), ("miss", 1, 1_010)]);
}
