//! Changes for a cluster below level 9, which has no transactions.

use std::collections::VecDeque;
use std::sync::Arc;

use super::Write;
use crate::jobs::definitions::{Edit, Progress};
use crate::jobs::run_status::Counts;
use crate::state::command::{Command, Timing};
use crate::state::level::Level;
use crate::time::Wall;

/// Returns writes that servers below level 9 know. Each takes effect on its own.
pub(super) fn separate_writes(level: Level, parts: &[&[Edit]]) -> VecDeque<Write> {
    let is_batched =
        |edit: &Edit| level >= Level::BATCHES && !edit.after.key().kind.is_credential();
    let (mut writes, mut afterwards) = (VecDeque::new(), Vec::new());
    for edits in parts.iter().flat_map(|it| it.chunk_by(|a, b| is_batched(a) && is_batched(b))) {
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
            let (Progress { counts, catches_up, .. }, job) = (&**progress, || spec.name.clone());
            afterwards.extend((*counts != Counts::default()).then(|| Write::Count(job(), *counts)));
            afterwards.extend(catches_up.then(|| Write::RunJob(job())));
        }
    }
    writes.extend(afterwards);
    writes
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
