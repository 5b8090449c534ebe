//! The identity of a node in its data directory, `node.json`: [`NodeFacts`].

use std::io;
use std::net::SocketAddr;

use cronclave_base::codec::flipped_bit;
use cronclave_core::codec::log::Owner;
use cronclave_core::codec::startup::StoredNode;
use cronclave_core::id::{Boot, ClusterId, Incarnation, NodeId, NodeName};
use cronclave_core::state::level::Level;
use serde::{Deserialize, Serialize};

use super::error::DataDirError;
use super::files;
use super::fs::{DiskPath, Mode};
use super::names::NODE_FILE;

/// Format of the whole directory. Any change of the format of a file in it increases this number,
/// so that an older version rejects the directory before it changes anything.
/// `docs/reference/compatibility.md` lists all formats.
pub(super) const FORMAT: u64 = 2;

/// More bytes than the file has.
const LEN_MAX: u64 = 16 << 10;

/// Content of `node.json`.
#[derive(Clone, Debug)]
pub(super) struct NodeFacts {
    pub(super) id: NodeId,
    pub(super) incarnation: Incarnation,
    pub(super) name: NodeName,
    pub(super) cluster: Option<ClusterId>,
    pub(super) joins: Option<ClusterId>,
    pub(super) boot: Boot,
    /// Feature level of its cluster, as far as the node knows.
    pub(super) level: Level,
    /// Whether the directory has to have a superblock.
    pub(super) has_superblock: bool,
    /// Gossip addresses of the other voters, once they are known.
    pub(super) peers: Option<Vec<SocketAddr>>,
}

/// Content of `node.json` as JSON. IDs are hexadecimal, as in logs and errors.
#[derive(Serialize, Deserialize)]
struct NodeFile {
    format: u64,
    id: String,
    incarnation: String,
    name: NodeName,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    cluster: Option<String>,
    /// The only cluster that the node may join, before it belongs to one.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    joins: Option<String>,
    /// The version that last wrote the file, for people.
    version: String,
    boot: Boot,
    #[serde(default, skip_serializing_if = "is_first")]
    level: Level,
    /// Versions before 0.6.0 keep no superblock, and drop this field when they write the file.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    superblock: bool,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    peers: Option<Vec<SocketAddr>>,
}

fn is_first(level: &Level) -> bool {
    *level == Level::FIRST
}

/// The part of `node.json` that every version can read.
#[derive(Deserialize)]
struct FormatOnly {
    format: u64,
}

/// Reads the identity of the node; `None` if there is no `node.json`.
pub(super) fn read_node(dir: &DiskPath) -> Result<Option<NodeFacts>, DataDirError> {
    let path = dir.join(NODE_FILE);
    let Some(text) = files::read_start(&path, LEN_MAX).map_err(DataDirError::Io)? else {
        return Ok(None);
    };
    let (path, text) = (path.to_path_buf(), corrected(text));
    let damaged = |reason: String| DataDirError::Damaged { path: path.clone(), reason };
    let FormatOnly { format } =
        serde_json::from_slice(&text).map_err(|error| damaged(error.to_string()))?;
    if format > FORMAT {
        return Err(DataDirError::NewerFormat { path, found: format, known: FORMAT });
    }
    let file: NodeFile =
        serde_json::from_slice(&text).map_err(|error| damaged(error.to_string()))?;
    if file.level > Level::KNOWN {
        let (path, found, by) = (dir.to_path_buf(), file.level, file.version);
        return Err(DataDirError::NewerLevel { path, found, by });
    }
    let id = |text: &str| {
        let number = u64::from_str_radix(text, 16);
        number.map_err(|error| damaged(format!("{text:?} is not a valid id: {error}")))
    };
    let node = NodeFacts {
        id: NodeId(id(&file.id)?),
        incarnation: Incarnation(id(&file.incarnation)?),
        cluster: file.cluster.as_deref().map(id).transpose()?.map(ClusterId),
        joins: file.joins.as_deref().map(id).transpose()?.map(ClusterId),
        name: file.name,
        boot: file.boot,
        level: file.level,
        has_superblock: file.superblock,
        peers: file.peers,
    };
    if node.id != NodeId::derive(&node.name, node.incarnation) {
        return Err(damaged("id does not match name and incarnation".to_owned()));
    }
    Ok(Some(node))
}

/// Returns the facts of a node with this name, a new random incarnation, and no cluster.
pub(super) fn new_facts(dir: &DiskPath, name: &NodeName) -> Result<NodeFacts, DataDirError> {
    let incarnation = Incarnation(dir.fs().random().map_err(DataDirError::Io)?);
    let (id, name) = (NodeId::derive(name, incarnation), name.clone());
    Ok(NodeFacts {
        id,
        incarnation,
        name,
        cluster: None,
        joins: None,
        boot: Boot(0),
        level: Level::FIRST,
        has_superblock: false,
        peers: None,
    })
}

impl NodeFacts {
    /// Returns what these facts say about the other files.
    pub(super) fn stored(&self) -> StoredNode {
        let mut stored = StoredNode::new(Owner { node: self.id, cluster: self.cluster }, self.boot);
        stored.has_superblock = self.has_superblock;
        stored.has_peers = self.peers.as_ref().map(|peers| !peers.is_empty());
        stored
    }
}

/// Writes and syncs the identity of the node.
pub(super) fn write_node(dir: &DiskPath, node: &NodeFacts) -> io::Result<()> {
    write_facts(&dir.join(NODE_FILE), node)
}

/// Writes and syncs the identity of a node to the file `path`.
pub(super) fn write_facts(path: &DiskPath, node: &NodeFacts) -> io::Result<()> {
    let file = NodeFile {
        format: FORMAT,
        id: node.id.to_string(),
        incarnation: node.incarnation.to_string(),
        name: node.name.clone(),
        cluster: node.cluster.map(|cluster| cluster.to_string()),
        joins: node.joins.map(|cluster| cluster.to_string()),
        version: env!("CARGO_PKG_VERSION").to_owned(),
        boot: node.boot,
        level: node.level,
        superblock: node.has_superblock,
        peers: node.peers.clone(),
    };
    let mut text = serde_json::to_string_pretty(&file).map_err(io::Error::other)?;
    text.truncate(text.len() - "\n}".len());
    text += &ending(text.as_bytes());
    files::write_beside(path, text.as_bytes())
}

/// Returns the end of a file that begins with `start`: a last field with its checksum.
fn ending(start: &[u8]) -> String {
    format!(",\n  \"checksum\": \"{:08x}\"\n}}\n", crc32c::crc32c(start))
}

fn has_checksum(text: &[u8]) -> bool {
    let (start, end) = text.split_at(text.len().saturating_sub(ending(&[]).len()));
    ending(start).as_bytes() == end
}

/// Corrects one flipped bit, which could pass for a newer format or another cluster. Any other text
/// is left to the parser: older versions write no checksum.
fn corrected(mut text: Vec<u8>) -> Vec<u8> {
    flipped_bit::correct(&mut text, has_checksum);
    text
}

/// Returns whether the `node.json` on the disk has a flipped bit that a start corrects.
pub(super) fn needs_correction(dir: &DiskPath) -> bool {
    dir.join(NODE_FILE)
        .read(LEN_MAX)
        .ok()
        .flatten()
        .is_some_and(|text| corrected(text.clone()) != text)
}

/// Returns whether the disk has the `node.json` that the running node has written.
pub(super) fn is_intact(dir: &DiskPath) -> io::Result<bool> {
    let file = dir.join(NODE_FILE).open(Mode::Read)?;
    Ok(file.read_uncached(0, file.stat()?.len.min(LEN_MAX)).is_ok_and(|text| has_checksum(&text)))
}
