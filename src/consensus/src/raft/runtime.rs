//! The host: a deterministic, single-threaded replacement for an async runtime. It consists of a
//! ready queue, a heap of timers, a clock that the caller sets, and a seeded random generator.
//!
//! openraft gets tasks, time and random numbers from its runtime through static functions.
//! [`Host::enter`] puts a host into a thread-local for the duration of a call, where these
//! functions find it. Nothing runs outside of [`Host::run`], and the result depends only on the
//! seed, the times that were set and the order in which tasks were woken.
//!
//! **Invariants**
//! - Tasks are polled in the order in which they were woken; timers fire in the order of
//!   (deadline, creation).
//! - The clock is at most one microsecond ahead of the last time set: openraft yields by sleeping
//!   for a nanosecond, and that must not need another turn of the driver.
//! - The generator is SplitMix64, and [`Host::draws`] covers every number drawn.

use std::cell::RefCell;
use std::collections::{BTreeMap, VecDeque};
use std::convert::Infallible;
use std::fmt;
use std::future::Future;
use std::io;
use std::ops::{Add, AddAssign, Sub, SubAssign};
use std::pin::{Pin, pin};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex};
use std::task::{Context, Poll, Wake, Waker};
use std::time::Duration;

use openraft::OptionalSend;
use openraft::rt;

use super::channels::{self, lock, oneshot};
use super::slow_clock::SlowClock;
use crate::time::Mono;

/// The waker id of the future that is passed to `block_on`, which is not a task.
const MAIN: u64 = 0;

thread_local! {
    static CURRENT: RefCell<Option<Arc<Shared>>> = const { RefCell::new(None) };
}

/// Runtime of one engine. Clones share the same host.
#[derive(Clone)]
pub(crate) struct Host {
    shared: Arc<Shared>,
}

type Task = Pin<Box<dyn Future<Output = ()> + Send>>;

struct Shared {
    state: Mutex<State>,
    ready: Arc<Mutex<VecDeque<u64>>>,
}

struct State {
    now: Instant,
    limit: Instant,
    clock: SlowClock,
    tasks: BTreeMap<u64, (Option<Task>, Arc<TaskWaker>)>,
    next_task: u64,
    timers: BTreeMap<(Instant, u64), Waker>,
    next_timer: u64,
    seed: u64,
    draws: u64,
}

impl State {
    /// Returns what the host's clock shows at the node's time `at`.
    fn instant(&self, at: Mono) -> Instant {
        Instant(self.clock.slow(at.as_micros().saturating_mul(1_000)))
    }

    /// Returns the node's time at which a timer with this deadline is due.
    fn due(&self, deadline: Instant) -> Mono {
        Mono::from_micros(self.clock.real(deadline.0).div_ceil(1_000))
    }
}

struct TaskWaker {
    id: u64,
    queued: AtomicBool,
    ready: Arc<Mutex<VecDeque<u64>>>,
}

impl Wake for TaskWaker {
    fn wake(self: Arc<Self>) {
        self.wake_by_ref();
    }

    fn wake_by_ref(self: &Arc<Self>) {
        if !self.queued.swap(true, Ordering::Relaxed) {
            lock(&self.ready).push_back(self.id);
        }
    }
}

impl Host {
    /// Returns a host whose clock is at 0.
    pub(crate) fn with_seed(seed: u64) -> Self {
        let state = State {
            now: Instant(0),
            limit: Instant(0),
            clock: SlowClock::new(),
            tasks: BTreeMap::new(),
            next_task: MAIN + 1,
            timers: BTreeMap::new(),
            next_timer: 0,
            seed,
            draws: 0,
        };
        let ready = Arc::new(Mutex::new(VecDeque::new()));
        Self { shared: Arc::new(Shared { state: Mutex::new(state), ready }) }
    }

    /// Makes this the current host of the thread until the guard is dropped.
    pub(crate) fn enter(&self) -> Entered {
        let outer = CURRENT.with(|current| current.replace(Some(Arc::clone(&self.shared))));
        Entered { outer }
    }

    /// Returns whether this is the current host of the thread.
    pub(crate) fn is_entered(&self) -> bool {
        let is_this = |shared: &Arc<Shared>| Arc::ptr_eq(shared, &self.shared);
        CURRENT.with(|current| current.borrow().as_ref().is_some_and(is_this))
    }

    /// Sets the clock, which never goes back.
    pub(crate) fn set_now(&self, now: Mono) {
        let mut state = lock(&self.shared.state);
        let now = state.instant(now);
        state.now = state.now.max(now);
        state.limit = state.limit.max(now + Duration::from_micros(1));
    }

    /// Lets the clock run at `ticks / per` of the node's from `now` on.
    pub(crate) fn set_speed(&self, now: Mono, ticks: u32, per: u32) {
        let now = now.as_micros().saturating_mul(1_000);
        lock(&self.shared.state).clock.set_speed(now, ticks, per);
    }

    /// Returns the node's time at which the host's clock showed `at`.
    pub(crate) fn mono(&self, at: Instant) -> Mono {
        Mono::from_micros(lock(&self.shared.state).clock.real(at.0) / 1_000)
    }

    /// Returns the node's time at which the host's clock has advanced by `time` since `since`.
    pub(crate) fn after(&self, since: Mono, time: Duration) -> Mono {
        let state = lock(&self.shared.state);
        state.due(state.instant(since) + time)
    }

    /// Returns how far the current host's clock advances in `time` of the node. It is for waits
    /// that must not grow with the distance between servers.
    pub(crate) fn unslowed(time: Duration) -> Duration {
        let nanos = u64::try_from(time.as_nanos()).unwrap_or(u64::MAX);
        Duration::from_nanos(lock(&current().state).clock.advance_in(nanos))
    }

    /// Adds a task.
    pub(crate) fn spawn(&self, task: impl Future<Output = ()> + Send + 'static) {
        self.shared.spawn(Box::pin(task));
    }

    /// Polls until nothing is ready or `polls` polls were made. The host must be entered.
    pub(crate) fn run(&self, polls: u32) -> Ran {
        for _ in 0..polls {
            if !self.shared.poll_next() && !self.shared.fire_within_limit() {
                return Ran::Idle;
            }
        }
        Ran::OverBudget
    }

    /// Returns the earliest deadline of all timers.
    pub(crate) fn next_deadline(&self) -> Option<Mono> {
        let state = lock(&self.shared.state);
        state.timers.keys().next().map(|(deadline, _)| state.due(*deadline))
    }

    /// Drops every task. The host must be entered.
    pub(crate) fn clear(&self) {
        // Dropping a task may wake others, or even spawn new ones.
        loop {
            let tasks = std::mem::take(&mut lock(&self.shared.state).tasks);
            if tasks.is_empty() {
                break;
            }
            drop(tasks);
        }
        lock(&self.shared.ready).clear();
    }

    /// Draws a random number.
    pub(crate) fn draw(&self) -> u64 {
        self.shared.next_u64()
    }

    /// Returns a hash over every random number drawn so far.
    pub(crate) fn draws(&self) -> u64 {
        lock(&self.shared.state).draws
    }
}

/// Reason why [`Host::run`] returned.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Ran {
    /// Nothing is ready.
    Idle,
    /// The limit of polls is reached; something may still be ready.
    OverBudget,
}

/// Guard that restores the thread's previous host when it is dropped.
pub(crate) struct Entered {
    outer: Option<Arc<Shared>>,
}

impl Drop for Entered {
    fn drop(&mut self) {
        let outer = self.outer.take();
        let inner = CURRENT.with(|current| current.replace(outer));
        drop(inner);
    }
}

fn current() -> Arc<Shared> {
    CURRENT.with(|current| current.borrow().clone()).expect("openraft is only run by its host")
}

impl Shared {
    fn spawn(&self, task: Task) {
        let waker = {
            let mut state = lock(&self.state);
            let id = state.next_task;
            state.next_task += 1;
            let waker =
                TaskWaker { id, queued: AtomicBool::new(false), ready: Arc::clone(&self.ready) };
            let waker = Arc::new(waker);
            state.tasks.insert(id, (Some(task), Arc::clone(&waker)));
            waker
        };
        waker.wake();
    }

    /// Polls the task that was woken first. Returns whether there was one.
    fn poll_next(&self) -> bool {
        let Some(id) = lock(&self.ready).pop_front() else {
            return false;
        };
        let (mut task, waker) = {
            let mut state = lock(&self.state);
            let Some((task, waker)) = state.tasks.get_mut(&id) else {
                return true;
            };
            waker.queued.store(false, Ordering::Relaxed);
            let Some(task) = task.take() else {
                return true;
            };
            (task, Arc::clone(waker))
        };
        let waker = Waker::from(waker);
        let done = task.as_mut().poll(&mut Context::from_waker(&waker)).is_ready();
        if done {
            lock(&self.state).tasks.remove(&id);
            drop(task);
        } else if let Some((slot, _)) = lock(&self.state).tasks.get_mut(&id) {
            *slot = Some(task);
        }
        true
    }

    /// Fires the next timer if it is due now, or within the microsecond by which the clock may run
    /// ahead.
    fn fire_within_limit(&self) -> bool {
        let waker = {
            let mut state = lock(&self.state);
            let limit = state.limit;
            let Some(first) = state.timers.first_entry() else {
                return false;
            };
            let deadline = first.key().0;
            if deadline > limit {
                return false;
            }
            let waker = first.remove();
            state.now = state.now.max(deadline);
            waker
        };
        waker.wake();
        true
    }

    fn next_u64(&self) -> u64 {
        let mut state = lock(&self.state);
        state.seed = state.seed.wrapping_add(0x9e37_79b9_7f4a_7c15);
        let mut z = state.seed;
        z = (z ^ (z >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
        z = (z ^ (z >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
        z ^= z >> 31;
        state.draws = (state.draws ^ z).wrapping_mul(0x0000_0100_0000_01b3).rotate_left(23);
        z
    }
}

impl fmt::Debug for Host {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Host")
    }
}

/// A time on the host's clock, in nanoseconds. It is displayed as this number, since openraft's own
/// display of an instant reads the system clock.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Instant(u64);

fn nanos(duration: Duration) -> u64 {
    u64::try_from(duration.as_nanos()).unwrap_or(u64::MAX)
}

impl Add<Duration> for Instant {
    type Output = Self;

    fn add(self, duration: Duration) -> Self {
        Self(self.0.saturating_add(nanos(duration)))
    }
}

impl AddAssign<Duration> for Instant {
    fn add_assign(&mut self, duration: Duration) {
        *self = *self + duration;
    }
}

impl Sub<Duration> for Instant {
    type Output = Self;

    fn sub(self, duration: Duration) -> Self {
        Self(self.0.saturating_sub(nanos(duration)))
    }
}

impl SubAssign<Duration> for Instant {
    fn sub_assign(&mut self, duration: Duration) {
        *self = *self - duration;
    }
}

impl Sub for Instant {
    type Output = Duration;

    fn sub(self, earlier: Self) -> Duration {
        Duration::from_nanos(self.0.saturating_sub(earlier.0))
    }
}

impl rt::Instant for Instant {
    fn now() -> Self {
        lock(&current().state).now
    }

    fn checked_add(&self, duration: Duration) -> Option<Self> {
        self.0.checked_add(u64::try_from(duration.as_nanos()).ok()?).map(Self)
    }

    fn checked_sub(&self, duration: Duration) -> Option<Self> {
        self.0.checked_sub(u64::try_from(duration.as_nanos()).ok()?).map(Self)
    }
}

/// Future that ends at a certain time.
pub(crate) struct Sleep {
    deadline: Instant,
    timer: Option<(Arc<Shared>, u64)>,
}

impl Sleep {
    fn until(deadline: Instant) -> Self {
        Self { deadline, timer: None }
    }
}

impl Future for Sleep {
    type Output = ();

    fn poll(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<()> {
        let shared = current();
        let mut state = lock(&shared.state);
        if state.now >= self.deadline {
            drop(state);
            self.cancel();
            return Poll::Ready(());
        }
        let id = match &self.timer {
            Some((_, id)) => *id,
            None => {
                state.next_timer += 1;
                state.next_timer
            }
        };
        state.timers.insert((self.deadline, id), cx.waker().clone());
        drop(state);
        self.timer = Some((shared, id));
        Poll::Pending
    }
}

impl Sleep {
    fn cancel(&mut self) {
        if let Some((shared, id)) = self.timer.take() {
            let waker = lock(&shared.state).timers.remove(&(self.deadline, id));
            drop(waker);
        }
    }
}

impl Drop for Sleep {
    fn drop(&mut self) {
        self.cancel();
    }
}

/// A future with a timeout.
pub(crate) struct Timeout<F> {
    future: Pin<Box<F>>,
    sleep: Sleep,
}

impl<F: Future> Future for Timeout<F> {
    type Output = Result<F::Output, Elapsed>;

    fn poll(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Self::Output> {
        if let Poll::Ready(output) = self.future.as_mut().poll(cx) {
            return Poll::Ready(Ok(output));
        }
        match pin!(&mut self.sleep).poll(cx) {
            Poll::Ready(()) => Poll::Ready(Err(Elapsed)),
            Poll::Pending => Poll::Pending,
        }
    }
}

/// The timeout has expired.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("timeout")]
pub(crate) struct Elapsed;

/// Future with the result of a task. The task continues if this is dropped.
pub(crate) struct JoinHandle<T> {
    result: oneshot::Receiver<T>,
}

impl<T> Future for JoinHandle<T> {
    type Output = Result<T, oneshot::Dropped>;

    fn poll(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Self::Output> {
        Pin::new(&mut self.result).poll(cx)
    }
}

/// Random generator of the host that is currently entered.
#[derive(Debug)]
pub(crate) struct HostRng;

impl rand::TryRng for HostRng {
    type Error = Infallible;

    fn try_next_u32(&mut self) -> Result<u32, Infallible> {
        let [a, b, c, d, ..] = current().next_u64().to_le_bytes();
        Ok(u32::from_le_bytes([a, b, c, d]))
    }

    fn try_next_u64(&mut self) -> Result<u64, Infallible> {
        Ok(current().next_u64())
    }

    fn try_fill_bytes(&mut self, dst: &mut [u8]) -> Result<(), Infallible> {
        for chunk in dst.chunks_mut(8) {
            let bytes = current().next_u64().to_le_bytes();
            chunk.copy_from_slice(&bytes[..chunk.len()]);
        }
        Ok(())
    }
}

impl rt::AsyncRuntime for Host {
    type JoinError = oneshot::Dropped;
    type JoinHandle<T: OptionalSend + 'static> = JoinHandle<T>;
    type Sleep = Sleep;
    type Instant = Instant;
    type TimeoutError = Elapsed;
    type Timeout<R, T: Future<Output = R> + OptionalSend> = Timeout<T>;
    type ThreadLocalRng = HostRng;
    type Mpsc = channels::mpsc::Mpsc;
    type Watch = channels::watch::Watch;
    type Oneshot = oneshot::Oneshot;
    type Mutex<T: OptionalSend + 'static> = channels::mutex::Mutex<T>;

    fn spawn<T>(future: T) -> JoinHandle<T::Output>
    where
        T: Future + OptionalSend + 'static,
        T::Output: OptionalSend + 'static,
    {
        let (tx, result) = oneshot::channel();
        let task = async move {
            let output = future.await;
            // The result may have no receiver any more.
            drop(rt::OneshotSender::send(tx, output));
        };
        current().spawn(Box::pin(task));
        JoinHandle { result }
    }

    fn sleep(duration: Duration) -> Sleep {
        Sleep::until(<Instant as rt::Instant>::now() + duration)
    }

    fn sleep_until(deadline: Instant) -> Sleep {
        Sleep::until(deadline)
    }

    fn timeout<R, F: Future<Output = R> + OptionalSend>(
        duration: Duration,
        future: F,
    ) -> Timeout<F> {
        Timeout { future: Box::pin(future), sleep: Self::sleep(duration) }
    }

    fn timeout_at<R, F: Future<Output = R> + OptionalSend>(
        deadline: Instant,
        future: F,
    ) -> Timeout<F> {
        Timeout { future: Box::pin(future), sleep: Sleep::until(deadline) }
    }

    /// A panic in a task unwinds out of [`Host::run`], so no join handle ever sees it.
    fn is_panic(_join_error: &oneshot::Dropped) -> bool {
        false
    }

    fn thread_rng() -> HostRng {
        HostRng
    }

    fn new(_threads: usize) -> Self {
        Self::with_seed(1)
    }

    /// Runs `future` to its end, and advances the clock whenever nothing else is ready.
    ///
    /// # Panics
    /// If the future waits for something that never happens.
    fn block_on<F: Future<Output = T>, T>(&mut self, future: F) -> T {
        let entered = self.enter();
        let main = TaskWaker {
            id: MAIN,
            queued: AtomicBool::new(true),
            ready: Arc::clone(&self.shared.ready),
        };
        let main = Arc::new(main);
        let waker = Waker::from(Arc::clone(&main));
        let mut future = pin!(future);
        let output = loop {
            if main.queued.swap(false, Ordering::Relaxed)
                && let Poll::Ready(output) = future.as_mut().poll(&mut Context::from_waker(&waker))
            {
                break output;
            }
            if main.queued.load(Ordering::Relaxed) || self.shared.poll_next() {
                continue;
            }
            let next = self.next_deadline();
            let next = next.expect("a future that is blocked on waits for something that comes");
            self.set_now(next);
            self.shared.fire_within_limit();
        };
        drop(entered);
        output
    }

    /// Runs `f` at once, since a host has only one thread.
    fn spawn_blocking<F, T>(f: F) -> impl Future<Output = Result<T, io::Error>> + Send
    where
        F: FnOnce() -> T + Send + 'static,
        T: Send + 'static,
    {
        std::future::ready(Ok(f()))
    }
}
