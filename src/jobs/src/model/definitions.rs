//! Everything that users define in a cluster, in one type: [`Definition`], and a change of it:
//! [`Edit`]. Plans, transactions, permissions and the audit log treat jobs and settings alike.

use std::fmt;
use std::sync::Arc;

use serde::{Deserialize, Serialize};

use crate::id::{JobName, NodeName, Revision};
use crate::model::access::{Rank, Role, Token};
use crate::model::calendars::Calendar;
use crate::model::job::JobSpec;
use crate::model::notifications::Notify;
use crate::model::options::Misfire;
use crate::model::pause_scope::Scope;
use crate::model::predecessors::Extent;
use crate::model::run_status::Counts;
use crate::model::secrets::Secret;
use crate::model::teams::Team;
use crate::time::Wall;

/// A job or a setting, with its name. The value `None` means that it does not exist.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Definition {
    /// The default time zone.
    Timezone(String),
    /// The default for late runs.
    Misfire(Misfire),
    /// A calendar.
    Calendar(String, Option<Arc<Calendar>>),
    /// The limit of a label.
    Limit(String, Option<u32>),
    /// A notification rule.
    Notification(String, Option<Arc<Notify>>),
    /// A role.
    Role(String, Option<Role>),
    /// A job.
    Job(JobName, Option<Arc<JobSpec>>),
    /// A pause.
    Pause(Scope, Option<PauseOptions>),
    /// A secret.
    Secret(String, Option<Arc<Secret>>),
    /// A token.
    Token(String, Option<Token>),
    /// The time up to which the certificates of an agent are rejected. It never goes back.
    Expelled(NodeName, Option<Wall>),
    /// A team.
    Team(String, Option<Arc<Team>>),
}

/// The parts of a pause that a client chooses.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct PauseOptions {
    /// The reason; may be empty.
    pub reason: String,
    /// Whether jobs can be changed while the whole cluster is paused.
    pub allows_edits: bool,
    /// The planned end.
    pub until: Option<Wall>,
}

/// The variants of [`Definition`].
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[expect(missing_docs, reason = "the variants are explained in Definition")]
pub enum DefinitionKind {
    Timezone,
    Misfire,
    Calendar,
    Limit,
    Notification,
    Role,
    Job,
    Pause,
    Secret,
    Token,
    Expelled,
    Team,
}

impl DefinitionKind {
    /// The kinds of which a cluster has any number, each with a name and an owner.
    pub const LISTED: [Self; 6] =
        [Self::Calendar, Self::Limit, Self::Notification, Self::Role, Self::Job, Self::Pause];

    /// Returns whether this kind gives access to something. Files do not define such items, and the
    /// audit log does not keep their values.
    pub fn is_credential(self) -> bool {
        matches!(self, Self::Secret | Self::Token | Self::Expelled)
    }

    /// Returns whether items of this kind can have an owner: the [listed](Self::LISTED) ones, and
    /// teams.
    pub fn has_owners(self) -> bool {
        Self::LISTED.contains(&self) || self == Self::Team
    }

    /// Returns whether an item of this kind belongs to the team with whose prefix its name begins.
    #[doc(hidden)]
    pub fn belongs_to_teams(self) -> bool {
        matches!(self, Self::Job | Self::Secret | Self::Notification | Self::Calendar | Self::Limit)
    }

    /// Returns the name in the API.
    pub fn as_str(self) -> &'static str {
        self.section().trim_end_matches('s')
    }

    /// Returns the key under which files have the definitions of this kind.
    pub fn section(self) -> &'static str {
        match self {
            Self::Timezone => "timezone",
            Self::Misfire => "misfire",
            Self::Calendar => "calendars",
            Self::Limit => "limits",
            Self::Notification => "notifications",
            Self::Role => "roles",
            Self::Job => "jobs",
            Self::Pause => "pauses",
            Self::Secret => "secrets",
            Self::Token => "tokens",
            Self::Expelled => "expelled agents",
            Self::Team => "teams",
        }
    }
}

/// Identifies a job or a setting within a cluster.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct Key {
    /// The kind.
    pub kind: DefinitionKind,
    /// The name; empty for a setting that exists once. A pause is named `cluster`, `job NAME`,
    /// `label LABEL` or `team NAME`.
    pub name: String,
}

impl fmt::Display for Key {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(format!("{} {}", self.kind.as_str(), self.name).trim_end())
    }
}

impl Definition {
    /// Returns the kind and the name.
    pub fn key(&self) -> Key {
        let (kind, name) = match self {
            Self::Timezone(_) => (DefinitionKind::Timezone, String::new()),
            Self::Misfire(_) => (DefinitionKind::Misfire, String::new()),
            Self::Calendar(name, _) => (DefinitionKind::Calendar, name.clone()),
            Self::Limit(label, _) => (DefinitionKind::Limit, label.clone()),
            Self::Notification(name, _) => (DefinitionKind::Notification, name.clone()),
            Self::Role(name, _) => (DefinitionKind::Role, name.clone()),
            Self::Job(name, _) => (DefinitionKind::Job, name.to_string()),
            Self::Pause(Scope::Cluster, _) => (DefinitionKind::Pause, "cluster".to_owned()),
            Self::Pause(Scope::Job(name), _) => (DefinitionKind::Pause, format!("job {name}")),
            Self::Pause(Scope::Team(team), _) => (DefinitionKind::Pause, format!("team {team}")),
            Self::Pause(Scope::Label(label), _) => {
                (DefinitionKind::Pause, format!("label {label}"))
            }
            Self::Secret(name, _) => (DefinitionKind::Secret, name.clone()),
            Self::Token(name, _) => (DefinitionKind::Token, name.clone()),
            Self::Expelled(node, _) => (DefinitionKind::Expelled, node.to_string()),
            Self::Team(name, _) => (DefinitionKind::Team, name.clone()),
        };
        Key { kind, name }
    }

    /// Returns whether the job or setting exists. The two defaults always do.
    pub fn exists(&self) -> bool {
        match self {
            Self::Timezone(_) | Self::Misfire(_) => true,
            Self::Calendar(_, days) => days.is_some(),
            Self::Limit(_, max) => max.is_some(),
            Self::Notification(_, rule) => rule.is_some(),
            Self::Role(_, role) => role.is_some(),
            Self::Job(_, spec) => spec.is_some(),
            Self::Pause(_, options) => options.is_some(),
            Self::Secret(_, secret) => secret.is_some(),
            Self::Token(_, token) => token.is_some(),
            Self::Expelled(_, until) => until.is_some(),
            Self::Team(_, team) => team.is_some(),
        }
    }

    /// Returns the definition that deletes this one.
    #[must_use]
    pub fn deleted(self) -> Self {
        match self {
            Self::Timezone(_) => Self::Timezone(String::new()),
            Self::Misfire(_) => Self::Misfire(Misfire::default()),
            Self::Calendar(name, _) => Self::Calendar(name, None),
            Self::Limit(label, _) => Self::Limit(label, None),
            Self::Notification(name, _) => Self::Notification(name, None),
            Self::Role(name, _) => Self::Role(name, None),
            Self::Job(name, _) => Self::Job(name, None),
            Self::Pause(scope, _) => Self::Pause(scope, None),
            Self::Secret(name, _) => Self::Secret(name, None),
            Self::Token(name, _) => Self::Token(name, None),
            Self::Expelled(node, _) => Self::Expelled(node, None),
            Self::Team(name, _) => Self::Team(name, None),
        }
    }
}

/// A definition with its owner, such as a repository.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Item {
    /// The job or setting.
    pub definition: Definition,
    /// The owner of a setting. A job has its owner in its options.
    owner: String,
}

impl From<Definition> for Item {
    fn from(definition: Definition) -> Self {
        Self { definition, owner: String::new() }
    }
}

impl From<Arc<JobSpec>> for Item {
    fn from(spec: Arc<JobSpec>) -> Self {
        Definition::Job(spec.name.clone(), Some(spec)).into()
    }
}

impl Item {
    /// Returns the kind and the name.
    pub fn key(&self) -> Key {
        self.definition.key()
    }

    /// Returns the job, if this is one that exists.
    pub fn job(&self) -> Option<&Arc<JobSpec>> {
        let Definition::Job(_, spec) = &self.definition else { return None };
        spec.as_ref()
    }

    /// Returns the owner (`managed_by`); empty if there is none.
    pub fn owner(&self) -> &str {
        self.job().map_or(&self.owner, |spec| &spec.rules().managed_by)
    }

    /// Returns the item with another owner. The two defaults and deleted items never have one.
    #[must_use]
    pub fn owned_by(mut self, owner: &str) -> Self {
        if self.owner() == owner {
            return self;
        }
        if let Definition::Job(_, Some(spec)) = &mut self.definition {
            let mut rules = spec.rules().clone();
            owner.clone_into(&mut rules.managed_by);
            Arc::make_mut(spec).set_rules(rules);
        } else if self.definition.exists() && self.key().kind.has_owners() {
            owner.clone_into(&mut self.owner);
        }
        self
    }
}

/// The change of one job or setting. If a job has another name afterwards, it is renamed.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Edit {
    /// The item as the client saw it. The change is rejected if the cluster has another one.
    pub before: Item,
    /// The item after the change.
    pub after: Item,
    /// How far a restored job had come.
    #[serde(default, rename = "progress@2")]
    pub progress: Option<Box<Progress>>,
    /// The YAML text of the job after the change; empty for none. Without it the job keeps its
    /// text, and the edit is encoded as in earlier versions.
    #[doc(hidden)]
    #[serde(default, rename = "source@2", skip_serializing_if = "Option::is_none")]
    pub source: Option<Arc<str>>,
    /// The newest revision of the job whose text `source` may replace. Fields are encoded by their
    /// position, so it must not be set without `source`.
    #[doc(hidden)]
    #[serde(default, rename = "revision@2", skip_serializing_if = "Option::is_none")]
    pub revision: Option<Revision>,
}

impl Edit {
    /// Returns the edit that replaces `before` by `after`.
    pub fn new(before: Item, after: Item) -> Self {
        Self { before, after, progress: None, source: None, revision: None }
    }

    /// Returns the old and the new name, if this edit renames a job.
    pub fn renames(&self) -> Option<(&JobName, &JobName)> {
        let (old, new) = self.before.job().zip(self.after.job())?;
        (old.name != new.name).then_some((&old.name, &new.name))
    }
}

/// What a job keeps from the cluster in which it ran before.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct Progress {
    /// The counters. Those of the job are raised to them.
    pub counts: Counts,
    /// The time from which `@every` counts, unless the job already has this schedule.
    pub anchor: Option<Wall>,
    /// Whether the job runs once now, because it was due in the meantime.
    pub catches_up: bool,
    /// The last decided time in a backup. The later ones may have run in a lost cluster.
    #[doc(hidden)]
    #[serde(default, rename = "cursor@2")]
    pub cursor: Option<Wall>,
    /// The scheduled time that the run of `catches_up` is for. `None` below level 12.
    #[doc(hidden)]
    #[serde(default, rename = "catches_up_for@2")]
    pub catches_up_for: Option<Wall>,
    /// Set if the job comes from a cluster whose leases may still be valid.
    #[doc(hidden)]
    #[serde(default, rename = "awaits_leases@2")]
    pub awaits_leases: Option<Extent>,
    /// The period of the scheduled times that were due at the backup and had not ended. `None`
    /// below level 12.
    #[doc(hidden)]
    #[serde(default, rename = "open_times@2")]
    pub open_times: Option<(Wall, Wall)>,
    /// The times of `@at` and `@after` that have run under the name, also if no job has it. Empty
    /// below level 12.
    #[doc(hidden)]
    #[serde(default, rename = "past_times@2", skip_serializing_if = "Vec::is_empty")]
    pub past_times: Vec<Wall>,
}

impl Role {
    /// Returns whether this role may read settings of a kind. A role in teams reads only some of
    /// them: see `State::shows`.
    pub fn reads(&self, kind: DefinitionKind) -> bool {
        match kind {
            DefinitionKind::Role | DefinitionKind::Expelled if self.is_of_teams() => false,
            DefinitionKind::Team => self.is_of_teams() || !self.is_narrow(),
            DefinitionKind::Notification
            | DefinitionKind::Role
            | DefinitionKind::Token
            | DefinitionKind::Expelled => self.rank == Rank::Admin,
            DefinitionKind::Secret => self.rank >= Rank::Editor,
            DefinitionKind::Timezone
            | DefinitionKind::Misfire
            | DefinitionKind::Calendar
            | DefinitionKind::Limit
            | DefinitionKind::Job
            | DefinitionKind::Pause => true,
        }
    }

    /// Returns the rank of the role in the team that owns a job or setting, if it is a member.
    pub fn rank_for_key(&self, Key { kind, name }: &Key) -> Option<Rank> {
        match kind {
            DefinitionKind::Job
            | DefinitionKind::Secret
            | DefinitionKind::Notification
            | DefinitionKind::Calendar
            | DefinitionKind::Limit => self.rank_for_name(name),
            DefinitionKind::Pause => match name.split_once(' ')? {
                ("job", job) => self.rank_for_name(job),
                ("team", team) => self.rank_in(team),
                _ => None,
            },
            DefinitionKind::Token => self.rank_in(name.split_once('/')?.0),
            DefinitionKind::Timezone
            | DefinitionKind::Misfire
            | DefinitionKind::Role
            | DefinitionKind::Expelled
            | DefinitionKind::Team => None,
        }
    }
}
