//! Gives stopped servers millions of jobs, by adding them to their snapshots. To save ten million
//! one by one would take half an hour.

use std::fs;
use std::io::Write as _;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use cronclave::codec::snapshot::{self, Encoder, HEADER_LEN, Header};
use cronclave::codec::{encode, value};
use cronclave::dispatch::timing;
use cronclave::id::{ClusterId, JobName, LogIndex, NodeName};
use cronclave::jobs::job::{Job, JobSpec};
use cronclave::jobs::json::parse_job;
use cronclave::jobs::options::Rules;
use cronclave::state::command::{Command, Stamped, Timing};
use cronclave::state::command_result::Applied;
use cronclave::state::{NodeRecord, State};
use cronclave::time::Wall;

use super::jobs;

/// The calendar of every hundredth job.
pub(crate) const CALENDAR: &str = "holidays";

/// After this many jobs, only their names and commands are new.
const KINDS: usize = 7_200;

/// The length of the mark before an encoded value.
const MARK_LEN: usize = 2;

/// The fields of an encoded state before its jobs.
type Head = (Option<LogIndex>, Wall, Option<ClusterId>, String, Vec<(NodeName, NodeRecord)>);

/// Returns the snapshots in a data directory, and the files of those that are being built.
pub(crate) fn files(data: &Path, extension: &str) -> Vec<PathBuf> {
    let all = fs::read_dir(data.join("snapshots")).into_iter().flatten().flatten();
    all.map(|it| it.path()).filter(|it| it.extension().is_some_and(|it| it == extension)).collect()
}

/// Adds `count` jobs that [rest](jobs::resting) to the snapshots in these data directories.
pub(crate) fn add_jobs(directories: &[PathBuf], count: usize) {
    let kinds: Vec<Job> = (0..KINDS).map(saved).collect();
    let mut added = Vec::new();
    for number in 0..count {
        added.extend(&encode(&job(&kinds[number % KINDS], number))[MARK_LEN..]);
    }
    for path in directories.iter().flat_map(|it| files(it, "snap")) {
        let file = fs::read(&path).expect("the snapshot is there").into();
        let history = snapshot::history(&file).expect("it is whole");
        let origin = Header::decode(&file).expect("it is whole").origin;
        let old = snapshot::decode(&file).expect("it is whole");
        let (before, after) = around_jobs(&old.data, count, added.len());
        let mut encoder = Encoder::new(old.index(), &old.meta, &[]);
        let mut parts = vec![&[0; HEADER_LEN][..], &old.meta, &before, &added, &after];
        parts[2..].iter().for_each(|piece| encoder.state(piece));
        let prefixes: Vec<_> = history.blocks.iter().map(|block| encoder.block(block)).collect();
        parts.extend(prefixes.iter().zip(&history.blocks).flat_map(|(a, b)| [&a[..], b]));
        let header = encoder.finish(origin, history.upto).encode();
        parts[0] = &header;
        let mut file = fs::File::create(&path).expect("the directory is ours");
        let written = parts.iter().try_for_each(|part| file.write_all(part));
        written.and_then(|()| file.sync_all()).expect("there is room for it");
    }
}

/// Returns the bytes of an encoded state before and after `count` more jobs of `len` bytes.
fn around_jobs(state: &[u8], count: usize, len: usize) -> (Vec<u8>, Vec<u8>) {
    let (_, fields) = value::read::<u64>(state).expect("it begins with its length");
    let marked = [&state[..MARK_LEN], fields].concat();
    let ((head, known), rest) = value::read::<(Head, usize)>(&marked).expect("it is a state");
    let start = &encode(&(head, known + count))[MARK_LEN..];
    ([&encode(&(start.len() + len + rest.len()))[..], start].concat(), rest.to_vec())
}

/// Returns the job of this number as the first entry of a log would save it now.
fn saved(number: usize) -> Job {
    let (mut state, stamp) = (State::default(), Wall::from_utc(&chrono::Utc::now()));
    let json = jobs::resting(number).to_string();
    let spec = parse_job(json.as_bytes(), &|_spec| Ok(())).expect("the job is valid");
    let next = timing::first_after(&state, &spec, stamp, stamp).expect("its schedule is valid");
    let command = Command::PutJob { spec: Arc::new(spec), timing: Timing { anchor: stamp, next } };
    let (applied, _) = state.apply(LogIndex(1), &Stamped { stamp, id: None, command, by: None });
    let Applied::Put { job, .. } = applied else { panic!("not saved: {applied:?}") };
    Arc::unwrap_or_clone(job)
}

fn job(kind: &Job, number: usize) -> Job {
    let name = JobName::new(&jobs::name(number)).expect("the name is valid");
    let executor_config = [("command".to_owned(), jobs::command(number))].into();
    let mut spec = JobSpec { name, executor_config, ..JobSpec::clone(&kind.spec) };
    if number.is_multiple_of(100) {
        spec.set_rules(Rules { calendars: vec![CALENDAR.to_owned()], ..Rules::default() });
    }
    Job { spec: Arc::new(spec), ..kind.clone() }
}
