//! The configuration file: finds it, and reads it as YAML, JSON or TOML.

use std::borrow::Cow;
use std::fs::File;
use std::io::Read;
use std::path::{Path, PathBuf};

use cronclave_base::codec::text_encoding;
use cronclave_formats::yaml::Fault;
use cronclave_formats::{json, yaml};
use cronclave_jobs::executors::object_settings;
use cronclave_process::exit::ExitError;
use serde_json::{Map, Value};
use toml::Spanned;
use toml::de::{DeTable, DeValue};

/// Maximum length of a configuration file, in bytes.
const FILE_LEN_MAX: u64 = 1 << 20;
/// The names of the file without extension. In all directories, the first is preferred to the
/// second.
const STEMS: [&str; 2] = ["cronclave", "dkron"];
/// The supported extensions, in the order in which they are looked for.
const ENDINGS: [&str; 4] = ["yml", "yaml", "json", "toml"];
/// Extensions that Dkron supports and Cronclave does not.
const ENDINGS_FOREIGN: [&str; 4] = ["hcl", "env", "properties", "ini"];

/// Returns the directories in which the file is looked for.
pub(crate) fn directories(home: Option<&Path>) -> Vec<PathBuf> {
    let mut list = vec![PathBuf::from("/etc/cronclave"), PathBuf::from("/etc/dkron")];
    if let Some(home) = home {
        list.extend([home.join(".cronclave"), home.join(".dkron")]);
    }
    list.push(PathBuf::from("config"));
    list
}

/// Returns the first configuration file in `directories`, and warnings about others.
pub(crate) fn find(directories: &[PathBuf]) -> (Option<PathBuf>, Vec<String>) {
    let mut warnings = Vec::new();
    let first = format!("{}.{}", STEMS[0], ENDINGS[0]);
    let causes = directories.iter().map(|directory| directory.join(&first).try_exists().err());
    let (closed, open): (Vec<_>, Vec<_>) =
        directories.iter().zip(causes).partition(|(_, cause)| cause.is_some());
    // One warning for all of them, since the cause is usually the same: an unreadable home
    // directory.
    if let Some((_, Some(cause))) = closed.first() {
        let names: Vec<String> =
            closed.iter().map(|(path, _)| path.display().to_string()).collect();
        let names = names.join(" and ");
        warnings.push(format!("cannot look for a configuration file in {names}: {cause}"));
    }
    for stem in STEMS {
        for (directory, _) in &open {
            for ending in ENDINGS {
                let path = directory.join(format!("{stem}.{ending}"));
                if path.exists() {
                    return (Some(path), warnings);
                }
            }
            for ending in ENDINGS_FOREIGN {
                let path = directory.join(format!("{stem}.{ending}"));
                if path.exists() {
                    let path = path.display();
                    warnings.push(format!(
                        "{path} is ignored, because its format is not supported: use YAML, JSON or \
                         TOML"
                    ));
                }
            }
        }
    }
    (None, warnings)
}

/// Reads the configuration file. Returns the keys as written, with their values, and adds to
/// `warnings` the parts of it that are lost when it is read.
///
/// # Errors
/// If the file cannot be read, is too long, or is not valid. The error has line and column.
pub(crate) fn read(
    path: &Path,
    warnings: &mut Vec<String>,
) -> Result<Map<String, Value>, ExitError> {
    match read_value(path, FILE_LEN_MAX, warnings)? {
        Value::Object(map) => Ok(map),
        Value::Null => Ok(Map::new()),
        Value::Bool(_) | Value::Number(_) | Value::String(_) | Value::Array(_) => {
            let text = format!("{}:1:1: expected keys with values", path.display());
            Err(ExitError::Environment(text))
        }
    }
}

/// Reads a file in YAML, JSON or TOML, of at most `len_max` bytes.
///
/// # Errors
/// As [`read`].
pub(crate) fn read_value(
    path: &Path,
    len_max: u64,
    warnings: &mut Vec<String>,
) -> Result<Value, ExitError> {
    let shown = path.display();
    let fail = |cause: String| ExitError::Environment(cause);
    let open = |path| -> std::io::Result<Vec<u8>> {
        let mut bytes = Vec::new();
        File::open(path)?.take(len_max + 1).read_to_end(&mut bytes)?;
        Ok(bytes)
    };
    let bytes = open(path).map_err(|cause| fail(format!("cannot read {shown}: {cause}")))?;
    if bytes.len() as u64 > len_max {
        return Err(fail(format!("{shown} is longer than {len_max} bytes")));
    }
    let value = parse_bytes(path, &bytes)?;
    let text = String::from_utf8_lossy(&text_encoding::plain(&bytes)).into_owned();
    warnings.extend(pitfalls(path, &text).iter().map(|fault| format!("{shown}:{fault}")));
    Ok(value)
}

/// Returns the places of a valid file where a part of it is lost when it is read.
pub(crate) fn pitfalls(path: &Path, text: &str) -> Vec<Fault> {
    match ending(path).as_str() {
        "json" => Vec::from_iter(json::repeated_key(text.as_bytes())),
        "toml" => Vec::new(),
        _ => yaml::warnings(text),
    }
}

/// Returns the extension of a file in lower case.
pub(crate) fn ending(path: &Path) -> String {
    path.extension().unwrap_or_default().to_string_lossy().to_ascii_lowercase()
}

/// Reads the content of a file. `path` gives its format, and its name for errors.
///
/// # Errors
/// If the content is not valid. The error has line and column.
pub(crate) fn parse_bytes(path: &Path, bytes: &[u8]) -> Result<Value, ExitError> {
    let (shown, fail) = (path.display(), ExitError::Environment);
    let text = match String::from_utf8(text_encoding::plain(bytes).into_owned()) {
        Ok(text) => text,
        Err(error) => {
            let good = error.utf8_error().valid_up_to();
            let text = String::from_utf8_lossy(&error.as_bytes()[..good]).into_owned();
            let (line, column) = position(&text, good);
            return Err(fail(format!("{shown}:{line}:{column}: invalid UTF-8")));
        }
    };
    let text = text.as_str();
    let parsed = match ending(path).as_str() {
        "json" => parse_json(text),
        "toml" => parse_toml(text),
        foreign if ENDINGS_FOREIGN.contains(&foreign) => {
            let text = format!(
                "{shown}: the format .{foreign} is not supported: use .yml, .json or .toml"
            );
            return Err(fail(text));
        }
        _ => yaml::parse(text),
    };
    parsed.map_err(|fault| fail(format!("{shown}:{fault}")))
}

fn parse_json(text: &str) -> Result<Value, Fault> {
    serde_json::from_str(text).map_err(|error| {
        let (line, column) = (error.line() as u64, error.column().max(1) as u64);
        let text = error.to_string();
        let text = text.split(" at line ").next().unwrap_or("").to_owned();
        Fault { line, column, text }
    })
}

fn parse_toml(text: &str) -> Result<Value, Fault> {
    // As in YAML, a script of several lines does not depend on the line ends of its file.
    let text = &text.replace("\r\n", "\n");
    let table = DeTable::parse(text).map_err(|error| {
        let (line, column) = position(text, error.span().map_or(0, |span| span.start));
        Fault { line, column, text: error.message().replace('\n', " ") }
    })?;
    Ok(of_toml(Spanned::new(table.span(), DeValue::Table(table.into_inner())), text, false))
}

/// Converts a value of TOML. Dates and times become texts. So do numbers that JSON would spell
/// otherwise than `source`, as in YAML, unless they are in an object for another program.
fn of_toml(value: Spanned<DeValue<'_>>, source: &str, is_foreign: bool) -> Value {
    let written = source.get(value.span()).unwrap_or_default();
    match value.into_inner() {
        DeValue::String(text) => text.into(),
        DeValue::Integer(number) => {
            let number = i64::from_str_radix(number.as_str(), number.radix()).ok();
            let number = number.filter(|number| is_foreign || number.to_string() == written);
            number.map_or_else(|| written.into(), Value::from)
        }
        DeValue::Float(number) => {
            let number =
                number.as_str().parse().ok().filter(|it: &f64| is_foreign && it.is_finite());
            number.map_or_else(|| written.into(), Value::from)
        }
        DeValue::Boolean(flag) => flag.into(),
        DeValue::Datetime(time) => time.to_string().replace('T', " ").into(),
        DeValue::Array(items) => {
            items.into_iter().map(|it| of_toml(it, source, is_foreign)).collect()
        }
        DeValue::Table(fields) => {
            let field = |(key, value): (Spanned<Cow<'_, str>>, Spanned<DeValue<'_>>)| {
                let key = key.into_inner().into_owned();
                let is_object = value.get_ref().is_table() && object_settings().any(|it| it == key);
                (key, of_toml(value, source, is_foreign || is_object))
            };
            fields.into_iter().map(field).collect()
        }
    }
}

/// Returns line and column, counted from 1, of the byte at `offset`.
fn position(text: &str, offset: usize) -> (u64, u64) {
    let before = text.get(..offset.min(text.len())).unwrap_or(text);
    let line_start = before.rfind('\n').map_or(0, |at| at + 1);
    let line = before.matches('\n').count() + 1;
    (line as u64, (before[line_start..].chars().count() + 1) as u64)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn read(path: &Path) -> Result<Map<String, Value>, ExitError> {
        super::read(path, &mut Vec::new())
    }

    fn write(directory: &Path, name: &str, text: &str) -> PathBuf {
        let path = directory.join(name);
        std::fs::create_dir_all(path.parent().unwrap()).unwrap();
        std::fs::write(&path, text).unwrap();
        path
    }

    #[test]
    fn the_three_formats_say_the_same() {
        let dir = tempfile::tempdir().unwrap();
        let yaml = "# dkron.yml\nserver: true\nretry-join:\n- 10.19.3.9\ntags:\n  Role: web\n";
        let toml = "server = true\nretry-join = [\"10.19.3.9\"]\n[tags]\nRole = \"web\"\n";
        let json = r#"{"server": true, "retry-join": ["10.19.3.9"], "tags": {"Role": "web"}}"#;
        let right: Value = serde_json::from_str(json).unwrap();
        for (name, text) in [("a.yml", yaml), ("a.toml", toml), ("a.json", json), ("a", yaml)] {
            let map = read(&write(dir.path(), name, text)).unwrap();
            assert_eq!(Value::Object(map), right, "{name}");
        }
        for (name, text) in [("b.yml", yaml), ("b.toml", toml), ("b.json", json)] {
            let map = read(&write(dir.path(), name, &format!("\u{feff}{text}"))).unwrap();
            assert_eq!(Value::Object(map), right, "{name} with a byte-order mark");
        }
        assert!(read(&write(dir.path(), "empty.yml", "# nothing\n")).unwrap().is_empty());
        assert!(read(&write(dir.path(), "empty.toml", "")).unwrap().is_empty());
    }

    #[test]
    fn number_means_the_same_in_toml_as_in_yaml() {
        let read =
            |name: &str, text: String| parse_bytes(Path::new(name), text.as_bytes()).unwrap();
        for number in ["12", "-3", "1.10", "1e3", "0o755", "0x10", "1_000", "+1"] {
            let toml = read("a.toml", format!("a = {number}\npod = {{ b = [0o644, 0.5] }}"));
            assert_eq!(toml, read("a.yml", format!("a: {number}\npod: {{ b: [0o644, 0.5] }}")));
        }
        assert_eq!(read("a.toml", "a = inf".to_owned())["a"], "inf");
    }

    #[test]
    fn text_of_several_lines_has_no_line_ends_of_windows() {
        for (name, text) in [("a.toml", "a = '''\nb\nc\n'''"), ("a.yml", "a: |\n  b\n  c\n")] {
            let read = parse_bytes(Path::new(name), text.replace('\n', "\r\n").as_bytes());
            assert_eq!(read.unwrap()["a"], "b\nc\n", "{name}");
        }
    }

    #[test]
    fn lost_part_of_a_file_is_named_with_its_line() {
        let dir = tempfile::tempdir().unwrap();
        for (name, text, part) in [
            ("a.json", "{\"server\": true,\n\"server\": false}", "comes twice"),
            ("a.yml", "server: true\nmail-password: #abc\n", "the value is empty"),
        ] {
            let mut warnings = Vec::new();
            super::read(&write(dir.path(), name, text), &mut warnings).unwrap();
            let found = warnings.concat();
            assert!(found.contains(&format!("{name}:2:")) && found.contains(part), "{found}");
        }
    }

    #[test]
    fn a_bad_file_is_named_with_line_and_column() {
        let dir = tempfile::tempdir().unwrap();
        for (name, text, place) in [
            ("a.yml", "server: true\nretry-join: [a\n", ":"),
            ("b.yml", "server: true\nx: @a\n", ":2:"),
            ("c.yml", "server: true\nserver: false\n", ":2:"),
            ("a.json", "{\n \"server\": tru }", ":2:"),
            ("a.toml", "a = 1\nserver = \n", ":2:10:"),
            ("list.yml", "- a\n- b\n", ":1:1:"),
        ] {
            let path = write(dir.path(), name, text);
            let error = read(&path).unwrap_err();
            assert_eq!(error.code(), 1);
            let start = format!("{}{place}", path.display());
            assert!(error.to_string().starts_with(&start), "{name}: {error}");
        }
        let missing = read(&dir.path().join("none.yml")).unwrap_err().to_string();
        assert!(missing.contains("none.yml") && missing.contains("No such file"), "{missing}");
        let hcl = read(&write(dir.path(), "a.hcl", "x")).unwrap_err().to_string();
        assert!(hcl.contains("use .yml"), "{hcl}");
    }

    #[test]
    fn our_file_goes_before_dkrons_in_whatever_directory() {
        let dir = tempfile::tempdir().unwrap();
        let dirs = [dir.path().join("one"), dir.path().join("two")];
        assert_eq!(find(&dirs), (None, vec![]));
        write(&dirs[1], "dkron.toml", "");
        let dkron = write(&dirs[0], "dkron.json", "");
        assert_eq!(find(&dirs).0, Some(dkron));
        let ours = write(&dirs[1], "cronclave.yaml", "");
        assert_eq!(find(&dirs).0, Some(ours));
    }

    #[test]
    fn unreadable_directories_are_reported_in_one_line() {
        let dir = tempfile::tempdir().unwrap();
        // A path below a regular file cannot be read, not even by root.
        let home = write(dir.path(), "home", "");
        let dirs = [home.join(".cronclave"), home.join(".dkron"), dir.path().to_owned()];
        let ours = write(dir.path(), "dkron.yml", "");
        let (found, warnings) = find(&dirs);
        assert_eq!(found, Some(ours));
        let [warning] = &warnings[..] else { panic!("{warnings:?}") };
        assert!(warning.contains(".cronclave and ") && warning.contains(".dkron: "), "{warning}");
    }

    #[test]
    fn a_file_of_a_foreign_format_is_not_passed_over_in_silence() {
        let dir = tempfile::tempdir().unwrap();
        write(dir.path(), "dkron.hcl", "");
        let (found, warnings) = find(&[dir.path().to_owned()]);
        assert_eq!(found, None);
        assert!(warnings[0].contains("dkron.hcl is ignored"), "{warnings:?}");
    }
}
