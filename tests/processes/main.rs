//! The promises on real processes: clusters of the built binary on loopback, killed and stopped.

#![expect(clippy::print_stderr, reason = "a failed test shows the logs of its nodes")]

mod apply;
mod cluster;
mod commands;
mod confined;
mod contained;
mod damage;
mod demo;
mod dial_out;
mod disks;
mod dkron;
mod fleet;
mod forming;
mod golden;
mod guides;
mod hooks;
mod integrations;
mod keys;
mod kills;
mod leases;
mod leftovers;
#[path = "../released/library.rs"]
mod library;
mod lives;
mod load;
mod long;
mod lost_files;
mod manual;
mod narrow_link;
mod nodes;
mod notify;
mod on_call;
mod outputs;
mod pauses;
mod quorum;
mod recovery;
mod refusals;
mod released;
mod report;
mod reruns;
mod restarts;
mod runs;
mod service;
mod setup;
mod shortages;
mod signals;
#[path = "../support/skip.rs"]
mod skip;
mod small_disk;
mod snapshots;
mod soak;
mod status;
mod steps_api;
mod stopping;
mod streams;
mod sudden;
mod survivors;
mod team_calls;
mod threads;
mod trust;
mod upgrade;
mod voters;
mod workflow_examples;
mod zone_rules;
