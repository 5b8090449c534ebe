//! The rules of the house that no lint knows. Each failure names the rule and says what to do.

#![expect(clippy::unwrap_used, reason = "a test fails by unwinding")]

use std::fmt::Write as _;
use std::fs;
use std::path::{Path, PathBuf};

#[path = "tidy/checkers.rs"]
mod checkers;
#[path = "tidy/exports.rs"]
mod exports;
#[path = "tidy/loops.rs"]
mod loops;
#[path = "tidy/manual.rs"]
mod manual;
#[path = "tidy/state_parts.rs"]
mod state_parts;
#[path = "tidy/systems.rs"]
mod systems;

/// The longest line, in columns.
const LINE_LEN_MAX: usize = 100;

/// The longest file, in lines, tests included.
const FILE_LEN_MAX: usize = 800;

/// The crates that decide, so that the same inputs give the same outputs, and which others each of
/// them may use.
const PURE: [(&str, &[&str]); 7] = [
    ("base", &[]),
    ("consensus", &["base"]),
    ("schedule", &["base"]),
    ("jobs", &["base", "schedule"]),
    ("history", &["base", "jobs", "schedule"]),
    ("scheduler", &["base", "jobs", "schedule"]),
    ("core", &["base", "consensus", "history", "jobs", "schedule", "scheduler"]),
];

/// Modules, and the modules of their own crates that they do not use.
const APART: [(&str, &[&str]); 11] = [
    ("codec", &["raft", "leader", "membership"]),
    ("raft", &["leader", "membership"]),
    ("membership", &["raft", "leader"]),
    ("schedule", &["values"]),
    ("executors", &["model", "history"]),
    ("model", &["history"]),
    ("verdict", &["state", "dispatch", "planning", "view"]),
    ("state", &["dispatch", "planning", "view"]),
    ("dispatch", &["planning"]),
    ("node", &["driver", "fuzzing"]),
    ("driver", &["fuzzing"]),
];

/// Folders whose modules do not import each other in a loop.
const WITHOUT_LOOPS: [&str; 26] = [
    "sim/engine/src/check/cluster",
    "sim/engine/src/check/cluster/time_bounds",
    "src/agent/src",
    "src/cli/src",
    "src/base/src/collections",
    "src/consensus/src/raft",
    "src/scheduler/src/dispatch",
    "src/scheduler/src/planning",
    "src/jobs/src/executors",
    "src/jobs/src/history",
    "src/history/src/store",
    "src/jobs/src/model",
    "src/consensus/src/membership",
    "src/core/src/node",
    "src/scheduler/src/state",
    "src/disk/src",
    "src/exec/src",
    "src/formats/src",
    "src/handle/src",
    "src/http/src",
    "src/net/src",
    "src/net/src/peers",
    "src/net/src/trust",
    "src/process/src",
    "src/providers/src",
    "src/telemetry/src",
];

/// The line that a pure crate begins with, after its documentation.
const DENY: &str = "#![deny(clippy::disallowed_methods, clippy::disallowed_types)]";

/// What is never committed. Put together from halves, so that this file does not hold it itself.
const LEFTOVERS: [(&str, &str, &str); 6] = [
    ("FIX", "ME", "do it, or write an issue"),
    ("dbg", "!(", "take it out"),
    ("todo", "!(", "write it, or leave the function out"),
    ("unimplemented", "!(", "write it, or leave the function out"),
    ("#[ign", "ore", "a test that does not run proves nothing: make it run, or delete it"),
    ("should_", "panic", "assert on the value, or move the bug out of reach"),
];

/// Tests that wait for `make test-services`, which the gate runs.
const WITH_SERVERS: &str = "needs a server: make test-services";

/// Tests in modules of these names wait for other targets, which find them by that name.
const LATER: [(&str, &str); 2] =
    [("/long", "long: make test-long"), ("/soak", "longer: make soak")];

struct File {
    /// Its path in the repository.
    path: String,
    text: String,
}

impl File {
    /// The top-level module of a pure crate that it belongs to.
    fn module(&self) -> Option<&str> {
        let (name, inside) = self.path.strip_prefix("src/")?.split_once("/src/")?;
        let module = inside.strip_suffix(".rs")?.split('/').next()?;
        if name == "schedule" && !["fuzzing", "id", "values"].contains(&module) {
            // The other files of that crate form one module.
            return Some(name);
        }
        (PURE.iter().any(|it| it.0 == name) && !["lib", "released"].contains(&module))
            .then_some(module)
    }

    fn is_pure(&self) -> bool {
        self.module().is_some_and(|module| !["planted", "fuzzing"].contains(&module))
    }

    /// Its lines with their numbers, up to the tests at its end. A file of tests has none.
    fn production(&self) -> impl Iterator<Item = (usize, &str)> {
        let is_test = self.path.contains("/tests/") || self.path.ends_with("/tests.rs");
        let lines = self.text.lines().enumerate().map(|(at, line)| (at + 1, line));
        lines.take_while(move |(_, line)| !is_test && *line != "mod tests {")
    }
}

fn root() -> PathBuf {
    PathBuf::from(env!("CARGO_MANIFEST_DIR"))
}

/// Every source file, in the order of their paths.
fn files() -> Vec<File> {
    let mut files = Vec::new();
    for dir in ["src", "sim", "tests", "benches", "fuzz/fuzz_targets"] {
        collect(&root().join(dir), &mut files);
    }
    files.sort_by(|a, b| a.path.cmp(&b.path));
    assert!(files.len() > 50, "the sources were not found");
    files
}

fn collect(dir: &Path, files: &mut Vec<File>) {
    let Ok(entries) = fs::read_dir(dir) else { return };
    for entry in entries {
        let path = entry.unwrap().path();
        if path.is_dir() && !path.ends_with("target") {
            collect(&path, files);
        } else if path.extension().is_some_and(|extension| extension == "rs") {
            let text = fs::read_to_string(&path).unwrap();
            let path = path.strip_prefix(root()).unwrap().to_str().unwrap().to_owned();
            files.push(File { path, text });
        }
    }
}

/// Fails with all that broke `rule`, and what to do about it.
fn report(rule: &str, remedy: &str, broken: &[String]) {
    let mut text = format!("{rule}. {remedy}.\n");
    for place in broken {
        writeln!(text, "  {place}").unwrap();
    }
    assert!(broken.is_empty(), "{text}");
}

fn without_comment(line: &str) -> &str {
    line.split("//").next().unwrap_or_default()
}

#[test]
fn lines_are_short() {
    let mut broken = Vec::new();
    for file in files() {
        for (at, line) in file.text.lines().enumerate() {
            if line.chars().count() > LINE_LEN_MAX {
                broken.push(format!("{}:{}", file.path, at + 1));
            }
        }
    }
    let rule = format!("A line has at most {LINE_LEN_MAX} columns");
    report(&rule, "Break it; cargo fmt leaves comments and long texts alone", &broken);
}

#[test]
fn files_are_short() {
    let long = |file: &File| file.text.lines().count() > FILE_LEN_MAX;
    let name = |file: File| format!("{}: {}", file.path, file.text.lines().count());
    let broken: Vec<String> = files().into_iter().filter(long).map(name).collect();
    let rule = format!("A file has at most {FILE_LEN_MAX} lines, tests included");
    report(
        &rule,
        "Pull its tests out into a file of their own, or a part that has a name",
        &broken,
    );
}

#[test]
fn code_is_ascii() {
    let mut broken = Vec::new();
    for file in files() {
        for (at, line) in file.text.lines().enumerate() {
            if !without_comment(line).is_ascii() {
                broken.push(format!("{}:{}", file.path, at + 1));
            }
        }
    }
    report("Code is ASCII", "Write other characters as \\u{...}; comments may hold them", &broken);
}

#[test]
fn nothing_is_left_over() {
    let mut broken = Vec::new();
    for file in files() {
        for (at, line) in file.text.lines().enumerate() {
            for (first, second, remedy) in LEFTOVERS {
                let later = LATER.iter().find(|(module, _)| file.path.contains(module));
                let is_run = line.contains(later.map_or(WITH_SERVERS, |(_, reason)| reason));
                if line.contains(&format!("{first}{second}")) && !is_run {
                    broken.push(format!("{}:{}: {first}{second}: {remedy}", file.path, at + 1));
                }
            }
        }
    }
    report("Nothing unfinished is committed", "See each", &broken);
}

#[test]
fn arrows_point_one_way() {
    let mut broken = Vec::new();
    for (name, allowed) in PURE {
        let manifest = fs::read_to_string(root().join(format!("src/{name}/Cargo.toml"))).unwrap();
        let lines = manifest.lines().take_while(|line| *line != "[dev-dependencies]");
        let used = lines.filter_map(|line| line.strip_prefix("cronclave-")).map(first_name);
        broken
            .extend(used.filter(|it| !allowed.contains(it)).map(|it| format!("{name} uses {it}")));
    }
    for file in files() {
        let Some((module, others)) = APART.iter().find(|it| file.module() == Some(it.0)) else {
            continue;
        };
        for (at, line) in file.production() {
            for used in used_modules(without_comment(line)) {
                if others.contains(&used) {
                    broken.push(format!("{}:{at}: {module} uses {used}", file.path));
                }
            }
        }
    }
    let rule = "A crate or module uses only those below it, as PURE and APART say";
    report(rule, "Move the type down, or let the module above carry the fact over", &broken);
}

#[test]
fn modules_of_a_folder_have_no_loops() {
    let files = files();
    let sources: Vec<(&str, &str)> =
        files.iter().map(|file| (file.path.as_str(), file.text.as_str())).collect();
    let find = |folder: &&str| {
        let is_there = sources.iter().any(|(path, _)| path.starts_with(folder));
        assert!(is_there, "there is no folder {folder}");
        loops::find(folder, &sources)
    };
    let broken: Vec<String> = WITHOUT_LOOPS.iter().flat_map(find).collect();
    let rule = "The modules of a folder do not import each other in a loop";
    report(rule, "Move what two of them need into a module below both", &broken);
}

/// The top-level modules that a line names by `crate::`.
fn used_modules(line: &str) -> Vec<&str> {
    let mut used = Vec::new();
    for part in line.split("crate::").skip(1) {
        match part.strip_prefix('{') {
            Some(group) => {
                let end = group.find('}').unwrap_or(group.len());
                used.extend(group[..end].split(',').map(|name| first_name(name.trim())));
            }
            None => used.push(first_name(part)),
        }
    }
    used
}

fn first_name(path: &str) -> &str {
    let end = path.find(|c: char| !c.is_alphanumeric() && c != '_').unwrap_or(path.len());
    &path[..end]
}

#[test]
fn the_pure_half_has_no_locks_and_no_tasks() {
    let mut broken = Vec::new();
    // A database takes its file by a shared reference; in memory that needs a lock. So does the
    // reader of the log, which openraft's store shares with the thread that writes.
    let shared = [
        "src/history/src/memory_backend.rs",
        "src/consensus/src/codec/log/reader.rs",
        "src/consensus/src/codec/memory_reader.rs",
    ];
    let hosted =
        |file: &File| file.module() == Some("raft") || shared.contains(&file.path.as_str());
    let pure = |file: &File| file.is_pure() && !hosted(file);
    for file in files().iter().filter(|file| pure(file)) {
        for (at, line) in file.production() {
            let code = without_comment(line);
            for word in
                ["async ", "Mutex", "RwLock", "std::thread", "tokio", "std::fs", "std::net::Tcp"]
            {
                if code.contains(word) {
                    broken.push(format!("{}:{at}: {word}", file.path));
                }
            }
        }
    }
    let rule = "A pure module has no async, no lock, no thread, no file and no socket; the host of \
                openraft, its log reader and the history's file in memory alone excepted";
    report(rule, "Make it an Input and an Output, and let the shell do it", &broken);
}

#[test]
fn every_pure_crate_denies_clocks_and_random_orders() {
    let mut broken: Vec<String> =
        PURE.iter().map(|(name, _)| format!("src/{name}/src/lib.rs")).collect();
    broken.retain(|path| !fs::read_to_string(root().join(path)).unwrap().contains(DENY));
    report("A pure crate denies what .clippy.toml lists", &format!("Add {DENY}"), &broken);
}

/// The workspace takes every folder of `src` as a member. `cargo test` has to reach its tests.
#[test]
fn src_holds_only_crates_of_the_usual_form() {
    let mut broken = Vec::new();
    let workspace = fs::read_to_string(root().join("Cargo.toml")).unwrap();
    let default_members = workspace.split(']').find(|it| it.contains("default-members")).unwrap();
    for entry in fs::read_dir(root().join("src")).unwrap() {
        let path = entry.unwrap().path();
        let name = path.file_name().unwrap().to_str().unwrap();
        let manifest = fs::read_to_string(path.join("Cargo.toml")).unwrap_or_default();
        let is_crate = manifest.contains(&format!("\nname = \"cronclave-{name}\"\n"))
            && path.join("src/lib.rs").exists();
        let map = fs::read_to_string(root().join("src/lib.rs")).unwrap();
        let is_in_map = map.contains(&format!("//! | `{name}` |"));
        let has =
            |file, text: String| fs::read_to_string(root().join(file)).unwrap().contains(&text);
        let is_tested = has("sim/Cargo.toml", format!("\"../src/{name}/src/lib.rs\""))
            || default_members.contains(&format!("\"src/{name}\""));
        if !(is_crate && is_in_map && is_tested
            || ["lib.rs", "main.rs", "released.rs"].contains(&name))
        {
            broken.push(format!("src/{name}"));
        }
    }
    let rule = "src/NAME is the crate cronclave-NAME, with a row in the map of src/lib.rs";
    report(rule, "Move it into a crate, or make it one and add it to default-members", &broken);
}

/// A library of the tests turns that feature on for all crates, so only `cargo build` would fail.
#[test]
fn crates_that_read_the_clock_of_chrono_ask_for_it() {
    let readers = files()
        .into_iter()
        .filter(|it| it.path.starts_with("src/") && it.text.contains("Utc::now"));
    let manifests =
        readers.filter_map(|it| Some(format!("{}/Cargo.toml", it.path.split_once("/src/")?.0)));
    let lacks =
        |path: &String| !fs::read_to_string(root().join(path)).unwrap().contains("[\"now\"]");
    report(
        "A crate names the features that it uses",
        "Add the feature now to chrono",
        &manifests.filter(lacks).collect::<Vec<_>>(),
    );
}

/// To look for examples takes seconds in each crate, so only the package `cronclave` does it.
#[test]
fn examples_are_where_they_run() {
    let mut broken = Vec::new();
    for file in files().iter().filter(|file| file.path != "src/lib.rs") {
        let is_comment = |line: &str| line.starts_with("///") || line.starts_with("//!");
        let lines = file.text.lines().map(str::trim).enumerate().filter(|it| is_comment(it.1));
        let fences = lines.filter(|(_, line)| line[3..].trim().starts_with("```"));
        for (at, _) in
            fences.step_by(2).filter(|(_, line)| line.ends_with(['`']) || line.ends_with("rust"))
        {
            broken.push(format!("{}:{}", file.path, at + 1));
        }
    }
    let remedy = "Move it there or into a test, or mark it as text";
    report("An example in Rust stands in src/lib.rs", remedy, &broken);
}

#[test]
fn every_module_says_what_it_is() {
    let named = |file: &File| !file.path.ends_with("/tests.rs");
    let plain = |file: &File| named(file) && !file.text.starts_with("//!");
    let broken: Vec<String> = files().into_iter().filter(plain).map(|file| file.path).collect();
    report("A file opens with one sentence that says what it is", "Begin it with //!", &broken);
}

#[test]
fn crates_are_not_reached_by_path_of_this_machine() {
    let mut broken = Vec::new();
    for file in files() {
        for (at, line) in file.text.lines().enumerate() {
            if line.contains(concat!("/ho", "me/")) || line.contains(concat!("/ro", "ot/")) {
                broken.push(format!("{}:{}", file.path, at + 1));
            }
        }
    }
    report("No path of one machine is committed", "Make it relative", &broken);
}

fn pages() -> Vec<PathBuf> {
    let folders = ". benches docs docs/guides docs/internals docs/reference fuzz packaging sim \
                   sim/lab src/consensus src/rehearse tests/robustness";
    let mut pages = Vec::new();
    for folder in folders.split(' ') {
        pages.extend(fs::read_dir(root().join(folder)).unwrap().map(|it| it.unwrap().path()));
    }
    pages.retain(|page| page.extension().is_some_and(|extension| extension == "md"));
    pages
}

#[test]
fn files_that_the_pages_name_exist() {
    let (mut named, mut broken) = (0, Vec::new());
    for page in pages() {
        for path in fs::read_to_string(&page).unwrap().split('`') {
            let is_ours = ["src/", "sim/", "tests/"].iter().any(|top| path.starts_with(top));
            let is_pattern = path.contains([' ', '*', '{']) || path.contains("NAME");
            if is_ours && !is_pattern {
                named += 1;
                if !root().join(path).exists() {
                    broken
                        .push(format!("{}: {path}", page.strip_prefix(root()).unwrap().display()));
                }
            }
        }
    }
    assert!(named > 100, "the names were not found");
    report("A file that a page names exists", "Correct the name", &broken);
}

/// The gate does not build the tool that reads these lists.
#[test]
fn paths_of_generated_faults_exist() {
    let read = |name| fs::read_to_string(root().join("sim/src/mutants").join(name)).unwrap();
    let lists = read("folders.txt") + &read("excused.txt");
    let paths = lists.lines().filter_map(|line| line.split(' ').next());
    let paths = Vec::from_iter(paths.filter(|it| it.starts_with("src/")).map(str::to_owned));
    assert!(paths.len() > 10, "the paths were not found");
    let broken = Vec::from_iter(paths.into_iter().filter(|it| !root().join(it).exists()));
    report("The paths in sim/src/mutants exist", "Correct the name", &broken);
}

#[test]
fn links_between_the_pages_lead_somewhere() {
    let mut broken = Vec::new();
    for page in pages() {
        let text = fs::read_to_string(&page).unwrap();
        for link in text.split("](").skip(1).filter_map(|rest| rest.split(')').next()) {
            let path = link.split('#').next().unwrap_or_default();
            let is_here = !path.is_empty() && !path.contains(':');
            if is_here && !page.parent().unwrap().join(path).exists() {
                broken.push(format!("{}: {link}", page.strip_prefix(root()).unwrap().display()));
            }
        }
    }
    report("A link in a page leads to a file", "Correct it", &broken);
}
