//! Methods under the names that releases have had, for programs that use the library.

use cronclave_base::time::Wall;
use cronclave_core::node::io::Event;
use cronclave_jobs::model::access::Rank;

use crate::event_feed::{Feed, RunCall};
use crate::http_auth::{AuthError, Caller, HttpAuth, Origin};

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
