//! Tests of requests for the output of executions.

use super::*;
use crate::dispatch::output::{Answer, Patience, Position, Question};
use crate::node::io::Reader;

fn ask(bench: &mut Bench, node: NodeId) -> RequestId {
    let execution = ExecutionId { claim: LogIndex(7), slot: 0 };
    let (from, patience) = (Position::Byte(0), Patience::Waits);
    bench.ask(Request::Output { node, question: Question { execution, from, patience } })
}

#[test]
fn a_question_has_one_answer_in_time() {
    let mut bench = Bench::start();
    let me = bench.node.id();
    let first = ask(&mut bench, me);
    let reader = bench.readers.pop().expect("the driver is asked");
    assert!(!bench.replies.contains_key(&first), "the answer may take a while");
    let other = Reader { number: reader.number + 1, ..reader };
    for reader in [other, reader, reader] {
        bench.input(Input::OutputRead { reader, answer: Answer::Absent });
    }
    assert!(matches!(bench.replies.remove(&first), Some(Reply::Output(Answer::Absent))));
    let silent = ask(&mut bench, me);
    bench.pass(REQUEST_TIMEOUT);
    let late = RequestError::OutputUnavailable("its node n1 does not answer".to_owned());
    assert_eq!(bench.error(silent), Some(late));
    let stranger = ask(&mut bench, NodeId(9));
    let error = bench.error(stranger).expect("it is answered at once");
    assert!(error.to_string().ends_with("does not exist any more"), "{error}");
}

#[test]
fn a_server_that_stops_answers_its_readers() {
    let mut bench = Bench::start();
    let me = bench.node.id();
    let open = ask(&mut bench, me);
    bench.input(Input::Shutdown { drain: Duration::ZERO });
    assert_eq!(bench.error(open), Some(RequestError::Stopping));
}

#[test]
fn readers_beyond_the_limit_are_refused() {
    let mut bench = Bench::start();
    let me = bench.node.id();
    let refused = (0..1_000).find_map(|_| {
        let id = ask(&mut bench, me);
        bench.error(id)
    });
    assert!(matches!(refused, Some(RequestError::Busy(_))));
}
