//! Lets the stored login follow the authority of its cluster through rotations of the key.
//!
//! Servers show certificates from a few older authorities only. And a login that has followed no
//! longer trusts the retired key.

use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use cronclave_net::tls::pinned::Pin;
use reqwest::Url;

use crate::complain;
use crate::stored_login::Login;

/// Whether a server has shown another authority than the pinned one.
static HAS_SUCCESSOR: AtomicBool = AtomicBool::new(false);

/// Whether this process has tried to store that authority.
static HAS_FOLLOWED: AtomicBool = AtomicBool::new(false);

/// Records that a server has shown another authority than the pinned one.
pub(super) fn note_successor() {
    HAS_SUCCESSOR.store(true, Ordering::Relaxed);
}

/// Stores the authority of the server at `url`, if that of the login has certified it.
pub(super) async fn follow(url: &Url, within: Duration) {
    if HAS_SUCCESSOR.swap(false, Ordering::Relaxed)
        && !HAS_FOLLOWED.load(Ordering::Relaxed)
        && let Some(login) = Login::of(url)
        && let Ok(Some(new)) = tokio::time::timeout(within, successor(login, url)).await
        && !HAS_FOLLOWED.swap(true, Ordering::Relaxed)
        && let Err(cause) = login.replace_authority(new.pem())
    {
        complain(&format!(
            "warning: the cluster has a new authority, which the login cannot store ({cause}): \
             run cronclave login again, or a later rotation of the key ends it\n"
        ));
    }
}

async fn successor(login: &Login, url: &Url) -> Option<Pin> {
    let old = Pin::parse(login.authority.as_deref()?)?;
    let (host, port) = (url.host_str()?, url.port_or_known_default()?);
    let new = Pin::fetch(old.clone().client().ok()?, host, port).await.ok()??;
    (new.fingerprint() != old.fingerprint()).then_some(new)
}
