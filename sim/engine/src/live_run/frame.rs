//! The state of a run, and what has happened since the page last asked: [`Frame`].

use serde::Serialize;

use super::outages::Outages;
use super::score::{Mark, Score};
use crate::cluster::machine_view::MachineView;

/// The result of one piece of a run.
#[derive(Debug, Default, Serialize)]
#[serde(rename_all = "camelCase")]
pub struct Frame {
    /// The time that the run has reached.
    pub(super) now: u64,
    pub(super) machines: Vec<MachineView>,
    /// Changes of the leader: the time, and its machine and term if there is one.
    pub(super) leaders: Vec<(u64, Option<(usize, u64)>)>,
    pub(super) events: Vec<LogLine>,
    pub(super) messages: Vec<Message>,
    /// Changes of the marks of runs on the timeline.
    pub(super) marks_added: Vec<Mark>,
    pub(super) marks_removed: Vec<Mark>,
    /// The totals of the whole run.
    pub(super) score: Score,
    pub(super) outages: Outages,
    /// The result, if the run is over.
    pub verdict: Option<Verdict>,
}

/// A line of the short log.
#[derive(Debug, Serialize)]
pub(super) struct LogLine {
    pub(super) at: u64,
    pub(super) host: Option<usize>,
    /// `fault`, `role`, `process` or `node`.
    pub(super) kind: &'static str,
    pub(super) text: String,
}

/// A packet that was sent.
#[derive(Debug, Serialize)]
pub(super) struct Message {
    pub(super) at: u64,
    pub(super) from: Option<usize>,
    pub(super) to: usize,
    pub(super) label: String,
    /// `None` if it is lost.
    pub(super) arrives: Option<u64>,
}

/// The result of a whole run.
#[derive(Debug, Serialize)]
pub struct Verdict {
    /// The hash that the command line prints.
    pub(super) hash: String,
    /// Number of comparisons of all checkers.
    pub(super) comparisons: u64,
    /// Checker and text of each violation.
    pub(super) violations: Vec<(String, String)>,
}
