//! Checks of requests that the leader of an older version cannot make.

use std::sync::Arc;

use super::requests::What;
use crate::jobs::access::Credential;
use crate::jobs::job::JobSpec;
use crate::node::level::too_low;
use crate::node::replica::Replica;
use crate::node::request::{RequestError, Write};
use crate::state::command::{Command, Timing};
use crate::state::level::Level;
use crate::time::Wall;

/// Checks the role of a client against this server's state, while the cluster's level is so low
/// that neither the leader nor the replicated state does.
pub(super) fn authorize(what: &What, replica: &Replica) -> Result<(), RequestError> {
    let What::Write { write, by: Some(by) } = what else { return Ok(()) };
    let checked = replica.read(|state| match state.level() >= Level::TRANSACTIONS {
        true => Ok(()),
        // A server that has applied nothing yet knows no roles, and no jobs that they hide.
        false
            if state.cluster().is_none() && matches!(by.credential, Some(Credential::Token(_))) =>
        {
            Err(RequestError::NoLeader("this server has not joined its cluster yet".to_owned()))
        }
        false => write.authorize(state, by),
    });
    checked.unwrap_or(Ok(()))
}

/// Refuses a job that needs a later level than the leader's version knows. That leader would skip
/// the fields that it does not know, such as `lease`, and save an ordinary job.
pub(super) fn check_jobs(write: &Write, leader: Level, cluster: Level) -> Result<(), RequestError> {
    if leader >= Level::KNOWN {
        return Ok(());
    }
    let timing = Timing { anchor: Wall::EPOCH, next: None };
    let needs = |spec: &Arc<JobSpec>| Command::PutJob { spec: Arc::clone(spec), timing }.level();
    match jobs_in(write).map(needs).max() {
        Some(needed) if needed > leader => Err(too_low(cluster, needed)),
        Some(_) | None => Ok(()),
    }
}

#[expect(clippy::wildcard_enum_match_arm, reason = "no other write has a job")]
fn jobs_in(write: &Write) -> impl Iterator<Item = &Arc<JobSpec>> {
    let (single, edits) = match write {
        Write::PutJob(spec) => (Some(spec), &[][..]),
        Write::Batch(edits) => (None, &edits[..]),
        Write::Part(part) => (None, &part.edits[..]),
        _ => (None, &[][..]),
    };
    single.into_iter().chain(edits.iter().filter_map(|edit| edit.after.job()))
}
