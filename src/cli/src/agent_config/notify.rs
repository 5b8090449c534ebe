//! Dkron's settings for notifications: mail, webhooks and Cronitor.

use std::sync::Arc;
use std::time::Duration;

use cronclave_core::jobs::notifications::{Notify, Occasion};
use cronclave_notify::{MailConfig, check, check_template};

use crate::agent_config::Of;

/// Reads the settings of the mail server, if there is one. As in Dkron, wrong settings do not keep
/// a node from starting: they cause a warning, and no mail is sent.
pub(super) fn mail(of: &Of<'_>, warnings: &mut Vec<String>) -> Option<MailConfig> {
    let text = |name: &str| of.text(name).to_owned();
    if text("mail-host").is_empty() {
        return None;
    }
    let port = of.port("mail-port").map_err(|error| warnings.push(error.to_string())).ok()?;
    let needs_tls = match text("mail-tls").to_ascii_lowercase().as_str() {
        "offered" => false,
        "required" => true,
        _ if is_tls_off(of) && text("mail-username").is_empty() => false,
        _ if is_tls_off(of) => {
            let right = "offered or required, since the login with mail-username needs TLS";
            warnings.push(of.wrong_text("mail-tls", right).to_string());
            return None;
        }
        _ => {
            warnings.push(of.wrong_text("mail-tls", "off, offered or required").to_string());
            return None;
        }
    };
    let mut payload = text("mail-payload");
    if let Err(cause) = check_template(&payload) {
        warnings.push(format!("mail-payload is ignored: invalid template: {cause}"));
        payload.clear();
    }
    let from = [text("mail-from"), text("mail-username")].into_iter().find(|it| it.contains('@'));
    Some(MailConfig {
        host: text("mail-host"),
        port,
        needs_tls,
        username: text("mail-username"),
        password: text("mail-password"),
        from: from.unwrap_or_else(|| "cronclave@localhost".to_owned()),
        prefix: of.untrimmed("mail-subject-prefix").to_owned(),
        payload,
    })
}

/// Whether `mail-tls` is `off`. Tools that write YAML turn this word into `false`.
pub(super) fn is_tls_off(of: &Of<'_>) -> bool {
    ["off", "false"].iter().any(|word| of.text("mail-tls").eq_ignore_ascii_case(word))
}

/// Returns the notification rules for these settings, by name. As in Dkron, each run has its own
/// message.
pub(super) fn rules(of: &Of<'_>, warnings: &mut Vec<String>) -> Vec<(String, Arc<Notify>)> {
    let ends = vec![Occasion::Success, Occasion::Failure];
    let starts = vec![Occasion::Start];
    let all = [starts.clone(), ends.clone()].concat();
    let hook = |kind: &str| {
        let headers = of.list(&format!("{kind}-headers")).join("\n");
        vec![
            ("url", of.text(&format!("{kind}-endpoint")).to_owned()),
            ("body", of.text(&format!("{kind}-payload")).to_owned()),
            ("headers", headers),
        ]
    };
    let cronitor = vec![("url", of.text("cronitor-endpoint").to_owned())];
    let mut rules = Vec::new();
    for (name, channel, on, settings) in [
        ("pre-webhook-endpoint", "webhook", starts, hook("pre-webhook")),
        ("webhook-endpoint", "webhook", ends.clone(), hook("webhook")),
        ("mail-host", "mail", ends, Vec::new()),
        ("cronitor-endpoint", "cronitor", all, cronitor),
    ] {
        if of.text(name).is_empty() {
            continue;
        }
        let settings = settings.into_iter().filter(|(_, text)| !text.trim().is_empty());
        let settings = settings.map(|(key, text)| (key.to_owned(), text)).collect();
        if let Err(cause) = check(channel, &settings) {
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
            settings: settings.into(),
            gap: Duration::ZERO,
        };
        rules.push((format!("from {name}"), Arc::new(rule)));
    }
    rules
}
