//! Plans that failed once, made as small as possible. The errors that they found must not come
//! back.

use cronclave_sim::stored;
use cronclave_sim_engine::plan::{Action, Expect};

#[test]
fn every_plan_names_the_situation_of_its_bug() {
    for name in stored::names("corpus").expect("it is there") {
        let steps = stored::read("corpus", &name).expect("it is valid").steps;
        assert!(
            steps.iter().any(|step| matches!(step.action, Action::Expect(Expect::Situation(_)))),
            "sim/corpus/{name}.plan needs a step `expect situation`: see \"Regression plans\" in \
             sim/README.md"
        );
    }
}

#[test]
#[ignore = "long: make test-long"]
fn what_was_found_once_is_not_found_again() {
    let names = stored::names("corpus").expect("it is there");
    let failed: Vec<String> = names
        .iter()
        .filter_map(|name| stored::replay("corpus", name, stored::world_of(name)).err())
        .collect();
    assert!(failed.is_empty(), "{}", failed.join("\n\n"));
}
