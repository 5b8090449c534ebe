//! Converts crontabs and anacrontabs to jobs that behave as with the [`Cron`] that ran them.

use serde_json::json;

use self::command::{SHELL, Variable, Variables};
pub(crate) use self::origin::Cron;
pub(super) use self::origin::{Kind, Origin};
use super::decode;
use super::found::{Found, Machine};
use super::shell_text::is_among;

mod command;
mod names;
mod origin;
mod schedules;
mod syntax;
#[cfg(test)]
mod tests;

/// Maximum number of jobs in a crontab. Each is compared with the others to find its name.
const JOBS_MAX: usize = 2_000;

/// Maximum length of all variables, in bytes. Each job gets a copy of them.
const VARIABLES_LEN_MAX: usize = 16 << 10;

/// Length of the longest command that Debian's cron takes, in bytes.
const DEBIAN_COMMAND_LEN: usize = 998;

/// Number of jobs and variables that busybox reads from the crontab of a user other than root.
const BUSYBOX_LINES: usize = 255;

/// The name by which the user accepts lines that cron ignores.
const IGNORED: &str = "ignored-by-cron";

/// The name by which the user confirms that the lines have no column for the user.
pub(super) const NO_USER_COLUMN: &str = "no-user-column";

/// Commands that often begin a line, and are not the name of an account.
const COMMANDS: &str = "bash cat cd chronic cp curl date echo env exec export find flock for \
    if ionice java mv nice nohup perl php pwd python python3 rm rsync ruby run-parts sh sleep \
    source sudo systemctl tar test timeout touch umask wget";

/// The fields by which an entry is recognized at the next import, as JSON pointers.
pub(super) const TRAITS: &[&str] = &[
    "/schedule",
    "/timezone",
    "/executor_config/command",
    "/executor_config/payload",
    "/executor_config/su",
];

/// Reads the lines of one crontab.
struct Reader<'a> {
    origin: &'a Origin,
    variables: Variables<'a>,
    /// The first syntax error that Debian's cron would find.
    error: Option<String>,
    /// Whether a line shows that the file has no column for the user.
    has_no_users: bool,
}

/// Reads a crontab. `stem` is the first part of the names of its jobs.
///
/// # Errors
/// If a line is neither a comment, nor a variable, nor a job. The text has the number of the line.
pub(super) fn read(
    bytes: &[u8],
    stem: &str,
    origin: &Origin,
    machine: &Machine,
) -> Result<Vec<Found>, String> {
    let is_busybox = origin.cron == Some(Cron::Busybox);
    let lines = lines(&decode::text(bytes, b"#")?, is_busybox || origin.kind == Kind::Anacron);
    let variables = Variables::from([("SHELL", Variable { value: SHELL, flaw: None })]);
    let mut reader = Reader { origin, variables, error: None, has_no_users: false };
    let (mut all, mut comments, mut count) = (Vec::new(), Vec::new(), 0);
    let is_limited = is_busybox && matches!(&origin.kind, Kind::User(Some(it)) if it != "root");
    for (at, (number, line)) in lines.iter().enumerate() {
        let line = line.trim();
        if line.starts_with('#') {
            comments.push(line);
            continue;
        }
        let above = std::mem::take(&mut comments);
        if line.is_empty() {
            continue;
        }
        count += 1;
        let found = reader.line(line, &above).map_err(|why| format!("line {number}: {why}"))?;
        let is_cut = at + 1 == lines.len() && !decode::ends_with_newline(bytes);
        if is_cut {
            reader.error.get_or_insert_with(|| "the last line has no line end".to_owned());
        }
        let Some(mut found) = found else { continue };
        if all.len() == JOBS_MAX {
            return Err(format!("line {number}: more than {JOBS_MAX} jobs: split the file"));
        }
        if is_cut && origin.cron.map_or(origin.kind == Kind::System, |it| it == Cron::Cronie) {
            found.differences.add(IGNORED, "cron ignores a last line without a line end");
        } else if is_limited && count > BUSYBOX_LINES {
            found.differences.add(IGNORED, format!("busybox reads only {BUSYBOX_LINES} lines"));
        }
        machine.place(&mut found);
        all.push(found);
    }
    all.iter_mut().for_each(|found| reader.judge_by_file(found));
    names::assign(&mut all, stem, machine);
    Ok(all)
}

/// Returns the lines with their numbers. If `continues`, a backslash joins a line with the next.
fn lines(text: &str, continues: bool) -> Vec<(usize, String)> {
    let mut lines: Vec<(usize, String)> = Vec::new();
    for (number, line) in (1..).zip(text.lines()) {
        match lines.last_mut() {
            Some((_, last)) if continues && last.ends_with('\\') => {
                last.pop();
                last.push_str(line);
            }
            Some(_) | None => lines.push((number, line.to_owned())),
        }
    }
    lines
}

impl<'a> Reader<'a> {
    /// Reads a variable or a job, with the `comments` directly above it.
    fn line(&mut self, line: &'a str, comments: &[&str]) -> Result<Option<Found>, String> {
        if let Some((key, variable)) = self.variable(line) {
            self.variables.insert(key, variable);
            let len: usize =
                self.variables.iter().map(|(key, it)| key.len() + it.value.len()).sum();
            return match len > VARIABLES_LEN_MAX {
                true => Err(format!("the variables exceed {VARIABLES_LEN_MAX} bytes")),
                false => Ok(None),
            };
        }
        let (found, columns) = match self.origin.kind {
            Kind::User(_) => (self.cron_job(line, comments), "schedule, command"),
            Kind::System => (self.cron_job(line, comments), "schedule, user, command"),
            Kind::Anacron => (self.anacron_job(line), "period, delay, name, command"),
        };
        let mut found =
            found.ok_or_else(|| format!("{line:?} is neither a job ({columns}) nor a variable"))?;
        command::complete(&mut found, &self.variables, self.origin);
        Ok(Some(found))
    }

    /// Returns name and value if the line sets a variable.
    fn variable(&mut self, line: &'a str) -> Option<(&'a str, Variable<'a>)> {
        let (written_key, written) = line.split_once('=')?;
        let (key, text) = (unquoted(written_key.trim()), written.trim());
        if key.is_empty() || key.contains(char::is_whitespace) {
            return None;
        }
        if self.origin.kind == Kind::Anacron {
            return Some((key, Variable { value: text, flaw: None }));
        }
        let value = unquoted(text);
        let is_broken = text.starts_with(['"', '\'']) && value == text;
        if is_broken || text.is_empty() {
            self.error.get_or_insert_with(|| format!("{key} has no value that it can read"));
        }
        let flaw = if self.origin.cron == Some(Cron::Busybox) {
            let is_plain = written == value && !value.contains([' ', '\t', '#']);
            let is_read = is_among(written_key, "MAILTO PATH SHELL") && is_plain;
            (!is_read).then_some("busybox reads only plain values of MAILTO, PATH and SHELL")
        } else {
            is_broken.then_some("cron rejects a value that goes on after its quotes")
        };
        Some((key, Variable { value, flaw }))
    }

    /// Reads a line of a crontab.
    fn cron_job(&mut self, line: &str, comments: &[&str]) -> Option<Found> {
        let cron = self.origin.cron;
        let mut found = Found::default();
        // In cronie a `-` before the schedule turns off logging, and `-n` before the command mail.
        let mut rest = line.strip_prefix('-').unwrap_or(line);
        let mut has_options = rest != line;
        if cron == Some(Cron::Busybox) {
            // Busybox does not start a line while its last run goes on.
            found.job["concurrency"] = json!("forbid");
            if let Some((kept, cut)) = rest.split_once('#').filter(|_| !rest.starts_with('@')) {
                found.notes.push(format!("runs without \"#{cut}\", a comment for busybox"));
                rest = kept.trim_end();
            }
        }
        self.schedule(&mut rest, &mut found)?;
        self.user(&mut rest, &mut found)?;
        if let Some(command) = rest.strip_prefix("-n").filter(|it| it.starts_with([' ', '\t'])) {
            (rest, has_options) = (command, true);
        }
        if has_options && cron.is_some_and(|cron| cron != Cron::Cronie) {
            found.differences.add(IGNORED, "only cronie runs a line with - or -n");
        }
        if rest.len() > DEBIAN_COMMAND_LEN {
            self.error.get_or_insert_with(|| "a command is too long for it".to_owned());
        }
        command::split(rest, self.origin, &mut found);
        if let Some(title) = names::title(comments) {
            found.job["displayname"] = json!(title);
        }
        Some(found)
    }

    /// Moves the schedule from `rest` to the job.
    fn schedule(&mut self, rest: &mut &str, found: &mut Found) -> Option<()> {
        let cron = self.origin.cron;
        let (schedule, flaw) = if rest.starts_with('@') {
            let [word] = columns(rest)?;
            (word.to_owned(), syntax::flaw(&[word], cron))
        } else {
            let fields = columns(rest)?;
            let schedule = match cron == Some(Cron::Busybox) {
                true => schedules::of_busybox(fields),
                false => schedules::of_cron(fields, &mut found.notes),
            };
            (schedule, syntax::flaw(&fields, cron))
        };
        found.job["schedule"] = json!(schedule);
        if let Some(syntax::Flaw { text, is_error }) = flaw {
            let why = format!("cron rejects {text} or reads it otherwise than Cronclave does");
            found.differences.add("schedule", why);
            if is_error {
                self.error.get_or_insert_with(|| format!("it rejects {text} in a schedule"));
            }
        }
        if rest.starts_with(['*', '?']) {
            found.refusal = Some("its schedule has more than the five fields of cron".to_owned());
        }
        Some(())
    }

    /// Sets the account of the job, and removes its column from `rest` if the file has one.
    fn user(&mut self, rest: &mut &str, found: &mut Found) -> Option<()> {
        let first = rest.split_whitespace().next()?;
        match &self.origin.kind {
            Kind::User(Some(user)) => found.job["executor_config"]["su"] = json!(user),
            Kind::User(None) => {
                let is_name = first.chars().all(|c| c.is_alphanumeric() || "_-.@".contains(c))
                    && !first.starts_with(['.', '-']);
                self.has_no_users |= !is_name || first == *rest || is_among(first, COMMANDS);
                found.notes.push("runs as the agent's account (see --user)".to_owned());
            }
            Kind::System | Kind::Anacron => {
                let [user] = columns(rest).filter(|_| !first.contains('/'))?;
                found.job["executor_config"]["su"] = json!(user);
            }
        }
        Some(())
    }

    /// Reads a line of an anacrontab.
    fn anacron_job(&self, mut line: &str) -> Option<Found> {
        let [period, delay, name] = columns(&mut line)?;
        let hours = self.variables.get("START_HOURS_RANGE").map(|it| it.value);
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

    /// Adds to a job what is only known after the last line.
    fn judge_by_file(&self, found: &mut Found) {
        if let Some(why) = &self.origin.ignored {
            found.differences.add(IGNORED, why);
        }
        if let Some(why) = &self.error
            && self.origin.cron.is_some_and(Cron::is_debian)
        {
            found.differences.add(IGNORED, format!("Debian's cron ignores this file: {why}"));
        }
        let first = found.runs.split_whitespace().next().unwrap_or_default();
        let may_be_user = !self.has_no_users || is_among(first, "root www-data nobody");
        if self.origin.kind == Kind::User(None) && may_be_user {
            let why = format!("{first} is run as the program; if it is a user, add --system");
            found.differences.add(NO_USER_COLUMN, why);
        }
    }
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
