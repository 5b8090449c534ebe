//! Small edits of a job, as people make them between a failure and its repair.

use std::sync::Arc;

use cronclave_core::id::JobName;
use cronclave_core::jobs::json::parse_job;
use cronclave_core::jobs::valid;
use cronclave_core::node::request::Write;
use serde_json::{Value, json};

use super::steps::MODES;
use super::{Client, job_name};
use crate::check::clients::linearizability::token;
use crate::check::is_nightly;
use crate::plan::EDIT;

/// Time zones in which simulations begin on the same day.
const ZONES: [&str; 3] = ["UTC", "Europe/Berlin", "Asia/Kolkata"];

/// How often a client draws another edit if one does not fit the job.
const TRIES_MAX: usize = 6;

/// Returns the name of a step.
fn name_of(step: &Value) -> String {
    step["name"].as_str().unwrap_or_default().to_owned()
}

impl Client<'_> {
    /// Keeps the file of a job that this request saves.
    pub(super) fn remember_file(&mut self, job: &Value) {
        if self.features.get(EDIT) > 0 {
            self.memory.files.insert(self.op, job.clone());
        }
    }

    /// Edits a job. Mostly that is one with a problem, or one that such a job calls.
    pub(super) fn edit(&mut self, name: &JobName) -> Option<Write> {
        let state = self.state;
        let failing = Vec::from_iter(state.jobs_with_problems().cloned());
        let links = failing.iter().filter_map(|it| state.job(it));
        let links = Vec::from_iter(links.flat_map(|it| it.spec.rules().steps.links()));
        let all = failing.iter().cloned().chain(links.into_iter().map(|it| it.job));
        let name = self.one_of(all).filter(|_| self.happens(80)).unwrap_or_else(|| name.clone());
        let saved = self.memory.files.get(&token(&state.job(&name)?.spec.displayname)?)?.clone();
        (0..TRIES_MAX).find_map(|_| {
            let mut job = saved.clone();
            self.change(&name, &mut job).filter(|()| job != saved)?;
            (job["name"], job["displayname"]) =
                (json!(name.as_str()), json!(format!("op-{}", self.op.0)));
            let spec = parse_job(job.to_string().as_bytes(), &valid::check_schedule).ok()?;
            self.remember_file(&job);
            Some(Write::PutJob(Arc::new(spec)))
        })
    }

    fn change(&mut self, name: &JobName, job: &mut Value) -> Option<()> {
        match self.number(0..=19) {
            0..=3 => self.change_list(job)?,
            4..=6 => self.change_default(job)?,
            7..=9 => self.change_times(job),
            10 => {
                let count = self.pick(&["", ":1", ":2"]);
                let tags = self.tags(count);
                let step = self.some_step(job, |it| it["tags"].is_object());
                match step.filter(|_| self.happens(70)) {
                    Some(step) => step["tags"] = tags,
                    None => job["tags"] = tags,
                }
            }
            11 => job["parents"] = json!(self.parents(name).filter(|_| job["parents"].is_null())),
            12 => self.change_call(name, job)?,
            13 => {
                let files = self.memory.files.values().rev();
                let own = files.filter(|it| it["name"] == name.as_str()).skip(1).take(3);
                *job = self.one_of(Vec::from_iter(own.cloned()))?;
            }
            14 => {
                let step =
                    self.some_step(job, |it| it["executor_config"]["command"].is_string())?;
                let command = &mut step["executor_config"]["command"];
                *command = json!(format!("{} --fixed", command.as_str()?));
            }
            _ => self.change_steps(job)?,
        }
        Some(())
    }

    fn some_step<'a>(
        &mut self,
        job: &'a mut Value,
        fits: impl Fn(&Value) -> bool,
    ) -> Option<&'a mut Value> {
        let steps = job.get_mut("steps")?.as_array_mut()?;
        let at = self.one_of((0..steps.len()).filter(|at| fits(&steps[*at])))?;
        steps.get_mut(at)
    }

    /// Corrects, adds, removes or moves an item, or takes the list from another source.
    fn change_list(&mut self, job: &mut Value) -> Option<()> {
        let list = &mut self.some_step(job, |it| !it["for_each"].is_null())?["for_each"];
        let new = json!(format!("op-{}", self.op.0));
        let Some(items) = list.as_array_mut() else {
            *list = json!(["a", new]);
            return Some(());
        };
        let at = self.one_of(0..items.len())?;
        match self.number(0..=5) {
            0..=2 => items[at] = new,
            3 => items.insert(at, new),
            4 => drop(items.remove(at)),
            _ => items.rotate_left(1),
        }
        Some(())
    }

    fn change_default(&mut self, job: &mut Value) -> Option<()> {
        let (params, new) = (job.get_mut("params")?.as_object_mut()?, format!("op-{}", self.op.0));
        match self.number(0..=4) {
            0 | 1 => {
                let default = &mut params.get_mut("mode")?["default"];
                *default = json!(MODES[usize::from(*default == MODES[0])]);
            }
            2 | 3 => params.get_mut("items")?["default"] = json!(["a", new]),
            _ if params.remove("region").is_some() => {}
            _ => drop(params.insert("region".to_owned(), json!({ "default": new }))),
        }
        Some(())
    }

    /// Moves the scheduled times. A nightly job stays one.
    fn change_times(&mut self, job: &mut Value) {
        let second = self.number(0..=59);
        if self.happens(30) {
            job["timezone"] = json!(self.pick(&ZONES));
        } else if job["schedule"].as_str().is_some_and(is_nightly) {
            job["schedule"] = json!(format!("{second} 0 {} * * *", self.pick(&[0, 1, 1, 2, 5])));
        } else {
            let each = (self.options.period * self.number(2..=6)).min(30);
            job["schedule"] = json!(format!("{}/{each} * * * * *", second % 2));
        }
    }

    /// Lets a step call another job, or pass other parameters.
    fn change_call(&mut self, name: &JobName, job: &mut Value) -> Option<()> {
        let config = &mut self.some_step(job, |it| it["executor"] == "job")?["executor_config"];
        if config.as_object_mut()?.remove("params").is_none() {
            let all = (0..self.options.jobs).map(|number| job_name(self.options, number));
            config["job"] = json!(self.one_of(all.take_while(|it| it != name))?.as_str());
        }
        Some(())
    }

    /// Adds, removes, renames or moves a step, or gives it other parents.
    fn change_steps(&mut self, job: &mut Value) -> Option<()> {
        let steps = job.get_mut("steps")?.as_array_mut()?;
        let (at, new) = (self.draws.index(steps.len()), format!("n{}", self.op.0));
        let old = name_of(&steps[at]);
        match self.number(0..=5) {
            0 | 1 => {
                // The new step has the command of another one, and so reads the same results.
                let mut step = steps[at].clone();
                step["name"] = json!(new);
                if self.happens(50) {
                    steps[at]["parents"].as_array_mut()?.push(json!(new));
                }
                steps.insert(at, step);
            }
            // This is no valid job if another step needs the old one.
            2 if steps.len() > 1 => drop(steps.remove(at)),
            3 => {
                let text = json!(steps).to_string();
                let forms = [("\"", "\""), ("\"", "."), (":", ".")];
                let text = forms.iter().fold(text, |text, (before, after)| {
                    text.replace(&format!("{before}{old}{after}"), &format!("{before}{new}{after}"))
                });
                *steps = serde_json::from_str(&text).ok()?;
            }
            4 => steps.rotate_left(1),
            _ => {
                let other = json!(name_of(&self.pick(steps)));
                let parents = steps[at]["parents"].as_array_mut()?;
                match parents.iter().position(|it| *it == other) {
                    Some(place) => drop(parents.remove(place)),
                    None => parents.push(other),
                }
            }
        }
        Some(())
    }
}
