//! Sends spans to a collector with OTLP, over gRPC or HTTP: [`Collector`].

use std::sync::{Mutex, PoisonError};
use std::time::{Duration, Instant};

use cronclave_net::backoff::{Backoff, retry_after};
use cronclave_net::outbound::{AGE_MAX, Client, USER_AGENT, body, is_web_page};
use cronclave_net::tls;
use opentelemetry_proto::tonic::collector::trace::v1::trace_service_client::TraceServiceClient;
use opentelemetry_proto::tonic::collector::trace::v1::{
    ExportTraceServiceRequest as Export, ExportTraceServiceResponse as Exported,
};
use percent_encoding::percent_decode_str;
use prost::Message;
use prost_reflect::prost_types;
use reqwest::Url;
use reqwest::header::{CONTENT_TYPE, HeaderMap, HeaderName, HeaderValue};
use tonic::metadata::MetadataMap;
use tonic::transport::{Channel, ClientTlsConfig, Endpoint};
use tonic::{Code, Request};

/// Timeout for an answer of the collector.
const TIMEOUT: Duration = Duration::from_secs(10);

/// How long a message is sent again after transient errors.
const RETRIED_FOR: Duration = Duration::from_secs(300);

/// Path of traces below the URL of a collector, with HTTP.
const PATH: &str = "/v1/traces";

/// The codes of gRPC that the specification of OTLP calls retryable.
const TRANSIENT: [Code; 6] = [
    Code::Cancelled,
    Code::DeadlineExceeded,
    Code::Aborted,
    Code::OutOfRange,
    Code::Unavailable,
    Code::DataLoss,
];

/// Client of a collector.
pub(super) struct Collector {
    transport: Transport,
    headers: HeaderMap,
}

enum Transport {
    /// The channel has the time at which it was opened.
    Grpc(Box<Endpoint>, Mutex<(Instant, Channel)>),
    Http(Client, Url),
}

/// A failed attempt.
struct Failure {
    reason: String,
    /// The least pause before the next attempt. `None` if there must be none.
    pause: Option<Duration>,
}

/// The message `google.rpc.Status`.
#[derive(Message)]
struct Status {
    #[prost(string, tag = "2")]
    message: String,
    #[prost(message, repeated, tag = "3")]
    details: Vec<prost_types::Any>,
}

/// The message `google.rpc.RetryInfo`.
#[derive(Message)]
struct RetryInfo {
    #[prost(message, optional, tag = "1")]
    delay: Option<prost_types::Duration>,
}

impl Collector {
    /// Returns a client for `endpoint`, with the variables `OTEL_EXPORTER_OTLP_*` that `env` reads.
    /// An endpoint without a scheme uses TLS, unless they say otherwise.
    pub(super) fn new(
        endpoint: &str,
        env: impl Fn(&str) -> Option<String>,
    ) -> Result<Self, String> {
        let option = |name: &str| {
            let all = ["TRACES_", ""].map(|of| env(&format!("OTEL_EXPORTER_OTLP_{of}{name}")));
            let mut all = all.iter().flatten().map(|value| value.trim());
            all.find(|value| !value.is_empty()).unwrap_or_default().to_owned()
        };
        let url = match endpoint.contains("://") {
            true => endpoint.to_owned(),
            false if option("INSECURE").eq_ignore_ascii_case("true") => {
                format!("http://{endpoint}")
            }
            false => format!("https://{endpoint}"),
        };
        let transport = match option("PROTOCOL").to_ascii_lowercase().as_str() {
            "http/protobuf" => http(&url)?,
            "" if url.ends_with(PATH) => http(&url)?,
            "" | "grpc" => grpc(url).map_err(|error| error.to_string())?,
            other => {
                let right = "expected grpc or http/protobuf";
                return Err(format!("OTEL_EXPORTER_OTLP_PROTOCOL {other:?} is not valid: {right}"));
            }
        };
        Ok(Self { transport, headers: headers(&option("HEADERS")) })
    }

    /// Sends spans, and again after transient errors.
    ///
    /// # Errors
    /// If the collector has not accepted all of them, with the reason.
    pub(super) async fn send(&self, export: &Export) -> Result<(), String> {
        let mut backoff = Backoff::new(RETRIED_FOR);
        let mut is_logged = false;
        loop {
            let answer = self.attempt(export).await;
            match answer.map(|answer| answer.partial_success.unwrap_or_default()) {
                Ok(part) if part.rejected_spans == 0 => return Ok(()),
                Ok(part) => {
                    let (count, reason) = (part.rejected_spans, part.error_message);
                    return Err(format!("the collector rejected {count} spans: {reason}"));
                }
                Err(Failure { reason, pause: None }) => return Err(reason),
                Err(Failure { reason, pause: Some(pause) }) => {
                    if !std::mem::replace(&mut is_logged, true) {
                        tracing::warn!(error = reason, "cannot send traces yet");
                    }
                    if !backoff.wait(pause).await {
                        return Err(reason);
                    }
                }
            }
        }
    }

    async fn attempt(&self, export: &Export) -> Result<Exported, Failure> {
        match &self.transport {
            Transport::Grpc(endpoint, open) => {
                let channel = {
                    let mut open = open.lock().unwrap_or_else(PoisonError::into_inner);
                    if open.0.elapsed() >= AGE_MAX {
                        *open = (Instant::now(), endpoint.connect_lazy());
                    }
                    open.1.clone()
                };
                let mut request = Request::new(export.clone());
                *request.metadata_mut() = MetadataMap::from_headers(self.headers.clone());
                let answer = TraceServiceClient::new(channel).export(request).await;
                answer.map(tonic::Response::into_inner).map_err(|status| grpc_failure(&status))
            }
            Transport::Http(client, url) => {
                let request = client.post(url.clone()).headers(self.headers.clone());
                let request = request.header(CONTENT_TYPE, "application/x-protobuf");
                let silent =
                    |error| Failure { reason: String::from(error), pause: Some(Duration::ZERO) };
                let answer =
                    client.send(request.body(export.encode_to_vec())).await.map_err(silent)?;
                let (status, pause) = (answer.status(), retry_after(answer.headers()));
                let bytes = body(answer).await.unwrap_or_default();
                if status.is_redirection() || status.is_success() && is_web_page(&bytes) {
                    let reason = format!("status {status}: otel-endpoint is not a collector");
                    return Err(Failure { reason, pause: None });
                }
                if status.is_success() {
                    return Ok(Exported::decode(&*bytes).unwrap_or_default());
                }
                let message = Status::decode(&*bytes).unwrap_or_default().message;
                let is_transient = matches!(status.as_u16(), 429 | 502..=504);
                let pause = is_transient.then_some(pause.unwrap_or_default());
                Err(Failure { reason: format!("status {status}: {message}"), pause })
            }
        }
    }
}

fn grpc_failure(status: &tonic::Status) -> Failure {
    let details = Status::decode(status.details()).unwrap_or_default().details;
    let info = details.iter().find(|it| it.type_url.ends_with("/google.rpc.RetryInfo"));
    let asked = info.and_then(|it| RetryInfo::decode(&*it.value).ok()?.delay?.try_into().ok());
    // A status with a source does not come from the collector, but from a broken connection.
    let is_transient = TRANSIENT.contains(&status.code())
        || std::error::Error::source(status).is_some()
        || (status.code() == Code::ResourceExhausted && info.is_some());
    let reason = format!("{:?}: {}", status.code(), status.message());
    Failure { reason, pause: is_transient.then_some(asked.unwrap_or_default()) }
}

fn grpc(url: String) -> Result<Transport, tonic::transport::Error> {
    let endpoint = Endpoint::from_shared(url)?.user_agent(USER_AGENT)?;
    let endpoint = match endpoint.uri().scheme_str() {
        Some("https") => {
            endpoint.tls_config_with_verifier(ClientTlsConfig::new(), tls::machine_verifier())?
        }
        _ => endpoint,
    };
    let endpoint = endpoint.connect_timeout(TIMEOUT).timeout(TIMEOUT);
    let open = Mutex::new((Instant::now(), endpoint.connect_lazy()));
    Ok(Transport::Grpc(Box::new(endpoint), open))
}

fn http(url: &str) -> Result<Transport, String> {
    let mut url = Url::parse(url).map_err(|error| error.to_string())?;
    url.set_path(&format!("{}{PATH}", url.path().trim_end_matches('/').trim_end_matches(PATH)));
    Ok(Transport::Http(Client::new(tls::client(None)?, |it| it.timeout(TIMEOUT))?, url))
}

/// Parses `name=value,name=value` with percent-encoded values, as in W3C Baggage.
fn headers(text: &str) -> HeaderMap {
    let parse = |pair: &str| {
        let (name, value) = pair.split_once('=')?;
        let value: Vec<u8> = percent_decode_str(value.trim()).collect();
        Some((HeaderName::try_from(name.trim()).ok()?, HeaderValue::try_from(value).ok()?))
    };
    let pairs = text.split(',').map(str::trim).filter(|pair| !pair.is_empty());
    let headers: Vec<_> = pairs.map(parse).collect();
    if headers.contains(&None) {
        // The entry is not quoted, since it may be a key.
        tracing::warn!("ignored an entry of OTEL_EXPORTER_OTLP_HEADERS: expected name=value");
    }
    headers.into_iter().flatten().collect()
}

#[cfg(test)]
mod tests {
    use cronclave_net::tls::recorder::Recorder;
    use tokio::time::Instant;

    use super::*;

    fn collector(endpoint: &str, protocol: &str, headers: &str) -> Result<Collector, String> {
        Collector::new(endpoint, |name| match name {
            "OTEL_EXPORTER_OTLP_PROTOCOL" => Some(protocol.to_owned()),
            "OTEL_EXPORTER_OTLP_HEADERS" => Some(headers.to_owned()),
            _ => None,
        })
    }

    #[tokio::test]
    async fn nothing_is_sent_in_clear_to_an_endpoint_without_a_scheme() {
        let server = Recorder::start("", "HTTP/1.1 200 OK\r\n\r\n").await;
        for endpoint in [server.address.to_string(), format!("https://{}", server.address)] {
            for protocol in ["", "http/protobuf"] {
                let collector = collector(&endpoint, protocol, "").unwrap();
                let failure = collector.attempt(&Export::default()).await.unwrap_err();
                assert!(failure.pause.is_some(), "{}", failure.reason);
            }
            assert!(collector(&endpoint, "http/json", "").is_err());
        }
        assert!(server.heard_only_tls().await);
    }

    #[tokio::test]
    async fn redirect_or_web_page_is_no_delivery() {
        for answer in [
            "HTTP/1.1 302 Found\r\nlocation: /login\r\ncontent-length: 0\r\n\r\n",
            "HTTP/1.1 200 OK\r\ncontent-length: 6\r\n\r\n<html>",
        ] {
            let server = Recorder::start("", answer).await;
            let collector = collector(&format!("http://{}", server.address), "http/protobuf", "");
            let failure = collector.unwrap().attempt(&Export::default()).await.unwrap_err();
            assert!(failure.reason.ends_with("is not a collector"), "{}", failure.reason);
        }
    }

    #[test]
    fn headers_are_percent_decoded() {
        let found = headers(" Authorization = Basic%20a+b== ,,nothing,list=a%2Cb,bad=%0A");
        assert_eq!(found["authorization"], "Basic a+b==");
        assert_eq!((found["list"].as_bytes(), found.len()), (b"a,b".as_slice(), 2));
    }

    #[tokio::test]
    #[ignore = "needs a server: make test-services"]
    async fn traces_are_sent_again_only_after_transient_errors() {
        let url = |name: &str| {
            let place = std::env::var(name).expect("make test-services sets it");
            format!("http://127.0.0.1:{}", place.rsplit_once(':').unwrap().1)
        };
        let (grpc, http) = (url("CRONCLAVE_TEST_OTLP"), url("CRONCLAVE_TEST_OTLP_HTTP"));
        for (url, protocol) in [(grpc, "grpc"), (http, "http/protobuf")] {
            let send = async |answers: &str| {
                let collector = collector(&url, protocol, &format!("answers={answers}")).unwrap();
                collector.send(&Export::default()).await
            };
            let begin = Instant::now();
            assert_eq!(send("down%20throttled").await, Ok(()));
            assert!(begin.elapsed() > Duration::from_secs(1), "{protocol}");
            for last in ["invalid", "large", "partial"] {
                let error = send(last).await.unwrap_err();
                assert!(error.ends_with(last), "{protocol}: {error}");
            }
        }
    }
}
