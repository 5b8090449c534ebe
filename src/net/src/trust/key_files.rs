//! The directory `trust` of a node: [`KeyFiles`].
//!
//! | file | on | contents |
//! |---|---|---|
//! | `secret` | servers | the key in use, unless that is `encrypt` and was never rotated |
//! | `keys/ID`, `keys/ring.json` | servers | after a rotation: each key, and which are accepted |
//! | `node.key` | nodes that have joined | the private key, which stays at a renewal |
//! | `node.pem`, `ca.pem`, `gossip`, `given.json` | agents | what a server has last given |
//! | `join`, `server`, `servers` | nodes that have joined | addresses of servers |
//! | `checksums/NAME` | all | the CRC-32C of each key or certificate, to correct a wrong bit |
//!
//! No peer can replace a damaged key, because it would not know whom it gives the key to. A file
//! that differs in more than a bit is taken as it is: operators and older versions replace files.
//!
//! Each file is replaced at once. A server changes its keys with `ring.json` alone. An agent that
//! crashes between two files can still ask for all of them again, which it does at each start.

use std::fs::{self, File};
use std::io::{ErrorKind, Write as _};
use std::path::{Path, PathBuf};
use std::sync::Arc;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use crc32c::crc32c;
use cronclave_base::codec::flipped_bit;
use cronclave_process::system;
use cronclave_scheduler::state::key_ring::{KEYS_MAX, KeyId, KeySet};
use rcgen::{KeyPair, PKCS_ED25519};
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};

use super::authority::{Authority, Role};
use super::join_messages::JoinGrant;
use super::{CA_FILE, CERT_FILE, KEY_FILE, SECRET_FILE, TRUST_DIR, TrustError, at, unusable};

const GOSSIP_FILE: &str = "gossip";
const GIVEN_FILE: &str = "given.json";
const RING_FILE: &str = "keys/ring.json";

/// Gossip address of the server that has admitted the node. Empty on an agent that has dialed out.
const JOIN_FILE: &str = "join";

/// Peer address of one server, for versions before 0.6.0, and those of all, newest first.
const SERVER_FILE: &str = "server";
const SERVERS_FILE: &str = "servers";

/// The most addresses of servers that are kept.
const SERVERS_MAX: usize = 16;

/// The longest file in which a wrong bit is searched.
const CORRECTED_LEN_MAX: usize = 16 << 10;

/// The keys of the cluster, on a node that has them.
#[derive(Clone, Debug)]
pub(super) struct HeldKeys {
    pub(super) set: KeySet,
    /// All keys, newest first. Those of `set` are among them.
    pub(super) all: Vec<Arc<Authority>>,
}

impl HeldKeys {
    pub(super) fn only(key: Authority) -> Self {
        Self { set: KeySet { in_use: key.id(), also: None }, all: vec![Arc::new(key)] }
    }

    pub(super) fn get(&self, id: KeyId) -> Result<&Arc<Authority>, TrustError> {
        let key = self.all.iter().find(|it| it.id() == id);
        key.ok_or_else(|| TrustError::Unusable(format!("this server does not have the key {id}")))
    }
}

#[derive(Serialize, Deserialize)]
struct StoredRing {
    set: KeySet,
    /// All keys that this server has ever had, newest first.
    all: Vec<KeyId>,
}

/// What an agent stores beside the files of versions before 0.6.0.
#[derive(Default, Serialize, Deserialize)]
pub(super) struct StoredGiven {
    pub(super) set: Option<KeySet>,
    /// Further keys that decrypt gossip.
    pub(super) gossip_also: Vec<[u8; 32]>,
    /// The key in the setting `encrypt`, in whose place the agent has got a certificate.
    pub(super) replaces: Option<KeyId>,
}

/// The directory `trust`. See the [module](self).
#[derive(Debug)]
pub(super) struct KeyFiles(pub(super) PathBuf);

impl KeyFiles {
    pub(super) fn of(data_dir: &Path) -> Self {
        Self(data_dir.join(TRUST_DIR))
    }

    /// Corrects wrong bits on the disk, and adds missing checksums, as far as it can write.
    pub(super) fn repair(&self) {
        for dir in ["", "keys/"] {
            for entry in fs::read_dir(self.0.join(dir)).into_iter().flatten().flatten() {
                let name = format!("{dir}{}", entry.file_name().display());
                if let Ok(Some(text)) = self.read(&name) {
                    drop(self.write(&name, &text));
                }
            }
        }
    }

    pub(super) fn secret(&self) -> Result<Option<Authority>, TrustError> {
        self.read(SECRET_FILE)?.map(Authority::of_text).transpose()
    }

    pub(super) fn keep_secret(&self, key: &Authority) -> Result<(), TrustError> {
        self.write(SECRET_FILE, &key.secret_text())
    }

    /// Returns the keys to which rotations have led from `first`.
    pub(super) fn successors(&self, first: Authority) -> Result<HeldKeys, TrustError> {
        let ring = self.read_json::<StoredRing>(RING_FILE)?;
        let Some(ring) = ring.filter(|it| it.all.contains(&first.id())) else {
            return Ok(HeldKeys::only(first));
        };
        let mut all = Vec::new();
        // The operator may have deleted retired keys.
        for id in ring.all.iter().take(KEYS_MAX) {
            let key = self.read(&format!("keys/{id}"))?.map(Authority::of_text).transpose()?;
            all.extend(key.map(Arc::new));
        }
        Ok(HeldKeys { set: ring.set, all })
    }

    pub(super) fn keep_keys(&self, keys: &HeldKeys) -> Result<(), TrustError> {
        for key in &keys.all {
            self.write(&format!("keys/{}", key.id()), &key.secret_text())?;
        }
        let mut all: Vec<KeyId> = keys.all.iter().map(|it| it.id()).collect();
        let earlier = self.read_json::<StoredRing>(RING_FILE)?.into_iter().flat_map(|it| it.all);
        all.extend(earlier.filter(|id| keys.get(*id).is_err()));
        self.write_json(RING_FILE, &StoredRing { set: keys.set, all })?;
        self.keep_secret(keys.get(keys.set.in_use)?)
    }

    /// Returns the private key of this node. A new one is stored before any server hears of it.
    pub(super) fn node_key(&self) -> Result<KeyPair, TrustError> {
        let fail = |error| unusable("trust/node.key")(&error);
        if let Some(stored) = self.read(KEY_FILE)? {
            return KeyPair::from_pem(&stored).map_err(fail);
        }
        let key = KeyPair::generate_for(&PKCS_ED25519).map_err(fail)?;
        self.write(KEY_FILE, &key.serialize_pem()).map(|()| key)
    }

    pub(super) fn has_certificate(&self) -> bool {
        self.0.join(CERT_FILE).exists()
    }

    pub(super) fn given(&self) -> Result<StoredGiven, TrustError> {
        Ok(self.read_json(GIVEN_FILE)?.unwrap_or_default())
    }

    pub(super) fn gossip_key(&self) -> Result<Vec<u8>, TrustError> {
        let path = self.0.join(GOSSIP_FILE);
        let key = STANDARD.decode(fs::read_to_string(&path).map_err(at(&path))?.trim());
        key.map_err(|_| unusable("gossip key")(&"it is not base64"))
    }

    pub(super) fn keep_given(
        &self,
        given: &JoinGrant,
        replaces: Option<KeyId>,
    ) -> Result<(), TrustError> {
        // The caller reads `node.key` next.
        self.repair();
        let authorities =
            [&given.authority].into_iter().chain(given.also.iter().map(|it| &it.authority));
        self.write(GOSSIP_FILE, &STANDARD.encode(given.gossip))?;
        self.write(CA_FILE, &authorities.map(|it| pem(it)).collect::<String>())?;
        // With this file the node has been admitted, and with the next it claims to have the keys.
        self.write(CERT_FILE, &pem(&given.cert))?;
        let gossip_also = given.also.iter().map(|it| it.gossip).collect();
        self.write_json(GIVEN_FILE, &StoredGiven { set: given.set, gossip_also, replaces })
    }

    pub(super) fn keep_gossip_addr(&self, addr: &str) -> Result<(), TrustError> {
        self.write(JOIN_FILE, addr)
    }

    /// Returns the peer addresses `first`, followed by the stored ones.
    pub(super) fn servers(&self, first: &[String]) -> Vec<String> {
        let stored = [SERVERS_FILE, SERVER_FILE].map(|it| self.read(it).ok().flatten());
        let mut all = first.to_vec();
        for addr in stored.iter().flatten().flat_map(|it| it.split_whitespace()) {
            if all.len() < SERVERS_MAX && all.iter().all(|it| it != addr) {
                all.push(addr.to_owned());
            }
        }
        all
    }

    pub(super) fn keep_servers(&self, servers: &[String]) -> Result<(), TrustError> {
        self.write(SERVERS_FILE, &self.servers(servers).join("\n"))?;
        servers.first().map_or(Ok(()), |first| self.write(SERVER_FILE, first))
    }

    fn read(&self, name: &str) -> Result<Option<String>, TrustError> {
        let path = self.0.join(name);
        let mut bytes = match fs::read(&path) {
            Err(error) if error.kind() == ErrorKind::NotFound => return Ok(None),
            read => read.map_err(at(&path))?,
        };
        let sum = fs::read_to_string(self.0.join(checksum_file(name)));
        if sum.ok().and_then(|it| it.parse().ok()).is_some_and(|sum| correct(&mut bytes, sum)) {
            tracing::warn!(path = %path.display(), "corrected a wrong bit: check the disk");
        }
        std::io::read_to_string(&*bytes).map(Some).map_err(at(&path))
    }

    fn read_json<T: DeserializeOwned>(&self, name: &str) -> Result<Option<T>, TrustError> {
        let value = self.read(name)?.map(|text| serde_json::from_str(&text)).transpose();
        value.map_err(|error| at(&self.0.join(name))(error.into()))
    }

    fn write_json(&self, name: &str, value: &impl Serialize) -> Result<(), TrustError> {
        self.write(name, &serde_json::to_string(value).map_err(|error| unusable(name)(&error))?)
    }

    fn write(&self, name: &str, text: &str) -> Result<(), TrustError> {
        self.replace(name, text)?;
        // Two addresses often differ in one bit, and a node learns them again.
        if [JOIN_FILE, SERVER_FILE, SERVERS_FILE].contains(&name) {
            return Ok(());
        }
        // A full disk must not stop a node that has all its keys.
        let sum = checksum_file(name);
        if self.replace(&sum, &crc32c(text.as_bytes()).to_string()).is_err() {
            drop(fs::remove_file(self.0.join(sum)));
        }
        Ok(())
    }

    /// Replaces a file that only its owner may read, if it differs, and syncs it.
    fn replace(&self, name: &str, text: &str) -> Result<(), TrustError> {
        if fs::read(self.0.join(name)).is_ok_and(|old| old == text.as_bytes()) {
            return Ok(());
        }
        let (path, new) = (self.0.join(name), self.0.join(format!("{name}.new")));
        let dir = path.parent().unwrap_or(&self.0);
        system::create_private_dir(dir).map_err(at(dir))?;
        let mut file = system::create_private_file(&new).map_err(at(&new))?;
        file.write_all(text.as_bytes()).and_then(|()| file.sync_all()).map_err(at(&new))?;
        fs::rename(&new, &path).map_err(at(&path))?;
        // The directories below the data directory may be new as well.
        let mut dirs = dir.ancestors().take(1 + name.split('/').count());
        dirs.try_for_each(|dir| {
            File::open(dir.join(".")).and_then(|it| it.sync_all()).map_err(at(dir))
        })
    }
}

fn checksum_file(name: &str) -> String {
    format!("checksums/{}", name.replace('/', "-"))
}

/// Flips the bit that gives `bytes` the checksum `sum`. Returns whether there is one.
fn correct(bytes: &mut [u8], sum: u32) -> bool {
    bytes.len() <= CORRECTED_LEN_MAX && flipped_bit::correct(bytes, |it| crc32c(it) == sum)
}

fn pem(der: &[u8]) -> String {
    let lines = STANDARD.encode(der);
    let lines = lines.as_bytes().chunks(64).map(String::from_utf8_lossy).collect::<Vec<_>>();
    format!("-----BEGIN CERTIFICATE-----\n{}\n-----END CERTIFICATE-----\n", lines.join("\n"))
}

/// Returns the server through which a node has joined with a token for this role: its gossip
/// address, or only its host if an older version has stored no more.
pub fn joined_at(data_dir: &Path, role: Role) -> Option<String> {
    let read = |name| KeyFiles::of(data_dir).read(name).ok().flatten();
    read(if role == Role::Server { SECRET_FILE } else { CERT_FILE })?;
    let host = || Some(read(SERVER_FILE)?.rsplit_once(':')?.0.to_owned());
    read(JOIN_FILE).or_else(host).filter(|addr| !addr.is_empty())
}

/// Returns the key that a server uses if its settings or `trust/secret` have `first`.
#[doc(hidden)]
pub fn key_in_use(data_dir: &Path, first: Authority) -> Result<Arc<Authority>, TrustError> {
    let keys = KeyFiles::of(data_dir).successors(first)?;
    keys.get(keys.set.in_use).cloned()
}
