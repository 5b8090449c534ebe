//! Reads the operator's certificates again when their files change. cert-manager and certbot
//! replace them, and send no signal.

use std::os::unix::fs::MetadataExt as _;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use cronclave_config::AgentConfig;
use cronclave_net::tls::HttpCert;
use cronclave_net::trust::Trust;
use tokio::task::spawn_blocking;

/// Pause between two looks at the files. They are read when two looks agree, because a certificate
/// and its key are not written at the same moment.
const LOOK_EVERY: Duration = Duration::from_secs(2);

/// Inode, length and time of the last change of each file, behind its symbolic links.
type Version = Vec<(u64, u64, i64, i64)>;

/// Watches the certificates for HTTPS and for other nodes, as far as the settings name files.
pub(super) async fn watch(config: AgentConfig, trust: Arc<Trust>, http: Option<Arc<HttpCert>>) {
    let for_clients = async {
        if let Some(((cert, key), http)) = config.http_cert.zip(http) {
            watch_files(&[cert, key], move || http.reload()).await;
        }
    };
    let for_nodes = async {
        if let Some(files) = config.trust.files {
            let reload = move || trust.reload().map_err(|error| error.to_string());
            watch_files(&[files.cert, files.key, files.ca], reload).await;
        }
    };
    tokio::join!(for_clients, for_nodes);
}

async fn watch_files(
    paths: &[PathBuf],
    reload: impl Fn() -> Result<(), String> + Clone + Send + 'static,
) {
    let path = paths[0].display();
    // The first version is read too: it may be newer than the one with which the node has started.
    let (mut seen, mut loaded, mut failure) = (version(paths).await, None, None);
    loop {
        tokio::time::sleep(LOOK_EVERY).await;
        let before = std::mem::replace(&mut seen, version(paths).await);
        if seen.is_none() || seen != before || seen == loaded {
            continue;
        }
        let Ok(result) = spawn_blocking(reload.clone()).await else { return };
        match &result {
            Ok(()) if loaded.is_some() => tracing::info!(%path, "read the new certificate"),
            Err(error) if failure.as_ref() != Some(error) => {
                tracing::warn!(error, "cannot read the new certificate: the old one stays in use");
            }
            Ok(()) | Err(_) => {}
        }
        failure = result.err();
        if failure.is_none() {
            loaded = before;
        }
    }
}

/// Returns `None` if a file is missing, or is a pipe, which cannot be read again.
async fn version(paths: &[PathBuf]) -> Option<Version> {
    let of_file = |path: PathBuf| {
        let it = path.metadata().ok()?;
        it.is_file().then(|| (it.ino(), it.len(), it.ctime(), it.ctime_nsec()))
    };
    let paths = paths.to_vec();
    spawn_blocking(move || paths.into_iter().map(of_file).collect()).await.ok()?
}
