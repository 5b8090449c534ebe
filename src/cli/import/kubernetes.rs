//! Converts CronJobs of Kubernetes to jobs.
//!
//! By default they still run as pods, with their whole pod template. Or the command of the
//! container runs as a process on a node, without the container's image, volumes and secrets. The
//! notes of a job list what it loses by that, and a CronJob that needs more than a process is left
//! out.

use std::collections::BTreeMap;

use serde_json::{Value, json};

use super::decode;
use super::found::{Found, is_variable, quoted, targets};

/// Default of Kubernetes for `backoffLimit`: how often a failed job is retried.
const BACKOFF_LIMIT: u64 = 6;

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
    let (mut notes, mut refusal) = (differences(run, way), wrong_type(spec, run));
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
        "schedule": spec["schedule"],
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
    let mut labels: BTreeMap<String, Value> = meta["labels"]
        .as_object()
        .into_iter()
        .flatten()
        .map(|(k, v)| (k.clone(), v.clone()))
        .collect();
    labels.extend(meta["namespace"].as_str().map(|name| ("namespace".to_owned(), json!(name))));
    if !labels.is_empty() {
        job["metadata"] = json!(labels);
    }
    let (executor, mut config) = match way {
        Way::Pods => {
            let mut config = BTreeMap::from([("pod", run["template"].clone())]);
            config.extend(meta["namespace"].as_str().map(|name| ("namespace", json!(name))));
            ("kubernetes", config)
        }
        Way::Processes => {
            let config = process(pod, if has_deadline { retries(run) } else { 0 }, &mut notes);
            ("shell", config.map_err(|why| refusal = Some(why)).unwrap_or_default())
        }
    };
    config.extend(secs(&run["activeDeadlineSeconds"]).map(|limit| ("timeout", json!(limit))));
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
    Found { job, notes, other_name, runs, refusal }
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

/// Returns notes on the settings of a Job of Kubernetes that work differently here, the most
/// important first.
fn differences(run: &Value, way: Way) -> Vec<String> {
    let mut notes = Vec::new();
    for field in ["completions", "parallelism"] {
        let count = run[field].as_u64().filter(|count| *count != 1);
        notes.extend(count.map(|count| format!("runs once, in spite of {field}: {count}")));
    }
    if run["completionMode"] == "Indexed" {
        notes.push("JOB_COMPLETION_INDEX is not set".to_owned());
    }
    if way == Way::Pods && run["activeDeadlineSeconds"].is_u64() && retries(run) > 0 {
        notes.push("is not retried, so that it ends within activeDeadlineSeconds".to_owned());
    }
    for field in ["podFailurePolicy", "successPolicy", "backoffLimitPerIndex"] {
        notes.extend((!run[field].is_null()).then(|| format!("{field} has no effect")));
    }
    notes
}

/// Returns the settings of a process that runs the command of the only container, and itself
/// repeats it up to `retries` times.
fn process(
    pod: &Value,
    retries: u64,
    notes: &mut Vec<String>,
) -> Result<BTreeMap<&'static str, Value>, String> {
    let mut command = command(pod, notes)?;
    if retries > 0 {
        command = format!(
            "left={retries} pause=10; until ({command}); do code=$?; \
             [ $((left -= 1)) -ge 0 ] || exit $code; \
             sleep $pause; pause=$((pause < 180 ? pause * 2 : 360)); done"
        );
    }
    let mut config = BTreeMap::from([("shell", json!("true")), ("command", json!(command))]);
    let limit = pod["activeDeadlineSeconds"].as_u64();
    config.extend(limit.map(|secs| ("timeout", json!(format!("{secs}s")))));
    let container = &pod["containers"][0];
    config.extend(container["workingDir"].as_str().map(|dir| ("cwd", json!(dir))));
    let limits = &container["resources"]["limits"];
    config.extend(memory(&limits["memory"]).map(|max| ("mem_limit", json!(max))));
    let processors = &limits["cpu"];
    let number = processors.as_f64().map(|number| number.to_string());
    let processors = processors.as_str().map(str::to_owned).or(number);
    config.extend(processors.map(|max| ("cpu_limit", json!(max))));
    Ok(config)
}

/// Returns the command of the only container and its variables, as text for a shell.
fn command(pod: &Value, notes: &mut Vec<String>) -> Result<String, String> {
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
            notes.push(format!(
                "the variable {name} is not set, because its value comes from Kubernetes"
            ));
            continue;
        }
        let value = expand(&word(&variable["value"]), &known, &mut room)?;
        match is_variable(name) {
            true => text.push_str(&format!("export {name}={}; ", quoted(&value))),
            false => {
                notes.push(format!("the variable {name} is not set: a shell rejects its name"))
            }
        }
        known.push((name.to_owned(), value));
    }
    if container["envFrom"].as_array().is_some_and(|all| !all.is_empty()) {
        notes.push("variables of envFrom are not set".to_owned());
    }
    if container["volumeMounts"].as_array().is_some_and(|all| !all.is_empty()) {
        notes.push("its volumes are missing".to_owned());
    }
    let image = container["image"].as_str().unwrap_or("an image");
    notes.push(format!("runs on the node, not in {image}"));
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
        let [Found { job, notes, .. }] = found.as_slice() else { panic!("one job") };
        let spec = cronclave_core::jobs::json::parse_job(
            job.to_string().as_bytes(),
            &cronclave_core::jobs::valid::check_schedule,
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
        assert!(notes.iter().any(|note| note.contains("PW is not set")), "{notes:?}");
    }

    #[test]
    fn a_cron_job_goes_on_as_the_pod_that_it_was() {
        let list = json!({ "kind": "CronJobList", "items": [manifest()] });
        let found = jobs(vec![list], Way::Pods, &["cluster=a".to_owned()]);
        let [Found { job, notes, .. }] = found.as_slice() else { panic!("one job") };
        assert_eq!(
            notes.as_slice(),
            ["is not retried, so that it ends within activeDeadlineSeconds"]
        );
        let spec = cronclave_core::jobs::json::parse_job(
            job.to_string().as_bytes(),
            &cronclave_core::jobs::valid::check_schedule,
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
    fn work_that_is_not_done_is_noted_first() {
        let mut manifest = manifest();
        manifest["spec"]["timeZone"].take();
        let run = &mut manifest["spec"]["jobTemplate"]["spec"];
        (run["completions"], run["activeDeadlineSeconds"]) = (json!(5), Value::Null);
        let found = job(&manifest, Way::Processes, &[]);
        assert_eq!(found.notes[0], "runs once, in spite of completions: 5");
        assert_eq!(found.job["retries"], 2);
        assert_eq!(memory(&json!("1.5Gi")).unwrap(), "1610612736");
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
