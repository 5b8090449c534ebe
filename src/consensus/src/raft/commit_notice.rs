//! Lets a new commit index travel with the next entries: [`CommitNotices`].
//!
//! openraft sends each follower an empty append after each commit. For a client that writes one
//! thing after another, these notices and their replies are half of all messages.

use std::pin::Pin;
use std::task::Context;
use std::time::Duration;

use futures_util::FutureExt as _;
use openraft::raft::AppendEntriesRequest;
use openraft::rt::{AsyncRuntime, Instant as _};

use super::runtime::{Host, Instant};
use super::types::TypeConfig;

/// Longest time that a notice waits for entries.
const HOLD_MAX: Duration = Duration::from_millis(2);

/// More entries are expected if the last two appends were at most this far apart.
const GAP_MAX: Duration = Duration::from_millis(10);

type Request = AppendEntriesRequest<TypeConfig>;

/// The notice that waits in the stream to one follower.
#[derive(Default)]
pub(super) struct CommitNotices {
    held: Option<(Request, Pin<Box<<Host as AsyncRuntime>::Sleep>>)>,
    /// When entries were sent last.
    sent: Option<Instant>,
    expects_more: bool,
}

impl CommitNotices {
    /// Returns `request` if it has to be sent now. It replaces the notice that waits, since every
    /// request has the newest commit index.
    pub(super) fn pass(&mut self, request: Request, is_awaited: bool) -> Option<Request> {
        let (now, held) = (Instant::now(), self.held.take());
        if !request.entries.is_empty() {
            let before = self.sent.replace(now);
            self.expects_more = before.is_some_and(|at| now <= at + Host::unslowed(GAP_MAX));
        } else if self.expects_more && !is_awaited {
            let new_alarm = || Box::pin(Host::sleep(Host::unslowed(HOLD_MAX)));
            self.held = Some((request, held.map_or_else(new_alarm, |(_, alarm)| alarm)));
            return None;
        }
        Some(request)
    }

    /// Returns the notice if it has waited long enough, or if nothing can follow it.
    pub(super) fn take_due(&mut self, cx: &mut Context<'_>, is_last: bool) -> Option<Request> {
        let due = self.held.take_if(|(_, alarm)| is_last || alarm.poll_unpin(cx).is_ready());
        due.map(|(request, _)| request)
    }
}
