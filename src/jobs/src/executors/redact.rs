//! Removal of secrets from texts: [`without_password`], and [`Redacted`] for `Debug`.

use std::borrow::Cow;
use std::fmt;

/// Replacement for a user name with its password.
const STARS: &str = "***@";

/// Replacement for a secret field in the output of `Debug`.
#[derive(Clone, Copy)]
pub struct Redacted;

impl fmt::Debug for Redacted {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("***")
    }
}

/// Returns `text` with each login in a URL replaced by `***@`, as in
/// `amqp://user:password@example.com`. URLs can be anywhere in the text.
pub fn without_password(text: &str) -> Cow<'_, str> {
    if !text.contains('@') {
        return Cow::Borrowed(text);
    }
    Cow::Owned(text.split_inclusive(char::is_whitespace).map(word).collect())
}

fn word(word: &str) -> Cow<'_, str> {
    let Some((before, urls)) = word.split_once("//") else {
        // A URL without its scheme.
        let host = word.rfind('@').filter(|at| word[..*at].contains(':'));
        return host.map_or(word.into(), |at| format!("{STARS}{}", &word[at + 1..]).into());
    };
    let shown = urls.split("//").map(|url| match login_end(url) {
        Some(end) => format!("{STARS}{}", &url[end..]).into(),
        None => Cow::Borrowed(url),
    });
    format!("{before}//{}", shown.collect::<Vec<_>>().join("//")).into()
}

/// Returns where the host begins in a URL with a login. `url` is the part after the scheme.
fn login_end(url: &str) -> Option<usize> {
    let host = &url[..url.find(['/', '?', '#']).unwrap_or(url.len())];
    // A password may itself contain these characters, although they should be escaped.
    let is_port = |text: &str| text.bytes().all(|byte| byte.is_ascii_digit() || byte == b']');
    let is_cut = host.rsplit_once(':').is_some_and(|(_, port)| !is_port(port));
    let searched = if !host.contains('@') && is_cut { url } else { host };
    searched.rfind('@').map(|at| at + 1)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn logins_are_taken_out_of_urls_and_nothing_else() {
        for (text, shown) in [
            ("amqp://user:hunter2@example.com/%2f", "amqp://***@example.com/%2f"),
            ("nats://a:hunter2@b:1,nats://hunter2@c:2", "nats://***@b:1,nats://***@c:2"),
            ("https://u:hunter2/x@example.com/a", "https://***@example.com/a"),
            ("http://u:hunter@2@[::1]:80/a", "http://***@[::1]:80/a"),
            ("no answer from http://u:hunter2@a/b: x@y", "no answer from http://***@a/b: x@y"),
            ("amqps:user:hunter2@example.com", "***@example.com"),
            ("user:hunter2@example.com:80", "***@example.com:80"),
            ("https://example.com/to?mail=a@b", "https://example.com/to?mail=a@b"),
            ("http://[::1]:80/to?mail=a@b", "http://[::1]:80/to?mail=a@b"),
            ("mail-to: ops@example.com", "mail-to: ops@example.com"),
            ("example.com:80", "example.com:80"),
        ] {
            assert_eq!(without_password(text), shown);
        }
    }
}
