//! The names and signatures that releases have had, for programs that use this crate as a library.
//! Nothing in the crate itself uses them.

use std::sync::Arc;
use std::time::Duration;

use tokio::runtime::Handle;
use tokio::sync::mpsc;

use super::client::Client;
use super::event_feed::{Feed, RunCall};
use super::http_auth::{AuthError, Caller, HttpAuth, Origin};
use super::node_io::TokioWorld;
use super::notify::{MailConfig, Notifier};
use super::trust::{Authority, JoinToken, Role, ServerAddrs, Vault};
use crate::id::NodeName;
use crate::jobs::access::Rank;
use crate::node::io::{Event, Input};
use crate::time::Wall;

pub use super::{discovery as finder, job_definition as definition, process_limits as limits};
pub use crate::codec::text_encoding as saved_text;

/// The execution history, now in [`disk::history`](crate::shell::disk::history).
pub mod archive {
    pub use crate::shell::disk::history::{HistorySummary as Look, inspect as look, *};
}

/// The check of HTTP callers, now in [`http_auth`](crate::shell::http_auth).
pub mod door {
    pub use crate::shell::http_auth::{AuthError as Stranger, HttpAuth as Door, *};
}

/// The events of a node, now in [`event_feed`](crate::shell::event_feed).
pub mod feed {
    pub use crate::shell::event_feed::{FeedEvent as Told, RunCall as Called, *};
}

/// The node on tokio, now in [`node_io`](crate::shell::node_io).
pub mod world {
    pub use crate::shell::client::{Call, Client, QUEUE_LEN_MAX};
    pub use crate::shell::node_io::{InputChannels as Sources, ServerStorage as Keeper, *};
}

impl Feed {
    /// The same as [`Feed::publish`].
    pub fn tell(&self, event: Event) {
        self.publish(event);
    }

    /// The same as [`Feed::publish_call`].
    pub fn tell_call(&self, called: RunCall) {
        self.publish_call(called);
    }
}

impl HttpAuth {
    /// The same as [`HttpAuth::check`].
    ///
    /// # Errors
    /// If the caller is rejected.
    pub fn admit(
        &self,
        token: Option<&str>,
        origin: Origin,
        (now, needs): (Wall, Rank),
    ) -> Result<Caller, AuthError> {
        self.check(token, origin, now, needs)
    }
}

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

impl Notifier {
    /// The same as [`Notifier::of_server`].
    ///
    /// # Errors
    /// If TLS cannot be set up on this machine.
    pub fn new(
        server: NodeName,
        (mail, vault): (Option<MailConfig>, Option<Vault>),
        (node, answers): (Client, mpsc::Sender<Input>),
        runtime: Handle,
    ) -> Result<Self, String> {
        Self::of_server(server, mail, vault, node, answers, runtime)
    }
}

impl TokioWorld {
    /// The same as [`TokioWorld::with_auth`].
    #[must_use]
    pub fn with_door(self, door: Arc<HttpAuth>) -> Self {
        self.with_auth(door)
    }
}
