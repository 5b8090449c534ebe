//! Client for the container engine, Docker or Podman: [`Engine`].

use std::fmt;
use std::sync::OnceLock;
use std::time::Duration;

use cronclave_net::outbound::{self, describe_error};
use cronclave_net::tls;
use cronclave_net::tls::ClientFiles;
use reqwest::{Client, Method, RequestBuilder, Response, StatusCode};
use serde_json::{Value, json};
use tokio::time::timeout;

use crate::grace::KILL_GRACE;
use crate::server_calls::ANSWER_TIMEOUT;
use crate::sweeps::Sweeps;

/// Default address of the engine.
const SOCKET: &str = "unix:///var/run/docker.sock";

/// Label of a container with the name of its agent.
pub(super) const LABEL: &str = "io.cronclave.agent";

/// Pause between two calls while the engine does not answer: it may be restarting.
pub(super) const PAUSE: Duration = Duration::from_secs(1);

/// Label of a container that tells in which process of the agent it was started.
const LIFE: &str = "io.cronclave.life";

/// Length of the header of an output frame: the stream, three zeros, and the length.
const HEAD_LEN: usize = 8;

/// A container engine with an HTTP API.
#[derive(Clone, Debug, Default)]
pub struct Engine {
    address: Option<String>,
    agent: String,
    /// Random ID of this process of the agent, to recognize containers from before a restart.
    life: String,
    client: OnceLock<Result<(Client, String), String>>,
    pub(crate) sweeps: Sweeps,
}

/// Reason why a call to the engine failed.
#[derive(Debug)]
pub(super) struct Refusal {
    /// Status of the answer; `None` if there was no answer.
    pub(super) status: Option<StatusCode>,
    text: String,
}

impl fmt::Display for Refusal {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.text)
    }
}

impl From<String> for Refusal {
    fn from(text: String) -> Self {
        Self { status: None, text }
    }
}

impl Refusal {
    /// Sends a request, and returns the answer if it reports success.
    pub(super) async fn or(request: RequestBuilder) -> Result<Response, Self> {
        let sent = request.send().await;
        let response = sent.map_err(|error| format!("Docker: {}", describe_error(error)))?;
        let status = response.status();
        if status.is_success() || status == StatusCode::NOT_MODIFIED {
            return Ok(response);
        }
        let text = response.text().await.map_err(describe_error)?;
        let said = serde_json::from_str::<Value>(&text).unwrap_or_default();
        let text = said["message"].as_str().map_or(text, str::to_owned);
        Err(Self { status: Some(status), text })
    }
}

impl Engine {
    /// Returns the engine at `address`, which has the format of `DOCKER_HOST`. Containers of this
    /// agent get a label with the name `agent`.
    pub fn new(address: Option<String>, agent: String) -> Self {
        let life = format!("{:016x}", rand::random::<u64>());
        Self { address, agent, life, client: OnceLock::new(), sweeps: Sweeps::default() }
    }

    /// Returns the labels by which this agent recognizes its containers.
    pub(super) fn labels(&self) -> [(&'static str, &str); 2] {
        [(LABEL, &self.agent), (LIFE, &self.life)]
    }

    pub(super) fn request(&self, method: Method, path: &str) -> Result<RequestBuilder, String> {
        let client = self.client.get_or_init(|| connect(self.address.as_deref()));
        let (client, url) = client.as_ref().map_err(Clone::clone)?;
        Ok(client.request(method, format!("{url}{path}")))
    }

    pub(super) async fn post(&self, path: &str, body: Option<&Value>) -> Result<(), Refusal> {
        let request = self.request(Method::POST, path)?;
        let request = match body {
            Some(body) => request.json(body),
            None => request,
        };
        // The answer to a wait ends when the container has ended.
        Refusal::or(request).await?.bytes().await.map_err(describe_error)?;
        Ok(())
    }

    pub(super) async fn get(&self, path: &str, query: &[(&str, &str)]) -> Result<Value, Refusal> {
        let request = self.request(Method::GET, path)?.query(query);
        Ok(Refusal::or(request).await?.json().await.map_err(describe_error)?)
    }

    /// Returns the current state of a container.
    pub(super) async fn look(&self, name: &str) -> Result<Value, Refusal> {
        let path = format!("/containers/{name}/json");
        // An engine that is starting accepts calls, and answers them when it is ready.
        let late = |_| Refusal::from("Docker: no answer yet".to_owned());
        timeout(ANSWER_TIMEOUT, self.get(&path, &[])).await.map_err(late)?
    }

    /// Asks a container to end, and has the engine kill it after `grace`, which is rounded up to
    /// seconds. Returns after its end, with whether it was running.
    pub(super) async fn stop(&self, name: &str, grace: Duration) -> Result<bool, Refusal> {
        let secs = grace.as_secs() + u64::from(grace.subsec_nanos() > 0);
        let request = self.request(Method::POST, &format!("/containers/{name}/stop?t={secs}"))?;
        Ok(Refusal::or(request).await?.status() != StatusCode::NOT_MODIFIED)
    }

    /// Kills and removes a container with its anonymous volumes. Returns whether it is gone.
    pub(super) async fn discard(&self, name: &str) -> bool {
        let path = format!("/containers/{name}?force=true&v=true");
        let removed = async { Refusal::or(self.request(Method::DELETE, &path)?).await };
        let refusal = match timeout(ANSWER_TIMEOUT, removed).await {
            Ok(Ok(_) | Err(Refusal { status: Some(StatusCode::NOT_FOUND), .. })) => return true,
            Ok(Err(refusal)) => refusal.to_string(),
            Err(_) => "no answer from Docker".to_owned(),
        };
        tracing::warn!(container = name, refusal, "cannot remove a container");
        false
    }

    /// Removes the containers that this agent has left behind before its restart.
    pub(crate) async fn clean(&self) {
        let filters = json!({ "label": [format!("{LABEL}={}", self.agent)] }).to_string();
        let query = [("all", "true"), ("filters", filters.as_str())];
        let list = match self.get("/containers/json", &query).await {
            Ok(list) => list,
            // Most machines have no engine.
            Err(refusal) => return tracing::debug!(%refusal, "Docker is not available"),
        };
        let all = list.as_array().filter(|_| self.sweeps.are_allowed()).into_iter().flatten();
        let is_left = |container: &&Value| container["Labels"][LIFE] != self.life.as_str();
        for id in all.filter(is_left).filter_map(|container| container["Id"].as_str()) {
            // If this fails, the removal kills it.
            let _ = timeout(KILL_GRACE + ANSWER_TIMEOUT, self.stop(id, KILL_GRACE)).await;
            if self.discard(id).await {
                tracing::warn!(container = id, "removed the container of a lost run");
            }
        }
    }
}

fn connect(address: Option<&str>) -> Result<(Client, String), String> {
    let address = address.map(str::trim).filter(|it| !it.is_empty()).unwrap_or(SOCKET);
    // This connection is not encrypted, but the HTTP client needs TLS settings.
    let tls = tls::client_of(&ClientFiles { believes_anybody: true, ..ClientFiles::default() })?;
    let builder = outbound::builder(tls).no_proxy();
    let (builder, url) = match address.split_once("://") {
        Some(("unix", path)) => (builder.unix_socket(path.to_owned()), "http://docker".to_owned()),
        Some(("tcp" | "http", host)) => (builder, format!("http://{}", host.trim_end_matches('/'))),
        _ => {
            return Err(format!(
                "DOCKER_HOST {address:?} is not valid: expected an address that begins with \
                 unix:// or tcp://"
            ));
        }
    };
    Ok((builder.build().map_err(describe_error)?, url))
}

/// Decodes the frames in which the engine sends an output.
#[derive(Debug, Default)]
pub(super) struct Frames {
    head: Vec<u8>,
    /// Number of bytes of the current frame that are still to come.
    left: usize,
}

impl Frames {
    /// Returns the next bytes of output from the beginning of `rest`, and removes them there.
    pub(super) fn next<'a>(&mut self, rest: &mut &'a [u8]) -> Option<&'a [u8]> {
        while self.left == 0 && !rest.is_empty() {
            let (head, after) = rest.split_at(rest.len().min(HEAD_LEN - self.head.len()));
            self.head.extend_from_slice(head);
            *rest = after;
            // Podman can send an error as JSON in place of a frame. A later read gets the output.
            if self.head.starts_with(b"{") {
                return None;
            }
            if let Ok([_, _, _, _, len @ ..]) = <[u8; HEAD_LEN]>::try_from(&self.head[..]) {
                self.left = u32::from_be_bytes(len) as usize;
                self.head.clear();
            }
        }
        let (written, after) = rest.split_at(rest.len().min(self.left));
        (self.left, *rest) = (self.left - written.len(), after);
        (!written.is_empty()).then_some(written)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_error_of_the_engine_is_no_output() {
        let mut frames = Frames::default();
        for mut rest in br#"{"cause":"no such process","response":500}"#.chunks(5) {
            assert_eq!(frames.next(&mut rest), None);
        }
    }

    #[test]
    fn an_output_is_whole_in_whatever_pieces_it_comes() {
        let sent = b"\x01\0\0\0\0\0\0\x04one\n\x02\0\0\0\0\0\0\0\x01\0\0\0\0\0\0\x03two";
        for piece in 1..=sent.len() {
            let (mut frames, mut written) = (Frames::default(), Vec::new());
            for mut rest in sent.chunks(piece) {
                while let Some(bytes) = frames.next(&mut rest) {
                    written.extend_from_slice(bytes);
                }
            }
            assert_eq!(written, b"one\ntwo", "in pieces of {piece}");
        }
    }
}
