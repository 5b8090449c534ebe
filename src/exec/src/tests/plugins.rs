//! Tests of how plugins are found, allowed and ended. `tests/plugins/run.sh` tests the protocols.

use std::fs;
use std::os::unix::fs::PermissionsExt;

use cronclave_jobs::executors::plugins::TAG;

use super::*;

fn install(files: &[(&str, u32)], script: &str) -> (tempfile::TempDir, PluginDirs) {
    let dir = tempfile::tempdir().unwrap();
    for (name, mode) in files {
        let path = dir.path().join(format!("dkron-{name}"));
        fs::write(&path, format!("#!/bin/sh\n{script}\n")).unwrap();
        fs::set_permissions(&path, fs::Permissions::from_mode(*mode)).unwrap();
    }
    let dirs = PluginDirs(vec![dir.path().to_owned()]);
    (dir, dirs)
}

async fn run_plugin(script: &str, allowed: Allowed) -> RunResult {
    let (_dir, plugins) = install(&[("executor-own", 0o755)], script);
    let (sender, events) = mpsc::channel(16);
    let terms = Terms { plugins, allowed, ..Terms::default() };
    let executor = Executor::with(sender, Handle::current(), terms, Outputs::default());
    executor.launch(LaunchSpec { executor: "own".to_owned(), ..launch(&[]) });
    finished(events).await.0
}

#[test]
fn a_node_offers_the_programs_that_are_not_built_in() {
    let names = ["executor-a-b", "processor-slack", "executor-nats", "executor-a,b", "other"];
    let files = [&names.map(|name| (name, 0o755))[..], &[("executor-text", 0o644)]].concat();
    let (dir, dirs) = install(&files, "");
    fs::create_dir(dir.path().join("dkron-executor-d")).unwrap();
    assert_eq!(dirs.tagged(BTreeMap::new())[TAG], "executor-a-b,processor-slack");
    assert!(dirs.has("a-b") && !dirs.has("d/../dkron-other"));
}

#[tokio::test]
async fn a_plugin_that_crashes_leaves_its_last_lines_and_no_process() {
    let result = run_plugin("sleep 60 & echo $! >&2; exit 2", Allowed::default()).await;
    assert_eq!(result.reason, "the plugin own ended without an answer: exit code 2");
    assert_ended(pid_in(&result.output)).await;
}

#[tokio::test]
async fn a_plugin_of_another_protocol_is_ended() {
    let script = "echo '1|5|unix|none|grpc'; echo $$; exec sleep 60";
    let result = run_plugin(script, Allowed::default()).await;
    assert!(result.reason.ends_with("expected version 1 of the protocol"), "{result:?}");
    assert_ended(pid_in(&result.output)).await;
}

#[tokio::test]
async fn a_node_with_restrictions_has_to_name_its_plugins() {
    let list = |entry: &str| Arc::from([entry.to_owned()]);
    for allowed in [
        Allowed { users: list("nobody"), ..Allowed::default() },
        Allowed { commands: list("*"), ..Allowed::default() },
        Allowed { executors: list("shell"), ..Allowed::default() },
    ] {
        let refused = run_plugin("echo ran", allowed.clone()).await;
        assert!(refused.reason.ends_with("add it to allow-executors"), "{refused:?}");
        let named = Allowed { executors: list("own"), ..allowed };
        assert_eq!(run_plugin("echo ran", named).await.output, "ran\n");
    }
}
