//! Exports ended runs as OpenTelemetry spans with OTLP: [`export`].
//!
//! Every server learns about all ended runs, and only the leader exports them. A run that ends
//! during a change of leader may be exported twice, with the same IDs, or not at all. An API call
//! that starts a run is exported by the server that has answered it, in the trace of its caller.

use std::time::Duration;

use cronclave_base::id::ClusterId;
use cronclave_base::time::Wall;
use cronclave_core::node::io::Event;
use cronclave_handle::client::Client;
use cronclave_handle::event_feed::{Feed, RunCall};
use cronclave_jobs::executors::redact::without_password;
use cronclave_jobs::model::execution::{Execution, Outcome, Trigger};
use cronclave_schedule::id::ExecutionId;
use cronclave_scheduler::dispatch::trace::TraceId;
use futures_util::future::BoxFuture;
use opentelemetry_proto::tonic::collector::trace::v1::ExportTraceServiceRequest;
use opentelemetry_proto::tonic::common::v1::any_value::Value;
use opentelemetry_proto::tonic::common::v1::{AnyValue, InstrumentationScope, KeyValue};
use opentelemetry_proto::tonic::resource::v1::Resource;
use opentelemetry_proto::tonic::trace::v1::span::{Event as Moment, Link, SpanKind};
use opentelemetry_proto::tonic::trace::v1::status::StatusCode;
use opentelemetry_proto::tonic::trace::v1::{ResourceSpans, ScopeSpans, Span, Status};
use tokio::sync::broadcast::error::RecvError;
use tokio::sync::{mpsc, watch};
use tokio::time::{Instant, sleep_until};

use super::otlp::Collector;
use super::status;

/// How long spans are collected before they are sent.
const GATHERED_FOR: Duration = Duration::from_secs(5);

/// Largest number of spans in one message.
const SPANS_MAX: usize = 512;

/// Number of messages that wait while the collector is down: five minutes of small ones.
const QUEUED_MAX: usize = 64;

/// Variable with the name of the service.
const SERVICE: &str = "OTEL_SERVICE_NAME";

/// Exports all runs that end while `node` is the leader to `endpoint`, for ever. The future is
/// boxed, so that the gRPC client is compiled in this crate and not in the caller's.
pub fn export(node: Client, feed: Feed, endpoint: String) -> BoxFuture<'static, ()> {
    export_until(node, feed, endpoint, watch::channel(()).1)
}

/// As [`export`], until `stop` changes. Then it sends what it has gathered, and drops `stop`.
pub fn export_until(
    node: Client,
    feed: Feed,
    endpoint: String,
    stop: watch::Receiver<()>,
) -> BoxFuture<'static, ()> {
    Box::pin(export_runs(node, feed, endpoint, stop))
}

async fn export_runs(node: Client, feed: Feed, endpoint: String, mut stop: watch::Receiver<()>) {
    let collector = Collector::new(&endpoint, |name| std::env::var(name).ok());
    let endpoint = without_password(&endpoint);
    let endpoint = endpoint.as_ref();
    let collector = match collector {
        Ok(collector) => collector,
        Err(error) => return tracing::error!(endpoint, error, "cannot send traces"),
    };
    let (queue, mut queued) = mpsc::channel(QUEUED_MAX);
    let send = async {
        while let Some(request) = queued.recv().await {
            if let Err(error) = collector.send(&request).await {
                tracing::warn!(endpoint, error, "cannot send traces");
            }
        }
    };
    tokio::join!(gather(node, feed, queue, &mut stop), send);
}

/// Turns the events of a node into messages with spans.
async fn gather(
    node: Client,
    feed: Feed,
    queue: mpsc::Sender<ExportTraceServiceRequest>,
    stop: &mut watch::Receiver<()>,
) {
    let (mut events, mut calls) = (feed.listen(None).next, feed.calls());
    let (mut own, mut cluster, mut leads) = (String::new(), None, false);
    if let Some(status) = status(&node).await {
        (own, cluster, leads) = (status.name.to_string(), status.cluster, status.is_leader);
    }
    let (mut spans, mut until) = (Vec::new(), None);
    loop {
        let due = until.unwrap_or_else(|| Instant::now() + GATHERED_FOR);
        let published = tokio::select! {
            // The last events come before the stop.
            biased;
            published = events.recv() => Some(published),
            Ok(called) = calls.recv() => {
                if cluster.is_none() {
                    cluster = status(&node).await.and_then(|status| status.cluster);
                }
                spans.extend(cluster.map(|cluster| call(cluster, &called)));
                None
            }
            Ok(()) = stop.changed() => break,
            () = sleep_until(due) => None,
        };
        match published {
            Some(Ok(published)) => {
                if let Event::LeadershipWon(_) = &published.event {
                    leads = true;
                } else if let Event::LeadershipLost(_) = &published.event {
                    leads = false;
                } else if let (Event::RunEnded(execution), true) = (&published.event, leads) {
                    // A node that is starting may be the leader before it belongs to a cluster.
                    if cluster.is_none() {
                        cluster = status(&node).await.and_then(|status| status.cluster);
                    }
                    spans.extend(cluster.map(|cluster| span(cluster, execution)));
                }
            }
            Some(Err(RecvError::Lagged(count))) => {
                tracing::warn!(count, "too many events: the traces of some runs are missing");
            }
            Some(Err(RecvError::Closed)) => break,
            None => {}
        }
        if spans.is_empty() {
            continue;
        }
        let is_due = until.is_some_and(|until| until <= Instant::now());
        if is_due || spans.len() >= SPANS_MAX {
            let count = spans.len();
            if queue.try_send(request(&own, std::mem::take(&mut spans))).is_err() {
                tracing::warn!(count, "dropped spans, because too many wait for the collector");
            }
            until = None;
        } else if until.is_none() {
            until = Some(Instant::now() + GATHERED_FOR);
        }
    }
    if !spans.is_empty() {
        // The receiver lives as long as this sender.
        let _ = queue.send(request(&own, spans)).await;
    }
}

fn request(node: &str, spans: Vec<Span>) -> ExportTraceServiceRequest {
    let service = std::env::var(SERVICE).unwrap_or_else(|_| "cronclave".to_owned());
    let version = env!("CARGO_PKG_VERSION").to_owned();
    let attributes = vec![
        text("service.name", service),
        text("service.instance.id", node.to_owned()),
        text("service.version", version.clone()),
    ];
    let name = "cronclave".to_owned();
    let scope = InstrumentationScope { name, version, ..InstrumentationScope::default() };
    let resource_spans = vec![ResourceSpans {
        resource: Some(Resource { attributes, ..Resource::default() }),
        scope_spans: vec![ScopeSpans { scope: Some(scope), spans, ..ScopeSpans::default() }],
        ..ResourceSpans::default()
    }];
    ExportTraceServiceRequest { resource_spans }
}

/// Returns an execution as a span, from its scheduled time to its end. The span of a step is a
/// child of that of its run.
fn span(cluster: ClusterId, execution: &Execution) -> Span {
    let trace = TraceId::of(cluster, execution.run());
    let end = execution.finished_at.unwrap_or(execution.claimed_at);
    let start = match execution.trigger {
        Trigger::Schedule => execution.due,
        Trigger::Manual | Trigger::Retry | Trigger::Parent => execution.not_before,
    };
    let (parent, cause) = match (execution.trigger, execution.course.after) {
        (Trigger::Retry, Some(before)) => (Some(trace.span(before)), None),
        _ if execution.course.step.is_some() => (Some(trace.span(execution.run())), None),
        (Trigger::Parent, cause) => (None, cause),
        _ => (None, None),
    };
    let mut attributes = vec![
        text("cronclave.job", execution.job.to_string()),
        text("cronclave.execution", execution.id.to_string()),
        text("cronclave.outcome", execution.outcome.as_str().to_owned()),
        text("cronclave.trigger", execution.trigger.as_str().to_owned()),
        number("cronclave.attempt", execution.attempt.into()),
    ];
    attributes
        .extend(execution.node.iter().map(|node| text("cronclave.node", node.name.to_string())));
    let step = execution.course.step.as_ref().map(|step| &step.name);
    attributes.extend(step.map(|step| text("cronclave.step", step.clone())));
    attributes.extend(execution.exit_code.map(|code| number("process.exit_code", code.into())));
    let started = execution.started_at.map(|at| Moment {
        time_unix_nano: nanos(at),
        name: "started".to_owned(),
        ..Moment::default()
    });
    Span {
        trace_id: trace.bytes().to_vec(),
        span_id: trace.span(execution.id).to_be_bytes().to_vec(),
        parent_span_id: parent.map(|parent| parent.to_be_bytes().to_vec()).unwrap_or_default(),
        name: step
            .map_or_else(|| execution.job.to_string(), |step| format!("{}/{step}", execution.job)),
        kind: SpanKind::Internal.into(),
        start_time_unix_nano: nanos(start.min(end)),
        end_time_unix_nano: nanos(end),
        attributes,
        events: started.into_iter().collect(),
        links: cause.map(|run| link(cluster, run)).into_iter().collect(),
        status: Some(Status {
            message: execution.reason.clone(),
            code: code(execution.outcome).into(),
        }),
        ..Span::default()
    }
}

/// Returns an API call that started a run as a span, from its arrival to when the run was in the
/// log.
fn call(cluster: ClusterId, called: &RunCall) -> Span {
    let caller = called.parent.as_deref().and_then(context);
    // Without a trace of the caller, the call belongs to the trace of its run.
    let trace_id = TraceId::of(cluster, called.run).bytes();
    let (trace_id, parent) = caller.map_or((trace_id, None), |(trace, span)| (trace, Some(span)));
    Span {
        trace_id: trace_id.to_vec(),
        span_id: rand::random::<[u8; 8]>().to_vec(),
        parent_span_id: parent.map(|parent| parent.to_vec()).unwrap_or_default(),
        name: "POST /v1/jobs/:job/run".to_owned(),
        kind: SpanKind::Server.into(),
        start_time_unix_nano: nanos(called.begun.min(called.ended)),
        end_time_unix_nano: nanos(called.ended),
        attributes: vec![
            text("cronclave.job", called.job.to_string()),
            text("cronclave.execution", called.run.to_string()),
        ],
        links: vec![link(cluster, called.run)],
        ..Span::default()
    }
}

/// Parses the IDs of trace and span in a `traceparent` header: `00-TRACE-SPAN-FLAGS`.
fn context(header: &str) -> Option<([u8; 16], [u8; 8])> {
    let mut parts = header.trim().split('-').skip(1);
    let mut next = |len| parts.next().filter(|part| part.len() == len);
    let trace = u128::from_str_radix(next(32)?, 16).ok().filter(|id| *id > 0)?;
    let span = u64::from_str_radix(next(16)?, 16).ok().filter(|id| *id > 0)?;
    Some((trace.to_be_bytes(), span.to_be_bytes()))
}

/// Returns a link to the first execution of a run.
fn link(cluster: ClusterId, run: ExecutionId) -> Link {
    let trace = TraceId::of(cluster, run);
    let span_id = trace.span(run).to_be_bytes().to_vec();
    Link { trace_id: trace.bytes().to_vec(), span_id, ..Link::default() }
}

fn code(outcome: Outcome) -> StatusCode {
    match outcome {
        Outcome::Succeeded => StatusCode::Ok,
        Outcome::Failed | Outcome::Lost | Outcome::Cancelled | Outcome::Missed => StatusCode::Error,
        Outcome::Skipped | Outcome::Claimed | Outcome::Running | Outcome::Waiting => {
            StatusCode::Unset
        }
    }
}

fn nanos(at: Wall) -> u64 {
    u64::try_from(at.as_micros()).unwrap_or_default().saturating_mul(1_000)
}

fn text(key: &str, value: String) -> KeyValue {
    attribute(key, Value::StringValue(value))
}

fn number(key: &str, value: i64) -> KeyValue {
    attribute(key, Value::IntValue(value))
}

fn attribute(key: &str, value: Value) -> KeyValue {
    let value = Some(AnyValue { value: Some(value) });
    KeyValue { key: key.to_owned(), value, ..KeyValue::default() }
}

#[cfg(test)]
mod tests {
    use cronclave_base::id::LogIndex;
    use cronclave_schedule::id::JobName;

    use super::*;

    #[test]
    fn a_call_stands_in_the_trace_of_its_caller_and_points_to_the_run() {
        let run = ExecutionId { claim: LogIndex(7), slot: 0 };
        let header = "00-0af7651916cd43dd8448eb211c80319c-b7ad6b7169203331-01";
        let span = |parent: &str| {
            let (job, at) = (JobName::new("a").unwrap(), Wall::from_secs(60));
            let parent = Some(parent.to_owned());
            call(ClusterId(3), &RunCall { job, run, parent, begun: at, ended: at })
        };
        let own = TraceId::of(ClusterId(3), run);
        let joined = span(header);
        assert_eq!((joined.trace_id[0], joined.parent_span_id[0]), (0x0a, 0xb7));
        assert_eq!(joined.links[0].trace_id, own.bytes());
        for broken in ["", "00-0-0-01", "00-00000000000000000000000000000000-b7ad6b7169203331-01"] {
            let alone = span(broken);
            assert_eq!((alone.trace_id, alone.parent_span_id), (own.bytes().to_vec(), Vec::new()));
        }
    }
}
