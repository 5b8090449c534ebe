//! Calls the Kubernetes API with the service account of the pod in which this node runs: [`Kube`].

use std::path::{Path, PathBuf};
use std::time::Duration;
use std::{env, fs};

use base64::Engine as _;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use cronclave_net::backoff::{Backoff, retry_after};
use cronclave_net::outbound::{Clients, SendError};
use cronclave_net::tls::ClientFiles;
use reqwest::{Method, Response, StatusCode};
use serde::Deserialize;
use serde_json::Value;
use tokio::time::timeout;

/// Directory with the files of the pod's service account.
const ACCOUNT: &str = "/var/run/secrets/kubernetes.io/serviceaccount";

/// How long a call is repeated while Kubernetes asks for another attempt.
const RETRIED_FOR: Duration = Duration::from_secs(300);

/// Timeout for the headers of an answer, and for its body.
const TIMEOUT: Duration = Duration::from_secs(20);

/// Client of the Kubernetes API.
#[derive(Debug)]
pub struct Kube {
    /// Address of the API. `None` outside of a cluster.
    api: Option<String>,
    account: PathBuf,
    clients: Clients,
}

/// The pod in which this node runs.
#[derive(Debug)]
#[non_exhaustive]
pub struct OwnPod {
    /// Its namespace.
    pub namespace: String,
    /// Its name.
    pub name: String,
    /// Its UID.
    pub uid: String,
}

/// Reason why a call failed.
#[derive(Debug, thiserror::Error)]
pub enum KubeError {
    /// There was no answer, or the call could not be made.
    #[error("no answer from Kubernetes: {0}")]
    Silent(String),
    /// Kubernetes rejected the call.
    #[error("Kubernetes returned an error: {status}: {reason}")]
    Refused {
        /// HTTP status of the answer.
        status: StatusCode,
        /// The reason that Kubernetes gave.
        reason: String,
    },
}

impl KubeError {
    /// Whether the same call may succeed a little later: there was no answer, or one that reports
    /// too many requests or a failure inside of Kubernetes. The failed call may have been carried
    /// out all the same.
    pub fn is_passing(&self) -> bool {
        match self {
            Self::Silent(_) => true,
            Self::Refused { status, .. } => {
                status.is_server_error() || *status == StatusCode::TOO_MANY_REQUESTS
            }
        }
    }
}

#[derive(Default, Deserialize)]
#[serde(default)]
struct Refusal {
    /// The cause as one word for programs, such as `AlreadyExists`.
    reason: String,
    message: String,
}

/// An answer of Kubernetes.
enum Answer {
    Accepted(Response),
    Refused(StatusCode, Refusal),
}

impl Answer {
    fn accepted(self) -> Result<Response, KubeError> {
        match self {
            Self::Accepted(response) => Ok(response),
            Self::Refused(status, refusal) => {
                Err(KubeError::Refused { status, reason: refusal.message })
            }
        }
    }
}

impl Default for Kube {
    /// Returns a client for the cluster in which this node is a pod.
    fn default() -> Self {
        let set = |name| env::var(name).ok().filter(|text| !text.is_empty());
        let api = set("KUBERNETES_SERVICE_HOST").map(|host| {
            let port = set("KUBERNETES_SERVICE_PORT").unwrap_or_else(|| "443".to_owned());
            let host = if host.contains(':') { format!("[{host}]") } else { host };
            format!("https://{host}:{port}")
        });
        Self { api, account: ACCOUNT.into(), clients: Clients::default() }
    }
}

impl Kube {
    /// Returns a client for the API at another address, with the service account files in
    /// `account`.
    pub fn at(api: String, account: PathBuf) -> Self {
        Self { api: Some(api), account, clients: Clients::default() }
    }

    /// Returns the namespace of this node's pod.
    ///
    /// # Errors
    /// If this node does not run in a pod.
    pub fn namespace(&self) -> Result<String, KubeError> {
        self.api()?;
        read(&self.account.join("namespace"))
    }

    /// Returns the pod of this node, if its token is bound to one, as those of the kubelet are.
    pub fn own_pod(&self) -> Option<OwnPod> {
        let token = read(&self.account.join("token")).ok()?;
        let claims = URL_SAFE_NO_PAD.decode(token.split('.').nth(1)?).ok()?;
        let claims: Value = serde_json::from_slice(&claims).ok()?;
        let text = |path| Some(claims["kubernetes.io"].pointer(path)?.as_str()?.to_owned());
        Some(OwnPod {
            namespace: text("/namespace")?,
            name: text("/pod/name")?,
            uid: text("/pod/uid")?,
        })
    }

    fn api(&self) -> Result<&str, KubeError> {
        let text = "this node does not run in a pod: KUBERNETES_SERVICE_HOST is not set";
        self.api.as_deref().ok_or_else(|| KubeError::Silent(text.to_owned()))
    }

    /// Sends a call, and returns its answer as soon as its headers are here. The call is repeated
    /// if Kubernetes throttles it, or reports a conflict with another write, such as to a quota.
    ///
    /// # Errors
    /// If the call is rejected, or there is no answer.
    pub async fn send(
        &self,
        method: Method,
        path: &str,
        body: Option<&Value>,
    ) -> Result<Response, KubeError> {
        self.final_answer(method, path, body).await?.accepted()
    }

    /// Repeats a call as [`send`](Self::send) describes, and returns the last answer.
    async fn final_answer(
        &self,
        method: Method,
        path: &str,
        body: Option<&Value>,
    ) -> Result<Answer, KubeError> {
        let mut backoff = Backoff::new(RETRIED_FOR);
        loop {
            let answer = self.attempt(method.clone(), path, body).await?;
            let (status, pause) = (answer.status(), retry_after(answer.headers()));
            if status.is_success() {
                return Ok(Answer::Accepted(answer));
            }
            let text = in_time(answer.bytes()).await?;
            let refusal: Refusal = serde_json::from_slice(&text).unwrap_or_default();
            let is_transient = status == StatusCode::TOO_MANY_REQUESTS
                || refusal.reason == "Conflict"
                || pause.is_some();
            if !is_transient || !backoff.wait(pause.unwrap_or_default()).await {
                return Ok(Answer::Refused(status, refusal));
            }
        }
    }

    async fn attempt(
        &self,
        method: Method,
        path: &str,
        body: Option<&Value>,
    ) -> Result<Response, KubeError> {
        let api = self.api()?;
        // The token is read each time, since Kubernetes replaces it every hour.
        let token = read(&self.account.join("token"))?;
        let authorities = Some(self.account.join("ca.crt"));
        let files = ClientFiles { authorities, ..ClientFiles::default() };
        let client = self.clients.get(files).await.map_err(KubeError::Silent)?;
        let mut request = client.request(method, format!("{api}{path}")).bearer_auth(token);
        if let Some(body) = body {
            request = request.json(body);
        }
        in_time(client.send(request)).await
    }

    /// Sends a call, and returns the whole answer.
    ///
    /// # Errors
    /// If the call is rejected, or takes too long.
    pub async fn ask(
        &self,
        method: Method,
        path: &str,
        body: Option<&Value>,
    ) -> Result<Value, KubeError> {
        read_json(self.send(method, path, body).await?).await
    }

    /// Creates an object and returns it, or `None` if one with its name exists already.
    ///
    /// # Errors
    /// If the call is rejected for another reason, or takes too long.
    #[doc(hidden)]
    pub async fn create(&self, path: &str, object: &Value) -> Result<Option<Value>, KubeError> {
        let answer = self.final_answer(Method::POST, path, Some(object)).await?;
        if matches!(&answer, Answer::Refused(_, refusal) if refusal.reason == "AlreadyExists") {
            return Ok(None);
        }
        read_json(answer.accepted()?).await.map(Some)
    }
}

async fn read_json(response: Response) -> Result<Value, KubeError> {
    let text = in_time(response.bytes()).await?;
    serde_json::from_slice(&text).map_err(|error| KubeError::Silent(error.to_string()))
}

async fn in_time<T>(
    step: impl Future<Output = Result<T, impl Into<SendError>>>,
) -> Result<T, KubeError> {
    let late = |_| KubeError::Silent(format!("no complete answer within {TIMEOUT:?}"));
    let done = timeout(TIMEOUT, step).await.map_err(late)?;
    done.map_err(|error| KubeError::Silent(error.into().to_string()))
}

/// Returns the content of a small file without surrounding white space.
fn read(path: &Path) -> Result<String, KubeError> {
    let text = fs::read_to_string(path);
    let text = text.map_err(|error| KubeError::Silent(format!("{}: {error}", path.display())))?;
    Ok(text.trim().to_owned())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_node_outside_of_kubernetes_says_so() {
        let kube = Kube { api: None, ..Kube::default() };
        let error = kube.namespace().unwrap_err().to_string();
        assert!(error.contains("this node does not run in a pod"), "{error}");
    }
}
