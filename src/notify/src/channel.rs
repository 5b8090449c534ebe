//! Notification channels that are HTTP requests: [`call`]. Each service has its own format.

use std::collections::BTreeMap;
use std::sync::Arc;

use cronclave_formats::channels::{CHANNELS, MAIL};
use cronclave_jobs::executors::secret_refs;
use cronclave_jobs::model::notifications::{Notice, Notify, Occasion};
use cronclave_net::url::{below, escape};
use serde_json::{Value, json};

use super::markup;
use super::message::{self, Message};

/// A setting of all channels: the URL of the web UI, for servers without the setting `page-url`.
pub(super) const PAGE_URL: &str = "page_url";

/// Default addresses for alerts.
const PAGERDUTY: &str = "https://events.pagerduty.com/v2/enqueue";
const OPSGENIE: &str = "https://api.opsgenie.com/v2/alerts";

/// Longest message for Discord, in bytes. It allows this many characters.
const DISCORD_LEN_MAX: usize = 2_000;

/// Longest message for Slack, which splits longer ones in the middle of the quoted output.
const SLACK_LEN_MAX: usize = 4_000;

/// Longest text for Mattermost and Teams, with room below their limits.
const CHAT_LEN_MAX: usize = 12_000;

/// Number of lines in a card for Teams. Each is an element, and a card has at most 28 KB.
const TEAMS_LINES_MAX: usize = 100;

/// Checks the channel and the settings of a notification rule.
///
/// # Errors
/// If they are not valid, with the reason.
pub fn check(channel: &str, settings: &BTreeMap<String, String>) -> Result<(), String> {
    let Some(known) = CHANNELS.iter().find(|known| known.name == channel) else {
        let names = CHANNELS.map(|known| known.name).join(", ");
        return Err(format!("channel {channel:?} is not valid: expected one of {names}"));
    };
    let keys: Vec<&str> = [&[known.main], known.more, &[PAGE_URL]].concat();
    if let Some(key) = settings.keys().find(|key| !keys.contains(&key.as_str())) {
        return Err(format!("{channel} has no setting {key:?}, only {}", keys.join(", ")));
    }
    let text = |key: &str| settings.get(key).map_or("", |text| text.trim());
    // Without an address, mail goes to the owner of the job.
    if text(known.main).is_empty() && channel != MAIL {
        let what = if known.main == "key" { "a key" } else { "an address: the URL to send to" };
        return Err(format!("{channel} needs {what}"));
    }
    let url = text("url");
    let is_url = ["http://", "https://"].iter().any(|scheme| url.starts_with(scheme));
    if !url.is_empty() && !is_url && secret_refs::at_start(url).is_none() {
        // The address may be as secret as a password, so it is not quoted.
        return Err(
            "the address is not valid: expected a URL that begins with https:// or http://"
                .to_owned(),
        );
    }
    if is_url && secret_refs::names(url).next().is_none() {
        below(url, "")?;
    }
    let page = text(PAGE_URL);
    if !page.is_empty() && !["http://", "https://"].iter().any(|it| page.starts_with(it)) {
        return Err(format!(
            "{PAGE_URL} {page:?} is not valid: expected a URL such as https://cron.example.com/"
        ));
    }
    for key in ["body", "subject"] {
        message::check(text(key)).map_err(|error| format!("invalid template in {key}: {error}"))?;
    }
    Ok(())
}

/// An HTTP request.
#[derive(Debug, PartialEq, Eq)]
pub(super) struct Call {
    pub(super) method: String,
    pub(super) url: String,
    pub(super) headers: Vec<(String, String)>,
    pub(super) body: String,
    /// Whether the receiver may answer with a web page. The APIs of chats and pagers never do.
    pub(super) may_get_page: bool,
}

impl Call {
    fn post(url: &str, body: String) -> Self {
        let (method, url) = ("POST".to_owned(), url.to_owned());
        Self { method, url, headers: Vec::new(), body, may_get_page: false }
    }

    fn json(url: &str, body: &Value) -> Self {
        Self { headers: vec![json_type()], ..Self::post(url, body.to_string()) }
    }
}

fn json_type() -> (String, String) {
    ("content-type".to_owned(), "application/json".to_owned())
}

/// Groups notices into messages: mail without an address has one message for each job owner,
/// services that monitor jobs have one for each job and each approval, and all others have a
/// single one.
pub(super) fn messages(
    channel: &str,
    settings: &BTreeMap<String, String>,
    notices: &[Arc<Notice>],
) -> Vec<Vec<Arc<Notice>>> {
    let has_address = settings.get("to").is_some_and(|to| !to.trim().is_empty());
    let is_monitor = Notify::is_monitor(channel);
    let of: fn(&Notice) -> &str = match channel {
        MAIL if !has_address => |notice| &notice.owner_email,
        _ if is_monitor => |notice| notice.job.as_str(),
        _ => |_| "",
    };
    let mut all: BTreeMap<_, Vec<Arc<Notice>>> = BTreeMap::new();
    for notice in notices {
        // An approval says nothing about the health of its job, so it must hide no other notice.
        let apart = (is_monitor && is_approval(notice)).then_some(notice.execution);
        all.entry((of(notice), apart)).or_default().push(Arc::clone(notice));
    }
    all.into_values().collect()
}

fn is_approval(notice: &Notice) -> bool {
    notice.occasion == Occasion::Approval
}

/// Returns the key of the alert for a message, and whether the message opens that alert or closes
/// it. An approval has an alert of its own, which a person closes.
fn alert(message: &Message) -> (String, bool) {
    match message.last() {
        it if is_approval(it) => (format!("cronclave/{}/approval/{}", it.job, it.execution), true),
        it => (format!("cronclave/{}", it.job), it.occasion.is_bad()),
    }
}

/// Builds the request for a message on `channel`.
///
/// # Errors
/// If the settings are not valid.
pub(super) fn call(
    channel: &str,
    settings: &BTreeMap<String, String>,
    message: &Message,
) -> Result<Call, String> {
    let text = |key: &str| settings.get(key).map_or("", |text| text.trim());
    let own = Some(text("body")).filter(|body| !body.is_empty());
    let or = |key: &str, usual| Some(text(key)).filter(|text| !text.is_empty()).unwrap_or(usual);
    Ok(match channel {
        "webhook" => {
            let mut headers = headers(text("headers"));
            let has_type = |(name, _): &(String, String)| name.eq_ignore_ascii_case("content-type");
            if !headers.iter().any(has_type) {
                headers.push(json_type());
            }
            let body = own.map_or_else(|| Ok(message.json().to_string()), |it| message.fill(it))?;
            let method = or("method", "POST").to_ascii_uppercase();
            Call { method, headers, may_get_page: true, ..Call::post(text("url"), body) }
        }
        "pagerduty" => pagerduty(or("url", PAGERDUTY), text("key"), message),
        "opsgenie" => opsgenie(or("url", OPSGENIE), text("key"), message)?,
        "healthchecks" | "cronitor" => ping(channel, text("url"), message)?,
        "teams" => Call::json(text("url"), &card(own, message)?),
        _ => Call::json(text("url"), &chat(channel, own, message)?),
    })
}

/// Builds the message for a chat service.
fn chat(channel: &str, template: Option<&str>, message: &Message) -> Result<Value, String> {
    let most = match channel {
        "discord" => DISCORD_LEN_MAX,
        "slack" if template.is_none() => SLACK_LEN_MAX,
        _ => CHAT_LEN_MAX,
    };
    let text = if let Some(template) = template {
        message.fitted(most, |message| fill(channel, template, message))?
    } else {
        let title = markup::title(channel, &message.headline(), message.reason());
        let link = message.link().map(|link| format!("<{link}>\n")).unwrap_or_default();
        // Within this quote, the service interprets no mentions or links.
        let framed = |quote: &str| format!("{title}\n{link}```\n{}\n```", quote.trim_end());
        let quote = |message: &Message| Ok(markup::quoted(channel, &message.text()));
        framed(&message.fitted(most.saturating_sub(framed("").len()), quote)?)
    };
    Ok(match channel {
        "discord" => json!({ "content": head(&text, most), "allowed_mentions": { "parse": [] } }),
        _ => json!({ "text": text }),
    })
}

/// Fills in a template for a chat. The template is markup, but not the texts of jobs in it.
fn fill(channel: &str, template: &str, message: &Message) -> Result<String, String> {
    message.with_texts(|text| markup::inert(channel, text)).fill(template)
}

/// Builds an event for PagerDuty: an alert for each job, which is resolved when the job succeeds
/// again.
fn pagerduty(url: &str, key: &str, message: &Message) -> Call {
    let (job, (alert, opens)) = (message.first().job.as_str(), alert(message));
    let payload = json!({
        "summary": head(&message.title(), 1_000),
        "source": job,
        "severity": if is_approval(message.last()) { "info" } else { "error" },
        "custom_details": message.json(),
    });
    let event = json!({
        "routing_key": key,
        "event_action": if opens { "trigger" } else { "resolve" },
        "dedup_key": alert,
        "payload": payload,
    });
    Call::json(url, &event)
}

/// Builds the same for Opsgenie, and for Jira Service Management, which has the same API.
fn opsgenie(url: &str, key: &str, message: &Message) -> Result<Call, String> {
    let (alias, opens) = alert(message);
    let mut call = if opens {
        // Opsgenie shows both texts as HTML.
        let title = markup::html(&message.title());
        let text = message.fitted(15_000, |it| Ok(markup::html(&it.text_with_link())))?;
        Call::json(
            url,
            &json!({ "message": head(&title, 130), "alias": alias, "description": text }),
        )
    } else {
        let mut url = below(url, &format!("{}/close", escape(&alias)))?;
        url.query_pairs_mut().append_pair("identifierType", "alias");
        Call::json(url.as_str(), &json!({}))
    };
    call.headers.push(("authorization".to_owned(), format!("GenieKey {key}")));
    Ok(call)
}

/// Builds a ping for a service that expects one for each run. An approval is only logged there.
fn ping(channel: &str, url: &str, message: &Message) -> Result<Call, String> {
    let last = message.last();
    let is_start = last.occasion == Occasion::Start;
    if channel == "healthchecks" {
        let end = match last.occasion.is_bad() {
            true => "fail",
            false if is_start => "start",
            false if is_approval(last) => "log",
            false => "",
        };
        return Ok(Call::post(below(url, end)?.as_str(), message.text()));
    }
    let state = match last.occasion.is_bad() {
        true => "fail",
        false if is_start => "run",
        false => "complete",
    };
    let mut url = below(url, &escape(last.job.as_str()))?;
    url.query_pairs_mut().extend_pairs((!is_approval(last)).then_some(("state", state)));
    url.query_pairs_mut().extend_pairs([
        ("series", last.execution.to_string().as_str()),
        ("host", &last.node),
        ("message", head(&message.title(), 1_000)),
    ]);
    Ok(Call { method: "GET".to_owned(), ..Call::post(url.as_str(), String::new()) })
}

/// Builds a card for Microsoft Teams, in the format of its workflows.
fn card(template: Option<&str>, message: &Message) -> Result<Value, String> {
    let mut body = vec![markup::card_line(&message.title(), "weight", "Bolder")];
    if let Some(template) = template {
        let text = message.fitted(CHAT_LEN_MAX, |message| fill("teams", template, message))?;
        body.push(json!({ "type": "TextBlock", "text": text, "wrap": true }));
    } else {
        let text = message.fitted(CHAT_LEN_MAX, |message| Ok(message.text()))?;
        let mut lines: Vec<&str> = text.lines().filter(|line| !line.trim().is_empty()).collect();
        if lines.len() > TEAMS_LINES_MAX {
            // The first line is about the run, and errors are at the end of its output.
            lines.drain(2..2 + lines.len() - TEAMS_LINES_MAX);
            lines[1] = "...";
        }
        body.extend(lines.iter().map(|line| markup::card_line(line, "fontType", "Monospace")));
    }
    let mut content = json!({ "type": "AdaptiveCard", "version": "1.4", "body": body });
    if let Some(link) = message.link() {
        content["actions"] = json!([{ "type": "Action.OpenUrl", "title": "Open", "url": link }]);
    }
    let kind = "application/vnd.microsoft.card.adaptive";
    Ok(json!({ "type": "message", "attachments": [{ "contentType": kind, "content": content }] }))
}

/// Returns the error in an answer whose status is a success: Teams, Healthchecks, Slack's API and
/// others send such answers. Those of Teams and Healthchecks have no code, so this reads the text.
pub(super) fn refusal(answer: &str) -> Option<String> {
    let text = answer.trim();
    let is_refused = text.starts_with("Webhook message delivery failed")
        || ["OK (not found)", "OK (rate limited)"].contains(&text);
    if is_refused {
        return Some(text.to_owned());
    }
    let answer: Value = serde_json::from_str(text).ok()?;
    let is_refused =
        answer["ok"] == false || answer["errcode"].as_i64().is_some_and(|code| code != 0);
    let reasons = ["error", "description", "errmsg"].into_iter();
    let reason = reasons.filter_map(|key| answer[key].as_str()).next();
    is_refused.then(|| reason.unwrap_or("no reason given").to_owned())
}

/// Parses headers, one per line, as `Name: value`.
fn headers(text: &str) -> Vec<(String, String)> {
    let pairs = text.lines().filter_map(|line| line.split_once(':'));
    pairs.map(|(name, value)| (name.trim().to_owned(), value.trim().to_owned())).collect()
}

fn head(text: &str, most: usize) -> &str {
    &text[..text.floor_char_boundary(most)]
}
