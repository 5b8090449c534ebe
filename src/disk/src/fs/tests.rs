//! The simulated file system answers as the real one, and loses what was not synced.

use std::io::{self, ErrorKind};

use rand::rngs::StdRng;
use rand::{RngExt, SeedableRng};

use super::*;

/// Carries out random operations, and returns their results.
fn transcript(root: &DiskPath, seed: u64) -> Vec<Result<String, ErrorKind>> {
    let rng = &mut StdRng::seed_from_u64(seed);
    let mut file = root.join("first").open(Mode::Create).unwrap();
    let mut step = || -> io::Result<String> {
        let [dir, other] = [(); 2].map(|()| root.join(["x", "y"][rng.random_range(0..2)]));
        let [path, to] = [&dir, &other].map(|it| it.join(["a", "b"][rng.random_range(0..2)]));
        let (at, len) = (rng.random_range(0..10_000), rng.random_range(0..6_000));
        match rng.random_range(0..16) {
            0 | 1 => dir.create_dir()?,
            2 | 3 => file = path.open(Mode::Create)?,
            4 => file = path.open(Mode::Write)?,
            5 | 6 => file.write_all_at(&vec![rng.random(); len], at)?,
            7 => file.set_len(at)?,
            8 => file.allocate(at + 1)?,
            9 => file.sync_all().and_then(|()| dir.sync_dir())?,
            10 => path.rename(&to)?,
            11 if dir.name() != other.name() => dir.rename(&other)?,
            12 => path.remove_file()?,
            13 => dir.remove_tree()?,
            _ => file.read_exact_at(&mut vec![0; len], at)?,
        }
        let names: Vec<String> = dir.list()?.iter().map(|it| it.name().to_owned()).collect();
        let content = path.read(u64::MAX)?.map(|it| crc32c::crc32c(&it));
        let is_open = path.stat().is_ok_and(|it| it.id == file.stat().unwrap().id);
        Ok(format!("{names:?} {content:?} {is_open} {}", file.stat()?.len))
    };
    (0..200).map(|_| step().map_err(|error| error.kind())).collect()
}

#[test]
fn both_file_systems_give_the_same_answers() {
    for seed in 0..10 {
        let dir = tempfile::tempdir().unwrap();
        let real = transcript(&DiskPath::real(dir.path()), seed);
        assert_eq!(real, transcript(&MemoryFs::default().path("/"), seed), "seed {seed}");
        assert!(real.iter().flatten().count() > 50);
    }
}

#[test]
fn both_file_systems_give_a_lock_to_one_holder() {
    let dir = tempfile::tempdir().unwrap();
    for root in [DiskPath::real(dir.path()), MemoryFs::default().path("/")] {
        let path = root.join("lock");
        let (fs, path) = (root.fs(), path.as_path());
        let lock = fs.lock(path).unwrap().unwrap();
        assert_eq!(Some(fs.lock(path).unwrap().unwrap_err()), fs.lock_holder(path).unwrap());
        drop(lock);
        assert!(fs.lock(path).unwrap().is_ok());
    }
}

#[test]
fn a_power_failure_loses_unsynced_bytes_and_names() {
    let fs = MemoryFs::default();
    let [named, unnamed] = ["named", "unnamed"].map(|name| fs.path(name));
    let file = named.open(Mode::Create).unwrap();
    file.write_all_at(b"old", 0).and_then(|()| file.sync_all()).unwrap();
    fs.path("/").sync_dir().unwrap();
    unnamed.open(Mode::Create).unwrap().sync_all().unwrap();
    file.write_all_at(b"newer", 0).unwrap();
    let torn = fs.copy();
    torn.lose_power(&mut |_| 0..2);
    assert_eq!(torn.path("named").read(9).unwrap().unwrap(), b"ned\0\0");
    fs.lose_power(&mut |_| 0..0);
    assert_eq!(named.read(9).unwrap().unwrap(), b"old");
    assert!(!unnamed.exists() && file.sync_all().is_err());
}

#[test]
fn a_second_sync_does_not_write_what_a_failed_one_has_dropped() {
    let fs = MemoryFs::default();
    let (path, bytes) = (fs.path("file"), vec![7; 9_000]);
    let file = path.open(Mode::Create).unwrap();
    file.write_all_at(&bytes, 0).unwrap();
    fs.set_faults(Faults { failing_syncs: Some("file".into()), ..Faults::default() });
    assert!(file.sync_all().is_err());
    fs.set_faults(Faults::default());
    file.sync_all().unwrap();
    assert_eq!(file.read_written().unwrap(), bytes);
    file.forget_cached(0, 0).unwrap();
    assert_ne!(file.read_written().unwrap(), bytes);
}

#[test]
fn each_volume_fills_up_and_hangs_by_itself() {
    let fs = MemoryFs::default();
    let [small, other] = ["/small", "/other"].map(|dir| {
        fs.mount(dir.as_ref()).unwrap();
        fs.path(dir).join("file").open(Mode::Create).unwrap()
    });
    let (sizes, hanging) = ([("/small".into(), 8_192)].into(), Some("/small".into()));
    fs.set_faults(Faults { sizes, hanging, ..Faults::default() });
    other.write_all_at(&[1; 20_000], 0).and_then(|()| other.sync_all()).unwrap();
    assert!(!fs.take_blocked());
    small.write_all_at(&[1; 8_192], 0).unwrap();
    assert!(fs.take_blocked() && !fs.has_blocked());
    assert_eq!(small.write_all_at(&[1], 8_192).unwrap_err().kind(), ErrorKind::StorageFull);
    fs.path("/small/file").remove_file().unwrap();
    assert_eq!(fs.path("/small").free_space().unwrap(), 0, "the file is still open");
    drop(small);
    assert_eq!(fs.path("/small").free_space().unwrap(), 8_192);
}

/// Returns a disk with a synced file of two pages of sevens, and that file.
fn two_pages() -> (MemoryFs, File) {
    let fs = MemoryFs::default();
    let file = fs.path("file").open(Mode::Create).unwrap();
    file.write_all_at(&[7; 8_192], 0).and_then(|()| file.sync_all()).unwrap();
    (fs, file)
}

#[test]
fn the_page_cache_hides_damage_until_the_page_leaves_it_or_is_written() {
    let (fs, file) = two_pages();
    for at in [0, 4_096] {
        fs.harm_behind_cache("file".as_ref(), at, Harm::Bit(0));
    }
    assert_eq!(file.read_part(0, 8_192).unwrap(), [7; 8_192]);
    file.write_all_at(&[7], 5_000).and_then(|()| file.sync_all()).unwrap();
    fs.evict();
    assert_eq!([0, 4_096].map(|at| file.read_part(at, 1).unwrap()[0]), [6, 7]);
    assert!(fs.take_incidents().has_shown_damage);
}

#[test]
fn only_a_whole_page_heals_a_pending_sector_and_nothing_a_dead_one() {
    for (harm, heals) in [(Harm::PendingSector, true), (Harm::DeadSector, false)] {
        let (fs, file) = two_pages();
        fs.harm("file".as_ref(), 600, harm);
        assert!(file.read_part(0, 1).is_err() && file.read_part(4_096, 1).is_ok());
        assert!(file.write_all_at(&[1; 512], 512).is_err());
        file.write_all_at(&[1; 4_096], 0).and_then(|()| file.sync_all()).unwrap();
        assert_eq!(file.read_part(600, 1).unwrap(), [1]);
        assert_eq!(file.read_uncached(0, 1).is_ok(), heals);
    }
}

#[test]
fn with_late_allocation_the_sync_finds_the_disk_full() {
    let (fs, file) = two_pages();
    fs.set_faults(Faults { capacity: Some(8_192), allocates_late: true, ..Faults::default() });
    file.write_all_at(&[1; 100], 0).and_then(|()| file.sync_all()).unwrap();
    assert_eq!(file.allocate(9_000).unwrap_err().kind(), ErrorKind::StorageFull);
    file.write_all_at(&[1; 9_000], 8_192).unwrap();
    assert_eq!(file.sync_all().unwrap_err().kind(), ErrorKind::StorageFull);
    assert!(fs.has_dropped_pages() && fs.take_incidents().has_synced_without_space);
}
