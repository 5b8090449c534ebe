use std::fmt::Write as _;

use super::*;

#[test]
fn each_name_stands_once() {
    let mut names: Vec<&str> = KEYS.iter().flat_map(Key::names).collect();
    names.sort_unstable();
    assert!(names.windows(2).all(|pair| pair[0] != pair[1]), "{names:?}");
}

#[test]
fn the_manual_has_every_setting() {
    let mut table = String::from("| setting | default | meaning |\n|---|---|---|\n");
    for key in KEYS.iter().filter(|key| key.standing == Standing::Built) {
        let default = match key.default {
            "" => String::new(),
            default => format!("`{default}`"),
        };
        let text = key.description().replace('|', "\\|");
        writeln!(table, "| `{}` | {default} | {text} |", key.name).unwrap();
    }
    let path = concat!(env!("CARGO_MANIFEST_DIR"), "/../../docs/reference/settings.md");
    let manual = std::fs::read_to_string(path).unwrap();
    let (before, old) = manual.split_at(manual.find("| setting |").unwrap());
    if std::env::var_os("CRONCLAVE_WRITE_DOCS").is_some() {
        std::fs::write(path, format!("{before}{table}")).unwrap();
    } else {
        let how = "make it anew with CRONCLAVE_WRITE_DOCS=1 cargo test the_manual_has_every";
        assert_eq!(old, table, "docs/reference/settings.md has another table: {how}");
    }
}

#[test]
fn names_are_found_as_dkron_finds_them() {
    assert_eq!(find("bootstrap_expect").unwrap().name, "bootstrap-expect");
    assert_eq!(find("Retry-Join").unwrap().name, "retry-join");
    assert_eq!(find("tags").unwrap().name, "tag");
    assert!(find("").is_none());
    assert!(find("nonsense").is_none());
}

#[test]
fn the_nearest_name_is_offered_and_none_for_nonsense() {
    assert_eq!(nearest("retry-jion"), Some("retry-join"));
    assert_eq!(nearest("bootstrap_expects"), Some("bootstrap-expect"));
    assert_eq!(nearest("zzz"), None);
}

#[test]
fn defaults_are_valid() {
    let settings = Settings::default();
    settings.check().unwrap();
    assert_eq!(settings.mail_port.get().unwrap(), 25);
    assert_eq!(settings.mail_tls.get().unwrap(), MailTls::Offered);
}

#[test]
fn check_rejects_wrong_value_unless_its_setting_is_lenient_or_without_effect() {
    let mut settings = Settings::default();
    settings.mail_port.imply("x");
    settings.ui.imply("x");
    settings.check().unwrap();
    settings.output_age.imply("1ms");
    let text = settings.check().unwrap_err().to_string();
    assert!(text.starts_with("output-age: \"1ms\" (from --dev)"), "{text}");
}

#[test]
fn description_has_the_range_of_the_type() {
    let more = |name| &*find(name).unwrap().more;
    assert_eq!(more("rpc-port"), "1 to 65535.");
    assert_eq!(more("log-segment-size"), "64KiB to 1GiB.");
    assert_eq!(more("output-bytes"), "0 to 1TiB. The oldest are deleted first.");
    assert_eq!(more("retry-interval"), "At least 1ms.");
    assert_eq!(more("agent-run-max-retries"), "");
}
