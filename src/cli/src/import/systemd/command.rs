//! Converts the command lines of a service to lines of a shell script.

use super::environment::Environment;
use super::resource_limits::{self, PRLIMIT};
use super::unit::Unit;
use super::words::{self, Dollar};
use crate::import::differences::Differences;
use crate::import::shell_text::{is_among, is_variable, quoted};

/// Maximum length of a script, in bytes: the longest argument that Linux takes.
const SCRIPT_LEN_MAX: usize = 128 << 10;

/// The settings with commands, in the order in which they run.
const STEPS: [&str; 6] =
    ["ExecCondition", "ExecStartPre", "ExecStart", "ExecStartPost", "ExecStop", "ExecStopPost"];

/// Values of `StandardOutput` for which the output is that of the run.
const LOGS: &str = "journal journal+console kmsg kmsg+console syslog syslog+console";

/// The names of the exit codes from 64 on, as in sysexits.h.
const EXIT_NAMES: &str = "USAGE DATAERR NOINPUT NOUSER NOHOST UNAVAILABLE SOFTWARE OSERR OSFILE \
    CANTCREAT IOERR TEMPFAIL PROTOCOL NOPERM CONFIG";

/// Appends to a script or a part of it.
pub(super) fn push(script: &mut String, text: &str) -> Result<(), String> {
    script.push_str(text);
    match script.len() < SCRIPT_LEN_MAX {
        true => Ok(()),
        false => Err(format!("its commands are longer than {SCRIPT_LEN_MAX} bytes")),
    }
}

/// A command line of a service.
pub(super) struct Command {
    /// The setting, such as `ExecStart`.
    pub(super) step: &'static str,
    /// The special characters before the program, such as `-`.
    pub(super) flags: String,
    /// The program and its arguments.
    pub(super) words: Vec<String>,
}

impl Command {
    /// Takes the commands of a service, in the order in which they run.
    pub(super) fn take_all(service: &mut Unit) -> Result<Vec<Self>, String> {
        let is_start_only = service.take_flag("PermissionsStartOnly");
        let mut commands = Vec::new();
        for step in STEPS {
            for line in service.take_all(step) {
                for mut words in words::split(&line)?.into_iter().filter(|it| !it.is_empty()) {
                    let len = words[0].find(|c| !"-@:+!|".contains(c)).unwrap_or(words[0].len());
                    let mut flags: String = words[0].drain(..len).collect();
                    if flags.contains(['@', '|']) || words[0].is_empty() {
                        return Err(format!("{step}={line}: expected a program, without @ or |"));
                    }
                    if words[0].contains('/') {
                        words::check_absolute(&words[0], &format!("{step}={line}"))?;
                    }
                    flags = flags.replace("!!", "").replace('!', "+");
                    flags.extend((is_start_only && step != "ExecStart").then_some('+'));
                    commands.push(Self { step, flags, words });
                }
            }
        }
        match commands.iter().any(|command| command.step == "ExecStart") {
            true => Ok(commands),
            false => Err(format!("{} has no ExecStart in its section [Service]", service.name)),
        }
    }

    /// The meaning of `$` in the arguments.
    pub(super) fn dollar(&self) -> Dollar {
        if self.flags.contains(':') { Dollar::Plain } else { Dollar::Variable }
    }
}

/// The settings that apply to each command of a service.
#[derive(Default)]
pub(super) struct Context {
    pub(super) environment: Environment,
    /// The program that sets the priority of a command, with its arguments.
    nice: Option<String>,
    /// The lines that prepare the resource limits of the commands.
    pub(super) limits: String,
    /// The program that changes from root to the user of the service, with its arguments.
    pub(super) run_as: Option<String>,
    /// The exit codes that also count as success, as a pattern for `case`.
    successes: Option<String>,
    /// The redirections of input and output.
    streams: String,
    /// Whether one of the redirections opens a file.
    pub(super) opens_files: bool,
    /// Whether the script records how the service ends, for `ExecStop` and `ExecStopPost`.
    pub(super) reports: bool,
}

impl Context {
    /// Takes the settings for priority, limits, exit codes, input and output.
    pub(super) fn take(service: &mut Unit, differences: &mut Differences) -> Result<Self, String> {
        let nice = service.take_as("Nice", |it| it.parse::<i8>().ok());
        let mut codes = Vec::new();
        for word in service.take_all("SuccessExitStatus").join(" ").split_whitespace() {
            let named = EXIT_NAMES.split(' ').position(|name| name == word).map(|at| at + 64);
            match named.or_else(|| word.parse().ok()) {
                Some(code) => codes.push(code.to_string()),
                None => differences.add("SuccessExitStatus", format!("{word} is a failure here")),
            }
        }
        let mut context = Self {
            nice: nice.map(|it| format!("nice -n {it}")),
            limits: resource_limits::take(service),
            successes: (!codes.is_empty()).then(|| codes.join("|")),
            ..Self::default()
        };
        context.take_streams(service, differences)?;
        Ok(context)
    }

    /// Takes the settings for input and output. systemd opens the files anew for each command.
    fn take_streams(&mut self, service: &mut Unit, all: &mut Differences) -> Result<(), String> {
        let keys = ["StandardInput", "StandardOutput", "StandardError"];
        let [input, output, error] = keys.map(|key| service.take(key));
        let input = input.unwrap_or_else(|| "null".to_owned());
        let output = output.unwrap_or_else(|| "journal".to_owned());
        let error = error.filter(|it| *it != output).unwrap_or_else(|| "inherit".to_owned());
        for (number, value) in [&input, &output, &error].into_iter().enumerate() {
            let (kind, path) = value.split_once(':').unwrap_or((value, ""));
            let operator = match (number, kind) {
                (0, "file") => "<",
                (1.., "file") => "<>",
                (1.., "append") => ">>",
                (1.., "truncate") => ">",
                _ => "",
            };
            let stream = match (number, value.as_str()) {
                _ if !operator.is_empty() => {
                    words::check_absolute(path, &format!("{}={value}", keys[number]))?;
                    self.opens_files = true;
                    format!(" {number}{operator}{}", words::shell(path, service, Dollar::Plain)?)
                }
                (0, "null") => continue,
                (1.., log) if is_among(log, LOGS) => continue,
                (2, "inherit") if is_among(&output, LOGS) => continue,
                (2, "inherit") => " 2>&1".to_owned(),
                (1, "inherit") if input == "null" => " 1>/dev/null".to_owned(),
                (_, "null") => format!(" {number}>/dev/null"),
                _ => {
                    all.add(keys[number], format!("{value} is not connected here"));
                    continue;
                }
            };
            self.streams.push_str(&stream);
        }
        Ok(())
    }

    /// Returns the lines that run a command, and that end the script if it fails.
    pub(super) fn lines(&self, command: &Command, service: &Unit) -> Result<String, String> {
        let run_as = self.run_as.as_ref().filter(|_| !command.flags.contains('+'));
        let limits = (!self.limits.is_empty()).then(|| PRLIMIT.to_owned());
        let wrappers = limits.iter().chain(&self.nice).chain(run_as);
        let wrappers: String = wrappers.map(|it| format!("{it} ")).collect();
        let (before, words) = self.words(command, service)?;
        // An earlier command may have written an environment file.
        let load = if self.environment.is_late { "_set=$(variables) || exit 1; " } else { "" };
        // The variables must not reach programs that still run as root.
        let run = match self.environment.is_late && !wrappers.is_empty() {
            true => {
                let inner = quoted(&format!("{before}exec {words}"));
                format!("export _set; exec {wrappers}/bin/sh -c {inner}")
            }
            false => format!("{before}exec {wrappers}{words}"),
        };
        let failure = match command.step {
            // A condition that does not hold is no failure, unless its command was killed.
            "ExecCondition" if self.reports => {
                "{ [ $_code -gt 128 ] && exit $_code; _result=exec-condition; exit 0; }"
            }
            "ExecCondition" => "exit $((_code > 128))",
            _ => "exit $_code",
        };
        let (is_main, streams) = (command.step == "ExecStart", &self.streams);
        let codes = self.successes.as_ref().filter(|_| is_main || command.step == "ExecCondition");
        let keep = if is_main && self.reports { " _main=$?" } else { "" };
        // In a trap, `exit` without a code would return the code from before the trap.
        let end = match codes {
            _ if command.flags.contains('-') => format!("; _code=$?{keep}"),
            Some(codes) => {
                format!("; _code=$?{keep}; case $_code in 0|{codes}) ;; *) {failure} ;; esac")
            }
            None if keep.is_empty() && command.step != "ExecCondition" => " || exit $?".to_owned(),
            None => format!("; _code=$?{keep}; [ $_code = 0 ] || {failure}"),
        };
        Ok(format!("{load}({run}){streams}{end}\n"))
    }

    /// Returns the shell commands that prepare a command, and its words for `exec`.
    fn words(&self, command: &Command, service: &Unit) -> Result<(String, String), String> {
        let (environment, dollar) = (&self.environment, command.dollar());
        let mut words = words::shell(&command.words[0], service, Dollar::Plain)?;
        let mut before = String::new();
        if environment.is_late {
            // systemd does not look for the program in the PATH of the service.
            if !command.words[0].contains('/') {
                before = format!("_program=$(command -v {words} || echo {words}); ");
                "\"$_program\"".clone_into(&mut words);
            }
            before.push_str("eval \"$_set\"; unset _set; ");
        }
        for word in &command.words[1..] {
            let name = word.strip_prefix('$').filter(|it| is_variable(it));
            let Some(name) = name.filter(|_| dollar == Dollar::Variable) else {
                push(&mut words, &format!(" {}", words::shell(word, service, dollar)?))?;
                continue;
            };
            // Unlike a shell, systemd respects the quotes in a value that it splits.
            match environment.split(name, service)? {
                Some(known) if !environment.has_files() => push(&mut words, &format!(" {known}"))?,
                known => {
                    let known = quoted(&known.unwrap_or_else(|| word.clone()));
                    let split = format!(
                        "set -f -- {words}; _words={known}; \
                         eval \"set -- \\\"\\$@\\\" ${{_words_{name}-$_words}}\"; "
                    );
                    push(&mut before, &split)?;
                    "\"$@\"".clone_into(&mut words);
                }
            }
        }
        Ok((before, words))
    }
}
