//! References to secrets in the settings of executors: `${secret:NAME}` stands for the secret with
//! this name. The node that runs the job inserts the value.

use std::collections::BTreeMap;

use super::script::flow;
use super::script::parser::parse;
use super::script::syntax::{Construct, Quotes};
use crate::collections::string_map::StringMap;

/// The most bytes of a secret's name.
pub const NAME_LEN_MAX: usize = 128;

/// The beginning of a reference to a secret. The name and `}` follow.
pub(super) const OPENING: &str = "${secret:";

/// Returns whether `name` is valid as the name of a secret.
pub fn is_name(name: &str) -> bool {
    let is_good = |byte: u8| byte.is_ascii_alphanumeric() || matches!(byte, b'_' | b'-' | b'.');
    // The name may also be used as a file name.
    let begins = name.starts_with(|c: char| c.is_ascii_alphanumeric() || c == '_');
    begins && name.len() <= NAME_LEN_MAX && name.bytes().all(is_good)
}

/// If `text` begins with a reference to a secret, returns the name of the secret and the rest of
/// `text`.
pub fn at_start(text: &str) -> Option<(&str, &str)> {
    let rest = text.strip_prefix(OPENING)?;
    let len = rest.bytes().take(NAME_LEN_MAX + 1).position(|byte| byte == b'}')?;
    is_name(&rest[..len]).then(|| (&rest[..len], &rest[len + 1..]))
}

/// Returns the length of the reference to a secret with which `text` begins.
pub(super) fn len_at_start(text: &str) -> Option<usize> {
    at_start(text).map(|(_, rest)| text.len() - rest.len())
}

/// Returns the names of the secrets that `text` refers to.
pub fn names(text: &str) -> impl Iterator<Item = &str> {
    let places = text.match_indices(OPENING);
    places.filter_map(|(at, _)| at_start(&text[at..]).map(|(name, _)| name))
}

/// Returns `text` with each reference to a secret replaced by its `value`. References for which
/// `value` returns `None` stay as they are.
pub fn fill<'a>(text: &str, value: impl Fn(&str) -> Option<&'a str>) -> String {
    let (mut filled, mut rest) = (String::with_capacity(text.len()), text);
    while let Some(at) = rest.find(OPENING) {
        filled.push_str(&rest[..at]);
        rest = &rest[at..];
        match at_start(rest).and_then(|(name, after)| Some((value(name)?, after))) {
            Some((value, after)) => {
                filled.push_str(value);
                rest = after;
            }
            None => {
                filled.push_str(OPENING);
                rest = &rest[OPENING.len()..];
            }
        }
    }
    filled + rest
}

/// Returns `script` with each reference to a secret replaced by a shell variable, whose name
/// `variable` returns. So the shell treats a secret as one word and never as an operator, whatever
/// quotes surround it.
pub fn in_script(script: &str, mut variable: impl FnMut(&str) -> String) -> String {
    if names(script).next().is_none() {
        return script.to_owned();
    }
    let parsed = parse(script, &len_at_start);
    let (mut exposed, mut documents) = (None, BTreeMap::new());
    let (mut done, mut end) = (String::with_capacity(script.len()), 0);
    for place in &parsed.placeholders {
        let (text, mut quotes) = (&script[place.range.clone()], place.quotes);
        let mut is_code = || {
            let exposed = exposed.get_or_insert_with(|| flow::exposed(&parsed));
            exposed.as_ref().is_none_or(|all| all.contains_key(text))
        };
        // A here-document that is a script needs the quotes for the shell that reads it.
        if let Quotes::Document(from, to) = quotes
            && (place.within == Some(Construct::LiteralDocument) || is_code())
        {
            let read = || parse(&script[from..to], &len_at_start).placeholders;
            let inner = documents.entry(from).or_insert_with(read);
            let at = inner.binary_search_by_key(&place.range.start, |it| from + it.range.start);
            let Ok(at) = at else { continue };
            quotes = inner[at].quotes;
        }
        let variable = variable(&text[OPENING.len()..text.len() - 1]);
        let dollar = if place.follows_dollar { "\\$" } else { "" };
        done.push_str(&script[end..place.range.start - usize::from(place.follows_dollar)]);
        done.push_str(&match quotes {
            Quotes::None => format!("{dollar}\"${{{variable}}}\""),
            Quotes::Single => format!("'{dollar}\"${{{variable}}}\"'"),
            Quotes::Double | Quotes::Document(..) => format!("{dollar}${{{variable}}}"),
        });
        end = place.range.end;
    }
    done + &script[end..]
}

/// Returns whether one of these settings refers to a secret.
pub fn are_in(settings: &StringMap) -> bool {
    settings.iter().any(|(_, value)| names(value).next().is_some())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_secret_is_found_where_it_is_named() {
        let text = "a ${secret:one} ${secret:} ${secret:no good} ${secret:two.b}${secret:open";
        assert_eq!(names(text).collect::<Vec<_>>(), ["one", "two.b"]);
        assert!(
            !is_name("")
                && !is_name("..")
                && !is_name("a b")
                && !is_name("\u{e4}")
                && !is_name(&"a".repeat(129))
        );
    }

    #[test]
    fn what_is_known_is_filled_in_once_and_the_rest_stays() {
        let value = |name: &str| (name == "a").then_some("${secret:a}$");
        for (text, filled) in [
            ("", ""),
            ("x", "x"),
            ("${secret:a}", "${secret:a}$"),
            ("-${secret:a}-${secret:b}-", "-${secret:a}$-${secret:b}-"),
            ("${secret:", "${secret:"),
            ("${secret:${secret:a}", "${secret:${secret:a}$"),
        ] {
            assert_eq!(fill(text, value), filled, "{text}");
        }
    }

    #[test]
    fn a_script_gets_a_variable_that_is_one_word_in_all_quotes() {
        for (script, done) in [
            ("echo ${secret:a}", "echo \"${S}\""),
            ("echo \"x ${secret:a}\"", "echo \"x ${S}\""),
            ("curl -H 'X: ${secret:a}' b", "curl -H 'X: '\"${S}\"'' b"),
            ("echo \\${secret:a}", "echo \\${secret:a}"),
            ("echo \"\\\"${secret:a}\"", "echo \"\\\"${S}\""),
            ("echo '\\'${secret:a}", "echo '\\'\"${S}\""),
            ("# don't\necho ${secret:a}", "# don't\necho \"${S}\""),
            ("a=\"$(b ${secret:a})\" `c '${secret:a}'`", "a=\"$(b \"${S}\")\" `c ''\"${S}\"''`"),
            ("cat <<E\nit's ${secret:a}\nE\nb ${secret:a}", "cat <<E\nit's ${S}\nE\nb \"${S}\""),
            ("ssh h <<E\nb ${secret:a}\nE", "ssh h <<E\nb \"${S}\"\nE"),
            ("sh <<'E'\nb ${secret:a}\nE", "sh <<'E'\nb \"${S}\"\nE"),
            ("echo a#'${secret:a}'", "echo a#''\"${S}\"''"),
            ("echo \u{e4}\\", "echo \u{e4}\\"),
        ] {
            assert_eq!(in_script(script, |_| "S".to_owned()), done, "{script}");
        }
    }
}
