//! The option `if` of a step: [`Condition`].

use std::cmp::Ordering;
use std::fmt;

use serde::{Deserialize, Serialize};
use serde_json::{Value, json};

use crate::executors::Quoted;
use crate::model::json_fields::{Fields, SpecError, expected};
use crate::model::options::value;
use crate::model::run_values::{Datum, ValueRules};

/// A parameter or result that a step depends on.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub enum Source {
    /// The parameter with this name.
    Param(String),
    /// A result, by the name of its step and its own.
    Result(String, String),
}

impl Source {
    /// Takes the field `param` or `result`.
    pub(super) fn read(fields: &mut Fields) -> Result<Self, SpecError> {
        let mut name = |field| fields.text(field).map(|text| text.trim().to_ascii_lowercase());
        let (param, result) = (name("param")?, name("result")?);
        match (param.is_empty(), result.split_once('.')) {
            (false, None) if result.is_empty() => Ok(Self::Param(param)),
            (true, Some((step, name))) => Ok(Self::Result(step.to_owned(), name.to_owned())),
            _ => {
                Err(SpecError::Invalid("write either param: NAME or result: STEP.NAME".to_owned()))
            }
        }
    }

    pub(super) fn shown(&self) -> (&'static str, Option<Value>) {
        match self {
            Self::Param(name) => ("param", Some(json!(name))),
            Self::Result(step, name) => ("result", Some(json!(format!("{step}.{name}")))),
        }
    }
}

impl fmt::Display for Source {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Param(name) => write!(f, "the parameter {name}"),
            Self::Result(step, name) => write!(f, "the result {step}.{name}"),
        }
    }
}

/// Comparisons of one value, all of which have to hold.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct Condition {
    /// The value that is compared.
    pub source: Source,
    /// The value to compare if the source has none.
    pub(crate) or: Option<Datum>,
    is: Option<Datum>,
    not: Option<Datum>,
    any_of: Option<Vec<Datum>>,
    above: Option<Datum>,
    below: Option<Datum>,
}

impl Condition {
    pub(super) fn read(value: Value) -> Result<Self, SpecError> {
        let mut fields = Fields::of("if", value)?;
        let source = Source::read(&mut fields)?;
        let mut datum = |field| fields.take(field).as_ref().map(Datum::from);
        let (is, not, or) = (datum("is"), datum("not"), datum("or"));
        let (above, below, list) = (datum("above"), datum("below"), datum("in"));
        let items = |list: Datum| {
            list.items(ValueRules::Exact).ok_or_else(|| expected("in", "a list", &list.value()))
        };
        let any_of = list.map(items).transpose()?;
        fields.check_rest("param, result, is, not, in, above, below, or")?;
        for (field, bound) in [("above", &above), ("below", &below)] {
            if let Some(bound) = bound.as_ref().filter(|bound| bound.number().is_none()) {
                return Err(expected(field, "a number", &bound.value()));
            }
        }
        if any_of.is_none() && [&is, &not, &above, &below].iter().all(|it| it.is_none()) {
            return Err(SpecError::Invalid("write one of is, not, in, above and below".to_owned()));
        }
        Ok(Self { source, or, is, not, any_of, above, below })
    }

    pub(super) fn shown(&self) -> Value {
        let shown = |datum: &Option<Datum>| datum.as_ref().map(Datum::value);
        value::object([
            self.source.shown(),
            ("or", shown(&self.or)),
            ("is", shown(&self.is)),
            ("not", shown(&self.not)),
            ("in", self.any_of.as_ref().map(|all| all.iter().map(Datum::value).collect())),
            ("above", shown(&self.above)),
            ("below", shown(&self.below)),
        ])
    }

    /// Returns the values that are compared for equality.
    pub(super) fn literals(&self) -> impl Iterator<Item = &Datum> {
        self.is.iter().chain(&self.not).chain(self.any_of.iter().flatten())
    }

    /// Returns why the condition does not hold for `value`, or `None` if it does.
    ///
    /// # Errors
    /// If it needs a number, and `value` is none.
    pub(crate) fn objection(
        &self,
        value: &Datum,
        rules: ValueRules,
    ) -> Result<Option<String>, String> {
        let said = format!("{} is {}", self.source, shown(value));
        let number = || value.number().ok_or_else(|| format!("{said}, which is not a number"));
        let is_exact = rules >= ValueRules::Exact;
        let order = |bound: &Datum| {
            let rounded = number()?.partial_cmp(&bound.number().unwrap_or_default());
            let exact = if is_exact { exact_order(value, bound) } else { None };
            Ok::<_, String>(exact.or(rounded).unwrap_or(Ordering::Equal))
        };
        // The number `1.50` in a result keeps its zero, and YAML gives `1.5` as a text.
        let is_fraction = is_exact && value.number().is_some() && value.value().is_f64();
        let is_equal = |written: &Datum, value: &Datum| {
            is_equal(written, value)
                || (rules >= ValueRules::Booleans && is_same_boolean(written, value))
                || (is_fraction
                    && written.number().is_some()
                    && order(written) == Ok(Ordering::Equal))
        };
        let why = if let Some(wanted) = self.is.as_ref().filter(|it| !is_equal(it, value)) {
            format!(", not {}", shown(wanted))
        } else if self.not.as_ref().is_some_and(|it| is_equal(it, value)) {
            String::new()
        } else if self.any_of.as_ref().is_some_and(|all| !all.iter().any(|it| is_equal(it, value)))
        {
            ", which is not in the list".to_owned()
        } else if let Some(least) = &self.above
            && order(least)?.is_le()
        {
            format!(", not above {}", shown(least))
        } else if let Some(most) = &self.below
            && order(most)?.is_ge()
        {
            format!(", not below {}", shown(most))
        } else {
            return Ok(None);
        };
        Ok(Some(said + &why))
    }
}

/// A number in the file also equals a text with its value, such as `05`. Texts are compared letter
/// for letter, so that the version `1.10` is not `1.1`, and so are long ids.
fn is_equal(written: &Datum, value: &Datum) -> bool {
    let number = written.value().as_f64().filter(|number| number.abs() < 1e15);
    written.text() == value.text() || (number.is_some() && number == value.number())
}

/// `true` in the file also equals `True`, `yes` and `1`, as programs print it. Other words in the
/// file stay texts, so that the country `NO` is not `0`.
fn is_same_boolean(written: &Datum, value: &Datum) -> bool {
    let written = written.text().to_ascii_lowercase().parse::<bool>().ok();
    written.is_some() && written == crate::values::boolean(&value.text()).ok()
}

/// Compares two numbers without an exponent, if 38 digits are enough for that.
fn exact_order(left: &Datum, right: &Datum) -> Option<Ordering> {
    let texts = [left.text(), right.text()];
    let parts = texts.each_ref().map(|it| it.trim().split_once('.').unwrap_or((it.trim(), "")));
    let places = parts[0].1.len().max(parts[1].1.len());
    let [left, right] = parts.map(|(whole, fraction)| {
        [whole, fraction, &"0".repeat(places - fraction.len())].concat().parse::<i128>().ok()
    });
    Some(left?.cmp(&right?))
}

fn shown(datum: &Datum) -> String {
    match datum.number() {
        Some(_) if datum.json().len() < 32 => datum.text().trim().to_owned(),
        Some(_) | None => Quoted::new(&datum.text()).to_string(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn boolean_matches_each_spelling_once_the_cluster_has_the_level() {
        for (comparison, written, value, before, after) in [
            ("is", json!(true), "True", false, true),
            ("is", json!("False"), "0\r", false, true),
            ("not", json!(false), "FALSE", true, false),
            ("in", json!([true]), "yes", false, true),
            ("is", json!(true), "False", false, false),
            ("is", json!(false), "", false, false),
            ("is", json!("NO"), "0", false, false),
        ] {
            let condition =
                Condition::read(json!({ "result": "a.b", comparison: written })).unwrap();
            let holds = |rules| condition.objection(&value.into(), rules).unwrap().is_none();
            assert_eq!(
                [ValueRules::Exact, ValueRules::Booleans].map(holds),
                [before, after],
                "{value}"
            );
        }
    }
}
