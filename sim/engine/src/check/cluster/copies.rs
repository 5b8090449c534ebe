//! The checker `copies`: while the original of a copied data directory keeps its sessions, no node
//! accepts the copy, and the copy starts no process and keeps its data.

use cronclave_core::node::io::Event;

use super::sink::Sink;
use super::view::View;
use crate::check::coverage::Situation;
use crate::check::observations::Observation;
use crate::words::host_name;

const CHECKER: &str = "copies";

/// Checks an observation. Returns whether it is one of a copy. The other checkers know one machine
/// for each node id, so they must not be shown those.
pub(crate) fn check(view: &View<'_>, sink: &mut Sink, seen: &Observation<'_>) -> bool {
    let Some(host) = seen.host() else { return false };
    if !view.machine(host).is_copy {
        if let Observation::Event { event: Event::MemberUp { name, addr }, .. } = seen
            && let Some(peer) = addr.parse().ok().and_then(|addr| view.host_of(addr))
            && view.machine(peer).is_copy
        {
            let text = format!("{} accepts the copy of {name} at {addr}", host_name(host));
            sink.violated(CHECKER, &text);
        }
        return false;
    }
    sink.compared(CHECKER, 1);
    if let Observation::Event { event: Event::Refused(_), .. } = seen {
        sink.note(Situation::CopyRejected);
    } else if let Observation::Started(start) = seen {
        sink.violated(CHECKER, &format!("the copy starts {}", start.execution));
    } else if let Observation::Halted { reason, .. } = seen {
        sink.violated(CHECKER, &format!("the copy halts: {reason}"));
    }
    true
}

/// A node is about to move its data aside. Neither a copy nor its original may.
pub(crate) fn check_data_kept(view: &View<'_>, sink: &mut Sink, host: usize, reason: &str) {
    let id = view.machine(host).config.id();
    if view.machines().any(|machine| machine.is_copy && machine.config.id() == id) {
        let text = format!("{} gives up its data because of a copy: {reason}", host_name(host));
        sink.violated(CHECKER, &text);
    }
}
