//! Tests of what simulations do not reach: limits, tokens for servers, and changes of `encrypt`.

use std::time::Duration;

use super::Security;
use crate::id::NodeName;
use crate::model::access::AccessChange;
use crate::state::command_result::Reject;
use crate::state::key_ring::{KEYS_MAX, KeyId, KeySet, KeyStep};
use crate::state::trust::{
    Enrolment, JOIN_TOKENS_MAX, Proof, TokenId, TokenTerms, TrustChange, TrustRefusal,
};
use crate::time::Wall;

const NOW: Wall = Wall::from_secs(1_000);

fn hash(number: usize) -> [u8; 32] {
    std::array::from_fn(|at| (number as u64).to_be_bytes()[at % 8])
}

fn node() -> NodeName {
    NodeName::new("a").unwrap()
}

fn join(token: usize, signed: Option<TokenTerms>) -> TrustChange {
    let (proof, lifetime) = (Proof::Token { hash: hash(token), signed }, Duration::from_secs(60));
    TrustChange::Enrol(Enrolment {
        node: node(),
        public_key: [1; 32],
        proof,
        signer: KeyId(1),
        lifetime,
    })
}

fn signed(created: Option<Wall>) -> TokenTerms {
    TokenTerms { created, signer: Some(KeyId(1)), ..TokenTerms::default() }
}

fn rotate(it: &mut Security, old: u64, new: u64) -> Result<(), Reject> {
    let (old, new, (forward, backward)) = (KeyId(old), KeyId(new), Default::default());
    let steps =
        [KeyStep::Add { old, new, forward, backward }, KeyStep::Use(new), KeyStep::Retire(old)];
    steps.into_iter().try_for_each(|step| it.change_trust(&TrustChange::Key(step), NOW))
}

#[test]
fn ended_tokens_make_room_but_a_revoked_signature_stays_revoked() {
    let mut it = Security::default();
    let mut change = |change| it.change_trust(&change, NOW);
    let create = |number| TrustChange::CreateToken(hash(number), TokenTerms::default());
    let revoke =
        |number| TrustChange::RevokeToken { id: TokenId::of(&hash(number)), is_forced: true };
    change(revoke(0)).unwrap();
    (1..JOIN_TOKENS_MAX).for_each(|number| change(create(number)).unwrap());
    assert_eq!(change(create(JOIN_TOKENS_MAX)), Err(TrustRefusal::TooManyTokens.into()));
    change(revoke(1)).and_then(|()| change(create(JOIN_TOKENS_MAX))).unwrap();
    assert_eq!(change(join(0, Some(signed(None)))), Err(TrustRefusal::TokenRevoked.into()));
    assert_eq!(change(join(1, None)), Err(TrustRefusal::UnknownToken.into()));
}

#[test]
fn agent_from_an_older_version_needs_a_token_from_after_its_expulsion() {
    let (mut it, later) = (Security::default(), NOW + Duration::from_millis(1));
    it.change_trust(&TrustChange::Expel(node(), NOW), NOW).unwrap();
    for (created, is_admitted) in [(None, false), (Some(NOW), false), (Some(later), true)] {
        assert_eq!(it.change_trust(&join(0, Some(signed(created))), NOW).is_ok(), is_admitted);
        assert_eq!(it.registry.is_expelled(&it.access, &node()), !is_admitted);
    }
}

#[test]
fn rotation_ends_the_tokens_for_servers_only() {
    for is_for_servers in [false, true] {
        let (mut it, terms) =
            (Security::default(), TokenTerms { is_for_servers, ..TokenTerms::default() });
        it.change_trust(&TrustChange::CreateToken(hash(0), terms), NOW).unwrap();
        rotate(&mut it, 1, 2).unwrap();
        assert_eq!(it.change_trust(&join(0, None), NOW).is_err(), is_for_servers);
    }
}

#[test]
fn ring_is_bounded_and_goes_on_after_a_change_of_encrypt() {
    let mut it = Security::default();
    (0..50).for_each(|key| rotate(&mut it, key, key + 1).unwrap());
    assert_eq!(it.registry.ring().keys().len(), KEYS_MAX);
    assert_eq!(rotate(&mut it, 50, 49), Err(TrustRefusal::OutOfStep.into()));
    assert_eq!(it.registry.ring().keys_for(KeySet { in_use: KeyId(70), also: None }), None);
    rotate(&mut it, 70, 71).unwrap();
    assert!(it.registry.ring().is_retired(KeyId(50)));
}

#[test]
fn expelled_agent_that_is_faster_than_the_restore_stays_expelled() {
    let (mut it, signer, lifetime) = (Security::default(), KeyId(1), Duration::from_secs(60));
    let (public_key, issued) = ([1; 32], Some(NOW - lifetime / 2));
    let proof = Proof::Certificate {
        public_key,
        signer: Some(signer),
        issued,
        team: None,
        is_member: false,
    };
    let renewal = Enrolment { node: node(), public_key, proof, signer, lifetime };
    it.change_trust(&TrustChange::Enrol(renewal), NOW).unwrap();
    it.change_access(&AccessChange::Expel { node: node(), at: NOW - lifetime / 4 }).unwrap();
    assert!(it.registry.is_expelled(&it.access, &node()));
}
