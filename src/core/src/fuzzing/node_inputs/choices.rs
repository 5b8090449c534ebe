//! Choices that are made by the bytes of an input: [`Choices`], and the values that they select.

use std::sync::Arc;
use std::time::Duration;

use crate::collections::boxed_default::BoxedDefault;
use crate::collections::string_map::StringMap;
use crate::dispatch::output::{Patience, Position, Question};
use crate::history::query::{Order, Select, Sort};
use crate::id::{
    Boot, ClusterId, CommandId, ExecutionId, Incarnation, JobName, LogIndex, NodeId, NodeName,
    Revision, Term,
};
use crate::jobs::execution::{Outcome, RunResult, Target, Trigger};
use crate::jobs::job::{Concurrency, JobSpec};
use crate::node::request::{Consistency, Request, Write};
use crate::state::claim::{Claim, Plan};
use crate::state::command::{Command, Role, Stamped, Timing};
use crate::time::Wall;

/// Schedules that are due often, rarely, once and never, and an invalid one.
const SCHEDULES: [&str; 8] = [
    "@every 1s",
    "* * * * * *",
    "@every 1h",
    "0 0 0 1 1 *",
    "@at 2026-01-01T00:00:30Z",
    "@manually",
    "0 30 2 * * *",
    "nonsense",
];

const ZONES: [&str; 4] = ["", "Europe/Berlin", "America/New_York", "No/Where"];

/// Names of jobs and nodes. There are few, so that they occur again.
const NAMES: [&str; 4] = ["a", "b", "n2", "n9"];

/// The bytes that choose. After the last one, all choices are zero.
pub(super) struct Choices<'a>(pub(super) &'a [u8]);

impl<'a> Choices<'a> {
    pub(super) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    pub(super) fn byte(&mut self) -> u8 {
        let Some((&first, rest)) = self.0.split_first() else { return 0 };
        self.0 = rest;
        first
    }

    /// Returns an index for a list of length `len`; 0 if it is empty.
    pub(super) fn place(&mut self, len: usize) -> usize {
        usize::from(self.byte()).checked_rem(len).unwrap_or(0)
    }

    pub(super) fn one_of<T: Copy>(&mut self, values: &[T]) -> T {
        values[self.place(values.len())]
    }

    pub(super) fn coin(&mut self) -> bool {
        self.byte().is_multiple_of(2)
    }

    /// Returns up to 255 bytes as they are.
    pub(super) fn bytes(&mut self) -> &'a [u8] {
        let len = usize::from(self.byte()).min(self.0.len());
        let (taken, rest) = self.0.split_at(len);
        self.0 = rest;
        taken
    }

    /// Returns a number that is mostly near `near`, and sometimes any number or a limit.
    pub(super) fn number(&mut self, near: u64) -> u64 {
        match self.byte() {
            byte @ 0..=215 => near.saturating_add(u64::from(byte % 8)).saturating_sub(3),
            216..=235 => u64::from(self.byte()),
            236..=249 => (0..8).fold(0, |number, _| number << 8 | u64::from(self.byte())),
            250 => u64::MAX,
            251 => 1 << 62,
            252 => (1 << 62) - 1,
            253 => i64::MAX.unsigned_abs(),
            254.. => 0,
        }
    }

    /// Returns a time that is mostly within two minutes of `near`, and sometimes any time.
    pub(super) fn wall(&mut self, near: Wall) -> Wall {
        match self.byte() {
            byte @ 0..=199 => near + Duration::from_secs(u64::from(byte)) - Duration::from_secs(99),
            200..=229 => near,
            230..=249 => Wall::from_micros(self.number(0).cast_signed()),
            250..=252 => Wall::from_micros(i64::MIN),
            253.. => Wall::from_micros(i64::MAX),
        }
    }

    pub(super) fn maybe_wall(&mut self, near: Wall) -> Option<Wall> {
        self.coin().then(|| self.wall(near))
    }

    /// Returns a duration between zero and more than a lifetime.
    pub(super) fn duration(&mut self) -> Duration {
        match self.byte() {
            byte @ 0..=99 => Duration::from_millis(u64::from(byte) * 10),
            byte @ 100..=199 => Duration::from_secs(u64::from(byte - 99)),
            200..=249 => Duration::from_secs(3_600),
            250..=254 => Duration::from_secs(86_400 * 366),
            255 => Duration::MAX,
        }
    }

    pub(super) fn job_name(&mut self) -> JobName {
        JobName::new(self.one_of(&NAMES)).expect("the name of a job is valid")
    }

    pub(super) fn node_name(&mut self) -> NodeName {
        NodeName::new(self.one_of(&NAMES)).expect("the name of a node is valid")
    }

    pub(super) fn node_id(&mut self, known: &[NodeId]) -> NodeId {
        match self.byte() {
            0..=239 => self.one_of(known),
            240.. => NodeId(self.number(0)),
        }
    }

    pub(super) fn text(&mut self) -> String {
        String::from_utf8_lossy(self.bytes()).into_owned()
    }

    pub(super) fn execution(&mut self, near: u64) -> ExecutionId {
        let claim = LogIndex(self.number(near));
        ExecutionId { claim, slot: u32::from(self.byte() % 3) }
    }

    pub(super) fn result(&mut self) -> RunResult {
        let outcomes = [
            Outcome::Succeeded,
            Outcome::Failed,
            Outcome::Lost,
            Outcome::Claimed,
            Outcome::Running,
            Outcome::Skipped,
            Outcome::Missed,
        ];
        RunResult {
            outcome: self.one_of(&outcomes),
            reason: self.text(),
            exit_code: self.coin().then(|| i32::from(self.byte()) - 128),
            output: self.text(),
            output_truncated: self.coin(),
            results: Default::default(),
        }
    }

    pub(super) fn spec(&mut self, near: Wall) -> Arc<JobSpec> {
        let tags = match self.byte() % 4 {
            0 | 1 => StringMap::default(),
            2 => StringMap::from([("role".to_owned(), "cronclave:1".to_owned())]),
            3.. => StringMap::from([(self.text(), self.text())]),
        };
        let command = ("command".to_owned(), "true".to_owned());
        Arc::new(JobSpec {
            name: self.job_name(),
            displayname: BoxedDefault::default(),
            schedule: self.one_of(&SCHEDULES).to_owned(),
            timezone: self.one_of(&ZONES).into(),
            owner: BoxedDefault::default(),
            owner_email: BoxedDefault::default(),
            disabled: self.byte().is_multiple_of(8),
            tags,
            metadata: StringMap::default(),
            retries: u32::from(self.byte() % 4),
            concurrency: self.one_of(&[Concurrency::Allow, Concurrency::Forbid]),
            executor: self.one_of(&["shell", "shell", "shell", "other"]).to_owned(),
            executor_config: StringMap::from([command]),
            ephemeral: self.byte().is_multiple_of(8),
            starts_at: if self.byte().is_multiple_of(8) { Some(self.wall(near)) } else { None },
            expires_at: if self.byte().is_multiple_of(8) { Some(self.wall(near)) } else { None },
            rules: None,
        })
    }

    pub(super) fn write(&mut self, near: Wall) -> Write {
        match self.byte() % 8 {
            0..=2 => Write::PutJob(self.spec(near)),
            3 => Write::DeleteJob(self.job_name()),
            4 => Write::ToggleJob(self.job_name()),
            5 | 6 => Write::RunJob(self.job_name()),
            7.. => Write::SetTimezone(self.one_of(&ZONES).to_owned()),
        }
    }

    pub(super) fn request(&mut self, near: Wall) -> Request {
        match self.byte() % 20 {
            0..=8 => Request::Write(self.write(near)),
            9 | 10 => Request::Read(Consistency::Linearizable),
            11 | 12 => Request::Read(Consistency::Stale),
            13 => Request::Members,
            14 => Request::Status,
            15 => Request::Leave,
            16 => Request::Remove { member: self.node_name().to_string(), is_forced: self.coin() },
            17 | 18 => self.executions(),
            19.. if self.coin() => self.output(),
            19.. => Request::HandOver { to: self.coin().then(|| self.node_name().to_string()) },
        }
    }

    /// Requests the output of an execution on this node, or on one that does not exist.
    fn output(&mut self) -> Request {
        let name = NodeName::new("n1").expect("n1 is a valid name");
        let node = NodeId::derive(&name, Incarnation(self.number(1)));
        let execution = self.execution(1);
        let from = match self.coin() {
            true => Position::Byte(self.number(0)),
            false => Position::End,
        };
        let patience = self.one_of(&[Patience::AtOnce, Patience::Waits]);
        Request::Output { node, question: Question { execution, from, patience } }
    }

    fn executions(&mut self) -> Request {
        let select = match self.coin() {
            true => Select::One(self.execution(1)),
            false => Select::Part {
                sort: self.one_of(&[Sort::Id, Sort::Due, Sort::Attempt]),
                order: self.one_of(&[Order::Ascending, Order::Descending]),
                skip: self.number(0),
                limit: self.number(1_000),
                output_len_max: self.number(0),
            },
        };
        let consistency = self.one_of(&[Consistency::Linearizable, Consistency::Stale]);
        Request::Executions { job: self.job_name(), select, consistency }
    }

    pub(super) fn command_id(&mut self, known: &[NodeId]) -> CommandId {
        let node = self.node_id(known);
        CommandId { node, boot: Boot(self.number(1)), seq: self.number(2) }
    }

    /// Returns a command as a correct leader could have written it, but with any numbers.
    pub(super) fn stamped(&mut self, near: Wall, index: u64, known: &[NodeId]) -> Stamped {
        let stamp = self.wall(near);
        let id = self.coin().then(|| self.command_id(known));
        Stamped { stamp, id, command: self.command(near, index, known), by: None }
    }

    fn command(&mut self, near: Wall, index: u64, known: &[NodeId]) -> Command {
        match self.byte() % 12 {
            0 => Command::Found { cluster: ClusterId(self.number(7)) },
            1 => Command::Admit {
                name: self.node_name(),
                id: self.node_id(known),
                boot: Boot(self.number(1)),
                role: self.one_of(&[Role::Server, Role::Agent]),
            },
            2 => Command::Settings { timezone: self.one_of(&ZONES).to_owned() },
            3..=5 => {
                let timing = Timing { anchor: self.wall(near), next: self.maybe_wall(near) };
                Command::PutJob { spec: self.spec(near), timing }
            }
            6 => Command::DeleteJob { name: self.job_name() },
            7 => Command::ToggleJob {
                name: self.job_name(),
                revision: Revision(self.number(index)),
                next: self.maybe_wall(near),
            },
            8 | 9 => {
                let count = 1 + self.byte() % 3;
                Command::Claim((0..count).map(|_| self.claim(near, index, known)).collect())
            }
            10 => Command::Started { execution: self.execution(index), at: self.wall(near) },
            11.. => Command::Finished { execution: self.execution(index), result: self.result() },
        }
    }

    fn claim(&mut self, near: Wall, index: u64, known: &[NodeId]) -> Claim {
        let trigger = self.one_of(&[Trigger::Schedule, Trigger::Manual, Trigger::Retry]);
        let due = self.wall(near);
        let plan = match self.byte() % 8 {
            0 | 1 => {
                let count = self.byte() % 4;
                let target = |_| Target { id: self.node_id(known), name: self.node_name() };
                Plan::Run((0..count).map(target).collect())
            }
            2 => Plan::Skip(self.text()),
            3 => Plan::Miss(self.text()),
            byte => {
                let (last, count, reason) = (self.wall(near), self.number(9), self.text());
                match byte {
                    4 | 5 => Plan::Wait { last, count, reason },
                    6 => Plan::SkipAll { last, count, reason },
                    7.. | 0..=3 => Plan::MissAll { last, count, reason },
                }
            }
        };
        Claim {
            job: self.job_name(),
            revision: Revision(self.number(index)),
            trigger,
            due,
            next: self.maybe_wall(near),
            plan,
        }
    }

    pub(super) fn term(&mut self, near: u64) -> Term {
        Term(self.number(near))
    }
}
