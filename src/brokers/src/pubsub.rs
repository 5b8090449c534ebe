//! Sends messages to Google Cloud Pub/Sub with its REST API: [`Google`].
//!
//! The agent looks for credentials as Google's own programs do: in the file that
//! `GOOGLE_APPLICATION_CREDENTIALS` names, then in those of `gcloud`, then the service account of
//! the machine. With `PUBSUB_EMULATOR_HOST` it uses an emulator, which needs no credentials.

use std::path::PathBuf;
use std::time::{Duration, SystemTime, UNIX_EPOCH};
use std::{env, fmt, fs};

use base64::Engine;
use base64::engine::general_purpose::{STANDARD, URL_SAFE_NO_PAD};
use cronclave_jobs::executors::MessageSettings;
use cronclave_net::outbound::{Client, Clients, body, with_form};
use cronclave_net::tls::{ClientFiles, pem_fault};
use reqwest::RequestBuilder;
use ring::rand::SystemRandom;
use ring::signature::{RSA_PKCS1_SHA256, RsaKeyPair};
use rustls::pki_types::PrivatePkcs8KeyDer;
use rustls::pki_types::pem::PemObject;
use serde::Deserialize;
use serde::de::DeserializeOwned;
use serde_json::{Value, json};
use tokio::sync::Mutex;
use tokio::time::Instant;

/// Address of the service.
const API: &str = "https://pubsub.googleapis.com";

/// Address that exchanges a user's credentials for a token.
const TOKENS: &str = "https://oauth2.googleapis.com/token";

/// Scope of the token.
const SCOPE: &str = "https://www.googleapis.com/auth/pubsub";

/// How long before its expiry a token is replaced.
const TOKEN_MARGIN: Duration = Duration::from_secs(60);

/// Lifetime of a requested token, in seconds.
const TOKEN_SECS: u64 = 3_600;

/// Client for Pub/Sub.
pub(super) struct Google {
    places: Places,
    token: Mutex<Option<(Instant, String)>>,
}

impl fmt::Debug for Google {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Google").field("places", &self.places).finish_non_exhaustive()
    }
}

/// Addresses and files that the client uses.
#[derive(Clone, Debug)]
struct Places {
    api: String,
    is_emulator: bool,
    /// File with credentials.
    credentials: Option<PathBuf>,
    /// Metadata server, which issues tokens for the service account of the machine.
    metadata: String,
}

/// Content of a file with credentials.
#[derive(Deserialize)]
#[serde(tag = "type", rename_all = "snake_case")]
enum Credentials {
    ServiceAccount { client_email: String, private_key: String, token_uri: String },
    AuthorizedUser { client_id: String, client_secret: String, refresh_token: String },
}

/// Fields of a form.
type Form = Vec<(&'static str, String)>;

#[derive(Deserialize)]
struct Token {
    access_token: String,
    expires_in: u64,
}

#[derive(Deserialize)]
struct Taken {
    #[serde(rename = "messageIds")]
    ids: Vec<String>,
}

impl Default for Google {
    fn default() -> Self {
        let set = |name| env::var(name).ok().filter(|text| !text.is_empty());
        let emulator = set("PUBSUB_EMULATOR_HOST");
        let of_gcloud = || {
            let home = PathBuf::from(set("HOME")?);
            let path = home.join(".config/gcloud/application_default_credentials.json");
            path.exists().then_some(path)
        };
        let metadata = set("GCE_METADATA_HOST").unwrap_or("metadata.google.internal".to_owned());
        let places = Places {
            is_emulator: emulator.is_some(),
            api: emulator.map_or(API.to_owned(), |host| format!("http://{host}")),
            credentials: set("GOOGLE_APPLICATION_CREDENTIALS").map(Into::into).or_else(of_gcloud),
            metadata: format!("http://{metadata}"),
        };
        Self::at(places)
    }
}

impl Google {
    fn at(places: Places) -> Self {
        Self { places, token: Mutex::default() }
    }

    /// Sends a message, and returns its ID.
    pub(super) async fn send(
        &self,
        clients: &Clients,
        settings: &MessageSettings,
    ) -> Result<String, String> {
        let client = clients.get(ClientFiles::default()).await?;
        let (project, topic) = (&settings.server.address, &settings.place);
        let url = format!("{}/v1/projects/{project}/topics/{topic}:publish", self.places.api);
        let data = STANDARD.encode(&settings.body);
        let message = json!({ "data": data, "attributes": settings.attributes });
        let mut request = client.post(url).json(&json!({ "messages": [message] }));
        if !self.places.is_emulator {
            request = request.bearer_auth(self.token(&client).await?);
        }
        let taken: Taken = ask(&client, request).await?;
        if taken.ids.is_empty() {
            return Err("the service returned no message id, so the message may be lost".to_owned());
        }
        Ok(format!("{topic}, message {}", taken.ids.join(", ")))
    }

    async fn token(&self, client: &Client) -> Result<String, String> {
        // Concurrent callers wait for the same token.
        let mut known = self.token.lock().await;
        if let Some((end, token)) = &*known
            && *end > Instant::now()
        {
            return Ok(token.clone());
        }
        let asked = match &self.places.credentials {
            Some(path) => {
                let fail = |error: &dyn fmt::Display| format!("{}: {error}", path.display());
                let text = fs::read_to_string(path).map_err(|error| fail(&error))?;
                // The error's own text may quote the file.
                let read = serde_json::from_str::<Credentials>(&text).map_err(|error| {
                    let (line, column) = (error.line(), error.column());
                    fail(&format_args!("no valid Google credentials, line {line} column {column}"))
                });
                let (url, form) = read?.form()?;
                with_form(client.post(url), &form)
            }
            None => {
                let path = "computeMetadata/v1/instance/service-accounts/default/token";
                let url = format!("{}/{path}", self.places.metadata);
                client.get(url).header("metadata-flavor", "Google")
            }
        };
        let token: Token = ask(client, asked)
            .await
            .map_err(|error| format!("cannot get a token from Google: {error}"))?;
        let valid = Duration::from_secs(token.expires_in).saturating_sub(TOKEN_MARGIN);
        *known = Some((Instant::now() + valid, token.access_token.clone()));
        Ok(token.access_token)
    }
}

impl Credentials {
    /// Returns the address that issues the token, and the form to send there.
    fn form(self) -> Result<(String, Form), String> {
        match self {
            Self::AuthorizedUser { client_id, client_secret, refresh_token } => {
                let form = vec![
                    ("grant_type", "refresh_token".to_owned()),
                    ("client_id", client_id),
                    ("client_secret", client_secret),
                    ("refresh_token", refresh_token),
                ];
                Ok((TOKENS.to_owned(), form))
            }
            Self::ServiceAccount { client_email, private_key, token_uri } => {
                let since = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default();
                let claims = json!({
                    "iss": client_email,
                    "scope": SCOPE,
                    "aud": token_uri,
                    "iat": since.as_secs(),
                    "exp": since.as_secs() + TOKEN_SECS,
                });
                let grant = "urn:ietf:params:oauth:grant-type:jwt-bearer".to_owned();
                let form = vec![("grant_type", grant), ("assertion", sign(&claims, &private_key)?)];
                Ok((token_uri, form))
            }
        }
    }
}

/// Returns a JSON Web Token with these claims, signed with an RSA key in PEM.
fn sign(claims: &Value, key: &str) -> Result<String, String> {
    let fail = |error: &dyn fmt::Display| format!("invalid private key: {error}");
    let der = PrivatePkcs8KeyDer::from_pem_slice(key.as_bytes());
    let der = der.map_err(|error| fail(&pem_fault(&error)))?;
    let pair = RsaKeyPair::from_pkcs8(der.secret_pkcs8_der()).map_err(|error| fail(&error))?;
    let part = |value: &Value| URL_SAFE_NO_PAD.encode(value.to_string());
    let signed = format!("{}.{}", part(&json!({ "alg": "RS256", "typ": "JWT" })), part(claims));
    let mut signature = vec![0; pair.public().modulus_len()];
    let random = SystemRandom::new();
    pair.sign(&RSA_PKCS1_SHA256, &random, signed.as_bytes(), &mut signature)
        .map_err(|error| fail(&error))?;
    Ok(format!("{signed}.{}", URL_SAFE_NO_PAD.encode(signature)))
}

/// Sends a request, and returns the answer. If it fails, the server's message is the reason.
async fn ask<T: DeserializeOwned>(client: &Client, request: RequestBuilder) -> Result<T, String> {
    let response = client.send(request).await?;
    let status = response.status();
    let body = body(response).await?;
    if !status.is_success() {
        let said = serde_json::from_slice::<Value>(&body).unwrap_or_default();
        let texts = [&said["error"]["message"], &said["error_description"], &said["error"]];
        let text = texts.into_iter().find_map(Value::as_str).unwrap_or_default();
        return Err(format!("status {status}: {text}"));
    }
    serde_json::from_slice(&body).map_err(|error| format!("invalid response: {error}"))
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use axum::http::{HeaderMap, StatusCode};
    use axum::routing::{get, post};
    use axum::{Json, Router};
    use cronclave_jobs::executors::Service;
    use tokio::net::TcpListener;

    use super::*;

    /// Test service that accepts messages with the token that it has issued.
    async fn serve() -> String {
        let publish = |headers: HeaderMap, Json(sent): Json<Value>| async move {
            let is_known = headers.get("authorization").is_some_and(|it| it == "Bearer t-1");
            match is_known && sent["messages"][0]["data"] == "aGk=" {
                true => (StatusCode::OK, Json(json!({ "messageIds": ["17"] }))),
                false => {
                    let error = json!({ "error": { "message": "who are you?" } });
                    (StatusCode::FORBIDDEN, Json(error))
                }
            }
        };
        let token = || async { Json(json!({ "access_token": "t-1", "expires_in": 3_600 })) };
        let exchange = move |body: String| async move {
            let right = body.starts_with("grant_type=urn%3Aietf%3Aparams%3Aoauth") && {
                let assertion = body.split("assertion=").nth(1).unwrap_or_default();
                assertion.split('.').count() == 3
            };
            if right { Ok(token().await) } else { Err(StatusCode::BAD_REQUEST) }
        };
        let machine = "/computeMetadata/v1/instance/service-accounts/default/token";
        let router = Router::new()
            .route("/v1/projects/p/topics/{topic}", post(publish))
            .route("/token", post(exchange))
            .route(machine, get(token));
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let url = format!("http://{}", listener.local_addr().unwrap());
        tokio::spawn(async move { axum::serve(listener, router).await });
        url
    }

    fn message() -> MessageSettings {
        let config = [("project", "p"), ("topic", "t"), ("data", "aGk=")];
        let config = config.map(|(key, value)| (key.to_owned(), value.to_owned()));
        Service::PubSub.parse(&config.into()).unwrap()
    }

    #[tokio::test]
    async fn a_message_is_sent_with_the_account_of_the_machine_or_of_a_file() {
        let (url, clients) = (serve().await, Arc::<Clients>::default());
        let mut places = Places {
            api: url.clone(),
            is_emulator: false,
            credentials: None,
            metadata: url.clone(),
        };
        let google = Google::at(places.clone());
        assert_eq!(google.send(&clients, &message()).await.unwrap(), "t, message 17");

        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("account.json");
        let key = include_str!("service-account.pem");
        let token_uri = format!("{url}/token");
        let account = json!({ "type": "service_account", "client_email": "a@p.example",
                              "private_key": key, "token_uri": token_uri });
        fs::write(&path, account.to_string()).unwrap();
        places.credentials = Some(path);
        places.metadata = "http://metadata.invalid".to_owned();
        let google = Google::at(places.clone());
        assert_eq!(google.send(&clients, &message()).await.unwrap(), "t, message 17");

        places.is_emulator = true;
        let refused = Google::at(places).send(&clients, &message()).await.unwrap_err();
        assert_eq!(refused, "status 403 Forbidden: who are you?");
    }
}
