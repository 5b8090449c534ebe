//! Joins the log streams of a container to one output: [`PodLog`].
//!
//! Kubernetes serves only the newest log file, so a count of bytes means nothing after a rotation.
//! Lines are requested with timestamps instead. A new stream begins at a whole second, and repeats
//! some lines. Timestamps can be equal, and slightly out of order between stdout and stderr.

use chrono::{DateTime, Utc};

/// Length of the longest timestamp, with nanoseconds and an offset, and the space after it.
const STAMP_LEN_MAX: usize = 36;

/// The position in the log of a container.
#[derive(Debug, Default)]
pub(super) struct PodLog {
    /// Timestamp of the last line that was taken.
    last: Option<DateTime<Utc>>,
    /// Number of bytes that were taken with that timestamp.
    taken: usize,
    /// The latest of all timestamps.
    latest: Option<DateTime<Utc>>,
    /// Number of these bytes that the current stream has yet to repeat.
    repeated: usize,
    line: Line,
}

/// The part of a line in which a stream is.
#[derive(Debug)]
enum Line {
    /// In the timestamp, with its bytes so far.
    Stamp(Vec<u8>),
    /// In the text, with the timestamp if there was one.
    Text(Option<DateTime<Utc>>),
}

impl Default for Line {
    fn default() -> Self {
        Self::Stamp(Vec::new())
    }
}

impl PodLog {
    /// Begins a new stream, and returns the query with which to request it.
    pub(super) fn resume(&mut self) -> String {
        (self.repeated, self.line) = (self.taken, Line::default());
        let since = self.last.map(|last| last.format("&sinceTime=%FT%TZ").to_string());
        format!("timestamps=true{}", since.unwrap_or_default())
    }

    /// Takes the next bytes of the stream, and returns the new output in them.
    pub(super) fn pass(&mut self, bytes: &[u8]) -> Vec<u8> {
        let mut new = Vec::new();
        for part in bytes.split_inclusive(|byte| *byte == b'\n') {
            let is_end = part.ends_with(b"\n");
            match std::mem::take(&mut self.line) {
                Line::Text(stamp) => new.extend(self.take(stamp, part)),
                Line::Stamp(mut begun) => {
                    begun.extend(part);
                    if let Some((stamp, text)) = split(&begun) {
                        new.extend(self.take(Some(stamp), text));
                    } else if is_end || begun.len() >= STAMP_LEN_MAX {
                        new.extend(self.take(None, &begun));
                    } else {
                        self.line = Line::Stamp(begun);
                    }
                }
            }
            if is_end {
                self.line = Line::default();
            }
        }
        new
    }

    /// Returns the part of a line's text that no earlier stream had.
    fn take<'a>(&mut self, stamp: Option<DateTime<Utc>>, text: &'a [u8]) -> &'a [u8] {
        self.line = Line::Text(stamp);
        if stamp == self.last {
            let known = self.repeated.min(text.len());
            self.repeated -= known;
            self.taken += text.len() - known;
            return &text[known..];
        }
        if text.is_empty() || (self.repeated > 0 && stamp <= self.latest) {
            return &[];
        }
        if stamp.is_some() {
            (self.last, self.latest) = (stamp, self.latest.max(stamp));
            (self.taken, self.repeated) = (text.len(), 0);
        }
        text
    }
}

fn split(line: &[u8]) -> Option<(DateTime<Utc>, &[u8])> {
    let at = line.iter().take(STAMP_LEN_MAX).position(|byte| *byte == b' ')?;
    let stamp = DateTime::parse_from_rfc3339(str::from_utf8(&line[..at]).ok()?).ok()?;
    Some((stamp.to_utc(), &line[at + 1..]))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_byte_is_taken_once_wherever_a_stream_breaks() {
        let lines = [(1, "a b\n"), (3, "same\n"), (3, "same\n"), (2, "\n"), (4, "no end")];
        let stream = lines.map(|(at, text)| format!("2026-01-01T01:00:07.{at:09}+01:00 {text}"));
        let stream = stream.concat().into_bytes();
        for (cut, piece) in (0..=stream.len()).flat_map(|cut| [(cut, 1), (cut, 50)]) {
            let (mut log, mut output) = (PodLog::default(), Vec::new());
            for bytes in [&stream[..cut], &stream[..cut / 2], &stream] {
                log.resume();
                output.extend(bytes.chunks(piece).flat_map(|part| log.pass(part)));
            }
            assert_eq!(output, b"a b\nsame\nsame\n\nno end", "{cut} {piece}");
            assert_eq!(log.resume(), "timestamps=true&sinceTime=2026-01-01T00:00:07Z");
            assert_eq!(log.pass(b"2026-01-01T00:00:08Z rotated\n"), b"rotated\n");
        }
    }
}
