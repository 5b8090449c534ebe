//! A compact map of strings, for the tags, metadata and executor settings of jobs: [`StringMap`].

use std::cell::Cell;
use std::collections::BTreeMap;
use std::fmt::{self, Write as _};
use std::ops::Index;

use arcstr::ArcStr;
use serde::de::{Deserialize, DeserializeSeed, Deserializer, MapAccess, Visitor};
use serde::ser::{Serialize, SerializeMap, Serializer};

/// A small map from string to string, sorted by key.
///
/// Most jobs have one tag, one label and one setting, and a cluster may have millions of jobs. So
/// all keys and values of a map are in one allocation, which its clones share, and an empty map has
/// none; a `BTreeMap` takes 540 bytes for its first entry. A lookup takes time proportional to the
/// number of entries.
///
/// Its serialized form is that of a `BTreeMap<String, String>`.
#[derive(Clone, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct StringMap {
    /// The key and the value of each entry in turn, each with its length in bytes before it, as
    /// `3:abc`.
    all: ArcStr,
}

impl StringMap {
    /// Returns the value of `key`.
    pub fn get(&self, key: &str) -> Option<&str> {
        self.iter().find(|(own, _)| *own == key).map(|(_, value)| value)
    }

    /// Returns whether the map contains `key`.
    pub fn contains_key(&self, key: &str) -> bool {
        self.get(key).is_some()
    }

    /// Returns the keys and values, sorted by key.
    pub fn iter(&self) -> Iter<'_> {
        Iter { rest: &self.all }
    }

    /// Returns the number of entries.
    pub fn len(&self) -> usize {
        self.iter().count()
    }

    /// Returns whether the map is empty.
    pub fn is_empty(&self) -> bool {
        self.all.is_empty()
    }

    /// Sets the value of `key`, and returns the previous one.
    pub fn insert(&mut self, key: String, value: String) -> Option<String> {
        let mut map: BTreeMap<String, String> = (&*self).into();
        let before = map.insert(key, value);
        *self = map.into();
        before
    }

    /// Returns the number of bytes that the entries take in memory.
    #[doc(hidden)]
    pub fn size(&self) -> usize {
        self.all.len()
    }

    /// Creates the map from entries that are sorted by key and have no duplicates.
    fn of_sorted<'a>(entries: impl Iterator<Item = (&'a str, &'a str)>) -> Self {
        let mut all = SPARE.take();
        entries.flat_map(|(key, value)| [key, value]).for_each(|text| push(&mut all, text));
        Self::of_text(all)
    }

    /// Creates the map from a copy of its text, and keeps the buffer for the next map.
    fn of_text(mut all: String) -> Self {
        let map = Self { all: all.as_str().into() };
        if all.capacity() <= SPARE_LEN_MAX {
            all.clear();
            SPARE.set(all);
        }
        map
    }
}

/// Size of the largest buffer that a thread keeps. It is enough for most maps.
const SPARE_LEN_MAX: usize = 4 << 10;

thread_local! {
    /// An empty buffer in which this thread puts the next map together.
    static SPARE: Cell<String> = const { Cell::new(String::new()) };
}

/// Appends a key or a value.
fn push(all: &mut String, text: &str) {
    write!(all, "{}:", text.len()).expect("a string takes any text");
    all.push_str(text);
}

/// Iterator over the entries of [`StringMap`].
#[derive(Clone, Debug)]
pub struct Iter<'a> {
    rest: &'a str,
}

impl<'a> Iter<'a> {
    fn text(&mut self) -> Option<&'a str> {
        let (len, rest) = self.rest.split_once(':')?;
        let (text, rest) = rest.split_at_checked(len.parse().ok()?)?;
        self.rest = rest;
        Some(text)
    }
}

impl<'a> Iterator for Iter<'a> {
    type Item = (&'a str, &'a str);

    fn next(&mut self) -> Option<Self::Item> {
        Some((self.text()?, self.text()?))
    }
}

impl<'a> IntoIterator for &'a StringMap {
    type Item = (&'a str, &'a str);
    type IntoIter = Iter<'a>;

    fn into_iter(self) -> Iter<'a> {
        self.iter()
    }
}

impl Index<&str> for StringMap {
    type Output = str;

    fn index(&self, key: &str) -> &str {
        self.get(key).unwrap_or_else(|| panic!("there is no key {key:?}"))
    }
}

impl From<BTreeMap<String, String>> for StringMap {
    fn from(map: BTreeMap<String, String>) -> Self {
        Self::of_sorted(map.iter().map(|(key, value)| (&**key, &**value)))
    }
}

impl From<&StringMap> for BTreeMap<String, String> {
    fn from(texts: &StringMap) -> Self {
        texts.iter().map(|(key, value)| (key.to_owned(), value.to_owned())).collect()
    }
}

impl<const N: usize> From<[(String, String); N]> for StringMap {
    fn from(entries: [(String, String); N]) -> Self {
        entries.into_iter().collect()
    }
}

/// If a key comes several times, its last value is used.
impl FromIterator<(String, String)> for StringMap {
    fn from_iter<I: IntoIterator<Item = (String, String)>>(entries: I) -> Self {
        let mut entries = entries.into_iter();
        let Some(first) = entries.next() else { return Self::default() };
        match entries.next() {
            None => Self::of_sorted(std::iter::once((&*first.0, &*first.1))),
            Some(second) => {
                let all = [first, second].into_iter().chain(entries);
                all.collect::<BTreeMap<String, String>>().into()
            }
        }
    }
}

impl fmt::Debug for StringMap {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_map().entries(self).finish()
    }
}

impl Serialize for StringMap {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        let mut map = serializer.serialize_map(Some(self.len()))?;
        for (key, value) in self {
            map.serialize_entry(key, value)?;
        }
        map.end()
    }
}

impl<'de> Deserialize<'de> for StringMap {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        deserializer.deserialize_map(StringMapVisitor)
    }
}

struct StringMapVisitor;

impl<'de> Visitor<'de> for StringMapVisitor {
    type Value = StringMap;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("a map from text to text")
    }

    fn visit_map<A: MapAccess<'de>>(self, mut map: A) -> Result<StringMap, A::Error> {
        if map.size_hint() == Some(0) {
            return Ok(StringMap::default());
        }
        // The map is read to its end without trust in the length that the input claims.
        let mut all = SPARE.take();
        while map.next_key_seed(Append(&mut all))?.is_some() {
            map.next_value_seed(Append(&mut all))?;
        }
        let entries = Iter { rest: &all };
        if entries.clone().is_sorted_by(|(one, _), (two, _)| one < two) {
            return Ok(StringMap::of_text(all));
        }
        Ok(entries.map(|(key, value)| (key.to_owned(), value.to_owned())).collect())
    }
}

/// Reads a key or a value into the text of a map.
struct Append<'a>(&'a mut String);

impl<'de> DeserializeSeed<'de> for Append<'_> {
    type Value = ();

    fn deserialize<D: Deserializer<'de>>(self, deserializer: D) -> Result<(), D::Error> {
        deserializer.deserialize_string(self)
    }
}

impl Visitor<'_> for Append<'_> {
    type Value = ();

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("a string")
    }

    fn visit_str<E: serde::de::Error>(self, text: &str) -> Result<(), E> {
        push(self.0, text);
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;
    use crate::codec::{decode, encode};

    type Map = BTreeMap<String, String>;

    proptest! {
        #[test]
        fn reads_like_the_map_that_it_was_made_of(
            map: Map,
            key in "[a-c]{0,2}",
            value: String,
        ) {
            let mut map = map;
            let mut texts = StringMap::from(map.clone());
            prop_assert_eq!(texts.insert(key.clone(), value.clone()), map.insert(key, value));
            prop_assert!(texts.iter().eq(map.iter().map(|(key, value)| (&**key, &**value))));
            prop_assert_eq!((texts.len(), texts.is_empty()), (map.len(), false));
            for (key, value) in &map {
                prop_assert_eq!(&texts[key.as_str()], value);
            }
            prop_assert_eq!(Map::from(&texts), map);
        }

        #[test]
        fn has_the_bytes_of_a_map(map: Map) {
            let texts = StringMap::from(map.clone());
            prop_assert_eq!(encode(&texts), encode(&map));
            prop_assert_eq!(decode::<StringMap>("texts", &encode(&map)), Ok(texts.clone()));
            let json = serde_json::to_string(&texts).unwrap();
            prop_assert_eq!(&json, &serde_json::to_string(&map).unwrap());
            prop_assert_eq!(serde_json::from_str::<StringMap>(&json).unwrap(), texts);
        }
    }

    #[test]
    fn of_two_values_for_one_key_the_last_counts() {
        let text = str::to_owned;
        let texts = StringMap::from([
            (text("b"), text("1")),
            (text("a"), text("2:")),
            (text("b"), text("")),
        ]);
        assert_eq!(texts.iter().collect::<Vec<_>>(), [("a", "2:"), ("b", "")]);
        assert_eq!((texts.get("c"), texts.contains_key("b")), (None, true));
        assert_eq!(format!("{texts:?}"), r#"{"a": "2:", "b": ""}"#);
        let read = serde_json::from_str::<StringMap>(r#"{"b":"1","a":"2:","b":""}"#);
        assert_eq!(read.unwrap(), texts);
    }
}
