//! Serialization of persistent maps in the format of ordinary maps, so that a field can change from
//! one type to the other. For `#[serde(with = "persistent_map")]`.
//!
//! The decoder of the persistent maps trusts the length that the input claims; this one does not.

use std::collections::BTreeMap;

use imbl::OrdMap;
use serde::ser::SerializeMap;
use serde::{Deserialize, Deserializer, Serialize, Serializer};

/// Writes the map like a `BTreeMap`.
pub fn serialize<K, V, S>(map: &OrdMap<K, V>, serializer: S) -> Result<S::Ok, S::Error>
where
    K: Ord + Serialize,
    V: Serialize,
    S: Serializer,
{
    let mut out = serializer.serialize_map(Some(map.len()))?;
    for (key, value) in map {
        out.serialize_entry(key, value)?;
    }
    out.end()
}

/// Reads the map like a `BTreeMap`.
pub fn deserialize<'de, K, V, D>(deserializer: D) -> Result<OrdMap<K, V>, D::Error>
where
    K: Ord + Clone + Deserialize<'de>,
    V: Clone + Deserialize<'de>,
    D: Deserializer<'de>,
{
    Ok(BTreeMap::deserialize(deserializer)?.into_iter().collect())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::codec::{decode, encode};

    #[derive(Debug, PartialEq, Serialize, Deserialize)]
    struct Plain(BTreeMap<String, u32>);

    #[derive(Debug, PartialEq, Serialize, Deserialize)]
    struct Persistent(#[serde(with = "super")] OrdMap<String, u32>);

    #[test]
    fn a_persistent_map_is_stored_as_a_plain_one() {
        let entries = || (0..100).map(|number| (number.to_string(), number));
        let (plain, persistent) = (Plain(entries().collect()), Persistent(entries().collect()));
        let bytes = encode(&plain);
        assert_eq!(encode(&persistent), bytes);
        assert_eq!(decode::<Persistent>("map", &bytes).unwrap(), persistent);
        assert!(decode::<Persistent>("map", &bytes[..bytes.len() - 1]).is_err());
    }
}
