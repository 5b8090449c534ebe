//! Generates the plan of a seed: [`generate`].
//!
//! Each seed draws a density, and then decides for each job option, request, limit and fault by
//! itself whether the plan has it (Groce et al., "Swarm Testing", ISSTA 2012). Sparse plans go deep
//! into a few features, and dense ones let all of them meet. They need no expectations, since the
//! checker `service` knows by itself when a cluster has to work.

use std::time::Duration;

use cronclave_core::state::level::Level;
use rand::rngs::StdRng;
use rand::seq::{IndexedRandom, SliceRandom};
use rand::{RngExt, SeedableRng};

use super::damage::add_damage;
use super::features::DRAWN_APART;
use super::outages::{FaultKind, Outages, millis, pick, wide};
use super::slow_period::add_slow_period;
use super::{
    ALERTS_MAX, Action, Disk, Expect, Features, Options, Plan, Range, RequestKind, Setting, Target,
    Way,
};
use super::{
    AT_LIMIT, CAREFUL, CERTIFICATES, EDIT, FROM_BACKUP, NIGHTLY, NO_REPEATS, RECOVERY, WHOLE,
};
use crate::random::RandomStream;

/// Time for a cluster to bootstrap, or to recognise a disk that was copied or set back.
pub(super) const SETTLED: Duration = Duration::from_secs(3);

/// The times with faults in seconds, each with the number of plans in a thousand that have it.
const SPANS: [(u64, u64, u32); 4] = [(2, 8, 780), (9, 32, 190), (33, 900, 29), (4_096, 8_000, 1)];

/// The share of plans with one server, whose agents are away for so long that runs are lost, wait
/// and expire. In other plans most outages end before that.
const FOR_RUNS_PPM: u32 = 80_000;

/// Returns the plan of a seed.
pub fn generate(seed: u64) -> Plan {
    let rng = &mut StdRng::seed_from_u64(seed);
    let density = pick(rng, &[0.1, 0.3, 0.5, 0.9]);
    let (from, to, _) = *SPANS.choose_weighted(rng, |span| span.2).expect("there are weights");
    let is_for_runs = RandomStream::new(seed, "long absences").chance(FOR_RUNS_PPM);
    let (from, to, density) =
        if is_for_runs { (14, 32, f64::max(density, 0.3)) } else { (from, to, density) };
    let mut options = machines(seed, rng, density, is_for_runs);
    // A lone server is cheap, so its jobs get more time.
    let span = wide(rng, from * 1_000, to * 1_000) + if options.servers == 1 { 6_000 } else { 0 };
    add_load(&mut options, rng, density, span);
    if is_for_runs {
        favour_runs(&mut options, rng);
    }
    add_habits(&mut options, rng, density);

    // If the server that proposed to bootstrap loses its disk, there is never a cluster.
    let is_early = options.bootstrap_expect == 0 && rng.random_ratio(1, 10);
    let minority = if !is_early && options.bootstrap_expect == 0 && rng.random_bool(density) {
        (options.servers - 1) / 2
    } else {
        0
    };
    let fragile = (1..=minority).map(Target::Host).collect();
    let mut draft = Outages {
        rng,
        options: &options,
        steps: Vec::new(),
        fragile,
        marked_until: Duration::ZERO,
    };
    let begin = if is_early { Duration::from_millis(1) } else { draft.confuse_identities(density) };
    draft.push(SETTLED, (options.period > 1).then_some(Action::Tick(options.period)));
    draft.add_outages(begin, span, if is_for_runs { 0.1 } else { density });
    if is_for_runs {
        draft.add_absences(begin, span);
    }
    let healed = begin + Duration::from_millis(span);
    draft.steps.retain(|step| step.at < healed);
    let end = draft.heal(healed, is_early);
    let mut steps = draft.steps;
    steps.sort_by_key(|step| step.at);
    let mut plan = Plan { options, steps, end };
    super::focus::add_focus(&mut plan);
    add_slow_period(&mut plan);
    add_damage(&mut plan);
    super::harsh_disks::make_disks_harsh(&mut plan);
    plan
}

/// Draws small limits, and the features that have random numbers of their own.
pub(super) fn add_habits(options: &mut Options, rng: &mut StdRng, density: f64) {
    let seed = options.seed;
    options.draw_stress(rng, density);
    if RandomStream::new(seed, CERTIFICATES).chance((density * 600_000.0) as u32) {
        options.features.set(CERTIFICATES, 100);
    }
    if RandomStream::new(seed, AT_LIMIT).chance(300_000) {
        options.features.set(AT_LIMIT, 30);
    }
    if RandomStream::new(seed, "disaster").chance(300_000) {
        options.features.set(RECOVERY, 100);
    }
    add_edits(options);
    if options.features.get(RECOVERY) > 0 && RandomStream::new(seed, FROM_BACKUP).chance(600_000) {
        options.features.set(FROM_BACKUP, 100);
    }
    if options.level == Level::KNOWN.0 && options.features.get("team") > 0 {
        options.unprivileged = RandomStream::new(seed, "unprivileged").index(options.agents.max(1));
    }
}

/// Draws the machines, their settings and their network.
pub(super) fn machines(seed: u64, rng: &mut StdRng, density: f64, is_for_runs: bool) -> Options {
    let rare =
        |rng: &mut StdRng, ppm| u32::from(rng.random_ratio(1, 6)) * rng.random_range(1..=ppm);
    let servers =
        pick(rng, &[1, 1, 1, 1, 1, 1, 2, 3, 3, 3, 3, 3, 3, 3, 3, 3, 3, 3, 4, 5, 5, 5, 6, 7]);
    let agents = pick(rng, &[0, 0, 1, 1, 1, 1, 2, 2, 2, 2, 3, 4]);
    let (servers, agents) = if is_for_runs { (1, agents % 3 + 1) } else { (servers, agents) };
    let sync = pick(rng, &[1_000, 5_000, 5_000, 20_000, 60_000]);
    let latency = pick(rng, &[500, 1_500, 1_500, 5_000, 15_000]);
    let mut options = Options {
        seed,
        servers,
        agents,
        spares: pick(rng, &[1, 1, 2]),
        raft_multiplier: if rng.random_ratio(1, 20) { 3 } else { 1 },
        latency: Range::micros(rng.random_range(50..=latency / 2), latency),
        slowest: super::Slowest::draw(seed, servers + agents),
        loss: rare(rng, 20_000),
        duplicate: rare(rng, 200_000),
        tail: rare(rng, 10_000),
        echo: rare(rng, 50_000),
        sync: Range::micros(sync / 10, sync),
        turn: Range::micros(0, pick(rng, &[0, 0, 0, 500])),
        skew: pick(rng, &[0, 5, 5, 200]),
        snapshot_kb: pick(rng, &[0, 4, 8, 16]),
        segment_kb: pick(rng, &[16, 64]),
        grace: pick(rng, &[86_400, 86_400, 20]),
        lost_after: pick(rng, &[60, 3, 3]),
        leave_drain: pick(rng, &[0, 3, 30]),
        live_restore: rng.random(),
        has_operator: true,
        ..Options::default()
    };
    if rng.random_ratio(1, 12) {
        (options.regions, options.round_trip) = (pick(rng, &[2, 3]), rng.random_range(20..=300));
    }
    if (4..=5).contains(&servers) && rng.random_ratio(1, 6) {
        options.bootstrap_expect = 3;
    }
    if rng.random_ratio(1, 6) {
        let any = rng.random_range(Level::CLOCK.0..Level::KNOWN.0);
        options.level = pick(rng, &[any, Level::KNOWN.0 - 1]);
    }
    if options.level >= Level::FLEET.0 && agents > 0 {
        options.dial_out = usize::from(rng.random_bool(density)) * rng.random_range(0..=agents);
        if rng.random_bool(density) {
            options.max_runs = (0..agents).map(|_| pick(rng, &[0, 1, 2, 4, 4, 8])).collect();
        }
    }
    options
}

/// Requests that change little in a working cluster, so that one plan in ten is enough for each.
const SELDOM: [&str; 2] = ["release-leases", "backup-saved"];

/// Draws the work for a plan with `span` milliseconds of faults. Longer plans and larger clusters
/// have a lighter load, so that all cost about the same.
pub(super) fn add_load(options: &mut Options, rng: &mut StdRng, density: f64, span: u64) {
    let period = ((span + 10_000) * (options.servers as u64 + 1) / 35_000).clamp(1, 300);
    let rest = wide(rng, 300_000, 1_000_000) * period;
    let run = wide(rng, 50_000, (8_000_000 * period).min(30_000_000));
    (options.period, options.jobs) =
        (period as u32, wide(rng, 2, 7) as usize * pick(rng, &[1, 1, 1, 1, 1, 2]));
    (options.clients, options.reads) = (rng.random_range(2..=4), rng.random_range(5..=35));
    (options.rest, options.run) = (Range::micros(rest / 20, rest), Range::micros(run / 100, run));
    options.fails = pick(rng, &[0, 10, 30, 60]);
    options.alerts = usize::from(rng.random_bool(density)) * rng.random_range(1..=ALERTS_MAX);
    (options.deferrals, options.slow_receivers) = (pick(rng, &[0, 30]), pick(rng, &[0, 0, 0, 20]));
    for name in Features::names().filter(|name| !DRAWN_APART.contains(name)) {
        if SELDOM.contains(&name) {
            let is_used = RandomStream::new(options.seed, name).chance(100_000);
            options.features.set(name, if is_used { 5 } else { 0 });
            continue;
        }
        let value = if rng.random_bool(density) { feature_value(rng, name) } else { 0 };
        options.features.set(name, value);
    }
    // Without jobs there is nothing to check.
    options.features.set("recreate", pick(rng, &[50, 90]));
    match rng.random_range(0..400) {
        0 if period == 1 => (options.stock, options.crowd) = (1_000, 600),
        1..=4 => {
            (options.job_bytes, options.snapshot_kb, options.segment_kb) = (80_000, 1_000, 1_024)
        }
        5..=20 if period == 1 => options.workflows = 1,
        _ => {}
    }
    let history = &mut options.history;
    if rng.random_ratio(1, 6) {
        history.rows_per_job = rng.random_range(1..=20);
    }
    if rng.random_ratio(1, 6) {
        history.bytes = rng.random_range(4_000..=40_000);
    }
    if rng.random_ratio(1, 6) {
        history.age = Duration::from_secs(rng.random_range(2..=30));
    }
    favour_repairs(options);
}

/// In one plan of ten, jobs fail and stay as they are, and careful clients repair them.
fn favour_repairs(options: &mut Options) {
    let mut draws = RandomStream::new(options.seed, CAREFUL);
    if !draws.chance(100_000) {
        return;
    }
    let often = "steps job-step tags parents metadata limit concurrency depends_on_past run-as \
                 rerun backfill rerun-missing mark-done wait-step";
    for name in often.split(' ').filter(|_| draws.chance(700_000)) {
        options.features.set(name, 60);
    }
    [CAREFUL, "cron"].into_iter().for_each(|name| options.features.set(name, 100));
    options.fails = 30;
    make_changes_rare(options);
}

/// Lets clients edit jobs between failures and their repairs: in most plans with careful clients,
/// and in a few others.
fn add_edits(options: &mut Options) {
    let mut draws = RandomStream::new(options.seed, EDIT);
    let is_careful = options.features.get(CAREFUL) > 0;
    if !draws.chance(if is_careful { 800_000 } else { 100_000 }) {
        return;
    }
    options.features.set(EDIT, [10, 30, 60][draws.index(3)]);
    let often = [(NIGHTLY, 30), ("params", 90), ("expect_start_within", 50), (RECOVERY, 100)];
    for (name, value) in often {
        if draws.chance(500_000) {
            options.features.set(name, value);
        }
    }
    if is_careful && draws.chance(250_000) {
        options.features.set(WHOLE, 40);
    }
    if draws.chance(700_000) {
        options.features.set(NO_REPEATS, 100);
    }
}

fn make_changes_rare(options: &mut Options) {
    let changes = "save delete delete-tree toggle batch transaction restore undo rename owners \
                   pause-cluster zone-rules disabled ephemeral after expires_at";
    for name in changes.split(' ') {
        options.features.set(name, options.features.get(name).div_ceil(8));
    }
}

/// Lets runs last, and jobs stay as they are for long enough to have a history.
pub(super) fn favour_runs(options: &mut Options, rng: &mut StdRng) {
    let run = wide(rng, 1_000_000, 12_000_000);
    (options.run, options.lost_after) = (Range::micros(run / 20, run), 3);
    (options.jobs, options.reads) = (options.jobs.min(5), 5);
    make_changes_rare(options);
    // What becomes of a late start depends on these.
    let mut draws = RandomStream::new(options.seed, "runs");
    for name in ["cron", "tags", "parents", "metadata", "limit", "cancel"] {
        if options.features.get(name) == 0 && draws.chance(500_000) {
            options.features.set(name, 50);
        }
    }
}

fn feature_value(rng: &mut StdRng, name: &str) -> u32 {
    let values: &[u32] = match name {
        // These keep the other features from having an effect.
        "disabled" | "ephemeral" | "after" | "starts_at" | "expires_at" | "any-token" | "race" => {
            &[10, 25]
        }
        "mistake" | "long-run" | "long-list" => &[10, 25],
        // These often find nothing to do.
        "approve" | "rerun" | "backfill" | "save" | "slow-kill" | "give-up" => &[30, 90],
        _ if RequestKind::ALL.iter().any(|kind| kind.1 == name) => &[5, 10, 25],
        _ => &[25, 50, 90],
    };
    pick(rng, values)
}

impl Outages<'_> {
    /// Adds the faults that a cluster survives only while nothing else fails
    /// (docs/internals/identity.md): too many founders, and a disk that is copied or set back.
    /// Returns when others can begin.
    fn confuse_identities(&mut self, density: f64) -> Duration {
        let options = self.options;
        let is_reliable = (options.loss, options.tail) == (0, 0);
        let mut at = SETTLED * (options.slowness().min(2) + u32::from(!is_reliable));
        // Servers refuse to bootstrap if they see more than `bootstrap-expect`.
        if options.bootstrap_expect > 0 {
            for surplus in (options.bootstrap_expect..options.servers).map(Target::Host) {
                let way = pick(self.rng, &[Way::In, Way::Out, Way::Both]);
                self.push(Duration::from_millis(1), [Action::Isolate(surplus, way)]);
            }
            self.push(at + SETTLED * 4, [Action::HealAll]);
            return at + SETTLED * 4;
        }
        if is_reliable && self.rng.random_bool(density / 2.0) {
            let spare = options.servers + options.agents;
            let original = self.rng.random_range(0..spare);
            // Nobody can tell the copy of a lone server from its original.
            if !options.dials_out(original) && (original, options.servers) != (0, 1) {
                self.push(at, [Action::Copy(Target::Host(original), Target::Host(spare))]);
                at += millis(self.rng, 500, 4_000);
                self.push(at, [Action::HealAll]);
            }
        }
        if let Some(&it) = self.fragile.first().filter(|_| self.rng.random_bool(density / 2.0)) {
            self.push(at, [Action::Image(it)]);
            at += millis(self.rng, 100, 4_000);
            self.push(at, [Action::SetBack(it), Action::Restart(it)]);
            at += SETTLED * options.slowness();
        }
        at
    }

    fn add_outages(&mut self, begin: Duration, span: u64, density: f64) {
        // A failover is timed only if nothing else is broken.
        if begin >= SETTLED && self.rng.random_ratio(1, 8) {
            let (it, down) = (Target::After(0), millis(self.rng, 200, 2_000));
            self.push(begin, [Action::Mark, Action::KillAndReset(it)]);
            self.push(begin + down, [Action::Restart(it)]);
            self.marked_until = begin + down;
        }
        let mut kinds = FaultKind::ALL.to_vec();
        kinds.retain(|_| self.rng.random_bool(density));
        kinds.shuffle(self.rng);
        let count = self.rng.random_range(1..=kinds.len() as u64 + 3);
        let mut times = Vec::new();
        for _ in 0..count {
            // Faults that follow each other closely meet a cluster in the middle of its recovery.
            times.push(match times.choose(self.rng).filter(|_| self.rng.random()) {
                Some(other) => *other + millis(self.rng, 1, 2_000),
                None => begin + Duration::from_millis(self.rng.random_range(0..span)),
            });
        }
        times.sort_unstable();
        for (at, kind) in times.into_iter().zip(kinds.into_iter().cycle()) {
            let longest = if self.rng.random_range(0..count) < 3 { span } else { span / count };
            self.add(kind, at, longest);
        }
        if self.options.level < Level::KNOWN.0 && self.rng.random() {
            // One server may miss the upgrade of the others.
            let (mut at, late) = (begin, Target::Host(self.options.servers - 1));
            let is_away = self.rng.random_ratio(1, 3);
            self.push(at, is_away.then_some(Action::Kill(late)));
            for host in 0..self.options.machines() {
                let it = Target::Host(host);
                if is_away && it == late {
                    continue;
                }
                self.push(at, [Action::Config(it, Setting::Level(Level::KNOWN.0))]);
                if host < self.options.servers + self.options.agents {
                    self.push(at, [Action::Stop(it)]);
                    at += millis(self.rng, 100, span / 4);
                    self.push(at, [Action::Kill(it), Action::Restart(it)]);
                }
            }
        }
    }

    /// Takes agents away for seconds, and sometimes the only server. In half of the plans the
    /// agents go at about the same time, so that one run loses several of them.
    fn add_absences(&mut self, begin: Duration, span: u64) {
        let mut draws = RandomStream::new(self.options.seed, "absences");
        let common = draws.chance(500_000).then(|| draws.number(2_000..=span / 2));
        for host in usize::from(self.rng.random::<bool>())..=self.options.agents {
            let (it, way) = (Target::Host(host), pick(self.rng, &[Way::Out, Way::Both]));
            let own = self.rng.random_range(0..span);
            let common = common.filter(|_| host > 0).map(|it| it + draws.number(0..=2_000));
            let at = begin + Duration::from_millis(common.unwrap_or(own));
            let outages = [
                (Action::Isolate(it, way), Action::Rejoin(it)),
                (Action::KillAndReset(it), Action::Restart(it)),
                (Action::Pause(it), Action::Resume(it)),
            ];
            let ((away, back), lasts) = (pick(self.rng, &outages), millis(self.rng, 2_000, 16_000));
            let lasts = lasts + Duration::from_secs(common.map_or(0, |_| 4));
            let is_replaced = host > 0 && back == Action::Restart(it) && draws.chance(300_000);
            self.push(at, [away].into_iter().chain(is_replaced.then_some(Action::Wipe(it))));
            self.push(at + lasts, [back]);
            // A short absence after a long one must cost nothing.
            let mut again = RandomStream::new(self.options.seed ^ host as u64, "second absence");
            if host > 0 && again.chance(500_000) {
                let at = at + lasts + Duration::from_millis(again.number(3_000..=6_000));
                self.push(
                    at,
                    [Action::Break(it, Target::Host(0)), Action::Break(Target::Host(0), it)],
                );
            }
        }
    }

    /// Ends all faults, and returns the end of the plan. Some plans go on for so long that the
    /// bounds for a calm cluster apply, or until the status can be taken at its word.
    fn heal(&mut self, mut at: Duration, is_early: bool) -> Duration {
        // Most outages are too short for a run to be lost.
        if self.options.lost_after <= 3 && !is_early && self.rng.random_ratio(1, 5) {
            let last = Target::Host(self.options.servers + self.options.agents - 1);
            let (away, way) =
                (millis(self.rng, 6_000, 16_000), pick(self.rng, &[Way::Out, Way::Both]));
            self.push(at, [Action::HealAll]);
            at += millis(self.rng, 500, 3_000);
            self.push(at, [Action::Isolate(last, way)]);
            at += away;
        }
        self.push(at, [Action::HealAll]);
        let (secs, options) = (Duration::from_secs, self.options);
        let recovered = at + secs(10) * options.slowness();
        let rest = Range::micros(options.rest.from, options.rest.to * 3);
        self.push(at, [Action::Rest(rest)]);
        match self.rng.random_range(0..60) {
            0 if options.servers >= 3 && options.level == Level::KNOWN.0 => {
                let (it, other) = (Target::Host(0), Target::Host(options.servers - 1));
                let disks = [Disk::Hang, Disk::Full].map(|fault| Action::Disk(it, fault));
                let links = [Action::Cut(it, other), Action::Hang(it, other), Action::Move(it)];
                let fault = pick(self.rng, &[&disks[..], &links, &[Action::Pause(it)]].concat());
                self.push(recovered, [fault]);
                self.push(recovered - secs(2), [Action::Tick(1)]);
                self.push(recovered + secs(28), [Action::LoseSpare]);
                let probed = recovered + secs(28) + secs(8) * options.slowness();
                self.push(probed, [Action::Expect(Expect::Survivors)]);
                probed + secs(9)
            }
            1..=7 => recovered + millis(self.rng, 4_000, 16_000),
            _ if is_early => at + secs(7),
            // Each of two servers hands over, gets the leadership back and hands over again.
            8 | 9 if options.servers > 1 => {
                let pause = secs(3) * options.slowness();
                for turn in 0..4 {
                    let next = Target::Host(turn as usize % 2);
                    self.push(at + pause * (turn + 1), [Action::Lead(next)]);
                }
                at + pause * 5
            }
            10..=12 if options.agents > 1 && options.leave_drain > 0 => {
                let last = Target::Host(options.servers + options.agents - 1);
                let asked = recovered + millis(self.rng, 1_000, 3_000);
                self.push(asked, [Action::Leave(last)]);
                asked + secs(5)
            }

            _ => at + millis(self.rng, 200, 3_000),
        }
    }
}

#[cfg(all(test, feature = "planted-faults"))]
mod tests {
    use super::*;

    #[test]
    fn sets_of_features_combine() {
        let read = |lines: &str| format!("plan 1\n{lines}\nt=1 end").parse::<Plan>();
        let plan =
            read("rules 50\nsteps 2\nteams 2\nfleet 3\nsecrets 0\nfeatures drain=0").unwrap();
        let values = ["run_on", "rerun", "team", "slots", "secret", "drain"];
        assert_eq!(values.map(|it| plan.options.features.get(it)), [40, 27, 100, 50, 10, 0]);
        assert_eq!(plan.options.jobs, 16);
        for line in ["features step=5", "features steps", "features steps=101", "rules 101"] {
            assert!(read(line).is_err(), "{line}");
        }
    }
}
