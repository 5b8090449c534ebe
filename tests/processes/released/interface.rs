//! What the program says of its own interface, one line for each thing that a program or script may
//! rely on: commands with their flags and exit codes, calls with their parameters and fields, and
//! metrics.

use std::collections::BTreeSet;
use std::path::Path;
use std::process::{Command, Stdio};

use serde_json::Value;

use super::{OPEN_ENDED, said};
use crate::cluster::{Cluster, wait};

/// Values within values are followed so far.
const DEPTH_MAX: usize = 6;

/// Every command with its flags, from the help of each.
pub(super) fn commands(binary: &Path, offers: &mut BTreeSet<String>) {
    let mut open: Vec<Vec<String>> = vec![Vec::new()];
    while let Some(command) = open.pop() {
        let args: Vec<&str> = command.iter().map(String::as_str).chain(["--help"]).collect();
        let help = said(binary, &args);
        let name = command.join(" ");
        let words = help.split(|c: char| !(c.is_ascii_alphanumeric() || c == '-'));
        let flags = words.filter(|word| word.len() > 2 && word.starts_with("--"));
        offers.extend(flags.map(|flag| format!("flag {name} {flag}")));
        let is_list = |part: &&str| {
            part.lines().next().is_some_and(|it| it.to_lowercase().ends_with("commands:"))
        };
        let names = help.split("\n\n").filter(is_list).flat_map(str::lines).filter_map(|line| {
            // A description that is longer than its line goes on further to the right.
            let line = line.strip_prefix("  ").filter(|line| !line.starts_with(' '))?;
            line.split(' ').next().filter(|name| *name != "help")
        });
        for name in names {
            let child: Vec<String> = command.iter().cloned().chain([name.to_owned()]).collect();
            offers.insert(format!("command {}", child.join(" ")));
            open.push(child);
        }
    }
}

/// How commands end that scripts look at, with a server and without one.
pub(super) fn exit_codes(binary: &Path, cluster: &Cluster, offers: &mut BTreeSet<String>) {
    let nobody = format!("http://{}:8080", cluster.addr_of(7));
    let calls: [(&str, &str); 14] = [
        ("here", "status"),
        ("here", "job list"),
        ("here", "job show released"),
        ("here", "job show none"),
        ("here", "job run released --wait 20s"),
        ("here", "job run none"),
        ("here", "job apply none.yaml -y"),
        ("here", "schedule nonsense"),
        ("here", "token revoke none"),
        ("here", "job list --nonsense"),
        ("nobody", "job list"),
        ("nobody", "log inspect none"),
        ("nobody", "log verify none"),
        ("nobody", "agent --nonsense"),
    ];
    for (who, line) in calls {
        let mut command = Command::new(binary);
        let addr = if who == "here" { cluster.url(0, "") } else { nobody.clone() };
        command.env_clear().env("CRONCLAVE_ADDR", addr).args(line.split(' ')).stdin(Stdio::null());
        let output = command.current_dir(cluster.path("")).output().expect("the binary starts");
        offers.insert(format!("exit code {who}: {line}: {:?}", output.status.code()));
    }
}

/// Every call, as the server describes it.
pub(super) fn calls(cluster: &Cluster, offers: &mut BTreeSet<String>) {
    let whole = wait("the description", || cluster.get(0, "/v1/openapi.json")).json();
    let paths = whole["paths"].as_object().expect("it has calls");
    for (path, methods) in paths {
        for (method, call) in methods.as_object().expect("it is an object") {
            let name = format!("{} {path}", method.to_uppercase());
            let parameters = call["parameters"].as_array().into_iter().flatten();
            for parameter in parameters {
                let place = parameter["in"].as_str().expect("it has a place");
                let word = parameter["name"].as_str().expect("it has a name");
                offers.insert(format!("parameter {name} {place} {word}"));
            }
            let body = &call["requestBody"]["content"]["application/json"]["schema"];
            fields(&whole, &format!("body {name} "), body, DEPTH_MAX, offers);
            for (status, answer) in call["responses"].as_object().into_iter().flatten() {
                offers.insert(format!("status {name} {status}"));
                let schema = &answer["content"]["application/json"]["schema"];
                fields(&whole, &format!("answer {name} "), schema, DEPTH_MAX, offers);
            }
        }
    }
}

fn fields(whole: &Value, at: &str, schema: &Value, depth: usize, found: &mut BTreeSet<String>) {
    if depth == 0 {
        return;
    }
    if let Some(name) = schema["$ref"].as_str().and_then(|path| path.rsplit('/').next()) {
        return fields(whole, at, &whole["components"]["schemas"][name], depth, found);
    }
    for choice in ["anyOf", "oneOf", "allOf"] {
        let choices = schema[choice].as_array().into_iter().flatten();
        choices.for_each(|schema| fields(whole, at, schema, depth, found));
    }
    let kinds = match schema["type"].as_array() {
        Some(kinds) => kinds.iter().filter_map(Value::as_str).collect(),
        None => Vec::from_iter(schema["type"].as_str()),
    };
    for kind in kinds.into_iter().filter(|kind| *kind != "null") {
        found.insert(format!("{at} {kind}"));
    }
    fields(whole, &format!("{at}[]"), &schema["items"], depth - 1, found);
    if OPEN_ENDED.iter().any(|name| at.ends_with(&format!(".{name}"))) {
        return;
    }
    for (name, schema) in schema["properties"].as_object().into_iter().flatten() {
        fields(whole, &format!("{at}.{name}"), schema, depth - 1, found);
    }
}

/// The names and labels of all metrics of a server that has run the job `released`.
pub(super) fn metrics(cluster: &Cluster, offers: &mut BTreeSet<String>) {
    let figures = wait("metrics", || {
        let text = cluster.get(0, "/metrics")?.text;
        text.contains("job_name=\"released\"").then_some(text)
    });
    for line in figures.lines().filter(|line| !line.starts_with('#')) {
        let name = line.rsplit_once(' ').map_or(line, |(name, _)| name);
        // What a build says of itself changes with each.
        let name = name.split("{version").next().unwrap_or(name);
        offers.insert(format!("metric {name}"));
    }
}
