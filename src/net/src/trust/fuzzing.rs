//! Input from unauthenticated nodes, for the fuzz target `stranger`.

use std::sync::LazyLock;

use cronclave_core::codec;

use super::authority::Authority;
use super::join::{Ask, JoinToken, give};

/// The CA of a cluster whose key the fuzzer does not know.
static AUTHORITY: LazyLock<Authority> =
    LazyLock::new(|| Authority::of_key(b"a key that is not in any corpus").expect("a key is fine"));

/// Uses `data` as a request for a certificate, as a join token, and as gossip. All of them have to
/// be rejected or harmless.
pub fn fuzz_stranger(data: &[u8]) {
    if let Ok(ask) = codec::decode::<Ask>("ask", data) {
        assert!(give(&AUTHORITY, None, &|_, _| Ok(()), ask).is_err(), "a stranger was let in");
    }
    if let Ok(token) = String::from_utf8_lossy(data).parse::<JoinToken>() {
        assert_eq!(token.to_string().parse::<JoinToken>(), Ok(token), "a token changes");
    }
    assert_eq!(AUTHORITY.seal().open(data), None, "a datagram was taken for one of ours");
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use proptest::prelude::*;

    use super::*;
    use crate::trust::{Role, ServerAddrs};

    proptest! {
        #![proptest_config(ProptestConfig::with_cases(64))]

        #[test]
        fn nobody_gets_in_with_the_token_of_another_cluster_or_a_changed_one(
            at in 0..200_usize, bit in 0..8_u8, name in "[a-z]{0,4}",
        ) {
            let other = Authority::of_key(b"another").unwrap();
            let addrs = ServerAddrs { peers: "a:1".to_owned(), gossip: "a:2".to_owned() };
            let token = JoinToken::issue(&other, addrs, Role::Server, Duration::from_secs(60));
            let mut bytes = codec::encode(&Ask::of(&token, &name)).to_vec();
            fuzz_stranger(&bytes);
            fuzz_stranger(token.to_string().as_bytes());
            let at = at % bytes.len();
            bytes[at] ^= 1 << bit;
            fuzz_stranger(&bytes);
            fuzz_stranger(&bytes[..at]);
        }
    }
}
