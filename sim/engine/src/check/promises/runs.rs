//! The checker `runs`: what users expect of runs, whichever features meet. It reads the records and
//! watches the processes. Each method states its rules.

use std::collections::{BTreeMap, BTreeSet};
use std::iter::successors;
use std::sync::Arc;
use std::time::Duration;

use cronclave_core::id::{ExecutionId, JobName, NodeName};
use cronclave_core::jobs::backfill::BackfillStatus;
use cronclave_core::jobs::execution::{Execution, Outcome, Trigger};
use cronclave_core::jobs::job::{Concurrency, JobSpec};
use cronclave_core::jobs::nodes::KnownNode;
use cronclave_core::jobs::pause_scope::Scope;
use cronclave_core::jobs::workflow_run::{StepStatus, WorkflowRun};
use cronclave_core::planted::stress::{Limit, limit};
use cronclave_core::state::State;
use cronclave_core::state::command::{Command, Placement};
use cronclave_core::state::level::Level;
use cronclave_core::time::{Mono, Wall};

use super::{ended, suits};
use crate::check::applied_entry::AppliedEntry;
use crate::check::exemptions::Exemption;
use crate::check::model::absences::ABSENCES;
use crate::check::model::cluster_rules::STEP_DETAILS;
use crate::check::nodes::availability::Availability;
use crate::check::runs::targets::Wants;
use crate::check::terms::{
    has_label, is_confined, is_for, is_paused, is_under, owner, refuses, roots_of, team_of,
};
use crate::check::violations::{Count, Judge, Verdict};

/// A node that was up this long ago is only briefly away.
const BRIEFLY: Duration = Duration::from_secs(5);

/// Time from a decision of a working leader to its commit.
const DECIDED_WITHIN: Duration = Duration::from_secs(2);

/// How often another team may get slots while a run waits. A leader decides some entries ahead.
const TURNS_MAX: u32 = 8;

#[derive(Debug)]
pub(crate) struct Runs {
    count: Count,
    /// The live processes, each with whether its node has reported it since it was given up.
    live: BTreeMap<ExecutionId, bool>,
    /// The last record of each execution that has ended.
    ended: BTreeMap<ExecutionId, Arc<Execution>>,
    /// The runs that were open when the level was raised. Their rounds began by the old rules.
    upgraded: Vec<ExecutionId>,
    /// When the nodes, their drains or their teams last changed.
    nodes_changed: Mono,
    /// The time of the last change of a limit or of the cluster's level.
    limits_changed: Option<Wall>,
    /// How often the second team has got slots since the first one waits for them.
    overtaken: BTreeMap<(String, String), u32>,
}

/// One entry under judgement.
struct Case<'a> {
    judge: &'a mut Judge,
    runs: &'a mut Runs,
    before: &'a State,
    after: &'a AppliedEntry<'a>,
    nodes: &'a Availability,
}

impl Runs {
    pub(crate) fn new() -> Self {
        let (live, ended, nodes_changed, overtaken) = Default::default();
        Self {
            count: Count::new("runs"),
            live,
            ended,
            nodes_changed,
            limits_changed: None,
            upgraded: Vec::new(),
            overtaken,
        }
    }

    pub(crate) fn on_start(&mut self, id: ExecutionId) {
        self.live.insert(id, false);
    }

    pub(crate) fn on_ended(&mut self, id: ExecutionId) {
        self.live.remove(&id);
    }

    /// An entry with `command` was applied to the state `before`.
    #[expect(clippy::wildcard_enum_match_arm, reason = "the rules are about few commands")]
    pub(crate) fn on_entry(
        &mut self,
        judge: &mut Judge,
        (before, after): (&State, &AppliedEntry<'_>),
        (command, nodes): (&Command, &Availability),
    ) {
        let [old, new] = [before, after.state].map(|it| it.limits().iter().map(|it| (it.0, it.1)));
        if old.ne(new) || before.level() != after.state.level() {
            self.limits_changed = Some(after.state.last_stamp());
        }
        if before.level() != after.state.level() {
            self.upgraded = before.open().map(|it| it.id).collect();
        }
        let mut case = Case { judge, runs: self, before, after, nodes };
        match command {
            Command::Node(..)
            | Command::Nodes(_)
            | Command::Access(_)
            | Command::Transaction(_) => {
                case.runs.nodes_changed = case.judge.at;
            }
            Command::Started { execution, .. } | Command::Finished { execution, .. } => {
                let is_found = matches!(command, Command::Started { .. })
                    && before.open_execution(*execution).is_none();
                case.runs.live.entry(*execution).and_modify(|it| *it = is_found);
            }
            Command::Cancel { execution, .. } => case.on_cancel(*execution),
            Command::Claim(claims) => {
                claims.iter().for_each(|claim| case.on_new_runs(&claim.job, true))
            }
            Command::Run(command) => {
                command.jobs().iter().for_each(|job| case.on_new_runs(job, false))
            }
            Command::Place(all) => {
                all.iter().for_each(|it| case.on_required_nodes(it));
                let placed = all.iter().filter_map(|it| after.state.open_execution(it.execution));
                placed.for_each(|it| case.on_slots(it));
                let waited = all.iter().filter_map(|it| before.open_execution(it.execution));
                let waited = waited.filter(|it| it.outcome == Outcome::Waiting);
                waited
                    .filter_map(|it| after.state.open_execution(it.id))
                    .for_each(|it| case.on_placed(it));
            }
            _ => {}
        }
        ended(after).for_each(|execution| case.on_end(execution));
        if ended(after).next().is_some() {
            let children =
                after.created().filter(|it| it.trigger == Trigger::Parent && it.begins_run());
            children.filter(|it| it.outcome.is_open()).for_each(|it| case.on_child(it));
        }
        // A rename gives a job no rights. Further edits may do so on purpose.
        let mut edits = before.edits_of(command).map(|it| it.0.renames());
        if let (Some(Some((from, to))), None) = (edits.next(), edits.next()) {
            let confined = |it: &State, job| it.job(job).map(|job| is_confined(it, &job.spec));
            let gains = before.job(to).is_none()
                && confined(before, from).zip(confined(after.state, to)) == Some((true, false));
            let is_old =
                before.level() < Level(10) && owner(before.teams(), from.as_str()).is_some();
            self.count.check(judge, !gains || Exemption::OlderLevel.allows(is_old), || {
                format!("{from} gets the rights of its node as {to}")
            });
        }
    }

    pub(crate) fn verdict(&self, judge: &Judge) -> Verdict {
        self.count.verdict(judge)
    }
}

impl Case<'_> {
    fn never(&mut self, is_so: bool, execution: &Execution, what: &str) {
        let (Execution { id, job, .. }, index) = (execution, self.after.index);
        self.runs
            .count
            .check(self.judge, !is_so, || format!("with entry {index}, {id} of {job} {what}"));
    }

    /// Returns whether the cluster tells reruns from other runs.
    fn has_verdicts(&self) -> bool {
        self.before.level() >= Level::VERDICTS
    }

    /// Returns the record of a live process, unless it is lost and its node is still away.
    fn reachable(&self, id: ExecutionId) -> Option<Arc<Execution>> {
        let execution = self.before.open_execution(id).or(self.runs.ended.get(&id))?;
        let is_back = *self.runs.live.get(&id)?
            || self.nodes.is_surely_there(self.judge.at, execution.node.as_ref()?.id);
        (execution.outcome != Outcome::Lost || (is_back && self.before.level() >= ABSENCES))
            .then(|| Arc::clone(execution))
    }

    /// A live process can be cancelled.
    fn on_cancel(&mut self, id: ExecutionId) {
        let Some(execution) = self.reachable(id) else { return };
        let is_refused = self.before.cancellable(id).is_none();
        self.never(is_refused, &execution, "still runs, but counts as ended");
    }

    /// A run for an old time cancels no run for a later one.
    fn on_new_runs(&mut self, job: &JobName, is_claim: bool) {
        let (before, after) = (self.before, self.after);
        let Some(job) = before.job(job) else { return };
        for new in after
            .state
            .open_of(job)
            .filter(|it| it.id == it.run() && before.open_execution(it.id).is_none())
        {
            let earlier = self.runs.ended.get(&new.id).and_then(|it| it.course.workflow.clone());
            if earlier.is_some() || (new.time() < new.due && new.trigger == Trigger::Manual) {
                let is_cancelled = |it: &Execution| {
                    // A workflow also ends as cancelled long after the cancel of one of its steps.
                    it.course.cancelled.is_some()
                        || (it.outcome == Outcome::Cancelled && it.started_at.is_none())
                };
                let mut later =
                    before.open_of(job).filter(|it| it.time() > new.time() && !is_cancelled(it));
                let cancels = later.any(|it| after.find(it.id).is_some_and(|it| is_cancelled(it)));
                // A backfill can go on after the claimed run has replaced another one.
                let cancels = cancels && !(is_claim && new.backfill().is_some());
                self.never(
                    cancels && !Exemption::OlderLevel.allows(!self.has_verdicts()),
                    new,
                    "cancels a run for a later time",
                );
            }
            if let (Some(earlier), Some(next)) = (earlier, &new.course.workflow) {
                self.on_rerun(new, &earlier, next);
            }
            self.on_placed(new);
        }
    }

    /// A rerun keeps no step whose input it replaces, and no approval of another command.
    fn on_rerun(&mut self, execution: &Execution, earlier: &WorkflowRun, next: &WorkflowRun) {
        use StepStatus::{Pending, Succeeded};
        for (step, progress) in next.iter() {
            let old = earlier.iter().find(|(it, _)| it.name == step.name);
            let is_changed = old.is_some_and(|(it, _)| it.executor_config != step.executor_config);
            for (parent, of_parent) in step.parents.iter().filter_map(|at| next.step(*at)) {
                let statuses = (of_parent.status, progress.status);
                let is_stale = statuses == (Pending, Succeeded)
                    && step.parents.len() == 1
                    && !parent.results.is_empty()
                    && next.marks().all(|it| it.step != step.name);
                self.never(is_stale, execution, "keeps a step whose input it replaces");
                let is_approved = statuses == (Succeeded, Pending) && parent.approval().is_some();
                self.never(
                    is_approved && is_changed,
                    execution,
                    "runs another command than was approved",
                );
            }
        }
    }

    /// A rerun for some nodes, and a step with `same_node_as`, get each of their nodes.
    fn on_required_nodes(&mut self, Placement { execution, targets, .. }: &Placement) {
        let waiting = self.before.open_execution(*execution).filter(|it| it.node.is_none());
        if let Some(it) = waiting.filter(|it| !it.is_retry() && !targets.is_empty()) {
            let has = |name: &NodeName| targets.iter().any(|target| target.name == *name);
            self.never(!it.required_nodes().iter().all(has), it, "leaves out a node");
        }
    }

    /// Only with `concurrency: allow` does a run begin beside a live process of its job. A pause of
    /// a label holds back the steps with it.
    fn on_placed(&mut self, execution: &Execution) {
        let Some(job) = self.before.job_of(execution) else { return };
        let run = self.after.state.open_execution(execution.run());
        let is_forced = run.is_none_or(|it| it.course.is_forced);
        if is_forced || execution.outcome == Outcome::Waiting || execution.attempt > 1 {
            return;
        }
        if execution.course.step.is_some() {
            let mut pauses = self.before.pauses().open();
            let is_paused =
                pauses.any(|it| matches!(&it.scope, Scope::Label(it) if has_label(&job.spec, it)));
            return self.never(
                is_paused && !Exemption::OlderLevel.allows(self.before.level() < Level(10)),
                execution,
                "starts while its label is paused",
            );
        }
        if job.spec.concurrency != Concurrency::Allow {
            let live = self.runs.live.keys().filter_map(|id| self.reachable(*id));
            let mut own =
                live.filter(|it| (it.job_created, &it.job) == (job.created, &execution.job));
            let other = own.next();
            self.never(other.is_some(), execution, "begins beside a live process of its job");
        }
        if execution.node.is_some()
            && execution.required_nodes().is_empty()
            && Wants::of(&job.spec).is_some_and(|it| it.most.is_none())
        {
            self.on_run_for_all(execution, &job.spec);
        }
    }

    /// Teams take turns at the slots of a node.
    fn on_slots(&mut self, execution: &Execution) {
        let (state, teams) = (self.after.state, self.after.state.teams());
        let node = execution.node.as_ref().and_then(|it| state.known_node(&it.name));
        let Some((node, served)) = node.zip(owner(teams, execution.job.as_str())) else { return };
        let could_start = |it: &&Arc<Execution>| {
            let Some((job, (name, team))) = state.job_of(it).zip(team_of(teams, it.job.as_str()))
            else {
                return false;
            };
            let has_rule = team.quotas != Default::default()
                || job.spec.concurrency != Concurrency::Allow
                || is_paused(state, &job.spec)
                || state.limits().iter().any(|it| is_under(teams, &job.spec, it.0));
            let is_plain = it.begins_run()
                && !job.spec.is_workflow()
                && Wants::of(&job.spec).is_some_and(|it| it.most == Some(1));
            name != served && is_plain && !has_rule && suits(state, self.nodes, node, &job.spec)
        };
        let waiting =
            state.waiting().filter(could_start).filter_map(|it| owner(teams, it.job.as_str()));
        let waiting: BTreeSet<&str> = waiting.collect();
        self.runs.overtaken.retain(|(team, _), _| waiting.contains(&**team));
        if node.profile.max_runs.is_none()
            || node.avoided.is_some()
            || execution.course.awaits_slots
        {
            return;
        }
        for team in waiting {
            let times =
                self.runs.overtaken.entry((team.to_owned(), served.to_owned())).or_default();
            *times += 1;
            let starves = *times > TURNS_MAX;
            self.never(starves, execution, &format!("gets slots again while {team} waits"));
        }
    }

    /// A run for all nodes has a record for each one that is there, or only briefly away. It names
    /// those that are gone, and waits for none that has left.
    fn on_run_for_all(&mut self, execution: &Execution, spec: &JobSpec) {
        let (after, nodes, at) = (self.after, self.nodes, self.judge.at);
        let state = after.state;
        if at < self.runs.nodes_changed + DECIDED_WITHIN
            || state.last_stamp() + DECIDED_WITHIN < self.judge.wall
        {
            return;
        }
        let own = state.job(&execution.job).into_iter().flat_map(|job| state.open_of(job));
        let own: Vec<_> = own.filter(|it| it.group == execution.group).collect();
        let mut awaited = own.iter().filter(|it| it.awaits_node()).flat_map(|it| &it.node);
        let has_left = awaited.any(|it| {
            state.known_node(&it.name).is_none_or(|it| {
                it.profile.has_left || it.gone_since.is_some() || it.drain.is_some()
            })
        });
        self.never(has_left, execution, "waits for a node that has left");
        // A run that has waited counts once more, for the record that it had until now.
        let open =
            state.open_count() + usize::from(self.before.open_execution(execution.id).is_some());
        let is_crowded = 2 * open >= limit(Limit::OpenPerJob, usize::MAX) - 1;
        let own: Vec<_> = own.iter().flat_map(|it| &it.node).collect();
        for node in state.known_nodes().filter(|it| own.iter().all(|on| on.name != it.profile.name))
        {
            let id = node.profile.id;
            let is_brief = node.gone_since.is_none() && nodes.was_up_within(at, id, BRIEFLY);
            let is_named = execution.left_out().any(|name| *name == node.profile.name);
            let is_expected =
                suits(state, nodes, node, spec) && (!is_named || (is_brief && !is_crowded));
            let is_away =
                !(nodes.is_surely_there(at, id) && nodes.has_steady_leader(at, after.term));
            self.never(
                is_expected && !Exemption::OlderLevel.allows(is_away && state.level() < ABSENCES),
                execution,
                "leaves out a node without a record",
            );
        }
    }

    /// Nothing erases a result, and a late success counts. A cancelled execution is not retried.
    fn on_end(&mut self, execution: &Arc<Execution>) {
        let (before, after) = (self.before, self.after);
        let earlier =
            self.runs.ended.insert(execution.id, Arc::clone(execution)).map(|it| it.outcome);
        let kept = execution.earlier_rounds().last().map_or(execution.outcome, |it| it.outcome);
        let erases =
            earlier.is_some_and(|it| ![Outcome::Lost, execution.outcome, kept].contains(&it));
        let is_rerun = execution.course.workflow.as_ref().is_some_and(|it| it.round > 1);
        let is_old = self.runs.upgraded.contains(&execution.id) || !self.has_verdicts();
        // What has failed or was cancelled is then only the retry of work that was done.
        let mut steps =
            ended(after).filter(|it| it.course.step.is_some() && it.run() == execution.id);
        let is_late_success = earlier != Some(Outcome::Succeeded)
            && steps.any(|it| it.outcome == Outcome::Succeeded)
            && before.open_execution(execution.id).is_none();
        self.never(
            erases
                && !Exemption::LateResult.allows(is_late_success)
                && !Exemption::OlderLevel.allows(is_rerun && is_old),
            execution,
            "loses its earlier result",
        );
        if let Some(run) =
            execution.course.workflow.as_ref().filter(|_| execution.work_start().is_some())
        {
            let loses = run.iter().enumerate().any(|(at, (step, it))| {
                let mut good = it.parts.iter().filter(|it| it.status == StepStatus::Succeeded);
                // A later version of the step may no longer declare the results of its items.
                step.may_fail
                    && !step.results.is_empty()
                    && it.status == StepStatus::Failed
                    && good.any(|it| it.results.iter().any(|it| !it.1.is_empty()))
                    && run.results_of(at).is_empty()
            });
            self.never(loses, execution, "loses the results of its good items");
        }
        if execution.outcome == Outcome::Succeeded {
            self.on_success(execution);
        }
        if execution.course.cancelled.is_some() {
            let is_retried =
                after.created().any(|it| it.attempt > 1 && it.course.after == Some(execution.id));
            self.never(is_retried, execution, "is retried after its cancel");
        }
        if let Some(step) = &execution.course.step {
            if (earlier, execution.outcome) == (Some(Outcome::Lost), Outcome::Succeeded) {
                let run = after.find(step.run).or(self.runs.ended.get(&step.run));
                let run = run
                    .and_then(|it| it.course.workflow.as_ref())
                    .filter(|it| it.round == step.round && it.start.is_some());
                let part = run.and_then(|it| it.step(step.position)?.1.parts.get(step.part));
                let mut others = self
                    .runs
                    .ended
                    .range(execution.group..)
                    .filter(|it| it.1.group == execution.group);
                let is_ignored = part.is_some_and(|it| it.status == StepStatus::Failed)
                    && others.all(|it| it.1.node == execution.node);
                self.never(is_ignored, execution, "has succeeded, but its step has failed");
            } else if execution.outcome == Outcome::Missed && before.level() >= STEP_DETAILS {
                self.on_missed_step(execution);
            }
        } else {
            self.on_end_beside_backfill(execution);
            if execution.outcome == Outcome::Skipped && execution.id.claim == after.index {
                self.on_skipped(execution);
            }
        }
    }

    /// The work of a run succeeds only on a node that has had no other share of it. So a run for
    /// two nodes succeeds on two, and a rerun on a failed node repeats nothing.
    fn on_success(&mut self, execution: &Execution) {
        let Some(node) = &execution.node else { return };
        let ended = &self.runs.ended;
        let before = |it: &&Execution| it.course.after.filter(|_| it.attempt > 1);
        let own = successors(Some(execution), |it| ended.get(&before(it)?).map(|it| &**it));
        let own = BTreeSet::from_iter(own.map(|it| it.id));
        let is_repeated = ended.range(execution.group..).any(|(id, it)| {
            it.group == execution.group
                && it.node.as_ref().is_some_and(|it| it.name == node.name)
                && !own.contains(id)
                && it.first_lost() != execution.first_lost()
        });
        let is_old = self.before.level() < Level(12)
            || self.runs.upgraded.last().is_some_and(|it| execution.group <= *it);
        let is_wrong = is_repeated && !Exemption::OlderLevel.allows(is_old);
        self.never(is_wrong, execution, "succeeds on a node with another share of its run");
    }

    /// `concurrency: replace` cancels a run only for another one that can do the work.
    fn on_skipped(&mut self, execution: &Execution) {
        let (before, state) = (self.before, self.after.state);
        let Some(job) = state.job(&execution.job).filter(|_| self.has_verdicts()) else { return };
        let is_replaced = |it: &&Arc<Execution>| {
            it.course.cancelled.as_ref().is_some_and(|reason| reason.starts_with("a later run"))
                && before.open_execution(it.id).is_some_and(|it| it.course.cancelled.is_none())
        };
        let has_successor = self.after.created().any(|it| {
            it.job == execution.job && it.course.step.is_none() && it.outcome != Outcome::Skipped
        });
        let replaces = state.open_of(job).any(|it| is_replaced(&it));
        self.never(replaces && !has_successor, execution, "cancels a run, and is skipped");
    }

    /// A backfill does not count for `pause_after_failures`, and leaves out no child.
    fn on_end_beside_backfill(&mut self, execution: &Execution) {
        let (before, after) = (self.before, self.after);
        if execution.backfill().is_some() && ended(after).all(|it| it.backfill().is_some()) {
            let failures = |it: &State| {
                it.job(&execution.job).and_then(|it| {
                    it.spec.rules().pause_after_failures.and(Some(it.recent.failures))
                })
            };
            let counts =
                failures(before).zip(failures(after.state)).filter(|(old, new)| old != new);
            self.never(
                counts.is_some_and(|(_, new)| new > 0 || self.has_verdicts()),
                execution,
                "is a backfill, but changes the failures in a row",
            );
        } else if execution.trigger == Trigger::Parent && execution.outcome == Outcome::Skipped {
            let parent = execution.course.after.and_then(|it| self.runs.ended.get(&it));
            // A result that arrives after the backfill has counted its run is no part of it.
            let parent = parent.filter(|it| before.open().any(|open| open.group == it.group));
            let mut active = before.backfills().filter(|it| !it.status.has_ended());
            let is_cancelled = |id| {
                after
                    .state
                    .backfills()
                    .any(|it| it.id == id && it.status == BackfillStatus::Cancelled)
            };
            let is_dropped = parent.and_then(|it| it.backfill()).is_some_and(|id| {
                active.any(|it| {
                    it.id == id
                        && it.plan.options.has_children
                        && roots_of(before, &execution.job).contains(&&it.plan.job)
                }) && !is_cancelled(id)
            }) && before.level() >= Level::RERUNS
                && execution.reason.starts_with("concurrency");
            self.never(is_dropped, execution, "is skipped in a backfill with children");
        }
    }

    /// A parent's run for an old time does not let its child run for a later one.
    fn on_child(&mut self, child: &Execution) {
        let state = self.after.state;
        let Some(job) = state.job(&child.job).filter(|it| it.spec.rules().parents.len() > 1) else {
            return;
        };
        let newest = |job: JobName| {
            self.runs
                .ended
                .values()
                .rev()
                .filter(move |it| it.job == job && it.course.step.is_none())
        };
        let since = newest(child.job.clone())
            .find(|it| it.trigger == Trigger::Parent && it.node.is_some())
            .map(|it| it.due);
        // A run that makes up for the last time of its job is what the child has waited for.
        let is_outdated = |execution: &Execution| {
            let earlier =
                newest(execution.job.clone()).filter(|it| it.finished_at < execution.finished_at);
            let last =
                earlier.filter(|it| it.trigger == Trigger::Schedule && it.started_at.is_some());
            last.max_by_key(|it| it.finished_at).is_some_and(|it| it.due > execution.time())
        };
        let is_early = job.spec.rules().parents.iter().any(|parent| {
            let mut runs = newest(parent.clone()).filter(|it| it.finished_at >= since).peekable();
            // Overlapping runs of a common root job are joined one by one.
            runs.peek().is_some()
                && newest(parent.clone()).all(|it| it.time() != child.time())
                && runs.all(|it| {
                    it.trigger == Trigger::Manual
                        && it.course.lineage.is_none()
                        && it.time() < it.due.min(child.time())
                        && is_outdated(it)
                })
        });
        self.never(
            is_early && !Exemption::OlderLevel.allows(!self.has_verdicts()),
            child,
            "follows a parent's run for an older time",
        );
    }

    /// A run that has begun can finish: in spite of a drain, of its own items, and of other runs.
    fn on_missed_step(&mut self, execution: &Execution) {
        let state = self.before;
        let began = |it: &Execution| state.open_execution(it.run()).and_then(|it| it.started_at);
        let (nodes, at) = (self.nodes, self.judge.at);
        let required = || execution.required_nodes().iter().filter_map(|it| state.known_node(it));
        let drained = required().filter_map(|it| Some(it.drain.as_ref()?.since)).min();
        // The node may have gone to another team since.
        let is_own = |it: &Arc<KnownNode>| {
            is_for(state.teams(), it.profile.name.as_str(), &execution.job)
                && !refuses(state.teams(), it, &execution.job)
        };
        let is_stranded = drained > began(execution)
            && required().all(is_own)
            && execution.reason.contains("not available")
            && state.workflow_run(execution.run()).is_some_and(|it| it.steps.len() > 1)
            && nodes.has_steady_leader(at, self.after.term)
            && required().all(|it| nodes.is_surely_there(at, it.profile.id));
        self.never(is_stranded, execution, "is missed because the node of its run is drained");
        let holders = holders_for(state, execution);
        // The labels that a job has got since say nothing about the places that its run holds.
        let is_holder = |it: &Execution| {
            it.course.step.is_some()
                || state.job(&it.job).is_some_and(|job| job.revision == it.revision)
        };
        let is_own = !holders.is_empty()
            && execution.reason.contains("limit")
            && holders.iter().all(|it| it.run() == execution.run() && is_holder(it));
        self.never(is_own, execution, "is missed behind its own run");
        let waits_for_it = |holder: &&Arc<Execution>| {
            let steps = state.waiting().filter(|it| it.run() == holder.id && it.attempt == 1);
            steps
                .map(|it| holders_for(state, it))
                .any(|all| matches!(all[..], [only] if only.id == execution.run()))
        };
        let is_cycle = !holders.is_empty() && holders.iter().all(waits_for_it);
        // No limit is exceeded for runs that began under other limits or labels.
        let was_admitted = |it: &Execution| {
            let run = state.open_execution(it.run()).zip(state.job(&it.job));
            began(it) > self.runs.limits_changed
                && run.is_some_and(|(run, job)| run.revision == job.revision)
        };

        self.never(
            is_cycle
                && !Exemption::DeadlockAfterChange
                    .allows(!was_admitted(execution) || holders.iter().any(|it| !was_admitted(it))),
            execution,
            "waits for a run that waits for its own",
        );
    }
}

/// Returns the executions that fill the limits for which `execution` waits.
fn holders_for<'a>(state: &'a State, execution: &Execution) -> Vec<&'a Arc<Execution>> {
    let has =
        |it: &Execution, label| state.job_of(it).is_some_and(|job| has_label(&job.spec, label));
    let full =
        || state.limits().iter().filter(|(label, max, used)| used >= max && has(execution, label));
    state
        .open()
        .filter(|it| it.outcome != Outcome::Waiting || it.attempt > 1)
        .filter(|it| full().any(|(label, ..)| has(it, label)))
        .collect()
}
