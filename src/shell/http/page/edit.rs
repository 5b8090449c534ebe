//! The page to create or change a job, in a form or as YAML.

use askama::Template;
use axum::extract::Path;
use axum::extract::rejection::PathRejection;
use axum::response::Response;

use super::formatting::link;
use super::{Frame, Look, page};
use crate::collections::string_map::StringMap;
use crate::executors::plugins::{PluginKind, Plugins};
use crate::executors::{Executor, Field, FieldKind, Named, is_on};
use crate::id::JobName;
use crate::jobs::job::JobSpec;
use crate::jobs::view::JobView;
use crate::shell::http::cluster::fetch_plugins;
use crate::shell::http::error::ApiError;
use crate::shell::http::job_in_path::{find, named};
use crate::shell::http::{Asked, Backend};
use crate::shell::job_definition::{bare, yaml};

/// The beginning of the YAML text for a new job. Executor and settings follow.
const EXAMPLE: &str = "name: backup\nschedule: 30 2 * * *\ntags: { server: \"true:1\" }\n";

#[derive(Template)]
#[template(path = "edit.html")]
struct Edit {
    frame: Frame,
    /// Name of the job to change; empty for a new job.
    name: String,
    schedule: String,
    timezone: String,
    executors: Vec<Part>,
    /// The output processors, one on each line with its settings.
    processors: String,
    tags: String,
    retries: u32,
    concurrency: &'static str,
    parents: String,
    yaml: String,
    zones: Vec<&'static str>,
    jobs: Vec<String>,
}

/// The part of the form with the settings of one executor.
struct Part {
    executor: Executor,
    /// The name of the executor, or of the plugin.
    name: String,
    is_chosen: bool,
    inputs: Vec<Input>,
    /// Settings that few jobs need.
    rare: Vec<Input>,
    /// All other settings, one on each line, if the executor allows them or the job has some.
    others: Option<String>,
}

/// A setting with its value.
struct Input {
    field: Field,
    value: String,
}

impl Part {
    /// Returns the part for an executor. `config` has the settings of the job, if it has this
    /// executor.
    fn new(executor: Executor, config: Option<&StringMap>) -> Self {
        let value = |field: &Field| match config {
            Some(config) => config.get(field.name).unwrap_or_default().to_owned(),
            None => field.preset.to_owned(),
        };
        let shown = executor.fields().iter().filter(|field| field.kind != FieldKind::Ignored);
        let inputs = shown.map(|field| Input { field: *field, value: value(field) });
        let (rare, inputs) = inputs.partition(|input| input.field.is_rare);
        let is_other = |key: &str| executor.fields().iter().all(|field| field.name != key);
        let others = config.into_iter().flat_map(StringMap::iter);
        let others = others.filter(|(key, value)| is_other(key) && !value.contains('\n'));
        let others: Vec<String> = others.map(|(key, value)| format!("{key}={value}")).collect();
        let others = (executor.has_own_settings() || !others.is_empty()).then(|| others.join("\n"));
        Self {
            executor,
            name: executor.name().to_owned(),
            is_chosen: config.is_some(),
            inputs,
            rare,
            others,
        }
    }

    /// Returns the parts for all built-in executors. Without a job, the first one is chosen.
    fn all(chosen: Option<(Executor, &StringMap)>) -> Vec<Self> {
        let config = |executor: &Executor| chosen.filter(|(its, _)| its == executor);
        let part = |it: &Executor| Self::new(*it, config(it).map(|(_, config)| config));
        let mut parts: Vec<Self> = Executor::ALL.iter().map(part).collect();
        if chosen.is_none() {
            parts[0].is_chosen = true;
        }
        parts
    }

    /// Returns the parts for the plugins of the cluster, and for that of the job.
    fn of_plugins(plugins: &Plugins, job: Option<&JobSpec>) -> Vec<Self> {
        let mut names = plugins.names(PluginKind::Executor);
        names.extend(job.map(|job| job.executor.as_str()));
        let part = |name: &str| {
            let config = job.filter(|job| job.executor == name).map(|job| &job.executor_config);
            Self { name: name.to_owned(), ..Self::new(Executor::Plugin, config) }
        };
        names.into_iter().filter(|name| Executor::of(name) == Executor::Plugin).map(part).collect()
    }

    fn title(&self) -> String {
        match self.executor == Executor::Plugin {
            true => format!("{} {}", self.executor.title(), self.name),
            false => self.executor.title().to_owned(),
        }
    }

    /// Returns whether a job uses one of the rare settings.
    fn is_open(&self) -> bool {
        self.is_chosen && self.rare.iter().any(|input| !input.value.is_empty())
    }
}

impl Input {
    /// Returns the number of lines of the text field; `None` for other fields.
    fn lines(&self) -> Option<u8> {
        match self.field.kind {
            FieldKind::Text(lines) => Some(lines),
            FieldKind::Object => Some(6),
            // A field with one line would remove the line ends.
            FieldKind::Line => self.value.contains('\n').then_some(2),
            FieldKind::Flag | FieldKind::Choice(_) | FieldKind::Ignored => None,
        }
    }

    /// Returns the words to choose from, with the one that the job has.
    fn words(&self) -> Vec<&str> {
        let FieldKind::Choice(words) = self.field.kind else { return Vec::new() };
        let own = Some(self.value.as_str()).filter(|own| !own.is_empty() && !words.contains(own));
        words.iter().copied().chain(own).collect()
    }

    /// Returns whether this word is the value, or the default if the job has no value.
    fn is(&self, word: &str) -> bool {
        match self.value.as_str() {
            "" => self.words().first() == Some(&word),
            value => value == word,
        }
    }

    fn is_flag(&self) -> bool {
        self.field.kind == FieldKind::Flag
    }

    fn is_on(&self) -> bool {
        is_on(&self.value)
    }
}

/// Maximum number of job names that a field suggests.
const OFFERED_MAX: usize = 500;

impl Edit {
    fn new(look: &Look, title: &str, here: String) -> Self {
        let names = look.view.state.jobs().take(OFFERED_MAX);
        Self {
            frame: look.frame("jobs", title, here),
            name: String::new(),
            schedule: String::new(),
            timezone: String::new(),
            executors: Part::all(None),
            processors: String::new(),
            tags: "server=true:1".to_owned(),
            retries: 0,
            concurrency: "allow",
            parents: String::new(),
            yaml: example(),
            zones: chrono_tz::TZ_VARIANTS.iter().map(|zone| zone.name()).collect(),
            jobs: names.map(|job| job.spec.name.to_string()).collect(),
        }
    }
}

/// Returns the YAML text for a new job, with the first executor.
fn example() -> String {
    let executor = Executor::ALL[0];
    let required = executor.fields().iter().filter(|field| field.is_required);
    let config: String =
        required.map(|field| format!("  {}: {}\n", field.name, field.example)).collect();
    format!("{EXAMPLE}executor: {}\nexecutor_config:\n{config}", executor.name())
}

/// Formats a processor as one line. Returns `None` if one of its settings contains white space.
fn line(Named { name, config }: &Named) -> Option<String> {
    let is_plain = config.iter().all(|(_, value)| !value.contains(char::is_whitespace));
    let settings: String = config.iter().map(|(key, value)| format!(" {key}={value}")).collect();
    is_plain.then(|| format!("{name}{settings}\n"))
}

pub(super) async fn new<B: Backend>(asked: Asked<B>) -> Result<Response, ApiError> {
    let look = Look::at(&asked).await?;
    let mut edit = Edit::new(&look, "New job", "new".to_owned());
    edit.executors.extend(Part::of_plugins(&fetch_plugins(&asked).await?, None));
    page(&edit)
}

pub(super) async fn change<B: Backend>(
    path: Result<Path<String>, PathRejection>,
    asked: Asked<B>,
) -> Result<Response, ApiError> {
    let name = named(path)?;
    let look = Look::at(&asked).await?;
    let job = find(&look.view.state, &name)?;
    let spec = &job.spec;
    let mut executors = Part::all(Some((Executor::of(&spec.executor), &spec.executor_config)));
    executors.extend(Part::of_plugins(&fetch_plugins(&asked).await?, Some(spec)));
    let tags: Vec<String> = spec.tags.iter().map(|(key, value)| format!("{key}={value}")).collect();
    let parents: Vec<&str> = spec.rules().parents.iter().map(JobName::as_str).collect();
    let shown = serde_json::to_value(JobView::within(job, &look.view.state)).unwrap_or_default();
    page(&Edit {
        name: name.to_string(),
        schedule: spec.schedule.clone(),
        timezone: spec.timezone.to_string(),
        executors,
        processors: spec.rules().processors.iter().filter_map(line).collect(),
        tags: tags.join("\n"),
        retries: spec.retries,
        concurrency: spec.concurrency.as_str(),
        parents: parents.join(", "),
        yaml: yaml(&bare(shown)),
        ..Edit::new(&look, &format!("Edit {name}"), format!("{}/edit", link(&name)))
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn inputs(part: &Part) -> impl Iterator<Item = &Input> {
        part.inputs.iter().chain(&part.rare)
    }

    #[test]
    fn the_form_has_each_executor_with_all_its_settings() {
        let parts = Part::all(None);
        for (part, executor) in parts.iter().zip(Executor::ALL) {
            let fields = executor.fields().iter().filter(|it| it.kind != FieldKind::Ignored);
            assert_eq!(part.executor, *executor);
            assert_eq!(inputs(part).count(), fields.count(), "{}", executor.name());
            assert!(part.inputs.len() >= 2, "{} shows nothing at first", executor.name());
        }
        assert_eq!(parts.iter().filter(|part| part.is_chosen).count(), 1);
    }

    #[test]
    fn settings_of_a_job_are_in_the_form_as_they_are() {
        let config = [("command", "a\nb"), ("cwd", "/srv\n"), ("title", "disk"), ("su", "www")];
        let config = config.map(|(key, value)| (key.to_owned(), value.to_owned()));
        let config = StringMap::from(config);
        let part = Part::new(Executor::Exec, Some(&config));
        let input = |name: &str| inputs(&part).find(|input| input.field.name == name).unwrap();
        assert_eq!((input("command").value.as_str(), input("command").lines()), ("a\nb", Some(3)));
        assert_eq!((input("cwd").lines(), input("su").lines()), (Some(2), None));
        assert_eq!((part.others.as_deref(), part.is_open()), (Some("title=disk"), true));
        let choice =
            Input { field: *Executor::Http.fields().get(1).unwrap(), value: String::new() };
        assert!(choice.is("GET") && !choice.is("POST"));
        let choice = Input { value: "OPTIONS".to_owned(), ..choice };
        assert!(choice.is("OPTIONS") && !choice.is("GET") && choice.words().contains(&"OPTIONS"));
    }

    #[test]
    fn the_example_is_a_job() {
        let job = serde_saphyr::from_str::<serde_json::Value>(&example()).unwrap().to_string();
        crate::jobs::json::parse_job(job.as_bytes(), &crate::jobs::valid::check_schedule).unwrap();
    }
}
