//! An agent with supervisors of other versions, and with one that hangs.

use std::path::Path;
use std::time::Duration;

use cronclave_base::codec::encode;
use cronclave_base::id::{Boot, LogIndex};
use cronclave_base::time::Mono;
use cronclave_jobs::model::execution::{Outcome, RunResult};
use cronclave_schedule::id::{ExecutionId, JobName};
use cronclave_scheduler::dispatch::launch::LaunchSpec;
use cronclave_scheduler::dispatch::lease::LeaseRequest;
use serde::Serialize;
use tokio::net::UnixListener;
use tokio::runtime::Handle;
use tokio::sync::mpsc;
use tokio::time::{Instant, pause, resume};

use super::folder::{Access, Folder, SOCKET};
use super::host::Connection;
use super::protocol::{Active, Greeting, Hello, Order, Report, VERSION, split};
use crate::{ExecEvent, Executor, KeepLimits, Supervision, Terms, failed};

const RUN: ExecutionId = ExecutionId { claim: LogIndex(7), slot: 1 };

/// Starts an agent that takes [`RUN`] over. The test is its supervisor, and sends `greeting`.
async fn adopt(
    dir: &Path,
    greeting: &impl Serialize,
) -> (Executor, mpsc::Receiver<ExecEvent>, Connection) {
    let supervision = Supervision { folder: dir.join("supervisors"), ..Supervision::default() };
    let folder = Folder::create(&supervision.folder).unwrap();
    let listener = UnixListener::bind(folder.path("a", SOCKET)).unwrap();
    folder.save_access("a", &Access { key: "key".to_owned(), process: None }).unwrap();
    let greet = async {
        let mut agent = split(listener.accept().await.unwrap().0);
        assert_eq!(agent.0.hello().await.unwrap().key, "key");
        agent.1.send(greeting);
        agent
    };
    let (sender, events) = mpsc::channel(16);
    let outputs = (dir.join("outputs"), KeepLimits { bytes: 0, age: Duration::ZERO });
    let allowed = crate::Allowed { executors: ["shell".to_owned()].into(), ..Default::default() };
    // With the default name, its clean-up would kill the processes of other tests.
    let terms = Terms { allowed, agent: dir.display().to_string(), ..Terms::default() };
    let start = Executor::supervised(sender, Handle::current(), terms, outputs, supervision);
    let (executor, agent) = tokio::join!(start, greet);
    executor.take_over(RUN);
    (executor, events, agent)
}

fn greeting(version: u32) -> Greeting {
    Greeting { version, running: vec![(RUN, Active::default())], ended: Vec::new() }
}

async fn result(events: &mut mpsc::Receiver<ExecEvent>) -> RunResult {
    let Some(ExecEvent::Finished { execution: RUN, result }) = events.recv().await else {
        panic!("the next event is not the end of the run");
    };
    result
}

#[tokio::test]
async fn unknown_fields_and_reports_of_a_later_supervisor_are_ignored() {
    #[derive(Serialize)]
    struct Later {
        version: u32,
        running: Vec<(ExecutionId, Active)>,
        ended: Vec<ExecutionId>,
        more: &'static str,
    }
    let dir = tempfile::tempdir().unwrap();
    let Greeting { version, running, ended } = greeting(VERSION);
    let later = Later { version, running, ended, more: "unknown" };
    let (_executor, mut events, (_inbox, outbox, _)) = adopt(dir.path(), &later).await;
    // A variant is written as its index and its fields.
    outbox.send(&(99_u32, "unknown"));
    outbox.send(&Report::Finished(RUN, failed("its own reason".to_owned())));
    assert_eq!(result(&mut events).await.reason, "its own reason");
}

#[tokio::test]
async fn runs_of_a_supervisor_with_a_newer_protocol_are_lost() {
    let dir = tempfile::tempdir().unwrap();
    let (_executor, mut events, _agent) = adopt(dir.path(), &greeting(VERSION + 1)).await;
    assert_eq!(result(&mut events).await.outcome, Outcome::Lost);
    assert_eq!(std::fs::read_dir(dir.path().join("supervisors")).unwrap().count(), 0);
}

#[tokio::test]
async fn runs_of_a_supervisor_are_lost_a_minute_after_its_last_answer() {
    let dir = tempfile::tempdir().unwrap();
    let (executor, mut events, (mut inbox, outbox, _)) =
        adopt(dir.path(), &greeting(VERSION)).await;
    pause();
    let mut answers = 0;
    while answers < 10 {
        if matches!(inbox.next().await.unwrap(), Order::Ping) {
            outbox.send(&Report::Pong);
            answers += 1;
        }
    }
    assert_eq!(executor.running(), 1);
    let since = Instant::now();
    while inbox.next::<Order>().await.is_some() {}
    assert!((50..=80).contains(&since.elapsed().as_secs()), "{:?}", since.elapsed());
    resume();
    let result = result(&mut events).await;
    assert_eq!(result.outcome, Outcome::Lost);
    assert_eq!(result.reason, "its supervisor ended while it ran");
}

/// Starts an agent whose supervisors run as tasks.
async fn agent(dir: &Path, boot: Boot) -> (Executor, mpsc::Receiver<ExecEvent>) {
    let allowed = crate::Allowed { executors: ["shell".to_owned()].into(), ..Default::default() };
    let terms = Terms { allowed, agent: dir.display().to_string(), ..Terms::default() };
    let supervision = Supervision {
        is_on: true,
        folder: dir.join("supervisors"),
        boot: Some(boot),
        in_process: Some(std::sync::Arc::new(vec![terms.clone(); 2].into())),
        ..Supervision::default()
    };
    let (sender, events) = mpsc::channel(16);
    let outputs = (dir.join("outputs"), KeepLimits { bytes: 0, age: Duration::ZERO });
    (Executor::supervised(sender, Handle::current(), terms, outputs, supervision).await, events)
}

#[tokio::test]
async fn only_a_supervisor_that_can_start_no_more_proves_that_a_run_never_started() {
    let (dir, copy) = (tempfile::tempdir().unwrap(), tempfile::tempdir().unwrap());
    let file = |dir: &Path| dir.join("supervisors/node.starts");
    let id = |slot| ExecutionId { slot, ..RUN };
    let (first, mut events) = agent(dir.path(), Boot(3)).await;
    let mut run = async |slot| {
        let spec = crate::tests::launch(&[("command", "true")]);
        first.launch(LaunchSpec { execution: id(slot), ..spec });
        while !matches!(events.recv().await.unwrap(), ExecEvent::Finished { .. }) {}
        first.release(id(slot));
    };
    run(1).await;
    // The agent goes on after the end of its first supervisor.
    first.close().await;
    assert!(file(dir.path()).exists());
    run(2).await;
    // This is all that a volume can have while a supervisor takes executions.
    std::fs::create_dir(copy.path().join("supervisors")).unwrap();
    let _ = std::fs::copy(file(dir.path()), file(copy.path()));
    assert_eq!(agent(copy.path(), Boot(4)).await.0.earlier_starts(), None);
    first.close().await;
    let record = agent(dir.path(), Boot(4)).await.0.earlier_starts().unwrap();
    assert_eq!([1, 2, 3].map(|slot| record.lacks(id(slot))), [false, false, true]);
}

#[tokio::test]
async fn a_node_without_a_usable_folder_claims_no_leases_and_names_the_cause() {
    let dir = tempfile::tempdir().unwrap();
    assert!(agent(dir.path(), Boot(1)).await.0.enforces_leases());
    let folder = dir.path().join("supervisors");
    std::fs::remove_dir(&folder)
        .and_then(|()| std::os::unix::fs::symlink("none", &folder))
        .unwrap();
    let (executor, mut events) = agent(dir.path(), Boot(2)).await;
    assert!(!executor.enforces_leases());
    executor.launch(crate::tests::leased(crate::tests::launch(&[("command", "true")]), 600));
    let reason = result(&mut events).await.reason;
    assert!(reason.contains("/supervisors: No such file or directory"), "{reason}");
}

/// Supervisors of released versions use these bytes. A message may only grow at its end: then add
/// the new bytes here, and give the new field a default.
#[test]
fn messages_keep_their_bytes() {
    let (grace, age) = (Some(Duration::from_secs(3)), Duration::from_secs(4));
    let active = Active { job: Some(JobName::new("a").unwrap()), grace, group: Some(5), age };
    let result = RunResult { exit_code: Some(3), output: "o".to_owned(), ..failed("r".to_owned()) };
    let orders = [
        Order::Kill(RUN, "r".to_owned()),
        Order::Hurry,
        Order::Release(RUN),
        Order::Rescan([RUN].into()),
        Order::RenewLimits,
        Order::LogLevel("l".to_owned()),
        Order::Stop,
        Order::Ping,
    ];
    let reports = [
        Report::Started(RUN, Some(5)),
        Report::Finished(RUN, result),
        Report::Log("l".into()),
        Report::Untaken(2),
        Report::Pong,
    ];
    let all = [
        encode(&Hello { version: 1, key: "k".to_owned() }),
        encode(&Greeting { version: 1, running: vec![(RUN, active)], ended: vec![RUN] }),
        encode(&orders),
        encode(&reports),
        encode(&Order::Renew(RUN, LeaseRequest::new(Boot(2), Mono::from_micros(3)))),
    ];
    let expected = [
        "82000301016b",
        "82001601010207010c01016101020300010a02040001020701",
        "8200020207010172030502070106010207010708016c090a",
        "820000020701010a01020701090301720106016f000003016c040205",
        "82000b020701020203",
    ];
    assert_eq!(all.map(|bytes| format!("{bytes:x}")), expected);
}
