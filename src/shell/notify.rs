//! Sends notifications about runs: [`Notifier`].
//!
//! The node decides [what to send](crate::jobs::notifications) and when. This part sends it and
//! reports the result to the node. It stores nothing.

mod channel;
mod fuzzing;
mod mail;
mod message;
mod post;

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use futures_util::{StreamExt, stream};
use reqwest::Client as Http;
use tokio::runtime::Handle;
use tokio::sync::mpsc;
use tokio::time::timeout;

pub use self::channel::{CHANNELS, check, main_setting};
pub use self::fuzzing::fuzz_template;
use self::mail::Mail;
pub use self::mail::MailConfig;
use self::message::Message;
use crate::dispatch::leader::Telling;
use crate::executors::secret_refs;
use crate::history::query::Select;
use crate::id::{ExecutionId, JobName, NodeName};
use crate::jobs::notifications::Notice;
use crate::node::io::Input;
use crate::node::request::{Consistency, Reply, Request};
use crate::shell::client::{Backend, Client};
use crate::shell::trust::Vault;

/// Timeout for sending a notification.
const TIMEOUT: Duration = Duration::from_secs(30);

/// Number of messages of one rule that are sent at the same time.
const AT_ONCE_MAX: usize = 16;

/// Sends notifications about runs.
#[derive(Clone, Debug)]
pub struct Notifier(Arc<Parts>);

#[derive(Debug)]
struct Parts {
    server: NodeName,
    http: Http,
    mail: Option<Mail>,
    vault: Option<Vault>,
    node: Client,
    /// Receives the results for the node.
    answers: mpsc::Sender<Input>,
    runtime: Handle,
}

impl Notifier {
    /// Returns the notifier of this server. It reports results to `answers`, and reads outputs from
    /// `node`.
    ///
    /// # Errors
    /// If TLS cannot be set up on this machine.
    pub fn new(
        server: NodeName,
        mail: Option<MailConfig>,
        vault: Option<Vault>,
        node: Client,
        answers: mpsc::Sender<Input>,
        runtime: Handle,
    ) -> Result<Self, String> {
        let http = post::client()?;
        let mail = mail.and_then(|mail| {
            Mail::new(mail).inspect_err(|error| tracing::warn!(error, "cannot send mail")).ok()
        });
        Ok(Self(Arc::new(Parts { server, http, mail, vault, node, answers, runtime })))
    }

    /// Sends a notification, and reports the result to the node.
    pub fn tell(&self, telling: Telling) {
        let notifier = self.clone();
        self.0.runtime.spawn(async move {
            let sent = notifier.send(&telling).await;
            if let Err(reason) = &sent {
                tracing::warn!(rule = telling.name, reason, "a notification was not delivered");
            }
            let (rule, upto, refusal) =
                (telling.name, telling.upto, sent.err().unwrap_or_default());
            // It fails only if the node is gone.
            let _ = notifier.0.answers.send(Input::Told { rule, upto, refusal }).await;
        });
    }

    /// Sends a notification.
    ///
    /// # Errors
    /// If it was not accepted, with the reason.
    pub async fn send(&self, telling: &Telling) -> Result<(), String> {
        let late = || format!("no answer within {} s", TIMEOUT.as_secs());
        timeout(TIMEOUT, self.try_send(telling)).await.unwrap_or_else(|_| Err(late()))
    }

    async fn try_send(&self, telling: &Telling) -> Result<(), String> {
        let channel = telling.rule.channel.as_str();
        let (settings, secrets) = self.settings(telling)?;
        let messages = channel::messages(channel, &settings, &telling.notices);
        let send = |notices| self.send_one(channel, &settings, &secrets, notices);
        let mut sent = stream::iter(messages).map(send).buffer_unordered(AT_ONCE_MAX);
        // If one message is rejected, the others are sent all the same.
        let mut all = Ok(());
        while let Some(one) = sent.next().await {
            all = all.and(one);
        }
        all
    }

    async fn send_one(
        &self,
        channel: &str,
        settings: &BTreeMap<String, String>,
        secrets: &[String],
        notices: Vec<Arc<Notice>>,
    ) -> Result<(), String> {
        let message = self.message(&notices).await;
        if channel == channel::MAIL {
            let missing = || "this server has no valid mail-host".to_owned();
            return self.0.mail.as_ref().ok_or_else(missing)?.send(settings, &message).await;
        }
        let call = channel::call(channel, settings, &message)?;
        post::send(&self.0.http, &call, &message.id(), secrets).await
    }

    /// Builds the message for these notices. A single notice gets the end of its execution's
    /// output.
    async fn message(&self, notices: &[Arc<Notice>]) -> Message {
        let output = match notices {
            [notice] => self.output(&notice.job, notice.execution).await,
            _ => String::new(),
        };
        Message::new(self.0.server.as_str(), notices, output)
    }

    /// Returns the settings of the rule with their secrets filled in, and these secrets.
    fn settings(
        &self,
        telling: &Telling,
    ) -> Result<(BTreeMap<String, String>, Vec<String>), String> {
        let mut known = BTreeMap::new();
        for (_, text) in telling.rule.settings.iter() {
            for name in secret_refs::names(text) {
                let sealed = telling.secrets.get(name);
                let opened = self.0.vault.as_ref().zip(sealed);
                let opened = opened.and_then(|(vault, sealed)| vault.open(name, sealed));
                let missing = || {
                    format!("the secret {name} does not exist for all jobs, or cannot be decrypted")
                };
                known.insert(name, opened.ok_or_else(missing)?);
            }
        }
        let fill = |text: &str| secret_refs::fill(text, |name| known.get(name).map(String::as_str));
        let settings = telling.rule.settings.iter();
        let settings = settings.map(|(key, text)| (key.to_owned(), fill(text))).collect();
        Ok((settings, known.into_values().collect()))
    }

    /// Returns the output of an execution, as far as this server has it.
    async fn output(&self, job: &JobName, id: ExecutionId) -> String {
        let (job, select, consistency) = (job.clone(), Select::One(id), Consistency::Stale);
        let request = Request::Executions { job, select, consistency };
        // Without the output, the message contains the rest.
        let Reply::Executions(page) = self.0.node.request(request).await else {
            return String::new();
        };
        page.rows.first().map(|row| row.output.to_string()).unwrap_or_default()
    }
}

#[cfg(test)]
mod tests;
