//! Calls for jobs: save, list, plan and apply them, and explain their schedules.

pub(crate) mod job_in_path;
pub(crate) mod job_list;
pub(crate) mod job_sources;
pub(crate) mod matching;
pub(crate) mod older_nodes;
pub(crate) mod placements;
pub(crate) mod plan;
pub(crate) mod schedules;
pub(crate) mod single_job;
pub(crate) mod transactions;
