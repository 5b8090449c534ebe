//! Servers that do not support the [`Level`] of their cluster: why they halt.

use super::peers::message::Hello;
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
