//! The top of all pages of a job, with its status, its actions and its tabs: [`Head`].

use std::collections::BTreeMap;
use std::iter::successors;

use cronclave_base::collections::string_map::StringMap;
use cronclave_jobs::model::job::Job;
use cronclave_schedule::id::JobName;
use cronclave_scheduler::dispatch::timing;
use cronclave_scheduler::planning::explain::next_after;

use super::formatting::{Moment, link};
use super::frame::Paused;
use super::run_form::RunForm;
use super::{Frame, Look};

/// The tabs: the end of the address of each, and its title.
pub(super) const TABS: [(&str, &str); 4] =
    [("", "Overview"), ("/runs", "Runs"), ("/definition", "Definition"), ("/versions", "Versions")];

/// Number of future scheduled times, from which the run dialog learns how often the job runs.
const NEXT_MAX: usize = 10;

pub(super) struct Head {
    /// The title of the tab that is open.
    tab: &'static str,
    pub(super) name: String,
    pub(super) link: String,
    pub(super) displayname: String,
    pub(super) owner: String,
    pub(super) managed_by: String,
    pub(super) state_label: &'static str,
    pub(super) is_disabled: bool,
    pub(super) is_workflow: bool,
    pub(super) can_backfill: bool,
    /// The pause of the job, if no banner shows it.
    pub(super) pause: Option<Paused>,
    pub(super) schedule: String,
    pub(super) words: String,
    pub(super) parents: Vec<(String, String)>,
    pub(super) children: Vec<(String, String)>,
    pub(super) next: Vec<Moment>,
    pub(super) form: RunForm,
    /// The settings of the executor that can be overridden for one run.
    pub(super) settings: Vec<(String, String)>,
}

/// Returns the settings of the job, and always `env`, which is overridden most often.
fn settings(config: &StringMap) -> Vec<(String, String)> {
    let mut settings: BTreeMap<String, String> = config.into();
    settings.entry("env".to_owned()).or_default();
    settings.into_iter().collect()
}

impl Head {
    pub(super) fn is_open(&self, tab: &str) -> bool {
        self.tab == tab
    }

    /// Returns the frame and the head for one of the [`TABS`].
    pub(super) fn new(look: &Look, job: &Job, tab: &'static str) -> (Frame, Self) {
        let (state, spec, name) = (&look.view.state, &job.spec, &job.spec.name);
        let end = TABS.iter().find(|it| it.1 == tab).map_or("", |it| it.0);
        let title = if end.is_empty() { name.to_string() } else { format!("{tab} of {name}") };
        let frame = look.frame("jobs", &title, link(name) + end);
        let first = next_after(state, job, look.now);
        let next = successors(first, |last| next_after(state, job, *last));
        let next: Vec<Moment> = next.take(NEXT_MAX).map(Moment).collect();
        let schedule = timing::parse_in(state, spec);
        let has_times = schedule.as_ref().is_ok_and(|it| !it.is_manual() && !it.has_interval());
        let pause = state.pauses().of_job(spec).map(Paused::new);
        let linked = |name: &JobName| (name.to_string(), link(name));
        let head = Self {
            tab,
            name: name.to_string(),
            link: link(name),
            displayname: spec.displayname.to_string(),
            owner: spec.owner.to_string(),
            managed_by: spec.rules().managed_by.clone(),
            state_label: look.state_label(job),
            is_disabled: spec.disabled,
            is_workflow: spec.is_workflow(),
            can_backfill: has_times && !spec.is_child(),
            pause: pause.filter(|own| frame.pauses.iter().all(|it| it.resume != own.resume)),
            schedule: spec.schedule.trim().replace('\n', "; "),
            words: schedule.map(|schedule| schedule.describe()).unwrap_or_default(),
            parents: spec.rules().parents.iter().map(linked).collect(),
            children: state.children_of(name).map(linked).collect(),
            form: RunForm::new(spec, &timing::time_zone_of(state, spec), &next),
            next: if spec.disabled { Vec::new() } else { next },
            settings: settings(&spec.executor_config),
        };
        (frame, head)
    }
}
