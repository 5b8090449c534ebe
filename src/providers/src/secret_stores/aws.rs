//! Reads secrets from AWS Secrets Manager and Parameter Store: [`AwsStore`].

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use serde_json::{Value, json};
use tokio::sync::OnceCell;

use crate::aws::{Aws, AwsConfig};

/// The errors of the two services for a name that does not exist.
const NOT_FOUND: [&str; 2] = ["ResourceNotFoundException", "ParameterNotFound"];

/// The entries of a service whose names begin with a prefix.
pub struct AwsStore {
    config: AwsConfig,
    prefix: String,
    client: OnceCell<Aws>,
}

impl AwsStore {
    /// Returns the entries below `prefix`, without a call to AWS.
    pub fn new(config: AwsConfig, prefix: &str) -> Self {
        let slash = if prefix.ends_with(char::is_alphanumeric) { "/" } else { "" };
        Self { config, prefix: format!("{prefix}{slash}"), client: OnceCell::new() }
    }

    /// Reads the current version of a secret of Secrets Manager.
    pub(super) async fn secret(&self, name: &str) -> Result<Option<String>, String> {
        let call = json!({ "SecretId": format!("{}{name}", self.prefix) });
        let text = |answer: Value| match answer["SecretString"].as_str() {
            Some(text) => Some(text.to_owned()),
            None => String::from_utf8(STANDARD.decode(answer["SecretBinary"].as_str()?).ok()?).ok(),
        };
        self.ask("secretsmanager", "secretsmanager.GetSecretValue", call, text).await
    }

    /// Reads and decrypts a parameter of Parameter Store.
    pub(super) async fn parameter(&self, name: &str) -> Result<Option<String>, String> {
        let call = json!({ "Name": format!("{}{name}", self.prefix), "WithDecryption": true });
        let text = |answer: Value| answer["Parameter"]["Value"].as_str().map(str::to_owned);
        self.ask("ssm", "AmazonSSM.GetParameter", call, text).await
    }

    async fn ask(
        &self,
        service: &str,
        action: &str,
        call: Value,
        text: fn(Value) -> Option<String>,
    ) -> Result<Option<String>, String> {
        let aws = self.client.get_or_try_init(|| Aws::find(&self.config)).await?;
        match aws.call(service, action, &call).await {
            Ok(answer) => Ok(Some(text(answer).ok_or("its value is not a text in UTF-8")?)),
            Err(error) if NOT_FOUND.contains(&error.kind.as_str()) => Ok(None),
            Err(error) => Err(error.text),
        }
    }
}
