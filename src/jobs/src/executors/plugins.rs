//! Plugins of Dkron, which are further executors and processors: [`Plugins`].
//!
//! Each node lists the plugins that it has in its tag [`TAG`]. So a server can tell a plugin from a
//! misspelt name when a job is saved.

use std::collections::BTreeSet;

use super::info::{ExecutorInfo, Starts};
use crate::collections::insertion::InsertAll as _;

/// The tag of a node with its plugins, as in `executor-ssh,processor-teams`.
pub const TAG: &str = "dkron_plugins";

/// The longest name of a plugin, in bytes. Names are sent to all nodes.
pub const NAME_LEN_MAX: usize = 48;

pub(super) static INFO: ExecutorInfo = ExecutorInfo {
    name: "plugin",
    title: "Run the plugin",
    starts: Starts::Process,
    main_setting: "command",
    fields: &[],
    has_own_settings: true,
    added_to_dkron: Some(&[]),
    // Only the plugin knows its settings.
    check: |_| Ok(()),
};

/// The kind of a plugin.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum PluginKind {
    /// The plugin runs jobs.
    Executor,
    /// The plugin gets the results of executions, and can change them.
    Processor,
}

impl PluginKind {
    /// Returns the word for the kind in the names of files.
    pub fn as_str(self) -> &'static str {
        match self {
            Self::Executor => "executor",
            Self::Processor => "processor",
        }
    }

    /// Splits a text such as `executor-ssh` into the kind and the name of a plugin.
    pub fn split(text: &str) -> Option<(Self, &str)> {
        let (word, name) = text.split_once('-')?;
        let kind = [Self::Executor, Self::Processor].into_iter().find(|it| it.as_str() == word)?;
        Some((kind, name))
    }

    /// Returns the file name of a plugin, or `None` if no plugin can have this name.
    pub fn file(self, name: &str) -> Option<String> {
        let is_plain = name.chars().all(|c| c.is_ascii_alphanumeric() || "._-".contains(c));
        let is_name = is_plain && (1..=NAME_LEN_MAX).contains(&name.len());
        is_name.then(|| format!("dkron-{}-{name}", self.as_str()))
    }
}

/// The plugins that a job may use.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Plugins {
    /// Any plugin, for callers that do not know the nodes.
    Any,
    /// The plugins of these kinds and names.
    Only(BTreeSet<(PluginKind, String)>),
}

impl Plugins {
    /// No plugin at all.
    pub const NONE: Self = Self::Only(BTreeSet::new());

    /// Returns the plugins of the nodes that have these values of [`TAG`].
    pub fn of_tags<'a>(tags: impl Iterator<Item = &'a str>) -> Self {
        let all = tags.flat_map(|tag| tag.split(',')).filter_map(PluginKind::split);
        Self::Only(all.map(|(kind, name)| (kind, name.to_owned())).insert_all())
    }

    /// Returns whether a job may use this plugin.
    pub fn has(&self, kind: PluginKind, name: &str) -> bool {
        kind.file(name).is_some() && (*self == Self::Any || self.names(kind).contains(name))
    }

    /// Returns the names of the known plugins of a kind.
    pub fn names(&self, kind: PluginKind) -> BTreeSet<&str> {
        let Self::Only(all) = self else { return BTreeSet::new() };
        all.iter().filter(|(its, _)| *its == kind).map(|(_, name)| name.as_str()).insert_all()
    }
}
