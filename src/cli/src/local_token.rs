//! Finds the secret of a server that runs on this machine: [`of_server`].
//!
//! A server writes its secret to its data directory, which only its own user and root can read. The
//! directory is found through the process that listens at the address, so the settings of the
//! server need not be known.

use std::fs;
use std::net::{IpAddr, SocketAddr};
use std::path::Path;

use cronclave_handle::http_auth::LOCAL_FILE;
use procfs::net::{TcpNetEntry, TcpState, tcp, tcp6};
use procfs::process::{FDTarget, all_processes};

use crate::addr;

/// A file in the data directory that a running server keeps open.
const LOCK_FILE: &str = "lock";

/// Returns the secret of the server that listens at `addr`, if it runs on this machine and the
/// current user can read the secret.
pub(super) fn of_server(addr: SocketAddr) -> Option<String> {
    in_data_dir(addr, read)
}

/// Returns what `read` finds in the data directory of the server that listens at `addr`.
pub(super) fn in_data_dir<T>(addr: SocketAddr, read: impl Fn(&Path) -> Option<T>) -> Option<T> {
    if !is_own(addr.ip().to_canonical()) {
        return None;
    }
    let sockets: Vec<u64> = [tcp(), tcp6()]
        .into_iter()
        .flatten()
        .flatten()
        .filter(|socket| listens(socket, addr))
        .map(|socket| socket.inode)
        .collect();
    all_processes().ok()?.flatten().find_map(|process| {
        // Fails for processes of other users.
        let files: Vec<FDTarget> = process.fd().ok()?.flatten().map(|file| file.target).collect();
        let is_server =
            |file: &FDTarget| matches!(file, FDTarget::Socket(it) if sockets.contains(it));
        if !files.iter().any(is_server) {
            return None;
        }
        files.iter().find_map(|file| {
            let FDTarget::Path(path) = file else { return None };
            path.ends_with(LOCK_FILE).then(|| read(path.parent()?)).flatten()
        })
    })
}

/// Reads the secret from a data directory.
pub(super) fn read(data_dir: &Path) -> Option<String> {
    let token = fs::read_to_string(data_dir.join(LOCAL_FILE)).ok()?;
    Some(token.trim().to_owned())
}

fn is_own(ip: IpAddr) -> bool {
    let own = || addr::interfaces().unwrap_or_default();
    ip.is_loopback() || own().iter().any(|interface| interface.ip == ip)
}

fn listens(socket: &TcpNetEntry, addr: SocketAddr) -> bool {
    let ip = socket.local_address.ip().to_canonical();
    socket.state == TcpState::Listen
        && socket.local_address.port() == addr.port()
        && (ip.is_unspecified() || ip == addr.ip().to_canonical())
}

#[cfg(test)]
mod tests {
    use std::fs::File;
    use std::net::TcpListener;

    use super::*;

    #[test]
    fn the_data_directory_is_that_of_the_process_which_listens() {
        let dir = tempfile::tempdir().unwrap();
        fs::write(dir.path().join(LOCAL_FILE), "secret\n").unwrap();
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let addr = listener.local_addr().unwrap();
        let _lock = File::create(dir.path().join(LOCK_FILE)).unwrap();
        assert_eq!(of_server(addr).as_deref(), Some("secret"));
        drop(listener);
        assert_eq!(of_server(addr), None, "nobody listens there");
        assert_eq!(of_server("192.0.2.1:8080".parse().unwrap()), None, "another machine");
    }
}
