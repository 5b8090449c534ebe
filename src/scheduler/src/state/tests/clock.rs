//! Tests of changes of the cluster's clock and default time zone.

mod dates;
mod restored_times;

use super::*;
use crate::dispatch::timing::first_after;
use crate::model::calendars::Calendar;
use crate::model::definitions::{Definition, Edit};
use crate::model::options::Rules;
use crate::model::pause_scope::{PauseEnd, Scope};
use crate::model::recent::Acknowledge;
use crate::model::run_details::RunRequest;
use crate::model::served_times::Served;
use crate::planning::explain::explain;
use crate::state::claim::Asked;
use crate::state::command::ClusterRule;
use crate::state::level::Level;
use crate::state::parts::Part;

fn cron(job: &str) -> JobSpec {
    JobSpec { schedule: "*/10 * * * * *".to_owned(), ..spec(job) }
}

impl Bench {
    fn set_clock(&mut self, to: i64) {
        let (from, to) = (self.now, secs(to));
        assert_eq!(self.run(Command::SetClock { to }), Applied::ClockSet { from, to });
        self.now = to;
        assert_eq!(self.state.last_stamp(), to);
    }

    /// Raises the cluster to level 2, at which the clock can be set.
    fn raise(&mut self) {
        self.run(Command::Raise { level: Level(2), by: "2".to_owned() });
    }

    /// Answers as the leader when the state asks for the next scheduled time of `a`.
    fn answer_next(&mut self, next: i64) {
        assert_eq!(self.job("a").next, Some(self.job("a").cursor), "it was asked for");
        let next = Some(secs(next));
        let claim = Claim { next, ..self.claim_of("a", Trigger::Schedule, run()) };
        assert!(self.claim_this(claim).is_err(), "that is no instant");
        assert_eq!(self.job("a").next, next);
    }

    /// Claims the next scheduled time of `a`, which must be `due`. Returns whether the claim is
    /// accepted.
    fn take(&mut self, due: i64, plan: Plan) -> bool {
        self.at(due.max(self.now.as_secs()));
        assert_eq!(self.job("a").next, Some(secs(due)));
        self.claim("a", Trigger::Schedule, plan).is_ok()
    }
}

fn run() -> Plan {
    Plan::Run(vec![target("n1")])
}

fn miss() -> Plan {
    Plan::Miss("too late".to_owned())
}

#[test]
fn a_clock_put_forward_leaves_what_it_leaps_over_due() {
    let mut bench = Bench::default();
    bench.put(cron("a"));
    let before = bench.job("a").clone();
    bench.set_clock(3_600);
    assert_eq!(*bench.job("a"), before);
    assert!(bench.take(10, run()) && bench.take(20, miss()));
}

#[test]
fn a_clock_put_back_runs_what_was_missed_and_nothing_that_ran() {
    let mut bench = Bench::default();
    bench.put(cron("a"));
    // 10 has run, 20 and 30 were skipped by the clock, and 40 and 50 have run.
    assert!(bench.take(10, run()));
    bench.set_clock(45);
    assert!(bench.take(20, miss()) && bench.take(30, miss()));
    assert!(bench.take(40, run()) && bench.take(50, run()));
    bench.set_clock(5);
    assert_eq!(bench.job("a").served.until(secs(40)), Some(secs(50)));
    bench.answer_next(10);
    for due in [10, 20, 30, 40, 50, 60] {
        assert_eq!(bench.take(due, run()), ![10, 40, 50].contains(&due), "{due}");
    }
}

#[test]
fn years_in_the_future_that_nobody_lived_through_run_when_they_come() {
    let mut bench = Bench::default();
    bench.put(cron("a"));
    bench.set_clock(1 << 31);
    let far = (1 << 31) - 8;
    let missed = bench.claim_of("a", Trigger::Schedule, miss());
    bench.claim_this(Claim { due: secs(far - 10), next: Some(secs(far)), ..missed }).unwrap();
    assert!(bench.take(far, run()));
    bench.set_clock(12);
    bench.answer_next(20);
    assert!(bench.take(20, run()) && bench.take(30, run()));
}

#[test]
fn what_waits_is_due_again_however_often_the_job_has_run_between() {
    let mut bench = Bench::default();
    bench.put(cron("a"));
    let waiting = || (10..1_000).step_by(20);
    for due in waiting() {
        let wait = Plan::Wait { last: secs(due), count: 1, reason: String::new() };
        assert!(bench.take(due, wait) && bench.take(due + 10, run()));
    }
    bench.set_clock(5);
    let Job { cursor, late, served, .. } = bench.job("a");
    assert_eq!((*cursor, &late.spans[..]), (secs(5), &[][..]));
    for due in waiting() {
        let had_turn = [due, due + 10].map(|due| served.until(secs(due)).is_some());
        assert_eq!(had_turn, [false, true], "{due}");
    }
}

#[test]
fn a_server_that_noted_nothing_before_an_upgrade_knows_the_same_after_it() {
    let mut bench = Bench::default();
    bench.put(cron("a"));
    assert!(bench.take(10, run()) && bench.take(20, miss()));
    let mut upgraded = bench.state.clone();
    upgraded.insert_job(&Arc::new(Job { served: Served::default(), ..bench.job("a").clone() }));
    assert_ne!(upgraded, bench.state);
    bench.raise();
    upgraded.apply(LogIndex(bench.log.len() as u64), bench.log.last().unwrap());
    assert_eq!(upgraded, bench.state);
}

#[test]
fn an_interval_keeps_its_distance_from_the_last_run() {
    let mut bench = Bench::default();
    bench.at(3_600).put(spec("a"));
    assert!(bench.take(3_610, run()));
    bench.at(3_614).set_clock(14);
    let job = bench.job("a");
    assert_eq!((job.anchor, job.cursor, job.next), (secs(0), secs(10), Some(secs(10))));
}

#[test]
fn a_job_that_is_off_stays_so_and_one_that_has_not_run_ahead_keeps_its_time() {
    let mut bench = Bench::default();
    bench.put(JobSpec { disabled: true, ..cron("off") });
    bench.put(cron("a"));
    bench.at(8).set_clock(4);
    assert_eq!((bench.job("off").next, bench.job("a").next), (None, Some(secs(10))));
}

#[test]
fn what_is_open_moves_with_the_clock() {
    let mut bench = Bench::default();
    bench.at(7_200).put(JobSpec { retries: 1, ..cron("a") });
    let ids = bench.fire("a", &["n1", "n2"]);
    bench.run(Command::Started { execution: ids[0], at: secs(7_200) });
    let retry = bench.finish(ids[1], Outcome::Failed).unwrap();
    bench.at(7_205).set_clock(5);
    assert_eq!(bench.row(ids[0]).started_at, Some(secs(0)));
    assert_eq!(bench.row(retry).not_before, Wall::from_micros(500_000));
}

#[test]
fn another_schedule_knows_nothing_of_what_ran() {
    let mut bench = Bench::default();
    bench.put(cron("a"));
    assert!(bench.take(10, run()) && bench.take(20, run()));
    bench.set_clock(5);
    bench.put(JobSpec { schedule: "15 * * * * *".to_owned(), ..spec("a") });
    assert!(bench.take(15, run()));
}

/// Returns a cluster in which the job `a` has run at 10 and 20.
fn after_two_runs(level: Level, spec: JobSpec) -> Bench {
    let mut bench = Bench::default();
    bench.run(Command::Raise { level, by: "new".to_owned() });
    bench.put(spec);
    assert!(bench.take(10, run()) && bench.take(20, run()));
    bench
}

#[test]
fn time_that_has_run_does_not_run_again_after_a_change_of_its_job() {
    let changes: [fn(&mut Bench); 3] = [
        |it| drop(it.put(JobSpec { schedule: "*/5 * * * * *".to_owned(), ..spec("a") })),
        |it| drop(it.run(Command::Settings { timezone: "Europe/Berlin".to_owned() })),
        |it| {
            it.run(Command::DeleteJob { name: name("a") });
            let snapshot = crate::codec::encode(&it.state);
            it.state = crate::codec::decode("a state", &snapshot).unwrap();
            it.put(cron("a"));
        },
    ];
    for (number, change) in changes.into_iter().enumerate() {
        for level in [Level(11), Level::KEPT_TIMES] {
            let mut bench = after_two_runs(level, cron("a"));
            change(bench.at(22));
            bench.set_clock(15);
            bench.answer_next(20);
            assert_eq!(bench.take(20, run()), level < Level::KEPT_TIMES, "{number}");
            assert!(bench.take(30, run()));
        }
    }
}

#[test]
fn time_that_has_run_does_not_run_again_after_its_job_was_an_interval() {
    // The clock is set back before or after the job has its schedule again.
    for (is_early, is_deleted) in [(false, false), (true, false), (true, true)] {
        let mut bench = after_two_runs(Level::KEPT_TIMES, cron("a"));
        bench.at(22).put(spec("a"));
        if is_early {
            bench.set_clock(5);
            bench.answer_next(15);
            assert!(bench.take(15, run()), "the interval is not held up");
        }
        if is_deleted {
            bench.run(Command::DeleteJob { name: name("a") });
        }
        bench.put(cron("a"));
        if !is_early {
            bench.set_clock(15);
        }
        assert!(bench.job("a").served.until(secs(20)).is_some(), "{is_early} {is_deleted}");
    }
}

#[test]
fn last_day_of_a_backup_has_run_in_spite_of_a_later_schedule() {
    let mut bench = Bench::default();
    bench.run(Command::Raise { level: Level::KEPT_TIMES, by: "new".to_owned() });
    let mut edit = Edit::new(Definition::Job(name("a"), None).into(), Arc::new(cron("a")).into());
    edit.progress.get_or_insert_default().cursor = Some(secs(30));
    let timing = Timing { anchor: secs(25), next: Some(secs(40)) };
    bench.at(35).run(Command::Transaction(Part::new(0, 1, vec![(edit, timing)])));
    bench.set_clock(15);
    bench.answer_next(20);
    assert!(!bench.take(20, run()));
}

#[test]
fn job_that_gets_its_after_back_does_not_run_for_it_again() {
    let after = |second| JobSpec {
        schedule: format!("@after 1970-01-01T00:00:{second}Z <PT2H"),
        ..spec("a")
    };
    let changes: [fn(&mut Bench); 2] =
        [|it| drop(it.run(Command::DeleteJob { name: name("a") })), |it| drop(it.put(cron("a")))];
    for (change, has_run) in changes.into_iter().flat_map(|it| [(it, true), (it, false)]) {
        let mut bench = Bench::default();
        bench.run(Command::Raise { level: Level::KEPT_TIMES, by: "new".to_owned() });
        bench.put(after(10));
        assert!(bench.take(10, if has_run { run() } else { miss() }));
        for now in [20, 30] {
            change(bench.at(now));
            let is_due = |spec: JobSpec| {
                let anchor = bench.state.anchor_for(&spec, bench.now);
                first_after(&bench.state, &spec, bench.now, anchor).unwrap().is_some()
            };
            assert_eq!([is_due(after(10)), is_due(after(11))], [!has_run, true]);
            bench.put(after(10));
        }
    }
}

/// Returns the job `a` with an `@after` for each of these seconds.
fn after_each(times: &[i64]) -> JobSpec {
    let rules = Vec::from_iter(times.iter().map(|at| format!("@after {} <PT2H", secs(*at))));
    JobSpec { schedule: rules.join("; "), ..spec("a") }
}

impl Bench {
    /// Saves a job as the leader does, and returns its next scheduled time.
    fn put_timed(&mut self, spec: JobSpec) -> Option<Wall> {
        let anchor = self.state.anchor_for(&spec, self.now);
        let next = first_after(&self.state, &spec, self.now, anchor).unwrap();
        self.run(Command::PutJob { spec: Arc::new(spec), timing: Timing { anchor, next } });
        next
    }

    /// Runs `a` to its end for its last scheduled time, which must be `due`.
    fn run_last(&mut self, due: i64) {
        assert_eq!(self.at(due).job("a").next, Some(secs(due)));
        let claim = Claim { next: None, ..self.claim_of("a", Trigger::Schedule, run()) };
        let execution = self.claim_this(claim).unwrap().first;
        self.finish(execution, Outcome::Succeeded);
    }
}

#[test]
fn added_after_runs_once_beside_one_that_has_run() {
    for (added, is_deleted) in [(5, false), (15, false), (5, true), (15, true)] {
        let mut bench = Bench::default();
        bench.run(Command::Raise { level: Level::KEPT_TIMES, by: "new".to_owned() });
        bench.at(20).put_timed(after_each(&[10]));
        bench.run_last(21);
        if is_deleted {
            bench.run(Command::DeleteJob { name: name("a") });
        }
        assert_eq!(bench.at(30).put_timed(after_each(&[10, added])), Some(secs(31)));
        // The added time has not run yet, however the job is edited.
        assert_eq!(bench.put_timed(after_each(&[added])), Some(secs(31)));
        assert_eq!(bench.put_timed(after_each(&[10])), None);
        assert_eq!(bench.put_timed(after_each(&[10, added])), Some(secs(31)));
        bench.run_last(31);
        for times in [&[added][..], &[added, 10][..], &[10][..]] {
            assert_eq!(bench.at(40).put_timed(after_each(times)), None, "{times:?}");
        }
    }
}

#[test]
fn later_run_does_not_count_for_a_single_time_that_never_ran() {
    let at = || JobSpec { schedule: format!("@at {}", secs(10)), ..spec("a") };
    for case in ["has run", "missed", "saved too late", "follows another schedule"] {
        let mut bench = Bench::default();
        bench.run(Command::Raise { level: Level::KEPT_TIMES, by: "new".to_owned() });
        if case == "follows another schedule" {
            bench.put_timed(JobSpec { schedule: "15 * * * * *".to_owned(), ..spec("a") });
            bench.run_last(15);
        }
        let is_in_time = matches!(case, "has run" | "missed");
        bench.at(if is_in_time { 0 } else { 20 }).put_timed(at());
        if case == "has run" {
            bench.run_last(10);
        } else if case == "missed" {
            let claim = bench.at(10).claim_of("a", Trigger::Schedule, miss());
            bench.claim_this(Claim { next: None, ..claim }).unwrap();
        }
        let manual = bench.at(25).fire("a", &["n1"])[0];
        bench.finish(manual, Outcome::Succeeded);
        let next = bench.at(30).put_timed(after_each(&[10]));
        assert_eq!(next.is_none(), case == "has run", "{case}");
    }
}

#[test]
fn missed_single_time_beside_another_has_run_only_after_a_run_for_it() {
    for (is_made_up, is_deleted) in [(false, false), (false, true), (true, false), (true, true)] {
        let mut bench = Bench::default();
        bench.run(Command::Raise { level: Level::KEPT_TIMES, by: "new".to_owned() });
        let schedule = format!("@at {}; @at {}", secs(10), secs(20));
        bench.at(0).put_timed(JobSpec { schedule, ..spec("a") });
        assert!(bench.take(10, miss()));
        let mut request = RunRequest::default();
        request.time = is_made_up.then_some(secs(10));
        let request = Arc::new(request);
        let asked = Asked::new(vec![target("n1")], false, None, request, String::new(), false);
        let manual = bench.at(15).claim("a", Trigger::Manual, Plan::Asked(Box::new(asked)));
        bench.finish(manual.unwrap().first, Outcome::Succeeded);
        if is_made_up {
            bench.run_last(20);
        }
        if is_deleted {
            bench.run(Command::DeleteJob { name: name("a") });
        }
        let next = bench.at(30).put_timed(after_each(&[10]));
        assert_eq!(next.is_none(), is_made_up, "{is_made_up} {is_deleted}");
    }
}

#[test]
fn single_time_in_doubt_counts_as_run() {
    for (word, is_deleted) in [("@at", false), ("@after", false), ("@after", true)] {
        let mut bench = Bench::default();
        bench.run(Command::Raise { level: Level::KEPT_TIMES, by: "new".to_owned() });
        let window = if word == "@at" { "" } else { " <PT1H" };
        let schedule = format!("{word} {}{window}", secs(10));
        bench.at(1).put_timed(JobSpec { schedule, ..spec("a") });
        bench.run(Command::Refound { cluster: ClusterId(8), fork: None });
        let claim = bench.at(20).claim_of("a", Trigger::Schedule, run());
        bench.claim_this(Claim { next: None, ..claim }).unwrap();
        if is_deleted {
            bench.run(Command::DeleteJob { name: name("a") });
        }
        assert_eq!(bench.at(30).put_timed(after_each(&[10])), None, "{word} {is_deleted}");
        assert_eq!(bench.put_timed(after_each(&[11])), Some(secs(31)));
    }
}

#[test]
fn both_names_of_a_renamed_job_remember_their_after() {
    let mut bench = Bench::default();
    bench.run(Command::Raise { level: Level::KEPT_TIMES, by: "new".to_owned() });
    for (at, now) in [(10, 20), (11, 30)] {
        bench.at(now).put_timed(after_each(&[at]));
        bench.run_last(now + 1);
        bench.rename("a", "b");
        assert_eq!(bench.put_timed(after_each(&[at])), None);
        bench.run(Command::DeleteJob { name: name("b") });
    }
    assert_eq!(bench.put_timed(JobSpec { name: name("b"), ..after_each(&[10, 11]) }), None);
}

const YEAR: i64 = 365 * 86_400;

#[test]
fn return_from_a_date_in_the_past_is_no_outage() {
    for (spec, cursor) in [(cron("a"), YEAR + 14), (spec("a"), YEAR + 10)] {
        let mut bench = Bench::default();
        bench.run(Command::Raise { level: Level::KEPT_TIMES, by: "new".to_owned() });
        bench.at(YEAR).put(spec);
        assert!(bench.take(YEAR + 10, run()));
        bench.at(YEAR + 14).set_clock(100);
        let snapshot = crate::codec::encode(&bench.state);
        bench.state = crate::codec::decode("a state", &snapshot).unwrap();
        bench.at(103).set_clock(YEAR + 60);
        assert_eq!(bench.job("a").cursor, secs(cursor));
        bench.answer_next(YEAR + 20);
        assert!(bench.take(YEAR + 20, run()), "the times of the real outage are late");
    }
}

#[test]
fn time_that_passes_under_a_wrong_date_is_due_after_the_correction() {
    let mut bench = after_two_runs(Level::KEPT_TIMES, cron("a"));
    bench.at(25).set_clock(YEAR);
    assert!(bench.take(30, miss()) && bench.take(40, miss()));
    bench.set_clock(35);
    assert!(!bench.job("a").misses_runs());
    bench.answer_next(30);
    assert!(bench.take(30, run()) && bench.take(40, run()));
}

#[test]
fn time_that_is_due_at_a_jump_is_due_after_the_correction() {
    let mut bench = after_two_runs(Level::KEPT_TIMES, cron("a"));
    // The leader starts no runs while it waits for the clocks to agree.
    bench.at(32).set_clock(YEAR);
    let snapshot = crate::codec::encode(&bench.state);
    bench.state = crate::codec::decode("a state", &snapshot).unwrap();
    assert!(bench.take(30, miss()) && bench.take(40, miss()));
    bench.set_clock(35);
    assert_eq!(bench.job("a").cursor, secs(20));
    bench.answer_next(30);
    assert!(bench.take(30, run()));
}

#[test]
fn job_that_is_renamed_under_a_wrong_date_keeps_its_due_times() {
    let mut bench = after_two_runs(Level::KEPT_TIMES, cron("a"));
    bench.at(32).set_clock(YEAR);
    assert!(bench.take(30, miss()) && bench.take(40, miss()));
    bench.rename("a", "b");
    bench.set_clock(35);
    assert_eq!(bench.job("b").cursor, secs(20));

    let mut bench = Bench::default();
    bench.run(Command::Raise { level: Level::KEPT_TIMES, by: "new".to_owned() });
    bench.at(YEAR).put(cron("a"));
    bench.at(YEAR + 14).set_clock(100);
    bench.rename("a", "b");
    bench.at(103).set_clock(YEAR + 60);
    assert_eq!(bench.job("b").cursor, secs(YEAR));
}

#[test]
fn job_that_is_enabled_under_a_wrong_date_has_no_times_from_before() {
    let mut bench = after_two_runs(Level::KEPT_TIMES, cron("a"));
    bench.put(JobSpec { disabled: true, ..cron("a") });
    bench.at(25).set_clock(YEAR);
    bench.at(YEAR + 10).put(cron("a"));
    bench.set_clock(35);
    assert_eq!(bench.job("a").cursor, secs(35));
}

#[test]
fn schedule_that_is_saved_under_a_future_date_counts_from_its_real_time() {
    let mut bench = after_two_runs(Level::KEPT_TIMES, cron("a"));
    bench.at(21).set_clock(YEAR);
    assert!(bench.take(30, miss()));
    bench.at(YEAR + 2).put(JobSpec { schedule: "25 * * * * *".to_owned(), ..spec("a") });
    bench.at(YEAR + 6).set_clock(27);
    assert_eq!(bench.job("a").cursor, secs(23));
    bench.answer_next(25);
    assert!(bench.take(25, run()));
}

#[test]
fn job_that_is_created_under_a_past_date_counts_from_its_real_time() {
    for spec in [cron("a"), spec("a")] {
        let mut bench = Bench::default();
        bench.run(Command::Raise { level: Level::KEPT_TIMES, by: "new".to_owned() });
        bench.at(YEAR).set_clock(100);
        bench.at(105).put(spec);
        bench.at(108).set_clock(YEAR + 60);
        assert_eq!([bench.job("a").anchor, bench.job("a").cursor], [secs(YEAR + 57); 2]);
    }
}

#[test]
fn pause_keeps_its_remaining_duration_across_a_wrong_date() {
    let mut bench = after_two_runs(Level::KEPT_TIMES, cron("a"));
    let (scope, reason) = (Scope::Job(name("a")), String::new());
    let until = |bench: &Bench| bench.state.pauses().get(&Scope::Job(name("a"))).unwrap().until;
    let end = PauseEnd::After(std::time::Duration::from_secs(60));
    let pause = ClusterRule::PauseUntil { scope, reason, allows_edits: false, end };
    bench.at(YEAR).run(Command::Rule(pause));
    bench.at(YEAR + 10).set_clock(100);
    assert_eq!(until(&bench), Some(secs(150)));
    bench.at(105).set_clock(YEAR + 15);
    assert_eq!(until(&bench), Some(secs(YEAR + 60)));
}

/// The years of two wrong dates in a row. The real year is 3.
const WRONG_DATES: [[i64; 2]; 4] = [[4, 5], [5, 4], [4, 2], [2, 1]];

#[test]
fn times_go_on_at_the_real_time_after_two_wrong_dates() {
    const REAL: i64 = 3 * YEAR;
    for dates in WRONG_DATES {
        let [first, second] = dates.map(|it| it * YEAR);
        let mut bench = Bench::default();
        bench.run(Command::Raise { level: Level::KEPT_TIMES, by: "new".to_owned() });
        bench.at(REAL).put(cron("a"));
        assert!(bench.take(REAL + 10, run()));
        bench.at(REAL + 15).set_clock(first);
        bench.at(first + 2).put(cron("new"));
        bench.at(first + 4).set_clock(second);
        if second > REAL {
            // The leader decides the times up to the wrong date.
            let (due, next) = (secs(second - 10), Some(secs(second + 10)));
            let claim = Claim { due, next, ..bench.claim_of("a", Trigger::Schedule, miss()) };
            bench.claim_this(claim).unwrap();
        }
        let snapshot = crate::codec::encode(&bench.state);
        bench.state = crate::codec::decode("a state", &snapshot).unwrap();
        // The servers were off for a minute before the first wrong date.
        bench.at(second + 6).set_clock(REAL + 85);
        let cursors = ["a", "new"].map(|job| bench.job(job).cursor);
        assert_eq!(cursors, [secs(REAL + 15), secs(REAL + 77)], "{dates:?}");
        assert!(!bench.job("a").misses_runs(), "{dates:?}");
    }
}

#[test]
fn pauses_keep_their_ends_after_two_wrong_dates() {
    const REAL: i64 = 3 * YEAR;
    let scopes = || ["a", "b"].map(|job| Scope::Job(name(job)));
    for (dates, is_ended) in WRONG_DATES.into_iter().flat_map(|it| [(it, false), (it, true)]) {
        let [first, second] = dates.map(|it| it * YEAR);
        let mut bench = Bench::default();
        bench.run(Command::Raise { level: Level::KEPT_TIMES, by: "new".to_owned() });
        bench.at(REAL).put(cron("a"));
        bench.put(cron("b"));
        for (scope, date) in scopes().into_iter().zip([first, second]) {
            let end = PauseEnd::After(std::time::Duration::from_secs(60));
            let reason = String::new();
            let pause = ClusterRule::PauseUntil { scope, reason, allows_edits: false, end };
            bench.run(Command::Rule(pause));
            let later = bench.now.as_secs() + 10;
            bench.at(later).set_clock(date);
        }
        if is_ended && second > REAL {
            let scopes = scopes().into_iter().take(if first < second { 2 } else { 1 }).collect();
            bench.run(Command::Rule(ClusterRule::EndPauses { scopes }));
        }
        bench.at(second + 10).set_clock(REAL + 30);
        let ends = scopes().map(|scope| bench.state.pauses().get(&scope).and_then(|it| it.until));
        assert_eq!(ends, [REAL + 60, REAL + 70].map(|it| Some(secs(it))), "{dates:?} {is_ended}");
    }
}

const DAY: i64 = 86_400;

/// Returns all sequences of up to three wrong dates, as days from the right one.
fn wrong_dates() -> Vec<Vec<i64>> {
    let mut all = vec![Vec::new()];
    for shorter in 0..1 + 4 + 16 {
        let longer = [-400, -30, 30, 60].map(|days| [&all[shorter][..], &[days]].concat());
        all.extend(longer);
    }
    all.split_off(1)
}

impl Bench {
    /// Saves a job, pauses it, and acknowledges a problem of it.
    fn put_paused(&mut self, job: &str, seconds: u64) {
        self.put(cron(job));
        let end = PauseEnd::After(std::time::Duration::from_secs(seconds));
        let (scope, reason) = (Scope::Job(name(job)), String::new());
        self.run(Command::Rule(ClusterRule::PauseUntil {
            scope,
            reason,
            allows_edits: false,
            end,
        }));
        let mut it = Acknowledge::default();
        (it.jobs, it.problem, it.note) =
            (vec![name(job)], "failed".to_owned(), Some(String::new()));
        self.run(Command::Acknowledge(Box::new(it)));
    }

    /// Does what the leader does after a jump, at once or after the time for which pauses are held.
    fn follow_jump(&mut self, ends_pauses: bool) {
        let now = self.now.as_secs();
        if self.job("a").cursor < secs(now - DAY) {
            let (due, next) = (secs(now - 10), Some(secs(now + 10)));
            let claim = Claim { due, next, ..self.claim_of("a", Trigger::Schedule, miss()) };
            self.claim_this(claim).unwrap();
        }
        let over = self.state.pauses().open().filter(|it| it.until <= Some(self.now));
        let scopes = Vec::from_iter(over.map(|it| it.scope.clone()));
        if ends_pauses || self.state.pauses_held_until() <= Some(self.now) {
            assert!(ends_pauses || scopes.is_empty(), "{scopes:?} end at once");
            self.run(Command::Rule(ClusterRule::EndPauses { scopes }));
        }
        let snapshot = crate::codec::encode(&self.state);
        self.state = crate::codec::decode("a state", &snapshot).unwrap();
    }
}

#[test]
fn any_wrong_dates_in_a_row_lose_no_time_and_no_pause() {
    const REAL: i64 = 3 * YEAR;
    let ways = [(false, false), (false, true), (true, false), (true, true)];
    for (dates, (ends_pauses, restarts)) in
        wrong_dates().iter().flat_map(|it| ways.map(|way| (it, way)))
    {
        let case = format!("{dates:?} {ends_pauses} {restarts}");
        let mut bench = Bench::default();
        bench.run(Command::Raise { level: Level::KEPT_TIMES, by: "new".to_owned() });
        bench.at(REAL).put(cron("a"));
        bench.put_paused("long", 5 * 86_400);
        assert!(bench.take(REAL + 10, run()));
        // Each date lasts for four seconds, and a job is saved in the middle.
        let (mut real, mut ahead, mut saved) = (REAL + 11, 0, Vec::new());
        for days in dates.iter().chain(&[0]) {
            let job = format!("saved{}", saved.len());
            bench.at(real + ahead + 2).put_paused(&job, 3_600);
            saved.push((job, real + 2));
            real += 4;
            if restarts && days * DAY > ahead {
                let (Target { id, name }, boot) = (target("n1"), Boot(real.try_into().unwrap()));
                bench.at(real + ahead).put(spec("other"));
                bench.at(real + days * DAY).run(Command::Admit {
                    name,
                    id,
                    boot,
                    role: Role::Server,
                });
            } else {
                bench.at(real + ahead).set_clock(real + days * DAY);
            }
            ahead = days * DAY;
            bench.follow_jump(ends_pauses);
            assert!(*days > 0 || !bench.job("a").misses_runs(), "{case}");
        }
        assert_eq!(bench.job("a").cursor, secs(REAL + 15), "{case}");
        assert_eq!(bench.job("a").served.until(secs(REAL + 20)), None, "{case}");
        assert_eq!(bench.state.problems_of(&name("a")), [], "{case}");
        let end = |job: &str| bench.state.pauses().get(&Scope::Job(name(job)))?.until;
        assert_eq!(end("long"), Some(secs(REAL + 5 * DAY)), "{case}");
        for (job, at) in &saved {
            assert_eq!(end(job), Some(secs(at + 3_600)), "{case} {job}");
            let Job { cursor, recent, .. } = bench.job(job);
            assert_eq!(recent.acknowledged[0].at, secs(*at), "{case} {job}");
            assert!((secs(*at)..=secs(REAL + 15).max(secs(*at))).contains(cursor), "{case} {job}");
        }
    }
}

#[test]
fn end_of_a_rerun_keeps_its_age_when_the_clock_is_set_back() {
    let mut bench = after_two_runs(Level::KEPT_TIMES, cron("a"));
    let end = |job: &mut Job| job.recent.edit(|it| it.rerun_ended_at = Some(secs(YEAR)));
    bench.state.catalog.edit(&name("a"), end);
    for (from, to, ended_at) in
        [(YEAR + 5, 100, 95), (100, YEAR + 5, YEAR), (YEAR + 5, YEAR - 60, YEAR - 65)]
    {
        bench.at(from).set_clock(to);
        assert_eq!(bench.job("a").recent.rerun_ended_at, Some(secs(ended_at)));
    }
}

#[test]
fn time_that_is_in_the_future_again_is_not_explained_as_missed() {
    let mut bench = after_two_runs(Level::KEPT_TIMES, cron("a"));
    assert!(bench.take(30, miss()));
    bench.set_clock(15);
    let all = bench.history.0.values();
    let rows = Vec::from_iter(all.filter(|it| it.outcome == Outcome::Missed).cloned());
    assert_eq!(rows.len(), 1);
    let answer = |at| explain(&bench.state, bench.job("a"), &rows, secs(at), bench.now).answer;
    assert_eq!(answer(30), "it will be due at that time");
    assert!(answer(20).contains("the clock was set back"));
}

#[test]
fn miss_that_is_not_due_again_is_explained_after_the_clock_was_set_back() {
    let mut bench = after_two_runs(Level::KEPT_TIMES, cron("a"));
    assert!(bench.take(30, miss()));
    bench.set_clock(15);
    let missed = bench.history.0.values().find(|it| it.outcome == Outcome::Missed).unwrap();
    for (trigger, due, end) in [
        (Trigger::Manual, 33, 15),
        (Trigger::Parent, 33, 33),
        (Trigger::Retry, 20, 22),
        (Trigger::Schedule, 20, 22),
        (Trigger::Schedule, 33, 15),
    ] {
        let mut rows = [Arc::clone(missed)];
        let record = Arc::make_mut(&mut rows[0]);
        (record.trigger, record.due, record.span) = (trigger, secs(due), None);
        record.finished_at = Some(secs(end));
        let found = explain(&bench.state, bench.job("a"), &rows, secs(due), bench.now);
        assert!(found.is_due && found.rows == rows, "{trigger:?} at {due}: {found:?}");
    }
}

#[test]
fn jobs_without_a_zone_follow_the_clusters_at_once() {
    let mut bench = Bench::default();
    bench.raise();
    bench.put(cron("a"));
    bench.put(JobSpec { timezone: "Asia/Tokyo".into(), ..cron("own") });
    bench.put(spec("interval"));
    let claim = bench.claim_of("a", Trigger::Schedule, run());
    let settings = Command::Settings { timezone: "Europe/Berlin".to_owned() };
    assert_eq!(bench.at(5).run(settings.clone()), Applied::SettingsChanged);
    let next = |bench: &Bench, job| bench.job(job).next;
    assert_eq!(next(&bench, "a"), Some(secs(5)), "the leader is asked for the next instant");
    assert_eq!((next(&bench, "own"), next(&bench, "interval")), (Some(secs(10)), Some(secs(10))));
    let stale = bench.at(10).claim_this(claim);
    assert!(matches!(stale, Err(Reject::StaleRevision(_))), "it was worked out in the old zone");
    let before = bench.state.clone();
    bench.run(settings);
    assert_eq!(bench.job("a"), before.job(&name("a")).unwrap().as_ref(), "it is the same zone");
}

#[test]
fn an_interval_follows_the_clusters_zone_if_it_has_days_of_rest() {
    let mut bench = Bench::default();
    bench.run(Command::Raise { level: Level::ACCESS, by: "4".to_owned() });
    let name = "holidays".to_owned();
    let days = Calendar { days: vec!["12-25".parse().unwrap()] };
    let calendar = ClusterRule::Calendar { name: name.clone(), days: Some(Arc::new(days)) };
    bench.run(Command::Rule(calendar));
    let rests = Rules { calendars: vec![name], ..Rules::default() };
    let mut resting = spec("a");
    resting.set_rules(rests);
    bench.put(resting);
    bench.put(spec("b"));
    bench.at(5).run(Command::Settings { timezone: "Europe/Berlin".to_owned() });
    assert_eq!(bench.job("a").next, Some(secs(5)), "the leader is asked for the next instant");
    assert_eq!(bench.job("b").next, Some(secs(10)));
}

#[test]
fn what_is_due_when_the_zone_is_changed_stays_due() {
    let mut bench = Bench::default();
    bench.raise();
    bench.put(cron("a"));
    bench.at(12).run(Command::Settings { timezone: "Europe/Berlin".to_owned() });
    assert!(bench.take(10, run()));
}

#[test]
fn before_all_servers_know_better_a_changed_zone_counts_from_the_next_run_on() {
    let mut bench = Bench::default();
    let job = bench.put(cron("a"));
    bench.at(5).run(Command::Settings { timezone: "Europe/Berlin".to_owned() });
    assert_eq!(*bench.job("a"), *job);
}

#[test]
fn of_pauses_those_are_left_that_were_over_before_a_clock_that_was_put_back() {
    let mut bench = Bench::default();
    bench.raise();
    bench.put(cron("a"));
    let scope = || Scope::Job(name("a"));
    for (from, until) in [(2, 4), (6, 8)] {
        let (reason, allows_edits) = (String::new(), false);
        let pause = ClusterRule::Pause { scope: scope(), reason, allows_edits };
        bench.at(from).run(Command::Rule(pause));
        bench.at(until).run(Command::Rule(ClusterRule::Resume { scope: scope() }));
    }
    let held = |bench: &Bench| {
        let at = |at| bench.state.pauses().at(&bench.job("a").spec, secs(at)).is_some();
        [3, 7].map(at)
    };
    assert_eq!(held(&bench), [true, true]);
    bench.set_clock(5);
    assert_eq!(held(&bench), [true, false]);
}
