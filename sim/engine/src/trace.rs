//! A hash of the outputs and states of all nodes in a run: [`Trace`].
//!
//! It is taken over encoded bytes, so it stays the same when a type or a field is renamed or moved.
//! Inputs are left out, because they follow from the plan and from earlier outputs.

use std::fmt;
use std::time::Duration;

use cronclave_core::codec::encode;
use cronclave_core::consensus::SnapshotTask;
use cronclave_core::decoding::decode_envelope;
use cronclave_core::node::io::{Event, Output};
use cronclave_core::node::request::Reply;
use cronclave_core::state::State;
use serde::Serialize;

/// One output or state of a node.
#[derive(Debug)]
#[non_exhaustive]
pub struct TraceEntry<'a> {
    /// Time since the start of the run.
    pub at: Duration,
    /// The machine, counted from 0.
    pub host: usize,
    /// One word for the kind of output, such as `frame` or `launch`.
    pub kind: &'static str,
    /// A hash of the contents.
    pub hash: u64,
    /// The contents, for people.
    pub contents: &'a dyn fmt::Debug,
}

type Listener = Box<dyn FnMut(&TraceEntry<'_>) + Send>;

/// A hash of all entries, in order.
#[derive(Default)]
pub(crate) struct Trace {
    hash: Hash,
    listener: Option<Listener>,
}

impl Trace {
    /// Returns a trace that shows each entry to `listener`.
    pub(crate) fn with_listener(listener: Listener) -> Self {
        Self { hash: Hash::default(), listener: Some(listener) }
    }

    pub(crate) fn add_output(&mut self, at: Duration, host: usize, output: &Output) {
        let (kind, Hash(hash)) = hash_output(output);
        self.add(&TraceEntry { at, host, kind, hash, contents: &Decoded(output) });
    }

    pub(crate) fn add_state(&mut self, at: Duration, host: usize, state: &State) {
        self.add(&TraceEntry { at, host, kind: "state", hash: Hash::of(state).0, contents: state });
    }

    fn add(&mut self, entry: &TraceEntry<'_>) {
        let place = self.hash.word(entry.at.as_nanos() as u64).word(entry.host as u64);
        self.hash = place.bytes(entry.kind.as_bytes()).word(entry.hash);
        if let Some(listener) = &mut self.listener {
            listener(entry);
        }
    }

    pub(crate) fn value(&self) -> u64 {
        self.hash.0
    }
}

/// Shows the messages in a frame instead of its bytes.
struct Decoded<'a>(&'a Output);

impl fmt::Debug for Decoded<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if let Output::Send { session, lane, payload } = self.0
            && let Ok(envelope) = decode_envelope(payload)
        {
            return (session, lane, envelope).fmt(f);
        }
        self.0.fmt(f)
    }
}

fn hash_output(output: &Output) -> (&'static str, Hash) {
    match output {
        Output::Dial { dial, addr } => ("dial", Hash::of(&(dial.0, addr))),
        Output::Send { session, lane, payload } => {
            ("frame", Hash::default().word(session.0).word(*lane as u64).bytes(payload))
        }
        Output::Close { session } => ("close", Hash::of(&session.0)),
        Output::Datagram { to, payload } => ("datagram", Hash::of(&to.to_string()).bytes(payload)),
        Output::Resolve { name } => ("resolve", Hash::of(name)),
        Output::Persist { write, records } => ("records", Hash::of(records).word(write.0)),
        Output::Snapshot { id, task } => ("snapshot", hash_task(task).word(id.0)),
        Output::Work(work) => ("work", Hash::of(&format!("{:?}", work.kind))),
        Output::History { upto, changes } => ("history", Hash::of(&(upto, changes))),
        Output::ReadHistory { id, query } => ("query", Hash::of(&(id.0, &query.job, &query.open))),
        Output::Launch(spec) => ("launch", Hash::of(spec)),
        Output::EndLeftover(execution) => ("end-leftover", Hash::of(execution)),
        Output::TakeOver(execution) => ("take-over", Hash::of(execution)),
        Output::Keys(task) => ("keys", Hash::of(task)),
        Output::Release(execution) => ("release", Hash::of(execution)),
        Output::Renew(execution, request) => ("renew", Hash::of(&(execution, request))),
        Output::GiveUp(execution, reason) => ("give-up", Hash::of(&(execution, reason))),
        Output::Kill { execution, reason } => ("kill", Hash::of(&(execution, reason))),
        Output::ReadOutput { reader, question } => {
            ("read-output", Hash::of(&(reader.node, reader.number, question)))
        }
        Output::Tell(it) => {
            let target = (&it.name, &it.rule, &it.recipient, &it.secrets, it.is_of_team);
            ("notification", Hash::of(&(target, &it.notices, it.upto, &it.remaining)))
        }
        Output::Reply { id, reply } => ("reply", hash_reply(reply).word(id.0)),
        Output::Event(event) => ("event", hash_event(event)),
        Output::Repair(task) => {
            ("repair", Hash::of(&format!("{:?}", std::mem::discriminant(task))))
        }
        Output::Restart => ("restart", Hash::default()),
        Output::Stopped => ("stopped", Hash::default()),
        Output::Reincarnate { reason, cluster, join } => {
            ("new-identity", Hash::of(&(reason, cluster, join)))
        }
        Output::Rehome { cluster, join } => ("rehome", Hash::of(&(cluster, join))),
        Output::Halt { reason } => ("halt", Hash::of(reason)),
    }
}

fn hash_task(task: &SnapshotTask) -> Hash {
    match task {
        SnapshotTask::Build(source) => Hash::of(&("build", source.index)),
        SnapshotTask::Read { file, offset, len } => Hash::of(&("read", file, offset, len)),
        SnapshotTask::Close { file } => Hash::of(&("close", file)),
        SnapshotTask::Receive { file, offset, data } => Hash::of(&("receive", file, offset, data)),
        SnapshotTask::Verify { file, meta, .. } => Hash::of(&("verify", file, meta)),
        SnapshotTask::Install { file } => Hash::of(&("install", file)),
        SnapshotTask::Discard { file } => Hash::of(&("discard", file)),
    }
}

/// Replies have no encoding of their own. Their statistics are left out, and so is the state in a
/// view, which would be encoded for every read.
fn hash_reply(reply: &Reply) -> Hash {
    match reply {
        Reply::Written(applied) => Hash::of(&("written", applied)),
        Reply::View(view) => Hash::of(&("view", view.applied, &view.leader)),
        Reply::Executions(page) => Hash::of(&("executions", &page.rows, page.total, &page.deeds)),
        Reply::Members(members) => members.iter().fold(Hash::of(&"members"), |hash, it| {
            let node = (it.id, &it.name, &it.gossip_addr, &it.peer_addr, &it.tags);
            hash.bytes(&encode(&(node, it.status as u8, it.raft as u8, it.disk_full)))
        }),
        Reply::Status(it) => {
            let node = (it.id, &it.name, it.server, it.cluster, &it.tags, it.running);
            let raft = (it.term, &it.leader, it.is_leader, it.applied, it.committed, &it.voters);
            let problems = (&it.disk_full, &it.waiting_for, &it.in_doubt, &it.divided);
            Hash::of(&("status", node, raft, problems, it.is_stopping))
        }
        Reply::Left => Hash::of(&"left"),
        Reply::Removed => Hash::of(&"removed"),
        Reply::HandsOver(to) => Hash::of(&("transfer", to)),
        Reply::Output(answer) => Hash::of(&("output", answer)),
        Reply::Failed(error) => Hash::of(&("failed", error)),
    }
}

/// An event counts with its line in the node's log, and with the record that it carries.
fn hash_event(event: &Event) -> Hash {
    let line = Hash::of(&event.to_string());
    if let Event::RunStarted(execution) | Event::RunMarked(execution) | Event::RunEnded(execution) =
        event
    {
        line.bytes(&encode(execution))
    } else if let Event::JobStored(job) = event {
        line.bytes(&encode(job))
    } else if let Event::AccessKnown(access) = event {
        line.bytes(&encode(access))
    } else {
        line
    }
}

/// A multiplicative hash over eight bytes at a time. It only has to distinguish runs, not to resist
/// attacks.
#[derive(Clone, Copy)]
struct Hash(u64);

impl Default for Hash {
    fn default() -> Self {
        Self(0xcbf2_9ce4_8422_2325)
    }
}

impl Hash {
    fn of(value: &impl Serialize) -> Self {
        Self::default().bytes(&encode(value))
    }

    fn word(self, word: u64) -> Self {
        Self((self.0 ^ word).wrapping_mul(0x9e37_79b9_7f4a_7c15).rotate_left(23))
    }

    fn bytes(self, bytes: &[u8]) -> Self {
        bytes.chunks(8).fold(self.word(bytes.len() as u64), |hash, chunk| {
            let mut word = [0; 8];
            word[..chunk.len()].copy_from_slice(chunk);
            hash.word(u64::from_le_bytes(word))
        })
    }
}
