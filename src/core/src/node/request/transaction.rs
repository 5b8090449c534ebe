//! A change of any size, as a client hands it to a server: [`Transaction`].

use cronclave_scheduler::state::transactions::PARTS_MAX;

use std::collections::VecDeque;
use std::sync::Arc;
use std::time::Duration;

use super::Write;
use crate::dispatch::plan::edits::Plan;
use crate::jobs::definitions::{Edit, Progress};
use crate::jobs::run_status::Counts;
use crate::state::command::{Command, Timing};
use crate::state::level::Level;
use crate::state::parts::Part;
use crate::time::Wall;

/// How long a server tries to get one part into the log. That is enough for some elections, and for
/// a large part on slow links and disks.
pub(in crate::node) const PART_TIMEOUT: Duration = Duration::from_secs(15);

/// The writes that save some edits. The server that gets them sends one after the other.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Transaction {
    pub(in crate::node) writes: VecDeque<Write>,
}

impl Transaction {
    /// Returns the transaction that saves a plan.
    ///
    /// # Errors
    /// If the plan is too large.
    pub fn of(plan: &Plan) -> Result<Self, String> {
        let (level, parts) = (plan.before.level(), plan.batches());
        if level < Level::TRANSACTIONS {
            return Ok(Self::for_old_servers(level, &parts));
        }
        if parts.len() > PARTS_MAX {
            let count = parts.len();
            return Err(format!(
                "the change needs {count} log entries, but {PARTS_MAX} is the maximum: divide it"
            ));
        }
        Ok(Self::in_parts(&parts))
    }

    /// Returns a transaction with these parts, for a cluster of level 9 or later.
    pub fn in_parts(parts: &[&[Edit]]) -> Self {
        let write = |(number, edits): (u32, &&[Edit])| {
            Write::Part(Part::new(number, parts.len(), edits.to_vec()))
        };
        Self { writes: (0..).zip(parts).map(write).collect() }
    }

    /// Returns writes that servers below level 9 know. Each takes effect on its own.
    fn for_old_servers(level: Level, parts: &[&[Edit]]) -> Self {
        let is_batched =
            |edit: &Edit| level >= Level::BATCHES && !edit.after.key().kind.is_credential();
        let (mut writes, mut afterwards) = (VecDeque::new(), Vec::new());
        for edits in parts.iter().flat_map(|it| it.chunk_by(|a, b| is_batched(a) && is_batched(b)))
        {
            let changed = edits.iter().filter(|edit| edit.before != edit.after);
            let changed = changed.map(|edit| Edit::new(edit.before.clone(), edit.after.clone()));
            match &changed.collect::<Vec<Edit>>()[..] {
                [] => {}
                [edit] if !is_batched(edit) => writes.extend(single(edit)),
                batch => writes.push_back(Write::Batch(Arc::new(batch.to_vec()))),
            }
            for (spec, progress) in
                edits.iter().filter_map(|it| it.after.job().zip(it.progress.as_ref()))
            {
                let (Progress { counts, catches_up, .. }, job) =
                    (&**progress, || spec.name.clone());
                afterwards
                    .extend((*counts != Counts::default()).then(|| Write::Count(job(), *counts)));
                afterwards.extend(catches_up.then(|| Write::RunJob(job())));
            }
        }
        writes.extend(afterwards);
        Self { writes }
    }

    /// Returns the writes, in the order in which they are sent.
    pub fn writes(&self) -> impl ExactSizeIterator<Item = &Write> {
        self.writes.iter()
    }

    /// Returns whether all edits take effect together. Below level 9 those of a large change do
    /// not.
    pub fn is_atomic(&self) -> bool {
        self.writes.len() <= 1 || matches!(self.writes.front(), Some(Write::Part(_)))
    }

    /// Returns the longest time until the transaction is answered.
    pub fn timeout(&self) -> Duration {
        PART_TIMEOUT.saturating_mul(u32::try_from(self.writes.len()).unwrap_or(u32::MAX))
    }
}

/// Returns the write with which a server below level 8 makes an edit.
#[expect(clippy::wildcard_enum_match_arm, reason = "no other command defines anything")]
fn single(edit: &Edit) -> Option<Write> {
    match Command::defining(&edit.after.definition, Timing { anchor: Wall::EPOCH, next: None }) {
        Command::PutJob { spec, .. } => Some(Write::PutJob(spec)),
        Command::DeleteJob { name } => Some(Write::DeleteJob(name)),
        Command::Settings { timezone } => Some(Write::SetTimezone(timezone)),
        Command::Rule(rule) => Some(Write::Rule(rule)),
        Command::Access(change) => Some(Write::Access(change)),
        _ => None,
    }
}
