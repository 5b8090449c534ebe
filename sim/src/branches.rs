//! The branches of the core that runs have reached.
//!
//! Only the simulator that `mutants-auto` builds counts them. A branch is a place where that tool
//! can plant a fault, and their list lies beside the program.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt::Write as _;
use std::fs::{self, OpenOptions};
use std::io::{self, Write as _};
use std::path::{Path, PathBuf};
use std::time::Duration;

/// The file with the recorded runs, in the directory of a hunt.
const RUNS: &str = "runs";

/// Returns the path of the list of a program's branches: number, line and name, with tabs between.
pub fn list_of(program: &Path) -> PathBuf {
    program.with_extension("branches")
}

/// Returns the branches of `list` that are not reached, as line numbers for each file, and a total.
pub fn unreached(list: &str, is_reached: impl Fn(u32) -> bool) -> String {
    let branches = list.lines().filter_map(|line| {
        let mut fields = line.split(['\t', ' ']);
        let (number, line) = (fields.next()?.parse().ok()?, fields.next()?.parse().ok()?);
        Some((is_reached(number), fields.next()?, line))
    });
    let mut files: BTreeMap<&str, BTreeSet<u32>> = BTreeMap::new();
    let (mut all, mut reached) = (0, 0);
    for (is_reached, file, line) in branches {
        all += 1;
        reached += u32::from(is_reached);
        if !is_reached {
            files.entry(file).or_default().insert(line);
        }
    }
    let mut text = "branches that no run has reached, by their lines\n".to_owned();
    for (file, lines) in files {
        text.push_str(file);
        lines.iter().for_each(|line| write!(text, " {line}").expect("it is a string"));
        text.push('\n');
    }
    format!("{text}{reached} of {all} branches of the core were reached")
}

/// A green run of a hunt, so that it can be repeated with a fault.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RecordedRun {
    /// The file of its plan.
    pub plan: PathBuf,
    /// The name of its world.
    pub world: String,
    /// The time that the run took.
    pub cost: Duration,
    /// The branches that it has reached.
    pub branches: BTreeSet<u32>,
}

impl RecordedRun {
    /// Appends it to the runs in a directory.
    ///
    /// # Errors
    /// If the file cannot be written.
    pub fn append(&self, directory: &Path) -> io::Result<()> {
        let Self { plan, world, cost, branches } = self;
        let mut line = format!("{}\t{world}\t{}", plan.display(), cost.as_millis());
        branches.iter().for_each(|branch| write!(line, "\t{branch}").expect("it is a string"));
        line.push('\n');
        let mut file = OpenOptions::new().create(true).append(true).open(directory.join(RUNS))?;
        file.write_all(line.as_bytes())
    }

    /// Returns the runs in a directory, in their order.
    ///
    /// # Errors
    /// If the file cannot be read, or has another content.
    pub fn read_all(directory: &Path) -> io::Result<Vec<Self>> {
        let read = |line: &str| {
            let mut fields = line.split('\t');
            let (plan, world) = (fields.next()?.into(), fields.next()?.to_owned());
            let cost = Duration::from_millis(fields.next()?.parse().ok()?);
            let branches = fields.map(|branch| branch.parse().ok()).collect::<Option<_>>()?;
            Some(Self { plan, world, cost, branches })
        };
        let text = fs::read_to_string(directory.join(RUNS))?;
        text.lines().map(read).collect::<Option<_>>().ok_or(io::ErrorKind::InvalidData.into())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn unreached_branches_are_listed_by_file_and_line() {
        let list = "1\t7\ta.rs f: x\n2\t9\ta.rs f: y\n3\t9\ta.rs f: z\n4\t2\tb.rs g: x\n";
        let text = unreached(list, |branch| branch == 1 || branch == 4);
        let lines: Vec<&str> = text.lines().skip(1).collect();
        assert_eq!(lines, ["a.rs 9", "2 of 4 branches of the core were reached"]);
    }

    #[test]
    fn recorded_runs_are_read_in_their_order() {
        let directory = tempfile::tempdir().unwrap();
        let run = |cost, branches: &[u32]| RecordedRun {
            plan: "a hunt/7.plan".into(),
            world: "heap".to_owned(),
            cost: Duration::from_millis(cost),
            branches: branches.iter().copied().collect(),
        };
        let runs = [run(900, &[3, 17]), run(1_700, &[])];
        runs.iter().for_each(|run| run.append(directory.path()).unwrap());
        assert_eq!(RecordedRun::read_all(directory.path()).unwrap(), runs);
    }
}
