//! Pauses. A long one would leave nothing to check, so an operator ends those of the cluster after
//! about two seconds, and others after less than half a minute.

use std::collections::BTreeMap;
use std::time::Duration;

use cronclave_core::id::JobName;
use cronclave_core::jobs::pause_scope::{PauseEnd, Scope};
use cronclave_core::node::request::{Request, Write};
use cronclave_core::state::command::ClusterRule;
use cronclave_core::state::level::Level;
use cronclave_core::time::{Mono, Wall};

use super::Client;
use crate::clock::true_wall;
use crate::cluster::clients::Requester;
use crate::cluster::{Event, Sim};
use crate::plan::Features;

/// How often pauses are checked.
const WATCH_EVERY: Duration = Duration::from_millis(500);

/// Duration of a pause of the whole cluster, and the least time between two of them.
const CLUSTER_PAUSE: Duration = Duration::from_millis(1_500);
const CLUSTER_WORKS: Duration = Duration::from_secs(12);

/// The shortest pause of a job or a label, and the seconds by which pauses differ.
const PAUSE_MIN: Duration = Duration::from_secs(3);
const PAUSES_DIFFER: u64 = 20;

/// What is remembered to end pauses in time.
#[derive(Debug, Default)]
pub(in crate::cluster) struct Pauses {
    /// When each pause was first seen.
    seen: BTreeMap<Scope, Mono>,
    /// When a pause of the cluster was last requested or seen.
    cluster: Option<Wall>,
}

impl Pauses {
    /// Returns whether the whole cluster was paused at that time or later.
    pub(in crate::cluster) fn cluster_since(&self, at: Mono) -> bool {
        self.cluster.is_some_and(|paused| paused + CLUSTER_PAUSE + WATCH_EVERY * 2 >= true_wall(at))
    }
}

impl Sim {
    pub(in crate::cluster) fn watch_pauses(&mut self) {
        if self.options.features != Features::default() {
            self.after(WATCH_EVERY, Event::Pauses);
        }
    }

    /// Ends pauses that have lasted long enough. A request may be lost, and is repeated.
    pub(in crate::cluster) fn on_pauses(&mut self) {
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
            self.pauses.cluster = Some(true_wall(now));
        }
        for (scope, from) in open {
            let since = *self.pauses.seen.entry(scope.clone()).or_insert(now);
            let lasts = match scope {
                Scope::Cluster => CLUSTER_PAUSE,
                Scope::Label(_) | Scope::Job(_) | Scope::Team(_) => {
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
}

impl Client<'_> {
    pub(super) fn scope(&mut self, job: JobName) -> Scope {
        if let Some(team) = self.state.teams().owner_of(job.as_str())
            && self.state.level() >= Level::TEAM_PAUSES
            && self.happens(20)
        {
            return Scope::Team(team.to_owned());
        }
        if self.happens(60) { Scope::Job(job) } else { Scope::Label(self.selector()) }
    }

    pub(super) fn pause_jobs(&mut self, job: JobName) -> Write {
        let (scope, secs) = (self.scope(job), self.draws.number(0..=PAUSES_DIFFER));
        if self.team.is_some() && self.state.pauses().get(&scope).is_some() && self.happens(50) {
            return Write::Rule(ClusterRule::Resume { scope });
        }
        self.pause(scope, Duration::from_secs(secs))
    }

    pub(super) fn pause_cluster(&mut self) -> Option<Write> {
        if self.pauses.cluster.is_some_and(|at| at + CLUSTER_WORKS > self.wall) {
            return None;
        }
        self.pauses.cluster = Some(self.wall);
        Some(self.pause(Scope::Cluster, CLUSTER_PAUSE))
    }

    /// Jobs can still be changed, because probes expect that.
    fn pause(&mut self, scope: Scope, lasts: Duration) -> Write {
        let (reason, allows_edits) = ("for maintenance".to_owned(), true);
        if !self.uses("timed-pause", Level::TIMED_PAUSES) {
            return Write::Rule(ClusterRule::Pause { scope, reason, allows_edits });
        }
        let end =
            self.pick(&[PauseEnd::After(lasts), PauseEnd::At(self.state.last_stamp() + lasts)]);
        Write::Rule(ClusterRule::PauseUntil { scope, reason, allows_edits, end })
    }
}
