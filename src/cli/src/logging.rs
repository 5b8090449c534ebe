//! Writes log lines to stderr or to systemd's journal. The level can be changed at run time, and
//! nothing waits until lines are written, see [`stderr`].

use std::backtrace::{Backtrace, BacktraceStatus};
use std::io::{self, IsTerminal};
use std::sync::Arc;

use cronclave_config::{LogFormat, LogLevel};
use cronclave_process::stderr;
use cronclave_process::stderr::{LAST_LINES_MAX, Stderr};
use tracing::Subscriber;
use tracing::level_filters::LevelFilter;
use tracing_subscriber::filter::Targets;
use tracing_subscriber::layer::SubscriberExt;
use tracing_subscriber::util::SubscriberInitExt;
use tracing_subscriber::{Layer, Registry, fmt, reload};

/// Crates whose log lines do not help operators. Below the level `trace` only their errors are
/// logged, because they warn at every heartbeat about a peer that is down.
const ENGINES: [&str; 2] = ["openraft", "foca"];
/// The module of openraft that logs each refused change of the membership as an error. A new leader
/// is refused until it has committed an entry, and tries again.
const REFUSALS: &str = "openraft::raft::api::management";
/// Crates whose details do not help at any level. Some of them log headers and passwords.
const PLUMBING: [&str; 7] = ["h2", "hyper", "hyper_util", "lapin", "reqwest", "mio", "tower_http"];

/// A handle to change the log level. It is cheap to clone.
#[derive(Clone)]
pub struct LogHandle(Arc<dyn Fn(LogLevel) + Send + Sync>);

impl LogHandle {
    /// Changes the log level.
    pub fn set_level(&self, level: LogLevel) {
        (self.0)(level);
    }
}

/// Starts logging. Called once. If a subscriber is already set, it stays.
pub fn init(level: LogLevel, format: LogFormat) -> LogHandle {
    let (subscriber, handle) = subscriber(level, format);
    // Fails only if a subscriber is already set.
    let _ = subscriber.try_init();
    // The hook of the standard library would wait for the reader of stderr.
    std::panic::set_hook(Box::new(|panic| {
        tracing::error!("{panic}");
        let backtrace = Backtrace::capture();
        if backtrace.status() == BacktraceStatus::Captured {
            tracing::error!("{backtrace}");
        }
        stderr::flush(LAST_LINES_MAX);
    }));
    handle
}

fn subscriber(
    level: LogLevel,
    format: LogFormat,
) -> (impl Subscriber + Send + Sync + 'static, LogHandle) {
    let (filter, handle) = reload::Layer::new(targets(level));
    let lines = fmt::layer::<Registry>().with_writer(|| Stderr).log_internal_errors(false);
    let lines = match format {
        LogFormat::Text => lines.with_ansi(io::stderr().is_terminal()).with_target(false).boxed(),
        LogFormat::Json => lines.json().flatten_event(true).boxed(),
        LogFormat::Journald => match tracing_journald::layer() {
            Ok(journal) => journal.with_field_prefix(None).boxed(),
            // Without a journal, lines are written to stderr.
            Err(_) => lines.with_ansi(false).with_target(false).boxed(),
        },
    };
    let handle = LogHandle(Arc::new(move |level| {
        // Fails only if the subscriber no longer exists. Then there is nothing to change.
        let _ = handle.reload(targets(level));
    }));
    (tracing_subscriber::registry().with(lines.with_filter(filter)), handle)
}

fn targets(level: LogLevel) -> Targets {
    let all = match level {
        LogLevel::Error => LevelFilter::ERROR,
        LogLevel::Warn => LevelFilter::WARN,
        LogLevel::Info => LevelFilter::INFO,
        LogLevel::Debug => LevelFilter::DEBUG,
        LogLevel::Trace => LevelFilter::TRACE,
    };
    let quiet = all.min(LevelFilter::WARN);
    let (engines, refusals) =
        if level < LogLevel::Trace { (LevelFilter::ERROR, LevelFilter::OFF) } else { (all, all) };
    let engines = ENGINES.map(|name| (name, engines));
    let plumbing = PLUMBING.map(|name| (name, quiet));
    let targets = Targets::new().with_default(all).with_target(REFUSALS, refusals);
    targets.with_targets(engines).with_targets(plumbing)
}

#[cfg(test)]
mod tests {
    use tracing::Level;

    use super::*;

    #[test]
    fn the_engines_are_quiet_unless_details_are_asked_for() {
        let info = targets(LogLevel::Info);
        assert!(info.would_enable("cronclave::shell", &Level::INFO));
        assert!(!info.would_enable("cronclave::shell", &Level::DEBUG));
        assert!(!info.would_enable("openraft::engine", &Level::INFO));
        assert!(info.would_enable("openraft::engine", &Level::ERROR));
        let debug = targets(LogLevel::Debug);
        assert!(!debug.would_enable("openraft::engine", &Level::INFO));
        assert!(targets(LogLevel::Trace).would_enable("openraft::engine", &Level::DEBUG));
        assert!(!debug.would_enable("hyper::proto", &Level::INFO));
        assert!(!targets(LogLevel::Error).would_enable("foca", &Level::WARN));
    }

    #[test]
    fn a_refused_change_of_the_membership_is_no_error() {
        assert!(!targets(LogLevel::Info).would_enable(REFUSALS, &Level::ERROR));
        assert!(targets(LogLevel::Info).would_enable("openraft::raft", &Level::ERROR));
        assert!(targets(LogLevel::Trace).would_enable(REFUSALS, &Level::ERROR));
    }

    #[test]
    fn the_level_changes_while_lines_are_written() {
        for format in [LogFormat::Text, LogFormat::Json, LogFormat::Journald] {
            let (subscriber, handle) = subscriber(LogLevel::Info, format);
            tracing::subscriber::with_default(subscriber, || {
                assert!(!tracing::enabled!(Level::DEBUG));
                handle.set_level(LogLevel::Debug);
                assert!(tracing::enabled!(Level::DEBUG));
                handle.set_level(LogLevel::Error);
                assert!(!tracing::enabled!(Level::WARN));
            });
        }
    }
}
