//! Judges the settings of units that were not converted: harmless, or a difference.

use std::collections::BTreeSet;

use super::unit::{Files, Unit, flag, template_of};
use super::words;
use crate::import::differences::NO_EFFECT;
use crate::import::found::Found;
use crate::import::shell_text::is_among;

/// Settings that only concern systemd itself, its journal, or features that a job does not have.
const UNIMPORTANT: &str = "AccuracySec AllowIsolate BlockIOAccounting CPUAccounting \
    CacheDirectoryMode CollectMode ConfigurationDirectoryMode DefaultDependencies \
    DeferReactivation Description Documentation ExecReload FixedRandomDelay GuessMainPID \
    IOAccounting IPAccounting IgnoreOnIsolate LogExtraFields LogFilterPatterns LogLevelMax \
    LogRateLimitBurst LogRateLimitIntervalSec LogsDirectoryMode MemoryAccounting NonBlocking \
    RefuseManualStart RefuseManualStop ReloadSignal RemainAfterElapse RestartMaxDelaySec \
    RestartPreventExitStatus RestartSec RestartSteps RuntimeDirectoryMode \
    RuntimeDirectoryPreserve SourcePath StateDirectoryMode SyslogFacility SyslogIdentifier \
    SyslogLevel SyslogLevelPrefix SystemCallErrorNumber TasksAccounting TimeoutAbortSec \
    TimeoutCleanSec";

/// Settings that change how fast or how soon a command runs, but not what it does.
const PRIORITIES: &str = "BlockIOWeight CPUQuotaPeriodSec CPUShares CPUWeight IOWeight MemoryLow \
    MemoryMin OOMScoreAdjust RandomizedDelaySec RandomizedOffsetSec StartupBlockIOWeight \
    StartupCPUShares StartupCPUWeight StartupIOWeight TimerSlackNSec";

/// Settings that say how a command is stopped. Without a timeout they only concern a cancel.
const STOPPING: &str = "FinalKillSignal KillMode KillSignal SendSIGHUP SendSIGKILL \
    TimeoutStartFailureMode TimeoutStopFailureMode";

/// Settings that are off by default.
const OFF: &str = "Delegate DynamicUser LockPersonality MemoryDenyWriteExecute MountAPIVFS \
    NoNewPrivileges OnClockChange OnTimezoneChange PrivateDevices PrivateIPC PrivateMounts \
    PrivateNetwork PrivatePIDs PrivateTmp PrivateUsers ProtectClock ProtectControlGroups \
    ProtectHome ProtectHostname ProtectKernelLogs ProtectKernelModules ProtectKernelTunables \
    ProtectSystem RemainAfterExit RemoveIPC Restart RestrictNamespaces RestrictRealtime \
    RestrictSUIDSGID SendSIGHUP StopWhenUnneeded WakeSystem";

/// Other settings with a value that means the same as their absence.
const DEFAULTS: &str = "ExitType=main FailureAction=none KillMode=control-group KillSignal=SIGTERM \
    MemoryHigh=infinity MemoryMax=infinity NotifyAccess=none ProcSubset=all ProtectProc=default \
    SendSIGKILL=yes Slice=system.slice StartLimitInterval=0 StartLimitIntervalSec=0 \
    SuccessAction=none TasksMax=infinity WatchdogSec=0";

/// Targets that a machine has reached when its agent runs, or that only shut it down.
const TARGETS: &str = "basic default initrd-switch-root local-fs multi-user network network-online \
    nss-lookup nss-user-lookup shutdown sysinit time-set time-sync timers";

/// Adds the settings that remain after the conversion to the notes or differences of a job.
pub(super) fn judge(timer: &Unit, service: &Unit, files: &Files, found: &mut Found) {
    let has_timeout = !found.job["executor_config"]["timeout"].is_null();
    let mut lost = BTreeSet::new();
    for unit in [timer, service] {
        for (key, values) in unit.unused() {
            let value = values.last().map_or("", String::as_str);
            let names = values.iter().flat_map(|line| line.split_whitespace());
            let mut names = names.map(|it| words::fixed(it, unit).unwrap_or_else(|_| it.into()));
            let is_own = |name: &str| name == timer.name || name == service.name;
            let text = match key {
                _ if is_among(key, UNIMPORTANT) || key.starts_with("X-") => None,
                _ if is_among(key, OFF) && flag(value) == Some(false) => None,
                _ if is_among(&format!("{key}={value}"), DEFAULTS) => None,
                _ if is_among(key, PRIORITIES) || (is_among(key, STOPPING) && !has_timeout) => {
                    lost.insert(key);
                    None
                }
                // An order matters while both units are being started: at a boot, or by two timers.
                "After" | "Before" => names
                    .find(|it| unit.name == service.name && !is_own(it) && has_timer(it, files))
                    .map(|name| format!("may run at the same time as {name}")),
                "BindsTo" | "Conflicts" | "PartOf" | "Requires" | "Requisite" | "Wants" => names
                    .find(|name| !is_own(name) && !is_given(name))
                    .map(|name| format!("{name} is not started, stopped or checked")),
                "OnFailure" | "OnSuccess" => {
                    Some("no unit is started: add a notification or a child job".to_owned())
                }
                "Restart" => Some("not restarted: give the job retries".to_owned()),
                "RemainAfterExit" => Some("runs at each time, not only once".to_owned()),
                _ if key.starts_with("Condition") || key.starts_with("Assert") => {
                    Some("not checked, so the job always runs".to_owned())
                }
                _ => Some(NO_EFFECT.to_owned()),
            };
            if let Some(text) = text {
                found.differences.add(key, text);
            }
        }
    }
    if !lost.is_empty() {
        found.notes.push(format!("without effect: {}", Vec::from_iter(lost).join(", ")));
    }
}

/// Whether a unit is one of the [`TARGETS`].
fn is_given(name: &str) -> bool {
    name.strip_suffix(".target").is_some_and(|name| is_among(name, TARGETS))
}

/// Whether a service has a timer of the same name.
fn has_timer(service: &str, files: &Files) -> bool {
    let timer = service.strip_suffix(".service").map(|stem| format!("{stem}.timer"));
    timer.is_some_and(|it| files.contains_key(&it) || files.contains_key(&template_of(&it)))
}
