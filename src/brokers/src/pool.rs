//! Keeps connections for further use: [`Pool`].

use std::future::Future;
use std::sync::{Arc, Mutex, MutexGuard};
use std::time::Duration;

use cronclave_jobs::executors::{MessageSettings, Server};
use cronclave_net::outbound::IDLE_MAX;
use tokio::time::{Instant, sleep};

/// Number of unused connections that are kept.
const IDLE_COUNT_MAX: usize = 100;

/// Longest time that a connection is used. Its cached data about the server is never older.
const AGE_MAX: Duration = Duration::from_secs(300);

/// A connection to a server that accepts messages.
pub(super) trait Connect: Sized + Send + 'static {
    /// Opens a connection.
    fn open(settings: &MessageSettings) -> impl Future<Output = Result<Self, String>> + Send;

    /// Sends the message, and returns where it went.
    fn send(
        &mut self,
        settings: &MessageSettings,
    ) -> impl Future<Output = Result<String, String>> + Send;

    /// Whether the connection can be used again.
    fn is_open(&self) -> bool;
}

/// Unused connections. The one that was used last is at the end.
#[derive(Debug)]
pub(super) struct Pool<C>(Arc<Mutex<Idle<C>>>);

#[derive(Debug)]
struct Idle<C> {
    all: Vec<Kept<C>>,
    /// Whether a task closes connections that stay unused.
    is_watched: bool,
}

#[derive(Debug)]
struct Kept<C> {
    server: Server,
    opened: Instant,
    idle_since: Instant,
    connection: C,
}

impl<C> Default for Pool<C> {
    fn default() -> Self {
        Self(Arc::new(Mutex::new(Idle { all: Vec::new(), is_watched: false })))
    }
}

impl<C: Connect> Pool<C> {
    /// Sends a message over a kept connection or a new one.
    pub(super) async fn send(&self, settings: &MessageSettings) -> Result<String, String> {
        let (opened, mut connection) = match self.take(&settings.server) {
            Some(found) => found,
            None => (Instant::now(), C::open(settings).await?),
        };
        let place = connection.send(settings).await?;
        // A connection whose execution was cancelled or failed is closed, since its state is
        // unknown.
        if connection.is_open() && opened.elapsed() < AGE_MAX {
            let (server, idle_since) = (settings.server.clone(), Instant::now());
            self.keep(Kept { server, opened, idle_since, connection });
        }
        Ok(place)
    }

    fn take(&self, server: &Server) -> Option<(Instant, C)> {
        let mut idle = lock(&self.0);
        let is_good = |kept: &Kept<C>| kept.server == *server && kept.connection.is_open();
        let at = idle.all.iter().rposition(is_good)?;
        let kept = idle.all.remove(at);
        Some((kept.opened, kept.connection))
    }

    fn keep(&self, kept: Kept<C>) {
        let mut idle = lock(&self.0);
        if idle.all.len() >= IDLE_COUNT_MAX {
            idle.all.remove(0);
        }
        idle.all.push(kept);
        if !idle.is_watched {
            idle.is_watched = true;
            tokio::spawn(watch(Arc::clone(&self.0)));
        }
    }
}

/// Closes connections that stay unused, until none is left.
async fn watch<C: Connect>(idle: Arc<Mutex<Idle<C>>>) {
    loop {
        sleep(IDLE_MAX / 2).await;
        let mut idle = lock(&idle);
        idle.all.retain(|kept| kept.idle_since.elapsed() < IDLE_MAX && kept.connection.is_open());
        if idle.all.is_empty() {
            idle.is_watched = false;
            return;
        }
    }
}

fn lock<C>(idle: &Mutex<Idle<C>>) -> MutexGuard<'_, Idle<C>> {
    idle.lock().expect("no holder of this lock panics")
}
