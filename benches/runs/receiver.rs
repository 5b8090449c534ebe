//! A small HTTP server that notes when each call of a job arrives: [`Receiver`].

use std::net::{Ipv4Addr, SocketAddr};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use chrono::{DateTime, Utc};
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::{TcpSocket, TcpStream};
use tokio::runtime::{Builder, Runtime};

/// Bytes in the body of an answer, which become the output of the run.
pub(crate) const BODY_LEN: usize = 100;

/// Connections that can wait to be accepted. A thousand are opened at once.
const BACKLOG: u32 = 4_096;

/// The calls and connections that have arrived.
#[derive(Clone, Debug, Default)]
pub(crate) struct Arrivals {
    /// The number of the job and the time in microseconds, in the order of arrival.
    pub(crate) calls: Vec<(usize, i64)>,
    pub(crate) connections: usize,
}

/// Answers `GET /NUMBER` on one thread, until it is dropped.
pub(crate) struct Receiver {
    pub(crate) addr: SocketAddr,
    arrivals: Arc<Mutex<Arrivals>>,
    _runtime: Runtime,
}

impl Receiver {
    pub(crate) fn start(host: Ipv4Addr) -> Self {
        let runtime = Builder::new_multi_thread().worker_threads(1).enable_all().build();
        let runtime = runtime.expect("the system gives a runtime");
        let listener = runtime.block_on(async {
            let socket = TcpSocket::new_v4()?;
            socket.bind((host, 0).into())?;
            socket.listen(BACKLOG)
        });
        let listener = listener.expect("the address is ours");
        let addr = listener.local_addr().expect("it is bound");
        let arrivals = Arc::new(Mutex::new(Arrivals::default()));
        let all = Arc::clone(&arrivals);
        runtime.spawn(async move {
            while let Ok((stream, _)) = listener.accept().await {
                all.lock().expect("no holder panics").connections += 1;
                tokio::spawn(answer(stream, Arc::clone(&all)));
            }
        });
        Self { addr, arrivals, _runtime: runtime }
    }

    pub(crate) fn count(&self) -> usize {
        self.arrivals.lock().expect("no holder panics").calls.len()
    }

    /// Returns the number of calls before `end`, and the longest pause before one of them, leaving
    /// out the first `known`.
    pub(crate) fn until(&self, known: usize, end: DateTime<Utc>) -> (usize, Duration) {
        let calls = &self.arrivals.lock().expect("no holder panics").calls;
        let count = calls.partition_point(|(_, at)| *at < end.timestamp_micros());
        let pauses = calls[known.saturating_sub(1)..count].windows(2).map(|it| it[1].1 - it[0].1);
        (count, Duration::from_micros(pauses.max().unwrap_or(0).unsigned_abs()))
    }

    pub(crate) fn arrivals(&self) -> Arrivals {
        self.arrivals.lock().expect("no holder panics").clone()
    }
}

async fn answer(mut stream: TcpStream, arrivals: Arc<Mutex<Arrivals>>) -> Option<()> {
    let answer = format!("HTTP/1.1 200 OK\r\ncontent-length: {BODY_LEN}\r\n\r\n{:x<BODY_LEN$}", "");
    let mut request = Vec::with_capacity(1_024);
    while stream.read_buf(&mut request).await.ok()? > 0 {
        if request.ends_with(b"\r\n\r\n") {
            let path = request.split(|byte| *byte == b' ').nth(1)?;
            let job = str::from_utf8(path.get(1..)?).ok()?.parse().ok()?;
            arrivals.lock().ok()?.calls.push((job, Utc::now().timestamp_micros()));
            request.clear();
            stream.write_all(answer.as_bytes()).await.ok()?;
        }
    }
    None
}
