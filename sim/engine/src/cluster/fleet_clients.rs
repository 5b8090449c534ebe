//! Clients of a cluster whose agents have slots. The option `fleet` of a plan is the number of
//! their jobs. They save, run and cancel these, and drain, resume and forget agents.

use std::sync::Arc;
use std::time::Duration;

use cronclave_core::id::{ExecutionId, JobName};
use cronclave_core::jobs::job::JobSpec;
use cronclave_core::jobs::json::parse_job;
use cronclave_core::jobs::nodes::NodeChange;
use cronclave_core::jobs::pause_scope::Scope;
use cronclave_core::jobs::valid;
use cronclave_core::node::request::{Consistency, Request, Write};
use cronclave_core::state::State;
use cronclave_core::state::command::ClusterRule;
use cronclave_core::state::level::Level;
use serde_json::json;

use super::Sim;
use super::machine::{POOL, SSD};
use crate::check::fleet::{JOB_PREFIX, slots_of};
use crate::check::observations::OpId;

impl Sim {
    /// Returns the next request of a client to the server `via`.
    pub(super) fn some_fleet_request(&mut self, op: OpId, via: usize) -> Request {
        let host = self.machines[via].host.as_deref().filter(|host| host.is_at_rest());
        let state = host.and_then(|host| host.view().state());
        let state = state.filter(|state| state.level() >= Level::FLEET);
        let write = state.and_then(|state| self.some_fleet_write(&state, op));
        write.map_or(Request::Read(Consistency::Linearizable), Request::Write)
    }

    fn some_fleet_write(&mut self, state: &State, op: OpId) -> Option<Write> {
        let number = self.draws.load.index(self.options.fleet.into());
        let name = JobName::new(&format!("{JOB_PREFIX}{number}")).ok()?;
        let agent = self.options.servers + self.draws.load.index(self.options.agents);
        let node = self.machines[agent].config.name.clone();
        let scope = Scope::Job(name.clone());
        Some(match self.draws.load.number(0..=99) {
            _ if state.job(&name).is_none() => self.some_fleet_job(&name, op),
            _ if state.pauses().get(&scope).is_some() => Write::Rule(ClusterRule::Resume { scope }),
            0..=3 => self.some_fleet_job(&name, op),
            4 => Write::DeleteJob(name),
            5..=7 => {
                let open: Vec<ExecutionId> = state.open().map(|record| record.id).collect();
                Write::Cancel { execution: self.one_of(&open)?, reason: "not needed".to_owned() }
            }
            8..=9 => {
                let lasts = Some(Duration::from_secs(self.draws.load.number(2..=12)));
                Write::Node(node, NodeChange::Drain { lasts, reason: "new kernel".to_owned() })
            }
            10 => Write::Node(node, NodeChange::Resume),
            11..=12 => Write::Node(node, NodeChange::Forget),
            13..=17 => Write::ForceJob(name),
            _ => Write::RunJob(name),
        })
    }

    fn some_fleet_job(&mut self, name: &JobName, op: OpId) -> Write {
        let tags = match self.draws.load.number(0..=19) {
            0..=13 => json!({ POOL.0: format!("{}:1", POOL.1) }),
            14..=15 => json!({ SSD.0: format!("{}:1", SSD.1) }),
            16 => json!({ "role": "cronclave:1" }),
            17..=18 => json!({ POOL.0: format!("{}:2", POOL.1) }),
            _ => json!({ SSD.0: SSD.1 }),
        };
        let every = self.draws.load.number(1..=3) * u64::from(self.options.period);
        let mut job = json!({
            "name": name.as_str(),
            "schedule": format!("@every {every}s"),
            "executor": "shell",
            "executor_config": { "command": format!("op-{}", op.0) },
            "tags": tags,
            "slots": slots_of(name),
            "priority": self.one_of(&[0, 0, 5, 10, -3]),
            "misfire_grace": self.one_of(&["6s", "12s", "20s"]),
            "retries": self.one_of(&[0, 0, 0, 1]),
            "concurrency": self.one_of(&["allow", "allow", "allow", "allow", "forbid", "queue"]),
            "sticky": self.happens(30),
        });
        if self.happens(25) {
            job["prefer"] = json!({ SSD.0: SSD.1 });
        }
        if self.happens(30) {
            job["pause_after_failures"] = json!(self.draws.load.number(2..=3));
        }
        let spec = parse_job(job.to_string().as_bytes(), &valid::check_schedule);
        let spec: JobSpec = spec.unwrap_or_else(|error| panic!("{job} is not valid: {error}"));
        Write::PutJob(Arc::new(spec))
    }
}
