//! The part of a simulation that its user supplies: [`Workload`].

use std::fmt::Debug;

use bytes::Bytes;

use crate::raft::Machine;

/// A state machine under test, with the commands of its clients and its invariant.
///
/// A run can only be replayed if the workload depends on nothing but the arguments of its methods.
pub trait Workload {
    /// The replicated state. The simulator compares the states and the replies of all servers.
    type Machine: Machine<Reply: Debug + PartialEq> + Debug + PartialEq;

    /// Returns the next command to propose. All random choices have to be derived from `random`.
    ///
    /// Each proposal is committed at most once. To simulate a client that retries, return an
    /// earlier command again. `len` suggests a length of up to 600 bytes, and may be ignored. Long
    /// commands fill the log sooner.
    fn command(&mut self, random: u64, len: usize) -> Bytes;

    /// Checks the invariant. It is called once for each committed command, in the order of the log,
    /// with the reply to the command and the state after it.
    ///
    /// # Errors
    /// A description of the violation, which ends the run.
    fn check(
        &mut self,
        command: &[u8],
        reply: &<Self::Machine as Machine>::Reply,
        state: &Self::Machine,
    ) -> Result<(), String>;

    /// Returns a command as the trace shows it.
    fn describe(&self, command: &[u8]) -> String {
        command.escape_ascii().to_string()
    }
}
