//! Finds the plugins of a node: [`PluginDirs`].

use std::collections::{BTreeMap, BTreeSet};
use std::io::ErrorKind;
use std::path::{Path, PathBuf};
use std::{env, fs};

use cronclave_jobs::executors::plugins::{NAME_LEN_MAX, PluginKind, TAG};
use cronclave_jobs::executors::{Executor, Named};
use nix::unistd::{AccessFlags, access};

/// Dkron's directory for plugins.
const DKRON_DIR: &str = "/etc/dkron/plugins";

/// Number of plugins that a node offers. Their names are sent to all nodes.
const PLUGINS_MAX: usize = 64;

/// The directories with plugins. If several have the same plugin, the first one counts.
#[derive(Clone, Debug, Default)]
pub struct PluginDirs(pub Vec<PathBuf>);

impl PluginDirs {
    /// Returns the directories in which Dkron looks: that of the program, `plugins` beside the
    /// configuration file, and its default.
    pub fn new(config_file: Option<&Path>) -> Self {
        let program = env::current_exe().ok().and_then(|path| Some(path.parent()?.to_owned()));
        let config = config_file.map(|file| file.with_file_name("plugins"));
        let mut dirs: Vec<_> =
            program.into_iter().chain(config).chain([DKRON_DIR.into()]).collect();
        dirs.dedup();
        Self(dirs)
    }

    /// Returns whether there is a plugin of this name, of any kind.
    pub fn has(&self, name: &str) -> bool {
        let kinds = [PluginKind::Executor, PluginKind::Processor];
        kinds.into_iter().any(|kind| self.find(kind, name).is_some())
    }

    /// Returns the program of a plugin.
    pub(super) fn find(&self, kind: PluginKind, name: &str) -> Option<PathBuf> {
        let file = kind.file(name)?;
        self.0.iter().map(|dir| dir.join(&file)).find(|path| is_program(path))
    }

    /// Returns the `tags` of a node with the one that lists its plugins. Logs each plugin, and each
    /// file that cannot be used as one.
    pub fn tagged(&self, mut tags: BTreeMap<String, String>) -> BTreeMap<String, String> {
        let mut found = BTreeSet::new();
        for path in self.0.iter().flat_map(|dir| files(dir)) {
            let entry = path.file_name().and_then(|name| name.to_str()?.strip_prefix("dkron-"));
            let Some((kind, name)) = entry.and_then(PluginKind::split) else { continue };
            let is_built_in = match kind {
                PluginKind::Executor => Executor::of(name) != Executor::Plugin,
                PluginKind::Processor => Named::keys_of(name).is_some(),
            };
            let reason = if is_built_in {
                format!("the built-in {} {name} is used instead", kind.as_str())
            } else if kind.file(name).is_none() {
                format!("its name must have 1 to {NAME_LEN_MAX} letters, digits, '.', '_' or '-'")
            } else if !is_program(&path) {
                "the account of the agent cannot execute it".to_owned()
            } else if found.len() == PLUGINS_MAX {
                format!("a node can have at most {PLUGINS_MAX} plugins")
            } else {
                if found.insert(format!("{}-{name}", kind.as_str())) {
                    tracing::info!(?path, "found a plugin");
                }
                continue;
            };
            tracing::warn!(?path, reason, "a plugin is ignored");
        }
        if !found.is_empty() {
            tags.insert(TAG.to_owned(), Vec::from_iter(found).join(","));
        }
        tags
    }
}

fn files(dir: &Path) -> BTreeSet<PathBuf> {
    let entries = fs::read_dir(dir).inspect_err(|error| {
        if error.kind() != ErrorKind::NotFound {
            tracing::warn!(?dir, %error, "cannot look for plugins");
        }
    });
    entries.into_iter().flatten().flatten().map(|entry| entry.path()).collect()
}

fn is_program(path: &Path) -> bool {
    path.is_file() && access(path, AccessFlags::X_OK).is_ok()
}
