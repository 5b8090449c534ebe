//! The scenarios of the ready questions, such as `--each-server-once`.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use chrono::Offset as _;
use cronclave_core::id::JobName;
use cronclave_core::schedule::Zone;
use cronclave_core::time::Wall;

use super::backup::{Backup, Job};
use super::options::{Options, given};
use super::record::Record;
use super::scenario::{AHEAD, Ending, Fault, Scenario};
use super::times::length;

/// Length of the short outage of a node or a site.
const REBOOT: Duration = Duration::from_secs(600);

/// Tags that may name a site. The first one that differs among the nodes is used.
const SITE_TAGS: [&str; 4] = ["site", "zone", "dc", "region"];

/// Returns the scenarios of all questions in the options. `calm` is the one without faults.
pub(super) fn scenarios(
    backup: &Backup,
    calm: &Scenario,
    options: &Options,
    notes: &mut Vec<String>,
) -> Result<Vec<Scenario>, String> {
    let mut all = Vec::new();
    let mut alive = backup.hosts(|node| node.alive);
    if options.each_server_once {
        for &host in &alive {
            let is_only = |job: &Job| {
                let needs =
                    |job: &Job| job.hosts.iter().filter(|it| alive.contains(it)).eq([&host]);
                !job.spec.disabled && job.steps.values().chain([job]).any(needs)
            };
            if backup.nodes[host].is_server() || backup.jobs.values().any(is_only) {
                all.extend(losses(calm, backup.nodes[host].name.as_str(), &[host]));
            }
        }
    }
    if options.each_site_once {
        for (site, hosts) in sites(backup, given(&options.site_tag).next())? {
            all.extend(losses(calm, &site, &hosts));
        }
    }
    if options.upgrade {
        alive.sort_by_key(|&host| (!backup.nodes[host].is_server(), backup.nodes[host].leader));
        let faults = vec![(calm.from, Fault::Upgrade(alive.clone()))];
        all.push(Scenario {
            name: "rolling upgrade".into(),
            faults,
            at_peak_of: alive,
            ..calm.clone()
        });
    }
    if options.clock_change {
        let changes = clock_changes(backup, calm);
        if changes.is_empty() {
            notes.push("No time zone of a job has a clock change within a year.".to_owned());
        }
        all.extend(changes);
    }
    if options.double_load {
        let mut slow = backup.jobs.clone();
        slow.values_mut().for_each(|job| job.change_all(|job, _| job.duration *= 2));
        for (name, jobs) in [("each job twice", twice(&backup.jobs)), ("runs twice as long", slow)]
        {
            all.push(Scenario { name: name.to_owned(), jobs: Arc::new(jobs), ..calm.clone() });
        }
    }
    Ok(all)
}

/// Moves the faults of a question to the time at which the most processes run on its machines
/// without faults.
pub(super) fn move_to_peak(scenario: &mut Scenario, calm: &Record) {
    let processes = calm.processes.values().filter(|it| scenario.at_peak_of.contains(&it.host));
    let mut changes: Vec<(Wall, i64)> =
        processes.flat_map(|it| [(it.start, 1), (it.end, -1)]).collect();
    changes.sort_unstable();
    let (mut running, mut most) = (0, 0);
    for pair in changes.windows(2) {
        let ((at, change), (next, _)) = (pair[0], pair[1]);
        running += change;
        if running > most {
            most = running;
            let within =
                (next.min(scenario.to).saturating_since(at) / 2).min(Duration::from_secs(1));
            scenario.faults.iter_mut().for_each(|(time, _)| *time = at + within);
        }
    }
}

/// Returns a long outage, which shows the jobs that need these machines, and a short one, which
/// shows what happens to their running jobs.
fn losses(calm: &Scenario, name: &str, hosts: &[usize]) -> [Scenario; 2] {
    let outage = |at, lasts| {
        vec![(at, Fault::Outage { hosts: Some(hosts.to_vec()), ending: Ending::Down, lasts })]
    };
    [
        Scenario {
            name: format!("without {name}"),
            faults: outage(calm.from - AHEAD, None),
            ..calm.clone()
        },
        Scenario {
            name: format!("{name} down for {}", length(REBOOT)),
            faults: outage(calm.from, Some(REBOOT)),
            at_peak_of: hosts.to_vec(),
            ..calm.clone()
        },
    ]
}

/// Returns the machines of each site, by its tag and value.
fn sites(backup: &Backup, tag: Option<&str>) -> Result<BTreeMap<String, Vec<usize>>, String> {
    let tags = tag.map_or(SITE_TAGS.to_vec(), |tag| vec![tag]);
    for tag in &tags {
        let mut sites: BTreeMap<String, Vec<usize>> = BTreeMap::new();
        for (host, node) in backup.nodes.iter().enumerate() {
            if let Some(site) = node.tags.get(*tag) {
                sites.entry(format!("{tag}={site}")).or_default().push(host);
            }
        }
        if sites.values().any(|hosts| hosts.len() < backup.nodes.len()) {
            return Ok(sites);
        }
    }
    Err(format!(
        "--each-site-once: the nodes do not differ in the tag {}: name another with --site-tag",
        tags.join(" or ")
    ))
}

/// Returns a period around the next clock change of each zone. Zones that change together share it.
fn clock_changes(backup: &Backup, calm: &Scenario) -> Vec<Scenario> {
    let jobs = backup.jobs.values().filter(|job| !job.spec.disabled && !job.spec.is_child());
    let zones = jobs.filter_map(|job| backup.schedule(&job.spec).ok()?.time_zone().cloned());
    let zones: BTreeMap<String, Zone> = zones.map(|zone| (zone.to_string(), zone)).collect();
    let mut changes: BTreeMap<Wall, Vec<String>> = BTreeMap::new();
    for (name, zone) in zones {
        let offset = |at| zone.local(at).offset().fix();
        let first = calm.from.as_secs() / 900;
        let mut quarters = (first..=first + 366 * 96).map(|quarter| Wall::from_secs(quarter * 900));
        if let Some(at) = quarters.find(|at| offset(*at) != offset(calm.from)) {
            changes.entry(at).or_default().push(name);
        }
    }
    // At least the hour that is repeated belongs to the period.
    let half = (calm.to.saturating_since(calm.from) / 2).max(Duration::from_secs(3_600));
    let around = |(at, zones): (Wall, Vec<String>)| Scenario {
        name: format!("clock change in {}", zones.join(", ")),
        from: at - half,
        to: at + half,
        ..calm.clone()
    };
    changes.into_iter().map(around).collect()
}

/// Returns the jobs with a copy of each. The copy of a child runs after the copies of its parents.
fn twice(jobs: &BTreeMap<JobName, Job>) -> BTreeMap<JobName, Job> {
    let mut taken: BTreeSet<JobName> = jobs.keys().cloned().collect();
    let mut unused = |name: &JobName| {
        let stem: String = name.as_str().chars().take(60).collect();
        let names = (1..=2 * jobs.len()).map(|number| format!("{stem}-copy{number}"));
        names.filter_map(|name| JobName::new(&name).ok()).find(|name| taken.insert(name.clone()))
    };
    let copies: BTreeMap<_, _> =
        jobs.keys().filter_map(|name| Some((name, unused(name)?))).collect();
    let mut all = jobs.clone();
    for (name, copy) in &copies {
        let mut job = jobs[*name].clone();
        let mut rules = job.spec.rules().clone();
        rules.parents = rules.parents.iter().filter_map(|it| copies.get(it).cloned()).collect();
        job.spec.set_rules(rules);
        job.spec.name = copy.clone();
        all.insert(copy.clone(), job);
    }
    all
}
