//! HTTP clients for servers outside of the cluster, which jobs and settings name: [`Clients`].
//!
//! Connections are kept for a while, and shared by all requests with the same certificates.

use std::error::Error;
use std::path::PathBuf;
use std::sync::{Arc, Mutex, MutexGuard};
use std::time::{Duration, SystemTime};

use reqwest::header::CONTENT_LENGTH;
use reqwest::redirect::Policy;
use reqwest::{Client, Method, RequestBuilder, Response, StatusCode};
use tokio::sync::OnceCell;
use tokio::task::spawn_blocking;

use crate::tls;
use crate::tls::ClientFiles;

/// Timeout for connecting.
pub const CONNECT_TIMEOUT: Duration = Duration::from_secs(10);

/// How long an unused connection is kept.
pub const IDLE_MAX: Duration = Duration::from_secs(60);

/// Number of unused connections that are kept for one host: as many as jobs can have open there.
const IDLE_PER_HOST_MAX: usize = 1_024;

/// Number of clients with different certificates or authorities that are kept.
const CLIENTS_MAX: usize = 100;

/// Size of an answer that is read into memory. Vault stores no larger entries by default.
const BODY_LEN_MAX: usize = 2 << 20;

/// Number of redirects that [`same_request_only`] follows.
const REDIRECTS_MAX: usize = 5;

/// User agent of all requests. Discord, GitHub and many firewalls reject requests without one.
pub const USER_AGENT: &str = concat!("cronclave/", env!("CARGO_PKG_VERSION"));

/// HTTP clients by their certificate files and the times of their last change. The one that was
/// used last is at the end.
#[derive(Debug, Default)]
pub struct Clients(Mutex<Vec<(Proof, Slot)>>);

type Proof = (ClientFiles, Vec<Option<SystemTime>>);

/// A client that is being made, or the result of that.
type Slot = Arc<OnceCell<Result<Client, String>>>;

impl Clients {
    /// Returns a client that uses these certificate files.
    pub async fn get(&self, files: ClientFiles) -> Result<Client, String> {
        self.get_or(files, make).await
    }

    /// Calls that come together wait for one client, because reading the root certificates of a
    /// machine takes milliseconds. They share an error too, but the next call tries again.
    async fn get_or(
        &self,
        files: ClientFiles,
        make: impl FnOnce(&ClientFiles) -> Result<Client, String> + Send + 'static,
    ) -> Result<Client, String> {
        let slot = self.slot(&files);
        let made = slot.get_or_init(|| async move {
            spawn_blocking(move || make(&files)).await.map_err(|error| error.to_string())?
        });
        let made = made.await.clone();
        if made.is_err() {
            self.all().retain(|(_, known)| !Arc::ptr_eq(known, &slot));
        }
        made
    }

    fn slot(&self, files: &ClientFiles) -> Slot {
        let changed = |path: &PathBuf| path.metadata().and_then(|file| file.modified()).ok();
        let proof = (files.clone(), files.paths().map(changed).collect());
        let mut all = self.all();
        let known = all.iter().position(|(known, _)| *known == proof);
        let slot = known.map(|at| all.remove(at).1).unwrap_or_default();
        if all.len() >= CLIENTS_MAX {
            all.remove(0);
        }
        all.push((proof, Arc::clone(&slot)));
        slot
    }

    fn all(&self) -> MutexGuard<'_, Vec<(Proof, Slot)>> {
        self.0.lock().expect("no holder of this lock panics")
    }
}

fn make(files: &ClientFiles) -> Result<Client, String> {
    let client = Client::builder()
        .tls_backend_preconfigured(tls::client_of(files)?)
        .user_agent(USER_AGENT)
        // As in Dkron, no proxy is used: the job says what to connect to.
        .no_proxy()
        .connect_timeout(CONNECT_TIMEOUT)
        .pool_idle_timeout(IDLE_MAX)
        .pool_max_idle_per_host(IDLE_PER_HOST_MAX);
    client.build().map_err(|error| error.to_string())
}

/// Returns the policy for requests that deliver something. It follows only the redirects that
/// repeat the request (307 and 308), and none that leaves TLS. After the others the library would
/// send a `GET` without the body, whose success says nothing.
pub fn same_request_only() -> Policy {
    Policy::custom(|attempt| {
        let repeats = [StatusCode::TEMPORARY_REDIRECT, StatusCode::PERMANENT_REDIRECT];
        let had_tls = attempt.previous().iter().any(|url| url.scheme() == "https");
        if !repeats.contains(&attempt.status()) || had_tls && attempt.url().scheme() != "https" {
            attempt.stop()
        } else if attempt.previous().len() > REDIRECTS_MAX {
            attempt.error("too many redirects")
        } else {
            attempt.follow()
        }
    })
}

/// Whether the body of an answer is a web page, such as the sign-in form of a gateway.
pub fn is_web_page(body: &[u8]) -> bool {
    let body = body.strip_prefix("\u{feff}".as_bytes()).unwrap_or(body).trim_ascii_start();
    let begins = |tag: &str| {
        body.get(..tag.len()).is_some_and(|head| head.eq_ignore_ascii_case(tag.as_bytes()))
    };
    ["<!doctype html", "<html", "<!--"].into_iter().any(begins)
}

/// Adds a body to a request. Methods that expect one also state the length of an empty body, since
/// some servers answer 411 without it.
pub fn with_body(request: RequestBuilder, method: &Method, body: &str) -> RequestBuilder {
    if !body.is_empty() {
        request.body(body.to_owned())
    } else if [Method::POST, Method::PUT, Method::PATCH].contains(method) {
        // This replaces a length among the headers of the job.
        request.headers([(CONTENT_LENGTH, 0.into())].into_iter().collect())
    } else {
        request
    }
}

/// Reads the body of an answer, up to [`BODY_LEN_MAX`] bytes.
pub async fn body(mut answer: Response) -> Result<Vec<u8>, String> {
    let mut bytes = Vec::new();
    while let Some(chunk) = answer.chunk().await.map_err(tell)? {
        bytes.extend_from_slice(&chunk);
        if bytes.len() > BODY_LEN_MAX {
            return Err(format!("the answer is larger than {} MiB", BODY_LEN_MAX >> 20));
        }
    }
    Ok(bytes)
}

/// Describes why there is no answer, without the address, which may contain a secret.
pub fn tell(error: reqwest::Error) -> String {
    let error = error.without_url();
    let what = if error.is_builder() {
        "invalid request"
    } else if error.is_connect() {
        "cannot connect"
    } else if error.is_redirect() {
        "too many redirects"
    } else {
        "connection interrupted"
    };
    let mut cause: &dyn Error = &error;
    while let Some(deeper) = cause.source() {
        cause = deeper;
    }
    format!("{what}: {cause}")
}

impl ClientFiles {
    fn paths(&self) -> impl Iterator<Item = &PathBuf> {
        let own = self.own.iter().flat_map(|(cert, key)| [cert, key]);
        own.chain(&self.authorities)
    }
}

#[cfg(test)]
mod tests {
    use std::sync::atomic::{AtomicUsize, Ordering};

    use super::*;

    #[tokio::test]
    async fn calls_that_come_together_make_one_client_and_a_failure_is_not_kept() {
        let (clients, count) = (Clients::default(), Arc::new(AtomicUsize::new(0)));
        let get = |is_broken: bool| {
            let count = Arc::clone(&count);
            clients.get_or(ClientFiles::default(), move |files| {
                count.fetch_add(1, Ordering::SeqCst);
                if is_broken { Err("unreadable".to_owned()) } else { make(files) }
            })
        };
        assert_eq!(get(true).await.unwrap_err(), "unreadable");
        tokio::try_join!(get(false), get(false), get(false)).unwrap();
        get(true).await.unwrap();
        assert_eq!(count.load(Ordering::SeqCst), 2);
    }
}
