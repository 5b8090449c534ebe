//! `cronclave agent`: its flags, and the steps from them to a running agent.

use std::collections::BTreeMap;
use std::io;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr, TcpListener, ToSocketAddrs, UdpSocket};
use std::path::{Path, PathBuf};
use std::sync::{Arc, OnceLock};

use clap::{Arg, ArgAction, ArgMatches, Args, Command, FromArgMatches, value_parser};
use cronclave_config::settings::{KEYS, Key, Kind, Raw, Settings, Standing, split_list};
use cronclave_config::{AgentConfig, GOSSIP_PORT, HTTP_PORT, Mode, PEER_PORT, Reload, Reloaded};
use cronclave_core::node::policy::ZoneOrigin;
use cronclave_process::exit::ExitError;
use cronclave_schedule::values;

use crate::agent_config::{Place, Surroundings};
use crate::logging::LogHandle;
use crate::setting_sources::Sources;
use crate::{addr, agent_config, config_file, logging, machine_timezone, print_config, say};

/// Environment variables with the path of the configuration file; the first one that is set counts.
const CONFIG_VARIABLES: [&str; 2] = ["CRONCLAVE_CONFIG", "DKRON_CONFIG"];
/// Maximum number of attempts to find a free port for `--dev`.
const PORT_TRIES_MAX: usize = 64;

/// The flags of `cronclave agent`: one for each of [`KEYS`], and a few of its own.
#[derive(Clone, Debug, Default)]
pub(crate) struct AgentArgs {
    flags: BTreeMap<&'static str, Raw>,
    config: Option<PathBuf>,
    mode: Option<Mode>,
    task: Option<Task>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Task {
    PrintConfig,
}

impl Args for AgentArgs {
    fn augment_args(command: Command) -> Command {
        let own = [
            Arg::new("config")
                .long("config")
                .value_name("PATH")
                .value_parser(value_parser!(PathBuf))
                .overrides_with("config")
                .help(
                    "Configuration file (YAML, JSON or TOML) (default: cronclave.yml, dkron.yml)",
                ),
            Arg::new("dev").long("dev").action(ArgAction::SetTrue).overrides_with("dev").help(
                "Run a single server on loopback with a temporary data directory, for trying \
                     it out",
            ),
            Arg::new("print-config")
                .long("print-config")
                .action(ArgAction::SetTrue)
                .overrides_with("print-config")
                .help("Print each setting with its value and the source of the value, and exit"),
        ];
        command.args(own).args(KEYS.iter().filter_map(flag))
    }

    fn augment_args_for_update(command: Command) -> Command {
        Self::augment_args(command)
    }
}

impl FromArgMatches for AgentArgs {
    fn from_arg_matches(matches: &ArgMatches) -> Result<Self, clap::Error> {
        let mut args = Self::default();
        args.update_from_arg_matches(matches)?;
        Ok(args)
    }

    fn update_from_arg_matches(&mut self, matches: &ArgMatches) -> Result<(), clap::Error> {
        self.config = matches.get_one::<PathBuf>("config").cloned();
        self.mode = matches.get_flag("dev").then_some(Mode::Dev);
        self.task = matches.get_flag("print-config").then_some(Task::PrintConfig);
        for key in KEYS.iter().filter(|key| key.standing != Standing::NotBuiltNoFlag) {
            let Some(values) = matches.get_many::<String>(key.name) else { continue };
            let raw = if key.kind == Kind::Tags {
                Raw::List(values.cloned().collect())
            } else if key.kind.is_list() {
                Raw::List(values.flat_map(|text| split_list(text)).collect())
            } else {
                Raw::Text(values.cloned().next_back().unwrap_or_default())
            };
            self.flags.insert(key.name, raw);
        }
        Ok(())
    }
}

fn flag(key: &'static Key) -> Option<Arg> {
    let arg = Arg::new(key.name).long(key.name);
    let arg = match key.standing {
        Standing::Built => arg,
        Standing::NotBuilt | Standing::Needless => {
            arg.hide_short_help(true).help_heading("Dkron flags without effect")
        }
        Standing::NotBuiltNoFlag => return None,
    };
    let arg = match key.kind {
        // `--server` and `--server=false`, but not `--server false`, as in Dkron.
        Kind::Switch => arg
            .num_args(0..=1)
            .require_equals(true)
            .default_missing_value("true")
            .value_name("BOOL")
            .value_parser(|text: &str| values::boolean(text).map(|flag| flag.to_string())),
        Kind::Text | Kind::Zone => arg.value_name("TEXT"),
        Kind::Number => arg.value_name("NUMBER"),
        Kind::Duration | Kind::Timeout => arg.value_name("DURATION"),
        Kind::List | Kind::AllowList => arg.value_name("ENTRY"),
        Kind::Tags => arg.value_name("KEY=VALUE"),
    };
    let arg = match key.kind.is_list() {
        true => arg.action(ArgAction::Append),
        false => arg.action(ArgAction::Set).overrides_with(key.name),
    };
    let help = match key.default {
        "" => key.help.to_owned(),
        default => format!("{} (default: {default})", key.help),
    };
    let more = &key.more;
    let arg = if more.is_empty() { arg } else { arg.long_help(format!("{help}\n{more}")) };
    Some(arg.help(help))
}

/// Reads and checks the settings, starts logging, and calls `start`.
pub(crate) fn run(
    args: AgentArgs,
    start: impl FnOnce(AgentConfig) -> Result<(), ExitError>,
) -> Result<(), ExitError> {
    let mode = args.mode.unwrap_or(Mode::Normal);
    // The temporary directory is removed when this is dropped, after the agent has stopped.
    let scratch = match mode {
        Mode::Normal => None,
        Mode::Dev => Some(scratch_directory()?),
    };
    let mut sources = sources(args.clone(), environment());
    sources.dev = scratch.as_ref().map(|dir| dev_settings(dir.path())).transpose()?;
    let settings = sources.gather()?;
    let level = Arc::new(OnceLock::<LogHandle>::new());
    let reload = reload(sources, Arc::clone(&level));
    let built = agent_config::build(&settings, &surroundings(), mode, reload);
    match args.task {
        Some(Task::PrintConfig) => {
            // The table is printed before errors, because it shows where a wrong value came from.
            say(&print_config::table(&settings, built.as_ref().ok()));
            for warning in &built?.warnings {
                super::complain(&format!("warning: {warning}\n"));
            }
            Ok(())
        }
        None => {
            let mut config = built?;
            if config.zone_origin == ZoneOrigin::Unknown
                && let Some(zone) =
                    machine_timezone::of_machine(std::env::var("TZ").ok().as_deref())
            {
                config.zone_origin = ZoneOrigin::Machine(zone);
            }
            let log = logging::init(config.log_level, config.log_format);
            // Set only here, so this cannot fail.
            let _ = level.set(log);
            start(config)
        }
    }
}

fn sources(args: AgentArgs, env: BTreeMap<String, String>) -> Sources {
    let named = CONFIG_VARIABLES.iter().find_map(|name| env.get(*name).filter(|t| !t.is_empty()));
    let config = args.config.or_else(|| named.map(PathBuf::from));
    let home = env.get("HOME").filter(|home| !home.is_empty()).map(PathBuf::from);
    let directories = config_file::directories(home.as_deref());
    Sources { flags: args.flags, env, config, directories, dev: None }
}

/// Returns the environment variables that are valid UTF-8.
fn environment() -> BTreeMap<String, String> {
    let all = std::env::vars_os();
    all.filter_map(|(k, v)| Some((k.into_string().ok()?, v.into_string().ok()?))).collect()
}

/// Returns the data directory that an agent started here without flags would use.
pub(super) fn data_dir() -> Option<PathBuf> {
    let settings = sources(AgentArgs::default(), environment()).gather().ok()?;
    Some(PathBuf::from(settings.data_dir.text()))
}

/// Returns data directory and addresses of an agent that is started here with these flags.
pub(super) fn place(args: AgentArgs) -> Result<Place, ExitError> {
    agent_config::place(&sources(args, environment()).gather()?, &surroundings())
}

/// Returns a function that reads the settings again. Only the configuration file can have changed.
fn reload(sources: Sources, log: Arc<OnceLock<LogHandle>>) -> Reload {
    Reload::new(move || {
        let settings = sources.gather()?;
        let (log_level, tags) = (settings.log_level.get()?, agent_config::tags(&settings)?);
        if let Some(log) = log.get() {
            log.set_level(log_level);
        }
        let warnings = agent_config::warnings(&settings);
        Ok(Reloaded { tags, log_level, config_file: settings.file, warnings })
    })
}

fn surroundings() -> Surroundings {
    let host_name = match nix::unistd::gethostname() {
        Ok(name) => name.into_string().map_err(|_| "it is not valid UTF-8".to_owned()),
        Err(cause) => Err(cause.to_string()),
    };
    let interfaces = addr::interfaces().map_err(|cause| cause.to_string());
    Surroundings { interfaces, host_name, places: places(), resolve, route }
}

/// Directories from which an agent may have been started before: the home directory (by hand), `/`
/// (by systemd), the directory of the program, and the parents of the current one.
fn places() -> Vec<PathBuf> {
    let home = std::env::var_os("HOME").filter(|home| !home.is_empty()).map(PathBuf::from);
    let account = nix::unistd::User::from_uid(nix::unistd::Uid::effective()).ok().flatten();
    let program = std::env::current_exe().ok().and_then(|path| Some(path.parent()?.to_owned()));
    let here = std::env::current_dir().unwrap_or_default();
    let above = here.ancestors().skip(1).map(Path::to_owned);
    let named = [home, account.map(|account| account.dir), program, Some(PathBuf::from("/"))];
    named.into_iter().flatten().chain(above).collect()
}

fn resolve(host: &str) -> io::Result<Vec<IpAddr>> {
    Ok((host, 0).to_socket_addrs()?.map(|addr| addr.ip()).collect())
}

/// Returns the local address that the routing table selects for `to`. Connecting a UDP socket sends
/// nothing.
fn route(to: SocketAddr) -> io::Result<IpAddr> {
    let any: IpAddr = match to {
        SocketAddr::V4(_) => Ipv4Addr::UNSPECIFIED.into(),
        SocketAddr::V6(_) => Ipv6Addr::UNSPECIFIED.into(),
    };
    let socket = UdpSocket::bind((any, 0))?;
    socket.connect(to)?;
    Ok(socket.local_addr()?.ip())
}

fn scratch_directory() -> Result<tempfile::TempDir, ExitError> {
    tempfile::Builder::new().prefix("cronclave-dev-").tempdir().map_err(|cause| {
        ExitError::Environment(format!("cannot create a temporary directory: {cause}"))
    })
}

/// The settings that `--dev` implies, unless they are set.
fn dev_settings(data_dir: &Path) -> Result<Settings, ExitError> {
    let no_port = |cause: io::Error| {
        ExitError::Environment(format!("cannot find a free port on 127.0.0.1: {cause}"))
    };
    let http = free_port(HTTP_PORT, &[]).map_err(no_port)?;
    let peers = free_port(PEER_PORT, &[http]).map_err(no_port)?;
    let gossip = free_port(GOSSIP_PORT, &[http, peers]).map_err(no_port)?;
    let mut dev = Settings::default();
    dev.server.imply(true);
    dev.bootstrap_expect.imply(1);
    dev.data_dir.imply(data_dir.display());
    dev.bind_addr.imply(format!("127.0.0.1:{gossip}"));
    dev.rpc_port.imply(peers);
    dev.http_addr.imply(format!("127.0.0.1:{http}"));
    dev.profile.imply("local");
    Ok(dev)
}

/// Returns the port `wanted` if it is free on loopback for TCP and UDP, else another free port.
fn free_port(wanted: u16, taken: &[u16]) -> io::Result<u16> {
    let mut wanted = wanted;
    let mut cause = io::Error::from(io::ErrorKind::AddrInUse);
    for _ in 0..PORT_TRIES_MAX {
        let both = TcpListener::bind((Ipv4Addr::LOCALHOST, wanted)).and_then(|listener| {
            let port = listener.local_addr()?.port();
            UdpSocket::bind((Ipv4Addr::LOCALHOST, port)).map(|_| port)
        });
        match both {
            Ok(port) if !taken.contains(&port) => return Ok(port),
            Ok(_) => {}
            Err(error) => cause = error,
        }
        wanted = 0;
    }
    Err(cause)
}

#[cfg(test)]
mod tests {
    use cronclave_config::LogLevel;

    use super::*;

    #[test]
    fn a_taken_port_is_not_offered_again() {
        let first = TcpListener::bind((Ipv4Addr::LOCALHOST, 0)).unwrap();
        let port = first.local_addr().unwrap().port();
        let other = free_port(port, &[]).unwrap();
        assert_ne!(other, port);
    }

    #[test]
    fn a_reload_reads_the_file_again_and_keeps_flags_and_variables() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("own.yml");
        std::fs::write(&path, "log-level: warn\ntags: {a: b}\nregion: here\n").unwrap();
        let args = AgentArgs { config: Some(path.clone()), ..AgentArgs::default() };
        let env = BTreeMap::from([("DKRON_REGION".to_owned(), "there".to_owned())]);
        let handle = reload(sources(args, env), Arc::new(OnceLock::new()));
        let first = handle.read().unwrap();
        assert_eq!((first.log_level, &*first.tags["a"]), (LogLevel::Warn, "b"));
        assert_eq!(first.config_file.as_deref(), Some(&*path));
        std::fs::write(&path, "log-level: debug\ntags: {a: c}\nregion: here\nx: 1\n").unwrap();
        let second = handle.read().unwrap();
        assert_eq!((second.log_level, &*second.tags["a"]), (LogLevel::Debug, "c"));
        assert_eq!(second.tags["region"], "there");
        assert_eq!(second.warnings.len(), 1, "{:?}", second.warnings);
        std::fs::write(&path, "tags: [\n").unwrap();
        assert_eq!(handle.read().unwrap_err().code(), 1);
    }

    #[test]
    fn the_file_is_named_by_flag_before_variable() {
        let env = |names: &[&str]| {
            names.iter().map(|name| ((*name).to_owned(), format!("/{name}"))).collect()
        };
        let args = || AgentArgs::default();
        let found = sources(args(), env(&["DKRON_CONFIG", "HOME"]));
        assert_eq!(found.config, Some("/DKRON_CONFIG".into()));
        assert!(found.directories.contains(&"/HOME/.dkron".into()));
        let found = sources(args(), env(&CONFIG_VARIABLES));
        assert_eq!(found.config, Some("/CRONCLAVE_CONFIG".into()));
        let args = AgentArgs { config: Some("/flag".into()), ..args() };
        assert_eq!(sources(args, env(&CONFIG_VARIABLES)).config, Some("/flag".into()));
    }
}
