//! The notification rules, with their unsent notifications.

use std::sync::Arc;

use crate::id::JobName;
use crate::state::State;
pub use crate::state::alerts::RULES_MAX;
use crate::state::alerts::notification_queue::NotificationQueue;

impl State {
    /// Returns the notification rules with their unsent notifications, sorted by name.
    pub fn outlets(&self) -> impl Iterator<Item = (&String, &Arc<NotificationQueue>)> {
        self.alerts.queues().iter()
    }

    /// Returns the rule with this name, with its unsent notifications.
    pub fn outlet(&self, name: &str) -> Option<&Arc<NotificationQueue>> {
        self.alerts.queues().get(name)
    }

    /// Returns whether a rule may hear of a job. That of a team hears only of the team's jobs.
    pub(crate) fn may_notify(&self, rule: &str, job: &JobName) -> bool {
        !self.teams().is_foreign(rule, job.as_str())
    }
}
