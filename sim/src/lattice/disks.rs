//! Experiments with disks: lost, taken out, corrupt, full, failing and hanging.

use std::time::Duration;

use cronclave_core::node::io::SILENCE_MAX;
use cronclave_sim_engine::plan::{Action, Disk, Keep, Place};

use super::script::Script;
use super::sets::{Places, quorum, tolerated};
use super::{Experiment, Kind};

/// Returns all experiments with disks in clusters of `size` servers.
pub(super) fn all(size: usize) -> Vec<Experiment> {
    let mut all = Vec::new();
    wiped(size, &mut all);
    all.extend(holders(size).map(|(held, lost)| wiped_holders(size, held, lost)));
    detached(size, &mut all);
    rotten(size, &mut all);
    rotten_beyond(size, &mut all);
    full(size, &mut all);
    failing(size, &mut all);
    hung(size, &mut all);
    all
}

/// Returns all sets of at least one server and at most as many as tolerated.
pub(super) fn tolerable(size: usize) -> impl Iterator<Item = Places> {
    let most = tolerated(size);
    Places::all(size).subsets().filter(move |set| !set.is_empty() && set.len() <= most)
}

/// D1: the disks of at most as many servers as tolerated are lost, or set back to an older image.
/// The others continue, and these come back as new servers.
fn wiped(size: usize, all: &mut Vec<Experiment>) {
    for set in tolerable(size) {
        let others = Places::all(size).without(set);
        let mut script = Script::new(format!("D1/n{size}/wiped{set}"), size);
        script.each(set, Action::Wipe);
        script.progress(others);
        script.restart(set);
        all.push(Experiment::within(Kind::D1, size, script));

        let mut script = Script::new(format!("D1/n{size}/set-back{set}"), size);
        script.each(set, Action::Image);
        // The restart that is missing on the old disk shows that it was set back.
        script.each(set, Action::Kill);
        script.restart(set);
        script.wait(IMAGE_AGE);
        script.each(set, Action::SetBack);
        script.restart(set);
        script.progress(others);
        all.push(Experiment::within(Kind::D1, size, script));
    }
}

/// Age of the image to which a disk is set back.
const IMAGE_AGE: Duration = Duration::from_millis(2_000);

/// Returns every quorum with the leader that alone has the last entries, each with every set of
/// these servers that is not larger than tolerated.
pub(super) fn holders(size: usize) -> impl Iterator<Item = (Places, Places)> {
    let held = Places::all(size).subsets_of(quorum(size)).filter(|held| held.has(0));
    held.flat_map(move |held| {
        let most = tolerated(size);
        let lost = held.subsets().filter(move |lost| !lost.is_empty() && lost.len() <= most);
        lost.map(move |lost| (held, lost))
    })
}

/// Returns whether the servers that lost their disks would be a quorum without the last entries,
/// together with the servers that never had them, if they kept their old ids.
pub(super) fn would_forget(size: usize, lost: Places) -> bool {
    lost.len() + tolerated(size) >= quorum(size)
}

/// D1: entries are committed on exactly a quorum, because the other servers are cut off. Some of
/// the quorum lose their disks, and the rest of it crashes. The servers with empty disks and those
/// that were cut off must not elect a leader, because none of them has the committed entries. When
/// enough others are back to form a quorum of servers with disks, they must elect one.
pub(super) fn wiped_holders(size: usize, held: Places, lost: Places) -> Experiment {
    let mut script = Script::new(format!("D1/n{size}/held{held}/wiped{lost}"), size);
    let laggards = Places::all(size).without(held);
    script.part(&[held, laggards]);
    script.progress(held);
    script.each(lost, Action::Wipe);
    let dead = held.without(lost);
    script.crash(dead, Keep::All);
    script.heal(laggards.or(lost));
    script.still(laggards.or(lost));
    let back = dead.first(quorum(size) - laggards.len());
    script.heal(laggards.or(lost).or(back));
    script.progress(laggards.or(back));
    Experiment::within(Kind::D1, size, script)
}

/// Time to replace a disk. While a name belongs to another live server, a new server with this name
/// is rejected, and asks again after 5 s.
pub(super) const SWAPPED: Duration = SILENCE_MAX.saturating_add(Duration::from_secs(1));

/// D2: the disks of one server more than tolerated are replaced by empty ones. Neither these
/// servers nor the others may elect a leader or found a cluster. Then each original disk is put
/// back alone. A lone server with an empty disk looks like a new one.
fn detached(size: usize, all: &mut Vec<Experiment>) {
    let (everyone, lost) = (Places::all(size), tolerated(size) + 1);
    for set in everyone.subsets_of(lost).filter(|_| size > 1) {
        for back in set.iter().map(Places::one) {
            let mut script = Script::new(format!("D2/n{size}/{set}/back{back}"), size);
            script.each(set, Action::Detach);
            script.wait(SWAPPED);
            script.restart(set);
            script.still(everyone);
            script.each(back, Action::Attach);
            script.wait(SWAPPED);
            script.restart(back);
            script.progress(everyone.without(set).or(back));
            script.each(set.without(back), Action::Attach);
            script.wait(SWAPPED);
            all.push(Experiment::beyond(Kind::D2, size, script));
        }
    }
}

/// D4: the logs of at most as many servers as tolerated become corrupt while these are down. They
/// notice it at the start. Either they get the damaged part from the others, or they refuse to
/// start and get a new disk.
fn rotten(size: usize, all: &mut Vec<Experiment>) {
    for set in tolerable(size) {
        for (name, place) in [("end", Place::End), ("middle", Place::Middle)] {
            let mut script = Script::new(format!("D4/n{size}/{name}{set}"), size);
            script.crash(set, Keep::All);
            script.each(set, |target| Action::Rot(target, place));
            script.restart(set);
            script.progress(Places::all(size).without(set));
            all.push(Experiment::within(Kind::D4, size, script));
        }
    }
}

/// D4: the logs of one server more are corrupt. These servers refuse to start, so nothing works.
/// With the original disks it does.
fn rotten_beyond(size: usize, all: &mut Vec<Experiment>) {
    let everyone = Places::all(size);
    for set in everyone.subsets_of(tolerated(size) + 1) {
        let mut script = Script::new(format!("D4/n{size}/beyond{set}"), size);
        script.crash(set, Keep::All);
        script.each(set, Action::Image);
        script.each(set, |target| Action::Rot(target, Place::Middle));
        script.restart(set);
        script.still(everyone);
        script.each(set, Action::SetBack);
        script.restart(set);
        script.progress(everyone);
        all.push(Experiment::beyond(Kind::D4, size, script));
    }
}

/// Time until a full or hanging disk is noticed, which needs a write. A leader hands over if it
/// cannot write for 2 s.
pub(super) const NOTICED: Duration = Duration::from_secs(3);

/// D5: disks are full. As long as a quorum has free space, the cluster works. Otherwise no write is
/// accepted and nothing starts, until one disk has space again.
fn full(size: usize, all: &mut Vec<Experiment>) {
    let (everyone, lost) = (Places::all(size), tolerated(size));
    for set in tolerable(size) {
        let mut script = Script::new(format!("D5/n{size}/full{set}"), size);
        script.each(set, |target| Action::Disk(target, Disk::Full));
        script.wait(NOTICED);
        script.works(everyone.without(set));
        all.push(Experiment::within(Kind::D5, size, script));
    }
    for set in everyone.subsets_of(lost + 1) {
        for back in set.iter().map(Places::one) {
            let mut script = Script::new(format!("D5/n{size}/full{set}/freed{back}"), size);
            script.each(set, |target| Action::Disk(target, Disk::Full));
            script.wait(NOTICED);
            script.read_only(everyone);
            script.each(back, |target| Action::Disk(target, Disk::Well));
            script.progress(everyone.without(set).or(back));
            all.push(Experiment::beyond(Kind::D5, size, script));
        }
    }
}

/// D5: syncs fail, and these servers stop.
fn failing(size: usize, all: &mut Vec<Experiment>) {
    let (everyone, lost) = (Places::all(size), tolerated(size));
    for set in tolerable(size) {
        let mut script = Script::new(format!("D5/n{size}/sync{set}"), size);
        script.each(set, |target| Action::Disk(target, Disk::FailSync));
        script.progress(everyone.without(set));
        all.push(Experiment::within(Kind::D5, size, script));
    }
    for set in everyone.subsets_of(lost + 1) {
        let mut script = Script::new(format!("D5/n{size}/sync{set}"), size);
        script.each(set, |target| Action::Disk(target, Disk::FailSync));
        script.wait(NOTICED);
        script.still(everyone);
        all.push(Experiment::beyond(Kind::D5, size, script));
    }
}

/// D6: disks hang, while the network works. The cluster works as long as a quorum has working
/// disks: a leader whose disk hangs hands over.
fn hung(size: usize, all: &mut Vec<Experiment>) {
    let (everyone, lost) = (Places::all(size), tolerated(size));
    for set in tolerable(size) {
        let mut script = Script::new(format!("D6/n{size}/hung{set}"), size);
        script.each(set, |target| Action::Disk(target, Disk::Hang));
        script.wait(NOTICED);
        script.progress(everyone.without(set));
        all.push(Experiment::within(Kind::D6, size, script));
    }
    for set in everyone.subsets_of(lost + 1) {
        let back = set.first(1);
        let mut script = Script::new(format!("D6/n{size}/hung{set}"), size);
        script.each(set, |target| Action::Disk(target, Disk::Hang));
        script.wait(NOTICED);
        script.read_only(everyone);
        script.each(back, |target| Action::Disk(target, Disk::Well));
        script.progress(everyone.without(set).or(back));
        all.push(Experiment::beyond(Kind::D6, size, script));
    }
}
