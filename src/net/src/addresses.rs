//! Finds the addresses of a name, and describes why one does not answer.

use std::io;
use std::net::SocketAddr;
use std::time::Duration;

use tokio::net::lookup_host;
use tokio::time::timeout;

/// Number of addresses that are tried for a name.
const ADDRESSES_MAX: usize = 8;

/// Timeout for resolving a name.
const RESOLVE_TIMEOUT: Duration = Duration::from_secs(5);

/// Returns the addresses of `host:port`.
///
/// # Errors
/// If the name cannot be resolved in time.
pub async fn look_up(address: &str) -> Result<Vec<SocketAddr>, String> {
    let mut found: Vec<_> = match timeout(RESOLVE_TIMEOUT, lookup_host(address)).await {
        Ok(Ok(found)) => found.take(ADDRESSES_MAX).collect(),
        Ok(Err(error)) => return Err(format!("cannot resolve {address}: {error}")),
        Err(_) => return Err(format!("cannot resolve {address} within {RESOLVE_TIMEOUT:?}")),
    };
    found.dedup();
    if found.is_empty() {
        return Err(format!("{address} has no address"));
    }
    Ok(found)
}

/// Describes an error briefly, as an operator would.
pub(crate) fn cause(error: &io::Error) -> String {
    if error.kind() == io::ErrorKind::ConnectionRefused {
        "refused".to_owned()
    } else {
        error.to_string()
    }
}
