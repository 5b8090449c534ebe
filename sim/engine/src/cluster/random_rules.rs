//! Clients that use rules for runs: workflows, queues, limits, pauses, calendars, cancelled runs.
//! The option `rules` of a plan says how many of the jobs have them.
//!
//! A pause would stop all other clients. So pauses end by themselves: those of the cluster after
//! about two seconds, others after less than half a minute.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use cronclave_core::id::{ExecutionId, JobName};
use cronclave_core::jobs::calendars::Calendar;
use cronclave_core::jobs::job::{Concurrency, JobSpec};
use cronclave_core::jobs::options::{CatchUp, Expect, Misfire, Retry, RetryOn, Rules, RunOn};
use cronclave_core::jobs::pause_scope::{PauseEnd, Scope};
use cronclave_core::jobs::run_status::JobStatus;
use cronclave_core::node::request::{Request, Write};
use cronclave_core::state::State;
use cronclave_core::state::command::{ClusterRule, Counts};
use cronclave_core::state::level::Level;
use cronclave_core::time::Mono;

use super::clients::Requester;
use super::{Event, Sim};
use crate::check::observations::OpId;

/// Of a hundred writes that may be about rules, this many are, and create no job.
const RULINGS_PER_HUNDRED: u32 = 35;

/// The status that a job may have had in another cluster.
const STATUSES: [JobStatus; 4] =
    [JobStatus::Untriggered, JobStatus::Success, JobStatus::Failed, JobStatus::PartiallyFailed];

/// Of a hundred jobs that may have rules, this many do.
const RULED_PER_HUNDRED: u32 = 80;

/// How often pauses are checked.
const WATCH_EVERY: Duration = Duration::from_millis(500);

/// Duration of a pause of the whole cluster, and the least time between two of them.
const CLUSTER_PAUSE: Duration = Duration::from_millis(1_500);
const CLUSTER_WORKS: Duration = Duration::from_secs(12);

/// The shortest pause of a job or a label, and the seconds by which pauses differ.
const PAUSE_MIN: Duration = Duration::from_secs(3);
const PAUSES_DIFFER: u64 = 20;

/// The label for limits and pauses, and its values.
const LABEL: &str = "db";
const VALUES: [&str; 2] = ["main", "spare"];

/// Days of calendars. The simulation begins on a Monday.
const DAYS: [&str; 5] = ["SUN", "12-25", "2026-11-24", "TUE", "MON"];

/// What is remembered to end pauses in time.
#[derive(Debug, Default)]
pub(super) struct Pauses {
    /// When each pause was first seen.
    seen: BTreeMap<Scope, Mono>,
    /// When a pause of the cluster was last requested or seen.
    cluster: Option<Mono>,
}

impl Pauses {
    /// Returns whether the whole cluster was paused at that time or later.
    pub(super) fn cluster_since(&self, at: Mono) -> bool {
        self.cluster.is_some_and(|paused| paused + CLUSTER_PAUSE + WATCH_EVERY * 2 >= at)
    }
}

impl Sim {
    pub(super) fn begin_rules(&mut self) {
        if self.options.rules > 0 || self.options.steps > 0 {
            self.after(WATCH_EVERY, Event::Pauses);
        }
    }

    /// Ends pauses that have lasted long enough. A request may be lost, and is repeated.
    pub(super) fn on_pauses(&mut self) {
        self.after(WATCH_EVERY, Event::Pauses);
        let Some(state) = self.newest_state() else { return };
        let open: BTreeMap<Scope, u64> = state
            .pauses()
            .open()
            .map(|pause| (pause.scope.clone(), pause.from.as_secs().unsigned_abs()))
            .collect();
        let now = self.now;
        self.pauses.seen.retain(|scope, _| open.contains_key(scope));
        if open.contains_key(&Scope::Cluster) {
            self.pauses.cluster = Some(now);
        }
        for (scope, from) in open {
            let since = *self.pauses.seen.entry(scope.clone()).or_insert(now);
            let lasts = match scope {
                Scope::Cluster => CLUSTER_PAUSE,
                Scope::Label(_) | Scope::Job(_) => {
                    PAUSE_MIN + Duration::from_secs(from % PAUSES_DIFFER)
                }
            };
            // The leader ends a pause with an end, unless the clock was set back far before it.
            let end = state.pauses().get(&scope).and_then(|pause| pause.until);
            let is_near = end.is_some_and(|end| end <= state.last_stamp() + lasts);
            if now >= since + lasts && !is_near {
                let via = self.some_server();
                let write = Write::Rule(ClusterRule::Resume { scope });
                self.ask(Requester::Nobody, via, |_, _| Request::Write(write));
            }
        }
    }

    /// Returns the state of the server that has applied the most entries.
    pub(super) fn newest_state(&self) -> Option<State> {
        let nodes = self.machines.iter().filter_map(|machine| machine.host.as_deref());
        let states = nodes.filter(|host| host.is_at_rest()).filter_map(|host| host.view().state());
        states.max_by_key(State::applied)
    }

    /// Returns whether jobs of this plan have rules, which an older cluster rejects.
    fn has_rules(&mut self, percent: u32) -> bool {
        let is_one = self.draws.load.chance(self.options.rules * percent * 100);
        is_one && self.newest_state().is_some_and(|state| state.level() >= Level::RULES)
    }

    /// Returns a write about rules, from time to time.
    pub(super) fn some_ruling(&mut self) -> Option<Write> {
        if !self.has_rules(RULINGS_PER_HUNDRED) {
            return None;
        }
        let name = self.some_name();
        match self.draws.load.number(0..=19) {
            0..=4 => self.some_open().map(|execution| Write::Cancel {
                execution,
                reason: "it is not needed".to_owned(),
            }),
            5 | 6 => Some(self.some_pause(Scope::Job(name))),
            7 => {
                let label = self.some_label();
                Some(self.some_pause(Scope::Label(label)))
            }
            8 | 9 => self.pause_cluster(),
            10..=14 => {
                let (label, max) = (self.some_label(), self.draws.load.number(0..=4));
                let max = u32::try_from(max).ok().filter(|max| *max > 0);
                Some(Write::Rule(ClusterRule::Limit { label, max }))
            }
            15 => {
                let index = self.draws.load.index(DAYS.len());
                let days = DAYS[index].parse().expect("the days are valid");
                let days = Some(Arc::new(Calendar { days: vec![days] }));
                let name = format!("rest-{}", self.draws.load.index(3));
                Some(Write::Rule(ClusterRule::Calendar { name, days }))
            }
            16 => {
                let misfire = self.some_misfire();
                Some(Write::Rule(ClusterRule::Misfire(misfire)))
            }
            17 => Some(Write::ForceJob(name)),
            18 => Some(Write::DeleteTree(name)),
            _ if self.draws.load.chance(500_000) => Some(Write::ForgetRuns(name)),
            _ => {
                let status = STATUSES[self.draws.load.index(STATUSES.len())];
                let counts = Counts { successes: 9, errors: 2, status, ..Counts::default() };
                Some(Write::Count(name, counts))
            }
        }
    }

    /// Pauses the cluster. Jobs can still be changed, because the pause would stop all clients
    /// otherwise.
    fn pause_cluster(&mut self) -> Option<Write> {
        if self.pauses.cluster.is_some_and(|at| at + CLUSTER_WORKS > self.now) {
            return None;
        }
        self.pauses.cluster = Some(self.now);
        Some(self.some_pause(Scope::Cluster))
    }

    /// Returns a pause, with an end as often as the plan says.
    fn some_pause(&mut self, scope: Scope) -> Write {
        let (reason, allows_edits) = ("for maintenance".to_owned(), true);
        let share = u64::from(self.options.timed_pauses);
        let has_end = share > 0 && self.draws.load.number(1..=100) <= share;
        let state = self.newest_state().filter(|it| has_end && it.level() >= Level::TIMED_PAUSES);
        let Some(state) = state else {
            return Write::Rule(ClusterRule::Pause { scope, reason, allows_edits });
        };
        let lasts = match scope {
            Scope::Cluster => CLUSTER_PAUSE,
            Scope::Label(_) | Scope::Job(_) => {
                Duration::from_secs(self.draws.load.number(0..=PAUSES_DIFFER))
            }
        };
        let end = match self.draws.load.chance(500_000) {
            true => PauseEnd::After(lasts),
            false => PauseEnd::At(state.last_stamp() + lasts),
        };
        Write::Rule(ClusterRule::PauseUntil { scope, reason, allows_edits, end })
    }

    fn some_label(&mut self) -> String {
        match self.draws.load.index(VALUES.len() + 1) {
            0 => LABEL.to_owned(),
            value => format!("{LABEL}={}", VALUES[value - 1]),
        }
    }

    /// Returns an execution that may still be open.
    fn some_open(&mut self) -> Option<ExecutionId> {
        let open: Vec<ExecutionId> = self.newest_state()?.open().map(|row| row.id).collect();
        (!open.is_empty()).then(|| open[self.draws.load.index(open.len())])
    }

    /// Gives a job rules, from time to time.
    pub(super) fn bind(&mut self, spec: &mut JobSpec, op: OpId) {
        if !self.has_rules(RULED_PER_HUNDRED) {
            return;
        }
        let parents = self.some_parents(&spec.name);
        let calendars = self.some_calendars();
        let misfire = self.some_misfire();
        let draws = &mut self.draws.load;
        let secs = |secs: u64| Some(Duration::from_secs(secs));
        spec.concurrency = match draws.number(0..=9) {
            0..=2 => Concurrency::Queue,
            3 | 4 => Concurrency::Replace,
            5 => Concurrency::Forbid,
            _ => Concurrency::Allow,
        };
        if draws.chance(600_000) {
            let value = VALUES[draws.index(VALUES.len())];
            spec.metadata.insert(LABEL.to_owned(), value.to_owned());
        }
        spec.retries = u32::try_from(draws.number(0..=2)).expect("there are few retries");
        let retry = Retry {
            backoff: secs(draws.number(0..=2)).filter(|backoff| !backoff.is_zero()),
            max_interval: None,
            has_jitter: draws.chance(300_000),
            on: RetryOn::ALL[draws.index(RetryOn::ALL.len())],
            ..Retry::default()
        };
        let expect = Expect {
            start_within: secs(draws.number(1..=3)).filter(|_| draws.chance(200_000)),
            end_within: secs(draws.number(1..=9)).filter(|_| draws.chance(200_000)),
            max_runtime: secs(draws.number(1..=9)).filter(|_| draws.chance(200_000)),
        };
        let run_on = RunOn::ALL[draws.index(RunOn::ALL.len())];
        // The number of the write decides, so that clients of older plans stay the same.
        let knows_lost = self.newest_state().is_some_and(|state| state.level() >= Level::LOST);
        let retry = Retry { never_lost: knows_lost && op.0.is_multiple_of(4), ..retry };
        let node_wait = secs(2 + op.0 % 30).filter(|_| knows_lost && op.0 % 3 == 1);
        let rules = Rules {
            parents,
            run_on,
            retry,
            misfire,
            calendars,
            expect,
            node_wait,
            ..Rules::default()
        };
        spec.set_rules(rules);
    }

    /// Chooses parents among the jobs with lower numbers, so that there are no cycles.
    fn some_parents(&mut self, name: &JobName) -> Vec<JobName> {
        let number = |name: &JobName| name.as_str().strip_prefix("job-")?.parse::<usize>().ok();
        let Some(own) = number(name).filter(|_| self.draws.load.chance(600_000)) else {
            return Vec::new();
        };
        let Some(state) = self.newest_state() else { return Vec::new() };
        let jobs = state.jobs().map(|job| &job.spec.name);
        let lower: Vec<&JobName> =
            jobs.filter(|job| number(job).is_some_and(|of| of < own)).collect();
        if lower.is_empty() {
            return Vec::new();
        }
        let count = if self.draws.load.chance(300_000) { 2 } else { 1 };
        let chosen = (0..count).map(|_| lower[self.draws.load.index(lower.len())].clone());
        chosen.collect::<BTreeSet<JobName>>().into_iter().collect()
    }

    fn some_calendars(&mut self) -> Vec<String> {
        if !self.draws.load.chance(200_000) {
            return Vec::new();
        }
        let state = self.newest_state();
        let first = state.as_ref().and_then(|state| state.calendars().next());
        first.map(|(name, _)| name.clone()).into_iter().collect()
    }

    fn some_misfire(&mut self) -> Misfire {
        let draws = &mut self.draws.load;
        let policy = CatchUp::ALL[draws.index(CatchUp::ALL.len())];
        let grace = Duration::from_secs(draws.number(8..=60));
        let max = u32::try_from(draws.number(1..=4)).expect("the limit is small");
        Misfire {
            policy: Some(policy).filter(|_| draws.chance(400_000)),
            grace: Some(grace).filter(|_| draws.chance(200_000)),
            max: Some(max).filter(|_| draws.chance(200_000)),
        }
    }
}
