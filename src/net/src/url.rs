//! Builds URLs: [`below`], [`escape`].

use reqwest::Url;

/// Default port of the HTTP API.
pub const HTTP_PORT: u16 = 8080;

/// Escapes `text` as a segment of a path or as a value of a query.
pub fn escape(text: &str) -> String {
    let mut path = String::with_capacity(text.len());
    for byte in text.bytes() {
        if byte.is_ascii_alphanumeric() || matches!(byte, b'-' | b'_' | b'.' | b'~') {
            path.push(char::from(byte));
        } else {
            path.push_str(&format!("%{byte:02X}"));
        }
    }
    path
}

/// Returns `base` with an escaped `path` added to its own. The query of `base` stays.
///
/// # Errors
/// If `base` is not a URL. The reason does not quote it, since it may contain a secret.
pub fn below(base: &str, path: &str) -> Result<Url, String> {
    let mut url = Url::parse(base).map_err(|error| format!("the URL is not valid: {error}"))?;
    let own = url.path().trim_end_matches('/');
    url.set_path(&if path.is_empty() { own.to_owned() } else { format!("{own}/{path}") });
    url.set_fragment(None);
    Ok(url)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn path_is_added_before_the_query() {
        for (base, path, right) in [
            ("http://a", "b", "http://a/b"),
            ("http://u:p@a/b/?c=d/#e", "f%2Fg/h", "http://u:p@a/b/f%2Fg/h?c=d/"),
            ("http://a/b/", "", "http://a/b"),
            ("http://a", "b?c#d", "http://a/b%3Fc%23d"),
        ] {
            assert_eq!(below(base, path).unwrap().as_str(), right);
        }
    }
}
