//! The exchange with a node that joins, for the fuzz target `join`.

use std::net::SocketAddr;
use std::sync::LazyLock;
use std::time::Duration;

use cronclave_core::id::NodeName;
use futures_util::FutureExt;
use rcgen::{KeyPair, PKCS_ED25519, PublicKeyData};
use tokio::runtime::{Builder, Runtime};

use super::Applicant;
use crate::trust::Trust;
use crate::trust::authority::{Authority, Role};
use crate::trust::join_messages::{Ask, JoinGrant, hear, say};
use crate::trust::join_token::{JoinToken, ServerAddrs};
use crate::trust::key_files::HeldKeys;
use crate::trust::node_keys::NodeKeys;

/// A server whose key the fuzzer does not know.
pub(in crate::trust) static SERVER: LazyLock<Trust> = LazyLock::new(|| {
    let key = Authority::of_key(b"a key that is not in any corpus").expect("a key is fine");
    let name = NodeName::new("n1").expect("n1 is a valid name");
    let keys = NodeKeys::of_holder(HeldKeys::only(key), &[], (&name, Role::Server));
    let trust = Trust::default();
    trust.set_keys(keys.expect("it can issue its certificate"));
    trust
});

static KEY: LazyLock<KeyPair> =
    LazyLock::new(|| KeyPair::generate_for(&PKCS_ED25519).expect("a key can be created"));

static RUNTIME: LazyLock<Runtime> =
    LazyLock::new(|| Builder::new_current_thread().enable_time().build().expect("it needs no I/O"));

/// Sends a request to a server, in memory. The first byte chooses the token and the certificate of
/// the node, and each further pair of bytes changes one byte of the request. The node must never
/// get more than these allow, and has to get that much if the request is unchanged.
pub fn fuzz_join(bytes: &[u8]) {
    let Some((choice, changes)) = bytes.split_first() else { return };
    let [has_token, is_server, is_expired, has_certificate] =
        [1, 2, 4, 8].map(|bit| choice & bit != 0);
    let role = if is_server { Role::Server } else { Role::Agent };
    let authority = SERVER.authority().expect("it is a server");
    let addrs = ServerAddrs { peers: String::new(), gossip: String::new() };
    let token = JoinToken::issue(
        &authority,
        addrs,
        role,
        Duration::from_secs(if is_expired { 0 } else { 3_600 }),
    );
    let name = NodeName::new("n2").expect("n2 is a valid name");
    let ask = Ask::new(has_token.then_some(&token), "n2", KEY.subject_public_key_info());
    let mut request = Vec::new();
    assert_eq!(say(&mut request, &ask).now_or_never(), Some(Ok(())));
    for [at, bits] in changes.as_chunks::<2>().0 {
        let at = usize::from(*at) % request.len();
        request[at] ^= bits;
    }

    let shown = has_certificate
        .then(|| authority.issue(&*KEY, &name, role, None, None).expect("it can sign"));
    let mut answer = Vec::new();
    let stream = tokio::io::join(&request[..], &mut answer);
    let served =
        RUNTIME.block_on(SERVER.enrol(Applicant { stream, shown }, SocketAddr::from(([0; 4], 0))));
    let read = |mut bytes: &[u8]| RUNTIME.block_on(hear::<Result<JoinGrant, String>>(&mut bytes));
    let given = served.and_then(|()| read(&answer).expect("the node can read the answer"));
    let (is_invited, may_renew) = (has_token && !is_expired, has_certificate && !is_server);
    match given {
        Ok(given) => {
            assert!(is_invited || may_renew, "a node without a valid token was admitted");
            assert_eq!(given.secret.is_some(), is_invited && is_server, "the cluster's secret");
        }
        Err(reason) => {
            let is_valid = changes.len() < 2 && (is_invited || (may_renew && !has_token));
            assert!(!is_valid, "a valid request was rejected: {reason}");
        }
    }
    // No answer of a server may make the node panic either.
    drop(read(changes));
}
