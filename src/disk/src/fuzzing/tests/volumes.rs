//! Data that is set aside while the parts of a data directory are volumes, or should be.

use super::*;
use crate::replaced_data::{make_room, sets};

impl Machine {
    /// Moves the files of `part` to the disk `name`, which is not mounted, and leaves an empty
    /// mount point.
    fn unmount(&self, part: &str, name: &str) {
        self.fs.unmount(self.dir().join(part).as_path());
        self.dir().join(part).rename(&self.fs.path(name)).unwrap();
        self.dir().join(part).create_dir().unwrap();
    }

    /// Mounts the disk `name` at `part`, which hides the files that are there.
    fn mount(&mut self, part: &str, name: &str) {
        self.dir().join(part).remove_tree().unwrap();
        self.fs.path(name).rename(&self.dir().join(part)).unwrap();
        self.fs.mount(self.dir().join(part).as_path()).unwrap();
        self.lose_power(u16::MAX);
    }

    fn rejoin(&self) {
        assert!(open(&self.fs).unwrap().rejoins.is_some());
    }
}

#[test]
fn a_restore_finds_the_files_on_volumes_that_were_mounted_too_late() {
    let all = [LOG_DIR, SNAPSHOT_DIR, HISTORY_DIR];
    for (count, starts_again) in [(1, false), (1, true), (3, false), (3, true)] {
        let late = &all[..count];
        let mut machine = filled(true);
        machine.pretend_peers();
        let id = open(&machine.fs).unwrap().data.id();
        late.iter().for_each(|part| machine.unmount(part, part));
        machine.rejoin();
        late.iter().for_each(|part| machine.mount(part, part));
        if starts_again {
            machine.rejoin();
        }
        restore(&machine).unwrap();
        let started = open(&machine.fs.copy()).unwrap();
        assert_eq!((started.data.id(), started.rejoins), (id, None), "{late:?} {starts_again}");
        assert!(started.recovered.snapshot.is_some() && machine.file("history.redb").exists());
        machine.has_everything();
    }
}

#[test]
fn a_restore_refuses_while_the_volume_with_the_old_log_is_not_mounted() {
    let mut machine = filled(true);
    machine.pretend_peers();
    let superblock = machine.fs.path("superblock");
    machine.file(SUPERBLOCK_FILE).rename(&superblock).unwrap();
    machine.rejoin();
    machine.unmount(LOG_DIR, "disk");
    assert!(restore(&machine).unwrap_err().to_string().contains("mount it first"));
    machine.mount(LOG_DIR, "disk");
    restore(&machine).unwrap();
    superblock.rename(&machine.dir().join(SUPERBLOCK_FILE)).unwrap();
    machine.has_everything();
}

#[test]
fn old_data_stays_if_each_volume_has_room_for_its_part() {
    let mut machine = filled(true);
    machine.pretend_peers();
    machine.remove(SUPERBLOCK_FILE);
    machine.rejoin();
    let log = machine.dir().join(LOG_DIR).to_path_buf();
    let needed = 2 * machine.fs.used_in(&log) + cronclave_core::codec::log::SEGMENT_LEN;
    for (size, left) in [(needed, 1), (needed / 2, 0)] {
        machine.fs.set_faults(Faults { sizes: [(log.clone(), size)].into(), ..Faults::default() });
        make_room(&machine.dir()).unwrap();
        assert_eq!(sets(&machine.dir()).unwrap().len(), left);
    }
}
