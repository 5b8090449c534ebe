//! What is left to do after a recovery, or after the loss of a server.

use super::{Found, Known, Severity, Voters, are, can_lose, names};
use crate::state::State;
use crate::time::Wall;

impl Found {
    pub(super) fn in_incidents(&mut self, Known { status, .. }: &Known<'_>, state: &State) {
        let voters = status.voters.iter().map(|name| name.as_str()).collect();
        let missing = state.lost_servers().missing_from(&voters);
        if let Some(first) = missing.first().filter(|_| status.leader.is_some()) {
            let spare = Voters::of(status).spare().unwrap_or(0);
            let severity = if spare == 0 { Severity::Critical } else { Severity::Warning };
            let (has, expected) = (voters.len(), voters.len() + missing.len());
            let (lost, rest) = (are(&missing), can_lose(spare));
            self.add(
                ("too_few_servers", severity),
                format!("{lost} lost, which leaves {has} of {expected} voters: {rest}"),
                format!(
                    "add a server for each. To continue without: cronclave raft remove {first}"
                ),
            );
        }
        if !status.observed.agents_ahead.is_empty() && status.leader.is_some() {
            let agents = names(&status.observed.agents_ahead);
            self.add(
                ("cluster_set_back", Severity::Critical),
                format!("no runs start on {agents}: the servers were set back to an older copy"),
                "stop all servers, run `cronclave raft recover DIR --unsafe --older-copy` on one, \
                 and follow its steps",
            );
        }
        if let Some((first, last)) = state.unknown_times() {
            let (from, to) =
                (Wall::from_secs(first.as_secs()), Wall::from_secs(last.as_secs() + 1));
            self.add(
                (State::TIMES_UNKNOWN, Severity::Warning),
                format!(
                    "the cluster has continued from older data, so it does not know whether work \
                     from {from} to {to} has run, and does not start it by itself"
                ),
                format!(
                    "check the jobs in `cronclave report --from {from} --to {to}`, run what is \
                     missing with `cronclave rerun --lost --since {from} --until {to}`, and finish \
                     with `cronclave acknowledge times_unknown`"
                ),
            );
        }
        if let Some((first, last)) = state.passed_times() {
            let (from, to) = (Wall::from_secs(first.as_secs()), Wall::from_secs(last.as_secs()));
            self.add(
                (State::TIMES_UNKNOWN, Severity::Warning),
                format!(
                    "a restart has taken the clock from {from} to {to}. That counts as the end of \
                     a wrong date, so times in between may have neither a run nor a record"
                ),
                format!(
                    "if the servers were really off for so long, run what is missing with \
                     `cronclave job backfill JOB --from {from} --to {to} --children`. In any case \
                     finish with `cronclave acknowledge times_unknown`"
                ),
            );
        }
    }
}
