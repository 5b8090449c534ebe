//! A run that advances piece by piece, and accepts new steps: [`LiveRun`].
//!
//! **Invariants**
//! - It is the run that [`crate::run::run`] makes of its final plan on the heap, however it was cut
//!   into pieces and whenever steps were added. So a link only has to contain the plan.

mod frame;
mod outages;
mod score;
#[cfg(test)]
mod tests;

use std::collections::BTreeSet;
use std::time::Duration;

use cronclave_core::time::Mono;
use serde::Deserialize;

pub use self::frame::{Frame, Verdict};
use self::frame::{LogLine, Message};
use self::outages::Outages;
use self::score::Mark;
use crate::clock::MONO_BEGIN;
use crate::cluster::{Detail, Event, Sim};
use crate::heap::Heap;
use crate::plan::{Plan, Step, Target};
use crate::run::{Look, finish, in_names};
use crate::story::log::Log;
use crate::story::sentences::sentence;
use crate::story::{Moment, What};
use crate::words;

/// The most events of one piece, so that the page gets an answer soon.
const EVENTS_MAX: usize = 2_000;

/// How a run advances.
#[derive(Clone, Copy, Debug, Deserialize, PartialEq, Eq)]
#[serde(rename_all = "lowercase")]
pub enum Pace {
    /// Up to the given time.
    Play,
    /// The same, but messages are not reported.
    Skip,
    /// Only up to the next line of the log.
    Step,
}

/// A run in progress.
pub struct LiveRun {
    plan: Plan,
    sim: Sim,
    /// All future events except the steps of the plan.
    heap: Heap,
    /// The time that was reached, which may be after the last event.
    now: u64,
    hosts: Vec<String>,
    log: Log,
    leader: Option<(usize, u64)>,
    outages: Outages,
    /// The marks of runs that the frames so far add up to.
    marks: BTreeSet<Mark>,
    #[cfg(feature = "planted-faults")]
    _planted: cronclave_core::planted::Planted,
}

impl LiveRun {
    /// Starts the run of a plan. If it is `traced`, its hash covers all outputs and states.
    pub fn new(plan: Plan, traced: bool) -> Self {
        #[cfg(feature = "planted-faults")]
        let planted = crate::planted::plant(&plan);
        let mut sim = Sim::new(&plan, Look { detail: Detail::Short, traced, ..Look::default() });
        sim.unschedule_steps();
        sim.keep_launches();
        let hosts: Vec<String> =
            (0..plan.options.machines()).map(|host| Target::Host(host).to_string()).collect();
        Self {
            plan,
            sim,
            heap: Heap::default(),
            now: 0,
            log: Log::new(&hosts),
            hosts,
            leader: None,
            outages: Outages::default(),
            marks: BTreeSet::new(),
            #[cfg(feature = "planted-faults")]
            _planted: planted,
        }
    }

    /// Returns the plan, with the steps that were added.
    pub fn plan(&self) -> &Plan {
        &self.plan
    }

    /// Returns whether the end has come, or there is a violation.
    pub fn is_finished(&self) -> bool {
        self.sim.is_finished()
    }

    /// Adds all actions to the plan, or none. Returns their time, the next full millisecond.
    pub fn add(&mut self, actions: &[String]) -> Result<u64, String> {
        let micros = (self.now / 1_000 + 1) * 1_000;
        let (at, mut plan) = (Duration::from_micros(micros), self.plan.clone());
        if at > plan.end {
            return Err("the plan has ended: go back in time, or start it again".to_owned());
        }
        for action in actions {
            let place = plan.steps.partition_point(|step| step.at <= at);
            plan.steps.insert(place, Step { at, action: action.parse()? });
        }
        // Parsing the text also checks the plan.
        self.plan = plan.to_string().parse::<Plan>().map_err(|error| error.reason)?;
        self.sim.replace_plan(&self.plan);
        Ok(micros)
    }

    /// Continues towards the time `until`. The frame says how far it came.
    pub fn advance(&mut self, until: u64, pace: Pace) -> Frame {
        self.sim.set_detail(if pace == Pace::Skip { Detail::Short } else { Detail::Full });
        let mut frame = Frame::default();
        for _ in 0..EVENTS_MAX {
            let has_handled = self.handle_next(MONO_BEGIN + Duration::from_micros(until));
            let reached = if has_handled { self.sim.since_begin().as_micros() } else { until };
            self.now = self.now.max(reached);
            self.record(&mut frame);
            let has_stepped = pace == Pace::Step && !frame.events.is_empty();
            if !has_handled || has_stepped || self.is_finished() {
                break;
            }
        }
        let (score, marks) = score::count(&self.sim, self.now);
        frame.marks_added = marks.difference(&self.marks).copied().collect();
        frame.marks_removed = self.marks.difference(&marks).copied().collect();
        self.marks = marks;
        let (machines, outages) = (self.sim.machine_views(), self.outages.clone());
        Frame { now: self.now, machines, score, outages, ..frame }
    }

    /// Handles the next event, unless it is after `until`. A step precedes other events of the same
    /// time, as it does if it is on the heap from the beginning.
    fn handle_next(&mut self, until: Mono) -> bool {
        let event = self.heap.pending(&mut self.sim).0.filter(|at| *at <= until);
        let number = self.sim.steps_done();
        let step = self.plan.steps.get(number).map(|step| MONO_BEGIN + step.at);
        if let Some(at) = step.filter(|at| *at <= event.unwrap_or(until)) {
            self.sim.handle(at, Event::Step(number));
            return true;
        }
        event.is_some() && self.heap.advance(&mut self.sim)
    }

    /// Adds the effects of the last event to the frame.
    fn record(&mut self, frame: &mut Frame) {
        self.outages.note(self.now, &self.sim, self.hosts.len());
        let leader = self.sim.acting_leader();
        if std::mem::replace(&mut self.leader, leader) != leader {
            frame.leaders.push((self.now, leader));
        }
        for moment in self.sim.take_moments() {
            if let What::Message { to, label, arrives } = moment.what {
                let (at, arrives) = (moment.at.as_micros(), arrives.map(|at| at.as_micros()));
                frame.messages.push(Message { at, from: moment.host, to, label, arrives });
            } else if self.log.short_line(&moment).is_some() {
                frame.events.push(self.line(&moment));
            }
        }
    }

    fn line(&self, moment: &Moment) -> LogLine {
        let text = sentence(&self.hosts, moment);
        let (kind, text) = match &moment.what {
            What::Fault(action) => ("fault", action.clone()),
            What::Up { .. } | What::Down { .. } | What::Stands { .. } => ("role", text),
            What::Process(_) => ("process", text),
            What::Event(_) | What::Client(_) | What::Message { .. } | What::Violation { .. } => {
                ("node", words::plain(&in_names(&text, &self.sim.names())))
            }
        };
        LogLine { at: moment.at.as_micros(), host: moment.host, kind, text }
    }

    /// Runs the checks for the end of a run.
    pub fn finish(self) -> Verdict {
        let report = finish(self.sim);
        Verdict {
            hash: format!("{:016x}", report.hash),
            comparisons: report.comparisons.iter().map(|(_, count)| count).sum(),
            violations: report.violations.into_iter().map(|it| (it.checker, it.text)).collect(),
        }
    }
}
