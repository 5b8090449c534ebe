//! Converts the times of cron and anacron to schedules with the same meaning.

/// The smallest and the greatest number of each field.
const RANGES: [(&str, &str); 5] = [("0", "59"), ("0", "23"), ("1", "31"), ("1", "12"), ("0", "6")];

/// The minute of the day at which Debian first starts anacron.
const ANACRON_START: u32 = 7 * 60 + 30;

/// Converts the five fields of cron.
///
/// In cron both day and weekday have to match if either field begins with `*`. Here they have to if
/// either has an item `*` without a step, or if the weekdays begin with `+`.
pub(super) fn of_cron(fields: [&str; 5], notes: &mut Vec<String>) -> String {
    let mut texts = Vec::new();
    for (field, (min, max)) in fields.into_iter().zip(RANGES) {
        let items = field.split(',').map(|item| {
            let (range, step) = item.split_at(item.find('/').unwrap_or(item.len()));
            match range.split_once('~') {
                // A random number of a range, in cronie.
                Some((first, last)) if range != "~" => {
                    let first = if first.is_empty() { min } else { first };
                    let last = if last.is_empty() { max } else { last };
                    format!("H({first}-{last}){step}")
                }
                None if range == "*" && !field.starts_with('*') => format!("{min}-{max}{step}"),
                Some(_) | None => item.to_owned(),
            }
        });
        texts.push(items.collect::<Vec<_>>().join(","));
    }
    let days = [fields[2], fields[4]];
    if days.iter().any(|field| field.starts_with('*')) && !days.contains(&"*") {
        texts[4].insert(0, '+');
        notes.push("both day and weekday have to match, as in cron".to_owned());
    }
    texts.join(" ")
}

/// Converts the five fields of busybox. There the steps of `*` count days from 0, and a day or a
/// weekday has to match unless one of the two fields has all values.
pub(super) fn of_busybox(fields: [&str; 5]) -> String {
    let [minutes, hours, days, months, weekdays] = fields;
    let day = |item: &str| match item.strip_prefix("*/") {
        Some("1") => "*".to_owned(),
        Some(step) => format!("{step}-31/{step}"),
        None => item.to_owned(),
    };
    let days = days.split(',').map(day).collect::<Vec<_>>().join(",");
    let is_all = ["*/1", "0-6", "sun-sat"].iter().any(|it| it.eq_ignore_ascii_case(weekdays));
    format!("{minutes} {hours} {days} {months} {}", if is_all { "*" } else { weekdays })
}

/// Converts a period of anacron, with its `delay` in minutes and the value of `START_HOURS_RANGE`.
/// Returns the schedule and the days between two runs.
pub(super) fn of_anacron(period: &str, delay: u16, hours: Option<&str>) -> Option<(String, u16)> {
    let (dates, days) = match period {
        "1" | "@daily" => ("* * *", 1),
        "7" | "@weekly" => ("* * sun", 7),
        "@monthly" => ("1 * *", 31),
        "@yearly" | "@annually" => ("1 1 *", 366),
        _ => {
            let days = period.parse().ok().filter(|days| *days > 0)?;
            return Some((format!("@every {days}d"), days));
        }
    };
    let hour = hours.and_then(|hours| hours.split('-').next()?.trim().parse::<u8>().ok());
    let start = hour.map_or(ANACRON_START, |hour| u32::from(hour) * 60) + u32::from(delay);
    Some((format!("{} {} {dates}", start % 60, start / 60 % 24), days))
}
