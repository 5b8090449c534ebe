//! A folder of jobs and settings whose changes are planned and saved together, as
//! `cronclave apply` does.

use std::sync::Arc;

use cronclave_core::dispatch::plan::edits::Plan;
use cronclave_core::jobs::access::{Rank, Role};
use cronclave_core::jobs::calendars::{Calendar, Days};
use cronclave_core::jobs::definitions::{Definition, Item, PauseOptions};
use cronclave_core::jobs::job::{Concurrency, JobSpec};
use cronclave_core::jobs::options::Rules;
use cronclave_core::jobs::pause_scope::Scope;
use cronclave_core::node::request::{Request, Transaction, Write};
use cronclave_core::state::State;
use cronclave_core::state::level::Level;

use super::clients::{Requester, author};
use super::{Event, Sim};
use crate::check::observations::OpId;
use crate::plan::{Range, Rollout};

/// The name of the folder's owner, of its calendar, and of the label of every other job in it.
const FOLDER: &str = "folder";

/// Pause between two random changes.
const PAUSE: Range = Range::micros(10_000, 1_500_000);

/// Number of jobs that random changes use.
const RANDOM_JOBS: u64 = 6;

/// The day on which simulations begin, at 02:00 UTC.
const TODAY: Days = Days::Yearly { month: 11, day: 23 };

impl Sim {
    /// Plans a change on the newest state, and sends it even if the plan has errors.
    pub(super) fn roll_out(&mut self, rollout: Rollout) {
        if let Rollout::ZoneRules(count) = rollout {
            return self.update_zone_rules(count);
        }
        if let Rollout::Transactions(count) = rollout {
            return self.make_transactions(count);
        }
        if let Rollout::Owners(count) = rollout {
            return self.apply_as_owners(count);
        }
        if let Rollout::Random(left @ 2..) = rollout
            && self.now < self.end
        {
            let pause = self.draws.admin.span(PAUSE);
            self.after(pause, Event::Rollout(left - 1));
        }
        let Some(state) = self.newest_state().filter(|_| self.now < self.end) else { return };
        // Two changes that are planned on the same state may be in conflict.
        let is_race = matches!(rollout, Rollout::Random(_)) && self.draws.admin.chance(300_000);
        for _ in 0..=usize::from(is_race) {
            let wanted = self.wanted(&state, rollout).into_iter();
            let wanted = wanted.map(|it| Item::from(it).owned_by(FOLDER)).collect();
            let plan = Plan::new(&state, wanted, self.wall(), &Role::whole(Rank::Admin));
            let edits = plan.expect("the schedules are valid").edits;
            let via = self.draws.admin.index(self.options.servers);
            self.ask(Requester::Nobody, via, |_, op| match state.level() >= Level::TRANSACTIONS {
                true => Request::Transaction(Some(author(op)), Transaction::in_parts(&[&edits])),
                false => Request::Write(Write::Batch(Arc::new(edits))),
            });
        }
    }

    /// Returns a batch that saves one job, if a server has a state to plan it on.
    pub(super) fn saving(&self, mut spec: JobSpec) -> Option<Write> {
        spec.displayname = Default::default();
        let (state, wanted) = (self.newest_state()?, vec![Item::from(saved(spec))]);
        let plan = Plan::new(&state, wanted, self.wall(), &Role::whole(Rank::Admin));
        Some(Write::Batch(Arc::new(plan.ok()?.edits)))
    }

    fn wanted(&mut self, state: &State, rollout: Rollout) -> Vec<Definition> {
        match rollout {
            Rollout::Jobs(count) => {
                let jobs = (0..u64::from(count)).map(|number| {
                    // A third of the jobs is due in UTC, and a third an hour east of it.
                    let schedule = format!("{}/20 * {} * * *", number % 5 * 4, 2 + number % 3);
                    saved(self.folder_job(number, schedule, number % 7 < 2))
                });
                jobs.chain([calendar(Some(TODAY))]).collect()
            }
            Rollout::Zone => {
                let zone =
                    if state.timezone() == "Europe/Berlin" { "UTC" } else { "Europe/Berlin" };
                vec![Definition::Timezone(zone.to_owned())]
            }
            Rollout::NoCalendar => {
                let jobs = state.jobs().filter(|job| job.spec.rules().calendars == [FOLDER]);
                let jobs = jobs.map(|job| saved(JobSpec { rules: None, ..(*job.spec).clone() }));
                jobs.chain([calendar(None)]).collect()
            }
            Rollout::ZoneRules(_) | Rollout::Transactions(_) | Rollout::Owners(_) => Vec::new(),
            Rollout::Limit(max) => vec![Definition::Limit(FOLDER.to_owned(), Some(max))],
            Rollout::Pause | Rollout::Resume => {
                let options = (rollout == Rollout::Pause).then(PauseOptions::default);
                let scopes = state.jobs().map(|job| Scope::Job(job.spec.name.clone()));
                scopes.map(|scope| Definition::Pause(scope, options.clone())).collect()
            }
            Rollout::Random(_) => {
                let count = self.draws.admin.number(1..=4);
                (0..count).flat_map(|_| self.some_edit(state)).collect()
            }
        }
    }

    fn some_edit(&mut self, state: &State) -> Vec<Definition> {
        let draws = &mut self.draws.admin;
        let hour = ["*", "*", "2", "3"][draws.index(4)];
        let schedule = format!("*/{} * {hour} * * *", draws.number(1..=3));
        let (kind, number) = (draws.number(0..=11), draws.number(1..=RANDOM_JOBS));
        let is_set = draws.chance(500_000);
        let job = self.folder_job(number, schedule, kind == 11);
        let label = Scope::Label(FOLDER.to_owned());
        vec![match kind {
            0 => return self.wanted(state, Rollout::Zone),
            1 => calendar(is_set.then_some(if number < 4 { TODAY } else { Days::Weekly(5) })),
            2 => Definition::Limit(FOLDER.to_owned(), is_set.then_some(2)),
            3 | 4 => Definition::Pause(label, is_set.then(PauseOptions::default)),
            5 => Definition::Job(job.name, None),
            6 => saved(JobSpec { disabled: true, ..job }),
            7 => saved(JobSpec { schedule: "@every 2s".to_owned(), ..job }),
            _ => saved(job),
        }]
    }

    fn folder_job(&mut self, number: u64, schedule: String, has_calendar: bool) -> JobSpec {
        let mut spec = self.job(&format!("{FOLDER}-{number}"), schedule, OpId(0));
        (spec.displayname, spec.timezone) = Default::default();
        spec.concurrency = Concurrency::Allow;
        if number.is_multiple_of(2) {
            spec.metadata.insert(FOLDER.to_owned(), "yes".to_owned());
        }
        let calendars = Vec::from_iter(has_calendar.then(|| FOLDER.to_owned()));
        spec.set_rules(Rules { calendars, ..Rules::default() });
        spec
    }
}

fn saved(spec: JobSpec) -> Definition {
    Definition::Job(spec.name.clone(), Some(Arc::new(spec)))
}

fn calendar(day: Option<Days>) -> Definition {
    Definition::Calendar(FOLDER.to_owned(), day.map(|day| Arc::new(Calendar { days: vec![day] })))
}
