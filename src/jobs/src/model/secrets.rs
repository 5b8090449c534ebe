//! Secrets that jobs use by name, so that their values are not in the job: [`Secret`].
//!
//! The state holds secrets encrypted, with a key that the nodes have and the state does not. So the
//! log, snapshots and backups do not reveal them. A node receives only the secrets that its runs
//! use.

use serde::{Deserialize, Serialize};

use crate::time::Wall;

/// The first bytes of a value that is encrypted with the key that agents do not get.
pub const SERVER_KEY_MARK: &[u8] = b"\xc3vault";

/// A secret, as the cluster stores it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Secret {
    /// The value, encrypted by the server that received it.
    pub sealed: Vec<u8>,
    /// Patterns for the names of the jobs that may use the secret; `*` matches any text. Empty for
    /// all jobs.
    pub jobs: Vec<String>,
    /// When the secret was last set.
    pub set: Wall,
    /// What may use the secret. With `None`, jobs may, and notification rules if `jobs` is empty.
    #[serde(default, rename = "users@2")]
    pub users: Option<SecretUsers>,
}

/// What may use a secret.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub enum SecretUsers {
    /// Only jobs.
    Jobs,
    /// Only notification rules.
    Rules,
    /// Jobs and notification rules.
    Both,
}

impl Secret {
    /// Returns whether jobs may use the secret, as far as they match its patterns.
    pub fn is_for_jobs(&self) -> bool {
        self.users != Some(SecretUsers::Rules)
    }

    /// Returns whether notification rules may use the secret.
    pub fn is_for_rules(&self) -> bool {
        self.users.map_or(self.jobs.is_empty(), |users| users != SecretUsers::Jobs)
    }
}
