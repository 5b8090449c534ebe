//! Removal of servers from the Raft configuration by clients. The leader decides, and keeps a
//! server without which the cluster would stop.

use super::voter_changes::needed;
use super::{Context, Lead, LeadEffect, Leading};
use crate::id::NodeId;
use crate::membership::autopilot::{Role, Server};
use crate::node::peers::message::{Message, Refusal};
use crate::node::request::{REQUEST_TIMEOUT, RequestError};
use crate::time::Mono;

/// A server that a client wants to remove.
#[derive(Debug)]
pub(super) struct Removal {
    pub(super) target: NodeId,
    /// Until when the client waits. A removal that was answered as failed must not happen later.
    pub(super) until: Mono,
}

impl Lead {
    /// Handles the request of a client of `from`, which may be this node, to remove a server.
    pub(in crate::node) fn on_dismiss(
        &mut self,
        context: &Context<'_>,
        from: NodeId,
        id: u64,
        member: &str,
        is_forced: bool,
    ) {
        let target = match (self.leads(context), &self.leading) {
            (true, Some(leading)) => {
                find(context, leading, member, is_forced).map_err(Refusal::Failed)
            }
            (true, None) | (false, _) => Err(Refusal::NotLeader),
        };
        match target {
            Ok(target) => {
                let until = context.now.mono + REQUEST_TIMEOUT;
                if let Some(Leading { voter_changes, .. }) = &mut self.leading {
                    voter_changes.removals.insert((from, id), Removal { target, until });
                }
                self.look_again();
            }
            Err(refusal) => self.send(from, Message::Dismissed { id, result: Err(refusal) }),
        }
    }

    /// Answers the requests whose servers are out of the configuration. A removed server that is
    /// alive is told to stop, because it would join again otherwise.
    pub(super) fn answer_removals(&mut self, context: &Context<'_>) {
        let raft = context.raft();
        if !raft.is_settled || raft.is_joint {
            return;
        }
        let Some(Leading { voter_changes, .. }) = &mut self.leading else { return };
        let is_out = |removal: &mut Removal| !raft.members.contains_key(&removal.target);
        let done = voter_changes.removals.extract_if(.., |_, removal| is_out(removal));
        for ((from, id), Removal { target, .. }) in done {
            let message = Message::Dismissed { id, result: Ok(()) };
            self.effects.push_back(LeadEffect::Send { to: from, message });
            if target != self.me {
                self.effects.push_back(LeadEffect::Send { to: target, message: Message::Retire });
            }
        }
    }
}

/// Returns the server with this name or id. If several incarnations have the name, a dead one is
/// chosen.
fn find(
    context: &Context<'_>,
    leading: &Leading,
    member: &str,
    is_forced: bool,
) -> Result<NodeId, RequestError> {
    let (changes, now) = (&leading.voter_changes, context.now.mono);
    let servers = changes.configured(context);
    let view = changes.view(context, &servers, &[]);
    let is_meant =
        |server: &&Server| server.name.as_str() == member || server.id.to_string() == member;
    let answers = |server: &Server| changes.autopilot.answers(now, &view, server);
    let meant = servers.iter().filter(is_meant).min_by_key(|server| answers(server));
    let server = meant.ok_or_else(|| RequestError::ServerNotFound(member.to_owned()))?;
    if answers(server) && !is_forced {
        return Err(RequestError::ServerAlive(server.name.clone()));
    }
    if server.role == Role::Voter {
        let checked = changes.autopilot.check_without(now, &view, server.id);
        let needed = |missing: Vec<_>| needed(&server.name, &missing);
        checked.map_err(|missing| RequestError::ServerNeeded(needed(missing)))?;
    }
    Ok(server.id)
}
