//! Moves the secrets of a pod into a Secret, since more people may read pods: [`Split`].
//!
//! A container gets each of its secrets as a variable. Its command, arguments and other variables
//! refer to that as `$(NAME)`, which the kubelet replaces without searching the value again.

use std::collections::BTreeMap;

use cronclave_jobs::executors::{PodSettings, secret_refs};
use serde_json::{Value, json};

use super::status::all;
use crate::run_values::Marked;
use crate::secrets::Known;

/// Prefix of the variables with secrets.
const VARIABLE: &str = "CRONCLAVE_POD_SECRET_";

/// A pod, and the Secret to which it refers.
pub(super) struct Split {
    pub(super) pod: Value,
    /// `None` if the pod needs none.
    pub(super) secret: Option<Value>,
    /// Whether the pod still has a secret, in a field that cannot refer to a Secret.
    pub(super) shows_secret: bool,
}

impl Split {
    /// Fills in the values and secrets of a pod. The Secret gets the name `name`.
    pub(super) fn of(
        settings: &PodSettings,
        marked: &Marked<'_>,
        known: &Known,
        name: &str,
    ) -> Self {
        let (text, random) = (settings.pod.to_string(), rand::random::<u128>());
        // Until the texts are escaped, a random mark stands for each secret.
        let secrets = secret_refs::names(&text).filter(|name| known.get(name).is_some());
        let marks: BTreeMap<&str, String> =
            secrets.map(|name| (name, format!("<{random}{name}>"))).collect();
        let (mut plain, mut hidden) = (settings.clone(), settings.clone());
        plain.fill(&|name| marked.get(name));
        hidden.fill(&|name| marks.get(name).map(String::as_str).or_else(|| marked.get(name)));
        let (mut pod, mut data) = (plain.pod, BTreeMap::new());
        for (container, with_marks) in containers(&mut pod).zip(containers(&mut hidden.pod)) {
            let mut variables = Vec::new();
            for (at, (secret, mark)) in marks.iter().enumerate() {
                let (key, mut is_used) = (format!("{VARIABLE}{at}"), false);
                for text in texts(with_marks).into_iter().filter(|text| text.contains(mark)) {
                    (*text, is_used) = (text.replace(mark, &format!("$({key})")), true);
                }
                if is_used {
                    let source = json!({ "secretKeyRef": { "name": name, "key": key } });
                    variables.push(json!({ "name": key, "valueFrom": source }));
                    data.insert(key, known.get(secret));
                }
            }
            if !variables.is_empty() {
                let pairs = texts(container).into_iter().zip(texts(with_marks));
                pairs.for_each(|(text, without_secret)| text.clone_from(without_secret));
                // A variable can only refer to earlier ones.
                variables.extend(all(&container["env"]).cloned());
                container["env"] = variables.into();
            }
        }
        let secret = json!({ "metadata": { "name": name }, "immutable": true, "stringData": data });
        let shows_secret = hidden.pod.to_string().contains(&random.to_string());
        Self { pod, secret: (!data.is_empty()).then_some(secret), shows_secret }
    }
}

fn containers(pod: &mut Value) -> impl Iterator<Item = &mut Value> {
    let fields = pod["spec"].as_object_mut().into_iter().flatten();
    let lists = fields.filter(|(key, _)| matches!(key.as_str(), "containers" | "initContainers"));
    lists.filter_map(|(_, list)| list.as_array_mut()).flatten()
}

/// Returns the texts of a container in which the kubelet inserts variables from a Secret.
fn texts(container: &mut Value) -> Vec<&mut String> {
    let mut texts = Vec::new();
    for (key, list) in container.as_object_mut().into_iter().flatten() {
        for entry in list.as_array_mut().into_iter().flatten() {
            let text = match key.as_str() {
                "command" | "args" => Some(entry),
                "env" => entry.get_mut("value"),
                _ => None,
            };
            if let Some(Value::String(text)) = text {
                texts.push(text);
            }
        }
    }
    texts
}
