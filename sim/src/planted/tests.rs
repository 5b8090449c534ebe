//! Tests of the judgement on planted faults, with simulators that simulate nothing.

use super::*;

/// Finds every fault with the first checker that is named for it, from its fifth seed on.
struct Watchful;

/// Finds nothing, and lets no campaign pass.
struct Blind;

/// Complains about everything, also without a fault.
struct Nervous;

/// Complains about every fault, with a checker that is named for none.
struct Hasty;

fn summary(violated: &[&str]) -> RunSummary {
    let violated = violated.iter().map(|&name| name.to_owned()).collect();
    RunSummary { violated, counts: BTreeMap::new() }
}

/// The run with which `Watchful` begins to see.
fn seen_from(cases: &Cases) -> u64 {
    (cases.seeds.start() + 4).min(*cases.seeds.end())
}

impl Simulator for Watchful {
    fn run(&self, plan: &Plan, subject: Subject) -> Result<RunSummary, String> {
        let Some(detection) = subject.detection() else { return Ok(summary(&[])) };
        let cases = detection.runs.cases()?;
        Ok(match detection.found_by {
            FoundBy::Checkers(names) if plan.options.seed >= seen_from(&cases) => {
                summary(&names[..1])
            }
            FoundBy::Checkers(_) => summary(&["another"]),
            FoundBy::Gates(names) => {
                RunSummary { counts: BTreeMap::from([(names[0].to_owned(), 1)]), ..summary(&[]) }
            }
        })
    }

    fn gates(&self, runs: &[RunSummary]) -> Vec<String> {
        let mut closed = vec!["coverage: never seen anyway".to_owned()];
        closed.extend(runs[0].counts.keys().map(|gate| format!("{gate}: missing")));
        closed
    }
}

impl Simulator for Blind {
    fn run(&self, _: &Plan, _: Subject) -> Result<RunSummary, String> {
        Ok(summary(&[]))
    }

    fn gates(&self, _: &[RunSummary]) -> Vec<String> {
        vec!["coverage".to_owned(), "rate".to_owned()]
    }
}

impl Simulator for Nervous {
    fn run(&self, _: &Plan, _: Subject) -> Result<RunSummary, String> {
        Ok(summary(&["nerves"]))
    }

    fn gates(&self, _: &[RunSummary]) -> Vec<String> {
        Vec::new()
    }
}

impl Simulator for Hasty {
    fn run(&self, _: &Plan, subject: Subject) -> Result<RunSummary, String> {
        Ok(summary(if subject == Subject::Control { &[] } else { &["haste"] }))
    }

    fn gates(&self, _: &[RunSummary]) -> Vec<String> {
        Vec::new()
    }
}

pub(super) fn options(names: &[&str]) -> Options {
    Options {
        names: names.iter().map(|&name| name.to_owned()).collect(),
        suites: vec![Suite::Simulator, Suite::Teams],
        seeds: Some(9),
        fuzzer_seed: 1,
        jobs: 1,
        workspace: PathBuf::from(env!("CARGO_MANIFEST_DIR")).join(".."),
    }
}

/// The verdict on each fault of the simulator, behind that on the control.
fn verdicts(simulator: &impl Simulator) -> Vec<Verdict> {
    let trial = Trial { options: &options(&[]), simulator };
    Suite::Simulator.subjects().map(|subject| trial.judge(subject).unwrap().0).collect()
}

/// Each fault of the simulator with its entry in the table.
fn faults() -> impl Iterator<Item = (&'static str, Detection)> {
    Suite::Simulator.subjects().filter_map(|subject| Some((subject.name(), subject.detection()?)))
}

#[test]
fn a_fault_is_found_when_a_checker_that_is_named_for_it_complains() {
    let verdicts = verdicts(&Watchful);
    assert_eq!(verdicts[0], Verdict::Green);
    for ((mutant, detection), verdict) in faults().zip(&verdicts[1..]) {
        let cases = detection.runs.cases().unwrap();
        let (by, run) = match detection.found_by {
            FoundBy::Checkers(names) => (names[0].to_owned(), cases.name(seen_from(&cases))),
            FoundBy::Gates(names) => (format!("{}: missing", names[0]), "9 runs".to_owned()),
        };
        assert_eq!(*verdict, Verdict::Found { by, run }, "{mutant}");
    }
}

#[test]
fn a_fault_that_nobody_finds_has_survived_though_a_gate_is_always_closed() {
    let verdicts = verdicts(&Blind);
    assert_eq!(verdicts[0], Verdict::Green);
    assert!(verdicts[1..].iter().all(|verdict| *verdict == Verdict::Survived), "{verdicts:?}");
}

#[test]
fn a_complaint_of_another_checker_does_not_count() {
    let haste = Verdict::FoundByOthers { by: "haste".to_owned() };
    for ((mutant, detection), verdict) in faults().zip(&verdicts(&Hasty)[1..]) {
        match detection.found_by {
            FoundBy::Checkers(_) => assert_eq!(*verdict, haste, "{mutant}"),
            FoundBy::Gates(_) => assert_eq!(*verdict, Verdict::Survived, "{mutant}"),
        }
    }
}

#[test]
fn a_complaint_that_is_there_without_a_fault_does_not_count_either() {
    let verdicts = verdicts(&Nervous);
    assert_eq!(verdicts[0], Verdict::FoundByOthers { by: "nerves".to_owned() });
    assert!(verdicts[1..].iter().all(|verdict| *verdict == Verdict::Survived), "{verdicts:?}");
}

#[test]
fn each_result_is_printed_at_once_and_the_control_comes_first() {
    let (options, mut text) = (&options(&["canary", CONTROL]), Vec::new());
    let [(suite, subjects)] = &choose(options).unwrap()[..] else { panic!("not one suite") };
    let judge = |subject| Trial { options, simulator: &Watchful }.judge(subject);
    try_each(*suite, subjects, &judge, &mut text).unwrap();
    let printed = String::from_utf8(text).unwrap();
    assert!(printed.starts_with("none: No fault is planted.\n    green\ncanary: "), "{printed}");
    assert!(printed.contains("\n    found by canary (seed 5)\n"), "{printed}");
}

#[test]
fn all_is_well_only_if_every_row_is() {
    let options = Options { suites: vec![Suite::Lattice], ..options(&[]) };
    let found = |_, _: &Options| Ok((Verdict::Green, 1, Duration::ZERO));
    let mut text = Vec::new();
    assert_eq!(run(&options, found, &mut text), Ok(true));
    assert!(text.ends_with(b"3 of 3 are as they should be\n"));
    let too_small = Subject::Openraft(OpenraftFault::QuorumTooSmall);
    let one_fails =
        |it, options: &Options| if it == too_small { Err("no".into()) } else { found(it, options) };
    assert_eq!(run(&options, one_fails, &mut Vec::new()), Ok(false));
}

#[test]
fn a_name_that_none_of_the_suites_has_is_refused() {
    assert!(choose(&options(&["nobody"])).unwrap_err().starts_with("\"nobody\" is no fault"));
    assert!(choose(&Options { suites: vec![Suite::Fuzzer], ..options(&["canary"]) }).is_err());
}

#[test]
fn a_plain_run_tries_every_fault_but_one_that_only_the_fuzzer_can_reach() {
    let chosen = choose(&options(&[])).unwrap();
    let tried: BTreeSet<Subject> = chosen.into_iter().flat_map(|(_, subjects)| subjects).collect();
    let others = Vec::from_iter(Subject::all().filter(|it| !tried.contains(it)));
    assert_eq!(Vec::from_iter(others.iter().map(|it| it.name())), ["late-snapshot-replaces-newer"]);
    assert!(Suite::Fuzzer.subjects().any(|it| it == others[0]));
}

#[test]
fn a_leak_counts_only_if_its_test_has_run_and_passed() {
    let verdict = |script| {
        let tests = Program::new("sh".into()).with_arguments(["-c", script]);
        compare_teams(&tests, Subject::Mutant(Mutant::Node(LEAKS[0]))).unwrap().0
    };
    assert!(matches!(verdict("echo ok. 1 passed"), Verdict::Found { .. }));
    assert!(matches!(verdict("echo ok. 0 passed"), Verdict::Failed(_)));
    assert_eq!(verdict("echo the leak was not found; exit 101"), Verdict::Survived);
}

#[test]
fn every_fault_is_listed_with_what_is_wrong() {
    let list = list();
    for name in ["none", "canary", "window-lost", "taken-name-told", "quorum-too-small"] {
        assert!(list.lines().any(|line| line.starts_with(name)), "{name}: {list}");
    }
    let known = "Seen in dkron #998, #1210.";
    assert!(list.lines().any(|line| line.starts_with("window-lost") && line.ends_with(known)));
}

#[test]
fn several_jobs_find_the_same_as_one() {
    let run = |seed| Ok(summary(if seed % 10 == 0 { &["late"] } else { &["early"] }));
    let cases = Runs::Drawn(1..=100).cases().unwrap();
    for jobs in [1, 4] {
        let hunt =
            Hunt { first: 1, count: 100, time: Duration::ZERO, until: Until::One(&["late"]) };
        let (verdict, runs, _) = hunt.go(jobs, run).verdict(&["late"], &cases);
        assert!(matches!(verdict, Verdict::Found { ref by, .. } if by == "late"), "{verdict:?}");
        assert!((1..=100).contains(&runs));
    }
}

#[test]
fn a_run_that_cannot_be_made_ends_the_hunt() {
    let cases = Runs::Drawn(1..=9).cases().unwrap();
    let hunt = Hunt::new(&options(&[]), &cases, &["late"]);
    let (verdict, runs, _) =
        hunt.go(1, |_| Err("no program".to_owned())).verdict(&["late"], &cases);
    assert_eq!((verdict, runs), (Verdict::Failed("no program".to_owned()), 0));
}

#[test]
fn a_hunt_goes_on_until_its_time_is_over() {
    let hunt = Hunt { first: 1, count: 1, time: Duration::from_nanos(1), until: Until::End };
    assert!(!hunt.go(1, |_| Ok(summary(&[]))).runs.is_empty());
    let over = Hunt { time: Duration::ZERO, ..hunt };
    assert_eq!(over.go(1, |_| Ok(summary(&[]))).runs.len(), 1);
}
