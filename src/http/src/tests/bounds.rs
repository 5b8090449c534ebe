//! Tests that clients cannot occupy all connections of a server, or overload the leader with
//! writes.

use futures_util::StreamExt as _;
use futures_util::stream::FuturesUnordered;

use super::*;

#[tokio::test(start_paused = true)]
async fn a_header_that_trickles_in_is_not_waited_for() {
    let bench = Bench::start().await;
    let mut stream = TcpStream::connect(bench.url.strip_prefix("http://").unwrap()).await.unwrap();
    let before = Instant::now();
    let mut rest = Vec::new();
    // Sends one byte every ten seconds, until the server closes the connection.
    for byte in b"GET /v1/jobs HTTP/1.1\r\nhost: x\r\n" {
        if stream.write_all(&[*byte]).await.is_err() {
            break;
        }
        let read = timeout(Duration::from_secs(10), stream.read_to_end(&mut rest)).await;
        if read.is_ok() {
            break;
        }
    }
    assert!(before.elapsed() <= Duration::from_secs(40), "{:?}", before.elapsed());
}

#[tokio::test(start_paused = true)]
async fn flood_of_writes_is_asked_to_retry() {
    // A paused clock stands still while a blocking task runs. So no write times out and frees its
    // place before the last one has arrived.
    let (release, held) = std::sync::mpsc::channel::<()>();
    tokio::task::spawn_blocking(move || held.recv_timeout(Duration::from_secs(120)));
    let bench = Bench::start().await;
    bench.fake.feel(Mood::Hangs);
    let body = job("a").to_string();
    let flood = (0..WRITES_MAX + 20).map(|_| bench.post("/v1/jobs", body.clone()));
    let mut answers = FuturesUnordered::from_iter(flood);
    for _ in 0..20 {
        answers.next().await.unwrap().assert_error(429, "busy", "512 writes are in progress");
    }
    tokio::time::advance(ANSWER_TIMEOUT).await;
    tokio::time::resume();
    drop(release);
    while let Some(answer) = answers.next().await {
        answer.assert_error(503, "outcome_unknown", "outcome unknown");
    }
}
