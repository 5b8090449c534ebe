//! Formats a time by a layout of Go, such as `2006-01-02 15:04`: [`format()`].

use chrono::{DateTime, FixedOffset, Timelike};

/// The elements of a layout with their `strftime` formats. The first that matches counts.
const ELEMENTS: [(&str, &str); 23] = [
    ("January", "%B"),
    ("Jan", "%b"),
    ("Monday", "%A"),
    ("Mon", "%a"),
    ("2006", "%Y"),
    ("_2006", "_%Y"),
    ("002", "%j"),
    ("__2", "%_j"),
    ("_2", "%e"),
    ("01", "%m"),
    ("02", "%d"),
    ("03", "%I"),
    ("04", "%M"),
    ("05", "%S"),
    ("06", "%y"),
    ("15", "%H"),
    ("1", "%-m"),
    ("2", "%-d"),
    ("3", "%-I"),
    ("4", "%-M"),
    ("5", "%-S"),
    ("PM", "%p"),
    ("pm", "%P"),
];

/// The forms of an offset after `-` or `Z`, with their `strftime` formats.
const OFFSETS: [(&str, &str); 5] =
    [("070000", "%z00"), ("07:00:00", "%::z"), ("0700", "%z"), ("07:00", "%:z"), ("07", "%:::z")];

/// Returns `layout` with each element replaced by that part of `time`.
pub(super) fn format(time: &DateTime<FixedOffset>, mut layout: &str) -> String {
    let mut text = String::new();
    while let Some(first) = layout.chars().next() {
        let found = zone(time, layout).or_else(|| fraction(time, layout));
        let found = found.or_else(|| element(time, layout));
        let (part, rest) = found.unwrap_or_else(|| (first.into(), &layout[first.len_utf8()..]));
        text.push_str(&part);
        layout = rest;
    }
    text
}

/// The text for the beginning of a layout, and the rest of the layout.
type Found<'a> = Option<(String, &'a str)>;

fn element<'a>(time: &DateTime<FixedOffset>, layout: &'a str) -> Found<'a> {
    ELEMENTS.iter().find_map(|(element, format)| {
        let rest = layout.strip_prefix(element)?;
        let is_word =
            ["Jan", "Mon"].contains(element) && rest.starts_with(|c: char| c.is_ascii_lowercase());
        (!is_word).then(|| (time.format(format).to_string(), rest))
    })
}

fn zone<'a>(time: &DateTime<FixedOffset>, layout: &'a str) -> Found<'a> {
    let is_utc = time.offset().local_minus_utc() == 0;
    if let Some(rest) = layout.strip_prefix("MST") {
        return Some((time.format(if is_utc { "UTC" } else { "%z" }).to_string(), rest));
    }
    OFFSETS.iter().find_map(|&(form, format)| {
        let rest = layout.strip_prefix(['-', 'Z'])?.strip_prefix(form)?;
        let format = if is_utc && layout.starts_with('Z') { "Z" } else { format };
        Some((time.format(format).to_string(), rest))
    })
}

/// Formats `.000` with this many digits of the second, and `.999` without zeros at the end.
fn fraction<'a>(time: &DateTime<FixedOffset>, layout: &'a str) -> Found<'a> {
    let digits = layout.strip_prefix(['.', ','])?;
    let digit = digits.chars().next().filter(|digit| matches!(digit, '0' | '9'))?;
    let rest = digits.trim_start_matches(digit);
    let mut text = format!("{}{:09}", &layout[..1], time.nanosecond());
    text.truncate(layout.len() - rest.len());
    if digit == '9' {
        text.truncate(text.trim_end_matches(['0', '.', ',']).len());
    }
    (!rest.starts_with(|c: char| c.is_ascii_digit())).then_some((text, rest))
}
