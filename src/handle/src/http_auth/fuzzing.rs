//! Changes of tokens and roles, for the fuzz target `access`.

use std::path::PathBuf;
use std::sync::{Mutex, RwLock};

use cronclave_base::id::LogIndex;
use cronclave_base::time::Wall;
use cronclave_jobs::model::access::{Access, AccessChange, Rank, Role, Token};
use cronclave_scheduler::state::State;
use cronclave_scheduler::state::command::{Command, Stamped};
use tokio::sync::watch;

use super::access_file::AccessFile;
use super::{Guard, HttpAuth, Known, Origin, hash_of};

/// The most changes of one input. Each secret so far is tried after each of them.
const CHANGES_MAX: usize = 48;

/// Names of roles: two that can be changed, and two built-in ones.
const ROLES: [&str; 4] = ["x", "y", "viewer", "admin"];

/// Applies a change of tokens or roles for each four bytes. A server that learns the changes, one
/// or several at a time, has to admit exactly the valid tokens, each with its present role.
pub fn fuzz_access(bytes: &[u8]) {
    let mut state = State::default();
    let guard = Guard {
        local: hash_of("local"),
        // Nothing is written to it.
        file: AccessFile::new(PathBuf::new()),
        known: RwLock::new(Some(Known::new(state.access()))),
        changed: watch::Sender::new(()),
        used: Mutex::default(),
        warned: Mutex::default(),
    };
    let mut auth = HttpAuth { guard: Some(guard), ..HttpAuth::default() };
    for (number, order) in (1..).zip(bytes.as_chunks::<4>().0).take(CHANGES_MAX) {
        let (stamp, command) = (Wall::from_secs(number), Command::Access(change(number, *order)));
        let entry = Stamped { stamp, id: None, command, by: None };
        drop(state.apply(LogIndex(number.unsigned_abs()), &entry));
        let known = auth.guard.as_mut().and_then(|guard| guard.known.get_mut().ok()?.as_mut());
        if order[3].is_multiple_of(2) {
            known.expect("it was set above").learn(state.access());
            (0..=number).for_each(|secret| check(&auth, state.access(), secret, stamp));
        }
    }
}

/// Returns the change with this number. The secret of a new token is the number.
fn change(number: i64, [kind, name, value, _]: [u8; 4]) -> AccessChange {
    let own_role = ROLES[usize::from(name % 2)].to_owned();
    let (name, choice) = (format!("token-{}", name % 4), usize::from(value % 4));
    let at = Wall::from_secs(number + i64::from(value / 16));
    match kind % 5 {
        0 => {
            let (hash, role) = (hash_of(&number.to_string()), ROLES[choice].to_owned());
            let expires = (value & 4 != 0).then_some(at);
            let token = Token { hash, role, created: Wall::EPOCH, expires, used: None };
            AccessChange::Grant { name, token }
        }
        1 => AccessChange::Revoke { name },
        2 => {
            let jobs = (value & 4 != 0).then(|| "a*".to_owned()).into_iter().collect();
            let role = Role { jobs, ..Role::whole(Rank::ALL[choice]) };
            AccessChange::SetRole { name: own_role, role }
        }
        3 => AccessChange::DropRole { name: own_role },
        4.. => AccessChange::Used { name, at },
    }
}

/// Compares the answer to a caller from another machine with the replicated state.
fn check(auth: &HttpAuth, access: &Access, secret: i64, now: Wall) {
    let admit = |token: Option<&str>| {
        let caller = auth.check(token, Origin::default(), now, Rank::Viewer).ok()?;
        Some((caller.name, Role::clone(&caller.role)))
    };
    let anybody = (!access.is_closed).then(|| (String::new(), Role::whole(Rank::Admin)));
    assert!(access.is_closed || access.tokens.is_empty(), "the first token closes a cluster");
    assert_eq!(admit(None), anybody, "a caller without a token");
    let secret = secret.to_string();
    let hash = hash_of(&secret);
    let token = access.tokens.iter().find(|(_, token)| token.hash == hash);
    let valid = token.filter(|(_, token)| token.expires.is_none_or(|end| now < end));
    let role = |token: &Token| access.role(&token.role).expect("a role in use cannot be deleted");
    let holder = valid.map(|(name, token)| (name.clone(), role(token)));
    assert_eq!(admit(Some(&secret)), holder.or(anybody), "the token of change {secret}");
}
