//! A single server on a simulated disk, with the storage that ships: [`Server`].

use std::error::Error;
use std::sync::Arc;
use std::sync::mpsc::{Receiver, channel};
use std::time::Duration;

use cronclave_core::codec::log::LogLimits;
use cronclave_core::consensus::{LogBounds, SnapshotTask, TaskId};
use cronclave_core::history::audit_entry::Author;
use cronclave_core::id::{NodeName, RequestId};
use cronclave_core::jobs::json::parse_job;
use cronclave_core::membership::Profile;
use cronclave_core::node::Node;
use cronclave_core::node::config::{NodeConfig, NodeRole};
use cronclave_core::node::io::{Input, Output};
use cronclave_core::node::policy::Policy;
use cronclave_core::node::request::{Reply, Request, Write};
use cronclave_core::time::{Mono, Now, Wall};

use crate::data_dir::DataDir;
use crate::findings::Reporter;
use crate::fs::MemoryFs;
use crate::history::{ArchiveEvent, Progress, Worker};
use crate::scrubber::Scrubber;
use crate::snapshot_tasks::Performed;
use crate::start::Started;

pub(super) type Outcome<T = ()> = Result<T, Box<dyn Error>>;

pub(super) const DIR: &str = "/data";

/// The clock moves in steps of this length.
const TICK: Duration = Duration::from_millis(250);

pub(super) fn name() -> NodeName {
    NodeName::new("alone").expect("the name is valid")
}

pub(super) fn open(fs: &MemoryFs) -> Outcome<Started> {
    let limits = LogLimits { segment_len: 2_048, ..LogLimits::default() };
    Ok(Started::open(&fs.path(DIR), &name(), limits, false)?)
}

/// A server whose disk does all work at once. After an error its process has to end.
pub(super) struct Server {
    pub(super) files: Started,
    pub(super) history: Worker,
    fs: MemoryFs,
    scrubber: Scrubber,
    events: Receiver<Input>,
    node: Node,
    now: Now,
    reply: Option<Reply>,
}

impl Server {
    /// Starts the server, and waits until it leads.
    pub(super) fn start(fs: &MemoryFs) -> Outcome<Self> {
        fs.set_now(Duration::ZERO);
        let (files, (sender, events)) = (open(fs)?, channel());
        let other = sender.clone();
        let report = Box::new(move |event: ArchiveEvent| drop(sender.send(event.into())));
        let repairs: Reporter = Arc::new(move |event| drop(other.send(Input::Repair(event))));
        let history = files.open_history(Default::default(), report, Arc::clone(&repairs))?;
        let scrubber = files.scrubber(Some(history.handle()), TICK * 8, repairs);
        let now = Now { mono: Mono::ZERO, wall: Wall::from_secs(1_767_225_600) };
        let mut state = files.data.state_of(&files.recovered)?;
        let options =
            Started::boot_options(files.log.reader()).replaying_through(history.store().upto());
        let mut node = Node::boot_with(
            config(&files.data)?,
            files.data.id().0,
            &files.recovered,
            options.with_snapshot_state(&mut state),
            now,
        )?;
        let mut policy = Policy::default();
        policy.repairs = Some(Duration::ZERO);
        node.set_policy(policy);
        let mut server =
            Self { files, history, fs: fs.clone(), scrubber, events, node, now, reply: None };
        server.wait(6)?;
        assert_eq!(
            server.node.raft().leader,
            Some(server.node.id()),
            "it starts, but does not lead"
        );
        Ok(server)
    }

    pub(super) fn jobs(&self) -> Vec<String> {
        self.node.state().unwrap_or_default().jobs().map(|job| job.spec.name.to_string()).collect()
    }

    pub(super) fn save(&mut self, name: &str) -> Outcome {
        let command = "x".repeat(300);
        let job = serde_json::json!({
            "name": name,
            "schedule": "@manually",
            "executor": "shell",
            "executor_config": {"command": command},
        });
        let spec = Arc::new(parse_job(job.to_string().as_bytes(), &|_| Ok(()))?);
        let request = Request::WriteBy(
            Arc::new(Author::trusted("ada".to_owned(), String::new())),
            Write::PutJob(spec),
        );
        self.node.push(self.now, Input::Request { id: RequestId(1), request });
        for _ in 0..100 {
            self.wait(1)?;
            if let Some(reply) = self.reply.take() {
                assert!(matches!(reply, Reply::Written(_)), "{reply:?}");
                return Ok(());
            }
        }
        panic!("a write has no answer");
    }

    /// Lets the node and its storage work for some quarters of a second.
    pub(super) fn wait(&mut self, ticks: u32) -> Outcome {
        for _ in 0..ticks {
            // The wall clock stands still, so that a restart does not set it back.
            self.now.mono = self.now.mono + TICK;
            self.fs.set_now(self.now.mono.saturating_since(Mono::ZERO));
            while self.scrubber.step() < TICK {}
            while self.turn()? {}
            let Started { data, log, .. } = &mut self.files;
            data.repair_node_file()?;
            self.node.other_voters().map_or(Ok(()), |peers| data.set_peers(peers))?;
            if let Some(cluster) = self.node.cluster() {
                data.set_cluster(cluster)?;
                log.set_cluster(cluster);
            }
            log.seal().and_then(|()| log.maintain()).map_err(std::io::Error::from)?;
            log.prepare()?;
        }
        Ok(())
    }

    fn work_off_history(&mut self) -> Outcome {
        while !matches!(self.history.step()?, Progress::Idle | Progress::Full) {}
        Ok(())
    }

    /// Returns whether the node has done anything.
    #[expect(clippy::wildcard_enum_match_arm, reason = "there are no peers and no runs")]
    fn turn(&mut self) -> Outcome<bool> {
        self.work_off_history()?;
        self.events.try_iter().for_each(|input| self.node.push(self.now, input));
        self.node.run(self.now);
        let mut has_acted = false;
        while let Some(output) = self.node.poll_output() {
            has_acted = true;
            match output {
                Output::Persist { write, records } => {
                    self.files.log.write(&records).map_err(std::io::Error::from)?;
                    self.node.push(self.now, Input::Persisted { write });
                }
                Output::Work(work) => self.node.push(self.now, Input::WorkDone(work.perform())),
                Output::Snapshot { id, task } => self.build(id, task)?,
                Output::History { upto, changes } => self.history.handle().apply(upto, changes)?,
                Output::Repair(task) => self.history.handle().repair(task)?,
                Output::Reply { reply, .. } => self.reply = Some(reply),
                Output::Halt { reason } => return Err(reason.into()),
                _ => {}
            }
        }
        Ok(has_acted)
    }

    fn build(&mut self, id: TaskId, task: SnapshotTask) -> Outcome {
        let (mut files, history) = (self.files.data.snapshots(), self.history.handle());
        let Performed::ToBuild(source) = files.perform(task)? else { return Ok(()) };
        let mut build = || -> Outcome<_> {
            let view = history.view(source.index)?;
            self.work_off_history()?;
            Ok(files.build(id, &source, &history.source(view.poll().ok_or("no room")??)))
        };
        let done = match build()? {
            Err(error) if error.kind() == std::io::ErrorKind::ResourceBusy => build()??,
            done => done?,
        };
        self.node.push(self.now, Input::SnapshotDone { id, done });
        Ok(())
    }
}

impl Drop for Server {
    fn drop(&mut self) {
        self.fs.end_process();
    }
}

fn config(data: &DataDir) -> Outcome<NodeConfig> {
    let day = Duration::from_secs(86_400);
    Ok(NodeConfig {
        name: name(),
        incarnation: data.incarnation(),
        boot: data.boot(),
        role: NodeRole::Server { bootstrap_expect: 1 },
        gossip_addr: "192.0.2.1:8946".parse()?,
        peer_addr: "192.0.2.1:6868".parse()?,
        tags: Default::default(),
        joins: data.joins(),
        join: Vec::new(),
        retry_interval: day,
        reconnect_timeout: day,
        dead_server_grace: day,
        profile: Profile::Lan,
        raft_multiplier: 1,
        log: LogBounds { snapshot_after_bytes: 4_096, keep_bytes: 8_192, ..LogBounds::default() },
        patience: Default::default(),
        timezone: "UTC".to_owned(),
        version: "fuzzed".to_owned(),
    })
}
