//! Ends the work of an execution, and waits for the proof that it has ended: [`Ending::end`].
//!
//! Timeouts, cancels, drains, memory limits, leases and guards all end an execution this way,
//! whether its [`Work`] is a set of processes, a container, a pod or a task.
//!
//! ```text
//! ask ---- grace period ----> kill, again and again ----> listed as a survivor ----> given up
//!  `--------------------------`--------------------------`--> seen to be gone
//! ```
//!
//! **Invariants**
//! - A signal or a request that was sent proves nothing. Only [`Sighting::Gone`] does.
//! - Work that is known to be alive keeps its execution open until an operator gives it up.

use std::collections::BTreeMap;
use std::future::{Future, pending, ready};
use std::sync::Arc;
use std::time::Duration;

use cronclave_jobs::model::execution::{Outcome, RunResult};
use cronclave_schedule::format_go_duration;
use cronclave_schedule::id::ExecutionId;
use tokio::sync::watch;
use tokio::time::{Instant, sleep};

use super::grace::Grace;
use super::server_calls::SILENCE_MAX;

/// Longest pause between two looks at work that does not end.
const PAUSE_MAX: Duration = Duration::from_secs(2);

/// The most bytes in the name of a survivor.
const NAME_LEN_MAX: usize = 200;

/// What runs for an execution. No function may wait without a limit, and each can be cancelled.
pub(super) trait Work {
    /// Shortest pause between two calls of [`look`](Self::look).
    const PAUSE_MIN: Duration;

    /// Time after the first kill from which it is listed as a survivor.
    const KILL_TIME: Duration;

    /// Asks it to end. It will be killed after `grace`.
    async fn ask(&mut self, grace: Duration);

    /// Kills it. The call is repeated until it is gone.
    async fn kill(&mut self);

    /// Finds out whether it still runs.
    async fn look(&mut self) -> Sighting;
}

/// The state of a [`Work`]. The texts name it, as in `process 4711 (pg_dump, user root)`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Sighting {
    /// Nothing of it runs, and nothing of it can start any more.
    Gone,
    /// This part of it runs.
    Alive(String),
    /// This part may run, but the system that knows does not answer.
    Unknown(String),
}

/// The result of [`Ending::end`].
#[derive(Clone, Debug, PartialEq, Eq)]
#[must_use]
pub(super) enum Ended {
    /// The work is gone.
    Verified,
    /// The work is gone, but this part of it has survived the kill for this time.
    Late(String, Duration),
    /// An operator has given up this survivor, with this reason.
    GivenUp { survivor: String, reason: String },
    /// Nothing is known of this part, and the execution has no lease that would demand a proof.
    Unconfirmed(String),
}

impl Ended {
    /// Returns whether the work was seen to be gone.
    pub(super) fn is_gone(&self) -> bool {
        matches!(self, Self::Verified | Self::Late(..))
    }
}

/// The executions of which something has survived its kill, and those that were given up.
#[derive(Debug, Default)]
pub(super) struct Survivors {
    names: watch::Sender<BTreeMap<ExecutionId, String>>,
    /// The reason of each execution that an operator has given up.
    given_up: watch::Sender<BTreeMap<ExecutionId, String>>,
}

impl Survivors {
    pub(super) fn subscribe(&self) -> watch::Receiver<BTreeMap<ExecutionId, String>> {
        self.names.subscribe()
    }

    /// Lists the survivor of an execution, or takes it off the list.
    pub(super) fn set(&self, execution: ExecutionId, name: Option<String>) {
        self.names.send_if_modified(|names| match name {
            Some(name) => names.insert(execution, name.clone()) != Some(name),
            None => names.remove(&execution).is_some(),
        });
    }

    pub(super) fn give_up(&self, execution: ExecutionId, reason: String) {
        self.given_up.send_if_modified(|all| all.insert(execution, reason).is_none());
    }

    /// Waits until an execution is given up, and returns the reason.
    pub(super) async fn given_up(&self, execution: ExecutionId) -> String {
        let mut all = self.given_up.subscribe();
        // It cannot fail, since the sender is here.
        let all = all.wait_for(|all| all.contains_key(&execution)).await;
        all.ok().and_then(|all| all.get(&execution).cloned()).unwrap_or_default()
    }

    /// Forgets an execution that has reported its end.
    pub(super) fn forget(&self, execution: ExecutionId) {
        self.set(execution, None);
        self.given_up.send_if_modified(|all| all.remove(&execution).is_some());
    }
}

/// The terms on which the work of one execution is ended.
#[derive(Clone, Debug)]
pub(super) struct Ending {
    pub(super) execution: ExecutionId,
    pub(super) grace: Grace,
    /// Whether the execution also stays open while the state of its work is unknown. Otherwise it
    /// does so for [`SILENCE_MAX`].
    pub(super) needs_proof: bool,
    pub(super) survivors: Arc<Survivors>,
}

impl Ending {
    /// Returns the terms of a guard, which nobody can interrupt.
    pub(super) fn of_guard() -> Self {
        let grace = Grace::new(None, watch::channel(false).1, None);
        let (execution, survivors) = Default::default();
        Self { execution, grace, needs_proof: true, survivors }
    }

    /// Asks the work to end, kills it after the grace period, and waits until it is gone.
    pub(super) async fn end(&self, work: &mut impl Work) -> Ended {
        self.end_by(work, pending()).await
    }

    /// Like [`end`](Self::end), without a grace period.
    pub(super) async fn kill(&self, work: &mut impl Work) -> Ended {
        self.end_by(work, ready(())).await
    }

    /// Like [`end`](Self::end), with a grace period that is over at `deadline` at the latest.
    pub(super) async fn end_by<W: Work>(
        &self,
        work: &mut W,
        deadline: impl Future<Output = ()>,
    ) -> Ended {
        let asked = async {
            work.ask(self.grace.left()).await;
            let begin = Instant::now();
            while work.look().await != Sighting::Gone {
                sleep(pause::<W>(begin.elapsed() / 8)).await;
            }
        };
        tokio::select! {
            biased;
            () = deadline => {}
            () = asked => return Ended::Verified,
            () = self.grace.pass() => {}
        }
        let ended = self.kill_until_gone(work).await;
        self.survivors.set(self.execution, None);
        ended
    }

    async fn kill_until_gone<W: Work>(&self, work: &mut W) -> Ended {
        let (begin, execution) = (Instant::now(), self.execution);
        let (mut heard, mut listed) = (begin, None);
        loop {
            work.kill().await;
            let name = match work.look().await {
                Sighting::Gone => {
                    return listed.map_or(Ended::Verified, |it| Ended::Late(it, begin.elapsed()));
                }
                Sighting::Alive(name) => {
                    heard = Instant::now();
                    shown(&name)
                }
                Sighting::Unknown(name) if !self.needs_proof && heard.elapsed() >= SILENCE_MAX => {
                    return Ended::Unconfirmed(shown(&name));
                }
                Sighting::Unknown(name) => shown(&name),
            };
            let pause = sleep(pause::<W>(begin.elapsed() / 2));
            if begin.elapsed() < W::KILL_TIME {
                pause.await;
                continue;
            }
            if listed.replace(name.clone()).is_none() {
                tracing::warn!(
                    %execution,
                    survivor = name,
                    "cannot end a run: it stays active until it ends by itself or is given up"
                );
            }
            self.survivors.set(execution, Some(name.clone()));
            tokio::select! {
                reason = self.survivors.given_up(execution) => {
                    return Ended::GivenUp { survivor: name, reason };
                }
                () = pause => {}
            }
        }
    }

    /// Adds to the result of an execution that was ended what is true of its end. The reason of
    /// `result` says why it was ended. A success stays one, or the work would be repeated.
    pub(super) fn explain(&self, ended: &Ended, result: RunResult) -> RunResult {
        let lease = self.grace.lease.as_ref().map(|lease| lease.get());
        let cause = match lease.filter(|lease| lease.reason() == result.reason) {
            // That reason says that the lease has ended the run.
            Some(lease) => format!("its lease of {} expired", format_go_duration(lease.length())),
            None => result.reason.clone(),
        };
        let (outcome, reason) = match ended {
            Ended::Verified => return result,
            _ if result.outcome == Outcome::Succeeded => return result,
            Ended::Late(name, after) => {
                let after = format_go_duration(Duration::from_secs(after.as_secs()));
                (result.outcome, format!("{cause}; {name} could not be stopped for {after}"))
            }
            Ended::GivenUp { survivor, reason } => {
                (Outcome::Lost, format!("{reason}; {survivor} may still be running"))
            }
            Ended::Unconfirmed(name) => (
                result.outcome,
                format!("{cause}; the end of {name} is not confirmed, so it may still be running"),
            ),
        };
        RunResult { outcome, reason, ..result }
    }
}

fn pause<W: Work>(wanted: Duration) -> Duration {
    wanted.min(PAUSE_MAX).max(W::PAUSE_MIN)
}

/// Returns the name of a survivor as one short line. A job chooses the names of its processes.
fn shown(name: &str) -> String {
    let name = name.replace(char::is_control, "?");
    name[..name.floor_char_boundary(NAME_LEN_MAX)].to_owned()
}

#[cfg(test)]
mod tests {
    use cronclave_scheduler::dispatch::lease::Lease;

    use super::*;
    use crate::leases::HeldLease;
    use crate::{failed, succeeded};

    /// Work that shows `sighting` until `gone_at`, whatever it is sent.
    struct Stubborn {
        sighting: Sighting,
        gone_at: Instant,
        calls: Vec<&'static str>,
    }

    impl Work for Stubborn {
        const PAUSE_MIN: Duration = Duration::from_millis(100);
        const KILL_TIME: Duration = Duration::from_secs(3);

        async fn ask(&mut self, _grace: Duration) {
            self.calls.push("ask");
        }

        async fn kill(&mut self) {
            self.calls.push("kill");
        }

        async fn look(&mut self) -> Sighting {
            if Instant::now() < self.gone_at { self.sighting.clone() } else { Sighting::Gone }
        }
    }

    fn work(sighting: fn(String) -> Sighting, secs: u64) -> Stubborn {
        let gone_at = Instant::now() + Duration::from_secs(secs);
        Stubborn { sighting: sighting("process\n7".to_owned()), gone_at, calls: Vec::new() }
    }

    #[tokio::test(start_paused = true)]
    async fn work_is_killed_only_after_its_grace_period() {
        let ending = Ending::of_guard();
        let (mut quick, mut slow) = (work(Sighting::Alive, 1), work(Sighting::Alive, 4));
        assert_eq!((ending.end(&mut quick).await, quick.calls), (Ended::Verified, vec!["ask"]));
        assert_eq!(ending.end(&mut slow).await, Ended::Verified);
        assert_eq!(slow.calls[..2], ["ask", "kill"]);
        let mut at_once = work(Sighting::Alive, 0);
        assert_eq!(
            (ending.kill(&mut at_once).await, at_once.calls),
            (Ended::Verified, vec!["kill"])
        );
    }

    #[tokio::test(start_paused = true)]
    async fn a_survivor_keeps_its_execution_open_until_it_is_given_up() {
        let ending = Ending { needs_proof: false, ..Ending::of_guard() };
        let (mut work, listed) = (work(Sighting::Alive, 1 << 20), ending.survivors.subscribe());
        let operator = async {
            sleep(10 * SILENCE_MAX).await;
            assert_eq!(listed.borrow()[&ending.execution], "process?7");
            ending.survivors.give_up(ending.execution, "given up by ada".to_owned());
        };
        let (ended, ()) = tokio::join!(ending.end(&mut work), operator);
        let result = ending.explain(&ended, failed("timeout after 1s".to_owned()));
        let reason = "given up by ada; process?7 may still be running";
        assert_eq!((result.outcome, result.reason.as_str()), (Outcome::Lost, reason));
        assert_eq!(ending.explain(&ended, succeeded()), succeeded());
        assert!(listed.borrow().is_empty());
    }

    #[tokio::test(start_paused = true)]
    async fn silence_ends_only_an_execution_that_needs_no_proof() {
        for needs_proof in [false, true] {
            let ending = Ending { needs_proof, ..Ending::of_guard() };
            let ended = ending.end(&mut work(Sighting::Unknown, 3_600)).await;
            assert_eq!(ended.is_gone(), needs_proof, "{ended:?}");
        }
    }

    #[tokio::test(start_paused = true)]
    async fn the_reason_does_not_credit_a_lease_with_the_end_of_a_survivor() {
        let lease = Lease::new(Duration::from_secs(20), None, None);
        let grace = Grace::new(None, watch::channel(false).1, Some(HeldLease::new(lease)));
        let ending = Ending { grace, ..Ending::of_guard() };
        for (secs, is_credited) in [(1, true), (60, false)] {
            let ended = ending.kill(&mut work(Sighting::Alive, secs)).await;
            let reason = ending.explain(&ended, failed(lease.reason())).reason;
            assert_eq!(reason.contains("has ended the run"), is_credited, "{reason}");
            assert_eq!(reason.contains("process?7 could not be stopped for 1m"), !is_credited);
        }
    }
}
