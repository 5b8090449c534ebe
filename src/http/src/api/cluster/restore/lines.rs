//! Reads the jobs and settings in a backup or a list of jobs: [`Content`].

use std::collections::BTreeMap;
use std::sync::Arc;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use cronclave_base::id::NodeName;
use cronclave_base::time::Wall;
use cronclave_formats::wording::counted;
use cronclave_formats::{job_source, job_warnings};
use cronclave_jobs::executors::plugins::Plugins;
use cronclave_jobs::executors::secret_refs::is_name;
use cronclave_jobs::model::access::{Rank, Role, Token};
use cronclave_jobs::model::definitions::{Definition, DefinitionKind, Key};
use cronclave_jobs::model::json::SpecError;
use cronclave_jobs::model::predecessors::PREDECESSORS_MAX;
use cronclave_jobs::model::run_status::{Counts, JobStatus};
use cronclave_jobs::model::secrets::Secret;
use cronclave_jobs::model::teams::TEAMS_MAX;
use cronclave_jobs::model::{json, valid};
use cronclave_net::trust::Vault;
use cronclave_schedule::id::JobName;
use cronclave_schedule::values;
use cronclave_scheduler::planning::plan::restore::{Backup, Restore, SavedJob};
use cronclave_scheduler::state::State;
use cronclave_scheduler::state::command::ClusterRule;
use cronclave_scheduler::state::saved_rules::{calendar, limit, misfire, pause, text, texts, time};
use serde_json::Value;

use super::backup_keys;
use crate::api::access::{secrets, teams};
use crate::api::cluster::notifications::{self, NotifyBody};
use crate::api::jobs::job_sources::{Sources, add_to_plan};
use crate::error::ApiError;

/// What a file contains.
#[derive(Default)]
pub(super) struct Content {
    pub(super) backup: Backup,
    /// The warnings about each job that has some.
    pub(super) warnings: BTreeMap<JobName, Vec<String>>,
    pub(super) invalid_jobs: Vec<InvalidJob>,
    /// The YAML texts of the jobs of a backup.
    sources: Sources,
    /// The settings that this cluster cannot use, with the reasons.
    pub(super) unusable: Vec<(Key, String)>,
    pub(super) unfinished: Vec<Unfinished>,
    /// The times of `@at` and `@after` that have run under each name.
    pub(super) past_times: BTreeMap<JobName, Vec<Wall>>,
    /// The ids of the clusters that the cluster of the backup has replaced.
    pub(super) predecessors: Vec<String>,
    /// The time of the backup; `None` for a list of jobs.
    pub(super) taken_at: Option<Wall>,
    job_count: usize,
}

/// Something that was in progress at the time of a backup, and belongs to its cluster.
pub(super) enum Unfinished {
    Drain(NodeName),
    /// The backfill of a job, with the number of times that it had not begun.
    Backfill(JobName, u64),
    /// This many runs of a job.
    Runs(JobName, u64),
    /// This many scheduled times of a job, which had not started.
    Late(JobName, u64),
}

impl Unfinished {
    fn of_line(value: &Value) -> impl Iterator<Item = Self> {
        let node = value["name"].as_str().and_then(|it| NodeName::new(it).ok());
        let job = value["job"].as_str().and_then(|it| JobName::new(it).ok());
        let with = |key: &str| job.clone().zip(value[key].as_u64());
        let drain = if value["drained"] == true { node.map(Self::Drain) } else { None };
        let backfill = with("backfill_times").map(|(job, count)| Self::Backfill(job, count));
        [drain, backfill, with("runs").map(|(job, count)| Self::Runs(job, count))]
            .into_iter()
            .flatten()
    }

    pub(super) fn job(&self) -> Option<&JobName> {
        match self {
            Self::Drain(_) => None,
            Self::Backfill(job, _) | Self::Runs(job, _) | Self::Late(job, _) => Some(job),
        }
    }

    /// Describes it if `state` lacks it. In the cluster of the backup, runs went on with their job.
    pub(super) fn loss(&self, state: &State, is_same_cluster: bool) -> Option<String> {
        Some(match self {
            Self::Drain(node) if state.known_node(node).is_some_and(|it| it.drain.is_some()) => {
                return None;
            }
            _ if is_same_cluster && self.job().is_some_and(|it| state.job(it).is_some()) => {
                return None;
            }
            Self::Drain(node) => format!("the drain of the node {node}"),
            Self::Backfill(job, count) => {
                format!("the backfill of {job}, with {} left", counted(count, "time", "times"))
            }
            Self::Runs(job, count) => {
                format!("{} of {job}", counted(count, "unfinished run", "unfinished runs"))
            }
            Self::Late(job, count) => {
                format!(
                    "{} of {job}, waiting to run late",
                    counted(count, "scheduled time", "scheduled times")
                )
            }
        })
    }
}

/// An entry of the file that is not a valid job.
pub(super) struct InvalidJob {
    /// The name of the job; empty if it has none.
    pub(super) job: String,
    pub(super) reason: String,
    /// Whether the entry could not even be read as a job.
    pub(super) is_unreadable: bool,
}

impl Content {
    /// Keeps only these jobs.
    ///
    /// # Errors
    /// If one of them is not valid, or not in the file.
    pub(super) fn select(&mut self, state: &State, jobs: &[JobName]) -> Result<(), ApiError> {
        self.unusable.clear();
        self.past_times.retain(|job, _| jobs.contains(job));
        self.unfinished.retain(|it| jobs.iter().any(|job| it.job() == Some(job)));
        self.invalid_jobs.retain(|it| jobs.iter().any(|job| job.as_str() == it.job));
        if let Some(InvalidJob { reason, .. }) = self.invalid_jobs.first() {
            return Err(ApiError::Job(reason.clone()));
        }
        self.backup.select(state, jobs).map_err(ApiError::NotFound)
    }

    /// Adds the texts of the jobs that a restore saves, or that the cluster already has.
    pub(super) fn add_sources(&self, restore: &mut Restore, whole: &State, role: &Role) {
        let mut all = self.sources.clone();
        all.retain(|name, _| {
            let key = Definition::Job(name.clone(), None).key();
            self.backup.jobs.contains_key(name) && !restore.left_out.contains_key(&key)
        });
        add_to_plan(&mut restore.plan, all, whole, role);
    }

    /// Reads the next job of the file, which may use these plugins.
    pub(super) fn add_job(&mut self, job: &Value, plugins: &Plugins) {
        self.job_count += 1;
        let number = self.job_count;
        let (text, is_unreadable) = match saved_job(job, plugins, self.taken_at) {
            Ok((saved, warnings)) => {
                let (name, spec) = (saved.spec.name.clone(), Arc::clone(&saved.spec));
                self.warnings.remove(&name);
                self.warnings.extend((!warnings.is_empty()).then(|| (name.clone(), warnings)));
                if self.backup.jobs.insert(name.clone(), saved).is_some_and(|it| it.spec != spec) {
                    let reason = format!("job {number} of the file replaces another {name}");
                    let job = name.to_string();
                    self.invalid_jobs.push(InvalidJob { job, reason, is_unreadable: false });
                }
                return;
            }
            Err(SpecError::Payload(text)) => (text, true),
            Err(SpecError::Invalid(text)) => (text, false),
        };
        let mut fields = job.as_object().into_iter().flatten();
        let name = fields.rfind(|(key, _)| key.eq_ignore_ascii_case("name"));
        let name = name.and_then(|(_, name)| name.as_str());
        let reason = format!("job {number} ({}): {text}", name.unwrap_or("without a name"));
        let job = name.unwrap_or_default().to_owned();
        self.invalid_jobs.push(InvalidJob { job, reason, is_unreadable });
    }

    /// Reads a line of a backup. `vault` has the keys of the nodes, if they have any.
    ///
    /// # Errors
    /// If a setting cannot be parsed.
    pub(super) fn add_line(
        &mut self,
        key: &str,
        value: &Value,
        vault: Option<&Vault>,
    ) -> Result<(), ApiError> {
        let of_rule = |rule: Option<ClusterRule>| rule?.definition(Wall::EPOCH);
        let setting = match key {
            "job" => {
                // A cluster has accepted the job, and the nodes with its plugins may join later.
                self.add_job(value, &Plugins::Any);
                let name = value["name"].as_str().and_then(|it| JobName::new(it).ok());
                let text = value["source"].as_str().filter(|it| job_source::check_len(it).is_ok());
                self.sources.extend(name.clone().zip(text.map(Arc::from)));
                let late = name.zip(value["late"].as_u64().filter(|count| *count > 0));
                self.unfinished.extend(late.map(|(job, count)| Unfinished::Late(job, count)));
                return Ok(());
            }
            "node" | "unfinished" => {
                self.unfinished.extend(Unfinished::of_line(value));
                return Ok(());
            }
            "past_times" => {
                let (job, times) = past_times(value).ok_or_else(|| unreadable(key, value))?;
                self.past_times.insert(job, times);
                return Ok(());
            }
            "predecessor" => {
                if self.predecessors.len() < PREDECESSORS_MAX {
                    self.predecessors.extend(value.as_str().map(str::to_owned));
                }
                return Ok(());
            }
            "timezone" => value.as_str().map(|zone| Definition::Timezone(zone.to_owned())),
            "misfire" => of_rule(misfire(value)),
            "calendar" => of_rule(calendar(value)),
            "limit" => of_rule(limit(value)),
            "pause" => of_rule(pause(value)),
            "secret" => secret(value),
            "team" => teams::of_entry(value).ok().map(|(team, _)| team),
            "role" => role(value),
            "token" => token(value),
            "expelled" => expelled(value),
            "notification" => {
                let body = serde_json::from_value::<NotifyBody>(value.clone());
                let (body, name) =
                    body.ok().zip(text(value, "name")).ok_or_else(|| unreadable(key, value))?;
                match notifications::rule(body) {
                    Ok(rule) => Some(Definition::Notification(name, Some(Arc::new(rule)))),
                    Err(error) => {
                        let key = Key { kind: DefinitionKind::Notification, name };
                        self.unusable.push((key, error.to_string()));
                        return Ok(());
                    }
                }
            }
            // Later versions may add other kinds of lines.
            _ => return Ok(()),
        };
        let setting = setting.ok_or_else(|| unreadable(key, value))?;
        if let Definition::Team(name, team) = &setting {
            if self.backup.teams.iter().count() >= TEAMS_MAX {
                return Err(ApiError::Payload(format!("the backup has over {TEAMS_MAX} teams")));
            }
            self.backup.teams = self.backup.teams.with(name, team.as_ref());
        }
        let key = setting.key();
        match backup_keys::usable(setting, value["key"].as_str(), vault) {
            Err(reason) => self.unusable.push((key, reason)),
            Ok(setting) => self.backup.settings.push(setting),
        }
        Ok(())
    }
}

/// Returns the error for a line that cannot be parsed, without its value: that may be a secret.
pub(super) fn unreadable(key: &str, value: &Value) -> ApiError {
    let name = value["name"].as_str().unwrap_or_default();
    ApiError::Payload(format!("invalid {key} {name:?} in the backup"))
}

/// Returns a job with its warnings.
fn saved_job(
    job: &Value,
    plugins: &Plugins,
    taken_at: Option<Wall>,
) -> Result<(SavedJob, Vec<String>), SpecError> {
    let text = job.to_string();
    let (spec, _) = json::parse_job_with_plugins(text.as_bytes(), plugins, &valid::check_schedule)?;
    let mut warnings = job_warnings::of(&spec, &[]);
    warnings.extend(valid::ambiguity(&spec).into_iter().chain(json::time_warnings(job)));
    let count = |field: &str| job[field].as_u64().unwrap_or(0);
    let time = |field: &str| time(job, field).filter(|time| *time > Wall::EPOCH);
    let mut saved = SavedJob::new(Arc::new(spec));
    saved.anchor = time("anchor");
    if let Some(cursor) = time("cursor") {
        // The cursor of a child only says when it was saved.
        let cursor = taken_at.filter(|_| saved.spec.is_child()).unwrap_or(cursor);
        let due = time("next").filter(|next| Some(*next) <= taken_at);
        let other = time("open_from").zip(time("open_until")).filter(|it| it.0 <= it.1);
        saved.set_position(time("decided_until").unwrap_or(cursor), cursor, due, other);
    }
    saved.counts = Counts {
        successes: count("success_count"),
        errors: count("error_count"),
        last_success: time("last_success"),
        last_error: time("last_error"),
        status: match job["status"].as_str() {
            Some("success") => JobStatus::Success,
            Some("failed") => JobStatus::Failed,
            Some("partially_failed") => JobStatus::PartiallyFailed,
            Some(_) | None => JobStatus::Untriggered,
        },
    };
    Ok((saved, warnings))
}

fn past_times(value: &Value) -> Option<(JobName, Vec<Wall>)> {
    let job = JobName::new(value["job"].as_str()?).ok()?;
    let times = texts(value, "times")?.into_iter().map(|it| values::time(&it, None).ok());
    Some((job, times.collect::<Option<_>>()?))
}

fn secret(value: &Value) -> Option<Definition> {
    let sealed = STANDARD.decode(value["sealed"].as_str()?).ok()?;
    let users = match value["for"].is_null() {
        true => None,
        false => Some(secrets::parse_users(value["for"].as_str()?).ok()?),
    };
    let secret = Secret { sealed, jobs: texts(value, "jobs")?, set: time(value, "set")?, users };
    let name = text(value, "name").filter(|name| is_name(name))?;
    Some(Definition::Secret(name, Some(Arc::new(secret))))
}

fn role(value: &Value) -> Option<Definition> {
    let name = text(value, "name").filter(|name| Rank::of(name).is_none())?;
    let rank = Rank::of(value["rank"].as_str()?)?;
    let role = Role {
        rank,
        jobs: texts(value, "jobs")?,
        labels: texts(value, "labels")?,
        teams: Vec::new(),
    };
    Some(Definition::Role(name, Some(role)))
}

fn token(value: &Value) -> Option<Definition> {
    let hash = STANDARD.decode(value["hash"].as_str()?).ok()?;
    let token = Token {
        hash: hash.try_into().ok()?,
        role: text(value, "role")?,
        created: time(value, "created")?,
        // An expiry time that cannot be parsed must not make the token valid for ever.
        expires: match value["expires"].is_null() {
            true => None,
            false => Some(time(value, "expires")?),
        },
        used: time(value, "used"),
    };
    Some(Definition::Token(text(value, "name")?, Some(token)))
}

fn expelled(value: &Value) -> Option<Definition> {
    let node = NodeName::new(value["node"].as_str()?).ok()?;
    Some(Definition::Expelled(node, Some(time(value, "until")?)))
}
