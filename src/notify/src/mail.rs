//! Sends mail about runs: [`Mail`].

use std::collections::BTreeMap;
use std::fmt;
use std::net::IpAddr;

use cronclave_handle::http_auth::hash_of;
use cronclave_scheduler::state::delivery::RecipientError;
use lettre::message::Mailbox;
use lettre::message::header::ContentType;
use lettre::transport::smtp::authentication::Credentials;
use lettre::transport::smtp::client::{Tls, TlsParameters};
use lettre::{Address, Message as Letter};

use super::message::Message;
use super::oauth::{MailOAuth, Tokens};
use super::smtp::{Login, Server};
use super::template::Style;

/// Port on which mail servers use TLS from the first byte.
const TLS_PORT: u16 = 465;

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
    server: Server,
}

/// The recipients of a letter, as the node knows them.
#[derive(Clone, Copy, Debug)]
pub(super) struct Recipients<'a> {
    /// The only recipients that still have to get the letter, or `None` for all.
    pub(super) only: Option<&'a [String]>,
    /// Whether the addresses come from a secret. Then the node gets other names for them.
    pub(super) are_secret: bool,
}

impl Recipients<'_> {
    /// Returns the addresses that get the letter, and errors for the recipients that wait for it
    /// but are not among `all` any more.
    pub(super) fn select(self, all: &[Address]) -> (Vec<Address>, Vec<RecipientError>) {
        let Some(only) = self.only else { return (all.to_vec(), Vec::new()) };
        let (mut to, mut gone) = (Vec::new(), Vec::new());
        for name in only {
            let has_name = |it: &&Address| *name == it.to_string() || *name == alias(it.as_ref());
            match all.iter().find(has_name) {
                Some(address) => to.push(address.clone()),
                None => gone.push(RecipientError::rejected(name, "no longer a recipient")),
            }
        }
        (to, gone)
    }

    /// Logs an error, and returns it without a secret address.
    fn report(self, mut error: RecipientError) -> RecipientError {
        let (to, reason) = (&error.recipient, &error.reason);
        if error.is_final {
            tracing::warn!(to, reason, "a mail was rejected, and is not sent again");
        } else {
            tracing::warn!(to, reason, "a mail was deferred");
        }
        if self.are_secret {
            // Mail servers quote the address, or parts of it.
            let result = if error.is_final { "rejected" } else { "deferred" };
            error.reason = format!("{result}; the log of the sending server has the reason");
            error.recipient = alias(&error.recipient);
        }
        error
    }
}

/// Returns the name of a secret address in the replicated state.
fn alias(address: &str) -> String {
    let number = hash_of(address).iter().take(8).fold(0, |all, byte| all << 8 | u64::from(*byte));
    format!("secret address {number:016x}")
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

    /// Returns a sender that logs in with tokens.
    pub(super) fn with_oauth(&self, oauth: MailOAuth) -> Result<Self, String> {
        let mut mail = Self::with(self.config.clone(), self.from.clone(), self.server.tls.clone());
        // Without a login, the connection may lack TLS.
        if let Some(login) = &mut mail.server.login {
            *login = Login::OAuth(self.config.username.clone(), Box::new(Tokens::new(oauth)?));
        }
        Ok(mail)
    }

    pub(super) fn with(config: MailConfig, from: Mailbox, tls: Tls) -> Self {
        let login = Credentials::new(config.username.clone(), config.password.clone());
        let login = (!config.username.is_empty()).then_some(Login::Password(login));
        let (host, port) = (config.host.clone(), config.port);
        let server = Server { host, port, tls, login, from: from.email.clone() };
        Self { config, from, server }
    }

    /// Sends a message to the addresses in the setting `to`, or to the owner of the job. Returns
    /// the recipients that did not get it.
    ///
    /// # Errors
    /// If nobody got it, for a reason that is not the fault of a recipient.
    pub(super) async fn send(
        &self,
        settings: &BTreeMap<String, String>,
        message: &Message,
        recipients: Recipients<'_>,
    ) -> Result<Vec<RecipientError>, String> {
        let text = |key: &str| Some(settings.get(key)?.trim()).filter(|text| !text.is_empty());
        let (all, invalid) = mailboxes(text("to").unwrap_or(&message.first().owner_email));
        let addresses: Vec<Address> = all.iter().map(|one| one.email.clone()).collect();
        let (to, mut errors) = recipients.select(&addresses);
        // The first attempt has reported the invalid addresses.
        let mut refusals = if recipients.only.is_none() { invalid } else { Vec::new() };
        // As in Dkron, there is no mail about a job without an owner.
        if !to.is_empty() {
            let letter = self.letter(all, text("subject"), text("body"), message)?;
            refusals.extend(self.server.send(&to, &letter).await?);
        }
        errors.extend(refusals.into_iter().map(|error| recipients.report(error)));
        Ok(errors)
    }

    /// Returns the letter for a message. `subject` and `body` are the templates of the rule.
    fn letter(
        &self,
        to: Vec<Mailbox>,
        subject: Option<&str>,
        body: Option<&str>,
        message: &Message,
    ) -> Result<Vec<u8>, String> {
        let payload = body.or(Some(self.config.payload.as_str()).filter(|it| !it.is_empty()));
        let body = payload.map(|template| message.fill(template)).transpose()?;
        // Mail servers drop a letter whose ID they have seen, be it from another rule or cluster.
        let cluster = message.cluster.map(|cluster| format!("{cluster}.")).unwrap_or_default();
        let (id, unique) = (message.id().replace('/', "."), rand::random::<u64>());
        let letter = to
            .into_iter()
            .fold(Letter::builder(), |letter, one| letter.to(one))
            .from(self.from.clone())
            .subject(self.subject(subject, message)?)
            .message_id(Some(format!("<{id}.{unique:016x}@{cluster}cronclave>")))
            .header(ContentType::TEXT_PLAIN)
            .body(body.unwrap_or_else(|| message.text_with_link()))
            .map_err(|error| error.to_string())?;
        Ok(letter.formatted())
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

/// Splits a list into its valid addresses, each once, and its invalid ones.
fn mailboxes(list: &str) -> (Vec<Mailbox>, Vec<RecipientError>) {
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
            Err(_) => invalid.push(RecipientError::rejected(entry, "not a mail address")),
        }
    }
    (valid, invalid)
}
