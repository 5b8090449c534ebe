//! Secrets in the replicated state, and which of them a job may use.

use std::collections::BTreeMap;
use std::sync::Arc;

use crate::collections::string_map::StringMap;
use crate::executors::secret_refs::names;
use crate::id::JobName;
use crate::model::secrets::Secret;
use crate::model::wildcard::matches;
use crate::state::State;
pub use crate::state::security::SECRETS_MAX;

impl State {
    /// Returns all secrets, sorted by name.
    pub fn secrets(&self) -> impl Iterator<Item = (&String, &Arc<Secret>)> {
        self.security.secrets().iter()
    }

    /// Returns the secret with this name.
    pub fn secret(&self, name: &str) -> Option<&Arc<Secret>> {
        self.security.secrets().get(name)
    }

    /// Returns the secrets that `texts` refer to and that `job` may use, encrypted, by name.
    pub fn secrets_for<'a>(
        &self,
        job: &JobName,
        texts: impl Iterator<Item = &'a str>,
    ) -> BTreeMap<String, Vec<u8>> {
        let may_use = |secret: &&Arc<Secret>| {
            let is_it = |pattern: &String| matches(pattern, job.as_str());
            secret.jobs.is_empty() || secret.jobs.iter().any(is_it)
        };
        let found = texts.flat_map(names).filter_map(|name| {
            if self.teams().is_foreign(name, job.as_str()) {
                return None;
            }
            let secret = self.secret(name).filter(may_use).filter(|it| it.is_for_jobs())?;
            Some((name.to_owned(), secret.sealed.clone()))
        });
        found.collect()
    }

    /// As [`Self::secrets_for_rule`], for a rule that belongs to no team.
    pub fn secrets_for_all(&self, settings: &StringMap) -> BTreeMap<String, Vec<u8>> {
        self.secrets_for_rule("", settings)
    }

    /// Returns the secrets that `settings` refer to and that the notification rule `rule` may use,
    /// encrypted, by name.
    pub fn secrets_for_rule(&self, rule: &str, settings: &StringMap) -> BTreeMap<String, Vec<u8>> {
        let found = settings.iter().flat_map(|(_, text)| names(text)).filter_map(|name| {
            let secret = self.secret(name).filter(|secret| secret.is_for_rules())?;
            (!self.teams().is_foreign(name, rule)).then(|| (name.to_owned(), secret.sealed.clone()))
        });
        found.collect()
    }
}
