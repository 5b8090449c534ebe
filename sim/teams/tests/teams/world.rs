//! A simulated cluster with the real API on one of its servers: [`World`].
//!
//! Packets and syncs take no time, so the work of one team moves no time that another one sees.

use std::collections::BTreeMap;
use std::pin::{Pin, pin};
use std::sync::Arc;
use std::sync::atomic::{AtomicI64, Ordering};
use std::time::Duration;

use axum::Router;
use axum::body::{Body, to_bytes};
use axum::http::Request as HttpCall;
use axum::response::Response;
use cronclave_core::codec::decode;
use cronclave_core::dispatch::agent::lost;
use cronclave_core::dispatch::launch::LaunchSpec;
use cronclave_core::dispatch::output::{Answer, Part, Stage};
use cronclave_core::history::memory_backend::MemoryBackend;
use cronclave_core::history::retention::Limits;
use cronclave_core::history::store::Store;
use cronclave_core::id::{ExecutionId, LogIndex, NodeName, RequestId};
use cronclave_core::jobs::execution::{Outcome, RunResult};
use cronclave_core::node::io::{Event, Input, Output};
use cronclave_core::node::message::Envelope;
use cronclave_core::node::request::{Reply, Request};
use cronclave_core::time::Wall;
use cronclave_handle::client::{Backend, Call, Client};
use cronclave_handle::http_auth::HttpAuth;
use cronclave_http::{HttpConfig, Remote, router};
use cronclave_net::trust::Vault;
use cronclave_sim_engine::plan::{Options, Range};
use cronclave_sim_engine::rehearsed::Cluster;
use futures_util::FutureExt as _;
use hyper::service::Service as _;
use hyper_util::service::TowerToHyperService;
use tempfile::TempDir;
use tokio::sync::mpsc;
use tokio::task::unconstrained;

/// 2026-11-23T02:00:00Z.
const BEGIN: Wall = Wall::from_secs(1_795_399_200);

/// The server with the API.
pub(super) const SERVER: usize = 2;

/// The machine of the team `web`, and those of the other team.
const OWN_NODE: usize = 3;
pub(super) const OTHER_NODES: [usize; 2] = [5, 6];

/// A node of `web` that dies before the team exists.
pub(super) const GONE_NODE: usize = 7;

/// The time after a write in which the cluster does all that follows from it.
const SETTLE: Duration = Duration::from_millis(5);

/// The secret with which `web` proves its deliveries to hooks.
pub(super) const OWN_SECRET: &str = "secret of web";

/// Something that the team `web` has received.
#[derive(Debug, PartialEq, Eq)]
pub(super) struct Seen {
    /// The caller and the call, or the kind of the messages.
    pub(super) subject: String,
    pub(super) text: String,
    /// Why the answer is not as `calls.txt` expects it.
    pub(super) wrong: Option<String>,
}

/// An answer of the API.
pub(super) struct HttpAnswer {
    pub(super) status: u16,
    pub(super) headers: String,
    pub(super) body: String,
    /// The run that the call has started.
    pub(super) run: String,
}

/// Access to the simulated server.
#[derive(Clone)]
struct Simulated {
    client: Client,
    clock: Arc<AtomicI64>,
}

impl Backend for Simulated {
    fn request(&self, request: Request) -> impl Future<Output = Reply> + Send {
        self.client.request(request)
    }

    fn now(&self) -> Wall {
        Wall::from_micros(self.clock.load(Ordering::Relaxed))
    }
}

/// See the [module](self).
pub(super) struct World {
    pub(super) cluster: Cluster,
    /// The messages of the notification rules of `web`.
    pub(super) notifications: String,
    config: HttpConfig,
    router: Router,
    calls: mpsc::Receiver<Call>,
    clock: Arc<AtomicI64>,
    store: Store,
    replies: BTreeMap<RequestId, Reply>,
    /// The outputs of the processes that run.
    running: BTreeMap<ExecutionId, String>,
    _data_dir: TempDir,
}

impl World {
    /// Starts three servers, two nodes of `web`, a shared node, and the two `nodes` of the other
    /// team, whose tags contain `word`.
    pub(super) fn start(nodes: [&str; 2], word: &str, vault: &Vault) -> Self {
        let none = Range::micros(0, 0);
        let (latency, sync) = (none, none);
        let options =
            Options { agents: 5, latency, sync, skew: 0, clients: 0, ..Options::default() };
        let names = ["n1", "n2", "n3", "web-1", "shared", nodes[0], nodes[1], "web-gone"];
        let name = |host: usize| NodeName::new(names[host]).expect("a valid name");
        let mut cluster = Cluster::start(options, BEGIN, |host, config| {
            let pool = ["", "", "server", "own", "shared", "own", "own", "gone"][host];
            config.name = name(host);
            config.tags = [("pool".to_owned(), pool.to_owned())].into();
            if OTHER_NODES.contains(&host) {
                config.tags.insert("kind".to_owned(), word.to_owned());
            }
            config.patience.lost_after = Duration::from_secs(3_600);
        });
        cluster.record(OWN_NODE);
        let data_dir = tempfile::tempdir().expect("a temporary directory");
        let (sender, calls) = mpsc::channel(1_024);
        let (client, clock) = (Client::new(sender), Arc::new(AtomicI64::new(BEGIN.as_micros())));
        let config = HttpConfig {
            life: 1,
            auth: Arc::new(HttpAuth::guarded(data_dir.path()).expect("a directory to write")),
            vault: Some(vault.clone()),
            has_dkron_names: true,
            ..HttpConfig::new(name(SERVER))
        };
        Self {
            cluster,
            notifications: String::new(),
            router: router(Simulated { client, clock: Arc::clone(&clock) }, config.clone()),
            config,
            calls,
            clock,
            store: Store::open(MemoryBackend::new(), Limits::default()).expect("an empty store"),
            replies: BTreeMap::new(),
            running: BTreeMap::new(),
            _data_dir: data_dir,
        }
    }

    /// Returns the index of the last applied log entry.
    pub(super) fn applied(&self) -> u64 {
        self.cluster.state().and_then(|state| state.applied()).map_or(0, |index| index.0)
    }

    /// Lets the cluster work until a time.
    pub(super) fn until(&mut self, end: Wall) {
        assert!(self.cluster.now() <= end, "the plan is behind its time {end}");
        while self.cluster.now() < end {
            self.step(end);
        }
    }

    fn step(&mut self, end: Wall) {
        self.cluster.advance(end, false);
        self.clock.store(self.cluster.now().as_micros(), Ordering::Relaxed);
        for (host, output) in self.cluster.take_outputs() {
            self.perform(host, output);
        }
    }

    /// Sends a request to the server, and waits for its reply.
    pub(super) fn ask(&mut self, request: Request) -> Reply {
        let id = self.cluster.ask_at(SERVER, request);
        let end = self.cluster.now() + Duration::from_secs(10);
        while self.cluster.now() < end {
            self.step(end);
            if let Some(reply) = self.replies.remove(&id) {
                if let Reply::Written(_) = reply {
                    self.until(self.cluster.now() + SETTLE);
                }
                return reply;
            }
        }
        panic!("the server does not answer")
    }

    #[expect(clippy::wildcard_enum_match_arm, reason = "the cluster carries out all others")]
    fn perform(&mut self, host: usize, output: Output) {
        let input = match output {
            Output::Launch(spec) => return self.launch(host, &spec),
            Output::Kill { execution, reason } => {
                let output = self.running.remove(&execution).unwrap_or_default();
                let result = RunResult { outcome: Outcome::Failed, output, ..lost(&reason) };
                Input::RunFinished { execution, result }
            }
            Output::ReadOutput { reader, question } => {
                let answer = self.running.get(&question.execution).map_or(Answer::Absent, |text| {
                    let (bytes, written) = (text.clone().into(), text.len() as u64);
                    Answer::Part(Part { from: 0, bytes, written, stage: Stage::Open })
                });
                Input::OutputRead { reader, answer }
            }
            Output::History { upto, changes } => {
                if host == SERVER {
                    self.store.apply(upto, &changes).expect("the store is in memory");
                }
                Input::HistoryKept { upto }
            }
            Output::ReadHistory { id, query } => Input::HistoryRead {
                id,
                page: self.store.page(&query).map_err(|it| it.to_string()),
            },
            Output::Tell(message) => {
                if message.name.starts_with("web-") {
                    self.notifications += &format!("{message:?}\n");
                }
                let (rule, upto) = (message.name.clone(), message.upto);
                Input::Told { rule, upto, refusal: String::new() }
            }
            Output::Event(event) if host == SERVER => return self.publish(event),
            Output::Reply { id, reply } => return drop(self.replies.insert(id, reply)),
            Output::Halt { reason } => panic!("a node halts: {reason}"),
            _ => return,
        };
        self.cluster.give(host, input);
    }

    fn publish(&self, event: Event) {
        if let Event::AccessKnown(access) = &event {
            self.config.auth.learn(access);
        }
        self.config.feed.publish(event);
        self.config.feed.note(LogIndex(self.applied()));
    }

    /// Starts a process. Its output is its command, whose first word says how it ends.
    fn launch(&mut self, host: usize, spec: &LaunchSpec) {
        let (execution, at) = (spec.execution, self.cluster.now());
        let output = spec.config.get("command").cloned().unwrap_or_default();
        self.cluster.give(host, Input::RunStarted { execution, at });
        let (outcome, code) = match output.split(' ').next() {
            Some("sleep") => return drop(self.running.insert(execution, output)),
            Some("fail") => (Outcome::Failed, 3),
            Some(_) | None => (Outcome::Succeeded, 0),
        };
        let result = RunResult { outcome, exit_code: Some(code), output, ..lost("") };
        self.cluster.give(host, Input::RunFinished { execution, result });
    }

    /// Returns the messages that the node of `web` has received since the last call, and whether
    /// its gossip contained `word`. The gossip has the names of all nodes, so it is not compared.
    pub(super) fn take_received(&mut self, word: &str) -> (String, bool) {
        let (mut received, mut text, mut has_word) =
            (self.cluster.take_received(), String::new(), false);
        received.sort_by_key(|it| it.from);
        for it in received {
            if it.is_gossip {
                has_word |= it.payload.windows(word.len()).any(|part| part == word.as_bytes());
                continue;
            }
            let envelope: Envelope = decode("envelope", &it.payload).expect("a valid frame");
            text.extend(
                envelope.messages.iter().map(|message| format!("{}: {message:?}\n", it.from)),
            );
        }
        (text, has_word)
    }

    /// Returns a call that has not begun.
    pub(super) fn request(
        &self,
        token: &str,
        (method, target): (&str, &str),
        body: &str,
    ) -> Pin<Box<dyn Future<Output = Response>>> {
        let is_form = body.starts_with("token=");
        let kind = if is_form { "application/x-www-form-urlencoded" } else { "application/json" };
        let call = HttpCall::builder()
            .method(method)
            .uri(target)
            .header("authorization", format!("Bearer {token}"))
            .header("content-type", kind)
            .header("x-hook", OWN_SECRET)
            .extension(Remote { addr: [10, 0, 1, 1].into(), is_here: false })
            .body(Body::from(body.to_owned()));
        let answer =
            TowerToHyperService::new(self.router.clone()).call(call.expect("a valid call"));
        Box::pin(answer.map(|answer| answer.expect("a router has no errors")))
    }

    /// Makes a call. Of an event stream it returns only the headers.
    pub(super) async fn call(&mut self, token: &str, call: (&str, &str), body: &str) -> HttpAnswer {
        let request = self.request(token, call, body);
        let mut answer = pin!(async {
            let (parts, body) = request.await.into_parts();
            let header = |name| parts.headers.get(name).and_then(|it| it.to_str().ok());
            let body = match header("content-type") {
                Some("text/event-stream") => Default::default(),
                _ => to_bytes(body, 16 << 20).await.expect("a whole answer"),
            };
            HttpAnswer {
                status: parts.status.as_u16(),
                headers: format!("{:?}", parts.headers),
                body: String::from_utf8(body.to_vec()).expect("an answer in UTF-8"),
                run: header("x-cronclave-run").unwrap_or_default().to_owned(),
            }
        });
        loop {
            tokio::select! {
                biased;
                Some((request, reply)) = self.calls.recv() => drop(reply.send(self.ask(request))),
                answer = &mut answer => return answer,
            }
        }
    }

    /// Lets a call work until it waits for something else than the server. Returns its result if it
    /// has one.
    pub(super) fn poll<T>(&mut self, mut work: impl Future<Output = T> + Unpin) -> Option<T> {
        loop {
            if let Some(result) = unconstrained(&mut work).now_or_never() {
                return Some(result);
            }
            let (request, reply) = self.calls.try_recv().ok()?;
            drop(reply.send(self.ask(request)));
        }
    }
}
