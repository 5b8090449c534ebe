//! Tests of processes that still run after their agent was killed.

use std::path::Path;

use super::*;

/// Starts an agent with its notes in this directory. A second call stands for its restart.
fn agent(dir: &Path) -> (Executor, mpsc::Receiver<ExecEvent>) {
    let (sender, events) = mpsc::channel(16);
    let notes = Some(dir.join("running"));
    // There is no container engine at this address.
    let engine = Engine::new(Some(format!("unix://{}/none", dir.display())), String::new());
    let agent = dir.display().to_string();
    let terms = Terms { agent, notes, engine, ..Terms::default() };
    (Executor::with(sender, Handle::current(), terms, Outputs::default()), events)
}

/// Starts an execution that writes its process ID into a file, and ignores SIGTERM.
async fn start(executor: &Executor, dir: &Path) -> Pid {
    let file = dir.join("pid");
    let script = format!(
        "trap '' TERM; echo $$ > {file}.tmp; mv {file}.tmp {file}; \
                          while :; do sleep 1; done",
        file = file.display()
    );
    executor.launch(launch(&[("command", &script), ("shell", "true")]));
    let deadline = Instant::now() + Duration::from_secs(30);
    while !file.exists() {
        assert!(Instant::now() < deadline, "it does not begin");
        sleep(Duration::from_millis(10)).await;
    }
    pid_in(&std::fs::read_to_string(&file).unwrap())
}

#[tokio::test]
async fn a_run_that_outlives_its_agent_is_over_when_its_processes_are() {
    let dir = tempfile::tempdir().unwrap();
    let (killed, _events) = agent(dir.path());
    let process = start(&killed, dir.path()).await;
    let (next, events) = agent(dir.path());
    next.end_leftover(launch(&[]).execution);
    assert_eq!(next.running(), 1);
    let (result, _) = finished(events).await;
    let reason = "its node stopped while it ran, and its remaining processes were ended";
    assert_eq!((result.outcome, result.reason.as_str()), (Outcome::Lost, reason));
    assert_ended(process).await;

    let (next, events) = agent(dir.path());
    next.end_leftover(launch(&[]).execution);
    assert_eq!(finished(events).await.0.reason, "its node stopped while it ran");
}

#[tokio::test]
async fn processes_are_found_without_a_note_and_those_of_other_agents_are_left_alone() {
    let (dir, other) = (tempfile::tempdir().unwrap(), tempfile::tempdir().unwrap());
    let (killed, _events) = agent(dir.path());
    let process = start(&killed, dir.path()).await;
    let (neighbour, _events) = agent(other.path());
    let spared = start(&neighbour, other.path()).await;
    std::fs::remove_dir_all(dir.path().join("running")).unwrap();
    agent(dir.path()).0.end_unknown().await;
    assert_ended(process).await;
    assert!(nix::sys::signal::kill(spared, None).is_ok());
    neighbour.kill(launch(&[]).execution, "enough".to_owned());
    assert_ended(spared).await;
}

#[tokio::test]
async fn a_process_without_variables_is_found_by_its_note_and_an_ended_one_leaves_none() {
    let dir = tempfile::tempdir().unwrap();
    let (killed, mut events) = agent(dir.path());
    // The first start shows whether the clock can replace `/proc` for later ones.
    killed.launch(launch(&[("command", "true")]));
    while !matches!(events.recv().await.unwrap(), ExecEvent::Finished { .. }) {}
    let table = std::fs::read_dir(dir.path().join("running")).unwrap().next().unwrap().unwrap();
    let deadline = Instant::now() + Duration::from_secs(30);
    while std::fs::read(table.path()).unwrap()[32..] != [0; 32] {
        assert!(Instant::now() < deadline, "the note stays");
        sleep(Duration::from_millis(10)).await;
    }

    let file = dir.path().join("pid");
    let command = format!("env -i sh -c 'echo $$ > {}; exec sleep 60'", file.display());
    killed.launch(launch(&[("command", &command)]));
    let execution = launch(&[]).execution;
    assert_eq!(events.recv().await, Some(ExecEvent::Started { execution }));
    while !std::fs::read_to_string(&file).is_ok_and(|it| it.ends_with('\n')) {
        assert!(Instant::now() < deadline, "it does not begin");
        sleep(Duration::from_millis(10)).await;
    }
    let (next, events) = agent(dir.path());
    next.end_leftover(execution);
    let reason = "its node stopped while it ran, and its remaining processes were ended";
    assert_eq!(finished(events).await.0.reason, reason);
    assert_ended(pid_in(&std::fs::read_to_string(&file).unwrap())).await;
}

#[tokio::test]
async fn a_damaged_table_ends_no_other_process_and_the_reason_names_it() {
    let dir = tempfile::tempdir().unwrap();
    let (killed, mut events) = agent(dir.path());
    let process = start(&killed, dir.path()).await;
    let execution = launch(&[]).execution;
    assert_eq!(events.recv().await, Some(ExecEvent::Started { execution }));
    let table = std::fs::read_dir(dir.path().join("running")).unwrap().next().unwrap().unwrap();
    let mut bytes = std::fs::read(table.path()).unwrap();
    // The first slot now names another execution.
    bytes[32] ^= 1;
    std::fs::write(table.path(), bytes).unwrap();

    let reason = "its node stopped while it ran, and it may still be running: the list of \
                  processes is damaged";
    let other = ExecutionId { claim: LogIndex(execution.claim.0 ^ 1), ..execution };
    for lost in [other, execution] {
        assert!(nix::sys::signal::kill(process, None).is_ok());
        let (next, mut events) = agent(dir.path());
        next.end_leftover(lost);
        let Some(ExecEvent::Finished { result, .. }) = events.recv().await else { panic!() };
        assert_eq!((result.outcome, result.reason.as_str()), (Outcome::Lost, reason));
    }
    // It was found by its variables.
    assert_ended(process).await;
}

#[tokio::test]
async fn a_run_whose_task_panics_fails_with_the_reason_and_does_not_go_on() {
    let dir = tempfile::tempdir().unwrap();
    let (executor, _events) = agent(dir.path());
    let process = start(&executor, dir.path()).await;
    let panic = tokio::spawn(async { panic!("an index is out of bounds") }).await.unwrap_err();
    let result = executor.shared.end_after(launch(&[]).execution, panic.into_panic()).await;
    let reason =
        "a bug in the agent: an index is out of bounds, and its remaining processes were ended";
    assert_eq!((result.outcome, result.reason.as_str()), (Outcome::Failed, reason));
    assert_ended(process).await;

    let execution = ExecutionId { claim: LogIndex(8), slot: 0 };
    let task =
        executor.shared.prepare(LaunchSpec { execution, ..launch(&[]) }, None).await.unwrap();
    let outputs = &executor.shared.outputs;
    outputs.begin(&task).push(execution, outputs, b"begun\n").await;
    let panic = tokio::spawn(async { panic!("again") }).await.unwrap_err();
    assert_eq!(executor.shared.end_after(execution, panic.into_panic()).await.output, "begun\n");
}
