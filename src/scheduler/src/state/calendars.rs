//! Calendars in the replicated state.

use std::sync::Arc;

use crate::jobs::calendars::{CALENDARS_MAX, Calendar};
use crate::jobs::job::JobSpec;
use crate::state::State;
use crate::state::command_result::Reject;
use crate::state::pass_tasks::Times;
use crate::state::turn::Turn;

impl State {
    /// Returns the calendars, sorted by name.
    pub fn calendars(&self) -> impl Iterator<Item = (&String, &Arc<Calendar>)> {
        self.calendars.iter()
    }

    /// Returns the calendar with this name.
    pub fn calendar(&self, name: &str) -> Option<&Arc<Calendar>> {
        self.calendars.get(name)
    }

    pub(super) fn set_calendar(
        &mut self,
        turn: &Turn,
        name: &str,
        days: Option<&Arc<Calendar>>,
    ) -> Result<(), Reject> {
        let is_used = self.calendar_users.contains_key(name);
        match days {
            Some(_) if self.calendars.get(name) == days => return Ok(()),
            Some(days) => {
                if self.calendars.len() >= CALENDARS_MAX && !self.calendars.contains_key(name) {
                    return Err(Reject::TooManyRules(self.calendars.len() as u64));
                }
                self.calendars.insert(name.to_owned(), Arc::clone(days));
            }
            None if is_used => return Err(Reject::CalendarInUse),
            None => {
                self.calendars.remove(name).ok_or(Reject::RuleNotFound)?;
            }
        }
        if is_used {
            self.begin_retiming(turn, Times::Calendar(name.to_owned()));
        }
        Ok(())
    }

    /// Counts the users of calendars, after a job was saved or deleted.
    pub(super) fn count_calendar_users(&mut self, old: Option<&JobSpec>, new: Option<&JobSpec>) {
        for name in new.into_iter().flat_map(|spec| &spec.rules().calendars) {
            *self.calendar_users.entry(name.clone()).or_default() += 1;
        }
        for name in old.into_iter().flat_map(|spec| &spec.rules().calendars) {
            let count = self.calendar_users.remove(name).filter(|count| *count > 1);
            self.calendar_users.extend(count.map(|count| (name.clone(), count - 1)));
        }
    }
}
