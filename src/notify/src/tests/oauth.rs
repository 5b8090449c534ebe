//! Tests of the login to a mail server with OAuth 2.

use axum::Json;
use serde_json::json;
use tokio::io::{AsyncBufReadExt, AsyncWriteExt, BufReader};

use super::*;

/// The login of the user `cron` with the token `t2`.
const LOGIN: &str = "AUTH XOAUTH2 dXNlcj1jcm9uAWF1dGg9QmVhcmVyIHQyAQE=";

/// A mail server that accepts only [`LOGIN`], and answers others with a challenge, as Gmail does.
async fn serve_mail(listener: TcpListener) {
    while let Ok((stream, _)) = listener.accept().await {
        let (mut lines, mut answer) = (BufReader::new(stream).lines(), "220 mx\r\n");
        while lines.get_mut().write_all(answer.as_bytes()).await.is_ok()
            && let Ok(Some(line)) = lines.next_line().await
        {
            answer = match line.split(' ').next().unwrap() {
                "EHLO" => "250-mx\r\n250 AUTH LOGIN XOAUTH2\r\n",
                "AUTH" if line == LOGIN => "235 ok\r\n",
                "AUTH" => "334 e30=\r\n",
                "" if answer.starts_with("334") => "535 revoked\r\n",
                "DATA" => "354 go on\r\n",
                "MAIL" | "RCPT" | "QUIT" | "." => "250 ok\r\n",
                _ => "",
            };
        }
    }
}

/// Returns a sender, and the forms that its token endpoint has got. Tokens are numbered.
async fn start(secret: &str, refresh_token: &str) -> (Mail, Arc<Mutex<Vec<String>>>) {
    let forms = Arc::new(Mutex::new(Vec::new()));
    let all = Arc::clone(&forms);
    let issue = |form: String| async move {
        if form.contains("guess") {
            return (StatusCode::UNAUTHORIZED, Json(json!({ "error_description": "no\nguess" })));
        }
        let mut all = all.lock().unwrap();
        all.push(form);
        let [access, refresh] = ["t", "r"].map(|kind| format!("{kind}{}", all.len()));
        let tokens =
            json!({ "access_token": access, "refresh_token": refresh, "expires_in": "3599" });
        (StatusCode::OK, Json(tokens))
    };
    let bind = async || TcpListener::bind("127.0.0.1:0").await.unwrap();
    let (http, smtp) = (bind().await, bind().await);
    let token_url = format!("http://{}", http.local_addr().unwrap());
    let port = smtp.local_addr().unwrap().port();
    tokio::spawn(axum::serve(http, Router::new().fallback(issue)).into_future());
    tokio::spawn(serve_mail(smtp));
    let [client_id, client_secret, scope, refresh_token] =
        ["id", secret, "a b", refresh_token].map(str::to_owned);
    let oauth = MailOAuth { token_url, client_id, client_secret, scope, refresh_token };
    let [host, username, from] = ["127.0.0.1", "cron", "cron@a.test"].map(str::to_owned);
    let mail = Mail::new(MailConfig { host, port, username, from, ..MailConfig::default() });
    (mail.unwrap().with_oauth(oauth).unwrap(), forms)
}

#[tokio::test]
async fn a_token_is_kept_until_the_mail_server_rejects_it() {
    for (secret, refresh_token, last) in [
        ("s&", "", "grant_type=client_credentials&client_id=id&client_secret=s%26&scope=a+b"),
        ("", "r0", "grant_type=refresh_token&client_id=id&refresh_token=r1&scope=a+b"),
    ] {
        let (mail, forms) = start(secret, refresh_token).await;
        let send = async || mail.send(&settings(&[]), &failed(), ALL).await;
        let refused = send().await.unwrap_err();
        assert!(refused.contains("535") && refused.contains("revoked"), "{refused}");
        assert_eq!((send().await, send().await), (Ok(Vec::new()), Ok(Vec::new())));
        assert_eq!(forms.lock().unwrap()[1..], [last]);
    }
}

#[tokio::test]
async fn a_refusal_of_the_token_endpoint_is_the_reason_without_the_secret() {
    let refused = start("guess", "").await.0.send(&settings(&[]), &failed(), ALL).await;
    let right = "no token from mail-oauth-token-url: status 401 Unauthorized: no ***";
    assert_eq!(refused.unwrap_err(), right);
}
