//! Random jobs with steps, and the results of their processes.
//!
//! Each command has the id of the write that saved it, and the result `id` names the execution that
//! gave it. So the checker `steps` sees which version a process runs, and whose results it reads.

use std::collections::BTreeSet;

use cronclave_core::id::{ExecutionId, JobName};
use cronclave_core::jobs::job::JobSpec;
use cronclave_core::jobs::json::parse_job;
use cronclave_core::jobs::run_values::{Datum, Values};
use cronclave_core::jobs::valid;
use serde_json::{Value, json};

use super::Sim;
use super::machine::POOL;
use crate::check::observations::OpId;

/// The values of the parameter `mode`.
pub(super) const MODES: [&str; 2] = ["changes", "full"];

/// The most steps of a job, without one that always runs.
const STEPS_MAX: u64 = 5;

/// What a later step has to know about an earlier one.
#[derive(Clone, Debug, Default)]
struct Drawn {
    /// The steps that have ended when it is decided.
    before: BTreeSet<usize>,
    is_approval: bool,
    has_elements: bool,
    has_many_nodes: bool,
}

impl Sim {
    /// Returns true `percent` times in a hundred.
    pub(super) fn happens(&mut self, percent: u32) -> bool {
        self.draws.load.chance(percent * 10_000)
    }

    pub(super) fn one_of<T: Clone>(&mut self, all: &[T]) -> Option<T> {
        (!all.is_empty()).then(|| all[self.draws.load.index(all.len())].clone())
    }

    /// Returns the results of a process of a step. Seldom it forgets them.
    pub(super) fn some_results(&mut self, execution: ExecutionId) -> Values {
        let draws = &mut self.draws.run;
        let count = draws.number(0..=3);
        let list: Value = (0..count).map(|at| format!("x{execution}.{at}")).collect();
        let all = [("id", json!(format!("x{execution}"))), ("count", json!(count)), ("list", list)];
        let all = all.iter().map(|(name, value)| ((*name).to_owned(), Datum::from(value)));
        if draws.chance(20_000) { Values::new() } else { all.collect() }
    }

    /// Returns a job with parameters: with steps, or one that goes through its nodes in turns.
    pub(super) fn some_step_job(&mut self, name: &JobName, has_steps: bool, op: OpId) -> JobSpec {
        let every = u64::from(self.options.period) * self.draws.load.number(4..=6);
        let mut job = json!({
            "name": name.as_str(),
            "displayname": format!("op-{}", op.0),
            "schedule": format!("*/{} * * * * *", every.min(30)),
            "timezone": self.one_of(&["UTC", "Asia/Kolkata"]),
            "concurrency": self.one_of(&["allow", "allow", "forbid", "queue", "replace"]),
            "retries": self.draws.load.number(0..=2),
            "retry_on": self.one_of(&["same", "other"]),
            "misfire_grace": "10s",
            "params": {
                "mode": { "type": "choice", "of": MODES, "default": self.one_of(&MODES) },
                "items": { "type": "list", "default": ["a", format!("op-{}", op.0)] },
            },
        });
        if has_steps {
            job["executor"] = json!("steps");
            job["steps"] = self.some_steps(op);
            if self.happens(70) {
                job["tags"] = self.tags_for(":1");
            }
        } else {
            job["executor"] = json!("shell");
            job["executor_config"] = json!({ "command": format!("op-{} ${{param:mode}}", op.0) });
            job["at_once"] = json!(self.draws.load.number(1..=2));
        }
        let spec = parse_job(job.to_string().as_bytes(), &valid::check_schedule);
        spec.unwrap_or_else(|error| panic!("{job} is not valid: {error}"))
    }

    /// Returns the tags of the agents, or else of the servers, with a count or without.
    fn tags_for(&self, count: &str) -> Value {
        let (key, value) = if self.options.agents == 0 { ("server", "true") } else { POOL };
        json!({ key: format!("{value}{count}") })
    }

    fn some_steps(&mut self, op: OpId) -> Value {
        let (mut steps, mut drawn) = (Vec::new(), Vec::<Drawn>::new());
        let count = self.draws.load.number(2..=STEPS_MAX) as usize;
        for at in 0..count + usize::from(self.happens(60)) {
            let mut step = json!({ "name": format!("s{at}"), "may_fail": self.happens(15) });
            let mut own = Drawn::default();
            if at == count {
                own.before.extend(0..at);
                step["run_on"] = json!("always");
                if self.happens(30) {
                    step["undoes"] = json!(["s0"]);
                }
            } else {
                let parents: Vec<usize> = (0..at).filter(|_| self.happens(50)).collect();
                own.before.extend(parents.iter().flat_map(|it| &drawn[*it].before).chain(&parents));
                step["parents"] = parents.iter().map(|it| format!("s{it}")).collect();
                if !parents.is_empty() && self.happens(35) {
                    step["run_on"] = json!(self.one_of(&["failure", "completion", "completion"]));
                }
            }
            own.is_approval = self.happens(10);
            if own.is_approval {
                step["executor"] = json!("approval");
                step["executor_config"] = json!({ "timeout": "3s" });
            } else {
                self.add_work(&mut step, &mut own, &drawn, op);
            }
            steps.push(step);
            drawn.push(own);
        }
        // The order in the file means nothing.
        steps.rotate_left(self.draws.load.index(count));
        Value::Array(steps)
    }

    /// Gives a step its command, and perhaps a condition, elements or other nodes.
    fn add_work(&mut self, step: &mut Value, own: &mut Drawn, drawn: &[Drawn], op: OpId) {
        let givers: Vec<usize> =
            own.before.iter().copied().filter(|at| !drawn[*at].is_approval).collect();
        let mut command = format!("op-{} ${{run:time}} ${{param:mode}}", op.0);
        for giver in &givers {
            let default = if self.happens(90) { "|or=none" } else { "" };
            command += &format!(" ${{result:s{giver}.id{default}}}");
        }
        step["executor_config"] = json!({ "command": command, "shell": "true" });
        step["results"] = json!(["id", "count", "list"]);
        let giver = self.one_of(&givers);
        let single = giver.filter(|at| !drawn[*at].has_elements && !drawn[*at].has_many_nodes);
        if self.happens(20) {
            step["if"] = match single {
                Some(at) => json!({ "result": format!("s{at}.count"), "above": 0, "or": 1 }),
                None => json!({ "param": "mode", "is": "full" }),
            };
        }
        match (self.draws.load.number(0..=9), giver) {
            (0..=2, _) => {
                own.has_elements = true;
                let name = if single.is_some() { "list" } else { "id" };
                step["for_each"] = match giver.filter(|_| self.happens(60)) {
                    Some(at) => json!({ "result": format!("s{at}.{name}") }),
                    None if self.happens(50) => json!({ "param": "items" }),
                    None => json!(["eu", "us", "asia"]),
                };
            }
            (3 | 4, _) => {
                own.has_many_nodes = true;
                let count = self.one_of(&["", ":2"]).unwrap_or_default();
                step["tags"] = self.tags_for(count);
            }
            (5 | 6, Some(at)) if !drawn[at].has_elements => {
                own.has_many_nodes = drawn[at].has_many_nodes;
                step["same_node_as"] = json!(format!("s{at}"));
            }
            _ => {}
        }
        if (own.has_elements || own.has_many_nodes) && self.happens(70) {
            step["at_once"] = json!(self.draws.load.number(1..=2));
        }
        if self.happens(20) {
            step["retries"] = json!(self.draws.load.number(0..=2));
        }
    }
}
