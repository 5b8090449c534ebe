//! Questions that the state answers from one or more of its parts. Nothing here changes it.
//!
//! | module | contents |
//! |---|---|
//! | `due_jobs`, `schedule_lag` | which job is due next, and how late the cluster is |
//! | `one_time_jobs` | when an edit must not make a job with `@after` due again |
//! | `runs`, [`workflows`] | open executions and backfills; the graph of the jobs |
//! | [`placement_order`], [`quotas`] | which waiting run is next, and what its team may use |
//! | `begun_runs` | what a workflow needs to finish: drained nodes, time, places in limits |
//! | `run_parts` | the nodes that the attempts of an open run have had |
//! | `links` | which jobs a step may run or wait for, and what it gets from them |
//! | `known_nodes`, `node_slots` | the nodes that the cluster remembers, their drains and slots |
//! | `absences` | lost executions that may still run; the nodes that a run waits for |
//! | `leases` | what survives its end, and which nodes could not stop a job with a lease |
//! | `old_cluster` | the leases and runs that a replaced cluster may have left |
//! | [`permissions`], `restricted_roles`, `teams` | who may change what |
//! | `role_views`, `role_jobs` | the copy of the state that a role may read |
//! | the others | one kind of setting or of stored data each |

pub(super) mod absences;
pub mod acknowledgements;
mod begun_runs;
mod called_runs;
mod due_jobs;
mod edits;
mod former_schedules;
mod incidents;
mod known_nodes;
mod leases;
mod links;
mod node_slots;
pub mod notifications;
mod old_cluster;
mod one_time_jobs;
pub mod permissions;
pub mod placement_order;
pub mod quotas;
mod remedies;
mod restricted_roles;
pub(super) mod role_jobs;
mod role_views;
mod run_parts;
mod runs;
mod schedule_lag;
pub mod secrets;
pub(super) mod teams;
pub mod transactions;
pub mod workflows;
mod yielded_places;
