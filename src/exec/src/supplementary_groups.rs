//! Starts a process of another account with all groups of that account: [`start`].
//!
//! The standard library cannot set supplementary groups without unsafe code. But on Linux they
//! belong to a thread, and a process inherits those of the thread that starts it. So a thread of
//! its own takes the groups, starts the process, and ends. It keeps the user of the agent, so the
//! other account can neither signal nor trace it.

use std::{io, panic, thread};

use cronclave_process::orphans;
use cronclave_process::orphans::Awaited;
use rustix::io::Errno;
use rustix::process::{Gid, getegid};
use rustix::thread::{
    CapabilitySet, capabilities, set_capabilities, set_thread_groups, set_thread_res_gid,
};
use tokio::process::{Child, Command};
use tokio::runtime::Handle;

/// Starts `command`, which has its user and its primary `group` set, as a member of `groups`.
pub(super) fn start(
    command: &mut Command,
    group: u32,
    groups: &[u32],
) -> io::Result<(Child, Awaited)> {
    let runtime = Handle::current();
    thread::scope(|scope| {
        let starter = thread::Builder::new().spawn_scoped(scope, || {
            let _entered = runtime.enter();
            join(Gid::from_raw(group), groups)?;
            orphans::start(command)
        });
        starter?.join().unwrap_or_else(|cause| panic::resume_unwind(cause))
    })
}

/// Makes this thread a member of the groups, in a way that the processes it starts stay members.
fn join(group: Gid, groups: &[u32]) -> rustix::io::Result<()> {
    let groups: Vec<Gid> = groups.iter().copied().map(Gid::from_raw).collect();
    match set_thread_groups(&groups) {
        // An agent without privileges can still start processes of its own account.
        Err(Errno::PERM) => return Ok(()),
        other => other?,
    }
    // Before the standard library changes the user, it drops all groups if it is allowed to. So the
    // thread gives up this capability. To make its real group the effective one, it needs none.
    set_thread_res_gid(group, getegid(), group)?;
    let mut sets = capabilities(None)?;
    sets.effective.remove(CapabilitySet::SETGID);
    set_capabilities(None, sets)
}
