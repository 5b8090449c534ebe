//! Renames in a data directory that happen all or not at all: [`Renames`].
//!
//! A repair moves several files away and replaces them. A crash in between must not leave a node
//! with its name but without its log, because it would forget its votes. So the renames are first
//! written to one file, which appears with a single rename. From then on, they are completed when
//! the directory is opened next, and the file is removed last.
//!
//! **Invariants**
//! - Nothing is overwritten: if the target of a rename exists, that rename is already done.
//! - Nothing is removed except the list itself.

use std::io::{self, ErrorKind};
use std::path::Component;
use std::path::Path;

use serde::{Deserialize, Serialize};

use super::error::DataDirError;
use super::files;
use super::fs::DiskPath;

/// Format of the list. A newer one is rejected.
const FORMAT: u64 = 1;

/// File name of the list.
pub(super) const FILE: &str = "moves.json";

/// Largest number of renames in a list. A repair needs one for each file on a volume.
const MOVES_MAX: usize = 1 << 20;

/// Renames in order. All paths are relative to the data directory.
#[derive(Debug, Default)]
pub(super) struct Renames {
    moves: Vec<Move>,
}

/// One rename.
#[derive(Debug, Serialize, Deserialize)]
struct Move {
    from: String,
    to: String,
}

/// Content of `moves.json`.
#[derive(Serialize, Deserialize)]
struct List {
    format: u64,
    moves: Vec<Move>,
}

/// The part of the file that every version can read.
#[derive(Deserialize)]
struct FormatOnly {
    format: u64,
}

/// Returns the path of `part` among the files that are kept under the name `set`, or without one
/// among those in use. Nothing can be renamed out of a volume, so it holds its own sets.
pub(super) fn place(dir: &DiskPath, part: &str, set: Option<&str>) -> String {
    match set {
        None => part.to_owned(),
        Some(set) if is_volume(dir, part) => format!("{part}/{set}"),
        Some(set) => format!("{set}/{part}"),
    }
}

fn is_volume(dir: &DiskPath, part: &str) -> bool {
    dir.join(part).is_dir() && dir.join(part).is_volume()
}

impl Renames {
    /// Adds a rename of `from` to `to`. It is skipped if `from` does not exist at that time.
    pub(super) fn add(&mut self, from: &str, to: &str) {
        self.moves.push(Move { from: from.to_owned(), to: to.to_owned() });
    }

    /// Adds the renames that take `part` from one [set](place) to another.
    pub(super) fn add_part(
        &mut self,
        dir: &DiskPath,
        part: &str,
        from: Option<&str>,
        to: Option<&str>,
    ) -> Result<(), DataDirError> {
        let (from, to) = (place(dir, part, from), place(dir, part, to));
        // After a crash the renames are repeated, and must not take a new file away.
        if !dir.join(&from).exists() {
            return Ok(());
        }
        if !is_volume(dir, part) {
            self.add(&from, &to);
            return Ok(());
        }
        for file in dir.join(&from).list().map_err(DataDirError::Io)? {
            if !file.is_dir() && !file.name().is_empty() {
                self.add(&format!("{from}/{}", file.name()), &format!("{to}/{}", file.name()));
            }
        }
        Ok(())
    }

    /// Performs all renames. The caller holds the directory's lock, and everything that is moved is
    /// synced.
    ///
    /// # Errors
    /// If the list cannot be written: nothing has happened then. Or if a rename fails: it is
    /// completed when the directory is opened next.
    pub(super) fn perform(self, dir: &DiskPath) -> Result<(), DataDirError> {
        let list = List { format: FORMAT, moves: self.moves };
        let text = serde_json::to_string_pretty(&list).map_err(io::Error::other);
        let mut text = text.map_err(DataDirError::Io)?;
        text.push('\n');
        files::write_beside(&dir.join(FILE), text.as_bytes()).map_err(DataDirError::Io)?;
        finish(dir)
    }
}

/// Completes the renames of a list in `dir`, if there is one. The caller holds the directory's
/// lock.
///
/// # Errors
/// If the list cannot be read or is of a newer version, or a rename fails.
pub(super) fn finish(dir: &DiskPath) -> Result<(), DataDirError> {
    let Some(list) = read(dir)? else { return Ok(()) };
    for Move { from, to } in &list.moves {
        rename(&dir.join(from), &dir.join(to)).map_err(DataDirError::Io)?;
    }
    files::remove_if_there(&dir.join(FILE)).map_err(DataDirError::Io)?;
    dir.sync_dir().map_err(DataDirError::Io)
}

/// Fails if there is a list in `dir` that this version cannot process. Changes nothing.
///
/// # Errors
/// See [`finish`].
pub(super) fn check(dir: &DiskPath) -> Result<(), DataDirError> {
    read(dir).map(drop)
}

fn read(dir: &DiskPath) -> Result<Option<List>, DataDirError> {
    let path = dir.join(FILE);
    let Some(text) = path.read(u64::MAX).map_err(DataDirError::Io)? else { return Ok(None) };
    // No tool can find out what the list contained, so the message names none.
    let damaged = |reason: String| {
        let text = format!("{} is damaged: {reason}", path.display());
        DataDirError::Io(io::Error::new(ErrorKind::InvalidData, text))
    };
    let FormatOnly { format } =
        serde_json::from_slice(&text).map_err(|error| damaged(error.to_string()))?;
    if format > FORMAT {
        return Err(DataDirError::NewerFormat {
            path: path.to_path_buf(),
            found: format,
            known: FORMAT,
        });
    }
    let list: List = serde_json::from_slice(&text).map_err(|error| damaged(error.to_string()))?;
    let inside = |path: &str| {
        let mut parts = Path::new(path).components().peekable();
        parts.peek().is_some() && parts.all(|part| matches!(part, Component::Normal(_)))
    };
    let wrong = list.moves.iter().find(|step| !inside(&step.from) || !inside(&step.to));
    if let Some(Move { from, to }) = wrong {
        return Err(damaged(format!("the move from {from:?} to {to:?} leaves the directory")));
    }
    if list.moves.len() > MOVES_MAX {
        return Err(damaged(format!("it lists {} renames", list.moves.len())));
    }
    Ok(Some(list))
}

fn rename(from: &DiskPath, to: &DiskPath) -> io::Result<()> {
    if !from.exists() || to.exists() {
        return Ok(());
    }
    files::create_dir(&to.parent())?;
    from.rename(to)?;
    // The new name is synced first: a file with two names after a crash is better than one with
    // none.
    to.parent().sync_dir()?;
    from.parent().sync_dir()
}

#[cfg(test)]
mod tests {
    use std::fs;

    use super::*;

    fn text(path: &Path) -> Option<String> {
        fs::read_to_string(path).ok()
    }

    fn swap() -> Renames {
        let mut moves = Renames::default();
        moves.add("log", "old/log");
        moves.add("new/log", "log");
        moves.add("absent", "old/absent");
        moves
    }

    #[test]
    fn a_swap_is_whole_wherever_a_crash_interrupts_it() {
        for done in 0..=3 {
            let dir = tempfile::tempdir().unwrap();
            let dir = dir.path();
            for (path, content) in [("log", "old"), ("new/log", "new")] {
                fs::create_dir_all(dir.join(path)).unwrap();
                fs::write(dir.join(path).join("a"), content).unwrap();
            }
            let list = List { format: FORMAT, moves: swap().moves };
            fs::write(dir.join(FILE), serde_json::to_vec(&list).unwrap()).unwrap();
            for Move { from, to } in list.moves.iter().take(done) {
                let dir = DiskPath::real(dir);
                rename(&dir.join(from), &dir.join(to)).unwrap();
            }
            finish(&DiskPath::real(dir)).unwrap();
            finish(&DiskPath::real(dir)).unwrap();
            assert_eq!(text(&dir.join("log/a")).as_deref(), Some("new"), "{done}");
            assert_eq!(text(&dir.join("old/log/a")).as_deref(), Some("old"), "{done}");
            assert!(!dir.join(FILE).exists());
        }
    }

    #[test]
    fn a_list_that_leads_out_of_the_directory_or_is_newer_moves_nothing() {
        let dir = tempfile::tempdir().unwrap();
        let dir = dir.path();
        fs::write(dir.join("a"), "a").unwrap();
        for (list, said) in [
            (r#"{"format":1,"moves":[{"from":"a","to":"../b"}]}"#, "leaves the directory"),
            (r#"{"format":1,"moves":[{"from":"/etc","to":"b"}]}"#, "leaves the directory"),
            (r#"{"format":1,"moves":[{"from":"a","to":""}]}"#, "leaves the directory"),
            (r#"{"format":2,"moves":7}"#, "has format 2"),
            ("{", "damaged"),
        ] {
            fs::write(dir.join(FILE), list).unwrap();
            let error = finish(&DiskPath::real(dir)).unwrap_err().to_string();
            assert!(error.contains(said), "{list}: {error}");
            assert_eq!(text(&dir.join("a")).as_deref(), Some("a"));
            assert!(dir.join(FILE).exists());
        }
    }
}
