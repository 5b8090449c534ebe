//! The steps of a plan: [`Action`].

use std::fmt;
use std::time::Duration;

use super::aim::words;
use super::{Aim, Expect, Range};

/// A machine, by its number or by its position relative to the leader at the last [`Action::Mark`].
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Target {
    /// The machine with this number, from 0; `n1` is 0.
    Host(usize),
    /// The server at this distance after the marked leader, cyclically; `@0` is the leader.
    After(usize),
}

words! {
    /// What a power failure leaves of the data that was not synced.
    Keep {
        /// Nothing.
        None = "keep=none",
        /// Everything.
        All = "keep=all",
        /// Of each sector nothing, all, or its beginning, at random.
        Torn = "keep=torn",
        /// The first half of each unsynced sector. It tears a record that is being written.
        Half = "keep=half",
    }
}

words! {
    /// A direction, seen from a machine.
    Way {
        /// Messages to the machine are lost.
        In = "in",
        /// Messages from the machine are lost.
        Out = "out",
        /// Messages in both directions are lost.
        Both = "both",
    }
}

/// A fault of a disk.
#[derive(Clone, Copy, Debug, PartialEq)]
pub enum Disk {
    /// The disk is full.
    Full,
    /// Syncs take this many times as long.
    Slow(u32),
    /// The disk does not respond.
    Hang,
    /// The next sync fails, and the server stops. Some of the data that was not synced can still be
    /// read, but is lost at the next power failure.
    FailSync,
    /// The next start of the server cannot read the disk.
    FailRead,
    /// The programs of jobs cannot be read, so none starts. The node's own data is not affected.
    FailExec,
    /// The disk has only this many free kilobytes left.
    Free(u32),
    /// The volume of one part has only this many free kilobytes left. Other volumes do not count.
    FreeIn(Part, u32),
    /// Reads, writes and syncs of one part block.
    HangIn(Part),
    /// The power fails after this many more file operations, also in the middle of a start.
    PowerCut(u32),
    /// Writes take their space only when they are synced. If the disk is full, that sync fails.
    LateSpace,
    /// The page cache loses its clean pages: what a failed sync has dropped, and the good copies of
    /// damaged pages.
    Evict,
    /// No fault: the disk works normally.
    Well,
}

words! {
    /// Where a log gets corrupted.
    Place {
        /// In the last complete frame.
        End = "end",
        /// In the middle of the sealed part.
        Middle = "middle",
    }
}

words! {
    /// Files that a machine loses.
    #[non_exhaustive]
    Files {
        /// All segments of the log.
        Log = "log",
        /// One segment.
        Segment = "segment",
        /// The end of one segment.
        SegmentEnd = "segment-end",
        /// All that was written to the log since the last [`Action::Image`].
        NewerLog = "newer-log",
        /// The snapshot.
        Snapshot = "snapshot",
        /// The superblock.
        Superblock = "superblock",
        /// `node.json`.
        NodeFile = "node-file",
        /// The execution history.
        History = "history",
    }
}

/// A fault of a clock.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Clock {
    /// The wall clock jumps by this many milliseconds.
    Jump(i64),
    /// Both clocks run fast by this many parts in a million.
    Drift(i32),
    /// None: they are right to within milliseconds.
    Well,
}

/// A setting of one server that differs from the options of the plan.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Setting {
    /// Factor for the timeouts of Raft, 1 to 10.
    RaftMultiplier(u8),
    /// A snapshot is taken after this many kilobytes of log; 0 is the product's default.
    SnapshotKb(u32),
    /// The newest level that its version supports.
    Level(u32),
    /// Whether it keeps the cluster at its level.
    UpgradeHold(bool),
    /// The number of its slots; 0 for no limit.
    MaxRuns(u32),
    /// The most records of a job in its execution history.
    HistoryRows(u32),
    /// The most bytes of that history.
    HistoryBytes(u32),
    /// The greatest age of a record, in seconds.
    HistoryAge(u32),
}

words! {
    /// What a server is doing when it crashes.
    During {
        /// Writing to its log.
        Write = "write",
        /// Leading a joint configuration.
        Joint = "joint",
        /// Removing the end of its log, because the leader has other entries.
        Truncate = "truncate",
        /// Sending a snapshot.
        Send = "send",
        /// Receiving a snapshot.
        Receive = "receive",
        /// Beginning to lead. The other nodes learn at once that its sessions have ended.
        Lead = "lead",
    }
}

/// The only time zone whose rules [`Rollout::ZoneRules`] changes.
pub(crate) const CHANGING_ZONE: &str = "America/Vancouver";

/// A change of a folder of jobs and settings, which is saved as a whole.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Rollout {
    /// Creates this many jobs, and a calendar in which today is a holiday for some of them.
    Jobs(u32),
    /// Moves the default time zone by an hour.
    Zone,
    /// Deletes the calendar, and removes it from the jobs.
    NoCalendar,
    /// Sets a limit for every other job.
    Limit(u32),
    /// Pauses each job by its name.
    Pause,
    /// Ends the pauses of all jobs.
    Resume,
    /// This many batches of random changes, about one a second. Some are invalid or in conflict.
    Random(u32),
    /// This many updates of the time zone rules, seconds apart, and jobs in the zone that changes.
    ZoneRules(u32),
    /// This many changes by clients of all roles, about two a second: transactions of many parts,
    /// restores, undos, renames, changes of the key, and changes of these roles.
    Transactions(u32),
    /// This many rounds of changes by several owners, who prune and take over.
    Owners(u32),
}

impl Rollout {
    /// Reads the words after `apply` in a plan.
    pub(super) fn read(words: &[&str]) -> Option<Self> {
        Some(match words {
            ["jobs", count] => Self::Jobs(count.parse().ok()?),
            ["zone"] => Self::Zone,
            ["no-calendar"] => Self::NoCalendar,
            ["pause"] => Self::Pause,
            ["resume"] => Self::Resume,
            ["limit", max] => Self::Limit(max.parse().ok()?),
            ["zone-rules", count] => Self::ZoneRules(count.parse().ok()?),
            ["transactions", count] => Self::Transactions(count.parse().ok()?),
            ["owners", count] => Self::Owners(count.parse().ok()?),
            ["random", count] => Self::Random(count.parse().ok()?),
            _ => return None,
        })
    }
}

impl fmt::Display for Rollout {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Jobs(count) => write!(f, "jobs {count}"),
            Self::Zone => f.write_str("zone"),
            Self::NoCalendar => f.write_str("no-calendar"),
            Self::Pause => f.write_str("pause"),
            Self::Resume => f.write_str("resume"),
            Self::Limit(max) => write!(f, "limit {max}"),
            Self::Transactions(count) => write!(f, "transactions {count}"),
            Self::Owners(count) => write!(f, "owners {count}"),
            Self::Random(count) => write!(f, "random {count}"),
            Self::ZoneRules(count) => write!(f, "zone-rules {count}"),
        }
    }
}

/// One step of a plan.
#[derive(Clone, Debug, PartialEq)]
pub enum Action {
    /// Marks the leader, for [`Target::After`], and the moment, for [`Expect`]. The run fails if
    /// there is no leader and an expectation is about it.
    Mark,
    /// The power of a machine fails: its node and all its processes end.
    Crash(Target, Keep),
    /// From now on, until something is healed: the power of the first server that is doing this
    /// fails. For [`During::Write`] and [`During::Joint`] it has to be the leader.
    Ambush(During, Keep),
    /// From now on, until something is healed: a fault or a request waits for an event.
    Aim(Aim),
    /// Ends each [`Action::Ambush`] and [`Action::Aim`] that has not struck yet.
    NoAmbush,
    /// Kills the node. Its processes continue, and the operating system still writes its data.
    Kill(Target),
    /// The same, and the other nodes learn at once that its sessions have ended. After a
    /// [`Action::Kill`] these packets are lost.
    KillAndReset(Target),
    /// Starts a node on the second machine, a spare, with a copy of the first one's disk. The copy
    /// is deleted when the spare is healed.
    Copy(Target, Target),
    /// Revokes the certificate of an agent. It gets a new one when it is healed.
    Expel(Target),
    /// An administrator makes this many changes of tokens, roles and the notification rule, about
    /// two a second.
    Admin(u32),
    /// Plans and saves a change of many jobs and settings.
    Apply(Rollout),
    /// Asks the node to stop. It hands over leadership first.
    Stop(Target),
    /// Starts a node that is down.
    Restart(Target),
    /// Changes the configuration for the next start.
    Config(Target, Setting),
    /// The disk is lost. A running node goes down.
    Wipe(Target),
    /// Takes an image of the disk, for [`Action::SetBack`].
    Image(Target),
    /// The power fails, and the disk is set back to the image. An image that no server could
    /// recognize as older, although it loses a committed entry, is wiped instead.
    SetBack(Target),
    /// The power fails, and the disk is replaced by an empty one.
    Detach(Target),
    /// The power fails, and the original disk is put back.
    Attach(Target),
    /// A bit of the log is flipped. A running node does not notice.
    Rot(Target, Place),
    /// Damages a file, also of a node that runs. The node has to repair that by itself.
    Damage(Target, Part, Flaw),
    /// The power fails, and files are lost.
    Lose(Target, Files),
    /// Kills as many healthy servers as the status has said for a while that the cluster can lose.
    LoseSpare,
    /// The machine gets a new IP address. Its name keeps the old one.
    Move(Target),
    /// The name of the machine gets its present address.
    Publish(Target),
    /// Sets a fault of the disk.
    Disk(Target, Disk),
    /// Cuts the link from the first to the second.
    Cut(Target, Target),
    /// Ends all faults of the link from the first to the second.
    Mend(Target, Target),
    /// Only machines of the same block can reach each other. Agents and spares that are not named
    /// belong to the first block.
    Partition(Vec<Vec<Target>>),
    /// Cuts a machine off.
    Isolate(Target, Way),
    /// Repairs all links of a machine, whatever other faults it has.
    Rejoin(Target),
    /// Packets from the first to the second take this much longer.
    Lag(Target, Target, Duration),
    /// Until it is healed, the machine sends at most this many bytes per second over all its
    /// sessions, and receives at most as many.
    Narrow(Target, u32),
    /// The link from the first to the second carries at most this many bytes per second.
    NarrowLink(Target, Target, u32),
    /// Sessions from the first to the second hang: what is sent does not arrive.
    Hang(Target, Target),
    /// Ends all sessions between the two.
    Break(Target, Target),
    /// From now on, this many of a million packets are lost.
    Loss(u32),
    /// From now on, clients pause this long between two requests.
    Rest(Range),
    /// From now on, each process leaves this many bytes of output, and at least one line.
    Output(u32),
    /// From now on, the job that every run has is due at this interval in seconds. Before, it is
    /// due each second.
    Tick(u32),
    /// Sends this many writes at once to this machine, of jobs that are never due.
    Burst(Target, u32),
    /// Sends one request to this server, such as `run backup`.
    Ask(Target, String),
    /// Stops the process, while its clocks and its disk go on.
    Pause(Target),
    /// Suspends the machine, like a virtual machine: its process and its clocks stop, and nothing
    /// reaches it.
    Suspend(Target),
    /// Ends [`Action::Pause`] and [`Action::Suspend`]. The wall clock is right after that.
    Resume(Target),
    /// Sets a fault of the clocks.
    Clock(Target, Clock),
    /// The node leaves the cluster, and stops after that.
    Leave(Target),
    /// Asks the first other running server to remove this one from the voters.
    Remove(Target),
    /// The same, even if it is alive.
    ForceRemove(Target),
    /// Asks the first running server to hand over leadership to this one.
    Lead(Target),
    /// The same, and the leader chooses its successor.
    LeadAny,
    /// Ends all faults among these machines: links, disks and clocks work, and nodes that are down
    /// start.
    Heal(Vec<Target>),
    /// The same for all machines.
    HealAll,
    /// Checks an expectation.
    Expect(Expect),
}

impl Action {
    /// Returns whether it changes machines or links, for better or worse.
    pub fn befalls_machines(&self) -> bool {
        let is_ask = matches!(
            self,
            Self::Aim(_)
                | Self::Mark
                | Self::NoAmbush
                | Self::Image(_)
                | Self::Config(..)
                | Self::Expect(_)
        );
        let is_load = matches!(
            self,
            Self::Rest(_)
                | Self::Output(_)
                | Self::Tick(_)
                | Self::Burst(..)
                | Self::Ask(..)
                | Self::Admin(_)
                | Self::Apply(_)
        );
        !is_ask && !is_load
    }

    /// Returns whether it breaks something.
    pub fn is_fault(&self) -> bool {
        match self {
            Self::Mark
            | Self::NoAmbush
            | Self::Rest(_)
            | Self::Output(_)
            | Self::Tick(_)
            | Self::Burst(..)
            | Self::Ask(..)
            | Self::Admin(_)
            | Self::Apply(_)
            | Self::Restart(_)
            | Self::Config(..)
            | Self::Mend(..)
            | Self::Rejoin(_)
            | Self::Resume(_)
            | Self::Heal(_)
            | Self::HealAll
            | Self::Expect(_)
            | Self::Image(_)
            | Self::Attach(_)
            | Self::Publish(_)
            | Self::Disk(_, Disk::Well)
            | Self::Clock(_, Clock::Well) => false,
            Self::Crash(..)
            | Self::Ambush(..)
            | Self::Kill(_)
            | Self::KillAndReset(_)
            | Self::Copy(..)
            | Self::Expel(_)
            | Self::Stop(_)
            | Self::Wipe(_)
            | Self::SetBack(_)
            | Self::Detach(_)
            | Self::Rot(..)
            | Self::Damage(..)
            | Self::Lose(..)
            | Self::LoseSpare
            | Self::Move(_)
            | Self::Disk(..)
            | Self::Cut(..)
            | Self::Partition(_)
            | Self::Isolate(..)
            | Self::Lag(..)
            | Self::Narrow(..)
            | Self::NarrowLink(..)
            | Self::Hang(..)
            | Self::Break(..)
            | Self::Loss(_)
            | Self::Pause(_)
            | Self::Suspend(_)
            | Self::Clock(..)
            | Self::Leave(_)
            | Self::Remove(_)
            | Self::ForceRemove(_)
            | Self::Aim(_)
            | Self::LeadAny
            | Self::Lead(_) => true,
        }
    }
}

words! {
    /// A part of a data directory.
    #[non_exhaustive]
    Part {
        /// The segments of the log.
        Log = "log",
        /// The snapshot.
        Snapshot = "snapshot",
        /// The files of the execution history.
        History = "history",
        /// The superblock.
        Superblock = "superblock",
        /// `node.json`.
        NodeFile = "node-file",
    }
}

impl Part {
    /// Returns whether a server keeps its vote whatever happens to this part.
    pub(crate) fn is_derived(self) -> bool {
        matches!(self, Self::Snapshot | Self::History)
    }
}

words! {
    /// A kind of damage to a file.
    #[non_exhaustive]
    Flaw {
        /// One bit is flipped.
        Bit = "bit",
        /// A sector has only zeros.
        Zeros = "zeros",
        /// A sector cannot be read.
        BadSector = "bad-sector",
        /// The file has lost its end.
        Cut = "cut",
        /// The file is deleted.
        Missing = "missing",
        /// A sector cannot be read, and fails a write to a part of its page.
        PendingSector = "pending-sector",
        /// The same, and it stays bad when its page is written.
        DeadSector = "dead-sector",
        /// One bit is flipped on the disk, while the page cache has the good page.
        HiddenBit = "hidden-bit",
        /// A sector is pending, while the page cache has the good page.
        HiddenSector = "hidden-sector",
    }
}
