//! Checkers that compare what nodes do with the versions, clocks and disks of their machines:
//!
//! - `levels`: the level is raised only if every voter supports it, also one that is down.
//! - `cluster clock`: while the clocks of all servers are right, the cluster's clock is not set to
//!   a wrong time, whatever the clocks of agents show.
//! - `failed syncs`: what a node reads at its start is on the disk before the node relies on it,
//!   also if a failed sync has left it only in memory.
//! - `stops`: the stop of a node fails no execution before its drain timeout is over.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use cronclave_core::codec::record::{Record, Recovered};
use cronclave_core::dispatch::agent::NODE_STOPPED;
use cronclave_core::id::ExecutionId;
use cronclave_core::node::{end_in, order_in};
use cronclave_core::state::level::Level;
use cronclave_core::time::{Mono, Wall};

use super::sink::Sink;
use super::view::View;
use crate::check::coverage::Situation;
use crate::words::host_name;

/// The greatest error of the cluster's clock while those of all servers are right.
const CLOCK_OFF_MAX: Duration = Duration::from_secs(30);

#[derive(Debug, Default)]
pub(crate) struct NodeChecks {
    /// The latest time that the cluster's clock has shown.
    clock: Wall,
    /// The end of the drain timeout by the node's clock, for each machine and life with a stop.
    drains: BTreeMap<(usize, u64), Mono>,
    /// The executions that have no result yet, with the life of the node that has accepted them.
    accepted: BTreeSet<(ExecutionId, u64)>,
}

impl NodeChecks {
    /// All clocks are right again, and that of the cluster shows `stamp`.
    pub(crate) fn on_right_clock(&mut self, stamp: Wall) {
        self.clock = stamp;
    }

    /// Checks the time stamp of the last committed entry, while all servers have the right time.
    pub(crate) fn check_cluster_clock(&mut self, view: &View<'_>, sink: &mut Sink) {
        let (stamp, before, wall) = (view.log.last_commit().0, self.clock, view.wall());
        self.clock = stamp.max(before);
        sink.compared("cluster clock", 1);
        if stamp > wall + CLOCK_OFF_MAX || stamp + CLOCK_OFF_MAX < before {
            let text =
                format!("the cluster's clock shows {stamp}, but those of all servers {wall}");
            sink.violated("cluster clock", &text);
        }
    }

    /// The node on `host` is told to stop, and may wait this long for its executions.
    pub(crate) fn note_stop(&mut self, view: &View<'_>, host: usize, drain: Duration) {
        let machine = view.machine(host);
        let until = machine.clock.now(view.now).mono + drain;
        self.drains.entry((host, machine.life)).or_insert(until);
    }

    /// Checks the results among the records that the node on `host` writes.
    pub(crate) fn check_stop(
        &mut self,
        view: &View<'_>,
        sink: &mut Sink,
        host: usize,
        records: &[Record],
    ) {
        let (life, now) = (view.machine(host).life, view.machine(host).clock.now(view.now).mono);
        for record in records {
            let Record::Local(bytes) = record else { continue };
            self.accepted.extend(order_in(record).map(|(id, _)| (id, life)));
            let ended = end_in(record).filter(|id| self.accepted.remove(&(*id, life)));
            let has_time = self.drains.get(&(host, life)).is_some_and(|until| now < *until);
            if let Some(id) = ended.filter(|_| has_time && !view.facts.has_leavers)
                && String::from_utf8_lossy(bytes).contains(NODE_STOPPED)
            {
                let name = host_name(host);
                sink.violated("stops", &format!("{name} fails {id} before its drain timeout"));
            }
        }
    }
}

/// The server on `host` has applied `level`. Returns whether its own version knows that level.
pub(crate) fn check_own_level(view: &View<'_>, sink: &mut Sink, host: usize, level: Level) -> bool {
    let is_known = level <= view.machine(host).level;
    if !is_known {
        let name = host_name(host);
        let text = format!("{name} continues at level {level}, which its version does not know");
        sink.violated("levels", &text);
    }
    is_known
}

/// The server on `host` is the first one to apply `level`.
pub(crate) fn check_new_level(view: &View<'_>, sink: &mut Sink, host: usize, level: Level) {
    let Some(node) = view.machine(host).node else { return };
    let mut voters = node.status().voters.iter().filter_map(|id| view.host_with_id(*id));
    if let Some(old) = voters.find(|voter| view.machine(*voter).level < level) {
        let (name, known) = (host_name(old), view.machine(old).level);
        let text = format!("the level is raised to {level}, but {name} knows only {known}");
        sink.violated("levels", &text);
    }
}

/// Notes whether a node that starts can read what a failed sync has dropped.
pub(crate) fn note_dropped_pages(view: &View<'_>, sink: &mut Sink, host: usize) {
    let machine = view.machine(host);
    if machine.disk.has_failed_sync
        && view.read_disk(host).is_some_and(|it| !is_on_disk(view, host, &it))
    {
        sink.note(Situation::DroppedPagesRead);
    }
}

/// Checks that a start after a failed sync has written again what it has read.
pub(crate) fn check_repairs(view: &View<'_>, sink: &mut Sink, host: usize, recovered: &Recovered) {
    if !view.machine(host).disk.has_failed_sync {
        return;
    }
    sink.compared("failed syncs", 1);
    if !is_on_disk(view, host, recovered) {
        let text = format!("{} starts with records that are not on its disk", host_name(host));
        sink.violated("failed syncs", &text);
    }
}

fn is_on_disk(view: &View<'_>, host: usize, log: &Recovered) -> bool {
    view.read_disk_without_power(host).is_some_and(|found| {
        (&found.vote, &found.entries, &found.locals) == (&log.vote, &log.entries, &log.locals)
    })
}
