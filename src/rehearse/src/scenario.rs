//! A period with its jobs and faults: [`Scenario`]. The faults come from options or from a plan.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use cronclave_core::id::JobName;
use cronclave_core::time::Wall;
use cronclave_sim_engine::plan::{Action, Plan, Target};

use super::backup::{Backup, Job};
use super::options::{Options, given};
use super::times::{read_duration, read_time};

/// The longest period, a week. Reports name days by their weekday.
const HOURS_MAX: f64 = 168.0;

/// The years 2000 to 2099, in seconds since 1970. Schedules end with them.
const YEARS: std::ops::Range<i64> = 946_684_800..4_102_444_800;

/// The most faults in a scenario. The time after each is simulated with every heartbeat.
const FAULTS_MAX: usize = 1_000;

/// Nodes that are down for a whole period fail this long before it, so that the leader knows it.
pub(super) const AHEAD: Duration = Duration::from_secs(40);

/// The way in which nodes go down.
#[derive(Clone, Copy, Debug)]
pub(super) enum Ending {
    Kill,
    Down,
    Stop,
}

/// Something that happens to the cluster.
#[derive(Clone, Debug)]
pub(super) enum Fault {
    /// These machines go down, or the leader if none are named.
    Outage { hosts: Option<Vec<usize>>, ending: Ending, lasts: Option<Duration> },
    /// These nodes are restarted one after the other.
    Upgrade(Vec<usize>),
    /// A step of a plan.
    Step(Action),
}

/// One simulation.
#[derive(Clone, Debug)]
pub(super) struct Scenario {
    pub(super) name: String,
    pub(super) from: Wall,
    pub(super) to: Wall,
    pub(super) jobs: Arc<BTreeMap<JobName, Job>>,
    pub(super) faults: Vec<(Wall, Fault)>,
    /// If there are any, the faults happen when the most processes run on these machines.
    pub(super) at_peak_of: Vec<usize>,
    /// Whether the user has named the faults.
    pub(super) is_own: bool,
    pub(super) late_after: Duration,
    pub(super) seed: u64,
    pub(super) every_heartbeat: bool,
}

impl Scenario {
    /// Returns the period of the options.
    pub(super) fn without_faults(backup: &Backup, options: &Options) -> Result<Self, String> {
        let mut from = Wall::from_secs((backup.taken_at.as_secs() / 60 + 1) * 60);
        if let Some(text) = given(&options.from).next() {
            from =
                read_time(text, &backup.zone, from, from).map_err(|it| format!("--from: {it}"))?;
        }
        if !YEARS.contains(&from.as_secs()) {
            return Err(format!(
                "the start {from} is not in the years 2000 to 2099: change --from"
            ));
        }
        let hours = options.hours.unwrap_or(24.0);
        if !(0.001..=HOURS_MAX).contains(&hours) {
            return Err(format!("--hours {hours} is not valid: expected 0.001 to {HOURS_MAX}"));
        }
        Ok(Self {
            name: "no faults".to_owned(),
            from,
            to: from + Duration::from_secs_f64((hours * 3_600.0).round()),
            jobs: Arc::new(backup.jobs.clone()),
            faults: Vec::new(),
            at_peak_of: Vec::new(),
            is_own: false,
            late_after: read_duration(given(&options.late_after).next().unwrap_or("1s"))?,
            seed: options.seed.unwrap_or(1),
            every_heartbeat: options.every_heartbeat,
        })
    }

    /// Returns the same period with the faults that the options name, if there are any.
    pub(super) fn with_faults_of(
        &self,
        backup: &Backup,
        options: &Options,
        notes: &mut Vec<String>,
    ) -> Result<Option<Self>, String> {
        let mut own = Self { name: "your faults".to_owned(), is_own: true, ..self.clone() };
        for (flag, texts, ending) in [
            ("kill", &options.kill, Ending::Kill),
            ("down", &options.down, Ending::Down),
            ("stop", &options.stop, Ending::Stop),
        ] {
            for text in given(texts) {
                own.add_outage(backup, text, ending)
                    .map_err(|it| format!("--{flag} {text}: {it}"))?;
            }
        }
        let plan = options.plan.as_deref().unwrap_or_default().trim_start_matches('\u{feff}');
        let mut has_unused = false;
        for (number, line) in (1..).zip(plan.lines()) {
            let line = line.split('#').next().unwrap_or_default().trim();
            if !line.is_empty() && line != "plan 1" {
                let is_used = own.add_step(backup, line);
                has_unused |= !is_used.map_err(|it| format!("line {number} of the plan: {it}"))?;
            }
        }
        if has_unused {
            notes.push("The options, workload and expectations of the plan are not used.".into());
        }
        match own.faults.len() {
            0 => Ok(None),
            1..=FAULTS_MAX => Ok(Some(own)),
            count => Err(format!("{count} faults are too many: name at most {FAULTS_MAX}")),
        }
    }

    /// Reads `NODES@FROM` or `NODES@FROM..TO`.
    fn add_outage(&mut self, backup: &Backup, text: &str, ending: Ending) -> Result<(), String> {
        let (nodes, times) = text
            .rsplit_once('@')
            .ok_or("expected nodes and a time, such as leader@02:00 or site=b@01:00..03:00")?;
        let (from, to) = times.split_once("..").unwrap_or((times, ""));
        let from = read_time(from, &backup.zone, self.from, self.from)?;
        let to = (!to.trim().is_empty()).then(|| read_time(to, &backup.zone, self.from, from));
        let lasts = to.transpose()?.map(|to| to.saturating_since(from));
        if lasts == Some(Duration::ZERO) {
            return Err("the end has to be after the start".to_owned());
        }
        let is_leader = nodes.trim().eq_ignore_ascii_case("leader");
        let hosts = (!is_leader).then(|| backup.select(nodes)).transpose()?;
        self.add(backup, from, Fault::Outage { hosts, ending, lasts })
    }

    fn add(&mut self, backup: &Backup, at: Wall, fault: Fault) -> Result<(), String> {
        if !(self.from..self.to).contains(&at) {
            let [at, from, to] = [at, self.from, self.to].map(|time| backup.zone.local(time));
            return Err(format!("{at} is not between {from} and {to}: change --from or --hours"));
        }
        self.faults.push((at, fault));
        Ok(())
    }

    /// Reads a line of a plan. Returns whether it has an effect on a rehearsal.
    fn add_step(&mut self, backup: &Backup, line: &str) -> Result<bool, String> {
        let Some(step) = line.strip_prefix("t=") else {
            // Options are only checked, each with room for what it may depend on.
            let plan = format!("plan 1\nservers 3\nstock 10000\n{line}\nt=0 end").parse::<Plan>();
            return plan.map(|_| false).map_err(|error| error.reason);
        };
        let mut words = step.split_whitespace();
        let (time, verb) = (words.next().unwrap_or_default(), words.next().unwrap_or_default());
        let at = match time.parse().map(Duration::try_from_secs_f64) {
            Ok(Ok(after)) => self.from + after,
            Ok(Err(_)) | Err(_) => read_time(time, &backup.zone, self.from, self.from)?,
        };
        if verb == "end" {
            self.faults.push((at, Fault::Step(Action::HealAll)));
            return Ok(true);
        }
        let numbered = |name: &str| match backup.hosts(|node| node.name.as_str() == name)[..] {
            [host] => Target::Host(host).to_string(),
            _ => name.to_owned(),
        };
        let list = |word: &str| word.split(',').map(numbered).collect::<Vec<_>>().join(",");
        let action: Action =
            format!("{verb} {}", words.map(list).collect::<Vec<_>>().join(" ")).parse()?;
        if matches!(verb, "expect" | "rest" | "tick" | "burst" | "admin" | "apply") {
            return Ok(false);
        }
        if matches!(action, Action::Copy(..) | Action::Expel(_)) {
            return Err(format!("a rehearsal does not support the step {verb}: remove it"));
        }
        for target in action.targets() {
            if matches!(target, Target::Host(host) if host >= backup.nodes.len()) {
                return Err(backup.unknown(&target.to_string()));
            }
        }
        self.add(backup, at, Fault::Step(action)).map(|()| true)
    }
}
