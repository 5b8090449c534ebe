//! What the cluster remembers about the writes of clients: [`Writes`].

mod check;
pub mod request_ids;
pub(super) mod staged_parts;
pub(super) mod write_dedup;

use std::sync::Arc;
use std::time::Duration;

use imbl::OrdMap;

use self::request_ids::RequestIds;
use self::staged_parts::Staged;
use self::write_dedup::{ClientImage, Seen, StoredResult, WriteDedup};
use crate::id::{CommandId, ExecutionId, JobName, LogIndex};
use crate::model::definitions::Key;
use crate::model::job::{Job, JobSpec};
use crate::state::collections::{only, readers};
use crate::state::command_result::Reject;
use crate::state::level::Level;
use crate::time::Wall;

/// Results of past writes, parts of future ones, the owners of settings, and the texts of jobs.
#[derive(Clone, Debug, Default, PartialEq)]
pub(crate) struct Writes {
    dedup: WriteDedup,
    staged: Staged,
    request_ids: RequestIds,
    /// For each job with a hook, the start of a minute and the runs that it has started since.
    deliveries: OrdMap<JobName, (Wall, u32)>,
    /// The owners of the settings that have one.
    owners: OrdMap<Key, String>,
    /// The YAML texts of the jobs that have one, as they were last saved.
    sources: OrdMap<JobName, Arc<str>>,
}

impl Writes {
    readers! {
        dedup: WriteDedup,
        staged: Staged,
        request_ids: RequestIds,
        deliveries: OrdMap<JobName, (Wall, u32)>,
        owners: OrdMap<Key, String>,
        sources: OrdMap<JobName, Arc<str>>,
    }

    pub(crate) fn restore(
        (clients, staged, request_ids): (Vec<ClientImage>, Staged, RequestIds),
        deliveries: Vec<(JobName, (Wall, u32))>,
        owners: Vec<(Key, String)>,
        sources: Vec<(JobName, Arc<str>)>,
    ) -> Self {
        let dedup = WriteDedup::restore(clients);
        let (deliveries, owners, sources) = (deliveries.into(), owners.into(), sources.into());
        Self { dedup, staged, request_ids, deliveries, owners, sources }
    }

    /// Keeps the result of a write that was applied for the first time.
    pub(crate) fn remember(&mut self, id: CommandId, index: LogIndex, answer: StoredResult) {
        debug_assert!(matches!(self.dedup.look(id), Seen::Never), "{id:?} was applied twice");
        self.dedup.remember(id, index, answer);
    }

    /// Remembers the run that a request with an id has created.
    pub(crate) fn remember_request(
        &mut self,
        key: request_ids::Key,
        run: ExecutionId,
        (now, lasts): (Wall, Duration),
        level: Level,
    ) {
        debug_assert_eq!(self.request_ids.run_of(&key, now), None, "{key:?} has two runs");
        self.request_ids.remember(key, run, (now, lasts), level);
    }

    pub(crate) fn forget_replaced_requests(&mut self) {
        self.request_ids.forget_replaced();
    }

    pub(crate) fn keep_replaced_requests(&mut self, ids: &[(request_ids::Key, ExecutionId)]) {
        self.request_ids.keep_replaced(ids);
    }

    pub(crate) fn rename_requests(&mut self, job: &Job, to: &JobName) {
        self.request_ids.rename(job, to);
    }

    pub(crate) fn forget_requests(&mut self, now: Wall) {
        self.request_ids.forget_old(now);
    }

    /// Returns the start of the minute in which the deliveries to a hook are counted, and their
    /// number with one more.
    pub(crate) fn next_delivery(&self, spec: &JobSpec, now: Wall) -> Result<(Wall, u32), Reject> {
        let hook = spec.rules().hook.as_ref().ok_or(Reject::RuleNotFound)?;
        let is_current =
            |(since, _): &&(Wall, u32)| (*since..*since + Duration::from_secs(60)).contains(&now);
        match self.deliveries.get(&spec.name).filter(is_current).copied().unwrap_or((now, 0)) {
            _ if spec.disabled => Err(Reject::Disabled),
            (_, count) if count >= hook.per_minute => {
                Err(Reject::TooManyDeliveries(hook.per_minute))
            }
            (since, count) => Ok((since, count + 1)),
        }
    }

    /// Saves the result of [`Self::next_delivery`], after the delivery was accepted.
    pub(crate) fn count_delivery(&mut self, job: &JobName, count: (Wall, u32)) {
        self.deliveries.insert(job.clone(), count);
    }

    /// Sets the owner of a setting; empty for none. Returns the former one.
    pub(crate) fn set_owner(&mut self, key: Key, owner: &str) -> Option<String> {
        match owner {
            "" => self.owners.remove(&key),
            owner => self.owners.insert(key, owner.to_owned()),
        }
    }

    /// Sets the YAML text of a job; empty for none. Returns the former one.
    pub(crate) fn set_source(&mut self, job: &JobName, text: &Arc<str>) -> Option<Arc<str>> {
        match text.is_empty() {
            true => self.sources.remove(job),
            false => self.sources.insert(job.clone(), Arc::clone(text)),
        }
    }

    pub(crate) fn forget_job(&mut self, job: &JobName) {
        self.deliveries.remove(job);
        self.sources.remove(job);
    }

    /// Keeps the deliveries of only some jobs, for the view of a role. It has no texts, because
    /// each call would have to filter them.
    pub(crate) fn retain(&mut self, shows: impl Fn(&JobName) -> bool) {
        self.sources = OrdMap::new();
        self.deliveries = only(&self.deliveries, shows);
    }

    /// Returns nothing but the owners of some settings, for the view of a team.
    pub(crate) fn only_owners(&self, shows: impl Fn(&Key) -> bool) -> Self {
        Self { owners: only(&self.owners, shows), ..Self::default() }
    }
}
