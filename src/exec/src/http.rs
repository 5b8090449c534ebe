//! The executor `http`: one request and its answer ([`carry_out`]).

use std::future::Future;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, OnceLock};

use cronclave_jobs::executors::HttpSettings;
use cronclave_jobs::model::execution::RunResult;
use cronclave_net::outbound::{
    Client, Clients, Redirects, Route, chunk, describe_error, with_body,
};
use cronclave_net::tls::ClientFiles;
use cronclave_scheduler::dispatch::launch::LaunchSpec;
use cronclave_scheduler::dispatch::lease::TOKEN_VARIABLE;
use reqwest::{Method, Request, Response, StatusCode};
use tokio::sync::oneshot;

use super::http_hosts::{Hosts, PER_HOST_MAX};
use super::outputs::Outputs;
use super::results::SOURCE_LEN_MAX;
use super::run_values::Marked;
use super::server_calls::{CallError, Written, within};
use super::{Task, failed, succeeded};

/// Size of the part of an answer, from its beginning, in which a pattern is searched.
const SEARCHED_LEN_MAX: usize = 1 << 20;

/// Header with the trace context of a request.
const TRACE: &str = "traceparent";

/// The variable of an order with the id of its run.
const RUN_VARIABLE: &str = "CRONCLAVE_RUN";

/// Sends a request, and uses the answer as the output. `killed` can end it, and `on_start` runs at
/// the same time.
pub(super) async fn carry_out(
    (clients, hosts): (&Clients, &Hosts),
    outputs: &Arc<Outputs>,
    task: Task,
    on_start: impl Future<Output = ()>,
    killed: oneshot::Receiver<String>,
) -> RunResult {
    let spec = &task.spec;
    let mut settings = match settings(&Marked::new(&task)) {
        Ok(settings) => settings,
        Err(reason) => return failed(reason),
    };
    add_own_headers(&mut settings, spec);
    let files = ClientFiles {
        own: settings.certificate.clone(),
        authorities: settings.authorities.clone(),
        believes_anybody: settings.believes_anybody,
    };
    if let Some(confined) = &task.confined {
        let own = files.own.iter().flat_map(|(cert, key)| [cert, key]);
        let checked = own.chain(&files.authorities).try_for_each(|it| confined.check_file(it));
        if let Err(reason) = checked {
            return failed(reason);
        }
    }
    let client = match clients.get(files).await {
        Ok(client) => client,
        Err(reason) => return failed(reason),
    };
    let written = Written::begin(outputs, &task);
    let (is_sent, note) = (AtomicBool::new(false), OnceLock::new());
    let talk = async {
        let mut request = request(&client, &settings)?;
        let rules = redirects(&task, &settings, &mut request);
        let team = spec.confinement.as_ref().map(|it| it.team.clone()).unwrap_or_default();
        let (host, port) = (request.url().host_str(), request.url().port_or_known_default());
        let key = (team, host.unwrap_or_default().to_owned(), port);
        let send = || {
            is_sent.store(true, Ordering::Relaxed);
            Box::pin(talk(&client, request, rules, &settings, &written, &note))
        };
        hosts.in_turn(key, send).await
    };
    let ended = within(&task, settings.timeout, killed, on_start, talk).await;
    let ended = ended.map_err(|error| match error {
        CallError::TimedOut(_) if !is_sent.load(Ordering::Relaxed) => {
            format!("{error}: it was not sent, since {PER_HOST_MAX} requests to its host are open")
        }
        CallError::TimedOut(_) | CallError::Failed(_) => error.to_string(),
    });
    let mut result = ended.map_or_else(failed, |()| succeeded());
    if let Some(note) = note.get() {
        let separator = if result.reason.is_empty() { "" } else { "; " };
        result.reason = format!("{}{separator}{note}", result.reason);
    }
    written.close(result)
}

/// Returns the redirects that a request follows, and marks its headers that have a secret.
fn redirects(task: &Task, settings: &HttpSettings, request: &mut Request) -> Redirects {
    let mask = task.secrets.mask();
    for value in request.headers_mut().values_mut() {
        if mask.may_be_in(&String::from_utf8_lossy(value.as_bytes())) {
            value.set_sensitive(true);
        }
    }
    // A job that expects nothing else checks the redirect itself.
    match (200..300).chain(400..1_000).any(|code| settings.codes.have(code)) {
        true => Redirects::Job { may_leave_host: !mask.may_be_in(&settings.body) },
        false => Redirects::Never,
    }
}

/// Returns what the record of a run has to say about its redirects. It names only hosts, since the
/// rest of an address may contain a token.
fn route_note(route: &Route, response: &Response, is_expected: bool) -> Option<String> {
    let host = |url: &reqwest::Url| url.origin().ascii_serialization();
    match &route.refused {
        Some((to, why)) if !is_expected => Some(format!(
            "the redirect to {} was not followed, since {why}: change url or expectCode",
            host(to)
        )),
        _ if route.has_lost_headers && !is_expected => {
            Some(format!("redirected to {}, without the headers of the job", host(response.url())))
        }
        _ => route.is_result.then(|| {
            format!("redirected: the response is that of a GET to {}", host(response.url()))
        }),
    }
}

/// Adds the headers that identify an execution, except for those that its job sets itself.
fn add_own_headers(settings: &mut HttpSettings, spec: &LaunchSpec) {
    // A run that a step has called is no step itself.
    let is_step = spec.run.is_step && spec.run.variables.contains_key("CRONCLAVE_STEP");
    let id = if is_step { "CRONCLAVE_STEP_ID" } else { RUN_VARIABLE };
    let own = [
        (TRACE, (!spec.trace.is_none()).then(|| spec.trace.parent(spec.execution))),
        ("x-cronclave-execution", Some(spec.execution.to_string())),
        ("x-cronclave-attempt", Some(spec.attempt.to_string())),
        ("x-cronclave-fencing-token", spec.run.variables.get(TOKEN_VARIABLE).cloned()),
        ("x-cronclave-run", spec.run.variables.get(RUN_VARIABLE).cloned()),
        ("x-cronclave-id", spec.run.variables.get(id).cloned()),
        ("x-cronclave-scheduled-time", Some(spec.time.clone()).filter(|time| !time.is_empty())),
    ];
    for (name, value) in own {
        if !settings.headers.iter().any(|(set, _)| set.eq_ignore_ascii_case(name)) {
            settings.headers.extend(value.map(|value| (name.to_owned(), value)));
        }
    }
}

/// Returns the settings of a request, with its secrets and the values of its run.
fn settings(marked: &Marked<'_>) -> Result<HttpSettings, String> {
    let mut settings = HttpSettings::parse(&marked.config).map_err(|error| error.to_string())?;
    settings.headers.iter().try_for_each(|(name, text)| marked.check_header(name, text))?;
    let url = marked.url(&settings.url)?;
    settings.fill(|name| marked.get(name));
    Ok(HttpSettings { url, ..settings })
}

fn request(client: &Client, settings: &HttpSettings) -> Result<Request, String> {
    let method = Method::from_bytes(settings.method.as_bytes());
    let method = method.map_err(|error| format!("method {}: {error}", settings.method))?;
    let mut request = client.request(method.clone(), &settings.url);
    for (name, value) in &settings.headers {
        request = request.header(name, value);
    }
    with_body(request, &method, &settings.body).build().map_err(describe_error)
}

/// Sends the request, and checks whether the answer is a success. Sets `note` if redirects matter.
async fn talk(
    client: &Client,
    request: Request,
    rules: Redirects,
    settings: &HttpSettings,
    to: &Written<'_>,
    note: &OnceLock<String>,
) -> Result<(), String> {
    if settings.is_verbose {
        to.push(shown_request(settings).as_bytes()).await;
    }
    let (mut response, route) = client.follow(request, rules).await?;
    if settings.is_verbose {
        to.push(shown_response(&response).as_bytes()).await;
    }
    let status = response.status();
    if let Some(text) = route_note(&route, &response, settings.codes.have(status.as_u16())) {
        note.get_or_init(|| text);
    }
    let mut body = Vec::new();
    while let Some(chunk) = chunk(&mut response).await? {
        to.push(&chunk).await;
        if settings.pattern.is_some() || to.has_results() {
            // One more byte shows that a response is too long for results.
            let room = SEARCHED_LEN_MAX.max(SOURCE_LEN_MAX + 1) - body.len();
            body.extend_from_slice(&chunk[..chunk.len().min(room)]);
        }
    }
    to.read_response(&body);
    let searched = &body[..body.len().min(SEARCHED_LEN_MAX)];
    if !settings.codes.have(status.as_u16()) {
        let refused = [StatusCode::UNAUTHORIZED, StatusCode::PROXY_AUTHENTICATION_REQUIRED];
        let login = if refused.contains(&status) { ", login rejected" } else { "" };
        return Err(format!("status {status}{login}; expected {}", settings.codes));
    }
    match &settings.pattern {
        Some(pattern) if !pattern.is_match(&String::from_utf8_lossy(searched)) => {
            let part = match searched.len() < SEARCHED_LEN_MAX {
                true => String::new(),
                false => format!(" in its first {} MiB", SEARCHED_LEN_MAX >> 20),
            };
            Err(format!(
                "status {status}, but the response does not match expectBody {pattern}{part}"
            ))
        }
        Some(_) | None => Ok(()),
    }
}

fn shown_request(settings: &HttpSettings) -> String {
    let headers = settings.headers.iter().map(|(name, value)| format!("> {name}: {value}\n"));
    let headers: String = headers.collect();
    let sent =
        if settings.body.is_empty() { String::new() } else { format!("{}\n", settings.body) };
    format!("> {} {}\n{headers}{sent}", settings.method, settings.url)
}

fn shown_response(response: &Response) -> String {
    let value = |value: &reqwest::header::HeaderValue| {
        String::from_utf8_lossy(value.as_bytes()).into_owned()
    };
    let headers = response.headers().iter();
    let headers: String =
        headers.map(|(name, text)| format!("< {name}: {}\n", value(text))).collect();
    format!("< {}\n{headers}", response.status())
}
