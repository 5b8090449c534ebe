//! Repair and recovery of a server that cannot continue: [`RepairPlan`], [`RecoverPlan`], and
//! Dkron's file for a recovery, [`PeersFile`].
//!
//! A plan is created first and changes nothing, so that it can be shown and confirmed.

use std::io;
use std::path::{Path, PathBuf};

use cronclave_core::codec::record::{Record, Recovered};
use cronclave_core::history::retention::Limits;
use cronclave_core::id::{ClusterId, LogIndex, NodeId, NodeName};
use cronclave_core::jobs::nodes::NodeNews;
use cronclave_core::jobs::pause_scope::Scope;
use cronclave_core::node::rescue;
use cronclave_core::node::rescue::{NodeSurvey, RescueError};
use cronclave_core::state::command::{ClusterRule, Command};
use cronclave_core::state::level::Level;
use serde::Deserialize;

use super::data_dir::DataDir;
use super::error::DataDirError;
use super::fs::DiskPath;
use super::history::Depth;
use super::inspect::{Held, Inspection, Place, inspect_history};
use super::names::{HISTORY_DIR, SNAPSHOT_DIR};
use super::node_file::{self, NodeFacts};
use super::offline::{Offline, Stage, ToolError};
use super::{history, snapshot_files};

/// Dkron's file for a recovery, relative to the data directory.
const PEERS_FILE: &str = "raft/peers.json";

/// Largest size of this file, in bytes.
const PEERS_LEN_MAX: u64 = 1 << 20;

/// How a server that has lost its data returns: as a new node with empty files.
pub struct RepairPlan {
    /// The node's name, if its file can be read.
    pub name: Option<NodeName>,
    /// The cluster that it may join afterwards; `None` if that is not known.
    pub cluster: Option<ClusterId>,
    /// The cluster to which it belonged.
    pub old_cluster: Option<ClusterId>,
    /// Damage, one sentence each; empty if there is none.
    pub damage: Vec<String>,
    /// Raft state in the log, if the log is undamaged.
    pub survey: Option<NodeSurvey>,
    /// Range of entries that the log contained, as far as it is known.
    pub held: Option<Held>,
    /// Set for a node without Raft whose local records are undamaged: it keeps them and its
    /// identity.
    keeps: Option<(NodeFacts, Vec<Record>)>,
}

impl RepairPlan {
    /// Plans the repair of a directory. The data of an undamaged one is given up only to join
    /// another cluster, `cluster`, which has continued without this server.
    ///
    /// If there is nothing to repair, or a file cannot be read.
    pub fn new(dir: &Offline, cluster: Option<ClusterId>) -> Result<Self, ToolError> {
        let seen = Inspection::of(&dir.path, None, Depth::Whole, |_| ())?;
        let damage: Vec<String> = seen.damage.iter().map(Place::describe).collect();
        let node = dir.node().ok().cloned();
        let mut survey = None;
        let mut recovered = None;
        if let Some(node) = &node
            && seen.raft.is_some()
            && let Ok(found) = dir.recover(node)?
            && let Ok(said) = rescue::survey(&found)
        {
            survey = Some(said);
            recovered = Some(found);
        }
        let known = survey.as_ref().and_then(|survey| survey.cluster);
        let stored = node.as_ref().and_then(|node| node.cluster.or(node.joins));
        let old_cluster = stored.or(known);
        let moves = cluster.is_some_and(|cluster| Some(cluster) != old_cluster);
        let cluster = cluster.or(old_cluster);
        if damage.is_empty() && !moves {
            return Err(ToolError::Refused(format!(
                "{} is not damaged, so there is nothing to repair",
                dir.path.display()
            )));
        }
        let keeps = match (&node, &survey, &recovered, cluster) {
            (Some(node), Some(survey), Some(found), Some(cluster))
                if survey.has_no_raft() && damage.is_empty() =>
            {
                let records = rescue::rehome(found, cluster);
                let cluster = Some(cluster);
                let node = NodeFacts { cluster, joins: None, ..node.clone() };
                Some((node, records))
            }
            _ => None,
        };
        let plan = Self {
            name: node.as_ref().map(|node| node.name.clone()),
            cluster,
            old_cluster,
            damage,
            survey,
            held: seen.held(),
            keeps,
        };
        Ok(plan)
    }

    /// Whether the node keeps its identity and its local records. That is the case for an agent
    /// that only changes its cluster.
    pub fn keeps_identity(&self) -> bool {
        self.keeps.is_some()
    }

    /// Repairs the node `name`. Returns the directory with the old files.
    ///
    /// # Errors
    /// If something cannot be written or renamed.
    pub fn perform(self, dir: Offline, name: &NodeName) -> Result<PathBuf, DataDirError> {
        let mut note = format!("The data of node {name}, moved aside by `cronclave log repair`.\n");
        for damage in &self.damage {
            note.push_str(damage);
            note.push('\n');
        }
        let stage = match self.keeps {
            Some((node, records)) => Stage {
                node,
                records,
                also: Vec::new(),
                aside: "before-move",
                more: Vec::new(),
                note,
            },
            None => Stage {
                node: NodeFacts { joins: self.cluster, ..node_file::new_facts(&dir.path, name)? },
                records: Vec::new(),
                also: vec![SNAPSHOT_DIR, HISTORY_DIR],
                aside: "damaged",
                more: Vec::new(),
                note,
            },
        };
        dir.replace(stage)
    }
}

/// Moves the data of an agent that has stopped to `cluster`, as `cronclave log repair` does.
///
/// # Errors
/// If something cannot be read, written or renamed.
pub fn rehome(data: DataDir, cluster: ClusterId) -> Result<PathBuf, ToolError> {
    let path = data.dir().clone();
    drop(data);
    let dir = Offline::open_at(&path)?;
    let name = read_whole(&dir)?.0.name;
    Ok(RepairPlan::new(&dir, Some(cluster))?.perform(dir, &name)?)
}

/// How a single server continues alone after the others are permanently lost.
pub struct RecoverPlan {
    /// Name of the server.
    pub name: NodeName,
    /// ID of the server, which stays the same.
    pub id: NodeId,
    /// The cluster that is given up.
    pub old_cluster: Option<ClusterId>,
    /// The new cluster.
    pub cluster: ClusterId,
    /// Raft state in the log.
    pub survey: NodeSurvey,
    node: NodeFacts,
    recovered: Recovered,
    history: HistoryPlan,
    peers_file: Option<PeersFile>,
    is_paused: bool,
    /// Below level 11: the pause, and the commands that end the open work.
    stops: Vec<Command>,
}

impl RecoverPlan {
    /// Plans how the server continues as the only voter of a new cluster.
    ///
    /// # Errors
    /// If it is already the only voter, it is not a member, or its data is damaged.
    pub fn new(dir: &Offline) -> Result<Self, ToolError> {
        Self::with(dir, None, false)
    }

    /// As [`Self::new`], for an older copy of a directory. Even a single server needs that.
    ///
    /// # Errors
    /// If it is not a member, or its data is damaged.
    #[doc(hidden)]
    pub fn of_copy(dir: &Offline) -> Result<Self, ToolError> {
        Self::with(dir, None, true)
    }

    /// Returns whether the new cluster asks for consent for only a part of the work in doubt.
    #[doc(hidden)]
    pub fn notes_doubt_in_part(&self) -> bool {
        (Level::INCIDENTS..Level::RECORDED_WORK).contains(&self.node.level)
    }

    /// Lets the new cluster start paused if `is_wanted`. Returns whether it will.
    #[doc(hidden)]
    pub fn pause_if(&mut self, is_wanted: bool) -> bool {
        self.is_paused |= is_wanted;
        self.is_paused
    }

    fn with(
        dir: &Offline,
        peers_file: Option<PeersFile>,
        is_copy: bool,
    ) -> Result<Self, ToolError> {
        let (mut node, recovered, survey) = read_whole(dir)?;
        // The file of the node gets a level only after the entry that has raised it was applied.
        if node.level < Level::KNOWN {
            let logged = rescue::level_of_log(&recovered).filter(|it| *it <= Level::KNOWN);
            node.level = logged.map_or(node.level, |it| it.max(node.level));
        }
        if !is_copy && survey.raft.voters.iter().eq([&node.id]) && dir.start_error()?.is_none() {
            return Err(ToolError::Refused(format!(
                "{} is already the only voter of its cluster: it needs no recovery, unless this is \
                 an --older-copy",
                node.name
            )));
        }
        let history = history_plan(dir, &survey)?;
        // The records are created here to find out whether that is possible, and again when the
        // plan is performed.
        let id = dir.path.fs().random().map_err(DataDirError::Io)?;
        // At these levels only a pause keeps the times since the end of the data from running.
        let is_paused = (Level::RULES..Level::INCIDENTS).contains(&node.level);
        let stops = is_paused.then(|| rescue::stop_open_work(&recovered, pause()));
        let stops = stops.transpose().map_err(DataDirError::Io)?.unwrap_or_default();
        let plan = Self {
            name: node.name.clone(),
            id: node.id,
            old_cluster: node.cluster.or(survey.cluster),
            cluster: ClusterId(id),
            is_paused,
            stops,
            survey,
            node,
            recovered,
            history,
            peers_file,
        };
        plan.records().map(drop).map_err(|reason| {
            let path = dir.path.to_path_buf();
            ToolError::Rescue { path, reason }
        })?;
        Ok(plan)
    }

    /// Returns the last entry that was on a quorum of servers, as far as this server knows.
    pub fn certain(&self) -> Option<LogIndex> {
        self.survey.raft.committed.map(|at| at.index)
    }

    /// Returns the last entry in this server's log.
    pub fn last(&self) -> Option<LogIndex> {
        self.survey.raft.last.map(|at| at.index)
    }

    fn records(&self) -> Result<Vec<Record>, RescueError> {
        let addr = self.peers_file.as_ref().map(|file| file.address.as_str());
        let pause = (self.is_paused && self.stops.is_empty()).then(pause);
        let more = pause.into_iter().chain(self.stops.clone()).chain(self.lost_servers());
        rescue::refound_with(&self.recovered, (self.id, addr), self.cluster, more.collect())
    }

    /// Returns the command with which the new cluster expects as many servers as the old one had.
    fn lost_servers(&self) -> Option<Command> {
        let (raft, mut news) = (&self.survey.raft, NodeNews::default());
        let others = raft.voters.iter().filter(|id| **id != self.id);
        let lost = news.lost_servers.get_or_insert_default();
        lost.names = others.filter_map(|id| Some(raft.members.get(id)?.name.clone())).collect();
        lost.expected = raft.voters.len();
        (lost.expected > 1 && self.node.level >= Level::INCIDENTS)
            .then(|| Command::Nodes(Box::new(news)))
    }

    /// Performs the recovery. Returns the directory with the old files.
    ///
    /// # Errors
    /// If something cannot be written or renamed.
    pub fn perform(self, dir: Offline) -> Result<PathBuf, ToolError> {
        let records = self.records().map_err(|reason| {
            let path = dir.path.to_path_buf();
            ToolError::Rescue { path, reason }
        })?;
        let old = self.old_cluster.map_or_else(|| "none".to_owned(), |old| old.to_string());
        let note = format!(
            "The log of server {} before it continued alone: cluster {old} became cluster {}. \
             Snapshots were not moved.\n",
            self.name, self.cluster
        );
        if let HistoryPlan::Continues { after } = self.history {
            continue_history(&dir.path, after).map_err(DataDirError::Io)?;
        }
        let mut more = Vec::new();
        if self.peers_file.is_some() {
            let done = dir.free_name(&format!("{PEERS_FILE}.done"))?;
            more.push((PEERS_FILE.to_owned(), done));
        }
        let stage = Stage {
            node: NodeFacts {
                cluster: Some(self.cluster),
                joins: None,
                peers: Some(Vec::new()),
                ..self.node
            },
            records,
            also: match self.history {
                HistoryPlan::Stays | HistoryPlan::Continues { .. } => Vec::new(),
                HistoryPlan::IsMadeAnew => vec![HISTORY_DIR],
            },
            aside: "before-recovery",
            more,
            note,
        };
        Ok(dir.replace(stage)?)
    }
}

fn pause() -> Command {
    let reason = "it was recovered".to_owned();
    Command::Rule(ClusterRule::Pause { scope: Scope::Cluster, reason, allows_edits: true })
}

/// What happens to the history in a recovery.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum HistoryPlan {
    /// It stays, since it contains nothing that the log does not contain.
    Stays,
    /// It is created anew from snapshot and log at the next start.
    IsMadeAnew,
    /// The snapshot has no copy of it, so what is left of it continues after this entry.
    Continues { after: LogIndex },
}

/// Decides what happens to the history. If it is ahead of the log, because the end of the log was
/// lost, it would skip the new entries with the same indexes. A damaged history is useless as well.
fn history_plan(dir: &Offline, survey: &NodeSurvey) -> Result<HistoryPlan, DataDirError> {
    let seen = inspect_history(&dir.path, Depth::Summary)?;
    let last = survey.raft.last.map(|at| at.index);
    if let Some(covered) = snapshot_files::newest_without_history(&dir.path.join(SNAPSHOT_DIR)) {
        let after = last.map_or(covered, |last| last.max(covered));
        // A start repairs a history that is older or damaged. To cut one that is ahead does no harm
        // if the recovery then fails, since the entries after the log are applied again.
        let is_ahead = seen.is_some_and(|it| it.upto > Some(after));
        return Ok(if is_ahead { HistoryPlan::Continues { after } } else { HistoryPlan::Stays });
    }
    let is_good = seen.is_none_or(|seen| seen.damage.is_none() && seen.upto <= last);
    Ok(if is_good { HistoryPlan::Stays } else { HistoryPlan::IsMadeAnew })
}

/// Carries out [`HistoryPlan::Continues`].
fn continue_history(dir: &DiskPath, after: LogIndex) -> io::Result<()> {
    let (mut store, _) = history::open_at(dir, Limits::default()).map_err(io::Error::other)?;
    store.continue_after(after).map_err(io::Error::other)
}

/// Reads a directory, and fails if it is damaged.
fn read_whole(dir: &Offline) -> Result<(NodeFacts, Recovered, NodeSurvey), ToolError> {
    let damaged =
        |reason: String| ToolError::Damaged(format!("data-dir {}: {reason}", dir.path.display()));
    let node = dir.node().map_err(|error| damaged(reason_of(error)))?.clone();
    let recovered = dir.recover(&node)?.map_err(|damage| damaged(damage.to_string()))?;
    let survey = rescue::survey(&recovered).map_err(|error| damaged(error.to_string()))?;
    Ok((node, recovered, survey))
}

/// Returns name, ID, cluster and Raft state of a server, for comparing servers.
///
/// # Errors
/// If the directory is damaged.
pub fn show(dir: &Offline) -> Result<(NodeName, NodeId, Option<ClusterId>, NodeSurvey), ToolError> {
    let (node, _, survey) = read_whole(dir)?;
    let cluster = node.cluster.or(node.joins).or(survey.cluster);
    Ok((node.name, node.id, cluster, survey))
}

/// Describes an error without the advice to repair it, which the tool is about to do.
fn reason_of(error: &DataDirError) -> String {
    match error {
        DataDirError::Damaged { path, reason } => {
            format!("{} is damaged: {reason}", path.display())
        }
        DataDirError::Log { damage, .. } => damage.to_string(),
        DataDirError::Io(_)
        | DataDirError::Locked { .. }
        | DataDirError::NewerFormat { .. }
        | DataDirError::NewerLevel { .. }
        | DataDirError::OtherName { .. }
        | DataDirError::OtherCluster { .. } => error.to_string(),
    }
}

/// Dkron's `raft/peers.json`, which lists the voters after a recovery. It expresses the operator's
/// decision, so it is processed once and without questions.
#[derive(Clone, Debug, PartialEq, Eq)]
struct PeersFile {
    /// Address of the only voter for its peers.
    address: String,
}

/// An entry of the file.
#[derive(Deserialize)]
struct PeerEntry {
    id: String,
    address: String,
    #[serde(default)]
    non_voter: bool,
}

impl PeersFile {
    /// Parses the file on the server `name`.
    ///
    /// # Errors
    /// If the file is not valid, or lists another voter than this server.
    fn parse(text: &[u8], name: &NodeName) -> Result<Self, String> {
        let entries: Vec<PeerEntry> = serde_json::from_slice(text).map_err(|e| e.to_string())?;
        let mut voters = entries.iter().filter(|entry| !entry.non_voter);
        let one = "A recovery continues with one server, so that different logs are not mixed; the \
             others discard their data (`cronclave log repair`) and join it";
        match (voters.next(), voters.next()) {
            (Some(voter), None) if voter.id == name.as_str() => {
                Ok(Self { address: voter.address.clone() })
            }
            (Some(voter), None) => {
                Err(format!("it lists the voter {:?}, but this server is {name}. {one}", voter.id))
            }
            (None, _) => Err(format!("it lists no voter. {one}")),
            (Some(_), Some(_)) => {
                let count = entries.iter().filter(|entry| !entry.non_voter).count();
                Err(format!("it lists {count} voters, but has to list only this server. {one}"))
            }
        }
    }
}

/// Performs a recovery with the file `raft/peers.json` in the data directory of the server `name`,
/// if there is one, and renames the file. Returns the recovered state, the new cluster, and the
/// directory with the old files.
///
/// # Errors
/// If the file does not list this server alone, or the server cannot continue. Nothing is changed
/// then.
#[cfg(target_os = "linux")]
pub fn recover_by_peers_file(
    dir: &Path,
    name: &NodeName,
) -> Result<Option<(NodeSurvey, ClusterId, PathBuf)>, ToolError> {
    recover_by_peers_file_at(&DiskPath::real(dir), name)
}

/// Like `recover_by_peers_file`, in any file system.
fn recover_by_peers_file_at(
    dir: &DiskPath,
    name: &NodeName,
) -> Result<Option<(NodeSurvey, ClusterId, PathBuf)>, ToolError> {
    let path = dir.join(PEERS_FILE);
    let Some(text) = path.read(PEERS_LEN_MAX + 1).map_err(DataDirError::Io)? else {
        return Ok(None);
    };
    if text.len() as u64 > PEERS_LEN_MAX {
        let text = format!("{} is longer than {PEERS_LEN_MAX} bytes", path.display());
        return Err(ToolError::Refused(text));
    }
    let refused = |reason: String| ToolError::Refused(format!("{}: {reason}", path.display()));
    let file = PeersFile::parse(&text, name).map_err(refused)?;
    let mut dir = Offline::open_at(dir)?;
    if let Some(stored) = dir.name().filter(|stored| *stored != name) {
        return Err(refused(format!("the data directory belongs to node {stored}, not to {name}")));
    }
    if let Some(set) = dir.only_copy()? {
        dir.restore(&set)?;
    }
    let plan = RecoverPlan::with(&dir, Some(file), false)?;
    let (survey, cluster) = (plan.survey.clone(), plan.cluster);
    let notes_doubt_in_part = plan.notes_doubt_in_part();
    let aside = plan.perform(dir)?;
    if notes_doubt_in_part {
        tracing::warn!(
            "raft/peers.json: this data has the feature level of version 0.7.0. The remaining \
             times of reruns and backfills, and the retries of active runs, may be done, but \
             commands start them WITHOUT --lost: check that work before you run it again"
        );
    }
    Ok(Some((survey, cluster, aside)))
}

#[cfg(test)]
mod tests;
