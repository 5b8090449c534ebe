//! Tests of addresses, of answers that are no delivery, and of TLS for mail.

use reqwest::Url;
use tokio::io::{AsyncBufReadExt, AsyncWriteExt, BufReader};

use super::*;

/// Starts a receiver that redirects `/STATUS/PATH` to `/PATH`, and has a web page at `/login`.
async fn serve_redirects() -> String {
    let answer = |uri: Uri, body: Bytes| async move {
        let (status, place) = uri.path()[1..].split_once('/').unwrap_or(("200", ""));
        let text = match uri.path() {
            "/login" => "\n<!DOCTYPE html><title>Sign in</title>",
            _ if body.is_empty() => "no message",
            _ => "ok",
        };
        (status.parse::<StatusCode>().unwrap(), [("location", format!("/{place}"))], text)
    };
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let url = format!("http://{}", listener.local_addr().unwrap());
    tokio::spawn(axum::serve(listener, Router::new().fallback(answer)).into_future());
    url
}

#[tokio::test]
async fn redirect_is_no_delivery_unless_the_message_arrives() {
    let url = serve_redirects().await;
    for status in [300, 302, 303] {
        let refused = post(&format!("{url}/{status}/in")).await.unwrap_err();
        assert!(refused.contains("redirects to 127.0.0.1 instead"), "{refused}");
    }
    for status in [301, 307, 308] {
        post(&format!("{url}/{status}/in")).await.unwrap();
        let refused = post(&format!("{url}/{status}/login")).await.unwrap_err();
        assert!(refused.contains("is a web page"), "{refused}");
    }
}

#[tokio::test]
async fn web_page_is_an_answer_of_a_webhook_but_not_of_a_service() {
    let url = serve_redirects().await.replace("//", "//ada:secret@") + "/login";
    post(&url).await.unwrap();
    let client = post::client().unwrap();
    for channel in ["slack", "teams", "pagerduty", "opsgenie"] {
        let call = channel::call(channel, &settings(&[("url", &url)]), &failed()).unwrap();
        let refused = post::send(&client, &call, "7", &[]).await.unwrap_err();
        assert!(refused.contains("is a web page"), "{channel}: {refused}");
    }
}

#[tokio::test]
async fn another_host_gets_no_secret_of_a_rule_and_nothing_of_a_team() {
    let other = Recorder::start("", "HTTP/1.1 204 No Content\r\n\r\n").await;
    let url = format!("{}/307//{}", serve_redirects().await, other.address);
    let send = async |client: Result<Http, String>, body| {
        let rule = settings(&[("url", &url), ("headers", "X-Key: hunter2"), ("body", body)]);
        let call = channel::call("webhook", &rule, &failed()).unwrap();
        post::send(&client.unwrap(), &call, "7", &["hunter2".to_owned()]).await
    };
    send(post::client(), "plain").await.unwrap();
    for (client, body) in [(post::client(), "hunter2"), (post::client_for_teams(), "plain")] {
        assert!(send(client, body).await.unwrap_err().contains("to another host"));
    }
    assert!(!other.heard("hunter2").await);
}

#[test]
fn redirect_of_apps_script_to_its_result_is_a_delivery() {
    let from = Url::parse("https://script.google.com/macros/s/a/exec").unwrap();
    let to = |url| post::redirect(StatusCode::FOUND, &from, &Url::parse(url).unwrap(), "");
    assert_eq!(to("https://script.googleusercontent.com/macros/echo"), Ok(()));
    assert!(to("https://accounts.google.com/ServiceLogin").is_err());
}

#[test]
fn query_of_an_address_stays_behind_the_path() {
    let url = |channel, message: &Message| {
        channel::call(channel, &settings(&[("url", "http://a/b/?c=1#d")]), message).unwrap().url
    };
    let mut again = said(&[notice("backup", Occasion::Recovery, "")]);
    assert_eq!(url("healthchecks", &failed()), "http://a/b/fail?c=1");
    assert_eq!(url("healthchecks", &again), "http://a/b?c=1");
    assert!(url("cronitor", &failed()).starts_with("http://a/b/backup?c=1&state=fail&"));
    let closed = "http://a/b/cronclave%2Fbackup/close?c=1&identifierType=alias";
    assert_eq!(url("opsgenie", &again), closed);
    again.page = Some("https://a/b?c#/jobs".to_owned());
    assert_eq!(again.link().unwrap(), "https://a/b/jobs/backup/runs/7-1");
    let mut several = said(&vec![notice("a", Occasion::Failure, ""); 2]);
    for (page, right) in [("https://a/b", "https://a/b/"), ("https://a/", "https://a/")] {
        several.page = Some(page.to_owned());
        assert_eq!(several.link().unwrap(), right);
    }
}

#[test]
fn password_for_another_machine_needs_tls() {
    let needs_tls = |host: &str, username: &str| {
        let (host, username) = (host.to_owned(), username.to_owned());
        let config = MailConfig { host, port: 25, username, ..MailConfig::default() };
        matches!(mail::tls_of(&config).unwrap(), Tls::Required(_))
    };
    assert!(needs_tls("mx.example", "cron"));
    assert!(!needs_tls("mx.example", "") && !needs_tls("localhost", "cron"));
}

#[tokio::test]
async fn letter_is_sent_without_tls_that_fails_but_no_password_is() {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let port = listener.local_addr().unwrap().port();
    tokio::spawn(async move {
        while let Ok((mut stream, _)) = listener.accept().await {
            let (read, mut write) = stream.split();
            let (mut lines, mut answer) = (BufReader::new(read).lines(), "220 mx\r\n");
            while write.write_all(answer.as_bytes()).await.is_ok()
                && let Ok(Some(line)) = lines.next_line().await
            {
                answer = match line.split(' ').next().unwrap() {
                    "EHLO" => "250-mx\r\n250-AUTH PLAIN\r\n250 STARTTLS\r\n",
                    "STARTTLS" => "454 TLS not available\r\n",
                    "DATA" => "354 go on\r\n",
                    "AUTH" | "MAIL" | "RCPT" | "QUIT" | "." => "250 ok\r\n",
                    _ => "",
                };
            }
        }
    });
    for (username, needs_tls) in [("", false), ("cron", false), ("", true)] {
        let [host, from, username] = ["127.0.0.1", "a@b.test", username].map(str::to_owned);
        let is_allowed = username.is_empty() && !needs_tls;
        let config = MailConfig { host, port, from, username, needs_tls, ..MailConfig::default() };
        let sent = Mail::new(config).unwrap().send(&settings(&[]), &failed(), ALL).await;
        assert_eq!(sent.is_ok(), is_allowed, "{sent:?}");
    }
}
