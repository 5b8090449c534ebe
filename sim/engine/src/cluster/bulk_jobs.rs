//! Bulk jobs: thousands of jobs that are created at the beginning and never changed. As in a real
//! cluster, most are due rarely, and some hundreds at the same time. Whole workflows are
//! created in the same way.

use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;
use std::time::Duration;

use cronclave_core::id::JobName;
use cronclave_core::jobs::job::JobSpec;
use cronclave_core::jobs::options::{Rules, RunOn};
use cronclave_core::node::request::{Request, Write};

use super::clients::{FIRST_AFTER, Requester};
use super::{Event, Sim};
use crate::check::coverage::Situation;
use crate::check::observations::OpId;
use crate::clock::true_wall;
use crate::plan::Options;

/// Number of clients that create them, one request at a time each.
const LOADERS: usize = 16;

/// Pause after a success.
const NEXT_AFTER: Duration = Duration::from_millis(1);

/// Pause after a failure.
const AGAIN_AFTER: Duration = Duration::from_millis(200);

/// Number of jobs that a campaign must have had in one cluster.
const MANY: usize = 1_000;

/// Schedule of the jobs that are all due at the same time.
const CROWD: &str = "30 * * * * *";

/// The jobs of a workflow, with their parents: two joins, one of them with a second first job.
const WORKFLOW: [(&str, &[&str], RunOn); 9] = [
    ("extract", &[], RunOn::Success),
    ("rates", &[], RunOn::Success),
    ("fast", &["extract"], RunOn::Success),
    ("slow", &["extract"], RunOn::Success),
    ("load", &["fast", "slow"], RunOn::Success),
    ("report", &["load"], RunOn::Success),
    ("clean", &["report"], RunOn::Completion),
    ("prices", &["fast", "rates"], RunOn::Success),
    ("audit", &["prices", "slow"], RunOn::Completion),
];

/// The bulk jobs that still have to be created.
#[derive(Debug, Default)]
pub(super) struct BulkJobs {
    /// Number of jobs to create.
    wanted: usize,
    /// Number of jobs that were handed to a client.
    begun: usize,
    /// Jobs whose creation failed.
    failed: VecDeque<usize>,
    /// The job that each client is creating.
    open: BTreeMap<usize, usize>,
    granted: usize,
}

impl BulkJobs {
    pub(super) fn of(options: &Options) -> Self {
        Self::new(options.stock + usize::from(options.workflows) * WORKFLOW.len())
    }

    fn new(wanted: usize) -> Self {
        Self { wanted, ..Self::default() }
    }

    /// Returns the next job to create.
    fn next(&mut self) -> Option<usize> {
        if let Some(failed) = self.failed.pop_front() {
            return Some(failed);
        }
        let number = self.begun;
        self.begun += usize::from(number < self.wanted);
        (number < self.wanted).then_some(number)
    }
}

impl Sim {
    pub(super) fn begin_bulk_jobs(&mut self) {
        for loader in 0..LOADERS.min(self.bulk_jobs.wanted) {
            self.after(FIRST_AFTER, Event::Loader(loader));
        }
    }

    /// A client creates its next job, if there is one.
    pub(super) fn on_loader(&mut self, loader: usize) {
        if self.now >= self.end {
            return;
        }
        let Some(number) = self.bulk_jobs.next() else { return };
        self.bulk_jobs.open.insert(loader, number);
        let via = self.some_server();
        self.ask(Requester::Loader(loader), via, |sim, op| {
            if let Some(number) = number.checked_sub(sim.options.stock) {
                return Request::Write(Write::PutJob(Arc::new(sim.workflow_job(number, op))));
            }
            let schedule = match number < sim.options.crowd {
                true => CROWD.to_owned(),
                false => sim.stock_schedule(),
            };
            let spec = sim.job(&format!("stock-{number}"), schedule, op);
            Request::Write(Write::PutJob(Arc::new(spec)))
        });
    }

    /// Returns a job of the workflows. It is rejected and saved again until its parents exist.
    fn workflow_job(&mut self, number: usize, op: OpId) -> JobSpec {
        let name = |job: &str| format!("{job}-{}", number / WORKFLOW.len());
        let (job, parents, run_on) = WORKFLOW[number % WORKFLOW.len()];
        let schedule = if job == "rates" { "*/5 * * * * *" } else { "*/2 * * * * *" };
        let mut spec = self.job(&name(job), schedule.to_owned(), op);
        let parent = |job: &&str| JobName::new(&name(job)).expect("the name of a job is valid");
        let parents = parents.iter().map(parent).collect();
        spec.set_rules(Rules { parents, run_on, ..Rules::default() });
        spec
    }

    /// A client got the answer to its request.
    pub(super) fn loader_answered(&mut self, loader: usize, is_granted: bool) {
        let Some(number) = self.bulk_jobs.open.remove(&loader) else { return };
        if is_granted {
            self.bulk_jobs.granted += 1;
            if self.bulk_jobs.granted == MANY {
                self.checkers.note(Situation::ManyJobs);
            }
        } else {
            self.bulk_jobs.failed.push_back(number);
        }
        self.after(if is_granted { NEXT_AFTER } else { AGAIN_AFTER }, Event::Loader(loader));
    }

    /// Draws a schedule. One in ten jobs is due each minute, at one of four seconds. The others are
    /// due hourly, daily or less often, once, or never.
    fn stock_schedule(&mut self) -> String {
        let draws = &mut self.draws.load;
        match draws.number(0..=19) {
            0 | 1 => format!("{} * * * * *", draws.number(0..=3) * 15),
            2 | 3 => format!("@every {}m", draws.number(1..=90)),
            4 => {
                let by = Duration::from_secs(draws.number(5..=60));
                format!("@at {}", true_wall(self.now) + by)
            }
            5 => "@manually".to_owned(),
            6..=9 => "@hourly".to_owned(),
            10..=13 => format!("0 {} * * * *", draws.number(0..=59)),
            14..=17 => format!("0 {} {} * * *", draws.number(0..=59), draws.number(0..=23)),
            _ => format!("0 0 3 {} * *", draws.number(1..=28)),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_job_is_put_once_and_again_only_if_that_failed() {
        let mut stock = BulkJobs::new(3);
        assert_eq!((stock.next(), stock.next()), (Some(0), Some(1)));
        stock.failed.push_back(0);
        assert_eq!((stock.next(), stock.next(), stock.next()), (Some(0), Some(2), None));
    }
}
