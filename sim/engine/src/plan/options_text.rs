//! The text format of the options of a plan.

use std::fmt;
use std::str::FromStr;
use std::time::Duration;

use cronclave_core::history::retention::Limits;

use super::{Options, TRIALS, stress};

impl fmt::Display for Options {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.pairs().into_iter().try_for_each(|(name, value)| writeln!(f, "{name} {value}"))
    }
}

impl Options {
    /// Returns all options with their values, in the order in which they are printed.
    pub fn pairs(&self) -> Vec<(String, String)> {
        let pairs: [(&str, &dyn fmt::Display); _] = [
            ("seed", &self.seed),
            ("servers", &self.servers),
            ("agents", &self.agents),
            ("spares", &self.spares),
            ("raft-multiplier", &self.raft_multiplier),
            ("latency", &self.latency),
            ("regions", &self.regions),
            ("round-trip", &self.round_trip),
            ("loss", &self.loss),
            ("duplicate", &self.duplicate),
            ("tail", &self.tail),
            ("sync", &self.sync),
            ("turn", &self.turn),
            ("skew", &self.skew),
            ("clients", &self.clients),
            ("rest", &self.rest),
            ("jobs", &self.jobs),
            ("stock", &self.stock),
            ("reads", &self.reads),
            ("job-bytes", &self.job_bytes),
            ("period", &self.period),
            ("run", &self.run),
            ("fails", &self.fails),
            ("snapshot-kb", &self.snapshot_kb),
            ("segment-kb", &self.segment_kb),
            ("grace", &self.grace),
            ("lost-after", &self.lost_after),
            ("level", &self.level),
            ("crowd", &self.crowd),
            ("leave-drain", &self.leave_drain),
            ("bootstrap-expect", &self.bootstrap_expect),
        ];
        let pairs = pairs.into_iter().map(|(name, value)| (name, value.to_string()));
        let Limits { rows_per_job, bytes, age } = self.history;
        let history = format!("rows={rows_per_job} bytes={bytes} age={}", age.as_secs());
        let history = (self.history != Limits::default()).then_some(("history", history));
        let counts = [
            ("workflows", self.workflows.to_string()),
            ("dial-out", self.dial_out.to_string()),
            ("unprivileged", self.unprivileged.to_string()),
            ("deferrals", self.deferrals.to_string()),
            ("alerts", self.alerts.to_string()),
            ("slow-receivers", self.slow_receivers.to_string()),
            ("work", self.work.to_string()),
            ("history-work", self.history_work.to_string()),
            ("echo", self.echo.to_string()),
        ];
        let pairs = pairs.chain(history).chain(counts.into_iter().filter(|(_, it)| it != "0"));
        let pairs = pairs.chain(self.has_operator.then(|| ("operator", "true".to_owned())));
        let pairs = pairs.chain(self.volumes.then(|| ("volumes", "true".to_owned())));
        let pairs = pairs.chain(self.live_restore.then(|| ("live-restore", "true".to_owned())));
        let max_runs: Vec<String> = self.max_runs.iter().map(u32::to_string).collect();
        let pairs = pairs.chain((!max_runs.is_empty()).then(|| ("max-runs", max_runs.join(","))));
        let pairs = pairs.chain(self.slowest.map(|it| ("slowest", it.to_string())));
        let features = self.features.to_string();
        let pairs = pairs.chain((!features.is_empty()).then_some(("features", features)));
        let pairs = pairs.chain(stress::pairs(&self.stress));
        let trials = (self.trials != TRIALS).then(|| ("trials", self.trials.to_string()));
        let pairs = pairs.chain(trials);
        let pairs = pairs.chain(self.mutant.clone().map(|name| ("mutant", name)));
        pairs.map(|(name, value)| (name.to_owned(), value)).collect()
    }

    pub(super) fn set(&mut self, line: &str) -> Result<(), String> {
        let (name, value) = line
            .split_once(' ')
            .map(|(name, value)| (name, value.trim()))
            .ok_or_else(|| format!("{line:?} is not an option with a value"))?;
        let invalid = |reason: String| format!("option {name}: {reason}");
        match name {
            "seed" => self.seed = number(value).map_err(invalid)?,
            "servers" => self.servers = number(value).map_err(invalid)?,
            "agents" => self.agents = number(value).map_err(invalid)?,
            "spares" => self.spares = number(value).map_err(invalid)?,
            "raft-multiplier" => self.raft_multiplier = number(value).map_err(invalid)?,
            "latency" => self.latency = value.parse().map_err(invalid)?,
            "slowest" => self.slowest = Some(value.parse().map_err(invalid)?),
            "regions" => self.regions = number(value).map_err(invalid)?,
            "round-trip" => self.round_trip = number(value).map_err(invalid)?,
            "loss" => self.loss = number(value).map_err(invalid)?,
            "duplicate" => self.duplicate = number(value).map_err(invalid)?,
            "tail" => self.tail = number(value).map_err(invalid)?,
            "sync" => self.sync = value.parse().map_err(invalid)?,
            "turn" => self.turn = value.parse().map_err(invalid)?,
            "work" => self.work = number(value).map_err(invalid)?,
            "history-work" => self.history_work = number(value).map_err(invalid)?,
            "skew" => self.skew = number(value).map_err(invalid)?,
            "clients" => self.clients = number(value).map_err(invalid)?,
            "rest" => self.rest = value.parse().map_err(invalid)?,
            "jobs" => self.jobs = number(value).map_err(invalid)?,
            "stock" => self.stock = number(value).map_err(invalid)?,
            "reads" => self.reads = number(value).map_err(invalid)?,
            "job-bytes" => self.job_bytes = number(value).map_err(invalid)?,
            "period" => self.period = number(value).map_err(invalid)?,
            "run" => self.run = value.parse().map_err(invalid)?,
            "fails" => self.fails = number(value).map_err(invalid)?,
            "snapshot-kb" => self.snapshot_kb = number(value).map_err(invalid)?,
            "segment-kb" => self.segment_kb = number(value).map_err(invalid)?,
            "grace" => self.grace = number(value).map_err(invalid)?,
            "lost-after" => self.lost_after = number(value).map_err(invalid)?,
            "level" => self.level = number(value).map_err(invalid)?,
            "features" => self.features.read(value, 100).map_err(invalid)?,
            "variety" | "rules" | "timed-pauses" | "secrets" | "steps" | "teams" | "fleet" => {
                let value = number(value).map_err(invalid)?;
                self.features.read_set((name, value), &mut self.jobs).map_err(invalid)?;
            }
            "workflows" => self.workflows = number(value).map_err(invalid)?,
            "max-runs" => {
                let each = value.split(',').map(number).collect::<Result<_, _>>();
                self.max_runs = each.map_err(invalid)?;
            }
            "dial-out" => self.dial_out = number(value).map_err(invalid)?,
            "unprivileged" => self.unprivileged = number(value).map_err(invalid)?,
            "volumes" => self.volumes = number(value).map_err(invalid)?,
            "live-restore" => self.live_restore = number(value).map_err(invalid)?,
            "deferrals" => self.deferrals = number(value).map_err(invalid)?,
            "alerts" => self.alerts = number(value).map_err(invalid)?,
            "slow-receivers" => self.slow_receivers = number(value).map_err(invalid)?,
            "echo" => self.echo = number(value).map_err(invalid)?,
            "operator" => self.has_operator = number(value).map_err(invalid)?,
            "limits" => stress::read_limits(&mut self.stress, value).map_err(invalid)?,
            "provoke" => stress::read_rare(&mut self.stress, value).map_err(invalid)?,
            "crowd" => self.crowd = number(value).map_err(invalid)?,
            "leave-drain" => self.leave_drain = number(value).map_err(invalid)?,
            "bootstrap-expect" => self.bootstrap_expect = number(value).map_err(invalid)?,
            "history" => self.history = history(value).map_err(invalid)?,
            "trials" => self.trials = number(value).map_err(invalid)?,
            "mutant" => self.mutant = Some(value.to_owned()),
            _ => return Err(format!("{name:?} is not a known option")),
        }
        Ok(())
    }
}

fn history(text: &str) -> Result<Limits, String> {
    let mut limits = Limits::default();
    for word in text.split_whitespace() {
        match word.split_once('=') {
            Some(("rows", rows)) => limits.rows_per_job = number(rows)?,
            Some(("bytes", bytes)) => limits.bytes = number(bytes)?,
            Some(("age", secs)) => limits.age = Duration::from_secs(number(secs)?),
            _ => return Err(format!("{word:?}: rows=N, bytes=N or age=SECONDS")),
        }
    }
    Ok(limits)
}

pub(super) fn number<T: FromStr>(text: &str) -> Result<T, String> {
    text.parse().map_err(|_| format!("{text:?} is not a valid number here"))
}
