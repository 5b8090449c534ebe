//! The result of a rehearsal, as data and as text: [`Report`].

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use cronclave_core::jobs::pause_scope::Scope;
use cronclave_core::schedule::Zone;
use cronclave_core::time::Wall;
use cronclave_sim_engine::story::page::count;
use serde::Serialize;

use super::advice::{Finding, findings};
use super::backup::Backup;
use super::incidents::{self, Incident, Kind, as_text};
use super::page::{self, Timeline};
use super::record::{Periods, Record};
use super::scenario::Scenario;
use super::times::{clock, length};

/// Number of findings and of faults that the text shows for a scenario.
const LINES_MAX: usize = 12;

/// Number of the busiest minutes of a scenario.
const MINUTES_MAX: usize = 3;

/// Columns that the table has even if they are empty.
const ALWAYS: [Kind; 5] = [Kind::Missed, Kind::Lost, Kind::Twice, Kind::Late, Kind::Overlap];

/// The result of a rehearsal.
#[derive(Debug, Serialize)]
pub struct Report {
    fine: bool,
    jobs: usize,
    servers: usize,
    agents: usize,
    pub(super) notes: Vec<String>,
    /// The first one has no faults.
    pub(super) scenarios: Vec<Summary>,
    #[serde(skip)]
    pub(super) zone: Zone,
    /// The timeline of the user's own scenario, or else of the worst one.
    #[serde(skip)]
    pub(super) timeline: Option<Timeline>,
}

/// The result of one scenario. Durations are in seconds.
#[derive(Debug, Serialize)]
pub(super) struct Summary {
    pub(super) name: String,
    #[serde(serialize_with = "as_text")]
    from: Wall,
    #[serde(serialize_with = "as_text")]
    to: Wall,
    pub(super) faults: Vec<String>,
    started: usize,
    counts: BTreeMap<Kind, u64>,
    longest_delay: f64,
    longest_without_leader: f64,
    /// The time that each label spent at its limit.
    limits_reached: BTreeMap<String, f64>,
    /// The time in which all slots of each node were in use.
    nodes_full: BTreeMap<String, f64>,
    /// The jobs that `pause_after_failures` has paused, in words.
    pauses: Vec<String>,
    busiest_minutes: Vec<Minute>,
    pub(super) findings: Vec<Finding>,
    incidents: Vec<Incident>,
    #[serde(skip)]
    pub(super) chart: String,
}

#[derive(Debug, Serialize)]
struct Minute {
    #[serde(serialize_with = "as_text")]
    at: Wall,
    starts: usize,
    /// The most processes at a time.
    running: i64,
}

impl Summary {
    /// Returns the number of runs that are missed, lost, blocked or overdue.
    pub(super) fn serious(&self) -> u64 {
        self.counts.iter().filter(|(kind, _)| kind.is_serious()).map(|(_, count)| count).sum()
    }

    fn period(&self, zone: &Zone) -> String {
        let from = zone.local(self.from).format("%a %Y-%m-%d %H:%M");
        format!("{} from {from} ({zone})", length(self.to.saturating_since(self.from)))
    }
}

impl Report {
    pub(super) fn new(backup: &Backup, notes: Vec<String>) -> Self {
        let (jobs, servers, zone) = (backup.jobs.len(), backup.servers(), backup.zone.clone());
        let agents = backup.nodes.len() - servers;
        Self { fine: true, jobs, servers, agents, notes, scenarios: vec![], zone, timeline: None }
    }

    /// Adds the result of a scenario.
    pub(super) fn add(&mut self, backup: &Backup, scenario: &Scenario, record: &Record) {
        let (from, to) = (scenario.from, scenario.to);
        let (started, incidents) = incidents::find(backup, scenario, record);
        let usual = self.scenarios.first().map_or(&[][..], |calm| &calm.incidents);
        let mut counts = BTreeMap::from(ALWAYS.map(|kind| (kind, 0)));
        incidents.iter().for_each(|it| *counts.entry(it.kind).or_default() += it.count);
        let late = incidents.iter().filter(|it| it.kind == Kind::Late);
        let leaderless = record.leaderless.lengths(from, to).max().unwrap_or_default();
        let total = |full: &Periods| full.lengths(from, to).sum::<Duration>().as_secs_f64();
        let limits = record.limits.iter().map(|(label, full)| (label.clone(), total(full)));
        let faults = record.faults.iter().filter(|(at, _)| *at >= from);
        let full = record.full.iter().filter_map(|(host, sizes)| {
            Some((backup.nodes[*host].name.to_string(), total(sizes.get(&1)?)))
        });
        let pauses = record.state.pauses().open().filter(|it| it.from >= from).filter_map(|it| {
            let Scope::Job(job) = &it.scope else { return None };
            Some(format!("{job} is paused from {} on: {}.", clock(it.from, &self.zone), it.reason))
        });
        let summary = Summary {
            name: scenario.name.clone(),
            from,
            to,
            faults: faults.map(|(at, text)| format!("{} {text}", clock(*at, &self.zone))).collect(),
            started,
            counts,
            longest_delay: late.filter_map(|it| it.lateness).fold(0.0, f64::max),
            longest_without_leader: leaderless.as_secs_f64(),
            limits_reached: limits.filter(|(_, secs)| *secs > 0.0).collect(),
            nodes_full: full.filter(|(_, secs)| *secs > 0.0).collect(),
            pauses: pauses.collect(),
            busiest_minutes: busiest_minutes(record),
            findings: findings(backup, scenario, record, &incidents, usual),
            chart: page::chart(backup, scenario, record, &incidents),
            incidents,
        };
        let rank = (scenario.is_own, !summary.faults.is_empty(), summary.serious());
        if self.timeline.as_ref().is_none_or(|shown| shown.rank < rank) {
            self.timeline = Some(Timeline::new(backup, scenario, record, rank));
        }
        self.fine &= summary.serious() == 0;
        self.scenarios.push(summary);
    }

    /// Returns whether no run is missed, lost, blocked or overdue in any scenario.
    pub fn is_fine(&self) -> bool {
        self.fine
    }

    /// Returns the report as an HTML document that loads nothing.
    pub fn page(&self) -> String {
        page::render(self)
    }

    /// Returns the table, the findings and the verdict as plain text.
    pub fn text(&self) -> String {
        let mut lines = vec![self.subject(), String::new()];
        let table = self.table();
        let width = |at: usize| table.iter().map(|row| row[at].chars().count()).max().unwrap_or(0);
        for row in &table {
            let cell = |(at, text): (usize, &String)| match (at, width(at)) {
                (0, width) => format!("{text:width$}"),
                (_, width) => format!("  {text:>width$}"),
            };
            lines.push(row.iter().enumerate().map(cell).collect());
        }
        let more = |all: usize| {
            (all > LINES_MAX)
                .then(|| format!("  ... and {} more: see --html or --json", all - LINES_MAX))
        };
        for (number, summary) in self.scenarios.iter().enumerate() {
            lines.extend([String::new(), format!("{}:", summary.name)]);
            lines.extend(summary.faults.iter().take(LINES_MAX).map(|it| format!("  {it}")));
            lines.extend(more(summary.faults.len()));
            for Finding { kind, text, advice, .. } in summary.findings.iter().take(LINES_MAX) {
                lines.push(format!("  {} {text}", if kind.is_serious() { '!' } else { '-' }));
                lines.extend((!advice.is_empty()).then(|| format!("    {advice}")));
            }
            lines.extend(more(summary.findings.len()));
            lines.extend(self.facts(number).iter().map(|fact| format!("  {fact}")));
        }
        lines.push(String::new());
        lines.extend(self.notes.iter().map(|note| format!("Note: {note}")));
        lines.push(self.verdict());
        // Tags and labels must not control the terminal.
        lines.iter().map(|line| line.replace(char::is_control, " ") + "\n").collect()
    }

    /// Returns the cluster and the period in words.
    pub(super) fn subject(&self) -> String {
        let (servers, agents) = (count(self.servers, "server"), count(self.agents, "agent"));
        let period = self.scenarios[0].period(&self.zone);
        format!("{} on {servers} and {agents}, for {period}", count(self.jobs, "job"))
    }

    pub(super) fn verdict(&self) -> String {
        let incidents = self.scenarios.iter().flat_map(|summary| &summary.incidents);
        let jobs: BTreeSet<_> =
            incidents.filter(|it| it.kind.is_serious()).map(|it| &it.job).collect();
        let (jobs, all) = (count(jobs.len(), "job"), count(self.scenarios.len(), "scenario"));
        match self.scenarios.iter().filter(|summary| summary.serious() > 0).count() {
            0 if self.scenarios.iter().all(|summary| summary.started == 0) => {
                "No run starts in this period.".to_owned()
            }
            0 => "No run is missed, lost, blocked or overdue.".to_owned(),
            bad => {
                format!("Runs of {jobs} are missed, lost, blocked or overdue in {bad} of {all}.")
            }
        }
    }

    /// Returns the head of the table, and a row for each scenario.
    pub(super) fn table(&self) -> Vec<Vec<String>> {
        let kinds: BTreeSet<_> = self.scenarios.iter().flat_map(|it| it.counts.keys()).collect();
        let mut head = vec!["scenario".to_owned(), "started".to_owned()];
        head.extend(kinds.iter().map(|kind| format!("{kind:?}").to_lowercase()));
        head.extend(["max delay".to_owned(), "no leader".to_owned()]);
        let row = |summary: &Summary| {
            let mut row = vec![summary.name.clone(), summary.started.to_string()];
            row.extend(kinds.iter().map(|kind| summary.counts.get(kind).unwrap_or(&0).to_string()));
            row.extend([summary.longest_delay, summary.longest_without_leader].map(seconds));
            row
        };
        std::iter::once(head).chain(self.scenarios.iter().map(row)).collect()
    }

    /// Returns sentences about the load of a scenario, where it differs from that without faults.
    pub(super) fn facts(&self, number: usize) -> Vec<String> {
        let load = |summary: &Summary| {
            let limit = |(label, secs): (&String, &f64)| {
                format!("The limit of {label} is reached for {} in all.", seconds(*secs))
            };
            let minute = |Minute { at, starts, running }: &Minute| {
                format!(
                    "{} ({}, {running} at a time)",
                    clock(*at, &self.zone),
                    count(*starts, "start")
                )
            };
            let minutes: Vec<String> = summary.busiest_minutes.iter().map(minute).collect();
            let mut facts: Vec<String> = summary.limits_reached.iter().map(limit).collect();
            facts.extend(summary.nodes_full.iter().map(|(node, secs)| {
                format!("All slots of {node} are in use for {} in all.", seconds(*secs))
            }));
            facts.extend(summary.pauses.iter().cloned());
            facts.extend(
                (!minutes.is_empty()).then(|| format!("Busiest minutes: {}.", minutes.join(", "))),
            );
            facts
        };
        let (calm, summary) = (&self.scenarios[0], &self.scenarios[number]);
        let mut facts = load(summary);
        if number > 0 {
            let usual = load(calm);
            facts.retain(|fact| !usual.contains(fact));
        }
        if summary.from != calm.from {
            facts.insert(0, format!("The period is {}.", summary.period(&self.zone)));
        }
        if number > 0 && summary.findings.is_empty() {
            facts.insert(0, "No job is worse off than without faults.".to_owned());
        }
        facts
    }
}

fn seconds(secs: f64) -> String {
    if secs > 0.0 { length(Duration::from_secs_f64(secs)) } else { "-".to_owned() }
}

/// Returns the minutes in which the most processes start.
fn busiest_minutes(record: &Record) -> Vec<Minute> {
    let changes = record.processes.values().flat_map(|it| [(it.start, 1), (it.end, -1)]);
    let mut changes: Vec<(Wall, i64)> = changes.collect();
    changes.sort_unstable_by_key(|(at, change)| (*at, -change));
    let (mut minutes, mut running) = (Vec::new(), 0);
    for within in changes.chunk_by(|a, b| a.0.as_secs() / 60 == b.0.as_secs() / 60) {
        let at = Wall::from_secs(within[0].0.as_secs() / 60 * 60);
        let mut minute = Minute { at, starts: 0, running };
        for (_, change) in within {
            running += change;
            minute.starts += usize::from(*change > 0);
            minute.running = minute.running.max(running);
        }
        minutes.extend((minute.starts > 0).then_some(minute));
    }
    minutes.sort_by_key(|minute| Reverse((minute.starts, minute.running)));
    minutes.truncate(MINUTES_MAX);
    minutes
}
