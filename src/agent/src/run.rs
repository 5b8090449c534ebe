//! Runs a node in production, from reading its data directory to shutdown.

mod advertised_name;
mod background;
mod certificate_files;
mod confinement;
mod credentials;
mod disk_space;
mod https;
mod server_storage;
mod signals;
mod sockets;
mod supervision;
mod waiting;
mod zone_rules;

use std::io::{ErrorKind, Read};
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::{Duration, Instant};

use cronclave_config::settings::MailTls;
use cronclave_config::{AgentConfig, Mode};
use cronclave_consensus::codec::log::LogReader;
use cronclave_core::codec::record::Recovered;
use cronclave_core::dispatch::leader::Patience;
use cronclave_core::driver::{Turn, World, turn};
use cronclave_core::id::{Boot, LogIndex, NodeId};
use cronclave_core::node::config::{NodeConfig, NodeRole};
use cronclave_core::node::io::Input;
use cronclave_core::node::policy::Policy;
use cronclave_core::node::rescue::Position;
use cronclave_core::node::{BootError, Node};
use cronclave_core::time::Now;
use cronclave_disk::fs::DiskPath;
use cronclave_disk::{
    DataDir, DataDirError, Disk, DiskEvent, LogFiles, Reserve, Started, is_full,
    recover_by_peers_file, rehome,
};
use cronclave_exec as exec;
use cronclave_exec::{Engine, ExecEvent, Executor, PluginDirs, Secrets, Terms};
use cronclave_handle::client::{Client, QUEUE_LEN_MAX};
use cronclave_handle::event_feed::Feed;
use cronclave_handle::http_auth::HttpAuth;
use cronclave_http::HttpConfig;
use cronclave_net::tls::HttpCert;
use cronclave_net::trust::{Trust, Vault};
use cronclave_notify::{MailOAuth, Notifier};
use cronclave_process::exit::ExitError;
use cronclave_process::process_limits::{First, Inherited};
use cronclave_process::{inherited_state, process_limits, unused_signals};
#[cfg(feature = "aws")]
use cronclave_providers::aws::AwsConfig;
use cronclave_providers::kube::Kube;
use cronclave_providers::oidc::Provider;
use cronclave_telemetry::Observed;
use cronclave_telemetry::limited_resources::{HistorySize, LimitedResources};
use rand::RngExt;
use tokio::runtime::Handle;
use tokio::sync::mpsc;

use self::background::Background;
use self::disk_space::{FULL_PAUSE, StepError, keep_filled, with_space};
use self::signals::{Signals, Stop, patience};
use self::sockets::{HttpServers, Sockets};
use self::waiting::Waiting;
use crate::call_batches::Busy;
use crate::node_io::{End, InputChannels, ServerStorage, TokioWorld};

/// Number of threads that answer HTTP and watch processes, beside the thread that owns the node.
const WORKER_THREADS: usize = 2;

/// How long an idle thread for the node's blocking work stays: for ever. There are only a few.
const KEEP_THREADS: Duration = Duration::from_secs(100 * 365 * 86_400);

/// Directory in the data directory for the full outputs of runs with `output: keep`.
const OUTPUTS_DIR: &str = "outputs";

/// Directory in the data directory with a note for each running execution.
const NOTES_DIR: &str = "running";

/// The boot number when a data directory is opened for the first time.
const FIRST_BOOT: Boot = Boot(1);

/// How often the peers in the data directory are compared with the voters.
const PEERS_EVERY: Duration = Duration::from_millis(250);

/// Runs a server or an agent until it is stopped, or cannot go on.
///
/// # Errors
/// If something that it needs is missing: a free port, a directory, a working disk, undamaged data.
pub fn run(config: AgentConfig) -> Result<(), ExitError> {
    let _small_pages = cronclave_process::huge_pages::disable();
    inherited_state::unblock_signals();
    let no_threads = |error| ExitError::Environment(format!("cannot start threads: {error}"));
    let mut builder = tokio::runtime::Builder::new_multi_thread();
    builder.thread_name("cronclave-http").enable_all();
    let busy = Busy::watch(&mut builder, WORKER_THREADS);
    let workers = builder.build().map_err(no_threads)?;
    // The sessions with the peers are on the node's own thread: handing a frame over to another
    // thread would cost more than reading it.
    let mut builder = tokio::runtime::Builder::new_current_thread();
    let node = builder.thread_keep_alive(KEEP_THREADS).enable_all().build().map_err(no_threads)?;
    // When no thread can be started, blocking work waits for one that exists. Without any, the
    // runtime would panic.
    drop(node.spawn_blocking(|| ()));
    node.block_on(serve(config, workers.handle(), &busy))
}

async fn serve(config: AgentConfig, workers: &Handle, busy: &Arc<Busy>) -> Result<(), ExitError> {
    unused_signals::catch();
    inherited_state::reset();
    confinement::hide_arguments();
    greet(&config);
    let limits = process_limits::raise();
    workers.spawn(cronclave_process::spare_thread::keep());
    workers.spawn(exec::reap_orphans());
    let mut signals = Signals::new()?;
    let (mut known, mut damage) = (Vec::new(), 0);
    loop {
        match live(&config, (workers, busy), signals, (&known, damage), &limits).await? {
            Life::Over => return Ok(()),
            Life::Again(next, join, found) => (signals, known, damage) = (next, join, found),
        }
    }
}

/// What follows after a node ended without an error.
enum Life {
    /// The process ends.
    Over,
    /// The node starts again with these signal handlers, these addresses to join, and this count of
    /// the damage that it has found, which a repair must not hide from the metrics.
    Again(Signals, Vec<String>, u64),
}

/// Runs the node once, from opening its data directory to its end. `known` are addresses where
/// other nodes were found before, in addition to the configured ones; `limits` are the resource
/// limits that jobs start with.
async fn live(
    config: &AgentConfig,
    (workers, busy): (&Handle, &Arc<Busy>),
    mut signals: Signals,
    (known, damage): (&[String], u64),
    limits: &Inherited,
) -> Result<Life, ExitError> {
    let sockets = Sockets::bind(config).await?;
    let reserve = Reserve::of(&config.data_dir);
    let mut waiting = Waiting::new(&mut signals, &sockets.http, workers);
    let started = open_data(config, &reserve, &mut waiting, damage).await?;
    let (counters, entries) = (started.log.counters(), started.log.reader());
    let (disk_done, disk) = mpsc::channel(QUEUE_LEN_MAX);
    let (net_events, net) = mpsc::channel(QUEUE_LEN_MAX);
    let (exec_events, exec) = mpsc::channel(QUEUE_LEN_MAX);
    let (calls_in, calls) = mpsc::channel(QUEUE_LEN_MAX);
    let (control_in, control) = mpsc::channel(16);
    let (archive_events, archive) = mpsc::channel(QUEUE_LEN_MAX);
    let (snapshot_events, snapshots) = mpsc::channel(QUEUE_LEN_MAX);
    let (kept, dir, to) = (config.history, &started, &control_in);
    let start = move || server_storage::start(dir, kept, &archive_events, &snapshot_events, to);
    let start = move || config.server.then(&start).transpose();
    let storage = with_space(&reserve, &mut waiting, start).await?;
    let _scrubbing = server_storage::scrub(config, &started, storage.as_ref(), &control_in)?;
    let Started { mut data, recovered, log, .. } = started;
    let writer = start_disk(log, disk_done)?;
    let history = storage.as_ref().and_then(|storage| storage.archive.found());
    let trust = credentials::open(config, sockets.peers.dialer(), &mut waiting).await?;
    let (node, feed) = (Client::new(calls_in), Feed::default());
    let (key_tasks, _working) = credentials::start(config, &trust, (&node, &control_in), workers);
    let resources = Arc::new(resources(config, &trust, storage.as_ref())?);
    let (links, entry) = sockets.peers.start(net_events, &trust);
    let vault = vault(config, &trust);
    let terms = terms(config, data.id(), limits, vault.clone());
    let executor = executor(config, &data, terms, exec_events, workers).await;
    let inputs = InputChannels { disk, archive, snapshots, net, exec, calls, control };
    let world = TokioWorld::new(inputs, links, writer, storage, executor.clone(), counters.clone());
    let auth = Arc::new(with_space(&reserve, &mut waiting, || http_auth(config, &data)).await?);
    let notifier = notifier(config, vault.clone(), node.clone(), control_in.clone(), workers)?;
    let mut world = world
        .with_workers(Arc::clone(busy))
        .with_feed(feed.clone())
        .with_auth(Arc::clone(&auth))
        .with_notifier(notifier.clone())
        .with_keys(vault.as_ref(), key_tasks)
        .with_finders(config.finders.clone());
    let observed =
        Observed { node: node.clone(), feed, counters, resources: Arc::clone(&resources) };
    let unconfined = confinement::find_unconfined(observed.clone(), Arc::clone(&auth));
    let http = http_config(config, &observed, auth, vault, notifier)?;
    let node_config = node_config(config, &data, known);
    log_start(config, &node_config, &data);
    let (now, policy) = (World::now(&mut world), policy(config, &data, &executor));
    let offer = |rules| zone_rules::keep_offering(node.clone(), config.node_name.clone(), rules);
    let offer = policy.zone_rules.clone().map(offer);
    let state = with_space(&reserve, &mut waiting, || Ok(data.state_of(&recovered)?)).await?;
    let mut machine = boot(node_config, recovered, state, history, entries, policy, now)?;
    let tls = https::acceptor(config, &trust, resources.https.clone())?;
    drop(waiting);
    sockets.http.publish(config);
    let servers = HttpServers::start(sockets.http, tls, entry, node, http, workers);
    let mut tasks = Background::report_to_others(config, observed, workers);
    tasks.spawn(keep_filled(reserve));
    tasks.spawn(unconfined);
    tasks.spawn(advertised_name::follow(config.clone(), control_in.clone()));
    offer.into_iter().for_each(|offer| tasks.spawn(offer));
    // Signal handlers for a next incarnation. They record signals from here on, so that none is
    // missed.
    let (next, keys, cert) = (Signals::new()?, Arc::clone(&trust), resources.https.clone());
    let watcher = tokio::spawn(signals.watch(config.clone(), keys, cert, executor, control_in));
    let first = First::take();
    let end = drive(&mut machine, &mut world, &mut data, &trust).await;
    drop(first);
    servers.end().await;
    tokio::join!(tasks.end(), world.close());
    watcher.abort();
    // A watcher that is aborted here has seen no second signal.
    what_follows(end, watcher.await.unwrap_or(Stop::Patient), data, next)
}

/// Locks the data directory, and reads its log. A node that has lost files starts as a new one, if
/// it has peers.
async fn open_data(
    config: &AgentConfig,
    reserve: &Reserve,
    waiting: &mut Waiting<'_>,
    earlier_damage: u64,
) -> Result<Started, ExitError> {
    recover_if_requested(config)?;
    let dir = DiskPath::real(&config.data_dir);
    let expects_peers = NodeConfig::expects_peers(role(config), joins(config));
    let open = || {
        let opened = Started::open(&dir, &config.node_name, config.log_limits, expects_peers);
        opened.map_err(|error| StepError {
            is_full: error.is_full(),
            error: open_error(config, error),
        })
    };
    let started = with_space(reserve, waiting, open).await?;
    started.data.count_damage(earlier_damage);
    Ok(started)
}

fn log_rejoin(reason: &str, aside: &std::path::Path) {
    tracing::warn!(
        reason,
        kept = %aside.display(),
        "this node rejoins as a new one, and fetches its data from the other servers"
    );
}

fn log_start(config: &AgentConfig, node: &NodeConfig, data: &DataDir) {
    tracing::info!(
        node = %node.name,
        id = %node.id(),
        boot = %node.boot,
        data_dir = %data.path().display(),
        gossip = %config.advertise,
        peers = %node.peer_addr,
        "node started"
    );
}

fn runs_jobs(config: &AgentConfig) -> bool {
    matches!(config.settings().run_jobs.get(), Ok(true))
}

fn policy(config: &AgentConfig, data: &DataDir, executor: &Executor) -> Policy {
    let mut policy = Policy::default();
    policy.last_peers = data.peers().to_vec();
    policy.repairs = Some(server_storage::scrub_interval(config));
    policy.dials_out = sockets::dials_out(config);
    policy.holds_level = config.upgrade_hold;
    policy.runs_jobs = runs_jobs(config);
    confinement::report_restrictions(config, executor, &mut policy);
    // Also without `live-restore`, since the last start may have had it.
    policy.takes_over = true;
    policy.keeps_runs = executor.can_detach();
    policy.enforces_leases = executor.enforces_leases();
    policy.starts = executor.earlier_starts();
    policy.max_runs = config.settings().max_runs.get().ok().filter(|slots| *slots > 0);
    policy.leave_drain = patience(config.drain_timeout);
    policy.zone = config.zone_origin.clone();
    policy.notify = config.services.notify.clone();
    policy.zone_rules = config.server.then(|| zone_rules::newest(&config.node_name));
    policy
}

/// Collects the resources that can run out, and opens the certificate for HTTPS if one is
/// configured.
fn resources(
    config: &AgentConfig,
    trust: &Arc<Trust>,
    storage: Option<&ServerStorage>,
) -> Result<LimitedResources, ExitError> {
    let files = config.http_cert.as_ref();
    let https = files.map(|(cert, key)| HttpCert::open(cert, key)).transpose();
    let https = https.map_err(ExitError::Environment)?.map(Arc::new);
    let size = |bytes| HistorySize { bytes, bytes_max: config.history.bytes };
    let history = storage.map(|storage| size(storage.archive.bytes()));
    Ok(LimitedResources {
        peers: Arc::clone(trust),
        https,
        history,
        unconfined: Default::default(),
    })
}

/// Builds the configuration of the HTTP API.
fn http_config(
    config: &AgentConfig,
    observed: &Observed,
    auth: Arc<HttpAuth>,
    vault: Option<Vault>,
    notifier: Notifier,
) -> Result<HttpConfig, ExitError> {
    let provider = config.services.provider.clone().map(Provider::new).transpose();
    let scopes = config.integrations().oidc_scopes.clone();
    let separator = config.settings().oidc_claim_separator.get()?;
    let scoped = |it: Provider| Arc::new(it.with_scopes(scopes).with_separator(separator));
    let Observed { feed, counters, resources, .. } = observed.clone();
    Ok(HttpConfig {
        counters,
        resources,
        origins: config.http_origins.clone(),
        feed,
        auth,
        vault,
        notifier: Some(notifier),
        provider: provider.map_err(ExitError::Environment)?.map(scoped),
        has_dkron_names: config.services.telemetry.has_dkron_names,
        page_url: config.integrations().page_url.clone(),
        ..HttpConfig::new(config.node_name.clone())
    })
}

/// Creates the notifier, which sends notifications about runs.
fn notifier(
    config: &AgentConfig,
    vault: Option<Vault>,
    node: Client,
    answers: mpsc::Sender<Input>,
    workers: &Handle,
) -> Result<Notifier, ExitError> {
    let (name, mail) = (config.node_name.clone(), config.services.mail.clone());
    let notifier = Notifier::of_server(name, mail, vault, node, answers, workers.clone());
    let more = config.integrations().clone();
    let notifier = notifier.map_err(ExitError::Environment)?;
    let is_tls_off = matches!(config.settings().mail_tls.get(), Ok(MailTls::Off));
    let mut notifier = if is_tls_off { notifier.without_mail_tls() } else { notifier };
    let settings = config.settings();
    if let Some(url) = settings.mail_oauth_token_url.optional() {
        let mut oauth = MailOAuth::default();
        oauth.token_url = url.to_owned();
        oauth.client_id = settings.mail_oauth_client_id.text().to_owned();
        oauth.client_secret = settings.mail_oauth_client_secret.text().to_owned();
        oauth.scope = settings.mail_oauth_scope.text().to_owned();
        oauth.refresh_token = settings.mail_oauth_refresh_token.text().to_owned();
        notifier = notifier.with_mail_oauth(oauth).map_err(ExitError::Environment)?;
    }
    Ok(notifier.with(more.page_url, more.secret_stores))
}

/// Collects what applies to all runs on this node: limits, allowed users, secrets, container
/// engines.
fn terms(config: &AgentConfig, id: NodeId, limits: &Inherited, vault: Option<Vault>) -> Terms {
    let secrets = Secrets { vault, dir: config.secrets_dir.clone() };
    let dir = std::path::absolute(&config.data_dir).unwrap_or_else(|_| config.data_dir.clone());
    let agent = format!("{} {}", config.node_name, dir.display());
    // Nodes of two clusters may have the same name, and share an account or namespace.
    let id = id.to_string();
    #[cfg(feature = "aws")]
    let ecs = Arc::new(exec::Ecs::new(AwsConfig::default(), &id));
    let pods = Arc::new(exec::Pods::new(Kube::default(), &id));
    let engine = Engine::new(std::env::var("DOCKER_HOST").ok(), agent.clone());
    let has_traces = config.services.telemetry.traces.is_some();
    Terms {
        limits: limits.clone(),
        allowed: config.allowed.clone(),
        secrets,
        engine,
        #[cfg(feature = "aws")]
        ecs,
        pods,
        has_traces,
        agent,
        notes: Some(config.data_dir.join(NOTES_DIR)),
        plugins: PluginDirs::new(config.config_file.as_deref()),
        node: config.node_name.to_string(),
        confiner: confinement::confiner(config),
        refuses_jobs: !runs_jobs(config),
    }
}

/// Creates the executor, which runs jobs on this node. A new data directory knows no executions, so
/// processes that are left over from an earlier one are ended first.
async fn executor(
    config: &AgentConfig,
    data: &DataDir,
    terms: Terms,
    events: mpsc::Sender<ExecEvent>,
    workers: &Handle,
) -> Executor {
    let outputs = (data.path().join(OUTPUTS_DIR), config.outputs);
    let supervision = supervision::of(config, data);
    let executor = Executor::supervised(events, workers.clone(), terms, outputs, supervision).await;
    let executor = executor.with_secret_stores(&config.integrations().secret_stores);
    if data.boot() == FIRST_BOOT {
        executor.end_unknown().await;
    }
    executor
}

/// Returns the key that encrypts the secrets of jobs. A `--dev` server without one draws a key that
/// lasts until it stops.
fn vault(config: &AgentConfig, trust: &Trust) -> Option<Vault> {
    let own = || (config.mode == Mode::Dev).then(Vault::draw);
    trust.vault().cloned().or_else(own)
}

/// Creates the check of HTTP callers. Agents serve no HTTP API.
fn http_auth(config: &AgentConfig, data: &DataDir) -> Result<HttpAuth, StepError> {
    if !config.server || config.http_open {
        return Ok(HttpAuth::default());
    }
    HttpAuth::guarded(data.path()).map_err(|error| StepError {
        is_full: is_full(&error),
        error: ExitError::Environment(format!("data-dir {}: {error}", data.path().display())),
    })
}

/// Cleans up after a node has ended, and returns what follows. `next` are the signal handlers for
/// the next incarnation.
fn what_follows(end: End, stop: Stop, data: DataDir, next: Signals) -> Result<Life, ExitError> {
    let damage = data.count_damage(matches!(end, End::Reborn { .. }).into());
    match end {
        End::Stopped if stop == Stop::Hurried => Err(ExitError::Environment(
            "stopped by a second signal before all runs had ended".to_owned(),
        )),
        End::Stopped => {
            tracing::info!("node stopped");
            if signals::take_restart() { Err(ExitError::Restart) } else { Ok(Life::Over) }
        }
        End::Reborn { reason, cluster, join } => {
            log_rejoin(&reason, &data.put_aside(cluster)?);
            Ok(Life::Again(next, join, damage))
        }
        End::Rehomed { cluster, join } => {
            rehome(data, cluster)?;
            tracing::info!(%cluster, "this agent moves to its recovered cluster, with its runs");
            Ok(Life::Again(next, join, damage))
        }
        End::Repaired => {
            tracing::info!("fetched a snapshot from another server, and starts again with it");
            Ok(Life::Again(next, Vec::new(), damage))
        }
        End::Halted(reason) => Err(ExitError::Environment(format!(
            "the node has stopped because of an error: {reason}"
        ))),
    }
}

fn start_disk(files: LogFiles, events: mpsc::Sender<DiskEvent>) -> Result<Disk, ExitError> {
    let report = Box::new(move |event| {
        // It fails only if the node is gone, and then nobody waits for the result.
        let _ = events.blocking_send(event);
    });
    Disk::start(files, report)
        .map_err(|error| ExitError::Environment(format!("cannot start the disk thread: {error}")))
}

/// Runs the driver's loop until the node ends. This task alone owns the node.
async fn drive(node: &mut Node, world: &mut TokioWorld, data: &mut DataDir, trust: &Trust) -> End {
    let mut found_full: Option<Instant> = None;
    let mut peers_at = Instant::now();
    loop {
        let next = turn(node, world);
        world.end_turn();
        world.counters().node.turns.add(1);
        world.note_applied(node.raft().applied);
        trust.learn_cluster(node.level(), &node.raft().members);
        if let Some(end) = world.end() {
            return end.clone();
        }
        if found_full.is_none_or(|at| at.elapsed() >= FULL_PAUSE) {
            found_full = match save_facts(node, world, data, &mut peers_at) {
                Ok(()) => None,
                // The log has these facts as well, so they can wait for space.
                Err(error) if error.is_full() => Some(Instant::now()),
                // Or for a file descriptor, or a thread.
                Err(DataDirError::Io(error)) if error.kind() == ErrorKind::WouldBlock => {
                    Some(Instant::now())
                }
                Err(error) => return End::Halted(error.to_string()),
            };
        }
        match next {
            Turn::Again => tokio::task::yield_now().await,
            Turn::Wait(deadline) => {
                if let Some((at, timer)) = deadline {
                    tracing::trace!(%at, ?timer, "waits");
                }
                world.wait(deadline.map(|(at, _)| at)).await;
            }
        }
    }
}

/// Saves the cluster of the node, its level and its peers in the data directory, if they are new.
/// The peers are compared from `peers_at` on.
fn save_facts(
    node: &Node,
    world: &mut TokioWorld,
    data: &mut DataDir,
    peers_at: &mut Instant,
) -> Result<(), DataDirError> {
    data.repair_node_file()?;
    if Instant::now() >= *peers_at
        && let Some(peers) = node.other_voters()
    {
        *peers_at = Instant::now() + PEERS_EVERY;
        data.set_peers(peers)?;
    }
    if let (None, Some(cluster)) = (data.cluster(), node.cluster()) {
        data.set_cluster(cluster)?;
        world.set_cluster(cluster);
    }
    node.level().map_or(Ok(()), |level| data.set_level(level).map(|()| world.set_level(level)))
}

fn greet(config: &AgentConfig) {
    let tz = cronclave_core::schedule::TZ_VERSION;
    tracing::info!(version = env!("CARGO_PKG_VERSION"), time_zones = tz, "cronclave");
    match &config.config_file {
        Some(file) => tracing::info!(file = %file.display(), "read the configuration"),
        None => tracing::info!(
            "no configuration file found: using flags, environment variables and defaults"
        ),
    }
    for warning in &config.warnings {
        tracing::warn!("{warning}");
    }
}

/// Recovers from a lost quorum with Dkron's `raft/peers.json`, if the operator has left that file.
fn recover_if_requested(config: &AgentConfig) -> Result<(), ExitError> {
    let recovered = recover_by_peers_file(&config.data_dir, &config.node_name)?;
    if let Some((survey, cluster, aside)) = recovered {
        let index = |at: Option<Position>| at.map_or(0, |at| at.index.0);
        tracing::warn!(
            %cluster,
            certain_upto = index(survey.raft.committed),
            kept_upto = index(survey.raft.last),
            old_log = %aside.display(),
            "raft/peers.json: this server continues alone as a new cluster; entries that only the \
             other servers had are lost"
        );
    }
    Ok(())
}

/// Boots the node from what was recovered from its disk. `history` is the last log entry that the
/// execution history contains.
fn boot(
    config: NodeConfig,
    recovered: Recovered,
    mut state: Box<dyn Read>,
    history: Option<LogIndex>,
    log: LogReader,
    policy: Policy,
    now: Now,
) -> Result<Node, ExitError> {
    let seed = rand::rng().random();
    let options = Started::boot_options(log).replaying_through(history);

    let node =
        Node::boot_with(config, seed, &recovered, options.with_snapshot_state(&mut state), now);
    let mut node = node.map_err(|error| match error {
        BootError::Local(_) | BootError::Consensus(_) => ExitError::Damaged(error.to_string()),
    })?;
    node.set_policy(policy);
    Ok(node)
}

/// Turns an error of opening the data directory into an exit error. If the node is named by its
/// host, the message says that a new container has a new host name, and so another node name.
fn open_error(config: &AgentConfig, error: DataDirError) -> ExitError {
    let is_renamed = matches!(error, DataDirError::OtherName { .. });
    if !is_renamed || !config.is_named_by_host {
        return error.into();
    }
    ExitError::Environment(format!(
        "{error}. node-name is not set, so the node uses its host name, which has changed, as in \
         each new container"
    ))
}

fn role(config: &AgentConfig) -> NodeRole {
    let bootstrap_expect = config.bootstrap_expect.map_or(0, std::num::NonZeroU32::get);
    match config.server {
        true => NodeRole::Server { bootstrap_expect },
        false => NodeRole::Agent,
    }
}

fn joins(config: &AgentConfig) -> &[String] {
    if config.retry_join.is_empty() { &config.join } else { &config.retry_join }
}

fn node_config(config: &AgentConfig, data: &DataDir, known: &[String]) -> NodeConfig {
    let join = joins(config).iter().chain(known).cloned().collect();
    NodeConfig {
        name: config.node_name.clone(),
        incarnation: data.incarnation(),
        boot: data.boot(),
        role: role(config),
        gossip_addr: config.advertise,
        peer_addr: SocketAddr::new(config.advertise.ip(), config.advertise_rpc_port),
        tags: PluginDirs::new(config.config_file.as_deref()).tagged(config.tags.clone()),
        joins: data.joins(),
        join,
        retry_interval: config.retry_interval,
        reconnect_timeout: config.reconnect_timeout,
        dead_server_grace: config.dead_server_grace,
        profile: config.profile,
        raft_multiplier: config.raft_multiplier,
        log: config.log_bounds,
        patience: Patience { misfire_grace: config.misfire_grace, ..Patience::default() },
        timezone: config.timezone.name().to_owned(),
        version: env!("CARGO_PKG_VERSION").to_owned(),
    }
}
