//! Settings of an engine, and the reasons why it cannot start.

use std::time::Duration;

use openraft::{Config, SnapshotPolicy};

use crate::id::NodeId;

/// Greatest factor for the times of Raft. With it a leader sends one heartbeat a second.
pub const MULTIPLIER_MAX: u32 = 10;

/// Largest snapshot that a server accepts: twice the greatest history.
const SNAPSHOT_LEN_MAX: u64 = 2 << 40;

/// Number of commits that can wait for the state machine: one for each proposal that can be open.
const COMMITS_WAITING_MAX: u64 = 16_384;

/// Settings of an engine.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct EngineConfig {
    /// Id of this node.
    pub id: NodeId,
    /// Least factor for all times, from 1 to 10.
    pub multiplier: u32,
    /// Interval between a leader's heartbeats.
    pub heartbeat: Duration,
    /// Shortest time that a candidate waits after the lease has expired.
    pub election_min: Duration,
    /// Longest such time, and the length of the lease.
    pub election_max: Duration,
    /// Size limits of the log.
    pub log: LogBounds,
    /// Maximum number of bytes of entries in one message, unless a single entry has more. A
    /// heartbeat has to wait for a message that has begun to leave.
    pub batch_bytes: u64,
    /// Largest snapshot that is accepted, in bytes.
    pub snapshot_bytes_max: u64,
}

/// Size limits of the log before and after a snapshot.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct LogBounds {
    /// A snapshot is taken when the log has grown by this many bytes since the last one, or by the
    /// size of the last one if that is more; but at the latest when it has grown by half of
    /// `bytes_max`.
    pub snapshot_after_bytes: u64,
    /// Bytes of log covered by a snapshot that are kept for slow followers.
    pub keep_bytes: u64,
    /// Entries covered by a snapshot that are kept for slow followers.
    pub keep_entries: u64,
    /// A leader accepts no proposals while this many bytes of its log are not covered by a durable
    /// snapshot.
    pub bytes_max: u64,
}

impl Default for LogBounds {
    fn default() -> Self {
        Self {
            snapshot_after_bytes: 64 << 20,
            keep_bytes: 256 << 20,
            keep_entries: 500_000,
            bytes_max: 1 << 30,
        }
    }
}

impl EngineConfig {
    /// Returns the default settings for node `id`.
    pub fn new(id: NodeId) -> Self {
        Self {
            id,
            multiplier: 1,
            heartbeat: Duration::from_millis(100),
            election_min: Duration::from_millis(120),
            election_max: Duration::from_millis(250),
            log: LogBounds::default(),
            batch_bytes: 32 << 10,
            snapshot_bytes_max: SNAPSHOT_LEN_MAX,
        }
    }

    /// Returns how long an answer of a follower or a quorum stays valid.
    pub fn lease(&self) -> Duration {
        self.election_max * self.multiplier
    }

    /// Returns the settings of openraft.
    ///
    /// # Errors
    /// If the multiplier is out of range, or openraft rejects the settings.
    pub(super) fn raft(&self) -> Result<Config, BootError> {
        let millis = |duration: Duration| {
            u64::try_from((duration * self.multiplier).as_millis()).unwrap_or(u64::MAX)
        };
        if !(1..=MULTIPLIER_MAX).contains(&self.multiplier) {
            return Err(BootError::Config(format!(
                "raft-multiplier {} is not valid: expected 1 to 10",
                self.multiplier
            )));
        }
        let config = Config {
            cluster_name: "cronclave".to_owned(),
            heartbeat_interval: millis(self.heartbeat),
            election_timeout_min: millis(self.election_min),
            election_timeout_max: millis(self.election_max),
            enable_pre_vote: Some(true),
            // A leader that restarts within its lease would otherwise serve reads from an old
            // state.
            enable_leader_restore: Some(false),
            snapshot_policy: SnapshotPolicy::Never,
            max_in_snapshot_log_to_keep: u64::MAX,
            max_payload_entries: 4_096,
            // Commits queue up here behind a slow entry. A full queue would stop Raft's core.
            state_machine_channel_size: Some(COMMITS_WAITING_MAX),
            ..Config::default()
        };
        config.validate().map_err(|error| BootError::Config(error.to_string()))
    }
}

/// Reason why an engine cannot start.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum BootError {
    /// The settings contradict each other.
    #[error("{0}")]
    Config(String),
    /// The log on disk is damaged.
    #[error("the log is damaged: {0}")]
    Log(String),
    /// The snapshot on disk is damaged, or missing where the log needs it.
    #[error("the snapshot is damaged: {0}")]
    Snapshot(String),
    /// Raft rejects the data on disk.
    #[error("Raft cannot start: {0}")]
    Raft(String),
}
