//! [`Key`]: what is declared about a setting.

/// Minimum similarity of two names, from 0 to 1, for one to be suggested for the other.
const LIKENESS_MIN: f64 = 0.75;

/// The declaration of one setting.
#[derive(Debug)]
pub struct Key {
    /// The name of the flag. In the variable and in the file `_` can replace `-`.
    pub name: &'static str,
    /// Another name in the file and in the environment, or empty.
    pub alias: &'static str,
    /// How the value is written.
    pub kind: Kind,
    /// The default, or empty if there is none.
    pub default: &'static str,
    /// Whether the setting has an effect.
    pub standing: Standing,
    /// Whether the value is or can contain a secret, and is never printed.
    pub is_secret: bool,
    /// Whether a node starts despite a wrong value. The code that reads the setting warns.
    pub is_lenient: bool,
    /// The line in `--help`, without a period.
    pub help: &'static str,
    /// The rest of the description: the allowed range and the consequences.
    pub more: String,
}

/// The ways in which values are written in flags, variables and files.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Kind {
    /// `true` or `false`. The flag without a value means `true`.
    Switch,
    /// Any text.
    Text,
    /// The name of a time zone.
    Zone,
    /// A whole number.
    Number,
    /// A duration with a unit, such as `1h30m`.
    Duration,
    /// A duration, or `unlimited`.
    Timeout,
    /// A list of texts. The flag is repeated, or the texts are separated by commas.
    List,
    /// A list of what is allowed. An empty one allows everything.
    AllowList,
    /// A list of `key=value` pairs.
    Tags,
}

/// Whether a setting has an effect.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Standing {
    /// The setting has an effect.
    Built,
    /// A setting of Dkron without function yet. A warning is printed if it is set.
    NotBuilt,
    /// Like `NotBuilt`, but not a flag in Dkron either.
    NotBuiltNoFlag,
    /// A setting of Dkron that is accepted without a warning, because it is not needed.
    Needless,
}

impl Key {
    /// Returns the key for a field of `Settings`. `doc` has the lines of its doc comment.
    pub(super) fn new(name: &str, kind: Kind, range: Option<String>, doc: &[&'static str]) -> Self {
        let more = range.as_deref().into_iter().chain(doc[1..].iter().map(|line| line.trim()));
        Self {
            // Keys are created once, and are never dropped.
            name: normal(name).leak(),
            alias: "",
            kind,
            default: "",
            standing: Standing::Built,
            is_secret: false,
            is_lenient: false,
            help: doc[0].trim().trim_end_matches('.'),
            more: more.collect::<Vec<_>>().join(" "),
        }
    }

    /// Returns the name, and the alias if there is one.
    pub fn names(&self) -> impl Iterator<Item = &'static str> {
        [self.name, self.alias].into_iter().filter(|name| !name.is_empty())
    }

    /// Returns the whole description.
    pub fn description(&self) -> String {
        format!("{}. {}", self.help, self.more).trim_end().to_owned()
    }
}

impl Kind {
    /// Whether a value has several entries.
    pub fn is_list(self) -> bool {
        matches!(self, Self::List | Self::AllowList | Self::Tags)
    }
}

/// Returns a name as it is spelled in a flag.
pub(super) fn normal(name: &str) -> String {
    name.to_ascii_lowercase().replace('_', "-")
}

/// Returns the entry of `names` that is most similar to `name`, if one is similar enough.
pub(super) fn nearest_of<'a>(name: &str, names: impl Iterator<Item = &'a str>) -> Option<&'a str> {
    let rated = names.map(|other| (strsim::jaro_winkler(name, other), other));
    let best = rated.max_by(|a, b| a.0.total_cmp(&b.0))?;
    (best.0 >= LIKENESS_MIN).then_some(best.1)
}
