//! `GET /metrics`: metrics of this node and of the cluster, for Prometheus.

use axum::http::{HeaderMap, header};
use axum::response::{IntoResponse, Response};
use cronclave_handle::dkron_metrics::DKRON;
use cronclave_schedule::id::JobName;
use cronclave_telemetry::{Metrics, Sources};
use tokio::task::spawn_blocking;

use super::members::{fetch_members, fetch_stale, status};
use crate::ApiCall;
use crate::error::ApiError;

/// The content type of OpenMetrics.
const OPEN_METRICS: &str = "application/openmetrics-text; version=1.0.0; charset=utf-8";

/// The content type of Prometheus's own text format.
const PLAIN: &str = "text/plain; version=0.0.4; charset=utf-8";

pub(crate) async fn show(headers: HeaderMap, asked: ApiCall) -> Result<Response, ApiError> {
    let until = ApiCall::deadline();
    let status = status(&asked, until).await?;
    let members = fetch_members(&asked, until).await?;
    // A stale read, because metrics are needed most while there is no leader.
    let view = fetch_stale(&asked, until, &status).await?;
    let config = &asked.api.config;
    let sources = Sources {
        version: config.version,
        status: &status,
        members: &members,
        state: view.as_ref().map(|view| &view.state),
        counters: &config.counters,
        resources: &config.resources,
        has_dkron_names: config.has_dkron_names,
    };
    let is_of_teams = asked.caller.role.is_of_teams();
    let metrics = match is_of_teams {
        true => Metrics::without_process(sources, asked.api.now()),
        false => Metrics::of(sources, asked.api.now()),
    };
    let is_plain =
        quality(&headers, "text/plain") > quality(&headers, "application/openmetrics-text");
    // In OpenMetrics a metric is a counter only if its name ends in `_total`.
    let (kind, counter, mut text) = match is_plain {
        true => (PLAIN, "counter", metrics.into_plain_text()),
        false => (OPEN_METRICS, "unknown", metrics.into_text()),
    };
    if config.has_dkron_names && !is_of_teams {
        let limited = view.filter(|_| asked.caller.role.is_narrow());
        let is_shown =
            move |job: &JobName| limited.as_ref().is_none_or(|view| view.state.job(job).is_some());
        // It fails only during shutdown.
        let more = spawn_blocking(move || DKRON.text(counter, is_shown)).await;
        text.insert_str(0, &more.unwrap_or_default());
    }
    Ok(([(header::CONTENT_TYPE, kind), (header::VARY, "accept")], text).into_response())
}

/// Returns the weight from 0 to 1 that the header `Accept` gives to a media type by its name.
fn quality(headers: &HeaderMap, wanted: &str) -> f32 {
    let lists = headers.get_all(header::ACCEPT).iter().filter_map(|list| list.to_str().ok());
    let weights = lists.flat_map(|list| list.split(',')).filter_map(|entry| {
        let mut parts = entry.split(';').map(str::trim);
        let is_it = parts.next()?.eq_ignore_ascii_case(wanted);
        is_it.then(|| parts.find_map(|part| part.strip_prefix("q=")?.parse().ok()).unwrap_or(1.0))
    });
    weights.fold(0.0, f32::max)
}
