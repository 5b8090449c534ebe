//! Descriptions of the API calls ([`Call`]), and the OpenAPI document that is generated from them.

use axum::handler::Handler;
use axum::http::{Method, StatusCode};
use axum::response::Response;
use axum::routing::{MethodFilter, MethodRouter};
use cronclave_formats::job_schema;
use cronclave_jobs::model::access::Rank;
use cronclave_scheduler::view::JobView;
use schemars::generate::SchemaSettings;
use schemars::transform::{ReplaceBoolSchemas, Transform};
use schemars::{JsonSchema, SchemaGenerator};
use serde_json::{Map, Value, json};

use super::error::ErrorBody;
use super::routing::{Answering, on};
use super::{Api, ApiCall};
use crate::api::access::restricted_calls::is_open_to_teams;
use crate::api::jobs::plan::Export;

/// The place of the schemas in the document.
const SCHEMAS: &str = "/components/schemas";

/// A function that returns the schema of a type.
type Schema = fn(&mut SchemaGenerator) -> Value;

fn schema<T: JsonSchema>(generator: &mut SchemaGenerator) -> Value {
    let mut schema = generator.subschema_for::<T>();
    without_booleans().transform(&mut schema);
    schema.to_value()
}

/// Writes the schema of any value as `{}`. Generators of clients reject `true`.
fn without_booleans() -> ReplaceBoolSchemas {
    let mut transform = ReplaceBoolSchemas::default();
    transform.skip_additional_properties = true;
    transform
}

/// An API call with its handler and description.
pub(super) struct Call {
    pub(super) path: &'static str,
    /// Another path for the same call. The document leaves it out.
    pub(super) alias: Option<&'static str>,
    pub(super) route: MethodRouter<Api>,
    pub(super) method: Method,
    /// The minimum role of the caller; `None` if no authentication is needed.
    pub(super) needs: Option<Rank>,
    about: &'static str,
    query: Vec<Param>,
    body: Option<Body>,
    answers: Vec<(u16, Shape)>,
}

/// The body of a call.
#[derive(Clone, Copy)]
enum Body {
    Json(Schema),
    /// JSON that can be left out.
    Optional(Schema),
    Job,
    File,
    /// Any JSON, or a form that contains it. It can be left out.
    Delivery,
}

/// The content of an answer.
#[derive(Clone, Copy)]
pub(super) enum Shape {
    Json(Schema),
    /// A JSON list, with the length of the whole list in a header.
    List(Schema),
    /// JSON, or CSV on request.
    JsonOrCsv(Schema),
    /// JSON, or the usual body of an error.
    JsonOrError(Schema),
    Text,
    Events,
    /// Metrics for Prometheus.
    Metrics,
    /// JSON values, one on each line.
    Lines,
    /// No body.
    Empty,
}

impl Call {
    pub(super) fn new(
        method: Method,
        path: &'static str,
        route: MethodRouter<Api>,
        about: &'static str,
    ) -> Self {
        let (alias, query, body, answers) = (None, Vec::new(), None, Vec::new());
        let needs = Some(if method == Method::GET { Rank::Viewer } else { Rank::Admin });
        Self { path, alias, route, method, needs, about, query, body, answers }
    }

    /// Allows the call without authentication.
    pub(super) fn by_anybody(self) -> Self {
        Self { needs: None, ..self }
    }

    /// Sets the minimum role of the caller.
    pub(super) fn by(self, rank: Rank) -> Self {
        Self { needs: Some(rank), ..self }
    }

    /// Accepts another method too, with the handler `it`.
    pub(super) fn also<T>(
        self,
        method: Method,
        it: impl Handler<T, Api, Future = Answering>,
    ) -> Self {
        let filter = MethodFilter::try_from(method).expect("a method of HTTP");
        Self { route: self.route.merge(on(filter, it)), ..self }
    }

    /// Makes the call available at a second path.
    pub(super) fn also_at(self, path: &'static str) -> Self {
        Self { alias: Some(path), ..self }
    }

    pub(super) fn asks(self, query: &[Param]) -> Self {
        Self { query: query.to_vec(), ..self }
    }

    pub(super) fn takes<T: JsonSchema>(self) -> Self {
        Self { body: Some(Body::Json(schema::<T>)), ..self }
    }

    pub(super) fn may_take<T: JsonSchema>(self) -> Self {
        Self { body: Some(Body::Optional(schema::<T>)), ..self }
    }

    pub(super) fn takes_job(self) -> Self {
        Self { body: Some(Body::Job), ..self }
    }

    pub(super) fn takes_file(self) -> Self {
        Self { body: Some(Body::File), ..self }
    }

    pub(super) fn takes_delivery(self) -> Self {
        Self { body: Some(Body::Delivery), ..self }
    }

    pub(super) fn gives<T: JsonSchema>(self) -> Self {
        self.gives_with::<T>(200)
    }

    pub(super) fn gives_with<T: JsonSchema>(self, status: u16) -> Self {
        self.answers(status, Shape::Json(schema::<T>))
    }

    pub(super) fn gives_nothing_with(self, status: u16) -> Self {
        self.answers(status, Shape::Empty)
    }

    /// Adds errors whose body can be a `T`.
    pub(super) fn refuses_with<T: JsonSchema>(mut self, statuses: &[u16]) -> Self {
        let shape = Shape::JsonOrError(schema::<T>);
        self.answers.extend(statuses.iter().map(|status| (*status, shape)));
        self
    }

    pub(super) fn gives_or_csv<T: JsonSchema>(self) -> Self {
        self.answers(200, Shape::JsonOrCsv(schema::<T>))
    }

    pub(super) fn lists<T: JsonSchema>(self) -> Self {
        self.answers(200, Shape::List(schema::<Vec<T>>))
    }

    pub(super) fn streams(self, shape: Shape) -> Self {
        self.answers(200, shape)
    }

    pub(super) fn switches_protocols(self) -> Self {
        self.answers(101, Shape::Empty)
    }

    fn answers(mut self, status: u16, shape: Shape) -> Self {
        self.answers.push((status, shape));
        self
    }

    fn describe(&self, generator: &mut SchemaGenerator, requests: &mut SchemaGenerator) -> Value {
        let parts =
            self.path.split('/').filter_map(|part| part.strip_prefix('{')?.strip_suffix('}'));
        let in_path = parts.map(|name| {
            json!({ "name": name, "in": "path", "required": true, "schema": { "type": "string" } })
        });
        let pretty = Param::flag("pretty", "Indent the answer.");
        let is_for_teams = is_open_to_teams(&self.method, self.path);
        let team = Param::text("team", "Only what the members of this team see.");
        let has_team = is_for_teams && self.method == Method::GET;
        let common = has_team.then_some(&team).into_iter().chain([&pretty]);
        let in_query = self.query.iter().chain(common).map(Param::describe);
        let parameters: Vec<Value> = in_path.chain(in_query).collect();
        let mut answers = Map::new();
        for (status, shape) in &self.answers {
            answers.insert(status.to_string(), shape.describe(*status, generator));
        }
        let error = json!({
            "description": "Error, with the reason.",
            "content": json_content(&schema::<ErrorBody>(generator)),
        });
        answers.insert("default".to_owned(), error);
        let name = self.path.replace(['{', '}', '.'], "").replace('/', "_");
        let mut described = json!({
            "operationId": format!("{}{name}", self.method.as_str().to_ascii_lowercase()),
            "summary": self.about,
            "parameters": parameters,
            "responses": answers,
        });
        if let Some(needs) = self.needs {
            described["x-role"] = json!(needs.as_str());
            described["x-teams"] = json!(is_for_teams);
        } else {
            described["security"] = json!([]);
        }
        if let Some(body) = self.body {
            described["requestBody"] = body.describe(generator, requests);
        }
        described
    }
}

fn json_content(schema: &Value) -> Value {
    json!({ "application/json": { "schema": schema } })
}

impl Body {
    fn describe(self, generator: &mut SchemaGenerator, requests: &mut SchemaGenerator) -> Value {
        let content = match self {
            Self::Json(schema) | Self::Optional(schema) => json_content(&schema(requests)),
            Self::Job => json_content(&written_job(generator)),
            Self::File => {
                let jobs = json!({ "type": "array", "items": written_job(generator) });
                let file = json!({ "type": "string", "format": "binary" });
                let form = json!({
                    "type": "object", "required": ["file"], "properties": { "file": file },
                });
                json!({
                    "application/json": { "schema": jobs },
                    "application/x-ndjson": { "schema": { "type": "string" } },
                    "multipart/form-data": { "schema": form },
                })
            }
            Self::Delivery => {
                let fields = json!({ "payload": { "type": "string" } });
                let form = json!({ "type": "object", "properties": fields });
                json!({
                    "application/json": { "schema": {} },
                    "application/x-www-form-urlencoded": { "schema": form },
                })
            }
        };
        let is_optional = matches!(self, Self::Optional(_) | Self::Delivery);
        json!({ "required": !is_optional, "content": content })
    }
}

/// Returns the schema of a job in a request: the same fields as in answers, but all except the name
/// are optional and can be `null`, and some values have more forms.
fn written_job(generator: &mut SchemaGenerator) -> Value {
    let mut job = JobView::json_schema(generator).to_value();
    let text = json!({ "type": ["string", "number", "boolean"] });
    let fields = &mut job["properties"];
    fields["schedule"]["type"] = json!(["string", "array"]);
    fields["schedule"]["items"] = json!({ "type": "string" });
    fields["executor_config"]["additionalProperties"] = json!(true);
    fields["tags"]["additionalProperties"] = text.clone();
    fields["metadata"]["additionalProperties"] = text.clone();
    fields["processors"]["additionalProperties"]["additionalProperties"] = text;
    if let Some(fields) = job["properties"].as_object_mut() {
        for (name, field) in fields {
            if name != "name" {
                *field = json!({ "anyOf": [field.take(), { "type": "null" }] });
            }
        }
    }
    for (name, schema) in job_schema::short_forms() {
        job["properties"][name] = schema;
    }
    job["required"] = json!(["name"]);
    job["title"] = json!("Job, as in requests");
    job
}

impl Shape {
    fn describe(self, status: u16, generator: &mut SchemaGenerator) -> Value {
        let text = StatusCode::from_u16(status).ok().and_then(|status| status.canonical_reason());
        let streams = |kind: &str| json!({ kind: { "schema": { "type": "string" } } });
        let content = match self {
            Self::Json(schema) | Self::List(schema) => json_content(&schema(generator)),
            Self::JsonOrCsv(schema) => {
                json!({ "application/json": { "schema": schema(generator) },
                        "text/csv": { "schema": { "type": "string" } } })
            }
            Self::JsonOrError(own) => {
                let forms = [own(generator), schema::<ErrorBody>(generator)];
                json_content(&json!({ "anyOf": forms }))
            }
            Self::Text => {
                json!({ "text/plain": { "schema": { "type": "string" } },
                        "text/event-stream": { "schema": { "type": "string" } } })
            }
            Self::Events => streams("text/event-stream"),
            Self::Metrics => {
                json!({ "application/openmetrics-text": { "schema": { "type": "string" } },
                        "text/plain": { "schema": { "type": "string" } } })
            }
            Self::Lines => streams("application/x-ndjson"),
            Self::Empty => json!({}),
        };
        let mut described = json!({ "description": text.unwrap_or("OK"), "content": content });
        if let Self::List(_) = self {
            described["headers"] = json!({ "X-Total-Count": {
                "description": "Number of entries in all pages.", "schema": { "type": "integer" },
            } });
        }
        described
    }
}

/// A query parameter or a header of a call.
#[derive(Clone, Copy)]
pub(super) struct Param {
    name: &'static str,
    kind: Kind,
    about: &'static str,
}

#[derive(Clone, Copy)]
enum Kind {
    Flag,
    Text,
    Needed,
    Header,
    Number,
    Time,
    Duration,
    Pairs,
    Choice(&'static [&'static str]),
}

impl Param {
    pub(super) const fn flag(name: &'static str, about: &'static str) -> Self {
        Self { name, kind: Kind::Flag, about }
    }

    pub(super) const fn text(name: &'static str, about: &'static str) -> Self {
        Self { name, kind: Kind::Text, about }
    }

    pub(super) const fn needed(name: &'static str, about: &'static str) -> Self {
        Self { name, kind: Kind::Needed, about }
    }

    pub(super) const fn header(name: &'static str, about: &'static str) -> Self {
        Self { name, kind: Kind::Header, about }
    }

    pub(super) const fn number(name: &'static str, about: &'static str) -> Self {
        Self { name, kind: Kind::Number, about }
    }

    pub(super) const fn time(name: &'static str, about: &'static str) -> Self {
        Self { name, kind: Kind::Time, about }
    }

    pub(super) const fn duration(name: &'static str, about: &'static str) -> Self {
        Self { name, kind: Kind::Duration, about }
    }

    pub(super) const fn pairs(name: &'static str, about: &'static str) -> Self {
        Self { name, kind: Kind::Pairs, about }
    }

    pub(super) const fn choice(
        name: &'static str,
        all: &'static [&'static str],
        about: &'static str,
    ) -> Self {
        Self { name, kind: Kind::Choice(all), about }
    }

    fn describe(&self) -> Value {
        let schema = match self.kind {
            Kind::Flag => json!({ "type": "boolean" }),
            Kind::Text | Kind::Needed | Kind::Header => json!({ "type": "string" }),
            Kind::Number => json!({ "type": "integer", "minimum": 0 }),
            Kind::Time => json!({ "type": "string", "format": "date-time" }),
            Kind::Duration => json!({ "type": "string", "examples": ["30s", "1m30s"] }),
            Kind::Pairs => {
                json!({ "type": "object", "additionalProperties": { "type": "string" } })
            }
            Kind::Choice(all) => json!({ "type": "string", "enum": all }),
        };
        let mut described = json!({
            "name": self.name, "in": "query", "description": self.about, "schema": schema,
        });
        match self.kind {
            Kind::Flag => described["allowEmptyValue"] = json!(true),
            Kind::Needed => described["required"] = json!(true),
            Kind::Header => described["in"] = json!("header"),
            Kind::Pairs => {
                described["style"] = json!("deepObject");
                described["explode"] = json!(true);
            }
            Kind::Text | Kind::Number | Kind::Time | Kind::Duration | Kind::Choice(_) => {}
        }
        described
    }
}

/// `GET /v1/openapi.json`: the OpenAPI document.
pub(super) async fn document(asked: ApiCall) -> Response {
    asked.answer(StatusCode::OK, &openapi((asked.api.calls)(), asked.api.config.version))
}

fn openapi(calls: Vec<Call>, version: &str) -> Value {
    let settings = SchemaSettings::draft2020_12().with(|it| it.definitions_path = SCHEMAS.into());
    let settings = settings.with_transform(without_booleans());
    // A request may leave out optional fields, which an answer has as `null`.
    let mut requests = settings.clone().for_deserialize().into_generator();
    // An export has the form of a request.
    schema::<Export>(&mut requests);
    let mut generator = settings.for_serialize().into_generator();
    let mut paths = Map::new();
    for call in calls {
        let method = call.method.as_str().to_ascii_lowercase();
        let described = call.describe(&mut generator, &mut requests);
        let path = paths.entry(call.path).or_insert_with(|| json!({}));
        path[method] = described;
    }
    let mut schemas = generator.take_definitions(true);
    for (name, schema) in requests.take_definitions(true) {
        let is_same_type = |other: &Value| other["description"] == schema["description"];
        debug_assert!(schemas.get(&name).is_none_or(is_same_type), "two types are named {name}");
        schemas.insert(name, schema);
    }
    json!({
        "openapi": "3.1.0",
        "info": {
            "title": "Cronclave",
            "version": version,
            "license": { "name": "Apache-2.0", "identifier": "Apache-2.0" },
            "description":
                "The calls of Dkron's API, and others. Reads return every write that was \
                 acknowledged before them. Errors have a text for people and a code for programs.",
        },
        "paths": paths,
        "security": [{ "token": [] }],
        "components": {
            "schemas": schemas,
            "securitySchemes": { "token": { "type": "http", "scheme": "bearer" } },
        },
    })
}
