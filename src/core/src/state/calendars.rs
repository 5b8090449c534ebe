//! Calendars in the replicated state.

use std::sync::Arc;

use crate::jobs::calendars::{CALENDARS_MAX, Calendar};
use crate::jobs::job::Job;
use crate::state::State;
use crate::state::command_result::Reject;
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
        let names = |job: &&Arc<Job>| job.spec.rules().calendars.iter().any(|own| own == name);
        // No job uses a calendar that does not exist.
        let is_known = self.calendars.contains_key(name);
        let jobs = self.jobs.values().filter(|job| is_known && names(job));
        let jobs: Vec<Arc<Job>> = jobs.cloned().collect();
        match days {
            Some(_) if self.calendars.get(name) == days => return Ok(()),
            Some(days) => {
                if self.calendars.len() >= CALENDARS_MAX && !self.calendars.contains_key(name) {
                    return Err(Reject::TooManyRules(self.calendars.len() as u64));
                }
                self.calendars.insert(name.to_owned(), Arc::clone(days));
            }
            None if !jobs.is_empty() => return Err(Reject::CalendarInUse),
            None => {
                self.calendars.remove(name).ok_or(Reject::RuleNotFound)?;
            }
        }
        for job in jobs {
            self.ask_anew(turn, &job);
        }
        Ok(())
    }
}
