//! The report as a page: the table, the findings and a chart of the jobs for each scenario, and the
//! [timeline](cronclave_sim_engine::story::page) of the machines for one of them.

use std::collections::BTreeMap;

use chrono::Timelike as _;
use cronclave_core::id::JobName;
use cronclave_core::time::{Mono, Wall};
use cronclave_sim_engine::story::page::{count, end_with_timeline, escape, head};
use cronclave_sim_engine::story::{Moment, Story, What};

use super::backup::Backup;
use super::incidents::{Incident, Kind};
use super::record::{Periods, Process, Record};
use super::report::Report;
use super::scenario::Scenario;
use super::times::clock;

const STYLE: &str = include_str!("page.css");

/// Number of jobs in a chart. Those with the worst incidents come first.
const LANES_MAX: usize = 30;

/// Number of parts into which a chart divides the period. This limits the size of the page.
const COLUMNS: usize = 720;

/// Number of processes on the timeline. Those nearest to a fault are kept.
const PROCESSES_MAX: usize = 10_000;

/// Whether a scenario is the user's, whether it has faults, and its number of serious incidents.
type Rank = (bool, bool, u64);

/// The events on the machines in one scenario.
#[derive(Debug)]
pub(super) struct Timeline {
    pub(super) rank: Rank,
    title: String,
    /// The second of the day at which it begins.
    begins: u32,
    story: Story,
}

impl Timeline {
    pub(super) fn new(backup: &Backup, scenario: &Scenario, record: &Record, rank: Rank) -> Self {
        let moment = |at: Wall, host, what| Moment {
            at: Mono::ZERO + at.saturating_since(scenario.from),
            host,
            what,
        };
        let mut moments = record.moments.clone();
        let faults = &record.faults;
        moments
            .extend(faults.iter().map(|(at, text)| moment(*at, None, What::Fault(text.clone()))));
        let mut processes: Vec<_> = record.processes.iter().collect();
        processes.sort_by_cached_key(|(_, it)| {
            faults
                .iter()
                .map(|(at, _)| at.saturating_since(it.end).max(it.start.saturating_since(*at)))
                .min()
        });
        for (id, Process { job, host, start, end }) in processes.iter().take(PROCESSES_MAX) {
            moments.push(moment(*start, Some(*host), What::Process(format!("{job} starts"))));
            if let Some(row) = record.executions.get(id).filter(|_| *end < scenario.to) {
                let text = format!("{job} ends, {}", row.outcome.as_str());
                moments.push(moment(*end, Some(*host), What::Process(text)));
            }
        }
        moments.push(moment(scenario.to, None, What::Event("the rehearsal ends".to_owned())));
        moments.sort_by_key(|moment| moment.at);
        let from = backup.zone.local(scenario.from);
        let mut title = format!("Machines: {}, in {}", scenario.name, from.format("%Z"));
        if processes.len() > PROCESSES_MAX {
            title += &format!(", with {PROCESSES_MAX} of {} processes", processes.len());
        }
        let hosts: Vec<String> = backup.nodes.iter().map(|node| node.name.to_string()).collect();
        let (servers, agents) = (backup.servers(), hosts.len() - backup.servers());
        let story = Story { hosts, servers, agents, options: Vec::new(), moments };
        Self { rank, title, begins: from.num_seconds_from_midnight(), story }
    }
}

/// Returns the page of a report.
pub(super) fn render(report: &Report) -> String {
    let mut page = String::new();
    head(&mut page, "Cronclave rehearsal");
    let mut page = page.replacen("</style>", &format!("{STYLE}</style>"), 1);
    let class = if report.is_fine() { "good" } else { "bad" };
    page += &format!("<header class=\"{class}\">{}", elements("h1", &[report.verdict()]));
    page += &(elements("p", &[report.subject()]) + &elements("p", &report.notes));
    let begins = report.timeline.as_ref().map_or(0, |timeline| timeline.begins);
    let table = report.table();
    page += &format!(
        "</header>\n<main data-begins=\"{begins}\">\n<div class=\"totals\" tabindex=\"0\"><table>\
         <thead><tr>{}</thead>\n",
        elements("th", &table[0])
    );
    for (row, summary) in table[1..].iter().zip(&report.scenarios) {
        let class = if summary.serious() > 0 { "serious" } else { "" };
        let (name, cells) = (elements("th", &row[..1]), elements("td", &row[1..]));
        page += &format!("<tr class=\"{class}\">{name}{cells}\n");
    }
    page += "</table></div>\n";
    for (number, summary) in report.scenarios.iter().enumerate() {
        let is_open = summary.serious() > 0 || report.scenarios.len() <= 2;
        page += &format!(
            "<details class=\"scenario\"{}><summary>{}: {}</summary>\n<p class=\"sums\">{}</p><ul>",
            if is_open { " open" } else { "" },
            escape(&summary.name),
            count(summary.findings.len(), "finding"),
            escape(&summary.faults.join("; "))
        );
        for finding in &summary.findings {
            let (text, advice) = (escape(&finding.text), escape(&finding.advice));
            page += &format!("<li class=\"{}\">{text} <b>{advice}</b>\n", class_of(finding.kind));
        }
        page +=
            &format!("</ul>{}{}</details>\n", elements("p", &report.facts(number)), summary.chart);
    }
    if let Some(timeline) = &report.timeline {
        page += &format!("<h2 class=\"machines\">{}</h2>\n", escape(&timeline.title));
        end_with_timeline(&mut page, &timeline.story);
    }
    page
}

fn elements(tag: &str, texts: &[String]) -> String {
    texts.iter().map(|text| format!("<{tag}>{}</{tag}>", escape(text))).collect()
}

fn class_of(kind: Kind) -> &'static str {
    if kind.is_serious() { "serious" } else { "minor" }
}

/// A row of a chart: the CSS class of each column, or an empty text.
struct Lane(Vec<&'static str>);

impl Lane {
    fn new() -> Self {
        Self(vec![""; COLUMNS])
    }

    fn paint(&mut self, scenario: &Scenario, from: Wall, to: Wall, class: &'static str) {
        let since = |at: Wall| at.saturating_since(scenario.from).as_micros();
        let column = |at| {
            let column = since(at) * COLUMNS as u128 / since(scenario.to);
            usize::try_from(column).unwrap_or(COLUMNS).min(COLUMNS - 1)
        };
        self.0[column(from)..=column(to.max(from))].fill(class);
    }

    fn html(&self, name: &str) -> String {
        let (mut paths, mut x) = (BTreeMap::<&str, String>::new(), 0);
        for same in self.0.chunk_by(|a, b| a == b) {
            paths.entry(same[0]).or_default().push_str(&format!("M{x} 0h{}v1H{x}z", same.len()));
            x += same.len();
        }
        paths.remove("");
        let path = |(class, path)| format!("<path class=\"{class}\" d=\"{path}\"/>");
        let (name, paths) = (escape(name), paths.into_iter().map(path).collect::<String>());
        format!(
            "<span title=\"{name}\">{name}</span><svg viewBox=\"0 0 {COLUMNS} 1\" \
             preserveAspectRatio=\"none\" aria-hidden=\"true\">{paths}</svg>\n"
        )
    }
}

/// Returns the HTML of a chart with the outages and the runs of a scenario.
pub(super) fn chart(
    backup: &Backup,
    scenario: &Scenario,
    record: &Record,
    incidents: &[Incident],
) -> String {
    let (from, to) = (scenario.from, scenario.to);
    let times =
        [0, 1, 2, 3].map(|part| clock(from + to.saturating_since(from) * part / 4, &backup.zone));
    let mut html =
        format!("<div class=\"chart\"><span></span><div>{}</div>", elements("span", &times));
    let names = backup.nodes.iter().map(|node| format!("{} unavailable", node.name));
    let leaderless: (String, &Periods) = ("no leader".to_owned(), &record.leaderless);
    for (name, periods) in names.zip(&record.outages).chain([leaderless]) {
        let mut lane = Lane::new();
        periods.during(from, to).for_each(|it| lane.paint(scenario, it.start, it.end, "outage"));
        if lane.0.contains(&"outage") {
            html += &lane.html(&name);
        }
    }
    let mut worst: Vec<&Incident> = incidents.iter().collect();
    worst.sort_by_key(|incident| incident.kind);
    let (mut order, mut lanes) = (Vec::<&JobName>::new(), BTreeMap::new());
    for job in worst.iter().map(|it| &it.job).chain(record.processes.values().map(|it| &it.job)) {
        if order.len() < LANES_MAX && !lanes.contains_key(job) {
            order.push(job);
            lanes.insert(job, Lane::new());
        }
    }
    let runs = record.processes.values().map(|it| (&it.job, it.start, it.end, "busy"));
    let marks = worst.iter().rev().map(|it| (&it.job, it.due, it.due_last, class_of(it.kind)));
    for (job, from, to, class) in runs.chain(marks) {
        if let Some(lane) = lanes.get_mut(job) {
            lane.paint(scenario, from, to, class);
        }
    }
    html.extend(order.iter().map(|job| lanes[job].html(job.as_str())));
    html + &format!(
        "</div><p class=\"legend\"><span><i class=\"key busy\"></i>running</span>\
         <span><i class=\"key serious\"></i>missed, lost, blocked or overdue</span>\
         <span><i class=\"key minor\"></i>other finding</span><span>{} of {}</span></p>\n",
        order.len(),
        count(scenario.jobs.len(), "job")
    )
}
