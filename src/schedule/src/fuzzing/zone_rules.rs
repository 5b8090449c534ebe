//! Invented time zone rules, for tests, simulations and fuzz targets.

use std::sync::Arc;

use crate::ZoneRules;

/// Returns a TZif file of a zone that is always `secs` seconds ahead of UTC.
pub fn tzif(secs: i32) -> Vec<u8> {
    // The counts say: one kind of local time, and four bytes for its name.
    let counts = [0, 0, 0, 0, 1, 4].map(i32::to_be_bytes).concat();
    let part = [b"TZif2", &[0; 15][..], &counts, &secs.to_be_bytes(), b"\0\0XXX\0"].concat();
    let (sign, all) = (if secs > 0 { '-' } else { '+' }, secs.abs());
    let rule = format!("\nXXX{sign}{}:{:02}:{:02}\n", all / 3_600, all / 60 % 60, all % 60);
    [&part[..], &part, rule.as_bytes()].concat()
}

/// Returns the release `version` with one zone, which is always `secs` seconds ahead of UTC.
///
/// # Panics
/// If the version, the name or the offset is not valid.
pub fn fixed_offset(version: &str, zone: &str, secs: i32) -> Arc<ZoneRules> {
    let zones = [(zone.to_owned(), tzif(secs).into())];
    Arc::new(ZoneRules::new(version, zones.into()).expect("the invented rules are valid"))
}
