//! The functions of templates: [`template`]. Most convert times to texts or numbers, and leave the
//! rest to the library.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use gotmpl::{Template, TemplateError, Value};

use super::time::{Style, Timed};

/// Longest text that a template or one of its functions can produce, in bytes.
pub(super) const LEN_MAX: usize = 1 << 20;

/// Number of function calls, and of rounds of loops, after which a template is given up.
pub(super) const STEPS_MAX: u64 = 10_000;

/// Number of verbs in a format of `printf`. Each can ask for a width of 64 KiB.
const VERBS_MAX: usize = 100;

/// Internal function that reads a field or calls a method: name, receiver, arguments.
pub(super) const MEMBER: &str = "member";

/// Internal function that prints the result of an action.
pub(super) const SHOW: &str = "show";

/// The functions that templates can call.
pub(super) const NAMES: [&str; 19] = [
    "and", "or", "not", "index", "len", "slice", "eq", "ne", "lt", "le", "gt", "ge", "print",
    "printf", "println", "html", "js", "urlquery", "json",
];

/// The functions that are used as the library has them.
const UNCHANGED: [&str; 4] = ["and", "or", "not", "index"];

/// Returns an empty template with all functions.
pub(super) fn template(style: Style) -> Template {
    let steps = Arc::new(AtomicU64::new(0));
    let names = NAMES.into_iter().filter(|name| !UNCHANGED.contains(name));
    names.chain([MEMBER, SHOW]).fold(Template::new(""), |template, name| {
        let steps = Arc::clone(&steps);
        template.func(name, move |args| {
            let len: usize = args.iter().filter_map(Value::as_str).map(str::len).sum();
            let result = match steps.fetch_add(1, Ordering::Relaxed) {
                STEPS_MAX.. => Err(format!("it takes more than {STEPS_MAX} steps")),
                _ if len > LEN_MAX => Err(too_long()),
                _ => apply(name, args, style),
            };
            result.map_err(TemplateError::Exec)
        })
    })
}

/// Returns the error for a text beyond [`LEN_MAX`].
pub(super) fn too_long() -> String {
    format!("its text is longer than {} KiB", LEN_MAX >> 10)
}

fn apply(name: &str, args: &[Value], style: Style) -> Result<Value, String> {
    let text = |value: &Value| Timed::of(value).map_or(value.clone(), |it| string(it.text(style)));
    let number = |value: &Value| {
        Timed::of(value).and_then(Timed::number).map_or_else(|| text(value), Value::Int)
    };
    Ok(match (name, args) {
        (MEMBER, [Value::String(name), of, args @ ..]) => {
            let found = match Timed::of(of) {
                Some(timed) => timed.call(name, args),
                None => of.field(name).filter(|_| args.is_empty()).cloned(),
            };
            found.ok_or_else(|| format!("{name} does not fit this value or these arguments"))?
        }
        (SHOW, _) => args.first().map_or_else(|| string(String::new()), text),
        ("json", [of]) => string(serde_json::Value::from(text(of).to_string()).to_string()),
        ("len", [of]) => {
            let len = text(of).as_str().map(str::len).ok_or("len needs a text")?;
            Value::Int(i64::try_from(len).unwrap_or(i64::MAX))
        }
        ("slice", [of, range @ ..]) => {
            slice(&text(of), range).ok_or("slice needs a text, a start, and an end after it")?
        }
        ("json" | "len" | "slice", _) => return Err(format!("wrong arguments for {name}")),
        ("eq" | "ne" | "lt" | "le" | "gt" | "ge", _) => {
            Value::Bool(builtin(name, args.iter().map(number).collect())? == "true")
        }
        ("printf", [Value::String(format), rest @ ..]) => {
            let formatted = format.replace("%%", "");
            let mut verbs = formatted.split('%').skip(1);
            if verbs.clone().count() > VERBS_MAX {
                return Err(format!("printf has more than {VERBS_MAX} verbs"));
            }
            let convert = |arg| match verbs.next().and_then(verb) {
                Some(('d', _)) => number(arg),
                // The library ignores the precision of this verb.
                Some(('q', Some(most))) => {
                    string(text(arg).to_string().chars().take(most).collect())
                }
                Some(_) | None => text(arg),
            };
            let args = [args[0].clone()].into_iter().chain(rest.iter().map(convert));
            string(builtin(name, args.collect())?)
        }
        ("html" | "js" | "urlquery", _) => {
            string(builtin(name, vec![apply("print", args, style)?])?)
        }
        _ => string(builtin(name, args.iter().map(text).collect())?),
    })
}

/// Returns the letter and the precision of a verb of `printf`, from the text after its `%`.
fn verb(text: &str) -> Option<(char, Option<usize>)> {
    let (at, letter) = text.char_indices().find(|(_, c)| c.is_ascii_alphabetic())?;
    Some((letter, text[..at].split_once('.').and_then(|(_, digits)| digits.parse().ok())))
}

fn string(text: String) -> Value {
    Value::String(text.into())
}

/// Calls a function of the library, which offers them only to templates.
fn builtin(name: &str, args: Vec<Value>) -> Result<String, String> {
    let places: Vec<String> = (0..args.len()).map(|at| format!("(index . {at})")).collect();
    let source = format!("{{{{{name} {}}}}}", places.join(" "));
    gotmpl::execute(&source, &Value::List(args.into())).map_err(|error| format!("{name}: {error}"))
}

/// Returns a range of bytes. Unlike in Go it may reach beyond the text and never splits a
/// character, so that no output of a run keeps its message from being sent.
fn slice(text: &Value, range: &[Value]) -> Option<Value> {
    let text = text.as_str()?;
    let place = |at: &Value| usize::try_from(at.as_int()?).ok();
    let (from, to) = match range {
        [] => (0, usize::MAX),
        [from] => (place(from)?, usize::MAX),
        [from, to] => (place(from)?, place(to)?),
        _ => return None,
    };
    let part = text.get(text.floor_char_boundary(from)..text.floor_char_boundary(to))?;
    Some(Value::String(part.into()))
}
