//! Commands, jobs and values in words, for verdicts and logs.

use std::fmt::Write as _;

use cronclave_core::id::LogIndex;
use cronclave_core::jobs::job::{Concurrency, JobSpec};
use cronclave_core::jobs::options::Rules;
use cronclave_core::state::claim::Claim;
use cronclave_core::state::command::Command;
use cronclave_core::time::{Mono, Wall};

/// Returns the name of a machine and its node.
pub(crate) fn host_name(host: usize) -> String {
    format!("n{}", host + 1)
}

/// The most claims of one entry that are described.
const CLAIMS_SHOWN: usize = 3;

/// The most bytes of a quoted text. Commands of jobs may have tens of thousands.
const QUOTE_LEN_MAX: usize = 200;

/// Types whose names add nothing to their content.
const WRAPPERS: [&str; 12] = [
    "At",
    "Boot",
    "BoxedDefault",
    "JobName",
    "Level",
    "LogIndex",
    "NodeName",
    "OpId",
    "Revision",
    "Some",
    "StringMap",
    "Term",
];

/// Values of fields that are left out.
const EMPTY: [&str; 6] = ["none", "false", "\"\"", "[]", "{}", "()"];

/// Describes a job: its schedule, and everything that decides when and where it runs.
pub(crate) fn job(spec: &JobSpec) -> String {
    let mut parts = vec![format!("{} {}", spec.schedule, *spec.timezone).trim_end().to_owned()];
    parts.extend(spec.disabled.then(|| "disabled".to_owned()));
    parts.extend(spec.ephemeral.then(|| "ephemeral".to_owned()));
    parts.extend(spec.tags.iter().map(|(key, value)| format!("on {key}={value}")));
    parts.extend(spec.metadata.iter().map(|(key, value)| format!("label {key}={value}")));
    parts.extend((spec.retries > 0).then(|| format!("retries {}", spec.retries)));
    let policy = Some(spec.concurrency).filter(|policy| *policy != Concurrency::Allow);
    parts.extend(policy.map(|policy| format!("concurrency {}", policy.as_str())));
    parts.extend(spec.starts_at.map(|at| format!("starts at {at}")));
    parts.extend(spec.expires_at.map(|at| format!("expires at {at}")));
    let fields = |rules: &Rules| {
        let text = format!("{rules:?}");
        items(&mut text.trim_start_matches("Rules {"), '}')
    };
    let usual = fields(&Rules::default());
    let own = fields(spec.rules()).into_iter().filter(|field| !usual.contains(field));
    parts.extend(own.map(|field| field.replacen(": ", " ", 1)));
    parts.join(", ")
}

/// Describes the command of a log entry.
#[expect(clippy::wildcard_enum_match_arm, reason = "the other commands read well as they are")]
pub(crate) fn command(command: &Command) -> String {
    match command {
        Command::PutJob { spec, .. } => {
            format!("save {} by {}: {}", spec.name, *spec.displayname, job(spec))
        }
        Command::Claim(claims) => {
            let describe =
                |claim: &Claim| format!("{} at {}: {:?}", claim.job, claim.due, claim.plan);
            let mut parts: Vec<String> = claims.iter().take(CLAIMS_SHOWN).map(describe).collect();
            let more = claims.len() - parts.len();
            parts.extend((more > 0).then(|| format!("{more} more")));
            format!("claim {}", parts.join(", "))
        }
        Command::Finished { execution, result } => {
            format!("{execution} {}", result.outcome.as_str())
        }
        Command::Started { execution, .. } => format!("{execution} has started"),
        Command::Access(change) => change.to_string(),
        Command::Batch(_) | Command::Transaction(_) | Command::Run(_) => command.to_string(),
        other => format!("{other:?}"),
    }
}

/// Adds to a verdict the content of each entry that it names as `entry 57`.
pub(crate) fn with_entries(text: &str, describe: impl Fn(LogIndex) -> Option<String>) -> String {
    let (mut all, mut named) = (text.to_owned(), Vec::new());
    for rest in text.split("entry ").skip(1) {
        let digits = rest.split(|c: char| !c.is_ascii_digit()).next();
        if let Some(index) = digits.and_then(|digits| digits.parse().ok()).map(LogIndex)
            && !named.contains(&index)
            && let Some(content) = describe(index)
        {
            named.push(index);
            write!(all, ". Entry {index} is: {content}").expect("writing to a string never fails");
        }
    }
    all
}

/// Rewrites the values in a sentence that were formatted with `{:?}`: times and ids appear as users
/// see them, and fields without content are left out.
pub(crate) fn plain(mut text: &str) -> String {
    until(&mut text, &[])
}

/// Rewrites the beginning of `rest`, up to one of `ends` outside quotes and brackets.
fn until(rest: &mut &str, ends: &[char]) -> String {
    let mut out = String::new();
    while let Some(first) = rest.chars().next().filter(|first| !ends.contains(first)) {
        let len = rest.find(|c: char| !c.is_alphanumeric()).unwrap_or(rest.len());
        let (word, after) = rest.split_at(len.max(first.len_utf8()));
        *rest = after;
        out += &match first {
            '"' => quote(rest),
            '(' => format!("({})", items(rest, ')').join(", ")),
            '[' => format!("[{}]", items(rest, ']').join(", ")),
            '{' => format!("{{{}}}", items(rest, '}').join(", ")),
            'A'..='Z' => value(word, rest),
            _ => word.to_owned(),
        };
    }
    out
}

/// Rewrites the parts of a list, and removes its closing bracket from `rest`.
fn items(rest: &mut &str, close: char) -> Vec<String> {
    let mut items = Vec::new();
    loop {
        items.push(until(rest, &[',', close]).trim().to_owned());
        let goes_on = rest.starts_with(',');
        *rest = rest.get(1..).unwrap_or_default();
        if !goes_on {
            return items;
        }
    }
}

/// Returns a quoted text, whose opening mark was read before.
fn quote(rest: &mut &str) -> String {
    let mut is_escaped = false;
    let end = rest.find(|c| {
        let is_end = c == '"' && !is_escaped;
        is_escaped = c == '\\' && !is_escaped;
        is_end
    });
    let (text, after) = rest.split_at(end.unwrap_or(rest.len()));
    *rest = after.get(1..).unwrap_or_default();
    let more = if text.len() > QUOTE_LEN_MAX { "..." } else { "" };
    format!("\"{}{more}\"", &text[..text.floor_char_boundary(QUOTE_LEN_MAX)])
}

/// Rewrites a value that begins with the name of a type or a variant.
fn value(name: &str, rest: &mut &str) -> String {
    if let Some(after) = rest.strip_prefix('(') {
        *rest = after;
        let inner = items(rest, ')').join(", ");
        return match (name, inner.parse::<i64>()) {
            ("Wall", Ok(micros)) => Wall::from_micros(micros).to_string(),
            ("Mono", Ok(micros)) => format!("{} s", Mono::from_micros(micros.unsigned_abs())),
            ("JobName" | "NodeName", _) => inner.trim_matches('"').to_owned(),
            _ if WRAPPERS.contains(&name) => inner,
            _ => format!("{name} {inner}"),
        };
    }
    let Some(after) = rest.strip_prefix(" { ") else {
        return if name == "None" { "none" } else { name }.to_owned();
    };
    *rest = after;
    let fields = items(rest, '}');
    let fields: Vec<(&str, &str)> =
        fields.iter().filter_map(|field| field.split_once(": ")).collect();
    match (name, &fields[..]) {
        ("ExecutionId", [(_, claim), (_, slot)]) => format!("{claim}-{slot}"),
        ("Span", [(_, only), _, (_, "1")]) | ("Target", [(_, only), _]) => (*only).to_owned(),
        ("Span", [(_, first), (_, last), (_, count)]) => {
            format!("{count} times from {first} to {last}")
        }
        _ => {
            let shown = fields.iter().filter(|(_, value)| !EMPTY.contains(value));
            let shown: Vec<String> =
                shown.map(|(field, value)| format!("{field} {value}")).collect();
            if shown.is_empty() {
                "()".to_owned()
            } else {
                format!("{name} ({})", shown.join(", "))
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use cronclave_core::id::{ExecutionId, JobName};
    use cronclave_core::jobs::late_times::Span;

    use super::*;

    #[test]
    fn values_appear_as_users_see_them() {
        let at = Wall::from_secs(1_795_399_207);
        let id = Some(ExecutionId { claim: LogIndex(5), slot: 1 });
        let (job, span) = (JobName::new("a").unwrap(), Span { first: at, last: at, count: 1 });
        let text = format!("{id:?} of {job:?}, due {span:?} (or {:?})", None::<Wall>);
        assert_eq!(plain(&text), "5-1 of a, due 2026-11-23T02:00:07Z (or none)");
        let row = r#"Row { a: None, b: "Wall(1), \" }", c: Marks { d: false } }"#;
        assert_eq!(plain(row), r#"Row (b "Wall(1), \" }")"#);
    }

    #[test]
    fn each_entry_of_a_verdict_is_described_once() {
        let describe = |index: LogIndex| (index.0 == 7).then(|| "save a".to_owned());
        let text = "entry 7, not entry 8 or entry 7";
        assert_eq!(with_entries(text, describe), format!("{text}. Entry 7 is: save a"));
    }
}
