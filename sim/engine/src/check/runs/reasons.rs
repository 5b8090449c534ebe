//! The checker `reasons`: whether scheduled times run, are skipped or are missed for a valid
//! reason.
//!
//! A late run starts as long as it is within its grace period. It is missed after that, if no node
//! has matched for as long as its job waits for one, or if the misfire policy prefers later ones.
//! It is skipped only by the concurrency policy or a pause. The same rules decide when a waiting
//! run is given up. The history states the reason as text, so this text is compared with the times
//! and rules in the log, and with the nodes that were available.

use std::collections::BTreeMap;
use std::time::Duration;

use cronclave_core::id::JobName;
use cronclave_core::jobs::execution::Trigger;
use cronclave_core::jobs::job::Concurrency;
use cronclave_core::jobs::options::CatchUp;
use cronclave_core::planted::stress::{Limit, limit};
use cronclave_core::state::claim::Plan;
use cronclave_core::time::Wall;

use super::decision_context::DecisionContext;
use super::targets::{Wants, has_other_part, other_parts, placed_as};
use crate::check::exemptions::Exemption;
use crate::check::model::steps::{Decision, GivenUp};
use crate::check::violations::{Count, Judge, Verdict};

/// In a cluster of the first level, a run waits this long for a matching node, and again under each
/// new leader. On later levels it waits as long as it may be late, or as its job says.
const TARGET_WAIT: Duration = Duration::from_secs(30);

/// A retry gives way to the next run of its job at most this long before or after that is due.
const NEXT_RUN_NEAR: Duration = Duration::from_secs(3);

/// The most ranges of late times that a job can have.
const RANGES_MAX: usize = 64;

#[derive(Debug)]
pub(crate) struct Reasons {
    count: Count,
    /// Time stamp of the last decision about a scheduled time of each job.
    decided: BTreeMap<JobName, Wall>,
}

/// The reason why a scheduled time did not run, recognised by its text.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Cause {
    TooLate,
    NoNode,
    TooManyWait,
    Changed,
    /// The concurrency policy allows one run at a time, and a later one was due.
    Forbidden,
    Replaced,
    Paused,
    /// The misfire policy runs only the latest one, or none.
    Misfire,
    /// `misfire_max` is reached.
    TooManyLate,
    Unknown,
}

impl Cause {
    fn of(reason: &str) -> Self {
        let causes = [
            ("misfire grace", Self::TooLate),
            ("no node", Self::NoNode),
            ("is drained", Self::NoNode),
            ("max-runs", Self::NoNode),
            ("has an older version", Self::NoNode),
            ("cannot enforce a lease", Self::NoNode),
            ("too many late runs", Self::TooManyWait),
            ("was changed before", Self::Changed),
            ("concurrency forbid", Self::Forbidden),
            ("concurrency replace", Self::Replaced),
            ("paused at", Self::Paused),
            ("misfire latest", Self::Misfire),
            ("misfire none", Self::Misfire),
            ("misfire_max", Self::TooManyLate),
        ];
        let found = causes.into_iter().find(|(words, _)| reason.contains(words));
        found.map_or(Self::Unknown, |(_, cause)| cause)
    }
}

impl Reasons {
    pub(crate) fn new() -> Self {
        Self { count: Count::new("reasons"), decided: BTreeMap::new() }
    }

    pub(crate) fn on_decision(
        &mut self,
        judge: &mut Judge,
        context: &DecisionContext<'_>,
        decision: &Decision,
    ) {
        if decision.claim.trigger != Trigger::Schedule {
            return;
        }
        self.decided.insert(decision.spec.name.clone(), decision.stamp);
        let wrong = wrong_in(context, decision).filter(|_| {
            decision.lateness_before.iter().all(|&lateness| {
                let decision = Decision { lateness, ..decision.clone() };
                wrong_in(context, &decision).is_some()
            })
        });
        self.count.check(judge, wrong.is_none(), || {
            let (name, span, plan) = (&decision.spec.name, decision.span, &decision.claim.plan);
            let (late, why) = (decision.late_by(), wrong.unwrap_or_default());
            format!(
                "{name} was scheduled for {span:?}, {late:?} ago, and the decision was \
                     {plan:?}: {why}"
            )
        });
    }

    /// A waiting run is given up, because it has no node.
    pub(crate) fn on_given_up(
        &mut self,
        judge: &mut Judge,
        context: &DecisionContext<'_>,
        given: &GivenUp,
    ) {
        // The claim for the next run may have come into the log first.
        let was_due =
            self.decided.get(&given.row.job).is_some_and(|at| *at + NEXT_RUN_NEAR >= given.stamp);
        let is_due = was_due || given.next.is_some_and(|next| next <= given.stamp + NEXT_RUN_NEAR);
        let wrong = wrong_in_giving_up(context, given, is_due);
        self.count.check(judge, wrong.is_none(), || {
            let GivenUp { row, reason, stamp, .. } = given;
            let why = wrong.unwrap_or_default();
            format!("{row:?} is given up at {stamp} ({reason}): {why}")
        });
    }

    pub(crate) fn verdict(&self, judge: &Judge) -> Verdict {
        self.count.verdict(judge)
    }
}

/// `is_due` says that the next run of the job is due about now.
fn wrong_in_giving_up(
    context: &DecisionContext<'_>,
    given: &GivenUp,
    is_due: bool,
) -> Option<&'static str> {
    let GivenUp { row, spec, reason, stamp, .. } = given;
    let waited = stamp.saturating_since(row.not_before);
    let is_early =
        |wait: Duration| waited < truly(wait) && !Exemption::ClockSetBack.allows(given.is_unclear);
    let is_past_grace = reason.contains("misfire grace");
    // Only the grace period also ends a wait for a limit, a pause or an earlier run.
    if (!is_past_grace || reason.contains("no node")) && has_node(context, given) {
        return Some("a node matches");
    }
    if is_past_grace {
        return (*stamp < given.deadline).then_some("it is still within its grace period");
    }
    if reason.contains("node_wait") {
        let Some(wait) = placed_as(spec, row.attempt).rules().node_wait else {
            return Some("its job has no node_wait");
        };
        return is_early(wait).then_some("it has not waited that long");
    }
    // A retry gives way to the next runs of its job if these have other nodes, and to runs that
    // wait for the same limit.
    let is_bound = row.wants.is_some() || !other_parts(context.model, row).is_empty();
    let holds_up_own = is_bound && spec.concurrency != Concurrency::Allow;
    let gives_way = row.attempt > 1 && (holds_up_own || given.is_limited);
    if !reason.contains("gave way") || !gives_way {
        return Some("this is no valid reason to give it up");
    }
    let is_urgent = holds_up_own && is_due;
    (!is_urgent && is_early(TARGET_WAIT)).then_some("it gives way before it has to")
}

/// Returns whether the leader knew a node for a waiting execution. The node of a lost attempt only
/// counts against `node_wait`, because it gets time to report what it still runs.
fn has_node(context: &DecisionContext<'_>, given: &GivenUp) -> bool {
    let spec = placed_as(&given.spec, given.row.attempt);
    let Some(wants) = Wants::of(&spec).filter(|_| context.is_clear()) else { return false };
    let may_move = given.row.wants.is_none() || wants.most.is_some();
    wants.surely_met(context).into_iter().any(|id| match Some(id) == given.lost_on {
        true => given.reason.contains("node_wait"),
        false => may_move && !has_other_part((context.model, context.availability), &given.row, id),
    })
}

/// Returns the least part of a wait that must have passed by the true time. The leader's clock may
/// run fast meanwhile.
fn truly(wait: Duration) -> Duration {
    wait * 2 / 3
}

fn wrong_in(context: &DecisionContext<'_>, decision: &Decision) -> Option<&'static str> {
    let (rule, how) = (&decision.lateness, decision.spec.concurrency);
    let is_too_late = decision.late_by() > rule.grace;
    let too_many = decision.is_late && rule.max.is_some_and(|max| decision.waited > max);
    let is_alone = matches!(how, Concurrency::Forbid | Concurrency::Replace)
        && !decision.spec.rules().depends_on_past;
    let gives_way = decision.is_followed && (rule.policy != CatchUp::All || is_alone);
    match &decision.claim.plan {
        Plan::Force(_) | Plan::With { .. } | Plan::Asked(_) => None,
        Plan::Run(_) if is_too_late => Some("its grace period is over"),
        Plan::Run(_) if gives_way => Some("a later one runs instead"),
        Plan::Run(_) => too_many.then_some("misfire_max is exceeded"),
        Plan::Wait { reason, .. } if reason.is_empty() => None,
        Plan::Wait { reason, .. } if reason.starts_with("depends_on_past") => {
            (!decision.spec.rules().depends_on_past).then_some("it does not depend on its past")
        }
        Plan::Wait { reason, .. } => match Cause::of(reason) {
            Cause::NoNode => is_met(context, decision).then_some("a node matches"),
            Cause::TooLate
            | Cause::TooManyWait
            | Cause::Changed
            | Cause::Forbidden
            | Cause::Replaced
            | Cause::Paused
            | Cause::Misfire
            | Cause::TooManyLate
            | Cause::Unknown => Some("this is no valid reason to wait"),
        },
        Plan::Skip(reason) | Plan::SkipAll { reason, .. } => match Cause::of(reason) {
            Cause::Forbidden if how == Concurrency::Forbid => None,
            Cause::Replaced if how == Concurrency::Replace => None,
            Cause::Forbidden | Cause::Replaced => Some("its job allows parallel runs"),
            Cause::Paused => (!decision.was_in_pause && !decision.was_nearly_in_pause)
                .then_some("its job was not paused at that time"),
            Cause::TooLate
            | Cause::NoNode
            | Cause::TooManyWait
            | Cause::Changed
            | Cause::Misfire
            | Cause::TooManyLate
            | Cause::Unknown => Some("this is no valid reason to skip it"),
        },
        Plan::Miss(reason) | Plan::MissAll { reason, .. } => match Cause::of(reason) {
            Cause::TooLate => (!is_too_late).then_some("it is still within its grace period"),
            Cause::NoNode if is_met(context, decision) => Some("a node matches"),
            Cause::NoNode => (!has_waited(context, decision))
                .then_some("it has not waited long enough for a node"),
            Cause::TooManyWait => (decision.ranges_late < limit(Limit::LateRanges, RANGES_MAX))
                .then_some("it could still wait"),
            Cause::Changed => decision.knows_late.then_some("the change of the job records it"),
            Cause::Misfire => (!gives_way).then_some("no later one runs instead"),
            Cause::TooManyLate if !too_many => Some("misfire_max is not exceeded"),
            Cause::TooManyLate => (Some(decision.waited.saturating_sub(decision.span.count))
                < rule.max)
                .then_some("fewer late times remain than misfire_max allows"),
            Cause::Forbidden | Cause::Replaced | Cause::Paused | Cause::Unknown => {
                Some("this is no valid reason to miss it")
            }
        },
    }
}

/// Returns whether a matching node was available and known to the leader.
fn is_met(context: &DecisionContext<'_>, decision: &Decision) -> bool {
    let spec = placed_as(&decision.spec, 1);
    let wants = Wants::of(&spec);
    context.is_clear() && wants.is_some_and(|wants| !wants.surely_met(context).is_empty())
}

/// Returns whether a scheduled time has waited for a node as long as it must.
fn has_waited(context: &DecisionContext<'_>, decision: &Decision) -> bool {
    let own = placed_as(&decision.spec, 1).rules().node_wait;
    let Some(wait) = own.or((!decision.knows_late).then_some(TARGET_WAIT)) else { return false };
    let led = context.availability.leader_of(context.term);
    let has_led = led.is_none_or(|(_, since)| since + truly(wait) <= context.at);
    decision.late_by() >= wait && has_led
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use cronclave_core::id::{NodeId, NodeName, Revision, Term};
    use cronclave_core::jobs::job::JobSpec;
    use cronclave_core::jobs::late_times::Span;
    use cronclave_core::jobs::options::Rules;
    use cronclave_core::state::claim::Claim;
    use cronclave_core::time::Mono;

    use super::*;
    use crate::check::model::cluster_rules::Lateness;
    use crate::check::nodes::availability::Availability;
    use crate::check::observations::NodeProfile;
    use crate::check::test_cluster::{spec, wall};

    /// Creates a decision for a job without rules, at second 0.
    fn decision_of(span: Span) -> Decision {
        let (job, due) = (spec("a", "@every 1s"), span.first);
        let (revision, trigger, plan) = (Revision(1), Trigger::Schedule, Plan::Run(Vec::new()));
        Decision {
            claim: Claim { job: job.name.clone(), revision, trigger, due, next: None, plan },
            spec: Arc::new(job),
            span,
            stamp: wall(0),
            ranges_late: 1,
            waited: 3,
            is_late: false,
            is_followed: false,
            was_in_pause: false,
            was_nearly_in_pause: false,
            lateness: Lateness::default(),
            lateness_before: Vec::new(),
            knows_late: true,
        }
    }

    #[test]
    fn late_instants_follow_the_rule_of_their_job() {
        let span = Span { first: wall(-4), last: wall(-4), count: 1 };
        let late = Decision { is_late: true, is_followed: true, ..decision_of(span) };
        let wrong = |decision: &Decision, plan: Plan| {
            let claim = Claim { plan, ..decision.claim.clone() };
            let decision = Decision { claim, ..decision.clone() };
            let context = DecisionContext {
                model: &Default::default(),
                at: Mono::ZERO,
                term: Term(1),
                availability: &Availability::default(),
            };
            wrong_in(&context, &decision).is_some()
        };
        let run = || Plan::Run(Vec::new());
        let with = |policy, grace, max| {
            let lateness = Lateness { policy, grace: Duration::from_secs(grace), max };
            Decision { lateness, ..late.clone() }
        };
        assert!(!wrong(&late, run()) && wrong(&late, miss("misfire latest: it was due again")));
        let latest = with(CatchUp::Latest, 3_600, None);
        assert!(wrong(&latest, run()), "only the latest one runs");
        assert!(!wrong(&latest, miss("misfire latest: it was due again")));
        assert!(wrong(&with(CatchUp::All, 3, None), run()), "its own grace is over");
        assert!(wrong(&with(CatchUp::All, 9, Some(2)), run()), "three wait, and two may run");
        assert!(!wrong(&with(CatchUp::All, 9, Some(2)), miss("misfire_max 2: only the newest")));
        assert!(wrong(&with(CatchUp::All, 9, Some(3)), miss("misfire_max 3: only the newest")));
        let two = Decision { span: Span { count: 2, ..span }, ..with(CatchUp::All, 9, Some(2)) };
        assert!(wrong(&two, miss("misfire_max 2: only the newest")), "one of three is left");
        let skip = || Plan::Skip("the job was paused at 2026".to_owned());
        assert!(wrong(&late, skip()));
        assert!(!wrong(&Decision { was_in_pause: true, ..late.clone() }, skip()));
    }

    /// Returns what is wrong with a plan for a time that was due `late` seconds ago.
    fn wrong(job: &JobSpec, late: i64, plan: Plan) -> Option<&'static str> {
        let at = |secs: u64| Mono::from_micros(secs * 1_000_000);
        let mut availability = Availability::default();
        let name = NodeName::new("n1").unwrap();
        let profile = NodeProfile { name, is_server: true, tags: BTreeMap::new() };
        availability.on_boot(at(1), 0, NodeId(1), &profile);
        availability.on_leader(at(1), NodeId(1), Term(1));
        availability.on_leader(at(90), NodeId(1), Term(2));
        let due = wall(-late);
        let (job, revision, trigger) = (Arc::new(job.clone()), Revision(1), Trigger::Schedule);
        let claim = Claim { job: job.name.clone(), revision, trigger, due, next: None, plan };
        let span = Span { first: due, last: due, count: 1 };
        let decision = Decision { claim, spec: job, ..decision_of(span) };
        let term = if late == 31 { Term(2) } else { Term(1) };
        wrong_in(
            &DecisionContext {
                at: at(100),
                term,
                model: &Default::default(),
                availability: &availability,
            },
            &decision,
        )
    }

    fn miss(reason: &str) -> Plan {
        Plan::Miss(reason.to_owned())
    }

    #[test]
    fn what_is_within_its_grace_runs_and_the_rest_is_missed() {
        let job = spec("a", "@every 1s");
        assert_eq!(wrong(&job, 3_600, Plan::Run(Vec::new())), None);
        assert!(wrong(&job, 3_601, Plan::Run(Vec::new())).is_some());
        let text = "9 s late, more than the misfire grace of 3600 s";
        assert_eq!(wrong(&job, 3_601, miss(text)), None);
        assert!(wrong(&job, 3_600, miss(text)).is_some());
        assert!(wrong(&job, 9_999, miss("for a reason")).is_some());
        assert!(wrong(&job, 60, miss("the job was changed before it could run")).is_some());
        assert!(
            wrong(&job, 60, miss("too many late runs: 64 earlier ranges are waiting")).is_some()
        );
    }

    #[test]
    fn only_what_no_node_matches_waits_for_one_and_is_missed_then() {
        let text = "no node that answers matches the tags rack=r9";
        let anywhere = spec("a", "@every 1s");
        let tags = BTreeMap::from([("rack".to_owned(), "r9".to_owned())]).into();
        let patient = JobSpec { tags, ..anywhere.clone() };
        assert!(wrong(&patient, 60, miss(text)).is_some(), "it may be late by an hour");
        let mut nowhere = patient;
        let node_wait = Some(Duration::from_secs(30));
        nowhere.set_rules(Rules { node_wait, ..Rules::default() });
        assert_eq!(wrong(&nowhere, 30, miss(text)), None);
        assert!(wrong(&nowhere, 29, miss(text)).is_some(), "it has not waited long enough");
        assert!(wrong(&nowhere, 31, miss(text)).is_some(), "nor under this leader");
        assert!(wrong(&anywhere, 60, miss(text)).is_some(), "a node is there");
        let wait = |reason: &str| Plan::Wait { last: wall(0), count: 1, reason: reason.to_owned() };
        assert_eq!(wrong(&nowhere, 0, wait(text)), None);
        assert_eq!(wrong(&anywhere, 0, wait("")), None);
        assert!(wrong(&anywhere, 0, wait(text)).is_some());
        assert!(wrong(&nowhere, 0, wait("some day")).is_some());
    }

    #[test]
    fn only_a_job_that_forbids_it_is_skipped() {
        let job = spec("a", "@every 1s");
        let forbids = JobSpec { concurrency: Concurrency::Forbid, ..job.clone() };
        let skip = |reason: &str| Plan::Skip(reason.to_owned());
        assert_eq!(wrong(&forbids, 9, skip("concurrency forbid: it was due again")), None);
        assert!(wrong(&job, 9, skip("concurrency forbid: it was due again")).is_some());
        assert!(wrong(&forbids, 9, skip("no node")).is_some());
    }
}
