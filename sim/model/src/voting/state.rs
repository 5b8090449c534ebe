//! The state of the model: the servers, what is late or copied, and what was committed.

use std::fmt;

use super::log::{End, Id, Log, SERVERS_MAX, Set};

/// The role of a server, with what it keeps in memory only.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) enum Role {
    /// A follower or a learner.
    #[default]
    Follower,
    Candidate {
        granted: Set,
        /// The voters whose answer can still come: a request ends with its session.
        asked: Set,
    },
    Leader {
        /// Number of entries that each server has acknowledged.
        matched: [u8; SERVERS_MAX],
        /// Number of committed entries, or 0 until one of the leader's own term is among them.
        commit: u8,
    },
    /// The disk is lost, so the id never returns. The log stays for the check of safety.
    Gone,
}

/// A heartbeat of the leader of the receiver's term. Each field is the end of a prefix of the
/// leader's log.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Heartbeat {
    pub(super) prev: End,
    pub(super) commit: End,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) struct Server {
    /// The term of the vote, or 0 if there is none.
    pub(super) term: u8,
    pub(super) voted_for: Id,
    pub(super) role: Role,
    pub(super) is_in_doubt: bool,
    /// The last heartbeat that arrived during the doubt.
    pub(super) heartbeat: Option<Heartbeat>,
    pub(super) log: Log,
}

impl Server {
    pub(super) fn is_leader(&self) -> bool {
        matches!(self.role, Role::Leader { .. })
    }

    /// Returns whether the server has neither a vote nor an entry.
    pub(super) fn is_fresh(&self) -> bool {
        self.term == 0 && self.log.len() == 0
    }

    /// Stores a vote for another server.
    pub(super) fn follow(&mut self, term: u8, voted_for: Id) {
        if term > self.term {
            self.heartbeat = None;
        }
        (self.term, self.voted_for, self.role) = (term, voted_for, Role::Follower);
    }
}

/// A server as it was at an earlier time.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Earlier {
    pub(super) id: Id,
    pub(super) server: Server,
}

/// How often each kind of step may still be taken.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) struct Budget {
    /// Commands of clients.
    pub(super) commands: u8,
    /// Changes of the voters, and additions of learners.
    pub(super) changes: u8,
    /// Crashes that leave a damaged end of the log.
    pub(super) cuts: u8,
    /// Losses of files, after which a server needs a new id.
    pub(super) lost_disks: u8,
    /// Copies of a disk, each of which may replace it later.
    pub(super) copies: u8,
    /// Moments from which all messages of one server may arrive late, and repeatedly.
    pub(super) delays: u8,
}

/// A decision of one of the real rules.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Decision {
    FreshLogTrusted,
    SettledByLeader,
    SettledWithoutQuorum,
    VotedInDoubt,
    LearnerVoted,
    CopyRecognized,
    CopyAccepted,
}

#[derive(Clone, Copy, Default, PartialEq, Eq)]
pub(super) struct State {
    pub(super) servers: [Server; SERVERS_MAX],
    /// The server whose messages are late, as it was when it sent them.
    pub(super) late: Option<Earlier>,
    /// The servers that those messages can still reach: a session ends with its receiver.
    pub(super) late_for: Set,
    /// A copy of a disk, from the present boot of its server.
    pub(super) copy: Option<Earlier>,
    pub(super) budget: Budget,
    /// The server that initializes the cluster, until an entry is committed.
    pub(super) founder: Option<Id>,

    // No server can read the remaining fields.
    /// The entries that any leader has committed.
    pub(super) committed: Log,
    /// A bit for each term that has had a leader.
    pub(super) elected: u8,
    pub(super) has_second_leader: bool,
    /// Whether a leader has committed other entries than an earlier one.
    pub(super) has_diverged: bool,
    /// Whether damage has taken a committed entry from all voters. No step follows.
    pub(super) is_beyond_repair: bool,
    /// What a rule has decided in the last step. It does not distinguish states.
    pub(super) decision: Option<Decision>,
}

impl State {
    pub(super) fn server(&self, id: Id) -> &Server {
        &self.servers[id as usize]
    }

    pub(super) fn server_mut(&mut self, id: Id) -> &mut Server {
        &mut self.servers[id as usize]
    }

    /// Returns the server `id`, or its earlier state if it `is_late`.
    pub(super) fn sender(&self, id: Id, is_late: bool) -> &Server {
        match &self.late {
            Some(late) if is_late && late.id == id => &late.server,
            Some(_) | None => self.server(id),
        }
    }
}

impl fmt::Debug for State {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        for (id, it) in self.servers.iter().enumerate().filter(|it| *it.1 != Server::default()) {
            let doubt = if it.is_in_doubt { ", in doubt" } else { "" };
            let Server { term, voted_for, role, log, .. } = it;
            writeln!(f, "server {id}: term {term} for {voted_for}, {role:?}{doubt}, {log:?}")?;
        }
        write!(f, "committed: {:?}", self.committed)
    }
}
