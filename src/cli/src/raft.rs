//! `cronclave raft`: removes dead voters, changes the leader, shows the Raft state of a stopped
//! server, and recovers a cluster that has lost its quorum.

#[cfg(target_os = "linux")]
mod offline;

use std::thread::sleep;
use std::time::{Duration, Instant};

use clap::{Args, Subcommand};
use cronclave_net::url::HTTP_PORT;
use cronclave_process::exit::ExitError;
use reqwest::Method;

use crate::cluster_client::{table, text};
use crate::{cluster_client, leave};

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
        client: cluster_client::ClusterClient,
    },
    /// Show the last log entry and the Raft state of a stopped server, to compare servers
    #[cfg(target_os = "linux")]
    Show(offline::ShowArgs),
    /// Continue with one server after the quorum is lost for good; can lose acknowledged writes
    #[cfg(target_os = "linux")]
    Recover(offline::RecoverArgs),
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
    client: cluster_client::ClusterClient,
}

impl Server {
    fn client(&self) -> cluster_client::ClusterClient {
        match &self.rpc_addr {
            Some(addr) => self.client.or_server(|known| http_addr(addr, known)),
            None => self.client.clone(),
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
    let is_https = !known.is_empty() && known.iter().all(|addr| addr.starts_with("https://"));
    let scheme = if is_https { "https" } else { "http" };
    same.cloned().unwrap_or_else(|| format!("{scheme}://{wanted}:{HTTP_PORT}"))
}

/// Runs a subcommand of `cronclave raft`.
pub(crate) fn run(command: &RaftCommand) -> Result<(), ExitError> {
    match command {
        RaftCommand::Remove(args) => remove(args),
        RaftCommand::ListPeers(server) => list_peers(&server.client()),
        RaftCommand::Transfer { to, client } => transfer(to.as_deref(), client),
        #[cfg(target_os = "linux")]
        RaftCommand::Show(args) => offline::show(args),
        #[cfg(target_os = "linux")]
        RaftCommand::Recover(args) => offline::recover(args),
    }
}

fn remove(args: &RemoveArgs) -> Result<(), ExitError> {
    let query: &[(&str, &str)] = if args.force { &[("force", "true")] } else { &[] };
    let member = args.member.as_ref().or(args.peer_id.as_ref()).map_or("", String::as_str);
    let path = ["v1", "members", member, "remove"];
    let client = args.server.client();
    let answer = client.call(&Method::POST, &path, query, None, leave::ANSWER_TIMEOUT)?;
    let answer = answer.good()?.body;
    client.show(&answer, || format!("{answer}\n"));
    Ok(())
}

/// Lists the servers in the columns of Dkron.
fn list_peers(client: &cluster_client::ClusterClient) -> Result<(), ExitError> {
    let members = client.get(&["v1", "members"], &[])?;
    let mut peers = members.as_array().cloned().unwrap_or_default();
    peers.retain(|member| member["raft"] != "none");
    let peers = serde_json::Value::Array(peers);
    client.show(&peers, || {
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

fn transfer(to: Option<&str>, client: &cluster_client::ClusterClient) -> Result<(), ExitError> {
    let query: Vec<_> = to.map(|to| ("to", to)).into_iter().collect();
    let path = ["v1", "leader"];
    let answer =
        client.call(&Method::POST, &path, &query, None, cluster_client::ANSWER_TIMEOUT)?.good()?;
    let heir = text(&answer.body, "leader");
    let until = Instant::now() + TRANSFER_TIMEOUT;
    while Instant::now() < until {
        let leader = client.call(&Method::GET, &path, &[], None, cluster_client::ANSWER_TIMEOUT)?;
        if text(&leader.body, "Name") == heir {
            client.show(&answer.body, || format!("leader: {heir}\n"));
            return Ok(());
        }
        sleep(TRANSFER_INTERVAL);
    }
    Err(ExitError::Environment(format!(
        "{heir} is not the leader yet: cronclave status shows the current one"
    )))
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
