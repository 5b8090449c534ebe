//! Carries out the steps `aim` of a plan: counts events, and turns a strike into ordinary actions.

use std::collections::VecDeque;

use super::sessions::Packet;
use super::{Event, Sim};
use crate::plan::{Action, Aim, Disk, Keep, Place, Strike, Target, Traffic, Trigger, Way};

/// The aims that have not struck yet.
#[derive(Debug, Default)]
pub(super) struct Aims {
    pub(super) waiting: VecDeque<Aim>,
    /// Number of events that aims have let pass.
    pub(super) passed: u32,
}

impl Sim {
    /// Counts an event that is about to be handled. Returns whether a strike has prevented it.
    #[expect(clippy::wildcard_enum_match_arm, reason = "most events are none of these")]
    pub(super) fn is_struck_down(&mut self, event: &Event) -> bool {
        match *event {
            Event::Packet { from, to, .. } if self.machines[to].host.is_some() => {
                self.count_for_aim(Trigger::Packet, to, Some(from)) && self.net.is_cut(from, to)
            }
            Event::Synced { host, life }
            | Event::Archive { host, life }
            | Event::Commit { host, life }
            | Event::Built { host, life, .. }
            | Event::Install { host, life, .. } => {
                self.count_for_aim(Trigger::Disk, host, None) && self.machines[host].life != life
            }
            _ => false,
        }
    }

    /// Lets an aim strike right after the present event.
    pub(super) fn offer_to_aim(&mut self, trigger: Trigger, host: usize) {
        if self.aims.waiting.iter().any(|it| it.trigger == trigger) {
            self.at(self.now, Event::Reached(trigger, host));
        }
    }

    /// A server may lose synced data if no other one does, and all voters are there to replace it.
    fn tolerates_rot(&self, host: usize) -> bool {
        use Action::{Damage, ForceRemove, Leave, Lose, Remove, Rot, SetBack, Wipe};
        let loses = |it: &Action| {
            matches!(
                it,
                Damage(..)
                    | ForceRemove(_)
                    | Leave(_)
                    | Lose(..)
                    | Remove(_)
                    | Rot(..)
                    | SetBack(_)
                    | Wipe(_)
            )
        };
        let is_intact = |it: usize| {
            !self.options.is_server(it)
                || (self.machines[it].lost_disks == 0 && !self.machines[it].disk_faults.is_corrupt)
        };
        !self.options.is_server(host)
            || (self.view().status_of(host).is_some_and(|it| it.voters.len() >= 3 && !it.is_joint)
                && (0..self.machines.len()).all(is_intact)
                && !self.steps.iter().any(|it| loses(&it.action)))
    }

    /// A machine sends a packet, which may tell of an execution.
    pub(super) fn offer_packet(&mut self, host: usize, packet: &Packet) {
        if self.aims.waiting.front().is_some_and(|it| it.trigger == Trigger::Report)
            && packet.is(Traffic::Job)
        {
            self.offer_to_aim(Trigger::Report, host);
        }
    }

    /// Counts an event on `host`, and returns whether the first aim has struck at it.
    pub(super) fn count_for_aim(
        &mut self,
        trigger: Trigger,
        host: usize,
        from: Option<usize>,
    ) -> bool {
        let Some(aim) = self.aims.waiting.front_mut().filter(|it| it.trigger == trigger) else {
            return false;
        };
        if aim.skip > 0 {
            aim.skip -= 1;
            self.aims.passed += 1;
            return false;
        }
        let Aim { strike, lasts, .. } = *aim;
        self.aims.waiting.pop_front();
        let victims = if strike == Strike::Blackout {
            (0..self.machines.len()).filter(|it| self.machines[*it].host.is_some()).collect()
        } else if strike == Strike::KillLeader {
            vec![self.leader().unwrap_or(host)]
        } else {
            vec![host]
        };
        for victim in victims {
            let (fault, repairs) = actions(strike, Target::Host(victim), from.map(Target::Host));
            let rots = strike == Strike::Rot && self.tolerates_rot(victim);
            self.carry_out(&fault);
            if rots {
                self.carry_out(&Action::Rot(Target::Host(victim), Place::End));
            }
            self.at(self.end.min(self.now + lasts), Event::Repair(repairs));
        }
        true
    }
}

/// Returns the action that begins a strike, and those that end it.
fn actions(strike: Strike, it: Target, sender: Option<Target>) -> (Action, Vec<Action>) {
    let (restart, well) = (Action::Restart(it), Action::Disk(it, Disk::Well));
    match (strike, sender) {
        (Strike::Crash | Strike::Rot, _) => (Action::Crash(it, Keep::None), vec![restart]),
        (Strike::Tear | Strike::Blackout, _) => (Action::Crash(it, Keep::Torn), vec![restart]),
        (Strike::Kill | Strike::KillLeader, _) => (Action::KillAndReset(it), vec![restart]),
        (Strike::FailSync, _) => (Action::Disk(it, Disk::FailSync), vec![well, restart]),
        (Strike::Stall, _) => (Action::Disk(it, Disk::Hang), vec![well]),
        (Strike::Fill, _) => (Action::Disk(it, Disk::Full), vec![well]),
        (Strike::Pause, _) => (Action::Pause(it), vec![Action::Resume(it)]),
        (Strike::Isolate, _) => (Action::Isolate(it, Way::Both), vec![Action::Rejoin(it)]),
        (Strike::Drop, None) => (Action::Isolate(it, Way::In), vec![Action::Rejoin(it)]),
        (Strike::Drop, Some(from)) => (Action::Cut(from, it), vec![Action::Mend(from, it)]),
    }
}
