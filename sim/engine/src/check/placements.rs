//! A part of the checker `teams`: a run goes where the plan of the last change has said, and not to
//! a node that has to refuse it while another one would not.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use cronclave_core::dispatch::leader::fits;
use cronclave_core::dispatch::plan::edits::Plan;
use cronclave_core::id::JobName;
use cronclave_core::jobs::access::{Rank, Role};
use cronclave_core::jobs::definitions::{Definition, Edit};
use cronclave_core::jobs::execution::Execution;
use cronclave_core::jobs::nodes::KnownNode;
use cronclave_core::state::State;
use cronclave_core::state::command::{Command, Stamped};
use cronclave_core::time::Mono;
use cronclave_scheduler::planning::plan::placements::{JobPlacement, compare};

use super::model::actual::Actual;
use super::violations::{Count, Judge};
use crate::check::exemptions::Exemption;
use crate::check::terms::{is_confined, is_for, refuses};

/// A leader may have decided by jobs, teams and nodes that were changed this long ago.
const OUTDATED_FOR: Duration = Duration::from_secs(2);

#[derive(Debug, Default)]
pub(super) struct Placements {
    /// The last placement that a plan has shown for each job, and when. A plan that does not name a
    /// job promises that it stays.
    shown: BTreeMap<JobName, (Mono, Arc<JobPlacement>)>,
}

impl Placements {
    pub(super) fn on_entry(
        &mut self,
        judge: &mut Judge,
        count: &mut Count,
        entry: &Stamped,
        actual: &Actual,
    ) {
        let Actual { before, after, records, .. } = actual;
        if matches!(entry.command, Command::Nodes(_) | Command::Node(..) | Command::Raise { .. }) {
            return self.shown.clear();
        }
        let mut edits: Vec<Edit> = before.edits_of(&entry.command).map(|it| it.0.clone()).collect();
        if let Command::PutJob { spec, .. } = &entry.command {
            let job = Definition::Job(spec.name.clone(), None);
            edits.push(Edit::new(before.item(&job), after.item(&job)));
        }
        for (from, to) in edits.iter().filter_map(Edit::renames) {
            self.shown.remove(from);
            self.shown.remove(to);
        }
        if !edits.is_empty() || before.teams() != after.teams() {
            let plan =
                Plan { edits, after: after.clone(), ..Plan::empty(&State::default(), entry.stamp) };
            let changes = compare(before, &plan, &Role::whole(Rank::Admin));
            self.shown.extend(changes.into_iter().map(|it| (it.job, (judge.at, it.after))));
        }
        // An entry that was stuck may be as old as the decision in it.
        if judge.wall <= entry.stamp + OUTDATED_FOR / 2 {
            for execution in records.values().filter(|it| it.begins_run() && it.outcome.is_open()) {
                if before.open_execution(execution.id).is_none_or(|it| it.node.is_none()) {
                    self.check(judge, count, after, execution);
                }
            }
        }
    }

    fn check(
        &self,
        judge: &mut Judge,
        count: &mut Count,
        state: &State,
        execution: &Execution,
    ) -> Option<bool> {
        let (node, job) =
            (state.known_node(&execution.node.as_ref()?.name)?, state.job_of(execution)?);
        let (_, shown) =
            self.shown.get(&execution.job).filter(|(at, _)| *at + OUTDATED_FOR < judge.at)?;
        let (name, teams, spec) = (&node.profile.name, state.teams(), &job.spec);
        let would_run = |it: &Arc<KnownNode>| {
            fits(&spec.tags, &it.profile.tags)
                && is_for(teams, it.profile.name.as_str(), &spec.name)
                && !refuses(teams, it, &spec.name)
                && it.gone_since.is_none()
        };
        let is_right = match refuses(teams, node, &spec.name) {
            true => !execution.required_nodes().is_empty() || !state.known_nodes().any(would_run),
            // A run for all nodes fails on one that is too small.
            false => {
                shown.nodes.contains(name)
                    || Exemption::NodeTooSmall
                        .allows(node.profile.max_runs.is_some_and(|max| max < spec.slots()))
            }
        };
        Some(count.check(judge, is_right && shown.is_confined == is_confined(state, spec), || {
            format!("{} of {} goes to {name}, but was planned {shown}", execution.id, execution.job)
        }))
    }
}
