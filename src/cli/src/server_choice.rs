//! Chooses which of several servers a command asks: [`Candidates`].
//!
//! A write cannot be sent to several servers, and cannot be repeated after a timeout. So the
//! servers are first asked for their health, side by side, and the request goes to one of them.

use std::sync::{Mutex, PoisonError};
use std::time::Duration;

use cronclave_process::exit::ExitError;
use futures_util::StreamExt as _;
use futures_util::stream::FuturesUnordered;
use reqwest::Method;
use tokio::time::{Instant, sleep, timeout_at};

use crate::http_client::{Client, failure, wait_for};

/// Head start of each server over the next one, so that the first is preferred.
const STAGGER: Duration = Duration::from_millis(100);

/// How long better servers are waited for, once a server has answered.
const GRACE: Duration = Duration::from_secs(1);

/// Time limit for a health check.
const CHECK_TIMEOUT: Duration = Duration::from_secs(10);

/// The server that answered the last request of this command.
static LAST: Mutex<Option<String>> = Mutex::new(None);

/// The servers that were not asked yet, and why the others could not be used.
pub(super) struct Candidates {
    left: Vec<String>,
    /// Whether a server has answered, if only with a refusal.
    pub(super) has_answer: bool,
    /// Whether servers that are not ready are left out.
    pub(super) needs_ready: bool,
    /// One sentence for each server that could not be reached.
    pub(super) failures: Vec<String>,
}

impl Candidates {
    pub(super) fn new(servers: Vec<String>) -> Self {
        Self { left: servers, has_answer: false, needs_ready: false, failures: Vec::new() }
    }

    /// Makes later requests of this command begin with `addr`.
    pub(super) fn prefer(addr: &str) {
        *LAST.lock().unwrap_or_else(PoisonError::into_inner) = Some(addr.to_owned());
    }

    /// Removes the best server from the candidates, and returns it.
    ///
    /// # Errors
    /// If an address is invalid.
    pub(super) fn take_best(&mut self) -> Result<Option<String>, ExitError> {
        let last = LAST.lock().unwrap_or_else(PoisonError::into_inner).take();
        let best = match last.filter(|last| self.left.contains(last)) {
            Some(last) => Some(last),
            None if self.left.len() == 1 && !self.has_answer => self.left.pop(),
            None => wait_for(self.check())?,
        };
        self.left.retain(|addr| Some(addr) != best.as_ref());
        Ok(best)
    }

    /// Returns the first server that is ready, or else the first that answers.
    async fn check(&mut self) -> Result<Option<String>, ExitError> {
        let mut checks = FuturesUnordered::new();
        let mut delay = Duration::ZERO;
        for addr in self.left.clone() {
            let check =
                Client::new(&addr)?.request(&Method::GET, &["health"], &[("ready", "true")]);
            checks.push(async move {
                sleep(delay).await;
                (addr, check.timeout(CHECK_TIMEOUT).send().await)
            });
            delay = (delay + STAGGER).min(GRACE / 2);
        }
        let mut until =
            Instant::now() + if self.has_answer { GRACE } else { CHECK_TIMEOUT + GRACE };
        let mut not_ready = None;
        while let Ok(Some((addr, answer))) = timeout_at(until, checks.next()).await {
            match answer {
                Ok(answer) if answer.status().is_success() => return Ok(Some(addr)),
                Ok(_) => {
                    not_ready.get_or_insert(addr);
                    until = until.min(Instant::now() + GRACE);
                }
                Err(error) => {
                    self.failures.push(failure(&addr, &error));
                    self.left.retain(|other| *other != addr);
                }
            }
        }
        Ok(not_ready.filter(|_| !self.needs_ready))
    }
}
