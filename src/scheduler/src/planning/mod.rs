//! Answers to the questions of users about runs, and plans of work that they ask for.
//!
//! | module | contents |
//! |---|---|
//! | [`explain`], [`forecast`] | why a job ran or did not run, and which runs are next |
//! | [`plan`] | what a change of jobs and settings would do |
//! | [`moved_runs`] | the runs that new time zone rules would move |
//! | [`report`] | a verdict for each scheduled time of a period |
//! | [`reruns`], [`backfills`] | the runs that are missing in a period |
//!
//! These modules only read the state and the history. They apply the same rules as
//! [`dispatch`](crate::dispatch), which starts the runs and does not depend on them.

pub mod backfills;
pub mod explain;
pub mod forecast;
pub mod moved_runs;
pub mod plan;
pub mod report;
pub mod reruns;
