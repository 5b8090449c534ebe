//! The comments and line ends of a TOML text, which the parser does not report.

use std::iter::from_fn;

/// Returns the comments of a text in their order, each with its `#`.
pub(super) fn comments(text: &str) -> Vec<String> {
    pieces(text).filter(|it| it.starts_with('#')).map(|it| it.trim_end().to_owned()).collect()
}

/// Returns a text with `end` in place of each line feed, except in strings, where it is a part of
/// the value.
pub(super) fn with_line_ends(text: &str, end: &str) -> String {
    let converted = |piece: &str| match piece.starts_with(['"', '\'']) {
        true => piece.to_owned(),
        false => piece.replace('\n', end),
    };
    pieces(text).map(converted).collect()
}

/// Splits a valid text into comments, strings, and the parts between them.
fn pieces(mut text: &str) -> impl Iterator<Item = &str> {
    from_fn(move || {
        let len = match text.bytes().next()? {
            b'#' => text.find('\n'),
            b'"' | b'\'' => string_len(text.as_bytes()),
            _ => text.find(['#', '"', '\'']),
        };
        let (piece, rest) = text.split_at(len.unwrap_or(text.len()));
        text = rest;
        Some(piece)
    })
}

/// Returns the length of the string that a text begins with, if it has an end.
fn string_len(text: &[u8]) -> Option<usize> {
    let quote = text[0];
    let marks = &text[..if text.starts_with(&[quote; 3]) { 3 } else { 1 }];
    let mut at = marks.len();
    while !text.get(at..)?.starts_with(marks) {
        at += if quote == b'"' && text.get(at) == Some(&b'\\') { 2 } else { 1 };
    }
    // The value of a string with three marks can end in further ones.
    Some(at + text[at..].iter().take_while(|byte| **byte == quote).count())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn comments_are_found_only_outside_of_strings() {
        let text = "# It's 1\r\na = \"\\\" # no\" # 2\nb = '\\' # 3\nc = \"\" # 4\n\
                    d = '''\n#!/bin/sh\n'''' # 5";
        assert_eq!(comments(text), ["# It's 1", "# 2", "# 3", "# 4", "# 5"]);
    }

    #[test]
    fn line_ends_in_strings_stay() {
        let text = "# A\na = '''\nb\n'''\n";
        assert_eq!(with_line_ends(text, "\r\n"), "# A\r\na = '''\nb\n'''\r\n");
    }
}
