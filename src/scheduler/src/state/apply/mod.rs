//! Application of log entries to the state: [`State::apply`].
//!
//! No command can fail to be applied: whatever it says, the result is an [`Applied`], and
//! arithmetic saturates. The current time is the time stamp of the entry, never a clock.
//!
//! | module | contents |
//! |---|---|
//! | `turn` | what lives for one entry |
//! | `store` | how a job or an execution gets into all parts, and out of them |
//! | `job_changes`, `renames`, `cluster_rules`, `ended_pauses` | changes of jobs and settings |
//! | `sources` | the YAML texts of jobs |
//! | `transactions`, `audit` | many such changes, all or none; their audit log |
//! | `late_runs`, `clock`, `clock_jumps` | scheduled times that are late or change |
//! | `new_runs`, `waiting_runs` | how a run begins and gets its nodes |
//! | `execution_reports`, `retries` | what follows the end of an execution |
//! | `run_ends`, `failing_jobs` | what follows the end of a run |
//! | `child_runs`, [`step_runs`] | runs that follow from other runs |
//! | `step_reports` | what the executions of steps mean for their run |
//! | `links` | steps that run other jobs or wait for them |
//! | `backfills`, `backfill_children`, `reruns`, `done_marks` | runs for past times |
//! | `spared_children` | the jobs that do not follow a rerun |
//! | `absences` | executions whose nodes are or were away |
//! | `survivors` | executions that their nodes have failed to end |
//! | `gaps`, `old_leases` | what may have run, or still runs, after a recovery or a restore |
//! | `notifications`, `problem_updates` | what is reported about runs |
//! | `skipped_runs` | jobs that have stopped running, and skipped children |
//! | `old_levels` | the rules of earlier releases, and upgrades |

mod absences;
mod audit;
mod backfill_children;
mod backfills;
mod child_runs;
mod clock;
mod clock_jumps;
mod cluster_rules;
mod done_marks;
mod ended_pauses;
mod execution_reports;
mod failing_jobs;
mod gaps;
mod job_changes;
mod late_runs;
mod leases;
mod links;
mod new_runs;
mod notifications;
mod old_leases;
mod old_levels;
mod problem_updates;
mod renames;
mod reruns;
mod retries;
mod run_ends;
mod skipped_runs;
mod sources;
mod spared_children;
mod step_reports;
pub mod step_runs;
mod store;
mod survivors;
mod transactions;
pub(super) mod turn;
mod waiting_runs;

use std::sync::Arc;

use self::turn::Turn;
use crate::history::change::Change;
use crate::id::{LogIndex, NodeName};
use crate::model::access::{Rank, Role};
use crate::model::job::Job;
use crate::model::nodes::{NodeChange, NodeNews};
use crate::planted::stress::spend;
use crate::state::command::{Command, Stamped};
use crate::state::command_result::{Applied, Reject};
use crate::state::level::Level;
use crate::state::run_command::RunCommand;
use crate::state::writes::write_dedup::{Seen, StoredResult};
use crate::state::{NodeRecord, State};

impl State {
    /// Applies the entry at `index`. Returns the result, and the changes that the entry makes to
    /// the execution history. A command that cannot be carried out changes nothing, and the result
    /// has the reason.
    pub fn apply(&mut self, index: LogIndex, entry: &Stamped) -> (Applied, Vec<Change>) {
        if self.applied.is_some_and(|last| index <= last) {
            return (Applied::Rejected(Reject::AlreadyApplied(index)), Vec::new());
        }
        spend(1);
        self.applied = Some(index);
        let mut turn = Turn::new(index, self.last_stamp.max(entry.stamp), self.level);
        if matches!(entry.command, Command::Admit { .. }) {
            self.note_start(&mut turn, entry.stamp);
        }
        self.last_stamp = turn.stamp;
        self.writes.drop_abandoned(turn.stamp);
        self.end_gap(&mut turn, entry.stamp);
        let applied = match entry.id {
            None => self.carry_out_for(&mut turn, entry),
            Some(id) => match self.writes.dedup().look(id) {
                Seen::Before(answer) => self.repeat(&entry.command, answer),
                Seen::Forgotten => Applied::Rejected(Reject::Forgotten),
                Seen::Never => {
                    let applied = self.carry_out_for(&mut turn, entry);
                    if let Some(answer) = StoredResult::of(&applied, self.level) {
                        self.writes.remember(id, index, answer);
                    }
                    applied
                }
            },
        };
        self.notice_missed(&turn);
        self.count_ends(index, &turn.changes);
        self.record_problems(&turn);
        self.count_skips(&turn);
        self.note_unknown_times(&turn);
        self.close_accounts(&mut turn);
        turn.changes.extend(turn.amended.into_iter().map(Change::Put));
        (applied, turn.changes)
    }

    /// Carries out a command and decides about the children of the jobs that it has ended. If a
    /// client asked for it, its role is checked before, and the audit log gets an entry afterwards.
    fn carry_out_for(&mut self, turn: &mut Turn, entry: &Stamped) -> Applied {
        let by = entry.by.as_ref().filter(|_| self.level >= Level::ACCESS);
        if self.level >= Level::TRANSACTIONS
            && let Some(by) = by
        {
            match self.authorize(by, entry.command.action(), turn.stamp) {
                Ok(role) => turn.role = Some(role).filter(|it| *it != Role::whole(Rank::Admin)),
                Err(denial) => return Applied::Rejected(Reject::Denied(denial)),
            }
        }
        turn.by = by.cloned();
        let audited = by.map(|by| (by, self.before(turn, &entry.command)));
        let applied = self.carry_out(turn, &entry.command);
        self.follow_all(turn);
        // An ephemeral job may have been deleted by the end of its steps.
        self.update_firsts(turn);
        debug_assert!(
            turn.backfills_to_advance.is_empty(),
            "the backfills of {:?} wait",
            turn.backfills_to_advance
        );
        if let Some((by, before)) = audited {
            self.audit(turn, by, &entry.command, &applied, before);
        }
        applied
    }

    pub(super) fn carry_out(&mut self, turn: &mut Turn, command: &Command) -> Applied {
        self.update_times_for(command);
        let done = match command {
            Command::Found { cluster } => match *self.cluster.get_or_insert(*cluster) {
                known if known == *cluster => Ok(Applied::Founded(known)),
                known => Err(Reject::OtherCluster(known)),
            },
            Command::Admit { name, id, boot, role } => {
                self.admit(name, NodeRecord { id: *id, boot: *boot, role: *role })
            }
            Command::Settings { timezone } => Ok(self.set_zone(turn, timezone)),
            Command::PutJob { spec, timing } => self.put_job(turn, spec, *timing),
            Command::DeleteJob { name } => self.delete_job(turn, name),
            Command::ToggleJob { name, revision, next } => {
                self.toggle_job(turn, name, *revision, *next)
            }
            Command::Claim(claims) => Ok(self.claim_all(turn, claims)),
            Command::Started { execution, at } => self.started(turn, *execution, *at),
            Command::Finished { execution, result } => self.finished(turn, *execution, result),
            Command::Refound { cluster, fork } => {
                if let Some(old) = self.cluster.replace(*cluster)
                    && self.level >= Level::SUCCESSION
                {
                    self.security.succeed(old, *fork);
                }
                self.begin_gap(turn);
                Ok(Applied::Founded(*cluster))
            }
            Command::Raise { level, by } => Ok(self.raise(turn, *level, by)),
            Command::SetClock { to } => Ok(self.set_clock(turn, *to)),
            Command::Rule(rule) => self.set_rule(turn, rule),
            Command::DeleteTree { name } => self.delete_tree(turn, name),
            Command::Cancel { execution, reason } => self.cancel(turn, *execution, reason),
            Command::Place(placements) => Ok(self.place_all(turn, placements)),
            Command::Mark(marked) => Ok(self.mark_all(turn, marked)),
            Command::ForgetRuns { name } => self.forget_runs(turn, name),
            Command::Count { name, counts } => self.count_more(turn, name, *counts),
            Command::Access(change) => self.change_access(change),
            Command::Trust(change) => {
                self.security.change_trust(change, turn.stamp).map(|()| Applied::SettingsChanged)
            }
            Command::Delivery(result) => {
                self.alerts.record_delivery((turn.stamp, self.level), result)
            }
            Command::Told { rule, upto, refusal } => {
                self.alerts.settle_queue((turn.stamp, self.level), rule, *upto, refusal)
            }
            Command::Batch(edits) => self.batch(turn, edits),
            Command::ZoneRules { update, .. } => self.set_zone_rules(turn, update),
            Command::Transaction(part) => self.stage_or_commit(turn, part),
            Command::Run(command) => self.change_run(turn, command),
            Command::Nodes(news) => Ok(self.learn_of_nodes(turn, news)),
            Command::Node(name, change) => self.change_node(turn, name, change),
            Command::Acknowledge(it) => self.acknowledge(turn, it),
            Command::Survives { execution, what } => Ok(self.note_survivor(*execution, what)),
            Command::BackupSaved => Ok(self.note_backup(turn)),
            Command::Pass => {
                self.catalog.continue_pass(self.capacity.pauses());
                Ok(Applied::SettingsChanged)
            }
        };
        self.writes.drop_outdated_by(command);
        if let Some(setting) = command.changed_setting() {
            self.forget_owner(&setting);
        }
        done.unwrap_or_else(Applied::Rejected)
    }

    fn change_run(&mut self, turn: &mut Turn, command: &RunCommand) -> Result<Applied, Reject> {
        match command {
            RunCommand::Approve { job, execution, is_approved, reason } => {
                self.approve(turn, (job, *execution), *is_approved, reason)
            }
            RunCommand::Repeat(repeat) => self.repeat_run(turn, repeat),
            RunCommand::Backfill(plan) => self.begin_backfills(turn, vec![(plan, None)]),
            RunCommand::Rerun(rerun) => self.begin_rerun(turn, rerun),
            RunCommand::CancelRerun(id, jobs) => self.cancel_rerun(turn, *id, jobs),
            RunCommand::GiveUp(id, reason) => self.give_up_survivor(*id, reason),
            RunCommand::ReleaseOldLeases(jobs) => Ok(self.release_old_leases(jobs)),
            RunCommand::KeepRequestIds(ids) => Ok(self.keep_request_ids(ids)),
            RunCommand::MarkDone(mark) => self.mark_done(turn, mark),
            RunCommand::ChangeBackfill(job, id, change) => {
                self.change_backfill(turn, (job, *id), change)
            }
        }
    }

    /// Returns the result of a write that was applied before. It has a job only if that still is as
    /// the write has left it: a client must not be shown the later change of another one.
    fn repeat(&self, command: &Command, answer: StoredResult) -> Applied {
        match answer {
            StoredResult::Put { created } => {
                let Command::PutJob { spec, .. } = command else { return Applied::Repeated };
                let is_same = |job: &&Arc<Job>| job.spec == *spec;
                let job = self.job(&spec.name).filter(is_same).cloned();
                job.map_or(Applied::Repeated, |job| Applied::Put { job, created })
            }
            StoredResult::Claimed(claims) => Applied::Claimed(claims),
            StoredResult::Rejected(reject) => Applied::Rejected(reject),
            StoredResult::Saved(index) => Applied::Saved(index),
            StoredResult::Toggled | StoredResult::Deleted | StoredResult::Other => {
                Applied::Repeated
            }
        }
    }

    fn note_backup(&mut self, turn: &Turn) -> Applied {
        self.incidents.backup = Some(turn.stamp);
        Applied::SettingsChanged
    }

    fn learn_of_nodes(&mut self, turn: &Turn, news: &NodeNews) -> Applied {
        if let Some(lost) = &news.lost_servers {
            self.incidents.lost_servers = lost.clone();
        }
        self.capacity.learn_of_nodes(turn.stamp, news)
    }

    fn change_node(
        &mut self,
        turn: &Turn,
        name: &NodeName,
        change: &NodeChange,
    ) -> Result<Applied, Reject> {
        let result = self.capacity.change_node(turn.stamp, name, change, turn.locks());
        let lost = &mut self.incidents.lost_servers;
        if *change == NodeChange::Forget && lost.names.remove(name.as_str()) {
            lost.expected = lost.expected.saturating_sub(1);
            return Ok(Applied::SettingsChanged);
        }
        result
    }

    fn admit(&mut self, name: &NodeName, node: NodeRecord) -> Result<Applied, Reject> {
        match self.nodes.get(name) {
            Some(known) if known.id == node.id && node.boot <= known.boot => {
                return Err(Reject::RepeatedBoot(node.boot));
            }
            None if self.is_full_of_nodes() => {
                return Err(Reject::TooManyNodes(self.nodes.len() as u64));
            }
            Some(_) | None => {}
        }
        self.nodes.insert(name.clone(), node);
        if self.level >= Level::TRUST {
            self.security.note_start(name);
        }
        Ok(Applied::Admitted)
    }
}
