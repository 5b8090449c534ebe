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
use cronclave_core::state::level::Level;

use super::Sim;
use super::clients::{Requester, author};
use super::workload::{CALENDAR, LABELS, TODAY};
use crate::check::observations::OpId;
use crate::plan::Rollout;

/// The name of the folder's owner, with which the names of its jobs begin.
const FOLDER: &str = "folder";

/// The features of the steps `apply random`, `zone-rules`, `transactions` and `owners`.
const RANDOM: &str = "transaction=60 batch=30 race=15 cron=80 local-hours=50 metadata=50 \
                      calendars=15 disabled=10";
const ZONE_RULES: &str = "zone-rules=50 save=50 local-hours=100 race=50";
const TRANSACTIONS: &str = "transaction=35 restore=20 undo=10 rename=18 toggle=4 delete=4 run=4 \
                            pause-jobs=4 secret=10 rekey=12 token=12 role=12 any-token=35 race=75 \
                            cron=50 metadata=80 calendars=5 disabled=10";
const OWNERS: &str = "owners=100 race=50";

impl Sim {
    /// Plans a change on the newest state, and sends it even if the plan has errors.
    pub(super) fn roll_out(&mut self, rollout: Rollout) {
        let state = self.newest_state().unwrap_or_default();
        let wanted: Vec<Definition> = match rollout {
            Rollout::Random(count) => return self.write_rounds(RANDOM, count),
            Rollout::ZoneRules(count) => return self.write_rounds(ZONE_RULES, count),
            Rollout::Transactions(count) => return self.write_rounds(TRANSACTIONS, count),
            Rollout::Owners(count) => return self.write_rounds(OWNERS, count),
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
                let jobs = state.jobs().filter(|job| job.spec.rules().calendars == [CALENDAR]);
                let jobs = jobs.map(|job| saved(JobSpec { rules: None, ..(*job.spec).clone() }));
                jobs.chain([calendar(None)]).collect()
            }
            Rollout::Limit(max) => vec![Definition::Limit(LABELS[0].0.to_owned(), Some(max))],
            Rollout::Pause | Rollout::Resume => {
                let options = (rollout == Rollout::Pause).then(PauseOptions::default);
                let scopes = state.jobs().map(|job| Scope::Job(job.spec.name.clone()));
                scopes.map(|scope| Definition::Pause(scope, options.clone())).collect()
            }
        };
        let wanted = wanted.into_iter().map(|it| Item::from(it).owned_by(FOLDER)).collect();
        let plan = Plan::new(&state, wanted, self.wall(), &Role::whole(Rank::Admin));
        let edits = plan.expect("the schedules are valid").edits;
        let via = self.draws.admin.index(self.options.servers);
        self.ask(Requester::Nobody, via, |_, op| match state.level() >= Level::TRANSACTIONS {
            true => Request::Transaction(Some(author(op)), Transaction::in_parts(&[&edits])),
            false => Request::Write(Write::Batch(Arc::new(edits))),
        });
    }

    fn folder_job(&mut self, number: u64, schedule: String, has_calendar: bool) -> JobSpec {
        let mut spec = self.job(&format!("{FOLDER}-{number}"), schedule, OpId(0));
        (spec.displayname, spec.timezone) = Default::default();
        spec.concurrency = Concurrency::Allow;
        if number.is_multiple_of(2) {
            spec.metadata.insert(LABELS[0].0.to_owned(), LABELS[0].1.to_owned());
        }
        let calendars = Vec::from_iter(has_calendar.then(|| CALENDAR.to_owned()));
        spec.set_rules(Rules { calendars, ..Rules::default() });
        spec
    }
}

fn saved(spec: JobSpec) -> Definition {
    Definition::Job(spec.name.clone(), Some(Arc::new(spec)))
}

fn calendar(day: Option<Days>) -> Definition {
    Definition::Calendar(CALENDAR.to_owned(), day.map(|day| Arc::new(Calendar { days: vec![day] })))
}
