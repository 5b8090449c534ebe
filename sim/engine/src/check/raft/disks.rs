//! The contents of every machine's disk, followed record by record: [`Disks`].
//!
//! There are two images of each disk: everything that was written, and what is durable. The image
//! of a log has the term and a hash of each entry. The contents are stored once, in [`LogEntries`].
//!
//! When a disk is lost, its contents stay known under the id of its node, because acknowledgements
//! that it sent before may still be counted.

use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;

use cronclave_core::codec::decode;
use cronclave_core::codec::record::{Record, Recovered};
use cronclave_core::consensus::{LogId, Role, Status, Vote};
use cronclave_core::id::{LogIndex, NodeId, Term};
use cronclave_core::time::Mono;

use super::log_entries::{Config, LogEntries, Mark, Prev, hash};
use crate::check::observations::Loss;

/// Raft's vote, as a disk stores it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Ballot {
    pub(crate) term: Term,
    /// The candidate that got the vote, or the leader that the node accepts.
    pub(crate) to: NodeId,
    /// Whether a quorum has granted the vote, so that `to` is the leader.
    pub(crate) is_leader: bool,
}

impl Ballot {
    pub(crate) fn read(body: &[u8]) -> Option<Self> {
        let vote: Vote = decode("vote", body).ok()?;
        let (term, to) = (Term(vote.leader_id.term), vote.leader_id.voted_for);
        Some(Self { term, to, is_leader: vote.committed })
    }

    /// Returns whether a node that voted `other` may cast this vote after it.
    pub(crate) fn may_follow(self, other: Self) -> bool {
        match self.term.cmp(&other.term) {
            std::cmp::Ordering::Less => false,
            std::cmp::Ordering::Greater => true,
            std::cmp::Ordering::Equal => match (other.is_leader, self.is_leader) {
                (false, false) | (true, true) => self.to == other.to,
                (false, true) => true,
                (true, false) => false,
            },
        }
    }
}

/// How a record changes the log on a disk.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Op {
    Vote(Ballot),
    Entry { index: LogIndex, mark: Mark },
    Truncate { from: LogIndex },
    Purge { upto: LogIndex, term: Option<Term> },
    Reset { next: LogIndex },
}

impl Op {
    /// Returns `None` for records that do not belong to Raft's log. A hint about the commit index
    /// is one of them, because it is never synced.
    pub(crate) fn of(record: &Record) -> Option<Self> {
        match record {
            Record::Vote(body) => Ballot::read(body).map(Self::Vote),
            Record::Entry { index, term, body } => {
                Some(Self::Entry { index: *index, mark: Mark { term: *term, hash: hash(body) } })
            }
            Record::Truncate { from } => Some(Self::Truncate { from: *from }),
            Record::Purge { upto, body } => Some(Self::Purge { upto: *upto, term: term_in(body) }),
            Record::Reset { next } => Some(Self::Reset { next: *next }),
            Record::Committed(_)
            | Record::Local(_)
            | Record::Checkpoint(_)
            | Record::Doubt(_)
            | Record::Settled => None,
        }
    }
}

fn term_in(log_id: &[u8]) -> Option<Term> {
    let id: LogId = decode("log id", log_id).ok()?;
    Some(Term(*id.leader_id))
}

/// The log on a disk.
#[derive(Clone, Debug, Default)]
pub(crate) struct Image {
    /// Index of the first entry in `entries`.
    first: u64,
    entries: VecDeque<Mark>,
    /// The last purged entry, with its term if that is known.
    base: Option<(LogIndex, Option<Term>)>,
    /// The Raft configurations among the entries, ascending.
    configs: Vec<(LogIndex, Arc<Config>)>,
    /// The last entry that a durable snapshot covers.
    pub(crate) covered: Option<LogIndex>,
    pub(crate) vote: Option<Ballot>,
    /// Whether the end of the log was cut, and it is not known yet whether acknowledged entries are
    /// missing.
    pub(crate) in_doubt: bool,
}

impl Image {
    /// Returns the image of a disk that was read.
    pub(crate) fn of(recovered: &Recovered) -> Self {
        let mut image = Self {
            covered: recovered.snapshot.as_ref().map(|snapshot| snapshot.index()),
            vote: recovered.vote.as_deref().and_then(Ballot::read),
            in_doubt: recovered.doubt.is_some(),
            ..Self::default()
        };
        let purged = recovered.purged.as_deref();
        let purged: Option<LogId> = purged.and_then(|body| decode("log id", body).ok());
        if let Some(id) = purged {
            image.base = Some((LogIndex(id.index), Some(Term(*id.leader_id))));
            image.first = id.index.saturating_add(1);
        }
        for (index, term, body) in &recovered.entries {
            if index.0 >= image.first {
                image.apply(&Op::Entry {
                    index: *index,
                    mark: Mark { term: *term, hash: hash(body) },
                });
            }
        }
        image
    }

    /// Fills in the Raft configurations. `entries` must already have all entries of this image.
    pub(crate) fn find_configs(&mut self, entries: &LogEntries) {
        let found = self.marks().filter_map(|(index, mark)| {
            let config = entries.config(index, mark)?;
            Some((index, Arc::clone(config)))
        });
        self.configs = found.collect();
    }

    /// Returns all entries, ascending.
    pub(crate) fn marks(&self) -> impl Iterator<Item = (LogIndex, Mark)> {
        let first = self.first;
        self.entries.iter().enumerate().map(move |(n, mark)| (LogIndex(first + n as u64), *mark))
    }

    /// Returns the entry at `index`, unless it was purged or never there.
    pub(crate) fn at(&self, index: LogIndex) -> Option<Mark> {
        let offset = index.0.checked_sub(self.first)?;
        self.entries.get(usize::try_from(offset).ok()?).copied()
    }

    /// Returns what precedes the entry at `index`.
    pub(crate) fn before(&self, index: LogIndex) -> Prev {
        let Some(before) = index.0.checked_sub(1).map(LogIndex) else { return Prev::Start };
        match (self.at(before), self.base) {
            (Some(mark), _) => Prev::Term(mark.term),
            (None, Some((base, Some(term)))) if base == before => Prev::Term(term),
            (None, _) => Prev::Unknown,
        }
    }

    /// Returns the index of the last entry, also if it was purged or is covered by a snapshot.
    pub(crate) fn last(&self) -> Option<LogIndex> {
        let kept = self.entries.len() as u64;
        let kept = kept.checked_sub(1).map(|more| LogIndex(self.first + more));
        kept.max(self.base.map(|base| base.0)).max(self.covered)
    }

    /// Returns whether the log has this entry, or a durable snapshot covers it. Without a mark, any
    /// entry at the index counts.
    pub(crate) fn holds(&self, index: LogIndex, mark: Option<Mark>) -> bool {
        if self.covered >= Some(index) {
            return true;
        }
        self.at(index).is_some_and(|found| mark.is_none_or(|mark| mark == found))
    }

    /// Returns whether the log has this entry, or a durable snapshot covers it.
    pub(crate) fn has(&self, id: LogId) -> bool {
        let index = LogIndex(id.index);
        self.covered >= Some(index) || self.at(index).is_some_and(|it| it.term.0 == *id.leader_id)
    }

    /// Returns the last entry, unless it is known only from a snapshot.
    pub(crate) fn last_id(&self) -> Option<LogId> {
        let last = self.last()?.0;
        let Prev::Term(term) = self.before(LogIndex(last + 1)) else { return None };
        Some(LogId::new_term_index(term.0, last))
    }

    /// Returns the term of the vote.
    pub(crate) fn term(&self) -> u64 {
        self.vote.map_or(0, |it| it.term.0)
    }

    /// Returns the last Raft configuration in the log.
    pub(crate) fn config(&self) -> Option<&(LogIndex, Arc<Config>)> {
        self.configs.last()
    }

    /// Notes that the entry at `index` is a Raft configuration.
    pub(crate) fn note_config(&mut self, index: LogIndex, config: &Arc<Config>) {
        self.configs.push((index, Arc::clone(config)));
    }

    pub(crate) fn apply(&mut self, op: &Op) {
        match *op {
            Op::Vote(ballot) => self.vote = Some(ballot),
            Op::Entry { index, mark } => {
                let next = self.first + self.entries.len() as u64;
                if self.entries.is_empty() || index.0 > next || index.0 < self.first {
                    self.entries.clear();
                    self.first = index.0;
                } else if index.0 < next {
                    self.cut(index);
                }
                self.entries.push_back(mark);
            }
            Op::Truncate { from } => self.cut(from),
            Op::Purge { upto, term } => {
                if self.base.is_none_or(|base| base.0 < upto) {
                    self.base = Some((upto, term));
                }
                while self.first <= upto.0 && self.entries.pop_front().is_some() {
                    self.first += 1;
                }
                if self.entries.is_empty() {
                    self.first = self.first.max(upto.0.saturating_add(1));
                }
            }
            Op::Reset { next } => {
                self.entries.clear();
                self.configs.clear();
                self.first = next.0;
            }
        }
    }

    fn cut(&mut self, from: LogIndex) {
        let keep = usize::try_from(from.0.saturating_sub(self.first)).unwrap_or(usize::MAX);
        self.entries.truncate(keep);
        while self.configs.last().is_some_and(|config| config.0 >= from) {
            self.configs.pop();
        }
    }
}

/// Status of a server, as it reported it last.
#[derive(Clone, Debug)]
pub(crate) struct ServerStatus {
    pub(crate) role: Role,
    pub(crate) term: Term,
    pub(crate) committed: Option<LogIndex>,
    pub(crate) applied: Option<LogIndex>,
    pub(crate) is_joint: bool,
    /// The voters, in halves as far as these are known.
    pub(crate) config: Arc<Config>,
}

/// A machine and its disk.
#[derive(Debug, Default)]
pub(crate) struct Machine {
    /// The node that runs on it, or ran last.
    pub(crate) id: Option<NodeId>,
    pub(crate) is_up: bool,
    /// Everything that was written to the disk.
    pub(crate) written: Image,
    /// What is left after a crash.
    pub(crate) durable: Image,
    pending: VecDeque<(u64, Vec<Op>)>,
    /// What was being written when the node's process ended. The operating system still has it. The
    /// next start finds it on the disk, unless the power fails before.
    left: Vec<Op>,
    /// The last status since the node's last start.
    pub(crate) status: Option<ServerStatus>,
    /// When its disk was last lost or set back.
    pub(crate) wiped_at: Option<Mono>,
    /// Whether its disk could not be read when the node went down.
    pub(crate) is_damaged: bool,
    /// Whether its disk was damaged, lost or set back, so that its contents are unknown.
    is_lost: bool,
}

impl Machine {
    /// Returns whether something is being written to the disk.
    pub(crate) fn has_unsynced(&self) -> bool {
        self.pending.iter().any(|(_, ops)| !ops.is_empty())
    }

    /// Returns the last entry that must still be readable if a crash happens now. Writes in
    /// progress may undo later ones.
    fn surely_kept(&self) -> Option<LogIndex> {
        let undone = self.on_their_way().filter_map(|op| match op {
            Op::Truncate { from } => Some(*from),
            Op::Entry { index, .. } => Some(*index),
            Op::Reset { .. } => Some(LogIndex(0)),
            Op::Vote(_) | Op::Purge { .. } => None,
        });
        let last = self.durable.last()?;
        match undone.min() {
            Some(first) if first <= last => first.0.checked_sub(1).map(LogIndex),
            Some(_) | None => Some(last),
        }
    }

    /// Returns the last entry of `image` if a crash cannot explain it: it was neither on the disk
    /// nor being written.
    pub(crate) fn foreign_in(&self, image: &Image) -> Option<(LogIndex, Mark)> {
        let (index, mark) = image.marks().last()?;
        let was_there = self.durable.holds(index, Some(mark));
        let was_coming = self.on_their_way().any(|op| match op {
            Op::Entry { index: at, mark: with } => (*at, *with) == (index, mark),
            Op::Vote(_) | Op::Truncate { .. } | Op::Purge { .. } | Op::Reset { .. } => false,
        });
        (!was_there && !was_coming && !self.is_lost).then_some((index, mark))
    }

    /// Returns the changes that a crash may or may not leave on the disk.
    fn on_their_way(&self) -> impl Iterator<Item = &Op> {
        self.left.iter().chain(self.pending.iter().flat_map(|(_, ops)| ops))
    }

    /// Returns the last synced entry if `image` does not have it.
    pub(crate) fn missing_in(&self, image: &Image) -> Option<(LogIndex, Mark)> {
        let last = self.surely_kept()?;
        let mark = self.durable.at(last)?;
        (!image.holds(last, Some(mark))).then_some((last, mark))
    }
}

/// The disks of all machines.
#[derive(Debug, Default)]
pub(crate) struct Disks {
    machines: Vec<Machine>,
    hosts: BTreeMap<NodeId, usize>,
    /// Contents of lost disks, by the node that they belonged to.
    gone: BTreeMap<NodeId, Vec<Image>>,
}

impl Disks {
    pub(crate) fn new(machines: usize) -> Self {
        let machines = (0..machines).map(|_| Machine::default()).collect();
        Self { machines, ..Self::default() }
    }

    pub(crate) fn machine(&self, host: usize) -> &Machine {
        self.machines.get(host).expect("machines are numbered from 0 without gaps")
    }

    pub(crate) fn machine_mut(&mut self, host: usize) -> &mut Machine {
        self.machines.get_mut(host).expect("machines are numbered from 0 without gaps")
    }

    /// Returns the machine on which this node runs, or ran last.
    pub(crate) fn host_of(&self, id: NodeId) -> Option<usize> {
        self.hosts.get(&id).copied()
    }

    pub(crate) fn boot(&mut self, host: usize, id: NodeId, image: Image) {
        let machine = self.machine_mut(host);
        let before = machine.id.replace(id).filter(|before| *before != id);
        machine.is_up = true;
        machine.left.clear();
        machine.is_lost = false;
        machine.is_damaged = false;
        machine.status = None;
        machine.pending.clear();
        machine.written = image.clone();
        let held = std::mem::replace(&mut machine.durable, image);
        if let Some(before) = before {
            self.hosts.remove(&before);
            self.gone.entry(before).or_default().push(held);
        }
        self.hosts.insert(id, host);
    }

    pub(crate) fn down(&mut self, at: Mono, host: usize, durable: Option<Image>, loss: Loss) {
        let machine = self.machine_mut(host);
        machine.is_up = false;
        machine.status = None;
        let pending = machine.pending.drain(..).flat_map(|(_, ops)| ops);
        match loss {
            Loss::Nothing => machine.left.extend(pending),
            Loss::Unsynced | Loss::Disk => {
                drop(pending);
                machine.left.clear();
            }
        }
        let is_wiped = loss == Loss::Disk;
        let is_lost = is_wiped || durable.is_none();
        machine.is_damaged = durable.is_none() && !is_wiped;
        machine.is_lost = is_lost;
        machine.wiped_at = is_wiped.then_some(at).or(machine.wiped_at);
        let image = durable.unwrap_or_default();
        machine.written = image.clone();
        let held = std::mem::replace(&mut machine.durable, image);
        if let (true, Some(id)) = (is_lost, machine.id) {
            self.gone.entry(id).or_default().push(held);
        }
    }

    /// Notes that these changes are in the disk's cache. They are already applied to `written`.
    pub(crate) fn queue(&mut self, host: usize, write: u64, ops: Vec<Op>) {
        self.machine_mut(host).pending.push_back((write, ops));
    }

    /// Returns the next changes that are durable now. They have to be applied to `durable`.
    pub(crate) fn take_synced(&mut self, host: usize, write: u64) -> Option<Vec<Op>> {
        let pending = &mut self.machine_mut(host).pending;
        let is_synced = pending.front().is_some_and(|(number, _)| *number <= write);
        is_synced.then(|| pending.pop_front()).flatten().map(|(_, ops)| ops)
    }

    /// Returns whether the node has the entry on its disk, or had it when that disk was lost.
    pub(crate) fn has_durably(&self, id: NodeId, index: LogIndex, mark: Option<Mark>) -> bool {
        let host = self.host_of(id);
        host.is_some_and(|host| self.machine(host).durable.holds(index, mark))
            || self.gone.get(&id).is_some_and(|lost| lost.iter().any(|it| it.holds(index, mark)))
    }

    /// Returns the entries at `index` on the disk of this node, and on the disks that it lost.
    pub(crate) fn durable_marks(
        &self,
        id: NodeId,
        index: LogIndex,
    ) -> impl Iterator<Item = Mark> + '_ {
        let now = self.host_of(id).map(|host| &self.machine(host).durable);
        let lost = self.gone.get(&id).into_iter().flatten();
        now.into_iter().chain(lost).filter_map(move |image| image.at(index))
    }

    /// Returns whether a majority of each half has the entry durably.
    pub(crate) fn is_on_quorum(
        &self,
        config: &Config,
        index: LogIndex,
        mark: Option<Mark>,
    ) -> bool {
        config.halves.iter().all(|half| {
            let having = half.iter().filter(|id| self.has_durably(**id, index, mark)).count();
            having > half.len() / 2
        })
    }

    /// Stores the status of a server. Returns the previous one since the node's last start.
    pub(crate) fn update_status(&mut self, host: usize, status: &Status) -> Option<ServerStatus> {
        let machine = self.machine_mut(host);
        let before = machine.status.take();
        let known = before.as_ref().map(|before| &before.config);
        let config = match known.filter(|config| config.is_of(&status.voters, status.is_joint)) {
            Some(config) => Arc::clone(config),
            None => config_of(status, machine, known),
        };
        machine.status = Some(ServerStatus {
            role: status.role,
            term: status.term,
            committed: status.committed,
            applied: status.applied,
            is_joint: status.is_joint,
            config,
        });
        before
    }
}

/// Returns the voters that a server reports. A status does not tell the halves of a joint
/// configuration apart. They are in the server's log, or are being written there. Until then the
/// last known configuration applies, from the log or, if a snapshot has replaced the log, from the
/// last status.
fn config_of(status: &Status, machine: &Machine, said: Option<&Arc<Config>>) -> Arc<Config> {
    let in_log = machine.written.config().map(|(_, config)| config);
    match in_log {
        Some(config) if config.is_of(&status.voters, status.is_joint) || status.is_joint => {
            Arc::clone(config)
        }
        Some(_) | None if status.is_joint => said.map(Arc::clone).unwrap_or_default(),
        Some(_) | None => Arc::new(Config {
            halves: vec![(*status.voters).clone()],
            learners: (*status.learners).clone(),
        }),
    }
}

#[cfg(test)]
impl Image {
    /// Creates an image with only a snapshot and a vote.
    pub(crate) fn bare(covered: Option<LogIndex>, vote: Option<Ballot>) -> Self {
        Self { covered, vote, ..Self::default() }
    }
}

#[cfg(test)]
impl Machine {
    /// Creates a machine on which this node runs.
    pub(crate) fn of(id: NodeId) -> Self {
        Self { id: Some(id), is_up: true, ..Self::default() }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn entry(index: u64, term: u64) -> Op {
        let mark = Mark { term: Term(term), hash: index * 100 + term };
        Op::Entry { index: LogIndex(index), mark }
    }

    fn image(ops: &[Op]) -> Image {
        let mut image = Image::default();
        ops.iter().for_each(|op| image.apply(op));
        image
    }

    fn terms(image: &Image) -> Vec<(u64, u64)> {
        image.marks().map(|(index, mark)| (index.0, mark.term.0)).collect()
    }

    #[test]
    fn an_image_follows_the_records() {
        let purge = Op::Purge { upto: LogIndex(0), term: Some(Term(1)) };
        let cut = Op::Truncate { from: LogIndex(2) };
        let log = image(&[entry(0, 1), entry(1, 1), entry(2, 1), purge, cut, entry(2, 2)]);
        assert_eq!(terms(&log), [(1, 1), (2, 2)]);
        assert_eq!(log.before(LogIndex(2)), Prev::Term(Term(1)));
        assert_eq!(log.before(LogIndex(1)), Prev::Term(Term(1)));
        assert_eq!(log.before(LogIndex(0)), Prev::Start);
        assert!(!log.holds(LogIndex(0), None), "what is purged is held by a snapshot alone");
    }

    #[test]
    fn a_log_that_begins_behind_a_snapshot_is_followed() {
        let purge = Op::Purge { upto: LogIndex(9), term: Some(Term(3)) };
        let mut log = image(&[entry(0, 1), purge, Op::Reset { next: LogIndex(10) }, entry(10, 4)]);
        assert_eq!(terms(&log), [(10, 4)]);
        assert_eq!(log.before(LogIndex(10)), Prev::Term(Term(3)));
        assert_eq!(log.last(), Some(LogIndex(10)));
        log.covered = Some(LogIndex(9));
        assert!(log.holds(LogIndex(5), Some(Mark { term: Term(1), hash: 7 })));
    }

    #[test]
    fn what_is_on_its_way_may_undo_what_is_synced() {
        let mut disks = Disks::new(1);
        disks.boot(0, NodeId(1), image(&[entry(0, 1), entry(1, 1), entry(2, 1)]));
        let missing = |disks: &Disks, ops: &[Op]| disks.machine(0).missing_in(&image(ops));
        assert!(missing(&disks, &[entry(0, 1), entry(1, 1)]).is_some());
        let cut = Op::Truncate { from: LogIndex(2) };
        disks.queue(0, 1, vec![cut, entry(2, 2)]);
        assert!(disks.machine(0).has_unsynced());
        assert!(missing(&disks, &[entry(0, 1), entry(1, 1)]).is_none());
        assert!(missing(&disks, &[entry(0, 1), entry(1, 1), entry(2, 2)]).is_none());
        assert!(missing(&disks, &[entry(0, 1)]).is_some());
    }

    #[test]
    fn a_cut_that_was_under_way_may_come_after_its_node_is_dead() {
        let disk = [entry(0, 1), entry(1, 1), entry(2, 1)];
        for (loss, may_come) in [(Loss::Nothing, true), (Loss::Unsynced, false)] {
            let mut disks = Disks::new(1);
            disks.boot(0, NodeId(1), image(&disk));
            disks.queue(0, 1, vec![Op::Truncate { from: LogIndex(1) }]);
            disks.down(Mono::ZERO, 0, Some(image(&disk)), loss);
            let missing = disks.machine(0).missing_in(&image(&disk[..1]));
            assert_eq!(missing.is_none(), may_come, "{loss:?}: {missing:?}");
            assert!(disks.machine(0).missing_in(&image(&[])).is_some());
        }
    }

    #[test]
    fn an_end_that_was_cut_does_not_come_back() {
        let mut disks = Disks::new(1);
        disks.boot(0, NodeId(1), image(&[entry(0, 1), entry(1, 1), entry(2, 1)]));
        let cut = [Op::Truncate { from: LogIndex(1) }, entry(1, 2)];
        disks.queue(0, 1, cut.to_vec());
        cut.iter().for_each(|op| disks.machine_mut(0).written.apply(op));
        let foreign = |disks: &Disks, ops: &[Op]| disks.machine(0).foreign_in(&image(ops));
        let (old, new) = ([entry(0, 1), entry(1, 1), entry(2, 1)], [entry(0, 1), entry(1, 2)]);
        let stale = [entry(0, 1), entry(1, 2), entry(2, 1)];
        assert_eq!(foreign(&disks, &old), None, "nothing of the write may be there yet");
        assert_eq!(foreign(&disks, &new), None);
        for op in disks.take_synced(0, 1).unwrap() {
            disks.machine_mut(0).durable.apply(&op);
        }
        assert_eq!(foreign(&disks, &new), None);
        assert_eq!(foreign(&disks, &stale).map(|(index, _)| index), Some(LogIndex(2)));
    }

    #[test]
    fn a_lost_disk_counts_for_what_it_had_acknowledged() {
        let mut disks = Disks::new(3);
        for host in 0..3 {
            disks.boot(host, NodeId(host as u64), image(&[entry(0, 1)]));
        }
        let all = (0..3).map(NodeId).collect();
        let config = Config { halves: vec![all], ..Config::default() };
        let mark = |term| Some(Mark { term: Term(term), hash: term });
        let zero = disks.machine(0).durable.at(LogIndex(0));
        assert!(disks.is_on_quorum(&config, LogIndex(0), zero));
        assert!(!disks.is_on_quorum(&config, LogIndex(0), mark(2)));
        disks.down(Mono::ZERO, 0, None, Loss::Disk);
        disks.boot(1, NodeId(9), Image::default());
        assert!(disks.is_on_quorum(&config, LogIndex(0), zero));
        assert!(!disks.has_durably(NodeId(9), LogIndex(0), None));
        assert_eq!(disks.host_of(NodeId(1)), None);
    }

    #[test]
    fn ballots_have_an_order() {
        let ballot = |term, to, is_leader| Ballot { term: Term(term), to: NodeId(to), is_leader };
        let follows = |a: Ballot, b: Ballot| b.may_follow(a);
        assert!(follows(ballot(1, 1, false), ballot(1, 2, true)));
        assert!(follows(ballot(1, 1, true), ballot(2, 2, false)));
        assert!(!follows(ballot(1, 1, false), ballot(1, 2, false)));
        assert!(!follows(ballot(1, 1, true), ballot(1, 2, true)));
        assert!(!follows(ballot(1, 1, true), ballot(1, 1, false)));
        assert!(!follows(ballot(2, 1, false), ballot(1, 1, true)));
    }
}
