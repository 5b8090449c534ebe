//! Names and ids of jobs, beside those of nodes. They are here because the name of a job is an
//! input of its schedule: `~` stands for a hash of it.

use std::fmt;
use std::str::FromStr;

use arcstr::ArcStr;
pub use cronclave_base::id::*;
use cronclave_base::{as_text, number_id};
use serde::{Deserialize, Deserializer, Serialize, Serializer, de};

as_text!(JobName);

number_id!(
    /// Version of a job's definition: the log index of its last change.
    Revision
);

/// A job's name: 1 to 255 characters of `[\p{Ll}0-9_-]`. This is Dkron's rule with a limit on the
/// length.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct JobName(ArcStr);

/// The most characters that a [`JobName`] may have.
pub const JOB_NAME_LEN_MAX: usize = 255;

/// The error for a text that is not a valid [`JobName`]. The first two messages are worded as in
/// Dkron.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum JobNameError {
    /// The name is empty.
    #[error("name cannot be empty")]
    Empty,
    /// The name holds a character that is not allowed.
    #[error("name contains illegal character '{0}'")]
    Illegal(char),
    /// The name is too long.
    #[error("name is {0} characters long, at most {JOB_NAME_LEN_MAX} are allowed")]
    TooLong(usize),
}

impl JobName {
    /// Checks `text` and returns it as a name.
    ///
    /// # Errors
    /// If it is empty, too long, or holds a character outside `[\p{Ll}0-9_-]`.
    pub fn new(text: &str) -> Result<Self, JobNameError> {
        let len = text.chars().count();
        if len == 0 {
            return Err(JobNameError::Empty);
        }
        if len > JOB_NAME_LEN_MAX {
            return Err(JobNameError::TooLong(len));
        }
        let legal = |c: char| c.is_lowercase() || c.is_ascii_digit() || c == '_' || c == '-';
        match text.chars().find(|&c| !legal(c)) {
            Some(c) => Err(JobNameError::Illegal(c)),
            None => Ok(Self(text.into())),
        }
    }

    /// Returns the empty name, which sorts before every valid one: the lower bound for ranges of
    /// names.
    pub fn least() -> Self {
        Self::bound("")
    }

    /// Returns any text as the bound of a range of names.
    #[doc(hidden)]
    pub fn bound(text: &str) -> Self {
        Self(text.into())
    }

    /// The name as text.
    pub fn as_str(&self) -> &str {
        &self.0
    }
}

impl fmt::Display for JobName {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.0)
    }
}

impl TryFrom<String> for JobName {
    type Error = JobNameError;

    fn try_from(text: String) -> Result<Self, Self::Error> {
        Self::new(&text)
    }
}

impl From<JobName> for String {
    fn from(name: JobName) -> Self {
        name.as_str().to_owned()
    }
}

/// Identifies an execution, which is one attempt to run a job on one node: the log index of the
/// entry that created it, and its number within that entry.
///
/// Unique for the lifetime of a cluster, and ordered by creation.
#[derive(
    Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize,
)]
pub struct ExecutionId {
    /// The log entry that created the execution.
    pub claim: LogIndex,
    /// Its number among the executions that this entry created.
    pub slot: u32,
}

impl fmt::Display for ExecutionId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}-{}", self.claim, self.slot)
    }
}

impl FromStr for ExecutionId {
    type Err = std::num::ParseIntError;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        let (claim, slot) = text.split_once('-').unwrap_or((text, ""));
        Ok(Self { claim: LogIndex(claim.parse()?), slot: slot.parse()? })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn job_names_follow_dkrons_rule() {
        assert!(JobName::new("backup_2-n\u{e4}chtlich").is_ok());
        assert_eq!(JobName::new(""), Err(JobNameError::Empty));
        assert_eq!(JobName::new("Backup"), Err(JobNameError::Illegal('B')));
        assert_eq!(JobName::new("a b"), Err(JobNameError::Illegal(' ')));
        assert_eq!(JobName::new(&"a".repeat(256)), Err(JobNameError::TooLong(256)));
    }

    #[test]
    fn an_execution_id_reads_back_from_its_text() {
        let id = ExecutionId { claim: LogIndex(81), slot: 3 };
        assert_eq!(id.to_string().parse(), Ok(id));
        assert!("81".parse::<ExecutionId>().is_err());
    }
}
