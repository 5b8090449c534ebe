//! Sends notifications about runs: [`Notifier`].
//!
//! The node decides [what to send](cronclave_core::jobs::notifications) and when. This part sends
//! it and reports the result to the node. It stores nothing on disk.

mod channel;
mod fuzzing;
mod mail;
mod markup;
mod message;
mod post;
mod released;
mod smtp;
mod template;

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, MutexGuard};
use std::time::Duration;

use cronclave_core::dispatch::leader::Telling;
use cronclave_core::executors::secret_refs;
use cronclave_core::history::query::{Order, Select, Sort};
use cronclave_core::id::{JobName, NodeName};
use cronclave_core::jobs::execution::Execution;
use cronclave_core::jobs::notifications::Notice;
use cronclave_core::node::io::Input;
use cronclave_core::node::request::{Consistency, Reply, Request};
use cronclave_core::state::notifications::RULES_MAX;
use cronclave_handle::client::{Backend, Client};
use cronclave_net::trust::Vault;
use cronclave_providers::secret_stores::SecretStores;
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
pub use self::message::check as check_template;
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

/// The origin of a notification.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Origin {
    /// The queue of its rule, which repeats it after an error.
    Queue,
    /// A user who tests the rule, and wants to see every error.
    Test,
}

/// The notices of each rule that were delivered while others of the same batch were not. They are
/// left out when the node repeats the batch.
type Delivered = BTreeMap<String, Vec<Arc<Notice>>>;

#[derive(Debug)]
struct Parts {
    server: NodeName,
    http: Http,
    vault: Option<Vault>,
    node: Client,
    /// Receives the results for the node.
    answers: mpsc::Sender<Input>,
    runtime: Handle,
    delivered: Mutex<Delivered>,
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
        let delivered = Mutex::default();
        let parts = Parts { server, http, vault, node, answers, runtime, delivered };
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

    /// Sends a notification, and reports the result to the node.
    pub fn tell(&self, mut telling: Telling) {
        let notifier = self.clone();
        self.parts.runtime.spawn(async move {
            notifier.leave_out_delivered(&mut telling);
            let sent = notifier.send_in_time(&telling, Origin::Queue).await;
            if let Err(reason) = &sent {
                tracing::warn!(rule = telling.name, reason, "a notification was not delivered");
            } else {
                notifier.delivered().remove(&telling.name);
            }
            let (rule, upto, refusal) =
                (telling.name, telling.upto, sent.err().unwrap_or_default());
            // It fails only if the node is gone.
            let _ = notifier.parts.answers.send(Input::Told { rule, upto, refusal }).await;
        });
    }

    /// Sends a notification.
    ///
    /// # Errors
    /// If it was not accepted, with the reason.
    pub async fn send(&self, telling: &Telling) -> Result<(), String> {
        self.send_in_time(telling, Origin::Test).await
    }

    fn delivered(&self) -> MutexGuard<'_, Delivered> {
        self.parts.delivered.lock().expect("no holder of this lock panics")
    }

    fn leave_out_delivered(&self, telling: &mut Telling) {
        let mut all = self.delivered();
        // Rules that were deleted after an error leave their entries behind.
        if all.len() > RULES_MAX {
            all.clear();
        }
        if let Some(delivered) = all.get_mut(&telling.name) {
            delivered.retain(|notice| telling.notices.contains(notice));
            telling.notices.retain(|notice| !delivered.contains(notice));
        }
    }

    async fn send_in_time(&self, telling: &Telling, origin: Origin) -> Result<(), String> {
        let late = || format!("no answer within {} s", TIMEOUT.as_secs());
        timeout(TIMEOUT, self.try_send(telling, origin)).await.unwrap_or_else(|_| Err(late()))
    }

    async fn try_send(&self, telling: &Telling, origin: Origin) -> Result<(), String> {
        let (settings, secrets) = self.settings(telling).await?;
        let messages = channel::messages(&telling.rule.channel, &settings, &telling.notices);
        let send = |notices| self.send_one(telling, origin, &settings, &secrets, notices);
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
        telling: &Telling,
        origin: Origin,
        settings: &BTreeMap<String, String>,
        secrets: &[String],
        notices: Vec<Arc<Notice>>,
    ) -> Result<(), String> {
        let mut message = self.message(&telling.name, &notices).await;
        if let (None, Some(url)) = (&message.page, settings.get(channel::PAGE_URL)) {
            message.page = Some(url.trim().to_owned());
        }
        if telling.rule.channel == channel::MAIL {
            let mail =
                self.mail.as_ref().ok_or("this server has no valid mail-host or mail-tls")?;
            if let Reply::Status(status) = self.parts.node.request(Request::Status).await {
                message.cluster = status.cluster;
            }
            let sent = mail.send(settings, &message).await?;
            if origin == Origin::Test && !sent.refusals.is_empty() {
                let all = sent.refusals.iter().map(|it| format!("to {}: {}", it.to, it.reason));
                return Err(all.collect::<Vec<_>>().join("; "));
            }
            mail.follow_up(sent);
        } else {
            let call = channel::call(&telling.rule.channel, settings, &message)?;
            post::send(&self.parts.http, &call, &message.id(), secrets).await?;
        }
        if origin == Origin::Queue {
            self.delivered().entry(telling.name.clone()).or_default().extend(notices);
        }
        Ok(())
    }

    /// Builds the message for these notices of a rule. A single notice gets the end of its
    /// execution's output.
    async fn message(&self, rule: &str, notices: &[Arc<Notice>]) -> Message {
        let own = match notices {
            [notice] => self.executions(&notice.job, Select::One(notice.execution)).await.pop(),
            _ => None,
        };
        let output = own.as_ref().map(|own| own.output.to_string()).unwrap_or_default();
        let mut message = Message::plain(self.parts.server.as_str(), notices, &output);
        message.page.clone_from(&self.page_url);
        if DKRON_RULES.contains(&rule) {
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
        telling: &Telling,
    ) -> Result<(BTreeMap<String, String>, Vec<String>), String> {
        let names: Vec<&str> =
            telling.rule.settings.iter().flat_map(|(_, text)| secret_refs::names(text)).collect();
        let mut known = BTreeMap::new();
        for name in names {
            let value = if let Some(sealed) = telling.secrets.get(name) {
                let opened = self.parts.vault.as_ref().and_then(|vault| vault.open(name, sealed));
                opened.ok_or_else(|| format!("cannot decrypt the secret {name}: set it again"))?
            } else {
                let missing = format!("the secret {name} does not exist for all jobs");
                self.secret_stores.find(name, missing).await?
            };
            known.insert(name, value);
        }
        let fill = |text: &str| secret_refs::fill(text, |name| known.get(name).map(String::as_str));
        let settings = telling.rule.settings.iter();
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
