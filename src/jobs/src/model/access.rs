//! Access control: tokens, and their roles.
//!
//! A token is a secret that a client sends with its requests; the state holds only a hash of it. It
//! has a [`Role`], which sets [what](Rank) its holder may do, and with which jobs. Each server
//! checks tokens against the state that it has applied, so a revoked token is rejected everywhere
//! as soon as the log entry is applied.
//!
//! A cluster is open or closed. An open one accepts requests without a token, as all clusters did
//! before there were tokens. A closed one rejects them, except requests from the machine of a
//! server while no token exists. A cluster is closed from the start if all its servers support
//! tokens when it is founded. Any other cluster is closed by its first token, and never becomes
//! open again.

use std::fmt;
use std::sync::Arc;

use imbl::OrdMap;
use serde::{Deserialize, Serialize};

use crate::collections::persistent_map;
use crate::id::{ClusterId, NodeName};
use crate::model::job::JobSpec;
use crate::model::predecessors::Predecessors;
use crate::model::teams::{Team, Teams};
use crate::model::wildcard::matches;
use crate::time::Wall;

/// The most tokens of a cluster, and the most roles.
pub const TOKENS_MAX: usize = 10_000;

/// All tokens and roles of a cluster. A clone is cheap, and readers may keep an old one for a
/// while.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Access {
    /// The tokens, by name.
    #[serde(with = "persistent_map")]
    pub tokens: OrdMap<String, Token>,
    /// The roles that users have defined, by name. Each [`Rank`] is a role as well, and not in
    /// here.
    #[serde(with = "persistent_map")]
    pub roles: OrdMap<String, Role>,
    /// Whether requests without a token are rejected.
    pub is_closed: bool,
    /// The agents that were expelled. Certificates that an agent got up to this time are rejected.
    #[serde(default, rename = "expelled@2", with = "persistent_map")]
    pub expelled: OrdMap<NodeName, Wall>,
    /// The teams.
    #[serde(default, rename = "teams@2")]
    pub teams: Teams,
    /// The clusters whose agents this one takes over.
    #[doc(hidden)]
    #[serde(default, rename = "predecessors@2")]
    pub predecessors: Predecessors,
}

/// A token, as the cluster stores it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Token {
    /// SHA-256 hash of the secret.
    pub hash: [u8; 32],
    /// The name of the token's role.
    pub role: String,
    /// When the token was created.
    pub created: Wall,
    /// When the token expires, or `None` if it does not.
    pub expires: Option<Wall>,
    /// When the token was last used. It is updated at most once an hour.
    pub used: Option<Wall>,
}

/// What a client has shown to the server that received its request.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub enum Credential {
    /// Nothing. That is enough while the cluster has no token.
    NoToken,
    /// A token whose hash begins with these bytes. They tell it from another one of the same name.
    Token([u8; 8]),
}

impl Credential {
    /// Returns the credential of a client that has the token with this hash.
    pub fn of(hash: &[u8; 32]) -> Self {
        Self::Token(std::array::from_fn(|at| hash[at]))
    }
}

/// The reason why a client may not do something.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error, Serialize, Deserialize)]
#[non_exhaustive]
pub enum Denial {
    /// The token is not valid any more, or the client has none and needs one by now.
    #[error("the token of the caller was revoked or has expired, or the cluster needs one now")]
    Credential,
    /// The role has less than this rank.
    #[error("this change needs the role {}, which the caller does not have", .0.as_str())]
    Rank(Rank),
    /// The job would be outside of the role afterwards.
    #[error("the role of the caller does not cover the job")]
    NotCovered,
    /// The job is outside of the role, so the client must not learn that it exists.
    #[error("job not found")]
    Hidden,
    /// The role is for some jobs only.
    #[error("the role of the caller covers only some jobs, but this call affects others too")]
    OnlySomeJobs,
    /// The approval names another role.
    #[error("this approval needs the role that its step names")]
    NotApprover,
    /// The name of a setting or token is not one of the client's teams.
    #[error("the name does not belong to a team of the caller")]
    NotOfTheTeam,
    /// A parent does not exist, or the client may not use it.
    #[error("a parent job does not exist, or is not shared with the team of this job")]
    ParentNotShared,
    /// A calendar does not exist, or belongs to another team.
    #[error("a calendar of the job does not exist, or belongs to another team")]
    NoCalendar,
    /// A job or notification rule refers to a secret that is not the client's.
    #[error("it refers to a secret that is meant for others")]
    SecretOfOthers,
    /// The team has as many settings or tokens of a kind as it can.
    #[error("the team has {0} of this kind, which is the maximum")]
    TeamIsFull(u32),
    /// A member of a team would end, change or pass a pause or a drain that is not the team's.
    #[error("an operator of the cluster has set the pause or drain: ask one to end it")]
    Locked,
    /// A step runs or waits for a job that the client may not use.
    #[error("a step names a job of another team or role: it can only wait for one that is shared")]
    JobOfOthers,
}

/// The rights of the holders of a token.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Role {
    /// The actions that are allowed.
    pub rank: Rank,
    /// Patterns for the names of the jobs that the role applies to; `*` matches any text. Empty for
    /// all jobs.
    pub jobs: Vec<String>,
    /// [Labels](JobSpec::has_label) of the jobs that the role applies to. Empty for all jobs.
    pub labels: Vec<String>,
    /// The teams of a role such as `web:editor`. It applies to their jobs and settings only, and
    /// `rank` is its highest rank among them. Such a role is not stored: its name says everything.
    #[serde(skip)]
    pub teams: Vec<Membership>,
}

/// The rights of a role in one team.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Membership {
    /// The team's name.
    pub team: String,
    /// The actions that are allowed in the team.
    pub rank: Rank,
    /// The team's prefixes.
    pub prefixes: Vec<String>,
}

/// The actions that a role allows. Each rank includes those before it.
#[derive(
    Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize,
)]
pub enum Rank {
    /// View jobs, executions and members.
    #[default]
    Viewer,
    /// Run, cancel, pause and disable jobs.
    Operator,
    /// Create, change and delete jobs.
    Editor,
    /// Everything else: members, settings, tokens.
    Admin,
}

impl Rank {
    /// All ranks, the lowest first.
    pub const ALL: [Self; 4] = [Self::Viewer, Self::Operator, Self::Editor, Self::Admin];

    /// Returns the name of the rank, which is also the name of a role.
    pub fn as_str(self) -> &'static str {
        match self {
            Self::Viewer => "viewer",
            Self::Operator => "operator",
            Self::Editor => "editor",
            Self::Admin => "admin",
        }
    }

    /// Returns a description of what the rank allows.
    pub fn about(self) -> &'static str {
        match self {
            Self::Viewer => "see everything",
            Self::Operator => "also run, cancel, pause and disable jobs",
            Self::Editor => "also save and delete jobs",
            Self::Admin => "everything, including members, settings and tokens",
        }
    }

    /// Returns the rank with this name.
    pub fn of(name: &str) -> Option<Self> {
        Self::ALL.into_iter().find(|rank| rank.as_str() == name)
    }
}

impl Role {
    /// Returns the built-in role with the name of this rank, which applies to all jobs.
    pub fn whole(rank: Rank) -> Self {
        Self { rank, jobs: Vec::new(), labels: Vec::new(), teams: Vec::new() }
    }

    /// Returns whether the role applies to some jobs only.
    pub fn is_narrow(&self) -> bool {
        !(self.jobs.is_empty() && self.labels.is_empty() && self.teams.is_empty())
    }

    /// Returns whether this is a role in teams.
    pub fn is_of_teams(&self) -> bool {
        !self.teams.is_empty()
    }

    /// Returns the rank of the role in a team, if it is a member.
    pub fn rank_in(&self, team: &str) -> Option<Rank> {
        self.teams.iter().find(|it| it.team == team).map(|it| it.rank)
    }

    /// Returns the rank of the role in the team that owns a name, if it is a member.
    pub fn rank_for_name(&self, name: &str) -> Option<Rank> {
        let owns = |it: &&Membership| it.prefixes.iter().any(|it| name.starts_with(it.as_str()));
        self.teams.iter().find(owns).map(|it| it.rank)
    }

    /// Returns the rank of the role for a job, if it applies to that.
    pub fn rank_for(&self, spec: &JobSpec) -> Option<Rank> {
        match self.is_of_teams() {
            true => self.rank_for_name(spec.name.as_str()),
            false => self.covers(spec).then_some(self.rank),
        }
    }

    /// Returns whether the role applies to this job.
    pub fn covers(&self, spec: &JobSpec) -> bool {
        if self.is_of_teams() {
            return self.rank_for_name(spec.name.as_str()).is_some();
        }
        let is_named = |pattern: &String| matches(pattern, spec.name.as_str());
        (self.jobs.is_empty() || self.jobs.iter().any(is_named))
            && (self.labels.is_empty() || self.labels.iter().any(|label| spec.has_label(label)))
    }
}

impl fmt::Display for Role {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if self.is_of_teams() {
            let each = self.teams.iter().map(|it| format!("{}:{}", it.team, it.rank.as_str()));
            return f.write_str(&each.collect::<Vec<_>>().join(","));
        }
        f.write_str(self.rank.as_str())?;
        if !self.jobs.is_empty() {
            write!(f, " of jobs {}", self.jobs.join(", "))?;
        }
        if !self.labels.is_empty() {
            write!(f, " with label {}", self.labels.join(" or "))?;
        }
        Ok(())
    }
}

impl Access {
    /// Returns whether a certificate that this agent got at the time `issued` is rejected.
    pub fn refuses(&self, node: &NodeName, issued: Wall) -> bool {
        self.expelled.get(node).is_some_and(|until| issued <= *until)
    }

    /// Returns the role with this name: built in, defined by users, or in teams, such as
    /// `web:editor,data:viewer`.
    pub fn role(&self, name: &str) -> Option<Role> {
        let named = Rank::of(name).map(Role::whole).or_else(|| self.roles.get(name).cloned());
        named.or_else(|| self.role_in_teams(name))
    }

    fn role_in_teams(&self, name: &str) -> Option<Role> {
        let mut teams = Vec::new();
        for (team, rank) in
            name.split(',').map(|it| it.split_once(':')).collect::<Option<Vec<_>>>()?
        {
            let (rank, prefixes) = (Rank::of(rank)?, self.teams.get(team)?.prefixes.clone());
            teams.push(Membership { team: team.to_owned(), rank, prefixes });
        }
        teams.sort_by(|a, b| a.team.cmp(&b.team).then(b.rank.cmp(&a.rank)));
        teams.dedup_by(|later, first| later.team == first.team);
        let rank = teams.iter().map(|it| it.rank).max()?;
        Some(Role { teams, ..Role::whole(rank) })
    }

    /// Returns the team whose admins manage a token: its name is `TEAM/NAME`, and it has a role in
    /// this team and in no other.
    #[doc(hidden)]
    pub fn team_of_token<'a>(&self, name: &'a str, token: &Token) -> Option<&'a str> {
        let (team, _) = name.split_once('/')?;
        matches!(&self.role(&token.role)?.teams[..], [only] if only.team == team).then_some(team)
    }

    /// Returns the tokens that the admins of a team manage.
    #[doc(hidden)]
    pub fn tokens_of<'a>(&'a self, team: &'a str) -> impl Iterator<Item = (&'a String, &'a Token)> {
        let named = self.tokens.range(format!("{team}/")..format!("{team}0"));
        named.filter(|(name, token)| self.team_of_token(name, token).is_some())
    }
}

/// A change of tokens, roles, teams or expelled agents.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum AccessChange {
    /// Creates a token, or replaces the one with its name.
    Grant {
        /// The token's name.
        name: String,
        /// The hash, the role and the times of the token.
        token: Token,
    },
    /// Revokes a token, so that it is rejected from here on.
    Revoke {
        /// The token's name.
        name: String,
    },
    /// Creates or replaces a role.
    SetRole {
        /// The role's name.
        name: String,
        /// The new rights of the role.
        role: Role,
    },
    /// Deletes a role.
    DropRole {
        /// The role's name.
        name: String,
    },
    /// Records that a token was used.
    Used {
        /// The token's name.
        name: String,
        /// The time of the use.
        at: Wall,
    },
    /// Rejects all certificates that an agent got up to now. With a new certificate the agent is
    /// accepted again.
    Expel {
        /// The agent.
        node: NodeName,
        /// The current time.
        at: Wall,
    },
    /// Saves or deletes a team.
    SetTeam {
        /// The team's name.
        name: String,
        /// The team as [`Team::checked`] returns it, or `None` to delete it.
        team: Option<Arc<Team>>,
    },
    /// Takes over the agents of another cluster, whose backup was restored.
    Succeed(ClusterId),
}

/// The start of the note in the audit log about a role that was saved or deleted.
const ROLE_NOTE: &str = "role ";

impl AccessChange {
    /// Returns whether the note of a change in the audit log is about a role. Entries before level
    /// 8 do not name their setting, so the start of the note is part of the stored format.
    #[doc(hidden)]
    pub fn is_role_note(note: &str) -> bool {
        note.starts_with(ROLE_NOTE)
    }
}

impl fmt::Display for AccessChange {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Grant { name, token } => write!(f, "token {name} with the role {}", token.role),
            Self::Revoke { name } => write!(f, "token {name} revoked"),
            Self::Succeed(cluster) => write!(f, "agents of cluster {cluster} taken over"),
            Self::SetRole { name, role } => write!(f, "{ROLE_NOTE}{name}: {role}"),
            Self::DropRole { name } => write!(f, "{ROLE_NOTE}{name} removed"),
            Self::Used { name, .. } => write!(f, "token {name} used"),
            Self::Expel { node, .. } => write!(f, "the certificate of {node} refused"),
            Self::SetTeam { name, team: Some(team) } => write!(f, "team {name}: {team}"),
            Self::SetTeam { name, team: None } => write!(f, "team {name} removed"),
        }
    }
}
