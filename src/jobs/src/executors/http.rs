//! The executor `http`, which sends a request: [`HttpSettings`].
//!
//! Keys and meanings are those of Dkron, without its mistakes: the value of a header may contain
//! colons, a list of status codes is read as a list, and without one only the codes 200 to 299 are
//! a success.

use std::collections::BTreeMap;
use std::fmt;
use std::ops::RangeInclusive;
use std::path::PathBuf;
use std::time::Duration;

use regex::Regex;
use serde_json::Value;

use super::info::{ExecutorInfo, Field, Starts, TIMEOUT};
use super::secret_refs;
use super::values::{SettingsError, answer_timeout, setting, switch, wrong};

pub(super) static INFO: ExecutorInfo = ExecutorInfo {
    name: "http",
    title: "Send an HTTP request",
    starts: Starts::Request,
    main_setting: "url",
    fields: &[
        Field::line("url", "URL").required().example("https://example.com/hook"),
        Field::choice("method", "Method", &["GET", "POST", "PUT", "PATCH", "DELETE", "HEAD"]),
        Field::text("headers", "Headers (one per line)", 2)
            .example("Content-Type: application/json"),
        Field::text("body", "Body", 3),
        Field::line("expectCode", "Status codes that mean success").example("2xx"),
        TIMEOUT,
        Field::line("expectBody", "Pattern that the response has to match").rare(),
        Field::flag("debug", "Show request and response in full in the output").rare(),
        Field::line("tlsRootCAsFile", "File with trusted certificate authorities").rare(),
        Field::line("tlsCertificateFile", "File with the client certificate").rare(),
        Field::line("tlsCertificateKeyFile", "File with the key of the certificate").rare(),
        Field::flag("tlsNoVerifyPeer", "Accept any certificate of the server").rare(),
    ],
    has_own_settings: false,
    added_to_dkron: Some(&[]),
    check: HttpSettings::check,
};

/// The settings of the `http` executor.
#[derive(Clone)]
pub struct HttpSettings {
    /// The method, such as `POST`.
    pub method: String,
    /// The URL of the request.
    pub url: String,
    /// Names and values of the headers.
    pub headers: Vec<(String, String)>,
    /// The body of the request.
    pub body: String,
    /// The timeout for the whole response.
    pub timeout: Duration,
    /// The status codes that count as a success.
    pub codes: Codes,
    /// A pattern that the response body must match for a success.
    pub pattern: Option<Regex>,
    /// Whether the output includes request and response with their headers.
    pub is_verbose: bool,
    /// Client certificate, and its key.
    pub certificate: Option<(PathBuf, PathBuf)>,
    /// File with the certificate authorities that are trusted; `None` for the default ones.
    pub authorities: Option<PathBuf>,
    /// Whether the server's certificate is not verified.
    pub believes_anybody: bool,
}

impl fmt::Debug for HttpSettings {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        // URL, headers and body can contain tokens.
        f.debug_struct("HttpSettings").field("method", &self.method).finish_non_exhaustive()
    }
}

/// Status codes that count as a success.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Codes(Vec<RangeInclusive<u16>>);

impl Codes {
    /// Returns whether this status code is a success.
    pub fn have(&self, status: u16) -> bool {
        self.0.iter().any(|range| range.contains(&status))
    }

    /// Reads codes such as `200`, `200-299` or `2xx`, separated by commas.
    fn read(text: &str) -> Option<Self> {
        let parts = text.split(',').map(str::trim).filter(|part| !part.is_empty());
        let range = |part: &str| {
            let (first, last) = if let Some((hundred, "xx" | "XX")) = part.split_at_checked(1) {
                let first = hundred.parse::<u16>().ok()? * 100;
                (first, first + 99)
            } else {
                let (first, last) = part.split_once('-').unwrap_or((part, part));
                (first.trim().parse().ok()?, last.trim().parse().ok()?)
            };
            (100 <= first && first <= last && last <= 999).then_some(first..=last)
        };
        parts.map(range).collect::<Option<Vec<_>>>().filter(|all| !all.is_empty()).map(Self)
    }
}

impl fmt::Display for Codes {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        for (at, range) in self.0.iter().enumerate() {
            let (first, last) = (range.start(), range.end());
            f.write_str(if at > 0 { ", " } else { "" })?;
            write!(f, "{first}")?;
            if first != last {
                write!(f, " to {last}")?;
            }
        }
        Ok(())
    }
}

impl HttpSettings {
    /// Reads `executor_config` for a run. Unknown keys are ignored.
    ///
    /// # Errors
    /// If there is no `url`, or a value is not valid.
    pub fn parse(config: &BTreeMap<String, String>) -> Result<Self, SettingsError> {
        let url = setting(config, "url").ok_or(SettingsError::Missing("url"))?;
        let method = setting(config, "method").unwrap_or("GET").to_ascii_uppercase();
        if !method.bytes().all(|byte| byte.is_ascii_uppercase()) {
            return Err(wrong("method", &method, "expected for example GET or POST"));
        }
        let codes = setting(config, "expectCode").unwrap_or("2xx");
        let right = "expected for example 200, or 200,204, or 2xx, or 200-299";
        let codes = Codes::read(codes).ok_or_else(|| wrong("expectCode", codes, right))?;
        let pattern = setting(config, "expectBody").map(|text| {
            Regex::new(text).map_err(|error| wrong("expectBody", text, last_line(&error)))
        });
        let file = |key| setting(config, key).map(PathBuf::from);
        let certificate = match (file("tlsCertificateFile"), file("tlsCertificateKeyFile")) {
            (Some(cert), Some(key)) => Some((cert, key)),
            (None, None) => None,
            (Some(_), None) => return Err(SettingsError::Missing("tlsCertificateKeyFile")),
            (None, Some(_)) => return Err(SettingsError::Missing("tlsCertificateFile")),
        };
        Ok(Self {
            method,
            url: url.to_owned(),
            headers: headers(setting(config, "headers").unwrap_or_default())?,
            body: config.get("body").cloned().unwrap_or_default(),
            timeout: answer_timeout(config)?,
            codes,
            pattern: pattern.transpose()?,
            is_verbose: switch(config, "debug")?,
            certificate,
            authorities: file("tlsRootCAsFile"),
            believes_anybody: switch(config, "tlsNoVerifyPeer")?,
        })
    }

    /// Checks the `executor_config` of a job that is to be saved.
    ///
    /// # Errors
    /// If the job cannot run, or would do something else than it seems to say.
    pub fn check(config: &BTreeMap<String, String>) -> Result<(), SettingsError> {
        INFO.check_keys(config)?;
        let url = Self::parse(config)?.url;
        // Only the node that runs the job knows the value of a secret.
        let is_secret = secret_refs::names(&url).next().is_some();
        if !is_secret && !is_url(&url) {
            return Err(wrong("url", &url, "expected for example https://example.com/path"));
        }
        Ok(())
    }

    /// Inserts the values of secrets into URL, headers and body.
    pub fn fill<'a>(&mut self, value: impl Fn(&str) -> Option<&'a str>) {
        let headers = self.headers.iter_mut().map(|(_, text)| text);
        for text in headers.chain([&mut self.url, &mut self.body]) {
            *text = secret_refs::fill(text, &value);
        }
    }
}

fn is_url(text: &str) -> bool {
    let (scheme, rest) = text.split_once("://").unwrap_or_default();
    let is_http = ["http", "https"].iter().any(|known| scheme.eq_ignore_ascii_case(known));
    let host = rest.split(['/', '?', '#']).next().unwrap_or_default();
    is_http && !host.is_empty() && !text.contains(|c: char| c.is_whitespace() || c.is_control())
}

/// Reads headers: a JSON array of `"Name: value"` as in Dkron, a JSON object, or one header per
/// line.
pub(super) fn headers(text: &str) -> Result<Vec<(String, String)>, SettingsError> {
    let right = "expected a list such as [\"Accept: text/plain\"]";
    let fail = || wrong("headers", text, right);
    let lines: Vec<String> = match serde_json::from_str(text) {
        Ok(Value::Array(lines)) => {
            let line = |line: &Value| line.as_str().map(str::to_owned);
            lines.iter().map(line).collect::<Option<_>>().ok_or_else(fail)?
        }
        Ok(Value::Object(fields)) => {
            let line =
                |(name, value): (&String, &Value)| Some(format!("{name}: {}", value.as_str()?));
            fields.iter().map(line).collect::<Option<_>>().ok_or_else(fail)?
        }
        Ok(_) => return Err(fail()),
        Err(_) if text.starts_with('[') => return Err(fail()),
        Err(_) => text.lines().map(str::to_owned).collect(),
    };
    let lines = lines.iter().map(|line| line.trim()).filter(|line| !line.is_empty());
    let header = |line: &str| {
        let (name, value) = line.split_once(':')?;
        let (name, value) = (name.trim(), value.trim());
        let is_name = |byte: u8| byte.is_ascii_alphanumeric() || b"!#$%&'*+-.^_`|~".contains(&byte);
        let is_good = !name.is_empty()
            && name.bytes().all(is_name)
            && !value.contains(|c: char| c.is_control() && c != '\t');
        is_good.then(|| (name.to_owned(), value.to_owned()))
    };
    let wrong_line = |line: &str| wrong("headers", line, "expected a name, a colon and a value");
    lines.map(|line| header(line).ok_or_else(|| wrong_line(line))).collect()
}

/// Returns the last line of an error about a pattern. The lines before it repeat the pattern.
fn last_line(error: &regex::Error) -> String {
    let text = error.to_string();
    text.lines().last().unwrap_or_default().trim_start_matches("error: ").to_owned()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::executors::values::ANSWER_TIMEOUT;

    fn own(config: &[(&str, &str)]) -> BTreeMap<String, String> {
        config.iter().map(|&(key, value)| (key.to_owned(), value.to_owned())).collect()
    }

    fn with(key: &str, value: &str) -> Result<HttpSettings, String> {
        let config = own(&[("url", "http://a.example/b?c=1"), (key, value)]);
        let checked = HttpSettings::check(&config);
        checked.and_then(|()| HttpSettings::parse(&config)).map_err(|error| error.to_string())
    }

    #[test]
    fn headers_are_read_as_people_write_them() {
        for text in [
            r#"["Accept: text/plain", "X-Time: 10:30:00"]"#,
            r#"{"Accept": "text/plain", "X-Time": "10:30:00"}"#,
            "Accept:text/plain\r\n\nX-Time:  10:30:00\n",
        ] {
            let right = [("Accept", "text/plain"), ("X-Time", "10:30:00")];
            let right = right.map(|(name, value)| (name.to_owned(), value.to_owned()));
            assert_eq!(with("headers", text).unwrap().headers, right, "{text}");
        }
        for text in ["[1]", "[\"a\"]", "[", "a b: c", "3", ": a"] {
            let error = with("headers", text).unwrap_err();
            assert!(error.starts_with("headers ") && error.contains("expected a"), "{error}");
        }
    }

    #[test]
    fn a_list_of_codes_is_no_text_to_search_in() {
        let codes = with("expectCode", "200, 206,3xx,410-412").unwrap().codes;
        let have: Vec<u16> = (100..999).filter(|code| codes.have(*code)).collect();
        let right = [200, 206].into_iter().chain(300..400).chain(410..=412);
        assert_eq!(have, right.collect::<Vec<u16>>());
        assert_eq!(codes.to_string(), "200, 206, 300 to 399, 410 to 412");
        let usual = with("method", "post").unwrap();
        assert_eq!((usual.method.as_str(), usual.codes.have(204)), ("POST", true));
        assert!(!usual.codes.have(302) && !usual.codes.have(500));
        assert!(with("expectCode", "20").is_err() && with("expectCode", ",").is_err());
    }

    #[test]
    fn what_cannot_be_sent_is_refused_with_the_reason() {
        for (key, value, error) in [
            ("url", "", "executor_config has no \"url\""),
            ("url", "example.com", "url \"example.com\" is not valid: expected for example https"),
            ("url", "http:///a", "url "),
            ("method", "A B", "method \"A B\" is not valid"),
            ("expectBody", "(", "expectBody \"(\" is not valid: unclosed group"),
            ("timeout", "soon", "timeout \"soon\" is not valid: expected seconds"),
            ("debug", "maybe", "debug \"maybe\" is not valid: expected true or false"),
            ("tlsCertificateFile", "a", "executor_config has no \"tlsCertificateKeyFile\""),
            ("URL", "a", "executor_config has the unknown key \"URL\": the http executor supports"),
        ] {
            let found = with(key, value).unwrap_err();
            assert!(found.starts_with(error), "{found}");
        }
        assert_eq!(with("timeout", "0").unwrap().timeout, ANSWER_TIMEOUT, "every call has a limit");
        assert_eq!(with("timeout", "5").unwrap().timeout, Duration::from_secs(5));
        assert_eq!(with("timeout", "1m30s").unwrap().timeout, Duration::from_secs(90));
        assert!(with("url", "${secret:hook}").is_ok());
    }

    #[test]
    fn secrets_are_filled_in_where_something_is_sent() {
        let config = own(&[
            ("url", "http://a/${secret:t}"),
            ("headers", r#"["Authorization: Bearer ${secret:t}"]"#),
            ("body", "{\"${secret:t}\"}"),
        ]);
        let mut settings = HttpSettings::parse(&config).unwrap();
        settings.fill(|name| (name == "t").then_some("x\"y"));
        assert_eq!(settings.url, "http://a/x\"y");
        assert_eq!(settings.headers[0].1, "Bearer x\"y");
        assert_eq!(settings.body, "{\"x\"y\"}");
    }
}
