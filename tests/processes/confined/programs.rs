//! What ordinary programs expect of the sandbox.

use std::os::unix::process::CommandExt as _;
use std::process::Command;

use super::*;

/// Returns whether the account of a node can have mounts of its own.
fn has_mounts(cluster: &Cluster) -> bool {
    let mut command = Command::new("unshare");
    if let Some(id) = cluster.nodes[0].account {
        command.uid(id).gid(id).arg("--map-root-user");
    }
    is_root() && command.args(["--mount", "true"]).output().is_ok_and(|it| it.status.success())
}

fn replace_files_in_etc(as_root: bool) {
    let mut cluster = careless(as_root, &[]);
    let (etc, own) = (cluster.path("etc"), cluster.path("etc/cronclave"));
    fs::create_dir_all(&own).expect("the directory is ours");
    let replace = |name: &str, text: &str| {
        let new = etc.join("new");
        fs::write(&new, text).and_then(|()| fs::rename(&new, etc.join(name))).expect("it is ours");
    };
    replace("cronclave/node.yml", "region: hidden\n");
    replace("cronclave/ca.pem", "public\n");
    replace("resolv.conf", "old\n");
    let flags = [("config", &own.join("node.yml")), ("allow-confined", &etc)];
    cluster.nodes[0].args.extend(flags.map(|(flag, path)| format!("--{flag}={}", path.display())));
    // A relative `cwd` of a job must not lead behind the cover.
    symlink(cluster.nodes[0].dir.join("data"), own.join("data")).expect("the directory is ours");
    cluster.nodes[0].dir = own.clone();
    cluster.spawn(0);
    cluster.settle(1, 0);
    token(&cluster, "ada", "admin");
    if !has_mounts(&cluster) || is_unsupported(&run(&cluster, &confined(script("a", "true")))) {
        return skip("it needs root, Landlock and namespaces");
    }
    let began = etc.join("began");
    fs::write(&began, "").expect("the directory is ours");
    fs::set_permissions(&began, Permissions::from_mode(0o666)).expect("the file is ours");
    let command = format!(
        "echo > ../began; while grep -q old ../resolv.conf; do sleep 0.1; done\n\
         cat ../resolv.conf ca.pem; cat node.yml {0}/node.yml /proc/{1}/cwd/node.yml 2>/dev/null\n\
         true",
        own.display(),
        cluster.pid(0)
    );
    let config = json!({ "shell": "true", "command": command, "cwd": ".", "timeout": "5m" });
    cluster.put_job(0, &confined(job("b", "shell", &config)));
    send(&cluster, Method::POST, "/v1/jobs/b/run", &json!({}));
    wait("its start", || fs::read(&began).ok()?.pop());
    replace("cronclave/node.yml", "region: secret\n");
    replace("resolv.conf", "new\n");
    wait("its end", || cluster.rows(0, "b")?.pop().filter(|row| row.has_ended()));
    let all = send(&cluster, Method::GET, "/v1/jobs/b/executions", &Value::Null);
    assert_eq!(all[0]["output"], "new\npublic\n", "{all}");
}

#[test]
fn running_job_reads_a_replaced_file_but_not_the_replaced_settings() {
    [true, false].into_iter().for_each(replace_files_in_etc);
}

#[test]
fn job_has_shared_memory_of_its_own_and_a_refusal_names_the_sandbox() {
    let cluster = server(false, &[]);
    let ran = run(&cluster, &confined(script("a", "ls /var/tmp")));
    if !has_mounts(&cluster) || is_unsupported(&ran) {
        return skip("it needs root, Landlock and namespaces");
    }
    assert!(ran["reason"].as_str().unwrap().contains("the job is confined"), "{ran}");
    let ran = run(&cluster, &confined(script("a", "exit 3")));
    assert!(!ran["reason"].as_str().unwrap().contains("confined"), "{ran}");
    let _of_others = tempfile::NamedTempFile::new_in("/dev/shm").unwrap();
    let command = "touch /dev/shm/a && ln /dev/shm/a /dev/shm/b && ls /dev/shm";
    let ran = run(&cluster, &confined(script("a", command)));
    assert_eq!(ran["output"], "a\nb\n", "{ran}");
}

#[test]
fn steps_on_the_same_node_share_their_files_until_the_last_has_succeeded() {
    let cluster = server(false, &[]);
    if is_unsupported(&run(&cluster, &confined(script("a", "true")))) {
        return skip("it needs Landlock, and an account without sockets of its own");
    }
    let shell = |command: &str| json!({ "shell": "true", "command": command });
    let steps = json!([
        { "name": "a", "results": ["file"],
          "executor_config": shell("echo file=$(mktemp) > $CRONCLAVE_RESULT") },
        { "name": "apart", "parents": "a", "executor_config": shell("! cat ${result:a.file}") },
        { "name": "each", "parents": "apart", "same_node_as": "a", "for_each": [1, 2], "at_once": 1,
          "executor_config": shell("cat ${result:a.file} && pwd") },
    ]);
    let flow = json!({ "name": "b", "schedule": "@manually", "executor": "steps", "steps": steps });
    cluster.put_job(0, &confined(flow));
    let ran = send(&cluster, Method::POST, "/v1/jobs/b/run?wait=60s", &json!({}));
    assert_eq!(ran["success"], true, "{ran}");
    let all = send(&cluster, Method::GET, "/v1/jobs/b/executions", &Value::Null);
    let outputs = all.as_array().unwrap().iter().filter_map(|it| it["output"].as_str());
    let dirs: Vec<_> = outputs.map(|it| Path::new(it.trim())).filter(|it| it.has_root()).collect();
    assert!(dirs.len() == 2 && !dirs[0].exists(), "{all}");
}
