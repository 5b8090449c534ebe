//! Tests of crontabs and anacrontabs.

use std::process::Command;

use super::*;

fn jobs(text: &str, kind: &Kind) -> Vec<Found> {
    read(text.as_bytes(), "crontab", kind, &Machine::default()).unwrap()
}

/// Returns a field of each job, given as a JSON pointer.
fn field(text: &str, kind: &Kind, place: &str) -> Vec<String> {
    let of = |it: &Found| it.job.pointer(place).map_or("", |it| it.as_str().unwrap()).to_owned();
    jobs(text, kind).iter().map(of).collect()
}

const USER: &Kind = &Kind::User(None);

#[test]
fn the_path_decides_about_the_user_column() {
    for (path, kind) in [
        ("/etc/crontab", Kind::System),
        ("/mnt/old/etc/cron.d/php", Kind::System),
        ("/etc/anacrontab", Kind::Anacron),
        ("/var/spool/cron/crontabs/a.b", Kind::User(Some("a.b".to_owned()))),
        ("/srv/crontab", Kind::User(None)),
    ] {
        assert_eq!(Kind::of_path(Path::new(path)), kind);
    }
    let text = "* * * * * php artisan\n@daily jo.doe backup\n";
    assert_eq!(field(text, USER, "/executor_config/su"), ["", ""]);
    assert_eq!(field(text, &Kind::System, "/executor_config/su"), ["php", "jo.doe"]);
    assert!(jobs("@daily root backup", USER)[0].refusal.as_ref().unwrap().contains("--system"));
}

#[test]
fn schedules_keep_the_meaning_that_cron_gives_them() {
    for (there, here) in [
        ("0 2 */100,1-7 * MON", "0 2 */100,1-7 * +MON"),
        ("0 2 1-7 * */7", "0 2 1-7 * +*/7"),
        ("0 2 */2 * *", "0 2 */2 * *"),
        ("0 2 1,15 * 5", "0 2 1,15 * 5"),
        ("0 2 1,* * 5", "0 2 1,1-31 * 5"),
        ("-~30 2~ * * *", "H(0-30) H(2-23) * * *"),
    ] {
        assert_eq!(field(&format!("{there} true"), USER, "/schedule"), [here]);
    }
    let text = "TZ=Asia/Tokyo\n@daily a\nCRON_TZ=Europe/Vienna\n@daily a\nCRON_TZ=\n@daily a";
    assert_eq!(field(text, USER, "/timezone"), ["", "Europe/Vienna", ""]);
}

#[test]
fn commands_get_the_variables_the_directory_and_the_shell_of_cron() {
    let text = "A = it's $B, a b c d\nx.y=1\n@daily echo \"$A\" $PWD $SHELL 5\\%\n\
                HOME=/etc\nTZ='UTC'\nSHELL=/bin/bash\n@daily [[ ab == a* ]] && echo $PWD $TZ\n\
                HOME=/nonexistent\n@daily pwd";
    let run = |command: &String| {
        let output = Command::new(SHELL).env("HOME", "/usr").args(["-c", command]).output();
        String::from_utf8(output.unwrap().stdout).unwrap()
    };
    let said: String = field(text, USER, "/executor_config/command").iter().map(run).collect();
    assert_eq!(said, "it's $B, a b c d /usr /bin/sh 5%\n/etc UTC\n/proc\n");
}

#[test]
fn a_percent_sign_begins_the_input() {
    for (line, command, input) in
        [(r"a %b%c\%", "a", "b\nc%\n"), (r"a \\%b%", r"a \\", "b\n"), ("a%", "a", "")]
    {
        assert_eq!(split_input(line), (command.to_owned(), input.to_owned()));
    }
    assert_eq!(field("@daily cat%a", USER, "/executor_config/payload"), ["YQo="]);
}

#[test]
fn names_come_from_comments_scripts_and_arguments() {
    let lines = [
        ("# Rotate the logs\n@daily x", "rotate-the-logs"),
        ("# other\n#Ansible: sync users\n@daily x", "sync-users"),
        ("# m h dom mon dow command\n@daily cd /srv && nice -n 5 ./clean.sh", "clean"),
        ("# Every night at 4 o'clock.\n@daily flock -n /run/l sudo -u me tidy", "tidy"),
        ("# 0 3 * * * old\n@daily if [ -x /bin/a ]; then A=1 /bin/a; fi", "a"),
        ("@daily /usr/bin/python3.11 /app/run.py prices.py >> log 2>&1", "run-prices"),
        ("@daily /usr/bin/python3.11 /app/run.py stock.py >> log 2>&1", "run-stock"),
        ("@daily curl -fs https://me:secret@shop.example/key?a=b", "shop-example"),
        ("@daily dump -pone --password one shop", "dump-shop"),
        ("@daily dump -ptwo --password two blog", "dump-blog"),
    ];
    let text = lines.map(|(line, _)| line).join("\n");
    assert_eq!(field(&text, USER, "/name"), lines.map(|(_, name)| name));
}

#[test]
fn an_anacrontab_has_its_own_columns() {
    let text = "1 5 cron.daily date \\\n+%F\nSTART_HOURS_RANGE=3-22\n@monthly 75 m a\n3 0 t a";
    assert_eq!(field(text, &Kind::Anacron, "/schedule"), ["35 7 * * *", "15 4 1 * *", "@every 3d"]);
    let first = &jobs(text, &Kind::Anacron)[0];
    assert_eq!((&first.job["name"], first.runs.as_str()), (&json!("cron-daily"), "date +%F"));
}

#[test]
fn what_is_no_crontab_is_refused_with_its_line() {
    let error =
        |text: &str, kind| read(text.as_bytes(), "", kind, &Machine::default()).unwrap_err();
    assert!(
        error("# jobs\n\nhello world\n", USER).starts_with("line 3: \"hello world\" is neither")
    );
    assert!(error("0 2 * * *\n", USER).starts_with("line 1"));
    assert!(error("0 2 * * * /bin/a b\n", &Kind::System).contains("schedule, user, command"));
    assert!(error(&"@daily a\n".repeat(JOBS_MAX + 1), USER).contains("split the file"));
    assert!(error(&format!("A={}", "a".repeat(VARIABLES_LEN_MAX)), USER).contains("exceed"));
}
