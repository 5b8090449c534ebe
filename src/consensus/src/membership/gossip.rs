//! Format of gossip: the identity [`Gossiper`], the bytes of a datagram, and the timings of a
//! [`Profile`].

use std::net::{IpAddr, SocketAddr};
use std::num::{NonZeroU8, NonZeroUsize};
use std::time::Duration;

use bytes::{Buf, BufMut, Bytes, BytesMut};
use cronclave_base::UnknownValue;
use foca::{Codec, Header, Member, PeriodicParams, PostcardCodec};
use serde::{Deserialize, Serialize};

use crate::codec::{decode, encode};
use crate::id::{Boot, ClusterId, NodeId};
use crate::time::Wall;

/// Maximum length of a datagram: it fits into an Ethernet frame, with room for tunnels and for
/// encryption.
pub const DATAGRAM_LEN_MAX: usize = 1_370;

/// First byte of a gossip datagram. After it come the cluster id (8 bytes, 0 for none) and foca's
/// message.
const VERSION: u8 = 0xc1;

const PREFIX_LEN: usize = 9;

/// First byte of a datagram in which a node reports its data to a node of another cluster. After it
/// come the sender's cluster id (8 bytes) and [`Holdings`] as a value of the codec, which may get
/// more fields. Encrypted datagrams begin with 0xc2.
const HOLDINGS: u8 = 0xc3;

/// Amount of data on a node's disk. It serves to compare clusters that were meant to be one: an
/// operator who gives up one of them has to know what is lost with it.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Holdings {
    /// Number of log entries, including those covered by the snapshot.
    pub entries: u64,
    /// Number of items in the state, as the application counts them.
    pub jobs: u64,
    /// Time of the last entry applied.
    pub last: Wall,
    /// The TCP port for sessions, if the node is a server.
    #[serde(default, rename = "peer_port@2")]
    pub peer_port: Option<u16>,
    /// Whether the node is a server whose cluster has replaced another one.
    #[doc(hidden)]
    #[serde(default, rename = "has_predecessors@2")]
    pub has_predecessors: bool,
}

/// Receiver id for a node of which only the address is known. No node has this id.
const ANYONE: NodeId = NodeId(0);

/// Identity of a node in gossip.
///
/// The order decides which of two identities with the same node id is newer: the one with the later
/// boot, then with the later generation. The other fields only break ties, so that all nodes agree.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct Gossiper {
    /// Node id.
    pub id: NodeId,
    /// The node's current boot, or that of a dead copy whose place it has taken back.
    pub boot: Boot,
    /// Number of times that the node was declared dead since this boot and came back.
    pub generation: u32,
    /// Address for its gossip datagrams.
    pub gossip: SocketAddr,
    /// The TCP port for sessions, at the same IP address.
    pub peer_port: u16,
    /// Whether the node is a server (otherwise it is an agent).
    pub server: bool,
}

impl Gossiper {
    /// Returns the address at which the node accepts sessions.
    pub fn peer_addr(&self) -> SocketAddr {
        SocketAddr::new(self.gossip.ip(), self.peer_port)
    }

    /// Returns the receiver for a node of which only the address is known.
    pub(super) fn anyone_at(gossip: SocketAddr) -> Self {
        Self { id: ANYONE, boot: Boot(0), generation: 0, gossip, peer_port: 0, server: false }
    }

    /// Returns the same identity without the scope and flow of its address, which the encoding
    /// drops.
    pub(super) fn canonical(mut self) -> Self {
        self.gossip = SocketAddr::new(self.gossip.ip(), self.gossip.port());
        self
    }

    /// Returns whether this is a later boot of the same node at another address.
    pub(super) fn displaces(&self, other: &Self) -> bool {
        self.id == other.id && self.boot > other.boot && self.gossip != other.gossip
    }

    fn is_possible(&self) -> bool {
        self.id != ANYONE && is_sendable(self.gossip)
    }
}

/// Returns whether a datagram to `addr` goes to a single node.
pub(super) fn is_sendable(addr: SocketAddr) -> bool {
    let broadcast = match addr.ip() {
        IpAddr::V4(ip) => ip.is_broadcast(),
        IpAddr::V6(_) => false,
    };
    addr.port() != 0 && !addr.ip().is_unspecified() && !addr.ip().is_multicast() && !broadcast
}

impl foca::Identity for Gossiper {
    type Addr = NodeId;

    fn renew(&self) -> Option<Self> {
        Some(Self { generation: self.generation.checked_add(1)?, ..*self })
    }

    fn addr(&self) -> NodeId {
        self.id
    }

    fn win_addr_conflict(&self, adversary: &Self) -> bool {
        self > adversary
    }
}

/// Reason why a datagram was dropped.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum DatagramError {
    /// It is not one of this program's datagrams, or has an unknown version.
    #[error("a gossip packet of another program or version")]
    Foreign,
    /// It is longer than [`DATAGRAM_LEN_MAX`].
    #[error("a gossip packet of {0} bytes, but at most {DATAGRAM_LEN_MAX} are allowed")]
    TooLong(usize),
    /// It comes from another cluster.
    #[error("a gossip packet of cluster {theirs}, but this node belongs to cluster {ours}")]
    OtherCluster {
        /// The cluster of the sender.
        theirs: ClusterId,
        /// The cluster of this node.
        ours: ClusterId,
    },
    /// It cannot be decoded.
    #[error("an invalid gossip packet: {0}")]
    Malformed(String),
    /// It would make the roster exceed its maximum size.
    #[error("a gossip packet with more nodes than a cluster can have")]
    Full,
}

/// Returns foca's message with the prefix before it.
pub(super) fn wrap(cluster: Option<ClusterId>, message: &[u8]) -> Bytes {
    let mut bytes = BytesMut::with_capacity(PREFIX_LEN + message.len());
    bytes.put_u8(VERSION);
    bytes.put_u64_le(cluster.unwrap_or_default().0);
    bytes.put_slice(message);
    bytes.freeze()
}

/// Splits a datagram into the sender's cluster and foca's message.
pub(super) fn unwrap(bytes: &[u8]) -> Result<(Option<ClusterId>, &[u8]), DatagramError> {
    if bytes.len() > DATAGRAM_LEN_MAX {
        return Err(DatagramError::TooLong(bytes.len()));
    }
    let Some((prefix, message)) = bytes.split_first_chunk::<PREFIX_LEN>() else {
        return Err(DatagramError::Foreign);
    };
    let [version, cluster @ ..] = *prefix;
    if version != VERSION {
        return Err(DatagramError::Foreign);
    }
    let cluster = ClusterId(u64::from_le_bytes(cluster));
    Ok(((cluster != ClusterId(0)).then_some(cluster), message))
}

/// Returns the cluster of the sender of any datagram, if it has one.
#[doc(hidden)]
pub fn cluster_of(bytes: &[u8]) -> Option<ClusterId> {
    unwrap(bytes).map_or_else(|_| Some(unwrap_holdings(bytes)?.0), |(cluster, _)| cluster)
}

/// Returns a datagram that reports the data of a node in `cluster`.
pub(super) fn wrap_holdings(cluster: ClusterId, holdings: &Holdings) -> Bytes {
    let mut bytes = BytesMut::new();
    bytes.put_u8(HOLDINGS);
    bytes.put_u64_le(cluster.0);
    bytes.put_slice(&encode(holdings));
    bytes.freeze()
}

/// Returns the cluster and the data in such a datagram; `None` if it is of another kind or damaged.
pub(super) fn unwrap_holdings(bytes: &[u8]) -> Option<(ClusterId, Holdings)> {
    let (&[first, ref cluster @ ..], holdings) = bytes.split_first_chunk::<PREFIX_LEN>()?;
    let cluster = ClusterId(u64::from_le_bytes(*cluster));
    let is_one = first == HOLDINGS && cluster != ClusterId(0) && bytes.len() <= DATAGRAM_LEN_MAX;
    if !is_one {
        return None;
    }
    Some((cluster, decode("what a node holds", holdings).ok()?))
}

/// Reason why foca's part of a datagram cannot be decoded or encoded.
#[derive(Debug, thiserror::Error)]
pub(super) enum CodecError {
    #[error("{0}")]
    Postcard(postcard::Error),
    #[error("a node without an id or address")]
    Impossible,
}

/// Encodes foca's messages as postcard, and checks senders and members when it decodes them.
#[derive(Clone, Copy, Debug)]
pub(super) struct GossipCodec {
    /// Id of this node. A message to [`ANYONE`] is read as one to this node.
    pub(super) me: NodeId,
}

impl Codec<Gossiper> for GossipCodec {
    type Error = CodecError;

    fn encode_header(
        &mut self,
        header: &Header<Gossiper>,
        buf: impl BufMut,
    ) -> Result<(), CodecError> {
        PostcardCodec.encode_header(header, buf).map_err(CodecError::Postcard)
    }

    fn decode_header(&mut self, buf: impl Buf) -> Result<Header<Gossiper>, CodecError> {
        let mut header: Header<Gossiper> =
            PostcardCodec.decode_header(buf).map_err(CodecError::Postcard)?;
        if !header.src.is_possible() {
            return Err(CodecError::Impossible);
        }
        if header.dst.id == ANYONE {
            header.dst.id = self.me;
        }
        Ok(header)
    }

    fn encode_member(
        &mut self,
        member: &Member<Gossiper>,
        buf: impl BufMut,
    ) -> Result<(), CodecError> {
        PostcardCodec.encode_member(member, buf).map_err(CodecError::Postcard)
    }

    fn decode_member(&mut self, buf: impl Buf) -> Result<Member<Gossiper>, CodecError> {
        let member: Member<Gossiper> =
            PostcardCodec.decode_member(buf).map_err(CodecError::Postcard)?;
        if member.id().is_possible() { Ok(member) } else { Err(CodecError::Impossible) }
    }
}

/// Gossip timings for different networks. The values are those of memberlist's profiles, which
/// Dkron uses.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum Profile {
    /// One data centre.
    #[default]
    Lan,
    /// Across data centres.
    Wan,
    /// Within one machine.
    Local,
}

impl std::str::FromStr for Profile {
    type Err = UnknownValue;

    fn from_str(text: &str) -> Result<Self, UnknownValue> {
        match text {
            "lan" => Ok(Self::Lan),
            "wan" => Ok(Self::Wan),
            "local" => Ok(Self::Local),
            _ => Err(UnknownValue("lan, wan, local")),
        }
    }
}

struct Timings {
    probe_period_ms: u64,
    probe_rtt_ms: u64,
    suspicion_mult: u32,
    gossip_period_ms: u64,
    gossip_fanout: usize,
    feed_period_ms: u64,
    revive_period_ms: u64,
    indirect_probes: usize,
    retransmit_mult: u8,
}

impl Profile {
    fn timings(self) -> Timings {
        match self {
            Self::Lan => Timings {
                probe_period_ms: 1_000,
                probe_rtt_ms: 500,
                suspicion_mult: 4,
                gossip_period_ms: 200,
                gossip_fanout: 3,
                feed_period_ms: 30_000,
                revive_period_ms: 10_000,
                indirect_probes: 3,
                retransmit_mult: 4,
            },
            Self::Wan => Timings {
                probe_period_ms: 5_000,
                probe_rtt_ms: 3_000,
                suspicion_mult: 6,
                gossip_period_ms: 500,
                gossip_fanout: 4,
                feed_period_ms: 60_000,
                revive_period_ms: 30_000,
                indirect_probes: 3,
                retransmit_mult: 4,
            },
            Self::Local => Timings {
                probe_period_ms: 1_000,
                probe_rtt_ms: 200,
                suspicion_mult: 3,
                gossip_period_ms: 100,
                gossip_fanout: 3,
                feed_period_ms: 15_000,
                revive_period_ms: 5_000,
                indirect_probes: 1,
                retransmit_mult: 2,
            },
        }
    }

    /// Returns how long a suspected member has to show that it is alive, in a cluster of `size`
    /// nodes: the multiplier, times the probe period, times log10 of the size if that is above 1.
    pub fn suspicion(self, size: usize) -> Duration {
        let timings = self.timings();
        // Tenths of log10, from the binary logarithm: exact arithmetic on every machine.
        let log10_tenths = size.max(1).ilog2().saturating_mul(3).max(10);
        Duration::from_millis(timings.probe_period_ms) * timings.suspicion_mult * log10_tenths / 10
    }

    pub(super) fn foca_config(self, size: usize, forget_after: Duration) -> foca::Config {
        let timings = self.timings();
        let some = |count: usize| NonZeroUsize::new(count.max(1)).expect("at least 1");
        let every = |period_ms: u64, members: usize| {
            let frequency = Duration::from_millis(period_ms);
            Some(PeriodicParams { frequency, num_members: some(members) })
        };
        let digits = u8::try_from(size.max(1).ilog10() + 1).expect("at most 20 digits");
        let transmissions = timings.retransmit_mult.saturating_mul(digits).max(1);
        foca::Config {
            probe_period: Duration::from_millis(timings.probe_period_ms),
            probe_rtt: Duration::from_millis(timings.probe_rtt_ms),
            num_indirect_probes: some(timings.indirect_probes),
            max_transmissions: NonZeroU8::new(transmissions).expect("at least 1"),
            suspect_to_down_after: self.suspicion(size),
            remove_down_after: Some(forget_after),
            max_packet_size: some(DATAGRAM_LEN_MAX - PREFIX_LEN),
            notify_down_members: true,
            periodic_announce: every(timings.feed_period_ms, 1),
            periodic_announce_to_down_members: every(timings.revive_period_ms, 2),
            periodic_gossip: every(timings.gossip_period_ms, timings.gossip_fanout),
        }
    }
}
