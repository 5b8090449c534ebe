//! Decides which nodes get certificates: [`Registry`].
//!
//! **Invariants**
//! - An expulsion covers each certificate that was recorded before it, and none after it, whatever
//!   the clocks say.
//! - A node that repeats its request uses its token once.
//! - A signature of a retired key proves nothing. An agent that has missed a rotation is recognised
//!   by its recorded public key.

use std::sync::Arc;

use imbl::OrdMap;
use serde::{Deserialize, Serialize};

use crate::collections::persistent_map;
use crate::id::NodeName;
use crate::model::access::Access;
use crate::state::command_result::Reject;
use crate::state::key_ring::{KeyId, KeyRing, KeyStep};
use crate::state::trust::{
    Certificate, Enrolment, JOIN_TOKENS_MAX, Proof, SIGNED_TOKEN_LIFETIME, TokenId, TokenRecord,
    TokenTerms, TrustRefusal, renewal_time,
};
use crate::time::Wall;

/// The most recorded certificates. Beyond that the one that expires first is forgotten, so that a
/// fleet with ever new names can grow. It stays valid, and is recorded again at its renewal.
const CERTIFICATES_MAX: usize = 20_000;

/// The join tokens, issued certificates and keys of a cluster. See the [module](self).
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Registry {
    #[serde(with = "persistent_map")]
    tokens: OrdMap<TokenId, TokenRecord>,
    #[serde(with = "persistent_map")]
    certificates: OrdMap<NodeName, Certificate>,
    /// For each node that has started as a member again, the time of its expulsion before that.
    #[serde(with = "persistent_map")]
    readmitted: OrdMap<NodeName, Wall>,
    ring: Arc<KeyRing>,
}

impl Registry {
    /// Returns the join tokens.
    pub fn tokens(&self) -> &OrdMap<TokenId, TokenRecord> {
        &self.tokens
    }

    /// Returns the newest certificate of each node name.
    pub fn certificates(&self) -> &OrdMap<NodeName, Certificate> {
        &self.certificates
    }

    /// Returns the keys.
    pub fn ring(&self) -> &Arc<KeyRing> {
        &self.ring
    }

    /// Returns whether a node was expelled, and not let in again.
    pub(crate) fn is_expelled(&self, access: &Access, node: &NodeName) -> bool {
        access.expelled.get(node).is_some_and(|until| {
            self.readmitted.get(node) != Some(until) && self.unrevoked(access, node).is_none()
        })
    }

    fn unrevoked(&self, access: &Access, node: &NodeName) -> Option<&Certificate> {
        self.certificates.get(node).filter(|it| !access.refuses(node, it.issued))
    }

    /// Checks whether a token admits another node.
    ///
    /// # Errors
    /// If it does not.
    pub fn check_token(&self, token: &TokenRecord, now: Wall) -> Result<(), TrustRefusal> {
        let TokenTerms { expires, uses_max, signer, .. } = token.terms;
        if token.is_revoked {
            Err(TrustRefusal::TokenRevoked)
        } else if signer.is_some_and(|key| self.ring.is_retired(key)) {
            Err(TrustRefusal::UnknownToken)
        } else if expires.is_some_and(|end| end <= now) {
            Err(TrustRefusal::TokenExpired)
        } else if uses_max.is_some_and(|max| token.uses >= max) {
            Err(TrustRefusal::TokenUsedUp)
        } else {
            Ok(())
        }
    }

    /// Returns the certificate that a request gets. Unless that is the recorded one, the request
    /// has to go through the log before a server signs.
    ///
    /// # Errors
    /// If it gets none.
    pub fn decide(
        &self,
        access: &Access,
        request: &Enrolment,
        now: Wall,
    ) -> Result<Certificate, TrustRefusal> {
        let Enrolment { node, public_key, signer, lifetime, .. } = request;
        let recorded = self.unrevoked(access, node);
        let (is_server, team, token) = match &request.proof {
            Proof::Token { hash, signed } => {
                let token = self.token_after(access, request, (hash, signed.as_ref()), now)?;
                (token.terms.is_for_servers, token.terms.team, Some(TokenId::of(hash)))
            }
            Proof::Certificate { issued, .. }
                if access.refuses(node, issued.unwrap_or_default()) =>
            {
                return Err(TrustRefusal::Expelled);
            }
            Proof::Certificate { signer: Some(key), team, .. } if !self.ring.is_retired(*key) => {
                (false, team.clone(), recorded.and_then(|it| it.token))
            }
            Proof::Certificate { public_key, .. } => {
                let known = recorded.filter(|it| it.public_key == *public_key);
                let known = known.filter(|it| !it.is_server && now < it.expires);
                let known = known.ok_or(TrustRefusal::KeyRetired)?;
                (false, known.team.clone(), known.token)
            }
        };
        let issued_at = |issued| Certificate {
            public_key: *public_key,
            is_server,
            team: team.clone(),
            token,
            signer: *signer,
            issued,
            expires: issued + *lifetime,
        };
        let now = match request.proof {
            Proof::Certificate { is_member: false, issued: Some(issued), .. } => issued.min(now),
            Proof::Certificate { .. } | Proof::Token { .. } => now,
        };
        let is_fresh = |it: &&Certificate| now < renewal_time(it.issued, it.expires);
        if let Some(same) = recorded.filter(is_fresh).filter(|it| **it == issued_at(it.issued)) {
            return Ok(same.clone());
        }
        let after_expulsion = access.expelled.get(node).map(|until| until.as_secs() + 1);
        let earliest = after_expulsion.max(recorded.map(|it| it.issued.as_secs()));
        Ok(issued_at(Wall::from_secs(now.as_secs().max(earliest.unwrap_or_default()))))
    }

    /// Returns the token of a request, as it is when it has admitted the node.
    fn token_after(
        &self,
        access: &Access,
        Enrolment { node, public_key, .. }: &Enrolment,
        (hash, signed): (&[u8; 32], Option<&TokenTerms>),
        now: Wall,
    ) -> Result<TokenRecord, TrustRefusal> {
        let id = TokenId::of(hash);
        let known = self.tokens.get(&id).cloned().or_else(|| Some(new_token(hash, signed?)));
        let mut token = known.ok_or(TrustRefusal::UnknownToken)?;
        let recorded = self.unrevoked(access, node);
        let is_repeated =
            recorded.is_some_and(|it| (it.token, it.public_key) == (Some(id), *public_key));
        token.uses = token.uses.saturating_sub(is_repeated.into());
        self.check_token(&token, now)?;
        if token.hash != *hash || token.terms.signer != signed.and_then(|terms| terms.signer) {
            return Err(TrustRefusal::UnknownToken);
        }
        // The agent may have joined with this token before the cluster recorded any.
        if signed.is_some_and(|terms| access.refuses(node, terms.created.unwrap_or_default())) {
            return Err(TrustRefusal::Expelled);
        }
        Ok(TokenRecord { uses: token.uses.saturating_add(1), ..token })
    }

    pub(super) fn enrol(
        &mut self,
        access: &Access,
        request: &Enrolment,
        now: Wall,
    ) -> Result<(), TrustRefusal> {
        let certificate = self.decide(access, request, now)?;
        if let Proof::Token { hash, signed } = &request.proof {
            let token = self.token_after(access, request, (hash, signed.as_ref()), now)?;
            self.store_token(TokenId::of(hash), token, now)?;
        }
        self.certificates.remove(&request.node);
        if self.certificates.len() >= CERTIFICATES_MAX
            && let Some((first, _)) = self.certificates.iter().min_by_key(|(_, it)| it.expires)
        {
            self.certificates = self.certificates.without(first);
        }
        self.certificates.insert(request.node.clone(), certificate);
        Ok(())
    }

    pub(super) fn create_token(
        &mut self,
        access: &Access,
        (hash, terms): (&[u8; 32], &TokenTerms),
        now: Wall,
    ) -> Result<(), Reject> {
        if terms.team.as_ref().is_some_and(|team| access.teams.get(team).is_none()) {
            return Err(TrustRefusal::NoTeam.into());
        }
        if self.tokens.contains_key(&TokenId::of(hash)) {
            return Err(Reject::Changed);
        }
        Ok(self.store_token(TokenId::of(hash), new_token(hash, terms), now)?)
    }

    pub(super) fn revoke_token(
        &mut self,
        id: TokenId,
        is_forced: bool,
        now: Wall,
    ) -> Result<(), Reject> {
        let (expires, signer) = (Some(now + SIGNED_TOKEN_LIFETIME), Some(KeyId(0)));
        let unseen =
            || new_token(&[0; 32], &TokenTerms { expires, signer, ..TokenTerms::default() });
        let token = self.tokens.get(&id).cloned().or_else(|| is_forced.then(unseen));
        let token = TokenRecord { is_revoked: true, ..token.ok_or(Reject::RuleNotFound)? };
        Ok(self.store_token(id, token, now)?)
    }

    /// Stores a token. At the limit, those that have ended make room, except for revoked ones that
    /// their signature would bring back.
    fn store_token(
        &mut self,
        id: TokenId,
        token: TokenRecord,
        now: Wall,
    ) -> Result<(), TrustRefusal> {
        if self.tokens.len() >= JOIN_TOKENS_MAX && !self.tokens.contains_key(&id) {
            let kept = self.tokens.clone().into_iter().filter(|(_, it)| {
                let is_revoked = it.is_revoked && it.terms.signer.is_none();
                self.check_token(&TokenRecord { is_revoked, ..it.clone() }, now).is_ok()
            });
            self.tokens = kept.collect();
            if self.tokens.len() >= JOIN_TOKENS_MAX {
                return Err(TrustRefusal::TooManyTokens);
            }
        }
        self.tokens.insert(id, token);
        Ok(())
    }

    /// Forgets the certificate of an expelled agent. Its token would admit it under another name.
    pub(super) fn expel(&mut self, node: &NodeName) {
        self.readmitted.remove(node);
        let token = self.certificates.remove(node).and_then(|it| it.token);
        if let Some(token) = token.and_then(|id| self.tokens.get_mut(&id)) {
            token.is_revoked = true;
        }
    }

    /// Records that a node has started as a member.
    pub(super) fn note_start(&mut self, access: &Access, node: &NodeName) {
        self.readmitted.extend(access.expelled.get(node).map(|until| (node.clone(), *until)));
    }

    pub(super) fn take_step(&mut self, step: &KeyStep, now: Wall) -> Result<(), TrustRefusal> {
        self.ring = Arc::new(self.ring.after(step, now).ok_or(TrustRefusal::OutOfStep)?);
        // A former server could fetch the new key with its token.
        if matches!(step, KeyStep::Add { .. }) {
            let of_servers = self.tokens.clone().into_iter().filter(|it| it.1.terms.is_for_servers);
            let revoke = |(id, token)| (id, TokenRecord { is_revoked: true, ..token });
            self.tokens.extend(of_servers.map(revoke));
        }
        Ok(())
    }
}

fn new_token(hash: &[u8; 32], terms: &TokenTerms) -> TokenRecord {
    TokenRecord { hash: *hash, terms: terms.clone(), uses: 0, is_revoked: false }
}
