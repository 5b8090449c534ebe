//! The condition of the checker `service`: while a quorum is well, users do not wait for long,
//! whatever is broken elsewhere.
//!
//! Once a second, it lists the [duties](crate::check::runs::duties) of the machines that have been
//! in service for long enough.

use std::collections::{BTreeMap, BTreeSet};

use cronclave_core::id::ExecutionId;
use cronclave_core::node::request::{Reply, RequestError};
use cronclave_core::state::level::Level;
use cronclave_core::time::Mono;

use super::promptness::{calm_since, check_calm};
use super::table::{Pace, SERVICE, Wait, prompt_bound};
use crate::check::cluster::sink::Sink;
use crate::check::cluster::stopwatches::Stopwatches;
use crate::check::cluster::view::{SAMPLE_EVERY, View};
use crate::check::observations::Answer;
use crate::check::runs::duties::{Duty, InService};
use crate::clock::since_begin;

/// After this many failed writes in a row, each further one is judged.
const FAILED_WRITES_MAX: u32 = 5;

/// See the [module](self).
#[derive(Debug, Default)]
pub(crate) struct Service {
    duties: Stopwatches<Duty>,
    /// The serial numbers of the processes whose cancel the cluster has recorded.
    cancelled: BTreeSet<u64>,
    /// Those of them that their node could end, each with its machine and its execution.
    cancels: Stopwatches<(usize, ExecutionId, u64)>,
    /// The servers in service, each with the number of writes that it has failed in a row.
    failed_writes: BTreeMap<usize, u32>,
    /// The servers that have failed their last write.
    failing: Stopwatches<usize>,
}

/// Returns the machines that have to serve users now.
pub(crate) fn in_service(view: &View<'_>) -> InService {
    let bound = SAMPLE_EVERY + prompt_bound(view.options);
    let calm = calm_since(view).map(|since| (since_begin(since), bound));
    InService { hosts: view.recovered_hosts(), calm }
}

/// Lists the checker in the report of a run, so that a campaign notices if it has judged nothing.
pub(crate) fn on_end(view: &View<'_>, sink: &mut Sink) {
    if view.log.has_log() {
        sink.compared(SERVICE, 0);
    }
}

impl Service {
    /// Checks the duties of this moment.
    pub(crate) fn check_duties(&mut self, view: &View<'_>, sink: &mut Sink, them: &InService) {
        self.on_duties(Pace::of(view), sink, them, view.log.duties_of(&them.hosts, view.wall()));
    }

    fn on_duties(&mut self, pace: Pace<'_>, sink: &mut Sink, them: &InService, all: Vec<Duty>) {
        self.failed_writes.retain(|host, _| them.hosts.contains(host));
        self.failing.stop_if(|host, _| !them.hosts.contains(host));
        for host in &them.hosts {
            self.failed_writes.entry(*host).or_default();
        }
        for (duty, since) in self.duties.run_only(pace.now, all) {
            Wait::Duty(&duty, them).judge(pace, sink, since);
        }
    }

    /// Checks that cancelled executions end on the machines `hosts`, which are in service.
    pub(crate) fn check_cancels(&mut self, view: &View<'_>, sink: &mut Sink, hosts: &[usize]) {
        let Some(state) = view.newest_state() else { return };
        let mut due = Vec::new();
        for host in view.hosts() {
            // An older version cannot end an execution.
            let can_end = hosts.contains(&host) && view.machine(host).level >= Level::RULES;
            for process in view.processes(host) {
                let (id, serial) = (process.execution, process.serial);
                if state.open_execution(id).is_some_and(|it| it.course.cancelled.is_some()) {
                    self.cancelled.insert(serial);
                }
                let goes_on = self.cancelled.contains(&serial) && !process.is_killed;
                if goes_on && can_end && process.is_own && state.awaits_end(id) {
                    due.push((host, id, serial));
                }
            }
        }
        for ((host, id, _), since) in self.cancels.run_only(view.now, due).into_iter().rev() {
            Wait::Cancel(host, id).judge(Pace::of(view), sink, since);
        }
    }

    /// A server has answered a write that it got at `asked`, or has failed to.
    pub(crate) fn check_write_answer(
        &mut self,
        view: &View<'_>,
        sink: &mut Sink,
        (via, asked): (usize, Mono),
        answer: &Answer,
    ) {
        use RequestError::{Busy, DiskFull, LogFull, NoLeader, Unknown, UnknownDiskFull};
        let has_failed = matches!(
            answer,
            Answer::Silence
                | Answer::Reply(Reply::Failed(
                    NoLeader(_) | Unknown | UnknownDiskFull(_) | DiskFull(_) | Busy(_) | LogFull
                ))
        );
        if has_failed {
            check_calm(view, sink, asked, || format!("a write at n{} fails: {answer:?}", via + 1));
        }
        if view.is_watched && (has_failed || matches!(answer, Answer::Reply(Reply::Written(_)))) {
            self.on_write(Pace::of(view), sink, via, has_failed);
        }
    }

    fn on_write(&mut self, pace: Pace<'_>, sink: &mut Sink, host: usize, has_failed: bool) {
        let Some(count) = self.failed_writes.get_mut(&host) else { return };
        *count = if has_failed { *count + 1 } else { 0 };
        let since = self.failing.run(pace.now, host);
        if *count > FAILED_WRITES_MAX {
            Wait::Write(host).judge(pace, sink, since);
        } else {
            sink.compared(SERVICE, 1);
        }
        self.failing.stop_if(|it, _| *it == host && !has_failed);
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use cronclave_core::id::JobName;
    use cronclave_core::time::Wall;

    use super::*;
    use crate::clock::MONO_BEGIN;
    use crate::plan::Options;

    fn two_servers(calm: Option<(Mono, Duration)>) -> InService {
        InService { hosts: vec![0, 1], calm }
    }

    /// Returns the first of 100 seconds with a violation.
    fn first_violation(mut at: impl FnMut(&mut Service, Pace<'_>, &mut Sink, u64)) -> Option<u64> {
        let (mut service, mut sink) = (Service::default(), Sink::default());
        let options = Options::default();
        (0..100).find(|second| {
            let now = MONO_BEGIN + Duration::from_secs(*second);
            at(&mut service, Pace { now, slowness: 1, options: &options }, &mut sink, *second);
            !sink.failed().is_empty()
        })
    }

    #[test]
    fn due_run_is_overdue_only_if_it_waits_without_a_break() {
        let waits = |is_due: fn(u64) -> bool, calm: Option<(Mono, Duration)>| {
            first_violation(|service, pace, sink, second| {
                let duty = Duty::Claim(JobName::new("backup").unwrap(), Wall::EPOCH);
                let duties = is_due(second).then_some(duty).into_iter().collect();
                service.on_duties(pace, sink, &two_servers(calm), duties);
            })
        };
        assert_eq!(waits(|second| second >= 20, None), Some(34));
        assert_eq!(waits(|second| second % 10 != 0, None), None);
        let calm = (Mono::ZERO + Duration::from_secs(25), Duration::from_secs(1));
        assert_eq!(waits(|second| second >= 20, Some(calm)), Some(27));
        assert_eq!(waits(|second| second >= 50, Some(calm)), Some(52));
    }

    #[test]
    fn failed_writes_count_only_in_a_row_at_a_server_in_service() {
        let writes = |host: usize, fails: fn(u64) -> bool| {
            first_violation(|service, pace, sink, second| {
                service.on_duties(pace, sink, &two_servers(None), Vec::new());
                service.on_write(pace, sink, host, fails(second));
            })
        };
        assert_eq!(writes(0, |second| second >= 20), Some(33));
        assert_eq!(writes(0, |second| second % 10 != 0), None);
        assert_eq!(writes(2, |_| true), None);
    }
}
