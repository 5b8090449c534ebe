//! Compressed storage for old log entries: [`Pack`].
//!
//! Most of the entries that are kept in memory are there for followers that lag far behind, and are
//! hardly ever read.

use std::sync::Arc;

use bytes::Bytes;

/// Several log entries, compressed together.
pub(super) struct Pack {
    packed: Box<[u8]>,
    len: usize,
}

impl Pack {
    pub(super) fn new(plain: &[u8]) -> Self {
        Self { packed: lz4_flex::block::compress(plain).into(), len: plain.len() }
    }

    fn open(&self) -> Bytes {
        let plain = lz4_flex::block::decompress(&self.packed, self.len);
        plain.expect("it was compressed here").into()
    }
}

/// Cache of the pack that was decompressed last. Entries are read in order, so the next one is
/// often in the same pack.
#[derive(Default)]
pub(super) struct Opened(Option<(Arc<Pack>, Bytes)>);

impl Opened {
    /// Returns the decompressed bytes of a pack.
    pub(super) fn get(&mut self, pack: &Arc<Pack>) -> &Bytes {
        let known = self.0.take().filter(|(known, _)| Arc::ptr_eq(known, pack));
        &self.0.insert(known.unwrap_or_else(|| (Arc::clone(pack), pack.open()))).1
    }
}
