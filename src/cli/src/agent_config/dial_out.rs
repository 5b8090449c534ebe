//! Checks the settings of an agent that only dials out.

use cronclave_config::settings::{Found, Settings};
use cronclave_net::trust::Stance;
use cronclave_process::exit::ExitError;

use crate::agent_config::joins::Joins;

/// Returns whether `connect` is set, and rejects the settings that contradict it.
pub(super) fn is_chosen(
    settings: &Settings,
    joins: &Joins,
    warnings: &mut Vec<String>,
) -> Result<bool, ExitError> {
    let ignored = |setting: &Found, why: &str| {
        let (name, source) = (setting.key.name, setting.source());
        setting.is_set().then(|| format!("{name} (from {source}) is ignored, because {why}"))
    };
    if settings.connect.get()?.is_empty() {
        warnings.extend(ignored(&settings.connect_ca_file, "connect is not set"));
        return Ok(false);
    }
    let conflict = |other: &Found, advice: &str| {
        let (own, name, source) = (settings.connect.source(), other.key.name, other.source());
        Err(ExitError::Usage(format!(
            "connect (from {own}) cannot be used with {name} (from {source}): {advice}"
        )))
    };
    if settings.server.get()? {
        let advice = "only agents can dial out, since servers have to reach each other; use \
                      retry-join";
        return conflict(&settings.server, advice);
    }
    if !joins.targets().is_empty() {
        let other = if joins.join.is_empty() { &settings.retry_join } else { &settings.join };
        return conflict(other, "an agent either dials out or joins by gossip; remove one of them");
    }
    if settings.encrypt_mode.get()? != Stance::Require {
        let advice = "an agent that dials out always encrypts; set it to require";
        return conflict(&settings.encrypt_mode, advice);
    }
    let ports: [&Found; 4] = [
        &settings.bind_addr,
        &settings.advertise_addr,
        &settings.rpc_port,
        &settings.advertise_rpc_port,
    ];
    let why = "an agent with connect listens on no port";
    warnings.extend(ports.into_iter().filter_map(|setting| ignored(setting, why)));
    Ok(true)
}
