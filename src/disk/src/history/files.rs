//! Opens the history, and replaces a damaged one from the server's own files: [`HistoryFiles`].
//!
//! A new history is built beside the old one, if the copy in the snapshot or the log has all of it.
//! Otherwise what can still be read of the old one is merged with that copy. This leaves a gap, for
//! other servers to fill.

use std::io;
use std::panic::catch_unwind;
use std::path::PathBuf;

use cronclave_consensus::codec::log::LogReader;
use cronclave_core::codec::record::Recovered;
use cronclave_core::consensus::survey;
use cronclave_core::history::retention::Limits;
use cronclave_core::history::store::{HistoryError, Store};
use cronclave_core::id::{LogIndex, Term};
use cronclave_core::state::State;

use super::checked_file::{CheckedFile, SUMS};
use super::free_space::{RESERVE_LEN, Space};
use super::overlay::Overlay;
use super::waiting_file::Patience;
use super::{HISTORY_FILE, inspect, replay};
use crate::files::{create_file, damage, remove_if_there};
use crate::fs::{DiskPath, Mode};
use crate::names::HISTORY_DIR;
use crate::node_file::read_node;
use crate::replaced_data::{damaged_history, remove_damaged};
use crate::snapshot_files::Place;

pub(super) type Opened = (Store, Space);

/// Opens a damaged history for reading.
type OpenOld<'a> = &'a dyn Fn() -> io::Result<Overlay>;

/// Returns `opened`, unless a read of its file has met damage.
fn unless_damaged(opened: Opened) -> Result<Opened, HistoryError> {
    let damage = opened.1.file.as_ref().and_then(CheckedFile::damage);
    damage.map_or(Ok(opened), |reason| Err(HistoryError::Damaged(reason)))
}

pub(super) fn path_in(data_dir: &DiskPath) -> DiskPath {
    data_dir.join(HISTORY_DIR).join(HISTORY_FILE)
}

/// Opens the history `path`, or creates an empty one.
pub(super) fn open(
    path: &DiskPath,
    limits: Limits,
    patience: &Patience,
) -> Result<Opened, HistoryError> {
    // The database panics on some damage that its file has no checksums for.
    let opened = catch_unwind(|| {
        let file = CheckedFile::open(path, patience)?;
        let store = Store::open(file.clone(), limits);
        file.damage().map_or(Ok(()), |reason| Err(HistoryError::Damaged(reason)))?;
        Ok((store?, Space::of_file(path.clone(), file, patience.clone())?))
    });
    opened.unwrap_or_else(|_| Err(damage("the database failed while it was read").into()))
}

pub(super) fn put_aside(data_dir: &DiskPath) -> io::Result<PathBuf> {
    let aside = damaged_history(data_dir);
    path_in(data_dir).rename(&aside)?;
    aside.parent().sync_dir().map(|()| aside.to_path_buf())
}

/// The history of a server, and the other files from which it can be repaired.
#[derive(Debug)]
pub(crate) struct HistoryFiles {
    pub(super) dir: DiskPath,
    pub(super) path: DiskPath,
    pub(super) snapshots: Place,
    limits: Limits,
    log: LogReader,
    patience: Patience,
}

impl HistoryFiles {
    pub(crate) fn new(dir: &DiskPath, limits: Limits, log: LogReader, snapshots: Place) -> Self {
        Self {
            dir: dir.clone(),
            path: path_in(dir),
            snapshots,
            limits,
            log,
            patience: Patience::default(),
        }
    }

    fn new_path(&self) -> DiskPath {
        self.path.parent().join("new.redb")
    }

    /// The file that keeps damage known through a restart.
    fn marker(&self) -> DiskPath {
        self.path.parent().join("damaged")
    }

    /// The file which says that there was no room to copy the damaged history that is kept.
    fn unread_marker(&self) -> DiskPath {
        self.path.parent().join("unread")
    }

    /// Returns whether the damaged history that is kept may be the last copy of its records.
    fn keeps_unread(&self) -> bool {
        self.unread_marker().exists() && damaged_history(&self.dir).exists()
    }

    fn has_peers(&self) -> bool {
        read_node(&self.dir).ok().flatten().and_then(|it| it.peers).is_none_or(|it| !it.is_empty())
    }

    fn open_own(&self, path: &DiskPath) -> Result<Opened, HistoryError> {
        let (mut store, space) = open(path, self.limits, &self.patience)?;
        self.check_owner(&store)?;
        store.set_owner(self.snapshots.origin.node);
        Ok((store, space))
    }

    fn check_owner(&self, store: &Store) -> io::Result<()> {
        let other = store.owner().filter(|owner| *owner != self.snapshots.origin.node);
        other.map_or(Ok(()), |owner| Err(damage(format!("it was written by node {owner}"))))
    }

    /// Opens the history at a start, and makes it reach the snapshot.
    pub(super) fn open_at_start(&self, log: &Recovered) -> Result<Opened, HistoryError> {
        if self.marker().exists() && !self.path.exists() && self.new_path().exists() {
            self.name_new()?;
        }
        self.discard_new()?;
        let covered = survey(log).map_err(damage)?.snapshot;
        let (needed, term) = covered.map(|it| (it.index, it.term)).unzip();
        let opened = match self.marker().exists() {
            true => Err(HistoryError::Damaged("its last repair was not finished".to_owned())),
            false => self.open_own(&self.path),
        };
        let opened = opened.and_then(|opened| match opened.0.upto() >= needed {
            true => self.salvage_late(opened),
            // It was lost or set back, or the node died while it installed a snapshot.
            false => self.catch_up(opened, needed, term),
        });
        let mut opened = match opened {
            Err(HistoryError::Damaged(reason)) => {
                self.mark(&reason)?;
                let new = if needed.is_none() && log.purged.is_some() {
                    None
                } else {
                    self.rebuild(needed, term)?
                };
                let old = || inspect::overlay(&self.path.open(Mode::Read)?, &self.path);
                self.install(new.map_or_else(|| self.salvage(&old, needed), Ok)?)?
            }
            opened => opened?,
        };
        if let Some(needed) = needed
            && opened.0.upto() < Some(needed)
        {
            self.snapshots
                .findings
                .note(&"the execution history is missing, or older than the snapshot");
            opened.0.distrust(needed)?;
        }
        if opened.0.gap().is_empty() && self.unread_marker().exists() {
            remove_if_there(&self.unread_marker())?;
        }
        Ok(opened)
    }

    /// Brings an intact history to the entry `upto`, as far as snapshot and log allow.
    fn catch_up(
        &self,
        mut older: Opened,
        upto: Option<LogIndex>,
        term: Option<Term>,
    ) -> Result<Opened, HistoryError> {
        if let Some(new) = self.rebuild(upto, term)? {
            return self.install(new);
        }
        self.merge_snapshot(&mut older.0, upto)?;
        unless_damaged(older)
    }

    /// Adds what the damaged history has of the gap. There may have been no room for it earlier.
    fn salvage_late(&self, mut opened: Opened) -> Result<Opened, HistoryError> {
        let old = damaged_history(&self.dir);
        if !opened.0.gap().is_empty() && old.exists() && self.fits(old.stat()?.allocated)? {
            let open = || self.open_unchecked(&old);
            if self.keeps_unread() {
                opened.0.salvage_unread(&open)?;
                remove_if_there(&self.unread_marker())?;
            } else {
                opened.0.salvage(&open)?;
            }
        }
        unless_damaged(opened)
    }

    /// Notes that the history is damaged.
    pub(super) fn mark(&self, reason: &str) -> io::Result<()> {
        self.snapshots.findings.note(&format_args!("{}: {reason}", self.path.display()));
        if self.unread_marker().exists() && !self.keeps_unread() {
            remove_if_there(&self.unread_marker())?;
        }
        // The marker says that a new history without an old one beside it is complete.
        self.path.open(Mode::Create)?;
        self.path.parent().sync_dir()?;
        create_file(&self.marker())?;
        self.path.parent().sync_dir()
    }

    /// Replaces the damaged history of a running node, which is synced up to the entry `durable`.
    pub(super) fn repair(
        &self,
        old: &CheckedFile,
        durable: Option<LogIndex>,
    ) -> Result<Opened, HistoryError> {
        // Without another server, no leader can have replaced an entry.
        let has_log = durable <= self.log.committed() || !self.has_peers();
        let new = if has_log { self.rebuild(durable, None)? } else { None };
        let old = || Overlay::new(old.clone());
        let logged = if has_log { durable } else { None };
        let mut new = new.map_or_else(|| self.salvage(&old, logged), Ok)?;
        if let Some(durable) = durable
            && new.upto() < Some(durable)
        {
            new.distrust(durable)?;
        }
        self.install(new)
    }

    /// Returns whether the disk has room for `len` more bytes of history.
    fn fits(&self, len: u64) -> io::Result<bool> {
        Ok(self.path.free_space()? >= len.saturating_add(RESERVE_LEN))
    }

    /// Returns whether a second history has to be left to the peers, for lack of room.
    fn is_too_large(&self) -> io::Result<bool> {
        let fits = || self.fits(self.path.stat()?.allocated);
        if !fits()? && !self.keeps_unread() {
            remove_damaged(&self.dir)?;
        }
        Ok(!fits()? && self.has_peers())
    }

    /// Returns a history up to the entry `upto` at least, if snapshot and log have all of it. The
    /// log counts only if that entry has `term`.
    fn rebuild(
        &self,
        upto: Option<LogIndex>,
        term: Option<Term>,
    ) -> Result<Option<Store>, HistoryError> {
        let Some(upto) = upto else { return self.create_new().map(Some) };
        if self.is_too_large()? {
            return Ok(None);
        }
        let snapshot = self.snapshots.findings.get().snapshot;
        for source in snapshot.map(Some).into_iter().chain([None]) {
            let mut new = self.create_new()?;
            let is_right = match source {
                Some(file) => {
                    let path = self.snapshots.path(file);
                    replay::from_snapshot(&mut new, &path, &self.log, Some(upto))
                        .map(|()| new.gap().is_empty())
                }
                None => replay::apply(&mut new, State::default(), &self.log, 0, upto)
                    .map(|last| term.is_none_or(|term| term == last)),
            };
            match is_right {
                Ok(true) => {
                    tracing::warn!(
                        %upto,
                        "restored the execution history from the snapshot and the log"
                    );
                    return Ok(Some(new));
                }
                Ok(false) | Err(HistoryError::Damaged(_) | HistoryError::Block(_)) => {}
                Err(error) => return Err(error),
            }
        }
        Ok(self.discard_new().map(|()| None)?)
    }

    /// Returns a new history with what can be read of the old one and of the copy in the snapshot.
    /// The log counts up to the entry `upto`.
    fn salvage(&self, old: OpenOld<'_>, upto: Option<LogIndex>) -> Result<Store, HistoryError> {
        let mut new = self.create_new()?;
        if self.is_too_large()? {
            tracing::warn!(
                kept = %damaged_history(&self.dir).display(),
                "no room to copy the damaged execution history: if no other server has it, keep \
                 this file, make as much room as it takes, and restart"
            );
            create_file(&self.unread_marker())?;
        } else {
            new.salvage(&|| self.open_old(old))?;
            self.salvage_unchecked(&mut new)?;
        }
        self.merge_snapshot(&mut new, upto).map(|()| new)
    }

    /// Adds the records that a page with a wrong checksum hides, although they are intact. They
    /// stay in the gap, because they can be outdated.
    fn salvage_unchecked(&self, new: &mut Store) -> Result<(), HistoryError> {
        let has_nothing = new.upto().is_none();
        if has_nothing || !new.gap().is_empty() {
            new.salvage(&|| self.open_unchecked(&self.path))?;
        }
        new.upto().filter(|_| has_nothing).map_or(Ok(()), |upto| new.distrust(upto))
    }

    /// Opens a damaged history without the checksums of its pages.
    fn open_unchecked(&self, path: &DiskPath) -> Result<Store, HistoryError> {
        self.open_old(&|| Overlay::with_valid_len(path.open(Mode::Read)?))
    }

    fn open_old(&self, old: OpenOld<'_>) -> Result<Store, HistoryError> {
        let old = Store::open(old()?, self.limits)?;
        Ok(self.check_owner(&old).map(|()| old)?)
    }

    /// Merges the copy in the snapshot into `store`, if there is one that can be read and fits.
    fn merge_snapshot(
        &self,
        store: &mut Store,
        upto: Option<LogIndex>,
    ) -> Result<(), HistoryError> {
        let Some(file) = self.snapshots.findings.get().snapshot else { return Ok(()) };
        if !self.fits(file.len.saturating_mul(2))? && self.has_peers() {
            return Ok(());
        }
        match replay::from_snapshot(store, &self.snapshots.path(file), &self.log, upto) {
            Err(HistoryError::Damaged(_) | HistoryError::Block(_)) => Ok(()),
            merged => merged,
        }
    }

    /// Creates an empty history beside the one in use.
    fn create_new(&self) -> Result<Store, HistoryError> {
        self.discard_new()?;
        Ok(self.open_own(&self.new_path())?.0)
    }

    fn discard_new(&self) -> io::Result<()> {
        let files = [self.new_path(), self.new_path().with_extension(SUMS)];
        files.iter().try_for_each(remove_if_there)
    }

    /// Makes `new` the history in use. A damaged one is kept for the operator, unless it would
    /// take the place of one that was never read.
    fn install(&self, mut new: Store) -> Result<Opened, HistoryError> {
        new.commit()?;
        drop(new);
        if self.marker().exists() && !self.keeps_unread() {
            put_aside(&self.dir)?;
        }
        self.name_new()?;
        self.open_own(&self.path)
    }

    /// If a crash separates the two files, the checksums do not fit the header, and are not used.
    fn name_new(&self) -> io::Result<()> {
        let (dir, sums) = (self.path.parent(), self.new_path().with_extension(SUMS));
        if sums.exists() {
            sums.rename(&self.path.with_extension(SUMS))?;
        }
        self.new_path().rename(&self.path)?;
        dir.sync_dir()?;
        remove_if_there(&self.marker())?;
        dir.sync_dir()
    }
}
