//! Two teams on three real servers, each with an agent: how late the job of one team starts while
//! the other one starts 1,000 runs a second.

use std::net::SocketAddr;
use std::thread;
use std::time::Duration;

use chrono::{DateTime, TimeDelta, Utc};
use reqwest::Method;
use serde_json::json;

use super::bench::Late;
use super::cluster::Cluster;
use super::{calls, jobs, load};

/// The runs that the busy team starts in a second.
const RATE: usize = 1_000;
/// How long each measurement takes.
const PERIOD: TimeDelta = TimeDelta::seconds(15);
/// The time for storing the jobs of a measurement.
const LEAD: TimeDelta = TimeDelta::seconds(8);

/// Prints how late a job is on an idle cluster, and beside two kinds of floods.
pub(crate) fn measure() {
    let mut cluster = Cluster::start(3, 2);
    let leader = cluster.leader();
    // Jobs of teams do not run in a cluster without tokens.
    let made = cluster.post(leader, "/v1/tokens", r#"{"name":"bench","role":"admin"}"#);
    let token = made.expect("it answers").json()["token"].as_str().map(str::to_owned);
    load::TOKEN.set(token.expect("it has a token"));
    cluster.is_admin = true;
    // The names of the busy team sort first, which is the worse case.
    for (team, node) in [("busy", "a0"), ("quiet", "a1")] {
        let body = json!({ "prefixes": [format!("{team}-")], "nodes": [node] }).to_string();
        let answer = cluster.call(leader, Method::PUT, &format!("/v1/teams/{team}"), body.into());
        assert!(answer.expect("it answers").status < 300);
    }
    let addr = SocketAddr::from((cluster.addr_of(leader), 8080));
    println!("{:<46} {:<46} the other team", "a job of one team is late by", "measured");
    beside(addr, "idle", "  on an idle cluster", (0, ""), Duration::ZERO);
    let spread = Duration::from_secs(1).div_f64(RATE as f64);
    beside(addr, "even", "  beside 1,000 runs a second, evenly", (5 * RATE, "@every 5s"), spread);
    let at_once = (RATE, "* * * * * *");
    beside(addr, "burst", "  beside 1,000 runs at its own instants", at_once, Duration::ZERO);
    load::TOKEN.take();
}

/// Measures a job that runs every second beside `count` jobs that are stored `pause` apart.
fn beside(
    addr: SocketAddr,
    id: &str,
    what: &str,
    (count, schedule): (usize, &str),
    pause: Duration,
) {
    let from: DateTime<Utc> = Utc::now() + LEAD;
    let period = [from, from + PERIOD];
    let (quiet, busy) = (|_| format!("quiet-{id}"), |number| format!("busy-{id}-{number}"));
    calls::store(addr, 1, Duration::ZERO, |it| {
        jobs::running_within(&quiet(it), "* * * * * *", period)
    });
    calls::store(addr, count, pause, |it| jobs::running_within(&busy(it), schedule, period));
    assert!(Utc::now() < from, "the jobs are stored too slowly");
    thread::sleep((from + PERIOD + LEAD - Utc::now()).to_std().unwrap_or_default());
    let [own, others] =
        [calls::rows(addr, 1, quiet), calls::rows(addr, count, busy)].map(|it| Late::of(&it));
    let rate = others.millis.len() as f64 / PERIOD.as_seconds_f64();
    let others = if count == 0 { String::new() } else { format!("{others}; {rate:.0}/s ran") };
    println!("{what:<46} {:<46} {others}", own.to_string());
}
