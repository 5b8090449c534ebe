//! Input from unauthenticated nodes, for the fuzz target `stranger`.

use cronclave_core::codec;
use futures_util::FutureExt;

use super::issuer::fuzzing::SERVER;
use super::join_messages::Ask;
use super::join_token::JoinToken;

/// Uses `data` as a request for a certificate, as a join token, and as gossip. All of them have to
/// be rejected or harmless.
pub fn fuzz_stranger(data: &[u8]) {
    if let Ok(ask) = codec::decode::<Ask>("ask", data) {
        let answer = SERVER.answer(&ask, None, ([0; 4], 0).into()).now_or_never();
        assert!(matches!(answer, Some(Err(_))), "a stranger was let in");
    }
    if let Ok(token) = String::from_utf8_lossy(data).parse::<JoinToken>() {
        assert_eq!(token.to_string().parse::<JoinToken>(), Ok(token), "a token changes");
    }
    assert_eq!(
        SERVER.open_seal(data.to_vec().into()),
        None,
        "a datagram was taken for one of ours"
    );
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use proptest::prelude::*;
    use rcgen::PublicKeyData;

    use super::*;
    use crate::trust::{Authority, Role, ServerAddrs};

    proptest! {
        #![proptest_config(ProptestConfig::with_cases(64))]

        #[test]
        fn nobody_gets_in_with_the_token_of_another_cluster_or_a_changed_one(
            at in 0..200_usize, bit in 0..8_u8, name in "[a-z]{0,4}",
        ) {
            let other = Authority::of_key(b"another").unwrap();
            let addrs = ServerAddrs { peers: "a:1".to_owned(), gossip: "a:2".to_owned() };
            let token = JoinToken::issue(&other, addrs, Role::Server, Duration::from_secs(60));
            let key = rcgen::KeyPair::generate().unwrap().subject_public_key_info();
            let mut bytes = codec::encode(&Ask::new(Some(&token), &name, key)).to_vec();
            fuzz_stranger(&bytes);
            fuzz_stranger(token.to_string().as_bytes());
            let at = at % bytes.len();
            bytes[at] ^= 1 << bit;
            fuzz_stranger(&bytes);
            fuzz_stranger(&bytes[..at]);
        }
    }
}
