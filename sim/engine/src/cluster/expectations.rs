//! Expectations of a plan at a moment: the leader, and what has happened since the last `mark`.

use std::collections::BTreeSet;

use cronclave_core::node::io::Event;

use super::Sim;
use crate::check::clients::liveness::Expectation;
use crate::check::coverage::{Coverage, Situation};
use crate::plan::{Action, Expect, Plan, Step, Target};

/// Name of the checker.
const CHECKER: &str = "expectations";

/// The state at the last `mark` of the plan, or at the start.
#[derive(Debug, Default)]
pub(super) struct Mark {
    /// The leader.
    pub(super) leader: Option<usize>,
    starts: u64,
    coverage: Coverage,
    /// Events that nodes have reported since: machine and name of the event.
    reported: BTreeSet<(usize, String)>,
}

/// Returns whether an expectation is about events of nodes.
pub(super) fn hears_events(plan: &Plan) -> bool {
    let is_event = |step: &Step| {
        matches!(step.action, Action::Expect(Expect::Event(..) | Expect::NoEvent(..)))
    };
    plan.steps.iter().any(is_event)
}

impl Sim {
    /// Notes the leader (the one of the highest term) and the counters of everything that has
    /// happened so far.
    pub(super) fn mark(&mut self) {
        let leader = self.leader().filter(|&index| index < self.options.servers);
        self.mark = Mark {
            // A generated plan marks the leader, if there is one.
            leader: leader.or(self.mark.leader),
            starts: self.totals.starts,
            coverage: self.checkers.coverage().clone(),
            reported: BTreeSet::new(),
        };
        if leader.is_none() && self.marked_is_needed() {
            self.violated("leader at the fault", "there is no leader, but the plan marks it");
        }
    }

    /// Returns whether an expectation is about the marked leader.
    fn marked_is_needed(&self) -> bool {
        self.steps.iter().any(|step| {
            let is_after = |target: &Target| matches!(target, Target::After(_));
            matches!(step.action, Action::Expect(_)) && step.action.targets().iter().any(is_after)
        })
    }

    /// Notes an event that a node reports.
    pub(super) fn note_reported(&mut self, index: usize, event: &Event) {
        if self.hears_events {
            self.mark.reported.insert((index, name_of(event)));
        }
    }

    pub(super) fn expect(&mut self, expect: &Expect) {
        match expect {
            Expect::Progress(targets) => self.begin_probe(Expectation::Progress, targets),
            Expect::Still(targets) => self.begin_probe(Expectation::Still, targets),
            Expect::Either(targets) => self.begin_probe(Expectation::Either, targets),
            Expect::Full(targets) => self.begin_probe(Expectation::Full, targets),
            Expect::ReadOnly(targets) => self.begin_probe(Expectation::ReadOnly, targets),
            Expect::Writes(targets) => self.begin_probe(Expectation::Writes, targets),
            Expect::Survivors => {
                let survivors = std::mem::take(&mut self.spared);
                if !survivors.is_empty() {
                    self.begin_probe(Expectation::Progress, &survivors);
                }
            }
            Expect::Leader(targets) => {
                let leader = self.leader();
                let is_one = targets.iter().any(|&target| Some(self.target(target)) == leader);
                let leader =
                    leader.map_or("no server".to_owned(), |index| format!("n{}", index + 1));
                self.expected(is_one, expect, || format!("{leader} is the leader"));
            }
            Expect::Event(target, name) => {
                let index = self.target(*target);
                let is_reported = self.mark.reported.contains(&(index, name.clone()));
                self.expected(is_reported, expect, || {
                    format!("n{} has reported no such event", index + 1)
                });
            }
            Expect::NoEvent(target, name) => {
                let index = self.target(*target);
                let is_reported = self.mark.reported.contains(&(index, name.clone()));
                self.expected(!is_reported, expect, || format!("n{} has reported it", index + 1));
            }
            Expect::Starts(count) => {
                let starts = self.totals.starts - self.mark.starts;
                self.expected(starts >= *count, expect, || format!("{starts} processes started"));
            }
            Expect::NoStarts => {
                let starts = self.totals.starts - self.mark.starts;
                self.expected(starts == 0, expect, || format!("{starts} processes started"));
            }
            Expect::Situation(situation) => {
                let count = self.met(*situation);
                self.expected(count > 0, expect, || "it has not happened".to_owned());
            }
            Expect::NoSituation(situation) => {
                let count = self.met(*situation);
                self.expected(count == 0, expect, || format!("it has happened {count} times"));
            }
        }
    }

    /// Returns how often a situation has occurred since the mark.
    fn met(&self, situation: Situation) -> u64 {
        self.checkers.coverage().count(situation) - self.mark.coverage.count(situation)
    }

    fn expected(&mut self, holds: bool, expect: &Expect, is: impl FnOnce() -> String) {
        self.own_checks.compared(CHECKER, 1);
        if !holds {
            self.violated(CHECKER, &format!("{expect} was expected, but {}", is()));
        }
    }
}

/// Returns the name of the variant.
fn name_of(event: &Event) -> String {
    let text = format!("{event:?}");
    let end = text.find(|c: char| !c.is_ascii_alphanumeric()).unwrap_or(text.len());
    text[..end].to_owned()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::heap::Heap;
    use crate::run::Look;

    /// Returns the violations of these expectations, for a lone server that runs for 8 s and stops.
    fn complaints(expects: &[&str]) -> Vec<String> {
        let steps: Vec<String> = expects.iter().map(|text| format!("t=8 expect {text}")).collect();
        let text = format!("plan 1\nservers 1\nagents 0\nt=5 mark\n{}\nt=9 end", steps.join("\n"));
        let plan: Plan = text.parse().unwrap();
        let mut sim = Sim::new(&plan, Look::default());
        let mut heap = Heap::default();
        while sim.now() < sim.end && heap.advance(&mut sim) {}
        sim.own_checks.failed().iter().map(|failed| failed.text.clone()).collect()
    }

    #[test]
    fn what_holds_at_a_moment_is_no_complaint() {
        assert_eq!(complaints(&["leader n1", "starts 2", "no situation leader crash"]), [""; 0]);
    }

    #[test]
    fn failed_expectation_is_reported() {
        let found = complaints(&[
            "event n1 DiskFull",
            "starts 1000",
            "no starts",
            "situation disk full",
            "event n1 LeadershipWon",
        ]);
        assert_eq!(found.len(), 5, "events before the mark do not count: {found:?}");
        assert!(found[0].starts_with("event n1 DiskFull was expected, but n1 has reported"));
    }

    #[test]
    fn an_event_is_called_by_its_variant() {
        assert_eq!(name_of(&Event::DiskFree), "DiskFree");
        assert_eq!(name_of(&Event::DiskFull("no space".to_owned())), "DiskFull");
        assert_eq!(name_of(&Event::ClockOff { ms: 4 }), "ClockOff");
    }
}
