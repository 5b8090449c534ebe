//! Sends lines of outputs with the Fluentd forward protocol, which Fluent Bit also supports:
//! [`Fluent`].

use std::io::ErrorKind;

use rmp_serde::decode::Error;
use serde::{Deserialize, Serialize};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;
use tokio::time::timeout;

use super::lines::{About, Line, TIMEOUT};

/// Longest answer that is read.
const ANSWER_LEN_MAX: usize = 4 << 10;

/// A server, and the connection to it if there is one.
#[derive(Debug)]
pub(super) struct Fluent {
    pub(super) host: String,
    pub(super) port: u16,
    pub(super) tag: String,
    pub(super) stream: Option<TcpStream>,
}

#[derive(Serialize)]
struct Record<'a> {
    host: &'a str,
    job_name: &'a str,
    execution: &'a str,
    message: &'a str,
}

/// The ID that the server returns after it has received the lines.
#[derive(Serialize)]
struct Options {
    chunk: String,
}

#[derive(Deserialize)]
struct Answer {
    ack: String,
}

impl Fluent {
    /// Sends `lines`. If they are accepted, the list is empty afterwards.
    pub(super) async fn take(
        &mut self,
        about: &About,
        lines: &mut Vec<Line>,
    ) -> Result<(), String> {
        let sent = timeout(TIMEOUT, self.send(about, lines)).await;
        let sent = sent.unwrap_or_else(|_| Err("no answer".to_owned()));
        if sent.is_ok() {
            lines.clear();
        } else {
            self.stream = None;
        }
        sent
    }

    async fn send(
        &mut self,
        About { spec, host, .. }: &About,
        lines: &[Line],
    ) -> Result<(), String> {
        let first = lines.first().map_or(0, |line| line.number);
        let chunk = format!("{}/{}/{host}/{first}", spec.job, spec.execution);
        let (job_name, execution) = (spec.job.as_str(), spec.execution.to_string());
        let record = |message| Record { host, job_name, execution: &execution, message };
        let entries = lines.iter().map(|line| (line.at.as_secs(), record(&line.text)));
        let entries: Vec<_> = entries.collect();
        let message = (&self.tag, entries, Options { chunk: chunk.clone() });
        let message = rmp_serde::to_vec_named(&message).map_err(|error| error.to_string())?;
        let stream = match &mut self.stream {
            Some(stream) => stream,
            none => {
                let stream = TcpStream::connect((self.host.as_str(), self.port)).await;
                none.insert(stream.map_err(|error| format!("cannot connect: {error}"))?)
            }
        };
        stream.write_all(&message).await.map_err(|error| error.to_string())?;
        let mut answer = Vec::new();
        loop {
            let len = stream.read_buf(&mut answer).await.map_err(|error| error.to_string())?;
            match rmp_serde::from_slice::<Answer>(&answer) {
                Ok(answer) if answer.ack == chunk => return Ok(()),
                Err(Error::InvalidMarkerRead(error) | Error::InvalidDataRead(error))
                    if error.kind() == ErrorKind::UnexpectedEof
                        && len > 0
                        && answer.len() < ANSWER_LEN_MAX => {}
                Ok(_) | Err(_) if len == 0 => return Err("connection interrupted".to_owned()),
                Ok(_) | Err(_) => {
                    return Err("the server does not support this protocol".to_owned());
                }
            }
        }
    }
}
