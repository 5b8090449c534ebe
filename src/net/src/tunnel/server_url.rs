//! An entry of the setting `connect`: [`ServerUrl`].

use std::fmt;
use std::str::FromStr;

use reqwest::Url;

/// Path of the call of the HTTP API that becomes a tunnel.
pub const PATH: &str = "/v1/connect";

const EXPECTED: &str = "the URL of a server or its proxy, such as https://cron.example.com";

/// The URL of the HTTP API of a server, or of a proxy for it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ServerUrl {
    pub(super) has_tls: bool,
    /// A name or an address; one of IPv6 is in brackets.
    pub(super) host: String,
    pub(super) port: u16,
    /// The path below which a proxy serves the API, without a `/` at its end.
    pub(super) prefix: String,
}

impl ServerUrl {
    /// Returns `host:port`.
    pub(super) fn addr(&self) -> String {
        format!("{}:{}", self.host, self.port)
    }

    /// Returns the host, and the port unless it is that of the scheme.
    pub(super) fn authority(&self) -> String {
        let usual = if self.has_tls { 443 } else { 80 };
        if self.port == usual { self.host.clone() } else { self.addr() }
    }
}

impl fmt::Display for ServerUrl {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let scheme = if self.has_tls { "https" } else { "http" };
        write!(f, "{scheme}://{}{}", self.authority(), self.prefix)
    }
}

impl FromStr for ServerUrl {
    /// What is expected instead.
    type Err = &'static str;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        let text = text.trim();
        let (scheme, rest) = text.split_once("://").unwrap_or_else(|| {
            let addr = text.split('/').next().unwrap_or_default();
            (if addr.ends_with(":80") || addr.ends_with(":8080") { "http" } else { "https" }, text)
        });
        let scheme = match scheme.to_ascii_lowercase().as_str() {
            "https" | "wss" => "https",
            "http" | "ws" => "http",
            _ => return Err(EXPECTED),
        };
        // The parser would take the `https` of `https:/host` for a host.
        if rest.starts_with('/') || rest.contains(":/") {
            return Err(EXPECTED);
        }
        let url = Url::parse(&format!("{scheme}://{rest}")).map_err(|_| EXPECTED)?;
        if !url.username().is_empty() || url.password().is_some() || url.query().is_some() {
            return Err("a URL without a user, a password or a query");
        }
        let host = url.host_str().filter(|host| !["0.0.0.0", "[::]"].contains(host));
        let host = host.filter(|host| host.parse::<hyper::http::uri::Authority>().is_ok());
        let port = url.port_or_known_default().filter(|port| *port != 0);
        let (host, port) = host.zip(port).ok_or(EXPECTED)?;
        let path = url.path().trim_end_matches('/');
        let prefix = path.strip_suffix(PATH).or(path.strip_suffix("/v1")).unwrap_or(path);
        let (host, prefix) = (host.to_owned(), prefix.to_owned());
        Ok(Self { has_tls: scheme == "https", host, port, prefix })
    }
}
