//! Finds the lines of a script whose failure does not fail the script: [`ignores_failure`].

use super::parser::parse;
use super::programs::is_among;
use super::syntax::{Command, Part, Pipeline, Word};

/// Commands that hardly fail, or that do not return.
const RELIABLE: &str = ": date echo exec exit export local printf readonly return set shift sleep \
    trap true umask unset";

/// Returns whether a line can fail unnoticed. An author who sets the option `e` either way, or
/// reads `$?`, has thought of that.
pub(in crate::executors) fn ignores_failure(script: &str) -> bool {
    if !script.trim().contains('\n') || script.contains("$?") {
        return false;
    }
    let body = parse(script, &|_| None).body;
    !has(&body, &sets_errexit) && has(&body, &|it| it.is_followed && can_fail(it))
}

fn has(list: &[Pipeline], is_it: &dyn Fn(&Command) -> bool) -> bool {
    list.iter().flatten().any(|command| is_it(command) || has(&command.body, is_it))
}

fn sets_errexit(command: &Command) -> bool {
    let mut words = command.words.iter().map(text);
    words.next() == Some("set")
        && words.any(|it| it == "errexit" || (it.starts_with(['-', '+']) && it.contains('e')))
}

fn can_fail(command: &Command) -> bool {
    let mut assigned = command.assignments.iter().flat_map(|(_, word)| &word.parts);
    match command.words.first() {
        Some(program) => !is_among(text(program), RELIABLE),
        None if command.function.is_some() => false,
        None => {
            assigned.any(|it| matches!(it, Part::Output(list) if has(list, &can_fail)))
                || command.body.last().and_then(|it| it.last()).is_some_and(can_fail)
        }
    }
}

fn text(word: &Word) -> &str {
    if let [Part::Text(text)] = &word.parts[..] { text } else { "$" }
}
