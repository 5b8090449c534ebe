//! Applies the edits of the planted faults for `mutants.py`, without a build of the simulator.
//! Reads the workspace in the current directory, and writes the edited files below its argument.

#[path = "../sim/src/planted/edits.rs"]
mod edits;

use std::path::{Path, PathBuf};
use std::{env, fs, io};

fn main() -> io::Result<()> {
    let copy = PathBuf::from(env::args_os().nth(1).expect("the argument is a directory"));
    for (file, text) in edits::edited_files(Path::new(".")).expect("the edits apply") {
        let path = copy.join(file);
        fs::create_dir_all(path.parent().unwrap_or(&copy))?;
        fs::write(path, text)?;
    }
    Ok(())
}
