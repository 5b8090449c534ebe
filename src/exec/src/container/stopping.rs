//! A container as [`Work`] that is ended: [`Stopping`].

use std::time::Duration;

use reqwest::StatusCode;
use tokio::sync::Mutex;
use tokio::time::{sleep, timeout};

use super::engine::{Engine, PAUSE, Refusal};
use super::{is_unstarted, result};
use crate::ending::{Ended, Ending, Sighting, Work};
use crate::server_calls::ANSWER_TIMEOUT;

/// A container that has to end.
pub(super) struct Stopping<'a> {
    engine: &'a Engine,
    name: &'a str,
    /// Held while the engine starts the container. A stop in that time would have no effect.
    starting: &'a Mutex<()>,
    was_running: bool,
}

impl<'a> Stopping<'a> {
    pub(super) fn new(engine: &'a Engine, name: &'a str, starting: &'a Mutex<()>) -> Self {
        Self { engine, name, starting, was_running: false }
    }
}

impl Engine {
    /// Ends and removes a container that is no longer supervised. Also returns the number of
    /// containers that still ran: one or none.
    pub(crate) async fn end(&self, ending: &Ending, name: &str) -> (usize, Ended) {
        let starting = Mutex::new(());
        let mut container = Stopping::new(self, name, &starting);
        let ended = ending.end(&mut container).await;
        self.discard(name).await;
        (usize::from(container.was_running), ended)
    }
}

impl Work for Stopping<'_> {
    const PAUSE_MIN: Duration = Duration::from_millis(100);
    const KILL_TIME: Duration = Duration::from_secs(10);

    /// The engine sends the stop signal of the image. It also kills the container if this process
    /// dies meanwhile, but counts only whole seconds.
    async fn ask(&mut self, grace: Duration) {
        let asked = async {
            drop(self.starting.lock().await);
            loop {
                // The engine answers only when the container has ended.
                self.was_running = true;
                let answer = self.engine.stop(self.name, grace).await;
                self.was_running = matches!(answer, Ok(true));
                if !matches!(answer, Err(Refusal { status: None, .. })) {
                    break;
                }
                sleep(PAUSE).await;
            }
        };
        // The kill follows in any case.
        let _ = timeout(grace + ANSWER_TIMEOUT, asked).await;
    }

    async fn kill(&mut self) {
        let path = format!("/containers/{}/kill", self.name);
        let killed = timeout(ANSWER_TIMEOUT, self.engine.post(&path, None)).await;
        // A conflict means that it does not run.
        if let Ok(Err(Refusal { status: Some(status), .. })) = killed
            && ![StatusCode::NOT_FOUND, StatusCode::CONFLICT].contains(&status)
        {
            // That kills it too, but loses its last output.
            self.engine.discard(self.name).await;
        }
    }

    async fn look(&mut self) -> Sighting {
        let name = format!("container {}", self.name);
        match self.engine.look(self.name).await {
            Ok(found) if result(&found["State"]).is_some() => Sighting::Gone,
            // A start whose answer is missing can take effect for as long as the container exists.
            Ok(found) if is_unstarted(&found["State"]) => {
                if self.engine.discard(self.name).await {
                    Sighting::Gone
                } else {
                    Sighting::Unknown(format!("{name} (it may still start)"))
                }
            }
            Ok(_) => {
                self.was_running = true;
                Sighting::Alive(name)
            }
            Err(refusal) if refusal.status == Some(StatusCode::NOT_FOUND) => Sighting::Gone,
            Err(refusal) => Sighting::Unknown(format!("{name} ({refusal})")),
        }
    }
}
