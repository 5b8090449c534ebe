//! A server on a disk with stubborn sectors, hidden damage, or syncs that find no space.

use cronclave_core::codec::record::Record;

use super::*;
use crate::log_files::WriteError;

fn damage_found(machine: &Machine) -> usize {
    Inspection::read_at(&machine.dir(), Depth::Whole, |_| ()).unwrap().damage.len()
}

/// Returns a running server, and the file and offset of its next write to the log.
fn running() -> (Machine, DiskPath, u64) {
    let mut machine = filled(false);
    machine.save(1);
    let (segment, end) = machine.server.as_ref().unwrap().files.log.reader().span().unwrap().1;
    let path = machine.file(&format!("{:020}.log", segment.0));
    (machine, path, end)
}

#[test]
fn a_running_server_outlives_a_bad_sector_where_it_writes_next() {
    for harm in [Harm::PendingSector, Harm::DeadSector] {
        for name in [".log", SUPERBLOCK_FILE, "history.sums", "history.redb"] {
            let (mut machine, segment, end) = running();
            let (path, at) = if name == ".log" { (segment, end) } else { (machine.file(name), 0) };
            machine.fs.harm(path.as_path(), at, harm);
            machine.save(2);
            machine.scrub();
            machine.lose_power(0);
            assert_eq!(damage_found(&machine), 0, "{name} with {harm:?}");
            machine.has_everything();
            assert_eq!(machine.acknowledged.len(), 15, "{name} with {harm:?}");
        }
    }
}

#[test]
fn log_verify_reads_past_the_page_cache() {
    let machine = filled(false);
    assert_eq!(damage_found(&machine), 0);
    machine.fs.harm_behind_cache(machine.file(".snap").as_path(), 500, Harm::Bit(1));
    assert!(damage_found(&machine) > 0);
}

#[test]
fn the_superblock_is_written_again_after_a_sync_without_space() {
    for seed in 0..8_u8 {
        let mut machine = filled(false);
        let mut log = open(&machine.fs).unwrap().log;
        log.write(&[Record::Local(vec![seed; 8].into())]).unwrap();
        let read = |machine: &Machine| machine.file(SUPERBLOCK_FILE).read(u64::MAX).unwrap();
        if !machine.fs.has_unsynced_pages(machine.file(SUPERBLOCK_FILE).as_path()) {
            // That write has begun a segment, and was synced at once.
            log.write(&[Record::Local(vec![seed; 8].into())]).unwrap();
        }
        machine.fs.seed(u64::from(seed) * 0x0123_4567_89ab_cdef);
        machine.fs.set_faults(Faults { is_full: true, allocates_late: true, ..Faults::default() });
        assert!(matches!(log.maintain(), Err(WriteError::Full(_))));
        machine.fs.set_faults(Faults::default());
        log.maintain().unwrap();
        let written = read(&machine);
        machine.lose_power(0);
        assert!(read(&machine) == written, "seed {seed}");
    }
}
