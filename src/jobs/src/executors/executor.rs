//! The executors, which run jobs: [`Executor`].
//!
//! **To add an executor**, write a file with its settings and an `INFO`, like [`docker`], and add
//! its line below. Then the compiler asks for the code that runs it, in `src/exec/src/lib.rs`.

use std::str::FromStr;
use std::time::Duration;

use super::info::{ExecutorInfo, Field, FieldKind, Starts};
use super::message::MessageSettings;
use super::values::{Config, Quoted, SettingsError};
use super::{
    docker, ecs, exec, gcppubsub, grpc, http, kafka, kill_grace, kubernetes, nats, plugins,
    rabbitmq, shell,
};

/// Declares the executors, each with the file that has its settings.
macro_rules! executors {
    (
        { $($(#[$about:meta])* $name:ident = $file:ident,)* }
        that send a message { $($(#[$about_service:meta])* $service:ident = $service_file:ident,)* }
    ) => {
        /// An executor: the way in which a job runs.
        #[derive(Clone, Copy, Debug, PartialEq, Eq)]
        pub enum Executor {
            $($(#[$about])* $name,)*
            /// Sends one message to a server.
            Message(Service),
            /// Starts the plugin of Dkron that has the name in the job.
            Plugin,
        }

        /// The server to which an executor sends one message.
        #[derive(Clone, Copy, Debug, PartialEq, Eq)]
        pub enum Service {
            $($(#[$about_service])* $service,)*
        }

        impl Executor {
            /// All built-in executors.
            pub const ALL: &[Self] =
                &[$(Self::$name,)* $(Self::Message(Service::$service),)*];

            fn info(self) -> &'static ExecutorInfo {
                match self {
                    $(Self::$name => &$file::INFO,)*
                    $(Self::Message(Service::$service) => &$service_file::INFO,)*
                    Self::Plugin => &plugins::INFO,
                }
            }
        }

        impl Service {
            /// Reads `executor_config` for a run. Unknown keys are ignored.
            ///
            /// # Errors
            /// If a setting is missing, or a value is not valid.
            pub fn parse(self, config: &Config) -> Result<MessageSettings, SettingsError> {
                match self {
                    $(Self::$service => $service_file::parse(config),)*
                }
            }
        }
    };
}

executors! {
    {
        /// Starts a command as a process of the agent.
        Shell = shell,
        /// Sends an HTTP request.
        Http = http,
        /// Starts a program of the operator, which gets the job on its standard input.
        Exec = exec,
        /// Runs a Docker container.
        Docker = docker,
        /// Runs an Amazon ECS task.
        Ecs = ecs,
        /// Runs a Kubernetes pod.
        Kubernetes = kubernetes,
    }
    that send a message {
        /// Any gRPC server. The message is the argument of a method call.
        Grpc = grpc,
        /// Apache Kafka.
        Kafka = kafka,
        /// NATS.
        Nats = nats,
        /// RabbitMQ, or another server with AMQP 0-9-1.
        RabbitMq = rabbitmq,
        /// Google Cloud Pub/Sub.
        PubSub = gcppubsub,
    }
}

/// The error for a name that no executor has.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("unknown executor {0}: expected one of {known}", known = Executor::names().join(", "))]
pub struct UnknownExecutor(Quoted);

impl FromStr for Executor {
    type Err = UnknownExecutor;

    fn from_str(name: &str) -> Result<Self, UnknownExecutor> {
        let found = Self::ALL.iter().copied().find(|executor| executor.name() == name);
        found.ok_or_else(|| UnknownExecutor(Quoted::new(name)))
    }
}

impl Executor {
    /// Returns the executor of a saved job: the built-in one of this name, or else a plugin.
    pub fn of(name: &str) -> Self {
        name.parse().unwrap_or(Self::Plugin)
    }

    /// Returns whether a setting has a meaning for this executor.
    pub fn knows(self, key: &str) -> bool {
        self.has_own_settings() || self.fields().iter().any(|field| field.name == key)
    }

    /// Returns whether this is a built-in executor that declares a setting.
    pub(crate) fn has_field(self, key: &str) -> bool {
        self != Self::Plugin && self.fields().iter().any(|field| field.name == key)
    }

    /// Returns the names of all built-in executors.
    pub fn names() -> Vec<&'static str> {
        Self::ALL.iter().map(|executor| executor.name()).collect()
    }

    /// Returns the name in the field `executor` of a job.
    pub fn name(self) -> &'static str {
        self.info().name
    }

    /// Returns what a job with this executor does, as in "Run a command".
    pub fn title(self) -> &'static str {
        self.info().title
    }

    /// Returns whether a run is a process of the agent.
    pub fn is_process(self) -> bool {
        self.info().starts == Starts::Process
    }

    /// Returns whether a run is a container. Neither the accounts nor the commands that a node
    /// allows apply to it.
    pub fn is_container(self) -> bool {
        self.info().starts == Starts::Container
    }

    /// Returns whether a run goes on if the agent is killed.
    pub fn outlives_agent(self) -> bool {
        self.info().starts != Starts::Request
    }

    /// Returns the setting that says best what a job does: its command, URL, image or topic.
    pub fn main_setting(self) -> &'static str {
        self.info().main_setting
    }

    /// Returns all settings, those that most jobs have first.
    pub fn fields(self) -> &'static [Field] {
        self.info().fields
    }

    /// Returns whether a job can have settings that are not in [`fields`](Self::fields).
    pub fn has_own_settings(self) -> bool {
        self.info().has_own_settings
    }

    /// Returns the settings that a job of Dkron lacks to run here as it ran there, or `None` if
    /// Dkron does not have the executor.
    pub fn added_to_dkron(self) -> Option<&'static [(&'static str, &'static str)]> {
        self.info().added_to_dkron
    }

    /// Returns the grace period that `text`, the value of `kill_grace`, gives a run of this
    /// executor.
    pub fn kill_grace(self, text: &str) -> Option<Duration> {
        kill_grace::read(text).filter(|_| self.has_kill_grace())
    }

    fn has_kill_grace(self) -> bool {
        self.fields().contains(&kill_grace::FIELD)
    }

    /// Checks the settings of a job that is to be saved.
    ///
    /// # Errors
    /// If the job cannot run, or would do something else than it seems to say.
    pub fn check(self, config: &Config) -> Result<(), SettingsError> {
        if self.has_kill_grace() {
            kill_grace::check(config)?;
        }
        (self.info().check)(config)
    }
}

impl Service {
    /// Returns the name of the executor.
    pub fn name(self) -> &'static str {
        Executor::Message(self).name()
    }

    /// Returns the service of the executor with this name.
    pub fn of(executor: &str) -> Option<Self> {
        if let Executor::Message(service) = Executor::of(executor) { Some(service) } else { None }
    }

    /// Returns the setting that has the message itself.
    pub const fn message_key(self) -> &'static str {
        match self {
            Self::Kafka | Self::Nats => "message",
            Self::RabbitMq => "message.body",
            Self::PubSub => "data",
            Self::Grpc => "body",
        }
    }

    /// Checks the settings of a job that is to be saved.
    ///
    /// # Errors
    /// See [`Executor::check`].
    pub fn check(self, config: &Config) -> Result<(), SettingsError> {
        Executor::Message(self).check(config)
    }
}

/// Returns the names of the settings that are objects. They are stored as JSON text, and a job may
/// contain them as objects.
pub fn object_settings() -> impl Iterator<Item = &'static str> {
    let fields = Executor::ALL.iter().flat_map(|executor| executor.fields());
    fields.filter(|field| field.kind == FieldKind::Object).map(|field| field.name)
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The docs of the executors, and of the settings that processes have.
    const DOCS: [&str; 2] = [
        include_str!("../../../../docs/reference/executors.md"),
        include_str!("../../../../docs/reference/shell.md"),
    ];

    #[test]
    fn each_executor_is_found_by_its_name() {
        for executor in Executor::ALL {
            assert_eq!(executor.name().parse(), Ok(*executor));
        }
        let error = "fax".parse::<Executor>().unwrap_err().to_string();
        assert!(error.starts_with("unknown executor \"fax\": expected one of shell, "), "{error}");
    }

    #[test]
    fn each_executor_has_docs_with_all_its_settings() {
        let [executors, _] = DOCS;
        let table = executors.split("\n\n").find(|part| part.starts_with("| executor |")).unwrap();
        for executor in Executor::ALL {
            let name = executor.name();
            assert!(
                table.contains(&format!("`{name}`")),
                "docs/reference/executors.md does not list {name}"
            );
            for field in executor.fields().iter().filter(|it| it.kind != FieldKind::Ignored) {
                let setting = format!("`{}`", field.name);
                let is_there = DOCS.iter().any(|page| page.contains(&setting));
                assert!(is_there, "the docs lack the setting {setting} of {name}");
            }
        }
    }

    #[test]
    fn each_executor_has_a_form_with_its_main_setting() {
        for executor in Executor::ALL {
            let (name, fields) = (executor.name(), executor.fields());
            let main = fields.iter().find(|field| field.name == executor.main_setting());
            assert!(main.is_some_and(|field| !field.is_rare), "{name}");
            assert!(!executor.title().is_empty(), "{name}");
            for field in fields {
                let same = fields.iter().filter(|other| other.name == field.name).count();
                assert_eq!((same, field.label.is_empty()), (1, false), "{name} {}", field.name);
            }
        }
    }
}
