//! Converts the conditions and assertions of a unit to lines of a shell script.

use super::unit::Unit;
use super::words::{self, Dollar};
use crate::import::shell_text::quoted;

/// Conditions on files, each with a shell command that tests the path `{}`.
const TESTS: [(&str, &str); 8] = [
    ("PathExists", "[ -e {} ]"),
    ("PathExistsGlob", "ls -d {} >/dev/null 2>&1"),
    ("PathIsDirectory", "[ -d {} ]"),
    ("PathIsSymbolicLink", "[ -L {} ]"),
    ("PathIsMountPoint", "mountpoint -q {}"),
    ("DirectoryNotEmpty", "[ -n \"$(ls -A {}/ 2>/dev/null)\" ]"),
    ("FileNotEmpty", "{ [ -f {} ] && [ -s {} ]; }"),
    ("FileIsExecutable", "{ [ -f {} ] && [ -x {} ]; }"),
];

/// The shell function `visible`. systemd looks for files as root. For another account a file in a
/// closed directory must not pass for a missing one.
pub(super) const VISIBLE: &str = "visible() { _dir=$1; \
    until _dir=$(dirname \"$_dir\"); [ -d \"$_dir\" ]; do :; done; \
    [ -x \"$_dir\" ] || { echo \"cannot look for $1: no access to $_dir\" >&2; exit 1; }; }\n";

/// Returns the lines that end a script unless the conditions and assertions of a unit hold. With
/// `checks_access` they use [`VISIBLE`].
pub(super) fn take(unit: &mut Unit, checks_access: bool) -> Result<String, String> {
    let mut lines = String::new();
    for (family, code) in [("Condition", 0), ("Assert", 1)] {
        let (mut all, mut any) = (Vec::new(), Vec::new());
        for (name, test) in TESTS {
            for value in unit.take_all(&format!("{family}{name}")) {
                let path = value.trim_start_matches(['|', '!', ' ']);
                let not = if value[..value.len() - path.len()].contains('!') { "! " } else { "" };
                let setting = format!("{family}{name}={value}");
                words::check_absolute(path, &setting)?;
                let plain = words::shell(path, unit, Dollar::Plain)?;
                if checks_access {
                    let inside = if name == "DirectoryNotEmpty" { "/." } else { "" };
                    lines.push_str(&format!("visible {plain}{inside}\n"));
                }
                let path = if name.ends_with("Glob") { words::pattern(path, unit)? } else { plain };
                let list = if value.starts_with('|') { &mut any } else { &mut all };
                list.push((format!("{not}{}", test.replace("{}", &path)), setting));
            }
        }
        // Of the conditions with `|`, one has to hold.
        all.extend(any.into_iter().reduce(|a, b| (a.0 + " || " + &b.0, a.1 + " or " + &b.1)));
        for (test, name) in all {
            let message = quoted(&format!("not run: {name} does not hold"));
            lines.push_str(&format!("{test} || {{ echo {message}; exit {code}; }}\n"));
        }
    }
    Ok(lines)
}
