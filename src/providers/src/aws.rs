//! Sends signed requests to AWS: [`Aws`].
//!
//! Credentials and region are looked up as AWS's own tools do: in the environment, in `~/.aws`, and
//! in the metadata of the machine or the container.

use std::fmt;
use std::time::Duration;

use bytes::Bytes;
use cronclave_base::codec::text_encoding::plain;
use cronclave_net::backoff::Backoff;
use cronclave_net::outbound::{Client, Redirects};
use cronclave_net::tls;
use http::StatusCode;
use http::header::CONTENT_TYPE;
use ini::Ini;
use reqsign_aws_v4::{
    Credential, DefaultCredentialProvider, IMDSv2RegionProvider, RequestSigner,
    StaticCredentialProvider,
};
use reqsign_core::crypto::CryptoProvider;
use reqsign_core::hash::hex_sha256;
use reqsign_core::{Context, Error, FileRead, HttpSend, OsEnv, Signer};
use ring::digest::{SHA1_FOR_LEGACY_USE_ONLY, SHA256, digest};
use ring::hmac::{self, HMAC_SHA1_FOR_LEGACY_USE_ONLY, HMAC_SHA256};
use serde_json::Value;
use tokio::task::spawn_blocking;

/// Timeout for connecting.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(5);

/// Timeout for an answer.
const TIMEOUT: Duration = Duration::from_secs(15);

/// How long a call is repeated while AWS throttles it.
const THROTTLED_MAX: Duration = Duration::from_secs(300);

/// Number of attempts of a call that AWS answers with a failure of its own.
const ATTEMPTS_MAX: usize = 3;

/// Parts of the names of the errors with which AWS throttles calls, mostly with the status 400.
const THROTTLED: [&str; 3] = ["Throttl", "TooManyRequests", "RequestLimitExceeded"];

/// Explicit settings, which replace what would be looked up.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct AwsConfig {
    /// The region.
    pub region: Option<String>,
    /// The access key to sign with.
    pub keys: Option<Keys>,
    /// Address of the services, if they are not at Amazon.
    pub endpoint: Option<String>,
}

/// An access key.
#[derive(Clone, Default, PartialEq, Eq)]
pub struct Keys {
    /// Access key ID.
    pub id: String,
    /// Secret access key.
    pub secret: String,
    /// Session token of a temporary key.
    pub session: Option<String>,
}

impl fmt::Debug for Keys {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Keys").field("id", &self.id).finish_non_exhaustive()
    }
}

/// The reason why a call to AWS has failed.
#[doc(hidden)]
#[derive(Debug)]
pub struct AwsError {
    /// The message for people.
    pub text: String,
    /// Whether AWS gave no answer, or reported a failure of its own. The same call may succeed a
    /// little later.
    pub is_silent: bool,
    /// The type of the error in the answer, such as `ParameterNotFound`; empty without an answer.
    pub(crate) kind: String,
}

impl AwsError {
    /// Returns the error of a call that could not be sent.
    fn unsent(text: String) -> Self {
        Self { text, is_silent: false, kind: String::new() }
    }

    /// Returns the error of a call that got no answer.
    fn unanswered(error: Error) -> Self {
        Self { text: describe_error(error), is_silent: true, kind: String::new() }
    }
}

/// Client for the AWS services of one region.
#[derive(Clone, Debug)]
pub struct Aws {
    context: Context,
    signer: Signer<Credential>,
    region: String,
    endpoint: Option<String>,
}

impl Aws {
    /// Returns a client, and looks up what `config` does not set.
    ///
    /// # Errors
    /// If no region can be found.
    pub async fn find(config: &AwsConfig) -> Result<Self, String> {
        // This reads all root certificates of the system.
        let tls = spawn_blocking(|| tls::client(None)).await.map_err(|error| error.to_string())?;
        let client = Client::new(tls?, |it| it.connect_timeout(CONNECT_TIMEOUT).timeout(TIMEOUT))?;
        let context = Context::new()
            .with_crypto(Ring)
            .with_env(OsEnv)
            .with_file_read(Files)
            .with_http_send(Http(client));
        let region = match &config.region {
            Some(region) => region.clone(),
            None => region(&context).await?,
        };
        let mut callers = DefaultCredentialProvider::new();
        if let Some(Keys { id, secret, session }) = &config.keys {
            let own = StaticCredentialProvider::new(id, secret);
            callers = callers.push_front(match session {
                Some(session) => own.with_session_token(session),
                None => own,
            });
        }
        let signer = Signer::new(context.clone(), callers, RequestSigner::new("", &region));
        Ok(Self { context, signer, region, endpoint: config.endpoint.clone() })
    }

    /// Start of an error text if AWS gave no answer, or one that reports a failure of its own. The
    /// same call may succeed a little later.
    pub const SILENT: &str = "no answer";

    /// Returns the region.
    pub fn region(&self) -> &str {
        &self.region
    }

    /// Returns a client for another region, with the same credentials.
    pub fn in_region(&self, region: &str) -> Self {
        Self { region: region.to_owned(), ..self.clone() }
    }

    /// Sends a form to a service with the older query protocol, which answers in XML.
    ///
    /// # Errors
    /// If there are no credentials, or no answer.
    pub async fn send(&self, service: &str, form: String) -> Result<(StatusCode, String), String> {
        let kind = "application/x-www-form-urlencoded; charset=utf-8";
        self.post(service, kind, None, form).await.map_err(|error| error.text)
    }

    /// Calls an action of a service with the JSON protocol. Backs off while AWS throttles it.
    ///
    /// # Errors
    /// If the service does not carry it out, with the reason.
    pub async fn ask(&self, service: &str, action: &str, call: &Value) -> Result<Value, String> {
        self.call(service, action, call).await.map_err(|error| error.text)
    }

    /// Like [`ask`](Self::ask), for callers that handle some errors differently.
    ///
    /// # Errors
    /// If the service does not carry it out.
    #[doc(hidden)]
    pub async fn call(&self, service: &str, action: &str, call: &Value) -> Result<Value, AwsError> {
        let kind = "application/x-amz-json-1.1";
        let (mut backoff, mut failures) = (Backoff::new(THROTTLED_MAX), 0);
        let (status, answer) = loop {
            let (status, text) = self.post(service, kind, Some(action), call.to_string()).await?;
            let answer: Value = serde_json::from_str(&text).unwrap_or_default();
            let error = answer["__type"].as_str().unwrap_or_default();
            failures += usize::from(status.is_server_error());
            let is_transient = status == StatusCode::TOO_MANY_REQUESTS
                || THROTTLED.iter().any(|part| error.contains(part))
                || (status.is_server_error() && failures < ATTEMPTS_MAX);
            if !is_transient || !backoff.wait(Duration::ZERO).await {
                break (status, answer);
            }
        };
        if status.is_success() {
            return Ok(answer);
        }
        let is_silent = status.is_server_error();
        let silent = match is_silent {
            true => format!("{}: ", Self::SILENT),
            false => String::new(),
        };
        let kind = answer["__type"].as_str().map_or(status.as_str(), error_code);
        let message = answer["message"].as_str().or(answer["Message"].as_str()).unwrap_or_default();
        let text = format!("{silent}AWS returned an error: {kind}: {message}");
        Err(AwsError { text, is_silent, kind: kind.to_owned() })
    }

    async fn post(
        &self,
        service: &str,
        kind: &'static str,
        action: Option<&str>,
        body: String,
    ) -> Result<(StatusCode, String), AwsError> {
        let request = self.signed(service, kind, action, body).await.map_err(AwsError::unsent)?;
        let answer = self.context.http_send_as_string(request).await;
        let answer = answer.map_err(AwsError::unanswered)?;
        Ok((answer.status(), answer.into_body()))
    }

    /// Returns a signed request.
    async fn signed(
        &self,
        service: &str,
        kind: &'static str,
        action: Option<&str>,
        body: String,
    ) -> Result<http::Request<Bytes>, String> {
        // The region becomes a part of the host name.
        if !self.region.chars().all(|c| c.is_ascii_alphanumeric() || c == '-') {
            let region = &self.region;
            return Err(format!("region {region:?} is not valid: expected one such as eu-west-1"));
        }
        let mut request = http::Request::post(self.address(service));
        if let Some(action) = action {
            request = request.header("x-amz-target", action);
        }
        let request = request
            .header(CONTENT_TYPE, kind)
            .header(
                "x-amz-content-sha256",
                hex_sha256(&Ring, body.as_bytes()).map_err(describe_error)?,
            )
            .body(());
        let (mut parts, ()) = request.map_err(|error| error.to_string())?.into_parts();
        let signer = RequestSigner::new(service, &self.region);
        let signer = self.signer.clone().with_request_signer(signer);
        let unknown = |error| format!("no AWS credentials found: {}", describe_error(error));
        signer.sign(&mut parts, None).await.map_err(unknown)?;
        Ok(http::Request::from_parts(parts, Bytes::from(body)))
    }

    fn address(&self, service: &str) -> String {
        let configured = || std::env::var("AWS_ENDPOINT_URL").ok().filter(|url| !url.is_empty());
        if let Some(endpoint) = self.endpoint.clone().or_else(configured) {
            return format!("{}/", endpoint.trim_end_matches('/'));
        }
        let domain =
            if self.region.starts_with("cn-") { "amazonaws.com.cn" } else { "amazonaws.com" };
        format!("https://{service}.{}.{domain}/", self.region)
    }
}

/// Returns the region of the current profile in `~/.aws/config`.
async fn profile_region(context: &Context) -> Result<Option<String>, String> {
    let set = |name| context.env_var(name).filter(|value| !value.is_empty());
    let path = set("AWS_CONFIG_FILE").unwrap_or_else(|| "~/.aws/config".to_owned());
    let path = context.expand_home_dir(&path).unwrap_or(path);
    let Ok(bytes) = context.file_read(&path).await else { return Ok(None) };
    let file = Ini::load_from_str_noescape(&String::from_utf8_lossy(&plain(&bytes)));
    let file = file.map_err(|error| format!("cannot read the AWS region: {path}:{error}"))?;
    let profile = set("AWS_PROFILE").unwrap_or_else(|| "default".to_owned());
    let mut sections = [format!("profile {profile}"), profile].into_iter();
    let value = sections.find_map(|section| file.get_from(Some(section), "region"));
    // A comment may follow.
    Ok(value.and_then(|value| value.split_whitespace().next()).map(str::to_owned))
}

/// Looks up the region in the environment, in `~/.aws/config`, then in the metadata of the machine.
async fn region(context: &Context) -> Result<String, String> {
    let configured = ["AWS_REGION", "AWS_DEFAULT_REGION"].map(|name| context.env_var(name));
    if let Some(region) = configured.into_iter().flatten().find(|region| !region.is_empty()) {
        return Ok(region);
    }
    if let Some(region) = profile_region(context).await? {
        return Ok(region);
    }
    let missing = |why: &str| format!("no AWS region is set, and this machine reports none: {why}");
    match IMDSv2RegionProvider::new().resolve_region(context).await {
        Ok(Some(region)) => Ok(region),
        Ok(None) => Err(missing("AWS_EC2_METADATA_DISABLED is set")),
        Err(error) => Err(missing(&describe_error(error))),
    }
}

fn describe_error(error: Error) -> String {
    let mut text = error.to_string();
    let mut cause = std::error::Error::source(&error);
    while let Some(error) = cause {
        let more = error.to_string();
        if !text.contains(&more) {
            text = format!("{text}: {more}");
        }
        cause = error.source();
    }
    text
}

#[derive(Debug)]
struct Http(Client);

impl HttpSend for Http {
    async fn http_send(&self, call: http::Request<Bytes>) -> Result<http::Response<Bytes>, Error> {
        // The address of some calls contains a token.
        let failed =
            |error: reqwest::Error| Error::unexpected(Aws::SILENT).with_source(error.without_url());
        let call = reqwest::Request::try_from(call).map_err(failed)?;
        let answer = self.0.follow(call, Redirects::Service).await;
        let (answer, _) =
            answer.map_err(|error| Error::unexpected(Aws::SILENT).with_source(error))?;
        let (status, headers) = (answer.status(), answer.headers().clone());
        let mut response = http::Response::new(answer.bytes().await.map_err(failed)?);
        (*response.status_mut(), *response.headers_mut()) = (status, headers);
        Ok(response)
    }
}

/// Reads the small files in `~/.aws`.
#[derive(Debug)]
struct Files;

impl FileRead for Files {
    async fn file_read(&self, path: &str) -> Result<Vec<u8>, Error> {
        Ok(std::fs::read(path)?)
    }
}

#[derive(Debug)]
struct Ring;

impl CryptoProvider for Ring {
    fn sha1(&self, input: &[u8]) -> Result<[u8; 20], Error> {
        array(digest(&SHA1_FOR_LEGACY_USE_ONLY, input).as_ref())
    }

    fn sha256(&self, input: &[u8]) -> Result<[u8; 32], Error> {
        array(digest(&SHA256, input).as_ref())
    }

    fn hmac_sha1(&self, key: &[u8], input: &[u8]) -> Result<[u8; 20], Error> {
        let key = hmac::Key::new(HMAC_SHA1_FOR_LEGACY_USE_ONLY, key);
        array(hmac::sign(&key, input).as_ref())
    }

    fn hmac_sha256(&self, key: &[u8], input: &[u8]) -> Result<[u8; 32], Error> {
        array(hmac::sign(&hmac::Key::new(HMAC_SHA256, key), input).as_ref())
    }
}

fn array<const N: usize>(bytes: &[u8]) -> Result<[u8; N], Error> {
    bytes.try_into().map_err(|_| Error::unexpected("a digest of another length"))
}

/// Returns the code in the `__type` of an error, which may have the form `NAMESPACE#CODE:URL`.
fn error_code(kind: &str) -> &str {
    let name = kind.split_once(':').map_or(kind, |(name, _)| name);
    name.rsplit_once('#').map_or(name, |(_, code)| code)
}

#[cfg(test)]
mod tests {
    use reqsign_core::StaticEnv;

    use super::*;

    #[test]
    fn the_code_of_an_error_has_neither_namespace_nor_url() {
        for kind in ["Gone", "aws.ssm#Gone", "Gone:http://a.example/#b", "aws.ssm#Gone:http://a/"] {
            assert_eq!(error_code(kind), "Gone", "{kind}");
        }
    }

    #[tokio::test]
    async fn the_region_comes_from_the_environment_or_the_profile() {
        let home = tempfile::tempdir().unwrap();
        std::fs::create_dir(home.path().join(".aws")).unwrap();
        let file = "\u{feff}[default]\r\ns3 =\r\n  a = 1\r\nregion = eu-west-1 # Ireland\r\n\
                    [profile prod]\r\nregion=us-east-2\r\n";
        std::fs::write(home.path().join(".aws/config"), file).unwrap();
        for (variable, right) in [
            (("AWS_PROFILE", ""), Some("eu-west-1")),
            (("AWS_PROFILE", "prod"), Some("us-east-2")),
            (("AWS_PROFILE", "other"), None),
            (("AWS_REGION", "ap-south-1"), Some("ap-south-1")),
        ] {
            let envs = [variable, ("AWS_EC2_METADATA_DISABLED", "true")];
            let envs = envs.map(|(name, value)| (name.to_owned(), value.to_owned())).into();
            let env = StaticEnv { home_dir: Some(home.path().to_owned()), envs };
            // This context has no HTTP client.
            let context = Context::new().with_env(env).with_file_read(Files);
            assert_eq!(region(&context).await.ok().as_deref(), right, "{variable:?}");
        }
    }
}
