//! Makes a failing plan smaller, so that it still fails in the same way: [`shrink`].
//!
//! First each aim moves to the time of its strike, so that it no longer depends on the others.
//! Steps are removed in ever smaller groups (delta debugging: Zeller and Hildebrandt, 2002). Then
//! the run gets shorter, machines are removed, and options are set to those of a quiet cluster.
//! Each change is kept if the same checker still reports a violation.
//!
//! Any fault that never ends can keep something from happening. So if a plan fails because
//! something did not happen, each remaining fault keeps its end, and the cluster keeps the time
//! that it needs without faults. If the plan's expectations are about its faults, all of them stay.

use std::panic::{AssertUnwindSafe, catch_unwind};
use std::time::{Duration, Instant};

use cronclave_sim_engine::plan::{Action, Features, Options, Plan, Range, Step, Target};
use cronclave_sim_engine::run::{Class, Look, Report, World, run};

/// Limits for the search.
#[derive(Clone, Copy, Debug)]
pub struct Limits {
    /// The longest time.
    pub time: Duration,
    /// The most runs.
    pub runs: usize,
}

impl Default for Limits {
    fn default() -> Self {
        Self { time: Duration::from_secs(300), runs: 2_000 }
    }
}

/// The result of the search.
#[derive(Clone, Debug)]
pub struct Shrunk {
    /// The smallest plan that was found.
    pub plan: Plan,
    /// The checker that reports a violation in it.
    pub checker: String,
    /// The violation.
    pub text: String,
    /// Number of runs that were needed.
    pub runs: usize,
}

/// Runs a plan. A panic of the simulator is returned as an error.
pub fn run_safely(plan: &Plan, world: World, look: Look) -> Result<Report, String> {
    catch(|| run(plan, world, look))
}

fn catch(run: impl FnOnce() -> Report) -> Result<Report, String> {
    catch_unwind(AssertUnwindSafe(run)).map_err(|panic| {
        let text = panic.downcast_ref::<String>().map(String::as_str);
        let text = text.or_else(|| panic.downcast_ref::<&str>().copied());
        text.unwrap_or("a panic without a text").to_owned()
    })
}

/// Returns the first violation in a run of the plan, with its checker.
pub fn complaint(plan: &Plan, world: World) -> Option<(String, String)> {
    complaint_of(|| run(plan, world, Look::default()))
}

/// Returns the first violation in a run, with its checker.
pub fn complaint_of(run: impl FnOnce() -> Report) -> Option<(String, String)> {
    match catch(run) {
        Ok(report) => report.violation().map(|found| (found.checker.clone(), found.text.clone())),
        Err(text) => Some(("unwinds".to_owned(), text)),
    }
}

/// Makes a failing plan smaller. Returns `None` if it does not fail.
pub fn shrink(plan: &Plan, world: World, limits: Limits) -> Option<Shrunk> {
    let (checker, text) = complaint(plan, world)?;
    let shrunk = Shrunk { plan: plan.clone(), checker, text, runs: 1 };
    let mut shrinker = Shrinker { shrunk, world, until: Instant::now() + limits.time, limits };
    shrinker.pin_aims();
    loop {
        let before = shrinker.shrunk.plan.clone();
        shrinker.drop_steps();
        shrinker.shorten();
        shrinker.drop_machines();
        shrinker.quieten();
        if shrinker.is_over() || shrinker.shrunk.plan == before {
            return Some(shrinker.shrunk);
        }
    }
}

/// Returns the plan with each aim at the time at which it has struck in this run, and without those
/// that have not.
pub fn pinned(plan: &Plan, report: &Report) -> Plan {
    let mut plan = plan.clone();
    plan.steps.retain(|step| !matches!(step.action, Action::Aim(_)));
    plan.steps.extend(report.hits.iter().map(|hit| hit.step.clone()));
    plan.steps.sort_by_key(|step| step.at);
    plan
}

struct Shrinker {
    shrunk: Shrunk,
    world: World,
    until: Instant,
    limits: Limits,
}

impl Shrinker {
    fn is_over(&self) -> bool {
        self.shrunk.runs >= self.limits.runs || Instant::now() >= self.until
    }

    /// Accepts a smaller plan if the same checker reports a violation.
    fn try_plan(&mut self, plan: Plan) -> bool {
        // The result is stored as a text, which has to be read again.
        if self.is_over() || plan == self.shrunk.plan || plan.to_string().parse::<Plan>().is_err() {
            return false;
        }
        self.shrunk.runs += 1;
        match complaint(&plan, self.world) {
            Some((checker, text)) if checker == self.shrunk.checker => {
                self.shrunk.plan = plan;
                self.shrunk.text = text;
                true
            }
            Some(_) | None => false,
        }
    }

    fn pin_aims(&mut self) {
        if self.shrunk.plan.aims().next().is_some() {
            self.shrunk.runs += 1;
            if let Ok(report) = run_safely(&self.shrunk.plan, self.world, Look::default()) {
                self.try_plan(pinned(&self.shrunk.plan, &report));
            }
        }
    }

    fn drop_steps(&mut self) {
        if speaks_of_faults(&self.shrunk.checker) {
            return;
        }
        let mut size = self.shrunk.plan.steps.len().div_ceil(2);
        while size > 0 && !self.is_over() {
            let mut at = 0;
            while at < self.shrunk.plan.steps.len() && !self.is_over() {
                let mut plan = self.shrunk.plan.clone();
                let end = (at + size).min(plan.steps.len());
                let gone: Vec<Step> = plan.steps.drain(at..end).collect();
                let is_fair = Class::of(&self.shrunk.checker) != Class::Liveness
                    || gone.iter().all(|step| !ends_any(step, &plan));
                if !is_fair || !self.try_plan(plan) {
                    at += size;
                }
            }
            size /= 2;
        }
    }

    /// Shortens the run: it ends right after the last step, or in the middle. If something did not
    /// happen, only the faults get shorter, because servers need time to found a cluster, to
    /// recover and to answer.
    fn shorten(&mut self) {
        let is_owed_time = Class::of(&self.shrunk.checker) == Class::Liveness;
        for part in [2, 4, 8].into_iter().filter(|_| !is_owed_time) {
            let plan = self.shrunk.plan.clone();
            let last = plan.steps.last().map_or(Duration::ZERO, |step| step.at);
            let end = last + (plan.end - last) / part;
            self.try_plan(Plan { end, ..plan });
        }
        // Long pauses between steps become short.
        let mut number = 0;
        while number < self.shrunk.plan.steps.len() && !self.is_over() {
            let mut plan = self.shrunk.plan.clone();
            let before = if number == 0 { Duration::ZERO } else { plan.steps[number - 1].at };
            let pause = plan.steps[number].at - before;
            let is_broken = number > 0 && plan.steps[number - 1].action.is_fault();
            if pause > Duration::from_secs(1) && (is_broken || !is_owed_time) {
                let less = pause / 2;
                plan.steps[number..].iter_mut().for_each(|step: &mut Step| step.at -= less);
                plan.end -= less;
                if self.try_plan(plan) {
                    continue;
                }
            }
            number += 1;
        }
    }

    /// Removes machines that the plan does not name, the last ones first.
    fn drop_machines(&mut self) {
        if speaks_of_faults(&self.shrunk.checker) {
            return;
        }
        type Less = fn(&mut Options) -> bool;
        let fewer: [Less; 3] = [
            |options| less(&mut options.spares, 0),
            // Spares are numbered after the agents, and these after the servers.
            |options| options.spares == 0 && less(&mut options.agents, 0),
            |options| options.spares == 0 && options.agents == 0 && less(&mut options.servers, 1),
        ];
        for fewer in fewer {
            loop {
                let mut plan = self.shrunk.plan.clone();
                let shrunk = fewer(&mut plan.options) && is_sound(&plan);
                if !shrunk || !self.try_plan(plan) {
                    break;
                }
            }
        }
    }

    /// Sets one option after the other to the value of a quiet cluster.
    fn quieten(&mut self) {
        type Quiet = fn(&mut Options, &Options);
        let quieter: [Quiet; _] = [
            |options, _| options.loss = 0,
            |options, _| options.duplicate = 0,
            |options, _| options.tail = 0,
            |options, _| options.echo = 0,
            |options, _| options.skew = 0,
            |options, _| options.stress.limits.clear(),
            |options, _| options.stress.rare.clear(),
            |options, _| options.has_operator = false,
            |options, _| options.alerts = 0,
            |options, _| options.slow_receivers = 0,
            |options, _| options.turn = Range::micros(0, 0),
            |options, quiet| options.latency = quiet.latency,
            |options, quiet| {
                (options.regions, options.round_trip) = (quiet.regions, quiet.round_trip)
            },
            |options, quiet| options.sync = quiet.sync,
            |options, quiet| options.run = quiet.run,
            |options, _| options.fails = 0,
            |options, _| options.clients = options.clients.min(1),
            |options, quiet| options.rest = quiet.rest,
            |options, _| options.jobs = 1,
            |options, _| options.crowd = 0,
            |options, _| options.stock = (options.stock / 10).max(options.crowd),
            |options, _| options.stock = options.crowd,
            |options, quiet| options.features = quiet.features.clone(),
            |options, _| options.max_runs.clear(),
            |options, _| options.dial_out = 0,
            |options, _| options.live_restore = false,
            |options, _| options.volumes = false,
            |options, quiet| options.history = quiet.history,
            |options, quiet| options.leave_drain = quiet.leave_drain,
            |options, quiet| options.snapshot_kb = quiet.snapshot_kb,
            |options, quiet| options.segment_kb = quiet.segment_kb,
            |options, quiet| options.raft_multiplier = quiet.raft_multiplier,
            |options, quiet| options.grace = quiet.grace,
        ];
        let quiet = Options::default();
        for quieten in quieter {
            let mut plan = self.shrunk.plan.clone();
            quieten(&mut plan.options, &quiet);
            self.try_plan(plan);
        }
        let names = Vec::from_iter(Features::names());
        for names in [16, 4, 1].into_iter().flat_map(|size| names.chunks(size)) {
            let mut plan = self.shrunk.plan.clone();
            names.iter().for_each(|name| plan.options.features.set(name, 0));
            if plan != self.shrunk.plan {
                self.try_plan(plan);
            }
        }
        for limit in self.shrunk.plan.options.stress.limits.clone().keys() {
            let mut plan = self.shrunk.plan.clone();
            plan.options.stress.limits.remove(limit);
            self.try_plan(plan);
        }
    }
}

/// Returns whether violations of this checker depend on the plan's faults.
fn speaks_of_faults(checker: &str) -> bool {
    matches!(checker, "stands still" | "full disks" | "expectations")
}

/// Returns whether a step may end a fault that is still in the plan.
fn ends_any(step: &Step, plan: &Plan) -> bool {
    let (ended, all) = (step.action.targets(), step.action == Action::HealAll);
    let is_end = step.action.befalls_machines() && !step.action.is_fault();
    let concerns = |fault: &Step| {
        let broken = fault.action.targets();
        all || broken.is_empty() || broken.iter().any(|target| ended.contains(target))
    };
    let before = plan.steps.iter().take_while(|other| other.at <= step.at);
    is_end && before.filter(|other| other.action.is_fault()).any(concerns)
}

/// Decreases a count, if it stays at least `least`.
fn less(count: &mut usize, least: usize) -> bool {
    let is_more = *count > least;
    *count -= usize::from(is_more);
    is_more
}

/// Returns whether the plan names only machines that exist.
fn is_sound(plan: &Plan) -> bool {
    let machines = plan.options.machines();
    plan.steps.iter().flat_map(|step| step.action.targets()).all(|target| match target {
        Target::Host(host) => host < machines,
        Target::After(place) => place < plan.options.servers,
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    /// With this planted fault, each process starts twice.
    const FAILING: &str = "plan 1
servers 3
agents 2
clients 3
loss 100
mutant started-twice
t=7.000 pause n2
t=7.500 cut n1 n3
t=8.000 resume n2
t=8.500 mend n1 n3
t=9.000 kill n2
t=9.500 restart n2
t=10.000 heal all
t=20.000 end
";

    #[test]
    fn what_has_nothing_to_do_with_the_failure_goes() {
        let plan: Plan = FAILING.parse().unwrap();
        let limits = Limits { runs: 60, ..Limits::default() };
        let shrunk = shrink(&plan, World::Heap, limits).unwrap();
        assert_eq!(shrunk.checker, "run ledger");
        assert_eq!(shrunk.plan.steps, []);
        assert_eq!((shrunk.plan.options.servers, shrunk.plan.options.agents), (1, 0));
        assert!(shrunk.plan.options.loss == 0 && shrunk.plan.options.clients == 1);
        assert!(shrunk.runs <= 60);
    }

    #[test]
    fn what_ends_a_fault_goes_with_it_and_not_before() {
        let plan: Plan = FAILING.parse().unwrap();
        let ends = |plan: &Plan, at: usize| ends_any(&plan.steps[at], plan);
        let all: Vec<bool> = (0..plan.steps.len()).map(|at| ends(&plan, at)).collect();
        assert_eq!(all, [false, false, true, true, false, true, true]);
        let mut less = plan;
        less.steps.remove(0);
        assert!(!ends(&less, 1), "nothing is paused that could go on");
        less.steps.retain(|step| !step.action.is_fault());
        assert!(!(0..less.steps.len()).any(|at| ends(&less, at)));
    }

    #[test]
    fn who_is_to_do_something_keeps_the_time_for_it() {
        let text = "plan 1\nt=6 kill n1\nt=7 kill n2\nt=16 expect progress n1,n2,n3\nt=25 end";
        let plan: Plan = text.parse().unwrap();
        let shrunk = shrink(&plan, World::Heap, Limits::default()).unwrap();
        assert_eq!(shrunk.checker, "progress");
        let at: Vec<u64> = shrunk.plan.steps.iter().map(|step| step.at.as_secs()).collect();
        assert_eq!(at[0], 6, "time to found a cluster: {}", shrunk.plan);
        let asked = at.last().unwrap();
        assert_eq!(shrunk.plan.end.as_secs(), asked + 9, "time to answer: {}", shrunk.plan);
    }

    #[test]
    fn a_plan_that_does_not_fail_is_not_made_smaller() {
        let plan: Plan = "plan 1\nservers 1\nagents 0\nt=8 end".parse().unwrap();
        assert!(shrink(&plan, World::Heap, Limits::default()).is_none());
    }
}
