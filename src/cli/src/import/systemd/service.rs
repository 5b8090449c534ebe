//! Converts a service of systemd to the settings of the executor `shell`.

use serde_json::{Value, json};

use super::command::{Command, Context, push};
use super::conditions::{self, VISIBLE};
use super::directories::{CREATE, Directories};
use super::environment::{Environment, RESET};
use super::unit::{Unit, flag};
use super::words::{self, Dollar};
use crate::import::differences::Differences;
use crate::import::found::Found;
use crate::import::shell_text::{is_among, quoted};

/// The shell functions `watch` and `report`, for services with commands at their end.
const FINISH: &str = include_str!("finish.sh");

/// The `PATH` of system units.
const PATH: &str = "/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin";

/// Default of systemd for `TimeoutStopSec`.
const STOP_SECS: u32 = 90;

/// The longest time that a command gets to stop, which also stands for `infinity`: one day.
const STOP_SECS_MAX: u32 = 24 * 3_600;

/// The account of a service.
struct Account {
    user: String,
    group: Option<String>,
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
    let commands = Command::take_all(service)?;
    let mut config = limits(service, &commands, found)?;
    let account = Account::take(service, &mut found.differences)?;
    let mut directories = Directories::take(service, &mut found.differences)?;
    let mut context = Context::take(service, &mut found.differences)?;
    context.environment = Environment::take(service, std::mem::take(&mut directories.variables))?;
    context.reports = commands.iter().any(|it| it.step.starts_with("ExecStop"));
    for command in &commands {
        for word in &command.words[1..] {
            let all = &mut found.differences;
            context.environment.check(word, command.step, command.dollar(), all);
        }
    }
    let mounts = conditions::take_mounts([timer, service])?;
    let needs_root = context.opens_files
        || !(mounts.is_empty() && context.limits.is_empty())
        || !directories.creation.is_empty()
        || commands.iter().any(|command| command.flags.contains('+'));
    let is_other = service.user.is_none() && account.user != "root";
    let mut script = RESET.to_owned();
    if service.user.is_none() {
        push(&mut script, &format!("export PATH={PATH}\n"))?;
    }
    config["su"] = json!(account.su());
    if is_other && needs_root {
        found.notes.push(format!("starts as root, and runs its commands as {}", account.user));
        push(&mut script, &account.variables())?;
        (config["su"], context.run_as) = (json!("root"), Some(account.setpriv()));
        context.environment.is_late |= !context.environment.is_empty();
    } else if is_other && context.environment.has_files() {
        found.notes.push(format!("{} has to be able to read its EnvironmentFile", account.user));
    }
    let checks_access = is_other && !needs_root;
    let tests = conditions::take(timer, checks_access)?
        + &mounts
        + &conditions::take(service, checks_access)?;
    if checks_access && (!tests.is_empty() || context.environment.has_optional_files()) {
        push(&mut script, VISIBLE)?;
    }
    push(&mut script, &(tests + &context.limits))?;
    if !directories.creation.is_empty() {
        let (owner, creation) = (account.ids(), &directories.creation);
        push(&mut script, &format!("{CREATE}umask 022; _owner={owner}\n{creation}"))?;
    }
    push(&mut script, &process_settings(service)?)?;
    push(&mut script, &context.environment.lines(service, checks_access)?)?;
    let has_end = context.reports || !directories.removal.is_empty();
    let stop_secs = stop_secs(service, &mut config, has_end, &mut found.differences)?;
    if has_end {
        push(&mut script, &end(&commands, &context, service, &directories.removal, stop_secs)?)?;
    }
    for command in commands.iter().filter(|it| it.step != "ExecStopPost") {
        push(&mut script, if command.step == "ExecStop" { "report 0; " } else { "" })?;
        push(&mut script, &context.lines(command, service)?)?;
    }
    let main = commands.iter().filter(|it| it.step == "ExecStart").map(|it| it.words.join(" "));
    let runs = main.collect::<Vec<_>>().join("; ");
    found.runs = words::fixed(&runs, service).unwrap_or(runs);
    config["command"] = json!(script.trim_end());
    (found.job["executor"], found.job["executor_config"]) = (json!("shell"), config);
    Ok(())
}

/// Returns the settings of the executor with the limits for time, memory and CPU.
fn limits(service: &mut Unit, commands: &[Command], found: &mut Found) -> Result<Value, String> {
    let mut config = json!({ "shell": "true" });
    let kind = service.take("Type").unwrap_or_else(|| "simple".to_owned());
    if !is_among(&kind, "exec idle oneshot simple") {
        found.differences.add("Type", format!("a service of type {kind} ends with its command"));
    }
    let is_oneshot = kind == "oneshot";
    let (start, run) = (service.take_secs("TimeoutStartSec")?, service.take_secs("RuntimeMaxSec")?);
    let timeout = if is_oneshot { start } else { run }.filter(|secs| *secs > 0);
    if let Some(secs) = timeout {
        config["timeout"] = json!(format!("{secs}s"));
    }
    let count = |step: &str| commands.iter().filter(|it| it.step == step).count();
    let is_multiple = count("ExecStart") > 1;
    for (key, applies, text) in [
        ("ExecStart", !is_oneshot && is_multiple, "systemd runs several only with Type=oneshot"),
        ("ExecStartPost", !is_oneshot && count("ExecStartPost") > 0, "runs after ExecStart ends"),
        ("ExecStop", !is_oneshot && timeout.is_some() && count("ExecStop") > 0, "not at a timeout"),
        ("TimeoutStartSec", timeout.is_some() && is_multiple, "limits all commands together"),
    ] {
        if applies {
            found.differences.add(key, text);
        }
    }
    if timeout.is_some() && commands.len() > 1 + count("ExecStopPost") && !is_multiple {
        found.notes.push("the timeout includes the commands before and after".to_owned());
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

/// Sets `kill_grace`, and returns the seconds that a command has to end after SIGTERM. With
/// `has_end` the job gets that time twice, since the commands at its end follow.
fn stop_secs(
    service: &mut Unit,
    config: &mut Value,
    has_end: bool,
    differences: &mut Differences,
) -> Result<u32, String> {
    let is_set = service.has("TimeoutStopSec");
    let secs = if is_set { service.take_secs("TimeoutStopSec")? } else { Some(STOP_SECS) };
    let (secs, has_timeout) = (secs.filter(|secs| *secs > 0), !config["timeout"].is_null());
    let times = if has_end { 2 } else { 1 };
    let granted = secs.unwrap_or(STOP_SECS_MAX).min(STOP_SECS_MAX / times);
    if has_timeout && secs != Some(granted) {
        differences.add("TimeoutStopSec", format!("commands are killed after {granted} s"));
    }
    if is_set || has_timeout || has_end {
        config["kill_grace"] = json!(format!("{}s", granted * times));
    }
    Ok(granted)
}

/// Returns the lines that set what all commands inherit: priorities, SIGPIPE, the mode of new files
/// and the working directory. A priority that cannot be set does not fail the run.
fn process_settings(service: &mut Unit) -> Result<String, String> {
    let mut lines = String::new();
    let policy = |it: &str| is_among(it, "batch idle other").then(|| it.to_owned());
    if let Some(policy) = service.take_as("CPUSchedulingPolicy", policy) {
        lines.push_str(&format!("chrt --{policy} -p 0 $$\n"));
    }
    let class = |it: &str| is_among(it, "2 3 best-effort idle").then(|| is_among(it, "3 idle"));
    let is_idle = service.take_as("IOSchedulingClass", class);
    match (is_idle, service.take_as("IOSchedulingPriority", |it| it.parse::<u8>().ok())) {
        (Some(true), _) => lines.push_str("ionice -c 3 -p $$\n"),
        (_, Some(level)) => lines.push_str(&format!("ionice -c 2 -n {level} -p $$\n")),
        (_, None) => {}
    }
    if service.take_as("IgnoreSIGPIPE", flag) != Some(false) {
        lines.push_str("trap '' PIPE; ");
    }
    let default = if service.user.is_some() { "-~" } else { "/" };
    let value = service.take("WorkingDirectory").unwrap_or_else(|| default.to_owned());
    let path = match value.trim_start_matches('-') {
        "~" => "~".to_owned(),
        path => {
            words::check_absolute(path, &format!("WorkingDirectory={value}"))?;
            words::shell(path, service, Dollar::Plain)?
        }
    };
    let otherwise = if value.starts_with('-') { "2>/dev/null || cd /" } else { "|| exit" };
    let mask = service.take_as("UMask", |it| u16::from_str_radix(it, 8).ok()).unwrap_or(0o22);
    Ok(format!("{lines}umask {mask:03o}; cd {path} {otherwise}\n"))
}

/// Returns the lines that run `ExecStopPost` and the `removal` of directories, however the other
/// commands end. These have `stop_secs` to end after a SIGTERM.
fn end(
    commands: &[Command],
    context: &Context,
    service: &Unit,
    removal: &str,
    stop_secs: u32,
) -> Result<String, String> {
    let mut last = String::new();
    for command in commands.iter().filter(|it| it.step == "ExecStopPost") {
        push(&mut last, &context.lines(command, service)?)?;
    }
    Ok(format!(
        "{FINISH}finish() {{\n\
         _status=$?; trap : TERM; kill -KILL $_watcher 2>/dev/null; report $_status\n\
         (:\n{last}); _code=$?\n\
         {removal}exit $((_status ? _status : _code))\n}}\n\
         watch {stop_secs} >/dev/null 2>&1 & _watcher=$!\n\
         trap finish EXIT; trap '_main=$? _result=timeout; exit 143' TERM\n"
    ))
}

impl Account {
    fn take(service: &mut Unit, differences: &mut Differences) -> Result<Self, String> {
        if let Some(user) = &service.user {
            return Ok(Self { user: user.clone(), group: None });
        }
        let mut name = |key| service.take(key).map(|it| words::fixed(&it, service)).transpose();
        let (user, group) = (name("User")?, name("Group")?);
        if service.take_flag("DynamicUser") {
            let user = user.as_ref().ok_or("has DynamicUser: create an account, and set User")?;
            differences.add("DynamicUser", format!("no sandbox, and {user} has to exist"));
        }
        Ok(Self { user: user.unwrap_or_else(|| "root".to_owned()), group })
    }

    /// Returns the value of the setting `su`.
    fn su(&self) -> String {
        self.group.as_ref().map_or_else(|| self.user.clone(), |it| format!("{}:{it}", self.user))
    }

    /// Returns the lines that set the variables of the account in a script of root.
    fn variables(&self) -> String {
        format!(
            "USER=$(id -un {}) || exit; _account=$(getent passwd \"$USER\")\n\
             export USER LOGNAME=\"$USER\" HOME=\"$(echo \"$_account\" | cut -d: -f6)\" \
             SHELL=\"${{_account##*:}}\"\n",
            quoted(&self.user)
        )
    }

    /// Returns a shell word for the number of the group.
    fn group_id(&self) -> String {
        match &self.group {
            Some(group) => format!("\"$(getent group {} | cut -d: -f3)\"", quoted(group)),
            None => format!("\"$(id -g {})\"", quoted(&self.user)),
        }
    }

    /// Returns a shell word for `UID:GID`.
    fn ids(&self) -> String {
        format!("\"$(id -u {})\":{}", quoted(&self.user), self.group_id())
    }

    /// Returns the command that changes from root to the account.
    fn setpriv(&self) -> String {
        format!("setpriv --reuid {} --regid {} --init-groups", quoted(&self.user), self.group_id())
    }
}
