//! `cronclave raft`: removes dead voters, changes the leader, shows the Raft state of a stopped
//! server, and recovers a cluster that has lost its quorum.

use std::fmt::Write as _;
use std::path::PathBuf;
use std::thread::sleep;
use std::time::{Duration, Instant};

use clap::{Args, Subcommand};
use cronclave_config::HTTP_PORT;
use cronclave_core::id::{ClusterId, LogIndex, NodeId, NodeName};
use cronclave_core::node::rescue::{NodeSurvey, Position};
use cronclave_disk as disk;
use cronclave_disk::{Offline, RecoverPlan, ToolError};
use cronclave_process::exit::ExitError;
use reqwest::Method;
use serde_json::json;

use crate::cluster_client::{table, text};
use crate::{cluster_client, confirm, leave, say};

/// Time limit for the election of a server after a leadership transfer.
const TRANSFER_TIMEOUT: Duration = Duration::from_secs(10);

/// Interval of the checks for the new leader.
const TRANSFER_INTERVAL: Duration = Duration::from_millis(100);

/// The subcommands of `cronclave raft`.
#[derive(Clone, Debug, Subcommand)]
pub(crate) enum RaftCommand {
    /// Take away the vote of a server that never comes back; sent to any running server
    #[command(alias = "remove-peer")]
    Remove(RemoveArgs),
    /// List the servers that take part in Raft; sent to any running server
    ListPeers(Server),
    /// Make another server the leader; sent to any running server
    Transfer {
        /// Name of the new leader (default: the most suitable other server)
        #[arg(value_name = "NAME")]
        to: Option<String>,
        #[command(flatten)]
        asking: cluster_client::ClusterClient,
    },
    /// Show the last log entry and the Raft state of a stopped server, to compare servers
    Show(ShowArgs),
    /// Continue with one server after the quorum is lost for good; can lose acknowledged writes
    Recover(RecoverArgs),
}

/// The arguments of `cronclave raft remove`.
#[derive(Clone, Debug, Args)]
pub(crate) struct RemoveArgs {
    /// Name or id of the server to remove
    #[arg(value_name = "NAME", required_unless_present = "peer_id")]
    member: Option<String>,
    /// Same as NAME, as in Dkron
    #[arg(long, value_name = "NAME", conflicts_with = "member", hide_short_help = true)]
    peer_id: Option<String>,
    /// Remove the server even if it is alive; it stops then
    #[arg(long)]
    force: bool,
    #[command(flatten)]
    server: Server,
}

/// The flags for the server to ask, in commands that Dkron has too.
#[derive(Clone, Debug, Args)]
pub(crate) struct Server {
    /// The server to ask, as in Dkron. Without --addr, its host is asked at the address that
    /// $CRONCLAVE_ADDR has for it, or else at port 8080
    #[arg(long, value_name = "HOST:PORT", hide_short_help = true)]
    rpc_addr: Option<String>,
    #[command(flatten)]
    asking: cluster_client::ClusterClient,
}

impl Server {
    fn asking(&self) -> cluster_client::ClusterClient {
        match &self.rpc_addr {
            Some(addr) => self.asking.or_server(|known| http_addr(addr, known)),
            None => self.asking.clone(),
        }
    }
}

/// Returns the HTTP address of the server with this RPC address, if possible one of the `known`.
fn http_addr(rpc_addr: &str, known: &[String]) -> String {
    let host = |addr: &str| {
        let addr = addr.split_once("://").map_or(addr, |(_, rest)| rest).trim();
        reqwest::Url::parse(&format!("http://{addr}")).ok()?.host_str().map(str::to_owned)
    };
    // A port alone, and a template such as `{{ GetPrivateIP }}:6868`, mean this machine.
    let is_local = rpc_addr.starts_with(':') || rpc_addr.contains("{{");
    let Some(wanted) = host(if is_local { "127.0.0.1" } else { rpc_addr }) else {
        // The client names what is wrong with the address.
        return rpc_addr.to_owned();
    };
    let same = known.iter().find(|addr| host(addr).as_ref() == Some(&wanted));
    same.cloned().unwrap_or_else(|| format!("http://{wanted}:{HTTP_PORT}"))
}

/// The arguments of `cronclave raft show`.
#[derive(Clone, Debug, Args)]
pub(crate) struct ShowArgs {
    /// The data directory of the stopped server
    #[arg(value_name = "DIR")]
    dir: PathBuf,
    /// Print JSON
    #[arg(long)]
    json: bool,
}

/// The arguments of `cronclave raft recover`.
#[derive(Clone, Debug, Args)]
pub(crate) struct RecoverArgs {
    /// The data directory of the only server that continues
    #[arg(value_name = "DIR")]
    dir: PathBuf,
    /// Confirm that acknowledged writes may be lost
    #[arg(long = "unsafe")]
    is_unsafe: bool,
    /// Confirm with the name of the node instead of being asked
    #[arg(long, value_name = "NAME")]
    yes: Option<String>,
}

/// Runs a subcommand of `cronclave raft`.
pub(crate) fn run(command: &RaftCommand) -> Result<(), ExitError> {
    match command {
        RaftCommand::Remove(args) => remove(args),
        RaftCommand::ListPeers(server) => list_peers(&server.asking()),
        RaftCommand::Transfer { to, asking } => transfer(to.as_deref(), asking),
        RaftCommand::Show(args) => show(args),
        RaftCommand::Recover(args) => recover(args),
    }
}

fn remove(args: &RemoveArgs) -> Result<(), ExitError> {
    let query: &[(&str, &str)] = if args.force { &[("force", "true")] } else { &[] };
    let member = args.member.as_ref().or(args.peer_id.as_ref()).map_or("", String::as_str);
    let path = ["v1", "members", member, "remove"];
    let asking = args.server.asking();
    let answer = asking.call(&Method::POST, &path, query, None, leave::ANSWER_TIMEOUT)?;
    let answer = answer.good()?.body;
    asking.show(&answer, || format!("{answer}\n"));
    Ok(())
}

/// Lists the servers in the columns of Dkron.
fn list_peers(asking: &cluster_client::ClusterClient) -> Result<(), ExitError> {
    let members = asking.get(&["v1", "members"], &[])?;
    let mut peers = members.as_array().cloned().unwrap_or_default();
    peers.retain(|member| member["raft"] != "none");
    let peers = serde_json::Value::Array(peers);
    asking.show(&peers, || {
        let rows = peers.as_array().into_iter().flatten().map(|peer| {
            let role = text(peer, "raft");
            let state = if role == "leader" { "leader" } else { "follower" };
            let votes = (role != "learner").to_string();
            let (name, id, addr) = (text(peer, "Name"), text(peer, "id"), text(peer, "peer_addr"));
            vec![name, id, addr, state.to_owned(), votes]
        });
        table(&["NODE", "ID", "ADDRESS", "STATE", "VOTER"], rows)
    });
    Ok(())
}

fn transfer(to: Option<&str>, asking: &cluster_client::ClusterClient) -> Result<(), ExitError> {
    let query: Vec<_> = to.map(|to| ("to", to)).into_iter().collect();
    let path = ["v1", "leader"];
    let answer =
        asking.call(&Method::POST, &path, &query, None, cluster_client::ANSWER_TIMEOUT)?.good()?;
    let heir = text(&answer.body, "leader");
    let until = Instant::now() + TRANSFER_TIMEOUT;
    while Instant::now() < until {
        let leader = asking.call(&Method::GET, &path, &[], None, cluster_client::ANSWER_TIMEOUT)?;
        if text(&leader.body, "Name") == heir {
            asking.show(&answer.body, || format!("leader: {heir}\n"));
            return Ok(());
        }
        sleep(TRANSFER_INTERVAL);
    }
    Err(ExitError::Environment(format!(
        "{heir} is not the leader yet: cronclave status shows the current one"
    )))
}

fn show(args: &ShowArgs) -> Result<(), ExitError> {
    let dir = Offline::open(&args.dir).map_err(ToolError::from)?;
    let (name, id, cluster, survey) = disk::show(&dir)?;
    say(&match args.json {
        true => format!("{}\n", json_of(&name, id, cluster, &survey)),
        false => text_of(&name, id, cluster, &survey),
    });
    Ok(())
}

fn json_of(
    name: &NodeName,
    id: NodeId,
    cluster: Option<ClusterId>,
    survey: &NodeSurvey,
) -> serde_json::Value {
    let at = |at: Option<Position>| at.map(|at| json!({"term": at.term.0, "index": at.index.0}));
    let raft = &survey.raft;
    let voter = |id: &NodeId| {
        let name = raft.members.get(id).map(|peer| peer.name.clone());
        json!({"id": id.to_string(), "name": name})
    };
    json!({
        "name": name.as_str(),
        "id": id.to_string(),
        "cluster": cluster.map(|cluster| cluster.to_string()),
        "term": raft.term.map(|term| term.0),
        "voted_for": raft.voted_for.map(|id| id.to_string()),
        "last": at(raft.last),
        "committed": at(raft.committed),
        "snapshot": at(raft.snapshot),
        "purged": at(raft.purged),
        "voters": raft.voters.iter().map(voter).collect::<Vec<_>>(),
    })
}

fn text_of(name: &NodeName, id: NodeId, cluster: Option<ClusterId>, survey: &NodeSurvey) -> String {
    let raft = &survey.raft;
    let none = || "none".to_owned();
    let at = |at: Option<Position>| {
        at.map_or_else(none, |at| format!("term {}, index {}", at.term, at.index))
    };
    let term = raft.term.map_or_else(none, |term| match raft.voted_for {
        Some(candidate) => format!("{term}, voted for {}", name_in(raft, candidate)),
        None => term.to_string(),
    });
    let voters: Vec<String> = raft.voters.iter().map(|&id| name_in(raft, id)).collect();
    let rows = [
        ("node", format!("{name} ({id})")),
        ("cluster", cluster.map_or_else(none, |cluster| cluster.to_string())),
        ("term", term),
        ("last entry", at(raft.last)),
        ("committed", format!("{} at least", at(raft.committed))),
        ("snapshot", at(raft.snapshot)),
        ("voters", if voters.is_empty() { none() } else { voters.join(", ") }),
    ];
    let mut text = String::new();
    for (what, value) in rows {
        writeln!(text, "{what:<12}{value}").expect("a String takes all");
    }
    text
}

fn name_in(raft: &cronclave_core::node::rescue::Survey, id: NodeId) -> String {
    let known = raft.members.get(&id).map(|peer| peer.name.clone());
    known.filter(|name| !name.is_empty()).unwrap_or_else(|| id.to_string())
}

fn recover(args: &RecoverArgs) -> Result<(), ExitError> {
    if !args.is_unsafe {
        return Err(ExitError::Usage(
            "a recovery without a quorum can lose acknowledged writes: if the other servers are \
             lost for good, confirm this with --unsafe"
                .to_owned(),
        ));
    }
    let dir = Offline::open(&args.dir).map_err(ToolError::from)?;
    let plan = RecoverPlan::new(&dir)?;
    let (name, id) = (plan.name.clone(), plan.id);
    say(&text_of(&name, id, plan.old_cluster, &plan.survey));
    say(&warning(&plan));
    confirm::name_of_node(Some(&name), args.yes.as_deref())?;
    let cluster = plan.cluster;
    let aside = plan.perform(dir)?;
    say(&format!(
        "\nDone. The old log is in {}.\n\
         1. Start this server. It is the only server of cluster {cluster}.\n\
         2. On every other remaining server, and on every agent, run\n\
         \x20     cronclave log repair DIR --cluster {cluster}\n\
         \x20  and start it. Servers fetch all data from this one, and vote again.\n\
         3. New servers join this one: by retry-join and the same encrypt, or by a join token.\n",
        aside.display()
    ));
    Ok(())
}

/// Returns a text that says which entries are kept for certain, which may be wrong, and which may
/// be lost.
fn warning(plan: &RecoverPlan) -> String {
    let (certain, last) = (plan.certain(), plan.last());
    let index = |at: Option<LogIndex>| at.map_or(0, |at| at.0);
    let (sure, end) = (index(certain), index(last));
    let mut text = String::from("\nThis server continues with:\n");
    match certain {
        Some(_) => {
            let _ = writeln!(text, "  entries up to {sure}: committed by a quorum");
        }
        None => text.push_str("  no entry that is known to be committed\n"),
    }
    if sure < end {
        let _ = writeln!(
            text,
            "  entries {} to {end}: kept, but uncertain. They may never have been committed,\n  \
             and the lost servers may have committed other entries in their place",
            sure + 1
        );
    }
    let _ = writeln!(
        text,
        "  entries from {} on: LOST, if the other servers had any. Compare the remaining \
         servers\n  \
         with `cronclave raft show DIR`: the highest last term wins, then the highest index",
        end + 1
    );
    if plan.survey.raft.voters.contains(&plan.id) {
        let _ = writeln!(text, "\n{} becomes the only voter of a new cluster,", plan.name);
    } else {
        let _ = writeln!(
            text,
            "\n{} had no vote, so it may lack entries that the voters had committed.\n\
             It becomes the only voter of a new cluster,",
            plan.name
        );
    }
    let _ = writeln!(
        text,
        "{}. That cluster rejects the servers of the old one.\n\
         Jobs and the execution history are kept. Do this on ONE server only.",
        plan.cluster
    );
    text
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_rpc_address_names_the_host_to_ask() {
        let known = ["https://a:8443".to_owned(), "b:9000".to_owned()];
        for (rpc_addr, asked) in [
            ("A:6868", "https://a:8443"),
            ("b", "b:9000"),
            ("10.0.0.3:6868", "http://10.0.0.3:8080"),
            ("[fd00::1]:6868", "http://[fd00::1]:8080"),
            ("{{ GetPrivateIP }}:6868", "http://127.0.0.1:8080"),
        ] {
            assert_eq!(http_addr(rpc_addr, &known), asked);
        }
    }
}
