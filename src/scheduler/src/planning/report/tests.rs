//! Tests of reports, about histories that the real leader, state and store have produced.

mod random;
mod reruns;
mod verdicts;

use std::sync::Arc;
use std::time::Duration;

use cronclave_history::memory_backend::MemoryBackend;
use cronclave_history::store::Store;
use serde_json::{Value, json};

use super::result::{JobReport, Report, Verdict};
use super::{Options, ReportError, Reporter};
use crate::dispatch::leader::{Leader, NodeView, Patience};
use crate::dispatch::timing::first_after;
use crate::history::audit_entry::Author;
use crate::history::query::{Page, Query, Select};
use crate::history::retention::Limits;
use crate::id::{ExecutionId, JobName, LogIndex, NodeName, Term};
use crate::model::access::{Rank, Role};
use crate::model::definitions::Edit;
use crate::model::execution::{Execution, Outcome, RunResult};
use crate::model::job::JobSpec;
use crate::model::json::parse_job;
use crate::model::pause_scope::Scope;
use crate::schedule::Zone;
use crate::state::State;
use crate::state::command::{ClusterRule, Command, Stamped, Timing};
use crate::state::command_result::Applied;
use crate::state::level::Level;
use crate::test_driver::{connected_node, take_commands};
use crate::time::{Mono, Now, Wall};

/// 2026-10-24T00:00:00Z, the day before the clocks in Europe go back.
const START: i64 = 1_792_800_000;

/// Returns the time this many minutes after [`START`].
fn minute(minutes: i64) -> Wall {
    Wall::from_secs(START + minutes * 60)
}

fn name(text: &str) -> JobName {
    JobName::new(text).unwrap()
}

/// A leader with its state, its history and two nodes. The test plays the nodes.
struct World {
    leader: Leader,
    state: State,
    store: Store,
    nodes: Vec<NodeView>,
    wall: Wall,
    /// How far the cluster's clock was set back. The monotonic one goes on.
    set_back: Duration,
    index: u64,
    /// The client of all commands; without one the audit log gets no entries.
    by: Option<Arc<Author>>,
}

impl World {
    fn new(limits: Limits) -> Self {
        let tags = || [("role".to_owned(), "any".to_owned())].into();
        let node = |id| connected_node(id, NodeName::new(format!("n{id}")).unwrap(), tags());
        let start = Now { mono: Mono::ZERO, wall: minute(0) };
        let mut world = Self {
            leader: Leader::new(Term(1), start, Mono::ZERO, Patience::default(), 7),
            state: State::default(),
            store: Store::open(MemoryBackend::new(), limits).unwrap(),
            nodes: vec![node(1), node(2)],
            wall: minute(0),
            set_back: Duration::ZERO,
            index: 0,
            by: Some(Arc::new(Author::trusted("test".to_owned(), String::new()))),
        };
        world.apply(Command::Raise { level: Level::KNOWN, by: String::new() });
        world
    }

    fn now(&self) -> Now {
        let passed = self.wall.saturating_since(minute(0)) + self.set_back;
        Now { mono: Mono::from_micros(60_000_000) + passed, wall: self.wall }
    }

    fn apply(&mut self, command: Command) -> Applied {
        self.index += 1;
        let entry = Stamped { stamp: self.wall, id: None, command, by: self.by.clone() };
        let index = LogIndex(self.index);
        let (applied, changes) = self.state.apply(index, &entry);
        crate::state::tests::check_sometimes(&self.state);
        assert!(!matches!(applied, Applied::Rejected(_)), "{}: {applied:?}", entry.command);
        if let Applied::ClockSet { from, to } = applied {
            self.set_back += from.saturating_since(to);
        }
        let changes: Vec<_> = changes.into_iter().map(|change| (index, change)).collect();
        self.store.apply(index, &changes).unwrap();
        applied
    }

    /// Saves a job that runs on one node, unless `fields` has other tags.
    fn put(&mut self, job: &str, fields: &Value) {
        let mut all = json!({ "name": job, "tags": { "role": "any:1" }, "executor": "shell",
                              "executor_config": { "command": "true" } });
        all.as_object_mut().unwrap().extend(fields.as_object().unwrap().clone());
        let spec = Arc::new(parse_job(all.to_string().as_bytes(), &|_| Ok(())).unwrap());
        if let Some(old) = self.state.job(&spec.name) {
            let claims = self.leader.claim_before_change(self.now(), &self.state, old, &self.nodes);
            self.apply(Command::Claim(claims.unwrap()));
        }
        let anchor = self.state.anchor_for(&spec, self.wall);
        let next = first_after(&self.state, &spec, self.wall, anchor).unwrap();
        self.apply(Command::PutJob { spec, timing: Timing { anchor, next } });
    }

    fn rename(&mut self, from: &str, to: &str) {
        let old = Arc::clone(&self.state.job(&name(from)).unwrap().spec);
        let new = Arc::new(JobSpec { name: name(to), ..JobSpec::clone(&old) });
        let timing = Timing { anchor: self.wall, next: None };
        self.apply(Command::Batch(vec![(Edit::new(old.into(), new.into()), timing)]));
    }

    fn set_paused(&mut self, job: &str, is_paused: bool) {
        let scope = Scope::Job(name(job));
        self.apply(Command::Rule(match is_paused {
            true => ClusterRule::Pause { scope, reason: "repair".to_owned(), allows_edits: true },
            false => ClusterRule::Resume { scope },
        }));
    }

    fn set_calendar(&mut self, days: &[&str]) {
        let days = days.iter().map(|day| day.parse().unwrap()).collect();
        let days = Some(Arc::new(crate::model::calendars::Calendar { days }));
        self.apply(Command::Rule(ClusterRule::Calendar { name: "off".to_owned(), days }));
    }

    fn run_by_hand(&mut self, job: &str) {
        let job = self.state.job(&name(job)).unwrap();
        let claim = self.leader.claim_manual(self.wall, job, &self.nodes).unwrap();
        self.apply(Command::Claim(vec![claim]));
    }

    fn finish(&mut self, execution: ExecutionId, outcome: Outcome) {
        let reason = if outcome == Outcome::Succeeded { "" } else { "bad" }.to_owned();
        let (exit_code, output, output_truncated) = (None, String::new(), false);
        let results = Default::default();
        let result = RunResult { outcome, reason, exit_code, output, output_truncated, results };
        self.apply(Command::Finished { execution, result });
    }

    /// Lets the leader and the nodes work until nothing is left to do at this time. `fate` returns
    /// the result of an execution, or `None` if it goes on.
    fn work(&mut self, fate: &mut dyn FnMut(&Execution) -> Option<Outcome>) {
        for _ in 0..1_000 {
            let before = self.index;
            let mut step = self.leader.step(self.now(), &self.state, &self.nodes);
            for command in take_commands(&mut self.leader, &mut step) {
                self.apply(command);
            }
            for execution in self.state.assigned().cloned().collect::<Vec<_>>() {
                if execution.outcome == Outcome::Claimed {
                    self.apply(Command::Started { execution: execution.id, at: self.wall });
                }
                if let Some(outcome) = fate(&execution) {
                    self.finish(execution.id, outcome);
                }
            }
            if self.index == before {
                return;
            }
        }
        panic!("the work does not end");
    }

    /// Works at each of these minutes; all executions succeed.
    fn succeed_at(&mut self, minutes: impl IntoIterator<Item = i64>) {
        for at in minutes {
            self.wall = minute(at);
            self.work(&mut |_| Some(Outcome::Succeeded));
        }
    }

    /// Returns the options for all details from one minute to another.
    fn options(from: i64, to: i64) -> Options {
        let options = Options::new(minute(from), minute(to), Zone::UTC, Role::whole(Rank::Viewer));
        Options { details: Some(Verdict::ALL.to_vec()), ..options }
    }

    fn page(&self, job: JobName, select: Select) -> Page {
        self.store.page(&Query { job, open: Vec::new(), select }).unwrap()
    }

    fn report_on(&self, state: &State, options: Options) -> Result<Report, ReportError> {
        let mut reporter = Reporter::new(state, options, self.wall)?;
        while let Some((job, select)) = reporter.next_query() {
            reporter.read(self.page(job, select))?;
        }
        Ok(reporter.finish())
    }

    fn report(&self, from: i64, to: i64) -> Report {
        self.report_on(&self.state, Self::options(from, to)).unwrap()
    }
}

/// Returns the lines of a job as `HH:MM verdict: reason`.
fn lines(job: &JobReport) -> Vec<String> {
    let lines = job.times.iter().flatten();
    let text =
        lines.map(|it| format!("{} {}: {}", &it.due[11..16], it.verdict.as_str(), it.reason));
    text.map(|text| text.trim_end_matches(": ").to_owned()).collect()
}

/// Returns the verdicts that a job has, as `verdict count`.
fn counts(job: &JobReport) -> String {
    let found = job.counts.iter().filter(|(_, count)| **count > 0);
    found.map(|(it, count)| format!("{} {count}", it.as_str())).collect::<Vec<_>>().join(", ")
}
