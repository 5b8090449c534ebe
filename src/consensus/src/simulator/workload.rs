//! The part of a simulation that its user supplies: [`Workload`].

use std::fmt::Debug;

use bytes::Bytes;

use crate::raft::{Machine, ProposeError};

/// What a client learns about its proposal.
#[derive(Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Outcome<'a, Reply> {
    /// The command is committed, and this is its reply.
    Accepted(&'a Reply),
    /// The server has refused the proposal, which is never committed.
    Refused(ProposeError),
    /// The server has lost its leadership or has crashed. The command may be committed already, or
    /// later, or never.
    Unknown,
}

/// The rule by which a server answers a read. The simulator expects a linearizable answer in each
/// mode, so the unsafe ones show how a driver with that shortcut fails.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub enum ReadMode {
    /// The leader answers once it has applied the [read index](crate::raft::Engine::read_index).
    #[default]
    ReadIndex,
    /// A server that believes it is the leader answers from its state, without asking a quorum.
    Leader,
    /// Any server answers from its state.
    Local,
}

/// A state machine under test, with the commands and reads of its clients, and its invariant.
///
/// A run can only be replayed if the workload depends on nothing but the arguments of its methods.
pub trait Workload {
    /// The replicated state. The simulator compares the states and the replies of all servers.
    type Machine: Machine<Reply: Debug + PartialEq> + Debug + PartialEq;

    /// Returns the next command to propose. All random choices have to be derived from `random`.
    ///
    /// Each proposal is committed at most once. To simulate a client that retries, return an
    /// earlier command again, such as one whose [outcome](Self::on_outcome) is unknown. `len`
    /// suggests a length of up to 600 bytes, and may be ignored. Long commands fill the log sooner.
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

    /// Receives the outcome of a proposal. Each proposal has one, unless the run ends first. An
    /// accepted command has been [checked](Self::check) before.
    ///
    /// # Errors
    /// A description of a violation, which ends the run.
    fn on_outcome(
        &mut self,
        _command: &[u8],
        _outcome: Outcome<'_, <Self::Machine as Machine>::Reply>,
    ) -> Result<(), String> {
        Ok(())
    }

    /// Returns the next query to read, such as a key, or `None` to read nothing. All random choices
    /// have to be derived from `random`.
    ///
    /// The simulator checks that each read is linearizable: its answer has to be that of a state
    /// which is no older than any accepted command or any answer that came before the read began.
    fn query(&mut self, _random: u64) -> Option<String> {
        None
    }

    /// Returns the answer of a state to a query. Equal states have to give equal texts. The default
    /// is the whole state in its `Debug` format, which does not suit a state with a `HashMap`.
    fn answer(&self, _query: &str, state: &Self::Machine) -> String {
        format!("{state:?}")
    }

    /// Returns the rule by which servers answer a query.
    fn read_mode(&self, _query: &str) -> ReadMode {
        ReadMode::default()
    }

    /// Receives the answer to a query, or `None` if the server has refused it or has crashed.
    ///
    /// # Errors
    /// A description of a violation, which ends the run.
    fn on_answer(&mut self, _query: &str, _answer: Option<&str>) -> Result<(), String> {
        Ok(())
    }
}
