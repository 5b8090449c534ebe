//! Tests of what a server says about storage that is slow, hangs or lacks room.

use super::*;
use crate::codec::snapshot::SnapshotFile;
use crate::consensus::SnapshotDone;
use crate::node::problems::{self, Known, Upkeep};
use crate::node::repair_io::{FileReport, RepairEvent, RepairTask, StorageHealth, StorageWork};

const NONE: [&str; 0] = [];

impl Bench {
    fn with_repairs() -> Self {
        let mut bench = Self::boot(config(1));
        bench.node.set_policy(Policy { repairs: Some(Duration::ZERO), ..Policy::default() });
        bench.repairs = Some(Vec::new());
        bench
    }

    fn leading_with_repairs() -> Self {
        let mut bench = Self::with_repairs();
        bench.lead();
        bench.input(Input::HistoryKept { upto: bench.node.replica.applied() });
        bench
    }

    fn report(&mut self, event: RepairEvent) {
        self.input(Input::Repair(event));
    }

    /// Lets time pass, and returns the names of the problems of disks.
    fn problems_after(&mut self, seconds: u64) -> Vec<&'static str> {
        (0..seconds).for_each(|_| self.pass(Duration::from_secs(1)));
        let id = self.ask(Request::Status);
        let Some(Reply::Status(status)) = &self.replies.remove(&id) else { panic!("no status") };
        let (upkeep, now) = (&Upkeep::default(), self.now.wall);
        let found = problems::find(&Known { status, members: &[], state: None, upkeep, now });
        let names = found.iter().map(|problem| problem.name);
        names.filter(|name| name.starts_with("disk_") || name.starts_with("storage_")).collect()
    }

    /// Lets the node output a task, as its engine would.
    fn hand_out(&mut self, id: u64, task: SnapshotTask) {
        self.node.outputs.push_back(Output::Snapshot { id: TaskId(id), task });
        assert!(self.node.poll_output().is_some());
    }

    fn receive_part(&mut self, offset: u64, written: Result<(), String>) {
        self.hand_out(7, SnapshotTask::Receive { file: FILE, offset, data: vec![0; 100].into() });
        self.input(Input::SnapshotDone { id: TaskId(7), done: SnapshotDone::Received(written) });
    }

    fn may_delete_old_data(&self) -> bool {
        self.repairs.iter().flatten().any(|task| matches!(task, RepairTask::Admitted))
    }
}

const FILE: SnapshotFile = SnapshotFile { index: LogIndex(1_000), len: 900, crc: 0 };

#[test]
fn a_snapshot_that_hangs_is_reported_although_later_tasks_end() {
    let mut bench = Bench::leading_with_repairs();
    bench.hand_out(100, SnapshotTask::Install { file: FILE });
    assert_eq!(bench.problems_after(9), NONE);
    bench.receive_part(0, Ok(()));
    bench.report(RepairEvent::Progress(StorageWork::History));
    assert_eq!(bench.problems_after(1), ["disk_stalled"]);
    bench.input(Input::SnapshotDone { id: TaskId(100), done: SnapshotDone::Read(None) });
    assert_eq!(bench.problems_after(20), NONE);
}

#[test]
fn a_read_of_the_history_that_hangs_is_reported() {
    let mut bench = Bench::leading_with_repairs();
    bench.write(Write::PutJob(spec("a")));
    bench.input(Input::HistoryKept { upto: bench.node.replica.applied() });
    assert_eq!(bench.problems_after(11), NONE);
    bench.read("a", Consistency::Stale);
    assert_eq!(bench.problems_after(10), ["disk_stalled"]);
}

#[test]
fn long_work_is_no_stall_while_it_makes_progress() {
    for (work, meanwhile) in [
        (StorageWork::History, &NONE[..]),
        (StorageWork::Check, &NONE[..]),
        (StorageWork::HistoryRepair, &["storage_damaged"][..]),
    ] {
        let mut bench = Bench::leading_with_repairs();
        bench.report(RepairEvent::Began(work));
        for _ in 0..4 {
            assert_eq!(bench.problems_after(8), meanwhile);
            bench.report(RepairEvent::Progress(work));
        }
        assert!(bench.problems_after(10).contains(&"disk_stalled"), "{work:?}");
        bench.report(RepairEvent::Ended(work));
        assert_eq!(bench.problems_after(0), NONE);
    }
}

#[test]
fn work_that_waits_for_space_is_no_stall() {
    let mut bench = Bench::leading_with_repairs();
    bench.hand_out(100, SnapshotTask::Install { file: FILE });
    bench.input(Input::HistoryRoom(Some("1 MB is needed".to_owned())));
    assert_eq!(bench.problems_after(30), ["disk_full"]);
    bench.input(Input::HistoryRoom(None));
    assert_eq!(bench.problems_after(9), NONE);
    assert_eq!(bench.problems_after(1), ["disk_stalled"]);
}

#[test]
fn a_snapshot_that_does_not_fit_is_a_full_disk_until_a_transfer_gets_further() {
    let mut bench = Bench::leading_with_repairs();
    for _ in 0..2 {
        bench.receive_part(200, Err("no space".to_owned()));
        assert_eq!(bench.problems_after(10), ["disk_full"]);
        bench.receive_part(0, Ok(()));
        assert_eq!(bench.problems_after(0), ["disk_full"]);
    }
    bench.receive_part(200, Ok(()));
    assert_eq!(bench.problems_after(0), NONE);
    bench.receive_part(300, Err("no space".to_owned()));
    assert_eq!(bench.problems_after(60), NONE, "no leader sends it any more");
}

#[test]
fn a_check_that_fails_is_a_problem() {
    let mut bench = Bench::leading_with_repairs();
    bench.report(RepairEvent::Files(FileReport { is_unchecked: true, ..FileReport::default() }));
    assert_eq!(bench.problems_after(0), ["storage_unchecked"]);
}

#[test]
fn old_data_stays_while_the_leader_or_another_server_has_a_gap() {
    let mut bench = Bench::with_repairs();
    bench.report(RepairEvent::HistoryGap(true));
    bench.lead();
    assert!(!bench.may_delete_old_data());
    let storage = Some(StorageHealth { has_gap: true, ..StorageHealth::default() });
    let session = bench.meet(1, "s2", |hello| hello.storage = storage);
    bench.report(RepairEvent::HistoryGap(false));
    assert!(!bench.may_delete_old_data());
    bench.part(session);
    assert!(bench.may_delete_old_data());
}
