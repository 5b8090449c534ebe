//! The webhook by which another system starts a job: [`Hook`].

use std::collections::BTreeMap;
use std::sync::Arc;

use serde::{Deserialize, Serialize};
use serde_json::{Value, json};

use super::parameters::Params;
use super::value::{self, OptionValue};
use super::{JobOption, OptionKind};
use crate::collections::insertion::InsertAll as _;
use crate::executors::{Quoted, secret_refs};
use crate::model::json_fields::{Fields, SpecError};
use crate::model::run_values::{self, Datum, Values};

/// The most runs that a hook starts in a minute, unless it has `per_minute`.
pub const DELIVERIES_PER_MINUTE: u32 = 60;

/// The header with the id of a delivery, unless the hook names another.
const DELIVERY_HEADER: &str = "Idempotency-Key";

/// The header in which GitHub and Gitea name the kind of event.
const GITHUB_EVENT: &str = "X-GitHub-Event";

/// How a sender shows that it knows the secret of a hook.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub enum Proof {
    /// The header has the HMAC-SHA256 of the body.
    Signature,
    /// The header has the secret itself.
    Token,
}

impl Proof {
    /// Returns the field of a hook, and the header that it has by default.
    fn names(self) -> (&'static str, &'static str) {
        match self {
            Self::Signature => ("signature", "X-Hub-Signature-256"),
            Self::Token => ("token", "Authorization"),
        }
    }
}

/// The hook of a job.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct Hook {
    /// How a sender is checked.
    pub proof: Proof,
    /// The header with that proof.
    pub header: String,
    /// The name of a secret of the cluster.
    pub secret: String,
    /// The header with the id that a repeated delivery has too.
    pub delivery_header: String,
    /// For JSON pointers into the body and for headers, the values of which each has to have one.
    only: BTreeMap<String, Vec<Datum>>,
    /// The JSON pointer for each parameter that the body sets.
    params: BTreeMap<String, String>,
    /// The most runs in a minute.
    pub per_minute: u32,
}

impl Hook {
    /// Returns whether deliveries set this parameter.
    #[doc(hidden)]
    pub fn sets(&self, param: &str) -> bool {
        self.params.contains_key(param)
    }

    /// As [`Hook::params_of_delivery`], for a delivery without headers.
    pub fn params_of(&self, body: &Value) -> Option<Values> {
        self.params_of_delivery(|_| None, body)
    }

    /// Returns the parameters that a delivery sets, or `None` if `only` excludes it. `header` looks
    /// up its headers. GitHub's ping is excluded unless `only` asks for it.
    pub fn params_of_delivery<'a>(
        &self,
        header: impl Fn(&str) -> Option<&'a str>,
        body: &Value,
    ) -> Option<Values> {
        let tests_event = self.only.keys().any(|key| key.eq_ignore_ascii_case(GITHUB_EVENT));
        if header(GITHUB_EVENT) == Some("ping") && !tests_event {
            return None;
        }
        let at = |pointer: &str| body.pointer(pointer).map(Datum::from);
        let holds = |(key, wanted): (&String, &Vec<Datum>)| {
            let mut wanted = wanted.iter().map(Datum::text);
            match key.starts_with('/') {
                true => at(key).map(|it| it.text()).is_some_and(|text| wanted.any(|it| it == text)),
                false => {
                    header(key).is_some_and(|text| wanted.any(|it| it.eq_ignore_ascii_case(text)))
                }
            }
        };
        let params =
            self.params.iter().filter_map(|(name, pointer)| Some((name.clone(), at(pointer)?)));
        self.only.iter().all(holds).then(|| params.insert_all())
    }

    /// Returns the headers of which one has to have the proof.
    pub fn proof_headers(&self) -> impl Iterator<Item = &str> {
        let is_usual = self.proof == Proof::Token && self.header == self.proof.names().1;
        [self.header.as_str()].into_iter().chain(is_usual.then_some("X-Gitlab-Token"))
    }

    /// Returns the headers of which the first that a delivery has is its id.
    pub fn delivery_headers(&self) -> impl Iterator<Item = &str> {
        let is_usual = self.delivery_header == DELIVERY_HEADER;
        [self.delivery_header.as_str()].into_iter().chain(is_usual.then_some("X-GitHub-Delivery"))
    }

    /// Returns whether `only` names a header.
    #[doc(hidden)]
    pub fn tests_headers(&self) -> bool {
        self.only.keys().any(|key| !key.starts_with('/'))
    }

    /// Returns its secret as a setting would refer to it.
    pub fn secret_reference(&self) -> String {
        format!("${{secret:{}}}", self.secret)
    }

    /// Checks that the hook sets parameters of its job, and all that are required.
    pub(crate) fn check(&self, params: &Params) -> Result<(), String> {
        self.params.keys().try_for_each(|name| params.get(name).map(drop))?;
        match params
            .iter()
            .find(|(name, it)| it.default.is_none() && !self.params.contains_key(*name))
        {
            Some((name, _)) => Err(format!("the parameter {name} is required: add it to params")),
            None => Ok(()),
        }
    }

    fn read(value: Value) -> Result<Self, SpecError> {
        let mut fields = Fields::of("hook", value)?;
        let given =
            [Proof::Signature, Proof::Token].map(|it| Some((it, fields.take(it.names().0)?)));
        let ([Some((proof, value)), None] | [None, Some((proof, value))]) = given else {
            return Err(invalid(
                "give it either a signature or a token, with the name of a secret".into(),
            ));
        };
        let (field, usual) = proof.names();
        let mut own = Fields::of(field, value)?;
        let (header, secret) =
            (header(&mut own, "header", usual)?, own.text("secret")?.trim().to_owned());
        own.check_rest("header, secret").map_err(|error| error.of(field))?;
        if !secret_refs::is_name(&secret) {
            return Err(invalid(format!("the secret of its {field} must be the name of a secret")));
        }
        let only =
            fields.take("only").map(|it| object("only", it)).transpose()?.unwrap_or_default();
        let only = only.into_iter().map(|(at, wanted)| {
            let wanted = wanted.as_array().map_or(std::slice::from_ref(&wanted), Vec::as_slice);
            Ok((pointer_or_header(&at)?, wanted.iter().map(Datum::from).collect()))
        });
        let params = fields.texts("params")?;
        let params = params
            .iter()
            .map(|(name, at)| Ok((run_values::name(name).map_err(invalid)?, pointer(at)?)));
        let hook = Self {
            proof,
            header,
            secret,
            delivery_header: self::header(&mut fields, "delivery_header", DELIVERY_HEADER)?,
            only: only.try_insert_all()?,
            params: params.try_insert_all()?,
            per_minute: Some(fields.count("per_minute")?)
                .filter(|it| *it > 0)
                .unwrap_or(DELIVERIES_PER_MINUTE),
        };
        fields
            .check_rest("signature, token, delivery_header, only, params, per_minute")
            .map(|()| hook)
    }

    fn shown(&self) -> Value {
        let wanted = |all: &Vec<Datum>| match &all[..] {
            [one] if !one.value().is_array() => one.value(),
            all => all.iter().map(Datum::value).collect(),
        };
        let only = self.only.iter().map(|(pointer, all)| (pointer.clone(), wanted(all)));
        value::object([
            (self.proof.names().0, Some(json!({ "header": self.header, "secret": self.secret }))),
            (
                "delivery_header",
                (self.delivery_header != DELIVERY_HEADER).then(|| json!(self.delivery_header)),
            ),
            ("only", (!self.only.is_empty()).then(|| Value::Object(only.insert_all()))),
            ("params", (!self.params.is_empty()).then(|| json!(self.params))),
            (
                "per_minute",
                (self.per_minute != DELIVERIES_PER_MINUTE).then(|| json!(self.per_minute)),
            ),
        ])
    }
}

fn invalid(text: String) -> SpecError {
    SpecError::Invalid(text)
}

/// Returns the fields of an object whose keys keep their case.
fn object(field: &str, value: Value) -> Result<serde_json::Map<String, Value>, SpecError> {
    let Value::Object(fields) = value else {
        return Err(invalid(format!("{field} must be an object")));
    };
    Ok(fields)
}

fn pointer(text: &str) -> Result<String, SpecError> {
    match text.trim() {
        text if text.starts_with('/') => Ok(text.to_owned()),
        text => Err(invalid(format!("{} is not a JSON pointer such as /ref", Quoted::new(text)))),
    }
}

/// Reads a key of `only`. A single word is more likely a pointer that lacks its slash.
fn pointer_or_header(text: &str) -> Result<String, SpecError> {
    match text.trim() {
        key if key.starts_with('/') || (is_header(key) && key.contains('-')) => Ok(key.to_owned()),
        key => Err(invalid(format!(
            "{} is not a JSON pointer such as /ref, or a header such as {GITHUB_EVENT}",
            Quoted::new(key)
        ))),
    }
}

fn is_header(name: &str) -> bool {
    name.chars().all(|c| c.is_ascii_alphanumeric() || c == '-' || c == '_')
}

fn header(fields: &mut Fields, field: &str, usual: &str) -> Result<String, SpecError> {
    match fields.text(field)?.trim() {
        "" => Ok(usual.to_owned()),
        name if is_header(name) => Ok(name.to_owned()),
        name => Err(invalid(format!("{field} {} is not the name of a header", Quoted::new(name)))),
    }
}

impl OptionValue for Option<Arc<Hook>> {
    type Shown<'a> = Option<Value>;
    const KIND: OptionKind = OptionKind::Object;

    fn read(fields: &mut Fields, option: &JobOption) -> Result<Self, SpecError> {
        let read = |value: Value| match value.is_object() {
            true => Hook::read(value).map_err(|error| error.of(option.name)),
            false => Hook::read(value),
        };
        Ok(fields.take(option.name).map(read).transpose()?.map(Arc::new))
    }

    fn show(&self, _: &JobOption) -> Option<Value> {
        self.as_deref().map(Hook::shown)
    }
}
