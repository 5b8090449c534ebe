//! [`Reader`]: reads a backup, or another file to restore, while it arrives.
//!
//! In a backup, the lines of the history are checked and counted but not kept, so
//! that memory use does not grow with them.

use serde::{Deserialize, Serialize};
use serde_json::Value;

use crate::codec::text_encoding;

/// The version of the format. A greater one is rejected when a backup is restored.
pub const FORMAT: u32 = 1;

/// Maximum number of bytes kept of a file, which is enough for about a million jobs.
const KEPT_LEN_MAX: usize = 1 << 30;

/// The start of a line with an execution.
pub const EXECUTION: &[u8] = b"{\"execution\":";

/// The start of a line with an entry of the audit log.
const CHANGE: &[u8] = b"{\"change\":";

const UTF8_MARK: &[u8] = b"\xef\xbb\xbf";

/// The name of the expelled agents among the missing parts of a backup.
pub const EXPELLED_AGENTS: &str = "expelled agents";

/// Returns whether the `missing` parts of a backup include [`EXPELLED_AGENTS`]. That text is part
/// of the stored format.
pub fn lacks_expelled_agents(missing: &[String]) -> bool {
    missing.iter().any(|part| part.contains(EXPELLED_AGENTS))
}

/// The first line of a backup.
#[derive(Debug, Default, Deserialize, Serialize)]
pub struct Header {
    /// The version of the format.
    pub cronclave_backup: u32,
    /// The version of the program.
    #[serde(default)]
    pub version: String,
    /// The id of the cluster.
    #[serde(default)]
    pub cluster: String,
    /// The index of the last log entry that the backup includes.
    #[serde(default)]
    pub index: u64,
    /// The cluster's clock at that entry.
    #[serde(default)]
    pub taken_at: String,
    /// The parts that are known to be missing at the start. Version 0.3.0 does not write this
    /// field.
    #[serde(default)]
    pub missing: Option<Vec<String>>,
}

/// The last line of a backup.
#[derive(Debug, Deserialize, Serialize)]
pub struct End {
    /// Number of lines before this one.
    pub lines: u64,
    /// Checksum of the lines before this one, in hexadecimal.
    pub crc32c: String,
    /// All missing parts.
    #[serde(default)]
    pub missing: Vec<String>,
}

/// The reason why a file cannot be read.
#[derive(Debug, thiserror::Error)]
pub enum ReadError {
    /// The file has more than this number of bytes, not counting its history.
    #[error("the file is longer than {0} bytes, not counting its history")]
    TooLarge(usize),
    /// The file is damaged, truncated or in a newer format. The text says which.
    #[error("{0}")]
    Invalid(String),
}

/// The type of a file.
#[derive(Debug)]
pub enum File {
    /// A backup.
    Backup(Backup),
    /// Any other text.
    Text(Vec<u8>),
}

/// A complete backup.
#[derive(Debug, Default)]
pub struct Backup {
    /// The first line.
    pub header: Header,
    /// The lines between the first and the last, each with its key, without the history.
    pub lines: Vec<(String, Value)>,
    /// Data that the backup does not contain, according to the file itself.
    pub missing: Vec<String>,
    /// Number of executions in the backup.
    pub executions: u64,
    /// Number of audit log entries in the backup.
    pub changes: u64,
}

/// The state of a file that is being read.
#[derive(Debug, Default)]
pub struct Reader {
    form: Form,
    /// Text that is not parsed yet: an incomplete line, or all of a file that is not a backup.
    text: Vec<u8>,
    /// Total length of the lines that are kept, in bytes.
    kept_len: usize,
    backup: Backup,
    /// Checksum and number of the lines read so far.
    crc: u32,
    count: u64,
    is_whole: bool,
    /// The reason why the server aborted the backup.
    failure: Option<String>,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
enum Form {
    /// The first line is not complete yet.
    #[default]
    Unknown,
    Backup,
    Text,
}

impl Reader {
    /// Adds the next piece of the file.
    ///
    /// # Errors
    /// If the file is damaged, too long, or in a newer format. The message says which.
    pub fn take(&mut self, piece: &[u8]) -> Result<(), ReadError> {
        self.text.extend_from_slice(piece);
        if self.text.len() + self.kept_len > KEPT_LEN_MAX {
            return Err(ReadError::TooLarge(KEPT_LEN_MAX));
        }
        if self.form == Form::Text || !piece.contains(&b'\n') {
            return Ok(());
        }
        if self.form == Form::Unknown {
            self.form = if is_backup(&self.text) { Form::Backup } else { Form::Text };
        }
        if self.form == Form::Backup {
            self.read_lines().map_err(ReadError::Invalid)
        } else {
            Ok(())
        }
    }

    /// Returns the file, after all of it has arrived.
    ///
    /// # Errors
    /// If it is a backup that is damaged or truncated.
    pub fn finish(mut self) -> Result<File, ReadError> {
        if self.form != Form::Backup {
            // An editor may have saved a backup in another text format.
            let text = text_encoding::plain(&self.text).into_owned();
            if !is_backup(&text) {
                return Ok(File::Text(text));
            }
            self.text = text;
        }
        self.text.push(b'\n');
        self.read_lines().map_err(ReadError::Invalid)?;
        match (self.is_whole, self.failure) {
            (true, _) => Ok(File::Backup(self.backup)),
            (false, Some(failure)) => {
                let text =
                    format!("the backup is incomplete, because its server aborted it: {failure}");
                Err(ReadError::Invalid(text))
            }
            (false, None) => {
                let text = "the backup is incomplete: the line \"end\" is missing";
                Err(ReadError::Invalid(text.to_owned()))
            }
        }
    }

    fn read_lines(&mut self) -> Result<(), String> {
        let Some(end) = self.text.iter().rposition(|byte| *byte == b'\n') else { return Ok(()) };
        let rest = self.text.split_off(end + 1);
        let lines = std::mem::replace(&mut self.text, rest);
        lines.split(|byte| *byte == b'\n').try_for_each(|line| self.read_line(line))
    }

    fn read_line(&mut self, line: &[u8]) -> Result<(), String> {
        let text = line.trim_ascii();
        if text.is_empty() {
            return Ok(());
        }
        let number = self.count + 1;
        let at = |error: String| format!("line {number} of the backup: {error}");
        if self.is_whole {
            return Err(at("unexpected line after the end".to_owned()));
        }
        let text =
            if self.count == 0 { text.strip_prefix(UTF8_MARK).unwrap_or(text) } else { text };
        if self.count == 0 {
            self.backup.header = read_header(text)?;
            self.backup.missing = self.backup.header.missing.clone().unwrap_or_else(|| {
                vec![format!("notification rules, roles, tokens and {EXPELLED_AGENTS}")]
            });
        } else if text.starts_with(EXECUTION) {
            self.backup.executions += 1;
        } else if text.starts_with(CHANGE) {
            self.backup.changes += 1;
        } else {
            let value: Value =
                serde_json::from_slice(text).map_err(|error| at(error.to_string()))?;
            let Value::Object(fields) = value else {
                return Err(at("expected a JSON object".to_owned()));
            };
            let Some((key, value)) = fields.into_iter().next() else { return Ok(()) };
            if key == "end" {
                let end: End =
                    serde_json::from_value(value).map_err(|error| at(error.to_string()))?;
                if end.lines != self.count || end.crc32c != format!("{:08x}", self.crc) {
                    return Err(at("the checksum does not match the lines before".to_owned()));
                }
                self.is_whole = true;
                for what in end.missing {
                    if !self.backup.missing.contains(&what) {
                        self.backup.missing.push(what);
                    }
                }
                return Ok(());
            }
            if key == "error" {
                self.failure = value.as_str().map(str::to_owned);
            }
            self.kept_len += text.len();
            self.backup.lines.push((key, value));
        }
        // So a file that was saved with other line ends has the same checksum.
        self.crc = crc32c::crc32c_append(self.crc, text);
        self.crc = crc32c::crc32c_append(self.crc, b"\n");
        self.count += 1;
        Ok(())
    }
}

/// Whether a text begins like a backup.
fn is_backup(text: &[u8]) -> bool {
    let text = text.strip_prefix(UTF8_MARK).unwrap_or(text).trim_ascii_start();
    let first = text.split(|byte| *byte == b'\n').next().unwrap_or_default();
    serde_json::from_slice::<Header>(first).is_ok()
}

fn read_header(text: &[u8]) -> Result<Header, String> {
    let header: Header = serde_json::from_slice(text).map_err(|error| error.to_string())?;
    if header.cronclave_backup > FORMAT {
        return Err(format!(
            "the backup has format {}, but this version, {}, supports only format {FORMAT}: use \
             version {}",
            header.cronclave_backup,
            env!("CARGO_PKG_VERSION"),
            header.version
        ));
    }
    Ok(header)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn sealed(lines: &[&str]) -> String {
        let text: String = lines.iter().map(|line| format!("{line}\n")).collect();
        let crc = crc32c::crc32c(text.as_bytes());
        format!("{text}{{\"end\":{{\"lines\":{},\"crc32c\":\"{crc:08x}\"}}}}\n", lines.len())
    }

    fn read(bytes: &[u8], piece_len: usize) -> Result<File, String> {
        let mut reader = Reader::default();
        for piece in bytes.chunks(piece_len) {
            reader.take(piece).map_err(|error| error.to_string())?;
        }
        reader.finish().map_err(|error| error.to_string())
    }

    fn backup(text: &[u8], piece_len: usize) -> Backup {
        let File::Backup(backup) = read(text, piece_len).unwrap() else { panic!("no backup") };
        backup
    }

    #[test]
    fn a_backup_is_read_whole_or_not_at_all() {
        let header = r#"{"cronclave_backup":1,"version":"9"}"#;
        let run = r#"{"execution":{"id":"1-0"}}"#;
        let text = sealed(&[header, r#"{"timezone":"UTC"}"#, r#"{"job":{"name":"a"}}"#, run, run]);
        let lines = backup(text.as_bytes(), 1_000).lines;
        assert_eq!(lines.len(), 2);
        assert_eq!((lines[1].0.as_str(), &lines[1].1["name"]), ("job", &Value::from("a")));
        let utf16: Vec<u8> = text.encode_utf16().flat_map(u16::to_le_bytes).collect();
        let windows = format!("\u{feff}{}", text.replace('\n', "\r\n"));
        for len in 1..text.len() {
            for saved in [text.as_bytes(), windows.as_bytes(), &utf16] {
                let read = backup(saved, len);
                assert_eq!((read.lines, read.executions), (lines.clone(), 2), "pieces of {len}");
            }
        }
        for (damaged, why) in [
            (text.replace("UTC", "CET"), "checksum"),
            (text.replace("1-0", "1-1"), "checksum"),
            (text.replace("{\"timezone\":\"UTC\"}\n", ""), "checksum"),
            (text[..text.find("{\"end").unwrap()].to_owned(), "incomplete"),
            (text.clone() + "{}", "after the end"),
            (text.replace("backup\":1", "backup\":2"), "has format 2"),
            (format!("{header}\n{{\"error\":\"the disk is full\"}}\n"), "the disk is full"),
        ] {
            for len in [7, 10_000] {
                let error = read(damaged.as_bytes(), len).unwrap_err();
                assert!(error.contains(why), "{error}");
            }
        }
        for other in ["[{\"name\":\"a\"}]", "[\n{\"name\":\"a\"}\n]\n", ""] {
            let File::Text(text) = read(other.as_bytes(), 3).unwrap() else { panic!("{other}") };
            assert_eq!(text, other.as_bytes());
        }
    }

    #[test]
    fn what_a_backup_lacks_is_known_from_its_lines() {
        let old = sealed(&[r#"{"cronclave_backup":1,"version":"0.3.0"}"#]);
        assert!(backup(old.as_bytes(), 99).missing[0].contains("notification rules"));
        let new = sealed(&[r#"{"cronclave_backup":1,"missing":["a"]}"#]);
        let new = new.replace("\"}}", "\",\"missing\":[\"a\",\"b\"]}}");
        assert_eq!(backup(new.as_bytes(), 99).missing, ["a", "b"]);
    }
}
