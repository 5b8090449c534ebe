//! The checkers of the simulator judge the product, so they do not ask it.

use super::{File, files, report, used_modules, without_comment};

const CHECKERS: &str = "sim/engine/src/check/";

/// The most lines of the reference model. The number only goes down.
const MODEL_LEN_MAX: usize = 4_680;

/// Calls by which the product decides whose a job is, and what holds it back.
const DECISIONS: [&str; 21] = [
    ".concerns(",
    ".covers_in(",
    ".firsts_of(",
    ".has_label(",
    ".is_confined(",
    ".is_foreign(",
    ".jobs_under(",
    ".labels()",
    ".owner_of(",
    ".owns(",
    ".rank_for(",
    ".rank_for_name(",
    ".rank_in(",
    ".slots_in_use(",
    ".usage(",
    "pauses().at(",
    "pauses().of(",
    "pauses().of_job(",
    "role.covers(",
    "state.children_of(",
    "teams().of_job(",
];

/// The calls whose results a checker compares with its own.
const COMPARED: [(&str, &str); 5] = [
    ("fleet/mod.rs", ".slots_in_use("),
    ("model/actual.rs", ".usage("),
    ("runs/job_rules.rs", "pauses().at("),
    ("teams.rs", ".usage("),
    // After the clock was set back, the checker accepts a lower count than its own.
    ("teams.rs", ".usage("),
];

#[test]
fn checkers_do_not_decide_by_the_product() {
    let mut broken = Vec::new();
    for file in files() {
        // Coverage only counts situations, and a trial plays the product's driver.
        let is_judge = |name: &&str| !name.starts_with("coverage/") && *name != "twins/trial.rs";
        let Some(name) = file.path.strip_prefix(CHECKERS).filter(is_judge) else { continue };
        let code: String = file.production().map(|it| without_comment(it.1).trim()).collect();
        for call in DECISIONS {
            if code.matches(call).count()
                != COMPARED.iter().filter(|it| **it == (name, call)).count()
            {
                broken.push(format!("{}: {call}", file.path));
            }
        }
    }
    let rule = "A checker shares no bug with the product";
    report(rule, "Compute the answer from the records, as check/terms.rs does", &broken);
}

#[test]
fn checkers_cannot_reach_the_simulated_cluster() {
    let mut broken = Vec::new();
    for file in files().iter().filter(|it| it.path.starts_with(CHECKERS)) {
        for (at, line) in file.production() {
            if used_modules(without_comment(line)).contains(&"cluster") {
                broken.push(format!("{}:{at}", file.path));
            }
        }
    }
    let rule = "A checker cannot change what it judges";
    report(rule, "Add what it needs to the view in check/cluster/view.rs", &broken);
}

#[test]
fn reference_model_does_not_grow() {
    let is_model = |file: &&File| file.path.starts_with(&format!("{CHECKERS}model/"));
    let len: usize = files().iter().filter(is_model).map(|it| it.text.lines().count()).sum();
    assert!(
        (1..=MODEL_LEN_MAX).contains(&len),
        "The reference model has {len} lines. Give a new rule a property instead"
    );
}
