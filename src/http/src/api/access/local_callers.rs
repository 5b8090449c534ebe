//! Distinguishes callers on this machine from proxies that call for others: [`is_forwarded`],
//! [`Peer`].
//!
//! Most proxies show in the request. Some leave no trace there: nginx 1.29.7 and later with its
//! defaults, and all that pass on TCP. They are recognized by the process that has opened the
//! connection.

use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::net::{IpAddr, SocketAddr};
use std::sync::Arc;
use std::time::Instant;

use axum::http::request::Parts;
use axum::http::uri::Authority;
use axum::http::{Version, header};
use procfs::process::{FDTarget, Process};
use tokio::sync::{Mutex, OnceCell};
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

/// The latest scan. One runs at a time, and serves all connections that were accepted before it.
static LATEST: Mutex<Option<Scan>> = Mutex::const_new(None);

/// The two ends of a connection. The listener adds it to each call.
#[derive(Clone, Debug)]
pub(crate) struct Peer {
    from: SocketAddr,
    to: SocketAddr,
    accepted: Instant,
    is_proxy: Arc<OnceCell<bool>>,
}

impl Peer {
    pub(crate) fn new(from: SocketAddr, to: SocketAddr) -> Self {
        let (from, to) = (canonical(from), canonical(to));
        Self { from, to, accepted: Instant::now(), is_proxy: Arc::default() }
    }

    /// Whether a known proxy on this machine has opened the connection.
    pub(crate) async fn is_proxy(&self) -> bool {
        // A socket that was closed has no owner any more. A local caller waits for its answer.
        *self.is_proxy.get_or_init(|| async { self.look_up().await.unwrap_or(true) }).await
    }

    async fn look_up(&self) -> Option<bool> {
        let (mut after, port) = (self.accepted, self.to.port());
        for _ in 0..LOOKUPS_MAX {
            let mut latest = LATEST.lock().await;
            if !latest.as_ref().is_some_and(|scan| scan.began > after && scan.port == port) {
                let scan = spawn_blocking(move || {
                    *latest = Some(Scan::new(Instant::now(), proxies(), port));
                    latest
                });
                latest = scan.await.ok()?;
            }
            let scan = latest.as_ref()?;
            match scan.is_of_proxy(self.from, self.to) {
                None => after = scan.began,
                known => return known,
            }
        }
        None
    }
}

fn canonical(addr: SocketAddr) -> SocketAddr {
    SocketAddr::new(addr.ip().to_canonical(), addr.port())
}

/// Whether a request shows that a proxy has forwarded it.
pub(crate) fn is_forwarded(parts: &Parts) -> bool {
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
}

/// The connections from this machine to one port, at one time.
#[derive(Debug)]
struct Scan {
    began: Instant,
    port: u16,
    /// Whether a proxy has opened each one, by its two ends; `None` if no proxy runs.
    connections: Option<BTreeMap<(SocketAddr, SocketAddr), bool>>,
}

impl Scan {
    fn new(began: Instant, Proxies { sockets, accounts }: Proxies, port: u16) -> Self {
        let read = || {
            let tables = [Process::tcp, Process::tcp6].into_iter();
            let all = tables.filter_map(|table| table(&Process::myself().ok()?).ok()).flatten();
            let open = all.filter(|it| it.inode != 0 && it.remote_address.port() == port);
            let judged = open.map(|it| {
                let ends = (canonical(it.local_address), canonical(it.remote_address));
                (ends, sockets.contains(&it.inode) || accounts.contains(&it.uid))
            });
            judged.collect()
        };
        Self { began, port, connections: (!sockets.is_empty() || !accounts.is_empty()).then(read) }
    }

    /// Returns whether a proxy has opened a connection; `None` if its owner is unknown.
    fn is_of_proxy(&self, from: SocketAddr, to: SocketAddr) -> Option<bool> {
        self.connections.as_ref().map_or(Some(false), |all| all.get(&(from, to)).copied())
    }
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
        let account = Process::myself().unwrap().status().unwrap().fuid;
        let judge = |proxies| Scan::new(Instant::now(), proxies, to.port()).is_of_proxy(from, to);
        let under = |account| Proxies { accounts: [account].into(), ..Proxies::default() };
        let own = || {
            let mut own = Proxies::default();
            own.add(&Process::myself().unwrap());
            assert!(own.accounts.is_empty());
            own
        };
        let found = |proxies: &dyn Fn() -> Proxies| (0..LOOKUPS_MAX).find_map(|_| judge(proxies()));
        assert_eq!([found(&Proxies::default), found(&|| under(account + 1))], [Some(false); 2]);
        assert_eq!([found(&own), found(&|| under(account))], [Some(true); 2]);
    }

    #[test]
    fn connection_without_an_owner_is_not_local_while_a_proxy_runs() {
        let addr = "127.0.0.1:0".parse().unwrap();
        let proxies = Proxies { sockets: [1].into(), ..Proxies::default() };
        assert_eq!(Scan::new(Instant::now(), proxies, 0).is_of_proxy(addr, addr), None);
    }
}
