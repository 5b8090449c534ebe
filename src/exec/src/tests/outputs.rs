//! Tests of reading outputs while a process runs and afterwards.

use cronclave_base::id::NodeId;
use cronclave_scheduler::dispatch::output::{Part, Patience, Position, Stage};

use super::*;

const READER: Reader = Reader { node: NodeId(1), number: 1 };

struct Bench {
    executor: Executor,
    events: mpsc::Receiver<ExecEvent>,
}

impl Bench {
    fn new(kept: Option<OutputFiles>) -> Self {
        let (sender, events) = mpsc::channel(16);
        let (runtime, terms) = (Handle::current(), Terms::default());
        let executor = match kept {
            Some(kept) => Executor::keeping(sender, runtime, terms, kept),
            None => Executor::new(sender, runtime),
        };
        Self { executor, events }
    }

    fn launch(&self, command: &str, keeps: Keeps) {
        let config = [("command", command), ("shell", "true"), ("timeout", "60s")];
        self.executor.launch(LaunchSpec { keeps, ..launch(&config) });
    }

    async fn ask(&mut self, from: Position, patience: Patience) -> Answer {
        let execution = launch(&[]).execution;
        self.executor.read(READER, Question { execution, from, patience });
        loop {
            if let ExecEvent::Output { reader, answer } = self.events.recv().await.unwrap() {
                assert_eq!(reader, READER);
                return answer;
            }
        }
    }

    async fn part(&mut self, from: u64) -> Part {
        match self.ask(Position::Byte(from), Patience::Waits).await {
            Answer::Part(part) => part,
            Answer::Absent | Answer::Busy => panic!("there is no output"),
        }
    }

    async fn start(&mut self) {
        while !matches!(self.events.recv().await.unwrap(), ExecEvent::Started { .. }) {}
    }

    async fn end(&mut self) {
        while !matches!(self.events.recv().await.unwrap(), ExecEvent::Finished { .. }) {}
    }

    /// Returns all output from `from` on, until the process has ended.
    async fn rest(&mut self, mut from: u64) -> Vec<u8> {
        let mut all = Vec::new();
        loop {
            let part = self.part(from).await;
            assert_eq!(part.from, from, "bytes are missing");
            all.extend_from_slice(&part.bytes);
            from = part.end();
            if part.stage == Stage::Ended && from >= part.written {
                return all;
            }
        }
    }
}

#[tokio::test]
async fn an_output_is_read_while_the_process_runs_and_after_it_has_ended() {
    let directory = tempfile::tempdir().unwrap();
    let go = directory.path().join("go");
    let mut bench = Bench::new(None);
    let command =
        format!("echo one; while ! [ -e {} ]; do sleep 0.01; done; echo two", go.display());
    bench.launch(&command, Keeps::Tail);
    bench.start().await;
    let first = bench.part(0).await;
    assert_eq!((&first.bytes[..], first.stage), (&b"one\n"[..], Stage::Open));
    let Answer::Part(none) = bench.ask(Position::End, Patience::AtOnce).await else {
        panic!("it runs")
    };
    assert_eq!((none.from, none.written, none.bytes.len()), (4, 4, 0));
    std::fs::write(&go, "").unwrap();
    assert_eq!(bench.rest(4).await, b"two\n");
    assert_eq!(bench.rest(0).await, b"one\ntwo\n", "who has read may read again for a while");
}

#[tokio::test]
async fn what_nobody_has_read_is_gone_with_the_process() {
    let mut bench = Bench::new(None);
    bench.launch("echo one", Keeps::Tail);
    bench.end().await;
    assert_eq!(bench.ask(Position::Byte(0), Patience::Waits).await, Answer::Absent);
}

#[tokio::test]
async fn an_output_that_is_kept_whole_is_read_from_its_first_byte() {
    let directory = tempfile::tempdir().unwrap();
    let limits = KeepLimits { bytes: 10 << 20, age: Duration::from_secs(60) };
    let dir = directory.path().join("outputs");
    let mut bench = Bench::new(Some(OutputFiles::open(dir.clone(), limits)));
    bench.launch("seq 1 300000", Keeps::Whole);
    bench.start().await;
    let all: String = (1..=300_000).map(|number| format!("{number}\n")).collect();
    assert!(bench.rest(0).await == all.as_bytes(), "it is not what was written");
    // Output that was read from memory may not be in the file yet.
    let in_files = || {
        let files = std::fs::read_dir(&dir).into_iter().flatten();
        files.map(|file| file.unwrap().metadata().unwrap().len()).sum::<u64>()
    };
    while in_files() < all.len() as u64 {
        tokio::task::yield_now().await;
    }
    let mut again = Bench::new(Some(OutputFiles::open(dir.clone(), limits)));
    assert!(again.rest(0).await == all.as_bytes(), "it is not there after a restart");
    // A short output is only in the execution history.
    bench.launch("echo short", Keeps::Whole);
    bench.end().await;
    while std::fs::read_dir(&dir).unwrap().count() > 0 {
        tokio::task::yield_now().await;
    }
}

#[tokio::test]
async fn a_process_whose_output_cannot_be_kept_runs_on() {
    let directory = tempfile::tempdir().unwrap();
    let limits = KeepLimits { bytes: 500_000, age: Duration::from_secs(60) };
    let kept = OutputFiles::open(directory.path().join("outputs"), limits);
    let mut bench = Bench::new(Some(kept));
    bench.launch("seq 1 300000", Keeps::Whole);
    loop {
        if let ExecEvent::Finished { result, .. } = bench.events.recv().await.unwrap() {
            assert_eq!(result.outcome, Outcome::Succeeded);
            assert!(result.output.ends_with("\n300000\n"));
            break;
        }
    }
    while bench.ask(Position::Byte(0), Patience::AtOnce).await != Answer::Absent {
        tokio::task::yield_now().await;
    }
}
