//! A cluster that consists of observations: [`TestCluster`], for tests of the checkers.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use cronclave_core::codec::encode;
use cronclave_core::codec::record::{Record, Recovered, Snapshot};
use cronclave_core::codec::snapshot::SnapshotFile;
use cronclave_core::collections::boxed_default::BoxedDefault;
use cronclave_core::collections::string_map::StringMap;
use cronclave_core::consensus::{Content, LogId, Role, Status, Vote};
use cronclave_core::id::{Boot, CommandId, ExecutionId, JobName, LogIndex, NodeId, NodeName, Term};
use cronclave_core::jobs::execution::{Outcome, RunResult, Target};
use cronclave_core::jobs::job::{Concurrency, JobSpec};
use cronclave_core::state::command::{Command, Stamped, Timing};
use cronclave_core::time::{Mono, Wall};

use super::checkers::Checkers;
use super::observations::{FinalState, Loss, NodeProfile, Observation, OpId, Start};
use super::setup::Setup;
use super::violations::Verdict;

/// Start of every test, in seconds since 1970.
pub(crate) const BEGIN: i64 = 1_795_399_200;

/// Creates a job with this name and schedule that runs on any one server.
pub(crate) fn spec(name: &str, schedule: &str) -> JobSpec {
    JobSpec {
        name: JobName::new(name).unwrap(),
        displayname: BoxedDefault::default(),
        schedule: schedule.to_owned(),
        timezone: BoxedDefault::default(),
        owner: BoxedDefault::default(),
        owner_email: BoxedDefault::default(),
        disabled: false,
        tags: StringMap::from([("server".to_owned(), "true:1".to_owned())]),
        metadata: StringMap::default(),
        retries: 0,
        concurrency: Concurrency::Allow,
        executor: "shell".to_owned(),
        executor_config: StringMap::default(),
        ephemeral: false,
        starts_at: None,
        expires_at: None,
        rules: None,
    }
}

pub(crate) fn wall(secs: i64) -> Wall {
    Wall::from_secs(BEGIN + secs)
}

pub(crate) fn result(outcome: Outcome) -> RunResult {
    RunResult {
        outcome,
        reason: String::new(),
        exit_code: None,
        output: String::new(),
        output_truncated: false,
        results: Default::default(),
    }
}

pub(crate) fn stamped(secs: i64, command: Command) -> Stamped {
    Stamped { stamp: wall(secs), id: None, command, by: None }
}

/// Returns the write `op` as the node 1 proposes it in its first boot.
pub(crate) fn put(op: u64, secs: i64, spec: &JobSpec, next: Option<i64>) -> Stamped {
    let spec = Arc::new(JobSpec { displayname: format!("op-{op}").into(), ..spec.clone() });
    let timing = Timing { anchor: wall(secs), next: next.map(wall) };
    let id = CommandId { node: NodeId(1), boot: Boot(1), seq: op };
    Stamped { id: Some(id), ..stamped(secs, Command::PutJob { spec, timing }) }
}

pub(crate) fn target(host: usize) -> Target {
    Target { id: id(host), name: NodeName::new(format!("n{host}")).unwrap() }
}

/// Returns the id of the first node on a machine.
pub(crate) fn id(host: usize) -> NodeId {
    NodeId(host as u64 + 1)
}

pub(crate) fn execution(claim: u64, slot: u32) -> ExecutionId {
    ExecutionId { claim: LogIndex(claim), slot }
}

/// Returns a log entry as a record.
pub(crate) fn entry(index: u64, term: u64, content: &Content) -> Record {
    let (index, term) = (LogIndex(index), Term(term));
    Record::Entry { index, term, body: content.write(index, term).unwrap() }
}

/// Returns a record of the vote for the node on `host`.
pub(crate) fn vote(term: u64, host: usize) -> Record {
    Record::Vote(encode(&Vote::new(term, id(host))))
}

pub(crate) fn snapshot(index: u64) -> Snapshot {
    let file = SnapshotFile { index: LogIndex(index), ..SnapshotFile::default() };
    Snapshot { file, meta: Bytes::new(), data: Bytes::new() }
}

pub(crate) fn log_id(term: u64, index: u64) -> Bytes {
    encode(&LogId::new_term_index(term, index))
}

/// Servers whose actions are all invented by the test. Each record is written to all of them.
pub(crate) struct TestCluster {
    pub(crate) checkers: Checkers,
    pub(crate) size: usize,
    pub(crate) now: Mono,
    pub(crate) secs: i64,
    pub(crate) next: u64,
    pub(crate) term: u64,
    /// The attempt number that started processes get.
    pub(crate) attempt: u32,
    /// The settings that started processes get.
    pub(crate) config: BTreeMap<String, String>,
    /// The secrets that started processes get.
    pub(crate) secrets: BTreeMap<String, Vec<u8>>,
    writes: u64,
    /// Contents of each disk.
    pub(crate) disks: BTreeMap<usize, Recovered>,
}

impl TestCluster {
    /// Creates a founded cluster: entry 0 is the Raft configuration, and server 0 is the leader of
    /// term 1.
    pub(crate) fn new(size: usize) -> Self {
        Self::with_setup(size, Setup { machines: size, ..Setup::default() })
    }

    pub(crate) fn with_setup(size: usize, setup: Setup) -> Self {
        let mut cluster = Self {
            checkers: Checkers::new(setup),
            size,
            now: Mono::from_micros(1_000_000),
            secs: 0,
            next: 0,
            term: 1,
            attempt: 1,
            config: BTreeMap::new(),
            secrets: BTreeMap::new(),
            writes: 0,
            disks: BTreeMap::new(),
        };
        for host in 0..size {
            cluster.disks.insert(host, Recovered::default());
            cluster.boot(host, id(host));
        }
        for host in 0..size {
            cluster.write(host, &[vote(1, 0)]);
        }
        let halves = vec![(0..size).map(id).collect()];
        let learners = BTreeSet::new();
        cluster.status(0, Role::Leader, None);
        cluster.append(&Content::Membership { halves, learners });
        cluster.commit();
        cluster
    }

    pub(crate) fn see(&mut self, seen: &Observation<'_>) {
        self.checkers.observe(self.now, wall(self.secs), seen);
    }

    /// Advances the clocks.
    pub(crate) fn pass(&mut self, secs: u32) {
        self.now = self.now + Duration::from_secs(u64::from(secs));
        self.secs += i64::from(secs);
    }

    pub(crate) fn boot(&mut self, host: usize, id: NodeId) {
        let recovered = self.disks[&host].clone();
        let name = target(host).name;
        let profile = NodeProfile { name, is_server: true, tags: BTreeMap::new() };
        self.see(&Observation::Boot { host, id, profile: &profile, recovered: &recovered });
    }

    pub(crate) fn down(&mut self, host: usize) {
        let durable = self.disks[&host].clone();
        self.see(&Observation::Down { host, durable: Some(&durable), loss: Loss::Unsynced });
    }

    pub(crate) fn wipe(&mut self, host: usize) {
        self.disks.insert(host, Recovered::default());
        self.see(&Observation::Down { host, durable: None, loss: Loss::Disk });
    }

    /// Writes records to one disk without a sync.
    pub(crate) fn write_unsynced(&mut self, host: usize, records: &[Record]) -> u64 {
        self.writes += 1;
        let write = self.writes;
        self.see(&Observation::Written { host, write, records });
        write
    }

    /// Writes records to one disk and syncs them.
    pub(crate) fn write(&mut self, host: usize, records: &[Record]) {
        let write = self.write_unsynced(host, records);
        self.see(&Observation::Synced { host, write });
        let disk = self.disks.get_mut(&host).unwrap();
        for record in records {
            match record {
                Record::Vote(body) => disk.vote = Some(body.clone()),
                Record::Entry { index, term, body } => {
                    disk.entries.push((*index, *term, body.clone()));
                }
                Record::Truncate { from } => disk.entries.retain(|entry| entry.0 < *from),
                Record::Purge { upto, body } => {
                    disk.entries.retain(|entry| entry.0 > *upto);
                    disk.purged = Some(body.clone());
                }
                Record::Reset { .. }
                | Record::Committed(_)
                | Record::Local(_)
                | Record::Checkpoint(_)
                | Record::Doubt(_)
                | Record::Settled => {}
            }
        }
    }

    /// All servers vote for a server in the next term. It does not report yet that it is the
    /// leader.
    pub(crate) fn elect(&mut self, host: usize) {
        self.term += 1;
        for voter in 0..self.size {
            self.write(voter, &[vote(self.term, host)]);
        }
    }

    /// Writes the next entry to all disks. Returns its index.
    pub(crate) fn append(&mut self, content: &Content) -> u64 {
        let record = entry(self.next, self.term, content);
        for host in 0..self.size {
            self.write(host, std::slice::from_ref(&record));
        }
        self.next += 1;
        self.next - 1
    }

    /// Appends and commits a command. Returns its index.
    pub(crate) fn apply(&mut self, stamped: &Stamped) -> u64 {
        let index = self.append(&Content::Command(encode(stamped)));
        self.commit();
        index
    }

    /// All servers report that everything is committed and applied.
    pub(crate) fn commit(&mut self) {
        let committed = self.next.checked_sub(1);
        self.status(0, Role::Leader, committed);
        for host in 1..self.size {
            self.status(host, Role::Follower, committed);
        }
    }

    pub(crate) fn status_of(&self, role: Role, committed: Option<u64>) -> Status {
        Status {
            role,
            term: Term(self.term),
            voters: Arc::new((0..self.size).map(id).collect()),
            committed: committed.map(LogIndex),
            applied: committed.map(LogIndex),
            ..Status::default()
        }
    }

    pub(crate) fn status(&mut self, host: usize, role: Role, committed: Option<u64>) {
        let status = self.status_of(role, committed);
        self.say(host, &status);
    }

    pub(crate) fn say(&mut self, host: usize, status: &Status) {
        let own = self.disks[&host].entries.iter();
        let committed_term =
            own.filter(|entry| Some(entry.0) == status.committed).map(|entry| entry.1).next_back();
        self.see(&Observation::Status { host, id: id(host), status, committed_term });
    }

    pub(crate) fn start(&mut self, id: ExecutionId, job: &str, due: i64, host: usize) {
        let start = Start {
            execution: id,
            job: JobName::new(job).unwrap(),
            due: wall(due),
            attempt: self.attempt,
            executor: "shell".to_owned(),
            config: self.config.clone(),
            secrets: self.secrets.clone(),
            host,
            node: self::id(host),
            at: self.now,
            wall: wall(self.secs),
        };
        self.see(&Observation::Started(&start));
    }

    pub(crate) fn end(&mut self, execution: ExecutionId, host: usize, outcome: Outcome) {
        let result = &result(outcome);
        self.see(&Observation::Ended { execution, host, result, is_heard: true });
    }

    /// The process ends with its machine.
    pub(crate) fn die(&mut self, execution: ExecutionId, host: usize) {
        let result = &result(Outcome::Lost);
        self.see(&Observation::Ended { execution, host, result, is_heard: false });
    }

    pub(crate) fn ask(&mut self, op: u64, request: &cronclave_core::node::request::Request) {
        self.see(&Observation::Asked { op: OpId(op), via: 0, request });
    }

    pub(crate) fn answer(&mut self, op: u64, answer: &crate::check::observations::Answer) {
        self.see(&Observation::Answered { op: OpId(op), answer });
    }

    /// Returns the violations that this checker has found so far.
    pub(crate) fn found(&self, checker: &str) -> Vec<String> {
        let mine = self.checkers.violations().iter().filter(|it| it.checker == checker);
        mine.map(|violation| violation.text.clone()).collect()
    }

    /// Asserts that there is no violation.
    pub(crate) fn assert_healthy(&self) {
        assert_eq!(self.checkers.violations(), []);
    }

    pub(crate) fn finish(&mut self, ending: FinalState) -> Vec<Verdict> {
        let ending = FinalState { at: self.now, wall: wall(self.secs), ..ending };
        self.checkers.finish(&ending)
    }
}
