//! A part of the quorum lattice, with every kind of fault and every size of cluster. It includes a
//! planted fault that has to be noticed with three servers and does no harm with four.

use std::path::PathBuf;

use cronclave_sim::lattice::{Options, Slice, page, run};
use cronclave_sim::planted::Subject;
use cronclave_sim_engine::planted::{Mutant, WorldFault};
use cronclave_sim_engine::run::World;

fn options() -> Options {
    Options {
        slice: Slice::Test,
        only: None,
        planted: vec![Subject::Mutant(Mutant::World(WorldFault::OldIdentity))],
        workspace: PathBuf::from(concat!(env!("CARGO_MANIFEST_DIR"), "/..")),
        world: World::Heap,
        jobs: 2,
        plans: PathBuf::from(env!("CARGO_TARGET_TMPDIR")).join("lattice"),
    }
}

#[test]
fn a_selection_without_experiments_is_refused() {
    let options = Options { only: Some("C2/n9".to_owned()), ..options() };
    let error = run(&options, &mut Vec::new()).expect_err("no cluster has nine servers");
    assert!(error.to_string().contains("no experiment begins with \"C2/n9\""), "{error}");
}

#[test]
fn a_slice_of_the_lattice_is_as_it_has_to_be() {
    let mut printed = Vec::new();
    let summary = run(&options(), &mut printed).expect("a vector takes everything");
    let printed = String::from_utf8(printed).expect("it is text");
    assert!(summary.is_green(), "{printed}");
    assert_eq!(summary.planted_rows.len(), 2, "{printed}");
    let page = page(&summary);
    assert!(page.contains("all red") && page.contains("all green"), "{page}");
    assert!(!page.contains("RED"), "{page}");
}
