//! Keeps the texts of jobs from being read as markup, by terminals, chats and pagers.

use serde_json::{Value, json};

/// A zero-width space. It separates characters that have a meaning together, and unlike a backslash
/// it is invisible both inside and outside of a code block.
const GAP: char = '\u{200b}';

/// Returns a text without the control codes of terminals. Of a line that was rewritten, as by a
/// progress bar, the last state stays.
pub(super) fn plain(text: &str) -> String {
    // Line by line, so that a sequence without an end does not swallow the rest.
    let line = |line: &str| {
        let line = anstream::adapter::strip_str(line).to_string();
        let last = line.rsplit('\r').find(|state| !state.is_empty()).unwrap_or_default();
        last.replace(|c: char| c.is_control() && c != '\t', "")
    };
    text.split('\n').map(line).collect::<Vec<_>>().join("\n")
}

/// Escapes a text for HTML, and for Slack, which has the same rule.
pub(super) fn html(text: &str) -> String {
    text.replace('&', "&amp;").replace('<', "&lt;").replace('>', "&gt;")
}

/// Returns a text for a code block of a chat.
pub(super) fn quoted(channel: &str, text: &str) -> String {
    let text = text.replace("```", "'''");
    if channel == "slack" { html(&text) } else { text }
}

/// Returns the first line of a chat message: the headline in bold, and the reason as code.
pub(super) fn title(channel: &str, headline: &str, reason: Option<&str>) -> String {
    let bold = match channel {
        "slack" => format!("*{headline}*"),
        // Of the characters of job names, only this one is Markdown.
        _ => format!("**{}**", headline.replace('_', "\\_")),
    };
    match reason {
        Some(reason) => format!("{bold}: `{}`", quoted(channel, &reason.replace('`', "'"))),
        None => bold,
    }
}

/// Returns a text that can stand anywhere in a chat's template. It mentions nobody, hides no link
/// behind other words, and does not end a code block.
pub(super) fn inert(channel: &str, text: &str) -> String {
    let text = text.replace('`', "'");
    if channel == "slack" {
        return html(&text);
    }
    let (mut inert, mut last) = (String::new(), ' ');
    for next in text.chars() {
        if matches!((last, next), (']', '(' | ':') | ('{', '{')) {
            inert.push(GAP);
        }
        // Mattermost makes a link of `<address|words>`, whatever else is between the brackets.
        inert.push(if next == '<' && channel == "mattermost" { '\u{2039}' } else { next });
        if next == '<' || next == '@' && !last.is_alphanumeric() {
            inert.push(GAP);
        }
        last = next;
    }
    inert
}

/// Returns a line of an Adaptive Card, with one property of its style. A `TextRun` has no Markdown,
/// only functions for dates in `{{`.
pub(super) fn card_line(text: &str, property: &str, value: &str) -> Value {
    let text = text.replace("{{", &format!("{{{GAP}{{{GAP}"));
    let run = json!({ "type": "TextRun", "text": text, property: value });
    json!({ "type": "RichTextBlock", "spacing": "None", "inlines": [run] })
}
