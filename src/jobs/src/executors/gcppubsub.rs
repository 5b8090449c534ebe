//! The executor `gcppubsub`, which sends a message to Google Cloud Pub/Sub.

use std::collections::BTreeMap;

use super::info::{ExecutorInfo, Field, Starts, TIMEOUT};
use super::message::{MessageSettings, Server, decoded, needed, text};
use super::values::{Config, SettingsError, answer_timeout, wrong};

pub(super) static INFO: ExecutorInfo = ExecutorInfo {
    name: "gcppubsub",
    title: "Send a message to Google Pub/Sub",
    starts: Starts::Request,
    main_setting: "topic",
    fields: &[
        Field::line("project", "Project").required().example("my-project"),
        Field::line("topic", "Topic").required().example("orders"),
        Field::text("data", "Message, as base64", 3),
        Field::text("attributes", "Attributes, as JSON", 2).example("{\"kind\": \"nightly\"}"),
        TIMEOUT,
    ],
    has_own_settings: false,
    added_to_dkron: Some(&[]),
    check,
};

/// Checks the `executor_config` of a job that is to be saved.
fn check(config: &Config) -> Result<(), SettingsError> {
    INFO.check_keys(config)?;
    let MessageSettings { server, place, .. } = parse(config)?;
    let is_name = |text: &str| !text.contains(['/', '?', '#', ' ']);
    match (is_name(&server.address), is_name(&place)) {
        (true, true) => Ok(()),
        (false, _) => Err(wrong("project", &server.address, "expected only the project id")),
        (true, false) => Err(wrong("topic", &place, "expected only the name of the topic")),
    }
}

/// Reads `executor_config` for a run. Unknown keys are ignored.
pub(super) fn parse(config: &Config) -> Result<MessageSettings, SettingsError> {
    let (body, attributes) =
        (decoded("data", &text(config, "data"))?, attributes(&text(config, "attributes"))?);
    if body.is_empty() && attributes.is_empty() {
        return Err(SettingsError::Missing("data"));
    }
    Ok(MessageSettings {
        server: Server { address: needed(config, "project")?, ..Server::default() },
        place: needed(config, "topic")?,
        body,
        attributes,
        timeout: answer_timeout(config)?,
        ..MessageSettings::default()
    })
}

fn attributes(text: &str) -> Result<BTreeMap<String, String>, SettingsError> {
    if text.is_empty() {
        return Ok(BTreeMap::new());
    }
    let right = "expected a JSON object of strings, such as {\"kind\": \"nightly\"}";
    serde_json::from_str(text).map_err(|_| wrong("attributes", text, right))
}
