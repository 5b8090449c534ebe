//! The options of a rehearsal: [`Options`].

use serde::Deserialize;

/// The options of a rehearsal, with texts as on the command line.
#[derive(Clone, Debug, Default, Deserialize)]
#[cfg_attr(feature = "program", derive(clap::Args))]
#[serde(default, deny_unknown_fields)]
pub struct Options {
    /// Start, such as '2026-12-24 00:00', in the cluster's time zone; by default the minute after
    /// the backup
    #[cfg_attr(feature = "program", arg(long, value_name = "TIME"))]
    pub from: Option<String>,
    /// Length of the period; by default 24
    #[cfg_attr(feature = "program", arg(long, value_name = "HOURS"))]
    pub hours: Option<f64>,
    /// Kill nodes, as with kill -9: leader@02:00, db2@02:00..02:10 or site=b@+1h..+2h
    #[cfg_attr(feature = "program", arg(long, value_name = "NODES@FROM[..TO]"))]
    pub kill: Vec<String>,
    /// Cut the power of machines, which also ends the processes of their jobs
    #[cfg_attr(feature = "program", arg(long, value_name = "NODES@FROM[..TO]"))]
    pub down: Vec<String>,
    /// Stop nodes, as with SIGTERM: they wait for their running jobs
    #[cfg_attr(feature = "program", arg(long, value_name = "NODES@FROM[..TO]"))]
    pub stop: Vec<String>,
    /// The text of a plan of the simulator, whose steps are carried out
    #[cfg_attr(feature = "program", arg(skip))]
    pub plan: Option<String>,
    /// Lose each server in turn, and each agent that is the only node of a job
    #[cfg_attr(feature = "program", arg(long))]
    pub each_server_once: bool,
    /// Lose each site in turn
    #[cfg_attr(feature = "program", arg(long))]
    pub each_site_once: bool,
    /// The tag that names a node's site; by default site, zone, dc or region
    #[cfg_attr(feature = "program", arg(long, value_name = "TAG"))]
    pub site_tag: Option<String>,
    /// Restart one node after the other, as in a rolling upgrade
    #[cfg_attr(feature = "program", arg(long))]
    pub upgrade: bool,
    /// Simulate the next clock change in each time zone that jobs use
    #[cfg_attr(feature = "program", arg(long))]
    pub clock_change: bool,
    /// Simulate each job twice, and each run twice as long
    #[cfg_attr(feature = "program", arg(long))]
    pub double_load: bool,
    /// Add a server, or replace the node with this name: s4,site=c
    #[cfg_attr(feature = "program", arg(long, value_name = "NAME[,TAG=VALUE...]"))]
    pub server: Vec<String>,
    /// Add an agent, or replace the node with this name: db3,role=db
    #[cfg_attr(feature = "program", arg(long, value_name = "NAME[,TAG=VALUE...]"))]
    pub agent: Vec<String>,
    /// Slots of all nodes (8), or of some (db1=4, role=db=4); 0 for no limit. By default those of
    /// the backup
    #[cfg_attr(feature = "program", arg(long, value_name = "[NODES=]SLOTS"))]
    pub max_runs: Vec<String>,
    /// Duration of a job (export=40m), or of all jobs without a history (by default 1s)
    #[cfg_attr(feature = "program", arg(long, value_name = "[JOB=]DURATION"))]
    pub duration: Vec<String>,
    /// The setting misfire-grace of the servers; by default 1h
    #[cfg_attr(feature = "program", arg(long, value_name = "DURATION"))]
    pub misfire_grace: Option<String>,
    /// Delay from which a run counts as late; by default 1s
    #[cfg_attr(feature = "program", arg(long, value_name = "DURATION"))]
    pub late_after: Option<String>,
    /// Seed for elections and the choice of nodes; by default 1
    #[cfg_attr(feature = "program", arg(long, value_name = "NUMBER"))]
    pub seed: Option<u64>,
    /// Simulate the idle time between runs too, which is much slower
    #[cfg_attr(feature = "program", arg(long))]
    pub every_heartbeat: bool,
}

/// Returns the texts of an option without surrounding space, and without empty ones.
pub(super) fn given<'a>(
    texts: impl IntoIterator<Item = &'a String>,
) -> impl Iterator<Item = &'a str> {
    texts.into_iter().map(|text| text.trim()).filter(|text| !text.is_empty())
}
