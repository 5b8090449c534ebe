//! Has a quorum confirm the leadership before [leases](cronclave_scheduler::dispatch::lease) are
//! granted. This is the ReadIndex of a linearizable read: one round of heartbeats for all requests
//! that wait, and no entry in the log. Raft's own lease would not do, since it trusts the clock of
//! a leader that may have been frozen.

use super::{Context, Fresh, Lead, LeadEffect, Leading, Look};
use crate::dispatch::message::{Progress, Report};
use crate::id::NodeId;

/// The ReadIndex for the requests that wait.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Confirmation {
    Idle,
    /// Raft was asked under this number.
    Asked(u64),
    Confirmed,
    Failed,
}

impl Lead {
    /// Takes the request for a lease from a report, and returns what else it says.
    pub(super) fn take_lease_request(
        &mut self,
        context: &Context<'_>,
        from: NodeId,
        report: Report,
    ) -> Option<Report> {
        let started = match report.progress {
            Progress::NeedsLease(_) => None,
            Progress::Leased { started, .. } => started,
            Progress::Started(_)
            | Progress::Finished(_)
            | Progress::Unstarted
            | Progress::Survives(_) => {
                return Some(report);
            }
        };
        if let Some(Leading { stage: Fresh::Yes(leader), look, .. }) = &mut self.leading {
            *look = Look::Jobs.max(*look);
            let cancel = leader.on_lease_request(context.state, from, &report);
            self.effects.extend(cancel.map(|message| LeadEffect::Dispatch { to: from, message }));
        }
        Some(Report { progress: Progress::Started(started?), ..report })
    }

    /// Handles the answer to the ReadIndex `number`, if that is the one for leases.
    pub(super) fn on_confirmation(&mut self, number: u64, is_confirmed: bool) {
        if let Some(Leading { confirmation, look, .. }) = &mut self.leading
            && *confirmation == Confirmation::Asked(number)
        {
            *confirmation =
                if is_confirmed { Confirmation::Confirmed } else { Confirmation::Failed };
            *look = Look::Jobs.max(*look);
        }
    }

    /// Grants the requests for which a quorum has answered, and asks it again for the next ones.
    pub(super) fn grant_leases(&mut self, context: &Context<'_>) {
        let Some(Leading { stage: Fresh::Yes(leader), confirmation, .. }) = &mut self.leading
        else {
            return;
        };
        match *confirmation {
            Confirmation::Idle => {}
            Confirmation::Asked(_) => return,
            Confirmation::Confirmed => {
                let renewals = leader.on_confirmed(context.now.mono + self.skipped, context.state);
                let send = |(to, message)| LeadEffect::Dispatch { to, message };
                self.effects.extend(renewals.into_iter().map(send));
            }
            // Raft may refuse again at once, so the next attempt waits for the next look.
            Confirmation::Failed => {
                *confirmation = Confirmation::Idle;
                return leader.on_unconfirmed();
            }
        }
        *confirmation = Confirmation::Idle;
        if leader.begin_confirmation() {
            self.read_last += 1;
            *confirmation = Confirmation::Asked(self.read_last);
            self.effects.push_back(LeadEffect::ReadIndex(self.read_last));
        }
    }
}
