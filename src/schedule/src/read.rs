//! The syntax of a single cron field: a comma-separated list of numbers, ranges, steps and words.
//!
//! It is based on robfig/cron v3, which Dkron uses: `*`, `?`, `a` and `a-b`, each with an optional
//! `/step`, where `a/step` means `a-max/step`, and `~`, a number that depends on the job's name.
//! Other crons contributed ranges that wrap around (`22-3`), `H` (Jenkins), and the words `L`, `W`
//! and `#` for days (Quartz). Every text that robfig/cron accepts has the same meaning here.

use std::collections::BTreeSet;

use crate::id::JobName;

use super::fields::{Kind, Unit, Weekdays};
use super::set::Set;

/// Minimum length of an abbreviated month or weekday name: `fri`, `sept` and `friday` are accepted.
const NAME_LEN_MIN: usize = 3;

/// Maximum number of the same weekday in a month.
const WEEK_MAX: u32 = 5;

/// Error in a field. The wording is that of robfig/cron where it has one.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum FieldProblem {
    /// The list is empty.
    #[error("empty list")]
    Empty,
    /// An item has more than one `-`.
    #[error("too many hyphens")]
    TooManyHyphens,
    /// An item has more than one `/`.
    #[error("too many slashes")]
    TooManySlashes,
    /// The text is neither a number nor one of the field's names.
    #[error("failed to parse int from {0}")]
    NotANumber(String),
    /// A number is too small.
    #[error("beginning of range ({start}) below minimum ({min})")]
    BelowMinimum {
        /// The number.
        start: u32,
        /// The smallest allowed number.
        min: u32,
    },
    /// A number is too great.
    #[error("end of range ({end}) above maximum ({max})")]
    AboveMaximum {
        /// The number.
        end: u32,
        /// The greatest allowed number.
        max: u32,
    },
    /// The end of the range is before its beginning. [`Schedule::parse`](super::Schedule::parse) no
    /// longer returns this error, since ranges wrap around.
    #[error("beginning of range ({start}) beyond end of range ({end})")]
    Reversed {
        /// First number of the range.
        start: u32,
        /// Last number of the range.
        end: u32,
    },
    /// The step is 0.
    #[error("step of range should be a positive number")]
    ZeroStep,
    /// `L` without a weekday.
    #[error("L needs a weekday, such as friL")]
    LastOfNone,
    /// `H` is followed by something other than a range in parentheses.
    #[error("H takes a range in parentheses, such as H(0-29), and a step, such as H/15")]
    HashRange,
}

/// The invalid item of the list, and its error.
pub(super) type Problem = (String, FieldProblem);

/// Whether a list contains `*`, so that a day field counts as not restricted.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) enum Star {
    /// The list contains `*`.
    Yes,
    /// The list does not contain `*`.
    #[default]
    No,
}

/// Parsed list. All parts except `numbers` are for the day and weekday fields, whose types explain
/// them.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct List {
    pub(super) numbers: Set,
    pub(super) star: Star,
    pub(super) from_end: Set,
    pub(super) near: Set,
    pub(super) near_end: Set,
    pub(super) nth: Set,
    pub(super) last: Set,
}

impl List {
    fn is_empty(&self) -> bool {
        let words = self.from_end.or(self.near).or(self.near_end).or(self.nth).or(self.last);
        self.numbers.or(words).is_empty()
    }
}

/// Parser for the fields of one job.
#[derive(Debug)]
pub(super) struct Reader {
    /// The sum of the code points in the job's name, which determines `~`, as in Dkron.
    sum: u32,
    /// Hash of the job's name, which determines `H`.
    hash: u64,
    /// Whether the parsed text contains anything that the first release, commit `8cb54e6`, rejects.
    pub(super) is_newer: bool,
    /// Whether the parsed text contains anything that version 0.3.0 rejects.
    pub(super) is_after_0_3: bool,
    /// How the parsed text may differ from what its author meant.
    pub(super) warnings: BTreeSet<String>,
}

/// Consecutive numbers of a field. After the greatest one, they continue with the smallest.
#[derive(Clone, Copy)]
struct Run {
    start: u32,
    len: u32,
}

impl Reader {
    /// Returns a parser for the job `name`.
    pub(super) fn new(name: &JobName) -> Self {
        let sum = name.as_str().chars().fold(0_u32, |sum, c| sum.wrapping_add(u32::from(c)));
        // FNV-1a. Another hash would move existing jobs with an `H`.
        let hash = name.as_str().bytes().fold(0xcbf2_9ce4_8422_2325_u64, |hash, byte| {
            (hash ^ u64::from(byte)).wrapping_mul(0x0000_0100_0000_01b3)
        });
        Self { sum, hash, is_newer: false, is_after_0_3: false, warnings: BTreeSet::new() }
    }

    /// Parses one field.
    pub(super) fn list(&mut self, unit: &Unit, text: &str) -> Result<List, Problem> {
        let mut list = List::default();
        // robfig/cron skips empty items, so a trailing comma is no error.
        for item in text.split(',').filter(|item| !item.is_empty()) {
            self.item(unit, item, &mut list).map_err(|problem| (item.to_owned(), problem))?;
        }
        if list.is_empty() { Err((text.to_owned(), FieldProblem::Empty)) } else { Ok(list) }
    }

    fn item(&mut self, unit: &Unit, item: &str, list: &mut List) -> Result<(), FieldProblem> {
        let is_word = match unit.kind {
            Kind::Time => false,
            Kind::Day => read_day(unit, item, list)?,
            Kind::Weekday => self.read_weekday(unit, item, list)?,
        };
        if is_word {
            self.is_newer = true;
            return Ok(());
        }
        let (range, step) = split_pair(item, '/').ok_or(FieldProblem::TooManySlashes)?;
        let step = step.map(parse_number).transpose()?;
        if step == Some(0) {
            return Err(FieldProblem::ZeroStep);
        }
        let run = if range == "*" || range == "?" {
            if step.is_none_or(|step| step == 1) {
                list.star = Star::Yes;
            }
            Run { start: unit.min, len: size(unit) }
        } else if let Some(range) = range.strip_prefix(['H', 'h']) {
            self.hashed(unit, range, step)?
        } else {
            self.range(unit, range, step)?
        };
        list.numbers = list.numbers.or(numbers(unit, run, step.unwrap_or(1)));
        Ok(())
    }

    /// Parses the range of `H` or `H(0-29)`. Without a step, the result is one number in the range.
    /// With a step, it is the range from a start that depends on the job's name.
    fn hashed(&mut self, unit: &Unit, range: &str, step: Option<u32>) -> Result<Run, FieldProblem> {
        self.is_newer = true;
        let run = if range.is_empty() {
            Run { start: unit.min, len: unit.spread }
        } else {
            let inner = range.strip_prefix('(').and_then(|range| range.strip_suffix(')'));
            let inner = inner.filter(|inner| inner.contains('-') && !inner.contains('~'));
            self.range(unit, inner.ok_or(FieldProblem::HashRange)?, None)?
        };
        let among = step.map_or(run.len, |step| step.min(run.len));
        let shift = self.draw(unit, among);
        let start = unit.min + (run.start - unit.min + shift) % size(unit);
        Ok(Run { start, len: if step.is_some() { run.len - shift } else { 1 } })
    }

    /// Returns a number below `among` that depends on the job's name and the field.
    fn draw(&self, unit: &Unit, among: u32) -> u32 {
        // These are the last steps of SplitMix64. They make minute and hour independent of each
        // other.
        let mut hash = self.hash.wrapping_add(unit.salt.wrapping_mul(0x9e37_79b9_7f4a_7c15));
        hash = (hash ^ hash >> 30).wrapping_mul(0xbf58_476d_1ce4_e5b9);
        hash = (hash ^ hash >> 27).wrapping_mul(0x94d0_49bb_1331_11eb);
        hash ^= hash >> 31;
        u32::try_from(hash % u64::from(among)).unwrap_or(0)
    }

    /// Parses `a` or `a-b`. If a step follows, `a` means the range from `a` to the field's maximum.
    fn range(&mut self, unit: &Unit, range: &str, step: Option<u32>) -> Result<Run, FieldProblem> {
        let (low, high) = split_pair(range, '-').ok_or(FieldProblem::TooManyHyphens)?;
        let (start, end) = match (low, high, step) {
            // Dkron uses the number that `~` alone stands for, so `~/15` becomes `47/15`: once an
            // hour. But the text means every 15, so here the name determines only the start.
            ("~", None, Some(step)) => (unit.min + self.sum % step.min(unit.spread), unit.max),
            (low, None, Some(_)) => (self.value(unit, low)?, unit.max),
            (low, None, None) => {
                let value = self.value(unit, low)?;
                (value, value)
            }
            (low, Some(high), _) => (self.value(unit, low)?, self.value(unit, high)?),
        };
        // Sunday is also 7. At the start of a range it counts as 0, at the end it follows Saturday.
        let is_sunday = unit.kind == Kind::Weekday && start == 7;
        let max = if unit.kind == Kind::Weekday { 7 } else { unit.max };
        for value in [start, end] {
            if value < unit.min {
                return Err(FieldProblem::BelowMinimum { start: value, min: unit.min });
            }
            if value > max {
                return Err(FieldProblem::AboveMaximum { end: value, max });
            }
        }
        self.is_newer |= end < start || start.max(end) > unit.max;
        let (start, end) = if is_sunday { (0, end % 7) } else { (start, end) };
        let len = if end < start { end + size(unit) + 1 - start } else { end + 1 - start };
        Ok(Run { start, len: len.min(size(unit)) })
    }

    fn value(&mut self, unit: &Unit, text: &str) -> Result<u32, FieldProblem> {
        if text == "~" {
            return Ok(unit.min + self.sum % unit.spread);
        }
        let is_name = |name: &str| {
            text.len() >= NAME_LEN_MIN
                && name.get(..text.len()).is_some_and(|head| head.eq_ignore_ascii_case(text))
        };
        match unit.names.iter().zip(unit.min..).find(|(name, _)| is_name(name)) {
            Some((_, value)) => {
                self.is_newer |= text.len() > NAME_LEN_MIN;
                Ok(value)
            }
            None => parse_number(text),
        }
    }

    /// Parses `5#2`, `fri#2`, `5#L` or `5L`. Returns whether `item` is one of these.
    fn read_weekday(
        &mut self,
        unit: &Unit,
        item: &str,
        list: &mut List,
    ) -> Result<bool, FieldProblem> {
        let (day, week) = match item.split_once('#') {
            Some((day, "L" | "l")) => (day, None),
            Some((day, week)) => (day, Some(parse_number(week)?)),
            None => match item.strip_suffix(['L', 'l']) {
                Some("") => return Err(FieldProblem::LastOfNone),
                Some(day) => (day, None),
                None => return Ok(false),
            },
        };
        let weekday = self.value(unit, day)?;
        if weekday > 7 {
            return Err(FieldProblem::AboveMaximum { end: weekday, max: 7 });
        }
        let weekday = weekday % 7;
        match week {
            None => list.last = list.last.or(Set::one(weekday)),
            Some(0) => return Err(FieldProblem::BelowMinimum { start: 0, min: 1 }),
            Some(week) if week > WEEK_MAX => {
                return Err(FieldProblem::AboveMaximum { end: week, max: WEEK_MAX });
            }
            Some(week) => list.nth = list.nth.or(Set::one(Weekdays::nth_code(weekday, week))),
        }
        Ok(true)
    }
}

/// Parses `L`, `L-3`, `W`, `15W`, `LW` or `L-3W`. Returns whether `item` is one of these.
fn read_day(unit: &Unit, item: &str, list: &mut List) -> Result<bool, FieldProblem> {
    let is_near = item.ends_with(['W', 'w']);
    if item.eq_ignore_ascii_case("WL") {
        list.near_end = list.near_end.or(Set::one(0));
        return Ok(true);
    }
    let day = if is_near { &item[..item.len() - 1] } else { item };
    let Some(back) = day.strip_prefix(['L', 'l']) else {
        if !is_near {
            return Ok(false);
        }
        let near = if day.is_empty() { 0 } else { parse_number(day)? };
        if near < unit.min && !day.is_empty() {
            return Err(FieldProblem::BelowMinimum { start: near, min: unit.min });
        }
        if near > unit.max {
            return Err(FieldProblem::AboveMaximum { end: near, max: unit.max });
        }
        list.near = list.near.or(Set::one(near));
        return Ok(true);
    };
    let back = match back.strip_prefix('-') {
        Some(back) => parse_number(back)?,
        None if back.is_empty() => 0,
        None => return Err(FieldProblem::NotANumber(item.to_owned())),
    };
    // Only a month with 31 days has a day 30 days before the last one, which is its first.
    if back >= unit.max {
        return Err(FieldProblem::AboveMaximum { end: back, max: unit.max - 1 });
    }
    let place = if is_near { &mut list.near_end } else { &mut list.from_end };
    *place = place.or(Set::one(back));
    Ok(true)
}

/// Returns how many numbers a field has.
fn size(unit: &Unit) -> u32 {
    unit.max + 1 - unit.min
}

/// Returns every `step`-th number of `run`, beginning with the first.
fn numbers(unit: &Unit, run: Run, step: u32) -> Set {
    let stride = usize::try_from(step).unwrap_or(usize::MAX);
    let number = |shift| unit.min + (run.start - unit.min + shift) % size(unit);
    (0..run.len).step_by(stride).map(number).collect()
}

/// Splits `text` at `separator`, if it contains one; `None` if it contains several.
fn split_pair(text: &str, separator: char) -> Option<(&str, Option<&str>)> {
    match text.split_once(separator) {
        Some((_, second)) if second.contains(separator) => None,
        Some((first, second)) => Some((first, Some(second))),
        None => Some((text, None)),
    }
}

fn parse_number(text: &str) -> Result<u32, FieldProblem> {
    // `u32::from_str` would also accept a plus sign.
    let digits = !text.is_empty() && text.bytes().all(|byte| byte.is_ascii_digit());
    let number = if digits { text.parse().ok() } else { None };
    number.ok_or_else(|| FieldProblem::NotANumber(text.to_owned()))
}
