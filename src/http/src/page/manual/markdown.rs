//! Renders a page of the manual as HTML, and collects its text for the search: [`Page`].
//!
//! Headings get the anchors that they have on GitHub, so the same links work in both places. HTML
//! in a page stays text, and nothing has a `style`, which the content security policy forbids.

use askama::filters::{Html, escape};
use pulldown_cmark::{Alignment, Event, Options, Parser, Tag, TagEnd, html};

/// A page of the manual.
pub(super) struct Page {
    /// Its URL, relative to the root of the web UI.
    pub(super) url: String,
    pub(super) title: String,
    pub(super) html: String,
    pub(super) sections: Vec<Section>,
}

/// A heading, and all up to the next one.
#[derive(Default)]
pub(super) struct Section {
    pub(super) level: usize,
    pub(super) heading: String,
    pub(super) anchor: String,
    /// The plain text, with one line for each paragraph, item or row of a table.
    pub(super) text: String,
    /// The URL and the text of each link.
    pub(super) links: Vec<(String, String)>,
}

/// Returns the URL of a file below `docs/`, relative to the root of the web UI. The URL of a
/// page has no folder, so that links in alerts and bookmarks survive when the page moves.
pub(super) fn url_of(file: &str) -> String {
    let name = file.strip_suffix(".md").unwrap_or(file);
    let name = match name.split_once('/') {
        Some(("guides" | "reference" | "internals", page)) if !page.contains('.') => page,
        _ => name,
    };
    match name {
        "" | "README" => "docs".to_owned(),
        // Released versions had this page, which is a section of that one now.
        "missed-night" => "docs/rerun".to_owned(),
        name => format!("docs/{name}"),
    }
}

impl Page {
    /// Renders the text of a file below `docs/`.
    pub(super) fn render(file: &str, text: &str) -> Self {
        let events: Vec<Event<'_>> = Parser::new_ext(text, Options::ENABLE_TABLES).collect();
        let mut writer = Writer { file, ..Writer::default() };
        for (at, event) in events.iter().enumerate() {
            writer.collect(event);
            writer.write(event, &events[at..]);
        }
        let Writer { events, sections, .. } = writer;
        let mut html = String::new();
        html::push_html(&mut html, events.into_iter());
        let title = sections.first().map_or(file, |first| &first.heading).to_owned();
        Self { url: url_of(file), title, html, sections }
    }
}

/// Replaces the events of a page with those that are rendered.
#[derive(Default)]
struct Writer<'a> {
    file: &'a str,
    events: Vec<Event<'a>>,
    sections: Vec<Section>,
    is_in_heading: bool,
    /// The HTML that ends the open link.
    link_end: String,
}

impl<'a> Writer<'a> {
    /// Adds the text of an event to its section.
    fn collect(&mut self, event: &Event<'_>) {
        let Some(section) = self.sections.last_mut().filter(|_| !self.is_in_heading) else {
            return;
        };
        if matches!(event, Event::End(TagEnd::TableCell)) {
            section.text.push_str(" | ");
        } else if let Event::Start(Tag::Paragraph | Tag::Item | Tag::CodeBlock(_))
        | Event::Start(Tag::TableHead | Tag::TableRow) = event
        {
            section.text.push('\n');
        } else {
            section.text.push_str(text_of(event));
        }
    }

    /// Renders an event. `rest` has it and all that follow.
    fn write(&mut self, event: &Event<'a>, rest: &[Event<'_>]) {
        if let Event::Start(tag) = event {
            self.start(tag, rest);
        } else if let Event::End(tag) = event {
            self.end(*tag);
        } else if let Event::Html(text) | Event::InlineHtml(text) = event {
            match self.picture(text) {
                Some(html) => self.html(html),
                None if text.starts_with("<!--") => {}
                None => self.events.push(Event::Text(text.clone())),
            }
        } else {
            self.events.push(event.clone());
        }
    }

    fn start(&mut self, tag: &Tag<'a>, rest: &[Event<'_>]) {
        let inner = || -> String {
            let end = Event::End(tag.to_end());
            rest.iter().take_while(|event| **event != end).map(text_of).collect()
        };
        let mut tag = tag.clone();
        if let Tag::Heading { level, id, .. } = &mut tag {
            let (level, heading) = (*level as usize, inner());
            let anchor = self.anchor(&heading);
            *id = Some(anchor.clone().into());
            self.sections.push(Section { level, heading, anchor, ..Section::default() });
            self.is_in_heading = true;
        } else if let Tag::Link { dest_url, .. } = &tag {
            return self.link(dest_url, inner());
        } else if let Tag::Image { dest_url, .. } = &mut tag {
            *dest_url = self.resolve(dest_url).unwrap_or_default().into();
        } else if let Tag::Table(columns) = &mut tag {
            columns.fill(Alignment::None);
            // The keyboard has to reach what scrolls.
            self.html(r#"<div class="wide" tabindex="0">"#.to_owned());
        } else if matches!(tag, Tag::CodeBlock(_)) {
            return self.html(r#"<pre tabindex="0"><code>"#.to_owned());
        }
        self.events.push(Event::Start(tag));
    }

    fn end(&mut self, tag: TagEnd) {
        self.is_in_heading &= !matches!(tag, TagEnd::Heading(_));
        if tag == TagEnd::Link {
            let html = std::mem::take(&mut self.link_end);
            return self.html(html);
        }
        self.events.push(Event::End(tag));
        if tag == TagEnd::Table {
            self.html("</div>".to_owned());
        }
    }

    fn html(&mut self, html: String) {
        self.events.push(Event::InlineHtml(html.into()));
    }

    /// Begins a link. One to a file of the source code is plain text, since servers lack the file.
    fn link(&mut self, target: &str, text: String) {
        let is_web = target.starts_with("https://") || target.starts_with("http://");
        if let Some(url) = self.resolve(target).or_else(|| is_web.then(|| target.to_owned())) {
            self.html(format!(r#"<a href="{}">"#, escaped(&url)));
            self.link_end = "</a>".to_owned();
            if let Some(section) = self.sections.last_mut() {
                section.links.push((url, text));
            }
            return;
        }
        let path = target.trim_start_matches("../");
        let name = path.rsplit('/').next().unwrap_or_default();
        // A text such as "Example" says nothing without its file. A constant's value does.
        if !path.contains(['#', ':']) && !text.contains(name) && !text.contains('/') {
            self.link_end = format!(" (<code>{}</code> in the source)", escaped(path));
        }
    }

    /// Returns the URL for the target of a link, if that is inside the manual.
    fn resolve(&self, target: &str) -> Option<String> {
        let (path, anchor) = target.split_at(target.find('#').unwrap_or(target.len()));
        if path.contains(':') || path.starts_with('/') {
            return None;
        }
        let mut parts: Vec<&str> = self.file.split('/').collect();
        if !path.is_empty() {
            parts.pop();
        }
        for part in path.split('/') {
            match part {
                "" | "." => {}
                ".." => drop(parts.pop()?),
                name => parts.push(name),
            }
        }
        Some(url_of(&parts.join("/")) + anchor)
    }

    /// Returns an anchor for a heading that no earlier heading has.
    fn anchor(&self, heading: &str) -> String {
        let mut plain = heading.to_lowercase().replace(' ', "-");
        plain.retain(|it| it.is_alphanumeric() || "-_".contains(it));
        let (mut anchor, mut count) = (plain.clone(), 0);
        while self.sections.iter().any(|section| section.anchor == anchor) {
            count += 1;
            anchor = format!("{plain}-{count}");
        }
        anchor
    }

    /// Returns the HTML for an `<img>`, with which a page sets the width of a picture.
    fn picture(&self, tag: &str) -> Option<String> {
        let tag = tag.trim().strip_prefix("<img")?;
        let value = |name: &str| tag.split_once(&format!(" {name}=\""))?.1.split('"').next();
        let (url, text) = (escaped(&self.resolve(value("src")?)?), escaped(value("alt")?));
        let width = value("width").map(|it| format!(r#" width="{}""#, escaped(it)));
        Some(format!(r#"<img src="{url}" alt="{text}"{}>"#, width.unwrap_or_default()))
    }
}

fn text_of<'a>(event: &'a Event<'_>) -> &'a str {
    if let Event::Text(text) | Event::Code(text) = event {
        text
    } else if matches!(event, Event::SoftBreak | Event::HardBreak) {
        " "
    } else {
        ""
    }
}

fn escaped(text: &str) -> String {
    let Ok(text) = escape(text, Html);
    text.to_string()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn links_lead_to_pages_and_those_to_the_source_become_text() {
        for (link, html) in [
            ("[a](../runs.md#retries)", r#"<a href="docs/runs#retries">a</a>"#),
            ("[a](#x)", r#"<a href="docs/log#x">a</a>"#),
            ("[a](../README.md)", r#"<a href="docs">a</a>"#),
            ("[a](https://example.org/b.md)", r#"<a href="https://example.org/b.md">a</a>"#),
            ("![a](b.png)", r#"<img src="docs/internals/b.png" alt="a" />"#),
            ("[8](../../src/a.rs#MAX)", "8"),
            ("[`a.rs`](../../src/a.rs)", "<code>a.rs</code>"),
            ("[Example](../../tests/a.md)", "Example (<code>tests/a.md</code> in the source)"),
            ("[a](javascript:b)", "a"),
            ("a <node> b", "a &lt;node&gt; b"),
        ] {
            assert_eq!(Page::render("internals/log.md", link).html, format!("<p>{html}</p>\n"));
        }
    }

    #[test]
    fn anchors_are_those_of_github() {
        let text = "# A: b\n## Dkron's `raft/peers.json`\n## disk_full\n## disk_full";
        let anchors = Page::render("a.md", text).sections.into_iter().map(|it| it.anchor);
        let expected = ["a-b", "dkrons-raftpeersjson", "disk_full", "disk_full-1"];
        assert_eq!(anchors.collect::<Vec<_>>(), expected);
    }

    #[test]
    fn nothing_has_a_style_or_a_script() {
        let text = "| a |\n|--:|\n| b |\n\n<img src=\"a.png\" alt=\"a\" style=\"b\">\n\n<script>";
        let html = Page::render("a.md", text).html;
        assert!(html.contains(r#"<img src="docs/a.png" alt="a">"#), "{html}");
        assert!(!html.contains("style") && !html.contains("<script"), "{html}");
    }
}
