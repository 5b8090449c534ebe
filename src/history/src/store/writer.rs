//! Applies changes to the tables of the history store, and deletes records over the limits:
//! [`Writer`].

mod oldest;

use std::time::Duration;

use redb::{ReadableTable, Table, WriteTransaction};

use self::oldest::Oldest;
use super::audit_log::AuditTables;
use super::error::HistoryError;
use super::number_tuple::Numbers;
use super::records::{Layout, RecordsMut};
use super::rerun_index::RerunIndex;
use super::step_index::StepIndex;
use super::tables::{
    BareRow, ENDS, EndKey, JOBS, JobRecord, Meta, ROW_OVERHEAD, RowKey, encode_row, end_key,
    end_of, key_of, weight, write_meta,
};
use super::transfer::Section;
use crate::history::audit_entry::AuditEntry;
use crate::history::change::Change;
use crate::history::retention::Limits;
use crate::id::{ExecutionId, JobName, LogIndex};
use crate::model::execution::Execution;
use crate::time::Wall;

/// The most records that one change deletes, besides those that make up for what it adds.
pub const DROPS_MAX: u64 = 64;

const DAY: Duration = Duration::from_secs(86_400);

/// The tables in a write transaction, and the counters as they will be after it.
pub(super) struct Writer<'t> {
    txn: &'t WriteTransaction,
    limits: Limits,
    meta: Meta,
    jobs: Table<'t, &'static str, Numbers<(u64, u64, u64)>>,
    rows: RecordsMut<'t>,
    ends: Table<'t, Numbers<EndKey>, ()>,
    steps: StepIndex<'t>,
    reruns: RerunIndex<'t>,
    audit_log: AuditTables<'t>,
    oldest: Oldest,
    /// No record has ended before this time, in microseconds.
    none_before: i64,
}

impl<'t> Writer<'t> {
    /// Opens the tables, and creates them if they do not exist.
    pub(super) fn open(
        txn: &'t WriteTransaction,
        limits: Limits,
        layout: Option<Layout>,
        meta: Meta,
    ) -> Result<Self, HistoryError> {
        Ok(Self {
            txn,
            limits,
            meta,
            jobs: txn.open_table(JOBS)?,
            rows: RecordsMut::open(txn, layout)?,
            ends: txn.open_table(ENDS)?,
            steps: StepIndex::open(txn)?,
            reruns: RerunIndex::open(txn)?,
            audit_log: AuditTables::open(txn)?,
            oldest: Oldest::default(),
            none_before: i64::MIN,
        })
    }

    pub(super) fn carry_out(&mut self, change: &Change) -> Result<(), HistoryError> {
        match change {
            Change::Put(execution) => {
                self.meta.dropped_until.get_or_insert(self.meta.newest);
                let job = self.put_for(execution)?;
                self.drop_excess(execution, job)
            }
            Change::Forget(job) => self.forget(job),
            Change::Did(entry) => self.put_audit_entry(entry),
            Change::Rename { from, to } => self.rename(from, to),
        }
    }

    /// Writes the counters, and returns them.
    pub(super) fn finish(mut self) -> Result<Meta, HistoryError> {
        self.sweep()?;
        write_meta(self.txn, &self.meta)?;
        Ok(self.meta)
    }

    pub(super) fn put_audit_entry(&mut self, entry: &AuditEntry) -> Result<(), HistoryError> {
        self.audit_log.put(entry, &mut self.meta)
    }

    /// Adds an entry of the audit log, unless it is there.
    pub(super) fn restore_audit_entry(&mut self, entry: &AuditEntry) -> Result<(), HistoryError> {
        if self.audit_log.has(entry.id)? { Ok(()) } else { self.put_audit_entry(entry) }
    }

    /// Adds a record, unless it is there or over the limits.
    pub(super) fn restore(&mut self, execution: &Execution) -> Result<(), HistoryError> {
        self.meta.dropped_until = None;
        self.sweep()?;
        if let Some(job) = self.job(&execution.job)?
            && self.rows.get(key_of(job, execution.id))?.is_some()
        {
            return Ok(());
        }
        let job = self.put_for(execution)?;
        self.drop_excess(execution, job)
    }

    /// Deletes one record or audit entry, if it is there.
    pub(super) fn remove(
        &mut self,
        section: &Section,
        id: ExecutionId,
    ) -> Result<(), HistoryError> {
        let Section::Job(name) = section else { return self.audit_log.delete(id, &mut self.meta) };
        self.sweep()?;
        if let Some(job) = self.job(name)?
            && let Some(row) = self.take(key_of(job, id))?
        {
            self.discount(name, 1, row.weight())?;
        }
        Ok(())
    }

    /// Adds a record, or replaces the one with its id. It deletes nothing else.
    pub(super) fn put(&mut self, execution: &Execution) -> Result<(), HistoryError> {
        self.put_for(execution).map(drop)
    }

    /// As [`put`](Self::put). Returns the entry of the record's job, which counts doomed records.
    fn put_for(&mut self, execution: &Execution) -> Result<JobRecord, HistoryError> {
        let weight = weight(execution, execution.output.len());
        // First, so that a sweep cannot remove the entry of the job.
        let mut job = self.count(&execution.job, weight)?;
        let key = key_of(job, execution.id);
        self.expect(end_key(execution, key))?;
        let old = self.rows.insert(key, &encode_row(execution))?;
        if let Some(old) = old.map(|value| BareRow::decode(key, value.value())).transpose()? {
            self.unlist(key, &old)?;
            job = self.discount(&execution.job, 1, old.weight())?;
        }
        if !execution.output.is_empty() {
            self.rows.insert_output(key, execution.output.as_bytes())?;
        }
        self.ends.insert(end_key(execution, key), ())?;
        self.none_before = self.none_before.min(end_of(execution).as_micros());
        if let Some(step) = &execution.course.step {
            self.steps.set(step.run, key, true)?;
        }
        self.reruns.set(execution, key, true)?;
        self.meta.rows += 1;
        self.meta.bytes += weight;
        self.meta.newest = self.meta.newest.max(end_of(execution));
        Ok(job)
    }

    /// Adds a record of `bytes` to the entry of a job in `jobs`, and returns that.
    fn count(&mut self, name: &JobName, bytes: u64) -> Result<JobRecord, HistoryError> {
        if let Some(mut stored) = self.jobs.get_mut(name.as_str())? {
            let (number, rows, before) = stored.value();
            stored.insert((number, rows + 1, before + bytes))?;
            return Ok(stored.value().into());
        }
        self.meta.job_next += 1;
        let job = (self.meta.job_next, 1, bytes);
        self.jobs.insert(name.as_str(), job)?;
        Ok(job.into())
    }

    /// Takes records from the entry of a job in `jobs`, and returns that. It ends with the last.
    fn discount(
        &mut self,
        name: &JobName,
        rows: u64,
        bytes: u64,
    ) -> Result<JobRecord, HistoryError> {
        let job = {
            let mut stored = self.jobs.get_mut(name.as_str())?.ok_or_else(|| lost("the job"))?;
            let old = JobRecord::from(stored.value());
            let job = (old.number, old.rows.saturating_sub(rows), old.bytes.saturating_sub(bytes));
            stored.insert(job)?;
            JobRecord::from(job)
        };
        if job.rows == 0 {
            self.jobs.remove(name.as_str())?;
        }
        Ok(job)
    }

    /// Deletes records over the limits after `added` was stored: as many as make up for it, and
    /// some more.
    fn drop_excess(&mut self, added: &Execution, job: JobRecord) -> Result<(), HistoryError> {
        // No record is smaller than the overhead, so this many deletions free at least what was
        // added.
        let making_up = weight(added, added.output.len()).div_ceil(ROW_OVERHEAD);
        let mut drops = DROPS_MAX + making_up;
        if job.rows > self.limits.rows_per_job {
            self.sweep_job(job.number)?;
            let job = self.job(&added.job)?.ok_or_else(|| lost("the job"))?;
            drops -= self.drop_of_job(added, job, drops)?;
        }
        let mut oldest_kept = (end_of(added) - self.limits.age).as_micros();
        if self.none_before < oldest_kept {
            self.sweep()?;
            oldest_kept = (self.proven_time(end_of(added))? - self.limits.age).as_micros();
        }
        while drops > 0 && (self.none_before < oldest_kept || self.meta.bytes > self.limits.bytes) {
            let Some((first, row)) = self.first_ended()? else { break };
            self.none_before = first.0;
            let aged = first.0 < oldest_kept;
            if !aged && self.meta.bytes <= self.limits.bytes {
                break;
            }
            self.drop_first(first, row)?;
            drops -= 1;
        }
        Ok(())
    }

    /// Returns the time from which the age of records counts. After days without any record, `now`
    /// may be a wrong date. It counts only when the clock has run for a day since.
    fn proven_time(&self, now: Wall) -> Result<Wall, HistoryError> {
        let before = self.ends.range(..((now - DAY).as_micros(), 0, 0, 0))?.next_back();
        let before = before.transpose()?.map(|(key, _)| Wall::from_micros(key.value().0));
        Ok(before.filter(|end| now.saturating_since(*end) > 3 * DAY).unwrap_or(now))
    }

    /// Deletes the records that ended first, until at most `bytes` are left.
    pub(super) fn trim(&mut self, bytes: u64) -> Result<(), HistoryError> {
        while self.meta.bytes > bytes {
            let wrong = || HistoryError::Damaged("its size is wrong".into());
            let (first, row) = self.first_ended()?.ok_or_else(wrong)?;
            self.drop_first(first, row)?;
        }
        Ok(())
    }

    /// Deletes the records and audit entries that log entries after `last` have created.
    pub(super) fn drop_after(&mut self, last: LogIndex) -> Result<(), HistoryError> {
        let mut later = Vec::new();
        for item in self.ends.iter()? {
            let (_, job, claim, slot) = item?.0.value();
            later.extend((claim > last.0).then_some((job, claim, slot)));
        }
        later.into_iter().try_for_each(|key| self.drop_row(key).map(drop))?;
        self.audit_log.drop_after(last, &mut self.meta)
    }

    /// Deletes up to `most` records over the limits of one job, and returns their number. A regular
    /// run takes the reruns that are older than itself with it.
    fn drop_of_job(
        &mut self,
        added: &Execution,
        job: JobRecord,
        most: u64,
    ) -> Result<u64, HistoryError> {
        let runs = job.rows.saturating_sub(self.steps.count(job.number)?);
        for dropped in 0..most {
            let reruns = self.reruns.count(job.number)?;
            let rows = runs.saturating_sub(dropped + reruns);
            let excess = rows.saturating_sub(self.limits.rows_per_job);
            let key = if excess > 0 {
                self.oldest_run(job)?
            } else if reruns > self.limits.rows_per_job {
                let earliest = self.reruns.earliest(key_of(job, added.id))?;
                earliest.inspect(|key| self.unsettle(LogIndex(key.1)))
            } else {
                None
            };
            let Some(key) = key else { return Ok(dropped) };
            self.drop_run(key)?;
        }
        // Any record of the job may be over the limit still.
        self.unsettle(self.meta.upto.unwrap_or_default());
        Ok(most)
    }

    /// Notes that the deletion of a record of the entry `index` has depended on older records, in
    /// which servers can differ. Deleting the first records of a job over its limit does not.
    fn unsettle(&mut self, index: LogIndex) {
        self.meta.unsettled = self.meta.unsettled.max(index);
    }

    /// Returns the first record of a job that does not belong to a step.
    fn oldest_run(&self, job: JobRecord) -> Result<Option<RowKey>, HistoryError> {
        let has_steps = self.steps.count(job.number)? > 0;
        for item in self.rows.of_job(job.number, None) {
            let (key, value) = item?;
            if !has_steps || BareRow::decode(key, value.value())?.execution.course.step.is_none() {
                return Ok(Some(key));
            }
        }
        Ok(None)
    }

    /// Deletes a record. If it is a part of the ended run of a workflow, it deletes all of that.
    fn drop_run(&mut self, key: RowKey) -> Result<(), HistoryError> {
        let execution = self.drop_row(key)?;
        let run = execution.run();
        let of_run = (key.0, run.claim.0, run.slot);
        if execution.course.step.is_some() && self.rows.get(of_run)?.is_some() {
            self.drop_row(of_run)?;
        } else if execution.course.workflow.is_none() {
            return Ok(());
        }
        self.steps.of_run(key.0, run)?.into_iter().try_for_each(|key| self.drop_row(key).map(drop))
    }

    /// Deletes all records of a job.
    fn forget(&mut self, name: &JobName) -> Result<(), HistoryError> {
        self.sweep()?;
        let Some(job) = self.job(name)? else { return Ok(()) };
        for item in self.rows.of_job(job.number, None) {
            let (key, value) = item?;
            let row = BareRow::decode(key, value.value())?;
            self.ends.remove(end_key(&row.execution, key))?;
        }
        self.rows.forget(job.number)?;
        self.steps.forget(job.number)?;
        self.reruns.forget(job.number)?;
        self.jobs.remove(name.as_str())?;
        self.meta.rows = self.meta.rows.saturating_sub(job.rows);
        self.meta.bytes = self.meta.bytes.saturating_sub(job.bytes);
        Ok(())
    }

    /// Gives all records of a job another name. They keep their keys, and no output is read.
    fn rename(&mut self, from: &JobName, to: &JobName) -> Result<(), HistoryError> {
        self.forget(to)?;
        let Some(mut job) = self.job(from)? else { return Ok(()) };
        let keys = self.rows.of_job(job.number, None).map(|item| Ok(item?.0));
        let keys: Vec<RowKey> = keys.collect::<Result<_, HistoryError>>()?;
        self.meta.bytes = self.meta.bytes.saturating_sub(std::mem::take(&mut job.bytes));
        for key in keys {
            let stored = self.rows.get(key)?.map(|value| BareRow::decode(key, value.value()));
            let Some(mut record) = stored.transpose()? else { continue };
            record.execution.job = to.clone();
            job.bytes += record.weight();
            self.rows.insert(key, &record.encode())?;
        }
        self.meta.bytes += job.bytes;
        self.jobs.remove(from.as_str())?;
        self.jobs.insert(to.as_str(), <(u64, u64, u64)>::from(job))?;
        Ok(())
    }

    fn job(&self, name: &JobName) -> Result<Option<JobRecord>, HistoryError> {
        Ok(self.jobs.get(name.as_str())?.map(|value| value.value().into()))
    }

    /// Deletes a record, and the job's entry in `jobs` with the last one.
    fn drop_row(&mut self, key: RowKey) -> Result<Execution, HistoryError> {
        let row = self.take(key)?.ok_or_else(|| lost("the content"))?;
        self.discount(&row.execution.job, 1, row.weight())?;
        Ok(row.execution)
    }

    /// Removes a record from all tables except `jobs`.
    fn take(&mut self, key: RowKey) -> Result<Option<BareRow>, HistoryError> {
        let Some(value) = self.rows.remove(key)? else { return Ok(None) };
        let row = BareRow::decode(key, &value)?;
        self.unlist(key, &row)?;
        Ok(Some(row))
    }

    /// Removes a record from all tables except `jobs` and `rows`.
    fn unlist(&mut self, key: RowKey, row: &BareRow) -> Result<(), HistoryError> {
        if row.output_len > 0 {
            self.rows.remove_output(key)?;
        }
        self.ends.remove(end_key(&row.execution, key))?;
        if let Some(step) = &row.execution.course.step {
            self.steps.set(step.run, key, false)?;
        }
        self.reruns.set(&row.execution, key, false)?;
        self.meta.rows = self.meta.rows.saturating_sub(1);
        self.meta.bytes = self.meta.bytes.saturating_sub(row.weight());
        Ok(())
    }
}

fn lost(what: &str) -> HistoryError {
    HistoryError::Damaged(format!("{what} of a record is missing"))
}
