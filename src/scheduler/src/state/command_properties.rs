//! Properties of commands: their [level](Command::level), what they change, their entries in the
//! audit log, and a short description.
//!
//! A new command is described here, gets its permission in `permissions`, and is applied in
//! `apply`.

use std::fmt;

use super::claim::Claim;
use super::command::{ClusterRule, Command, Timing};
use super::level::Level;
use super::moved_runs::MovedRuns;
use super::run_command::RunCommand;
use crate::history::audit_entry::{Act, AuditEntry};
use crate::id::{ExecutionId, JobName};
use crate::model::access::AccessChange;
use crate::model::backfill::BackfillTimes;
use crate::model::definitions::{Definition, Edit};
use crate::model::notifications::{Notify, Occasion};
use crate::model::pause_scope::Scope;
use crate::schedule::ZoneUpdate;
use crate::time::Wall;

/// Jobs whose definitions a command changes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum ChangedJobs<'a> {
    /// This job is created or changed.
    Saved(&'a JobName),
    /// This job is deleted.
    Deleted(&'a JobName),
    /// This job is deleted with all jobs that depend on it.
    DeletedWithChildren(&'a JobName),
}

/// Scheduled times that a command changes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ChangedTimes<'a> {
    /// Those of one job.
    OfJob {
        /// The job.
        job: &'a JobName,
        /// The first of the new scheduled times.
        first: Option<Wall>,
    },
    /// Those of the jobs that use the cluster's time zone or calendars.
    OfCluster,
}

/// What the audit log says about a command that a client asked for.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum AuditedAs<'a> {
    /// Nothing.
    Nothing,
    /// One entry for each job whose definition is changed, with the definition before.
    Version,
    /// One entry for each manual run.
    Runs(&'a [Claim]),
    /// One entry about this execution, with the reason.
    Cancelled(ExecutionId, &'a str),
    /// One entry about new time zone rules, and one for each job whose runs they move.
    ZoneRules(&'a ZoneUpdate, &'a MovedRuns),
    /// One entry for each of these jobs, with its details.
    EachJob(Act, Vec<(&'a JobName, String)>),
    /// This entry: what was done, the job if there is one, and details.
    Entry(Act, Option<&'a JobName>, String),
}

/// The changes that a command makes.
struct Changes<'a> {
    jobs: Option<ChangedJobs<'a>>,
    times: Option<ChangedTimes<'a>>,
    audit: AuditedAs<'a>,
}

impl Command {
    /// Returns the level that a cluster must have before this command can be proposed.
    pub fn level(&self) -> Level {
        match self {
            Self::Found { .. }
            | Self::Admit { .. }
            | Self::Settings { .. }
            | Self::DeleteJob { .. }
            | Self::ToggleJob { .. }
            | Self::Started { .. }
            | Self::Finished { .. }
            | Self::Refound { .. }
            // This command ends the earlier level. It is proposed once all servers can read it.
            | Self::Raise { .. } => Level::FIRST,
            Self::PutJob { spec, .. } => Level::of_job(spec),
            Self::Run(command) => command.level(),
            Self::Nodes(_) | Self::Node(..) => Level::FLEET,
            Self::Acknowledge(_) => Level::ACKNOWLEDGEMENTS,
            Self::Pass => Level::PASSES,
            Self::Trust(_) => Level::TRUST,
            Self::Survives { .. } => Level::SURVIVORS,
            Self::BackupSaved => Level::BACKUP_AGE,
            Self::Rule(ClusterRule::Notify { rule: Some(rule), .. }) => level_of_rule(rule),
            Self::Rule(ClusterRule::Secret { secret: Some(it), .. }) if it.users.is_some() => {
                Level::TEAMS
            }
            Self::Access(AccessChange::Succeed(_)) => Level::SUCCESSION,
            Self::Access(AccessChange::SetTeam { .. }) => Level::TEAMS,
            Self::Rule(ClusterRule::Secret { .. } | ClusterRule::Notify { .. })
            | Self::Told { .. } => Level::EXECUTORS,
            Self::Rule(
                ClusterRule::Pause { scope: Scope::Team(_), .. }
                | ClusterRule::PauseUntil { scope: Scope::Team(_), .. }
                | ClusterRule::Resume { scope: Scope::Team(_) },
            ) => Level::TEAM_PAUSES,
            Self::Rule(ClusterRule::PauseUntil { .. } | ClusterRule::EndPauses { .. }) => {
                Level::TIMED_PAUSES
            }
            Self::Rule(_)
            | Self::DeleteTree { .. }
            | Self::Cancel { .. }
            | Self::Place(_)
            | Self::Mark(_)
            | Self::ForgetRuns { .. }
            | Self::Count { .. } => Level::RULES,
            Self::Access(AccessChange::Expel { .. }) => Level::EXECUTORS,
            Self::Access(_) => Level::ACCESS,
            Self::Claim(claims) => {
                claims.iter().map(|claim| claim.plan.level()).max().unwrap_or(Level::FIRST)
            }
            Self::SetClock { .. } => Level::CLOCK,
            Self::Delivery(_) => Level::DEFERRED_MAIL,
            Self::ZoneRules { .. } => Level::ZONE_RULES,
            Self::Batch(edits) => level_of(edits, Level::BATCHES),
            Self::Transaction(part) => level_of(&part.edits, Level::TRANSACTIONS),
        }
    }

    /// Returns the jobs whose definitions the command changes.
    pub(super) fn changed_jobs(&self) -> Option<ChangedJobs<'_>> {
        self.changes().jobs
    }

    /// Returns the kind and the name of the setting that the command changes. The value in the
    /// result has no meaning.
    pub(super) fn changed_setting(&self) -> Option<Definition> {
        if let Self::Rule(rule) = self {
            return rule.definition(Wall::EPOCH);
        }
        let Self::Access(change) = self else {
            let is_zone = matches!(self, Self::Settings { .. });
            return is_zone.then(|| Definition::Timezone(String::new()));
        };
        match change {
            AccessChange::SetRole { name, .. } | AccessChange::DropRole { name } => {
                Some(Definition::Role(name.clone(), None))
            }
            AccessChange::Grant { name, .. } | AccessChange::Revoke { name } => {
                Some(Definition::Token(name.clone(), None))
            }
            AccessChange::SetTeam { name, .. } => Some(Definition::Team(name.clone(), None)),
            AccessChange::Used { .. } | AccessChange::Expel { .. } | AccessChange::Succeed(_) => {
                None
            }
        }
    }

    /// Returns the scheduled times that the command changes.
    #[doc(hidden)]
    pub fn changed_times(&self) -> Option<ChangedTimes<'_>> {
        self.changes().times
    }

    /// Returns what the audit log says about the command.
    pub(super) fn audited_as(&self) -> AuditedAs<'_> {
        self.changes().audit
    }

    fn changes(&self) -> Changes<'_> {
        let none = Changes { jobs: None, times: None, audit: AuditedAs::Nothing };
        let version = |jobs, times| Changes { jobs: Some(jobs), times, audit: AuditedAs::Version };
        let entry = |act, job, note| Changes {
            audit: AuditedAs::Entry(act, job, note),
            jobs: None,
            times: None,
        };
        match self {
            Self::PutJob { spec, timing } => {
                let times = ChangedTimes::OfJob { job: &spec.name, first: timing.next };
                version(ChangedJobs::Saved(&spec.name), Some(times))
            }
            Self::ToggleJob { name, next, .. } => {
                let times = ChangedTimes::OfJob { job: name, first: *next };
                version(ChangedJobs::Saved(name), Some(times))
            }
            Self::DeleteJob { name } => version(ChangedJobs::Deleted(name), None),
            Self::DeleteTree { name } => version(ChangedJobs::DeletedWithChildren(name), None),
            Self::Claim(claims) => Changes { audit: AuditedAs::Runs(claims), ..none },
            Self::Cancel { execution, reason } => {
                Changes { audit: AuditedAs::Cancelled(*execution, reason), ..none }
            }
            Self::Run(command) => Changes { audit: audited_run(command), ..none },
            Self::Node(name, change) => entry(Act::Node, None, AuditEntry::node_note(name, change)),
            Self::Acknowledge(it) => {
                let job = it.jobs.first().filter(|_| it.jobs.len() == 1);
                entry(Act::Acknowledge, job, it.to_string())
            }
            Self::ForgetRuns { name } => entry(Act::Forget, Some(name), String::new()),
            Self::Settings { timezone } => Changes {
                times: Some(ChangedTimes::OfCluster),
                ..entry(Act::Timezone, None, timezone.clone())
            },
            Self::ZoneRules { update, moved } => Changes {
                times: Some(ChangedTimes::OfCluster),
                audit: AuditedAs::ZoneRules(update, moved),
                ..none
            },
            Self::Rule(rule) => {
                let is_calendar = matches!(rule, ClusterRule::Calendar { .. });
                let times = is_calendar.then_some(ChangedTimes::OfCluster);
                Changes { times, audit: audited_rule(rule), ..none }
            }
            Self::Access(AccessChange::Used { .. }) => none,
            // Each edit has the properties of its own command.
            Self::Batch(_) | Self::Transaction(_) => none,
            Self::Trust(change) => entry(Act::Access, None, change.to_string()),
            Self::Access(change) => entry(Act::Access, None, change.to_string()),
            Self::Found { .. }
            | Self::Admit { .. }
            | Self::Started { .. }
            | Self::Finished { .. }
            | Self::Refound { .. }
            | Self::Raise { .. }
            | Self::SetClock { .. }
            | Self::Place(_)
            | Self::Mark(_)
            | Self::Count { .. }
            | Self::Delivery(_)
            | Self::Nodes(_)
            | Self::Pass
            | Self::Survives { .. }
            | Self::BackupSaved
            | Self::Told { .. } => none,
        }
    }
}

/// A rerun has an entry for each job, which says nothing about the jobs of other teams.
fn audited_run(command: &RunCommand) -> AuditedAs<'_> {
    let act = match command {
        RunCommand::Approve { .. } => Act::Approval,
        RunCommand::Repeat(repeat) if repeat.mark.is_none() => Act::Repeat,
        RunCommand::Repeat(_) | RunCommand::MarkDone(_) => Act::MarkDone,
        RunCommand::Backfill(_) | RunCommand::ChangeBackfill(..) => Act::Backfill,
        RunCommand::CancelRerun(..) => Act::Rerun,
        RunCommand::ReleaseOldLeases(jobs) if jobs.is_empty() => {
            return AuditedAs::Entry(Act::Resume, None, command.to_string());
        }
        RunCommand::ReleaseOldLeases(_) => Act::Resume,
        RunCommand::KeepRequestIds(_) => return AuditedAs::Nothing,
        RunCommand::GiveUp(execution, reason) => return AuditedAs::Cancelled(*execution, reason),
        RunCommand::Rerun(rerun) => {
            let note = |BackfillTimes { options, times, .. }: &BackfillTimes| match times.len() {
                1 => format!("rerun {}", options.from),
                count => format!("rerun {count} times from {} to {}", options.from, options.to),
            };
            let notes = rerun.parts.iter().map(|(plan, _)| (&plan.job, note(plan)));
            return AuditedAs::EachJob(Act::Rerun, notes.collect());
        }
    };
    AuditedAs::EachJob(act, command.jobs().iter().map(|job| (job, command.to_string())).collect())
}

/// Returns the level that the jobs in `edits` need, but not less than `least`.
fn level_of(edits: &[(Edit, Timing)], least: Level) -> Level {
    let jobs = edits.iter().filter_map(|(edit, _)| edit.after.job());
    let rules = edits.iter().filter_map(|(edit, timing)| {
        let it = &edit.after.definition;
        let may_be_new = matches!(it, Definition::Notification(_, Some(_)) | Definition::Team(..))
            || matches!(it, Definition::Secret(_, Some(_)));
        may_be_new.then(|| Command::defining(it, *timing).level())
    });
    let sources = edits.iter().filter(|(edit, _)| edit.source.is_some());
    let sources =
        sources.map(|(edit, _)| edit.revision.map_or(Level::SOURCES, |_| Level::REVISED_SOURCES));
    jobs.map(|spec| Level::of_job(spec)).chain(rules).chain(sources).fold(least, Level::max)
}

fn level_of_rule(rule: &Notify) -> Level {
    if rule.after_failures.is_some() {
        return Level::FAILURES_IN_ROW;
    }
    let is_new = |it: &Occasion| matches!(it, Occasion::Approval | Occasion::Paused);
    if rule.on.iter().any(is_new) { Level::STEPS } else { Level::EXECUTORS }
}

/// Returns the entry of the audit log for a change of a cluster-wide setting.
fn audited_rule(rule: &ClusterRule) -> AuditedAs<'_> {
    let scope = |scope: &Scope| match scope {
        Scope::Cluster => "the whole cluster".to_owned(),
        Scope::Job(_) => String::new(),
        Scope::Label(label) => format!("label {label}"),
        Scope::Team(team) => format!("team {team}"),
    };
    fn job(scope: &Scope) -> Option<&JobName> {
        match scope {
            Scope::Job(name) => Some(name),
            Scope::Cluster | Scope::Label(_) | Scope::Team(_) => None,
        }
    }
    let (act, job, note) = match rule {
        ClusterRule::Limit { label, max: Some(max) } => {
            (Act::Limit, None, format!("{label}: at most {max}"))
        }
        ClusterRule::Limit { label, max: None } => (Act::Limit, None, format!("{label}: none")),
        ClusterRule::Pause { scope: of, reason, .. } => {
            let parts = [scope(of), reason.clone()];
            let parts: Vec<String> = parts.into_iter().filter(|part| !part.is_empty()).collect();
            (Act::Pause, job(of), parts.join(": "))
        }
        ClusterRule::PauseUntil { scope: of, reason, end, .. } => {
            let reason = if reason.is_empty() { String::new() } else { format!(": {reason}") };
            (Act::Pause, job(of), format!("{} {end}{reason}", scope(of)).trim_start().to_owned())
        }
        ClusterRule::EndPauses { .. } => return AuditedAs::Nothing,
        ClusterRule::Resume { scope: of } => (Act::Resume, job(of), scope(of)),
        ClusterRule::Calendar { name, days } => {
            let days = days.as_ref().map(|calendar| calendar.days.iter().map(ToString::to_string));
            let days = days
                .map_or_else(|| "removed".to_owned(), |days| days.collect::<Vec<_>>().join(", "));
            (Act::Calendar, None, format!("{name}: {days}"))
        }
        ClusterRule::Misfire(misfire) => {
            let policy = misfire.policy.map_or("all", |policy| policy.as_str());
            (Act::Misfire, None, policy.to_owned())
        }
        ClusterRule::Secret { name, secret: Some(secret) } if !secret.is_for_jobs() => {
            (Act::Secret, None, format!("{name} for notification rules"))
        }
        ClusterRule::Secret { name, secret: Some(secret) } if secret.jobs.is_empty() => {
            (Act::Secret, None, name.clone())
        }
        ClusterRule::Secret { name, secret: Some(secret) } => {
            (Act::Secret, None, format!("{name} for the jobs {}", secret.jobs.join(", ")))
        }
        ClusterRule::Notify { name, rule: Some(rule) } => {
            let on: Vec<&str> = rule.on.iter().map(|occasion| occasion.as_str()).collect();
            (Act::Notify, None, format!("{name}: {} by {}", on.join(", "), rule.channel))
        }
        ClusterRule::Notify { name, rule: None } => (Act::Notify, None, format!("{name}: removed")),
        ClusterRule::Secret { name, secret: None } => {
            (Act::Secret, None, format!("{name}: removed"))
        }
    };
    AuditedAs::Entry(act, job, note)
}

impl fmt::Display for Command {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Found { cluster } => write!(f, "found cluster {cluster}"),
            Self::Admit { name, id, boot, .. } => write!(f, "admit {name} ({id}), boot {boot}"),
            Self::Settings { timezone } => write!(f, "set the time zone to {timezone:?}"),
            Self::PutJob { spec, .. } => write!(f, "save job {}", spec.name),
            Self::DeleteJob { name } => write!(f, "delete job {name}"),
            Self::ToggleJob { name, .. } => write!(f, "toggle job {name}"),
            Self::Claim(claims) => {
                let jobs = claims.iter().take(3).map(|claim| claim.job.as_str());
                let more = if claims.len() > 3 { ", ..." } else { "" };
                write!(f, "claim {}{more}", jobs.collect::<Vec<_>>().join(", "))
            }
            Self::Started { execution, .. } => write!(f, "execution {execution} started"),
            Self::Finished { execution, result } => {
                write!(f, "execution {execution} {}", result.outcome.as_str())
            }
            Self::Survives { execution, what } => write!(f, "{what} of {execution} survives"),
            Self::BackupSaved => f.write_str("a backup is saved"),
            Self::Refound { cluster, .. } => write!(f, "continue as cluster {cluster}"),
            Self::Raise { level, by } => write!(f, "raise the level to {level}, by version {by}"),
            Self::SetClock { to } => write!(f, "set the clock to {to}"),
            Self::Rule(rule) => write!(f, "set a rule: {rule:?}"),
            Self::DeleteTree { name } => {
                write!(f, "delete job {name} and all jobs that run after it")
            }
            Self::Cancel { execution, .. } => write!(f, "cancel execution {execution}"),
            Self::Place(placements) => {
                write!(f, "select nodes for executions: {}", placements.len())
            }
            Self::ForgetRuns { name } => write!(f, "delete the executions of job {name}"),
            Self::Count { name, .. } => write!(f, "set the counters of job {name}"),
            Self::Mark(marked) => write!(f, "mark executions as late or overdue: {}", marked.len()),
            Self::Access(change) => change.fmt(f),
            Self::Batch(edits) => write!(f, "change {} jobs and settings", edits.len()),
            Self::Transaction(part) => part.fmt(f),
            Self::Run(command) => command.fmt(f),
            Self::Nodes(news) => write!(f, "news of nodes: {} described", news.described.len()),
            Self::Node(name, change) => write!(f, "node {name}: {change}"),
            Self::Trust(change) => write!(f, "{change}"),
            Self::Acknowledge(it) => write!(f, "acknowledge {it}"),
            Self::Pass => f.write_str("take changed settings to the next jobs"),
            Self::ZoneRules { update, .. } => {
                write!(f, "use the time zone rules {}", update.rules.version())
            }
            Self::Delivery(result) => write!(f, "delivery result of {}", result.rule),
            Self::Told { rule, upto, .. } => write!(f, "notifications of {rule} sent up to {upto}"),
        }
    }
}
