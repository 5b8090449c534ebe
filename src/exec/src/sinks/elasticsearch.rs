//! Stores lines of outputs as documents in Elasticsearch or OpenSearch: [`Elasticsearch`].

use chrono::SecondsFormat;
use cronclave_formats::wording::counted;
use cronclave_handle::counters::RUNS;
use cronclave_net::outbound::{Client, describe_error};
use cronclave_net::url::below;
use reqwest::StatusCode;
use serde_json::{Value, json};

use super::lines::{About, Line, TIMEOUT};

/// A cluster, and the index for the documents.
#[derive(Debug)]
pub(super) struct Elasticsearch {
    pub(super) client: Client,
    /// Its servers. Requests go to the first one.
    pub(super) urls: Vec<String>,
    pub(super) index: String,
}

impl Elasticsearch {
    /// Stores `lines`, and leaves those in it that can be retried later.
    pub(super) async fn take(
        &mut self,
        about: &About,
        lines: &mut Vec<Line>,
    ) -> Result<(), String> {
        let body: String = lines.iter().map(|line| documents(about, line)).collect();
        let url = below(&self.urls[0], &format!("{}/_bulk", self.index));
        let url = url.inspect_err(|_| self.urls.rotate_left(1))?;
        let request = self.client.post(url).timeout(TIMEOUT).body(body);
        let answer = self.client.send(request.header("content-type", "application/x-ndjson")).await;
        let answer = match answer {
            Ok(answer) if answer.status().is_success() => {
                answer.json::<Value>().await.map_err(describe_error)
            }
            Ok(answer) => {
                self.urls.rotate_left(1);
                let status = answer.status();
                if status.is_client_error() && status != StatusCode::TOO_MANY_REQUESTS {
                    return give_up(lines, format!("status {status}"));
                }
                return Err(format!("status {status}"));
            }
            Err(error) => Err(error.into()),
        };
        let answer = answer.inspect_err(|_| self.urls.rotate_left(1))?;
        // The answer reports success even if no document was stored: each document has its own
        // status.
        let status = |at: usize| answer["items"][at]["create"]["status"].as_u64();
        if !(0..lines.len()).all(|at| status(at).is_some()) {
            self.urls.rotate_left(1);
            return Err("the answer does not confirm the documents: check the url".to_owned());
        }
        let status = |at: usize| status(at).unwrap_or_default();
        let is_stored = |status: u64| status < 300 || status == 409;
        let refused = (0..lines.len()).find(|at| !is_stored(status(*at)));
        let Some(refused) = refused else {
            lines.clear();
            return Ok(());
        };
        let reason = &answer["items"][refused]["create"]["error"];
        let reason = format!("{}: {}", reason["type"], reason["reason"]);
        let (mut at, mut lost) = (0, 0);
        lines.retain(|_| {
            let status = status(at);
            at += 1;
            let is_busy = status == 429 || status >= 500;
            lost += usize::from(!is_busy && !is_stored(status));
            is_busy
        });
        if lost > 0 {
            let execution = about.spec.execution;
            RUNS.untaken.add(1);
            tracing::warn!(
                %execution,
                lines = lost,
                reason,
                "a processor rejected lines of the output"
            );
        }
        if lines.is_empty() { Ok(()) } else { Err(reason) }
    }
}

/// Drops all lines after an error that a retry cannot fix.
fn give_up(lines: &mut Vec<Line>, reason: String) -> Result<(), String> {
    let reason = format!("{reason}, {} dropped", counted(lines.len(), "line", "lines"));
    lines.clear();
    Err(reason)
}

/// Returns the bulk action and the document for a line. Its ID ensures that it is stored once,
/// however often it is sent.
fn documents(About { spec, host, .. }: &About, line: &Line) -> String {
    let (job, execution, number) = (&spec.job, spec.execution, line.number);
    let id = format!("{job}/{}/{execution}/{host}/{number}", spec.due);
    let order = json!({ "create": { "_id": id } });
    let document = json!({
        "@timestamp": line.at.to_utc().map(|at| at.to_rfc3339_opts(SecondsFormat::Millis, true)),
        "job_name": job,
        "execution": execution.to_string(),
        "host": host,
        "message": line.text,
    });
    format!("{order}\n{document}\n")
}
