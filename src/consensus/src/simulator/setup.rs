//! The size and the settings of a cluster, which the first bytes of an input choose.

use std::time::Duration;

use crate::id::NodeId;
use crate::membership::Profile;
use crate::raft::{EngineConfig, LogBounds};

/// Number of bytes at the start of an input that choose the settings.
pub const SETUP_LEN: usize = 8;

/// Numbers of servers, each as often as the fuzzer should choose it.
const SIZES: [usize; 16] = [3, 3, 3, 3, 3, 3, 3, 1, 2, 4, 4, 4, 5, 5, 6, 7];

/// A number that is used up by one choice after the other.
pub(super) struct Choices(pub(super) u64);

impl Choices {
    pub(super) fn below(&mut self, bound: usize) -> usize {
        let choice = self.0 % bound as u64;
        self.0 /= bound as u64;
        choice as usize
    }

    pub(super) fn one_in(&mut self, count: usize) -> bool {
        self.below(count) == count - 1
    }

    pub(super) fn of<T: Copy>(&mut self, all: &[T]) -> T {
        all[self.below(all.len())]
    }
}

#[derive(Clone, Debug)]
pub(super) struct Setup {
    pub(super) servers: usize,
    /// Number of the first voters.
    pub(super) first_voters: usize,
    /// Whether the servers found the cluster by pledges. Otherwise the first one just does it.
    pub(super) pledges: bool,
    /// The `bootstrap-expect` of the servers that are no founders.
    pub(super) others_expect: usize,
    /// The timings of gossip, if it runs. Then leaders also run the autopilot.
    pub(super) gossip: Option<Profile>,
    pub(super) grace: Duration,
    pub(super) segment_len: u64,
    pub(super) sector_len: usize,
    /// Most bytes that one read of a snapshot returns.
    pub(super) chunk_len: usize,
    /// The settings of all engines, apart from their ids.
    pub(super) config: EngineConfig,
    pub(super) seed: u64,
}

impl Setup {
    /// Returns default settings, with fixed founders and without gossip.
    pub(super) fn plain(servers: usize, first_voters: usize, seed: u64) -> Self {
        Self {
            servers,
            first_voters,
            pledges: false,
            others_expect: 0,
            gossip: None,
            grace: Duration::ZERO,
            segment_len: 1 << 20,
            sector_len: 4_096,
            chunk_len: usize::MAX,
            config: EngineConfig::new(NodeId(0)),
            seed,
        }
    }

    /// Returns the settings that `bytes` choose for this number of servers.
    pub(super) fn sized(servers: usize, seed: u64, mut bytes: [u8; SETUP_LEN]) -> Self {
        let size = SIZES.iter().position(|it| *it == servers).expect("the size was checked");
        bytes[0] = bytes[0] - bytes[0] % SIZES.len() as u8 + size as u8;
        Self { seed, ..Self::read(bytes) }
    }

    pub(super) fn read(bytes: [u8; SETUP_LEN]) -> Self {
        let [mut size, mut bootstrap, mut members, mut files, mut log, mut more, ..] =
            bytes.map(|byte| Choices(byte.into()));
        let servers: usize = size.of(&SIZES);
        let first_voters = servers.saturating_sub(size.of(&[0, 0, 0, 0, 1, 1, 2, 4])).max(1);
        let profile = members.of(&[Profile::Local, Profile::Local, Profile::Lan, Profile::Wan]);
        Self {
            servers,
            first_voters,
            pledges: bootstrap.one_in(6),
            others_expect: bootstrap.of(&[0, first_voters, first_voters, servers]),
            gossip: members.one_in(4).then_some(profile),
            grace: Duration::from_millis(members.of(&[300, 3_600_000])),
            segment_len: files.of(&[1 << 20, 300]),
            sector_len: 32,
            chunk_len: files.of(&[1 << 20, 1 << 20, 300]),
            config: EngineConfig {
                batch_bytes: more.of(&[1, 100, 1 << 20]),
                log: LogBounds {
                    snapshot_after_bytes: log.of(&[1 << 20, 1, 1, 300]),
                    keep_entries: log.of(&[0, 0, 2, 20]),
                    keep_bytes: 2_000,
                    bytes_max: more.of(&[1 << 20, 600]),
                },
                ..EngineConfig::new(NodeId(0))
            },
            seed: u16::from_le_bytes([bytes[6], bytes[7]]).into(),
        }
    }

    /// Returns whether more servers want to found the cluster than the founders expect.
    pub(super) fn is_contested(&self) -> bool {
        self.pledges && self.first_voters < self.servers && self.others_expect > 0
    }

    pub(super) fn engine(&self, id: NodeId) -> EngineConfig {
        EngineConfig { id, ..self.config.clone() }
    }
}
