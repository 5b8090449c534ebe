//! Tests of the stop of a server.

use super::*;

/// Runs the node once, while its disk writes nothing.
fn turn(bench: &mut Bench) {
    bench.node.run(bench.now);
    while let Some(output) = bench.node.poll_output() {
        bench.perform(output);
    }
}

#[test]
fn a_server_that_stops_does_not_say_of_a_proposed_write_that_it_was_not_carried_out() {
    for (is_proposed, expected) in [(false, RequestError::Stopping), (true, RequestError::Unknown)]
    {
        let mut bench = Bench::start();
        let id = RequestId(99);
        let request = Request::Write(Write::PutJob(spec("a")));
        bench.node.push(bench.now, Input::Request { id, request });
        if is_proposed {
            bench.node.run(bench.now);
        }
        bench.node.push(bench.now, Input::Shutdown { drain: Duration::ZERO });
        turn(&mut bench);
        assert_eq!(bench.error(id), Some(expected));
    }
}

#[test]
fn a_stopping_server_answers_clients_until_what_runs_has_ended() {
    let mut bench = Bench::start();
    bench.write(Write::PutJob(spec("a")));
    bench.write(Write::RunJob(name("a")));
    let execution = bench.launched.pop_front().unwrap();
    bench.input(Input::Shutdown { drain: Duration::MAX });
    bench.pass(Duration::from_secs(7_200));
    assert!(matches!(bench.write(Write::PutJob(spec("b"))), Reply::Written(_)));
    let read = bench.ask(Request::Read(Consistency::Linearizable));
    let Some(Reply::View(view)) = bench.replies.remove(&read) else { panic!("no view") };
    assert!(view.state.job(&name("b")).is_some());
    let status = bench.ask(Request::Status);
    let Some(Reply::Status(status)) = bench.replies.remove(&status) else { panic!("no status") };
    assert!(status.is_stopping && status.is_leader && status.running == 1, "{status:?}");
    assert!(!bench.has_stopped);
    bench.finish(execution, 9);
    assert!(bench.has_stopped && bench.killed.is_empty());
}

#[test]
fn a_server_that_leaves_waits_for_what_runs_as_one_that_stops() {
    for (leave_drain, is_killed) in [(Duration::MAX, false), (Duration::from_secs(60), true)] {
        let mut bench = Bench::start();
        bench.node.set_policy(Policy { leave_drain, ..Policy::default() });
        bench.write(Write::PutJob(spec("a")));
        bench.write(Write::RunJob(name("a")));
        let execution = bench.launched.pop_front().unwrap();
        let id = bench.ask(Request::Leave);
        assert!(matches!(bench.replies.remove(&id), Some(Reply::Left)));
        let late = bench.ask(Request::Read(Consistency::Stale));
        assert_eq!(bench.error(late), Some(RequestError::Stopping), "it is no server any more");
        bench.pass(Duration::from_secs(59));
        assert!(!bench.has_stopped && bench.killed.is_empty());
        bench.pass(Duration::from_secs(1));
        assert_eq!(!bench.killed.is_empty(), is_killed);
        bench.finish(execution, 9);
        bench.pass(Duration::from_secs(2));
        assert!(bench.has_stopped);
    }
}

#[test]
fn a_server_waits_for_its_disk_before_it_ends() {
    let mut bench = Bench::start();
    let request = Request::Write(Write::PutJob(spec("a")));
    bench.node.push(bench.now, Input::Request { id: RequestId(99), request });
    turn(&mut bench);
    assert_eq!(bench.writes.len(), 1);
    bench.node.push(bench.now, Input::Shutdown { drain: Duration::ZERO });
    for _ in 0..10 {
        turn(&mut bench);
        bench.now.mono = bench.now.mono + Duration::from_secs(1);
    }
    assert!(!bench.has_stopped, "what was proposed is not on the disk yet");
    bench.settle();
    assert!(bench.has_stopped);
}

#[test]
fn whoever_waits_for_rows_is_refused_when_the_last_run_of_a_stopping_server_ends() {
    let mut bench = Bench::start();
    bench.write(Write::PutJob(spec("a")));
    bench.write(Write::RunJob(name("a")));
    let execution = bench.launched.pop_front().unwrap();
    bench.input(Input::Shutdown { drain: Duration::MAX });
    let read = bench.read("a", Consistency::Stale);
    assert_eq!(bench.error(read), None);
    bench.finish(execution, 9);
    assert_eq!(bench.error(read), Some(RequestError::Stopping));
}

#[test]
fn a_stop_runs_what_is_being_journaled_unless_no_time_is_left() {
    for (drain, launches) in [(Duration::MAX, 1), (Duration::from_secs(5), 1), (Duration::ZERO, 0)]
    {
        let mut bench = Bench::start();
        bench.write(Write::PutJob(spec("a")));
        let request = Request::Write(Write::RunJob(name("a")));
        bench.node.push(bench.now, Input::Request { id: RequestId(99), request });
        turn(&mut bench);
        while !bench.node.agent.has_unreported() {
            let (write, records) = bench.writes.pop_front().unwrap();
            bench.disk.write(&records, None).unwrap();
            bench.disk.finish();
            bench.node.push(bench.now, Input::Persisted { write });
            turn(&mut bench);
        }
        assert!(bench.launched.is_empty(), "the order is accepted, and not synced yet");
        bench.node.push(bench.now, Input::Shutdown { drain });
        turn(&mut bench);
        bench.settle();
        assert_eq!(bench.launched.len(), launches, "{drain:?}");
        if let Some(execution) = bench.launched.pop_front() {
            assert!(!bench.has_stopped);
            bench.finish(execution, 9);
        }
        assert!(bench.has_stopped && bench.killed.is_empty());
    }
}

#[test]
fn a_node_outputs_nothing_after_its_halt() {
    let mut bench = Bench::start();
    bench.node.push(bench.now, Input::DiskFailed { reason: "I/O error".to_owned() });
    bench.node.push(bench.now, Input::Request { id: RequestId(99), request: Request::Status });
    bench.node.run(bench.now);
    let outputs = Vec::from_iter(std::iter::from_fn(|| bench.node.poll_output()));
    assert!(matches!(outputs[..], [Output::Halt { .. }]), "{outputs:?}");
}
