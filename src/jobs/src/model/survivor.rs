//! What still runs of an execution that had to end: [`Survivor`].

use serde::{Deserialize, Serialize};

use crate::model::text_ends::head;

/// The most bytes of the description of a survivor.
const WHAT_LEN_MAX: usize = 200;

/// A process, container or task that is alive, or not known to have ended, although its node has
/// tried to end it. Its execution stays active.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct Survivor {
    /// The node's description, such as `process 4711 (pg_dump, user root)`.
    pub what: String,
    /// The reason with which a client has stopped the wait for it.
    pub given_up: Option<String>,
}

impl Survivor {
    /// Returns a survivor with this description. Users choose the names of their processes, so it
    /// is shortened to one line without control characters.
    pub fn new(what: &str) -> Self {
        Self { what: head(what, WHAT_LEN_MAX).replace(char::is_control, "?"), given_up: None }
    }
}
