//! Tests of secrets from Vault, AWS and programs.

use std::fs;

use axum::http::{HeaderMap, StatusCode};
use axum::{Json, Router};
use base64::Engine as _;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use cronclave_net::tls::ClientFiles;
use cronclave_providers::lookup_program::LookupProgram;
use cronclave_providers::secret_stores::Store;
use cronclave_providers::secret_stores::vault::{Auth, Credential, VaultConfig, VaultStore};
use futures_util::future::join_all;
use serde_json::{Value, json};
use tokio::net::TcpListener;

use super::*;

/// Returns the value of a secret, or the error.
async fn find(stores: &SecretStores, name: &str) -> String {
    stores.find(name, "not here".to_owned()).await.unwrap_or_else(|error| format!("! {error}"))
}

fn program(script: &str) -> Store {
    Store::Program(LookupProgram::new(&format!("sh -c '{script}'")).unwrap())
}

pub(super) async fn serve(router: Router) -> String {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let url = format!("http://{}", listener.local_addr().unwrap());
    tokio::spawn(async move { axum::serve(listener, router).await });
    url
}

#[tokio::test]
async fn runs_share_a_read_until_it_is_old_and_errors_are_not_kept() {
    let dir = tempfile::tempdir().unwrap();
    let script = format!("cd {}; echo >> calls; cat $0", dir.path().display());
    let stores = SecretStores::new(vec![program(&script)], Duration::from_secs(60));
    let error = find(&stores, "db").await;
    assert!(error.contains("secret db from secrets-exec: exit status: 1: cat: "), "{error}");
    fs::write(dir.path().join("db"), "\u{feff}old\r\n").unwrap();
    assert_eq!(join_all((0..50).map(|_| find(&stores, "db"))).await, ["old"; 50]);
    fs::write(dir.path().join("db"), "").unwrap();
    assert_eq!(find(&stores, "db").await, "old");
    assert_eq!(fs::read(dir.path().join("calls")).unwrap().len(), 2);
    tokio::time::pause();
    tokio::time::advance(Duration::from_secs(60)).await;
    tokio::time::resume();
    assert_eq!(find(&stores, "db").await, "! not here, nor in secrets-exec");
}

#[tokio::test]
async fn a_store_that_hangs_can_be_cancelled_and_times_out() {
    let stores = Arc::new(SecretStores::new(vec![program("exec sleep 60")], Duration::ZERO));
    let (executor, events) = executor();
    let executor = executor.with_secret_stores(&stores);
    executor.launch(launch(&[("command", "echo ${secret:db}")]));
    executor.kill(launch(&[]).execution, "enough".to_owned());
    let (result, was_started) = finished(events).await;
    assert_eq!((result.reason.as_str(), was_started), ("enough", false));
    tokio::time::pause();
    assert!(find(&stores, "db").await.ends_with("no answer within 20s"));
}

fn config(addr: &str, auth: Auth, role: &str, credential: &str) -> VaultConfig {
    VaultConfig {
        addr: addr.to_owned(),
        path: "secret/cron".to_owned(),
        namespace: None,
        ca_file: None,
        auth,
        auth_path: if auth == Auth::AppRole { "approle" } else { "kubernetes" }.to_owned(),
        role: role.to_owned(),
        credential: Credential::Text(credential.to_owned()),
    }
}

/// Returns Vault, followed by a store that has every secret.
fn vault(config: VaultConfig) -> SecretStores {
    let stores = vec![Store::Vault(Box::new(VaultStore::new(config))), program("echo next")];
    SecretStores::new(stores, Duration::ZERO)
}

#[tokio::test]
async fn a_sealed_or_busy_store_is_asked_again() {
    let statuses = Arc::new(Mutex::new(vec![200, 429, 503]));
    let url = serve(Router::new().fallback(|headers: HeaderMap| async move {
        let status = StatusCode::from_u16(statuses.lock().unwrap().pop().unwrap()).unwrap();
        let namespace = headers["x-vault-namespace"].to_str().unwrap();
        (status, Json(json!({ "data": { "data": { "value": namespace } } })))
    }));
    let config = config(&url.await, Auth::Token, "", "t");
    let stores = vault(VaultConfig { namespace: Some("team".to_owned()), ..config });
    assert_eq!(find(&stores, "db").await, "team");
}

#[tokio::test]
async fn the_token_follows_the_redirect_of_a_standby_and_no_other() {
    let active = serve(Router::new().fallback(|headers: HeaderMap| async move {
        let has_token = headers.contains_key("x-vault-token").to_string();
        Json(json!({ "data": { "data": { "value": has_token } } }))
    }));
    let active = active.await;
    for (status, right) in [(StatusCode::TEMPORARY_REDIRECT, "true"), (StatusCode::FOUND, "false")]
    {
        let answer = (status, [("location", active.clone())]);
        let standby = serve(Router::new().fallback(|| async { answer })).await;
        assert_eq!(find(&vault(config(&standby, Auth::Token, "", "t")), "db").await, right);
    }
}

#[tokio::test]
#[ignore = "needs a server: make test-services"]
async fn vault_is_read_with_each_auth_method() {
    let addr = std::env::var("CRONCLAVE_TEST_VAULT").expect("make test-services names it");
    let client = Clients::default().get(ClientFiles::default()).await.unwrap();
    let post = async |path: &str, body: Value| {
        let request = client.post(format!("{addr}/v1/{path}")).bearer_auth("root").json(&body);
        let answer = request.send().await.unwrap();
        assert!(answer.status().is_success(), "{path}: {:?}", answer.text().await);
    };
    post("secret/data/cron/db", json!({ "data": { "password": "hunter2", "port": 5432 } })).await;
    post("secret/data/cron/api", json!({ "data": { "key": "k-1" } })).await;
    let root = || config(&addr, Auth::Token, "", "root");
    for (name, right) in [("db.port", "5432"), ("api", "k-1"), ("other", "next")] {
        assert_eq!(find(&vault(root()), name).await, right);
    }
    assert!(find(&vault(root()), "db").await.ends_with("after a dot: password, port"));
    post("secret/delete/cron/api", json!({ "versions": [1] })).await;
    assert_eq!(find(&vault(root()), "api").await, "next");

    let policy = r#"path "secret/data/cron/db" { capabilities = ["read"] }"#;
    post("sys/policies/acl/cron", json!({ "policy": policy })).await;
    post("sys/auth/approle", json!({ "type": "approle" })).await;
    let role = json!({ "role_id": "cron", "token_policies": "cron", "token_num_uses": 2 });
    post("auth/approle/role/cron", role).await;
    post("auth/approle/role/cron/custom-secret-id", json!({ "secret_id": "s-1" })).await;

    // Vault has the token of a pod reviewed by Kubernetes, which this server plays.
    let user = json!({ "username": "system:serviceaccount:jobs:cron", "uid": "7" });
    let review = json!({ "status": { "authenticated": true, "user": user } });
    let host = serve(Router::new().fallback(|| async move { Json(review) })).await;
    let ca = rcgen::generate_simple_self_signed(Vec::new()).unwrap().cert.pem();
    post("sys/auth/kubernetes", json!({ "type": "kubernetes" })).await;
    let api = json!({ "kubernetes_host": host, "kubernetes_ca_cert": ca,
                      "disable_local_ca_jwt": true });
    post("auth/kubernetes/config", api).await;
    let role = json!({ "bound_service_account_names": "cron", "token_policies": "cron",
                       "bound_service_account_namespaces": "jobs", "token_num_uses": 2 });
    post("auth/kubernetes/role/cron", role).await;
    let account = json!({ "namespace": "jobs", "serviceaccount": { "name": "cron", "uid": "7" } });
    let claims = json!({ "kubernetes.io": account, "iat": 1, "exp": 9_999_999_999_i64 });
    let jwt = [json!({ "alg": "RS256" }), claims, json!("signature")];
    let jwt = jwt.map(|part| URL_SAFE_NO_PAD.encode(part.to_string())).join(".");

    for (auth, credential) in [(Auth::AppRole, "s-1"), (Auth::Kubernetes, &jwt)] {
        let stores = vault(config(&addr, auth, "cron", credential));
        // Each token is used up after two of these.
        for _ in 0..5 {
            assert_eq!(find(&stores, "db.password").await, "hunter2");
        }
        assert!(find(&stores, "api").await.contains("permission denied"));
    }
    for (config, reason) in [
        (config(&addr, Auth::Token, "", "guess"), "status 403"),
        (config(&addr, Auth::AppRole, "cron", "guess"), "auth/approle/login: status 400"),
        (VaultConfig { path: "typo".to_owned(), ..root() }, "no handler for route"),
    ] {
        let error = find(&vault(config), "db.password").await;
        assert!(error.contains(reason) && !error.contains("guess"), "{error}");
    }
}

#[cfg(feature = "aws")]
#[tokio::test]
#[ignore = "needs a server: make test-services"]
async fn aws_has_secrets_and_parameters() {
    use cronclave_providers::aws::Aws;
    use cronclave_providers::secret_stores::aws::AwsStore;

    let endpoint = std::env::var("CRONCLAVE_TEST_ECS").expect("make test-services names it");
    let config = ecs::config(endpoint);
    let aws = Aws::find(&config).await.unwrap();
    for secret in [
        json!({ "Name": "cron/db", "SecretString": r#"{"password":"hunter2"}"# }),
        json!({ "Name": "cron/bytes", "SecretBinary": "aGVsbG8=" }),
    ] {
        aws.ask("secretsmanager", "secretsmanager.CreateSecret", &secret).await.unwrap();
    }
    let parameter = json!({ "Name": "/cron/api.key", "Value": "k-1", "Type": "SecureString" });
    aws.ask("ssm", "AmazonSSM.PutParameter", &parameter).await.unwrap();
    let store = |prefix| Box::new(AwsStore::new(config.clone(), prefix));
    let stores = vec![Store::SecretsManager(store("cron/")), Store::Parameters(store("/cron"))];
    let stores = SecretStores::new(stores, Duration::ZERO);
    for (name, right) in [
        ("db.password", "hunter2"),
        ("db", r#"{"password":"hunter2"}"#),
        ("bytes", "hello"),
        ("api.key", "k-1"),
        ("other", "! not here, nor in AWS Secrets Manager, nor in AWS Parameter Store"),
    ] {
        assert_eq!(find(&stores, name).await, right);
    }
}
