//! Texts of notifications: [`Message`].

use std::sync::Arc;

use cronclave_base::id::{ClusterId, LogIndex};
use cronclave_base::time::Wall;
use cronclave_formats::failure_cause::Cause;
use cronclave_jobs::model::execution::{Execution, Outcome};
use cronclave_jobs::model::notifications::{Notice, Occasion};
use cronclave_net::url::{below, escape};
use cronclave_schedule::id::{ExecutionId, JobName};
use cronclave_scheduler::admission::ReasonKind;
use gotmpl::Value;
use serde_json::json;

use super::markup;
use super::template::{Fields, Style, Timed, render};

/// Number of notices that are listed one by one. Further ones are only counted.
const LISTED_MAX: usize = 20;

/// Number of bytes of a run's output in a message, taken from its end.
const OUTPUT_LEN_MAX: usize = 4_000;

/// The content of a notification about one or more notices.
#[derive(Clone, Debug)]
pub(super) struct Message {
    server: String,
    notices: Vec<Arc<Notice>>,
    /// Output of the execution, if there is only one notice.
    pub(super) output: String,
    /// The executions of the run, as far as they were read, if there is only one notice.
    pub(super) executions: Vec<Arc<Execution>>,
    pub(super) style: Style,
    /// URL of the web UI.
    pub(super) page: Option<String>,
    pub(super) cluster: Option<ClusterId>,
}

impl Message {
    pub(super) fn new(server: &str, notices: &[Arc<Notice>], output: String) -> Self {
        let from = output.ceil_char_boundary(output.len().saturating_sub(OUTPUT_LEN_MAX));
        let output = output[from..].to_owned();
        Self {
            server: server.to_owned(),
            notices: notices.to_vec(),
            output,
            executions: Vec::new(),
            style: Style::Cronclave,
            page: None,
            cluster: None,
        }
    }

    /// Returns a message without the control codes of terminals, and with each reason as one
    /// sentence in one line.
    pub(super) fn plain(server: &str, notices: &[Arc<Notice>], output: &str) -> Self {
        let one_line = |text: &str| markup::plain(text).replace('\n', " ");
        let output = Self::new(server, &[], markup::plain(output)).output;
        let reworded = |it: &Arc<Notice>| Notice { reason: sentence(it), ..Notice::clone(it) };
        let notices = Vec::from_iter(notices.iter().map(reworded).map(Arc::new));
        Self { output, ..Self::new(server, &notices, String::new()).with_texts(one_line) }
    }

    /// Returns a copy in which `change` was applied to the output, the reasons and the node names.
    pub(super) fn with_texts(&self, change: impl Fn(&str) -> String) -> Self {
        let notice = |it: &Arc<Notice>| {
            let (node, reason) = (change(&it.node), change(&it.reason));
            Arc::new(Notice { node, reason, ..Notice::clone(it) })
        };
        let notices = self.notices.iter().map(notice).collect();
        Self { notices, output: change(&self.output), ..self.clone() }
    }

    /// Returns the URL of the run's page, or of the overview for several runs and for a test.
    pub(super) fn link(&self) -> Option<String> {
        let path = match self.notices.as_slice() {
            [one] if one.execution.claim > LogIndex(0) => {
                format!("jobs/{}/runs/{}", escape(one.job.as_str()), one.execution)
            }
            _ => String::new(),
        };
        let mut url = below(self.page.as_ref()?, &path).ok()?;
        url.set_query(None);
        if path.is_empty() {
            // The links of the overview are relative, so its address ends in a slash.
            url.path_segments_mut().ok()?.pop_if_empty().push("");
        }
        Some(url.into())
    }

    /// Returns the text that `write` makes of this message, in at most `most` bytes. The front of
    /// the output is left out first, since errors are at its end.
    pub(super) fn fitted(
        &self,
        most: usize,
        write: impl Fn(&Self) -> Result<String, String>,
    ) -> Result<String, String> {
        let (mut shorter, mut rest) = (self.clone(), self.output.as_str());
        loop {
            let mut text = write(&shorter)?;
            if text.len() <= most || rest.is_empty() {
                text.truncate(text.floor_char_boundary(most));
                return Ok(text);
            }
            // In steps, since an escaped byte of the output takes several of the text.
            let cut = (text.len() - most).min(rest.len().div_ceil(4));
            rest = &rest[rest.ceil_char_boundary(cut)..];
            shorter.output = format!("...{rest}");
        }
    }

    /// Whether the run of the first notice has succeeded.
    pub(super) fn has_succeeded(&self) -> bool {
        matches!(self.first().occasion, Occasion::Success | Occasion::Recovery)
    }

    /// Returns the first notice.
    pub(super) fn first(&self) -> &Notice {
        &self.notices[0]
    }

    /// Returns the last notice, which has the current state.
    pub(super) fn last(&self) -> &Notice {
        &self.notices[self.notices.len() - 1]
    }

    /// Returns the ID of this message. It is the same when the message is sent again.
    pub(super) fn id(&self) -> String {
        id_of(self.first())
    }

    /// Returns a summary in one line.
    pub(super) fn title(&self) -> String {
        let headline = self.headline();
        self.reason().map_or_else(|| headline.clone(), |reason| format!("{headline}: {reason}"))
    }

    /// Returns the reason, if the message is about one notice that has one.
    pub(super) fn reason(&self) -> Option<&str> {
        let [notice] = self.notices.as_slice() else { return None };
        // The headline of a pause says that already.
        let rest = ReasonKind::cause_of_pause(&notice.reason);
        let rest = rest.filter(|_| notice.occasion == Occasion::Paused);
        Some(rest.unwrap_or(&notice.reason)).filter(|reason| !reason.is_empty())
    }

    /// Returns the summary without the reason.
    pub(super) fn headline(&self) -> String {
        if let [notice] = self.notices.as_slice() {
            return format!("{} {}", notice.job, notice.occasion.about());
        }
        let count = |occasion: Occasion| {
            let is_it = |notice: &&Arc<Notice>| notice.occasion == occasion;
            let count = self.notices.iter().filter(is_it).count();
            (count > 0).then(|| format!("{count} {}", occasion.of_many()))
        };
        let counts: Vec<String> = Occasion::ALL.into_iter().filter_map(count).collect();
        format!("{} runs: {}", self.notices.len(), counts.join(", "))
    }

    /// Returns the text, with a line for each notice.
    pub(super) fn text(&self) -> String {
        let line = |notice: &Arc<Notice>| {
            let node = Some(&notice.node).filter(|node| !node.is_empty());
            let node = node.map(|node| format!(" on {node}")).unwrap_or_default();
            let why = Some(&notice.reason).filter(|reason| !reason.is_empty());
            let why = why.map(|reason| format!(": {reason}")).unwrap_or_default();
            if notice.occasion == Occasion::Approval {
                let (job, id) = (&notice.job, notice.execution);
                return format!(
                    "{job} waits for an approval{why}\n\
                     to decide, see: cronclave run show {id} --job {job}\n"
                );
            }
            if notice.occasion == Occasion::Paused {
                let (job, due) = (&notice.job, notice.due);
                return format!(
                    "{job} has failed{node}, due {due}{why}\n\
                     to let it run again: cronclave resume --job {job}\n"
                );
            }
            format!("{} {}{node}, due {}{why}\n", notice.job, notice.occasion.about(), notice.due)
        };
        let mut text: String = self.notices.iter().take(LISTED_MAX).map(line).collect();
        if self.notices.len() > LISTED_MAX {
            text.push_str(&format!("and {} more\n", self.notices.len() - LISTED_MAX));
        }
        if !self.output.is_empty() {
            text.push_str(&format!("\n{}", self.output));
        }
        text
    }

    /// Returns the text, after the link to the run if there is one.
    pub(super) fn text_with_link(&self) -> String {
        self.link().map_or_else(|| self.text(), |link| format!("{link}\n\n{}", self.text()))
    }

    /// Returns the message as JSON.
    pub(super) fn json(&self) -> serde_json::Value {
        let notice = |notice: &Arc<Notice>| {
            json!({
                "id": id_of(notice),
                "occasion": notice.occasion.as_str(),
                "job": notice.job.as_str(),
                "execution": notice.execution.to_string(),
                "at": notice.at.to_string(),
                "due": notice.due.to_string(),
                "node": notice.node,
                "reason": notice.reason,
            })
        };
        json!({
            "id": self.id(),
            "server": self.server,
            "title": self.title(),
            "text": self.text(),
            "notices": self.notices.iter().map(notice).collect::<Vec<_>>(),
            "output": self.output,
            "link": self.link(),
        })
    }

    /// Fills in a Go template, as in Dkron. Its function `json` encodes a text as JSON.
    ///
    /// # Errors
    /// If the template is not valid.
    pub(super) fn fill(&self, template: &str) -> Result<String, String> {
        render(template, self.fields(), self.style)
            .map_err(|why| format!("invalid template: {why}"))
    }

    /// Returns the start and the end of the execution of the first notice.
    fn times(&self) -> [Timed; 2] {
        let first = self.first();
        let own = self.executions.iter().find(|it| it.id == first.execution);
        let end = match (first.occasion, self.style) {
            (Occasion::Start, Style::Dkron) => None,
            _ => own.and_then(|it| it.finished_at).or(Some(first.at)),
        };
        [first.started.or(Some(first.due)), end].map(Timed::at)
    }

    /// Returns the field `Report` with the lines that it has in Dkron.
    fn dkron_report(&self) -> String {
        let [start, end] = self.times().map(|time| time.text(Style::Dkron));
        let own = self.executions.iter().find(|it| it.id == self.first().execution);
        let group = own.map_or(0, |it| it.claimed_at.as_micros().saturating_mul(1_000));
        let lines = [
            ("Executed", self.first().job.to_string()),
            ("Reporting node", self.server.clone()),
            ("Start time", start),
            ("End time", end),
            ("Success", self.has_succeeded().to_string()),
            ("Node", self.first().node.clone()),
            ("Output", self.output.clone()),
            ("Execution group", group.to_string()),
        ];
        let execution = |it: &Arc<Execution>| {
            let node = it.node.as_ref().map_or("", |node| node.name.as_str());
            let [start, end] =
                [it.started_at, it.finished_at].map(|at| Timed::at(at).text(Style::Dkron));
            let success = it.outcome == Outcome::Succeeded;
            format!("\t[Node]: {node} [Start]: {start} [End]: {end} [Success]: {success}\n")
        };
        let listed = self.executions.iter().filter(|_| self.first().occasion != Occasion::Start);
        let lines = lines.into_iter().map(|(name, text)| format!("{name}: {text}\n"));
        lines.chain(listed.map(execution)).collect()
    }

    /// Returns the fields for templates.
    fn fields(&self) -> Fields {
        let (first, [start, end]) = (self.first(), self.times());
        let times =
            [("StartTime", start), ("FinishedAt", end), ("Due", Timed::at(Some(first.due)))];
        let texts = [
            ("Report", if self.style == Style::Dkron { self.dkron_report() } else { self.text() }),
            ("JobName", first.job.to_string()),
            ("ReportingNode", self.server.clone()),
            ("Success", self.has_succeeded().to_string()),
            ("NodeName", first.node.clone()),
            ("Output", self.output.clone()),
            ("Title", self.title()),
            ("Occasion", first.occasion.to_string()),
            ("Reason", first.reason.clone()),
            ("Execution", first.execution.to_string()),
            ("Link", self.link().unwrap_or_default()),
            ("Id", self.id()),
            ("Count", self.notices.len().to_string()),
        ];
        let texts = texts.map(|(name, text)| (name.into(), Value::String(text.into())));
        texts.into_iter().chain(times.map(|(name, time)| (name.into(), time.value()))).collect()
    }
}

/// Returns the reason of a notice as the web UI words it. A number of failures stays before it.
fn sentence(notice: &Notice) -> String {
    let reason = notice.reason.as_str();
    if !matches!(notice.occasion, Occasion::Failure | Occasion::Lost | Occasion::Paused) {
        return reason.to_owned();
    }
    let is_count = |head: &str| {
        head.ends_with(" failures in a row") || ReasonKind::cause_of_pause(head).is_some()
    };
    match reason.split_once(": ") {
        Some((head, cause)) if is_count(head) => format!("{head}: {}", Cause::of(cause)),
        Some(_) | None => Cause::of(reason).to_string(),
    }
}

fn id_of(notice: &Notice) -> String {
    let (event, occasion) = notice.id();
    format!("{event}/{occasion}")
}

/// Checks a template by rendering it for an example of each event.
pub fn check(template: &str) -> Result<(), String> {
    for occasion in Occasion::ALL {
        let (text, at) = (|| "example".to_owned(), Wall::from_secs(0));
        let notice = Notice {
            occasion,
            job: JobName::new("example").map_err(|error| error.to_string())?,
            execution: ExecutionId { claim: LogIndex(1), slot: 0 },
            at,
            due: at,
            started: Some(at),
            node: text(),
            reason: text(),
            owner_email: text(),
            event: None,
        };
        let message = Message::new("example", &[Arc::new(notice)], text());
        render(template, message.fields(), message.style)?;
    }
    Ok(())
}
