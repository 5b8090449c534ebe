//! Tests of crontabs and anacrontabs.

use std::fs;
use std::os::unix::fs::{MetadataExt, PermissionsExt, symlink};
use std::path::Path;
use std::process::Command;

use super::command::split_input;
use super::*;

fn jobs(text: &str, kind: &Kind) -> Vec<Found> {
    let origin = Origin::of_kind(kind.clone());
    read(text.as_bytes(), "crontab", &origin, &Machine::default()).unwrap()
}

/// Returns the last job of a user's crontab that `cron` ran.
fn last_job(text: &str, cron: Option<Cron>) -> Found {
    let origin = Origin { cron, ..Origin::of_kind(Kind::User(Some("anna".to_owned()))) };
    read(text.as_bytes(), "crontab", &origin, &Machine::default()).unwrap().pop().unwrap()
}

fn differences(found: &Found) -> String {
    Vec::from_iter(found.differences.names()).join(" ")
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
    for (text, expected) in [
        ("@daily postgres pg_dump shop\n@daily deploy /srv/tidy", "no-user-column"),
        ("@daily root backup\n@daily /srv/tidy", "no-user-column"),
        ("@daily restic backup\n@daily /srv/tidy", ""),
        ("@daily php artisan", ""),
    ] {
        assert_eq!(differences(&jobs(text, USER)[0]), expected, "{text}");
    }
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
        assert_eq!(split_input(line, false), (command.to_owned(), Some(input.to_owned())));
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
    let error = |text: &str, kind: &Kind| {
        read(text.as_bytes(), "", &Origin::of_kind(kind.clone()), &Machine::default()).unwrap_err()
    };
    assert!(
        error("# jobs\n\nhello world\n", USER).starts_with("line 3: \"hello world\" is neither")
    );
    assert!(error("0 2 * * *\n", USER).starts_with("line 1"));
    assert!(error("0 2 * * * /bin/a b\n", &Kind::System).contains("schedule, user, command"));
    assert!(error(&"@daily a\n".repeat(JOBS_MAX + 1), USER).contains("split the file"));
    assert!(error(&format!("A={}", "a".repeat(VARIABLES_LEN_MAX)), USER).contains("exceed"));
}

#[test]
fn a_command_is_read_as_its_own_cron_reads_it() {
    for (cron, line, expected) in [
        (Cron::Busybox, r"0 3 * * * tar $(date +%F) \%", r"tar $(date +%F) \%"),
        (Cron::Busybox, "0 3 * * * a \\\n b#c", "a  b"),
        (Cron::Busybox, "@daily a#b", "a#b"),
        (Cron::Cronie, r"0 3 * * * a \\ \% #b", r"a \\ % #b"),
        (Cron::Debian, r"0 3 * * * a \\ \%", r"a \ %"),
    ] {
        let found = last_job(line, Some(cron));
        assert_eq!((found.runs.as_str(), &found.refusal), (expected, &None));
        assert_eq!(found.job["concurrency"] == "forbid", cron == Cron::Busybox);
    }
    for line in ["@daily date +%F", r"@daily a \\"] {
        assert!(last_job(line, None).refusal.unwrap().contains("--cron"), "{line}");
    }
    assert_eq!(last_job(r"@daily date +\%F", None).refusal, None);
    assert_eq!(jobs("@daily root cat%a\n", &Kind::System)[0].refusal, None);
    for (there, here) in [("*/2 * 1", "2-31/2 * 1"), ("5 * 0-6", "5 * *")] {
        let found = last_job(&format!("0 3 {there} a"), Some(Cron::Busybox));
        assert_eq!(found.job["schedule"], format!("0 3 {here}"));
    }
}

#[test]
fn what_cron_ignores_or_reads_otherwise_is_a_difference() {
    let [debian, cronie, busybox] = [Cron::Debian, Cron::Cronie, Cron::Busybox].map(Some);
    for (cron, text, expected) in [
        (debian, "09,39 8-17/2 * Jan mon-fri a\n", ""),
        (debian, "0 0 * * sat-sun a\n", "schedule"),
        (cronie, "0~9 0 * * sat-sun a\n", ""),
        (cronie, "0 22-3 * * * a\n", "schedule"),
        (busybox, "0 22-3 * * * a\n", ""),
        (busybox, "0 0 * * 7 a\n", "schedule"),
        (None, "0 0 L * * a\n", "schedule"),
        (debian, "0 0 * * 5#2 a\n", "schedule"),
        (debian, "5/15 * * * * a\n@daily b\n", IGNORED),
        (cronie, "5/15 * * * * a\n@daily b\n", ""),
        (debian, "MAILTO=\n@daily a\n", IGNORED),
        (debian, "@daily a", IGNORED),
        (cronie, "@daily a", IGNORED),
        (None, "@daily a", ""),
        (debian, "@daily -n a\n", IGNORED),
        (busybox, &"@daily a\n".repeat(256), IGNORED),
        (debian, "CRON_TZ=UTC\n@daily a\n", "CRON_TZ"),
        (cronie, "CRON_TZ=UTC\nMAILTO=root\n@daily a\n", ""),
        (cronie, "MAILTO=a@example.com\nx.y=1\nA=\"b\" # c\n@daily a\n", "A MAILTO x.y"),
        (busybox, "SHELL=/bin/ash\nDIR=/srv\n@daily a\n", "DIR"),
    ] {
        assert_eq!(differences(&last_job(text, cron)), expected, "{cron:?} {text}");
    }
}

#[test]
fn the_place_of_a_file_shows_its_cron_and_whether_that_runs_it() {
    let root = tempfile::tempdir().unwrap();
    let put = |path: &str, text: &str, mode| {
        let path = root.path().join(path);
        fs::create_dir_all(path.parent().unwrap()).unwrap();
        fs::write(&path, text).unwrap();
        fs::set_permissions(&path, fs::Permissions::from_mode(mode)).unwrap();
        Origin::of_file(&path, None, None)
    };
    assert_eq!(put("etc/crontabs/root", "", 0o600).cron, Some(Cron::Busybox));
    assert_eq!(put("var/spool/cron/anna", "", 0o600).cron, Some(Cron::Cronie));
    assert_eq!(put("var/spool/cron/crontabs/anna", "", 0o600).cron, None);
    put("etc/debian_version", "12", 0o644);
    put("etc/environment", "PATH=/bin\nhttps_proxy=http://proxy\n", 0o644);
    let good = put("etc/cron.d/backup", "", 0o644);
    assert_eq!((good.cron, &good.ignored), (Some(Cron::Debian), &None));
    let found = read(b"@daily root a\n", "", &good, &Machine::default()).unwrap().remove(0);
    assert_eq!(differences(&found), "https_proxy");
    assert!(found.job["executor_config"]["command"].to_string().contains("/usr/bin:/bin:$PATH"));
    assert!(put("etc/cron.d/backup.dpkg-old", "", 0o644).ignored.unwrap().contains("name"));
    let is_of_root = fs::metadata(root.path()).unwrap().uid() == 0;
    assert_eq!(put("etc/cron.d/open", "", 0o666).ignored.is_some(), is_of_root);
    fs::create_dir_all(root.path().join("usr/sbin")).unwrap();
    symlink("/bin/busybox", root.path().join("usr/sbin/crond")).unwrap();
    assert_eq!(put("var/spool/cron/crontabs/anna", "", 0o600).cron, Some(Cron::Busybox));
}

#[test]
fn commands_have_a_home_and_those_of_anacron_start_in_the_root_directory() {
    let run = |text: &str, kind| {
        let command = field(text, kind, "/executor_config/command").remove(0);
        let output = Command::new(SHELL).env_remove("HOME").args(["-c", &command]).output();
        String::from_utf8(output.unwrap().stdout).unwrap()
    };
    assert_eq!(run("SHELL=/bin/false\nA=\"b\"\n1 5 a echo $PWD $A", &Kind::Anacron), "/ \"b\"\n");
    assert_eq!(run("@daily echo ${HOME:+home} ${LOGNAME:+name}", USER), "home name\n");
}
