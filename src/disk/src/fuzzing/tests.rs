//! Cuts the power at every file operation of a start, and of each repair.

mod conditions;
mod sectors;
mod volumes;

use cronclave_core::codec::snapshot::Origin;
use rand::rngs::StdRng;
use rand::{RngExt, SeedableRng};

use super::server::{name, open};
use super::*;
use crate::rescue::RepairPlan;

/// Returns a stopped server with a snapshot, and with entries before and after it.
fn filled(has_volumes: bool) -> Machine {
    let mut machine = Machine::new(has_volumes);
    machine.save(12);
    machine.lose_power(0);
    assert_eq!(machine.acknowledged.len(), 12);
    machine
}

impl Machine {
    fn file(&self, end: &str) -> DiskPath {
        self.files().into_iter().find(|it| it.name().ends_with(end)).unwrap()
    }

    fn flip(&self, end: &str, at: u64) {
        self.fs.harm(self.file(end).as_path(), at, Harm::Bit(1));
    }

    fn remove(&mut self, end: &str) {
        self.file(end).remove_file().unwrap();
        self.lose_power(u16::MAX);
    }

    /// Damages each page of the history that has the first job.
    fn spoil_history(&self) {
        let bytes = self.file("history.redb").read(u64::MAX).unwrap().unwrap();
        let found = regex::bytes::Regex::new("job-1").unwrap();
        assert!(found.is_match(&bytes));
        found.find_iter(&bytes).for_each(|it| self.flip("history.redb", it.start() as u64));
    }

    fn pretend_peers(&self) {
        open(&self.fs).unwrap().data.set_peers(vec!["192.0.2.2:8946".parse().unwrap()]).unwrap();
    }

    fn copy(&self) -> Self {
        Self {
            fs: self.fs.copy(),
            acknowledged: self.acknowledged.clone(),
            saves: 100,
            ..Self::default()
        }
    }

    fn has_everything(&mut self) {
        self.was_recovered = false;
        assert!(self.with_server(|server| {
            assert!(server.history.store().gap().is_empty());
            Ok(())
        }));
    }
}

/// Cuts the power at each operation of `work`, and calls `check` with what is left.
fn sweep(before: &Machine, work: impl Fn(&Machine) -> Outcome, check: impl Fn(&mut Machine)) {
    for operations in 0..2_000 {
        let machine = before.copy();
        machine.fs.fail_power_after(Some(operations));
        let (done, is_cut) = (work(&machine), machine.fs.is_off());
        // Nothing that was not synced, all of it, and a part.
        for bits in [0, u16::MAX, (operations * 40_503) as u16] {
            let mut left = machine.copy();
            left.lose_power(bits);
            check(&mut left);
        }
        if !is_cut {
            assert!(done.is_ok() && operations > 10, "{operations} operations: {done:?}");
            return;
        }
    }
    panic!("the work does not end");
}

fn start(machine: &Machine) -> Outcome {
    Server::start(&machine.fs).map(drop)
}

fn restore(machine: &Machine) -> Outcome {
    let mut dir = Offline::open_at(&machine.dir())?;
    Ok(dir.only_copy()?.map_or(Ok(()), |set| dir.restore(&set).map(drop))?)
}

fn recover(machine: &Machine) -> Outcome {
    let dir = Offline::open_at(&machine.dir())?;
    Ok(RecoverPlan::new(&dir)?.perform(dir).map(drop)?)
}

#[test]
fn sweep_of_the_first_and_of_a_later_start() {
    sweep(&Machine::new(false), start, Machine::has_everything);
    sweep(&filled(false), start, Machine::has_everything);
}

#[test]
fn sweep_of_a_start_that_repairs_derived_data() {
    let [one, mut two] = [filled(false), filled(true)];
    one.flip(".log", 500);
    one.flip("history.redb", 0);
    two.flip(".snap", 500);
    two.remove("history.sums");
    for machine in [one, two] {
        sweep(&machine, start, Machine::has_everything);
    }
}

#[test]
fn sweep_of_the_repairs_of_a_running_server() {
    let machine = filled(false);
    machine.spoil_history();
    let work = |machine: &Machine| {
        let mut server = Server::start(&machine.fs)?;
        machine.flip(".log", 500);
        machine.flip(NODE_FILE, 14);
        server.wait(8)?;
        assert_eq!(server.files.data.findings.get().found, 3);
        Ok(())
    };
    sweep(&machine, work, Machine::has_everything);
}

/// A start reads the whole segment, since it does not know where the records end.
#[test]
fn a_running_server_finds_a_bad_sector_behind_the_last_record() {
    let (mut machine, mut tried) = (filled(false), 0);
    for _ in 0..8 {
        machine.save(1);
        machine.lose_power(0);
        let machine = machine.copy();
        let mut server = Server::start(&machine.fs).unwrap();
        let last = machine.files().into_iter().rfind(|it| it.name().ends_with(".log")).unwrap();
        let bytes = last.read(u64::MAX).unwrap().unwrap();
        let at = bytes.len() as u64 - 1;
        tried += u32::from(at / 512 > server.files.log.reader().span().unwrap().1.1 / 512);
        machine.fs.harm(last.as_path(), at, Harm::BadSector);
        server.wait(12).unwrap();
        assert_eq!(server.files.data.findings.get().found, 1, "{at}");
    }
    assert!(tried > 0, "each segment was full");
}

#[test]
fn sweep_of_a_rejoin_a_restore_and_a_recovery() {
    for has_volumes in [false, true] {
        let mut machine = filled(has_volumes);
        machine.pretend_peers();
        machine.remove(SUPERBLOCK_FILE);
        let all = |machine: &Machine| {
            assert!(open(&machine.fs)?.rejoins.is_some());
            restore(machine).and_then(|()| recover(machine))
        };
        sweep(&machine, all, |left| {
            restore(left).unwrap();
            left.recover();
            left.has_everything();
        });
    }
}

#[test]
fn sweep_of_log_repair() {
    for has_volumes in [false, true] {
        let machine = filled(has_volumes);
        let old = open(&machine.fs).unwrap().data.id();
        machine.flip(".snap", 500);
        let repair = |machine: &Machine| {
            let dir = Offline::open_at(&machine.dir())?;
            Ok(RepairPlan::new(&dir, None)?.perform(dir, &name()).map(drop)?)
        };
        sweep(&machine, repair, |left| {
            let started = open(&left.fs.copy()).unwrap();
            match started.data.id() == old {
                true => left.has_everything(),
                false => assert_eq!(started.recovered, Default::default()),
            }
        });
    }
}

#[test]
fn no_flipped_bit_changes_what_node_json_says() {
    let machine = filled(false);
    let facts = || format!("{:?}", crate::node_file::read_node(&machine.dir()));
    let (path, before) = (machine.file(NODE_FILE), facts());
    for bit in 0..path.stat().unwrap().len * 8 {
        let flip = || machine.fs.harm(path.as_path(), bit / 8, Harm::Bit(bit as u8));
        flip();
        assert_eq!(facts(), before, "bit {bit}");
        flip();
    }
}

#[test]
fn files_of_another_cluster_are_reported_and_not_used() {
    let mut other = Machine { saves: 500, ..Machine::default() };
    other.fs.seed(77);
    other.save(30);
    let origin = |it: &Machine| -> Origin {
        crate::snapshot_files::open(&it.file(".snap")).unwrap().1.origin
    };
    let mut machine = filled(false);
    assert_ne!(origin(&other).cluster, origin(&machine).cluster);
    for file in [".snap", "history.redb", "history.sums"].map(|end| other.file(end)) {
        crate::files::write_beside(
            &machine.fs.path(file.as_path()),
            &file.read(u64::MAX).unwrap().unwrap(),
        )
        .unwrap();
    }
    let found = Inspection::read_at(&machine.dir(), Depth::Whole, |_| ()).unwrap().damage;
    assert!(found.iter().any(|it| it.reason.contains("belongs to cluster")), "{found:?}");
    machine.has_everything();
    assert_eq!(
        (machine.acknowledged.len(), machine.server.unwrap().history.store().deeds()),
        (12, 12)
    );
}

#[test]
fn a_single_server_continues_with_the_entries_before_the_damage() {
    let mut machine = filled(false);
    machine.fs.harm(
        machine.files().iter().rfind(|it| it.name().ends_with(".log")).unwrap().as_path(),
        100,
        Harm::Bit(0),
    );
    assert!(start(&machine).unwrap_err().to_string().contains("raft recover /data --unsafe"));
    machine.recover();
    machine.save(1);
    assert!((9..=13).contains(&machine.acknowledged.len()), "{:?}", machine.acknowledged);
}

#[test]
fn random_faults_lose_nothing_in_silence() {
    let seeds = std::env::var("CRONCLAVE_STORAGE_SEEDS").map_or(60, |it| it.parse().unwrap());
    let fails = |seed: &u64| {
        let rng = &mut StdRng::seed_from_u64(*seed);
        let data: Vec<u8> = (0..rng.random_range(16..96)).map(|_| rng.random()).collect();
        std::panic::catch_unwind(|| storage(&data)).is_err()
    };
    assert_eq!(Vec::from_iter((0..seeds).filter(fails)), [0; 0]);
}
