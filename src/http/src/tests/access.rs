//! Tests of authentication, of the permissions of each role, and of the warnings about them.

use std::fmt::Write as _;

use cronclave_handle::http_auth::HttpAuth;
use cronclave_jobs::model::access::Rank;
use cronclave_scheduler::state::level::Level;

use super::*;

/// A server that requires tokens, with one token of each role. The role `web` is an editor of some
/// jobs only.
pub(super) struct Guarded {
    pub(super) bench: Bench,
    auth: Arc<HttpAuth>,
    pub(super) tokens: BTreeMap<String, String>,
    _dir: tempfile::TempDir,
}

impl Guarded {
    pub(super) async fn start() -> Self {
        let dir = tempfile::tempdir().unwrap();
        let auth = Arc::new(HttpAuth::guarded(dir.path()).unwrap());
        let config = HttpConfig { auth: Arc::clone(&auth), ..HttpConfig::new(node_name()) };
        let bench = Bench::start_with(config).await;
        let raise = Command::Raise { level: Level::KNOWN, by: "test".to_owned() };
        bench.fake.apply(raise);
        let mut guarded = Self { bench, auth, tokens: BTreeMap::new(), _dir: dir };
        guarded.learn();
        // While there are no tokens, a local caller can create the first one.
        let role = json!({ "rank": "editor", "jobs": ["web-*"], "labels": [] });
        let (status, _) = guarded.call(Method::PUT, "/v1/roles/web", "", Some(role)).await;
        assert_eq!(status, 200);
        for role in ["admin", "viewer", "operator", "editor", "web"] {
            let first = guarded.tokens.get("admin").cloned().unwrap_or_default();
            let body = json!({ "name": role, "role": role });
            // The answer is sent only after the server has applied the change.
            let created = guarded.call(Method::POST, "/v1/tokens", &first, Some(body));
            let applied = async {
                tokio::time::sleep(Duration::from_millis(50)).await;
                guarded.learn();
            };
            let ((status, made), ()) = tokio::join!(created, applied);
            assert_eq!(status, 201, "{made}");
            guarded.tokens.insert(role.to_owned(), made["token"].as_str().unwrap().to_owned());
            guarded.learn();
        }
        guarded
    }

    /// Makes the server apply the written changes.
    pub(super) fn learn(&self) {
        let access = Arc::clone(self.bench.fake.lock().jobs.access());
        self.auth.learn(&access);
    }

    pub(super) async fn call(
        &self,
        method: Method,
        path: &str,
        token: &str,
        body: Option<Value>,
    ) -> (u16, Value) {
        let mut request = self.bench.request(method, path);
        if !token.is_empty() {
            request = request.bearer_auth(token);
        }
        if let Some(body) = body {
            request = request.body(body.to_string());
        }
        let answer = request.send().await.unwrap();
        let status = answer.status().as_u16();
        let text = answer.text().await.unwrap();
        (status, serde_json::from_str(&text).unwrap_or(Value::String(text)))
    }

    async fn by(&self, role: &str, method: Method, path: &str, body: Option<Value>) -> u16 {
        self.call(method, path, &self.tokens[role], body).await.0
    }
}

#[tokio::test]
async fn each_role_may_do_what_the_manual_says_and_nothing_more() {
    let server = Guarded::start().await;
    let mut table = String::from("| call | role |\n|---|---|\n");
    for call in calls::all() {
        let path = call.path.replace("{execution}", "1-0").replace("{job}", "nobody");
        let path = path.replace(['{', '}'], "");
        let needs = call.needs;
        // A body that is not JSON changes nothing, whatever the role of the caller.
        let is_read = call.method == Method::GET;
        for rank in Rank::ALL {
            let is_allowed = needs.is_none_or(|needs| rank >= needs);
            // If these calls were allowed, they would stop this test.
            let goes_on = is_allowed && (path.ends_with("/events") || path == "/v1/leave");
            if goes_on {
                continue;
            }
            let body = (!is_read).then(|| Value::from("no object"));
            let status = server.by(rank.as_str(), call.method.clone(), &path, body).await;
            let what = format!("{} {path} by {}: {status}", call.method, rank.as_str());
            assert_eq!(status == 403, !is_allowed, "{what}");
            assert_ne!(status, 401, "{what}");
        }
        let (status, _) = server.call(call.method.clone(), &path, "", None).await;
        assert_eq!(status == 401, needs.is_some(), "{} {path} by nobody: {status}", call.method);
        let who = needs.map_or("anybody", Rank::as_str);
        writeln!(table, "| `{} {}` | {who} |", call.method, call.path).unwrap();
    }
    let path = concat!(env!("CARGO_MANIFEST_DIR"), "/../../docs/guides/security.md");
    let manual = std::fs::read_to_string(path).unwrap();
    if std::env::var_os("CRONCLAVE_WRITE_DOCS").is_some() {
        let (before, rest) = manual.split_once("| call | role |\n").unwrap();
        let after = rest.split_once("\n\n").map_or("", |(_, after)| after);
        std::fs::write(path, format!("{before}{table}\n{after}")).unwrap();
    } else {
        let how = "make it anew with CRONCLAVE_WRITE_DOCS=1 cargo test each_role_may";
        assert!(manual.contains(&table), "docs/guides/security.md has another table: {how}");
    }
}

#[tokio::test]
async fn a_role_for_some_jobs_sees_and_changes_no_others() {
    let server = Guarded::start().await;
    for name in ["web-a", "db"] {
        assert_eq!(server.by("editor", Method::POST, "/v1/jobs", Some(job(name))).await, 201);
    }
    let (_, seen) = server.call(Method::GET, "/v1/jobs", &server.tokens["web"], None).await;
    assert_eq!(seen.as_array().unwrap().len(), 1);
    assert_eq!(seen[0]["name"], "web-a");
    for (method, path, body, status) in [
        (Method::GET, "/v1/jobs/db", None, 404),
        (Method::GET, "/v1/jobs/db/executions", None, 404),
        (Method::POST, "/v1/jobs/db/run", None, 404),
        (Method::DELETE, "/v1/jobs/db", None, 404),
        (Method::POST, "/v1/jobs", Some(job("db")), 403),
        (Method::POST, "/v1/jobs", Some(job("other")), 403),
        (Method::POST, "/v1/pause", None, 403),
        (Method::POST, "/v1/pause?job=db", None, 404),
        (Method::POST, "/v1/pause?job=web-a", None, 200),
        (Method::POST, "/v1/jobs", Some(job("web-b")), 201),
        (Method::DELETE, "/v1/jobs/web-a", None, 200),
    ] {
        let found = server.by("web", method.clone(), path, body).await;
        assert_eq!(found, status, "{method} {path}");
    }
    assert!(server.bench.fake.lock().jobs.job(&JobName::new("db").unwrap()).is_some());
}

#[tokio::test]
async fn a_revoked_token_and_a_role_in_use_are_refused() {
    let server = Guarded::start().await;
    let admin = &server.tokens["admin"];
    let (status, error) = server.call(Method::DELETE, "/v1/roles/web", admin, None).await;
    assert_eq!((status, error["error"].as_str()), (409, Some("tokens use this role")));
    assert_eq!(server.by("editor", Method::GET, "/v1/jobs", None).await, 200);
    let (status, _) = server.call(Method::DELETE, "/v1/tokens/editor", admin, None).await;
    server.learn();
    assert_eq!((status, server.by("editor", Method::GET, "/v1/jobs", None).await), (200, 401));
    let (_, tokens) = server.call(Method::GET, "/v1/tokens", admin, None).await;
    assert_eq!(tokens.as_array().unwrap().len(), 4);
    assert!(!tokens.to_string().contains(admin.as_str()), "no secret is shown again");
    for body in [json!({ "name": "", "role": "admin" }), json!({ "name": "a", "role": "king" })] {
        let (status, _) = server.call(Method::POST, "/v1/tokens", admin, Some(body)).await;
        assert!(matches!(status, 400 | 404), "{status}");
    }
}

#[tokio::test]
async fn audit_log_has_each_change_with_its_author_and_old_version() {
    let server = Guarded::start().await;
    let editor = &server.tokens["editor"];
    assert_eq!(server.by("editor", Method::POST, "/v1/jobs", Some(job("a"))).await, 201);
    let mut other = job("a");
    other["schedule"] = json!("@hourly");
    assert_eq!(server.by("web", Method::POST, "/v1/jobs", Some(other.clone())).await, 403);
    assert_eq!(server.by("admin", Method::POST, "/v1/jobs", Some(other)).await, 201);
    assert_eq!(server.by("operator", Method::POST, "/v1/jobs/a/run", None).await, 200);
    assert_eq!(server.by("editor", Method::DELETE, "/v1/jobs/a", None).await, 200);
    let (_, versions) = server.call(Method::GET, "/v1/jobs/a/versions", editor, None).await;
    let listed: Vec<_> =
        versions.as_array().unwrap().iter().map(|it| (&it["act"], &it["by"])).collect();
    assert_eq!(
        json!(listed),
        json!([["delete", "editor"], ["change", "admin"], ["create", "editor"]])
    );
    assert_eq!(versions[1]["before"]["schedule"], "@every 1h");
    assert_eq!(versions[1]["after"]["schedule"], "@hourly");
    let first = versions[2]["after"].clone();
    assert_eq!(server.by("editor", Method::PUT, "/v1/jobs/a", Some(first)).await, 201);
    let (_, again) = server.call(Method::GET, "/v1/jobs/a", editor, None).await;
    assert_eq!(again["schedule"], "@every 1h");
    let admin = &server.tokens["admin"];
    let path = "/v1/audit?job=a&by=operator";
    let (_, entries) = server.call(Method::GET, path, admin, None).await;
    assert_eq!(entries.as_array().unwrap().len(), 1, "{entries}");
    assert_eq!((&entries[0]["act"], &entries[0]["from"]), (&json!("run"), &json!("127.0.0.1")));
}

#[tokio::test]
async fn a_run_has_settings_of_its_own_if_an_editor_says_so() {
    let server = Guarded::start().await;
    assert_eq!(server.by("editor", Method::POST, "/v1/jobs", Some(job("a"))).await, 201);
    let body = json!({ "executor_config": { "env": "DAY=1" } });
    let run = |role: &'static str, body: Value| {
        server.by(role, Method::POST, "/v1/jobs/a/run", Some(body))
    };
    assert_eq!(run("operator", body.clone()).await, 403);
    assert_eq!(run("editor", body).await, 200);
    assert_eq!(run("operator", job("a")["none"].clone()).await, 200);
    let (_, rows) =
        server.call(Method::GET, "/v1/jobs/a/executions", &server.tokens["viewer"], None).await;
    assert_eq!(rows[1]["executor_config"], json!({ "env": "DAY=1" }));
    assert_eq!(rows[0]["executor_config"], Value::Null);
}

#[tokio::test]
async fn one_signs_in_on_the_page_and_the_browser_keeps_the_token() {
    let server = Guarded::start().await;
    let get = |path: &str, cookie: String| {
        let request = server.bench.request(Method::GET, path).header("cookie", cookie);
        async { request.send().await.unwrap() }
    };
    let refused = get("/jobs", String::new()).await;
    assert_eq!(refused.status(), 401);
    assert!(refused.text().await.unwrap().contains("name=\"token\""));
    let sign_in = |token: &str| {
        let form = format!("token={token}&to=jobs");
        let request = server.bench.request(Method::POST, "/login").body(form);
        let request = request.header("content-type", "application/x-www-form-urlencoded");
        async { request.send().await.unwrap() }
    };
    assert_eq!(sign_in("wrong").await.status(), 401);
    assert_eq!(sign_in(&"x".repeat(2 << 20)).await.status(), 400, "the form has a limit");
    let done = sign_in(&server.tokens["viewer"]).await;
    assert_eq!((done.status().as_u16(), &done.headers()["location"] == "./jobs"), (303, true));
    let cookie = done.headers()["set-cookie"].to_str().unwrap().to_owned();
    assert!(cookie.contains("HttpOnly; SameSite=Strict"), "{cookie}");
    let shown = get("/jobs", cookie.split(';').next().unwrap().to_owned()).await;
    assert_eq!(shown.status(), 200);
    assert!(shown.text().await.unwrap().contains("Signed in as viewer"));
}

#[tokio::test]
async fn a_backup_says_what_its_reader_may_not_see_and_takes_an_admin_to_be_restored() {
    let server = Guarded::start().await;
    assert_eq!(server.by("editor", Method::POST, "/v1/jobs", Some(job("db"))).await, 201);
    let read = async |role: &str| {
        let (status, text) =
            server.call(Method::GET, "/v1/backup?history", &server.tokens[role], None).await;
        assert_eq!(status, 200);
        text.as_str().unwrap().to_owned()
    };
    let (whole, viewers, narrow) = (read("admin").await, read("viewer").await, read("web").await);
    assert!(whole.contains("{\"token\":") && whole.contains("{\"change\":"));
    assert!(whole.ends_with("\"missing\":[]}}\n"), "{whole}");
    for text in [&viewers, &narrow] {
        assert!(!text.contains("{\"token\":") && !text.contains("{\"change\":"));
        assert!(text.lines().next().unwrap().contains("notification rules, roles, tokens"));
    }
    assert!(
        !narrow.contains("\"db\"")
            && narrow.contains("jobs that the role of the caller does not cover")
    );
    let restore = async |role: &str, text: String| {
        let request = server.bench.request(Method::POST, "/v1/restore").body(text);
        request.bearer_auth(&server.tokens[role]).send().await.unwrap().status().as_u16()
    };
    assert_eq!(restore("editor", whole.clone()).await, 403);
    assert_eq!(restore("admin", whole).await, 200);
    assert_eq!(restore("editor", json!([job("other")]).to_string()).await, 200);
}
