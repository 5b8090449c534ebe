//! Tests of long outputs: how much of the log they use, and how a node keeps them until they are
//! acknowledged.

use super::*;

/// Returns how many bytes of local facts each segment of the log repeats.
fn repeated(bench: &Bench) -> usize {
    let recovered = bench.disk.read().unwrap().recovered;
    recovered.locals.iter().chain(&recovered.checkpoint).map(Bytes::len).sum()
}

#[test]
fn a_result_that_is_acknowledged_does_not_stay_in_the_log() {
    let mut bench = Bench::start();
    bench.write(Write::PutJob(spec("a")));
    let mut most = 0;
    for run in 0..60 {
        bench.write(Write::RunJob(name("a")));
        let execution = bench.launched.pop_front().unwrap();
        bench.finish(execution, OUTPUT_LEN_MAX);
        bench.keep();
        if run % 5 == 4 {
            most = most.max(repeated(&bench));
        }
    }
    assert!((OUTPUT_LEN_MAX..3 << 20).contains(&most), "{most}");
    // The length of the log includes the local facts, and not only Raft's records.
    let log = bench.node.raft().log_bytes;
    assert!(log > 2 * 59 * OUTPUT_LEN_MAX as u64, "{log}");
}

#[test]
fn a_node_holds_many_long_results_and_reports_them_after_a_restart() {
    const RUNS: usize = 400;
    let mut bench = Bench::start();
    bench.write(Write::PutJob(spec("a")));
    for _ in 0..RUNS {
        bench.write(Write::RunJob(name("a")));
    }
    while let Some(execution) = bench.launched.pop_front() {
        bench.finish(execution, OUTPUT_LEN_MAX);
    }
    let held = RUNS - bench.ended();
    assert!(held > 100, "the store keeps up with {held} left");
    let len = bench.node.agent.results_len();
    assert!(len > (held * OUTPUT_LEN_MAX) as u64);
    assert!(repeated(&bench) as u64 <= 2 * len + (3 << 20), "{} for {len}", repeated(&bench));
    bench.restart();
    assert_eq!(bench.node.agent.results_len(), len);
    bench.lead();
    while bench.ended() < RUNS {
        let ended = bench.ended();
        bench.keep();
        bench.pass(REPORT_EVERY);
        assert!(bench.ended() > ended, "{ended} of {RUNS}");
    }
    assert_eq!(bench.node.agent.results_len(), 0);
}
