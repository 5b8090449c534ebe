//! Runs a node in production: tokio, sockets, files and processes around the pure core.
//!
//! One task owns the node and runs the driver's loop ([`run()`], [`node_io`]). Everything else only
//! moves bytes and exchanges messages with that task through bounded channels.
//!
//! | module | contents |
//! |---|---|
//! | `run` | runs a node, from opening its data directory to shutdown |
//! | [`node_io`] | connects the node to tokio: its inputs, its outputs, and the clocks |
//! | `order_secrets` | gives the secrets in orders the current key, while the key changes |
//! | `run_event_batches` | queue of started and ended executions, before the node gets them |

mod call_batches;
pub mod node_io;
mod order_secrets;
mod released;
mod run;
mod run_event_batches;

pub use self::run::run;
