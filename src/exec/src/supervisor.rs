//! Runs executions in a process of their own, so that they outlive the agent: the supervisor.
//!
//! An agent starts its supervisor with its first execution. It checks each execution and looks up
//! its secrets, so the supervisor has no key of the cluster. The next agent adopts the supervisors
//! that it finds, only for the executions that they have, and starts a new one for all others.
//!
//! | module | contents |
//! |---|---|
//! | `protocol` | the messages between agent and supervisor |
//! | `folder` | sockets, keys and saved results in the data directory |
//! | `starts` | the file with the executions that may have started |
//! | `program` | the start of the process, on both sides |
//! | `host` | the supervisor: its executions and their results |
//! | `link` | the agent's connection to one supervisor |
//! | `client` | all supervisors of an agent |
//! | `follow` | the agent's task for an execution that a supervisor runs |
//!
//! **Invariants**
//! - A result is kept, in memory or in a file, until an agent releases it.
//! - A supervisor has one agent at a time, and reads all orders of one before it greets the next.
//! - A supervisor ends when it has no execution and can get no new one.

mod client;
mod folder;
mod follow;
mod host;
mod link;
mod program;
mod protocol;
mod starts;
#[cfg(test)]
mod tests;

pub use self::client::Supervision;
pub(crate) use self::client::Supervisors;
pub(crate) use self::follow::{launch, take_over};
pub use self::program::supervise_if_asked;
