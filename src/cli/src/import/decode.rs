//! Converts the bytes of a source to text, or to documents of JSON or YAML.

use cronclave_base::codec::text_encoding;
use serde_json::Value;

/// Returns the text of a file, with `\n` after each line.
///
/// Legacy encodings are not guessed: a command with a converted file name would no longer find its
/// file. Lines that begin with one of `comment_marks` may have any encoding, and lose their text if
/// it is not UTF-8.
///
/// # Errors
/// If another line is neither UTF-8 nor UTF-16, or contains a NUL character.
pub(super) fn text(bytes: &[u8], comment_marks: &[u8]) -> Result<String, String> {
    let bytes = text_encoding::plain(bytes);
    let line_end = if bytes.contains(&b'\n') { b'\n' } else { b'\r' };
    let mut text = String::with_capacity(bytes.len());
    for (line, number) in bytes.split_inclusive(|byte| *byte == line_end).zip(1_u64..) {
        let is_comment = line.trim_ascii().first().is_some_and(|it| comment_marks.contains(it));
        match str::from_utf8(line) {
            Ok(line) if !line.contains('\0') => text.push_str(line.trim_end_matches(['\r', '\n'])),
            Err(_) if is_comment => text.push('#'),
            Ok(_) | Err(_) => {
                return Err(format!(
                    "line {number} is not text in UTF-8: convert the file, for example with \
                     iconv -f latin1 -t utf-8"
                ));
            }
        }
        text.push('\n');
    }
    Ok(text)
}

/// Whether the last line of a file is complete.
pub(super) fn ends_with_newline(bytes: &[u8]) -> bool {
    matches!(text_encoding::plain(bytes).last(), Some(b'\n' | b'\r'))
}

/// Returns the documents of a file in JSON or YAML.
///
/// # Errors
/// If the file is neither. The error has line and column.
pub(super) fn documents(bytes: &[u8]) -> Result<Vec<Value>, String> {
    let text = text(bytes, b"")?;
    let json: Result<Vec<Value>, _> =
        serde_json::Deserializer::from_str(&text).into_iter().collect();
    json.or_else(|json_error| {
        // Kubernetes reads `defaultMode: 0644` as an octal number.
        let budget = cronclave_formats::yaml::options(&text).budget;
        let options = serde_saphyr::options! { legacy_octal_numbers: true, budget: budget };
        serde_saphyr::from_multiple_with_options(&text, options).map_err(|error| {
            if text.trim_start().starts_with(['[', '{']) {
                return json_error.to_string();
            }
            let number = error.location().and_then(|at| usize::try_from(at.line()).ok());
            let line = number.and_then(|it| text.lines().nth(it.checked_sub(1)?)).unwrap_or("");
            let is_too_large = cronclave_formats::yaml::is_over_budget(&error);
            let error = error.without_snippet().to_string();
            if line.contains("schedule: *") || line.contains("schedule: @") {
                format!("{error}: put the schedule in quotes")
            } else if is_too_large {
                format!("{error}: the file is too large for YAML; split it, or use JSON")
            } else {
                error
            }
        })
    })
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn only_comments_may_have_another_encoding() {
        assert_eq!(text(b"\xef\xbb\xbf# caf\xe9\r\na\r\n", b"#").unwrap(), "#\na\n");
        assert_eq!(text(b"a\rb", b"#").unwrap(), "a\nb\n");
        assert!(text(b"a\nrm caf\xe9\n", b"#").unwrap_err().starts_with("line 2 is not text"));
    }

    #[test]
    fn yaml_is_read_as_kubernetes_reads_it() {
        let read = documents(b"mode: 0644\n--- # next\nb: '0644'\n").unwrap();
        assert_eq!(read, [json!({ "mode": 420 }), json!({ "b": "0644" })]);
        assert!(documents(b"schedule: */5 * * * *\n").unwrap_err().ends_with("in quotes"));
    }
}
