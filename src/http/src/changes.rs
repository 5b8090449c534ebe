//! Reads that wait for a change: `?index=` and `?wait=`.
//!
//! Each answer to a read has the header `X-Cronclave-Index`: the index of the last log entry that
//! it includes. A client that sends it back gets the next answer after a change, or when its time
//! limit is over. It may get an answer without a change, for example from a server that has just
//! started.

use std::sync::Arc;
use std::time::Duration;

use cronclave_base::id::LogIndex;
use cronclave_core::node::io::Event;
use cronclave_core::node::request::{Consistency, Reply, Request, View};
use cronclave_schedule::id::JobName;
use tokio::sync::broadcast::error::RecvError;

use super::error::ApiError;
use super::{ApiCall, mismatch};
use crate::api::access::visibility::is_own;

/// Default time for which a client waits.
const WAIT_DEFAULT: Duration = Duration::from_secs(30);

/// Maximum time for which a client can wait.
pub(super) const WAIT_MAX: Duration = Duration::from_secs(3_600);

impl ApiCall {
    /// Reads the index of this server's state, for the header `X-Cronclave-Index`.
    pub(super) async fn look(&self) -> Result<Box<View>, ApiError> {
        let reply = self.ask(Self::deadline(), Request::Read(Consistency::Stale)).await?;
        let Reply::View(view) = reply else { return Err(mismatch(&reply)) };
        self.see(&view);
        Ok(view)
    }

    /// If the call asks for it, waits for a change to `job` or its runs, or to any job if it is
    /// `None`.
    pub(super) async fn change(&mut self, job: Option<&JobName>) -> Result<(), ApiError> {
        let Some(index) = self.params.number("index")? else { return Ok(()) };
        let patience = self.params.duration("wait", WAIT_MAX)?.unwrap_or(WAIT_DEFAULT);
        let after = LogIndex(index as u64);
        let role = Arc::clone(&self.caller.role);
        let is_seen = |job: &JobName| !role.is_of_teams() || is_own(&role, job);
        let concerns = |event: &Event| concerns(event, job) && about(event).is_some_and(is_seen);
        let feed = self.api.config.feed.clone();
        // Subscribed before the state is read, so that no change is missed.
        let mut listener = feed.listen(None);
        let reply = self.ask(Self::deadline(), Request::Read(Consistency::Stale)).await?;
        let Reply::View(view) = reply else { return Err(mismatch(&reply)) };
        if feed.has_changed(after, view.applied.unwrap_or_default(), &concerns) {
            return Ok(());
        }
        let change = async {
            loop {
                match listener.next.recv().await {
                    Ok(published) if concerns(&published.event) => return,
                    Ok(_) => {}
                    Err(RecvError::Lagged(_)) => return,
                    Err(RecvError::Closed) => std::future::pending().await,
                }
            }
        };
        // If nothing has changed, the client gets the same answer again.
        self.wait_for(change, patience).await
    }
}

/// Whether an event is about `job` or its runs, or about any job if it is `None`.
pub(super) fn concerns(event: &Event, job: Option<&JobName>) -> bool {
    about(event).is_some_and(|name| job.is_none_or(|job| job == name))
}

/// Returns the job that an event is about.
pub(super) fn about(event: &Event) -> Option<&JobName> {
    match event {
        Event::RunStarted(row) | Event::RunEnded(row) | Event::RunMarked(row) => Some(&row.job),
        Event::JobStored(job) => Some(&job.spec.name),
        Event::JobDeleted(name) => Some(name),
        Event::ClusterJoined(_)
        | Event::LeadershipWon(_)
        | Event::LeadershipLost(_)
        | Event::LeaderKnown { .. }
        | Event::NoLeader(_)
        | Event::InDoubt(_)
        | Event::Settled { .. }
        | Event::MemberUp { .. }
        | Event::MemberDown { .. }
        | Event::MemberLeft { .. }
        | Event::VotersChanged { .. }
        | Event::Rejected { .. }
        | Event::Refused(_)
        | Event::ClockOff { .. }
        | Event::JobTrouble(_)
        | Event::DiskFull(_)
        | Event::DiskFree
        | Event::Launching(_)
        | Event::HistoryBehind { .. }
        | Event::HistoryCaughtUp
        | Event::TimeoutsChanged { .. }
        | Event::LevelRaised { .. }
        | Event::SettingNotice(_)
        | Event::AccessKnown(_)
        | Event::ClockSet { .. } => None,
    }
}
