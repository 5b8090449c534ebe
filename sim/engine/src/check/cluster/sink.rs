//! The only output of a checker: [`Sink`].

use std::collections::BTreeMap;

use cronclave_core::time::Mono;

use super::view::View;
use crate::check::Violation;
use crate::check::coverage::Situation;
use crate::plan::RECOVERY;

/// The result of some rules: what a server has done against the first one that is broken.
pub(super) type Ruling = Result<(), &'static str>;

pub(super) fn require(holds: bool, violation: &'static str) -> Ruling {
    if holds { Ok(()) } else { Err(violation) }
}

/// Collects the comparisons, violations and situations that checkers report.
#[derive(Debug, Default)]
pub(crate) struct Sink {
    /// The time of the present check, counted from the start of the run.
    at: Mono,
    /// Whether the cluster is lost on purpose. Then only the checker of its recovery is heard.
    is_in_disaster: bool,
    compared: BTreeMap<&'static str, u64>,
    failed: Vec<Violation>,
    situations: Vec<Situation>,
}

impl Sink {
    /// Prepares for the reports of a check at the time `at`.
    pub(crate) fn begin(&mut self, at: Mono, is_in_disaster: bool) {
        (self.at, self.is_in_disaster) = (at, is_in_disaster);
    }

    /// Counts comparisons. A checker without any has proven nothing.
    pub(crate) fn compared(&mut self, checker: &'static str, count: u64) {
        *self.compared.entry(checker).or_default() += count;
    }

    /// Records a violation.
    pub(crate) fn violated(&mut self, checker: &'static str, text: &str) {
        if !self.is_in_disaster || checker == RECOVERY {
            self.failed.push(Violation { checker, at: self.at, text: text.to_owned() });
        }
    }

    /// Records that the run has reached a situation.
    pub(super) fn note(&mut self, situation: Situation) {
        self.situations.push(situation);
    }

    /// Records a ruling about the server on `host`, if its disk is known.
    pub(super) fn rule_on(
        &mut self,
        view: &View<'_>,
        checker: &'static str,
        host: usize,
        ruling: Ruling,
        details: impl FnOnce() -> String,
    ) {
        self.compared(checker, 1);
        if let Err(violation) = ruling
            && view.log.follows_log_of(host)
        {
            self.violated(checker, &format!("n{} {violation} ({:.300})", host + 1, details()));
        }
    }

    /// Removes the situations that were noted since the last call.
    pub(crate) fn take_situations(&mut self) -> Vec<Situation> {
        std::mem::take(&mut self.situations)
    }

    pub(crate) fn failed(&self) -> &[Violation] {
        &self.failed
    }

    pub(crate) fn comparisons(&self) -> impl Iterator<Item = (&'static str, u64)> {
        self.compared.iter().map(|(&checker, &count)| (checker, count))
    }
}
