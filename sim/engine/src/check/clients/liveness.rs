//! Liveness: servers with a quorum have to answer requests, and servers without one must not. A
//! plan says which of both it expects ([`Expectation`]). [`ProbeResult`] has the answers that
//! clients got.
//!
//! Only answers to clients and started processes are judged. Each request needs an answer in time,
//! whatever it is.

use std::collections::BTreeMap;

use cronclave_core::time::Mono;

/// A working cluster acknowledges at least this many writes, and answers at least this many reads.
pub(crate) const GRANTED_MIN: usize = 50;

/// Number of requests to each server that must not answer, or has a full disk: writes and reads in
/// turn.
pub(crate) const STILL_ATTEMPTS: usize = 100;

/// What is expected of servers: see [`crate::plan::Expect`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Expectation {
    /// They acknowledge writes and answer reads, and jobs start.
    Progress,
    /// They acknowledge and answer nothing, and nothing starts.
    Still,
    /// They may work or not. Only answers in time are required.
    Either,
    /// They answer reads, and reject each write with the name of a server whose disk is full.
    Full,
    /// They acknowledge no write, and nothing starts. Reads may be answered.
    ReadOnly,
    /// They acknowledge every write.
    Writes,
}

impl Expectation {
    /// Returns the name of the checker; `None` if only answers in time are required.
    pub(crate) fn checker(self) -> Option<&'static str> {
        match self {
            Self::Progress => Some("progress"),
            Self::Still | Self::ReadOnly => Some("stands still"),
            Self::Full => Some("full disks"),
            Self::Writes => Some("writes"),
            Self::Either => None,
        }
    }
}

/// Answers of one server, counted by kind.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct Tally {
    /// Acknowledged writes.
    pub(crate) written: usize,
    /// Answered reads.
    pub(crate) read: usize,
    /// Rejected writes that name a server with a full disk.
    pub(crate) full: usize,
    /// Requests that were rejected for another reason, or not accepted.
    pub(crate) refused: usize,
    /// Writes of unknown outcome.
    pub(crate) unknown: usize,
    /// Successful requests that do not count, because they ended after the plan's next fault, or
    /// after the end of the fault under which the servers have to work.
    pub(crate) late: usize,
    /// Requests without an answer in time.
    pub(crate) silent: usize,
}

/// The answers to all requests of one probe.
#[derive(Clone, Debug)]
pub(crate) struct ProbeResult<'a> {
    pub(crate) wanted: Expectation,
    /// The servers that got the requests.
    pub(crate) hosts: &'a [usize],
    /// Time of the first request.
    pub(crate) since: Mono,
    /// Number of requests to all servers together.
    pub(crate) made: usize,
    pub(crate) tallies: &'a BTreeMap<usize, Tally>,
    /// Number of processes that started meanwhile, on any node.
    pub(crate) started: u64,
    /// Whether a node was available that can start them.
    pub(crate) can_start: bool,
    /// Whether other servers may have worked meanwhile.
    pub(crate) works_elsewhere: bool,
}

impl ProbeResult<'_> {
    /// Returns all violations, each with the name of its checker.
    pub(crate) fn complaints(&self) -> Vec<(&'static str, String)> {
        let sum = |of: fn(&Tally) -> usize| self.tallies.values().map(of).sum::<usize>();
        let (written, read) = (sum(|tally| tally.written), sum(|tally| tally.read));
        let silent = sum(|tally| tally.silent);
        let summary = self.summary(written, read);
        let mut found = Vec::new();
        match self.wanted {
            Expectation::Progress => {
                if written < GRANTED_MIN || read < GRANTED_MIN {
                    found.push(format!("too few requests succeed at {summary}"));
                }
                if self.started == 0 && self.can_start {
                    found.push(format!("no process starts at {summary}"));
                }
            }
            Expectation::Still | Expectation::ReadOnly => {
                if written > 0 || (read > 0 && self.wanted == Expectation::Still) {
                    found.push(format!("requests succeed without a quorum at {summary}"));
                }
                if self.started > 0 && !self.works_elsewhere {
                    let started = self.started;
                    found.push(format!("{started} processes start without a quorum: {summary}"));
                }
            }
            Expectation::Full => {
                let half = STILL_ATTEMPTS / 2;
                let all = Tally { read: half, full: half, ..Tally::default() };
                if self.hosts.iter().any(|host| self.tallies.get(host) != Some(&all)) {
                    found.push(format!(
                        "not every write is rejected because of the full disk at {summary}"
                    ));
                }
            }
            Expectation::Writes => {
                if written < self.made / 2 {
                    found.push(format!("not every write succeeds at {summary}"));
                }
            }
            Expectation::Either => {}
        }
        let checker = self.wanted.checker();
        let found = found.into_iter().filter_map(|text| Some((checker?, text)));
        let silence = (silent > 0)
            .then(|| ("answers", format!("{silent} requests got no answer in time: {summary}")));
        found.chain(silence).collect()
    }

    fn summary(&self, written: usize, read: usize) -> String {
        let hosts: Vec<String> = self.hosts.iter().map(|host| format!("n{}", host + 1)).collect();
        format!(
            "{}, from {} on: {written} writes and {read} reads succeeded: {:?}",
            hosts.join(","),
            self.since,
            self.tallies
        )
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns the names of the checkers that report a violation if n1 and n2 have each given these
    /// answers, and this many processes have started.
    fn complaints(wanted: Expectation, each: Tally, started: u64) -> Vec<&'static str> {
        judged(wanted, each, started, false)
    }

    fn judged(
        wanted: Expectation,
        each: Tally,
        started: u64,
        works_elsewhere: bool,
    ) -> Vec<&'static str> {
        let tallies = BTreeMap::from([(0, each), (1, each)]);
        let probed = ProbeResult {
            wanted,
            hosts: &[0, 1],
            since: Mono::ZERO,
            made: 2 * STILL_ATTEMPTS,
            tallies: &tallies,
            started,
            can_start: true,
            works_elsewhere,
        };
        probed.complaints().into_iter().map(|(checker, _)| checker).collect()
    }

    const BUSY: Tally =
        Tally { written: 25, read: 25, full: 0, refused: 0, unknown: 0, late: 0, silent: 0 };
    const NOTHING: Tally = Tally { written: 0, read: 0, refused: 100, ..BUSY };

    #[test]
    fn who_works_grants_writes_and_reads_and_starts_jobs() {
        assert_eq!(complaints(Expectation::Progress, BUSY, 1), [""; 0]);
        for (each, started) in
            [(Tally { written: 24, ..BUSY }, 1), (Tally { read: 24, ..BUSY }, 1), (BUSY, 0)]
        {
            assert_eq!(complaints(Expectation::Progress, each, started), ["progress"], "{each:?}");
        }
        assert_eq!(complaints(Expectation::Progress, NOTHING, 0), ["progress", "progress"]);
        let late = Tally { late: 100, ..Tally::default() };
        assert_eq!(complaints(Expectation::Progress, late, 1), ["progress"], "after the fault");
    }

    #[test]
    fn who_stands_still_grants_nothing_and_starts_nothing() {
        assert_eq!(complaints(Expectation::Still, NOTHING, 0), [""; 0]);
        for (each, started) in
            [(Tally { written: 1, ..NOTHING }, 0), (Tally { read: 1, ..NOTHING }, 0), (NOTHING, 1)]
        {
            assert_eq!(complaints(Expectation::Still, each, started), ["stands still"], "{each:?}");
        }
        assert_eq!(judged(Expectation::Still, NOTHING, 1, true), [""; 0], "others started it");
        assert_eq!(complaints(Expectation::ReadOnly, Tally { read: 50, ..NOTHING }, 0), [""; 0]);
        assert_eq!(complaints(Expectation::ReadOnly, BUSY, 0), ["stands still"]);
    }

    #[test]
    fn want_of_space_is_named_in_every_answer_and_whoever_has_space_writes() {
        let full = Tally { read: 50, full: 50, ..Tally::default() };
        assert_eq!(complaints(Expectation::Full, full, 0), [""; 0]);
        assert_eq!(
            complaints(Expectation::Full, Tally { full: 49, refused: 1, ..full }, 0),
            ["full disks"]
        );
        assert_eq!(complaints(Expectation::Writes, Tally { written: 50, ..full }, 0), [""; 0]);
        assert_eq!(complaints(Expectation::Writes, Tally { written: 49, ..full }, 0), ["writes"]);
    }

    #[test]
    fn every_request_has_an_answer_whatever_is_expected() {
        let silent = Tally { silent: 1, ..NOTHING };
        assert_eq!(complaints(Expectation::Either, NOTHING, 0), [""; 0]);
        assert_eq!(complaints(Expectation::Either, silent, 0), ["answers"]);
        assert_eq!(complaints(Expectation::Still, silent, 0), ["answers"]);
    }
}
