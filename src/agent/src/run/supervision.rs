//! The settings for the supervisors of a node, which let its runs survive a restart.

use cronclave_config::{AgentConfig, LogFormat, Mode};
use cronclave_disk::DataDir;
use cronclave_exec::Supervision;

/// Directory in the data directory with the sockets of supervisors and their saved results.
const SUPERVISORS_DIR: &str = "supervisors";

pub(super) fn of(config: &AgentConfig, data: &DataDir) -> Supervision {
    let mut supervision = Supervision::default();
    // The data of `--dev` is temporary, so no later start could take a run over.
    supervision.is_on =
        config.mode == Mode::Normal && matches!(config.settings().live_restore.get(), Ok(true));
    supervision.folder = data.path().join(SUPERVISORS_DIR);
    supervision.node_id = data.id().to_string();
    supervision.boot = Some(data.boot());
    supervision.log_level = config.log_level.to_string();
    supervision.log_format = match config.log_format {
        LogFormat::Text => "text",
        LogFormat::Json => "json",
        LogFormat::Journald => "journald",
    }
    .to_owned();
    supervision
}
