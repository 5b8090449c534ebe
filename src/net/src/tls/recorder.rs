//! Test server without TLS that records what clients send to it: [`Recorder`].

#![expect(clippy::unwrap_used, reason = "a test fails by unwinding")]

use std::net::SocketAddr;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{TcpListener, TcpStream};
use tokio::time::{sleep, timeout};

/// Time after which a client that sends nothing gets the greeting.
const SILENCE: Duration = Duration::from_millis(200);

/// Bytes that were received, for each connection.
type Sent = Arc<Mutex<Vec<Vec<u8>>>>;

/// A server that speaks a protocol without encryption.
pub struct Recorder {
    /// The address on which it listens.
    pub address: SocketAddr,
    sent: Sent,
}

impl Recorder {
    /// Starts a server that sends `greeting` to clients that wait, and `answer` to everything else.
    pub async fn start(greeting: &'static str, answer: &'static str) -> Self {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let (address, sent) = (listener.local_addr().unwrap(), Sent::default());
        let all = Arc::clone(&sent);
        tokio::spawn(async move {
            while let Ok((stream, _)) = listener.accept().await {
                tokio::spawn(record(stream, [greeting, answer], Arc::clone(&all)));
            }
        });
        Self { address, sent }
    }

    /// Returns what was received, after a short pause: a client may be done before its last bytes
    /// have arrived.
    async fn sent(&self) -> Vec<Vec<u8>> {
        sleep(2 * SILENCE).await;
        self.sent.lock().unwrap().clone()
    }

    /// Whether at least one connection sent something, and each of those began with a TLS
    /// handshake.
    pub async fn heard_only_tls(&self) -> bool {
        let sent = self.sent().await;
        let mut spoken = sent.iter().filter(|bytes| !bytes.is_empty()).peekable();
        spoken.peek().is_some() && spoken.all(|bytes| bytes.starts_with(&[0x16, 0x03]))
    }

    /// Whether a connection sent this text unencrypted.
    pub async fn heard(&self, text: &str) -> bool {
        let sent = self.sent().await;
        sent.iter().any(|bytes| String::from_utf8_lossy(bytes).contains(text))
    }

    /// Whether there was a connection, and none sent anything.
    pub async fn heard_nothing(&self) -> bool {
        let sent = self.sent().await;
        !sent.is_empty() && sent.iter().all(Vec::is_empty)
    }
}

async fn record(mut stream: TcpStream, [mut greeting, answer]: [&str; 2], all: Sent) {
    let own = {
        let mut all = all.lock().unwrap();
        all.push(Vec::new());
        all.len() - 1
    };
    let mut bytes = [0; 4_096];
    for _ in 0..100 {
        let said = match timeout(SILENCE, stream.read(&mut bytes)).await {
            Ok(Ok(0) | Err(_)) => return,
            Ok(Ok(len)) => {
                all.lock().unwrap()[own].extend_from_slice(&bytes[..len]);
                answer
            }
            Err(_) => std::mem::take(&mut greeting),
        };
        if stream.write_all(said.as_bytes()).await.is_err() {
            return;
        }
    }
}
