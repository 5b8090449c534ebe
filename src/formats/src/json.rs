//! Finds keys that come twice in JSON, of which parsers silently use the last: [`repeated_key`].

use std::borrow::Cow;
use std::cell::Cell;
use std::collections::BTreeSet;
use std::fmt;

use cronclave_jobs::executors::Quoted;
use serde::Deserialize;
use serde::de::{DeserializeSeed, Deserializer, Error, MapAccess, SeqAccess, Visitor};

use crate::yaml::Fault;

/// Returns the first key that an object in `json` has twice. In the outermost object the case of
/// keys does not count, as in jobs and settings. The search ends at the first invalid place.
pub fn repeated_key(json: &[u8]) -> Option<Fault> {
    let found = Cell::new(None);
    let search = Search { found: &found, is_outermost: true };
    let error = search.deserialize(&mut serde_json::Deserializer::from_slice(json)).err()?;
    let text = format!("the key {} comes twice: remove one", Quoted::new(&found.take()?));
    Some(Fault { line: error.line() as u64, column: error.column().max(1) as u64, text })
}

/// A key of an object. It is copied only if it has escapes.
#[derive(Deserialize)]
#[serde(transparent)]
struct Key<'a>(#[serde(borrow)] Cow<'a, str>);

/// Reads a value, and fails at a repeated key.
#[derive(Clone, Copy)]
struct Search<'a> {
    found: &'a Cell<Option<String>>,
    is_outermost: bool,
}

impl<'de> DeserializeSeed<'de> for Search<'_> {
    type Value = ();

    fn deserialize<D: Deserializer<'de>>(self, deserializer: D) -> Result<(), D::Error> {
        deserializer.deserialize_any(self)
    }
}

impl<'de> Visitor<'de> for Search<'_> {
    type Value = ();

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("any valid JSON value")
    }

    fn visit_map<A: MapAccess<'de>>(self, mut map: A) -> Result<(), A::Error> {
        let mut keys = BTreeSet::new();
        while let Some(Key(mut key)) = map.next_key::<Key<'de>>()? {
            if self.is_outermost && key.bytes().any(|byte| byte.is_ascii_uppercase()) {
                key.to_mut().make_ascii_lowercase();
            }
            if let Some(key) = keys.replace(key) {
                self.found.set(Some(key.into_owned()));
                return Err(A::Error::custom("repeated key"));
            }
            map.next_value_seed(Self { is_outermost: false, ..self })?;
        }
        Ok(())
    }

    fn visit_seq<A: SeqAccess<'de>>(self, mut seq: A) -> Result<(), A::Error> {
        while seq.next_element_seed(Self { is_outermost: false, ..self })?.is_some() {}
        Ok(())
    }

    fn visit_str<E>(self, _: &str) -> Result<(), E> {
        Ok(())
    }

    fn visit_bool<E>(self, _: bool) -> Result<(), E> {
        Ok(())
    }

    fn visit_u64<E>(self, _: u64) -> Result<(), E> {
        Ok(())
    }

    fn visit_i64<E>(self, _: i64) -> Result<(), E> {
        Ok(())
    }

    fn visit_f64<E>(self, _: f64) -> Result<(), E> {
        Ok(())
    }

    fn visit_unit<E>(self) -> Result<(), E> {
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn key_counts_as_repeated_only_within_one_object() {
        let found = |text: &str| repeated_key(text.as_bytes()).map(|it| (it.line, it.text));
        let right = Some((2, "the key \"b\" comes twice: remove one".to_owned()));
        assert_eq!(found("{\"a\": [1.5, -1, null, {\"b\": true,\n\"b\": 2}]}"), right);
        assert_eq!(found("{\"b\": \"c\",\n\"B\": 2}"), right);
        for text in [r#"[{"a": {"a": 1, "A": 2}}, {"a": 1}]"#, "{\"a\": ", "", "{} {}"] {
            assert_eq!(found(text), None, "{text}");
        }
    }
}
