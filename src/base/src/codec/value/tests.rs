use std::collections::BTreeMap;

use proptest::prelude::*;
use serde::{Deserialize, Serialize};

use super::*;

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
struct Old {
    name: String,
    parts: Vec<Part>,
    delay: i64,
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
enum Part {
    Nothing,
    Pair(u32, i16),
    Whole { data: Vec<u8>, ratio: f64 },
    Letter(char),
}

/// The type [`Old`] two versions later.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
struct New {
    name: String,
    parts: Vec<NewPart>,
    delay: i64,
    #[serde(default, rename = "labels@2")]
    labels: BTreeMap<String, bool>,
    #[serde(default, rename = "weight@3")]
    weight: Option<u64>,
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
enum NewPart {
    Nothing,
    Pair(u32, i16),
    Whole {
        data: Vec<u8>,
        ratio: f64,
        #[serde(default, rename = "unit@2")]
        unit: String,
    },
    Letter(char),
    Link(u8),
}

fn part() -> impl Strategy<Value = Part> {
    let data = proptest::collection::vec(any::<u8>(), 0..300);
    prop_oneof![
        Just(Part::Nothing),
        any::<(u32, i16)>().prop_map(|(a, b)| Part::Pair(a, b)),
        (data, -1e9..1e9).prop_map(|(data, ratio)| Part::Whole { data, ratio }),
        any::<char>().prop_map(Part::Letter),
    ]
}

fn old() -> impl Strategy<Value = Old> {
    let parts = proptest::collection::vec(part(), 0..200);
    (".*", parts, any::<i64>()).prop_map(|(name, parts, delay)| Old { name, parts, delay })
}

fn grown(old: &Old) -> New {
    let part = |part: &Part| match part.clone() {
        Part::Nothing => NewPart::Nothing,
        Part::Pair(a, b) => NewPart::Pair(a, b),
        Part::Whole { data, ratio } => NewPart::Whole { data, ratio, unit: String::new() },
        Part::Letter(letter) => NewPart::Letter(letter),
    };
    New {
        name: old.name.clone(),
        parts: old.parts.iter().map(part).collect(),
        delay: old.delay,
        labels: BTreeMap::new(),
        weight: None,
    }
}

fn reads<T: DeserializeOwned>(bytes: &[u8]) -> Result<T, ValueError> {
    let (value, rest) = read(bytes)?;
    assert_eq!(rest, b"");
    Ok(value)
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(200))]

    #[test]
    fn what_an_old_version_wrote_is_read_by_it_and_by_the_new_one(old in old()) {
        let first = postcard::to_stdvec(&old).unwrap();
        let second = write(&old).unwrap();
        for bytes in [first, second] {
            prop_assert_eq!(reads::<Old>(&bytes), Ok(old.clone()));
            prop_assert_eq!(reads::<New>(&bytes), Ok(grown(&old)));
        }
    }

    #[test]
    fn fields_that_only_a_newer_version_knows_are_skipped(old in old(), weight: Option<u64>) {
        let labels = BTreeMap::from([("team".to_owned(), true)]);
        let bytes = write(&New { labels, weight, ..grown(&old) }).unwrap();
        prop_assert_eq!(reads::<Old>(&bytes), Ok(old));
    }

    #[test]
    fn bytes_that_were_cut_or_changed_are_an_error_or_another_value(
        old in old(),
        at: prop::sample::Index,
        to: u8,
    ) {
        let mut bytes = write(&old).unwrap();
        let at = at.index(bytes.len());
        prop_assert!(read::<Old>(&bytes[..at]).is_err());
        bytes[at] = to;
        drop(read::<Old>(&bytes));
    }
}

#[test]
fn newer_variant_or_format_is_distinguished_from_damage() {
    let bytes = write(&NewPart::Link(3)).unwrap();
    let error = reads::<Part>(&bytes).unwrap_err();
    assert_eq!(error, ValueError::UnknownVariant { name: "Part", index: 4 });
    assert!(error.is_newer());
    let error = reads::<Part>(&[0x83, 0, 1, 2]).unwrap_err();
    assert_eq!(error.to_string(), "it has format 3, but this version supports only format 2");
    assert!(error.is_newer());
    let bytes = write(&Part::Pair(300, -2)).unwrap();
    let error = reads::<Part>(&bytes[..bytes.len() - 1]).unwrap_err();
    assert!(!error.is_newer(), "{error}");
}

#[test]
fn the_bytes_of_format_2_stay_what_they_are() {
    let parts = vec![Part::Pair(300, -2), Part::Whole { data: vec![7], ratio: 1.0 }];
    let value = Old { name: "ab".to_owned(), parts, delay: -65 };
    let expected = b"\x82\x00\x16\x02ab\x02\x01\xac\x02\x03\x02\x0a\x01\x07\
        \x00\x00\x00\x00\x00\x00\xf0\x3f\x81\x01";
    assert_eq!(write(&value).unwrap(), expected);
}
