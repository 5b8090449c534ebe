//! What the threads of the storage report when their work is long, fails, or finds no room.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::mpsc::{Receiver, channel};
use std::time::Duration;

use cronclave_core::id::LogIndex;
use cronclave_core::node::repair_io::{FileReport, RepairEvent, StorageWork};

use super::*;
use crate::findings::Reporter;
use crate::history::{ArchiveEvent, Progress, Room, Worker};
use crate::scrubber::Scrubber;
use crate::start::Started;

/// The threads of a storage without its node.
struct Threads {
    fs: MemoryFs,
    files: Started,
    history: Worker,
    scrubber: Scrubber,
    reports: Receiver<RepairEvent>,
    events: Receiver<ArchiveEvent>,
    seconds: Arc<AtomicU64>,
}

impl Threads {
    /// With `is_slow`, a second passes after each report, so that all long work has the next one.
    fn start(machine: &Machine, is_slow: bool) -> Self {
        let (fs, seconds) = (machine.fs.clone(), Arc::new(AtomicU64::new(0)));
        fs.set_now(Duration::ZERO);
        let ((report, reports), (send, events)) = (channel(), channel());
        let (clock, time) = (fs.clone(), Arc::clone(&seconds));
        let report: Reporter = Arc::new(move |event| {
            drop(report.send(event));
            if is_slow {
                clock.set_now(Duration::from_secs(time.fetch_add(1, Ordering::Relaxed) + 1));
            }
        });
        let (files, send) = (open(&fs).unwrap(), Box::new(move |event| drop(send.send(event))));
        let history = files.open_history(Default::default(), send, Arc::clone(&report)).unwrap();
        let scrubber = files.scrubber(Some(history.handle()), Duration::from_secs(3_600), report);
        Self { fs, files, history, scrubber, reports, events, seconds }
    }

    /// Lets a minute pass, and checks the files if that is due. Returns the last report on them.
    fn check(&mut self) -> Option<FileReport> {
        self.fs.set_now(Duration::from_secs(self.seconds.fetch_add(60, Ordering::Relaxed) + 60));
        self.scrubber.step();
        while self.scrubber.is_checking() {
            self.scrubber.step();
        }
        let files = |event| if let RepairEvent::Files(files) = event { Some(files) } else { None };
        self.reports.try_iter().filter_map(files).last()
    }

    fn work_off(&mut self) -> Progress {
        let mut steps = std::iter::repeat_with(|| self.history.step().unwrap());
        steps.find(|it| matches!(it, Progress::Idle | Progress::Full)).unwrap()
    }

    fn progress_of(&self, work: StorageWork) -> usize {
        let is_of = |it: &RepairEvent| matches!(it, RepairEvent::Progress(of) if *of == work);
        self.reports.try_iter().filter(is_of).count()
    }
}

/// Returns threads that are about to find damage in their history.
fn with_damage(is_slow: bool) -> Threads {
    let machine = filled(false);
    // This start syncs the history, so that the next one does not read it.
    start(&machine).unwrap();
    let mut threads = Threads::start(&machine, is_slow);
    machine.spoil_history();
    threads.check();
    threads
}

#[test]
fn a_file_that_cannot_be_read_is_reported_and_the_later_ones_are_checked() {
    let machine = filled(false);
    let mut threads = Threads::start(&machine, false);
    machine.flip(".snap", 500);
    let failing_reads = Some(machine.dir().join(LOG_DIR).to_path_buf());
    machine.fs.set_faults(Faults { failing_reads, ..Faults::default() });
    let files = threads.check().unwrap();
    assert_eq!((files.is_unchecked, files.is_damaged, files.passes), (true, true, 0));
    machine.fs.set_faults(Faults::default());
    let files = threads.check().unwrap();
    assert_eq!((files.is_unchecked, files.passes), (false, 1), "it does not wait for an hour");
}

#[test]
fn a_long_repair_reports_its_progress_also_for_a_snapshot_that_waits_for_it() {
    let mut threads = with_damage(true);
    threads.work_off();
    let reports: Vec<_> = threads.reports.try_iter().collect();
    let place = |is: fn(&RepairEvent) -> bool| reports.iter().position(is).unwrap();
    let began = place(|it| matches!(it, RepairEvent::Began(StorageWork::HistoryRepair)));
    let ended = place(|it| matches!(it, RepairEvent::Ended(StorageWork::HistoryRepair)));
    let is_progress = |it: &&RepairEvent| matches!(it, RepairEvent::Progress(StorageWork::History));
    assert!(reports[began..ended].iter().filter(is_progress).count() > 10, "{reports:?}");
    assert!(!reports.iter().any(|it| matches!(it, RepairEvent::Progress(StorageWork::Snapshots))));

    let mut threads = with_damage(true);
    let _view = threads.history.handle().view(LogIndex(1)).unwrap();
    threads.work_off();
    assert!(threads.progress_of(StorageWork::Snapshots) > 10);
}

#[test]
fn short_work_reports_no_progress() {
    let mut threads = with_damage(false);
    threads.work_off();
    assert_eq!(threads.files.data.count_damage(0), 1);
    assert_eq!(threads.progress_of(StorageWork::History), 0);
}

#[test]
fn a_repair_of_the_history_waits_for_inodes() {
    let mut threads = with_damage(false);
    let deeds = threads.history.store().deeds();
    threads.fs.set_faults(Faults { has_no_inodes: true, ..Faults::default() });
    assert_eq!([(); 5].map(|()| threads.work_off()), [Progress::Full; 5]);
    let events: Vec<_> = threads.events.try_iter().collect();
    assert!(matches!(events[..], [ArchiveEvent::Room(Room::Short(_))]), "{events:?}");
    threads.fs.set_faults(Faults::default());
    assert_eq!(threads.work_off(), Progress::Idle);
    assert_eq!(threads.events.try_iter().last(), Some(ArchiveEvent::Room(Room::Enough)));
    assert_eq!((threads.files.data.count_damage(0), threads.history.store().deeds()), (1, deeds));
}
