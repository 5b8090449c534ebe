//! The page of the audit log: an entry for each change, with its differences and its undo.
//!
//! The log has a record for each job and setting of a change, with the value before it. The value
//! after it is the one before the next change, or the present one. So the log is always read from
//! its newest record on.

use std::collections::{BTreeMap, BTreeSet};

use askama::Template;
use axum::extract::Path;
use axum::response::Response;
use cronclave_base::id::LogIndex;
use cronclave_jobs::history::audit_entry::{Act, AuditEntry};
use cronclave_jobs::history::retention::DEEDS_PAGE_MAX;
use cronclave_jobs::model::access::Rank;
use cronclave_jobs::model::definitions::{DefinitionKind, Item, Key};
use cronclave_schedule::id::{ExecutionId, JobName};
use serde_json::Value;

use super::formatting::{Moment, address, clipped, counted, link};
use super::{Frame, Look, page};
use crate::ApiCall;
use crate::api::cluster::audit::{is_managed, without_hidden_version};
use crate::api::jobs::job_in_path::named;
use crate::api::jobs::plan;
use crate::error::ApiError;
use crate::query::invalid;

/// Number of changes on a page.
const CHANGES: usize = 30;

/// Number of jobs and settings that are shown of a change in the list, and on its own page.
const PARTS: usize = 10;
const PARTS_MAX: usize = 1_000;

/// Maximum number of characters of a value.
const VALUE_LEN_MAX: usize = 500;

/// Maximum number of fields that the title of a change names.
const FIELDS_MAX: usize = 4;

#[derive(Template)]
#[template(path = "audit.html")]
struct Audit {
    frame: Frame,
    job: String,
    by: String,
    /// Whether the page shows a single change.
    is_single: bool,
    changes: Vec<Change>,
    /// The URL of the page with older changes.
    earlier: Option<String>,
}

/// The records that one entry of the Raft log has made.
struct Change {
    id: ExecutionId,
    at: Moment,
    by: String,
    from: String,
    /// The number of records by verb and noun.
    counts: BTreeMap<(&'static str, &'static str), u64>,
    /// The first of the jobs and settings, and the number of all.
    parts: Vec<Part>,
    count: usize,
    can_undo: bool,
}

/// The effect of a change on one job or setting.
struct Part {
    name: String,
    /// The URL of the versions of a job.
    link: Option<String>,
    note: String,
    /// Whether it existed both before and after the change.
    is_edit: bool,
    /// Each field that differs, with its old and its new value.
    fields: Vec<(String, String, String)>,
}

impl Change {
    fn new(record: &AuditEntry) -> Self {
        Self {
            id: ExecutionId { claim: record.id.claim, slot: 0 },
            at: Moment(record.at),
            by: record.by.name.clone(),
            from: record.by.from.clone(),
            counts: BTreeMap::new(),
            parts: Vec::new(),
            count: 0,
            can_undo: false,
        }
    }

    /// Adds a record. `items` are its job or setting before and after the change.
    fn add(&mut self, record: &AuditEntry, items: Option<&(Item, Item)>, parts_max: usize) {
        *self.counts.entry(action(record, items)).or_default() += 1;
        self.count += 1;
        // The log has no values of secrets and tokens.
        self.can_undo |= items.is_some_and(|(before, _)| !before.key().kind.is_credential());
        if self.parts.len() < parts_max {
            self.parts.push(Part::new(record, items));
        }
    }

    /// Returns the change in words, such as "Changed 9 jobs".
    fn title(&self) -> String {
        let words = self.counts.iter().map(|((verb, noun), count)| match &self.parts[..] {
            [part] if self.count == 1 => format!("{verb} {noun} {}", part.name),
            _ => format!("{verb} {}", counted(*count, noun)),
        });
        words.collect::<Vec<_>>().join(", ")
    }

    /// Returns the fields that were edited, or else the note that all records have.
    fn summary(&self) -> String {
        let edits = self.parts.iter().filter(|part| part.is_edit).flat_map(|part| &part.fields);
        let fields: BTreeSet<&str> = edits.map(|(field, ..)| field.as_str()).collect();
        let notes: BTreeSet<&str> = self.parts.iter().map(|part| part.note.as_str()).collect();
        if fields.is_empty() {
            return notes.first().filter(|_| notes.len() == 1).copied().unwrap_or("").to_owned();
        }
        let more = (fields.len() > FIELDS_MAX).then_some("and more");
        fields.into_iter().take(FIELDS_MAX).chain(more).collect::<Vec<_>>().join(", ")
    }

    fn has_details(&self) -> bool {
        self.count > 1 || self.parts.iter().any(|it| it.link.is_some() || !it.fields.is_empty())
    }
}

impl Part {
    fn new(record: &AuditEntry, items: Option<&(Item, Item)>) -> Self {
        let key = items.map(|(before, _)| before.key());
        let (old, new) = items.map(|it| (plan::entry(&it.0), plan::entry(&it.1))).unzip();
        let (old, new) = (old.flatten(), new.flatten());
        // Pauses, and jobs that delete themselves, can end without a record.
        let is_known = key.as_ref().is_some_and(|key| key.kind != DefinitionKind::Pause)
            && (new.is_some() || !matches!(record.act, Act::Create | Act::Change));
        let mut fields = Vec::new();
        if is_known {
            compare("", old.as_ref(), new.as_ref(), &mut fields);
        }
        let name = key.filter(|key| key.kind != DefinitionKind::Pause).map(|key| key.name);
        Self {
            name: record.job.as_ref().map(JobName::to_string).or(name).unwrap_or_default(),
            link: record.job.as_ref().map(|job| format!("{}/versions", link(job))),
            note: record.note.clone(),
            is_edit: old.is_some() && new.is_some(),
            fields,
        }
    }
}

/// Returns the verb and the noun for a record.
fn action(record: &AuditEntry, items: Option<&(Item, Item)>) -> (&'static str, &'static str) {
    let setting = |noun| match items.map(|it| (it.0.definition.exists(), it.1.definition.exists()))
    {
        Some((false, true)) => ("created", noun),
        Some((true, false)) => ("deleted", noun),
        _ => ("changed", noun),
    };
    let paused = if record.job.is_some() { "job" } else { "selection of jobs" };
    match record.act {
        Act::Create => ("created", "job"),
        Act::Change => ("changed", "job"),
        Act::Delete => ("deleted", "job"),
        Act::Run => ("ran", "job"),
        Act::Cancel => ("cancelled a run of", "job"),
        Act::Forget => ("deleted the history of", "job"),
        Act::Pause => ("paused", paused),
        Act::Resume => ("resumed", paused),
        Act::Approval => ("decided an approval of", "job"),
        Act::Repeat => ("repeated a run of", "job"),
        Act::Backfill => ("started or changed a backfill of", "job"),
        Act::Rerun => ("started or cancelled a rerun of", "job"),
        Act::MarkDone => ("marked work as done in", "job"),
        Act::Acknowledge => ("acknowledged", "problem"),
        Act::Node => ("changed", "node"),
        Act::TimezoneRules if record.job.is_some() => ("moved a run of", "job"),
        Act::TimezoneRules => ("replaced", "time zone database"),
        Act::Timezone => ("changed", "default time zone"),
        Act::Misfire => ("changed", "late-run default"),
        Act::Limit => setting("limit"),
        Act::Calendar => setting("calendar"),
        Act::Secret => setting("secret"),
        Act::Notify => setting("notification"),
        Act::Access => setting(items.map_or("permission", |it| it.0.key().kind.as_str())),
    }
}

/// Adds the fields below `path` in which two values differ. Steps are compared by name.
fn compare(
    path: &str,
    old: Option<&Value>,
    new: Option<&Value>,
    fields: &mut Vec<(String, String, String)>,
) {
    if old == new || path == "name" {
        return;
    }
    if let (Some(old), Some(new)) = (members(old), members(new)) {
        let found = fields.len();
        for key in old.keys().chain(new.keys()).collect::<BTreeSet<_>>() {
            let inner = if path.is_empty() { (*key).to_owned() } else { format!("{path}.{key}") };
            compare(&inner, old.get(key).copied(), new.get(key).copied(), fields);
        }
        if fields.len() > found || path.is_empty() {
            return;
        }
    }
    let text = |value: Option<&Value>| clipped(&value.map(text).unwrap_or_default(), VALUE_LEN_MAX);
    fields.push((path.to_owned(), text(old), text(new)));
}

/// Returns the values in an object or in a list of named objects; `None` for other values.
fn members(value: Option<&Value>) -> Option<BTreeMap<&str, &Value>> {
    let Some(value) = value else { return Some(BTreeMap::new()) };
    match value.as_object() {
        Some(fields) => Some(fields.iter().map(|(key, it)| (key.as_str(), it)).collect()),
        None => value.as_array()?.iter().map(|it| Some((it["name"].as_str()?, it))).collect(),
    }
}

fn text(value: &Value) -> String {
    match value.as_array() {
        Some(list) => list.iter().map(text).collect::<Vec<_>>().join(", "),
        None => value.as_str().map_or_else(|| value.to_string(), str::to_owned),
    }
}

/// The changes that a page asks for.
struct Wanted<'a> {
    job: Option<JobName>,
    by: Option<&'a str>,
    before: Option<LogIndex>,
    only: Option<LogIndex>,
}

/// Returns the changes, newest first, and whether there are older ones.
async fn read(
    asked: &ApiCall,
    look: &Look,
    wanted: &Wanted<'_>,
) -> Result<(Vec<Change>, bool), ApiError> {
    let (role, state) = (&asked.caller.role, &look.view.state);
    let parts_max = if wanted.only.is_some() { PARTS_MAX } else { PARTS };
    let (mut changes, mut later) = (Vec::<Change>::new(), BTreeMap::<Key, Item>::new());
    // Records that are newer than the state would be compared with their own earlier values.
    let mut before = look.view.applied.map(|claim| ExecutionId { claim, slot: u32::MAX });
    let mut limit = 4 * CHANGES as u64;
    loop {
        let records = asked.audit_entries(wanted.job.as_ref(), before, limit).await?;
        let is_last = (records.len() as u64) < limit;
        (before, limit) = (records.last().map(|it| it.id), DEEDS_PAGE_MAX);
        for execution in records {
            let index = execution.id.claim;
            if wanted.only.is_some_and(|only| index < only) {
                return Ok((changes, false));
            }
            let is_wanted = (!role.is_narrow() || is_managed(role, &execution, state))
                && wanted.by.is_none_or(|by| execution.by.name == by)
                && wanted.before.is_none_or(|before| index < before)
                && wanted.only.is_none_or(|only| index == only);
            let record = without_hidden_version(role, execution);
            let items = record.item_before().map(|old| {
                let new = later.insert(old.key(), old.clone());
                let new = new.unwrap_or_else(|| state.item(&old.definition));
                (old, new)
            });
            if !is_wanted {
                continue;
            }
            if changes.last().is_none_or(|change| change.id.claim != index) {
                if changes.len() == CHANGES {
                    return Ok((changes, true));
                }
                changes.push(Change::new(&record));
            }
            if let Some(change) = changes.last_mut() {
                change.add(&record, items.as_ref(), parts_max);
            }
        }
        if is_last {
            return Ok((changes, false));
        }
    }
}

pub(super) async fn show(asked: ApiCall) -> Result<Response, ApiError> {
    if asked.caller.role.rank < Rank::Admin {
        return Err(ApiError::Forbidden("the audit log requires the role admin".to_owned()));
    }
    let params = &asked.params;
    let index = |key: &str| {
        let parse = |text: &str| {
            let index = text.trim().split('-').next().and_then(|index| index.parse().ok());
            index.map(LogIndex).ok_or_else(|| invalid(key, text, "the id of a change, such as 42"))
        };
        params.value(key).map(parse).transpose()
    };
    let wanted = Wanted {
        job: params.value("job").map(|job| named(Ok(Path(job.to_owned())))).transpose()?,
        by: params.value("by"),
        before: index("before")?,
        only: index("change")?,
    };
    let look = Look::at(&asked).await?;
    let (mut changes, has_more) = read(&asked, &look, &wanted).await?;
    changes.iter_mut().for_each(|change| change.parts.reverse());
    let [job, by] = ["job", "by"].map(|key| params.value(key).unwrap_or_default());
    let last = changes.last().filter(|_| has_more).map(|change| change.id.to_string());
    page(&Audit {
        earlier: last.map(|id| address("audit", &[("job", job), ("by", by), ("before", &id)])),
        job: job.to_owned(),
        by: by.to_owned(),
        is_single: wanted.only.is_some(),
        changes,
        frame: look.frame("audit", "Audit", "audit".to_owned()),
    })
}
