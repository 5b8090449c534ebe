//! The flags with which a user agrees that work runs a second time.

use clap::Args;
use serde_json::Value;

/// The flags of all commands that run past work.
#[derive(Clone, Copy, Debug, Args)]
pub(crate) struct Consent {
    /// Also run work that was lost, and may have had its effect
    #[arg(long)]
    lost: bool,
    /// Also run finished work again whose input changes, or of which the record cannot tell
    #[arg(long)]
    allow_repeats: bool,
}

impl Consent {
    /// Returns the names that the given flags have in the API.
    pub(crate) fn given(self) -> impl Iterator<Item = &'static str> {
        let all = [("lost", self.lost), ("allow_repeats", self.allow_repeats)];
        all.into_iter().filter(|it| it.1).map(|it| it.0)
    }

    /// Returns a body with the given flags. Older servers reject fields that they do not know.
    pub(crate) fn added_to(self, mut body: Value) -> Value {
        self.given().for_each(|name| body[name] = true.into());
        body
    }
}
