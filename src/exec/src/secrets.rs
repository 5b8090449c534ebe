//! Looks up the secrets of executions: [`Secrets`].
//!
//! A secret is looked up in the directory `secrets-dir` of the node, then in the environment of the
//! agent, then among those that the cluster has stored for the job, which come with the order to
//! run it, and at last in the [stores](cronclave_providers::secret_stores) outside of the cluster.
//! A confined execution skips the sources that it may not use.

use std::collections::{BTreeMap, BTreeSet};
use std::path::PathBuf;
use std::{fmt, fs, io};

use cronclave_formats::secret_mask::Mask;
use cronclave_jobs::executors::secret_refs;
use cronclave_net::trust::Vault;
use cronclave_providers::secret_stores::{SecretStores, without_line_end};
use cronclave_scheduler::dispatch::launch::LaunchSpec;
use serde::{Deserialize, Serialize};

use super::confinement::Confined;

/// Prefix of variables with secrets.
pub(super) const VARIABLE: &str = "CRONCLAVE_SECRET_";

/// Sources of secrets on a node.
#[derive(Clone, Debug, Default)]
pub struct Secrets {
    /// Decrypts the secrets of the cluster. `None` if the nodes share no key.
    pub vault: Option<Vault>,
    /// Directory with a file for each secret of this node.
    pub dir: Option<PathBuf>,
}

/// The secrets of an execution, by name.
#[derive(Clone, Default, Serialize, Deserialize)]
pub(super) struct Known(BTreeMap<String, String>);

impl fmt::Debug for Known {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_set().entries(self.0.keys()).finish()
    }
}

impl Known {
    /// Returns the value of a secret.
    pub(super) fn get(&self, name: &str) -> Option<&str> {
        self.0.get(name).map(String::as_str)
    }

    /// Returns a filter that finds these secrets in a text, or removes them.
    pub(super) fn mask(&self) -> Mask {
        Mask::new(self.0.values().map(String::as_str))
    }
}

impl Secrets {
    /// Looks up the secrets that the settings of an execution name.
    ///
    /// # Errors
    /// If a secret is not found or cannot be decrypted, with the reason.
    pub(super) async fn of(
        &self,
        spec: &LaunchSpec,
        stores: &SecretStores,
        confined: Option<&Confined>,
    ) -> Result<Known, String> {
        let mut known = BTreeMap::new();
        for name in names(spec) {
            known.insert(name.to_owned(), self.find(name, spec, stores, confined).await?);
        }
        Ok(Known(known))
    }

    async fn find(
        &self,
        name: &str,
        spec: &LaunchSpec,
        stores: &SecretStores,
        confined: Option<&Confined>,
    ) -> Result<String, String> {
        let has_stores = confined.is_none_or(Confined::may_use_stores);
        let file = self.dir.as_ref().filter(|_| has_stores).map(|dir| fs::read(dir.join(name)));
        let is_absent = |error: &io::Error| error.kind() == io::ErrorKind::NotFound;
        if let Some(read) = file.filter(|read| !read.as_ref().is_err_and(is_absent)) {
            let bytes = read.map_err(|error| error.to_string());
            return bytes
                .and_then(|bytes| without_line_end(&bytes))
                .map_err(|why| format!("cannot read the secret {name} from secrets-dir: {why}"));
        }
        let is_plain = |c: char| c.is_ascii_alphanumeric();
        let upper = name.to_ascii_uppercase().replace(|c| !is_plain(c), "_");
        let variable = std::env::var_os(format!("{VARIABLE}{upper}"));
        if let Some(text) = variable.filter(|_| confined.is_none_or(Confined::may_use_variables)) {
            let text = text.into_string().map_err(|_| format!("{VARIABLE}{upper} is not UTF-8"))?;
            return Ok(text.trim_start_matches('\u{feff}').to_owned());
        }
        let Some(sealed) = spec.secrets.get(name) else {
            if !has_stores {
                return Err(format!(
                    "there is no secret {name} for this job in the cluster, and a confined job \
                     gets none of the node: to allow that, add secrets to allow-confined there"
                ));
            }
            return Box::pin(stores.find(name, format!("there is no secret {name} for this job")))
                .await;
        };
        let Some(vault) = &self.vault else {
            return Err(format!(
                "cannot decrypt the secret {name}: this node does not have the key of the cluster, \
                 which the setting encrypt sets"
            ));
        };
        vault.open(name, sealed).ok_or_else(|| {
            format!(
                "cannot decrypt the secret {name}: it was set with another encryption key; set it \
                 again, or add that key as encrypt-also"
            )
        })
    }
}

/// Returns the names of the secrets in the settings of an execution.
fn names(spec: &LaunchSpec) -> BTreeSet<&str> {
    let texts = spec.processors.iter().flat_map(|it| it.config.iter()).map(|(_, text)| text);
    texts.chain(spec.config.values().map(String::as_str)).flat_map(secret_refs::names).collect()
}
