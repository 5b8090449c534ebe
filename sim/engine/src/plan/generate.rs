//! Generates a plan from a seed: [`generate`].

mod disk_faults;
mod incidents;
mod link_faults;
mod machine_faults;
mod operations;
mod tolerance;

use std::time::Duration;

use rand::rngs::StdRng;
use rand::seq::{IndexedRandom, SliceRandom};
use rand::{RngExt, SeedableRng};

use self::incidents::Incident;
use super::options::NEWER_OPTIONS_FROM;
use super::unscripted::unscripted;
use super::{Action, During, Expect, Options, Plan, Range, Step, Target, Way};

/// Time for the cluster to be founded before the first fault, unless faults begin at once.
const FOUNDED: Duration = Duration::from_secs(6);

/// The cluster recognises a disk that was set back within this time of the node's start.
const RECOGNIZED: Duration = Duration::from_secs(3);

/// The longest duration of a fault, in milliseconds.
const LASTS_MAX: u64 = 8_000;

/// After the faults, a quorum is healed and has this long to recover.
const CORE_HEALS: Duration = Duration::from_secs(8);

/// Duration of the requests that check an expectation, with a margin before the next step.
const WATCHED: Duration = Duration::from_secs(9);

/// Pause of clients at night, in microseconds.
const NIGHT_REST: Range = Range::micros(60_000_000, 900_000_000);

/// Interval of the job that every run has, at night, in seconds.
const NIGHT_TICK: u32 = 60;

/// Kinds of faults that a seed can have.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Kind {
    Crash,
    Ambush,
    Kill,
    Rolling,
    PowerCut,
    Partition,
    Isolate,
    Cut,
    Swizzle,
    Diverge,
    Burst,
    Lag,
    Hang,
    Break,
    Storm,
    Pause,
    Clock,
    DiskSlow,
    DiskFull,
    DiskHang,
    FailSync,
    FailRead,
    RotEnd,
    RotMiddle,
    Wipe,
    SetBack,
    Forget,
    Join,
    Leave,
    Agent,
}

const KINDS: [Kind; 30] = [
    Kind::Crash,
    Kind::Ambush,
    Kind::Kill,
    Kind::Rolling,
    Kind::PowerCut,
    Kind::Partition,
    Kind::Isolate,
    Kind::Cut,
    Kind::Swizzle,
    Kind::Diverge,
    Kind::Burst,
    Kind::Lag,
    Kind::Hang,
    Kind::Break,
    Kind::Storm,
    Kind::Pause,
    Kind::Clock,
    Kind::DiskSlow,
    Kind::DiskFull,
    Kind::DiskHang,
    Kind::FailSync,
    Kind::FailRead,
    Kind::RotEnd,
    Kind::RotMiddle,
    Kind::Wipe,
    Kind::SetBack,
    Kind::Forget,
    Kind::Join,
    Kind::Leave,
    Kind::Agent,
];

/// Returns the plan of a seed: options, for every other seed an incident that users have met, and
/// faults. Then a quorum is healed and has to work while the rest stays broken, and finally
/// everything is healed. One seed in three has an [unscripted] plan instead.
pub fn generate(seed: u64) -> Plan {
    let rng = &mut StdRng::seed_from_u64(seed ^ 0x7363_7269_7074_3f3f);
    if seed >= NEWER_OPTIONS_FROM && rng.random_ratio(1, 3) {
        return unscripted(seed);
    }
    let mut options = Options::draw(seed);
    let incident = Incident::draw(&options, seed);
    match incident {
        Some(incident) => incident.fit(&mut options),
        // The steps of an incident are timed for one site.
        None => options.draw_regions(),
    }
    if seed >= NEWER_OPTIONS_FROM {
        options.draw_stress(true);
    }
    let mut draft = Draft::new(options, seed);
    draft.break_things(incident);
    if draft.options.has_night() {
        draft.night();
    }
    draft.pass_leadership(seed);
    draft.limit_history(seed);
    draft.administer(seed);
    draft.apply_folder(seed);
    draft.update_zone_rules(seed);
    draft.make_transactions(seed);
    draft.reset_sessions(seed);
    draft.heal();
    draft.test_tolerance(seed);
    draft.end_in_silence(seed);
    draft.into_plan()
}

struct Draft {
    options: Options,
    rng: StdRng,
    steps: Vec<Step>,
    kinds: Vec<Kind>,
    at: Duration,
    end: Duration,
    /// Whether faults begin before the cluster is founded. Then no disk is lost: if the server that
    /// proposed to found the cluster loses its disk, the cluster is never founded.
    is_early: bool,
    /// Disks that are lost or corrupt for good. There are never so many that acknowledged entries
    /// may be lost.
    lost: Vec<usize>,
    /// Whether the end of a log may have been cut. Such a server does not vote before it has heard
    /// from all others, so together with a lost disk the cluster might wait for ever. A plan has
    /// either the one or the other.
    cuts: bool,
    /// Times in which only this server may have faults.
    calm: Vec<(Duration, Duration, usize)>,
    left: Vec<usize>,
    joined: bool,
    /// Whether the voters are unknown in advance, so that no quorum can be named.
    voters_vary: bool,
}

impl Draft {
    fn new(options: Options, seed: u64) -> Self {
        let mut rng = StdRng::seed_from_u64(seed ^ 0x706c_616e_2e2e_2e31);
        let mut kinds = KINDS.to_vec();
        kinds.shuffle(&mut rng);
        kinds.truncate(rng.random_range(1..=6));
        Self {
            options,
            rng,
            steps: Vec::new(),
            kinds,
            at: Duration::ZERO,
            end: Duration::ZERO,
            is_early: false,
            lost: Vec::new(),
            cuts: false,
            calm: Vec::new(),
            left: Vec::new(),
            joined: false,
            voters_vary: false,
        }
    }

    fn millis(&mut self, from: u64, to: u64) -> Duration {
        Duration::from_millis(self.rng.random_range(from..=to))
    }

    fn server(&mut self) -> usize {
        self.rng.random_range(0..self.options.servers)
    }

    fn other(&mut self, than: usize) -> usize {
        let after = self.rng.random_range(1..self.options.servers.max(2));
        (than + after) % self.options.servers
    }

    fn tolerated(&self) -> usize {
        // With fewer founders a server beyond their number may have no vote.
        let voters = match self.options.bootstrap_expect {
            0 => self.options.servers,
            expect => expect,
        };
        voters - (voters / 2 + 1)
    }

    fn push(&mut self, at: Duration, action: Action) {
        self.steps.push(Step { at, action });
    }

    /// Adds faults one after the other. Some overlap.
    fn break_things(&mut self, incident: Option<Incident>) {
        self.is_early = self.rng.random_ratio(1, 8);
        self.at =
            if self.is_early { self.millis(100, 3_000) } else { FOUNDED + self.millis(0, 2_000) };
        if self.options.job_bytes > 0 && incident.is_none() {
            self.fall_behind();
        }
        if let Some(incident) = incident {
            self.happen(incident);
        }
        let count = self.rng.random_range(1..=14);
        for _ in 0..count {
            let Some(&kind) = self.kinds.choose(&mut self.rng) else { break };
            self.fault(kind);
            let pause = match self.rng.random_range(0..3) {
                0 => self.millis(0, 100),
                1 => self.millis(100, 2_000),
                _ => self.millis(1_000, LASTS_MAX),
            };
            self.at += pause;
        }
    }

    /// In one seed in six, operators hand over leadership again and again. It uses a random stream
    /// of its own, so everything else in the seed stays the same.
    fn pass_leadership(&mut self, seed: u64) {
        let rng = &mut StdRng::seed_from_u64(seed ^ 0x6861_6e64_2e6f_7665);
        let last = self.steps.iter().map(|step| step.at).max().unwrap_or(self.at);
        if !rng.random_ratio(1, 6) || self.options.servers < 2 || last <= FOUNDED {
            return;
        }
        for _ in 0..rng.random_range(3..=12) {
            let at = Duration::from_millis(
                rng.random_range(FOUNDED.as_millis() as u64..=last.as_millis() as u64),
            );
            let heir = Target::Host(rng.random_range(0..self.options.servers));
            // Requests that succeed after a change would not count for the expectation.
            let is_watched = |step: &Step| {
                matches!(step.action, Action::Expect(_))
                    && (step.at..step.at + WATCHED).contains(&at)
            };
            if !self.steps.iter().any(is_watched) {
                self.push(at, Action::Lead(heir));
            }
        }
    }

    /// Adds some hours as most clusters have them: a few jobs are due each minute, there are hardly
    /// any requests, and something fails from time to time.
    fn night(&mut self) {
        let rest = self.options.rest;
        let last = self.steps.iter().map(|step| step.at).max().unwrap_or(self.at);
        self.at = last.max(self.at).max(FOUNDED) + CORE_HEALS;
        self.change_load(NIGHT_REST, NIGHT_TICK);
        let dawn = self.at + Duration::from_secs(self.rng.random_range(1_800..=14_400));
        loop {
            self.at += Duration::from_secs(self.rng.random_range(300..=3_600));
            let Some(&kind) = self.kinds.choose(&mut self.rng).filter(|_| self.at < dawn) else {
                break;
            };
            // All faults end before the next one.
            self.push(self.at, Action::HealAll);
            self.fault(kind);
        }
        let last = self.steps.iter().map(|step| step.at).max().unwrap_or(dawn);
        self.at = last.max(dawn);
        self.change_load(rest, 1);
        self.at += CORE_HEALS;
    }

    /// Heals everything and changes the load.
    fn change_load(&mut self, rest: Range, tick: u32) {
        self.push(self.at, Action::HealAll);
        self.at += CORE_HEALS;
        self.push(self.at, Action::Tick(tick));
        self.push(self.at, Action::Rest(rest));
    }

    fn fault(&mut self, kind: Kind) {
        let at = self.at;
        let host = self.server();
        let target = Target::Host(host);
        let until = at + self.millis(50, LASTS_MAX);
        match kind {
            Kind::Crash => self.crash(host, at, until),
            Kind::Ambush => self.ambush(During::Write, at, until),
            Kind::Kill => {
                self.push(at, Action::Kill(target));
                self.push(until, Action::Restart(target));
            }
            Kind::Rolling => self.roll(at),
            Kind::PowerCut => (0..self.options.servers).for_each(|host| {
                let until = at + self.millis(50, 3_000);
                self.crash(host, at, until);
            }),
            Kind::Partition => self.partition(at, until),
            Kind::Isolate => self.isolate(target, at, until),
            Kind::Cut => {
                let other = Target::Host(self.other(host));
                self.push(at, Action::Cut(target, other));
                self.push(until, Action::Mend(target, other));
            }
            Kind::Swizzle => self.swizzle(at),
            Kind::Diverge => self.diverge(at),
            Kind::Burst => {
                let count = self.rng.random_range(10..=200);
                self.push(at.max(FOUNDED), Action::Burst(target, count));
            }
            Kind::Lag => {
                let (other, by) = (Target::Host(self.other(host)), self.millis(5, 800));
                self.push(at, Action::Lag(target, other, by));
                self.push(until, Action::Mend(target, other));
            }
            Kind::Hang => {
                let other = Target::Host(self.other(host));
                self.push(at, Action::Hang(target, other));
                self.push(until, Action::Mend(target, other));
            }
            Kind::Break => {
                let other = Target::Host(self.other(host));
                self.push(at, Action::Break(target, other));
            }
            Kind::Storm => {
                let ppm = self.rng.random_range(1_000..=200_000);
                self.push(at, Action::Loss(ppm));
                self.push(until, Action::Loss(self.options.loss));
            }
            Kind::Pause => {
                self.push(at, Action::Pause(target));
                self.push(until, Action::Resume(target));
            }
            Kind::Clock => self.clock(target, at, until),
            Kind::DiskSlow
            | Kind::DiskFull
            | Kind::DiskHang
            | Kind::FailSync
            | Kind::FailRead
            | Kind::RotEnd
            | Kind::RotMiddle
            | Kind::Wipe
            | Kind::SetBack => self.disk(kind, host, at, until),
            Kind::Forget => self.forget(at),
            Kind::Join => self.join(at),
            Kind::Leave => self.leave(host, at),
            Kind::Agent => self.agent(at, until),
        }
    }

    /// Returns whether a step comes at a time in which only another server may have faults.
    fn disturbs(&self, step: &Step) -> bool {
        let servers = 0..self.options.servers;
        let targets = step.action.targets();
        let is_apart = |of: usize| {
            let apart = |target: &Target| match *target {
                Target::Host(host) => host == of || !servers.contains(&host),
                Target::After(_) => false,
            };
            !targets.is_empty() && targets.iter().all(apart)
        };
        step.action.is_fault()
            && self
                .calm
                .iter()
                .any(|&(from, until, host)| (from..=until).contains(&step.at) && !is_apart(host))
    }

    /// Heals a quorum, which has to work while the rest stays broken. Then heals everything.
    fn heal(&mut self) {
        let last = self.steps.iter().map(|step| step.at).max().unwrap_or(self.at);
        let mut at = last.max(self.at).max(FOUNDED) + Duration::from_millis(1);
        if self.is_early {
            // A cluster is founded only with all founders, and it may not be founded yet.
            self.push(at, Action::HealAll);
            at += CORE_HEALS;
        }
        let all: Vec<usize> = (0..self.options.servers).collect();
        // Servers that left or lost their disk may not be voters. Then the quorum is unknown in
        // advance.
        let core: Vec<usize> =
            all.iter().copied().filter(|host| !self.lost.contains(host)).collect();
        let quorum = self.options.servers / 2 + 1;
        if !self.joined && !self.voters_vary && core.len() >= quorum && self.options.servers > 1 {
            let mut core = core;
            core.shuffle(&mut self.rng);
            core.truncate(quorum);
            core.sort_unstable();
            let core: Vec<Target> = core.into_iter().map(Target::Host).collect();
            self.push(at, Action::Heal(core.clone()));
            for host in all.into_iter().map(Target::Host).filter(|host| !core.contains(host)) {
                let worse = match self.rng.random_range(0..3) {
                    0 => Action::Crash(host, self.keep()),
                    1 => Action::Isolate(host, Way::Both),
                    _ => Action::Pause(host),
                };
                self.push(at, worse);
            }
            at += CORE_HEALS * self.options.slowness();
            // While a server replaces its lost earlier self, one more server is needed than that.
            // And a server whose log was cut waits for those that stay broken.
            let expect = match self.lost.is_empty() && !self.cuts {
                true => Expect::Progress(core),
                false => Expect::Either(core),
            };
            self.push(at, Action::Expect(expect));
            at += WATCHED;
        }
        self.push(at, Action::HealAll);
        at += CORE_HEALS * self.options.slowness();
        self.push(at, Action::Expect(Expect::Progress(self.remaining_servers())));
        self.end = at + WATCHED;
    }

    /// Returns the founders that have not left, or else the spare that has replaced them.
    fn remaining_servers(&self) -> Vec<Target> {
        let founders = (0..self.options.servers).filter(|host| !self.left.contains(host));
        let founders: Vec<Target> = founders.map(Target::Host).collect();
        let spare = Target::Host(self.options.servers + self.options.agents);
        if founders.is_empty() { vec![spare] } else { founders }
    }

    /// Half of the seeds with rules for runs end with an outage of all servers, and without
    /// requests after it. So runs that waited before it are neither changed nor deleted, and the
    /// next leader has to start them. It uses a random stream of its own.
    fn end_in_silence(&mut self, seed: u64) {
        let rng = &mut StdRng::seed_from_u64(seed ^ 0x7175_6965_742e_2e2e);
        if self.options.rules == 0 || !rng.random_ratio(1, 2) {
            return;
        }
        let here = self.remaining_servers();
        let down = self.end;
        let up = down + Duration::from_millis(rng.random_range(500..=8_000));
        here.iter().for_each(|host| self.push(down, Action::Kill(*host)));
        self.push(down, Action::Rest(NIGHT_REST));
        here.iter().for_each(|host| self.push(up, Action::Restart(*host)));
        let at = up + CORE_HEALS * self.options.slowness();
        self.push(at, Action::Expect(Expect::Progress(here)));
        self.end = at + WATCHED;
    }

    fn into_plan(mut self) -> Plan {
        let mut steps = std::mem::take(&mut self.steps);
        steps.retain(|step| !self.disturbs(step));
        steps.sort_by_key(|step| step.at);
        Plan { options: self.options, steps, end: self.end }
    }
}

#[cfg(test)]
mod tests;
