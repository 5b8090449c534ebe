//! Builds programs with all faults in the node and in openraft: [`Workshop`].
//!
//! The sources of the workspace and of openraft are copied into `target/mutants`. The first copy
//! gets the [`edits`], and the second a patch. One build holds all faults: a plan or the
//! environment names the one to plant. Nothing of the checkout is changed, its `Cargo.lock`
//! included.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt::Display;
use std::fs;
use std::io::{self, Write as _};
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};

use cronclave_sim_engine::planted::Fault;

use super::cargo::{Build, cargo};
use super::edits;
use super::fuzzer::Fuzzer;
use super::program::Program;

/// Directories that no build needs, wherever they are.
const LEFT_OUT: [&str; 6] =
    ["target", ".git", "node_modules", "fuzz/artifacts", "fuzz/coverage", "fuzz/found"];

/// Plants the faults in the sources of openraft.
const PATCH: &str = include_str!("openraft.patch");

/// The file in the copy of openraft that holds the patch that was applied to it.
const APPLIED: &str = "applied.patch";

/// The place where programs are built with all faults.
#[derive(Clone, Debug)]
pub struct Workshop {
    /// The root of the workspace, which is only read.
    workspace: PathBuf,
    /// The directory of the copies and their build.
    dir: PathBuf,
}

impl Workshop {
    /// Creates a workshop in `target/mutants` of the workspace with this root.
    ///
    /// # Errors
    /// If there is no such directory.
    pub fn new(workspace: &Path) -> Result<Self, String> {
        let workspace = workspace.canonicalize().map_err(failed_at(workspace))?;
        let dir = workspace.join("target").join("mutants");
        Ok(Self { workspace, dir })
    }

    /// Returns the directory for the plans that a program is to run.
    pub(super) fn plans(&self) -> PathBuf {
        self.dir.join("plans")
    }

    /// Builds the simulator with all faults. If that is this program, or no source has changed
    /// since the last call, nothing is compiled.
    pub(crate) fn simulator(&self) -> Result<Program, String> {
        if Fault::BUILT == Fault::ALL {
            return Program::current();
        }
        // Cargo builds the programs of a package with its tests.
        self.tests("simulations")?;
        Ok(Program::new(self.dir.join("debug").join("cronclave-sim")))
    }

    /// Builds the comparison of teams with all faults.
    pub(super) fn teams(&self) -> Result<Program, String> {
        self.tests("teams")
    }

    /// Builds the test program with this name.
    fn tests(&self, name: &str) -> Result<Program, String> {
        let build = Build::run(self.cargo_on_copy("test")?.args(["--no-run", "--test", name]))?;
        build.program(name).map(Program::new)
    }

    /// Builds the fuzz target `cluster` with all faults, and with the libraries of `make fuzz`.
    pub(super) fn fuzzer(&self) -> Result<Fuzzer, String> {
        let (tree, patch) = self.copy()?;
        let mut script = Command::new(self.workspace.join("fuzz/mutants.py"));
        let said = said_by(script.arg(tree.join("fuzz")).arg(patch))?;
        let mut lines = said.lines();
        let path = lines.next().ok_or("fuzz/mutants.py names no program")?;
        let program = Program::new(path.into()).with_arguments(lines);
        Ok(Fuzzer { program, artifacts: self.workspace.join("fuzz/artifacts/mutants") })
    }

    /// Type-checks the edited copy.
    ///
    /// # Errors
    /// If the sources cannot be copied or changed, or the result does not compile.
    pub fn check(&self) -> Result<(), String> {
        let tests = ["--test", "simulations", "--test", "teams"];
        Build::run(self.cargo_on_copy("check")?.args(tests))?.check()
    }

    /// Updates both copies. Returns the root of the edited workspace, and the option that makes
    /// cargo use the patched openraft.
    fn copy(&self) -> Result<(PathBuf, String), String> {
        let tree = self.dir.join("cronclave");
        let edited = edits::edited_files(&self.workspace).map_err(|errors| {
            errors.iter().fold("edits do not apply:".to_owned(), |text, it| format!("{text}\n{it}"))
        })?;
        mirror(&self.workspace, &tree, &edited).map_err(failed_at(&tree))?;
        Ok((tree, format!("--config=patch.crates-io.openraft.path={}", quoted(&self.patched()?))))
    }

    /// Updates both copies, and returns a command of cargo for them. It has the features, settings
    /// and build directory of `make test`, so that the libraries are not compiled again.
    fn cargo_on_copy(&self, subcommand: &str) -> Result<Command, String> {
        let (tree, patch) = self.copy()?;
        let shared = std::env::var_os("CARGO_TARGET_DIR").unwrap_or_else(|| "target".into());
        let mut command = cargo();
        // All settings stand behind the subcommand: with others there, one before it is ignored.
        command
            .current_dir(&self.workspace)
            .args([subcommand, "--features", "sim"])
            .arg("--manifest-path")
            .arg(tree.join("Cargo.toml"))
            .arg("--target-dir")
            .arg(&self.dir)
            .arg(patch)
            .env("CARGO_BUILD_BUILD_DIR", self.workspace.join(shared))
            // Cargo keeps the results of each wrapper apart: no edited crate replaces a real one.
            .env("RUSTC_WORKSPACE_WRAPPER", "env");
        // As in a release: a checker has to find the fault, and an assertion would come first.
        for profile in ["profile.test", "profile.test.package.openraft"] {
            command.arg(format!("--config={profile}.debug-assertions=false"));
            command.arg(format!("--config={profile}.overflow-checks=false"));
        }
        Ok(command)
    }

    /// Returns a copy of openraft with all faults in it.
    fn patched(&self) -> Result<PathBuf, String> {
        let source = self.openraft()?;
        // The name of its directory has the version.
        let copy = self.dir.join(source.file_name().unwrap_or_default());
        if fs::read(copy.join(APPLIED)).is_ok_and(|applied| applied == PATCH.as_bytes()) {
            return Ok(copy);
        }
        mirror(&source, &copy, &BTreeMap::new()).map_err(failed_at(&copy))?;
        apply(PATCH, &copy)?;
        fs::write(copy.join(APPLIED), PATCH).map_err(failed_at(&copy))?;
        Ok(copy)
    }

    /// Returns the directory of the openraft that the workspace is built with.
    fn openraft(&self) -> Result<PathBuf, String> {
        // What other platforms need may never have been downloaded.
        let rustc = said_by(Command::new("rustc").arg("-vV").current_dir(&self.workspace))?;
        let host = rustc.lines().find_map(|line| line.strip_prefix("host: "));
        let host = host.ok_or("rustc names no host")?;
        let metadata = said_by(
            cargo()
                .current_dir(&self.workspace)
                .args(["metadata", "--format-version", "1", "--offline", "--locked"])
                .args(["--filter-platform", host]),
        )?;
        let found = manifest_of("openraft", &metadata);
        let found = found.and_then(|manifest| manifest.parent().map(Path::to_owned));
        found.ok_or_else(|| "cargo metadata does not name openraft".to_owned())
    }
}

/// Returns a function that describes an error with the path at which it occurred.
pub(crate) fn failed_at<E: Display>(path: &Path) -> impl Fn(E) -> String {
    move |error| format!("{}: {error}", path.display())
}

/// Changes the sources in `dir` by a unified diff.
fn apply(patch: &str, dir: &Path) -> Result<(), String> {
    let failed = failed_at(Path::new("patch"));
    // Without fuzz: what moved is found, what changed is not guessed at.
    let mut child = Command::new("patch")
        .args(["-p1", "--batch", "--forward", "--fuzz=0", "--no-backup-if-mismatch"])
        .current_dir(dir)
        .stdin(Stdio::piped())
        .stdout(Stdio::piped())
        .stderr(Stdio::piped())
        .spawn()
        .map_err(&failed)?;
    let written = match child.stdin.take() {
        Some(mut stdin) => stdin.write_all(patch.as_bytes()),
        None => Ok(()),
    };
    let output = child.wait_with_output().map_err(&failed)?;
    if !output.status.success() {
        let said = String::from_utf8_lossy(&output.stdout).trim().replace('\n', "; ");
        return Err(format!("sim/src/planted/openraft.patch does not apply: {said}"));
    }
    written.map_err(failed)
}

/// Runs a command, and returns what it prints.
fn said_by(command: &mut Command) -> Result<String, String> {
    let output = command.output().map_err(failed_at(Path::new(command.get_program())))?;
    if !output.status.success() {
        return Err(format!("{command:?} failed:\n{}", String::from_utf8_lossy(&output.stderr)));
    }
    Ok(String::from_utf8_lossy(&output.stdout).into_owned())
}

/// Finds the manifest of a package in what `cargo metadata` prints.
fn manifest_of(package: &str, metadata: &str) -> Option<PathBuf> {
    let metadata: serde_json::Value = serde_json::from_str(metadata).ok()?;
    let packages = metadata.get("packages")?.as_array()?;
    let found = packages.iter().find(|found| found["name"] == package)?;
    Some(PathBuf::from(found["manifest_path"].as_str()?))
}

/// Returns a path as a string of TOML.
fn quoted(path: &Path) -> String {
    let text = path.display().to_string();
    format!("\"{}\"", text.replace('\\', "\\\\").replace('"', "\\\""))
}

/// Makes `to` a copy of the sources in `from`, but for the files that are `changed`, by their path
/// in the tree. A file that is right already is not written, so cargo builds only what differs.
pub(crate) fn mirror(
    from: &Path,
    to: &Path,
    changed: &BTreeMap<PathBuf, Vec<u8>>,
) -> io::Result<()> {
    let (mut files, mut old) = (BTreeSet::new(), BTreeSet::new());
    collect(from, Path::new(""), &mut files)?;
    files.extend(changed.keys().cloned());
    if to.exists() {
        collect(to, Path::new(""), &mut old)?;
    }
    for file in old.difference(&files) {
        fs::remove_file(to.join(file))?;
    }
    for file in &files {
        let text = match changed.get(file) {
            Some(text) => text.clone(),
            None => fs::read(from.join(file))?,
        };
        let path = to.join(file);
        if fs::read(&path).is_ok_and(|is| is == text) {
            continue;
        }
        path.parent().map_or(Ok(()), fs::create_dir_all)?;
        fs::write(&path, text)?;
    }
    Ok(())
}

/// Adds the paths of all files below `root` that a build may need.
pub(crate) fn collect(root: &Path, dir: &Path, files: &mut BTreeSet<PathBuf>) -> io::Result<()> {
    for entry in fs::read_dir(root.join(dir))? {
        let entry = entry?;
        let path = dir.join(entry.file_name());
        if LEFT_OUT.iter().any(|left_out| path.ends_with(left_out)) {
            continue;
        }
        // Links are followed: crates reach files outside their folders through them.
        if entry.path().is_dir() {
            collect(root, &path, files)?;
        } else if entry.path().is_file() {
            files.insert(path);
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use cronclave_sim_engine::planted::OpenraftFault;

    use super::*;
    use crate::planted::program::OPENRAFT_VARIABLE;

    #[test]
    fn a_manifest_is_found_by_the_name_of_its_package() {
        let metadata = r#"{ "packages": [
            { "name": "openraft-rt", "manifest_path": "/src/openraft-rt/Cargo.toml" },
            { "name": "openraft", "manifest_path": "/src/openraft/Cargo.toml" } ] }"#;
        let found = manifest_of("openraft", metadata);
        assert_eq!(found, Some(PathBuf::from("/src/openraft/Cargo.toml")));
        assert_eq!(manifest_of("raft", metadata), None);
        assert_eq!(manifest_of("openraft", "no JSON"), None);
    }

    /// A directory of its own for a test.
    fn scratch(name: &str) -> PathBuf {
        std::env::temp_dir().join(format!("cronclave-{name}-{}", std::process::id()))
    }

    #[test]
    fn a_copy_has_all_sources_as_they_are_or_as_they_were_changed() {
        let dir = scratch("mirror");
        let (from, to) = (dir.join("from"), dir.join("to"));
        for part in ["src/node", "target/debug", ".git"] {
            fs::create_dir_all(from.join(part)).unwrap();
        }
        fs::write(from.join("src/node/mod.rs"), "//! A node.").unwrap();
        fs::write(from.join("src/lib.rs"), "mod node;").unwrap();
        fs::write(from.join("target/debug/big"), "big").unwrap();
        std::os::unix::fs::symlink("src/node", from.join("link")).unwrap();
        let added = BTreeMap::from([
            (PathBuf::from("src/lib.rs"), b"mod a;".to_vec()),
            (PathBuf::from("src/a.rs"), b"//! Added.".to_vec()),
        ]);
        let read = |path: &str| fs::read_to_string(to.join(path)).unwrap();
        mirror(&from, &to, &added).unwrap();
        assert_eq!(read("src/node/mod.rs"), "//! A node.");
        assert_eq!((read("src/lib.rs"), read("src/a.rs")), ("mod a;".into(), "//! Added.".into()));
        assert_eq!(read("link/mod.rs"), "//! A node.");
        assert!(!to.join("target").exists() && !to.join(".git").exists());
        let written = fs::metadata(to.join("src/node/mod.rs")).unwrap().modified().unwrap();
        mirror(&from, &to, &BTreeMap::new()).unwrap();
        assert_eq!(read("src/lib.rs"), "mod node;");
        assert!(!to.join("src/a.rs").exists());
        let kept = fs::metadata(to.join("src/node/mod.rs")).unwrap().modified().unwrap();
        assert_eq!(kept, written);
        fs::remove_dir_all(&dir).unwrap();
    }

    #[test]
    fn a_patch_changes_the_sources_that_it_was_made_for_and_no_others() {
        let patch = "A head.\n--- a/n.rs\n+++ b/n.rs\n@@ -1,2 +1,2 @@\n // A number.\n-2\n+1\n";
        let dir = scratch("patch");
        fs::create_dir_all(&dir).unwrap();
        fs::write(dir.join("n.rs"), "// A number.\n2\n").unwrap();
        assert_eq!(apply(patch, &dir), Ok(()));
        assert_eq!(fs::read_to_string(dir.join("n.rs")).unwrap(), "// A number.\n1\n");
        let again = apply(patch, &dir).unwrap_err();
        assert!(again.contains("does not apply"), "{again}");
        fs::remove_dir_all(&dir).unwrap();
    }

    #[test]
    fn the_patch_has_every_fault_by_its_name_and_applies_to_openraft() {
        for fault in OpenraftFault::ALL {
            let question = format!("crate::planted::is(\"{}\")", fault.name());
            assert!(PATCH.contains(&question), "{question}");
        }
        let questions = PATCH.matches("crate::planted::is(\"").count();
        assert!(questions >= OpenraftFault::ALL.len(), "{questions}");
        assert!(PATCH.contains(OPENRAFT_VARIABLE));
        let workspace = Path::new(env!("CARGO_MANIFEST_DIR")).join("..");
        let source = Workshop::new(&workspace).unwrap().openraft().unwrap();
        let dir = scratch("openraft");
        mirror(&source, &dir, &BTreeMap::new()).unwrap();
        assert_eq!(apply(PATCH, &dir), Ok(()));
        fs::remove_dir_all(&dir).unwrap();
    }

    #[test]
    fn a_path_is_quoted_for_toml() {
        assert_eq!(quoted(Path::new("/a\"b")), "\"/a\\\"b\"");
    }
}
