//! Chooses the certificate with which a server answers HTTPS: [`acceptor`].

use std::sync::Arc;

use cronclave_config::AgentConfig;
use cronclave_net::tls::pinned::AUTHORITY_FILE;
use cronclave_net::tls::{self, HttpCert};
use cronclave_net::trust::{ClusterCert, Trust};
use cronclave_process::exit::ExitError;
use cronclave_process::system::host_name;
use tokio_rustls::TlsAcceptor;
use tokio_rustls::rustls::pki_types::ServerName;

use super::advertised_name;

/// Returns the scheme of the server's URL.
pub(super) fn scheme(config: &AgentConfig) -> &'static str {
    if config.http_cert.is_some() || is_on(config) { "https" } else { "http" }
}

fn is_on(config: &AgentConfig) -> bool {
    config.server && matches!(config.settings().https.get(), Ok(true))
}

/// Returns the TLS settings of the API: with the operator's certificate in `files`, or else with
/// one from the cluster's authority.
pub(super) fn acceptor(
    config: &AgentConfig,
    trust: &Arc<Trust>,
    files: Option<Arc<HttpCert>>,
) -> Result<Option<TlsAcceptor>, ExitError> {
    let authority_file = config.data_dir.join(AUTHORITY_FILE);
    if files.is_some() || !is_on(config) {
        // Commands on this machine would trust nothing else. Mostly there is no such file.
        let _ = std::fs::remove_file(authority_file);
        return Ok(files.map(tls::acceptor));
    }
    let cert = ClusterCert::new(Arc::clone(trust), hosts(config), authority_file);
    let cert =
        cert.map_err(|cause| ExitError::Environment(format!("https is set, but {cause}")))?;
    let cert = Arc::new(cert);
    tokio::spawn(cert.keep_published());
    Ok(Some(tls::acceptor_of(cert)))
}

/// Returns the names and addresses by which clients may reach this server.
fn hosts(config: &AgentConfig) -> Vec<String> {
    let settings = config.settings();
    let ips = [config.advertise, config.bind, config.http_addr].map(|addr| addr.ip());
    let ips = ips.iter().filter(|ip| !ip.is_unspecified()).map(ToString::to_string);
    let addrs = [settings.advertise_addr.text(), settings.http_addr.text()].into_iter();
    let addrs = addrs.chain(config.retry_join.iter().map(String::as_str));
    let names = ["localhost", "127.0.0.1", "::1", config.node_name.as_str()].into_iter();
    let names = names.chain(addrs.filter_map(advertised_name::host_name));
    let names = names.chain(settings.https_names.list().iter().map(|name| name.trim()));
    let mut hosts: Vec<String> = names.map(str::to_owned).chain([host_name()]).chain(ips).collect();
    hosts = hosts.iter().map(|host| host.trim_end_matches('.').to_lowercase()).collect();
    hosts.retain(|host| ServerName::try_from(host.as_str()).is_ok());
    hosts.sort();
    hosts.dedup();
    hosts
}
