//! `cronclave version`: the version of the program and of its time zone database.

/// Returns the output of `cronclave version`.
pub(crate) fn text() -> String {
    format!("cronclave {}\n", long())
}

/// Returns the versions without the name of the program, which clap adds.
pub(crate) fn long() -> String {
    let (version, zones) = (env!("CARGO_PKG_VERSION"), cronclave_schedule::TZ_VERSION);
    format!("{version}\ntime zone database {zones}")
}
