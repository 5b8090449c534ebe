//! One connection to a peer, from the preface to its end.

use std::future::pending;
use std::io;
use std::sync::{Mutex, MutexGuard};
use std::time::Duration;

use bytes::{Buf, Bytes, BytesMut};
use cronclave_core::codec::frame::{FrameReader, Lane, preface, write_keep_alive};
use cronclave_core::id::SessionId;
use cronclave_core::node::io::Identity;
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt};
use tokio::sync::{Notify, mpsc};
use tokio::time::{sleep, timeout};

use super::queue::{SendQueue, Stage};
use super::{NetEvent, NetLimits};
use crate::trust::Wire;

/// Size of one write, if that much is queued.
const BATCH_LEN: usize = 32 * 1024;

/// Space that is reserved for each read. Every idle session uses that much memory.
const READ_LEN: usize = 16 * 1024;

/// Largest write buffer that is kept. A long frame can make it larger, and then it is freed.
const BATCH_KEPT_MAX: usize = 8 * BATCH_LEN;

/// How long a closed session may take to send its queue and to see the peer's end of the stream.
pub(super) const CLOSE_TIMEOUT: Duration = Duration::from_secs(1);

/// State that the handle and the task of a session share.
#[derive(Debug)]
pub(super) struct Session {
    queue: Mutex<SendQueue>,
    /// Notifies the writer that a frame was queued or the state has changed.
    changed: Notify,
    /// Notifies that the session is no longer open, for a writer that is blocked by the other side.
    ended: Notify,
}

impl Session {
    pub(super) fn new(limits: &NetLimits) -> Self {
        let queue = Mutex::new(SendQueue::new(limits.queue_len_max));
        Self { queue, changed: Notify::new(), ended: Notify::new() }
    }

    pub(super) fn send(&self, lane: Lane, payload: Bytes) {
        self.change(|queue| queue.push(lane, payload));
    }

    pub(super) fn close(&self) {
        self.change(SendQueue::close);
    }

    fn change(&self, change: impl FnOnce(&mut SendQueue)) {
        let mut queue = self.queue();
        change(&mut queue);
        let open = *queue.stage() == Stage::Open;
        drop(queue);
        self.changed.notify_one();
        if !open {
            self.ended.notify_one();
        }
    }

    /// Waits until the session has ended: failed, or closed for [`CLOSE_TIMEOUT`].
    async fn ended(&self) {
        self.ended.notified().await;
        if *self.queue().stage() == Stage::Closing {
            sleep(CLOSE_TIMEOUT).await;
        }
    }

    fn queue(&self) -> MutexGuard<'_, SendQueue> {
        self.queue.lock().expect("no holder of this lock panics")
    }
}

/// A connection whose other side has sent a valid preface.
pub(super) struct Greeted {
    stream: Wire,
    reader: FrameReader,
    pub(super) identity: Option<Identity>,
}

/// Exchanges prefaces.
///
/// # Errors
/// If the other side closes the connection, or uses another protocol.
pub(super) async fn greet(mut stream: Wire, identity: Option<Identity>) -> Result<Greeted, String> {
    stream.write_all(&preface()).await.map_err(|error| error.to_string())?;
    stream.flush().await.map_err(|error| error.to_string())?;
    let mut reader = FrameReader::new();
    while !reader.read_preface().map_err(|error| error.to_string())? {
        match stream.read_buf(reader.buffer()).await {
            Ok(0) => {
                return Err("the other node closed the connection before its greeting".to_owned());
            }
            Ok(_) => {}
            Err(error) => return Err(error.to_string()),
        }
    }
    Ok(Greeted { stream, reader, identity })
}

/// Moves frames in both directions until the session ends, and returns the reason.
pub(super) async fn serve(
    id: SessionId,
    session: &Session,
    greeted: Greeted,
    events: &mpsc::Sender<NetEvent>,
    limits: &NetLimits,
) -> String {
    let Greeted { stream, reader, .. } = greeted;
    match stream {
        Wire::Plain(mut stream) => {
            let halves = stream.split();
            move_frames(id, session, halves, reader, events, limits).await
        }
        stream @ (Wire::Tls(_) | Wire::Tunneled(_)) => {
            move_frames(id, session, tokio::io::split(stream), reader, events, limits).await
        }
    }
}

async fn move_frames(
    id: SessionId,
    session: &Session,
    (read_half, write_half): (impl AsyncRead + Unpin, impl AsyncWrite + Unpin),
    reader: FrameReader,
    events: &mpsc::Sender<NetEvent>,
    limits: &NetLimits,
) -> String {
    let reason = tokio::select! {
        reason = read_frames(id, read_half, reader, events, limits) => reason,
        reason = write_frames(session, write_half, limits) => reason,
        () = session.ended() => String::new(),
    };
    match session.queue().stage() {
        Stage::Open => reason,
        Stage::Closing => "closed by this node".to_owned(),
        Stage::Failed(reason) => reason.clone(),
    }
}

async fn read_frames(
    id: SessionId,
    mut stream: impl AsyncRead + Unpin,
    mut reader: FrameReader,
    events: &mpsc::Sender<NetEvent>,
    limits: &NetLimits,
) -> String {
    loop {
        loop {
            let bytes = match reader.next_frame() {
                Ok(Some((_, bytes))) => bytes,
                Ok(None) => break,
                Err(error) => return error.to_string(),
            };
            if events.send(NetEvent::Frame { session: id, bytes }).await.is_err() {
                return "this node is stopping".to_owned();
            }
        }
        // Frames share the buffer, so more room usually means a new allocation.
        let buffer = reader.buffer();
        if buffer.capacity() - buffer.len() < READ_LEN / 2 {
            buffer.reserve(READ_LEN);
        }
        match timeout(limits.silence_max, stream.read_buf(reader.buffer())).await {
            Ok(Ok(0)) => return "closed by the other node".to_owned(),
            Ok(Ok(_)) => {}
            Ok(Err(error)) => return error.to_string(),
            Err(_) => return format!("nothing received for {:?}", limits.silence_max),
        }
    }
}

async fn write_frames(
    session: &Session,
    mut stream: impl AsyncWrite + Unpin,
    limits: &NetLimits,
) -> String {
    let mut batch = BytesMut::new();
    loop {
        if batch.capacity() > BATCH_KEPT_MAX {
            batch = BytesMut::new();
        }
        let stage = {
            let mut queue = session.queue();
            queue.take(&mut batch, BATCH_LEN);
            queue.stage().clone()
        };
        match stage {
            Stage::Failed(reason) => return reason,
            Stage::Closing if batch.is_empty() => break,
            Stage::Open if batch.is_empty() => {
                if timeout(limits.keep_alive, session.changed.notified()).await.is_ok() {
                    continue;
                }
                write_keep_alive(&mut batch);
            }
            Stage::Open | Stage::Closing => {}
        }
        if let Err(reason) = write_all(&mut stream, &mut batch, limits).await {
            return reason;
        }
    }
    // With a proper shutdown, the other side reads everything before it sees the end; an abrupt
    // close could destroy the last frames on their way. The reader sees when the other side ends.
    if let Err(error) = stream.shutdown().await {
        return error.to_string();
    }
    pending().await
}

/// Writes the batch. Fails if the other side takes nothing for [`NetLimits::silence_max`].
async fn write_all(
    stream: &mut (impl AsyncWrite + Unpin),
    batch: &mut BytesMut,
    limits: &NetLimits,
) -> Result<(), String> {
    while batch.has_remaining() {
        match timeout(limits.silence_max, stream.write_buf(batch)).await {
            Ok(Ok(0)) => return Err(io::Error::from(io::ErrorKind::WriteZero).to_string()),
            Ok(Ok(_)) => {}
            Ok(Err(error)) => return Err(error.to_string()),
            Err(_) => return Err(format!("nothing sent for {:?}", limits.silence_max)),
        }
    }
    // TLS may have buffered something.
    match timeout(limits.silence_max, stream.flush()).await {
        Ok(flushed) => flushed.map_err(|error| error.to_string()),
        Err(_) => Err(format!("nothing sent for {:?}", limits.silence_max)),
    }
}
