//! Commands that do nothing: how many start in a second and how late, beside the machine alone.

use std::path::Path;
use std::time::Duration;

use chrono::{DateTime, DurationRound as _, TimeDelta, Utc};
use procfs::process::Process;

use super::bench::Late;
use super::callbacks::{SERVERS, Setup, sleep_until};
use super::cluster::poll;
use super::{calls, jobs, machine};

/// The default of `history-bytes`.
const HISTORY_MIB: u64 = 1_024;
/// Number of jobs that are due at one instant.
const TOGETHER: usize = 1_000;
/// Number of such instants. The median counts.
const INSTANTS: usize = 5;
/// Seconds between two of them.
const INSTANTS_APART: i64 = 3;
/// Seconds of load before the starts are counted.
const WARM_UP: i64 = 2;

/// Jobs with a lease get this many times less load, because each of their runs has three processes.
const LEASED_FEWER: usize = 5;

/// Prints a line for each round and each program. `None` is this build.
pub(crate) fn measure(
    rounds: usize,
    seconds: i64,
    programs: &[Option<&Path>],
    lease: Option<&str>,
) {
    let fewer = if lease.is_some() { LEASED_FEWER } else { 1 };
    let at_once = TOGETHER / fewer;
    println!("\ncommands on three servers, in turns with one loop of `posix_spawn` on each core");
    for _ in 0..rounds {
        let limit = machine::processes_per_second(Duration::from_secs(seconds.unsigned_abs()));
        let alone = 0.99 * at_once as f64 / limit * 1_000.0;
        println!("the loops: {limit:.0} started/s, so p99 of {at_once} at once is {alone:.0} ms");
        for program in programs {
            let setup = Setup::start(*program, HISTORY_MIB);
            let late = together(&setup, at_once, lease);
            let (rate, costs) = overloaded(&setup, (0.8 * limit) as usize / fewer, seconds, lease);
            println!(
                "  {}: {rate:.0} started/s ({:.2} of the loops), p99 {late:.0} ms \
                 ({:.2} times)\n    {costs}",
                program.map_or("this build".into(), Path::to_string_lossy),
                rate / limit,
                late / alone,
            );
        }
    }
}

/// Saves `count` jobs that are due at each multiple of `every` seconds, `times` times. Returns the
/// first of these times.
fn save(
    setup: &Setup,
    prefix: &str,
    count: usize,
    (every, times): (i64, i64),
    lease: Option<&str>,
) -> DateTime<Utc> {
    let soon = Utc::now() + TimeDelta::seconds(2 + i64::try_from(count / 2_000).expect("few"));
    let from = soon.duration_round_up(TimeDelta::seconds(every)).expect("it is near");
    let period = [from, from + TimeDelta::seconds(every * (times - 1))];
    calls::store(setup.addr(setup.cluster.leader()), count, Duration::ZERO, |number| {
        let schedule = format!("*/{every} * * * * *");
        let mut job = jobs::running_within(&format!("{prefix}{number}"), &schedule, period);
        if let Some(lease) = lease {
            job["lease"] = lease.into();
        }
        job
    });
    assert!(Utc::now() < from, "jobs are saved too slowly");
    from
}

/// Returns the 99th percentile of the delay of commands that are due at once, in milliseconds.
fn together(setup: &Setup, count: usize, lease: Option<&str>) -> f64 {
    let from = save(setup, "together-", count, (INSTANTS_APART, INSTANTS as i64), lease);
    sleep_until(from + TimeDelta::seconds(INSTANTS_APART * INSTANTS as i64));
    let all_ended = || (ended(setup) == count * INSTANTS).then_some(());
    poll(Duration::from_secs(60), all_ended).expect("each job runs once at each instant");
    let leader = setup.addr(setup.cluster.leader());
    let mut rows = calls::rows(leader, count, |number| format!("together-{number}"));
    rows.iter_mut().for_each(|of_job| of_job.sort_by_key(|row| row["group"].as_i64()));
    let of_instant = |at: usize| {
        Late::of(&[rows.iter().map(|of_job| of_job[at].clone()).collect()]).quantile(0.99)
    };
    let mut all: Vec<f64> = (0..INSTANTS).map(of_instant).collect();
    all.sort_by(f64::total_cmp);
    all[INSTANTS / 2]
}

/// Has `due` commands be due each second. Returns how many run in a second, and what each costs.
fn overloaded(setup: &Setup, due: usize, seconds: i64, lease: Option<&str>) -> (f64, String) {
    let from = save(setup, "often-", due, (1, WARM_UP + seconds + 1), lease);
    let [before, after] = [WARM_UP, WARM_UP + seconds].map(|since| {
        sleep_until(from + TimeDelta::seconds(since));
        (ended(setup), Utc::now(), ticks(setup))
    });
    let runs = (after.0 - before.0) as f64;
    let micros_per_tick = 1e6 / procfs::ticks_per_second() as f64;
    let [servers, supervisors, commands] =
        [0, 1, 2].map(|part| (after.2[part] - before.2[part]) as f64 * micros_per_tick / runs);
    let costs = format!(
        "us of CPU for a run: servers {servers:.0}, supervisors {supervisors:.0}, the command \
         {commands:.0}"
    );
    (runs / (after.1 - before.1).as_seconds_f64(), costs)
}

/// Returns the number of executions that have ended on all servers.
fn ended(setup: &Setup) -> usize {
    let of_server = |node: usize| {
        let metrics = setup.cluster.get(node, "/metrics").expect("the server answers").text;
        let line = metrics.lines().find(|line| line.starts_with("cronclave_runs_here"));
        line.and_then(|it| it.rsplit(' ').next()?.parse::<f64>().ok()).expect("it counts runs")
    };
    (0..SERVERS).map(of_server).sum::<f64>() as usize
}

/// Returns the processor time of the servers, of their supervisors, and of the ended commands.
fn ticks(setup: &Setup) -> [u64; 3] {
    let mut ticks = [0; 3];
    for node in 0..SERVERS {
        let server = Process::new(setup.cluster.pid(node).cast_signed()).expect("it runs");
        let supervisors = setup.cluster.supervisors(node).into_iter().map(|it| (1, it));
        for (part, process) in supervisors.chain([(0, server)]) {
            // Until its `execve`, a command looks like its supervisor. It may have ended since.
            let stat = match process.stat() {
                Err(_) if part == 1 => continue,
                stat => stat.expect("it runs"),
            };
            ticks[part] += stat.utime + stat.stime;
            ticks[2] += (stat.cutime + stat.cstime).unsigned_abs();
        }
    }
    ticks
}
