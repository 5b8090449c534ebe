//! The library exports no whole crate, so its interface does not grow by accident.

use std::fs;

use super::{report, root, without_comment};

/// The crates whose released items `src/released.rs` lists one by one.
const LISTED: [&str; 7] = ["cli", "config", "disk", "exec", "http", "notify", "telemetry"];

/// Returns the path of everything that the `pub use` and `pub extern crate` of a source export.
fn exported_paths(source: &str) -> Vec<Vec<String>> {
    let code = Vec::from_iter(source.lines().map(without_comment)).join(" ");
    let code = code.replace("pub extern crate ", "pub use ");
    let mut paths = Vec::new();
    for statement in code.split("pub use ").skip(1).filter_map(|rest| rest.split(';').next()) {
        // The beginning of the path for each open brace.
        let mut open: Vec<Vec<String>> = Vec::new();
        for part in statement.split_inclusive(['{', ',', '}']) {
            let text = part.trim_end_matches(['{', ',', '}']).split(" as ").next().unwrap();
            let names = text.split("::").map(str::trim).filter(|it| !["", "self"].contains(it));
            let mut path = open.last().cloned().unwrap_or_default();
            path.extend(names.map(str::to_owned));
            if part.ends_with('{') {
                open.push(path);
                continue;
            }
            if !text.trim().is_empty() {
                paths.push(path);
            }
            if part.ends_with('}') {
                open.pop();
            }
        }
    }
    paths
}

/// Returns whether a path stands for all of a crate, or for all of a module of a listed crate.
fn is_whole(path: &[String]) -> bool {
    let Some(name) = path.first().and_then(|it| it.strip_prefix("cronclave_")) else {
        return false;
    };
    match &path[1..] {
        [] => true,
        [only] if only == "*" => true,
        [.., last] if LISTED.contains(&name) && last == "*" => true,
        [module] if LISTED.contains(&name) => {
            let source = fs::read_to_string(root().join(format!("src/{name}/src/lib.rs"))).unwrap();
            let mut modules = source.lines().filter_map(|line| line.strip_prefix("pub mod "));
            modules.any(|it| it.trim_end_matches([';', ' ', '{']) == module)
        }
        [_, ..] => false,
    }
}

fn whole_exports(source: &str) -> Vec<String> {
    let paths = exported_paths(source).into_iter();
    paths.filter(|path| is_whole(path)).map(|path| path.join("::")).collect()
}

#[test]
fn the_library_exports_no_whole_crate() {
    let mut broken = Vec::new();
    for file in ["src/lib.rs", "src/released.rs"] {
        let source = fs::read_to_string(root().join(file)).unwrap();
        assert!(exported_paths(&source).len() > 10, "the exports of {file} were not found");
        broken.extend(whole_exports(&source).iter().map(|path| format!("{file}: {path}")));
    }
    let rule = format!("The library exports no whole crate, and no whole module of {LISTED:?}");
    report(&rule, "List the released items in src/released.rs", &broken);
}

#[test]
fn whole_exports_are_found_in_each_spelling() {
    for (source, found) in [
        ("pub use cronclave_http as http;", "cronclave_http"),
        ("pub use ::cronclave_net;", "cronclave_net"),
        ("pub extern crate cronclave_exec as exec;", "cronclave_exec"),
        ("pub use cronclave_cli::{run, self as cli};", "cronclave_cli"),
        ("pub use cronclave_net::{\n    tls,\n    *,\n};", "cronclave_net::*"),
        ("pub use cronclave_disk::{Disk, history};", "cronclave_disk::history"),
        ("pub use cronclave_disk::{history::{open, *}, show};", "cronclave_disk::history::*"),
        ("pub use cronclave_disk::{Disk, history::{open as o,}, show,};", ""),
        ("// pub use cronclave_http as http;", ""),
    ] {
        assert_eq!(whole_exports(source).join(" "), found, "{source}");
    }
}
