//! The parts of the replicated state know neither the whole, nor the entry that is being applied.

use super::{files, report, without_comment};

const STATE: &str = "src/scheduler/src/state/";

const PARTS: [&str; 7] = ["alerts", "capacity", "catalog", "flows", "runs", "security", "writes"];

/// Returns the lines of code in the files under `STATE` whose paths `is_meant` accepts, if `breaks`
/// is true for them.
fn find(is_meant: impl Fn(&str) -> bool, breaks: impl Fn(&str) -> bool) -> Vec<String> {
    let mut files = files();
    files.retain(|file| file.path.strip_prefix(STATE).is_some_and(&is_meant));
    assert!(!files.is_empty(), "the files have moved");
    let mut broken = Vec::new();
    for file in files {
        let lines = (1..).zip(file.text.lines()).filter(|(_, line)| breaks(without_comment(line)));
        broken.extend(lines.map(|(at, _)| format!("{}:{at}", file.path)));
    }
    broken
}

#[test]
fn no_part_names_the_state() {
    let names_it = |line: &str| {
        line.split(|c: char| !c.is_alphanumeric()).any(|word| word == "State" || word == "Turn")
    };
    let broken = PARTS.map(|part| find(|path| path.starts_with(&format!("{part}/")), names_it));
    let remedy = "Pass what the part needs, or move the code to state/apply or state/queries";
    report("No part of the state names `State` or `Turn`", remedy, &broken.concat());
}

#[test]
fn the_fields_of_the_parts_are_private() {
    let is_public_field =
        |line: &str| line.starts_with("    pub") && line.ends_with(',') && !line.contains(" fn ");
    let broken = PARTS.map(|part| find(|path| path == format!("{part}/mod.rs"), is_public_field));
    let remedy = "Add a method that keeps the indexes of the part right";
    report("The fields of a part of the state are private", remedy, &broken.concat());
}
