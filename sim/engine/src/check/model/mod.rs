//! The reference model of jobs and runs, computed from the committed log: [`Model`](state::Model).
//!
//! It applies the commands by the documented rules, and shares no code with the product's state
//! machine, only the types of commands and jobs. The checker `equal states` compares both after
//! every entry. The effects of each command are returned as [`Step`](steps::Step)s, for the
//! checkers of runs and clients.
//!
//! The model is frozen. A new rule gets a property in the user's words, and the model takes the
//! product's choice: see [`actual`].
//!
//! | module | contents |
//! |---|---|
//! | `state` | the state of the model |
//! | `job`, `executions`, `cluster_rules`, `run_counts`, `write_dedup` | its parts |
//! | `steps` | the effects of an entry |
//! | `apply` | applies an entry |
//! | `actual`, `declined` | the choices and the executions that it takes from the product |
//! | `absences` | lost executions that still run or start late; nodes that a run waits for |
//! | `transactions` | many edits, all or none; renames; permissions |
//! | `claims`, `run_lifecycle` | starts and ends of runs |
//! | `dependencies`, `child_runs` | parents and children of jobs; the runs of children |
//! | `job_times`, `rule_commands` | changes of scheduled times and of cluster-wide rules |
//! | `access`, `history` | tokens, roles and expelled agents; the records that the history keeps |

pub(crate) mod absences;
pub(crate) mod access;
pub(crate) mod actual;
mod apply;
pub(crate) mod child_runs;
mod claims;
pub(crate) mod cluster_rules;
mod declined;
pub(crate) mod dependencies;
pub(crate) mod executions;
pub(crate) mod history;
pub(crate) mod job;
mod job_times;

mod rule_commands;
pub(crate) mod run_counts;
pub(crate) mod run_lifecycle;
pub(crate) mod state;
pub(crate) mod steps;

mod transactions;
mod write_dedup;
pub(crate) mod zone_rules;
