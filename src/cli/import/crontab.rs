//! Converts crontabs and anacrontabs to jobs that behave as with cronie and Debian's cron.

use std::collections::BTreeMap;
use std::path::Path;

use base64::Engine as _;
use serde_json::json;

use super::decode;
use super::found::{Found, Machine, is_variable, quoted};

mod names;
mod schedules;
#[cfg(test)]
mod tests;

/// Maximum number of jobs in a crontab. Each is compared with the others to find its name.
const JOBS_MAX: usize = 2_000;

/// Maximum length of all variables, in bytes. Each job gets a copy of them.
const VARIABLES_LEN_MAX: usize = 16 << 10;

/// The default shell of cron, which is also that of the executor.
const SHELL: &str = "/bin/sh";

/// Changes to the home directory. Accounts such as `nobody` have none: their commands start in a
/// directory where relative paths do no harm.
const GO_HOME: &str = "cd || cd /proc";

/// The fields by which an entry is recognized at the next import, as JSON pointers.
pub(super) const TRAITS: &[&str] = &[
    "/schedule",
    "/timezone",
    "/executor_config/command",
    "/executor_config/payload",
    "/executor_config/su",
];

/// The kinds of crontabs. Their content does not tell them apart: `php` may be a user or a program.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Kind {
    /// Schedule and command, with the name of the user if it is known.
    User(Option<String>),
    /// Schedule, user and command.
    System,
    /// Period, delay, name and command.
    Anacron,
}

impl Kind {
    /// Returns the kind of crontab that cron expects at this absolute path.
    pub(super) fn of_path(path: &Path) -> Self {
        let is_in = |directory: &str| path.parent().is_some_and(|it| it.ends_with(directory));
        if path.ends_with("etc/crontab") || is_in("cron.d") {
            Self::System
        } else if path.ends_with("anacrontab") {
            Self::Anacron
        } else {
            let spools = ["spool/cron", "cron/crontabs", "cron/tabs", "etc/crontabs"];
            let name = path.file_name().filter(|_| spools.into_iter().any(is_in));
            Self::User(name.map(|name| name.to_string_lossy().into_owned()))
        }
    }
}

/// The variables that a crontab sets for the lines after them.
type Variables<'a> = BTreeMap<&'a str, &'a str>;

/// Reads a crontab. `stem` is the first part of the names of its jobs.
///
/// # Errors
/// If a line is neither a comment, nor a variable, nor a job. The text has the number of the line.
pub(super) fn read(
    bytes: &[u8],
    stem: &str,
    kind: &Kind,
    machine: &Machine,
) -> Result<Vec<Found>, String> {
    let lines = lines(&decode::text(bytes, b"#")?, kind);
    let mut variables = Variables::from([("SHELL", SHELL)]);
    let (mut all, mut comments) = (Vec::new(), Vec::new());
    for (number, line) in &lines {
        let line = line.trim();
        if line.starts_with('#') {
            comments.push(line);
            continue;
        }
        let above = std::mem::take(&mut comments);
        if let Some((key, value)) = variable(line) {
            variables.insert(key, value);
            let len: usize = variables.iter().map(|(key, value)| key.len() + value.len()).sum();
            if len > VARIABLES_LEN_MAX {
                return Err(format!(
                    "line {number}: the variables exceed {VARIABLES_LEN_MAX} bytes"
                ));
            }
        } else if !line.is_empty() {
            if all.len() == JOBS_MAX {
                return Err(format!("line {number}: more than {JOBS_MAX} jobs: split the file"));
            }
            let (found, columns) = match kind {
                Kind::User(_) => (cron_job(line, kind, &above), "schedule, command"),
                Kind::System => (cron_job(line, kind, &above), "schedule, user, command"),
                Kind::Anacron => (anacron_job(line, &variables), "period, delay, name, command"),
            };
            let mut found = found.ok_or_else(|| {
                format!("line {number}: {line:?} is neither a job ({columns}) nor a variable")
            })?;
            add_command(&mut found, &variables);
            machine.place(&mut found);
            all.push(found);
        }
    }
    names::assign(&mut all, stem, machine);
    Ok(all)
}

/// Returns the lines with their numbers. Only anacron continues a line after a backslash.
fn lines(text: &str, kind: &Kind) -> Vec<(usize, String)> {
    let mut lines: Vec<(usize, String)> = Vec::new();
    for (number, line) in (1..).zip(text.lines()) {
        match lines.last_mut() {
            Some((_, last)) if *kind == Kind::Anacron && last.ends_with('\\') => {
                last.pop();
                last.push_str(line);
            }
            Some(_) | None => lines.push((number, line.to_owned())),
        }
    }
    lines
}

/// Returns name and value if the line sets a variable.
fn variable(line: &str) -> Option<(&str, &str)> {
    let (key, value) = line.split_once('=')?;
    let key = unquoted(key.trim());
    (!key.is_empty() && !key.contains(char::is_whitespace)).then(|| (key, unquoted(value.trim())))
}

fn unquoted(value: &str) -> &str {
    let inner = |quote: char| value.strip_prefix(quote)?.strip_suffix(quote);
    inner('"').or_else(|| inner('\'')).unwrap_or(value)
}

/// Removes the first `N` columns from `rest` and returns them, if more text follows.
fn columns<'a, const N: usize>(rest: &mut &'a str) -> Option<[&'a str; N]> {
    let mut columns = [""; N];
    for column in &mut columns {
        let (word, more) = rest.split_once(char::is_whitespace)?;
        (*column, *rest) = (word, more.trim_start());
    }
    Some(columns)
}

/// Reads a line of a crontab, with the `comments` directly above it.
fn cron_job(line: &str, kind: &Kind, comments: &[&str]) -> Option<Found> {
    // In cronie a `-` before the schedule turns off logging, and `-n` before the command mail.
    let mut rest = line.strip_prefix('-').unwrap_or(line);
    let mut found = Found::default();
    found.job["schedule"] = match rest.starts_with('@') {
        true => json!(columns::<1>(&mut rest)?[0]),
        false => json!(schedules::of_cron(columns(&mut rest)?, &mut found.notes)),
    };
    let first = rest.split_whitespace().next()?;
    if first.starts_with(['*', '?']) {
        found.refusal = Some("its schedule has more than the five fields of cron".to_owned());
    }
    match kind {
        Kind::User(Some(user)) => found.job["executor_config"]["su"] = json!(user),
        Kind::User(None) if ["root", "www-data", "nobody"].contains(&first) => {
            found.refusal = Some(format!(
                "its command is {first}: add --system if that is a user, otherwise --user NAME"
            ));
        }
        Kind::User(None) => found.notes.push("runs as the agent's account (see --user)".to_owned()),
        Kind::System | Kind::Anacron => {
            let [user] = columns(&mut rest).filter(|_| !first.contains('/'))?;
            found.job["executor_config"]["su"] = json!(user);
        }
    }
    let (command, input) = split_input(rest.strip_prefix("-n ").unwrap_or(rest));
    if !input.is_empty() {
        let input = base64::engine::general_purpose::STANDARD.encode(input);
        found.job["executor_config"]["payload"] = json!(input);
        found.notes.insert(0, "the text after % is standard input, as in cron".to_owned());
    }
    if command.contains(r"\\") {
        found.notes.push(r"\\ stays as in cronie; Debian's cron makes it \".to_owned());
    }
    if let Some(title) = names::title(comments) {
        found.job["displayname"] = json!(title);
    }
    Some(Found { runs: command, ..found })
}

/// Reads a line of an anacrontab.
fn anacron_job(mut line: &str, variables: &Variables<'_>) -> Option<Found> {
    let [period, delay, name] = columns(&mut line)?;
    let hours = variables.get("START_HOURS_RANGE").copied();
    let (schedule, days) = schedules::of_anacron(period, delay.parse().ok()?, hours)?;
    let job = json!({
        "displayname": name,
        "schedule": schedule,
        "concurrency": "forbid",
        "misfire": "latest",
        "misfire_grace": format!("{}h", u32::from(days) * 24),
        "executor_config": { "su": "root" },
    });
    let notes = vec!["runs at fixed times, and late if it has missed one".to_owned()];
    Some(Found { job, notes, runs: line.to_owned(), ..Found::default() })
}

/// Sets the command of a job: the text of its line, with the variables, the directory and the shell
/// that cron gives it.
fn add_command(found: &mut Found, variables: &Variables<'_>) {
    let mut exports = String::new();
    for (&key, &value) in variables {
        match key {
            "CRON_TZ" if !value.is_empty() => found.job["timezone"] = json!(value),
            "MAILTO" if !value.is_empty() => found.notes.push("MAILTO sends no mail".to_owned()),
            "RANDOM_DELAY" => found.notes.push("RANDOM_DELAY has no effect".to_owned()),
            "TZ" if !variables.contains_key("CRON_TZ") => {
                found.notes.push("TZ applies to the command, not to the schedule".to_owned());
            }
            // Cron does not let a crontab change this one.
            "LOGNAME" => continue,
            _ if !is_variable(key) => {
                found
                    .notes
                    .push(format!("the variable {key} is not set: a shell rejects its name"));
                continue;
            }
            _ => {}
        }
        exports.push_str(&format!(" {key}={}", quoted(value)));
    }
    if found.runs.contains("/run/systemd/system") {
        found.notes.insert(0, "may do nothing on a node with systemd: import its timer".to_owned());
    }
    let command = match variables.get("SHELL").filter(|shell| !["", SHELL].contains(shell)) {
        Some(shell) => format!("exec {} -c {}", quoted(shell), quoted(&found.runs)),
        None => found.runs.clone(),
    };
    found.job["executor"] = json!("shell");
    found.job["executor_config"]["shell"] = json!("true");
    found.job["executor_config"]["command"] =
        json!(format!("export{exports}; {GO_HOME}; {command}"));
}

/// Splits a line into the command and its standard input, which begins after the first `%`. Each
/// further `%` is a line break, and `\%` is a percent sign.
fn split_input(text: &str) -> (String, String) {
    let (mut command, mut input) = (String::new(), String::new());
    let mut is_input = false;
    let mut chars = text.chars();
    while let Some(c) = chars.next() {
        let to = if is_input { &mut input } else { &mut command };
        match c {
            '\\' => match chars.next() {
                Some('%') => to.push('%'),
                next => to.extend(['\\'].into_iter().chain(next)),
            },
            '%' if is_input => input.push('\n'),
            '%' => is_input = true,
            other => to.push(other),
        }
    }
    if !input.is_empty() && !input.ends_with('\n') {
        input.push('\n');
    }
    (command.trim().to_owned(), input)
}
