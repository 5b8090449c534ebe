//! Tests of jumps of the clock that an outage could explain as well as a wrong date.

use super::*;

const REAL: i64 = 3 * YEAR;

fn cluster() -> Bench {
    let mut bench = Bench::default();
    bench.run(Command::Raise { level: Level::KEPT_TIMES, by: "new".to_owned() });
    bench.at(REAL).put(cron("other"));
    bench
}

fn restart(bench: &mut Bench, at: i64) {
    let (Target { id, name }, boot) = (target("n1"), Boot(at.try_into().unwrap()));
    bench.at(at).run(Command::Admit { name, id, boot, role: Role::Server });
}

fn has_run(bench: &Bench, due: i64) -> bool {
    bench.job("a").served.until(secs(due)).is_some()
}

#[test]
fn outage_is_no_return_to_a_date_that_the_clock_has_passed() {
    let mut bench = cluster();
    bench.set_clock(REAL - 2 * DAY);
    let job = bench.at(REAL + 100 * DAY).put(cron("a"));
    restart(&mut bench, REAL + 102 * DAY);
    assert_eq!(*bench.job("a"), *job);
}

#[test]
fn date_of_an_old_shutdown_does_not_undo_the_days_since() {
    const LATER: i64 = REAL + 5 * DAY;
    let mut bench = cluster();
    restart(&mut bench, REAL + 3 * DAY);
    bench.at(LATER).put(cron("a"));
    assert!(bench.take(LATER + 10, run()));
    bench.set_clock(REAL);
    bench.set_clock(LATER + 15);
    assert!(has_run(&bench, LATER + 10));
}

#[test]
fn past_date_soon_after_an_outage_keeps_the_late_times() {
    const LATER: i64 = REAL + 3 * DAY;
    let mut bench = cluster();
    restart(&mut bench, LATER);
    bench.put(cron("a"));
    let wait = Plan::Wait { last: secs(LATER + 10), count: 1, reason: String::new() };
    assert!(bench.take(LATER + 10, wait) && bench.take(LATER + 20, run()));
    bench.set_clock(100);
    bench.set_clock(LATER + 25);
    assert!(bench.job("a").cursor < secs(LATER + 10));
    assert_eq!([10, 20].map(|due| has_run(&bench, LATER + due)), [false, true]);
}

#[test]
fn restart_that_counts_as_a_correction_is_reported_until_it_is_acknowledged() {
    // The days of the shutdown and of the restart. The last case is a plain outage.
    for (days, is_reported) in [([-30, -27], true), ([-30, 0], true), ([-28, -25], false)] {
        let [from, to] = days.map(|it| REAL + it * DAY);
        let mut bench = cluster();
        bench.set_clock(REAL - 30 * DAY);
        bench.at(from).put(cron("a"));
        restart(&mut bench, to);
        let snapshot = crate::codec::encode(&bench.state);
        bench.state = crate::codec::decode("a state", &snapshot).unwrap();
        assert_eq!(bench.state.passed_times(), is_reported.then_some((secs(from), secs(to))));
        let mut it = Acknowledge::default();
        (it.problem, it.note) = (State::TIMES_UNKNOWN.to_owned(), Some(String::new()));
        bench.run(Command::Acknowledge(Box::new(it)));
        assert_eq!(bench.state.passed_times(), None);
    }
}
