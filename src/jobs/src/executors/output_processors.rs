//! Output processors, which send the output of runs to further destinations: [`Processor`]. Names
//! and keys are those of Dkron.

use std::path::PathBuf;

use serde::{Deserialize, Serialize};

use super::values::{flag, wrong, wrong_text};
use crate::collections::string_map::StringMap;

/// The default directory of the processor `files`.
pub const LOG_DIR: &str = "/var/log/dkron";

/// The default socket of the processor `syslog`.
const SYSLOG: &str = "/dev/log";

/// A processor as it is in the job definition.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Named {
    /// The processor's name.
    pub name: String,
    /// The processor's settings.
    pub config: StringMap,
}

/// A further destination of the output.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Processor {
    /// The log of the agent, line by line.
    Log,
    /// A new file for each execution in this directory.
    Files(PathBuf),
    /// Syslog at this socket, line by line.
    Syslog(PathBuf),
    /// An Elasticsearch index, with one document for each line.
    Elasticsearch {
        /// The URLs of the servers. If one does not respond, the next is tried.
        urls: Vec<String>,
        /// The name of the index, or of a data stream.
        index: String,
    },
    /// A server with Fluentd's protocol, line by line. Settings that are missing in the job are
    /// taken from the environment of the agent.
    Fluent {
        /// The name or address of the server.
        host: Option<String>,
        /// The port of the server.
        port: Option<u16>,
        /// The Fluentd tag, by which the server routes the lines.
        tag: Option<String>,
    },
}

/// Processors of Dkron Pro that send notifications. Cronclave has notification rules for all jobs
/// instead.
const NOTIFYING: [&str; 2] = ["email", "slack"];

impl Named {
    /// Returns the settings of the built-in processor `name`, or `None` if there is none.
    pub fn keys_of(name: &str) -> Option<&'static [&'static str]> {
        match name {
            "log" => Some(&["forward"]),
            "files" => Some(&["forward", "log_dir"]),
            "syslog" => Some(&["forward", "socket"]),
            "elasticsearch" => Some(&["forward", "index", "url"]),
            "fluent" => Some(&["forward", "host", "port", "tag"]),
            _ => None,
        }
    }

    /// Returns whether the processor is not built in, so that only a plugin can provide it.
    pub fn is_plugin(&self) -> bool {
        Self::keys_of(&self.name).is_none()
    }

    /// Reads a built-in processor. The second value is whether the execution history keeps the
    /// output too. Unknown settings are ignored.
    ///
    /// # Errors
    /// If there is no such processor, or one of its settings is not valid.
    pub fn read(&self) -> Result<(Processor, bool), String> {
        let Self { name, config } = self;
        if NOTIFYING.contains(&name.as_str()) {
            return Err(format!(
                "processor {name} is not supported: use a notification rule (cronclave notify \
                 --help)"
            ));
        }
        if self.is_plugin() {
            return Err(format!(
                "unknown processor {name:?}: expected log, files, syslog, elasticsearch or fluent"
            ));
        }
        let text = |key: &str| config.get(key).map(str::trim).filter(|text| !text.is_empty());
        let forward = text("forward").map_or(Some(false), flag);
        let wrong = || wrong_text("forward", text("forward").unwrap_or_default());
        let forward = forward.ok_or_else(wrong)?;
        let path = |key: &str, usual: &str| PathBuf::from(text(key).unwrap_or(usual));
        let processor = match name.as_str() {
            "log" => Processor::Log,
            "files" => Processor::Files(path("log_dir", LOG_DIR)),
            "elasticsearch" => elasticsearch(text("url"), text("index"))?,
            "fluent" => Processor::Fluent {
                host: text("host").map(str::to_owned),
                port: text("port").map(port).transpose()?,
                tag: text("tag").map(str::to_owned),
            },
            _ => Processor::Syslog(path("socket", SYSLOG)),
        };
        Ok((processor, forward))
    }
}

fn elasticsearch(url: Option<&str>, index: Option<&str>) -> Result<Processor, String> {
    let urls = url.unwrap_or("http://localhost:9200").split(',').map(str::trim);
    let urls: Vec<_> = urls.map(|url| url.trim_end_matches('/').to_owned()).collect();
    let is_url = |url: &String| {
        // Only the node that runs the job knows the value of a secret.
        url.starts_with("http://") || url.starts_with("https://") || url.starts_with("${secret:")
    };
    if let Some(wrong_url) = urls.iter().find(|url| !is_url(url)) {
        return Err(wrong("url", wrong_url, "expected http:// or https://").to_string());
    }
    let index = index.unwrap_or("dkron_logs");
    if index.contains(['/', '?', '#', ' ', ',', '*']) || index.chars().any(char::is_uppercase) {
        return Err(wrong("index", index, "expected a name in lower case").to_string());
    }
    Ok(Processor::Elasticsearch { urls, index: index.to_owned() })
}

fn port(text: &str) -> Result<u16, String> {
    text.parse().map_err(|_| wrong("port", text, "expected a number up to 65535").to_string())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn processors_are_read_as_in_dkron() {
        let read = |name: &str, config: &[(&str, &str)]| {
            let config = config.iter().map(|&(key, text)| (key.to_owned(), text.to_owned()));
            Named { name: name.to_owned(), config: config.collect() }.read()
        };
        assert_eq!(read("log", &[("type", "log")]), Ok((Processor::Log, false)));
        assert!(read("files", &[("forward", "true")]).unwrap().1);
        let dir = read("files", &[("log_dir", "/srv/log")]).unwrap().0;
        assert_eq!(dir, Processor::Files("/srv/log".into()));
        let urls = vec!["http://a:9200".to_owned(), "https://b".to_owned()];
        let right = Processor::Elasticsearch { urls, index: "dkron_logs".to_owned() };
        let url = [("url", "http://a:9200/, https://b")];
        assert_eq!(read("elasticsearch", &url).unwrap().0, right);
        for (name, key, text, error) in [
            ("fax", "a", "", "unknown processor \"fax\""),
            ("log", "forward", "maybe", "forward \"maybe\" is not valid"),
            ("slack", "channel", "#ops", "processor slack is not supported"),
            ("elasticsearch", "url", "a:9200", "url \"a:9200\" is not valid"),
            ("elasticsearch", "index", "Logs", "index \"Logs\" is not valid"),
            ("fluent", "port", "x", "port \"x\" is not valid"),
        ] {
            let found = read(name, &[(key, text)]).unwrap_err();
            assert!(found.starts_with(error), "{found}");
        }
    }
}
