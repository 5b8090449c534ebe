//! Opens the keys of a node, and carries out its [`KeyTask`]s.

use std::sync::Arc;
use std::time::Duration;

use cronclave_config::AgentConfig;
use cronclave_core::dispatch::plan::edits::Plan;
use cronclave_core::history::audit_entry::Author;
use cronclave_core::jobs::definitions::{Edit, Item};
use cronclave_core::node::credentials::KeyTask;
use cronclave_core::node::io::Input;
use cronclave_core::node::request::{Consistency, Reply, Request, Transaction, Write};
use cronclave_core::state::command_result::Applied;
use cronclave_handle::client::{Backend, Client};
use cronclave_net::trust::{Role, Trust, TrustError};
use cronclave_net::tunnel::Dialer;
use cronclave_process::exit::ExitError;
use cronclave_scheduler::state::key_ring::KeyStep;
use cronclave_scheduler::state::trust::TrustChange;
use tokio::runtime::Handle;
use tokio::sync::mpsc;
use tokio::task::JoinSet;

use super::waiting::Waiting;

/// First and longest pause before a new node asks the servers again.
const JOIN_PAUSE_MIN: Duration = Duration::from_millis(250);
const JOIN_PAUSE_MAX: Duration = Duration::from_secs(5);

/// First and longest pause before a node that is locked out asks whether a rotation is the cause.
const ROTATION_PAUSE_MIN: Duration = Duration::from_secs(1);
const ROTATION_PAUSE_MAX: Duration = Duration::from_secs(30);

/// Number of tasks that can wait. Further ones are dropped.
const TASKS_MAX: usize = 256;

/// Number of secrets that one transaction encrypts again.
const SECRETS_AT_ONCE: usize = 100;

/// Opens the keys and certificates with which this node proves its identity to its peers. A new
/// node waits until a server decides about it, or until it is told to stop.
pub(super) async fn open(
    config: &AgentConfig,
    dialer: Option<Arc<Dialer>>,
    waiting: &mut Waiting<'_>,
) -> Result<Arc<Trust>, ExitError> {
    let node = (&config.node_name, if config.server { Role::Server } else { Role::Agent });
    let settings = (&config.trust, config.integrations().second_key.as_ref());
    let (mut hosts, mut pause, mut logged) = (Vec::new(), JOIN_PAUSE_MIN, String::new());
    let trust =
        loop {
            let reason =
                match Trust::open_near(&hosts, dialer.clone(), settings, &config.data_dir, node)
                    .await
                {
                    Err(error @ TrustError::Unavailable(_)) => error.to_string(),
                    opened => {
                        break opened.map_err(|error| ExitError::Environment(error.to_string()))?;
                    }
                };
            if reason != logged {
                tracing::warn!("this node waits to join: {reason}");
            }
            if waiting.pause(pause, format!("waits to join: {reason}")).await {
                return Err(ExitError::Environment(reason));
            }
            (hosts, pause, logged) =
                (join_hosts(config).await, JOIN_PAUSE_MAX.min(pause * 2), reason);
        };
    if !(dialer.is_some() || config.bind.ip().is_loopback() || trust.is_there() && trust.seals()) {
        let what =
            if trust.is_there() { "gossip is" } else { "connections between nodes and gossip are" };
        tracing::warn!(
            "{what} not encrypted, and everybody who can reach their ports can join the cluster: \
             set encrypt to the output of cronclave keygen, on all nodes"
        );
    }
    if let Some((effect, next)) = trust.unfinished_step() {
        tracing::warn!("this node {effect}: {next}");
    }
    Ok(Arc::new(trust))
}

/// Returns the hosts in `join` and `retry-join`, and those that their finders know.
async fn join_hosts(config: &AgentConfig) -> Vec<String> {
    let mut addrs = Vec::new();
    for name in config.retry_join.iter().chain(&config.join) {
        match config.finders.get(name) {
            Some(finder) => {
                addrs.extend(finder.addrs().await.iter().flatten().map(ToString::to_string))
            }
            None => addrs.push(name.clone()),
        }
    }
    addrs.iter().map(|it| it.rsplit_once(':').map_or(&**it, |it| it.0).to_owned()).collect()
}

/// Connects the keys to the node. Returns the queue for its tasks, and the workers for them, which
/// end when they are dropped.
pub(super) fn start(
    config: &AgentConfig,
    trust: &Arc<Trust>,
    (node, inputs): (&Client, &mpsc::Sender<Input>),
    workers: &Handle,
) -> (mpsc::Sender<KeyTask>, JoinSet<()>) {
    let (mut stored, inputs) = (trust.attach(node.clone()), inputs.clone());
    // The queue is still empty, so the first Hello has these.
    let _ = inputs.try_send(Input::Credentials(*stored.borrow()));
    let report = async move {
        while stored.changed().await.is_ok() {
            let credentials = *stored.borrow_and_update();
            let _ = inputs.send(Input::Credentials(credentials)).await;
        }
    };
    let ((queue, tasks), mut running) = (mpsc::channel(TASKS_MAX), JoinSet::new());
    running.spawn_on(report, workers);
    running.spawn_on(work(config.clone(), Arc::clone(trust), node.clone(), tasks), workers);
    running.spawn_on(join_rotation(config.clone(), Arc::clone(trust), node.clone()), workers);
    (queue, running)
}

/// Asks for the old key of a rotation, as long as this node may be locked out by having the new.
async fn join_rotation(config: AgentConfig, trust: Arc<Trust>, node: Client) {
    // An agent that dials out has no gossip, which would show a mismatch.
    let dials_out = config.settings().connect.get().is_ok_and(|urls| !urls.is_empty());
    let mut pause = ROTATION_PAUSE_MIN;
    while trust.has_only_configured_key() {
        tokio::time::sleep(pause).await;
        let is_alone = |reply| matches!(reply, Reply::Status(it) if it.leader.is_none());
        if (dials_out || trust.mismatch().is_some())
            && is_alone(node.request(Request::Status).await)
        {
            let hosts = join_hosts(&config).await;
            let addrs = hosts.iter().map(|host| format!("{host}:{}", config.rpc_port));
            if let Err(error) = trust.join_rotation(addrs.collect()).await {
                tracing::debug!(%error, "found no rotation to the key of this node");
            }
            pause = ROTATION_PAUSE_MAX.min(pause * 2);
        }
    }
}

async fn work(
    config: AgentConfig,
    trust: Arc<Trust>,
    node: Client,
    mut queue: mpsc::Receiver<KeyTask>,
) {
    let (mut tasks, mut last) = (Vec::new(), Ok(()));
    while queue.recv_many(&mut tasks, TASKS_MAX).await > 0 {
        tasks.dedup();
        for task in tasks.drain(..) {
            let done = match task {
                KeyTask::Remember(servers) => trust.remember_servers(&servers),
                KeyTask::Renew(servers) if servers.is_empty() => {
                    trust.renew_at(&[], &join_hosts(&config).await).await
                }
                KeyTask::Renew(servers) => trust.renew_at(&servers, &[]).await,
                KeyTask::Follow(ring) => trust.follow(&ring),
                KeyTask::Take(step) => {
                    take(&trust, &node, step).await.map_err(TrustError::Unusable)
                }
            };
            let done = done.map_err(|error| error.to_string());
            if let (Err(error), true) = (&done, done != last) {
                tracing::warn!(error, "cannot update the certificate or the keys yet");
            }
            last = done;
        }
    }
}

/// Writes a step of a rotation, unless that was done meanwhile.
async fn take(trust: &Trust, node: &Client, step: KeyStep) -> Result<(), String> {
    let Reply::View(view) = node.request(Request::Read(Consistency::Stale)).await else {
        return Ok(());
    };
    let state = &view.state;
    if state.registry().ring().next_step().as_ref() != Some(&step) {
        return Ok(());
    }
    if let (KeyStep::Retire(_), Some(vault)) = (&step, trust.vault()) {
        for secrets in Vec::from_iter(state.secrets()).chunks(SECRETS_AT_ONCE) {
            let mut plan = Plan::empty(state, node.now());
            for secret in secrets.iter().filter_map(|(name, old)| vault.rekeyed(name, old)) {
                let before = state.item(&secret);
                let after = Item::from(secret).owned_by(before.owner());
                plan.edits.push(Edit::new(before, after));
            }
            if !plan.edits.is_empty() {
                write(node, Request::Transaction(None, Transaction::of(&plan)?)).await?;
            }
        }
    }
    let leader = view.leader.as_ref().map(ToString::to_string).unwrap_or_default();
    let by = Arc::new(Author::trusted(String::new(), leader));
    write(node, Request::WriteBy(by, Write::Trust(Box::new(TrustChange::Key(step))))).await
}

async fn write(node: &Client, request: Request) -> Result<(), String> {
    let reply = node.request(request).await;
    if let Reply::Written(applied) = &reply
        && let Applied::Rejected(reject) = **applied
    {
        return Err(reject.to_string());
    }
    if let Reply::Failed(error) = reply { Err(error.to_string()) } else { Ok(()) }
}
