//! Sends messages to Apache Kafka: [`Connection`].

use std::collections::BTreeMap;
use std::collections::btree_map::Entry;
use std::error::Error;
use std::fmt;
use std::sync::Arc;
use std::time::Duration;

use chrono::Utc;
use cronclave_jobs::executors::{Mechanism, MessageSettings, Server, Tls};
use cronclave_net::tls;
use cronclave_net::tls::ClientFiles;
use rskafka::BackoffConfig;
use rskafka::client::partition::{Compression, PartitionClient, UnknownTopicHandling};
use rskafka::client::{Client, ClientBuilder, Credentials, SaslConfig};
use rskafka::record::Record;

use super::pool::Connect;

/// Longest pause between two attempts to reach a broker.
const PAUSE_MAX: Duration = Duration::from_secs(1);

/// How long the client tries to reach a broker, and then to get an answer, before it reports an
/// error. A wrong password is retried for that long as well.
const PATIENCE: Duration = Duration::from_secs(5);

/// A connection to the brokers of a cluster.
pub(super) struct Connection {
    client: Client,
    topics: BTreeMap<String, Topic>,
    /// Number of messages without a key, which are spread over the partitions in turn.
    turn: usize,
}

struct Topic {
    partitions: Vec<i32>,
    open: BTreeMap<i32, PartitionClient>,
}

impl fmt::Debug for Connection {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_list().entries(self.topics.keys()).finish()
    }
}

impl Connect for Connection {
    async fn open(settings: &MessageSettings) -> Result<Self, String> {
        let Server { address, login, mechanism, tls } = &settings.server;
        let brokers = address.split(',').map(str::trim).filter(|broker| !broker.is_empty());
        let patience = BackoffConfig {
            max_backoff: PAUSE_MAX,
            deadline: Some(PATIENCE.min(settings.timeout / 4)),
            ..BackoffConfig::default()
        };
        let mut client = ClientBuilder::new(brokers.map(str::to_owned).collect())
            .client_id("cronclave")
            .backoff_config(patience);
        if let Some((name, password)) = login {
            let login = Credentials::new(name.clone(), password.clone());
            client = client.sasl_config(match mechanism {
                Mechanism::Plain => SaslConfig::Plain(login),
                Mechanism::Sha256 => SaslConfig::ScramSha256(login),
                Mechanism::Sha512 => SaslConfig::ScramSha512(login),
            });
        }
        if *tls != Tls::Off {
            let believes_anybody = *tls == Tls::Unchecked;
            let files = ClientFiles { believes_anybody, ..ClientFiles::default() };
            client = client.tls_config(Arc::new(tls::client_of(&files)?));
        }
        let client = client.build().await.map_err(|error| describe_error(&error))?;
        Ok(Self { client, topics: BTreeMap::new(), turn: rand::random_range(0..1_024) })
    }

    async fn send(&mut self, settings: &MessageSettings) -> Result<String, String> {
        let name = &settings.place;
        if !self.topics.contains_key(name) {
            let all = self.client.list_topics().await.map_err(|error| describe_error(&error))?;
            let found = all.into_iter().find(|topic| topic.name == *name);
            // A missing topic counts as one with partition 0: brokers that may create topics do so
            // on request.
            let mut partitions = found.map_or(vec![0], |it| it.partitions.into_iter().collect());
            partitions.sort_unstable();
            self.topics.insert(name.clone(), Topic { partitions, open: BTreeMap::new() });
        }
        let topic = self.topics.get_mut(name).expect("it is there now");
        let count = topic.partitions.len().max(1);
        let at = match &settings.key {
            Some(key) => (murmur2(key.as_bytes()) & 0x7fff_ffff) as usize % count,
            None => self.turn % count,
        };
        self.turn = self.turn.wrapping_add(1);
        let partition = topic.partitions.get(at).copied().unwrap_or_default();
        let open = match topic.open.entry(partition) {
            Entry::Occupied(open) => open.into_mut(),
            Entry::Vacant(place) => {
                let handling = UnknownTopicHandling::Retry;
                let open = self.client.partition_client(name.clone(), partition, handling).await;
                place.insert(open.map_err(|error| describe_error(&error))?)
            }
        };
        let record = Record {
            key: settings.key.clone().map(String::into_bytes),
            value: Some(settings.body.clone()),
            headers: BTreeMap::new(),
            timestamp: Utc::now(),
        };
        let sent = open.produce(vec![record], Compression::NoCompression).await;
        let offset =
            sent.map_err(|error| describe_error(&error))?.first().copied().unwrap_or_default();
        Ok(format!("{name}, partition {partition}, offset {offset}"))
    }

    fn is_open(&self) -> bool {
        // The client reconnects to the brokers by itself.
        true
    }
}

fn describe_error(error: &rskafka::client::error::Error) -> String {
    let mut cause: &dyn Error = error;
    while let Some(deeper) = cause.source() {
        cause = deeper;
    }
    let text = cause.to_string();
    match is_login_error(&text) {
        true => format!("login rejected: {text}"),
        false => text,
    }
}

/// Returns whether an error is about the login. rskafka collects the errors of its attempts to
/// connect in a private type, so this reads the text.
fn is_login_error(text: &str) -> bool {
    text.contains("Sasl")
}

/// Returns the hash by which the Java client chooses the partition for a key, so that messages with
/// the same key stay in order whichever client sends them.
fn murmur2(bytes: &[u8]) -> u32 {
    const FACTOR: u32 = 0x5bd1_e995;
    let mut hash = 0x9747_b28c ^ u32::try_from(bytes.len()).unwrap_or_default();
    let mut words = bytes.chunks_exact(4);
    for word in &mut words {
        let word = u32::from_le_bytes(word.try_into().expect("it has four bytes"));
        let mixed = word.wrapping_mul(FACTOR);
        let mixed = (mixed ^ (mixed >> 24)).wrapping_mul(FACTOR);
        hash = hash.wrapping_mul(FACTOR) ^ mixed;
    }
    let rest = words.remainder();
    if !rest.is_empty() {
        for (at, byte) in rest.iter().enumerate() {
            hash ^= u32::from(*byte) << (8 * at);
        }
        hash = hash.wrapping_mul(FACTOR);
    }
    hash = (hash ^ (hash >> 13)).wrapping_mul(FACTOR);
    hash ^ (hash >> 15)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_key_goes_where_the_java_client_sends_it() {
        // The values of the test of `Utils.murmur2` in Apache Kafka.
        for (key, hash) in [
            ("21", -973_932_308),
            ("foobar", -790_332_482),
            ("a-little-bit-long-string", -985_981_536),
            ("a-little-bit-longer-string", -1_486_304_829),
            ("lkjh234lh9fiuh90y23oiuhsafujhadof229phr9h19h89h8", -58_897_971),
            ("abc", 479_470_107),
        ] {
            assert_eq!(murmur2(key.as_bytes()).cast_signed(), hash, "{key}");
        }
    }
}
