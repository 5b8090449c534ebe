//! Assigns the records in a gap to today's jobs: [`Store::assign_strays`].
//!
//! Such a record may come from a history that has missed the deletion or the renaming of its job.
//! A job keeps the entry that has created it through a renaming, but may share it with others.

use std::collections::{BTreeMap, BTreeSet};

use super::error::HistoryError;
use super::page::read_output;
use super::records::Records;
use super::transfer::Section;
use super::{Store, audit_log};
use crate::history::audit_entry::Act;
use crate::id::{JobName, LogIndex};
use crate::model::execution::Execution;

/// The names of jobs, by the entry that has created them.
type Names = BTreeMap<LogIndex, BTreeSet<JobName>>;

/// What has become of a job that is no longer found under its name.
enum Successor<'a> {
    Deleted,
    Renamed(&'a JobName),
    Unknown,
}

/// Compares the names of the jobs of one entry when they were created, if known, and `now`.
fn successor<'a>(
    then: Option<&BTreeSet<JobName>>,
    now: Option<&'a BTreeSet<JobName>>,
) -> Successor<'a> {
    let Some(now) = now else { return Successor::Deleted };
    let Some(then) = then else { return Successor::Unknown };
    match (now.iter().find(|it| !then.contains(it)), then.difference(now).count()) {
        (None, _) => Successor::Deleted,
        (Some(name), 1) if now.len() == then.len() => Successor::Renamed(name),
        (Some(_), _) => Successor::Unknown,
    }
}

impl Store {
    /// Deletes the records in the gap whose job is deleted, and moves those whose job is renamed.
    /// If that is unknown, they keep their name, unless another job has it. `jobs` has the entry
    /// that has created each job, as of the last applied entry.
    #[doc(hidden)]
    pub fn assign_strays(
        &mut self,
        jobs: &BTreeMap<JobName, LogIndex>,
    ) -> Result<(), HistoryError> {
        let (view, mut strays) = (self.view()?, Vec::new());
        view.bare_rows_after(None, &mut |_, key, row| {
            let Execution { id, job, job_created, .. } = &row.execution;
            if self.meta.gap.contains(id.claim) && jobs.get(job) != Some(job_created) {
                strays.push((key, row));
            }
            Ok(true)
        })?;
        if strays.is_empty() {
            return Ok(());
        }
        let (mut then, mut now) = (Names::new(), Names::new());
        jobs.iter().for_each(|(job, at)| _ = now.entry(*at).or_default().insert(job.clone()));
        audit_log::each(&view.txn, &mut |entry| {
            if entry.act == Act::Create {
                then.entry(entry.id.claim).or_default().extend(entry.job.clone());
            }
            Ok(())
        })?;
        let records = Records::read(&view.txn)?;
        self.edit(&mut |writer| {
            for (key, row) in strays.drain(..) {
                let Execution { id, job, job_created, .. } = row.execution.clone();
                match successor(then.get(&job_created), now.get(&job_created)) {
                    Successor::Unknown if !jobs.contains_key(&job) => {}
                    Successor::Unknown | Successor::Deleted => {
                        writer.remove(&Section::Job(job), id)?
                    }
                    Successor::Renamed(name) => {
                        let execution = read_output(&records, key, row, usize::MAX)?;
                        writer.remove(&Section::Job(job), id)?;
                        writer.restore(&Execution { job: name.clone(), ..execution })?;
                    }
                }
            }
            Ok(())
        })
    }
}
