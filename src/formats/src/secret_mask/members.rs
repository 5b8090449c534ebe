//! Takes apart a secret that is JSON, which programs write again in another order and spacing.

use std::collections::BTreeSet;

use serde_json::Value;

use super::{LEN_MIN, LINE_LEN_MIN};

/// Ends of the names of members that are confidential.
const PASSWORDS: [&str; 7] = ["password", "passwd", "pwd", "pass", "passphrase", "secret", "pin"];

/// Like [`PASSWORDS`], but a short value is rather a setting, as in `"auth": "basic"`.
const KEYS: [&str; 5] = ["key", "token", "auth", "credential", "connectionstring"];

/// From this length, a value with digits and letters of both cases is taken for a key.
const RANDOM_LEN_MIN: usize = 20;

/// The most characters of a name that are compared. Each item of a list has a copy.
const NAME_LEN_MAX: usize = 64;

/// A text, integer or boolean at any depth of a JSON value.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Member {
    /// The letters and digits of its name, or of that of its list, in lower case.
    name: String,
    pub(super) text: String,
}

impl Member {
    /// Returns whether it is a secret by itself, unlike the name of a user or a host.
    pub(super) fn is_confidential(&self) -> bool {
        let text = self.text.trim();
        let name = self.name.trim_end_matches(|c: char| c.is_ascii_digit());
        let is_named = |end: &&str| name.ends_with(end) || name.ends_with(&format!("{end}s"));
        let is_random = text.contains(|c: char| c.is_ascii_digit())
            && text.contains(char::is_uppercase)
            && text.contains(char::is_lowercase);
        let login = text.split_once("://").and_then(|(_, rest)| rest.split_once('@'));
        let is_flag = text.parse::<bool>().is_ok();
        (text.len() >= LEN_MIN && !is_flag && PASSWORDS.iter().any(is_named))
            || (text.len() >= LINE_LEN_MIN && KEYS.iter().any(is_named))
            || (text.len() >= RANDOM_LEN_MIN && is_random)
            || login.is_some_and(|(login, _)| login.contains(':'))
    }
}

/// Returns the members of a secret that is JSON, and those of each record if it is a list.
pub(super) fn of_secret(secret: &str) -> Vec<BTreeSet<Member>> {
    let Some(json) = parsed(secret) else { return Vec::new() };
    let is_record = |item: &&Value| item.as_object().is_some_and(|it| it.len() > 1);
    let records = json.as_array().into_iter().flatten().filter(is_record);
    let len = |members: &BTreeSet<Member>| members.iter().map(|it| it.text.len()).sum::<usize>();
    records.chain([&json]).map(of).filter(|members| len(members) >= LEN_MIN).collect()
}

/// Returns the members of a value that is searched. Each is there also without its name, like the
/// items of a secret that is a list.
pub(super) fn of_searched(json: &Value) -> BTreeSet<Member> {
    let both = |it: Member| [Member { name: String::new(), text: it.text.clone() }, it];
    of(json).into_iter().flat_map(both).collect()
}

/// Returns the members of a value, and those of the texts in it that are JSON.
fn of(json: &Value) -> BTreeSet<Member> {
    let (mut members, mut open) = (BTreeSet::new(), vec![(String::new(), json.clone())]);
    while let Some((name, value)) = open.pop() {
        match value {
            Value::Object(fields) => {
                open.extend(fields.into_iter().map(|(key, value)| (name_of(&key), value)));
            }
            Value::Array(items) => open.extend(items.into_iter().map(|it| (name.clone(), it))),
            Value::String(text) => match parsed(&text) {
                Some(inner) => open.push((name, inner)),
                None => members.extend([Member { name, text }]),
            },
            // Programs round fractions, and leave out `null`.
            Value::Null | Value::Number(_) | Value::Bool(_) => {
                if !value.is_null() && !value.is_f64() {
                    members.insert(Member { name, text: value.to_string() });
                }
            }
        }
    }
    members
}

fn name_of(key: &str) -> String {
    key.to_lowercase().chars().filter(|c| c.is_alphanumeric()).take(NAME_LEN_MAX).collect()
}

/// Returns the object or the list that `text` is.
fn parsed(text: &str) -> Option<Value> {
    let text = text.trim_start_matches('\u{feff}').trim();
    serde_json::from_str(text.starts_with(['{', '[']).then_some(text)?).ok()
}
