//! Networks in which some servers can reach a server that others cannot: chain, bridge, star, and
//! the constrained election (after Ng et al., "Omni-Paxos", EuroSys 2023, section 2, and
//! Cloudflare's outage of November 2020).
//!
//! The expected result depends on which servers reach a quorum over links that work in both
//! directions:
//!
//! - **The leader does.** It keeps its lease, and no server that it reaches votes for another one.
//!   So the leader and these servers work (P), whatever the others do.
//! - **No server does.** Nothing is acknowledged or answered (Z).
//! - **Others do, the leader does not.** In some of these networks Raft can elect one of them, in
//!   others it cannot: the only possible leader may have an old log, or may still hear the leader
//!   that lost its quorum. Only safety is required, and that everything works again after the
//!   repair.

use std::time::Duration;

use cronclave_sim_engine::plan::Way;

use super::script::Script;
use super::sets::{Places, quorum};
use super::{Experiment, Kind};

/// The links of a network, between positions from 0.
struct Shape {
    name: &'static str,
    linked: fn(usize, usize, usize) -> bool,
}

/// Each position reaches its neighbours.
const CHAIN: Shape = Shape { name: "chain", linked: |_, a, b| a.abs_diff(b) == 1 };

/// Position 0 reaches all others, and these only reach position 0.
const STAR: Shape = Shape { name: "star", linked: |_, a, b| a == 0 || b == 0 };

/// Position 0 reaches all others. The first half of these reach each other, and so does the second
/// half.
const BRIDGE: Shape = Shape {
    name: "bridge",
    linked: |size, a, b| a == 0 || b == 0 || (a <= size / 2) == (b <= size / 2),
};

/// Adds all experiments of P5 in clusters of `size` servers.
pub(super) fn all(size: usize, all: &mut Vec<Experiment>) {
    if size < 3 {
        return;
    }
    for shape in [CHAIN, STAR, BRIDGE] {
        for leader in 0..size {
            all.push(shaped(size, &shape, leader));
        }
    }
    all.push(constrained(size));
}

/// Returns the experiment with the leader at one position of the network.
fn shaped(size: usize, shape: &Shape, leader: usize) -> Experiment {
    let everyone = Places::all(size);
    let id = format!("P5/n{size}/{}/leader{leader}", shape.name);
    let mut script = Script::new(id, size);
    let place = |position: usize| (position + size - leader) % size;
    let reached = |position: usize| -> Places {
        let is_reached = |&b: &usize| b == position || (shape.linked)(size, position, b);
        (0..size).filter(is_reached).map(place).collect()
    };
    for a in 0..size {
        for b in (0..a).filter(|&b| !(shape.linked)(size, a, b)) {
            script.cut_both(place(a), place(b));
        }
    }
    let has_quorum = |position: usize| reached(position).len() >= quorum(size);
    if has_quorum(leader) {
        script.progress(reached(leader));
        Experiment::within(Kind::P5, size, script)
    } else if (0..size).any(has_quorum) {
        script.either(everyone);
        Experiment::beyond(Kind::P5, size, script)
    } else {
        script.still(everyone);
        Experiment::beyond(Kind::P5, size, script)
    }
}

/// How long one server is cut off before it is the only connection between the others.
const LAGS: Duration = Duration::from_secs(1);

/// The constrained election. One server, the hub, is cut off until its log is behind. Then the
/// leader is cut off, and the others can only reach each other through the hub. Only the hub
/// reaches a quorum, but with its log it must not become the leader. Of three servers, the third
/// one reaches the hub and itself, which is a quorum, and it has the log.
fn constrained(size: usize) -> Experiment {
    let mut script = Script::new(format!("P5/n{size}/constrained"), size);
    let (leader, hub) = (Places::one(0), Places::one(1));
    let rest = Places::all(size).without(leader.or(hub));
    script.isolate(1, Way::Both);
    script.wait(LAGS);
    script.works(leader.or(rest));
    script.isolate(0, Way::Both);
    for (a, b) in rest.iter().flat_map(|a| rest.iter().map(move |b| (a, b))) {
        if a < b {
            script.cut_both(a, b);
        }
    }
    for place in rest.iter() {
        script.mend_both(1, place);
    }
    if size == 3 {
        script.progress(hub.or(rest));
        return Experiment::within(Kind::P5, size, script);
    }
    script.still(hub.or(rest));
    Experiment::beyond(Kind::P5, size, script)
}
