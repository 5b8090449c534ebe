//! The settings of the stores from which a node reads secrets: `secrets-*`.

use cronclave_config::settings::Settings;
use cronclave_process::exit::ExitError;
#[cfg(feature = "aws")]
use cronclave_providers::aws::AwsConfig;
use cronclave_providers::lookup_program::LookupProgram;
#[cfg(feature = "aws")]
use cronclave_providers::secret_stores::aws::AwsStore;
use cronclave_providers::secret_stores::vault::{Auth, Credential, VaultConfig, VaultStore};
use cronclave_providers::secret_stores::{SecretStores, Store};

/// File with the token of a pod's service account.
const POD_TOKEN: &str = "/var/run/secrets/kubernetes.io/serviceaccount/token";

/// Reads the settings of all stores.
pub(super) fn read(settings: &Settings) -> Result<SecretStores, ExitError> {
    let mut stores = Vec::new();
    let login = [&settings.secrets_vault_token, &settings.secrets_vault_token_file];
    let others = [&settings.secrets_vault_addr, &settings.secrets_vault_role];
    if login.iter().chain(&others).any(|setting| setting.optional().is_some()) {
        stores.push(Store::Vault(Box::new(VaultStore::new(vault(settings)?))));
    }
    let (manager, parameters) = (&settings.secrets_aws_manager, &settings.secrets_aws_parameters);
    #[cfg(feature = "aws")]
    {
        let store = |prefix: &str| Box::new(AwsStore::new(AwsConfig::default(), prefix));
        stores.extend(manager.optional().map(store).map(Store::SecretsManager));
        stores.extend(parameters.optional().map(store).map(Store::Parameters));
    }
    for setting in [manager, parameters] {
        if !cfg!(feature = "aws") && setting.optional().is_some() {
            return Err(setting.wrong("no value: this program was built without AWS support"));
        }
    }
    stores.extend(settings.secrets_exec.parsed(LookupProgram::new)?.map(Store::Program));
    Ok(SecretStores::new(stores, settings.secrets_cache.get()?))
}

fn vault(settings: &Settings) -> Result<VaultConfig, ExitError> {
    let addr = settings.secrets_vault_addr.url("https://vault.example.com:8200")?;
    let method = settings.secrets_vault_auth.text().to_ascii_lowercase();
    let auth = match method.as_str() {
        "token" => Auth::Token,
        "approle" => Auth::AppRole,
        "kubernetes" => Auth::Kubernetes,
        _ => return Err(settings.secrets_vault_auth.wrong("token, approle or kubernetes")),
    };
    if settings.secrets_vault_role.optional().is_some() == (auth == Auth::Token) {
        let right = "a role if secrets-vault-auth is approle or kubernetes, and none otherwise";
        return Err(settings.secrets_vault_role.wrong(right));
    }
    let (token, path) = (&settings.secrets_vault_token, &settings.secrets_vault_path);
    let credential = match (token.optional(), settings.secrets_vault_token_file.path()) {
        (Some(token), None) => Credential::Text(token.to_owned()),
        (None, Some(file)) => Credential::File(file),
        (None, None) if auth == Auth::Kubernetes => Credential::File(POD_TOKEN.into()),
        _ => return Err(token.wrong("either this setting or secrets-vault-token-file")),
    };
    Ok(VaultConfig {
        addr,
        path: path.optional().ok_or_else(|| path.wrong("a path such as secret/cronclave"))?.into(),
        namespace: settings.secrets_vault_namespace.optional().map(str::to_owned),
        ca_file: settings.secrets_vault_ca_file.path(),
        auth,
        auth_path: settings.secrets_vault_auth_path.optional().map_or(method, str::to_owned),
        role: settings.secrets_vault_role.get()?,
        credential,
    })
}
