//! `cronclave job logs`: the output of an execution, of a whole run, or of one run after the other.

use std::collections::BTreeSet;
use std::io::{self, Write as _};
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread::{self, ScopedJoinHandle};
use std::time::{Duration, Instant};

use chrono::{DateTime, TimeDelta, Utc};
use clap::Args;
use cronclave_jobs::model::exit_status;
use cronclave_process::exit::ExitError;
use serde_json::Value;

use super::executions::{self, PAGE_LEN, RUN, is_active};
use crate::cluster_client::{ClusterClient, Format, list, plain, step_of, text};
use crate::complain;

/// Number of outputs that are followed at a time. Further ones are printed when these have ended.
const STREAMS_MAX: usize = 64;

/// Longer lines are split when each line gets a prefix, in bytes.
const LINE_LEN_MAX: usize = 64 << 10;

/// Time between two searches for new executions.
const POLL: Duration = Duration::from_secs(1);

/// How long requests are repeated while runs are followed, as during an election.
const OUTAGE_MAX: Duration = Duration::from_secs(30);

/// Longest time until the first run of a job for which the command waits.
const FIRST_RUN_WITHIN: TimeDelta = TimeDelta::seconds(10);

/// How long that run may take. After that, its output so far is printed.
const FIRST_RUN_TIME: Duration = Duration::from_secs(3);

/// The arguments of `cronclave job logs`.
#[derive(Clone, Debug, Args)]
pub(crate) struct LogsArgs {
    /// The name of the job
    job: String,
    /// The id of an execution or of a run (default: the execution that runs, or else the last one)
    execution: Option<String>,
    /// Keep printing until the execution or the run has ended
    #[arg(long, short)]
    follow: bool,
    /// Follow all later runs too, until the command is interrupted
    #[arg(long, conflicts_with = "execution")]
    next: bool,
    /// Only this step of the run of a workflow (default: of its newest run)
    #[arg(long, value_name = "STEP", conflicts_with = "next")]
    step: Option<String>,
    /// Only this item of the step's for_each
    #[arg(long, value_name = "ITEM", requires = "step")]
    item: Option<String>,
}

/// Prints the output that the arguments select.
pub(crate) fn run(client: &ClusterClient, args: &LogsArgs) -> Result<(), ExitError> {
    let follows = args.follow || args.next;
    let logs = Logs { client, job: &args.job, follows, is_closed: AtomicBool::new(false) };
    let result = match (args.execution.as_deref(), args.step.as_deref()) {
        (id, Some(step)) => logs.of_step(id, step, args.item.as_deref()),
        (Some(id), None) if id.starts_with(RUN) => {
            logs.of_all(&|| executions::named(client, &args.job, id))
        }
        (Some(id), None) => logs.of_execution(id),
        (None, None) if args.next => logs.of_each_run(),
        (None, None) => logs.of_latest(),
    };
    // A reader such as `head` has all that it wants.
    if logs.is_closed.into_inner() { Ok(()) } else { result }
}

struct Logs<'a> {
    client: &'a ClusterClient,
    job: &'a str,
    follows: bool,
    /// Whether the reader of standard output is gone.
    is_closed: AtomicBool,
}

impl Logs<'_> {
    fn newest(&self) -> Result<Vec<Value>, ExitError> {
        executions::page(self.client, self.job, (0, PAGE_LEN), true)
    }

    /// Returns the newest executions, and older ones that still run. A run that hangs can be
    /// followed by any number of skipped ones.
    fn candidates(&self) -> Result<Vec<Value>, ExitError> {
        let mut rows = self.newest()?;
        if rows.len() == PAGE_LEN {
            let busy = self.client.get(&["v1", "busy"], &[])?;
            let busy = busy.as_array().into_iter().flatten();
            rows.extend(busy.filter(|row| row["job_name"] == self.job).cloned());
        }
        Ok(rows)
    }

    /// Returns the executions of a job that had none, after its first run if that is near.
    fn await_first_run(&self) -> Result<Vec<Value>, ExitError> {
        let job = self.client.get(&["v1", "jobs", self.job], &[])?;
        let next = DateTime::parse_from_rfc3339(&text(&job, "next"));
        let left = next.ok().map(|next| next.signed_duration_since(Utc::now()));
        let left = left.filter(|left| left.abs() <= FIRST_RUN_WITHIN);
        // The first run may have begun just now.
        let (Some(left), false) = (left, job["disabled"] == true) else { return self.newest() };
        complain(&format!("waiting for the first run of {}\n", self.job));
        let until = Instant::now() + left.to_std().unwrap_or_default() + FIRST_RUN_TIME;
        loop {
            let rows = self.newest()?;
            if (!rows.is_empty() && !rows.iter().any(is_active)) || Instant::now() >= until {
                return Ok(rows);
            }
            thread::sleep(POLL / 4);
        }
    }

    fn of_latest(&self) -> Result<(), ExitError> {
        let (rows, job) = (self.candidates()?, self.job);
        let rows = if rows.is_empty() { self.await_first_run()? } else { rows };
        let row = rows.iter().min_by_key(|row| match (is_active(row), has_process(row)) {
            (true, true) => 0,
            (true, false) if self.follows => 1,
            (false, true) => 2,
            (_, false) => 3,
        });
        let row = row.ok_or_else(|| ExitError::Environment(format!("{job} has never run")))?;
        // No step of a workflow stands for its run.
        if row["round"].is_u64() {
            let run = format!("{RUN}{}", text(row, "run"));
            return self.of_all(&|| executions::named(self.client, job, &run));
        }
        let run: Vec<&Value> = rows.iter().filter(|it| it["group"] == row["group"]).collect();
        if let [_, .., first] = run[..] {
            let (label, first) = (label(row), text(first, "id"));
            complain(&format!("{label}; the whole run: cronclave job logs {job} {RUN}{first}\n"));
        }
        self.of_execution(&text(row, "id"))
    }

    fn of_execution(&self, id: &str) -> Result<(), ExitError> {
        if !self.follows && self.client.format() != Format::Table {
            self.client.show(&self.with_output(id)?, String::new);
            return Ok(());
        }
        self.read(id, &mut |bytes| self.write(bytes))
    }

    /// Prints the output of a step, or of one of its items, in the run `id` or the newest one.
    fn of_step(&self, id: Option<&str>, step: &str, item: Option<&str>) -> Result<(), ExitError> {
        let fail = |text: String| ExitError::Environment(plain(&text));
        let id = match id {
            Some(id) => id.to_owned(),
            None => {
                let runs = self.client.get(&["v1", "jobs", self.job, "runs"], &[])?;
                let begun = list(&runs).iter().find(|run| !list(&run["steps"]).is_empty());
                let none = || fail(format!("{} has no recent run with steps", self.job));
                text(begun.ok_or_else(none)?, "id")
            }
        };
        let find = || {
            let run = self.client.get(&["v1", "jobs", self.job, "runs", &id], &[])?;
            let steps = list(&run["steps"]);
            let found = steps.iter().find(|it| text(it, "name").eq_ignore_ascii_case(step));
            let is_open = run["finished_at"].is_null();
            if found.is_none() && !(is_open && steps.is_empty()) {
                return Err(fail(format!("run {id} has no step {step}")));
            }
            let found = found.unwrap_or(&Value::Null);
            let mut rows = list(&found["executions"]).to_vec();
            rows.retain(|row| item.is_none_or(|item| text(row, "item") == item));
            let has_ended = !found["finished_at"].is_null();
            match (rows.is_empty(), item) {
                // This stands for the executions that are still to come.
                (true, _) if self.follows && is_open && !has_ended => {
                    Ok(vec![serde_json::json!({ "outcome": "waiting" })])
                }
                (true, Some(item)) => Err(fail(format!("step {step} has not run for {item:?}"))),
                (true, None) => Err(fail(format!("step {step} has not begun"))),
                (false, _) => Ok(rows),
            }
        };
        match &find()?[..] {
            [only] if !self.follows => self.of_execution(&text(only, "id")),
            _ => self.of_all(&find),
        }
    }

    /// Prints the outputs of the executions that `list` returns.
    fn of_all(&self, list: &dyn Fn() -> Result<Vec<Value>, ExitError>) -> Result<(), ExitError> {
        let rows = list()?;
        if self.follows {
            return self.follow(rows, BTreeSet::new(), list, false);
        }
        if self.client.format() != Format::Table {
            let all = rows.iter().map(|row| self.with_output(&text(row, "id")));
            self.client.show(&all.collect::<Result<Value, _>>()?, String::new);
            return Ok(());
        }
        let failed = rows.iter().filter(|row| !self.print_lines(row)).count();
        complete(failed == 0)
    }

    fn of_each_run(&self) -> Result<(), ExitError> {
        let mut rows = self.candidates()?;
        let last = rows.iter().find(|row| has_process(row)).map(|row| &row["group"]);
        let past = rows.iter().filter(|row| !is_active(row) && Some(&row["group"]) != last);
        let past = past.map(|row| text(row, "id")).collect();
        rows.reverse();
        self.follow(rows, past, &|| Ok(self.newest()?.into_iter().rev().collect()), true)
    }

    /// Follows `rows` and the executions that `list` returns later, side by side, except those
    /// with an id in `begun`.
    fn follow(
        &self,
        mut rows: Vec<Value>,
        mut begun: BTreeSet<String>,
        list: &dyn Fn() -> Result<Vec<Value>, ExitError>,
        is_endless: bool,
    ) -> Result<(), ExitError> {
        thread::scope(|scope| {
            let mut streams: Vec<ScopedJoinHandle<'_, bool>> = Vec::new();
            let (mut is_complete, mut listed) = (true, Instant::now());
            while !self.is_closed.load(Ordering::Relaxed) {
                for ended in streams.extract_if(.., |stream| stream.is_finished()) {
                    is_complete &= ended.join().unwrap_or(false);
                }
                for row in rows.iter().filter(|row| row["outcome"] != "waiting") {
                    let has_room = !is_active(row) || streams.len() < STREAMS_MAX;
                    if !has_room || !begun.insert(text(row, "id")) {
                        continue;
                    }
                    let row = row.clone();
                    match is_active(&row) {
                        true => streams.push(scope.spawn(move || self.print_lines(&row))),
                        false => is_complete &= self.print_lines(&row),
                    }
                }
                if !is_endless && streams.is_empty() && !rows.iter().any(is_active) {
                    break;
                }
                begun = rows.iter().filter_map(|row| begun.take(&text(row, "id"))).collect();
                thread::sleep(POLL);
                match list() {
                    Ok(newer) => (rows, listed) = (newer, Instant::now()),
                    Err(_) if listed.elapsed() < OUTAGE_MAX => {}
                    Err(error) => return Err(error),
                }
            }
            complete(is_complete)
        })
    }

    /// Prints an output with node and id before each line. Returns whether it is complete.
    fn print_lines(&self, row: &Value) -> bool {
        let prefix = format!("{} | ", label(row));
        let print = |line: &[u8]| {
            let line = line.strip_suffix(b"\n").unwrap_or(line);
            self.write(&[prefix.as_bytes(), line, b"\n"].concat())
        };
        let mut line = Vec::new();
        let read = self.read_patiently(&text(row, "id"), &mut |chunk| {
            for piece in chunk.split_inclusive(|byte| *byte == b'\n') {
                line.extend_from_slice(piece);
                if piece.ends_with(b"\n") || line.len() >= LINE_LEN_MAX {
                    print(&std::mem::take(&mut line))?;
                }
            }
            Ok(())
        });
        let is_printed = line.is_empty() || print(&line).is_ok();
        if let (Err(error), false) = (&read, self.is_closed.load(Ordering::Relaxed)) {
            complain(&format!("{prefix}{error}\n"));
        }
        read.is_ok() && is_printed
    }

    /// Like [`Logs::read`]. An output that is followed and has not begun is asked for again while
    /// its node or the server restarts.
    fn read_patiently(
        &self,
        id: &str,
        take: &mut dyn FnMut(&[u8]) -> io::Result<()>,
    ) -> Result<(), ExitError> {
        let (start, mut has_begun) = (Instant::now(), false);
        loop {
            let read = self.read(id, &mut |bytes| {
                has_begun = true;
                take(bytes)
            });
            if read.is_ok() || has_begun || !self.follows || start.elapsed() >= OUTAGE_MAX {
                return read;
            }
            thread::sleep(POLL);
        }
    }

    /// Passes the output of an execution to `take`, or its reason if it has ended without any.
    fn read(
        &self,
        id: &str,
        take: &mut dyn FnMut(&[u8]) -> io::Result<()>,
    ) -> Result<(), ExitError> {
        let row = executions::one(self.client, self.job, id)?;
        // The node has the output while it runs, and may have kept more than the history.
        if is_active(&row) || row["output_truncated"] == true {
            let query = Vec::from_iter(self.follows.then_some(("follow", "true")));
            let path = ["v1", "jobs", self.job, "executions", id, "output"];
            return self.client.receive(&path, &query, take);
        }
        let code = row["exit_code"].as_i64().and_then(|code| i32::try_from(code).ok());
        let (output, reason) = (text(&row, "output"), text(&row, "reason"));
        let output = exit_status::strip(&output, code);
        let written = match !reason.is_empty() && (output.is_empty() || output == reason) {
            true => take(format!("{}\n", plain(&reason)).as_bytes()),
            false => take(output.as_bytes()),
        };
        written.map_err(|error| ExitError::Environment(format!("cannot write the output: {error}")))
    }

    /// Returns an execution, with the output so far if it has not ended.
    fn with_output(&self, id: &str) -> Result<Value, ExitError> {
        let mut row = executions::one(self.client, self.job, id)?;
        if is_active(&row) {
            let mut output = Vec::new();
            self.read(id, &mut |bytes| output.write_all(bytes))?;
            row["output"] = String::from_utf8_lossy(&output).into();
        }
        Ok(row)
    }

    fn write(&self, bytes: &[u8]) -> io::Result<()> {
        let mut out = io::stdout().lock();
        out.write_all(bytes).and_then(|()| out.flush()).inspect_err(|error| {
            self.is_closed.fetch_or(error.kind() == io::ErrorKind::BrokenPipe, Ordering::Relaxed);
        })
    }
}

/// Returns whether an execution was given to a node, and so can have output.
fn has_process(row: &Value) -> bool {
    row["node_name"] != ""
        && !matches!(row["outcome"].as_str(), Some("waiting" | "skipped" | "missed"))
}

fn label(row: &Value) -> String {
    let mut parts = vec![step_of(row), text(row, "node_name"), text(row, "id")];
    parts.retain(|part| !part.is_empty());
    plain(&parts.join(" "))
}

fn complete(is_complete: bool) -> Result<(), ExitError> {
    let missing = || ExitError::Environment("a part of the output is missing".to_owned());
    is_complete.then_some(()).ok_or_else(missing)
}
