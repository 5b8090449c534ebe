//! What a plan loses or breaks besides its edits: [`losses`].

use std::collections::{BTreeMap, BTreeSet};

use super::edits::Plan;
use crate::id::JobName;
use crate::model::access::Role;
use crate::model::backfill::BackfillStatus;
use crate::model::definitions::{DefinitionKind, Edit, Key};
use crate::model::job::JobSpec;
use crate::state::State;

/// Returns warnings about the jobs that a plan changes, renames or deletes. They name only settings
/// that `reader` may read.
pub fn losses(plan: &Plan, reader: &Role) -> Vec<(Key, String)> {
    let creates = |edit: &Edit| edit.before.job().is_none() && edit.after.job().is_some();
    let may_be_rename = plan.edits.iter().any(creates);
    let (mut warnings, mut gone) = (Vec::new(), BTreeMap::new());
    for edit in &plan.edits {
        let saved = edit.after.job().and_then(|it| plan.after.job(&it.name));
        let links = saved.into_iter().flat_map(|it| plan.after.link_warnings(&it.spec));
        warnings.extend(links.map(|text| (edit.after.key(), text)));
        let (Some(old), key) = (edit.before.job(), edit.after.key()) else { continue };
        if let Some(new) = edit.after.job().filter(|_| edit.renames().is_some()) {
            warnings.extend(of_rename(plan, old, new, reader).map(|text| (key.clone(), text)));
        } else if may_be_rename && has_run(&plan.before, &old.name) && edit.after.job().is_none() {
            let text = format!(
                "its execution history is deleted with it; if it only gets another name, write \
                 renamed_from: {} in the new job",
                old.name
            );
            warnings.push((key.clone(), text));
        }
        if edit.after.job().is_some_and(|new| new != old) {
            warnings.extend(of_change(&plan.before, &old.name).map(|text| (key.clone(), text)));
        }
        warnings.extend(of_sharing(plan, old, edit, reader).map(|text| (key.clone(), text)));
        if plan.after.job(&old.name).is_none() {
            for user in plan.after.jobs_linking(&old.name).filter(|it| reader.covers(it)) {
                let text =
                    format!("a step of {} names {}, which is then no job", user.name, old.name);
                warnings.push((key.clone(), text));
            }
            gone.insert(old.name.as_str(), key);
        }
    }
    for (kind, name, patterns) in patterns(&plan.after).filter(|_| !gone.is_empty()) {
        let setting = match reader.reads(kind) {
            true => format!("the {} {name}", noun(kind)),
            false => format!("a {}", noun(kind)),
        };
        for (job, key) in patterns.iter().filter_map(|it| gone.get_key_value(it.as_str())) {
            warnings.push((key.clone(), format!("{setting} names {job}, which is then no job")));
        }
    }
    warnings
}

/// Returns what a change of a job means for its active workflow runs and its backfill.
fn of_change(state: &State, job: &JobName) -> impl Iterator<Item = String> {
    let runs = match state.job(job).map_or(0, |job| state.active_runs(job).count()) {
        0 => None,
        1 => Some("1 active run keeps the steps with which it began".to_owned()),
        count => Some(format!("{count} active runs keep the steps with which they began")),
    };
    let backfill = state.backfill_of(job).filter(|it| it.status == BackfillStatus::Running);
    let backfill = backfill.filter(|it| !it.remaining().is_empty());
    runs.into_iter().chain(backfill.map(|it| match it.rerun_id() {
        Some(id) => format!("the rerun {id} leaves out its remaining runs"),
        None => format!("its backfill {} pauses until it is resumed", it.id),
    }))
}

/// Returns what it means for other teams that a job is deleted, or not shared with them any more.
fn of_sharing(
    plan: &Plan,
    old: &JobSpec,
    edit: &Edit,
    reader: &Role,
) -> impl Iterator<Item = String> {
    let stays =
        |team: &&String| edit.after.job().is_some_and(|it| it.rules().shared_with.contains(team));
    let teams = old.rules().shared_with.iter().filter(move |team| !stays(team));
    let lost = teams.map(|team| format!("jobs of the team {team} that follow it are disabled"));
    let kept = edit.after.job().into_iter().flat_map(|new| plan.after.unshared_children(old, new));
    let kept = kept.filter(|child| !plan.after.hides(reader, child));
    lost.chain(
        kept.map(|child| format!("{child} still follows it, because this change saves it so")),
    )
}

fn has_run(state: &State, job: &JobName) -> bool {
    state.job(job).is_some_and(|job| job.last_success.or(job.last_error).is_some())
}

fn of_rename(
    plan: &Plan,
    old: &JobSpec,
    new: &JobSpec,
    reader: &Role,
) -> impl Iterator<Item = String> {
    let mut warnings = BTreeSet::new();
    if new.rules().confined && !old.rules().confined {
        warnings.insert(
            "it leaves its team, and stays confined until it is saved with confined: false"
                .to_owned(),
        );
    }
    if State::times_depend_on_name(old, &new.name) {
        warnings.insert("its schedule depends on its name, so it runs at other times".to_owned());
    }
    for (kind, name, patterns) in
        patterns(&plan.after).filter(|(kind, ..)| *kind != DefinitionKind::Secret)
    {
        let has = |job: &JobName| {
            patterns.iter().any(|pattern| crate::model::wildcard::matches(pattern, job.as_str()))
        };
        if has(&old.name) && !has(&new.name) {
            warnings.insert(match reader.reads(kind) {
                true => format!("the {} {name} does not match its new name", noun(kind)),
                false => format!("a {} does not match its new name", noun(kind)),
            });
        }
    }
    warnings.into_iter()
}

/// Returns the settings that select jobs by name, each with its patterns.
fn patterns(state: &State) -> impl Iterator<Item = (DefinitionKind, &String, &Vec<String>)> {
    let rules =
        state.outlets().map(|(name, it)| (DefinitionKind::Notification, name, &it.rule.jobs));
    let roles =
        state.access().roles.iter().map(|(name, it)| (DefinitionKind::Role, name, &it.jobs));
    rules
        .chain(roles)
        .chain(state.secrets().map(|(name, it)| (DefinitionKind::Secret, name, &it.jobs)))
}

fn noun(kind: DefinitionKind) -> &'static str {
    if kind == DefinitionKind::Notification { "notification rule" } else { kind.as_str() }
}
