//! Warnings about commands and variables that are valid, but do not do what they would do in a
//! terminal: [`Executor::warnings`].

use super::command_words::{Within, split_and_watch};
use super::executor::Executor;
use super::references::{self, Kinds, RunFact, Subject};
use super::script::failures::ignores_failure;
use super::secret_refs;
use super::values::{Quoted, flag};
use super::variables::{self, environment};
use crate::collections::string_map::StringMap;

/// Programs that pass their arguments to a shell.
const SHELL_STARTERS: [&str; 2] = ["ssh", "watch"];

const LAST_LINE: &str = "the command goes on after a line has failed, and only its last line \
                         decides the outcome: begin it with set -e, or set +e if that is meant";

impl Executor {
    /// Returns how the command and the variables in `config` may differ from what their author
    /// meant. Such settings keep the meaning that they have in Dkron.
    pub fn warnings(self, config: &StringMap) -> Vec<String> {
        let mut all = self.command_warnings(config);
        all.extend(config.iter().find_map(|(_, text)| date_with_time(text)));
        all
    }

    fn command_warnings(self, config: &StringMap) -> Vec<String> {
        // The value of a reference is a plain part of its word.
        let text = |key| {
            let text = config.get(key).unwrap_or_default();
            references::replace(text, Kinds::ALL, |_| Some("value".to_owned()))
        };
        let in_command = match self {
            Self::Http | Self::Message(_) | Self::Plugin => return Vec::new(),
            Self::Shell if flag(text("shell").trim()) == Some(true) => {
                let command = text("command");
                script(&command).or_else(|| ignores_failure(&command).then(|| LAST_LINE.to_owned()))
            }
            Self::Shell | Self::Exec | Self::Kubernetes => self.without_shell(&text("command")),
            Self::Docker | Self::Ecs => {
                let command = text(if self == Self::Ecs { "overrides" } else { "command" });
                let is_list = command.split_whitespace().next().is_some_and(|it| it.contains(','));
                self.without_shell(&command).filter(|_| !is_list)
            }
        };
        in_command.into_iter().chain(variables(self.trimmed_env(&text("env")))).collect()
    }

    /// Returns the setting `env` without the white space that the executor ignores.
    pub(super) fn trimmed_env(self, env: &str) -> &str {
        if self.is_process() { env } else { env.trim() }
    }

    /// Warns of the first shell syntax in a command that is only split into words.
    fn without_shell(self, command: &str) -> Option<String> {
        let command = command.trim();
        let (mut certain, mut in_quotes) = (None, None);
        let words = split_and_watch(command, |at, within| {
            let (before, rest) = command.split_at(at);
            // Kubernetes itself replaces `$(NAME)`.
            if self == Self::Kubernetes && is_pod_variable(rest) {
                return;
            }
            if within == Within::Nothing && certain.is_none() {
                certain = expansion(rest).or_else(|| unquoted_syntax(before, rest));
            } else if within == Within::Double {
                in_quotes = in_quotes.or_else(|| expansion(rest));
                certain = certain.or_else(|| lost_backslash(rest));
            }
        });
        let words = words.ok()?;
        // In `sh -c "echo $HOME"`, another program reads the text in quotes.
        let is_passed_on = words.words.iter().any(|word| {
            (word.starts_with('-') && word.len() <= 5 && word.ends_with('c'))
                || SHELL_STARTERS.contains(&word.rsplit('/').next().unwrap_or_default())
        });
        let operator = words.operator.map(|_| "operators such as > | & and ; are plain arguments");
        let effect = certain.or(operator).or(in_quotes.filter(|_| !is_passed_on))?;
        let remedy = match self == Self::Shell {
            true => "set shell to \"true\"",
            false => "write sh -c '...'",
        };
        Some(format!(
            "the command runs without a shell, so {effect}: {remedy}, or put plain text in single \
             quotes"
        ))
    }
}

/// Warns of a date of the run whose format has a time of day. Stored jobs name their files that
/// way, so it stays the time of the run: with midnight, runs would overwrite earlier files.
fn date_with_time(text: &str) -> Option<String> {
    let found = references::valid(text, Kinds::ALL).find(|it| {
        matches!(it.subject, Subject::Run(RunFact::Date | RunFact::PreviousDate))
            && it.dates.shows_time()
    })?;
    Some(format!(
        "{} has the time of day of the run: for midnight write format=%FT00:00:00, and otherwise \
         time instead of date",
        found.text
    ))
}

fn is_pod_variable(rest: &str) -> bool {
    let name = rest.strip_prefix("$(").unwrap_or_default();
    name.trim_start_matches(is_in_name).starts_with(')') && !name.starts_with(char::is_lowercase)
}

fn is_in_name(c: char) -> bool {
    c.is_ascii_alphanumeric() || c == '_'
}

/// Describes the variable or the command substitution with which `rest` begins.
fn expansion(rest: &str) -> Option<&'static str> {
    if rest.starts_with('`') || rest.starts_with("$(") {
        return Some("commands in $(...) or backquotes do not run");
    }
    let name = rest.strip_prefix('$').filter(|_| !rest.starts_with(secret_refs::OPENING))?;
    let is_variable = name.starts_with(|c: char| c.is_ascii_alphabetic() || matches!(c, '_' | '{'));
    is_variable.then_some("variables with $ are not replaced")
}

/// Describes the backslash with which `rest` begins, if a shell would keep it in double quotes.
fn lost_backslash(rest: &str) -> Option<&'static str> {
    let is_kept = !rest.strip_prefix('\\')?.starts_with(['"', '\\', '$', '`', 'n', 't']);
    is_kept.then_some("a backslash in double quotes is dropped")
}

/// Describes the syntax with which `rest` begins, if a shell knows it outside quotes.
fn unquoted_syntax(before: &str, rest: &str) -> Option<&'static str> {
    let begins_word = before.is_empty() || before.ends_with(char::is_whitespace);
    let mut chars = rest.chars();
    match (chars.next()?, chars.next()) {
        // An indented line, or one with an option, continues the list of arguments.
        ('\n', Some(next)) if !next.is_whitespace() && next != '-' => {
            Some("its lines are one command, with the later lines as arguments")
        }
        ('\\', Some('\n' | '\r')) => Some("a backslash makes the end of its line an argument"),
        ('*', _) => Some("* does not match files"),
        ('~', None | Some('/' | ' ')) if begins_word => Some("~ is not the home directory"),
        ('#', Some(' ')) if begins_word => Some("# does not begin a comment"),
        _ => None,
    }
}

/// Warns of a script that `/bin/sh` reads otherwise than it was written.
fn script(script: &str) -> Option<String> {
    if script.contains("\r\n") {
        let text = "the command has the line ends of Windows, and /bin/sh takes the carriage \
                    return for a part of the last word: convert them";
        return Some(text.to_owned());
    }
    let first = script.trim_start().lines().next()?;
    let is_sh = first.split_whitespace().any(|word| word == "sh" || word.ends_with("/sh"));
    if first.starts_with("#!") && (!is_sh || first.contains(" -")) {
        return Some(format!(
            "the line {} has no effect, because /bin/sh runs the command: start the interpreter \
             in the command, or remove the line",
            Quoted::new(first)
        ));
    }
    let mut of_bash = None;
    // A script need not consist of words, and what was seen before an error still counts.
    drop(split_and_watch(script, |at, within| {
        let is_there = |mark: &&str| within == Within::Nothing && script[at..].starts_with(mark);
        of_bash = of_bash.or_else(|| ["&>", "[[ "].into_iter().find(is_there));
    }));
    // A here-document is for another program.
    let mark = of_bash.filter(|_| !script.contains("<<"))?.trim();
    Some(format!(
        "{mark} is syntax of bash, which /bin/sh misreads on Debian and Ubuntu: write {}, or bash \
         -c '...'",
        if mark == "&>" { "> FILE 2>&1" } else { "[ ... ]" }
    ))
}

/// Warns of the first variable in the setting `env` that is written as in a shell.
fn variables(env: &str) -> Option<String> {
    let first = env.split(',').find(|part| !part.trim().is_empty())?;
    let is_list = variables::object(env).is_none();
    if is_list && !first.contains('=') && secret_refs::names(first).next().is_none() {
        return Some("the first entry of env is ignored: expected NAME=VALUE".to_owned());
    }
    environment(env).into_iter().find_map(|(name, value)| {
        let is_upper = |text: &str| text.starts_with(|c: char| c.is_ascii_uppercase());
        let is_assignment =
            |word: &str| is_upper(word) && word.trim_start_matches(is_in_name).starts_with('=');
        let is_quoted = |mark| value.len() > 1 && value.starts_with(mark) && value.ends_with(mark);
        let effect = if is_list && value.split_whitespace().skip(1).any(is_assignment) {
            "includes the next variable: separate variables by commas"
        } else if is_list && value.ends_with('\n') {
            "ends with a line break: write env on one line"
        } else if is_list && (is_quoted('"') || is_quoted('\'')) {
            "includes its quotes: leave them out"
        } else if value.split('$').skip(1).any(|rest| is_upper(rest.trim_start_matches('{'))) {
            "has a variable with $, which is not replaced: set it in the command"
        } else {
            return None;
        };
        Some(format!("the value of {} in env {effect}", Quoted::new(&name)))
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn warnings(executor: &str, key: &str, text: &str) -> Vec<String> {
        let (executor, shell) = match executor {
            "script" => ("shell", "true"),
            other => (other, ""),
        };
        let config = [(key, text), ("shell", shell)];
        Executor::of(executor).warnings(&config.map(|(k, v)| (k.into(), v.into())).into())
    }

    #[test]
    fn shell_syntax_that_has_no_effect_gets_one_warning() {
        for (executor, key, text, part) in [
            ("shell", "command", "mkdir -p out\ntouch done\n", "its lines are one command"),
            ("shell", "command", "mkdir out\r\n\r\ntouch done", "set shell to"),
            ("shell", "command", "curl \\\n  -s url", "a backslash"),
            ("shell", "command", "rm -r /srv/$DAY", "variables with $"),
            ("shell", "command", "echo \"${DAY}\"", "variables with $"),
            ("shell", "command", "tar cf $(date +%F).tar a", "do not run"),
            ("shell", "command", "echo `date`", "do not run"),
            ("shell", "command", "rm -f /tmp/*.log", "* does not match"),
            ("shell", "command", "mkdir -p ~/out", "home directory"),
            ("shell", "command", "rm a # not b", "comment"),
            ("shell", "command", r#"grep "a\.b" c"#, "is dropped"),
            ("exec", "command", "a\nb", "sh -c"),
            ("docker", "command", "echo a && backup", "operators"),
            ("kubernetes", "command", "echo $(date)", "do not run"),
            ("ecs", "overrides", "echo a > b", "operators"),
            ("script", "command", "mkdir a\r\ntouch b\r\n", "line ends of Windows"),
            ("script", "command", "#!/bin/bash\necho a", "has no effect"),
            ("script", "command", "#!/bin/sh -e\nfalse\ntrue", "has no effect"),
            ("script", "command", "cd /a\necho done", "begin it with set -e"),
            ("script", "command", "a || exit; b; # c\nd", "set -e"),
            ("script", "command", "for a in b; do\n c\ndone\necho", "set -e"),
            ("script", "command", "a=$(b)\nc $a", "set -e"),
            ("script", "command", "backup &> log", "> FILE 2>&1"),
            ("script", "command", "if [[ -f a ]]; then b; fi", "[[ is syntax of bash"),
            ("shell", "env", "A=1 B=2", "\"A\" in env includes the next variable"),
            ("docker", "env", "A=1\nB=2\n", "includes the next variable"),
            ("shell", "env", "A=1\n", "ends with a line break"),
            ("shell", "env", "A=1,B=\"b c\"", "\"B\" in env includes its quotes"),
            ("shell", "env", "PATH=/opt/bin:$PATH", "not replaced"),
            ("http", "url", "${run:date|offset=-1d|format=%FT%T}", "time of day of the run"),
            ("shell", "env", "A: 1", "is ignored"),
        ] {
            let found = warnings(executor, key, text);
            assert!(found.len() == 1 && found[0].contains(part), "{text}: {found:?}");
        }
    }

    #[test]
    fn ordinary_commands_and_variables_get_no_warning() {
        for (executor, key, text) in [
            ("shell", "command", "backup --all '/srv/my data'\n"),
            ("shell", "command", "curl\n-s\n  http://a/?b=1#c"),
            ("shell", "command", "find /tmp -name '*.log' -o -name \"*.gz\" -o -name \\*.x"),
            ("shell", "command", "sh -c 'a\nb $C'"),
            ("shell", "command", "bash -lc \"echo $HOME\""),
            ("shell", "command", "ssh host \"echo $HOME\""),
            ("shell", "command", "login ${secret:db} \"${secret:b}\" 5$ #ops a~"),
            ("docker", "command", "sh, -c, echo $A > b"),
            ("kubernetes", "command", "echo $(POD_NAME)"),
            (
                "script",
                "command",
                "#!/bin/sh\nset -eu\nrm ~/*.log > $A 2>&1\necho '&>' \"[[ \" it's",
            ),
            ("script", "command", "bash <<END\n[[ -f a ]]\nEND"),
            ("shell", "env", "OPTS=-Xmx1g -Da=b,P=${secret:db},Q=a$b,E="),
            ("docker", "env", "A=1\n"),
            ("script", "command", "set +e\na\nb"),
            ("script", "command", "d=$(date)\necho $d\ncd a || exit\nb &&\nc |\nd \\\n e\n"),
            ("script", "command", "f() { a; }\nif b\nthen c\nelse d\nfi"),
            ("http", "url", "${run:date|format=%FT00:00:00} ${run:time|format=%T}"),
            ("own", "command", "a\nb"),
        ] {
            assert_eq!(warnings(executor, key, text), [""; 0], "{text}");
        }
    }
}
