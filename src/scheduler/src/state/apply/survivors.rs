//! Executions of which something [survives](crate::model::survivor) their end.
//!
//! Neither command here ends an execution. It stays active, with all its places, until its node
//! reports a result or the leader records it as lost.

use std::sync::Arc;

use crate::id::ExecutionId;
use crate::model::execution::{Execution, Outcome};
use crate::model::survivor::Survivor;
use crate::model::text_ends::head;
use crate::state::State;
use crate::state::command_result::{Applied, REASON_LEN_MAX, Reject};

impl State {
    /// Records what a node could not end. An execution that has ended meanwhile stays as it is.
    pub(super) fn note_survivor(&mut self, id: ExecutionId, what: &str) -> Applied {
        let runs = |it: &&Arc<Execution>| it.outcome == Outcome::Running && it.node.is_some();
        if let Some(execution) = self.live_execution(id).filter(runs) {
            let mut survivor = Survivor::new(what);
            survivor.given_up = execution.given_up().cloned();
            self.set_survivor(id, survivor);
        }
        Applied::Started
    }

    /// Lets an execution end as lost, although something of it may still run.
    pub(super) fn give_up_survivor(
        &mut self,
        id: ExecutionId,
        reason: &str,
    ) -> Result<Applied, Reject> {
        let known = self.live_execution(id).and_then(|it| it.course.survivor.as_deref());
        let mut survivor = known.cloned().ok_or(Reject::Ended)?;
        survivor.given_up.get_or_insert_with(|| head(reason, REASON_LEN_MAX).to_owned());
        self.set_survivor(id, survivor);
        Ok(Applied::Cancelled)
    }

    fn set_survivor(&mut self, id: ExecutionId, survivor: Survivor) {
        let survivor = Some(Box::new(survivor));
        match self.open_execution(id).map(|it| Execution::clone(it)) {
            Some(mut execution) => {
                execution.course.survivor = survivor;
                self.store_open(Arc::new(execution));
            }
            None => self.edit_lost(id, |execution| execution.course.survivor = survivor),
        }
    }
}
