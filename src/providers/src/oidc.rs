//! Sign-in by OpenID Connect: [`Provider`].
//!
//! The page sends a browser to the provider, and the provider sends it back with a code. This
//! server exchanges the code for an ID token, which contains the user's identity and groups. It
//! gets the token directly from the provider over TLS, so it need not check the token's signature
//! (OpenID Connect Core 1.0, section 3.1.3.7).

use std::fmt;
use std::sync::Mutex;
use std::time::{Duration, Instant};

use base64::Engine as _;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use cronclave_jobs::model::access::Rank;
use cronclave_net::outbound::{Client, body, with_form};
use cronclave_net::tls;
use cronclave_net::url::below;
use reqwest::Url;
use ring::digest::{SHA256, digest};
use serde::Deserialize;
use serde_json::Value;

/// Timeout for an answer of the provider.
const TIMEOUT: Duration = Duration::from_secs(10);

/// How long the provider's endpoints are cached.
const KNOWN_FOR: Duration = Duration::from_secs(3_600);

/// Settings of the OpenID Connect provider.
#[derive(Clone, Default, PartialEq, Eq)]
pub struct ProviderConfig {
    /// Issuer: the provider's address, which is also its name in tokens.
    pub issuer: String,
    /// Client ID of this cluster.
    pub client_id: String,
    /// Client secret of this cluster.
    pub client_secret: String,
    /// Address where browsers reach the web page, ending in `/`.
    pub page: String,
    /// The claim that contains the groups of a user.
    pub claim: String,
    /// Group and role pairs; the first pair whose group matches counts. `*` matches everybody.
    /// If it has a role in teams, all later ones with such roles count too.
    pub roles: Vec<(String, String)>,
}

impl fmt::Debug for ProviderConfig {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let mut shown = f.debug_struct("ProviderConfig");
        shown.field("client_id", &self.client_id).finish_non_exhaustive()
    }
}

/// Reason why a sign-in failed. The text is shown to the user.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{0}")]
pub struct NotSignedIn(pub String);

fn fail(text: impl Into<String>) -> NotSignedIn {
    NotSignedIn(text.into())
}

/// A user who has signed in.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Person {
    /// The user's mail address, or another name from the provider.
    pub name: String,
    /// Name of the user's role.
    pub role: String,
}

/// Values that a browser keeps while its user signs in at the provider.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Trip {
    /// Returned by the browser.
    pub state: String,
    /// Returned in the ID token.
    pub nonce: String,
    /// Sent with the code (PKCE).
    pub verifier: String,
}

impl Trip {
    /// Returns new random values.
    pub fn begin() -> Self {
        let draw = || URL_SAFE_NO_PAD.encode(rand::random::<[u8; 32]>());
        Self { state: draw(), nonce: draw(), verifier: draw() }
    }
}

/// Endpoints of the provider.
#[derive(Clone, Debug, Deserialize)]
struct Places {
    issuer: String,
    authorization_endpoint: String,
    token_endpoint: String,
    userinfo_endpoint: Option<String>,
    scopes_supported: Option<Vec<String>>,
    token_endpoint_auth_methods_supported: Option<Vec<String>>,
}

#[derive(Deserialize)]
struct Tokens {
    id_token: String,
    #[serde(default)]
    access_token: String,
}

/// An OpenID Connect provider.
#[derive(Debug)]
pub struct Provider {
    config: ProviderConfig,
    http: Client,
    /// Scopes from the settings. Empty to choose among those that the provider offers.
    scopes: Vec<String>,
    /// Separator of the groups in a claim that is one string. Without it, the string is one group.
    separator: Option<char>,
    places: Mutex<Option<(Instant, Places)>>,
}

impl Provider {
    /// Returns the provider of this configuration, without a call to it.
    ///
    /// # Errors
    /// If TLS cannot be set up on this machine.
    pub fn new(config: ProviderConfig) -> Result<Self, String> {
        // Only TLS proves where an ID token comes from.
        let has_tls = config.issuer.starts_with("https:");
        let http =
            Client::new(tls::client(None)?, move |it| it.https_only(has_tls).timeout(TIMEOUT))?;
        Ok(Self { config, http, scopes: Vec::new(), separator: None, places: Mutex::default() })
    }

    /// Sets the scopes that are requested in addition to `openid`.
    pub fn with_scopes(self, scopes: Vec<String>) -> Self {
        Self { scopes, ..self }
    }

    /// Sets the separator of the groups in a claim that is one string.
    pub fn with_separator(self, separator: Option<char>) -> Self {
        Self { separator, ..self }
    }

    /// Returns the scopes of a sign-in. Many providers reject a scope that they do not know.
    fn scope(&self, offered: Option<&[String]>) -> String {
        let is_offered = |scope: &&str| match offered {
            Some(offered) => offered.iter().any(|it| it == scope),
            None => ["profile", "email"].contains(scope),
        };
        let claim = self.config.claim.as_str();
        // Keycloak has `realm_access.roles` in the scope `roles`.
        let ends = claim.split('.').take(1).chain(claim.rsplit('.').take(1));
        let useful = ["profile", "email", "groups", claim].into_iter().chain(ends);
        let useful = useful.filter(|scope| self.scopes.is_empty() && is_offered(scope));
        let mut all = vec!["openid"];
        for scope in useful.chain(self.scopes.iter().flat_map(|it| it.split_whitespace())) {
            if !all.contains(&scope) {
                all.push(scope);
            }
        }
        all.join(" ")
    }

    /// Returns the name that users know: the host of the provider.
    pub fn name(&self) -> String {
        let url = Url::parse(&self.config.issuer).ok();
        let host = url.and_then(|url| url.host_str().map(str::to_owned));
        host.unwrap_or_else(|| self.config.issuer.clone())
    }

    /// Returns the names of the roles that users can get by signing in.
    pub fn roles(&self) -> impl Iterator<Item = &str> {
        self.config.roles.iter().map(|(_, role)| role.as_str())
    }

    /// Whether browsers reach the page over TLS.
    pub fn is_secure(&self) -> bool {
        self.config.page.starts_with("https:")
    }

    fn back(&self) -> String {
        format!("{}login/back", self.config.page)
    }

    /// Returns the address where a browser has to go to sign in.
    ///
    /// # Errors
    /// If the provider does not answer.
    pub async fn way(&self, trip: &Trip) -> Result<String, NotSignedIn> {
        let places = self.places().await?;
        let mut url = Url::parse(&places.authorization_endpoint).map_err(|error| {
            fail(format!("{} has an invalid sign-in address: {error}", self.name()))
        })?;
        let challenge = URL_SAFE_NO_PAD.encode(digest(&SHA256, trip.verifier.as_bytes()));
        url.query_pairs_mut().extend_pairs([
            ("response_type", "code"),
            ("client_id", &self.config.client_id),
            ("redirect_uri", &self.back()),
            ("scope", &self.scope(places.scopes_supported.as_deref())),
            ("state", &trip.state),
            ("nonce", &trip.nonce),
            ("code_challenge", &challenge),
            ("code_challenge_method", "S256"),
        ]);
        Ok(url.into())
    }

    /// Exchanges the code that a browser brought back, and returns its user.
    ///
    /// # Errors
    /// If the provider does not confirm the sign-in, or none of the user's groups has a role.
    pub async fn who(&self, trip: &Trip, code: &str) -> Result<Person, NotSignedIn> {
        let places = self.places().await?;
        let tokens: Tokens = self.ask(self.token_request(&places, trip, code)).await?;
        let mut claims = self.claims(&places, trip, &tokens.id_token)?;
        let claim = self.config.claim.as_str();
        claims[claim] = find(&claims, claim).cloned().unwrap_or_default();
        // By default, Keycloak has its nested roles only in the access token.
        if claims[claim].is_null()
            && let Some(access) = payload(&tokens.access_token)
            && access[claim].is_null()
            && ["iss", "sub"].iter().all(|key| access[key] == claims[key])
        {
            claims[claim] = find(&access, claim).cloned().unwrap_or_default();
        }
        let is_missing = claims[claim].is_null();
        let is_unconfirmed = claim == "email" && claims["email_verified"].is_null();
        if let Some(place) = places.userinfo_endpoint.filter(|_| is_missing || is_unconfirmed) {
            match self.ask(self.http.get(place).bearer_auth(&tokens.access_token)).await {
                Ok(more) => add_claims(&mut claims, &more, claim),
                Err(error) if is_missing => return Err(error),
                // Some providers, such as AD FS, do not accept their access tokens there.
                Err(_) => {}
            }
        }
        self.person(&claims)
    }

    /// Returns the request that exchanges a code for tokens.
    fn token_request(&self, places: &Places, trip: &Trip, code: &str) -> reqwest::RequestBuilder {
        let (ProviderConfig { client_id, client_secret, .. }, back) = (&self.config, self.back());
        let mut form = vec![
            ("grant_type", "authorization_code"),
            ("code", code),
            ("redirect_uri", &back),
            ("code_verifier", &trip.verifier),
        ];
        let methods = &places.token_endpoint_auth_methods_supported;
        let offers = |method: &str| methods.iter().flatten().any(|it| it == method);
        let mut request = self.http.post(&places.token_endpoint);
        if client_secret.is_empty() {
            form.push(("client_id", client_id));
        } else if offers("client_secret_post") && !offers("client_secret_basic") {
            form.extend([("client_id", &**client_id), ("client_secret", client_secret)]);
        } else {
            request = request.basic_auth(encoded(client_id), Some(encoded(client_secret)));
        }
        with_form(request, &form)
    }

    fn claims(&self, places: &Places, trip: &Trip, token: &str) -> Result<Value, NotSignedIn> {
        let claims =
            payload(token).ok_or_else(|| fail(format!("{} sent no ID token", self.name())))?;
        let id = &self.config.client_id;
        let aud = &claims["aud"];
        let all = aud.as_array().map_or(std::slice::from_ref(aud), Vec::as_slice);
        let is_for_us = all.iter().any(|one| one == id.as_str())
            && (claims["azp"].is_null() || claims["azp"] == id.as_str());
        let now = chrono::Utc::now().timestamp();
        let is_good = claims["iss"] == places.issuer.as_str()
            && is_for_us
            && !claims["sub"].is_null()
            && claims["exp"].as_i64().is_some_and(|end| end > now)
            && claims["nonce"] == trip.nonce.as_str();
        is_good.then_some(claims).ok_or_else(|| {
            fail(format!("the ID token of {} belongs to another sign-in: try again", self.name()))
        })
    }

    fn person(&self, claims: &Value) -> Result<Person, NotSignedIn> {
        let name = name_of(claims);
        let claim = &self.config.claim;
        let is_left_out = claims[claim].is_null() && !claims["_claim_names"][claim].is_null();
        // Without the groups, a later `*` could give the user another role than the intended one.
        if is_left_out && self.config.roles.first().is_some_and(|(group, _)| group != "*") {
            let reason = format!(
                "{} left out the {claim} of {name}, as Entra ID does above 200 groups: have it \
                 send only the groups of this application, or use app roles with oidc-claim: roles",
                self.name()
            );
            tracing::warn!(reason, "rejected a sign-in");
            return Err(fail(reason));
        }
        let groups: Vec<&str> = match &claims[claim] {
            Value::Array(groups) => groups.iter().filter_map(Value::as_str).collect(),
            Value::String(text) => match self.separator {
                Some(separator) => text.split(separator).map(str::trim).collect(),
                None => vec![text],
            },
            Value::Null | Value::Bool(_) | Value::Number(_) | Value::Object(_) => Vec::new(),
        };
        let fits =
            |(group, _): &&(String, String)| group == "*" || groups.contains(&group.as_str());
        match self.config.roles.iter().find(fits) {
            Some((group, _)) if group != "*" && is_unverified(claims, claim) => Err(fail(format!(
                "{name} has no access: {} has not verified the {claim} {group}. Verify it there, \
                 and sign in again",
                self.name()
            ))),
            Some((_, role)) if is_in_teams(role) => {
                let is_proven = |group: &str| group == "*" || !is_unverified(claims, claim);
                let all = self.config.roles.iter().filter(fits);
                let all = all.filter(|(group, role)| is_proven(group) && is_in_teams(role));
                let all: Vec<&str> = all.map(|(_, role)| role.as_str()).collect();
                Ok(Person { name, role: all.join(",") })
            }
            Some((_, role)) => Ok(Person { name, role: role.clone() }),
            None if claims[claim].is_null() => Err(fail(format!(
                "{name} has no access: {} sent no claim {claim}. Check the groups of this user, \
                 oidc-claim and oidc-scopes",
                self.name()
            ))),
            None => Err(fail(format!(
                "{name} has no access: none of the groups {groups:?} is in oidc-role"
            ))),
        }
    }

    async fn places(&self) -> Result<Places, NotSignedIn> {
        let known = self.places.lock().expect("no holder of this lock panics").clone();
        if let Some((_, places)) = known.filter(|(since, _)| since.elapsed() < KNOWN_FOR) {
            return Ok(places);
        }
        let issuer = self.config.issuer.trim_end_matches('/');
        let url = below(issuer, ".well-known/openid-configuration").map_err(fail)?;
        let places: Places = self.ask(self.http.get(url)).await?;
        if places.issuer.trim_end_matches('/') != issuer {
            let (theirs, name) = (&places.issuer, self.name());
            return Err(fail(format!("{name} has the issuer {theirs}: set oidc-issuer to it")));
        }
        if issuer.starts_with("https:") && !places.token_endpoint.starts_with("https:") {
            let (name, place) = (self.name(), &places.token_endpoint);
            return Err(fail(format!("{name} has the token endpoint {place}: it needs https://")));
        }
        let now = Some((Instant::now(), places.clone()));
        *self.places.lock().expect("no holder of this lock panics") = now;
        Ok(places)
    }

    async fn ask<T: for<'a> Deserialize<'a>>(
        &self,
        request: reqwest::RequestBuilder,
    ) -> Result<T, NotSignedIn> {
        let name = self.name();
        let broken = |reason: String| fail(format!("{name}: {reason}"));
        let answer = self.http.send(request.header("accept", "application/json")).await;
        let answer = answer.map_err(|error| broken(error.into()))?;
        let status = answer.status();
        let body = body(answer).await.map_err(broken)?;
        let value: Value = serde_json::from_slice(&body).unwrap_or_default();
        if !status.is_success() {
            let why = value["error_description"].as_str().or_else(|| value["error"].as_str());
            return Err(fail(format!(
                "{name} rejected the sign-in: {} ({status})",
                why.unwrap_or("no reason given")
            )));
        }
        serde_json::from_value(value)
            .map_err(|error| fail(format!("{name} sent an invalid answer: {error}")))
    }
}

/// Returns the claims in a JSON Web Token.
fn payload(token: &str) -> Option<Value> {
    serde_json::from_slice(&URL_SAFE_NO_PAD.decode(token.split('.').nth(1)?).ok()?).ok()
}

/// Returns the claim at a path such as `realm_access.roles`. Names can have dots themselves, as
/// URLs and client IDs do, so the longest name comes first.
fn find<'a>(claims: &'a Value, path: &str) -> Option<&'a Value> {
    let below = |(at, _)| find(claims.get(&path[..at])?, &path[at + 1..]);
    claims.get(path).filter(|it| !it.is_null()).or_else(|| path.rmatch_indices('.').find_map(below))
}

/// Whether a role has the form of one in teams, such as `web:editor` or `web:editor,data:viewer`.
fn is_in_teams(role: &str) -> bool {
    let rank = |part: &str| Rank::of(&part.split_once(':')?.1.trim().to_lowercase());
    role.split(',').all(|part| rank(part).is_some())
}

/// Adds the claims of the userinfo endpoint that the ID token lacks. `claim` has the groups.
fn add_claims(claims: &mut Value, more: &Value, claim: &str) {
    // Claims about another user do not count.
    if more["sub"] != claims["sub"] {
        return;
    }
    for key in [claim, "email", "preferred_username"] {
        if claims[key].is_null() {
            claims[key] = find(more, key).cloned().unwrap_or_default();
        }
        if claims[key] == more[key] && is_unverified(more, key) {
            claims[format!("{key}_verified")] = false.into();
        }
    }
}

/// Whether the provider says that it has not checked a claim which users enter themselves, as by
/// `email_verified` or `phone_number_verified`.
fn is_unverified(claims: &Value, claim: &str) -> bool {
    let denies = |key: &str| match &claims[key] {
        Value::Null => false,
        Value::String(text) => !text.eq_ignore_ascii_case("true") && text != "1",
        flag @ (Value::Bool(_) | Value::Number(_) | Value::Array(_) | Value::Object(_)) => {
            *flag != true && *flag != 1
        }
    };
    // Entra ID has a claim of its own for mail addresses.
    denies(&format!("{claim}_verified")) || claim == "email" && denies("xms_edov")
}

/// Returns the name of a user for tokens and the audit log. It is never an unverified address,
/// which may be somebody else's.
fn name_of(claims: &Value) -> String {
    let is_doubted = is_unverified(claims, "email");
    let text = |key: &str| claims[key].as_str().filter(|name| !name.trim().is_empty());
    let user = text("preferred_username").filter(|name| !(is_doubted && name.contains('@')));
    let name = text("email").filter(|_| !is_doubted).or(user).or_else(|| text("sub"));
    name.unwrap_or_default().replace(char::is_control, "?")
}

/// Encodes a client ID or secret as RFC 6749, section 2.3.1 demands.
fn encoded(text: &str) -> String {
    let mut url = Url::parse("https://form.invalid").expect("it is an address");
    url.query_pairs_mut().append_pair("", text);
    url.query().unwrap_or_default().trim_start_matches('=').to_owned()
}

#[cfg(test)]
mod tests {
    use axum::http::Uri;
    use cronclave_net::outbound::USER_AGENT;
    use serde_json::json;

    use super::*;

    fn provider() -> Provider {
        let roles = [("ops", "operator"), ("admins", "admin"), ("*", "viewer")];
        let roles = roles.map(|(group, role)| (group.to_owned(), role.to_owned())).to_vec();
        Provider::new(ProviderConfig {
            issuer: "https://id.example".to_owned(),
            client_id: "cron".to_owned(),
            claim: "groups".to_owned(),
            roles,
            ..ProviderConfig::default()
        })
        .unwrap()
    }

    #[test]
    fn a_token_for_another_sign_in_is_refused() {
        let (provider, trip) = (provider(), Trip::begin());
        let places = Places {
            issuer: "https://id.example".to_owned(),
            authorization_endpoint: String::new(),
            token_endpoint: String::new(),
            userinfo_endpoint: None,
            scopes_supported: None,
            token_endpoint_auth_methods_supported: None,
        };
        let good = json!({ "iss": places.issuer, "aud": ["cron"], "exp": 99_999_999_999_i64,
                           "nonce": trip.nonce, "sub": "7" });
        let check = |claims: &Value| {
            let token = format!("a.{}.b", URL_SAFE_NO_PAD.encode(claims.to_string()));
            provider.claims(&places, &trip, &token).is_ok()
        };
        assert!(check(&good));
        for (key, value) in [
            ("iss", json!("https://other.example")),
            ("aud", json!("other")),
            ("azp", json!("other")),
            ("sub", Value::Null),
            ("exp", json!(1)),
            ("nonce", json!("old")),
        ] {
            let mut claims = good.clone();
            claims[key] = value;
            assert!(!check(&claims), "{key}");
        }
        assert!(provider.claims(&places, &trip, "no token").is_err());
    }

    #[test]
    fn the_first_group_that_fits_gives_the_role() {
        let mut provider = provider();
        let role = |provider: &Provider, groups: Value| {
            let claims = json!({ "sub": "7", "email": "ada@example.com", "groups": groups });
            provider.person(&claims).map(|person| person.role)
        };
        assert_eq!(role(&provider, json!(["admins", "ops"])).unwrap(), "operator");
        assert_eq!(role(&provider, json!("admins")).unwrap(), "admin");
        assert_eq!(role(&provider, Value::Null).unwrap(), "viewer");
        let doubted = json!({ "sub": "7", "email": "ada@example.com", "email_verified": false });
        assert_eq!(provider.person(&doubted).unwrap().name, "7");
        provider.config.roles.pop();
        let refused = role(&provider, json!([])).unwrap_err().0;
        assert!(refused.contains("ada@example.com has no access"), "{refused}");
    }

    #[tokio::test]
    async fn only_scopes_that_the_provider_offers_are_requested() {
        for (offered, set, right) in [
            (json!(["openid", "email", "profile", "offline_access"]), None, "openid+profile+email"),
            (json!(["openid", "groups", "email"]), None, "openid+email+groups"),
            (Value::Null, None, "openid+profile+email"),
            (json!(["openid", "email"]), Some("teams openid"), "openid+teams"),
        ] {
            let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
            let url = format!("http://{}", listener.local_addr().unwrap());
            let places = json!({ "issuer": url, "authorization_endpoint": url,
                                 "token_endpoint": url, "scopes_supported": offered });
            let answer = |headers: reqwest::header::HeaderMap| async move {
                assert_eq!(headers["user-agent"], USER_AGENT);
                axum::Json(places)
            };
            tokio::spawn(axum::serve(listener, axum::Router::new().fallback(answer)).into_future());
            let provider = Provider::new(ProviderConfig { issuer: url, ..provider().config });
            let provider =
                provider.unwrap().with_scopes(set.into_iter().map(str::to_owned).collect());
            let way = provider.way(&Trip::begin()).await.unwrap();
            assert!(way.contains(&format!("&scope={right}&")), "{way}");
        }
    }

    #[test]
    fn a_user_with_too_many_groups_gets_the_reason_or_an_app_role() {
        let mut provider = provider();
        let claims = json!({ "sub": "7", "_claim_names": { "groups": "src1" }, "roles": ["ops"] });
        assert!(provider.person(&claims).unwrap_err().0.contains("left out the groups of 7"));
        provider.config.claim = "roles".to_owned();
        assert_eq!(provider.person(&claims).unwrap().role, "operator");
    }

    #[test]
    fn dots_lead_to_a_nested_claim_unless_they_belong_to_a_name() {
        let claims =
            json!({ "a": { "b": 1, "c": 2, "d.e": { "f": 3 } }, "a.c": 4, "https://g.h": 5 });
        let found = ["a.b", "a.c", "a.d.e.f", "https://g.h", "a.b.c", "a.", "b"]
            .map(|path| find(&claims, path).and_then(Value::as_u64).unwrap_or_default());
        assert_eq!(found, [1, 4, 3, 5, 0, 0, 0]);
    }

    #[test]
    fn names_and_secrets_are_encoded() {
        assert_eq!(encoded("a b:c/\u{e4}"), "a+b%3Ac%2F%C3%A4");
    }

    #[test]
    fn claim_that_is_one_string_is_one_group_unless_a_separator_is_set() {
        let role = |separator, groups: &str| {
            let mut provider = provider().with_separator(separator);
            provider.config.roles.insert(0, ("Cron Operators".to_owned(), "editor".to_owned()));
            provider.person(&json!({ "sub": "7", "groups": groups })).unwrap().role
        };
        assert_eq!(role(None, "Former admins"), "viewer");
        assert_eq!(role(None, "Guests, admins"), "viewer");
        assert_eq!(role(None, "Cron Operators"), "editor");
        assert_eq!(role(Some(','), "Former admins, Cron Operators"), "editor");
        assert_eq!(role(Some(' '), "staff admins"), "admin");
    }

    /// Signs in with `oidc-claim: email` at a provider that sends these claims.
    async fn sign_in(mut in_token: Value, userinfo: Value) -> Result<Person, NotSignedIn> {
        let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
        let (url, trip) = (format!("http://{}", listener.local_addr().unwrap()), Trip::begin());
        for (key, value) in [("iss", &*url), ("aud", "cron"), ("nonce", &trip.nonce), ("sub", "7")]
        {
            in_token[key] = value.into();
        }
        in_token["exp"] = i64::MAX.into();
        let token = format!("a.{}.b", URL_SAFE_NO_PAD.encode(in_token.to_string()));
        let rest = json!({ "issuer": url, "authorization_endpoint": url, "token_endpoint": url,
                           "userinfo_endpoint": format!("{url}/user"), "id_token": token });
        let answer = |uri: Uri| async move {
            axum::Json(if uri.path() == "/user" { userinfo } else { rest })
        };
        tokio::spawn(axum::serve(listener, axum::Router::new().fallback(answer)).into_future());
        let mut config = ProviderConfig { issuer: url, claim: "email".into(), ..provider().config };
        config.roles.insert(0, ("ada@example.com".to_owned(), "admin".to_owned()));
        Provider::new(config).unwrap().who(&trip, "code").await
    }

    #[tokio::test]
    async fn address_that_is_not_verified_gets_no_role() {
        let ada = |flag| json!({ "sub": "7", "email": "ada@example.com", "email_verified": flag });
        for (in_token, userinfo) in [
            (ada(json!(false)), json!({})),
            (ada(json!("FALSE")), json!({})),
            (ada(json!(0)), json!({})),
            (json!({ "email": "ada@example.com", "xms_edov": false }), json!({})),
            (json!({}), ada(json!(false))),
            (json!({ "email_verified": true }), ada(json!(false))),
            (ada(Value::Null), ada(json!(false))),
        ] {
            let refused = sign_in(in_token, userinfo).await.unwrap_err().0;
            assert!(refused.contains("has not verified the email ada@example.com"), "{refused}");
        }
        for flag in [json!(true), json!("true"), Value::Null] {
            assert_eq!(sign_in(json!({}), ada(flag)).await.unwrap().role, "admin");
        }
        let other = json!({ "email": "bob@example.com", "email_verified": false });
        assert_eq!(sign_in(other, json!({})).await.unwrap().role, "viewer");
    }

    #[test]
    fn name_is_plain_text_and_no_unverified_address() {
        let name = |user: &str| {
            name_of(&json!({ "sub": "7", "email": "ada@example.com", "email_verified": false,
                             "preferred_username": user }))
        };
        assert_eq!(["ada@example.com", "", "b\x1b[2J"].map(name), ["7", "7", "b?[2J"]);
    }

    #[tokio::test]
    async fn provider_with_tls_is_asked_nothing_without_it() {
        let server = tls::recorder::Recorder::start("", "HTTP/1.1 204 No Content\r\n\r\n").await;
        let provider = provider();
        let request = provider.http.get(format!("http://{}", server.address));
        provider.ask::<Value>(request).await.unwrap_err();
        assert!(!server.heard("GET").await);
    }
}
