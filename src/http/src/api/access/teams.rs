//! Calls for teams, and warnings about what a team gains, loses or lacks.

use std::sync::Arc;

use axum::body::Body;
use axum::extract::Path;
use axum::extract::rejection::PathRejection;
use axum::http::StatusCode;
use axum::response::Response;
use cronclave_core::node::request::{Consistency, Member, MemberStatus};
use cronclave_formats::cluster_file::{QuotasEntry, TeamEntry};
use cronclave_formats::wording::counted;
use cronclave_jobs::model::access::Role;
use cronclave_jobs::model::definitions::{Definition, DefinitionKind, Key};
use cronclave_jobs::model::job::JobSpec;
use cronclave_jobs::model::teams::{Audience, Quotas, Team, Teams};
use cronclave_schedule::id::JobName;
use cronclave_schedule::values;
use cronclave_scheduler::planning::plan::edits::Plan;
use cronclave_scheduler::planning::plan::placements;
use cronclave_scheduler::state::State;
use cronclave_scheduler::state::quotas::Usage;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};

use super::selection::typed;
use super::tokens::{Gone, read};
use crate::ApiCall;
use crate::api::cluster::members::fetch_members;
use crate::api::jobs::placements::PlacementsView;
use crate::computing::compute;
use crate::error::ApiError;
use crate::query::invalid;

/// Maximum number of jobs, settings or tokens that a warning or an error names.
const NAMED_MAX: usize = 5;

/// The reason for each of the [`State::busy_takeovers`].
pub(crate) const BUSY_TAKEOVER: &str = "a team cannot take it over while a run with steps or with \
                                        other settings is open: wait for its end, or cancel it";

/// A team, and what it uses.
#[derive(JsonSchema, Serialize)]
#[schemars(rename = "Team")]
pub(crate) struct TeamView {
    /// Name of the team.
    name: String,
    /// The team owns the jobs and settings whose names begin with one of these.
    prefixes: Vec<String>,
    /// Names of its nodes, in which `*` matches any text.
    nodes: Vec<String>,
    /// The account of its jobs. If it is empty, they run only on the team's own nodes.
    account: String,
    quotas: QuotasView,
    usage: UsageView,
    /// Side effects of the change, if the team was just saved and there are any.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    warnings: Vec<String>,
    /// The jobs that get other nodes, accounts or rights, if the team was just saved.
    #[serde(skip_serializing_if = "Option::is_none")]
    placements: Option<PlacementsView>,
}

/// How much a team may use; `null` for no limit.
#[derive(JsonSchema, Serialize)]
#[schemars(rename = "Quotas")]
struct QuotasView {
    /// Maximum number of jobs.
    jobs: Option<u32>,
    /// Maximum number of simultaneous runs.
    runs: Option<u32>,
    /// Maximum number of runs that start in a minute.
    runs_per_minute: Option<u32>,
    /// Maximum number of bytes of output that are stored in a day (UTC).
    output_per_day: Option<u64>,
}

/// What a team uses now.
#[derive(JsonSchema, Serialize)]
#[schemars(rename = "Usage")]
struct UsageView {
    /// Number of jobs.
    jobs: u32,
    /// Number of runs in progress.
    runs: u32,
    /// Number of runs that wait.
    waiting: u32,
    /// Number of runs that have started in this minute.
    runs_this_minute: u32,
    /// Number of bytes of output that were stored today (UTC).
    output_today: u64,
}

impl From<Quotas> for QuotasView {
    fn from(Quotas { jobs, runs, runs_per_minute, output_per_day, .. }: Quotas) -> Self {
        Self { jobs, runs, runs_per_minute, output_per_day }
    }
}

impl TeamView {
    fn new(name: &str, team: &Team, usage: Usage) -> Self {
        let Usage { jobs, runs, waiting, runs_this_minute, output_today, .. } = usage;
        let Team { prefixes, nodes, account, quotas, .. } = team.clone();
        let usage = UsageView { jobs, runs, waiting, runs_this_minute, output_today };
        let (name, quotas, warnings) = (name.to_owned(), quotas.into(), Vec::new());
        Self { name, prefixes, nodes, account, quotas, usage, warnings, placements: None }
    }

    /// Adds where jobs run after the team is saved in `state`.
    fn with_placements(mut self, state: &State, team: Definition, reader: &Role) -> Self {
        let plan = Plan::new(state, vec![team.into()], state.last_stamp(), reader);
        let changes = plan.map(|it| placements::compare(state, &it, reader)).unwrap_or_default();
        let warnings = changes
            .iter()
            .flat_map(|it| it.warnings().into_iter().map(|text| format!("job {}: {text}", it.job)));
        self.warnings.extend(warnings.take(NAMED_MAX));
        Self { placements: (!changes.is_empty()).then(|| PlacementsView::new(&changes)), ..self }
    }
}

/// A team to create or change. An existing team keeps the fields and quotas that are left out.
#[derive(Clone, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields, expecting = "keys with values")]
pub(crate) struct TeamBody {
    /// The team owns the jobs and settings whose names begin with one of these.
    prefixes: Option<Vec<String>>,
    /// Names of its nodes, in which `*` matches any text.
    nodes: Option<Vec<String>>,
    /// The account of its jobs; empty for none.
    account: Option<String>,
    /// How much it may use. `null` removes a quota.
    quotas: Option<QuotasEntry>,
}

impl TeamBody {
    fn parse(mut body: Value) -> Result<Self, ApiError> {
        if let Some(fields) = body.as_object_mut() {
            // So an answer can be sent back.
            fields.retain(|key, _| {
                !["name", "usage", "warnings", "placements"].contains(&key.as_str())
            });
        }
        let quotas = body.get_mut("quotas").and_then(Value::as_object_mut);
        for quota in quotas.into_iter().flat_map(|it| it.values_mut()).filter(|it| it.is_null()) {
            *quota = json!("none");
        }
        typed(&body)
    }

    /// Returns `team` with these changes, as it is stored under `name`.
    fn apply(self, name: &str, mut team: Team) -> Result<Arc<Team>, ApiError> {
        if let Some(prefixes) = self.prefixes {
            // Roles and secrets select jobs by patterns, so people write `web-*`.
            let plain = |prefix: &String| prefix.trim_end_matches('*').to_lowercase();
            team.prefixes = entries("prefixes", &prefixes)?.iter().map(plain).collect();
        }
        if let Some(nodes) = self.nodes {
            team.nodes = entries("nodes", &nodes)?;
        }
        if let Some(account) = self.account {
            clean(&account).clone_into(&mut team.account);
        }
        let (new, quotas) = (self.quotas.unwrap_or_default(), &mut team.quotas);
        let count = |text: &str| values::whole_number(text).ok()?.try_into().ok();
        for (key, text, quota) in [
            ("jobs", new.jobs, &mut quotas.jobs),
            ("runs", new.runs, &mut quotas.runs),
            ("runs_per_minute", new.runs_per_minute, &mut quotas.runs_per_minute),
        ] {
            set_quota(quota, text, count).map_err(|it| invalid(key, &it, "a number, or none"))?;
        }
        set_quota(&mut quotas.output_per_day, new.output_per_day, |it| values::size(it).ok())
            .map_err(|it| invalid("output_per_day", &it, "a size such as 500MB, or none"))?;
        team.checked(name).map(Arc::new).map_err(ApiError::BadRequest)
    }
}

/// Changes a quota if there is a `text` for it. Returns the text if it is not valid.
fn set_quota<T>(
    quota: &mut Option<T>,
    text: Option<String>,
    parse: impl Fn(&str) -> Option<T>,
) -> Result<(), String> {
    let Some(text) = text else { return Ok(()) };
    *quota = match clean(&text).to_lowercase().as_str() {
        "none" | "unlimited" => None,
        value => Some(parse(value).ok_or(text)?),
    };
    Ok(())
}

fn clean(text: &str) -> &str {
    text.trim_matches(|c: char| c.is_whitespace() || c == '\u{feff}')
}

/// Returns the entries of a list, which commas can separate too.
fn entries(key: &str, texts: &[String]) -> Result<Vec<String>, ApiError> {
    let parts = texts.iter().flat_map(|text| text.split(',')).map(clean);
    let parts: Vec<String> = parts.filter(|it| !it.is_empty()).map(str::to_owned).collect();
    if parts.is_empty() && !texts.is_empty() {
        return Err(ApiError::BadRequest(format!("{key} has only empty entries: name one")));
    }
    Ok(parts)
}

/// Returns the name of a team as it is stored.
pub(crate) fn stored_name(text: &str) -> String {
    clean(text).to_lowercase()
}

/// Returns the team of an entry in a file or a backup, and its owner.
pub(crate) fn of_entry(entry: &Value) -> Result<(Definition, Option<String>), ApiError> {
    let TeamEntry { name, prefixes, nodes, account, quotas, managed_by, .. } = typed(entry)?;
    let (name, body) = (stored_name(&name), TeamBody { prefixes, nodes, account, quotas });
    let team = body.apply(&name, Team::default())?;
    Ok((Definition::Team(name, Some(team)), managed_by))
}

/// Returns the entry of a team in a file or a backup.
pub(crate) fn entry(name: &str, team: &Team) -> Value {
    let mut quotas = json!(QuotasView::from(team.quotas));
    if let Some(quotas) = quotas.as_object_mut() {
        quotas.retain(|_, quota| !quota.is_null());
    }
    let Team { prefixes, nodes, account, .. } = team;
    json!({
        "name": name, "prefixes": prefixes, "nodes": nodes, "account": account, "quotas": quotas,
    })
}

/// `GET /v1/teams`: lists the teams that the caller may see.
pub(crate) async fn list(asked: ApiCall) -> Result<Response, ApiError> {
    Ok(asked.answer_read(&views(&asked).await?))
}

/// `GET /v1/teams/:name`: a single team.
pub(crate) async fn one(
    path: Result<Path<String>, PathRejection>,
    asked: ApiCall,
) -> Result<Response, ApiError> {
    let name = name(path)?;
    let team = views(&asked).await?.into_iter().find(|team| team.name == name);
    Ok(asked.answer_read(&team.ok_or_else(|| missing(&name))?))
}

async fn views(asked: &ApiCall) -> Result<Vec<TeamView>, ApiError> {
    let state = asked.whole_state(asked.params.consistency()).await?;
    let now = asked.cluster_time().await.max(state.last_stamp());
    let teams = state.teams().iter().filter(|(name, _)| {
        let key = Key { kind: DefinitionKind::Team, name: (*name).to_owned() };
        state.shows_setting(&asked.caller.role, &key)
    });
    Ok(teams.map(|(name, team)| TeamView::new(name, team, state.usage(name, now))).collect())
}

/// `PUT /v1/teams/:name`: creates or changes a team.
pub(crate) async fn put(
    path: Result<Path<String>, PathRejection>,
    asked: ApiCall,
    body: Body,
) -> Result<Response, ApiError> {
    let name = name(path)?;
    let body = TeamBody::parse(read(&asked, body).await?)?;
    let members = members(&asked).await?;
    let change = |state: &State| {
        asked.may_save(state, Definition::Team(name.clone(), None))?;
        let stored = state.teams().get(&name).map(|team| Team::clone(team));
        let team = body.clone().apply(&name, stored.unwrap_or_default())?;
        state.teams().conflict(&name, &team).map_or(Ok(()), |it| Err(ApiError::Conflict(it)))?;
        check_loss(&asked, state, &name, Some(&team))?;
        let mut view = TeamView::new(&name, &team, state.usage(&name, asked.begun));
        view.usage.jobs = state.jobs_under(&team.prefixes).count().try_into().unwrap_or(u32::MAX);
        let teams = state.teams().with(&name, Some(&team));
        if let Some(job) = state.busy_takeovers(&teams).first() {
            return Err(ApiError::Conflict(format!("job {job}: {BUSY_TAKEOVER}")));
        }
        view.warnings = warnings(state, (state, &teams), &name, &members);
        let team = Definition::Team(name.clone(), Some(team));
        Ok((vec![team.clone()], (view, state.clone(), team)))
    };
    let (view, state, team) = match asked.params.flag("dry_run") {
        true => change(&asked.own_state(Consistency::Linearizable).await?)?.1,
        false => asked.update(change).await?,
    };
    let role = Arc::clone(&asked.caller.role);
    let view = compute(move || view.with_placements(&state, team, &role)).await;
    let view = view.map_err(|_| ApiError::Mismatch)?;
    Ok(asked.answer(StatusCode::OK, &view))
}

/// `DELETE /v1/teams/:name`: deletes a team. Its jobs and settings stay.
pub(crate) async fn delete(
    path: Result<Path<String>, PathRejection>,
    asked: ApiCall,
) -> Result<Response, ApiError> {
    let name = name(path)?;
    let change = |state: &State| {
        let deleted = Definition::Team(name.clone(), None);
        asked.may_save(state, deleted.clone())?;
        state.teams().get(&name).ok_or_else(|| missing(&name))?;
        let access = state.access();
        let is_member = |role: &str| access.role(role).and_then(|it| it.rank_in(&name)).is_some();
        let tokens = access.tokens.iter().filter(|(_, token)| is_member(&token.role));
        if let Some(tokens) = some_of(tokens.map(|(name, _)| name)) {
            let text = format!("tokens have a role in the team {name}: revoke {tokens} first");
            return Err(ApiError::Conflict(text));
        }
        check_loss(&asked, state, &name, None)?;
        Ok((vec![deleted], ()))
    };
    asked.update(change).await?;
    Ok(asked.answer(StatusCode::OK, &Gone { name }))
}

fn name(path: Result<Path<String>, PathRejection>) -> Result<String, ApiError> {
    let Path(name) = path.map_err(|error| ApiError::BadRequest(error.body_text()))?;
    Ok(stored_name(&name))
}

pub(crate) fn missing(name: &str) -> ApiError {
    ApiError::NotFound(format!("team {name:?} not found"))
}

/// Refuses a change by which a team loses jobs or settings, unless the call forces it.
fn check_loss(
    asked: &ApiCall,
    state: &State,
    name: &str,
    team: Option<&Team>,
) -> Result<(), ApiError> {
    match loss(&state.lost_by_team(name, team)).filter(|_| !asked.params.flag("force")) {
        Some(loss) => Err(ApiError::Conflict(format!(
            "{loss}; delete or rename them first, or add --force (?force) if that is meant"
        ))),
        None => Ok(()),
    }
}

/// Describes what it means that a team loses these jobs and settings, if there are any.
pub(crate) fn loss(keys: &[Key]) -> Option<String> {
    Some(format!(
        "the team loses {}: without a team, jobs run with the rights of their nodes unless they \
         have confined: true, and secrets, rules, calendars and limits are for the jobs of all \
         teams",
        some_of(keys.iter())?
    ))
}

/// Returns the first few of a list, and the number of the others; `None` if it is empty.
fn some_of(mut all: impl Iterator<Item = impl ToString>) -> Option<String> {
    let first: Vec<String> = all.by_ref().take(NAMED_MAX).map(|it| it.to_string()).collect();
    let first = Some(first.join(", ")).filter(|first| !first.is_empty())?;
    Some(match all.count() {
        0 => first,
        more => format!("{first} and {more} more"),
    })
}

/// Returns the warnings about a change of the team `name`. Afterwards the cluster has the jobs and
/// settings of `after`, and `teams`.
pub(crate) fn warnings(
    before: &State,
    (after, teams): (&State, &Teams),
    name: &str,
    members: &[Member],
) -> Vec<String> {
    let old = before.teams().get(name);
    let had = old.into_iter().flat_map(|old| after.keys_under(&old.prefixes));
    let lost: Vec<Key> = had.filter(|key| teams.owner_of(&key.name).is_none()).collect();
    let mut warnings = Vec::from_iter(loss(&lost));
    let Some(team) = teams.get(name) else { return warnings };
    let count = after.jobs_under(&team.prefixes).count();
    warnings.extend(team.quotas.jobs.filter(|most| count > *most as usize).map(|most| {
        format!("the team has {}, more than its quota of {most}", counted(count, "job", "jobs"))
    }));
    let gained = before.keys_under(&team.prefixes);
    let (jobs, settings): (Vec<Key>, Vec<Key>) = gained
        .filter(|key| old.is_none_or(|old| !old.owns(&key.name)))
        .partition(|key| key.kind == DefinitionKind::Job);
    warnings.extend(some_of(jobs.iter().map(|job| &job.name)).map(|names| {
        format!(
            "the team takes over {} ({names}): from now on its editors can change them, and they \
             run confined, only on its nodes or under its account",
            counted(jobs.len(), "job", "jobs")
        )
    }));
    warnings.extend(some_of(settings.iter()).map(|names| {
        format!(
            "the team takes over {names}: from now on its admins can change them, and they are \
             only for its jobs"
        )
    }));
    let open = after.secrets().filter(|(name, secret)| {
        let is_for_all = secret.is_for_jobs() && secret.jobs.is_empty();
        old.is_none() && is_for_all && teams.owner_of(name).is_none()
    });
    warnings.extend(some_of(open.map(|(name, _)| name)).map(|names| {
        format!(
            "its jobs can use the secrets that are for all jobs ({names}): restrict them with \
             cronclave secret set --job or --for-rules"
        )
    }));
    let is_its = |member: &Member| audience(member, before.teams(), teams).team() == Some(name);
    if team.nodes.is_empty() && team.account.is_empty() && !members.iter().any(is_its) {
        warnings.push(format!(
            "the team has neither nodes nor an account, so its jobs cannot run: set --node or \
             --account, or add a node with cronclave join-token create --team {name}"
        ));
    }
    warnings
}

/// Returns whose jobs a member runs after the teams have changed.
pub(crate) fn audience(member: &Member, before: &Teams, after: &Teams) -> Audience {
    if before == after {
        return member.audience.clone();
    }
    let by_name = Audience::new(before, &member.name, None, true);
    let by_token = member.audience.team().filter(|team| by_name.team() != Some(*team));
    Audience::new(after, &member.name, by_token, member.audience.runs_jobs())
        .restricted(member.audience.restrictions())
}

/// Returns the members that have not left. For a role in teams, these are only those that can run
/// its jobs.
pub(crate) async fn members(asked: &ApiCall) -> Result<Vec<Member>, ApiError> {
    let (mut members, role) =
        (fetch_members(asked, ApiCall::deadline()).await?, &asked.caller.role);
    let serves = |it: &Member| role.teams.iter().any(|own| it.audience.serves(Some(&own.team)));
    members.retain(|it| it.status != MemberStatus::Left && (!role.is_of_teams() || serves(it)));
    Ok(members)
}

/// Returns the warning for a job that none of these nodes may run, whatever their tags are.
pub(crate) fn without_node<'a>(
    job: &JobName,
    teams: &Teams,
    mut nodes: impl Iterator<Item = &'a Audience>,
) -> Option<String> {
    (!nodes.any(|node| node.takes(job))).then(|| match teams.owner_of(job.as_str()) {
        Some(team) => format!(
            "no node may run it: the team {team} needs a node of its own, or an account and a \
             shared node"
        ),
        None => "no node may run it: it needs one that has run-jobs and belongs to no team".into(),
    })
}

/// Returns a warning for each name in `shared_with` that is no team. A restricted role gets none,
/// because it must not learn which teams exist.
pub(crate) fn unknown_teams(spec: &JobSpec, teams: &Teams, reader: &Role) -> Vec<String> {
    let named = spec.rules().shared_with.iter().filter(|_| !reader.is_narrow());
    let unknown = named.filter(|team| teams.get(team).is_none());
    unknown.map(|team| format!("shared_with names {team}, but there is no such team")).collect()
}
