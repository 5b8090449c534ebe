//! Pins the reasons that are stored or sent to other versions, and then read back.

use std::time::Duration;

use crate::dispatch::agent::NODE_STOPPED;
use crate::dispatch::leader::lookups::{AWAITS_PAST, HeldByPast};
use crate::planning::plan::restore::keeps_newer_value;
use crate::state::admission::{Reason, ReasonKind};
use crate::state::run_problems::HELD_BY_PAST;

/// A stored text for each form. The tests of admission check that new texts have the same forms.
const STORED: [(&str, ReasonKind); 25] = [
    ("the cluster was paused at T", ReasonKind::Paused),
    ("jobs with the label a=b were paused at T", ReasonKind::Paused),
    ("the job was paused at T", ReasonKind::Paused),
    ("the team web was paused at T", ReasonKind::Paused),
    ("the limit of 1 run with the label a=b is reached", ReasonKind::Limit),
    ("the backoff before its retry ends at T", ReasonKind::Backoff),
    ("it needs an approval by T", ReasonKind::Approval),
    ("concurrency forbid: execution 1-0 is still open", ReasonKind::EarlierRun),
    ("execution 1-0 still runs on a1", ReasonKind::LostAttempt),
    ("the team web has reached its quota of runs per minute: 1", ReasonKind::Quota),
    ("other runs came first", ReasonKind::Queued),
    ("it waits for another job", ReasonKind::OtherJob),
    ("a lease of the old cluster may be valid until 2026-01-01T00:00:00Z", ReasonKind::OldCluster),
    ("a run of the old cluster is still active on a1", ReasonKind::OldCluster),
    ("the active runs have over 1 MiB of results", ReasonKind::ResultsFull),
    ("other nodes of its run come first (at_once)", ReasonKind::NodeTurn),
    ("its nodes have no free slots for it (max-runs)", ReasonKind::Slots),
    ("it needs 2 slots, but a1 has max-runs 1", ReasonKind::TooLarge),
    ("a1 is drained", ReasonKind::Drained),
    ("it has to run on a1, which is not available", ReasonKind::NoNode),
    ("no node is available", ReasonKind::NoNode),
    ("concurrency forbid: it was due again before it could run", ReasonKind::Superseded),
    ("misfire_max 1: only the newest late run starts", ReasonKind::Superseded),
    ("its parent a was missed, and it runs on success", ReasonKind::ParentFailed),
    ("a run has failed (pause_after_failures)", ReasonKind::FailurePause),
];

#[test]
fn stored_texts_that_are_read_back_are_unchanged() {
    for (text, kind) in STORED {
        assert_eq!(ReasonKind::of(text), Some(kind), "{text}");
        let range = format!("missed 2 times from T to U: {text}");
        assert_eq!((ReasonKind::of(&range), Reason::without_range(&range)), (Some(kind), text));
    }
    let silence = Reason::Silence(Duration::from_secs(60)).to_string();
    assert_eq!(silence, "its node did not answer for 60 s");
    assert_eq!(ReasonKind::cause_of_pause("the job is paused, since x"), Some("x"));
    assert_eq!(NODE_STOPPED, "its node was stopped");
    let awaits = "depends_on_past: the previous scheduled time has to succeed or be made up";
    assert_eq!(AWAITS_PAST, awaits);
    assert!(awaits.starts_with(HELD_BY_PAST));
    assert_eq!(HeldByPast::Open("x".to_owned()).to_string(), "depends_on_past: x");
    assert!(keeps_newer_value("it was set again after the backup, and keeps its newer value"));
}
