//! What depends on the number of jobs, and how late other jobs are meanwhile.

use std::net::SocketAddr;
use std::path::PathBuf;
use std::time::{Duration, Instant};
use std::{fs, thread};

use chrono::Utc;
use cronclave::fuzzing::zone_rules::tzif;
use cronclave::schedule::TZ_VERSION;
use nix::sys::signal::Signal;
use reqwest::Method;
use serde_json::{Value, json};

use super::bench::{Late, start_after};
use super::cluster::{Cluster, Http, Role, micros, poll};
use super::load::TOKEN;
use super::{calls, jobs, sample, seed};

const SERVERS: usize = 3;
/// How long anything may take.
const PATIENCE: Duration = Duration::from_secs(900);
/// How many jobs run each second, at different times.
const PULSES: usize = 20;
/// With these settings, servers have a snapshot after a few writes, and no log before it.
const EAGER: [&str; 6] =
    ["--snapshot-after", "16KiB", "--log-keep-size", "0", "--log-keep-entries", "0"];
/// With these they take one after 128 MiB of log at the latest, and not after 512 MiB.
const SOON: [&str; 2] = ["--log-max-size", "256MiB"];

/// The default time zone after its change.
const ZONE: &str = "Europe/London";

/// A cluster with many jobs.
struct Many {
    cluster: Cluster,
}

/// Measures three servers with `count` jobs that rest.
pub(crate) fn measure(count: usize) {
    println!("\n{:<44} {:<12} a lone job is late by", format!("with {count} jobs"), "takes");
    let mut many = Many::start(count);
    many.memory("memory of a server");
    many.watch("nothing", |_| thread::sleep(Duration::from_secs(10)));
    many.reads();
    many.change(
        "pause of a label with 2 %",
        Method::POST,
        "/v1/pause?label=team%3Dteam-7",
        &Value::Null,
    );
    many.change("its end", Method::POST, "/v1/unpause?label=team%3Dteam-7", &Value::Null);
    let calendar = format!("/v1/calendars/{}", seed::CALENDAR);
    many.change(
        "change of a calendar of 1 %",
        Method::PUT,
        &calendar,
        &json!({ "days": ["12-25"] }),
    );
    many.snapshot();
    many.kill_leader();
    many.replace_follower();
    many.change(
        "change of the zone of all",
        Method::PUT,
        "/v1/timezone",
        &json!({ "timezone": ZONE }),
    );
    many.new_zone_rules("new rules of another zone", "y", "Asia/Almaty");
    many.new_zone_rules("new rules of the zone of all", "z", ZONE);
    many.memory("memory after all that");
}

impl Many {
    fn start(count: usize) -> Self {
        let mut cluster = Cluster::start_with(SERVERS, 0, &EAGER);
        cluster.is_admin = true;
        let mut many = Self { cluster };
        let calendar = format!("/v1/calendars/{}", seed::CALENDAR);
        many.call(Method::PUT, &calendar, &json!({ "days": ["12-24"] }));
        (0..20).for_each(|number| many.save_large(number));
        let directories: Vec<PathBuf> = (0..SERVERS).map(|node| many.data(node)).collect();
        thread::sleep(Duration::from_secs(3));
        (0..SERVERS).for_each(|node| many.cluster.kill(node));
        seed::add_jobs(&directories, count);
        for node in 0..SERVERS {
            let args = &mut many.cluster.nodes[node].args;
            let at = args.iter().position(|it| it == EAGER[0]).expect("it has these settings");
            args.splice(at..at + EAGER.len(), SOON.map(String::from));
            let zones = many.cluster.path("zones");
            many.cluster.nodes[node].variables.push(("TZDIR", zones.into()));
            many.cluster.spawn(node);
        }
        (0..SERVERS).for_each(|node| many.wait_for_jobs(node));
        let listed = many.cluster.get(0, "/v1/jobs?_end=1").expect("it answers");
        assert_eq!(listed.header("x-total-count"), Some(&*(count + 1).to_string()));
        let admin =
            many.call(Method::POST, "/v1/tokens", &json!({ "name": "bench", "role": "admin" }));
        TOKEN.set(admin["token"].as_str().expect("it has the token").to_owned());
        // The first one has the time zone of the cluster.
        let schedule = |number| if number == 0 { "* * * * * *" } else { "@every 1s" };
        let pulse = |number| jobs::running(&pulse_name(number), schedule(number));
        calls::store(many.leader(), PULSES, Duration::from_secs(1).div_f64(PULSES as f64), pulse);
        // The first run on each server starts its supervisor.
        thread::sleep(Duration::from_secs(3));
        many
    }

    fn leader(&self) -> SocketAddr {
        SocketAddr::from((self.cluster.addr_of(self.cluster.leader()), 8080))
    }

    fn data(&self, node: usize) -> PathBuf {
        self.cluster.nodes[node].dir.join("data")
    }

    fn call(&self, method: Method, path: &str, body: &Value) -> Value {
        let body = if body.is_null() { Vec::new() } else { body.to_string().into() };
        let answer = self.cluster.call(self.cluster.leader(), method, path, body);
        let answer = answer.unwrap_or_else(|| panic!("{path} is not answered in time"));
        assert!(answer.status < 300, "{path}: {answer:?}");
        answer.json()
    }

    fn term(&self) -> u64 {
        let status = self.call(Method::GET, "/v1", &Value::Null);
        status["raft"]["term"].as_str().and_then(|it| it.parse().ok()).expect("it has a term")
    }

    /// Makes the log grow by 32 KiB.
    fn save_large(&self, number: usize) {
        let mut job = jobs::running("large", "@manually");
        job["metadata"] = json!({ "text": format!("{number:x<32768}") });
        self.call(Method::POST, "/v1/jobs", &job);
    }

    /// Waits until a server answers a read that is up to date.
    fn wait_for_jobs(&self, node: usize) {
        let path = format!("/v1/jobs/{}", jobs::name(0));
        let read = || self.cluster.get(node, &path).filter(|it| it.status == 200);
        poll(PATIENCE, read).expect("the server catches up");
    }

    /// Prints the most that any server has now, and has ever had.
    fn memory(&self, what: &str) {
        let pids = || self.cluster.running_servers().into_iter().map(|it| self.cluster.pid(it));
        let most = |of: fn(u32) -> u64| pids().map(of).max().unwrap_or_default() >> 20;
        println!(
            "{what:<44} {} MiB, at most {} MiB",
            most(sample::memory),
            most(sample::peak_memory)
        );
    }

    /// Prints how long `act` takes, how late the lone jobs are meanwhile, and any elections.
    fn watch(&mut self, what: &str, act: impl FnOnce(&mut Self)) {
        let (before, from, start) = (self.term(), Utc::now().timestamp_micros(), Instant::now());
        act(self);
        let taken = format!("{:.1?}", start.elapsed());
        thread::sleep(Duration::from_secs(1));
        let mut rows = calls::rows(self.leader(), PULSES, pulse_name);
        for rows in &mut rows {
            rows.retain(|row| row["due"].as_str().is_some_and(|due| micros(due) >= from));
        }
        let missed = rows.iter().flatten().filter(|row| row["outcome"] == "missed").count();
        let elections = self.term() - before;
        println!(
            "{what:<44} {taken:<12} {}; {missed} missed, {elections} elections",
            Late::of(&rows)
        );
    }

    /// Changes a setting, and waits until that has reached all jobs.
    fn change(&mut self, what: &str, method: Method, path: &str, body: &Value) {
        self.watch(what, |many| {
            many.call(method, path, body);
            many.wait_for_change();
        });
    }

    fn wait_for_change(&self) {
        let leader = self.cluster.leader();
        let is_done = || {
            thread::sleep(Duration::from_millis(50));
            let metrics = self.cluster.get(leader, "/metrics")?.text;
            metrics.lines().any(|it| it == "cronclave_change_under_way 0").then_some(())
        };
        poll(PATIENCE, is_done).expect("the change reaches all jobs");
    }

    /// Gives a server a release with this letter, in which the clocks of `zone` are different.
    fn new_zone_rules(&mut self, what: &str, letter: &str, zone: &str) {
        // The servers begin with rules of this year, if the built-in ones are older.
        let year = Utc::now().format("%Y").to_string().max(TZ_VERSION[..4].to_owned());
        let (folder, version) = (self.cluster.path("zones"), year + letter);
        let file = folder.join(zone);
        let written = fs::create_dir_all(file.with_file_name(""))
            .and_then(|()| fs::write(file, tzif(-3_600)))
            .and_then(|()| fs::write(folder.join("+VERSION"), &version));
        written.expect("the directory is ours");
        self.watch(what, |many| {
            let leader = many.cluster.leader();
            many.cluster.signal(leader, Signal::SIGHUP);
            let rules = || many.cluster.get(leader, "/v1/timezone/rules");
            poll(PATIENCE, || rules().filter(|it| it.text.contains(&version))).expect("they count");
            many.wait_for_change();
        });
    }

    fn reads(&mut self) {
        let path = "/v1/jobs?_end=100";
        self.watch("the first page of the list", |many| {
            drop(many.call(Method::GET, path, &Value::Null))
        });
        self.call(
            Method::PUT,
            "/v1/roles/seven",
            &json!({ "rank": "viewer", "labels": ["team=team-7"] }),
        );
        let token =
            self.call(Method::POST, "/v1/tokens", &json!({ "name": "seven", "role": "seven" }));
        let (http, url) = (Http::new(), self.cluster.url(self.cluster.leader(), path));
        for what in ["the same for a role with that label", "  again"] {
            self.watch(what, |_| {
                let read = || http.call_as(token["token"].as_str(), Method::GET, &url, Vec::new());
                let page = poll(PATIENCE, read).expect("it answers").json();
                assert_eq!(page[1]["name"], jobs::name(57), "{page}");
            });
        }
    }

    /// Makes the log grow until all servers build a snapshot.
    fn snapshot(&mut self) {
        let builds = |many: &Self, node| !seed::files(&many.data(node), "tmp").is_empty();
        let begun = (0..10_000).any(|number| {
            self.save_large(number);
            (0..SERVERS).any(|node| builds(self, node))
        });
        assert!(begun, "no snapshot is taken");
        self.watch("a snapshot on all servers at once", |many| {
            // A log that is a little shorter needs a little more.
            (0..16).for_each(|number| many.save_large(number));
            let is_done = || (!(0..SERVERS).any(|node| builds(many, node))).then_some(());
            poll(PATIENCE, is_done).expect("the snapshots are completed");
        });
    }

    fn kill_leader(&mut self) {
        let (leader, death) = (self.cluster.leader(), Utc::now());
        self.cluster.kill(leader);
        thread::sleep(Duration::from_secs(4));
        let rows = calls::rows(self.leader(), PULSES, pulse_name);
        let starts = rows.iter().flatten().filter_map(|row| start_after(row, death));
        let first = starts.min().expect("jobs run under the new leader");
        let millis = (first - death.timestamp_micros()) / 1_000;
        println!("{:<44} {millis} ms", "from a leader's death to the next start");
        self.watch("its restart", |many| {
            many.cluster.spawn(leader);
            many.wait_for_jobs(leader);
        });
    }

    fn replace_follower(&mut self) {
        let leader = self.cluster.leader();
        self.cluster.kill((leader + 1) % SERVERS);
        let join = self.cluster.addr_of(leader).to_string();
        let new = self.cluster.add("new", Role::Server);
        self.cluster.nodes[new]
            .args
            .extend(["--retry-join", &join, SOON[0], SOON[1]].map(String::from));
        self.watch("the catch-up of a new server", |many| {
            many.cluster.spawn(new);
            many.wait_for_jobs(new);
        });
    }
}

fn pulse_name(number: usize) -> String {
    format!("pulse-{number}")
}
