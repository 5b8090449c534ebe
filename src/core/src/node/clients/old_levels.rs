//! Requests to a cluster below level 9, whose leader does not check roles.

use super::requests::What;
use crate::jobs::access::Credential;
use crate::node::replica::Replica;
use crate::node::request::RequestError;
use crate::state::level::Level;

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
