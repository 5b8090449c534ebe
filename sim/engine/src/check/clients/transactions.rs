//! The checkers of changes, which compare the states before and after each log entry with what
//! clients have sent and were told. None of them uses the reference model.
//!
//! | checker | what users can rely on |
//! |---|---|
//! | `all or nothing` | a change is saved whole or not at all, and as its client is told |
//! | `undo` | an undo right after a change brings back all jobs and settings as they were |
//! | `restore` | a backup in a new cluster runs the same jobs at the same times |
//! | `rename` | a renamed job keeps its counters, its next run, its pause and its executions |
//! | `rekey` | a change of the key changes no value of a secret |
//! | `roles` | nobody changes what their role forbids at that moment |

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use cronclave_core::dispatch::explain::next_after;
use cronclave_core::dispatch::plan::edits::{Plan, with_timings};
use cronclave_core::dispatch::plan::restore::{Backup, SavedJob, ended_pause};
use cronclave_core::dispatch::plan::undo::{Changes, Past};
use cronclave_core::history::audit_entry::{AuditEntry, Author};
use cronclave_core::history::change::Change;
use cronclave_core::id::JobName;
use cronclave_core::id::LogIndex;
use cronclave_core::jobs::access::{Rank, Role};
use cronclave_core::jobs::definitions::{Definition, DefinitionKind, Edit, Item, Key};
use cronclave_core::jobs::execution::{Outcome, Trigger};
use cronclave_core::jobs::job::{Job, JobSpec};
use cronclave_core::jobs::notifications::Notify;
use cronclave_core::jobs::pause_scope::Scope;
use cronclave_core::node::request::{Reply, Request, Write};
use cronclave_core::schedule::{Replaces, ZoneUpdate};
use cronclave_core::state::State;
use cronclave_core::state::command::{Command, Counts, Stamped};
use cronclave_core::state::command_result::{Applied, Reject};
use cronclave_core::state::level::Level;
use cronclave_core::state::parts::Part;

use super::linearizability::token;
use crate::check::applied_entry::AppliedEntry;
use crate::check::exemptions::Exemption;
use crate::check::observations::{Answer, OpId};
use crate::check::terms::{
    has_room, is_planned_skip, owner, owns, pauses_of, rank_for, rank_in_team, role_of,
};
use crate::check::violations::{Count, Judge, Verdict};
use crate::plan::CHANGING_ZONE;

/// The most jobs of a cluster whose restore is tried after each change.
const RESTORED_MAX: usize = 100;

/// No part may stay staged for longer than this after the last entry of any transaction.
const STAGED_FOR_MAX: Duration = Duration::from_secs(120);

/// A transaction that a client has sent.
#[derive(Debug)]
struct Sent {
    edits: Vec<Edit>,
    /// The entry that has saved it.
    saved_by: Option<LogIndex>,
    /// The entry that the client was told, or `None` if it was told that nothing was saved.
    answer: Option<Option<LogIndex>>,
}

#[derive(Debug)]
pub(crate) struct Transactions {
    whole: Count,
    undo: Count,
    restore: Count,
    rename: Count,
    rekey: Count,
    roles: Count,
    sent: BTreeMap<OpId, Sent>,
    /// The state after the last entry of a transaction.
    last_part: Option<State>,
}

impl Transactions {
    pub(crate) fn new() -> Self {
        let [whole, undo, restore, rename, rekey, roles] =
            ["all or nothing", "undo", "restore", "rename", "rekey", "roles"].map(Count::new);
        Self { whole, undo, restore, rename, rekey, roles, sent: BTreeMap::new(), last_part: None }
    }

    pub(crate) fn on_asked(&mut self, op: OpId, request: &Request) {
        let Request::Transaction(_, transaction) = request else { return };
        let parts = transaction.writes().filter_map(|write| {
            let Write::Part(part) = write else { return None };
            Some(part.edits.iter().cloned())
        });
        let edits: Vec<Edit> = parts.flatten().collect();
        self.sent.extend(
            (!edits.is_empty()).then_some((op, Sent { edits, saved_by: None, answer: None })),
        );
    }

    pub(crate) fn on_answered(&mut self, judge: &mut Judge, op: OpId, answer: &Answer) {
        let (Some(sent), Answer::Reply(reply)) = (self.sent.get_mut(&op), answer) else { return };
        if let Reply::Failed(error) = reply {
            sent.answer = (!error.is_unknown()).then_some(None);
        } else if let Reply::Written(applied) = reply {
            if let Applied::Saved(index) = **applied {
                sent.answer = Some(Some(index));
            } else if let Applied::Rejected(reject) = **applied {
                sent.answer = (reject != Reject::Forgotten).then_some(None);
            } else {
                self.whole.check(judge, false, || format!("change {} got {applied:?}", op.0));
            }
        }
    }

    /// An entry was applied to the state `before`.
    pub(crate) fn on_entry(
        &mut self,
        judge: &mut Judge,
        (before, applied): (&State, &AppliedEntry<'_>),
        entry: &Stamped,
    ) {
        let AppliedEntry { index, state, .. } = *applied;
        if let Some(by) = entry.by.as_ref().filter(|by| by.credential.is_some()) {
            self.check_role(judge, (before, applied), by);
            self.check_undo_by_owner(judge, (before, applied), by);
        }
        let Command::Transaction(_) = &entry.command else {
            let since = |last: &State| state.last_stamp().saturating_since(last.last_stamp());
            let is_left = |_: State| state.staged_parts() > 0;
            if self.last_part.take_if(|it| since(it) > STAGED_FOR_MAX).is_some_and(is_left) {
                self.whole
                    .check(judge, false, || format!("parts are still staged at entry {index}"));
            }
            return;
        };
        self.last_part = Some(state.clone());
        let op = entry.by.as_ref().and_then(|by| token(&by.from));
        let Some(sent) = op.and_then(|op| self.sent.get_mut(&op)) else { return };
        let counted = |state: &State, edit: &Edit| {
            state.job(&edit.after.job()?.name).map(|job| RunsSoFar::of(job))
        };
        let has_changed = !differences(before, state).is_empty()
            || sent.edits.iter().any(|edit| counted(before, edit) != counted(state, edit));
        if !has_changed {
            return;
        }
        // What a client with a token has written may be confined, since its role may be restricted.
        let has_token = entry.by.as_ref().is_some_and(|by| by.credential.is_some());
        let is_saved = |wanted: &Item| {
            let saved = state.item(&wanted.definition);
            // The teams at the moment of a rename decide whether it confines its job.
            let is_renamed =
                sent.edits.iter().any(|it| it.renames().is_some() && it.after == *wanted);
            saved == *wanted
                || Exemption::PauseIsOver
                    .allows(ended_pause(&wanted.definition, state.last_stamp()).is_some())
                || (is_renamed && saved.job().map(confined) == wanted.job().map(confined))
                || Exemption::OlderLevel.allows(
                    state.level() < Level(12)
                        && is_detached(&Edit::new(wanted.clone(), saved.clone())),
                )
                || (has_token && wanted.job().map(confined) == Some(saved))
        };
        let missing = wanted_by(&sent.edits).find(|it| !is_saved(it));
        let earlier = sent.saved_by.replace(index);
        self.whole.check(judge, missing.is_none() && earlier.is_none(), || {
            format!("entry {index} saves a change without {missing:?}, or again after {earlier:?}")
        });
        let edits = sent.edits.clone();
        self.check_renames(judge, (before, state), &edits);
        self.check_rekey(judge, (before, state), &edits);
        self.check_undo(judge, (before, applied));
        if state.job_count() <= RESTORED_MAX {
            self.check_restore(judge, state);
        }
    }

    fn check_role(
        &mut self,
        judge: &mut Judge,
        (before, applied): (&State, &AppliedEntry<'_>),
        by: &Author,
    ) {
        let role = role_of(before.access(), by, applied.state.last_stamp());
        let may = |rank: Rank, job: Option<&Arc<JobSpec>>| {
            role.as_ref().is_some_and(|role| match job {
                Some(job) => rank_for(role, job) >= Some(rank),
                None => role.rank >= rank && !role.is_narrow(),
            })
        };
        let spec_of =
            |job: &JobName| before.job(job).or(applied.state.job(job)).map(|job| &job.spec);
        let changed = differences(before, applied.state);
        let forbidden = changed.iter().find(|edit @ Edit { before: old, after: new, .. }| {
            let enabled = |spec: &Arc<JobSpec>| JobSpec { disabled: false, ..JobSpec::clone(spec) };
            let is_toggle = old.job().map(enabled) == new.job().map(enabled);
            !if let Definition::Job(..) = new.definition {
                // An ephemeral job is deleted by its success, which an operator can bring about.
                let is_done = old.job().is_some_and(|spec| {
                    let mut new_runs = applied.created().filter(|it| it.job == spec.name);
                    spec.ephemeral && new_runs.any(|it| it.outcome == Outcome::Succeeded)
                });
                let is_over = is_done && new.job().is_none();
                let rank = if is_toggle || is_over { Rank::Operator } else { Rank::Editor };
                // A job follows the rename, the loss and the return of its parent, whoever owns it.
                let is_lost =
                    |it: &&JobName| new.job().is_some_and(|new| !new.rules().parents.contains(it));
                let mut lost =
                    old.job().into_iter().flat_map(|it| &it.rules().parents).filter(is_lost);
                let mut parents = new.job().into_iter().flat_map(|it| &it.rules().parents);
                old.job().into_iter().chain(new.job()).all(|spec| may(rank, Some(spec)))
                    || Exemption::ChildDetached
                        .allows(lost.any(|it| may(Rank::Editor, spec_of(it))))
                    || Exemption::StepsFollowRename.allows(is_relinked(edit, applied.changes))
                    || Exemption::ChildReattached.allows(
                        is_reattached(edit) && parents.any(|it| may(Rank::Editor, spec_of(it))),
                    )
            } else if let Definition::Pause(Scope::Team(team), _) = &new.definition {
                may(Rank::Operator, None)
                    || role
                        .iter()
                        .flat_map(|it| &it.teams)
                        .any(|it| it.team == *team && it.rank >= Rank::Operator)
            } else if let Definition::Pause(scope, _) = &new.definition {
                may(Rank::Operator, if let Scope::Job(job) = scope { spec_of(job) } else { None })
            } else {
                let rank = role.as_ref().and_then(|it| rank_in_team(it, &new.key().name));
                // A setting that names a job follows its rename.
                let follows =
                    |it: &Change| matches!(it, Change::Rename { from, .. } if names(old, from));
                may(Rank::Admin, None)
                    || rank == Some(Rank::Admin)
                    || Exemption::FollowsRename.allows(applied.changes.iter().any(follows))
            }
        });
        // The author of an earlier backfill or rerun has asked for its runs.
        let runs = applied.created().filter(|it| it.trigger == Trigger::Manual);
        let runs = runs.filter(|it| it.backfill().is_none_or(|id| id.claim == applied.index));
        let mut runs = runs.filter(|it| !is_planned_skip(before, it));
        let run = runs.find(|it| !may(Rank::Operator, spec_of(&it.job))).map(|it| &it.job);
        let (index, holds) = (applied.index, forbidden.is_none() && run.is_none());
        let holds = holds || Exemption::OlderLevel.allows(before.level() < Level::TRANSACTIONS);
        self.roles.check(judge, holds, || {
            format!(
                "entry {index} of {by:?} with the role {role:?} makes {forbidden:?}, runs {run:?}"
            )
        });
    }

    fn check_renames(
        &mut self,
        judge: &mut Judge,
        (before, after): (&State, &State),
        edits: &[Edit],
    ) {
        // Other edits may change the job on purpose.
        let [edit] = edits else { return };
        let Some((from, to)) = edit.renames() else { return };
        let [old, new] = [(before, from), (after, to)].map(|(state, name)| {
            let job = state.job(name)?;
            let open: Vec<_> = state.open_of(job).map(|execution| execution.id).collect();
            let pause = state.pauses().get(&Scope::Job(name.clone())).map(|pause| pause.from);
            Some((RunsSoFar::of(job), job.next, pause, open))
        });
        self.rename
            .check(judge, old == new, || format!("{from} had {old:?}, but {to} has {new:?}"));
        for (name, old) in before.outlets() {
            let names =
                |rule: &Notify, job: &JobName| rule.jobs.iter().any(|it| it == job.as_str());
            let follows = after.outlet(name).is_some_and(|new| names(&new.rule, to));
            self.rename.check(judge, follows || !names(&old.rule, from), || {
                format!("the rule {name} does not follow {from} to {to}")
            });
        }
    }

    fn check_rekey(
        &mut self,
        judge: &mut Judge,
        (before, after): (&State, &State),
        edits: &[Edit],
    ) {
        for edit in edits {
            if let (Definition::Secret(name, Some(old)), Definition::Secret(_, Some(new))) =
                (&edit.before.definition, &edit.after.definition)
                && old.set == new.set
            {
                let [had, has] = [before, after].map(|state| state.secret(name).map(|it| it.set));
                self.rekey.check(judge, had == has, || {
                    format!("a new key replaces the secret {name} of {had:?} by that of {has:?}")
                });
            }
        }
    }

    fn check_undo(&mut self, judge: &mut Judge, (before, applied): (&State, &AppliedEntry<'_>)) {
        let (AppliedEntry { index, state, .. }, admin) = (*applied, Role::whole(Rank::Admin));
        let past = past_of(applied, &admin);
        let mut plan = Plan::empty(state, state.last_stamp());
        let undo = past.undo(&mut plan);
        let is_planned = plan.save(undo.wanted, &admin).is_ok();
        let mut left = differences(before, &plan.after);
        // The undo names the secrets whose values it cannot bring back; a new key stays as well.
        left.retain(|edit| {
            edit.after.key().kind != DefinitionKind::Secret
                || !Exemption::UndoKeepsSecret.allows(edit.before.definition.exists())
        });
        left.retain(|edit| {
            !Exemption::UndoKeepsSecret
                .allows(undo.kept.iter().any(|(key, _)| *key == edit.after.key()))
        });
        // A run that the change has made fail stays failed, and so does its job stay paused.
        left.retain(|edit| {
            !Exemption::PausedByFailures.allows(is_pause_after_failures(edit, before, applied))
        });
        left.retain(|edit| {
            !Exemption::PauseIsOver.allows(ended_pause(&edit.before.definition, plan.now).is_some())
        });

        // Like any change, it is refused if it deletes a job whose steps are running.
        let is_active = |(key, _): &(Key, String)| {
            let mut steps = state.open().filter(|it| it.course.step.is_some());
            steps.any(|it| it.job.as_str() == key.name && before.job(&it.job).is_none())
        };
        // Below level 10, it may detach children, and meet a quota halfway.
        let is_old = state.level() < Level(10)
            && (left.iter().all(is_detached)
                || plan.rejected.iter().filter_map(|it| owner(state.teams(), &it.0.name)).any(
                    |name| {
                        state.teams().iter().any(|it| it.0 == name && it.1.quotas.jobs.is_some())
                    },
                ));
        let holds = left.is_empty()
            || Exemption::UndoOfActiveJob.allows(plan.rejected.iter().any(is_active))
            || Exemption::OlderLevel.allows(is_old);
        self.undo.check(judge, is_planned && holds, || {
            format!("an undo of entry {index} leaves {left:?}, and is refused {:?}", plan.rejected)
        });
    }

    /// If a change has taken parents from the jobs of others, an undo by its author returns them.
    fn check_undo_by_owner(
        &mut self,
        judge: &mut Judge,
        (before, applied): (&State, &AppliedEntry<'_>),
        by: &Arc<Author>,
    ) {
        let (AppliedEntry { index, state, .. }, stamp) = (*applied, applied.state.last_stamp());
        let Some(role) = role_of(state.access(), by, stamp) else { return };
        let is_foreign =
            |it: &Edit| it.before.job().is_some_and(|it| rank_for(&role, it).is_none());
        let detaches =
            || differences(before, state).iter().any(|it| is_foreign(it) && is_detached(it));
        let has_records = applied.created().any(|it| it.trigger == Trigger::Parent);
        if state.level() < Level(10) || !has_records || !detaches() {
            return;
        }
        let (past, mut plan) =
            (past_of(applied, &role), Plan::empty(&state.for_plans_of(&role), stamp));
        let wanted = past.undo(&mut plan).wanted;
        if plan.save(wanted, &role).is_err()
            || !plan.rejected.is_empty()
            || plan.forbidden(&role).next().is_some()
        {
            return;
        }
        past.return_foreign_children(&mut plan);
        let edits = with_timings(state, &plan.edits, stamp).unwrap_or_default();
        let (command, by) = (Command::Transaction(Part::new(0, 1, edits)), Some(Arc::clone(by)));
        let mut after = state.clone();
        let (answer, _) =
            after.apply(LogIndex(index.0 + 1), &Stamped { stamp, id: None, command, by });
        let left = differences(before, &after).into_iter().find(is_foreign);
        self.undo.check(judge, left.is_none(), || {
            format!("an undo of entry {index} by its author gets {answer:?}, and leaves {left:?}")
        });
    }

    fn check_restore(&mut self, judge: &mut Judge, state: &State) {
        let (now, mut new) = (state.last_stamp(), State::default());
        let raise = Command::Raise { level: state.level(), by: String::new() };
        let rules = state.zones().rules().map(|rules| {
            let update = ZoneUpdate::new(Arc::clone(rules), "a backup".to_owned(), Replaces::Older);
            Command::ZoneRules { update: Arc::new(update), moved: Arc::default() }
        });
        for (index, command) in (1..).zip([raise].into_iter().chain(rules)) {
            new.apply(LogIndex(index), &Stamped { stamp: now, id: None, command, by: None });
        }
        let restore = backup_of(state, |_| true).plan(&new, now, &Role::whole(Rank::Admin), false);
        let left_out = restore.as_ref().map(|it| &it.left_out);
        let is_whole = left_out.is_ok_and(BTreeMap::is_empty);
        let is_over = state.teams().iter().any(|(_, team)| !has_room(state, team, 0));
        let is_old = is_over && state.level() < Level(10);
        self.restore.check(judge, is_whole || Exemption::OlderLevel.allows(is_old), || {
            format!("a restore leaves out {left_out:?}")
        });
        let (Ok(restore), true) = (restore, is_whole) else { return };
        for job in state.jobs() {
            let [old, new] = [state, &restore.plan.after].map(|state| {
                let job = state.job(&job.spec.name)?;
                let is_paused =
                    pauses_of(state, &job.spec).any(|it| it.until.is_none_or(|end| now < end));
                // New rules are a change of the clocks, which a new cluster does not go through.
                let next =
                    next_after(state, job, now).filter(|_| *job.spec.timezone != CHANGING_ZONE);
                Some((Arc::clone(&job.spec), RunsSoFar::of(job), is_paused, next))
            });
            // A backup does not have the times that ran before the clock was set back.
            let next = new.as_ref().and_then(|(.., next)| *next);
            let is_set_back =
                job.anchor > now || next.is_some_and(|next| job.served.until(next).is_some());
            self.restore.check(
                judge,
                old == new || Exemption::ClockSetBack.allows(is_set_back),
                || format!("{old:?} is restored as {new:?}"),
            );
        }
    }

    /// The run is over.
    pub(crate) fn on_end(&mut self, judge: &mut Judge) {
        for (op, Sent { saved_by, answer, edits }) in &self.sent {
            // A change may find its counters raised, or its job confined again by the role.
            let may_be_void = edits.iter().all(|Edit { before, after, .. }| {
                before == after || after.job().map(confined).as_ref() == Some(before)
            });
            let holds = answer.is_none_or(|answered| {
                answered == *saved_by || (may_be_void && saved_by.is_none())
            });
            self.whole.check(judge, holds, || {
                format!("change {} was answered with {answer:?}, but saved by {saved_by:?}", op.0)
            });
        }
    }

    /// Returns the results of the checkers that had something to compare.
    pub(crate) fn verdicts(&self, judge: &Judge) -> impl Iterator<Item = Verdict> {
        let all = [&self.whole, &self.undo, &self.restore, &self.rename, &self.rekey, &self.roles];
        all.map(|count| count.verdict(judge)).into_iter().filter(|verdict| verdict.comparisons > 0)
    }
}

/// The counters of a job.
#[derive(Debug, PartialEq, Eq)]
struct RunsSoFar(Counts);

impl RunsSoFar {
    fn of(job: &Job) -> Self {
        let Job { success_count, error_count, last_success, last_error, status, .. } = *job;
        Self(Counts {
            successes: success_count,
            errors: error_count,
            last_success,
            last_error,
            status,
        })
    }
}

/// Reads what an entry has added to the audit log, in small pages.
fn past_of(applied: &AppliedEntry<'_>, role: &Role) -> Past {
    let audited = applied.changes.iter().rev().filter_map(|change| {
        let Change::Did(entry) = change else { return None };
        Some(Arc::clone(entry))
    });
    let audited: Vec<Arc<AuditEntry>> = audited.collect();
    let mut pages = audited.chunks(2);
    let mut past = Past::new(applied.state, role, Changes::One(applied.index));
    while past.next_page().is_some() && past.read(pages.next().unwrap_or_default().to_vec()).is_ok()
    {
    }
    past
}

/// Returns a backup of the jobs and settings that `has` accepts.
pub(crate) fn backup_of(state: &State, has: impl Fn(&Key) -> bool) -> Backup {
    let mut backup = Backup::default();
    for item in everything(state).filter(|item| has(&item.key())) {
        let Some(job) = item.job().and_then(|spec| state.job(&spec.name)) else {
            backup.settings.push(item.definition);
            continue;
        };
        let mut saved = SavedJob::new(Arc::clone(&job.spec));
        (saved.counts, saved.anchor, saved.cursor) =
            (RunsSoFar::of(job).0, Some(job.anchor), Some(job.cursor));
        backup.jobs.insert(job.spec.name.clone(), saved);
    }
    backup
}

/// Returns all jobs and settings, and the secrets.
fn everything(state: &State) -> impl Iterator<Item = Item> {
    let secrets =
        state.secrets().map(|(name, it)| Definition::Secret(name.clone(), Some(Arc::clone(it))));
    state.items().chain(secrets.map(Item::from))
}

/// Returns all jobs and settings that differ between two states.
pub(crate) fn differences(before: &State, after: &State) -> Vec<Edit> {
    let mut seen = BTreeSet::new();
    let all = everything(before).chain(everything(after)).filter(|item| seen.insert(item.key()));
    let edits = all.map(|it| Edit::new(before.item(&it.definition), after.item(&it.definition)));
    edits.filter(|edit| edit.before != edit.after).collect()
}

/// Returns whether a job has paused itself, which it does if a change makes its runs fail.
pub(super) fn is_pause_after_failures(
    edit: &Edit,
    before: &State,
    applied: &AppliedEntry<'_>,
) -> bool {
    let (Definition::Pause(Scope::Job(job), None), true) =
        (&edit.before.definition, edit.after.definition.exists())
    else {
        return false;
    };
    let mut versions = [before, applied.state].into_iter().filter_map(|it| it.job(job));
    let has_failed = |change: &Change| {
        let Change::Put(it) = change else { return false };
        it.job == *job && it.outcome != Outcome::Succeeded
    };
    versions.any(|it| it.spec.rules().pause_after_failures.is_some())
        && applied.changes.iter().any(has_failed)
}

/// Returns whether a job has lost a parent, and was disabled with that.
pub(super) fn is_detached(edit: &Edit) -> bool {
    let jobs = edit.before.job().zip(edit.after.job());
    jobs.is_some_and(|(old, new)| {
        new.disabled && new.rules().parents.len() < old.rules().parents.len()
    })
}

/// Returns whether a disabled job has got a parent back, and runs what it ran before.
pub(crate) fn is_reattached(Edit { before, after, .. }: &Edit) -> bool {
    let [old, new] = [before, after].map(|it| it.job().map(|it| (&it.executor_config, &it.tags)));
    old == new && is_detached(&Edit::new(after.clone(), before.clone()))
}

/// Returns whether edits give a team a job that has an open run with its own steps or settings.
pub(crate) fn may_take_over<'a>(state: &State, mut edits: impl Iterator<Item = &'a Edit>) -> bool {
    edits.any(|edit| {
        let Definition::Team(name, Some(team)) = &edit.after.definition else { return false };
        let runs =
            state.open().filter(|it| it.course.workflow.is_some() || it.course.with.is_some());
        let mut jobs = runs.map(|it| it.job.as_str());
        jobs.any(|job| owns(team, job) && state.teams().get(name).is_none_or(|it| !owns(it, job)))
    })
}

/// Returns whether the steps of a job have followed a rename, and nothing else in it has changed.
pub(crate) fn is_relinked(edit: &Edit, changes: &[Change]) -> bool {
    edit.before.job().zip(edit.after.job()).is_some_and(|(old, new)| {
        let (mut expected, mut rules) = (JobSpec::clone(old), old.rules().clone());
        for change in changes {
            if let Change::Rename { from, to } = change {
                rules.steps = rules.steps.relinked(from, to).unwrap_or(rules.steps);
            }
        }
        expected.set_rules(rules);
        expected == **new && old != new
    })
}

/// Returns whether a role, secret or notification rule has the exact name of a job.
fn names(setting: &Item, job: &JobName) -> bool {
    let has = |patterns: &[String]| patterns.iter().any(|it| it == job.as_str());
    matches!(&setting.definition, Definition::Role(_, Some(it)) if has(&it.jobs))
        || matches!(&setting.definition, Definition::Secret(_, Some(it)) if has(&it.jobs))
        || matches!(&setting.definition, Definition::Notification(_, Some(it)) if has(&it.jobs))
}

/// Returns a job with the option `confined`.
fn confined(spec: &Arc<JobSpec>) -> Item {
    Arc::new(spec.confined()).into()
}

/// Returns the jobs and settings as these edits leave them.
fn wanted_by(edits: &[Edit]) -> impl Iterator<Item = Item> {
    let mut wanted = BTreeMap::new();
    for edit @ Edit { before, after, .. } in edits {
        // A rename changes the settings and children that earlier edits have saved.
        if edit.renames().is_some() {
            wanted.clear();
        }
        wanted.insert(before.key(), Item::from(before.definition.clone().deleted()));
        wanted.insert(after.key(), after.clone());
    }
    wanted.into_values()
}
