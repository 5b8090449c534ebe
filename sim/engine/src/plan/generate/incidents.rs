//! Incidents that users have met: [`Incident`]. A plan may begin with one of them, in a cluster in
//! which it can happen. It also says what the remaining servers have to do meanwhile.

use std::time::Duration;

use cronclave_core::state::level::Level;
use rand::rngs::StdRng;
use rand::seq::SliceRandom;
use rand::{RngExt, SeedableRng};

use super::{CORE_HEALS, Draft, FOUNDED, NIGHT_REST, NIGHT_TICK, WATCHED};
use crate::plan::{
    Action, Clock, Disk, During, Expect, Keep, Options, Place, Range, Setting, Target, Way,
};

/// Pause of clients while a leader has to have many writes in progress, in microseconds.
const BUSY_REST: Range = Range::micros(1_000, 5_000);

/// An hour, in milliseconds.
const HOUR: i64 = 3_600_000;

/// The setting `bootstrap-expect` of a cluster that has more servers than that.
const FOUNDERS: usize = 3;

/// An incident.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Incident {
    /// A server is asked to leave while another one is down, for a moment or for longer.
    Leave,
    /// The clocks of the agents are wrong by minutes, for minutes.
    AgentClocks,
    /// A server is lost and the clock of another one is off by an hour. Then the leader stops.
    LostAndOff,
    /// There is no leader for ten minutes or more.
    Leaderless,
    /// The power of all machines fails, and the agents come back later than the servers.
    LateAgents,
    /// The voters change while a server is cut off. It then gets a snapshot, builds its own, and
    /// restarts.
    MissedChange,
    /// More servers than `bootstrap-expect` start at first, and not all can reach each other.
    Surplus,
    /// The leader can send but not receive, while many clients write the same jobs.
    DeafLeader,
    /// A follower loses the end of its log, which the leader has already counted.
    CutLog,
    /// All clocks are wrong, and are corrected at once.
    AllClocks,
    /// A machine is suspended for an hour.
    Suspended,
    /// A leader loses its quorum during writes, and gets it back before another server is elected.
    QuorumBack,
    /// A server with a slow disk installs a snapshot while it builds an older one.
    LateSnapshot,
    /// Two leaders die one right after the other during writes, and the quorum with them.
    TwoLeaders,
    /// The other servers are upgraded while one is down, which returns with the old version.
    OldServer,
    /// A copy of a data directory starts beside the original.
    CopiedDisk,
    /// All clocks are set back, also over midnight, while jobs are paused and retries wait.
    ClocksBack,
    /// There are more agents than servers, all with wrong clocks, and the leader changes.
    ManyAgents,
    /// Agents are cut off while they run jobs with retries and child jobs.
    AgentsAway,
    /// The process of the leader dies in a healthy cluster, several times.
    LeaderDies,
}

/// The number of seeds in a thousand that begin with each incident.
const SHARES: [(Incident, u32); 20] = [
    (Incident::Leave, 60),
    (Incident::AgentClocks, 30),
    (Incident::LostAndOff, 35),
    (Incident::Leaderless, 25),
    (Incident::LateAgents, 30),
    (Incident::MissedChange, 40),
    (Incident::Surplus, 35),
    (Incident::DeafLeader, 30),
    (Incident::CutLog, 35),
    (Incident::AllClocks, 30),
    (Incident::Suspended, 25),
    (Incident::QuorumBack, 25),
    (Incident::LateSnapshot, 25),
    (Incident::TwoLeaders, 35),
    (Incident::OldServer, 35),
    (Incident::CopiedDisk, 35),
    (Incident::ClocksBack, 35),
    (Incident::ManyAgents, 35),
    (Incident::AgentsAway, 60),
    (Incident::LeaderDies, 35),
];

impl Incident {
    /// Draws the incident of a seed, from a random stream of its own. Clusters with a night, with
    /// large snapshots or with thousands of jobs get none, because their runs are long enough.
    pub(super) fn draw(options: &Options, seed: u64) -> Option<Self> {
        let rng = &mut StdRng::seed_from_u64(seed ^ 0x696e_6369_6465_6e74);
        let mut drawn = rng.random_range(0..1_000);
        if options.has_night() || options.job_bytes > 0 || options.stock > 0 {
            return None;
        }
        for (incident, share) in SHARES {
            if drawn < share {
                return Some(incident);
            }
            drawn -= share;
        }
        None
    }

    /// Changes the options, so that the incident can happen.
    pub(super) fn fit(self, options: &mut Options) {
        options.servers = options.servers.max(3);
        match self {
            Self::Leave | Self::LostAndOff | Self::Leaderless | Self::AllClocks => {}
            // An hour with jobs that are due each second takes long to simulate.
            Self::Suspended => options.period = 30,
            Self::AgentClocks | Self::LateAgents => options.agents = options.agents.max(1),
            Self::MissedChange => {
                (options.servers, options.spares) =
                    if options.servers > 3 { (5, 0) } else { (3, 1) };
                options.snapshot_kb = 16;
            }
            Self::Surplus => {
                options.servers = options.servers.clamp(FOUNDERS + 1, 2 * FOUNDERS - 1);
                (options.bootstrap_expect, options.spares) = (FOUNDERS, 0);
            }
            Self::DeafLeader => (options.jobs, options.clients) = (3, 4),
            Self::TwoLeaders | Self::LeaderDies => {
                let Options { latency, sync, .. } = Options::default();
                (options.latency, options.sync, options.raft_multiplier) = (latency, sync, 1);
                (options.loss, options.tail) = (0, 0);
            }
            Self::OldServer => {
                (options.level, options.spares, options.grace) = (Level::KNOWN.0 - 1, 0, 86_400)
            }
            // If the original loses a session, the copy may rightly take its place.
            Self::CopiedDisk => (options.spares, options.loss, options.tail) = (1, 0, 0),
            Self::ClocksBack => {
                (options.rules, options.fails, options.clients) = (30, 90, 4);
                (options.variety, options.jobs, options.period, options.reads) = (60, 20, 1, 10);
                options.run = Range::micros(5_000, 100_000);
                options.rest = Options::default().rest;
            }
            Self::ManyAgents => (options.servers, options.agents) = (3, 4 + 2 * options.agents),
            Self::AgentsAway => {
                (options.rules, options.variety, options.lost_after) = (90, 30, 3);
                (options.agents, options.clients, options.jobs) = (options.agents.max(1), 3, 12);
                (options.rest, options.reads) = (Options::default().rest, 10);
                options.run = Range::micros(500_000, 8_000_000);
            }
            Self::CutLog => options.servers = 5,
            Self::QuorumBack => {
                (options.clients, options.jobs, options.reads) = (6, 3, 0);
                options.rest = Range::micros(20_000, 100_000);
                options.sync = Range::micros(40_000, 60_000);
            }
            Self::LateSnapshot => {
                (options.clients, options.jobs, options.reads) = (6, 20, 0);
                (options.job_bytes, options.snapshot_kb) = (200, 16);
                options.rest = Range::micros(5_000, 20_000);
                options.sync = Range::micros(5_000, 15_000);
            }
        }
    }
}

impl Draft {
    /// Adds the incident to the plan, after the cluster is founded.
    pub(super) fn happen(&mut self, incident: Incident) {
        self.is_early = false;
        self.at = self.at.max(FOUNDED);
        match incident {
            Incident::Leave => self.leave_beside_dead(),
            Incident::AgentClocks => self.agent_clocks(),
            Incident::LostAndOff => self.lost_and_off(),
            Incident::Leaderless => self.leaderless(),
            Incident::LateAgents => self.late_agents(),
            Incident::MissedChange => self.missed_change(),
            Incident::Surplus => self.surplus(),
            Incident::DeafLeader => self.deaf_leader(),
            Incident::CutLog => self.cut_log(),
            Incident::AllClocks => self.all_clocks(),
            Incident::Suspended => self.suspended(),
            Incident::QuorumBack => self.quorum_back(),
            Incident::LateSnapshot => self.late_snapshot(),
            Incident::TwoLeaders => self.two_leaders(),
            Incident::OldServer => self.old_server(),
            Incident::CopiedDisk => self.copied_disk(),
            Incident::ClocksBack => self.clocks_back(),
            Incident::ManyAgents => self.many_agents(),
            Incident::AgentsAway => self.agents_away(),
            Incident::LeaderDies => self.leader_dies(),
        }
    }

    fn act(&mut self, action: Action) {
        self.push(self.at, action);
    }

    fn wait(&mut self, from: u64, to: u64) {
        let waits = self.millis(from, to);
        self.at += waits;
    }

    /// Returns the factor by which everything in Raft takes longer than usual.
    fn slowness(&self) -> u32 {
        u32::from(self.options.raft_multiplier)
    }

    /// Gives the cluster the time that it needs to recover.
    fn recover(&mut self) {
        self.at += CORE_HEALS * self.slowness();
    }

    /// Lets the cluster recover. Then these machines have to work, without faults meanwhile.
    fn work(&mut self, targets: impl IntoIterator<Item = Target>) {
        self.recover();
        self.act(Action::Expect(Expect::Progress(targets.into_iter().collect())));
        self.at += WATCHED;
    }

    fn servers(&self) -> impl Iterator<Item = Target> + use<> {
        (0..self.options.servers).map(Target::Host)
    }

    fn agents(&self) -> impl Iterator<Item = Target> + use<> {
        let first = self.options.servers;
        (first..first + self.options.agents).map(Target::Host)
    }

    /// A moment after a crash, the leader may still count the dead server as alive.
    fn leave_beside_dead(&mut self) {
        let dead = self.server();
        let leaver = self.other(dead);
        let keep = self.keep();
        self.act(Action::Crash(Target::Host(dead), keep));
        match self.rng.random_ratio(1, 2) {
            true => self.wait(0, 900),
            false => self.wait(3_000, 25_000),
        }
        self.act(Action::Leave(Target::Host(leaver)));
        let gone = [dead, leaver].map(Target::Host);
        self.work(self.servers().filter(|server| !gone.contains(server)));
        self.act(Action::Restart(Target::Host(dead)));
        // The request may have been rejected, because the cluster would have lost its quorum.
        self.left.push(leaver);
        self.lost.push(leaver);
        self.voters_vary = true;
        self.recover();
    }

    fn agent_clocks(&mut self) {
        for agent in self.agents() {
            let by = self.rng.random_range(90_000..=900_000);
            let by = if self.rng.random_ratio(1, 2) { by } else { -by };
            self.act(Action::Clock(agent, Clock::Jump(by)));
        }
        self.wait(60_000, 150_000);
        self.work(self.servers());
        for agent in self.agents() {
            self.act(Action::Clock(agent, Clock::Well));
        }
    }

    fn lost_and_off(&mut self) {
        let lost = self.server();
        let off = Target::Host(self.other(lost));
        let (lost, leader) = (Target::Host(lost), Target::After(0));
        let keep = self.keep();
        let by = if self.rng.random_ratio(1, 2) { HOUR } else { -HOUR };
        self.act(Action::Crash(lost, keep));
        self.act(Action::Clock(off, Clock::Jump(by)));
        self.wait(2_000, 8_000);
        self.act(Action::Mark);
        self.act(Action::Stop(leader));
        self.wait(1_200, 3_000);
        self.act(Action::Restart(leader));
        self.work(self.servers().filter(|server| *server != lost));
        self.act(Action::Clock(off, Clock::Well));
        self.act(Action::Restart(lost));
    }

    /// Too many servers are down, or no server can reach another one.
    fn leaderless(&mut self) {
        let rest = self.options.rest;
        self.change_load(NIGHT_REST, NIGHT_TICK);
        if self.rng.random_ratio(1, 2) {
            let mut servers: Vec<Target> = self.servers().collect();
            servers.shuffle(&mut self.rng);
            servers.truncate(self.tolerated() + 1);
            servers.into_iter().for_each(|server| self.act(Action::Kill(server)));
        } else {
            self.act(Action::Partition(self.servers().map(|server| vec![server]).collect()));
        }
        self.wait(610_000, 900_000);
        self.change_load(rest, 1);
        self.work(self.servers());
    }

    fn late_agents(&mut self) {
        for machine in self.servers().chain(self.agents()) {
            let keep = self.keep();
            self.act(Action::Crash(machine, keep));
        }
        for server in self.servers() {
            let at = self.at + self.millis(50, 2_000);
            self.push(at, Action::Restart(server));
        }
        self.wait(4_000, 45_000);
        self.at += CORE_HEALS * (self.slowness() - 1);
        for agent in self.agents() {
            self.act(Action::Restart(agent));
        }
        self.work(self.servers());
    }

    /// Of five servers one leaves, or a spare replaces one of three.
    fn missed_change(&mut self) {
        let behind = self.server();
        let (other, cut) = (self.other(behind), Target::Host(behind));
        let writer = self.servers().find(|server| *server != cut && *server != Target::Host(other));
        let writer = writer.expect("there are three servers");
        self.act(Action::Isolate(cut, Way::Both));
        self.wait(1_000, 2_000);
        let mut here: Vec<Target> = self.servers().collect();
        if self.options.spares > 0 {
            self.joined = true;
            let spare = self.options.servers + self.options.agents;
            self.act(Action::Restart(Target::Host(spare)));
        } else {
            self.act(Action::Leave(Target::Host(other)));
            here.retain(|server| *server != Target::Host(other));
            self.left.push(other);
            self.lost.push(other);
        }
        self.voters_vary = true;
        self.recover();
        self.write_much(writer);
        self.act(Action::Rejoin(cut));
        self.recover();
        self.write_much(writer);
        self.wait(1_000, 3_000);
        self.act(Action::Crash(cut, Keep::All));
        self.wait(100, 2_000);
        self.act(Action::Restart(cut));
        self.work(here);
    }

    /// Writes so much that each server builds a snapshot and purges its log.
    fn write_much(&mut self, via: Target) {
        for _ in 0..4 {
            self.act(Action::Burst(via, 100));
            self.wait(500, 1_000);
        }
    }

    /// The founders can reach each other. Each other server can reach some of them, or can be
    /// reached by them.
    fn surplus(&mut self) {
        let mut servers: Vec<Target> = self.servers().collect();
        servers.shuffle(&mut self.rng);
        let others = servers.split_off(FOUNDERS);
        let begin = Duration::from_millis(1);
        for (&one, &other) in servers.iter().flat_map(|one| others.iter().map(move |it| (one, it)))
        {
            let way = self.rng.random_range(0..3);
            if way != 0 {
                self.push(begin, Action::Cut(one, other));
            }
            if way != 1 {
                self.push(begin, Action::Cut(other, one));
            }
        }
        self.recover();
        self.act(Action::Mend(servers[0], others[0]));
        self.act(Action::Mend(others[0], servers[0]));
        self.wait(0, 8_000);
        self.act(Action::HealAll);
        self.voters_vary = true;
        self.recover();
        self.work(self.servers());
    }

    /// The leader may get its quorum back before another one is elected.
    fn deaf_leader(&mut self) {
        let (rest, leader) = (self.options.rest, Target::After(0));
        self.act(Action::Rest(BUSY_REST));
        for _ in 0..self.rng.random_range(2..=5) {
            self.wait(500, 2_500);
            self.act(Action::Mark);
            self.act(Action::Isolate(leader, Way::In));
            for server in self.servers() {
                self.act(Action::Burst(server, 30));
            }
            let deaf = self.millis(50, 900) * self.slowness();
            self.at += deaf;
            self.act(Action::Rejoin(leader));
        }
        self.act(Action::Rest(rest));
        self.work(self.servers());
    }

    /// The last entries are only on the leader and this follower, so they are not committed. The
    /// follower loses them, and a third server gets them next: these are two of five servers, not
    /// three.
    fn cut_log(&mut self) {
        let [leader, forgetful, next, fourth, fifth] = [0, 1, 2, 3, 4].map(Target::After);
        let rest = self.options.rest;
        self.act(Action::Rest(BUSY_REST));
        self.wait(500, 1_000);
        self.act(Action::Mark);
        let blocks = vec![vec![leader, forgetful], vec![next], vec![fourth], vec![fifth]];
        self.act(Action::Partition(blocks));
        self.at += Range::micros(self.options.sync.to, 200_000).draw(&mut self.rng);
        self.act(Action::Crash(forgetful, Keep::None));
        for _ in 0..self.rng.random_range(1..=3) {
            self.act(Action::Rot(forgetful, Place::End));
        }
        self.act(Action::Rest(rest));
        self.wait(0, 300);
        self.act(Action::Restart(forgetful));
        self.wait(0, 300);
        self.act(Action::Mend(leader, next));
        self.act(Action::Mend(next, leader));
        self.wait(500, 3_000);
        self.act(Action::HealAll);
        // Which server it is depends on the run.
        self.lost = (0..self.options.servers).collect();
        self.work(self.servers());
    }

    /// For example after virtual machines were suspended, or because of a wrong time server.
    fn all_clocks(&mut self) {
        let most = if self.rng.random_ratio(1, 2) { HOUR } else { 60_000 };
        let by = self.rng.random_range(5_000..=most);
        let by = if self.rng.random_ratio(1, 2) { by } else { -by };
        let machines: Vec<Target> = self.servers().chain(self.agents()).collect();
        for &machine in &machines {
            self.act(Action::Clock(machine, Clock::Jump(by)));
        }
        self.wait(0, 10_000);
        self.work(self.servers());
        for &machine in &machines {
            self.act(Action::Clock(machine, Clock::Well));
        }
        self.work(self.servers());
    }

    fn suspended(&mut self) {
        let rest = self.options.rest;
        let suspended = Target::Host(self.server());
        self.act(Action::Suspend(suspended));
        self.work(self.servers().filter(|server| *server != suspended));
        self.act(Action::Tick(NIGHT_TICK));
        self.act(Action::Rest(NIGHT_REST));
        self.wait(3_600_000, 3_700_000);
        self.act(Action::Resume(suspended));
        self.wait(0, 5_000);
        self.change_load(rest, 1);
        self.work(self.servers());
    }

    fn quorum_back(&mut self) {
        let followers = 1..self.options.servers;
        for _ in 0..self.rng.random_range(2..=4) {
            self.act(Action::Mark);
            for place in followers.clone() {
                self.act(Action::Kill(Target::After(place)));
            }
            self.wait(1_500, 3_500);
            for place in followers.clone().take(self.options.servers / 2) {
                self.act(Action::Restart(Target::After(place)));
            }
            self.wait(1_000, 3_000);
            self.act(Action::HealAll);
            self.wait(2_000, 4_000);
        }
        self.work(self.servers());
    }

    /// So many followers are down that the second leader takes the quorum with it.
    fn two_leaders(&mut self) {
        let (rest, servers) = (self.options.rest, self.options.servers);
        for _ in 0..self.rng.random_range(2..=3) {
            self.act(Action::Mark);
            for place in 1..self.tolerated() {
                self.act(Action::Kill(Target::After(servers - place)));
            }
            self.act(Action::Rest(BUSY_REST));
            self.wait(100, 300);
            self.act(Action::Burst(Target::After(1), 20));
            self.act(Action::Burst(Target::After(2), 20));
            self.wait(2, 10);
            self.act(Action::KillAndReset(Target::After(0)));
            let during = if self.rng.random_ratio(1, 4) { During::Write } else { During::Lead };
            self.act(Action::Ambush(during, Keep::All));
            self.act(Action::Rest(rest));
            self.wait(4_000, 6_000);
            self.act(Action::HealAll);
            self.wait(2_000, 4_000);
        }
        self.work(self.servers());
    }

    fn leader_dies(&mut self) {
        for _ in 0..self.rng.random_range(2..=4) {
            self.act(Action::Mark);
            self.act(Action::KillAndReset(Target::After(0)));
            self.wait(1_000, 2_000);
            self.act(Action::Restart(Target::After(0)));
            self.wait(3_500, 5_000);
        }
        self.work(self.servers());
    }

    /// The cluster has to keep its level until the last server is upgraded, too.
    fn old_server(&mut self) {
        let old = Target::Host(self.server());
        self.act(Action::Kill(old));
        for machine in self.servers().chain(self.agents()).filter(|machine| *machine != old) {
            self.upgrade(machine);
        }
        self.wait(2_000, 8_000);
        self.act(Action::Restart(old));
        self.work(self.servers());
        self.upgrade(old);
    }

    fn upgrade(&mut self, machine: Target) {
        self.act(Action::Stop(machine));
        self.wait(1_200, 2_500);
        self.act(Action::Config(machine, Setting::Level(Level::KNOWN.0)));
        self.act(Action::Restart(machine));
        self.wait(100, 2_000);
    }

    fn copied_disk(&mut self) {
        let spare = self.options.servers + self.options.agents;
        let original = Target::Host(self.rng.random_range(0..spare));
        self.wait(1_000, 3_000);
        self.act(Action::Copy(original, Target::Host(spare)));
        self.work(self.servers());
        self.act(Action::HealAll);
    }

    /// A run begins two hours after midnight.
    fn clocks_back(&mut self) {
        self.wait(5_000, 12_000);
        let since_begin = i64::try_from(self.at.as_millis()).expect("a plan is short");
        let by = match self.rng.random_range(0..3) {
            0 => self.rng.random_range(5_000..=60_000),
            _ => 2 * HOUR + since_begin + self.rng.random_range(10_000..=20_000),
        };
        for machine in self.servers().chain(self.agents()) {
            self.act(Action::Clock(machine, Clock::Jump(-by)));
        }
        self.wait(0, 10_000);
        self.work(self.servers());
        self.act(Action::HealAll);
        self.recover();
    }

    fn many_agents(&mut self) {
        let by = self.rng.random_range(90_000..=HOUR);
        let by = if self.rng.random_ratio(1, 2) { by } else { -by };
        for agent in self.agents() {
            self.act(Action::Clock(agent, Clock::Jump(by)));
        }
        self.wait(2_000, 8_000);
        self.act(Action::Mark);
        self.act(Action::Kill(Target::After(0)));
        self.wait(2_000, 4_000);
        self.act(Action::Restart(Target::After(0)));
        self.work(self.servers());
        self.act(Action::HealAll);
    }

    /// Clients pause meanwhile, so that the jobs of the lost executions stay as they are.
    fn agents_away(&mut self) {
        let rest = self.options.rest;
        for _ in 0..2 {
            self.wait(5_000, 9_000);
            self.act(Action::Rest(NIGHT_REST));
            self.wait(2_000, 6_000);
            let count = self.rng.random_range(1..=3);
            for agent in self.agents().take(count) {
                self.act(Action::Isolate(agent, Way::Both));
            }
            self.wait(10_000, 45_000);
            self.act(Action::HealAll);
            self.wait(3_000, 6_000);
            self.act(Action::Rest(rest));
        }
        self.work(self.servers());
    }

    fn late_snapshot(&mut self) {
        let slow = Target::After(1);
        self.wait(1_000, 3_000);
        self.act(Action::Mark);
        self.act(Action::Disk(slow, Disk::Slow(300)));
        for _ in 0..2 {
            self.wait(3_500, 4_500);
            self.act(Action::Isolate(slow, Way::Both));
            self.wait(1_800, 2_500);
            self.act(Action::Rejoin(slow));
        }
        self.wait(3_500, 4_500);
        self.act(Action::HealAll);
        self.work(self.servers());
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use super::*;
    use crate::plan::generate;

    #[test]
    fn each_incident_begins_as_many_plans_as_its_share_says() {
        let mut counts: BTreeMap<String, u32> = BTreeMap::new();
        let mut plain = 0;
        for seed in 0..4_000 {
            let options = Options::draw(seed);
            plain +=
                u32::from(!options.has_night() && options.job_bytes == 0 && options.stock == 0);
            if let Some(incident) = Incident::draw(&options, seed) {
                *counts.entry(format!("{incident:?}")).or_default() += 1;
            }
        }
        for (incident, share) in SHARES {
            let (count, wanted) = (counts[&format!("{incident:?}")], plain * share / 1_000);
            let near = wanted * 2 / 3..=wanted * 3 / 2;
            assert!(near.contains(&count), "{incident:?} in {count} plans, not {wanted}");
        }
    }

    #[test]
    fn whoever_is_left_has_to_work_while_it_lasts() {
        for seed in 0..1_000 {
            if Incident::draw(&Options::draw(seed), seed).is_none() {
                continue;
            }
            let plan = generate(seed);
            let works = |step: &&crate::plan::Step| {
                matches!(step.action, Action::Expect(Expect::Progress(_)))
            };
            let count = plan.steps.iter().filter(works).count();
            assert!(count >= 2, "seed {seed} expects progress {count} times:\n{plan}");
        }
    }
}
