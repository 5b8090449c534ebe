//! Converts the conditions and assertions of a unit to lines of a shell script.

use super::unit::{Unit, flag};
use super::words::{self, Dollar};
use crate::import::shell_text::{is_among, quoted};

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

/// The shell function `on_ac_power`. It fails if a battery discharges and no supply is online.
const ON_AC_POWER: &str = include_str!("on_ac_power.sh");

/// The shell function `mount_for`, which mounts the file systems on the way to a path.
const MOUNT_FOR: &str = include_str!("mount_for.sh");

/// Conditions on the machine, each with the lines that its [test](machine_test) needs.
const OF_MACHINE: [(&str, &str); 3] = [
    ("ACPower", ON_AC_POWER),
    ("Virtualization", "systemd-detect-virt --version >/dev/null || exit\n"),
    // The capabilities that count are those of systemd itself.
    ("Capability", "_bounds=$(sed -n 's/^CapBnd:./0x/p' /proc/1/status) || exit\n"),
];

/// The capabilities of Linux, in the order of their numbers.
const CAPABILITIES: &str = "CHOWN DAC_OVERRIDE DAC_READ_SEARCH FOWNER FSETID KILL SETGID SETUID \
    SETPCAP LINUX_IMMUTABLE NET_BIND_SERVICE NET_BROADCAST NET_ADMIN NET_RAW IPC_LOCK IPC_OWNER \
    SYS_MODULE SYS_RAWIO SYS_CHROOT SYS_PTRACE SYS_PACCT SYS_ADMIN SYS_BOOT SYS_NICE SYS_RESOURCE \
    SYS_TIME SYS_TTY_CONFIG MKNOD LEASE AUDIT_WRITE AUDIT_CONTROL SETFCAP MAC_OVERRIDE MAC_ADMIN \
    SYSLOG WAKE_ALARM BLOCK_SUSPEND AUDIT_READ PERFMON BPF CHECKPOINT_RESTORE";

/// Returns the shell command that tests a condition of [`OF_MACHINE`], if its value is valid.
fn machine_test(name: &str, value: &str) -> Option<String> {
    let text = value.trim_start_matches(['|', '!', ' ']);
    let (test, wanted) = match (name, flag(text)) {
        ("ACPower", wanted) => ("on_ac_power".to_owned(), wanted?),
        ("Capability", _) => {
            let is_it = |it: &str| text.eq_ignore_ascii_case(&format!("CAP_{it}"));
            let bit = CAPABILITIES.split(' ').position(is_it)?;
            (format!("[ $((_bounds >> {bit} & 1)) = 1 ]"), true)
        }
        (_, Some(wanted)) => ("systemd-detect-virt -q".to_owned(), wanted),
        // A container in a virtual machine counts only as a container.
        _ if text == "vm" => {
            ("{ ! systemd-detect-virt -qc && systemd-detect-virt -qv; }".to_owned(), true)
        }
        _ if is_among(text, "container private-users") => {
            (format!("systemd-detect-virt -q --{text}"), true)
        }
        _ => (format!("[ \"$(systemd-detect-virt | grep -vx none)\" = {} ]", quoted(text)), true),
    };
    let is_negated = value[..value.len() - text.len()].contains('!');
    Some(if wanted == is_negated { format!("! {test}") } else { test })
}

/// Returns the lines that mount what the units need. Without a required mount the run fails.
pub(super) fn take_mounts(units: [&mut Unit; 2]) -> Result<String, String> {
    let mut lines = String::new();
    for unit in units {
        for (key, end) in [("RequiresMountsFor", "; exit 1"), ("WantsMountsFor", "")] {
            for path in unit.take_all(key).iter().flat_map(|it| words::split_value(it)) {
                words::check_absolute(&path, &format!("{key}={path}"))?;
                let path = words::shell(&path, unit, Dollar::Plain)?;
                lines.push_str(&format!(
                    "mount_for {path} || {{ echo {key}: a mount is missing for {path}{end}; }}\n"
                ));
            }
        }
    }
    Ok(if lines.is_empty() { lines } else { format!("{MOUNT_FOR}{lines}") })
}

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
        for (name, preparation) in OF_MACHINE {
            let values = unit.take_all(&format!("{family}{name}"));
            lines.push_str(if values.is_empty() { "" } else { preparation });
            for value in values {
                let setting = format!("{family}{name}={value}");
                let test = machine_test(name, &value).ok_or(format!("{setting} is not valid"))?;
                let list = if value.starts_with('|') { &mut any } else { &mut all };
                list.push((test, setting));
            }
        }
        // Of the conditions with `|`, one has to hold. One that is not checked counts as true.
        let is_alternative = |values: &[String]| values.iter().any(|it| it.starts_with('|'));
        if unit.unused().any(|(key, values)| key.starts_with(family) && is_alternative(values)) {
            any.clear();
        }
        all.extend(any.into_iter().reduce(|a, b| (a.0 + " || " + &b.0, a.1 + " or " + &b.1)));
        for (test, name) in all {
            let message = quoted(&format!("not run: {name} does not hold"));
            lines.push_str(&format!("{test} || {{ echo {message}; exit {code}; }}\n"));
        }
    }
    Ok(lines)
}
