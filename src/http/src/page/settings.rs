//! The page with the settings of the cluster: time zone, late runs, pauses, limits, calendars,
//! tokens, secrets and notifications.

use askama::Template;
use axum::response::Response;
use cronclave_core::jobs::access::Rank;
use cronclave_core::jobs::view::MisfireView;
use cronclave_net::url::escape;
use cronclave_notify::CHANNELS;

use super::formatting::{Moment, now};
use super::frame::Paused;
use super::{Frame, Look, page};
use crate::ApiCall;
use crate::error::ApiError;
use crate::notifications::NotifyView;
use crate::rules::days;
use crate::tokens::{TokenView, admins, lets_admins_in};

/// Maximum number of pauses that are listed.
const PAUSES_MAX: usize = 100;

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
    /// Whether tokens and roles are shown.
    is_admin: bool,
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
    trouble: Option<String>,
}

struct Secret {
    name: String,
    path: String,
    jobs: String,
    /// `jobs`, `rules` or `both`.
    users: &'static str,
    set: Moment,
}

struct Role {
    name: String,
    path: String,
    text: String,
    is_own: bool,
}

struct Limit {
    label: String,
    path: String,
    max: u32,
    running: u32,
}

struct Calendar {
    name: String,
    path: String,
    days: String,
}

fn role(name: &str, text: String, is_own: bool) -> Role {
    Role { name: name.to_owned(), path: escape(name), text, is_own }
}

pub(super) async fn show(asked: ApiCall) -> Result<Response, ApiError> {
    let look = Look::at(&asked).await?;
    let state = &look.view.state;
    let misfire = MisfireView::from(state.misfire());
    let limits = state.limits().iter().map(|(label, max, running)| {
        let (label, path) = (label.to_owned(), escape(label));
        Limit { label, path, max, running }
    });
    let calendars = state.calendars().map(|(name, calendar)| Calendar {
        name: name.clone(),
        path: escape(name),
        days: days(calendar).join(", "),
    });
    let secrets = state.secrets().map(|(name, secret)| Secret {
        name: name.clone(),
        path: escape(name),
        jobs: secret.jobs.join(", "),
        users: crate::secrets::users(secret),
        set: Moment(secret.set),
    });
    let rules = state.outlets().map(|(name, outlet)| {
        let NotifyView { channel, on, jobs, waiting, told, trouble, .. } =
            NotifyView::new(name, outlet);
        let jobs = match jobs.is_empty() {
            true => String::new(),
            false => format!(", jobs {}", jobs.join(", ")),
        };
        let on = on.join(", ");
        let text = format!("{channel} on {on}{jobs}; {told} sent, {waiting} queued");
        Rule { name: name.clone(), path: escape(name), text, trouble }
    });
    let access = state.access();
    let admins = admins(access, now());
    let others_come = lets_admins_in(&asked.api.config, access);
    let tokens = access.tokens.iter().map(|(name, token)| {
        let is_last_admin = !others_come && admins.len() == 1 && admins.contains(name.as_str());
        let TokenView { name, role, created, expires, used } = TokenView::new(name, token);
        Token { path: escape(&name), name, role, created, expires, used, is_last_admin }
    });
    let common = Rank::ALL.into_iter().map(|rank| role(rank.as_str(), rank.about().into(), false));
    let own = access.roles.iter().map(|(name, own)| role(name, own.to_string(), true));
    let timezone = Some(state.timezone()).filter(|zone| !zone.is_empty()).unwrap_or("UTC");
    page(&Settings {
        timezone: timezone.to_owned(),
        misfire: misfire.misfire.unwrap_or("all"),
        grace: misfire.misfire_grace.unwrap_or_default(),
        pauses: look.pauses().take(PAUSES_MAX).map(Paused::new).collect(),
        left_out: look.pauses().skip(PAUSES_MAX).count(),
        limits: limits.collect(),
        calendars: calendars.collect(),
        is_admin: asked.caller.role.rank == Rank::Admin && !asked.caller.role.is_narrow(),
        is_closed: access.is_closed,
        lacks_admin: !others_come && admins.is_empty(),
        tokens: tokens.collect(),
        secrets: secrets.collect(),
        rules: rules.collect(),
        channels: CHANNELS.iter().map(|channel| (channel.name, channel.main)).collect(),
        roles: common.chain(own).collect(),
        frame: look.frame("settings", "Settings", "settings".to_owned()),
    })
}
