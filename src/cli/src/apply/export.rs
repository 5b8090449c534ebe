//! `cronclave export`: writes the jobs and settings of a cluster to a folder.
//!
//! An entry that the folder already has stays in its file, and is changed only if it means
//! something else than the cluster has, or is a job with other comments. New jobs get a file each,
//! with the text of their author if the cluster has it, and new settings share one.

use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};
use std::{fs, io};

use clap::Args;
use cronclave_formats::channels::main_setting;
use cronclave_formats::cluster_file::{ALL_LISTS, HIDDEN, SINGLE, entry_name};
use cronclave_formats::job_source;
use cronclave_formats::wording::counted;
use cronclave_formats::yaml_edit::edited;
use cronclave_process::exit::ExitError;
use reqwest::Method;
use serde_json::{Value, json};

use super::TIMEOUT;
use super::export_comments;
use super::files::{EntryKey, File, Files, Place, key_of};
use super::toml_text;
use crate::cluster_client::{ClusterClient, list, plain};
use crate::complain;
use crate::config_file::ending;
use crate::job_definitions::check_owner;

/// Maximum length of a new file's name without its extension, in bytes. File systems allow 255.
const STEM_LEN_MAX: usize = 200;

/// Asks the cluster whether it has exactly this notification rule.
type RuleCheck<'a> = &'a dyn Fn(&Value) -> Result<bool, ExitError>;

/// The arguments of `cronclave export`.
#[derive(Clone, Debug, Args)]
pub(crate) struct ExportArgs {
    /// The folder; - is standard output
    #[arg(value_name = "DIR")]
    folder: PathBuf,
    /// Add only the entries of this owner
    #[arg(long, value_name = "NAME")]
    owner: Option<String>,
    /// Remove entries from the files that the cluster does not have
    #[arg(long)]
    prune: bool,
}

/// Runs `cronclave export`.
pub(crate) fn run(args: &ExportArgs, client: &ClusterClient) -> Result<(), ExitError> {
    let owner = args.owner.as_deref().map(check_owner).transpose()?;
    let mut query = Vec::from_iter(owner.map(|owner| ("owner", owner)));
    let is_printed = args.folder.as_os_str() == "-";
    query.extend((!is_printed).then_some(("sources", "true")));
    let all = client.call(&Method::GET, &["v1", "export"], &query, None, TIMEOUT)?.good()?.body;
    if is_printed {
        client.show(&all, || {
            let mut short = all.clone();
            let jobs = short.get_mut("jobs").and_then(Value::as_array_mut).into_iter().flatten();
            jobs.for_each(|job| *job = job_source::short(job));
            edited("", &[], &[short])
        });
        return Ok(());
    }
    fs::create_dir_all(&args.folder).map_err(|cause| unwritable(&args.folder, &cause))?;
    let mut entries: BTreeMap<EntryKey, &Value> = BTreeMap::new();
    entries.extend(SINGLE.iter().filter_map(|key| Some(((*key, String::new()), all.get(key)?))));
    for section in ALL_LISTS {
        entries
            .extend(list(&all[section]).iter().map(|it| ((section, entry_name(section, it)), it)));
    }
    let files = Files::read(std::slice::from_ref(&args.folder))?;
    let mut body = files.body();
    body["take_over"] = json!(true);
    let query = [("days", "0"), ("as", "admin")];
    let plan = client.call(&Method::POST, &["v1", "plan"], &query, Some(&body), TIMEOUT)?.good()?;
    let old_comments = export_comments::of_files(&files);
    let mut folder = Folder::new(&args.folder, files);
    let is_stored = |rule: &Value| -> Result<bool, ExitError> {
        let body = json!({ "notifications": [rule], "take_over": true });
        let plan = client.call(&Method::POST, &["v1", "plan"], &query, Some(&body), TIMEOUT)?;
        Ok(plan.good()?.body["unchanged"] == 1)
    };
    folder.update(&plan.body, &entries, args.prune, &is_stored)?;
    let has_old_files = !folder.files.files.is_empty();
    for (key, entry) in &entries {
        match (folder.files.entries.contains_key(key), key.0) {
            (true, _) => {}
            (false, "jobs") => folder.add_job(&key.1, entry, all["sources"][&key.1].as_str()),
            (false, _) => folder.add_setting(key, entry),
        }
    }
    let mut changed = folder.write()?;
    // Comments come last, because a change of values can move them out of their jobs.
    if has_old_files {
        let mut folder =
            Folder::new(&args.folder, Files::read(std::slice::from_ref(&args.folder))?);
        folder.commented =
            export_comments::update(&mut folder.files, &mut folder.new, &all["sources"]);
        let known = BTreeSet::from_iter(changed.iter().cloned());
        changed.extend(folder.write()?.into_iter().filter(|it| !known.contains(it)));
    }
    export_comments::warn_of_removed(&old_comments, &changed);
    client.show(&json!({ "entries": entries.len(), "changed": changed }), || {
        let files = counted(changed.len(), "file", "files");
        format!("{} exported, {files} changed\n", counted(entries.len(), "entry", "entries"))
    });
    Ok(())
}

/// The files of a folder, and the content that they will get.
struct Folder<'a> {
    path: &'a Path,
    files: Files,
    /// The new documents of each file. An entry that is removed is `null`.
    new: Vec<Vec<Value>>,
    /// The paths of all files in lower case, because some file systems ignore case.
    taken: BTreeSet<String>,
    /// The document for settings of a kind that no file has yet.
    settings: Option<Place>,
    /// The texts of the new files that get one from the cluster.
    sources: BTreeMap<usize, String>,
    /// The files whose text has got other comments since it was read.
    commented: BTreeSet<usize>,
}

impl<'a> Folder<'a> {
    fn new(path: &'a Path, files: Files) -> Self {
        let new = files.files.iter().map(|file| file.documents.clone()).collect();
        let taken = files.files.iter().map(|it| it.path.to_string_lossy().to_lowercase()).collect();
        let settings = files.entries.iter().rfind(|(key, _)| key.0 != "jobs");
        let settings = settings.map(|(_, place)| Place { pointer: String::new(), ..*place });
        let (sources, commented) = (BTreeMap::new(), BTreeSet::new());
        Self { path, files, new, taken, settings, sources, commented }
    }

    fn at(&mut self, place: &Place) -> &mut Value {
        let document = &mut self.new[place.file][place.document];
        document.pointer_mut(&place.pointer).expect("entries move only after the last update")
    }

    /// Changes the entries for which a plan of the folder has a change or an error.
    fn update(
        &mut self,
        plan: &Value,
        entries: &BTreeMap<EntryKey, &Value>,
        prunes: bool,
        is_stored: RuleCheck<'_>,
    ) -> Result<(), ExitError> {
        let differing = list(&plan["errors"]).iter().chain(list(&plan["changes"]));
        let differing: BTreeMap<_, _> =
            differing.filter_map(|it| Some((key_of(it)?, it))).collect();
        for (key, found) in differing {
            let Some(place) = self.files.entries.get(&key).cloned() else { continue };
            let stored = entries.get(&key).copied().unwrap_or(&found["before"]);
            let is_extra = found["action"] == "create" || key.0 == "secrets";
            if stored.is_null() && !(is_extra && prunes) {
                let text =
                    found["text"].as_str().unwrap_or("not in the cluster; --prune removes it");
                let text = format!("warning: {}: {}: {text}", self.files.position(&place), key.1);
                complain(&(plain(&text) + "\n"));
                continue;
            }
            let entry = self.at(&place);
            let mut stored = match key.0 {
                "jobs" => stored.clone(),
                "notifications" => {
                    let rule = with_addresses(stored, entry, is_stored)?;
                    with_spelling(&rule, entry, &found["after"])
                }
                _ => with_spelling(stored, entry, &found["after"]),
            };
            if let (Some(fields), None) = (stored.as_object_mut(), entry.get("managed_by")) {
                fields.remove("managed_by");
            }
            let is_job = key.0 == "jobs" && !stored.is_null();
            *entry = if is_job { job_source::respelled(entry, &stored) } else { stored };
        }
        Ok(())
    }

    fn add_job(&mut self, name: &str, entry: &Value, source: Option<&str>) {
        let place = self.create(&self.path.join("jobs"), name, job_source::short(entry));
        self.sources.extend(source.map(|text| (place.file, text.to_owned())));
    }

    fn add_setting(&mut self, (section, name): &EntryKey, entry: &Value) {
        let value = match self.files.lists.get(section).cloned() {
            Some(place) => self.at(&place),
            None => {
                let place = self.settings.take();
                let place = place.unwrap_or_else(|| self.create(self.path, "settings", json!({})));
                self.settings = Some(place.clone());
                &mut self.at(&place)[section]
            }
        };
        match value.as_array_mut() {
            Some(list) => {
                let last =
                    list.iter().rposition(|it| !it.is_null() && entry_name(section, it) < *name);
                list.insert(last.map_or(0, |last| last + 1), entry.clone());
            }
            None if SINGLE.contains(section) => *value = entry.clone(),
            None => *value = json!([entry]),
        }
    }

    /// Adds a file whose name is as near to `name` as is safe and free.
    fn create(&mut self, folder: &Path, name: &str, document: Value) -> Place {
        let stem = name.replace(|c: char| !c.is_alphanumeric() && c != '-', "_");
        let stem = &stem[..stem.floor_char_boundary(STEM_LEN_MAX)];
        let (mut path, mut number) = (folder.join(format!("{stem}.yaml")), 1);
        while !self.taken.insert(path.to_string_lossy().to_lowercase()) {
            number += 1;
            path = folder.join(format!("{stem}.{number}.yaml"));
        }
        self.files.files.push(File::new(path));
        self.new.push(vec![document]);
        Place { file: self.new.len() - 1, document: 0, pointer: String::new() }
    }

    /// Writes the files whose content has changed, and returns their paths.
    fn write(self) -> Result<Vec<String>, ExitError> {
        let mut changed = Vec::new();
        for (at, (file, mut new)) in self.files.files.iter().zip(self.new).enumerate() {
            if file.documents != new || self.commented.contains(&at) {
                new.iter_mut().for_each(remove_nulls);
                write(file, &new, self.sources.get(&at))
                    .map_err(|cause| unwritable(&file.path, &cause))?;
                changed.push(file.path.display().to_string());
            }
        }
        Ok(changed)
    }
}

/// Returns `stored` with each value that has not changed as it is `written` in the file. `read` is
/// the entry of the file as the server writes it.
fn with_spelling(stored: &Value, written: &Value, read: &Value) -> Value {
    if let Value::Object(fields) = stored {
        let field =
            |key: &String, value| (key.clone(), with_spelling(value, &written[key], &read[key]));
        return fields.iter().map(|(key, value)| field(key, value)).collect();
    }
    let is_same = stored == read && stored != HIDDEN && list(stored).len() == list(written).len();
    if is_same && !stored.is_null() && !written.is_null() { written } else { stored }.clone()
}

/// Returns the `stored` rule with its address in `to` if it is `written` there, and with the
/// written value of each hidden setting that has not changed.
fn with_addresses(
    stored: &Value,
    written: &Value,
    is_stored: RuleCheck<'_>,
) -> Result<Value, ExitError> {
    let Some(settings) = stored["settings"].as_object() else { return Ok(stored.clone()) };
    let has_to = written["to"].as_str().is_some_and(|it| !it.trim().is_empty());
    let main = stored["channel"].as_str().and_then(main_setting);
    let (mut rule, mut others) = (stored.clone(), serde_json::Map::new());
    for (key, mut value) in settings {
        let is_to = has_to && main == Some(key.as_str());
        let own = if is_to { &written["to"] } else { &written["settings"][key] };
        if value == HIDDEN && own.is_string() && own != HIDDEN {
            let mut candidate = stored.clone();
            candidate["settings"][key] = own.clone();
            if is_stored(&candidate)? {
                value = own;
            }
        }
        if is_to && value != HIDDEN {
            rule["to"] = value.clone();
        } else {
            others.insert(key.clone(), value.clone());
        }
    }
    if !others.is_empty() {
        rule["settings"] = others.into();
    } else if let Some(fields) = rule.as_object_mut() {
        fields.retain(|key, _| key != "settings");
    }
    Ok(rule)
}

/// Removes the entries that are `null` from the lists of a document.
fn remove_nulls(value: &mut Value) {
    if let Value::Array(entries) = value {
        entries.retain(|entry| !entry.is_null());
    } else if let Value::Object(fields) = value {
        fields.values_mut().for_each(remove_nulls);
    }
}

fn write(file: &File, documents: &[Value], source: Option<&String>) -> io::Result<()> {
    let Some(first) = documents.iter().find(|document| !document.is_null()) else {
        return fs::remove_file(&file.path);
    };
    let text = match ending(&file.path).as_str() {
        "json" => format!("{first:#}\n").replace('\n', file.line_end()),
        "toml" => {
            let mut parts = toml_text::comments(&file.text);
            parts.push(toml::to_string(first).map_err(io::Error::other)?);
            toml_text::with_line_ends(&parts.join("\n"), file.line_end())
        }
        _ => source.cloned().unwrap_or_else(|| yaml_text(file, documents)),
    };
    let Ok(path) = file.path.canonicalize() else {
        file.path.parent().map_or(Ok(()), fs::create_dir_all)?;
        return fs::write(&file.path, text);
    };
    // An existing file is replaced as a whole, so that a full disk does not destroy it.
    let new = tempfile::NamedTempFile::new_in(path.parent().unwrap_or(&path))?;
    fs::write(&new, file.encoded(&text))?;
    fs::set_permissions(&new, fs::metadata(&path)?.permissions())?;
    new.persist(path).map(drop).map_err(|failed| failed.error)
}

/// Returns the text of a YAML file with other documents.
fn yaml_text(file: &File, documents: &[Value]) -> String {
    let text = edited(&file.text, &file.documents, documents);
    let has_job = documents.iter().any(|it| !entry_name("jobs", it).is_empty());
    if has_job && documents.len() > 1 {
        return export_comments::separated(&text, file.line_end()).unwrap_or(text);
    }
    text
}

fn unwritable(path: &Path, cause: &io::Error) -> ExitError {
    ExitError::Environment(format!("cannot write {}: {cause}", path.display()))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn rule_keeps_its_address_unless_a_hidden_one_has_replaced_it() {
        let to = |url: &str| json!({ "channel": "slack", "to": url });
        let setting = |url: &str| json!({ "channel": "slack", "settings": { "url": url } });
        let is_stored = |rule: &Value| Ok::<_, ExitError>(rule["settings"]["url"] == "http://same");
        for (stored, written, wanted) in [
            ("${secret:a}", to("${secret:a}"), to("${secret:a}")),
            ("${secret:b}", to("${secret:a}"), to("${secret:b}")),
            (HIDDEN, to("http://same"), to("http://same")),
            (HIDDEN, setting("http://same"), setting("http://same")),
            (HIDDEN, to("http://old"), setting(HIDDEN)),
        ] {
            assert_eq!(with_addresses(&setting(stored), &written, &is_stored).unwrap(), wanted);
        }
    }

    #[test]
    fn changed_json_and_toml_keep_their_comments_and_line_ends() {
        let dir = tempfile::tempdir().unwrap();
        for (name, old, new) in [
            ("a.json", "{\"name\": \"a\"}\n", "{\n  \"name\": \"b\"\n}\n"),
            ("a.toml", "# One\nname = 'a' # Two\n", "# One\n# Two\nname = \"b\"\n"),
        ] {
            for end in ["\n", "\r\n"] {
                let path = dir.path().join(name);
                fs::write(&path, old.replace('\n', end)).unwrap();
                let files = Files::read(std::slice::from_ref(&path)).unwrap();
                write(&files.files[0], &[json!({ "name": "b" })], None).unwrap();
                assert_eq!(fs::read_to_string(&path).unwrap(), new.replace('\n', end));
            }
        }
    }

    #[test]
    fn changed_file_keeps_its_encoding() {
        let encodings: [fn(&str) -> Vec<u8>; 3] = [
            |text| text.as_bytes().to_vec(),
            |text| text.encode_utf16().flat_map(u16::to_le_bytes).collect(),
            |text| text.encode_utf16().flat_map(u16::to_be_bytes).collect(),
        ];
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("a.yaml");
        for encode in encodings {
            for mark in ["", "\u{feff}"] {
                fs::write(&path, encode(&format!("{mark}name: a\n"))).unwrap();
                let files = Files::read(std::slice::from_ref(&path)).unwrap();
                write(&files.files[0], &[json!({ "name": "b" })], None).unwrap();
                assert_eq!(fs::read(&path).unwrap(), encode(&format!("{mark}name: b\n")));
            }
        }
    }

    #[test]
    fn comments_around_the_last_job_of_a_file_stay_outside_of_its_text() {
        let dir = tempfile::tempdir().unwrap();
        let paths = [dir.path().join("a.yaml")];
        for (old, new) in [
            ("name: a\n---\n# B\nname: b\n", "# B\n---\nname: b\n"),
            ("name: a\n--- # B\nname: b\n", "# B\n---\nname: b\n"),
            ("# B\nname: b\n---\nname: a\n", "# B\n---\nname: b\n---\n"),
            ("name: b\n# B\n---\nname: a\n", "name: b\n---\n# B\n"),
            ("name: a\n---\nname: b\n", "---\nname: b\n"),
        ] {
            fs::write(&paths[0], old).unwrap();
            let files = Files::read(&paths).unwrap();
            let mut documents = files.files[0].documents.clone();
            documents.iter_mut().find(|it| it["name"] == "a").unwrap().take();
            write(&files.files[0], &documents, None).unwrap();
            assert_eq!(fs::read_to_string(&paths[0]).unwrap(), new);
            assert!(job_source::comments(&Files::read(&paths).unwrap().sources()[0].2).is_empty());
        }
    }
}
