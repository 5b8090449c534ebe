//! Tests that each problem is found, and that a cluster that works as it was set up has none.

use std::collections::BTreeMap;
use std::sync::Arc;

use cronclave_scheduler::state::NODE_COUNT_MAX;

use super::*;
use crate::collections::string_map::StringMap;
use crate::id::{Boot, ClusterId, LogIndex, NodeId, Revision, Term};
use crate::jobs::execution::{Outcome, RunResult, Target, Trigger};
use crate::jobs::json::parse_job;
use crate::jobs::notifications::{Notify, Occasion};
use crate::jobs::pause_scope::Scope;
use crate::jobs::secrets::Secret;
use crate::membership::roster::MEMBERS_MAX;
use crate::node::request::{Division, Observed};
use crate::state::acknowledgements::Acknowledge;
use crate::state::claim::{Claim, Plan};
use crate::state::command::{ClusterRule, Command, Role, Stamped, Timing};
use crate::state::delivery::{DeliveryResult, RecipientError, SentMessage};
use crate::state::level::Level;
use crate::state::limits::OPEN_PER_JOB_MAX;
use cronclave_scheduler::state::notification_queue::WAITING_MAX;

const NOW: Wall = Wall::from_secs(1_800_000_000);

fn named(names: &[&str]) -> Vec<NodeName> {
    names.iter().map(|name| NodeName::new(*name).unwrap()).collect()
}

/// Returns the status of a server in a cluster without problems.
fn status(voters: &[&str]) -> NodeStatus {
    let [name] = named(&voters[..1]).try_into().unwrap();
    NodeStatus {
        id: NodeId(1),
        name: name.clone(),
        server: true,
        cluster: None,
        tags: BTreeMap::new(),
        term: Term(3),
        leader: Some(name),
        is_leader: true,
        applied: None,
        committed: None,
        voters: named(voters),
        running: 0,
        disk_full: None,
        waiting_for: None,
        in_doubt: None,
        is_stopping: false,
        divided: None,
        observed: Observed::default(),
    }
}

fn member(name: &str, status: MemberStatus, raft: RaftRole) -> Member {
    let is_server = name.starts_with('s');
    let tags = is_server.then(|| ("server".to_owned(), "true".to_owned()));
    Member {
        work: Default::default(),
        id: NodeId(9),
        name: NodeName::new(name).unwrap(),
        gossip_addr: String::new(),
        peer_addr: String::new(),
        tags: tags.into_iter().collect(),
        status,
        raft,
        disk_full: false,
        audience: Default::default(),
    }
}

fn found(status: &NodeStatus, members: &[Member], state: &State) -> Vec<Problem> {
    let upkeep = &Upkeep::default();
    find(&Known { status, members, state: Some(state), upkeep, now: NOW })
}

fn names_of(found: &[Problem]) -> Vec<&'static str> {
    found.iter().map(|problem| problem.name).collect()
}

fn alone(status: &NodeStatus) -> Vec<Problem> {
    found(status, &[], &State::default())
}

/// Returns a state with one job, after these commands, each so many seconds before now.
fn state(commands: Vec<(i64, Command)>) -> State {
    let mut state = State::default();
    let json = br#"{ "name": "backup", "schedule": "@every 1m", "executor": "shell",
                     "executor_config": { "command": "true" } }"#;
    let spec = Arc::new(parse_job(json, &|_| Ok(())).unwrap());
    let next = Some(NOW - Duration::from_secs(20));
    let put = Command::PutJob { spec, timing: Timing { anchor: Wall::EPOCH, next } };
    let raise = Command::Raise { level: Level::KNOWN, by: String::new() };
    let all = [(9_000, raise), (9_000, put)].into_iter().chain(commands);
    for (index, (ago, command)) in (1..).zip(all) {
        let stamp = Wall::from_secs(NOW.as_secs() - ago);
        state.apply(LogIndex(index), &Stamped { stamp, id: None, command, by: None });
    }
    state
}

#[test]
fn a_cluster_that_works_as_it_was_set_up_has_no_problem() {
    for voters in [&["s1"][..], &["s1", "s2"], &["s1", "s2", "s3"]] {
        let members = [
            member("s1", MemberStatus::Alive, RaftRole::Leader),
            member("s7", MemberStatus::Failed, RaftRole::None),
            member("a1", MemberStatus::Alive, RaftRole::None),
            member("a2", MemberStatus::Left, RaftRole::None),
        ];
        assert_eq!(found(&status(voters), &members, &state(Vec::new())), []);
    }
}

#[test]
fn what_a_cluster_can_lose_is_said_as_it_is() {
    let five = ["s1", "s2", "s3", "s4", "s5"];
    for (silent, unable, spare, severity) in [
        (&["s4"][..], &[][..], Some(1), Severity::Warning),
        (&["s4", "s5"], &[], Some(0), Severity::Critical),
        (&["s4"], &["s5"], Some(0), Severity::Critical),
        (&[], &["s5"], Some(1), Severity::Warning),
    ] {
        let mut status = status(&five);
        (status.observed.silent, status.observed.unable) = (named(silent), named(unable));
        status.observed.ailments =
            named(unable).into_iter().map(|it| (it, Ailment::Behind)).collect();
        assert_eq!(Voters::of(&status).spare(), spare);
        let [problem] = alone(&status).try_into().unwrap();
        assert_eq!((problem.name, problem.severity), ("server_missing", severity), "{problem}");
        assert!(problem.text.ends_with(&can_lose(spare.unwrap())), "{problem}");
        assert_eq!(problem.text.contains("s5 is behind"), !unable.is_empty(), "{problem}");
    }
}

#[test]
fn a_lost_quorum_is_one_though_its_servers_are_back_with_empty_disks() {
    let mut status = status(&["s1", "s2", "s3"]);
    status.leader = None;
    status.waiting_for = Some("waiting for 2 of 3 voters".to_owned());
    status.observed.silent = named(&["s2", "s3"]);
    status.observed.replaced = named(&["s3"]);
    let [problem] = alone(&status).try_into().unwrap();
    assert_eq!((problem.name, problem.severity), ("quorum_lost", Severity::Critical));
    assert_eq!(
        problem.text,
        "no runs start: 2 of 3 servers have to answer, but only 1 does; s2, s3 are missing; s3 is \
         back with an empty disk, and without a vote"
    );
    // The server with the empty disk knows no voters. Its advice must not be to continue with its
    // data.
    status.voters.clear();
    status.observed = Observed::default();
    let [problem] = alone(&status).try_into().unwrap();
    assert_eq!(problem.name, "no_leader");
    assert!(problem.remedy.contains("never with an empty one"), "{problem}");
    status.observed.founders = 3;
    let [problem] = alone(&status).try_into().unwrap();
    assert_eq!(problem.name, "not_founded");
}

#[test]
fn the_worst_comes_first() {
    let mut status = status(&["s1", "s2", "s3"]);
    status.observed.clocks = vec![(NodeName::new("s3").unwrap(), -600)];
    let division = Division { what: "two clusters".to_owned(), remedy: "join".to_owned() };
    status.observed.division = Some(division);
    status.disk_full = Some("0 bytes left".to_owned());
    status.observed.history_behind = true;
    status.in_doubt = Some("s1 cut its log".to_owned());
    let holding =
        Holding { name: NodeName::new("s2").unwrap(), version: "0.2.0".into(), is_set: false };
    status.observed.holding = vec![holding];
    let mut full = member("s2", MemberStatus::Alive, RaftRole::Learner);
    full.disk_full = true;
    let members = [full, member("a1", MemberStatus::Failed, RaftRole::None)];
    let found = found(&status, &members, &State::default());
    assert_eq!(
        names_of(&found),
        [
            "separate_clusters",
            "disk_full",
            "disk_full",
            "history_behind",
            "log_in_doubt",
            "clock_off",
            "upgrade_unfinished",
            "node_gone",
            "server_without_vote",
        ]
    );
    let clock = "the clock of s3 is 600 s behind the clocks of the other servers";
    assert_eq!(found[5].text, clock);
    assert!(found.is_sorted_by_key(|problem| problem.severity));
}

#[test]
fn a_forgotten_pause_is_a_problem() {
    let pause = ClusterRule::Pause {
        scope: Scope::Cluster,
        reason: "forgotten".to_owned(),
        allows_edits: false,
    };
    let found = found(&status(&["s1"]), &[], &state(vec![(60, Command::Rule(pause))]));
    assert_eq!(names_of(&found), ["paused"]);
    assert!(found[0].text.contains("forgotten") && found[0].remedy.contains("cronclave resume"));
}

#[test]
fn a_job_that_misses_its_runs_is_named_until_it_runs() {
    let claim = |revision: u64, ago: i64, trigger: Trigger, plan: Plan| {
        let due = Wall::from_secs(NOW.as_secs() - ago);
        let (job, revision) = (JobName::new("backup").unwrap(), Revision(revision));
        (ago, Command::Claim(vec![Claim { job, revision, trigger, due, next: Some(NOW), plan }]))
    };
    let missed = claim(2, 20, Trigger::Schedule, Plan::Miss("no node has its tags".to_owned()));
    let state = state(vec![missed]);
    assert!(state.job(&JobName::new("backup").unwrap()).unwrap().misses_runs());
    let found = found(&status(&["s1"]), &[], &state);
    assert_eq!(names_of(&found), ["runs_missed"]);
    assert_eq!(found[0].text, "job backup misses its runs");
}

#[test]
fn what_is_due_and_not_started_is_seen_by_the_clock_of_the_others() {
    let state = state(Vec::new());
    let look = |status: &NodeStatus| {
        let (upkeep, now) = (&Upkeep::default(), NOW + LATE_AFTER);
        names_of(&find(&Known { status, members: &[], state: Some(&state), upkeep, now }))
    };
    let mut status = status(&["s1"]);
    assert_eq!(look(&status), ["schedule_late"]);
    status.observed.clocks = vec![(status.name.clone(), 60)];
    assert_eq!(look(&status), ["clock_off"]);
}

#[test]
fn late_runs_of_a_node_with_a_backlog_are_an_overload_and_need_no_other_leader() {
    let (job, name) = (JobName::new("backup").unwrap(), NodeName::new("a1").unwrap());
    let plan = Plan::Run(vec![Target { id: NodeId(9), name }; 600]);
    let (revision, trigger) = (Revision(2), Trigger::Manual);
    let claim = Claim { job, revision, trigger, due: NOW, next: None, plan };
    let state = state(vec![(0, Command::Claim(vec![claim]))]);
    let look = |member: Member, now: Wall| {
        let (status, upkeep) = (&status(&["s1"]), &Upkeep::default());
        find(&Known { status, members: &[member], state: Some(&state), upkeep, now })
    };
    let (well, late) =
        (member("a1", MemberStatus::Alive, RaftRole::None), NOW + LATE_AFTER * 3 / 4);
    let found = look(well.clone(), late);
    assert_eq!(names_of(&found), ["overloaded"]);
    assert!(found[0].text.ends_with("than a1 can start, and the oldest is 65 s late"), "{found:?}");
    assert_eq!(look(well.clone(), NOW - Duration::from_secs(15)), [], "a short peak");
    let full = look(Member { disk_full: true, ..well }, late);
    assert_eq!(names_of(&full), ["disk_full", "schedule_late"]);
}

#[test]
fn jobs_that_fall_behind_again_and_again_are_an_overload_and_one_outage_is_none() {
    let spec = Arc::clone(&state(Vec::new()).jobs().next().unwrap().spec);
    let at = |ago: i64| Wall::from_secs(NOW.as_secs() - ago);
    let after = |plans: &[(i64, bool)], ended_ago: Option<i64>| {
        let (mut commands, mut claims) = (Vec::new(), Vec::new());
        for number in 0..100 {
            let mut spec = (*spec).clone();
            spec.name = JobName::new(&format!("job-{number}")).unwrap();
            for (place, &(ago, runs)) in plans.iter().enumerate() {
                let node = Target { id: NodeId(9), name: NodeName::new("a1").unwrap() };
                let wait = Plan::Wait { last: at(ago), count: 1, reason: String::new() };
                claims.push(Claim {
                    job: spec.name.clone(),
                    revision: Revision(3 + number),
                    trigger: Trigger::Schedule,
                    due: at(ago),
                    next: Some(at(plans.get(place + 1).map_or(-1, |next| next.0))),
                    plan: if runs { Plan::Run(vec![node]) } else { wait },
                });
            }
            let timing = Timing { anchor: Wall::EPOCH, next: Some(at(plans[0].0)) };
            commands.push((99, Command::PutJob { spec: Arc::new(spec), timing }));
        }
        commands.push((ended_ago.unwrap_or(0), Command::Claim(claims)));
        if let Some(ago) = ended_ago {
            let result = RunResult::new(Outcome::Succeeded, String::new());
            let end = |execution| (ago, Command::Finished { execution, result: result.clone() });
            let ends: Vec<_> = state(commands.clone()).assigned().map(|it| end(it.id)).collect();
            commands.extend(ends);
        }
        let state = state(commands);
        assert_eq!(state.open_count() == 0, ended_ago.is_some());
        state
    };
    let look = |plans: &[(i64, bool)], ended_ago| {
        names_of(&found(&status(&["s1"]), &[], &after(plans, ended_ago)))
    };
    let slipping = [(30, false), (20, true), (10, false), (8, true)];
    assert_eq!(look(&slipping, None), ["overloaded"]);
    assert_eq!(look(&slipping, Some(2)), ["overloaded"], "between two batches of runs");
    assert_eq!(look(&slipping, Some(7)), ["catching_up"], "the leader starts nothing");
    assert_eq!(look(&[(30, false), (20, false), (10, false), (1, true)], None), ["catching_up"]);
    assert_eq!(look(&[(5, false), (1, true)], None), [""; 0], "a short peak");
    let mut falling = status(&["s1"]);
    falling.observed.catch_up_left = Some(Duration::from_secs(290));
    assert_eq!(
        found(&falling, &[], &after(&slipping, None))[1].text,
        "the cluster is catching up on about 200 late runs, the oldest 30 s late; expected to end \
         in 5 min"
    );
}

#[test]
fn what_runs_out_is_said_before_it_has() {
    let day = Duration::from_secs(86_400);
    let status = status(&["s1"]);
    let look = |left: Duration, bytes: u64| {
        let certificates = vec![("http.pem".to_owned(), NOW + left)];
        let upkeep = &Upkeep { certificates, history: Some((bytes, 1 << 30)), ..Upkeep::default() };
        let found = find(&Known { status: &status, members: &[], state: None, upkeep, now: NOW });
        found.into_iter().map(|problem| (problem.name, problem.severity)).collect::<Vec<_>>()
    };
    assert_eq!(look(90 * day, 900 << 20), []);
    assert_eq!(look(20 * day, 0), [("certificate_ends", Severity::Warning)]);
    assert_eq!(look(2 * day, 0), [("certificate_ends", Severity::Critical)]);
    assert_eq!(look(Duration::ZERO, 0), [("certificate_ends", Severity::Critical)]);
    assert_eq!(look(90 * day, 1_020 << 20), [("history_full", Severity::Notice)]);
}

/// Returns the command for `count` manual runs of the job with this plan.
fn by_hand(count: usize, plan: Plan) -> Command {
    let (job, revision) = (JobName::new("backup").unwrap(), Revision(2));
    let claim = Claim { job, revision, trigger: Trigger::Manual, due: NOW, next: None, plan };
    Command::Claim(vec![claim; count])
}

fn on_agent() -> Plan {
    Plan::Run(vec![Target { id: NodeId(9), name: NodeName::new("a1").unwrap() }])
}

/// Returns the command that saves the rule `ops` for missed runs.
fn save_rule() -> Command {
    let rule = Notify {
        on: vec![Occasion::Missed],
        jobs: Vec::new(),
        labels: Vec::new(),
        channel: "webhook".to_owned(),
        settings: StringMap::default(),
        gap: Duration::ZERO,
        after_failures: None,
    };
    let (name, rule) = ("ops".to_owned(), Some(Arc::new(rule)));
    Command::Rule(ClusterRule::Notify { name, rule })
}

#[test]
fn mail_that_was_given_up_is_a_problem_that_names_the_recipient() {
    let mut commands = vec![(30, save_rule()), (30, by_hand(1, Plan::Miss(String::new())))];
    let notice = Arc::clone(&state(commands.clone()).outlet("ops").unwrap().waiting[0]);
    let sent = vec![SentMessage::new(&[notice], vec![RecipientError::rejected("ada", "550")])];
    let mut result = DeliveryResult::whole("ops".into(), 1, String::new());
    result.sent = sent;
    commands.push((30, Command::Delivery(Box::new(result))));
    let found = found(&status(&["s1"]), &[], &state(commands));
    let text = &found.iter().find(|it| it.name == "notifications_dropped").unwrap().text;
    assert!(text.contains("ops has dropped 1") && text.ends_with("to ada: 550"), "{text}");
}

#[test]
fn dropped_notifications_are_a_problem_for_a_day_or_until_their_rule_is_saved() {
    let save = (30, save_rule());
    let storm = (30, by_hand(WAITING_MAX + 1, Plan::Miss(String::new())));
    let sent = (30, Command::Told { rule: "ops".to_owned(), upto: 1, refusal: String::new() });
    let has_it = |state: &State, now| {
        let (status, upkeep) = (&status(&["s1"]), &Upkeep::default());
        let found = find(&Known { status, members: &[], state: Some(state), upkeep, now });
        names_of(&found).contains(&"notifications_dropped")
    };
    let after = state(vec![save.clone(), storm.clone(), sent.clone()]);
    assert!(has_it(&after, NOW) && !has_it(&after, NOW + Duration::from_secs(86_400)));
    assert!(has_it(&state(vec![save.clone(), storm.clone(), save.clone()]), NOW), "it is full");
    assert!(!has_it(&state(vec![save.clone(), storm, sent, save]), NOW));
}

#[test]
fn live_node_that_does_not_start_its_executions_is_a_problem() {
    let look = |ago, agent| {
        let (members, runs) = ([member("a1", agent, RaftRole::None)], by_hand(1, on_agent()));
        names_of(&found(&status(&["s1"]), &members, &state(vec![(ago, runs)])))
    };
    assert_eq!(look(59, MemberStatus::Alive), [""; 0]);
    assert_eq!(look(60, MemberStatus::Alive), ["runs_not_started"]);
    assert_eq!(look(60, MemberStatus::Failed), ["node_gone"]);
}

#[test]
fn reached_limit_of_executions_members_or_node_names_is_a_problem() {
    let text = |members: &[Member], commands| {
        let [problem] = found(&status(&["s1"]), members, &state(commands)).try_into().unwrap();
        assert_eq!(problem.name, "limit_reached");
        problem.text
    };
    assert!(text(&[], vec![(0, by_hand(OPEN_PER_JOB_MAX, on_agent()))]).ends_with("job backup"));
    let members = vec![member("a1", MemberStatus::Alive, RaftRole::None); MEMBERS_MAX];
    assert!(text(&members, Vec::new()).contains("no others can join"));
    let admit = |number: usize| {
        let name = NodeName::new(format!("a{number}")).unwrap();
        (0, Command::Admit { name, id: NodeId(1), boot: Boot(1), role: Role::Agent })
    };
    assert!(text(&[], (0..NODE_COUNT_MAX).map(admit).collect()).contains("node names"));
}

#[test]
fn nodes_with_other_keys_are_a_problem_of_a_server_that_leads_nothing() {
    let upkeep = &Upkeep { key_mismatch: Some("it has a key".to_owned()), ..Upkeep::default() };
    let has_it = |voters: &[&str], state: &State| {
        let (status, state) = (&status(voters), Some(state));
        names_of(&find(&Known { status, members: &[], state, upkeep, now: NOW }))
            .contains(&"key_mismatch")
    };
    assert!(has_it(&["s1"], &State::default()));
    assert!(!has_it(&["s1", "s2"], &State::default()) && !has_it(&["s1"], &state(Vec::new())));
}

#[test]
fn secret_of_an_earlier_version_is_a_problem_beside_agents_with_tokens() {
    let secret = Secret { sealed: vec![0; 40], jobs: Vec::new(), set: NOW, users: None };
    let rule = ClusterRule::Secret { name: "db".to_owned(), secret: Some(secret.into()) };
    let (status, state) = (&status(&["s1"]), state(vec![(1, Command::Rule(rule))]));
    assert_eq!(found(status, &[], &state), []);
    let upkeep = &Upkeep { has_token_agents: true, ..Upkeep::default() };
    let known = Known { status, members: &[], state: Some(&state), upkeep, now: NOW };
    assert_eq!(names_of(&find(&known)), ["secrets_old_key"]);
}

#[test]
fn server_with_a_full_disk_needs_no_start() {
    let mut status = status(&["s1", "s2", "s3"]);
    status.observed.silent = named(&["s3"]);
    let full = Member { disk_full: true, ..member("s3", MemberStatus::Alive, RaftRole::Voter) };
    let found = found(&status, &[full], &State::default());
    assert_eq!(names_of(&found), ["server_missing", "disk_full"]);
    assert_eq!(found[0].remedy, Ailment::DiskFull.remedy());
}

const DAY: i64 = 86_400;

/// Returns commands that set the clock back by 30 days, and restart the server three days later.
fn outage_in_the_past() -> Vec<(i64, Command)> {
    let (name, to) = (NodeName::new("s1").unwrap(), Wall::from_secs(NOW.as_secs() - 30 * DAY));
    let admit = Command::Admit { name, id: NodeId(1), boot: Boot(1), role: Role::Server };
    vec![(10, Command::SetClock { to }), (27 * DAY, admit)]
}

fn unknown_times(state: &State) -> Vec<Problem> {
    let all = found(&status(&["s1"]), &[], state);
    all.into_iter().filter(|it| it.name == State::TIMES_UNKNOWN).collect()
}

#[test]
fn acknowledgement_ends_both_kinds_of_unknown_times_and_covers_no_later_ones() {
    let refound = Command::Refound { cluster: ClusterId(8), fork: None };
    let mut commands = vec![(30, by_hand(1, on_agent())), (20, refound)];
    commands.extend(outage_in_the_past());
    assert_eq!(unknown_times(&state(commands.clone())).len(), 2);
    let mut it = Acknowledge::default();
    (it.problem, it.note) = (State::TIMES_UNKNOWN.to_owned(), Some("seen".to_owned()));
    commands.push((27 * DAY, Command::Acknowledge(Box::new(it))));
    let state = state(commands);
    assert_eq!(unknown_times(&state), []);
    assert!(state.acknowledgement(None, State::TIMES_UNKNOWN, state.last_stamp()).is_none());
}

#[test]
fn backfill_for_the_times_that_a_restart_has_passed_includes_child_jobs() {
    let [problem] = unknown_times(&state(outage_in_the_past())).try_into().unwrap();
    assert!(problem.remedy.contains(" --children`"), "{problem}");
}
