//! Finds the problems of a cluster, with a remedy for each: [`find`].
//!
//! The command `status`, `GET /health?verbose`, the overview of the web page, the metrics and
//! systemd all show this one list. It is determined from what a server already knows, without a
//! clock and without requests, so a server that is cut off from the others has it, too.
//!
//! **Invariants**
//! - The name of a problem never changes, because alerts use it.
//! - A cluster that works as it was set up has no problems. A cluster of one or two servers is not
//!   a problem in itself.
//! - No remedy gives up data unless this server knows that the data exists elsewhere.

mod credentials;
mod incidents;
mod leases;
mod limits;
mod overload;
mod storage;
mod teams;
mod wrong_keys;

use std::collections::BTreeMap;
use std::fmt::{self, Write as _};
use std::sync::Arc;
use std::time::Duration;

use super::health::describe_blocked;
use crate::id::{JobName, NodeName};
use crate::node::ailment::{Ailment, HEALTHY_WITHIN};
use crate::node::request::{Holding, Member, MemberStatus, NodeStatus, RaftRole};
use crate::quorum;
use crate::state::State;
use crate::time::Wall;

/// The remedy for a server that has no data of its cluster.
const WITHOUT_DATA: &str = "start the servers that have the data of the cluster. If most of them \
    are lost for good, continue with one of those that are left, never with an empty one: \
    `cronclave status` shows how on that server. If this one has set its data aside, in replaced-* \
    in its data directory, `cronclave raft recover DIR --unsafe` continues with that. But if the \
    servers have started before their volumes were mounted, stop them, mount these, and run \
    `cronclave log restore DIR` on each";

/// The names of all problems, for metrics, which also show those that do not exist at the moment.
pub const NAMES: [&str; 46] = [
    "agents_of_other_cluster",
    "catching_up",
    "certificate_ends",
    "clock_off",
    "cluster_set_back",
    "disk_full",
    "disk_stalled",
    "encryption_unfinished",
    "history_behind",
    "history_full",
    "history_lost",
    "jobs_unconfined",
    "key_mismatch",
    "lease_not_enforced",
    "limit_reached",
    "log_in_doubt",
    "name_taken",
    "no_leader",
    "node_avoided",
    "node_gone",
    "not_founded",
    "notifications_dropped",
    "notifications_fail",
    "old_leases",
    "overloaded",
    "paused",
    "peer_port_blocked",
    "process_survives",
    "quorum_lost",
    "runs_late",
    "runs_missed",
    "runs_not_started",
    "schedule_late",
    "secrets_old_key",
    "separate_clusters",
    "server_missing",
    "server_without_vote",
    "servers_differ",
    "stopping",
    "storage_damaged",
    "storage_unchecked",
    "teams_share_key",
    "times_unknown",
    "timezone_rules_old",
    "too_few_servers",
    "upgrade_unfinished",
];

/// The remedy for servers that can be reached only by gossip.
const OPEN_PEER_PORT: &str = "open rpc-port (TCP) of all servers in the firewalls; if it is open, \
                              the logs say why the connection is rejected";

/// Maximum number of names in one sentence.
const NAMES_MAX: usize = 5;

/// How long a due run may wait before that is a problem, as in the alert `CronclaveIsLate`.
const LATE_AFTER: Duration = Duration::from_secs(60);

/// Remaining validity below which a certificate is a problem. Certificates that are renewed
/// automatically are renewed earlier.
const CERTIFICATE_LEFT: Duration = Duration::from_secs(21 * 86_400);

/// Remaining validity below which that problem is critical.
const CERTIFICATE_URGENT: Duration = Duration::from_secs(3 * 86_400);

/// Percentage of its size limit from which on the history counts as full. The oldest executions are
/// then deleted to make room.
const HISTORY_FULL_PERCENT: u64 = 95;

/// How urgent a problem is, most urgent first.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Severity {
    /// Runs are not started or data may be lost, now or with the next failure.
    Critical,
    /// Something does not work as it was set up.
    Warning,
    /// An operator should look at it during the day.
    Notice,
}

impl Severity {
    /// Returns the name for answers and metrics.
    pub fn as_str(self) -> &'static str {
        match self {
            Self::Critical => "critical",
            Self::Warning => "warning",
            Self::Notice => "notice",
        }
    }
}

/// A problem, with its remedy.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Problem {
    /// Name for programs, which never changes.
    pub name: &'static str,
    /// How urgent the problem is.
    pub severity: Severity,
    /// What is wrong, in one sentence.
    pub text: String,
    /// What to do about it.
    pub remedy: String,
}

impl Problem {
    /// Returns the path of the runbook for this problem on any server.
    pub fn runbook(&self) -> String {
        runbook(self.name)
    }
}

/// Returns the path of a section of the runbooks in the manual that servers have. Each problem has
/// one under its name.
pub fn runbook(section: &str) -> String {
    format!("/docs/runbooks#{section}")
}

impl fmt::Display for Problem {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}: {}", self.text, self.remedy)
    }
}

/// Resources of a node that can run out, and the state of its keys, as its driver knows them.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Upkeep {
    /// Files of its certificates, and when each expires.
    pub certificates: Vec<(String, Wall)>,
    /// Size of the execution history in bytes, and its size limit.
    pub history: Option<(u64, u64)>,
    /// A setting that is meant only for a change of the encryption: its effect, and the next step.
    pub encryption_step: Option<(&'static str, &'static str)>,
    /// Description of a node that recently could not talk to this one because of their keys.
    pub key_mismatch: Option<String>,
    /// The description of each such node, by its gossip address.
    #[doc(hidden)]
    pub key_mismatches: BTreeMap<String, String>,
    /// Whether this node accepts other nodes without a proof of their names.
    pub accepts_any_name: bool,
    /// Agents that have connected with the key of the cluster, and not with a certificate of their
    /// own.
    pub key_holders: Vec<NodeName>,
    /// Whether an agent that has joined by token has connected.
    pub has_token_agents: bool,
    /// Some of [`State::unconfined_jobs`], as the driver has last found them.
    pub unconfined: Arc<[JobName]>,
}

/// The information from which problems are found.
#[derive(Clone, Copy, Debug)]
pub struct Known<'a> {
    /// Status of the node.
    pub status: &'a NodeStatus,
    /// Members that the node knows.
    pub members: &'a [Member],
    /// The replicated state; `None` on an agent.
    pub state: Option<&'a State>,
    /// Resources that can run out.
    pub upkeep: &'a Upkeep,
    /// The time by the wall clock of the machine.
    pub now: Wall,
}

/// Numbers of voters, from which follows how many of them the cluster can lose.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Voters {
    /// All voters.
    pub all: usize,
    /// Voters that answer.
    pub alive: usize,
    /// Voters that answer, and have no [`Ailment`].
    pub able: usize,
    /// Voters that are needed for a quorum.
    pub quorum: usize,
}

impl Voters {
    /// Returns the numbers for the cluster that a node belongs to.
    pub fn of(status: &NodeStatus) -> Self {
        let all = status.voters.len();
        let alive = all.saturating_sub(status.observed.silent.len());
        let able = alive.saturating_sub(status.observed.unable.len());
        Self { all, alive, able, quorum: quorum::size(all) }
    }

    /// Returns how many more servers the cluster can lose; `None` if there is no quorum.
    pub fn spare(self) -> Option<usize> {
        if self.all == 0 { None } else { self.able.checked_sub(self.quorum) }
    }
}

/// Returns all problems, most urgent first.
pub fn find(known: &Known<'_>) -> Vec<Problem> {
    let mut found = Found(Vec::new());
    // Any other advice would be about keeping a cluster that was given up.
    if let (true, Some(it)) = (known.status.observed.is_replaced, &known.status.observed.division) {
        found.add(("separate_clusters", Severity::Critical), &it.what, &it.remedy);
        return found.0;
    }
    found.in_encryption(known);
    found.in_connections(known);
    found.in_leadership(known.status);
    found.in_voters(known);
    found.in_disks(known);
    found.in_clocks(known.status);
    if let Some(state) = known.state {
        found.in_schedule(known, state);
        found.in_notifications(state);
        found.in_zone_rules(state, known.right_time());
        found.in_limits(known, state);
        found.in_survivors(state);
        found.in_leases(state);
        found.in_old_leases(state, known.right_time());
        found.in_teams(known, state);
        found.in_incidents(known, state);
        found.in_credentials(known, state);
    }
    found.in_members(known);
    found.in_upkeep(known);
    found.in_wrong_keys(known);
    found.0.sort_by_key(|problem| problem.severity);
    found.0
}

struct Found(Vec<Problem>);

impl Found {
    fn add(
        &mut self,
        (name, severity): (&'static str, Severity),
        text: impl Into<String>,
        remedy: impl Into<String>,
    ) {
        debug_assert!(NAMES.contains(&name), "{name} is in no list of names");
        let (text, remedy) = (text.into(), remedy.into());
        self.0.push(Problem { name, severity, text, remedy });
    }

    fn in_zone_rules(&mut self, state: &State, now: Wall) {
        if state.zones().is_old(now) {
            let version = state.zones().version();
            self.add(
                ("timezone_rules_old", Severity::Notice),
                format!("the time zone rules {version} are more than a year old"),
                "update the package tzdata on a server and send it SIGHUP, or run cronclave \
                 timezone update on a machine with newer rules",
            );
        }
    }

    fn in_encryption(&mut self, Known { status, state, upkeep, .. }: &Known<'_>) {
        // Anybody can send a datagram, so a mismatch counts only while it explains an outage, or a
        // cluster that nobody has used.
        let is_unused = |state: &State| state.job_count() == 0 && state.access().tokens.is_empty();
        let name = ("key_mismatch", Severity::Critical);
        match &upkeep.key_mismatch {
            Some(text) if status.leader.is_none() => {
                let remedy = "set encrypt to the same key on all nodes, or use a join token";
                self.add(name, text, remedy);
            }
            Some(text) if status.voters.len() == 1 && state.is_some_and(is_unused) => self.add(
                name,
                format!("{} is alone in an empty cluster, and {text}", status.name),
                "if this server has lost its disk, stop it, empty its data-dir, and start it \
                 without bootstrap-expect, with a token from cronclave join-token create --for \
                 server. Otherwise give both nodes the same key",
            ),
            Some(_) | None => {}
        }
        if let Some((effect, next)) = upkeep.encryption_step {
            let text = format!("{} {effect}", status.name);
            self.add(("encryption_unfinished", Severity::Warning), text, next);
        }
    }

    fn in_connections(&mut self, Known { status, state, .. }: &Known<'_>) {
        let moving = &status.observed.moving_agents;
        if !moving.is_empty() {
            self.add(
                ("agents_of_other_cluster", Severity::Warning),
                format!("{} about to move here from the replaced cluster", are(moving)),
                "an agent moves after ten seconds without a leader, so stop the old servers. One \
                 that cannot take its runs along moves when these runs have ended: its log says so",
            );
        }
        if let count @ 1.. = status.observed.waiting_agents.saturating_sub(moving.len()) {
            let agents = if count == 1 { "agent belongs" } else { "agents belong" };
            let successor = state.filter(|it| it.access().predecessors.clusters().count() > 0);
            let remedy = match successor.and_then(State::cluster) {
                Some(id) => format!(
                    "agents with a key or a join token move by themselves. Stop any other, run \
                     `cronclave log repair DIR --cluster {id}` there, and start it again"
                ),
                None => "if this cluster replaces theirs, restore its backup: cronclave restore \
                         FILE"
                    .to_owned(),
            };
            self.add(
                ("agents_of_other_cluster", Severity::Warning),
                format!("{count} {agents} to another cluster, and cannot join this one"),
                remedy,
            );
        }
        let each = status.observed.namesakes.iter().map(|(name, at)| format!("{name} at {at}"));
        if !status.observed.namesakes.is_empty() {
            let nodes = are(&Vec::from_iter(each));
            self.add(
                ("name_taken", Severity::Warning),
                format!("{nodes} rejected, because another live node has the same node-name"),
                "stop the rejected node, or start it with another node-name and an empty data-dir",
            );
        }
        if !status.observed.blocked.is_empty() {
            let severity =
                if status.leader.is_none() { Severity::Critical } else { Severity::Warning };
            self.add(
                ("peer_port_blocked", severity),
                describe_blocked(&status.observed.blocked),
                OPEN_PEER_PORT,
            );
        }
    }

    fn in_leadership(&mut self, status: &NodeStatus) {
        let observed = &status.observed;
        if status.is_stopping {
            let runs = if status.running == 1 { "run" } else { "runs" };
            self.add(
                ("stopping", Severity::Notice),
                format!(
                    "{} is stopping, and waits for {} active {runs}",
                    status.name, status.running
                ),
                "use another server; to keep this one, start it again",
            );
        }
        if let Some(division) = &observed.division {
            let name = ("separate_clusters", Severity::Critical);
            self.add(name, &division.what, &division.remedy);
        }
        if status.leader.is_some() {
            return;
        }
        let waiting = status.waiting_for.as_deref().unwrap_or("no leader is known");
        if observed.founders > 0 {
            let start = "start the other servers with the same bootstrap-expect, and with the \
                         addresses of all servers in retry-join";
            return self.add(
                ("not_founded", Severity::Critical),
                format!("the cluster does not exist yet: {waiting}"),
                if observed.blocked.is_empty() { start } else { OPEN_PEER_PORT },
            );
        }
        if !status.server {
            let text = format!("this agent knows no leader: {waiting}");
            let remedy = "start the servers, or correct retry-join or connect of this agent";
            return self.add(("no_leader", Severity::Critical), text, remedy);
        }
        let voters = Voters::of(status);
        if voters.all == 0 {
            let text = format!("this server has no data of its cluster yet: {waiting}");
            return self.add(("no_leader", Severity::Critical), text, WITHOUT_DATA);
        }
        if voters.alive >= voters.quorum {
            let text = format!("no runs start, because there is no leader: {waiting}");
            let full = observed.ailments.iter().filter(|it| it.1 == Ailment::DiskFull).count();
            let remedy = match voters.alive < voters.quorum + full {
                true => "free some space on the full disks: a server has to store its vote",
                false => {
                    "an election takes seconds; if it takes longer, read the logs of the servers"
                }
            };
            return self.add(("no_leader", Severity::Critical), text, remedy);
        }
        let Voters { all, alive, quorum, .. } = voters;
        let verb = if alive == 1 { "does" } else { "do" };
        let mut text = format!(
            "no runs start: {quorum} of {all} servers have to answer, but only {alive} {verb}; {} \
             missing",
            are(&observed.silent)
        );
        if !observed.replaced.is_empty() {
            let _ = write!(
                text,
                "; {} back with an empty disk, and without a vote",
                are(&observed.replaced)
            );
        }
        let remedy = "start the missing servers with their own disks. Only if these are lost for \
                      good, compare the remaining servers with `cronclave raft show DIR`, and \
                      continue with the one that has the most data: `cronclave raft recover DIR \
                      --unsafe`";
        self.add(("quorum_lost", Severity::Critical), text, remedy);
    }

    /// Adds problems of voters that leave the cluster working, but able to lose fewer servers than
    /// it was set up for.
    fn in_voters(&mut self, Known { status, members, .. }: &Known<'_>) {
        let (voters, observed) = (Voters::of(status), &status.observed);
        let is_short = voters.able < voters.all && voters.all > 1;
        if status.leader.is_some() && is_short && voters.alive >= voters.quorum {
            let spare = voters.spare().unwrap_or(0);
            let severity = if spare == 0 { Severity::Critical } else { Severity::Warning };
            // A server with a full disk runs, but cannot answer the leader's entries.
            let is_full = |name: &&NodeName| {
                members
                    .iter()
                    .any(|it| it.name == **name && it.disk_full && it.status == MemberStatus::Alive)
            };
            let (full, silent): (Vec<_>, Vec<_>) = observed.silent.iter().partition(is_full);
            let full = full.into_iter().map(|name| (name.clone(), Ailment::DiskFull));
            let ailments: Vec<_> = full.chain(observed.ailments.iter().cloned()).collect();
            let mut lacks = Vec::new();
            if !silent.is_empty() {
                let verb = if silent.len() == 1 { "does" } else { "do" };
                lacks.push(format!("{} {verb} not answer", names(&silent)));
            }
            lacks.extend(ailments.iter().map(|(name, why)| format!("{name} {why}")));
            let remedy = match silent.as_slice() {
                [] => ailments.first().map_or("", |(_, why)| why.remedy()).to_owned(),
                [first, ..] => format!(
                    "start it again, or start a new server, which takes its vote. To continue \
                     without it: cronclave raft remove {first}"
                ),
            };
            let text = format!("{}: {}", lacks.join(", "), can_lose(spare));
            self.add(("server_missing", severity), text, remedy);
        }
        if let Some(doubt) = &status.in_doubt {
            let remedy = "it votes again when a leader has confirmed its log: start the servers \
                          that it waits for";
            self.add(("log_in_doubt", Severity::Warning), doubt, remedy);
        }
        if !observed.holding.is_empty() {
            let each = observed.holding.iter().map(|Holding { name, version, is_set }| {
                if *is_set {
                    format!("{name} (upgrade-hold)")
                } else {
                    format!("{name} ({version})")
                }
            });
            self.add(
                ("upgrade_unfinished", Severity::Notice),
                format!(
                    "new features are not available yet, because of {}",
                    each.collect::<Vec<_>>().join(", ")
                ),
                "install the newest version there, and remove upgrade-hold from the configuration",
            );
        }
    }

    fn in_disks(&mut self, Known { status, members, .. }: &Known<'_>) {
        self.in_storage(status);
        let makes_room =
            "free some space there, but never in its data directory; no restart is needed";
        if let Some(why) = &status.disk_full {
            let text = format!("the disk of {} is full: {why}", status.name);
            self.add(("disk_full", Severity::Critical), text, makes_room);
        }
        let is_other = |member: &&Member| member.disk_full && member.name != status.name;
        for member in members.iter().filter(is_other) {
            let text = format!("the disk of {} is full", member.name);
            self.add(("disk_full", Severity::Critical), text, makes_room);
        }
        if !status.observed.stalled.is_empty() {
            let (nodes, secs) = (names(&status.observed.stalled), HEALTHY_WITHIN.as_secs());
            self.add(
                ("disk_stalled", Severity::Critical),
                format!("no runs start on {nodes}: a sync of the disk takes more than {secs} s"),
                Ailment::DiskStalled.remedy(),
            );
        }
        if status.observed.history_behind {
            self.add(
                ("history_behind", Severity::Critical),
                "no new runs start, because the disk is too slow for the execution history",
                "find out what else uses the disk of the data directory, or move the directory to \
                 a faster disk",
            );
        }
    }

    fn in_clocks(&mut self, status: &NodeStatus) {
        let clocks = &status.observed.clocks;
        if clocks.is_empty() {
            return;
        }
        let each = clocks.iter().map(|(name, ahead)| {
            let way = if *ahead < 0 { "behind" } else { "ahead of" };
            format!(
                "the clock of {name} is {} s {way} the clocks of the other servers",
                ahead.abs()
            )
        });
        self.add(
            ("clock_off", Severity::Warning),
            each.collect::<Vec<_>>().join(", "),
            "synchronize it with a time server: timedatectl set-ntp true",
        );
    }

    fn in_schedule(&mut self, known: &Known<'_>, state: &State) {
        if let Some(pause) = state.pauses().of_cluster() {
            // A pause with an end cannot be forgotten.
            let (severity, until) = match pause.until {
                Some(end) => {
                    (Severity::Warning, format!(" until {}", Wall::from_secs(end.as_secs())))
                }
                None => (Severity::Critical, String::new()),
            };
            self.add(
                ("paused", severity),
                format!("no job starts{until}: {}", pause.explain()),
                "end the pause: cronclave resume",
            );
            return;
        }
        // Without a leader every run is late, and the missing leader is already reported.
        if known.status.leader.is_none() {
            return;
        }
        let now = known.right_time();
        let is_late = |at: Wall| now.saturating_since(at) >= LATE_AFTER;
        let least = JobName::least();
        let late = state
            .late_from(&least)
            .filter(|job| !job.late.reason.is_empty() && job.late.first().is_some_and(is_late));
        let late: Vec<&JobName> = late.map(|job| &job.spec.name).collect();
        if let [first, ..] = late.as_slice() {
            let reason = state.job(first).map_or("", |job| job.late.reason.as_str());
            let verb = if late.len() == 1 { "is" } else { "are" };
            self.add(
                ("runs_late", Severity::Warning),
                format!("{} {verb} late: {reason}", count_of(&late)),
                format!("see the reason: cronclave job explain {first}"),
            );
        }
        // Entries of the timetable up to the job's cursor are no scheduled times. They only ask for
        // the next one.
        let mut due = state.due_until(now);
        let due = due.find(|(at, name)| state.job(name).is_some_and(|job| *at > job.cursor));
        let is_overloaded = self.in_overload(known, state);
        self.in_catch_up(known, state, is_overloaded);
        if let Some((at, name)) = due.filter(|(at, _)| is_late(*at) && !is_overloaded) {
            let remedy = match known.status.observed.history_behind
                || known.status.disk_full.is_some()
            {
                true => "solve the problem of the disk first",
                false => {
                    "transfer the leadership with cronclave raft transfer, and read the log of the \
                     old leader"
                }
            };
            self.add(
                ("schedule_late", Severity::Critical),
                format!(
                    "the leader does not start runs that are due: {name} has been due since {at}"
                ),
                remedy,
            );
        }
        let missed = state.failing_jobs().filter(|job| job.misses_runs());
        let missed: Vec<&JobName> = missed.map(|job| &job.spec.name).collect();
        if let [first, ..] = missed.as_slice() {
            let verb = if missed.len() == 1 { "misses its" } else { "miss their" };
            self.add(
                ("runs_missed", Severity::Warning),
                format!("{} {verb} runs", count_of(&missed)),
                format!("see the reason: cronclave job history {first}"),
            );
        }
    }

    fn in_notifications(&mut self, state: &State) {
        for (name, queue) in state.outlets() {
            if let Some(trouble) = &queue.trouble {
                self.add(
                    ("notifications_fail", Severity::Warning),
                    format!(
                        "notification rule {name} has not delivered its messages since {}: {}",
                        trouble.since, trouble.reason
                    ),
                    "correct its settings; cronclave notify list shows the last error",
                );
            }
        }
    }

    fn in_members(&mut self, Known { status, members, .. }: &Known<'_>) {
        // A dead voter is already reported, and a dead server outside of the Raft configuration was
        // removed.
        let is_server = |member: &Member| member.tags.get("server").is_some_and(|it| it == "true");
        let is_missed = |member: &&Member| match member.raft {
            RaftRole::Learner => true,
            RaftRole::None => !is_server(member),
            RaftRole::Voter | RaftRole::Leader => false,
        };
        let gone = members.iter().filter(|member| member.status == MemberStatus::Failed);
        let gone = gone.filter(is_missed).filter(|it| !status.observed.expelled.contains(&it.id));
        let gone = gone.filter(|it| !status.observed.moving_agents.contains(&it.name));
        // A drained node is meant to be away.
        let gone = gone.filter(|member| member.work.drain.is_none());
        let gone: Vec<&NodeName> = gone.map(|member| &member.name).collect();
        if let [first, ..] = gone.as_slice() {
            let verb = if gone.len() == 1 { "does" } else { "do" };
            self.add(
                ("node_gone", Severity::Notice),
                format!("{} {verb} not answer", names(&gone)),
                format!("start it again, or if it is gone for good: cronclave node forget {first}"),
            );
        }
        let avoided = members.iter().filter(|member| member.takes_runs());
        let avoided: Vec<_> = avoided
            .filter_map(|it| Some((&it.name, it.work.avoided.as_ref()?)))
            .filter(|(_, it)| it.teams.is_empty())
            .collect();
        if let [(first, avoidance), ..] = avoided.as_slice() {
            let all: Vec<&NodeName> = avoided.iter().map(|(name, _)| *name).collect();
            let (all, reason) = (are(&all), &avoidance.reason);
            let colon = if reason.is_empty() { "" } else { ": " };
            self.add(
                ("node_avoided", Severity::Warning),
                format!("{all} avoided, because different jobs fail to start there{colon}{reason}"),
                format!("repair it; to try it again at once: cronclave node resume {first}"),
            );
        }
        if status.leader.is_none() || status.voters.is_empty() {
            return;
        }
        let is_voteless = |member: &&Member| {
            member.status == MemberStatus::Alive
                && matches!(member.raft, RaftRole::None | RaftRole::Learner)
                && is_server(member)
        };
        let voteless: Vec<&NodeName> =
            members.iter().filter(is_voteless).map(|member| &member.name).collect();
        if !voteless.is_empty() {
            let verb = if voteless.len() == 1 { "has" } else { "have" };
            self.add(
                ("server_without_vote", Severity::Notice),
                format!("{} {verb} no vote yet", names(&voteless)),
                "a new server votes when it has fetched all data; if it does not, read its log",
            );
        }
    }

    fn in_upkeep(&mut self, known: &Known<'_>) {
        let now = known.right_time();
        for (file, ends) in &known.upkeep.certificates {
            let left = ends.saturating_since(now);
            if left >= CERTIFICATE_LEFT {
                continue;
            }
            let is_urgent = left < CERTIFICATE_URGENT;
            let severity = if is_urgent { Severity::Critical } else { Severity::Warning };
            let verb = if left.is_zero() { "has expired" } else { "expires" };
            self.add(
                ("certificate_ends", severity),
                format!("the certificate {file} of {} {verb} on {ends}", known.status.name),
                "replace it: the node reads it within seconds, or logs why it cannot",
            );
        }
        if let Some((bytes, most)) = known.upkeep.history
            && most > 0
            && bytes >= most / 100 * HISTORY_FULL_PERCENT
        {
            self.add(
                ("history_full", Severity::Notice),
                format!(
                    "the execution history has reached history-bytes ({} MB): the oldest \
                     executions are deleted before history-age",
                    most >> 20
                ),
                "raise history-bytes on all servers, or lower history-age or the size of outputs",
            );
        }
    }
}

impl Known<'_> {
    /// Returns the time of the other servers, if the clock of this one is known to be wrong.
    pub fn right_time(&self) -> Wall {
        let clocks = &self.status.observed.clocks;
        let own = clocks.iter().find(|(name, _)| *name == self.status.name);
        let ahead = own.map_or(0, |(_, ahead)| *ahead);
        Wall::from_micros(self.now.as_micros().saturating_sub(ahead.saturating_mul(1_000_000)))
    }
}

/// Returns a text that says how many servers the cluster can lose.
pub fn can_lose(spare: usize) -> String {
    match spare {
        0 => "the cluster cannot lose another server".to_owned(),
        1 => "the cluster can lose 1 more server".to_owned(),
        _ => format!("the cluster can lose {spare} more servers"),
    }
}

/// Returns a list of names, shortened if there are many.
fn names<T: fmt::Display>(all: &[T]) -> String {
    let mut text: Vec<String> = all.iter().take(NAMES_MAX).map(ToString::to_string).collect();
    if all.len() > NAMES_MAX {
        text.push(format!("{} more", all.len() - NAMES_MAX));
    }
    text.join(", ")
}

fn are<T: fmt::Display>(all: &[T]) -> String {
    format!("{} {}", names(all), if all.len() == 1 { "is" } else { "are" })
}

fn count_of(jobs: &[&JobName]) -> String {
    match jobs {
        [job] => format!("job {job}"),
        jobs => format!("{} jobs ({})", jobs.len(), names(jobs)),
    }
}

#[cfg(test)]
mod tests;
