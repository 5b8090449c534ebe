//! A very small sample of the sweep. `make sweep` runs all of it.

use cronclave_sim::shrink::complaint;
use cronclave_sim::sweep::scripts;
use cronclave_sim_engine::plan::Plan;
use cronclave_sim_engine::run::{Look, Report, Series, World, run};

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

#[test]
fn series_leaves_out_only_the_trials_that_it_has_run() {
    let trials = |it: &Report| it.comparisons.iter().find(|it| it.0 == "same job").unwrap().1;
    let (series, mut all) = (Series::default(), 0);
    for mut plan in (1..=4).map(|seed| scripts()[0].draw(seed, 1)) {
        plan.options.trials = 8;
        let alone = run(&plan, World::Heap, Look::default());
        assert_eq!(series.run(&plan).comparisons, alone.comparisons);
        let again = series.run(&plan);
        assert_eq!((again.hash, trials(&again)), (alone.hash, 0));
        all += trials(&alone);
    }
    assert!(all > 0);
}
