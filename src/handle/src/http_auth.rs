//! Authentication of HTTP callers by tokens: [`HttpAuth`].
//!
//! A server looks a token up in the state that it has applied from the log ([`Access`]). It asks no
//! other server, and rejects a revoked token as soon as it has applied the entry that revokes it.
//! The last known tokens are also in a file of the data directory, so a server that starts while
//! the cluster has no quorum can still check its callers.
//!
//! Callers on the same machine can use a secret of this server alone, the local token. Only users
//! who can read the data directory know it. It serves to create the first token, and to replace a
//! lost one.

mod access_file;
mod fuzzing;

use std::collections::BTreeMap;
use std::fs;
use std::io::{self, Write};
use std::net::IpAddr;
use std::path::Path;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError, RwLock};
use std::time::{Duration, Instant};

use base64::Engine as _;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use cronclave_base::time::Wall;
use cronclave_jobs::model::access::{Access, Credential, Rank, Role, Token};
use imbl::ordmap::DiffItem;
use ring::digest::{SHA256, digest};
use tokio::sync::watch;

use self::access_file::AccessFile;
pub use self::fuzzing::fuzz_access;

/// File in the data directory with the local token of this server.
pub const LOCAL_FILE: &str = "local-token";

/// File in the data directory with the URL of this server, for commands on the same machine.
pub const URL_FILE: &str = "local-url";

/// File in the data directory with the last known tokens and roles.
const KNOWN_FILE: &str = "access.json";

/// Prefix of every token, by which people and secret scanners recognize one.
const PREFIX: &str = "cronclave_";

/// How often a server warns that the cluster accepts callers without a token.
const WARN_EVERY: Duration = Duration::from_secs(86_400);

/// The use of a token is written to the log only if its last recorded use is older than this.
const USED_EVERY: Duration = Duration::from_secs(3_600);

/// SHA-256 hash of a token.
pub type Hash = [u8; 32];

/// Returns a new token: 256 random bits as text.
pub fn draw_token() -> String {
    format!("{PREFIX}{}", URL_SAFE_NO_PAD.encode(rand::random::<[u8; 32]>()))
}

/// Returns the hash of a token. Only the hash is stored.
pub fn hash_of(token: &str) -> Hash {
    let mut hash = [0; 32];
    hash.copy_from_slice(digest(&SHA256, token.as_bytes()).as_ref());
    hash
}

/// An accepted caller.
#[derive(Clone, Debug)]
pub struct Caller {
    /// Name of the caller's token; empty without one.
    pub name: String,
    /// Role of the caller.
    pub role: Arc<Role>,
    /// Address of the caller.
    pub from: Option<IpAddr>,
    /// Whether this use of the token has to be written to the log.
    pub is_news: bool,
    /// What the cluster checks again when it applies a write of the caller. `None` for the local
    /// token, and on a server that checks nobody.
    pub credential: Option<Credential>,
    /// What the caller was checked by.
    shown: Shown,
}

/// What a caller was checked by, so that the check can be repeated.
#[derive(Clone, Copy, Debug, Default)]
struct Shown {
    token: Option<Hash>,
    origin: Origin,
    needs: Rank,
}

impl Caller {
    /// Returns an unknown caller, with the role for calls that need no token.
    pub fn nobody() -> Self {
        Self {
            name: String::new(),
            role: Arc::new(Role::whole(Rank::Viewer)),
            from: None,
            is_news: false,
            credential: Some(Credential::NoToken),
            shown: Shown::default(),
        }
    }
}

/// Origin of a call.
#[derive(Clone, Copy, Debug, Default)]
pub struct Origin {
    /// Address of the caller.
    pub addr: Option<IpAddr>,
    /// Whether the caller is on this machine and is not a proxy that forwards for somebody else.
    pub is_here: bool,
}

/// Reason why a caller is rejected. The text is the answer to the caller.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum AuthError {
    /// The call has no token, and one is needed.
    #[error("this call needs a token: send it as \"Authorization: Bearer ...\"")]
    NoToken,
    /// The token of the call is not valid.
    #[error("the token is unknown, revoked or expired")]
    BadToken,
    /// The cluster has no token yet, and the caller is on another machine or behind a proxy.
    #[error(
        "this cluster has no tokens yet, and accepts only calls from the machine of a server that \
         pass no proxy: run cronclave token create there, or set http-open if everybody who can \
         reach the port can have full access"
    )]
    NoTokensYet,
    /// This server has just started, and does not know the tokens yet.
    #[error(
        "this server has not joined its cluster, and does not know the tokens yet: try again, or \
         ask another server"
    )]
    NotYet,
    /// The role of the caller no longer allows all that it allowed when the call began.
    #[error("the role of the caller has changed during this call: call again")]
    OtherRole,
}

/// Checks HTTP callers.
#[derive(Debug)]
pub struct HttpAuth {
    guard: Option<Guard>,
    whole: [Arc<Role>; Rank::ALL.len()],
}

#[derive(Debug)]
struct Guard {
    local: Hash,
    /// File with the last known tokens and roles.
    file: AccessFile,
    known: RwLock<Option<Known>>,
    /// Notifies of each change of `known`.
    changed: watch::Sender<()>,
    used: Mutex<BTreeMap<String, Wall>>,
    warned: Mutex<Option<Instant>>,
}

/// Tokens by their hashes.
#[derive(Debug)]
struct Known {
    holders: BTreeMap<Hash, Holder>,
    is_closed: bool,
    /// State that the holders were made from.
    access: Access,
}

#[derive(Debug)]
struct Holder {
    name: String,
    role: Arc<Role>,
    expires: Option<Wall>,
    used: Option<Wall>,
}

impl Known {
    fn new(access: &Access) -> Self {
        let mut known =
            Self { holders: BTreeMap::new(), is_closed: access.is_closed, access: access.clone() };
        access.tokens.iter().for_each(|(name, token)| known.let_in(name, token));
        known
    }

    /// Takes over a new state. The cost grows with the number of changes, not of tokens.
    fn learn(&mut self, access: &Access) {
        let before = std::mem::replace(&mut self.access, access.clone());
        // A role that was just created or deleted has no tokens.
        let is_other = |change: DiffItem<'_, '_, _, _>| matches!(change, DiffItem::Update { .. });
        if before.roles.diff(&access.roles).any(is_other) || before.teams != access.teams {
            *self = Self::new(access);
            return;
        }
        self.is_closed = access.is_closed;
        for change in before.tokens.diff(&access.tokens) {
            if let DiffItem::Remove(_, old) | DiffItem::Update { old: (_, old), .. } = change {
                self.holders.remove(&old.hash);
            }
            if let DiffItem::Add(name, new) | DiffItem::Update { new: (name, new), .. } = change {
                self.let_in(name, new);
            }
        }
    }

    fn let_in(&mut self, name: &str, token: &Token) {
        let Some(role) = self.access.role(&token.role).map(Arc::new) else { return };
        let (name, expires, used) = (name.to_owned(), token.expires, token.used);
        self.holders.insert(token.hash, Holder { name, role, expires, used });
    }
}

impl Default for HttpAuth {
    fn default() -> Self {
        Self { guard: None, whole: Rank::ALL.map(|rank| Arc::new(Role::whole(rank))) }
    }
}

impl HttpAuth {
    /// Returns a check that starts with the last known tokens from `data_dir`, and creates a new
    /// local token.
    ///
    /// # Errors
    /// If the data directory cannot be read or written.
    pub fn guarded(data_dir: &Path) -> io::Result<Self> {
        let file = AccessFile::new(data_dir.join(KNOWN_FILE));
        let known = file.read();
        let secret = draw_token();
        write(&data_dir.join(LOCAL_FILE), secret.as_bytes())?;
        let guard = Guard {
            local: hash_of(&secret),
            file,
            known: RwLock::new(known.as_ref().map(Known::new)),
            changed: watch::Sender::new(()),
            used: Mutex::default(),
            warned: Mutex::default(),
        };
        Ok(Self { guard: Some(guard), ..Self::default() })
    }

    /// Takes over the tokens and roles of the cluster, and saves them in the data directory.
    pub fn learn(&self, access: &Access) {
        let Some(guard) = &self.guard else { return };
        match &mut *guard.known.write().unwrap_or_else(PoisonError::into_inner) {
            Some(known) => known.learn(access),
            known @ None => *known = Some(Known::new(access)),
        }
        guard.changed.send_replace(());
        guard.file.keep(access);
    }

    /// Whether callers need a token now.
    pub fn asks(&self) -> bool {
        self.guard.as_ref().is_some_and(|guard| {
            let known = guard.known.read().unwrap_or_else(PoisonError::into_inner);
            known.as_ref().is_none_or(|known| known.is_closed)
        })
    }

    /// Whether the cluster has teams, as far as this server checks callers.
    pub fn knows_teams(&self) -> bool {
        self.guard.as_ref().is_some_and(|guard| {
            let known = guard.known.read().unwrap_or_else(PoisonError::into_inner);
            known.as_ref().is_some_and(|known| !known.access.teams.is_empty())
        })
    }

    /// Checks a caller by its token and origin at `now`. `needs` is the rank that the call needs:
    /// before the tokens are known, callers on this machine may make calls that only read.
    ///
    /// # Errors
    /// If the caller is rejected.
    pub fn check(
        &self,
        token: Option<&str>,
        origin: Origin,
        now: Wall,
        needs: Rank,
    ) -> Result<Caller, AuthError> {
        let caller = self.look_at(Shown { token: token.map(hash_of), origin, needs }, now)?;
        Ok(Caller { is_news: self.is_news(&caller, now), ..caller })
    }

    /// Checks an accepted caller again: tokens expire and are revoked, and roles change.
    ///
    /// # Errors
    /// If the caller would be rejected at `now`.
    pub fn check_again(&self, caller: &Caller, now: Wall) -> Result<Caller, AuthError> {
        self.look_at(caller.shown, now)
    }

    /// Whether this server checks callers at all.
    pub fn is_guarded(&self) -> bool {
        self.guard.is_some()
    }

    /// Returns a receiver that is notified of each change of tokens and roles, or `None` if this
    /// server never checks callers.
    pub fn changes(&self) -> Option<watch::Receiver<()>> {
        self.guard.as_ref().map(|guard| guard.changed.subscribe())
    }

    /// Returns when the token of a caller expires.
    pub fn expires(&self, caller: &Caller) -> Option<Wall> {
        let known = self.guard.as_ref()?.known.read().unwrap_or_else(PoisonError::into_inner);
        known.as_ref()?.holders.get(&caller.shown.token?)?.expires
    }

    fn is_news(&self, caller: &Caller, now: Wall) -> bool {
        let Some((guard, hash)) = self.guard.as_ref().zip(caller.shown.token) else { return false };
        let known = guard.known.read().unwrap_or_else(PoisonError::into_inner);
        let holder = known.as_ref().and_then(|known| known.holders.get(&hash));
        holder.is_some_and(|holder| guard.is_news(holder, now))
    }

    fn look_at(&self, shown: Shown, now: Wall) -> Result<Caller, AuthError> {
        let Shown { token, origin, needs } = shown;
        let nameless = |rank: Rank| Caller {
            name: String::new(),
            role: Arc::clone(&self.whole[rank as usize]),
            from: origin.addr,
            is_news: false,
            credential: self.guard.as_ref().map(|_| Credential::NoToken),
            shown,
        };
        let Some(guard) = &self.guard else { return Ok(nameless(Rank::Admin)) };
        let known = guard.known.read().unwrap_or_else(PoisonError::into_inner);
        if let Some(hash) = token {
            if hash == guard.local {
                let name = "local".to_owned();
                return Ok(Caller { name, credential: None, ..nameless(Rank::Admin) });
            }
            let holder = known.as_ref().and_then(|known| known.holders.get(&hash));
            if let Some(holder) = holder.filter(|it| it.expires.is_none_or(|end| now < end)) {
                return Ok(Caller {
                    name: holder.name.clone(),
                    role: Arc::clone(&holder.role),
                    from: origin.addr,
                    is_news: false,
                    credential: Some(Credential::of(&hash)),
                    shown,
                });
            }
        }
        match &*known {
            Some(known) if !known.is_closed => {
                if !origin.is_here {
                    guard.warn();
                }
                Ok(nameless(Rank::Admin))
            }
            Some(_) if token.is_some() => Err(AuthError::BadToken),
            None if token.is_some() => Err(AuthError::NotYet),
            None if origin.is_here && needs == Rank::Viewer => Ok(nameless(Rank::Viewer)),
            None => Err(AuthError::NotYet),
            Some(known) if !known.holders.is_empty() => Err(AuthError::NoToken),
            Some(_) if origin.is_here => Ok(nameless(Rank::Admin)),
            Some(_) => Err(AuthError::NoTokensYet),
        }
    }
}

impl Guard {
    fn is_news(&self, holder: &Holder, now: Wall) -> bool {
        let is_old = |used: Option<Wall>| used.is_none_or(|used| used + USED_EVERY <= now);
        if !is_old(holder.used) {
            return false;
        }
        let mut used = lock(&self.used);
        let is_news = is_old(used.get(&holder.name).copied());
        if is_news {
            used.insert(holder.name.clone(), now);
        }
        is_news
    }

    /// Warns from time to time that the cluster accepts callers without a token.
    fn warn(&self) {
        let mut warned = lock(&self.warned);
        if warned.is_none_or(|at| at.elapsed() >= WARN_EVERY) {
            *warned = Some(Instant::now());
            tracing::warn!(
                "this cluster needs no tokens, because it was created by an older version: \
                 everybody who can reach its HTTP port can run any command. To require tokens: \
                 cronclave token create NAME --role admin"
            );
        }
    }
}

fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}

/// Writes a file that only its owner may read. It is written whole or not at all.
pub fn write(path: &Path, bytes: &[u8]) -> io::Result<()> {
    let new = path.with_extension("new");
    let mut file = cronclave_process::system::create_private_file(&new)?;
    file.write_all(bytes)?;
    file.sync_data()?;
    fs::rename(new, path)
}

/// Whether `role` allows everything that `before` allowed.
pub fn includes(role: &Role, before: &Role) -> bool {
    role == before || !role.is_narrow() && role.rank >= before.rank
}

#[cfg(test)]
mod tests {
    use super::*;

    const HERE: Origin = Origin { addr: None, is_here: true };
    const ELSEWHERE: Origin = Origin { addr: None, is_here: false };

    fn at(secs: i64) -> Wall {
        Wall::from_secs(secs)
    }

    fn token(secret: &str, role: &str, expires: Option<Wall>) -> Token {
        let role = role.to_owned();
        Token { hash: hash_of(secret), role, created: at(0), expires, used: None }
    }

    fn rank(auth: &HttpAuth, token: Option<&str>, origin: Origin) -> Result<Rank, AuthError> {
        auth.check(token, origin, at(100), Rank::Viewer).map(|caller| caller.role.rank)
    }

    #[test]
    fn a_closed_cluster_hears_its_own_machines_until_it_has_a_token() {
        let dir = tempfile::tempdir().unwrap();
        let auth = HttpAuth::guarded(dir.path()).unwrap();
        assert_eq!(rank(&auth, None, HERE), Ok(Rank::Viewer), "nothing is known yet");
        assert_eq!(rank(&auth, None, ELSEWHERE), Err(AuthError::NotYet));
        assert_eq!(rank(&auth, Some("secret"), HERE), Err(AuthError::NotYet));
        let mut access = Access { is_closed: true, ..Access::default() };
        auth.learn(&access);
        assert_eq!(rank(&auth, None, HERE), Ok(Rank::Admin));
        assert_eq!(rank(&auth, None, ELSEWHERE), Err(AuthError::NoTokensYet));
        access.tokens.insert("a".to_owned(), token("secret", "editor", None));
        auth.learn(&access);
        assert_eq!(rank(&auth, None, HERE), Err(AuthError::NoToken));
        assert_eq!(rank(&auth, Some("secret"), ELSEWHERE), Ok(Rank::Editor));
        assert_eq!(rank(&auth, Some("other"), HERE), Err(AuthError::BadToken));
        let again = HttpAuth::guarded(dir.path()).unwrap();
        assert_eq!(rank(&again, Some("secret"), ELSEWHERE), Ok(Rank::Editor), "it is kept");
        let local = fs::read_to_string(dir.path().join(LOCAL_FILE)).unwrap();
        assert_eq!(rank(&again, Some(&local), HERE), Ok(Rank::Admin));
        assert_eq!(rank(&auth, Some(&local), HERE), Err(AuthError::BadToken), "of another start");
    }

    #[test]
    fn an_open_cluster_asks_nobody_whatever_they_show() {
        let dir = tempfile::tempdir().unwrap();
        let auth = HttpAuth::guarded(dir.path()).unwrap();
        auth.learn(&Access::default());
        assert_eq!(rank(&auth, None, ELSEWHERE), Ok(Rank::Admin));
        assert_eq!(rank(&auth, Some("of-dkron-pro"), ELSEWHERE), Ok(Rank::Admin));
        assert_eq!(rank(&HttpAuth::default(), None, ELSEWHERE), Ok(Rank::Admin));
    }

    #[test]
    fn a_token_ends_and_its_use_is_noted_once_an_hour() {
        let dir = tempfile::tempdir().unwrap();
        let auth = HttpAuth::guarded(dir.path()).unwrap();
        let mut access = Access { is_closed: true, ..Access::default() };
        access.tokens.insert("a".to_owned(), token("secret", "viewer", Some(at(9_000))));
        auth.learn(&access);
        let used = |secs| {
            auth.check(Some("secret"), ELSEWHERE, at(secs), Rank::Viewer)
                .map(|caller| caller.is_news)
        };
        assert_eq!(
            [used(100), used(101), used(3_701), used(9_000)],
            [Ok(true), Ok(false), Ok(true), Err(AuthError::BadToken)]
        );
    }

    #[test]
    fn somebody_who_was_let_in_is_looked_at_again() {
        let dir = tempfile::tempdir().unwrap();
        let auth = HttpAuth::guarded(dir.path()).unwrap();
        let changes = auth.changes().unwrap();
        auth.learn(&Access::default());
        assert!(changes.has_changed().unwrap());
        let without = auth.check(None, ELSEWHERE, at(1), Rank::Viewer).unwrap();
        assert!(auth.check_again(&without, at(1)).is_ok());
        let mut access = Access { is_closed: true, ..Access::default() };
        access.tokens.insert("a".to_owned(), token("secret", "viewer", Some(at(100))));
        auth.learn(&access);
        let again = |caller: &Caller, secs| auth.check_again(caller, at(secs)).map(|it| it.role);
        assert_eq!(again(&without, 1).unwrap_err(), AuthError::NoToken, "the cluster has closed");
        let caller = auth.check(Some("secret"), ELSEWHERE, at(1), Rank::Viewer).unwrap();
        assert_eq!(auth.expires(&caller), Some(at(100)));
        assert!(again(&caller, 99).is_ok());
        assert_eq!(again(&caller, 100).unwrap_err(), AuthError::BadToken);
        access.tokens.insert("a".to_owned(), token("another one", "viewer", None));
        auth.learn(&access);
        assert_eq!(again(&caller, 1).unwrap_err(), AuthError::BadToken, "it was replaced");
    }

    #[test]
    fn a_role_that_allows_more_includes_the_one_before() {
        let narrow = Role { jobs: vec!["a*".to_owned()], ..Role::whole(Rank::Editor) };
        let (viewer, editor) = (Role::whole(Rank::Viewer), Role::whole(Rank::Editor));
        assert!(includes(&editor, &viewer) && includes(&editor, &narrow));
        assert!(includes(&narrow, &narrow));
        assert!(!includes(&viewer, &editor) && !includes(&narrow, &viewer));
    }
}
