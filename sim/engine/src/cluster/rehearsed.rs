//! The cluster of a rehearsal: [`Cluster`]. It has the nodes of a backup, no clients and no
//! checkers. Its caller runs the processes and keeps the execution history.
//!
//! Most of a day is heartbeats. So while no packet is on its way and no disk works, the wall clocks
//! can be put forward to the next decision about a run, while monotonic clocks stand still
//! ([`cronclave_core::node::Node::skip_idle_time`]). Each run still goes through Raft.

use std::time::Duration;

use bytes::Bytes;
use cronclave_core::consensus::LogBounds;
use cronclave_core::id::RequestId;
use cronclave_core::node::Node;
use cronclave_core::node::config::NodeConfig;
use cronclave_core::node::io::{Input, Output};
use cronclave_core::node::request::Request;
use cronclave_core::state::State;
use cronclave_core::time::Wall;

use super::running_node::AfterStop;
use super::sessions::Packet;
use super::{Detail, Event, Sent, Sim};
use crate::heap::Heap;
use crate::plan::{Action, Options, Plan, Target};
use crate::run::Look;
use crate::story::Moment;

/// Requests of the rehearsal have ids from here on. Those of plan steps are below.
const FIRST_REQUEST: u64 = 1 << 62;

/// A node that stops waits for its processes, as with the default of `drain-timeout`.
const DRAIN: Duration = Duration::from_secs(365 * 86_400);

/// A node whose deadline is this near may have work left from its last turn.
const AT_ONCE: Duration = Duration::from_micros(100);

/// All logs are in memory, so they are kept short.
const LOG: LogBounds = LogBounds {
    snapshot_after_bytes: 8 << 20,
    keep_bytes: 1 << 20,
    keep_entries: 5_000,
    bytes_max: 1 << 30,
};

/// The condition of a machine.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Health {
    /// Its node runs, and can get runs.
    Up,
    /// Its node runs, but gets no new runs: it is stopping, paused, or cut off from the leader.
    Unavailable,
    /// Its node has ended. The processes of jobs continue.
    Ended,
    /// The machine has no power.
    Off,
}

/// See the [module](self).
pub struct Cluster {
    sim: Sim,
    heap: Heap,
    /// How far the wall clocks are ahead of those of other simulations, in microseconds.
    shift: i64,
    /// The recorded machines, and what they have received.
    recorded: Vec<usize>,
    received: Vec<Received>,
}

/// A frame of a session, or a datagram of the gossip, that a machine has received.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct Received {
    /// The machine that has sent it.
    pub from: usize,
    /// The machine that has received it.
    pub to: usize,
    /// Whether it is a datagram.
    pub is_gossip: bool,
    /// Its content.
    pub payload: Bytes,
}

impl Cluster {
    /// Starts the nodes at the time `begin`. `configure` completes the settings of each machine.
    pub fn start(
        options: Options,
        begin: Wall,
        configure: impl Fn(usize, &mut NodeConfig),
    ) -> Self {
        let plan = Plan { options, steps: Vec::new(), end: Duration::ZERO };
        let look = Look { detail: Detail::Short, traced: false, watched: false };
        let mut sim = Sim::switched_off(&plan, look);
        sim.diverted = Some(Vec::new());
        let shift = begin.as_micros() - sim.wall().as_micros();
        for (host, machine) in sim.machines.iter_mut().enumerate() {
            machine.config.log = LOG;
            configure(host, &mut machine.config);
            machine.clock.shift(shift);
        }
        (0..sim.machines.len()).for_each(|host| sim.boot(host));
        let (heap, recorded, received) = Default::default();
        Self { sim, heap, shift, recorded, received }
    }

    /// Gives the nodes of a machine the setting `max-runs`. To be called before time passes.
    pub fn set_max_runs(&mut self, host: usize, slots: u32) {
        let machine = &mut self.sim.machines[host];
        machine.max_runs = Some(slots);
        let policy = machine.policy(&self.sim.options, host);
        if let Some(node) = machine.host.as_mut().and_then(|host| host.node.as_mut()) {
            node.set_policy(policy);
        }
    }

    /// Returns the true time.
    pub fn now(&self) -> Wall {
        Wall::from_micros(self.sim.wall().as_micros() + self.shift)
    }

    /// Handles the next event, or lets time pass, but not beyond `until`.
    pub fn advance(&mut self, until: Wall, may_skip: bool) {
        self.record_packets();
        let (now, left) = (self.sim.now, until.saturating_since(self.now()));
        let (next, mut events) = self.heap.pending(&mut self.sim);
        let is_idle = may_skip && !events.any(|(at, event)| is_work(event, at <= now + AT_ONCE));
        drop(events);
        if is_idle && self.skip(left) {
            return;
        }
        if next.is_some_and(|next| next <= now + left) {
            self.heap.advance(&mut self.sim);
        } else {
            self.sim.now = now + left;
        }
    }

    /// Records from now on everything that is sent to a machine.
    pub fn record(&mut self, host: usize) {
        self.recorded.push(host);
    }

    /// Returns what was sent to the recorded machines since the last call.
    pub fn take_received(&mut self) -> Vec<Received> {
        std::mem::take(&mut self.received)
    }

    fn record_packets(&mut self) {
        let sent = self.sim.todo.sent.iter().filter(|sent| self.recorded.contains(&sent.to));
        for Sent { from, to, packet } in sent {
            let (payloads, is_gossip) = match packet {
                Packet::Datagram { payload } => (std::slice::from_ref(payload), true),
                Packet::Data { frames, .. } => (frames.as_slice(), false),
                Packet::Open { .. } | Packet::Reset { .. } | Packet::Relayed { .. } => continue,
            };
            let received = |payload| Received { from: *from, to: *to, is_gossip, payload };
            self.received.extend(payloads.iter().cloned().map(received));
        }
    }

    /// Skips idle time, at most `most`. Returns false if the leader has work now.
    fn skip(&mut self, most: Duration) -> bool {
        let leader = self.leader();
        let idle = leader.and_then(|host| {
            let at = self.node(host)?.next_dispatch()?;
            Some(self.sim.machines[host].clock.when(at).saturating_since(self.sim.now))
        });
        let by = idle.map_or(most, |idle| idle.min(most));
        let Ok(micros @ 1..) = i64::try_from(by.as_micros()) else { return false };
        self.shift += micros;
        for machine in &mut self.sim.machines {
            machine.clock.shift(micros);
            if let Some(node) = machine.host.as_mut().and_then(|host| host.node.as_mut()) {
                node.skip_idle_time(by);
            }
        }
        if let Some(host) = leader {
            self.sim.clock_was_set(host);
        }
        true
    }

    fn node(&self, host: usize) -> Option<&Node> {
        Some(self.sim.machines[host].host.as_ref()?.view())
    }

    /// Returns the machine of a leader that works.
    pub fn leader(&self) -> Option<usize> {
        self.sim.leader().filter(|&host| !self.sim.machines[host].is_paused)
    }

    /// Returns the newest state that a running server has.
    pub fn state(&self) -> Option<State> {
        let servers = (0..self.sim.options.servers).filter_map(|host| self.node(host));
        servers.max_by_key(|node| node.raft().applied)?.state()
    }

    /// Returns the condition of a machine, as seen from the machine `leader`.
    pub fn health(&self, host: usize, leader: Option<usize>) -> Health {
        let (machine, net) = (&self.sim.machines[host], &self.sim.net);
        let is_cut = leader.is_some_and(|it| net.is_cut(it, host) || net.is_cut(host, it));
        match &machine.host {
            None if machine.is_off => Health::Off,
            None => Health::Ended,
            Some(node) if is_cut || machine.is_paused || node.stops.is_some() => {
                Health::Unavailable
            }
            Some(_) => Health::Up,
        }
    }

    /// Returns a number that changes whenever the node of a machine starts or ends.
    pub fn life(&self, host: usize) -> u64 {
        self.sim.machines[host].life
    }

    /// Returns the machine that a target names.
    pub fn host(&self, target: Target) -> usize {
        self.sim.target(target)
    }

    /// Carries out a step of a plan.
    pub fn act(&mut self, action: &Action) {
        let Action::Stop(target) = action else { return self.sim.act(action) };
        let host = self.host(*target);
        if let Some(node) = &mut self.sim.machines[host].host {
            node.stops = Some(AfterStop::StayDown);
        }
        self.give(host, Input::Shutdown { drain: DRAIN });
    }

    /// Gives a node an input.
    pub fn give(&mut self, host: usize, input: Input) {
        self.sim.give(host, input);
    }

    /// Gives a node an input that can wait for its next turn.
    pub fn give_later(&mut self, host: usize, input: Input) {
        if let Some(node) = &mut self.sim.machines[host].host {
            node.inbox.push_back(input);
        }
    }

    /// Sends a request to the leader. Its answer is among the [outputs](Self::take_outputs).
    pub fn ask(&mut self, request: Request) -> RequestId {
        self.ask_at(self.leader().unwrap_or(0), request)
    }

    /// Sends a request to the node of a machine.
    pub fn ask_at(&mut self, host: usize, request: Request) -> RequestId {
        self.sim.serial += 1;
        let id = RequestId(FIRST_REQUEST + self.sim.serial);
        self.give(host, Input::Request { id, request });
        id
    }

    /// Returns the outputs since the last call that the caller carries out: those about processes,
    /// the execution history, notifications and requests, and the events.
    pub fn take_outputs(&mut self) -> Vec<(usize, Output)> {
        self.sim.diverted.as_mut().map(std::mem::take).unwrap_or_default()
    }

    /// Returns the events for the timeline since the last call.
    pub fn take_moments(&mut self) -> impl Iterator<Item = Moment> {
        self.sim.story.moments.drain(..)
    }
}

/// Returns whether an event is a part of work in progress, and not a timer.
fn is_work(event: &Event, is_near: bool) -> bool {
    matches!(event, Event::Turn { .. } | Event::Packet { .. } | Event::Synced { .. })
        || (is_near && matches!(event, Event::Wake { .. }))
}

impl Sim {
    /// In a rehearsal, keeps an output that the rehearsal carries out itself. Returns any other.
    pub(super) fn divert(&mut self, host: usize, output: Output) -> Option<Output> {
        let Some(diverted) = &mut self.diverted else { return Some(output) };
        match &output {
            Output::Reply { id, .. } if id.0 >= FIRST_REQUEST => {}
            Output::History { .. }
            | Output::ReadHistory { .. }
            | Output::ReadOutput { .. }
            | Output::Tell(_)
            | Output::Event(_)
            | Output::Launch(_)
            | Output::Kill { .. }
            | Output::TakeOver(_)
            | Output::Release(_)
            | Output::Renew(..)
            | Output::GiveUp(..)
            | Output::Keys(_)
            | Output::Repair(_)
            | Output::EndLeftover(_) => {}
            Output::Halt { reason } => {
                diverted.push((host, Output::Halt { reason: reason.clone() }));
                return Some(output);
            }
            Output::Dial { .. }
            | Output::Send { .. }
            | Output::Close { .. }
            | Output::Datagram { .. }
            | Output::Resolve { .. }
            | Output::Persist { .. }
            | Output::Snapshot { .. }
            | Output::Work(_)
            | Output::Reply { .. }
            | Output::Stopped
            | Output::Restart
            | Output::Rehome { .. }
            | Output::Reincarnate { .. } => return Some(output),
        }
        diverted.push((host, output));
        None
    }
}
