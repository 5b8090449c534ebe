//! Gives the jobs in the files of an export the comments that they have in the cluster: [`update`].
//!
//! Otherwise the next apply of these files would take a colleague's comment back. A comment that
//! an export removes may never have been applied, so it is printed: [`warn_of_removed`].

use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::ops::Range;
use std::path::{Path, PathBuf};

use cronclave_base::codec::text_encoding;
use cronclave_formats::job_excerpts::Excerpts;
use cronclave_formats::job_source::{comments, missing_comments, rewritten};
use cronclave_formats::yaml;
use cronclave_formats::yaml_outline::Outline;
use serde_json::Value;

use super::files::{File, Files, Place, after_marker, is_one_part};
use super::toml_text;
use crate::cluster_client::plain;
use crate::complain;
use crate::config_file::ending;

/// The new text of a job in a file.
struct Replacement {
    name: String,
    place: Place,
    /// The lines that it replaces.
    lines: Range<usize>,
    text: String,
    /// The value that the text defines.
    job: Value,
}

/// Replaces the text of each job whose comments differ from those of its text in `sources`. `new`
/// has the documents that each file will get. Returns the numbers of the changed files.
pub(super) fn update(
    files: &mut Files,
    new: &mut [Vec<Value>],
    sources: &Value,
) -> BTreeSet<usize> {
    let mut changed = BTreeSet::new();
    for (at, mut all) in replacements(files, new, sources) {
        all.sort_by_key(|it| it.lines.start);
        let Some((text, documents)) = replaced(&files.files[at], &all) else {
            all.iter().for_each(|it| warn(files, &it.name, &it.place));
            continue;
        };
        (files.files[at].text, files.files[at].documents) = (text, documents);
        all.iter().for_each(|it| it.set_in(&mut new[at]));
        changed.insert(at);
    }
    changed
}

/// Returns the replacements by the numbers of their files.
fn replacements(
    files: &Files,
    new: &[Vec<Value>],
    sources: &Value,
) -> BTreeMap<usize, Vec<Replacement>> {
    let (mut all, mut excerpts) = (BTreeMap::<_, Vec<_>>::new(), BTreeMap::new());
    for (name, place, own) in files.sources() {
        let (file, Place { document, pointer, .. }) = (&files.files[place.file], place);
        let job = new[place.file][*document].pointer(pointer).filter(|job| !job.is_null());
        let (Some(job), Some(source)) = (job, sources[name].as_str()) else { continue };
        let own = comments(&own);
        if own == comments(source) {
            continue;
        }
        let text = rewritten(source.trim_start_matches('\u{feff}'), job);
        let found = if file.is_one_document() && pointer.is_empty() {
            Some((0..file.text.lines().count(), text.clone()))
        } else {
            let excerpts = excerpts.entry(place.file).or_insert_with(|| Excerpts::of(&file.text));
            match excerpts.enclosed(*document, pointer, &text) {
                Some(text) if comments(&text) == own => continue,
                text => text.and_then(|text| excerpts.replacement(*document, pointer, &text)),
            }
        };
        let (Some((lines, indented)), Ok(job)) = (found, yaml::parse(&text)) else {
            warn(files, name, place);
            continue;
        };
        let (name, place) = (name.to_owned(), place.clone());
        all.entry(place.file).or_default().push(Replacement {
            name,
            place,
            lines,
            text: indented,
            job,
        });
    }
    all
}

/// Returns the text and the documents of a file after replacements in the order of their lines.
/// Returns `None` if anything else would change, for example because an anchor is lost.
fn replaced(file: &File, all: &[Replacement]) -> Option<(String, Vec<Value>)> {
    let (mut lines, mut documents) = (Vec::from_iter(file.text.lines()), file.documents.clone());
    for one in all.iter().rev() {
        lines.get(one.lines.clone())?;
        lines.splice(one.lines.clone(), one.text.lines());
        one.set_in(&mut documents);
    }
    let end = file.line_end();
    let text = lines.join(end) + end;
    (yaml::documents(&text).ok()? == documents).then_some((text, documents))
}

impl Replacement {
    /// Sets the job in the documents of its file.
    fn set_in(&self, documents: &mut [Value]) {
        if let Some(job) = documents[self.place.document].pointer_mut(&self.place.pointer) {
            job.clone_from(&self.job);
        }
    }
}

/// Returns the text of a file that has lost all documents but one job, with a `---` between the job
/// and the comments around it. Without that they would become a part of the job's text. Returns
/// `None` if no marker is needed.
pub(super) fn separated(text: &str, line_end: &str) -> Option<String> {
    if !is_one_part(text) {
        return None;
    }
    let (outline, lines) = (Outline::of(text), Vec::from_iter(text.lines()));
    let job = outline.documents.first()?;
    let all = if outline.comments.range(..job.line).next().is_some() {
        let (above, rest) = lines.split_at_checked(job.line)?;
        [without_markers(above), vec!["---"], rest.to_vec()].concat()
    } else {
        outline.comments.range(job.last_line + 1..).next()?;
        let (rest, below) = lines.split_at_checked(job.last_line + 1)?;
        [rest.to_vec(), vec!["---"], without_markers(below)].concat()
    };
    let new = all.join(line_end) + line_end;
    (yaml::documents(&new) == yaml::documents(text)).then_some(new)
}

/// Removes the markers between documents from lines, and keeps the comments beside them.
fn without_markers<'a>(lines: &[&'a str]) -> Vec<&'a str> {
    let kept = lines.iter().copied().filter_map(|line| match after_marker(line) {
        Some(rest) => Some(rest.trim_start()).filter(|it| !it.is_empty()),
        None => Some(line),
    });
    kept.collect()
}

/// Returns the comments of each file.
pub(super) fn of_files(files: &Files) -> Vec<(PathBuf, Vec<String>)> {
    files.files.iter().map(|it| (it.path.clone(), comments_in(&it.path, &it.text))).collect()
}

/// Returns the comments in the text of a file.
fn comments_in(path: &Path, text: &str) -> Vec<String> {
    match ending(path).as_str() {
        "json" => Vec::new(),
        "toml" => toml_text::comments(text),
        _ => comments(text),
    }
}

/// Prints the `old` comments that the `changed` files no longer have.
pub(super) fn warn_of_removed(old: &[(PathBuf, Vec<String>)], changed: &[String]) {
    let changed = BTreeSet::from_iter(changed);
    for (path, old) in old {
        let name = path.display().to_string();
        if !changed.contains(&name) {
            continue;
        }
        let removed = removed(path, old);
        if !removed.is_empty() {
            complain(&format!(
                "warning: {}: these comments were removed; to keep one, add it again and apply \
                 the file:\n    {}\n",
                plain(&name),
                removed.join("\n    ")
            ));
        }
    }
}

/// Returns the `old` comments that a file no longer has.
fn removed(path: &Path, old: &[String]) -> Vec<String> {
    let bytes = fs::read(path).unwrap_or_default();
    let kept = comments_in(path, &String::from_utf8_lossy(&text_encoding::plain(&bytes)));
    missing_comments(old, &kept).iter().map(String::as_str).map(plain).collect()
}

fn warn(files: &Files, name: &str, place: &Place) {
    let text = format!(
        "warning: {}: {name}: the cluster has other comments, which cannot be written here because \
         of YAML anchors or brackets: copy them from an export to an empty folder",
        files.position(place)
    );
    complain(&(plain(&text) + "\n"));
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn comment_that_a_file_in_utf16_keeps_is_not_listed_as_removed() {
        let dir = tempfile::tempdir().unwrap();
        let (path, text) = (dir.path().join("a.yaml"), "\u{feff}name: a # Kept\n");
        fs::write(&path, Vec::from_iter(text.encode_utf16().flat_map(u16::to_le_bytes))).unwrap();
        assert_eq!(removed(&path, &["# Kept", "# Gone"].map(str::to_owned)), ["# Gone"]);
    }
}
