//! The executor `rabbitmq`, which sends a message to RabbitMQ.

use super::info::{ExecutorInfo, Field, Starts, TIMEOUT};
use super::message::{
    MessageSettings, Queue, RabbitSettings, Server, check_scheme, decoded, message, needed, text,
};
use super::values::{Config, SettingsError, answer_timeout, setting, switch, wrong};

pub(super) static INFO: ExecutorInfo = ExecutorInfo {
    name: "rabbitmq",
    title: "Send a message to RabbitMQ",
    starts: Starts::Request,
    main_setting: "queue.name",
    fields: &[
        Field::line("url", "URL").required().example("amqp://10.0.0.7:5672"),
        Field::line("queue.name", "Queue, or routing key").required().example("orders"),
        Field::text("message.body", "Message", 3),
        Field::line("exchange", "Exchange").help("Without one the message goes to the queue."),
        TIMEOUT,
        Field::text("message.base64Body", "Message as base64, instead of text", 2).rare(),
        Field::line("message.content_type", "Content type").example("text/plain").rare(),
        Field::line("message.delivery_mode", "Delivery mode")
            .help("With 2 the message survives a restart of the server.")
            .rare(),
        Field::line("message.messageId", "Id of the message").rare(),
        Field::flag("queue.create", "Declare the queue first").rare(),
        Field::flag("queue.durable", "The queue survives a restart of the server").rare(),
        Field::flag("queue.auto_delete", "The queue is deleted after its last consumer").rare(),
        Field::flag("queue.exclusive", "The queue is deleted after the run").rare(),
    ],
    has_own_settings: false,
    added_to_dkron: Some(&[]),
    check,
};

/// Checks the `executor_config` of a job that is to be saved.
fn check(config: &Config) -> Result<(), SettingsError> {
    INFO.check_keys(config)?;
    check_scheme(&parse(config)?.server.address, &["amqp", "amqps"])
}

/// Reads `executor_config` for a run. Unknown keys are ignored.
pub(super) fn parse(config: &Config) -> Result<MessageSettings, SettingsError> {
    let body = match (message(config, "message.body"), text(config, "message.base64Body")) {
        (body, coded) if coded.is_empty() => body,
        (body, coded) if body.is_empty() => decoded("message.base64Body", &coded)?,
        (_, coded) => {
            let cause = "message.body is set as well, but a message has only one body";
            return Err(wrong("message.base64Body", &coded, cause));
        }
    };
    let mode = text(config, "message.delivery_mode");
    let delivery_mode = match mode.as_str() {
        "" | "0" => 0,
        "1" => 1,
        "2" => 2,
        _ => {
            return Err(wrong(
                "message.delivery_mode",
                &mode,
                "expected 1, or 2 for a message that survives a restart",
            ));
        }
    };
    let queue = Queue {
        is_durable: switch(config, "queue.durable")?,
        deletes_itself: switch(config, "queue.auto_delete")?,
        is_exclusive: switch(config, "queue.exclusive")?,
    };
    let rabbit = RabbitSettings {
        // RabbitMQ's documentation calls the default exchange `amq.default`, but its real name is
        // empty.
        exchange: Some(text(config, "exchange"))
            .filter(|it| it != "amq.default")
            .unwrap_or_default(),
        queue: switch(config, "queue.create")?.then_some(queue),
        content_type: setting(config, "message.content_type").unwrap_or("text/plain").to_owned(),
        delivery_mode,
        message_id: text(config, "message.messageId"),
    };
    Ok(MessageSettings {
        server: Server { address: needed(config, "url")?, ..Server::default() },
        place: needed(config, "queue.name")?,
        body,
        rabbit,
        timeout: answer_timeout(config)?,
        ..MessageSettings::default()
    })
}
