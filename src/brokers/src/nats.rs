//! Sends messages to NATS: [`Connection`].
//!
//! This module implements the protocol itself. A server does not answer a message, but it processes
//! the lines of a client in order: the `PONG` for a `PING` after the message shows that the server
//! has the message, and an error about it (`-ERR`) comes before the `PONG`. The library
//! `async-nats` reports errors outside of this order, and its `flush` does not wait for the server.
//!
//! With `jetStream`, a stream has to store the message. Its acknowledgement is sent to a subject to
//! which this connection subscribes.

use std::fmt;
use std::sync::atomic::{AtomicUsize, Ordering};

use cronclave_jobs::executors::MessageSettings;
use cronclave_net::outbound::CONNECT_TIMEOUT;
use cronclave_net::tls;
use reqwest::Url;
use serde::Deserialize;
use serde_json::{Value, json};
use tokio::io::{AsyncBufReadExt, AsyncReadExt, AsyncWriteExt, BufReader, BufStream};
use tokio::net::TcpStream;
use tokio::time::timeout;

use super::pool::Connect;

/// Default port of NATS.
const PORT: u16 = 4222;

/// Longest line that is read. The first one lists all servers of a cluster.
const LINE_LEN_MAX: u64 = 1 << 20;

/// Longest acknowledgement that is read.
const ANSWER_LEN_MAX: usize = 64 << 10;

/// Number of connections, by which they are spread over several servers.
static TURN: AtomicUsize = AtomicUsize::new(0);

/// A connection to one of the servers.
pub(super) struct Connection {
    stream: BufStream<Box<dyn tls::Connection>>,
    /// Longest message that the server accepts.
    len_max: usize,
    /// Subject prefix for acknowledgements, and their number so far. Set once one was requested.
    inbox: Option<(String, u64)>,
    /// Whether it has sent a message before. The server may have closed it since then.
    was_used: bool,
}

impl fmt::Debug for Connection {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Connection").finish_non_exhaustive()
    }
}

/// The used fields of the server's first line.
#[derive(Debug, Deserialize)]
struct Info {
    #[serde(default = "default_len_max")]
    max_payload: usize,
    #[serde(default)]
    tls_required: bool,
    #[serde(default)]
    tls_available: bool,
}

fn default_len_max() -> usize {
    1 << 20
}

/// Acknowledgement of a stream.
#[derive(Debug, Deserialize)]
struct Stored {
    #[serde(default)]
    stream: String,
    #[serde(default)]
    seq: u64,
    error: Option<Refusal>,
}

#[derive(Debug, Deserialize)]
struct Refusal {
    #[serde(default)]
    description: String,
}

/// A line from the server.
enum Said {
    Pong,
    /// A message to a subject of this connection.
    Message(Answer),
}

/// A message to a subject of this connection.
struct Answer {
    subject: String,
    /// The first line of its headers, if it has any.
    status: String,
    text: Vec<u8>,
}

impl Connect for Connection {
    async fn open(settings: &MessageSettings) -> Result<Self, String> {
        let servers = settings.server.address.split(',').map(str::trim);
        let mut servers: Vec<&str> = servers.filter(|server| !server.is_empty()).collect();
        let turn = TURN.fetch_add(1, Ordering::Relaxed) % servers.len().max(1);
        servers.rotate_left(turn);
        let mut reasons = Vec::new();
        for server in servers {
            let connected = connect(server, settings.server.login.as_ref());
            let connected = timeout(CONNECT_TIMEOUT, connected).await;
            match connected.unwrap_or_else(|_| Err("cannot connect: timed out".to_owned())) {
                Ok(connection) => return Ok(connection),
                Err(reason) => reasons.push(reason),
            }
        }
        reasons.dedup();
        Err(reasons.join("; "))
    }

    async fn send(&mut self, settings: &MessageSettings) -> Result<String, String> {
        let MessageSettings { place, body, .. } = settings;
        if place.contains(|c: char| c.is_whitespace() || c.is_control()) {
            return Err(format!("subject {place:?} is not valid: it contains white space"));
        }
        if self.was_used {
            let patience = CONNECT_TIMEOUT.min(settings.timeout / 4);
            let answered = timeout(patience, self.ask("PING\r\n", &[])).await;
            if !answered.is_ok_and(|answered| answered.is_ok()) {
                *self = Self::open(settings).await?;
            }
        }
        self.was_used = true;
        if body.len() > self.len_max {
            let (len, most) = (body.len(), self.len_max);
            return Err(format!("the message has {len} bytes, but the server accepts only {most}"));
        }
        let sent = format!("{place}, {} bytes", body.len());
        if !settings.needs_stream {
            let order = format!("PUB {place} {}\r\n", body.len());
            self.ask(&order, &[body, b"\r\nPING\r\n"]).await?;
            return Ok(sent);
        }
        let Stored { stream, seq, .. } = self.store(place, body).await?;
        Ok(format!("{sent}, stream {stream}, message {seq}"))
    }

    fn is_open(&self) -> bool {
        // Before the next message, the connection is checked.
        true
    }
}

/// Connects to a server, encrypted if the address or the server asks for it, and logs in.
async fn connect(server: &str, login: Option<&(String, String)>) -> Result<Connection, String> {
    let cannot = |error: &dyn fmt::Display| format!("cannot connect: {error}");
    let url = if server.contains("://") { server.to_owned() } else { format!("nats://{server}") };
    let url = Url::parse(&url).map_err(|error| format!("url: {error}"))?;
    let asks_for_tls = match url.scheme() {
        "nats" => false,
        "tls" => true,
        scheme => {
            return Err(format!("url: {scheme}:// is not supported, use nats:// or tls://"));
        }
    };
    let host = url.host_str().filter(|host| !host.is_empty()).ok_or("url: the host is missing")?;
    let address = (host.trim_matches(['[', ']']), url.port().unwrap_or(PORT));
    let tcp = TcpStream::connect(address).await.map_err(|error| cannot(&error))?;
    tcp.set_nodelay(true).map_err(|error| cannot(&error))?;

    let mut tcp = BufReader::new(tcp);
    let line = read_line(&mut tcp).await.map_err(|error| cannot(&error))?;
    let info = line.strip_prefix("INFO ").and_then(|info| serde_json::from_str::<Info>(info).ok());
    let info = info.ok_or_else(|| cannot(&"the server is not a NATS server"))?;
    if asks_for_tls && !info.tls_required && !info.tls_available {
        return Err(cannot(&format_args!("{host} does not support TLS, which tls:// requires")));
    }
    let is_encrypted = asks_for_tls || info.tls_required;
    // Unencrypted data after the first line must not be trusted once the connection is encrypted.
    if is_encrypted && !tcp.buffer().is_empty() {
        return Err(cannot(&"the server sent unencrypted data after the start of TLS"));
    }
    let stream: Box<dyn tls::Connection> = match is_encrypted {
        true => Box::new(tls::encrypt(tcp.into_inner(), host).await.map_err(|it| cannot(&it))?),
        false => Box::new(tcp),
    };
    let mut connection = Connection {
        stream: BufStream::new(stream),
        len_max: info.max_payload,
        inbox: None,
        was_used: false,
    };
    let hello = hello(&url, login, is_encrypted);
    connection.ask(&format!("CONNECT {hello}\r\nPING\r\n"), &[]).await.map_err(|reason| {
        match is_login_error(&reason) {
            true => format!("login rejected: {reason}"),
            false => cannot(&reason),
        }
    })?;
    Ok(connection)
}

/// Returns whether an error is about the login, such as `Authorization Violation`. An `-ERR` of
/// NATS has no code, so this reads the text.
fn is_login_error(reason: &str) -> bool {
    reason.to_lowercase().contains("auth")
}

/// Returns the client's `CONNECT` options. The login in the settings takes precedence over that in
/// the address.
fn hello(url: &Url, login: Option<&(String, String)>, is_encrypted: bool) -> Value {
    let mut hello = json!({
        "verbose": false,
        // Otherwise the server would accept an invalid subject.
        "pedantic": true,
        "tls_required": is_encrypted,
        "name": "cronclave",
        "lang": "rust",
        "version": env!("CARGO_PKG_VERSION"),
        "protocol": 1,
        "headers": true,
        "no_responders": true,
    });
    match (login, url.username(), url.password()) {
        (Some((name, password)), _, _) => {
            hello["user"] = name.as_str().into();
            hello["pass"] = password.as_str().into();
        }
        (None, "", None) => {}
        (None, token, None) => hello["auth_token"] = unescape(token).into(),
        (None, name, Some(password)) => {
            hello["user"] = unescape(name).into();
            hello["pass"] = unescape(password).into();
        }
    }
    hello
}

impl Connection {
    /// Lets a JetStream stream store a message.
    async fn store(&mut self, place: &str, body: &[u8]) -> Result<Stored, String> {
        if self.inbox.is_none() {
            let inbox = format!("_INBOX.{:032x}", rand::random::<u128>());
            self.ask(&format!("SUB {inbox}.* 1\r\nPING\r\n"), &[]).await?;
            self.inbox = Some((inbox, 0));
        }
        let (inbox, count) = self.inbox.as_mut().expect("it is there now");
        *count += 1;
        let inbox = format!("{inbox}.{count}");
        let order = format!("PUB {place} {inbox} {}\r\n", body.len());
        self.write(&[order.as_bytes(), body, b"\r\n"]).await?;
        loop {
            let Said::Message(answer) = self.read().await? else { continue };
            if answer.subject != inbox {
                continue;
            }
            if answer.status.contains(" 503") {
                return Err(format!("no JetStream stream has the subject {place}"));
            }
            // Another subscriber of the subject may have answered.
            match serde_json::from_slice::<Stored>(&answer.text) {
                Ok(Stored { error: Some(Refusal { description }), .. }) => {
                    return Err(format!("the stream did not store the message: {description}"));
                }
                Ok(stored) if !stored.stream.is_empty() => return Ok(stored),
                Ok(_) | Err(_) => {}
            }
        }
    }

    async fn write(&mut self, parts: &[&[u8]]) -> Result<(), String> {
        for part in parts {
            self.stream.write_all(part).await.map_err(broken)?;
        }
        self.stream.flush().await.map_err(broken)
    }

    /// Sends lines that end with a `PING`, and waits until the server has processed them.
    async fn ask(&mut self, line: &str, more: &[&[u8]]) -> Result<(), String> {
        self.write(&[&[line.as_bytes()], more].concat()).await?;
        while !matches!(self.read().await?, Said::Pong) {}
        Ok(())
    }

    /// Returns the next line from the server, or fails if it is an error.
    async fn read(&mut self) -> Result<Said, String> {
        loop {
            let line = read_line(&mut self.stream).await?;
            let mut words = line.split_ascii_whitespace();
            match words.next().unwrap_or_default().to_ascii_uppercase().as_str() {
                "PONG" => return Ok(Said::Pong),
                "PING" => self.write(&[b"PONG\r\n"]).await?,
                "-ERR" => {
                    let text = line[4..].trim().trim_matches('\'');
                    return Err(format!("the server returned an error: {text}"));
                }
                kind @ ("MSG" | "HMSG") => {
                    let subject = words.next().unwrap_or_default().to_owned();
                    let len = words.next_back().and_then(|len| len.parse().ok());
                    let headers_len = match kind {
                        "HMSG" => words.next_back().and_then(|len| len.parse().ok()),
                        _ => Some(0),
                    };
                    return self.message(subject, headers_len, len).await;
                }
                // Updates about the cluster, and lines that a later version may add.
                _ => {}
            }
        }
    }

    async fn message(
        &mut self,
        subject: String,
        headers_len: Option<usize>,
        len: Option<usize>,
    ) -> Result<Said, String> {
        let lens = headers_len.zip(len).filter(|(headers, all)| headers <= all);
        let (headers_len, len) = lens
            .filter(|(_, len)| *len <= ANSWER_LEN_MAX)
            .ok_or("the server sent an invalid message")?;
        let mut headers = vec![0; len + 2];
        self.stream.read_exact(&mut headers).await.map_err(broken)?;
        headers.truncate(len);
        let text = headers.split_off(headers_len);
        let headers = String::from_utf8_lossy(&headers);
        let status = headers.lines().next().unwrap_or_default().to_owned();
        Ok(Said::Message(Answer { subject, status, text }))
    }
}

fn broken(error: std::io::Error) -> String {
    format!("connection interrupted: {error}")
}

async fn read_line(stream: &mut (impl AsyncBufReadExt + Unpin)) -> Result<String, String> {
    let mut line = Vec::new();
    stream.take(LINE_LEN_MAX).read_until(b'\n', &mut line).await.map_err(broken)?;
    match line.ends_with(b"\n") {
        true => Ok(String::from_utf8_lossy(&line).trim_end().to_owned()),
        false => Err("connection closed by the server".to_owned()),
    }
}

/// Returns a part of a URL with its `%` escapes decoded.
fn unescape(text: &str) -> String {
    let mut parts = text.split('%');
    let mut bytes = parts.next().unwrap_or_default().as_bytes().to_vec();
    for part in parts {
        let code = part.get(..2).and_then(|code| u8::from_str_radix(code, 16).ok());
        bytes.push(code.unwrap_or(b'%'));
        bytes.extend_from_slice(&part.as_bytes()[if code.is_some() { 2 } else { 0 }..]);
    }
    String::from_utf8_lossy(&bytes).into_owned()
}
