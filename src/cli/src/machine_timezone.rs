//! Finds the time zone of this machine, to warn that jobs do not use it.

use std::fs;
use std::path::Path;

/// Returns the time zone in the variable `TZ`, or else in the system's configuration. `None` if it
/// is unknown, or UTC under any name.
pub(crate) fn of_machine(variable: Option<&str>) -> Option<String> {
    let link = fs::read_link("/etc/localtime").ok();
    let file = fs::read_to_string("/etc/timezone").ok();
    choose(variable, link.as_deref(), file.as_deref())
}

fn choose(variable: Option<&str>, link: Option<&Path>, file: Option<&str>) -> Option<String> {
    let of_path = |path: &str| path.split_once("zoneinfo/").map(|(_, name)| name.to_owned());
    let by_variable = variable.map(|text| {
        let text = text.trim_start_matches(':');
        of_path(text).unwrap_or_else(|| text.to_owned())
    });
    let by_system = || {
        let linked = link.and_then(Path::to_str).and_then(of_path);
        linked.or_else(|| file.map(|text| text.trim().to_owned()))
    };
    let name = by_variable.or_else(by_system)?;
    let name = name.strip_prefix("posix/").unwrap_or(&name);
    let zone = cronclave_schedule::parse_zone(name).ok()?;
    let utc = ["UTC", "UCT", "GMT", "GMT0", "GMT+0", "GMT-0", "Greenwich", "Universal", "Zulu"];
    let is_utc = utc.contains(&zone.name().trim_start_matches("Etc/"));
    (!is_utc).then(|| zone.name().to_owned())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_variable_comes_before_the_system() {
        let link = Some(Path::new("/usr/share/zoneinfo/Europe/Berlin"));
        let berlin = Some("Europe/Berlin".to_owned());
        assert_eq!(choose(None, link, None), berlin);
        assert_eq!(choose(None, Some(Path::new("../usr/share/zoneinfo/Etc/UTC")), None), None);
        assert_eq!(choose(None, None, Some("Europe/Berlin\n")), berlin);
        assert_eq!(choose(Some(":Asia/Tokyo"), link, None).as_deref(), Some("Asia/Tokyo"));
        assert_eq!(choose(Some("UTC"), link, None), None);
        assert_eq!(choose(Some("CST6CDT,M3.2.0"), None, None), None, "it has no name");
        assert_eq!(choose(None, None, None), None);
    }
}
