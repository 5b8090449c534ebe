//! The parts that are kept of a text that is too long: [`head`], [`tail`], [`last_line`],
//! [`error_line`].

/// The last line of an output is looked for in this many bytes at its end.
const SEARCHED_LEN: usize = 4_096;

/// Phrases with which programs such as tar, rsync, git, npm and compilers give up, after they have
/// named the cause.
const CLOSING_WORDS: [&str; 10] = [
    "is not recoverable",
    "previous error",
    "rsync error:",
    "could not read from remote repository",
    "failed to push some refs",
    "a complete log of this run",
    "returned an error code",
    "ld returned",
    "returned non-zero exit status",
    "command failed with exit code",
];

/// Returns the longest beginning of `text` that has at most `max` bytes and ends between
/// characters.
pub fn head(text: &str, max: usize) -> &str {
    &text[..text.floor_char_boundary(max)]
}

/// Returns the longest end of `text` that has at most `max` bytes and begins between characters.
pub fn tail(text: &str, max: usize) -> &str {
    &text[text.ceil_char_boundary(text.len().saturating_sub(max))..]
}

/// Returns the last line of an output that is not blank, without the control codes of terminals. Of
/// a line that was rewritten, as by a progress bar, it is the last state.
pub fn last_line(output: &str) -> String {
    let mut lines = tail(output, SEARCHED_LEN).rsplit(['\n', '\r']).map(without_codes);
    lines.find(|line| !line.is_empty()).unwrap_or_default()
}

/// Returns the last line near the end of an output that names an error. A line that names a cause
/// comes before one that only says that something has failed.
///
/// The replicated state keeps this line, so a change of the rule needs a new level.
pub fn error_line(output: &str) -> Option<String> {
    line_with_error(output, &CLOSING_WORDS).or_else(|| error_line_of_level_9(output))
}

/// Returns the line that version 0.5.0 chooses, which can be the closing words of a program.
pub fn error_line_of_level_9(output: &str) -> Option<String> {
    line_with_error(output, &[])
}

/// Returns the best line that has none of the phrases in `skipped`.
fn line_with_error(output: &str, skipped: &[&str]) -> Option<String> {
    const CAUSES: [&str; 14] = [
        "error",
        "fatal",
        "exception",
        "panic",
        "denied",
        "no such",
        "not found",
        "refused",
        "no space",
        "timed out",
        "out of memory",
        "segmentation fault",
        "unauthorized",
        "not permitted",
    ];
    const FAILURES: [&str; 5] = ["cannot", "can't", "could not", "unable", "fail"];
    const SUMMARIES: [&str; 8] =
        ["errors", "no error", "] error ", "exit code", "exit status", "warn", "at ", "ignor"];
    let lines = tail(output, 4 * SEARCHED_LEN).rsplit(['\n', '\r']).map(without_codes);
    let mut failure = None;
    for line in lines {
        let lower = line.to_ascii_lowercase();
        let has = |words: &[&str]| words.iter().any(|word| lower.contains(word));
        let is_summary = |word: &&str| match *word {
            // A line of a stack trace.
            "at " => lower.starts_with(word),
            _ => lower.contains(word) && !lower.contains("error:"),
        };
        if SUMMARIES.iter().any(is_summary) || has(skipped) {
            continue;
        }
        if has(&CAUSES) {
            return Some(line);
        }
        if failure.is_none() && has(&FAILURES) {
            failure = Some(line);
        }
    }
    failure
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

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn error_line_is_the_cause_and_not_what_was_written_after_it() {
        for (output, line) in [
            ("pg_dump: error: connection refused\ncleaning up\nbackup failed\n", 0),
            ("a.c:1: error: expected ;\nmake: *** [Makefile:2: a] Error 1\n", 0),
            ("Traceback:\n  File \"a.py\"\nKeyError: 'id'\n\n", 2),
            ("java.io.IOException: closed\n\tat a.ErrorHandler.run(A.java:1)\nbye", 0),
            ("tar: a: No space left on device\ntar: Exiting due to previous errors", 0),
            ("tar: a: Cannot write: Broken pipe\ntar: Error is not recoverable: exiting now", 0),
            ("rsync: mkdir failed: Permission denied\nrsync error: error in file IO (code 11)", 0),
            ("Permission denied (publickey).\nfatal: Could not read from remote repository.", 0),
            ("rsync error: timeout in data send/receive (code 30)\nbye", 0),
            ("step 1\n\x1b[31mcould not lock\x1b[0m\nWARNING: not found: b\ndone", 1),
        ] {
            let expected = output.lines().nth(line).map(without_codes);
            assert_eq!(error_line(output), expected);
        }
        assert_eq!(error_line("copied 3 files\n0 errors"), None);
        let old = error_line_of_level_9("no space\nError is not recoverable");
        assert_eq!(old.as_deref(), Some("Error is not recoverable"));
    }
}
