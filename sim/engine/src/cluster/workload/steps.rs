//! Random jobs with steps, and the results of their processes.
//!
//! Each command has the id of the write that saved it, and the result `id` names the execution that
//! gave it. So the checker `steps` sees which version a process runs, and whose results it reads.

use std::collections::BTreeSet;

use cronclave_core::id::{ExecutionId, JobName};
use cronclave_core::jobs::options::JobOption;
use cronclave_core::jobs::run_values::{Datum, Values};
use cronclave_core::state::level::Level;
use serde_json::{Value, json};

use super::{Client, job_name};
use crate::cluster::Sim;

/// The values of the parameter `mode`.
pub(super) const MODES: [&str; 2] = ["changes", "full"];

/// The most steps of a job, without one that always runs.
const STEPS_MAX: u64 = 5;

/// What a later step has to know about an earlier one.
#[derive(Clone, Debug, Default)]
struct Drawn {
    /// The steps that have ended when it is decided.
    before: BTreeSet<usize>,
    has_no_results: bool,
    is_link: bool,
    has_items: bool,
    has_many_nodes: bool,
}

impl Sim {
    /// Returns the results of a process of a step. Seldom it forgets them.
    pub(in crate::cluster) fn some_results(&mut self, execution: ExecutionId) -> Values {
        let most = if self.process_uses("long-list") { 20 } else { 3 };
        let draws = &mut self.draws.run;
        let count = draws.number(0..=most);
        let list: Value = (0..count).map(|at| format!("x{execution}.{at}")).collect();
        let all = [("id", json!(format!("x{execution}"))), ("count", json!(count)), ("list", list)];
        let all = all.iter().map(|(name, value)| ((*name).to_owned(), Datum::from(value)));
        if draws.chance(20_000) { Values::new() } else { all.collect() }
    }
}

impl Client<'_> {
    /// Returns the steps for `job`.
    pub(super) fn steps(&mut self, name: &JobName, job: &Value) -> Value {
        let has_many_nodes = !job["tags"].is_null() && job["tags"] != self.tags(":1");
        let (mut steps, mut drawn) = (Vec::new(), Vec::<Drawn>::new());
        let count = self.draws.number(1..=STEPS_MAX) as usize;
        for at in 0..count + usize::from(self.happens(60)) {
            let mut step = json!({ "name": format!("s{at}"), "may_fail": self.happens(15) });
            let mut own = Drawn { has_many_nodes, ..Drawn::default() };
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
                    step["run_on"] = json!(self.pick(&["failure", "completion", "completion"]));
                }
            }
            own.has_no_results = self.happens(10);
            if own.has_no_results {
                step["executor"] = json!("approval");
                step["executor_config"] = json!({ "timeout": "3s" });
            } else if self.add_link(&mut step, &mut own, name).is_none() {
                self.add_work(&mut step, &mut own, &drawn);
                self.add_options(&mut step, name, job);
            }
            steps.push(step);
            drawn.push(own);
        }
        // The order in the file means nothing.
        steps.rotate_left(self.draws.index(count));
        Value::Array(steps)
    }

    /// Perhaps lets a step run another job, or wait for one. Mostly that is an earlier job of its
    /// team. Any other may be missing or foreign, or close a cycle.
    fn add_link(&mut self, step: &mut Value, own: &mut Drawn, name: &JobName) -> Option<()> {
        let is_call = self.uses("job-step", Level::LINKS);
        if !is_call && !self.uses("wait-step", Level::LINKS) {
            return None;
        }
        let (options, state, is_any) = (self.options, self.state, self.happens(10));
        let team = |job: &JobName| state.teams().owner_of(job.as_str());
        let all = (0..options.jobs).map(|number| job_name(options, number));
        let fit = all.filter(|it| it != name && (is_any || (it < name && team(it) == team(name))));
        let Some(other) = self.one_of(fit).filter(|_| self.happens(60)) else {
            self.used.pop();
            return None;
        };
        let (mut config, spec) =
            (json!({ "job": other.as_str() }), state.job(&other).map(|it| &it.spec));
        if !is_call || self.happens(40) {
            config["timeout"] = json!(self.pick(&["1s", "4s", "12s"]));
        }
        if !is_call && self.happens(50) {
            config["date"] = json!("${run:time}");
        }
        if is_call && spec.is_some_and(|it| !it.rules().params.is_empty()) {
            config["params"] = json!({ "mode": "${param:mode}" });
        }
        (own.is_link, own.has_many_nodes) = (true, false);
        own.has_no_results = !is_call || self.happens(40);
        if !own.has_no_results {
            let from = if spec.is_some_and(|it| it.is_workflow()) { "/s0" } else { "" };
            step["results"] = json!({ "id": from, "count": from, "list": from });
        }
        own.has_items = is_call && self.happens(15);
        if own.has_items {
            step["for_each"] = json!(["eu", "us"]);
        }
        (step["executor"], step["executor_config"]) =
            (json!(if is_call { "job" } else { "wait" }), config);
        Some(())
    }

    /// Gives a step its command, and perhaps a condition, elements or other nodes.
    fn add_work(&mut self, step: &mut Value, own: &mut Drawn, drawn: &[Drawn]) {
        let givers: Vec<usize> =
            own.before.iter().copied().filter(|at| !drawn[*at].has_no_results).collect();
        let mut command = self.command() + "${run:time} ${param:mode}";
        for giver in &givers {
            let default = if self.happens(90) { "|or=none" } else { "" };
            command += &format!(" ${{result:s{giver}.id{default}}}");
        }
        if self.uses("date-filters", Level(10)) {
            command += " ${run:date|offset=-1d} ${run:time|offset=+90min|format=%s}";
        }
        step["executor_config"] = json!({ "command": command, "shell": "true" });
        if self.uses("image-tag", Level(10)) {
            // A step with items or several nodes gives a list, which is no tag.
            let tag = givers
                .first()
                .map_or("${param:mode}".to_owned(), |at| format!("${{result:s{at}.id|or=none}}"));
            step["executor"] = json!("docker");
            step["executor_config"] = json!({ "command": command, "image": format!("app:{tag}") });
        }
        step["results"] = json!(["id", "count", "list"]);
        let giver = self.one_of(givers);
        let single = giver.filter(|at| !drawn[*at].has_items && !drawn[*at].has_many_nodes);
        if self.happens(20) {
            step["if"] = match single {
                Some(at) => json!({ "result": format!("s{at}.count"), "above": 0, "or": 1 }),
                None => json!({ "param": "mode", "is": "full" }),
            };
        }
        if let Some(at) = single
            && self.uses("boolean-condition", Level(11))
        {
            step["if"] =
                json!({ "result": format!("s{at}.count"), "is": self.happens(50), "or": "True" });
        }
        match (self.draws.number(0..=9), giver) {
            (0..=2, _) => {
                own.has_items = true;
                let name = if single.is_some() { "list" } else { "id" };
                step["for_each"] = match giver.filter(|_| self.happens(60)) {
                    Some(at) => json!({ "result": format!("s{at}.{name}") }),
                    // Around the default of `at_once`, and beyond the items with one digit.
                    None if self.uses("long-list", Level::STEPS) => {
                        (0..self.pick(&[9, 10, 11, 20])).map(|at| format!("i{at}")).collect()
                    }
                    None if self.happens(50) => json!({ "param": "items" }),
                    None => json!(["eu", "us", "asia"]),
                };
            }
            (3 | 4, _) => {
                own.has_many_nodes = true;
                let count = self.pick(&["", ":2"]);
                step["tags"] = self.tags(count);
            }
            (5 | 6, Some(at)) if !drawn[at].has_items && !drawn[at].is_link => {
                own.has_many_nodes = drawn[at].has_many_nodes;
                step["same_node_as"] = json!(format!("s{at}"));
            }
            _ => {}
        }
        if (own.has_items || own.has_many_nodes) && self.happens(70) {
            step["at_once"] = json!(self.draws.number(1..=2));
        }
    }

    /// Gives a step a label, or its own values for options of the job.
    fn add_options(&mut self, step: &mut Value, name: &JobName, job: &Value) {
        let (key, value) = self.label();
        if job["metadata"][&key].is_null() && self.uses("metadata", Level::STEPS) {
            step["metadata"] = json!({ key: value });
        }
        let others = ["node_wait", "max_runtime", "output"];
        for option in JobOption::all() {
            let is_of_steps = option.name.starts_with("retry_") || others.contains(&option.name);
            if is_of_steps && self.happens(20) && self.uses(option.name, Level::STEPS) {
                step[option.name] = self.value(option, name, job);
            }
        }
        if self.happens(20) {
            step["retries"] = json!(self.draws.number(0..=2));
        }
    }
}
