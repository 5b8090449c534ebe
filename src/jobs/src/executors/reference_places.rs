//! The places in which settings can have [`references`]: [`Executor::check_references`].
//!
//! Whoever starts a run chooses its parameters, but must not choose what runs, or where. So a
//! reference is rejected wherever its value would be more than data.

use super::command_words;
use super::docker::ContainerSettings;
use super::ecs::TaskSettings;
use super::executor::{Executor, Service};
use super::http::headers;
use super::image_tags;
use super::references::{self, Format, Kinds, Reference};
use super::script_references::{self, IN_PROGRAM};
use super::values::{Config, flag, setting};
use super::variables::{self, environment};

/// Settings that say what runs, and with which permissions. Plugins may have them too.
const FIXED: [&str; 5] = ["su", "cwd", "image", "volumes", "pod"];

/// The kind of a setting that can have references.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Place {
    Command,
    Variables,
    Url,
    Image,
    Headers,
    /// A JSON object of texts.
    Attributes,
    /// A text with a syntax that is not known.
    Body,
    /// A text without syntax.
    Text,
}

impl Executor {
    fn place(self, key: &str) -> Option<Place> {
        let is_own = !self.fields().iter().any(|field| field.name == key);
        Some(match (self, key) {
            (Self::Shell | Self::Exec | Self::Docker | Self::Kubernetes, "command")
            | (Self::Ecs, "overrides") => Place::Command,
            (Self::Shell | Self::Exec | Self::Docker | Self::Kubernetes | Self::Ecs, "env") => {
                Place::Variables
            }
            (Self::Docker | Self::Kubernetes, "image") => Place::Image,
            (Self::Exec, _) if is_own => Place::Text,
            (Self::Plugin, _) if !FIXED.contains(&key) => Place::Body,
            (Self::Http, "url") => Place::Url,
            (Self::Http | Self::Message(Service::Grpc), "headers") => Place::Headers,
            (Self::Http | Self::Message(Service::Grpc), "body")
            | (Self::Message(Service::Kafka | Service::Nats), "message")
            | (Self::Message(Service::RabbitMq), "message.body") => Place::Body,
            (Self::Message(Service::Kafka), "key")
            | (Self::Message(Service::RabbitMq), "message.messageId") => Place::Text,
            (Self::Message(Service::PubSub), "attributes") => Place::Attributes,
            (_, _) => return None,
        })
    }

    /// Checks that each reference in `config` stands where its value can be inserted.
    ///
    /// # Errors
    /// If one does not. The text names the setting, and says what to do.
    pub(crate) fn check_references(self, config: &Config, kinds: Kinds) -> Result<(), String> {
        for (key, text) in config {
            let Some(first) = references::valid(text, kinds).next() else { continue };
            let short = references::shortened(text.trim(), kinds);
            let checked = match self.place(key) {
                _ if text.contains(&format!("${{secret:{}", first.text)) => {
                    refuse(Some(first), "the name of a secret: write that name itself")
                }
                None => refuse(Some(first), &self.remedy()),
                Some(Place::Command) if self.has_script(config) => {
                    script_references::rewrite(text, kinds, |_| Some(String::new())).map(drop)
                }
                Some(Place::Command) => check_words(&self.words(&short), kinds),
                Some(Place::Variables) => variables::check_references(text, kinds)
                    .and_then(|()| check_pairs(&short, &environment(&short), kinds)),
                // A list that is not valid has an error of its own.
                Some(Place::Headers) => {
                    headers(&short).map_or(Ok(()), |all| check_pairs(&short, &all, kinds))
                }
                Some(Place::Attributes) => serde_json::from_str::<Config>(&short)
                    .map_or(Ok(()), |all| check_pairs(&short, &Vec::from_iter(all), kinds)),
                Some(Place::Image) => image_tags::split(text, kinds).map(drop),
                Some(Place::Url) => check_url(text.trim(), kinds),
                Some(Place::Body) => check_body(text, kinds),
                Some(Place::Text) => Ok(()),
            };
            checked.map_err(|why| format!("{key}: {why}"))?;
        }
        Ok(())
    }

    /// Returns whether only nodes of version 0.6.0 or later read this setting as it is meant.
    #[doc(hidden)]
    pub fn needs_new_node(self, (key, text): (&str, &str), kinds: Kinds) -> bool {
        (key == "env" && self.env_object(text).is_some())
            || references::valid(text, kinds).any(|it| it.has_date_filters())
    }

    /// As [`Self::needs_new_node`], for the servers.
    #[doc(hidden)]
    pub fn needs_new_leader(self, (key, text): (&str, &str), kinds: Kinds) -> bool {
        self.needs_new_node((key, text), kinds)
            || (key == "image"
                && self.is_container()
                && references::valid(text, kinds).next().is_some())
    }

    /// Says where references can be, for one that is in another setting.
    fn remedy(self) -> String {
        let keys = self.fields().iter().map(|field| field.name);
        let keys: Vec<&str> = keys.filter(|key| self.place(key).is_some()).collect();
        match keys.is_empty() {
            true => "this setting: write a fixed value".to_owned(),
            false => format!("this setting: write a fixed value, or use it in {}", keys.join(", ")),
        }
    }

    pub(super) fn has_script(self, config: &Config) -> bool {
        self == Self::Shell && setting(config, "shell").and_then(flag) == Some(true)
    }

    /// Returns the words of a command, or none if it cannot be split.
    pub(super) fn words(self, command: &str) -> Vec<String> {
        let config =
            |keys: [&str; 2]| Config::from(keys.map(|key| (key.to_owned(), command.to_owned())));
        let words = if self == Self::Docker {
            ContainerSettings::parse(&config(["command", "image"])).ok().map(|it| it.command)
        } else if self == Self::Ecs {
            TaskSettings::parse(&config(["overrides", "taskdefName"])).ok().map(|it| it.command)
        } else {
            command_words::split(command).ok().map(|it| it.words)
        };
        words.unwrap_or_default()
    }
}

fn refuse(found: Option<Reference<'_>>, place: &str) -> Result<(), String> {
    found.map_or(Ok(()), |found| Err(format!("{} cannot be in {place}", found.text)))
}

fn check_words(words: &[String], kinds: Kinds) -> Result<(), String> {
    refuse(words.first().and_then(|word| references::valid(word, kinds).next()), IN_PROGRAM)
}

/// Checks that all references in `text` are in the values of the `pairs` that it has.
fn check_pairs(text: &str, pairs: &[(String, String)], kinds: Kinds) -> Result<(), String> {
    let count = |text: &str| references::valid(text, kinds).count();
    match pairs.iter().map(|(_, value)| count(value)).sum::<usize>() < count(text) {
        true => Err("a reference can only be in a value: write a fixed name before it".to_owned()),
        false => Ok(()),
    }
}

fn check_url(url: &str, kinds: Kinds) -> Result<(), String> {
    for (at, found) in references::all(url, kinds) {
        let (before, found) = (&url[..at], found?);
        // A secret can have the scheme and the host.
        let rest = before.split_once("://").map(|(_, rest)| rest);
        let rest = rest.or_else(|| before.strip_prefix("${secret:")).unwrap_or_default();
        if !rest.trim_start_matches(['/', '\\']).contains(['/', '?', '#']) {
            return refuse(Some(found), "the scheme, host or port: use it in the path or query");
        }
        if !rest.contains(['?', '#']) && found.dates.format.is_some_and(|it| it.contains('/')) {
            return refuse(Some(found), "a path, where / is encoded: use one for each segment");
        }
        if found.format == Format::Raw {
            return refuse(Some(found), "a URL, where values are percent-encoded: remove |raw");
        }
    }
    Ok(())
}

fn check_body(body: &str, kinds: Kinds) -> Result<(), String> {
    for (at, found) in references::all(body, kinds) {
        let found = found?;
        let text = found.text;
        if found.format == Format::Plain && !found.is_time_or_id() {
            return Err(format!(
                "{text} needs a filter after its name: |json inserts it as a JSON value, and |raw \
                 as it is"
            ));
        }
        let is_quoted = body[..at].ends_with('"') && body[at + text.len()..].starts_with('"');
        if found.format == Format::Json && is_quoted {
            return refuse(Some(found), "quotes, because |json adds its own: remove them");
        }
    }
    Ok(())
}
