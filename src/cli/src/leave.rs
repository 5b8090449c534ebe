//! `cronclave leave`: makes a server leave its cluster.

use std::path::PathBuf;
use std::time::Duration;

use clap::Args;
use cronclave_process::exit::ExitError;
use reqwest::Method;

use crate::http_client::{Client, local_url, wait_for};
use crate::say;

/// Time limit for a server to hand over leadership and leave.
pub(super) const ANSWER_TIMEOUT: Duration = Duration::from_secs(60);

/// The flags of `cronclave leave`. `$CRONCLAVE_ADDR` is ignored: it names servers that can answer
/// for the cluster, and does not say which one is to leave.
#[derive(Clone, Debug, Args)]
pub(crate) struct LeaveArgs {
    /// HTTP address of the server that is to leave (default: the server on this machine)
    #[arg(long, visible_alias = "addr", value_name = "URL")]
    http_addr: Option<String>,
    /// Data directory of that server, instead of its address
    #[arg(long, value_name = "DIR", conflicts_with = "http_addr")]
    data_dir: Option<PathBuf>,
    /// Token to authenticate with (default: $CRONCLAVE_TOKEN, or the secret of the server on this
    /// machine)
    #[arg(long, value_name = "TOKEN", hide_short_help = true)]
    token: Option<String>,
    /// A flag of Dkron without function here; use --http-addr instead
    #[arg(long, value_name = "ADDR", hide_short_help = true)]
    rpc_addr: Option<String>,
}

/// Sends the request and prints the answer.
pub(crate) fn run(args: &LeaveArgs) -> Result<(), ExitError> {
    if let Some(addr) = args.rpc_addr.as_ref().filter(|_| args.http_addr.is_none()) {
        // If the flag were ignored, the server on this machine would leave instead of the intended
        // one.
        let host = addr.rsplit_once(':').map_or(addr.as_str(), |(host, _port)| host);
        return Err(ExitError::Usage(format!(
            "--rpc-addr is not supported: use --http-addr http://{host}:8080"
        )));
    }
    let addr = args.http_addr.clone().map_or_else(|| local_url(args.data_dir.as_deref()), Ok)?;
    if addr.contains(',') {
        return Err(ExitError::Usage(format!("{addr} is a list: name only the server to leave")));
    }
    let (client, token) = (Client::new(&addr)?, args.token.as_deref());
    let answer = wait_for(client.ask(&Method::POST, &["v1", "leave"], token, ANSWER_TIMEOUT))?;
    say(&format!("{}\n", answer.trim()));
    Ok(())
}
