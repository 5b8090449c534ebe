//! Tests of when a leader sends notifications, and how many notices each contains.

use super::*;
use crate::jobs::notifications::{Notify, Occasion};
use crate::state::command::ClusterRule;
use crate::state::outlet::WAITING_MAX;

impl Bench {
    fn notify(&mut self, gap: Duration) {
        let rule = Notify {
            on: vec![Occasion::Failure],
            jobs: Vec::new(),
            labels: Vec::new(),
            channel: "webhook".to_owned(),
            settings: StringMap::default(),
            gap,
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
    fn tells(&mut self) -> Option<usize> {
        self.step().tellings.first().map(|telling| telling.notices.len())
    }

    fn told(&mut self, upto: u64, refusal: &str) {
        let (rule, refusal) = ("ops".to_owned(), refusal.to_owned());
        self.apply(Command::Told { rule, upto, refusal });
    }
}

#[test]
fn a_storm_is_told_in_two_messages() {
    let mut bench = Bench::new(&[("alpha", &[])]);
    bench.put("@manually", &[]);
    bench.notify(MINUTE);
    bench.fail(3);
    assert_eq!(bench.tells(), None, "others may fail in this moment");
    bench.pass(Duration::from_secs(1));
    assert_eq!(bench.tells(), Some(3));
    bench.fail(40);
    assert_eq!(bench.tells(), None, "one message is on its way");
    bench.told(3, "");
    assert_eq!(bench.tells(), None, "the last one was a moment ago");
    bench.pass(MINUTE);
    assert_eq!(bench.tells(), Some(40));
}

#[test]
fn a_message_that_is_refused_or_forgotten_is_sent_again_also_by_the_next_leader() {
    let mut bench = Bench::new(&[("alpha", &[])]);
    bench.put("@manually", &[]);
    bench.notify(Duration::ZERO);
    bench.fail(2);
    assert_eq!(bench.tells(), Some(1), "each by itself");
    bench.told(1, "status 500");
    assert_eq!(bench.tells(), None);
    bench.pass(Duration::from_secs(5));
    assert_eq!(bench.tells(), Some(1));
    bench.leader = Leader::new(Term(4), bench.now, Mono::ZERO, Patience::default(), 7);
    assert_eq!(bench.tells(), Some(1), "nobody knows whether it was taken");
    bench.pass(Duration::from_secs(91));
    assert_eq!(bench.tells(), Some(1));
    bench.told(1, "");
    assert_eq!(bench.tells(), Some(1), "the second one");
}

#[test]
fn the_result_for_a_deleted_rule_does_not_count_for_a_new_one_of_its_name() {
    let mut bench = Bench::new(&[("alpha", &[])]);
    bench.put("@manually", &[]);
    bench.notify(Duration::ZERO);
    bench.fail(1);
    assert_eq!(bench.tells(), Some(1));
    bench.apply(Command::Rule(ClusterRule::Notify { name: "ops".to_owned(), rule: None }));
    bench.notify(Duration::ZERO);
    bench.fail(1);
    assert_eq!(bench.tells(), None, "the two results could not be told apart");
    assert!(!bench.leader.on_told(&bench.state, "ops", 1));
    assert_eq!(bench.tells(), Some(1));
    assert!(bench.leader.on_told(&bench.state, "ops", 1));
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
        assert_eq!(bench.tells(), None, "one message is on its way");
        assert!(bench.leader.on_told(&bench.state, "ops", upto));
        bench.told(upto, "status 500");
        bench.fail(2);
        assert_eq!(bench.tells(), None, "the receiver has just failed");
        bench.pass(Duration::from_secs(5));
        let upto = bench.step().tellings[0].upto;
        bench.fail(2);
        assert!(bench.leader.on_told(&bench.state, "ops", upto));
        bench.told(upto, "");
        let outlet = bench.state.outlet("ops").unwrap();
        assert_eq!((&outlet.trouble, outlet.dropped), (&None, 6));
        assert_eq!(outlet.told, u64::from(level == Level::KNOWN));
        assert_eq!(bench.tells(), Some(1), "the next one follows at once");
    }
}
