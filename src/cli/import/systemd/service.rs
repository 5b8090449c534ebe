//! Converts a service of systemd to the settings of the executor `shell`.

use std::collections::BTreeMap;

use serde_json::{Value, json};

use super::unit::Unit;
use super::words::{self, Dollar};
use crate::import::found::{Found, is_variable, quoted};

/// Maximum length of a script, in bytes: the longest argument that Linux takes.
const SCRIPT_LEN_MAX: usize = 128 << 10;

/// The shell function `env_file`. The node reads such files at each run, so that their passwords
/// are not saved with the job.
const ENV_FILE: &str = include_str!("env_file.sh");

/// The settings with commands, in the order in which they run.
const STEPS: [&str; 5] =
    ["ExecCondition", "ExecStartPre", "ExecStart", "ExecStartPost", "ExecStop"];

/// Conditions on files, each with a shell command that tests the path `{}`.
const TESTS: [(&str, &str); 8] = [
    ("PathExists", "[ -e {} ]"),
    ("PathExistsGlob", "ls -d {} >/dev/null 2>&1"),
    ("PathIsDirectory", "[ -d {} ]"),
    ("PathIsSymbolicLink", "[ -L {} ]"),
    ("PathIsMountPoint", "mountpoint -q {}"),
    ("DirectoryNotEmpty", "[ -n \"$(ls -A {}/ 2>/dev/null)\" ]"),
    ("FileNotEmpty", "[ -s {} ]"),
    ("FileIsExecutable", "[ -x {} ]"),
];

/// The names of the exit codes from 64 on, as in sysexits.h.
const EXIT_NAMES: &str = "USAGE DATAERR NOINPUT NOUSER NOHOST UNAVAILABLE SOFTWARE OSERR OSFILE \
    CANTCREAT IOERR TEMPFAIL PROTOCOL NOPERM CONFIG";

/// A command line of a service.
struct Command {
    /// The setting, such as `ExecStart`.
    step: &'static str,
    /// The special characters before the program, such as `-`.
    flags: String,
    /// The program and its arguments.
    words: Vec<String>,
}

/// A shell script under construction, and the settings that apply to each of its commands.
#[derive(Default)]
struct Script {
    text: String,
    /// Variables whose values are known at the import.
    variables: BTreeMap<String, String>,
    /// Whether the script has the function `load`, which reads the environment files.
    has_files: bool,
    /// The program that sets the priority of a command, with its arguments.
    nice: Option<String>,
    /// The program that changes from root to the user of the service, with its arguments.
    run_as: Option<String>,
    /// The exit codes that also count as success, as a pattern for `case`.
    successes: Option<String>,
}

/// Sets the executor of a job from its service, and from the conditions of its timer.
pub(super) fn convert(
    timer: &mut Unit,
    service: &mut Unit,
    found: &mut Found,
) -> Result<(), String> {
    if service.take("RootDirectory").or_else(|| service.take("RootImage")).is_some() {
        return Err("has its own root directory: use the executor docker".to_owned());
    }
    let commands = commands(service)?;
    let mut script = Script {
        nice: service.take_as("Nice", |it| it.parse::<i8>().ok()).map(|it| format!("nice -n {it}")),
        successes: successes(service, &mut found.notes),
        ..Script::default()
    };
    let mut config = limits(service)?;
    let account = script.account(service, &commands, &mut found.notes)?;
    for unit in [timer, &mut *service] {
        script.conditions(unit, "Condition", 0)?;
        script.conditions(unit, "Assert", 1)?;
    }
    script.directory(service)?;
    script.environment(service)?;
    if script.has_files && account != "root" {
        found.notes.push(format!("{account} has to be able to read its EnvironmentFile"));
    }
    script.commands(&commands, service)?;
    let main = commands.iter().filter(|it| it.step == "ExecStart").map(|it| it.words.join(" "));
    let runs = main.collect::<Vec<_>>().join("; ");
    found.runs = words::fixed(&runs, service).unwrap_or(runs);
    (config["su"], config["command"]) = (json!(account), json!(script.text.trim_end()));
    (found.job["executor"], found.job["executor_config"]) = (json!("shell"), config);
    Ok(())
}

/// Returns the commands of a service in the order in which they run.
fn commands(service: &mut Unit) -> Result<Vec<Command>, String> {
    let is_start_only = service.take_flag("PermissionsStartOnly");
    let mut commands = Vec::new();
    for step in STEPS.into_iter().chain(["ExecStopPost"]) {
        for line in service.take_all(step) {
            for mut words in words::split(&line)?.into_iter().filter(|it| !it.is_empty()) {
                let len = words[0].find(|c| !"-@:+!|".contains(c)).unwrap_or(words[0].len());
                let mut flags: String = words[0].drain(..len).collect();
                if flags.contains(['@', '|']) || words[0].is_empty() {
                    return Err(format!("{step}={line}: expected a program, without @ or |"));
                }
                flags = flags.replace("!!", "").replace('!', "+");
                flags.extend((is_start_only && step != "ExecStart").then_some('+'));
                commands.push(Command { step, flags, words });
            }
        }
    }
    match commands.iter().any(|command| command.step == "ExecStart") {
        true => Ok(commands),
        false => Err(format!("{} has no ExecStart in its section [Service]", service.name)),
    }
}

/// Returns the settings of the executor with the limits for time, memory and CPU.
fn limits(service: &mut Unit) -> Result<Value, String> {
    let mut config = json!({ "shell": "true" });
    let kind =
        |it: &str| ["oneshot", "simple", "exec", "idle"].contains(&it).then_some(it == "oneshot");
    let timeout = if service.take_as("Type", kind) == Some(true) {
        let both = service.take("TimeoutSec");
        let text = service.take("TimeoutStartSec").or(both).unwrap_or_default();
        super::unit::seconds("TimeoutStartSec", &text)?
    } else {
        service.take_secs("RuntimeMaxSec")?
    };
    if let Some(secs) = timeout.filter(|secs| *secs > 0) {
        config["timeout"] = json!(format!("{secs}s"));
    }
    let bytes = |text: &str| {
        let (number, unit) = text.split_at(text.find(char::is_alphabetic).unwrap_or(text.len()));
        let (_, power) =
            ["", "K", "M", "G", "T"].into_iter().zip(0..).find(|(it, _)| *it == unit)?;
        Some((number.parse::<f64>().ok()? * 1024_f64.powi(power)).ceil().to_string())
    };
    if let Some(bytes) = service.take_as("MemoryMax", bytes) {
        config["mem_limit"] = json!(bytes);
    }
    if let Some(quota) = service.take("CPUQuota") {
        config["cpu_limit"] = json!(quota);
    }
    Ok(config)
}

/// Returns the codes of `SuccessExitStatus` as a pattern for `case`.
fn successes(service: &mut Unit, notes: &mut Vec<String>) -> Option<String> {
    let mut codes = Vec::new();
    for word in service.take_all("SuccessExitStatus").join(" ").split_whitespace() {
        let named = EXIT_NAMES.split(' ').position(|name| name == word).map(|at| at + 64);
        match named.or_else(|| word.parse().ok()) {
            Some(code) => codes.push(code.to_string()),
            None => notes.push(format!("SuccessExitStatus={word} has no effect")),
        }
    }
    (!codes.is_empty()).then(|| codes.join("|"))
}

impl Script {
    fn push(&mut self, text: &str) -> Result<(), String> {
        self.text.push_str(text);
        match self.text.len() < SCRIPT_LEN_MAX {
            true => Ok(()),
            false => Err(format!("its commands are longer than {SCRIPT_LEN_MAX} bytes")),
        }
    }

    /// Returns the account that runs the script. It is root if one of the commands needs that.
    fn account(
        &mut self,
        service: &mut Unit,
        commands: &[Command],
        notes: &mut Vec<String>,
    ) -> Result<String, String> {
        if let Some(user) = &service.user {
            return Ok(user.clone());
        }
        let mut name = |key| service.take(key).map(|it| words::fixed(&it, service)).transpose();
        let (user, group) = (name("User")?, name("Group")?);
        if service.take_flag("DynamicUser") {
            let user = user.as_ref().ok_or("has DynamicUser: create an account, and set User")?;
            notes.push(format!("DynamicUser has no effect: the account {user} has to exist"));
        }
        let user = user.unwrap_or_else(|| "root".to_owned());
        if user == "root" || !commands.iter().any(|command| command.flags.contains('+')) {
            return Ok(group.map(|group| format!("{user}:{group}")).unwrap_or(user));
        }
        notes.push(format!("starts as root for its privileged commands, the others run as {user}"));
        self.push(&format!("export USER=\"$(id -un {})\"\n", quoted(&user)))?;
        self.push("export LOGNAME=\"$USER\" HOME=\"$(getent passwd \"$USER\" | cut -d: -f6)\"\n")?;
        let user = quoted(&user);
        let group = group.map_or_else(|| format!("\"$(id -g {user})\""), |group| quoted(&group));
        self.run_as = Some(format!("setpriv --reuid {user} --regid {group} --init-groups"));
        Ok("root".to_owned())
    }

    /// Ends the script with `code` unless the conditions or assertions of a unit hold.
    fn conditions(&mut self, unit: &mut Unit, family: &str, code: u8) -> Result<(), String> {
        let (mut all, mut any) = (Vec::new(), Vec::new());
        for (name, test) in TESTS {
            for value in unit.take_all(&format!("{family}{name}")) {
                let path = value.trim_start_matches(['|', '!', ' ']);
                let not = if value[..value.len() - path.len()].contains('!') { "! " } else { "" };
                let path = match name.ends_with("Glob") {
                    true => words::pattern(path, unit)?,
                    false => words::shell(path, unit, Dollar::Plain)?,
                };
                let list = if value.starts_with('|') { &mut any } else { &mut all };
                list.push((
                    format!("{not}{}", test.replace("{}", &path)),
                    format!("{family}{name}={value}"),
                ));
            }
        }
        // Of the conditions with `|`, one has to hold.
        all.extend(any.into_iter().reduce(|a, b| (a.0 + " || " + &b.0, a.1 + " or " + &b.1)));
        for (test, name) in all {
            let message = quoted(&format!("not run: {name} does not hold"));
            self.push(&format!("{test} || {{ echo {message}; exit {code}; }}\n"))?;
        }
        Ok(())
    }

    /// Sets the working directory and the mode of new files.
    fn directory(&mut self, service: &mut Unit) -> Result<(), String> {
        let default = if service.user.is_some() { "~" } else { "/" };
        let value = service.take("WorkingDirectory").unwrap_or_else(|| default.to_owned());
        let path = match value.trim_start_matches('-') {
            "~" => "~".to_owned(),
            path => words::shell(path, service, Dollar::Plain)?,
        };
        let otherwise = if value.starts_with('-') { "2>/dev/null || cd /" } else { "|| exit" };
        let mask = service.take_as("UMask", |it| u16::from_str_radix(it, 8).ok()).unwrap_or(0o22);
        self.push(&format!("umask {mask:03o}; cd {path} {otherwise}\n"))
    }

    /// Exports the variables, and defines `load` if there are environment files.
    fn environment(&mut self, service: &mut Unit) -> Result<(), String> {
        for line in service.take_all("Environment") {
            for word in words::split(&line)?.concat() {
                // systemd ignores other words too.
                let pair = word.split_once('=').filter(|(name, _)| is_variable(name));
                let Some((name, value)) = pair else { continue };
                self.push(&format!(
                    "export {name}={}\n",
                    words::shell(value, service, Dollar::Plain)?
                ))?;
                self.variables.insert(name.to_owned(), value.to_owned());
            }
        }
        let files = service.take_all("EnvironmentFile");
        self.has_files = !files.is_empty();
        if self.has_files {
            self.push(&format!("{ENV_FILE}load() {{\n"))?;
            for file in files {
                let guard = if file.starts_with('-') { "[ ! -e \"$_file\" ] || " } else { "" };
                let pattern = words::pattern(file.trim_start_matches('-'), service)?;
                self.push(&format!(
                    "  for _file in {pattern}; do {guard}env_file \"$_file\"; done\n"
                ))?;
            }
            self.push("}\n")?;
        }
        Ok(())
    }

    /// Adds all commands. Those of `ExecStopPost` run however the others end.
    fn commands(&mut self, commands: &[Command], service: &Unit) -> Result<(), String> {
        let (steps, last): (Vec<_>, Vec<_>) =
            commands.iter().partition(|it| STEPS.contains(&it.step));
        if !last.is_empty() {
            self.push("stop_post() {\n")?;
            last.into_iter().try_for_each(|command| self.command(command, service))?;
            self.push("}\ntrap stop_post EXIT; trap 'exit 143' TERM\n")?;
        }
        steps.into_iter().try_for_each(|command| self.command(command, service))
    }

    fn command(&mut self, command: &Command, service: &Unit) -> Result<(), String> {
        let Command { step, flags, words } = command;
        let dollar = if flags.contains(':') { Dollar::Plain } else { Dollar::Variable };
        let run_as = self.run_as.as_ref().filter(|_| !flags.contains('+'));
        let wrappers: String = self.nice.iter().chain(run_as).map(|it| format!("{it} ")).collect();
        // An earlier command may have written an environment file.
        let load = if self.has_files { "load; " } else { "" };
        let no_patterns = if words.iter().any(|it| it.starts_with('$')) { "set -f; " } else { "" };
        let program = words::shell(&words[0], service, Dollar::Plain)?;
        self.push(&format!("({load}{no_patterns}exec {wrappers}{program}"))?;
        for word in &words[1..] {
            let name =
                word.strip_prefix('$').filter(|it| dollar == Dollar::Variable && is_variable(it));
            match name.map(|name| self.variables.get(name).filter(|_| !self.has_files)) {
                None => self.push(&format!(" {}", words::shell(word, service, dollar)?))?,
                Some(None) => self.push(&format!(" {word}"))?,
                // Unlike a shell, systemd respects the quotes in a value that it splits.
                Some(Some(value)) => {
                    for word in words::split(value)?.join(&";".to_owned()) {
                        self.push(&format!(" {}", words::shell(&word, service, Dollar::Plain)?))?;
                    }
                }
            }
        }
        let on_failure = match (*step, &self.successes) {
            _ if flags.contains('-') => "true".to_owned(),
            ("ExecCondition", _) => "exit $(($? == 255))".to_owned(),
            ("ExecStart", Some(codes)) => {
                format!("{{ _code=$?; case $_code in {codes}) ;; *) exit $_code ;; esac; }}")
            }
            _ => "exit $?".to_owned(),
        };
        self.push(&format!(") || {on_failure}\n"))
    }
}
