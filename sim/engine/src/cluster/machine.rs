//! A machine, with everything that outlives its nodes: [`Machine`].

use std::collections::BTreeMap;
use std::net::{Ipv4Addr, SocketAddr};
use std::ops::Range;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use cronclave_core::codec::log::{Owner, Recovery};
use cronclave_core::codec::record::Recovered;
use cronclave_core::consensus::LogBounds;
use cronclave_core::dispatch::leader::Patience;
use cronclave_core::history::retention::Limits;
use cronclave_core::id::{Boot, ExecutionId, Incarnation, NodeName};
use cronclave_core::jobs::execution::RunResult;
use cronclave_core::membership::Profile;
use cronclave_core::node::config::{NodeConfig, NodeRole};
use cronclave_core::node::policy::Policy;
use cronclave_core::state::level::Level;
use cronclave_core::time::{Mono, Wall};
use cronclave_disk::fs::{DiskPath, Faults, MemoryFs};
use cronclave_scheduler::dispatch::start_record::StartRecord;

use super::addresses::Address;
use super::damage::HarmDone;
use super::job_processes::Process;
use super::past_bugs::Past;
use super::running_node::RunningNode;
use super::sessions::{GOSSIP_PORT, PEER_PORT, addr_of};
use crate::clock::Clock;
use crate::plan::{Keep, Options, Part, Setting};
use crate::random::RandomStream;
pub(super) use crate::words::host_name;

/// The data directory on each disk.
pub(super) const DATA_DIR: &str = "/data";

/// The tag of agents, and its value.
pub(crate) const POOL: (&str, &str) = ("pool", "agents");

/// The tag that every other agent has in a plan with the feature `prefer`, and its value.
pub(crate) const SSD: (&str, &str) = ("disk", "ssd");

/// A machine: its disk, its clocks, its processes, and the node that runs on it.
pub(crate) struct Machine {
    pub(crate) config: NodeConfig,
    pub(crate) fs: MemoryFs,
    /// Whether an empty disk has volumes.
    has_volumes: bool,
    pub(super) harm: HarmDone,
    pub(crate) address: Address,
    pub(super) past: Past,
    /// Number of starts on this disk.
    pub(crate) boots: u64,
    /// The number of starts when a sync failed, until the machine loses its power.
    pub(crate) sync_failed: Option<u64>,
    /// The number of starts when its node last halted because its version was too old.
    pub(crate) was_too_old: Option<u64>,
    /// Rises when a node starts or goes down. Events of an earlier life are void.
    pub(crate) life: u64,
    pub(crate) clock: Clock,
    pub(crate) disk_faults: DiskFaults,
    pub(crate) image: Option<(Mono, Box<Image>)>,
    /// The disk that was taken out.
    pub(crate) detached: Option<Box<Image>>,
    pub(crate) host: Option<Box<RunningNode>>,
    pub(crate) is_paused: bool,
    /// Since when the machine is suspended.
    pub(crate) suspended: Option<Mono>,
    /// Whether the machine has no power, so that nothing answers for a node that is down.
    pub(crate) is_off: bool,
    /// Processes of jobs. They outlive their node.
    pub(crate) processes: BTreeMap<ExecutionId, Process>,
    /// Results of processes that wait until a node has made them durable: see `live-restore`.
    pub(crate) kept: BTreeMap<ExecutionId, RunResult>,
    /// What its supervisors may have started, and whether the next node can rely on that.
    pub(crate) starts: StartRecord,
    pub(crate) has_all_starts: bool,
    /// When its node has last failed to write a snapshot of another server.
    pub(crate) refused_snapshot_at: Option<Mono>,
    /// When the node of this machine last rejected a damaged snapshot.
    pub(crate) rejected_snapshot_at: Option<Mono>,
    /// The number of its slots.
    pub(crate) max_runs: Option<u32>,
    /// The limits of its execution history.
    pub(super) history: Limits,
    /// Number of the last write to the log, over all nodes and disks.
    pub(crate) write_last: u64,
    /// How often the disk was lost or set back.
    pub(crate) lost_disks: u32,
    /// Whether its node has left the cluster for good.
    pub(crate) has_left: bool,
    /// The newest level that its version supports.
    pub(crate) level: Level,
    /// Whether its configuration keeps the cluster at its level.
    pub(crate) holds_level: bool,
    /// Changes of the configuration that wait for the end of the running node.
    changes: Vec<Setting>,
    /// Time at which the certificate of the agent was issued.
    pub(crate) certified: Wall,
    /// Whether a client has asked to revoke that certificate.
    pub(crate) is_expelled: bool,
    /// The machine's own configuration, while it has a copy of another one's disk.
    own_config: Option<Box<NodeConfig>>,
}

/// The faults of a disk.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct DiskFaults {
    pub(crate) is_full: bool,
    /// The size of the disk, if it is nearly full.
    pub(crate) capacity: Option<u64>,
    /// The part whose volume has a size of its own, and that size.
    pub(crate) sized: Option<(Part, u64)>,
    /// The part whose file operations block, although the others work.
    pub(crate) hanging: Option<Part>,
    pub(crate) hangs: bool,
    /// Whether a lack of space fails syncs instead of writes.
    pub(crate) allocates_late: bool,
    /// Factor by which syncs are slower; 0 for none.
    pub(crate) slow: u32,
    pub(crate) fails_sync: bool,
    pub(crate) fails_read: bool,
    pub(crate) fails_exec: bool,
    /// Whether the power is going to fail at some file operation.
    pub(crate) loses_power: bool,
    /// Whether its log was corrupted, so that a node may refuse to start.
    pub(crate) is_corrupt: bool,
}

impl DiskFaults {
    /// Returns the faults that the file system has for a running node.
    pub(super) fn of_files(self) -> Faults {
        let mut faults = Faults::default();
        (faults.is_full, faults.capacity) = (self.is_full, self.capacity);
        faults.sizes.extend(self.sized.map(|(part, size)| (path_of(part), size)));
        faults.allocates_late = self.allocates_late;
        faults.hanging = self.hanging.map(path_of);
        faults.failing_syncs = self.fails_sync.then(|| DATA_DIR.into());
        // The log has to be safe even if the advice to drop its pages is ignored.
        faults.stays_cached = Some(PathBuf::from(DATA_DIR).join("log"));
        faults
    }

    /// Returns those for a start. On a full disk, it has the reserved space.
    pub(super) fn at_start(self) -> Faults {
        let mut faults = Self { is_full: false, hanging: None, ..self }.of_files();
        faults.failing_reads = self.fails_read.then(|| DATA_DIR.into());
        faults
    }

    /// Returns whether the syncs of `part` never end.
    pub(super) fn hangs_in(self, part: Part) -> bool {
        self.hangs || self.hanging == Some(part)
    }

    /// Returns whether some file cannot be written for now.
    pub(super) fn blocks_a_file(self) -> bool {
        self.is_full || self.hangs || self.is_nearly_full() || self.hanging.is_some()
    }

    /// Returns whether the disk or one of its volumes has a size that its files can reach.
    pub(super) fn is_nearly_full(self) -> bool {
        self.capacity.is_some() || self.sized.is_some()
    }
}

/// Returns the directory or the file of a part.
pub(super) fn path_of(part: Part) -> PathBuf {
    PathBuf::from(DATA_DIR).join(match part {
        Part::Log => "log",
        Part::Snapshot => "snapshots",
        Part::History => "history",
        Part::Superblock => "superblock",
        Part::NodeFile => "node.json",
    })
}

fn empty_disk(has_volumes: bool) -> MemoryFs {
    let fs = MemoryFs::default();
    if has_volumes {
        for part in [Part::Log, Part::Snapshot, Part::History] {
            fs.mount(&path_of(part)).expect("a new disk has no faults");
        }
    }
    fs
}

/// A copy of a disk.
pub(crate) struct Image {
    pub(super) fs: MemoryFs,
    /// The number of the last write to the log that it may have.
    pub(super) write_last: u64,
    boots: u64,
    config: NodeConfig,
}

impl Machine {
    pub(crate) fn new(options: &Options, host: usize, draws: &mut RandomStream) -> Self {
        let config = config(options, host, draws);
        let skew = i64::from(options.skew) * 1_000;
        let off = draws.number(0..=u64::from(options.skew) * 2_000);
        let off = i64::try_from(off).expect("the skew is small") - skew;
        Self {
            fs: empty_disk(options.volumes),
            has_volumes: options.volumes,
            harm: HarmDone::default(),
            config,
            address: Address::default(),
            past: Past::default(),
            boots: 0,
            sync_failed: None,
            was_too_old: None,
            life: 0,
            clock: Clock::new(off),
            disk_faults: DiskFaults::default(),
            image: None,
            detached: None,
            host: None,
            is_paused: false,
            suspended: None,
            is_off: false,
            processes: BTreeMap::new(),
            kept: BTreeMap::new(),
            starts: StartRecord::default(),
            has_all_starts: false,
            refused_snapshot_at: None,
            rejected_snapshot_at: None,
            max_runs: options.max_runs_of(host),
            history: options.history,
            write_last: 0,
            lost_disks: 0,
            has_left: false,
            level: Level(options.level),
            holds_level: false,
            changes: Vec::new(),
            certified: Wall::EPOCH,
            is_expelled: false,
            own_config: None,
        }
    }

    /// Changes the configuration for the next start. A running node keeps its own until it ends.
    pub(crate) fn configure(&mut self, setting: Setting) {
        self.changes.push(setting);
        if self.host.is_none() {
            self.apply_changes();
        }
    }

    /// Lets the changes of the configuration take effect, while no node runs.
    pub(crate) fn apply_changes(&mut self) {
        for setting in std::mem::take(&mut self.changes) {
            match setting {
                Setting::RaftMultiplier(by) => self.config.raft_multiplier = by,
                Setting::SnapshotKb(kb) => self.config.log = log_bounds(kb),
                Setting::Level(level) => self.level = Level(level),
                Setting::UpgradeHold(holds) => self.holds_level = holds,
                Setting::MaxRuns(max) => self.max_runs = Some(max).filter(|max| *max > 0),
                Setting::HistoryRows(rows) => self.history.rows_per_job = rows.into(),
                Setting::HistoryBytes(bytes) => self.history.bytes = bytes.into(),
                Setting::HistoryAge(secs) => self.history.age = Duration::from_secs(secs.into()),
            }
        }
    }

    /// Returns the part of the configuration that is not in [`Machine::config`].
    pub(crate) fn policy(&self, options: &Options, host: usize) -> Policy {
        let mut policy = Policy::default();
        policy.level = self.level;
        policy.holds_level = self.holds_level;
        policy.leave_drain = Duration::from_secs(options.leave_drain.into());
        policy.max_runs = self.max_runs;
        policy.takes_over = options.live_restore;
        policy.keeps_runs = self.keeps_runs(options);
        policy.enforces_leases = self.level >= Level::LEASES && !self.lacks_leases(options, host);
        policy.starts = self.has_all_starts.then(|| self.starts.clone());
        policy.dials_out = options.dials_out(host);
        let end = options.servers + options.agents;
        if (end.saturating_sub(options.unprivileged)..end).contains(&host) {
            Arc::make_mut(policy.restrictions.get_or_insert_default()).is_unprivileged = true;
        }
        if self.lacks_leases(options, host) {
            Arc::make_mut(policy.restrictions.get_or_insert_default()).cannot_enforce_leases = true;
        }
        policy
    }

    /// Returns whether its processes go on when its node moves to another cluster.
    pub(super) fn keeps_runs(&self, options: &Options) -> bool {
        options.live_restore && self.level >= Level::OLD_CLUSTER
    }

    /// Returns whether it has no supervisors for leases, in a cluster that can know that.
    pub(crate) fn lacks_leases(&self, options: &Options, host: usize) -> bool {
        options.features.get("no-leases") > 0
            && self.level.min(Level(options.level)) >= Level::SURVIVORS
            && options.agents > 0
            && host + 1 == options.servers + options.agents
    }

    /// Deletes everything on the disk. The next node gets a new id, which is drawn from
    /// `incarnation`.
    pub(crate) fn wipe(&mut self, incarnation: u64) {
        self.take_empty_disk(incarnation);
        self.forget_damage();
        self.lost_disks += 1;
    }

    fn take_empty_disk(&mut self, incarnation: u64) {
        (self.config.incarnation, self.config.joins) = (Incarnation(incarnation), None);
        (self.fs, self.boots) = (empty_disk(self.has_volumes), 0);
    }

    /// The damaged files are gone, or moved aside.
    pub(super) fn forget_damage(&mut self) {
        (self.disk_faults.is_corrupt, self.harm) = Default::default();
    }

    pub(super) fn dir(&self) -> DiskPath {
        self.fs.path(DATA_DIR)
    }

    /// Returns the log of this machine's node in `fs`, or `None` if it is damaged.
    pub(super) fn recovery(&self, fs: &MemoryFs) -> Option<Recovery> {
        cronclave_disk::read_log(
            &fs.path(DATA_DIR),
            Owner { node: self.config.id(), cluster: None },
        )
    }

    /// Returns what a start would find on the disk, or `None` if it is damaged.
    pub(crate) fn read_disk(&self) -> Option<Recovered> {
        Some(self.recovery(&self.fs)?.recovered)
    }

    /// Returns the same after a power failure now, which loses everything that was not synced.
    pub(crate) fn read_disk_without_power(&self) -> Option<Recovered> {
        let fs = self.fs.copy();
        fs.lose_power(&mut |_| 0..0);
        Some(self.recovery(&fs)?.recovered)
    }

    /// Ends a suspension. Returns when it began.
    pub(crate) fn wake(&mut self, now: Mono) -> Option<Mono> {
        let since = self.suspended.take()?;
        self.clock.set_right(now);
        Some(since)
    }

    /// Returns whether the disk is a copy of another machine's.
    pub(crate) fn is_copy(&self) -> bool {
        self.own_config.is_some()
    }

    /// Fills the empty disk with the image of another machine's. The addresses stay.
    pub(crate) fn take_copy(&mut self, image: Image) {
        let own = std::mem::replace(&mut self.config, image.config);
        (self.config.gossip_addr, self.config.peer_addr) = (own.gossip_addr, own.peer_addr);
        self.own_config = Some(Box::new(own));
        (self.fs, self.boots) = (image.fs, image.boots);
        self.fs.lose_power(&mut |unsynced| 0..unsynced);
    }

    /// Deletes the copy, so that the machine is an unused spare again.
    pub(crate) fn delete_copy(&mut self) {
        let Some(own) = self.own_config.take() else { return };
        self.config = *own;
        self.wipe(self.config.incarnation.0);
        self.lost_disks = 0;
    }

    pub(crate) fn take_image(&mut self, now: Mono) {
        self.image = Some((now, Box::new(self.image())));
    }

    pub(crate) fn image(&self) -> Image {
        Image {
            fs: self.fs.copy(),
            write_last: self.write_last,
            boots: self.boots,
            config: self.config.clone(),
        }
    }

    /// Takes the disk out. The next node starts on an empty one, with a new id that is drawn from
    /// `incarnation`. If a disk is out already, that one is kept.
    pub(crate) fn detach(&mut self, incarnation: u64) {
        let disk = Box::new(self.image());
        self.detached.get_or_insert(disk);
        self.take_empty_disk(incarnation);
    }

    /// Puts back the disk that was taken out.
    pub(crate) fn attach(&mut self) {
        let Some(disk) = self.detached.take() else { return };
        (self.fs, self.boots, self.config) = (disk.fs, disk.boots, disk.config);
    }

    /// Replaces the contents of the disk by the image. Returns false if there is no image.
    pub(crate) fn set_back(&mut self) -> bool {
        let Some((_, image)) = self.image.take() else { return false };
        (self.fs, self.boots, self.config) = (image.fs, image.boots, image.config);
        self.fs.lose_power(&mut |_| 0..0);
        self.harm = HarmDone::default();
        self.lost_disks += 1;
        true
    }
}

/// Returns which part of the unsynced bytes is on the disk after a fault.
pub(crate) fn kept(keep: Keep, draws: &mut RandomStream, unsynced: usize) -> Range<usize> {
    match keep {
        Keep::None => 0..0,
        Keep::All => 0..unsynced,
        Keep::Half => 0..unsynced / 2,
        Keep::Torn => match draws.number(0..=2) {
            0 => 0..0,
            1 => 0..draws.index(unsynced + 1),
            _ => 0..unsynced,
        },
    }
}

fn config(options: &Options, host: usize, draws: &mut RandomStream) -> NodeConfig {
    let is_server = options.is_server(host);
    let is_spare = host >= options.servers + options.agents;
    let expect = match options.bootstrap_expect {
        0 => options.servers,
        expect => expect,
    };
    let expect = u32::try_from(expect).expect("there are few servers");
    let mut tags = BTreeMap::new();
    if !is_server {
        tags.insert(POOL.0.to_owned(), POOL.1.to_owned());
    }
    if !is_server && options.features.get("prefer") > 0 && host.is_multiple_of(2) {
        tags.insert(SSD.0.to_owned(), SSD.1.to_owned());
    }
    let dials_out = options.dials_out(host);
    let addr = |port| match dials_out {
        true => SocketAddr::from((Ipv4Addr::UNSPECIFIED, 0)),
        false => addr_of(host, port),
    };
    // A lone server founds its cluster at once. Others look for each other.
    let is_alone = is_server && options.servers == 1 && !is_spare;
    let join = (0..options.servers).map(|server| format!("{}:{GOSSIP_PORT}", host_name(server)));
    NodeConfig {
        name: NodeName::new(host_name(host)).expect("names of machines are valid node names"),
        incarnation: Incarnation(draws.any()),
        boot: Boot(0),
        role: match (is_server, is_spare) {
            (true, false) => NodeRole::Server { bootstrap_expect: expect },
            (true, true) => NodeRole::Server { bootstrap_expect: 0 },
            (false, _) => NodeRole::Agent,
        },
        gossip_addr: addr(GOSSIP_PORT),
        peer_addr: addr(PEER_PORT),
        tags,
        joins: None,
        join: if is_alone || dials_out { Vec::new() } else { join.collect() },
        retry_interval: Duration::from_secs(5),
        reconnect_timeout: Duration::from_secs(24 * 3_600),
        dead_server_grace: Duration::from_secs(u64::from(options.grace)),
        profile: Profile::Lan,
        raft_multiplier: options.raft_multiplier,
        log: log_bounds(options.snapshot_kb),
        patience: Patience {
            lost_after: Duration::from_secs(u64::from(options.lost_after)),
            ..Patience::default()
        },
        timezone: "UTC".to_owned(),
        version: "simulated".to_owned(),
    }
}

fn log_bounds(snapshot_kb: u32) -> LogBounds {
    match u64::from(snapshot_kb) * 1_024 {
        0 => LogBounds::default(),
        bytes => LogBounds {
            snapshot_after_bytes: bytes,
            keep_bytes: bytes / 2,
            keep_entries: 20,
            bytes_max: 4 << 20,
        },
    }
}
