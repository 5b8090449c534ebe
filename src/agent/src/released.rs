//! Methods under the names that releases have had, for programs that use the library.

use std::sync::Arc;

use cronclave_handle::http_auth::HttpAuth;

use crate::node_io::TokioWorld;

impl TokioWorld {
    /// The same as [`TokioWorld::with_auth`].
    #[must_use]
    pub fn with_door(self, door: Arc<HttpAuth>) -> Self {
        self.with_auth(door)
    }
}
