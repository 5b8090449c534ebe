//! Refuses jobs that the leader of an older version would save without some of their fields.
//!
//! A leader rejects what needs a later level than the cluster has. One of an older version cannot:
//! it skips the fields that it does not know, such as `lease`, and sees an ordinary job.

use std::sync::Arc;
use std::time::Duration;

use cronclave_base::time::Wall;
use cronclave_core::node::request::{Consistency, RequestError, Write};
use cronclave_jobs::jobs::job::JobSpec;
use cronclave_scheduler::state::command::{Command, Timing};
use cronclave_scheduler::state::level::Level;
use tokio::time::{sleep, timeout_at};

use super::ApiCall;
use super::error::ApiError;

/// Time for a leader to raise the level, if the last server has just been upgraded.
const RAISE_TIME: Duration = Duration::from_millis(500);

impl ApiCall {
    /// Fails if one of these writes saves a job that needs a later level than the cluster has.
    pub(super) async fn check_level<'a>(
        &self,
        writes: impl Iterator<Item = &'a Write> + Send,
    ) -> Result<(), ApiError> {
        let jobs: Vec<&Arc<JobSpec>> = writes.flat_map(jobs_with_options).collect();
        if jobs.is_empty() || self.has_newest_level().await {
            return Ok(());
        }
        let mut level = self.whole_state(Consistency::Linearizable).await?.level();
        // A new cluster is about to get its level, and its leader holds the write until then.
        if level == Level::FIRST {
            return Ok(());
        }

        let timing = Timing { anchor: Wall::default(), next: None };
        let needs =
            |spec: &Arc<JobSpec>| Command::PutJob { spec: Arc::clone(spec), timing }.level();
        let Some(needed) = jobs.into_iter().map(needs).max().filter(|it| *it > level) else {
            return Ok(());
        };
        sleep(RAISE_TIME).await;
        level = self.whole_state(Consistency::Linearizable).await?.level();
        if level >= needed {
            return Ok(());
        }
        Err(ApiError::from(RequestError::Invalid(format!(
            "the cluster has level {level}, but this needs level {needed}, which it gets when all \
             servers support it and none has upgrade-hold set"
        ))))
    }

    /// A level never falls, so the state of this server is proof enough.
    async fn has_newest_level(&self) -> bool {
        let stale = &self.api.reads[usize::from(true)];
        let view = timeout_at(Self::deadline(), stale.read(&self.api.backend)).await;
        matches!(view, Ok(Ok(Some(view))) if view.state.level() >= Level::KNOWN)
    }
}

#[expect(clippy::wildcard_enum_match_arm, reason = "no other write has a job")]
fn jobs_with_options(write: &Write) -> impl Iterator<Item = &Arc<JobSpec>> {
    let (single, edits) = match write {
        Write::PutJob(spec) => (Some(spec), &[][..]),
        Write::Batch(edits) => (None, &edits[..]),
        Write::Part(part) => (None, &part.edits[..]),
        _ => (None, &[][..]),
    };
    let edited = edits.iter().filter_map(|it| it.after.job());
    single.into_iter().chain(edited).filter(|it| it.rules.is_some())
}
