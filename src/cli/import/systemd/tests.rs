//! Tests of timers and services. The scripts of services run in a real shell.

use std::process::Command;

use super::*;

const DAILY: &str = "[Timer]\nOnCalendar=daily";
const TRUE: &str = "[Service]\nExecStart=true";

fn import(files: &[(&str, &str)]) -> Vec<Found> {
    let files = files.iter().map(|(name, text)| ((*name).to_owned(), Ok(text.as_bytes().to_vec())));
    read(&files.collect(), &[], None, &Machine::default()).unwrap()
}

fn service(text: &str) -> Found {
    import(&[(r"a@b-c\x2dd.timer", DAILY), ("a@.service", &format!("[Service]\n{text}"))]).remove(0)
}

/// Runs a service, and returns its output followed by its exit code.
fn run(text: &str) -> String {
    let found = service(text);
    assert_eq!(found.refusal, None);
    let script = found.job["executor_config"]["command"].as_str().unwrap();
    let output = Command::new("/bin/sh").args(["-c", script]).output().unwrap();
    format!("{}{}", String::from_utf8_lossy(&output.stdout), output.status.code().unwrap())
}

#[test]
fn calendar_events_become_schedules() {
    for (event, schedule) in [
        ("Weekly Asia/Tokyo", "TZ=Asia/Tokyo 0 0 * * mon"),
        ("quarterly", "0 0 1 1-10/3 *"),
        ("Sat..Sunday, 7..9:0/20:5", "5 0-40/20 7-9 * * sat,sun"),
        ("Sun *-*-1..7 1:00:00", "0 1 1-7 * +sun"),
        ("*-05~5/2", "0 0 L,L-2,L-4 5 *"),
        ("32-02~1 6,18:00", "@at 2032-02-29 06:00:00; @at 2032-02-29 18:00:00"),
    ] {
        assert_eq!(calendar::convert(event, 0).unwrap(), schedule);
    }
    for event in ["", "24:00", "*:*/5", "Sat..Mon", "5..3:0", "*:0/0", "2030-*-*", "0:0 Mars"] {
        assert!(calendar::convert(event, 0).is_err(), "{event}");
    }
    assert_eq!(calendar::convert("6,18:00", 7 * 3_600 + 62).unwrap(), "2 1 7,19 * * *");
}

#[test]
fn drop_ins_links_and_templates_count_as_in_systemd() {
    let found = import(&[
        ("db-dump@.timer", DAILY),
        ("db-dump@.timer.d/a.conf", "[Timer]\nOnBootSec=\nOnUnitActiveSec=1.5h 5\nPersistent=Yes"),
        ("db-dump@.service", TRUE),
        ("db-.service.d/a.conf", "[Service]\nUser=%i\nGroup=db\nPrivateTmp=yes"),
        ("service.d/a.conf", "[Service]\nRuntimeMaxSec=1min"),
        ("timers.target.wants/db-dump@shop.timer", ""),
        ("masked.timer", ""),
        ("off.timer", "[Timer]\nOnCalendar=daily\nRandomizedDelaySec=59m\nUnit=x.service"),
        ("x.service", TRUE),
    ]);
    let [dump, masked, off] = found.as_slice() else { panic!("{found:?}") };
    let fields = ["name", "schedule", "misfire", "disabled"].map(|field| &dump.job[field]);
    assert_eq!(json!(fields), json!(["db-dump-shop", "@every 1h30m5s", "latest", null]));
    let settings = |it: &Found| json!(["su", "timeout"].map(|key| &it.job["executor_config"][key]));
    assert_eq!([settings(dump), settings(off)], [json!(["shop:db", null]), json!(["root", "60s"])]);
    assert_eq!(dump.notes[0], "without effect: PrivateTmp");
    assert_eq!(masked.refusal.as_deref(), Some("masked.timer is masked"));
    assert_eq!(off.job["disabled"], true);
    let schedule = off.job["schedule"].as_str().unwrap();
    assert!(schedule.ends_with(" 0 * * *") && schedule != "0 0 * * *", "{schedule}");
}

#[test]
fn arguments_are_those_that_systemd_passes() {
    let environment = r#"Environment="A=x 'y z' *" B="#;
    for (arguments, expected) in [
        ("$A $B ${B} -${A}", "[x][y z][*][][-x 'y z' *]0"),
        ("* >x `id` $$A a$A \\; \\\n# comment\n end", "[*][>x][`id`][$A][a$A][;][end]0"),
        (r#"--a="b c" 'd\x41\s\'' \d"#, r"[--a=b c][dA '][\d]0"),
        ("%p %i %I %f %h 5%", r"[a][b-c\x2dd][b/c-d][/b/c-d][/root][5%]0"),
        ("a ; :printf ${A}", "[a]${A}0"),
    ] {
        assert_eq!(run(&format!("{environment}\nExecStart=printf [%%s] {arguments}")), expected);
    }
}

#[test]
fn conditions_and_failures_decide_which_commands_run() {
    for (settings, expected) in [
        ("ExecStartPost=echo b\nExecStartPre=-false", "/\nb\n0"),
        ("ExecStartPre=sh -c 'exit 3'\nExecStopPost=echo b", "b\n3"),
        ("ExecStart=sh -c 'exit 65'\nSuccessExitStatus=2 DATAERR", "/\n0"),
        ("ExecStart=sh -c 'exit 4'\nSuccessExitStatus=2", "4"),
        ("ExecCondition=false", "0"),
        ("WorkingDirectory=/etc", "/etc\n0"),
        ("WorkingDirectory=-/nonexistent", "/\n0"),
        ("[Unit]\nConditionPathExists=|/nonexistent\nConditionPathExistsGlob=|/et?", "/\n0"),
        ("[Unit]\nAssertPathExists=!/", "not run: AssertPathExists=!/ does not hold\n1"),
    ] {
        assert_eq!(run(&format!("{settings}\n[Service]\nExecStart=pwd")), expected, "{settings}");
    }
}

#[test]
fn an_environment_file_is_read_at_each_run_and_never_executed() {
    let directory = tempfile::tempdir().unwrap();
    let path = directory.path().join("my env");
    let text = format!(
        "Environment=A=old\nEnvironmentFile=-/nonexistent\nEnvironmentFile={}\n\
         ExecStart=printf [%%s] $A ${{B}} ${{C}} ${{D}}",
        path.display()
    );
    assert!(["1", "2"].contains(&run(&text).as_str()));
    let file = "; it's\nA = $(id) it's * \r\nB=\"a\\\"\\n\nb\"\n#C=1\nC='\\$x'\nexit 9\nD=a \\\nb";
    std::fs::write(&path, file).unwrap();
    assert_eq!(run(&text), "[$(id)][it's][*][a\"\\n\nb][\\$x][a b]0");
}

#[test]
fn a_service_that_would_do_something_else_is_left_out() {
    let long = format!("Environment=A={}\nExecStart=a{}", "a".repeat(999), " $A".repeat(999));
    for (text, reason) in [
        ("DynamicUser=yes\nExecStart=a", "DynamicUser"),
        ("RootDirectory=/srv\nExecStart=a", "root directory"),
        ("ExecStart=date +%F", "%F"),
        ("ExecStart=a 'b", "quote"),
        ("ExecStart=a\nExecStart=", "no ExecStart"),
        ("ExecStart=a\n--more", "line 3"),
        (&long, "longer than"),
    ] {
        assert!(service(text).refusal.unwrap().contains(reason), "{text}");
    }
}
