//! The checker `access`: tokens, roles and expelled agents.
//!
//! - After each change, the product has those of the reference model.
//! - In the end, every server has passed the newest ones on to its HTTP server.
//! - An expelled agent starts nothing that was claimed later, until it has a new certificate.

use std::collections::BTreeMap;
use std::sync::Arc;

use cronclave_core::id::NodeName;
use cronclave_core::jobs::access::{Access, AccessChange};
use cronclave_core::state::State;
use cronclave_core::time::Wall;

use crate::check::applied_entry::AppliedEntry;
use crate::check::coverage::{Coverage, Situation};
use crate::check::model::access::ExpectedAccess;
use crate::check::observations::Start;
use crate::check::violations::{Count, Judge, Verdict};

#[derive(Debug)]
pub(crate) struct AccessRules {
    count: Count,
    /// The rules that the server on each machine has reported last.
    reported: BTreeMap<usize, Arc<Access>>,
    /// Name and time of issue of the certificate on each machine of an agent.
    certificates: BTreeMap<usize, (NodeName, Wall)>,
}

impl AccessRules {
    pub(crate) fn new() -> Self {
        Self {
            count: Count::new("access"),
            reported: BTreeMap::new(),
            certificates: BTreeMap::new(),
        }
    }

    /// An entry with this change was applied.
    pub(crate) fn on_change(
        &mut self,
        judge: &mut Judge,
        coverage: &mut Coverage,
        (applied, change): (&AppliedEntry<'_>, &AccessChange),
        ours: &ExpectedAccess,
    ) {
        let (index, theirs) = (applied.index, applied.state.access());
        self.count.check(judge, ours.is_shown_by(theirs), || {
            format!("after entry {index} the cluster has {theirs:?}, but the rules say {ours:?}")
        });
        match change {
            _ if ours.changed_by != Some(index) => {}
            AccessChange::Expel { .. } => coverage.note(Situation::AgentExpelled),
            AccessChange::Revoke { .. } => coverage.note(Situation::TokenRevoked),
            AccessChange::SetRole { name, .. } if ours.is_in_use(name) => {
                coverage.note(Situation::RoleInUseChanged)
            }
            AccessChange::Grant { .. }
            | AccessChange::Succeed(_)
            | AccessChange::SetRole { .. }
            | AccessChange::DropRole { .. }
            | AccessChange::SetTeam { .. }
            | AccessChange::Used { .. } => {}
        }
    }

    /// A server reports the rules by which it judges requests from now on.
    pub(crate) fn on_reported(&mut self, host: usize, access: &Arc<Access>) {
        self.reported.insert(host, Arc::clone(access));
    }

    /// An agent starts with this certificate.
    pub(crate) fn on_certificate(&mut self, host: usize, name: &NodeName, issued: Wall) {
        self.certificates.insert(host, (name.clone(), issued));
    }

    /// A process starts.
    pub(crate) fn on_start(&mut self, judge: &mut Judge, ours: &ExpectedAccess, start: &Start) {
        let Some((name, issued)) = self.certificates.get(&start.host) else { return };
        let (id, by) = (start.execution, ours.expelled_by(name, *issued));
        self.count.check(judge, by.is_none_or(|by| id.claim < by), || {
            let by = by.unwrap_or_default();
            format!("{id} of {} starts on {name}, which entry {by} had expelled", start.job)
        });
    }

    /// The run is over.
    pub(crate) fn on_end(&mut self, judge: &mut Judge, states: &BTreeMap<usize, State>) {
        for (host, reported) in &self.reported {
            let Some(has) = states.get(host).map(State::access) else { continue };
            self.count.check(judge, reported == has, || {
                format!("n{} judges requests by {reported:?}, but has {has:?}", host + 1)
            });
        }
    }

    pub(crate) fn verdict(&self, judge: &Judge) -> Verdict {
        self.count.verdict(judge)
    }
}
