//! Colours and progress bars. Pipes and files get neither, and `NO_COLOR` turns colours off.
//!
//! Everything that a command prints passes [`printable`], so only its own control codes reach the
//! terminal.

use std::env;
use std::fmt::Display;
use std::io::{self, IsTerminal, Write as _};
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::mpsc::{self, RecvTimeoutError};
use std::sync::{Arc, LazyLock};
use std::thread::{self, JoinHandle};
use std::time::{Duration, Instant};

use clap::builder::styling::{AnsiColor, Style};

/// Time between two drawings of a progress bar. Quicker work shows none.
const REDRAW: Duration = Duration::from_millis(250);

/// Width of a progress bar, in characters.
const BAR_LEN: usize = 20;

/// Moves the cursor to the start of its line, and erases the line.
const ERASE: &str = "\r\x1b[K";

/// Stands before and after each control code of this program. It is random, so that no text from a
/// user contains it.
static OWN: LazyLock<String> = LazyLock::new(|| format!("\0{:032x}", rand::random::<u128>()));

/// Marks a control code, so that [`printable`] keeps it.
pub(super) fn own_code(code: impl Display) -> String {
    format!("{0}{code}{0}", *OWN)
}

/// Returns `text` with its control characters escaped, except line feeds, tabs and the codes from
/// [`own_code`]. An escape such as `\u001b` has the same value in the strings of JSON and YAML.
pub(super) fn printable(text: &str) -> String {
    let mut all = String::with_capacity(text.len());
    for (number, part) in text.split(OWN.as_str()).enumerate() {
        for next in part.chars() {
            if number % 2 == 1 || !next.is_control() || matches!(next, '\n' | '\t') {
                all.push(next);
            } else {
                all.push_str(&format!("\\u{:04x}", u32::from(next)));
            }
        }
    }
    all
}

/// The meaning of a colour.
#[derive(Clone, Copy, Debug)]
pub(super) enum Tone {
    Good,
    Warning,
    Bad,
    Strong,
}

impl Tone {
    /// Returns the tone of a status, an outcome or a severity.
    pub(super) fn of(word: &str) -> Option<Self> {
        match word {
            "alive" | "success" | "succeeded" | "on_time" => Some(Self::Good),
            "warning" | "late" | "paused" | "skipped" | "cancelled" | "waiting" | "overdue" => {
                Some(Self::Warning)
            }
            "critical" | "failed" | "partially_failed" | "lost" | "missed" | "expelled" => {
                Some(Self::Bad)
            }
            _ => None,
        }
    }
}

fn is_screen(stream: &impl IsTerminal) -> bool {
    stream.is_terminal() && env::var_os("TERM").is_none_or(|term| term != "dumb")
}

/// Returns whether standard output gets colours.
pub(super) fn has_colours() -> bool {
    is_screen(&io::stdout()) && env::var_os("NO_COLOR").is_none_or(|value| value.is_empty())
}

/// Returns a text for standard output, in colour if that gets colours.
pub(super) fn paint(tone: Tone, text: &str) -> String {
    let style = match tone {
        _ if !has_colours() => return text.to_owned(),
        Tone::Good => AnsiColor::Green.on_default(),
        Tone::Warning => AnsiColor::Yellow.on_default(),
        Tone::Bad => AnsiColor::Red.on_default(),
        Tone::Strong => Style::new().bold(),
    };
    format!("{}{text}{}", own_code(style), own_code(format_args!("{style:#}")))
}

/// The end of a progress bar.
#[derive(Clone, Copy, Debug)]
pub(super) enum Goal {
    /// There is no bar, only the time and the bytes so far.
    Unknown,
    Bytes(u64),
    Runs(u64),
    Time(Duration),
}

/// A progress bar on standard error. It is erased when this value is dropped.
pub(super) struct Progress {
    /// Number of bytes that were transferred so far, or of runs that have ended.
    pub(super) done: Arc<AtomicU64>,
    drawing: Option<(mpsc::Sender<()>, JoinHandle<()>)>,
}

impl Progress {
    /// Starts to draw, if standard error is a terminal.
    pub(super) fn start(label: &'static str, goal: Goal) -> Self {
        let done = Arc::new(AtomicU64::new(0));
        let (counter, begun) = (Arc::clone(&done), Instant::now());
        let (stop, stopped) = mpsc::channel();
        let draw = move || {
            let mut last = "";
            while stopped.recv_timeout(REDRAW) == Err(RecvTimeoutError::Timeout) {
                let mut line = line(label, goal, counter.load(Ordering::Relaxed), begun.elapsed());
                // A wrapped line could not be erased.
                let columns = cronclave_process::system::terminal_columns();
                let room = columns.and_then(|columns| columns.checked_sub(1));
                line.truncate(room.map_or(usize::MAX, usize::from));
                let _ = write!(io::stderr(), "{ERASE}{line}");
                last = ERASE;
            }
            let _ = io::stderr().write_all(last.as_bytes());
        };
        let thread = is_screen(&io::stderr()).then(|| thread::Builder::new().spawn(draw).ok());
        Self { done, drawing: thread.flatten().map(|thread| (stop, thread)) }
    }
}

impl Drop for Progress {
    fn drop(&mut self) {
        if let Some((stop, thread)) = self.drawing.take() {
            drop(stop);
            let _ = thread.join();
        }
    }
}

fn line(label: &str, goal: Goal, done: u64, elapsed: Duration) -> String {
    let bar = |part: f64| {
        let done = "#".repeat((part.min(1.0) * BAR_LEN as f64) as usize);
        format!(" [{done:-<BAR_LEN$}]")
    };
    let bar = match goal {
        Goal::Unknown => String::new(),
        Goal::Bytes(all) => bar(done as f64 / all as f64),
        Goal::Runs(all) => {
            let (bar, secs) = (bar(done as f64 / all as f64), elapsed.as_secs());
            return format!("{label}{bar} {done} of {all} runs, {secs}s");
        }
        Goal::Time(all) => bar(elapsed.div_duration_f64(all)),
    };
    let size = if done == 0 { String::new() } else { format!(" {} KiB,", done.div_ceil(1_024)) };
    format!("{label}{bar}{size} {}s", elapsed.as_secs())
}

#[cfg(test)]
mod tests {
    use cronclave_formats::job_definition::yaml;
    use serde_json::{Value, json};

    use super::*;

    #[test]
    fn only_own_control_codes_are_printed() {
        let text = format!("{}a\x1b[31m\r\u{9b}\t\u{e4}\n", own_code("\x1b[1m"));
        assert_eq!(printable(&text), "\x1b[1ma\\u001b[31m\\u000d\\u009b\t\u{e4}\n");
    }

    #[test]
    fn printed_json_and_yaml_keep_their_values() {
        for code in (0..0xa0).map(char::from).filter(|code| code.is_control()) {
            let long = format!("{}{code}", "word ".repeat(40));
            let texts = [format!("a{code}b"), format!("a\nb{code}\nc\n"), code.to_string(), long];
            let value = json!({ "a": texts, format!("k{code}k"): 1 });
            let read: Value = serde_json::from_str(&printable(&value.to_string())).unwrap();
            assert_eq!(read, value);
            assert_eq!(printable(&yaml(&value)), yaml(&value));
        }
    }
}
