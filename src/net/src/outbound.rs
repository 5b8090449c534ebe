//! HTTP clients for servers outside of the cluster, which jobs and settings name: [`Clients`].
//!
//! All outgoing HTTP of a node follows one policy: [`Client`] has the rules for connections, and
//! [`Redirects`] those for redirects.

mod client;
mod redirects;

use std::error::Error;
use std::io;
use std::path::PathBuf;
use std::sync::{Arc, Mutex, MutexGuard};
use std::time::{Duration, SystemTime};

use bytes::Bytes;
use reqwest::header::{CONTENT_LENGTH, CONTENT_TYPE, TRANSFER_ENCODING};
use reqwest::redirect::Policy;
use reqwest::{ClientBuilder, Method, RequestBuilder, Response, Url};
use rustls::ClientConfig;
use tokio::sync::OnceCell;
use tokio::task::spawn_blocking;

pub use self::client::{Client, SendError};
pub use self::redirects::{Redirects, Route, is_script_result, same_request_only};
use crate::tls;
use crate::tls::ClientFiles;

/// Timeout for connecting.
pub const CONNECT_TIMEOUT: Duration = Duration::from_secs(10);

/// How long an unused connection is kept.
pub const IDLE_MAX: Duration = Duration::from_secs(60);

/// Age from which a connection gets no further request, so that a change in DNS takes effect.
pub const AGE_MAX: Duration = Duration::from_secs(60);

/// Number of clients with different certificates or authorities that are kept.
const CLIENTS_MAX: usize = 100;

/// Size of an answer that is read into memory. Vault stores no larger entries by default.
const BODY_LEN_MAX: usize = 2 << 20;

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
    // As in Dkron, no proxy is used: the job says what to connect to.
    Client::new(tls::client_of(files)?, ClientBuilder::no_proxy)
}

/// Returns the settings that all clients begin with. By itself, such a client opens a connection
/// for each request and follows no redirect.
pub fn builder(tls: ClientConfig) -> ClientBuilder {
    reqwest::Client::builder()
        .tls_backend_preconfigured(tls)
        .user_agent(USER_AGENT)
        .connect_timeout(CONNECT_TIMEOUT)
        .pool_max_idle_per_host(0)
        .redirect(Policy::none())
        .referer(false)
        // Go and curl accept these from old servers.
        .http1_allow_obsolete_multiline_headers_in_responses(true)
        .http1_allow_spaces_after_header_name_in_responses(true)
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

/// Adds the fields of a form to a request, as its body.
pub fn with_form(request: RequestBuilder, fields: &[(&str, impl AsRef<str>)]) -> RequestBuilder {
    let form = Url::parse_with_params("http://form.invalid", fields).expect("it is an address");
    let request = request.header(CONTENT_TYPE, "application/x-www-form-urlencoded");
    request.body(form.query().unwrap_or_default().to_owned())
}

/// Reads the next part of the body of an answer. A body without a length ends with its connection,
/// even if TLS is not closed first: many servers omit that, and Go's client accepts it.
pub async fn chunk(answer: &mut Response) -> Result<Option<Bytes>, String> {
    let chunk = answer.chunk().await;
    chunk.or_else(|error| {
        let has_length =
            [CONTENT_LENGTH, TRANSFER_ENCODING].iter().any(|it| answer.headers().contains_key(it));
        let kind = root_cause(&error).downcast_ref().map(io::Error::kind);
        let is_end = !has_length && kind == Some(io::ErrorKind::UnexpectedEof);
        if is_end { Ok(None) } else { Err(describe_error(error)) }
    })
}

/// Reads the body of an answer, up to [`BODY_LEN_MAX`] bytes.
pub async fn body(mut answer: Response) -> Result<Vec<u8>, String> {
    let mut bytes = Vec::new();
    while let Some(chunk) = chunk(&mut answer).await? {
        bytes.extend_from_slice(&chunk);
        if bytes.len() > BODY_LEN_MAX {
            return Err(format!("the answer is larger than {} MiB", BODY_LEN_MAX >> 20));
        }
    }
    Ok(bytes)
}

/// Describes why there is no answer, without the address, which may contain a secret.
pub fn describe_error(error: reqwest::Error) -> String {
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
    format!("{what}: {}", root_cause(&error))
}

/// Returns whether a server has sent data before the request. hyper has no method to recognize that
/// error, so this reads its text.
#[doc(hidden)]
pub fn is_unasked_answer(error: &(dyn Error + 'static)) -> bool {
    root_cause(error).to_string().contains("unexpected message")
}

fn root_cause<'a>(error: &'a (dyn Error + 'static)) -> &'a (dyn Error + 'static) {
    error.source().map_or(error, root_cause)
}

impl ClientFiles {
    fn paths(&self) -> impl Iterator<Item = &PathBuf> {
        let own = self.own.iter().flat_map(|(cert, key)| [cert, key]);
        own.chain(&self.authorities)
    }
}

#[cfg(test)]
mod connection_tests;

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
