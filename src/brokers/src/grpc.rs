//! Calls gRPC methods: [`Connection`].
//!
//! The types of a method come from the server, which has to offer the reflection service. Messages
//! are written as Protocol Buffers JSON.

use std::collections::{BTreeMap, BTreeSet};
use std::error::Error;

use bytes::{Buf, BufMut, Bytes};
use cronclave_jobs::executors::{MessageSettings, Tls};
use cronclave_net::outbound::CONNECT_TIMEOUT;
use cronclave_net::tls::machine_verifier;
use futures_util::StreamExt;
use http::uri::PathAndQuery;
use prost::Message;
use prost_reflect::prost_types::FileDescriptorProto;
use prost_reflect::{DescriptorPool, DynamicMessage, MethodDescriptor};
use serde::de::DeserializeSeed;
use tonic::client::Grpc;
use tonic::codec::{Codec, DecodeBuf, Decoder, EncodeBuf, Encoder};
use tonic::metadata::{MetadataKey, MetadataValue};
use tonic::transport::{Channel, ClientTlsConfig, Endpoint};
use tonic::{Code, Request, Status, Streaming};

use super::pool::Connect;

/// Packages of the reflection service, the newer one first.
const REFLECTION: [&str; 2] = ["grpc.reflection.v1", "grpc.reflection.v1alpha"];

/// Largest number of files in the description of a service.
const FILES_MAX: usize = 10_000;

/// Size of the answer that is shown. A method can answer with any number of messages.
const SHOWN_LEN_MAX: usize = 1 << 20;

/// A connection, with the descriptions of the methods that were called.
#[derive(Debug)]
pub(super) struct Connection {
    channel: Channel,
    methods: BTreeMap<String, MethodDescriptor>,
}

/// Request to the reflection service. The field numbers are those of its definition.
#[derive(Clone, PartialEq, Message)]
struct Question {
    #[prost(string, optional, tag = "3")]
    file: Option<String>,
    #[prost(string, optional, tag = "4")]
    symbol: Option<String>,
}

/// Answer of the reflection service.
#[derive(Clone, PartialEq, Message)]
struct Answer {
    #[prost(message, optional, tag = "4")]
    files: Option<Files>,
    #[prost(message, optional, tag = "7")]
    refusal: Option<Refusal>,
}

#[derive(Clone, PartialEq, Message)]
struct Files {
    #[prost(bytes = "bytes", repeated, tag = "1")]
    all: Vec<Bytes>,
}

#[derive(Clone, PartialEq, Message)]
struct Refusal {
    #[prost(string, tag = "2")]
    text: String,
}

impl Connect for Connection {
    async fn open(settings: &MessageSettings) -> Result<Self, String> {
        let scheme = if settings.server.tls == Tls::Off { "http" } else { "https" };
        let endpoint = Endpoint::from_shared(format!("{scheme}://{}", settings.server.address));
        let mut endpoint = endpoint.map_err(|error| format!("url: {}", deepest(&error)))?;
        if settings.server.tls != Tls::Off {
            let secure =
                endpoint.tls_config_with_verifier(ClientTlsConfig::new(), machine_verifier());
            endpoint = secure.map_err(|error| deepest(&error))?;
        }
        let channel = endpoint.connect_timeout(CONNECT_TIMEOUT).connect().await;
        let channel = channel.map_err(|error| format!("cannot connect: {}", deepest(&error)))?;
        Ok(Self { channel, methods: BTreeMap::new() })
    }

    async fn send(&mut self, settings: &MessageSettings) -> Result<String, String> {
        let method = self.method(settings).await?;
        let mut json = serde_json::Deserializer::from_slice(&settings.body);
        let message = method.input().deserialize(&mut json);
        let message = message.and_then(|message| json.end().map(|()| message));
        let message = message.map_err(|error| {
            format!("body is not a valid {}: {error}", method.input().full_name())
        })?;
        let sent = Bytes::from(message.encode_to_vec());
        let mut shown = String::new();
        let status = match self.call(&settings.place, sent, settings).await {
            Ok(mut answers) => loop {
                match answers.next().await {
                    Some(Ok(bytes)) if shown.len() < SHOWN_LEN_MAX => {
                        shown.push_str(&line(&method, bytes)?);
                    }
                    Some(Ok(_)) => {}
                    Some(Err(status)) => break status,
                    None => break Status::ok(""),
                }
            },
            Err(status) => status,
        };
        let code = u8::try_from(i32::from(status.code())).unwrap_or(u8::MAX);
        if !settings.statuses.contains(&code) || status.source().is_some() {
            return Err(describe_error(&status, &settings.statuses));
        }
        if status.code() != Code::Ok {
            shown.push_str(&format!("status {code} {:?}: {}\n", status.code(), status.message()));
        }
        shown.pop();
        Ok(shown)
    }

    fn is_open(&self) -> bool {
        true
    }
}

impl Connection {
    /// Sends one message, and returns the answers: one or many.
    async fn call(
        &self,
        path: &str,
        message: Bytes,
        settings: &MessageSettings,
    ) -> Result<Streaming<Bytes>, Status> {
        let wrong = |what: &str| Status::invalid_argument(format!("{what} is not valid"));
        let path = PathAndQuery::try_from(format!("/{path}")).map_err(|_| wrong("url"))?;
        let mut request = Request::new(message);
        for (name, value) in &settings.attributes {
            let name = MetadataKey::from_bytes(name.as_bytes()).map_err(|_| wrong(name))?;
            let value = MetadataValue::try_from(value).map_err(|_| wrong(name.as_str()))?;
            request.metadata_mut().insert(name, value);
        }
        let mut client = Grpc::new(self.channel.clone());
        client.ready().await.map_err(|error| Status::from_error(Box::new(error)))?;
        Ok(client.server_streaming(request, path, Plain).await?.into_inner())
    }

    async fn method(&mut self, settings: &MessageSettings) -> Result<MethodDescriptor, String> {
        if let Some(known) = self.methods.get(&settings.place) {
            return Ok(known.clone());
        }
        let (service, name) = settings.place.split_once('/').unwrap_or_default();
        let described = self.describe(service, settings).await?;
        let service = described.get_service_by_name(service);
        let service = service.ok_or("the server returned the description of another service")?;
        let method = service.methods().find(|method| method.name() == name);
        let method = method.ok_or_else(|| {
            let all: Vec<_> = service.methods().map(|method| method.name().to_owned()).collect();
            format!("{} has no method {name:?}, only {}", service.full_name(), all.join(", "))
        })?;
        self.methods.insert(settings.place.clone(), method.clone());
        Ok(method)
    }

    /// Returns the file that defines the service, with all its dependencies.
    async fn describe(
        &self,
        service: &str,
        settings: &MessageSettings,
    ) -> Result<DescriptorPool, String> {
        let mut files = BTreeMap::<String, FileDescriptorProto>::new();
        let mut question = Question { file: None, symbol: Some(service.to_owned()) };
        loop {
            for file in self.ask(&question, settings).await? {
                let file = FileDescriptorProto::decode(file).map_err(|error| error.to_string())?;
                files.entry(file.name().to_owned()).or_insert(file);
            }
            // Some servers send all files at once, others each one separately.
            let needed: BTreeSet<_> = files.values().flat_map(|file| &file.dependency).collect();
            let missing = needed.into_iter().find(|name| !files.contains_key(*name));
            if missing.is_some() && missing == question.file.as_ref() || files.len() > FILES_MAX {
                return Err("the server does not describe all types of the service".to_owned());
            }
            let Some(missing) = missing else { break };
            question = Question { file: Some(missing.clone()), symbol: None };
        }
        let mut pool = DescriptorPool::new();
        pool.add_file_descriptor_protos(files.into_values()).map_err(|error| error.to_string())?;
        Ok(pool)
    }

    async fn ask(
        &self,
        question: &Question,
        settings: &MessageSettings,
    ) -> Result<Vec<Bytes>, String> {
        let sent = Bytes::from(question.encode_to_vec());
        for package in REFLECTION {
            let path = format!("{package}.ServerReflection/ServerReflectionInfo");
            let answer = match self.call(&path, sent.clone(), settings).await {
                Ok(mut answers) => answers.next().await.unwrap_or_else(|| Ok(Bytes::new())),
                Err(status) => Err(status),
            };
            let answer = match answer {
                Ok(answer) => answer,
                Err(status) if status.code() == Code::Unimplemented => continue,
                Err(status) => return Err(describe_error(&status, &[0])),
            };
            let answer = Answer::decode(answer).map_err(|error| error.to_string())?;
            return match (answer.files, answer.refusal) {
                (Some(files), _) => Ok(files.all),
                (None, refusal) => {
                    let text = refusal.unwrap_or_default().text;
                    Err(format!("unknown service: {text}"))
                }
            };
        }
        Err("the server does not support gRPC reflection, which is needed for the types of the \
             method"
            .to_owned())
    }
}

/// Returns an answer as one line of JSON.
fn line(method: &MethodDescriptor, bytes: Bytes) -> Result<String, String> {
    let answer =
        DynamicMessage::decode(method.output(), bytes).map_err(|error| error.to_string())?;
    let json = serde_json::to_string(&answer).map_err(|error| error.to_string())?;
    Ok(format!("{json}\n"))
}

/// Describes why a call has failed.
fn describe_error(status: &Status, expected: &[u8]) -> String {
    if status.source().is_some() {
        return format!("connection interrupted: {}", deepest(status));
    }
    let refused = [Code::Unauthenticated, Code::PermissionDenied].contains(&status.code());
    let login = if refused { ", login rejected" } else { "" };
    let expected: Vec<_> = expected.iter().map(u8::to_string).collect();
    let (code, name, expected) = (i32::from(status.code()), status.code(), expected.join(", "));
    format!("status {code} {name:?}{login}: {}; expected {expected}", status.message())
}

fn deepest(error: &dyn Error) -> String {
    let mut cause = error;
    while let Some(deeper) = cause.source() {
        cause = deeper;
    }
    cause.to_string()
}

/// Codec that passes messages unchanged: they are encoded and decoded elsewhere.
#[derive(Clone, Copy, Debug)]
struct Plain;

impl Codec for Plain {
    type Encode = Bytes;
    type Decode = Bytes;
    type Encoder = Self;
    type Decoder = Self;

    fn encoder(&mut self) -> Self {
        Self
    }

    fn decoder(&mut self) -> Self {
        Self
    }
}

impl Encoder for Plain {
    type Item = Bytes;
    type Error = Status;

    fn encode(&mut self, item: Bytes, to: &mut EncodeBuf<'_>) -> Result<(), Status> {
        to.put(item);
        Ok(())
    }
}

impl Decoder for Plain {
    type Item = Bytes;
    type Error = Status;

    fn decode(&mut self, from: &mut DecodeBuf<'_>) -> Result<Option<Bytes>, Status> {
        Ok(Some(from.copy_to_bytes(from.remaining())))
    }
}
