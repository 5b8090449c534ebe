//! What is specific to a system stays out of the client commands. `make test-systems` compiles them
//! for macOS and Windows, which takes too long for each change.

use super::{files, report, without_comment};

/// The crates that are built for all systems.
const PORTABLE: [&str; 12] = [
    "base",
    "consensus",
    "schedule",
    "jobs",
    "history",
    "scheduler",
    "core",
    "formats",
    "process",
    "handle",
    "net",
    "cli",
];

/// The beginnings of their paths that are built only for some systems.
const SPECIFIC: [&str; 18] = [
    "process/src/system",
    "process/src/boot_clock",
    "process/src/child_environment",
    "process/src/huge_pages",
    "process/src/inherited_state",
    "process/src/machine_usage",
    "process/src/orphans",
    "process/src/process_limits",
    "process/src/unused_signals",
    "cli/src/agent",
    "cli/src/data_owner",
    "cli/src/demo",
    "cli/src/init",
    "cli/src/local_token",
    "cli/src/log",
    "cli/src/print_config",
    "cli/src/raft/offline",
    "cli/src/setting_sources",
];

/// Paths that not all systems have.
const PATHS: [&str; 13] = [
    "nix::",
    "rustix::",
    "procfs::",
    "std::os::",
    "cronclave_agent",
    "cronclave_config",
    "cronclave_disk",
    "cronclave_exec",
    "cronclave_http",
    "cronclave_notify",
    "cronclave_providers",
    "cronclave_telemetry",
    "tracing_subscriber",
];

#[test]
fn client_commands_reach_the_system_through_one_module() {
    let mut broken = Vec::new();
    for file in files() {
        let path = file.path.strip_prefix("src/").unwrap_or_default();
        let is_portable = PORTABLE.iter().any(|name| path.starts_with(&format!("{name}/src/")));
        if !is_portable || SPECIFIC.iter().any(|it| path.starts_with(it)) {
            continue;
        }
        let mut is_left_out = false;
        for (number, line) in file.production() {
            if !is_left_out && PATHS.iter().any(|it| without_comment(line).contains(it)) {
                broken.push(format!("{}:{number}", file.path));
            }
            is_left_out = line.trim() == r#"#[cfg(target_os = "linux")]"#;
        }
    }
    let remedy = "Add a function to src/process/src/system.rs, or build this only for Linux";
    report("the client commands compile for all systems", remedy, &broken);
}
