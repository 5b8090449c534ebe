//! The channels of notification rules, and their settings.

/// The only channel that is not an HTTP request.
pub const MAIL: &str = "mail";

/// A notification channel: its name, its required setting, and its optional ones.
pub struct Channel {
    /// Its name.
    pub name: &'static str,
    /// The required setting: an address or a key.
    pub main: &'static str,
    /// The optional settings.
    pub more: &'static [&'static str],
}

/// All notification channels.
pub const CHANNELS: [Channel; 10] = [
    Channel { name: "webhook", main: "url", more: &["method", "headers", "body"] },
    Channel { name: MAIL, main: "to", more: &["subject", "body"] },
    Channel { name: "slack", main: "url", more: &["body"] },
    Channel { name: "mattermost", main: "url", more: &["body"] },
    Channel { name: "discord", main: "url", more: &["body"] },
    Channel { name: "teams", main: "url", more: &["body"] },
    Channel { name: "pagerduty", main: "key", more: &["url"] },
    Channel { name: "opsgenie", main: "key", more: &["url"] },
    Channel { name: "healthchecks", main: "url", more: &[] },
    Channel { name: "cronitor", main: "url", more: &[] },
];

/// Returns the required setting of a channel.
pub fn main_setting(channel: &str) -> Option<&'static str> {
    CHANNELS.iter().find(|known| known.name == channel).map(|known| known.main)
}
