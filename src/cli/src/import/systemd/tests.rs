//! Tests of timers and services. The scripts of services run in a real shell.

use std::fs;
use std::io::{BufRead, BufReader, Read};
use std::os::unix::fs::symlink;
use std::os::unix::process::CommandExt;
use std::process::{Command, Stdio};

use nix::sys::signal::{Signal, killpg};
use nix::unistd::Pid;

use super::*;
use crate::import::files;

const DAILY: &str = "[Timer]\nOnCalendar=daily";
const TRUE: &str = "[Service]\nExecStart=true";

fn import(files: &[(&str, &str)]) -> Vec<Found> {
    let files = files.iter().map(|(name, text)| ((*name).to_owned(), Ok(text.as_bytes().to_vec())));
    let units = Units { files: files.collect(), ..Units::default() };
    read(&units, &[], None, &Machine::default()).unwrap()
}

fn service(text: &str) -> Found {
    import(&[(r"a@b-c\x2dd.timer", DAILY), ("a@.service", &format!("[Service]\n{text}"))]).remove(0)
}

fn differences(found: &Found) -> String {
    Vec::from_iter(found.differences.names()).join(" ")
}

/// Returns the script of a service.
fn script(text: &str) -> String {
    let found = service(text);
    assert_eq!(found.refusal, None);
    found.job["executor_config"]["command"].as_str().unwrap().to_owned()
}

/// Runs a service, and returns its output followed by its exit code.
fn run(text: &str) -> String {
    run_script(&script(text))
}

fn run_script(script: &str) -> String {
    let mut shell = Command::new("/bin/sh");
    let output = shell.env("STATE_DIRECTORY", "/of/agent").args(["-c", script]).output().unwrap();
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
    assert_eq!(differences(dump), "PrivateTmp");
    assert_eq!(off.job["executor_config"]["kill_grace"], "90s");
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
    fs::write(&path, file).unwrap();
    assert_eq!(run(&text), "[$(id)][its *][a\"\\n\nb][\\$x][a b]0");
}

#[test]
fn a_service_that_would_do_something_else_is_left_out() {
    let long = format!("Environment=A={}\nExecStart=a{}", "a".repeat(999), " $A".repeat(999));
    for (text, reason) in [
        ("DynamicUser=yes\nExecStart=a", "DynamicUser"),
        ("RootDirectory=/srv\nExecStart=a", "root directory"),
        ("ExecStart=date +%F", "%F"),
        ("ExecStart=a 'b", "quote"),
        ("ExecStart=./a", "absolute"),
        ("ExecStart=a\nWorkingDirectory=b", "absolute"),
        ("ExecStart=a\nExecStart=", "no ExecStart"),
        ("ExecStart=a\n--more", "line 3"),
        (&long, "longer than"),
    ] {
        assert!(service(text).refusal.unwrap().contains(reason), "{text}");
    }
}

#[test]
fn only_what_is_reproduced_or_harmless_needs_no_acceptance() {
    for (text, expected) in [
        ("SyslogIdentifier=a\nPrivateTmp=no\nRestart=no\nX-Own=1\nIOWeight=9\nKillMode=mixed", ""),
        ("[Unit]\nWants=network-online.target\nAfter=postgresql.service a@b-c\\x2dd.service", ""),
        ("SettingOfTomorrow=1\nProtectHome=read-only", "ProtectHome SettingOfTomorrow"),
        ("CapabilityBoundingSet=\nRemainAfterExit=1", "CapabilityBoundingSet RemainAfterExit"),
        ("[Unit]\nUser=anna\nRequires=db.service\nRequires=", "Requires User"),
        ("[Unit]\nConditionMemory=1G\nOnFailure=mail.service", "ConditionMemory OnFailure"),
        ("ConditionPathExists=/a\nType=forking", "ConditionPathExists Type"),
        ("RuntimeMaxSec=5\nKillMode=process\nExecStop=a", "ExecStop KillMode"),
        ("ExecStart=b\nExecStartPost=c", "ExecStart ExecStartPost"),
        ("Type=oneshot\nExecStart=b\nTimeoutSec=5", "TimeoutStartSec"),
        ("StandardOutput=tty\nSuccessExitStatus=SIGKILL", "StandardOutput SuccessExitStatus"),
        ("RuntimeDirectory=../a", "RuntimeDirectory"),
        ("ExecStartPre=a ${DIR}/ $HOME $$B ${C:-d}", "DIR"),
        ("ExecStartPre=a $HOME/b", "dollar"),
        ("ExecStartPre=sh -c 'a $CREDENTIALS_DIRECTORY $OWN'", "CREDENTIALS_DIRECTORY"),
        ("EnvironmentFile=/a\nExecStartPre=a $A ${STATE_DIRECTORY}", "STATE_DIRECTORY"),
        ("StateDirectory=a\nExecStopPost=a ${STATE_DIRECTORY} $SERVICE_RESULT", ""),
    ] {
        let found = service(&format!("ExecStart=a\n{text}"));
        assert_eq!((differences(&found).as_str(), found.refusal), (expected, None), "{text}");
    }
    let found = import(&[
        ("a.timer", "[Timer]\nOnCalendar=daily\nOnBootSec=1min\n[Unit]\nRequires=a.service"),
        ("a.service", "[Unit]\nAfter=b.service\n[Service]\nExecStart=a"),
        ("b.timer", "[Timer]\nOnUnitActiveSec=1h\nOnBootSec=1min"),
        ("b.service", TRUE),
        ("b.service.requires/srv.mount", ""),
    ]);
    assert_eq!(Vec::from_iter(found.iter().map(differences)), ["After OnBootSec", "Requires"]);
}

#[test]
fn directories_are_created_and_named_by_their_variables() {
    let root = tempfile::tempdir().unwrap();
    let root = root.path().to_str().unwrap();
    let id = |flag| String::from_utf8(Command::new("id").arg(flag).output().unwrap().stdout);
    let script = script(
        "CacheDirectory=a/b c\nRuntimeDirectory=d\nRuntimeDirectoryMode=0700\n\
         ExecStart=echo ${CACHE_DIRECTORY}/ -${STATE_DIRECTORY}-\n\
         ExecStart=stat -c %%a ${RUNTIME_DIRECTORY}",
    );
    // The script works below a directory of the test, and for the account of the test.
    let script = script.replace("/var/cache", root).replace("/run/", &format!("{root}/"));
    let script = script.replace("$(id -u 'root')", id("-u").unwrap().trim());
    let script = script.replace("$(id -g 'root')", id("-g").unwrap().trim());
    assert_eq!(run_script(&script), format!("{root}/a/b:{root}/c/ --\n700\n0"));
    let exists = |name| fs::exists(format!("{root}/{name}")).unwrap();
    assert_eq!(["a/b", "c", "d"].map(exists), [true, true, false]);
    assert_eq!(
        service("User=a\nStateDirectory=a\nExecStart=a").job["executor_config"]["su"],
        "root"
    );
}

#[test]
fn a_path_is_never_built_from_a_variable_that_is_not_set() {
    for text in ["ExecStart=echo ${DIR}/", "EnvironmentFile=-/nonexistent\nExecStart=echo ${DIR}/"]
    {
        assert!(["1", "2"].contains(&run(text).as_str()), "{text}");
    }
}

#[test]
fn input_and_output_go_where_the_unit_says() {
    let directory = tempfile::tempdir().unwrap();
    let path = directory.path().join("a file");
    for (settings, output, content) in [
        ("StandardOutput=truncate:{}", "0", "a\nb\n"),
        ("StandardOutput=append:{}", "0", "old text\na\nb\n"),
        ("StandardOutput=file:{}\nStandardError=file:{}", "0", "a\nb\ntext\n"),
        ("StandardOutput=truncate:{}\nStandardError=journal", "0", "a\n"),
        ("StandardError=truncate:{}", "a\n0", "b\n"),
        ("StandardOutput=null", "0", "old text\n"),
        ("StandardInput=file:{}\nExecStartPre=cat", "old text\na\n0", "old text\n"),
    ] {
        fs::write(&path, "old text\n").unwrap();
        let settings = settings.replace("{}", path.to_str().unwrap());
        let said = run(&format!("{settings}\nExecStart=sh -c 'echo a; echo b >&2'"));
        let written = fs::read_to_string(&path).unwrap();
        assert_eq!((said.as_str(), written.as_str()), (output, content), "{settings}");
    }
}

const REPORT: &str = "ExecStopPost=sh -c 'echo $SERVICE_RESULT $EXIT_CODE $EXIT_STATUS'";

#[test]
fn commands_at_the_end_learn_how_the_service_ended() {
    for (text, expected) in [
        ("ExecStart=true\nExecStop=echo $SERVICE_RESULT", "success\nsuccess exited 0\n0"),
        ("ExecStart=sh -c 'exit 3'", "exit-code exited 3\n3"),
        ("ExecStart=sh -c 'kill -KILL $$$$'", "signal killed KILL\n137"),
        ("ExecCondition=false\nExecStart=true", "exec-condition\n0"),
        ("ExecStopPost=false\nExecStart=true", "1"),
    ] {
        assert_eq!(run(&format!("{text}\n{REPORT}")), expected, "{text}");
    }
}

#[test]
fn the_clean_up_runs_after_a_timeout_even_if_the_command_ignores_sigterm() {
    for (trap, signal) in [("-", "TERM"), ("\"\"", "KILL")] {
        let text = format!(
            "Type=oneshot\nTimeoutSec=2\n{REPORT}\n\
             ExecStart=sh -c 'trap {trap} TERM; sleep 0.5; echo runs; exec sleep 60'"
        );
        assert_eq!(service(&text).job["executor_config"]["kill_grace"], "4s");
        let mut shell = Command::new("/bin/sh");
        shell.args(["-c", &script(&text)]).process_group(0).stdout(Stdio::piped());
        let mut child = shell.stderr(Stdio::null()).spawn().unwrap();
        let (mut output, mut said) = (BufReader::new(child.stdout.take().unwrap()), String::new());
        output.read_line(&mut said).unwrap();
        killpg(Pid::from_raw(child.id().cast_signed()), Signal::SIGTERM).unwrap();
        output.read_to_string(&mut said).unwrap();
        assert_eq!(said, format!("runs\ntimeout killed {signal}\n"));
        assert_eq!(child.wait().unwrap().code(), Some(143));
    }
}

#[test]
fn a_path_of_the_service_is_only_for_its_commands() {
    let text = "Environment=PATH=/nonexistent\nNice=1\nExecStart=printenv PATH";
    assert_eq!(run(text), "/nonexistent\n0");
}

#[test]
fn timers_that_are_enabled_in_etc_are_found_in_usr_lib() {
    let root = tempfile::tempdir().unwrap();
    let [etc, lib] = ["etc", "usr/lib"].map(|it| root.path().join(it).join("systemd/system"));
    for directory in [etc.join("timers.target.wants"), etc.join("on.service.d"), lib.clone()] {
        fs::create_dir_all(directory).unwrap();
    }
    for name in ["on", "off"] {
        fs::write(lib.join(format!("{name}.timer")), DAILY).unwrap();
        fs::write(lib.join(format!("{name}.service")), TRUE).unwrap();
    }
    fs::write(etc.join("on.service.d/a.conf"), "[Service]\nUser=anna").unwrap();
    for name in ["on.timer", "removed.timer"] {
        let link = etc.join("timers.target.wants").join(name);
        symlink(format!("/usr/lib/systemd/system/{name}"), link).unwrap();
    }
    let import = |directory: &std::path::Path| {
        let units = files::units(&[directory.to_owned()]).unwrap();
        let found = read(&units, &[], None, &Machine::default()).unwrap();
        let brief = |Found { job, refusal, .. }: &Found| {
            json!([job["name"], job["executor_config"]["su"], job["disabled"], refusal.is_some()])
        };
        json!(found.iter().map(brief).collect::<Vec<_>>())
    };
    let on = json!(["on", "anna", null, false]);
    assert_eq!(import(&etc), json!([on, ["removed", null, null, true]]));
    assert_eq!(import(&lib), json!([["off", "root", true, false], on]));
}

#[test]
fn commands_get_the_resource_limits() {
    let show = "ExecStart=prlimit --raw --noheadings -o SOFT,HARD";
    for (setting, option, expected) in [
        ("LimitNOFILE=100:200", "nofile", "100 200"),
        ("LimitFSIZE=1.5K:2G\nEnvironment=PATH=/none", "fsize", "1536 2147483648"),
        ("LimitCPU=1min 500ms", "cpu", "61 61"),
        ("LimitRTTIME=7:20ms", "rttime", "7 20000"),
    ] {
        let text = format!("{setting}\n{show} --{option}");
        assert_eq!(differences(&service(&text)), "");
        assert_eq!(run(&text), format!("{expected}\n0"));
    }
    assert!(run(&format!("LimitNOFILE=99:infinity\n{show} --nofile")).starts_with("99 "));
    let wrong = service("LimitNOFILE=2:1\nLimitNPROC=1K\nExecStart=true");
    assert_eq!(differences(&wrong), "LimitNOFILE LimitNPROC");
}

#[test]
fn machine_is_on_ac_power_unless_only_a_battery_feeds_it() {
    let battery = "b/type=Battery b/status=Discharging";
    for (files, is_on) in [
        (String::new(), true),
        ("a/type=Mains a/online=0".to_owned(), true),
        (format!("{battery} a/type=Mains a/online=0"), false),
        (format!("{battery} c/type=USB c/online=2"), true),
        (format!("{battery} c/type=USB c/online=1 c/device/typec/p/power_role=[source]"), false),
        (format!("{battery} b/scope=Device"), true),
        (format!("{battery} b/status=Full"), true),
    ] {
        let dir = tempfile::tempdir().unwrap();
        for (path, text) in files.split(' ').filter_map(|it| it.split_once('=')) {
            fs::create_dir_all(dir.path().join(path).parent().unwrap()).unwrap();
            fs::write(dir.path().join(path), format!("{text}\n")).unwrap();
        }
        for (value, runs) in [("true", is_on), ("no", !is_on), ("!false", is_on)] {
            let script = script(&format!("ExecStart=echo ran\n[Unit]\nConditionACPower={value}"));
            let script = script.replace("/sys/class/power_supply", dir.path().to_str().unwrap());
            assert_eq!(run_script(&script) == "ran\n0", runs, "{files}: {value}");
        }
    }
}

#[test]
fn required_mount_is_mounted_or_fails_the_run() {
    let dir = tempfile::tempdir().unwrap();
    let fstab = dir.path().join("fstab");
    fs::write(&fstab, "none /no\\040disk tmpfs noauto\n").unwrap();
    for (setting, status, expected) in [
        ("RequiresMountsFor=/var/log /other", 1, "ran\n0"),
        ("RequiresMountsFor=/ \"/no disk/%p\"", 0, "/no disk\nran\n0"),
        ("RequiresMountsFor='/no disk/%p'", 1, "a mount is missing for /no disk/a\n1"),
        ("WantsMountsFor='/no disk'", 1, "is missing for /no disk\nran\n0"),
    ] {
        let text = format!("ExecStart=echo ran\n[Unit]\n{setting}");
        assert_eq!(differences(&service(&text)), "");
        let output = run_script(&format!(
            "export LIBMOUNT_FSTAB={}; mount() {{ echo \"$2\"; return {status}; }}\n{}",
            fstab.display(),
            script(&text).replace("/run/systemd/system", "/no/systemd")
        ));
        assert!(output.ends_with(expected), "{setting}: {output}");
    }
}
