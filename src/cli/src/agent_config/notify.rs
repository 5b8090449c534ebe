//! Dkron's settings for notifications: mail, webhooks and Cronitor.

use std::sync::Arc;
use std::time::Duration;

use cronclave_config::settings::{List, MailTls, Setting, Settings, Text};
use cronclave_core::jobs::notifications::{Notify, Occasion};
use cronclave_notify::{MailConfig, check, check_template};
use cronclave_process::exit::ExitError;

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
        };
        rules.push((format!("from {name}"), Arc::new(rule)));
    }
    rules
}
