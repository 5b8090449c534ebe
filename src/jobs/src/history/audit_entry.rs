//! Entries of the audit log: a [`AuditEntry`] for each change that a client made.
//!
//! An entry holds the definition that the job had before the change. So the entries of a job are
//! also its old versions, and a deleted job can be restored. The definition after a change is the
//! one before the next change, or the current one: see [`Versions`].

use std::sync::Arc;

use serde::{Deserialize, Serialize};

use crate::id::{ExecutionId, JobName, NodeName};
use crate::model::access::Credential;
use crate::model::definitions::{Definition, Item};
use crate::model::job::JobSpec;
use crate::model::nodes::NodeChange;
use crate::time::Wall;

/// The client that asked for a write, as seen by the server that received it.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Author {
    /// The name of the client's token; empty if it had none.
    pub name: String,
    /// The client's address.
    pub from: String,
    /// What decides the client's role. Without it the server has checked the client by itself, and
    /// all is allowed. The audit log does not keep it.
    #[serde(default, rename = "credential@2")]
    pub credential: Option<Credential>,
}

impl Author {
    /// Returns a client that may do everything.
    pub fn trusted(name: String, from: String) -> Self {
        Self { name, from, credential: None }
    }
}

/// The beginning of the note with which a rename creates the new name of a job.
pub const RENAMED_FROM: &str = "renamed from ";

/// What follows the name in the note about a node. A name has no blanks.
const AFTER_NODE: &str = ": ";

/// An entry of the audit log: a change that a client asked for and that was applied.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct AuditEntry {
    /// The entry's id, from the same sequence as the ids of executions.
    pub id: ExecutionId,
    /// When the change was applied, by the cluster's clock.
    pub at: Wall,
    /// The client.
    pub by: Author,
    /// The kind of change.
    pub act: Act,
    /// The job that was changed, if there is one.
    pub job: Option<JobName>,
    /// Details, such as a label, a reason or an execution.
    pub note: String,
    /// The definition of the job before the change, if the change affects it. `None` for a new job.
    pub before: Option<Arc<JobSpec>>,
    /// The setting before the change, if the change affects one. Entries before level 8 lack it.
    /// Secrets and tokens are here from level 9 on, without their values.
    #[serde(default, rename = "setting@2")]
    pub setting: Option<Box<Item>>,
    /// The YAML text of the job after the change, if the change sets one; empty if it removes the
    /// text. An entry without one is encoded as in earlier versions.
    #[doc(hidden)]
    #[serde(default, rename = "source@2", skip_serializing_if = "Option::is_none")]
    pub source: Option<Arc<str>>,
    /// The text that `source` has replaced, from level 12 on. Fields are encoded by their position,
    /// so it must not be set without `source`.
    #[doc(hidden)]
    #[serde(default, rename = "source_before@2", skip_serializing_if = "Option::is_none")]
    pub source_before: Option<Arc<str>>,
}

impl AuditEntry {
    /// Returns the job or setting as it was before the change, if the entry has it.
    pub fn item_before(&self) -> Option<Item> {
        match self.job.clone().filter(|_| self.is_version()) {
            Some(job) => Some(Definition::Job(job, self.before.clone()).into()),
            None => self.setting.as_deref().cloned(),
        }
    }

    /// Returns the earlier name of the job, if this entry gives it a new one. The name is in the
    /// note, so [`RENAMED_FROM`] is part of the stored format.
    #[doc(hidden)]
    pub fn renamed_from(&self) -> Option<JobName> {
        let name = self.note.strip_prefix(RENAMED_FROM).filter(|_| self.act == Act::Create)?;
        JobName::new(name).ok()
    }

    /// Returns the other name of the job, if this is one of the two entries of a rename. Their
    /// notes end with that name, which is part of the stored format.
    #[doc(hidden)]
    pub fn other_name(&self) -> Option<JobName> {
        if !matches!(self.act, Act::Create | Act::Delete) {
            return None;
        }
        JobName::new(self.note.rsplit_once(' ')?.1).ok()
    }

    /// Returns the note of an entry about a node, which [`node`](Self::node) reads.
    #[doc(hidden)]
    pub fn node_note(name: &NodeName, change: &NodeChange) -> String {
        format!("{name}{AFTER_NODE}{change}")
    }

    /// Returns the node that was changed, if there is one. The note begins with its name, which is
    /// part of the stored format.
    #[doc(hidden)]
    pub fn node(&self) -> Option<NodeName> {
        if self.act != Act::Node {
            return None;
        }
        NodeName::new(self.note.split_once(AFTER_NODE)?.0).ok()
    }

    /// Returns the id, the time and the author of the change.
    pub fn describe(&self) -> String {
        let by = if self.by.name.is_empty() { &self.by.from } else { &self.by.name };
        format!("change {} at {} by {by}", self.id.claim.0, Wall::from_secs(self.at.as_secs()))
    }

    /// Returns whether the definition of a job was changed.
    pub fn is_version(&self) -> bool {
        matches!(self.act, Act::Create | Act::Change | Act::Delete)
    }
}

/// Computes the definition of a job after each of its changes, from the newest to the oldest.
#[derive(Clone, Debug)]
pub struct Versions {
    next: Option<Arc<JobSpec>>,
}

impl Versions {
    /// Starts with the current definition of the job, or `None` if it was deleted.
    pub fn new(now: Option<Arc<JobSpec>>) -> Self {
        Self { next: now }
    }

    /// Returns the job's definition after `entry`. The entries must be passed from the newest to
    /// the oldest.
    pub fn after(&mut self, entry: &AuditEntry) -> Option<Arc<JobSpec>> {
        std::mem::replace(&mut self.next, entry.before.clone()).filter(|_| entry.act != Act::Delete)
    }
}

/// The kind of a change.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Act {
    /// Created a job.
    Create,
    /// Changed the definition of a job.
    Change,
    /// Deleted a job.
    Delete,
    /// Ran a job.
    Run,
    /// Cancelled an execution.
    Cancel,
    /// Deleted the history of a job.
    Forget,
    /// Changed the default time zone.
    Timezone,
    /// Changed a limit on runs.
    Limit,
    /// Paused jobs.
    Pause,
    /// Resumed paused jobs.
    Resume,
    /// Changed or deleted a calendar.
    Calendar,
    /// Changed the default for late scheduled times.
    Misfire,
    /// Changed tokens, roles or expelled agents.
    Access,
    /// Changed or deleted a secret.
    Secret,
    /// Changed or deleted a notification rule.
    Notify,
    /// Replaced the time zone rules, or moved a run of a job by that.
    TimezoneRules,
    /// Approved or rejected a step of a workflow.
    Approval,
    /// Began another round of a run.
    Repeat,
    /// Began, paused, resumed or cancelled a backfill.
    Backfill,
    /// Drained, resumed or forgot a node.
    Node,
    /// Acknowledged a problem, or took that back.
    Acknowledge,
    /// Began or cancelled a rerun.
    Rerun,
    /// Marked a step or a scheduled time as done.
    MarkDone,
}

impl Act {
    /// Returns the name in the API.
    pub fn as_str(self) -> &'static str {
        match self {
            Self::Create => "create",
            Self::Change => "change",
            Self::Delete => "delete",
            Self::Run => "run",
            Self::Cancel => "cancel",
            Self::Forget => "forget",
            Self::Timezone => "timezone",
            Self::Limit => "limit",
            Self::Pause => "pause",
            Self::Resume => "resume",
            Self::Calendar => "calendar",
            Self::Misfire => "misfire",
            Self::Access => "access",
            Self::Secret => "secret",
            Self::Notify => "notify",
            Self::TimezoneRules => "timezone_rules",
            Self::Approval => "approval",
            Self::Repeat => "repeat",
            Self::Backfill => "backfill",
            Self::Node => "node",
            Self::Acknowledge => "acknowledge",
            Self::Rerun => "rerun",
            Self::MarkDone => "mark_done",
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::backup::EXPELLED_AGENTS;
    use crate::model::absence::NOT_EXPECTED;
    use crate::model::access::AccessChange;

    #[test]
    fn stored_texts_that_are_read_back_are_unchanged() {
        assert_eq!(RENAMED_FROM, "renamed from ");
        let node = NodeName::new("a1").unwrap();
        assert_eq!(AuditEntry::node_note(&node, &NodeChange::Resume), "a1: resume");
        assert_eq!(AccessChange::DropRole { name: "ops".into() }.to_string(), "role ops removed");
        assert!(AccessChange::is_role_note("role ops removed"));
        assert_eq!(NOT_EXPECTED, "the node is drained, has left, or no longer matches");
        assert_eq!(EXPELLED_AGENTS, "expelled agents");
    }
}
