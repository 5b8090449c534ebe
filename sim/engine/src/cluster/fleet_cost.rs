//! Measures what many agents cost the leader of three servers: [`measure`]. The checkers run
//! meanwhile.

use std::sync::Arc;
use std::time::Duration;

use cronclave_core::collections::string_map::StringMap;
use cronclave_core::jobs::job::{Concurrency, JobSpec};
use cronclave_core::node::request::{MemberStatus, Request, Write};

use super::Sim;
use super::clients::Requester;
use super::machine::POOL;
use crate::heap::Heap;
use crate::plan::{Action, Keep, Options, Plan, Step, Target};
use crate::run::Look;

/// Duration of each measurement of traffic.
const SPAN_SECS: u64 = 10;

/// The longest wait for agents to join, or to be shown as failed.
const WAIT_MAX: Duration = Duration::from_secs(300);

/// The result of [`measure`]. Traffic is the payload that the leader sends, receives and relays, in
/// bytes a second.
#[derive(Clone, Copy, Debug)]
#[non_exhaustive]
pub struct FleetCost {
    /// Time from the start of all nodes until the leader lists all as alive.
    pub joined_after: Duration,
    /// Traffic without jobs.
    pub idle_traffic: u64,
    /// Traffic with a run on each agent each second.
    pub busy_traffic: u64,
    /// Time until the leader shows an agent as failed whose process was killed.
    pub kill_noticed_after: Duration,
    /// The same for an agent whose power has failed.
    pub crash_noticed_after: Duration,
    /// The bytes that only the leader's node holds at the end, with the log of those runs.
    pub memory: usize,
}

/// A run in which the leader stays the same.
struct Fleet {
    sim: Sim,
    heap: Heap,
    leader: usize,
}

/// Runs a cluster with this many agents. `allocated` returns the bytes that the process holds.
///
/// # Errors
/// If a checker finds a violation, the leader changes, or agents or runs are missing.
pub fn measure(
    agents: usize,
    dial_out: bool,
    allocated: impl Fn() -> usize,
) -> Result<FleetCost, String> {
    let dial_out = if dial_out { agents } else { 0 };
    let options = Options { agents, dial_out, clients: 0, fails: 0, ..Options::default() };
    let plan = Plan { options, steps: Vec::new(), end: WAIT_MAX * 4 };
    let mut fleet =
        Fleet { sim: Sim::new(&plan, Look::default()), heap: Heap::default(), leader: 0 };
    let founded = Duration::from_secs(3);
    fleet.pass(founded)?;
    fleet.leader = fleet.sim.leader().ok_or("there is no leader")?;
    let machines = plan.options.machines();
    let joined_after = founded + fleet.until_alive(machines)?;
    // Gossip about the new members takes a while to die down.
    fleet.pass(Duration::from_secs(SPAN_SECS * 3))?;
    let idle_traffic = fleet.traffic()?;

    fleet.save_job("@every 1s");
    fleet.pass(Duration::from_secs(2))?;
    let starts = fleet.sim.totals.starts;
    let busy_traffic = fleet.traffic()?;
    let starts = fleet.sim.totals.starts - starts;
    if starts < agents as u64 * (SPAN_SECS - 1) {
        return Err(format!("only {starts} runs have started in {SPAN_SECS} s"));
    }
    fleet.save_job("@manually");
    fleet.pass(Duration::from_secs(3))?;

    fleet.cause(Action::KillAndReset(Target::Host(machines - 1)));
    let kill_noticed_after = fleet.until_alive(machines - 1)?;
    fleet.cause(Action::Crash(Target::Host(machines - 2), Keep::None));
    let crash_noticed_after = fleet.until_alive(machines - 2)?;
    let node = fleet.sim.machines[fleet.leader].host.as_mut().and_then(|host| host.node.take());
    let with_node = allocated();
    drop(node);
    let memory = with_node.saturating_sub(allocated());
    Ok(FleetCost {
        joined_after,
        idle_traffic,
        busy_traffic,
        kill_noticed_after,
        crash_noticed_after,
        memory,
    })
}

impl Fleet {
    fn pass(&mut self, time: Duration) -> Result<(), String> {
        let until = self.sim.now + time;
        while self.sim.now < until && !self.sim.is_finished() && self.heap.advance(&mut self.sim) {}
        let found = self.sim.checkers.violations().iter().map(|it| (it.checker, &it.text));
        let failed = self.sim.own_checks.failed().iter().map(|it| (it.checker, &it.text));
        match found.chain(failed).next() {
            Some((checker, text)) => Err(format!("violated {checker}: {text}")),
            None => Ok(()),
        }
    }

    fn cause(&mut self, action: Action) {
        self.sim.steps.push(Step { at: Duration::ZERO, action });
        self.sim.on_step(self.sim.steps.len() - 1);
    }

    fn traffic(&mut self) -> Result<u64, String> {
        let before = self.sim.traffic[self.leader];
        self.pass(Duration::from_secs(SPAN_SECS))?;
        if self.sim.leader() != Some(self.leader) {
            return Err("the leader has changed".to_owned());
        }
        Ok((self.sim.traffic[self.leader] - before) / SPAN_SECS)
    }

    /// Returns the time until the leader lists exactly this many nodes as alive.
    fn until_alive(&mut self, count: usize) -> Result<Duration, String> {
        let begun = self.sim.now;
        while self.sim.now < begun + WAIT_MAX {
            self.sim.ask(Requester::Operator, self.leader, |_, _| Request::Members);
            self.pass(Duration::from_millis(50))?;
            let members = self.sim.cluster_checkers().reports.take_members(self.leader);
            if members.iter().filter(|it| it.status == MemberStatus::Alive).count() == count {
                return Ok(self.sim.now.saturating_since(begun));
            }
        }
        Err(format!("the leader does not list {count} nodes as alive"))
    }

    /// Saves a job for all agents.
    fn save_job(&mut self, schedule: &str) {
        self.sim.ask(Requester::Nobody, self.leader, |sim, op| {
            let spec = JobSpec {
                tags: StringMap::from([(POOL.0.to_owned(), POOL.1.to_owned())]),
                concurrency: Concurrency::Allow,
                ..sim.job("all", schedule.to_owned(), op)
            };
            Request::Write(Write::PutJob(Arc::new(spec)))
        });
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn dead_agent_is_noticed_and_runs_cost_more_than_rest() {
        let cost = measure(3, true, || 0).unwrap();
        assert!(cost.idle_traffic < cost.busy_traffic, "{cost:?}");
        assert!(cost.kill_noticed_after < cost.crash_noticed_after, "{cost:?}");
    }
}
