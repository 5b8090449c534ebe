//! Looks up the addresses of other nodes at a cloud provider, in Kubernetes or with a program:
//! [`Finder`].
//!
//! Entries of `retry-join` describe the source, as in Dkron and Consul:
//! `provider=aws tag_key=cron tag_value=prod`, `provider=k8s label_selector="app=cron"`, or
//! `exec=/opt/nodes --all`.
//!
//! **Left out on purpose**
//! - Further providers. Each has a program that prints addresses, and `exec` can run it.

#[cfg(feature = "aws")]
mod ec2;
mod pods;
mod program;

use std::collections::BTreeMap;
use std::net::{IpAddr, SocketAddr};
use std::pin::Pin;
use std::sync::Arc;
use std::time::Duration;

use cronclave_formats::setting_values::MASK;
use tokio::sync::Mutex;
use tokio::time::{Instant, timeout};

use self::pods::Pods;
use self::program::Program;

/// Shortest time between two queries: a node that is alone looks for others each second.
const ASK_EVERY: Duration = Duration::from_secs(10);

/// Timeout of a query.
const TIMEOUT: Duration = Duration::from_secs(20);

/// The key with which an entry of `retry-join` names a provider: `provider=aws`.
const PROVIDER: &str = "provider";

/// The key with which an entry of `retry-join` names a program: `exec=COMMAND`.
const PROGRAM: &str = "exec";

/// Keys whose values may be shown. Other values may be secret.
const SHOWN: [&str; 10] = [
    PROVIDER,
    "region",
    "tag_key",
    "tag_value",
    "addr_type",
    "service",
    "namespace",
    "label_selector",
    "field_selector",
    "host_network",
];

type Found = Result<Vec<SocketAddr>, String>;

/// Source of node addresses, from an entry of `retry-join`. Clones share the last result.
#[derive(Clone, Debug)]
pub struct Finder {
    port: u16,
    source: Source,
    last: Arc<Mutex<Option<(Instant, Found)>>>,
}

#[derive(Clone, Debug)]
enum Source {
    #[cfg(feature = "aws")]
    Aws(ec2::Machines),
    Pods(Pods),
    Program(Program),
}

impl Finder {
    /// Parses an entry. Nodes use `port` unless the source names another port.
    ///
    /// # Errors
    /// If the entry is not valid. The text contains no value of the entry.
    pub fn parse(entry: &str, port: u16) -> Result<Self, String> {
        let source = match command(entry) {
            Some(command) => Source::Program(Program::new(command)?),
            None => Source::of(Params::parse(entry)?)?,
        };
        Ok(Self { port, source, last: Arc::default() })
    }

    /// Returns the addresses of the nodes. The result of the last ten seconds is returned again.
    ///
    /// # Errors
    /// If the source cannot be queried.
    pub async fn addrs(&self) -> Result<Vec<SocketAddr>, String> {
        let mut last = self.last.lock().await;
        if let Some((at, found)) = &*last
            && at.elapsed() < ASK_EVERY
        {
            return found.clone();
        }
        let asked = timeout(TIMEOUT, self.ask_boxed()).await;
        let found = asked.unwrap_or_else(|_| Err(format!("no answer within {TIMEOUT:?}")));
        *last = Some((Instant::now(), found.clone()));
        found
    }

    /// Boxed, so that the clients are compiled in this crate and not in the caller's.
    fn ask_boxed(&self) -> Pin<Box<dyn Future<Output = Found> + Send + '_>> {
        Box::pin(self.ask())
    }

    async fn ask(&self) -> Found {
        let ips: Vec<IpAddr> = match &self.source {
            #[cfg(feature = "aws")]
            Source::Aws(machines) => machines.find().await?,
            Source::Pods(pods) => pods.find().await?,
            Source::Program(program) => return program.find(self.port).await,
        };
        Ok(ips.into_iter().map(|ip| SocketAddr::new(ip, self.port)).collect())
    }
}

impl Source {
    fn of(mut params: Params) -> Result<Self, String> {
        let provider = params.take(PROVIDER).unwrap_or_default();
        match provider.to_lowercase().as_str() {
            #[cfg(feature = "aws")]
            "aws" => Ok(Self::Aws(ec2::Machines::new(params)?)),
            #[cfg(not(feature = "aws"))]
            "aws" => {
                Err("another entry, because this program was built without AWS support".to_owned())
            }
            "k8s" => Ok(Self::Pods(Pods::new(params)?)),
            _ => {
                let text = "provider=aws or provider=k8s; for other providers use exec=COMMAND \
                            with a program that prints the addresses, or a name that resolves to \
                            them";
                Err(text.to_owned())
            }
        }
    }
}

/// Returns the command of an entry that names a program.
fn command(entry: &str) -> Option<&str> {
    let (key, command) = entry.split_once('=')?;
    key.trim().eq_ignore_ascii_case(PROGRAM).then(|| command.trim())
}

/// Whether an entry names a program that prints addresses.
pub fn is_program(entry: &str) -> bool {
    command(entry).is_some()
}

/// Whether an entry describes a source of addresses and is not an address itself.
pub fn is_finder(entry: &str) -> bool {
    if is_program(entry) {
        return true;
    }
    let is_provider = |word: &str| {
        let key = word.split_once('=').map(|(key, _)| key.trim_matches('"'));
        key.is_some_and(|key| key.eq_ignore_ascii_case(PROVIDER))
    };
    entry.split_whitespace().any(is_provider)
}

/// Returns an entry without its secrets. A command is shown whole: the process list shows it to
/// everybody anyway.
pub fn shown(entry: &str) -> String {
    if is_program(entry) {
        return entry.trim().to_owned();
    }
    let Ok(Params(params)) = Params::parse(entry) else { return format!("{PROVIDER}=? {MASK}") };
    let provider = params.get_key_value(PROVIDER);
    let others = params.iter().filter(|(key, _)| *key != PROVIDER);
    let all = provider.into_iter().chain(others);
    let all = all.map(|(key, value)| match SHOWN.contains(&key.as_str()) {
        true => format!("{key}={value}"),
        false => format!("{key}={MASK}"),
    });
    all.collect::<Vec<_>>().join(" ")
}

/// The values of an entry, by keys in lower case.
struct Params(BTreeMap<String, String>);

impl Params {
    /// Parses `key=value key="a value"`. Within quotes, a backslash escapes quotes and itself.
    fn parse(entry: &str) -> Result<Self, String> {
        let mut params = BTreeMap::new();
        let mut rest = entry.trim();
        while !rest.is_empty() {
            let (key, behind) = word(rest, |c| c == '=' || c.is_whitespace())?;
            let Some(value) = behind.trim_start().strip_prefix('=') else {
                return Err(format!("key=value pairs after {PROVIDER}=..."));
            };
            let (value, behind) = word(value.trim_start(), char::is_whitespace)?;
            params.insert(key.to_lowercase(), value);
            rest = behind.trim_start();
        }
        Ok(Self(params))
    }

    /// Removes the value of `key` and returns it, if it has one.
    fn take(&mut self, key: &str) -> Option<String> {
        self.0.remove(key).filter(|value| !value.is_empty())
    }

    /// Fails if there are values that were not taken: this provider does not know their keys.
    fn end(&self) -> Result<(), String> {
        match self.0.first_key_value() {
            Some((key, _)) => {
                Err(format!("an entry without {key}, which this provider does not support"))
            }
            None => Ok(()),
        }
    }
}

/// Returns the first word of a text, and the rest. A word without quotes ends before the first
/// character for which `ends` is true.
fn word(text: &str, ends: impl Fn(char) -> bool) -> Result<(String, &str), String> {
    let Some(quoted) = text.strip_prefix('"') else {
        let end = text.find(ends).unwrap_or(text.len());
        let (word, behind) = text.split_at(end);
        return Ok((word.to_owned(), behind));
    };
    let (mut word, mut chars) = (String::new(), quoted.chars());
    loop {
        match chars.next() {
            Some('"') => return Ok((word, chars.as_str())),
            Some('\\') => word.extend(chars.next()),
            Some(other) => word.push(other),
            None => return Err("a value with closed quotes".to_owned()),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn pairs(entry: &str) -> Vec<(String, String)> {
        Params::parse(entry).unwrap().0.into_iter().collect()
    }

    #[test]
    fn an_entry_is_read_as_people_write_it() {
        let clean = pairs("provider=aws tag_key=team tag_value=ops");
        assert_eq!(pairs("  Provider = \"aws\"\ttag_key=team  TAG_VALUE=\"ops\" "), clean);
        let value = |entry: &str| pairs(entry).swap_remove(0).1;
        assert_eq!(value(r#"tag_value="night \"ops\" = \\ ""#), r#"night "ops" = \ "#);
        assert_eq!(value("secret_access_key=a/b+c=="), "a/b+c==");
        assert!(Params::parse("provider=aws tag_key").is_err());
        assert!(Params::parse("provider=aws tag_key=\"team").is_err());
    }

    #[test]
    fn only_what_is_known_to_be_harmless_is_shown() {
        let entry = "secret_access_key=geheim tag_key=team provider=aws acces_key_id=vertippt";
        assert_eq!(
            shown(entry),
            "provider=aws acces_key_id=******** secret_access_key=******** tag_key=team"
        );
        assert_eq!(shown("provider=aws secret_access_key=\"geheim"), "provider=? ********");
    }

    #[test]
    fn an_address_is_no_description() {
        for (entry, expected) in [
            ("provider=aws tag_key=a", true),
            ("tag_key=a \"Provider\"=k8s", true),
            (" Exec = /opt/nodes", true),
            ("exec", false),
            ("exec.example.com:8946", false),
            ("provider.example.com", false),
            ("provider", false),
        ] {
            assert_eq!(is_finder(entry), expected, "{entry}");
        }
    }
}
