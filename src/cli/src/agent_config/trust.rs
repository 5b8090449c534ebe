//! The settings for encryption and authentication between nodes.

use std::path::PathBuf;

use cronclave_net::trust::{Names, TrustConfig, TrustFiles, parse_key};
use cronclave_process::exit::ExitError;

use crate::agent_config::Of;

/// Reads `encrypt`, `encrypt-mode`, `tls-*` and `join-token`.
pub(super) fn read(of: &Of<'_>) -> Result<TrustConfig, ExitError> {
    let key = key(of, "encrypt")?;
    let join_token = Some(of.text("join-token")).filter(|text| !text.is_empty());
    let join_token = join_token
        .map(|text| text.parse().map_err(|right| of.wrong_text("join-token", right)))
        .transpose()?;
    let path = |name: &str| Some(of.text(name)).filter(|text| !text.is_empty()).map(PathBuf::from);
    let parts = ["tls-cert-file", "tls-key-file", "tls-ca-file"];
    let names = if of.switch("tls-names")? { Names::Own } else { Names::None };
    let files = match parts.map(path) {
        [None, None, None] => None,
        [Some(cert), Some(key), Some(ca)] => Some(TrustFiles { cert, key, ca, names }),
        given => {
            let missing = parts.iter().zip(&given).find(|(_, path)| path.is_none());
            let name = missing.map_or(parts[0], |(name, _)| name);
            return Err(of.wrong_text(
                name,
                "a file: tls-cert-file, tls-key-file and tls-ca-file have to be set together",
            ));
        }
    };
    Ok(TrustConfig { key, files, join_token, stance: of.parsed("encrypt-mode")? })
}

/// Reads an encryption key, if the setting has one.
pub(super) fn key(of: &Of<'_>, name: &str) -> Result<Option<Vec<u8>>, ExitError> {
    of.optional(name).map(parse_key).transpose().map_err(|right| of.wrong_text(name, right))
}
