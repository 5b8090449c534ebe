//! The HTTP client of all commands that send requests to a server.

use std::error::Error;
use std::future::Future;
use std::net::IpAddr;
use std::path::{Path, PathBuf};
use std::sync::OnceLock;
use std::time::Duration;
use std::{fs, io};

use cronclave_handle::http_auth::URL_FILE;
use cronclave_net::outbound::{is_unasked_answer, same_request_only};
use cronclave_net::tls;
use cronclave_net::tls::pinned::{AUTHORITY_FILE, Pin};
use cronclave_net::url::HTTP_PORT;
use cronclave_process::exit::ExitError;
use reqwest::redirect::Policy;
use reqwest::{Method, RequestBuilder, Response, StatusCode, Url};

use crate::addr::is_loopback_host;
#[cfg(target_os = "linux")]
use crate::agent::data_dir as data_dir_of_agent;
use crate::login_authority;
use crate::server_address::{address, base, below};
use crate::stored_login::Login;

/// Time limit for a connection.
pub(super) const CONNECT_TIMEOUT: Duration = Duration::from_secs(5);
/// Maximum number of characters shown of an error's reason.
const REASON_LEN_MAX: usize = 4_000;

/// The environment variable with the token for all requests.
const TOKEN_VARIABLE: &str = "CRONCLAVE_TOKEN";

/// The environment variable with a PEM file of certificate authorities, which are trusted in
/// addition to those of this machine.
const CA_VARIABLE: &str = "CRONCLAVE_CA_FILE";

/// Returns `token`, or without one that of the environment, unless it is empty.
pub(super) fn given_token(token: Option<&str>) -> Option<String> {
    let given = token.map(str::to_owned).or_else(|| std::env::var(TOKEN_VARIABLE).ok())?;
    Some(given.trim_start_matches('\u{feff}').trim().to_owned()).filter(|it| !it.is_empty())
}

/// Sends a request to `server` with `token`, or else with that of the environment or of the login
/// to that server. If there is none and a server on this machine requires one, the request is
/// repeated with that server's own secret: anybody who can read its data directory has full access.
async fn send_with_token(
    server: &Url,
    request: RequestBuilder,
    token: Option<&str>,
) -> Result<Response, reqwest::Error> {
    let (client, request) = request.build_split();
    let request = request?;
    let login = if token.is_none() { Login::of(server) } else { None };
    if let Some(token) = given_token(token).or(login.map(|login| login.token.clone())) {
        return RequestBuilder::from_parts(client, request).bearer_auth(token).send().await;
    }
    let is_health = request.url().path() == below(server, &["health"]).path();
    let Some(first) = (if is_health { None } else { request.try_clone() }) else {
        // A streamed body can be sent only once, and `/health` leaves out its details instead of
        // asking for a token. So another request finds out whether one is needed.
        let url = below(server, &["v1", "whoami"]);
        let response = client.get(url.clone()).timeout(CONNECT_TIMEOUT).send().await?;
        let request = RequestBuilder::from_parts(client, request);
        return match local_secret(&url, &response) {
            Some(token) => request.bearer_auth(token).send().await,
            None => request.send().await,
        };
    };
    let response = client.execute(first).await?;
    match local_secret(request.url(), &response) {
        Some(token) => RequestBuilder::from_parts(client, request).bearer_auth(token).send().await,
        None => Ok(response),
    }
}

/// Returns the secret of the server on this machine, if `response` comes from it and asks for a
/// token.
#[cfg(target_os = "linux")]
fn local_secret(asked: &Url, response: &Response) -> Option<String> {
    use crate::local_token;

    // The secret is not sent if the request was redirected to another server.
    if response.status() != StatusCode::UNAUTHORIZED || asked != response.url() {
        return None;
    }
    let is_local = asked.host_str().is_some_and(is_loopback_host);
    let configured = || local_token::read(&is_local.then(data_dir_of_agent)??);
    response.remote_addr().and_then(local_token::of_server).or_else(configured)
}

/// Returns no secret, since no server runs on this system.
#[cfg(not(target_os = "linux"))]
fn local_secret(_asked: &Url, _response: &Response) -> Option<String> {
    None
}

/// Returns no directory, since no agent runs on this system.
#[cfg(not(target_os = "linux"))]
fn data_dir_of_agent() -> Option<PathBuf> {
    None
}

/// Describes why a request to `addr` got no answer.
pub(super) fn failure(addr: &str, error: &(dyn Error + 'static)) -> String {
    let cause = innermost(error);
    if let Some(tls) = find::<rustls::Error>(error) {
        if let rustls::Error::InvalidCertificate(why) = tls {
            return match *why == rustls::CertificateError::UnknownIssuer {
                true => format!(
                    "the certificate of {addr} is not trusted: set {CA_VARIABLE} to the PEM file \
                     of the authority that has issued it, or to the certificate itself. For the \
                     cluster's own authority, run cronclave login"
                ),
                false => format!("the certificate of {addr} is not accepted: {why}"),
            };
        }
        if matches!(tls, rustls::Error::InvalidMessage(_)) {
            return format!("{addr} does not use HTTPS: begin the address with http://");
        }
        return format!("no TLS with {addr}: {tls}");
    }
    // The port for peers sends its greeting unasked.
    if is_unasked_answer(error) || find::<hyper::Error>(error).is_some_and(hyper::Error::is_parse) {
        return format!(
            "{addr} does not answer in HTTP: it needs https://, or this is not the port of \
             http-addr"
        );
    }
    format!("no answer from {addr}: {cause}")
}

/// Returns the first cause of an error that has the type `T`.
fn find<'a, T: Error + 'static>(error: &'a (dyn Error + 'static)) -> Option<&'a T> {
    // The source of an I/O error skips the error that it wraps.
    let wrapped = || find(error.downcast_ref::<io::Error>()?.get_ref()?);
    error.downcast_ref().or_else(wrapped).or_else(|| find(error.source()?))
}

/// Returns the HTTP client for all requests of a command, which reads the root certificates of this
/// machine once. It uses no proxy, because the servers are reached directly, and does not reuse
/// connections, because a killed server leaves broken ones.
pub(super) fn http() -> Result<reqwest::Client, ExitError> {
    Ok(clients()?.reads)
}

/// The clients for reads, which follow every redirect, and for writes.
#[derive(Clone, Debug)]
struct Clients {
    reads: reqwest::Client,
    writes: reqwest::Client,
}

fn clients() -> Result<Clients, ExitError> {
    static CLIENTS: OnceLock<Clients> = OnceLock::new();
    if let Some(clients) = CLIENTS.get() {
        return Ok(clients.clone());
    }
    let clients = make(Roots::Machine(ca_file()))?;
    Ok(CLIENTS.get_or_init(|| clients).clone())
}

/// Returns the file with certificate authorities that the environment names.
pub(super) fn ca_file() -> Option<PathBuf> {
    std::env::var_os(CA_VARIABLE).filter(|path| !path.is_empty()).map(PathBuf::from)
}

/// The authorities that a command trusts for a server.
pub(super) enum Roots {
    /// Those of this machine, and those in a file.
    Machine(Option<PathBuf>),
    /// Only the authority of the server's cluster.
    Pinned(Pin),
}

impl Roots {
    /// Returns those of the login to a server, or of its data directory, or of the environment.
    pub(super) fn of(url: &Url) -> Result<Self, ExitError> {
        if let Some(login) = Login::of(url) {
            return Self::of_login(login);
        }
        let local = if url.scheme() == "https" { local_authority(url) } else { None };
        Ok(local.map_or_else(|| Self::Machine(ca_file()), Self::Pinned))
    }

    pub(super) fn of_login(login: &Login) -> Result<Self, ExitError> {
        let Some(pem) = &login.authority else {
            return Ok(Self::Machine(ca_file().or_else(|| login.ca_file.clone())));
        };
        let text = "the stored certificate authority is damaged: run cronclave login again";
        Pin::parse(pem).map(Self::Pinned).ok_or_else(|| ExitError::Environment(text.to_owned()))
    }

    pub(super) fn tls(self) -> Result<rustls::ClientConfig, ExitError> {
        match self {
            Self::Machine(more) => tls::client(more.as_deref())
                .map_err(|cause| ExitError::Environment(format!("{CA_VARIABLE}: {cause}"))),
            Self::Pinned(pin) => {
                pin.watching_client(login_authority::note_successor).map_err(ExitError::Environment)
            }
        }
    }
}

/// Returns the authority in the data directory of a server, if that is on this machine.
fn local_authority(url: &Url) -> Option<Pin> {
    let read = |dir: &Path| Pin::read(&dir.join(AUTHORITY_FILE));
    let host = url.host_str()?.trim_matches(['[', ']']);
    let ip: IpAddr = if host == "localhost" { "127.0.0.1" } else { host }.parse().ok()?;
    #[cfg(target_os = "linux")]
    if let Some(pin) = crate::local_token::in_data_dir((ip, url.port().unwrap_or(443)).into(), read)
    {
        return Some(pin);
    }
    let dir = data_dir_of_agent()?;
    let is_it = ip.is_loopback() && base(&local_url(Some(&dir)).ok()?).ok()?.port() == url.port();
    if is_it { read(&dir) } else { None }
}

fn make(roots: Roots) -> Result<Clients, ExitError> {
    let tls = roots.tls()?;
    let client = |redirects| {
        let client = cronclave_net::outbound::builder(tls.clone()).no_proxy().redirect(redirects);
        client.connect_timeout(CONNECT_TIMEOUT).build().map_err(|cause| {
            ExitError::Environment(format!("cannot create the HTTP client: {cause}"))
        })
    };
    Ok(Clients { reads: client(Policy::default())?, writes: client(same_request_only())? })
}

/// Returns the reason why an answer from `addr` is not one of the API: it is a redirect, or a web
/// page such as the sign-in form of a gateway.
pub(super) fn not_from_api(addr: &str, response: &Response) -> Option<String> {
    let header = |name| response.headers().get(name).and_then(|value| value.to_str().ok());
    let status = response.status();
    if status.is_redirection() {
        let place = header("location").unwrap_or("no address");
        return Some(format!(
            "{addr} redirects to {place} ({status}): use the address of a server"
        ));
    }
    let is_page = header("content-type").is_some_and(|kind| kind.starts_with("text/html"));
    (is_page && status.is_success())
        .then(|| format!("{addr} answers with a web page: use the address of a server"))
}

/// Runs a future to its end on a runtime of its own.
pub(super) fn wait_for<T>(
    answer: impl Future<Output = Result<T, ExitError>>,
) -> Result<T, ExitError> {
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build();
    let runtime = runtime
        .map_err(|cause| ExitError::Environment(format!("cannot start the runtime: {cause}")))?;
    let answer = runtime.block_on(answer);
    // A name lookup that hangs must not hold up the command.
    runtime.shutdown_background();
    answer
}

/// Returns the URL of the server with this data directory. Without one, that is the directory which
/// an agent started here would use, and the default address if no server has used it.
///
/// # Errors
/// If `data_dir` has no URL.
pub(super) fn local_url(data_dir: Option<&Path>) -> Result<String, ExitError> {
    let read = |dir: &Path| fs::read_to_string(dir.join(URL_FILE)).map(|url| url.trim().to_owned());
    let Some(dir) = data_dir else {
        let stored = data_dir_of_agent().and_then(|dir| read(&dir).ok());
        return Ok(stored.unwrap_or_else(|| format!("http://127.0.0.1:{HTTP_PORT}")));
    };
    read(dir).map_err(|cause| {
        ExitError::Environment(format!(
            "cannot read {}: {cause}. Only a server writes this file, at its start: use --addr",
            dir.join(URL_FILE).display()
        ))
    })
}

/// A client for one server.
#[derive(Clone, Debug)]
pub(super) struct Client {
    http: Clients,
    base: Url,
}

impl Client {
    /// Creates a client for the server at `addr`. `http://`, the host and the port are optional.
    ///
    /// # Errors
    /// If `addr` is not a valid address.
    pub(super) fn new(addr: &str) -> Result<Self, ExitError> {
        let base = base(addr)?;
        let roots = Roots::of(&base)?;
        Self::trusting(base, roots)
    }

    /// Like [`Client::new`], with other authorities than the usual ones of that server.
    pub(super) fn trusting(base: Url, roots: Roots) -> Result<Self, ExitError> {
        let is_shared = matches!(&roots, Roots::Machine(file) if *file == ca_file());
        Ok(Self { http: if is_shared { clients()? } else { make(roots)? }, base })
    }

    /// Returns a request for a path. Special characters in its parts are escaped.
    pub(super) fn request(
        &self,
        method: &Method,
        path: &[&str],
        query: &[(&str, &str)],
    ) -> RequestBuilder {
        let http = if method == Method::GET { &self.http.reads } else { &self.http.writes };
        http.request(method.clone(), self.url(path, query))
    }

    fn url(&self, path: &[&str], query: &[(&str, &str)]) -> Url {
        let mut url = below(&self.base, path);
        if !query.is_empty() {
            url.query_pairs_mut().extend_pairs(query);
        }
        url
    }

    /// Returns the address of the server, as [`address`] formats it.
    pub(super) fn address(&self) -> String {
        address(&self.base)
    }

    /// Sends a request of this client with `token`, or else with one that this command finds.
    pub(super) async fn send(
        &self,
        request: RequestBuilder,
        token: Option<&str>,
    ) -> Result<Response, reqwest::Error> {
        let response = send_with_token(&self.base, request, token).await?;
        login_authority::follow(&self.base, CONNECT_TIMEOUT).await;
        Ok(response)
    }

    /// Sends a request and returns the text of the answer.
    ///
    /// # Errors
    /// If no answer arrives `within` this time, or it has an error status.
    pub(super) async fn ask(
        &self,
        method: &Method,
        path: &[&str],
        token: Option<&str>,
        within: Duration,
    ) -> Result<String, ExitError> {
        let asked = self.url(path, &[]).to_string();
        let fail = |cause: reqwest::Error| ExitError::Environment(failure(&asked, &cause));
        let request = self.request(method, path, &[]).timeout(within);
        let response = self.send(request, token).await.map_err(fail)?;
        if let Some(reason) = not_from_api(&asked, &response) {
            return Err(ExitError::Environment(reason));
        }
        let status = response.status();
        let text = response.text().await.map_err(fail)?;
        if status.is_success() {
            return Ok(text);
        }
        Err(ExitError::Environment(format!("{asked} answered {status}: {}", reason_in(&text))))
    }
}

/// Returns the reason that a refusal of the API gives, or else the beginning of its text.
fn reason_in(text: &str) -> String {
    let body: serde_json::Value = serde_json::from_str(text).unwrap_or_default();
    let beginning = || text.trim().chars().take(REASON_LEN_MAX).collect();
    body["error"].as_str().map_or_else(beginning, str::to_owned)
}

/// Returns the innermost cause of an error, which is the part that an operator can act on.
fn innermost(error: &dyn Error) -> String {
    let mut error = error;
    while let Some(source) = error.source() {
        error = source;
    }
    error.to_string()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn refusal_is_shown_without_its_json() {
        assert_eq!(
            reason_in(r#"{"error":"n1 is the \"only\" voter"}"#),
            r#"n1 is the "only" voter"#
        );
        assert_eq!(reason_in("Bad Gateway\n"), "Bad Gateway");
    }

    #[test]
    fn the_address_may_be_short() {
        for (addr, right) in [
            ("http://127.0.0.1:8080", "http://127.0.0.1:8080/v1/leave"),
            ("http://alpha/", "http://alpha/v1/leave"),
            ("http://alpha/v1/jobs?a", "http://alpha/v1/leave"),
            ("alpha:99", "http://alpha:99/v1/leave"),
            ("alpha", "http://alpha:8080/v1/leave"),
            (":8081", "http://127.0.0.1:8081/v1/leave"),
            ("[::1]:8080", "http://[::1]:8080/v1/leave"),
            ("fd00::80", "http://[fd00::80]:8080/v1/leave"),
            ("https://alpha/cron", "https://alpha/cron/v1/leave"),
            ("https://alpha/a%20b/cron//#top", "https://alpha/a%20b/cron/v1/leave"),
            ("https://alpha/cron/v1/", "https://alpha/cron/v1/leave"),
            ("alpha/cron", "http://alpha:8080/cron/v1/leave"),
            ("alpha:80/cron", "http://alpha/cron/v1/leave"),
        ] {
            let client = Client::new(addr).unwrap();
            assert_eq!(client.url(&["v1", "leave"], &[]).as_str(), right, "{addr}");
        }
        for addr in ["", "ftp://alpha", "http://", "a b"] {
            assert_eq!(Client::new(addr).unwrap_err().code(), 2, "{addr}");
        }
    }

    #[test]
    fn any_name_becomes_a_part_of_the_path_and_any_text_of_the_query() {
        let client = Client::new("alpha").unwrap();
        let url = client.url(&["v1", "members", "a/b?"], &[("q", "x&y=z")]);
        assert_eq!(url.as_str(), "http://alpha:8080/v1/members/a%2Fb%3F?q=x%26y%3Dz");
    }
}
