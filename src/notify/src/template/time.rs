//! Values of Go's package `time` in templates, with their methods: [`Timed`].

use std::time::Duration;

use chrono::{DateTime, Datelike, FixedOffset, Local, Months, TimeDelta, Timelike};
use cronclave_base::time::Wall;
use cronclave_schedule::format_go_duration;
use gotmpl::Value;

use super::layout::format;

/// Go's zero time, the beginning of the year 1.
const ZERO: Wall = Wall::from_secs(-62_135_596_800);

/// The layout in which Go prints a time.
const LAYOUT: &str = "2006-01-02 15:04:05.999999999 -0700 MST";

/// The methods of all types.
const METHODS: &str = "Abs Add AddDate After Before Compare Day Equal Format Hour Hours IsZero \
    Local Microseconds Milliseconds Minute Minutes Month Nanosecond Nanoseconds Round Second \
    Seconds String Sub Truncate UTC Unix UnixMicro UnixMilli UnixNano Weekday Year YearDay";

type Time = DateTime<FixedOffset>;

/// The form of times, reports and subjects.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Style {
    /// Times are printed as in RFC 3339.
    Cronclave,
    /// As in Dkron, for rules that come from its settings.
    Dkron,
}

/// A value with methods.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Timed {
    Time(Time),
    /// A duration in nanoseconds.
    Duration(i64),
    /// The month of this time.
    Month(Time),
    /// The weekday of this time.
    Weekday(Time),
}

/// Whether one of the types has a method with this name.
pub(super) fn is_method(name: &str) -> bool {
    METHODS.split(' ').any(|method| method == name)
}

impl Timed {
    /// Returns a time in UTC, or the zero time for `None`.
    pub(crate) fn at(at: Option<Wall>) -> Self {
        let time = DateTime::from_timestamp_micros(at.unwrap_or(ZERO).as_micros());
        Self::Time(time.unwrap_or_default().fixed_offset())
    }

    /// Encodes this for the library as a list, which templates cannot create themselves.
    pub(crate) fn value(self) -> Value {
        let (kind, time) = match self {
            Self::Duration(nanos) => return Value::List([Value::Int(nanos)].into()),
            Self::Time(time) => ("time", time),
            Self::Month(time) => ("month", time),
            Self::Weekday(time) => ("weekday", time),
        };
        Value::List([kind, &time.to_rfc3339()].map(|text| Value::String(text.into())).into())
    }

    /// Reverses [`value`](Self::value).
    pub(super) fn of(value: &Value) -> Option<Self> {
        let Value::List(parts) = value else { return None };
        let time = || parts.get(1)?.as_str()?.parse().ok();
        match parts.first()?.as_str() {
            None => parts[0].as_int().map(Self::Duration),
            Some("month") => time().map(Self::Month),
            Some("weekday") => time().map(Self::Weekday),
            Some(_) => time().map(Self::Time),
        }
    }

    /// Returns the text that a template prints.
    pub(crate) fn text(self, style: Style) -> String {
        match self {
            Self::Time(time) if style == Style::Dkron => format(&time, LAYOUT),
            Self::Time(time) if time.offset().local_minus_utc() != 0 => time.to_rfc3339(),
            Self::Time(time) => Wall::from_micros(time.timestamp_micros()).to_string(),
            Self::Duration(nanos) => {
                let sign = if nanos < 0 { "-" } else { "" };
                format!("{sign}{}", format_go_duration(Duration::from_nanos(nanos.unsigned_abs())))
            }
            Self::Month(time) => format(&time, "January"),
            Self::Weekday(time) => format(&time, "Monday"),
        }
    }

    /// Returns the number of a type that is an integer in Go.
    pub(super) fn number(self) -> Option<i64> {
        match self {
            Self::Time(_) => None,
            Self::Duration(nanos) => Some(nanos),
            Self::Month(time) => Some(time.month().into()),
            Self::Weekday(time) => Some(time.weekday().num_days_from_sunday().into()),
        }
    }

    /// Calls a method. Returns `None` if this type has none with such a name and arguments.
    pub(super) fn call(self, name: &str, args: &[Value]) -> Option<Value> {
        match (self, args) {
            (_, []) if name == "String" => Some(Value::String(self.text(Style::Dkron).into())),
            (Self::Time(time), []) => time_part(time, name),
            (Self::Time(time), _) => time_method(time, name, args),
            (Self::Duration(nanos), _) => duration_method(nanos, name, args),
            (Self::Month(_) | Self::Weekday(_), _) => None,
        }
    }
}

fn time_part(time: Time, name: &str) -> Option<Value> {
    Some(match name {
        "UTC" => Timed::Time(time.to_utc().fixed_offset()).value(),
        "Local" => Timed::Time(time.with_timezone(&Local).fixed_offset()).value(),
        "Month" => Timed::Month(time).value(),
        "Weekday" => Timed::Weekday(time).value(),
        "IsZero" => Value::Bool(time.timestamp_micros() == ZERO.as_micros()),
        "Year" => Value::Int(time.year().into()),
        "YearDay" => Value::Int(time.ordinal().into()),
        "Day" => Value::Int(time.day().into()),
        "Hour" => Value::Int(time.hour().into()),
        "Minute" => Value::Int(time.minute().into()),
        "Second" => Value::Int(time.second().into()),
        "Nanosecond" => Value::Int(time.nanosecond().into()),
        "Unix" => Value::Int(time.timestamp()),
        "UnixMilli" => Value::Int(time.timestamp_millis()),
        "UnixMicro" => Value::Int(time.timestamp_micros()),
        "UnixNano" => Value::Int(time.timestamp_nanos_opt().unwrap_or_default()),
        _ => return None,
    })
}

fn time_method(time: Time, name: &str, args: &[Value]) -> Option<Value> {
    let other = || if let Timed::Time(it) = Timed::of(&args[0])? { Some(it) } else { None };
    let add = |time: Time, delta| Some(Timed::Time(time.checked_add_signed(delta)?).value());
    Some(match (name, args) {
        ("Format", [layout]) => Value::String(format(&time, layout.as_str()?).into()),
        ("Sub", [_]) => {
            let most = if time < other()? { i64::MIN } else { i64::MAX };
            Timed::Duration((time - other()?).num_nanoseconds().unwrap_or(most)).value()
        }
        ("Before", [_]) => Value::Bool(time < other()?),
        ("After", [_]) => Value::Bool(time > other()?),
        ("Equal", [_]) => Value::Bool(time == other()?),
        ("Compare", [_]) => Value::Int(time.cmp(&other()?) as i64),
        ("Add", [nanos]) => add(time, TimeDelta::nanoseconds(integer(nanos)?))?,
        ("AddDate", [years, months, days]) => {
            let count = integer(years)?.checked_mul(12)?.checked_add(integer(months)?)?;
            let months = Months::new(count.unsigned_abs().try_into().ok()?);
            // Days that the month does not have count into the next one.
            let first = match count < 0 {
                true => time.with_day(1)?.checked_sub_months(months)?,
                false => time.with_day(1)?.checked_add_months(months)?,
            };
            add(first, TimeDelta::try_days(integer(days)?.checked_add(time.day0().into())?)?)?
        }
        ("Round" | "Truncate", [unit]) => {
            let micros = i128::from(time.timestamp_micros() - ZERO.as_micros());
            let nanos = micros * 1_000 + i128::from(time.nanosecond() % 1_000);
            add(time, TimeDelta::nanoseconds(to_multiple(name, nanos, unit)?))?
        }
        _ => return None,
    })
}

fn duration_method(nanos: i64, name: &str, args: &[Value]) -> Option<Value> {
    // Whole units and the rest are converted apart, which gives the same last digit as in Go.
    let float = |unit| Value::Float((nanos / unit) as f64 + (nanos % unit) as f64 / unit as f64);
    Some(match (name, args) {
        ("Hours", []) => float(3_600_000_000_000_i64),
        ("Minutes", []) => float(60_000_000_000),
        ("Seconds", []) => float(1_000_000_000),
        ("Milliseconds", []) => Value::Int(nanos / 1_000_000),
        ("Microseconds", []) => Value::Int(nanos / 1_000),
        ("Nanoseconds", []) => Value::Int(nanos),
        ("Abs", []) => Timed::Duration(nanos.saturating_abs()).value(),
        ("Round" | "Truncate", [unit]) => {
            Timed::Duration(nanos.saturating_add(to_multiple(name, nanos.into(), unit)?)).value()
        }
        _ => return None,
    })
}

/// Returns what the method `Round` or `Truncate` adds to `nanos` to reach a multiple of `unit`.
fn to_multiple(method: &str, nanos: i128, unit: &Value) -> Option<i64> {
    let unit = i128::from(integer(unit)?.max(1));
    let rest = nanos % unit;
    let away = if method == "Round" && rest.abs() * 2 >= unit { unit * rest.signum() } else { 0 };
    (away - rest).try_into().ok()
}

/// Reads an argument that is a duration or a whole number, which may be written as `1e9`.
fn integer(value: &Value) -> Option<i64> {
    if let Value::Float(number) = value {
        return (number.fract() == 0.0).then_some(*number as i64);
    }
    Timed::of(value).map_or_else(|| value.as_int(), Timed::number)
}
