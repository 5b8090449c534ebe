//! Tests of consensus. [`world`] runs engines on a simulated network and simulated disks.

mod admission;
mod chaos;
mod cluster;
mod determinism;
mod doubt_in_change;
mod flow;
mod forge;
mod rescue;
mod runtime;
mod snapshots;
mod store;
mod uncertain_tail;
mod world;
