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
async fn a_run_whose_task_panics_fails_with_the_reason_and_does_not_go_on() {
    let dir = tempfile::tempdir().unwrap();
    let (executor, _events) = agent(dir.path());
    let process = start(&executor, dir.path()).await;
    let panic = tokio::spawn(async { panic!("an index is out of bounds") }).await.unwrap_err();
    let result = executor.shared.end_after(launch(&[]).execution, panic.into_panic()).await;
    let reason = "a bug in the agent: an index is out of bounds";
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
