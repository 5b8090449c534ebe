//! The copied logs of all servers, and the entries that they have committed: [`Logs`].

use std::collections::BTreeMap;
use std::path::Path;
use std::{fs, io};

use bytes::Bytes;
use cronclave_core::codec::decode;
use cronclave_core::codec::log::{Seen, SegmentNumber, survey_segment};
use cronclave_core::codec::record::Record;
use cronclave_core::consensus::LogId;
use cronclave_core::id::{LogIndex, Term};

use super::Findings;

/// Term and body of an entry.
type Entry = (Term, Bytes);

/// Entries by index.
type Entries = BTreeMap<LogIndex, Entry>;

/// The logs of a run.
#[derive(Debug)]
pub(super) struct Logs {
    /// Raft's records that each machine has written.
    pub(super) written: Vec<Vec<Record>>,
    /// The committed entries, from the first on and without a gap.
    pub(super) committed: Entries,
}

impl Logs {
    /// Reads the logs in the recording `dir`.
    pub(super) fn read(
        dir: &Path,
        machines: usize,
        findings: &mut Findings,
    ) -> Result<Self, String> {
        let mut logs = Self { written: Vec::new(), committed: Entries::new() };
        let mut ends = Vec::new();
        for number in 1..=machines {
            let dir = dir.join(format!("n{number}"));
            let records = records(&dir).map_err(|error| format!("{}: {error}", dir.display()))?;
            let (committed, end) = committed_in(&records);
            ends.extend((!records.is_empty()).then_some(end));
            for (index, entry) in committed {
                let first = logs.committed.entry(index).or_insert_with(|| entry.clone());
                findings.check(*first == entry, || {
                    format!("n{number} has committed another entry {index} than other servers")
                });
            }
            logs.written.push(records);
        }
        // A server notes a commit with its next write, so the last ones are in no log.
        for (index, entry) in ends.iter().flatten() {
            if ends.iter().filter(|end| end.get(index) == Some(entry)).count() > ends.len() / 2 {
                logs.committed.entry(*index).or_insert_with(|| entry.clone());
            }
        }
        let gap = (0..).map(LogIndex).zip(logs.committed.keys()).find(|(next, is)| next != *is);
        if let Some((missing, _)) = gap {
            findings.check(false, || format!("no copied log has the committed entry {missing}"));
            logs.committed.retain(|index, _| *index < missing);
        }
        Ok(logs)
    }
}

/// Returns Raft's records in the segments in `dir`.
fn records(dir: &Path) -> io::Result<Vec<Record>> {
    let mut segments = BTreeMap::new();
    for entry in fs::read_dir(dir)? {
        let path = entry?.path();
        let number = path.file_stem().and_then(|stem| stem.to_str()?.parse().ok());
        segments.extend(number.map(|number| (SegmentNumber(number), path)));
    }
    let (mut records, mut chain) = (Vec::new(), None);
    for (number, path) in segments {
        let first = records.len();
        let survey = survey_segment(number, &fs::read(path)?.into(), chain, |_, _, seen| {
            if let Seen::Record(record) = seen
                && !matches!(record, Record::Local(_) | Record::Checkpoint(_))
            {
                records.push(record.clone());
            }
        });
        // The end of the segment before was deleted before it was copied.
        if let (Some(false), Some(next)) = (survey.is_chained, survey.begins) {
            records.insert(first, Record::Reset { next });
        }
        chain = Some(survey.chain);
    }
    Ok(records)
}

/// Returns the entries that a server has noted as committed, and those after them.
fn committed_in(records: &[Record]) -> (Vec<(LogIndex, Entry)>, Entries) {
    let (mut open, mut committed) = (Entries::new(), Vec::new());
    for record in records {
        match record {
            Record::Entry { index, term, body } => drop(open.insert(*index, (*term, body.clone()))),
            Record::Truncate { from } => open.retain(|index, _| index < from),
            Record::Reset { .. } => open.clear(),
            Record::Committed(body) | Record::Purge { body, .. } => {
                let Ok(id) = decode::<LogId>("log id", body) else { continue };
                let term = open.get(&LogIndex(id.index)).map(|(term, _)| *term);
                let is_here = term == Some(Term(*id.leader_id));
                // A snapshot of another server may replace entries that were never committed.
                if is_here || matches!(record, Record::Purge { .. }) {
                    let later = open.split_off(&LogIndex(id.index + 1));
                    let earlier = std::mem::replace(&mut open, later);
                    committed.extend(earlier.into_iter().filter(|_| is_here));
                }
            }
            Record::Vote(_)
            | Record::Local(_)
            | Record::Checkpoint(_)
            | Record::Doubt(_)
            | Record::Settled => {}
        }
    }
    (committed, open)
}
