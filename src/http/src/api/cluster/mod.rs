//! Calls for the cluster: its members, health, problems, settings and backups.

pub(crate) mod acknowledgements;
pub(crate) mod audit;
pub(crate) mod backup;
pub(crate) mod backup_age;
pub(crate) mod connect;
pub(crate) mod debug_vars;
pub(crate) mod events;
pub(crate) mod failure_pauses;
pub(crate) mod health;
pub(crate) mod member_work;
pub(crate) mod members;
pub(crate) mod metrics;
pub(crate) mod nodes;
pub(crate) mod notifications;
pub(crate) mod problem_groups;
pub(crate) mod problems;
pub(crate) mod restore;
pub(crate) mod rules;
pub(crate) mod zone_rules;
