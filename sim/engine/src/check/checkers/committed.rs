//! Applies each committed entry to the reference model, and shows it to the checkers.

use std::sync::Arc;

use cronclave_core::decoding::decode_entry;
use cronclave_core::id::LogIndex;
use cronclave_core::state::State;
use cronclave_core::state::command::{Command, Stamped};

use super::Checkers;
use crate::check::applied_entry::AppliedEntry;
use crate::check::coverage::Situation;
use crate::check::model::history::Bound;
use crate::check::model::steps::{RuleEffect, Step};
use crate::check::raft::log_entries::Work;
use crate::check::runs::decision_context::DecisionContext;
use crate::check::runs::job_rules::has_node;

impl Checkers {
    /// Returns the command of a committed entry.
    pub(crate) fn committed_command(&self, index: LogIndex) -> Option<Command> {
        let work = self.entries.content(index, self.commits.at(index)?)?;
        let Work::Command(bytes) = work else { return None };
        Some(decode_entry(&bytes).ok()?.command)
    }

    /// Returns the state after the last committed command, as long as [`Self::has_log`] holds.
    pub(crate) fn committed_state(&self) -> &State {
        &self.model.actual.after
    }

    /// The entry at `index` has just been committed: applies it to the reference model.
    pub(super) fn replay(&mut self, index: LogIndex) {
        let Some(mark) = self.commits.at(index) else { return };
        let work = self.entries.content(index, mark);
        if self.commits.is_whole()
            && let Some(Work::Command(bytes)) = work
            && let Ok(entry) = decode_entry(&bytes)
            && let Some(actual) = self.equal_states.on_entry(&mut self.judge, (index, &entry))
        {
            let mut steps = std::mem::take(&mut self.steps);
            steps.clear();
            (self.model.rules.at, self.model.actual) = (self.judge.at, Arc::clone(&actual));
            self.model.apply(index, &entry, &mut steps);
            self.note_stamp();
            let (judge, state, changes) = (&mut self.judge, &actual.after, &actual.changes);
            let made = AppliedEntry { index, term: mark.term, state, changes };
            self.equal_states.on_steps(judge, index, &self.model, &steps);
            self.durability.on_steps(judge, index, &steps);
            self.linearizability.on_steps(judge, index, &steps);
            self.ledger.on_steps(judge, (&self.model, &self.availability), &steps);
            self.next_run_times.on_steps(judge, &self.model, &self.ledger, &steps);
            self.started_commands.on_steps(&self.model, index, &steps);
            self.execution_lists.on_steps(&self.model, index, &steps);
            self.job_counters.on_steps(judge, state, &self.model, &steps);
            self.job_rules.on_entry(judge, &made, &self.model, &steps);
            self.audit_log.on_entry(judge, &made, &entry, (&self.model, &steps));
            self.views.on_entry(judge, &made, (&self.ledger, &steps));
            let context = DecisionContext {
                at: judge.at,
                term: mark.term,
                availability: &self.availability,
                model: &self.model,
            };
            let is_well = |id| self.availability.is_surely_there(context.at, id);
            let has_node =
                |execution: &_| has_node(&self.model, &self.availability, execution, is_well);
            self.teams.on_entry(judge, (index, &entry), &self.model, has_node);
            for step in &steps {
                if let Step::Decided(decision) = step {
                    self.targets.on_decision(judge, &context, decision);
                    self.reasons.on_decision(judge, &context, decision);
                    self.targets.on_young_decision(judge, &context, state, decision);
                }
                if let Step::RuleEffect(RuleEffect::Placed(placed)) = step {
                    self.targets.on_placed(judge, &context, &self.model, placed);
                }
                if let Step::RuleEffect(RuleEffect::GivenUp(given)) = step {
                    self.reasons.on_given_up(judge, &context, given);
                }
            }
            self.situations.on_steps((&self.model, &self.availability), mark.term, &steps);
            self.steps = steps;
            self.check_command(&actual.before, made, &entry);
        }
        self.durability.on_replayed(&mut self.judge, index);
        self.linearizability.on_replayed(&mut self.judge, index);
    }

    /// Follows the history after an entry, and runs the checkers of single commands.
    fn check_command(&mut self, before: &State, made: AppliedEntry<'_>, entry: &Stamped) {
        let (AppliedEntry { index, state, changes, .. }, early_max) = (made, self.early_max());
        let known_limits = self.known_limits();
        let (judge, coverage) = (&mut self.judge, &mut self.situations.coverage);
        for bound in self.model.history.apply(self.setup.history, index, changes) {
            coverage.note(match bound {
                Bound::Rows => Situation::HistoryAtRows,
                Bound::Bytes => Situation::HistoryAtBytes,
                Bound::Age => Situation::HistoryAtAge,
            });
        }
        self.step_runs.on_entry(judge, (&self.model.actual, &made), entry, &self.setup);
        let rerun = (&entry.command, known_limits);
        self.step_runs.check_reruns(judge, (&self.model.actual, &made), rerun);
        self.step_runs.check_links(judge, &self.model.actual, known_limits);
        self.fleet.on_entry(judge, (&self.model, &made), early_max);
        self.transactions.on_entry(judge, (before, &made), entry);
        self.requests.on_entry(judge, (&self.model.actual, &made), entry);
        self.runs.on_entry(judge, (before, &made), (&entry.command, &self.availability));
        self.verdicts.on_entry(judge, (before, &made), &entry.command);
        self.owners.on_entry(judge, (before, &made), entry);
        self.planned_runs.on_entry(judge, (before, &made), entry, (&self.model, &self.steps));
        let (command, world) = (&entry.command, (&self.model, &self.steps[..]));
        let happenings = self.happenings.of_entry((before, &made), command, world);
        self.notifications.on_entry(judge, coverage, (&self.model, &made), (command, &happenings));
        self.deadlines.on_entry(judge, state, entry.stamp);
        self.pauses_and_retries.on_entry(judge, before, &made);
        self.situations.past_bugs.on_entry(coverage, (before, &made), (entry, judge.wall));
        self.event_streams.on_entry((before, &made), (command, &self.steps));
        if let Command::SetClock { to } = entry.command {
            let from = entry.stamp.max(before.last_stamp());
            self.clock_changes.on_set(judge, coverage, (before, state), (from, to));
        } else if let Command::Access(change) = &entry.command {
            self.access.on_change(judge, coverage, (&made, change), &self.model.access);
        }
    }
}
