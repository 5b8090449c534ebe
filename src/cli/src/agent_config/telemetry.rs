//! The settings for telemetry: Prometheus, StatsD and OpenTelemetry.

use cronclave_config::settings::Settings;
use cronclave_process::exit::ExitError;
use cronclave_telemetry::TelemetryConfig;
use cronclave_telemetry::statsd::{Dialect, Target};

use crate::addr;
use crate::agent_config::{Surroundings, address};

/// Default port of StatsD.
const STATSD_PORT: u16 = 8125;

/// Default port of `metrics-addr`.
const METRICS_PORT: u16 = 9422;

/// Reads `metrics-addr`, `enable-prometheus`, `statsd-addr`, `dog-statsd-*` and `otel-endpoint`.
pub(super) fn read(
    settings: &Settings,
    around: &Surroundings,
) -> Result<TelemetryConfig, ExitError> {
    let metrics = &settings.metrics_addr;
    let addr = metrics.optional().map(|_| address(metrics, around, METRICS_PORT, 0));
    let tag = |tag: &String| match tag.trim().split_once(':') {
        Some((key, value)) => (key.to_owned(), value.to_owned()),
        None => (String::new(), tag.trim().to_owned()),
    };
    let tags = settings.dog_statsd_tags.list().iter().map(tag).filter(|(_, tag)| !tag.is_empty());
    let mut statsd = Vec::new();
    for (setting, dialect) in [
        (&settings.statsd_addr, Dialect::Words),
        (&settings.dog_statsd_addr, Dialect::Tags(tags.collect())),
    ] {
        let Some(addr) = setting.optional() else { continue };
        let split = addr::split_host_port(addr, STATSD_PORT, 1);
        let (host, port) = split.map_err(|right| setting.wrong(right))?;
        statsd.push(Target { addr: addr::join_host_port(&host, port), dialect });
    }
    Ok(TelemetryConfig {
        addr: addr.transpose()?,
        has_dkron_names: settings.enable_prometheus.get()?,
        statsd,
        traces: settings.otel_endpoint.optional().map(str::to_owned),
    })
}
