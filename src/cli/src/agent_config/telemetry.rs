//! The settings for telemetry: Prometheus, StatsD and OpenTelemetry.

use cronclave_process::exit::ExitError;
use cronclave_telemetry::TelemetryConfig;
use cronclave_telemetry::statsd::{Dialect, Target};

use crate::addr;
use crate::agent_config::{Of, Surroundings, address};

/// Default port of StatsD.
const STATSD_PORT: u16 = 8125;

/// Default port of `metrics-addr`.
const METRICS_PORT: u16 = 9422;

/// Reads `metrics-addr`, `enable-prometheus`, `statsd-addr`, `dog-statsd-*` and `otel-endpoint`.
pub(super) fn read(of: &Of<'_>, around: &Surroundings) -> Result<TelemetryConfig, ExitError> {
    let text = |name: &str| Some(of.text(name)).filter(|text| !text.is_empty());
    let addr = text("metrics-addr").map(|_| address(of, around, "metrics-addr", METRICS_PORT, 0));
    let tag = |tag: &String| match tag.trim().split_once(':') {
        Some((key, value)) => (key.to_owned(), value.to_owned()),
        None => (String::new(), tag.trim().to_owned()),
    };
    let tags = of.list("dog-statsd-tags").iter().map(tag).filter(|(_, tag)| !tag.is_empty());
    let mut statsd = Vec::new();
    for (name, dialect) in
        [("statsd-addr", Dialect::Words), ("dog-statsd-addr", Dialect::Tags(tags.collect()))]
    {
        let Some(addr) = text(name) else { continue };
        let split = addr::split_host_port(addr, STATSD_PORT, 1);
        let (host, port) = split.map_err(|right| of.wrong_text(name, right))?;
        statsd.push(Target { addr: addr::join_host_port(&host, port), dialect });
    }
    Ok(TelemetryConfig {
        addr: addr.transpose()?,
        has_dkron_names: of.switch("enable-prometheus")?,
        statsd,
        traces: text("otel-endpoint").map(str::to_owned),
    })
}
