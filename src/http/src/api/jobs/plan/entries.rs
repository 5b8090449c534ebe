//! Converts the entries of a [file](cronclave_formats::cluster_file) to jobs and settings, with the
//! checks of the calls that save them one by one, and back.

use std::collections::BTreeMap;
use std::fmt::Display;
use std::sync::Arc;

use cronclave_formats::cluster_file::{
    CalendarEntry, HIDDEN, LimitEntry, NotificationEntry, PauseEntry, RoleEntry,
};
use cronclave_formats::job_warnings;
use cronclave_jobs::executors::plugins::Plugins;
use cronclave_jobs::executors::secret_refs;
use cronclave_jobs::model::access::Role;
use cronclave_jobs::model::definitions::{Definition, DefinitionKind, Item, PauseOptions};
use cronclave_jobs::model::job::JobSpec;
use cronclave_jobs::model::json::{
    SpecError, WrittenJob, parse_misfire, parse_written_job, time_warnings,
};
use cronclave_jobs::model::options::MANAGER_LEN_MAX;
use cronclave_jobs::model::options::table::MisfireView;
use cronclave_jobs::model::pause_scope::Scope;
use cronclave_jobs::model::valid;
use cronclave_schedule::id::JobName;
use cronclave_schedule::{Zone, format_go_duration, values};
use cronclave_scheduler::state::State;
use serde_json::{Value, json};

use crate::api::access::selection::typed;
use crate::api::access::{secrets, teams, tokens};
use crate::api::cluster::audit::written;
use crate::api::cluster::{notifications, rules};
use crate::api::jobs::single_job::keep_confined;
use crate::error::ApiError;
use crate::query::invalid;

/// The settings of notification channels that give access to them.
const CREDENTIALS: [&str; 3] = ["url", "key", "headers"];

/// Reads entries for one cluster.
pub(super) struct Reader<'a> {
    pub(super) state: &'a State,
    pub(super) plugins: &'a Plugins,
    /// The role of the caller, who learns nothing about the nodes of other jobs.
    pub(super) role: &'a Role,
    /// The zone of times that name none.
    pub(super) zone: Zone,
    /// Maximum length of an entry as JSON, in bytes.
    pub(super) len_max: usize,
}

impl Reader<'_> {
    /// Rejects a job that would be misread, unless the stored one has the same ambiguity. That one
    /// is returned as a warning, so that an export can always be applied.
    fn old_ambiguity(&self, spec: &JobSpec) -> Result<Option<String>, ApiError> {
        let Some(text) = valid::ambiguity(spec) else { return Ok(None) };
        let stored = self.state.job(&spec.name).and_then(|job| valid::ambiguity(&job.spec));
        if stored.as_ref() == Some(&text) { Ok(stored) } else { Err(wrong(text)) }
    }

    /// Returns the warnings about the nodes of a job that is new, or has other tags.
    fn about_nodes(&self, spec: &JobSpec, job: &WrittenJob) -> Vec<String> {
        let tags = |it: &JobSpec| Vec::from_iter(it.tasks().map(|it| it.1.tags.clone()));
        let stored = self.state.job(&spec.name).filter(|it| self.role.covers(&it.spec));
        if !self.role.covers(spec) || stored.is_some_and(|it| tags(&it.spec) == tags(spec)) {
            return Vec::new();
        }
        job_warnings::of_nodes(spec, job, |task| Some(self.state.nodes_for(task).count()))
    }

    /// Returns the job or setting of an entry, with warnings.
    pub(super) fn read(
        &self,
        kind: DefinitionKind,
        entry: &Value,
    ) -> Result<(Item, Vec<String>), ApiError> {
        let text = entry.to_string();
        if text.len() > self.len_max {
            return Err(wrong(format!("the entry is larger than {} bytes", self.len_max)));
        }
        let repeated = job_warnings::repeated_key(text.as_bytes());
        // Dkron accepts a job with a repeated key.
        repeated
            .as_ref()
            .filter(|_| kind != DefinitionKind::Job)
            .map_or(Ok(()), |text| Err(wrong(text)))?;
        let of_spec = |(SpecError::Payload(text) | SpecError::Invalid(text))| wrong(text);
        let (definition, owner) = match kind {
            DefinitionKind::Job => {
                let read = parse_written_job(text.as_bytes(), self.plugins, &|spec| {
                    valid::check_schedule_in(spec, self.state.zones())
                });
                let (mut spec, as_written) = read.map_err(of_spec)?;
                keep_confined(self.state, &mut spec, entry);
                let mut warnings = job_warnings::of_parsed(&spec, &as_written);
                warnings.extend(self.old_ambiguity(&spec)?);
                warnings.extend(self.about_nodes(&spec, &as_written));
                warnings.extend(time_warnings(entry).into_iter().chain(repeated));
                // An earlier version may have stored the same job with other spellings.
                let stored = self.state.job(&spec.name).map(|job| Arc::clone(&job.spec));
                let stored = stored.filter(|it| **it == spec || written(it) == written(&spec));
                let job =
                    Definition::Job(spec.name.clone(), stored.or_else(|| Some(Arc::new(spec))));
                return Ok((job.into(), warnings));
            }
            DefinitionKind::Timezone => {
                let name = typed::<String>(entry)?.trim().to_owned();
                let zone = self.state.zones().get(&name).map_err(wrong)?;
                let present = self.state.timezone();
                let is_same = self.state.zones().get(present).is_ok_and(|present| present == zone);
                (Definition::Timezone(if is_same { present.to_owned() } else { name }), None)
            }
            DefinitionKind::Misfire => {
                rules::check_misfire_keys(entry)?;
                (Definition::Misfire(parse_misfire(text.as_bytes()).map_err(of_spec)?), None)
            }
            DefinitionKind::Calendar => {
                let CalendarEntry { name, days, managed_by } = typed(entry)?;
                let days = Some(rules::calendar(&days)?);
                (Definition::Calendar(rules::calendar_name(&name)?, days), managed_by)
            }
            DefinitionKind::Limit => {
                let LimitEntry { label, max, managed_by } = typed(entry)?;
                let number = values::whole_number(&max).ok().and_then(|it| it.try_into().ok());
                let max = number.ok_or_else(|| invalid("max", &max, "0 to 4294967295"))?;
                (Definition::Limit(rules::label(&label)?, Some(max)), managed_by)
            }
            DefinitionKind::Role => {
                let RoleEntry { name, rank, jobs, labels, managed_by } = typed(entry)?;
                let role = tokens::role(&rank, jobs, labels)?;
                (Definition::Role(tokens::role_name(&name)?, Some(role)), managed_by)
            }
            DefinitionKind::Notification => self.notification(typed(entry)?)?,
            DefinitionKind::Pause => self.pause(typed(entry)?)?,
            DefinitionKind::Team => teams::of_entry(entry)?,
            DefinitionKind::Secret | DefinitionKind::Token | DefinitionKind::Expelled => {
                return Err(not_in_files(kind));
            }
        };
        Ok((
            Item::from(definition).owned_by(checked_owner(&owner.unwrap_or_default())?),
            Vec::new(),
        ))
    }

    fn notification(
        &self,
        entry: NotificationEntry,
    ) -> Result<(Definition, Option<String>), ApiError> {
        let NotificationEntry { name, channel, to, mut settings, on, jobs, labels, gap, .. } =
            entry;
        let name = tokens::checked("name", &name)?;
        for (key, value) in settings.iter_mut().filter(|(_, value)| *value == HIDDEN) {
            let stored = self.state.outlet(&name).and_then(|queue| queue.rule.settings.get(key));
            let missing = || {
                wrong(format!(
                    "{key} is {HIDDEN}, but this cluster has no value for it: save it as a secret, \
                     and write ${{secret:NAME}}"
                ))
            };
            stored.ok_or_else(missing)?.clone_into(value);
        }
        let body = json!({
            "channel": channel, "to": to, "settings": settings, "on": on, "jobs": jobs,
            "labels": labels, "gap": gap, "after_failures": entry.after_failures,
        });
        let mut rule = notifications::rule(typed(&body)?)?;
        if on.iter().all(|it| it.trim().is_empty()) {
            rule.on = notifications::usual_events(self.state, &name);
        }
        Ok((Definition::Notification(name, Some(Arc::new(rule))), entry.managed_by))
    }

    fn pause(&self, entry: PauseEntry) -> Result<(Definition, Option<String>), ApiError> {
        let PauseEntry { job, label, team, cluster, mut reason, edits, until, managed_by } = entry;
        let set = |text: Option<String>| text.filter(|text| !text.trim().is_empty());
        let not_valid = |key: &str, text: &str, error: values::ValueError| {
            wrong(format!("{key} {text:?} is not valid: {error}"))
        };
        let flag = |key: &str, text: Option<String>| match set(text) {
            Some(text) => values::boolean(&text).map_err(|error| not_valid(key, &text, error)),
            None => Ok(false),
        };
        let scope = match (set(job), set(label), set(team), flag("cluster", cluster)?) {
            (Some(job), None, None, false) => Scope::Job(JobName::new(job.trim()).map_err(wrong)?),
            (None, Some(label), None, false) => Scope::Label(rules::label(&label)?),
            (None, None, Some(team), false) => rules::team_scope(&team)?,
            (None, None, None, true) => Scope::Cluster,
            _ => return Err(wrong("expected exactly one of job, label, team and cluster: true")),
        };
        let until = set(until).map(|text| {
            values::time_in(&text, Some(&self.zone))
                .map_err(|error| not_valid("until", &text, error))
        });
        reason.truncate(reason.floor_char_boundary(rules::REASON_LEN_MAX));
        let options =
            PauseOptions { reason, allows_edits: flag("edits", edits)?, until: until.transpose()? };
        Ok((Definition::Pause(scope, Some(options)), managed_by))
    }
}

/// Returns the item that deletes the job or setting with this name.
pub(super) fn deletion(kind: DefinitionKind, name: &str) -> Result<Item, ApiError> {
    let job = |name: &str| JobName::new(name).map_err(wrong);
    let name = name.trim();
    Ok(Item::from(match (kind, name.split_once(' ')) {
        (DefinitionKind::Job, _) => Definition::Job(job(name)?, None),
        (DefinitionKind::Calendar, _) => Definition::Calendar(name.to_owned(), None),
        (DefinitionKind::Limit, _) => Definition::Limit(name.to_owned(), None),
        (DefinitionKind::Notification, _) => Definition::Notification(name.to_owned(), None),
        (DefinitionKind::Team, _) => Definition::Team(teams::stored_name(name), None),
        (DefinitionKind::Role, _) => Definition::Role(tokens::role_name(name)?, None),
        (DefinitionKind::Pause, None) if name == "cluster" => {
            Definition::Pause(Scope::Cluster, None)
        }
        (DefinitionKind::Pause, Some(("job", name))) => {
            Definition::Pause(Scope::Job(job(name)?), None)
        }
        (DefinitionKind::Pause, Some(("label", it))) => {
            Definition::Pause(Scope::Label(it.to_owned()), None)
        }
        (DefinitionKind::Pause, Some(("team", it))) => {
            Definition::Pause(rules::team_scope(it)?, None)
        }
        (DefinitionKind::Pause, _) => {
            return Err(invalid("pause", name, "cluster, job NAME, label LABEL or team NAME"));
        }
        (DefinitionKind::Timezone | DefinitionKind::Misfire, _) => {
            return Err(wrong("a default cannot be deleted"));
        }
        (DefinitionKind::Secret | DefinitionKind::Token | DefinitionKind::Expelled, _) => {
            return Err(not_in_files(kind));
        }
    }))
}

fn not_in_files(kind: DefinitionKind) -> ApiError {
    wrong(format!("files cannot define {}", kind.section()))
}

/// Returns the entry of a job or setting, without empty fields; `None` if it does not exist.
pub(crate) fn entry(item: &Item) -> Option<Value> {
    let mut entry = match &item.definition {
        Definition::Job(_, spec) => return spec.as_deref().map(written),
        Definition::Timezone(zone) => {
            return Some(json!(if zone.is_empty() { "UTC" } else { zone }));
        }
        Definition::Misfire(misfire) => json!(MisfireView::from(*misfire)),
        Definition::Calendar(name, it) => {
            json!({ "name": name, "days": rules::days(it.as_ref()?) })
        }
        Definition::Limit(label, max) => json!({ "label": label, "max": (*max)? }),
        Definition::Role(name, role) => {
            let it = role.as_ref()?;
            json!({ "name": name, "rank": it.rank.as_str(), "jobs": it.jobs, "labels": it.labels })
        }
        Definition::Notification(name, rule) => {
            let rule = rule.as_ref()?;
            let settings = rule.settings.iter().map(|(key, value)| {
                let is_plain = secret_refs::names(value).next().is_none();
                (key, if is_plain && CREDENTIALS.contains(&key) { HIDDEN } else { value })
            });
            json!({
                "name": name, "channel": rule.channel, "settings": BTreeMap::from_iter(settings),
                "on": rule.on.iter().map(|it| it.as_str()).collect::<Vec<_>>(),
                "jobs": rule.jobs, "labels": rule.labels, "gap": format_go_duration(rule.gap),
                "after_failures": rule.after_failures,
            })
        }
        Definition::Pause(scope, options) => {
            let PauseOptions { reason, allows_edits, until } = options.as_ref()?;
            let (key, value) = match scope {
                Scope::Cluster => ("cluster", json!(true)),
                Scope::Label(label) => ("label", json!(label)),
                Scope::Team(team) => ("team", json!(team)),
                Scope::Job(job) => ("job", json!(job.as_str())),
            };
            let until = until.map(|at| at.to_string());
            json!({ key: value, "reason": reason, "edits": allows_edits, "until": until })
        }
        Definition::Secret(name, secret) => {
            let it = secret.as_ref()?;
            let users = it.users.map(|_| secrets::users(it));
            json!({ "name": name, "jobs": it.jobs, "for": users, "set": it.set.to_string() })
        }
        Definition::Token(name, token) => {
            let it = token.as_ref()?;
            json!({ "name": name, "role": it.role, "expires": it.expires.map(|at| at.to_string()) })
        }
        Definition::Team(name, team) => teams::entry(name, team.as_ref()?),
        Definition::Expelled(node, until) => {
            json!({ "name": node.as_str(), "until": until.as_ref()?.to_string() })
        }
    };
    entry["managed_by"] = json!(item.owner());
    let empty = [Value::Null, json!(""), json!(false), json!([]), json!({})];
    entry.as_object_mut()?.retain(|_, value| !empty.contains(value));
    Some(entry)
}

/// Checks the name of an owner, and returns it without surrounding white space.
pub(super) fn checked_owner(name: &str) -> Result<&str, ApiError> {
    if name.chars().count() > MANAGER_LEN_MAX || name.chars().any(char::is_control) {
        let right = format!("at most {MANAGER_LEN_MAX} characters, without line breaks");
        return Err(invalid("owner", name, &right));
    }
    Ok(name.trim())
}

pub(super) fn wrong(error: impl Display) -> ApiError {
    ApiError::BadRequest(error.to_string())
}
