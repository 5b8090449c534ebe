//! The combinations at which a fault can be aimed: [`Cell`]. A hunt counts those that were struck.

use std::fmt;

use super::aim::{Effect, JobTrait, Strike, Trigger, Victim};
use super::features::RequestKind;

/// An event, the fault or request at it, its victim, and an option of the event's job.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Cell {
    pub(super) trigger: Trigger,
    pub(super) effect: Effect,
    pub(super) victim: Victim,
    /// `None` stands for any job, and for an event without one.
    pub(super) option: Option<JobTrait>,
}

impl Cell {
    /// Returns all cells.
    pub fn all() -> impl Iterator<Item = Self> {
        let requests = RequestKind::ALL.iter().map(|kind| Effect::Request(kind.0));
        let effects = Strike::ALL.into_iter().map(Effect::Fault).chain(requests);
        effects.flat_map(|effect| {
            let pairs = Trigger::ALL.into_iter().flat_map(|it| Victim::ALL.map(|to| (it, to)));
            let all = pairs.flat_map(move |(trigger, victim)| {
                let options = [None].into_iter().chain(JobTrait::ALL.map(Some));
                options.map(move |option| Self { trigger, effect, victim, option })
            });
            all.filter(|cell| cell.exists())
        })
    }

    /// Returns the cells that a strike fills if the job of its event has these options.
    pub(crate) fn filled_by(
        (trigger, effect, victim): (Trigger, Effect, Victim),
        options: &[JobTrait],
    ) -> Vec<Self> {
        let (effect, victim) = match effect {
            Effect::Fault(Strike::KillLeader) => (Effect::Fault(Strike::Kill), Victim::Leader),
            Effect::Fault(_) => (effect, victim),
            Effect::Request(_) => (effect, Victim::Event),
        };
        let options = [None].into_iter().chain(options.iter().copied().map(Some));
        let cells = options.map(|option| Self { trigger, effect, victim, option });
        cells.filter(|cell| cell.exists()).collect()
    }

    /// Returns whether the combination can occur, and is no second name of another one.
    pub(super) fn exists(self) -> bool {
        let Self { trigger, effect, victim, option } = self;
        let is_other_machine = match victim {
            Victim::Event => true,
            Victim::Leader => !trigger.is_in_log(),
            Victim::Run => trigger.is_in_log() && trigger.has_execution(),
        };
        let is_on_server = trigger.is_in_log()
            || matches!(trigger, Trigger::Change | Trigger::Install | Trigger::Ack);
        let fits = match effect {
            Effect::Fault(Strike::KillLeader) => false,
            Effect::Request(_) | Effect::Fault(Strike::Blackout | Strike::Lead) => {
                victim == Victim::Event
            }
            Effect::Fault(Strike::Expel | Strike::FailExec) => {
                victim == Victim::Run || (victim == Victim::Event && !is_on_server)
            }
            Effect::Fault(_) => true,
        };
        is_other_machine && fits && (option.is_none() || trigger.has_job())
    }
}

impl fmt::Display for Cell {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} {} on={}", self.trigger, self.effect, self.victim)?;
        self.option.map_or(Ok(()), |option| write!(f, " with={option}"))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn strike_fills_a_cell_for_each_option_of_its_job_and_one_for_any_job() {
        let aim = (Trigger::End, Effect::Fault(Strike::KillLeader), Victim::Event);
        let cells = Cell::filled_by(aim, &[JobTrait::Lease]);
        let texts = Vec::from_iter(cells.iter().map(Cell::to_string));
        assert_eq!(texts, ["end kill on=leader", "end kill on=leader with=lease"]);
        assert!(cells.iter().all(|cell| Cell::all().any(|it| it == *cell)));
    }
}
