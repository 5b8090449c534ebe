//! Tests of nodes that prove their identity to each other, over real sockets.

use std::collections::BTreeMap;
use std::fs;
use std::time::Duration;

use bytes::Bytes;
use tempfile::TempDir;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{TcpListener, TcpStream};

use super::*;

fn name(text: &str) -> NodeName {
    NodeName::new(text).unwrap()
}

fn by_key(key: &[u8], stance: Stance) -> TrustConfig {
    TrustConfig { key: Some(key.to_vec()), stance, ..TrustConfig::default() }
}

async fn open(config: &TrustConfig, dir: &TempDir, node: &str, role: Role) -> Trust {
    Trust::open(config, dir.path(), (&name(node), role)).await.unwrap()
}

async fn keyed(key: &[u8], stance: Stance, node: &str, role: Role) -> Trust {
    open(&by_key(key, stance), &tempfile::tempdir().unwrap(), node, role).await
}

/// The identity that a side has accepted, or why it has rejected the other one.
type Met = Result<Option<Identity>, String>;

/// Connects `caller` to `server`. Both sides send a byte.
async fn meet(caller: &Trust, server: &Trust) -> (Met, Met) {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let addr = listener.local_addr().unwrap();
    let dials = async {
        let (mut wire, identity) = caller.dial(TcpStream::connect(addr).await.unwrap()).await?;
        let word = async {
            wire.write_all(b"C").await?;
            wire.flush().await?;
            wire.read_u8().await
        };
        word.await.map_err(|error| error.to_string())?;
        Ok(identity)
    };
    let accepts = async {
        let (stream, _) = listener.accept().await.unwrap();
        let Caller::Peer(mut wire, identity) = server.accept(stream).await? else { panic!() };
        let word = async {
            let word = wire.read_u8().await?;
            wire.write_all(&[word]).await?;
            wire.flush().await
        };
        word.await.map_err(|error| error.to_string())?;
        Ok(identity)
    };
    tokio::join!(dials, accepts)
}

fn is(node: &str, is_server: bool) -> Identity {
    Identity { name: name(node), is_server, issued: None, team: None }
}

/// Returns both results without the time when the certificates were issued.
fn at_any_time((dialled, accepted): (Met, Met)) -> (Met, Met) {
    let same = |met: Met| met.map(|it| it.map(|it| Identity { issued: None, ..it }));
    (same(dialled), same(accepted))
}

#[tokio::test]
async fn nodes_with_one_key_know_each_other_by_name_and_role() {
    let alpha = keyed(b"one key of all!!", Stance::Require, "alpha", Role::Server).await;
    let worker = keyed(b"one key of all!!", Stance::Require, "worker", Role::Agent).await;
    assert_eq!(
        meet(&worker, &alpha).await,
        (Ok(Some(is("alpha", true))), Ok(Some(is("worker", false))))
    );
    let sealed = alpha.seal(Bytes::from_static(b"news"));
    assert_eq!(worker.open_seal(sealed).as_deref(), Some(&b"news"[..]));
}

#[tokio::test]
async fn whoever_has_another_key_or_none_is_not_heard() {
    let alpha = keyed(b"one key of all!!", Stance::Require, "alpha", Role::Server).await;
    let other = keyed(b"quite another one", Stance::Require, "alpha", Role::Server).await;
    let plain = Trust::default();
    for stranger in [&other, &plain] {
        let (_, heard) = meet(stranger, &alpha).await;
        assert!(heard.is_err(), "{heard:?}");
        assert_eq!(alpha.open_seal(stranger.seal(Bytes::from_static(b"lies"))), None);
    }
    let (_, heard) = meet(&plain, &alpha).await;
    assert!(heard.unwrap_err().contains("does not use TLS"));
}

#[tokio::test]
async fn a_cluster_changes_over_with_two_stances_side_by_side() {
    let key = b"one key of all!!";
    let at = async |stance| match stance {
        None => Trust::default(),
        Some(stance) => keyed(key, stance, "a", Role::Server).await,
    };
    let steps = [None, Some(Stance::Accept), Some(Stance::Send), Some(Stance::Require)];
    for pair in steps.windows(2) {
        let (old, new) = (at(pair[0]).await, at(pair[1]).await);
        for (caller, server) in [(&old, &new), (&new, &old)] {
            let (dialled, accepted) = meet(caller, server).await;
            assert!(dialled.is_ok() && accepted.is_ok(), "{pair:?}: {dialled:?} {accepted:?}");
            let word = Bytes::from_static(b"\xc1news");
            assert_eq!(server.open_seal(caller.seal(word.clone())), Some(word), "{pair:?}");
        }
    }
}

/// Starts a server that admits new nodes as `trust` allows. Returns its address.
async fn doorman(trust: Trust) -> String {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let addr = listener.local_addr().unwrap().to_string();
    tokio::spawn(async move {
        while let Ok((stream, remote)) = listener.accept().await {
            if trust.authority().is_err() {
                // An agent that pretends to be a server.
                let config = Arc::clone(&trust.tls().unwrap().server);
                let _ = tokio_rustls::TlsAcceptor::from(config).accept(stream).await;
            } else if let Ok(Caller::Applicant(it)) = trust.accept(stream).await {
                let _ = trust.enrol(it, remote).await;
            }
        }
    });
    addr
}

fn flip_a_bit(data_dir: impl AsRef<Path>, names: &[&str]) {
    for name in names {
        let path = data_dir.as_ref().join(TRUST_DIR).join(name);
        let mut bytes = fs::read(&path).unwrap();
        bytes[30] ^= 0x20;
        fs::write(path, bytes).unwrap();
    }
}

#[tokio::test]
async fn a_token_lets_an_agent_in_as_an_agent_and_a_server_as_one() {
    let first = tempfile::tempdir().unwrap();
    let authority = init(first.path()).unwrap();
    let none = TrustConfig::default();
    let alpha = || open(&none, &first, "alpha", Role::Server);
    let peers = doorman(alpha().await).await;
    let token = |role, secs| {
        let addrs = ServerAddrs { peers: peers.clone(), gossip: "127.0.0.1:1".to_owned() };
        JoinToken::issue(&authority, addrs, role, Duration::from_secs(secs))
    };
    let with = |token: JoinToken| TrustConfig { join_token: Some(token), ..TrustConfig::default() };
    let (worker, beta) = (tempfile::tempdir().unwrap(), tempfile::tempdir().unwrap());
    let text = token(Role::Agent, 60).to_string();
    let agent = open(&with(text.parse().unwrap()), &worker, "worker", Role::Agent).await;
    let server = open(&with(token(Role::Server, 60)), &beta, "beta", Role::Server).await;
    let alpha = alpha().await;
    assert_eq!(
        at_any_time(meet(&agent, &alpha).await),
        (Ok(Some(is("alpha", true))), Ok(Some(is("worker", false))))
    );
    assert_eq!(
        meet(&server, &alpha).await,
        (Ok(Some(is("alpha", true))), Ok(Some(is("beta", true))))
    );
    assert_eq!(
        at_any_time(meet(&agent, &server).await),
        (Ok(Some(is("beta", true))), Ok(Some(is("worker", false))))
    );
    flip_a_bit(&worker, &[KEY_FILE, CERT_FILE, CA_FILE]);
    flip_a_bit(&beta, &[SECRET_FILE]);
    let again = open(&none, &beta, "beta", Role::Server).await;
    assert_eq!(meet(&again, &alpha).await.1, Ok(Some(is("beta", true))), "a bit is corrected");
    let again = open(&none, &worker, "worker", Role::Agent).await;
    assert_eq!(
        at_any_time(meet(&again, &alpha).await).1,
        Ok(Some(is("worker", false))),
        "it needs the token once"
    );
    assert!(!worker.path().join(TRUST_DIR).join(SECRET_FILE).exists());
    let known = meet(&again, &alpha).await.1.unwrap().unwrap();
    assert!(alpha.believes(&known));
    let expelled = BTreeMap::from([(name("worker"), now())]);
    alpha.learn(&Arc::new(Access { expelled: expelled.into(), ..Access::default() }));
    assert!(!alpha.believes(&known), "it gets no new certificate by its old one");

    let refused = async |token: JoinToken, role| {
        let dir = tempfile::tempdir().unwrap();
        let opened = Trust::open(&with(token), dir.path(), (&name("x"), role)).await;
        opened.unwrap_err().to_string()
    };
    assert!(refused(token(Role::Agent, 0), Role::Agent).await.contains("has expired"));
    assert!(refused(token(Role::Agent, 60), Role::Server).await.contains("is for an agent"));
    assert!(refused(token(Role::Server, 60), Role::Agent).await.contains("--server is missing"));
    assert_eq!(joined_at(worker.path(), Role::Agent).as_deref(), Some("127.0.0.1:1"));
    assert_eq!(joined_at(beta.path(), Role::Agent), None, "a server does not become an agent");
    let other = Authority::of_key(b"another").unwrap();
    let addrs = ServerAddrs { peers: peers.clone(), gossip: String::new() };
    let foreign = JoinToken::issue(&other, addrs, Role::Agent, Duration::from_secs(60));
    assert!(refused(foreign, Role::Agent).await.contains("another cluster"));
    // An agent has the certificate of the authority, and can show it as a server does.
    let file = |name: &str| worker.path().join(TRUST_DIR).join(name);
    let chain = [CERT_FILE, CA_FILE].map(|name| fs::read(file(name)).unwrap()).concat();
    fs::write(file(CERT_FILE), chain).unwrap();
    let agent = open(&none, &worker, "worker", Role::Agent).await;
    let addrs = ServerAddrs { peers: doorman(agent).await, gossip: String::new() };
    let misled = JoinToken::issue(&authority, addrs, Role::Server, Duration::from_secs(60));
    let reason = refused(misled, Role::Server).await;
    assert!(reason.contains("an agent has answered"), "it gets no token: {reason}");
    let mut forged = token(Role::Agent, 60).to_string();
    forged.truncate(forged.len() - 4);
    assert!(forged.parse::<JoinToken>().is_err());
}

#[test]
fn a_sealed_datagram_opens_whole_or_not_at_all() {
    let seal = Seal::new(&[7; 32]).unwrap();
    let closed = seal.close(b"news");
    assert_eq!(closed.len(), 4 + SEAL_LEN);
    assert_ne!(closed, seal.close(b"news"), "two are never alike");
    for at in 0..closed.len() {
        let mut bytes = closed.to_vec();
        bytes[at] ^= 1;
        assert_eq!(seal.open(&bytes), None, "{at}");
        assert_eq!(seal.open(&closed[..at]), None, "{at}");
    }
    assert_eq!(seal.open(&closed).as_deref(), Some(&b"news"[..]));
}

#[test]
fn keys_of_dkron_are_taken() {
    assert_eq!(parse_key(&draw_key()).unwrap().len(), 32);
    assert_eq!(parse_key(" AAECAwQFBgcICQoLDA0ODw==\n").unwrap().len(), 16);
    for text in ["", "short", "AAECAwQFBgcICQoLDA0O"] {
        assert!(parse_key(text).is_err(), "{text}");
    }
}

#[tokio::test]
async fn with_names_a_certificate_of_the_operator_is_for_one_node() {
    let dir = tempfile::tempdir().unwrap();
    let authority = Authority::of_key(b"the operator's own").unwrap();
    let write = |file: String, label: &str, der: &[u8]| {
        let path = dir.path().join(file);
        let body = STANDARD.encode(der);
        let text = format!("-----BEGIN {label}-----\n{body}\n-----END {label}-----\n");
        fs::write(&path, text).unwrap();
        path
    };
    let ca = write("ca.pem".to_owned(), "CERTIFICATE", authority.certificate());
    let files = |node: &str, role, names| {
        let (cert, key) = authority.issue_own(&name(node), role).unwrap();
        let cert = write(format!("{node}.pem"), "CERTIFICATE", &cert);
        let key = write(format!("{node}.key"), "PRIVATE KEY", key.secret_der());
        let files = Some(TrustFiles { cert, key, ca: ca.clone(), names });
        TrustConfig { files, ..TrustConfig::default() }
    };
    let alpha = open(&files("alpha", Role::Server, Names::Own), &dir, "alpha", Role::Server).await;
    let worker = files("worker", Role::Agent, Names::Own);
    let met = meet(&open(&worker, &dir, "worker", Role::Agent).await, &alpha).await;
    let known = met.1.clone().unwrap().unwrap();
    assert_eq!(at_any_time(met), (Ok(Some(is("alpha", true))), Ok(Some(is("worker", false)))));
    assert!(alpha.believes(&known));
    let expelled = BTreeMap::from([(name("worker"), now())]);
    alpha.learn(&Arc::new(Access { expelled: expelled.into(), ..Access::default() }));
    assert!(!alpha.believes(&known));
    files("alpha", Role::Agent, Names::Own);
    assert!(alpha.reload().unwrap_err().to_string().contains("is for another node"));
    files("alpha", Role::Server, Names::Own);
    alpha.reload().unwrap();
    for (node, role) in [("other", Role::Agent), ("worker", Role::Server)] {
        let error = Trust::open(&worker, dir.path(), (&name(node), role)).await.unwrap_err();
        assert!(error.to_string().contains("is for the agent worker, but this node is"), "{error}");
    }
    let unnamed = files("worker", Role::Agent, Names::None);
    let met = meet(&alpha, &open(&unnamed, &dir, "other", Role::Server).await).await;
    assert_eq!(met.1, Ok(None), "without the setting names count for nothing");
}

#[tokio::test]
async fn nodes_can_have_self_signed_certificates_that_the_others_list() {
    let dir = tempfile::tempdir().unwrap();
    let path = |node: &str, kind: &str| dir.path().join(format!("{node}.{kind}"));
    let [a, b, c] = ["a", "b", "c"].map(|node| {
        // As from `openssl req -x509`.
        let mut params = rcgen::CertificateParams::default();
        params.is_ca = rcgen::IsCa::Ca(rcgen::BasicConstraints::Unconstrained);
        let key = rcgen::KeyPair::generate().unwrap();
        let cert = params.self_signed(&key).unwrap().pem();
        fs::write(path(node, "key"), key.serialize_pem()).unwrap();
        fs::write(path(node, "pem"), &cert).unwrap();
        cert
    });
    let node = async |node: &str, trusted: &[&str]| {
        let (cert, key, ca) = (path(node, "pem"), path(node, "key"), path(node, "ca"));
        fs::write(&ca, trusted.concat()).unwrap();
        let files = Some(TrustFiles { cert, key, ca, names: Names::None });
        open(&TrustConfig { files, ..TrustConfig::default() }, &dir, node, Role::Server).await
    };
    let (first, second) = (node("a", &[&a, &b]).await, node("b", &[&a, &b]).await);
    assert_eq!(meet(&first, &second).await, (Ok(None), Ok(None)));
    let unlisted = node("c", &[&a, &b, &c]).await;
    assert!(meet(&unlisted, &first).await.1.is_err());
    assert!(meet(&first, &unlisted).await.0.is_err());
}

#[tokio::test]
async fn neighbouring_steps_of_a_key_change_understand_each_other() {
    let dir = tempfile::tempdir().unwrap();
    let stored = init(dir.path()).unwrap().secret();
    let node = async |key: Option<&[u8]>, second: Option<&[u8]>| {
        let config = TrustConfig { key: key.map(<[u8]>::to_vec), ..TrustConfig::default() };
        let second = second.map(|key| SecondKey(key.to_vec()));
        let name = name("a");
        Trust::open_with(&config, second.as_ref(), dir.path(), &name, Role::Server).await.unwrap()
    };
    let (old, new) = (Some(&b"old"[..]), Some(&b"new"[..]));
    for (first, as_second) in [(old, old), (None, Some(&stored[..]))] {
        let steps = [
            node(first, None).await,
            node(first, new).await,
            node(new, as_second).await,
            node(new, None).await,
        ];
        for (from, to) in [(0, 1), (1, 0), (1, 2), (2, 1), (2, 3), (3, 2), (0, 3), (1, 3)] {
            let works = usize::abs_diff(from, to) == 1;
            let (from, to) = (&steps[from], &steps[to]);
            assert_eq!(meet(from, to).await.1.is_ok(), works);
            assert_eq!(to.open_seal(from.seal(Bytes::from_static(b"news"))).is_some(), works);
            let secret = from.vault().unwrap().close("db", "x");
            assert_eq!(to.vault().unwrap().open("db", &secret).is_some(), works);
        }
        assert_eq!(steps.map(|it| it.unfinished_step().is_some()), [false, true, true, false]);
    }
}

#[tokio::test]
async fn both_sides_learn_why_their_keys_do_not_fit() {
    let with = async |key: &[u8], stance| keyed(key, stance, "a", Role::Server).await;
    let strict = async || with(b"one", Stance::Require).await;
    let addr = "127.0.0.1:1".parse().unwrap();
    for (sender, receiver, sender_says, receiver_says) in [
        (Trust::default(), strict().await, "missing here", "sends without encryption"),
        (strict().await, Trust::default(), "missing there", "missing here"),
        (with(b"two", Stance::Send).await, strict().await, "another", "another"),
        (with(b"one", Stance::Accept).await, strict().await, "requires", "encrypt-mode accept"),
    ] {
        let datagram = sender.seal(Bytes::from_static(b"\xc1some long news"));
        assert_eq!(receiver.open_seal(datagram.clone()), None);
        let notice = receiver.explain_drop(addr, &datagram).unwrap();
        assert_eq!(sender.open_seal(Bytes::from_static(notice)), None);
        assert_eq!(sender.explain_drop(addr, notice), None, "a notice gets no answer");
        assert!(sender.mismatch().unwrap().contains(sender_says), "{sender_says}");
        assert!(receiver.mismatch().unwrap().contains(receiver_says), "{receiver_says}");
        receiver.understood(addr);
        assert_eq!(receiver.mismatch(), None);
    }
}

#[tokio::test]
async fn only_the_next_key_gets_the_one_in_use() {
    use cronclave_scheduler::state::key_ring::KeySet;

    let key = |text: &str| Arc::new(Authority::of_key(text.as_bytes()).unwrap());
    for (in_use, also, asking, gets_it) in [
        ("old", Some("new"), "new", true),
        ("old", Some("new"), "retired", false),
        ("old", Some("new"), "foreign", false),
        ("new", Some("old"), "old", false),
        ("new", None, "old", false),
        ("new", None, "new", false),
    ] {
        let server = keyed(b"retired", Stance::Require, "alpha", Role::Server).await;
        let set = KeySet { in_use: key(in_use).id(), also: also.map(|it| key(it).id()) };
        let held = key_files::HeldKeys { set, all: ["new", "old", "retired"].map(key).into() };
        server.set_keys(NodeKeys::of_holder(held, &[], (&name("alpha"), Role::Server)).unwrap());
        // An agent has a certificate from the key, but not the key.
        let (own, expires) = (rcgen::KeyPair::generate().unwrap(), now() + CERTIFICATE_LIFETIME);
        let cert = key(asking).issue(&own, &name("a"), Role::Agent, None, Some(expires)).unwrap();
        let (ask, from) = (join_messages::Ask::for_old_key("a"), "127.0.0.1:1".parse().unwrap());
        for shown in [Some(&cert), None] {
            assert!(server.answer(&ask, shown, from).await.is_err());
        }
        let node = keyed(asking.as_bytes(), Stance::Require, "a", Role::Agent).await;
        let joined = node.join_rotation(vec![doorman(server).await]).await;
        assert_eq!(joined.is_ok(), gets_it, "{asking} at {in_use}, {also:?}: {joined:?}");
        assert_eq!(node.has_only_configured_key(), !gets_it);
    }
}

#[tokio::test]
async fn only_a_replaced_cluster_is_answered_with_the_second_key() {
    use cronclave_core::id::ClusterId;

    let old = keyed(b"old", Stance::Require, "old", Role::Server).await;
    let (dir, second) = (tempfile::tempdir().unwrap(), SecondKey(b"old".to_vec()));
    let (config, own) = (by_key(b"new", Stance::Require), name("new"));
    let new = Trust::open_with(&config, Some(&second), dir.path(), &own, Role::Server).await;
    let (new, mut access) = (new.unwrap(), Access::default());
    access.predecessors.add(ClusterId(7), None);
    new.learn(&Arc::new(access));
    let addr = "127.0.0.1:1".parse().unwrap();
    for (cluster, is_answered) in [(8, false), (7, true), (8, false)] {
        let gossip = Bytes::from(vec![0xc1, cluster, 0, 0, 0, 0, 0, 0, 0]);
        new.note_replaced_node(addr, &old.seal(gossip.clone()), &gossip);
        let answer = new.seal_for_replaced_node(addr, b"news").and_then(|it| old.open_seal(it));
        assert_eq!(answer.is_some(), is_answered);
        assert_eq!(meet(&old, &new).await.0.ok().flatten(), is_answered.then(|| is("new", true)));
    }
}
