//! Reads jobs and settings from files, folders and standard input: [`Files`].

use std::cell::OnceCell;
use std::collections::BTreeMap;
use std::fs;
use std::io::{self, Read};
use std::path::{Path, PathBuf};

use cronclave_base::codec::text_encoding;
use cronclave_formats::cluster_file::{ALL_LISTS, SINGLE, entry_name};
use cronclave_formats::job_excerpts::Excerpts;
use cronclave_formats::yaml_outline::Outline;
use cronclave_formats::{job_parts, yaml};
use cronclave_jobs::model::json::ShortKey;
use cronclave_process::exit::ExitError;
use serde_json::{Value, json};
use toml::de::{DeTable, DeValue};

use crate::config_file::{self, ending};

/// Maximum length of one file, in bytes.
const FILE_LEN_MAX: u64 = 256 << 20;

/// The extensions of the files in a folder that are read.
const ENDINGS: [&str; 4] = ["yml", "yaml", "json", "toml"];

/// The key under which an entry belongs, such as `jobs`, and its name.
pub(super) type EntryKey = (&'static str, String);

/// One file.
#[derive(Debug, Default)]
pub(super) struct File {
    pub(super) path: PathBuf,
    pub(super) text: String,
    /// Whether it begins with the byte order mark of UTF-8, which `text` lacks.
    has_mark: bool,
    /// The first bytes, which show the encoding.
    start: Vec<u8>,
    /// The content. Only YAML can have more than one document.
    pub(super) documents: Vec<Value>,
    /// The places where YAML cuts off or joins a value.
    warnings: Vec<yaml::Fault>,
    /// The lines of the entries by document and pointer, found when the first one is needed.
    lines: OnceCell<BTreeMap<(usize, String), usize>>,
}

impl File {
    /// Returns whether the file has one document, and none that is commented out.
    pub(super) fn is_one_document(&self) -> bool {
        self.documents.len() == 1 && is_one_part(&self.text)
    }

    /// Returns a file that does not exist yet.
    pub(super) fn new(path: PathBuf) -> Self {
        Self { path, ..Self::default() }
    }

    fn read(path: &Path, source: impl Read) -> Result<Self, ExitError> {
        let mut bytes = Vec::new();
        source
            .take(FILE_LEN_MAX + 1)
            .read_to_end(&mut bytes)
            .map_err(|it| unreadable(path, &it))?;
        let fail = |text: String| ExitError::Environment(format!("{}:{text}", path.display()));
        if bytes.len() as u64 > FILE_LEN_MAX {
            return Err(fail(format!(" the file is longer than {FILE_LEN_MAX} bytes")));
        }
        let text = String::from_utf8(text_encoding::plain(&bytes).into_owned());
        let documents = match (&text, ending(path).as_str()) {
            (Err(_), _) | (_, "json" | "toml") => vec![config_file::parse_bytes(path, &bytes)?],
            (Ok(text), _) => yaml::documents(text).map_err(|fault| fail(fault.to_string()))?,
        };
        let text = text.unwrap_or_default();
        let warnings = config_file::pitfalls(path, &text);
        // YAML and TOML refuse a repeated key themselves.
        if let Some(fault) = warnings.first().filter(|_| ending(path) == "json") {
            return Err(fail(fault.to_string()));
        }
        let has_mark = bytes.starts_with("\u{feff}".as_bytes());
        let start = bytes.iter().copied().take(4).collect();
        Ok(Self { text, has_mark, start, documents, warnings, ..Self::new(path.to_owned()) })
    }

    /// Returns the end that the lines of this file have.
    pub(super) fn line_end(&self) -> &'static str {
        if self.text.contains("\r\n") { "\r\n" } else { "\n" }
    }

    /// Returns a new text in the encoding of this file, with a byte order mark if it has one.
    pub(super) fn encoded(&self, text: &str) -> Vec<u8> {
        let has_mark = self.has_mark || matches!(self.start[..], [0xff | 0xfe, ..]);
        let mark = if has_mark && !text.starts_with('\u{feff}') { "\u{feff}" } else { "" };
        let text = format!("{mark}{text}");
        match self.start[..] {
            [0xfe | 0, ..] => text.encode_utf16().flat_map(u16::to_be_bytes).collect(),
            [0xff, ..] | [_, 0, ..] => text.encode_utf16().flat_map(u16::to_le_bytes).collect(),
            _ => text.into_bytes(),
        }
    }

    fn find_lines(&self) -> BTreeMap<(usize, String), usize> {
        if ending(&self.path) != "toml" {
            return Outline::of(&self.text).entry_lines();
        }
        let ends: Vec<usize> = self.text.match_indices('\n').map(|(at, _)| at).collect();
        let line = |offset: usize| ends.partition_point(|end| *end < offset);
        let mut lines = BTreeMap::new();
        let Ok(table) = DeTable::parse(&self.text) else { return lines };
        let mut offsets = parts_in_toml("", table.get_ref());
        for (key, value) in table.get_ref() {
            let pointer = format!("/{}", key.get_ref());
            for (at, entry) in value.get_ref().as_array().into_iter().flatten().enumerate() {
                let pointer = format!("{pointer}/{at}");
                let job = entry.get_ref().as_table();
                offsets.extend(job.into_iter().flat_map(|job| parts_in_toml(&pointer, job)));
                offsets.push((pointer, entry.span().start));
            }
            offsets.push((pointer, key.span().start));
        }
        lines.extend(offsets.into_iter().map(|(pointer, offset)| ((0, pointer), line(offset))));
        lines
    }
}

/// Returns the rest of a line that begins with a marker between YAML documents.
pub(super) fn after_marker(line: &str) -> Option<&str> {
    let rest = line.strip_prefix("---").or_else(|| line.strip_prefix("..."));
    rest.filter(|it| it.is_empty() || it.starts_with(char::is_whitespace))
}

/// Returns whether no marker divides the values and comments of a YAML text.
pub(super) fn is_one_part(text: &str) -> bool {
    let lines = Vec::from_iter(text.lines().filter(|it| !it.trim().is_empty()));
    let parts = lines.split(|line| after_marker(line).is_some());
    parts.filter(|part| !part.is_empty()).count() <= 1
}

/// Returns the pointers and the offsets of the steps and parameters of the job at `pointer`.
fn parts_in_toml(pointer: &str, job: &DeTable<'_>) -> Vec<(String, usize)> {
    let mut all = Vec::new();
    for (key, value) in job {
        match (job_parts::canonical(key.get_ref()).as_str(), value.get_ref()) {
            ("steps", DeValue::Array(steps)) => {
                let offsets = steps.iter().map(|step| step.span().start).enumerate();
                all.extend(offsets.map(|(at, offset)| (format!("{pointer}/steps/{at}"), offset)));
            }
            ("params", DeValue::Table(params)) => all.extend(params.iter().map(|(key, _)| {
                let name = job_parts::canonical(key.get_ref());
                (format!("{pointer}/params/{name}"), key.span().start)
            })),
            _ => {}
        }
    }
    all
}

/// The place of a value in [`Files`].
#[derive(Clone, Debug)]
pub(super) struct Place {
    pub(super) file: usize,
    pub(super) document: usize,
    /// A JSON pointer into the document.
    pub(super) pointer: String,
}

impl Place {
    fn child(&self, step: impl std::fmt::Display) -> Self {
        Self { pointer: format!("{}/{step}", self.pointer), ..*self }
    }
}

/// Files, and the entries in them.
#[derive(Debug, Default)]
pub(super) struct Files {
    pub(super) files: Vec<File>,
    pub(super) entries: BTreeMap<EntryKey, Place>,
    /// The first list under each key that the files have, even if it is empty.
    pub(super) lists: BTreeMap<&'static str, Place>,
    /// Files and folders from the command line that contain no entry.
    pub(super) empty: Vec<PathBuf>,
}

impl Files {
    /// Reads files, and folders with all their subfolders. `-` is standard input.
    ///
    /// # Errors
    /// If a file cannot be read, or an entry has no name or is defined twice.
    pub(super) fn read(paths: &[PathBuf]) -> Result<Self, ExitError> {
        let mut files = Self::default();
        for path in paths {
            let before = files.entries.len();
            match path.as_os_str() == "-" {
                true => files.add_file(File::read(Path::new("standard input"), io::stdin())?)?,
                false => files.add_path(path, true)?,
            }
            if files.entries.len() == before {
                files.empty.push(path.clone());
            }
        }
        Ok(files)
    }

    fn add_path(&mut self, path: &Path, is_named: bool) -> Result<(), ExitError> {
        let fail = |cause: io::Error| unreadable(path, &cause);
        let is_read = is_named || ENDINGS.contains(&ending(path).as_str());
        match fs::metadata(path) {
            Ok(found) if found.is_dir() => {
                let entries = fs::read_dir(path).map_err(fail)?.map(|it| Ok(it?.file_name()));
                let mut names: Vec<_> = entries.collect::<io::Result<_>>().map_err(fail)?;
                names.retain(|name| !name.as_encoded_bytes().starts_with(b"."));
                names.sort();
                names.iter().try_for_each(|name| self.add_path(&path.join(name), false))
            }
            Ok(_) if is_read => {
                self.add_file(File::read(path, fs::File::open(path).map_err(fail)?)?)
            }
            // A path without an extension may be a folder, such as a link to one that is not
            // mounted.
            Err(cause) if is_read || path.extension().is_none() => Err(fail(cause)),
            Ok(_) | Err(_) => Ok(()),
        }
    }

    fn add_file(&mut self, file: File) -> Result<(), ExitError> {
        let (count, number) = (file.documents.len(), self.files.len());
        self.files.push(file);
        for document in 0..count {
            let place = Place { file: number, document, pointer: String::new() };
            let value = self.value(&place);
            match value.as_object() {
                None => self.add_list("jobs", place)?,
                Some(_) if !entry_name("jobs", value).is_empty() => {
                    self.add_entry("jobs", place)?;
                }
                Some(fields) => {
                    let keys: Vec<String> = fields.keys().cloned().collect();
                    keys.iter().try_for_each(|key| self.add_section(key, place.child(key)))?;
                }
            }
        }
        Ok(())
    }

    fn add_section(&mut self, key: &str, place: Place) -> Result<(), ExitError> {
        match section(key) {
            Some(section) if SINGLE.contains(&section) => self.add_entry(section, place),
            Some(section) => self.add_list(section, place),
            None if key == "$schema" || ShortKey::of(key) == Some(ShortKey::Extension) => Ok(()),
            None => {
                let keys = [&SINGLE[..], &ALL_LISTS].concat().join(", ");
                let text = format!("a job has no name, or {key:?} should be one of {keys}");
                Err(self.error(&place, &text))
            }
        }
    }

    fn add_list(&mut self, section: &'static str, place: Place) -> Result<(), ExitError> {
        let list = self.value(&place);
        if !list.is_array() && !list.is_null() {
            return Err(self.error(&place, &format!("expected a list of {section}")));
        }
        for index in 0..list.as_array().map_or(0, Vec::len) {
            self.add_entry(section, place.child(index))?;
        }
        self.lists.entry(section).or_insert(place);
        Ok(())
    }

    fn add_entry(&mut self, section: &'static str, place: Place) -> Result<(), ExitError> {
        let (entry, kind) = (self.value(&place), section.trim_end_matches('s'));
        let name = entry_name(section, entry);
        if entry.is_null() {
            return Ok(());
        }
        if name.is_empty() && ALL_LISTS.contains(&section) {
            let field = if section == "limits" { "label" } else { "name" };
            return Err(self.error(&place, &format!("a {kind} has no {field}")));
        }
        let Some(other) = self.entries.insert((section, name.clone()), place.clone()) else {
            return Ok(());
        };
        let (one, two) = (self.position(&other), self.position(&place));
        Err(ExitError::Environment(format!("{one} and {two} both define the {kind} {name}")))
    }

    fn error(&self, place: &Place, text: &str) -> ExitError {
        ExitError::Environment(format!("{}: {text}", self.position(place)))
    }

    /// Returns the value at a place.
    pub(super) fn value(&self, place: &Place) -> &Value {
        self.files[place.file].documents[place.document]
            .pointer(&place.pointer)
            .unwrap_or(&Value::Null)
    }

    /// Returns the file and the line of a place, as `jobs/a.yaml:3`.
    pub(super) fn position(&self, place: &Place) -> String {
        let line = self.line(place).map_or(1, |line| line + 1);
        format!("{}:{line}", self.files[place.file].path.display())
    }

    fn line(&self, place: &Place) -> Option<usize> {
        let file = &self.files[place.file];
        let lines = file.lines.get_or_init(|| file.find_lines());
        lines.get(&(place.document, place.pointer.clone())).copied()
    }

    /// Returns the position of what an error or a warning of a plan is about: of a step or a
    /// parameter if it names one, and else of the entry.
    pub(super) fn position_of(&self, remark: &Value) -> Option<String> {
        let entry = self.entries.get(&key_of(remark)?)?;
        Some(self.position_in(entry, remark["text"].as_str().unwrap_or("")))
    }

    /// Returns the position of the step or parameter that `text` names, or else of the entry.
    pub(super) fn position_in(&self, entry: &Place, text: &str) -> String {
        let part = job_parts::pointer(self.value(entry), text);
        // What a YAML alias stands for has no line there.
        let part = part.map(|it| entry.child(it)).filter(|it| self.line(it).is_some());
        self.position(part.as_ref().unwrap_or(entry))
    }

    /// Returns whether the files have this key, or an entry that belongs under it.
    pub(super) fn has_section(&self, section: &str) -> bool {
        self.lists.contains_key(section) || self.entries.keys().any(|key| key.0 == section)
    }

    /// Returns the warnings about the texts of the files, in the form that those of a plan have.
    pub(super) fn warnings(&self) -> impl Iterator<Item = Value> {
        self.files.iter().flat_map(|file| {
            file.warnings.iter().map(|fault| {
                json!({
                    "kind": "", "name": "", "index": null, "code": "warning", "text": fault.text,
                    "position": format!("{}:{}", file.path.display(), fault.line),
                })
            })
        })
    }

    /// Returns the name, the place and the text of each job in a YAML file. A job that has its file
    /// to itself gets all of it.
    pub(super) fn sources(&self) -> Vec<(&str, &Place, String)> {
        let mut files = BTreeMap::new();
        let jobs = self.entries.iter().filter(|((section, _), _)| *section == "jobs");
        let sources = jobs.filter_map(|((_, name), place)| {
            let file = &self.files[place.file];
            let text = if ["json", "toml"].contains(&ending(&file.path).as_str()) {
                return None;
            } else if file.is_one_document() && place.pointer.is_empty() {
                format!("{}{}", if file.has_mark { "\u{feff}" } else { "" }, file.text)
            } else {
                let excerpts = files.entry(place.file).or_insert_with(|| Excerpts::of(&file.text));
                excerpts.text(place.document, &place.pointer, self.value(place))?
            };
            Some((name.as_str(), place, text))
        });
        sources.collect()
    }

    /// Returns all entries as the body of a plan.
    pub(super) fn body(&self) -> Value {
        let mut body = json!({});
        for ((section, _), place) in &self.entries {
            let entry = self.value(place).clone();
            match body[section].as_array_mut() {
                Some(list) => list.push(entry),
                None if SINGLE.contains(section) => body[section] = entry,
                None => body[section] = json!([entry]),
            }
        }
        body
    }
}

/// Returns the entry that a change, an error or a warning of a plan is about.
pub(super) fn key_of(about: &Value) -> Option<EntryKey> {
    let kind = about["kind"].as_str()?;
    let section = section(kind).or_else(|| section(&format!("{kind}s")))?;
    Some((section, about["name"].as_str()?.to_owned()))
}

fn section(key: &str) -> Option<&'static str> {
    SINGLE.into_iter().chain(ALL_LISTS).find(|known| known.eq_ignore_ascii_case(key))
}

fn unreadable(path: &Path, cause: &io::Error) -> ExitError {
    ExitError::Environment(format!("cannot read {}: {cause}", path.display()))
}

#[cfg(test)]
mod tests {
    use std::fs;

    use serde_json::json;

    use super::Files;

    #[test]
    fn remark_about_a_step_or_parameter_has_its_line() {
        let yaml = "jobs:\n- name: a\n  params:\n    one: 1\n    Two: 2\n  steps:\n  \
                    - name: x\n\n  - name: Y\n";
        let toml = "[[jobs]]\nname = 'a'\n[jobs.params]\none = 1\nTwo = 2\n\n[[jobs.steps]]\n\
                    name = 'x'\n[[jobs.steps]]\nname = 'Y'\n";
        let dir = tempfile::tempdir().unwrap();
        for (file, text, of_job) in [("a.yaml", yaml, 2), ("a.toml", toml, 1)] {
            fs::write(dir.path().join(file), text).unwrap();
            let files = Files::read(&[dir.path().join(file)]).unwrap();
            for (text, line) in [
                ("step y: it comes after step x: no", 9),
                ("step number 1: no", 7),
                ("parameter two: no", 5),
                ("step z: no", of_job),
            ] {
                let remark = json!({ "kind": "job", "name": "a", "text": text });
                let position = files.position_of(&remark).unwrap();
                assert!(position.ends_with(&format!("{file}:{line}")), "{text}: {position}");
            }
        }
    }
}
