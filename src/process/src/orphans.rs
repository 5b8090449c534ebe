//! Reaps ended processes that nobody else waits for: [`reap`].
//!
//! Processes that a job leaves in the background become children of process 1 of the machine or
//! container when the job has ended. If this program is process 1, it has to wait for them, or
//! zombies fill the process table. Children for which an execution waits are left to it.

use std::collections::BTreeSet;
use std::io;
use std::sync::{Mutex, MutexGuard, RwLock, RwLockReadGuard};
use std::time::Duration;

use nix::sys::wait::{WaitPidFlag, waitpid};
use nix::unistd::{Pid, getpid};
use tokio::process::{Child, Command};
use tokio::signal::unix::{SignalKind, signal};
use tokio::task::spawn_blocking;
use tokio::time::sleep;

/// Shortest time between two scans of the process table.
const INTERVAL: Duration = Duration::from_secs(1);

/// Held as a reader while a child is started, so that it is not taken for an orphan before it is in
/// [`AWAITED`].
static STARTING: RwLock<()> = RwLock::new(());

/// Children for which an execution waits. The list is global, since children belong to the whole
/// process.
static AWAITED: Mutex<BTreeSet<i32>> = Mutex::new(BTreeSet::new());

/// Marks a child as awaited until it is dropped.
#[derive(Debug)]
pub struct Awaited(Option<i32>);

impl Drop for Awaited {
    fn drop(&mut self) {
        if let Some(id) = self.0 {
            awaited().remove(&id);
        }
    }
}

/// Starts a child for which the caller waits.
pub fn start(command: &mut Command) -> io::Result<(Child, Awaited)> {
    let _starting = starting();
    let child = crate::huge_pages::as_inherited(|| command.spawn())?;
    let id = child.id().and_then(|id| i32::try_from(id).ok());
    awaited().extend(id);
    Ok((child, Awaited(id)))
}

/// Reaps orphans for as long as the process lives, if it is process 1.
pub async fn reap() {
    if getpid() != Pid::from_raw(1) {
        return;
    }
    let mut ended = match signal(SignalKind::child()) {
        Ok(ended) => ended,
        Err(error) => {
            tracing::warn!(%error, "cannot reap orphaned processes");
            return;
        }
    };
    while ended.recv().await.is_some() {
        // A child that ends during the scan causes another signal.
        if spawn_blocking(reap_once).await.is_err() {
            return;
        }
        sleep(INTERVAL).await;
    }
}

fn reap_once() {
    let _nobody_starts = STARTING.write().expect("no holder of this lock panics");
    let Ok(processes) = procfs::process::all_processes() else { return };
    // A process may end while the list is read.
    let stats = processes.filter_map(|process| process.ok()?.stat().ok());
    let found = stats.map(|stat| Found { id: stat.pid, parent: stat.ppid, state: stat.state });
    for orphan in orphans(found, getpid().as_raw(), &awaited()) {
        if let Err(errno) = waitpid(Pid::from_raw(orphan), Some(WaitPidFlag::WNOHANG)) {
            tracing::debug!(orphan, %errno, "cannot reap an orphaned process");
        }
    }
}

/// An entry of the process table.
#[derive(Clone, Copy, Debug)]
struct Found {
    id: i32,
    parent: i32,
    state: char,
}

/// Returns the ended children of `parent` for which nobody waits.
fn orphans(found: impl Iterator<Item = Found>, parent: i32, awaited: &BTreeSet<i32>) -> Vec<i32> {
    let ended = found.filter(|found| found.parent == parent && found.state == 'Z');
    ended.map(|found| found.id).filter(|id| !awaited.contains(id)).collect()
}

fn starting() -> RwLockReadGuard<'static, ()> {
    STARTING.read().expect("no holder of this lock panics")
}

fn awaited() -> MutexGuard<'static, BTreeSet<i32>> {
    AWAITED.lock().expect("no holder of this lock panics")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_orphan_is_an_ended_child_that_nobody_waits_for() {
        let found = [(2, 1, 'Z'), (3, 1, 'S'), (4, 1, 'Z'), (5, 3, 'Z'), (6, 1, 'Z')];
        let found = found.map(|(id, parent, state)| Found { id, parent, state });
        assert_eq!(orphans(found.into_iter(), 1, &BTreeSet::from([4])), [2, 6]);
    }

    #[tokio::test]
    async fn a_child_is_awaited_until_its_execution_lets_go() {
        let (mut child, held) = start(&mut Command::new("true")).unwrap();
        let id = i32::try_from(child.id().unwrap()).unwrap();
        assert!(awaited().contains(&id));
        child.wait().await.unwrap();
        drop(held);
        assert!(!awaited().contains(&id));
    }
}
