//! Writes of clients: the leader turns them into commands and proposes them.
//!
//! **Invariants**
//! - Before a change that ends the scheduled times of a job, the log contains everything that was
//!   due by then: the newest scheduled time as a run, and those that were late or waited for a node
//!   as missed.
//! - What is calculated in the cluster's time zone is applied in the same zone. While a change of
//!   the zone is in the log and not applied, such writes wait.
//! - An execution that waited gets its nodes by the definition that its job has at that time. While
//!   a change of the job is in the log and not applied, the execution continues to wait.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use cronclave_scheduler::dispatch::leader::{fits, in_entries, no_node_for};
use cronclave_scheduler::planning::plan::edits::{old_names, with_timings, with_timings_after};

use super::known_nodes::node_command;
use super::levels::check_level;
use super::proposals::Own;
use super::{Context, Fresh, Lead, LeadEffect, Leading};
use crate::codec::encode;
use crate::dispatch::{moved_runs, run_times, timing};
use crate::executors::Quoted;
use crate::history::audit_entry::Author;
use crate::id::{CommandId, JobName, NodeId, Revision};
use crate::jobs::access::Role;
use crate::jobs::definitions::{Definition, Edit};
use crate::jobs::execution::Trigger;
use crate::jobs::job::{Job, JobSpec};
use crate::jobs::run_details::RunRequest;
use crate::node::peers::Peer;
use crate::node::peers::message::{Message, Refusal};
use crate::node::problems;
use crate::node::request::{RequestError, RunOptions, Write};
use crate::state::State;
use crate::state::acknowledgements::{Acknowledge, JOBS_MAX, NOTE_LEN_MAX};
use crate::state::claim::{Asked, Claim, Plan};
use crate::state::command::{Command, Stamped, Timing};
use crate::state::level::Level;
use crate::state::parts::Part;
use crate::state::request_ids::ID_LEN_MAX;
use crate::state::run_problems::Kind;
use crate::time::{Now, Wall};

/// How long a manual run waits for a node that has just joined. Shorter than
/// [`REQUEST_TIMEOUT`](crate::node::request::REQUEST_TIMEOUT), so that the client learns what is
/// missing.
const NODE_WAIT: Duration = Duration::from_secs(2);

/// The number of due jobs that are looked at before a change of the cluster's time zone.
const ZONE_CLAIMS_MAX: usize = 4_096;

impl Lead {
    /// Handles a write of a client of `from`, which may be this node.
    pub(in crate::node) fn on_forward(
        &mut self,
        context: &Context<'_>,
        from: NodeId,
        id: CommandId,
        write: &Write,
        by: Option<Arc<Author>>,
    ) {
        let result = match self.leads(context) && !self.defers_writes(context) {
            true => self.propose_write(context, id, write, by),
            false => Err(Refusal::NotLeader),
        };
        match result {
            // This node answers its own clients when the write is applied.
            Ok(()) if from == self.me => {}
            Ok(()) => self.proposals.on_forwarded(id, from),
            Err(refusal) => {
                self.proposals.take_forwarded(id);
                self.send(from, Message::Forwarded { id, result: Err(refusal) });
            }
        }
    }

    /// Turns a client's write into a command and proposes it, after the entries that have to be in
    /// the log before it.
    ///
    /// # Errors
    /// If the write is not valid in the present state, the disk is full, or the write has to wait
    /// for another entry.
    fn propose_write(
        &mut self,
        context: &Context<'_>,
        id: CommandId,
        write: &Write,
        by: Option<Arc<Author>>,
    ) -> Result<(), Refusal> {
        // A follower can apply a part first, and send the next one. That needs the staged edits.
        if let (Write::Part(part), Some(leading)) = (write, &self.leading)
            && leading.pending.has_other_part(part.transaction, id)
        {
            return Err(Refusal::NotYet);
        }
        let jobs = || changed_jobs(context.state, write).into_iter().map(|(name, _)| name);
        let updated = context.state.after_pass_of(|| jobs().chain(write.runs()));
        let state = updated.as_ref().unwrap_or(context.state);
        let context = &Context { state, ..*context };
        // A write that is sent again may have changed the role or begun the pause itself.
        let is_new = || !state.has_carried_out(id);
        if let Some(by) = by.as_ref().filter(|it| it.credential.is_some())
            && state.level() >= Level::TRANSACTIONS
            && is_new()
        {
            write.authorize(state, by)?;
        }
        let role = by.as_ref().and_then(|by| state.role_of(by, state.last_stamp()).ok());
        let confined = role.filter(Role::is_narrow).and_then(|it| write.as_saved_by(state, &it));
        let write = confined.as_ref().unwrap_or(write);
        if write.runs().is_some() {
            check_history(context)?;
        }
        if let Some(reason) = context.storage.full() {
            let name = &self.config.name;
            let text = format!(
                "server {name} cannot write ({reason}): free some space on its disk; no restart \
                 is needed"
            );
            return Err(RequestError::DiskFull(text).into());
        }
        let forbids_edits = state.pauses().of_cluster().is_some_and(|pause| !pause.allows_edits);
        if (forbids_edits && write.defines().is_some())
            || (state.pause_forbids_all(edits_of(state, write)) && is_new())
        {
            return Err(RequestError::Paused.into());
        }
        let no_leader = || RequestError::NoLeader("this node is no longer the leader".into());
        let now = self.cluster_now(context).ok_or_else(no_leader)?;
        if write.depends_on_zone() && self.is_zone_changing(state) {
            return Err(Refusal::NotYet);
        }
        if self.awaits_node(context, write) {
            return Err(Refusal::NotYet);
        }
        let stamp = now.max(state.last_stamp());
        self.describe_new_nodes(context, stamp);
        let command = self.prepare(context, stamp, write).map_err(RequestError::Invalid)?;
        if self.awaits_level(context, &command) {
            return Err(Refusal::NotYet);
        }
        check_level(state, &command)?;
        self.claim_overdue(context, stamp, id, write)?;
        if let Some(leading) = &mut self.leading {
            leading.pending.on_proposed(id, state, &command);
        }
        let payload = encode(&Stamped { stamp, id: Some(id), command, by });
        self.effects.push_back(LeadEffect::Propose { id, payload });
        Ok(())
    }

    /// Returns whether a manual run should wait for a node: none can run the job now, but one with
    /// fitting tags has just joined or is reconnecting. Members are listed as alive a moment before
    /// they accept orders. It also waits for the nodes that a new leader asks about lost runs.
    fn awaits_node(&mut self, context: &Context<'_>, write: &Write) -> bool {
        let Some(job) = write.runs().and_then(|name| context.state.job(name)) else { return false };
        if job.spec.is_workflow() {
            return false;
        }
        let is_fit = |tags: &BTreeMap<String, String>| fits(&job.spec.tags, tags);
        let nodes = self.nodes.of(context);
        if let Some(Leading { stage: Fresh::Yes(leader), .. }) = &self.leading
            && leader.lacks_answer(context.now.mono + self.skipped, &job.spec, &nodes)
        {
            return true;
        }
        let mut own = nodes.iter().filter(|node| node.audience.takes(&job.spec.name));
        if own.any(|node| node.session.is_some() && is_fit(&node.tags)) {
            return false;
        }
        let now = context.now.mono;
        let is_new = |peer: &Peer| !peer.hello.left && now < peer.seen + NODE_WAIT;
        // Each Hello makes a peer new again, so only one that will take the run may hold it up.
        let will_take = |Peer { hello, session, team, .. }: &Peer| {
            (session.is_none() || hello.cluster != context.peers.me().cluster)
                && is_fit(&hello.tags)
                && hello.audience(context.state.teams(), team.as_deref()).takes(&job.spec.name)
        };
        now < self.booted + self.config.patience.settle
            || context.peers.all().any(|(_, peer)| is_new(peer) && will_take(peer))
    }

    /// Returns whether the log may contain a change of the cluster's time zone or its rules that
    /// `state` does not have yet. When a cluster is founded, its time zone is set before its id.
    fn is_zone_changing(&self, state: &State) -> bool {
        let is_proposed = |leading: &Leading| leading.pending.changes_zone();
        state.cluster().is_none()
            || self.leading.as_ref().is_some_and(is_proposed)
            || self.awaits_zone_rules(state)
    }

    /// If `write` ends the scheduled times of jobs, proposes claims for those that are due.
    fn claim_overdue(
        &mut self,
        context: &Context<'_>,
        stamp: Wall,
        id: CommandId,
        write: &Write,
    ) -> Result<(), Refusal> {
        let state = context.state;
        // Of the jobs in a large change, few are due.
        let may_be_due = |(name, _): &(&JobName, Option<&JobSpec>)| {
            state.job(name).is_some_and(|job| job.next.is_some_and(|due| due <= stamp))
                || self.leading.as_ref().is_none_or(|it| it.pending.is_due(name, stamp))
        };
        let mut changed: BTreeMap<_, _> =
            changed_jobs(state, write).into_iter().filter(may_be_due).collect();
        changed.extend(due_in_old_zone(state, write, stamp).map(|name| (name, None)));
        if changed.is_empty() || state.has_carried_out(id) {
            return Ok(());
        }
        let at = Now { mono: context.now.mono + self.skipped, wall: stamp };
        let nodes = self.nodes.of(context);
        let Some(Leading { stage: Fresh::Yes(leader), claims: may_claim, pending, .. }) =
            &mut self.leading
        else {
            return Err(Refusal::NotLeader);
        };
        // A pending change makes new claims void, also if it keeps the times of its job.
        let loses_claims = |name: &JobName, spec| {
            let is_due = |job: &Job| job.next.is_some_and(|due| due <= stamp);
            pending.is_changing(name)
                && state.job(name).is_some_and(|job| ends_times(job, spec) && is_due(job))
        };
        if changed
            .iter()
            .any(|(name, spec)| pending.is_due(name, stamp) || loses_claims(name, *spec))
        {
            return Err(Refusal::NotYet);
        }
        let may_claim = *may_claim;
        let claims: Option<Vec<Vec<Claim>>> = changed
            .into_iter()
            .filter_map(|(name, spec)| state.job(name).filter(|job| ends_times(job, spec)))
            .map(|job| leader.claim_before_change(at, state, job, &nodes))
            .collect();
        match claims.map(|claims| claims.concat()) {
            Some(claims) if claims.is_empty() => Ok(()),
            Some(claims) if may_claim => {
                for claims in in_entries(claims) {
                    self.propose_own(stamp, Command::Claim(claims), Own::Overdue);
                }
                Ok(())
            }
            Some(_) | None => {
                check_history(context)?;
                Err(Refusal::NotYet)
            }
        }
    }

    /// Returns the command for a write, with everything that must be calculated only once.
    fn prepare(
        &mut self,
        context: &Context<'_>,
        stamp: Wall,
        write: &Write,
    ) -> Result<Command, String> {
        let state = context.state;
        match write {
            Write::PutJob(spec) => {
                let anchor = state.anchor_for(spec, stamp);
                let next = match known_next(state, spec, stamp) {
                    Some(next) => Some(next),
                    None => next_of(state, spec, stamp, anchor)?,
                };
                Ok(Command::PutJob { spec: spec.clone(), timing: Timing { anchor, next } })
            }
            Write::DeleteJob(name) => Ok(Command::DeleteJob { name: name.clone() }),
            Write::DeleteTree(name) => Ok(Command::DeleteTree { name: name.clone() }),
            Write::Cancel { execution, reason } => {
                Ok(Command::Cancel { execution: *execution, reason: reason.clone() })
            }
            Write::Rule(rule) => Ok(Command::Rule(rule.clone())),
            Write::ForgetRuns(name) => Ok(Command::ForgetRuns { name: name.clone() }),
            Write::Count(name, counts) => {
                Ok(Command::Count { name: name.clone(), counts: *counts })
            }
            Write::ToggleJob(name) => {
                let job = state.job(name);
                let revision = job.map_or(Revision(0), |job| job.revision);
                let next = match job {
                    Some(job) => next_of(state, &job.spec, stamp, job.anchor)?,
                    None => None,
                };
                Ok(Command::ToggleJob { name: name.clone(), revision, next })
            }
            Write::Access(change) => Ok(Command::Access(change.clone())),
            Write::Trust(change) => Ok(Command::Trust(change.clone())),
            Write::BackupSaved => Ok(Command::BackupSaved),
            Write::Batch(edits) => with_timings(state, edits, stamp).map(Command::Batch),
            Write::Part(part) => {
                let staged = state.staged_before(part).map(|(edit, _)| edit);
                let edits = with_timings_after(state, staged, &part.edits, stamp)
                    .map_err(|error| error.to_string())?;
                Ok(Command::Transaction(part.with(edits)))
            }
            Write::Run(command) => Ok(Command::Run(command.clone())),
            Write::Node(name, change) => node_command(context, name, change),
            Write::Acknowledge(it) => check_note(it).map(|()| Command::Acknowledge(it.clone())),
            Write::RunJob(name)
            | Write::ForceJob(name)
            | Write::RunWith { name, .. }
            | Write::RunAs(name, _) => {
                Ok(Command::Claim(vec![self.claim_by_hand(context, stamp, name, write)?]))
            }
            Write::ZoneRules(update) => moved_runs::command(state, update, stamp),
            Write::SetTimezone(timezone) => {
                state.zones().get(timezone).map_err(|error| error.to_string())?;
                Ok(Command::Settings { timezone: timezone.clone() })
            }
        }
    }

    /// Returns the claim for a run of the job `name` that a user has asked for.
    fn claim_by_hand(
        &mut self,
        context: &Context<'_>,
        stamp: Wall,
        name: &JobName,
        write: &Write,
    ) -> Result<Claim, String> {
        let job = context.state.job(name);
        let options = options_of(write);
        let request = job.map(|job| request_of(context.state, job, &options, stamp)).transpose()?;
        let nodes = self.nodes.of(context);
        let Some(Leading { stage: Fresh::Yes(leader), .. }) = &mut self.leading else {
            return Err("this node is no longer the leader".into());
        };
        let mut claim = match job {
            Some(job) => leader
                .claim_manual_in(context.state, stamp, job, &nodes)
                .ok_or_else(|| no_node_for(&job.spec, &nodes))?,
            // The job may exist in a newer state than this one, so the log decides whether there is
            // one.
            None => Claim {
                job: name.clone(),
                revision: Revision(0),
                trigger: Trigger::Manual,
                due: stamp,
                next: None,
                plan: Plan::Run(Vec::new()),
            },
        };
        if let Plan::Run(targets) = &mut claim.plan {
            let targets = std::mem::take(targets);
            let RunOptions { is_forced, settings, params, time, id, is_hook, rest, .. } = options;
            let is_partial =
                rest.is_some() || request.as_ref().is_some_and(|it| !it.nodes.is_empty());
            let has_more =
                is_hook || is_partial || !(params.is_empty() && time.is_empty() && id.is_empty());
            let is_asked = matches!(write, Write::RunAs(..)) && (has_more || settings.is_none());
            claim.plan = match (request.filter(|_| is_asked), settings) {
                (Some(request), settings) => {
                    let request = Arc::new(request);
                    let mut asked = Asked::new(targets, is_forced, settings, request, id, is_hook);
                    asked.rest = rest;
                    Plan::Asked(Box::new(asked))
                }
                (None, Some(settings)) => Plan::With { targets, is_forced, settings },
                (None, None) if is_forced => Plan::Force(targets),
                (None, None) => Plan::Run(targets),
            };
        }
        Ok(claim)
    }
}

/// Returns what a write that runs a job gives to the run.
fn options_of(write: &Write) -> RunOptions {
    if let Write::RunAs(_, options) = write {
        return RunOptions::clone(options);
    }
    if let Write::RunWith { is_forced, settings, .. } = write {
        let (is_forced, settings) = (*is_forced, Some(Arc::clone(settings)));
        return RunOptions { is_forced, settings, ..RunOptions::default() };
    }
    RunOptions { is_forced: matches!(write, Write::ForceJob(_)), ..RunOptions::default() }
}

/// Checks the options of a run by hand, and returns its time and its parameters.
fn request_of(
    state: &State,
    job: &Job,
    options: &RunOptions,
    now: Wall,
) -> Result<RunRequest, String> {
    if options.id.len() > ID_LEN_MAX {
        return Err(format!("the id of the request is longer than {ID_LEN_MAX} bytes"));
    }
    let time = Some(options.time.trim()).filter(|text| !text.is_empty());
    // A plan has read its time from the history, which also knows those of former schedules.
    let planned = options.rest.as_ref().and_then(|it| it.request.time);
    let meant = |text| planned.map_or_else(|| run_times::meant_by(state, job, text, now), Ok);
    let time = time.map(meant).transpose()?;
    let params = options.params_for(job)?;
    if options.is_forced && !options.nodes.is_empty() {
        return Err("a run on the failed nodes cannot be forced".to_owned());
    }
    let mut request = RunRequest::default();
    (request.time, request.params) = (time, params);
    request.spares_lost = options.spares_lost && state.level() >= Level::MISSING_WORK;
    if state.level() >= Level::RERUNS {
        request.nodes.clone_from(&options.nodes);
    }
    Ok(request)
}

/// Checks that an acknowledgement names a problem, and is within its limits.
fn check_note(Acknowledge { jobs, problem, note, .. }: &Acknowledge) -> Result<(), String> {
    let is_known = match jobs.is_empty() {
        true => problems::NAMES.contains(&problem.as_str()),
        false => Kind::ALL.iter().any(|kind| kind.as_str() == problem),
    };
    let note = note.as_deref().unwrap_or_default();
    if !is_known {
        Err(format!("there is no problem with the name {}", Quoted::new(problem)))
    } else if jobs.len() > JOBS_MAX {
        Err(format!("one acknowledgement can be for at most {JOBS_MAX} jobs"))
    } else if note.chars().count() > NOTE_LEN_MAX || note.chars().any(char::is_control) {
        Err(format!("the note has to be one line of at most {NOTE_LEN_MAX} characters"))
    } else {
        Ok(())
    }
}

/// Returns an error while the store of the execution history is behind.
fn check_history(context: &Context<'_>) -> Result<(), RequestError> {
    if context.storage.history().is_behind() {
        let text = "the disk is behind, and no new runs start until it has caught up";
        return Err(RequestError::HistoryUnavailable(text.into()));
    }
    Ok(())
}

/// Returns the edits that a write makes together: those of a batch, or of the transaction that it
/// commits.
fn edits_of<'a>(state: &'a State, write: &'a Write) -> impl Iterator<Item = &'a Edit> + Clone {
    let (staged, own) = if let Write::Batch(edits) = write {
        (None, &edits[..])
    } else if let Write::Part(part @ Part { is_last: true, .. }) = write {
        (Some(state.staged_before(part)), &part.edits[..])
    } else {
        (None, &[][..])
    };
    staged.into_iter().flatten().map(|(edit, _)| edit).chain(own)
}

/// Returns the present names of the jobs that a write saves, with their new definitions, or of the
/// one that it toggles.
fn changed_jobs<'a>(state: &'a State, write: &'a Write) -> Vec<(&'a JobName, Option<&'a JobSpec>)> {
    if matches!(write, Write::Batch(_) | Write::Part(_)) {
        let old_names = old_names(edits_of(state, write));
        let name = |spec: &'a JobSpec| old_names.get(&spec.name).copied().unwrap_or(&spec.name);
        let saved = edits_of(state, write).filter_map(|edit| edit.after.job());
        return saved.map(|spec| (name(spec), Some(&**spec))).collect();
    }
    let spec = if let Write::PutJob(spec) = write { Some(&**spec) } else { None };
    write.defines().map(|name| (name, spec)).into_iter().collect()
}

/// If `write` changes the cluster's time zone, returns the jobs that are due in the present one.
/// Afterwards, only the first of their unclaimed times would still be known.
fn due_in_old_zone<'a>(
    state: &'a State,
    write: &Write,
    stamp: Wall,
) -> impl Iterator<Item = &'a JobName> + use<'a> {
    let is_new = |zone: &String| zone != state.timezone();
    let moves = |it: &Edit| matches!(&it.after.definition, Definition::Timezone(to) if is_new(to));
    let is_change =
        matches!(write, Write::SetTimezone(to) if is_new(to)) || edits_of(state, write).any(moves);
    let due = is_change.then(|| state.due_until(stamp).take(ZONE_CLAIMS_MAX));
    let follows =
        |name: &&JobName| state.job(name).is_some_and(|it| state.follows_default_zone(&it.spec));
    due.into_iter().flatten().map(|(_, name)| name).filter(follows)
}

/// Returns whether saving `job` as `spec`, or toggling it without one, cancels the scheduled times
/// that are not claimed by then.
fn ends_times(job: &Job, spec: Option<&JobSpec>) -> bool {
    let goes_on =
        |spec: &JobSpec| *job.spec == *spec || (job.spec.has_times_of(spec) && !spec.disabled);
    !job.spec.disabled && !spec.is_some_and(goes_on)
}

/// Returns the next scheduled time of a stored job that is saved again with the same schedule, time
/// zone, limits and calendars. The time that was calculated before stays valid until it is due.
fn known_next(state: &State, spec: &JobSpec, stamp: Wall) -> Option<Wall> {
    let job = state.job(&spec.name)?;
    let is_same = job.spec.has_times_of(spec) && !job.spec.disabled && !spec.disabled;
    job.next.filter(|next| is_same && *next > stamp)
}

fn next_of(
    state: &State,
    spec: &JobSpec,
    stamp: Wall,
    anchor: Wall,
) -> Result<Option<Wall>, String> {
    timing::first_after(state, spec, stamp, anchor)
        .map_err(|error| format!("can't parse job schedule: {error}"))
}
