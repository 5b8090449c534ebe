//! Puts incidents into sentences, each with a remedy: [`findings`].

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use cronclave_core::id::JobName;
use cronclave_core::jobs::execution::Outcome;
use cronclave_core::jobs::job::Concurrency;
use cronclave_core::time::Wall;
use cronclave_scheduler::admission::ReasonKind;
use serde::Serialize;

use super::backup::{Backup, Job};
use super::incidents::{Cause, Incident, Kind};
use super::record::{NEVER, Periods, Record};
use super::scenario::Scenario;
use super::times::{clock, length};

/// Number of jobs that a sentence names.
const NAMES_MAX: usize = 3;

/// Incidents of one kind with the same cause and remedy.
#[derive(Debug, Serialize)]
pub(super) struct Finding {
    pub(super) kind: Kind,
    pub(super) jobs: BTreeSet<JobName>,
    pub(super) text: String,
    pub(super) advice: String,
}

/// Returns the findings of a scenario, the worst first. Jobs that are no worse off than in `usual`,
/// the incidents without faults, are left out.
pub(super) fn findings(
    backup: &Backup,
    scenario: &Scenario,
    record: &Record,
    incidents: &[Incident],
    usual: &[Incident],
) -> Vec<Finding> {
    let usual = by_job(usual);
    let mut alike: BTreeMap<_, Vec<&Incident>> = BTreeMap::new();
    for (key @ ((name, step), kind, cause), all) in by_job(incidents) {
        let is_usual = usual.get(&key).is_some_and(|usual| {
            runs(&all) <= runs(usual) && delay(&all) <= delay(usual) + scenario.late_after
        });
        if !is_usual {
            let case = Case {
                backup,
                record,
                job: scenario.jobs[name].part(step),
                kind,
                cause,
                all: &all,
            };
            alike
                .entry((kind, step, case.why() + &case.children() + &case.end(), case.remedy()))
                .or_default()
                .extend(&all);
        }
    }
    let finding = |((kind, step, why, advice), all): (
        (Kind, Option<&str>, String, String),
        Vec<&Incident>,
    )| {
        let jobs: BTreeSet<JobName> = all.iter().map(|it| it.job.clone()).collect();
        let step = step.map(|step| format!(", step {step}")).unwrap_or_default();
        let text = format!("{}{step}: {}{why}.", names(&jobs), what(backup, kind, &all));
        Finding { kind, jobs, text, advice }
    };
    alike.into_iter().map(finding).collect()
}

fn names(jobs: &BTreeSet<JobName>) -> String {
    let first = jobs.iter().take(NAMES_MAX).map(JobName::as_str).collect::<Vec<_>>().join(", ");
    match jobs.len().saturating_sub(NAMES_MAX) {
        0 => first,
        more => format!("{first} and {more} more"),
    }
}

/// A job, and one of its steps or none.
type Subject<'a> = (&'a JobName, Option<&'a str>);

fn by_job(incidents: &[Incident]) -> BTreeMap<(Subject<'_>, Kind, &Cause), Vec<&Incident>> {
    let mut jobs: BTreeMap<_, Vec<_>> = BTreeMap::new();
    for incident in incidents {
        jobs.entry(((&incident.job, incident.step.as_deref()), incident.kind, &incident.cause))
            .or_default()
            .push(incident);
    }
    jobs
}

fn runs(all: &[&Incident]) -> u64 {
    all.iter().map(|incident| incident.count).sum()
}

fn delay(all: &[&Incident]) -> Duration {
    Duration::from_secs_f64(all.iter().filter_map(|it| it.lateness).fold(0.0, f64::max))
}

/// Returns what happens to which runs: `the run of Thu 02:00 is missed`.
fn what(backup: &Backup, kind: Kind, all: &[&Incident]) -> String {
    let [first, last] = [all.iter().map(|it| it.due).min(), all.iter().map(|it| it.due_last).max()]
        .map(|at| clock(at.unwrap_or_default(), &backup.zone));
    let (subject, most) = match runs(all) {
        1 => (format!("the run of {first} is"), ""),
        runs if first == last => (format!("{runs} runs of {first} are"), "up to "),
        runs => (format!("{runs} runs from {first} to {last} are"), "up to "),
    };
    let fate = match kind {
        Kind::Missed => "missed",
        Kind::Lost => "lost",
        Kind::Blocked | Kind::Queued => "still waiting at the end",
        Kind::Overdue => "later than the job expects",
        Kind::Twice => "started a second time",
        Kind::Skipped => "skipped",
        Kind::Replaced => "cancelled by the next run",
        Kind::Partial => "started on fewer nodes",
        Kind::Late => &format!("{most}{} late", length(delay(all))),
        Kind::Overlap => "started beside an earlier run",
        Kind::Shifted => "affected by the clock change",
    };
    format!("{subject} {fate}")
}

/// The incidents of one job with the same kind and cause.
struct Case<'a> {
    backup: &'a Backup,
    record: &'a Record,
    job: &'a Job,
    kind: Kind,
    cause: &'a Cause,
    all: &'a [&'a Incident],
}

impl Case<'_> {
    fn why(&self) -> String {
        let down = |hosts: &[usize]| {
            let verb = if hosts.len() == 1 { "is" } else { "are" };
            format!("{} {verb} unavailable", self.backup.names(hosts))
        };
        let why = match self.cause {
            Cause::NoMatch => &format!("no node has {}", self.tags()),
            Cause::AllNodes => &down(&self.job.hosts),
            Cause::Node(host) => &down(&[*host]),
            Cause::RetryWithoutNode(host) => &(down(&[*host]) + ", and the retry finds no node"),
            Cause::NoLeader => "the cluster has no leader",
            Cause::Limit(label) => &format!("the limit of {label} is reached"),
            Cause::Slots(hosts) => &format!("no slots are free on {}", self.backup.names(hosts)),
            Cause::TooLarge(hosts) => {
                let (slots, names) = (self.job.spec.slots(), self.backup.names(hosts));
                &format!("it takes {slots} slots, more than max-runs of {names}")
            }
            Cause::EarlierRun if matches!(self.kind, Kind::Overlap | Kind::Replaced) => "",
            Cause::EarlierRun => "an earlier run has not ended",
            Cause::Parent => "a parent job does not succeed",
            Cause::Duration => &format!("a run takes {}", length(self.job.duration)),
            Cause::Steps => "",
            Cause::SkippedHour => {
                "the local time does not exist: the job runs when the clocks change"
            }
            Cause::RepeatedHour => "the local time occurs twice: the job runs the first time",
            Cause::Unknown if self.all[0].reason.is_empty() => "",
            Cause::Unknown => return format!(" ({})", self.all[0].reason),
        };
        if why.is_empty() { String::new() } else { format!(", because {why}") }
    }

    /// Names all jobs after a run that does not start, unless that is itself due to a parent.
    fn children(&self) -> String {
        let is_cause = matches!(self.kind, Kind::Missed | Kind::Blocked | Kind::Skipped)
            && *self.cause != Cause::Parent;
        let (mut all, mut open) = (BTreeSet::new(), vec![&self.job.spec.name]);
        while let Some(job) = open.pop().filter(|_| is_cause) {
            open.extend(self.record.state.children_of(job).filter(|it| all.insert((*it).clone())));
        }
        if all.is_empty() { String::new() } else { format!(". That also affects {}", names(&all)) }
    }

    /// Says when and how the run of a workflow ends, if all incidents belong to the same one.
    fn end(&self) -> String {
        let run = self.all[0]
            .run
            .as_ref()
            .filter(|_| self.all.iter().all(|it| it.run == self.all[0].run));
        let Some((run, end)) = run.and_then(|run| Some((run, run.finished_at?))) else {
            return String::new();
        };
        let how = if run.outcome == Outcome::Succeeded { "ends" } else { "fails" };
        format!(". The run {how} at {}", clock(end, &self.backup.zone))
    }

    fn tags(&self) -> String {
        let tag = |(key, value): (&str, &str)| {
            format!("{key}={}", value.split(':').next().unwrap_or_default())
        };
        match self.job.spec.tags.is_empty() {
            true => "any tags".to_owned(),
            false => self.job.spec.tags.iter().map(tag).collect::<Vec<_>>().join(", "),
        }
    }

    /// Returns the advice to add a node. Without a count in its tags, the job would run on both.
    fn another_node(&self) -> String {
        let tags = &self.job.spec.tags;
        let has_count = tags.iter().any(|(_, value)| value.contains(':'));
        let uncounted = tags.iter().next().filter(|_| !has_count);
        let count = self.job.hosts.len();
        let change =
            uncounted.map(|(key, value)| format!(" and tag the job {key}={value}:{count}"));
        format!("Add another node with {}{}", self.tags(), change.unwrap_or_default())
    }

    fn remedy(&self) -> String {
        let spec = &self.job.spec;
        let text = match (self.kind, self.cause) {
            (Kind::Lost, _) if spec.rules().retry.never_lost => {
                "Check the result manually after such a failure: retry_lost is false."
            }
            (Kind::Lost, _) if spec.retries == 0 => {
                "Set retries: 1 if a second start does no harm."
            }
            (Kind::Lost, Cause::RetryWithoutNode(_)) => {
                &format!("{}, or raise misfire_grace.", self.another_node())
            }
            (Kind::Twice, _) => "Set retry_lost: false if a second start does harm.",
            (Kind::Partial, _) => "A node does not catch up on runs that other nodes have had.",
            (Kind::Overlap, _) if spec.concurrency == Concurrency::Allow => {
                "Set concurrency: forbid or queue if runs must not overlap."
            }
            (Kind::Overlap, _) => "A lost process can still run: take a lock in the job itself.",
            (_, Cause::NoMatch) => "Correct the tags, or add such a node.",
            (_, Cause::AllNodes) => &format!("{}{}.", self.another_node(), self.grace()),
            (_, Cause::NoLeader) => {
                let servers = self.backup.servers();
                let (quorum, grace) = (servers / 2 + 1, self.grace());
                &format!(
                    "Add or move servers so that a majority (now {quorum} of {servers}) \
                     stays up{grace}."
                )
            }
            (_, Cause::Limit(_)) => "Raise the limit, or spread the schedules.",
            (_, Cause::Slots(_)) => {
                "Raise max-runs or the job's priority, or spread the schedules."
            }
            (_, Cause::TooLarge(_)) => "Lower the job's slots, or raise max-runs.",
            (_, Cause::EarlierRun) => "Leave more time between the runs, or change concurrency.",
            (_, Cause::Parent) => "Remove the cause at the earlier job, or give that job retries.",
            (_, Cause::Duration) => "Make the job faster, or raise expect_end_by and max_runtime.",
            (_, Cause::Steps) => "Make the steps faster, or raise expect_end_by and max_runtime.",
            (_, Cause::SkippedHour | Cause::RepeatedHour) => {
                "If that matters, choose another hour, or set timezone: UTC."
            }
            (_, Cause::Node(_) | Cause::RetryWithoutNode(_) | Cause::Unknown) => "",
        };
        text.to_owned()
    }

    /// Returns the options with which missed runs would outlast the outage.
    fn grace(&self) -> String {
        if self.kind != Kind::Missed {
            return String::new();
        }
        if self.all.iter().any(|it| ReasonKind::of(&it.reason) == Some(ReasonKind::Superseded)) {
            return ", or set misfire: all without misfire_max".to_owned();
        }
        let options = match self.job.spec.rules().node_wait {
            Some(_) => "node_wait and misfire_grace",
            None => "misfire_grace",
        };
        let end =
            |periods: &Periods, due: Wall| periods.during(due, due).next().map_or(due, |it| it.end);
        let mut longest = Duration::ZERO;
        for incident in self.all {
            let nodes =
                self.job.hosts.iter().map(|&host| end(&self.record.outages[host], incident.due));
            let back = end(&self.record.leaderless, nodes.min().unwrap_or(NEVER));
            if back == NEVER || back == incident.due {
                return format!(", or set {options} to more than the longest outage");
            }
            longest = longest.max(back.saturating_since(incident.due));
        }
        // With a minute for the node to start, and rounded up.
        let secs = longest.as_secs() + 60;
        let secs = secs.next_multiple_of(if secs > 3_600 { 3_600 } else { 300 });
        format!(", or set {options} to {}", length(Duration::from_secs(secs)))
    }
}
