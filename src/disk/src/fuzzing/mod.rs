//! Drives a single server and the offline commands through faults of its disk: [`storage`].
//!
//! The server has no peers to hide a mistake. It must never start with fewer jobs than it has
//! acknowledged, or with an audit log that silently lacks one of them. It may refuse to start only
//! after damage that it had no time to repair.

mod server;
#[cfg(test)]
mod tests;

use std::collections::BTreeSet;

use self::server::{DIR, Outcome, Server};
use crate::fs::{DiskPath, Faults, Harm, MemoryFs, Mode};
use crate::history::Depth;
use crate::inspect::Inspection;
use crate::names::{HISTORY_DIR, LOG_DIR, NODE_FILE, SNAPSHOT_DIR, SUPERBLOCK_FILE};
use crate::offline::Offline;
use crate::rescue::RecoverPlan;

/// A disk, the server that runs on it, and what a user knows about both.
#[derive(Default)]
struct Machine {
    fs: MemoryFs,
    server: Option<Server>,
    acknowledged: BTreeSet<String>,
    saves: u32,
    /// Whether operations of the disk fail.
    has_faults: bool,
    /// Whether a file may have damage that keeps the server from starting.
    is_damaged: bool,
    /// Whether an operator has accepted a loss.
    was_recovered: bool,
}

/// Carries out the steps in `data`, four bytes each.
///
/// # Panics
/// If the storage breaks a promise.
pub fn storage(data: &[u8]) {
    let mut machine = Machine::new(data.len() % 2 == 1);
    for &[step, a, b, c] in data.as_chunks().0.iter().take(24) {
        let number = u16::from_le_bytes([b, c]);
        match step % 16 {
            0..=4 => machine.save(1 + a % 8),
            5 => machine.server = None,
            6 => machine.lose_power(number),
            7 | 8 => machine.fs.fail_power_after(Some(a.into())),
            9 => machine.fail(a),
            10..=12 => machine.harm(a, number),
            13 => machine.recover(),
            _ => machine.scrub(),
        }
    }
    machine.scrub();
}

impl Machine {
    fn new(has_volumes: bool) -> Self {
        let machine = Self::default();
        for part in [LOG_DIR, SNAPSHOT_DIR, HISTORY_DIR].map(|it| machine.dir().join(it)) {
            if has_volumes {
                crate::files::create_dir(&part.join("lost+found")).expect("the disk is new");
                machine.fs.mount(part.as_path()).expect("the disk is new");
            }
        }
        machine
    }

    fn dir(&self) -> DiskPath {
        self.fs.path(DIR)
    }

    /// Lets the server do `work`, and starts it first if it is down. Returns whether it could.
    fn with_server(&mut self, work: impl FnOnce(&mut Server) -> Outcome) -> bool {
        let was_down = self.server.is_none();
        let done = self.server.take().map_or_else(|| Server::start(&self.fs), Ok).and_then(
            |mut server| {
                if was_down {
                    self.check(&server);
                }
                work(&mut server).map(|()| self.server = Some(server))
            },
        );
        if let Err(error) = &done {
            assert!(
                self.fs.is_off() || self.has_faults || (was_down && self.is_damaged),
                "the server ends: {error}"
            );
        }
        if self.fs.is_off() {
            self.lose_power(self.saves.wrapping_mul(40_503) as u16);
        }
        done.is_ok()
    }

    fn check(&mut self, server: &Server) {
        let (jobs, store) = (BTreeSet::from_iter(server.jobs()), server.history.store());
        // Damage to the last write looks like a crash, and the server says that it is in doubt.
        let may_lack = std::mem::take(&mut self.was_recovered)
            || (self.is_damaged && server.files.recovered.doubt.is_some());
        assert!(may_lack || jobs.is_superset(&self.acknowledged), "jobs are lost: {jobs:?}");
        assert!(
            store.deeds() >= jobs.len() as u64 || !store.gap().is_empty(),
            "the audit log has a silent gap"
        );
        self.acknowledged = jobs;
    }

    fn save(&mut self, count: u8) {
        for _ in 0..count {
            self.saves += 1;
            let name = format!("job-{}", self.saves);
            if !self.with_server(|server| server.save(&name)) {
                return;
            }
            self.acknowledged.insert(name);
        }
    }

    /// Keeps nothing of what is not synced, all of it, or the parts that `bits` selects.
    fn lose_power(&mut self, mut bits: u16) {
        self.server = None;
        self.fs.lose_power(&mut |len| {
            bits = bits.rotate_left(3);
            0..[0, len / 2, len, len][usize::from(bits % 4)]
        });
    }

    /// Lets one kind of operation fail in one part, during some writes.
    fn fail(&mut self, choice: u8) {
        let part =
            ["", LOG_DIR, SNAPSHOT_DIR, HISTORY_DIR, SUPERBLOCK_FILE][usize::from(choice % 5)];
        let mut faults = Faults::default();
        *[&mut faults.failing_syncs, &mut faults.failing_writes, &mut faults.failing_reads]
            [usize::from(choice % 3)] = Some(self.dir().join(part).to_path_buf());
        self.fs.set_faults(faults);
        self.has_faults = true;
        self.save(8);
        self.fs.set_faults(Faults::default());
        (self.has_faults, self.server) = (false, None);
    }

    fn files(&self) -> Vec<DiskPath> {
        let dirs = [HISTORY_DIR, SNAPSHOT_DIR, LOG_DIR]
            .map(|it| self.dir().join(it).list().unwrap_or_default());
        let top = [NODE_FILE, SUPERBLOCK_FILE].map(|it| self.dir().join(it));
        top.into_iter().chain(dirs.concat()).filter(|it| !it.is_dir()).collect()
    }

    fn harm(&mut self, choice: u8, place: u16) {
        let files = self.files();
        let path = &files[usize::from(choice / 4) % files.len()];
        let bytes = path.open(Mode::Read).and_then(|it| it.read_written()).unwrap_or_default();
        let used: Vec<usize> = (0..bytes.len()).filter(|at| bytes[*at] != 0).collect();
        let Some(at) = used.get((usize::from(place) * used.len()) >> 16) else { return };
        let harm = [Harm::Bit(place as u8), Harm::Bit(0), Harm::ZeroedSector, Harm::BadSector]
            [usize::from(choice % 4)];
        self.fs.harm(path.as_path(), *at as u64, harm);
        self.is_damaged |= path.parent().name() != HISTORY_DIR;
    }

    /// Runs `raft recover`, which may refuse.
    fn recover(&mut self) {
        self.server = None;
        if let Ok(dir) = Offline::open_at(&self.dir())
            && let Ok(plan) = RecoverPlan::new(&dir)
        {
            self.was_recovered = true;
            if plan.perform(dir).is_ok() {
                self.is_damaged = false;
            }
        }
    }

    /// Gives the server time to repair its files, after which `log verify` has to find nothing.
    fn scrub(&mut self) {
        if self.with_server(|server| server.wait(24)) {
            let found = Inspection::read_at(&self.fs.copy().path(DIR), Depth::Whole, |_| ());
            let damage = found.map(|it| it.damage);
            assert!(damage.as_ref().is_ok_and(Vec::is_empty), "damage remains: {damage:?}");
            self.is_damaged = false;
        }
    }
}
