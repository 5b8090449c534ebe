//! The table of quorum size and failure tolerance, for each kind of failure: [`verify`].
//!
//! With as many failed servers as tolerated, the leader among them, the others work. With one more,
//! the cluster stops. In both cases every checker watches that nothing is lost or invented.

use std::time::Duration;

use cronclave_sim_engine::plan::{
    Action, Disk, Expect, Files, Flaw, Keep, Part, Place, Target, Way,
};
use cronclave_sim_engine::run::World;

use super::disks::{NOTICED, SWAPPED, holders, tolerable};
use super::script::Script;
use super::sets::{Places, quorum, tolerated};
use super::{Experiment, Kind};
use crate::stored::{self, QUORUM, quorum_plans};

/// Time until a leader has used a hanging volume, has waited 10 s for it, and has handed over.
const STALL_NOTICED: Duration = Duration::from_secs(15);

/// A way in which servers fail: a column of the table.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Outage {
    /// The power fails.
    Crashed,
    /// No packet reaches or leaves the server.
    Partitioned,
    /// The server starts on an empty disk.
    Wiped,
    /// The server starts with some files missing, truncated or older.
    FilesLost,
    /// The server runs, but its syncs never end.
    DiskHangs,
    /// The server starts with a flipped bit in the middle of its log.
    BitRot,
    /// The server runs, but its disk takes no more bytes.
    DiskFull,
}

impl Outage {
    /// All of them, with their headings.
    pub const ALL: [(Self, &str); 7] = [
        (Self::Crashed, "crashed"),
        (Self::Partitioned, "partitioned"),
        (Self::Wiped, "wiped"),
        (Self::FilesLost, "files lost"),
        (Self::DiskHangs, "disk hangs"),
        (Self::BitRot, "bit rot"),
        (Self::DiskFull, "disk full"),
    ];
}

/// What the runs have shown for one size and one kind of failure.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Cell {
    /// The number of failed servers with which the others have worked.
    pub works_with: usize,
    /// The number with which they have stopped. `None` for a single server that is wiped: it cannot
    /// be told from a new one.
    pub stops_with: Option<usize>,
}

/// Runs the plans of one cell under madsim.
///
/// # Errors
/// If a run has a violation.
pub fn verify(size: usize, outage: Outage) -> Result<Cell, String> {
    let (everyone, most) = (Places::all(size), tolerated(size));
    let stops_with = ((size, outage) != (1, Outage::Wiped)).then_some(most + 1);
    let script = |part: &str| Script::new(format!("table/n{size}/{outage:?}/{part}"), size);
    let mut scripts = vec![within(script("within"), everyone, everyone.first(most), outage)];
    if let Some(count) = stops_with {
        scripts.push(beyond(script("beyond"), everyone, everyone.first(count), outage));
    }
    if most > 0 && matches!(outage, Outage::Wiped | Outage::FilesLost) {
        let held = everyone.first(quorum(size));
        let failed = held.without(Places::one(0)).first(most);
        scripts.push(only_copies(script("only-copies"), everyone, held, failed, outage));
    }
    if outage == Outage::BitRot {
        scripts.push(rot_while_running(script("running"), everyone));
    }
    if (size, outage) == (3, Outage::DiskHangs) {
        let parts = [Part::Snapshot, Part::History];
        scripts.extend(parts.map(|it| volume_hangs(script(&it.to_string()), everyone, it)));
    }
    for plan in scripts.into_iter().map(Script::into_plan) {
        let verdict = stored::judge(&plan, World::Madsim, "replay FILE");
        verdict.map_err(|error| format!("{error}\nFILE:\n{plan}"))?;
    }
    if outage == Outage::Crashed {
        quorum_plans(size).try_for_each(|name| stored::replay(QUORUM, &name, World::Madsim))?;
    }
    Ok(Cell { works_with: most, stops_with })
}

/// D3: the experiments of the column "files lost", for every set of servers.
pub(super) fn lost_files(size: usize) -> Vec<Experiment> {
    let (everyone, most, outage) = (Places::all(size), tolerated(size), Outage::FilesLost);
    let script = |name: String| Script::new(format!("D3/n{size}/{name}"), size);
    let mut all = Vec::new();
    for set in tolerable(size) {
        let script = within(script(format!("lost{set}")), everyone, set, outage);
        all.push(Experiment::within(Kind::D3, size, script));
    }
    for (held, set) in holders(size).filter(|(_, set)| set.len() == most && !set.has(0)) {
        let script =
            only_copies(script(format!("held{held}/lost{set}")), everyone, held, set, outage);
        all.push(Experiment::within(Kind::D3, size, script));
    }
    for set in everyone.subsets_of(most + 1) {
        let script = beyond(script(format!("beyond{set}")), everyone, set, outage);
        all.push(Experiment::beyond(Kind::D3, size, script));
    }
    all
}

/// No more servers fail than tolerated, and the others have to work.
fn within(mut script: Script, everyone: Places, failed: Places, outage: Outage) -> Script {
    fail(&mut script, failed, outage);
    script.progress(everyone.without(failed));
    script
}

/// More servers fail than tolerated, and the cluster has to stop.
fn beyond(mut script: Script, everyone: Places, failed: Places, outage: Outage) -> Script {
    let loses_data = matches!(outage, Outage::BitRot | Outage::Wiped | Outage::FilesLost);
    if loses_data {
        script.crash(failed, Keep::All);
        script.each(failed, Action::Image);
    }
    fail(&mut script, failed, outage);
    match outage {
        Outage::DiskHangs | Outage::DiskFull => script.read_only(everyone),
        Outage::Crashed | Outage::Partitioned => script.still(everyone.without(failed)),
        Outage::Wiped | Outage::FilesLost | Outage::BitRot => script.still(everyone),
    }
    if loses_data {
        // An operator finds the data again, so that the run can end.
        script.each(failed, Action::SetBack);
        script.wait(SWAPPED);
    }
    script
}

/// The last writes are only on the quorum `held`. Its followers `failed` lose data, and the leader
/// crashes. They must not elect a leader with the servers that never had these writes.
fn only_copies(
    mut script: Script,
    everyone: Places,
    held: Places,
    failed: Places,
    outage: Outage,
) -> Script {
    let leader = Places::one(0);
    script.each(failed, Action::Image);
    script.part(&[held, everyone.without(held)]);
    script.progress(held);
    script.crash(leader, Keep::All);
    script.each(failed, |it| match outage == Outage::Wiped {
        true => Action::Wipe(it),
        false => Action::Lose(it, Files::NewerLog),
    });
    // A restart makes the others forget how much these servers had.
    script.each(everyone.without(leader).without(failed), Action::Kill);
    script.heal(everyone.without(leader));
    script.still(everyone.without(leader));
    script.heal(everyone);
    script.progress(everyone.without(failed));
    script
}

/// A bit flips in each file of all servers while they run. They repair that before they restart, so
/// none of them counts as failed.
fn rot_while_running(mut script: Script, everyone: Places) -> Script {
    // The history is rebuilt from the log, so it has to be first.
    for parts in [&[Part::History][..], &[Part::Log, Part::Superblock, Part::NodeFile]] {
        for part in parts {
            script.each(everyone, |it| Action::Damage(it, *part, Flaw::Bit));
        }
        script.wait(NOTICED * 2);
    }
    script.crash(everyone, Keep::All);
    script.restart(everyone);
    script.progress(everyone);
    script
}

/// One volume of the leader hangs, while its log works. It has to hand over by itself.
fn volume_hangs(mut script: Script, everyone: Places, part: Part) -> Script {
    let others = everyone.without(Places::one(0));
    script.use_volumes();
    script.act(Action::Disk(Target::After(0), Disk::HangIn(part)));
    script.wait(STALL_NOTICED);
    script.act(Action::Expect(Expect::Leader(others.targets())));
    script.works(others);
    script
}

/// Lets servers fail. Those that lose data start again.
fn fail(script: &mut Script, failed: Places, outage: Outage) {
    const LOST: [Files; 4] = [Files::Log, Files::SegmentEnd, Files::Superblock, Files::NodeFile];
    let first = script.draws.index(LOST.len());
    if outage == Outage::BitRot {
        script.crash(failed, Keep::All);
    }
    for (place, it) in failed.iter().map(|place| (place, Target::After(place))) {
        script.act(match outage {
            Outage::Crashed => Action::Crash(it, Keep::None),
            Outage::Partitioned => Action::Isolate(it, Way::Both),
            Outage::Wiped => Action::Wipe(it),
            Outage::FilesLost => Action::Lose(it, LOST[(first + place) % LOST.len()]),
            Outage::DiskHangs => Action::Disk(it, Disk::Hang),
            Outage::BitRot => Action::Rot(it, Place::Middle),
            Outage::DiskFull => Action::Disk(it, Disk::Full),
        });
    }
    match outage {
        Outage::Crashed | Outage::Partitioned => {}
        Outage::DiskHangs | Outage::DiskFull => script.wait(NOTICED),
        Outage::Wiped | Outage::FilesLost | Outage::BitRot => {
            script.wait(SWAPPED);
            script.restart(failed);
        }
    }
}
