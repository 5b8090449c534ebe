//! Checkers of the answers that clients get.
//!
//! | module | contents |
//! |---|---|
//! | `durability` | acknowledged writes are never lost |
//! | `linearizability` | reads show the latest state |
//! | `execution_lists` | lists of executions |
//! | `access` | tokens, roles and expelled agents |
//! | `audit_log` | records of what clients have changed |
//! | `transactions` | changes of many jobs and settings, undo, restore, rename, roles |
//! | `owners` | changes by several repositories |
//! | `views` | jobs as JSON, the forecast, explanations and problems |
//! | `liveness` | servers answer, or do not, as a plan expects |

pub(crate) mod access;
pub(crate) mod audit_log;
pub(crate) mod durability;
pub(crate) mod execution_lists;
pub(crate) mod linearizability;
pub(crate) mod liveness;
pub(crate) mod owners;
#[cfg(test)]
mod tests;
pub(crate) mod transactions;
pub(crate) mod views;
