//! Writes the answer to a plan or a diff as text for a terminal.

use std::fmt::Display;

use cronclave_formats::job_definition::yaml;
use cronclave_formats::job_parts;
use cronclave_formats::wording::counted;
use serde_json::Value;
use similar::{ChangeTag, TextDiff};

use crate::cluster_client::{list, plain, text};
use crate::terminal::{Tone, paint};

/// Maximum number of lines about runs, collisions, errors and warnings, each.
const LINES_MAX: usize = 50;

/// Returns the changes, the runs, the collisions and the summary of a plan.
pub(super) fn plan(plan: &Value) -> String {
    let mut all = changes(plan, "will be deleted");
    for (kind, count) in plan["kept"].as_object().into_iter().flatten() {
        let (is, has) = if *count == 1 { ("is", "has") } else { ("are", "have") };
        let kept = number_of(count, kind);
        all += &format!("{kept} {is} in none of the files, but {has} another owner: kept\n");
    }
    let collisions = lines(&plan["collisions"], |it| format!("  ! {}", text(it, "text")));
    if let [only] = list(&plan["changes"])
        && only["kind"] == "job"
        && only["action"] == "create"
        && plan["hidden"] == 0
    {
        return all + &new_job(plan, only) + &collisions;
    }
    all += &placements(plan);
    let runs = lines(&plan["runs"]["jobs"], of_job);
    for (title, lines) in [("Runs", runs), ("Collisions", collisions)] {
        if !lines.is_empty() {
            all += &format!("\n{title}:\n{lines}");
        }
    }
    if let (Some(summary), [_, ..]) = (plan["summary"].as_str(), list(&plan["changes"])) {
        all += &format!("\nPlan: {}\n", plain(summary));
    }
    all
}

/// Returns where, as whom and when the only job of a plan runs.
fn new_job(plan: &Value, change: &Value) -> String {
    let indented = |it: &Value| format!("    {}", text(it, "text"));
    let times = Vec::from_iter(list(&change["next"]).iter().filter_map(Value::as_str)).join(", ");
    let times = match times.as_str() {
        "" if change["after"]["disabled"] == true => "    disabled: it runs only manually\n".into(),
        // Servers before version 0.7 send no times.
        "" => lines(&plan["runs"]["jobs"], indented),
        times => format!("    next: {}\n", plain(times)),
    };
    lines(&plan["placements"]["jobs"], indented) + &times
}

/// Returns where and as whom the new and the moved jobs of an answer run.
pub(crate) fn placements(answer: &Value) -> String {
    let lines = lines(&answer["placements"]["jobs"], of_job);
    if lines.is_empty() { lines } else { format!("\nNodes and accounts:\n{lines}") }
}

fn of_job(entry: &Value) -> String {
    format!("    {}: {}", text(entry, "job"), text(entry, "text"))
}

/// Returns each job and setting that changes. `deleted` is said of those that are deleted.
pub(super) fn changes(plan: &Value, deleted: &str) -> String {
    let mut all = String::new();
    for change in list(&plan["changes"]) {
        let is_job = change["kind"] == "job";
        let title = plain(&if is_job { text(change, "name") } else { title(change) });
        let last =
            change["last"].as_str().map(|it| format!(" ({})", plain(it))).unwrap_or_default();
        all += &match change["action"].as_str() {
            _ if change["renamed_from"].is_string() => {
                format!("~ {} is renamed to {title}\n", plain(&text(change, "renamed_from")))
            }
            Some("create") if is_job => format!("+ {title} is new{last}\n"),
            Some("create") => format!("+ {title} is new{last}\n{}", difference(change)),
            Some("delete") => format!("- {title} {deleted}{last}\n"),
            _ if change["comments"].is_object() && change["before"] == change["after"] => {
                format!("~ {title}{last}\n")
            }
            _ => format!("~ {title}{last}\n{}", difference(change)),
        };
        all += &changed_comments(&change["comments"]);
        all += &blocked_steps(&change["blocks"]);
    }
    all
}

/// Returns a line for each comment that a job loses or gets.
fn changed_comments(comments: &Value) -> String {
    let mut all = String::new();
    for (key, sign, tone) in [("removed", '-', Tone::Bad), ("added", '+', Tone::Good)] {
        for comment in list(&comments[key]).iter().filter_map(Value::as_str) {
            all += &format!("    {}\n", paint(tone, &format!("{sign} {}", plain(comment))));
        }
    }
    all
}

/// Returns a line for each step whose failure blocks others.
fn blocked_steps(blocks: &Value) -> String {
    const NAMED_MAX: usize = 8;
    let all = blocks.as_object().into_iter().flatten().map(|(step, blocked)| {
        let names: Vec<&str> = list(blocked).iter().filter_map(Value::as_str).collect();
        let (named, more) = names.split_at(names.len().min(NAMED_MAX));
        let more =
            if more.is_empty() { String::new() } else { format!(" and {} more", more.len()) };
        format!("    if {step} fails, it blocks {}{more}", named.join(", "))
    });
    lines(&all.collect(), |line| line.as_str().unwrap_or_default().to_owned())
}

/// Returns errors or warnings, one in a line that begins with `level`.
pub(super) fn remarks(remarks: &Value, level: &str) -> String {
    lines(remarks, |it| {
        let mut parts = vec![level.to_owned(), text(it, "position"), title(it), text(it, "text")];
        parts.retain(|part| !part.is_empty());
        parts.join(": ")
    })
}

/// Returns a number of entries or of one kind of them, such as `jobs`; in the singular for one.
pub(super) fn number_of(count: impl Display, plural: &str) -> String {
    let one = if plural == "entries" { "entry" } else { plural.trim_end_matches('s') };
    counted(count, one, plural)
}

fn title(entry: &Value) -> String {
    format!("{} {}", text(entry, "kind"), text(entry, "name")).trim().to_owned()
}

fn lines(entries: &Value, line: impl Fn(&Value) -> String) -> String {
    let entries = list(entries);
    let mut all: String =
        entries.iter().take(LINES_MAX).map(|it| plain(&line(it)) + "\n").collect();
    if entries.len() > LINES_MAX {
        all += "    and more, which --json shows\n";
    }
    all
}

/// Returns the lines that differ. Those of a step or a parameter follow its name.
fn difference(change: &Value) -> String {
    let [mut before, mut after] = [change["before"].clone(), change["after"].clone()];
    if before == after {
        return "    a value changes that is not shown\n".to_owned();
    }
    let (old, new) = (job_parts::take(&mut before), job_parts::take(&mut after));
    let mut all = changed_lines(&before, &after, "    ");
    for (title, _) in old.iter().filter(|(title, _)| new.iter().all(|it| it.0 != *title)) {
        all += &format!("    {}\n", paint(Tone::Bad, &format!("- {} is removed", plain(title))));
    }
    for (title, part) in &new {
        let earlier = old.iter().find(|it| it.0 == *title).map_or(&Value::Null, |it| &it.1);
        if earlier != part {
            let is_new = if earlier.is_null() { " is new" } else { "" };
            all += &format!("    {}{is_new}:\n", plain(title));
            all += &changed_lines(earlier, part, "      ");
        }
    }
    if all.is_empty() { "    the order of the steps changes\n".to_owned() } else { all }
}

fn changed_lines(before: &Value, after: &Value, indent: &str) -> String {
    let [before, after] =
        [before, after].map(|entry| if entry.is_null() { String::new() } else { yaml(entry) });
    let mut all = String::new();
    for change in TextDiff::from_lines(&before, &after).iter_all_changes() {
        let (sign, tone) = match change.tag() {
            ChangeTag::Delete => ('-', Tone::Bad),
            ChangeTag::Insert => ('+', Tone::Good),
            ChangeTag::Equal => continue,
        };
        let line = format!("{sign} {}", plain(change.value().trim_end()));
        all += &format!("{indent}{}\n", paint(tone, &line));
    }
    all
}
