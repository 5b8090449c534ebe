//! What the manual promises for each write: [`Promise::of`].
//!
//! A comment names the checker that judges what follows from a write later on.

// The lint names a new variant of the enums for which the compiler demands a catch-all arm.
#![deny(clippy::wildcard_enum_match_arm)]

mod incidents;
mod revisions;

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use cronclave_core::history::change::Change;
use cronclave_core::id::{ExecutionId, JobName, NodeName, Revision};
use cronclave_core::jobs::access::{AccessChange, Rank, Role, Token};
use cronclave_core::jobs::backfill::{BackfillStatus, BackfillTimes};
use cronclave_core::jobs::definitions::{Definition, Edit, PauseOptions};
use cronclave_core::jobs::execution::{Outcome, Trigger};
use cronclave_core::jobs::job::{Concurrency, Job, JobSpec};
use cronclave_core::jobs::nodes::NodeChange;
use cronclave_core::jobs::pause_scope::Scope;
use cronclave_core::jobs::teams::Team;
use cronclave_core::jobs::valid;
use cronclave_core::node::request::{RunOptions, Write};
use cronclave_core::node::{job_problems::Kind, problems};
use cronclave_core::planted::stress::{Limit, limit};
use cronclave_core::schedule::Replaces;
use cronclave_core::state::State;
use cronclave_core::state::command::ClusterRule;
use cronclave_core::state::command_result::{Applied, Fate, Reject};
use cronclave_core::state::level::Level;
use cronclave_core::state::limits::OPEN_PER_JOB_MAX;
use cronclave_core::state::run_command::{BackfillChange, RunCommand};
use cronclave_core::time::Wall;
use cronclave_scheduler::state::key_ring::KeyStep;
use cronclave_scheduler::state::run_command::Rest;
use cronclave_scheduler::state::run_command::{MarkDone, Rerun};
use cronclave_scheduler::state::trust::{Enrolment, Proof, TokenId, TrustChange, TrustRefusal};

use super::facts::Fact;
use crate::check::applied_entry::AppliedEntry;
use crate::check::clients::transactions::may_take_over;
use crate::check::model::dependencies::runs_itself;
use crate::check::teams::stops_part_of;
use crate::check::terms::{children_of, covers, has_room, owner, rank_for, reached, team_of};

/// Refusals are compared without their values.
const STALE: Reject = Reject::StaleRevision(Revision(0));
const UNTRUSTED: Reject = Reject::Trust(TrustRefusal::UnknownToken);

/// How long the acknowledgement of a problem holds.
const NOTE_LASTS: Duration = Duration::from_secs(86_400);

type Effect<'a> = Box<dyn Fn(&AppliedEntry<'_>, &Applied) -> bool + 'a>;

/// The promise for a write that arrives at one state.
pub(super) struct Promise<'a> {
    state: &'a State,
    now: Wall,
    /// The role of its client, if that is known.
    role: Option<Role>,
    /// The rank that its client needs, and the job for which it does.
    pub(super) rank: Rank,
    pub(super) job: Option<&'a Job>,
    /// All such jobs, if there are several.
    pub(super) jobs: Vec<&'a Job>,
    /// The refusals that have a cause, each with whether the write has to be refused for it.
    pub(super) refusals: Vec<(Reject, bool)>,
    /// Whether it may be refused as invalid.
    pub(super) may_be_invalid: bool,
    /// The pause that it begins or changes, or one through which it forces a run.
    pub(super) pause: Option<&'a Scope>,
    /// What is true when it is acknowledged, and what stays true.
    pub(super) effects: Vec<(&'static str, Effect<'a>)>,
    pub(super) facts: Vec<Fact>,
}

impl<'a> Promise<'a> {
    fn new(state: &'a State, now: Wall) -> Self {
        let (rank, (role, job, jobs, refusals, may_be_invalid, pause, effects, facts)) =
            (Rank::Admin, Default::default());
        Self { state, now, role, rank, job, jobs, refusals, may_be_invalid, pause, effects, facts }
    }

    pub(super) fn of(write: &'a Write, role: Option<Role>, state: &'a State, now: Wall) -> Self {
        let mut it = Self { role, ..Self::new(state, now) };
        let mut options = RunOptions::default();
        match write {
            // `linearizability`: reads show the job. `run ledger`: it runs at its times.
            Write::PutJob(spec) => it.save(spec),
            Write::DeleteJob(name) => it.delete(name, false),
            Write::DeleteTree(name) => it.delete(name, true),
            Write::ToggleJob(name) => {
                it.may_refuse(STALE, true);
                it.change_job(Rank::Operator, name, |old, new| {
                    *new.spec
                        == JobSpec { disabled: !old.spec.disabled, ..JobSpec::clone(&old.spec) }
                });
            }
            Write::ForgetRuns(name) => {
                it.change_job(Rank::Editor, name, |_, new| counters(new) == (0, 0, None, None));
                it.forget_history(name);
            }
            Write::Count(name, to) => it.change_job(Rank::Editor, name, |old, new| {
                let (successes, errors, success, error) = counters(old);
                let (success, error) = (success.max(to.last_success), error.max(to.last_error));
                counters(new)
                    == (successes.max(to.successes), errors.max(to.errors), success, error)
            }),
            // `service`: the run starts in time. `steps`: its time, and one run for each id.
            Write::RunAs(name, options) => it.run(name, RunOptions::clone(options)),
            Write::RunJob(name) | Write::ForceJob(name) => {
                options.is_forced = matches!(write, Write::ForceJob(_));
                it.run(name, options);
            }
            Write::RunWith { name, is_forced, settings } => {
                (options.is_forced, options.settings) = (*is_forced, Some(Arc::clone(settings)));
                it.run(name, options);
            }
            // `service`: the process ends in time. `runs`: no retry follows.
            Write::Cancel { execution, .. } => it.cancel(*execution),
            // `next instants`: jobs follow the zone and its rules.
            Write::SetTimezone(zone) => {
                it.may_be_invalid = state.zones().get(zone).is_err();
                it.set(Definition::Timezone(zone.clone()));
            }
            Write::ZoneRules(update) => {
                it.may_be_invalid = update.replaces != Replaces::Any;
                it.may_refuse(Reject::OlderZoneRules, it.may_be_invalid);
                it.then("the rules apply", |after, _| {
                    after.state.zones().rules() == Some(&update.rules)
                });
            }
            // `all or nothing` and `roles`: the edits are saved together, if the client may.
            Write::Batch(edits) => it.edit(edits),
            Write::Part(part) => it.edit(&part.edits),
            Write::Rule(rule) => it.rule(rule),
            Write::Access(change) => it.access(change),
            Write::Trust(change) => it.trust(change),
            Write::Run(command) => it.run_command(command),
            Write::BackupSaved => it.backup_saved(),
            Write::Node(name, change) => it.node(name, change),
            Write::Acknowledge(seen) => {
                it.rank = Rank::Operator;
                it.may_be_invalid = match seen.jobs.is_empty() {
                    true => !problems::NAMES.contains(&&*seen.problem),
                    false => Kind::ALL.iter().all(|kind| kind.as_str() != seen.problem),
                };
                it.refuse(
                    Reject::JobNotFound,
                    seen.jobs.iter().any(|job| state.job(job).is_none()),
                );
                let note = seen.note.clone().map(|note| (note, now + NOTE_LASTS));
                let jobs =
                    seen.jobs.iter().cloned().map(Some).chain(seen.jobs.is_empty().then_some(None));
                it.facts
                    .extend(jobs.map(|job| Fact::Note(job, seen.problem.clone(), note.clone())));
            }
        }
        it
    }

    fn rule(&mut self, rule: &'a ClusterRule) {
        match rule {
            // `paused never runs` and `pauses`: no run starts in a pause, or waits after it.
            ClusterRule::Pause { scope, reason, allows_edits } => {
                self.pause(scope, reason, *allows_edits, None)
            }
            ClusterRule::PauseUntil { scope, reason, allows_edits, end } => {
                self.pause(scope, reason, *allows_edits, Some(end.time(self.now)));
            }
            ClusterRule::Resume { scope } => {
                self.rank = Rank::Operator;
                self.set(Definition::Pause(scope.clone(), None));
            }
            // The facts of the pauses hold until their ends.
            ClusterRule::EndPauses { .. } => {}
            // `limits`: no more runs start.
            ClusterRule::Limit { label, max } => {
                self.facts.push(Fact::Setting(Definition::Limit(label.clone(), *max)))
            }
            // `run ledger`: nothing is scheduled on its days.
            ClusterRule::Calendar { name, days } => {
                let uses = |job: &Arc<Job>| job.spec.rules().calendars.contains(name);
                self.refuse(Reject::CalendarInUse, days.is_none() && self.state.jobs().any(uses));
                self.set(Definition::Calendar(name.clone(), days.clone()));
            }
            // `reasons` and `never too late`: late runs follow it.
            ClusterRule::Misfire(misfire) => self.set(Definition::Misfire(*misfire)),
            // `what is started`: processes get the value.
            ClusterRule::Secret { name, secret } => {
                self.set(Definition::Secret(name.clone(), secret.clone()))
            }
            // `notices`: its events arrive.
            ClusterRule::Notify { name, rule } => {
                self.set(Definition::Notification(name.clone(), rule.clone()))
            }
        }
    }

    /// Each later write is judged by the tokens and roles of its moment.
    fn access(&mut self, change: &'a AccessChange) {
        let access = self.state.access();
        let mut roles = access.tokens.values().flat_map(|token| token.role.split(','));
        match change {
            AccessChange::Grant { name, token } => {
                self.refuse(Reject::RuleNotFound, access.role(&token.role).is_none());
                self.then("the cluster needs tokens", |after, _| after.state.access().is_closed);
                self.set(Definition::Token(
                    name.clone(),
                    Some(Token { used: None, ..token.clone() }),
                ));
            }
            AccessChange::Revoke { name } => self.set(Definition::Token(name.clone(), None)),
            AccessChange::Used { name, at } => {
                let used = move |state: &State| Some(state.access().tokens.get(name)?.used);
                let latest = used(self.state).map(|old| old.max(Some(*at)));
                self.refuse(Reject::RuleNotFound, latest.is_none());
                self.then("the latest use is shown", move |after, _| used(after.state) == latest);
            }
            AccessChange::SetRole { name, role } => {
                self.set(Definition::Role(name.clone(), Some(role.clone())))
            }
            AccessChange::DropRole { name } => {
                self.refuse(Reject::RoleInUse, roles.any(|role| role == name));
                self.set(Definition::Role(name.clone(), None));
            }
            // `access`: the agent starts nothing more.
            AccessChange::Expel { node, at } => {
                let until = access.expelled.get(node).max(Some(at));
                self.set(Definition::Expelled(node.clone(), until.copied()));
            }
            AccessChange::Succeed(cluster) => {
                self.then("the agents of that cluster are expected", move |after, _| {
                    after.state.access().predecessors.contains(*cluster)
                });
            }
            // `teams`: its jobs keep to its nodes and quotas.
            AccessChange::SetTeam { name, team } => {
                let is_member = |role: &str| role.split_once(':').is_some_and(|it| it.0 == name);
                self.refuse(Reject::RoleInUse, team.is_none() && roles.any(is_member));
                if let Some(team) = team {
                    let is_valid = Team::clone(team).checked(name).as_ref() == Ok(&**team);
                    self.refuse(
                        Reject::BadTeam,
                        !is_valid || access.teams.conflict(name, team).is_some(),
                    );
                }
                self.set(Definition::Team(name.clone(), team.clone()));
            }
        }
    }

    /// `credentials`: what is revoked admits nobody, and a rotation locks nobody out.
    fn trust(&mut self, change: &'a TrustChange) {
        let (registry, now) = (self.state.registry(), self.now);
        let is_revoked =
            |state: &State, id| state.registry().tokens().get(&id).is_some_and(|it| it.is_revoked);
        self.then("the audit log has it", |after, _| {
            after.changes.iter().any(|it| matches!(it, Change::Did(_)))
        });
        match change {
            TrustChange::CreateToken(hash, terms) => {
                let id = TokenId::of(hash);
                self.refuse(Reject::Changed, registry.tokens().contains_key(&id));
                self.then("the token is listed", move |after, _| {
                    after.state.registry().tokens().get(&id).is_some_and(|it| it.terms == *terms)
                });
            }
            TrustChange::RevokeToken { id, is_forced } => {
                self.refuse(
                    Reject::RuleNotFound,
                    !is_forced && !registry.tokens().contains_key(id),
                );
                self.then("the token is revoked", move |after, _| is_revoked(after.state, *id));
            }
            TrustChange::Enrol(request) => self.enrol(request),
            TrustChange::Expel(node, _) => {
                let token = registry.certificates().get(node).and_then(|it| it.token);
                self.then("the node is expelled, and its token revoked", move |after, _| {
                    after.state.is_expelled(node)
                        && token.is_none_or(|id| is_revoked(after.state, id))
                });
            }
            TrustChange::Key(step) => {
                let keys = registry.ring().keys().iter().filter(|it| it.retired.is_none());
                let is_next = match (step, &Vec::from_iter(keys)[..]) {
                    (KeyStep::Add { old, .. }, keys) => keys.iter().all(|it| it.id == *old),
                    (KeyStep::Use(key), [_, new]) => new.id == *key && new.used_from.is_none(),
                    (KeyStep::Retire(key), [old, new]) => old.id == *key && new.used_from.is_some(),
                    _ => false,
                };
                self.refuse(UNTRUSTED, !is_next);
                self.then("the step is shown", move |after, _| {
                    after.state.registry().ring().keys().iter().any(|it| match step {
                        KeyStep::Add { new, .. } => it.id == *new,
                        KeyStep::Use(key) => (it.id, it.used_from) == (*key, Some(now)),
                        KeyStep::Retire(key) => (it.id, it.retired) == (*key, Some(now)),
                    })
                });
            }
        }
    }

    fn enrol(&mut self, Enrolment { node, public_key, proof, .. }: &'a Enrolment) {
        let (registry, access, now) = (self.state.registry(), self.state.access(), self.now);
        let own = registry.certificates().get(node).filter(|it| it.public_key == *public_key);
        let is_retired = |key: Option<_>| key.is_some_and(|it| registry.ring().is_retired(it));
        let is_void =
            |since: Option<Wall>| access.expelled.get(node).is_some_and(|it| since <= Some(*it));
        let is_valid = match proof {
            Proof::Token { hash, signed } => {
                let known = registry.tokens().get(&TokenId::of(hash));
                let terms = known.map(|it| &it.terms).or(signed.as_ref());
                let has_use =
                    known.is_none_or(|it| it.terms.uses_max.is_none_or(|max| it.uses < max));
                terms.is_some_and(|it| {
                    it.expires.is_none_or(|end| now < end) && !is_retired(it.signer)
                }) && known.is_none_or(|it| !it.is_revoked)
                    && signed.as_ref().is_none_or(|it| !is_void(it.created))
                    && (has_use || own.is_some_and(|it| it.token == Some(TokenId::of(hash))))
            }
            Proof::Certificate { signer, issued, .. } => {
                let is_known = own.is_some_and(|it| now < it.expires && !is_void(Some(it.issued)));
                !is_void(*issued) && (is_known || !is_retired(*signer))
            }
        };
        self.refuse(UNTRUSTED, !is_valid);
        self.then("the node is a member with a valid certificate", move |after, _| {
            let given = after.state.registry().certificates().get(node);
            given.is_some_and(|it| it.public_key == *public_key && now < it.expires)
                && !after.state.is_expelled(node)
        });
    }

    /// `steps`: which steps and times run afterwards.
    fn run_command(&mut self, command: &'a RunCommand) {
        if let RunCommand::GiveUp(id, _) = command {
            return self.give_up(*id);
        }
        if let RunCommand::ReleaseOldLeases(jobs) = command {
            return self.release_leases(jobs);
        }
        let (state, name) = (self.state, command.job());
        let (job, last) = (self.on_job(Rank::Operator, name), state.backfill_of(name));
        let open = || job.into_iter().flat_map(|job| state.open_of(job));
        match command {
            RunCommand::Approve { execution: id, is_approved, .. } => {
                self.rank = Rank::Viewer;
                self.refuse(Reject::Ended, !open().any(|it| it.id == *id && it.is_approval()));
                let outcome = if *is_approved { Outcome::Succeeded } else { Outcome::Failed };
                self.then("the step is decided", move |after, _| {
                    after.find(*id).is_some_and(|it| it.outcome == outcome)
                });
            }
            RunCommand::Repeat(repeat) => {
                let forbids = job.is_some_and(|job| job.spec.concurrency == Concurrency::Forbid);
                self.refuse(Reject::JobIsPaused, self.is_paused());
                self.refuse(
                    Reject::RunIsActive,
                    forbids
                        && open().any(|it| it.backfill().is_none())
                        && !open().any(|it| it.awaits_node()),
                );
                let is_beside_absence = job.is_some_and(|job| {
                    self.state.live_of(job).any(|it| it.course.absence.is_some())
                        || self.state.callers_of_found(job).next().is_some()
                });
                self.may_refuse(Reject::RunIsActive, forbids && is_beside_absence);
                let mut rounds = open().filter_map(|it| it.course.workflow.as_ref());
                self.may_refuse(
                    Reject::RunIsActive,
                    rounds.any(|it| it.times == repeat.round.times),
                );
                let began = repeat.round.revision;
                // Its client may have read any earlier revision.
                self.may_refuse(STALE, job.is_some_and(|job| job.revision.0 > job.created.0));
                // Another job may have got the name since, also an older one by a rename.
                self.may_refuse(
                    Reject::JobNotFound,
                    job.is_some_and(|job| job.revision.0 > began.0),
                );
                self.may_refuse(Reject::Changed, true);
                self.then("the next round is open", |after, _| {
                    after
                        .state
                        .waiting()
                        .any(|it| it.course.workflow.as_ref() == Some(&repeat.round))
                });
            }
            RunCommand::Backfill(plan) => {
                let is_active = last.is_some_and(|it| !it.status.has_ended());
                self.refuse(Reject::BackfillIsActive, is_active);
                self.may_refuse(Reject::BackfillIsActive, open().any(|it| it.backfill().is_some()));
                self.backfill(plan);
            }
            RunCommand::ChangeBackfill(_, id, change) => self.change_backfill(name, id, change),
            RunCommand::MarkDone(mark) => self.mark_done(mark),
            RunCommand::Rerun(rerun) => self.rerun(rerun),
            RunCommand::CancelRerun(id, jobs) => self.cancel_rerun(*id, jobs),
            _ => unreachable!("{command:?} has no promise"),
        }
    }

    fn change_backfill(&mut self, name: &JobName, id: &'a ExecutionId, change: &'a BackfillChange) {
        let last = self.state.backfill_of(name).filter(|it| it.id == *id);
        self.refuse(Reject::RuleNotFound, last.is_none());
        self.refuse(Reject::BackfillHasEnded, last.is_some_and(|it| it.status.has_ended()));
        let is_part = last.is_some_and(|it| it.rerun_id().is_some());
        self.refuse(Reject::PartOfRerun, is_part && *change != BackfillChange::Cancel);
        match change {
            BackfillChange::Pause => {}
            BackfillChange::Cancel => self.then("its runs are cancelled", |after, _| {
                let mut own = after.state.open().filter(|it| it.backfill() == Some(*id));
                own.all(|it| it.course.step.is_some() || it.course.cancelled.is_some())
            }),
            BackfillChange::Resume(position, plan) => {
                let has_run = last.and_then(|it| it.reached).map(|it| plan.times.contains(&it));
                let has_moved = last.is_some_and(|it| it.position != *position);
                self.refuse(Reject::Changed, has_moved || has_run == Some(true));
                self.may_refuse(Reject::Changed, has_run.is_some());
                return self.backfill(plan);
            }
            _ => unreachable!("{change:?} has no promise"),
        }
        self.facts.push(Fact::Stopped(name.clone(), *id));
    }

    /// `verdicts`: the time counts as made up.
    fn mark_done(&mut self, mark: &'a MarkDone) {
        let (state, job, name) = (self.state, self.job, &mark.job);
        let open = || job.into_iter().flat_map(|job| state.open_of(job));
        self.refuse(STALE, job.is_some_and(|job| job.revision != mark.revision));
        self.refuse(Reject::RunIsActive, open().any(|it| Some(it.time()) == mark.request.time));
        self.may_refuse(Reject::RunIsActive, state.live().any(|it| it.job == *name));
        self.may_refuse(Reject::Changed, state.applied() > Some(mark.read_at));
        self.then("the history has the mark", |after, _| {
            after.created().any(|it| {
                it.outcome == Outcome::Succeeded
                    && it.node.is_none()
                    && it.course.request.as_ref() == Some(&mark.request)
            })
        });
    }

    /// `steps`: only missing work runs, parents first, and not too much at once.
    fn rerun(&mut self, rerun: &'a Rerun) {
        let state = self.state;
        self.may_refuse(Reject::Changed, state.applied() > Some(rerun.read_at));
        for (plan, _) in &rerun.parts {
            let job = self.on_job(Rank::Operator, &plan.job);
            self.refuse(STALE, job.is_some_and(|job| job.revision != plan.revision));
            let last = state.backfill_of(&plan.job);
            self.refuse(
                Reject::BackfillIsActive,
                last.is_some_and(|it| !it.status.has_ended() || !it.active.is_empty()),
            );
            self.then("each job has its part", move |after, _| {
                after.state.backfill_of(&plan.job).is_some_and(|it| {
                    it.id.claim == after.index && it.total == plan.times.len() as u64
                })
            });
        }
        self.on_jobs(&rerun.jobs);
    }

    fn cancel_rerun(&mut self, id: ExecutionId, jobs: &'a [JobName]) {
        let is_active = move |state: &State| {
            let mut parts = jobs.iter().filter_map(|job| state.backfill_of(job));
            parts.any(|it| it.rerun_id() == Some(id) && !it.status.has_ended())
        };
        // A job that was deleted does not keep the others from being cancelled.
        self.refusals.clear();
        self.on_jobs(jobs);
        self.refuse(Reject::BackfillHasEnded, !is_active(self.state));
        self.then("it has ended, and its runs are cancelled", move |after, _| {
            let own = jobs
                .iter()
                .filter_map(|job| after.state.job(job))
                .flat_map(|job| after.state.open_of(job));
            let mut own =
                own.filter(|it| it.course.request.as_ref().is_some_and(|it| it.rerun == Some(id)));
            !is_active(after.state) && own.all(|it| it.course.cancelled.is_some())
        });
    }

    /// `fleet`: a drained node gets no new runs, and a drain ends in time.
    fn node(&mut self, name: &'a NodeName, change: &NodeChange) {
        self.refuse(Reject::NodeNotFound, self.state.known_node(name).is_none());
        self.rank = Rank::Operator;
        let mut drain = None;
        match change {
            NodeChange::Drain { lasts, .. } => drain = Some(lasts.map(|lasts| self.now + lasts)),
            NodeChange::Resume => self.then("the node is not avoided", |after, _| {
                after.state.known_node(name).is_some_and(|it| it.avoided.is_none())
            }),
            NodeChange::Forget => {
                self.rank = Rank::Admin;
                self.then("the node is no member", |after, _| {
                    after.state.known_node(name).is_none()
                });
            }
            _ => unreachable!("{change:?} has no promise"),
        }
        self.facts.push(Fact::Drain(name.clone(), drain));
    }

    fn save(&mut self, spec: &'a JobSpec) {
        let (state, name, rules) = (self.state, &spec.name, spec.rules());
        (self.rank, self.job) = (Rank::Editor, state.job(name).map(Arc::as_ref));
        self.may_be_invalid = valid::check_schedule(spec).is_err();
        let is_new = self.job.is_none();
        self.refuse(Reject::ParentNotFound, rules.parents.iter().any(|it| state.job(it).is_none()));
        self.refuse(
            Reject::Circle,
            runs_itself(spec, state.teams(), |it| Some(&*state.job(it)?.spec)),
        );
        self.refuse(Reject::Circle, tree(state, name).iter().any(|it| rules.parents.contains(it)));
        self.refuse(
            Reject::RuleNotFound,
            rules.calendars.iter().any(|it| state.calendar(it).is_none()),
        );
        let team =
            team_of(state.teams(), name.as_str()).filter(|(_, team)| !has_room(state, team, 1));
        self.refuse(Reject::QuotaOfJobs(0), is_new && team.is_some());
        let kept = self.job.map(counters).unwrap_or_default();
        self.then("the job is saved, and keeps its counters", move |after, answer| {
            let Some(job) = after.state.job(name) else { return false };
            // A restricted role can neither save a job that is not confined, nor lift that.
            let (mut spec, mut rules) = (spec.clone(), rules.clone());
            rules.confined |= job.spec.rules().confined;
            spec.set_rules(rules);
            let is_told = matches!(answer, Applied::Put { created, .. } if *created == is_new);
            *job.spec == spec && counters(job) == kept && is_told
        });
    }

    fn delete(&mut self, name: &'a JobName, with_children: bool) {
        let state = self.state;
        self.on_job(Rank::Editor, name);
        // The jobs of other teams and roles stay, unless the client may delete them too.
        let team = |job: &JobName| owner(state.teams(), job.as_str());
        let all = tree(state, name);
        let may_edit = |job: &JobName| {
            let both = self.role.as_ref().zip(state.job(job));
            both.is_none_or(|(role, job)| rank_for(role, &job.spec) >= Some(Rank::Editor))
        };
        let is_own = all.iter().all(|job| team(job) == team(name) && may_edit(job));
        for job in all {
            let is_meant = job == name || (with_children && is_own);
            let mut open = state.job(job).into_iter().flat_map(|job| state.open_of(job));
            if job != name && !with_children {
                self.refusals.push((Reject::HasChildren, is_own));
            } else if open.any(|it| it.course.step.is_some()) {
                self.refusals.push((Reject::RunIsActive, is_meant));
            } else if is_meant {
                self.then("the job is gone", |after, _| after.state.job(job).is_none());
                self.forget_history(job);
            }
        }
    }

    fn run(&mut self, name: &'a JobName, asked: RunOptions) {
        let rank = if asked.settings.is_some() { Rank::Editor } else { Rank::Operator };
        let Some(job) = self.on_job(rank, name) else { return };
        self.may_be_invalid = !asked.time.is_empty() || asked.clone().check(job).is_err();
        self.may_refuse(STALE, true);
        self.may_refuse(Reject::TooManyDeliveries(0), asked.is_hook);
        // A request with a known id gets its first run instead.
        let causes = [
            (Reject::Disabled, job.spec.disabled),
            (Reject::RuleNotFound, job.spec.rules().hook.is_none()),
        ];
        for (reject, has_cause) in causes {
            self.refusals
                .extend((asked.is_hook && has_cause).then_some((reject, asked.id.is_empty())));
        }
        let found = || self.state.found_of(job).chain(self.state.callers_of_found(job));
        let live = || self.state.open_of(job).chain(found());
        let is_active = live().any(|it| it.backfill().is_none());
        // A run for the present waits for reruns.
        let open = self.state.open_of(job).filter(|it| it.course.step.is_none());
        let mut runs = open.chain(found());
        let waits = asked.time.is_empty()
            && self.state.level() >= Level::VERDICTS
            && runs.all(|it| it.is_rerun());
        // It also ends the wait of an earlier run for an absent node.
        let mut work = live().filter(|it| it.course.workflow.is_none()).peekable();
        let waits = waits || (work.peek().is_some() && work.all(|it| it.awaits_node()));
        let is_forbidden = is_active && !waits && job.spec.concurrency == Concurrency::Forbid;
        if asked.is_forced {
            let locked = self.state.pauses().open().filter(|it| it.is_locked);
            self.pause =
                locked.map(|it| &it.scope).find(|it| stops_part_of(self.state, it, &job.spec));
        }
        let is_skipped = !asked.is_forced && (self.is_paused() || is_forbidden);
        if asked.rest.as_ref().is_some_and(|rest| self.continues(rest)) {
            return;
        }
        // Quotas and the limit of open executions also hold for a forced run.
        let quotas =
            team_of(self.state.teams(), name.as_str()).map(|it| it.1.quotas).unwrap_or_default();
        let most_open = self.state.open_count() + self.state.nodes().count();
        let is_full = quotas.runs.or(quotas.runs_per_minute).is_some()
            || most_open >= limit(Limit::OpenPerJob, OPEN_PER_JOB_MAX);
        self.then("the run exists as asked, or a rule has skipped it", move |after, answer| {
            let Applied::Claimed(claims) = answer else { return false };
            let [Ok(rows)] = claims[..] else { return false };
            if rows.fate == Fate::Known {
                return !asked.id.is_empty() && after.created().next().is_none();
            }
            rows.count > 0
                && rows.ids().all(|id| {
                    let run = after
                        .find(id)
                        .filter(|it| it.job == *name && it.trigger == Trigger::Manual);
                    let Some(execution) = run else { return false };
                    let param = |name| {
                        execution.course.request.as_ref()?.params.get(name).map(|it| it.text())
                    };
                    let is_as_asked = execution.course.with == asked.settings
                        && execution.chosen_time().is_some() != asked.time.is_empty()
                        && asked.params.iter().all(|(name, it)| param(name) == Some(it.text()));
                    if execution.outcome.is_open() {
                        return !is_skipped
                            && is_as_asked
                            && execution.course.is_forced == asked.is_forced;
                    }
                    rows.fate == Fate::Ends
                        && (is_skipped || is_full)
                        && (is_as_asked || after.state.level() < Level::VERDICTS)
                })
        });
    }

    /// Adds the promises of a run for missing work. Returns whether that is a further round.
    fn continues(&mut self, rest: &Rest) -> bool {
        let is_outdated = rest.read_at < self.state.applied();
        self.may_refuse(Reject::Changed, is_outdated);
        let Some(round) = rest.round.as_ref().map(|it| Arc::clone(&it.round)) else { return false };
        self.may_refuse(Reject::JobNotFound, is_outdated);
        self.may_refuse(Reject::JobIsPaused, self.is_paused());
        let runs = |job| self.state.live_of(job).chain(self.state.callers_of_found(job)).count();
        self.may_refuse(Reject::RunIsActive, self.job.is_some_and(|job| runs(job) > 0));
        self.then("the next round is open", move |after, _| {
            after.state.waiting().any(|it| it.course.workflow.as_ref() == Some(&round))
        });
        true
    }

    fn cancel(&mut self, id: ExecutionId) {
        let execution = self.state.cancellable(id);
        self.rank = Rank::Operator;
        self.job = execution.and_then(|it| self.state.job(&it.job)).map(Arc::as_ref);
        self.refuse(Reject::Ended, execution.is_none());
        self.may_refuse(Reject::ExecutionNotFound, Some(id.claim) > self.state.applied());
        self.then("the execution is cancelled", move |after, _| {
            after
                .state
                .cancellable(id)
                .or(after.find(id))
                .is_some_and(|it| it.outcome == Outcome::Cancelled || it.course.cancelled.is_some())
        });
    }

    /// `leases`: its node stops the wait.
    fn give_up(&mut self, id: ExecutionId) {
        let (execution, live) = (self.state.cancellable(id), self.state.live_execution(id));
        self.rank = Rank::Operator;
        self.job = execution.and_then(|it| self.state.job(&it.job)).map(Arc::as_ref);
        self.refuse(Reject::Ended, live.is_none_or(|it| it.course.survivor.is_none()));
        self.then("the execution is given up", move |after, _| {
            after.state.live_execution(id).is_some_and(|it| it.given_up().is_some())
        });
    }

    fn pause(&mut self, scope: &'a Scope, reason: &str, allows_edits: bool, until: Option<Wall>) {
        self.rank = Rank::Operator;
        self.pause = Some(scope);
        if let Scope::Job(name) = scope {
            self.on_job(Rank::Operator, name);
        }
        if until.is_none_or(|until| self.now < until) {
            let options = PauseOptions { reason: reason.to_owned(), allows_edits, until };
            self.set(Definition::Pause(scope.clone(), Some(options)));
        }
    }

    fn backfill(&mut self, plan: &'a BackfillTimes) {
        self.refuse(STALE, self.job.is_some_and(|job| job.revision != plan.revision));
        self.may_refuse(
            Reject::Changed,
            plan.read_at.is_some_and(|at| Some(at) < self.state.applied()),
        );
        self.then("the backfill runs these times", |after, _| {
            after.state.backfill_of(&plan.job).is_some_and(|it| {
                let goes_on = it.status == BackfillStatus::Running || it.position > 0;
                (it.plan == *plan && goes_on) || it.status == BackfillStatus::Done
            })
        });
    }

    /// Edits depend on each other, so a change may be refused like any write of their kinds.
    fn edit(&mut self, edits: &[Edit]) {
        use Reject::*;
        self.rank = Rank::Operator;
        self.may_refuse(PartsDropped, true);
        self.may_refuse(TooManyParts, self.state.staged_parts() > 0);
        self.may_refuse(Changed, may_take_over(self.state, edits.iter()));
        for (at, edit) in edits.iter().enumerate() {
            if self.is_outdated(edit) {
                self.refusals.push((Changed, at == 0));
            }
            let possible: &[Reject] = match (&edit.after.definition, edit.renames()) {
                (_, Some(_)) => &[NameTaken, Circle, Changed, RunIsActive, QuotaOfJobs(0)],
                (Definition::Job(_, Some(_)), _) => {
                    &[ParentNotFound, Circle, RuleNotFound, QuotaOfJobs(0)]
                }
                (Definition::Job(_, None), _) => &[HasChildren, RunIsActive, Changed],
                (it, _) if it.exists() => &[JobNotFound, RuleNotFound, BadTeam],
                _ => &[CalendarInUse, RoleInUse],
            };
            self.refusals.extend(possible.iter().map(|reject| (*reject, false)));
        }
    }

    fn refuse(&mut self, reject: Reject, has_cause: bool) {
        self.refusals.extend(has_cause.then_some((reject, true)));
    }

    fn may_refuse(&mut self, reject: Reject, has_cause: bool) {
        self.refusals.extend(has_cause.then_some((reject, false)));
    }

    fn then(
        &mut self,
        text: &'static str,
        effect: impl Fn(&AppliedEntry<'_>, &Applied) -> bool + 'a,
    ) {
        self.effects.push((text, Box::new(effect)));
    }

    /// The write saves a setting, or deletes one that has to exist.
    fn set(&mut self, setting: Definition) {
        let exists = setting.exists() || self.state.item(&setting).definition.exists();
        self.refuse(Reject::RuleNotFound, !exists);
        self.facts.push(Fact::Setting(setting));
    }

    /// The write needs a job, and this rank for it.
    fn on_job(&mut self, rank: Rank, name: &JobName) -> Option<&'a Job> {
        (self.rank, self.job) = (rank, self.state.job(name).map(Arc::as_ref));
        self.refuse(Reject::JobNotFound, self.job.is_none());
        self.job
    }

    fn on_jobs(&mut self, names: &[JobName]) {
        self.jobs = names.iter().filter_map(|it| self.state.job(it)).map(Arc::as_ref).collect();
        let are_there = self.jobs.len() == names.len();
        (self.rank, self.job) =
            (Rank::Operator, if are_there { self.jobs.first().copied() } else { None });
    }

    fn change_job(
        &mut self,
        rank: Rank,
        name: &'a JobName,
        is_done: impl Fn(&Job, &Job) -> bool + 'a,
    ) {
        let Some(old) = self.on_job(rank, name) else { return };
        self.then("the job is changed as asked", move |after, _| {
            after.state.job(name).is_some_and(|new| is_done(old, new))
        });
    }

    fn forget_history(&mut self, job: &'a JobName) {
        self.then("the history is deleted", |after, _| {
            after.changes.contains(&Change::Forget(job.clone()))
        });
    }

    fn is_paused(&self) -> bool {
        let is_over = |end| end <= self.now && self.state.level() >= Level::TEAM_PAUSES;
        let mut lasting = self.state.pauses().open().filter(|it| !it.until.is_some_and(is_over));
        self.job
            .is_some_and(|job| lasting.any(|it| covers(self.state.teams(), &it.scope, &job.spec)))
    }
}

fn counters(job: &Job) -> (u64, u64, Option<Wall>, Option<Wall>) {
    (job.success_count, job.error_count, job.last_success, job.last_error)
}

/// Returns a job and all jobs after it.
fn tree<'a>(state: &'a State, root: &'a JobName) -> BTreeSet<&'a JobName> {
    reached(root, |job| children_of(state, job))
}
