//! The page with the settings of the cluster: teams, time zone, late runs, pauses, limits,
//! calendars, tokens, secrets and notifications.

use std::cell::Cell;

use askama::Template;
use axum::response::Response;
use cronclave_jobs::model::access::Rank;
use cronclave_jobs::model::definitions::Definition;
use cronclave_jobs::model::options::table::MisfireView;
use cronclave_net::url::escape;
use cronclave_notify::CHANNELS;
use cronclave_scheduler::state::notification_queue::NotificationQueue;

use super::formatting::{Moment, counted, number};
use super::frame::Paused;
use super::{Frame, Look, page};
use crate::ApiCall;
use crate::api::access::tokens::{TokenView, admins, lets_admins_in};
use crate::api::cluster::notifications::NotifyView;
use crate::api::cluster::rules::days;
use crate::api::jobs::matching::Selector;
use crate::error::ApiError;

/// Maximum number of pauses that are listed.
const PAUSES_MAX: usize = 100;

/// Maximum number of comparisons with jobs for the numbers of jobs that settings select. Settings
/// after that are listed without a number.
const COMPARISONS_MAX: usize = 2_000_000;

#[derive(Template)]
#[template(path = "settings.html")]
struct Settings {
    frame: Frame,
    timezone: String,
    misfire: &'static str,
    grace: String,
    pauses: Vec<Paused>,
    /// Number of pauses that are not listed.
    left_out: usize,
    limits: Vec<Limit>,
    calendars: Vec<Calendar>,
    teams: Vec<Team>,
    /// Whether roles are shown, and all settings can be changed.
    is_admin: bool,
    /// Whether tokens, secrets and notification rules are shown: also to the admin of a team.
    manages: bool,
    /// The prefix of the first team that the user manages, for the examples of names.
    prefix: String,
    /// The roles that a new token can have, each with its team or an empty text.
    token_roles: Vec<(String, String)>,
    is_closed: bool,
    /// Whether no caller over HTTP could have the role admin as soon as tokens are required.
    lacks_admin: bool,
    tokens: Vec<Token>,
    roles: Vec<Role>,
    secrets: Vec<Secret>,
    rules: Vec<Rule>,
    /// Each channel with the name of its required setting.
    channels: Vec<(&'static str, &'static str)>,
}

/// Counts the jobs that settings select.
struct Counter<'a> {
    look: &'a Look,
    comparisons: Cell<usize>,
}

impl Counter<'_> {
    /// Returns the number of jobs as HTML; empty for a setting that is for all jobs. `like` has the
    /// kind and the name of the setting.
    fn html(&self, like: &Definition) -> String {
        let state = &self.look.view.state;
        let Some(selector) = Selector::of(&state.item(like).definition) else {
            return String::new();
        };
        let entries = selector.jobs.len() + selector.labels.len();
        self.comparisons.set(self.comparisons.get() + entries * state.job_count());
        if self.comparisons.get() > COMPARISONS_MAX {
            return String::new();
        }
        match selector.count(state, &self.look.role) {
            0 => r#" <span class="mark mark-warning">no job matches</span>"#.to_owned(),
            count => format!(r#" <span class="label">{}</span>"#, counted(count as u64, "job")),
        }
    }
}

/// A team, with its usage and its quotas in words.
struct Team {
    name: String,
    prefixes: String,
    nodes: String,
    account: String,
    /// Jobs, simultaneous runs, waiting runs, runs in this minute, and output of today.
    usage: [String; 5],
}

fn teams(look: &Look) -> Vec<Team> {
    let state = &look.view.state;
    let of = |used: String, most: Option<String>| match most {
        Some(most) => format!("{used} of {most}"),
        None => used,
    };
    let count =
        |used: u32, most: Option<u32>| of(number(used.into()), most.map(|it| number(it.into())));
    let size = |bytes: u64| match bytes {
        0..1_048_576 => format!("{} KiB", bytes.div_ceil(1 << 10)),
        _ => format!("{} MiB", number(bytes.div_ceil(1 << 20))),
    };
    let teams = state.teams().iter().map(|(name, team)| {
        let (used, quotas) = (state.usage(name, look.now), team.quotas);
        Team {
            name: name.to_owned(),
            prefixes: team.prefixes.join(", "),
            nodes: team.nodes.join(", "),
            account: team.account.clone(),
            usage: [
                count(used.jobs, quotas.jobs),
                count(used.runs, quotas.runs),
                count(used.waiting, None),
                count(used.runs_this_minute, quotas.runs_per_minute),
                of(size(used.output_today), quotas.output_per_day.map(size)),
            ],
        }
    });
    teams.collect()
}

/// Returns the roles that the user can give to a token.
fn token_roles(look: &Look) -> Vec<(String, String)> {
    let (state, ranks) = (&look.view.state, Rank::ALL.map(Rank::as_str));
    let is_whole = !look.role.is_narrow();
    let common = ranks.map(str::to_owned).into_iter().chain(state.access().roles.keys().cloned());
    let teams = state.teams().iter().map(|(team, _)| team);
    let teams = teams.filter(|team| is_whole || look.role.rank_in(team) == Some(Rank::Admin));
    let in_teams =
        teams.flat_map(|team| ranks.map(|rank| (format!("{team}:{rank}"), team.to_owned())));
    common.filter(|_| is_whole).map(|role| (role, String::new())).chain(in_teams).collect()
}

fn rule(counter: &Counter<'_>, name: &str, queue: &NotificationQueue) -> Rule {
    let NotifyView { channel, on, jobs, labels, waiting, told, trouble, .. } =
        NotifyView::new(name, queue);
    let list = |title: &str, list: &[String]| match list.is_empty() {
        true => String::new(),
        false => format!(", {title} {}", list.join(", ")),
    };
    let jobs = list("jobs", jobs) + &list("labels", labels);
    let after = queue.rule.after_failures.map(|it| format!(" (after {it} failures in a row)"));
    let on = on.join(", ") + &after.unwrap_or_default();
    let text = format!("{channel} on {on}{jobs}; {told} sent, {waiting} queued");
    let matches = counter.html(&Definition::Notification(name.to_owned(), None));
    Rule { name: name.to_owned(), path: escape(name), text, matches, trouble }
}

struct Token {
    name: String,
    path: String,
    role: String,
    created: String,
    expires: Option<String>,
    used: Option<String>,
    /// Whether this is the only token with the role admin.
    is_last_admin: bool,
}

/// A notification rule.
struct Rule {
    name: String,
    path: String,
    text: String,
    matches: String,
    trouble: Option<String>,
}

struct Secret {
    name: String,
    path: String,
    jobs: String,
    matches: String,
    /// `jobs`, `rules` or `both`.
    users: &'static str,
    set: Moment,
}

struct Role {
    name: String,
    path: String,
    text: String,
    matches: String,
    is_own: bool,
}

struct Limit {
    label: String,
    path: String,
    matches: String,
    max: u32,
    running: u32,
    is_managed: bool,
}

struct Calendar {
    name: String,
    path: String,
    days: String,
    is_managed: bool,
}

fn roles(counter: &Counter<'_>) -> Vec<Role> {
    let role = |name: &str, text: String, is_own: bool| {
        let matches = counter.html(&Definition::Role(name.to_owned(), None));
        Role { name: name.to_owned(), path: escape(name), text, matches, is_own }
    };
    let common = Rank::ALL.into_iter().map(|rank| role(rank.as_str(), rank.about().into(), false));
    let own = counter.look.view.state.access().roles.iter();
    common.chain(own.map(|(name, own)| role(name, own.to_string(), true))).collect()
}

pub(super) async fn show(asked: ApiCall) -> Result<Response, ApiError> {
    let look = Look::at(&asked).await?;
    // A filter must not hide that the first token would lock the user out.
    let whole = asked.api.local_state().await;
    let (state, counter) = (&look.view.state, Counter { look: &look, comparisons: Cell::new(0) });
    let is_admin = look.role.rank == Rank::Admin && !look.role.is_narrow();
    let managed = look.role.teams.iter().find(|it| it.rank == Rank::Admin);
    let manages = |name: &str| is_admin || look.role.rank_for_name(name) == Some(Rank::Admin);
    let misfire = MisfireView::from(state.misfire());
    let limits = state.limits().iter().map(|(label, max, running)| {
        let (label, path) = (label.to_owned(), escape(label));
        let matches = counter.html(&Definition::Limit(label.clone(), None));
        Limit { is_managed: manages(&label), label, path, matches, max, running }
    });
    let calendars = state.calendars().map(|(name, calendar)| Calendar {
        name: name.clone(),
        path: escape(name),
        days: days(calendar).join(", "),
        is_managed: manages(name),
    });
    let secrets = state.secrets().filter(|(name, _)| manages(name)).map(|(name, secret)| Secret {
        name: name.clone(),
        path: escape(name),
        jobs: secret.jobs.join(", "),
        matches: counter.html(&Definition::Secret(name.clone(), None)),
        users: crate::api::access::secrets::users(secret),
        set: Moment(secret.set),
    });
    let rules = state
        .outlets()
        .filter(|(name, _)| manages(name))
        .map(|(name, it)| rule(&counter, name, it));
    let access = state.access();
    let admins = admins(whole.access(), look.now);
    let others_come =
        look.whole_role.is_narrow() || lets_admins_in(&asked.api.config, whole.access());
    let tokens = access.tokens.iter().map(|(name, token)| {
        let is_last_admin = !others_come && admins.len() == 1 && admins.contains(name.as_str());
        let TokenView { name, role, created, expires, used } = TokenView::new(name, token);
        Token { path: escape(&name), name, role, created, expires, used, is_last_admin }
    });
    let timezone = Some(state.timezone()).filter(|zone| !zone.is_empty()).unwrap_or("UTC");
    page(&Settings {
        timezone: timezone.to_owned(),
        misfire: misfire.misfire.unwrap_or("all"),
        grace: misfire.misfire_grace.unwrap_or_default(),
        pauses: look.pauses().take(PAUSES_MAX).map(Paused::new).collect(),
        left_out: look.pauses().skip(PAUSES_MAX).count(),
        limits: limits.collect(),
        calendars: calendars.collect(),
        teams: teams(&look),
        is_admin,
        manages: is_admin || managed.is_some(),
        prefix: managed.and_then(|it| it.prefixes.first()).cloned().unwrap_or_default(),
        token_roles: token_roles(&look),
        is_closed: access.is_closed,
        lacks_admin: !others_come && admins.is_empty(),
        tokens: tokens.collect(),
        secrets: secrets.collect(),
        rules: rules.collect(),
        channels: CHANNELS.iter().map(|channel| (channel.name, channel.main)).collect(),
        roles: roles(&counter),
        frame: look.frame("settings", "Settings", "settings".to_owned()),
    })
}
