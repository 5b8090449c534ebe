//! Sends mail about runs: [`Mail`].

use std::collections::BTreeMap;
use std::fmt;
use std::net::IpAddr;
use std::sync::Arc;
use std::time::Duration;

use cronclave_core::state::outlet::KEPT_FOR;
use cronclave_handle::lost_mail;
use lettre::message::Mailbox;
use lettre::message::header::ContentType;
use lettre::transport::smtp::authentication::Credentials;
use lettre::transport::smtp::client::{Tls, TlsParameters};
use lettre::{Address, Message as Letter};
use tokio::sync::Semaphore;
use tokio::time::{Instant, sleep, timeout};

use super::TIMEOUT;
use super::message::Message;
use super::smtp::{Refusal, Server};
use super::template::Style;

/// Port on which mail servers use TLS from the first byte.
const TLS_PORT: u16 = 465;

/// Number of letters that wait for recipients which the mail server has deferred.
const DEFERRED_MAX: usize = 1_000;

/// The first and the longest pause before such a letter is sent again.
const PAUSE_MIN: Duration = Duration::from_secs(5);
const PAUSE_MAX: Duration = Duration::from_secs(1_800);

/// Settings of the mail server, as in Dkron.
#[derive(Clone, Default, PartialEq, Eq)]
pub struct MailConfig {
    /// Host name.
    pub host: String,
    /// Port.
    pub port: u16,
    /// Whether mail is sent only over TLS.
    pub needs_tls: bool,
    /// User name; empty for no login.
    pub username: String,
    /// Password.
    pub password: String,
    /// Sender address.
    pub from: String,
    /// Prefix of each subject.
    pub prefix: String,
    /// Template for the text; empty for the default text.
    pub payload: String,
}

impl fmt::Debug for MailConfig {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let mut shown = f.debug_struct("MailConfig");
        shown.field("host", &self.host).field("port", &self.port);
        shown.field("username", &self.username).finish_non_exhaustive()
    }
}

/// Sends mail.
#[derive(Debug)]
pub(super) struct Mail {
    config: MailConfig,
    from: Mailbox,
    server: Arc<Server>,
    deferred: Arc<Semaphore>,
}

/// A letter, and the recipients that did not get it.
#[derive(Debug)]
pub(super) struct Sent {
    letter: Vec<u8>,
    pub(super) refusals: Vec<Refusal>,
}

impl Mail {
    pub(super) fn new(config: MailConfig) -> Result<Self, String> {
        let from = config.from.parse();
        let from = from.map_err(|error| format!("mail-from {:?}: {error}", config.from))?;
        let tls =
            tls_of(&config).map_err(|error| format!("mail-host {:?}: {error}", config.host))?;
        Ok(Self::with(config, from, tls))
    }

    /// Returns a sender that uses no TLS, and so no login.
    pub(super) fn without_tls(&self) -> Self {
        let config = MailConfig { username: String::new(), ..self.config.clone() };
        Self::with(config, self.from.clone(), Tls::None)
    }

    pub(super) fn with(config: MailConfig, from: Mailbox, tls: Tls) -> Self {
        let login = Credentials::new(config.username.clone(), config.password.clone());
        let login = (!config.username.is_empty()).then_some(login);
        let (host, port) = (config.host.clone(), config.port);
        let server = Arc::new(Server { host, port, tls, login, from: from.email.clone() });
        Self { config, from, server, deferred: Arc::new(Semaphore::new(DEFERRED_MAX)) }
    }

    /// Sends a message to the addresses in the setting `to`, or to the owner of the job.
    ///
    /// # Errors
    /// If nobody got it, for a reason that is not the fault of a recipient.
    pub(super) async fn send(
        &self,
        settings: &BTreeMap<String, String>,
        message: &Message,
    ) -> Result<Sent, String> {
        let text = |key: &str| Some(settings.get(key)?.trim()).filter(|text| !text.is_empty());
        let (to, mut refusals) = recipients(text("to").unwrap_or(&message.first().owner_email));
        if to.is_empty() {
            // As in Dkron, there is no mail about a job without an owner.
            return Ok(Sent { letter: Vec::new(), refusals });
        }
        let payload =
            text("body").or(Some(self.config.payload.as_str()).filter(|it| !it.is_empty()));
        let body = payload.map(|template| message.fill(template)).transpose()?;
        // Mail servers drop a letter whose ID they have seen, be it from another rule or cluster.
        let cluster = message.cluster.map(|cluster| format!("{cluster}.")).unwrap_or_default();
        let (id, unique) = (message.id().replace('/', "."), rand::random::<u64>());
        let letter = to
            .into_iter()
            .fold(Letter::builder(), |letter, one| letter.to(one))
            .from(self.from.clone())
            .subject(self.subject(text("subject"), message)?)
            .message_id(Some(format!("<{id}.{unique:016x}@{cluster}cronclave>")))
            .header(ContentType::TEXT_PLAIN)
            .body(body.unwrap_or_else(|| message.text_with_link()))
            .map_err(|error| error.to_string())?;
        let (to, letter) = (letter.envelope().to(), letter.formatted());
        refusals.extend(self.server.send(to, &letter).await?);
        Ok(Sent { letter, refusals })
    }

    fn subject(&self, template: Option<&str>, message: &Message) -> Result<String, String> {
        let prefix = &self.config.prefix;
        let subject = match (template, message.style) {
            (Some(template), _) => format!("{} {}", prefix.trim(), message.fill(template)?),
            (None, Style::Cronclave) => format!("{} {}", prefix.trim(), message.title()),
            (None, Style::Dkron) => {
                let status = if message.has_succeeded() { "Success" } else { "Failed" };
                format!("{prefix}{status} {} execution report", message.first().job)
            }
        };
        // A line break would start another header.
        Ok(subject.trim().replace(['\r', '\n'], " "))
    }

    /// Sends a letter again to its deferred recipients. This happens in the background, because in
    /// the queue of its rule the letter would hold up the mail of everybody else.
    pub(super) fn follow_up(&self, Sent { letter, refusals }: Sent) {
        let mut to = deferred(refusals);
        if to.is_empty() {
            return;
        }
        let Ok(place) = Arc::clone(&self.deferred).try_acquire_owned() else {
            lost_mail::record(format!("{DEFERRED_MAX} deferred letters were waiting"));
            return tracing::warn!(?to, "dropped a mail: {DEFERRED_MAX} deferred ones are waiting");
        };
        let server = Arc::clone(&self.server);
        tokio::spawn(async move {
            let (_place, begin, mut pause) = (place, Instant::now(), PAUSE_MIN);
            while !to.is_empty() {
                if begin.elapsed() > KEPT_FOR {
                    lost_mail::record("the mail server deferred it for a day".to_owned());
                    return tracing::warn!(?to, "dropped a mail that was deferred for a day");
                }
                sleep(pause).await;
                pause = (pause * 2).min(PAUSE_MAX);
                if let Ok(Ok(refusals)) = timeout(TIMEOUT, server.send(&to, &letter)).await {
                    to = deferred(refusals);
                }
            }
        });
    }
}

/// Chooses when TLS is used, and whether the certificate of the server is checked.
pub(super) fn tls_of(config: &MailConfig) -> Result<Tls, lettre::transport::smtp::Error> {
    let tls = TlsParameters::builder(config.host.clone());
    let is_local = config.host.eq_ignore_ascii_case("localhost")
        || config.host.parse::<IpAddr>().is_ok_and(|ip| ip.is_loopback());
    let has_login = !config.username.is_empty();
    Ok(if config.port == TLS_PORT {
        Tls::Wrapper(tls.build()?)
    } else if config.needs_tls || has_login && !is_local {
        Tls::Required(tls.build()?)
    } else if has_login {
        // As in Dkron, a login without TLS is allowed if it does not leave this machine.
        Tls::Opportunistic(tls.build()?)
    } else {
        // The letter would be sent without TLS as well, so any certificate is a gain (RFC 7435).
        let tls = tls.dangerous_accept_invalid_certs(true);
        Tls::Opportunistic(tls.dangerous_accept_invalid_hostnames(true).build()?)
    })
}

/// Logs refusals, and returns the recipients for which another attempt may succeed.
fn deferred(refusals: Vec<Refusal>) -> Vec<Address> {
    let mut again = Vec::new();
    for Refusal { to, reason, is_final } in refusals {
        if is_final {
            tracing::warn!(to, reason, "a mail was rejected, and is not sent again");
            lost_mail::record("a recipient was rejected".to_owned());
        } else {
            tracing::warn!(to, reason, "a mail was deferred");
            again.extend(to.parse::<Address>());
        }
    }
    again
}

/// Splits a list into its valid addresses, each once, and its invalid ones.
fn recipients(list: &str) -> (Vec<Mailbox>, Vec<Refusal>) {
    let (mut valid, mut invalid) = (Vec::<Mailbox>::new(), Vec::new());
    let mut is_quoted = false;
    let entries = list.split(|c| {
        is_quoted ^= c == '"';
        !is_quoted && matches!(c, ',' | ';' | '\n')
    });
    for entry in entries.map(str::trim).filter(|entry| !entry.is_empty()) {
        match entry.parse::<Mailbox>() {
            Ok(one) if valid.iter().any(|known| known.email == one.email) => {}
            Ok(one) => valid.push(one),
            Err(_) => {
                let reason = "not a mail address".to_owned();
                invalid.push(Refusal { to: entry.to_owned(), reason, is_final: true });
            }
        }
    }
    (valid, invalid)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn rejected_recipient_is_recorded_for_the_list_of_problems() {
        let count = || lost_mail::recent().map_or(0, |(count, _)| count);
        let before = count();
        assert_eq!(deferred(recipients("ada@example.com, no address").1), []);
        assert!(count() > before);
    }
}
