//! The duration of each fault of a plan, and the machines that it affects.
//!
//! A line of the plan is parsed as an [`Action`]. A lasting fault (of a link, a disk or a clock, or
//! a pause) holds until it is repaired or the run ends. Any other fault takes no time.

use std::collections::BTreeMap;

use cronclave_core::time::Mono;

use super::sentences::{name, without_time};
use super::{Moment, Story, What};
use crate::plan::{Action, Clock, Disk, Target};

/// A fault of the plan.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Fault {
    /// The line of the plan, without its time, and with the name of the machine.
    pub(super) label: String,
    /// Start of the fault.
    pub(super) from: Mono,
    /// End of the fault.
    pub(super) until: Until,
    /// The affected machines, each with its side of a partition; empty for the whole cluster.
    pub(super) touched: BTreeMap<usize, usize>,
    /// The line of the plan that repaired it.
    pub(super) mended_by: Option<String>,
}

/// End of a fault.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Until {
    /// The fault takes no time.
    AtOnce,
    /// The fault ended at this time.
    Then(Mono),
    /// The fault was never repaired.
    Open,
}

impl Fault {
    /// Returns whether it holds at `at`.
    pub(super) fn holds(&self, at: Mono) -> bool {
        let over = match self.until {
            Until::AtOnce => true,
            Until::Then(until) => at >= until,
            Until::Open => false,
        };
        self.from <= at && !over
    }
}

/// Returns all faults of a story, in order.
pub(super) fn faults(story: &Story) -> Vec<Fault> {
    let mut faults: Vec<(Option<Action>, Fault)> = Vec::new();
    for moment in &story.moments {
        let What::Fault(line) = &moment.what else { continue };
        let line = without_time(line);
        let action: Option<Action> = line.parse().ok();
        let mended = action.as_ref().is_some_and(|action| {
            let open = faults.iter_mut().filter(|(broken, fault)| {
                let is_open = fault.until == Until::Open;
                is_open && broken.as_ref().is_some_and(|broken| mends(action, broken))
            });
            let ended = open.map(|(_, fault)| {
                fault.until = Until::Then(moment.at);
                fault.mended_by = Some(line.to_owned());
            });
            ended.count() > 0
        });
        let is_news = action.as_ref().is_none_or(|action| !is_mender(action) || !mended);
        if is_news {
            let fault = begin(story, moment, line, action.as_ref());
            faults.push((action, fault));
        }
    }
    faults.into_iter().map(|(_, fault)| fault).collect()
}

/// Returns whether a line names a machine.
pub(super) fn names(hosts: &[String], line: &str, host: usize) -> bool {
    let inside = |c: char| c.is_alphanumeric() || ['-', '_', '.'].contains(&c);
    let mut words = line.split(move |c| !inside(c));
    words.any(|word| hosts.get(host).is_some_and(|name| name == word))
}

fn begin(story: &Story, moment: &Moment, line: &str, action: Option<&Action>) -> Fault {
    let label = match moment.host {
        Some(host) if !names(&story.hosts, line, host) => {
            format!("{}: {line}", name(&story.hosts, host))
        }
        Some(_) | None => line.to_owned(),
    };
    let until = match action {
        Some(action) if is_lasting(action) => Until::Open,
        Some(_) | None => Until::AtOnce,
    };
    let mut touched = action.map(touched).unwrap_or_default();
    if let Some(host) = moment.host {
        touched.entry(host).or_default();
    }
    Fault { label, from: moment.at, until, touched, mended_by: None }
}

/// Returns the machines that an action affects, each with its side.
#[expect(clippy::wildcard_enum_match_arm, reason = "most actions are none of these")]
fn touched(action: &Action) -> BTreeMap<usize, usize> {
    let blocks = match action {
        Action::Partition(blocks) => blocks.clone(),
        _ => vec![action.targets()],
    };
    let sided = blocks.into_iter().enumerate();
    let sided = sided.flat_map(|(side, block)| block.into_iter().map(move |target| (target, side)));
    sided.filter_map(|(target, side)| Some((host(target)?, side))).collect()
}

/// Logs name machines by their numbers.
fn host(target: Target) -> Option<usize> {
    match target {
        Target::Host(host) => Some(host),
        Target::After(_) => None,
    }
}

#[expect(clippy::wildcard_enum_match_arm, reason = "most actions are none of these")]
fn is_lasting(action: &Action) -> bool {
    match action {
        Action::Disk(_, disk) => !matches!(disk, Disk::Well | Disk::Evict),
        Action::Clock(_, clock) => *clock != Clock::Well,
        Action::Loss(ppm) => *ppm > 0,
        Action::Cut(..)
        | Action::Partition(_)
        | Action::Isolate(..)
        | Action::Lag(..)
        | Action::Narrow(..)
        | Action::NarrowLink(..)
        | Action::Hang(..)
        | Action::Pause(_)
        | Action::Expel(_)
        | Action::Copy(..)
        | Action::Suspend(_) => true,
        _ => false,
    }
}

/// Returns whether an action only ends faults.
fn is_mender(action: &Action) -> bool {
    matches!(
        action,
        Action::Mend(..)
            | Action::Rejoin(_)
            | Action::Resume(_)
            | Action::Heal(_)
            | Action::HealAll
            | Action::Disk(_, Disk::Well)
            | Action::Clock(_, Clock::Well)
            | Action::Loss(0)
    )
}

/// Returns whether an action ends this fault.
fn mends(action: &Action, broken: &Action) -> bool {
    match (action, broken) {
        (Action::HealAll, _) => true,
        (Action::Heal(targets), _) => broken.targets().iter().all(|it| targets.contains(it)),
        (
            Action::Mend(from, to),
            Action::Cut(a, b)
            | Action::Lag(a, b, _)
            | Action::NarrowLink(a, b, _)
            | Action::Hang(a, b),
        ) => (from, to) == (a, b),
        (Action::Rejoin(host), Action::Isolate(alone, _)) => host == alone,
        (
            Action::Rejoin(host),
            Action::Cut(..)
            | Action::Lag(..)
            | Action::NarrowLink(..)
            | Action::Hang(..)
            | Action::Partition(_),
        ) => broken.targets().len() == 2 && broken.targets().contains(host),
        (Action::Resume(host), Action::Pause(paused) | Action::Suspend(paused)) => host == paused,
        (Action::Disk(host, Disk::Well), Action::Disk(faulty, _)) => host == faulty,
        (Action::Clock(host, Clock::Well), Action::Clock(off, _)) => host == off,
        (Action::Loss(_), Action::Loss(_)) => true,
        _ => false,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn read(lines: &[(u64, &str)]) -> Vec<Fault> {
        let moment = |(secs, line): &(u64, &str)| Moment {
            at: Mono::from_micros(secs * 1_000_000),
            host: None,
            what: What::Fault((*line).to_owned()),
        };
        let hosts = ["n1", "n2", "n3", "n4"].map(str::to_owned).to_vec();
        let moments = lines.iter().map(moment).collect();
        faults(&Story { hosts, servers: 3, agents: 1, options: Vec::new(), moments })
    }

    fn then(secs: u64) -> Until {
        Until::Then(Mono::from_micros(secs * 1_000_000))
    }

    fn untils(lines: &[(u64, &str)]) -> Vec<Until> {
        read(lines).into_iter().map(|fault| fault.until).collect()
    }

    #[test]
    fn a_partition_holds_until_it_is_healed_and_has_sides() {
        let faults = read(&[(1, "t=1.000 partition n1,n2 n3"), (4, "heal all")]);
        assert_eq!(faults.len(), 1);
        assert_eq!(faults[0].label, "partition n1,n2 n3");
        assert_eq!(faults[0].until, then(4));
        assert_eq!(faults[0].touched, BTreeMap::from([(0, 0), (1, 0), (2, 1)]));
        assert_eq!(faults[0].mended_by.as_deref(), Some("heal all"));
        assert!(!faults[0].holds(Mono::ZERO));
        assert!(faults[0].holds(Mono::from_micros(1_000_000)));
        assert!(!faults[0].holds(Mono::from_micros(4_000_000)));
    }

    #[test]
    fn what_is_mended_ends_on_its_own_machine_only() {
        let lines = [
            (1, "pause n1"),
            (1, "pause n2"),
            (2, "disk n3 slow=80"),
            (2, "cut n1 n2"),
            (2, "clock n1 jump=-9"),
            (3, "resume n1"),
            (4, "disk n3 well"),
            (5, "mend n2 n1"),
            (6, "mend n1 n2"),
            (7, "clock n1 well"),
        ];
        let wrong_way = Until::AtOnce;
        assert_eq!(untils(&lines), [then(3), Until::Open, then(4), then(6), then(7), wrong_way]);
    }

    #[test]
    fn a_heal_mends_what_lies_among_its_machines() {
        let lines = [(1, "cut n1 n2"), (1, "cut n1 n3"), (1, "isolate n2 both"), (3, "heal n1,n2")];
        assert_eq!(untils(&lines), [then(3), Until::Open, then(3)]);
    }

    #[test]
    fn narrow_link_is_mended_and_narrow_machine_is_healed() {
        let lines =
            [(1, "narrow n1 n2 9000"), (1, "narrow n1 9000"), (2, "mend n1 n2"), (3, "heal n1")];
        assert_eq!(untils(&lines), [then(2), then(3)]);
    }

    #[test]
    fn a_crash_is_over_at_once_and_another_loss_takes_the_place_of_the_last() {
        let lines = [(1, "crash n1 keep=torn"), (2, "loss 900"), (3, "loss 10"), (4, "gremlins")];
        assert_eq!(untils(&lines), [Until::AtOnce, then(3), Until::Open, Until::AtOnce]);
    }
}
