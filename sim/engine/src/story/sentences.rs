//! Events as sentences, for the log and the page.

use cronclave_core::consensus::Role;
use cronclave_core::id::LogIndex;

use super::machine_status::Server;
use super::{Moment, What};

/// The answer to a client's request, read from the words of [`What::Client`].
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Answer {
    /// No answer yet.
    Asked,
    /// The write was acknowledged, or the read answered.
    Acknowledged,
    /// The request was not carried out.
    Refused,
    /// The request may have been carried out or not.
    Unknown,
}

/// The words that identify an [`Answer`]. The first one in a text counts.
const ANSWERS: [(Answer, &[&str]); 3] = [
    (Answer::Unknown, &["unknown", "silence", "lost", "timed", "timeout", "unanswered"]),
    (Answer::Refused, &["refused", "failed", "error", "rejected", "503", "507"]),
    (Answer::Acknowledged, &["acknowledged", "acked", "ack", "ok", "done", "written", "answered"]),
];

/// The words in [`What::Process`] for the start of a process.
const STARTS: [&str; 4] = ["start", "starts", "started", "launch"];

/// Returns a line of a plan without its time.
pub(super) fn without_time(line: &str) -> &str {
    let line = line.trim();
    let Some(rest) = line.strip_prefix("t=") else { return line };
    rest.split_once(char::is_whitespace).map_or(line, |(_, rest)| rest.trim_start())
}

/// Returns the answer that `text` is about.
pub(super) fn answer(text: &str) -> Answer {
    let mentions = |listed: &&[&str]| words(text).any(|word| listed.contains(&word.as_str()));
    let found = ANSWERS.iter().find(|(_, listed)| mentions(listed));
    found.map_or(Answer::Asked, |(answer, _)| *answer)
}

/// Returns whether a process starts. Otherwise it ends.
pub(super) fn is_start(text: &str) -> bool {
    words(text).any(|word| STARTS.contains(&word.as_str()))
}

/// Returns the words of a text, in lower case.
fn words(text: &str) -> impl Iterator<Item = String> {
    let parts = text.split(|c: char| !c.is_alphanumeric());
    parts.filter(|part| !part.is_empty()).map(str::to_lowercase)
}

/// Returns the name of a machine, or its number if it has none.
pub(super) fn name(hosts: &[String], host: usize) -> String {
    hosts.get(host).cloned().unwrap_or_else(|| format!("#{host}"))
}

/// Returns the name of a role.
pub(crate) fn role(role: Role) -> &'static str {
    match role {
        Role::Leader => "leader",
        Role::Candidate => "candidate",
        Role::Follower => "follower",
        Role::Learner => "learner",
    }
}

/// Returns a log index, or a dash.
pub(super) fn index(index: Option<LogIndex>) -> String {
    index.map_or_else(|| "-".to_owned(), |index| index.to_string())
}

/// Returns an event as one line, without its time and its machine.
pub(crate) fn sentence(hosts: &[String], moment: &Moment) -> String {
    let text = match &moment.what {
        What::Up { boot } => format!("starts, boot {boot}"),
        What::Down { why } => format!("down: {why}"),
        What::Stands { role, term, leader, last, committed, applied, .. } => {
            let (role, term, leader) = (*role, *term, *leader);
            let (last, committed, applied) = (*last, *committed, *applied);
            let server = Server { role, term, leader, last, committed, applied };
            stands(hosts, moment.host, &server)
        }
        What::Fault(line) => format!("PLAN {}", without_time(line)),
        What::Event(text) | What::Process(text) | What::Client(text) => text.clone(),
        What::Message { to, label, arrives } => {
            let to = name(hosts, *to);
            match arrives {
                None => format!("{label} to {to}, lost"),
                Some(arrives) => {
                    let micros = arrives.saturating_since(moment.at).as_micros();
                    format!("{label} to {to}, +{}.{:03} ms", micros / 1_000, micros % 1_000)
                }
            }
        }
        What::Violation { checker, text } => format!("VIOLATION of {checker}: {text}"),
    };
    one_line(&text)
}

/// Describes the status of a server.
fn stands(hosts: &[String], host: Option<usize>, server: &Server) -> String {
    let Server { role, term, leader, .. } = *server;
    match (role, leader.map(|leader| name(hosts, leader))) {
        (Role::Leader, Some(_)) if leader == host => format!("leader of term {term}"),
        (Role::Leader, Some(other)) => format!("leader of term {term}, names {other}"),
        (Role::Leader, None) => format!("leader of term {term}, lease over"),
        (Role::Candidate, _) => format!("asks for votes, term {term}"),
        (Role::Follower, Some(leader)) => format!("follows {leader}, term {term}"),
        (Role::Follower, None) => format!("follower without a leader, term {term}"),
        (Role::Learner, Some(leader)) => format!("learner of {leader}, term {term}"),
        (Role::Learner, None) => format!("learner without a leader, term {term}"),
    }
}

/// Escapes line breaks and other control characters.
fn one_line(text: &str) -> String {
    let mut line = String::with_capacity(text.len());
    for c in text.chars() {
        if c.is_control() {
            line.extend(c.escape_default());
        } else {
            line.push(c);
        }
    }
    line
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn answer_is_classified_by_its_words() {
        for (text, expected) in [
            ("put nightly via n1", Answer::Asked),
            ("put nightly via n1: acknowledged at 310", Answer::Acknowledged),
            ("put nightly via n1: refused, no leader", Answer::Refused),
            ("put nightly via n1: unknown", Answer::Unknown),
            ("put nightly: timed out, not acknowledged", Answer::Unknown),
            ("put okay via n1", Answer::Asked),
        ] {
            assert_eq!(answer(text), expected, "{text}");
        }
    }

    #[test]
    fn a_line_stays_one_line() {
        assert_eq!(one_line("a\nb\u{1b}[31m\tc"), "a\\nb\\u{1b}[31m\\tc");
    }
}
