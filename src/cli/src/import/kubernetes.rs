//! Converts CronJobs of Kubernetes to jobs.
//!
//! By default they still run as pods, with their whole pod template. Or the command of the
//! container runs as a process on a node, without the container's image. Each field that is on
//! none of the lists below is a difference that the user has to accept.

use std::collections::BTreeMap;

use serde_json::{Value, json};

use super::decode;
use super::differences::{Differences, NO_EFFECT};
use super::found::{Found, targets};
use super::shell_text::{is_among, is_variable, quoted, variables_in};

/// Fields of a CronJob that are converted, or only say how long Kubernetes keeps ended Jobs.
const CRON_JOB_FIELDS: &str = "concurrencyPolicy failedJobsHistoryLimit jobTemplate schedule \
    startingDeadlineSeconds successfulJobsHistoryLimit suspend timeZone";

/// Fields of a Job that are converted, or only concern the bookkeeping of its controller.
const JOB_FIELDS: &str = "activeDeadlineSeconds backoffLimit manualSelector podReplacementPolicy \
    selector template ttlSecondsAfterFinished";

/// Fields of a pod that a process reproduces, or that only help Kubernetes to start it.
const POD_FIELDS: &str = "activeDeadlineSeconds automountServiceAccountToken containers dnsPolicy \
    enableServiceLinks hostIPC hostNetwork hostPID imagePullSecrets nodeSelector os overhead \
    preemptionPolicy priority priorityClassName restartPolicy schedulerName \
    terminationGracePeriodSeconds tolerations topologySpreadConstraints volumes";

/// Fields of a container that a process reproduces or does not need.
const CONTAINER_FIELDS: &str = "args command env image imagePullPolicy name ports readinessProbe \
    resizePolicy resources terminationMessagePath terminationMessagePolicy workingDir";

/// Labels that the controller of a Job adds to its pods.
const JOB_LABELS: &str = "batch.kubernetes.io/controller-uid batch.kubernetes.io/job-name \
    batch.kubernetes.io/job-completion-index controller-uid job-name";

/// Default of Kubernetes for `terminationGracePeriodSeconds`.
const GRACE_SECS: u64 = 30;

/// Default of Kubernetes for `backoffLimit`: how often a failed job is retried.
const BACKOFF_LIMIT: u64 = 6;

/// The text for a pod with a deadline, which applies to all its attempts together.
const NOT_RETRIED: &str = "is not retried, so that it ends within activeDeadlineSeconds";

/// Maximum length of a command with its variables, in bytes: the longest argument that Linux takes.
const COMMAND_LEN_MAX: usize = 128 << 10;

/// The fields by which a CronJob is told from others of the same name, as JSON pointers.
pub(super) const TRAITS: &[&str] = &["/displayname"];

/// How the imported jobs run.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Way {
    Pods,
    Processes,
}

impl Way {
    pub(super) fn of(as_processes: bool) -> Self {
        if as_processes { Self::Processes } else { Self::Pods }
    }
}

/// Reads a manifest file. Objects other than CronJobs are ignored.
///
/// # Errors
/// If `bytes` is neither YAML nor JSON, or has neither a CronJob nor a list.
pub(super) fn read(bytes: &[u8], way: Way, tags: &[String]) -> Result<Vec<Found>, String> {
    let documents = decode::documents(bytes)?;
    let has_list = documents.iter().any(|document| document["items"].is_array());
    let found = jobs(documents, way, tags);
    if found.is_empty() && !has_list {
        return Err("no object has \"kind: CronJob\"".to_owned());
    }
    Ok(found)
}

fn jobs(documents: Vec<Value>, way: Way, tags: &[String]) -> Vec<Found> {
    let mut found = Vec::new();
    for document in documents {
        match document["kind"].as_str().map(str::to_ascii_lowercase).as_deref() {
            Some("cronjob") => found.push(job(&document, way, tags)),
            Some("list") => {
                let items = document["items"].as_array().cloned().unwrap_or_default();
                found.extend(jobs(items, way, tags));
            }
            // In a CronJobList the items have no `kind` of their own.
            Some("cronjoblist") => {
                let items = document["items"].as_array().into_iter().flatten();
                found.extend(items.map(|item| job(item, way, tags)));
            }
            Some(_) | None => {}
        }
    }
    found
}

fn job(manifest: &Value, way: Way, tags: &[String]) -> Found {
    let (meta, spec) = (&manifest["metadata"], &manifest["spec"]);
    let run = &spec["jobTemplate"]["spec"];
    let pod = &run["template"]["spec"];
    let (mut notes, mut differences) = (Vec::new(), differences(manifest, way));
    let mut refusal = wrong_type(spec, run);
    // A timeout applies to one attempt, so a job with a deadline for all of them gets only one.
    let has_deadline = run["activeDeadlineSeconds"].is_u64();
    let secs = |value: &Value| value.as_u64().map(|secs| format!("{secs}s"));
    let policy = spec["concurrencyPolicy"].as_str().unwrap_or("Allow").to_ascii_lowercase();
    let own_name = meta["name"].as_str().unwrap_or_default();
    let namespace = meta["namespace"].as_str().unwrap_or("default");
    let name = own_name.replace('.', "-");
    let other_name = meta["namespace"].as_str().map(|namespace| format!("{namespace}-{name}"));
    let mut job = json!({
        "name": name,
        "displayname": format!("{namespace}/{own_name}"),
        "schedule": schedule(&spec["schedule"], &mut differences),
        "disabled": spec["suspend"].as_bool().unwrap_or(false),
        "concurrency": policy,
        "retries": if has_deadline { 0 } else { retries(run) },
        "retry_backoff": "10s",
        "retry_max_interval": "6m",
        // Of several missed runs only the latest is caught up, as in Kubernetes.
        "misfire": "latest",
    });
    if let Some(grace) = secs(&spec["startingDeadlineSeconds"]) {
        job["misfire_grace"] = json!(grace);
    }
    let mut labels = meta["labels"].as_object().cloned().unwrap_or_default();
    labels.extend(meta["namespace"].as_str().map(|name| ("namespace".to_owned(), json!(name))));
    if !labels.is_empty() {
        job["metadata"] = json!(labels);
    }
    let (executor, mut config) = match way {
        Way::Pods => ("kubernetes", pod_settings(manifest, &mut notes)),
        Way::Processes => {
            let retries = if has_deadline { retries(run) } else { 0 };
            let config = process(pod, retries, &mut notes, &mut differences);
            ("shell", config.map_err(|why| refusal = Some(why)).unwrap_or_default())
        }
    };
    // Kubernetes itself keeps the deadline of a pod.
    let limits = [Some(run), (way == Way::Processes).then_some(pod)].into_iter().flatten();
    let limit = limits.filter_map(|it| it["activeDeadlineSeconds"].as_u64()).min();
    config.extend(limit.map(|secs| ("timeout", json!(format!("{secs}s")))));
    (job["executor"], job["executor_config"]) = (json!(executor), json!(config));
    if let Some(zone) = spec["timeZone"].as_str() {
        job["timezone"] = json!(zone);
    } else {
        notes.push("uses the time zone of the cluster".to_owned());
    }
    let (selector, any) = match way {
        // Kubernetes decides where a pod runs.
        Way::Pods => (&Value::Null, "any one node creates its pods"),
        Way::Processes => (&pod["nodeSelector"], "runs on any one node"),
    };
    let (tags, is_any) = targets(selector, tags);
    notes.extend(is_any.then(|| any.to_owned()));
    job["tags"] = json!(tags);
    let image = pod["containers"][0]["image"].as_str().unwrap_or_default();
    let runs = format!("{namespace}/{own_name}: {image}");
    Found { job, notes, other_name, runs, refusal, differences }
}

/// Returns the schedule. For Kubernetes a day or weekday `*/1` is `*`, and not a restriction.
fn schedule(schedule: &Value, differences: &mut Differences) -> Value {
    let Some(text) = schedule.as_str() else { return schedule.clone() };
    let is_zone = |word: &&str| word.contains("TZ=");
    let words = Vec::from_iter(text.split_whitespace().skip_while(is_zone));
    if words.len() > 5 && !words[0].starts_with('@') {
        differences.add("schedule", "Kubernetes rejects more than five fields");
    }
    if words.len() != 5 || ![words[2], words[4]].contains(&"*/1") {
        return json!(text);
    }
    let words = text.split_whitespace().map(|word| if word == "*/1" { "*" } else { word });
    json!(words.collect::<Vec<_>>().join(" "))
}

/// Returns the settings of a pod that ends as the pod of a Job does.
fn pod_settings(manifest: &Value, notes: &mut Vec<String>) -> BTreeMap<&'static str, Value> {
    let run = &manifest["spec"]["jobTemplate"]["spec"];
    let mut config = BTreeMap::from([("pod", run["template"].clone())]);
    match manifest["metadata"]["namespace"].as_str() {
        Some(name) => config.extend([("namespace", json!(name))]),
        None => notes.push("runs in the namespace of the agent".to_owned()),
    }
    if !run["template"]["spec"]["containers"][1].is_null() {
        config.insert("wait_for", json!("pod"));
    }
    if run["activeDeadlineSeconds"].is_u64() && run["backoffLimit"].is_null() {
        notes.push(NOT_RETRIED.to_owned());
    }
    config
}

/// Returns an error for a number or a flag of the wrong type, which Kubernetes rejects too.
fn wrong_type(spec: &Value, run: &Value) -> Option<String> {
    if !spec["suspend"].is_null() && !spec["suspend"].is_boolean() {
        return Some(format!("suspend is {}: expected true or false", spec["suspend"]));
    }
    let fields = ["backoffLimit", "activeDeadlineSeconds", "completions", "parallelism"];
    let mut all =
        fields.map(|field| (run, field)).into_iter().chain([(spec, "startingDeadlineSeconds")]);
    let (of, field) = all.find(|(of, field)| !of[field].is_null() && !of[field].is_u64())?;
    Some(format!("{field} is {}: expected a whole number without quotes", of[field]))
}

/// Returns how often a Job of Kubernetes is retried.
fn retries(run: &Value) -> u64 {
    run["backoffLimit"].as_u64().unwrap_or(BACKOFF_LIMIT)
}

/// Returns the fields of a CronJob that work differently here.
fn differences(manifest: &Value, way: Way) -> Differences {
    let mut all = Differences::default();
    let template = &manifest["spec"]["jobTemplate"];
    let (mut run, pod) = (template["spec"].clone(), &template["spec"]["template"]["spec"]);
    if manifest["apiVersion"].as_str().is_some_and(|it| !it.starts_with("batch/")) {
        all.add("apiVersion", "is read as batch/v1");
    }
    if let Some(fields) = run.as_object_mut() {
        for field in ["completions", "parallelism"] {
            if fields.remove(field).is_some_and(|count| !count.is_null() && count != 1) {
                all.add(field, "each run is one pod or process here");
            }
        }
        fields.retain(|_, value| value != "NonIndexed" && value != "kubernetes.io/job-controller");
    }
    add_unknown(&manifest["spec"], CRON_JOB_FIELDS, &mut all);
    add_unknown(template, "metadata spec", &mut all);
    add_unknown(&run, JOB_FIELDS, &mut all);
    add_unknown(&run["template"], "metadata spec", &mut all);
    if way == Way::Processes {
        add_unknown(pod, POD_FIELDS, &mut all);
        add_unknown(&pod["containers"][0], CONTAINER_FIELDS, &mut all);
        return all;
    }
    if run["activeDeadlineSeconds"].is_u64() && run["backoffLimit"].as_u64() > Some(0) {
        all.add("backoffLimit", NOT_RETRIED);
    }
    let text = pod.to_string();
    for label in JOB_LABELS.split(' ').filter(|label| text.contains(&format!("['{label}']"))) {
        all.add(label, "the pod reads this label, which only the pods of a Job have");
    }
    all
}

/// Adds the fields of `object` that are set and are not in the list `known`.
fn add_unknown(object: &Value, known: &str, differences: &mut Differences) {
    let unset = [Value::Null, json!(false), json!(""), json!([]), json!({})];
    for (field, value) in object.as_object().into_iter().flatten() {
        if !is_among(field, known) && !unset.contains(value) {
            differences.add(field, NO_EFFECT);
        }
    }
}

/// Returns the settings of a process that runs the command of the only container, and itself
/// repeats it up to `retries` times.
fn process(
    pod: &Value,
    retries: u64,
    notes: &mut Vec<String>,
    differences: &mut Differences,
) -> Result<BTreeMap<&'static str, Value>, String> {
    let mut command = command(pod, notes, differences)?;
    if retries > 0 {
        command = format!(
            "left={retries} pause=10; until ({command}); do code=$?; \
             [ $((left -= 1)) -ge 0 ] || exit $code; \
             sleep $pause; pause=$((pause < 180 ? pause * 2 : 360)); done"
        );
    }
    let mut config = BTreeMap::from([("shell", json!("true")), ("command", json!(command))]);
    let grace = pod["terminationGracePeriodSeconds"].as_u64().unwrap_or(GRACE_SECS);
    config.extend((grace > 0).then(|| ("kill_grace", json!(format!("{grace}s")))));
    let container = &pod["containers"][0];
    config.extend(container["workingDir"].as_str().map(|dir| ("cwd", json!(dir))));
    let limits = &container["resources"]["limits"];
    let memory = memory(&limits["memory"]);
    let known = if memory.is_some() { "cpu memory" } else { "cpu" };
    add_unknown(limits, known, differences);
    config.extend(memory.map(|max| ("mem_limit", json!(max))));
    let processors = &limits["cpu"];
    let number = processors.as_f64().map(|number| number.to_string());
    let processors = processors.as_str().map(str::to_owned).or(number);
    config.extend(processors.map(|max| ("cpu_limit", json!(max))));
    Ok(config)
}

/// Returns the command of the only container and its variables, as text for a shell.
fn command(
    pod: &Value,
    notes: &mut Vec<String>,
    differences: &mut Differences,
) -> Result<String, String> {
    let count = |field: &str| pod[field].as_array().map_or(0, Vec::len);
    if count("containers") + count("initContainers") > 1 {
        return Err("has several containers: import it without --processes".to_owned());
    }
    let container = &pod["containers"][0];
    let words = |field: &str| {
        container[field].as_array().into_iter().flatten().map(word).collect::<Vec<_>>()
    };
    let (program, arguments) = (words("command"), words("args"));
    if program.is_empty() {
        return Err("runs what its image starts, which is not known: give it a command".to_owned());
    }
    let mut room = COMMAND_LEN_MAX;
    let mut text = String::new();
    let mut known: Vec<(String, String)> = Vec::new();
    for variable in container["env"].as_array().into_iter().flatten() {
        let Some(name) = variable["name"].as_str() else { continue };
        if variable["value"].is_null() && variable["valueFrom"].is_object() {
            differences.add(name, "not set, because the value comes from Kubernetes");
            continue;
        }
        let value = expand(&word(&variable["value"]), &known, &mut room)?;
        match is_variable(name) {
            true => text.push_str(&format!("export {name}={}; ", quoted(&value))),
            false => differences.add(name, "not set, because a shell rejects the name"),
        }
        known.push((name.to_owned(), value));
    }
    let image = container["image"].as_str().unwrap_or("an image");
    notes.push(format!("runs on the node, not in {image}"));
    if container["workingDir"].is_null() {
        notes.push("starts in the working directory of the agent".to_owned());
    }
    for name in program.iter().chain(&arguments).flat_map(|word| variables_in(word)) {
        let is_service = name.contains("_SERVICE_HOST") || name.contains("_SERVICE_PORT");
        if (is_service || name == "HOSTNAME") && !known.iter().any(|(key, _)| key == name) {
            differences.add(name, "not set, because the value comes from Kubernetes");
        }
    }
    text.push_str("exec");
    for word in program.iter().chain(&arguments) {
        text.push_str(&format!(" {}", quoted(&expand(word, &known, &mut room)?)));
    }
    Ok(text)
}

/// Returns a value as text, also if it is a number without quotes.
fn word(value: &Value) -> String {
    let other = || if value.is_null() { String::new() } else { value.to_string() };
    value.as_str().map_or_else(other, str::to_owned)
}

/// Replaces `$(NAME)` by the value of a known variable, and `$$` by a dollar sign. The length of
/// the inserted values is subtracted from `room`.
fn expand(text: &str, known: &[(String, String)], room: &mut usize) -> Result<String, String> {
    let too_long = || format!("its command and variables are longer than {COMMAND_LEN_MAX} bytes");
    let (mut rest, mut out) = (text, String::new());
    while let Some(at) = rest.find('$') {
        out.push_str(&rest[..at]);
        let behind = &rest[at + 1..];
        let named = behind.strip_prefix('(').and_then(|inner| inner.split_once(')'));
        let value = named.and_then(|(name, after)| {
            known.iter().rfind(|(key, _)| key == name).map(|(_, value)| (value, after))
        });
        rest = if let Some((value, after)) = value {
            *room = room.checked_sub(value.len()).ok_or_else(too_long)?;
            out.push_str(value);
            after
        } else {
            out.push('$');
            behind.strip_prefix('$').unwrap_or(behind)
        };
    }
    out.push_str(rest);
    Ok(out)
}

/// Converts a memory limit to bytes. Units with an `i` are powers of two, others powers of ten.
fn memory(limit: &Value) -> Option<String> {
    let text = word(limit);
    let len = text.find(|c: char| !c.is_ascii_digit() && c != '.').unwrap_or(text.len());
    let number: f64 = text[..len].parse().ok()?;
    let factor: u32 = match &text[len..] {
        "" => 1,
        "k" => 1_000,
        "M" => 1_000_000,
        "G" => 1_000_000_000,
        "Ki" => 1 << 10,
        "Mi" => 1 << 20,
        "Gi" => 1 << 30,
        _ => return None,
    };
    Some((number * f64::from(factor)).ceil().to_string())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn manifest() -> Value {
        json!({
            "apiVersion": "batch/v1", "kind": "CronJob",
            "metadata": { "name": "db.backup", "namespace": "prod", "labels": { "team": "data" } },
            "spec": {
                "schedule": "0 3 * * *", "timeZone": "Europe/Vienna", "concurrencyPolicy": "Forbid",
                "startingDeadlineSeconds": 600,
                "jobTemplate": { "spec": { "backoffLimit": 2, "activeDeadlineSeconds": 3600,
                    "template": { "spec": { "restartPolicy": "Never", "containers": [{
                        "name": "dump", "image": "postgres:16",
                        "command": ["pg_dump"], "args": ["--host", "$(HOST)", "it's"],
                        "env": [
                            { "name": "HOST", "value": "db" },
                            { "name": "PW", "valueFrom": {} }
                        ],
                        "resources": { "limits": { "memory": "256Mi", "cpu": 0.5 } },
                    }] } },
                } },
            },
        })
    }

    #[test]
    fn a_cron_job_becomes_a_job_that_says_what_it_lacks() {
        let found =
            jobs(vec![json!({ "kind": "List", "items": [manifest()] })], Way::Processes, &[]);
        let [Found { job, notes, differences, .. }] = found.as_slice() else { panic!("one job") };
        let spec = cronclave_jobs::model::json::parse_job(
            job.to_string().as_bytes(),
            &cronclave_jobs::model::valid::check_schedule,
        )
        .unwrap();
        assert_eq!((spec.name.as_str(), spec.retries), ("db-backup", 0));
        let config = &job["executor_config"];
        let command = r"(export HOST='db'; exec 'pg_dump' '--host' 'db' 'it'\''s')";
        assert!(config["command"].as_str().unwrap().contains(command), "{config}");
        assert_eq!(
            (&config["timeout"], &config["mem_limit"], &config["cpu_limit"]),
            (&json!("3600s"), &json!("268435456"), &json!("0.5"))
        );
        assert_eq!(job["metadata"], json!({ "team": "data", "namespace": "prod" }));
        assert!(notes.iter().any(|note| note.contains("postgres:16")), "{notes:?}");
        assert_eq!(Vec::from_iter(differences.names()), ["PW"]);
        assert_eq!(config["kill_grace"], "30s");
    }

    #[test]
    fn a_cron_job_goes_on_as_the_pod_that_it_was() {
        let list = json!({ "kind": "CronJobList", "items": [manifest()] });
        let found = jobs(vec![list], Way::Pods, &["cluster=a".to_owned()]);
        let [Found { job, differences, .. }] = found.as_slice() else { panic!("one job") };
        assert_eq!(Vec::from_iter(differences.names()), ["backoffLimit"]);
        let spec = cronclave_jobs::model::json::parse_job(
            job.to_string().as_bytes(),
            &cronclave_jobs::model::valid::check_schedule,
        )
        .unwrap();
        let config = &job["executor_config"];
        assert_eq!((&spec.tags["cluster"], &config["namespace"]), ("a:1", &json!("prod")));
        assert_eq!(config["pod"]["spec"]["containers"][0]["image"], "postgres:16");
        assert_eq!(config["timeout"], "3600s");
    }

    #[test]
    fn what_is_more_than_a_process_is_left_out() {
        let mut two = manifest();
        let containers = &mut two["spec"]["jobTemplate"]["spec"]["template"]["spec"]["containers"];
        let other = containers[0].clone();
        containers.as_array_mut().unwrap().push(other);
        let found = jobs(vec![two, json!({ "kind": "Service" })], Way::Processes, &[]);
        assert_eq!(found.len(), 1);
        assert_eq!(found[0].job["executor_config"].get("command"), None);
        assert!(found[0].refusal.as_ref().unwrap().starts_with("has several containers"));
    }

    #[test]
    fn all_attempts_of_a_process_share_the_deadline() {
        let mut manifest = manifest();
        let run = &mut manifest["spec"]["jobTemplate"]["spec"];
        run["template"]["spec"]["containers"][0]["command"] = json!(["sh", "-c", "echo a; exit 3"]);
        let found = job(&manifest, Way::Processes, &[]);
        let command = found.job["executor_config"]["command"].as_str().unwrap();
        let script = format!("sleep() {{ echo $1; }}; {command}");
        let output = std::process::Command::new("sh").args(["-c", &script]).output().unwrap();
        assert_eq!((output.status.code(), &*output.stdout), (Some(3), &b"a\n10\na\n20\na\n"[..]));
    }

    #[test]
    fn a_field_that_is_not_reproduced_is_a_difference() {
        let (run, pod) = ("/spec/jobTemplate/spec", "/spec/jobTemplate/spec/template/spec");
        let container = &*format!("{pod}/containers/0");
        let label = json!([{ "fieldRef": { "fieldPath": "metadata.labels['job-name']" } }]);
        for (way, place, field, value, expected) in [
            (Way::Pods, run, "completions", json!(5), "completions"),
            (Way::Pods, run, "parallelism", json!(0), "parallelism"),
            (Way::Pods, run, "parallelism", json!(1), ""),
            (Way::Pods, run, "completionMode", json!("Indexed"), "completionMode"),
            (Way::Pods, run, "completionMode", json!("NonIndexed"), ""),
            (Way::Pods, run, "suspend", json!(true), "suspend"),
            (Way::Pods, run, "concurrencyPolicy", json!("Forbid"), "concurrencyPolicy"),
            (Way::Pods, "/spec", "schedule", json!("0 0 3 * * *"), "schedule"),
            (Way::Pods, pod, "volumes", label, "job-name"),
            (Way::Pods, pod, "securityContext", json!({ "runAsUser": 7 }), ""),
            (Way::Processes, pod, "securityContext", json!({ "runAsUser": 7 }), "securityContext"),
            (Way::Processes, pod, "securityContext", json!({}), ""),
            (Way::Processes, container, "volumeMounts", json!([{}]), "volumeMounts"),
            (Way::Processes, container, "args", json!(["/a/$HOSTNAME"]), "HOSTNAME"),
        ] {
            let mut manifest = manifest();
            manifest.pointer_mut(run).unwrap()["activeDeadlineSeconds"].take();
            manifest.pointer_mut(container).unwrap()["env"].take();
            manifest.pointer_mut(place).unwrap()[field] = value;
            let found = job(&manifest, way, &[]);
            assert_eq!(String::from_iter(found.differences.names()), expected, "{field}");
            assert_eq!(found.job["retries"], 2);
        }
        assert_eq!(memory(&json!("1.5Gi")).unwrap(), "1610612736");
        assert_eq!(schedule(&json!("0 3 */1 * 1"), &mut Differences::default()), "0 3 * * 1");
    }

    #[test]
    fn a_pod_with_several_containers_is_awaited_whole() {
        let mut two = manifest();
        let pod = &mut two["spec"]["jobTemplate"]["spec"]["template"]["spec"];
        pod["containers"].as_array_mut().unwrap().push(json!({ "name": "upload" }));
        let waits = |it| job(it, Way::Pods, &[]).job["executor_config"]["wait_for"].take();
        assert_eq!([waits(&two), waits(&manifest())], [json!("pod"), Value::Null]);
    }

    #[test]
    fn slips_in_a_manifest_are_not_ignored() {
        let text = manifest().to_string().replace("CronJob", "Cronjob").replace("3600", "\"1h\"");
        let found = read(text.as_bytes(), Way::Pods, &[]).unwrap();
        assert!(found[0].refusal.as_ref().unwrap().starts_with("activeDeadlineSeconds is \"1h\""));
        assert!(read(b"kind: Job", Way::Pods, &[]).is_err());
        assert!(read(b"kind: List\nitems: []", Way::Pods, &[]).unwrap().is_empty());
    }
}
