//! The executor `grpc`, which calls a method: its settings are read as [`MessageSettings`].

use std::collections::BTreeMap;

use super::http::headers;
use super::info::{ExecutorInfo, Field, Starts, TIMEOUT};
use super::message::{MessageSettings, Server, Tls};
use super::values::{Config, SettingsError, answer_timeout, setting, switch, wrong};

pub(super) static INFO: ExecutorInfo = ExecutorInfo {
    name: "grpc",
    title: "Call a gRPC method",
    starts: Starts::Request,
    main_setting: "url",
    fields: &[
        Field::line("url", "URL").required().example("example.com:50051/package.Service/Method"),
        Field::text("body", "Message, as JSON", 3),
        Field::text("headers", "Headers (one per line)", 2),
        Field::line("expectCode", "Status codes that mean success").example("0"),
        TIMEOUT,
        Field::ignored("debug"),
    ],
    has_own_settings: false,
    added_to_dkron: Some(&[]),
    check,
};

/// Checks the `executor_config` of a job that is to be saved.
fn check(config: &Config) -> Result<(), SettingsError> {
    INFO.check_keys(config)?;
    parse(config).map(drop)
}

/// The highest status code of gRPC.
const STATUS_MAX: u8 = 16;

/// Reads the settings. The URL is `host:port/package.Service/Method` as in Dkron, and may begin
/// with `http://` or `https://`.
pub(super) fn parse(config: &BTreeMap<String, String>) -> Result<MessageSettings, SettingsError> {
    switch(config, "debug")?;
    let url = setting(config, "url").ok_or(SettingsError::Missing("url"))?;
    let (scheme, rest) = url.split_once("://").unwrap_or(("http", url));
    let tls = match scheme.to_ascii_lowercase().as_str() {
        "http" | "grpc" => Tls::Off,
        "https" | "grpcs" => Tls::Checked,
        _ => {
            return Err(wrong(
                "url",
                url,
                "expected http:// for unencrypted connections, or https://",
            ));
        }
    };
    let right = "expected for example example.com:50051/package.Service/Method";
    let (address, method) = rest.split_once('/').ok_or_else(|| wrong("url", url, right))?;
    let is_word = |word: &str| !word.is_empty() && !word.contains(['/', '?', '#', ' ']);
    let is_method =
        method.split_once('/').is_some_and(|(service, method)| is_word(service) && is_word(method));
    if address.is_empty() || !is_method {
        return Err(wrong("url", url, right));
    }
    let mut attributes = BTreeMap::<String, String>::new();
    for (name, value) in headers(setting(config, "headers").unwrap_or_default())? {
        let all = attributes.entry(name.to_ascii_lowercase()).or_default();
        all.push_str(if all.is_empty() { "" } else { ", " });
        all.push_str(&value);
    }
    Ok(MessageSettings {
        server: Server { address: address.to_owned(), tls, ..Server::default() },
        place: method.to_owned(),
        body: setting(config, "body").unwrap_or("{}").as_bytes().to_vec(),
        timeout: answer_timeout(config)?,
        attributes,
        statuses: statuses(setting(config, "expectCode").unwrap_or("0"))?,
        ..MessageSettings::default()
    })
}

/// Reads the status codes that count as a success.
fn statuses(text: &str) -> Result<Vec<u8>, SettingsError> {
    let parts = text.split(',').map(str::trim).filter(|part| !part.is_empty());
    let status = |part: &str| part.parse().ok().filter(|status| *status <= STATUS_MAX);
    let all: Option<Vec<u8>> = parts.map(status).collect();
    let right = "expected numbers of 0 to 16, separated by commas: 0 is OK, 5 is not found";
    all.filter(|all| !all.is_empty()).ok_or_else(|| wrong("expectCode", text, right))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn with(more: &[(&str, &str)]) -> Result<MessageSettings, String> {
        let all = [("url", "a:50051/shop.Orders/Close")].iter().chain(more);
        let config = all.map(|&(key, value)| (key.to_owned(), value.to_owned())).collect();
        parse(&config).map_err(|error| error.to_string())
    }

    #[test]
    fn a_call_is_read_as_in_dkron() {
        let call = with(&[]).unwrap();
        assert_eq!((call.server.address.as_str(), call.server.tls), ("a:50051", Tls::Off));
        assert_eq!((call.place.as_str(), &call.body[..]), ("shop.Orders/Close", &b"{}"[..]));
        assert_eq!(call.statuses, [0]);
        let headers = r#"["X-Time: 10:30", "x-time: 11:30"]"#;
        let call = with(&[("headers", headers), ("expectCode", "0, 5")]).unwrap();
        assert_eq!(
            (call.attributes["x-time"].as_str(), call.statuses),
            ("10:30, 11:30", vec![0, 5])
        );
        assert_eq!(with(&[("url", "https://a/b.C/D")]).unwrap().server.tls, Tls::Checked);
    }

    #[test]
    fn what_cannot_be_called_is_refused_with_the_reason() {
        for url in
            ["a:50051", "a:50051/b.C", "a:50051/b.C/", "/b.C/D", "a:1/b.C/D/E", "ftp://a/b.C/D"]
        {
            assert!(with(&[("url", url)]).unwrap_err().contains("expected"), "{url}");
        }
        for codes in ["OK", "17", ",", "-1"] {
            assert!(with(&[("expectCode", codes)]).unwrap_err().contains("0 to 16"), "{codes}");
        }
    }
}
