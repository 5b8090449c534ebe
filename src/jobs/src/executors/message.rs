//! What the executors that send one message have in common: [`MessageSettings`].
//!
//! Keys and meanings are those of Dkron. Cronclave adds `timeout` to all of them.

use std::collections::BTreeMap;
use std::fmt;
use std::time::Duration;

use base64::Engine;

use super::redact::{Redacted, without_password};
use super::secret_refs;
use super::values::{BASE64, Config, SettingsError, setting, wrong};

/// The settings of an executor that sends a message.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct MessageSettings {
    /// The server that receives the message.
    pub server: Server,
    /// The topic, subject or routing key, or the service and method.
    pub place: String,
    /// The message.
    pub body: Vec<u8>,
    /// The timeout for connecting, sending and the response together.
    pub timeout: Duration,
    /// The message key, by which Kafka chooses the partition.
    pub key: Option<String>,
    /// Attributes of a Pub/Sub message, or metadata of a gRPC call.
    pub attributes: BTreeMap<String, String>,
    /// Settings for RabbitMQ only.
    pub rabbit: RabbitSettings,
    /// The gRPC status codes that count as a success.
    pub statuses: Vec<u8>,
    /// Whether a JetStream stream of NATS must store the message.
    pub needs_stream: bool,
}

/// A server, and the agent's credentials for it. Runs with equal values share connections.
#[derive(Clone, Default, PartialEq, Eq)]
pub struct Server {
    /// The address: a URL, the addresses of Kafka brokers, or the name of a Google Cloud project.
    pub address: String,
    /// User name and password.
    pub login: Option<(String, String)>,
    /// The SASL mechanism for Kafka.
    pub mechanism: Mechanism,
    /// Whether the connection to Kafka or gRPC uses TLS.
    pub tls: Tls,
}

impl fmt::Debug for Server {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let login = self.login.as_ref().map(|_| Redacted);
        let mut shown = f.debug_struct("Server");
        shown.field("address", &without_password(&self.address)).field("login", &login);
        shown.field("mechanism", &self.mechanism).field("tls", &self.tls).finish()
    }
}

/// SASL mechanism of Kafka.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Mechanism {
    /// PLAIN: the password is sent as it is.
    #[default]
    Plain,
    /// SCRAM-SHA-256.
    Sha256,
    /// SCRAM-SHA-512.
    Sha512,
}

/// Whether a connection is encrypted.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Tls {
    /// Not encrypted.
    #[default]
    Off,
    /// Encrypted, and the server's certificate is verified.
    Checked,
    /// Encrypted, but the server's certificate is not verified.
    Unchecked,
}

/// Settings for RabbitMQ only.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct RabbitSettings {
    /// The exchange. Empty for the default exchange, which delivers to the queue named by the
    /// routing key.
    pub exchange: String,
    /// The queue to declare first, if the job asks for that.
    pub queue: Option<Queue>,
    /// The content type of the message.
    pub content_type: String,
    /// The delivery mode: with 2 the message survives a restart of the server.
    pub delivery_mode: u8,
    /// The id of the message.
    pub message_id: String,
}

/// Properties of a queue that is declared.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Queue {
    /// Whether the queue survives a restart of the server.
    pub is_durable: bool,
    /// Whether the queue is deleted when its last consumer disconnects.
    pub deletes_itself: bool,
    /// Whether the queue belongs to the connection of the run, and is deleted with it.
    pub is_exclusive: bool,
}

pub(super) fn needed(config: &Config, key: &'static str) -> Result<String, SettingsError> {
    setting(config, key).map(str::to_owned).ok_or(SettingsError::Missing(key))
}

pub(super) fn text(config: &Config, key: &str) -> String {
    setting(config, key).unwrap_or_default().to_owned()
}

/// Reads a message, without removing white space.
pub(super) fn message(config: &Config, key: &str) -> Vec<u8> {
    config.get(key).cloned().unwrap_or_default().into_bytes()
}

pub(super) fn login(config: &Config, name: &str, password: &str) -> Option<(String, String)> {
    let password = config.get(password).cloned().unwrap_or_default();
    setting(config, name).map(|name| (name.to_owned(), password))
}

/// Decodes base64. A text with a secret is decoded by the node that runs the job.
pub(super) fn decoded(key: &'static str, text: &str) -> Result<Vec<u8>, SettingsError> {
    if secret_refs::names(text).next().is_some() {
        return Ok(text.as_bytes().to_vec());
    }
    let text: String = text.split_whitespace().collect();
    let fail = |error| wrong(key, &text, format!("expected base64: {error}"));
    BASE64.decode(&text).map_err(fail)
}

/// Checks that the URL of a server has one of these schemes.
pub(super) fn check_scheme(url: &str, schemes: &[&str]) -> Result<(), SettingsError> {
    let scheme = url.split_once("://").map_or("", |(scheme, _)| scheme);
    // Only the node that runs the job knows the value of a secret.
    let is_secret = secret_refs::names(url).next().is_some();
    if is_secret || schemes.contains(&scheme) {
        return Ok(());
    }
    Err(wrong("url", url, format!("expected for example {}://example.com", schemes[0])))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::executors::{Executor, Service};

    fn check(service: Service, config: &Config) -> Result<(), SettingsError> {
        Executor::Message(service).check(config)
    }

    fn own(config: &[(&str, &str)]) -> BTreeMap<String, String> {
        config.iter().map(|&(key, value)| (key.to_owned(), value.to_owned())).collect()
    }

    #[test]
    fn jobs_of_dkron_are_read_as_they_are() {
        let kafka = [
            ("brokerAddress", "a:9092"),
            ("topic", "orders"),
            ("message", " {} "),
            ("key", "a"),
            ("tlsEnable", "true"),
            ("saslUsername", "alice"),
            ("saslPassword", "secret"),
            ("saslMechanism", "sha512"),
        ];
        assert_eq!(check(Service::Kafka, &own(&kafka)), Ok(()));
        let settings = Service::Kafka.parse(&own(&kafka)).unwrap();
        assert_eq!((settings.place.as_str(), &settings.body[..]), ("orders", &b" {} "[..]));
        assert_eq!(settings.server.login, Some(("alice".to_owned(), "secret".to_owned())));
        assert_eq!(settings.key.as_deref(), Some("a"));
        let without = [("brokerAddress", "a:9092"), ("topic", "orders"), ("key", "")];
        assert_eq!(Service::Kafka.parse(&own(&without)).unwrap().key, None);
        assert_eq!(
            (settings.server.mechanism, settings.server.tls),
            (Mechanism::Sha512, Tls::Checked)
        );

        let rabbit = [
            ("url", "amqp://guest:guest@localhost:5672/"),
            ("exchange", "amq.default"),
            ("queue.name", "test"),
            ("queue.create", "true"),
            ("queue.durable", "true"),
            ("message.delivery_mode", "2"),
            ("message.base64Body", "aGVsbG8="),
        ];
        assert_eq!(check(Service::RabbitMq, &own(&rabbit)), Ok(()));
        let settings = Service::RabbitMq.parse(&own(&rabbit)).unwrap();
        assert_eq!((&settings.body[..], settings.rabbit.exchange.as_str()), (&b"hello"[..], ""));
        assert!(settings.rabbit.queue.unwrap().is_durable);
        assert_eq!(settings.rabbit.content_type, "text/plain");

        let pubsub = [("project", "p"), ("topic", "t"), ("attributes", r#"{"a":"b"}"#)];
        assert_eq!(check(Service::PubSub, &own(&pubsub)), Ok(()));
        assert_eq!(Service::PubSub.parse(&own(&pubsub)).unwrap().attributes["a"], "b");
    }

    #[test]
    fn what_cannot_be_sent_is_refused_with_the_reason() {
        use Service::{Kafka, Nats, PubSub, RabbitMq};
        let nats = [("url", "nats://a"), ("subject", "s")];
        let rabbit = [("url", "amqp://a"), ("queue.name", "q")];
        let kafka = [("brokerAddress", "a:9092"), ("topic", "t")];
        let pubsub = [("project", "p"), ("topic", "t"), ("data", "YQ==")];
        for (service, right, key, value, error) in [
            (Nats, &nats[..], "subject", "", "executor_config has no \"subject\""),
            (Nats, &nats, "url", "http://a", "url \"http://a\" is not valid: expected for example"),
            (Nats, &nats, "topic", "a", "executor_config has the unknown key \"topic\": the nats"),
            (Kafka, &kafka, "saslMechanism", "md5", "saslMechanism \"md5\" is not valid"),
            (Kafka, &kafka, "tlsEnable", "maybe", "tlsEnable \"maybe\" is not valid"),
            (RabbitMq, &rabbit, "url", "a:5672", "url \"a:5672\" is not valid"),
            (RabbitMq, &rabbit, "message.delivery_mode", "3", "message.delivery_mode \"3\""),
            (RabbitMq, &rabbit, "message.base64Body", "?", "message.base64Body \"?\" is not valid"),
            (PubSub, &pubsub, "data", "", "executor_config has no \"data\""),
            (PubSub, &pubsub, "attributes", "[1]", "attributes \"[1]\" is not valid"),
            (PubSub, &pubsub, "topic", "projects/p/topics/t", "topic "),
        ] {
            let mut config = own(right);
            assert_eq!(check(service, &config), Ok(()));
            config.insert(key.to_owned(), value.to_owned());
            let found = check(service, &config).unwrap_err().to_string();
            assert!(found.starts_with(error), "{found}");
        }
    }

    #[test]
    fn a_secret_stands_wherever_it_fits() {
        let config =
            [("url", "${secret:bus}"), ("queue.name", "q"), ("message.base64Body", "${secret:b}")];
        assert_eq!(check(Service::RabbitMq, &own(&config)), Ok(()));
        assert_eq!(check(Service::Nats, &own(&[("url", "a:4222"), ("subject", "s")])), Ok(()));
    }
}
