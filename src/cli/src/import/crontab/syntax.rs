//! Checks that a cron understands a schedule. Cronclave knows more forms than any of them.

use super::origin::Cron;
use crate::import::shell_text::is_among;

/// The schedules with `@`.
const NICKNAMES: &str = "@annually @daily @hourly @midnight @monthly @reboot @weekly @yearly";

/// The range of each field, and the names of its numbers from the smallest on.
const FIELDS: [(u32, u32, &str); 5] = [
    (0, 59, ""),
    (0, 23, ""),
    (1, 31, ""),
    (1, 12, "jan feb mar apr may jun jul aug sep oct nov dec"),
    (0, 7, "sun mon tue wed thu fri sat"),
];

/// The index of the weekdays in [`FIELDS`].
const WEEKDAYS: usize = 4;

/// A part of a schedule that cron does not read as Cronclave does.
#[derive(Debug)]
pub(super) struct Flaw<'a> {
    pub(super) text: &'a str,
    /// Whether Debian's cron reports a syntax error, instead of running at other times.
    pub(super) is_error: bool,
}

/// Returns the first flaw in the five fields of a schedule, or in its single word with `@`.
pub(super) fn flaw<'a>(fields: &[&'a str], cron: Option<Cron>) -> Option<Flaw<'a>> {
    if let &[text] = fields {
        return (!is_among(text, NICKNAMES)).then_some(Flaw { text, is_error: true });
    }
    let items = fields.iter().enumerate();
    let mut items = items.flat_map(|(at, field)| field.split(',').map(move |item| (at, item)));
    items.find_map(|(at, text)| match is_same(text, at, cron) {
        Some(true) => None,
        Some(false) => Some(Flaw { text, is_error: false }),
        // Debian's cron skips the rest of a field after these signs.
        None => Some(Flaw { text, is_error: !text.get(1..).unwrap_or("").contains(['#', '~']) }),
    })
}

/// Whether `cron` gives an item of the field `at` the same meaning; `None` if it has no such form.
fn is_same(item: &str, at: usize, cron: Option<Cron>) -> Option<bool> {
    let (min, max, names) = FIELDS[at];
    let digits = |text: &str| text.parse::<u32>().ok().filter(|_| !text.starts_with('+'));
    let number = |text: &str| {
        let mut named = (min..).zip(names.split_whitespace());
        let named = named.find(|(_, name)| name.eq_ignore_ascii_case(text)).map(|(it, _)| it);
        named.or_else(|| digits(text)).filter(|number| (min..=max).contains(number))
    };
    if let Some((first, last)) = item.split_once('~') {
        let are_numbers = [first, last].iter().all(|it| it.is_empty() || number(it).is_some());
        return (are_numbers && matches!(cron, Some(Cron::Cronie) | None)).then_some(true);
    }
    let (range, step) = item.split_once('/').unwrap_or((item, "1"));
    let step = digits(step).filter(|step| *step > 0)?;
    let (first, last) = match range.split_once('-') {
        // Busybox counts the days of a month from 0, so it has no first step of more than 31.
        None if range == "*" => return Some(cron != Some(Cron::Busybox) || at != 2 || step <= 31),
        None if range == item => (number(item)?, number(item)?),
        None => return None,
        Some((first, last)) => (number(first)?, number(last)?),
    };
    Some(match cron {
        // Busybox takes the weekday 7 for every day. Only there ranges wrap around.
        Some(Cron::Busybox) if at == WEEKDAYS && first.max(last) == 7 => false,
        Some(Cron::Busybox) => first <= last || step == 1,
        Some(Cron::Cronie) => first <= last || (at == WEEKDAYS && last == 0 && step == 1),
        Some(Cron::Debian | Cron::Ubuntu) | None => first <= last,
    })
}
