//! Changes of the membership: the bootstrap, learners, addresses and voters.
//!
//! **Invariants**
//! - Every change gets one [`Effect::MembershipDone`].
//! - The voters change through a joint membership, also where openraft could do it in one step. A
//!   learner recognises its own interrupted promotion by the two halves (see `learner_vote`), and
//!   so do servers of older versions.
//! - Each step of a change of voters is appended only to the membership that it was made for. So no
//!   membership has more than two sets of voters, and a late step undoes no other change.
//! - A leader appends no command after the entry that removes it.

use std::collections::{BTreeMap, BTreeSet};
use std::future::Future;

use openraft::errors::{ChangeMembershipError, ClientWriteError, RaftError};
use openraft::{ChangeMembers, EntryPayload, Precondition};

use super::effect::{Change, ChangeError, Effect, ProposeError};
use super::engine::{Engine, Raft};
use super::machine::Machine;
use super::status::Role;
use super::types::{LogId, Membership, Peer, StoredMembership, TypeConfig};
use crate::id::NodeId;

impl<M: Machine> Engine<M> {
    /// Bootstraps the cluster with these members. Only one of them may do this, and only once.
    pub fn initialize(&mut self, members: BTreeMap<NodeId, Peer>) {
        self.begin(Change::Initialize, |raft| async move {
            raft.initialize(members).await.map_err(|error| ChangeError::Refused(error.to_string()))
        });
    }

    /// Adds a server as a learner.
    pub fn add_learner(&mut self, id: NodeId, peer: Peer) {
        self.edit_nodes(Change::AddLearner(id), ChangeMembers::AddNodes([(id, peer)].into()));
    }

    /// Changes the voters through a joint membership. Voters that are not in the new set are
    /// removed from the cluster. It is refused if both it and an unfinished change remove the
    /// leader.
    pub fn change_voters(&mut self, voters: BTreeSet<NodeId>) {
        let present = self.reading().map(|reading| reading.membership_config.clone());
        self.begin(Change::Voters(voters.clone()), |raft| async move {
            let present = present.unwrap_or_default();
            // If the goal is the present set of voters, or a half of an unfinished change, no
            // further joint membership is needed.
            let joint = match present.get_joint_config().contains(&voters) {
                true => *present.log_id(),
                false => Some(enter_joint(&raft, &present, &voters).await?),
            };
            leave_joint(&raft, joint, voters).await
        });
    }

    /// Removes a learner.
    pub fn remove_learner(&mut self, id: NodeId) {
        self.edit_nodes(Change::RemoveLearner(id), ChangeMembers::RemoveNodes([id].into()));
    }

    /// Changes the address of a member. Each session begins with the identity of the peer, so a
    /// wrong address cannot connect this server to another one unnoticed.
    pub fn readdress(&mut self, id: NodeId, peer: Peer) {
        self.edit_nodes(Change::Readdress(id), ChangeMembers::SetNodes([(id, peer)].into()));
    }

    /// Returns the error for a proposal if a change of voters removes this leader.
    ///
    /// Voters that have the end of the change settle a doubt without it. So it could commit a later
    /// entry with an acknowledgement that a cut has taken back, and nobody would ask for its log.
    /// The refusal begins with the joint membership, because proposals wait in a queue.
    pub(super) fn removal_error(&self) -> Option<ProposeError> {
        let voters = self.reading()?.membership_config.get_joint_config().last()?;
        (!voters.contains(&self.config.id)).then_some(ProposeError::NotLeader { leader: None })
    }

    /// Begins a change that leaves the voters as they are.
    fn edit_nodes(&mut self, change: Change, edit: ChangeMembers<NodeId, Peer>) {
        self.begin(change, |raft| async move {
            raft.change_membership(edit, true).await.map(drop).map_err(change_error)
        });
    }

    /// Runs `work`, unless the change is refused, and reports the result.
    fn begin<F>(&mut self, change: Change, work: impl FnOnce(Raft<M>) -> F)
    where
        F: Future<Output = Result<(), ChangeError>> + Send + 'static,
    {
        self.idle_at = None;
        let raft = self.raft().ok_or(ChangeError::NotLeader { leader: None });
        let work = match raft.and_then(|raft| self.check_change(&change).map(|()| raft)) {
            Ok(raft) => work(raft),
            Err(error) => {
                return self.effects.push(Effect::MembershipDone { change, result: Err(error) });
            }
        };
        let _entered = self.host.enter();
        let effects = self.effects.clone();
        self.host.spawn(async move {
            let result = work.await;
            effects.push(Effect::MembershipDone { change, result });
        });
    }

    /// Checks that a change may begin. openraft lets a leader that is no longer a member append a
    /// membership, against its own assertion. From a joint membership, the first half of a new
    /// change of voters can already remove the leader.
    fn check_change(&self, change: &Change) -> Result<(), ChangeError> {
        let (status, me) = (&self.status, self.config.id);
        let goal = match change {
            // There is no leader before the bootstrap.
            Change::Initialize => return Ok(()),
            Change::Voters(goal) => Some(goal),
            Change::AddLearner(_) | Change::RemoveLearner(_) | Change::Readdress(_) => None,
        };
        if status.role != Role::Leader {
            return Err(ChangeError::NotLeader { leader: status.leader });
        }
        if !status.voters.contains(&me) {
            return Err(ChangeError::NotLeader { leader: None });
        }
        let (Some(goal), Some(reading)) = (goal, self.reading()) else { return Ok(()) };
        let halves = reading.membership_config.get_joint_config();
        // A change to one of the present halves takes a single step.
        let can_finish = halves.contains(goal)
            || halves.last().into_iter().chain([goal]).any(|half| half.contains(&me));
        if can_finish { Ok(()) } else { Err(ChangeError::InProgress) }
    }
}

/// Commits the joint membership of the latest voters and `goal`, and returns its entry.
async fn enter_joint<M: Machine>(
    raft: &Raft<M>,
    present: &StoredMembership,
    goal: &BTreeSet<NodeId>,
) -> Result<LogId, ChangeError> {
    let latest = present.get_joint_config().last().cloned().unwrap_or_default();
    // If a change is unfinished, the voters that only its older half has are removed now.
    let voters: BTreeSet<NodeId> = present.voter_ids().collect();
    let stays = |id: &NodeId| !voters.contains(id) || latest.contains(id) || goal.contains(id);
    let nodes = present.nodes().filter(|(id, _)| stays(id));
    let nodes: BTreeMap<NodeId, Peer> = nodes.map(|(id, peer)| (*id, peer.clone())).collect();
    let joint = Membership::new(vec![latest, goal.clone()], nodes);
    let joint = joint.map_err(|error| ChangeError::Refused(error.to_string()))?;
    // `present` was read before this task ran. Without the precondition, a change made in between
    // would be silently undone.
    let unchanged = Precondition::LastMembershipLogId { last_membership_log_id: *present.log_id() };
    let appended = raft.append_membership(joint, EntryPayload::Blank, [unchanged]).await;
    appended.map(|it| it.log_id).map_err(change_error)
}

/// Makes `half` the only set of voters, if the membership is still that of the entry `joint`. To
/// another joint membership openraft would add `half` as a third set, which followers reject.
pub(super) async fn leave_joint<M: Machine>(
    raft: &Raft<M>,
    joint: Option<LogId>,
    half: BTreeSet<NodeId>,
) -> Result<(), ChangeError> {
    let unchanged = Precondition::LastMembershipLogId { last_membership_log_id: joint };
    let goal = ChangeMembers::ReplaceAllVoters(half);
    raft.change_membership_if(goal, false, [unchanged]).await.map(drop).map_err(change_error)
}

fn change_error(error: RaftError<TypeConfig, ClientWriteError<TypeConfig>>) -> ChangeError {
    match error {
        RaftError::APIError(ClientWriteError::ForwardToLeader(forward)) => {
            ChangeError::NotLeader { leader: forward.leader_id }
        }
        // The entry may have reached other servers, so a later leader can still commit it.
        RaftError::APIError(ClientWriteError::LogEntryDiscarded(_)) | RaftError::Fatal(_) => {
            ChangeError::Unknown
        }
        RaftError::APIError(
            ClientWriteError::PreconditionFailed(_)
            | ClientWriteError::ChangeMembershipError(
                ChangeMembershipError::InProgress(_)
                | ChangeMembershipError::UncommittedLeaderLog(_),
            ),
        ) => ChangeError::InProgress,
        RaftError::APIError(ClientWriteError::ChangeMembershipError(error)) => {
            ChangeError::Refused(error.to_string())
        }
    }
}
