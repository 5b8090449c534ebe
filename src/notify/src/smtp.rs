//! Hands a letter to the mail server, with a result for each recipient: [`Server`].

use std::time::Duration;

use cronclave_scheduler::state::delivery::RecipientError;
use lettre::Address;
use lettre::transport::smtp::Error;
use lettre::transport::smtp::authentication::{Credentials, DEFAULT_MECHANISMS, Mechanism};
use lettre::transport::smtp::client::{AsyncSmtpConnection, Tls};
use lettre::transport::smtp::commands::{Auth, Data, Mail, Rcpt};
use lettre::transport::smtp::extension::{ClientId, Extension, MailBodyParameter, MailParameter};
use tokio::time::timeout;

use super::oauth::Tokens;

/// Timeout for connecting.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(10);

/// Timeout for the reply to `QUIT`, which decides nothing.
const QUIT_TIMEOUT: Duration = Duration::from_secs(1);

/// Replies that concern the session, whichever command gets them: the server shuts down, or
/// demands a login.
const SESSION_CODES: [u16; 2] = [421, 530];

/// The mail server, and the sender's identity there.
#[derive(Debug)]
pub(super) struct Server {
    pub(super) host: String,
    pub(super) port: u16,
    pub(super) tls: Tls,
    pub(super) login: Option<Login>,
    pub(super) from: Address,
}

/// The proof of the sender's identity.
#[derive(Debug)]
pub(super) enum Login {
    Password(Credentials),
    /// A user name, and the source of its access tokens.
    OAuth(String, Box<Tokens>),
}

/// Logs in with XOAUTH2.
async fn log_in(
    session: &mut AsyncSmtpConnection,
    user: &str,
    tokens: &Tokens,
) -> Result<(), String> {
    if !session.server_info().supports_auth_mechanism(Mechanism::Xoauth2) {
        return Err("the mail server does not offer XOAUTH2: use mail-password".to_owned());
    }
    let token = tokens.get().await?;
    let login = async {
        let login = Credentials::new(user.to_owned(), token.clone());
        // A challenge announces a failure. The reason follows after an empty line.
        if session.command(Auth::new(Mechanism::Xoauth2, login, None)?).await?.has_code(334) {
            session.command("\r\n").await?;
        }
        Ok::<_, Error>(())
    };
    let Err(error) = login.await else { return Ok(()) };
    tokens.forget(&token).await;
    Err(format!("the login of {user} with OAuth 2 failed: {error}"))
}

/// Returns the error of a recipient in a reply, or `None` if the reply concerns the session. After
/// 5yz the letter must not be sent again (RFC 5321, section 4.2.1).
fn error_of(to: &Address, error: &Error) -> Option<RecipientError> {
    error.status().filter(|code| !SESSION_CODES.contains(&u16::from(*code)))?;
    let of = if error.is_permanent() { RecipientError::rejected } else { RecipientError::deferred };
    Some(of(to.as_ref(), &error.to_string()))
}

impl Server {
    /// Sends a letter, and returns the recipients that did not get it.
    ///
    /// # Errors
    /// If the server takes no mail at present: it is down, or rejects the login or the sender.
    pub(super) async fn send(
        &self,
        to: &[Address],
        letter: &[u8],
    ) -> Result<Vec<RecipientError>, String> {
        let mut session = self.begin().await?;
        let sent = self.transfer(&mut session, to, letter).await;
        let _ = timeout(QUIT_TIMEOUT, session.abort()).await;
        sent.map_err(|error| error.to_string())
    }

    async fn connect(&self) -> Result<AsyncSmtpConnection, String> {
        let (name, address) = (ClientId::default(), (self.host.as_str(), self.port));
        let tls = if let Tls::Wrapper(tls) = &self.tls { Some(tls.clone()) } else { None };
        AsyncSmtpConnection::connect_tokio1(address, Some(CONNECT_TIMEOUT), &name, tls, None)
            .await
            .map_err(|error| error.to_string())
    }

    /// Opens a session, with TLS and login as far as they are set.
    async fn begin(&self) -> Result<AsyncSmtpConnection, String> {
        let mut session = self.connect().await?;
        if let (Tls::Required(tls), _) | (Tls::Opportunistic(tls), true) =
            (&self.tls, session.can_starttls())
            && let Err(error) = session.starttls(tls.clone(), &ClientId::default()).await
        {
            let needs = match (&self.login, &self.tls) {
                (Some(Login::Password(_)), _) => "mail-password",
                (Some(Login::OAuth(..)), _) => "the login with OAuth 2",
                (None, Tls::Required(_)) => "mail-tls: required",
                // An old or broken TLS, where none is needed.
                (None, Tls::None | Tls::Opportunistic(_) | Tls::Wrapper(_)) => {
                    tracing::debug!(%error, "TLS with the mail server failed: sending without it");
                    return self.connect().await;
                }
            };
            let host = &self.host;
            return Err(format!(
                "{needs} needs TLS with a trusted certificate for {host}: {error}"
            ));
        }
        match &self.login {
            Some(Login::Password(login)) => {
                session.auth(DEFAULT_MECHANISMS, login).await.map_err(|error| error.to_string())?;
            }
            Some(Login::OAuth(user, tokens)) => log_in(&mut session, user, tokens).await?,
            None => {}
        }
        Ok(session)
    }

    async fn transfer(
        &self,
        session: &mut AsyncSmtpConnection,
        to: &[Address],
        letter: &[u8],
    ) -> Result<Vec<RecipientError>, Error> {
        let options = [
            (Extension::SmtpUtfEight, MailParameter::SmtpUtfEight),
            (Extension::EightBitMime, MailParameter::Body(MailBodyParameter::EightBitMime)),
        ];
        let options = options.into_iter().filter_map(|(extension, option)| {
            let is_offered = session.server_info().supports_feature(extension);
            (is_offered && !letter.is_ascii()).then_some(option)
        });
        let sender = Mail::new(Some(self.from.clone()), options.collect());
        session.command(sender).await?;
        let (mut accepted, mut refusals) = (Vec::new(), Vec::new());
        for one in to {
            match session.command(Rcpt::new(one.clone(), Vec::new())).await {
                Ok(_) => accepted.push(one),
                Err(error) => refusals.push(error_of(one, &error).ok_or(error)?),
            }
        }
        if accepted.is_empty() {
            return Ok(refusals);
        }
        let sent = async {
            session.command(Data).await?;
            session.message(letter).await
        };
        if let Err(error) = sent.await {
            let all: Option<Vec<_>> = accepted.iter().map(|to| error_of(to, &error)).collect();
            refusals.extend(all.filter(|_| error.is_permanent()).ok_or(error)?);
        }
        Ok(refusals)
    }
}
