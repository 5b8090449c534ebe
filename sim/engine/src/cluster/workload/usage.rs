//! Which features a run has really used: a request when it was carried out, an option of a job or
//! a node when a process started with it, and a fault when its step was taken.

use std::collections::{BTreeMap, BTreeSet};

use cronclave_core::dispatch::launch::LaunchSpec;
use cronclave_core::id::JobName;
use cronclave_core::node::request::Reply;
use cronclave_core::state::command_result::Applied;

use crate::check::clients::linearizability::token;
use crate::check::observations::{Answer, OpId};
use crate::cluster::Sim;
use crate::plan::{Action, Features};

/// Faults, by the words of their steps.
const FAULTS: &str = "crash ambush kill stop pause suspend isolate partition cut hang lag break \
                      loss full slow fail-sync fail-read fail-exec jump drift move expel lead \
                      leave remove wipe rot lose set-back copy";

/// Properties of the node that starts a process.
const NODES: [&str; 6] = ["dial-out", "max-runs", "live-restore", "limits", "provoke", "snapshots"];

/// Returns the names of all features that a run can use.
pub fn all_features() -> impl Iterator<Item = &'static str> {
    Features::names().chain(NODES).chain(FAULTS.split(' '))
}

#[derive(Debug, Default)]
pub(in crate::cluster) struct Usage {
    /// The features of the requests without an answer.
    pub(super) requests: BTreeMap<OpId, Vec<&'static str>>,
    /// The features of the jobs that have not run yet, by their write and their name.
    pub(super) jobs: BTreeMap<(OpId, JobName), Vec<&'static str>>,
    pub(in crate::cluster) used: BTreeSet<&'static str>,
    #[cfg(test)]
    pub(in crate::cluster) asked: Vec<cronclave_core::node::request::Request>,
}

impl Usage {
    pub(super) fn on_answer(&mut self, op: OpId, answer: &Answer) {
        let features = self.requests.remove(&op).unwrap_or_default();
        let Answer::Reply(reply) = answer else { return };
        let is_rejected =
            matches!(reply, Reply::Written(it) if matches!(**it, Applied::Rejected(_)));
        if !is_rejected && !matches!(reply, Reply::Failed(_)) {
            self.used.extend(features);
        }
    }

    pub(in crate::cluster) fn on_step(&mut self, action: &Action) {
        if action.is_fault() {
            let text = action.to_string();
            let is_named = |fault: &&str| text.split([' ', '=']).any(|word| word == *fault);
            self.used.extend(FAULTS.split(' ').filter(is_named));
        }
    }
}

impl Sim {
    /// A process starts on `host`.
    pub(in crate::cluster) fn note_usage(&mut self, host: usize, spec: &LaunchSpec) {
        let (usage, options) = (&mut self.workload.usage, &self.options);
        let op = spec.config.get("command").and_then(|it| token(it.split(' ').next()?));
        let of_job = op.and_then(|op| usage.jobs.remove(&(op, spec.job.clone())));
        usage.used.extend(of_job.into_iter().flatten());
        let is_avoided = spec.run.lease.is_some()
            && (0..self.machines.len()).any(|it| self.machines[it].lacks_leases(options, it));
        usage.used.extend(is_avoided.then_some("no-leases"));
        let has = [
            options.dials_out(host),
            self.machines[host].max_runs.is_some(),
            options.live_restore && self.machines[host].boots > 1,
            !options.stress.limits.is_empty(),
            !options.stress.rare.is_empty(),
            self.totals.snapshots.0 > 0,
        ];
        usage.used.extend(NODES.into_iter().zip(has).filter(|it| it.1).map(|it| it.0));
    }

    /// Decides whether a process uses a feature.
    pub(in crate::cluster) fn process_uses(&mut self, feature: &'static str) -> bool {
        let is_used = self.now < self.end
            && self.draws.run.chance(self.options.features.get(feature) * 10_000);
        self.workload.usage.used.extend(is_used.then_some(feature));
        is_used
    }

    pub(crate) fn features_used(&self) -> BTreeSet<&'static str> {
        self.workload.usage.used.clone()
    }
}

#[cfg(all(test, feature = "planted-faults"))]
mod tests {
    use std::any::type_name;
    use std::fmt::Debug;

    use cronclave_core::jobs::access::AccessChange;
    use cronclave_core::jobs::nodes::NodeChange;
    use cronclave_core::node::request::{Request, Write};
    use cronclave_core::state::command::ClusterRule;
    use cronclave_core::state::run_command::{BackfillChange, RunCommand};
    use cronclave_scheduler::state::trust::TrustChange;
    use serde::de::DeserializeOwned;

    use super::*;
    use crate::heap::Heap;
    use crate::plan::{FROM_BACKUP, RECOVERY, WHOLE, generate};
    use crate::run::Look;

    /// Returns the variants of an enum, which serde lists in its error for an unknown one.
    fn declared<T: DeserializeOwned + Debug>() -> Vec<String> {
        let error =
            serde_json::from_str::<T>("\"?\"").expect_err("no variant has this name").to_string();
        let names = error.split('`').skip(3).step_by(2);
        let all = Vec::from_iter(names.map(|name| format!("{}::{name}", type_name::<T>())));
        assert!(all.len() > 1, "{error}");
        all
    }

    /// Returns the variants of [`Request`]. It does not compile unless all are given.
    macro_rules! requests {
        ($($name:ident)+) => {{
            let _ = |request: Request| match request { $(Request::$name { .. })|+ => () };
            vec![$(format!("{}::{}", type_name::<Request>(), stringify!($name))),+]
        }};
    }

    fn variant<T: Debug>(value: &T) -> String {
        format!(
            "{}::{}",
            type_name::<T>(),
            format!("{value:?}").split([' ', '(']).next().unwrap_or_default()
        )
    }

    #[expect(clippy::wildcard_enum_match_arm, reason = "the others contain no enum of requests")]
    fn variants(request: &Request) -> Vec<String> {
        let write = match request {
            Request::Write(write) | Request::WriteBy(_, write) => write,
            Request::Transaction(_, parts) => parts.writes().next().expect("it has a part"),
            _ => return vec![variant(request)],
        };
        let inner = match write {
            Write::Rule(rule) => vec![variant(rule)],
            Write::Access(change) => vec![variant(change)],
            Write::Trust(change) => vec![variant(&**change)],
            Write::Node(_, change) => vec![variant(change)],
            Write::Run(command) => match &**command {
                it @ RunCommand::ChangeBackfill(.., change) => vec![variant(it), variant(change)],
                it => vec![variant(it)],
            },
            _ => Vec::new(),
        };
        [vec![variant(request), variant(write)], inner].concat()
    }

    #[test]
    fn seeds_use_every_job_option_request_and_fault() {
        let all = [
            requests!(Write WriteBy Transaction Read Executions ExecutionsAs Output Members Status
                Leave Remove HandOver),
            declared::<Write>(),
            declared::<ClusterRule>(),
            declared::<AccessChange>(),
            declared::<NodeChange>(),
            declared::<TrustChange>(),
            declared::<RunCommand>(),
            declared::<BackfillChange>(),
            all_features().map(str::to_owned).collect(),
        ];
        let mut unused = BTreeSet::from_iter(all.concat());
        // Only the leader proposes these.
        unused.remove(&variant(&RunCommand::KeepRequestIds(Vec::new())));
        unused.remove(&variant(&ClusterRule::EndPauses { scopes: Vec::new() }));
        // Short plans with backfills get there soonest.
        let plans = (0..2_000).map(generate).filter(|plan| plan.end.as_secs() < 30);
        // Few plans have careful clients that repeat whole runs.
        let whole = plans.clone().filter(|plan| plan.options.features.get(WHOLE) > 0).take(8);
        let usual = plans.filter(|plan| plan.options.features.get("backfill") > 10).take(100);
        for plan in whole.chain(usual) {
            let (mut sim, mut heap) = (Sim::new(&plan, Look::default()), Heap::default());
            // A recovery comes after the end of the plan.
            let goes_on = [RECOVERY, FROM_BACKUP].iter().any(|it| unused.contains(*it));
            while (sim.now < sim.end || goes_on) && !sim.is_finished() && heap.advance(&mut sim) {}
            let Usage { asked, used, .. } = &sim.workload.usage;
            let asked = BTreeSet::from_iter(asked.iter().flat_map(variants));
            unused.retain(|name| !asked.contains(name) && !used.contains(name.as_str()));
            if unused.is_empty() {
                return;
            }
        }
        panic!("no seed uses {unused:?}");
    }
}
