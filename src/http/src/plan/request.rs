//! Turns the body of a plan or an apply into a [`Plan`], with an error for each refused entry.

use std::collections::BTreeMap;

use cronclave_core::codec::encode;
use cronclave_core::dispatch::leader::fits;
use cronclave_core::dispatch::plan::edits::{Plan, searches_jobs};
use cronclave_core::dispatch::plan::owners::Owner;
use cronclave_core::executors::plugins::Plugins;
use cronclave_core::executors::secret_refs;
use cronclave_core::id::{JobName, NodeName};
use cronclave_core::jobs::access::{Rank, Role};
use cronclave_core::jobs::definitions::{Definition, Item, Key, Kind};
use cronclave_core::state::State;
use cronclave_core::time::Wall;
use cronclave_formats::cluster_file::{ClusterFile, SecretEntry, entry_name};
use schemars::JsonSchema;
use serde::Deserialize;
use serde_json::Value;

use super::empty_lists;
use super::entries::{Reader, checked_owner, deletion, typed, wrong};
use super::history::{Past, Undo};
use super::permissions::{reads, reads_kind, refusal};
use super::report::{ChangeView, Remark, Report, describe};
use crate::error::ApiError;
use crate::jobs::never_due;
use crate::query::invalid;

/// Maximum number of calendars and pauses of labels in one request. Each takes a search through all
/// jobs.
const SEARCHES_MAX: usize = 4_096;

/// Maximum number of errors in an answer, and of warnings.
const REMARKS_MAX: usize = 10_000;

/// Jobs and settings to save or delete.
#[derive(Deserialize, JsonSchema)]
#[serde(deny_unknown_fields, expecting = "keys such as jobs and calendars")]
pub(crate) struct PlanBody {
    #[serde(flatten)]
    file: ClusterFile,
    /// The names to delete, under keys such as `jobs`. A pause is named `cluster`, `job NAME` or
    /// `label LABEL`.
    #[serde(default)]
    delete: BTreeMap<String, Vec<String>>,
    /// The revision that each of these jobs must still have; 0 if it must not exist.
    #[serde(default)]
    revisions: BTreeMap<String, u64>,
    /// The digest that the plan must still have.
    expect: Option<String>,
    /// The owner that is saved with all entries.
    owner: Option<String>,
    /// Whether entries of other owners are taken over.
    #[serde(default)]
    take_over: bool,
    /// Keys such as `jobs`. What the owner has of these kinds and the request lacks is deleted.
    #[serde(default)]
    prune: Vec<String>,
    /// Earlier changes to undo.
    pub(super) undo: Option<Undo>,
}

/// The cluster and the caller of a request.
pub(super) struct Context {
    /// The whole state, also for a role that sees only some jobs.
    pub(super) state: State,
    pub(super) now: Wall,
    pub(super) plugins: Plugins,
    /// The live nodes with their tags.
    pub(super) nodes: Vec<(NodeName, BTreeMap<String, String>)>,
    /// The role of the caller.
    pub(super) reader: Role,
    /// The role that has to be allowed to make the changes.
    pub(super) writer: Role,
    pub(super) entry_len_max: usize,
}

/// Plans a request. `past` has the items that it undoes.
pub(super) fn plan(
    context: &Context,
    body: &PlanBody,
    past: &Past,
) -> Result<(Plan, Report), ApiError> {
    let state = &context.state;
    let name = checked_owner(body.owner.as_deref().unwrap_or_default())?;
    let owner = Owner { name, takes_over: body.take_over };
    let (wanted, places, report) = Default::default();
    let mut draft = Draft { context, wanted, places, report };
    draft.add_entries(&body.file, owner);
    let is_same = |item: &&Item| **item == state.item(&item.definition);
    draft.report.unchanged += draft.wanted.iter().filter(is_same).count();
    draft.add_deletions(body, owner)?;
    draft.add_past(past);
    draft.check_revisions(&body.revisions)?;
    draft.check_secrets(body.file.secrets.as_deref().unwrap_or_default());
    if draft.wanted.iter().filter(|item| searches_jobs(item)).count() > SEARCHES_MAX {
        return Err(wrong(format!("more than {SEARCHES_MAX} calendars and pauses of labels")));
    }
    let wanted = std::mem::take(&mut draft.wanted);
    let plan = Plan::new(state, wanted, context.now, &context.reader).map_err(wrong)?;
    for edit in &plan.edits {
        let key = edit.after.key();
        if let Some(text) = refusal(&context.writer, edit) {
            draft.remark(&key, "forbidden", text);
        }
        for text in warnings(context, &plan.after, &edit.after) {
            draft.remark(&key, "warning", text);
        }
        let last = past.items.get(&key).map(|(_, deed)| &**deed);
        draft.report.changes.push(ChangeView::new(state, edit, last));
    }
    for (key, text) in &plan.rejected {
        draft.remark(key, "invalid", text.clone());
    }
    let mut report = draft.report;
    let digest = ring::digest::digest(&ring::digest::SHA256, &encode(&plan.edits));
    report.digest = digest.as_ref()[..16].iter().map(|byte| format!("{byte:02x}")).collect();
    if !plan.edits.is_empty() && body.expect.as_ref().is_some_and(|it| *it != report.digest) {
        let text = "jobs or settings were changed since the plan was made: plan again";
        report.errors.push(Remark::general("changed", text.to_owned()));
    }
    if let parts @ 2.. = plan.batches().len() {
        let text = format!(
            "the change is checked as a whole, but saved in {parts} parts, because it is very \
             large or the cluster is being upgraded"
        );
        report.warnings.push(Remark::general("warning", text));
    }
    report.sum_up();
    Ok((plan, report))
}

/// The items of a request that were read so far.
struct Draft<'a> {
    context: &'a Context,
    wanted: Vec<Item>,
    /// All items that the request names, also invalid ones, with their positions in their lists.
    places: BTreeMap<Key, Option<usize>>,
    report: Report,
}

impl Draft<'_> {
    fn remark(&mut self, key: &Key, code: &'static str, text: String) {
        let index = self.places.get(key).copied().flatten();
        self.push(Remark { kind: key.kind.as_str(), name: key.name.clone(), index, code, text });
    }

    fn push(&mut self, remark: Remark) {
        let Report { errors, warnings, .. } = &mut self.report;
        let list = if remark.code == "warning" { warnings } else { errors };
        if list.len() < REMARKS_MAX {
            list.push(remark);
        }
    }

    /// Notes that the request names an item. Returns false, with an error, if it did before.
    fn is_first(&mut self, key: &Key, index: Option<usize>) -> bool {
        let is_first = self.places.insert(key.clone(), index).is_none() || key.name.is_empty();
        if !is_first {
            self.remark(key, "invalid", "it is in the request twice".to_owned());
        }
        is_first
    }

    /// Adds an item that the caller may read. With `owner`, it gets the owner that it will have.
    fn want(&mut self, item: Item, owner: Option<Owner<'_>>) {
        let (Context { state, reader, .. }, key) = (self.context, item.key());
        if !reads(reader, state, &item) {
            let text = format!("the role {reader} of the caller does not cover it");
            return self.remark(&key, "forbidden", text);
        }
        match owner.map_or(Ok(item.clone()), |owner| owner.claim(state, item)) {
            Ok(item) => self.wanted.push(item),
            Err(text) => self.remark(&key, "invalid", text),
        }
    }

    fn add_entries(&mut self, file: &ClusterFile, owner: Owner<'_>) {
        let Context { state, plugins, entry_len_max, reader: role, writer, now, .. } = self.context;
        let zone = file.timezone.as_ref().and_then(Value::as_str).unwrap_or(state.timezone());
        let zone = state.zones().get_or_utc(zone);
        let reader = Reader { state, plugins, zone, len_max: *entry_len_max };
        for (kind, entries) in [
            (Kind::Timezone, Some(file.timezone.as_slice())),
            (Kind::Misfire, Some(file.misfire.as_slice())),
            (Kind::Calendar, file.calendars.as_deref()),
            (Kind::Limit, file.limits.as_deref()),
            (Kind::Notification, file.notifications.as_deref()),
            (Kind::Role, file.roles.as_deref()),
            (Kind::Job, file.jobs.as_deref()),
            (Kind::Pause, file.pauses.as_deref()),
        ] {
            for (index, entry) in entries.unwrap_or_default().iter().enumerate() {
                let key = Key { kind, name: entry_name(kind.section(), entry) };
                if entry.is_null() || !self.is_first(&key, Some(index)) {
                    continue;
                }
                if !reads_kind(role, kind) {
                    let code = if reads_kind(writer, kind) { "warning" } else { "forbidden" };
                    let text = "it cannot be compared or saved without the role admin";
                    self.remark(&key, code, text.to_owned());
                    continue;
                }
                let read = reader.read(kind, entry).and_then(|(item, mut warnings)| {
                    warnings.extend(empty_lists::check(state, entry, &item.definition)?);
                    Ok((item, warnings))
                });
                match read {
                    Ok((item, _)) if is_over(&item, *now) => {
                        self.report.unchanged += 1;
                        self.remark(&key, "warning", "its end has passed: it is ignored".into());
                    }
                    Ok((item, warnings)) => {
                        warnings.into_iter().for_each(|text| self.remark(&key, "warning", text));
                        self.want(item, Some(owner));
                    }
                    Err(error) => self.remark(&key, "invalid", error.to_string()),
                }
            }
        }
    }

    fn add_deletions(&mut self, body: &PlanBody, owner: Owner<'_>) -> Result<(), ApiError> {
        let Context { state, reader, .. } = self.context;
        let kinds: Vec<Kind> = body.prune.iter().map(|it| listed(it)).collect::<Result<_, _>>()?;
        if !kinds.is_empty() && self.places.is_empty() {
            return Err(wrong("the request has no entries, so prune would delete everything"));
        }
        let (extra, others) = owner.prune(state, &self.wanted, &kinds);
        for (section, names) in &body.delete {
            for name in names {
                let item = deletion(listed(section)?, name)?;
                if self.is_first(&item.key(), None) {
                    self.want(item, Some(owner));
                }
            }
        }
        let is_left = |it: &Item| reads(reader, state, it) && !self.places.contains_key(&it.key());
        let extra = extra.into_iter().filter(is_left);
        self.wanted.extend(extra.map(|item| Item::from(item.definition.deleted())));
        for item in others.into_iter().filter(is_left) {
            *self.report.kept.entry(item.key().kind.section()).or_default() += 1;
        }
        Ok(())
    }

    fn add_past(&mut self, past: &Past) {
        self.report.warnings.extend(past.gap().map(|text| Remark::general("warning", text)));
        for (key, (item, _)) in &past.items {
            let present = self.context.state.item(&item.definition);
            let later = past.later.get(key).filter(|(left, _)| ![left, item].contains(&&present));
            if let Some((_, deed)) = later {
                let text = format!("it was changed again by {}: undo that first", describe(deed));
                self.remark(key, "changed", text);
            } else if self.is_first(key, None) {
                let is_over = is_over(item, self.context.now);
                self.want(
                    if is_over { present.definition.deleted().into() } else { item.clone() },
                    None,
                );
            }
        }
    }

    fn check_revisions(&mut self, revisions: &BTreeMap<String, u64>) -> Result<(), ApiError> {
        let Context { state, reader, .. } = self.context;
        for (name, seen) in revisions {
            let job = state.job(&JobName::new(name).map_err(wrong)?);
            let text = match job.filter(|it| reader.covers(&it.spec)).map_or(0, |it| it.revision.0)
            {
                present if present == *seen => continue,
                0 => "the job was deleted in the meantime",
                _ if *seen == 0 => "a job with this name already exists",
                _ => "the job was changed in the meantime",
            };
            self.remark(&Key { kind: Kind::Job, name: name.clone() }, "changed", text.to_owned());
        }
        Ok(())
    }

    /// Checks that the secrets exist, if the caller may list them.
    fn check_secrets(&mut self, entries: &[Value]) {
        let Context { state, reader, .. } = self.context;
        let known: BTreeMap<_, _> = state.secrets().collect();
        for (index, entry) in entries.iter().enumerate().filter(|(_, entry)| !entry.is_null()) {
            let text = match typed::<SecretEntry>(entry) {
                Ok(it) if reader.rank < Rank::Editor || known.contains_key(&it.name) => continue,
                Ok(_) => "it does not exist: create it with cronclave secret set".to_owned(),
                Err(error) => error.to_string(),
            };
            let name = entry_name("secrets", entry);
            self.push(Remark { kind: "secret", name, index: Some(index), code: "invalid", text });
        }
    }
}

/// Returns whether an item is a pause whose end has passed.
fn is_over(item: &Item, now: Wall) -> bool {
    let Definition::Pause(_, Some(options)) = &item.definition else { return false };
    options.until.is_some_and(|until| until <= now)
}

/// Returns the kind that has this key in files.
fn listed(section: &str) -> Result<Kind, ApiError> {
    let kind = Kind::LISTED.into_iter().find(|kind| kind.section() == section);
    kind.ok_or_else(|| invalid("kind", section, &Kind::LISTED.map(Kind::section).join(", ")))
}

/// Returns the reasons why an item would not work after it is saved.
fn warnings(context: &Context, after: &State, item: &Item) -> Vec<String> {
    let mut warnings = Vec::new();
    let (settings, usable) = if let Some(spec) = item.job().filter(|spec| !spec.disabled) {
        warnings.extend(after.job(&spec.name).and_then(|job| never_due(job)));
        warnings.extend(after.too_many_first_jobs(spec));
        if !context.nodes.iter().any(|(_, tags)| fits(&spec.tags, tags)) {
            let tags: Vec<_> = spec.tags.iter().map(|(key, it)| format!("{key}={it}")).collect();
            warnings.push(format!("no live node has the tags {}", tags.join(", ")));
        }
        let nodes = context.nodes.iter().map(|(name, tags)| (name, tags));
        warnings.extend(crate::older_nodes::warning(spec, nodes));
        let settings = &spec.executor_config;
        (settings, after.secrets_for(&spec.name, settings.iter().map(|(_, text)| text)))
    } else if let Definition::Notification(_, Some(rule)) = &item.definition {
        (&rule.settings, after.secrets_for_all(&rule.settings))
    } else {
        return warnings;
    };
    let names = settings.iter().flat_map(|(_, text)| secret_refs::names(text));
    let missing =
        names.filter(|it| context.reader.rank >= Rank::Editor && !usable.contains_key(*it));
    warnings.extend(missing.map(|name| format!("there is no secret {name:?} that it may use")));
    warnings
}
