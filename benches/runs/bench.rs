//! The measurements on a cluster of real servers, each of which gives one line of the table.

use std::net::SocketAddr;
use std::thread;
use std::time::{Duration, Instant};

use chrono::{DateTime, DurationRound as _, TimeDelta, Utc};
use serde_json::Value;

use super::cluster::{Cluster, micros, poll};
use super::{calls, jobs, machine, sample};

/// The servers of the cluster.
const SERVERS: usize = 3;
/// How long runs may take that are waited for.
const PATIENCE: Duration = Duration::from_secs(300);
/// So many jobs are stored in a second at least, which is how long before their instant jobs that
/// are due together are stored.
const STORED_PER_SECOND: usize = 500;
/// How long jobs run steadily, or a lone one does.
const STEADY: TimeDelta = TimeDelta::seconds(10);
/// Each of the jobs that run steadily does so once in this time.
const EVERY: Duration = Duration::from_secs(5);
/// How many leaders are killed.
const KILLS: usize = 3;
/// How many jobs run each second while they are.
const PULSES: usize = 50;
/// How long runs go on before a leader is killed and after it.
const REIGN: Duration = Duration::from_secs(4);

/// A cluster at work.
pub(crate) struct Bench {
    cluster: Cluster,
    /// How many processes the machine alone starts in a second.
    limit: f64,
}

impl Bench {
    pub(crate) fn start() -> Self {
        let limit = machine::processes_per_second(Duration::from_secs(3));
        println!("this machine alone starts {limit:.0} processes a second\n");
        println!("{:<46} {:<46} the machine alone", "what", "measured");
        Self { cluster: Cluster::start(SERVERS, 0), limit }
    }

    fn leader(&self) -> SocketAddr {
        SocketAddr::from((self.cluster.addr_of(self.cluster.leader()), 8080))
    }

    /// Stores `count` jobs that rest.
    pub(crate) fn fill(&self, count: usize) {
        let start = Instant::now();
        calls::store(self.leader(), count, Duration::ZERO, jobs::resting);
        let secs = start.elapsed().as_secs_f64();
        let rate = count as f64 / secs;
        line(
            &format!("{count} jobs at rest, stored one by one"),
            format!("{secs:.1} s, {rate:.0}/s"),
            "",
        );
        let pid = self.cluster.pid(self.cluster.leader());
        let mib = |bytes: u64| bytes as f64 / f64::from(1 << 20);
        let (now, peak) = (mib(sample::memory(pid)), mib(sample::peak_memory(pid)));
        line("  memory of the leader", format!("{now:.0} MiB, at most {peak:.0} MiB"), "");
    }

    /// Waits until a server answers a read that is up to date.
    fn wait_for_jobs(&self, node: usize) {
        let read =
            || self.cluster.get(node, "/v1/jobs/backup-0000000").filter(|it| it.status == 200);
        poll(PATIENCE, read).expect("the server catches up");
    }

    /// One job that runs every second.
    pub(crate) fn lone(&self) {
        let name = |_| "lone".to_owned();
        let from = Utc::now();
        let job = jobs::running_within("lone", "* * * * * *", [from, from + STEADY]);
        calls::store(self.leader(), 1, Duration::ZERO, |_| job.clone());
        thread::sleep(duration(STEADY) + Duration::from_secs(1));
        let late = Late::of(&calls::rows(self.leader(), 1, name));
        line("  a lone job is late by", late.to_string(), "");
    }

    /// `count` jobs that are due at one instant.
    pub(crate) fn together(&self, count: usize) {
        let name = |number| format!("together-{count}-{number}");
        let secs = 2 + count.div_ceil(STORED_PER_SECOND);
        let due = Utc::now().duration_trunc(TimeDelta::seconds(1)).expect("it is near")
            + TimeDelta::seconds(i64::try_from(secs).expect("it is near"));
        let schedule = format!("@at {}", jobs::text(due));
        let job = |number: usize| jobs::running(&name(number), &schedule);
        calls::store(self.leader(), count, Duration::ZERO, job);
        assert!(Utc::now() < due, "jobs are stored too slowly to be due together");
        thread::sleep((due - Utc::now()).to_std().unwrap_or_default());
        self.wait_for_successes(&format!("together-{count}-"), count);
        let late = Late::of(&calls::rows(self.leader(), count, name));
        assert_eq!(late.millis.len(), count, "each job starts once");
        let alone = count as f64 / self.limit;
        line(
            &format!("{count} due at one instant are late by"),
            late.to_string(),
            &format!("{alone:.2} s"),
        );
    }

    fn wait_for_successes(&self, names: &str, count: usize) {
        let path = format!("/v1/jobs?status=success&_end=1&q={names}");
        let all = poll(PATIENCE, || {
            // To count takes time that the runs need.
            thread::sleep(Duration::from_millis(500));
            let answer = self.cluster.get(self.cluster.leader(), &path)?;
            (answer.header("x-total-count")? == count.to_string()).then_some(())
        });
        all.unwrap_or_else(|| panic!("{names}: not all have run within {PATIENCE:?}"));
    }

    /// `rate` runs a second, of jobs that are due at different times.
    pub(crate) fn steady(&self, rate: usize) {
        let count = rate * usize::try_from(EVERY.as_secs()).expect("it is short");
        let name = |number| format!("steady-{number}");
        let from = Utc::now() + EVERY + Duration::from_secs(1);
        let schedule = format!("@every {}s", EVERY.as_secs());
        let job = |number| jobs::running_within(&name(number), &schedule, [from, from + STEADY]);
        calls::store(self.leader(), count, EVERY.div_f64(count as f64), job);
        thread::sleep((from + STEADY - Utc::now()).to_std().unwrap_or_default());
        self.wait_for_successes("steady-", count);
        thread::sleep(Duration::from_secs(1));
        let late = Late::of(&calls::rows(self.leader(), count, name));
        let ran = late.millis.len() as f64 / STEADY.as_seconds_f64();
        line(
            &format!("{rate} runs a second for {} s are late by", STEADY.num_seconds()),
            format!("{late}; {ran:.0}/s ran"),
            &format!("{:.0}/s", self.limit),
        );
    }

    /// Kills leaders, and measures from each death to the next start that a new leader has ordered.
    pub(crate) fn takeover(&mut self) {
        let name = |number| format!("pulse-{number}");
        let job = |number| jobs::running(&name(number), "@every 1s");
        let pause = Duration::from_secs(1).div_f64(PULSES as f64);
        calls::store(self.leader(), PULSES, pause, job);
        let mut times = Vec::new();
        for _ in 0..KILLS {
            thread::sleep(REIGN);
            let leader = self.cluster.leader();
            let death = Utc::now();
            self.cluster.kill(leader);
            thread::sleep(REIGN);
            let rows = calls::rows(self.leader(), PULSES, name);
            let starts = rows.iter().flatten().filter_map(|row| start_after(row, death));
            let first = starts.min().expect("jobs run under the new leader");
            times.push(format!("{}", (first - death.timestamp_micros()) / 1_000));
            let start = Instant::now();
            self.cluster.spawn(leader);
            self.wait_for_jobs(leader);
            self.cluster.settle(SERVERS, 0);
            let back = start.elapsed().as_secs_f64();
            if times.len() == KILLS {
                let text = format!("{} ms", times.join(", "));
                line("  from a leader's death to the next start", text, "");
                line("  until the dead one is back", format!("{back:.1} s"), "");
                let mib = sample::memory(self.cluster.pid(leader)) >> 20;
                line("  its memory then", format!("{mib} MiB"), "");
            }
        }
        calls::delete(self.leader(), PULSES, name);
    }
}

/// When a run started, in microseconds, if it was claimed after `death`.
pub(crate) fn start_after(row: &Value, death: DateTime<Utc>) -> Option<i64> {
    let claimed = row["group"].as_i64()? / 1_000;
    let has_started = row["lateness"].is_number() && claimed > death.timestamp_micros();
    has_started.then(|| row["started_at"].as_str().map(micros))?
}

/// How late runs started.
pub(crate) struct Late {
    /// Ascending.
    pub(crate) millis: Vec<f64>,
}

impl Late {
    pub(crate) fn of(rows: &[Vec<Value>]) -> Self {
        let late = rows.iter().flatten().filter_map(|row| row["lateness"].as_f64());
        let mut millis: Vec<f64> = late.map(|secs| secs * 1_000.0).collect();
        millis.sort_by(f64::total_cmp);
        Self { millis }
    }

    pub(crate) fn quantile(&self, share: f64) -> f64 {
        let last = self.millis.len().saturating_sub(1);
        let at = (last as f64 * share).round() as usize;
        self.millis.get(at).copied().unwrap_or(f64::NAN)
    }
}

impl std::fmt::Display for Late {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        let [half, most, last] = [0.5, 0.99, 1.0].map(|share| self.quantile(share));
        write!(f, "p50 {half:.0} ms, p99 {most:.0} ms, last {last:.0} ms")
    }
}

fn duration(delta: TimeDelta) -> Duration {
    delta.to_std().unwrap_or_default()
}

fn line(what: &str, measured: String, alone: &str) {
    println!("{what:<46} {measured:<46} {alone}");
}
