//! Tests of notifications as their receivers get them, with test servers.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex};

use axum::Router;
use axum::body::Bytes;
use axum::http::{HeaderMap, StatusCode, Uri};
use axum::routing::any;
use cronclave_base::id::LogIndex;
use cronclave_base::time::Wall;
use cronclave_jobs::model::notifications::{Notify, Occasion};
use cronclave_net::tls::recorder::Recorder;
use cronclave_schedule::id::ExecutionId;
use lettre::transport::smtp::client::{Tls, TlsParameters};
use serde_json::Value;
use tokio::net::TcpListener;

use super::*;

mod calls;
mod deliveries;
mod oauth;
mod recipients;
mod texts;

const ALL: Recipients<'_> = Recipients { only: None, are_secret: false };

fn notice(job: &str, occasion: Occasion, reason: &str) -> Arc<Notice> {
    Arc::new(Notice {
        occasion,
        job: JobName::new(job).unwrap(),
        execution: ExecutionId { claim: LogIndex(7), slot: 1 },
        at: Wall::from_secs(70),
        due: Wall::from_secs(60),
        started: Some(Wall::from_secs(61)),
        node: "n2".to_owned(),
        reason: reason.to_owned(),
        owner_email: format!("{job}@example.com"),
        event: None,
    })
}

fn said(notices: &[Arc<Notice>]) -> Message {
    Message::new("s1", notices, "some <b> \"output\"\n".to_owned())
}

fn failed() -> Message {
    said(&[notice("backup", Occasion::Failure, "exit code 3")])
}

fn settings(of: &[(&str, &str)]) -> BTreeMap<String, String> {
    of.iter().map(|&(key, text)| (key.to_owned(), text.to_owned())).collect()
}

#[test]
fn one_notice_is_a_sentence_and_many_are_counted() {
    assert_eq!(failed().title(), "backup failed: exit code 3");
    let text = failed().text();
    assert!(text.starts_with("backup failed on n2, due 1970-01-01T00:01:00Z: exit code 3\n\nsome"));
    let many: Vec<_> = (0..500).map(|_| notice("a", Occasion::Failure, "")).collect();
    let many = said(&[many, vec![notice("b", Occasion::Missed, "")]].concat());
    assert_eq!(many.title(), "501 runs: 500 failed, 1 missed");
    assert!(many.text().contains("and 481 more\n"));
}

#[test]
fn templates_of_dkron_are_filled_in() {
    let dkron = "payload={\"text\": \"{{.JobName}} {{if eq .Success \"true\"}}ok{{else}}bad{{end}} \
                 by {{.ReportingNode}} on {{.NodeName}} at {{.StartTime}}\"}";
    let right = "payload={\"text\": \"backup bad by s1 on n2 at 1970-01-01T00:01:01Z\"}";
    assert_eq!(failed().fill(dkron).unwrap(), right);
    let json = failed().fill("{\"a\": {{json .Output}}}").unwrap();
    assert_eq!(json, r#"{"a": "some <b> \"output\"\n"}"#);
    for wrong in ["{{.JobName", "{{nothing 1}}", "{{end}}"] {
        assert!(failed().fill(wrong).unwrap_err().starts_with("invalid template"), "{wrong}");
    }
}

#[test]
fn each_service_gets_its_own_words() {
    let call = |channel: &str, of: &[(&str, &str)], message: &Message| {
        channel::call(channel, &settings(of), message).unwrap()
    };
    let json = |call: &channel::Call| serde_json::from_str::<Value>(&call.body).unwrap();
    let url = [("url", "http://a/b")];
    let again = said(&[notice("backup", Occasion::Recovery, "")]);
    let slack = json(&call("slack", &url, &failed()));
    assert!(slack["text"].as_str().unwrap().contains("some &lt;b&gt;"), "{slack}");
    assert!(json(&call("discord", &url, &failed()))["content"].as_str().unwrap().contains("<b>"));
    let card = json(&call("teams", &url, &failed()));
    let title = &card["attachments"][0]["content"]["body"][0]["inlines"][0];
    assert_eq!(title["text"], "backup failed: exit code 3");
    let page = |message: &Message| json(&call("pagerduty", &[("key", "k")], message));
    assert_eq!(page(&failed())["event_action"], "trigger");
    assert_eq!(page(&again)["event_action"], "resolve");
    assert_eq!(page(&failed())["dedup_key"], page(&again)["dedup_key"]);
    let closed = call("opsgenie", &[("key", "k"), ("url", "http://a")], &again);
    assert_eq!(closed.url, "http://a/cronclave%2Fbackup/close?identifierType=alias");
    assert_eq!(call("healthchecks", &url, &failed()).url, "http://a/b/fail");
    assert_eq!(call("healthchecks", &url, &again).url, "http://a/b");
    let cronitor = call("cronitor", &url, &failed());
    assert!(cronitor.url.starts_with("http://a/b/backup?state=fail&series=7-1&host=n2&message="));
}

#[test]
fn approval_neither_resolves_nor_hides_the_alert_of_its_job() {
    let asks = notice("a", Occasion::Approval, "step confirm: Go?");
    let (message, of) =
        (said(&[Arc::clone(&asks)]), settings(&[("url", "http://a"), ("key", "k")]));
    let call = |channel| channel::call(channel, &of, &message).unwrap();
    let event: Value = serde_json::from_str(&call("pagerduty").body).unwrap();
    assert_eq!(event["event_action"], "trigger");
    assert_eq!(event["dedup_key"], "cronclave/a/approval/7-1");
    assert!(call("opsgenie").body.contains("cronclave/a/approval/7-1"));
    assert_eq!(call("healthchecks").url, "http://a/log");
    assert!(call("cronitor").url.starts_with("http://a/a?series=7-1"));
    for channel in ["webhook", "slack", "mattermost", "discord", "teams"] {
        assert!(call(channel).body.contains("cronclave run show 7-1 --job a"), "{channel}");
    }
    let both = [notice("a", Occasion::Failure, ""), asks];
    let count = |channel| channel::messages(channel, &of, &both).len();
    assert_eq!((count("pagerduty"), count("healthchecks"), count("slack")), (2, 2, 1));
}

#[test]
fn rule_without_a_recipient_is_refused() {
    for (channel, of, error) in [
        ("pigeon", &[][..], "channel \"pigeon\" is not valid: expected one of webhook, mail"),
        ("slack", &[], "slack needs an address"),
        (
            "slack",
            &[("url", "example.com/hunter2")],
            "the address is not valid: expected a URL that begins with https://",
        ),
        ("slack", &[("url", "https://a b/hunter2")], "the URL is not valid"),
        ("slack", &[("url", "http://a"), ("to", "b")], "slack has no setting \"to\""),
        ("webhook", &[("url", "http://a"), ("body", "{{.A")], "invalid template in body"),
    ] {
        let found = check(channel, &settings(of)).unwrap_err();
        assert!(found.starts_with(error), "{found}");
    }
    assert_eq!(check("mail", &settings(&[])), Ok(()), "it goes to the owners of jobs");
    assert_eq!(check("slack", &settings(&[("url", "${secret:slack}")])), Ok(()));
}

#[test]
fn owners_get_letters_about_their_own_jobs_and_each_job_has_its_alert() {
    let all = [("a", Occasion::Failure), ("b", Occasion::Failure), ("a", Occasion::Recovery)];
    let all = all.map(|(job, occasion)| notice(job, occasion, ""));
    let lens = |channel: &str, of: &[(&str, &str)]| {
        let messages = channel::messages(channel, &settings(of), &all);
        messages.iter().map(Vec::len).collect::<Vec<_>>()
    };
    assert_eq!(lens("mail", &[]), [2, 1]);
    assert_eq!(lens("mail", &[("to", "ops@example.com")]), [3]);
    assert_eq!((lens("slack", &[]), lens("opsgenie", &[])), (vec![3], vec![2, 1]));
    let of = settings(&[("key", "k")]);
    let alerts = channel::messages("pagerduty", &of, &all).into_iter().map(|notices| {
        let call = channel::call("pagerduty", &of, &said(&notices)).unwrap();
        let event: Value = serde_json::from_str(&call.body).unwrap();
        (event["dedup_key"].clone(), event["event_action"].clone())
    });
    let right = [("cronclave/a", "resolve"), ("cronclave/b", "trigger")];
    assert_eq!(alerts.collect::<Vec<_>>(), right.map(|(key, action)| (key.into(), action.into())));
}

/// The requests that a server has received.
type Got = Arc<Mutex<Vec<(String, HeaderMap, String)>>>;

/// Starts a server that accepts all requests except those to `/no`.
async fn serve() -> (String, Got) {
    let got = Got::default();
    let keep = Arc::clone(&got);
    let take = move |uri: Uri, headers: HeaderMap, body: Bytes| async move {
        let body = String::from_utf8_lossy(&body).into_owned();
        keep.lock().unwrap().push((uri.to_string(), headers, body));
        let status = if uri.path() == "/no" { StatusCode::FORBIDDEN } else { StatusCode::OK };
        (status, "not you")
    };
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let url = format!("http://{}", listener.local_addr().unwrap());
    let router = Router::new().fallback(any(take));
    tokio::spawn(async move { axum::serve(listener, router).await });
    (url, got)
}

#[tokio::test]
async fn a_message_is_sent_with_its_secrets_and_the_node_hears_what_came_of_it() {
    let (url, got) = serve().await;
    let (calls, _) = mpsc::channel(1);
    let (answers, mut heard) = mpsc::channel(4);
    let vault = Vault::draw();
    let secrets = BTreeMap::from([("token".to_owned(), vault.close("token", "hunter2"))]);
    let (server, runtime) = (NodeName::new("s1").unwrap(), Handle::current());
    let notifier =
        Notifier::of_server(server, None, Some(vault), Client::new(calls), answers, runtime)
            .unwrap();
    let outgoing = |path: &str| {
        let of =
            [("url", format!("{url}{path}?t=${{secret:token}}")), ("body", "{{.Title}}".into())];
        let rule = Notify {
            on: Vec::new(),
            jobs: Vec::new(),
            labels: Vec::new(),
            channel: "webhook".to_owned(),
            settings: of.map(|(key, text)| (key.to_owned(), text)).into(),
            gap: Duration::ZERO,
            after_failures: None,
        };
        let notices = vec![notice("backup", Occasion::Missed, "")];
        let outgoing = OutgoingMessage::new(&State::default(), "ops", &Arc::new(rule), notices);
        OutgoingMessage { upto: 9, secrets: secrets.clone(), ..outgoing }
    };
    notifier.tell(outgoing("/yes"));
    let Some(Input::Delivery(result)) = heard.recv().await else { panic!() };
    assert_eq!((result.rule.as_str(), result.upto, result.error.as_str()), ("ops", 9, ""));
    let (path, headers, body) = got.lock().unwrap()[0].clone();
    assert_eq!((path.as_str(), body.as_str()), ("/yes?t=hunter2", "backup was missed"));
    assert_eq!(headers["x-cronclave-id"], "7-1/missed");
    let refused = notifier.send(&outgoing("/no")).await.unwrap_err();
    assert_eq!(refused, "status 403 Forbidden: not you");
    let empty = channel::Call { body: String::new(), ..hook(&url) };
    post::send(&post::client().unwrap(), &empty, "7", &[]).await.unwrap();
    assert_eq!(got.lock().unwrap()[2].1["content-length"], "0");
    let missing = OutgoingMessage { secrets: BTreeMap::new(), ..outgoing("/yes") };
    assert!(notifier.send(&missing).await.unwrap_err().contains("the secret token does not exist"));
}

fn hook(url: &str) -> channel::Call {
    channel::call("webhook", &settings(&[("url", url)]), &failed()).unwrap()
}

async fn post(url: &str) -> Result<(), String> {
    post::send(&post::client().unwrap(), &hook(url), "7", &["hunter2".to_owned()]).await
}

#[tokio::test]
async fn a_receiver_that_refuses_with_a_good_status_has_not_taken_the_message() {
    let answers = [
        ("1", None),
        ("", None),
        ("OK", None),
        (r#"{"ok": true}"#, None),
        (r#"{"errcode": 0, "errmsg": "ok"}"#, None),
        ("OK (not found)", Some("OK (not found)")),
        ("OK (rate limited)\n", Some("OK (rate limited)")),
        (r#"{"ok": false, "error": "channel_not_found"}"#, Some("channel_not_found")),
        (r#"{"errcode": 310000, "errmsg": "sign not match"}"#, Some("sign not match")),
        (
            "Webhook message delivery failed with error: Microsoft Teams endpoint returned 413",
            Some("Webhook message delivery failed with error: "),
        ),
    ];
    for (answer, refusal) in answers {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let url = format!("http://{}", listener.local_addr().unwrap());
        let router = Router::new().fallback(any(move || async move { answer }));
        tokio::spawn(async move { axum::serve(listener, router).await });
        match (post(&url).await, refusal) {
            (Ok(()), None) => {}
            (Err(reason), Some(right)) => {
                assert!(reason.starts_with(&format!("status 200 OK: {right}")), "{reason}");
            }
            (sent, _) => panic!("{answer}: {sent:?}"),
        }
    }
}

#[tokio::test]
async fn a_message_follows_a_receiver_that_has_moved_on_its_host() {
    let got = Got::default();
    let keep = Arc::clone(&got);
    let other = Recorder::start("", "HTTP/1.1 204 No Content\r\n\r\n").await;
    let other = format!("http://{}/new", other.address);
    let take = move |uri: Uri, headers: HeaderMap, body: Bytes| async move {
        let place = match uri.path() {
            "/old" => "/new",
            "/away" => &other,
            "/ring" => "/ring",
            _ => {
                let body = String::from_utf8_lossy(&body).into_owned();
                keep.lock().unwrap().push((uri.to_string(), headers, body));
                return (StatusCode::OK, [("location", String::new())], String::new());
            }
        };
        (StatusCode::MOVED_PERMANENTLY, [("location", place.to_owned())], String::new())
    };
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let url = format!("http://{}", listener.local_addr().unwrap());
    let router = Router::new().fallback(any(take));
    tokio::spawn(async move { axum::serve(listener, router).await });

    post(&format!("{url}/old")).await.unwrap();
    let (path, headers, body) = got.lock().unwrap().remove(0);
    assert_eq!((path.as_str(), body), ("/new", hook("http://a").body));
    assert!(headers["user-agent"].to_str().unwrap().starts_with("cronclave/"));
    let away = post(&format!("{url}/away")).await.unwrap_err();
    assert!(away.contains("to another host"), "{away}");
    assert!(post(&format!("{url}/ring")).await.is_err());
    assert!(got.lock().unwrap().is_empty(), "nobody else has heard of it");
}

#[tokio::test]
async fn an_answer_that_quotes_the_address_is_shown_without_its_tokens() {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let url = format!("http://{}", listener.local_addr().unwrap());
    let refuse = |uri: Uri| async move { (StatusCode::NOT_FOUND, format!("Cannot POST {uri}")) };
    let router = Router::new().fallback(any(refuse));
    tokio::spawn(async move { axum::serve(listener, router).await });
    let refused = post(&format!("{url}/services/T01234567890/hunter2?a=b")).await.unwrap_err();
    assert_eq!(refused, "status 404 Not Found: Cannot POST /services/***/***?a=b");
}

#[tokio::test]
async fn nothing_is_said_in_clear_where_tls_was_asked_for() {
    let mail = |port: u16, needs_tls: bool| MailConfig {
        host: "127.0.0.1".to_owned(),
        port,
        needs_tls,
        username: "cron".to_owned(),
        password: "hunter2".to_owned(),
        from: "cron@example.com".to_owned(),
        ..MailConfig::default()
    };
    let greeting = ["220 mx ESMTP\r\n", "250-mx\r\n250 AUTH PLAIN LOGIN\r\n"];
    // This server stands for one on port 465.
    let plain = Recorder::start(greeting[0], greeting[1]).await;
    let config = mail(plain.address.port(), false);
    let tls = Tls::Wrapper(TlsParameters::new("127.0.0.1".to_owned()).unwrap());
    let from = config.from.parse().unwrap();
    Mail::with(config, from, tls).send(&settings(&[]), &failed(), ALL).await.unwrap_err();
    assert!(plain.heard_only_tls().await);

    // A server that does not offer STARTTLS gets the login only if that is allowed.
    for needs_tls in [true, false] {
        let plain = Recorder::start(greeting[0], greeting[1]).await;
        let letters = Mail::new(mail(plain.address.port(), needs_tls)).unwrap();
        let sent = letters.send(&settings(&[]), &failed(), ALL).await;
        assert!(plain.heard("EHLO").await && sent.is_ok() != needs_tls, "{sent:?}");
        assert_eq!(plain.heard("AUTH").await, !needs_tls);
    }

    let plain = Recorder::start("", "HTTP/1.1 200 OK\r\ncontent-length: 0\r\n\r\n").await;
    post(&format!("https://{}/hunter2", plain.address)).await.unwrap_err();
    assert!(plain.heard_only_tls().await);
}

#[tokio::test]
#[ignore = "needs a server: make test-services"]
async fn mail_is_sent_with_a_login() {
    let server = std::env::var("CRONCLAVE_TEST_MAIL").expect("make test-services names the server");
    let (letters, port) = server.split_once(':').unwrap();
    let mail = |password: &str| {
        Mail::new(MailConfig {
            host: "127.0.0.1".to_owned(),
            port: port.parse().unwrap(),
            needs_tls: true,
            username: "cron".to_owned(),
            password: password.to_owned(),
            from: "Cron <cron@example.com>".to_owned(),
            prefix: "[test]".to_owned(),
            payload: String::new(),
        })
        .unwrap()
    };
    mail("secret").send(&settings(&[]), &failed(), ALL).await.unwrap();
    let letter = std::fs::read_to_string(format!("{letters}/backup@example.com")).unwrap();
    assert!(letter.contains("Subject: [test] backup failed: exit code 3\r\n"), "{letter}");
    assert!(letter.contains("\r\nbackup failed on n2, due 1970"), "{letter}");
    let refused = mail("guess").send(&settings(&[]), &failed(), ALL).await.unwrap_err();
    assert!(refused.contains("535"), "{refused}");
}
