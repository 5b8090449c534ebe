//! The public items, methods, variants and fields that the library has gained with the release
//! `e7f16d68`. This file does not compile if one of them is gone.

#![allow(elided_lifetimes_in_paths, reason = "the list has only the names of types")]

items! {
    consensus { BootOptions }
    node::message { Flow }
}

methods! {
    consensus::BootOptions { replaying_through with_log with_snapshot_state }
    node::Node { boot_with }
    shell::trust::ClusterCert { keep_published }
}

items! {
    consensus::Effect { Work }
    node::ailment::Ailment { Damaged NoRoom StorageStalled }
    node::io::Input { WorkDone }
    node::io::Output { Work }
}

fields! {
    codec::startup::Contents { covered }
    consensus::BootOptions { log replay_through snapshot_state }
    dispatch::report::result::Line { missing }
    jobs::backfill::BackfillOptions { includes_lost is_whole }
    jobs::options::Rules { lease }
    jobs::view::RulesView { lease }
    node::message::Envelope { flow }
    node::message::Flow { arrived mark }
}

engine_methods! { boot_with on_work_done }

fn _read_machine<M: cronclave::consensus::Machine>(engine: &cronclave::consensus::Engine<M>) {
    engine.read_machine(|_: &M| ());
}

/// What only the crate `cronclave-consensus` has.
mod consensus_crate {
    use cronclave_consensus::raft::WorkKind::{Apply as _, ReadLog as _};
    use cronclave_consensus::raft::{BootOptions as _, Work, WorkDone, WorkKind};
    use cronclave_consensus::simulator::{Failure, Report, Workload, run, tolerated_losses};

    const _: fn(Work) -> WorkDone = Work::perform;
    const _: fn(&Work) -> &WorkKind = |work| &work.kind;

    fn _simulator<W: Workload>(report: &Report, failure: &Failure) {
        let _: fn(W, usize, u64) -> Result<Report, Failure> = run;
        let _: fn(W, usize, u64) -> Result<usize, Failure> = tolerated_losses;
        let _ = (W::command, W::check, W::describe, None::<W::Machine>);
        let Report { commands: _, crashes: _, elections: _, snapshots_installed: _, .. } = report;
        let Report { voter_changes: _, has_recovered: _, trace: _, .. } = report;
        let Failure { seed: _, servers: _, reason: _, trace: _, .. } = failure;
    }
}
