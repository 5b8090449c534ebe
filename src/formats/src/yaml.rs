//! Reads YAML as people write it: [`parse`], [`documents`].
//!
//! YAML guesses types from spellings, which turns the region `NO` into false and the version `1.10`
//! into 1.1. Here only `true`, `false` and plain whole numbers get a type. Everything else stays a
//! text, which the field that it belongs to reads with [`values`](cronclave_schedule::values). The
//! exception are objects for other programs, such as a pod, whose fields are not known here.

use std::{fmt, panic, thread};

use cronclave_jobs::executors::object_settings;
use serde::de::{Deserialize, Deserializer, MapAccess, SeqAccess, Visitor};
use serde_json::Value;
use serde_saphyr::granit_parser::ErrorKind;
use serde_saphyr::{Error, ExternalMessageSource, NonFiniteFloatPolicy, Options, Spanned};

mod pitfalls;

pub use self::pitfalls::warnings;

/// A text can have this many keys and values, and two more for each of its bytes. Only aliases that
/// repeat each other reach that.
const VALUES_MIN: usize = 250_000;

/// The most bytes of text for each value that is allowed, on average.
const BYTES_PER_VALUE: usize = 16;

/// The bytes of text that are allowed in addition.
const BYTES_MIN: usize = 64 << 20;

/// The deepest nesting of lists and maps. A pod has about 15 levels.
const DEPTH_MAX: usize = 64;

/// Size of the parser's stack. [`DEPTH_MAX`] levels need more than the threads of a server have.
const STACK_LEN: usize = 16 << 20;

/// An error in a file, with its position.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{line}:{column}: {text}")]
pub struct Fault {
    /// The line, from 1.
    pub line: u64,
    /// The column, from 1.
    pub column: u64,
    /// A description of the fault.
    pub text: String,
}

/// Reads one document. An empty one is `null`.
///
/// # Errors
/// If `text` is not valid YAML, has a tag that would be dropped, or has several documents.
pub fn parse(text: &str) -> Result<Value, Fault> {
    let text = text.trim_start_matches('\u{feff}');
    let mut all = nodes(text)?.into_iter();
    match (all.next(), all.next()) {
        (first, None) => Ok(first.map_or(Value::Null, |node| value(node, text, false))),
        (_, Some(second)) => Err(Fault {
            line: second.referenced.line(),
            column: 1,
            text: "expected one YAML document, but a second one begins here".to_owned(),
        }),
    }
}

/// Reads all documents, which `---` separates. Empty ones are left out.
///
/// # Errors
/// If `text` is not valid YAML, or has a tag that would be dropped.
pub fn documents(text: &str) -> Result<Vec<Value>, Fault> {
    let text = text.trim_start_matches('\u{feff}');
    Ok(nodes(text)?.into_iter().map(|node| value(node, text, false)).collect())
}

/// Returns the options of the parser, with limits that grow with the length of the text.
pub fn options(text: &str) -> Options {
    let most = VALUES_MIN + 2 * text.len();
    serde_saphyr::options! {
        budget: serde_saphyr::budget! {
            max_depth: DEPTH_MAX,
            max_nodes: most,
            max_events: 2 * most,
            max_aliases: most,
            max_anchors: most,
            max_merge_keys: most,
            max_documents: most,
            max_total_scalar_bytes: BYTES_MIN + BYTES_PER_VALUE * most,
            // Many jobs may share one set of defaults.
            enforce_alias_anchor_ratio: false,
        },
        alias_limits: serde_saphyr::alias_limits! { max_total_replayed_events: 2 * most },
        non_finite_float_policy: NonFiniteFloatPolicy::PassThrough,
        with_snippet: false,
    }
}

fn nodes(text: &str) -> Result<Vec<Spanned<Node>>, Fault> {
    let read = || {
        pitfalls::tag(text).map_or(Ok(()), Err)?;
        let all = serde_saphyr::from_multiple_with_options(text, options(text));
        all.map_err(|error| fault(text, &error))
    };
    let mut all: Vec<Spanned<Node>> = thread::scope(|scope| {
        match thread::Builder::new().stack_size(STACK_LEN).spawn_scoped(scope, read) {
            Ok(parser) => parser.join().unwrap_or_else(|cause| panic::resume_unwind(cause)),
            Err(cause) => {
                Err(Fault { line: 1, column: 1, text: format!("cannot start the parser: {cause}") })
            }
        }
    })?;
    all.retain(|node| !matches!(node.value, Node::Certain(Value::Null)));
    Ok(all)
}

/// Returns an error without the aliases that have led to it.
fn original(mut error: &Error) -> &Error {
    while let Error::AliasError { error: inner, .. } | Error::WithSnippet { error: inner, .. } =
        error
    {
        error = inner;
    }
    error
}

/// Returns whether the parser has exceeded the budget of its [`options`].
#[doc(hidden)]
pub fn is_over_budget(error: &Error) -> bool {
    matches!(original(error), Error::Budget { .. })
}

/// Returns whether the parser has reached a limit on nesting or on the repetition of aliases.
fn is_too_complex(error: &Error) -> bool {
    let error = original(error);
    if let Error::ExternalMessage { source, .. } = error
        && let ExternalMessageSource::Parser(cause) = &**source
    {
        return matches!(cause.kind(), ErrorKind::RecursionLimitExceeded);
    }
    matches!(
        error,
        Error::Budget { .. }
            | Error::AliasReplayLimitExceeded { .. }
            | Error::AliasExpansionLimitExceeded { .. }
    )
}

fn fault(source: &str, error: &Error) -> Fault {
    let (line, column) = error.location().map_or((1, 1), |at| (at.line(), at.column()));
    let text = error.without_snippet().to_string();
    // The location is printed before the text, and hints for programmers do not help here.
    let cut = [" at line ", ", set Dup", "\n"].map(|end| text.find(end));
    let text = &text[..cut.into_iter().flatten().min().unwrap_or(text.len())];
    let before = |number: u64| usize::try_from(number.saturating_sub(1)).unwrap_or(usize::MAX);
    let mut rest =
        source.lines().nth(before(line)).unwrap_or_default().chars().skip(before(column));
    let text = match (rest.next(), rest.next()) {
        _ if is_too_complex(error) => {
            format!("the YAML is nested too deeply, or its aliases repeat too much ({text})")
        }
        (Some('`'), Some('`')) => "remove the ``` of Markdown around the YAML".to_owned(),
        (Some('*'), Some(next)) if next.is_alphanumeric() => {
            format!("{text}; if this is a text, put it in quotes")
        }
        (Some(first @ ('*' | '@' | '%' | '`')), _) => format!(
            "a value that begins with {first} needs quotes in YAML, as in \"*/5 * * * *\" or \
             \"@daily\""
        ),
        _ if source.contains(":\u{a0}") => {
            format!("{text}; the file has a no-break space after a colon, where YAML needs a space")
        }
        (Some(':'), _) => format!("{text}; check the indentation, and put a text with : in quotes"),
        _ => text.to_owned(),
    };
    Fault { line, column, text }
}

/// Converts a node. Values whose type was guessed stay as they are written in `source`, unless they
/// are in an object for another program (`is_foreign`).
fn value(node: Spanned<Node>, source: &str, is_foreign: bool) -> Value {
    match node.value {
        Node::Certain(value) => value,
        Node::Guessed(guess) => {
            let span = node.defined.span();
            let written = || {
                let start = usize::try_from(span.byte_offset()?).ok()?;
                source.get(start..)?.get(..usize::try_from(span.byte_len()?).ok()?)
            };
            // A value in quotes has a type only if a tag such as `!!int` says so.
            let written = written().map(str::trim).filter(|text| !text.starts_with(['"', '\'']));
            if is_foreign {
                // Kubernetes reads `defaultMode: 0644` as an octal number.
                let digits = written.and_then(|text| text.strip_prefix('0'));
                let octal = digits.and_then(|digits| u64::from_str_radix(digits, 8).ok());
                return octal.map_or(guess, Value::from);
            }
            let exact = cronclave_schedule::values::text_of(&guess);
            written.filter(|text| exact.as_deref() != Some(text)).map_or(guess, Value::from)
        }
        Node::List(items) => items.into_iter().map(|it| value(it, source, is_foreign)).collect(),
        Node::Map(fields) => {
            let field = |(key, node): (String, Spanned<Node>)| {
                let is_object =
                    matches!(node.value, Node::Map(_)) && object_settings().any(|name| name == key);
                (key, value(node, source, is_foreign || is_object))
            };
            fields.into_iter().map(field).collect()
        }
    }
}

/// A value whose parts know their places in the text.
enum Node {
    /// A text, or `null`.
    Certain(Value),
    /// A value that YAML takes for a boolean or a number.
    Guessed(Value),
    List(Vec<Spanned<Self>>),
    Map(Vec<(String, Spanned<Self>)>),
}

impl<'de> Deserialize<'de> for Node {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        deserializer.deserialize_any(NodeVisitor)
    }
}

struct NodeVisitor;

impl<'de> Visitor<'de> for NodeVisitor {
    type Value = Node;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("a YAML value")
    }

    fn visit_map<A: MapAccess<'de>>(self, mut map: A) -> Result<Node, A::Error> {
        let mut fields = Vec::new();
        while let Some(field) = map.next_entry()? {
            fields.push(field);
        }
        Ok(Node::Map(fields))
    }

    fn visit_seq<A: SeqAccess<'de>>(self, mut seq: A) -> Result<Node, A::Error> {
        let mut items = Vec::new();
        while let Some(item) = seq.next_element()? {
            items.push(item);
        }
        Ok(Node::List(items))
    }

    fn visit_str<E>(self, text: &str) -> Result<Node, E> {
        Ok(Node::Certain(text.into()))
    }

    fn visit_unit<E>(self) -> Result<Node, E> {
        Ok(Node::Certain(Value::Null))
    }

    fn visit_bool<E>(self, guess: bool) -> Result<Node, E> {
        Ok(Node::Guessed(guess.into()))
    }

    fn visit_u64<E>(self, guess: u64) -> Result<Node, E> {
        Ok(Node::Guessed(guess.into()))
    }

    fn visit_i64<E>(self, guess: i64) -> Result<Node, E> {
        Ok(Node::Guessed(guess.into()))
    }

    fn visit_f64<E>(self, guess: f64) -> Result<Node, E> {
        Ok(Node::Guessed(guess.into()))
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn values_stay_as_they_are_written() {
        for text in ["NO", "on", "True", "1.10", "1.5", "007", "0x10", "1_000", "12e999", ".inf"] {
            let yaml = format!("# \u{e9}\r\na: &a\n  on: &b {text} # c\nb: [*b ]\nc:\n  <<: *a\n");
            let right = json!({ "a": { "on": text }, "b": [text], "c": { "on": text } });
            assert_eq!(parse(&yaml), Ok(right));
        }
        let all = documents("---\n[true, 12, '12', ~]\n---\n---\npod: {a: yes, b: 0.5}\n").unwrap();
        assert_eq!(all, [json!([true, 12, "12", null]), json!({ "pod": { "a": true, "b": 0.5 } })]);
        assert_eq!(parse("a: 1\n---\nb: 2\n").unwrap_err().line, 3);
    }

    #[test]
    fn number_with_a_leading_zero_is_octal_only_in_a_pod() {
        let read = parse("a: 0644\npod: {b: [0644, '0644', 0, 644, 0.5]}\n");
        assert_eq!(read, Ok(json!({ "a": "0644", "pod": { "b": [420, "0644", 0, 644, 0.5] } })));
    }

    #[test]
    fn missing_quotes_are_named() {
        for text in ["*/5 * * * *", "* * * * *", "@daily", "echo a: b"] {
            let fault = parse(&format!("name: a\nschedule: {text}\nb: c\n")).unwrap_err();
            assert!(fault.line == 2 && fault.text.contains("quotes"), "{text}: {fault}");
        }
    }

    #[test]
    fn leftovers_of_web_pages_are_named() {
        for (text, cause) in [("```yaml\na: b\n```", "Markdown"), ("a:\u{a0}b\nc: d", "no-break")] {
            assert!(parse(text).unwrap_err().text.contains(cause), "{text}");
        }
    }

    #[test]
    fn duplicate_key_named_limits_is_not_taken_for_a_limit_of_the_parser() {
        let fault = parse("limits: 1\nlimits: 2\n").unwrap_err();
        assert!(fault.text.starts_with("duplicate mapping key"), "{fault}");
    }

    #[test]
    fn long_files_are_read_and_endless_ones_are_not() {
        let long = format!("- &a [{}]\n{}", "a,".repeat(99), "- *a # the defaults\n".repeat(2_600));
        assert_eq!(parse(&long).unwrap().as_array().unwrap().len(), 2_601);
        let doubled: String = (0..40).map(|n| format!("- &a{} [*a{n}, *a{n}]\n", n + 1)).collect();
        for text in [format!("- &a0 a\n{doubled}"), "{a: ".repeat(99) + &"}".repeat(99)] {
            let fault = parse(&text).unwrap_err();
            assert!(fault.text.contains("repeat too much"), "{fault}");
        }
    }
}
