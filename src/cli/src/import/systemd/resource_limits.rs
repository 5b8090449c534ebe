//! Converts settings such as `LimitNOFILE` to options of `prlimit`.

use super::unit::{Unit, span};
use crate::import::shell_text::is_among;

/// The shell function `limit`, which adds an option to `$_limits`. As systemd does, it takes the
/// highest possible limit if the wanted one is not allowed.
const LIMIT: &str = include_str!("limit.sh");

/// The command that starts a program with the limits.
pub(super) const PRLIMIT: &str = "prlimit $_limits --";

/// The resources that are measured in bytes.
const SIZES: &str = "AS CORE DATA FSIZE MEMLOCK MSGQUEUE RSS STACK";

/// All other resources.
const OTHERS: &str = "CPU LOCKS NICE NOFILE NPROC RTPRIO RTTIME SIGPENDING";

/// Returns the lines that prepare [`PRLIMIT`]; nothing if the service has no valid limit.
pub(super) fn take(service: &mut Unit) -> String {
    let lines = SIZES.split(' ').chain(OTHERS.split(' ')).filter_map(|resource| {
        service.take_as(&format!("Limit{resource}"), |text| {
            let (soft, hard) = text.split_once(':').unwrap_or((text, text));
            let (soft, hard) = (number(resource, soft)?, number(resource, hard)?);
            let shown = |it| i64::try_from(it).map_or("unlimited".to_owned(), |it| it.to_string());
            let name = resource.to_ascii_lowercase();
            (soft <= hard).then(|| format!("limit {name} {} {}\n", shown(soft), shown(hard)))
        })
    });
    let lines: String = lines.collect();
    if lines.is_empty() { lines } else { format!("{LIMIT}{lines}") }
}

/// Returns a limit in the unit of the kernel.
fn number(resource: &str, text: &str) -> Option<u64> {
    match resource {
        _ if text.is_empty() => None,
        "NICE" if text.starts_with(['+', '-']) => {
            let nice = text.parse::<i64>().ok().filter(|it| (-20..20).contains(it))?;
            u64::try_from(20 - nice).ok()
        }
        "NICE" => text.parse().ok().filter(|it| *it <= 40),
        _ if text == "infinity" => Some(u64::MAX),
        "CPU" => Some(span(text)?.ceil() as u64),
        "RTTIME" => text.parse().ok().or_else(|| Some((span(text)? * 1e6).round() as u64)),
        _ if is_among(resource, SIZES) => text.parse().ok().or_else(|| {
            let mut units = "BKMGTPE".chars().zip(0..);
            let (count, power) =
                units.find_map(|(it, power)| Some((text.strip_suffix(it)?, power)))?;
            let count = count.trim_end().parse::<f64>().ok().filter(|it| *it >= 0.0)?;
            Some((count * 1024_f64.powi(power)) as u64)
        }),
        _ => text.parse().ok(),
    }
}
