//! Beginning and end of a text that is too long to be kept: [`head`], [`tail`], [`last_line`].

/// The last line of an output is looked for in this many bytes at its end.
const SEARCHED_LEN: usize = 4_096;

/// Returns the longest beginning of `text` that has at most `max` bytes and ends between
/// characters.
pub(crate) fn head(text: &str, max: usize) -> &str {
    &text[..text.floor_char_boundary(max)]
}

/// Returns the longest end of `text` that has at most `max` bytes and begins between characters.
pub(crate) fn tail(text: &str, max: usize) -> &str {
    &text[text.ceil_char_boundary(text.len().saturating_sub(max))..]
}

/// Returns the last line of an output that is not blank, without the control codes of terminals. Of
/// a line that was rewritten, as by a progress bar, it is the last state.
pub(crate) fn last_line(output: &str) -> String {
    let mut lines = tail(output, SEARCHED_LEN).rsplit(['\n', '\r']).map(without_codes);
    lines.find(|line| !line.is_empty()).unwrap_or_default()
}

fn without_codes(line: &str) -> String {
    let (mut text, mut rest) = (String::new(), line.chars());
    while let Some(next) = rest.next() {
        match next {
            '\x1b' => {
                // Skips the sequence up to its last character (ECMA-48).
                let _ = match rest.next() {
                    Some('[') => rest.find(|c| ('@'..='~').contains(c)),
                    Some(']') => rest.find(|c| matches!(c, '\x07' | '\\')),
                    Some('(' | ')') => rest.next(),
                    last => last,
                };
            }
            '\t' => text.push(' '),
            _ if next.is_control() => {}
            _ => text.push(next),
        }
    }
    text.trim_ascii().to_owned()
}
