//! Colours and progress bars. Pipes and files get neither, and `NO_COLOR` turns colours off.

use std::env;
use std::io::{self, IsTerminal, Write as _};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::mpsc::{self, RecvTimeoutError};
use std::thread::{self, JoinHandle};
use std::time::{Duration, Instant};

use clap::builder::styling::{AnsiColor, Style};

/// Time between two drawings of a progress bar. Quicker work shows none.
const REDRAW: Duration = Duration::from_millis(250);

/// Width of a progress bar, in characters.
const BAR_LEN: usize = 20;

/// Moves the cursor to the start of its line, and erases the line.
const ERASE: &str = "\r\x1b[K";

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
            "alive" | "success" | "succeeded" => Some(Self::Good),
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
    format!("{style}{text}{style:#}")
}

/// The end of a progress bar.
#[derive(Clone, Copy, Debug)]
pub(super) enum Goal {
    /// There is no bar, only the time and the bytes so far.
    Unknown,
    Bytes(u64),
    Time(Duration),
}

/// A progress bar on standard error. It is erased when this value is dropped.
pub(super) struct Progress {
    /// Number of bytes transferred so far.
    pub(super) bytes: Arc<AtomicU64>,
    drawing: Option<(mpsc::Sender<()>, JoinHandle<()>)>,
}

impl Progress {
    /// Starts to draw, if standard error is a terminal.
    pub(super) fn start(label: &'static str, goal: Goal) -> Self {
        let bytes = Arc::new(AtomicU64::new(0));
        let (counter, begun) = (Arc::clone(&bytes), Instant::now());
        let (stop, stopped) = mpsc::channel();
        let draw = move || {
            let mut last = "";
            while stopped.recv_timeout(REDRAW) == Err(RecvTimeoutError::Timeout) {
                let mut line = line(label, goal, counter.load(Ordering::Relaxed), begun.elapsed());
                // A wrapped line could not be erased.
                let size = rustix::termios::tcgetwinsize(io::stderr()).ok();
                let room = size.and_then(|size| size.ws_col.checked_sub(1));
                line.truncate(room.map_or(usize::MAX, usize::from));
                let _ = write!(io::stderr(), "{ERASE}{line}");
                last = ERASE;
            }
            let _ = io::stderr().write_all(last.as_bytes());
        };
        let thread = is_screen(&io::stderr()).then(|| thread::Builder::new().spawn(draw).ok());
        Self { bytes, drawing: thread.flatten().map(|thread| (stop, thread)) }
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

fn line(label: &str, goal: Goal, bytes: u64, elapsed: Duration) -> String {
    let bar = |part: f64| {
        let done = "#".repeat((part.min(1.0) * BAR_LEN as f64) as usize);
        format!(" [{done:-<BAR_LEN$}]")
    };
    let bar = match goal {
        Goal::Unknown => String::new(),
        Goal::Bytes(all) => bar(bytes as f64 / all as f64),
        Goal::Time(all) => bar(elapsed.div_duration_f64(all)),
    };
    let size = if bytes == 0 { String::new() } else { format!(" {} KiB,", bytes.div_ceil(1_024)) };
    format!("{label}{bar}{size} {}s", elapsed.as_secs())
}
