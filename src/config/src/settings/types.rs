//! The types of settings, each with its checks and bounds.

use std::collections::BTreeMap;
use std::fmt::Display;
use std::marker::PhantomData;
use std::path::PathBuf;
use std::str::FromStr;
use std::sync::Arc;
use std::time;

use chrono_tz::{TZ_VARIANTS, Tz};
use cronclave_core::node::config::NODE_TAGS;
use cronclave_net::trust::{JoinToken, parse_key};
use cronclave_net::tunnel::ServerUrl;
use cronclave_process::exit::ExitError;
use cronclave_schedule::values::{self, ValueError};
use cronclave_schedule::{ScheduleError, parse_zone};

use super::key::{Kind, nearest_of};
use super::value::{Found, Raw, Setting, Type, split_list};

pub(super) const KIB: u64 = 1 << 10;
pub(super) const MIB: u64 = 1 << 20;
pub(super) const GIB: u64 = 1 << 30;
pub(super) const TIB: u64 = 1 << 40;
pub(super) const MILLISECOND: u64 = 1;
pub(super) const SECOND: u64 = 1_000;
/// Maximum of a [`Count`]: out of reach, and far from an overflow.
const COUNT_MAX: u64 = u64::MAX >> 8;
/// Maximum number of [`ServerUrls`]. An agent may have to wait for each in turn.
const URLS_MAX: usize = 64;

/// Defines types without parameters: `Name as Kind => Value = function that reads it;`.
macro_rules! types {
    ($($(#[$doc:meta])+ $name:ident as $kind:ident => $value:ty = $read:expr;)+) => {$(
        $(#[$doc])+
        pub struct $name;

        impl Type for $name {
            const KIND: Kind = Kind::$kind;
            type Value = $value;

            fn read(found: &Found) -> Result<$value, ExitError> {
                let read: fn(&Found) -> Result<$value, ExitError> = $read;
                read(found)
            }
        }
    )+};
}

types! {
    /// `true` or `false`.
    Switch as Switch => bool = |it| values::boolean(it.trimmed()).map_err(|error| {
        it.wrong(error.expected())
    });
    /// Any text.
    Text as Text => String = |it| Ok(it.trimmed().to_owned());
    /// A list of texts.
    List as List => Vec<String> = |it| Ok(it.entries().to_vec());
    /// A list of what is allowed, without blank entries.
    AllowList as AllowList => Arc<[String]> = |it| {
        let entries = it.entries().iter().map(|entry| entry.trim());
        Ok(entries.filter(|entry| !entry.is_empty()).map(str::to_owned).collect())
    };
    /// URLs of the HTTP API of servers.
    ServerUrls as List => Vec<ServerUrl> = |it| {
        let entries = it.entries().iter().filter(|entry| !entry.trim().is_empty());
        let count = entries.clone().count();
        if count > URLS_MAX {
            let right = format!("at most {URLS_MAX} URLs");
            return Err(it.wrong_part(&format!("{count} URLs"), right));
        }
        entries.map(|url| url.parse().map_err(|right| it.wrong_part(url, right))).collect()
    };
    /// Tags of a node, as a map or as a list of `key=value`.
    Tags as Tags => BTreeMap<String, String> = tags;
    /// The name of a time zone.
    Zone as Zone => Tz = zone;
    /// A duration, or `unlimited` for the longest one.
    Timeout as Timeout => time::Duration = |it| match it.trimmed() {
        "unlimited" => Ok(time::Duration::MAX),
        _ => Duration::<0>::read(it).map_err(|_| it.wrong("unlimited, or a duration such as 30s")),
    };
    /// A port, or nothing, for which Dkron writes 0.
    OptionalPort as Number => Option<u16> = |it| match it.trimmed() {
        "" | "0" => Ok(None),
        _ => Port::read(it).map(Some),
    };
    /// An encryption key in base64, or nothing.
    EncryptionKey as Text => Option<Vec<u8>> = |it| it.parsed(parse_key);
    /// A join token, or nothing.
    Token as Text => Option<JoinToken> = |it| it.parsed(str::parse);
    /// One character, the word `space`, or nothing.
    Separator as Text => Option<char> = |it| match it.written() {
        "" => Ok(None),
        word if word.eq_ignore_ascii_case("space") => Ok(Some(' ')),
        text => text.parse().map(Some).map_err(|_| it.wrong("one character, or the word space")),
    };
}

impl Setting<Text> {
    /// Returns the text without surrounding white space.
    pub fn text(&self) -> &str {
        self.trimmed()
    }

    /// Returns the text with its surrounding white space.
    pub fn untrimmed(&self) -> &str {
        self.written()
    }

    /// Returns the text, unless it is empty.
    pub fn optional(&self) -> Option<&str> {
        Some(self.text()).filter(|text| !text.is_empty())
    }

    /// Returns the text as a path, unless it is empty.
    pub fn path(&self) -> Option<PathBuf> {
        self.optional().map(PathBuf::from)
    }

    /// Returns the text as a URL without query and fragment, and with one `/` at its end.
    pub fn url(&self, example: &str) -> Result<String, ExitError> {
        let text = self.text().split(['?', '#']).next().unwrap_or_default().trim_end_matches('/');
        match ["http://", "https://"].iter().any(|scheme| text.starts_with(scheme)) {
            true => Ok(format!("{text}/")),
            false => Err(self.wrong(format_args!("a URL such as {example}"))),
        }
    }
}

impl Setting<List> {
    /// Returns the entries.
    pub fn list(&self) -> &[String] {
        self.entries()
    }
}

/// A whole number from `MIN` to `MAX`.
pub struct Number<T, const MIN: u64, const MAX: u64>(PhantomData<T>);
/// A port.
pub type Port = Number<u16, 1, 65_535>;
/// A whole number without bounds that matter.
pub type Count = Number<u64, 0, COUNT_MAX>;

impl<T: TryFrom<u64>, const MIN: u64, const MAX: u64> Type for Number<T, MIN, MAX> {
    const KIND: Kind = Kind::Number;
    type Value = T;

    fn read(found: &Found) -> Result<T, ExitError> {
        let number = values::whole_number(found.trimmed()).ok();
        let number = number.filter(|it| (MIN..=MAX).contains(it)).and_then(|it| it.try_into().ok());
        number.ok_or_else(|| found.wrong(format_args!("a whole number from {MIN} to {MAX}")))
    }

    fn range() -> Option<String> {
        (MAX != COUNT_MAX).then(|| format!("{MIN} to {MAX}."))
    }
}

/// A size from `MIN` to `MAX` bytes.
pub struct Size<const MIN: u64, const MAX: u64>;

impl<const MIN: u64, const MAX: u64> Type for Size<MIN, MAX> {
    type Value = u64;

    fn read(found: &Found) -> Result<u64, ExitError> {
        let right = ValueError::SIZE.expected();
        let size = values::size(found.trimmed()).ok().filter(|it| (MIN..=MAX).contains(it));
        size.ok_or_else(|| found.wrong(format_args!("{right}, from {MIN} to {MAX} bytes")))
    }

    fn range() -> Option<String> {
        let [min, max] = [MIN, MAX].map(|bytes| {
            let mut units = [(TIB, "TiB"), (GIB, "GiB"), (MIB, "MiB"), (KIB, "KiB")].into_iter();
            let unit = units.find(|(unit, _)| bytes > 0 && bytes % unit == 0);
            let (unit, name) = unit.unwrap_or((1, ""));
            format!("{}{name}", bytes / unit)
        });
        Some(format!("{min} to {max}."))
    }
}

/// A duration of at least `MIN` milliseconds.
pub struct Duration<const MIN: u64>;

impl<const MIN: u64> Type for Duration<MIN> {
    const KIND: Kind = Kind::Duration;
    type Value = time::Duration;

    fn read(found: &Found) -> Result<Self::Value, ExitError> {
        let (min, right) = (time::Duration::from_millis(MIN), ValueError::DURATION.expected());
        match values::duration_with_unit(found.trimmed()) {
            Ok(duration) if duration >= min => Ok(duration),
            Ok(_) => Err(found.wrong(format_args!("{right}, at least {min:?}"))),
            Err(_) => Err(found.wrong(right)),
        }
    }

    fn range() -> Option<String> {
        (MIN > 0).then(|| format!("At least {:?}.", time::Duration::from_millis(MIN)))
    }
}

/// One of the words that `T` reads, in any case.
pub struct Word<T>(PhantomData<T>);

impl<T: FromStr<Err: Display>> Type for Word<T> {
    type Value = T;

    fn read(found: &Found) -> Result<T, ExitError> {
        found.trimmed().to_ascii_lowercase().parse().map_err(|right: T::Err| found.wrong(right))
    }
}

/// When mail is sent over TLS.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum MailTls {
    /// Never.
    Off,
    /// If the mail server offers it.
    Offered,
    /// Always.
    Required,
}

impl FromStr for MailTls {
    type Err = &'static str;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        match text {
            // Tools that write YAML turn `off` into `false`.
            "off" | "false" => Ok(Self::Off),
            "offered" => Ok(Self::Offered),
            "required" => Ok(Self::Required),
            _ => Err("off, offered or required"),
        }
    }
}

fn zone(found: &Found) -> Result<Tz, ExitError> {
    parse_zone(found.trimmed()).map_err(|error| {
        let near = if let ScheduleError::UnknownZone { near, .. } = error { near } else { None };
        // A name that looks like an offset may have another one.
        let names = TZ_VARIANTS.iter().map(|zone| zone.name()).filter(|it| !it.contains("GMT"));
        let near = near.or_else(|| nearest_of(found.trimmed(), names));
        let hint = near.map(|name| format!("; did you mean {name}?")).unwrap_or_default();
        found.wrong(format_args!("the name of a time zone, such as UTC or Europe/Berlin{hint}"))
    })
}

fn tags(found: &Found) -> Result<BTreeMap<String, String>, ExitError> {
    let mut tags = if let Raw::Map(map) = &found.value { map.clone() } else { BTreeMap::new() };
    for entry in found.entries() {
        // Dkron splits at commas. If the parts are not all pairs, the commas belong to a value.
        let parts = split_list(entry);
        let are_pairs = parts.len() > 1 && parts.iter().all(|part| part.contains('='));
        for pair in if are_pairs { parts } else { vec![entry.clone()] } {
            let split = pair.split_once('=');
            let (key, value) = split.ok_or_else(|| found.wrong_part(&pair, "key=value"))?;
            tags.insert(key.trim().to_owned(), value.trim().to_owned());
        }
    }
    for (key, value) in &tags {
        let wrong = |right: &str| Err(found.wrong_part(&format!("{key}={value}"), right));
        if key.is_empty() || key.contains('=') || key.contains(char::is_control) {
            return wrong("key=value, with a key that is not empty");
        }
        if NODE_TAGS.contains(&key.as_str()) {
            let own = NODE_TAGS.join(", ");
            return wrong(&format!("another key: every node sets {own} itself"));
        }
    }
    Ok(tags)
}
