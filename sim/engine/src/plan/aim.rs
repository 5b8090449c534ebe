//! A fault that waits for an event instead of a time: [`Aim`].

use std::fmt;
use std::str::FromStr;
use std::time::Duration;

use super::features::{Features, RequestKind};
use super::options_text::number;
use super::text::seconds;
use super::{Cell, Seconds, Step};

/// A fault or a request that strikes at an event.
///
/// Aims wait in line: each counts from the strike before it. One with a time of its own (`within`)
/// waits beside all others instead. An event goes to the first aim that it fits.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Aim {
    /// The kind of event.
    pub trigger: Trigger,
    /// Number of such events that pass first, on all machines together.
    pub skip: u32,
    pub(crate) effect: Effect,
    /// Time until the fault is repaired.
    pub lasts: Duration,
    pub(crate) victim: Victim,
    /// Only the events of jobs with this option count.
    pub(crate) option: Option<JobTrait>,
    /// The time after which it gives up, if it does not wait in line.
    pub(crate) within: Option<Duration>,
}

/// The strike of an [`Aim`] in a run.
#[derive(Clone, Debug, PartialEq)]
#[non_exhaustive]
pub struct Hit {
    /// A step at the time of the strike that repeats it, whatever other aims do.
    pub step: Step,
    /// Whether the fault has met a running node, or the client has found something to ask for.
    pub has_effect: bool,
    /// The cells that it has filled.
    pub cells: Vec<Cell>,
}

/// What an [`Aim`] does at its event.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Effect {
    Fault(Strike),
    /// A client sends a request, written as `ask=cancel`.
    Request(RequestKind),
}

impl fmt::Display for Effect {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Fault(strike) => write!(f, "{strike}"),
            Self::Request(kind) => write!(f, "ask={}", kind.describe().0),
        }
    }
}

impl FromStr for Effect {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        let Some(name) = text.strip_prefix("ask=") else { return text.parse().map(Self::Fault) };
        let kind = RequestKind::ALL.iter().find(|kind| kind.1 == name).ok_or_else(|| {
            let names = Vec::from_iter(RequestKind::ALL.iter().map(|kind| kind.1));
            format!("{name:?} is not one of: {}", names.join(", "))
        })?;
        Ok(Self::Request(kind.0))
    }
}

/// Defines an enum whose variants are words of a plan.
macro_rules! words {
    ($(#[$doc:meta])* $name:ident { $($(#[$about:meta])* $variant:ident = $word:literal,)* }) => {
        $(#[$doc])*
        #[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
        pub enum $name { $($(#[$about])* $variant,)* }

        impl $name {
            /// All variants.
            pub const ALL: [Self; [$($word),*].len()] = [$(Self::$variant),*];
        }

        impl std::fmt::Display for $name {
            fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
                f.write_str(match self { $(Self::$variant => $word,)* })
            }
        }

        impl std::str::FromStr for $name {
            type Err = String;

            fn from_str(text: &str) -> Result<Self, String> {
                match text {
                    $($word => Ok(Self::$variant),)*
                    _ => Err(format!("{text:?} is not one of: {}", [$($word),*].join(", "))),
                }
            }
        }
    };
}
pub(super) use words;

words! {
    /// The events that an [`Aim`] counts.
    #[non_exhaustive]
    Trigger {
        /// An operation on the log, a snapshot or the history is about to complete.
        Disk = "disk",
        /// A packet is about to arrive.
        Packet = "packet",
        /// A server has changed its role, its term, its voters or its learners.
        Change = "change",
        /// A snapshot of another server has become durable.
        Install = "install",
        /// A node has started a process.
        Start = "start",
        /// A process has ended.
        End = "end",
        /// A node has sent an order or a report about an execution.
        Report = "report",
        /// A server has acknowledged a write to its client.
        Ack = "ack",
        /// A process is asked to end, by its node or because its lease has run out.
        Signal = "signal",
        /// A node has passed a grant of the leader on to a process with a lease.
        Renew = "renew",
        /// The log has an execution that waits for a node, a slot or another run.
        Waiting = "waiting",
        /// The log has the node of an execution.
        Ordered = "ordered",
        /// The log has the start of an execution.
        Running = "running",
        /// The log has the cancel of an execution that has yet to end.
        Cancelled = "cancelled",
        /// The log has the end of an execution.
        Closed = "closed",
        /// The log has the loss of an execution.
        Lost = "lost",
        /// The log has a further attempt.
        Retry = "retry",
        /// A job was saved, enabled or disabled.
        CommitSave = "commit-save",
        /// A job was deleted.
        CommitDelete = "commit-delete",
        /// A run was claimed, also one that is skipped or missed.
        CommitClaim = "commit-claim",
        /// A pause, a limit or another rule of the cluster was changed.
        CommitRule = "commit-rule",
        /// An approval, a rerun, a backfill or a mark was committed.
        CommitRun = "commit-run",
        /// A node was drained, resumed or forgotten.
        CommitNode = "commit-node",
        /// A batch or a part of a transaction was committed.
        CommitChange = "commit-change",
        /// A start of a node was admitted.
        CommitAdmit = "commit-admit",
    }
}

words! {
    /// The machine that an [`Aim`] hits, written as `on=leader`.
    #[non_exhaustive]
    Victim {
        /// The machine of the event. For an event in the log, the server that applies it first.
        Event = "event",
        /// The leader.
        Leader = "leader",
        /// The node of the event's execution.
        Run = "run",
    }
}

words! {
    /// An option of the job or the run of an event, written as `with=lease`.
    #[non_exhaustive]
    JobTrait {
        /// The job has a lease.
        Lease = "lease",
        /// The job has steps.
        Steps = "steps",
        /// The run was called by a step, or the execution is such a step.
        Call = "call",
        /// The job has retries.
        Retries = "retries",
        /// The job allows no overlapping runs.
        Concurrency = "concurrency",
        /// A label of the job has a limit.
        Limit = "limit",
        /// The job has parents.
        Parents = "parents",
        /// The run is a rerun, or part of a backfill.
        Rerun = "rerun",
    }
}

words! {
    /// The fault of an [`Aim`].
    #[non_exhaustive]
    Strike {
        /// The power fails, and unsynced data is lost.
        Crash = "crash",
        /// The power fails, and a part of the unsynced data is kept.
        Tear = "tear",
        /// The same on all machines.
        Blackout = "blackout",
        /// The node is killed, and its data is kept.
        Kill = "kill",
        /// The leader is killed, wherever the event is.
        KillLeader = "kill-leader",
        /// Syncs fail.
        FailSync = "fail-sync",
        /// The disk of the log does not respond.
        Stall = "stall",
        /// The disk is full.
        Fill = "fill",
        /// The process is paused.
        Pause = "pause",
        /// The machine is cut off.
        Isolate = "isolate",
        /// The packet is lost, and its link is cut. At other events the machine receives nothing.
        Drop = "drop",
        /// The power fails, and the end of the synced log is damaged. A server keeps its log if
        /// the cluster would not tolerate that.
        Rot = "rot",
        /// The node is killed, and the others are not told that its sessions have ended.
        Vanish = "vanish",
        /// The node is asked to stop.
        Stop = "stop",
        /// The machine is suspended.
        Suspend = "suspend",
        /// The disk is lost. Only one of three or more servers loses it, if no aim cuts a log.
        Wipe = "wipe",
        /// The power fails at one of the next twelve file operations.
        PowerCut = "power-cut",
        /// Syncs take 10 to 300 times as long.
        Slow = "slow",
        /// The power fails, and the next start cannot read the disk.
        FailRead = "fail-read",
        /// The disk is full, and fails syncs instead of writes.
        LateSpace = "late-space",
        /// Syncs fail, and the page cache loses their pages before the next start.
        Evict = "evict",
        /// A page of the history is damaged, perhaps behind the page cache. That happens once in a
        /// run, and only to one of three or more servers.
        Damage = "damage",
        /// An agent cannot start processes.
        FailExec = "fail-exec",
        /// Nothing that the machine sends arrives.
        Mute = "mute",
        /// The sessions of the machine hang.
        Hang = "hang",
        /// The machine gets its messages, such as grants of leases, only at the end of the fault.
        /// Its own messages arrive.
        Delay = "delay",
        /// The packets of the machine are late by the duration of the fault.
        Lag = "lag",
        /// The sessions of the machine end.
        Break = "break",
        /// The machine gets a new address, and its name follows with the repair.
        Move = "move",
        /// The wall clock jumps forward or back, by half a second to an hour.
        Jump = "jump",
        /// The clocks are fast or slow by a tenth.
        Drift = "drift",
        /// The leader hands over its leadership, wherever the event is.
        Lead = "lead",
        /// The node leaves the cluster, unless it is the first server or the first agent.
        Leave = "leave",
        /// The server is removed by force, unless it is the first.
        Remove = "remove",
        /// The certificate of an agent is revoked.
        Expel = "expel",
    }
}

impl Trigger {
    /// The events that cannot be taken back, because the world outside a node has seen them.
    pub const EFFECTS: [Self; 4] = [Self::Start, Self::End, Self::Report, Self::Ack];

    /// The events at which the plan of a seed aims. Only chains have the others.
    pub(super) const BASIC: [Self; 8] = {
        use Trigger::*;
        [Disk, Packet, Change, Install, Start, End, Report, Ack]
    };

    /// Returns whether it is a committed entry, or its effect on an execution.
    pub(crate) fn is_in_log(self) -> bool {
        !Self::BASIC.contains(&self) && !matches!(self, Self::Signal | Self::Renew)
    }

    /// Returns whether it belongs to an execution.
    pub(super) fn has_execution(self) -> bool {
        use Trigger::*;
        matches!(self, Start | End | Signal | Renew)
            || matches!(self, Waiting | Ordered | Running | Cancelled | Closed | Lost | Retry)
    }

    /// Returns whether it belongs to a job.
    pub(super) fn has_job(self) -> bool {
        self.has_execution()
            || matches!(self, Self::CommitSave | Self::CommitDelete | Self::CommitClaim)
    }
}

impl Strike {
    /// The faults of the sweep and of the plan of a seed. They can hit any machine at any time.
    pub const BASIC: [Self; 12] = {
        use Strike::*;
        [Crash, Tear, Blackout, Kill, KillLeader, FailSync, Stall, Fill, Pause, Isolate, Drop, Rot]
    };

    /// Returns the basic faults that are allowed. Beside a lost disk, no log may be cut: its server
    /// could rightly wait for ever.
    pub fn allowed(loses_disk: bool) -> Vec<Self> {
        Self::BASIC.into_iter().filter(|it| !(loses_disk && it.cuts_log())).collect()
    }

    /// Returns whether a server can lose the end of its log by it.
    pub(crate) fn cuts_log(self) -> bool {
        matches!(self, Self::Tear | Self::Blackout | Self::FailSync | Self::Rot | Self::PowerCut)
            || matches!(self, Self::LateSpace | Self::Evict)
    }

    /// Returns whether it takes a node out of the cluster.
    pub(crate) fn removes_member(self) -> bool {
        matches!(self, Self::Leave | Self::Remove)
    }
}

impl Aim {
    /// Creates an aim that waits in line, and hits the machine of its event.
    pub fn new(trigger: Trigger, skip: u32, strike: Strike, lasts: Duration) -> Self {
        let (effect, victim) = (Effect::Fault(strike), Victim::Event);
        Self { trigger, skip, effect, lasts, victim, option: None, within: None }
    }

    /// Returns the name of its request if clients with these features never send one.
    pub(super) fn missing_feature(&self, features: &Features) -> Option<&'static str> {
        let Effect::Request(kind) = self.effect else { return None };
        Some(kind.describe().0).filter(|name| features.get(name) == 0)
    }

    /// Returns whether it makes a clock wrong.
    pub(crate) fn sets_clock(&self) -> bool {
        matches!(self.effect, Effect::Fault(Strike::Jump | Strike::Drift))
    }

    /// Returns whether it damages a file that its node has to find and repair.
    pub(crate) fn damages_a_file(&self) -> bool {
        self.effect == Effect::Fault(Strike::Damage)
    }

    /// Reads the words after `aim` in a plan.
    pub(super) fn read(
        [trigger, skip, effect, lasts]: [&str; 4],
        more: &[&str],
    ) -> Result<Self, String> {
        let basic = Self::new(trigger.parse()?, number(skip)?, Strike::Crash, seconds(lasts)?);
        let mut aim = Self { effect: effect.parse()?, ..basic };
        for word in more {
            match word.split_once('=') {
                Some(("on", victim)) => aim.victim = victim.parse()?,
                Some(("with", option)) => aim.option = Some(option.parse()?),
                Some(("within", time)) => aim.within = Some(seconds(time)?),
                _ => return Err(format!("{word:?}: on=VICTIM, with=OPTION or within=SECONDS")),
            }
        }
        if aim.victim == Victim::Run && !aim.trigger.has_execution() {
            return Err(format!("on=run: the event {trigger} has no execution"));
        }
        if aim.option.is_some() && !aim.trigger.has_job() {
            return Err(format!("with=: the event {trigger} has no job"));
        }
        Ok(aim)
    }
}

impl fmt::Display for Aim {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} {} {} {}", self.trigger, self.skip, self.effect, Seconds(self.lasts))?;
        if self.victim != Victim::Event {
            write!(f, " on={}", self.victim)?;
        }
        self.option.map_or(Ok(()), |option| write!(f, " with={option}"))?;
        self.within.map_or(Ok(()), |time| write!(f, " within={}", Seconds(time)))
    }
}

#[cfg(test)]
mod tests {
    use crate::plan::Action;

    #[test]
    fn aims_are_read_back_and_wrong_words_are_named() {
        for text in [
            "aim disk 17 tear 0.050",
            "aim ordered 1 suspend 6.000 on=run with=lease within=4.000",
            "aim end 0 ask=cancel 0.000 on=leader",
        ] {
            assert_eq!(text.parse::<Action>().unwrap().to_string(), text);
        }
        for (text, named) in [
            ("aim end 0 ask=stop 0", "cancel"),
            ("aim end 0 kill 1 at=leader", "on=VICTIM"),
            ("aim disk 0 kill 1 on=run", "no execution"),
            ("aim packet 0 kill 1 with=lease", "no job"),
        ] {
            assert!(text.parse::<Action>().unwrap_err().contains(named), "{text}");
        }
    }
}
