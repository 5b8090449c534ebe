//! Tests that need the API server and the controllers of Kubernetes: `make test-kubernetes`.

use cronclave_providers::kube::KubeError;

use super::*;

/// A script that exits with 0 on SIGTERM.
const POLITE: &str = "trap 'echo stopped; exit 0' TERM; echo half; sleep 300 & wait";

/// The cluster, with a pod that stands for an agent of the chart.
struct Real {
    admin: Kube,
    /// The address of the API, and the service account in that pod.
    server: (String, PathBuf),
    /// The path of that pod.
    agent: String,
    _dir: tempfile::TempDir,
}

fn path(kind: &str) -> String {
    format!("/api/v1/namespaces/jobs/{kind}")
}

fn container(name: &str, script: &str) -> Value {
    json!({ "name": name, "image": "none", "command": ["sh", "-c", script] })
}

fn name(object: &Value) -> &str {
    object["metadata"]["name"].as_str().unwrap()
}

impl Real {
    async fn new() -> Self {
        let place = std::env::var("CRONCLAVE_TEST_KUBERNETES").expect("make test-kubernetes");
        let (api, account) = place.split_once(' ').unwrap();
        let (account, dir) = (Path::new(account), tempfile::tempdir().unwrap());
        let admin = Kube::at(api.to_owned(), account.with_file_name("admin"));
        let spec = json!({ "serviceAccountName": "cron", "containers": [container("a", POLITE)] });
        let pod = json!({ "metadata": { "generateName": "agent-" }, "spec": spec });
        let pod = admin.ask(Method::POST, &path("pods"), Some(&pod)).await.unwrap();
        let bound = json!({ "apiVersion": "v1", "kind": "Pod", "name": name(&pod) });
        let wish = json!({ "spec": { "boundObjectRef": bound } });
        let token = admin.ask(Method::POST, &path("serviceaccounts/cron/token"), Some(&wish)).await;
        let token = token.unwrap()["status"]["token"].take();
        fs::write(dir.path().join("token"), token.as_str().unwrap()).unwrap();
        for file in ["ca.crt", "namespace"] {
            fs::copy(account.join(file), dir.path().join(file)).unwrap();
        }
        let (server, agent) = ((api.to_owned(), dir.path().to_owned()), path("pods/") + name(&pod));
        Self { admin, server, agent, _dir: dir }
    }

    fn launch(&self, namespace: &str, pod: &Value) -> (Executor, mpsc::Receiver<ExecEvent>) {
        let kube = Kube::at(self.server.0.clone(), self.server.1.clone());
        let config = [("pod", &*pod.to_string()), ("namespace", namespace), ("timeout", "2m")];
        launch_with_secret(Pods::new(kube, &self.agent), &config)
    }

    /// Waits until `find` returns something for the object at `path`, which is null if it is gone.
    async fn until<T>(&self, path: &str, find: impl Fn(Value) -> Option<T>) -> T {
        for _ in 0..600 {
            let object = match self.admin.ask(Method::GET, path, None).await {
                Err(KubeError::Refused { status: StatusCode::NOT_FOUND, .. }) => Value::Null,
                found => found.unwrap(),
            };
            if let Some(found) = find(object) {
                return found;
            }
            sleep(Duration::from_millis(100)).await;
        }
        panic!("waited in vain for {path}");
    }

    /// Waits for a running pod with this label. Returns its path and the pod.
    async fn running(&self, namespace: &str, label: &str) -> (String, Value) {
        let pods = format!("/api/v1/namespaces/{namespace}/pods");
        let query = format!("{pods}?labelSelector={label}&fieldSelector=status.phase=Running");
        let pod = self.until(&query, |list| list["items"].get(0).cloned()).await;
        (format!("{pods}/{}", name(&pod)), pod)
    }

    async fn gone(&self, path: &str) {
        self.until(path, |object| object.is_null().then_some(())).await;
    }
}

fn labelled(label: &str, mut spec: Value) -> Value {
    spec["restartPolicy"] = json!("Never");
    json!({ "metadata": { "labels": { label: "1" } }, "spec": spec })
}

#[tokio::test]
#[ignore = "longer: make soak"]
async fn a_run_ends_as_a_job_of_kubernetes_with_the_same_pod() {
    let real = Real::new().await;
    let only = |script| json!({ "containers": [container("job", script)] });
    let (mut late, mut unprepared) = (only(POLITE), only("true"));
    late["activeDeadlineSeconds"] = json!(3);
    unprepared["initContainers"] = json!([container("migrate", "echo no table; exit 2")]);
    for (case, spec, reason, output) in [
        ("success", only("echo done"), "", "done\n"),
        ("failure", only("exit 3"), "exit code 3", ""),
        ("init", unprepared, "init container migrate: exit code 2", "no table\n"),
        ("deadline", late, "Kubernetes has ended the pod: DeadlineExceeded", "stopped\n"),
        ("eviction", only(POLITE), "the pod was deleted: EvictionByEvictionAPI", "stopped\n"),
        ("deletion", only(POLITE), "the pod was deleted", "stopped\n"),
        ("force", only(POLITE), "the pod was deleted", ""),
    ] {
        let (jobs, twin) = ("/apis/batch/v1/namespaces/jobs/jobs", format!("{case}-twin"));
        let job = json!({ "backoffLimit": 0, "template": labelled(&twin, spec.clone()) });
        let job = json!({ "metadata": { "name": case }, "spec": job });
        real.admin.ask(Method::POST, jobs, Some(&job)).await.unwrap();
        let (_executor, events) = real.launch("jobs", &labelled(case, spec));
        for label in [case, &twin] {
            let (method, below) = match case {
                "eviction" => (Method::POST, "/eviction"),
                "deletion" => (Method::DELETE, ""),
                "force" => (Method::DELETE, "?gracePeriodSeconds=0"),
                _ => break,
            };
            let (path, pod) = real.running("jobs", label).await;
            let metadata = json!({ "name": name(&pod) });
            let eviction =
                json!({ "apiVersion": "policy/v1", "kind": "Eviction", "metadata": metadata });
            let body = (case == "eviction").then_some(&eviction);
            real.admin.ask(method, &(path + below), body).await.unwrap();
        }
        let result = finished(events).await.0;
        let count =
            |job: Value| ["succeeded", "failed"].into_iter().find(|it| job["status"][it] == 1);
        let verdict = real.until(&format!("{jobs}/{case}"), count).await;
        assert_eq!(
            result.outcome == Outcome::Succeeded,
            verdict == "succeeded",
            "{case} {result:?}"
        );
        assert!(result.reason.starts_with(reason), "{case} {result:?}");
        assert!(result.output.contains(output), "{case} {result:?}");
    }
}

#[tokio::test]
#[ignore = "longer: make soak"]
async fn a_run_with_a_lease_outlives_its_pod_unless_it_is_given_up() {
    let real = Real::new().await;
    for (case, query) in [("leased", ""), ("leased-force", "?gracePeriodSeconds=0")] {
        let pod = labelled(case, json!({ "containers": [container("job", POLITE)] })).to_string();
        let (executor, mut events) = agent(&real.server);
        let spec = LaunchSpec { executor: "kubernetes".to_owned(), ..launch(&[("pod", &pod)]) };
        executor.launch(leased(spec, 600));
        assert!(matches!(events.recv().await, Some(ExecEvent::Started { .. })));
        let (path, pod) = real.running("jobs", case).await;
        assert_eq!(pod["spec"]["terminationGracePeriodSeconds"], 2);
        real.admin.ask(Method::DELETE, &(path + query), None).await.unwrap();
        if query.is_empty() {
            assert_eq!(finished(events).await.0.reason, "the pod was deleted (exit code 0)");
        } else {
            let reason = given_up(&executor, events).await.reason;
            assert!(reason.ends_with("(deleted by force) may still be running"), "{reason}");
        }
    }
}

#[tokio::test]
#[ignore = "longer: make soak"]
async fn a_secret_arrives_unchanged_with_and_without_the_permission_for_secrets() {
    let real = Real::new().await;
    let mut job = container("job", r#"echo "$0 $A" | tr a-z A-Z"#);
    job["args"] = json!(["$${secret:db}"]);
    job["env"] = json!([{ "name": "A", "value": "$(x ${secret:db})" }]);
    for namespace in ["jobs", "only-pods"] {
        let (_executor, events) = real.launch(namespace, &json!({ "containers": [job] }));
        let result = finished(events).await.0;
        assert_eq!(
            result.output,
            format!("${SECRET} $(x {SECRET})\n").to_uppercase(),
            "{result:?}"
        );
    }
}

#[tokio::test]
#[ignore = "longer: make soak"]
async fn pods_and_secrets_go_with_the_pod_of_their_agent() {
    let real = Real::new().await;
    let spec = json!({ "containers": [container("job", "sleep 300 # ${secret:db}")] });
    let _runs = ["jobs", "only-pods"].map(|it| real.launch(it, &labelled("left", spec.clone())));
    let (near, pod) = real.running("jobs", "left").await;
    let far = real.running("only-pods", "left").await.0;
    assert!(!pod.to_string().contains("hunter"), "{pod}");
    let secret = path("secrets/") + name(&pod);
    real.admin.ask(Method::GET, &secret, None).await.unwrap();
    let run_another_agent = async || {
        let (other, pod) = (Real::new().await, json!({ "containers": [container("a", "true")] }));
        let (_executor, events) = other.launch("only-pods", &pod);
        assert_eq!(finished(events).await.0.outcome, Outcome::Succeeded);
    };
    run_another_agent().await;
    real.admin.ask(Method::DELETE, &real.agent, None).await.unwrap();
    real.gone(&near).await;
    real.gone(&secret).await;
    let pod = real.admin.ask(Method::GET, &far, None).await.unwrap();
    assert!(pod["metadata"]["deletionTimestamp"].is_null());
    run_another_agent().await;
    real.gone(&far).await;
}
