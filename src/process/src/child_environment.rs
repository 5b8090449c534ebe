//! Keeps the settings of an agent from the programs that it starts: [`hide_settings`].
//!
//! More people read the outputs of jobs than the settings of agents, which contain passwords and
//! keys, and a program like `env` prints all variables.

use std::env;
use std::ffi::OsStr;

use tokio::process::Command;

/// Prefixes of variables with settings.
const SETTINGS: [&str; 2] = ["CRONCLAVE_", "DKRON_"];

/// Variables with these prefixes that programs may see: they say how to reach the cluster.
const FOR_PROGRAMS: [&str; 2] = ["CRONCLAVE_ADDR", "CRONCLAVE_CA_FILE"];

/// Variables with other names that are only for the agent: those of its systemd service, and its
/// settings for traces, whose headers contain a key.
const FOR_AGENTS: [&str; 7] = [
    "NOTIFY_SOCKET",
    "OTEL_EXPORTER_OTLP_HEADERS",
    "OTEL_EXPORTER_OTLP_INSECURE",
    "OTEL_EXPORTER_OTLP_TRACES_HEADERS",
    "OTEL_SERVICE_NAME",
    "WATCHDOG_PID",
    "WATCHDOG_USEC",
];

/// Removes the settings of this agent from the environment of a program that is about to start.
/// Variables for the program have to be set after this call.
pub fn hide_settings(command: &mut Command) {
    for (name, _) in env::vars_os().filter(|(name, _)| is_setting(name)) {
        command.env_remove(name);
    }
}

fn is_setting(name: &OsStr) -> bool {
    let begins = |prefix: &&str| name.as_encoded_bytes().starts_with(prefix.as_bytes());
    let is_of_agents = SETTINGS.iter().any(begins);
    let is_of_programs = FOR_PROGRAMS.iter().any(|known| name == *known);
    (is_of_agents && !is_of_programs) || FOR_AGENTS.iter().any(|known| name == *known)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn settings_of_agents_are_distinguished_from_general_variables() {
        let settings = [
            "CRONCLAVE_ENCRYPT",
            "CRONCLAVE_TOKEN",
            "CRONCLAVE_SECRET_DB",
            "CRONCLAVE_JOB",
            "DKRON_MAIL_PASSWORD",
            "OTEL_EXPORTER_OTLP_HEADERS",
            "NOTIFY_SOCKET",
        ];
        assert!(settings.iter().all(|name| is_setting(OsStr::new(name))));
        let others = ["PATH", "CRONCLAVE_ADDR", "AWS_PROFILE", "OTEL_EXPORTER_OTLP_ENDPOINT", "TZ"];
        assert!(!others.iter().any(|name| is_setting(OsStr::new(name))));
    }
}
