//! Tests of notifications: which are created, and what happens when they cannot be sent.

use std::sync::Arc;
use std::time::Duration;

use super::*;
use crate::model::execution::Marks;
use crate::model::notifications::{Notify, Occasion};
use crate::model::options::{Expect, Rules};
use crate::state::command::ClusterRule;
use crate::state::delivery::{DeliveryResult, RECIPIENTS_MAX, RecipientError, SentMessage};
use crate::state::level::Level;
use crate::state::notification_queue::{
    DEFERRED_MAX, DEFERRED_PER_RECIPIENT_MAX, KEPT_FOR, NOTICES_MAX, NotificationQueue, WAITING_MAX,
};

const ALL: [Occasion; 10] = Occasion::ALL;

pub(super) fn rule(on: &[Occasion], jobs: &[&str]) -> Arc<Notify> {
    Arc::new(Notify {
        on: on.to_vec(),
        jobs: jobs.iter().map(|job| (*job).to_owned()).collect(),
        labels: Vec::new(),
        channel: "webhook".to_owned(),
        settings: StringMap::default(),
        gap: Duration::from_secs(60),
        after_failures: None,
    })
}

impl Bench {
    fn notify(&mut self, name: &str, rule: Option<Arc<Notify>>) -> Applied {
        self.run(Command::Rule(ClusterRule::Notify { name: name.to_owned(), rule }))
    }

    fn outlet(&self, name: &str) -> Arc<NotificationQueue> {
        Arc::clone(self.state.outlet(name).unwrap())
    }

    /// Returns the unsent notifications of a rule, each with its job.
    fn unsent(&self, name: &str) -> Vec<String> {
        let queue = self.outlet(name);
        let waiting = queue.waiting.iter();
        waiting.map(|notice| format!("{} {}", notice.job, notice.occasion)).collect()
    }

    /// Runs a job by hand and reports this result.
    fn run_to(&mut self, job: &str, outcome: Outcome) {
        let rows = self.claim(job, Trigger::Manual, Plan::Run(vec![target("n1")])).unwrap();
        self.run(Command::Started { execution: rows.first, at: self.now });
        self.finish(rows.first, outcome);
    }

    fn deliver(&mut self, upto: u64, refusal: &str) -> Applied {
        let (rule, refusal) = ("a".to_owned(), refusal.to_owned());
        self.run(Command::Told { rule, upto, refusal })
    }

    /// Lets `count` runs fail, and records that their letter was deferred for these recipients.
    fn defer(&mut self, count: usize, recipients: &[String]) -> DeliveryResult {
        for _ in 0..count {
            self.run_to("web", Outcome::Failed);
        }
        let queue = self.outlet("a");
        let errors = recipients.iter().map(|to| RecipientError::deferred(to, "450")).collect();
        let upto = queue.begin + count as u64;
        let mut result = DeliveryResult::whole("a".to_owned(), upto, String::new());
        result.sent.push(SentMessage::new(&Vec::from_iter(queue.waiting.clone()), errors));
        result.limit();
        self.run(Command::Delivery(Box::new(result.clone())));
        result
    }

    /// Returns the numbers of deferred and of dropped notifications, and the last reason.
    fn losses(&self) -> String {
        let queue = self.outlet("a");
        format!("{} {} {}", queue.deferred_count(), queue.dropped, queue.drop_reason)
    }
}

fn bench(on: &[Occasion], jobs: &[&str]) -> Bench {
    let mut bench = Bench::default();
    bench.run(Command::Raise { level: Level::KNOWN, by: String::new() });
    bench.put(spec("db-save"));
    bench.put(spec("web"));
    assert_eq!(bench.notify("a", Some(rule(on, jobs))), Applied::SettingsChanged);
    bench
}

#[test]
fn a_rule_hears_of_what_it_wants_to_of_its_jobs() {
    let mut all = bench(&ALL, &["db-*"]);
    for outcome in [Outcome::Succeeded, Outcome::Failed, Outcome::Lost, Outcome::Succeeded] {
        all.run_to("db-save", outcome);
        all.run_to("web", outcome);
    }
    let right = ["start", "success", "start", "failure", "start", "lost", "start", "recovery"];
    let right = right.map(|occasion| format!("db-save {occasion}"));
    assert_eq!(all.unsent("a"), right, "the most exact that it wants to hear");
    let mut some = bench(&[Occasion::Recovery, Occasion::Lost], &[]);
    for outcome in [Outcome::Succeeded, Outcome::Failed, Outcome::Lost, Outcome::Succeeded] {
        some.run_to("web", outcome);
    }
    assert_eq!(some.unsent("a"), ["web lost", "web recovery"]);
    some.check_image();
}

#[test]
fn rule_waits_for_failures_in_a_row_and_recovers_only_from_those_it_has_sent() {
    use Outcome::{Failed, Lost, Succeeded};
    let on = [Occasion::Failure, Occasion::Recovery];
    let mut bench = bench(&on, &[]);
    let patient = Notify { after_failures: Some(3), ..Notify::clone(&rule(&on, &[])) };
    bench.notify("a", Some(Arc::new(patient)));
    for outcome in [Failed, Failed, Succeeded, Failed, Lost] {
        bench.run_to("web", outcome);
    }
    bench.run_to("db-save", Failed);
    let rows = bench.claim("web", Trigger::Manual, Plan::Run(vec![target("n1")])).unwrap();
    bench.run(Command::Cancel { execution: rows.first, reason: "enough".to_owned() });
    bench.finish(rows.first, Failed);
    assert!(bench.unsent("a").is_empty());
    bench.check_image();
    for outcome in [Failed, Failed, Succeeded, Failed] {
        bench.run_to("web", outcome);
    }
    assert_eq!(bench.unsent("a"), ["web failure", "web failure", "web recovery"]);
    assert!(bench.outlet("a").waiting[0].reason.starts_with("3 failures in a row: "));

    let mut pausing = spec("db-save");
    pausing.set_rules(Rules { pause_after_failures: Some(1), ..Rules::default() });
    bench.put(pausing);
    bench.run_to("db-save", Failed);
    assert_eq!(bench.unsent("a")[3..], ["db-save failure"], "no third failure would come");
}

#[test]
fn missed_time_notifies_and_a_cancelled_run_does_not() {
    let mut bench = bench(&[Occasion::Missed, Occasion::Failure], &[]);
    let plan = Plan::Miss("no node matches".to_owned());
    bench.at(11).claim("web", Trigger::Schedule, plan).unwrap();
    let rows = bench.claim("web", Trigger::Manual, Plan::Run(vec![target("n1")])).unwrap();
    bench.run(Command::Cancel { execution: rows.first, reason: "enough".to_owned() });
    bench.finish(rows.first, Outcome::Failed);
    assert_eq!(bench.unsent("a"), ["web missed"]);
    assert_eq!(bench.outlet("a").waiting[0].reason, "no node matches");
}

#[test]
fn what_was_taken_goes_and_what_was_not_is_tried_again_for_a_day() {
    let mut bench = bench(&[Occasion::Failure], &[]);
    for _ in 0..3 {
        bench.run_to("web", Outcome::Failed);
    }
    bench.deliver(2, "");
    let queue = bench.outlet("a");
    assert_eq!((queue.begin, queue.told, queue.waiting.len()), (2, 2, 1));
    assert_eq!(queue.ready_at(bench.now), Some(bench.now + Duration::from_secs(60)));
    // Clocks that were an hour ahead are corrected. Times that they set do not delay the next
    // message.
    let right = Wall::from_secs(bench.now.as_secs() - 3_600);
    assert_eq!(queue.ready_at(right), Some(right));
    // A delivery result that is reported twice removes no further notifications.
    bench.deliver(2, "");
    assert_eq!(bench.outlet("a").waiting.len(), 1);
    for tries in 1..=3 {
        bench.deliver(3, "status 500");
        let trouble = bench.outlet("a").trouble.clone().unwrap();
        assert_eq!((trouble.tries, trouble.reason.as_str()), (tries, "status 500"));
        let pause = Duration::from_secs(5 << (tries - 1));
        assert_eq!(trouble.next, bench.now + pause);
    }
    // The day begins after the gap, for which a notification may have to wait.
    bench.now = bench.now + KEPT_FOR + Duration::from_secs(60);
    bench.deliver(3, "status 500");
    assert_eq!((bench.outlet("a").waiting.len(), bench.outlet("a").dropped_at), (1, None));
    bench.now = bench.now + Duration::from_secs(1);
    bench.deliver(3, "status 500");
    let queue = bench.outlet("a");
    assert_eq!((queue.waiting.len(), queue.dropped, queue.begin), (0, 1, 3));
    assert_eq!(queue.dropped_at, Some(bench.now));
    assert_eq!(bench.notify("a", None), Applied::SettingsChanged);
    assert_eq!(bench.deliver(3, ""), Applied::Rejected(Reject::RuleNotFound));
}

#[test]
fn full_queue_drops_the_oldest_notifications_behind_the_next_message() {
    let mut bench = bench(&[Occasion::Start], &[]);
    let (more, mut all) = (3, Vec::new());
    for _ in 0..WAITING_MAX + more {
        let rows = bench.claim("web", Trigger::Manual, Plan::Run(vec![target("n1")])).unwrap();
        bench.run(Command::Started { execution: rows.first, at: bench.now });
        bench.finish(rows.first, Outcome::Succeeded);
        all.push(rows.first);
    }
    let queue = bench.outlet("a");
    assert_eq!((queue.waiting.len(), queue.dropped), (WAITING_MAX, more as u64));
    assert_eq!((queue.begin, queue.dropped_at), (0, Some(bench.now)));
    all.drain(NOTICES_MAX..NOTICES_MAX + more);
    assert!(queue.waiting.iter().map(|notice| notice.execution).eq(all));
    bench.check_image();
}

#[test]
fn run_that_is_late_and_then_overdue_notifies_twice() {
    let mut bench = bench(&[Occasion::Late, Occasion::Overdue], &[]);
    let expect = Expect {
        start_within: Some(Duration::from_secs(5)),
        max_runtime: Some(Duration::from_secs(60)),
        ..Expect::default()
    };
    let mut web = spec("web");
    web.set_rules(Rules { expect, ..Rules::default() });
    bench.put(web);
    let run = bench.at(100).fire("web", &["n1"])[0];
    let late = Marks { is_late: true, is_overdue: false };
    for _ in 0..2 {
        bench.at(106).run(Command::Mark(vec![(run, late)]));
    }
    assert_eq!(bench.unsent("a"), ["web late"]);
    bench.run(Command::Started { execution: run, at: secs(106) });
    let overdue = Marks { is_overdue: true, ..late };
    bench.at(167).run(Command::Mark(vec![(run, overdue)]));
    assert_eq!(bench.unsent("a"), ["web late", "web overdue"]);
}

#[test]
fn retry_of_a_late_attempt_that_never_started_is_not_announced_again() {
    let mut bench = bench(&[Occasion::Late], &[]);
    bench.run(Command::Raise { level: Level::KNOWN, by: String::new() });
    let expect = Expect { start_within: Some(Duration::from_secs(5)), ..Expect::default() };
    let mut web = JobSpec { retries: 1, ..spec("web") };
    web.set_rules(Rules { expect, ..Rules::default() });
    bench.put(web);
    let first = bench.at(100).fire("web", &["n1"])[0];
    bench.at(106).finish(first, Outcome::Failed);
    let retry = bench.state.open().next().unwrap().id;
    bench.at(107).run(Command::Started { execution: retry, at: secs(107) });
    assert!(bench.state.open_execution(retry).unwrap().course.marks.is_late);
    assert_eq!(bench.unsent("a"), ["web late"]);
}

#[test]
fn queued_notifications_stay_when_their_rule_is_changed() {
    let mut bench = bench(&[Occasion::Failure], &[]);
    bench.run_to("web", Outcome::Failed);
    bench.deliver(1, "status 500");
    let other = rule(&[Occasion::Success], &[]);
    bench.notify("a", Some(Arc::clone(&other)));
    assert_eq!(bench.unsent("a"), ["web failure"]);
    let queue = bench.outlet("a");
    assert_eq!((&queue.rule, &queue.trouble), (&other, &None), "it may be another address");
}

#[test]
fn deferred_mail_is_stored_until_it_is_rejected_or_a_day_old() {
    let mut bench = bench(&[Occasion::Failure], &[]);
    let first = bench.defer(2, &["ada", "bob"].map(str::to_owned));
    bench.run(Command::Delivery(Box::new(first.clone())));
    bench.notify("a", Some(rule(&[Occasion::Failure], &[])));
    assert_eq!(bench.losses(), "4 0 ", "a repeated result and a saved rule change nothing");
    let stored = crate::codec::encode(&bench.outlet("a"));
    assert_eq!(
        crate::codec::decode::<Arc<NotificationQueue>>("a rule", &stored).unwrap(),
        bench.outlet("a")
    );
    let retry = |bench: &mut Bench, error: RecipientError| {
        let mut result = first.clone();
        result.recipient = Some(error.recipient.clone());
        result.sent[0].errors = vec![error];
        bench.run(Command::Delivery(Box::new(result)));
        bench.losses()
    };
    assert_eq!(retry(&mut bench, RecipientError::rejected("bob", "550")), "2 2 to bob: 550");
    bench.now = bench.now + KEPT_FOR;
    assert_eq!(retry(&mut bench, RecipientError::deferred("ada", "452")), "2 2 to bob: 550");
    bench.now = bench.now + Duration::from_secs(61);
    assert_eq!(retry(&mut bench, RecipientError::deferred("ada", "452")), "0 4 to ada: 452");
    assert_eq!((bench.outlet("a").deferred.len(), bench.outlet("a").told), (0, 2));
}

#[test]
fn deferred_mail_beyond_its_limits_is_dropped_and_counted() {
    let names = |count: usize| (0..count).map(|n| format!("r{n}")).collect::<Vec<_>>();
    let full = "too much deferred mail waits";
    let mut one = bench(&[Occasion::Failure], &[]);
    one.defer(DEFERRED_PER_RECIPIENT_MAX, &names(1));
    one.defer(1, &names(2));
    assert_eq!(one.losses(), format!("{} 1 to r0: {full}", DEFERRED_PER_RECIPIENT_MAX + 1));

    let mut all = bench(&[Occasion::Failure], &[]);
    all.defer(DEFERRED_MAX / 100, &names(101));
    assert_eq!(all.losses(), format!("{DEFERRED_MAX} 100 to r100: {full}"));

    let mut many = bench(&[Occasion::Failure], &[]);
    let result = many.defer(1, &names(RECIPIENTS_MAX + 50));
    assert_eq!(result.sent[0].errors.len(), RECIPIENTS_MAX + 1);
    assert!(many.losses().starts_with(&format!("{RECIPIENTS_MAX} 1 to further recipients")));
    many.defer(1, &["new", "r0"].map(str::to_owned));
    assert_eq!(many.losses(), format!("{} 2 to new: {full}", RECIPIENTS_MAX + 1));
}

#[test]
fn lost_execution_that_has_succeeded_announces_no_failure() {
    let announced = |level: Level| {
        let mut bench = Bench::default();
        bench.raise_to(level);
        bench.put(spec("web"));
        bench.notify("a", Some(rule(&ALL, &[])));
        let ids = bench.fire("web", &["n1", "n2"]);
        for outcome in [Outcome::Lost, Outcome::Succeeded] {
            bench.finish(ids[0], outcome);
            bench.finish(ids[1], outcome);
        }
        bench.unsent("a")
    };
    assert_eq!(announced(Level::KNOWN), ["web lost", "web recovery"]);
    assert_eq!(announced(Level(8)), ["web lost", "web failure", "web recovery"], "as in 0.4");
}
