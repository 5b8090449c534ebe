//! The steps of an input. Its four bytes are an action, a server, details, and how to continue.

use std::time::Duration;

use super::cluster::{Cluster, Event};
use super::disk::{BUILDS, TRANSFERS, kept};
use super::fixtures::Chance;
use super::forge::forge;
use super::network::Frame;
use super::safety::is_majority;
use super::setup::Choices;
use super::workload::Workload;
use crate::raft::{Effect, Inadmissible};
use crate::time::Mono;

/// Number of bytes of a step.
pub const STEP_LEN: usize = 4;

/// Most waits end once a quorum has answered the leader after this time. More heartbeats would take
/// most of the processor time, and find little.
const CALM_AFTER: Duration = Duration::from_millis(20);

/// Number of turns after which the remaining steps are left out, so that no run is slow.
const TURNS_MAX: u64 = 1_500;

/// Returns the steps that are like `step` in all but one part, which does less: without its action,
/// without commands and reads beside it, on the leader, with the first details, or without a wait.
pub(super) fn simpler_steps(step: [u8; STEP_LEN]) -> [[u8; STEP_LEN]; 5] {
    let [action, server, details, then] = step;
    [
        [u8::MAX, server, details, then],
        [action, server & !1, details, then],
        [action, server & 1, details, then],
        [action, server, 0, then],
        [action, server, details, 0],
    ]
}

type Action<W> = fn(&mut Cluster<W>, usize, &mut Choices);

const EVENTS: [Event; 16] = {
    use Event::*;
    [
        Pledge, Candidacy, Elected, Elected, Write, Write, Commit, Commit, Truncation, Joint,
        Build, Offer, Offer, Chunk, Verify, Install,
    ]
};

impl<W: Workload> Cluster<W> {
    /// Each action with its share of the 256 values of a byte. The remaining values only wait.
    const ACTIONS: [(u8, &str, Action<W>); 23] = [
        (14, "heal all", |cluster, _, _| cluster.heal_all()),
        (18, "propose", Self::propose_some),
        (8, "read", Self::read),
        (10, "transfer", Self::transfer),
        (16, "change members", Self::change_members),
        (8, "remove", Self::ask_removal),
        (12, "heal", |cluster, slot, _| cluster.heal(slot)),
        (24, "cut", Self::cut),
        (18, "fall behind", Self::fall_behind),
        (14, "hold lanes", Self::hold_lanes),
        (10, "deliver, lose or repeat", Self::pass_frame),
        (4, "forge", Self::forge_frame),
        (20, "hold disk", |it, slot, with| it.servers[slot].disk.held = with.below(8) as u8),
        (4, "complete", |cluster, slot, with| _ = cluster.complete(slot, 1 << with.below(3))),
        (3, "fill disk", Self::fill_disk),
        (4, "fail chunk", Self::fail_chunk),
        (28, "crash", Self::crash),
        (7, "damage", Self::damage),
        (5, "wipe", Self::wipe),
        (4, "pause", |cluster, slot, _| cluster.servers[slot].is_paused ^= true),
        (8, "timer", Self::fire_timer),
        (2, "slow down", Self::slow_down),
        (11, "gossip", |cluster, slot, with| cluster.gossip.disturb(cluster.now, slot, with)),
    ];

    fn action(byte: u8) -> Option<(&'static str, Action<W>)> {
        let mut end = 0;
        Self::ACTIONS.into_iter().find_map(|(share, name, action)| {
            end += share;
            (byte < end).then_some((name, action))
        })
    }

    /// Returns steps of a few random kinds, which meet each other more often than all kinds would
    /// (swarm testing). Forged messages are left out: most of them end the run.
    pub(super) fn random_steps(servers: usize, chance: &mut Chance) -> Vec<[u8; STEP_LEN]> {
        let is = |kind, name| Self::action(kind).is_some_and(|it| it.0 == name);
        let mut kinds: Vec<u8> = (0..4 + chance.below(10)).map(|_| chance.next() as u8).collect();
        kinds.retain(|kind| !is(*kind, "forge"));
        kinds.extend(
            ["heal all", "propose"].map(|name| (0..=255).find(|it| is(*it, name))).iter().flatten(),
        );
        let count = 16 + chance.below(24);
        let step = |_| {
            let [_, server, details, then, ..] = chance.next().to_le_bytes();
            [kinds[chance.below(kinds.len() as u64) as usize], server, details, then]
        };
        let mut steps: Vec<_> = (0..count).map(step).collect();
        // Most runs leave a majority of the disks intact, so that the cluster has to recover.
        let mut spare = if chance.below(8) == 0 { steps.len() } else { (servers - 1) / 2 };
        steps.retain(|[kind, ..]| {
            let is_loss = is(*kind, "damage") || is(*kind, "wipe");
            let is_kept = !is_loss || spare > 0;
            spare = spare.saturating_sub(is_loss.into());
            is_kept
        });
        steps
    }

    /// Starts the servers, takes the steps, and heals all faults. Returns the result of
    /// [`Cluster::end`].
    pub(super) fn run_steps(&mut self, steps: &[[u8; STEP_LEN]]) -> bool {
        self.start_all();
        // Most runs begin with a leader.
        if !self.setup.seed.is_multiple_of(8) {
            self.run_for(20);
        }
        for step in steps {
            if self.turns < TURNS_MAX && !self.is_void {
                self.step(*step);
            }
        }
        self.end()
    }

    fn step(&mut self, bytes: [u8; STEP_LEN]) {
        let [_, mut server, mut details, mut then] = bytes.map(|byte| Choices(byte.into()));
        let has_load = server.one_in(2);
        self.focus = match server.below(4) {
            0 => self.leader(),
            1 => self.focus,
            _ => (self.leader() + server.below(32)) % self.setup.servers,
        };
        if let Some((name, action)) = Self::action(bytes[0]) {
            let id = self.servers[self.focus].id;
            self.trace.effect(format_args!("STEP {name} {id:?} {bytes:?}"));
            self.trace.event(self.now, format_args!("STEP {name} (server {})", id.0));
            action(self, self.focus, &mut details);
        }
        for slot in self.slots() {
            if has_load && self.leads(slot) {
                self.propose(slot, 30);
            }
            if has_load && (self.leads(slot) || slot == self.focus) {
                self.query(slot);
            }
        }
        let soon = self.now + CALM_AFTER;
        match then.below(4) {
            0 => self.run_for(then.of(&[0, 0, 1, 1, 2, 3, 4, 6])),
            1 if then.one_in(8) => {
                self.run_for(then.of(&[110, 110, 250, 250, 400, 400, 1_100, 3_000]))
            }
            1 => self.run_for(then.of(&[10, 40])),
            2 => _ = self.run_until(600, &|it| it.is_led_since(soon)),
            _ => self.await_event(then.of(&EVENTS), then.of(&[20, 50, 300, 600])),
        }
    }

    fn await_event(&mut self, event: Event, millis: u64) {
        let soon = self.now + CALM_AFTER;
        self.awaited = Some(event);
        self.run_until(millis, &|it| it.awaited.is_none() || it.is_led_since(soon));
        self.awaited = None;
    }

    fn is_led_since(&self, since: Mono) -> bool {
        let Some(status) = self.status(self.leader()) else { return false };
        let acked = |id: &_| status.followers.get(id).and_then(|it| it.acked);
        self.now > since
            && is_majority(&status.voters, |id| {
                status.leader == Some(*id) || acked(id) > Some(since)
            })
    }

    fn propose_some(&mut self, slot: usize, with: &mut Choices) {
        let slot = if self.leads(slot) || with.one_in(8) { slot } else { self.leader() };
        let padding = with.of(&[0, 0, 40, 300]);
        (0..with.of(&[1, 2, 4, 8])).for_each(|_| self.propose(slot, padding));
    }

    fn read(&mut self, slot: usize, _: &mut Choices) {
        if self.is_up(slot) {
            let id = self.chance.below(u64::MAX);
            self.read_index(slot, id);
            self.query(slot);
        }
    }

    pub(super) fn heal_all(&mut self) {
        self.slots().for_each(|slot| self.heal(slot));
    }

    pub(super) fn heal(&mut self, slot: usize) {
        for (a, b) in self.slots().flat_map(|other| [(slot, other), (other, slot)]) {
            (self.links[a][b].is_cut, self.links[a][b].held) = (false, 0);
        }
        let server = &mut self.servers[slot];
        (server.is_paused, server.disk.held, server.disk.is_full) = (false, 0, false);
        self.start(slot);
        let (now, engine) = (self.now, &mut self.process(slot).engine);
        engine.on_disk_free();
        engine.set_multiplier(now, 1);
        self.connect();
    }

    /// Chooses the links of a server, one of them, or those between two servers and the rest.
    fn choose_links(&self, slot: usize, with: &mut Choices) -> Vec<(usize, usize)> {
        let (shape, other) = (with.below(4), (slot + 1 + with.below(4)) % self.setup.servers);
        let inside = if shape == 3 { [slot, other] } else { [slot; 2] };
        let outside =
            self.slots().filter(|it| !inside.contains(it) && (shape != 2 || *it == other));
        outside.flat_map(|outer| inside.map(|inner| (inner, outer))).collect()
    }

    /// Ends sessions, at one side or at both, and for a moment or until they are healed.
    fn cut(&mut self, slot: usize, with: &mut Choices) {
        let (sides, lasts) = (with.of(&[3, 3, 2, 1]), !with.one_in(4));
        for (a, b) in self.choose_links(slot, with) {
            for (side, (a, b)) in [(1, (a, b)), (2, (b, a))] {
                self.links[a][b].is_cut = lasts;
                if sides & side != 0 {
                    self.hang_up(a, b);
                }
            }
        }
        self.connect();
    }

    /// Cuts a server off while the others write on, so that it may need a truncation or a snapshot.
    fn fall_behind(&mut self, slot: usize, with: &mut Choices) {
        let held = with.of(&[0, BUILDS]);
        self.servers[slot].disk.held = held;
        self.propose(self.leader(), 600);
        self.run_for(with.of(&[0, 5]));
        self.cut(slot, &mut Choices(0));
        (0..with.of(&[1, 8])).for_each(|_| self.propose(slot, 0));
        self.run_until(100, &|it| it.leader() != slot);
        for _ in 0..with.of(&[1, 2]) {
            self.run_for(8);
            self.propose(self.leader(), 600);
        }
        self.run_for(8);
        self.query(slot);
        self.heal(slot);
        self.servers[slot].disk.held = held;
        self.await_event(with.of(&[Event::Offer, Event::Chunk, Event::Verify, Event::Install]), 20);
        if with.one_in(2) {
            self.servers[slot].disk.held |= TRANSFERS;
        }
    }

    fn hold_lanes(&mut self, slot: usize, with: &mut Choices) {
        let lanes = with.of(&[7, 6, 4, 1]);
        let held = with.of(&[(lanes, lanes), (lanes, lanes), (lanes, 0), (0, lanes)]);
        for (a, b) in self.choose_links(slot, with) {
            (self.links[a][b].held, self.links[b][a].held) = held;
        }
    }

    /// Waits for a frame from or to a server. Returns its sender, receiver and lane.
    fn choose_lane(&mut self, slot: usize, with: &mut Choices) -> Option<(usize, usize, usize)> {
        let waiting = |cluster: &Self| -> Vec<_> {
            let links = cluster.slots().flat_map(|other| [(slot, other), (other, slot)]);
            let lanes = links.flat_map(|(a, b)| [0, 1, 2].map(|lane| (a, b, lane)));
            lanes.filter(|&(a, b, lane)| !cluster.links[a][b].lanes[lane].is_empty()).collect()
        };
        if waiting(self).is_empty() {
            self.run_until(100, &|it| !waiting(it).is_empty());
        }
        let (a, b, lane) = with.of(&Some(waiting(self)).filter(|it| !it.is_empty())?);
        // Reports about logs are never repeated, so they rely on their session.
        let is_report = |(_, frame): &mut (Mono, Frame)| matches!(frame, Frame::LogState(_));
        while let Some((_, report)) = self.links[a][b].lanes[lane].pop_front_if(is_report) {
            self.deliver(a, b, report);
        }
        self.links[a][b].lanes[lane].front().map(|_| (a, b, lane))
    }

    fn pass_frame(&mut self, slot: usize, with: &mut Choices) {
        let copies = with.of(&[1, 1, 0, 2]);
        let Some((from, to, lane)) = self.choose_lane(slot, with) else { return };
        let (_, frame) = self.links[from][to].lanes[lane].pop_front().expect("it was chosen");
        if copies != 1 {
            self.excused.push(Inadmissible::BadChunk);
        }
        (0..copies).for_each(|_| self.deliver(from, to, frame.clone()));
    }

    /// Delivers a changed copy of a message. If it is rejected, all rules still hold. Otherwise the
    /// run ends, because Raft does not survive plausible lies.
    fn forge_frame(&mut self, slot: usize, with: &mut Choices) {
        let Some((from, to, lane)) = self.choose_lane(slot, with) else { return };
        let (_, Frame::Raft(mut message)) = self.links[from][to].lanes[lane][0].clone() else {
            return;
        };
        self.chance.0 ^= with.0;
        forge(&mut self.chance, &mut message);
        self.turn(to);
        self.deliver(from, to, Frame::Raft(message));
        let effect = self.process(to).engine.poll_effect();
        self.is_void |= !matches!(effect, Some(Effect::Rejected { .. }));
    }

    fn fill_disk(&mut self, slot: usize, _: &mut Choices) {
        let Some(process) = self.servers[slot].wake() else { return };
        process.engine.on_disk_full();
        self.servers[slot].disk.is_full = true;
    }

    fn fail_chunk(&mut self, slot: usize, with: &mut Choices) {
        self.servers[slot].disk.bad_chunk = Some(with.below(256));
        self.excused.push(Inadmissible::DamagedSnapshot);
    }

    /// Ends a process in the middle of its write: by a signal, a failed sync, or a power failure.
    fn crash(&mut self, slot: usize, with: &mut Choices) {
        let (cause, how, restarts) = (with.below(4), with.below(4), with.one_in(2));
        if with.one_in(2) {
            self.propose(self.leader(), 30);
            self.run_until(5, &|it| it.servers[slot].disk.writing.is_some());
        }
        self.stop(slot, cause != 3);
        let log = &mut self.servers[slot].disk.log;
        for _ in 0..with.of(&[0, 0, 1, 2]) {
            log.run_to_sync();
            log.step();
        }
        log.run_to_sync();
        match cause {
            0 => {}
            1 => log.fail_sync(kept(how, &mut self.chance)),
            _ => log.crash(kept(how, &mut self.chance)),
        }
        if restarts {
            self.start(slot);
        }
    }

    fn damage(&mut self, slot: usize, with: &mut Choices) {
        self.stop(slot, true);
        let disk = &mut self.servers[slot].disk;
        disk.log.crash(|_| 0..0);
        disk.damage(with, &mut self.chance);
        self.start(slot);
    }

    fn wipe(&mut self, slot: usize, with: &mut Choices) {
        self.stop(slot, true);
        self.replace_disk(slot);
        self.servers[slot].disk.held = with.below(2) as u8;
        self.run_for(with.of(&[0, 300]));
    }

    /// Lets time pass in which nothing runs. This server is the first to notice.
    fn fire_timer(&mut self, slot: usize, with: &mut Choices) {
        self.now = self.now + Duration::from_millis(with.of(&[100, 260, 510, 510, 2_600, 11_000]));
        self.turn(slot);
    }

    fn slow_down(&mut self, slot: usize, with: &mut Choices) {
        let Some(process) = self.servers[slot].wake() else { return };
        process.engine.set_multiplier(self.now, with.of(&[2, 3, 10]));
    }
}
