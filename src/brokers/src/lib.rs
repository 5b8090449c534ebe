//! Clients for Kafka, NATS, RabbitMQ, Google Cloud Pub/Sub and gRPC servers: [`Brokers`].
//!
//! Connections are kept for a while for further executions, and only one execution at a time uses a
//! connection. Each client but that for Pub/Sub is a feature of this crate.

#[cfg(feature = "grpc")]
mod grpc;
#[cfg(feature = "kafka")]
mod kafka;
#[cfg(feature = "nats")]
mod nats;
#[cfg(feature = "rabbitmq")]
mod network;
#[cfg(any(feature = "grpc", feature = "kafka", feature = "nats", feature = "rabbitmq"))]
mod pool;
mod pubsub;
#[cfg(feature = "rabbitmq")]
mod rabbitmq;

use cronclave_jobs::executors::{MessageSettings, Service};
use cronclave_net::outbound::Clients;
use futures_util::future::BoxFuture;

/// Connections of a node to message brokers and gRPC servers.
#[derive(Debug, Default)]
pub struct Brokers {
    #[cfg(feature = "grpc")]
    grpc: pool::Pool<grpc::Connection>,
    #[cfg(feature = "kafka")]
    kafka: pool::Pool<kafka::Connection>,
    #[cfg(feature = "nats")]
    nats: pool::Pool<nats::Connection>,
    #[cfg(feature = "rabbitmq")]
    rabbitmq: pool::Pool<rabbitmq::Connection>,
    google: pubsub::Google,
}

impl Brokers {
    /// Sends a message, and returns where it went or what the answer was. The future is boxed, so
    /// that the clients are compiled in this crate and not in the caller's.
    ///
    /// # Errors
    /// If the server cannot be reached or rejects the message, or this build has no client for it.
    pub fn send<'a>(
        &'a self,
        service: Service,
        settings: &'a MessageSettings,
        clients: &'a Clients,
    ) -> BoxFuture<'a, Result<String, String>> {
        Box::pin(self.send_with_client(service, settings, clients))
    }

    async fn send_with_client(
        &self,
        service: Service,
        settings: &MessageSettings,
        clients: &Clients,
    ) -> Result<String, String> {
        match service {
            #[cfg(feature = "grpc")]
            Service::Grpc => self.grpc.send(settings).await,
            #[cfg(feature = "kafka")]
            Service::Kafka => self.kafka.send(settings).await,
            #[cfg(feature = "nats")]
            Service::Nats => self.nats.send(settings).await,
            #[cfg(feature = "rabbitmq")]
            Service::RabbitMq => self.rabbitmq.send(settings).await,
            Service::PubSub => self.google.send(clients, settings).await,
            #[cfg(not(all(
                feature = "grpc",
                feature = "kafka",
                feature = "nats",
                feature = "rabbitmq"
            )))]
            Service::Grpc | Service::Kafka | Service::Nats | Service::RabbitMq => {
                Err(format!("the agent on this node was built without {} support", service.name()))
            }
        }
    }
}
