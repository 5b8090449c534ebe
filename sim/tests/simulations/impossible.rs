//! The checkers of the cluster can fail: each of these plans asks the impossible, or has a fault
//! around its nodes that an ordinary build can plant.

use cronclave_sim_engine::run::{Look, World, run};

/// Checks the first violation of the plan with these lines, which are separated by semicolons.
fn fails(lines: &str, checker: &str, text: &str) {
    let plan = format!("plan 1\n{}", lines.replace("; ", "\n")).parse().expect("the plan is valid");
    let report = run(&plan, World::Heap, Look::default());
    let found = report.violation().expect(lines);
    assert!(found.checker == checker && found.text.contains(text), "{lines}: {found:?}");
}

/// A node that restarts does nothing for 40 seconds.
const STALLS: &str = "mutant slow-to-return; clients 0";

#[test]
fn each_time_bound_is_enforced() {
    let (alone, restart) = ("servers 1; agents 0", "t=3 kill n1; t=3.5 restart n1");
    fails(&format!("{STALLS}; {restart}; t=30 end"), "resumption", "n1 does not catch up");
    fails(&format!("{STALLS}; {alone}; {restart}; t=30 end"), "resumption", "no leader is elected");
    let slow = format!("{STALLS}; {alone}; {restart}; t=3.5 disk n1 slow=10; t=40 end");
    fails(&slow, "slow commits", "n1 keep no leader and commit nothing for 10.8s");
    let busy = "clients 0; turn 60000..70000us; t=6 mark; t=6 kill @0 reset; t=8 end";
    fails(busy, "failover", "no server leads 100ms after");
    fails(&format!("{alone}; clients 2; work 60000; t=20 end"), "promptness", "is answered after");
    // With bulk jobs, neither `promptness` nor the later stages of `resumption` apply.
    let unanswered = format!("mutant no-acknowledgements; {alone}; stock 1; t=30 end");
    fails(&unanswered, "service", "n1 has failed each write");
    let job = r#"{"lease":"5s","tags":{"pool":"agents:1"},"schedule":"@manually"}"#;
    let crawls = "servers 1; stock 1; clients 0; turn 1500000..1600000us";
    let run = format!("{crawls}; t=12 ask n1 save a {job}; t=18 ask n1 run a; t=40 end");
    fails(&run, "service", "is claimed, but does not start");
}

#[test]
fn checkers_of_machines_and_links_report_through_their_view() {
    let agent = format!("{STALLS}; servers 1; OPTIONS; t=3 kill n2; t=3.5 restart n2; t=40 end");
    fails(&agent.replace("OPTIONS", "dial-out 1"), "dialling out", "n2 has not found the leader");
    // With lost packets, `resumption` does not wait for a session.
    let watched = agent.replace("OPTIONS", "operator true; stock 1; loss 1");
    fails(&watched, "reports", "n1 does not list n2 as alive");
    let spare = "t=3 restart n5; t=3.001 kill n5; t=3.002 restart n5";
    let joins = format!("{STALLS}; spares 1; stock 1; loss 1; {spare}; t=35 end");
    fails(&joins, "voter changes", "gives no vote to a server that is well");
    fails("mutant early-completion; t=4 end", "protocol", "that is not synced");
    let copy = "spares 1; clients 0; t=4 copy n4 n5; t=4 kill n4 reset; t=14 end";
    fails(copy, "copies", "accepts the copy of n4");
    let loss = "mutant old-identity; clients 1; t=4 lose n2 log; t=5 restart n2; t=8 end";
    fails(loss, "lost files", "n2 starts under its old id");
}
