//! The settings of the stores from which a node reads secrets: `secrets-*`.

use std::time::Duration;

use cronclave_process::exit::ExitError;
#[cfg(feature = "aws")]
use cronclave_providers::aws::AwsConfig;
use cronclave_providers::lookup_program::LookupProgram;
#[cfg(feature = "aws")]
use cronclave_providers::secret_stores::aws::AwsStore;
use cronclave_providers::secret_stores::vault::{Auth, Credential, VaultConfig, VaultStore};
use cronclave_providers::secret_stores::{SecretStores, Store};

use crate::agent_config::Of;

/// File with the token of a pod's service account.
const POD_TOKEN: &str = "/var/run/secrets/kubernetes.io/serviceaccount/token";

/// Reads the settings of all stores.
pub(super) fn read(of: &Of<'_>) -> Result<SecretStores, ExitError> {
    let mut stores = Vec::new();
    let names = ["addr", "token", "token-file", "role"];
    if names.iter().any(|name| of.optional(&format!("secrets-vault-{name}")).is_some()) {
        stores.push(Store::Vault(Box::new(VaultStore::new(vault(of)?))));
    }
    #[cfg(feature = "aws")]
    {
        let store = |name| Some(Box::new(AwsStore::new(AwsConfig::default(), of.optional(name)?)));
        stores.extend(store("secrets-aws-manager").map(Store::SecretsManager));
        stores.extend(store("secrets-aws-parameters").map(Store::Parameters));
    }
    for name in ["secrets-aws-manager", "secrets-aws-parameters"] {
        if !cfg!(feature = "aws") && of.optional(name).is_some() {
            return Err(of.wrong_text(name, "no value: this program was built without AWS support"));
        }
    }
    if let Some(command) = of.optional("secrets-exec") {
        let program = LookupProgram::new(command);
        stores.push(Store::Program(program.map_err(|right| of.wrong_text("secrets-exec", right))?));
    }
    Ok(SecretStores::new(stores, of.duration("secrets-cache", Duration::ZERO)?))
}

fn vault(of: &Of<'_>) -> Result<VaultConfig, ExitError> {
    let text = |name: &str| of.optional(&format!("secrets-vault-{name}")).map(str::to_owned);
    let wrong = |name: &str, right: &str| of.wrong_text(&format!("secrets-vault-{name}"), right);
    let addr = of.url("secrets-vault-addr", "https://vault.example.com:8200")?;
    let method = of.text("secrets-vault-auth").to_ascii_lowercase();
    let auth = match method.as_str() {
        "token" => Auth::Token,
        "approle" => Auth::AppRole,
        "kubernetes" => Auth::Kubernetes,
        _ => return Err(wrong("auth", "token, approle or kubernetes")),
    };
    if text("role").is_some() == (auth == Auth::Token) {
        let right = "a role if secrets-vault-auth is approle or kubernetes, and none otherwise";
        return Err(wrong("role", right));
    }
    let credential = match (text("token"), text("token-file")) {
        (Some(token), None) => Credential::Text(token),
        (None, Some(file)) => Credential::File(file.into()),
        (None, None) if auth == Auth::Kubernetes => Credential::File(POD_TOKEN.into()),
        _ => return Err(wrong("token", "either this setting or secrets-vault-token-file")),
    };
    Ok(VaultConfig {
        addr,
        path: text("path").ok_or_else(|| wrong("path", "a path such as secret/cronclave"))?,
        namespace: text("namespace"),
        ca_file: text("ca-file").map(Into::into),
        auth,
        auth_path: text("auth-path").unwrap_or(method),
        role: text("role").unwrap_or_default(),
        credential,
    })
}
