//! The operator who hands out join tokens, expels and rotates, and the guests who use the tokens.
//!
//! Guests have no machine. They join under a few names, repeat their requests, renew, and keep
//! trying with all that they have ever had. Only the answers are judged:
//!
//! - A revoked credential admits nobody: a token after its revocation, and after an expulsion the
//!   certificates of that name, with all renewals of them.
//! - A token admits no more nodes than it allows.
//! - A certificate that a thief of a retired key has made admits nobody.

use std::collections::{BTreeMap, BTreeSet};

use cronclave_core::id::NodeName;
use cronclave_core::state::State;
use cronclave_core::state::level::Level;
use cronclave_core::time::Wall;
use cronclave_scheduler::state::key_ring::{KeyId, KeyStep};
use cronclave_scheduler::state::trust::{
    Certificate, Enrolment, Proof, TokenId, TokenTerms, TrustChange,
};

use super::{Applicant, Pending, shown};
use crate::check::coverage::Situation;
use crate::cluster::{Event, Sim};
use crate::plan::{CERTIFICATES, Range};
use crate::random::RandomStream;

/// Pause between two requests in a short plan.
const PAUSE: Range = Range::micros(1_000, 600_000);

/// Machines that start late have the first key, which has to stay in the ring.
const ROTATIONS_MAX: usize = 20;

/// The hash of a token or of a public key.
pub(super) type Secret = [u8; 32];

/// What the operator and the guests remember.
#[derive(Debug, Default)]
pub(super) struct Guests {
    drawn: u64,
    tokens: Vec<(Secret, TokenTerms)>,
    /// The public keys that each token has admitted.
    admitted: BTreeMap<Secret, BTreeSet<Secret>>,
    /// The newest certificate for each public key.
    certificates: BTreeMap<Secret, (NodeName, Certificate)>,
    /// The last request with a token, until it has a decision.
    unanswered: Option<Enrolment>,
    /// The tokens and public keys whose revocation was acknowledged.
    pub(super) revoked: BTreeSet<Secret>,
}

impl Sim {
    /// Sends the next request of the operator or of a guest.
    pub(in crate::cluster) fn on_guests(&mut self) {
        if !self.has_certificates() || self.now >= self.end {
            return;
        }
        let pause = self.keys.draws.span(PAUSE) * self.options.period.max(1);
        self.after(pause, Event::Guests);
        let via = self.keys.draws.index(self.options.servers);
        if let Some(state) = self.newest_state().filter(|it| it.level() >= Level::TRUST)
            && let Some((change, next)) = self.draw_change(via, &state)
        {
            self.ask_about_keys(via, Some(change), next);
        }
    }

    /// A rotation renews all certificates, and so would hide that they expire. So there are two
    /// lifetimes with rotations and two without in turn, and the seed says which come first.
    fn may_rotate(&self, state: &State) -> bool {
        let phase = self.since_begin().as_micros() / (2_000_000 * self.lifetime().as_secs());
        phase % 2 != self.options.seed % 2 && state.registry().ring().keys().len() < ROTATIONS_MAX
    }

    fn draw_change(&mut self, via: usize, state: &State) -> Option<(TrustChange, Option<Pending>)> {
        let (now, lifetime, signer) = (
            self.machines[via].clock.now(self.now).wall,
            self.lifetime(),
            self.keys.of(via).in_use,
        );
        let rotates = self.may_rotate(state);
        let (draws, guests, ring) =
            (&mut self.keys.draws, &mut self.keys.guests, state.registry().ring());
        guests.drawn += 1;
        let fresh: Secret = std::array::from_fn(|at| guests.drawn.to_be_bytes()[at % 8]);
        let node = NodeName::new(format!("guest-{}", draws.index(2))).ok()?;
        let token = guests.tokens.iter().rev().cycle().nth(draws.index(2)).cloned();
        let held = guests.certificates.values().rev().cycle().nth(draws.index(3)).cloned();
        let request =
            |node, public_key, proof| Enrolment { node, public_key, proof, signer, lifetime };
        let (request, is_revoked) = match (draws.index(16), token, held) {
            (0..2, ..) | (_, None, _) => {
                let terms = draw_terms(draws, (now, now + lifetime / 4), signer);
                guests.tokens.push((fresh, terms.clone()));
                let is_stored = terms.signer.is_none();
                return is_stored.then_some((TrustChange::CreateToken(fresh, terms), None));
            }
            (2, Some((hash, _)), _) => {
                let change = TrustChange::RevokeToken {
                    id: TokenId::of(&hash),
                    is_forced: draws.chance(500_000),
                };
                return Some((change, Some(Pending::Revocation(vec![hash]))));
            }
            (3..5, _, Some((node, _))) => {
                let own = guests.certificates.iter().filter(|it| it.1.0 == node).map(|it| *it.0);
                let revocation = Pending::Revocation(own.collect());
                return Some((TrustChange::Expel(node, now), Some(revocation)));
            }
            (5, ..) if rotates => {
                let (new, (forward, backward)) = (KeyId(1 + guests.drawn), Default::default());
                return Some((
                    TrustChange::Key(KeyStep::Add { old: signer, new, forward, backward }),
                    None,
                ));
            }
            (6, ..) => {
                let stolen = ring.keys().iter().rfind(|it| it.retired.is_some())?.id;
                (request(node, fresh, shown(fresh, stolen, Some(now))), true)
            }
            (7..11, _, Some((node, Certificate { public_key, signer, issued, .. }))) => {
                let proof = shown(public_key, signer, Some(issued));
                (request(node, public_key, proof), guests.revoked.contains(&public_key))
            }
            (_, Some((hash, terms)), _) => {
                let proof = Proof::Token { hash, signed: terms.signer.is_some().then_some(terms) };
                let again = guests.unanswered.take().filter(|it| it.proof == proof);
                let request =
                    guests.unanswered.insert(again.unwrap_or(request(node, fresh, proof)));
                (request.clone(), guests.revoked.contains(&hash))
            }
        };
        // Any request can reach the log, if it was allowed when its server looked.
        let change = TrustChange::Enrol(request.clone());
        Some((change, Some(Pending::Application(Applicant::Guest { is_revoked }, request, true))))
    }

    /// A guest gets a certificate, or is refused.
    pub(super) fn on_guest(
        &mut self,
        request: &Enrolment,
        is_revoked: bool,
        given: Option<Certificate>,
    ) {
        let Enrolment { node, public_key, proof, .. } = request;
        self.keys.guests.unanswered.take_if(|it| it.public_key == *public_key);
        if is_revoked {
            self.checkers.note(Situation::RevokedCredentialShown);
            self.promise(given.is_none(), || {
                format!("a revoked credential admits {node}: {proof:?}")
            });
        }
        let (Some(given), guests) = (given, &mut self.keys.guests) else { return };
        self.workload.usage.used.insert(CERTIFICATES);
        let Proof::Token { hash, .. } = proof else {
            return drop(guests.certificates.insert(*public_key, (node.clone(), given)));
        };
        // A repeated request that ends later may be a new admission.
        guests.certificates.entry(*public_key).or_insert((node.clone(), given));
        let admitted = guests.admitted.entry(*hash).or_default();
        admitted.insert(*public_key);
        let max = guests.tokens.iter().rfind(|it| it.0 == *hash).and_then(|it| it.1.uses_max);
        let is_within = max.is_none_or(|max| admitted.len() <= max as usize);
        self.promise(is_within, || format!("a token that is used up admits {node}"));
    }
}

/// Returns the terms of a new token. Some are signed, as by `cronclave init`.
fn draw_terms(draws: &mut RandomStream, (now, end): (Wall, Wall), signer: KeyId) -> TokenTerms {
    TokenTerms {
        created: Some(now),
        expires: draws.chance(500_000).then_some(end),
        uses_max: [None, Some(1), Some(2)][draws.index(3)],
        signer: draws.chance(300_000).then_some(signer),
        ..TokenTerms::default()
    }
}
