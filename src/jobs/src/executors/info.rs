//! What the program has to know of an executor: [`ExecutorInfo`]. Each executor's file has one.

use super::values::{Config, Quoted, SettingsError};

/// Properties of an executor.
#[derive(Debug)]
pub(super) struct ExecutorInfo {
    /// The name of the executor in a job.
    pub(super) name: &'static str,
    /// What a job with this executor does, as in "Run a command".
    pub(super) title: &'static str,
    /// What a run starts.
    pub(super) starts: Starts,
    /// The setting that says best what a job does, for lists.
    pub(super) main_setting: &'static str,
    /// All settings, those that most jobs have first.
    pub(super) fields: &'static [Field],
    /// Whether a job can have settings that are not in `fields`.
    pub(super) has_own_settings: bool,
    /// If Dkron has the executor: the settings that a job of Dkron lacks to run here as it ran
    /// there.
    pub(super) added_to_dkron: Option<&'static [(&'static str, &'static str)]>,
    /// Checks the settings of a job that is to be saved.
    pub(super) check: fn(&Config) -> Result<(), SettingsError>,
}

impl ExecutorInfo {
    /// Checks that `config` contains only settings that the executor knows.
    pub(super) fn check_keys(&self, config: &Config) -> Result<(), SettingsError> {
        let is_known = |key: &&String| self.fields.iter().any(|field| field.name == **key);
        let Some(key) = config.keys().find(|key| !is_known(key)) else { return Ok(()) };
        let mut known: Vec<&str> = self.fields.iter().map(|field| field.name).collect();
        known.sort_unstable();
        let (key, executor, known) = (Quoted::new(key), self.name, known.join(", "));
        Err(SettingsError::UnknownKey { key, executor, known })
    }
}

/// What a run starts.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Starts {
    /// A process of the agent.
    Process,
    /// A container, which another program runs.
    Container,
    /// A request to a server. Nothing goes on when the agent is killed.
    Request,
}

/// A setting of an executor, as a form shows it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Field {
    /// The name of the setting.
    pub name: &'static str,
    /// The name for people.
    pub label: &'static str,
    /// The kind of its values.
    pub kind: FieldKind,
    /// An explanation; may be empty.
    pub help: &'static str,
    /// An example of a value; may be empty.
    pub example: &'static str,
    /// The value in the form for a new job; may be empty.
    pub preset: &'static str,
    /// Whether each job needs the setting.
    pub is_required: bool,
    /// Whether few jobs need the setting, so that a form shows it only on request.
    pub is_rare: bool,
}

/// The kind of the values of a setting.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum FieldKind {
    /// A short text.
    Line,
    /// A text with several lines. The number is the usual one.
    Text(u8),
    /// `true`, or `false` by default.
    Flag,
    /// One of these words. The first one is the default.
    Choice(&'static [&'static str]),
    /// A JSON object. A job may contain it as an object or as a string.
    Object,
    /// The setting exists for jobs of Dkron, and has no effect.
    Ignored,
}

impl Field {
    const fn new(name: &'static str, label: &'static str, kind: FieldKind) -> Self {
        let (help, example, preset) = ("", "", "");
        Self { name, label, kind, help, example, preset, is_required: false, is_rare: false }
    }

    pub(super) const fn line(name: &'static str, label: &'static str) -> Self {
        Self::new(name, label, FieldKind::Line)
    }

    pub(super) const fn text(name: &'static str, label: &'static str, lines: u8) -> Self {
        Self::new(name, label, FieldKind::Text(lines))
    }

    pub(super) const fn flag(name: &'static str, label: &'static str) -> Self {
        Self::new(name, label, FieldKind::Flag)
    }

    pub(super) const fn choice(
        name: &'static str,
        label: &'static str,
        words: &'static [&'static str],
    ) -> Self {
        Self::new(name, label, FieldKind::Choice(words))
    }

    pub(super) const fn object(name: &'static str, label: &'static str) -> Self {
        Self::new(name, label, FieldKind::Object)
    }

    pub(super) const fn ignored(name: &'static str) -> Self {
        Self::new(name, name, FieldKind::Ignored)
    }

    pub(super) const fn required(self) -> Self {
        Self { is_required: true, ..self }
    }

    pub(super) const fn rare(self) -> Self {
        Self { is_rare: true, ..self }
    }

    pub(super) const fn help(self, help: &'static str) -> Self {
        Self { help, ..self }
    }

    pub(super) const fn example(self, example: &'static str) -> Self {
        Self { example, ..self }
    }

    pub(super) const fn preset(self, preset: &'static str) -> Self {
        Self { preset, ..self }
    }
}

/// The timeout, which all executors have.
pub(super) const TIMEOUT: Field = Field::line("timeout", "Timeout").example("1h30m");

/// The environment variables of a process or container.
pub(super) const ENVIRONMENT: Field =
    Field::line("env", "Environment variables").example("A=1,B=2").rare();

/// The memory limit of a process or container.
pub(super) const MEMORY: Field = Field::line("mem_limit", "Memory limit").example("512M").rare();

/// The CPU limit of a process or container.
pub(super) const PROCESSORS: Field = Field::line("cpu_limit", "CPU limit").example("1.5").rare();
