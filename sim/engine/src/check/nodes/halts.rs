//! The checker `halts`: a node halts or panics only because of a fault of its machine, and no peer
//! sends invalid messages.

use cronclave_core::node::io::Event;

use crate::check::exemptions::Exemption;
use crate::check::setup::Setup;
use crate::check::violations::{Count, Judge, Verdict};

#[derive(Debug)]
pub(crate) struct Halts {
    count: Count,
    /// Number of rejected messages of peers.
    pub(crate) rejected: usize,
}

impl Halts {
    pub(crate) fn new() -> Self {
        Self { count: Count::new("halts"), rejected: 0 }
    }

    pub(crate) fn on_boot(&mut self, judge: &mut Judge) {
        // A node that runs has not halted so far.
        self.count.check(judge, true, String::new);
    }

    pub(crate) fn on_halt(
        &mut self,
        judge: &mut Judge,
        host: usize,
        reason: &str,
        is_excused: bool,
    ) {
        self.count.check(judge, is_excused, || format!("n{} halts: {reason}", host + 1));
    }

    /// `excuse` is the fault for which the node on `host` may reject a message of this peer.
    pub(crate) fn on_event(
        &mut self,
        judge: &mut Judge,
        setup: &Setup,
        host: usize,
        event: &Event,
        excuse: Option<Exemption>,
    ) {
        if let Event::Rejected { peer, reason } = event {
            self.rejected += 1;
            self.count.check(
                judge,
                !setup.forbids_rejections || excuse.is_some_and(|it| it.allows(true)),
                || format!("n{} rejects a message of {peer:?}: {reason}", host + 1),
            );
        }
    }

    pub(crate) fn verdict(&self, judge: &Judge) -> Verdict {
        self.count.verdict(judge)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_halt_without_an_excuse_is_found() {
        let (mut judge, mut halts) = (Judge::default(), Halts::new());
        halts.on_boot(&mut judge);
        halts.on_halt(&mut judge, 1, "a sync failed", true);
        assert!(halts.verdict(&judge).is_green());
        halts.on_halt(&mut judge, 1, "a bug", false);
        assert_eq!(halts.verdict(&judge).violations, ["at 0.000000: n2 halts: a bug"]);
    }

    #[test]
    fn a_rejection_counts_as_the_run_says() {
        let rejected = Event::Rejected { peer: None, reason: "odd".to_owned() };
        let (mut judge, mut halts) = (Judge::default(), Halts::new());
        halts.on_event(&mut judge, &Setup::default(), 0, &rejected, None);
        assert!(halts.verdict(&judge).is_green());
        let strict = Setup { forbids_rejections: true, ..Setup::default() };
        halts.on_event(&mut judge, &strict, 0, &rejected, None);
        assert_eq!(halts.verdict(&judge).violations.len(), 1);
        assert_eq!(halts.rejected, 2);
    }
}
