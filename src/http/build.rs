//! Lists the pages and pictures of the manual, which become a part of the binary.
//!
//! `docs` is a symbolic link to the folder of the repository. `cargo package` follows it, so the
//! package of this crate has its own copy.

use std::fmt::Write as _;
use std::path::{Path, PathBuf};
use std::{env, fs, io};

/// The extensions of the files that are served, each with its media type.
const KINDS: [(&str, &str); 5] = [
    ("md", "text/markdown"),
    ("jpg", "image/jpeg"),
    ("png", "image/png"),
    ("svg", "image/svg+xml"),
    ("webp", "image/webp"),
];

fn main() -> Result<(), Box<dyn std::error::Error>> {
    println!("cargo::rerun-if-changed=docs");
    let root = Path::new("docs");
    if !root.join("README.md").is_file() {
        return Err("src/http/docs has no README.md: it has to be a link to ../../docs".into());
    }
    let mut files = Vec::new();
    collect(root, &mut files)?;
    files.sort();
    let mut list = String::from("&[\n");
    for file in files {
        let kind = KINDS.iter().find(|(known, _)| file.extension().is_some_and(|it| it == *known));
        let Some((_, kind)) = kind else { continue };
        let name = file.strip_prefix(root)?;
        let path = format!(r#"concat!(env!("CARGO_MANIFEST_DIR"), "/docs/", {name:?})"#);
        writeln!(
            list,
            "File {{ name: {name:?}, kind: {kind:?}, bytes: include_bytes!({path}) }},"
        )?;
    }
    fs::write(Path::new(&env::var("OUT_DIR")?).join("manual_files.rs"), list + "]")?;
    Ok(())
}

/// Adds all files below `dir`, except hidden ones such as the lock files of editors.
fn collect(dir: &Path, files: &mut Vec<PathBuf>) -> io::Result<()> {
    for entry in fs::read_dir(dir)? {
        let entry = entry?;
        if entry.file_name().as_encoded_bytes().starts_with(b".") {
            continue;
        }
        match entry.file_type()?.is_dir() {
            true => collect(&entry.path(), files)?,
            false => files.push(entry.path()),
        }
    }
    Ok(())
}
