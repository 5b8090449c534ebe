//! Tests of what a server refuses in a tunnel.

use std::collections::BTreeMap;

use cronclave_core::consensus::Peer;
use cronclave_core::id::{NodeId, NodeName};
use cronclave_core::jobs::access::Access;
use cronclave_core::time::Wall;
use tokio::net::TcpListener;
use tokio::task::JoinHandle;

use super::*;
use crate::peers::{NetEvent, NetLimits};
use crate::trust::{Authority, JoinToken, Role, ServerAddrs, Stance, Trust, TrustConfig};

const KEY: [u8; 16] = [7; 16];

async fn trust(config: TrustConfig, name: &str, role: Role) -> Trust {
    let (dir, name) = (tempfile::tempdir().unwrap(), NodeName::new(name).unwrap());
    Trust::open(&config, dir.path(), (&name, role)).await.unwrap()
}

fn keyed(stance: Stance) -> TrustConfig {
    TrustConfig { key: Some(KEY.into()), stance, ..TrustConfig::default() }
}

/// A server, and the peer port of a second one.
struct Bench {
    entry: Entry,
    other: TcpListener,
    _events: mpsc::Receiver<NetEvent>,
}

impl Bench {
    async fn new(config: TrustConfig) -> Self {
        let trust = trust(config, "s0", Role::Server).await;
        let other = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let peer = Peer { name: "s1".into(), addr: other.local_addr().unwrap().to_string() };
        trust.learn_cluster(None, &Arc::new(BTreeMap::from([(NodeId(1), peer)])));
        let (sender, _events) = mpsc::channel(16);
        let limits = NetLimits { silence_max: Duration::from_secs(60), ..NetLimits::default() };
        let entry = Entry::new(Shared::new(sender, limits, Arc::new(trust), None).0);
        Self { entry, other, _events }
    }

    async fn tunnel(&self) -> (Tunnel, JoinHandle<()>) {
        let ((near, far), entry) = (tokio::io::duplex(1 << 16), self.entry.clone());
        let remote = self.other.local_addr().unwrap();
        let served = tokio::spawn(async move { entry.serve(Box::new(far), remote).await });
        (Tunnel::of_agent(Box::new(near)).await, served)
    }

    fn other_addr(&self) -> String {
        self.other.local_addr().unwrap().to_string()
    }
}

async fn prove(tunnel: &Tunnel, agent: &Trust) -> Greeted {
    let (wire, identity) = agent.dial_tunneled(tunnel.open().await.unwrap()).await.unwrap();
    greet(wire, identity).await.unwrap()
}

/// Asks for a relay. Returns the stream, and the answer if there is one.
async fn ask(tunnel: &Tunnel, address: &str) -> (Channel, Option<String>) {
    let mut stream = tunnel.open().await.unwrap();
    write_text(&mut stream, address).await.unwrap();
    let answer = read_text(&mut stream).await.ok();
    (stream, answer)
}

#[tokio::test]
async fn server_that_accepts_plain_peers_accepts_no_tunnels() {
    assert!(Bench::new(TrustConfig::default()).await.entry.check().is_err());
    for stance in [Stance::Accept, Stance::Send, Stance::Require] {
        let checked = Bench::new(keyed(stance)).await.entry.check();
        assert_eq!(checked.is_ok(), stance == Stance::Require);
    }
}

#[tokio::test]
async fn only_tls_to_a_server_is_relayed() {
    let bench = Bench::new(keyed(Stance::Require)).await;
    let (tunnel, _) = bench.tunnel().await;
    let _session = prove(&tunnel, &trust(keyed(Stance::Require), "a", Role::Agent).await).await;
    let stranger = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let (_, answer) = ask(&tunnel, &stranger.local_addr().unwrap().to_string()).await;
    assert_eq!(answer.unwrap(), "no server of the cluster has this address");
    for (sent, arrives) in [(b"\x16ab", &b"\x16ab"[..]), (b"GET", b"")] {
        let (mut stream, answer) = ask(&tunnel, &bench.other_addr()).await;
        assert_eq!(answer.unwrap(), "");
        stream.write_all(sent).await.unwrap();
        stream.shutdown().await.unwrap();
        let mut got = Vec::new();
        bench.other.accept().await.unwrap().0.read_to_end(&mut got).await.unwrap();
        assert_eq!(got, arrives);
    }
}

#[tokio::test(start_paused = true)]
async fn tunnel_without_a_proof_relays_nothing_and_ends() {
    let bench = Bench::new(keyed(Stance::Require)).await;
    let (tunnel, served) = bench.tunnel().await;
    let mut first = tunnel.open().await.unwrap();
    first.write_u8(HANDSHAKE).await.unwrap();
    assert_eq!(ask(&tunnel, "any:1").await.1, None);
    served.await.unwrap();
}

#[tokio::test(start_paused = true)]
async fn oldest_tunnel_without_a_proof_makes_room() {
    let bench = Bench::new(keyed(Stance::Require)).await;
    let mut all = Vec::new();
    for _ in 0..=UNPROVEN_MAX {
        all.push(bench.tunnel().await);
        tokio::time::sleep(Duration::from_millis(1)).await;
    }
    let ended: Vec<_> = (0..all.len()).filter(|at| all[*at].1.is_finished()).collect();
    assert_eq!(ended, [0]);
}

#[tokio::test]
async fn expelled_agent_gets_no_relay() {
    let bench = Bench::new(keyed(Stance::Require)).await;
    let door = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let addrs = ServerAddrs { peers: door.local_addr().unwrap().to_string(), gossip: "".into() };
    let (authority, valid) = (Authority::of_key(&KEY).unwrap(), Duration::from_secs(600));
    let join_token = Some(JoinToken::issue(&authority, addrs, Role::Agent, valid));
    let server = &bench.entry.shared.trust;
    let admits = async {
        let (stream, remote) = door.accept().await.unwrap();
        let Ok(Caller::Applicant(it)) = server.accept(stream).await else { return false };
        server.enrol(it, remote).await.is_ok()
    };
    let joins = trust(TrustConfig { join_token, ..TrustConfig::default() }, "a", Role::Agent);
    let (agent, _) = tokio::join!(joins, admits);
    let mut access = Access::default();
    access.expelled.insert(NodeName::new("a").unwrap(), Wall::from_secs(1 << 34));
    server.learn(&Arc::new(access));
    let (tunnel, _) = bench.tunnel().await;
    let _session = prove(&tunnel, &agent).await;
    tokio::time::pause();
    assert_eq!(ask(&tunnel, "any:1").await.1, None);
}
