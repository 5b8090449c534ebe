//! A step with `is: true` or `is: false` follows what the process before it has answered.

use cronclave_core::jobs::options::steps::{Source, Step, StepRunOn};

use super::rounds::{Round, StepRecords};
use crate::check::exemptions::Exemption;

/// Checks the decision about a step in the first round. Simulated processes answer with 0 for no,
/// with 1 for yes, and with other numbers for neither.
pub(super) fn wrong_branch(round: &Round, step: &Step, records: &StepRecords) -> Option<String> {
    let [condition] = &step.conditions[..] else { return None };
    let Source::Result(giver, name) = &condition.source else { return None };
    let wanted: bool = serde_json::to_value(condition).ok()?["is"].as_str()?.parse().ok()?;
    let (giving, given) = round.named(giver)?;
    let mut parents = step.parents.iter().filter_map(|at| round.at(*at));
    let is_free = step.run_on == StepRunOn::Success
        && parents.all(|(_, it)| it.has_succeeded())
        && !records.is_blocked();
    if !is_free || !given.has_succeeded() || !given.has_exact_results() {
        return None;
    }
    let [answer] = &given.results(name)[..] else { return None };
    let holds = answer == if wanted { "1" } else { "0" };
    // A list is neither true nor false, even if one node has answered.
    let may_be_list =
        giving.for_each.is_some() || (giving.link().is_none() && round.has_many_nodes);
    let is_wrong =
        holds == records.is_skipped() && !Exemption::ResultIsList.allows(holds && may_be_list);
    is_wrong.then(|| {
        let decision = if holds { "is skipped" } else { "runs" };
        format!("{decision} with `is: {wanted}`, and {giver} has answered {answer}")
    })
}
