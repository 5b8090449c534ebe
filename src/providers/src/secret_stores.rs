//! Reads secrets from stores outside of the cluster, and caches them: [`SecretStores`].
//!
//! A store that fails ends the search: the next one might have another value for the same name.

#[cfg(feature = "aws")]
pub mod aws;
pub mod vault;

use std::collections::BTreeMap;
use std::fmt;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use cronclave_base::codec::text_encoding::plain;
use serde_json::{Map, Value};
use tokio::sync::OnceCell;
use tokio::time::{Instant, timeout};

#[cfg(feature = "aws")]
use self::aws::AwsStore;
use self::vault::VaultStore;
use super::lookup_program::LookupProgram;

/// Timeout for reading an entry from a store, with login and retries.
const TIMEOUT: Duration = Duration::from_secs(20);

/// Number of entries in the cache. It is emptied when it is full.
const CACHED_MAX: usize = 10_000;

/// A store of secrets.
pub enum Store {
    /// HashiCorp Vault.
    Vault(Box<VaultStore>),
    /// AWS Secrets Manager.
    #[cfg(feature = "aws")]
    SecretsManager(Box<AwsStore>),
    /// The Parameter Store of AWS Systems Manager.
    #[cfg(feature = "aws")]
    Parameters(Box<AwsStore>),
    /// A program of the operator, which prints the secret.
    Program(LookupProgram),
}

/// The text of an entry, or `None` if the store has no such entry.
type Read = Result<Option<String>, String>;

/// A read with its time. All runs that need the entry meanwhile wait for the same read.
type Cached = Arc<OnceCell<(Instant, Read)>>;

/// The stores of a node, in the order in which they are asked.
#[derive(Default)]
pub struct SecretStores {
    stores: Vec<Store>,
    cached_for: Duration,
    /// Whole entries by store and name, so that their fields change together.
    cache: Mutex<BTreeMap<(&'static str, String), Cached>>,
}

impl fmt::Debug for SecretStores {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_list().entries(self.stores.iter().map(Store::title)).finish()
    }
}

impl SecretStores {
    /// Returns these stores, whose answers are used for the time `cached_for`.
    pub fn new(stores: Vec<Store>, cached_for: Duration) -> Self {
        Self { stores, cached_for, cache: Mutex::default() }
    }

    /// Returns the value of a secret from the first store that has it.
    ///
    /// # Errors
    /// If a store fails, with its reason. If none has the secret, `missing` and the stores.
    pub async fn find(&self, name: &str, missing: String) -> Result<String, String> {
        for store in &self.stores {
            let failed =
                |why| format!("cannot read the secret {name} from {}: {why}", store.title());
            let (entry, field) = store.split(name);
            if let Some(text) = self.read(store, entry).await.map_err(failed)? {
                let is_object = field.is_some() || matches!(store, Store::Vault(_));
                return if is_object { field_of(&text, field).map_err(failed) } else { Ok(text) };
            }
        }
        Err(self.stores.iter().fold(missing, |text, it| format!("{text}, nor in {}", it.title())))
    }

    async fn read(&self, store: &Store, entry: &str) -> Read {
        let cached = {
            let mut cache = self.cache.lock().expect("no holder of this lock panics");
            if cache.len() >= CACHED_MAX {
                cache.clear();
            }
            let cached = cache.entry((store.title(), entry.to_owned())).or_default();
            if cached.get().is_some_and(|(at, it)| it.is_err() || at.elapsed() >= self.cached_for) {
                *cached = Cached::default();
            }
            Arc::clone(cached)
        };
        let read = || async {
            let read = timeout(TIMEOUT, store.read(entry)).await;
            (Instant::now(), read.unwrap_or_else(|_| Err(format!("no answer within {TIMEOUT:?}"))))
        };
        cached.get_or_init(read).await.1.clone()
    }
}

impl Store {
    fn title(&self) -> &'static str {
        match self {
            Self::Vault(_) => "Vault",
            #[cfg(feature = "aws")]
            Self::SecretsManager(_) => "AWS Secrets Manager",
            #[cfg(feature = "aws")]
            Self::Parameters(_) => "AWS Parameter Store",
            Self::Program(_) => "secrets-exec",
        }
    }

    /// Splits `db.password` into an entry and a field, if the entries of this store have fields.
    fn split<'a>(&self, name: &'a str) -> (&'a str, Option<&'a str>) {
        let parts = name.split_once('.').map_or((name, None), |(entry, it)| (entry, Some(it)));
        match self {
            Self::Vault(_) => parts,
            #[cfg(feature = "aws")]
            Self::SecretsManager(_) => parts,
            #[cfg(feature = "aws")]
            Self::Parameters(_) => (name, None),
            Self::Program(_) => (name, None),
        }
    }

    async fn read(&self, entry: &str) -> Read {
        match self {
            Self::Vault(vault) => vault.read(entry).await,
            #[cfg(feature = "aws")]
            Self::SecretsManager(aws) => aws.secret(entry).await,
            #[cfg(feature = "aws")]
            Self::Parameters(aws) => aws.parameter(entry).await,
            Self::Program(program) => {
                let text = without_line_end(&program.output(&[entry]).await?)?;
                Ok(Some(text).filter(|text| !text.is_empty()))
            }
        }
    }
}

/// Returns the text of a file or an output, without the line break at its end.
pub fn without_line_end(bytes: &[u8]) -> Result<String, String> {
    let bytes = plain(bytes);
    let text = str::from_utf8(&bytes).map_err(|_| "it is not a text in UTF-8 or UTF-16")?;
    let line = text.strip_suffix('\n').unwrap_or(text);
    Ok(line.strip_suffix('\r').unwrap_or(line).to_owned())
}

/// Returns a field of a JSON object. Without a name that is its only field, or the field `value`.
fn field_of(object: &str, name: Option<&str>) -> Result<String, String> {
    let fields: Map<String, Value> = serde_json::from_str(object)
        .map_err(|_| "the name after the dot is a field, but the entry is not a JSON object")?;
    let only = fields.values().next().filter(|_| name.is_none() && fields.len() == 1);
    let value = only.or_else(|| fields.get(name.unwrap_or("value"))).ok_or_else(|| {
        let names: Vec<&str> = fields.keys().map(String::as_str).collect();
        format!("expected one of these fields after a dot: {}", names.join(", "))
    })?;
    Ok(value.as_str().map_or_else(|| value.to_string(), str::to_owned))
}
