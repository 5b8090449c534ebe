//! The executor `kafka`, which sends a message to Apache Kafka.

use super::info::{ExecutorInfo, Field, Starts, TIMEOUT};
use super::message::{Mechanism, MessageSettings, Server, Tls, login, message, needed, text};
use super::values::{Config, SettingsError, answer_timeout, switch, wrong};

pub(super) static INFO: ExecutorInfo = ExecutorInfo {
    name: "kafka",
    title: "Send a message to Kafka",
    starts: Starts::Request,
    main_setting: "topic",
    fields: &[
        Field::line("brokerAddress", "Brokers").required().example("10.0.0.7:9092"),
        Field::line("topic", "Topic").required().example("orders"),
        Field::text("message", "Message", 3),
        Field::line("key", "Key").help("Messages with the same key go to the same partition."),
        TIMEOUT,
        Field::line("saslUsername", "User name").rare(),
        Field::line("saslPassword", "Password").example("${secret:kafka}").rare(),
        Field::choice("saslMechanism", "Login with", &["plain", "sha256", "sha512"]).rare(),
        Field::flag("tlsEnable", "Use TLS").rare(),
        Field::flag("tlsInsecureSkipVerify", "Accept any certificate of the server").rare(),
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

/// Reads `executor_config` for a run. Unknown keys are ignored.
pub(super) fn parse(config: &Config) -> Result<MessageSettings, SettingsError> {
    switch(config, "debug")?;
    let (encrypts, believes) =
        (switch(config, "tlsEnable")?, switch(config, "tlsInsecureSkipVerify")?);
    let server = Server {
        address: needed(config, "brokerAddress")?,
        login: login(config, "saslUsername", "saslPassword"),
        mechanism: mechanism(&text(config, "saslMechanism"))?,
        tls: match (encrypts, believes) {
            (false, _) => Tls::Off,
            (true, false) => Tls::Checked,
            (true, true) => Tls::Unchecked,
        },
    };
    Ok(MessageSettings {
        server,
        place: needed(config, "topic")?,
        body: message(config, "message"),
        key: config.get("key").filter(|key| !key.is_empty()).cloned(),
        timeout: answer_timeout(config)?,
        ..MessageSettings::default()
    })
}

fn mechanism(text: &str) -> Result<Mechanism, SettingsError> {
    match text.to_ascii_lowercase().as_str() {
        "" | "plain" => Ok(Mechanism::Plain),
        "sha256" | "scram-sha-256" => Ok(Mechanism::Sha256),
        "sha512" | "scram-sha-512" => Ok(Mechanism::Sha512),
        _ => Err(wrong("saslMechanism", text, "expected plain, sha256 or sha512")),
    }
}
