//! The executor `nats`, which sends a message to NATS.

use super::info::{ExecutorInfo, Field, Starts, TIMEOUT};
use super::message::{MessageSettings, Server, check_scheme, login, message, needed};
use super::values::{Config, SettingsError, answer_timeout, switch};

pub(super) static INFO: ExecutorInfo = ExecutorInfo {
    name: "nats",
    title: "Send a message to NATS",
    starts: Starts::Request,
    main_setting: "subject",
    fields: &[
        Field::line("url", "URL").required().example("nats://10.0.0.7:4222"),
        Field::line("subject", "Subject").required().example("orders"),
        Field::text("message", "Message", 3),
        TIMEOUT,
        Field::line("userName", "User name").rare(),
        Field::line("password", "Password").example("${secret:nats}").rare(),
        Field::flag("jetStream", "Wait until a JetStream stream has stored the message").rare(),
        Field::ignored("debug"),
    ],
    has_own_settings: false,
    added_to_dkron: Some(&[]),
    check,
};

/// Checks the `executor_config` of a job that is to be saved.
fn check(config: &Config) -> Result<(), SettingsError> {
    INFO.check_keys(config)?;
    let url = parse(config)?.server.address;
    // NATS servers are often given without a scheme.
    if url.contains("://") { check_scheme(&url, &["nats", "tls", "ws", "wss"]) } else { Ok(()) }
}

/// Reads `executor_config` for a run. Unknown keys are ignored.
pub(super) fn parse(config: &Config) -> Result<MessageSettings, SettingsError> {
    switch(config, "debug")?;
    let (address, login) = (needed(config, "url")?, login(config, "userName", "password"));
    Ok(MessageSettings {
        server: Server { address, login, ..Server::default() },
        place: needed(config, "subject")?,
        body: message(config, "message"),
        needs_stream: switch(config, "jetStream")?,
        timeout: answer_timeout(config)?,
        ..MessageSettings::default()
    })
}
