//! Replaces references in a script for `/bin/sh` by variables: [`rewrite`].
//!
//! A value is never a part of the script, so this shell cannot take it for syntax.
//! [`Executor::exposures`](super::Executor::exposures) finds the values that another one could.

use super::references::{self, Kinds, Reference};
use super::script::parser::{DEPTH_MAX, LEN_MAX, parse};
use super::script::syntax::{Construct, Quotes};

/// What to do about a reference in the name of a program.
pub(super) const IN_PROGRAM: &str =
    "the name of the program: name the program, and pass the value as an argument";

/// Returns `script` with each reference replaced by the shell variable that `variable` names, as
/// one word. A reference stays if there is no name, after a backslash, and in a comment.
///
/// # Errors
/// If a reference stands where its value would not be one argument.
pub fn rewrite(
    script: &str,
    kinds: Kinds,
    mut variable: impl FnMut(&Reference<'_>) -> Option<String>,
) -> Result<String, String> {
    let parsed = parse(script, &|text| Some(references::at_start(text, kinds)?.ok()?.text.len()));
    if parsed.is_too_large {
        return Err(format!(
            "the script has more than {LEN_MAX} bytes or {DEPTH_MAX} levels: move it to a file"
        ));
    }
    let (mut done, mut end) = (String::with_capacity(script.len()), 0);
    for place in parsed.placeholders {
        let text = &script[place.range.clone()];
        let found = references::at_start(text, kinds).and_then(Result::ok);
        let Some(name) = found.and_then(|found| variable(&found)) else { continue };
        if let Some(construct) = place.within {
            return Err(format!("{text} cannot be in {}", remedy(construct)));
        }
        // A dollar sign before a reference must not combine with the variable.
        let dollar = if place.follows_dollar { "\\$" } else { "" };
        done.push_str(&script[end..place.range.start - usize::from(place.follows_dollar)]);
        done.push_str(&match place.quotes {
            Quotes::Single => format!("'{dollar}\"${{{name}}}\"'"),
            Quotes::Document(..) => format!("{dollar}${{{name}}}"),
            // This form is one word both within double quotes and outside of them.
            Quotes::None | Quotes::Double => format!("{dollar}${{{name}+\"${{{name}}}\"}}"),
        });
        end = place.range.end;
    }
    Ok(done + &script[end..])
}

fn remedy(construct: Construct) -> &'static str {
    match construct {
        Construct::Arithmetic => "$((...)), where a shell would evaluate it: use expr",
        Construct::Backquotes => "backquotes: write $(...)",
        Construct::Braces => "another ${...}: assign it to a variable first",
        Construct::LiteralDocument => "a here-document whose end is in quotes: remove these quotes",
        Construct::Program => IN_PROGRAM,
    }
}
