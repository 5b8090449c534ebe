//! Sends outputs to another server, line by line: [`drain`].
//!
//! Lines are sent in batches, and again if a batch is not accepted. Each line has a number, by
//! which a server recognizes duplicates.

use std::time::{Duration, SystemTime};

use bytes::Bytes;
use cronclave_base::time::Wall;
use cronclave_handle::counters::RUNS;
use tokio::sync::mpsc;
use tokio::time::{sleep, timeout_at};

use super::elasticsearch::Elasticsearch;
use super::fluent::Fluent;
use super::lines::{About, Line, Lines};

/// How long a line waits for others.
const DELAY: Duration = Duration::from_secs(1);

/// Largest batch, in lines and in bytes.
const LINES_MAX: usize = 1_000;
const LEN_MAX: usize = 1 << 20;

/// Number of attempts for a batch. The pause before the next attempt doubles.
const TRIES_MAX: u32 = 5;

/// A server that accepts the lines of outputs.
#[derive(Debug)]
pub(super) enum Taker {
    Elasticsearch(Elasticsearch),
    Fluent(Fluent),
}

impl Taker {
    /// Sends `lines`, and leaves those in it that can be retried later.
    async fn take(&mut self, about: &About, lines: &mut Vec<Line>) -> Result<(), String> {
        match self {
            Self::Elasticsearch(taker) => taker.take(about, lines).await,
            Self::Fluent(taker) => taker.take(about, lines).await,
        }
    }
}

/// Sends an output until it has ended and all lines were accepted or given up.
pub(super) async fn drain(about: About, mut taker: Taker, mut pieces: mpsc::Receiver<Bytes>) {
    let (mut split, mut lines, mut len, mut number) = (Lines::default(), Vec::new(), 0, 0);
    let mut until = tokio::time::Instant::now();
    loop {
        let piece = match lines.is_empty() {
            true => Ok(pieces.recv().await),
            false => timeout_at(until, pieces.recv()).await,
        };
        if lines.is_empty() {
            until = tokio::time::Instant::now() + DELAY;
        }
        let is_end = piece == Ok(None);
        let at = SystemTime::now().duration_since(SystemTime::UNIX_EPOCH).unwrap_or_default();
        let at = Wall::EPOCH + at;
        let keep = |text: &[u8]| {
            let text = String::from_utf8_lossy(text).into_owned();
            len += text.len();
            lines.push(Line { at, number, text });
            number += 1;
        };
        match &piece {
            Ok(Some(bytes)) => split.push(bytes, keep),
            Ok(None) => split.end(keep),
            Err(_) => {}
        }
        if is_end || piece.is_err() || lines.len() >= LINES_MAX || len >= LEN_MAX {
            send(&about, &mut taker, &mut lines).await;
            len = 0;
        }
        if is_end {
            return;
        }
    }
}

/// Sends `lines` with retries, and logs how many were not accepted.
async fn send(about: &About, taker: &mut Taker, lines: &mut Vec<Line>) {
    let mut pause = Duration::from_secs(1);
    for tries in 1.. {
        if lines.is_empty() {
            return;
        }
        let reason = match taker.take(about, lines).await {
            Ok(()) => continue,
            Err(reason) => reason,
        };
        if tries >= TRIES_MAX || lines.is_empty() {
            let (execution, left) = (about.spec.execution, lines.len());
            RUNS.untaken.add(1);
            tracing::warn!(
                %execution,
                lines = left,
                reason,
                "cannot deliver lines of the output to a processor"
            );
            lines.clear();
            return;
        }
        sleep(pause).await;
        pause *= 2;
    }
}
