//! Gets the access tokens with which this server logs in to a mail server: [`MailOAuth`].

use std::fmt;
use std::time::Duration;

use cronclave_formats::secret_mask::Mask;
use cronclave_net::outbound::{Client, body, with_form};
use cronclave_net::tls;
use serde_json::Value;
use tokio::sync::Mutex;
use tokio::time::Instant;

/// Timeout for an answer of the token endpoint.
const TIMEOUT: Duration = Duration::from_secs(10);

/// How long before its expiry a token is replaced.
const MARGIN: Duration = Duration::from_secs(60);

/// Number of bytes of an error of the token endpoint that are shown.
const SHOWN_LEN_MAX: usize = 300;

/// Settings for the login to a mail server with OAuth 2.
#[derive(Clone, Default)]
#[non_exhaustive]
pub struct MailOAuth {
    /// The token endpoint.
    pub token_url: String,
    /// Client ID.
    pub client_id: String,
    /// Client secret; empty for a public client.
    pub client_secret: String,
    /// Scopes, separated by spaces; empty for the default of the provider.
    pub scope: String,
    /// Refresh token of a user; empty to log in as the client itself.
    pub refresh_token: String,
}

impl fmt::Debug for MailOAuth {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("MailOAuth").field("client_id", &self.client_id).finish_non_exhaustive()
    }
}

/// The source of access tokens.
pub(super) struct Tokens {
    client: Client,
    /// The settings with the newest refresh token, and the access token in use.
    known: Mutex<(MailOAuth, Option<Token>)>,
}

struct Token {
    text: String,
    requested: Instant,
    valid_for: Duration,
}

impl fmt::Debug for Tokens {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Tokens")
    }
}

impl Tokens {
    pub(super) fn new(config: MailOAuth) -> Result<Self, String> {
        let client = Client::new(tls::client(None)?, |it| it.timeout(TIMEOUT))?;
        Ok(Self { client, known: Mutex::new((config, None)) })
    }

    /// Returns an access token. Concurrent callers wait for the same one.
    pub(super) async fn get(&self) -> Result<String, String> {
        let (config, known) = &mut *self.known.lock().await;
        if let Some(token) = known.as_ref().filter(|it| it.requested.elapsed() < it.valid_for) {
            return Ok(token.text.clone());
        }
        let token = self.request(config).await;
        let token = token.map_err(|why| format!("no token from mail-oauth-token-url: {why}"))?;
        Ok(known.insert(token).text.clone())
    }

    /// Forgets a token that the mail server has rejected.
    pub(super) async fn forget(&self, rejected: &str) {
        self.known.lock().await.1.take_if(|token| token.text == rejected);
    }

    async fn request(&self, config: &mut MailOAuth) -> Result<Token, String> {
        let is_user = !config.refresh_token.is_empty();
        let mut form = vec![
            ("grant_type", if is_user { "refresh_token" } else { "client_credentials" }),
            ("client_id", &config.client_id),
            ("client_secret", &config.client_secret),
            ("refresh_token", &config.refresh_token),
            ("scope", &config.scope),
        ];
        form.retain(|(_, value)| !value.is_empty());
        let (request, requested) = (self.client.post(&config.token_url), Instant::now());
        let request = with_form(request.header("accept", "application/json"), &form);
        let answer = self.client.send(request).await?;
        let status = answer.status();
        let answer: Value = serde_json::from_slice(&body(answer).await?).unwrap_or_default();
        let text = |key: &str| answer[key].as_str().filter(|text| !text.is_empty());
        let (true, Some(token)) = (status.is_success(), text("access_token")) else {
            let why = text("error_description").or_else(|| text("error"));
            let mask = Mask::new([&*config.client_secret, &*config.refresh_token].into_iter());
            let mut why = mask.masked(why.unwrap_or("the answer has no access_token"));
            why.truncate(why.floor_char_boundary(SHOWN_LEN_MAX));
            return Err(format!("status {status}: {}", why.replace(char::is_control, " ")));
        };
        if let (true, Some(newer)) = (is_user, text("refresh_token")) {
            newer.clone_into(&mut config.refresh_token);
        }
        // The older endpoint of Microsoft has the number in a string.
        let secs = answer["expires_in"].as_u64().or_else(|| text("expires_in")?.parse().ok());
        let valid_for = Duration::from_secs(secs.unwrap_or_default()).saturating_sub(MARGIN);
        Ok(Token { text: token.to_owned(), requested, valid_for })
    }
}
