//! Detects nodes of other clusters at the addresses where this node looks for its own cluster.
//!
//! Servers that were each started alone with `bootstrap-expect: 1` have each founded a cluster, and
//! no setting can unite these later. Each server works, but alone. So each of them has to report
//! what is wrong, and what to do.
//!
//! **Invariants**
//! - The advice is to give up the cluster that holds less: fewer jobs, or with as many jobs the
//!   older last entry. All servers compare the same numbers, so all of them name the same cluster.
//! - If one cluster has replaced the other, the advice keeps the successor, whatever they hold.
//! - A server without entries never suggests that other servers give up theirs.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::net::{IpAddr, SocketAddr};
use std::time::Duration;

use super::{Peers, standing_down};
use crate::id::ClusterId;
use crate::membership::gossip::{DatagramError, Holdings};
use crate::membership::roster::Stranger;
use crate::node::io::Event;
use crate::node::replica::Replica;
use crate::node::request::Division;
use crate::time::Mono;

/// Interval at which the same advice is repeated.
const NOTICE_EVERY: Duration = Duration::from_secs(60);

/// How long to wait until a node of another cluster reports what it holds. Older versions never do.
const INTRODUCTION_TIMEOUT: Duration = Duration::from_secs(3);

/// Interval between checks while a node does not know yet what it holds, or what others hold.
const CHECK_EVERY: Duration = Duration::from_millis(500);

/// Maximum number of nodes that wait to hear what this one holds.
const WAITING_MAX: usize = 64;

/// What was said about nodes of other clusters, and to them.
#[derive(Debug, Default)]
pub(super) struct ForeignClusters {
    /// The last advice, and its time.
    said: Option<(String, Mono)>,
    /// Nodes that are told what this one holds as soon as it has read its log.
    waiting: BTreeSet<SocketAddr>,
    /// When to check again.
    check_at: Option<Mono>,
}

impl ForeignClusters {
    /// Returns when [`Peers::check_division`] has to run.
    pub(super) fn poll_timeout(&self) -> Option<Mono> {
        self.check_at
    }

    /// Returns whether to report the advice. Only its text is compared, because the numbers of
    /// entries change all the time.
    fn is_news(&mut self, now: Mono, division: &Division) -> bool {
        let is_known = self.said.as_ref().is_some_and(|(said, at)| {
            *said == division.remedy && now.saturating_since(*at) < NOTICE_EVERY
        });
        if !is_known {
            self.said = Some((division.remedy.clone(), now));
        }
        !is_known
    }
}

/// The properties of this node on which the advice depends.
#[derive(Clone, Copy, Debug)]
struct Own {
    cluster: ClusterId,
    /// Its `bootstrap-expect`.
    expect: u32,
    /// Number of voters in its cluster; `None` on an agent.
    voters: Option<usize>,
    holds: Holdings,
}

impl Peers {
    /// Returns what is wrong if this node's cluster is one of several that were meant to be one.
    pub(in crate::node) fn division(&self, replica: &Replica) -> Option<Division> {
        if let advice @ Some(_) = self.advice_of_replaced() {
            return advice;
        }
        let cluster = self.roster.cluster()?;
        let mut strangers = self.roster.strangers();
        strangers.retain(|it| !is_former_agent(it, replica));
        // An agent that works must not be sent to the servers that a recovery has left behind.
        if strangers.is_empty() || (!self.config.is_server() && self.leader().is_some()) {
            return None;
        }
        let voters = self.config.is_server().then_some(self.raft.voters.len());
        let (expect, holds) = (self.config.expect(), replica.holdings()?);
        let own = Own { cluster, expect, voters, holds };
        let (replaced, others): (Vec<_>, Vec<_>) =
            strangers.into_iter().partition(|it| self.me().predecessors.contains(&it.cluster));
        describe(&own, &others).or_else(|| describe_replaced(&own, &replaced))
    }

    /// Reports a datagram that was dropped.
    pub(super) fn on_rejected(
        &mut self,
        from: SocketAddr,
        reason: &DatagramError,
        replica: &Replica,
    ) {
        let text = format!("a gossip packet from {from}: {reason}");
        self.event(Event::Rejected { peer: None, reason: text });
        if matches!(reason, DatagramError::OtherCluster { .. }) {
            self.notice_division(replica);
        }
    }

    /// Tells a node of another cluster what this one holds, as soon as this one has read its log.
    pub(super) fn send_holdings(&mut self, to: SocketAddr, replica: &Replica) {
        if let Some(holds) = replica.holdings() {
            let peer_port = self.config.is_server().then(|| self.config.peer_addr.port());
            let has_predecessors = !self.me().predecessors.is_empty();
            self.roster.introduce(to, &Holdings { peer_port, has_predecessors, ..holds });
        } else if self.foreign_clusters.waiting.len() < WAITING_MAX {
            self.foreign_clusters.waiting.insert(to);
            self.foreign_clusters.check_at = Some(self.now + CHECK_EVERY);
        }
    }

    /// Reports once more to all nodes of other clusters, because this one has a new predecessor.
    pub(super) fn introduce_again(&mut self) {
        let room = WAITING_MAX.saturating_sub(self.foreign_clusters.waiting.len());
        for stranger in self.roster.strangers().into_iter().take(room) {
            self.foreign_clusters.waiting.insert(stranger.addr);
            self.foreign_clusters.check_at = Some(self.now);
        }
    }

    /// Tries again what had to wait for the log of this node, or for answers of other clusters.
    pub(super) fn check_division(&mut self, replica: &Replica) {
        if self.foreign_clusters.check_at.is_some_and(|at| at <= self.now) {
            self.foreign_clusters.check_at = None;
            for to in std::mem::take(&mut self.foreign_clusters.waiting) {
                self.send_holdings(to, replica);
            }
            self.notice_division(replica);
        }
    }

    /// Reports what to do about nodes of other clusters, once these have reported what they hold.
    pub(super) fn notice_division(&mut self, replica: &Replica) {
        let is_awaited = |it: &Stranger| it.holds.is_none() && it.known_for < INTRODUCTION_TIMEOUT;
        let strangers = self.roster.strangers();
        let is_early = !strangers.is_empty() && replica.holdings().is_none();
        if is_early || strangers.iter().any(is_awaited) {
            self.foreign_clusters.check_at = Some(self.now + CHECK_EVERY);
            return;
        }
        if let Some(division) = self.division(replica)
            && self.foreign_clusters.is_news(self.now, &division)
        {
            self.event(Event::Refused(division.to_string()));
        }
    }
}

/// Returns whether a node is an agent of a cluster that this one has replaced.
pub(super) fn is_former_agent(node: &Stranger, replica: &Replica) -> bool {
    // A server that cannot read its log without a leader never says what it holds.
    let is_new = node.known_for < INTRODUCTION_TIMEOUT;
    node.holds.map_or(is_new, |it| it.peer_port.is_none() && it.entries == 0)
        && replica.read(|state| state.access().predecessors.contains(node.cluster)) == Some(true)
}

impl Own {
    /// Returns the number of voters, if there are fewer than `bootstrap-expect`.
    fn too_few_voters(&self) -> Option<usize> {
        let expect = usize::try_from(self.expect).ok()?;
        self.voters.filter(|voters| (1..expect).contains(voters))
    }

    /// Returns the nodes that matter. Those for which this node does not look matter only while its
    /// cluster has too few voters, or if they have jobs while it is alone without any, as after the
    /// loss of its disk.
    fn concerned<'a>(&self, strangers: &'a [Stranger]) -> Vec<&'a Stranger> {
        let is_empty = self.voters == Some(1) && self.holds.jobs == 0;
        let concerns = |it: &&Stranger| {
            it.is_sought
                || self.too_few_voters().is_some()
                || is_empty && it.holds.is_some_and(|it| it.jobs > 0)
        };
        strangers.iter().filter(concerns).collect()
    }
}

/// Returns what is wrong and the remedy, for servers of clusters that this one has replaced.
fn describe_replaced(own: &Own, strangers: &[Stranger]) -> Option<Division> {
    let mut strangers = own.concerned(strangers);
    let old = strangers.first()?.cluster;
    strangers.retain(|it| it.cluster == old);
    let verb = if strangers.len() == 1 { "belongs" } else { "belong" };
    let what = format!(
        "{} {verb} to another cluster, {old}, which this one has replaced by a recovery or a \
         restore (if this is only a copy of it, take that cluster out of retry-join instead)",
        names(&strangers)
    );
    Some(Division { what, remedy: standing_down::remedy(old, own.cluster) })
}

/// Returns what is wrong and the remedy, for nodes of clusters that were founded separately.
fn describe(own: &Own, strangers: &[Stranger]) -> Option<Division> {
    let Own { cluster: ours, expect, voters, holds } = *own;
    let (missing, strangers) = (own.too_few_voters(), own.concerned(strangers));
    let mut clusters: BTreeMap<ClusterId, Option<Holdings>> = BTreeMap::new();
    for stranger in &strangers {
        let known = clusters.entry(stranger.cluster).or_default();
        *known = [*known, stranger.holds].into_iter().flatten().max_by_key(|it| worth(*it));
    }
    let (&theirs, &their_holds) =
        clusters.iter().max_by_key(|(id, holds)| (holds.map(worth), Reverse(**id)))?;
    let verb = if strangers.len() == 1 { "belongs" } else { "belong" };
    let whose = if clusters.len() == 1 { "another cluster" } else { "other clusters" };
    let found = format!("{} {verb} to {whose}", names(&strangers));
    if voters.is_none() {
        return Some(of_agent(&found, theirs));
    }
    let count = match missing {
        Some(1) => format!("bootstrap-expect is {expect}, but this cluster has 1 voter; "),
        Some(voters) => {
            format!("bootstrap-expect is {expect}, but this cluster has {voters} voters; ")
        }
        None => String::new(),
    };
    let held = clusters.iter().map(|(id, holds)| match holds {
        Some(holds) => format!("cluster {id} has {}", Held(holds)),
        None => format!("the data of cluster {id} is unknown here"),
    });
    let held = held.collect::<Vec<_>>().join(", ");
    let what = format!("{count}{found}. This server has {}, and {held}", Held(&holds));
    let is_ours_kept =
        (Some(worth(holds)), Reverse(ours)) > (their_holds.map(worth), Reverse(theirs));
    let remedy = if holds.entries > 0 && is_ours_kept {
        // The advice names what would be deleted, so that an operator looks at it first.
        let first = if clusters.values().flatten().any(|theirs| theirs.jobs > 0) {
            "save the jobs of the other clusters with `cronclave backup FILE` there, then "
        } else if clusters.values().any(Option::is_none) {
            "check the jobs of the other clusters with `cronclave job list` there, then "
        } else {
            ""
        };
        format!(
            "to keep the data of this cluster, {first}stop each server of the other clusters, run \
             `cronclave log repair DIR --cluster {ours}` there with its data-dir, and start it \
             again"
        )
    } else if holds.entries == 0 {
        format!(
            "this server has no data to lose: stop it, run `cronclave log repair DIR --cluster \
             {theirs}` with its data-dir, and start it again. It then fetches all data from there"
        )
    } else {
        let first = match holds.jobs {
            0 => "",
            _ => "save the jobs of this cluster with `cronclave backup FILE`, then ",
        };
        format!(
            "to keep the data of cluster {theirs}, {first}stop each server of this cluster, run \
             `cronclave log repair DIR --cluster {theirs}` with its data-dir, and start it again"
        )
    };
    Some(Division { what, remedy })
}

/// Returns the advice for an agent that has `found` servers of the cluster `theirs`.
fn of_agent(found: &str, theirs: ClusterId) -> Division {
    Division {
        what: format!("{found} than this agent"),
        remedy: format!(
            "an agent with a certificate moves by itself after a recovery or a restore. \
             Otherwise, to move this agent there, stop it, run `cronclave log repair DIR \
             --cluster {theirs}` with its data-dir, and start it again"
        ),
    }
}

/// Returns a key by which the cluster to keep is chosen: the greater one wins.
fn worth(holds: Holdings) -> impl Ord {
    (holds.entries > 0, holds.jobs, holds.last, holds.entries)
}

/// Formats what a cluster holds.
struct Held<'a>(&'a Holdings);

impl fmt::Display for Held<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Holdings { entries, jobs, last, .. } = self.0;
        if *entries == 0 {
            return f.write_str("no entries");
        }
        let one = |count: u64, one: &str, more: &str| match count {
            1 => format!("1 {one}"),
            _ => format!("{count} {more}"),
        };
        let (jobs, entries) = (one(*jobs, "job", "jobs"), one(*entries, "entry", "entries"));
        write!(f, "{jobs} in {entries}, the last of {last}")
    }
}

/// Returns the addresses, without ports if the hosts differ.
fn names(strangers: &[&Stranger]) -> String {
    let hosts: BTreeSet<IpAddr> = strangers.iter().map(|stranger| stranger.addr.ip()).collect();
    let names: Vec<String> = match hosts.len() == strangers.len() {
        true => hosts.iter().map(IpAddr::to_string).collect(),
        false => strangers.iter().map(|stranger| stranger.addr.to_string()).collect(),
    };
    names.join(", ")
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::time::Wall;

    const OURS: ClusterId = ClusterId(0xabc);

    fn holds(jobs: u64, secs: i64) -> Holdings {
        Holdings { entries: jobs + 4, jobs, last: Wall::from_secs(secs), ..Holdings::default() }
    }

    fn stranger(addr: &str, cluster: u64, holds: Option<Holdings>) -> Stranger {
        let (addr, cluster) = (addr.parse().unwrap(), ClusterId(cluster));
        let known_for = Duration::from_secs(9);
        Stranger { addr, cluster, is_sought: true, holds, known_for }
    }

    fn server(expect: u32, voters: usize, holds: Holdings) -> Own {
        Own { cluster: OURS, expect, voters: Some(voters), holds }
    }

    /// Returns the id of the cluster that an advice keeps.
    fn kept(division: &Division) -> &str {
        let (_, id) = division.remedy.split_once("--cluster ").unwrap();
        id.split_once('`').unwrap().0
    }

    #[test]
    fn each_server_of_several_clusters_reports_what_each_side_holds() {
        let one = stranger("10.19.7.2:8946", 1, Some(holds(0, 50)));
        let two = stranger("10.19.7.3:8946", 2, Some(Holdings::default()));
        let text = describe(&server(3, 1, holds(5, 60)), &[one]).unwrap().to_string();
        let start = "bootstrap-expect is 3, but this cluster has 1 voter; 10.19.7.2 belongs to \
                     another cluster. This server has 5 jobs in 9 entries, the last of \
                     1970-01-01T00:01:00Z, and cluster 0000000000000001 has 0 jobs in 4 entries, \
                     the last of 1970-01-01T00:00:50Z: to keep the data of this cluster, stop";
        assert!(text.starts_with(start) && text.contains("--cluster 0000000000000abc`"), "{text}");
        let text = describe(&server(4, 2, holds(5, 60)), &[one, two]).unwrap().what;
        let start = "bootstrap-expect is 4, but this cluster has 2 voters; \
                     10.19.7.2, 10.19.7.3 belong to other clusters. ";
        assert!(text.starts_with(start) && text.ends_with("has no entries"), "{text}");
        let text = describe(&server(2, 2, holds(5, 60)), &[one]).unwrap().what;
        assert!(text.starts_with("10.19.7.2 belongs to another cluster. "), "{text}");
        let agent = Own { voters: None, ..server(0, 0, Holdings::default()) };
        let text = describe(&agent, &[one]).unwrap().what;
        assert!(text.starts_with("10.19.7.2 belongs to another cluster than this agent"), "{text}");
    }

    #[test]
    fn a_server_without_entries_asks_nobody_to_give_up_theirs() {
        let full = Some(holds(7, 60));
        for theirs in [full, Some(Holdings::default()), None] {
            for (expect, voters) in [(3, 0), (3, 1), (1, 1)] {
                let own = server(expect, voters, Holdings::default());
                let other = stranger("10.0.0.2:1", 1, theirs);
                let division = describe(&own, &[other]).unwrap();
                assert_eq!(kept(&division), "0000000000000001", "{division}");
                assert!(division.remedy.starts_with("this server has no data to lose"));
            }
        }
    }

    #[test]
    fn both_sides_advise_to_keep_the_one_that_holds_more() {
        let sides = [holds(0, 0), holds(0, 90), holds(2, 10), holds(2, 80), holds(9, 10)];
        for (less, ours) in sides.iter().enumerate() {
            for theirs in &sides[less + 1..] {
                let here =
                    describe(&server(3, 1, *ours), &[stranger("10.0.0.2:1", 1, Some(*theirs))]);
                let there = Own { cluster: ClusterId(1), ..server(3, 1, *theirs) };
                let there = describe(&there, &[stranger("10.0.0.1:1", OURS.0, Some(*ours))]);
                let (here, there) = (here.unwrap(), there.unwrap());
                assert_eq!((kept(&here), kept(&there)), ("0000000000000001", "0000000000000001"));
                assert_eq!(here.remedy.contains("cronclave backup"), ours.jobs > 0, "{here}");
                assert_eq!(there.remedy.contains("cronclave backup"), ours.jobs > 0, "{there}");
            }
        }
        let same = holds(1, 1);
        let here = describe(&server(3, 1, same), &[stranger("10.0.0.2:1", 1, Some(same))]).unwrap();
        let there = Own { cluster: ClusterId(1), ..server(3, 1, same) };
        let there = describe(&there, &[stranger("10.0.0.1:1", OURS.0, Some(same))]).unwrap();
        assert_eq!(kept(&here), kept(&there));
    }

    #[test]
    fn what_nobody_has_seen_is_looked_at_before_it_is_given_up() {
        let older = stranger("10.0.0.2:1", 1, None);
        let division = describe(&server(3, 1, holds(2, 10)), &[older]).unwrap();
        assert!(division.what.ends_with("the data of cluster 0000000000000001 is unknown here"));
        assert!(division.remedy.contains("`cronclave job list` there, then stop"), "{division}");
    }

    #[test]
    fn who_is_not_looked_for_matters_only_while_servers_are_missing() {
        let some = holds(1, 1);
        let passer = Stranger { is_sought: false, ..stranger("10.19.7.2:8946", 1, Some(some)) };
        assert_eq!(describe(&server(3, 3, some), &[passer]), None);
        assert_eq!(describe(&Own { voters: None, ..server(0, 0, some) }, &[passer]), None);
        assert_eq!(describe(&server(3, 0, some), &[passer]), None, "it has not been admitted yet");
        assert!(describe(&server(3, 1, some), &[passer]).is_some());
        assert!(describe(&server(1, 1, holds(0, 9)), &[passer]).is_some(), "its disk was wiped");
        assert_eq!(describe(&server(1, 1, some), &[passer]), None);
        assert_eq!(describe(&server(3, 1, some), &[]), None);
    }

    #[test]
    fn nodes_of_one_machine_are_distinguished() {
        let two = [stranger("10.0.0.1:1", 1, None), stranger("10.0.0.1:2", 1, None)];
        let text = describe(&server(0, 1, holds(1, 1)), &two).unwrap().what;
        assert!(text.starts_with("10.0.0.1:1, 10.0.0.1:2 belong to another cluster"), "{text}");
    }

    #[test]
    fn an_advice_is_news_though_the_counts_are_not() {
        let (mut notice, at) =
            (ForeignClusters::default(), |secs| Mono::ZERO + Duration::from_secs(secs));
        let division = |entries: u64| Division {
            what: format!("{entries} entries"),
            remedy: "stop it".to_owned(),
        };
        assert!(notice.is_news(at(0), &division(1)));
        assert!(!notice.is_news(at(59), &division(2)));
        assert!(notice.is_news(at(60), &division(3)));
    }
}
