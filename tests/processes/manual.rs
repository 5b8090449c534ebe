//! The manual at `/docs` of real servers, and the links that lead to it.

use std::collections::BTreeMap;
use std::fs;
use std::path::Path;
use std::process::Command;

use cronclave::node::problems::{NAMES, runbook};
use reqwest::{Method, Url};

use crate::cluster::{Cluster, Http, plain_client, wait};

/// Returns the values of an attribute in a page.
fn values<'a>(html: &'a str, attribute: &str) -> Vec<&'a str> {
    let start = format!(" {attribute}=\"");
    html.split(&start).skip(1).filter_map(|rest| rest.split('"').next()).collect()
}

/// Returns the number of Markdown files below a directory.
fn pages_in(dir: &Path) -> usize {
    let paths = fs::read_dir(dir).expect("it exists").map(|it| it.expect("it is ours").path());
    let is_page = |path: &Path| path.extension().is_some_and(|it| it == "md");
    paths.map(|it| if it.is_dir() { pages_in(&it) } else { usize::from(is_page(&it)) }).sum()
}

/// Starts one of three servers, which never has a leader.
fn leaderless(more: &[&str]) -> Cluster {
    let mut cluster = Cluster::prepare(3, 0, more);
    let metrics = format!("--metrics-addr={}:9422", cluster.addr_of(0));
    cluster.nodes[0].args.push(metrics);
    cluster.spawn(0);
    wait("the server", || cluster.get(0, "/docs"));
    cluster
}

#[test]
fn every_link_of_the_manual_works_without_a_leader_and_without_a_valid_token() {
    let (cluster, http) = (leaderless(&[]), Http::new());
    let get = |url: &str| http.call_as(Some("wrong"), Method::GET, url, Vec::new()).unwrap();
    assert_ne!(get(&cluster.url(0, "/v1/jobs")).status, 200);
    let sections = NAMES.iter().chain(&["job-problems"]).map(|name| runbook(name));
    let starts = ["/docs", "/docs/", "/docs?q=quorum"].map(String::from).into_iter();
    let link = |path: String| (Url::parse(&cluster.url(0, &path)).unwrap(), "the code".to_owned());
    let mut links: Vec<(Url, String)> = starts.chain(sections).map(link).collect();
    let (mut pages, mut broken) = (BTreeMap::new(), Vec::new());
    while let Some((mut url, from)) = links.pop() {
        let anchor = url.fragment().map(str::to_owned);
        url.set_fragment(None);
        let answer = pages.entry(url.to_string()).or_insert_with(|| {
            let answer = get(url.as_str());
            if answer.header("content-type").is_some_and(|kind| kind.starts_with("text/html")) {
                let (html, policy) = (&answer.text, answer.header("content-security-policy"));
                assert!(policy.is_some() && values(html, "style").is_empty(), "{url}");
                let base = url.join(values(html, "href")[0]).unwrap();
                let found = [&values(html, "href")[1..], &values(html, "src")].concat();
                let found = found.into_iter().map(|link| base.join(link).unwrap());
                let is_ours = |it: &Url| it.origin() == url.origin() && it.path() != "/";
                links.extend(found.filter(is_ours).map(|it| (it, url.path().to_owned())));
            }
            answer
        });
        let has_anchor = |anchor: &String| answer.text.contains(&format!(" id=\"{anchor}\""));
        if answer.status != 200 || !anchor.as_ref().is_none_or(has_anchor) {
            broken.push(format!("{from}: {}#{}", url.path(), anchor.unwrap_or_default()));
        }
    }
    assert!(broken.is_empty(), "these links lead nowhere: {broken:#?}");
    let is_page = |url: &&String| url.split_once("/docs/").is_some_and(|it| !it.1.contains('.'));
    let files = pages_in(&Path::new(env!("CARGO_MANIFEST_DIR")).join("docs"));
    assert_eq!(pages.keys().filter(is_page).count(), files, "each file is a page");
}

#[test]
fn old_addresses_of_pages_keep_working() {
    let cluster = leaderless(&[]);
    let names = "\
        api apply architecture cli compatibility confinement dial-out executors fleet from-dkron \
        guarantees identity import install internals/log-format internals/quorum \
        internals/simulation internals/snapshot-format keys lab late limits missed-night \
        notifications operating outgoing-http page performance plugins recovery rehearsal \
        reliability report rerun restore runbooks runs schedules security settings shell teams \
        time tutorial upgrade values workflows";
    for name in names.split(' ') {
        assert_eq!(cluster.get(0, &format!("/docs/{name}")).unwrap().status, 200, "{name}");
    }
}

#[test]
fn search_finds_the_section_and_keeps_its_words_text() {
    let cluster = leaderless(&[]);
    let get = |path: &str| cluster.get(0, path).unwrap();
    for (query, section) in [
        ("quorum+lost", "docs/runbooks#quorum_lost"),
        ("CronclaveIsLate", "docs/runbooks#cronclaveislate"),
        ("SSO", "docs/security#sign-in-with-openid-connect"),
        ("RBAC", "docs/security#roles"),
        ("DST", "docs/schedules#when-the-clocks-change"),
        ("retention", "docs/operating#history-retention"),
        ("rolling+upgrade", "docs/upgrade#rolling-upgrade"),
        ("missed+night", "docs/rerun#run-a-missed-night-again"),
    ] {
        let html = get(&format!("/docs?q={query}")).text;
        assert_eq!(values(html.split_once("<ol").unwrap().1, "href")[0], section);
    }
    let none = get("/docs?q=%22%3E%3Cblink%3E");
    assert!(none.text.contains("No section") && !none.text.contains("<blink"), "{none:?}");
    assert_eq!(get(&format!("/docs?q={}", "a".repeat(100))).status, 200);
    assert_eq!(get(&format!("/docs?q={}", "a".repeat(101))).status, 400);
    assert_eq!([get("/docs/nothing").status, get("/docs/late.md").status], [404, 200]);
}

#[test]
fn problems_and_errors_link_to_the_manual_at_the_address_that_was_asked() {
    let cluster = leaderless(&["--page-url", "https://cron.example/ui/"]);
    let metrics = format!("http://{}:9422", cluster.addr_of(0));
    for origin in [cluster.url(0, ""), metrics] {
        let health = wait("the address", || cluster.ask(&format!("{origin}/health?verbose")));
        let link = format!("{origin}/docs/runbooks#not_founded");
        assert_eq!(health.json()["problems"][0]["runbook"], link);
        assert_eq!(cluster.ask(&link).unwrap().status, 200);
    }
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().unwrap();
    let client = plain_client().build().unwrap();
    let call = client.get(cluster.url(0, "/health?verbose")).header("x-forwarded-for", "10.0.0.1");
    let proxied = runtime.block_on(async { call.send().await.unwrap().text().await.unwrap() });
    assert!(proxied.contains("https://cron.example/ui/docs/runbooks#not_founded"), "{proxied}");
    for (line, section) in [("status", "not_founded"), ("job list", "no_leader")] {
        let mut command = Command::new(env!("CARGO_BIN_EXE_cronclave"));
        command.env_clear().args(line.split(' ')).args(["--addr", &cluster.url(0, "")]);
        let output = command.output().unwrap();
        let said = String::from_utf8([output.stdout, output.stderr].concat()).unwrap();
        assert!(said.contains(&cluster.url(0, &runbook(section))), "{said}");
    }
}
