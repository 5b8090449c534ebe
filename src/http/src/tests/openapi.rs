//! Tests that the answers of the server match the OpenAPI document.

use std::collections::BTreeSet;

use cronclave_jobs::model::json::FIELDS;

use super::*;

#[tokio::test]
async fn each_call_is_described_with_what_it_takes_and_gives() {
    let bench = Bench::start().await;
    let api = bench.get("/v1/openapi.json").await.json();
    assert_eq!(api["openapi"], "3.1.0");
    for boolean in ["\"schema\":true", "\"items\":true"] {
        assert!(!api.to_string().contains(boolean), "generators of clients reject {boolean}");
    }
    let job = &api["paths"]["/v1/jobs"]["post"]["requestBody"]["content"]["application/json"];
    assert!(["command", "nodes"].iter().all(|it| job["schema"]["properties"][it].is_object()));
    let mut names = BTreeSet::new();
    for (path, calls) in api["paths"].as_object().unwrap() {
        for (method, call) in calls.as_object().unwrap() {
            let name = call["operationId"].as_str().unwrap();
            assert!(names.insert(name.to_owned()), "{name} stands there twice");
            let summary = call["summary"].as_str().unwrap();
            let is_short = summary.len() <= 80 && !summary.ends_with('.');
            assert!(is_short, "{method} {path}: {summary}");
            let path = path.replace(['{', '}'], "");
            // Some answers never end.
            let request = bench.request(method.to_uppercase().parse().unwrap(), &path);
            let code = request.send().await.unwrap().status().as_u16();
            assert!(!matches!(code, 405 | 500..=502), "{method} {path}: {code}");
        }
    }
    assert!(names.len() > 45, "{}", names.len());
}

#[tokio::test]
async fn the_requests_and_answers_of_the_manual_are_described() {
    let bench = Bench::start().await;
    let api = bench.get("/v1/openapi.json").await.json();
    let post = |path: &str| &api["paths"][path]["post"];
    let body = |path: &str| &post(path)["requestBody"]["content"]["application/json"]["schema"];
    let hook = post("/v1/hooks/{job}");
    assert!(hook["responses"]["204"].is_object());
    assert!(hook["requestBody"]["content"]["application/x-www-form-urlencoded"].is_object());
    for status in ["403", "409", "422"] {
        let answer = post("/v1/apply")["responses"][status].to_string();
        assert!(answer.contains("schemas/Plan") && answer.contains("schemas/Error"), "{status}");
    }
    assert_eq!(body("/v1/notifications/{name}/test")["$ref"], "#/components/schemas/NotifyBody");
    let field = |name: &str| &body("/v1/jobs")["properties"][name]["anyOf"][0];
    assert_eq!(field("schedule")["type"], json!(["string", "array"]));
    let of_run = &api["components"]["schemas"]["RunBody"]["properties"]["executor_config"];
    for map in [field("executor_config"), field("tags"), field("metadata"), of_run] {
        assert!(map.is_object() && map["additionalProperties"]["type"] != "string", "{map}");
    }
}

#[tokio::test]
async fn schemas_have_the_fields_that_answers_have() {
    let bench = Bench::start().await;
    bench.put("a", json!({ "tags": { "role": "web" }, "retry_on": "any" })).await;
    bench.ran("a", Outcome::Succeeded, "x").await;
    let api = bench.get("/v1/openapi.json").await.json();
    let fields = |schema: &str| -> BTreeSet<String> {
        let schema = &api["components"]["schemas"][schema];
        schema["properties"].as_object().unwrap().keys().cloned().collect()
    };
    for (path, schema) in
        [("/v1/jobs", "Job"), ("/v1/jobs/a/executions", "Execution"), ("/v1/members", "Member")]
    {
        let known = fields(schema);
        let shown = bench.get(path).await.json()[0].as_object().unwrap().clone();
        let unknown: Vec<&String> = shown.keys().filter(|key| !known.contains(*key)).collect();
        assert!(unknown.is_empty(), "{schema} lacks {unknown:?}");
        let needed = api["components"]["schemas"][schema]["required"].as_array().unwrap().clone();
        let missing: Vec<&Value> =
            needed.iter().filter(|key| !shown.contains_key(key.as_str().unwrap())).collect();
        assert!(missing.is_empty(), "{path} lacks {missing:?}");
    }
    let export = bench.get("/v1/export?sources=true&revisions=true").await.json();
    let shown: BTreeSet<String> = export.as_object().unwrap().keys().cloned().collect();
    assert!(shown.len() > 2 && shown.is_subset(&fields("ClusterFile")), "{shown:?}");
    let required = |schema: &str| api["components"]["schemas"][schema]["required"].clone();
    assert_eq!(required("ClusterFile"), Value::Null);
    assert_eq!(required("LimitEntry"), json!(["label", "max"]));
    // `calendar` is an alias of `calendars`, and only the latter is in answers.
    let written: BTreeSet<String> = FIELDS
        .iter()
        .filter(|field| **field != "calendar")
        .map(|field| (*field).to_owned())
        .collect();
    assert_eq!(fields("Job"), written);
}
