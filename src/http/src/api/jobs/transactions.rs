//! Sends [transactions](Transaction) to the node.

use cronclave_core::node::request::{Consistency, Reply, Request, RequestError, Transaction};
use cronclave_jobs::model::definitions::{Definition, Edit, Item};
use cronclave_scheduler::planning::plan::edits::Plan;
use cronclave_scheduler::state::State;
use cronclave_scheduler::state::command_result::{Applied, Reject};
use tokio::time::timeout_at;

use crate::api::access::authorization::author;
use crate::error::ApiError;
use crate::{ApiCall, NO_ANSWER, mismatch};

/// How often a change is planned if others change the same jobs or settings in the meantime.
pub(crate) const ATTEMPTS: usize = 5;

/// The id of a saved change if one log entry has made it, or the reason why nothing was saved.
pub(crate) type Saved = Result<Option<String>, Reject>;

impl ApiCall {
    /// Returns the state with all jobs, whatever the role of the caller.
    pub(crate) async fn whole_state(&self, consistency: Consistency) -> Result<State, ApiError> {
        let reads = &self.api.reads[usize::from(consistency == Consistency::Stale)];
        let view = timeout_at(Self::deadline(), reads.read(&self.api.backend)).await;
        let view = view.map_err(|_| RequestError::NoLeader(NO_ANSWER.to_owned()))??;
        let view = view.ok_or(ApiError::Mismatch)?;
        self.see(&view);
        Ok(view.state.clone())
    }

    /// Returns the state in which the changes of the caller are planned. For a role in teams it has
    /// nothing of other teams.
    pub(crate) async fn own_state(&self, consistency: Consistency) -> Result<State, ApiError> {
        Ok(self.whole_state(consistency).await?.for_plans_of(&self.caller.role))
    }

    /// Asks the core whether the caller may save a setting.
    pub(crate) fn may_save(&self, state: &State, setting: Definition) -> Result<(), ApiError> {
        let edit = Edit::new(state.item(&setting), setting.into());
        state.check_edit(&self.caller.role, &edit).map_err(|it| Reject::Denied(it).into())
    }

    /// Saves a transaction. The node finishes it even if the caller leaves.
    pub(crate) async fn commit(&self, transaction: Transaction) -> Result<Saved, ApiError> {
        let until = Self::deadline() + transaction.timeout();
        let reply =
            self.ask(until, Request::Transaction(author(&self.caller), transaction)).await?;
        let Reply::Written(applied) = reply else { return Err(mismatch(&reply)) };
        self.api.config.counters.node.writes.add(1);
        if let Applied::Rejected(reject) = *applied {
            let is_unknown = reject == Reject::Forgotten;
            return if is_unknown { Err(RequestError::Unknown.into()) } else { Ok(Err(reject)) };
        }
        Ok(Ok(if let Applied::Saved(index) = *applied { Some(index.0.to_string()) } else { None }))
    }

    /// Saves settings that `derive` makes from the present ones, and returns its other result. They
    /// replace nothing that `derive` has not seen.
    pub(crate) async fn update<T>(
        &self,
        derive: impl Fn(&State) -> Result<(Vec<Definition>, T), ApiError>,
    ) -> Result<T, ApiError> {
        for _ in 0..ATTEMPTS {
            let state = self.own_state(Consistency::Linearizable).await?;
            let (settings, result) = derive(&state)?;
            settings.iter().try_for_each(|setting| self.may_save(&state, setting.clone()))?;
            let mut plan = Plan::empty(&state, self.begun);
            plan.edits.extend(settings.into_iter().map(|setting| {
                let before = state.item(&setting);
                let after = Item::from(setting).owned_by(before.owner());
                Edit::new(before, after)
            }));
            match self.commit(Transaction::of(&plan).map_err(ApiError::Conflict)?).await? {
                Ok(_) => return Ok(result),
                Err(Reject::Changed | Reject::PartsDropped) => {}
                Err(reject) => return Err(reject.into()),
            }
        }
        Err(ApiError::Conflict(format!("{}: try again", Reject::Changed)))
    }
}
