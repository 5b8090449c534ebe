//! Clients of a server whose authority or certificate changes.

use std::process::Command;

use super::{NEW_KEY, OLD_KEY, assert_has, assert_works, set_secret};
use crate::cluster::{Cluster, wait};
use crate::skip::skip;

/// Runs a script beside the data of the first server. Returns all that it has printed.
fn shell(cluster: &Cluster, script: &str) -> Result<String, String> {
    let (mut shell, dir) = (Command::new("/bin/sh"), &cluster.nodes[0].dir);
    let host = cluster.addr_of(0).to_string();
    shell.env_clear().env("HOME", dir).env("PATH", "/usr/bin:/bin").current_dir(dir);
    shell.env("C", env!("CARGO_BIN_EXE_cronclave")).env("CRONCLAVE_LOGIN_FILE", "login");
    shell.env("CRONCLAVE_ADDR", format!("https://{host}:8080")).env("HOST", host);
    let done = shell.args(["-ec", script]).output().map_err(|error| error.to_string())?;
    let said = String::from_utf8_lossy(&[done.stdout, done.stderr].concat()).into_owned();
    if done.status.success() { Ok(said) } else { Err(said) }
}

fn start(cluster: &mut Cluster) {
    cluster.spawn(0);
    wait("the server", || shell(cluster, "CRONCLAVE_LOGIN_FILE=none $C key status").ok());
}

const ROTATE: &str = "$C keygen > key; $C key rotate --key-file key";

#[test]
fn login_follows_the_authority_and_never_goes_back() {
    let cluster = &mut Cluster::prepare(1, 0, &["--https", "--encrypt", OLD_KEY]);
    start(cluster);
    shell(cluster, "$C token create ada --role admin | $C login $HOST").unwrap();
    shell(cluster, &format!("cp login fixed; chmod 400 fixed; {ROTATE}")).unwrap();
    assert_has(&shell(cluster, "CRONCLAVE_LOGIN_FILE=fixed $C whoami").unwrap(), "login again");
    for _ in 0..6 {
        shell(cluster, ROTATE).unwrap();
    }
    shell(cluster, "$C whoami; test $(stat -c %a login) = 600").unwrap();
    cluster.kill(0);
    shell(cluster, "rm -r data").unwrap();
    start(cluster);
    assert_has(&shell(cluster, "$C whoami").unwrap_err(), "is not trusted");
}

#[test]
fn wget_and_curl_accept_the_new_authority_and_three_older_ones() {
    let cluster = &mut Cluster::prepare(1, 0, &["--https", "--encrypt", OLD_KEY]);
    if shell(cluster, "wget --version | grep ssl/gnutls").is_err() {
        return skip("it needs wget with GnuTLS");
    }
    start(cluster);
    let fetch = "for ca in $(ls ca-* | tail -4); do echo $ca
                   wget -nv -t 1 --ca-certificate $ca -O /dev/null $CRONCLAVE_ADDR/health
                   curl -sS --cacert $ca $CRONCLAVE_ADDR/health
                 done";
    shell(cluster, "$C ca > ca-0").unwrap();
    for round in 1..=6 {
        shell(cluster, &format!("{ROTATE}; $C ca > ca-{round}; {fetch}")).unwrap();
    }
}

#[test]
fn next_authority_does_not_certify_the_one_that_it_retires() {
    let cluster = &mut Cluster::prepare(1, 1, &["--encrypt", OLD_KEY]);
    cluster.nodes[1].args.extend(["--tag=name=a0".to_owned(), format!("--encrypt={OLD_KEY}")]);
    [0, 1].into_iter().for_each(|node| cluster.spawn(node));
    cluster.settle(1, 1);
    set_secret(cluster);
    assert_works(cluster, "a0");
    [0, 1].into_iter().for_each(|node| cluster.kill(node));
    cluster.nodes[0].args.push("--https".to_owned());
    start(cluster);
    let rotate = format!("echo {NEW_KEY} > key; $C key rotate --key-file key --wait 1s");
    assert_has(&shell(cluster, &rotate).unwrap_err(), "Step 1");
    wait("the new key", || shell(cluster, "test -e data/trust/secret").ok());
    let chain = shell(cluster, "openssl s_client -showcerts -connect $HOST:8080").unwrap();
    assert_eq!(chain.matches("BEGIN CERTIFICATE").count(), 2, "{chain}");
}

#[test]
fn replaced_certificate_files_are_read_once_they_fit_together() {
    let cluster = &mut Cluster::prepare(1, 0, &[]);
    let issue = "for it in old new; do
                   openssl req -x509 -newkey ed25519 -nodes -subj /CN=$it -keyout $it.key -out $it
                 done; ln -s old cert; cp old.key key; cat old new > ca";
    shell(cluster, issue).unwrap();
    for setting in ["http-cert", "http-key", "tls-cert", "tls-key", "tls-ca"] {
        let file = cluster.nodes[0].dir.join(setting.split_once('-').unwrap().1);
        cluster.nodes[0].args.push(format!("--{setting}-file={}", file.display()));
    }
    cluster.spawn(0);
    let await_served = |name: &str| {
        for port in [8080, 6868] {
            let line = format!("openssl s_client -connect $HOST:{port} | grep ^subject.*{name}");
            wait(&line, || shell(cluster, &line).ok());
        }
    };
    await_served("old");
    shell(cluster, "ln -sf new cert").unwrap();
    wait("both errors", || cluster.log(0).matches("the old one stays").nth(1).map(drop));
    await_served("old");
    shell(cluster, "cat new.key > key").unwrap();
    await_served("new");
}

#[test]
fn server_that_nobody_calls_publishes_its_new_authority() {
    let cluster = &mut Cluster::prepare(2, 0, &["--https", "--encrypt", OLD_KEY]);
    cluster.spawn(1);
    start(cluster);
    shell(cluster, &format!("cp ../s1/data/https-ca.pem before; {ROTATE}")).unwrap();
    wait("the new file", || {
        shell(cluster, "cmp ../s1/data/https-ca.pem before | grep differ").ok()
    });
}
