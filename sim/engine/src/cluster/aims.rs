//! Carries out the steps `aim` of a plan: counts events, and turns a strike into ordinary actions.

use std::collections::VecDeque;
use std::time::Duration;

use cronclave_core::state::State;
use cronclave_core::time::Mono;

use super::aim_events::Occurrence;
use super::{Event, Sim};
use crate::plan::{Action, Aim, Cell, Effect, Hit, Plan, Step, Strike, Trigger, Victim};

/// How long an aim waits if it is repeated at the time of its strike. Its event moves a little
/// when earlier faults are removed.
const REPEATED_WITHIN: Duration = Duration::from_secs(1);

/// The aims that have not struck yet, and the strikes so far.
#[derive(Debug, Default)]
pub(super) struct Aims {
    /// The aims that wait in line.
    pub(super) waiting: VecDeque<Aim>,
    /// The aims that wait by themselves, each with the end of its time.
    timed: Vec<(Aim, Mono)>,
    /// Number of events that aims have let pass.
    pub(super) passed: u32,
    /// The last instant at which they did, and its events.
    last_passed: (Option<Mono>, Vec<Trigger>),
    /// Whether the plan has aims, and so needs `state`.
    pub(super) follows_state: bool,
    /// The newest state that a server has had.
    pub(super) state: State,
    hits: Vec<Hit>,
}

impl Aims {
    pub(super) fn new(plan: &Plan) -> Self {
        Self { follows_state: plan.aims().next().is_some(), ..Self::default() }
    }

    pub(super) fn add(&mut self, aim: Aim, now: Mono) {
        match aim.within {
            Some(within) => self.timed.push((aim, now + within)),
            None => self.waiting.push_back(aim),
        }
    }

    pub(super) fn clear(&mut self) {
        self.waiting.clear();
        self.timed.clear();
    }

    /// Returns the aims that count events now: the first in line, and all with a time.
    fn active(&self) -> impl Iterator<Item = &Aim> {
        self.waiting.front().into_iter().chain(self.timed.iter().map(|it| &it.0))
    }

    /// Returns whether an aim counts such events now.
    pub(super) fn counts(&self, trigger: Trigger) -> bool {
        self.active().any(|it| it.trigger == trigger)
    }

    /// Returns whether an aim counts such events, now or later.
    pub(super) fn waits_for(&self, trigger: Trigger) -> bool {
        self.counts(trigger) || self.waiting.iter().any(|it| it.trigger == trigger)
    }

    /// Shows an event to the active aim at `place`. If it strikes, returns it in a form that
    /// repeats this strike when its step comes at this instant.
    fn count(&mut self, place: usize, now: Mono) -> Option<Aim> {
        let timed = place.checked_sub(usize::from(!self.waiting.is_empty()));
        let aim = match timed {
            Some(place) => &mut self.timed[place].0,
            None => &mut self.waiting[0],
        };
        if self.last_passed.0 != Some(now) {
            self.last_passed = (Some(now), Vec::new());
        }
        if aim.skip > 0 {
            aim.skip -= 1;
            self.passed += 1;
            self.last_passed.1.push(aim.trigger);
            return None;
        }
        let skip = self.last_passed.1.extract_if(.., |it| *it == aim.trigger).count() as u32;
        let aim = Aim { skip, within: Some(REPEATED_WITHIN), ..*aim };
        match timed {
            Some(place) => _ = self.timed.remove(place),
            None => _ = self.waiting.pop_front(),
        }
        Some(aim)
    }
}

impl Sim {
    /// Shows an event to the first aim that it fits, and returns whether that has struck.
    pub(super) fn count_for_aim(&mut self, event: &Occurrence) -> bool {
        let now = self.now;
        self.aims.timed.retain(|(_, until)| now <= *until);
        if !self.aims.counts(event.trigger) {
            return false;
        }
        let options = event.options(&self.aims.state);
        let fitting = self.aims.active().enumerate().find_map(|(place, aim)| {
            let fits =
                aim.trigger == event.trigger && aim.option.is_none_or(|it| options.contains(&it));
            Some((place, fits.then(|| self.victim_of(aim, event))??))
        });
        let Some((place, victim)) = fitting else { return false };
        let Some(mut aim) = self.aims.count(place, now) else { return false };
        if aim.effect == Effect::Fault(Strike::Rot) && !self.tolerates_loss(victim) {
            aim.effect = Effect::Fault(Strike::Crash);
        }
        let has_effect = match aim.effect {
            Effect::Fault(strike) => self.strike((strike, aim.lasts), victim, event),
            Effect::Request(kind) => self.ask_about(kind, victim, event),
        };
        let cells = match has_effect {
            true => Cell::filled_by((aim.trigger, aim.effect, aim.victim), &options),
            false => Vec::new(),
        };
        let at = self.since_begin().saturating_since(Mono::ZERO);
        self.aims.hits.push(Hit { step: Step { at, action: Action::Aim(aim) }, has_effect, cells });
        true
    }

    /// Returns the machine that an aim hits at this event, or `None` if it has to wait for another.
    fn victim_of(&self, aim: &Aim, event: &Occurrence) -> Option<usize> {
        let host = match aim.victim {
            Victim::Event => event.host,
            Victim::Leader => self.leader()?,
            Victim::Run => self.host_with_id(event.execution.as_ref()?.node.as_ref()?.id)?,
        };
        match aim.effect {
            Effect::Fault(Strike::KillLeader) => Some(self.leader().unwrap_or(host)),
            // A sweep counts all events, so that each number has its strike.
            Effect::Fault(it) if aim.within.is_none() && Strike::BASIC.contains(&it) => Some(host),
            Effect::Fault(strike) => self.can_strike(strike, host).then_some(host),
            Effect::Request(kind) => self.server_for(kind, host, event),
        }
    }

    /// Begins a fault. Returns whether it has met a running node.
    fn strike(&mut self, fault: (Strike, Duration), victim: usize, event: &Occurrence) -> bool {
        let runs = |host: &usize| self.machines[*host].host.is_some();
        let has_effect = runs(&victim);
        let victims = match fault.0 == Strike::Blackout {
            true => (0..self.machines.len()).filter(runs).collect(),
            false => vec![victim],
        };
        for victim in victims {
            let sender = event.sender.filter(|_| victim == event.host);
            let (begin, repairs) = self.actions_of(fault, victim, sender);
            begin.iter().for_each(|it| self.carry_out(it));
            self.at(self.end.min(self.now + fault.1), Event::Repair(repairs));
        }
        has_effect
    }

    /// Ends the fault of an aim. Unlike a step `heal`, that leaves the other aims waiting.
    pub(super) fn end_strike(&mut self, repairs: &[Action]) {
        for action in repairs {
            let aims = matches!(action, Action::Heal(_))
                .then(|| (self.aims.waiting.clone(), self.aims.timed.clone()));
            self.carry_out(action);
            if let Some(aims) = aims {
                (self.aims.waiting, self.aims.timed) = aims;
            }
        }
    }

    /// Returns the strikes of the run.
    pub(crate) fn take_hits(&mut self) -> Vec<Hit> {
        std::mem::take(&mut self.aims.hits)
    }
}
