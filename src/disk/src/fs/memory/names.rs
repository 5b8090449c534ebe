//! The directories of a simulated file system: [`Names`].
//!
//! A change of a name is atomic, but durable only after a sync of its directory. A power failure
//! keeps or loses each unsynced change independently of the others.

use std::collections::{BTreeMap, BTreeSet};
use std::io::{self, ErrorKind};
use std::path::Path;
use std::sync::Arc;

use super::content::Keep;

/// The number of a file or a directory.
pub(super) type Inode = u64;

const ROOT: Inode = 0;

/// A directory, and a name in it.
pub(super) type Entry = (Inode, Arc<str>);

type Tree = BTreeMap<Inode, BTreeMap<Arc<str>, Inode>>;

/// A file that was created, renamed or removed.
#[derive(Clone, Debug)]
pub(super) struct NameChange {
    pub(super) inode: Inode,
    pub(super) from: Option<Entry>,
    pub(super) to: Option<Entry>,
}

impl NameChange {
    fn apply(&self, tree: &mut Tree) {
        // An earlier rename may be lost, so the file can still have any name.
        if self.from.is_some() {
            tree.values_mut().for_each(|dir| dir.retain(|_, inode| *inode != self.inode));
        }
        if let Some((dir, name)) = &self.to {
            tree.entry(*dir).or_default().insert(Arc::clone(name), self.inode);
        }
    }

    fn is_in(&self, dir: Inode) -> bool {
        self.from.iter().chain(&self.to).any(|entry| entry.0 == dir)
    }
}

#[derive(Clone, Debug, Default)]
pub(super) struct Names {
    seen: Tree,
    durable: Tree,
    unsynced: Vec<NameChange>,
}

impl Names {
    pub(super) fn find(&self, path: &Path) -> io::Result<Inode> {
        let mut names = path.to_str().unwrap_or_default().split(['/', '\\']);
        let found = names.try_fold(ROOT, |dir, name| match name {
            "" | "." => Some(dir),
            name => self.seen.get(&dir)?.get(name).copied(),
        });
        found.ok_or_else(|| ErrorKind::NotFound.into())
    }

    /// Returns the entry for `path`, of which only the directory has to exist.
    pub(super) fn entry(&self, path: &Path) -> io::Result<Entry> {
        let name = path.file_name().and_then(|it| it.to_str()).ok_or(ErrorKind::InvalidInput)?;
        Ok((self.find(path.parent().unwrap_or(path))?, name.into()))
    }

    pub(super) fn list(&self, dir: Inode) -> impl Iterator<Item = &str> {
        self.seen.get(&dir).into_iter().flat_map(BTreeMap::keys).map(|name| &**name)
    }

    pub(super) fn change(&mut self, change: NameChange) {
        change.apply(&mut self.seen);
        self.unsynced.push(change);
    }

    pub(super) fn sync(&mut self, dir: Inode) {
        let mut changes = std::mem::take(&mut self.unsynced).into_iter();
        while let Some(change) = changes.next() {
            // A rename into this directory needs the earlier changes of its file.
            let needs_it = |later: &NameChange| later.inode == change.inode && later.is_in(dir);
            match change.is_in(dir) || changes.as_slice().iter().any(needs_it) {
                true => change.apply(&mut self.durable),
                false => self.unsynced.push(change),
            }
        }
    }

    pub(super) fn lose_power(&mut self, keep: Keep<'_>) {
        for change in std::mem::take(&mut self.unsynced) {
            if !keep(1).is_empty() {
                change.apply(&mut self.durable);
            }
        }
        self.seen.clone_from(&self.durable);
    }

    /// Returns the files that have a name now.
    pub(super) fn named(&self) -> BTreeSet<Inode> {
        self.seen.values().flat_map(BTreeMap::values).copied().collect()
    }

    /// Returns the files that can have a name after a power failure.
    pub(super) fn recoverable(&self) -> BTreeSet<Inode> {
        let durable = self.durable.values().flat_map(BTreeMap::values).copied();
        durable.chain(self.unsynced.iter().map(|change| change.inode)).collect()
    }
}
