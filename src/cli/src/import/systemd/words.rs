//! Converts the words of unit files, with their quotes, specifiers and variables, to shell words.

use super::unit::Unit;
use crate::import::shell_text::{is_variable, quoted};

/// The meaning of `$` in a word.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Dollar {
    Plain,
    /// `${NAME}` is a variable, and `$$` a dollar sign.
    Variable,
}

/// A part of a word.
enum Part {
    Text(String),
    /// A shell expression for a value that only the node knows.
    Shell(String),
}

/// Splits a value into words, and removes quotes and escapes. A lone `;` begins a new list.
pub(super) fn split(text: &str) -> Result<Vec<Vec<String>>, String> {
    let (mut lists, mut list) = (Vec::new(), Vec::new());
    let mut rest = text.as_bytes().trim_ascii();
    while !rest.is_empty() {
        let first = rest.split(u8::is_ascii_whitespace).next().unwrap_or_default();
        match first {
            b";" => lists.push(std::mem::take(&mut list)),
            b"\\;" => list.push(";".to_owned()),
            _ => {
                let wrong = || format!("a quote is not closed or an escape is invalid in {text:?}");
                list.push(word(&mut rest).ok_or_else(wrong)?);
                rest = rest.trim_ascii_start();
                continue;
            }
        }
        rest = rest[first.len()..].trim_ascii_start();
    }
    lists.push(list);
    Ok(lists)
}

/// Splits the value of a variable that stands alone as `$NAME`. Quotes need not be closed, and a
/// backslash only protects the next character.
pub(super) fn split_value(value: &str) -> Vec<String> {
    let (mut words, mut word, mut quote) = (Vec::new(), None::<String>, None);
    let mut chars = value.chars();
    while let Some(c) = chars.next() {
        if quote.is_none() && c.is_ascii_whitespace() {
            words.extend(word.take());
            continue;
        }
        let word = word.get_or_insert_default();
        match (quote, c) {
            (_, '\\') => word.extend(chars.next()),
            (None, '\'' | '"') => quote = Some(c),
            (Some(open), _) if open == c => quote = None,
            _ => word.push(c),
        }
    }
    words.into_iter().chain(word).collect()
}

/// Returns what systemd takes for the names of variables in an argument, valid or not.
pub(super) fn references(word: &str) -> Vec<&str> {
    if let Some(name) = word.strip_prefix('$').filter(|it| !it.starts_with(['$', '{'])) {
        return vec![name];
    }
    let after = word.split("$$").flat_map(|piece| piece.split("${").skip(1));
    // `${NAME:-default}` is left to the program.
    after.filter_map(|it| Some(it.split_once('}')?.0)).filter(|it| !it.contains(':')).collect()
}

/// Removes the first word from `rest` and returns it.
fn word(rest: &mut &[u8]) -> Option<String> {
    let (mut word, mut quote) = (Vec::new(), None);
    while let Some(&byte) = rest.split_off_first() {
        match (quote, byte) {
            (_, b'\\') => escape(rest, &mut word),
            (None, b'\'' | b'"') => quote = Some(byte),
            (None, _) if byte.is_ascii_whitespace() => break,
            (Some(open), _) if open == byte => quote = None,
            _ => word.push(byte),
        }
    }
    String::from_utf8(word).ok().filter(|_| quote.is_none())
}

/// Moves the escape after a backslash from `rest` to `word`. An unknown one keeps its backslash.
fn escape(rest: &mut &[u8], word: &mut Vec<u8>) {
    let number = |from: usize, to: usize, radix| {
        u32::from_str_radix(str::from_utf8(rest.get(from..to)?).ok()?, radix)
            .ok()
            .filter(|it| *it > 0)
    };
    let byte = |from, radix| Some((vec![u8::try_from(number(from, 3, radix)?).ok()?], 3));
    let letter = |len| Some((char::from_u32(number(1, len, 16)?)?.to_string().into_bytes(), len));
    let Some(&first) = rest.first() else { return word.push(b'\\') };
    let known = match first {
        b'x' => byte(1, 16),
        b'0'..=b'7' => byte(0, 8),
        b'u' => letter(5),
        b'U' => letter(9),
        _ => {
            let at = b"abfnrtvs\\\"'".iter().position(|it| *it == first);
            at.map(|at| (vec![b"\x07\x08\x0c\n\r\t\x0b \\\"'"[at]], 1))
        }
    };
    let (bytes, len) = known.unwrap_or_else(|| (vec![b'\\', first], 1));
    word.extend(bytes);
    *rest = &rest[len..];
}

/// Returns `text` as one shell word, with its specifiers replaced.
pub(super) fn shell(text: &str, unit: &Unit, dollar: Dollar) -> Result<String, String> {
    Ok(join(parts(text, unit, dollar)?, ""))
}

/// Returns `text` as a shell pattern for file names, with its specifiers replaced.
pub(super) fn pattern(text: &str, unit: &Unit) -> Result<String, String> {
    Ok(join(parts(text, unit, Dollar::Plain)?, "*?[]"))
}

/// Returns `text` with its specifiers replaced, where the result must be known at the import.
pub(super) fn fixed(text: &str, unit: &Unit) -> Result<String, String> {
    let texts = parts(text, unit, Dollar::Plain)?.into_iter().map(|part| match part {
        Part::Text(text) => Ok(text),
        Part::Shell(_) => Err(format!("{text:?} depends on the machine: replace its specifier")),
    });
    texts.collect()
}

/// Checks the path of a `setting`. systemd rejects or ignores a relative one.
pub(super) fn check_absolute(path: &str, setting: &str) -> Result<(), String> {
    match path.starts_with(['/', '%']) {
        true => Ok(()),
        false => Err(format!("{setting}: expected an absolute path")),
    }
}

/// Joins parts to a shell word, in which only `wildcards` keep their special meaning.
fn join(parts: Vec<Part>, wildcards: &str) -> String {
    let is_wild = |c: char| wildcards.contains(c);
    let is_safe = |c: char| c.is_ascii_alphanumeric() || "/_-.,:=+@".contains(c);
    let mut word = String::new();
    for part in parts {
        match part {
            Part::Shell(expression) => word.push_str(&format!("\"{expression}\"")),
            Part::Text(text) => {
                for piece in text.split_inclusive(is_wild) {
                    let (text, wild) = piece.split_at(piece.trim_end_matches(is_wild).len());
                    word.push_str(&if text.chars().all(is_safe) {
                        text.to_owned()
                    } else {
                        quoted(text)
                    });
                    word.push_str(wild);
                }
            }
        }
    }
    if word.is_empty() { quoted("") } else { word }
}

fn parts(text: &str, unit: &Unit, dollar: Dollar) -> Result<Vec<Part>, String> {
    let (mut parts, mut rest) = (Vec::new(), text);
    while let Some(first) = rest.chars().next() {
        let after = &rest[first.len_utf8()..];
        let is_dollar = first == '$' && dollar == Dollar::Variable;
        let inner = after.strip_prefix('{').filter(|_| is_dollar).and_then(|it| it.split_once('}'));
        let (part, len) = match (after.chars().next(), inner) {
            (Some(next), _) if first == '%' && (next == '%' || next.is_ascii_alphanumeric()) => {
                let wrong = || format!("%{next} in {text:?} is not supported: write its value");
                (specifier(next, unit).ok_or_else(wrong)?, 2)
            }
            (Some('$'), _) if is_dollar => (Part::Text("$".to_owned()), 2),
            // Without its variable, `${NAME}/` would be the root directory.
            (_, Some((name, more))) if is_variable(name) => {
                let check = if more.starts_with('/') { "?" } else { "" };
                (Part::Shell(format!("${{{name}{check}}}")), name.len() + 3)
            }
            _ => (Part::Text(first.to_string()), first.len_utf8()),
        };
        match (parts.last_mut(), part) {
            (Some(Part::Text(last)), Part::Text(text)) => last.push_str(&text),
            (_, part) => parts.push(part),
        }
        rest = &rest[len..];
    }
    Ok(parts)
}

/// Returns the value of a specifier of systemd.unit(5). Those for users and directories refer to
/// the service manager, not to `User=`.
fn specifier(letter: char, unit: &Unit) -> Option<Part> {
    let stem = unit.name.rsplit_once('.')?.0;
    let (prefix, instance) = stem.split_once('@').unwrap_or((stem, ""));
    let last = prefix.rsplit('-').next()?;
    let text = |text: &str| Some(Part::Text(text.to_owned()));
    let shell = |text: &str| Some(Part::Shell(text.to_owned()));
    let unescaped = |name: &str| word(&mut name.replace('-', "/").as_bytes());
    let either = |system, user| if unit.user.is_some() { shell(user) } else { text(system) };
    match letter {
        '%' => text("%"),
        'n' => text(&unit.name),
        'N' => text(stem),
        'p' => text(prefix),
        'i' => text(instance),
        'j' => text(last),
        'P' => text(&unescaped(prefix)?),
        'I' => text(&unescaped(instance)?),
        'J' => text(&unescaped(last)?),
        'f' => {
            let path = unescaped(if instance.is_empty() { prefix } else { instance })?;
            text(&format!("/{}", path.trim_start_matches('/')))
        }
        'u' => text(unit.user.as_deref().unwrap_or("root")),
        'U' => either("0", "$(id -u)"),
        'g' => either("root", "$(id -gn)"),
        'G' => either("0", "$(id -g)"),
        'h' => either("/root", "$HOME"),
        't' => either("/run", "/run/user/$(id -u)"),
        'C' => either("/var/cache", "$HOME/.cache"),
        'E' => either("/etc", "$HOME/.config"),
        // For user units these two depend on the version of systemd.
        'S' if unit.user.is_none() => text("/var/lib"),
        'L' if unit.user.is_none() => text("/var/log"),
        'T' => text("/tmp"),
        'V' => text("/var/tmp"),
        'H' => shell("$(uname -n)"),
        'l' => shell("$(uname -n | cut -d. -f1)"),
        'v' => shell("$(uname -r)"),
        'm' => shell("$(cat /etc/machine-id)"),
        _ => None,
    }
}
