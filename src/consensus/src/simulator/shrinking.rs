//! Looks for a smaller run that fails in the same way: [`shrink`].

use super::plan::Plan;
use super::runs::{Failure, check_size, random_plan, run_plan};
use super::setup::SETUP_LEN;
use super::steps::simpler_steps;
use super::workload::Workload;

/// Greatest number of runs for one failure, so that a slow workload still gets a result.
const RUNS_MAX: usize = 1_000;

/// Returns a failure of the same check with as few servers, faults and requests as it can find in
/// 1,000 runs. Its [`plan`](Failure::plan) repeats it, and its text says how.
///
/// Each run gets a workload from `new_workload`, which has to be like the one that has failed. A
/// failure that this does not repeat, such as one of [`tolerated_losses`](super::tolerated_losses),
/// is returned as it is.
pub fn shrink<W: Workload>(mut new_workload: impl FnMut() -> W, failure: Failure) -> Failure {
    let Failure { servers, seed, .. } = failure;
    if check_size(servers, seed).is_err() {
        return failure;
    }
    let plan = failure.plan.as_deref().cloned().unwrap_or_else(|| random_plan::<W>(servers, seed));
    let mut fail = |plan: &Plan| run_plan(new_workload(), plan, true).err();
    let Some(mut smallest) = fail(&plan).filter(|it| it.reason == failure.reason) else {
        return failure;
    };
    let check = check_of(&failure);
    let plan = smallest_plan(plan, &mut |plan| {
        fail(plan).filter(|it| check_of(it) == check).map(|it| smallest = it).is_some()
    });
    Failure { plan: Some(Box::new(plan)), ..smallest }
}

/// Returns the name of the check that has failed. Of another panic, it returns the first words.
fn check_of(failure: &Failure) -> String {
    failure.reason.chars().take_while(|it| *it != ':').filter(|it| !it.is_ascii_digit()).collect()
}

/// Takes each change of `plan` with which it still `fails`, until there is none.
fn smallest_plan(plan: Plan, fails: &mut dyn FnMut(&Plan) -> bool) -> Plan {
    let mut search = Search { plan, runs: 0, fails };
    loop {
        let before = search.plan.clone();
        search.remove_servers();
        search.remove_steps();
        search.simplify();
        if search.plan == before {
            return before;
        }
    }
}

struct Search<'a> {
    /// The smallest plan that is known to fail.
    plan: Plan,
    runs: usize,
    fails: &'a mut dyn FnMut(&Plan) -> bool,
}

impl Search<'_> {
    /// Keeps an edit if the plan still fails with it. Returns whether it does.
    fn attempt(&mut self, edit: impl FnOnce(&mut Plan)) -> bool {
        let mut plan = self.plan.clone();
        edit(&mut plan);
        if plan == self.plan || self.runs == RUNS_MAX {
            return false;
        }
        self.runs += 1;
        let fails = (self.fails)(&plan);
        if fails {
            self.plan = plan;
        }
        fails
    }

    fn remove_servers(&mut self) {
        for servers in 1..self.plan.servers {
            if self.attempt(|it| it.servers = servers) {
                return;
            }
        }
    }

    /// Removes ever shorter ranges of steps. It begins at the end, which a failure cuts off.
    fn remove_steps(&mut self) {
        let mut len = self.plan.steps.len();
        while len > 0 {
            let mut end = self.plan.steps.len();
            while end > 0 {
                let start = end.saturating_sub(len);
                self.attempt(|it| drop(it.steps.drain(start..end)));
                end = start;
            }
            len /= 2;
        }
    }

    /// Lets each step do less, and takes the first choice of each setting.
    fn simplify(&mut self) {
        self.attempt(|it| it.settings = [0; SETUP_LEN]);
        for at in 0..SETUP_LEN {
            self.attempt(|it| it.settings[at] = 0);
        }
        for at in 0..self.plan.steps.len() {
            for way in 0..simpler_steps(self.plan.steps[at]).len() {
                self.attempt(|it| it.steps[at] = simpler_steps(it.steps[at])[way]);
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn plan(steps: usize) -> Plan {
        let steps = (0..steps).map(|at| [at as u8, 7, 7, 7]).collect();
        Plan { servers: 7, seed: 1, settings: [9; SETUP_LEN], steps }
    }

    #[test]
    fn only_the_causes_of_a_failure_remain() {
        let smallest = smallest_plan(plan(40), &mut |it| {
            let has = |action: u8| it.steps.iter().find(|step| step[0] == action);
            it.servers >= 3 && has(5).is_some() && has(30).is_some_and(|step| step[2] == 7)
        });
        assert_eq!(smallest.to_string(), "3-1-0-05000000-1e000700");
    }

    #[test]
    fn the_number_of_runs_is_limited() {
        let mut runs = 0;
        let smallest = smallest_plan(plan(250), &mut |_| {
            runs += 1;
            false
        });
        assert_eq!((smallest, runs), (plan(250), RUNS_MAX));
    }
}
