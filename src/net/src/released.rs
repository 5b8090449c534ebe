//! Methods with the signatures that releases have had, for programs that use the library.

use std::time::Duration;

use crate::trust::{Authority, JoinToken, Role, ServerAddrs};

impl JoinToken {
    /// The same as [`JoinToken::issue`].
    pub fn new(
        authority: &Authority,
        (peers, gossip): (String, String),
        role: Role,
        valid_for: Duration,
    ) -> Self {
        Self::issue(authority, ServerAddrs { peers, gossip }, role, valid_for)
    }
}
