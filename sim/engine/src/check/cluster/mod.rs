//! The checkers that need to know machines, links and clocks: [`ClusterCheckers`].
//!
//! Each owns its state. It reads the cluster through a [`View`](view::View), and reports to a
//! [`Sink`](sink::Sink). One that has to look again at a certain time returns that time. The
//! simulated cluster calls them in its module `checks`.
//!
//! | module | contents |
//! |---|---|
//! | `view`, `facts` | the input of a checker: the present state of the cluster, and its past |
//! | `sink` | the output of a checker |
//! | `health` | which machines are well, and so have to work |
//! | `stopwatches` | how long conditions last |
//! | `time_bounds` | `service`, `resumption`, `failover`, `promptness` and `slow commits` |
//! | `protocol`, `voter_changes`, `member_requests` | messages, voters and leadership |
//! | `wasted_traffic` | messages that are repeated on a narrow link |
//! | `dialling_out` | agents without open ports find the leader |
//! | `node_checks` | `levels`, `cluster clock`, `failed syncs` and `stops` |
//! | `leases`, `survivors` | processes that their leases end, and those that survive their end |
//! | `lost_files`, `repairs` | what nodes do about missing and damaged files |
//! | `copies` | nodes that start on a copy of a data directory |
//! | `reports`, `tolerance` | the status that nodes report, and their failure tolerance |
//! | `last_copies`, `history_queries` | the records that survive damage, and queries for them |

pub(crate) mod copies;
mod dialling_out;
pub(crate) mod facts;
pub(crate) mod health;
pub(crate) mod history_queries;
mod last_copies;
pub(crate) mod leases;
pub(crate) mod lost_files;
mod member_requests;
pub(crate) mod node_checks;
pub(crate) mod protocol;
pub(crate) mod repairs;
mod reports;
pub(crate) mod sink;
mod stopwatches;
pub(crate) mod survivors;
pub(crate) mod time_bounds;
mod tolerance;
pub(crate) mod view;
mod voter_changes;
mod wasted_traffic;

use super::nodes::busy_loops::BusyLoops;

/// The state of these checkers. See the [module](self).
#[derive(Debug)]
pub(crate) struct ClusterCheckers {
    pub(crate) service: time_bounds::service::Service,
    pub(crate) resumption: time_bounds::resumption::Resumption,
    pub(crate) failover: time_bounds::failover::Failover,
    pub(crate) slow_commits: time_bounds::slow_commits::SlowCommits,
    pub(crate) protocol: protocol::Protocol,
    pub(crate) voter_changes: voter_changes::VoterChanges,
    pub(crate) member_requests: member_requests::MemberRequests,
    pub(crate) wasted_traffic: wasted_traffic::WastedTraffic,
    pub(crate) dialling_out: dialling_out::DiallingOut,
    pub(crate) node_checks: node_checks::NodeChecks,
    pub(crate) leases: leases::Leases,
    pub(crate) survivors: survivors::Survivors,
    pub(crate) reports: reports::Reports,
    pub(crate) last_copies: last_copies::LastCopies,
    pub(crate) busy_loops: BusyLoops,
}

impl ClusterCheckers {
    pub(crate) fn new(machines: usize) -> Self {
        Self {
            service: Default::default(),
            resumption: Default::default(),
            failover: Default::default(),
            slow_commits: Default::default(),
            protocol: Default::default(),
            voter_changes: Default::default(),
            member_requests: Default::default(),
            wasted_traffic: Default::default(),
            dialling_out: Default::default(),
            node_checks: Default::default(),
            leases: Default::default(),
            survivors: Default::default(),
            reports: Default::default(),
            last_copies: Default::default(),
            busy_loops: BusyLoops::new(machines),
        }
    }
}
