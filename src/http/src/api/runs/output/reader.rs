//! [`Reader`]: reads the output of an execution piece by piece, wherever it is stored.
//!
//! The node of the execution has the output while it runs, and afterwards if the output is kept
//! whole. Otherwise it is in the stored execution. The leader is not involved, so readers do not
//! notice a change of the leader.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use cronclave_base::id::NodeId;
use cronclave_core::node::request::{Consistency, Reply, Request, RequestError};
use cronclave_jobs::history::query::Select;
use cronclave_jobs::model::execution::{Execution, Outcome};
use cronclave_jobs::model::exit_status;
use cronclave_scheduler::dispatch::output::{Answer, Part, Patience, Position, Question, Stage};
use tokio::time::{Instant, sleep};

use crate::{ApiCall, mismatch};

/// Time limit for a node that does not answer. Then the answer to the reader is aborted.
const SILENCE_MAX: Duration = Duration::from_secs(10);

/// After the end of the output, a reader waits up to this long until this server knows the end of
/// the execution.
const ROW_WAIT_MAX: Duration = Duration::from_secs(10);

/// Pause before another attempt to read missing data.
const PAUSE: Duration = Duration::from_millis(200);

/// A piece of the output.
#[derive(Debug)]
pub(super) enum Piece {
    /// Output of the execution.
    Bytes {
        /// Number of bytes that are missing before this piece, because the reader was too slow.
        missing: u64,
        /// The output.
        bytes: Bytes,
        /// Position after this piece in the whole output; `None` if it is not known.
        end: Option<u64>,
    },
    /// The output is complete. Contains the execution as this server knows it.
    End(Arc<Execution>),
    /// There may be more output, but it cannot be read, for this reason.
    Broken(String),
}

/// How much is read.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Scope {
    /// The output that exists now.
    Now,
    /// All output until the execution has ended.
    Follow,
}

/// Where the next piece is read from.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Source {
    Node,
    Row,
    /// The output is complete. This server may not know the end of the execution yet.
    Ended,
    Nowhere,
}

/// A reader for one output. See the [module](self).
pub(super) struct Reader {
    asked: ApiCall,
    row: Arc<Execution>,
    scope: Scope,
    at: Position,
    source: Source,
    /// The first part, which was read before the answer began.
    first: Option<Part>,
    /// Length of the output when the first part was read, if nothing after it is to be read.
    limit: Option<u64>,
    /// Whether the execution was still running when the answer began.
    was_open: bool,
    has_read: bool,
    silent_since: Option<Instant>,
    /// A warning for the client, sent as a header.
    pub(super) warning: Option<String>,
}

impl Reader {
    /// Starts to read at the position `at`.
    ///
    /// # Errors
    /// If the execution runs and its node does not answer.
    pub(super) async fn open(
        asked: ApiCall,
        execution: Arc<Execution>,
        at: Position,
        scope: Scope,
    ) -> Result<Self, RequestError> {
        let has_ended = !execution.outcome.is_open();
        let is_in_row =
            has_ended && !execution.output_truncated && execution.outcome != Outcome::Lost;
        let source = if is_in_row { Source::Row } else { Source::Node };
        let mut reader = Self {
            asked,
            row: execution,
            scope,
            at,
            source,
            first: None,
            limit: None,
            was_open: !has_ended,
            has_read: false,
            silent_since: None,
            warning: None,
        };
        let (Source::Node, Some(node)) = (source, reader.node()) else { return Ok(reader) };
        let why = match reader.ask(node, Patience::AtOnce).await {
            Ok(Answer::Part(part)) => {
                reader.begin(part);
                return Ok(reader);
            }
            Ok(Answer::Absent) if !has_ended => return Ok(reader),
            Ok(Answer::Absent) => "the whole output is not stored".to_owned(),
            Ok(Answer::Busy) => busy(),
            Err(RequestError::OutputUnavailable(why)) => why,
            Err(error) => error.to_string(),
        };
        if !has_ended {
            return Err(RequestError::OutputUnavailable(why));
        }
        reader.source = Source::Row;
        let missing = if reader.row.output_truncated { "the beginning" } else { "the output" };
        reader.warning = Some(format!("{missing} is missing: {why}"));
        Ok(reader)
    }

    fn begin(&mut self, part: Part) {
        if let Position::Byte(at) = self.at
            && part.from > at
        {
            let missing = part.from - at;
            self.warning = Some(format!("{missing} bytes before this are not stored"));
        }
        self.at = Position::Byte(part.from);
        self.limit = Some(part.written).filter(|_| self.was_open);
        self.first = Some(part);
    }

    /// Returns the node on which the execution runs or has run.
    fn node(&self) -> Option<NodeId> {
        self.row.node.as_ref().map(|target| target.id)
    }

    async fn ask(&self, node: NodeId, patience: Patience) -> Result<Answer, RequestError> {
        let question = Question { execution: self.row.id, from: self.at, patience };
        let request = Request::Output { node, question };
        let reply = self.asked.ask(ApiCall::deadline(), request).await?;
        let Reply::Output(answer) = reply else {
            return Err(RequestError::OutputUnavailable(mismatch(&reply).to_string()));
        };
        Ok(answer)
    }

    /// Returns the next piece, and `None` after [`Piece::End`] or [`Piece::Broken`].
    pub(super) async fn next(&mut self) -> Option<Piece> {
        loop {
            let piece = match self.source {
                Source::Node => self.read_node().await,
                Source::Row => self.read_row(),
                Source::Ended => {
                    self.source = Source::Nowhere;
                    if self.scope == Scope::Follow {
                        self.await_row().await;
                    }
                    Some(Piece::End(Arc::clone(&self.row)))
                }
                Source::Nowhere => return None,
            };
            if piece.is_some() {
                return piece;
            }
        }
    }

    async fn read_node(&mut self) -> Option<Piece> {
        let answer = match (self.first.take(), self.node()) {
            (Some(part), _) => Ok(Answer::Part(part)),
            (None, Some(node)) => {
                let is_over = !self.row.outcome.is_open();
                let waits = self.scope == Scope::Follow || is_over;
                let patience = if waits { Patience::Waits } else { Patience::AtOnce };
                self.ask(node, patience).await
            }
            // The execution is still waiting for a node.
            (None, None) => Ok(Answer::Absent),
        };
        match answer {
            Ok(Answer::Part(part)) => self.take(part),
            Ok(Answer::Absent) => self.look_at_row().await,
            Ok(Answer::Busy) => self.wait_for_node(busy()).await,
            Err(error @ RequestError::Stopping) => Some(self.broken(error.to_string())),
            Err(error) => self.wait_for_node(error.to_string()).await,
        }
    }

    fn take(&mut self, part: Part) -> Option<Piece> {
        self.silent_since = None;
        let missing = match self.at {
            Position::Byte(at) => part.from.saturating_sub(at),
            Position::End => 0,
        };
        let end = part.end();
        self.at = Position::Byte(end);
        let has_ended = part.stage == Stage::Ended && end >= part.written;
        let is_enough = self.scope == Scope::Now && self.limit.is_some_and(|limit| end >= limit);
        if has_ended || is_enough {
            self.source = Source::Ended;
        }
        if part.bytes.is_empty() {
            return None;
        }
        self.has_read = true;
        Some(Piece::Bytes { missing, bytes: part.bytes, end: Some(end) })
    }

    /// Handles a node without the output: the execution has not started yet, or has just ended.
    async fn look_at_row(&mut self) -> Option<Piece> {
        self.refresh().await;
        if !self.row.outcome.is_open() {
            self.source = Source::Row;
        } else if self.scope == Scope::Now {
            self.source = Source::Ended;
        } else {
            sleep(PAUSE).await;
        }
        None
    }

    async fn wait_for_node(&mut self, why: String) -> Option<Piece> {
        self.refresh().await;
        if !self.row.outcome.is_open() {
            self.source = Source::Row;
            return None;
        }
        let since = *self.silent_since.get_or_insert_with(Instant::now);
        if since.elapsed() >= SILENCE_MAX || self.scope == Scope::Now {
            return Some(self.broken(why));
        }
        sleep(PAUSE).await;
        None
    }

    /// Returns the output from the stored execution, after it has ended.
    fn read_row(&mut self) -> Option<Piece> {
        self.source = Source::Ended;
        let execution = Arc::clone(&self.row);
        if execution.outcome == Outcome::Lost && self.was_open {
            return Some(self.broken(execution.reason.clone()));
        }
        let text = exit_status::strip(&execution.output, execution.exit_code).as_bytes();
        let from = match self.at {
            Position::End => text.len(),
            Position::Byte(at) if !execution.output_truncated => {
                usize::try_from(at).unwrap_or(usize::MAX).min(text.len())
            }
            // The position of the stored text in the whole output is not known.
            Position::Byte(_) if self.has_read => {
                return Some(self.broken(
                    "the rest is not stored; the execution history has the end".to_owned(),
                ));
            }
            Position::Byte(_) => 0,
        };
        let bytes = Bytes::copy_from_slice(&text[from..]);
        let end = (!execution.output_truncated).then_some(text.len() as u64);
        (!bytes.is_empty()).then_some(Piece::Bytes { missing: 0, bytes, end })
    }

    fn broken(&mut self, why: String) -> Piece {
        self.source = Source::Nowhere;
        Piece::Broken(why)
    }

    /// Waits until this server knows the end of the execution, so that a client finds it there
    /// afterwards.
    async fn await_row(&mut self) {
        let until = Instant::now() + ROW_WAIT_MAX;
        while self.row.outcome.is_open() && Instant::now() < until && self.refresh().await {
            if self.row.outcome.is_open() {
                sleep(PAUSE).await;
            }
        }
    }

    /// Reads the execution again. Returns false if that cannot succeed any more: the execution was
    /// deleted with its job, or this server is stopping.
    async fn refresh(&mut self) -> bool {
        let until = ApiCall::deadline();
        let read = Request::Read(Consistency::Stale);
        let view = match self.asked.ask(until, read).await {
            Ok(Reply::View(view)) => view,
            Err(RequestError::Stopping) => return false,
            Ok(_) | Err(_) => return true,
        };
        if let Some(execution) = view.state.live_execution(self.row.id) {
            self.row = Arc::clone(execution);
            return true;
        }
        let (job, select) = (self.row.job.clone(), Select::One(self.row.id));
        let request = Request::Executions { job, select, consistency: Consistency::Stale };
        match self.asked.ask(until, request).await {
            Ok(Reply::Executions(page)) => match page.rows.first() {
                Some(execution) => {
                    self.row = Arc::clone(execution);
                    true
                }
                None => false,
            },
            Err(RequestError::JobNotFound(_)) => false,
            Ok(_) | Err(_) => true,
        }
    }
}

fn busy() -> String {
    "its node has too many readers: try again".to_owned()
}
