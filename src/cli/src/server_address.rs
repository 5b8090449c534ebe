//! The address of a server as users type it: [`base`].

use std::net::Ipv6Addr;

use cronclave_net::url::HTTP_PORT;
use cronclave_process::exit::ExitError;
use reqwest::Url;

/// Returns the URL of a path of `server`.
pub(super) fn below(server: &Url, path: &[&str]) -> Url {
    let mut url = server.clone();
    url.path_segments_mut().expect("it has a host").pop_if_empty().extend(path);
    url
}

/// Returns scheme, host, port and path of a server, without a `/` at the end.
pub(super) fn address(server: &Url) -> String {
    server.origin().ascii_serialization() + server.path().trim_end_matches('/')
}

/// Parses the address of a server. Its path is the one below which a proxy serves the API.
pub(super) fn base(addr: &str) -> Result<Url, ExitError> {
    let bare = addr.trim();
    let text = match bare.parse::<Ipv6Addr>() {
        Ok(ip) => format!("http://[{ip}]"),
        Err(_) if bare.contains("://") => bare.to_owned(),
        Err(_) => format!("http://{bare}"),
    };
    let wrong = || {
        let right = "http://host:port, such as http://127.0.0.1:8080";
        ExitError::Usage(format!("the address \"{addr}\" is not valid: expected {right}"))
    };
    let text = text.replacen("://:", "://127.0.0.1:", 1);
    let mut url = Url::parse(&text).map_err(|_| wrong())?;
    if !matches!(url.scheme(), "http" | "https") || !url.has_host() {
        return Err(wrong());
    }
    let host = bare.split('/').next().unwrap_or_default();
    let has_port = host.ends_with(":80") && host.parse::<Ipv6Addr>().is_err();
    if !bare.contains("://") && url.port().is_none() && !has_port {
        url.set_port(Some(HTTP_PORT)).map_err(|()| wrong())?;
    }
    // People also give the URL of the API, or of one of its calls.
    let path = url.path().trim_end_matches('/').to_owned();
    let prefix = path.strip_suffix("/v1").unwrap_or(&path);
    url.set_path(if path.starts_with("/v1/") { "/" } else { prefix });
    url.set_query(None);
    url.set_fragment(None);
    Ok(url)
}
