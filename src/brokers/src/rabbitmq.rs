//! Sends messages to RabbitMQ: [`Connection`].

use async_rs::util::RuntimeParts;
use async_rs::{Runtime, Tokio};
use cronclave_jobs::executors::{MessageSettings, RabbitSettings};
use lapin::options::{BasicPublishOptions, ConfirmSelectOptions, QueueDeclareOptions};
use lapin::types::{FieldTable, ShortString};
use lapin::uri::{AMQPScheme, AMQPUri};
use lapin::{BasicProperties, Channel, ConnectionProperties, ErrorKind};
use reqwest::Url;

use super::network::Network;
use super::pool::Connect;

/// AMQP reply code for closing a connection normally.
const GOODBYE: u16 = 200;

/// AMQP reply code for a missing permission. While a connection is opened, it rejects the login.
const ACCESS_REFUSED: u16 = 403;

/// A connection to the server, with its only channel.
pub(super) struct Connection {
    connection: lapin::Connection,
    channel: Channel,
}

impl std::fmt::Debug for Connection {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Connection").finish_non_exhaustive()
    }
}

impl Connect for Connection {
    async fn open(settings: &MessageSettings) -> Result<Self, String> {
        let properties = ConnectionProperties::default().with_connection_name("cronclave".into());
        let (uri, is_encrypted) = read(&settings.server.address)?;
        let host = is_encrypted.then_some(uri.authority.host.as_str());
        let tokio = Tokio::current();
        let network = Network::new(tokio.clone(), host);
        let runtime = Runtime::new(RuntimeParts::new(tokio, network));
        let connection = lapin::Connection::connect_uri_with_runtime(uri, properties, runtime);
        let connection = connection.await.map_err(describe_open_error)?;
        let channel = connection.create_channel().await.map_err(describe_error)?;
        channel.confirm_select(ConfirmSelectOptions::default()).await.map_err(describe_error)?;
        Ok(Self { connection, channel })
    }

    async fn send(&mut self, settings: &MessageSettings) -> Result<String, String> {
        let RabbitSettings { exchange, queue, content_type, delivery_mode, message_id } =
            &settings.rabbit;
        let name = short(&settings.place)?;
        if let Some(queue) = queue {
            let options = QueueDeclareOptions {
                durable: queue.is_durable,
                auto_delete: queue.deletes_itself,
                exclusive: queue.is_exclusive,
                ..QueueDeclareOptions::default()
            };
            let made = self.channel.queue_declare(name.clone(), options, FieldTable::default());
            made.await.map_err(describe_error)?;
        }
        let mut properties = BasicProperties::default().with_content_type(short(content_type)?);
        if *delivery_mode > 0 {
            properties = properties.with_delivery_mode(*delivery_mode);
        }
        if !message_id.is_empty() {
            properties = properties.with_message_id(short(message_id)?);
        }
        // An exchange may have no queues bound to it. For a queue, the message has to arrive.
        let mandatory = exchange.is_empty();
        let options = BasicPublishOptions { mandatory, ..BasicPublishOptions::default() };
        let sent =
            self.channel.basic_publish(short(exchange)?, name, options, &settings.body, properties);
        let confirmed = sent.await.map_err(describe_error)?.await.map_err(describe_error)?;
        if !confirmed.is_ack() {
            return Err("the server rejected the message".to_owned());
        }
        if confirmed.take_message().is_some() {
            return Err(format!("the queue {} does not exist", settings.place));
        }
        if queue.is_some_and(|queue| queue.is_exclusive) {
            // Such a queue is deleted with the connection of its execution.
            let closed = self.connection.close(GOODBYE, ShortString::default());
            closed.await.map_err(describe_error)?;
        }
        Ok(match exchange.as_str() {
            "" => format!("queue {}, {} bytes", settings.place, settings.body.len()),
            exchange => {
                format!("exchange {exchange}, {}, {} bytes", settings.place, settings.body.len())
            }
        })
    }

    fn is_open(&self) -> bool {
        self.connection.status().connected() && self.channel.status().connected()
    }
}

/// Parses an address, and returns whether it asks for TLS. The library gets a plain scheme, since
/// its connections are already encrypted. No error quotes the address, which may contain a
/// password.
fn read(address: &str) -> Result<(AMQPUri, bool), String> {
    let wrong = "url is not valid: expected for example amqps://user:password@example.com/vhost";
    let mut uri: AMQPUri = address.parse().map_err(|_| wrong)?;
    // The library replaces IPv6 addresses by localhost.
    let url = Url::parse(address).map_err(|_| wrong)?;
    if let Some(host) = url.host_str().and_then(|host| host.strip_prefix('[')) {
        uri.authority.host = host.trim_end_matches(']').to_owned();
    }
    // For Go's client, which Dkron uses, a slash alone names the default virtual host.
    if uri.vhost.is_empty() {
        uri.vhost = "/".to_owned();
    }
    let is_encrypted = uri.scheme == AMQPScheme::AMQPS;
    uri.scheme = AMQPScheme::AMQP;
    Ok((uri, is_encrypted))
}

/// Converts a name for AMQP, which allows 255 bytes.
fn short(text: &str) -> Result<ShortString, String> {
    ShortString::try_new(text).map_err(|_| format!("a name is longer than 255 bytes: {text}"))
}

fn describe_error(error: lapin::Error) -> String {
    if let ErrorKind::IOError(cause) = error.kind() {
        return format!("cannot connect: {cause}");
    }
    error.to_string()
}

/// Describes why a connection could not be opened.
fn describe_open_error(error: lapin::Error) -> String {
    match matches!(error.kind(), ErrorKind::ProtocolError(it) if it.get_id() == ACCESS_REFUSED) {
        true => format!("login rejected: {error}"),
        false => describe_error(error),
    }
}
