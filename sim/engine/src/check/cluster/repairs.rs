//! The checker `repairs`: no node reports damage or a differing digest without a cause.

use super::sink::Sink;
use super::view::{Machine, View};
use crate::words::host_name;

const CHECKER: &str = "repairs";

/// Checks that a node has found no damage, and no difference from another server, unless the
/// plan has given it a reason: its own files were touched, or the servers have lost their log.
pub(crate) fn check_false_alarms(view: &View<'_>, sink: &mut Sink, host: usize) {
    let Some(node) = view.machine(host).node.and_then(|it| it.at_rest) else {
        return;
    };
    let (counts, name) = (node.repair_counts(), host_name(host));
    let is_touched =
        |it: Machine<'_>| it.lost_disks > 0 || it.disk.is_corrupt || it.disk.was_damaged;
    if counts.files.found > 0 && !is_touched(view.machine(host)) {
        sink.violated(CHECKER, &format!("{name} finds damage in files that nobody has touched"));
    } else if counts.differences > 0
        && (view.log.has_log() || !view.machines().any(is_touched))
        && view.machine(host).lost_disks == 0
        && !view.machine(host).disk.is_corrupt
    {
        sink.violated(CHECKER, &format!("{name} has other digests than another server"));
    }
}
