//! A very small sample of the sweep. `make sweep` runs all of it.

use cronclave_sim::shrink::complaint;
use cronclave_sim::sweep::scripts;
use cronclave_sim_engine::plan::Plan;
use cronclave_sim_engine::run::World;

#[test]
fn each_script_holds_under_a_pair_of_faults() {
    for (seed, script) in (1..).zip(scripts()) {
        let plan = script.draw(seed, 2);
        assert_eq!(plan.to_string().parse::<Plan>().as_ref(), Ok(&plan));
        assert_eq!(complaint(&plan, World::Heap), None, "{plan}");
    }
}

#[test]
fn each_script_reaches_its_situations() {
    let all = scripts().into_iter().map(|script| (script.name, script.unreached()));
    assert_eq!(Vec::from_iter(all.filter(|(_, unreached)| !unreached.is_empty())), []);
}
