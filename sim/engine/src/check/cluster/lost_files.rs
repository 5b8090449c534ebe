//! The checker `lost files`: a node that starts under its old id has all that it had before it lost
//! files, and it takes a new id only after such a loss.

use cronclave_core::codec::record::Recovered;
use cronclave_core::consensus::survey;

use super::sink::Sink;
use crate::check::exemptions::Exemption;
use crate::words::host_name;

const CHECKER: &str = "lost files";

/// A node starts with an empty disk. `has_lost` says whether a fault may have hit its promises.
pub(crate) fn check_rejoin(sink: &mut Sink, host: usize, reason: &str, has_lost: bool) {
    if !Exemption::RejoinAfterLoss.allows(has_lost) {
        let name = host_name(host);
        sink.violated(CHECKER, &format!("{name} gives up its vote and its intact log: {reason}"));
    }
}

/// Compares the log with which a node starts with the one that it had `before` it lost files.
pub(crate) fn check_log(
    sink: &mut Sink,
    host: usize,
    (before, recovered): (&Recovered, &Recovered),
    is_truncated: bool,
) {
    // A server in doubt fetches its last entries again before it votes.
    let may_lack_end = !is_truncated && recovered.doubt.is_some();
    sink.compared(CHECKER, 1);
    let last = |log| survey(log).ok().and_then(|it| it.last).map(|it| (it.term, it.index));
    let term = |log| survey(log).ok().and_then(|it| it.term);
    if term(recovered) < term(before) || (last(recovered) < last(before) && !may_lack_end) {
        let text = format!("{} starts under its old id with less than it had", host_name(host));
        sink.violated(CHECKER, &text);
    }
}
