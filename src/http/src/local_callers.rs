//! Distinguishes callers on this machine from proxies that call for others: [`is_forwarded`],
//! [`Peer`].
//!
//! Most proxies show in the request. Some leave no trace there: nginx 1.29.7 and later with its
//! defaults, and all that pass on TCP. They are recognized by the process that has opened the
//! connection.

use std::collections::BTreeSet;
use std::fs;
use std::net::{IpAddr, SocketAddr};
use std::sync::Arc;

use axum::http::request::Parts;
use axum::http::uri::Authority;
use axum::http::{Version, header};
use procfs::process::{FDTarget, Process};
use tokio::sync::OnceCell;
use tokio::task::spawn_blocking;

/// Headers that only proxies add, by the beginning of their names.
const HEADERS: [&str; 8] = [
    "forwarded",
    "x-forwarded-",
    "x-real-ip",
    "x-client-ip",
    "true-client-ip",
    "cf-connecting-ip",
    "x-envoy-",
    "x-original-",
];

/// Process names of proxies that need not add a header. The kernel keeps 15 bytes of a name.
const PROGRAMS: [&str; 11] = [
    "angie",
    "envoy",
    "haproxy",
    "hitch",
    "nginx",
    "openresty",
    "rinetd",
    "socat",
    "stunnel",
    "stunnel4",
    "systemd-socket-",
];

/// Number of times that a socket is looked for. The kernel can skip an entry of its table while
/// other sockets open and close.
const LOOKUPS_MAX: usize = 3;

/// The two ends of a connection. The listener adds it to each call.
#[derive(Clone, Debug)]
pub(super) struct Peer {
    from: SocketAddr,
    to: SocketAddr,
    is_proxy: Arc<OnceCell<bool>>,
}

impl Peer {
    pub(super) fn new(from: SocketAddr, to: SocketAddr) -> Self {
        Self { from: canonical(from), to: canonical(to), is_proxy: Arc::default() }
    }

    /// Whether a known proxy on this machine has opened the connection. The first call for a
    /// connection reads the list of processes.
    pub(super) async fn is_proxy(&self) -> bool {
        let (from, to) = (self.from, self.to);
        let look = || async move {
            spawn_blocking(move || proxies().have_opened(from, to)).await.unwrap_or(true)
        };
        *self.is_proxy.get_or_init(look).await
    }
}

fn canonical(addr: SocketAddr) -> SocketAddr {
    SocketAddr::new(addr.ip().to_canonical(), addr.port())
}

/// Whether a request shows that a proxy has forwarded it.
pub(super) fn is_forwarded(parts: &Parts) -> bool {
    let mut names = parts.headers.keys().map(header::HeaderName::as_str);
    let host = parts.headers.get(header::HOST).zip(parts.extensions.get::<Peer>());
    // Before 1.29.7, nginx uses HTTP/1.0 by default. Clients have long ceased to.
    parts.version < Version::HTTP_11
        || names.any(|name| name == "via" || HEADERS.iter().any(|it| name.starts_with(it)))
        || host.is_some_and(|(host, peer)| !is_own_host(host.as_bytes(), peer.to.port()))
}

/// Whether the header `Host` names the `port` of this server, or the local end of a tunnel such as
/// `ssh -L`.
fn is_own_host(host: &[u8], port: u16) -> bool {
    let Ok(host) = Authority::try_from(host) else { return false };
    let name = host.host().trim_matches(['[', ']']);
    let is_loopback = name.eq_ignore_ascii_case("localhost")
        || name.parse::<IpAddr>().is_ok_and(|ip| ip.is_loopback());
    host.port_u16().map_or([80, 443].contains(&port), |named| named == port || is_loopback)
}

/// The proxies that run on this machine.
#[derive(Debug, Default)]
struct Proxies {
    /// Inodes of their sockets.
    sockets: BTreeSet<u64>,
    /// Accounts of those whose sockets this server may not list.
    accounts: BTreeSet<u32>,
}

fn proxies() -> Proxies {
    let mut all = Proxies::default();
    let entries = fs::read_dir("/proc").into_iter().flatten().flatten();
    for pid in entries.filter_map(|entry| entry.file_name().to_str()?.parse::<i32>().ok()) {
        let name = fs::read_to_string(format!("/proc/{pid}/comm")).unwrap_or_default();
        if PROGRAMS.contains(&name.trim_end())
            && let Ok(process) = Process::new(pid)
        {
            all.add(&process);
        }
    }
    all
}

impl Proxies {
    fn add(&mut self, process: &Process) {
        // Root in a container can list the files of other accounts, but not read their targets.
        let files: Vec<_> = process.fd().into_iter().flatten().flatten().collect();
        for file in &files {
            if let FDTarget::Socket(inode) = file.target {
                self.sockets.insert(inode);
            }
        }
        // Root also runs curl, and the master process of nginx, which forwards nothing.
        if files.is_empty()
            && let Ok(status) = process.status()
            && status.fuid != 0
        {
            self.accounts.insert(status.fuid);
        }
    }

    fn have_opened(&self, from: SocketAddr, to: SocketAddr) -> bool {
        if self.sockets.is_empty() && self.accounts.is_empty() {
            return false;
        }
        // A socket that was closed has no owner any more. A local caller waits for its answer.
        let socket = (0..LOOKUPS_MAX).find_map(|_| open_socket(from, to));
        socket.is_none_or(|(inode, account)| {
            self.sockets.contains(&inode) || self.accounts.contains(&account)
        })
    }
}

/// Returns the inode and the account of a socket on this machine that a process has open.
fn open_socket(from: SocketAddr, to: SocketAddr) -> Option<(u64, u32)> {
    let own = Process::myself().ok()?;
    let tables = [Process::tcp, Process::tcp6].into_iter();
    let mut sockets = tables.filter_map(|table| table(&own).ok()).flatten();
    let socket = sockets.find(|it| {
        it.inode != 0 && (canonical(it.local_address), canonical(it.remote_address)) == (from, to)
    })?;
    Some((socket.inode, socket.uid))
}

#[cfg(test)]
mod tests {
    use std::net::{TcpListener, TcpStream};

    use axum::http::Request;

    use super::*;

    #[test]
    fn request_of_a_proxy_shows_by_its_version_headers_or_host() {
        let check = |version, name: &str, value: &str| {
            let addr = "127.0.0.1:8080".parse().unwrap();
            let call = Request::get("/").version(version).extension(Peer::new(addr, addr));
            is_forwarded(&call.header(name, value).body(()).unwrap().into_parts().0)
        };
        for host in ["127.0.0.1:8080", "s1.example:8080", "localhost:9000", "[::1]:9000"] {
            assert!(!check(Version::HTTP_11, "host", host), "{host}");
            assert!(check(Version::HTTP_10, "host", host), "{host}");
        }
        for host in ["cron.example", "cron.example:8443", "localhost", "127.0.0.1", "a b"] {
            assert!(check(Version::HTTP_11, "host", host), "{host}");
        }
        for name in ["via", "forwarded", "x-forwarded-proto", "x-real-ip", "cf-connecting-ip"] {
            assert!(check(Version::HTTP_2, name, "a"), "{name}");
        }
        assert!(is_own_host(b"localhost", 80));
    }

    #[test]
    fn connection_belongs_to_a_proxy_by_its_process_or_its_account() {
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let to = listener.local_addr().unwrap();
        let stream = TcpStream::connect(to).unwrap();
        let from = stream.local_addr().unwrap();
        let (_, account) = open_socket(from, to).unwrap();
        let under = |account| Proxies { accounts: [account].into(), ..Proxies::default() };
        let mut own = Proxies::default();
        assert!(!own.have_opened(from, to));
        own.add(&Process::myself().unwrap());
        assert!(own.have_opened(from, to) && own.accounts.is_empty());
        assert!(under(account).have_opened(from, to));
        assert!(!under(account + 1).have_opened(from, to));
    }

    #[test]
    fn connection_without_an_owner_is_not_local_while_a_proxy_runs() {
        let addr = "127.0.0.1:0".parse().unwrap();
        assert!(Proxies { sockets: [1].into(), ..Proxies::default() }.have_opened(addr, addr));
    }
}
