//! Tests of the ends of pods with a lease.

use super::*;

/// The pod of an API whose kubelet takes the whole grace period, and then removes the pod at once.
#[derive(Default)]
struct Deaf {
    pod: Value,
    /// The time of the first deletion, and its grace period.
    deleted: Option<(Instant, Duration)>,
    is_forced: bool,
}

impl Deaf {
    fn answer(&mut self, method: &Method, uri: &Uri, body: &[u8]) -> Response {
        let query = uri.query().unwrap_or_default();
        if method == Method::POST {
            self.pod = serde_json::from_slice(body).unwrap();
            self.pod["metadata"]["resourceVersion"] = json!("5");
            self.pod["spec"]["nodeName"] = json!("a");
            self.pod["status"] = json!({ "containerStatuses": [status("job", None)] });
        } else if method == Method::DELETE {
            let secs =
                query.strip_prefix("gracePeriodSeconds=").map_or(30, |it| it.parse().unwrap());
            self.deleted.get_or_insert((Instant::now(), Duration::from_secs(secs)));
        } else if query.contains("watch=1&resourceVersion=5&") {
            let code = (!self.is_forced).then_some(137);
            self.pod["status"]["containerStatuses"][0] = status("job", code);
            return format!("{}\n", json!({ "type": "DELETED", "object": self.pod }))
                .into_response();
        } else if uri.path().ends_with("/log") {
            return "".into_response();
        }
        let is_gone =
            self.is_forced || self.deleted.is_some_and(|(at, grace)| at.elapsed() > grace);
        answer((!is_gone).then(|| self.pod.clone()))
    }
}

/// Starts a pod with a lease that nobody renews, and waits until it runs.
async fn started(
    dir: &Path,
    lease_secs: u64,
    manifest: &Value,
) -> (Arc<Mutex<Deaf>>, Executor, mpsc::Receiver<ExecEvent>) {
    let deaf = Arc::<Mutex<Deaf>>::default();
    let state = Arc::clone(&deaf);
    let api = move |method: Method, uri: Uri, body: Bytes| async move {
        state.lock().unwrap().answer(&method, &uri, &body)
    };
    let api = secret_stores::serve(Router::new().fallback(api)).await;
    let (executor, mut events) = agent(&(api, server(dir).await.1));
    let spec = launch(&[("pod", &manifest.to_string())]);
    executor.launch(leased(LaunchSpec { executor: "kubernetes".to_owned(), ..spec }, lease_secs));
    assert!(matches!(events.recv().await, Some(ExecEvent::Started { .. })));
    (deaf, executor, events)
}

#[tokio::test]
async fn a_pod_is_deleted_so_early_that_its_grace_period_and_its_hook_end_with_its_lease() {
    let container = json!({ "name": "job", "lifecycle": { "preStop": {} } });
    let manifest = json!({ "containers": [container], "terminationGracePeriodSeconds": 600 });
    let dir = tempfile::tempdir().unwrap();
    let (deaf, _executor, events) = started(dir.path(), 10, &manifest).await;
    let (result, _) = finished(events).await;
    assert_eq!(result.reason, "no leader has renewed its lease of 10s for 5s");
    let Deaf { pod, deleted, .. } = &*deaf.lock().unwrap();
    assert_eq!(pod["spec"]["terminationGracePeriodSeconds"], 3, "it also counts for an eviction");
    let (at, grace) = deleted.unwrap();
    assert!(grace.as_secs() == 3 && at.elapsed() > grace, "the run has outlived its pod");
}

#[tokio::test]
async fn a_pod_that_was_deleted_by_force_keeps_its_run_open_until_it_is_given_up() {
    let (dir, manifest) =
        (tempfile::tempdir().unwrap(), json!({ "containers": [{ "name": "job" }] }));
    let (deaf, executor, events) = started(dir.path(), 600, &manifest).await;
    deaf.lock().unwrap().is_forced = true;
    let result = given_up(&executor, events).await;
    assert_eq!(result.outcome, Outcome::Lost);
    assert!(result.reason.ends_with("(deleted by force) may still be running"), "{result:?}");
}
