//! Reads time zone rules from a folder of TZif files, such as `/usr/share/zoneinfo`.

use std::collections::BTreeMap;
use std::fs::{self, File};
use std::io::Read;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::{SystemTime, UNIX_EPOCH};

use cronclave_base::codec::text_encoding;
use cronclave_schedule::{TZ_VERSION, ZONE_RULES_LEN_MAX, ZoneRules};

/// The usual folder of the machine's rules.
const USUAL: &str = "/usr/share/zoneinfo";

/// Files that name the release, each with the text before it: that of `zic`, that of macOS and
/// FreeBSD, and that of IANA's archives.
const VERSION_FILES: [(&str, &str); 3] =
    [(SOURCE, "# version "), ("+VERSION", ""), ("version", "")];

/// The text from which the files were made. It lists the other names of zones too.
const SOURCE: &str = "tzdata.zi";

/// Entries that repeat the zones, with and without leap seconds, or are a setting of the machine.
const LEFT_OUT: [&str; 4] = ["posix", "right", "localtime", "posixrules"];

/// Maximum number of entries in a folder with all its subfolders. A database has about 700.
const ENTRIES_MAX: usize = 10_000;

/// Maximum number of parts of a zone's name. `America/Argentina/Salta` has three.
const DEPTH_MAX: usize = 4;

/// The average length of a year.
const YEAR_SECS: u64 = 31_556_952;

/// The newest rules that a machine has.
#[derive(Debug)]
#[non_exhaustive]
pub struct Newest {
    /// The rules.
    pub rules: Arc<ZoneRules>,
    /// The folder of the rules, or `None` for those that are built in.
    pub folder: Option<PathBuf>,
    /// The reasons why folders that may have newer rules were not used.
    pub warnings: Vec<String>,
}

/// Returns the newest of the built-in rules, those in `TZDIR` and those in the usual folder.
pub fn newest() -> Newest {
    let named = std::env::var_os("TZDIR").filter(|it| !it.is_empty()).map(PathBuf::from);
    newest_of(named.as_deref(), Path::new(USUAL))
}

fn newest_of(named: Option<&Path>, usual: &Path) -> Newest {
    let mut newest = Newest { rules: ZoneRules::built_in(), folder: None, warnings: Vec::new() };
    // Many containers have no database, or one without a version.
    let usual = Some(usual).filter(|usual| version(usual).is_ok());
    for folder in named.into_iter().chain(usual) {
        let known = newest.rules.version();
        let is_older = |it: String| it == known || newest.rules.is_newer_than(&it);
        if version(folder).is_ok_and(is_older) {
            continue;
        }
        match read(folder) {
            Ok(rules) if rules.is_newer_than(known) => {
                (newest.rules, newest.folder) = (rules, Some(folder.to_owned()));
            }
            Ok(_) => {}
            Err(error) => newest.warnings.push(error),
        }
    }
    newest
}

/// Reads the rules in `folder`. Zones that it lacks get the built-in rules.
///
/// # Errors
/// If the folder cannot be read, names no release, or has a damaged file.
pub fn read(folder: &Path) -> Result<Arc<ZoneRules>, String> {
    let read = || {
        let version = version(folder)?;
        let mut zones = files(folder)?;
        add_links(folder, &mut zones);
        let zones = zones.into_iter().map(|(name, tzif)| (name, tzif.into())).collect();
        let rules = Arc::new(ZoneRules::new(&version, zones)?);
        rules.check_year(this_year())?;
        rules.completed_by(&ZoneRules::built_in())
    };
    read().map_err(|why| format!("cannot use the time zone rules in {}: {why}", folder.display()))
}

fn this_year() -> i32 {
    let since = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default();
    i32::try_from(1970 + since.as_secs() / YEAR_SECS).unwrap_or(i32::MAX - 1)
}

fn version(folder: &Path) -> Result<String, String> {
    fs::read_dir(folder).map_err(|error| error.to_string())?;
    let of_file = |(name, prefix): (&str, &str)| {
        let text = text(&folder.join(name))?;
        let version = text.lines().next()?.strip_prefix(prefix)?.trim();
        Some(version.to_ascii_lowercase()).filter(|it| !it.is_empty() && it != "unknown")
    };
    VERSION_FILES.into_iter().find_map(of_file).ok_or_else(|| {
        format!("no file names their release: write it, such as {TZ_VERSION}, into +VERSION there")
    })
}

fn text(path: &Path) -> Option<String> {
    Some(String::from_utf8_lossy(&text_encoding::plain(&start_of(path).ok()?)).into_owned())
}

/// Reads a regular file, up to one byte more than all rules may have.
fn start_of(path: &Path) -> std::io::Result<Vec<u8>> {
    let mut bytes = Vec::new();
    if fs::metadata(path)?.is_file() {
        File::open(path)?.take(ZONE_RULES_LEN_MAX as u64 + 1).read_to_end(&mut bytes)?;
    }
    Ok(bytes)
}

/// Returns the TZif files in `folder` and below, by their names.
fn files(folder: &Path) -> Result<BTreeMap<String, Vec<u8>>, String> {
    let built_in = ZoneRules::built_in();
    let (mut zones, mut open, mut entries, mut len) = (BTreeMap::new(), vec![String::new()], 0, 0);
    while let Some(prefix) = open.pop() {
        let failed = |error: std::io::Error| format!("{prefix}: {error}");
        for entry in fs::read_dir(folder.join(&prefix)).map_err(failed)? {
            let entry = entry.map_err(failed)?;
            let name = format!("{prefix}{}", entry.file_name().to_string_lossy());
            entries += 1;
            if entries > ENTRIES_MAX || len > 4 * ZONE_RULES_LEN_MAX {
                return Err("it has far more files than a time zone database".to_owned());
            }
            if LEFT_OUT.contains(&name.as_str()) || name.contains('.') {
                continue;
            }
            if entry.path().is_dir() {
                open.extend((name.split('/').count() < DEPTH_MAX).then(|| format!("{name}/")));
                continue;
            }
            match start_of(&entry.path()) {
                // The file of a known zone is kept in any case, so that damage is reported.
                Ok(file) if file.starts_with(b"TZif") || built_in.names().any(|it| it == name) => {
                    len += file.len();
                    zones.insert(name, file);
                }
                Ok(_) => {}
                // A link to a zone of a package that is not installed.
                Err(error) if error.kind() == std::io::ErrorKind::NotFound => {}
                Err(error) => return Err(format!("{name}: {error}")),
            }
        }
    }
    if zones.is_empty() {
        return Err("it has no TZif files: compile the sources with zic".to_owned());
    }
    Ok(zones)
}

/// Adds the other names of zones that have no file. Debian and Ubuntu have `US/Pacific` and the
/// like in a package of their own.
fn add_links(folder: &Path, zones: &mut BTreeMap<String, Vec<u8>>) {
    for line in text(&folder.join(SOURCE)).unwrap_or_default().lines() {
        if let ["L" | "Link", target, name] = line.split_whitespace().collect::<Vec<_>>()[..]
            && !zones.contains_key(name)
            && let Some(file) = zones.get(target).cloned()
        {
            zones.insert(name.to_owned(), file);
        }
    }
}

#[cfg(test)]
mod tests {
    use cronclave_base::time::Wall;
    use cronclave_schedule::Zones;

    use super::*;

    /// Returns a folder in which Vancouver is always `hours` behind UTC.
    fn folder(version: &str, hours: i32) -> tempfile::TempDir {
        let file = cronclave_core::fuzzing::zone_rules::tzif(-hours * 3_600);
        let dir = tempfile::tempdir().unwrap();
        fs::create_dir(dir.path().join("America")).unwrap();
        fs::write(dir.path().join("America/Vancouver"), file).unwrap();
        let source = format!("# version {version}\nL America/Vancouver Canada/Pacific\n");
        fs::write(dir.path().join(SOURCE), source).unwrap();
        dir
    }

    fn later(letters: &str) -> String {
        format!("{}{letters}", &TZ_VERSION[..4])
    }

    fn hours(rules: &Arc<ZoneRules>, zone: &str) -> i32 {
        let zone = Zones::of(Arc::clone(rules)).get(zone).unwrap();
        zone.local(Wall::from_secs(1_900_000_000)).offset().local_minus_utc() / 3_600
    }

    #[test]
    fn newest_release_is_chosen_wherever_it_is() {
        let (old, new, newer) =
            (folder("2020a", 1), folder(&later("z"), 2), folder(&later("za"), 3));
        let none = Path::new("/nonexistent");
        for (named, usual, offset) in [
            (None, none, -7),
            (Some(old.path()), none, -7),
            (Some(old.path()), new.path(), -2),
            (Some(newer.path()), new.path(), -3),
            (Some(new.path()), newer.path(), -3),
        ] {
            let found = newest_of(named, usual);
            assert_eq!(hours(&found.rules, "America/Vancouver"), offset, "{named:?} {usual:?}");
            assert_eq!(found.warnings, [""; 0]);
        }
        assert_eq!(newest_of(Some(none), none).warnings.len(), 1);
    }

    #[test]
    fn missing_names_follow_their_links_or_the_built_in_rules() {
        let rules = read(folder(&later("z"), 2).path()).unwrap();
        assert_eq!((hours(&rules, "Canada/Pacific"), hours(&rules, "Asia/Tokyo")), (-2, 9));
    }

    #[test]
    fn version_file_is_read_as_windows_saves_it() {
        let dir = folder("unknown", 2);
        assert!(read(dir.path()).unwrap_err().contains("into +VERSION"));
        let text: Vec<u8> = "\u{feff}2026A\r\n".encode_utf16().flat_map(u16::to_le_bytes).collect();
        fs::write(dir.path().join("+VERSION"), text).unwrap();
        assert_eq!(read(dir.path()).unwrap().version(), "2026a");
    }

    #[test]
    fn damaged_file_or_future_release_is_refused() {
        assert!(read(folder("2999a", 2).path()).unwrap_err().contains("in the future"));
        for content in [&b"TZif2"[..], b""] {
            let dir = folder(&later("z"), 2);
            fs::write(dir.path().join("America/Denver"), content).unwrap();
            let found = newest_of(None, dir.path());
            assert_eq!(found.rules.version(), TZ_VERSION);
            assert!(found.warnings.concat().contains("America/Denver is damaged"), "{found:?}");
        }
    }
}
