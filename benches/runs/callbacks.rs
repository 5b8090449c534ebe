//! HTTP jobs that are all due each second: how many calls arrive, how late, and what each costs.

use std::net::SocketAddr;
use std::path::Path;
use std::thread;
use std::time::{Duration, Instant};

use chrono::{DateTime, DurationRound as _, TimeDelta, Utc};
use cronclave::history::store::ROW_OVERHEAD;
use serde_json::json;

use super::bench::Late;
use super::cluster::Cluster;
use super::receiver::{BODY_LEN, Receiver};
use super::sample::{self, Part, Sample, Used};
use super::{calls, jobs};

pub(crate) const SERVERS: usize = 3;
/// The most seconds that the history gets to fill.
const FILL_MAX: i64 = 3_600;
/// So many jobs are saved in a second at least.
const SAVED_PER_SECOND: usize = 3_000;
/// Seconds between two lines about an overload.
const LINE_EVERY: i64 = 15;
/// Seconds of an overload.
const OVERLOAD: i64 = 120;
/// The most seconds that a cluster gets to recover.
const RECOVERY_MAX: i64 = 600;

/// Three servers, and the receiver of their calls.
pub(crate) struct Setup {
    pub(crate) cluster: Cluster,
    pub(crate) receiver: Receiver,
}

impl Setup {
    pub(crate) fn start(program: Option<&Path>, history_mib: u64) -> Self {
        let mut cluster =
            Cluster::prepare(SERVERS, 0, &["--history-bytes", &format!("{history_mib}MiB")]);
        for node in 0..SERVERS {
            cluster.nodes[node].binary = program.map(Path::to_owned);
            cluster.spawn(node);
        }
        cluster.settle(SERVERS, 0);
        let receiver = Receiver::start(cluster.addr_of(SERVERS));
        Self { cluster, receiver }
    }

    pub(crate) fn addr(&self, node: usize) -> SocketAddr {
        (self.cluster.addr_of(node), 8080).into()
    }

    /// Saves `count` jobs that are due each second. `seconds` returns for how long each is. Returns
    /// their first time.
    pub(crate) fn save(&self, count: usize, seconds: impl Fn(usize) -> i64) -> DateTime<Utc> {
        let lead = 2 + i64::try_from(count / SAVED_PER_SECOND).expect("it is near");
        let now = Utc::now().duration_trunc(TimeDelta::seconds(1)).expect("it is near");
        let from = now + TimeDelta::seconds(lead);
        calls::store(self.addr(self.cluster.leader()), count, Duration::ZERO, |number| {
            let period = [from, from + TimeDelta::seconds(seconds(number) - 1)];
            let mut job = jobs::running_within(&format!("call-{number}"), "* * * * * *", period);
            job["executor"] = "http".into();
            job["executor_config"] = json!({
                "url": format!("http://{}/{number}", self.receiver.addr), "expectCode": "200",
            });
            job
        });
        assert!(Utc::now() < from, "jobs are saved too slowly");
        from
    }

    /// Returns what each server has used so far, and then each of their supervisors.
    pub(crate) fn samples(&self) -> Vec<Sample> {
        let servers =
            (0..SERVERS).map(|it| Sample::take(self.cluster.pid(it), Some(self.addr(it))));
        let supervisors = (0..SERVERS).flat_map(|it| self.cluster.supervisors(it));
        servers.chain(supervisors.map(|it| Sample::take(it.pid.unsigned_abs(), None))).collect()
    }

    pub(crate) fn peak_mib(&self) -> u64 {
        let peaks = (0..SERVERS).map(|node| sample::peak_memory(self.cluster.pid(node)));
        peaks.max().unwrap_or(0) >> 20
    }
}

pub(crate) fn sleep_until(at: DateTime<Utc>) {
    thread::sleep((at - Utc::now()).to_std().unwrap_or_default());
}

/// Prints a line for each rate and each program. `None` is this build.
pub(crate) fn measure(rates: &[usize], seconds: i64, history_mib: u64, programs: &[Option<&Path>]) {
    println!(
        "\nHTTP jobs that are due each second, for {seconds} s with a full history of \
         {history_mib} MiB; costs are of all servers"
    );
    for &rate in rates {
        for program in programs {
            let name = program.map_or("this build".into(), Path::to_string_lossy);
            println!(
                "{rate} due/s, {name}: {}",
                steady(&Setup::start(*program, history_mib), rate, seconds, history_mib)
            );
        }
    }
}

fn steady(setup: &Setup, rate: usize, seconds: i64, history_mib: u64) -> String {
    let from = setup.save(rate, |_| FILL_MAX + seconds);
    let records = (history_mib << 20) / (ROW_OVERHEAD + BODY_LEN as u64);
    let begin = (1..FILL_MAX).map(|second| from + TimeDelta::seconds(second)).find(|at| {
        sleep_until(*at);
        setup.receiver.count() as u64 >= records
    });
    let begin = begin.expect("the history fills within an hour: lower --history-mib");
    let end = begin + TimeDelta::seconds(seconds);
    let [(before, first), (after, last)] = [begin, end].map(|at| {
        sleep_until(at);
        let count = setup.receiver.count();
        (setup.samples(), count)
    });
    let (arrivals, mut seen) = (setup.receiver.arrivals(), vec![0; rate]);
    // The first call of a job is for its first time, and so on.
    let late = arrivals.calls.iter().map(|&(job, at)| {
        seen[job] += 1;
        (at - from.timestamp_micros() - (seen[job] - 1) * 1_000_000) as f64 / 1_000.0
    });
    let mut millis: Vec<f64> = late.take(last).skip(first).collect();
    millis.sort_by(f64::total_cmp);
    let runs = millis.len() as f64;
    let used: Vec<Used> = before.into_iter().zip(after).map(|(a, b)| Used::between(a, b)).collect();
    let (servers, supervisors) = used.split_at(SERVERS);
    let each = |of: &dyn Fn(&Used) -> f64| servers.iter().map(of).sum::<f64>() / runs;
    let parts = [Part::Engine, Part::Disk, Part::Other, Part::Http];
    let [node, log, history, http] = parts.map(|part| each(&|it| it.cpu_micros(part)));
    // Idle threads end, and take their counts with them. A supervisor works on its first one.
    let of_supervisors = supervisors.iter().map(|it| it.cpu_micros(Part::Engine));
    let executor = http.max(0.0) + of_supervisors.sum::<f64>() / runs;
    let names = ["log.entries", "log.syncs", "log.bytes"];
    let [entries, syncs, bytes] = names.map(|name| each(&|it| it.counted(name) as f64));
    let wakes = used.iter().flat_map(|it| parts.map(|part| it.waits(part))).sum::<u64>() as f64;
    format!(
        "{:.0} started/s, late by {}, at most {} MiB, {} connections\n    a run: {entries:.2} \
         entries, {syncs:.3} syncs, {bytes:.0} bytes of log, {:.0} bytes written, {:.2} wake-ups; \
         {:.0} us of CPU: node {node:.0}, log {log:.0}, history {history:.0}, \
         executor {executor:.0}",
        runs / seconds as f64,
        Late { millis },
        setup.peak_mib(),
        arrivals.connections,
        each(&|it| it.device_bytes() as f64),
        wakes / runs,
        node + log + history + executor,
    )
}

/// Has `high` runs be due each second for two minutes, and then `normal` ones, until no more than
/// these arrive. Meanwhile a job is saved and read each second, and so are the executions of one.
pub(crate) fn overload(high: usize, normal: usize, history_mib: u64, program: Option<&Path>) {
    let setup = Setup::start(program, history_mib);
    let from = setup.save(high, |it| if it < normal { OVERLOAD + RECOVERY_MAX } else { OVERLOAD });
    println!("\n{high} due/s for {OVERLOAD} s, then {normal}");
    let (cluster, job) = (&setup.cluster, jobs::running("probe", "@manually").to_string());
    let mut before = 0;
    for since in (0..OVERLOAD + RECOVERY_MAX).step_by(LINE_EVERY as usize) {
        let (mut slowest, mut refused) = ([Duration::ZERO; 3], Vec::new());
        let until = since + LINE_EVERY;
        let end = from + TimeDelta::seconds(until);
        for second in (since..until).take_while(|_| Utc::now() < end) {
            sleep_until(from + TimeDelta::seconds(second));
            for (node, slowest) in slowest.iter_mut().enumerate() {
                let begun = Instant::now();
                let answer = match node {
                    0 => cluster.post(node, "/v1/jobs", &job),
                    1 => cluster.get(node, "/v1/jobs/probe"),
                    _ => cluster.get(node, "/v1/jobs/call-0/executions?_end=10"),
                };
                *slowest = begun.elapsed().max(*slowest);
                if answer.as_ref().is_none_or(|it| it.status > 299) {
                    refused.push(answer.map(|it| it.text));
                }
            }
        }
        sleep_until(end);
        let (count, pause) = setup.receiver.until(before, end);
        let rate = (count - std::mem::replace(&mut before, count)) / LINE_EVERY as usize;
        let health = cluster.get(0, "/health?verbose").map(|it| it.text).unwrap_or_default();
        let problems = cronclave::node::problems::NAMES.iter();
        let problems: Vec<_> =
            problems.filter(|it| health.contains(&format!("\"{it}\""))).collect();
        println!(
            "until {until:>3} s: {rate:>5} started/s, none for {pause:.2?}, at most {} MiB, \
             slowest save, read and history {slowest:.2?}, refused {refused:?}, \
             problems {problems:?}",
            setup.peak_mib()
        );
        if until > OVERLOAD && rate.abs_diff(normal) <= normal / 100 {
            return println!("{count} calls in all");
        }
    }
    println!("the cluster has not recovered");
}
