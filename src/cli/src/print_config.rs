//! `--print-config`: prints each setting with its value and the source of the value.

use std::collections::BTreeMap;
use std::fmt::Write as _;

use cronclave_config::AgentConfig;
use cronclave_config::settings::{Found, Raw, Settings, Standing};
use cronclave_formats::setting_values::MASK;
use cronclave_jobs::executors::redact::without_password;

use crate::agent_config::without_secrets;

/// Values that are longer than this do not widen their column.
const VALUE_WIDTH_MAX: usize = 48;

/// Returns a table with three columns. Settings without function are listed only if they were set.
/// If `config` is known, the table shows the resulting value instead of a template or an empty
/// default.
pub(crate) fn table(settings: &Settings, config: Option<&AgentConfig>) -> String {
    let resolved = config.map(|config| {
        [
            (settings.node_name.key.name, config.node_name.to_string()),
            (settings.data_dir.key.name, config.data_dir.display().to_string()),
            (settings.bind_addr.key.name, config.bind.to_string()),
            (settings.advertise_addr.key.name, config.advertise.to_string()),
            (settings.advertise_rpc_port.key.name, config.advertise_rpc_port.to_string()),
            (settings.http_addr.key.name, config.http_addr.to_string()),
        ]
    });
    let mut resolved = resolved.map(BTreeMap::from).unwrap_or_default();
    let mut rows = Vec::new();
    for setting in settings.iter() {
        if setting.key.standing == Standing::Built || setting.origin.is_some() {
            let value = resolved.remove(setting.key.name).unwrap_or_else(|| shown(setting));
            let value = if value.is_empty() { "-" } else { &value }.replace(char::is_control, "?");
            rows.push((setting.key.name, value, setting.source()));
        }
    }
    let names = rows.iter().map(|row| row.0.len()).max().unwrap_or(0);
    let len = |text: &str| text.chars().count();
    let values = rows.iter().map(|row| len(&row.1)).filter(|&len| len <= VALUE_WIDTH_MAX).max();
    let values = values.unwrap_or(0);
    let mut out = String::new();
    for (name, value, origin) in rows {
        writeln!(out, "{name:names$}  {value:values$}  {origin}").expect("a String takes all");
    }
    out
}

/// Returns the value without secrets.
fn shown(setting: &Found) -> String {
    let parts: Vec<String> = match &setting.value {
        value if setting.key.is_secret && !value.is_empty() => return MASK.to_owned(),
        Raw::Text(text) => return without_password(text).into_owned(),
        Raw::List(list) => list.iter().map(|entry| without_secrets(entry)).collect(),
        Raw::Map(map) => map.iter().map(|(key, value)| format!("{key}={value}")).collect(),
    };
    parts.join(", ")
}
