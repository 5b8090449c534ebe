//! Tests of consensus. Those of whole clusters run in the [simulator](crate::simulator).

mod admission;
mod blocked_disk;
mod chaos;
mod cluster;
mod determinism;
mod doubt_in_change;
mod flow;
mod forge;
mod late_change;
mod rescue;
mod runtime;
mod snapshots;
mod store;
mod support;
mod uncertain_tail;
