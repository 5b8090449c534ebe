//! Protects texts from the expansion of variables in pods.
//!
//! In commands, arguments and variables of a container, the kubelet replaces `$$` by `$`, and
//! `$(NAME)` by the value of a variable. If there is no such variable, it leaves everything up to
//! the first `)` as it is, including `$$`.

use super::secret_refs;

/// A part of a text, as the kubelet reads it.
enum Part<'a> {
    /// Text without a dollar sign.
    Plain(&'a str),
    /// A reference to a secret.
    Secret(&'a str),
    /// `$(NAME)`.
    Variable(&'a str),
    /// `$$`.
    Pair,
    /// Any other dollar sign.
    Dollar,
}

/// Splits `text` into its parts, each with the text after it.
fn parts(text: &str) -> impl Iterator<Item = (Part<'_>, &str)> {
    let after_last_parenthesis = text.rfind(')').map_or(text.len(), |at| text.len() - at - 1);
    let mut rest = text;
    std::iter::from_fn(move || {
        let plain = rest.find('$').unwrap_or(rest.len());
        let (part, len) = if rest.is_empty() {
            return None;
        } else if plain > 0 {
            (Part::Plain(&rest[..plain]), plain)
        } else if let Some((_, after)) = secret_refs::at_start(rest) {
            let len = rest.len() - after.len();
            (Part::Secret(&rest[..len]), len)
        } else if rest.starts_with("$$") && secret_refs::at_start(&rest[1..]).is_none() {
            (Part::Pair, 2)
        } else if rest.starts_with("$(") && rest.len() > after_last_parenthesis {
            let len = rest.find(')')? + 1;
            (Part::Variable(&rest[..len]), len)
        } else {
            (Part::Dollar, 1)
        };
        rest = &rest[len..];
        Some((part, rest))
    })
}

/// Returns the text that the kubelet expands to `text`.
pub(super) fn literal(text: &str) -> String {
    text.replace('$', "$$")
}

/// Escapes a text from the settings `command` or `env`. Only `$(NAME)` and its escaped form
/// `$$(NAME)` keep the meaning that they have in Kubernetes.
pub(super) fn of_setting(text: &str) -> String {
    let escaped = parts(text).map(|(part, after)| match part {
        Part::Plain(text) | Part::Secret(text) | Part::Variable(text) => text,
        Part::Pair if after.starts_with('(') => "$$",
        Part::Pair => "$$$$",
        // The kubelet takes the byte after a dollar sign for a whole character.
        Part::Dollar if after.starts_with(|c: char| !c.is_ascii()) => "$$",
        Part::Dollar => "$",
    });
    escaped.collect()
}

/// Inserts secrets into a text that the kubelet expands, so that their values arrive unchanged and
/// the rest of the text keeps its meaning.
pub(super) fn fill<'a>(text: &str, value: &impl Fn(&str) -> Option<&'a str>) -> String {
    let has_secret = |text| secret_refs::names(text).next().is_some();
    if !has_secret(text) {
        return text.to_owned();
    }
    let mut filled = String::with_capacity(text.len());
    for (part, _) in parts(text) {
        match part {
            // Parentheses around a secret are no variable, but a command for a shell.
            Part::Secret(text) | Part::Variable(text) if has_secret(text) => {
                filled.push_str(&literal(&secret_refs::fill(text, value)));
            }
            Part::Plain(text) | Part::Secret(text) | Part::Variable(text) => filled.push_str(text),
            // A single dollar sign must not combine with the beginning of a secret.
            Part::Pair | Part::Dollar => filled.push_str("$$"),
        }
    }
    filled
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Expands a text by the rules of the kubelet, with the one variable `A`.
    fn expanded(mut text: &str) -> String {
        let mut done = String::new();
        while let Some(first) = text.chars().next() {
            let name_end = text.find(')').filter(|_| text.starts_with("$("));
            let (piece, len) = match name_end {
                Some(_) if text.starts_with("$(A)") => ("one", 4),
                Some(end) => (&text[..=end], end + 1),
                None if text.starts_with("$$") => ("$", 2),
                None => (&text[..first.len_utf8()], first.len_utf8()),
            };
            done.push_str(piece);
            text = &text[len..];
        }
        done
    }

    #[test]
    fn a_secret_arrives_unchanged_wherever_it_stands() {
        for secret in ["pa$$word", "$(A)", "(A)", "$", "a)$$", "$$$", "$(", ""] {
            for (text, before, after) in [
                ("${secret:s}", "", ""),
                ("$(A)=${secret:s}$(A)", "one=", "one"),
                ("$${secret:s}(A)", "$", "(A)"),
                ("$$-${secret:s}$$", "$-", "$"),
                ("x=$(get $$ ${secret:s}) $(A)", "x=$(get $$ ", ") one"),
                ("$(open ${secret:s}", "$(open ", ""),
            ] {
                let filled = fill(text, &|_| Some(secret));
                assert_eq!(expanded(&filled), format!("{before}{secret}{after}"), "{filled}");
            }
        }
        assert_eq!(fill("$A $$ $(", &|_| Some("")), "$A $$ $(");
    }

    #[test]
    fn a_setting_arrives_as_written_except_for_variables_of_the_container() {
        for text in ["echo $$", "pa$$$word$", "$A ${B}", "$(echo $$) $$", "$( $$", "$\u{e4}"] {
            assert_eq!(expanded(&of_setting(text)), text);
        }
        assert_eq!(expanded(&of_setting("$(A) $$(A)")), "one $(A)");
        assert_eq!(of_setting("$\u{e4}"), "$$\u{e4}");
        let filled = fill(&of_setting("$$ $${secret:s}"), &|_| Some("$$"));
        assert_eq!(expanded(&filled), "$$ $$$");
    }
}
