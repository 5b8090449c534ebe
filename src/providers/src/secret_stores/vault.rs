//! Reads secrets from the engine KV version 2 of HashiCorp Vault or OpenBao: [`VaultStore`].

use std::path::PathBuf;
use std::time::Duration;

use cronclave_base::codec::text_encoding::plain;
use cronclave_net::backoff::{Backoff, retry_after};
use cronclave_net::outbound::{Clients, Redirects, body, describe_error};
use cronclave_net::tls::ClientFiles;
use cronclave_net::url::below;
use reqwest::StatusCode;
use serde_json::{Value, json};
use tokio::sync::Mutex;

/// How long a call is repeated while Vault is down, sealed or busy, as in a change of its leader.
const RETRIED_FOR: Duration = Duration::from_secs(8);

/// Settings of the store.
pub struct VaultConfig {
    /// URL of the server.
    pub addr: String,
    /// Mount of the engine and the folder in it, with or without the API's `data` between them.
    pub path: String,
    /// Namespace, on servers that have namespaces.
    pub namespace: Option<String>,
    /// File with the authority of the server's certificate.
    pub ca_file: Option<PathBuf>,
    /// Auth method.
    pub auth: Auth,
    /// Mount of the auth method.
    pub auth_path: String,
    /// Role ID of AppRole, or the role for Kubernetes.
    pub role: String,
    /// Secret for the login.
    pub credential: Credential,
}

/// An auth method of Vault.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Auth {
    /// A token, without a login.
    Token,
    /// A role ID and a secret ID.
    AppRole,
    /// The token of the pod's service account.
    Kubernetes,
}

/// The token of Vault, the secret ID of AppRole, or the token of a service account.
pub enum Credential {
    /// The value of a setting.
    Text(String),
    /// A file, which is read for each use since other programs replace it.
    File(PathBuf),
}

/// Client of Vault.
pub struct VaultStore {
    config: VaultConfig,
    clients: Clients,
    /// The token of the last login.
    token: Mutex<Option<String>>,
}

impl VaultStore {
    /// Returns the client, without a call to Vault.
    pub fn new(config: VaultConfig) -> Self {
        Self { config, clients: Clients::default(), token: Mutex::default() }
    }

    /// Returns the fields of an entry as a JSON object, or `None` if it does not exist.
    pub(super) async fn read(&self, entry: &str) -> Result<Option<String>, String> {
        let mut path = format!("{}/{entry}", self.config.path.trim_matches('/'));
        if !path.contains("/data/") {
            path = path.replacen('/', "/data/", 1);
        }
        let token = self.token(None).await?;
        let (mut status, mut answer) = self.call(&path, Some(&token), None).await?;
        // An expired token gets the same status as a missing permission.
        if status == StatusCode::FORBIDDEN && self.config.auth != Auth::Token {
            let token = self.token(Some(&token)).await?;
            (status, answer) = self.call(&path, Some(&token), None).await?;
        }
        let fields = &answer["data"]["data"];
        match status {
            StatusCode::OK if fields.is_object() => Ok(Some(fields.to_string())),
            StatusCode::OK => Err(format!("{path} is not in an engine KV of version 2")),
            // With an error, the mount does not exist.
            StatusCode::NOT_FOUND if answer.is_object() && answer["errors"][0].is_null() => {
                Ok(None)
            }
            _ => Err(refusal(&path, status, &answer)),
        }
    }

    /// Returns a token. Logs in if there is none yet, or only the one that was `rejected`.
    async fn token(&self, rejected: Option<&str>) -> Result<String, String> {
        let mut known = self.token.lock().await;
        if let Some(token) = known.as_deref().filter(|token| Some(*token) != rejected) {
            return Ok(token.to_owned());
        }
        let (role, credential) = (&self.config.role, self.config.credential.read()?);
        let login = match self.config.auth {
            Auth::Token => return Ok(credential),
            Auth::AppRole => json!({ "role_id": role, "secret_id": credential }),
            Auth::Kubernetes => json!({ "role": role, "jwt": credential }),
        };
        let mount = self.config.auth_path.trim_matches('/').trim_start_matches("auth/");
        let path = format!("auth/{mount}/login");
        let (status, answer) = self.call(&path, None, Some(&login)).await?;
        *known = answer["auth"]["client_token"].as_str().map(str::to_owned);
        known.clone().ok_or_else(|| refusal(&path, status, &answer))
    }

    async fn call(
        &self,
        path: &str,
        token: Option<&str>,
        posted: Option<&Value>,
    ) -> Result<(StatusCode, Value), String> {
        let VaultConfig { addr, namespace, ca_file, .. } = &self.config;
        let files = ClientFiles { authorities: ca_file.clone(), ..ClientFiles::default() };
        let client = self.clients.get(files).await?;
        let url = below(addr, &format!("v1/{path}"))?;
        let headers = [("x-vault-token", token), ("x-vault-namespace", namespace.as_deref())];
        let mut backoff = Backoff::new(RETRIED_FOR);
        loop {
            let request = posted
                .map_or_else(|| client.get(url.clone()), |it| client.post(url.clone()).json(it));
            let mut request = request.header("x-vault-request", "true");
            for (name, value) in headers {
                if let Some(value) = value {
                    request = request.header(name, value);
                }
            }
            let answer =
                client.follow(request.build().map_err(describe_error)?, Redirects::Cluster).await;
            let pause = match &answer {
                // 412: a replica has not caught up yet.
                Ok((answer, _)) => matches!(answer.status().as_u16(), 412 | 429 | 500..)
                    .then(|| retry_after(answer.headers()).unwrap_or_default()),
                Err(error) => (!error.is_invalid).then_some(Duration::ZERO),
            };
            if let Some(pause) = pause
                && backoff.wait(pause).await
            {
                continue;
            }
            let (answer, _) = answer?;
            let status = answer.status();
            return Ok((status, serde_json::from_slice(&body(answer).await?).unwrap_or_default()));
        }
    }
}

impl Credential {
    fn read(&self) -> Result<String, String> {
        match self {
            Self::Text(text) => Ok(text.clone()),
            Self::File(path) => match std::fs::read(path) {
                Ok(bytes) => Ok(String::from_utf8_lossy(&plain(&bytes)).trim().to_owned()),
                Err(error) => Err(format!("{}: {error}", path.display())),
            },
        }
    }
}

/// Describes an error of Vault in one line.
fn refusal(path: &str, status: StatusCode, answer: &Value) -> String {
    let reason = answer["errors"][0].as_str().unwrap_or("no reason given");
    format!("{path}: status {status}: {}", reason.split_whitespace().collect::<Vec<_>>().join(" "))
}
