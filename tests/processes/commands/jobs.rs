//! Jobs that are created, enabled and listed without a file.

use std::thread;

use super::{HELLO, Shell, write};
use crate::cluster::{Cluster, wait};

fn words(line: &str) -> Vec<&str> {
    line.split(' ').collect()
}

/// Returns the cell under a heading, in the first row that contains `part`.
#[track_caller]
fn cell<'a>(table: &'a str, part: &str, heading: &str) -> &'a str {
    let column = table.lines().find_map(|line| line.find(heading)).expect(table);
    let row = table.lines().find(|line| line.contains(part)).expect(table);
    row[column..].split(' ').next().expect(table)
}

fn output_of(shell: &Shell, job: &str) -> String {
    let run = ["job", "run", job, "--for", "2026-01-05", "--wait", "10s"];
    wait("a run that succeeds", || shell.run(&run).status.success().then_some(()));
    shell.say(&["logs", job])
}

#[test]
fn created_job_gets_its_arguments_unchanged() {
    let cluster = Cluster::start(1, 0);
    let shell = Shell::of(&cluster);
    let given = [
        "a  b",
        "",
        "it's",
        "\"",
        "$HOME",
        "$(id)",
        "`id`",
        "*",
        ";",
        "#",
        "a\\n",
        "\\",
        "\r\n\t",
        "--json",
        "--",
        "\u{e4}\u{a0}",
        " ",
    ];
    let create = words("job create exact --schedule @manually -- printf [%s] ${run:date}");
    shell.say(&[&create[..], &given].concat());
    assert_eq!(output_of(&shell, "exact"), format!("[2026-01-05][{}]", given.join("][")));

    let create =
        words("job create script --schedule @manually -e A=1 -e B=x=y --cwd /usr --shell --");
    shell.say(&[&create[..], &["echo $A $B $PWD | tr x z"]].concat());
    assert_eq!(output_of(&shell, "script"), "1 z=y /usr\n");

    shell.say(&words("job create commas --schedule @manually -e A=eu,us -e B=1 -- printenv A B"));
    assert_eq!(output_of(&shell, "commas"), "eu,us\n1\n");
}

#[test]
fn create_replaces_a_job_only_on_request() {
    let cluster = Cluster::start(1, 0);
    let shell = &Shell::of(&cluster);
    let create = |rest: &str| format!("job create a --schedule @manually {rest}");
    let has = |text: &str| shell.say(&words("job show a")).contains(text);
    let winners: Vec<_> = thread::scope(|scope| {
        let tries = ["echo 1", "echo 2", "echo 3", "echo 4"].map(|command| {
            let line = create(&format!("-- {command}"));
            scope.spawn(move || shell.run(&words(&line)).status.success().then_some(command))
        });
        tries.into_iter().filter_map(|it| it.join().unwrap()).collect()
    });
    let [first] = winners[..] else { panic!("created by {winners:?}") };
    assert!(shell.say(&words(&create(&format!("-- {first}")))).contains("up to date"));
    assert!(shell.fail(&words(&create("-- date")), 1).contains("already exists"));
    shell.say(&words(&create("--replace --dry-run -- date")));
    assert!(has(first));
    shell.say(&words(&create("--replace --retries 2 --tag role=db:1 -l app=shop -- date")));
    for part in ["command: date", "retries: 2", "db:1", "app: shop"] {
        assert!(has(part), "{part}");
    }

    shell.say(&words("team set web --prefix web-"));
    let admin = shell.say(&words("token create root --role admin"));
    let token =
        shell.say(&words(&format!("token create ci --role web:editor --token {}", admin.trim())));
    let line = create(&format!("--token {} --replace -- true", token.trim()));
    assert!(shell.fail(&words(&line), 1).contains("must start with web-"));
}

#[test]
fn enable_and_disable_can_be_repeated() {
    let cluster = Cluster::start(1, 0);
    let shell = Shell::of(&cluster);
    shell.say(&words("job create a --schedule @manually --disabled -- true"));
    for verb in ["enable", "disable"] {
        assert_eq!(shell.say(&["job", verb, "a"]), format!("a is {verb}d\n"));
        assert_eq!(shell.say(&["job", verb, "a"]), format!("a is already {verb}d\n"));
        assert_eq!(shell.say(&words("job list")).contains("disabled"), verb == "disable");
    }
    write(&cluster.path("jobs"), "hello.yaml", HELLO);
    shell.say(&["apply", "--owner", "git", &cluster.path("jobs").display().to_string()]);
    assert!(shell.fail(&words("job disable hello"), 0).contains("managed by git"));
}

#[test]
fn lists_show_the_zone_the_duration_and_the_local_day() {
    let cluster = Cluster::start(1, 0);
    let shell = Shell::of(&cluster);
    let say = |line: &str| shell.say(&words(line));
    say("timezone Asia/Kolkata");
    say("job create usual --schedule @yearly -- sleep 60");
    say("job create export --schedule @weekly --tz Asia/Tokyo -- sleep 0.01");
    shell.say(&["job", "create", "prefix", "--schedule", "TZ=Asia/Dubai 0 0 1 1 *", "--", "true"]);
    let list = say("job list");
    for (job, zone, offset) in
        [("usual", "Kolkata", "05:30"), ("export", "Tokyo", "09:00"), ("prefix", "Dubai", "04:00")]
    {
        assert_eq!(cell(&list, job, "TIMEZONE"), format!("Asia/{zone}"));
        assert!(cell(&list, job, "NEXT").ends_with(&format!("T00:00:00+{offset}")), "{list}");
    }

    // In UTC, these times are on the day before.
    say("job backfill export --from 2026-01-04 --to 2026-01-04 --yes");
    for table in [say("job history export"), say("runs --each")] {
        assert_eq!(cell(&table, " s0 ", "SCHEDULED"), "2026-01-04T00:00:00+09:00");
        assert!(cell(&table, " s0 ", "DURATION").ends_with('s'), "{table}");
    }
    say("job run usual --for 2026-01-01");
    let running = wait("the run", || Some(say("running")).filter(|it| it.contains("usual")));
    assert_eq!(cell(&running, "usual", "SCHEDULED"), "2026-01-01T00:00:00+05:30");
    shell.say(&["job", "cancel", "usual", cell(&running, "usual", "ID")]);
}

#[test]
fn rename_of_a_paused_job_is_no_deletion_that_needs_consent() {
    let cluster = Cluster::start(1, 0);
    let shell = Shell::of(&cluster);
    let job = r#"{"name":"a","schedule":"@manually","executor":"shell",
                  "executor_config":{"command":"true"}}"#;
    assert_eq!(cluster.post(0, "/v1/jobs", job).expect("it answers").status, 201);
    shell.say(&words("pause --job a"));
    for (line, paused) in [("job rename a b", "job b"), ("undo", "job a")] {
        shell.say(&words(line));
        assert!(shell.say(&["pauses"]).contains(paused), "{line}");
    }
    // This would delete the pause.
    shell.say(&words("resume --job a"));
    shell.say(&words("pause --job a"));
    assert!(shell.fail(&["undo"], 1).contains("add --yes"));
}
