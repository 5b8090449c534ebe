//! A country that keeps changing its clocks: new time zone rules while its jobs are due.

use std::sync::Arc;

use cronclave_core::fuzzing::zone_rules::fixed_offset;
use cronclave_core::jobs::job::{Concurrency, JobSpec};
use cronclave_core::node::request::{Request, Write};
use cronclave_core::schedule::{Replaces, ZoneUpdate};

use super::clients::Requester;
use super::{Event, Sim};
use crate::check::observations::OpId;
use crate::plan::{CHANGING_ZONE, Range};

/// Pause between two updates.
const PAUSE: Range = Range::micros(300_000, 4_000_000);

/// The offset of the zone before the first update. Simulations begin at 18:00 there.
const OFFSET_SECS: i32 = -8 * 3_600;

/// Schedules that mean local times, and one that means elapsed time.
const SCHEDULES: [&str; 3] = ["*/4 * 17-19 * * *", "10,40 * 18 * * *", "*/5 * * * * *"];

impl Sim {
    /// Sends the next of `left` updates of the rules, and saves a job right behind it.
    pub(super) fn update_zone_rules(&mut self, left: u32) {
        if left == 0 || self.now >= self.end {
            return;
        }
        let draws = &mut self.draws.admin;
        let shift = i32::try_from(draws.number(0..=24)).unwrap_or(0) - 12;
        let hours = [0, 0, 0, 0, 0, 0, 3_600, -3_600][draws.index(8)];
        // Releases mostly get newer, but a server with an old one offers it too.
        let year = 2_200 - u64::from(left.min(100)) - draws.number(0..=2);
        let replaces = [Replaces::Older, Replaces::Older, Replaces::NotNewer, Replaces::Any];
        let replaces = replaces[draws.index(replaces.len())];
        let rules = fixed_offset(&format!("{year}a"), CHANGING_ZONE, OFFSET_SECS + hours + shift);
        let update = ZoneUpdate::new(rules, "the simulation".to_owned(), replaces);
        let (via, pause) = (draws.index(self.options.servers), draws.span(PAUSE));
        let (number, schedule) = (left % 3, SCHEDULES[draws.index(SCHEDULES.len())]);
        let spec = JobSpec {
            timezone: CHANGING_ZONE.into(),
            concurrency: Concurrency::Allow,
            ..self.job(&format!("abroad-{number}"), schedule.to_owned(), OpId(0))
        };
        let is_known = self.newest_state().is_some_and(|state| state.job(&spec.name).is_some());
        let job = (!is_known || self.draws.admin.chance(200_000)).then(|| self.saving(spec));
        for write in std::iter::once(Write::ZoneRules(Arc::new(update))).chain(job.flatten()) {
            self.ask(Requester::Nobody, via, |_, _| Request::Write(write));
        }
        self.after(pause, Event::ZoneRules(left - 1));
    }
}
