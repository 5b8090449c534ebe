//! What the checkers and the log of a run are shown.

use std::collections::BTreeSet;
use std::time::Duration;

use cronclave_core::node::io::Output;
use cronclave_core::state::State;
use cronclave_core::time::{Mono, Wall};

use super::Sim;
use super::machine::host_name;
use super::running_node::RunningNode;
use super::sessions::Packet;
use crate::check::coverage::Situation;
use crate::check::observations::{Load, Observation};
use crate::check::{Checkers, Setup};
use crate::clock::{MONO_BEGIN, since_begin, true_wall};
use crate::plan::{Action, Clock, Options, Plan, Target, Way};
use crate::planted::Layer;
use crate::story::{Moment, Story, What};

/// How far a leader follows a wrong clock before it notices the error.
const CLOCK_OFF_MAX: Duration = Duration::from_secs(4);

/// If most clocks are wrong, the cluster's clock can be this far off.
const CLOCK_FREE: Duration = Duration::from_secs(3 * 3_600);

/// How much of a run is recorded for its log.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Detail {
    /// Nothing, which is fast.
    Nothing,
    /// Everything except messages and clients.
    Short,
    /// Everything.
    Full,
}

pub(super) fn story(plan: &Plan) -> Story {
    Story {
        hosts: (0..plan.options.machines()).map(host_name).collect(),
        servers: plan.options.servers,
        agents: plan.options.agents,
        options: plan.options.pairs(),
        moments: Vec::new(),
    }
}

/// Returns the planted fault that the plan names.
pub(super) fn layer(plan: &Plan) -> Layer {
    let mutant = plan.options.mutant.as_deref();
    Layer(mutant.map(|name| name.parse().expect("a plan is checked when it is read")))
}

pub(super) fn checkers(plan: &Plan) -> Checkers {
    Checkers::new(setup(plan))
}

/// Returns what the checkers have to know about a plan.
pub(super) fn setup(plan: &Plan) -> Setup {
    let options = &plan.options;
    let actions = || plan.steps.iter().map(|step| &step.action);
    Setup {
        machines: options.machines(),
        early_max: skew_max(options),
        early_max_with_wrong_clocks: early_max(plan),
        end: Some(Mono::ZERO + plan.end),
        lease: options.election_max(),
        grace: Duration::from_secs(u64::from(options.grace)),
        losses_max: may_lose(plan).then_some((options.servers - 1) / 2),
        may_set_back: actions().any(|it| matches!(it, Action::SetBack(_) | Action::Lose(..))),
        trials: options.trials,
        history: options.history,
        takes_over: options.live_restore,
        is_careful: options.features.get(crate::plan::CAREFUL) > 0,
        may_repeat_whole: options.features.get(crate::plan::WHOLE) > 0,
        allows_repeats: options.features.get(crate::plan::NO_REPEATS) == 0,
        // No message is forged here.
        forbids_rejections: true,
        ..Setup::default()
    }
}

/// Returns by how much the cluster's clock may be off while the clocks of all servers are right.
pub(super) fn skew_max(options: &Options) -> Duration {
    Duration::from_millis(u64::from(options.skew) * 2 + 50)
}

/// Returns by how much the cluster's clock may be ahead during the faults of a plan. It is the
/// median of a quorum, so it is as good as the best clocks as long as most are right. Only the
/// clocks of servers count.
fn early_max(plan: &Plan) -> Duration {
    let options = &plan.options;
    let is_off =
        |action: &Action| matches!(action, Action::Clock(_, clock) if *clock != Clock::Well);
    let mut marks = 0;
    let mut spoilt: BTreeSet<(usize, Target)> = BTreeSet::new();
    for action in plan.steps.iter().map(|step| &step.action) {
        marks += usize::from(*action == Action::Mark);
        let servers = action.targets().into_iter().filter(|it| is_server(options, *it));
        // After another mark, `@0` may be another server.
        let mark_of = |target: Target| if matches!(target, Target::After(_)) { marks } else { 0 };
        spoilt.extend(servers.filter(|_| is_off(action)).map(|it| (mark_of(it), it)));
    }
    let skew = skew_max(options);
    let tolerated = options.servers - (options.servers / 2 + 1);
    let is_of_server =
        |action: &Action| action.targets().into_iter().any(|target| is_server(options, target));
    let changes = || {
        let changes = plan.steps.iter().map(|step| &step.action);
        changes.filter(|action| is_off(action) && is_of_server(action))
    };
    let jumps_once = changes().count() == 1
        && changes().all(|action| matches!(action, Action::Clock(_, Clock::Jump(_))));
    match spoilt.len() {
        // An aim can hit any server.
        _ if plan.aims().any(|aim| aim.sets_clock()) => CLOCK_FREE,
        0 => skew,
        // The lower median of a quorum comes from another server, and a leader does not follow a
        // jump.
        1 if jumps_once && tolerated >= 1 => skew,
        // A leader's clock that runs fast is followed until the error is noticed.
        count if count <= tolerated => skew + CLOCK_OFF_MAX,
        _ => CLOCK_FREE,
    }
}

fn is_server(options: &Options, target: Target) -> bool {
    match target {
        Target::Host(host) => options.is_server(host),
        Target::After(_) => true,
    }
}

/// Returns whether so many disks may be lost in a run that acknowledged writes may be lost.
///
/// After another mark, `@0` may be another server, so it counts again. That is not so after a
/// `heal all`: a plan that repeats a loss in rounds lets the cluster repair it in between, and has
/// to be checked in full.
fn may_lose(plan: &Plan) -> bool {
    let (mut marks, mut is_unrepaired) = (0, false);
    let mut lost: BTreeSet<(usize, Target)> = BTreeSet::new();
    for action in plan.steps.iter().map(|step| &step.action) {
        marks += usize::from(*action == Action::Mark && is_unrepaired);
        is_unrepaired &= *action != Action::HealAll;
        if let Action::Wipe(target)
        | Action::SetBack(target)
        | Action::Lose(target, _)
        | Action::Rot(target, _) = action
        {
            lost.insert((if matches!(target, Target::After(_)) { marks } else { 0 }, *target));
            is_unrepaired = true;
        }
    }
    lost.len() > plan.options.servers - (plan.options.servers / 2 + 1)
}

impl Sim {
    /// Shows an observation to the checkers.
    pub(super) fn see(&mut self, seen: &Observation<'_>) {
        if self.is_watched && self.check_observation(seen) {
            self.recall(seen);
            self.checkers.observe(self.since_begin(), self.wall(), seen);
        }
    }

    /// Returns the time since the start of the run, as plans count it.
    pub(crate) fn since_begin(&self) -> Mono {
        since_begin(self.now)
    }

    /// Returns the true time.
    pub(super) fn wall(&self) -> Wall {
        true_wall(self.now)
    }

    /// Adds something that happened on a machine to the log of the run.
    pub(super) fn trace_event(&mut self, host: usize, what: impl FnOnce() -> What) {
        self.trace_event_at(Some(host), what);
    }

    pub(super) fn trace_event_at(&mut self, host: Option<usize>, what: impl FnOnce() -> What) {
        if self.detail == Detail::Nothing {
            return;
        }
        let what = what();
        if !what.is_traffic() || self.detail == Detail::Full {
            let at = self.since_begin();
            self.story.moments.push(Moment { at, host, what });
        }
    }

    /// Adds a packet to the log of the run, with its arrival.
    pub(crate) fn trace_packet(
        &mut self,
        from: usize,
        to: usize,
        packet: &Packet,
        arrives: Option<Mono>,
    ) {
        if self.detail == Detail::Full {
            let label = packet.label().to_owned();
            let arrives = arrives.map(|at| Mono::ZERO + at.saturating_since(MONO_BEGIN));
            self.trace_event(from, || What::Message { to, label, arrives });
        }
    }

    pub(super) fn trace_output(&mut self, host: usize, output: &Output) {
        if let Some(trace) = &mut self.traced {
            trace.add_output(self.now.saturating_since(MONO_BEGIN), host, output);
        }
    }

    pub(super) fn trace_state(&mut self, host: usize, state: &State) {
        if let Some(trace) = &mut self.traced {
            trace.add_state(self.now.saturating_since(MONO_BEGIN), host, state);
        }
    }

    pub(crate) fn trace_final_states(&mut self) {
        for host in 0..self.machines.len() {
            if let Some(state) = self.machines[host].host.as_ref().and_then(|it| it.view().state())
            {
                self.trace_state(host, &state);
            }
        }
    }

    /// Counts the situation that servers with different configurations run together.
    pub(super) fn note_mixed(&mut self, host: usize) {
        let of = |host: usize| {
            let config = &self.machines[host].config;
            (config.raft_multiplier, config.log)
        };
        let servers = (0..self.machines.len()).filter(|&host| self.options.is_server(host));
        let mut running = servers.filter(|&other| self.machines[other].host.is_some());
        if self.options.is_server(host) && running.any(|other| of(other) != of(host)) {
            self.checkers.note(Situation::MixedConfiguration);
        }
        let mut running = (0..self.machines.len())
            .filter(|&other| self.options.is_server(other) && self.machines[other].host.is_some());
        let level = self.machines[host].level;
        if self.options.is_server(host) && running.any(|other| self.machines[other].level != level)
        {
            self.checkers.note(Situation::MixedVersions);
        }
    }

    /// Counts the situations that a step of the plan causes, and tells the checkers which machines
    /// it affects. Called before the step.
    #[expect(clippy::wildcard_enum_match_arm, reason = "most actions are none of these")]
    pub(super) fn note_step(&mut self, action: &Action) {
        let targets: Vec<usize> =
            action.targets().into_iter().map(|target| self.target(target)).collect();
        let leader = self.leader();
        // A fault of a machine without a node changes nothing. Disks report their own faults.
        let node = |place: usize| self.machines[*targets.get(place)?].host.as_deref();
        let are_up = (0..targets.len()).all(|place| node(place).is_some());
        let note = match action {
            Action::Partition(blocks) => {
                let of_leader = leader.and_then(|leader| {
                    blocks
                        .iter()
                        .find(|block| block.iter().any(|&target| self.target(target) == leader))
                });
                let quorum = self.options.servers / 2 + 1;
                of_leader.map(|block| match block.len() >= quorum {
                    true => Situation::LeaderInMajority,
                    false => Situation::LeaderInMinority,
                })
            }
            Action::Isolate(_, Way::Both) if leader == targets.first().copied() => {
                Some(Situation::LeaderInMinority)
            }
            Action::Isolate(_, Way::In | Way::Out) if are_up => Some(Situation::OneWayPartition),
            Action::Cut(..) if are_up => Some(match self.options.servers {
                0..=2 => Situation::OneWayPartition,
                _ => Situation::PartialPartition,
            }),
            Action::Pause(_) | Action::Suspend(_) if are_up => Some(Situation::Paused),
            Action::Hang(..) if node(1).is_some_and(|it| it.links.reaches(targets[0])) => {
                Some(Situation::SessionHung)
            }
            _ => None,
        };
        note.into_iter().for_each(|situation| self.checkers.note(situation));
        if let Action::Isolate(_, Way::In) = action
            && leader == targets.first().copied()
        {
            self.see_deaf(leader);
        }
        self.recall_step(action, &targets);
        self.note_disturbance(action, &targets);
    }

    #[expect(clippy::wildcard_enum_match_arm, reason = "most actions are none of these")]
    fn note_disturbance(&mut self, action: &Action, targets: &[usize]) {
        let all = 0..self.machines.len();
        let now = self.since_begin();
        if action.befalls_machines() {
            self.checkers.on_machines_changed();
        }
        match action {
            Action::HealAll => {
                let staying: Vec<usize> = all.filter(|it| !self.view().is_departing(*it)).collect();
                staying.into_iter().for_each(|host| self.checkers.calm(now, host));
            }
            Action::Loss(_) | Action::Partition(_) | Action::Isolate(..) | Action::Narrow(..) => {
                all.for_each(|host| self.checkers.disturb(now, host));
            }
            // Those that have to dial a server are cut off from it until its name follows.
            Action::Move(_) if targets.iter().any(|it| self.options.is_server(*it)) => {
                all.for_each(|host| self.checkers.disturb(now, host));
            }
            _ if action.is_fault() => {
                targets.iter().for_each(|&host| self.checkers.disturb(now, host));
            }
            _ => {}
        }
    }

    /// Returns the machine whose server reports to be the leader.
    pub(super) fn leader(&self) -> Option<usize> {
        let leads = |host: &RunningNode| host.status().leader == Some(host.id);
        let leaders = self.machines.iter().enumerate().filter_map(|(index, machine)| {
            let host = machine.host.as_deref().filter(|host| host.is_at_rest() && leads(host))?;
            Some((host.status().term, index))
        });
        leaders.max().map(|(_, index)| index)
    }

    /// Samples how much every node holds.
    pub(super) fn on_sample(&mut self) {
        self.look_around();
        self.check_cluster_clock();
        if self.is_watched {
            let in_service = self.check_sample();
            self.check_credentials();
            self.keep_alerts();
            if self.options.has_operator {
                self.watch();
            }
            // Last, so that a verdict names a checker with a narrower rule first.
            self.check(|it, view, sink| it.service.check_duties(view, sink, &in_service));
        }
        for index in 0..self.machines.len() {
            let machine = &self.machines[index];
            let Some(host) = &machine.host else { continue };
            let load = Load {
                inputs: host.inbox.len(),
                log_bytes: host.status().log_bytes,
                disk_bytes: machine.fs.used(),
                requests: host.open.len(),
                frames: host.links.waiting(),
            };
            self.see(&Observation::Load { host: index, load });
        }
        if !self.is_over {
            self.after(super::SAMPLE_EVERY, super::Event::Sample);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn lost_disk_counts_again_after_a_mark_unless_the_cluster_was_healed() {
        let may_lose_with = |between: &str| {
            let first = "plan 1\nservers 3\nt=7.000 mark\nt=7.000 wipe @1";
            let plan = format!("{first}\n{between}\nt=40.000 wipe @1\nt=60.000 end\n");
            may_lose(&plan.parse().unwrap())
        };
        assert!(!may_lose_with("t=8.000 restart @1"));
        assert!(may_lose_with("t=8.000 mark"));
        assert!(!may_lose_with("t=8.000 heal all\nt=39.000 mark"));
    }
}
