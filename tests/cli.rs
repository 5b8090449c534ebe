//! The binary itself: exit codes, and what it says.

use std::io::{Read, Write};
use std::net::TcpListener;
use std::path::Path;
use std::process::{Command, Output};

/// The binary in a directory of its own, with an environment that says nothing.
fn cronclave(home: &Path, args: &[&str]) -> Output {
    let mut command = Command::new(env!("CARGO_BIN_EXE_cronclave"));
    command.env_clear().env("HOME", home).current_dir(home).args(args);
    command.output().expect("the binary starts")
}

fn text(bytes: &[u8]) -> String {
    String::from_utf8_lossy(bytes).into_owned()
}

#[track_caller]
fn expect(home: &Path, args: &[&str], code: i32, parts: &[&str]) {
    let output = cronclave(home, args);
    let said = text(&output.stdout) + &text(&output.stderr);
    assert_eq!(output.status.code(), Some(code), "{args:?}: {said}");
    for part in parts {
        assert!(said.contains(part), "{args:?} does not say {part:?}: {said}");
    }
}

#[test]
fn an_unknown_flag_exits_2_with_the_nearest_name() {
    let home = tempfile::tempdir().unwrap();
    let home = home.path();
    expect(home, &["agent", "--sever"], 2, &["--sever", "'--server'"]);
    expect(home, &["agent", "--retry-jion", "a"], 2, &["'--retry-join'"]);
    expect(home, &["agnet"], 2, &["agent"]);
    expect(home, &[], 2, &["Usage"]);
    expect(home, &["agent", "--server=maybe"], 2, &["maybe", "true"]);
}

#[test]
fn a_wrong_setting_exits_2_and_a_bad_file_1() {
    let home = tempfile::tempdir().unwrap();
    let home = home.path();
    expect(home, &["agent"], 2, &["--server", "--retry-join"]);
    expect(home, &["agent", "--server", "--raft-multiplier", "0"], 2, &["1 to 10"]);
    expect(home, &["agent", "--server", "--encrypt", "x"], 2, &["16, 24 or 32 bytes in base64"]);
    expect(home, &["agent", "--config", "none.yml"], 1, &["none.yml", "No such file"]);
    std::fs::write(home.join("bad.yml"), "server: true\nretry-join: [a\nx: 1\n").unwrap();
    expect(home, &["agent", "--config", "bad.yml"], 1, &["bad.yml:"]);
    std::fs::write(home.join("bad.json"), "{\n  \"server\": yes\n}").unwrap();
    expect(home, &["agent", "--config", "bad.json"], 1, &["bad.json:2:"]);
}

#[test]
fn print_config_shows_values_and_origins_and_exits_0() {
    let home = tempfile::tempdir().unwrap();
    let home = home.path();
    std::fs::create_dir(home.join(".dkron")).unwrap();
    std::fs::write(home.join(".dkron/dkron.yml"), "server: true\nbootstrap-expcet: 1\n").unwrap();
    let args = ["agent", "--print-config", "--bind-addr", "127.0.0.1", "--node-name", "alpha"];
    let found = home.join(".dkron/dkron.yml").display().to_string();
    let hint = "unknown key bootstrap-expcet; did you mean bootstrap-expect?";
    expect(home, &args, 0, &["alpha", "--node-name", &found, "default", hint]);
    expect(home, &["agent", "--print-config", "--dev"], 0, &["--dev", "127.0.0.1:"]);
}

#[test]
fn the_version_names_the_time_zone_database() {
    let home = tempfile::tempdir().unwrap();
    let parts = [env!("CARGO_PKG_VERSION"), "time zone database"];
    expect(home.path(), &["version"], 0, &parts);
    expect(home.path(), &["--version"], 0, &parts);
}

/// Takes one request and answers it; gives the request's first line.
fn answer(listener: &TcpListener, reply: &str) -> String {
    let (mut stream, _) = listener.accept().expect("a client comes");
    let mut request = Vec::new();
    while !request.windows(4).any(|end| end == b"\r\n\r\n") {
        let mut bytes = [0; 1024];
        let len = stream.read(&mut bytes).expect("the client writes");
        assert_ne!(len, 0, "the request has an end");
        request.extend_from_slice(&bytes[..len]);
    }
    stream.write_all(reply.as_bytes()).expect("the client reads");
    text(&request).lines().next().expect("a request has a first line").to_owned()
}

#[test]
fn leave_asks_the_server_and_prints_what_it_says() {
    let home = tempfile::tempdir().unwrap();
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let url = format!("http://{}", listener.local_addr().unwrap());
    let head = "HTTP/1.1 200 OK\r\ncontent-length: 9\r\nconnection: close\r\n\r\n";
    let server = std::thread::spawn(move || {
        let first = answer(&listener, &format!("{head}{{\"a\":\"b\"}}"));
        let reply = "HTTP/1.1 503 Service Unavailable\r\ncontent-length: 9\r\n\
                     connection: close\r\n\r\nno leader";
        answer(&listener, reply);
        first
    });
    let args = ["leave", "--http-addr", &url, "--rpc-addr", "x:6868"];
    expect(home.path(), &args, 0, &["{\"a\":\"b\"}"]);
    // It would be the server on this machine that leaves, and not the one that is named.
    let args = ["leave", "--rpc-addr", "other:6868"];
    expect(home.path(), &args, 2, &["--http-addr http://other:8080"]);
    expect(home.path(), &["leave", "--http-addr", &url], 1, &["503", "no leader"]);
    assert_eq!(server.join().unwrap(), "POST /v1/leave HTTP/1.1");
    // Refused, or reset if another test starts a process just then, which has the listener too.
    expect(home.path(), &["leave", "--http-addr", &url], 1, &["no answer from"]);
    expect(home.path(), &["leave", "--http-addr", "ftp://a"], 2, &["http://host:port"]);
}

#[test]
fn the_tools_for_data_say_what_they_need() {
    let home = tempfile::tempdir().unwrap();
    let home = home.path();
    for args in [["log", "inspect"], ["log", "verify"], ["log", "repair"], ["raft", "show"]] {
        expect(home, &[&args[..], &["none"]].concat(), 1, &["none is not a data directory"]);
        expect(home, &args, 2, &["<DIR>"]);
    }
    expect(home, &["raft", "recover", "none"], 2, &["--unsafe", "lost for good"]);
    expect(home, &["raft", "recover", "none", "--unsafe"], 1, &["none is not a data directory"]);
    expect(home, &["log", "repair", "none", "--cluster", "x"], 2, &["not a cluster id"]);
    expect(home, &["log", "inspect", "none", "--records", "9..3"], 2, &["expected FROM..TO"]);
    assert_eq!(std::fs::read_dir(home).unwrap().count(), 0, "nothing is made by looking");
}

/// Starts a server that answers `POST` with `answer`, and all else with an empty object.
fn serve(answer: &'static str) -> String {
    let listener = TcpListener::bind("127.0.0.1:0").expect("there is a free port");
    let addr = format!("--addr={}", listener.local_addr().expect("it is bound"));
    std::thread::spawn(move || {
        for mut stream in listener.incoming().flatten() {
            let mut request = [0; 4_096];
            let _ = stream.read(&mut request);
            let answer = if request.starts_with(b"POST") { answer } else { "200 OK\r\n\r\n{}" };
            let _ = write!(stream, "HTTP/1.1 {answer}");
            let _ = stream.shutdown(std::net::Shutdown::Write);
            let _ = stream.read_to_end(&mut Vec::new());
        }
    });
    addr
}

#[test]
fn write_that_gets_a_redirect_or_a_web_page_fails() {
    let home = tempfile::tempdir().unwrap();
    for (answer, reason) in [
        ("301 Moved Permanently\r\nlocation: /new\r\n\r\n", "redirects to /new"),
        ("302 Found\r\nlocation: /login\r\n\r\n", "redirects to /login"),
        ("200 OK\r\ncontent-type: text/html\r\n\r\n<html>", "answers with a web page"),
    ] {
        for command in ["resume", "leave"] {
            expect(home.path(), &[command, &serve(answer)], 1, &[reason]);
        }
    }
}

#[test]
fn control_characters_in_an_error_are_shown_as_text() {
    let home = tempfile::tempdir().unwrap();
    let addr = serve("400 Bad Request\r\n\r\n{\"error\": \"a\\u001b[2J\\rb\"}");
    expect(home.path(), &["resume", &addr], 1, &["a\\u001b[2J\\u000db"]);
}

#[test]
fn help_has_each_command_in_a_group() {
    let home = tempfile::tempdir().unwrap();
    for (args, first, others) in [
        (&["--help"][..], "job", "completions man version help"),
        (&["help", "job"], "create", "help"),
    ] {
        let help = text(&cronclave(home.path(), args).stdout);
        assert!(help.contains(&format!("<COMMAND>\n\nCommon commands:\n  {first} ")), "{help}");
        let lines = help.lines().skip_while(|line| *line != "Other commands:").skip(1);
        let names = Vec::from_iter(lines.map_while(|line| line.split_whitespace().next()));
        assert_eq!(names.join(" "), others, "add new commands to src/cli/src/help.rs");
    }
}

#[test]
fn unknown_command_gets_the_one_that_was_meant() {
    let home = tempfile::tempdir().unwrap();
    for (typed, meant) in [
        ("log hello", "logs hello"),
        ("log verfy", "log verify"),
        ("run hello", "job run hello"),
        ("jobs", "job list"),
        ("history hello", "job history"),
        ("drain a", "node drain"),
        ("job remove a", "job delete"),
        ("job --json ADD a", "job create"),
        ("job lsit", "job list"),
        ("secret create a", "secret set"),
        ("token delete a", "token revoke"),
    ] {
        let tip = format!("did you mean 'cronclave {meant}'?");
        expect(home.path(), &Vec::from_iter(typed.split(' ')), 2, &[&tip]);
    }
    assert!(!text(&cronclave(home.path(), &["job", "reload"]).stderr).contains("tip"));
}

#[test]
fn create_rejects_a_command_that_would_not_run_as_it_reads() {
    let home = tempfile::tempdir().unwrap();
    let create = ["job", "create", "a", &serve("500 Error\r\n\r\n"), "--schedule", "@daily"];
    for (rest, cause) in [
        (&["echo", "a"][..], "-- before the command"),
        (&["--"], "<COMMAND>"),
        (&["--", "echo a | wc"], "add --shell"),
        (&["--shell", "--", "echo", "a  b"], "one script"),
        (&["--", "A=1", "env"], "use --env A="),
        (&["--env", "A=b,c=d", "--tag", "db", "--", "env"], "follows A= is one value"),
        (&["--tag", "db", "--", "env"], "expected KEY=VALUE"),
        (&["--tag", "a=1", "--tag", "a=2", "--", "env"], "given twice"),
    ] {
        expect(home.path(), &[&create, rest].concat(), 2, &[cause]);
    }
}

#[test]
fn disable_reads_the_current_state_and_corrects_a_concurrent_toggle() {
    let home = tempfile::tempdir().unwrap();
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let addr = format!("--addr={}", listener.local_addr().unwrap());
    let server = std::thread::spawn(move || {
        let reply =
            |it| answer(&listener, &format!("HTTP/1.1 200 OK\r\n\r\n{{\"disabled\":{it}}}"));
        [false, false, false, true].map(reply)
    });
    expect(home.path(), &["job", "disable", "a", "--stale", &addr], 0, &["a is disabled"]);
    let one_try = ["GET /v1/jobs/a HTTP/1.1", "POST /v1/jobs/a/toggle HTTP/1.1"];
    assert_eq!(server.join().unwrap()[..], one_try.repeat(2));
}
