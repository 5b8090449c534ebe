//! The parts that all pages have: navigation, the number of problems, banners, and the permissions
//! of the user.

use askama::filters::{Html, escape};
use cronclave_jobs::model::access::{Rank, Role};
use cronclave_jobs::model::pause_scope::Scope;
use cronclave_scheduler::state::pauses::Pause;

use super::formatting::{Moment, address};

/// The common parts of all pages.
pub(super) struct Frame {
    pub(super) base: String,
    /// The path of the page, relative to the start page.
    pub(super) here: String,
    pub(super) title: String,
    pub(super) screen: &'static str,
    pub(super) version: &'static str,
    pub(super) server: String,
    pub(super) leader: Option<String>,
    /// Name of the signed-in user, or empty.
    pub(super) who: String,
    /// The teams that the user can select, and the selected one or an empty text.
    pub(super) teams: Vec<String>,
    pub(super) team: String,
    /// Messages that are shown on every page.
    pub(super) notices: Vec<String>,
    /// The pauses that the banner lists, and the number of the others.
    pub(super) pauses: Vec<Paused>,
    pub(super) more_pauses: usize,
    pub(super) problems: usize,
    pub(super) needs: Needs,
}

/// The HTML attributes of a button that needs a role. They are empty if the user has the role.
/// Otherwise they disable the button and give the reason.
pub(super) struct Needs {
    pub(super) operator: String,
    pub(super) operator_of_all: String,
    pub(super) editor: String,
    pub(super) admin: String,
    /// For the audit log.
    pub(super) any_admin: String,
}

impl Needs {
    /// Returns the attributes for a role that has the rank `own` for the jobs on the page.
    pub(super) fn of(role: &Role, own: Rank) -> Self {
        let needs_of = |own: Rank, rank: Rank, is_for_all: bool| {
            let reason = if own < rank {
                format!("Needs the role {}; yours is {}", rank.as_str(), own.as_str())
            } else if is_for_all && role.is_narrow() {
                "Needs a role for all jobs; yours covers only some".to_owned()
            } else {
                return String::new();
            };
            denied(&reason)
        };
        let needs = |rank, is_for_all| needs_of(own, rank, is_for_all);
        Self {
            any_admin: needs_of(role.rank, Rank::Admin, false),
            operator: needs(Rank::Operator, false),
            operator_of_all: needs(Rank::Operator, true),
            editor: needs(Rank::Editor, false),
            admin: needs(Rank::Admin, true),
        }
    }
}

/// Returns the HTML attributes that disable a button for this reason.
pub(super) fn denied(reason: &str) -> String {
    let Ok(reason) = escape(reason, Html);
    format!(r#" aria-disabled="true" title="{reason}""#)
}

/// A pause that is in force.
pub(super) struct Paused {
    /// The paused jobs, with the verb: "All jobs are".
    pub(super) subject: String,
    /// The URL of the call that ends the pause.
    pub(super) resume: String,
    /// Whether it is for one job or team, so that a restricted role may be enough to end it.
    pub(super) is_own: bool,
    pub(super) since: Moment,
    pub(super) until: Option<Moment>,
    pub(super) reason: String,
}

impl Paused {
    pub(super) fn new(pause: &Pause) -> Self {
        let (subject, param) = match &pause.scope {
            Scope::Cluster => ("All jobs are".to_owned(), ("", "")),
            Scope::Label(it) => (format!("Jobs with the label {it} are"), ("label", it.as_str())),
            Scope::Job(job) => (format!("Job {job} is"), ("job", job.as_str())),
            Scope::Team(it) => (format!("Jobs of the team {it} are"), ("team", it.as_str())),
        };
        Self {
            subject,
            resume: address("v1/unpause", &[param]),
            is_own: matches!(pause.scope, Scope::Job(_) | Scope::Team(_)),
            since: Moment(pause.from),
            until: pause.until.map(Moment),
            reason: pause.reason.clone(),
        }
    }
}
