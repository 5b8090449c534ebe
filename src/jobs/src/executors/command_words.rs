//! Splits a command into words without a shell, by the rules of Dkron.
//!
//! White space and line ends separate words, and single or double quotes keep them together. A
//! backslash makes the next character an ordinary one, except that `\n` is a line end and `\t` a
//! tab; this also holds within double quotes. Within single quotes a backslash is an ordinary
//! character. So are `#`, `$` and `*` everywhere. Text in backquotes or in `$(...)` stays in its
//! word unchanged, and is not executed.

/// The characters between words.
const SEPARATORS: [char; 4] = [' ', '\t', '\r', '\n'];

/// The words of a command.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Words {
    /// The program and its arguments. Shell operators are ordinary characters in them.
    pub words: Vec<String>,
    /// The first shell operator (`;`, `&`, `|`, `<`, `>`, `(` or `)`) outside quotes.
    pub operator: Option<char>,
}

/// The error for a command that cannot be split into words.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum WordsError {
    /// A quote is not closed.
    #[error("missing closing quote {0}")]
    Quote(char),
    /// The command ends with a backslash.
    #[error("nothing follows the last backslash")]
    Backslash,
}

/// The quotes or brackets around the current character.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Within {
    Nothing,
    Single,
    Double,
    Backquotes,
    Substitution,
}

impl Within {
    /// Returns the closing character; `None` for [`Within::Nothing`].
    fn end(self) -> Option<char> {
        match self {
            Self::Nothing => None,
            Self::Single => Some('\''),
            Self::Double => Some('"'),
            Self::Backquotes => Some('`'),
            Self::Substitution => Some(')'),
        }
    }
}

/// Splits `text` into words.
///
/// # Errors
/// If a quote is not closed, or the text ends with a backslash.
pub fn split(text: &str) -> Result<Words, WordsError> {
    split_and_watch(text, |_, _| ())
}

/// As [`split`], and calls `watch` with the offset of each character that is not escaped, and with
/// the quotes around it.
pub(super) fn split_and_watch(
    text: &str,
    mut watch: impl FnMut(usize, Within),
) -> Result<Words, WordsError> {
    let mut found = Words::default();
    // `None` between words. A word in quotes may be empty.
    let mut word: Option<String> = None;
    let mut within = Within::Nothing;
    let mut rest = text.char_indices();
    while let Some((at, next)) = rest.next() {
        watch(at, within);
        // Most words end at the next white space.
        let new_word =
            || String::with_capacity(text[at..].find(SEPARATORS).unwrap_or(text.len() - at));
        if next == '\\' && within != Within::Single {
            let (_, escaped) = rest.next().ok_or(WordsError::Backslash)?;
            let word = word.get_or_insert_with(new_word);
            match within {
                Within::Backquotes | Within::Substitution => word.extend(['\\', escaped]),
                Within::Nothing | Within::Single | Within::Double => word.push(unescape(escaped)),
            }
            continue;
        }
        if within.end() == Some(next) {
            let word = word.get_or_insert_with(new_word);
            if matches!(within, Within::Backquotes | Within::Substitution) {
                word.push(next);
            }
            within = Within::Nothing;
            continue;
        }
        if within != Within::Nothing {
            word.get_or_insert_with(new_word).push(next);
            continue;
        }
        match next {
            _ if SEPARATORS.contains(&next) => {
                found.words.extend(word.take());
                continue;
            }
            '\'' | '"' => {
                within = if next == '"' { Within::Double } else { Within::Single };
                word.get_or_insert_with(new_word);
                continue;
            }
            '`' => within = Within::Backquotes,
            '(' if word.as_ref().is_some_and(|word| word.ends_with('$')) => {
                within = Within::Substitution;
            }
            ';' | '&' | '|' | '<' | '>' | '(' | ')' => {
                found.operator.get_or_insert(next);
            }
            _ => {}
        }
        word.get_or_insert_with(new_word).push(next);
    }
    if let Some(end) = within.end() {
        return Err(WordsError::Quote(end));
    }
    found.words.extend(word);
    Ok(found)
}

fn unescape(next: char) -> char {
    match next {
        'n' => '\n',
        't' => '\t',
        _ => next,
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    #[test]
    fn words_are_those_of_dkron() {
        let cases: [(&str, &[&str]); 14] = [
            ("echo 'a b'  c", &["echo", "a b", "c"]),
            ("notify #ops backup done", &["notify", "#ops", "backup", "done"]),
            ("# all of it", &["#", "all", "of", "it"]),
            (r#"printf "a\nb" "c\td""#, &["printf", "a\nb", "c\td"]),
            (r"printf 'a\nb' c\nd", &["printf", r"a\nb", "c\nd"]),
            (r#"a\ b "\"" \'"#, &["a b", "\"", "'"]),
            ("a'b'\"c\"d ''", &["abcd", ""]),
            ("one\n\ttwo\r\nthree ", &["one", "two", "three"]),
            ("echo $HOME *.c {a,b} ~", &["echo", "$HOME", "*.c", "{a,b}", "~"]),
            ("echo `date +%s` $(date '+%s')", &["echo", "`date +%s`", "$(date '+%s')"]),
            (r"echo `a\nb`", &["echo", r"`a\nb`"]),
            ("curl 'http://a/?b=1&c=2'", &["curl", "http://a/?b=1&c=2"]),
            (r"find . \( -name a \)", &["find", ".", "(", "-name", "a", ")"]),
            (" ", &[]),
        ];
        for (text, words) in cases {
            let found = split(text).unwrap();
            assert_eq!((found.words.as_slice(), found.operator), (&own(words)[..], None), "{text}");
        }
    }

    #[test]
    fn an_operator_of_a_shell_is_reported_and_stays_in_its_word() {
        for (text, operator, last) in [
            ("echo a > b | c", '>', "c"),
            ("echo a 2>&1", '>', "2>&1"),
            ("curl http://a/?b=1&c=2", '&', "http://a/?b=1&c=2"),
            ("a; b", ';', "b"),
            ("sort < a", '<', "a"),
            ("(cd a)", '(', "a)"),
        ] {
            let found = split(text).unwrap();
            assert_eq!(found.operator, Some(operator), "{text}");
            assert_eq!(found.words.last().unwrap(), last, "{text}");
        }
    }

    #[test]
    fn what_is_not_closed_is_named() {
        for (text, error) in [
            ("echo 'a", "missing closing quote '"),
            ("echo \"a'", "missing closing quote \""),
            ("echo `a", "missing closing quote `"),
            ("echo $(a", "missing closing quote )"),
            ("echo a\\", "nothing follows the last backslash"),
        ] {
            assert_eq!(split(text).unwrap_err().to_string(), error);
        }
    }

    fn own(words: &[&str]) -> Vec<String> {
        words.iter().map(|&word| word.to_owned()).collect()
    }

    proptest! {
        #[test]
        fn a_word_in_single_quotes_is_that_word(word in "[^']*", plain in "[a-z#$*]{1,9}") {
            let found = split(&format!("{plain} '{word}' {plain}")).unwrap();
            prop_assert_eq!(found.words, [plain.clone(), word, plain]);
            prop_assert_eq!(found.operator, None);
        }

        #[test]
        fn no_text_unwinds_the_splitter(text in "[ a#$'\"`()\\\\\n;&|<>]{0,16}") {
            let _ = split(&text);
        }
    }
}
