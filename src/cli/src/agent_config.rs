//! Converts settings to an [`AgentConfig`]: checks each value, then whether the values fit
//! together.

use std::collections::BTreeMap;
use std::fmt::{self, Write as _};
use std::io;
use std::net::{IpAddr, Ipv4Addr, SocketAddr};
use std::num::NonZeroU32;
use std::path::PathBuf;
use std::str::FromStr;
use std::sync::Arc;
use std::time::Duration;

use chrono_tz::{TZ_VARIANTS, Tz};
use cronclave_config::{
    AgentConfig, GOSSIP_PORT, HTTP_PORT, Integrations, LogLevel, Mode, Reload, Services,
    TAGS_LEN_MAX,
};
use cronclave_core::codec::log::LogLimits;
use cronclave_core::consensus::LogBounds;
use cronclave_core::executors::Executor;
use cronclave_core::executors::redact::without_password;
use cronclave_core::history::retention::Limits;
use cronclave_core::id::NodeName;
use cronclave_core::membership::Profile;
use cronclave_core::node::config::NODE_TAGS;
use cronclave_core::node::policy::ZoneOrigin;
use cronclave_core::schedule::{ScheduleError, parse_zone};
use cronclave_core::values;
use cronclave_core::values::ValueError;
use cronclave_exec::{Allowed, KeepLimits, PluginDirs};
use cronclave_net::trust::{SecondKey, ServerAddrs};
use cronclave_process::exit::ExitError;
use cronclave_providers::discovery;

use crate::addr::Interface;
pub use crate::agent_config::joins::JOIN_COUNT_MAX;
use crate::agent_config::joins::Joins;
use crate::setting_keys::{KEYS, Key, Shown, Standing};
use crate::setting_sources::{Found, Origin, Raw, Settings, split_list};
use crate::{addr, setting_keys};

/// Maximum number of servers that can found a cluster together. More than 7 only slow down writes.
pub const BOOTSTRAP_EXPECT_MAX: u32 = 31;
/// Maximum for `retry-max`, the number of join attempts. 0 stands for no limit.
const RETRY_MAX_MAX: u32 = 1_000_000_000;
/// Minimum of `snapshot-after`, in bytes: each snapshot costs some syncs.
const SNAPSHOT_AFTER_MIN: u64 = 16 << 10;
/// Maximum of all sizes of the log, in bytes.
const LOG_SIZE_MAX: u64 = 1 << 44;
/// Maximum of `history-rows-per-job`, the number of executions kept for a job.
const HISTORY_ROWS_MAX: u64 = 10_000_000;
/// Minimum of `history-bytes`, in bytes: room for a few executions with their whole output.
const HISTORY_BYTES_MIN: u64 = 1 << 20;
/// Maximum of `history-bytes` and `output-bytes`, in bytes.
const HISTORY_BYTES_MAX: u64 = 1 << 40;
/// Minimum time until a dead server loses its vote. A restart takes less.
const DEAD_SERVER_GRACE_MIN: Duration = Duration::from_secs(10);
/// Minimum length of a log segment, in bytes: room for some hundred records.
const SEGMENT_LEN_MIN: u64 = 64 << 10;
/// Maximum length of a log segment: recovery holds one segment in memory.
const SEGMENT_LEN_MAX: u64 = 1 << 30;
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
    let of = Of { settings };
    let mut warnings = settings.warnings.clone();
    warnings.extend(without_function(settings).into_iter().chain(retry_max(&of)?));
    let server = of.switch("server")?;
    if mode == Mode::Dev && !server {
        return Err(of.wrong_text("server", "true with --dev"));
    }
    let bootstrap_expect = bootstrap_expect(&of, server, &mut warnings)?;
    let trust = trust::read(&of)?;
    let joins = Joins::read(&of, around, &mut warnings)?;
    let Joins { join, retry_join, finders } = joins.or_by(trust.join_token.as_ref(), &of, server);
    check_role(&of, mode, server, bootstrap_expect, &join, &retry_join)?;
    let targets = if retry_join.is_empty() { &join } else { &retry_join };
    let around = &networks::choose(&of, around, targets, &mut warnings);
    let bind = bind(&of, around)?;
    let advertise = advertise(&of, around, bind)?;
    check_loopback(&of, around, mode, bootstrap_expect, bind, advertise, targets)?;
    let rpc_port = of.port("rpc-port")?;
    let http_addr = http_addr(&of, around)?;
    let http_open = of.switch("http-open")?;
    if server && http_open && !http_addr.ip().is_loopback() {
        warnings.push(open_to_all(http_addr));
    }
    let data_dir = data_dir::choose(&of, around, &mut warnings);
    let profile = profile(&of)?;
    let (log_level, tags) = reloadable(settings)?;
    Ok(AgentConfig {
        node_name: node_name(&of, around)?,
        is_named_by_host: of.text("node-name").is_empty(),
        server,
        bootstrap_expect,
        data_dir,
        bind,
        advertise,
        rpc_port,
        advertise_rpc_port: advertise_rpc_port(&of, rpc_port)?,
        http_addr,
        http_origins: http_origins(&of)?,
        http_open,
        http_cert: http_cert(&of)?,
        services: services(&of, around, &mut warnings)?,
        join,
        retry_join,
        finders,
        retry_interval: of.duration("retry-interval", Duration::from_millis(1))?,
        tags,
        profile,
        raft_multiplier: of.number("raft-multiplier", 1, 10)?,
        upgrade_hold: of.switch("upgrade-hold")?,
        trust,
        log_bounds: log_bounds(&of)?,
        log_limits: log_limits(&of)?,
        timezone: timezone(&of)?,
        zone_origin: if of.is_set("timezone") { ZoneOrigin::Set } else { ZoneOrigin::Unknown },
        drain_timeout: drain_timeout(&of)?,
        misfire_grace: of.duration("misfire-grace", Duration::ZERO)?,
        history: history_limits(&of)?,
        outputs: output_limits(&of)?,
        allowed: allowed(&of)?,
        secrets_dir: Some(of.text("secrets-dir")).filter(|dir| !dir.is_empty()).map(PathBuf::from),
        reconnect_timeout: of.duration("serf-reconnect-timeout", Duration::from_secs(1))?,
        dead_server_grace: of.duration("dead-server-grace", DEAD_SERVER_GRACE_MIN)?,
        log_level,
        log_format: of.parsed("log-format")?,
        mode,
        config_file: settings.file.clone(),
        warnings,
        reload: further(&of, reload)?,
    })
}

fn profile(of: &Of<'_>) -> Result<Profile, ExitError> {
    let profile = of.text("profile").to_ascii_lowercase().parse::<Profile>();
    profile.map_err(|expected| of.wrong_text("profile", expected))
}

fn open_to_all(http_addr: SocketAddr) -> String {
    format!(
        "http-open is true, and http-addr {http_addr} is not a loopback address: everybody who can \
         reach it can run any command"
    )
}

fn advertise_rpc_port(of: &Of<'_>, rpc_port: u16) -> Result<u16, ExitError> {
    match of.text("advertise-rpc-port") {
        "" | "0" => Ok(rpc_port),
        _ => of.port("advertise-rpc-port"),
    }
}

/// Dkron stops joining after this many attempts. A node here never does, which the warning says.
fn retry_max(of: &Of<'_>) -> Result<Option<String>, ExitError> {
    let rounds: u32 = of.number("retry-max", 0, RETRY_MAX_MAX)?;
    let text = || format!("retry-max {rounds} is ignored: a node tries until it has joined");
    Ok((rounds > 0).then(text))
}

/// Reads the settings for external services: sign-in, mail, notifications and telemetry.
fn services(
    of: &Of<'_>,
    around: &Surroundings,
    warnings: &mut Vec<String>,
) -> Result<Services, ExitError> {
    let (provider, mail) = (provider::read(of)?, notify::mail(of, warnings));
    let telemetry = telemetry::read(of, around)?;
    Ok(Services { provider, mail, notify: notify::rules(of, warnings), telemetry })
}

/// Adds the settings that [`Reload`] carries.
fn further(of: &Of<'_>, reload: Reload) -> Result<Reload, ExitError> {
    let reload = reload.with_integrations(integrations(of)?);
    let reload = reload.with_group_separator(provider::separator(of)?);
    Ok(reload.with_mail_tls_off(notify::is_tls_off(of)))
}

/// Reads the settings for links, scopes, stores of secrets and a second key.
fn integrations(of: &Of<'_>) -> Result<Integrations, ExitError> {
    let page = |name| of.url(name, provider::PAGE_EXAMPLE);
    let page_url = of.optional("page-url").map(|_| page("page-url")).transpose()?;
    Ok(Integrations {
        page_url: page_url.or_else(|| page("oidc-page").ok()),
        oidc_scopes: of.list("oidc-scopes").to_vec(),
        secret_stores: Arc::new(secret_stores::read(of)?),
        second_key: trust::key(of, "encrypt-also")?.map(SecondKey),
    })
}

/// Reads the restrictions for jobs on this node.
fn allowed(of: &Of<'_>) -> Result<Allowed, ExitError> {
    let list = |name: &str| -> Arc<[String]> {
        let entries = of.list(name).iter().map(|entry| entry.trim());
        entries.filter(|entry| !entry.is_empty()).map(str::to_owned).collect()
    };
    let executors = list("allow-executors");
    let plugins = PluginDirs::new(of.settings.file.as_deref());
    let is_unknown = |name: &&String| name.parse::<Executor>().is_err() && !plugins.has(name);
    if let Some(name) = executors.iter().find(is_unknown) {
        let right =
            format_args!("one of {}, or a plugin of this node", Executor::names().join(", "));
        return Err(of.wrong("allow-executors", name, right));
    }
    Ok(Allowed { users: list("allow-users"), executors, commands: list("allow-commands") })
}

/// Reads the limits of the log's size before and after a snapshot.
fn log_bounds(of: &Of<'_>) -> Result<LogBounds, ExitError> {
    let snapshot_after_bytes = of.size("snapshot-after", SNAPSHOT_AFTER_MIN, LOG_SIZE_MAX)?;
    let bytes_max = of.size("log-max-size", 2 * SNAPSHOT_AFTER_MIN, LOG_SIZE_MAX)?;
    let least = snapshot_after_bytes.saturating_mul(2);
    if bytes_max < least {
        let right = format_args!("at least twice snapshot-after, which is {least} bytes");
        return Err(of.wrong_text("log-max-size", right));
    }
    Ok(LogBounds {
        snapshot_after_bytes,
        keep_bytes: of.size("log-keep-size", 0, LOG_SIZE_MAX)?,
        keep_entries: of.number("log-keep-entries", 0, u64::MAX >> 8)?,
        bytes_max,
    })
}

/// Reads the limits of the execution history.
fn history_limits(of: &Of<'_>) -> Result<Limits, ExitError> {
    Ok(Limits {
        rows_per_job: of.number("history-rows-per-job", 1, HISTORY_ROWS_MAX)?,
        bytes: of.size("history-bytes", HISTORY_BYTES_MIN, HISTORY_BYTES_MAX)?,
        age: of.duration("history-age", Duration::from_secs(1))?,
    })
}

/// Reads the limits for outputs that are kept whole.
fn output_limits(of: &Of<'_>) -> Result<KeepLimits, ExitError> {
    Ok(KeepLimits {
        bytes: of.size("output-bytes", 0, HISTORY_BYTES_MAX)?,
        age: of.duration("output-age", Duration::from_secs(1))?,
    })
}

/// Reads the size of the log's segments.
fn log_limits(of: &Of<'_>) -> Result<LogLimits, ExitError> {
    let segment_len = of.size("log-segment-size", SEGMENT_LEN_MIN, SEGMENT_LEN_MAX)?;
    Ok(LogLimits { segment_len, ..LogLimits::default() })
}

/// Reads the settings that can change while the node runs: log level and tags.
///
/// # Errors
/// If one of them is invalid.
pub(crate) fn reloadable(
    settings: &Settings,
) -> Result<(LogLevel, BTreeMap<String, String>), ExitError> {
    let of = Of { settings };
    Ok((of.parsed("log-level")?, tags(&of)?))
}

/// Returns a warning for each setting of Dkron that is set and has no function yet.
pub(crate) fn without_function(settings: &Settings) -> Vec<String> {
    let of = Of { settings };
    let idle = |key: &&Key| match key.standing {
        Standing::NotBuilt | Standing::NotBuiltNoFlag => of.is_set(key.name),
        Standing::Built | Standing::Needless => false,
    };
    let list = KEYS.iter().filter(idle);
    list.map(|key| {
        let name = key.name;
        format!("{name} (from {}) is not supported yet and has no effect", of.found(name).origin)
    })
    .collect()
}

/// Access to the settings by name.
struct Of<'a> {
    settings: &'a Settings,
}

impl Of<'_> {
    fn found(&self, name: &str) -> &Found {
        self.settings.values.get(name).expect("gather gives a value for each key")
    }

    fn text(&self, name: &str) -> &str {
        self.untrimmed(name).trim()
    }

    fn optional(&self, name: &str) -> Option<&str> {
        Some(self.text(name)).filter(|text| !text.is_empty())
    }

    /// Reads a URL, and returns it without query and fragment, and with one `/` at its end.
    fn url(&self, name: &str, example: &str) -> Result<String, ExitError> {
        let text = self.text(name).split(['?', '#']).next().unwrap_or_default();
        let text = text.trim_end_matches('/');
        match ["http://", "https://"].iter().any(|scheme| text.starts_with(scheme)) {
            true => Ok(format!("{text}/")),
            false => Err(self.wrong_text(name, format_args!("a URL such as {example}"))),
        }
    }

    fn untrimmed(&self, name: &str) -> &str {
        match &self.found(name).value {
            Raw::Text(text) => text,
            Raw::List(_) | Raw::Map(_) => unreachable!("{name} is a text by its kind"),
        }
    }

    fn list(&self, name: &str) -> &[String] {
        match &self.found(name).value {
            Raw::List(list) => list,
            Raw::Text(_) | Raw::Map(_) => unreachable!("{name} is a list by its kind"),
        }
    }

    /// Whether the setting was set, and to a value other than "off".
    fn is_set(&self, name: &str) -> bool {
        let off = |text: &str| matches!(text, "" | "0") || values::boolean(text) == Ok(false);
        let found = self.found(name);
        match &found.value {
            _ if found.origin == Origin::Default => false,
            Raw::Text(text) => !off(text),
            Raw::List(_) | Raw::Map(_) => true,
        }
    }

    fn wrong(&self, name: &str, value: &str, right: impl fmt::Display) -> ExitError {
        let origin = &self.found(name).origin;
        // A wrong secret may be almost the right one, so it is not shown.
        let is_secret = setting_keys::find(name).is_some_and(|key| key.shown == Shown::Masked);
        let value =
            if is_secret && !value.is_empty() { "***".into() } else { without_password(value) };
        ExitError::Usage(format!(
            "{name}: \"{value}\" (from {origin}) is not valid: expected {right}"
        ))
    }

    fn wrong_text(&self, name: &str, right: impl fmt::Display) -> ExitError {
        self.wrong(name, self.text(name), right)
    }

    fn switch(&self, name: &str) -> Result<bool, ExitError> {
        values::boolean(self.text(name)).map_err(|error| self.wrong_text(name, error.expected()))
    }

    fn number<T>(&self, name: &str, min: T, max: T) -> Result<T, ExitError>
    where
        T: TryFrom<u64> + PartialOrd + fmt::Display,
    {
        match values::whole_number(self.text(name)).map(T::try_from) {
            Ok(Ok(number)) if min <= number && number <= max => Ok(number),
            Ok(_) | Err(_) => {
                Err(self.wrong_text(name, format_args!("a whole number from {min} to {max}")))
            }
        }
    }

    fn port(&self, name: &str) -> Result<u16, ExitError> {
        self.number(name, 1, u16::MAX)
    }

    /// Reads a size: digits and an optional unit, bytes without one.
    fn size(&self, name: &str, min: u64, max: u64) -> Result<u64, ExitError> {
        let size = values::size(self.text(name)).ok();
        size.filter(|size| (min..=max).contains(size)).ok_or_else(|| {
            let right = ValueError::SIZE.expected();
            self.wrong_text(name, format_args!("{right}, from {min} to {max} bytes"))
        })
    }

    fn duration(&self, name: &str, min: Duration) -> Result<Duration, ExitError> {
        let right = ValueError::DURATION.expected();
        match values::duration_with_unit(self.text(name)) {
            Ok(duration) if duration >= min => Ok(duration),
            Ok(_) => Err(self.wrong_text(name, format_args!("{right}, at least {min:?}"))),
            Err(_) => Err(self.wrong_text(name, right)),
        }
    }

    fn parsed<T: FromStr<Err: fmt::Display>>(&self, name: &str) -> Result<T, ExitError> {
        let text = self.text(name).to_ascii_lowercase();
        text.parse().map_err(|right: T::Err| self.wrong_text(name, right))
    }
}

/// Reads the paths of the certificate and the key for HTTPS.
fn http_cert(of: &Of<'_>) -> Result<Option<(PathBuf, PathBuf)>, ExitError> {
    let file = |name: &str| Some(of.text(name)).filter(|path| !path.is_empty()).map(PathBuf::from);
    match (file("http-cert-file"), file("http-key-file")) {
        (Some(cert), Some(key)) => Ok(Some((cert, key))),
        (None, None) => Ok(None),
        (Some(_), None) => {
            Err(of.wrong_text("http-key-file", "the file with the key of http-cert-file"))
        }
        (None, Some(_)) => {
            Err(of.wrong_text("http-cert-file", "the file with the certificate of http-key-file"))
        }
    }
}

/// Reads the origins in the form that browsers send: in lower case, without a path and without the
/// scheme's default port.
fn http_origins(of: &Of<'_>) -> Result<Vec<String>, ExitError> {
    let name = "http-origins";
    let read = |entry: &String| {
        let text = entry.trim().trim_end_matches('/').to_ascii_lowercase();
        let own_port = match text.split_once("://") {
            Some(("http", host)) if is_host(host) => ":80",
            Some(("https", host)) if is_host(host) => ":443",
            Some(_) | None => {
                let right = "an origin such as https://cron.example.com, without a path";
                return Err(of.wrong(name, entry, right));
            }
        };
        Ok(text.strip_suffix(own_port).unwrap_or(&text).to_owned())
    };
    of.list(name).iter().map(read).collect()
}

/// Whether a text can follow the scheme of an origin.
fn is_host(text: &str) -> bool {
    let is_part =
        |c: char| c.is_ascii_alphanumeric() || matches!(c, '.' | '-' | '_' | ':' | '[' | ']');
    !text.is_empty() && text.chars().all(is_part)
}

fn drain_timeout(of: &Of<'_>) -> Result<Duration, ExitError> {
    let name = "drain-timeout";
    if of.text(name) == "unlimited" {
        return Ok(Duration::MAX);
    }
    of.duration(name, Duration::ZERO)
        .map_err(|_| of.wrong_text(name, "unlimited, or a duration such as 30s"))
}

fn node_name(of: &Of<'_>, around: &Surroundings) -> Result<NodeName, ExitError> {
    let right = "1 to 128 characters without white space or control characters";
    let said = of.text("node-name");
    if !said.is_empty() {
        return NodeName::new(said).map_err(|_| of.wrong("node-name", said, right));
    }
    let host_name = around.host_name.as_deref().map_err(|cause| {
        ExitError::Environment(format!("cannot read the host name ({cause}); set node-name"))
    })?;
    NodeName::new(host_name).map_err(|_| of.wrong("node-name", host_name, right))
}

fn bootstrap_expect(
    of: &Of<'_>,
    server: bool,
    warnings: &mut Vec<String>,
) -> Result<Option<NonZeroU32>, ExitError> {
    let expect = NonZeroU32::new(of.number("bootstrap-expect", 0, BOOTSTRAP_EXPECT_MAX)?);
    let Some(count) = expect.map(NonZeroU32::get) else { return Ok(None) };
    if !server {
        return Err(of.wrong_text(
            "bootstrap-expect",
            "0 for an agent; to run a server, set server to true",
        ));
    }
    if count % 2 == 0 {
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
    Ok(expect)
}

/// Rejects settings with which a node could neither found nor join a cluster, and any with which
/// `--dev` would not stay alone.
fn check_role(
    of: &Of<'_>,
    mode: Mode,
    server: bool,
    expect: Option<NonZeroU32>,
    join: &[String],
    retry_join: &[String],
) -> Result<(), ExitError> {
    match mode {
        Mode::Normal => {
            if !server && join.is_empty() && retry_join.is_empty() {
                return Err(ExitError::Usage(
                    "neither --server nor --retry-join is set: a server needs --server (and \
                     --bootstrap-expect N to found a cluster), an agent needs --retry-join with \
                     the address of a server; to try it out, run cronclave agent --dev"
                        .to_owned(),
                ));
            }
        }
        Mode::Dev => {
            let alone = "no value, because --dev runs a single server";
            for (name, list) in [("join", join), ("retry-join", retry_join)] {
                if !list.is_empty() {
                    return Err(of.wrong(name, &list.join(","), alone));
                }
            }
            if expect != Some(NonZeroU32::MIN) {
                return Err(of.wrong_text("bootstrap-expect", "1 with --dev"));
            }
        }
    }
    Ok(())
}

fn expand(of: &Of<'_>, around: &Surroundings, name: &str, text: &str) -> Result<String, ExitError> {
    if !text.contains("{{") {
        return Ok(text.to_owned());
    }
    let interfaces = interfaces(around, name)?;
    addr::expand(text, interfaces).map_err(|right| of.wrong(name, text, right))
}

fn interfaces<'a>(around: &'a Surroundings, name: &str) -> Result<&'a [Interface], ExitError> {
    around.interfaces.as_deref().map_err(|cause| {
        let text = format!("{name}: cannot list the addresses of this machine: {cause}");
        ExitError::Environment(text)
    })
}

/// Reads an address from a setting. Resolves templates and host names. An empty host stands for all
/// interfaces.
fn address(
    of: &Of<'_>,
    around: &Surroundings,
    name: &str,
    port_default: u16,
    port_min: u16,
) -> Result<SocketAddr, ExitError> {
    let written = of.text(name);
    let text = expand(of, around, name, written)?;
    let split = addr::split_host_port(&text, port_default, port_min);
    let (host, port) = split.map_err(|right| of.wrong(name, written, right))?;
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

fn bind(of: &Of<'_>, around: &Surroundings) -> Result<SocketAddr, ExitError> {
    address(of, around, "bind-addr", GOSSIP_PORT, 1)
}

fn http_addr(of: &Of<'_>, around: &Surroundings) -> Result<SocketAddr, ExitError> {
    address(of, around, "http-addr", HTTP_PORT, 0)
}

fn advertise(
    of: &Of<'_>,
    around: &Surroundings,
    bind: SocketAddr,
) -> Result<SocketAddr, ExitError> {
    if !of.text("advertise-addr").is_empty() {
        let advertise = address(of, around, "advertise-addr", bind.port(), 1)?;
        if advertise.ip().is_unspecified() {
            return Err(of.wrong_text(
                "advertise-addr",
                "an address at which other nodes can reach this one",
            ));
        }
        return Ok(advertise);
    }
    if !bind.ip().is_unspecified() {
        return Ok(bind);
    }
    let ip = addr::private_ip(interfaces(around, "advertise-addr")?);
    let ip = ip.map_err(|right| of.wrong_text("advertise-addr", right))?;
    Ok(SocketAddr::new(ip, bind.port()))
}

/// Rejects an advertised loopback address, unless all nodes that use it are on this machine.
fn check_loopback(
    of: &Of<'_>,
    around: &Surroundings,
    mode: Mode,
    expect: Option<NonZeroU32>,
    bind: SocketAddr,
    advertise: SocketAddr,
    targets: &[String],
) -> Result<(), ExitError> {
    if !advertise.ip().is_loopback() || mode == Mode::Dev {
        return Ok(());
    }
    let host = |target: &str| addr::split_host_port(target, 1, 1).map(|split| split.0);
    let own_name = around.host_name.as_deref().unwrap_or_default();
    let is_near = |host: String| addr::is_loopback_host(&host) || host == own_name;
    // The addresses that a program will print are not known yet.
    let is_far =
        |target: &&String| !discovery::is_program(target) && !host(target).is_ok_and(is_near);
    let from_bind = of.text("advertise-addr").is_empty();
    let name = if from_bind { "bind-addr" } else { "advertise-addr" };
    let by_name = host(of.text(name)).ok().filter(|host| !addr::is_loopback_host(host));
    let right = match targets.iter().find(is_far) {
        // Debian maps the machine's own name to a loopback address in /etc/hosts.
        Some(_) if let Some(host) = by_name => format!(
            "an address that other machines can reach: here {host} resolves to {}, a loopback \
             address (see /etc/hosts); use one of {}",
            advertise.ip(),
            addr::candidates(interfaces(around, name)?)
        ),
        Some(far) => format!("an address that {far} can reach, not a loopback address"),
        // No other machine can reach the node anyway, so the address misleads nobody.
        None if bind.ip().is_loopback() || !targets.is_empty() => return Ok(()),
        None if expect == Some(NonZeroU32::MIN) => return Ok(()),
        None => {
            "an address that other machines can reach; a loopback address works only if bind-addr \
             or all join addresses are loopback too"
                .to_owned()
        }
    };
    Err(of.wrong_text(name, right))
}

fn timezone(of: &Of<'_>) -> Result<Tz, ExitError> {
    let text = of.text("timezone");
    parse_zone(text).map_err(|error| {
        let meant = if let ScheduleError::UnknownZone { near, .. } = error { near } else { None };
        // A name that looks like an offset may have another one.
        let names = TZ_VARIANTS.iter().map(|zone| zone.name()).filter(|it| !it.contains("GMT"));
        let mut right = "the name of a time zone, such as UTC or Europe/Berlin".to_owned();
        if let Some(name) = meant.or_else(|| setting_keys::nearest_of(text, names)) {
            write!(right, "; did you mean {name}?").expect("a String takes all");
        }
        of.wrong_text("timezone", right)
    })
}

/// Reads the tags of this node, including `dc` and `region`.
fn tags(of: &Of<'_>) -> Result<BTreeMap<String, String>, ExitError> {
    let mut tags = match &of.found("tag").value {
        Raw::Map(map) => map.clone(),
        Raw::List(list) => tags_of_list(of, list)?,
        Raw::Text(_) => unreachable!("tag is no text by its kind"),
    };
    if let Some((key, value)) = tags.iter().find(|(key, _)| !is_tag_key(key)) {
        return Err(of.wrong(
            "tag",
            &format!("{key}={value}"),
            "key=value, with a key that is not empty",
        ));
    }
    if let Some((key, value)) = tags.iter().find(|(key, _)| NODE_TAGS.contains(&key.as_str())) {
        let right = format!("another key: every node sets {} itself", NODE_TAGS.join(", "));
        return Err(of.wrong("tag", &format!("{key}={value}"), right));
    }
    for (tag, name) in [("dc", "datacenter"), ("region", "region")] {
        // A tag `dc` or `region` is replaced only if the setting of the same meaning was set.
        if of.found(name).origin != Origin::Default || !tags.contains_key(tag) {
            tags.insert(tag.to_owned(), of.text(name).to_owned());
        }
    }
    let len: usize = tags.iter().map(|(key, value)| key.len() + value.len()).sum();
    if len > TAGS_LEN_MAX {
        let right = format!("at most {TAGS_LEN_MAX} bytes for the keys and values of all tags");
        return Err(of.wrong("tag", &format!("{} tags of {len} bytes", tags.len()), right));
    }
    Ok(tags)
}

fn is_tag_key(key: &str) -> bool {
    !key.is_empty() && !key.contains('=') && !key.chars().any(char::is_control)
}

fn tags_of_list(of: &Of<'_>, list: &[String]) -> Result<BTreeMap<String, String>, ExitError> {
    let mut tags = BTreeMap::new();
    for entry in list {
        // Dkron splits at commas. If the parts are not all pairs, the commas belong to a value.
        let parts = split_list(entry);
        let pairs = parts.len() > 1 && parts.iter().all(|part| part.contains('='));
        for pair in if pairs { parts } else { vec![entry.clone()] } {
            let Some((key, value)) = pair.split_once('=') else {
                return Err(of.wrong("tag", &pair, "key=value"));
            };
            tags.insert(key.trim().to_owned(), value.trim().to_owned());
        }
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
}

/// Returns data directory and addresses of a server, which are known without a cluster.
///
/// # Errors
/// As [`build`].
pub(crate) fn place(settings: &Settings, around: &Surroundings) -> Result<Place, ExitError> {
    let of = Of { settings };
    let advertise = advertise(&of, around, bind(&of, around)?)?;
    let port = match of.text("advertise-rpc-port") {
        "" | "0" => of.port("rpc-port")?,
        _ => of.port("advertise-rpc-port")?,
    };
    Ok(Place {
        key: trust::key(&of, "encrypt")?,
        data_dir: data_dir::choose(&of, around, &mut Vec::new()),
        addrs: ServerAddrs {
            peers: SocketAddr::new(advertise.ip(), port).to_string(),
            gossip: advertise.to_string(),
        },
    })
}

mod data_dir;
mod joins;
mod networks;
mod notify;
mod provider;
mod secret_stores;
mod telemetry;
mod trust;

#[cfg(test)]
mod tests;
