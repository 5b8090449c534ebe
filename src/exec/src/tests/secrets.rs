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

#[test]
fn secret_that_is_json_is_in_no_result() {
    let login = r#"{"user":"app","password":"hunter2hunter2"}"#;
    let account =
        "{\n  \"type\": \"service_account\",\n  \"private_key\": \"abcdefgh\\nijkl\"\n}\n";
    // No name tells which member is confidential.
    let terse = r#"{"u": "app", "P": "hunter2", "n": 1}"#;
    let list = format!(r#"[{terse}, {{"u": "b", "P": "other"}}]"#);
    let is_kept = |secret: &str, names: &[&str], source: &str| {
        let known = serde_json::from_value(serde_json::json!({ "s": secret })).unwrap();
        let spec = results::wanting(launch(&[]), names);
        let mut found = crate::results::Results::of(&spec).unwrap();
        match names.iter().any(|name| name.contains('/')) {
            true => found.read_response(source.as_bytes()),
            false => found.read_file(source.as_bytes()),
        }
        let result = found.given_to(succeeded(), &known);
        assert_eq!(result.results.is_empty(), result.reason.contains("a secret"), "{result:?}");
        !result.results.is_empty()
    };
    for secret in [login, account, terse, &list, r#"["one", "two"]"#] {
        let again = secret.parse::<serde_json::Value>().unwrap();
        for form in [r#"{"r": @}"#, r#"{"r": {"a": [1, @]}}"#] {
            assert!(!is_kept(secret, &["r"], &form.replace('@', secret)), "{secret} in {form}");
        }
        assert!(!is_kept(secret, &["r"], &format!("r={again}")), "{secret}");
        assert!(!is_kept(secret, &["r/a/0"], &format!(r#"{{"a": [{secret}]}}"#)), "{secret}");
        assert!(is_kept(secret, &[], r#"{"type": "service_account", "u": "app", "r": ["one"]}"#));
    }
    for (secret, source) in [(login, login), (account, account), (terse, terse), (&*list, terse)] {
        assert!(!is_kept(secret, &[], source), "{secret}");
    }
    assert!(!is_kept(login, &["r/password"], login));
    assert!(is_kept(login, &["user"], login));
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
