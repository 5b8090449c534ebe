//! Detects in the log the situations in which bugs were found: [`PastBugs`].

use std::collections::{BTreeMap, BTreeSet, VecDeque};

use cronclave_core::dispatch::leader::OutgoingMessage;
use cronclave_core::history::change::Change;
use cronclave_core::id::{ExecutionId, JobName};
use cronclave_core::jobs::execution::{Execution, Outcome, Trigger};
use cronclave_core::jobs::job::{Concurrency, Job, JobSpec};
use cronclave_core::jobs::run_status::JobStatus;
use cronclave_core::state::State;
use cronclave_core::state::claim::{Claim, Plan};
use cronclave_core::state::command::{ClusterRule, Command, Stamped};
use cronclave_core::state::level::Level;
use cronclave_core::time::Wall;

use super::Coverage;
use super::Situation::*;
use crate::check::applied_entry::AppliedEntry;
use crate::check::terms::has_interval;

/// The most earlier entries among which a race is looked for.
const RACING_MAX: usize = 16;

/// What has to be remembered to detect these situations.
#[derive(Debug, Default)]
pub(crate) struct PastBugs {
    /// The entries that were not committed when the last one was proposed, each with the time of
    /// its commit, and the run of the execution that it has ended.
    racing: VecDeque<(Wall, Command, Option<ExecutionId>)>,
    /// The last message of each rule and server: when its result arrives, and its end.
    messages: BTreeMap<(String, usize), (Wall, u64, Option<ExecutionId>)>,
    /// The runs in which an execution has succeeded while another one was open.
    partly_done: BTreeSet<ExecutionId>,
}

impl PastBugs {
    /// The server on `host` sends a notification `now`, whose result `arrives` later.
    pub(crate) fn on_message(
        &mut self,
        seen: &mut Coverage,
        (host, message): (usize, &OutgoingMessage),
        (now, arrives): (Wall, Wall),
    ) {
        let new = (arrives, message.upto, message.notices.last().map(|it| it.execution));
        let old = self.messages.insert((message.name.clone(), host), new);
        seen.note_if(
            ResultsAlike,
            old.is_some_and(|it| it.0 > now && it.1 == new.1 && it.2 != new.2),
        );
    }

    /// An entry is committed `now`.
    pub(crate) fn on_entry(
        &mut self,
        seen: &mut Coverage,
        (before, after): (&State, &AppliedEntry<'_>),
        (entry, now): (&Stamped, Wall),
    ) {
        self.racing.retain(|(committed, ..)| entry.stamp < *committed);
        self.on_command(seen, (before, after.state), entry);
        let mut ended = None;
        for change in after.changes {
            let Change::Put(execution) = change else { continue };
            ended = Some(execution.group);
            if let Some(job) = before.job(&execution.job) {
                on_end(seen, before, job, execution);
                if execution.outcome == Outcome::Succeeded
                    && after.state.open_of(job).any(|it| it.group == execution.group)
                {
                    self.partly_done.insert(execution.group);
                }
            }
        }
        self.racing.truncate(RACING_MAX);
        self.racing.push_front((now, entry.command.clone(), ended));
    }

    #[expect(clippy::wildcard_enum_match_arm, reason = "most commands are none of these")]
    fn on_command(
        &self,
        seen: &mut Coverage,
        (before, after): (&State, &State),
        entry: &Stamped,
    ) -> Option<()> {
        match &entry.command {
            Command::Claim(claims) => {
                claims.iter().for_each(|it| self.on_claim(seen, before, it));
                seen.note_if(
                    RunBesideFound,
                    before.found().any(|it| claims.iter().any(|new| new.job == it.job)),
                );
            }
            Command::PutJob { spec, .. } => on_save(seen, before, spec),
            Command::Place(placements) => {
                for new in placements.iter().filter_map(|it| after.live_execution(it.execution)) {
                    let old = before.live_execution(new.id);
                    seen.note_if(LostRunStartsLate, old.is_none());
                    seen.note_if(
                        AwaitedNodeIsBack,
                        old.is_some_and(|it| it.awaits_node()) && !new.awaits_node(),
                    );
                }
                let runs = placements.iter().filter_map(|it| before.open_execution(it.execution));
                for retry in runs.filter(|it| it.attempt > 1) {
                    seen.note_if(
                        RetryRacedSibling,
                        self.racing.iter().any(|it| it.2 == Some(retry.group)),
                    );
                    seen.note_if(RetryAfterSibling, self.partly_done.contains(&retry.group));
                    let job = before.job(&retry.job)?;
                    let mut later = before.open_of(job).filter(|it| it.group > retry.group);
                    let is_alone = job.spec.concurrency != Concurrency::Allow;
                    seen.note_if(
                        RetryBeforeLaterTurns,
                        is_alone && later.any(|it| it.course.in_turn.is_some()),
                    );
                }
            }
            Command::Started { execution, .. } => {
                seen.note_if(CancelledRunFound, before.cancel_of_lost(*execution).is_some());
            }
            Command::ForgetRuns { name } => {
                let mut waiting = before.open_of(before.job(name)?).filter(|it| it.node.is_none());
                seen.note_if(
                    HistoryDeletedBeforeRetry,
                    waiting.any(|it| before.lost_before(it).is_some()),
                );
            }
            Command::SetClock { to } => {
                seen.note_if(
                    ClockBackBehindNotice,
                    before.outlets().any(|(_, it)| it.last > Some(*to)),
                );
            }
            Command::Settings { .. }
                if before.level() == Level::RULES && before.timezone() != after.timezone() =>
            {
                let mut intervals = before.jobs().filter(|it| has_interval(&it.spec));
                seen.note_if(
                    OldCalendarInNewZone,
                    intervals.any(|it| !it.spec.rules().calendars.is_empty()),
                );
            }
            Command::Rule(ClusterRule::Notify { name, rule: Some(_) }) => {
                let deletion =
                    Command::Rule(ClusterRule::Notify { name: name.clone(), rule: None });
                let open = entry.stamp..self.racing.iter().find(|it| it.1 == deletion)?.0;
                let mut results = self.messages.iter().filter(|((rule, _), _)| rule == name);
                seen.note_if(ResultRacedNewRule, results.any(|(_, it)| open.contains(&it.0)));
            }
            _ => {}
        }
        None
    }

    fn on_claim(&self, seen: &mut Coverage, before: &State, claim: &Claim) {
        let Some(job) = before.job(&claim.job) else { return };
        if before.pauses().of_job(&job.spec).is_some() {
            // The leader looks at a paused job only for an edit, or before it knows of the pause.
            seen.note_if(PausedJobEdited, job.next.is_some_and(|next| next <= job.cursor));
            let is_in_pause = before.pauses().at(&job.spec, claim.due).is_some();
            seen.note_if(PutOffInPause, is_in_pause && matches!(claim.plan, Plan::Wait { .. }));
        }
        if let Plan::Miss(_) | Plan::MissAll { .. } = claim.plan {
            let changes = self
                .racing
                .iter()
                .filter(|it| matches!(it.1, Command::Rule(ClusterRule::Misfire(_))));
            seen.note_if(MissRacedTwoPolicies, changes.count() > 1);
        }
    }
}

/// An execution of `job` gets its record in the history.
fn on_end(seen: &mut Coverage, before: &State, job: &Job, execution: &Execution) {
    let was_lost = before.awaits_end(execution.id) && before.open_execution(execution.id).is_none();
    if let Some(run) = job.last_group.filter(|run| was_lost && run.id == execution.group) {
        seen.note_if(LateResultOfEphemeral, job.spec.ephemeral && job.status == JobStatus::Success);
        let is_news = execution.outcome == Outcome::Succeeded && before.outlets().next().is_some();
        seen.note_if(OneOfTwoLostSucceeded, is_news && run.failed > 1);
    }
    let mut parents = job.spec.rules().parents.iter().filter_map(|it| before.job(it)?.last_group);
    let is_older =
        execution.trigger != Trigger::Parent && parents.any(|run| run.id > execution.group);
    seen.note_if(
        EndedBehindNewParent,
        is_older && before.children_of(&execution.job).next().is_some(),
    );
    let is_overtaken = || {
        before.open_of(job).any(|it| it.time() > execution.time())
            || job.last_success > Some(execution.time())
    };
    seen.note_if(OvertakenRunGivenUp, execution.reason.contains("runs behind") && is_overtaken());
    if let [.., first, second] = execution.earlier_rounds() {
        let has_failed_since =
            first.outcome == Outcome::Succeeded && second.outcome != Outcome::Succeeded;
        let has_children = before.children_of(&execution.job).next().is_some();
        seen.note_if(RoundAfterFailedAddition, has_failed_since && has_children);
    }
}

/// A job is saved.
fn on_save(seen: &mut Coverage, before: &State, spec: &JobSpec) {
    let Some(job) = before.job(&spec.name) else { return };
    let runs = |it: &JobName| before.job(it).is_some_and(|it| before.open_of(it).next().is_some());
    let waits = |all: &[JobName]| all.iter().any(runs) && !all.iter().all(runs);
    let mut joins = before.children_of(&spec.name).flat_map(|it| before.children_of(it));
    let is_moved = job.spec.rules().parents != spec.rules().parents;
    let waits = |it| before.job(it).is_some_and(|it| waits(&it.spec.rules().parents));
    seen.note_if(RootChangedBeforeJoin, is_moved && joins.any(waits));
}
