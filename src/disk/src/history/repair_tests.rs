//! Tests of the repairs of a [`Worker`], on a disk in memory.

use std::sync::Arc;
use std::sync::mpsc::{Receiver, channel};
use std::time::Duration;

use cronclave_core::codec::log::LogLimits;
use cronclave_core::history::change::Change;
use cronclave_core::id::{NodeId, NodeName};
use cronclave_core::node::repair_io::{Offer, RepairEvent, RepairTask, Wanted};

use super::tests::{newest_first, put};
use super::*;
use crate::fs::{Faults, Harm, MemoryFs};
use crate::start::Started;

/// The history of a server that has peers, and no log from which it could be rebuilt.
struct Server {
    worker: Worker,
    events: Receiver<RepairEvent>,
    fs: MemoryFs,
    _files: Started,
}

impl Server {
    fn start(fs: &MemoryFs) -> Self {
        let (name, (sender, events)) = (NodeName::new("s").unwrap(), channel());
        let mut files =
            Started::open(&fs.path("/data"), &name, LogLimits::default(), true).unwrap();
        files.data.set_peers(vec!["192.0.2.2:8946".parse().unwrap()]).unwrap();
        let report = Arc::new(move |event| drop(sender.send(event)));
        let worker = files.open_history(Limits::default(), Box::new(drop), report).unwrap();
        Self { worker, events, fs: fs.clone(), _files: files }
    }

    fn restart(self) -> Self {
        let fs = self.fs.clone();
        drop(self);
        fs.end_process();
        Self::start(&fs)
    }

    fn work(&mut self) {
        while !matches!(self.worker.step().unwrap(), Progress::Idle | Progress::Full) {}
    }

    /// Applies an entry that creates a record with 100 kB of output.
    fn add(&mut self, claim: u64) {
        let (index, Change::Put(mut record)) = put(claim) else { unreachable!() };
        Arc::make_mut(&mut record).output = format!("<{claim:03}>").repeat(20_000).into();
        self.worker.handle().apply(index, vec![(index, Change::Put(record))]).unwrap();
        self.work();
    }

    fn perform(&mut self, task: RepairTask) -> Vec<RepairEvent> {
        self.worker.handle().repair(task).unwrap();
        self.work();
        let is_timing = |it: &RepairEvent| {
            matches!(it, RepairEvent::Began(_) | RepairEvent::Progress(_) | RepairEvent::Ended(_))
        };
        self.events.try_iter().filter(|it| !is_timing(it)).collect()
    }

    /// Begins a transfer, or continues it with the answer of `from`. Returns the next request.
    fn fetch(&mut self, from: &mut Self, wanted: Option<Wanted>) -> Wanted {
        let served = wanted.and_then(|it| from.perform(RepairTask::Serve(NodeId(1), 1, it)).pop());
        let task = match served {
            Some(RepairEvent::Served(_, _, Offer::Chunk(chunk))) => RepairTask::Take(1, chunk),
            None => RepairTask::Fetch(1),
            Some(other) => panic!("{other:?}"),
        };
        let Some(RepairEvent::Wants(1, wanted)) = self.perform(task).pop() else { panic!() };
        wanted
    }
}

#[test]
fn a_history_that_had_no_room_to_be_copied_is_salvaged_at_a_later_start() {
    let mut server = Server::start(&MemoryFs::default());
    (1..=50).for_each(|claim| server.add(claim));
    server.worker.on_idle(Duration::ZERO).unwrap();
    let (fs, mut server) = (server.fs.clone(), server.restart());
    let path = files::path_in(&fs.path("/data"));
    let bytes = path.read(u64::MAX).unwrap().unwrap();
    let at = regex::bytes::Regex::new("<007>").unwrap().find(&bytes).unwrap().start();
    fs.harm(path.as_path(), at as u64, Harm::Bit(1));
    let resize = |len| fs.set_faults(Faults { capacity: Some(len), ..Faults::default() });
    resize(1 << 30);
    let used = (1 << 30) - path.free_space().unwrap();
    resize(used + RESERVE_LEN + path.stat().unwrap().allocated - 1);
    server.worker.handle().read(RequestId(1), newest_first()).unwrap();
    server.work();
    assert_eq!((server.worker.store().rows(), server.worker.store().gap().is_empty()), (0, false));

    server.add(51);
    server.worker.on_idle(Duration::ZERO).unwrap();
    // More damage, now in the new history, must not replace the file that is kept.
    let mut server = server.restart();
    server.perform(RepairTask::AcceptGap(true));
    let bytes = path.read(u64::MAX).unwrap().unwrap();
    let at = regex::bytes::Regex::new("<051>").unwrap().find(&bytes).unwrap().start();
    fs.harm(path.as_path(), at as u64, Harm::Bit(1));
    server.worker.handle().read(RequestId(2), newest_first()).unwrap();
    server.work();
    resize(1 << 30);
    assert_eq!(server.restart().worker.store().rows(), 49, "all but the damaged records");
}

#[test]
fn damage_that_keeps_the_database_from_opening_costs_no_further_record() {
    for added_len in [0, 1, -1, -4_096] {
        let mut server = Server::start(&MemoryFs::default());
        (1..=5).for_each(|claim| server.add(claim));
        server.worker.on_idle(Duration::ZERO).unwrap();
        let (fs, mut server) = (server.fs.clone(), server.restart());
        let path = files::path_in(&fs.path("/data"));
        let file = path.open(crate::fs::Mode::Create).unwrap();
        let bytes = path.read(u64::MAX).unwrap().unwrap();
        let find = |text| regex::bytes::Regex::new(text).unwrap();
        let at = find("<003>").find(&bytes).unwrap().start();
        fs.harm(path.as_path(), at as u64, Harm::Bit(1));
        // The name of a type stands in the page that lists the tables.
        for name in find("&str,u64,u32").find_iter(&bytes).filter(|_| added_len == 0) {
            fs.harm(path.as_path(), name.start() as u64, Harm::Bit(1));
        }
        file.set_len((bytes.len() as u64).saturating_add_signed(added_len)).unwrap();
        server.worker.handle().read(RequestId(1), newest_first()).unwrap();
        server.work();
        let store = server.worker.store();
        assert_eq!(store.rows(), 4, "{added_len} bytes");
        assert!(store.gap().contains(LogIndex(1)), "no checksum of a page vouches for it");
    }
}

#[test]
fn changes_wait_for_a_transfer_and_a_snapshot_only_interrupts_it() {
    let [mut own, mut whole] = [(); 2].map(|()| Server::start(&MemoryFs::default()));
    (1..=8).for_each(|claim| whole.add(claim));
    own.add(8);
    own.perform(RepairTask::DistrustHistory);
    let (mut next, mut steps) = (9, 0);
    for is_interrupted in [true, false] {
        let mut wanted = own.fetch(&mut whole, None);
        while wanted != Wanted::Nothing && !(is_interrupted && steps == 3) {
            [&mut own, &mut whole].into_iter().for_each(|it| it.add(next));
            (wanted, next, steps) = (own.fetch(&mut whole, Some(wanted)), next + 1, steps + 1);
        }
        let view = own.worker.handle().view(LogIndex(next - 1)).unwrap();
        own.work();
        assert_eq!(view.poll().unwrap().unwrap().upto(), Some(LogIndex(next - 1)));
        assert_eq!(own.worker.store().gap().is_empty(), !is_interrupted);
    }
    let [own, whole] = [own, whole].map(|it| it.worker.store().view().unwrap().digest().unwrap());
    // Twice a first block, four of records, and a last one.
    assert_eq!((own, steps), (whole, 7));
}

#[test]
fn server_with_a_full_volume_offers_the_history_that_it_has() {
    let [mut own, mut full] = [(); 2].map(|()| Server::start(&MemoryFs::default()));
    (1..=3).for_each(|claim| full.add(claim));
    full.worker.on_idle(Duration::ZERO).unwrap();
    let path = files::path_in(&full.fs.path("/data"));
    let fs = full.fs.clone();
    let resize = |len| fs.set_faults(Faults { capacity: Some(len), ..Faults::default() });
    resize(1 << 30);
    resize((1 << 30) - path.free_space().unwrap() + 1);
    full.add(4);
    assert_eq!(full.worker.store().rows(), 3, "the change waits for room");
    own.add(3);
    own.perform(RepairTask::DistrustHistory);
    let mut wanted = own.fetch(&mut full, None);
    for _ in 0..10 {
        if wanted != Wanted::Nothing {
            wanted = own.fetch(&mut full, Some(wanted));
        }
    }
    assert_eq!((own.worker.store().rows(), own.worker.store().gap().is_empty()), (3, true));
}
