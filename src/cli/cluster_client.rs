//! Requests of the commands to a cluster. If a server cannot be reached, the next one is asked.

use std::io;
use std::time::Duration;

use clap::{Args, ValueEnum};
use comfy_table::{ContentArrangement, Table, presets};
use reqwest::{Method, StatusCode};
use serde_json::Value;

use crate::cli::http_client::{Client, send, wait_for};
use crate::shell::exit::ExitError;
use crate::shell::job_definition::yaml;

/// Default time within which a server has to answer.
pub(super) const ANSWER_TIMEOUT: Duration = Duration::from_secs(10);

/// The environment variable with the addresses of the servers.
const VARIABLE: &str = "CRONCLAVE_ADDR";

/// The server on this machine.
const LOCAL: &str = "http://127.0.0.1:8080";

/// The flags for the servers to ask and for the output format.
#[derive(Clone, Debug, Args)]
pub(crate) struct Asking {
    /// HTTP addresses of servers of the cluster, separated by commas; if one cannot be reached, the
    /// next is asked (default: $CRONCLAVE_ADDR, or http://127.0.0.1:8080)
    #[arg(long, visible_alias = "http-addr", value_name = "URL,...", global = true)]
    addr: Option<String>,
    /// Token to authenticate with (default: $CRONCLAVE_TOKEN, or the secret of the server on this
    /// machine)
    #[arg(long, value_name = "TOKEN", global = true, hide_short_help = true)]
    token: Option<String>,
    /// Output format
    #[arg(long, short, value_enum, default_value_t = Format::Table, global = true)]
    output: Format,
    /// Same as --output json
    #[arg(long, global = true)]
    json: bool,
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

/// An answer of a server.
pub(super) struct Answer {
    pub(super) status: StatusCode,
    pub(super) body: Value,
    pub(super) location: Option<String>,
}

impl Answer {
    /// Returns the answer if its status is a success, else an error with the reason in the body.
    pub(super) fn good(self) -> Result<Self, ExitError> {
        if self.status.is_success() {
            return Ok(self);
        }
        let reason = self.body["error"].as_str().unwrap_or("no reason given");
        Err(ExitError::Environment(format!("{reason} ({})", self.status.as_u16())))
    }
}

impl Asking {
    /// The chosen output format.
    pub(super) fn format(&self) -> Format {
        if self.json { Format::Json } else { self.output }
    }

    /// Returns a copy that asks the same servers with another token.
    pub(super) fn with_token(&self, token: &str) -> Self {
        Self { token: Some(token.to_owned()), ..self.clone() }
    }

    /// Returns a copy that asks the server which `choose` returns for the default servers, unless
    /// `--addr` is set.
    pub(super) fn or_server(&self, choose: impl FnOnce(&[String]) -> String) -> Self {
        Self { addr: self.addr.clone().or_else(|| Some(choose(&self.servers()))), ..self.clone() }
    }

    fn servers(&self) -> Vec<String> {
        let said = self.addr.clone().or_else(|| std::env::var(VARIABLE).ok());
        let said = said.unwrap_or_else(|| LOCAL.to_owned());
        let servers = said.split(',').map(str::trim).filter(|addr| !addr.is_empty());
        servers.map(str::to_owned).collect()
    }

    /// Sends a request to the first server that can be reached. A request that may have been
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

    /// Like [`Asking::call`], with a body that is already serialized.
    ///
    /// # Errors
    /// As [`Asking::call`].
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

    /// Like [`Asking::call`], with a body that is created anew for each server that is tried.
    ///
    /// # Errors
    /// As [`Asking::call`], and if the body cannot be created.
    pub(super) fn send_streamed(
        &self,
        method: &Method,
        path: &[&str],
        query: &[(&str, &str)],
        body: &mut dyn FnMut() -> Result<Option<reqwest::Body>, ExitError>,
        within: Duration,
    ) -> Result<Answer, ExitError> {
        let mut causes = Vec::new();
        for addr in self.servers() {
            let mut request = Client::new(&addr)?.request(method, path, query).timeout(within);
            if let Some(body) = body()? {
                request = request.header("content-type", "application/json").body(body);
            }
            let answer = wait_for(async { Ok(receive(request, self.token.as_deref()).await) })?;
            match answer {
                Ok(answer) => return Ok(answer),
                Err(error) if error.is_connect() => causes.push(format!("{addr} does not answer")),
                Err(error) => {
                    let text =
                        format!("no answer from {addr}; the request may have been carried out");
                    return Err(ExitError::Environment(format!("{text}: {error}")));
                }
            }
        }
        Err(ExitError::Environment(format!(
            "{}; set the address of a server with --addr or {VARIABLE}",
            causes.join(", ")
        )))
    }

    /// Prints a text while it arrives, from the first server that can be reached.
    ///
    /// # Errors
    /// If no server can be reached, the server rejects the request, or the text breaks off.
    pub(super) fn follow(&self, path: &[&str], query: &[(&str, &str)]) -> Result<(), ExitError> {
        let print = &mut |chunk: &[u8]| {
            crate::cli::say(&String::from_utf8_lossy(chunk));
            Ok(())
        };
        self.receive(path, query, print).map(drop)
    }

    /// Passes an answer to `take` while it arrives, from the first server that can be reached.
    /// Returns its length in bytes.
    ///
    /// # Errors
    /// As [`Asking::follow`], and if `take` fails.
    pub(super) fn receive(
        &self,
        path: &[&str],
        query: &[(&str, &str)],
        take: &mut dyn FnMut(&[u8]) -> io::Result<()>,
    ) -> Result<u64, ExitError> {
        let mut causes = Vec::new();
        for addr in self.servers() {
            let request = Client::new(&addr)?.request(&Method::GET, path, query);
            let fail = |cause: reqwest::Error| {
                ExitError::Environment(format!("no complete answer from {addr}: {cause}"))
            };
            let answer = wait_for(async {
                let mut response = match send(request, self.token.as_deref()).await {
                    Ok(response) => response,
                    Err(error) if error.is_connect() => return Ok(None),
                    Err(error) => return Err(fail(error)),
                };
                let status = response.status();
                if !status.is_success() {
                    let text = response.text().await.map_err(fail)?;
                    let body = serde_json::from_str(&text).unwrap_or(Value::String(text));
                    return Ok(Some(Answer { status, body, location: None }));
                }
                let mut len = 0;
                while let Some(chunk) = response.chunk().await.map_err(fail)? {
                    len += chunk.len() as u64;
                    take(&chunk).map_err(|cause| {
                        ExitError::Environment(format!("cannot write the received data: {cause}"))
                    })?;
                }
                Ok(Some(Answer { status, body: Value::from(len), location: None }))
            })?;
            match answer {
                Some(answer) => return Ok(answer.good()?.body.as_u64().unwrap_or_default()),
                None => causes.push(format!("{addr} does not answer")),
            }
        }
        Err(ExitError::Environment(causes.join(", ")))
    }

    /// Sends a GET request and returns the body.
    ///
    /// # Errors
    /// As [`Asking::call`], and if the server rejects the request.
    pub(super) fn get(&self, path: &[&str], query: &[(&str, &str)]) -> Result<Value, ExitError> {
        Ok(self.call(&Method::GET, path, query, None, ANSWER_TIMEOUT)?.good()?.body)
    }

    /// Prints `value` as JSON or YAML if one of these is chosen, else `text`.
    pub(super) fn show(&self, value: &Value, text: impl FnOnce() -> String) {
        crate::cli::say(&match self.format() {
            Format::Table => text(),
            Format::Json => format!("{value:#}\n"),
            Format::Yaml => yaml(value),
        });
    }
}

async fn receive(
    request: reqwest::RequestBuilder,
    token: Option<&str>,
) -> Result<Answer, reqwest::Error> {
    let response = send(request, token).await?;
    let status = response.status();
    let location = response.headers().get("location").and_then(|value| value.to_str().ok());
    let location = location.map(str::to_owned);
    let text = response.text().await?;
    let body = serde_json::from_str(&text).unwrap_or(Value::String(text));
    Ok(Answer { status, body, location })
}

/// Formats rows under their headings, or returns "nothing" if there are no rows.
pub(super) fn table(headings: &[&str], rows: impl IntoIterator<Item = Vec<String>>) -> String {
    let mut table = Table::new();
    table.load_style(presets::NOTHING).set_content_arrangement(ContentArrangement::Disabled);
    table.set_header(headings.to_vec());
    let mut count = 0;
    for row in rows {
        table.add_row(row.iter().map(|text| plain(text)).collect::<Vec<_>>());
        count += 1;
    }
    if count == 0 { "none\n".to_owned() } else { format!("{}\n", table.trim_fmt()) }
}

/// Replaces control characters in a user's text, which could move the cursor or colour the
/// terminal.
pub(super) fn plain(text: &str) -> String {
    text.chars().map(|c| if c.is_control() { ' ' } else { c }).collect()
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
