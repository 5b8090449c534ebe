//! Finds places where YAML takes a part of a value for its own syntax: [`tag`], [`warnings`].

use std::collections::BTreeMap;

use serde_saphyr::granit_parser::{Event, Marker, Parser, ScalarStyle, Span, StructureStyle, Tag};

use super::Fault;

/// Maximum number of warnings for one text. More are the same mistake again.
const WARNINGS_MAX: usize = 16;

/// The tags that programs write beside those of the core schema, without their `!!`.
const OTHER_TAGS: [&str; 2] = ["merge", "timestamp"];

/// The ends of keys whose values are free text, in which a `#` is more likely text than a comment.
const FREE_TEXTS: [&str; 11] = [
    "command",
    "overrides",
    "env",
    "body",
    "message",
    "displayname",
    "description",
    "reason",
    "subject",
    "prefix",
    "password",
];

/// Returns the error for the first tag that would be dropped, as in `command: ! test -e file`.
pub(super) fn tag(text: &str) -> Option<Fault> {
    let is_known = |tag: &Tag| {
        tag.is_yaml_core_schema()
            || (tag.original_handle() == "!!" && OTHER_TAGS.contains(&tag.suffix()))
    };
    let mut events = text.contains('!').then(|| Parser::new_from_str(text))?.map_while(Result::ok);
    let mut is_command = false;
    events.find_map(|(event, span)| {
        let scalar = event.scalar();
        let is_after_command =
            std::mem::replace(&mut is_command, scalar.is_some_and(|it| it.0 == "command"));
        let tag = event.tag().filter(|tag| !is_known(tag))?;
        // Ruby writes a lone `!` before texts in quotes.
        let is_quoted = scalar.is_some_and(|(_, style)| style != ScalarStyle::Plain);
        let is_harmless = tag.original() == "!" && is_quoted && !is_after_command;
        // The tag is not shown, because it may be a password.
        let text = "a value that begins with ! needs quotes, because YAML takes its first word \
                    for a tag, and tags are not supported; a secret is written ${secret:NAME}";
        (!is_harmless).then(|| at(span.tag_start().unwrap_or(span.start), text.to_owned()))
    })
}

/// Returns the places of a valid text where a value may differ from what its author meant.
#[expect(clippy::wildcard_enum_match_arm, reason = "other events are no values")]
pub fn warnings(text: &str) -> Vec<Fault> {
    let source = text.trim_start_matches('\u{feff}');
    let (mut found, mut unused) = (Vec::new(), BTreeMap::new());
    let mut open: Vec<Collection> = Vec::new();
    for (event, span) in Parser::new_from_str(source).map_while(Result::ok) {
        let entry = open.last_mut().filter(|_| event.is_node()).and_then(|it| it.add(&event, span));
        match event {
            Event::MappingStart(style, ..) | Event::SequenceStart(style, ..) => {
                let is_map = matches!(event, Event::MappingStart(..));
                open.push(Collection {
                    is_map,
                    has_braces: style != StructureStyle::Block,
                    key: None,
                });
            }
            Event::MappingEnd | Event::SequenceEnd => drop(open.pop()),
            Event::Scalar(value, style, anchor, _) => {
                if anchor != 0 && style == ScalarStyle::Plain {
                    unused.insert(anchor, span.start);
                }
                let Some(key) = entry else { continue };
                let has_braces = open.last().is_some_and(|it| it.has_braces);
                let entry = Entry { source, key: &key, has_braces, value: &value, style, span };
                found.extend(entry.warning().map(|text| at(key.span.start, text)));
            }
            Event::Alias(anchor) => drop(unused.remove(&anchor)),
            Event::DocumentEnd => {
                let text = "a word with & before this value is dropped, because YAML takes it for \
                            an anchor: put the value in quotes, or remove the unused anchor";
                let unused = std::mem::take(&mut unused).into_values().take(WARNINGS_MAX);
                found.extend(unused.map(|place| at(place, text.to_owned())));
            }
            _ => {}
        }
        if found.len() >= WARNINGS_MAX {
            break;
        }
    }
    found.truncate(WARNINGS_MAX);
    found
}

fn at(place: Marker, text: String) -> Fault {
    Fault { line: place.line() as u64, column: place.col() as u64 + 1, text }
}

/// A list or a map whose end has not come yet.
struct Collection {
    is_map: bool,
    has_braces: bool,
    /// The key whose value comes next.
    key: Option<Key>,
}

struct Key {
    /// The text in lower case.
    name: String,
    span: Span,
}

impl Collection {
    /// Adds a node. Returns its key if it is the value of one.
    fn add(&mut self, node: &Event<'_>, span: Span) -> Option<Key> {
        let key = self.key.take();
        if self.is_map && key.is_none() {
            let name = node.scalar().map(|(text, _)| text.to_lowercase()).unwrap_or_default();
            self.key = Some(Key { name, span });
        }
        key
    }
}

/// A key with a single value.
struct Entry<'a> {
    source: &'a str,
    key: &'a Key,
    /// Whether the map is written as `{a: b}`.
    has_braces: bool,
    value: &'a str,
    style: ScalarStyle,
    span: Span,
}

impl Entry<'_> {
    fn warning(&self) -> Option<String> {
        let name = self.key.name.as_str();
        let written = self.span.slice(self.source).unwrap_or_default();
        let is_plain = self.style == ScalarStyle::Plain;
        let is_empty = is_plain && matches!(self.value, "" | "~") && written != "~";
        let is_folded = name == "command" && (is_plain || self.style == ScalarStyle::Folded);
        let after_colon = self.after(self.key.span).strip_prefix(':');
        let text = if is_empty && self.has_braces && after_colon.is_none() {
            "this text is a key without a value, because a comma ends a value within { }: put the \
             whole value in quotes, or write a colon and a space after the key"
        } else if is_empty && after_colon.is_some_and(is_close_comment) {
            "the value is empty, because YAML takes # for the start of a comment: put the value in \
             quotes, or write a space after #"
        } else if is_plain && !is_empty && self.is_cut() {
            "the value ends before its #, which YAML takes for the start of a comment: put the \
             value in quotes, or move the comment to a line of its own"
        } else if is_plain && written == "~" && name == "cwd" {
            "~ is an empty value in YAML, not the home directory: write the whole path"
        } else if is_folded && self.value.contains("\\ ") && has_line_with_backslash(written) {
            "YAML joins the lines of this command, so a backslash at the end of one escapes a \
             space: write command: | or remove the backslashes"
        } else if is_folded && is_plain && self.is_script(written) {
            "YAML joins the lines of this command to one: write command: | for a script, or \
             command: > for one long line"
        } else {
            return None;
        };
        Some(text.to_owned())
    }

    /// Returns the text after a key or a value, without the spaces at its start.
    fn after(&self, span: Span) -> &str {
        let rest = span.end.byte_offset().and_then(|end| self.source.get(end..));
        rest.unwrap_or_default().trim_start_matches([' ', '\t'])
    }

    /// Returns whether a comment follows that looks like the rest of the value.
    fn is_cut(&self) -> bool {
        let rest = self.after(self.span);
        let is_open = |mark: char| {
            !self.value.matches(mark).count().is_multiple_of(2)
                && rest.lines().next().is_some_and(|comment| comment.contains(mark))
        };
        rest.starts_with('#')
            && FREE_TEXTS.iter().any(|end| self.key.name.ends_with(end))
            && (is_close_comment(rest) || is_open('"') || is_open('\''))
    }

    /// Returns whether the value is below its key, and has several lines that look like commands.
    fn is_script(&self, written: &str) -> bool {
        let is_command = |line: &str| !line.trim_start().starts_with(['-', '&', '|', '>']);
        let is_continued = |line: &str| line.trim_end().ends_with([';', '&', '|']);
        let mut pairs = written.lines().zip(written.lines().skip(1));
        self.span.start.line() > self.key.span.start.line()
            && pairs.any(|(one, next)| !is_continued(one) && is_command(next))
    }
}

/// Returns whether a comment follows without a space after its `#`, as in `#ops`.
fn is_close_comment(rest: &str) -> bool {
    let comment = rest.trim_start_matches([' ', '\t']).strip_prefix('#');
    comment.is_some_and(|text| text.starts_with(|c: char| !c.is_whitespace() && c != '#'))
}

fn has_line_with_backslash(written: &str) -> bool {
    written.lines().any(|line| line.ends_with('\\'))
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::super::{documents, parse};
    use super::*;
    use crate::job_definition::yaml;

    #[test]
    fn tag_that_would_be_dropped_is_refused_with_its_place() {
        for value in
            ["! test -e a", "!secret db", "!hunter2", "! '/opt/a'", "!!binary aGk=", "!env [a]"]
        {
            let text = format!("a: b\ncommand: {value}\n");
            let fault = parse(&text).unwrap_err();
            assert_eq!((fault.line, fault.column), (2, 10), "{value}: {fault}");
            assert!(fault.text.contains("needs quotes") && documents(&text).is_err(), "{fault}");
        }
        let known = parse("a: !!str 1\nb: ! '* c'\nd: &d {e: f!}\ng: {!!merge <<: *d}\n");
        let right = json!({ "a": "1", "b": "* c", "d": { "e": "f!" }, "g": { "e": "f!" } });
        assert_eq!(known, Ok(right));
    }

    #[test]
    fn value_that_yaml_cuts_or_joins_gets_one_warning() {
        for (entry, part) in [
            ("command: notify #ops done", "ends before its #"),
            ("command: echo \"a # b\"", "ends before its #"),
            ("mail-password: a #1", "ends before its #"),
            ("to: #ops", "the value is empty"),
            ("password: &abc", "anchor"),
            ("command: &>log run", "anchor"),
            ("c: {env: A=1,B=2}", "a comma ends a value"),
            ("tags: {role:web}", "a colon and a space"),
            ("cwd: ~", "home directory"),
            ("command:\n  mkdir out\n  touch done", "for a script"),
            ("command: >\n  curl \\\n  -s url", "backslash"),
        ] {
            for end in ["\n", "\r\n"] {
                let text = format!("\u{feff}a: [\u{e9}, {{b: c}}]\n{entry}\nz: 1\n");
                let found = warnings(&text.replace('\n', end));
                assert!(found.len() == 1 && found[0].text.contains(part), "{entry}: {found:?}");
                assert_eq!(found[0].line, 2, "{entry}");
            }
        }
        assert_eq!(warnings(&"- to: #a\n".repeat(99)).len(), WARNINGS_MAX);
    }

    #[test]
    fn ordinary_file_gets_no_warning() {
        let text = "retries: 3 #often\ncommand: backup.sh # it's nightly\njobs: #all\n- a\n\
                    cwd: null\nempty: # later\nb: &b 1\nc: {d: *b, e: , \"f\": ~}\ng: &g {h: i}\n\
                    ---\ncommand: |\n  a \\\n  b #c\n---\ncommand:\n  curl\n  -s url &&\n  b\n\
                    ---\ncommand: a long\n  line\n";
        assert_eq!((documents(text).unwrap().len(), warnings(text)), (4, vec![]));
    }

    #[test]
    fn written_job_is_read_back_without_warning() {
        for text in ["! test", "!a", "&a b", "a #b", "#a", "~", "a\nb\n", "0644", "a, b"] {
            let job = json!({ "command": text, "cwd": text, "pod": { "a": text } });
            assert_eq!((parse(&yaml(&job)), warnings(&yaml(&job))), (Ok(job), vec![]));
        }
    }
}
