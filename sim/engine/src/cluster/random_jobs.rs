//! Random jobs of clients.

use std::sync::Arc;
use std::time::Duration;

use cronclave_core::collections::boxed_default::BoxedDefault;
use cronclave_core::collections::string_map::StringMap;
use cronclave_core::id::JobName;
use cronclave_core::jobs::job::{Concurrency, JobSpec};
use cronclave_core::jobs::notifications::{Notify, Occasion};
use cronclave_core::jobs::secrets::Secret;
use cronclave_core::node::request::Write;
use cronclave_core::state::State;
use cronclave_core::state::command::ClusterRule;
use cronclave_core::state::level::Level;
use cronclave_core::time::Wall;

use super::Sim;
use super::clients::TICK;
use super::clock::true_wall;
use super::machine::POOL;
use crate::check::observations::OpId;

/// Jobs with at least this interval in seconds get schedules with minutes and hours.
const MINUTE: u64 = 60;

/// Time zones of clusters.
const ZONES: [&str; 4] = ["UTC", "Europe/Berlin", "Asia/Kolkata", "America/New_York"];

/// Of a hundred special writes, this many change the cluster's time zone.
const ZONES_PER_HUNDRED: u32 = 5;

/// Number of secrets, and the interval in writes after which one is set or deleted.
const SECRETS: u64 = 3;
const SECRET_EVERY: u64 = 17;

/// The most retries of a special job.
const RETRIES_MAX: u64 = 4;

/// Saves the notification rule for all results and all missed runs, with this time between two
/// messages. Without one, it deletes the rule.
pub(super) fn notify(gap: Option<Duration>) -> Write {
    let rule = |gap| Notify {
        on: vec![Occasion::Success, Occasion::Failure, Occasion::Missed],
        jobs: Vec::new(),
        labels: Vec::new(),
        channel: "webhook".to_owned(),
        settings: StringMap::default(),
        gap,
    };
    Write::Rule(ClusterRule::Notify { name: "all".to_owned(), rule: gap.map(rule).map(Arc::new) })
}

/// Sets a secret for all jobs or for some, or deletes it.
fn secret(op: OpId) -> Write {
    let secret = Secret {
        sealed: op.0.to_le_bytes().to_vec(),
        jobs: if op.0.is_multiple_of(2) { vec!["*1*".to_owned()] } else { Vec::new() },
        set: Wall::EPOCH,
        users: None,
    };
    let secret = Some(Arc::new(secret)).filter(|_| !op.0.is_multiple_of(5));
    Write::Rule(ClusterRule::Secret { name: format!("s-{}", op.0 % SECRETS), secret })
}

impl Sim {
    pub(super) fn some_write(&mut self, op: OpId) -> Write {
        if self.is_odd(ZONES_PER_HUNDRED) && self.follows_zone() {
            let zone = ZONES[self.draws.load.index(ZONES.len())];
            return Write::SetTimezone(zone.to_owned());
        }
        if let Some(write) = self.some_ruling() {
            return write;
        }
        if op.0.is_multiple_of(SECRET_EVERY) && self.has_secrets() {
            return secret(op);
        }
        if op.0 % SECRET_EVERY == 1 && self.has_secrets() && !self.tells_outside() {
            return notify(Some(Duration::from_secs(5)));
        }
        let name = self.some_name();
        match self.draws.load.number(0..=9) {
            0 => Write::DeleteJob(name),
            1 => Write::ToggleJob(name),
            2 | 3 if self.has_settings(op) => {
                let settings = [("env".to_owned(), format!("OP={}", op.0))];
                let (settings, is_forced) =
                    (Arc::new(StringMap::from(settings)), op.0.is_multiple_of(2));
                Write::RunWith { name, is_forced, settings }
            }
            2 | 3 => Write::RunJob(name),
            _ => {
                let schedule = self.some_schedule();
                let mut spec = self.job(name.as_str(), schedule, op);
                if self.is_odd(100) {
                    self.vary(&mut spec);
                }
                self.bind(&mut spec, op);
                if self.names_secret(op) {
                    let command = &spec.executor_config["command"];
                    let command = format!("{command}${{secret:s-{}}} ", op.0 % SECRETS);
                    spec.executor_config.insert("command".to_owned(), command);
                }
                if self.options.job_bytes > 0 {
                    let padding = "x".repeat(self.options.job_bytes as usize);
                    let command = format!("{}{padding}", &spec.executor_config["command"]);
                    spec.executor_config.insert("command".to_owned(), command);
                }
                Write::PutJob(Arc::new(spec))
            }
        }
    }

    /// Returns whether a client runs a job with settings for this run. The number of the write
    /// decides, so that clients of older plans stay the same.
    fn has_settings(&self, op: OpId) -> bool {
        let is_one = self.options.variety > 0 && op.0.is_multiple_of(3);
        is_one && self.newest_state().is_some_and(|state| state.level() >= Level::ACCESS)
    }

    /// Returns whether the jobs of this plan use secrets, which an older cluster rejects.
    fn has_secrets(&self) -> bool {
        let knows = |state: State| state.level() >= Level::EXECUTORS;
        self.options.secrets > 0 && self.newest_state().is_some_and(knows)
    }

    /// Returns whether notifications are sent.
    fn tells_outside(&self) -> bool {
        self.newest_state().is_some_and(|state| state.outlet("all").is_some())
    }

    /// Returns whether a job uses a secret. The number of its write decides, as for
    /// [`Self::has_settings`].
    fn names_secret(&self, op: OpId) -> bool {
        op.0 * 37 % 100 < u64::from(self.options.secrets) && self.has_secrets()
    }

    /// Draws a schedule: by seconds, minutes or hours, `@every`, `@at`, in some time zone, or
    /// never.
    fn some_schedule(&mut self) -> String {
        let period = u64::from(self.options.period);
        let draws = &mut self.draws.load;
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
                format!("@at {}", true_wall(self.now) + by)
            }
            _ => "@manually".to_owned(),
        }
    }

    /// Creates a job whose display name contains the id of its write.
    pub(super) fn job(&mut self, name: &str, schedule: String, op: OpId) -> JobSpec {
        let draws = &mut self.draws.load;
        let zones = ["", "", "", "UTC", "Europe/Berlin", "Asia/Kolkata"];
        let is_tick = name == TICK;
        let timezone = zones[draws.index(zones.len())].into();
        let is_forbidden = !is_tick && draws.chance(250_000);
        let retries = if is_tick || !draws.chance(200_000) { 0 } else { 1 };
        let mut tags = StringMap::default();
        // In a fleet the agents may be full or drained.
        match if self.options.fleet > 0 { 0 } else { self.options.agents } {
            0 => tags.insert("server".to_owned(), "true:1".to_owned()),
            _ => tags.insert(POOL.0.to_owned(), format!("{}:1", POOL.1)),
        };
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

    /// Returns whether the next job or write is a special one: `percent` times in a hundred in a
    /// plan with `variety 100`. Without variety, no random number is drawn.
    fn is_odd(&mut self, percent: u32) -> bool {
        self.draws.load.chance(self.options.variety * percent * 100)
    }

    /// Returns whether jobs follow a change of the cluster's time zone at once. In an older cluster
    /// they follow it after the next run, which no checker models.
    fn follows_zone(&self) -> bool {
        let nodes = self.machines.iter().filter_map(|machine| machine.host.as_deref());
        let mut levels = nodes.filter(|host| host.is_at_rest()).map(|host| host.view().level());
        levels.any(|level| level >= Some(Level::CLOCK))
    }

    /// Gives a job what most jobs do not have: other nodes, more retries, a start or an expiry.
    fn vary(&mut self, spec: &mut JobSpec) {
        let knows_late = self.options.level >= Level::LATE.0;
        let draws = &mut self.draws.load;
        let (key, value) = match self.options.agents {
            0 => ("server", "true"),
            _ => POOL,
        };
        let tag = match draws.number(0..=9) {
            0 | 1 => None,
            2 | 3 => Some(value.to_owned()),
            4 | 5 => Some(format!("{value}:2")),
            6 => Some(format!("{value}:9")),
            // In an older cluster, such a job waits without an execution for as long as a leader
            // allows.
            7 if knows_late => Some("nowhere".to_owned()),
            _ => Some(format!("{value}:1")),
        };
        spec.tags = tag.into_iter().map(|value| (key.to_owned(), value)).collect();
        spec.retries = u32::try_from(draws.number(0..=RETRIES_MAX)).expect("there are few retries");
        spec.ephemeral = draws.chance(300_000);
        if draws.chance(400_000) {
            self.bound(spec);
        }
    }

    /// Sets start, expiry or both to a time at which the job is due.
    fn bound(&mut self, spec: &mut JobSpec) {
        let period = u64::from(self.options.period);
        let now = u64::try_from(true_wall(self.now).as_secs()).expect("it is after 1970");
        let draws = &mut self.draws.load;
        let first = (now / period + draws.number(1..=5)) * period;
        let last = first + draws.number(0..=5) * period;
        let at = |secs: u64| Some(Wall::from_secs(i64::try_from(secs).expect("it is near")));
        spec.schedule = match period {
            MINUTE.. => "0 * * * * *".to_owned(),
            _ => format!("*/{period} * * * * *"),
        };
        let which = draws.number(0..=2);
        spec.starts_at = at(first).filter(|_| which != 0);
        spec.expires_at = at(last).filter(|_| which != 1);
    }
}
