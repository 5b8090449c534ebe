//! Three years of a cluster whose clocks jump ahead: each server is replaced, the key is rotated
//! through the death of a leader while an agent is off, and nobody touches the files of an agent.

use cronclave::shell::tls;
use nix::sys::signal::Signal;

use super::{assert_has, assert_works, clock, init, invite, job_on, run, set_secret};
use crate::cluster::{Cluster, Role, assert_every_second, micros, wait};

/// Four such steps are three years. A certificate survives one without its renewal, but not two.
const STEP_DAYS: i64 = 275;

/// The agents, by their index. One works during the rotation, one is off, and one dials out.
const AGENTS: [(usize, &str); 3] = [(3, "busy"), (OFF, "off"), (REMOTE, "remote")];
const OFF: usize = 4;
const REMOTE: usize = 5;

struct Years {
    cluster: Cluster,
    days: i64,
}

#[test]
fn no_agent_needs_a_manual_step_in_three_years() {
    let mut years = Years::begin();
    years.pass();
    years.replace(0);
    years.cluster.kill(OFF);
    years.rotate_through_a_failover();
    years.replace(1);
    years.pass();
    assert_has(&years.ask("status"), "the certificate of off expires");
    assert!((89..=90).contains(&years.days_left()));
    years.cluster.spawn(OFF);
    assert_works(&years.cluster, "off");
    years.replace(2);
    years.pass();
    years.pass();
    assert!(years.days >= 3 * 365);
    // Only new sessions show that the certificates are valid.
    for (agent, _) in AGENTS {
        years.cluster.kill(agent);
        years.cluster.spawn(agent);
    }
    AGENTS.iter().for_each(|(_, name)| assert_works(&years.cluster, name));
    assert!(years.days_left() >= 364 && !years.ask("status").contains("certificate"));
}

impl Years {
    /// Starts servers that need each other to bootstrap, and agents whose token lasts a day.
    fn begin() -> Self {
        let mut years = Self { cluster: Cluster::empty(), days: 0 };
        let cluster = &mut years.cluster;
        cluster.add("s0", Role::Server);
        let token = init(cluster, "--for server");
        ["s1", "s2"].into_iter().for_each(|name| _ = invite(cluster, name, Role::Server, &token));
        (0..3).for_each(|server| years.start(server, ["--bootstrap-expect=3".to_owned()]));
        years.cluster.settle(3, 0);
        set_secret(&years.cluster);
        let token = years.ask("join-token create --uses 3");
        for (agent, name) in AGENTS {
            invite(&mut years.cluster, name, Role::Agent, &token);
            let urls = [0, 1, 2, 6, 7, 8]
                .map(|it| format!("--connect=http://{}:8080", years.cluster.addr_of(it)));
            years.start(agent, if agent == REMOTE { urls.to_vec() } else { Vec::new() });
        }
        years.cluster.settle(3, 3);
        years
    }

    fn start(&mut self, index: usize, args: impl IntoIterator<Item = String>) {
        clock::install(&mut self.cluster, index);
        self.cluster.nodes[index].args.extend(args);
        self.cluster.spawn(index);
    }

    #[track_caller]
    fn ask(&self, line: &str) -> String {
        wait(line, || run(&self.cluster, self.cluster.leader(), line).ok())
    }

    fn now_micros(&self) -> i64 {
        chrono::Utc::now().timestamp_micros() + self.days * 86_400_000_000
    }

    /// Returns the days until the first certificate expires, by the metric.
    fn days_left(&self) -> i64 {
        let metrics = wait("metrics", || self.cluster.get(self.cluster.leader(), "/metrics")).text;
        let value =
            metrics.lines().find_map(|it| it.strip_prefix("cronclave_certificate_expiry_seconds "));
        value.and_then(|it| it.parse::<f64>().ok()).expect("the metric is there") as i64 / 86_400
    }

    /// Lets a step pass, and waits until each running agent has stored a new certificate.
    fn pass(&mut self) {
        self.days += STEP_DAYS;
        clock::set_ahead(&self.cluster, self.days * 86_400);
        for (agent, name) in AGENTS.into_iter().filter(|it| self.cluster.is_running(it.0)) {
            let file = self.cluster.nodes[agent].dir.join("data/trust/node.pem");
            wait(&format!("a renewal of {name} on day {}", self.days), || {
                let end = tls::first_end(&tls::certificates(&file).ok()?)?;
                (end.as_micros() > self.now_micros() + 364 * 86_400_000_000).then_some(())
            });
        }
    }

    fn replace(&mut self, old: usize) {
        let (name, token) = (format!("s{}", old + 3), self.ask("join-token create --for server"));
        let new = invite(&mut self.cluster, &name, Role::Server, &token);
        self.start(new, []);
        wait("the new server to vote", || {
            self.cluster.raft_role(new, &name).filter(|it| it == "voter" || it == "leader")
        });
        // A server whose answer was late may be gone nevertheless.
        wait("the old server to leave", || {
            (run(&self.cluster, old, "leave").is_ok() || !self.cluster.has_process(old))
                .then_some(())
        });
        self.cluster.wait_exit(old);
    }

    fn rotate_through_a_failover(&mut self) {
        let (leader, busy) = (self.cluster.leader(), AGENTS[0].1);
        let job = job_on(busy, "@every 1s");
        self.cluster.put_job(leader, &job);
        // This keeps the rotation at its first step until the leader is dead.
        self.cluster.signal(REMOTE, Signal::SIGSTOP);
        let begun = self.cluster.post(leader, "/v1/keys/rotate", "{}");
        assert_eq!(begun.map(|it| it.status), Some(202));
        self.cluster.kill(leader);
        self.cluster.signal(REMOTE, Signal::SIGCONT);
        let missing = format!("{} does not answer", self.cluster.nodes[leader].name);
        wait(&missing, || self.ask("key status").find(&missing));
        self.cluster.spawn(leader);
        assert_has(&self.ask("key rotate"), "when they return:\n  off");
        let (ended, leader) = (self.now_micros(), self.cluster.leader());
        wait("a run with the new key", || {
            let late =
                self.cluster.get(leader, &format!("/v1/jobs/{busy}"))?.json()["late"].as_u64()?;
            self.cluster.rows(leader, busy)?.pop().filter(|it| late == 0 && micros(&it.due) > ended)
        });
        let runs = self.cluster.finish_job(leader, busy);
        assert!(runs.iter().all(|it| it.outcome == "succeeded"), "{runs:?}");
        assert_every_second(&Vec::from_iter(runs.into_iter().map(|it| it.due)));
    }
}
