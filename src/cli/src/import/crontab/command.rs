//! Converts the command of a crontab line, with its variables, to the settings of a job.

use std::collections::BTreeMap;

use base64::Engine as _;
use serde_json::json;

use super::origin::{Cron, Kind, Origin};
use crate::import::found::Found;
use crate::import::shell_text::{is_among, is_variable, quoted, variables_in};

/// The default shell of cron, which is also that of the executor.
pub(super) const SHELL: &str = "/bin/sh";

/// Changes to the home directory. Accounts such as `nobody` have none: their commands start in a
/// directory where relative paths do no harm.
const GO_HOME: &str = "cd || cd /proc";

/// Sets the variables of the account, which an agent that runs as a service may lack.
const ACCOUNT: &str = "export LOGNAME=\"$(id -un)\"; export USER=\"$LOGNAME\" \
    HOME=\"${HOME:-$(getent passwd \"$LOGNAME\" | cut -d: -f6)}\"; ";

/// The variables that a crontab sets for the lines after them.
pub(super) type Variables<'a> = BTreeMap<&'a str, Variable<'a>>;

/// The value of a variable.
#[derive(Clone, Copy, Debug)]
pub(super) struct Variable<'a> {
    pub(super) value: &'a str,
    /// Why cron does not set the variable, if it does not.
    pub(super) flaw: Option<&'static str>,
}

/// Takes command and standard input from the rest of a line, as its cron reads them.
pub(super) fn split(text: &str, origin: &Origin, found: &mut Found) {
    let cron = origin.cron;
    if cron == Some(Cron::Busybox) {
        text.clone_into(&mut found.runs);
        return;
    }
    let (command, input) = split_input(text, cron.is_some_and(Cron::is_debian));
    if cron.is_none() && origin.kind != Kind::System && input.is_some() {
        let why = "% ends its command in cronie and Debian's cron, but not in busybox: add --cron \
                   debian, ubuntu, cronie or busybox";
        found.refusal = Some(why.to_owned());
    } else if cron.is_none() && command.contains(r"\\") {
        let why = r"\\ is one backslash in Debian's cron, and two in others: add --cron NAME";
        found.refusal = Some(why.to_owned());
    }
    if let Some(input) = input.filter(|input| !input.is_empty()) {
        let input = base64::engine::general_purpose::STANDARD.encode(input);
        found.job["executor_config"]["payload"] = json!(input);
        found.notes.insert(0, "the text after % is standard input, as in cron".to_owned());
    }
    found.runs = command;
}

/// Splits a line into the command and its standard input, which begins after the first `%`. Each
/// further `%` is a line break, and `\%` is a percent sign. Debian also makes `\\` one backslash.
pub(super) fn split_input(text: &str, is_debian: bool) -> (String, Option<String>) {
    let (mut command, mut chars) = (String::new(), text.chars());
    while let Some(c) = chars.next() {
        match (c, if c == '\\' { chars.next() } else { None }) {
            ('%', _) => {
                let pieces = chars.as_str().split(r"\%").map(|piece| piece.replace('%', "\n"));
                let mut input = pieces.collect::<Vec<_>>().join("%");
                input.extend((!input.is_empty() && !input.ends_with('\n')).then_some('\n'));
                return (command.trim().to_owned(), Some(input));
            }
            (_, Some('%')) => command.push('%'),
            (_, Some('\\')) if is_debian => command.push('\\'),
            (_, next) => command.extend([c].into_iter().chain(next)),
        }
    }
    (command.trim().to_owned(), None)
}

/// Sets the command of a job: the text of its line, with the variables, the directory and the shell
/// that cron gives it.
pub(super) fn complete(found: &mut Found, variables: &Variables<'_>, origin: &Origin) {
    let mut exports = exports(found, variables, origin);
    // The directories of cron come first, so that a name means the same program as before.
    let path = match origin.cron.filter(|_| !variables.contains_key("PATH")) {
        Some(Cron::Debian) => " PATH=\"/usr/bin:/bin:$PATH\"",
        Some(Cron::Cronie) => " PATH=\"/usr/bin:/bin:/usr/sbin:/sbin:$PATH\"",
        Some(Cron::Ubuntu | Cron::Busybox) | None => "",
    };
    exports.push_str(path);
    for name in origin.environment.iter().filter(|it| !variables.contains_key(it.as_str())) {
        found.differences.add(name, "from /etc/environment in cron, here only if the agent has it");
    }
    if found.runs.contains("/run/systemd/system") {
        found.notes.insert(0, "may do nothing on a node with systemd: import its timer".to_owned());
    } else if found.runs.contains("-x /usr/sbin/anacron ||") {
        found.notes.insert(0, "does nothing on a node with anacron: import anacrontab".to_owned());
    }
    let uses_account = found.runs.contains('~')
        || variables_in(&found.runs).any(|name| is_among(name, "HOME LOGNAME USER"));
    let account = if uses_account && origin.kind == Kind::User(None) { ACCOUNT } else { "" };
    // Anacron starts each command in / and with /bin/sh, whatever its variables say.
    let is_anacron = origin.kind == Kind::Anacron;
    let shell = variables.get("SHELL").map(|it| it.value).filter(|_| !is_anacron);
    let command = match shell.filter(|shell| !["", SHELL].contains(shell)) {
        Some(shell) => format!("exec {} -c {}", quoted(shell), quoted(&found.runs)),
        None => found.runs.clone(),
    };
    let go = if is_anacron { "cd /" } else { GO_HOME };
    found.job["executor"] = json!("shell");
    found.job["executor_config"]["shell"] = json!("true");
    found.job["executor_config"]["command"] =
        json!(format!("{account}export{exports}; {go}; {command}"));
}

/// Returns the arguments of `export`, and applies the variables that have a meaning for cron.
fn exports(found: &mut Found, variables: &Variables<'_>, origin: &Origin) -> String {
    let mut exports = String::new();
    let is_cron = origin.kind != Kind::Anacron;
    for (&key, &Variable { value, flaw }) in variables {
        if let Some(flaw) = flaw {
            found.differences.add(key, format!("{flaw}; here the variable is set"));
        }
        match key {
            "CRON_TZ" if !value.is_empty() => {
                found.job["timezone"] = json!(value);
                if !is_cron || origin.cron.is_some_and(|cron| cron != Cron::Cronie) {
                    found.differences.add(key, "moves the schedule here, but only in cronie");
                }
            }
            // Without MAILTO the output goes to the local mailbox of the account too.
            "MAILTO" if value == "root" => found.notes.push("MAILTO sends no mail".to_owned()),
            "MAILTO" if !value.is_empty() => {
                found.differences.add(key, "no mail is sent: set up a notification");
            }
            "MLS_LEVEL" => found.differences.add(key, "the SELinux level is that of the agent"),
            "RANDOM_DELAY" => found.notes.push("RANDOM_DELAY has no effect".to_owned()),
            "TZ" if !variables.contains_key("CRON_TZ") => {
                found.notes.push("TZ applies to the command, not to the schedule".to_owned());
            }
            // Cron does not let a crontab change these.
            "LOGNAME" if is_cron => continue,
            "USER" if origin.cron == Some(Cron::Cronie) => continue,
            _ if !is_variable(key) => {
                found.differences.add(key, "not set, because a shell rejects the name");
                continue;
            }
            _ => {}
        }
        exports.push_str(&format!(" {key}={}", quoted(value)));
    }
    exports
}
