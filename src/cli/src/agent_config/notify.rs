//! Dkron's settings for notifications: mail, webhooks and Cronitor.

use std::net::IpAddr;
use std::sync::Arc;
use std::time::Duration;

use cronclave_config::settings::{List, MailTls, Setting, Settings, Text};
use cronclave_jobs::model::notifications::{Notify, Occasion};
use cronclave_notify::{MailConfig, check, check_template};
use cronclave_process::exit::ExitError;
use reqwest::Url;

/// Reads the settings of the mail server, if there is one. As in Dkron, wrong settings do not keep
/// a node from starting: they cause a warning, and no mail is sent.
pub(super) fn mail(settings: &Settings, warnings: &mut Vec<String>) -> Option<MailConfig> {
    settings.mail_host.optional()?;
    mail_server(settings, warnings).map_err(|error| warnings.push(error.to_string())).ok()
}

fn mail_server(settings: &Settings, warnings: &mut Vec<String>) -> Result<MailConfig, ExitError> {
    let (port, tls) = (settings.mail_port.get()?, settings.mail_tls.get()?);
    let username = settings.mail_username.text();
    if tls == MailTls::Off && !username.is_empty() {
        let right = "offered or required, since the login with mail-username needs TLS";
        return Err(settings.mail_tls.wrong(right));
    }
    check_oauth(settings, warnings)?;
    let mut payload = settings.mail_payload.get()?;
    if let Err(cause) = check_template(&payload) {
        warnings.push(format!("mail-payload is ignored: invalid template: {cause}"));
        payload.clear();
    }
    let from = [settings.mail_from.text(), username].into_iter().find(|it| it.contains('@'));
    Ok(MailConfig {
        host: settings.mail_host.get()?,
        port,
        needs_tls: tls == MailTls::Required,
        username: username.to_owned(),
        password: settings.mail_password.get()?,
        from: from.unwrap_or("cronclave@localhost").to_owned(),
        prefix: settings.mail_subject_prefix.untrimmed().to_owned(),
        payload,
    })
}

/// Checks the settings `mail-oauth-*`, if there are any.
fn check_oauth(settings: &Settings, warnings: &mut Vec<String>) -> Result<(), ExitError> {
    let (url, id) = (&settings.mail_oauth_token_url, &settings.mail_oauth_client_id);
    let (secret, refresh) =
        (&settings.mail_oauth_client_secret, &settings.mail_oauth_refresh_token);
    let is_set = |setting: &Setting<Text>| setting.optional().is_some();
    if ![url, id, secret, refresh, &settings.mail_oauth_scope].into_iter().any(is_set) {
        return Ok(());
    }
    let is_safe = Url::parse(url.text()).is_ok_and(|url| {
        let host = url.host_str().unwrap_or_default().trim_matches(['[', ']']);
        let is_local = host == "localhost" || host.parse().is_ok_and(|ip: IpAddr| ip.is_loopback());
        url.scheme() == "https" || url.scheme() == "http" && is_local
    });
    if !is_safe {
        return Err(url.wrong("the token endpoint of the provider, with https://"));
    }
    if !is_set(&settings.mail_username) {
        return Err(settings.mail_username.wrong("the mailbox for the login with OAuth 2"));
    }
    if !is_set(id) {
        return Err(id.wrong("the client id that is registered with the provider"));
    }
    if !is_set(secret) && !is_set(refresh) {
        return Err(secret.wrong("the secret of the client, or else mail-oauth-refresh-token"));
    }
    if is_set(&settings.mail_password) {
        warnings.push("mail-password is ignored, since mail-oauth-token-url is set".to_owned());
    }
    Ok(())
}

/// Returns the notification rules for these settings, by name. As in Dkron, each run has its own
/// message.
pub(super) fn rules(settings: &Settings, warnings: &mut Vec<String>) -> Vec<(String, Arc<Notify>)> {
    use Occasion::{Failure, Start, Success};
    let hook = |payload: &Setting<Text>, headers: &Setting<List>| {
        vec![("body", payload.text().to_owned()), ("headers", headers.list().join("\n"))]
    };
    let before = hook(&settings.pre_webhook_payload, &settings.pre_webhook_headers);
    let after = hook(&settings.webhook_payload, &settings.webhook_headers);
    let mut rules = Vec::new();
    for (target, channel, on, mut fields) in [
        (&settings.pre_webhook_endpoint, "webhook", vec![Start], before),
        (&settings.webhook_endpoint, "webhook", vec![Success, Failure], after),
        (&settings.mail_host, "mail", vec![Success, Failure], Vec::new()),
        (&settings.cronitor_endpoint, "cronitor", vec![Start, Success, Failure], Vec::new()),
    ] {
        let (name, Some(url)) = (target.key.name, target.optional()) else { continue };
        fields.extend((channel != "mail").then(|| ("url", url.to_owned())));
        let fields = fields.into_iter().filter(|(_, text)| !text.trim().is_empty());
        let fields = fields.map(|(key, text)| (key.to_owned(), text)).collect();
        if let Err(cause) = check(channel, &fields) {
            let payload = format!("template in {}", name.replace("endpoint", "payload"));
            let cause = cause.replace("template in body", &payload);
            warnings.push(format!("{name} sends no notifications: {cause}"));
            continue;
        }
        let rule = Notify {
            on,
            jobs: Vec::new(),
            labels: Vec::new(),
            channel: channel.to_owned(),
            settings: fields.into(),
            gap: Duration::ZERO,
            after_failures: None,
        };
        rules.push((format!("from {name}"), Arc::new(rule)));
    }
    rules
}
