//! The exit codes for errors of the storage.

use cronclave_process::exit::{ExitClass, ExitError};

use super::error::DataDirError;
use super::history::ArchiveError;
use super::offline::ToolError;

impl From<ToolError> for ExitError {
    fn from(error: ToolError) -> Self {
        let text = error.to_string();
        match error {
            ToolError::Dir(cause) => cause.into(),
            ToolError::Damaged(_) => Self::Damaged(text),
            ToolError::Rescue { .. } | ToolError::Refused(_) => Self::Environment(text),
        }
    }
}

impl DataDirError {
    /// Returns the exit class of this error.
    pub fn exit_class(&self) -> ExitClass {
        match self {
            Self::Io(_)
            | Self::Locked { .. }
            | Self::NewerFormat { .. }
            | Self::NewerLevel { .. }
            | Self::OtherName { .. }
            | Self::OtherCluster { .. } => ExitClass::Environment,
            Self::Damaged { .. } | Self::Log { .. } => ExitClass::Damaged,
        }
    }
}

impl From<DataDirError> for ExitError {
    fn from(error: DataDirError) -> Self {
        error.exit_class().error(error.to_string())
    }
}

impl ArchiveError {
    /// Returns the exit class of this error.
    pub fn exit_class(&self) -> ExitClass {
        match self {
            Self::Io(_) | Self::NewerFormat { .. } => ExitClass::Environment,
            Self::Damaged { .. } => ExitClass::Damaged,
        }
    }
}

impl From<ArchiveError> for ExitError {
    fn from(error: ArchiveError) -> Self {
        error.exit_class().error(error.to_string())
    }
}
