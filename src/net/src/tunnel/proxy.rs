//! The forward proxy that the environment names for a URL: [`Proxy`].

use hyper::Uri;
use hyper::header::HeaderValue;
use hyper_util::client::proxy::matcher::Matcher;

use super::server_url::ServerUrl;

/// Returns the value of an environment variable.
pub(super) type Variables<'a> = &'a dyn Fn(&str) -> Option<String>;

/// A proxy that is asked with `CONNECT`.
#[derive(Clone, Debug)]
pub(super) struct Proxy {
    pub(super) url: ServerUrl,
    /// The variable that names it.
    pub(super) variable: String,
    /// The value of `Proxy-Authorization`.
    pub(super) login: Option<HeaderValue>,
}

impl Proxy {
    /// Returns the proxy for `server`, as curl chooses it.
    ///
    /// # Errors
    /// If its variable is not valid. The text does not quote it, since it may have a password.
    pub(super) fn of(server: &ServerUrl, variables: Variables<'_>) -> Result<Option<Self>, String> {
        let read = |name: &str| {
            [name.to_ascii_lowercase(), name.to_owned()].into_iter().find_map(|name| {
                let value = variables(&name)?.trim().to_owned();
                (!value.is_empty()).then_some((name, value))
            })
        };
        let own = if server.has_tls { "HTTPS_PROXY" } else { "HTTP_PROXY" };
        let Some((variable, value)) = read(own).or_else(|| read("ALL_PROXY")) else {
            return Ok(None);
        };
        let target = format!("http://{}", server.addr()).parse::<Uri>();
        let target = target.map_err(|error| format!("{server}: {error}"))?;
        if read("NO_PROXY").is_some_and(|(_, list)| is_listed(&list, server, &target)) {
            return Ok(None);
        }
        let wrong = || {
            format!(
                "{variable} is not valid: expected an HTTP proxy such as \
                 http://user:password@proxy.example.com:3128, with special characters of the \
                 password written as %XX; SOCKS is not supported"
            )
        };
        let found = Matcher::builder().all(value).build().intercept(&target).ok_or_else(wrong)?;
        let url = found.uri().to_string().parse().map_err(|_| wrong())?;
        Ok(Some(Self { url, login: found.basic_auth().cloned(), variable }))
    }
}

/// Whether the value of `NO_PROXY` includes a server.
fn is_listed(list: &str, server: &ServerUrl, target: &Uri) -> bool {
    // The library knows no ports, no blanks between entries, and `*` only alone and for names.
    let port = format!(":{}", server.port);
    let entries = list.split([',', ' ']).map(|entry| {
        let entry = entry.strip_suffix(&port).unwrap_or(entry).trim_matches(['[', ']']);
        entry.strip_prefix("*.").unwrap_or(entry)
    });
    let entries: Vec<&str> = entries.collect();
    let matcher = Matcher::builder().all("proxy.invalid").no(entries.join(",")).build();
    entries.contains(&"*") || matcher.intercept(target).is_none()
}
