//! Backups on a disk: [`read_back`] checks one, and a [`Directory`] keeps the newest.
//!
//! **Invariants**
//! - A file gets the name of a backup only when it is synced and was read back.
//! - Only older backups of the same cluster are deleted, and only after that. So the backups of a
//!   lost cluster stay beside those of the empty one that follows it, and two commands at the same
//!   time cannot delete each other's file.
//! - A file that is cut off, or has only the part that a lower role may read, does not count.

use std::fs::{self, File};
use std::io::{self, ErrorKind, Read, Seek, SeekFrom};
use std::path::{Path, PathBuf};
use std::time::Duration;

use chrono::{DateTime, NaiveDateTime, Utc};
use cronclave_jobs::backup::{self, Header, Reader};
use cronclave_process::system::create_private_dir;
use tempfile::NamedTempFile;

/// The beginning of the name of a file that is being written.
const PARTIAL: &str = ".cronclave-partial-";

/// Such a file is left from a killed command if nothing was written to it for this long.
const ABANDONED_AFTER: Duration = Duration::from_secs(86_400);

/// More than the bytes of the last line of a backup.
const LAST_LINE_LEN_MAX: u64 = 1 << 20;

/// The form of the time in the name of a backup.
const TIME: &str = "%Y%m%dT%H%M%SZ";

/// Syncs a backup, and reads it as a restore would. Returns its first line.
pub(crate) fn read_back(mut file: &File) -> io::Result<Header> {
    file.sync_all()?;
    // If the advice is ignored, the check still finds what was damaged on the way here.
    #[cfg(target_os = "linux")]
    let _ = rustix::fs::fadvise(file, 0, None, rustix::fs::Advice::DontNeed);
    file.rewind()?;
    let wrong = |why: String| io::Error::other(format!("it cannot be read back: {why}"));
    let (mut reader, mut piece) = (Reader::default(), vec![0; 256 << 10]);
    while let len @ 1.. = file.read(&mut piece)? {
        reader.take(&piece[..len]).map_err(|error| wrong(error.to_string()))?;
    }
    match reader.finish().map_err(|error| wrong(error.to_string()))? {
        backup::File::Backup(whole) => Ok(whole.header),
        backup::File::Text(_) => Err(wrong("it is not a backup".to_owned())),
    }
}

/// Returns whether a file ends like a backup of the whole cluster.
fn is_whole(path: &Path) -> io::Result<bool> {
    let metadata = fs::metadata(path)?;
    if !metadata.is_file() {
        return Ok(false);
    }
    let (mut file, mut tail) = (File::open(path)?, Vec::new());
    file.seek(SeekFrom::Start(metadata.len().saturating_sub(LAST_LINE_LEN_MAX)))?;
    file.read_to_end(&mut tail)?;
    let last = String::from_utf8_lossy(&tail).lines().last().unwrap_or_default().to_owned();
    Ok(last.starts_with("{\"end\":") && !backup::lacks_expelled_agents(&[last]))
}

/// The name of a backup in a [`Directory`]. The order within a cluster is that of its log, which no
/// wrong clock can change.
#[derive(Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Name {
    cluster: u64,
    index: u64,
    time: String,
}

impl Name {
    fn text(&self) -> String {
        format!("cronclave-{}-{:016x}-{}.jsonl", self.time, self.cluster, self.index)
    }

    /// Reads a name that is exactly as [`Self::text`] writes it.
    fn parse(text: &str) -> Option<Self> {
        let mut parts = text.strip_prefix("cronclave-")?.strip_suffix(".jsonl")?.split('-');
        let time = parts.next().filter(|it| NaiveDateTime::parse_from_str(it, TIME).is_ok())?;
        let cluster = u64::from_str_radix(parts.next()?, 16).ok()?;
        let name = Self { cluster, index: parts.next()?.parse().ok()?, time: time.to_owned() };
        (name.text() == text).then_some(name)
    }
}

/// A directory with backups, which may also have other files.
pub(crate) struct Directory<'a>(pub(crate) &'a Path);

impl Directory<'_> {
    /// Creates a private file for the next backup, and the directory if it is missing.
    pub(crate) fn begin(&self) -> io::Result<NamedTempFile> {
        // Only Unix can keep it from other users.
        create_private_dir(self.0).or_else(|_| fs::create_dir_all(self.0))?;
        for entry in fs::read_dir(self.0)?.flatten() {
            let age = || entry.metadata().ok()?.modified().ok()?.elapsed().ok();
            let is_partial = entry.file_name().to_string_lossy().starts_with(PARTIAL);
            if is_partial && age() > Some(ABANDONED_AFTER) {
                // The next backup tries again.
                let _ = fs::remove_file(entry.path());
            }
        }
        NamedTempFile::with_prefix_in(PARTIAL, self.0)
    }

    /// Reads a new backup back, and gives it its name durably.
    pub(crate) fn finish(&self, new: NamedTempFile, now: DateTime<Utc>) -> io::Result<Name> {
        let Header { cluster, index, .. } = read_back(new.as_file())?;
        let cluster = u64::from_str_radix(&cluster, 16)
            .map_err(|_| io::Error::other("the server belongs to no cluster yet"))?;
        let name = Name { cluster, index, time: now.format(TIME).to_string() };
        new.persist(self.path_of(&name))?;
        #[cfg(unix)]
        File::open(self.0)?.sync_all()?;
        Ok(name)
    }

    pub(crate) fn path_of(&self, name: &Name) -> PathBuf {
        self.0.join(name.text())
    }

    /// Deletes the backups of the same cluster before `new`, except for the last `keep` - 1 of
    /// them. Returns how many it has deleted.
    pub(crate) fn prune(&self, new: &Name, keep: usize) -> io::Result<usize> {
        let mut older = Vec::new();
        for entry in fs::read_dir(self.0)? {
            let name = entry?.file_name().to_str().and_then(Name::parse);
            older.extend(name.filter(|it| it.cluster == new.cluster && it < new));
        }
        older.retain(|it| is_whole(&self.path_of(it)).unwrap_or(false));
        older.sort_unstable();
        older.truncate(older.len().saturating_sub(keep.saturating_sub(1)));
        for name in &older {
            match fs::remove_file(self.path_of(name)) {
                Err(error) if error.kind() != ErrorKind::NotFound => return Err(error),
                Ok(()) | Err(_) => {}
            }
        }
        Ok(older.len())
    }
}

#[cfg(test)]
mod tests {
    use std::io::Write;
    use std::time::SystemTime;

    use super::*;

    fn backup_of(cluster: &str, index: u64) -> String {
        let first =
            format!("{{\"cronclave_backup\":1,\"cluster\":\"{cluster}\",\"index\":{index}}}\n");
        let crc = crc32c::crc32c(first.as_bytes());
        format!("{first}{{\"end\":{{\"lines\":1,\"crc32c\":\"{crc:08x}\"}}}}\n")
    }

    fn save(dir: &Directory<'_>, text: &str, second: i64) -> io::Result<Name> {
        let mut new = dir.begin()?;
        new.write_all(text.as_bytes())?;
        dir.finish(new, DateTime::from_timestamp(second, 0).unwrap())
    }

    fn files(dir: &Directory<'_>) -> Vec<String> {
        let all = fs::read_dir(dir.0).unwrap().map(|it| it.unwrap().file_name().into_string());
        let mut all: Vec<String> = all.map(Result::unwrap).collect();
        all.sort();
        all
    }

    #[test]
    fn only_older_backups_of_the_same_cluster_are_deleted_whatever_the_clock_says() {
        let root = tempfile::tempdir().unwrap();
        let path = root.path().join("new/backups");
        let dir = Directory(&path);
        let lost = save(&dir, &backup_of("a", 1), 0).unwrap().text();
        let own = format!("{}.gz", save(&dir, &backup_of("b", 1), 1).unwrap().text());
        fs::write(path.join(&own), "").unwrap();
        let [_, before, new, later] = [(9, 50), (10, 40), (11, 30), (12, 20)]
            .map(|(index, second)| save(&dir, &backup_of("b", index), second).unwrap());
        assert_eq!(dir.prune(&new, 2).unwrap(), 2);
        assert_eq!(files(&dir), [lost, own, later.text(), new.text(), before.text()]);
    }

    #[test]
    fn a_file_that_is_cut_off_or_partial_does_not_count() {
        let root = tempfile::tempdir().unwrap();
        let dir = Directory(root.path());
        let [_, cut, partial, new] =
            [1, 2, 3, 4].map(|index| save(&dir, &backup_of("a", index), 0).unwrap());
        fs::write(dir.path_of(&cut), "").unwrap();
        let end = format!("{{\"end\":{{\"missing\":[\"{}\"]}}}}\n", backup::EXPELLED_AGENTS);
        fs::write(dir.path_of(&partial), end).unwrap();
        assert_eq!(dir.prune(&new, 2).unwrap(), 0);
    }

    #[test]
    fn a_damaged_backup_leaves_no_file() {
        let root = tempfile::tempdir().unwrap();
        let (dir, whole) = (Directory(root.path()), backup_of("a", 17));
        let first = whole.lines().next().unwrap();
        for text in [&whole.replace(":17", ":18"), first, "", "<html>\n"] {
            let error = save(&dir, text, 0).unwrap_err().to_string();
            assert!(error.starts_with("it cannot be read back"), "{error}");
        }
        assert_eq!(files(&dir), [""; 0]);
    }

    #[test]
    fn the_file_of_a_killed_command_is_deleted_after_a_day() {
        let root = tempfile::tempdir().unwrap();
        let dir = Directory(root.path());
        let [killed, active] = [(); 2].map(|()| dir.begin().unwrap());
        killed.as_file().set_modified(SystemTime::now() - ABANDONED_AFTER * 2).unwrap();
        drop(dir.begin().unwrap());
        assert_eq!((killed.path().exists(), active.path().exists()), (false, true));
    }
}
