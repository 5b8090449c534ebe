//! The setting `kill_grace`: the time between SIGTERM and SIGKILL for a run that is ended.

use std::time::Duration;

use super::info::Field;
use super::values::{Config, SettingsError, setting, wrong};
use crate::schedule::parse_go_duration;
use crate::values::ValueError;

/// The name of the setting.
pub const KEY: &str = "kill_grace";

/// The grace period of a job that sets none.
#[doc(hidden)]
pub const DEFAULT: Duration = Duration::from_secs(2);

/// Longest grace period. A run cannot be ended sooner, except by stopping its node.
const GRACE_MAX: Duration = Duration::from_secs(24 * 3_600);

/// The setting, for executors that start a process or a container.
pub(super) const FIELD: Field = Field::line(KEY, "Grace period")
    .help("Time between SIGTERM and SIGKILL after a timeout, or when the run is cancelled.")
    .example("90s")
    .rare();

/// Reads the setting for a run. A value that is not valid counts as none, because older versions
/// saved any text.
pub(super) fn read(text: &str) -> Option<Duration> {
    parse(text.trim()).ok()
}

/// Checks the setting of a job that is to be saved.
pub(super) fn check(config: &Config) -> Result<(), SettingsError> {
    setting(config, KEY).map_or(Ok(()), |text| parse(text).map(drop))
}

fn parse(text: &str) -> Result<Duration, SettingsError> {
    match parse_go_duration(text) {
        Ok(grace) if grace <= GRACE_MAX => Ok(grace),
        Ok(_) => Err(wrong(KEY, text, "expected at most 24h")),
        Err(_) => Err(wrong(KEY, text, ValueError::DURATION)),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::executors::Executor;

    #[test]
    fn kill_grace_is_checked_at_save_and_never_fails_a_run() {
        for (executor, main) in [
            (Executor::Shell, "command"),
            (Executor::Exec, "command"),
            (Executor::Docker, "image"),
            (Executor::Kubernetes, "image"),
        ] {
            let check = |text: &str| {
                let config = [(main, "a"), (KEY, text)];
                let config = config.map(|(key, value)| (key.to_owned(), value.to_owned()));
                executor.check(&config.into()).map_err(|error| error.to_string())
            };
            for (text, secs) in [(" 90s ", Some(90)), ("0", Some(0)), ("24h", Some(86_400))] {
                assert_eq!(check(text), Ok(()), "{text}");
                assert_eq!(executor.kill_grace(text), secs.map(Duration::from_secs));
            }
            assert_eq!((check(""), executor.kill_grace("")), (Ok(()), None));
            for (text, cause) in [("soon", "duration"), ("-1s", "duration"), ("25h", "24h")] {
                let error = check(text).unwrap_err();
                assert!(error.starts_with(KEY) && error.contains(cause), "{error}");
                assert_eq!(executor.kill_grace(text), None);
            }
            assert_eq!(executor.stored_setting(KEY, "90").as_deref(), Some("1m30s"));
            assert_eq!(executor.stored_setting(KEY, "2min").as_deref(), Some("2m0s"));
        }
        for executor in [Executor::Http, Executor::Ecs, Executor::Plugin] {
            assert_eq!(executor.kill_grace("90s"), None);
        }
    }
}
