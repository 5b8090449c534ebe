//! The failure of one attempt to reach a server: [`DialError`].

/// The reason why an attempt to reach a server has failed.
#[derive(Debug, thiserror::Error)]
#[error("{text}")]
pub(crate) struct DialError {
    pub(crate) text: String,
    /// Whether only another setting repairs it, on this node or on a proxy.
    pub(crate) is_permanent: bool,
}

impl DialError {
    /// Returns an error that every further attempt would have too.
    pub(crate) fn permanent(text: String) -> Self {
        Self { text, is_permanent: true }
    }

    /// Puts the address of the attempt before the text.
    pub(crate) fn at(self, address: &str) -> Self {
        Self { text: format!("{address}: {}", self.text), ..self }
    }

    /// Returns the texts of several attempts in one line.
    pub(crate) fn join(errors: &[Self]) -> String {
        Vec::from_iter(errors.iter().map(|error| error.text.as_str())).join("; ")
    }
}

impl From<String> for DialError {
    /// Returns an error that may go away by itself.
    fn from(text: String) -> Self {
        Self { text, is_permanent: false }
    }
}
