//! Executors, which run jobs: [`Executor`].
//!
//! Each executor has a file with its settings, which come from a job's `executor_config`. Keys and
//! meanings are those of Dkron. The same code reads the settings when a job is saved and when it
//! runs, so a setting that cannot be used is rejected when the job is saved.
//!
//! `info` has the types that describe an executor and its settings, [`values`] reads the values of
//! settings, and [`secret_refs`] and [`references`] find the secrets and the values of a run in
//! them. [`output_processors`] are further destinations of the output, which a job can have with
//! any executor. [`plugins`] of Dkron add executors and processors.

pub(crate) mod account_changes;
pub mod command_words;
mod date_filters;
mod docker;
mod ecs;
mod exec;
mod executor;
mod exposure;
mod gcppubsub;
mod grpc;
mod http;
mod image_tags;
mod info;
mod kafka;
pub mod kill_grace;
mod kubernetes;
mod message;
mod nats;
pub mod output_processors;
mod overrides;
mod pitfalls;
pub mod plugins;
mod pod_expansion;
mod rabbitmq;
pub mod redact;
mod reference_places;
pub mod references;
mod script;
pub mod script_references;
pub mod secret_refs;
mod shell;
mod spelling;
mod values;
mod variables;

pub use self::docker::{ContainerSettings, Pull};
pub use self::ecs::{Definition, TaskSettings};
pub use self::exec::ProgramSettings;
pub use self::executor::{Executor, Service, UnknownExecutor, object_settings};
pub use self::exposure::Exposure;
pub use self::http::{Codes, HttpSettings};
pub use self::info::{Field, FieldKind};
pub use self::kubernetes::PodSettings;
pub use self::message::{Mechanism, MessageSettings, Queue, RabbitSettings, Server, Tls};
pub use self::output_processors::{LOG_DIR, Named, Processor};
pub use self::shell::{Account, ShellSettings};
pub(crate) use self::spelling::stored_flag;
pub use self::values::{Quoted, SettingsError, is_on};
