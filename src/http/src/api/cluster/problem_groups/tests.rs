//! Tests of the groups of problems, and of their order.

use serde_json::json;

use super::*;

fn failed(job: &str, node: &str, error: &str) -> JobProblem {
    JobProblem {
        job: JobName::new(job).unwrap(),
        kind: Kind::Failed,
        since: Wall::EPOCH,
        last_at: Wall::EPOCH,
        count: 1,
        recovered_at: None,
        execution: None,
        node: Some(NodeName::new(node).unwrap()),
        exit_code: Some(1),
        reason: "exit code 1".to_owned(),
        last_line: String::new(),
        error_line: error.to_owned(),
        time: Wall::EPOCH,
        arrears: Default::default(),
    }
}

/// Returns the failures of `count` jobs whose names begin with `prefix`.
fn many(prefix: &str, count: usize, node: &str, error: &str) -> Vec<JobProblem> {
    (0..count).map(|n| failed(&format!("{prefix}{n}"), node, error)).collect()
}

/// Returns the first job and the size of each group. Only the job `backup` is rare.
fn rows<'a>(
    problems: &'a [JobProblem],
    note: impl Fn(&str) -> Option<&'a Acknowledgement>,
) -> Vec<(&'a str, usize)> {
    let members = problems.iter().map(|problem| {
        let job = problem.job.as_str();
        Member { problem, note: note(job), is_rare: job == "backup" }
    });
    let groups = ranked(grouped(members.collect()));
    groups.iter().map(|it| (it.example().problem.job.as_str(), it.members().len())).collect()
}

#[test]
fn errors_are_alike_apart_from_numbers_ids_and_job_names() {
    let problems = [
        failed("a", "n1", "a: request 7f3a-bc failed after 1.5 s: 10.0.0.1:5432 refused"),
        failed("crm", "n2", "crm: request c9de-ab failed after 30 s: db2:5432 refused"),
        failed("web-x", "n3", "web-x: request 42 failed after 1,200.5 s: 10.0.0.9:1 refused"),
        failed("other", "n1", "other: request 42 failed after 1 s: 10.0.0.9:1 unreachable"),
        JobProblem {
            exit_code: Some(2),
            ..failed("z", "n4", "z: request 1 failed after 1 s: 1 refused")
        },
    ];
    assert_eq!(rows(&problems, |_| None), [("a", 3), ("other", 1), ("z", 1)]);
}

fn group(problems: &[JobProblem]) -> Group<'_> {
    Group(problems.iter().map(|problem| Member { problem, note: None, is_rare: false }).collect())
}

#[test]
fn advised_rerun_covers_all_jobs_of_a_group_from_the_first_missing_time() {
    let at = |secs| Wall::EPOCH + Duration::from_secs(secs);
    for (count, jobs) in [(3, "--job a0,a1,a2 "), (21, "")] {
        let mut problems = many("a", count, "n1", "no database");
        assert_eq!(group(&problems).remedy(), "see its runs: cronclave job history a0");
        for (it, since) in problems.iter_mut().zip([120, 60].into_iter().cycle()) {
            (it.recovered_at, it.arrears.since) = (Some(at(180)), Some(at(since)));
        }
        let remedy = group(&problems).remedy();
        assert!(remedy.ends_with(&format!("cronclave rerun {jobs}--since {}", at(60))), "{remedy}");
    }
}

#[test]
fn group_names_a_node_only_if_all_its_problems_have_one() {
    let mut problems = many("a", 3, "n1", "no database");
    assert_eq!(group(&problems).place().unwrap(), "n1");
    problems.push(failed("b", "n2", "no database"));
    assert_eq!(group(&problems).place().unwrap(), "2 nodes");
    problems[3].node = None;
    assert_eq!(group(&problems).place(), None);
}

#[test]
fn another_error_code_is_another_error_but_another_time_or_size_is_not() {
    for (text, groups) in [
        ("curl: (22) The requested URL returned error: 503", 2),
        ("HTTP/1.1 503", 2),
        (r#"{"statusCode":503}"#, 2),
        ("status=503: request has failed", 2),
        ("GET /a: 503 Error for url", 2),
        ("ORA-00503", 2),
        ("SQLSTATE[23503]", 2),
        ("ERROR 12:30:01.503 no database", 1),
        ("error after 503 ms and 503 MB in line 503", 1),
    ] {
        let mut problems = many("a", 3, "n1", text);
        problems.push(failed("b", "n1", &text.replace("503", "401")));
        assert_eq!(rows(&problems, |_| None).len(), groups, "{text}");
    }
}

#[test]
fn errors_with_the_same_end_are_alike_only_on_one_node() {
    let full = |job, node, file| failed(job, node, &format!("{file}: No space left on device"));
    let problems = [
        full("a", "n1", "/x"),
        full("b", "n1", "/y"),
        full("c", "n1", "/z"),
        full("d", "n2", "/w"),
    ];
    assert_eq!(rows(&problems, |_| None), [("a", 3), ("d", 1)]);
}

#[test]
fn failures_without_output_need_the_same_node_or_many_jobs() {
    let mut problems = many("a", 3, "n1", "");
    problems.extend((0..9).map(|n| failed(&format!("b{n}"), &format!("m{n}"), "")));
    assert_eq!(rows(&problems, |_| None).len(), 10);
    problems.push(failed("b9", "m9", ""));
    assert_eq!(rows(&problems, |_| None), [("b0", 10), ("a0", 3)]);
}

#[test]
fn lost_runs_are_alike_on_the_same_node() {
    let mut problems = [many("a", 4, "n1", "x"), many("b", 3, "n2", "x")].concat();
    problems.iter_mut().for_each(|it| it.kind = Kind::Lost);
    assert_eq!(rows(&problems, |_| None), [("a0", 4), ("b0", 3)]);
}

#[test]
fn rare_job_stays_in_sight_among_many_groups_and_newer_failures() {
    let mut problems = vec![failed("backup", "n1", "pg_dump: error: disk full")];
    for (place, name) in ["a", "b", "c", "d"].into_iter().enumerate() {
        problems.extend(many(name, 60 - place, "n1", &format!("{name}-db refused")));
    }
    let later = |secs, problem| JobProblem { since: Wall::from_secs(secs), ..problem };
    problems.push(later(5, failed("poll", "n1", "timed out")));
    problems.push(later(6, failed("sync", "n1", "denied")));
    problems.push(JobProblem { kind: Kind::Late, ..later(9, failed("slow", "n1", "")) });
    problems.push(JobProblem { recovered_at: Some(Wall::EPOCH), ..failed("fine", "n1", "x") });
    let expected = ["a0", "b0", "backup", "sync", "poll", "c0", "d0", "slow", "fine"];
    let names = |problems| Vec::from_iter(rows(problems, |_| None).iter().map(|it| it.0));
    assert_eq!(names(&problems), expected);

    let mut again = problems.clone();
    again.reverse();
    again.iter_mut().zip(1..).for_each(|(it, secs)| it.last_at = Wall::from_secs(secs));
    assert_eq!(names(&again), expected, "repeated failures move no row");
}

#[test]
fn job_that_joins_an_acknowledged_group_is_open() {
    let note = json!({ "problem": "failed", "by": "ada", "at": Wall::EPOCH, "note": "known" });
    let note: Acknowledgement = serde_json::from_value(note).unwrap();
    let problems = many("a", 5, "n1", "refused");
    assert_eq!(rows(&problems, |job| (job != "a3").then_some(&note)), [("a3", 1), ("a0", 4)]);
}

#[test]
fn lost_quorum_is_the_headline_whatever_is_acknowledged() {
    let problem = |name, severity| Problem { name, severity, text: "".into(), remedy: "".into() };
    let critical = |name| problem(name, Severity::Critical);
    let mut all = ["paused", "disk_full", "key_mismatch", "quorum_lost"].map(critical);
    assert_eq!(of_cluster(&mut all, |_| true), Some("Quorum lost: no job starts"));
    assert_eq!(all[0].name, "quorum_lost");
    let mut all = ["paused", "disk_full"].map(critical);
    assert_eq!(of_cluster(&mut all, |_| false), Some("A disk is full"));
    assert_eq!(of_cluster(&mut all, |_| true), None);
    assert_eq!(of_cluster(&mut [problem("server_missing", Severity::Warning)], |_| false), None);
}
