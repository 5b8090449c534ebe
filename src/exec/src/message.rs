//! The executors that send one message: `grpc`, `kafka`, `nats`, `rabbitmq` and `gcppubsub`
//! ([`carry_out`]).
//!
//! An execution succeeds when the server has confirmed the message, or has answered the call.

use std::future::Future;
use std::sync::Arc;

use cronclave_brokers::Brokers;
use cronclave_core::executors::Service;
use cronclave_core::jobs::execution::RunResult;
use cronclave_net::outbound::Clients;
use tokio::sync::oneshot;

use super::outputs::Outputs;
use super::server_calls::{Written, filled, within};
use super::{Task, failed};

/// Sends a message, and writes to the output where it went or what the answer was. `killed` can end
/// it, and `on_start` runs at the same time.
pub(super) async fn carry_out(
    brokers: &Brokers,
    clients: &Clients,
    outputs: &Arc<Outputs>,
    service: Service,
    task: Task,
    on_start: impl Future<Output = ()>,
    killed: oneshot::Receiver<String>,
) -> RunResult {
    let settings = match filled(&task, |config| service.parse(config)) {
        Ok(settings) => settings,
        Err(reason) => return failed(reason),
    };
    let written = Written::begin(outputs, &task);
    let talk = async {
        let place = brokers.send(service, &settings, clients).await?;
        written.push(format!("{place}\n").as_bytes()).await;
        Ok(())
    };
    let ended = within(settings.timeout, killed, on_start, talk).await;
    written.end(ended)
}
