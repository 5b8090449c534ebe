//! Takes files away from a machine or damages them. A run does not settle until `log verify`
//! finds nothing on a damaged machine.

use std::fmt::Display;
use std::io;
use std::time::Duration;

use cronclave_core::codec::log::Step;
use cronclave_core::codec::record::Recovered;
use cronclave_core::consensus::survey;
use cronclave_core::id::LogIndex;
use cronclave_disk::Inspection;
use cronclave_disk::fs::{DiskPath, Harm, Mode};
use cronclave_disk::history::Depth;

use super::Sim;
use super::log_events::last_entry;
use super::machine::{DATA_DIR, Machine, host_name};
use crate::check::coverage::Situation;
use crate::check::exemptions::Exemption;
use crate::check::observations::Loss;
use crate::plan::{Action, Disk, Files, Flaw, Keep, Part, Place, Plan, Setting};
use crate::story::What;

/// The faults that the files of a machine have had.
#[derive(Debug, Default)]
pub(super) struct HarmDone {
    /// Whether a file may still be damaged, and whether one ever was.
    pub(super) is_any: bool,
    pub(super) was_any: bool,
    /// Whether the damage may have hit what the node has promised, so that it may need a new id.
    pub(super) is_promised: bool,
    /// The acknowledged content of the log before files were lost, until the next start.
    pub(super) before_loss: Option<Box<Recovered>>,
    /// Whether a segment was cut since the last start.
    pub(super) is_truncated: bool,
    /// Whether the power has failed before the superblock was synced beyond the machine's image.
    pub(super) may_lack_last_second: bool,
}

/// Returns how often the nodes of `plan` check their files: often if it has damage, a hanging
/// volume or new limits of a history, and otherwise a few times, to show that they find none.
pub(super) fn scrub_interval(plan: &Plan) -> Duration {
    use Setting::{HistoryAge, HistoryBytes, HistoryRows};
    let is_reason = |it: &Action| {
        matches!(
            it,
            Action::Damage(..)
                | Action::Disk(_, Disk::HangIn(_))
                | Action::Config(_, HistoryRows(_) | HistoryBytes(_) | HistoryAge(_))
        ) || matches!(it, Action::Aim(aim) if aim.damages_a_file())
    };
    match plan.steps.iter().any(|step| is_reason(&step.action)) {
        true => Duration::from_secs(2),
        false => plan.end / 2,
    }
}

/// Returns the last entry that a snapshot file covers.
pub(super) fn last_entry_in(snapshot: &DiskPath) -> Option<LogIndex> {
    snapshot.name().trim_end_matches(".snap").parse().ok().map(LogIndex)
}

fn written(path: &DiskPath) -> bytes::Bytes {
    path.open(Mode::Read).and_then(|file| file.read_written()).unwrap_or_default()
}

impl Machine {
    /// Returns the files of a part of the data directory, in the order of their names.
    pub(super) fn files_of(&self, part: Part) -> Vec<DiskPath> {
        let (dir, end) = match part {
            Part::Log => ("log", ".log"),
            Part::Snapshot => ("snapshots", ".snap"),
            Part::History => ("history", ""),
            Part::Superblock => ("", "superblock"),
            Part::NodeFile => ("", "node.json"),
        };
        let mut files = self.dir().join(dir).list().unwrap_or_default();
        // A volume also has what was set aside on it.
        let is_aside = |name: &str| name.starts_with("damaged-") || name.starts_with("replaced-");
        files.retain(|file| file.name().ends_with(end) && !is_aside(file.name()));
        files
    }

    /// Replaces a file by the one in the machine's image, or removes it if there is none.
    fn set_file_back(&self, path: &DiskPath) -> io::Result<()> {
        path.remove_file()?;
        let Some((_, image)) = &self.image else { return Ok(()) };
        let older = image.fs.path(path.as_path());
        let (len, file) = (older.stat()?.len, path.open(Mode::Create)?);
        file.write_all_at(&written(&older), 0)?;
        file.set_len(len)
    }
}

impl Sim {
    /// Stops a machine, and takes files away from it.
    pub(super) fn lose_files(&mut self, host: usize, files: Files) {
        if self.machines[host].harm.before_loss.is_none() {
            let mut before = self.machines[host].read_disk_without_power();
            // A received snapshot is stored before it is installed, and acknowledged only then.
            let node = self.machines[host].host.as_ref().and_then(|it| it.node.as_ref());
            if let Some((log, applied)) = before.as_mut().zip(node.and_then(|it| it.raft().applied))
                && survey(log).is_ok_and(|it| it.snapshot.is_some_and(|it| it.index > applied))
            {
                log.snapshot = None;
            }
            if let Some((log, running)) = before.as_mut().zip(self.machines[host].host.as_ref()) {
                running.writer.remove_unacknowledged(log);
            }
            self.crash(host, Keep::All);
            self.machines[host].harm.before_loss = before.map(Box::new);
            self.machines[host].lost_disks += 1;
        }
        let machine = &mut self.machines[host];
        machine.fs.set_faults(Default::default());
        machine.fs.fail_power_after(None);
        let segments = machine.files_of(Part::Log);
        let any = segments.get(self.draws.crash.index(segments.len().max(1))).cloned();
        let lost = match files {
            Files::Log => segments,
            // To lack only the last second before a power cut is beyond `identity.md`.
            Files::NewerLog if machine.harm.may_lack_last_second => segments,
            Files::NewerLog => {
                segments.iter().for_each(|it| drop(machine.set_file_back(it)));
                Vec::new()
            }
            Files::Segment => Vec::from_iter(any),
            Files::SegmentEnd => {
                if let Some(path) = any {
                    let left = self.draws.crash.index(written(&path).len().max(1)) as u64;
                    machine.harm.is_truncated =
                        path.open(Mode::Write).and_then(|it| it.set_len(left)).is_ok();
                }
                Vec::new()
            }
            Files::Snapshot => machine.files_of(Part::Snapshot),
            Files::Superblock => machine.files_of(Part::Superblock),
            Files::History => machine.files_of(Part::History),
            Files::NodeFile => machine.files_of(Part::NodeFile),
        };
        lost.iter().for_each(|it| it.remove_file().expect("the disk has no faults"));
        machine.fs.lose_power(&mut |len| 0..len);
        machine.disk_faults.is_corrupt = true;
        self.show_disk(host, None, Loss::Disk);
        if lost.is_empty() && !matches!(files, Files::NewerLog | Files::SegmentEnd) {
            self.trace_no_file(host, files);
        }
    }

    /// Flips a bit in the log of a machine that is down.
    pub(super) fn rot(&mut self, host: usize, place: Place) {
        let machine = &mut self.machines[host];
        let Some(recovery) = machine.recovery(&machine.fs) else {
            return self.trace_no_file(host, "intact log");
        };
        let segments = machine.files_of(Part::Log);
        let place = match place {
            // A restart writes the end of the log again.
            Place::End => recovery.repairs.iter().find_map(|step| {
                let Step::Write { at, bytes, .. } = step else { return None };
                segments.last().zip((at + bytes.len() as u64).checked_sub(1))
            }),
            Place::Middle => segments.first().map(|it| (it, written(it).len() as u64 / 2)),
        };
        let Some((path, at)) = place else { return self.trace_no_file(host, "such record") };
        machine.fs.harm(path.as_path(), at, Harm::Bit(self.draws.crash.number(0..=7) as u8));
        machine.disk_faults.is_corrupt = true;
        let recovered = machine.read_disk();
        self.trace_loss(host, last_entry(&recovery.recovered), recovered.as_ref());
        // The corrupt data is lost for this check. Others check whether it is missed.
        self.show_disk(host, recovered.as_ref(), Loss::Disk);
    }

    /// Damages a file of a machine, whether its node runs or not. That excuses no halt.
    pub(super) fn damage(&mut self, host: usize, part: Part, flaw: Flaw) {
        let (machine, draws) = (&mut self.machines[host], &mut self.draws.crash);
        let files = machine.files_of(part);
        let Some(path) = files.get(draws.index(files.len().max(1))) else {
            return self.trace_no_file(host, part);
        };
        // Most of a file can be unused space, which has only zeros.
        let bytes = written(path);
        let used: Vec<usize> = (0..bytes.len()).filter(|at| bytes[*at] != 0).collect();
        let at = used.get(draws.index(used.len().max(1))).map_or(0, |at| *at as u64);
        let harm = |harm| machine.fs.harm(path.as_path(), at, harm);
        // A machine without power has no cache.
        let hide = |it| match machine.is_off {
            true => harm(it),
            false => machine.fs.harm_behind_cache(path.as_path(), at, it),
        };
        match flaw {
            Flaw::Bit => harm(Harm::Bit(draws.index(8) as u8)),
            Flaw::Zeros => harm(Harm::ZeroedSector),
            Flaw::BadSector => harm(Harm::BadSector),
            Flaw::PendingSector => harm(Harm::PendingSector),
            Flaw::DeadSector => harm(Harm::DeadSector),
            Flaw::HiddenBit => hide(Harm::Bit(draws.index(8) as u8)),
            Flaw::HiddenSector => hide(Harm::PendingSector),
            Flaw::Cut => drop(path.open(Mode::Write).and_then(|file| file.set_len(at))),
            Flaw::Missing => drop(path.remove_file()),
        }
        (machine.harm.is_any, machine.harm.was_any) = (true, true);
        machine.harm.is_promised |= !part.is_derived();
        if part == Part::Snapshot {
            self.checkers.on_damaged_snapshot(machine.config.id(), last_entry_in(path));
        }
        if machine.host.is_none() && !part.is_derived() {
            let recovered = match matches!(flaw, Flaw::HiddenBit | Flaw::HiddenSector) {
                true => machine.read_disk_without_power(),
                false => machine.read_disk(),
            };
            self.show_disk(host, recovered.as_ref(), Loss::Disk);
        }
        if part == Part::History && self.check(|it, view, _| it.last_copies.on_damage(view)) {
            self.checkers.let_histories_differ();
        }
        self.checkers.note(Situation::FileDamaged);
        self.trace_event(host, || What::Event(format!("{} is damaged at byte {at}", path.name())));
    }

    /// Says in the log that a step has found no file to damage or to take away.
    fn trace_no_file(&mut self, host: usize, part: impl Display) {
        self.trace_event(host, || What::Event(format!("no file is harmed: it has no {part}")));
    }

    /// Counts the rare events that the disk of a machine has had.
    pub(super) fn note_disk_incidents(&mut self, host: usize) {
        let had = self.machines[host].fs.take_incidents();
        let all = [
            (had.has_synced_without_space, Situation::SyncWithoutSpace),
            (had.has_refused_write, Situation::WriteAtBadSector),
            (had.has_shown_damage, Situation::HiddenDamageShown),
        ];
        all.into_iter().filter(|it| it.0).for_each(|it| self.checkers.note(it.1));
    }

    /// Counts a start that is going to read records which only the page cache has.
    pub(super) fn note_unsynced_log(&mut self, host: usize) {
        let machine = &self.machines[host];
        if machine.files_of(Part::Log).iter().any(|it| machine.fs.has_unsynced_pages(it.as_path()))
        {
            self.checkers.note(Situation::UnsyncedLogRead);
        }
    }

    /// Returns the damage that `log verify` still finds on a machine that was damaged.
    pub(super) fn unrepaired(&mut self, host: usize) -> Option<String> {
        let may_have_gap = self.cluster_checkers().last_copies.may_have_gap;
        // A server without damage gets a gap with a snapshot. That may have been the last copy.
        let mut stores = self.machines.iter().filter_map(|it| Some((it, it.store()?)));
        let has_spread = stores.clone().all(|it| !it.1.gap().is_empty())
            && stores.any(|(it, _)| !it.harm.was_any && it.lost_disks == 0);
        let machine = &mut self.machines[host];
        let is_final = machine.host.as_ref().is_some_and(|it| it.archive.accepts_gap);
        if machine.store().is_some_and(|it| !it.gap().is_empty())
            && !Exemption::HistoryLost.allows(is_final && may_have_gap)
            && !Exemption::GapFromSnapshot.allows(is_final && has_spread)
        {
            return Some(format!("the history of {} has a gap", host_name(host)));
        }
        if !machine.harm.is_any {
            return None;
        }
        self.own_checks.compared("repairs", 1);
        let disk = machine.fs.copy();
        disk.evict();
        let found = match Inspection::read_at(&disk.path(DATA_DIR), Depth::Whole, |_| ()) {
            Ok(found) => found.damage.first().map(|place| place.describe()),
            Err(error) => Some(error.to_string()),
        };
        machine.harm.is_any = found.is_some();
        found.map(|damage| format!("{} has not repaired its files: {damage}", host_name(host)))
    }
}
