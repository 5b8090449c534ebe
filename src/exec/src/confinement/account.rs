//! The account of a confined process: [`choose`], [`check`].

use std::ffi::CString;

use cronclave_jobs::executors::{Account, Quoted};
use cronclave_scheduler::dispatch::launch::Confinement;
use nix::unistd::{Gid, Group, Uid, User, getgrouplist};

/// The account of a process if neither its team nor its job names one.
const NOBODY: &str = "nobody";

/// Groups whose members can become root, or read what only root should.
const PRIVILEGED: [&str; 11] = [
    "admin",
    "disk",
    "docker",
    "incus-admin",
    "kmem",
    "libvirt",
    "lxd",
    "podman",
    "shadow",
    "sudo",
    "wheel",
];

/// Returns the account for a job that names `su`; `None` for that of an agent that is not root.
pub(super) fn choose(job: &Confinement, su: Option<&Account>) -> Result<Option<Account>, String> {
    let (team, account) = (&job.team, &job.account);
    if job.is_shared && account.is_empty() {
        return Err(format!(
            "the team {team} has no account for shared nodes: set one with cronclave team set"
        ));
    }
    if !Uid::effective().is_root() {
        return check_own(job, su).map(|()| None);
    }
    let named = |user: &str| Account { user: user.to_owned(), group: None };
    if account.is_empty() {
        return match su {
            None if uid_of(NOBODY).is_none() => {
                Err(format!("confined jobs run as {NOBODY}, which this node lacks: create it"))
            }
            su => Ok(Some(su.cloned().unwrap_or_else(|| named(NOBODY)))),
        };
    }
    let Some(uid) = uid_of(account) else {
        return Err(format!(
            "the account {account} of the team {team} does not exist on this node: create it"
        ));
    };
    match su {
        Some(su) if uid_of(&su.user) != Some(uid) => Err(format!(
            "jobs of the team {team} run as {account}, not as {}: remove su from the job",
            Quoted::new(&su.user)
        )),
        su => Ok(Some(su.cloned().unwrap_or_else(|| named(account)))),
    }
}

/// Checks that a job can run under the account of an agent that cannot change it.
fn check_own(job: &Confinement, su: Option<&Account>) -> Result<(), String> {
    if job.is_shared {
        return Err(format!(
            "jobs of the team {} run as {} on shared nodes, but this agent is not root: run it as \
             root, or give the node to the team",
            job.team, job.account
        ));
    }
    match su {
        Some(su) if su.group.is_some() || uid_of(&su.user) != Some(Uid::effective()) => {
            Err("this agent is not root, so it cannot change the account: remove su from the job"
                .to_owned())
        }
        Some(_) | None => Ok(()),
    }
}

/// Checks that an account, with `group` as the first of its `groups`, has no rights of the node or
/// of another team.
pub(super) fn check(
    job: &Confinement,
    user: &User,
    group: Gid,
    groups: &[u32],
) -> Result<(), String> {
    let refuse = |why: &str| {
        let name = Quoted::new(&user.name);
        Err(format!("a confined job cannot run as {name}, {why}: use an account without rights"))
    };
    if user.uid.is_root() || user.uid == Uid::current() {
        return refuse("which has the rights of this node");
    }
    if job.reserved.iter().any(|name| uid_of(name) == Some(user.uid)) {
        return refuse("which belongs to a team");
    }
    if !job.account.is_empty() && uid_of(NOBODY) == Some(user.uid) {
        return refuse("which other confined jobs share");
    }
    let name = CString::new(user.name.as_str()).ok();
    let own = name.and_then(|name| getgrouplist(&name, user.gid).ok()).unwrap_or_default();
    if !own.contains(&group) {
        return refuse(&format!("with the group {group} of which it is no member"));
    }
    for gid in groups.iter().copied().map(Gid::from_raw) {
        let known = Group::from_gid(gid);
        let known = known.map_err(|errno| format!("cannot look up the group {gid}: {errno}"))?;
        let name = known.map_or_else(|| gid.to_string(), |known| known.name);
        if gid.as_raw() == 0 || gid == Gid::effective() || PRIVILEGED.contains(&name.as_str()) {
            return refuse(&format!("which is in the group {name}"));
        }
    }
    Ok(())
}

/// Returns the number of an account that is given by name or number.
fn uid_of(account: &str) -> Option<Uid> {
    let known = User::from_name(account).ok().flatten().map(|user| user.uid);
    known.or_else(|| account.parse().ok().map(Uid::from_raw))
}
