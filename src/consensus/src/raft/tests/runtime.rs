//! Tests of the host and its channels.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use futures_util::FutureExt;
use openraft::rt::testing::Suite;
use openraft::rt::{AsyncRuntime, MpscReceiver, MpscSender, Mutex as _};

use crate::raft::channels::{mpsc, mutex};
use crate::raft::runtime::Host;

#[test]
fn the_host_passes_openrafts_own_runtime_suite() {
    Suite::<Host>::test_all();
}

#[test]
fn every_sender_that_waits_goes_on_when_there_is_room_for_all() {
    Host::new(1).block_on(async {
        let (sender, mut receiver) = mpsc::channel(2);
        for value in 1..=4 {
            let sender = sender.clone();
            drop(<Host as AsyncRuntime>::spawn(async move {
                assert!(sender.send(value).await.is_ok())
            }));
        }
        Host::sleep(Duration::from_millis(1)).await;
        // Both places become free before any of the waiting senders is polled.
        assert_eq!((receiver.try_recv(), receiver.try_recv()), (Ok(1), Ok(2)));
        Host::sleep(Duration::from_millis(1)).await;
        assert_eq!(sender.try_send(5), Err(5), "both have sent");
    });
}

#[test]
fn who_gives_up_waiting_for_a_lock_passes_its_turn_on() {
    Host::new(1).block_on(async {
        let shared = Arc::new(mutex::Mutex::new(0));
        let held = shared.lock().await;
        let mut first = Box::pin(shared.lock());
        assert!((&mut first).now_or_never().is_none());
        let (other, taken) = (Arc::clone(&shared), Arc::new(AtomicBool::new(false)));
        let flag = Arc::clone(&taken);
        drop(<Host as AsyncRuntime>::spawn(async move {
            *other.lock().await += 1;
            flag.store(true, Ordering::Relaxed);
        }));
        Host::sleep(Duration::from_millis(1)).await;
        // The first waiting task is woken, but is dropped before it is polled.
        drop(held);
        drop(first);
        Host::sleep(Duration::from_millis(1)).await;
        assert!(taken.load(Ordering::Relaxed));
    });
}
