//! One boot of a node on its machine: [`RunningNode`].

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::time::Duration;

use cronclave_core::codec::snapshot::SnapshotFile;
use cronclave_core::consensus::{Role, SnapshotTask, Status, TaskId};
use cronclave_core::driver::{Turn, World, turn};
use cronclave_core::id::{ClusterId, LogIndex, NodeId, RequestId, Term};
use cronclave_core::node::Node;
use cronclave_core::node::io::{Event as NodeEvent, Identity, Input, Output};

use cronclave_core::planted::stress::take_spent;

use cronclave_core::time::{Mono, Now};
use cronclave_disk::{DataDir, SnapshotFiles, Started};

use super::history_thread::{Archive, Task};
use super::log_writer::Writer;
use super::machine::host_name;
use super::network::Kind;
use super::sessions::{GOSSIP_PORT, Links, Packet};
use super::{Event, NewIdentity, Sim};
use crate::check::cluster::time_bounds::promptness;
pub(super) use crate::check::cluster::view::LINKS_EVERY;
use crate::check::cluster::{copies, leases, node_checks, repairs};
use crate::check::coverage::Situation;
use crate::check::exemptions::Exemption;
use crate::check::observations::{Answer, Observation, OpId};
use crate::plan::Range;
use crate::story::What;
use crate::words;

/// Duration of a name lookup.
const RESOLVE: Range = Range::micros(1_000, 5_000);

/// The state of a server is compared with the log after this many entries, and at the end of a run.
const COMPARED_EVERY: u64 = 128;

/// Delay before a node starts on an empty disk.
const NEW_IDENTITY_AFTER: Duration = Duration::from_millis(200);

/// One boot of a node.
pub(crate) struct RunningNode {
    pub(super) id: NodeId,
    /// `None` only while the node runs a turn.
    pub(super) node: Option<Box<Node>>,
    pub(super) inbox: VecDeque<Input>,
    pub(super) links: Links,
    pub(super) data: DataDir,
    pub(super) snapshots: SnapshotFiles,
    /// Work on snapshots that waits for a disk that hangs.
    pub(super) waiting: Vec<Event>,
    pub(super) writer: Writer,
    pub(super) archive: Archive,
    pub(super) tasks: VecDeque<(TaskId, SnapshotTask)>,
    pub(super) is_installing: bool,
    /// Whether the node has reported a change of the voters in this turn.
    pub(super) has_new_voters: bool,
    /// Whether a part of a snapshot has arrived that is not installed yet.
    pub(super) is_receiving: bool,
    /// The position of the last part of a snapshot that has arrived.
    pub(super) received: u64,
    pub(super) newest_snapshot: Option<LogIndex>,
    /// Snapshots that another server is reading.
    pub(super) sending: BTreeSet<SnapshotFile>,
    pub(super) open: BTreeMap<RequestId, OpId>,
    request_last: u64,
    /// The node's next deadline, by the true time.
    deadline: Option<Mono>,
    /// The earliest scheduled wake-up.
    armed: Option<Mono>,
    /// The end of the node's last turn.
    pub(super) busy_until: Mono,
    /// Whether a turn is scheduled.
    has_turn: bool,
    shown: Shown,
    /// What happens after the node has stopped, if it was asked to stop.
    pub(super) stops: Option<AfterStop>,
    is_over: bool,
}

/// What happens after a requested stop.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum AfterStop {
    StayDown,
    Restart,
}

/// What the checkers have seen of a server.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
struct Shown {
    role: Option<Role>,
    term: Term,
    leader: Option<NodeId>,
    last: Option<LogIndex>,
    committed: Option<LogIndex>,
    applied: Option<LogIndex>,
}

impl Shown {
    fn of(status: &Status) -> Self {
        Self {
            role: Some(status.role),
            term: status.term,
            leader: status.leader,
            last: status.last,
            committed: status.committed,
            applied: status.applied,
        }
    }
}

impl RunningNode {
    /// Creates the id of a request.
    pub(super) fn open(&mut self, op: OpId) -> RequestId {
        self.request_last += 1;
        let id = RequestId(self.request_last);
        self.open.insert(id, op);
        id
    }

    fn node(&self) -> &Node {
        self.node.as_deref().expect("a node is there except during its turn")
    }

    /// Returns whether the node is not in the middle of a turn.
    pub(super) fn is_at_rest(&self) -> bool {
        self.node.is_some()
    }

    /// Returns the Raft status of the node.
    pub(crate) fn status(&self) -> &Status {
        self.node().raft()
    }

    /// Returns the node.
    pub(crate) fn view(&self) -> &Node {
        self.node()
    }
}

impl RunningNode {
    pub(super) fn new(
        node: Node,
        started: Started,
        archive: Archive,
        now: Mono,
        write_last: u64,
    ) -> Self {
        let Started { data, log, recovered, .. } = started;
        Self {
            id: node.id(),
            node: Some(Box::new(node)),
            inbox: VecDeque::new(),
            links: Links::default(),
            snapshots: data.snapshots(),
            data,
            waiting: Vec::new(),
            writer: Writer::new(log, (now, write_last)),
            archive,
            tasks: VecDeque::new(),
            is_installing: false,
            has_new_voters: false,
            is_receiving: false,
            received: 0,
            newest_snapshot: recovered.snapshot.map(|it| it.index()),
            sending: BTreeSet::new(),
            open: BTreeMap::new(),
            request_last: 0,
            deadline: None,
            armed: None,
            busy_until: now,
            has_turn: false,
            shown: Shown::default(),
            stops: None,
            is_over: false,
        }
    }
}

impl Sim {
    /// Takes a node down. Its clients learn that they get no answer.
    pub(super) fn bury(&mut self, host: usize, why: &str) {
        let machine = &mut self.machines[host];
        machine.is_paused = false;
        machine.life += 1;
        let Some(dead) = machine.host.take() else { return };
        // The store writes when it is dropped, which a process that dies does not.
        machine.fs.end_process();
        machine.apply_changes();
        self.cluster_checkers().voter_changes.on_down(host);
        self.todo.control.push(super::Control::Down(host));
        self.trace_event(host, || What::Down { why: why.to_owned() });
        self.note_broken_off(&dead);
        self.see_fall(host, dead.shown.role == Some(Role::Leader));
        for op in dead.open.into_values() {
            self.answered(op, &Answer::Lost);
        }
    }

    /// Gives the node an input, and schedules a turn.
    pub(super) fn give(&mut self, host: usize, input: Input) {
        if let Some(host) = &mut self.machines[host].host {
            host.inbox.push_back(input);
        }
        self.turn_soon(host);
    }

    pub(super) fn give_all(&mut self, host: usize, inputs: Vec<Input>) {
        if inputs.is_empty() {
            return;
        }
        if let Some(host) = &mut self.machines[host].host {
            host.inbox.extend(inputs);
        }
        self.turn_soon(host);
    }

    /// Schedules a turn for when the node has finished its last one.
    pub(super) fn turn_soon(&mut self, index: usize) {
        let (now, machine) = (self.now, &mut self.machines[index]);
        let (life, is_paused) = (machine.life, machine.is_paused);
        let Some(host) = &mut machine.host else { return };
        if is_paused || host.has_turn || host.node.is_none() {
            return;
        }
        host.has_turn = true;
        let at = host.busy_until.max(now);
        self.at(at, Event::Turn { host: index, life });
    }

    pub(super) fn on_turn(&mut self, index: usize) {
        if let Some(host) = &mut self.machines[index].host {
            host.has_turn = false;
        }
        if !self.machines[index].is_paused {
            self.turn(index);
        }
    }

    /// A scheduled wake-up has come.
    pub(super) fn on_wake(&mut self, index: usize, at: Mono) {
        let now = self.now;
        let Some(host) = &mut self.machines[index].host else { return };
        if host.armed == Some(at) {
            host.armed = None;
        }
        match host.deadline {
            Some(deadline) if deadline <= now => self.turn_soon(index),
            Some(_) => self.arm(index),
            None => {}
        }
    }

    /// Schedules a wake-up for the node's deadline. If one is scheduled before that, it stays and
    /// schedules the next.
    fn arm(&mut self, index: usize) {
        let machine = &mut self.machines[index];
        let life = machine.life;
        let Some(host) = &mut machine.host else { return };
        let Some(deadline) = host.deadline else { return };
        if host.armed.is_none_or(|armed| armed > deadline) {
            host.armed = Some(deadline);
            self.at(deadline, Event::Wake { host: index, life, at: deadline });
        }
    }

    /// Runs one turn of the production loop. Its outputs are carried out while it runs: see
    /// [`Port`].
    pub(super) fn turn(&mut self, index: usize) {
        let Some(host) = &mut self.machines[index].host else { return };
        // Taken out, because each of its outputs changes the cluster that holds it.
        let Some(mut node) = host.node.take() else { return };
        self.totals.turns += 1;
        let mut port = Port { sim: self, index, acted: false, has_ended: false, work: 0 };
        // The checkers apply entries too.
        take_spent();
        let next = turn(&mut node, &mut port);
        let (acted, work) = (port.acted, port.work + take_spent());
        let work = work as u64 * u64::from(self.options.work);
        let works = self.draws.turn.span(self.options.turn) + Duration::from_micros(work);
        let now = self.now;
        let machine = &mut self.machines[index];
        let clock = &machine.clock;
        let Some(host) = &mut machine.host else { return };
        host.node = Some(node);
        // The turn has taken no simulated time. Its duration delays the next one instead.
        host.busy_until = now + works;
        let mut is_idle = false;
        let again = match next {
            Turn::Again => true,
            Turn::Wait(deadline) => {
                let at = deadline.map(|(at, _)| clock.when(at).max(now));
                is_idle = !acted && at.is_some_and(|at| at <= now);
                // A deadline that has passed is handled a moment later, as a real timer would.
                host.deadline = at.map(|at| if at <= now { now + MOMENT } else { at });
                !host.inbox.is_empty()
            }
        };
        let (is_over, stops) = (host.is_over, host.stops);
        if self.cluster_checkers().busy_loops.on_turn(index, is_idle) {
            self.spinning(index, next);
        }
        // After the turn, so that all its frames for one session share a packet.
        self.send_all(index);
        self.trace_voters(index);
        self.show_status(index);
        self.show_applied(index);
        self.offer_applied(index);
        self.check(|_, view, sink| repairs::check_false_alarms(view, sink, index));
        // After the status, because a reply is judged by the commits of its turn.
        self.check_members(index);
        self.spring_ambush(index);
        if is_over {
            self.exit(index, "it has stopped");
            if stops == Some(AfterStop::Restart) {
                self.boot(index);
            }
            return;
        }
        if again {
            self.turn_soon(index);
        }
        self.arm(index);
    }

    fn spinning(&mut self, index: usize, next: Turn) {
        let deadline = match next {
            Turn::Wait(Some((_, timer))) => format!("{timer:?}"),
            Turn::Wait(None) | Turn::Again => "none".to_owned(),
        };
        let text =
            format!("n{} uses a core for nothing: its deadline {deadline} has passed", index + 1);
        self.violated("spins", &text);
    }

    /// The clocks of a machine were set, so its next deadline comes at another true time.
    pub(super) fn clock_was_set(&mut self, index: usize) {
        self.turn_soon(index);
    }

    /// Has the invariants of a server's state checked.
    pub(super) fn check_state(&mut self, index: usize) {
        let node = self.machines[index].host.as_ref().and_then(|host| host.node.as_deref());
        if self.is_watched
            && let Some(state) = node.and_then(Node::state)
        {
            self.checkers.on_snapshot_state(index, &state);
        }
    }

    fn show_status(&mut self, index: usize) {
        let Some(host) = &mut self.machines[index].host else { return };
        let Some(node) = host.node.as_deref() else { return };
        let shown = Shown::of(node.raft());
        if shown == host.shown {
            return;
        }
        let before = std::mem::replace(&mut host.shown, shown);
        let (id, is_over) = (host.id, host.is_over);
        let level = node.level().unwrap_or_default();
        if !is_over
            && !self.check(|_, view, sink| node_checks::check_own_level(view, sink, index, level))
        {
            return;
        }
        self.check_level(index, level);
        if shown.role == Some(Role::Leader) && before.role != shown.role {
            self.check(|it, view, sink| it.failover.on_elected(view, sink));
        }
        let Some(host) = &mut self.machines[index].host else { return };
        // Taken out, so that the checkers can borrow it.
        let node = host.node.take().expect("a node is there except during its turn");
        let committed_term = match before.committed == shown.committed {
            true => None,
            false => node.committed_term(),
        };
        self.see(&Observation::Status { host: index, id, status: node.raft(), committed_term });
        let stretch = |shown: &Shown| shown.applied.map(|applied| applied.0 / COMPARED_EVERY);
        if self.is_watched
            && stretch(&before) != stretch(&shown)
            && let Some(state) = node.state()
        {
            self.checkers.on_state(index, &state);
            self.trace_state(index, &state);
        }
        if let Some(host) = &mut self.machines[index].host {
            host.node = Some(node);
        }
        // The node has restored a snapshot, from its disk or from the leader.
        let snapshot = self.machines[index].host.as_ref().and_then(|it| it.newest_snapshot);
        if before.applied < snapshot && snapshot <= shown.applied {
            self.check_state(index);
        }
        let is_news = self.options.is_server(index)
            && (before.role, before.term, before.leader) != (shown.role, shown.term, shown.leader);
        if is_news || (self.options.is_server(index) && before.applied != shown.applied) {
            let leader = shown.leader.and_then(|id| self.host_with_id(id));
            self.trace_event(index, || What::Stands {
                is_news,
                role: shown.role.unwrap_or_default(),
                term: shown.term,
                leader,
                last: shown.last,
                committed: shown.committed,
                applied: shown.applied,
            });
        }
    }

    /// openraft publishes no status while it waits for the sync of a vote. A leader can have
    /// committed and applied entries just before, and acts on them.
    fn show_applied(&mut self, index: usize) {
        let machine = &self.machines[index];
        let Some(node) = machine.host.as_ref().and_then(|host| host.node.as_deref()) else {
            return;
        };
        let status = node.raft();
        let may_lag = status.role == Role::Leader && status.unsynced_since.is_some();
        if !may_lag || !self.is_watched || machine.is_copy() {
            return;
        }
        let applied = node.state().and_then(|state| state.applied());
        if applied > status.committed {
            self.checkers.on_applied((self.since_begin(), self.wall()), index, applied);
        }
    }

    /// Returns the machine on which a node with this id runs or ran last.
    pub(super) fn host_with_id(&self, id: NodeId) -> Option<usize> {
        self.machines.iter().position(|machine| machine.config.id() == id)
    }

    pub(super) fn send_all(&mut self, index: usize) {
        self.queue_frames(index);
        let now = self.now;
        let Some(host) = &mut self.machines[index].host else { return };
        for (to, packet) in host.links.flush(now) {
            self.check_packet(index, to, &packet);
            self.offer_packet(index, &packet);
            self.send(index, to, packet);
        }
    }

    pub(super) fn send(&mut self, from: usize, to: usize, packet: Packet) {
        let (to, packet) = self.tunnels.route(from, to, packet);
        self.totals.packets += 1;
        self.traffic[from] += packet.payload_len() as u64;
        self.todo.sent.push(super::Sent { from, to, packet });
    }

    pub(super) fn on_packet(&mut self, from: usize, to: usize, packet: Packet) {
        let now = self.now;
        if self.machines[to].suspended.is_some() {
            return;
        }
        self.traffic[to] += packet.payload_len() as u64;
        let Some((from, packet)) = self.relay(from, to, packet) else { return };
        let Some(host) = &mut self.machines[to].host else {
            // The machine answers for a process that has ended: nobody listens there.
            if let Packet::Data { conn, .. } | Packet::Open { conn } = packet
                && !self.machines[to].is_off
            {
                self.send(to, from, Packet::Reset { conn });
            }
            return;
        };
        let conn = packet.conn();
        let mut inputs = host.links.on_packet(now, from, packet);
        for input in &mut inputs {
            if let Input::Datagram { from: addr, .. } | Input::Connected { remote: addr, .. } =
                input
            {
                addr.set_ip(self.actual_ip(from));
            }
            if let Input::Connected { identity, .. } = input {
                // Every node has a certificate.
                let peer = &self.machines[from];
                let (name, is_server) = (peer.config.name.clone(), peer.config.is_server());
                let issued = (!is_server).then_some(peer.certified);
                *identity = Some(Identity { name, is_server, issued, team: None });
            }
        }
        self.recall_inputs(to, &inputs);
        self.check(|it, view, _| it.wasted_traffic.note_rejections(view, to, conn, &inputs));
        self.give_all(to, inputs);
        self.send_all(to);
    }

    pub(super) fn on_links(&mut self, index: usize) {
        let (now, machine) = (self.now, &mut self.machines[index]);
        let (life, is_paused) = (machine.life, machine.is_paused);
        let Some(host) = &mut machine.host else { return };
        if !is_paused {
            let inputs = host.links.on_tick(now);
            self.maintain_files(index);
            self.give_all(index, inputs);
            self.send_all(index);
        }
        self.check_resumption();
        self.after(LINKS_EVERY, Event::Links { host: index, life });
    }

    /// Names are `n1:8946` and so on, or addresses.
    pub(super) fn on_resolved(&mut self, host: usize, name: String) {
        let number = name.strip_prefix('n').and_then(|rest| rest.split(':').next());
        let named = number.and_then(|number| number.parse::<usize>().ok()?.checked_sub(1));
        let named = named
            .filter(|index| *index < self.machines.len())
            .map(|index| (self.published_ip(index), GOSSIP_PORT).into());
        let result = name
            .parse()
            .ok()
            .or(named)
            .map(|addr| vec![addr])
            .ok_or_else(|| "no such host".to_owned());
        self.give(host, Input::Resolved { name, result });
    }

    /// A node reports an event for operators.
    fn hear(&mut self, index: usize, event: &NodeEvent) {
        self.see(&Observation::Event { host: index, event });
        let begun = self.options.level;
        if matches!(event, NodeEvent::LevelRaised { level, .. } if level.0 > begun) {
            self.checkers.note(Situation::LevelRaised);
        }
        self.note_reported(index, event);
        if let NodeEvent::RunEnded(execution) = event {
            self.check(|_, view, sink| leases::check_choice_of_node(view, sink, execution));
        }
        if let (NodeEvent::VotersChanged { .. }, Some(node)) =
            (event, &mut self.machines[index].host)
        {
            node.has_new_voters = true;
        } else if let NodeEvent::JobStored(job) = event {
            self.trace_event(index, || What::Event(format!("{event}: {}", words::job(&job.spec))));
        } else {
            self.trace_event(index, || What::Event(event.to_string()));
        }
    }

    fn perform(&mut self, index: usize, output: Output) {
        let Some(output) = self.divert(index, output) else { return };
        let life = self.machines[index].life;
        match output {
            Output::Dial { dial, addr } => self.dial(index, dial, &addr),
            Output::Send { session, lane, payload } => {
                self.see_frame(index, &payload);
                let payload = self.layer.frame(payload);
                if let Some(host) = &mut self.machines[index].host {
                    host.links.send(session, lane, payload);
                }
            }
            Output::Close { session } => {
                if let Some(host) = &mut self.machines[index].host {
                    host.links.close(session);
                }
            }
            Output::Datagram { to, payload } => {
                if let Some(to) = self.host_at(to) {
                    self.send(index, to, Packet::Datagram { payload });
                }
            }
            Output::Resolve { name } => {
                let takes = self.draws.boot.span(RESOLVE);
                self.after(takes, Event::Resolved { host: index, life, name });
            }
            Output::Persist { write, records } => self.persist(index, write, records),
            Output::Snapshot { id, task } => self.push_task(index, id, task),
            Output::History { upto, changes } => {
                let changes = self.layer.changes(changes);
                self.push_archive(index, Task::Apply { upto, changes });
            }
            Output::ReadHistory { id, query } => self.push_archive(index, Task::Read { id, query }),
            Output::Launch(spec) => {
                (0..self.layer.starts()).for_each(|_| self.launch(index, &spec));
            }
            Output::EndLeftover(id) => self.end_leftover(index, id),
            Output::TakeOver(id) => self.take_over(index, id),
            Output::Work(work) => self.begin_work(index, work),
            Output::Keys(task) => self.queue_key_task(index, task),
            Output::Release(id) => drop(self.machines[index].kept.remove(&id)),
            Output::Renew(id, request) => self.renew_lease(index, id, request),
            Output::GiveUp(id, reason) => self.give_up_process(index, id, reason),
            Output::Kill { execution, reason } => self.kill_process(index, execution, reason),
            Output::ReadOutput { reader, question } => self.read_output(index, reader, question),
            Output::Tell(outgoing) => self.deliver_notification((index, life), &outgoing),
            Output::Reply { id, reply } => {
                let host = self.machines[index].host.as_mut();
                if let Some(op) = host.and_then(|host| host.open.remove(&id)) {
                    self.answered(op, &Answer::Reply(reply));
                }
            }
            Output::Event(event) => self.hear(index, &event),
            Output::Stopped => self.on_stopped(index),
            Output::Reincarnate { reason, cluster, join } => {
                self.reincarnate(index, &reason, cluster, join);
            }
            Output::Repair(task) => self.push_archive(index, Task::Repair(task)),
            Output::Restart => {
                self.end(index);
                if let Some(host) = &mut self.machines[index].host {
                    host.stops.get_or_insert(AfterStop::Restart);
                }
            }
            Output::Rehome { cluster, .. } => self.rehome(index, cluster),
            Output::Halt { reason } => self.halt(index, &reason),
        }
    }

    fn on_stopped(&mut self, index: usize) {
        self.check(|it, view, sink| {
            promptness::check_leaver(view, sink, index);
            it.member_requests.check_end(view, sink, index, false);
        });
        self.end(index);
    }

    fn reincarnate(&mut self, index: usize, reason: &str, cluster: ClusterId, join: Vec<String>) {
        self.check(|it, view, sink| {
            copies::check_data_kept(view, sink, index, reason);
            it.member_requests.check_end(view, sink, index, true);
        });
        self.end(index);
        self.trace_event(index, || {
            What::Event(format!("it starts again with an empty disk: {reason}"))
        });
        let incarnation = self.draws.boot.any();
        let life = Box::new(NewIdentity { incarnation, cluster, join });
        self.after(NEW_IDENTITY_AFTER, Event::NewIdentity { host: index, life });
    }

    fn rehome(&mut self, index: usize, cluster: ClusterId) {
        if !self.is_in_disaster() {
            return self.halt(index, "it left a cluster that nobody recovered");
        }
        self.end(index);
        self.after(
            NEW_IDENTITY_AFTER,
            Event::Disaster(super::disaster::Stage::Move(index, cluster)),
        );
    }

    fn halt(&mut self, index: usize, reason: &str) {
        let level = self.view().highest_level();
        let machine = &mut self.machines[index];
        let has_failed = machine.sync_failed == Some(machine.boots);
        let is_too_old = machine.level < level;
        let cannot_apply = reason.starts_with("when Write Apply") && reason.contains("/log/");
        if Exemption::HaltOnLostEntry.allows(machine.harm.is_promised && cannot_apply) {
            machine.disk_faults.is_corrupt = true;
            // So few servers need a recovery now, and the run has no final state to check.
            if self.options.servers < 3 {
                (self.is_over, self.is_watched) = (true, false);
            }
        }
        let is_excused = Exemption::HaltOfOldVersion.allows(is_too_old)
            || Exemption::HaltOnBadDisk.allows(has_failed || machine.disk_faults.is_corrupt);
        machine.was_too_old = is_too_old.then_some(machine.boots);
        self.see(&Observation::Halted { host: index, reason, is_excused });
        self.trace_event(index, || What::Event(format!("it halts: {reason}")));
        self.end(index);
    }

    fn dial(&mut self, index: usize, dial: cronclave_core::node::io::DialId, addr: &str) {
        let now = self.now;
        let peer = addr.parse().ok().and_then(|addr| self.host_at(addr));
        self.serial += 1;
        let conn = self.serial;
        let peer = match self.options.dials_out(index) {
            true => self.dial_out(index, conn, addr, peer),
            false => peer,
        };
        let Some(host) = &mut self.machines[index].host else { return };
        match peer {
            Some(peer) => host.links.dial(now, dial, peer, conn),
            None => {
                let reason = "no such address".to_owned();
                host.inbox.push_back(Input::ConnectFailed { dial, reason });
            }
        }
    }

    fn end(&mut self, index: usize) {
        if let Some(host) = &mut self.machines[index].host {
            host.is_over = true;
        }
    }
}

/// Delay after which a deadline that has already passed is handled.
const MOMENT: Duration = Duration::from_micros(100);

impl Packet {
    /// Returns the kind of traffic that the packet belongs to.
    pub(crate) fn kind(&self) -> Kind {
        match self {
            Self::Datagram { .. } => Kind::Datagram,
            Self::Open { .. } | Self::Data { .. } | Self::Reset { .. } | Self::Relayed { .. } => {
                Kind::Stream
            }
        }
    }
}

/// The production loop's view of one node during a turn.
struct Port<'a> {
    sim: &'a mut Sim,
    index: usize,
    /// Whether there was an input or an output.
    acted: bool,
    /// Whether the node has said that it ends.
    has_ended: bool,
    /// The work of the node up to its last output, without that of the checkers.
    work: usize,
}

impl World for Port<'_> {
    fn now(&mut self) -> Now {
        self.sim.machines[self.index].clock.now(self.sim.now)
    }

    fn next_input(&mut self) -> Option<Input> {
        let input = self.sim.machines[self.index].host.as_mut()?.inbox.pop_front()?;
        self.acted = true;
        Some(input)
    }

    fn perform(&mut self, output: Output) {
        self.acted = true;
        self.sim.trace_output(self.index, &output);
        // The real driver would carry it out, such as the launch of a process that nothing ends.
        if self.has_ended {
            let text = format!("{} acts after it has ended: {output:?}", host_name(self.index));
            self.sim.violated("halts", &text);
        }
        self.has_ended |= matches!(
            output,
            Output::Stopped
                | Output::Restart
                | Output::Rehome { .. }
                | Output::Reincarnate { .. }
                | Output::Halt { .. }
        );
        self.work += take_spent();
        self.sim.perform(self.index, output);
        take_spent();
    }
}
