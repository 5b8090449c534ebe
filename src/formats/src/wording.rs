//! Singular and plural in messages with numbers.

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
