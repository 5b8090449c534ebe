//! Tests of when a leader sends notifications, and how many notices each contains.

use super::*;
use crate::model::notifications::{Notify, Occasion};
use crate::state::command::ClusterRule;
use crate::state::delivery::{RecipientError, SentMessage};
use crate::state::notification_queue::WAITING_MAX;

impl Bench {
    fn notify(&mut self, gap: Duration) {
        let rule = Notify {
            on: vec![Occasion::Failure],
            jobs: Vec::new(),
            labels: Vec::new(),
            channel: "webhook".to_owned(),
            settings: StringMap::default(),
            gap,
            after_failures: None,
        };
        let (name, rule) = ("ops".to_owned(), Some(Arc::new(rule)));
        self.apply(Command::Rule(ClusterRule::Notify { name, rule }));
    }

    fn fail(&mut self, count: usize) {
        for _ in 0..count {
            let execution = self.run();
            let result = RunResult { outcome: Outcome::Failed, ..lost("") };
            self.apply(Command::Finished { execution, result });
        }
    }

    /// Takes a step, and returns the number of notices in its message.
    fn next_batch(&mut self) -> Option<usize> {
        self.step().tellings.first().map(|outgoing| outgoing.notices.len())
    }

    fn deliver(&mut self, upto: u64, refusal: &str) {
        let (rule, refusal) = ("ops".to_owned(), refusal.to_owned());
        self.apply(Command::Told { rule, upto, refusal });
    }

    /// Returns a leader at this level with a rule that has `count` notices to send.
    fn with_notices(level: Level, gap: Duration, count: usize) -> Self {
        let mut bench = Self::new(&[("alpha", &[])]);
        bench.state = State::default();
        bench.apply(Command::Raise { level, by: String::new() });
        bench.put("@manually", &[]);
        bench.notify(gap);
        bench.fail(count);
        bench.pass(Duration::from_secs(1));
        bench
    }

    /// Takes a step, and returns its only attempt.
    fn attempt(&mut self) -> OutgoingMessage {
        let [outgoing] = self.step().tellings.try_into().unwrap();
        outgoing
    }

    /// Records the result of an attempt.
    fn report(&mut self, outgoing: &OutgoingMessage, sent: Vec<SentMessage>, error: &str) {
        let result = outgoing.result(sent, error.to_owned());
        let command = self.leader.on_delivery(&self.state, result).unwrap();
        assert!(command.level() <= self.state.level(), "{command}");
        self.apply(command);
    }

    /// Records that an attempt has reached all recipients except the `deferred` ones.
    fn defer(&mut self, outgoing: &OutgoingMessage, deferred: &[&str]) {
        let errors = deferred.iter().map(|to| RecipientError::deferred(to, "450")).collect();
        self.report(outgoing, vec![SentMessage::new(&outgoing.notices, errors)], "");
    }
}

#[test]
fn a_failed_message_is_sent_again_at_once_after_a_save_of_its_rule_or_a_step_back_in_time() {
    let changes: [fn(&mut Bench); 2] =
        [|bench| bench.notify(Duration::ZERO), |bench| bench.now.wall = bench.now.wall - MINUTE];
    for change in changes {
        let mut bench = Bench::with_notices(Level::KNOWN, Duration::ZERO, 1);
        let attempt = bench.attempt();
        bench.report(&attempt, Vec::new(), "status 500");
        change(&mut bench);
        assert_eq!(bench.next_batch(), Some(1));
    }
}

#[test]
fn many_failures_are_batched_into_two_notifications() {
    let mut bench = Bench::new(&[("alpha", &[])]);
    bench.put("@manually", &[]);
    bench.notify(MINUTE);
    bench.fail(3);
    assert_eq!(bench.next_batch(), None, "others may fail in this moment");
    bench.pass(Duration::from_secs(1));
    assert_eq!(bench.next_batch(), Some(3));
    bench.fail(40);
    assert_eq!(bench.next_batch(), None, "one message is on its way");
    bench.deliver(3, "");
    assert_eq!(bench.next_batch(), None, "the last one was a moment ago");
    bench.pass(MINUTE);
    assert_eq!(bench.next_batch(), Some(40));
}

#[test]
fn a_message_that_is_refused_or_forgotten_is_sent_again_also_by_the_next_leader() {
    let mut bench = Bench::new(&[("alpha", &[])]);
    bench.put("@manually", &[]);
    bench.notify(Duration::ZERO);
    bench.fail(2);
    assert_eq!(bench.next_batch(), Some(1), "each by itself");
    bench.deliver(1, "status 500");
    assert_eq!(bench.next_batch(), None);
    bench.pass(Duration::from_secs(5));
    assert_eq!(bench.next_batch(), Some(1));
    bench.elect_leader();
    assert_eq!(bench.next_batch(), Some(1), "nobody knows whether it was taken");
    bench.pass(Duration::from_secs(91));
    assert_eq!(bench.next_batch(), Some(1));
    bench.deliver(1, "");
    assert_eq!(bench.next_batch(), Some(1), "the second one");
}

#[test]
fn the_result_for_a_deleted_rule_does_not_count_for_a_new_one_of_its_name() {
    let mut bench = Bench::new(&[("alpha", &[])]);
    bench.put("@manually", &[]);
    bench.notify(Duration::ZERO);
    bench.fail(1);
    assert_eq!(bench.next_batch(), Some(1));
    bench.apply(Command::Rule(ClusterRule::Notify { name: "ops".to_owned(), rule: None }));
    bench.notify(Duration::ZERO);
    bench.fail(1);
    assert_eq!(bench.next_batch(), None, "the two results could not be told apart");
    assert!(!bench.leader.on_delivered(&bench.state, "ops", 1));
    assert_eq!(bench.next_batch(), Some(1));
    assert!(bench.leader.on_delivered(&bench.state, "ops", 1));
}

#[test]
fn full_queue_keeps_its_backoff_and_its_results() {
    for level in [Level(8), Level::KNOWN] {
        let mut bench = Bench::new(&[("alpha", &[])]);
        bench.state = State::default();
        bench.apply(Command::Raise { level, by: String::new() });
        bench.put("@manually", &[]);
        bench.notify(Duration::ZERO);
        bench.fail(WAITING_MAX);
        let upto = bench.step().tellings[0].upto;
        bench.fail(2);
        assert_eq!(bench.next_batch(), None, "one message is on its way");
        assert!(bench.leader.on_delivered(&bench.state, "ops", upto));
        bench.deliver(upto, "status 500");
        bench.fail(2);
        assert_eq!(bench.next_batch(), None, "the receiver has just failed");
        bench.pass(Duration::from_secs(5));
        let upto = bench.step().tellings[0].upto;
        bench.fail(2);
        assert!(bench.leader.on_delivered(&bench.state, "ops", upto));
        bench.deliver(upto, "");
        let queue = bench.state.outlet("ops").unwrap();
        assert_eq!((&queue.trouble, queue.dropped), (&None, 6));
        assert_eq!(queue.told, u64::from(level == Level::KNOWN));
        assert_eq!(bench.next_batch(), Some(1), "the next one follows at once");
    }
}

/// Returns the recipients of each message of an attempt, and its number of notices.
fn messages(outgoing: &OutgoingMessage) -> Vec<String> {
    let groups = outgoing.by_recipients().into_iter();
    groups.map(|(to, of)| format!("{} {}", to.map_or("all", |to| &to[0]), of.len())).collect()
}

#[test]
fn deferred_recipient_is_retried_alone_by_the_next_leader_and_holds_up_nobody() {
    let mut bench = Bench::with_notices(Level::KNOWN, Duration::ZERO, 2);
    for _ in 0..2 {
        let letter = bench.attempt();
        assert_eq!(messages(&letter), ["all 1"]);
        bench.defer(&letter, &["ada"]);
    }
    bench.elect_leader();
    for (pause, deferred) in [(5, &["ada"][..]), (10, &["ada"]), (20, &[])] {
        bench.pass(Duration::from_secs(pause - 1));
        assert_eq!(bench.next_batch(), None);
        bench.pass(Duration::from_secs(1));
        let retry = bench.attempt();
        assert_eq!(messages(&retry), ["ada 1"]);
        assert_eq!(bench.next_batch(), None, "it is on its way");
        bench.defer(&retry, deferred);
    }
    let second = bench.attempt();
    bench.pass(Duration::from_secs(91));
    assert_eq!(bench.attempt(), second, "its result was lost");
    bench.defer(&second, &[]);
    let queue = bench.state.outlet("ops").unwrap();
    assert_eq!((queue.told, queue.dropped, queue.deferred.len()), (2, 0, 0));
}

#[test]
fn deferred_recipients_are_retried_in_turn() {
    let mut bench = Bench::with_notices(Level::KNOWN, MINUTE, 3);
    let letter = bench.attempt();
    bench.defer(&letter, &["ada", "bob"]);
    bench.pass(60 * MINUTE);
    for right in ["ada 3", "bob 3"] {
        let retry = bench.attempt();
        assert_eq!(messages(&retry), [right]);
        bench.report(&retry, Vec::new(), "no answer");
    }
    bench.now.wall = bench.now.wall - 60 * MINUTE;
    assert_eq!(bench.next_batch(), Some(3), "the clocks were ahead");
}

#[test]
fn attempt_is_repeated_without_the_messages_that_were_sent() {
    for level in [Level(8), Level::KNOWN] {
        let mut bench = Bench::with_notices(level, MINUTE, 3);
        let first = bench.attempt();
        bench.report(&first, vec![SentMessage::new(&first.notices[1..2], Vec::new())], "403");
        assert_eq!(bench.next_batch(), None);
        bench.pass(Duration::from_secs(5));
        if level == Level::KNOWN {
            bench.elect_leader();
        }
        let again = bench.attempt();
        assert!(again.notices.iter().eq([&first.notices[0], &first.notices[2]]));
        bench.defer(&again, &[]);
        let queue = bench.state.outlet("ops").unwrap();
        assert_eq!((queue.told, queue.waiting.len()), (3, 0));
    }
}

#[test]
fn deferred_mail_stays_in_the_queue_of_its_rule_until_the_level_is_raised() {
    let mut bench = Bench::with_notices(Level(8), MINUTE, 2);
    let letter = bench.attempt();
    bench.defer(&letter, &["ada"]);
    let queue = bench.state.outlet("ops").unwrap();
    assert_eq!((queue.waiting.len(), queue.deferred.len()), (2, 0));
    assert_eq!(queue.trouble.as_ref().unwrap().reason, "to ada: 450");
    bench.fail(1);
    bench.pass(Duration::from_secs(5));
    let again = bench.attempt();
    assert_eq!(messages(&again), ["all 1", "ada 2"]);
    bench.apply(Command::Raise { level: Level::KNOWN, by: String::new() });
    let old = SentMessage::new(&letter.notices, vec![RecipientError::deferred("ada", "450")]);
    bench.report(&again, vec![old, SentMessage::new(&again.notices[2..], Vec::new())], "");
    let queue = bench.state.outlet("ops").unwrap();
    assert_eq!((queue.waiting.len(), queue.deferred_count()), (0, 2));
}
