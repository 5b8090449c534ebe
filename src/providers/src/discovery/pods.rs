//! Finds nodes that run as Kubernetes pods: [`Pods`].
//!
//! The service account of this node's own pod needs the permission to list pods.

use std::net::IpAddr;
use std::sync::Arc;

use cronclave_net::url::escape;
use reqwest::Method;

use super::Params;
use crate::kube::{Kube, KubeError};

/// Largest number of pods in an answer. One reachable node is enough.
const PODS_MAX: usize = 100;

/// Selectors for pods, and which of their addresses to use.
#[derive(Clone, Debug)]
pub(super) struct Pods {
    /// Default: the namespace of the own pod.
    namespace: Option<String>,
    labels: String,
    fields: String,
    /// Whether the nodes use the addresses of their hosts.
    is_on_host: bool,
    kube: Arc<Kube>,
}

impl Pods {
    pub(super) fn new(mut params: Params) -> Result<Self, String> {
        if params.take("kubeconfig").is_some() {
            let text = "an entry without kubeconfig: the service account of the pod of this node \
                        is used; outside of Kubernetes, use exec=kubectl ... to print addresses";
            return Err(text.to_owned());
        }
        let is_on_host = match params.take("host_network").map(|it| it.to_lowercase()).as_deref() {
            None | Some("false") => false,
            Some("true") => true,
            Some(_) => return Err("host_network=true or false".to_owned()),
        };
        let mut text = |key: &str| params.take(key);
        let (namespace, labels, fields) =
            (text("namespace"), text("label_selector"), text("field_selector"));
        params.end()?;
        if labels.is_none() && fields.is_none() {
            return Err("an entry that also has label_selector=\"app=NAME\"".to_owned());
        }
        let (labels, fields) = (labels.unwrap_or_default(), fields.unwrap_or_default());
        Ok(Self { namespace, labels, fields, is_on_host, kube: Arc::default() })
    }

    /// Returns the addresses of the running pods.
    pub(super) async fn find(&self) -> Result<Vec<IpAddr>, String> {
        let describe_error = |error: KubeError| error.to_string();
        let namespace = match &self.namespace {
            Some(namespace) => namespace.clone(),
            None => self.kube.namespace().map_err(describe_error)?,
        };
        let path = format!(
            "/api/v1/namespaces/{}/pods?limit={PODS_MAX}&labelSelector={}&fieldSelector={}",
            escape(&namespace),
            escape(&self.labels),
            escape(&self.fields),
        );
        let list = self.kube.ask(Method::GET, &path, None).await.map_err(describe_error)?;
        let statuses = list["items"].as_array().into_iter().flatten().map(|pod| &pod["status"]);
        let running = statuses.filter(|status| status["phase"] == "Running");
        let field = if self.is_on_host { "hostIP" } else { "podIP" };
        let texts = running.filter_map(|status| status[field].as_str());
        let addrs: Vec<IpAddr> = texts.filter_map(|text| text.parse().ok()).collect();
        match addrs.is_empty() {
            true => Err(format!("no running pod in the namespace {namespace} matches")),
            false => Ok(addrs),
        }
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;
    use std::fs;

    use axum::extract::{Path, Query};
    use axum::http::{HeaderMap, StatusCode};
    use axum::routing::get;
    use axum::{Json, Router};
    use serde_json::{Value, json};
    use tokio::net::TcpListener;

    use super::*;
    use crate::discovery::Finder;

    /// Test API that lists pods of the namespace `ops`, if the call has the token of the account.
    async fn list(
        Path(namespace): Path<String>,
        Query(query): Query<BTreeMap<String, String>>,
        headers: HeaderMap,
    ) -> (StatusCode, Json<Value>) {
        if headers.get("authorization").is_none_or(|it| it != "Bearer t-1") {
            let refusal = json!({ "kind": "Status", "message": "pods is forbidden" });
            return (StatusCode::FORBIDDEN, Json(refusal));
        }
        let pod = |phase: &str, pod: &str| {
            let host = "192.0.2.1";
            json!({ "status": { "phase": phase, "podIP": pod, "hostIP": host } })
        };
        let known = namespace == "ops" && query["labelSelector"] == "app=cron,tier in (a, b)";
        let items = match known {
            true => vec![
                pod("Running", "10.0.0.1"),
                pod("Succeeded", "10.0.0.2"),
                json!({ "status": { "phase": "Pending" } }),
                pod("Running", "2001:db8::1"),
            ],
            false => Vec::new(),
        };
        (StatusCode::OK, Json(json!({ "kind": "PodList", "items": items })))
    }

    #[tokio::test]
    async fn the_pods_with_a_label_are_found() {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let api = format!("http://{}", listener.local_addr().unwrap());
        let router = Router::new().route("/api/v1/namespaces/{namespace}/pods", get(list));
        tokio::spawn(async move { axum::serve(listener, router).await });
        let dir = tempfile::tempdir().unwrap();
        let own = rcgen::generate_simple_self_signed(Vec::new()).unwrap();
        let token = dir.path().join("token");
        fs::write(dir.path().join("ca.crt"), own.cert.pem()).unwrap();
        fs::write(dir.path().join("namespace"), "ops").unwrap();
        fs::write(&token, "t-1\n").unwrap();

        let kube = Arc::new(Kube::at(api, dir.path().to_owned()));
        let find = async |entry: &str| {
            let pods = Pods::new(Params::parse(entry).unwrap()).unwrap();
            let found = Pods { kube: Arc::clone(&kube), ..pods }.find().await;
            found.map(|addrs| addrs.iter().map(IpAddr::to_string).collect::<Vec<_>>())
        };
        let entry = r#"label_selector="app=cron,tier in (a, b)""#;
        assert_eq!(find(entry).await.unwrap(), ["10.0.0.1", "2001:db8::1"]);
        let on_host = find(&format!("{entry} host_network=True")).await;
        assert_eq!(on_host.unwrap(), ["192.0.2.1", "192.0.2.1"]);
        let nobody = find(&format!("{entry} namespace=other")).await.unwrap_err();
        assert_eq!(nobody, "no running pod in the namespace other matches");
        fs::write(&token, "t-0").unwrap();
        let refused = find(entry).await.unwrap_err();
        assert_eq!(refused, "Kubernetes returned an error: 403 Forbidden: pods is forbidden");
    }

    #[test]
    fn what_cannot_be_meant_is_refused() {
        let refused =
            |more: &str| Finder::parse(&format!("provider=K8s {more}"), 8946).expect_err(more);
        assert!(refused("").contains("label_selector"));
        assert!(refused("label_selector=a host_network=maybe").contains("true or false"));
        assert!(refused("label_selector=a kubeconfig=~/.kube").contains("exec=kubectl"));
        assert!(refused("label_selector=a labels=b").contains("without labels"));
    }
}
