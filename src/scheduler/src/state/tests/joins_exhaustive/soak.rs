//! The cases that take minutes.

use super::*;

#[test]
#[ignore = "longer: make soak"]
fn each_workflow_of_four_jobs_keeps_three_nights_apart() {
    assert!(explore_all(&graphs(4, &[RunOn::Success]), 3, &BOTH) > 100_000);
}
