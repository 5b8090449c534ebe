//! The tasks beside a running node, such as its reports to other systems: [`Background`].

use std::time::Duration;

use cronclave_config::AgentConfig;
use cronclave_handle::dkron_metrics::DKRON;
#[cfg(feature = "grpc")]
use cronclave_telemetry::traces;
use cronclave_telemetry::{Observed, TelemetryConfig, statsd, systemd};
use tokio::runtime::Handle;
use tokio::sync::watch;
use tokio::task::JoinSet;
use tokio::time::timeout;

/// The longest time that a stop waits for the collector to take the last traces.
const FLUSH_TIMEOUT: Duration = Duration::from_secs(5);

/// Tasks that are aborted when this is dropped.
pub(super) struct Background {
    tasks: JoinSet<()>,
    workers: Handle,
    /// Announces the end. A task keeps its receiver until it has sent its last data.
    stop: watch::Sender<()>,
}

impl Background {
    /// Starts the reports to the service manager, statsd, and a trace collector.
    pub(super) fn report_to_others(
        config: &AgentConfig,
        observed: Observed,
        workers: &Handle,
    ) -> Self {
        let mut it =
            Self { tasks: JoinSet::new(), workers: workers.clone(), stop: watch::Sender::new(()) };
        let TelemetryConfig { has_dkron_names, statsd, traces, .. } = &config.services.telemetry;
        if *has_dkron_names {
            DKRON.enable();
        }
        it.spawn(systemd::report(observed.clone()));
        if !statsd.is_empty() {
            it.spawn(statsd::report(observed.clone(), statsd.clone(), *has_dkron_names));
        }
        if let (Some(endpoint), true) = (traces.clone(), config.server) {
            #[cfg(feature = "grpc")]
            it.spawn(traces::export_until(
                observed.node,
                observed.feed,
                endpoint,
                it.stop.subscribe(),
            ));
            #[cfg(not(feature = "grpc"))]
            tracing::warn!(
                endpoint,
                "traces are not sent, because this program was built without gRPC"
            );
        }
        it
    }

    pub(super) fn spawn(&mut self, task: impl Future<Output = ()> + Send + 'static) {
        self.tasks.spawn_on(task, &self.workers);
    }

    /// Lets the last traces go out, and ends all tasks.
    pub(super) async fn end(self) {
        self.stop.send_replace(());
        if timeout(FLUSH_TIMEOUT, self.stop.closed()).await.is_err() {
            tracing::warn!("the collector has not taken the last traces in time");
        }
    }
}
