//! Metrics that exist only for dashboards of Dkron: [`DKRON`].
//!
//! They are summaries, and counters whose names do not end in `_total`. The library that writes the
//! other metrics has neither. Nothing is recorded without the setting `enable-prometheus`.

use std::collections::{BTreeMap, VecDeque};
use std::sync::{Mutex, MutexGuard, OnceLock, PoisonError};
use std::time::{Duration, Instant};

use chrono::Utc;
use cronclave_base::time::Wall;
use cronclave_core::node::io::Event;
use cronclave_core::node::request::Write;
use cronclave_schedule::id::JobName;

mod text;

/// Number of jobs with counters. The job that has had its counters longest makes room for a new
/// one.
const JOBS_MAX: usize = 1_000;

/// Number of recent durations from which the quantiles of a timer are calculated.
const SAMPLES_MAX: usize = 1_024;

/// The metrics of this process.
pub static DKRON: DkronMetrics = DkronMetrics(OnceLock::new());

/// See [`DKRON`].
#[derive(Debug, Default)]
pub struct DkronMetrics(OnceLock<Mutex<Recorded>>);

#[derive(Clone, Debug, Default)]
struct Recorded {
    is_leader: bool,
    elections_won: u64,
    /// Timers by their names, without `dkron_grpc_`.
    timers: BTreeMap<&'static str, Timer>,
    jobs: BTreeMap<JobName, JobCounters>,
    /// The keys of `jobs`, oldest first.
    order: VecDeque<JobName>,
    /// Job and start of the commands that run, by process group.
    running: BTreeMap<i32, (JobName, Instant)>,
}

#[derive(Clone, Debug, Default)]
struct Timer {
    count: u64,
    sum: Duration,
    /// The latest durations, each with the time of its end.
    recent: VecDeque<(Instant, Duration)>,
}

#[derive(Clone, Debug, Default)]
struct JobCounters {
    saved: u64,
    deleted: u64,
    /// Number of ended commands by exit code.
    ended: BTreeMap<i32, u64>,
    last_exit_code: Option<i32>,
}

/// A running command. It is counted as ended when this is dropped.
pub struct RunningCommand<'a> {
    metrics: &'a DkronMetrics,
    group: i32,
    /// The exit code, once it is known.
    pub exit_code: Option<i32>,
}

impl DkronMetrics {
    /// Starts to record.
    pub fn enable(&self) {
        self.0.get_or_init(Mutex::default);
    }

    fn recorded(&self) -> Option<MutexGuard<'_, Recorded>> {
        Some(self.0.get()?.lock().unwrap_or_else(PoisonError::into_inner))
    }

    /// Adds a duration to the timer `dkron_grpc_NAME`.
    pub fn time(&self, name: &'static str, took: Duration) {
        if let Some(mut recorded) = self.recorded() {
            recorded.time(name, took);
        }
    }

    /// Counts an event of the node. As in Dkron, only the leader counts jobs and their executions.
    pub(crate) fn observe(&self, event: &Event) {
        let Some(mut recorded) = self.recorded() else { return };
        if let Event::LeadershipWon(_) = event {
            recorded.is_leader = true;
            recorded.elections_won += 1;
        } else if let Event::LeadershipLost(_) = event {
            recorded.is_leader = false;
        } else if recorded.is_leader {
            recorded.observe_as_leader(event);
        }
    }

    /// Records that a command of `job` has started as the process group `group`.
    pub fn command(&self, job: &JobName, group: i32) -> RunningCommand<'_> {
        if let Some(mut recorded) = self.recorded() {
            recorded.job(job);
            recorded.running.insert(group, (job.clone(), Instant::now()));
        }
        RunningCommand { metrics: self, group, exit_code: None }
    }

    /// Returns the metrics as text for Prometheus, with the jobs for which `is_shown` holds.
    /// `counter` is the type of counters in the format of the text. Blocks: reads `/proc`.
    pub fn text(&self, counter: &str, is_shown: impl Fn(&JobName) -> bool) -> String {
        let Some(mut recorded) = self.recorded().map(|recorded| recorded.clone()) else {
            return String::new();
        };
        recorded.jobs.retain(|job, _| is_shown(job));
        text::of(&recorded, counter)
    }
}

/// Returns the name of the timer for a write, if Dkron has one.
pub fn timer_of(write: &Write) -> Option<&'static str> {
    if matches!(write, Write::PutJob(_) | Write::ToggleJob(_)) {
        Some("set_job")
    } else if matches!(write, Write::DeleteJob(_) | Write::DeleteTree(_)) {
        Some("delete_job")
    } else {
        matches!(write, Write::ForgetRuns(_)).then_some("delete_executions")
    }
}

impl Recorded {
    fn observe_as_leader(&mut self, event: &Event) {
        let since = |time| Wall::from_micros(Utc::now().timestamp_micros()).saturating_since(time);
        if let Event::JobStored(job) = event {
            self.job(&job.spec.name).saved += 1;
        } else if let Event::JobDeleted(job) = event {
            self.job(job).deleted += 1;
        } else if let Event::RunStarted(execution) = event
            && execution.course.step.is_none()
            && let Some(start) = execution.started_at
        {
            self.time("set_execution", since(start));
        } else if let Event::RunEnded(execution) = event
            && execution.course.step.is_none()
            && let (Some(start), Some(end)) = (execution.started_at, execution.finished_at)
        {
            self.time("client_agent_run", end.saturating_since(start));
            self.time("execution_done", since(end));
            self.time("call_execution_done", since(end));
        }
    }

    fn time(&mut self, name: &'static str, took: Duration) {
        let timer = self.timers.entry(name).or_default();
        timer.count += 1;
        timer.sum = timer.sum.saturating_add(took);
        if timer.recent.len() == SAMPLES_MAX {
            timer.recent.pop_front();
        }
        timer.recent.push_back((Instant::now(), took));
    }

    fn job(&mut self, name: &JobName) -> &mut JobCounters {
        if !self.jobs.contains_key(name) {
            if self.order.len() == JOBS_MAX
                && let Some(oldest) = self.order.pop_front()
            {
                self.jobs.remove(&oldest);
            }
            self.order.push_back(name.clone());
        }
        self.jobs.entry(name.clone()).or_default()
    }
}

impl Drop for RunningCommand<'_> {
    fn drop(&mut self) {
        let Some(mut recorded) = self.metrics.recorded() else { return };
        let Some((job, _)) = recorded.running.remove(&self.group) else { return };
        // Go reports -1 for a process that a signal has ended.
        let (counters, code) = (recorded.job(&job), self.exit_code.unwrap_or(-1));
        *counters.ended.entry(code).or_default() += 1;
        counters.last_exit_code = Some(code);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn value(metrics: &DkronMetrics, series: &str) -> Option<f64> {
        let text = metrics.text("counter", |job| job.as_str() != "hidden");
        text.lines().find_map(|line| line.strip_prefix(series)?.trim().parse().ok())
    }

    #[test]
    fn timers_have_quantiles_in_milliseconds() {
        let metrics = DkronMetrics::default();
        metrics.time("get_job", Duration::from_secs(9));
        metrics.enable();
        (1..=100).rev().for_each(|secs| metrics.time("get_job", Duration::from_secs(secs)));
        assert_eq!(value(&metrics, "dkron_grpc_get_job{quantile=\"0.9\"}"), Some(90_000.0));
        assert_eq!(value(&metrics, "dkron_grpc_get_job_sum"), Some(5_050_000.0));
        assert_eq!(value(&metrics, "dkron_grpc_get_job_count"), Some(100.0));
    }

    #[test]
    fn a_command_is_measured_while_it_runs_and_old_jobs_make_room() {
        let metrics = DkronMetrics::default();
        metrics.enable();
        let group = nix::unistd::getpgrp().as_raw();
        let run = |name: &str| metrics.command(&JobName::new(name).unwrap(), group);
        let memory =
            |job: &str| value(&metrics, &format!("dkron_job_mem_usage_bytes{{job_name={job:?}}}"));
        let running = run("a");
        assert!(memory("a") > Some(1e6));
        drop(running);
        drop(run("hidden"));
        assert_eq!((memory("a"), memory("hidden")), (Some(0.0), None));
        (0..JOBS_MAX).for_each(|number| drop(run(&number.to_string())));
        assert_eq!((memory("a"), memory("0")), (None, Some(0.0)));
    }
}
