//! Messages about a [`Level`] that a server does not support, or that a cluster has not reached.

use super::peers::message::Hello;
use crate::node::request::RequestError;
use crate::state::level::Level;

/// Start of the reason of a halt because a newer version wrote something that this version cannot
/// read.
pub const TOO_OLD: &str = "this version is too old for its cluster";

/// Returns the reason why this server, `me`, must not continue with the cluster's new level, which
/// version `by` has set; `None` if it supports it.
pub(super) fn too_old_for(me: &Hello, level: Level, by: &str) -> Option<String> {
    let (mine, known) = (&me.version, me.level);
    (level > known).then(|| {
        format!(
            "{TOO_OLD}: version {by} raised it to level {level}, but this version, {mine}, \
             supports only level {known}. Install version {by} or a later one"
        )
    })
}

/// Returns the reason why this server, `me`, must not continue without an entry of the log that it
/// cannot read.
pub(super) fn too_old_to_read(me: &Hello, error: &str) -> String {
    let mine = &me.version;
    format!("{TOO_OLD}: a log entry was written by a later version than {mine}: {error}")
}

/// Returns the error for a write that needs a later level than the cluster has.
pub(super) fn too_low(cluster: Level, needed: Level) -> RequestError {
    RequestError::Invalid(format!(
        "the cluster has level {cluster}, but this needs level {needed}, which it gets when all \
         servers support it and none has upgrade-hold set"
    ))
}
