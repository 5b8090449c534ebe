//! Checks that the steps of a job fit together, and that their references name something.

use std::collections::BTreeSet;

use super::{
    APPROVAL_WAIT_MAX, Condition, Elements, Inherited, STEPS, Source, Step, StepRunOn, Steps,
};
use crate::collections::string_map::StringMap;
use crate::executors::Quoted;
use crate::executors::references::{self, Kinds, RunFact, Subject};
use crate::model::options::parameters::{ParamType, Params};
use crate::model::run_values::Datum;
use crate::values;

impl Steps {
    /// Checks the steps of a job with these parameters, options and labels.
    ///
    /// # Errors
    /// If a step could never run as it says. The text begins with `step NAME: `.
    pub(crate) fn check(
        &self,
        params: &Params,
        job: &Inherited,
        labels: &StringMap,
    ) -> Result<(), String> {
        for (at, step) in self.0.iter().enumerate() {
            let view = StepView { steps: self, params, job, step, before: self.before(at) };
            let checked = view.check_order(at).and_then(|()| view.check_values());
            let checked =
                checked.and_then(|()| view.check_nodes()).and_then(|()| step.check(labels));
            checked.map_err(|why| format!("step {}: {why}", step.name))?;
        }
        Ok(())
    }

    /// Returns the names on a shortest way from the step at `at` through its parents back to it.
    fn loop_of(&self, at: usize) -> String {
        let (mut ways, mut seen) = (vec![vec![at]], BTreeSet::new());
        let mut next = 0;
        while let Some(way) = ways.get(next).cloned() {
            next += 1;
            for parent in way.last().into_iter().flat_map(|last| &self.0[*last].parents) {
                let way = [&way[..], &[*parent]].concat();
                if *parent == at {
                    let names: Vec<&str> = way.iter().map(|at| &*self.0[*at].name).collect();
                    return names.join(" after ");
                }
                ways.extend(seen.insert(*parent).then_some(way));
            }
        }
        String::new()
    }
}

/// A step with all that it can refer to.
struct StepView<'a> {
    steps: &'a Steps,
    params: &'a Params,
    job: &'a Inherited,
    step: &'a Step,
    before: BTreeSet<usize>,
}

impl StepView<'_> {
    fn check_order(&self, at: usize) -> Result<(), String> {
        let Self { steps, step, .. } = self;
        let mut parents = step.parents.iter().map(|parent| &steps.0[*parent]);
        if step.run_on == StepRunOn::Always && !step.parents.is_empty() {
            return Err("run_on always cannot have parents: it runs after all other steps".into());
        }
        if self.before.contains(&at) {
            return Err(format!("it would run after itself: {}", steps.loop_of(at)));
        }
        if step.run_on == StepRunOn::Failure && step.parents.is_empty() {
            return Err("run_on failure needs parents: name the steps that can fail".to_owned());
        }
        if let Some(last) = parents.find(|parent| parent.run_on == StepRunOn::Always) {
            return Err(format!("its parent {} has run_on always, and so runs last", last.name));
        }
        step.undoes.iter().try_for_each(|other| self.earlier(*other).map(drop))
    }

    /// Returns the step at `at` if it has ended when this one is decided.
    fn earlier(&self, at: usize) -> Result<&Step, String> {
        let other = &self.steps.0[at];
        self.before.contains(&at).then_some(other).ok_or_else(|| {
            format!("the step {0} does not run before it: add {0} to its parents", other.name)
        })
    }

    fn check_nodes(&self) -> Result<(), String> {
        let Some(at) = self.step.same_node_as else { return Ok(()) };
        let other = self.earlier(at)?;
        let why = if self.step.own.tags.is_some() {
            "it has tags too"
        } else if other.for_each.is_some() {
            "the items of that step run on different nodes"
        } else if other.approval().is_some() {
            "an approval has no node"
        } else if !other.needs_node() {
            "that step has no node"
        } else if self.step.for_each.is_some() && self.steps.has_many_nodes(at, self.job) {
            "that step can run on several nodes, and each item needs one"
        } else {
            return Ok(());
        };
        Err(format!("same_node_as {} is not possible: {why}", other.name))
    }

    fn check_values(&self) -> Result<(), String> {
        self.step.conditions.iter().try_for_each(|condition| self.check_condition(condition))?;
        if let Some(Elements::Of(source)) = &self.step.for_each {
            self.check_source(source)?;
            if let Source::Param(name) = source
                && self.params.get(name)?.kind != ParamType::List
            {
                return Err(format!("for_each needs a list, but {source} has another type"));
            }
        }
        let texts = self.step.executor_config.iter().map(|(_, text)| text);
        for (_, reference) in texts.flat_map(|text| references::all(text, Kinds::ALL)) {
            match reference?.subject {
                Subject::Run(RunFact::Item) if self.step.for_each.is_none() => {
                    return Err("${run:item} needs for_each".to_owned());
                }
                Subject::Run(_) => {}
                Subject::Param(name) => self.check_source(&Source::Param(name))?,
                Subject::Result { step, name } => self.check_source(&Source::Result(step, name))?,
            }
        }
        Ok(())
    }

    fn check_source(&self, source: &Source) -> Result<(), String> {
        let (step, name) = match source {
            Source::Param(name) => return self.params.get(name).map(drop),
            Source::Result(step, name) => (step, name),
        };
        match self.earlier(self.steps.find(step)?)?.results.contains_key(name) {
            true => Ok(()),
            false => Err(format!(
                "unknown result {}: add it to the results of {step}",
                Quoted::new(name)
            )),
        }
    }

    /// A comparison with a value that the parameter can never have is a mistake.
    fn check_condition(&self, condition: &Condition) -> Result<(), String> {
        self.check_source(&condition.source)?;
        let Source::Param(name) = &condition.source else { return Ok(()) };
        let param = self.params.get(name)?;
        condition.literals().try_for_each(|literal: &Datum| match param.read(&literal.value()) {
            Ok(read) if read.text() == literal.text() => Ok(()),
            Ok(read) => Err(format!("if: write {} as {}", literal.json(), read.json())),
            Err(why) => Err(format!("if: the parameter {name} {why}")),
        })
    }
}

impl Step {
    /// Checks what does not depend on other steps. `labels` are those of the job.
    fn check(&self, labels: &StringMap) -> Result<(), String> {
        if let Some((key, _)) = self.metadata.iter().find(|(key, _)| labels.contains_key(key)) {
            return Err(format!(
                "the job has the label {} too, so under a limit the step would wait for its own \
                 run: remove one of them",
                Quoted::new(key)
            ));
        }
        if self.executor == STEPS {
            return Err("a step cannot have steps".to_owned());
        }
        if self.approval().is_some() {
            return self.check_approval();
        }
        if self.has_link_executor() {
            return self.check_link();
        }
        let has_response = matches!(self.executor.as_str(), "http" | "grpc");
        let is_process =
            ["shell", "exec", "docker", "ecs", "kubernetes"].contains(&&*self.executor);
        if !self.results.is_empty() && !has_response && !is_process {
            return Err(format!("the executor {} gives no results", Quoted::new(&self.executor)));
        }
        match self.results.iter().find(|(_, pointer)| !pointer.is_empty() && !has_response) {
            Some((name, _)) => Err(format!("the result {name} has a pointer, but no response")),
            None => Ok(()),
        }
    }

    fn check_approval(&self) -> Result<(), String> {
        let config = &self.executor_config;
        let is_known = |key: &str| ["role", "timeout", "question"].contains(&key);
        if let Some((key, _)) = config.iter().find(|(key, _)| !is_known(key)) {
            let key = Quoted::new(key);
            return Err(format!("unknown setting {key}: an approval has role, timeout, question"));
        }
        let is_good = |text: &str| {
            values::duration(text).is_ok_and(|time| !time.is_zero() && time <= APPROVAL_WAIT_MAX)
        };
        if config.get("timeout").is_some_and(|text| !text.trim().is_empty() && !is_good(text)) {
            return Err("the timeout of an approval must be a duration of at most 30d".to_owned());
        }
        let has_work = self.for_each.is_some() || self.same_node_as.is_some();
        if has_work || !self.results.is_empty() || !self.metadata.is_empty() {
            return Err(
                "an approval cannot have for_each, same_node_as, results or metadata".into()
            );
        }
        Ok(())
    }
}
