//! Cronclave: highly available cron on a Raft engine that is tested by deterministic simulation.
//!
//! Three or five servers form a Raft cluster, elect a leader, and run every job at its scheduled
//! times on the right nodes, through crashes, partitions and restarts. This page is the map of the
//! crate. It also describes how a driver has to use the central type, [`node::Node`].
//!
//! # Architecture
//!
//! Everything that a server or an agent decides (membership, Raft, schedules, jobs, dispatch) is
//! decided by one state machine, [`Node`](node::Node). It performs no I/O and reads no clock, no
//! environment and no global randomness. A driver passes it events as [`Input`](node::io::Input)s
//! and carries out the effects that it returns as [`Output`](node::io::Output)s:
//!
//! ```text
//! tokio shell (production)    -+                           +-  sends, writes, launches, answers
//!                              +-- Input -> Node -> Output -+
//! simulated world (sim/)      -+                           +-  the same, in a simulated world
//! ```
//!
//! So the simulator tests the same node code that runs in production. What a node does depends only
//! on the arguments of its boot and on its inputs. A recorded list of `(Now, Input)` therefore
//! reproduces a bug, and it is also what the fuzzers generate.
//!
//! # Crates
//!
//! Each folder `src/NAME` is the crate `cronclave-NAME`. A crate uses only those above it. This
//! package connects them: `main.rs` is the program, and `released.rs` keeps the paths that programs
//! know from released versions.
//!
//! | crate | contents |
//! |---|---|
//! | `base` | clocks, ids, containers, and the encoding of values |
//! | `consensus` | Raft, membership, bootstrap and the log; it knows nothing of jobs |
//! | `schedule` | schedules, time zones, and values as people write them |
//! | `jobs` | definitions of jobs and executors, and the records of their runs |
//! | `history` | the store of ended executions and of the audit log |
//! | `scheduler` | the replicated state; when and where a job runs; it knows nothing of Raft |
//! | `core` | the state machine that connects these, and the list of their released items |
//! | `formats` | files and texts for people: YAML, JSON, jobs, time zone rules |
//! | `process` | this process and its children: signals, limits, environment, exit codes |
//! | `handle` | what the others hold of a running node: requests, events, counters, callers |
//! | `net` | sessions with other nodes, their keys, TLS, HTTP clients |
//! | `disk` | the data directory: log, snapshots, history, and tools to repair it |
//! | `providers` | clients for AWS, Kubernetes, Vault and OpenID Connect |
//! | `brokers` | clients for Kafka, NATS, RabbitMQ, Pub/Sub and gRPC |
//! | `exec` | runs executions: processes, containers, pods, requests, messages |
//! | `notify` | sends notifications about runs |
//! | `telemetry` | metrics, traces, and the state for systemd |
//! | `http` | the REST API, and the web UI with its files in `ui/` |
//! | `config` | the declarations of all settings, and the checked configuration of a node |
//! | `agent` | the production driver on tokio, which connects the node to all of these |
//! | `cli` | the command line |
//! | `rehearse` | the program `cronclave-rehearse`, which simulates the jobs of a backup |
//!
//! The crates up to `core` are pure: none of their libraries can open a socket or start a thread.
//! The crates from `formats` to `agent` are called the shell. The simulator is in `sim/`: `engine`
//! has the simulated cluster and its checkers, `lab` runs it in a browser, and `src` has the tools
//! that run seeds, stored plans and planted faults. `model` is the model checker, and `teams` looks
//! for leaks between teams. `tests/` has the tests with real processes.
//!
//! # Modules of the pure crates
//!
//! | module | contents |
//! |---|---|
//! | [`time`], [`id`] | types for the monotonic and the wall clock; types for names and ids |
//! | [`quorum`] | how many voters are a majority |
//! | [`schedule`] | parses schedules and calculates the next scheduled time |
//! | [`values`] | reads durations, sizes, times and booleans as people write them |
//! | [`codec`] | encodes and decodes frames, the log and snapshots; every length is bounded |
//! | [`collections`] | general containers: compact maps of strings, fields that are mostly empty |
//! | [`executors`] | the executors, and the settings of each one |
//! | [`jobs`] | what a job is, and everything that belongs to one |
//! | [`history`] | the execution history and the audit log: changes, queries, the store |
//! | [`state`] | the replicated [`State`](state::State), a function of the log |
//! | [`consensus`] | Raft: openraft, hosted without an async runtime |
//! | [`membership`] | gossip (live nodes), founding of a cluster (pledges), choice of voters |
//! | [`dispatch`] | from a due run in the log to a process on a node, and back to the history |
//! | [`node`] | the state machine that connects these parts |
//! | [`driver`] | the body of the loop that every driver runs |
//!
//! Dependencies point in one direction: `time`, `id` <- `schedule`, `codec` <- `executors` <-
//! `jobs` <- `history` <- `state` <- `dispatch` <- `node` <- `driver`. `consensus` and
//! `membership` lie below `node` and know nothing of jobs. `tests/tidy.rs` checks this in the
//! sources, and that no modules of a folder depend on each other in a loop.
//!
//! # What a driver has to do
//!
//! A driver owns the node and repeats these steps:
//!
//! 1. [`push`](node::Node::push) the inputs that are ready, at most
//!    [`INPUTS_MAX`](node::INPUTS_MAX),
//! 2. [`run`](node::Node::run) the node once,
//! 3. call [`poll_output`](node::Node::poll_output) until it returns `None`, and carry out the
//!    outputs in order,
//! 4. sleep until an input is ready, or until [`poll_timeout`](node::Node::poll_timeout).
//!
//! [`driver::turn`] does steps 1 to 3 and returns the deadline for step 4. The rules for a driver:
//!
//! - **Time.** `mono` is a monotonic clock. `wall` is the wall clock of the machine, which may jump
//!   in both directions. Every duration is measured by `mono`. `wall` reaches the replicated state
//!   only through the cluster's clock, which is the median of a quorum.
//! - **Disk.** [`Persist`](node::io::Output::Persist) is answered by
//!   [`Persisted`](node::io::Input::Persisted) when the records are synced, and not before. The
//!   node itself holds back the messages that may leave only after that, so the driver needs no
//!   rules of Raft. The node hands out one group of records at a time and collects the next one
//!   meanwhile. Snapshots are files. The work on them ([`Snapshot`](node::io::Output::Snapshot))
//!   runs beside the groups. A node that boots with a reader of its log keeps only the latest
//!   entries in memory. It has older ones read, and large changes applied, as
//!   [`Work`](node::io::Output::Work) on another thread.
//! - **Peers.** A session is an ordered stream of frames to another node. The driver opens it when
//!   the node asks for it with [`Dial`](node::io::Output::Dial), or when another node connects. It
//!   sends the frames of the higher lane first, and ends the session when a frame is lost.
//!   Identities, and which messages are accepted, are checked by the node.
//! - **Clients.** Each request is answered once, within
//!   [`REQUEST_TIMEOUT`](node::request::REQUEST_TIMEOUT).
//! - **End.** After [`Stopped`](node::io::Output::Stopped), [`Rehome`](node::io::Output::Rehome),
//!   [`Reincarnate`](node::io::Output::Reincarnate) or [`Halt`](node::io::Output::Halt) the node
//!   does nothing more.
//!
//! The node guarantees in turn:
//!
//! - No invalid message of a peer or a client makes it panic or halt.
//! - The same boot arguments and the same inputs give the same outputs on every machine.
//! - What it has acknowledged is synced on the disks of a quorum.
//!
//! # Example: a node driven by hand
//!
//! A server founds a cluster of its own, becomes its leader, and creates a job. The example never
//! sleeps: its clock is a number, and its disk is a `Vec`.
//!
//! ```
//! use std::collections::BTreeMap;
//! use std::sync::Arc;
//! use std::time::Duration;
//!
//! use cronclave::codec::record::{Record, Recovered};
//! use cronclave::consensus::LogBounds;
//! use cronclave::dispatch::leader::Patience;
//! use cronclave::id::{Boot, Incarnation, NodeName, RequestId};
//! use cronclave::jobs::command::Applied;
//! use cronclave::jobs::json::parse_job;
//! use cronclave::membership::Profile;
//! use cronclave::node::Node;
//! use cronclave::node::config::{NodeConfig, NodeRole};
//! use cronclave::node::io::{Event, Input, Output};
//! use cronclave::node::request::{Reply, Request, Write};
//! use cronclave::time::{Mono, Now, Wall};
//!
//! let config = NodeConfig {
//!     name: NodeName::new("alone")?,
//!     incarnation: Incarnation(1),
//!     boot: Boot(1),
//!     role: NodeRole::Server { bootstrap_expect: 1 },
//!     gossip_addr: "10.0.0.1:8946".parse()?,
//!     peer_addr: "10.0.0.1:6868".parse()?,
//!     tags: BTreeMap::new(),
//!     joins: None,
//!     join: Vec::new(),
//!     retry_interval: Duration::from_secs(30),
//!     reconnect_timeout: Duration::from_secs(86_400),
//!     dead_server_grace: Duration::from_secs(86_400),
//!     profile: Profile::Lan,
//!     raft_multiplier: 1,
//!     log: LogBounds::default(),
//!     patience: Patience::default(),
//!     timezone: "UTC".to_owned(),
//!     version: "0.1.0".to_owned(),
//! };
//! let mut now = Now { mono: Mono::ZERO, wall: Wall::from_secs(1_767_225_600) };
//! let mut node = Node::boot(config, 42, &Recovered::default(), now)?;
//! let mut disk: Vec<Record> = Vec::new();
//!
//! // One turn: runs the node and plays its disk. Returns all other outputs.
//! let mut turn = |node: &mut Node, now: Now| {
//!     let mut outputs = Vec::new();
//!     node.run(now);
//!     while let Some(output) = node.poll_output() {
//!         match output {
//!             Output::Persist { write, records } => {
//!                 disk.extend(records);
//!                 node.push(now, Input::Persisted { write });
//!                 node.run(now);
//!             }
//!             other => outputs.push(other),
//!         }
//!     }
//!     outputs
//! };
//!
//! // Moves the clock from deadline to deadline until the node is the leader.
//! let later = |node: &Node, now: Now| {
//!     let (at, _reason) = node.poll_timeout().expect("a node that lives has something to do");
//!     let waited = at.saturating_since(now.mono);
//!     Now { mono: now.mono + waited, wall: now.wall + waited }
//! };
//! let leads = |output: &Output| matches!(output, Output::Event(Event::LeadershipWon(_)));
//! while !turn(&mut node, now).iter().any(leads) {
//!     now = later(&node, now);
//! }
//! assert!(now.mono < Mono::from_micros(5_000_000), "a server alone leads within seconds");
//!
//! // A client creates a job. The answer comes when the entry is durable and applied.
//! let json = br#"{ "name": "hello", "schedule": "@every 10s", "executor": "shell",
//!                  "executor_config": { "command": "echo hello" } }"#;
//! let spec = Arc::new(parse_job(json, &|_spec| Ok(()))?);
//! let request = Request::Write(Write::PutJob(spec));
//! node.push(now, Input::Request { id: RequestId(1), request });
//! let reply = loop {
//!     let reply = turn(&mut node, now).into_iter().find_map(|output| match output {
//!         Output::Reply { id: RequestId(1), reply } => Some(reply),
//!         _ => None,
//!     });
//!     match reply {
//!         Some(reply) => break reply,
//!         None => now = later(&node, now),
//!     }
//! };
//! let Reply::Written(applied) = reply else { panic!("not written: {reply:?}") };
//! let Applied::Put { job, created: true } = *applied else { panic!("not put: {applied:?}") };
//! let due = job.next.expect("it is due some day").saturating_since(now.wall);
//! assert!(due <= Duration::from_secs(10));
//! assert!(disk.iter().any(|record| matches!(record, Record::Entry { .. })));
//! # Ok::<(), Box<dyn std::error::Error>>(())
//! ```
#![cfg_attr(not(test), warn(clippy::unwrap_used))]

mod released;

#[doc(hidden)]
pub use cronclave_core::fuzzing;
pub use cronclave_core::{
    codec, collections, driver, executors, id, membership, node, quorum, schedule, time, values,
};

#[cfg(feature = "server")]
pub use self::released::cli;
#[cfg(all(feature = "server", target_os = "linux"))]
pub use self::released::shell;
pub use self::released::{consensus, dispatch, history, jobs, state};
