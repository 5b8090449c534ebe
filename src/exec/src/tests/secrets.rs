//! Tests of secrets in the settings and outputs of executions.

use cronclave_net::trust::Vault;

use super::*;

/// Runs one job on a node that has a file for the secret `db`.
async fn run(vault: Option<Vault>, spec: LaunchSpec) -> RunResult {
    let dir = tempfile::tempdir().unwrap();
    std::fs::write(dir.path().join("db"), "it's \"$HOME\" `id`\r\n").unwrap();
    let secrets = Secrets { vault, dir: Some(dir.path().to_owned()) };
    let (events, receiver) = mpsc::channel(16);
    let terms = Terms { secrets, agent: rand::random::<u64>().to_string(), ..Terms::default() };
    let executor = Executor::with(events, Handle::current(), terms, Outputs::default());
    executor.launch(spec);
    finished(receiver).await.0
}

#[tokio::test]
async fn a_secret_is_one_word_for_a_shell_and_nobody_sees_it() {
    let length = "it's \"$HOME\" `id`".len();
    let measure = "f() { printf '%s ' $# ${#1}; }; ";
    for (command, shell) in [
        (format!("{measure} f ${{secret:db}}"), "true"),
        (format!("{measure} f \"${{secret:db}}\""), "true"),
        (format!("{measure} f '${{secret:db}}'"), "true"),
        ("sh -c \"printf '1 %s ' ${#0}\" '${secret:db}'".to_owned(), ""),
    ] {
        let result = run(None, launch(&[("command", &command), ("shell", shell)])).await;
        assert_eq!(result.output, format!("1 {length} "), "{command} {result:?}");
    }
    let env = ("env", "PASSWORD=${secret:db}");
    let command = "echo \"<$PASSWORD>\"; env | grep -c 'it.s'";
    let result = run(None, launch(&[("command", command), ("shell", "true"), env])).await;
    assert_eq!(result.output, "<***>\n1\n");
}

#[tokio::test]
async fn a_secret_of_the_cluster_is_opened_by_nodes_with_its_key() {
    let vault = Vault::draw();
    let secrets = BTreeMap::from([("api".to_owned(), vault.close("api", "hunter2"))]);
    let config = [("command", "test ${secret:api} = hunter2"), ("shell", "true")];
    let spec = LaunchSpec { secrets, ..launch(&config) };
    assert_eq!(run(Some(vault), spec.clone()).await.outcome, Outcome::Succeeded);
    for (vault, reason) in [
        (None, "this node does not have the key of the cluster"),
        (
            Some(Vault::draw()),
            "cannot decrypt the secret api: it was set with another encryption key",
        ),
    ] {
        let result = run(vault, spec.clone()).await;
        assert!(result.reason.contains(reason), "{result:?}");
    }
    let result = run(None, launch(&config)).await;
    assert_eq!(result.reason, "there is no secret api for this job");
}

#[tokio::test]
async fn line_of_a_secret_is_in_no_result_and_no_reason() {
    let vault = Vault::draw();
    let secrets = BTreeMap::from([("k".to_owned(), vault.close("k", "first-line\nKEY=abcdef"))]);
    let in_name = "a result with its name contains a secret";
    for (command, reason) in [
        ("echo key=first-line > $CRONCLAVE_RESULT", "the result key contains a secret"),
        ("echo KEY=abcdef > $CRONCLAVE_RESULT", in_name),
        ("echo first-line=1 > $CRONCLAVE_RESULT", in_name),
    ] {
        let spec = launch(&[("command", command), ("shell", "true"), ("env", "K=${secret:k}")]);
        let spec = results::wanting(LaunchSpec { secrets: secrets.clone(), ..spec }, &[]);
        let result = run(Some(vault.clone()), spec).await;
        assert!(result.results.is_empty() && result.reason.contains(reason), "{result:?}");
    }
    let spec = launch(&[("command", "/nowhere/first-line"), ("env", "K=${secret:k}")]);
    let result = run(Some(vault), LaunchSpec { secrets, ..spec }).await;
    assert!(result.reason.contains("/nowhere/***"), "{result:?}");
}
