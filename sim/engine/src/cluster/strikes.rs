//! The faults of aims: whether the cluster has to tolerate one, and its actions.

use std::time::Duration;

use super::Sim;
use crate::plan::{Action, Clock, Disk, Effect, Flaw, Keep, Part, Place, Strike, Target, Way};
use crate::random::RandomStream;

/// The flaws that hide behind the page cache, or outlast a write.
const HARSH_FLAWS: [Flaw; 4] =
    [Flaw::PendingSector, Flaw::DeadSector, Flaw::HiddenBit, Flaw::HiddenSector];

impl Sim {
    /// Returns whether a fault can hit a machine, within what a generated plan asks of a cluster.
    pub(super) fn can_strike(&self, strike: Strike, host: usize) -> bool {
        let (options, machine) = (&self.options, &self.machines[host]);
        let is_server = options.is_server(host);
        let fits = if matches!(strike, Strike::Expel | Strike::FailExec) {
            !is_server
        } else if strike.removes_member() {
            // The first server and the first agent stay.
            ![0, options.servers].contains(&host) && (is_server || strike == Strike::Leave)
        } else if strike == Strike::Wipe && is_server {
            // Beside a lost disk, a server with a cut log could rightly wait for ever.
            self.tolerates_loss(host) && !self.aims_at(Strike::cuts_log)
        } else if strike == Strike::Damage {
            // The other servers keep intact histories, from which it is repaired.
            is_server
                && self.tolerates_loss(host)
                && !self.machines.iter().any(|it| it.harm.was_any)
        } else {
            strike != Strike::Lead || options.servers > 1
        };
        fits && machine.host.is_some() && !machine.has_left
    }

    /// Returns whether any aim of the plan has such a fault.
    fn aims_at(&self, is_it: fn(Strike) -> bool) -> bool {
        self.steps.iter().any(|step| {
            matches!(step.action, Action::Aim(aim)
                if matches!(aim.effect, Effect::Fault(strike) if is_it(strike)))
        })
    }

    /// A server may lose synced data if no other one does, and all voters are there to replace it.
    pub(super) fn tolerates_loss(&self, host: usize) -> bool {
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
                && !self.steps.iter().any(|it| loses(&it.action))
                && !self.aims_at(Strike::removes_member))
    }

    /// Returns the actions that begin a strike at `host`, and those that end it after `lasts`.
    /// `sender` is that of the packet at which it is aimed.
    pub(super) fn actions_of(
        &self,
        (strike, lasts): (Strike, Duration),
        host: usize,
        sender: Option<usize>,
    ) -> (Vec<Action>, Vec<Action>) {
        let it = Target::Host(host);
        // The size of a fault stays the same when others are removed from the plan.
        let mut draws = RandomStream::new(self.options.seed ^ lasts.as_micros() as u64, "strike");
        let (restart, well) = (Action::Restart(it), Action::Disk(it, Disk::Well));
        let (crash, rejoin) = (Action::Crash(it, Keep::None), Action::Rejoin(it));
        let two = |begin, end: &Action| (vec![begin], vec![end.clone()]);
        let disk = |fault| two(Action::Disk(it, fault), &well);
        let halt = |fault| (vec![Action::Disk(it, fault)], vec![well.clone(), restart.clone()]);
        let clock = |fault| two(Action::Clock(it, fault), &Action::Clock(it, Clock::Well));
        let nodes = 0..self.options.servers + self.options.agents;
        let peers = nodes.filter(|other| *other != host).map(Target::Host);
        let links = |action: &dyn Fn(Target, Target) -> Action| {
            Vec::from_iter(peers.clone().flat_map(|peer| [action(it, peer), action(peer, it)]))
        };
        match (strike, sender.map(Target::Host)) {
            (Strike::Rot, _) => (vec![crash, Action::Rot(it, Place::End)], vec![restart]),
            (Strike::Crash, _) => two(crash, &restart),
            (Strike::Tear | Strike::Blackout, _) => two(Action::Crash(it, Keep::Torn), &restart),
            (Strike::Kill | Strike::KillLeader, _) => two(Action::KillAndReset(it), &restart),
            (Strike::Vanish, _) => two(Action::Kill(it), &restart),
            (Strike::Stop, _) => two(Action::Stop(it), &restart),
            (Strike::Wipe, _) => two(Action::Wipe(it), &restart),
            (Strike::Pause, _) => two(Action::Pause(it), &Action::Resume(it)),
            (Strike::Suspend, _) => two(Action::Suspend(it), &Action::Resume(it)),
            (Strike::FailSync, _) => halt(Disk::FailSync),
            (Strike::PowerCut, _) => halt(Disk::PowerCut(draws.index(12) as u32)),
            (Strike::LateSpace, _) => {
                let begin = [Disk::LateSpace, Disk::Full].map(|fault| Action::Disk(it, fault));
                (begin.into(), vec![well, restart])
            }
            (Strike::Evict, _) => {
                let end = vec![Action::Disk(it, Disk::Evict), well, restart];
                (vec![Action::Disk(it, Disk::FailSync)], end)
            }
            (Strike::Damage, _) => {
                let flaw = HARSH_FLAWS[draws.index(HARSH_FLAWS.len())];
                (vec![Action::Damage(it, Part::History, flaw)], Vec::new())
            }
            (Strike::Stall, _) => disk(Disk::Hang),
            (Strike::Fill, _) => disk(Disk::Full),
            (Strike::Slow, _) => disk(Disk::Slow(draws.number(10..=300) as u32)),
            (Strike::FailExec, _) => disk(Disk::FailExec),
            (Strike::FailRead, _) => {
                let begin = vec![crash, Action::Disk(it, Disk::FailRead), restart.clone()];
                (begin, vec![well, restart])
            }
            (Strike::Isolate, _) => two(Action::Isolate(it, Way::Both), &rejoin),
            (Strike::Drop, None) => two(Action::Isolate(it, Way::In), &rejoin),
            (Strike::Drop, Some(from)) => two(Action::Cut(from, it), &Action::Mend(from, it)),
            (Strike::Mute, _) => two(Action::Isolate(it, Way::Out), &rejoin),
            (Strike::Hang, _) => (links(&Action::Hang), vec![rejoin]),
            (Strike::Delay, _) => {
                (peers.map(|peer| Action::Hang(peer, it)).collect(), vec![rejoin])
            }
            (Strike::Lag, _) => (links(&|from, to| Action::Lag(from, to, lasts)), vec![rejoin]),
            (Strike::Break, _) => (peers.map(|peer| Action::Break(it, peer)).collect(), Vec::new()),
            (Strike::Move, _) => two(Action::Move(it), &Action::Publish(it)),
            (Strike::Jump, _) => {
                let by = [500, 5_000, 90_000, 3_600_000][draws.index(4)];
                clock(Clock::Jump([by, -by][draws.index(2)]))
            }
            (Strike::Drift, _) => clock(Clock::Drift([-100_000, 100_000][draws.index(2)])),
            (Strike::Lead, _) => (vec![Action::LeadAny], Vec::new()),
            (Strike::Leave, _) => (vec![Action::Leave(it)], Vec::new()),
            (Strike::Remove, _) => two(Action::ForceRemove(it), &restart),
            (Strike::Expel, _) => two(Action::Expel(it), &Action::Heal(vec![it])),
        }
    }
}
