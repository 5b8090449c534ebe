//! Edits that put the faults of the node into a copy of the sources: [`edited_files`].
//!
//! They are in the files of the folder `edits`, and look like a diff without line numbers:
//!
//! ```text
//! @ src/history/src/store/writer.rs
//!
//! # A comment. An empty line ends an edit.
//!   let aged = first.0 < oldest_kept
//! + && !is_planted(HistoryAgeIgnored)
//! ```
//!
//! Text after a space is kept, text after `-` is removed, and text after `+` is added. The kept and
//! removed text of an edit has to occur exactly once in its file. White space does not count, and a
//! part of a line is enough. Each edit refers to the unedited file, so none depends on another.
//!
//! While its fault is not planted, an edit must not change what the code does.

use std::collections::BTreeMap;
use std::ops::Range;
use std::path::{Path, PathBuf};
use std::{fmt, fs};

/// The folder of the edits, in the workspace.
const FOLDER: &str = "sim/src/planted/edits";

/// Start of the condition of a fault. The name of its variant follows.
const CONDITION: &str = "is_planted(";

/// An edit that cannot be applied.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct EditError {
    /// File and line of the edit.
    origin: String,
    reason: String,
}

impl fmt::Display for EditError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}: {}", self.origin, self.reason)
    }
}

impl std::error::Error for EditError {}

fn error(origin: impl fmt::Display, reason: impl fmt::Display) -> EditError {
    EditError { origin: origin.to_string(), reason: reason.to_string() }
}

/// A change at one place of a source file.
#[derive(Default)]
struct Edit {
    /// File and line of the edit.
    origin: String,
    /// The text to find, without white space.
    wanted: String,
    /// Ranges of `wanted`, each with its replacement.
    changes: Vec<(Range<usize>, String)>,
}

/// Edits by the path of their source file.
type Edits = BTreeMap<String, Vec<Edit>>;

/// Returns the edited text of each file that has edits, by its path in the workspace.
///
/// # Errors
/// Returns all edits that do not apply.
pub(super) fn edited_files(workspace: &Path) -> Result<BTreeMap<PathBuf, Vec<u8>>, Vec<EditError>> {
    let (mut files, mut errors) = (BTreeMap::new(), Vec::new());
    for (path, edits) in read(workspace).map_err(|error| vec![error])? {
        match fs::read_to_string(workspace.join(&path)) {
            Ok(source) => {
                let text = apply(&path, &source, &edits, &mut errors);
                files.insert(path.into(), text.into_bytes());
            }
            Err(reason) => errors.push(error(&edits[0].origin, format!("{path}: {reason}"))),
        }
    }
    if errors.is_empty() { Ok(files) } else { Err(errors) }
}

fn read(workspace: &Path) -> Result<Edits, EditError> {
    let mut edits = Edits::new();
    for entry in fs::read_dir(workspace.join(FOLDER)).map_err(|it| error(FOLDER, it))? {
        let entry = entry.map_err(|it| error(FOLDER, it))?;
        let name = format!("{FOLDER}/{}", entry.file_name().display());
        if name.ends_with(".edits") {
            let text = fs::read_to_string(entry.path()).map_err(|it| error(&name, it))?;
            parse(&name, &text, &mut edits)?;
        }
    }
    Ok(edits)
}

/// Adds the edits in the text of the file `name`.
fn parse(name: &str, text: &str, edits: &mut Edits) -> Result<(), EditError> {
    let (mut path, mut open) = ("", None);
    for (number, line) in (1..).zip(text.lines().chain([""])) {
        let origin = format!("{name}:{number}");
        let mut chars = line.trim_end().chars();
        match (chars.next(), chars.as_str().trim()) {
            (Some('#'), _) => {}
            (Some('@'), rest) if open.is_none() => path = rest,
            (Some(sign @ (' ' | '-' | '+')), rest) if !path.is_empty() => {
                let edit = open.get_or_insert(Edit { origin, ..Edit::default() });
                let start = edit.wanted.len();
                if sign == '+' {
                    edit.changes.push((start..start, qualified(rest, path)));
                } else {
                    edit.wanted.extend(rest.split_ascii_whitespace());
                }
                if sign == '-' {
                    edit.changes.push((start..edit.wanted.len(), String::new()));
                }
            }
            (None, _) => {
                if let Some(edit) = open.take() {
                    edits.entry(path.to_owned()).or_default().push(edit);
                }
            }
            (Some(_), _) => {
                let form = "expected `@ PATH` after an empty line, then lines with ` `, `-` or `+`";
                return Err(error(origin, form));
            }
        }
    }
    Ok(())
}

/// Writes the conditions in `text` with full paths, so that the file at `path` needs no import.
fn qualified(text: &str, path: &str) -> String {
    let root = if path.starts_with("src/http/") { "cronclave_core" } else { "cronclave_base" };
    text.replace(CONDITION, &format!("{root}::planted::{CONDITION}{root}::planted::Fault::"))
}

/// Returns `source` with the edits that apply, and adds an error for each other one. Lines keep
/// their numbers, so messages of the compiler and panics also point into the unedited file.
fn apply(path: &str, source: &str, edits: &[Edit], errors: &mut Vec<EditError>) -> String {
    let dense: String = source.split_ascii_whitespace().collect();
    // The offset in `source` of each byte of `dense`.
    let offsets = (0..source.len()).filter(|at| !source.as_bytes()[*at].is_ascii_whitespace());
    let offsets: Vec<usize> = offsets.collect();
    let mut changes = Vec::new();
    for Edit { origin, wanted, changes: own } in edits {
        let Some(at) = dense.find(wanted) else {
            errors.push(error(origin, format!("the text is not in {path}: update the edit")));
            continue;
        };
        if wanted.is_empty() || dense.rfind(wanted) != Some(at) {
            errors.push(error(origin, format!("the text is not unique in {path}: extend it")));
            continue;
        }
        // Added text touches the found text, and so never gets into a comment before it.
        let offset = |len| if len == 0 { offsets[at] } else { offsets[at + len - 1] + 1 };
        changes.extend(own.iter().map(|(it, new)| (offset(it.start), offset(it.end), new, origin)));
    }
    changes.sort_by_key(|(start, end, ..)| (*start, *end));
    let (mut text, mut done) = (String::new(), 0);
    for (start, end, new, origin) in changes {
        if start < done {
            errors.push(error(origin, "another edit removes this text: combine the two"));
            continue;
        }
        text.extend([&source[done..start], " ", new, " "]);
        text.extend(source[start..end].matches('\n'));
        done = end;
    }
    text + &source[done..]
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use cronclave_sim_engine::planted::Fault;

    use super::*;
    use crate::planted::build::collect;
    use crate::planted::suites::IN_FUZZER;

    const WORKSPACE: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/..");

    /// Returns the edited source with single spaces, or the errors.
    fn edited(source: &str, text: &str) -> Result<String, String> {
        let (mut edits, mut errors) = (Edits::new(), Vec::new());
        parse("e", &format!("@ a.rs\n{text}"), &mut edits).map_err(|it| it.to_string())?;
        let text = apply("a.rs", source, &edits["a.rs"], &mut errors);
        let line = |line: &str| line.split_whitespace().collect::<Vec<_>>().join(" ");
        match errors.is_empty() {
            true => Ok(text.lines().map(line).collect::<Vec<_>>().join("\n")),
            false => Err(errors.iter().map(ToString::to_string).collect()),
        }
    }

    #[test]
    fn edits_ignore_white_space_and_each_other_and_keep_line_numbers() {
        let source = "// µs\nif a\n    < b { c }";
        for (edits, expected) in [
            ("  a<b\n+ || x", "// µs\nif a\n< b || x { c }"),
            ("+ x;\n  if a", "// µs\nx; if a\n< b { c }"),
            ("  if\n- a < b\n# Why.\n+ x\n+ && y", "// µs\nif\nx && y { c }"),
            ("- b\n+ c\n\n  b { c\n+ + 1", "// µs\nif a\n< c { c + 1 }"),
        ] {
            assert_eq!(edited(source, edits).as_deref(), Ok(expected));
        }
    }

    #[test]
    fn a_broken_edit_is_reported_with_its_line() {
        for (edits, expected) in [
            ("\n  c\n+ x", "e:3: the text is not in a.rs"),
            ("  a a\n+ x", "e:2: the text is not unique in a.rs"),
            ("+ x", "e:2: the text is not unique in a.rs"),
            ("- a b\n\n- b", "e:4: another edit removes this text"),
            ("  b\nx", "e:3: expected"),
            ("- b\n@ b.rs", "e:3: expected"),
        ] {
            let error = edited("a a a b", edits).unwrap_err();
            assert!(error.starts_with(expected), "{error}");
        }
    }

    /// Returns the variants that the conditions in a text name.
    fn faults_in(text: &str) -> Vec<String> {
        let paths = text.split(CONDITION).skip(1).filter_map(|rest| rest.split(')').next());
        paths.filter_map(|path| path.rsplit("::").next()).map(str::to_owned).collect()
    }

    /// Asserts that `found` has exactly the faults that this build has, or those that it lacks.
    fn assert_faults(found: &BTreeSet<String>, is_built: bool, advice: &str) {
        let faults = Fault::ALL.iter().filter(|it| Fault::BUILT.contains(it) == is_built);
        let expected = faults.map(|fault| format!("{fault:?}")).collect();
        let wrong: Vec<_> = found.symmetric_difference(&expected).collect();
        assert!(wrong.is_empty(), "{wrong:?}: {advice} {FOLDER}");
    }

    #[test]
    fn every_edit_applies_exactly_once() {
        let errors = edited_files(Path::new(WORKSPACE)).err().unwrap_or_default();
        let errors: Vec<String> = errors.iter().map(ToString::to_string).collect();
        assert!(errors.is_empty(), "{}\nThen run `make mutants-check`.", errors.join("\n"));
    }

    #[test]
    fn every_fault_outside_the_source_has_an_edit() {
        let edits = read(Path::new(WORKSPACE)).unwrap().into_values().flatten();
        let found = edits.flat_map(|edit| edit.changes).flat_map(|(_, new)| faults_in(&new));
        assert_faults(&found.collect(), false, "each variant of Fault needs an edit in");
    }

    #[test]
    fn the_fuzzer_searches_for_the_faults_of_the_consensus_crate() {
        let mut edits = read(Path::new(WORKSPACE)).unwrap();
        edits.retain(|path, _| path.starts_with("src/consensus/"));
        let changes = edits.into_values().flatten().flat_map(|edit| edit.changes);
        let mut found: BTreeSet<String> = changes.flat_map(|(_, new)| faults_in(&new)).collect();
        found.retain(|name| IN_FUZZER.iter().all(|fault| format!("{fault:?}") != *name));
        assert_eq!(Vec::from_iter(found), ["SnapshotSentWithoutHistory"], "update IN_FUZZER");
    }

    #[test]
    fn only_the_faults_of_the_lab_are_in_the_source() {
        assert_eq!(Fault::BUILT, [Fault::LaunchBeforeJournal, Fault::VoteNotAwaited]);
        let (root, mut files) = (Path::new(WORKSPACE), BTreeSet::new());
        collect(root, Path::new("src"), &mut files).unwrap();
        files.retain(|it| it.extension() == Some("rs".as_ref()) && !it.ends_with("planted.rs"));
        let texts = files.iter().map(|file| fs::read_to_string(root.join(file)).unwrap());
        let found = texts.flat_map(|text| faults_in(&text)).collect();
        assert_faults(&found, true, "only Fault::BUILT is in the source, all others belong in");
    }
}
