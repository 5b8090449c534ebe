//! The executors that send one message: `grpc`, `kafka`, `nats`, `rabbitmq` and `gcppubsub`
//! ([`carry_out`]).
//!
//! An execution succeeds when the server has confirmed the message, or has answered the call.

use std::future::Future;
use std::sync::Arc;

use cronclave_brokers::Brokers;
use cronclave_jobs::executors::{MessageSettings, Service};
use cronclave_jobs::model::execution::RunResult;
use cronclave_net::outbound::Clients;
use tokio::sync::oneshot;

use super::outputs::Outputs;
use super::run_values::Marked;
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
    let parsed = filled(&task, |config| service.parse(config));
    let settings = match parsed.and_then(|(parsed, marked)| with_values(service, parsed, &marked)) {
        Ok(settings) => settings,
        Err(reason) => return failed(reason),
    };
    let written = Written::begin(outputs, &task);
    let talk = async {
        let place = brokers.send(service, &settings, clients).await?;
        written.push(format!("{place}\n").as_bytes()).await;
        // A method of gRPC can give several responses, each on its own line.
        written.read_response(place.lines().next().unwrap_or_default().as_bytes());
        Ok(())
    };
    let ended = within(&task, settings.timeout, killed, on_start, talk).await;
    written.end(ended.map_err(|error| error.to_string()))
}

/// Inserts the values of the run into a message.
fn with_values(
    service: Service,
    mut settings: MessageSettings,
    marked: &Marked<'_>,
) -> Result<MessageSettings, String> {
    if service == Service::Grpc {
        settings.attributes.iter().try_for_each(|(name, text)| marked.check_header(name, text))?;
    }
    let texts = settings.attributes.values_mut().chain(&mut settings.key);
    marked.insert(texts.chain([&mut settings.rabbit.message_id]));
    settings.body = match String::from_utf8(settings.body) {
        Ok(mut text) => {
            marked.insert([&mut text]);
            text.into_bytes()
        }
        // A body that was given as base64 has no references.
        Err(error) => error.into_bytes(),
    };
    Ok(settings)
}
