//! Keeps all digits of the numbers in JSON: [`ExactNumbers`].

use serde_json::{Number, Value};

/// The fractions of a JSON text as they are written. A parser would round them to 16 digits, and
/// turn `1.10` into `1.1`, so it gets stand-ins for them.
#[derive(Debug, Default)]
#[non_exhaustive]
pub struct ExactNumbers(Vec<String>);

impl ExactNumbers {
    /// Returns the JSON for the parser, and its fractions. Integers beyond 64 bits become texts.
    pub fn take(json: &str) -> (String, Self) {
        let mut fractions = Vec::new();
        let json = replace_numbers(json, |text| {
            let digits = text.trim_start_matches('-');
            if digits.len() > 1 && digits.bytes().all(|it| it.is_ascii_digit()) {
                let fits = text.parse::<i64>().is_ok() || text.parse::<u64>().is_ok();
                return (!fits).then(|| format!("\"{text}\""));
            }
            text.parse::<Number>().is_ok_and(|it| it.is_f64()).then(|| {
                fractions.push(text.to_owned());
                format!("{}.5", fractions.len() - 1)
            })
        });
        (json, Self(fractions))
    }

    /// Returns a part of the parsed JSON as a text, with its fractions.
    pub(super) fn restore(&self, part: &Value) -> String {
        replace_numbers(&part.to_string(), |text| {
            self.0.get(text.strip_suffix(".5")?.parse::<usize>().ok()?).cloned()
        })
    }
}

/// Returns JSON in which the numbers that a parser would round are texts.
pub(super) fn quote_long_numbers(json: &str) -> String {
    let digits = |text: &str| {
        let mantissa = text.split(['e', 'E']).next().unwrap_or_default();
        mantissa.replace(['.', '-'], "").trim_matches('0').to_owned()
    };
    replace_numbers(json, |text| {
        let read = text.parse::<Number>().ok()?.to_string();
        (digits(&read) != digits(text)).then(|| format!("\"{text}\""))
    })
}

/// Replaces each number outside of strings for which `with` returns a text.
fn replace_numbers(json: &str, mut with: impl FnMut(&str) -> Option<String>) -> String {
    let (mut done, mut rest, mut is_text) = (String::with_capacity(json.len()), json, false);
    while let Some(next) = rest.chars().next() {
        let (mut len, mut new) = (next.len_utf8(), None);
        match next {
            '\\' => len += rest[len..].chars().next().map_or(0, char::len_utf8),
            '"' => is_text = !is_text,
            '-' | '0'..='9' if !is_text => {
                let is_after = |c: char| !c.is_ascii_digit() && !"+-.eE".contains(c);
                len = rest.find(is_after).unwrap_or(rest.len());
                new = with(&rest[..len]);
            }
            _ => {}
        }
        done.push_str(new.as_deref().unwrap_or(&rest[..len]));
        rest = &rest[len..];
    }
    done
}
