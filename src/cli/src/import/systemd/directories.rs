//! [`Directories`]: those that systemd creates for a service, such as its `CacheDirectory`.

use super::unit::{Unit, flag};
use super::words;
use crate::import::differences::Differences;
use crate::import::shell_text::quoted;

/// The first word of each setting, with the directory below which it creates others.
const KINDS: [(&str, &str); 5] = [
    ("Runtime", "/run"),
    ("State", "/var/lib"),
    ("Cache", "/var/cache"),
    ("Logs", "/var/log"),
    ("Configuration", "/etc"),
];

/// The shell function `directory PATH MODE`, which gives a directory to `$_owner`. As in systemd,
/// its content changes the owner only if the directory itself has another one.
pub(super) const CREATE: &str = "directory() { mkdir -p \"$1\" && chmod \"$2\" \"$1\" && \
    { [ \"$(stat -c %u:%g \"$1/\")\" = \"$_owner\" ] || \
    chown -R \"$_owner\" \"$1/\"; } || exit; }\n";

/// The directories of a service.
#[derive(Debug, Default)]
pub(super) struct Directories {
    /// The lines that create them with [`CREATE`].
    pub(super) creation: String,
    /// The lines that remove those that last for one run.
    pub(super) removal: String,
    /// The variables with their paths, as values of `Environment`.
    pub(super) variables: Vec<(String, String)>,
}

impl Directories {
    /// Takes the settings of a system unit. For user units the places depend on the version of
    /// systemd, so their settings remain.
    pub(super) fn take(service: &mut Unit, differences: &mut Differences) -> Result<Self, String> {
        let mut all = Self::default();
        if service.user.is_some() {
            return Ok(all);
        }
        let is_kept =
            service.take("RuntimeDirectoryPreserve").is_some_and(|it| flag(&it) == Some(true));
        for (kind, top) in KINDS {
            let key = format!("{kind}Directory");
            let mode = service.take(&format!("{key}Mode"));
            let mode = mode.and_then(|it| u16::from_str_radix(&it, 8).ok()).unwrap_or(0o755);
            let mut paths = Vec::new();
            for word in words::split(&service.take_all(&key).join(" "))?.concat() {
                let name = words::fixed(&word, service)?;
                let name = name.trim_end_matches('/');
                if name.contains(':') || name.split('/').any(|it| ["", ".", ".."].contains(&it)) {
                    differences
                        .add(&key, format!("{word} is not a plain name, and is not created"));
                    continue;
                }
                let path = quoted(&format!("{top}/{name}"));
                all.creation.push_str(&match kind {
                    "Configuration" => format!("mkdir -p -m {mode:o} {path} || exit\n"),
                    _ => format!("directory {path} {mode:o}\n"),
                });
                if kind == "Runtime" && !is_kept {
                    all.removal.push_str(&format!("rm -rf {path}\n"));
                }
                paths.push(format!("{top}/{}", name.replace('%', "%%")));
            }
            if !paths.is_empty() {
                all.variables.push((format!("{}_DIRECTORY", kind.to_uppercase()), paths.join(":")));
            }
        }
        Ok(all)
    }
}
