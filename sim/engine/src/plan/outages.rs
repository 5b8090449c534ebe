//! Draws the faults of a plan: [`Outages`]. They have any length, overlap, and hit one machine or a
//! group, at once or in turn. So a power cut and a rolling upgrade need no script.

use std::time::Duration;

use cronclave_core::planted::stress::Limit;
use cronclave_core::state::level::Level;
use rand::RngExt;
use rand::rngs::StdRng;
use rand::seq::{IndexedRandom, SliceRandom};

use super::{
    Action, Aim, Clock, Disk, During, Files, Keep, Options, Place, Range, Setting, Step, Strike,
    Target, Trigger, Way,
};
use crate::random::RandomStream;

macro_rules! fault_kinds {
    ($($kind:ident)+) => {
        /// A kind of outage.
        #[derive(Clone, Copy, Debug, PartialEq, Eq)]
        pub(super) enum FaultKind { $($kind,)+ }

        impl FaultKind {
            pub(super) const ALL: &[Self] = &[$(Self::$kind,)+];
        }
    };
}

fault_kinds! {
    Crash Ambush AtEffect Kill Restart Pause Suspend Move Jump Drift
    Isolate Partition Cut Hang Lag Break Loss FallBehind
    DiskFull DiskHang DiskSlow FailSync FailRead FailExec Wipe Rot Forget Lose
    Lead Join Leave Remove Expel
}

/// The outages that can return several times, like a crash loop or a flapping link.
const RECURRING: [FaultKind; 9] = {
    use FaultKind::*;
    [Crash, Kill, Pause, Isolate, Cut, Hang, Break, DiskFull, DiskHang]
};

/// Draws a number whose order of magnitude is uniform.
pub(super) fn wide(rng: &mut StdRng, from: u64, to: u64) -> u64 {
    let bits = rng.random_range(from.ilog2()..=to.ilog2());
    rng.random_range(from.max(1 << bits)..=to.min((2 << bits) - 1))
}

/// The same for a duration in milliseconds.
pub(super) fn millis(rng: &mut StdRng, from: u64, to: u64) -> Duration {
    Duration::from_millis(wide(rng, from, to))
}

pub(super) fn pick<T: Clone>(rng: &mut StdRng, from: &[T]) -> T {
    from.choose(rng).expect("not empty").clone()
}

/// The steps at the beginning, in the middle and at the end of an outage.
type Phases = [Vec<Action>; 3];

/// The steps of a plan that is being drawn.
pub(super) struct Outages<'a> {
    pub(super) rng: &'a mut StdRng,
    pub(super) options: &'a Options,
    pub(super) steps: Vec<Step>,
    /// The minority of the servers that may lose synced data. If there is one, the others stay
    /// members and keep the ends of their logs, or a cluster could rightly wait for ever.
    pub(super) fragile: Vec<Target>,
    /// Until when `@0` has to stay the same server.
    pub(super) marked_until: Duration,
}

impl Outages<'_> {
    pub(super) fn push(&mut self, at: Duration, actions: impl IntoIterator<Item = Action>) {
        self.steps.extend(actions.into_iter().map(|action| Step { at, action }));
    }

    /// Adds an outage that begins at `at`, and lasts for `longest` milliseconds at most.
    pub(super) fn add(&mut self, kind: FaultKind, mut at: Duration, longest: u64) {
        let shortest = pick(self.rng, &[10, longest / 8 + 10]);
        let half = millis(self.rng, shortest, longest.max(shortest)) / 2;
        let victims = self.victims(kind);
        if let (FaultKind::Forget, [it]) = (kind, &victims[..]) {
            return self.forget(*it, at, half);
        }
        // The others need time to elect a leader.
        let half =
            half + self.options.election_max() * 3 * u32::from(kind == FaultKind::FallBehind);
        let turn = pick(self.rng, &[Duration::ZERO, Duration::ZERO, half / 4, half * 3]);
        let mut draws = RandomStream::new(self.options.seed ^ at.as_micros() as u64, "outage");
        let (victims, turn) = match RECURRING.contains(&kind) && draws.chance(100_000) {
            true => (victims.repeat(2 + draws.index(4)), half * 3),
            false => (victims, turn),
        };
        // The victim meets another leader than the one that it knew.
        if self.options.servers > 2 && draws.chance(100_000) {
            let back = half * 2 + draws.span(Range::micros(0, 8 * self.options.sync.to));
            self.push(at + [half, back][draws.index(2)], [Action::LeadAny]);
        }
        if matches!(victims.first(), Some(Target::After(_))) {
            self.push(at, (at >= self.marked_until).then_some(Action::Mark));
            self.marked_until = self.marked_until.max(at + turn * victims.len() as u32 + half * 2);
        }
        // Writes that are in progress make logs differ.
        if self.rng.random_ratio(1, 6) {
            let count = wide(self.rng, 2, 63) as u32;
            let offset =
                Duration::from_micros(self.rng.random_range(0..4 * self.options.sync.to + 1));
            let via = Target::After(self.rng.random_range(0..self.options.servers.min(2)));
            let at = pick(self.rng, &[at.saturating_sub(offset), at + offset, at + half]);
            self.push(at, [Action::Burst(via, count)]);
        }
        // All victims get the same fault, such as the same wrong time.
        let seed = self.rng.random();
        for victim in victims {
            let phases = self.phases(&mut rand::SeedableRng::seed_from_u64(seed), kind, victim);
            (0..).zip(phases).for_each(|(phase, actions)| self.push(at + half * phase, actions));
            at += turn;
        }
    }

    /// Lets a bare quorum get the last writes. Then `it` loses the end of its log, and is left with
    /// the servers that never had them. These must not elect a leader.
    fn forget(&mut self, it: Target, at: Duration, lasts: Duration) {
        let mut keepers = Vec::from_iter(
            (0..self.options.servers).map(Target::Host).filter(|other| *other != it),
        );
        let rest = keepers.split_off(self.options.servers / 2);
        let with = |block: &[Target]| [block, &[it]].concat();
        let way = self.options.sync.to + 2 * self.options.latency.to;
        let written = at + self.options.election_max();
        let lost = written + Range::micros(way / 4, 2 * way).draw(self.rng);
        self.push(at, [Action::Lead(keepers[0])]);
        self.push(
            written,
            [Action::Partition(vec![with(&keepers), rest.clone()]), Action::Burst(keepers[0], 1)],
        );
        self.push(
            lost,
            [Action::Crash(it, Keep::None), Action::Rot(it, Place::End), Action::Rejoin(it)],
        );
        self.push(lost, [Action::Partition(vec![keepers, with(&rest)]), Action::Restart(it)]);
        let over = lost + lasts + self.options.election_max() * 4;
        self.push(over, with(&rest).into_iter().map(Action::Rejoin));
    }

    #[expect(clippy::wildcard_enum_match_arm, reason = "most kinds can hit any machine")]
    fn victims(&mut self, kind: FaultKind) -> Vec<Target> {
        use FaultKind::*;
        let Options { servers, agents, .. } = *self.options;
        let hosts = |range: std::ops::Range<usize>| Vec::from_iter(range.map(Target::Host));
        let (nodes, is_careful) = (servers + agents, !self.fragile.is_empty());
        let (mut all, may_be_group) = match kind {
            FallBehind => ((0..servers.min(2)).map(Target::After).collect(), false),
            Wipe | Rot | Forget | Lose => (self.fragile.clone(), false),
            // The first server and the first agent stay.
            Leave if agents > 1 && self.rng.random() => (hosts(servers + 1..nodes), false),
            Leave | Remove | FailSync if is_careful => (self.fragile.clone(), false),
            Leave | Remove => (hosts(1..servers), false),
            Jump if self.rng.random_ratio(1, 3) => return hosts(0..nodes),
            Join => (hosts(nodes..self.options.machines()), true),
            Expel | FailExec => (hosts(servers..nodes), false),
            Ambush | AtEffect => (vec![Target::After(0)], false),
            Lead | Loss | Partition | FailSync => (hosts(0..servers), false),
            _ => match self.rng.random_range(0..8) {
                0 | 1 => (vec![Target::After(0)], false),
                2 if servers > 1 => ((1..servers).map(Target::After).collect(), true),
                3 | 4 if agents > 0 => (hosts(servers..nodes), true),
                5 => (hosts(0..servers), true),
                _ => (hosts(0..nodes), true),
            },
        };
        all.shuffle(self.rng);
        all.truncate(if may_be_group { pick(self.rng, &[1, 1, 1, 2, usize::MAX]) } else { 1 });
        all
    }

    #[expect(clippy::too_many_lines, reason = "it is a table")]
    fn phases(&self, rng: &mut StdRng, kind: FaultKind, it: Target) -> Phases {
        let options = self.options;
        let two = |begin, end| [vec![begin], vec![], vec![end]];
        let once = |action| [vec![action], vec![], vec![]];
        let down = |begin, middle| [begin, middle, vec![Action::Restart(it)]];
        let (well, restart) = (Action::Disk(it, Disk::Well), Action::Restart(it));
        let disk = |disk| two(Action::Disk(it, disk), well.clone());
        let clock = |clock| two(Action::Clock(it, clock), Action::Clock(it, Clock::Well));
        let mut nodes = Vec::from_iter((0..options.servers + options.agents).map(Target::Host));
        nodes.shuffle(rng);
        let way = pick(rng, &[Way::In, Way::Out, Way::Both]);
        let peers = &nodes[..pick(rng, &[1, 2, nodes.len()]).min(nodes.len())];
        let links = |action: &dyn Fn(Target, Target) -> Action| -> Vec<Action> {
            let both = peers.iter().flat_map(|to| [(Way::In, it, *to), (Way::Out, *to, it)]);
            both.filter(|it| it.0 != way && it.1 != it.2).map(|it| action(it.1, it.2)).collect()
        };
        let may_cut = self.fragile.is_empty() || self.fragile.contains(&it);
        let keep =
            if may_cut { pick(rng, &[Keep::None, Keep::All, Keep::Torn]) } else { Keep::All };
        let crash = Action::Crash(it, keep);
        match kind {
            FaultKind::Crash => two(crash, restart),
            FaultKind::AtEffect => {
                let mut strikes = Strike::allowed(!self.fragile.is_empty());
                strikes
                    .extend([if self.fragile.is_empty() { Strike::Rot } else { Strike::Kill }; 4]);
                let (trigger, lasts) = (pick(rng, &Trigger::EFFECTS), millis(rng, 1, 8_000));
                two(
                    Action::Aim(Aim::new(
                        trigger,
                        rng.random_range(0..3),
                        pick(rng, &strikes),
                        lasts,
                    )),
                    Action::NoAmbush,
                )
            }
            FaultKind::Ambush if rng.random() => {
                let strike = pick(rng, &Strike::allowed(!self.fragile.is_empty()));
                let aim = Aim::new(
                    pick(rng, &Trigger::BASIC),
                    rng.random_range(0..8),
                    strike,
                    millis(rng, 1, 3_000),
                );
                two(Action::Aim(aim), Action::NoAmbush)
            }
            FaultKind::Ambush => {
                use During::{Joint, Lead, Receive, Send, Truncate, Write};
                let during = pick(rng, &[Write, Joint, Truncate, Send, Receive, Lead]);
                let servers = (0..options.servers).map(|host| Action::Restart(Target::Host(host)));
                let end = [Action::NoAmbush].into_iter().chain(servers).collect();
                let cause = match during {
                    Lead => vec![
                        Action::Burst(Target::After(1 % options.servers), 5),
                        Action::KillAndReset(it),
                    ],
                    Joint if options.spares > 0 => vec![Action::Restart(Target::Host(nodes.len()))],
                    Write | Joint | Truncate | Send | Receive => Vec::new(),
                };
                [[cause, vec![Action::Ambush(during, keep)]].concat(), vec![], end]
            }
            // It has to replace the end of its log, or needs a snapshot, and may crash at that.
            FaultKind::FallBehind => {
                let other = Target::After(usize::from(it == Target::After(0)) % options.servers);
                let during = pick(rng, &[During::Truncate, During::Send, During::Receive]);
                let ambush = rng.random::<bool>().then_some(Action::Ambush(during, keep));
                [
                    vec![
                        Action::Isolate(it, Way::Both),
                        Action::Burst(it, wide(rng, 1, 20) as u32),
                    ],
                    vec![Action::Burst(other, pick(rng, &[1, 2, 5, 80, 80]))],
                    ambush.into_iter().chain([Action::Rejoin(it)]).collect(),
                ]
            }
            FaultKind::Kill => {
                two(pick(rng, &[Action::Kill(it), Action::KillAndReset(it)]), restart)
            }
            FaultKind::Restart => {
                let is_agent = matches!(it, Target::Host(host) if !options.is_server(host));
                let mut settings = vec![Setting::Level(Level::KNOWN.0)];
                settings.extend(match rng.random_range(0..6) {
                    0 => Some(Setting::RaftMultiplier(rng.random_range(1..=2))),
                    1 => Some(Setting::SnapshotKb(pick(rng, &[0, 16]))),
                    2 | 3 if is_agent && !options.max_runs.is_empty() => {
                        Some(Setting::MaxRuns(rng.random_range(0..=4)))
                    }
                    _ => None,
                });
                let changes = settings.into_iter().map(|setting| Action::Config(it, setting));
                [vec![Action::Stop(it)], changes.collect(), vec![Action::Kill(it), restart]]
            }
            FaultKind::Pause => two(Action::Pause(it), Action::Resume(it)),
            FaultKind::Suspend => two(Action::Suspend(it), Action::Resume(it)),
            FaultKind::Move if rng.random() => two(Action::Move(it), Action::Publish(it)),
            FaultKind::Move => [
                vec![Action::Kill(it), Action::Move(it), restart],
                vec![],
                vec![Action::Publish(it)],
            ],
            FaultKind::Jump => {
                // A run begins two hours after midnight.
                let by = wide(rng, 100, 3_600_000).cast_signed();
                clock(Clock::Jump(pick(rng, &[by, by, -by, -by, -7_230_000])))
            }
            FaultKind::Drift if rng.random() => {
                clock(Clock::Drift(rng.random_range(-100_000..=100_000)))
            }
            // Such a leader believes in its lease while the others elect a new one.
            FaultKind::Drift => {
                let slow = Action::Clock(it, Clock::Drift(rng.random_range(-900_000..=-500_000)));
                let end = vec![Action::Rejoin(it), Action::Clock(it, Clock::Well)];
                [vec![slow, Action::Isolate(it, Way::Both)], vec![], end]
            }
            FaultKind::Isolate => two(Action::Isolate(it, way), Action::Rejoin(it)),
            FaultKind::Partition if nodes.len() == 1 => Phases::default(),
            FaultKind::Partition => {
                let blocks = nodes.chunks(rng.random_range(nodes.len().div_ceil(3)..nodes.len()));
                let begin = Action::Partition(blocks.map(<[_]>::to_vec).collect());
                [vec![begin], vec![], nodes.iter().copied().map(Action::Rejoin).collect()]
            }
            FaultKind::Cut => [links(&Action::Cut), vec![], links(&Action::Mend)],
            FaultKind::Hang => [links(&Action::Hang), vec![], links(&Action::Mend)],
            FaultKind::Lag => {
                let lag = millis(rng, 5, 8_000);
                [links(&|from, to| Action::Lag(from, to, lag)), vec![], links(&Action::Mend)]
            }
            FaultKind::Break => [links(&Action::Break), vec![], vec![]],
            FaultKind::Loss => {
                two(Action::Loss(wide(rng, 1_000, 900_000) as u32), Action::Loss(options.loss))
            }
            FaultKind::DiskFull => disk(Disk::Full),
            FaultKind::DiskHang => disk(Disk::Hang),
            FaultKind::DiskSlow => disk(Disk::Slow(wide(rng, 2, 300) as u32)),
            FaultKind::FailExec => disk(Disk::FailExec),
            // What the restarted node could read has to survive the power failure.
            FaultKind::FailSync => {
                let middle = vec![well, restart.clone()];
                [vec![Action::Disk(it, Disk::FailSync)], middle, vec![crash, restart]]
            }
            FaultKind::FailRead => {
                let begin = vec![crash, Action::Disk(it, Disk::FailRead)];
                down(begin, vec![restart, well])
            }
            FaultKind::Forget => Phases::default(),
            FaultKind::Wipe => two(Action::Wipe(it), restart),
            FaultKind::Rot if rng.random() => {
                down(vec![crash, Action::Rot(it, Place::End)], vec![])
            }
            // The node refuses to start, and an operator replaces its disk.
            FaultKind::Rot => {
                down(vec![crash, Action::Rot(it, Place::Middle), restart], vec![Action::Wipe(it)])
            }
            FaultKind::Lose => {
                let count = rng.random_range(1..=3);
                // The last kind is the history. It is lost where snapshots have no copy of it.
                let mut lost: Vec<Files> =
                    Files::ALL[..Files::ALL.len() - 1].sample(rng, count).copied().collect();
                if self.options.stress.limits.contains_key(&Limit::CopiedBytes) {
                    lost[0] = Files::History;
                }
                let lost = lost.into_iter().map(|files| Action::Lose(it, files));
                down(vec![Action::Image(it)], lost.collect())
            }
            FaultKind::Lead => once(pick(rng, &[Action::Lead(it), Action::LeadAny])),
            FaultKind::Join => once(restart),
            FaultKind::Leave => once(Action::Leave(it)),
            FaultKind::Remove if rng.random() => {
                two(pick(rng, &[Action::Remove(it), Action::ForceRemove(it)]), restart)
            }
            FaultKind::Remove => down(vec![crash], vec![Action::Remove(it)]),
            FaultKind::Expel => two(Action::Expel(it), Action::Heal(vec![it])),
        }
    }
}
