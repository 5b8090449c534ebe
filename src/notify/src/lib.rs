//! Sends notifications about runs: [`Notifier`].
//!
//! The node decides [what to send](cronclave_jobs::model::notifications) and when. This part makes
//! one attempt and reports the result to the node. It repeats nothing and remembers nothing.

mod called_jobs;
mod channel;
mod fuzzing;
mod mail;
mod markup;
mod message;
mod oauth;
mod post;
mod released;
mod remote_only;
mod smtp;
mod template;

use std::collections::BTreeMap;
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use cronclave_base::id::NodeName;
use cronclave_core::node::io::Input;
use cronclave_core::node::request::{Consistency, Reply, Request};
use cronclave_formats::channels::MAIL;
use cronclave_formats::secret_mask::Mask;
use cronclave_handle::client::{Backend, Client};
use cronclave_jobs::executors::secret_refs;
use cronclave_jobs::history::query::{Order, Select, Sort};
use cronclave_jobs::model::execution::Execution;
use cronclave_jobs::model::notifications::Notice;
use cronclave_net::trust::Vault;
use cronclave_providers::secret_stores::SecretStores;
use cronclave_schedule::id::JobName;
use cronclave_scheduler::dispatch::leader::OutgoingMessage;
use cronclave_scheduler::state::State;
use cronclave_scheduler::state::delivery::{DeliveryResult, RecipientError, SentMessage};
use futures_util::{StreamExt, stream};
use tokio::runtime::Handle;
use tokio::sync::mpsc;
use tokio::time::timeout;

pub use cronclave_formats::channels::{CHANNELS, main_setting};

pub use self::channel::check;
pub use self::fuzzing::fuzz_template;
pub use self::mail::MailConfig;
use self::mail::{Mail, Recipients};
use self::message::Message;
pub use self::message::check as check_template;
pub use self::oauth::MailOAuth;
use self::post::Http;
use self::template::Style;

/// Timeout for sending a notification.
const TIMEOUT: Duration = Duration::from_secs(30);

/// Number of messages of one rule that are sent at the same time.
const AT_ONCE_MAX: usize = 16;

/// Names of the rules that come from Dkron's settings with templates.
const DKRON_RULES: [&str; 3] =
    ["from webhook-endpoint", "from pre-webhook-endpoint", "from mail-host"];

/// Number of a job's latest executions among which those of a run are searched for its report.
const SEARCHED_MAX: u64 = 200;

/// Sends notifications about runs.
#[derive(Clone, Debug)]
pub struct Notifier {
    parts: Arc<Parts>,
    mail: Option<Arc<Mail>>,
    page_url: Option<String>,
    secret_stores: Arc<SecretStores>,
}

#[derive(Debug)]
struct Parts {
    server: NodeName,
    http: Http,
    /// The client for the rules of teams, from its first use on.
    http_for_teams: OnceLock<Result<Http, String>>,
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
    pub fn of_server(
        server: NodeName,
        mail: Option<MailConfig>,
        vault: Option<Vault>,
        node: Client,
        answers: mpsc::Sender<Input>,
        runtime: Handle,
    ) -> Result<Self, String> {
        let http = post::client()?;
        let mail = mail
            .and_then(|mail| {
                Mail::new(mail).inspect_err(|error| tracing::warn!(error, "cannot send mail")).ok()
            })
            .map(Arc::new);
        let http_for_teams = OnceLock::new();
        let parts = Parts { server, http, http_for_teams, vault, node, answers, runtime };
        Ok(Self { parts: Arc::new(parts), mail, page_url: None, secret_stores: Arc::default() })
    }

    /// Sets the URL for links, and the stores for secrets that the cluster does not have.
    pub fn with(self, page_url: Option<String>, secret_stores: Arc<SecretStores>) -> Self {
        Self { page_url, secret_stores, ..self }
    }

    /// Sends mail without TLS and without a login, whatever the mail server offers.
    pub fn without_mail_tls(self) -> Self {
        Self { mail: self.mail.map(|mail| Arc::new(mail.without_tls())), ..self }
    }

    /// Logs in to the mail server with OAuth 2 instead of a password.
    ///
    /// # Errors
    /// If TLS cannot be set up on this machine.
    pub fn with_mail_oauth(self, oauth: MailOAuth) -> Result<Self, String> {
        let mail = self.mail.map(|mail| mail.with_oauth(oauth)).transpose()?;
        Ok(Self { mail: mail.map(Arc::new), ..self })
    }

    /// Sends a notification, and reports the result to the node.
    pub fn tell(&self, outgoing: OutgoingMessage) {
        let notifier = self.clone();
        self.parts.runtime.spawn(async move {
            let result = notifier.attempt(&outgoing).await;
            if !result.error.is_empty() {
                let (rule, reason) = (&result.rule, &result.error);
                tracing::warn!(rule, reason, "a notification was not delivered");
            }
            // It fails only if the node is gone.
            let _ = notifier.parts.answers.send(Input::Delivery(Box::new(result))).await;
        });
    }

    /// Sends a notification.
    ///
    /// # Errors
    /// If it was not accepted for every recipient, with the reasons.
    pub async fn send(&self, outgoing: &OutgoingMessage) -> Result<(), String> {
        let DeliveryResult { sent, error, .. } = self.attempt(outgoing).await;
        let errors = sent.iter().flat_map(|message| &message.errors).map(ToString::to_string);
        let errors: Vec<String> = errors.chain((!error.is_empty()).then_some(error)).collect();
        if errors.is_empty() { Ok(()) } else { Err(errors.join("; ")) }
    }

    async fn attempt(&self, outgoing: &OutgoingMessage) -> DeliveryResult {
        let mut sent = Vec::new();
        let late = |_| Err(format!("no answer within {} s", TIMEOUT.as_secs()));
        let all = timeout(TIMEOUT, self.send_all(outgoing, &mut sent)).await.unwrap_or_else(late);
        outgoing.result(sent, all.err().unwrap_or_default())
    }

    /// Sends the messages of an attempt, and adds each one that does not fail to `sent`. Returns
    /// the first error.
    async fn send_all(
        &self,
        outgoing: &OutgoingMessage,
        sent: &mut Vec<SentMessage>,
    ) -> Result<(), String> {
        let (settings, secrets) = self.settings(outgoing).await?;
        let to = outgoing.rule.settings.get("to");
        let are_secret = to.is_some_and(|to| secret_refs::names(to).next().is_some());
        let mut messages = Vec::new();
        for (only, notices) in outgoing.by_recipients() {
            let recipients = Recipients { only, are_secret };
            for notices in channel::messages(&outgoing.rule.channel, &settings, &notices) {
                let (settings, secrets) = (&settings, &secrets);
                messages.push(async move {
                    let errors = self.send_one(outgoing, settings, secrets, &notices, recipients);
                    errors.await.map(|errors| SentMessage::new(&notices, errors))
                });
            }
        }
        let mut results = stream::iter(messages).buffer_unordered(AT_ONCE_MAX);
        // If one message is rejected, the others are sent all the same.
        let mut all = Ok(());
        while let Some(result) = results.next().await {
            all = all.and(result.map(|message| sent.push(message)));
        }
        all.map_err(|why: String| Mask::new(secrets.iter().map(String::as_str)).masked(&why))
    }

    /// Sends one message, and returns the recipients that did not get it.
    async fn send_one(
        &self,
        outgoing: &OutgoingMessage,
        settings: &BTreeMap<String, String>,
        secrets: &[String],
        notices: &[Arc<Notice>],
        recipients: Recipients<'_>,
    ) -> Result<Vec<RecipientError>, String> {
        let mut message = self.message(outgoing, notices).await;
        if let (None, Some(url)) = (&message.page, settings.get(channel::PAGE_URL)) {
            message.page = Some(url.trim().to_owned());
        }
        if outgoing.rule.channel == MAIL {
            let mail = self
                .mail
                .as_ref()
                .ok_or("this server has no valid mail-host, mail-tls or mail-oauth-*")?;
            if let Reply::Status(status) = self.parts.node.request(Request::Status).await {
                message.cluster = status.cluster;
            }
            return mail.send(settings, &message, recipients).await;
        }
        // Only a rule that has sent mail before has deferred recipients.
        if recipients.only.is_none() {
            let call = channel::call(&outgoing.rule.channel, settings, &message)?;
            let http = match outgoing.is_of_team {
                true => remote_only::check(&call.url).and_then(|()| self.http_for_teams())?,
                false => &self.parts.http,
            };
            post::send(http, &call, &message.id(), secrets).await?;
        }
        Ok(recipients.select(&[]).1)
    }

    fn http_for_teams(&self) -> Result<&Http, String> {
        self.parts.http_for_teams.get_or_init(post::client_for_teams).as_ref().map_err(Clone::clone)
    }

    /// Builds the message for these notices of a rule. A single notice gets the end of its
    /// execution's output.
    async fn message(&self, outgoing: &OutgoingMessage, notices: &[Arc<Notice>]) -> Message {
        let mut own = match notices {
            [notice] => self.executions(&notice.job, Select::One(notice.execution)).await.pop(),
            _ => None,
        };
        let mut notices = notices.to_vec();
        if called_jobs::are_named(&notices, own.as_deref()) {
            let reply = self.parts.node.request(Request::Read(Consistency::Stale)).await;
            // Without the state, no called job is known to be shown.
            let state = if let Reply::View(view) = reply { view.state } else { State::default() };
            let spec_of = |job: &JobName| Some(Arc::clone(&state.job(job)?.spec));
            called_jobs::hide(&outgoing.rule, &spec_of, &mut notices, &mut own);
        }
        let output = own.as_ref().map(|own| own.output.to_string()).unwrap_or_default();
        let mut message = Message::plain(self.parts.server.as_str(), &notices, &output);
        message.page.clone_from(&self.page_url);
        if DKRON_RULES.contains(&outgoing.name.as_str()) {
            message.style = Style::Dkron;
            if let Some(own) = &own {
                let (sort, order, limit) = (Sort::Id, Order::Descending, SEARCHED_MAX);
                let latest = Select::Part { sort, order, skip: 0, limit, output_len_max: 0 };
                message.executions = self.executions(&own.job, latest).await;
                message.executions.retain(|it| it.group == own.group && it.id != own.id);
            }
        }
        message.executions.extend(own);
        message.executions.sort_by_key(|it| it.id);
        message
    }

    /// Returns the settings of the rule with their secrets filled in, and these secrets.
    async fn settings(
        &self,
        outgoing: &OutgoingMessage,
    ) -> Result<(BTreeMap<String, String>, Vec<String>), String> {
        let names: Vec<&str> =
            outgoing.rule.settings.iter().flat_map(|(_, text)| secret_refs::names(text)).collect();
        let mut known = BTreeMap::new();
        for name in names {
            let value = if let Some(sealed) = outgoing.secrets.get(name) {
                let opened = self.parts.vault.as_ref().and_then(|vault| vault.open(name, sealed));
                opened.ok_or_else(|| format!("cannot decrypt the secret {name}: set it again"))?
            } else {
                let missing = format!("the secret {name} does not exist for this rule");
                self.secret_stores.find(name, missing).await?
            };
            known.insert(name, value);
        }
        let fill = |text: &str| secret_refs::fill(text, |name| known.get(name).map(String::as_str));
        let settings = outgoing.rule.settings.iter();
        let settings = settings.map(|(key, text)| (key.to_owned(), fill(text))).collect();
        Ok((settings, known.into_values().collect()))
    }

    /// Returns executions of a job, as far as this server has them.
    async fn executions(&self, job: &JobName, select: Select) -> Vec<Arc<Execution>> {
        let (job, consistency) = (job.clone(), Consistency::Stale);
        let reply = self.parts.node.request(Request::Executions { job, select, consistency }).await;
        // Without them, the message contains the rest.
        if let Reply::Executions(page) = reply { page.rows } else { Vec::new() }
    }
}

#[cfg(test)]
mod tests;
