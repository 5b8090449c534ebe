//! Converts settings to an [`AgentConfig`]: resolves addresses, and checks that the values fit
//! together and fit this machine.

use std::collections::BTreeMap;
use std::io;
use std::net::{IpAddr, Ipv4Addr, SocketAddr};
use std::num::NonZeroU32;
use std::path::PathBuf;
use std::sync::Arc;

use cronclave_base::id::NodeName;
pub use cronclave_config::settings::BOOTSTRAP_EXPECT_MAX;
use cronclave_config::settings::{Found, Setting, Settings, Standing, Text};
use cronclave_config::{
    AgentConfig, GOSSIP_PORT, HTTP_PORT, Integrations, Mode, Reload, Services, TAGS_LEN_MAX,
};
use cronclave_consensus::codec::log::LogLimits;
use cronclave_consensus::raft::LogBounds;
use cronclave_core::node::policy::ZoneOrigin;
use cronclave_exec::{Allowed, Confiner, KeepLimits, PluginDirs};
use cronclave_jobs::executors::Executor;
use cronclave_jobs::history::retention::Limits;
use cronclave_net::trust::{Names, SecondKey, ServerAddrs, TrustConfig, TrustFiles};
use cronclave_process::exit::ExitError;
use cronclave_providers::discovery;

use crate::addr;
use crate::addr::Interface;
pub use crate::agent_config::joins::JOIN_COUNT_MAX;
use crate::agent_config::joins::Joins;
pub(crate) use crate::agent_config::joins::without_secrets;

/// With more servers than this, a warning is printed.
const SERVERS_USEFUL_MAX: u32 = 7;

/// Facts about this machine, read once before the settings are checked.
#[derive(Clone)]
pub(crate) struct Surroundings {
    /// The addresses of this machine, or why they cannot be read.
    pub(crate) interfaces: Result<Vec<Interface>, String>,
    /// The host name, or why it cannot be read.
    pub(crate) host_name: Result<String, String>,
    /// Directories from which an agent may have been started before.
    pub(crate) places: Vec<PathBuf>,
    /// Resolves a host name to its addresses.
    pub(crate) resolve: fn(&str) -> io::Result<Vec<IpAddr>>,
    /// Returns the local address that is used to reach another address.
    pub(crate) route: fn(SocketAddr) -> io::Result<IpAddr>,
}

/// Checks the settings and builds the configuration.
///
/// # Errors
/// If a value is invalid (usage), or needs something that this machine does not have (environment).
pub(crate) fn build(
    settings: &Settings,
    around: &Surroundings,
    mode: Mode,
    reload: Reload,
) -> Result<AgentConfig, ExitError> {
    let mut warnings = warnings(settings);
    if let rounds @ 1.. = settings.retry_max.get()? {
        warnings.push(format!("retry-max {rounds} is ignored: a node tries until it has joined"));
    }
    let server = settings.server.get()?;
    if mode == Mode::Dev && !server {
        return Err(settings.server.wrong("true with --dev"));
    }
    let bootstrap_expect = bootstrap_expect(settings, server, &mut warnings)?;
    let trust = trust(settings)?;
    let joins = Joins::read(settings, around, &mut warnings)?;
    let (joins, around, ports) = &network(settings, around, mode, joins, &trust, &mut warnings)?;
    settings.check()?;
    let (http_addr, http_open) = http(settings, around, &mut warnings)?;
    let segment_len = settings.log_segment_size.get()?;
    let is_zone_set = settings.timezone.is_set();
    Ok(AgentConfig {
        node_name: node_name(&settings.node_name, around)?,
        is_named_by_host: settings.node_name.optional().is_none(),
        server,
        bootstrap_expect,
        data_dir: data_dir::choose(settings, around, &mut warnings),
        bind: ports.bind,
        advertise: ports.advertise,
        rpc_port: ports.rpc,
        advertise_rpc_port: ports.advertise_rpc,
        http_addr,
        http_origins: http_origins(settings)?,
        http_open,
        http_cert: http_cert(settings)?,
        services: services(settings, around, &mut warnings)?,
        join: joins.join.clone(),
        retry_join: joins.retry_join.clone(),
        finders: joins.finders.clone(),
        retry_interval: settings.retry_interval.get()?,
        tags: tags(settings)?,
        profile: settings.profile.get()?,
        raft_multiplier: settings.raft_multiplier.get()?,
        upgrade_hold: settings.upgrade_hold.get()?,
        trust,
        log_bounds: log_bounds(settings)?,
        log_limits: LogLimits { segment_len, ..LogLimits::default() },
        timezone: settings.timezone.get()?,
        zone_origin: if is_zone_set { ZoneOrigin::Set } else { ZoneOrigin::Unknown },
        drain_timeout: settings.drain_timeout.get()?,
        misfire_grace: settings.misfire_grace.get()?,
        history: Limits {
            rows_per_job: settings.history_rows_per_job.get()?,
            bytes: settings.history_bytes.get()?,
            age: settings.history_age.get()?,
        },
        outputs: output_limits(settings)?,
        allowed: allowed(settings)?,
        secrets_dir: settings.secrets_dir.path(),
        reconnect_timeout: settings.serf_reconnect_timeout.get()?,
        dead_server_grace: settings.dead_server_grace.get()?,
        log_level: settings.log_level.get()?,
        log_format: settings.log_format.get()?,
        mode,
        config_file: settings.file.clone(),
        warnings,
        reload: reload.with_integrations(integrations(settings)?).with_settings(settings.clone()),
    })
}

/// The addresses and ports of a node for other nodes.
struct Ports {
    bind: SocketAddr,
    advertise: SocketAddr,
    rpc: u16,
    advertise_rpc: u16,
}

/// Returns the nodes to join, the machine with its preferred network first, and the ports.
fn network(
    settings: &Settings,
    around: &Surroundings,
    mode: Mode,
    joins: Joins,
    trust: &TrustConfig,
    warnings: &mut Vec<String>,
) -> Result<(Joins, Surroundings, Ports), ExitError> {
    if dial_out::is_chosen(settings, &joins, warnings)? {
        let none = SocketAddr::from((Ipv4Addr::UNSPECIFIED, 0));
        let ports = Ports { bind: none, advertise: none, rpc: 0, advertise_rpc: 0 };
        return Ok((joins, around.clone(), ports));
    }
    let joins = joins.or_by(trust.join_token.as_ref(), settings, settings.server.get()?);
    check_role(settings, mode, &joins)?;
    let around = networks::choose(settings, around, joins.targets(), warnings);
    let (bind, advertise) = gossip_addrs(settings, &around)?;
    if mode != Mode::Dev && advertise.ip().is_loopback() {
        check_loopback(settings, &around, bind, advertise, joins.targets())?;
    }
    let (rpc, advertise_rpc) = (settings.rpc_port.get()?, advertise_rpc_port(settings)?);
    Ok((joins, around, Ports { bind, advertise, rpc, advertise_rpc }))
}

/// Returns the warnings of the sources, and one for each setting that is set and not supported yet.
pub(crate) fn warnings(settings: &Settings) -> Vec<String> {
    let is_idle = |it: &&Found| {
        matches!(it.key.standing, Standing::NotBuilt | Standing::NotBuiltNoFlag) && it.is_set()
    };
    let idle = settings.iter().filter(is_idle).map(|it| {
        format!("{} (from {}) is not supported yet and has no effect", it.key.name, it.source())
    });
    settings.warnings.iter().cloned().chain(idle).collect()
}

/// Reads the address for HTTP, and whether it needs no token.
fn http(
    settings: &Settings,
    around: &Surroundings,
    warnings: &mut Vec<String>,
) -> Result<(SocketAddr, bool), ExitError> {
    let addr = address(&settings.http_addr, around, HTTP_PORT, 0)?;
    let is_open = settings.http_open.get()?;
    check_https_names(settings)?;
    if settings.server.get()? && is_open && !addr.ip().is_loopback() {
        warnings.push(format!(
            "http-open is true, and http-addr {addr} is not a loopback address: everybody who can \
             reach it can run any command"
        ));
    }
    Ok((addr, is_open))
}

fn check_https_names(settings: &Settings) -> Result<(), ExitError> {
    /// Each handshake carries all names.
    const HTTPS_NAMES_MAX: usize = 100;
    let (setting, names) = (&settings.https_names, settings.https_names.list());
    if names.len() > HTTPS_NAMES_MAX {
        let right = format!("at most {HTTPS_NAMES_MAX} names");
        return Err(setting.wrong_part(&format!("{} names", names.len()), right));
    }
    let is_wrong = |name: &&String| rustls::pki_types::ServerName::try_from(name.trim()).is_err();
    let right = "a host name or an IP address, without a scheme, a port or *";
    names.iter().find(is_wrong).map_or(Ok(()), |name| Err(setting.wrong_part(name, right)))
}

fn advertise_rpc_port(settings: &Settings) -> Result<u16, ExitError> {
    settings.advertise_rpc_port.get()?.map_or_else(|| settings.rpc_port.get(), Ok)
}

fn output_limits(settings: &Settings) -> Result<KeepLimits, ExitError> {
    Ok(KeepLimits { bytes: settings.output_bytes.get()?, age: settings.output_age.get()? })
}

/// Reads the settings for external services: sign-in, mail, notifications and telemetry.
fn services(
    settings: &Settings,
    around: &Surroundings,
    warnings: &mut Vec<String>,
) -> Result<Services, ExitError> {
    let (provider, mail) = (provider::read(settings)?, notify::mail(settings, warnings));
    let telemetry = telemetry::read(settings, around)?;
    Ok(Services { provider, mail, notify: notify::rules(settings, warnings), telemetry })
}

/// Reads the settings for links, scopes, stores of secrets and a second key.
fn integrations(settings: &Settings) -> Result<Integrations, ExitError> {
    Ok(Integrations {
        page_url: match settings.page_url.optional() {
            Some(_) => Some(settings.page_url.url(provider::PAGE_EXAMPLE)?),
            None => settings.oidc_page.url(provider::PAGE_EXAMPLE).ok(),
        },
        oidc_scopes: settings.oidc_scopes.get()?,
        secret_stores: Arc::new(secret_stores::read(settings)?),
        second_key: settings.encrypt_also.get()?.map(SecondKey),
    })
}

/// Reads the settings for encryption and authentication between nodes.
fn trust(settings: &Settings) -> Result<TrustConfig, ExitError> {
    let (key, join_token) = (settings.encrypt.get()?, settings.join_token.get()?);
    let names = if settings.tls_names.get()? { Names::Own } else { Names::None };
    let parts = [&settings.tls_cert_file, &settings.tls_key_file, &settings.tls_ca_file];
    let right = "a file: tls-cert-file, tls-key-file and tls-ca-file have to be set together";
    let files = match parts.map(|part| part.path().ok_or_else(|| part.wrong(right))) {
        [Err(_), Err(_), Err(_)] => None,
        [cert, key, ca] => Some(TrustFiles { cert: cert?, key: key?, ca: ca?, names }),
    };
    Ok(TrustConfig { key, files, join_token, stance: settings.encrypt_mode.get()? })
}

/// Reads the restrictions for jobs on this node.
fn allowed(settings: &Settings) -> Result<Allowed, ExitError> {
    let executors = settings.allow_executors.get()?;
    let plugins = PluginDirs::new(settings.file.as_deref());
    let is_unknown = |name: &&String| name.parse::<Executor>().is_err() && !plugins.has(name);
    if let Some(name) = executors.iter().find(is_unknown) {
        let right = format!("one of {}, or a plugin of this node", Executor::names().join(", "));
        return Err(settings.allow_executors.wrong_part(name, right));
    }
    let confined = settings.allow_confined.get()?;
    if let Some(entry) = confined.iter().find(|it| !Confiner::knows(it) && !plugins.has(it)) {
        let right = "docker, kubernetes, ecs, gcppubsub, files, syslog, secrets, a plugin of this \
                     node, or an absolute path";
        return Err(settings.allow_confined.wrong_part(entry, right));
    }
    let (users, commands) = (settings.allow_users.get()?, settings.allow_commands.get()?);
    Ok(Allowed { users, executors, commands })
}

/// Reads the limits of the log's size before and after a snapshot.
fn log_bounds(settings: &Settings) -> Result<LogBounds, ExitError> {
    let bounds = LogBounds {
        snapshot_after_bytes: settings.snapshot_after.get()?,
        keep_bytes: settings.log_keep_size.get()?,
        keep_entries: settings.log_keep_entries.get()?,
        bytes_max: settings.log_max_size.get()?,
    };
    let least = bounds.snapshot_after_bytes.saturating_mul(2);
    if bounds.bytes_max < least {
        let right = format_args!("at least twice snapshot-after, which is {least} bytes");
        return Err(settings.log_max_size.wrong(right));
    }
    Ok(bounds)
}

/// Reads the paths of the certificate and the key for HTTPS.
fn http_cert(settings: &Settings) -> Result<Option<(PathBuf, PathBuf)>, ExitError> {
    let (cert, key) = (&settings.http_cert_file, &settings.http_key_file);
    match (cert.path(), key.path()) {
        (Some(_), None) => Err(key.wrong("the file with the key of http-cert-file")),
        (None, Some(_)) => Err(cert.wrong("the file with the certificate of http-key-file")),
        (cert, key) => Ok(cert.zip(key)),
    }
}

/// Reads the origins in the form that browsers send: in lower case, without a path and without the
/// scheme's default port.
fn http_origins(settings: &Settings) -> Result<Vec<String>, ExitError> {
    let read = |entry: &String| {
        let text = entry.trim().trim_end_matches('/').to_ascii_lowercase();
        let own_port = match text.split_once("://") {
            Some(("http", host)) if is_host(host) => ":80",
            Some(("https", host)) if is_host(host) => ":443",
            Some(_) | None => {
                let right = "an origin such as https://cron.example.com, without a path";
                return Err(settings.http_origins.wrong_part(entry, right));
            }
        };
        Ok(text.strip_suffix(own_port).unwrap_or(&text).to_owned())
    };
    settings.http_origins.list().iter().map(read).collect()
}

/// Whether a text can follow the scheme of an origin.
fn is_host(text: &str) -> bool {
    let is_part =
        |c: char| c.is_ascii_alphanumeric() || matches!(c, '.' | '-' | '_' | ':' | '[' | ']');
    !text.is_empty() && text.chars().all(is_part)
}

fn node_name(setting: &Setting<Text>, around: &Surroundings) -> Result<NodeName, ExitError> {
    let name = setting.optional().map_or(around.host_name.as_deref(), Ok).map_err(|cause| {
        ExitError::Environment(format!("cannot read the host name ({cause}); set node-name"))
    })?;
    let right = "1 to 128 characters without white space or control characters";
    NodeName::new(name).map_err(|_| setting.wrong_part(name, right))
}

fn bootstrap_expect(
    settings: &Settings,
    server: bool,
    warnings: &mut Vec<String>,
) -> Result<Option<NonZeroU32>, ExitError> {
    let count = settings.bootstrap_expect.get()?;
    if count > 0 && !server {
        let right = "0 for an agent; to run a server, set server to true";
        return Err(settings.bootstrap_expect.wrong(right));
    }
    if count > 0 && count % 2 == 0 {
        let less = count - 1;
        warnings.push(format!(
            "bootstrap-expect {count}: {count} servers tolerate no more failures than {less}"
        ));
    }
    if count > SERVERS_USEFUL_MAX {
        warnings.push(format!(
            "bootstrap-expect {count}: more than {SERVERS_USEFUL_MAX} servers make writes slower"
        ));
    }
    Ok(NonZeroU32::new(count))
}

/// Rejects settings with which a node could neither found nor join a cluster, and any with which
/// `--dev` would not stay alone.
fn check_role(settings: &Settings, mode: Mode, joins: &Joins) -> Result<(), ExitError> {
    let targets = joins.targets();
    match mode {
        Mode::Normal if !settings.server.get()? && targets.is_empty() => Err(ExitError::Usage(
            "neither --server nor --retry-join is set: a server needs --server (and \
             --bootstrap-expect N to found a cluster), an agent needs --retry-join with the \
             address of a server, or --connect with its URL; to try it out, run cronclave agent \
             --dev"
                .to_owned(),
        )),
        Mode::Dev if !targets.is_empty() => {
            let setting = if joins.join.is_empty() { &settings.retry_join } else { &settings.join };
            let right = "no value, because --dev runs a single server";
            Err(setting.wrong_part(&targets.join(","), right))
        }
        Mode::Dev if settings.bootstrap_expect.get()? != 1 => {
            Err(settings.bootstrap_expect.wrong("1 with --dev"))
        }
        Mode::Normal | Mode::Dev => Ok(()),
    }
}

/// Returns host and port of `text`, an address in `setting` that can be a template.
fn host_port(
    setting: &Found,
    text: &str,
    around: &Surroundings,
    port_default: u16,
    port_min: u16,
) -> Result<(String, u16), ExitError> {
    let expanded = match text.contains("{{") {
        true => addr::expand(text, interfaces(setting, around)?),
        false => Ok(text.to_owned()),
    };
    let split = expanded.and_then(|it| addr::split_host_port(&it, port_default, port_min));
    split.map_err(|right| setting.wrong_part(text, right))
}

fn interfaces<'a>(setting: &Found, around: &'a Surroundings) -> Result<&'a [Interface], ExitError> {
    around.interfaces.as_deref().map_err(|cause| {
        let text = format!("cannot list the addresses of this machine: {cause}");
        ExitError::Environment(format!("{}: {text}", setting.key.name))
    })
}

/// Reads an address from a setting. Resolves templates and host names. An empty host stands for all
/// interfaces.
fn address(
    setting: &Setting<Text>,
    around: &Surroundings,
    port_default: u16,
    port_min: u16,
) -> Result<SocketAddr, ExitError> {
    let name = setting.key.name;
    let (host, port) = host_port(setting, setting.text(), around, port_default, port_min)?;
    if host.is_empty() {
        return Ok(SocketAddr::from((Ipv4Addr::UNSPECIFIED, port)));
    }
    if let Ok(ip) = host.parse() {
        return Ok(SocketAddr::new(ip, port));
    }
    let list = (around.resolve)(&host).map_err(|cause| {
        ExitError::Environment(format!("{name}: cannot resolve {host}: {cause}"))
    })?;
    let first = list.iter().find(|ip| ip.is_ipv4()).or_else(|| list.first());
    let none = || ExitError::Environment(format!("{name}: {host} has no address"));
    Ok(SocketAddr::new(*first.ok_or_else(none)?, port))
}

/// Returns the bound and the advertised address of gossip.
fn gossip_addrs(
    settings: &Settings,
    around: &Surroundings,
) -> Result<(SocketAddr, SocketAddr), ExitError> {
    let bind = address(&settings.bind_addr, around, GOSSIP_PORT, 1)?;
    let setting = &settings.advertise_addr;
    let advertise = match setting.optional() {
        Some(_) => address(setting, around, bind.port(), 1)?,
        None if bind.ip().is_unspecified() => {
            let ip = addr::private_ip(interfaces(setting, around)?);
            SocketAddr::new(ip.map_err(|right| setting.wrong(right))?, bind.port())
        }
        None => bind,
    };
    if advertise.ip().is_unspecified() {
        return Err(setting.wrong("an address at which other nodes can reach this one"));
    }
    Ok((bind, advertise))
}

/// Returns the setting from which the advertised address comes.
fn advertised(settings: &Settings) -> &Setting<Text> {
    settings.advertise_addr.optional().map_or(&settings.bind_addr, |_| &settings.advertise_addr)
}

/// Rejects the loopback address `advertise`, unless all nodes that use it are on this machine.
fn check_loopback(
    settings: &Settings,
    around: &Surroundings,
    bind: SocketAddr,
    advertise: SocketAddr,
    targets: &[String],
) -> Result<(), ExitError> {
    let host = |target: &str| addr::split_host_port(target, 1, 1).map(|split| split.0);
    let own_name = around.host_name.as_deref().unwrap_or_default();
    let is_near = |host: String| addr::is_loopback_host(&host) || host == own_name;
    // The addresses that a program will print are not known yet.
    let is_far =
        |target: &&String| !discovery::is_program(target) && !host(target).is_ok_and(is_near);
    let setting = advertised(settings);
    let by_name = host(setting.text()).ok().filter(|host| !addr::is_loopback_host(host));
    let right = match targets.iter().find(is_far) {
        // Debian maps the machine's own name to a loopback address in /etc/hosts.
        Some(_) if let Some(host) = by_name => format!(
            "an address that other machines can reach: here {host} resolves to {}, a loopback \
             address (see /etc/hosts); use one of {}",
            advertise.ip(),
            addr::candidates(interfaces(setting, around)?)
        ),
        Some(far) => format!("an address that {far} can reach, not a loopback address"),
        // No other machine can reach the node anyway, so the address misleads nobody.
        None if bind.ip().is_loopback() || !targets.is_empty() => return Ok(()),
        None if settings.bootstrap_expect.get()? == 1 => return Ok(()),
        None => {
            "an address that other machines can reach; a loopback address works only if bind-addr \
             or all join addresses are loopback too"
                .to_owned()
        }
    };
    Err(setting.wrong(right))
}

/// Reads the tags of this node, including `dc` and `region`.
pub(crate) fn tags(settings: &Settings) -> Result<BTreeMap<String, String>, ExitError> {
    let mut tags = settings.tag.get()?;
    for (tag, setting) in [("dc", &settings.datacenter), ("region", &settings.region)] {
        // A tag `dc` or `region` is replaced only if the setting of the same meaning was set.
        if setting.origin.is_some() || !tags.contains_key(tag) {
            tags.insert(tag.to_owned(), setting.get()?);
        }
    }
    let len: usize = tags.iter().map(|(key, value)| key.len() + value.len()).sum();
    if len > TAGS_LEN_MAX {
        let right = format!("at most {TAGS_LEN_MAX} bytes for the keys and values of all tags");
        return Err(settings.tag.wrong_part(&format!("{} tags of {len} bytes", tags.len()), right));
    }
    Ok(tags)
}

/// The data directory and the addresses of a server with the given settings.
pub(super) struct Place {
    /// The data directory.
    pub(super) data_dir: PathBuf,
    /// The addresses for new nodes.
    pub(super) addrs: ServerAddrs,
    /// The setting `encrypt`.
    pub(super) key: Option<Vec<u8>>,
    /// Whether the settings give the node other keys than a secret of its own.
    pub(super) has_other_keys: bool,
}

/// Returns data directory and addresses of a server, which are known without a cluster.
///
/// # Errors
/// As [`build`].
pub(crate) fn place(settings: &Settings, around: &Surroundings) -> Result<Place, ExitError> {
    let (_, advertise) = gossip_addrs(settings, around)?;
    let port = advertise_rpc_port(settings)?;
    Ok(Place {
        has_other_keys: settings.join_token.get()?.is_some()
            || settings.tls_cert_file.optional().is_some(),
        key: settings.encrypt.get()?,
        data_dir: data_dir::choose(settings, around, &mut Vec::new()),
        addrs: ServerAddrs {
            peers: SocketAddr::new(advertise.ip(), port).to_string(),
            gossip: advertise.to_string(),
        },
    })
}

mod data_dir;
mod dial_out;
mod joins;
mod networks;
mod notify;
mod provider;
mod secret_stores;
mod telemetry;

#[cfg(test)]
mod tests;
