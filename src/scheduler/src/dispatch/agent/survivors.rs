//! The agent's part of [survivors](crate::model::survivor): it reports them until they are gone.
//!
//! Such an execution stays in the journal as running, so it keeps its slots and its lease. Nothing
//! of this is stored: after a restart, the driver finds the survivor again.

use super::{Agent, Effect, Stage, lost};
use crate::dispatch::message::{Progress, Report};
use crate::id::{ExecutionId, Term};
use crate::model::survivor::Survivor;

/// A stopping node waits for a survivor until it has repeated its report this many times.
const STOP_ROUNDS: u32 = 2;

/// What the driver has failed to end of one execution.
#[derive(Clone, Debug)]
pub(super) struct Surviving {
    what: String,
    /// How many times [`REPORT_EVERY`](super::REPORT_EVERY) has passed since it is known.
    rounds: u32,
}

#[doc(hidden)]
impl Agent {
    /// Records that `what` is still alive, although the driver has tried to end the execution.
    pub fn on_survivor(&mut self, execution: ExecutionId, what: &str) {
        if self.journal.get(&execution).is_none_or(|entry| entry.stage != Stage::Running) {
            return;
        }
        let what = Survivor::new(what).what;
        // Each new description becomes a log entry, so it waits for the next repeat.
        if let Some(known) = self.survivors.get_mut(&execution) {
            known.what = what;
            return;
        }
        self.effects.extend(self.own_entry(execution).map(|_| report(execution, &what)));
        self.survivors.insert(execution, Surviving { what, rounds: 0 });
    }

    /// Handles a leader's order to stop waiting for a survivor.
    pub fn on_give_up(&mut self, term: Term, execution: ExecutionId, reason: String) {
        if term < self.term_max {
            return;
        }
        self.term_max = term;
        let is_own = self.own_entry(execution).is_some();
        if is_own && self.survivors.contains_key(&execution) {
            self.effects.push_back(Effect::GiveUp(execution, reason));
        } else if is_own {
            // After a restart, the driver first tries again to end it.
            self.on_cancel(term, execution, reason);
        } else {
            let progress = Progress::Finished(lost(&reason));
            self.effects.push_back(Effect::Report(Report { execution, progress }));
        }
    }

    /// Returns whether a stopping node has nothing left to wait for. It leaves survivors in the
    /// journal as running, so its next start looks for them again.
    pub fn can_stop(&self) -> bool {
        let is_left = |id| self.survivors.get(id).is_some_and(|it| it.rounds >= STOP_ROUNDS);
        self.journal.iter().all(|(id, entry)| self.has_settled(entry) || is_left(id))
    }
}

impl Agent {
    pub(super) fn repeat_survivors(&mut self) {
        self.survivors.values_mut().for_each(|it| it.rounds = it.rounds.saturating_add(1));
        self.report_survivors();
    }

    pub(super) fn report_survivors(&mut self) {
        let own = self.survivors.iter().filter(|(id, _)| !self.old.contains(id));
        self.effects.extend(own.map(|(id, it)| report(*id, &it.what)));
    }
}

fn report(execution: ExecutionId, what: &str) -> Effect {
    Effect::Report(Report { execution, progress: Progress::Survives(what.to_owned()) })
}
