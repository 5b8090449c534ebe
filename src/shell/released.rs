//! The names and signatures that releases have had, for programs that use this crate as a library.
//! Nothing in the crate itself uses them.

use std::sync::Arc;

use cronclave_common::http_auth::HttpAuth;
pub use cronclave_common::{job_definition as definition, process_limits as limits};
pub use cronclave_providers::discovery as finder;

use super::node_io::TokioWorld;
pub use crate::codec::text_encoding as saved_text;

/// The execution history, now in [`disk::history`](cronclave_disk::history).
pub mod archive {
    pub use cronclave_disk::history::{HistorySummary as Look, inspect as look, *};
}

/// The check of HTTP callers, now in [`http_auth`](cronclave_common::http_auth).
pub mod door {
    pub use cronclave_common::http_auth::{AuthError as Stranger, HttpAuth as Door, *};
}

/// The events of a node, now in [`event_feed`](cronclave_common::event_feed).
pub mod feed {
    pub use cronclave_common::event_feed::{FeedEvent as Told, RunCall as Called, *};
}

/// The node on tokio, now in [`node_io`](crate::shell::node_io).
pub mod world {
    pub use cronclave_common::client::{Call, Client, QUEUE_LEN_MAX};

    pub use crate::shell::node_io::{InputChannels as Sources, ServerStorage as Keeper, *};
}

impl TokioWorld {
    /// The same as [`TokioWorld::with_auth`].
    #[must_use]
    pub fn with_door(self, door: Arc<HttpAuth>) -> Self {
        self.with_auth(door)
    }
}
