//! Tests of the connections that requests use, with servers that close them.

use rustls::ServerConfig;
use rustls::sign::{CertifiedKey, SingleCertAndKey};
use tokio::io::{AsyncBufReadExt, AsyncReadExt, AsyncWriteExt, BufReader};
use tokio::net::TcpListener;
use tokio_rustls::TlsAcceptor;

use super::*;

/// A server, and the number of the connection of each request that has arrived there.
struct Bench {
    client: Client,
    url: String,
    seen: Arc<Mutex<Vec<usize>>>,
}

impl Bench {
    /// Starts a server that answers so many requests of a connection, and closes it at the next.
    async fn start(answers: usize) -> Self {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let url = format!("http://{}", listener.local_addr().unwrap());
        let seen = Arc::new(Mutex::new(Vec::new()));
        let all = Arc::clone(&seen);
        tokio::spawn(async move {
            for number in 0.. {
                let (stream, seen) = (listener.accept().await.unwrap().0, Arc::clone(&all));
                tokio::spawn(async move {
                    let mut lines = BufReader::new(stream).lines();
                    for count in 0..=answers {
                        while !lines.next_line().await.ok()??.is_empty() {}
                        seen.lock().unwrap().push(number);
                        if count < answers {
                            lines.get_mut().write_all(b"HTTP/1.1 204 OK\r\n\r\n").await.ok()?;
                        }
                    }
                    Some(())
                });
            }
        });
        Self { client: make(&ClientFiles::default()).unwrap(), url, seen }
    }

    /// Sends a request. Returns whether it was answered, and the connections that it arrived on.
    async fn send(&self, method: Method) -> (bool, Vec<usize>) {
        let is_ok = self.client.send(self.client.request(method, &self.url)).await.is_ok();
        // The connection returns to its pool in a task of its own.
        tokio::task::yield_now().await;
        (is_ok, std::mem::take(&mut self.seen.lock().unwrap()))
    }
}

/// Stops the clock until the result is dropped. It does not jump while a blocking task runs.
fn stop_clock() -> std::sync::mpsc::Sender<()> {
    let (guard, dropped) = std::sync::mpsc::channel();
    tokio::time::pause();
    spawn_blocking(move || dropped.recv());
    guard
}

#[tokio::test]
async fn a_read_is_sent_again_only_if_its_connection_was_reused() {
    let bench = Bench::start(1).await;
    assert_eq!(bench.send(Method::GET).await, (true, vec![0]));
    assert_eq!(bench.send(Method::GET).await, (true, vec![0, 1]));
    assert_eq!(Bench::start(0).await.send(Method::GET).await, (false, vec![0]));
}

#[tokio::test]
async fn a_write_shares_a_connection_only_under_load_and_is_never_sent_again() {
    let (_stopped, bench) = (stop_clock(), Bench::start(1).await);
    let shared = client::OWN_CONNECTIONS_MAX;
    for number in 0..=shared {
        assert_eq!(bench.send(Method::POST).await, (true, vec![number]));
    }
    assert_eq!(bench.send(Method::POST).await, (false, vec![shared]));
    assert_eq!(bench.send(Method::POST).await, (true, vec![shared + 1]));
    tokio::time::advance(Duration::from_secs(1)).await;
    assert_eq!(bench.send(Method::POST).await, (true, vec![shared + 2]));
}

#[tokio::test]
async fn a_connection_in_constant_use_is_replaced_at_its_maximum_age() {
    let (_stopped, bench) = (stop_clock(), Bench::start(9).await);
    for number in [0, 0, 0, 1, 1] {
        assert_eq!(bench.send(Method::GET).await, (true, vec![number]));
        tokio::time::advance(AGE_MAX / 3).await;
    }
}

/// Returns the body that a client without verification reads from a server whose certificate
/// rustls cannot parse, and which ends its connection without `close_notify`.
async fn from_odd_server(answer: &'static str) -> Result<Vec<u8>, String> {
    let key = rcgen::KeyPair::generate().unwrap().serialize_der().try_into().unwrap();
    let key = tls::provider().key_provider.load_private_key(key).unwrap();
    let cert = SingleCertAndKey::from(CertifiedKey::new(vec![vec![0x30, 0].into()], key));
    let server = ServerConfig::builder_with_provider(tls::provider());
    let server = server.with_safe_default_protocol_versions().unwrap().with_no_client_auth();
    let server = TlsAcceptor::from(Arc::new(server.with_cert_resolver(Arc::new(cert))));
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let url = format!("https://{}", listener.local_addr().unwrap());
    tokio::spawn(async move {
        let mut stream = server.accept(listener.accept().await.unwrap().0).await.unwrap();
        assert!(stream.read(&mut [0; 1_024]).await.unwrap() > 0);
        stream.write_all(answer.as_bytes()).await.unwrap();
        stream.flush().await.unwrap();
    });
    let client = make(&ClientFiles { believes_anybody: true, ..ClientFiles::default() })?;
    body(client.send(client.get(url)).await?).await
}

#[tokio::test]
async fn an_old_server_is_understood_but_a_cut_answer_is_an_error() {
    let old = "HTTP/1.0 200 OK\r\nFolded: a\r\n b\r\nSpace : c\r\n\r\nok";
    assert_eq!(from_odd_server(old).await.unwrap(), b"ok");
    for cut in [
        "HTTP/1.1 200 OK\r\ncontent-length: 9\r\n\r\nok",
        "HTTP/1.1 200 OK\r\ntransfer-encoding: chunked\r\n\r\n2\r\nok\r\n",
    ] {
        assert!(from_odd_server(cut).await.unwrap_err().starts_with("connection interrupted"));
    }
}
