//! Carries out the steps of a plan.

use std::time::Duration;

use cronclave_core::codec::record::Recovered;
use cronclave_core::consensus::Role;
use cronclave_core::node::io::Input;
use cronclave_core::node::request::Request;

use super::clients::Requester;
use super::machine::kept;
use super::running_node::AfterStop;
use super::{Control, Event, NewIdentity, Sim};
use crate::check::coverage::Situation;
use crate::check::observations::{Loss, Observation};
use crate::plan::{Action, Clock, Disk, During, Keep, Part, Target, Way};
use crate::story::What;

/// How long a node that is asked to stop waits for its processes.
const DRAIN: Duration = Duration::from_secs(1);

/// A server reports once a second how far its log goes.
const UNREPORTED_MAX: Duration = Duration::from_secs(1);

/// With `live-restore`, this many of a million stops leave their processes to the next start.
const LIVE_STOPS: u32 = 750_000;

impl Sim {
    /// Steps with the same time are carried out in the order of the plan, in whatever order a world
    /// delivers them.
    pub(super) fn on_step(&mut self, number: usize) {
        while self.steps_done <= number {
            self.steps_done += 1;
            self.carry_out(&self.steps[self.steps_done - 1].action.clone());
        }
    }

    /// Carries out an action, and shows it to the checkers and in the log.
    pub(super) fn carry_out(&mut self, action: &Action) {
        if self.layer.spares_faults() && action.is_fault() {
            return;
        }
        let targets = action.targets();
        let first = targets.first().map(|&target| self.target(target));
        self.trace_fault(first, action);
        if action.befalls_machines() {
            self.something_befalls();
        }
        self.note_step(action);
        self.workload.usage.on_step(action);
        self.act(action);
        self.transmit();
        self.note_action(action);
    }

    /// Returns the machine that a target names.
    pub(super) fn target(&self, target: Target) -> usize {
        match target {
            Target::Host(host) => host,
            Target::After(place) => (self.mark.leader.unwrap_or(0) + place) % self.options.servers,
        }
    }

    fn hosts(&self, targets: &[Target]) -> Vec<usize> {
        targets.iter().map(|&target| self.target(target)).collect()
    }

    pub(super) fn act(&mut self, action: &Action) {
        match action {
            Action::Mark => self.mark(),
            Action::Crash(target, keep) => self.crash(self.target(*target), *keep),
            Action::Ambush(during, keep) => self.ambush = Some((*during, *keep)),
            Action::Aim(aim) => self.aims.add(*aim, self.now),
            Action::NoAmbush => self.disarm(),
            Action::Kill(target) => self.exit(self.target(*target), "it is killed"),
            Action::KillAndReset(target) => self.kill_and_reset(self.target(*target)),
            Action::Copy(from, to) => self.start_copy(self.target(*from), self.target(*to)),
            Action::Expel(target) => self.expel(self.target(*target)),
            Action::Admin(count) => self.write_rounds(super::workload::ADMIN, *count),
            Action::Apply(rollout) => self.roll_out(*rollout),
            Action::Stop(target) => self.stop(self.target(*target)),
            Action::Restart(target) => self.boot(self.target(*target)),
            Action::Config(target, setting) => {
                let host = self.target(*target);
                self.machines[host].configure(*setting);
            }
            Action::Lose(target, files) => self.lose_files(self.target(*target), *files),
            Action::LoseSpare => self.lose_spare(),
            Action::Move(target) => self.move_machine(self.target(*target)),
            Action::Publish(target) => self.publish(self.target(*target)),
            Action::Wipe(target) => self.wipe(self.target(*target)),
            Action::Image(target) => {
                let host = self.target(*target);
                self.machines[host].take_image(self.now);
            }
            Action::SetBack(target) => self.set_back(self.target(*target)),
            Action::Detach(target) => self.detach(self.target(*target)),
            Action::Attach(target) => self.attach(self.target(*target)),
            Action::Rot(target, place) => self.rot(self.target(*target), *place),
            Action::Damage(target, part, flaw) => self.damage(self.target(*target), *part, *flaw),
            Action::Disk(target, disk) => self.set_disk_fault(self.target(*target), *disk),
            Action::Cut(from, to) => self.cut(self.target(*from), self.target(*to)),
            Action::Mend(from, to) => self.mend(self.target(*from), self.target(*to)),
            Action::Partition(blocks) => self.partition(blocks),
            Action::Isolate(target, way) => self.isolate(self.target(*target), *way),
            Action::Rejoin(target) => self.rejoin(self.target(*target)),
            Action::Lag(from, to, by) => {
                self.net.set_lag(self.target(*from), self.target(*to), *by)
            }
            Action::Narrow(target, rate) => self.net.narrow(self.target(*target), *rate),
            Action::NarrowLink(from, to, rate) => {
                self.net.narrow_link(self.target(*from), self.target(*to), *rate);
            }
            Action::Hang(from, to) => self.hang(self.target(*from), self.target(*to)),
            Action::Break(a, b) => self.break_sessions(self.target(*a), self.target(*b)),
            Action::Loss(ppm) => self.net.set_loss(*ppm),
            Action::Rest(rest) => self.rest(*rest),
            Action::Output(len) => self.output_len = *len as usize,
            Action::Tick(secs) => self.set_tick(*secs),
            Action::Burst(target, count) => self.burst(self.target(*target), *count),
            Action::Ask(via, text) => self.ask_for(self.target(*via), text),
            Action::Pause(target) => self.pause(self.target(*target)),
            Action::Suspend(target) => self.suspend(self.target(*target)),
            Action::Resume(target) => self.resume(self.target(*target)),
            Action::Clock(target, clock) => self.set_clock(self.target(*target), *clock),
            Action::Leave(target) => self.leave(self.target(*target)),
            Action::Remove(target) => self.remove(self.target(*target), false),
            Action::ForceRemove(target) => self.remove(self.target(*target), true),
            Action::Lead(target) => self.lead(Some(self.target(*target))),
            Action::LeadAny => self.lead(None),
            Action::Heal(targets) => self.heal(&self.hosts(targets)),
            Action::HealAll => {
                self.net.set_loss(self.options.loss);
                self.heal(&Vec::from_iter(0..self.machines.len()));
            }
            Action::Expect(expect) => self.expect(expect),
        }
    }

    fn ask_for(&mut self, via: usize, text: &str) {
        self.ask(Requester::Nobody, via, |sim, op| {
            let write = crate::requests::write(text, op.0, &sim.newest_state().unwrap_or_default());
            Request::Write(write.expect("a plan is checked when it is read"))
        });
    }

    fn stop(&mut self, host: usize) {
        self.note_stop(host, DRAIN);
        if let Some(host) = &mut self.machines[host].host {
            host.stops = Some(AfterStop::StayDown);
        }
        let is_live = self.options.live_restore && self.draws.boot.chance(LIVE_STOPS);
        self.give(host, if is_live { Input::Detach } else { Input::Shutdown { drain: DRAIN } });
    }

    /// Kills a node. The operating system closes its connections.
    pub(super) fn kill_and_reset(&mut self, host: usize) {
        let Some(node) = &self.machines[host].host else { return };
        let (resets, voters) = (node.links.resets(), self.healthy_voters(host));
        self.exit(host, "it is killed");
        let mut way = Duration::from_micros(self.options.latency.to);
        for (to, packet) in resets {
            let (to, packet) = self.tunnels.route(host, to, packet);
            if let Some(by) = self.net.fate(host, to, &packet).first {
                way = way.max(by);
                self.after(by, Event::Packet { from: host, to, packet });
            }
        }
        self.await_election(voters, way);
    }

    /// The power of a machine fails.
    pub(super) fn crash(&mut self, host: usize, keep: Keep) {
        let had = self.machines[host].host.as_ref().and_then(|node| node.status().last);
        let machine = &mut self.machines[host];
        if let (Some(node), Some((_, image))) = (&machine.host, &machine.image) {
            machine.harm.may_lack_last_second =
                keep != Keep::All && image.write_last >= node.writer.maintained.1;
        }
        self.bury(host, "its power fails");
        self.lose_power(host, keep);
        let recovered = self.machines[host].read_disk();
        self.trace_loss(host, had, recovered.as_ref());
        self.show_disk(host, recovered.as_ref(), Loss::Unsynced);
    }

    /// Crashes the server on `host` soon if it is in the state that an `ambush` waits for.
    pub(super) fn spring_ambush(&mut self, host: usize) {
        if let Some((during, _)) = self.ambush
            && self.is_during(host, during)
        {
            // A new leader lives until the others have heard of it and got its first answers.
            let ways = if during == During::Lead { 3 } else { 0 };
            let by = Duration::from_micros(self.options.latency.to * ways);
            let life = self.machines[host].life;
            self.after(by, Event::Ambush { host, life });
        }
    }

    fn is_during(&self, host: usize, during: During) -> bool {
        let Some(node) = &self.machines[host].host else { return false };
        let status = node.status();
        match during {
            During::Write => status.role == Role::Leader && node.writer.is_writing(),
            During::Joint => status.role == Role::Leader && status.is_joint,
            During::Truncate => node.writer.has_cut(),
            During::Send => !node.sending.is_empty(),
            During::Receive => node.is_receiving,
            During::Lead => status.role == Role::Leader && status.leader == Some(node.id),
        }
    }

    /// Crashes the server, unless it has left that state by now. Then the plan waits for the next
    /// one.
    pub(super) fn on_ambush(&mut self, host: usize) {
        let Some((during, keep)) = self.ambush else { return };
        if !self.is_during(host, during) {
            return;
        }
        self.ambush = None;
        let action = Action::Crash(Target::Host(host), keep);
        self.trace_fault(Some(host), &action);
        self.note_step(&action);
        if during == During::Lead {
            self.kill_and_reset(host);
        }
        self.act(&action);
        self.facts.on_fault(self.now);
    }

    /// Without power, nothing runs on a machine, and it does not answer.
    fn turn_off(&mut self, host: usize) {
        self.machines[host].is_off = true;
        self.end_processes(host);
    }

    fn lose_power(&mut self, host: usize, keep: Keep) {
        self.turn_off(host);
        let machine = &mut self.machines[host];
        machine.fs.lose_power(&mut |unsynced| kept(keep, &mut self.draws.crash, unsynced));
        if machine.sync_failed.take().is_some_and(|boots| boots < machine.boots) {
            self.checkers.note(Situation::PowerCutAfterFailedSync);
        }
        if self.layer.loses_snapshots() {
            machine.files_of(Part::Snapshot).iter().for_each(|it| drop(it.remove_file()));
        }
    }

    /// Crashes the machines whose power has failed in the middle of a piece of work.
    pub(super) fn crash_unpowered(&mut self) {
        for host in 0..self.machines.len() {
            if self.machines[host].disk_faults.loses_power && self.machines[host].fs.is_off() {
                self.machines[host].disk_faults.loses_power = false;
                self.carry_out(&Action::Crash(Target::Host(host), Keep::Torn));
            }
        }
    }

    /// Ends the node's process. The operating system still writes its data to the disk.
    pub(super) fn exit(&mut self, host: usize, why: &str) {
        if self.machines[host].host.is_none() {
            return;
        }
        self.bury(host, why);
        let recovered = self.machines[host].read_disk_without_power();
        self.show_disk(host, recovered.as_ref(), Loss::Nothing);
    }

    pub(super) fn show_disk(&mut self, host: usize, recovered: Option<&Recovered>, loss: Loss) {
        let loss = if self.machines[host].harm.is_promised { Loss::Disk } else { loss };
        self.see(&Observation::Down { host, durable: recovered, loss });
    }

    fn wipe(&mut self, host: usize) {
        self.bury(host, "its disk is lost");
        self.turn_off(host);
        let incarnation = self.draws.boot.any();
        let machine = &mut self.machines[host];
        let (old, boots) = (machine.config.incarnation, machine.boots);
        machine.wipe(incarnation);
        if self.layer.keeps_identity() {
            (machine.config.incarnation, machine.boots) = (old, boots);
        }
        self.show_disk(host, None, Loss::Disk);
    }

    fn set_back(&mut self, host: usize) {
        if self.is_unrecognizable(host) {
            return self.wipe(host);
        }
        self.bury(host, "its disk is set back");
        self.turn_off(host);
        if self.machines[host].set_back() {
            self.show_disk(host, None, Loss::Disk);
        }
    }

    /// Returns whether the image of a machine is beyond a limit in `identity.md`: the leader loses
    /// only what it has not reported yet, and the others are no quorum for a committed entry.
    fn is_unrecognizable(&self, host: usize) -> bool {
        let image = self.machines[host].image.as_ref();
        let has_all = |it: &usize| {
            *it != host && self.checkers.written_log(*it).last() >= self.checkers.committed()
        };
        image.is_some_and(|(at, _)| self.now <= *at + UNREPORTED_MAX)
            && self.leader() == Some(host)
            && (0..self.options.servers).filter(has_all).count() * 2 < self.options.servers
    }

    fn detach(&mut self, host: usize) {
        self.crash(host, Keep::None);
        let incarnation = self.draws.boot.any();
        self.machines[host].detach(incarnation);
    }

    fn attach(&mut self, host: usize) {
        if self.machines[host].detached.is_none() {
            return;
        }
        self.bury(host, "its own disk is put back");
        self.turn_off(host);
        // What a node has written to the replacement disk is lost.
        if self.machines[host].boots > 0 {
            self.show_disk(host, None, Loss::Disk);
        }
        self.machines[host].attach();
    }

    /// The node has found that its disk was set back, and starts again with an empty one.
    pub(super) fn start_with_new_identity(&mut self, host: usize, life: NewIdentity) {
        let NewIdentity { incarnation, cluster, join } = life;
        if self.machines[host].host.is_some() {
            return;
        }
        let machine = &mut self.machines[host];
        machine.config.join.extend(join);
        machine.config.join.sort();
        machine.config.join.dedup();
        machine.fs.seed(incarnation);
        // If this fails, the node starts with its old data, and finds the same again.
        drop(machine.put_aside(cluster));
        self.boot(host);
    }

    fn set_disk_fault(&mut self, host: usize, disk: Disk) {
        let (fs, disk_faults) =
            (self.machines[host].fs.clone(), &mut self.machines[host].disk_faults);
        match disk {
            Disk::Full => disk_faults.is_full = true,
            Disk::Slow(factor) => disk_faults.slow = factor,
            Disk::Hang => disk_faults.hangs = true,
            Disk::FailSync => disk_faults.fails_sync = true,
            Disk::FailRead => disk_faults.fails_read = true,
            Disk::FailExec => disk_faults.fails_exec = true,
            Disk::LateSpace => disk_faults.allocates_late = true,
            Disk::Evict => fs.evict(),
            Disk::Free(kb) => disk_faults.capacity = Some(fs.used() + u64::from(kb) * 1_024),
            Disk::FreeIn(part, kb) => {
                let used = fs.used_in(&super::machine::path_of(part));
                disk_faults.sized = Some((part, used + u64::from(kb) * 1_024));
            }
            Disk::HangIn(part) => disk_faults.hanging = Some(part),
            Disk::PowerCut(after) => {
                disk_faults.loses_power = true;
                fs.fail_power_after(Some(after.into()));
            }
            Disk::Well => return self.heal_disk(host),
        }
        fs.set_faults(disk_faults.of_files());
    }

    fn heal_disk(&mut self, host: usize) {
        // What has begun on a slow disk still takes its time.
        let rest =
            Duration::from_micros(self.options.sync.to) * self.machines[host].disk_faults.slow;
        self.check(|it, view, _| it.protocol.on_repair(host, view.now + rest));
        let machine = &mut self.machines[host];
        let is_corrupt = machine.disk_faults.is_corrupt;
        machine.disk_faults = super::machine::DiskFaults { is_corrupt, ..Default::default() };
        machine.fs.set_faults(machine.disk_faults.of_files());
        machine.fs.fail_power_after(None);
        self.disk_is_well(host);
    }

    fn cut(&mut self, from: usize, to: usize) {
        self.net.cut(from, to);
        self.todo.control.push(Control::Link(from, to));
    }

    fn mend(&mut self, from: usize, to: usize) {
        self.net.mend(from, to);
        self.check(|it, view, _| it.protocol.release_answers(view, from, to));
        self.todo.control.push(Control::Link(from, to));
        if std::mem::take(&mut self.hung[to][from])
            && let Some(host) = &mut self.machines[to].host
        {
            let inputs = host.links.unhang(from);
            self.give_all(to, inputs);
        }
    }

    fn partition(&mut self, blocks: &[Vec<Target>]) {
        let blocks: Vec<Vec<usize>> = blocks.iter().map(|block| self.hosts(block)).collect();
        let place = |host: usize| blocks.iter().position(|block| block.contains(&host));
        let place = |host: usize| place(host).unwrap_or(0);
        let count = self.machines.len();
        for from in 0..count {
            for to in (0..count).filter(|&to| place(from) != place(to)) {
                self.cut(from, to);
            }
        }
    }

    fn isolate(&mut self, host: usize, way: Way) {
        for other in (0..self.machines.len()).filter(|&other| other != host) {
            if way != Way::Out {
                self.cut(other, host);
            }
            if way != Way::In {
                self.cut(host, other);
            }
        }
    }

    fn rejoin(&mut self, host: usize) {
        for other in (0..self.machines.len()).filter(|&other| other != host) {
            self.mend(host, other);
            self.mend(other, host);
        }
    }

    fn hang(&mut self, from: usize, to: usize) {
        self.hung[to][from] = true;
        self.hang_links_of(to);
    }

    /// A new node begins with the sessions that hung before.
    pub(super) fn hang_links_of(&mut self, host: usize) {
        let hung = self.hung[host].clone();
        if let Some(host) = &mut self.machines[host].host {
            let from = hung.iter().enumerate().filter(|(_, hangs)| **hangs);
            from.for_each(|(from, _)| host.links.hang(from));
        }
    }

    pub(super) fn break_sessions(&mut self, a: usize, b: usize) {
        self.see_break(a, b);
        for (one, other) in [(a, b), (b, a)] {
            if let Some(host) = &mut self.machines[one].host {
                let inputs = host.links.break_with(other);
                self.give_all(one, inputs);
                self.send_all(one);
            }
        }
    }

    fn pause(&mut self, host: usize) {
        self.machines[host].is_paused = self.machines[host].host.is_some();
    }

    fn suspend(&mut self, host: usize) {
        self.note_wrong_clock(host);
        let (now, machine) = (self.now, &mut self.machines[host]);
        if machine.host.is_some() && machine.suspended.is_none() {
            machine.is_paused = true;
            machine.suspended = Some(now);
            machine.clock.stop(now);
        }
    }

    fn resume(&mut self, host: usize) {
        if let Some(since) = self.machines[host].wake(self.now) {
            self.see_wake(since);
        }
        if std::mem::take(&mut self.machines[host].is_paused) {
            self.turn_soon(host);
        }
    }

    fn set_clock(&mut self, host: usize, clock: Clock) {
        let now = self.now;
        if clock == Clock::Well {
            self.see_clock_set_right(host);
        } else {
            self.note_wrong_clock(host);
        }
        let machine = &mut self.machines[host];
        match clock {
            Clock::Jump(ms) => machine.clock.jump(ms.saturating_mul(1_000)),
            Clock::Drift(ppm) => machine.clock.set_drift(now, ppm),
            Clock::Well => machine.clock.set_right(now),
        }
        self.clock_was_set(host);
    }

    fn leave(&mut self, host: usize) {
        self.facts.has_leavers = true;
        if self.machines[host].host.is_some() {
            self.see_leave(host);
            self.facts.calm_leave = self.calm_since().map(|_| (host, self.steps_done));
            self.ask(Requester::Leaver, host, |_, _| Request::Leave);
            self.machines[host].has_left = true;
        }
    }

    fn remove(&mut self, host: usize, is_forced: bool) {
        self.facts.has_leavers = true;
        let runs = |&other: &usize| {
            other != host && self.options.is_server(other) && self.machines[other].host.is_some()
        };
        if let Some(via) = (0..self.machines.len()).find(runs) {
            let member = self.machines[host].config.name.to_string();
            self.ask(Requester::Nobody, via, |_, _| Request::Remove { member, is_forced });
        }
    }

    fn lead(&mut self, host: Option<usize>) {
        let runs =
            |&other: &usize| self.options.is_server(other) && self.machines[other].host.is_some();
        if let Some(via) = (0..self.machines.len()).find(runs) {
            let to = host.map(|host| self.machines[host].config.name.to_string());
            self.ask(Requester::Nobody, via, |_, _| Request::HandOver { to });
        }
    }

    fn disarm(&mut self) {
        self.ambush = None;
        self.aims.clear();
    }

    /// Ends all faults among these machines.
    fn heal(&mut self, hosts: &[usize]) {
        self.disarm();
        for &host in hosts {
            self.delete_copy(host);
            self.certify(host);
            self.publish(host);
            self.resume(host);
            self.heal_disk(host);
            self.net.widen(host);
            self.set_clock(host, Clock::Well);
            for &other in hosts.iter().filter(|&&other| other != host) {
                self.mend(host, other);
            }
        }
        for &host in hosts {
            self.attach(host);
            let is_founder = host < self.options.servers + self.options.agents;
            let was_started = self.machines[host].boots > 0;
            if is_founder || was_started {
                self.boot(host);
                self.refuses_to_start(host);
            }
        }
    }

    /// Handles a server that refuses to start because its log is damaged before its end. An
    /// operator would replace the disk.
    fn refuses_to_start(&mut self, host: usize) {
        let machine = &self.machines[host];
        if machine.host.is_none() && machine.disk_faults.is_corrupt && !machine.has_left {
            self.wipe(host);
            self.boot(host);
        }
    }

    /// Returns an action as text, with the numbers of the machines.
    fn in_numbers(&self, action: &Action) -> String {
        let numbered = |word: &str| match word.parse::<Target>() {
            Ok(target) => Target::Host(self.target(target)).to_string(),
            Err(_) => word.to_owned(),
        };
        let words = |part: &str| part.split(',').map(numbered).collect::<Vec<_>>().join(",");
        action.to_string().split(' ').map(words).collect::<Vec<_>>().join(" ")
    }

    fn trace_fault(&mut self, host: Option<usize>, action: &Action) {
        let text = self.in_numbers(action);
        self.trace_event_at(host, || What::Fault(text));
    }
}
