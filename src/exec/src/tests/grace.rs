//! Tests of the setting `kill_grace` with processes.

use super::*;

/// A command that takes longer than [`KILL_GRACE`] to clean up after SIGTERM.
const SLOW: &str = "trap 'sleep 2.5; echo clean; exit' TERM; touch $READY; sleep 60 & wait";

/// A command that ignores SIGTERM.
const DEAF: &str = "trap '' TERM; touch $READY; sleep 60";

/// Starts a command, and waits until it has created the file `$READY`.
async fn started(command: &str, more: &[(&str, &str)]) -> (Executor, mpsc::Receiver<ExecEvent>) {
    let dir = tempfile::tempdir().unwrap();
    let ready = dir.path().join("ready");
    let env = format!("READY={}", ready.display());
    let (executor, events) = executor();
    let config = [("command", command), ("shell", "true"), ("env", env.as_str())];
    executor.launch(launch(&[&config, more].concat()));
    let deadline = Instant::now() + Duration::from_secs(30);
    while !ready.exists() {
        assert!(Instant::now() < deadline, "it does not begin");
        sleep(Duration::from_millis(10)).await;
    }
    (executor, events)
}

/// Returns the result of an execution that ends long before its command or grace period would.
async fn soon(events: mpsc::Receiver<ExecEvent>) -> RunResult {
    timeout(Duration::from_secs(30), finished(events)).await.expect("it ends in time").0
}

#[tokio::test]
async fn timeout_sends_sigterm_only_with_kill_grace() {
    let with = started(SLOW, &[("timeout", "2s"), ("kill_grace", "90s")]).await;
    let without = started(SLOW, &[("timeout", "2s")]).await;
    let (with, without) = (soon(with.1).await, soon(without.1).await);
    assert!(with.output.ends_with("clean\n"), "{with:?}");
    assert_eq!((with.outcome, with.reason.as_str()), (Outcome::Failed, "timeout after 2s"));
    assert_eq!((without.output.as_str(), without.exit_code), ("", None));
}

#[tokio::test]
async fn cancel_waits_for_all_processes_even_if_they_are_stopped_or_detached() {
    let all = ["sh -c \"$1\" & wait", "setsid sh -c \"$1\" & wait"].map(|start| async move {
        let slow = SLOW.replace("touch $READY;", "(sleep 0.5; touch $READY) &");
        let slow = slow.replace("wait", "kill -STOP $$; wait");
        let command = format!("set -- '{}'; {start}", slow.replace('\'', "\""));
        let (executor, events) = started(&command, &[("kill_grace", "90s")]).await;
        executor.kill(launch(&[]).execution, "enough".to_owned());
        let result = soon(events).await;
        assert!(result.reason == "enough" && result.output.ends_with("clean\n"), "{result:?}");
    });
    futures_util::future::join_all(all).await;
}

#[tokio::test]
async fn process_is_killed_when_its_grace_is_over() {
    let (executor, events) = started(DEAF, &[("kill_grace", "3s")]).await;
    let asked = Instant::now();
    executor.kill(launch(&[]).execution, "enough".to_owned());
    assert_eq!(soon(events).await.exit_code, None);
    assert!(asked.elapsed() >= Duration::from_secs(3));
}

#[tokio::test]
async fn memory_stays_limited_during_the_grace() {
    let command = "trap 'head -c 30000000 /dev/zero | tail -c 30000000 | sleep 60' TERM; \
                   touch $READY; sleep 60 & wait";
    let (executor, events) = started(command, &[("kill_grace", "90s"), ("mem_limit", "16M")]).await;
    executor.kill(launch(&[]).execution, "enough".to_owned());
    assert_eq!(soon(events).await.reason, "enough");
}

#[tokio::test]
async fn stop_of_the_node_cuts_a_running_grace_short() {
    let (executor, events) = started(DEAF, &[("kill_grace", "90s")]).await;
    executor.kill(launch(&[]).execution, "enough".to_owned());
    sleep(Duration::from_millis(100)).await;
    executor.kill(launch(&[]).execution, NODE_STOPPED.to_owned());
    assert_eq!(soon(events).await.reason, "enough");
}
