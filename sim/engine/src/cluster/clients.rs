//! Clients: they send reads and the writes of the workload, one request at a time each.
//! Their servers may be down, so some requests get no answer.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use cronclave_core::history::audit_entry::Author;
use cronclave_core::history::query::{Order, Select, Sort};
use cronclave_core::node::io::Input;
use cronclave_core::node::request::{Consistency, Reply, Request, RequestError, Write};
use cronclave_core::state::command_result::Applied;
use cronclave_core::time::Mono;

use super::{Counts, Event, Sim};
use crate::check::cluster::time_bounds::promptness::check_wait;
use crate::check::observations::{Answer, Observation, OpId};
pub(super) use crate::check::setup::TICK;
use crate::plan::{Options, Range, Trigger};
use crate::story::What;
use crate::words;

/// A node has to answer within 2.5 s. A client that has no answer after this time gives up.
pub(super) const PATIENCE: Duration = Duration::from_secs(3);

/// Time of the first requests, when servers may have found each other.
pub(super) const FIRST_AFTER: Duration = Duration::from_secs(1);

/// Pause before a client tries another server if the first one is down.
const TRY_NEXT: Duration = Duration::from_millis(50);

/// The most servers that are tried during one pause of a client.
const TRIES_MAX: u32 = 100;

/// The interval of the job `tick` at the beginning, in seconds.
const TICK_SECS: u32 = 1;

/// Number of jobs that a burst of writes uses.
const BURST_NAMES: u32 = 10;

/// The first page of the executions of a job.
pub(super) const NEWEST: Select = Select::Part {
    sort: Sort::Id,
    order: Order::Descending,
    skip: 0,
    limit: 10,
    output_len_max: 0,
};

/// The sender of a request.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Requester {
    /// A client.
    Client(usize),
    /// The client that creates [`TICK`].
    Ticker,
    /// A client that creates bulk jobs.
    Loader(usize),
    /// A probe.
    Probe(usize),
    /// The check that a server names no leader.
    Leaderless,
    /// The operator who asks a server to leave.
    Leaver,
    /// The operator who watches the nodes.
    Operator,
    /// Any other sender, which ignores the answer.
    Nobody,
}

/// A request without an answer.
#[derive(Clone, Copy, Debug)]
struct Open {
    requester: Requester,
    is_write: bool,
    via: usize,
    at: Mono,
}

/// All clients.
#[derive(Debug)]
pub(super) struct Clients {
    /// When the pause of each client ends; `None` while it waits for an answer.
    rested: Vec<Option<Mono>>,
    open: BTreeMap<OpId, Open>,
    op_last: u64,
    /// The interval of [`TICK`], and the request that sets it, in progress or successful.
    tick: (u32, Option<OpId>),
    /// Number of writes, and of acknowledged ones.
    writes: u64,
    granted: u64,
    counts: Counts,
}

impl Clients {
    pub(super) fn new(options: &Options) -> Self {
        let counts = Counts::default();
        Self {
            rested: vec![None; options.clients],
            open: BTreeMap::new(),
            op_last: 0,
            tick: (TICK_SECS, None),
            writes: 0,
            granted: 0,
            counts,
        }
    }

    pub(super) fn counts(&self) -> Counts {
        self.counts
    }

    /// Returns whether [`TICK`] was saved with its last interval.
    pub(super) fn has_tick(&self) -> bool {
        self.tick.1.is_some()
    }

    /// Returns the interval of [`TICK`] in seconds.
    pub(super) fn tick_secs(&self) -> u32 {
        self.tick.0
    }

    /// Returns whether enough writes were acknowledged for the run to have tested anything (like
    /// the minimum rate in etcd's tests). A few writes may all fall into an outage.
    pub(super) fn is_enough(&self) -> bool {
        self.writes < 10 || self.granted >= (self.writes / 50).max(1)
    }

    /// Returns whether a write waits for its answer.
    pub(super) fn is_writing(&self) -> bool {
        self.open.values().any(|open| open.is_write)
    }

    /// Returns the number of requests without an answer.
    pub(super) fn open(&self) -> usize {
        self.open.len()
    }
}

impl Sim {
    pub(super) fn begin_clients(&mut self) {
        // Clients that race each other also race the bootstrap.
        let first =
            if self.options.features.get("race") > 0 { Duration::ZERO } else { FIRST_AFTER };
        for client in 0..self.clients.rested.len() {
            self.client_rests(client, first);
        }
        if !self.clients.rested.is_empty() {
            self.after(FIRST_AFTER, Event::Tick);
        }
    }

    /// Schedules the next request of a client after a random pause, which is not shorter than
    /// `least`.
    fn client_rests(&mut self, client: usize, least: Duration) {
        let at = self.now + least + self.draws.load.span(self.options.rest);
        self.clients.rested[client] = Some(at);
        self.at(at, Event::Client(client));
    }

    /// Sets the pause of all clients, also for those that wait now.
    pub(super) fn rest(&mut self, rest: Range) {
        self.options.rest = rest;
        for client in 0..self.clients.rested.len() {
            if self.clients.rested[client].is_some() {
                self.client_rests(client, Duration::ZERO);
            }
        }
    }

    /// Sets the interval of [`TICK`].
    pub(super) fn set_tick(&mut self, secs: u32) {
        if !self.clients.rested.is_empty() {
            self.clients.tick = (secs, None);
            self.on_tick();
        }
    }

    pub(super) fn on_tick(&mut self) {
        let (secs, put) = self.clients.tick;
        if put.is_some() || self.now >= self.end {
            return;
        }
        let via = self.some_server();
        self.ask(Requester::Ticker, via, |sim, op| {
            sim.clients.tick = (secs, Some(op));
            let spec = sim.job(TICK, format!("@every {secs}s"), op);
            Request::Write(Write::PutJob(Arc::new(spec)))
        });
    }

    /// Sends a request to a server. `make` gets its id, which the job of a put contains.
    pub(super) fn ask(
        &mut self,
        requester: Requester,
        via: usize,
        make: impl FnOnce(&mut Self, OpId) -> Request,
    ) {
        self.clients.op_last += 1;
        let op = OpId(self.clients.op_last);
        let request = make(self, op);
        #[cfg(test)]
        self.workload.usage.asked.push(request.clone());
        let is_write =
            matches!(request, Request::Write(_) | Request::WriteBy(..) | Request::Transaction(..));
        let patience = if let Request::Transaction(_, it) = &request {
            PATIENCE + it.timeout()
        } else {
            PATIENCE
        };
        self.clients.counts.asked += 1;
        self.clients.open.insert(op, Open { requester, is_write, via, at: self.now });
        self.see(&Observation::Asked { op, via, request: &request });
        self.see_write(&request);
        self.trace_event(via, || What::Client(format!("op-{}: {}", op.0, label(&request))));
        let Some(host) = &mut self.machines[via].host else {
            return self.answered(op, &Answer::Unheard);
        };
        let id = host.open(op);
        let request = self.layer.request(request);
        // The audit log has the name of the client. A report needs its entries about time zones.
        let is_audited = matches!(request, Request::Write(Write::Batch(_) | Write::SetTimezone(_)));
        let request = if (is_audited || matches!(requester, Requester::Client(_)))
            && let Request::Write(write) = request
        {
            Request::WriteBy(
                Arc::new(Author::trusted(format!("op-{}", op.0), String::new())),
                write,
            )
        } else {
            request
        };
        self.after(patience, Event::Patience(op));
        self.give(via, Input::Request { id, request });
    }

    /// Sends many writes at once. They are checked like those of all clients.
    pub(super) fn burst(&mut self, via: usize, count: u32) {
        for number in 0..count {
            self.ask(Requester::Nobody, via, |sim, op| {
                let name = format!("burst-{}", number % BURST_NAMES);
                let spec = sim.job(&name, "@manually".to_owned(), op);
                Request::Write(Write::PutJob(Arc::new(spec)))
            });
        }
    }

    pub(super) fn on_patience(&mut self, op: OpId) {
        if self.clients.open.contains_key(&op) {
            self.answered(op, &Answer::Silence);
        }
    }

    /// Handles the answer to a request. An answer after the client gave up is ignored.
    pub(super) fn answered(&mut self, op: OpId, answer: &Answer) {
        let Some(Open { requester, is_write, via, at }) = self.clients.open.remove(&op) else {
            return;
        };
        let hidden;
        let answer = match (requester, answer) {
            (Requester::Client(_), Answer::Reply(reply)) => {
                hidden = Answer::Reply(self.layer.reply(reply.clone()));
                &hidden
            }
            _ => answer,
        };
        let is_workload = matches!(requester, Requester::Client(_)) && is_write;
        // A client tries servers that are down again and again. `service` judges a missing leader,
        // and a refusal for a full disk.
        let is_full = matches!(answer, Answer::Reply(Reply::Failed(RequestError::DiskFull(_))));
        let could_succeed =
            !matches!(answer, Answer::Unheard) && !is_full && self.leader().is_some();
        self.clients.writes += u64::from(is_workload && could_succeed);
        self.see(&Observation::Answered { op, answer });
        if is_write {
            self.check(|it, view, sink| {
                it.service.check_write_answer(view, sink, (via, at), answer)
            });
        }
        self.trace_event(via, || What::Client(format!("op-{}: {}", op.0, describe_answer(answer))));
        let is_granted = match answer {
            Answer::Reply(Reply::Failed(_)) | Answer::Unheard | Answer::Lost | Answer::Silence => {
                false
            }
            Answer::Reply(_) => true,
        };
        // Other writes begin again as often as a change of their job overtakes them.
        let is_put = |applied: &Applied| matches!(applied, Applied::Put { .. });
        let is_put = matches!(answer, Answer::Reply(Reply::Written(it)) if is_put(it));
        if is_granted && matches!(requester, Requester::Client(_)) && (is_put || !is_write) {
            let what = || format!("op-{} is answered", op.0);
            self.check(|_, view, sink| check_wait(view, sink, at, &what));
        }
        if is_granted && is_write {
            self.clients.granted += u64::from(is_workload);
            self.clients.counts.acked += 1;
            self.offer_to_aim(Trigger::Ack, via);
        } else if is_granted && requester != Requester::Operator {
            self.clients.counts.read += 1;
        }
        match requester {
            Requester::Client(client) => match answer {
                Answer::Unheard => {
                    let rests = self.draws.load.span(self.options.rest);
                    let at = self.now + TRY_NEXT + rests / TRIES_MAX;
                    self.clients.rested[client] = Some(at);
                    self.at(at, Event::Client(client));
                }
                Answer::Reply(_) | Answer::Lost | Answer::Silence => {
                    self.client_rests(client, Duration::ZERO);
                }
            },
            Requester::Ticker if self.clients.tick.1 == Some(op) && !is_granted => {
                self.clients.tick.1 = None;
                self.after(TRY_NEXT, Event::Tick);
            }
            Requester::Ticker => {}
            Requester::Loader(loader) => self.loader_answered(loader, is_granted),
            Requester::Probe(probe) => self.probe_answered(probe, via, is_write, answer),
            Requester::Leaderless => self.status_answered(via, answer),
            // It may have been rejected, or the outcome is unknown: a server that still runs is a
            // member at the end.
            Requester::Leaver => self.machines[via].has_left = is_granted,
            Requester::Operator => self.operator_answered(op, via, answer),
            Requester::Nobody => {}
        }
        self.continue_request(op, via, answer);
        self.on_key_answer(op, via, answer);
    }

    /// The pause of a client is over, and it sends a request.
    pub(super) fn on_client(&mut self, client: usize) {
        let now = self.now;
        let has_rested = self.clients.rested[client].take_if(|at| *at <= now).is_some();
        if !has_rested || now >= self.end {
            return;
        }
        let via = self.some_server();
        let requester = Requester::Client(client);
        let is_read = self.draws.load.number(0..=99) < u64::from(self.options.reads);
        match is_read {
            true => self.ask(requester, via, |sim, _| sim.some_read()),
            false => self.write(requester, via, &self.options.features.clone()),
        }
    }

    /// Returns one of the servers, mostly one that runs.
    pub(super) fn some_server(&mut self) -> usize {
        let is_server =
            |&host: &usize| self.options.is_server(host) && !self.machines[host].is_copy();
        let servers: Vec<usize> = (0..self.machines.len()).filter(is_server).collect();
        let is_up = |host: &usize| self.machines[*host].host.is_some();
        let live: Vec<usize> = servers.iter().copied().filter(is_up).collect();
        let of = if live.is_empty() || self.draws.load.chance(20_000) { servers } else { live };
        of[self.draws.load.index(of.len())]
    }

    fn some_read(&mut self) -> Request {
        if self.options.has_operator && self.draws.load.chance(300_000) {
            return self.some_list();
        }
        if self.draws.load.chance(900_000) {
            return Request::Read(Consistency::Linearizable);
        }
        let job = self.some_name();
        Request::Executions { job, select: NEWEST, consistency: Consistency::Linearizable }
    }

    /// Returns a request for some page of the executions of a job, or for an open one.
    fn some_list(&mut self) -> Request {
        let (job, consistency) = (self.some_name(), Consistency::Linearizable);
        let state = self.newest_state();
        let open = state.and_then(|state| Some(state.open_of(state.job(&job)?).next()?.id));
        let draws = &mut self.draws.load;
        let part = Select::Part {
            sort: [Sort::Id, Sort::Due, Sort::Attempt][draws.index(3)],
            order: [Order::Ascending, Order::Descending][draws.index(2)],
            skip: draws.number(0..=3),
            limit: draws.number(0..=8),
            output_len_max: draws.number(0..=30),
        };
        let select = open.filter(|_| draws.chance(500_000)).map_or(part, Select::One);
        Request::Executions { job, select, consistency }
    }

    /// Returns whether all clients have got their answers.
    pub(super) fn clients_rest(&self) -> bool {
        self.clients.open() == 0
    }
}

/// Returns a client that may do everything. Its address names the request.
pub(super) fn author(op: OpId) -> Arc<Author> {
    Arc::new(Author::trusted(String::new(), format!("op-{}", op.0)))
}

fn label(request: &Request) -> String {
    match request {
        Request::Write(Write::Part(part)) => part.to_string(),
        Request::Write(Write::Run(command)) => command.to_string(),
        Request::Write(Write::Node(name, change)) => format!("node {name}: {change}"),
        Request::Write(Write::BackupSaved) => "a backup is saved".to_owned(),
        Request::Write(Write::Acknowledge(it)) => format!("acknowledge {it}"),
        Request::Write(Write::RunAs(job, options)) => format!("run {job} with {options:?}"),
        Request::Transaction(by, transaction) => {
            let (parts, name) = (transaction.writes().len(), by.as_ref().map_or("", |by| &by.name));
            format!("change in {parts} parts by {name:?}")
        }
        Request::Write(Write::PutJob(spec)) => format!("put {} {}", spec.name, words::job(spec)),
        Request::Write(Write::DeleteJob(name)) => format!("delete {name}"),
        Request::Write(Write::ToggleJob(name)) => format!("toggle {name}"),
        Request::Write(Write::RunJob(name)) => format!("run {name}"),
        Request::Write(Write::SetTimezone(zone)) => format!("time zone {zone}"),
        Request::Write(Write::ZoneRules(it)) => format!("time zone rules {}", it.rules.version()),
        Request::Write(Write::ForceJob(name)) => format!("force {name}"),
        Request::Write(Write::DeleteTree(name)) => format!("delete {name} and its children"),
        Request::Write(Write::Cancel { execution, .. }) => format!("cancel {execution}"),
        Request::Write(Write::ForgetRuns(name)) => format!("forget the executions of {name}"),
        Request::Write(Write::Count(name, _)) => format!("set the counters of {name}"),
        Request::Write(Write::Rule(rule)) => format!("rule {rule:?}"),
        Request::Write(Write::RunWith { name, .. }) => format!("run {name} with settings"),
        Request::Write(Write::Access(change)) => change.to_string(),
        Request::Write(Write::Trust(change)) => change.to_string(),
        Request::Write(Write::Batch(edits)) => format!("apply {} edits", edits.len()),
        Request::WriteBy(by, write) => {
            format!("{} by {:?}", label(&Request::Write(write.clone())), by.name)
        }
        Request::Read(_) => "read".to_owned(),
        Request::Executions { job, .. } | Request::ExecutionsAs(_, job, ..) => {
            format!("executions of {job}")
        }
        Request::Members => "members".to_owned(),
        Request::Status => "status".to_owned(),
        Request::Leave => "leave".to_owned(),
        Request::Remove { member, .. } => format!("remove {member}"),
        Request::HandOver { to } => {
            format!("make {} the leader", to.as_deref().unwrap_or("another server"))
        }
        Request::Output { question, .. } => format!("output of {}", question.execution),
    }
}

fn describe_answer(answer: &Answer) -> String {
    match answer {
        Answer::Reply(Reply::Failed(error)) => format!("failed: {error}"),
        Answer::Reply(Reply::Written(_)) => "done".to_owned(),
        Answer::Reply(_) => "answered".to_owned(),
        Answer::Unheard => "the server is down".to_owned(),
        Answer::Lost => "its server died".to_owned(),
        Answer::Silence => "no answer".to_owned(),
    }
}
