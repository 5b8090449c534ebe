//! Requests of the commands to a cluster. If a server cannot answer, another one is asked.

use std::io;
use std::path::PathBuf;
use std::time::Duration;

use clap::builder::NonEmptyStringValueParser;
use clap::{Args, ValueEnum};
use comfy_table::{ContentArrangement, Table, presets};
use cronclave_formats::job_definition::yaml;
use cronclave_process::exit::ExitError;
use reqwest::{Method, RequestBuilder, Response, StatusCode};
use serde_json::Value;

use crate::http_client::{Client, failure, local_url, not_from_api, wait_for};
use crate::server_choice::Candidates;
use crate::stored_login::Login;
use crate::terminal::{Tone, has_colours, paint};

/// Default time within which a server has to answer.
pub(super) const ANSWER_TIMEOUT: Duration = Duration::from_secs(10);

/// The environment variable with the addresses of the servers.
const VARIABLE: &str = "CRONCLAVE_ADDR";

/// Headings of the columns whose words get colours.
const COLOURED: [&str; 3] = ["STATUS", "OUTCOME", "RESULT"];

/// The flags for the servers to ask and for the output format.
#[derive(Clone, Debug, Args)]
pub(crate) struct ClusterClient {
    /// HTTP addresses of servers of the cluster, separated by commas; the first that is ready is
    /// asked (default: $CRONCLAVE_ADDR, those of login, or the server on this machine)
    #[arg(long, visible_alias = "http-addr", value_name = "URL,...", global = true)]
    addr: Option<String>,
    /// Data directory of a server on this machine, instead of its address
    #[arg(long, value_name = "DIR", global = true, hide_short_help = true)]
    data_dir: Option<PathBuf>,
    /// Read the state of the server that answers, which works without a leader but can be outdated
    #[arg(long, global = true, hide_short_help = true)]
    stale: bool,
    /// Token to authenticate with (default: $CRONCLAVE_TOKEN, that of login, or the secret of the
    /// server on this machine)
    #[arg(long, value_name = "TOKEN", global = true, hide_short_help = true)]
    token: Option<String>,
    /// Output format
    #[arg(long, short, value_enum, default_value_t = Format::Table, global = true)]
    output: Format,
    /// Same as --output json
    #[arg(long, global = true)]
    json: bool,
    /// The team to which reads are restricted.
    #[arg(skip)]
    only_team: Option<String>,
    /// A further header of each request.
    #[arg(skip)]
    header: Option<(&'static str, String)>,
}

/// The flag of the commands that list things of all teams.
#[derive(Clone, Debug, Args)]
pub(crate) struct TeamFilter {
    /// Only what the members of this team see
    #[arg(long, value_name = "TEAM", value_parser = NonEmptyStringValueParser::new())]
    team: Option<String>,
}

impl TeamFilter {
    /// Returns a client whose reads have this filter.
    pub(super) fn on(&self, client: &ClusterClient) -> ClusterClient {
        ClusterClient { only_team: self.team.clone(), ..client.clone() }
    }
}

/// The output formats.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub(crate) enum Format {
    /// Tables and sentences
    Table,
    /// JSON
    Json,
    /// YAML
    Yaml,
}

/// The address of a server as it was given, and its client.
type Server<'a> = (&'a str, &'a Client);

/// An answer of a server.
pub(super) struct Answer {
    pub(super) status: StatusCode,
    pub(super) body: Value,
    pub(super) location: Option<String>,
    /// Id of the first execution of the run that the request has started.
    pub(super) run: Option<String>,
    /// Whether that run cannot start yet.
    pub(super) waits: bool,
    /// The first warning in its headers.
    pub(super) warning: Option<String>,
    /// Address of the server that has answered, for links to its manual.
    pub(super) origin: String,
}

impl Answer {
    async fn read(response: Response, server: &Client) -> Result<Self, reqwest::Error> {
        let status = response.status();
        let [location, run] = ["location", "x-cronclave-run"].map(|name| header(&response, name));
        let warning = header(&response, "x-cronclave-warning");
        let waits = header(&response, "x-cronclave-waits").is_some();
        let origin = server.address();
        let text = response.text().await?;
        let body = serde_json::from_str(&text).unwrap_or(Value::String(text));
        Ok(Self { status, body, location, run, waits, warning, origin })
    }

    /// Returns whether the server has changed nothing, and another one may answer better.
    fn is_for_another(&self, is_read: bool) -> bool {
        matches!(self.status, StatusCode::UNAUTHORIZED | StatusCode::MISDIRECTED_REQUEST)
            || self.body["code"] == "starting"
            || (is_read && self.status.is_server_error())
    }

    /// Returns the answer if its status is a success, else an error with the reason in the body.
    pub(super) fn good(self) -> Result<Self, ExitError> {
        if self.status.is_success() {
            return Ok(self);
        }
        let reason = self.body["error"].as_str().unwrap_or("no reason given");
        let hint = match self.body["code"].as_str() {
            Some("unauthorized") => {
                "; commands take a token from --token or CRONCLAVE_TOKEN, or from cronclave login"
            }
            Some("no_leader") => "; see cronclave status, and add --stale to read without a leader",
            Some(_) | None => "",
        };
        let runbook = self.body["runbook"].as_str();
        let runbook = runbook.map(|path| format!("; runbook: {}{}", self.origin, plain(path)));
        let (status, runbook) = (self.status.as_u16(), runbook.unwrap_or_default());
        Err(ExitError::Environment(format!("{reason} ({status}){hint}{runbook}")))
    }
}

/// Result of a request to one server.
type Attempt = Result<Answer, Unanswered>;

/// The reason why a request got no answer.
struct Unanswered {
    text: String,
    was_sent: bool,
}

impl Unanswered {
    fn new(addr: &str, error: &reqwest::Error) -> Self {
        Self { text: failure(addr, error), was_sent: !error.is_connect() && !error.is_builder() }
    }
}

impl ClusterClient {
    /// Returns whether the server has a parameter of a call. An older one would ignore it.
    pub(super) fn knows_parameter(
        &self,
        (method, path): (&str, &str),
        name: &str,
    ) -> Result<bool, ExitError> {
        let api = self.get(&["v1", "openapi.json"], &[])?;
        Ok(list(&api["paths"][path][method]["parameters"]).iter().any(|it| it["name"] == name))
    }

    /// Returns whether reads may be outdated.
    pub(super) fn is_stale(&self) -> bool {
        self.stale
    }

    /// Returns a copy whose reads are current, for those on which a change depends.
    pub(super) fn without_stale(&self) -> Self {
        Self { stale: false, ..self.clone() }
    }

    /// The chosen output format.
    pub(super) fn format(&self) -> Format {
        if self.json { Format::Json } else { self.output }
    }

    /// Returns a copy that asks the same servers with another token.
    pub(super) fn with_token(&self, token: &str) -> Self {
        Self { token: Some(token.to_owned()), ..self.clone() }
    }

    /// Returns a copy whose requests have this header.
    pub(super) fn with_header(&self, name: &'static str, value: String) -> Self {
        Self { header: Some((name, value)), ..self.clone() }
    }

    /// Returns a copy that asks the server which `choose` returns for the default servers, unless
    /// `--addr` is set.
    pub(super) fn or_server(&self, choose: impl FnOnce(&[String]) -> String) -> Self {
        let chosen = || Some(choose(&self.servers().unwrap_or_default()));
        Self { addr: self.addr.clone().or_else(chosen), ..self.clone() }
    }

    /// Returns the addresses of the servers to ask.
    pub(super) fn servers(&self) -> Result<Vec<String>, ExitError> {
        let variable = std::env::var(VARIABLE).ok();
        Ok(match (&self.addr, &self.data_dir, &variable) {
            (Some(said), ..) | (None, None, Some(said)) => split_servers(said),
            (None, Some(dir), _) => vec![local_url(Some(dir))?],
            (None, None, None) => match Login::stored()? {
                Some(login) => login.servers.clone(),
                None => vec![local_url(None)?],
            },
        })
    }

    /// Calls `attempt` with the request for one server after the other, until one has answered it.
    fn ask_in_turn(
        &self,
        method: &Method,
        path: &[&str],
        query: &[(&str, &str)],
        attempt: &mut dyn FnMut(Server<'_>, RequestBuilder) -> Result<Attempt, ExitError>,
    ) -> Result<Answer, ExitError> {
        let is_read = method == Method::GET;
        let mut query = query.to_vec();
        query.extend((is_read && self.stale).then_some(("stale", "true")));
        query.extend(self.only_team.as_deref().filter(|_| is_read).map(|team| ("team", team)));
        let mut candidates = Candidates::new(self.servers()?);
        let mut refusal = None;
        while let Some(addr) = candidates.take_best()? {
            let server = Client::new(&addr)?;
            let mut request = server.request(method, path, &query);
            if let Some((name, value)) = &self.header {
                request = request.header(*name, value);
            }
            match attempt((&addr, &server), request)? {
                Ok(answer) if answer.is_for_another(is_read) => {
                    candidates.has_answer = true;
                    // Each other server without a leader would wait for one just as long.
                    candidates.needs_ready = answer.body["code"] == "no_leader";
                    // A server that knows the caller has the more useful reason.
                    let knows = |it: &Answer| !it.is_for_another(false);
                    refusal = refusal.filter(|it| knows(it) || !knows(&answer)).or(Some(answer));
                }
                Ok(answer) => {
                    Candidates::prefer(&addr);
                    return Ok(answer);
                }
                Err(cause) if is_read || !cause.was_sent => candidates.failures.push(cause.text),
                Err(Unanswered { text, .. }) => {
                    let text = format!("{text}; the request may have been carried out");
                    return Err(ExitError::Environment(text));
                }
            }
        }
        candidates
            .failures
            .push(format!("the servers are set with --addr or {VARIABLE}, or by login"));
        refusal.ok_or_else(|| ExitError::Environment(candidates.failures.join("; ")))
    }

    /// Sends a request to the first server that is ready. A request that may have been
    /// carried out is never sent to another server.
    ///
    /// # Errors
    /// If no server can be reached, or an address is invalid.
    pub(super) fn call(
        &self,
        method: &Method,
        path: &[&str],
        query: &[(&str, &str)],
        body: Option<&Value>,
        within: Duration,
    ) -> Result<Answer, ExitError> {
        let body = body.map(|body| body.to_string().into_bytes()).unwrap_or_default();
        self.send(method, path, query, body, within)
    }

    /// Like [`ClusterClient::call`], with a body that is already serialized.
    ///
    /// # Errors
    /// As [`ClusterClient::call`].
    pub(super) fn send(
        &self,
        method: &Method,
        path: &[&str],
        query: &[(&str, &str)],
        body: Vec<u8>,
        within: Duration,
    ) -> Result<Answer, ExitError> {
        let body = bytes::Bytes::from(body);
        let again = &mut || Ok((!body.is_empty()).then(|| reqwest::Body::from(body.clone())));
        self.send_streamed(method, path, query, again, within)
    }

    /// Like [`ClusterClient::call`], with a body that is created anew for each server that is
    /// tried.
    ///
    /// # Errors
    /// As [`ClusterClient::call`], and if the body cannot be created.
    pub(super) fn send_streamed(
        &self,
        method: &Method,
        path: &[&str],
        query: &[(&str, &str)],
        body: &mut dyn FnMut() -> Result<Option<reqwest::Body>, ExitError>,
        within: Duration,
    ) -> Result<Answer, ExitError> {
        self.ask_in_turn(method, path, query, &mut |(addr, server), request| {
            let mut request = request.timeout(within);
            if let Some(body) = body()? {
                request = request.header("content-type", "application/json").body(body);
            }
            let answer = async {
                let fail = |error| Unanswered::new(addr, &error);
                let response = server.send(request, self.token.as_deref()).await.map_err(fail)?;
                if let Some(text) = not_from_api(addr, &response) {
                    return Err(Unanswered { text, was_sent: false });
                }
                Answer::read(response, server).await.map_err(fail)
            };
            wait_for(async { Ok(answer.await) })
        })
    }

    /// Passes an answer to `take` while it arrives, and prints the warning in its header.
    ///
    /// # Errors
    /// If no server can be reached, the server rejects the request, the answer breaks off, or
    /// `take` fails.
    pub(super) fn receive(
        &self,
        path: &[&str],
        query: &[(&str, &str)],
        take: &mut dyn FnMut(&[u8]) -> io::Result<()>,
    ) -> Result<(), ExitError> {
        let answer = self.ask_in_turn(&Method::GET, path, query, &mut |server, request| {
            wait_for(self.stream(server, request, take))
        });
        answer?.good().map(drop)
    }

    async fn stream(
        &self,
        (addr, server): Server<'_>,
        request: RequestBuilder,
        take: &mut dyn FnMut(&[u8]) -> io::Result<()>,
    ) -> Result<Attempt, ExitError> {
        let head =
            tokio::time::timeout(ANSWER_TIMEOUT, server.send(request, self.token.as_deref()));
        let mut response = match head.await {
            Ok(Ok(response)) => response,
            Ok(Err(error)) => return Ok(Err(Unanswered::new(addr, &error))),
            Err(_) => {
                let text = format!("no answer from {addr} within {ANSWER_TIMEOUT:?}");
                return Ok(Err(Unanswered { text, was_sent: true }));
            }
        };
        if let Some(text) = not_from_api(addr, &response) {
            return Ok(Err(Unanswered { text, was_sent: false }));
        }
        let status = response.status();
        if !status.is_success() {
            return Ok(Answer::read(response, server)
                .await
                .map_err(|error| Unanswered::new(addr, &error)));
        }
        if let Some(warning) = header(&response, "x-cronclave-warning") {
            crate::complain(&format!("warning: {warning}\n"));
        }
        let broken = |_| ExitError::Environment(format!("the answer of {addr} has broken off"));
        while let Some(chunk) = response.chunk().await.map_err(broken)? {
            take(&chunk).map_err(|cause| {
                ExitError::Environment(format!("cannot write the received data: {cause}"))
            })?;
        }
        let origin = server.address();
        Ok(Ok(Answer {
            status,
            body: Value::Null,
            location: None,
            run: None,
            waits: false,
            warning: None,
            origin,
        }))
    }

    /// Sends a request that changes something, and returns the body of the answer.
    ///
    /// # Errors
    /// As [`ClusterClient::get`].
    pub(super) fn change(
        &self,
        method: &Method,
        path: &[&str],
        body: Option<&Value>,
    ) -> Result<Value, ExitError> {
        Ok(self.call(method, path, &[], body, ANSWER_TIMEOUT)?.good()?.body)
    }

    /// Sends a GET request and returns the body.
    ///
    /// # Errors
    /// As [`ClusterClient::call`], and if the server rejects the request.
    pub(super) fn get(&self, path: &[&str], query: &[(&str, &str)]) -> Result<Value, ExitError> {
        Ok(self.call(&Method::GET, path, query, None, ANSWER_TIMEOUT)?.good()?.body)
    }

    /// Prints `value` as JSON or YAML if one of these is chosen, else `text`.
    pub(super) fn show(&self, value: &Value, text: impl FnOnce() -> String) {
        crate::say(&match self.format() {
            Format::Table => text(),
            Format::Json => format!("{value:#}\n"),
            Format::Yaml => yaml(value),
        });
    }
}

/// Returns the addresses in a list.
pub(super) fn split_servers(list: &str) -> Vec<String> {
    let servers = list.split(|c: char| c == ',' || c.is_whitespace());
    servers.filter(|addr| !addr.is_empty()).map(str::to_owned).collect()
}

fn header(response: &Response, name: &str) -> Option<String> {
    Some(response.headers().get(name)?.to_str().ok()?.to_owned())
}

/// Returns the entries of a list; none for any other value.
pub(super) fn list(value: &Value) -> &[Value] {
    value.as_array().map_or(&[], Vec::as_slice)
}

/// Returns the given fields of each entry of a list, as rows of a table.
pub(super) fn rows(list: &Value, fields: &[&str]) -> Vec<Vec<String>> {
    let items = list.as_array().into_iter().flatten();
    items.map(|item| fields.iter().map(|field| text(item, field)).collect()).collect()
}

/// Formats rows under their headings, or returns "none" if there are no rows.
pub(super) fn table(headings: &[&str], rows: impl IntoIterator<Item = Vec<String>>) -> String {
    let mut table = Table::new();
    table.load_style(presets::NOTHING).set_content_arrangement(ContentArrangement::Disabled);
    table.set_header(headings.to_vec());
    let clean = |row: Vec<String>| row.iter().map(|text| plain(text)).collect();
    let rows: Vec<Vec<String>> = rows.into_iter().map(clean).collect();
    if rows.is_empty() {
        return "none\n".to_owned();
    }
    for execution in &rows {
        table.add_row(execution);
    }
    let text = table.trim_fmt();
    if !has_colours() {
        return format!("{text}\n");
    }
    // Colours are added after the layout, because their codes have no width.
    let mut lines = text.lines();
    let head = paint(Tone::Strong, lines.next().unwrap_or_default());
    let column = headings.iter().position(|heading| COLOURED.contains(heading));
    lines.zip(&rows).fold(head + "\n", |all, (line, row)| {
        let painted = column.and_then(|column| paint_cell(line, row, column));
        all + painted.as_deref().unwrap_or(line) + "\n"
    })
}

/// Formats one row for each of the `executions`. If one belongs to a workflow, a column after
/// that of the id has its step.
pub(super) fn with_steps(headings: &[&str], rows: Vec<Vec<String>>, executions: &Value) -> String {
    if list(executions).iter().all(|execution| execution["step"].is_null()) {
        return table(headings, rows);
    }
    let at = headings.iter().position(|heading| *heading == "ID").map_or(0, |at| at + 1);
    let rows = rows.into_iter().zip(list(executions)).map(|(mut row, execution)| {
        row.insert(at, step_of(execution));
        row
    });
    table(&[&headings[..at], &["STEP"], &headings[at..]].concat(), rows)
}

/// Returns the step of an execution with its element, or `(run)` for the run of a workflow.
pub(super) fn step_of(execution: &Value) -> String {
    let step = match execution["step"].as_str() {
        None if execution["round"].is_null() => return String::new(),
        None => "(run)".to_owned(),
        Some(step) if execution["item"].is_null() => step.to_owned(),
        Some(step) => format!("{step}[{:.40}]", text(execution, "item")),
    };
    match execution["round"].as_u64() {
        Some(round @ 2..) => format!("{step} round {round}"),
        Some(_) | None => step,
    }
}

/// Returns the `line` of a `row` with one cell in colour, if its word has one.
fn paint_cell(line: &str, row: &[String], column: usize) -> Option<String> {
    let word = row.get(column)?;
    let painted = paint(Tone::of(word)?, word);
    let rest =
        row[..column].iter().try_fold(line, |rest, it| Some(rest.split_once(it.trim())?.1))?;
    Some(format!("{}{}", &line[..line.len() - rest.len()], rest.replacen(word, &painted, 1)))
}

/// Replaces control characters in a user's text, which could move the cursor or colour the
/// terminal.
pub(super) fn plain(text: &str) -> String {
    text.chars().map(|c| if c.is_control() { ' ' } else { c }).collect()
}

/// Prints the `warning` or the `warnings` in an answer, if it has any, after the number of jobs
/// that a saved setting selects.
pub(super) fn warn(answer: &Value) {
    if let Some(count) = answer["matching_jobs"].as_u64() {
        let jobs = cronclave_formats::wording::counted(count, "job matches", "jobs match");
        crate::complain(&format!("{jobs}\n"));
    }
    let all = answer["warnings"].as_array().into_iter().flatten().chain([&answer["warning"]]);
    for warning in all.filter_map(Value::as_str) {
        crate::complain(&format!("warning: {}\n", plain(warning)));
    }
}

/// Returns a field as text; empty for `null` and for Go's zero time, which stands for no time.
pub(super) fn text(value: &Value, field: &str) -> String {
    match &value[field] {
        Value::Null => String::new(),
        Value::String(text) if text == "0001-01-01T00:00:00Z" => String::new(),
        Value::String(text) => text.clone(),
        other @ (Value::Bool(_) | Value::Number(_) | Value::Array(_) | Value::Object(_)) => {
            other.to_string()
        }
    }
}
