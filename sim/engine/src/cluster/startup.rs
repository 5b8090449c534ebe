//! Starts the node of a machine from its data directory, with the code that ships.

use cronclave_core::codec::log::LogLimits;
use cronclave_core::codec::record::Recovered;
use cronclave_core::id::{Boot, ClusterId};
use cronclave_core::node::Node;
use cronclave_core::node::config::NodeConfig;
use cronclave_core::state::level::Level;
use cronclave_core::time::Mono;
use cronclave_disk::{DataDir, DataDirError, Reserve, Started};

use super::history_thread::Archive;
use super::machine::Machine;
use super::running_node::{AfterStop, LINKS_EVERY, RunningNode};
use super::{Event, Sim};
use crate::check::cluster::{lost_files, node_checks};
use crate::check::coverage::Situation;
use crate::check::exemptions::Exemption;
use crate::check::observations::{Loss, NodeProfile, Observation};
use crate::story::What;

impl Machine {
    /// Carries out `work` with the faults that a starting process meets.
    fn while_starting<T>(&self, work: impl FnOnce() -> T) -> T {
        self.fs.set_faults(self.disk_faults.at_start());
        let result = work();
        self.fs.set_faults(self.disk_faults.of_files());
        result
    }

    /// Moves the data aside, after the node has found that its disk was set back.
    pub(super) fn put_aside(&self, cluster: ClusterId) -> Result<(), DataDirError> {
        let data = || DataDir::open_at(&self.dir(), &self.config.name);
        self.while_starting(|| data()?.put_aside(cluster).map(drop))
    }
}

impl RunningNode {
    /// Stores the peers, the cluster and the level of the node.
    fn save_facts(&mut self) -> Result<(), DataDirError> {
        let Some(node) = &self.node else { return Ok(()) };
        self.data.repair_node_file()?;
        node.other_voters().map_or(Ok(()), |peers| self.data.set_peers(peers))?;
        if let (None, Some(cluster)) = (self.data.cluster(), node.cluster()) {
            self.data.set_cluster(cluster)?;
            self.writer.files.set_cluster(cluster);
            self.snapshots.set_cluster(cluster);
        }
        node.level().map_or(Ok(()), |level| self.data.set_level(level))?;
        if let Some(worker) = &self.archive.worker
            && node.level() >= Some(Level::SEPARATE_HISTORY)
        {
            worker.handle().allow_migration();
        }
        Ok(())
    }
}

impl Sim {
    /// Starts the node of a machine with what the disk holds, unless one runs. If one is stopping,
    /// the next one starts after it.
    pub(super) fn boot(&mut self, host: usize) {
        let machine = &mut self.machines[host];
        if let Some(after_stop) = machine.host.as_mut().and_then(|host| host.stops.as_mut()) {
            *after_stop = AfterStop::Restart;
        }
        if machine.host.is_some() || machine.has_left {
            return;
        }
        machine.life += 1;
        machine.is_paused = false;
        machine.is_off = false;
        machine.wake(self.now);
        let (started, archive, recovered) = match self.open_files(host) {
            Ok(opened) => opened,
            Err(reason) => return self.fail_to_boot(host, &reason),
        };
        let machine = &self.machines[host];
        let config = &machine.config;
        let (id, is_server) = (config.id(), config.is_server());
        let profile =
            NodeProfile { name: config.name.clone(), is_server, tags: config.tags.clone() };
        let boots = machine.boots;
        self.checkers.on_version(&config.name, machine.level);
        self.see(&Observation::Boot { host, id, profile: &profile, recovered: &recovered });
        if !is_server {
            let issued = self.machines[host].certified;
            self.see(&Observation::Certificate { host, name: &profile.name, issued });
        }
        let node = match self.boot_node(host, &started, &archive, &recovered) {
            Ok(node) => node,
            Err(error) => return self.fail_to_boot(host, &error.to_string()),
        };
        self.trace_event(host, || What::Up { boot: boots });
        self.note_id(host, id);
        // A server acknowledges nothing before it has stored a vote.
        self.cluster_checkers()
            .protocol
            .on_boot(host, recovered.doubt.is_some() && recovered.vote.is_some());

        let machine = &mut self.machines[host];
        machine.host =
            Some(Box::new(RunningNode::new(node, started, archive, self.now, machine.write_last)));
        self.hang_links_of(host);
        self.note_mixed(host);
        self.see_boot(host);
        self.load_credentials(host);
        self.todo.control.push(super::Control::Up(host));
        self.after(LINKS_EVERY, Event::Links { host, life: self.machines[host].life });
        self.turn(host);
        if let Some(node) = &mut self.machines[host].host {
            node.busy_until = node.busy_until + self.layer.stalls(boots);
        }
    }

    /// Boots a node from its open files. `whole` is its log with the entries.
    fn boot_node(
        &mut self,
        host: usize,
        started: &Started,
        archive: &Archive,
        whole: &Recovered,
    ) -> Result<Node, Box<dyn std::error::Error>> {
        let machine = &self.machines[host];
        let mut config = machine.config.clone();
        config.boot = Boot(machine.boots);
        // A disk that confirms writes too early would still show them to readers.
        let (recovered, log) = match self.layer.completes_early() {
            true => (whole, None),
            false => (&started.recovered, Some(started.log.reader())),
        };
        let mut state = started.data.state_of(recovered)?;
        let history = archive.worker.as_ref().and_then(|it| it.store().upto());
        let options =
            Started::boot_options(started.log.reader()).replaying_through(history).with_log(log);
        let (options, now) = (options.with_snapshot_state(&mut state), machine.clock.now(self.now));
        let mut node = Node::boot_with(config, self.draws.boot.any(), recovered, options, now)?;
        let mut policy = machine.policy(&self.options, host);
        policy.last_peers = started.data.peers().to_vec();
        policy.repairs = Some(self.scrub_interval);
        node.set_policy(policy);
        // Until this node has asked for the executions of its journal, the record may lack them.
        self.machines[host].has_all_starts = false;
        Ok(node)
    }

    fn fail_to_boot(&mut self, host: usize, reason: &str) {
        let machine = &mut self.machines[host];
        let disk_faults = machine.disk_faults;
        if machine.fs.is_off() {
            return self.crash_unpowered();
        }
        if disk_faults.fails_sync {
            machine.sync_failed = Some(machine.boots);
        }
        if disk_faults.fails_sync && !disk_faults.fails_read {
            self.checkers.note(Situation::SyncFailed);
        }
        let is_excused = Exemption::HaltOnBadDisk
            .allows(disk_faults.fails_read || disk_faults.fails_sync || disk_faults.is_corrupt);
        self.see(&Observation::Halted { host, reason, is_excused });
        let why = reason.to_owned();
        self.trace_event(host, || What::Down { why: format!("cannot start: {why}") });
    }

    /// Opens the files of a node that starts. Returns them with the whole content of the log.
    pub(super) fn open_files(
        &mut self,
        host: usize,
    ) -> Result<(Started, Archive, Recovered), String> {
        self.check(|_, view, sink| node_checks::note_dropped_pages(view, sink, host));
        self.note_unsynced_log(host);
        let machine = &self.machines[host];
        let (config, dir) = (&machine.config, machine.dir());
        let segment_len = u64::from(self.options.segment_kb) * 1_024;
        let limits = LogLimits { segment_len, ..LogLimits::default() };
        let expects_peers = NodeConfig::expects_peers(config.role, &config.join);
        // A start that has failed may have drawn the first id already. Later ids are new even on an
        // older copy of the disk.
        let is_first = machine.boots == 0 || self.layer.keeps_identity();
        let salt = if is_first && config.joins.is_none() { 0 } else { machine.life << 32 };
        machine.fs.set_now(self.now.saturating_since(Mono::ZERO));
        machine.fs.seed(config.incarnation.0.wrapping_add(salt));
        let opened = machine.while_starting(|| {
            loop {
                match Started::open(&dir, &config.name, limits, expects_peers) {
                    Err(error) if error.is_full() && Reserve::at(&dir).release_part() => {}
                    opened => break opened,
                }
            }
        });
        if matches!(opened, Err(DataDirError::Damaged { .. } | DataDirError::Log { .. })) {
            self.checkers.note(Situation::CorruptRecordFound);
        }
        let started = opened.map_err(|error| error.to_string())?;
        self.take_identity(host, &started);
        let machine = &self.machines[host];
        let limits = machine.config.is_server().then_some(machine.history);
        if Exemption::HistoryLimitsDiffer
            .allows(limits.is_some_and(|it| it != self.options.history))
        {
            self.checkers.let_histories_differ();
        }
        let archive = machine
            .while_starting(|| Archive::open(&started, &machine.fs, limits, self.scrub_interval))?;
        // Without space, the next start fills it.
        drop(Reserve::at(&dir).refill());
        let recovered = machine.read_disk().ok_or("the log that it has accepted cannot be read")?;
        self.check(|_, view, sink| node_checks::check_repairs(view, sink, host, &recovered));
        self.check_loss(host, &recovered);
        Ok((started, archive, recovered))
    }

    /// Learns from the data directory who the node is.
    fn take_identity(&mut self, host: usize, Started { data, rejoins, .. }: &Started) {
        let machine = &mut self.machines[host];
        let is_new = data.incarnation() != machine.config.incarnation;
        let is_excused = machine.disk_faults.is_corrupt || machine.harm.is_promised;
        (machine.config.incarnation, machine.config.joins) = (data.incarnation(), data.joins());
        machine.boots = if self.layer.keeps_identity() { machine.boots + 1 } else { data.boot().0 };
        if is_new {
            machine.forget_damage();
            machine.lost_disks = machine.lost_disks.max(1);
            self.show_disk(host, None, Loss::Disk);
        }
        let Some(reason) = rejoins else { return };
        self.checkers.note(Situation::CorruptRecordFound);
        self.trace_event(host, || {
            What::Event(format!("it starts again with an empty disk: {reason}"))
        });
        self.check(|_, _, sink| lost_files::check_rejoin(sink, host, reason, is_excused));
    }

    fn check_loss(&mut self, host: usize, recovered: &Recovered) {
        let harm = &mut self.machines[host].harm;
        let is_truncated = std::mem::take(&mut harm.is_truncated);
        harm.may_lack_last_second = false;
        let Some(before) = harm.before_loss.take() else { return };
        let logs = (&*before, recovered);
        self.check(|_, _, sink| lost_files::check_log(sink, host, logs, is_truncated));
    }

    /// Does the periodic work of the storage, and tries again what has found no space.
    pub(super) fn maintain_files(&mut self, index: usize) {
        let machine = &mut self.machines[index];
        let Some(host) = &mut machine.host else { return };
        machine.fs.set_now(self.now.saturating_since(Mono::ZERO));
        if machine.disk_faults.hangs || host.writer.has_failed {
            return;
        }
        if machine.disk_faults.is_full {
            if host.archive.is_checking() {
                self.scrub(index, self.now + LINKS_EVERY);
            }
            return;
        }
        match host.save_facts() {
            Err(error) if !error.is_full() => return self.disk_failed(index, &error),
            Ok(()) | Err(_) => self.maintain_log(index),
        }
        self.scrub(index, self.now + LINKS_EVERY);
        if self.machines[index].disk_faults.is_nearly_full() {
            self.resume_disk_work(index);
        }
    }
}
