//! One build that holds all faults: [`Schema`].
//!
//! The workspace is copied, the faults are written into the copy, and those that do not compile are
//! removed again, round by round: a switch around a moved value, for example. Then the unit tests
//! of the library or the simulator can be built once, for all faults.

use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::io::{self, Write};
use std::path::{Path, PathBuf};

use serde_json::Value;

use super::edits::apply;
use super::places::{Place, find, test_modules};
use crate::planted::build::{collect, failed_at, mirror};
use crate::planted::cargo::{Build, cargo};

/// The folders that are changed, one in each line.
const FOLDERS: &str = include_str!("folders.txt");

/// The number of switches in `switch.txt`, and of the branches that the simulator can count.
const SWITCHES_MAX: u32 = 1 << 16;

/// The most rounds in which faults that do not compile are removed.
const ROUNDS_MAX: u32 = 60;

/// The module with the switch.
const SWITCH: &str = include_str!("switch.txt");

/// A copy of the workspace with all faults inside, and the faults.
#[derive(Clone, Debug)]
pub struct Schema {
    /// The copy of the workspace.
    pub tree: PathBuf,
    /// The faults that can be switched on.
    pub places: Vec<Place>,
}

impl Schema {
    /// Writes the copy into `dir`, of which an earlier build is used where it still fits.
    ///
    /// # Errors
    /// If files cannot be copied, or do not compile for another reason than a fault.
    pub fn write(workspace: &Path, dir: &Path, out: &mut impl Write) -> Result<Self, String> {
        let tree = dir.join("tree");
        let in_tree = |error: io::Error| failed_at(&tree)(error);
        let sources = Sources::read(workspace)?;
        // What did not compile in an earlier build of the same sources will not do so now.
        let memory = dir.join("refused");
        let mut refused = sources.remembered(&fs::read_to_string(&memory).unwrap_or_default());
        for round in 1..=ROUNDS_MAX {
            let planted = sources.plant(&refused);
            mirror(workspace, &tree, &changes(workspace, &planted).map_err(in_tree)?)
                .map_err(in_tree)?;
            let build = compile(&tree, &["check", "-p", "cronclave-core", "--lib"])?;
            let errors: Vec<Error> = build.errors().filter_map(read_error).collect();
            let count = sources.all().count() - refused.len();
            if errors.is_empty() {
                build.check()?;
                writeln!(out, "round {round}: {count} faults compile").map_err(in_tree)?;
                let places = sources.all().filter(|place| !refused.contains(&place.id));
                return Ok(Self { places: places.cloned().collect(), tree });
            }
            let summary = format!("round {round}: {count} faults, {} errors", errors.len());
            writeln!(out, "{summary}").map_err(in_tree)?;
            let blamed: BTreeSet<u32> =
                errors.iter().flat_map(|error| error.blame(&planted)).collect();
            let before = refused.len();
            refused.extend(blamed);
            if refused.len() == before {
                refused.extend(errors.iter().flat_map(|error| error.suspect(&planted)));
            }
            if refused.len() == before {
                return Err(format!("it does not compile: {}", errors[0].said));
            }
            let names = sources.all().filter(|place| refused.contains(&place.id));
            let names: Vec<&str> = names.map(|place| &*place.name).collect();
            fs::write(&memory, names.join("\n")).map_err(in_tree)?;
        }
        Err(format!("it does not compile after {ROUNDS_MAX} rounds"))
    }

    /// Builds the unit tests of the changed crates, one program for each.
    ///
    /// # Errors
    /// If they do not compile.
    pub fn build_tests(&self) -> Result<Vec<PathBuf>, String> {
        // To optimise all faults takes minutes, and unit tests take seconds.
        let build =
            |name| ["test", "--no-run", "--profile", "dev", "-p", "cronclave-sim", "--test", name];
        crates().into_iter().map(|name| compile(&self.tree, &build(name))?.program(name)).collect()
    }

    /// Builds the simulator, and writes the list of its branches beside it.
    ///
    /// # Errors
    /// If it does not compile.
    pub fn build_simulator(&self) -> Result<PathBuf, String> {
        let package = ["build", "--profile", "test", "-p", "cronclave-sim", "--features", "sim"];
        let build = compile(&self.tree, &[&package[..], &["--bin", "cronclave-sim"]].concat())?;
        let program = build.program("cronclave-sim")?;
        let line = |place: &Place| format!("{}\t{}\t{}\n", place.id, place.line, place.name);
        let list = crate::branches::list_of(&program);
        let written = fs::write(&list, self.places.iter().map(line).collect::<String>());
        written.map(|()| program).map_err(failed_at(&list))
    }
}

/// The sources that are changed, each with its faults.
struct Sources {
    files: Vec<(String, String, Vec<Place>)>,
}

/// A file of the copy that differs from the workspace, and where its faults stand.
struct Changed {
    file: String,
    planted: super::edits::Planted,
}

impl Sources {
    fn read(workspace: &Path) -> Result<Self, String> {
        let mut paths = BTreeSet::new();
        for dir in FOLDERS.lines().map(Path::new) {
            collect(workspace, dir, &mut paths).map_err(failed_at(dir))?;
        }
        paths.retain(|path| path.extension() == Some("rs".as_ref()) && !path.ends_with("lib.rs"));
        let mut texts = Vec::new();
        let mut of_tests = BTreeSet::new();
        for path in paths {
            let text = fs::read_to_string(workspace.join(&path)).map_err(failed_at(&path))?;
            let modules = test_modules(&text).map_err(failed_at(&path))?;
            let within = match path.file_name().is_some_and(|name| name == "mod.rs") {
                true => path.parent().map(Path::to_owned).unwrap_or_default(),
                false => path.with_extension(""),
            };
            of_tests.extend(modules.iter().map(|module| within.join(module)));
            texts.push((path, text));
        }
        let (mut files, mut next) = (Vec::new(), 1);
        for (path, text) in texts {
            if path.ancestors().any(|path| of_tests.contains(&path.with_extension(""))) {
                continue;
            }
            let file = path.display().to_string();
            let places = find(&file, &text, &mut next).map_err(failed_at(&path))?;
            files.push((file, text, places));
        }
        if next > SWITCHES_MAX {
            return Err(format!("{next} faults need more than the {SWITCHES_MAX} switches"));
        }
        Ok(Self { files })
    }

    fn all(&self) -> impl Iterator<Item = &Place> {
        self.files.iter().flat_map(|(_, _, places)| places)
    }

    fn remembered(&self, names: &str) -> BTreeSet<u32> {
        let names: BTreeSet<&str> = names.lines().collect();
        self.all().filter(|place| names.contains(&*place.name)).map(|place| place.id).collect()
    }

    fn plant(&self, refused: &BTreeSet<u32>) -> Vec<Changed> {
        let plant = |(file, text, places): &(String, String, Vec<Place>)| {
            let planted = apply(text, places.iter().filter(|place| !refused.contains(&place.id)));
            Changed { file: file.clone(), planted }
        };
        self.files.iter().map(plant).collect()
    }
}

/// Returns the names of the crates that are changed.
fn crates() -> BTreeSet<&'static str> {
    FOLDERS.lines().filter_map(|dir| dir.split('/').nth(1)).collect()
}

/// Returns the files of the copy that differ from the workspace: those with faults, and the switch.
fn changes(workspace: &Path, planted: &[Changed]) -> io::Result<BTreeMap<PathBuf, Vec<u8>>> {
    let text_of = |changed: &Changed| changed.planted.text.clone().into_bytes();
    let mut files: BTreeMap<PathBuf, Vec<u8>> =
        planted.iter().map(|changed| (PathBuf::from(&changed.file), text_of(changed))).collect();
    for name in crates() {
        let lib = PathBuf::from(format!("src/{name}/src/lib.rs"));
        // A fault may overflow, which the compiler notices only when it generates code.
        let mut text = b"#![allow(arithmetic_overflow, unconditional_panic)]\n".to_vec();
        text.extend(fs::read(workspace.join(&lib))?);
        let switch = if name == "base" { "pub mod switch;" } else { "use cronclave_base::switch;" };
        text.extend(switch.bytes());
        files.insert(lib, text);
    }
    files.insert(PathBuf::from("src/base/src/switch.rs"), SWITCH.as_bytes().to_vec());
    Ok(files)
}

/// An error of the compiler.
struct Error {
    said: String,
    /// The files and ranges that it names.
    spans: Vec<(String, usize, usize)>,
}

impl Error {
    /// The innermost fault around or inside each range that the error names.
    fn blame(&self, planted: &[Changed]) -> BTreeSet<u32> {
        let mut blamed = BTreeSet::new();
        for (file, start, end) in &self.spans {
            let Some(changed) = planted.iter().find(|changed| changed.file == *file) else {
                continue;
            };
            let ranges = &changed.planted.ranges;
            let around = ranges.iter().filter(|(_, at)| at.start <= *start && *end <= at.end);
            let inside = ranges.iter().filter(|(_, at)| *start <= at.start && at.end <= *end);
            let found = around.min_by_key(|(_, at)| at.len());
            blamed
                .extend(found.or_else(|| inside.max_by_key(|(_, at)| at.len())).map(|(id, _)| id));
        }
        blamed
    }

    /// All faults between the places that the error names: one that leaves out a statement there
    /// can be to blame for what is wrong before and behind it.
    fn suspect(&self, planted: &[Changed]) -> BTreeSet<u32> {
        let mut suspects = BTreeSet::new();
        for changed in planted {
            let spans = self.spans.iter().filter(|(file, _, _)| changed.file == *file);
            let start = spans.clone().map(|(_, start, _)| *start).min();
            let end = spans.map(|(_, _, end)| *end).max();
            let (Some(start), Some(end)) = (start, end) else { continue };
            let between = changed.planted.ranges.iter();
            let between = between.filter(|(_, at)| start <= at.start && at.end <= end);
            suspects.extend(between.map(|(id, _)| id));
        }
        suspects
    }
}

/// Runs cargo in the copy `tree`, with a build directory beside it.
fn compile(tree: &Path, arguments: &[&str]) -> Result<Build, String> {
    Build::run(
        cargo()
            .args(arguments)
            .arg("--target-dir")
            .arg(tree.with_file_name("target"))
            .current_dir(tree)
            .env("CARGO_PROFILE_DEV_DEBUG", "0")
            // A fault that does not compile is left out, and the rest is built again.
            .env("CARGO_INCREMENTAL", "1")
            .env("CARGO_PROFILE_TEST_CODEGEN_UNITS", "256"),
    )
}

fn read_error(message: &Value) -> Option<Error> {
    let spans = message["spans"].as_array()?.iter().filter_map(|span| {
        let offset = |key: &str| span[key].as_u64().and_then(|at| usize::try_from(at).ok());
        let file = span["file_name"].as_str()?.to_owned();
        Some((file, offset("byte_start")?, offset("byte_end")?))
    });
    let spans: Vec<_> = spans.collect();
    // The last one only counts the others.
    let said = message["rendered"].as_str().unwrap_or_default().to_owned();
    (!spans.is_empty()).then_some(Error { said, spans })
}
