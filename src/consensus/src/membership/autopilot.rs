//! Changes that the leader makes to the Raft configuration, so that it follows the live servers.
//!
//! [`Autopilot::next_step`] compares the Raft configuration with the live servers and returns one
//! step, which the leader carries out before it asks for the next. A new server first becomes a
//! learner. It becomes a voter once it has everything that was committed when it joined. If there
//! is a dead voter, it replaces that one: preferably its own former identity, if it lost its disk,
//! or else any other.
//!
//! **Invariants**
//! - There is no new step while an earlier change is unfinished.
//! - A change of voters is proposed only if a majority of the old voters and one of the new voters
//!   have answered the leader since the change was first wanted, and have written everything that
//!   the log held at that time. So the change can be committed, and the cluster works afterwards.
//!   Gossip does not count here, since it takes seconds to notice a dead server.
//! - The leader is never removed: it first transfers leadership. The last voter is never removed.
//! - A dead voter keeps its vote until another server replaces it, an operator removes it, or its
//!   grace period is over.
//!
//! **Left out on purpose**
//! - The number in `bootstrap-expect`: it matters only for the bootstrap. Operators who add servers
//!   want as many copies as there are voters, and a cluster that removed dead voters to return to
//!   this number would silently have fewer.
//! - A dead server is not made a voter again, and a slow one does not lose its vote.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use crate::id::{LogIndex, NodeId, NodeName};
use crate::quorum;
use crate::time::Mono;

/// Default grace period: time for which a dead server keeps its vote.
pub const GRACE_DEFAULT: Duration = Duration::from_secs(72 * 60 * 60);

/// Default lease: time for which Raft relies on a follower's answer.
const LEASE_DEFAULT: Duration = Duration::from_millis(250);

/// Number of leases without an answer after which a voter is not relied on.
const SILENT_LEASES: u32 = 4;

/// Number of leases without an answer after which a voter may be replaced. A restart takes less.
const GONE_LEASES: u32 = 20;

/// How much longer a server with a full disk may be silent. It may not answer heartbeats, and its
/// other messages are rarer.
const FULL_SILENT_FOR: Duration = Duration::from_secs(2);

/// Role of a server in the Raft configuration.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Role {
    /// A voter.
    Voter,
    /// A follower without a vote.
    Learner,
}

/// Health of a server, according to gossip and to Raft's own traffic.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Health {
    /// The server is alive.
    Alive,
    /// The server is dead.
    Dead {
        /// Time at which the death was noticed, or at which this node began to watch.
        since: Mono,
    },
}

/// Whether a server is to stay in the cluster.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Wish {
    /// The server stays.
    Stay,
    /// The server was asked to leave.
    Leave,
}

/// A server in the Raft configuration.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Server {
    /// Node id.
    pub id: NodeId,
    /// Node name.
    pub name: NodeName,
    /// Its address according to the configuration.
    pub addr: String,
    /// Role of the server.
    pub role: Role,
    /// Last entry known to be the same as in the leader's log; `None` if that is not known.
    pub matched: Option<LogIndex>,
    /// Time at which the leader sent the last request that this server has answered; if there is
    /// none, a time just before the leader was elected.
    pub answered: Mono,
    /// Whether its disk is full, so that it cannot confirm entries.
    pub disk_full: bool,
    /// Whether it is alive.
    pub health: Health,
    /// Whether it is to stay in the cluster.
    pub wish: Wish,
}

/// A live server of this cluster whose name and address are certain.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Present {
    /// Node id.
    pub id: NodeId,
    /// Node name.
    pub name: NodeName,
    /// Address at which it accepts sessions.
    pub addr: String,
    /// Whether it is to stay in the cluster.
    pub wish: Wish,
}

/// Whether a change of the configuration is under way.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Change {
    /// No: the last configuration is committed, and is not a joint one.
    Settled,
    /// Yes.
    InFlight,
}

/// The leader's view of the servers and the log.
#[derive(Clone, Debug)]
pub struct View<'a> {
    /// Id of the leader.
    pub leader: NodeId,
    /// The Raft configuration.
    pub servers: &'a [Server],
    /// Servers that have a session with the leader, whether they are in the configuration or not.
    pub present: &'a [Present],
    /// Whether a change is under way.
    pub change: Change,
    /// The last committed entry.
    pub committed: LogIndex,
    /// The last entry in the leader's log.
    pub last: LogIndex,
}

/// One change of the Raft configuration.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Step {
    /// Add a server as a learner.
    AddLearner {
        /// Node id.
        id: NodeId,
        /// Node name.
        name: NodeName,
        /// Address at which it accepts sessions.
        addr: String,
    },
    /// Make a learner a voter.
    Promote {
        /// Node id.
        id: NodeId,
        /// All voters after the change.
        voters: BTreeSet<NodeId>,
    },
    /// Replace a voter by a learner in one change.
    Replace {
        /// The voter to remove.
        old: NodeId,
        /// The learner that becomes a voter.
        new: NodeId,
        /// All voters after the change.
        voters: BTreeSet<NodeId>,
    },
    /// Remove a voter.
    Remove {
        /// Node id.
        id: NodeId,
        /// All voters after the change.
        voters: BTreeSet<NodeId>,
    },
    /// Remove a learner.
    RemoveLearner {
        /// Node id.
        id: NodeId,
    },
    /// Transfer leadership to this voter, because the leader is to leave.
    HandOver {
        /// The next leader.
        to: NodeId,
    },
    /// Change the address of a server.
    Readdress {
        /// Node id.
        id: NodeId,
        /// Node name.
        name: NodeName,
        /// New address at which it accepts sessions.
        addr: String,
    },
}

/// Decides on changes of the Raft configuration. A new one is created for each term of the leader.
/// See the module's documentation.
#[derive(Clone, Debug)]
pub struct Autopilot {
    grace: Duration,
    lease: Duration,
    /// For each learner, the last entry that was committed when it was first seen.
    catch_up_targets: BTreeMap<NodeId, LogIndex>,
    trial: Option<Trial>,
    /// Servers that cannot be relied on even if they answer.
    unhealthy: BTreeSet<NodeId>,
}

/// A change of voters that waits until enough servers have confirmed that they can support it.
#[derive(Clone, Debug)]
struct Trial {
    /// The voters before the change, and after it.
    change: [BTreeSet<NodeId>; 2],
    /// Time at which the change was first wanted.
    since: Mono,
    /// Last entry of the log at that time.
    last: LogIndex,
}

impl Autopilot {
    /// Returns an autopilot that removes dead servers after the time `grace`.
    pub fn new(grace: Duration) -> Self {
        Self {
            grace,
            lease: LEASE_DEFAULT,
            catch_up_targets: BTreeMap::new(),
            trial: None,
            unhealthy: BTreeSet::new(),
        }
    }

    /// Sets the time for which Raft relies on an answer.
    pub fn with_lease(self, lease: Duration) -> Self {
        Self { lease, ..self }
    }

    /// Changes the length of the leader's lease.
    pub fn set_lease(&mut self, lease: Duration) {
        self.lease = lease;
    }

    /// Sets the servers that cannot be relied on even if they answer.
    pub(crate) fn set_unhealthy(&mut self, unhealthy: BTreeSet<NodeId>) {
        self.unhealthy = unhealthy;
    }

    /// Returns the next step, or `None` if nothing needs to change or the change must wait.
    pub fn next_step(&mut self, now: Mono, view: &View<'_>) -> Option<Step> {
        self.update_catch_up_targets(view);
        let step = match view.change {
            Change::InFlight => None,
            Change::Settled => self
                .leave(now, view)
                .or_else(|| self.promote(now, view))
                .or_else(|| add(view))
                .or_else(|| self.remove_dead(now, view))
                .or_else(|| readdress(view)),
        };
        self.await_confirmation(now, view, step)
    }

    /// Returns whether a change waits for answers of followers, which come with the next
    /// heartbeats.
    pub fn is_waiting(&self) -> bool {
        self.trial.is_some()
    }

    /// Returns whether a server of the configuration has answered the leader lately.
    pub fn answers(&self, now: Mono, view: &View<'_>, server: &Server) -> bool {
        let silence = now.saturating_since(server.answered);
        let more = if server.disk_full { FULL_SILENT_FOR } else { Duration::ZERO };
        server.id == view.leader || silence < self.lease * SILENT_LEASES + more
    }

    /// Checks whether the cluster would keep a quorum without the voter `id`.
    ///
    /// # Errors
    /// Returns the voters that are missing for a quorum. `id` can be one of them if the present
    /// voters have none, and so cannot agree to the change.
    pub fn check_without(
        &self,
        now: Mono,
        view: &View<'_>,
        id: NodeId,
    ) -> Result<(), Vec<NodeName>> {
        let mut rest = view.voters();
        rest.remove(&id);
        if self.can_become(now, view, &rest) {
            return Ok(());
        }
        if !self.can_become(now, view, &view.voters()) {
            rest.insert(id);
        }
        let missing = view.servers.iter().filter(|server| rest.contains(&server.id));
        let missing = missing.filter(|server| !self.is_reliable(now, view, server));
        Err(missing.map(|server| server.name.clone()).collect())
    }

    /// Holds a change of voters back until a majority of the old voters and one of the new voters
    /// have answered requests sent since the change was first wanted.
    fn await_confirmation(
        &mut self,
        now: Mono,
        view: &View<'_>,
        step: Option<Step>,
    ) -> Option<Step> {
        let (voters, newcomer) = match &step {
            Some(Step::Promote { id, voters }) => (voters, Some(*id)),
            Some(Step::Replace { new, voters, .. }) => (voters, Some(*new)),
            Some(Step::Remove { voters, .. }) => (voters, None),
            None
            | Some(
                Step::AddLearner { .. }
                | Step::RemoveLearner { .. }
                | Step::HandOver { .. }
                | Step::Readdress { .. },
            ) => {
                self.trial = None;
                return step;
            }
        };
        debug_assert!(view.change == Change::Settled, "one change of the voters at a time");
        debug_assert!(!voters.is_empty(), "the last voter is never removed");
        debug_assert!(
            voters.contains(&view.leader) || !view.voters().contains(&view.leader),
            "a leader does not remove itself"
        );
        // Answers count only for the change for which they were awaited.
        let change = [view.voters(), voters.clone()];
        let trial = self.trial.take().filter(|trial| trial.change == change);
        let trial = trial.unwrap_or(Trial { change, since: now, last: view.last });
        // An older answer may be from a server that has died since. A joint membership takes effect
        // when it is appended, so one without a quorum would stop the cluster.
        let answers = |server: &Server| server.id == view.leader || server.answered >= trial.since;
        let has_confirmed = |server: &Server| {
            let has_all = server.matched >= Some(trial.last) && !server.disk_full;
            server.id == view.leader || (answers(server) && has_all)
        };
        // An additional voter may raise the quorum, so all voters have to answer.
        let is_larger = voters.len() > view.voters().len();
        let has_to_answer = |server: &&Server| match is_larger {
            true => voters.contains(&server.id),
            false => Some(server.id) == newcomer,
        };
        // One with a full disk may be alive without following this leader.
        let follows = |it: &Server| {
            answers(it) && (it.id == view.leader || !it.disk_full || it.matched.is_some())
        };
        let is_confirmed = view.has_quorum(&view.voters(), has_confirmed)
            && view.has_quorum(voters, has_confirmed)
            && view.servers.iter().filter(has_to_answer).all(follows);
        if is_confirmed {
            return step;
        }
        self.trial = Some(trial);
        None
    }

    fn update_catch_up_targets(&mut self, view: &View<'_>) {
        let learners = view.servers.iter().filter(|server| server.role == Role::Learner);
        let learners: BTreeSet<NodeId> = learners.map(|server| server.id).collect();
        self.catch_up_targets.retain(|id, _| learners.contains(id));
        for id in learners {
            // The target is fixed: under load, a learner might never reach the latest commit index.
            self.catch_up_targets.entry(id).or_insert(view.committed);
        }
    }

    /// Returns the step that makes a learner a voter once it has caught up. It replaces its own
    /// dead former identity or another dead voter, if there is one. While a voter is silent but not
    /// yet given up, the learner waits: an additional voter beside a dead one would only raise the
    /// quorum.
    fn promote(&self, now: Mono, view: &View<'_>) -> Option<Step> {
        let ready = |server: &&Server| {
            let target = self.catch_up_targets.get(&server.id);
            server.role == Role::Learner
                && server.health == Health::Alive
                && server.wish == Wish::Stay
                && self.is_reliable(now, view, server)
                && server.matched.is_some_and(|matched| Some(&matched) >= target)
        };
        view.servers.iter().filter(ready).find_map(|learner| {
            let mut voters = view.voters();
            voters.insert(learner.id);
            let namesake = view.servers.iter().find(|other| {
                other.role == Role::Voter && other.name == learner.name && other.id != learner.id
            });
            let old = match namesake {
                // A live server keeps its vote, even if a learner claims its name.
                Some(old) if old.health == Health::Alive || old.id == view.leader => return None,
                Some(old) => Some(old),
                None => self.longest_silent(now, view),
            };
            let step = match old {
                // The silent voter may only be restarting. A dead one with the learner's name is
                // its former identity, so there is no need to wait for that one.
                Some(old) if namesake.is_none() && !self.is_gone(now, view, old) => return None,
                Some(old) => {
                    voters.remove(&old.id);
                    Step::Replace { old: old.id, new: learner.id, voters: voters.clone() }
                }
                None => Step::Promote { id: learner.id, voters: voters.clone() },
            };
            self.can_become(now, view, &voters).then_some(step)
        })
    }

    /// Returns the voter that has been silent for the longest time, if any is silent.
    fn longest_silent<'a>(&self, now: Mono, view: &View<'a>) -> Option<&'a Server> {
        let silent =
            |server: &&Server| server.role == Role::Voter && !self.answers(now, view, server);
        view.servers.iter().filter(silent).min_by_key(|server| server.answered)
    }

    /// Returns whether a voter has been silent for so long that another server may replace it.
    fn is_gone(&self, now: Mono, view: &View<'_>, server: &Server) -> bool {
        let silence = now.saturating_since(server.answered);
        server.id != view.leader && silence >= self.lease * GONE_LEASES
    }

    /// Returns the step that removes a server that has been dead for longer than the grace period,
    /// or a learner that has come back with a new identity.
    fn remove_dead(&self, now: Mono, view: &View<'_>) -> Option<Step> {
        let dead = view.servers.iter().filter_map(|server| match server.health {
            Health::Alive => None,
            Health::Dead { since } => Some((server, now.saturating_since(since) >= self.grace)),
        });
        let mut dead = dead.filter(|(server, _)| server.id != view.leader);
        dead.find_map(|(server, is_overdue)| match server.role {
            Role::Learner => {
                let is_reborn = view
                    .present
                    .iter()
                    .any(|present| present.name == server.name && present.id != server.id);
                (is_overdue || is_reborn).then_some(Step::RemoveLearner { id: server.id })
            }
            Role::Voter => is_overdue.then(|| self.remove(now, view, server.id)).flatten(),
        })
    }

    /// Returns the step that removes a server that was asked to leave. A leader that could not be
    /// removed keeps its leadership.
    fn leave(&self, now: Mono, view: &View<'_>) -> Option<Step> {
        let mut leavers = view.servers.iter().filter(|server| server.wish == Wish::Leave);
        leavers.find_map(|leaver| match leaver.role {
            Role::Learner => Some(Step::RemoveLearner { id: leaver.id }),
            Role::Voter if leaver.id != view.leader => self.remove(now, view, leaver.id),
            Role::Voter => {
                // A transfer is pointless unless the next leader can then remove this server.
                self.remove(now, view, leaver.id)?;
                let heirs = view.servers.iter().filter(|server| {
                    server.role == Role::Voter
                        && server.id != leaver.id
                        && self.is_reliable(now, view, server)
                        && server.wish == Wish::Stay
                });
                heirs.max_by_key(|heir| heir.matched).map(|heir| Step::HandOver { to: heir.id })
            }
        })
    }

    fn remove(&self, now: Mono, view: &View<'_>, id: NodeId) -> Option<Step> {
        let mut voters = view.voters();
        voters.remove(&id);
        self.can_become(now, view, &voters).then_some(Step::Remove { id, voters })
    }

    /// Returns whether a majority of the current voters, and one of the voters `next`, can be
    /// relied on.
    fn can_become(&self, now: Mono, view: &View<'_>, next: &BTreeSet<NodeId>) -> bool {
        let is_reliable = |server: &Server| self.is_reliable(now, view, server);
        view.has_quorum(&view.voters(), is_reliable) && view.has_quorum(next, is_reliable)
    }

    /// Returns whether a server can be relied on to confirm entries.
    fn is_reliable(&self, now: Mono, view: &View<'_>, server: &Server) -> bool {
        let can_confirm =
            server.id == view.leader || (self.answers(now, view, server) && !server.disk_full);
        can_confirm && !self.unhealthy.contains(&server.id)
    }
}

/// Returns the step that adds a new server as a learner, unless a live server has the same name.
fn add(view: &View<'_>) -> Option<Step> {
    let newcomer = view.present.iter().find(|present| {
        let is_known = view.servers.iter().any(|server| {
            server.id == present.id
                || (server.name == present.name && server.health == Health::Alive)
        });
        !is_known && present.wish == Wish::Stay
    })?;
    let Present { id, name, addr, .. } = newcomer.clone();
    Some(Step::AddLearner { id, name, addr })
}

fn readdress(view: &View<'_>) -> Option<Step> {
    let moved = view.present.iter().find(|present| {
        view.servers.iter().any(|server| server.id == present.id && server.addr != present.addr)
    })?;
    let Present { id, name, addr, .. } = moved.clone();
    Some(Step::Readdress { id, name, addr })
}

impl View<'_> {
    fn voters(&self) -> BTreeSet<NodeId> {
        let voters = self.servers.iter().filter(|server| server.role == Role::Voter);
        voters.map(|server| server.id).collect()
    }

    /// Returns whether more than half of the voters fulfil `is_well`.
    fn has_quorum(&self, voters: &BTreeSet<NodeId>, is_well: impl Fn(&Server) -> bool) -> bool {
        let well = |server: &&Server| voters.contains(&server.id) && is_well(server);
        quorum::is_reached(self.servers.iter().filter(well).count(), voters.len())
    }
}

#[cfg(test)]
mod tests;
