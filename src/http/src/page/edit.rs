//! The page to create or change a job, in a form or as YAML. A script fills the form from the
//! definition of the job.

use askama::Template;
use axum::extract::Path;
use axum::extract::rejection::PathRejection;
use axum::response::Response;
use cronclave_jobs::executors::plugins::{PluginKind, Plugins};
use cronclave_jobs::executors::{Executor, Field, FieldKind};
use cronclave_jobs::model::job::Job;
use cronclave_jobs::model::options::steps::STEPS;

use super::formatting::link;
use super::{Frame, Look, definitions, page};
use crate::ApiCall;
use crate::api::cluster::members::fetch_plugins;
use crate::api::jobs::job_in_path::{find, named};
use crate::error::ApiError;

/// Maximum number of job names that a field suggests.
const OFFERED_MAX: usize = 500;

#[derive(Template)]
#[template(path = "edit.html")]
struct Edit {
    frame: Frame,
    /// The URL of the job to change, or of the list of jobs.
    back: String,
    /// The definition, the revision and the text of the job as JSON; empty for a new job.
    saved: String,
    executors: Vec<Part>,
    jobs: Vec<String>,
}

/// The part of the form with the settings of one executor.
struct Part {
    executor: Executor,
    /// The name of the executor, or of the plugin.
    name: String,
    inputs: Vec<Input>,
    /// Settings that few jobs need.
    rare: Vec<Input>,
}

/// The field of the form for a setting.
struct Input {
    field: Field,
}

impl Part {
    fn new(executor: Executor, name: &str) -> Self {
        let shown = executor.fields().iter().filter(|field| field.kind != FieldKind::Ignored);
        let inputs = shown.map(|field| Input { field: *field });
        let (rare, inputs) = inputs.partition(|input| input.field.is_rare);
        Self { executor, name: name.to_owned(), inputs, rare }
    }

    /// Returns the parts for the built-in executors, the cluster's plugins, the job's own, and
    /// steps.
    fn all(plugins: &Plugins, job: Option<&Job>) -> Vec<Self> {
        let mut names = plugins.names(PluginKind::Executor);
        names.extend(job.map(|job| job.spec.executor.as_str()));
        let names = names.into_iter().filter(|name| Executor::of(name) == Executor::Plugin);
        let names = names.filter(|name| *name != STEPS).chain([STEPS]);
        let built_in = Executor::ALL.iter().map(|it| Self::new(*it, it.name()));
        built_in.chain(names.map(|name| Self::new(Executor::Plugin, name))).collect()
    }

    fn has_steps(&self) -> bool {
        self.name == STEPS
    }

    fn title(&self) -> String {
        match self.executor == Executor::Plugin {
            true if self.has_steps() => "Run steps (workflow)".to_owned(),
            true => format!("{} {}", self.executor.title(), self.name),
            false => self.executor.title().to_owned(),
        }
    }
}

impl Input {
    /// Returns the number of lines of the text field; `None` for other fields.
    fn lines(&self) -> Option<u8> {
        match self.field.kind {
            FieldKind::Text(lines) => Some(lines),
            FieldKind::Object => Some(6),
            FieldKind::Line | FieldKind::Flag | FieldKind::Choice(_) | FieldKind::Ignored => None,
        }
    }

    /// Returns the words to choose from. The first one is the default.
    fn words(&self) -> &[&str] {
        if let FieldKind::Choice(words) = self.field.kind { words } else { &[] }
    }

    fn is_flag(&self) -> bool {
        self.field.kind == FieldKind::Flag
    }
}

fn editor(
    look: &Look,
    plugins: &Plugins,
    job: Option<&Job>,
    source: Option<&str>,
) -> Result<Response, ApiError> {
    let saved = job.map(definitions::of).map(|mut saved| {
        saved["source"] = source.into();
        saved.to_string()
    });
    let (title, here, back) = match job.map(|job| &job.spec.name) {
        Some(name) => (format!("Edit {name}"), format!("{}/edit", link(name)), link(name)),
        None => ("New job".to_owned(), "new".to_owned(), "jobs".to_owned()),
    };
    let jobs = look.view.state.jobs().take(OFFERED_MAX);
    page(&Edit {
        frame: look.frame("jobs", &title, here),
        back,
        saved: saved.unwrap_or_default(),
        executors: Part::all(plugins, job),
        jobs: jobs.map(|job| job.spec.name.to_string()).collect(),
    })
}

pub(super) async fn new(asked: ApiCall) -> Result<Response, ApiError> {
    let (look, plugins) = (Look::at(&asked).await?, fetch_plugins(&asked).await?);
    editor(&look, &plugins, None, None)
}

pub(super) async fn change(
    path: Result<Path<String>, PathRejection>,
    asked: ApiCall,
) -> Result<Response, ApiError> {
    let name = named(path)?;
    let (look, plugins) = (Look::at(&asked).await?, fetch_plugins(&asked).await?);
    let job: &Job = find(&look.view.state, &name)?;
    let source = asked.source_of(&look.view.state, &job.spec).await;
    editor(&look, &plugins, Some(job), source.as_deref())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_executor_shows_its_main_settings_at_once() {
        for executor in Executor::ALL {
            let part = Part::new(*executor, executor.name());
            assert!(
                part.inputs.len() >= executor.fields().len().min(2),
                "{} shows nothing at first",
                executor.name()
            );
        }
    }
}
