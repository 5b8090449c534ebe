//! Errors that end the process, with their exit codes: [`ExitError`].

/// Reason why the process ends with an exit code other than 0. The text is one sentence for the
/// operator.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum ExitError {
    /// The machine lacks something that is needed: a port is in use, a disk is full, a file is bad.
    /// Exit code 1.
    #[error("{0}")]
    Environment(String),
    /// The command line or a setting is wrong. Exit code 2.
    #[error("{0}")]
    Usage(String),
    /// Data on disk is damaged, and going on could lose acknowledged writes. Exit code 3.
    #[error("{0}")]
    Damaged(String),
    /// The node got the signal for a restart, and its service manager has to start it again. Exit
    /// code 75, which is `EX_TEMPFAIL`.
    #[error("stopped for a restart: start the node again")]
    Restart,
}

impl ExitError {
    /// Returns the exit code of the process.
    pub fn code(&self) -> u8 {
        match self {
            Self::Environment(_) => 1,
            Self::Usage(_) => 2,
            Self::Damaged(_) => 3,
            Self::Restart => 75,
        }
    }
}

/// Class of an error of the data directory, which determines the exit code.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ExitClass {
    /// The machine or its configuration has to change: code 1.
    Environment,
    /// The data is damaged: code 3.
    Damaged,
}

impl ExitClass {
    /// Returns the error of this class with this text.
    pub fn error(self, text: String) -> ExitError {
        match self {
            Self::Environment => ExitError::Environment(text),
            Self::Damaged => ExitError::Damaged(text),
        }
    }
}
