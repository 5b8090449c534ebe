//! Turns HTTP requests and answers into those of a node, which the checkers know: [`Results`].
//!
//! JSON shows only a part of a node's answer. So the committed log is applied here, and a recorded
//! answer stands for the state or result whose JSON it has. The checkers then judge whether the
//! client could get that answer at that time.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use cronclave_core::codec::decode;
use cronclave_core::consensus::Content;
use cronclave_core::history::change::Change;
use cronclave_core::id::{ExecutionId, LogIndex};
use cronclave_core::jobs::execution::Execution;
use cronclave_core::jobs::json::parse_job;
use cronclave_core::jobs::view::{ExecutionView, JobView};
use cronclave_core::node::request::{Consistency, Reply, Request, RequestError, View, Write};
use cronclave_core::state::State;
use cronclave_core::state::command::Stamped;
use cronclave_core::state::command_result::Applied;
use cronclave_sim_engine::check::observations::Answer;
use serde_json::{Value, json};

use super::Findings;
use super::events::{Answered, Asked, Event, History, Kind};
use super::logs::Logs;

/// An answer, and an entry that must have been committed before it.
type Translated = (Answer, Option<LogIndex>);

/// The results of the committed entries.
#[derive(Debug, Default)]
pub(super) struct Results {
    /// The state after each entry that a read names.
    states: BTreeMap<LogIndex, State>,
    /// The first change of each kind that gave a job with this display name, disabled or not.
    changes: BTreeMap<(Kind, String, bool), (LogIndex, Applied)>,
    claims: BTreeMap<LogIndex, Applied>,
    /// The entry that gave each execution its node.
    pub(super) placed: BTreeMap<ExecutionId, LogIndex>,
    ended: BTreeMap<ExecutionId, Arc<Execution>>,
}

impl Results {
    /// Applies the committed entries.
    pub(super) fn new(history: &History, logs: &Logs) -> Result<Self, String> {
        let named = |(_, event): &(_, Event)| {
            let Event::Answered(answered) = event else { return None };
            answered.index
        };
        let read: BTreeSet<LogIndex> = history.events.iter().filter_map(named).collect();
        let (mut results, mut state) = (Self::default(), State::default());
        for (&index, (_, body)) in &logs.committed {
            let unreadable = |error| format!("entry {index}: {error}");
            if let Content::Command(bytes) = Content::read(body).map_err(unreadable)? {
                let entry: Stamped = decode("log entry", &bytes).map_err(unreadable)?;
                let (applied, changes) = state.apply(index, &entry);
                results.add(index, applied, changes);
            }
            for execution in state.open().filter(|execution| execution.node.is_some()) {
                results.placed.entry(execution.id).or_insert(index);
            }
            if read.contains(&index) {
                results.states.insert(index, state.clone());
            }
        }
        Ok(results)
    }

    fn add(&mut self, index: LogIndex, applied: Applied, changes: Vec<Change>) {
        for change in changes {
            if let Change::Put(execution) = change {
                self.ended.insert(execution.id, execution);
            }
        }
        let (kind, job) = if let Applied::Put { job, .. } = &applied {
            (Kind::Put, job)
        } else if let Applied::Toggled(job) = &applied {
            (Kind::Toggle, job)
        } else if let Applied::Deleted(job) = &applied {
            (Kind::Delete, job)
        } else {
            if matches!(applied, Applied::Claimed(_)) {
                self.claims.insert(index, applied);
            }
            return;
        };
        let key = (kind, job.spec.displayname.as_str().to_owned(), job.spec.disabled);
        self.changes.entry(key).or_insert((index, applied));
    }

    /// Returns the entry that has saved this job.
    pub(super) fn saved(&self, job: &Value) -> Option<LogIndex> {
        let key = (Kind::Put, job["displayname"].as_str()?.to_owned(), job["disabled"] == true);
        self.changes.get(&key).map(|(index, _)| *index)
    }

    /// Returns the answer of the node that an HTTP answer stands for.
    pub(super) fn answer(
        &self,
        asked: &Asked,
        answered: &Answered,
        findings: &mut Findings,
    ) -> Translated {
        let failed = |error| (Answer::Reply(Reply::Failed(error)), None);
        let Answered { op, status, code, .. } = answered;
        match status.as_u64() {
            None if status == "unsent" => (Answer::Unheard, None),
            None => (Answer::Lost, None),
            Some(200) if asked.kind == Kind::Read => self.view(answered, findings),
            Some(200..=202) => self.written(asked, answered, findings),
            Some(503) if code == "outcome_unknown" => failed(RequestError::Unknown),
            // All other errors promise that nothing was changed.
            Some(status) => {
                findings.check(status != 500, || format!("request {op} got the status 500"));
                failed(RequestError::Invalid(code.clone()))
            }
        }
    }

    fn view(&self, answered: &Answered, findings: &mut Findings) -> Translated {
        let Answered { op, index, jobs, .. } = answered;
        let Some(state) = index.and_then(|index| self.states.get(&index)) else {
            findings.check(false, || format!("read {op} names an entry that is not committed"));
            return (Answer::Lost, None);
        };
        let expected: Vec<Value> = state.jobs().map(|job| json!(JobView::from(&**job))).collect();
        findings.check(jobs.len() == expected.len(), || {
            format!("read {op} shows {} jobs, but the log says {}", jobs.len(), expected.len())
        });
        for (shown, expected) in jobs.iter().zip(&expected) {
            compare(findings, &format!("read {op}"), shown, expected);
        }
        let view = View { state: state.clone(), applied: *index, leader: None };
        (Answer::Reply(Reply::View(Box::new(view))), *index)
    }

    fn written(&self, asked: &Asked, answered: &Answered, findings: &mut Findings) -> Translated {
        let Answered { op, job, execution, .. } = answered;
        let name = &job["displayname"];
        findings.check(asked.kind != Kind::Put || *name == asked.body["displayname"], || {
            format!("write {op} is answered with the job of another write: {job}")
        });
        let result = if let Ok(ExecutionId { claim, .. }) = execution.parse() {
            Some(self.claims.get(&claim).map(|applied| (claim, applied.clone())))
        } else {
            let key = |name: &str| (asked.kind, name.to_owned(), job["disabled"] == true);
            name.as_str().map(|name| self.changes.get(&key(name)).cloned())
        };
        // The answer to a write that was repeated inside the cluster may show no result.
        findings.check(result.as_ref().is_none_or(Option::is_some), || {
            format!("no committed entry has the result of write {op}")
        });
        let (index, applied) = result.flatten().unzip();
        (Answer::Reply(Reply::Written(Box::new(applied.unwrap_or(Applied::Repeated)))), index)
    }

    /// Returns the executions that the server on `host` has shown, sorted by id.
    pub(super) fn executions(
        &self,
        host: usize,
        shown: &[Value],
        findings: &mut Findings,
    ) -> Vec<Arc<Execution>> {
        let (server, mut executions) = (format!("n{}", host + 1), Vec::new());
        for shown in shown {
            let id = shown["id"].as_str().and_then(|id| id.parse().ok());
            let known = id.and_then(|id: ExecutionId| self.ended.get(&id));
            let expected = json!(known.map(|known| ExecutionView::from(&**known)));
            compare(findings, &server, shown, &expected);
            executions.extend(known.cloned());
        }
        executions.sort_by_key(|execution| execution.id);
        executions
    }
}

/// Compares the recorded fields of an object.
fn compare(findings: &mut Findings, source: &str, shown: &Value, expected: &Value) {
    let mut fields = shown.as_object().into_iter().flatten();
    let wrong = fields.find(|(name, value)| expected[name.as_str()] != **value);
    findings.check(wrong.is_none(), || {
        let name = wrong.map_or("", |(name, _)| name.as_str());
        format!("{source} shows {shown}, but by the log its {name} is {}", expected[name])
    });
}

/// Returns the request to the node that an HTTP request stands for.
pub(super) fn request(asked: &Asked) -> Result<Request, String> {
    let job = || asked.job.clone().ok_or_else(|| format!("request {} names no job", asked.op));
    Ok(Request::Write(match asked.kind {
        Kind::Read => return Ok(Request::Read(Consistency::Linearizable)),
        Kind::Put => {
            let spec = parse_job(asked.body.to_string().as_bytes(), &|_| Ok(()));
            Write::PutJob(Arc::new(spec.map_err(|error| format!("request {}: {error}", asked.op))?))
        }
        Kind::Toggle => Write::ToggleJob(job()?),
        Kind::Delete => Write::DeleteJob(job()?),
        Kind::Run => Write::RunJob(job()?),
    }))
}
