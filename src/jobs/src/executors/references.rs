//! References to the values of a run in the settings of executors: `${run:date}`, `${param:mode}`
//! and `${result:extract.rows}`.
//!
//! Filters follow the name: `|json` inserts the value as JSON, `|raw` as it is, and `|or=TEXT`,
//! which comes last, is the value if there is none. `|offset=`, `|utc` and `|format=` change a
//! date. There is no other language. The leader looks the values up, and the node that runs the
//! job inserts them.

use super::date_filters::{DateFilters, is_local_time};
use super::script::syntax::is_in_name;
use crate::schedule::Zone;

/// The most bytes of the name of a parameter, a result or a step.
pub const NAME_LEN_MAX: usize = 64;

/// The most bytes of a reference. So the search for its end never reads a whole script.
const LEN_MAX: usize = 1_024;

/// A fact about a run that every job can refer to.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum RunFact {
    /// The scheduled time that the run is for.
    Time,
    /// The date of that time.
    Date,
    /// The scheduled time before it.
    PreviousTime,
    /// The date of the scheduled time before it.
    PreviousDate,
    /// The id of the run.
    Id,
    /// The element of `for_each`.
    Item,
}

impl RunFact {
    /// All facts, each with its name in a reference and its environment variable.
    pub const ALL: [(Self, &str, &str); 6] = [
        (Self::Time, "time", "CRONCLAVE_TIME"),
        (Self::Date, "date", "CRONCLAVE_DATE"),
        (Self::PreviousTime, "previous_time", "CRONCLAVE_PREVIOUS_TIME"),
        (Self::PreviousDate, "previous_date", "CRONCLAVE_PREVIOUS_DATE"),
        (Self::Id, "id", "CRONCLAVE_RUN"),
        (Self::Item, "item", "CRONCLAVE_ITEM"),
    ];
}

/// The value that a reference names. Names are in lower case.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Subject {
    /// A fact about the run.
    Run(RunFact),
    /// The parameter with this name.
    Param(String),
    /// A result of a step.
    Result {
        /// The name of the step.
        step: String,
        /// The name of the result.
        name: String,
    },
}

/// The form in which a value is inserted.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Format {
    /// As its place requires: one word in a script, percent-encoded in a URL.
    Plain,
    /// As JSON: a text gets quotes.
    Json,
    /// As a text, in a place whose syntax is not known.
    Raw,
}

/// One reference.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Reference<'a> {
    /// The whole reference, from `${` to `}`.
    pub text: &'a str,
    /// The value that it names.
    pub subject: Subject,
    /// The form of the value.
    pub format: Format,
    /// The text to insert if there is no such value.
    pub default: Option<&'a str>,
    pub(super) dates: DateFilters<'a>,
}

impl<'a> Reference<'a> {
    fn add_filter(&mut self, filter: &'a str) -> Result<(), String> {
        match filter.trim().to_ascii_lowercase().as_str() {
            "" => {}
            "json" | "raw" if self.format != Format::Plain => {
                return Err("has |json or |raw twice".to_owned());
            }
            "json" => self.format = Format::Json,
            "raw" => self.format = Format::Raw,
            _ => self.dates.add(filter)?,
        }
        let is_wrong = self.has_date_filters() && self.subject == Subject::Run(RunFact::Id);
        if is_wrong { Err("is no date: remove its filter".to_owned()) } else { Ok(()) }
    }

    /// Returns whether it has `|offset=`, `|utc` or `|format=`.
    #[doc(hidden)]
    pub fn has_date_filters(&self) -> bool {
        self.dates != DateFilters::default()
    }

    /// Applies these filters in a time zone. For the date of a run, `text` is its whole time.
    ///
    /// # Errors
    /// If `text` is neither a date nor a time.
    #[doc(hidden)]
    pub fn filtered(&self, text: &str, zone: &Zone) -> Result<String, String> {
        let is_date = matches!(self.subject, Subject::Run(RunFact::Date | RunFact::PreviousDate));
        // A run keeps its local time, also if the rules of its zone have changed since.
        let zone = (!self.is_time_or_id() || is_local_time(text, zone)).then_some(zone);
        self.dates.apply(text, is_date, zone).map_err(|why| format!("{}: {why}", self.text))
    }

    /// Returns whether the value is a time, a date or an id, which is harmless in any text.
    pub(super) fn is_time_or_id(&self) -> bool {
        matches!(self.subject, Subject::Run(fact) if fact != RunFact::Item)
    }
}

/// The kinds of references that a job can have. In other jobs the same text is shell syntax.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Kinds {
    /// Whether the job has parameters.
    pub has_params: bool,
    /// Whether the job has steps.
    pub has_steps: bool,
}

impl Kinds {
    /// All kinds.
    pub const ALL: Self = Self { has_params: true, has_steps: true };

    /// Returns the kinds for a job with or without parameters and steps.
    pub fn new(has_params: bool, has_steps: bool) -> Self {
        Self { has_params, has_steps }
    }
}

/// Returns the reference at the start of `text`, if there is one.
///
/// The result is an error if the text begins like a reference and is not valid.
pub fn at_start(text: &str, kinds: Kinds) -> Option<Result<Reference<'_>, String>> {
    let rest = text.strip_prefix("${")?;
    let kind = ["run:", "param:", "result:"].into_iter().find(|kind| rest.starts_with(kind))?;
    let rest = &rest[kind.len()..];
    // `${result:-none}` and `${param:1:2}` are expansions of a shell.
    let is_known = kind == "run:" || kinds.has_steps || (kind == "param:" && kinds.has_params);
    let is_named = rest.starts_with(|c: char| c.is_ascii_alphabetic())
        || (kind == "result:" && names_step(rest));
    if !is_known || !is_named {
        return None;
    }
    let Some(len) = rest.bytes().take(LEN_MAX).position(|byte| byte == b'}') else {
        let error = format!("a reference that begins with ${{{kind} is not closed by }}");
        return (kind != "run:").then_some(Err(error));
    };
    let text = &text[..2 + kind.len() + len + 1];
    let (inner, default) = match rest[..len].split_once("|or=") {
        Some((inner, default)) => (inner, Some(default)),
        None => (&rest[..len], None),
    };
    let (name, filter) = inner.split_once('|').unwrap_or((inner, ""));
    let name = name.trim().to_ascii_lowercase();
    let subject = match (kind, name.split_once('.')) {
        ("run:", _) => match RunFact::ALL.iter().find(|(_, known, _)| *known == name) {
            Some((fact, ..)) => Subject::Run(*fact),
            None if kinds.has_steps || kinds.has_params => {
                let known = RunFact::ALL.map(|(_, name, _)| name).join(", ");
                return Some(Err(format!("{text} is unknown: a run has {known}")));
            }
            None => return None,
        },
        ("param:", _) => Subject::Param(name),
        (_, Some((step, name))) => Subject::Result { step: step.to_owned(), name: name.to_owned() },
        (_, None) => {
            return Some(Err(format!("{text} lacks its step: write ${{result:STEP.NAME}}")));
        }
    };
    let (format, dates) = (Format::Plain, DateFilters::default());
    let mut reference = Reference { text, subject, format, default, dates };
    let added = filter.split('|').try_for_each(|filter| reference.add_filter(filter));
    Some(added.map(|()| reference).map_err(|why| format!("{text} {why}")))
}

/// Returns whether `text` begins with the name of a step and a dot.
fn names_step(text: &str) -> bool {
    let is_part = |c: char| c.is_ascii_alphanumeric() || c == '_' || c == '-';
    text.starts_with(|c: char| c.is_ascii_digit())
        && text.trim_start_matches(is_part).starts_with('.')
}

/// Returns the references in `text`, each with its offset, and an error for each one that is not
/// valid.
pub fn all(
    text: &str,
    kinds: Kinds,
) -> impl Iterator<Item = (usize, Result<Reference<'_>, String>)> {
    text.match_indices("${").filter_map(move |(at, _)| Some((at, at_start(&text[at..], kinds)?)))
}

/// Returns the valid references in `text`.
pub fn valid(text: &str, kinds: Kinds) -> impl Iterator<Item = Reference<'_>> {
    all(text, kinds).filter_map(|(_, reference)| reference.ok())
}

/// Returns the names in `text` of the variables that have parameters, results or the item of a run.
pub fn variables(text: &str) -> impl Iterator<Item = &str> {
    let prefixes = ["CRONCLAVE_PARAM_", "CRONCLAVE_IN_"];
    text.split(|c| !is_in_name(c)).filter(move |name| {
        let has = |prefix: &&str| name.strip_prefix(prefix).is_some_and(|it| !it.is_empty());
        *name == "CRONCLAVE_ITEM" || prefixes.iter().any(has)
    })
}

/// Returns `text` with each valid reference replaced by what `with` returns, if that is anything.
/// A replacement is not searched for references.
pub fn replace(
    text: &str,
    kinds: Kinds,
    mut with: impl FnMut(&Reference<'_>) -> Option<String>,
) -> String {
    let (mut done, mut end) = (String::with_capacity(text.len()), 0);
    for (at, found) in all(text, kinds) {
        let Some(found) = found.ok().filter(|_| at >= end) else { continue };
        if let Some(new) = with(&found) {
            done.extend([&text[end..at], new.as_str()]);
            end = at + found.text.len();
        }
    }
    done + &text[end..]
}

/// Returns `text` without the filters and spaces in its references, so that splitting it into words
/// or at commas leaves them whole.
pub(crate) fn shortened(text: &str, kinds: Kinds) -> String {
    replace(text, kinds, |found| {
        let name = found.text.split(['|', '}']).next()?;
        Some(format!("{}}}", name.trim_end()))
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn reference_has_a_subject_a_format_and_a_default() {
        let text = "a ${run:date} ${param:Mode|json} ${result:2nd.rows|raw|or=a|b} ${secret:s}";
        let found: Vec<_> =
            valid(text, Kinds::ALL).map(|it| (it.subject, it.format, it.default)).collect();
        let rows = Subject::Result { step: "2nd".to_owned(), name: "rows".to_owned() };
        let right = [
            (Subject::Run(RunFact::Date), Format::Plain, None),
            (Subject::Param("mode".to_owned()), Format::Json, None),
            (rows, Format::Raw, Some("a|b")),
        ];
        assert_eq!(found, right);
    }

    #[test]
    fn expansion_of_a_shell_is_no_reference() {
        for text in ["${result:-none}", "${param:1:2}", "${run:=x}", "${result:0:3}", "${run}"] {
            assert_eq!(at_start(text, Kinds::ALL), None, "{text}");
        }
        for text in ["${param:mode}", "${result:a.b}", "${run:offset}"] {
            assert_eq!(at_start(text, Kinds::new(false, false)), None, "{text}");
        }
    }

    #[test]
    fn mistake_in_a_reference_is_named() {
        for (text, error) in [
            ("${run:day}", "${run:day} is unknown: a run has time, date"),
            ("${result:rows}", "${result:rows} lacks its step"),
            ("${param:a|upper}", "${param:a|upper} has an unknown filter"),
            ("${param:a", "a reference that begins with ${param: is not closed"),
        ] {
            let found = at_start(text, Kinds::ALL).unwrap().unwrap_err();
            assert!(found.starts_with(error), "{found}");
        }
    }
}
