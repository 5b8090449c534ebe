//! Random jobs. Their options are drawn from the product's table, so a new one is used at once.

use std::collections::BTreeSet;
use std::time::Duration;

use cronclave_core::collections::boxed_default::BoxedDefault;
use cronclave_core::collections::string_map::StringMap;
use cronclave_core::id::JobName;
use cronclave_core::jobs::job::{Concurrency, JobSpec};
use cronclave_core::jobs::json::parse_job;
use cronclave_core::jobs::options::{JobOption, OptionKind};
use cronclave_core::jobs::valid;
use cronclave_core::state::level::Level;
use cronclave_core::time::Wall;
use serde_json::{Value, json};

use super::changes::OWNERS;
use super::steps::MODES;
use super::{Client, job_name, teams};
use crate::check::observations::OpId;
use crate::cluster::Sim;
use crate::cluster::clients::TICK;
use crate::cluster::machine::{POOL, SSD};
use crate::plan::{CHANGING_ZONE, NIGHTLY, Options};
use crate::random::RandomStream;

/// Jobs with at least this interval in seconds get schedules with minutes and hours.
const MINUTE: u64 = 60;

/// Returns the tag of the agents or of the servers.
fn pool(is_for_agents: bool) -> (&'static str, &'static str) {
    if is_for_agents { POOL } else { ("server", "true") }
}

/// Creates a job for one node whose display name and command contain the id of its write.
fn plain_job(
    (draws, options): (&mut RandomStream, &Options),
    (name, schedule): (&str, String),
    is_for_agents: bool,
    op: OpId,
) -> JobSpec {
    let zones = ["", "", "", "UTC", "Europe/Berlin", "Asia/Kolkata"];
    // An update of the rules compares each built-in zone in use for decades, day by day.
    let zones = if options.features.get("zone-rules") > 0 { &zones[..4] } else { &zones };
    let is_tick = name == TICK;
    let timezone = zones[draws.index(zones.len())].into();
    let is_forbidden = !is_tick && draws.chance(250_000);
    let retries = if is_tick || !draws.chance(200_000) { 0 } else { 1 };
    let (key, value) = pool(is_for_agents);
    let tags = StringMap::from([(key.to_owned(), format!("{value}:1"))]);
    JobSpec {
        name: JobName::new(name).expect("the name of a job is valid"),
        displayname: format!("op-{}", op.0).into(),
        schedule,
        timezone,
        owner: BoxedDefault::default(),
        owner_email: BoxedDefault::default(),
        disabled: false,
        tags,
        metadata: StringMap::default(),
        retries,
        concurrency: if is_forbidden { Concurrency::Forbid } else { Concurrency::Allow },
        executor: "shell".to_owned(),
        executor_config: StringMap::from([("command".to_owned(), format!("op-{} ", op.0))]),
        ephemeral: false,
        starts_at: None,
        expires_at: None,
        rules: None,
    }
}

impl Sim {
    /// Creates a job that has to run whatever clients do. So it avoids agents that may be full,
    /// drained, or given to a team.
    pub(in crate::cluster) fn job(&mut self, name: &str, schedule: String, op: OpId) -> JobSpec {
        let options = &self.options;
        let are_free = options.max_runs.is_empty()
            && ["drain", "team"].iter().all(|it| options.features.get(it) == 0);
        plain_job(
            (&mut self.draws.load, options),
            (name, schedule),
            options.agents > 0 && are_free,
            op,
        )
    }
}

impl Client<'_> {
    pub(super) fn job(&mut self, name: &JobName) -> JobSpec {
        let (schedule, others) = (self.schedule(), self.used.len());
        let plain = plain_job(
            (self.draws, self.options),
            (name.as_str(), schedule),
            self.options.agents > 0,
            self.op,
        );
        let mut job = json!({
            "name": name.as_str(),
            "displayname": *plain.displayname,
            "schedule": plain.schedule,
            "timezone": *plain.timezone,
            "tags": self.tags(":1"),
            "retries": plain.retries,
            "concurrency": plain.concurrency.as_str(),
        });
        self.add_fields(&mut job);
        for option in JobOption::all() {
            if self.uses(option.name, Level(option.level)) {
                job[option.name] = self.value(option, name, &job);
                self.used.pop_if(|_| job[option.name].is_null());
            }
        }
        self.add_times(&mut job);
        if (job["schedule"] == "@manually" || !job["parents"].is_null())
            && job["depends_on_past"].take() == true
        {
            self.used.retain(|it| *it != "depends_on_past");
        }
        if job["steps"].is_null() {
            let mode = if job["params"].is_null() { "" } else { "${param:mode} " };
            let padding = "x".repeat(self.options.job_bytes as usize);
            job["executor"] = json!("shell");
            job["executor_config"] = json!({ "command": self.command() + mode + &padding });
        } else {
            (job["executor"], job["params"]) = (json!("steps"), self.params());
        }
        if !job["at_once"].is_null() && self.happens(80) {
            job["tags"] = Value::Null;
        }
        self.go_to_limit(&mut job);
        self.remember_file(&job);
        self.memory.usage.jobs.insert((self.op, name.clone()), self.used.split_off(others));
        let spec = parse_job(job.to_string().as_bytes(), &valid::check_schedule);
        spec.unwrap_or_else(|error| panic!("{job} is not valid: {error}"))
    }

    /// Returns the beginning of a command, which names the write that saves it.
    pub(super) fn command(&mut self) -> String {
        match self.uses("uses-secret", Level::EXECUTORS) {
            true => format!("op-{1} ${{secret:{0}}} ", self.secret_name(), self.op.0),
            false => format!("op-{} ", self.op.0),
        }
    }

    /// Returns the tags of the agents, or else of the servers, with a count or without.
    pub(super) fn tags(&self, count: &str) -> Value {
        let (key, value) = pool(self.options.agents > 0);
        json!({ key: format!("{value}{count}") })
    }

    /// Draws the fields that jobs have in Dkron.
    fn add_fields(&mut self, job: &mut Value) {
        if self.uses("tags", Level::FIRST) {
            // In an older cluster, a job without a node waits without an execution.
            let may_match_none = self.state.level() >= Level::LATE;
            job["tags"] = match self.number(0..=9) {
                0 | 1 => Value::Null,
                2 | 3 => self.tags(""),
                4 | 5 => self.tags(":2"),
                6 => self.tags(":9"),
                7 if may_match_none => self.tags("-nowhere"),
                8 if may_match_none => json!({ SSD.0: format!("{}:1", SSD.1) }),
                _ => json!({ "role": "cronclave:1" }),
            };
        }
        if self.uses("retries", Level::FIRST) {
            job["retries"] = json!(self.pick(&[0, 1, 1, 2, 2, 4]));
        }
        if self.uses("concurrency", Level::RULES) {
            job["concurrency"] =
                json!(self.pick(&["allow", "forbid", "queue", "queue", "replace"]));
        }
        if self.uses("metadata", Level::FIRST) {
            let (key, value) = self.label();
            job["metadata"] = json!({ key: value });
        }
        if self.uses("processors", Level::EXECUTORS) {
            job["processors"] = json!({ "log": {} });
        }
        for flag in ["ephemeral", "disabled"] {
            job[flag] = json!(self.uses(flag, Level::FIRST));
        }
    }

    /// Draws a value for an option of `job`, or `null` if none fits.
    pub(super) fn value(&mut self, option: &JobOption, name: &JobName, job: &Value) -> Value {
        let secs = |secs: u32| json!(format!("{secs}s"));
        match (option.name, option.kind) {
            ("at_once" | "sticky", _) if !job["steps"].is_null() => Value::Null,
            ("timeout", _) if job["steps"].is_null() => Value::Null,
            ("step_defaults", _) => {
                let mut steps = job["steps"].as_array().into_iter().flatten();
                let has_process = steps.any(|step| step["executor_config"]["command"].is_string());
                json!(
                    has_process.then(|| json!({ "env": { "WRITE": format!("op-{}", self.op.0) } }))
                )
            }
            ("description", _) => json!("One line,\nand another."),
            ("parents", _) => json!(self.parents(name)),
            ("calendars", _) => json!(self.one_of(self.state.calendars()).map(|it| [it.0])),
            ("shared_with", _) => json!([format!("t{}", self.draws.index(teams(self.options)))]),
            ("managed_by", _) => json!(self.pick(&OWNERS[1..])),
            ("params", _) => self.params(),
            ("steps", _) => self.steps(name, job),
            ("hook", _) => json!({ "token": { "secret": self.secret_name() }, "per_minute": 3 }),
            ("misfire_grace", _) => secs(self.pick(&[6, 10, 12, 20, 45])),
            ("lease", _) => secs(self.pick(&[5, 5, 8, 12])),
            ("node_wait", _) => secs(self.number(2..=30)),
            ("retry_backoff", _) => secs(self.number(1..=2)),
            (_, OptionKind::Duration) => secs(self.pick(&[1, 2, 3, 5, 9])),
            (_, OptionKind::Flag) => json!(!option.is_on_by_default()),
            (_, OptionKind::Count) => json!(self.pick(&[1, 1, 2, 2, 3, 4])),
            (_, OptionKind::Choice(words)) => json!(self.pick(words)),
            (_, OptionKind::Priority) => json!(self.pick(&[-3, 5, 10])),
            (_, OptionKind::Tags) => json!({ SSD.0: SSD.1 }),
            (name, kind) => panic!("add a value for the job option {name}, of the kind {kind:?}"),
        }
    }

    fn params(&mut self) -> Value {
        json!({
            "mode": { "type": "choice", "of": MODES, "default": self.pick(&MODES) },
            "items": { "type": "list", "default": ["a", format!("op-{}", self.op.0)] },
        })
    }

    /// Chooses parents among the jobs with lower numbers, or by mistake any name.
    pub(super) fn parents(&mut self, name: &JobName) -> Option<BTreeSet<String>> {
        if self.errs() {
            let any = self.name();
            return (any != *name).then(|| [any.to_string()].into());
        }
        let all = (0..self.options.jobs).map(|number| job_name(self.options, number));
        let lower: Vec<JobName> =
            all.take_while(|it| it != name).filter(|it| self.state.job(it).is_some()).collect();
        (0..self.pick(&[1, 1, 2])).map(|_| Some(self.one_of(&lower)?.to_string())).collect()
    }

    /// Perhaps replaces the schedule, and sets a start or an expiry at which the job is due.
    fn add_times(&mut self, job: &mut Value) {
        let period = self.options.period;
        let each = |secs: u32| if secs > 30 { "0".to_owned() } else { format!("*/{secs}") };
        if self.uses("cron", Level::FIRST) {
            let factors = if job["steps"].is_null() { 1..=3 } else { 4..=6 };
            job["schedule"] = json!(format!("{} * * * * *", each(period * self.number(factors))));
        }
        if self.uses("local-hours", Level::CLOCK) {
            // Simulations begin at 02:00 UTC, which is 18:00 in the zone whose rules change.
            let all = [("", "2"), ("", "3"), (CHANGING_ZONE, "18"), (CHANGING_ZONE, "17-19")];
            let ((zone, hours), factor) = (self.pick(&all), self.number(1..=4));
            job["schedule"] = json!(format!("{} * {hours} * * *", each(period * factor)));
            job["timezone"] = json!(zone);
        }
        if self.uses(NIGHTLY, Level::CLOCK) {
            let at = self.wall.as_secs() + i64::from(self.number(1..=4));
            let (second, minute, hour) = (at % 60, at / 60 % 60, at / 3_600 % 24);
            job["schedule"] = json!(format!("{second} {minute} {hour} * * *"));
            job["timezone"] = json!("UTC");
            return;
        }
        if self.uses("after", Level::RULES) {
            let at = Wall::from_secs(self.wall.as_secs() - 8 + i64::from(self.number(0..=16)));
            job["schedule"] = json!(format!("@after {at} <PT{}S", self.number(1..=20)));
            return;
        }
        let mut periods = self.wall.as_secs() / i64::from(period) + 1;
        for bound in ["starts_at", "expires_at"] {
            if self.uses(bound, Level::FIRST) {
                periods += i64::from(self.number(0..=5));
                job[bound] = json!(Wall::from_secs(periods * i64::from(period)).to_string());
                job["schedule"] = json!(format!("{} * * * * *", each(period)));
            }
        }
    }

    /// Draws a schedule: by seconds, minutes or hours, `@every`, `@at`, in some time zone, or
    /// never.
    fn schedule(&mut self) -> String {
        let period = u64::from(self.options.period);
        let draws = &mut *self.draws;
        match draws.number(0..=9) {
            0..=3 => {
                let every = period * draws.number(1..=6);
                format!("@every {every}s")
            }
            4 | 5 if period < MINUTE => {
                let step = [2, 3, 5, 10, 15, 20, 30][draws.index(7)].max(period);
                format!("*/{step} * * * * *")
            }
            4 => {
                let (minute, hour) = (draws.number(0..=59), draws.number(0..=23));
                format!("0 {minute} {hour} * * *")
            }
            5 => format!("0 */{} * * * *", [2, 5, 15, 30][draws.index(4)]),
            6 => "0 * * * * *".to_owned(),
            7 => {
                let second = draws.number(0..=59);
                format!("{second} * * * * *")
            }
            8 => {
                let by = Duration::from_secs(draws.number(1..=30));
                if self.state.level() < Level::FIRST_DATES || self.op.0.is_multiple_of(2) {
                    return format!("@at {}", self.wall + by);
                }
                // The id of the write decides the rest, so that other draws stay as they are.
                let (days, periods) = (self.op.0 % 7 + 1, self.op.0 / 2 % 3);
                let first = self.wall + by - Duration::from_secs(periods * days * 86_400);
                let first = Wall::from_secs(first.as_secs()).to_string();
                format!("TZ=UTC @every {days}d from {}", first.trim_end_matches('Z'))
            }
            _ => "@manually".to_owned(),
        }
    }
}
