//! The memory of a hunt: the cells that aims have filled. New chains prefer the empty ones.

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};
use std::{fmt, fs, io};

use cronclave_core::codec::text_encoding;
use cronclave_sim_engine::plan::{Cell, Hit};

/// The file in the directory of a hunt that has a line for each filled cell.
const FILE: &str = "cells.txt";

/// The state of a search. See the [module](self).
#[derive(Debug)]
pub struct Search {
    file: PathBuf,
    filled: BTreeSet<Cell>,
    /// Number of cells that earlier searches had filled.
    inherited: usize,
    unknown_lines: Vec<String>,
}

impl Search {
    /// Continues the search that is kept in `directory`, or begins one there.
    ///
    /// # Errors
    /// If the directory cannot be created or read.
    pub fn open(directory: &Path) -> io::Result<Self> {
        fs::create_dir_all(directory)?;
        let file = directory.join(FILE);
        let (filled, unknown_lines) = read(&file)?;
        Ok(Self { file, inherited: filled.len(), filled, unknown_lines })
    }

    /// Returns the stored lines that name no cell of this version. They are not stored again.
    pub fn unknown_lines(&self) -> &[String] {
        &self.unknown_lines
    }

    /// Returns the filled cells.
    pub fn filled(&self) -> &BTreeSet<Cell> {
        &self.filled
    }

    /// Takes note of the strikes of a run.
    pub fn add(&mut self, hits: &[Hit]) {
        self.filled.extend(hits.iter().flat_map(|hit| &hit.cells));
    }

    /// Stores the filled cells, with those that another search has stored meanwhile.
    ///
    /// # Errors
    /// If the directory of the search cannot be read or written.
    pub fn save(&self) -> io::Result<()> {
        let (stored, _) = read(&self.file)?;
        let lines = self.filled.union(&stored).map(|cell| cell.to_string() + "\n");
        fs::write(&self.file, String::from_iter(lines))
    }
}

/// Returns the cells that a file names, and its other lines.
fn read(file: &Path) -> io::Result<(BTreeSet<Cell>, Vec<String>)> {
    let bytes = match fs::read(file) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => Vec::new(),
        bytes => bytes?,
    };
    let text = String::from_utf8_lossy(&text_encoding::plain(&bytes)).into_owned();
    let mut lines = BTreeSet::from_iter(text.lines().map(str::trim).filter(|it| !it.is_empty()));
    let cells = Cell::all().filter(|cell| lines.remove(cell.to_string().as_str())).collect();
    Ok((cells, lines.into_iter().map(str::to_owned).collect()))
}

impl fmt::Display for Search {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let (filled, all) = (self.filled.len(), Cell::all().count());
        let (share, new) = (100.0 * filled as f64 / all as f64, filled - self.inherited);
        write!(f, "aims have filled {filled} of {all} cells ({share:.1} %), {new} in this hunt")
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn searches_share_a_directory_and_continue_from_it() {
        let directory = tempfile::tempdir().unwrap();
        let open = || Search::open(directory.path()).unwrap();
        fs::write(directory.path().join(FILE), "end kill on=leader\nno such cell\n").unwrap();
        for (mut search, cell) in [open(), open()].into_iter().zip(Cell::all()) {
            assert_eq!(search.unknown_lines(), ["no such cell"]);
            search.filled.insert(cell);
            assert!(search.to_string().starts_with("aims have filled 2 of"), "{search}");
            assert!(search.to_string().ends_with("1 in this hunt"), "{search}");
            search.save().unwrap();
        }
        assert_eq!(open().filled().len(), 3);
    }
}
