//! Wording that several crates share: singular and plural, and the error for an unknown node.

use std::fmt::Display;

/// Returns a number with the words that agree with it: `1 job is`, `2 jobs are`.
pub fn counted(count: impl Display, one: &str, many: &str) -> String {
    let count = count.to_string();
    format!("{count} {}", if count == "1" { one } else { many })
}

/// Returns a text such as `2 of 3 servers answer`.
pub fn servers_answer(alive: usize, all: usize) -> String {
    let verb = if alive == 1 { "answers" } else { "answer" };
    format!("{alive} of {} {verb}", counted(all, "server", "servers"))
}

/// The start of the error of the API for a node that does not exist.
const UNKNOWN_NODE: &str = "node ";

/// Returns the error of the API for a node that does not exist.
pub fn unknown_node(name: impl Display) -> String {
    format!("{UNKNOWN_NODE}{name} not found")
}

/// Returns whether the error of a 404 is about a node. Servers that lack a call answer with the
/// same status and code, so the start of the text is part of the API.
pub fn is_unknown_node(error: &str) -> bool {
    error.starts_with(UNKNOWN_NODE)
}

#[cfg(test)]
mod tests {
    use cronclave_scheduler::state::command_result::Reject;

    use super::*;

    #[test]
    fn texts_that_other_versions_read_are_unchanged() {
        assert_eq!(unknown_node("a1"), "node a1 not found");
        assert!(is_unknown_node(&Reject::NodeNotFound.to_string()));
    }
}
