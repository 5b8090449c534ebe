//! Limits the requests that a node has open at one host: [`Hosts`].

use std::collections::BTreeMap;
use std::future::Future;
use std::sync::{Arc, Mutex, MutexGuard};

use tokio::sync::Semaphore;

/// Number of requests that the jobs of one team can have open at one host. Further ones wait.
pub(super) const PER_HOST_MAX: usize = 1_024;

/// A team, and the host and port of a server.
type Key = (String, String, Option<u16>);

/// The hosts with open requests.
#[derive(Debug, Default)]
pub(super) struct Hosts(Mutex<BTreeMap<Key, Arc<Semaphore>>>);

/// A request that is open or waits. The last one of a host removes it.
struct Visit<'a> {
    hosts: &'a Hosts,
    key: Key,
    places: Arc<Semaphore>,
}

impl Hosts {
    fn all(&self) -> MutexGuard<'_, BTreeMap<Key, Arc<Semaphore>>> {
        self.0.lock().expect("no holder of this lock panics")
    }

    /// Runs `request` when it is its turn at a host.
    pub(super) async fn in_turn<F: Future>(
        &self,
        key: Key,
        request: impl FnOnce() -> F,
    ) -> F::Output {
        let new = || Arc::new(Semaphore::new(PER_HOST_MAX));
        let places = Arc::clone(self.all().entry(key.clone()).or_insert_with(new));
        let visit = Visit { hosts: self, key, places };
        let _place = visit.places.acquire().await;
        request().await
    }
}

impl Drop for Visit<'_> {
    fn drop(&mut self) {
        let mut all = self.hosts.all();
        if Arc::strong_count(&self.places) <= 2 {
            all.remove(&self.key);
        }
    }
}

#[cfg(test)]
mod tests {
    use std::cell::Cell;
    use std::future::pending;

    use futures_util::FutureExt as _;

    use super::*;

    #[test]
    fn a_request_waits_only_while_its_own_team_has_filled_its_own_host() {
        let (hosts, sent) = (Hosts::default(), Cell::new(0));
        let request = |team: &str, host: &str| {
            let send = || {
                sent.set(sent.get() + 1);
                pending::<()>()
            };
            let mut request = Box::pin(hosts.in_turn((team.into(), host.into(), None), send));
            assert!(request.as_mut().now_or_never().is_none());
            request
        };
        let mut open: Vec<_> = (0..=PER_HOST_MAX).map(|_| request("web", "a")).collect();
        assert_eq!(sent.get(), PER_HOST_MAX);
        let others = [request("web", "b"), request("data", "a")];
        assert_eq!(sent.get(), PER_HOST_MAX + 2);
        drop(open.remove(0));
        assert!(open[PER_HOST_MAX - 1].as_mut().now_or_never().is_none());
        assert_eq!(sent.get(), PER_HOST_MAX + 3);
        drop((open, others));
        assert!(hosts.all().is_empty());
    }
}
