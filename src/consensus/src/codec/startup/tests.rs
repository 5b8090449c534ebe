//! Every subset of the files of a server is removed, truncated, or replaced by an older version.

use std::convert::Infallible;

use super::*;
use crate::codec::memory_disk::MemoryDisk;
use crate::codec::record::Record;
use crate::codec::snapshot::SnapshotFile;
use crate::codec::superblock::SuperblockWriter;
use crate::id::{LogIndex, NodeId, Term};

const OWNER: Owner = Owner { node: NodeId(7), cluster: Some(ClusterId(9)) };
const FILE_LEN: usize = 1_024;

#[derive(Clone)]
struct Directory {
    node: Option<StoredNode>,
    superblock: Option<Vec<u8>>,
    segments: BTreeMap<SegmentNumber, Bytes>,
    snapshot: Option<Snapshot>,
}

impl Directory {
    fn contents(&self) -> Contents {
        Contents {
            covered: None,
            history_lost_at: None,
            leaves_entries: true,
            node: self.node,
            superblock: self.superblock.clone(),
            segments: self.segments.iter().map(|(at, file)| (*at, file.len() as u64)).collect(),
            has_other_files: self.snapshot.is_some(),
        }
    }

    fn start(&self) -> Result<Recovered, StartError> {
        let load = |number| Ok::<_, Infallible>(self.segments[&number].clone());
        let Ok(found) = self.contents().examine(LogLimits::default(), load, self.snapshot.clone());
        found.map(|it| it.recovered)
    }

    fn last_segment(&mut self) -> &mut Bytes {
        self.segments.values_mut().next_back().unwrap()
    }
}

/// Returns the directory after each acknowledged write, with the superblock that is synced then.
fn versions() -> Vec<(Directory, Vec<u8>)> {
    let mut disk = MemoryDisk::new(OWNER.node).with_segment_len(400);
    disk.set_cluster(OWNER.cluster.unwrap());
    let (mut writer, mut superblock) = SuperblockWriter::new(disk.writer(), Boot(2), 0);
    let node = Some(StoredNode { has_superblock: true, ..StoredNode::new(OWNER, Boot(2)) });
    let (mut all, mut snapshot, mut synced) = (Vec::new(), None, superblock.clone());
    for number in 0..12_u8 {
        let (index, body) = (LogIndex(number.into()), Bytes::from(vec![number + 1; 20]));
        let mut batch = vec![Record::Entry { index, term: Term(1), body: body.clone() }];
        if number % 3 == 1 {
            batch.push(Record::Vote(body.clone()));
        }
        if matches!(number, 3 | 6) {
            let file = SnapshotFile { index: LogIndex(index.0 - 2), ..SnapshotFile::default() };
            snapshot = Some(Snapshot { file, meta: Bytes::new(), data: Bytes::new() });
            batch.push(Record::Purge { upto: file.index, body });
        }
        disk.write(&batch, None).unwrap();
        disk.finish();
        let write = writer.follow(disk.writer(), FILE_LEN as u64).unwrap();
        superblock[write.at..][..write.bytes.len()].copy_from_slice(&write.bytes);
        if write.needs_sync {
            writer.on_synced();
            synced = superblock.clone();
        }
        let allocated = |(number, len): (SegmentNumber, usize)| {
            (number, [disk.file(number).unwrap(), &vec![0; FILE_LEN - len]].concat().into())
        };
        let segments = disk.segments().map(allocated).collect();
        let (superblock, snapshot) = (Some(superblock.clone()), snapshot.clone());
        all.push((Directory { node, superblock, segments, snapshot }, synced.clone()));
    }
    all
}

/// Returns each directory with each of the distinct `choices` for one file.
fn with_each<T: Clone + PartialEq>(
    all: &[Directory],
    choices: impl IntoIterator<Item = T>,
    set: impl Fn(&mut Directory, T),
) -> Vec<Directory> {
    let mut choices = Vec::from_iter(choices);
    choices.dedup();
    let with = |mut directory: Directory, choice: &T| {
        set(&mut directory, choice.clone());
        directory
    };
    all.iter().flat_map(|it| choices.iter().map(|choice| with(it.clone(), choice))).collect()
}

#[test]
fn server_has_everything_or_knows_that_it_has_not() {
    let versions: Vec<Directory> = versions().into_iter().map(|it| it.0).collect();
    let newest = versions.last().unwrap();
    let (whole, superblock) = (newest.start().unwrap(), newest.superblock.clone().unwrap());
    assert!(newest.segments.len() >= 3 && whole.purged.is_some());

    let older = newest.node.map(|node| StoredNode { boot: Boot(1), ..node });
    let mut all = vec![newest.clone()];
    all = with_each(&all, [newest.node, older, None], |it, node| it.node = node);
    let snapshots = versions.iter().map(|it| it.snapshot.clone());
    all = with_each(&all, snapshots, |it, snapshot| it.snapshot = snapshot);
    let (truncated, older) = (Some(superblock[..4_096].to_vec()), &versions[8]);
    let superblocks = [Some(superblock), None, truncated, older.superblock.clone()];
    all = with_each(&all, superblocks, |it, superblock| it.superblock = superblock);
    for (number, file) in &newest.segments {
        let older = versions.iter().map(|it| it.segments.get(number).cloned());
        let truncated = [0, 250].map(|len| Some(file.slice(..len)));
        all = with_each(&all, older.chain(truncated), |it, file| match file {
            Some(file) => drop(it.segments.insert(*number, file)),
            None => drop(it.segments.remove(number)),
        });
    }

    let (mut complete, mut incomplete) = (0, 0);
    for directory in &all {
        match directory.start() {
            Ok(found) if found == whole => {
                assert_eq!(directory.contents().last_boot(), Boot(2));
                complete += 1;
            }
            // The one exception: the superblock was set back too, and at least as far as the log.
            Ok(found) => {
                assert_eq!(directory.superblock, older.superblock, "{found:?}");
                assert!(found.entries.last() >= older.start().unwrap().entries.last());
            }
            Err(StartError::Incomplete(_)) => incomplete += 1,
            Err(error) => panic!("an operator is needed: {error}"),
        }
    }
    assert!(complete >= 4 && incomplete > 5_000, "{complete}, {incomplete}");
}

#[test]
fn truncation_and_removal_are_noticed_after_a_power_failure() {
    for (mut directory, synced) in versions() {
        directory.superblock = Some(synced);
        let whole = directory.start().unwrap();
        for len in (0..FILE_LEN).rev() {
            directory.last_segment().truncate(len);
            match directory.start() {
                Ok(found) => assert_eq!(found, whole),
                Err(error) => assert!(matches!(error, StartError::Incomplete(_)), "{error}"),
            }
        }
        directory.segments.pop_last();
        assert!(matches!(directory.start(), Err(StartError::Incomplete(_))));
    }
}

#[test]
fn torn_write_of_the_superblock_is_no_loss() {
    for (mut directory, synced) in versions() {
        let (whole, written) = (directory.start(), directory.superblock.take().unwrap());
        for at in (0..80).chain(4_096..4_176) {
            directory.superblock = Some([&written[..at], &synced[at..]].concat());
            assert_eq!(directory.start(), whole);
        }
    }
}

#[test]
fn wrong_bytes_need_an_operator() {
    let (mut directory, _) = versions().pop().unwrap();
    let first = directory.segments.values_mut().next().unwrap();
    *first = [&first[..80], &[!first[80]], &first[81..]].concat().into();
    assert!(matches!(directory.start(), Err(StartError::Damaged(_))));
}

#[test]
fn directory_of_an_older_version_needs_a_log_but_no_superblock() {
    let (mut directory, _) = versions().pop().unwrap();
    (directory.node, directory.superblock) = (Some(StoredNode::new(OWNER, Boot(2))), None);
    assert!(directory.start().is_ok());
    directory.segments.clear();
    assert_eq!(directory.start(), Err(DataLoss::Log.into()));
}
