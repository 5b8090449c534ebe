//! The invariants of [`Catalog`].

use std::sync::Arc;

use super::Catalog;
use crate::state::capacity::pauses::Pauses;
use crate::state::invariants::{Checked, each, same};

impl Catalog {
    /// Rebuilds the indexes and compares them, and checks the jobs.
    pub(crate) fn check(&self, pauses: &Pauses) -> Checked {
        let zones = (String::new(), Vec::new(), Arc::clone(&self.zones));
        let pass = self.pass.clone();
        let mut rebuilt = Self::restore(Vec::new(), zones, self.misfire, pass, Default::default());
        self.jobs.values().for_each(|job| drop(rebuilt.store(job, pauses)));
        each("a job is stored under its name", &self.jobs, |name, job| *name == job.spec.name)?;
        each("a disabled job is not late", &self.jobs, |_, it| {
            !(it.spec.disabled && super::is_late(it))
        })?;
        each("the parents of a job exist", &self.jobs, |_, job| {
            job.spec.rules().parents.iter().all(|name| self.jobs.contains_key(name))
        })?;
        same("catalog.timetable", &self.timetable, &rebuilt.timetable)?;
        same("catalog.late", &self.late, &rebuilt.late)?;
        same("catalog.failing", &self.failing, &rebuilt.failing)?;
        same("catalog.leased", &self.leased, &rebuilt.leased)?;
        same("catalog.calendar_users", &self.calendar_users, &rebuilt.calendar_users)?;
        same("catalog.zone_users", &self.zone_users, &rebuilt.zone_users)?;
        each("the calendars of a job exist", &self.jobs, |_, job| {
            job.spec.rules().calendars.iter().all(|name| self.calendars.contains_key(name))
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::state::tests::invariants::finds;
    use crate::state::tests::name;

    #[test]
    fn each_damage_is_found() {
        finds("catalog.timetable", |it| it.catalog.timetable = Default::default());
        finds("catalog.late", |it| it.catalog.late = Default::default());
        finds("catalog.failing", |it| it.catalog.failing = Default::default());
        finds("catalog.leased", |it| it.catalog.leased = it.catalog.late.clone());
        finds("catalog.calendar_users", |it| it.catalog.calendar_users = Default::default());
        finds("catalog.zone_users", |it| it.catalog.zone_users = Default::default());
        finds("catalog.timetable", |it| it.capacity.change_pauses(|it| *it = Default::default()));
        finds("under its name", |it| {
            it.catalog.jobs[&name("a")] = it.catalog.jobs[&name("b")].clone()
        });
        finds("is not late", |it| {
            let job = Arc::make_mut(&mut it.catalog.jobs[&name("t-a")]);
            Arc::make_mut(&mut job.spec).disabled = true;
        });
        finds("parents of a job", |it| drop(it.catalog.remove(&name("a"))));
        finds("calendars of a job", |it| it.catalog.calendars.clear());
    }
}
