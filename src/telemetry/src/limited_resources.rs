//! Resources of a node that can run out: its certificates, and the space for the execution history.

use std::sync::{Arc, Mutex, PoisonError};

use cronclave_core::node::problems::Upkeep;
use cronclave_handle::counters::Gauge;
use cronclave_net::tls::HttpCert;
use cronclave_net::trust::Trust;
use cronclave_schedule::id::JobName;

/// Resources of a node that can run out.
#[derive(Debug, Default)]
pub struct LimitedResources {
    /// Certificates for peers.
    pub peers: Arc<Trust>,
    /// Certificate for HTTPS clients.
    pub https: Option<Arc<HttpCert>>,
    /// Size of the execution history. An agent has none.
    pub history: Option<HistorySize>,
    /// Jobs that restricted roles may have saved and that are not confined, as last found.
    pub unconfined: Mutex<Arc<[JobName]>>,
}

/// Size of the execution history.
#[derive(Debug)]
pub struct HistorySize {
    /// Present size, in bytes.
    pub bytes: Arc<Gauge>,
    /// Largest size, in bytes.
    pub bytes_max: u64,
}

impl LimitedResources {
    /// Returns when each certificate expires, and how large the history is now.
    pub fn measure(&self) -> Upkeep {
        let https = self.https.as_ref().and_then(|cert| cert.end());
        let certificates = self.peers.end().into_iter().chain(https).collect();
        let history = self.history.as_ref().map(|size| (size.bytes.value(), size.bytes_max));
        let (encryption_step, key_mismatch) = (self.peers.unfinished_step(), self.peers.mismatch());
        Upkeep {
            certificates,
            history,
            encryption_step,
            key_mismatch,
            key_mismatches: self.peers.mismatches(),
            accepts_any_name: self.peers.accepts_any_name(),
            key_holders: self.peers.key_holders(),
            has_token_agents: self.peers.has_token_agents(),
            unconfined: Arc::clone(&self.unconfined.lock().unwrap_or_else(PoisonError::into_inner)),
        }
    }
}
