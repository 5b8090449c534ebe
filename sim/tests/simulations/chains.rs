//! A few chains, and aims at the events of runs. A hunt runs chains by the hundred.

use std::collections::BTreeSet;

use cronclave_sim::shrink::pinned;
use cronclave_sim_engine::plan::{Plan, chain};
use cronclave_sim_engine::run::{Look, Report, World, run};

fn green(plan: &Plan) -> Report {
    let report = run(plan, World::Heap, Look::default());
    assert_eq!(report.violation(), None, "{plan}");
    report
}

fn without_trials(seed: u64) -> Plan {
    let mut plan = chain(seed, &BTreeSet::new());
    plan.options.trials = 0;
    plan
}

#[test]
fn chains_are_green_and_most_of_their_aims_strike() {
    let (mut aims, mut struck) = (0, 0);
    for plan in (1..=4).map(without_trials) {
        aims += plan.aims().count();
        struck += green(&plan).hits.iter().filter(|hit| hit.has_effect).count();
    }
    assert!(struck * 2 > aims, "{struck} of {aims}");
}

#[test]
fn aims_at_the_times_of_their_strikes_repeat_the_run() {
    let plan = without_trials(1);
    let report = green(&plan);
    let again = green(&pinned(&plan, &report));
    assert!(report.hits.len() > 5);
    assert_eq!((again.hash, again.hits), (report.hash, report.hits));
}

#[test]
fn aims_hit_the_job_and_the_victim_that_they_name() {
    let plan = r#"plan 1
        servers 1
        agents 0
        clients 0
        fails 0
        features cancel=1
        t=1.2 ask n1 save plain {"schedule":"@every 1s"}
        t=1.2 ask n1 save job-0 {"schedule":"@every 2s","sleep":1.5,"lease":"5s"}
        t=2 aim commit-delete 0 crash 1 within=9
        t=2 aim running 0 ask=cancel 0 with=lease within=9
        t=2 aim signal 0 pause 0.1 on=leader within=9
        t=2 aim cancelled 0 mute 0.1 on=run within=9
        t=2 aim start 0 wipe 0.1 on=leader within=9
        t=11 end"#;
    let hits = green(&plan.parse().unwrap()).hits;
    let cells = hits.iter().filter_map(|hit| hit.cells.get(1)).map(ToString::to_string);
    // Nothing is deleted, and the only server keeps its disk.
    let expected = [
        "running ask=cancel on=event with=lease",
        "cancelled mute on=run with=lease",
        "signal pause on=leader with=lease",
    ];
    assert_eq!(BTreeSet::from_iter(cells), expected.map(str::to_owned).into());
    assert_eq!(hits.len(), expected.len());
}

#[test]
fn aims_reach_the_harsh_faults_of_disks() {
    // On an agent, because the grants of a leader to itself cross no link.
    let job = r#"{"schedule":"@every 2s","sleep":9,"lease":"12s","tags":{"pool":"agents:1"}}"#;
    for (aim, situation) in [
        ("ordered 0 late-space 2", "sync found the disk full"),
        ("ordered 0 evict 2", "sync failed"),
        ("renew 0 delay 5", "lease granted seconds late"),
    ] {
        let text = format!(
            r#"plan 1
            clients 0
            trials 0
            t=2 ask n1 save job-0 {job}
            t=2 aim {aim} within=6
            t=13 expect situation {situation}
            t=13 end"#
        );
        assert_eq!(green(&text.parse().unwrap()).hits.len(), 1, "{aim}");
    }
}

#[test]
fn option_trials_bounds_the_trials_of_the_twins() {
    let compared = |trials: u32| {
        let plan = format!("plan 1\nservers 1\ntrials {trials}\nt=5 end").parse().unwrap();
        green(&plan).comparisons.iter().find(|it| it.0 == "same job").unwrap().1
    };
    let [none, one, two] = [0, 1, 2].map(compared);
    assert!(none == 0 && 0 < one && one < two, "{none}, {one}, {two}");
}

#[test]
fn rot_of_the_only_log_counts_as_a_crash() {
    let plan = "plan 1\nservers 1\ntrials 0\nt=2 aim start 0 rot 0.1 on=leader\nt=4 end";
    let hits = green(&plan.parse().unwrap()).hits;
    assert_eq!(hits[0].cells[0].to_string(), "start crash on=leader");
}

#[test]
fn aim_with_a_request_that_the_features_lack_is_refused() {
    let error = "plan 1\nt=2 aim start 0 ask=cancel 0\nt=4 end".parse::<Plan>().unwrap_err();
    assert!(error.reason.contains("features cancel=1"), "{error}");
}
