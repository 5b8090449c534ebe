//! The executor `kubernetes`, which runs a pod: [`PodSettings`].

use std::collections::BTreeMap;
use std::time::Duration;

use serde_json::{Value, json};

use super::command_words::{self, Words};
use super::info::{ENVIRONMENT, ExecutorInfo, Field, MEMORY, PROCESSORS, Starts, TIMEOUT};
use super::values::{Quoted, SettingsError, memory, processors, setting, timeout, wrong};
use super::variables::environment;
use super::{kill_grace, pod_expansion, secret_refs};

pub(super) static INFO: ExecutorInfo = ExecutorInfo {
    name: "kubernetes",
    title: "Run a Kubernetes pod",
    starts: Starts::Container,
    main_setting: "image",
    fields: &[
        Field::line("image", "Image").example("postgres:16"),
        Field::text("command", "Command in the container", 3),
        TIMEOUT,
        kill_grace::FIELD,
        Field::object("pod", "Pod as JSON, instead of an image").rare(),
        Field::line("container", "Container that runs the command").rare(),
        Field::choice("wait_for", "Wait for the end of", &["container", "pod"])
            .help("With pod, all containers have to succeed, as in a Job of Kubernetes.")
            .rare(),
        Field::line("namespace", "Namespace").rare(),
        ENVIRONMENT,
        MEMORY,
        PROCESSORS,
    ],
    has_own_settings: false,
    added_to_dkron: None,
    check: PodSettings::check,
};

/// The name of the container if the job does not define a pod.
const CONTAINER: &str = "job";

/// The settings of the `kubernetes` executor.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PodSettings {
    /// The pod for the Kubernetes API, with `metadata` and `spec`. The other settings are already
    /// applied to it.
    pub pod: Value,
    /// The container to which the other settings apply.
    pub container: String,
    /// The namespace of the pod; `None` for that of the agent.
    pub namespace: Option<String>,
    /// The time after which the pod is stopped, and the job's own text for it.
    pub timeout: Option<(Duration, String)>,
}

impl PodSettings {
    /// Reads `executor_config` for a run. Unknown keys are ignored.
    ///
    /// # Errors
    /// If there is neither `image` nor `pod`, or a value is not valid.
    pub fn parse(config: &BTreeMap<String, String>) -> Result<Self, SettingsError> {
        let image = setting(config, "image");
        let mut pod = match (setting(config, "pod"), image) {
            (Some(text), _) => parsed(text)?,
            (None, Some(_)) => json!({ "spec": { "containers": [{ "name": CONTAINER }] } }),
            (None, None) => return Err(SettingsError::Missing("image")),
        };
        // Retries are an option of the job, so Kubernetes must not restart the container.
        pod["spec"]["restartPolicy"] = json!("Never");
        if let Some(grace) = setting(config, kill_grace::KEY).and_then(kill_grace::read) {
            let secs = grace.as_secs() + u64::from(grace.subsec_nanos() > 0);
            pod["spec"]["terminationGracePeriodSeconds"] = json!(secs);
        }
        let containers = pod["spec"]["containers"].as_array_mut().into_iter().flatten();
        let name = setting(config, "container");
        let mut chosen = containers.filter(|it| name.is_none_or(|name| it["name"] == name));
        let Some(container) = chosen.next() else {
            let name = name.unwrap_or_default();
            return Err(wrong("container", name, "the pod has no container of this name"));
        };
        if let Some(image) = image {
            container["image"] = json!(image);
        }
        let command = setting(config, "command").unwrap_or_default();
        // The command runs without a shell, so shell operators are ordinary characters.
        let Words { words, .. } = command_words::split(command)
            .map_err(|error| SettingsError::Words(error, Quoted::new(command)))?;
        if !words.is_empty() {
            container["command"] = words.iter().map(|it| pod_expansion::of_setting(it)).collect();
            // The arguments belong to the command that was replaced.
            container.as_object_mut().and_then(|fields| fields.remove("args"));
        }
        let variables = environment(setting(config, "env").unwrap_or_default());
        let variables = variables.iter().map(
            |(name, value)| json!({ "name": name, "value": pod_expansion::of_setting(value) }),
        );
        add_variables(container, variables);
        let processors = setting(config, "cpu_limit").map(processors).transpose()?.flatten();
        let memory = setting(config, "mem_limit").map(memory).transpose()?.flatten();
        let processors = processors.map(|thousandths| ("cpu", format!("{thousandths}m")));
        let memory = memory.map(|bytes| ("memory", bytes.to_string()));
        for (kind, limit) in processors.into_iter().chain(memory) {
            within(within(container, "resources"), "limits")[kind] = json!(limit);
        }
        Ok(Self {
            container: container["name"].as_str().unwrap_or_default().to_owned(),
            namespace: setting(config, "namespace").map(str::to_owned),
            timeout: setting(config, "timeout").map(timeout).transpose()?.flatten(),
            pod,
        })
    }

    /// Checks the `executor_config` of a job that is to be saved.
    ///
    /// # Errors
    /// If the job cannot run.
    pub fn check(config: &BTreeMap<String, String>) -> Result<(), SettingsError> {
        INFO.check_keys(config)?;
        Self::parse(config)?.awaited(config).map(drop)
    }

    /// Returns the containers that a run waits for, [`container`](Self::container) first.
    ///
    /// # Errors
    /// If `wait_for` in `config` is not valid.
    pub fn awaited(&self, config: &BTreeMap<String, String>) -> Result<Vec<String>, SettingsError> {
        let mut names = vec![self.container.clone()];
        match setting(config, "wait_for") {
            None | Some("container") => {}
            Some("pod") => {
                let all = self.pod["spec"]["containers"].as_array().into_iter().flatten();
                let all = all.filter_map(|container| container["name"].as_str());
                names.extend(all.filter(|name| *name != self.container).map(str::to_owned));
            }
            Some(text) => return Err(wrong("wait_for", text, "expected container or pod")),
        }
        Ok(names)
    }

    /// Inserts the values of secrets into all texts of the pod.
    pub fn fill<'a>(&mut self, value: &impl Fn(&str) -> Option<&'a str>) {
        fill(&mut self.pod, &mut Vec::new(), value);
    }

    /// Sets the name of the pod, and adds labels and annotations.
    pub fn identify(&mut self, name: &str, labels: &[(&str, &str)], annotations: &[(&str, &str)]) {
        let metadata = within(&mut self.pod, "metadata");
        metadata["name"] = json!(name);
        for (kind, all) in [("labels", labels), ("annotations", annotations)] {
            let known = within(metadata, kind);
            all.iter().for_each(|(key, value)| known[*key] = json!(value));
        }
    }

    /// Adds environment variables to the container. They replace others with the same names.
    pub fn add_variables(&mut self, variables: impl Iterator<Item = (impl AsRef<str>, String)>) {
        let containers = self.pod["spec"]["containers"].as_array_mut().into_iter().flatten();
        let variables = variables.map(|(name, value)| {
            json!({ "name": name.as_ref(), "value": pod_expansion::literal(&value) })
        });
        if let Some(container) = containers.into_iter().find(|it| it["name"] == self.container) {
            add_variables(container, variables);
        }
    }
}

/// Reads a pod: a manifest, the pod template of a Kubernetes job, or the content of `spec` alone.
fn parsed(text: &str) -> Result<Value, SettingsError> {
    let refuse = |cause: String| wrong("pod", text, cause);
    let mut parsed: Value = serde_json::from_str(text)
        .map_err(|error| refuse(format!("expected a pod as JSON: {error}")))?;
    let (metadata, spec) = if parsed.get("containers").is_some() {
        (Value::Null, parsed)
    } else {
        let mut part = |name| parsed.get_mut(name).map(Value::take).unwrap_or_default();
        (part("metadata"), part("spec"))
    };
    let named = |container: &Value| container["name"].as_str().is_some_and(|name| !name.is_empty());
    let containers = spec["containers"].as_array();
    if !containers.is_some_and(|all| !all.is_empty() && all.iter().all(named)) {
        return Err(refuse("expected spec.containers, each with a name".to_owned()));
    }
    Ok(json!({ "metadata": metadata, "spec": spec }))
}

/// Returns the object `key` of a value. It is created if it does not exist.
fn within<'a>(value: &'a mut Value, key: &str) -> &'a mut Value {
    let inner = &mut value[key];
    if !inner.is_object() {
        *inner = json!({});
    }
    inner
}

/// Adds variables after the existing ones. If two have the same name, Kubernetes uses the last.
fn add_variables(container: &mut Value, variables: impl Iterator<Item = Value>) {
    let mut all = container["env"].as_array().cloned().unwrap_or_default();
    all.extend(variables);
    container["env"] = Value::Array(all);
}

/// Inserts secrets into a part of a pod. `path` has the keys of the objects that lead to it.
fn fill<'a, 'p>(
    part: &'p mut Value,
    path: &mut Vec<&'p str>,
    value: &impl Fn(&str) -> Option<&'a str>,
) {
    match part {
        Value::String(text) if is_expanded(path) => *text = pod_expansion::fill(text, value),
        Value::String(text) => *text = secret_refs::fill(text, value),
        Value::Array(parts) => parts.iter_mut().for_each(|part| fill(part, path, value)),
        Value::Object(parts) => {
            for (key, part) in parts {
                path.push(key);
                fill(part, path, value);
                path.pop();
            }
        }
        Value::Null | Value::Bool(_) | Value::Number(_) => {}
    }
}

/// Returns whether the kubelet expands variables in the field of a pod with this path.
fn is_expanded(path: &[&str]) -> bool {
    let ["spec", "containers" | "initContainers", field @ ..] = path else { return false };
    matches!(
        field,
        ["command" | "args"]
            | ["env", "value"]
            | ["volumeMounts", "subPathExpr"]
            | ["livenessProbe" | "readinessProbe" | "startupProbe", "exec", "command"]
    )
}

#[cfg(test)]
mod tests {
    use super::*;

    fn read(config: &[(&str, &str)]) -> Result<PodSettings, String> {
        let config =
            config.iter().map(|&(key, value)| (key.to_owned(), value.to_owned())).collect();
        PodSettings::check(&config)
            .and_then(|()| PodSettings::parse(&config))
            .map_err(|error| error.to_string())
    }

    #[test]
    fn an_image_is_enough_for_a_pod() {
        let settings = read(&[
            ("image", "alpine:3"),
            ("command", "sh -c 'echo $A'"),
            ("env", "A=${secret:a}"),
            ("cpu_limit", "0.5"),
            ("mem_limit", "64M"),
        ]);
        let mut settings = settings.unwrap();
        settings.fill(&|name| (name == "a").then_some("\"b\""));
        settings.add_variables([("B", "c".to_owned())].into_iter());
        settings.identify("a-1", &[("l", "m")], &[]);
        let container = json!({
            "name": "job", "image": "alpine:3", "command": ["sh", "-c", "echo $A"],
            "env": [{ "name": "A", "value": "\"b\"" }, { "name": "B", "value": "c" }],
            "resources": { "limits": { "cpu": "500m", "memory": "67108864" } },
        });
        let spec = json!({ "restartPolicy": "Never", "containers": [container] });
        let metadata = json!({ "name": "a-1", "labels": { "l": "m" }, "annotations": {} });
        assert_eq!(settings.pod, json!({ "metadata": metadata, "spec": spec }));
        assert_eq!((&*settings.container, settings.namespace), ("job", None));
    }

    #[test]
    fn a_pod_is_taken_as_people_have_it() {
        let spec =
            r#"{"containers": [{"name": "a", "args": ["x"]}, {"name": "b"}], "volumes": []}"#;
        let manifest =
            format!(r#"{{"kind": "Pod", "metadata": {{"labels": {{"c": "d"}}}}, "spec": {spec}}}"#);
        let plain = read(&[("pod", spec)]).unwrap();
        let whole = read(&[("pod", &manifest), ("container", "b"), ("command", "date")]).unwrap();
        assert_eq!((&*plain.container, &*whole.container), ("a", "b"));
        assert_eq!(plain.pod["spec"]["volumes"], json!([]));
        assert_eq!(plain.pod["spec"]["containers"][0]["args"], json!(["x"]));
        assert_eq!(whole.pod["metadata"]["labels"]["c"], "d");
        assert_eq!(whole.pod["spec"]["containers"][1]["command"], json!(["date"]));
    }

    #[test]
    fn what_cannot_be_run_is_refused_with_the_reason() {
        let pod = r#"{"containers": [{"name": "a", "resources": 7}]}"#;
        for (config, error) in [
            (&[("image", " ")][..], "executor_config has no \"image\""),
            (&[("pod", "{")], "pod \"{\" is not valid: expected a pod as JSON"),
            (&[("pod", "{}")], "pod \"{}\" is not valid: expected spec.containers"),
            (&[("pod", "[]")], "pod \"[]\" is not valid: expected spec.containers"),
            (&[("pod", pod), ("container", "b")], "container \"b\" is not valid"),
            (&[("pod", pod), ("wait_for", "all")], "wait_for \"all\" is not valid"),
            (&[("image", "a"), ("command", "'")], "cannot split the command"),
            (
                &[("image", "a"), ("volumes", "b")],
                "executor_config has the unknown key \"volumes\"",
            ),
        ] {
            let found = read(config).unwrap_err();
            assert!(found.starts_with(error), "{found}");
        }
        let limited = read(&[("pod", pod), ("mem_limit", "1M")]).unwrap();
        let resources = &limited.pod["spec"]["containers"][0]["resources"];
        assert_eq!(resources, &json!({ "limits": { "memory": "1048576" } }));
    }

    #[test]
    fn dollar_signs_are_escaped_only_where_kubernetes_expands_them() {
        let pod = |text: &str, expanded: &str| {
            let container = json!({
                "name": "a", "workingDir": text, "command": [expanded], "args": [expanded],
                "env": [{ "name": "A", "value": expanded }],
                "volumeMounts": [{ "subPath": text, "subPathExpr": expanded }],
                "startupProbe": { "exec": { "command": [expanded] } },
                "lifecycle": { "preStop": { "exec": { "command": [text] } } },
            });
            let spec = json!({
                "restartPolicy": "Never", "initContainers": [container], "containers": [container],
            });
            json!({ "metadata": { "annotations": { "a": text } }, "spec": spec })
        };
        let written = pod("${secret:a}", "${secret:a}").to_string();
        let mut settings = read(&[("pod", &written)]).unwrap();
        settings.fill(&|_| Some("pa$$word"));
        assert_eq!(settings.pod, pod("pa$$word", "pa$$$$word"));

        let settings = read(&[("image", "a"), ("command", "kill $$"), ("env", "A=$$,B=$(A)")]);
        let container = &settings.unwrap().pod["spec"]["containers"][0];
        assert_eq!(container["command"], json!(["kill", "$$$$"]));
        let values = [0, 1].map(|at| &container["env"][at]["value"]);
        assert_eq!(values, ["$$$$", "$(A)"]);
    }

    #[test]
    fn kill_grace_replaces_the_grace_period_of_the_pod() {
        let pod = r#"{"containers": [{"name": "a"}], "terminationGracePeriodSeconds": 5}"#;
        for (grace, secs) in [("", 5), ("90s", 90), ("1500ms", 2), ("0s", 0)] {
            let settings = read(&[("pod", pod), ("kill_grace", grace)]).unwrap();
            assert_eq!(settings.pod["spec"]["terminationGracePeriodSeconds"], secs, "{grace}");
        }
    }
}
